//! Segments ready for use. A keeper task makes new ones ahead of need and recycles
//! released ones, so that a full device still has room for votes and deletes (O6). They are
//! zeroed, so that `fdatasync` meets no metadata changes, unless so few syncs will fill them
//! that writing every byte twice costs more.

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use benteng_host::planted::{Bug, planted};
use benteng_host::{Host, Open, probe, random_u64, sleep, timeout};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};
use tokio::sync::oneshot;
use tracing::{error, warn};

use crate::base::Closed;
use crate::error::Error;
use crate::fatal::sync_dir;
use crate::options::{Batches, Options};
use crate::record::SegmentNo;
use crate::segment::{HEADER_BYTES, SegmentHeader, spare_name, unfinished_name};
use crate::stats::{Counters, Stats};
use crate::table::Table;
use crate::verify::{Mark, RawBodies};

/// What the keeper is told.
pub(crate) enum Errand {
    /// A released segment's file is no longer read.
    Recycle(Closed),
    /// The same, and it was damaged. A start reads all of the newest segment (J2): a bad sector of an earlier life would end it.
    Discard(SegmentNo),
    /// A spare was taken.
    Taken,
    /// Somebody waits for the errands before this one.
    Tell(oneshot::Sender<()>),
}

/// A file ready for use.
#[derive(Clone, Debug)]
pub(crate) struct Spare {
    pub(crate) path: PathBuf,
    pub(crate) bytes: u64,
    /// Generation of its last life, 0 for none.
    pub(crate) generation: u32,
}

/// Spares of one journal.
pub(crate) struct Spares {
    host: Host,
    table: Arc<Table>,
    segment_bytes: u64,
    target: usize,
    expected: Batches,
    /// Tells how large batches are.
    stats: Arc<Stats>,
    ready: Mutex<Vec<Spare>>,
    pub(crate) errands: UnboundedSender<Errand>,
}

/// Zeroing goes in slices with a sync each: one large flush would hold up the writer's.
const SLICE_BYTES: u64 = 1 << 20;
/// How many times as long as a slice took nothing is done after it: replicas fill their segments together, and all
/// of them would zero new ones at once.
const REST: u32 = 3;
/// The same after a slice of a last reading, and how long at most, shared among the segments that wait: as slowly as keeps
/// up. Requests wait behind a reading in one burst (decision 0049).
const READING_REST: u32 = 24;
const READING_REST_MAX: Duration = Duration::from_millis(50);
/// A segment that fewer batches fill is only allocated.
const BATCHES_MIN: u64 = 256;
/// And one for batches beyond this: so many zeros take as long as the metadata of a sync.
pub(crate) const SMALL_BYTES_MAX: u64 = 128 << 10;
/// Released segments that are kept beyond the target: a journal that gives back what it takes then neither zeroes new
/// files nor has the device discard old ones, and either holds up every sync on it. Two: uploads and
/// removals come in turns.
const KEPT: usize = 2;
/// They go where less than one part in so many of the device is free, which is twice the reserve (O6).
const AMPLE_PART: u64 = 10;
/// How often that is looked at while there are any.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Bytes of a file that are freed at once, and the pause behind them.
const FREED_AT_ONCE: u64 = 32 << 20;
const FREED_EVERY: Duration = Duration::from_millis(100);
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(30);

impl Spares {
    pub(crate) fn new(
        host: Host,
        table: Arc<Table>,
        options: &Options,
        stats: Arc<Stats>,
        errands: UnboundedSender<Errand>,
    ) -> Spares {
        let &Options { segment_bytes, spares: target, expected, .. } = options;
        Spares { host, table, segment_bytes, target, expected, stats, ready: Mutex::default(), errands }
    }

    fn count(&self) -> usize {
        self.ready.lock().unwrap_or_else(PoisonError::into_inner).len()
    }

    /// A spare, if there are more than `left`.
    fn pop(&self, left: usize) -> Option<Spare> {
        let mut ready = self.ready.lock().unwrap_or_else(PoisonError::into_inner);
        if ready.len() > left { ready.pop() } else { None }
    }

    /// A spare, if there is one.
    pub(crate) fn take(&self) -> Option<Spare> {
        let spare = self.pop(0);
        if spare.is_some() {
            // The keeper may be gone: then nothing more is begun either.
            let _ = self.errands.send(Errand::Taken);
        }
        spare
    }

    /// Puts back a spare that could not be used for want of room.
    pub(crate) fn put(&self, spare: Spare) {
        self.ready.lock().unwrap_or_else(PoisonError::into_inner).push(spare);
    }

    /// Takes over the spare files that an earlier boot left; removes those beyond the target.
    pub(crate) async fn adopt(&self, names: &[String]) -> benteng_host::Result<()> {
        for name in names {
            let path = self.table.dir.join(name);
            match self.inspect(&path).await? {
                Some(spare) if self.count() < self.target => self.put(spare),
                _ => self.host.disk.remove(&path).await?,
            }
        }
        Ok(())
    }

