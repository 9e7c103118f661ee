//! Removes from this node's disks what is dead, once every reader's floor has passed it (O4, O5,
//! I8), and says so; the leader forgets the rows when all stores have.

use std::sync::{Arc, Mutex, PoisonError};

use benteng_host::planted::{Bug, planted};
use benteng_host::{KvView, Mono, Visit, compute, probe};
use benteng_meta::codec;
use benteng_meta::ids::*;
use benteng_meta::{Command, DeadBlobRow, DeadPartRow, FloorRow, SiteRow, key, query};
use bytes::Bytes;

use crate::core::Core;
use crate::{Error, Result};

/// Dead rows looked at per round, and chunks per removal.
const PAGE: usize = 200;
const REMOVE_MAX: usize = 256;
/// Chunks after which a round ends: the floor is renewed between rounds (O5), and one object may have a million.
const ROUND_CHUNKS: usize = 4096;

/// What this node has removed and published.
#[derive(Default)]
pub(crate) struct Removal {
    done: Mutex<Done>,
    /// What the last round left over. If it is lost, it is found and removed again.
    begun: Mutex<Option<Due>>,
}

#[derive(Clone, Copy, Default)]
struct Done {
    /// Everything dead at or before this is gone from the store. Begins at what was published.
    removed: StateSeq,
    published_at: Option<Mono>,
}

/// A dead attempt, from its row.
#[derive(Clone, Copy)]
struct Dead {
    seq: StateSeq,
    blob: BlobId,
    part: PartNumber,
    attempt: Attempt,
    chunks: u32,
    at: SiteTime,
}

