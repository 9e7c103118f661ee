//! Reads every stored byte again within its time, or now if somebody asks for it (I4): the chunks, the Raft log, the
//! ordered store. Chunks that fail their checksums are queued for repair; log and store are mended by the group
//! (`benteng_consensus`). In the end rows are compared with other replicas (I6). Where a pass stands outlives the process.

mod pace; // how much is read when
pub(crate) mod rows; // this replica beside the others

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use benteng_chunks::Mark;
use benteng_consensus::GroupStatus;
use benteng_host::{probe, rest, sleep};
use benteng_meta::codec::{self, Versioned};
use benteng_meta::ids::*;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use self::pace::{APART, Slice, Standing};
use crate::copy::CopyError;
use crate::core::Core;
use crate::heal;
use crate::loops::alive;
use crate::wire::ScrubReport;

/// Least bytes that are read without a rest.
const STEP: u64 = 256 << 10;
/// Log and store are small beside the chunks and are read again so many times within the period at most.
const LOG_PASSES: i64 = 4;
/// Where a pass is kept beside the store's index.
const NOTE: &str = "scrub";

/// What a pass reads now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Part {
    /// Chunks, in the order of their ids.
    #[default]
    Chunks,
    /// What stands around them in their segments.
    Segments(#[serde(with = "whole")] Mark),
    /// The log.
    Log(#[serde(with = "whole")] Mark),
    /// The ordered store.
    Store,
    /// Its rows, beside another replica's.
    Rows,
}

/// Of a mark, only the last segment that was read to its end outlives the process.
mod whole {
    use benteng_chunks::Mark;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(mark: &Mark, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_u64(mark.segment())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Mark, D::Error> {
        u64::deserialize(from).map(Mark::behind)
    }
}

/// Where scrubbing stands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pass {
    /// Full passes that have ended.
    ended: u64,
    /// What is read now.
    part: Part,
    /// The last chunk that was read.
    after: Option<ChunkId>,
    /// When the pass under way began; until one has ended, when the first did.
    started: Option<SiteTime>,
    /// Bytes that it has read.
    bytes: u64,
    /// When the last full pass ended.
    last_ended: Option<SiteTime>,
    /// When log and store were read to their ends.
    log_ended: Option<SiteTime>,
    /// Chunks found damaged by any pass.
    found: u64,
    /// Damaged chunks whose place a good copy has taken.
    mended: u64,
    /// Segments of chunks found damaged by any pass.
    segments_found: u64,
    /// Segments of the log found damaged by any pass.
    log_found: u64,
    /// Whether somebody asked for this pass: it goes at the full rate.
    asked: bool,
    /// Whether somebody asked while it was under way: the next one is asked for, too.
    #[serde(skip)]
    again: bool,
}
impl Versioned for Pass {
    const WHAT: &'static str = "scrub pass";
    const VERSION: u8 = 2;
}

impl Pass {
    /// Dates the first pass before it reads anything: one that always fails must become late. Returns whether it did.
    fn date_first(&mut self, now: SiteTime) -> bool {
        let undated = self.started.is_none() && self.last_ended.is_none();
        if undated {
            self.started = Some(now);
        }
        undated
    }

    /// Goes on behind the last chunk.
    fn chunks_ended(&mut self, now: SiteTime, period: Duration) {
        let pause = i64::try_from(period.as_micros()).unwrap_or(i64::MAX) / LOG_PASSES;
        let due = self.log_ended.is_none_or(|at| at.0.saturating_add(pause) <= now.0);
        if self.asked || due {
            self.part = Part::Segments(Mark::default());
        } else {
            self.end(now);
        }
    }

    fn end(&mut self, now: SiteTime) {
        let kept = Pass { ended: self.ended + 1, last_ended: Some(now), asked: self.again, ..*self };
        *self = Pass { part: Part::Chunks, after: None, started: None, bytes: 0, again: false, ..kept };
        probe("scrub_pass_ended");
    }
}

#[cfg(debug_assertions)]
impl Pass {
    /// One with a value of its own in every field.
    pub(crate) fn sample(after: ChunkId) -> Pass {
        Pass {
            ended: 1,
            part: Part::Segments(Mark::behind(9)),
            after: Some(after),
            started: Some(SiteTime(2)),
            bytes: 3,
            last_ended: Some(SiteTime(4)),
            log_ended: Some(SiteTime(7)),
            found: 5,
            mended: 6,
            segments_found: 8,
            log_found: 10,
            asked: true,
            again: false,
        }
    }
}

/// The scrubbing of one node.
#[derive(Default)]
pub(crate) struct Scrubbing {
    pass: Mutex<Pass>,
    /// How far the ordered store was read.
    store_after: Mutex<Option<Bytes>>,
    /// Grows with each pass that is asked for: a slice of an older one does not count any more.
    asked: AtomicU64,
    wake: Notify,
    pub(crate) rows: rows::Comparing,
}

impl Scrubbing {
    fn pass(&self) -> Pass {
        *self.pass.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change<T>(&self, change: impl FnOnce(&mut Pass) -> T) -> T {
        change(&mut self.pass.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Asks for a full pass: now, or behind one that was asked for before. That one goes on, since whoever asks again
    /// and again would never see an end. Returns how many passes will have ended with it.
    pub(crate) fn begin(&self, now: SiteTime) -> u64 {
        let number = self.change(|pass| {
            if pass.asked {
                pass.again = true;
                return pass.ended + 2;
            }
            let (part, after) = (Part::Chunks, None);
            // Until a pass has ended nothing else says how late it is, and asking must not end the alert.
            let started = pass.started.filter(|_| pass.last_ended.is_none()).or(Some(now));
            *pass = Pass { part, after, started, bytes: 0, asked: true, ..*pass };
            self.asked.fetch_add(1, Ordering::Relaxed);
            pass.ended + 1
        });
        self.wake.notify_one();
        number
    }

    /// A good copy has taken the place of a damaged one.
    pub(crate) fn mended(&self) {
        self.change(|pass| pass.mended += 1);
    }

    /// As other nodes see it. `total`: bytes that a pass reads.
    fn report(&self, total: u64, group: &GroupStatus) -> ScrubReport {
        let Pass {
            ended, started, bytes, last_ended, found, mended, segments_found, log_found, asked, ..
        } = self.pass();
        ScrubReport {
            ended,
            started,
            bytes: bytes.min(total),
            total,
            last_ended,
            found,
            mended,
            asked,
            segments_found,
            log_found,
            log_damaged: group.log_damaged,
            log_mended: group.log_mended,
            store_given_up: group.store_given_up,
        }
    }
}

/// How the scrub of this node stands.
pub(crate) fn report(core: &Core) -> ScrubReport {
    core.scrubbing.report(total(core), &core.group.status())
}

/// Bytes that a pass reads.
fn total(core: &Core) -> u64 {
    core.copies.disk().written().saturating_add(core.group.bytes_to_scrub())
}

/// Scrubs for ever.
pub(crate) async fn run(core: Arc<Core>) {
    recall(&core);
    rows::recall(&core);
    alive(&core).await;
    let now = core.group.site_time();
    if core.scrubbing.change(|pass| pass.date_first(now))
        && let Err(e) = keep(&core).await
    {
        tracing::warn!(error = %e, "when the first scrub began is not kept yet");
    }
    let mut took = Duration::ZERO;
    loop {
        let Slice { pause, budget, rests } = standing(&core).next(took);
        if core.scrubbing.pass().asked {
            sleep(&*core.host.clock, pause).await;
        } else {
            tokio::select! {
                biased;
                () = core.scrubbing.wake.notified() => continue,
                () = sleep(&*core.host.clock, pause) => {}
            }
        }
        let began = core.host.clock.now();
        if let Err(e) = slice(&core, budget, rests).await {
            tracing::warn!(error = %e, "a slice of the scrub failed; it goes on");
            // The index of the chunks lies in the ordered store: damage there must not hide behind its own errors.
            if let Err(e) = read_store(&core, budget).await {
                tracing::warn!(error = %e, "the ordered store does not read either");
            }
        }
        loop {
            match core.copies.disk().clean().await {
                Ok(true) => {}
                Ok(false) => break,
                Err(e) => {
                    tracing::warn!(error = %e, "room of removed chunks is not given back now");
                    break;
                }
            }
        }
        took = core.host.clock.now().since(began);
    }
}

/// Goes on where an earlier process was.
fn recall(core: &Core) {
    let Some(kept) = noted::<Pass>(core, NOTE) else { return };
    // What was asked for before the process ended is done, and what may have been asked for behind it.
    core.scrubbing.change(|pass| {
        if !pass.asked {
            *pass = Pass { again: kept.asked, ..kept };
        }
    });
}

fn noted<T: Versioned>(core: &Core, name: &str) -> Option<T> {
    let unknown = |error: String| tracing::warn!(error, "where the scrub stood is not known; it begins anew");
    let note = core.copies.disk().note(name).map_err(|e| unknown(e.to_string())).ok()??;
    codec::decode(&note).map_err(|e| unknown(e.to_string())).ok()
}

fn standing(core: &Core) -> Standing {
    let pass = core.scrubbing.pass();
    // Not since this pass began: what one that was broken off for it had left waits for longer.
    let age = pass.last_ended.or(pass.started).map_or(0, |at| core.group.site_time().0.saturating_sub(at.0));
    Standing {
        whole: total(core),
        read: pass.bytes,
        age: Duration::from_micros(u64::try_from(age).unwrap_or(0)),
        period: core.limits.scrub,
        asked_rate: pass.asked.then(|| core.rates().scrub),
    }
}

/// What one step has read.
struct Step {
    bytes: u64,
    /// The pass has ended, or another one was asked for.
    over: bool,
    /// How long it kept this node busy, if that is not how long it took.
    busy: Option<Duration>,
}

/// Reads about `budget` bytes, in as many steps as that takes, each with a rest of `rests` times its own time.
async fn slice(core: &Core, budget: u64, rests: u32) -> Result<(), CopyError> {
    let (asked, mut left) = (core.scrubbing.asked.load(Ordering::Relaxed), budget);
    // Cleaning waits for the slice; what is left of it is made up for.
    let until = core.host.clock.now() + APART;
    loop {
        let began = core.host.clock.now();
        let step = match core.scrubbing.pass().part {
            Part::Chunks => chunks(core, left.min(STEP), asked).await?,
            Part::Segments(mark) => segments(core, mark, left.min(STEP), asked).await?,
            Part::Log(mark) => log(core, mark, left.min(STEP), asked).await?,
            Part::Store => store(core, left, asked).await?,
            Part::Rows => compare(core, asked).await?,
        };
        metrics::counter!("benteng_objects_scrubbed_bytes_total").increment(step.bytes);
        left = left.saturating_sub(step.bytes);
        if rests > 0 {
            let busy = step.busy.unwrap_or_else(|| core.host.clock.now().since(began));
            rest(&*core.host.clock, busy * rests).await;
        }
        if step.over || left == 0 || core.host.clock.now() >= until {
            break;
        }
    }
    keep(core).await
}

/// Writes down where the pass stands, for the next process.
async fn keep(core: &Core) -> Result<(), CopyError> {
    core.copies.disk().keep_note(NOTE, codec::encode(&core.scrubbing.pass())).await
}

/// Changes the pass, unless another one was asked for since. Returns how this one goes on.
fn advance(core: &Core, asked: u64, bytes: u64, change: impl FnOnce(&mut Pass)) -> Step {
    core.scrubbing.change(|pass| {
        if core.scrubbing.asked.load(Ordering::Relaxed) != asked {
            return Step { bytes, over: true, busy: None };
        }
        let before = pass.ended;
        pass.bytes += bytes;
        change(pass);
        Step { bytes, over: pass.ended != before, busy: None }
    })
}

async fn chunks(core: &Core, budget: u64, asked: u64) -> Result<Step, CopyError> {
    let disk = core.copies.disk();
    let known: BTreeSet<ChunkId> = disk.quarantined().into_iter().collect();
    let after = core.scrubbing.pass().after;
    let done = disk.scrub(after, budget).await?;
    let now = core.group.site_time();
    let new = done.corrupt.iter().filter(|chunk| !known.contains(chunk)).count();
    // The store keeps apart what it found now and before.
    for chunk in heal::to_mend(core) {
        probe("scrub_found_damage");
        core.findings.add(core.me, chunk);
    }
    let found = u64::try_from(new).unwrap_or(u64::MAX);
    metrics::counter!("benteng_objects_scrub_found_total").increment(found);
    core.scrubbing.change(|pass| pass.found += found);
    for chunk in &done.corrupt {
        if let Err(e) = heal::restore_unnamed(core, *chunk).await {
            tracing::warn!(%chunk, error = %e, "a damaged copy waits for the next scrub, or its removal");
        }
    }
    Ok(advance(core, asked, done.bytes, |pass| {
        pass.started.get_or_insert(now);
        pass.after = done.next;
        if done.next.is_none() {
            pass.chunks_ended(now, core.limits.scrub);
        }
    }))
}

async fn segments(core: &Core, mark: Mark, budget: u64, asked: u64) -> Result<Step, CopyError> {
    let done = core.copies.disk().scrub_segment(mark, budget).await?;
    let found = u64::from(done.damaged);
    metrics::counter!("benteng_objects_scrub_segments_found_total").increment(found);
    core.scrubbing.change(|pass| pass.segments_found += found);
    Ok(advance(core, asked, done.bytes, |pass| {
        pass.part = done.next.map_or(Part::Log(Mark::default()), Part::Segments);
    }))
}

async fn log(core: &Core, mark: Mark, budget: u64, asked: u64) -> Result<Step, CopyError> {
    let read = core.group.scrub_log(mark, budget).await;
    let done = read.map_err(|e| CopyError::Failed(e.to_string()))?;
    let found = u64::from(done.damaged);
    metrics::counter!("benteng_raft_log_scrub_found_total").increment(found);
    core.scrubbing.change(|pass| pass.log_found += found);
    // The ordered store is next, from its beginning: a pass that was broken off may have stood within it.
    *core.scrubbing.store_after.lock().unwrap_or_else(PoisonError::into_inner) = None;
    Ok(advance(core, asked, done.bytes, |pass| pass.part = done.next.map_or(Part::Store, Part::Log)))
}

/// Reads the next stretch of the ordered store. Returns its bytes, and whether its end was reached.
async fn read_store(core: &Core, budget: u64) -> Result<(u64, bool), CopyError> {
    let position = || core.scrubbing.store_after.lock().unwrap_or_else(PoisonError::into_inner);
    let after = position().clone();
    let read = core.group.scrub_store(after, budget).await;
    let done = read.map_err(|e| CopyError::Failed(e.to_string()))?;
    let ended = done.next.is_none();
    *position() = done.next;
    Ok((done.bytes, ended))
}

async fn store(core: &Core, budget: u64, asked: u64) -> Result<Step, CopyError> {
    let (bytes, ended) = read_store(core, budget).await?;
    Ok(advance(core, asked, bytes, |pass| {
        if ended {
            pass.part = Part::Rows;
            core.scrubbing.rows.begin(pass.asked);
        }
    }))
}

async fn compare(core: &Core, asked: u64) -> Result<Step, CopyError> {
    let page = rows::step(core).await?;
    let now = core.group.site_time();
    let step = advance(core, asked, page.bytes, |pass| {
        if page.next.is_none() {
            pass.log_ended = Some(now);
            pass.end(now);
        }
    });
    // It reads each page once more for a peer. To wait for a marker is no work.
    Ok(Step { busy: Some(2 * page.read_in), ..step })
}

#[cfg(test)]
mod tests;