    /// What a spare file is good for; `None`: too small, or unreadable.
    async fn inspect(&self, path: &Path) -> benteng_host::Result<Option<Spare>> {
        let file = self.host.disk.open(path, Open::Read).await?;
        let bytes = file.len().await?;
        if bytes < self.segment_bytes {
            return Ok(None);
        }
        let block = usize::try_from(HEADER_BYTES).expect("4096 fits");
        let header = match file.read_at(0, block).await {
            Err(error) if error.is_unreadable() => {
                warn!(%error, "a spare journal segment cannot be read and is removed");
                return Ok(None);
            }
            read => SegmentHeader::decode(&read?),
        };
        // An invalid header belongs to no life: its records cannot match a new uuid either.
        let generation = header.map_or(0, |header| header.generation);
        Ok(Some(Spare { path: path.to_owned(), bytes, generation }))
    }

    /// Whether the device has room for more spares than the target.
    async fn is_ample(&self) -> benteng_host::Result<bool> {
        let space = self.host.disk.space(&self.table.dir).await?;
        Ok(space.free > space.total / AMPLE_PART)
    }

    /// Removes what is kept beyond the target if the device needs the room (O6).
    async fn give_back(&self) -> benteng_host::Result<()> {
        if self.is_ample().await? {
            return Ok(());
        }
        while let Some(spare) = self.pop(self.target) {
            self.remove(&spare.path).await?;
        }
        Ok(())
    }

    /// Removes a file piece by piece: devices discard what was freed, and hold up every sync while they do.
    async fn remove(&self, path: &Path) -> benteng_host::Result<()> {
        let disk = &self.host.disk;
        // Under a name that the next start removes: a segment that lacks its end is none.
        let doomed = self.table.dir.join(unfinished_name(random_u64(&*self.host.random)));
        disk.rename(path, &doomed).await?;
        sync_dir(&self.host, &self.table.dir).await;
        let file = disk.open(&doomed, Open::Write).await?;
        let mut left = file.len().await?;
        while left > FREED_AT_ONCE {
            left -= FREED_AT_ONCE;
            file.set_len(left).await?;
            sleep(&*self.host.clock, FREED_EVERY).await;
        }
        disk.remove(&doomed).await?;
        sync_dir(&self.host, &self.table.dir).await;
        Ok(())
    }

    /// Waits until the keeper is done with what has been released.
    pub(crate) async fn caught_up(&self) {
        if self.table.leaving.load(Ordering::Relaxed) == 0 {
            // It may be zeroing a spare, for seconds.
            return;
        }
        let (tell, told) = oneshot::channel();
        // A keeper that is gone has nothing left to do.
        let _ = self.errands.send(Errand::Tell(tell));
        let _ = told.await;
    }

    /// Reads a released segment a last time (I4): many live too briefly for a scrub, and new records would go to the same
    /// sectors. Says whether it is sound to its end; it is given up unread if the device needs its room (O6).
    async fn reads_well(&self, segment: Closed) -> bool {
        match self.read_again(segment).await {
            Ok(to_its_end) => to_its_end,
            Err(Error::Damaged { segment, offset, why }) => {
                self.stats.released_damaged();
                let file = self.table.path(segment);
                error!(file = %file.display(), offset, why, "a segment that is no longer needed is damaged; it is removed");
                planted(Bug::DamageRecycled)
            }
            Err(error) => {
                warn!(%error, "a segment that is no longer needed is removed without a last reading");
                false
            }
        }
    }

    async fn read_again(&self, segment: Closed) -> Result<bool, Error> {
        let mut reading = self.table.reading(segment, Mark::default()).await?.with_ahead(SLICE_BYTES);
        loop {
            let (needed, ample) = (self.count() < self.target, self.is_ample().await?);
            if !needed && !ample {
                return Ok(false);
            }
            let began = self.host.clock.now();
            reading.stretch(SLICE_BYTES, RawBodies::Read).await?;
            if reading.has_ended {
                return Ok(true);
            }
            if ample {
                let took = self.host.clock.now().since(began);
                let waiting = u32::try_from(self.table.leaving.load(Ordering::Relaxed)).unwrap_or(u32::MAX);
                let rest = (took * READING_REST).min(READING_REST_MAX) / waiting.max(1);
                sleep(&*self.host.clock, if needed { rest / 2 } else { rest.max(took * REST) }).await;
            }
        }
    }

    /// Turns the file of a released segment into a spare, or removes it.
    async fn recycle(&self, segment: Closed) -> benteng_host::Result<()> {
        let path = &self.table.path(segment.number);
        let wanted = self.reads_well(segment).await
            && (self.count() < self.target || self.count() < self.target + KEPT && self.is_ample().await?);
        let spare = if wanted { self.inspect(path).await? } else { None };
        match spare {
            Some(spare) => {
                let to = self.table.dir.join(spare_name(random_u64(&*self.host.random)));
                self.host.disk.rename(path, &to).await?;
                // J5: the old name is durably gone before the header is overwritten.
                sync_dir(&self.host, &self.table.dir).await;
                self.put(Spare { path: to, ..spare });
                probe("journal_segment_recycled");
            }
            None => self.remove(path).await?,
        }
        Ok(())
    }

