//! Where scans work in vain, tables are merged (decision 0037).
//!
//! RocksDB merges because of writes alone. Without them a scan passes the tombstones of the same deleted rows for ever, and
//! each of its seeks goes to every flushed table. So such detours are summed up by range of keys, in bytes of merging that
//! they are worth, and a range is merged once that pays. Source: `allowed_seeks` in LevelDB's `db/version_set.cc`.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rocksdb::{CompactOptions, DB, LiveFile, properties};

use super::free::AMPLE_PART;
use super::io_error;
use crate::real::chore::Chore;
use crate::real::disk;

/// Bytes of merging that a passed tombstone is worth, and a seek in one flushed table: some ten times their own processor
/// time, since somebody waits for a scan and nobody for a merge.
const TOMBSTONE_WORTH: u64 = 512;
const SEEK_WORTH: u64 = 2048;
/// With fewer of them a scan is fast as it is.
const TOMBSTONES_MIN: u64 = 256;
const FLUSHED_MIN: u64 = 3;
/// What the smallest merge costs, in bytes: it flushes and syncs, too.
const COST_MIN: u64 = 4 << 20;
/// Ranges that are kept in mind (I7); the least worthy is forgotten.
const RANGES_MAX: usize = 32;
/// Between two looks at them.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// How many times as long as a merge took no other is asked for: readers cannot keep the device busy.
const REST: u32 = 9;

/// What one scan did.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Detour {
    pub(super) rows: u64,
    pub(super) tombstones: u64,
    /// Beside the first.
    pub(super) seeks: u64,
}

/// The detours of one store's scans.
#[derive(Default)]
pub(super) struct Detours {
    /// None meets another.
    ranges: Mutex<Vec<Range>>,
    /// Tables that were flushed and not merged, at the last look.
    flushed: AtomicU64,
    /// Scans so far that a merge would have made faster.
    slowed: AtomicU64,
    /// Whether a read has met damage.
    damaged: AtomicBool,
}

#[derive(Clone, Debug)]
struct Range {
    first: Vec<u8>,
    /// Empty: the end.
    last: Vec<u8>,
    worth: u64,
    /// The part of it that is owed to flushed tables.
    of_seeks: u64,
    /// Whether a detour was made here since the last look. If not, writes may have merged it meanwhile.
    fresh: bool,
}

/// Dropping it flushes the store and ends all its merges for good, or closing would wait for one of minutes.
pub(super) struct Merger {
    db: Arc<DB>,
    _chore: Chore,
}

impl Drop for Merger {
    fn drop(&mut self) {
        self.db.cancel_all_background_work(false);
    }
}

impl Detours {
    /// A scan went from `first` to `last`, or to the end if that is empty.
    pub(super) fn note(&self, first: &[u8], last: &[u8], detour: Detour) {
        let worth = detour.worth(self.flushed.load(Ordering::Relaxed));
        if worth == 0 {
            return;
        }
        self.slowed.fetch_add(1, Ordering::Relaxed);
        let of_seeks = worth - detour.worth(0);
        let mut range = Range { first: first.to_vec(), last: last.to_vec(), worth, of_seeks, fresh: true };
        let mut ranges = self.ranges();
        ranges.extract_if(.., |known| known.meets(first, last)).for_each(|known| range.join(known));
        if ranges.len() >= RANGES_MAX {
            ranges.sort_unstable_by_key(|known| known.worth);
            ranges.remove(0);
        }
        ranges.push(range);
    }

    /// How many scans so far a merge would have made faster.
    pub(super) fn slowed(&self) -> u64 {
        self.slowed.load(Ordering::Relaxed)
    }

    /// Passes on the error of a read. After damage no merge is asked for: a merge that meets it fails all writes,
    /// and a node without peers goes on around a damaged block (decision 0028).
    pub(super) fn heed(&self, e: io::Error) -> io::Error {
        self.damaged.fetch_or(e.kind() == io::ErrorKind::InvalidData, Ordering::Relaxed);
        e
    }

    /// Whether [`Detours::heed`] was told of damage.
    pub(super) fn met_damage(&self) -> bool {
        self.damaged.load(Ordering::Relaxed)
    }

    /// Merges in `db` what pays. Errors: the machine gives no thread.
    pub(super) fn follow(self: Arc<Detours>, db: Arc<DB>) -> io::Result<Merger> {
        let store = db.clone();
        let chore = Chore::start("benteng-kv-merge", move || {
            self.turn(&store).unwrap_or_else(|error| {
                tracing::debug!(store = %store.path().display(), %error, "nothing is merged for scans now");
                LOOK_EVERY
            })
        })?;
        Ok(Merger { db, _chore: chore })
    }