impl Removal {
    fn done(&self) -> Done {
        *self.done.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set_done(&self, done: Done) {
        *self.done.lock().unwrap_or_else(PoisonError::into_inner) = done;
    }

    /// One round: remove a page of what may go, then publish if that helps anybody.
    ///
    /// Returns whether there is more to remove. Errors: the disk's, or what proposing gives.
    pub(crate) async fn round(&self, core: &Core) -> Result<bool> {
        // Only a living gateway has a floor that means something.
        let origin = core.gateway.origin()?;
        let view = core.group.local()?;
        let Some(site) = query::site(&*view)? else { return Ok(false) };
        let row: Option<FloorRow> = query::get(&*view, &key::floor(core.me))?;
        let Some(row) = row.filter(|row| row.incarnation == origin.incarnation && !row.void) else {
            return Ok(false);
        };
        let mut done = self.done();
        done.removed = done.removed.max(row.removed);
        let (removed, more) = self.remove_page(core, &view, &site, done.removed).await?;
        done.removed = removed;
        // Whatever becomes of publishing: a replica without room must go on making some.
        self.set_done(done);

        let floor = core.floors.oldest(|| core.group.applied());
        let now = core.host.clock.now();
        let overdue = done.published_at.is_none_or(|at| now.since(at) >= core.limits.floor_renewal);
        let waited_for = |after: StateSeq, upto: StateSeq| any_dead(&*view, after, upto);
        let moved = floor > row.floor && crate::strays::any_waits(core, &*view, row.floor)?;
        if overdue || moved || waited_for(row.floor, floor)? || waited_for(row.removed, removed)? {
            drop(view);
            if !planted(Bug::FrozenFloorRenewed) {
                // The leader would take it from a replica that applies nothing any more, and never void it (O5).
                drop(core.group.read().await?);
            }
            let (node, incarnation) = (core.me, origin.incarnation);
            let command = Command::PublishFloor { node, incarnation, floor, removed };
            core.group.propose(command, None).await?;
            self.set_done(Done { published_at: Some(now), ..done });
        }
        Ok(more)
    }

    /// Removes what died after `removed` and may go. Returns the new `removed` and whether more waits.
    async fn remove_page(
        &self,
        core: &Core,
        view: &Arc<dyn KvView>,
        site: &SiteRow,
        removed: StateSeq,
    ) -> Result<(StateSeq, bool)> {
        let begun = self.begun.lock().unwrap_or_else(PoisonError::into_inner).take();
        let resumed = begun.is_some();
        let mut due = match begun {
            Some(due) => due,
            None => find_due(core, view, site, removed).await?,
        };
        let more = resumed || due.dead.len() >= PAGE;
        let ids = due.take_round();
        remove(core, &ids).await?;
        if due.dead.is_empty() {
            return Ok((due.passed.max(removed), more));
        }
        *self.begun.lock().unwrap_or_else(PoisonError::into_inner) = Some(due);
        Ok((removed, true))
    }
}

/// What goes next of all that died after `removed`.
async fn find_due(core: &Core, shared: &Arc<dyn KvView>, site: &SiteRow, removed: StateSeq) -> Result<Due> {
    let view = &**shared;
    let (mut floor, _) = query::floors(view)?;
    if planted(Bug::FloorsIgnored) {
        floor = query::clock(view)?.seq;
    }
    if floor <= removed {
        return Ok(Due { dead: Vec::new(), passed: removed, live: None });
    }
    let disk = core.copies.disk();
    let hurry = disk.fill().used_percent() >= core.limits.removal_hurry_percent;
    let (now, delay) = (core.group.site_time(), site.removal_delay);
    let ripe = move |at: SiteTime| hurry || at.0.saturating_add(delay) <= now.0;
    // Blobs have no chunks of their own, but their keys are kept as long (O4).
    let upto = match oldest_unripe_blob(view, removed, floor, &ripe)? {
        Some(seq) => StateSeq(seq.0.saturating_sub(1)),
        None => floor,
    };
    let page = dead_parts(view, removed, upto, PAGE)?;
    let due = if page.len() < PAGE {
        due(view, page, removed, upto, &ripe)?
    } else {
        // The last command of a full page is read to its end, however far that is (I7).
        let view = shared.clone();
        let found = compute(&*core.host.tasks, "due", move || due(&*view, page, removed, upto, &ripe)).await;
        found.map_err(|e| Error::Unavailable { why: e.to_string() })??
    };
    if let Some(Dead { blob, part, attempt, .. }) = due.live {
        // I8: a dead mark on a live attempt. Nothing is removed behind it until a person has looked.
        probe("dead_mark_on_live_attempt");
        metrics::counter!("benteng_objects_dead_marks_on_live_attempts_total").increment(1);
        tracing::error!(%blob, part = part.0, "I8: a live attempt is marked dead; removal stops here");
        debug_assert!(false, "C2: attempt {:016x} of blob {blob} is live and marked dead", attempt.0);
    }
    Ok(due)
}

/// What may be removed.
struct Due {
    /// All attempts that died up to `passed` and that no round has taken.
    dead: Vec<Dead>,
    passed: StateSeq,
    /// The attempt at which it stops, if a live row names that.
    live: Option<Dead>,
}

impl Due {
    /// Takes the chunks of as many attempts as one round removes.
    fn take_round(&mut self) -> Vec<ChunkId> {
        let (mut ids, mut taken) = (Vec::new(), 0);
        while ids.len() < ROUND_CHUNKS {
            let Some(&Dead { blob, part, attempt, chunks, .. }) = self.dead.get(taken) else { break };
            ids.extend((0..chunks).map(|sequence| ChunkId { blob, part, attempt, sequence }));
            taken += 1;
        }
        self.dead.drain(..taken);
        ids
    }
}

/// The first `page` of what died within `after..=upto`, as far as it is `ripe`. What one command buried goes together, even
/// thousands of parts: how far a node has come is said in commands.
fn due(
    view: &dyn KvView,
    page: Vec<Dead>,
    after: StateSeq,
    upto: StateSeq,
    ripe: &dyn Fn(SiteTime) -> bool,
) -> Result<Due> {
    let mut due = Due { dead: page, passed: upto, live: None };
    if let Some(last) = due.dead.get(PAGE - 1).copied().filter(|last| ripe(last.at)) {
        (due.dead, due.passed) = (dead_parts(view, after, last.seq, usize::MAX)?, last.seq);
    }
    for row in &due.dead {
        let live = query::names_attempt(view, row.blob, row.part, row.attempt)?;
        if live || !ripe(row.at) {
            (due.passed, due.live) = (StateSeq(row.seq.0.saturating_sub(1)), live.then_some(*row));
            break;
        }
    }
    due.dead.retain(|row| row.seq <= due.passed);
    Ok(due)
}

async fn remove(core: &Core, ids: &[ChunkId]) -> Result<()> {
    let disk = core.copies.disk();
    for ids in ids.chunks(REMOVE_MAX) {
        let failed =
            |e: crate::copy::CopyError| Error::Unavailable { why: format!("chunks cannot be removed: {e}") };
        disk.remove(ids.to_vec()).await.map_err(failed)?;
        metrics::counter!("benteng_objects_chunks_removed_total").increment(ids.len() as u64);
    }
    Ok(())
}

/// Dead attempts of `after..=upto` in order of their death, at most `limit`.
fn dead_parts(view: &dyn KvView, after: StateSeq, upto: StateSeq, limit: usize) -> Result<Vec<Dead>> {
    let mut out = Vec::new();
    let mut failed = None;
    let (from, to) =
        (key::after_seq(key::Table::DeadPart, after), key::after_seq(key::Table::DeadPart, upto));
    if from >= to {
        return Ok(out);
    }
    view.scan(&from, &to, &mut |row_key, value| {
        match codec::decode(value).map_err(Error::from).and_then(|row| Dead::of(row_key, &row)) {
            Ok(row) => out.push(row),
            Err(e) => failed = Some(e),
        }
        if failed.is_some() || out.len() >= limit { Visit::Break(()) } else { Visit::Continue(()) }
    })
    .map_err(benteng_meta::Error::from)?;
    failed.map_or(Ok(out), Err)
}

impl Dead {
    fn of(row_key: &[u8], row: &DeadPartRow) -> Result<Dead> {
        let malformed =
            || benteng_meta::Error::Decode { what: "dead part", why: "its key is malformed".to_owned() };
        let (seq, blob) = key::split_seq(row_key).ok_or_else(malformed)?;
        let rest = row_key.get(25..).ok_or_else(malformed)?;
        let (part, rest) = rest.split_first_chunk::<2>().ok_or_else(malformed)?;
        let (attempt, _) = rest.split_first_chunk::<8>().ok_or_else(malformed)?;
        Ok(Dead {
            seq,
            blob: BlobId(uuid::Uuid::from_bytes(blob)),
            part: PartNumber(u16::from_be_bytes(*part)),
            attempt: Attempt(u64::from_be_bytes(*attempt)),
            chunks: row.chunks,
            at: row.at,
        })
    }
}

/// Tells of one page of the attempts that wait in dead rows, behind the row `after`; returns the last row, unless none
/// follows it. Rows are only added at the end, so the next page may be of a newer view.
pub(crate) fn waiting(
    view: &dyn KvView,
    after: Option<&[u8]>,
    of: &mut dyn FnMut(BlobId, PartNumber, Attempt),
) -> Result<Option<Bytes>> {
    let mut rows = query::page::<DeadPartRow>(view, &key::table(key::Table::DeadPart), after, PAGE)?;
    for (row_key, row) in &rows {
        let Dead { blob, part, attempt, .. } = Dead::of(row_key, row)?;
        of(blob, part, attempt);
    }
    Ok(if rows.len() == PAGE { rows.pop().map(|(last, _)| last) } else { None })
}

/// The first blob of `after..=upto` that must stay. Death times grow with the sequence, so it is sought in strides that
/// double: there may be millions, and requests wait while they are read.
fn oldest_unripe_blob(
    view: &dyn KvView,
    after: StateSeq,
    upto: StateSeq,
    ripe: &dyn Fn(SiteTime) -> bool,
) -> Result<Option<StateSeq>> {
    let (mut passed, mut stride) = (after, 0_u64);
    loop {
        match first_dead_blob(view, StateSeq(passed.0.saturating_add(stride)), upto)? {
            Some((seq, at)) if ripe(at) => (passed, stride) = (seq, stride.saturating_mul(2).max(1)),
            next if stride == 0 => return Ok(next.map(|(seq, _)| seq)),
            _ => stride /= 4,
        }
    }
}

/// Where in the history, and when, the first blob of `after..=upto` died.
fn first_dead_blob(
    view: &dyn KvView,
    after: StateSeq,
    upto: StateSeq,
) -> Result<Option<(StateSeq, SiteTime)>> {
    let table = key::Table::DeadBlob;
    let mut first = None;
    if after < upto {
        view.scan(&key::after_seq(table, after), &key::after_seq(table, upto), &mut |row_key, value| {
            first = Some((key::split_seq(row_key), codec::decode::<DeadBlobRow>(value)));
            Visit::Break(())
        })
        .map_err(benteng_meta::Error::from)?;
    }
    let Some((named, row)) = first else { return Ok(None) };
    let malformed =
        || benteng_meta::Error::Decode { what: "dead blob", why: "its key is malformed".to_owned() };
    Ok(Some((named.ok_or_else(malformed)?.0, row?.at)))
}

/// Whether anything died within `after..=upto`.
pub(crate) fn any_dead(view: &dyn KvView, after: StateSeq, upto: StateSeq) -> Result<bool> {
    let mut any = false;
    for table in [key::Table::DeadPart, key::Table::DeadBlob] {
        let (from, to) = (key::after_seq(table, after), key::after_seq(table, upto));
        if from < to {
            view.scan(&from, &to, &mut |_, _| {
                any = true;
                Visit::Break(())
            })
            .map_err(benteng_meta::Error::from)?;
        }
    }
    Ok(any)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::collections::BTreeMap;

    use benteng_meta::{BlobRow, Body, PartRow};
    use proptest::prelude::*;

    use super::*;

    /// Blobs that died at these places in the history, each at the time of that number.
    fn died_at(seqs: impl IntoIterator<Item = u64>) -> BTreeMap<Bytes, Bytes> {
        let blob = BlobRow {
            bucket: BucketId::default(),
            key: String::new(),
            size: 0,
            dek: Bytes::new(),
            checksum: None,
            described: Default::default(),
            body: Body::Inline(Bytes::new()),
        };
        let row = |(id, seq): (u128, u64)| {
            let row = DeadBlobRow { blob: blob.clone(), at: SiteTime(seq.cast_signed()) };
            (key::dead_blob(StateSeq(seq), BlobId(uuid::Uuid::from_u128(id))), codec::encode(&row))
        };
        (0..).zip(seqs).map(row).collect()
    }

    proptest! {
        #[test]
        fn o4_no_blob_that_must_stay_is_passed(
            seqs in proptest::collection::vec(0_u64..300, 0..120), after in 0_u64..300, upto in 0_u64..320, ripe in 0_u64..320,
        ) {
            let expected = seqs.iter().copied().filter(|seq| *seq > after.max(ripe) && *seq <= upto).min();
            let is_ripe = |at: SiteTime| at.0 <= ripe.cast_signed();
            let found = oldest_unripe_blob(&died_at(seqs), StateSeq(after), StateSeq(upto), &is_ripe);
            prop_assert_eq!(found.ok(), Some(expected.map(StateSeq)));
        }
    }

    /// Commands 1, 2, … that buried so many parts each, at the time of their number. A row names the last part of `live`.
    fn buried(parts: &[u16], live: u64) -> BTreeMap<Bytes, Bytes> {
        let mut rows = BTreeMap::new();
        for (seq, parts) in (1_u64..).zip(parts) {
            let (blob, attempt) = (BlobId(uuid::Uuid::from_u128(seq.into())), Attempt(1));
            let at = SiteTime(seq.cast_signed());
            let row = codec::encode(&DeadPartRow { part: None, chunks: 1, at });
            let name = |part| key::dead_part(StateSeq(seq), blob, PartNumber(part), attempt);
            rows.extend((1..=*parts).map(|part| (name(part), row.clone())));
            if seq == live {
                let row =
                    PartRow { attempt, salt: [0; 32], size: 1, md5: [0; 16], checksum: None, modified: at };
                rows.insert(key::part(blob, Some(PartNumber(*parts))), codec::encode(&row));
            }
        }
        rows
    }

    proptest! {
        /// Found by reading: once a page was full, its first command went before its time, and even if it was live.
        #[test]
        fn i8_rounds_remove_all_that_may_go_and_nothing_else(
            parts in proptest::collection::vec(1_u16..300, 1..6), ripe in 0_u64..7, live in 1_u64..9,
        ) {
            let view = buried(&parts, live);
            let is_ripe = |at: SiteTime| at.0 <= ripe.cast_signed();
            let (mut passed, mut removed) = (StateSeq(0), 0);
            for _ in 0..=parts.len() {
                let page = dead_parts(&view, passed, StateSeq(9), PAGE)?;
                let due = due(&view, page, passed, StateSeq(9), &is_ripe)?;
                (passed, removed) = (due.passed, removed + due.dead.len());
            }
            let may_go = (1_u64..).zip(&parts).take_while(|(seq, _)| *seq <= ripe && *seq != live);
            prop_assert_eq!(removed, may_go.map(|(_, parts)| usize::from(*parts)).sum::<usize>());
        }
    }

    #[test]
    fn o5_what_one_command_buried_goes_in_several_rounds() {
        let (view, after, upto) = (buried(&[5000], 9), StateSeq(0), StateSeq(1));
        let page = dead_parts(&view, after, upto, PAGE).expect("readable");
        let mut due = due(&view, page, after, upto, &|_| true).expect("readable");
        let rounds = [due.take_round(), due.take_round()];
        assert_eq!((rounds[0].len(), due.dead.len()), (ROUND_CHUNKS, 0));
        assert!(rounds.iter().flatten().map(|chunk| chunk.part.0).eq(1..=5000_u16));
    }

    #[test]
    fn of_many_that_may_go_few_are_read() {
        let read = Cell::new(0);
        let ripe = |at: SiteTime| {
            read.set(read.get() + 1);
            at.0 <= 15_000
        };
        let found = oldest_unripe_blob(&died_at(1..=20_000), StateSeq(0), StateSeq(u64::MAX), &ripe);
        assert_eq!(found.ok(), Some(Some(StateSeq(15_001))));
        assert!(read.get() < 60, "{} rows", read.get());
    }
}