    /// Makes one new spare for batches like those since `before`.
    async fn make(&self, before: &Counters) -> benteng_host::Result<()> {
        let disk = &self.host.disk;
        let id = random_u64(&*self.host.random);
        let unfinished = self.table.dir.join(unfinished_name(id));
        let made = async {
            let file = disk.open(&unfinished, Open::CreateNew).await?;
            let mut at = 0;
            let seen = batches_between(self.segment_bytes, before, &self.stats.counters());
            if seen.unwrap_or(self.expected) == Batches::Large {
                file.allocate(0, self.segment_bytes).await?;
                file.sync_data().await?;
                at = self.segment_bytes;
                probe("journal_spare_only_allocated");
            }
            while at < self.segment_bytes {
                let began = self.host.clock.now();
                let n = SLICE_BYTES.min(self.segment_bytes - at);
                file.zero(at, n).await?;
                file.sync_data().await?;
                at += n;
                sleep(&*self.host.clock, self.host.clock.now().since(began) * REST).await;
            }
            let path = self.table.dir.join(spare_name(id));
            disk.rename(&unfinished, &path).await?;
            sync_dir(&self.host, &self.table.dir).await;
            benteng_host::Result::Ok(path)
        };
        match made.await {
            Ok(path) => {
                self.put(Spare { path, bytes: self.segment_bytes, generation: 0 });
                Ok(())
            }
            Err(e) => {
                // Nothing depends on a file that is not ready: give its room back and try later.
                let _ = disk.remove(&unfinished).await;
                Err(e)
            }
        }
    }

    /// The keeper: runs until the journal ends.
    pub(crate) async fn keep(self: Arc<Spares>, mut errands: UnboundedReceiver<Errand>) {
        let mut retry = RETRY_MIN;
        let mut before = self.stats.counters();
        loop {
            // What was released comes first: a file that is recycled need not be made.
            while let Ok(errand) = errands.try_recv() {
                self.run(errand).await;
            }
            let mut wait = RETRY_MAX;
            if self.count() < self.target {
                match self.make(&before).await {
                    Ok(()) => {
                        retry = RETRY_MIN;
                        before = self.stats.counters();
                        if self.count() < self.target {
                            continue;
                        }
                    }
                    Err(error) => {
                        if error.is_full() {
                            probe("journal_spare_finds_no_room");
                        } else {
                            warn!(%error, "journal has no spare segment ready");
                        }
                        wait = retry;
                        retry = (retry * 2).min(RETRY_MAX);
                    }
                }
            }
            if self.count() > self.target {
                wait = LOOK_EVERY;
                if let Err(error) = self.give_back().await {
                    warn!(%error, "a journal segment beyond need is not given back yet");
                }
            }
            // Between two attempts at more spares, errands are run at once.
            match timeout(&*self.host.clock, wait, errands.recv()).await {
                Ok(Some(errand)) => self.run(errand).await,
                Ok(None) => return,
                Err(_elapsed) => {}
            }
        }
    }

    async fn run(&self, errand: Errand) {
        let done = match errand {
            Errand::Recycle(segment) => self.recycle(segment).await,
            Errand::Discard(number) => self.remove(&self.table.path(number)).await,
            // Whoever asked may be gone.
            Errand::Tell(tell) => return tell.send(()).unwrap_or(()),
            Errand::Taken => return,
        };
        self.table.leaving.fetch_sub(1, Ordering::Relaxed);
        if let Err(error) = done {
            warn!(%error, "released journal segment is not recycled; the next start removes it");
            sleep(&*self.host.clock, RETRY_MIN).await;
        }
    }
}

/// What the batches between two counts were to a segment of `bytes`; `None`: there were none.
fn batches_between(bytes: u64, before: &Counters, now: &Counters) -> Option<Batches> {
    let mean = (now.bytes - before.bytes).checked_div(now.batches - before.batches)?;
    Some(if mean > SMALL_BYTES_MAX.min(bytes / BATCHES_MIN) { Batches::Large } else { Batches::Small })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_are_judged_by_those_since_the_last_spare() {
        let count = |batches, bytes| Counters { batches, bytes, ..Counters::default() };
        let before = count(10, 1 << 30);
        let judged = |segment, batches, bytes| {
            batches_between(segment, &before, &count(before.batches + batches, before.bytes + bytes))
        };
        assert_eq!(judged(256 << 20, 0, 0), None);
        assert_eq!(judged(256 << 20, 1024, 64 << 20), Some(Batches::Small));
        assert_eq!(judged(256 << 20, 256, 64 << 20), Some(Batches::Large));
        assert_eq!(judged(1 << 20, 1024, 64 << 20), Some(Batches::Large), "sixteen fill the segment");
    }
}