    /// Returns the pause before the next.
    fn turn(&self, db: &DB) -> io::Result<Duration> {
        let count = |name: &properties::PropName| db.property_int_value(name).map_err(io_error);
        // In this order, or one that ends in between would go unseen.
        let is_merging = count(properties::NUM_RUNNING_COMPACTIONS)? != Some(0);
        self.set_flushed(count(&properties::num_files_at_level(0))?.unwrap_or(0));
        let fresh = self.take_fresh();
        if fresh.is_empty() || is_merging || self.met_damage() {
            return Ok(LOOK_EVERY);
        }
        let device = disk::space(db.path())?;
        let spare = device.free.saturating_sub(device.total / AMPLE_PART);
        let tables = db.live_files().map_err(io_error)?;
        let Some(range) = worthiest(fresh, &tables, spare) else {
            return Ok(LOOK_EVERY);
        };
        let began = Instant::now();
        let mut options = CompactOptions::default();
        // Writers stop if the merges that they need have to wait.
        options.set_exclusive_manual_compaction(false);
        // It tells no error. As after any merge that fails, the next write does.
        db.compact_range_opt(Some(&range.first), Some(&range.last).filter(|last| !last.is_empty()), &options);
        self.set_flushed(0);
        self.ranges().retain(|known| !known.meets(&range.first, &range.last));
        let (took, bytes) = (began.elapsed(), range.cost(&tables));
        metrics::counter!("benteng_kv_merges_for_scans_total").increment(1);
        tracing::info!(store = %db.path().display(), bytes, ?took, "a merge for slow scans has ended");
        Ok((took * REST).max(LOOK_EVERY))
    }

    /// Fewer than before: a merge has done what seeks asked for. Whether it took tombstones along, the next scan tells.
    fn set_flushed(&self, tables: u64) {
        if self.flushed.swap(tables, Ordering::Relaxed) > tables {
            self.ranges().retain_mut(|range| {
                range.worth -= std::mem::take(&mut range.of_seeks);
                range.fresh = false;
                range.worth > 0
            });
        }
    }

    fn take_fresh(&self) -> Vec<Range> {
        let taken = |range: &mut Range| {
            (std::mem::take(&mut range.fresh) && range.worth >= COST_MIN).then(|| range.clone())
        };
        self.ranges().iter_mut().filter_map(taken).collect()
    }

    fn ranges(&self) -> MutexGuard<'_, Vec<Range>> {
        self.ranges.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Of those whose merge pays, and fits into `room` bytes: one that fills the device stops all writes (O6).
fn worthiest(ranges: Vec<Range>, tables: &[LiveFile], room: u64) -> Option<Range> {
    ranges
        .into_iter()
        .filter(|range| range.cost(tables) <= range.worth.min(room))
        .max_by_key(|range| range.worth)
}

impl Detour {
    fn worth(&self, flushed: u64) -> u64 {
        let tombstones = if self.tombstones >= self.rows.max(TOMBSTONES_MIN) { self.tombstones } else { 0 };
        let seeks = if flushed >= FLUSHED_MIN { self.seeks * flushed } else { 0 };
        tombstones * TOMBSTONE_WORTH + seeks * SEEK_WORTH
    }
}

impl Range {
    fn meets(&self, first: &[u8], last: &[u8]) -> bool {
        let reaches = |last: &[u8], key: &[u8]| last.is_empty() || key <= last;
        reaches(&self.last, first) && reaches(last, &self.first)
    }

    fn join(&mut self, other: Range) {
        self.worth = self.worth.saturating_add(other.worth);
        self.of_seeks = self.of_seeks.saturating_add(other.of_seeks);
        if other.first < self.first {
            self.first = other.first;
        }
        if !self.last.is_empty() && (other.last.is_empty() || other.last > self.last) {
            self.last = other.last;
        }
    }

    /// Bytes that its merge reads, about. A flushed table has keys from everywhere, and takes the whole next level along.
    fn cost(&self, tables: &[LiveFile]) -> u64 {
        let next_level = tables.iter().map(|table| table.level).filter(|level| *level > 0).min().unwrap_or(0);
        let is_read = |table: &&LiveFile| {
            let [first, last] =
                [&table.start_key, &table.end_key].map(|key| key.as_deref().unwrap_or_default());
            table.level <= next_level || self.meets(first, last)
        };
        tables.iter().filter(is_read).map(|table| table.size as u64).sum::<u64>().max(COST_MIN)
    }
}

#[cfg(test)]
mod tests;
