//! Merges write as slowly as keeps up; flushes are never held back.
//!
//! A merge in one burst is what requests wait for. But writers stop while a flush is late, and RocksDB's rate limiter
//! holds both back alike: after one idle second it is at its slowest, and gains a twentieth a second. So the pauses are
//! made in a compaction filter, which only merges pass through, and shrink at once when flushed tables pile up. Not by a
//! low priority: on a busy machine such a thread hardly runs. The pauses are for the sake of writers: there are none while
//! more scans wait for the merge than rows are written (decision 0058). Rows count beside their bytes, since requests wait
//! for a processor as they do for the device (decision 0059).
//! Source: <https://github.com/facebook/rocksdb/wiki/Write-Stalls>, <https://github.com/facebook/rocksdb/wiki/Compaction-Filter>.

use std::ffi::CStr;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use rocksdb::compaction_filter::{CompactionFilter, Decision};
use rocksdb::compaction_filter_factory::{CompactionFilterContext, CompactionFilterFactory};
use rocksdb::{DB, properties};

use super::detours::Detours;
use crate::real::chore::Chore;

/// Bytes that a merge keeps between two pauses: behind larger shares syncs of the journal wait.
const SHARE: usize = 192 << 10;
/// Bytes that take a merge as much processor time as a row does, however small it is.
const ROW_WEIGHT: usize = 320;
/// How long a share lasts while merges keep up: 19 MiB/s.
const SHARE_LASTS: Duration = Duration::from_millis(10);
/// With each so many tables of backlog a merge is twice as fast.
const DOUBLED_EVERY: u64 = 3;
/// From this backlog on there are no pauses.
const UNPACED: u64 = 9;
/// Between two looks at the backlog.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// The pace of one store's merges.
#[derive(Clone, Default)]
pub(super) struct MergePace {
    /// Flushed tables beyond those at which a merge begins.
    backlog: Arc<AtomicU64>,
    /// Whether scans lose more by a pause than writes gain.
    awaited: Arc<AtomicBool>,
}

/// Who has used a store so far.
#[derive(Clone, Copy)]
struct Usage {
    rows_written: u64,
    scans_slowed: u64,
}

impl Usage {
    fn of(db: &DB, detours: &Detours) -> Usage {
        Usage { rows_written: db.latest_sequence_number(), scans_slowed: detours.slowed() }
    }

    fn favours_scans_since(self, before: Usage) -> bool {
        self.scans_slowed.saturating_sub(before.scans_slowed)
            > self.rows_written.saturating_sub(before.rows_written)
    }
}

impl MergePace {
    /// Follows the backlog of `db`, which merges `merged` flushed tables at once, and its scans.
    ///
    /// Errors: the machine gives no thread.
    pub(super) fn follow(self, db: Arc<DB>, merged: u64, detours: Arc<Detours>) -> io::Result<Chore> {
        let flushed = properties::num_files_at_level(0);
        let mut before = Usage::of(&db, &detours);
        // A thread of its own: a merge that held the store could be the last to let go of it, and would wait for itself.
        Chore::start("benteng-kv-pace", move || {
            // When unsure, writers matter more than calm.
            let tables = db.property_int_value(&flushed).ok().flatten().unwrap_or(u64::MAX);
            self.backlog.store(tables.saturating_sub(merged), Ordering::Relaxed);
            let now = Usage::of(&db, &detours);
            self.awaited.store(now.favours_scans_since(before), Ordering::Relaxed);
            before = now;
            LOOK_EVERY
        })
    }

    fn share_lasts(&self) -> Duration {
        match self.backlog.load(Ordering::Relaxed) {
            _ if self.awaited.load(Ordering::Relaxed) => Duration::ZERO,
            UNPACED.. => Duration::ZERO,
            backlog => SHARE_LASTS / (1 << (backlog / DOUBLED_EVERY)),
        }
    }
}

impl CompactionFilterFactory for MergePace {
    type Filter = Merge;

    fn create(&mut self, context: CompactionFilterContext) -> Merge {
        // A merge that was asked for gives room back, or makes scans fast: somebody waits for its end.
        let row_weight = if context.is_manual_compaction { 0 } else { ROW_WEIGHT };
        Merge { pace: self.clone(), row_weight, kept: 0, since: Instant::now() }
    }

    fn name(&self) -> &CStr {
        c"benteng-pace"
    }
}

/// One merge. It keeps every row.
pub(super) struct Merge {
    pace: MergePace,
    /// What a row counts for beside its own bytes.
    row_weight: usize,
    /// Bytes since the last pause, and when that ended.
    kept: usize,
    since: Instant,
}

impl Merge {
    /// Counts a row of `bytes`. Once a share is full: how long all since the last pause is to last.
    fn count(&mut self, bytes: usize) -> Option<Duration> {
        self.kept += bytes + self.row_weight;
        let shares = u32::try_from(self.kept / SHARE).unwrap_or(u32::MAX);
        self.kept %= SHARE;
        (shares > 0).then(|| self.pace.share_lasts() * shares)
    }
}

impl CompactionFilter for Merge {
    fn filter(&mut self, _level: u32, key: &[u8], value: &[u8]) -> Decision {
        if let Some(lasts) = self.count(key.len() + value.len()) {
            thread::sleep(lasts.saturating_sub(self.since.elapsed()));
            self.since = Instant::now();
        }
        Decision::Keep
    }

    fn name(&self) -> &CStr {
        c"benteng-pace"
    }
}

#[cfg(test)]
mod tests {
    use super::super::detours::Detour;
    use super::super::settings::{RocksOptions, TABLES_MERGED, TABLES_SLOWING, database_options};
    use super::*;

    const BY_ITSELF: CompactionFilterContext =
        CompactionFilterContext { is_full_compaction: false, is_manual_compaction: false };
    const ASKED_FOR: CompactionFilterContext =
        CompactionFilterContext { is_full_compaction: false, is_manual_compaction: true };

    fn merge(context: CompactionFilterContext, backlog: u64) -> Merge {
        MergePace { backlog: Arc::new(backlog.into()), ..MergePace::default() }.create(context)
    }

    #[test]
    fn a_merge_pauses_once_a_share_and_longer_after_a_large_row() {
        let mut merge = merge(ASKED_FOR, 0);
        assert_eq!(merge.count(SHARE - 1), None);
        assert_eq!(merge.count(2), Some(SHARE_LASTS));
        assert_eq!(merge.count(SHARE - 2), None);
        assert_eq!(merge.count(2 * SHARE + 1), Some(3 * SHARE_LASTS));
    }

    #[test]
    fn small_rows_are_no_burst_unless_somebody_waits_for_their_merge() {
        let check = |context, row_bytes: usize, milliseconds| {
            let mut merge = merge(context, 0);
            let lasts: Duration = (0..(12 << 20) / row_bytes).filter_map(|_| merge.count(row_bytes)).sum();
            assert_eq!(lasts.as_millis(), milliseconds, "12 MiB in rows of {row_bytes} bytes");
        };
        check(BY_ITSELF, 4096, 690);
        check(BY_ITSELF, 64, 3840);
        check(ASKED_FOR, 64, 640);
    }

    #[test]
    fn pauses_shrink_with_the_backlog_and_end_before_writers_are_slowed() {
        let lasts = |backlog| merge(BY_ITSELF, backlog).count(SHARE).map(|lasts| lasts.as_micros());
        assert_eq!([2, 3, 8, 9, u64::MAX].map(lasts), [10_000, 5_000, 2_500, 0, 0].map(Some));
        for merged in TABLES_MERGED {
            assert_eq!(lasts(u64::from(TABLES_SLOWING - 1 - merged)), Some(0));
        }
    }

    #[test]
    fn pauses_end_for_slow_scans_and_return_with_writes_or_rest() {
        let dir = tempfile::tempdir().expect("tests have a temporary directory");
        let db = Arc::new(DB::open_default(dir.path()).expect("opens"));
        let (pace, detours) = (MergePace::default(), Arc::<Detours>::default());
        let _following = pace.clone().follow(db.clone(), 8, detours.clone()).expect("has a thread");
        let none = Duration::ZERO;
        for (tombstones, rows, lasts) in
            [(999, 0, none), (999, 5, SHARE_LASTS), (999, 0, none), (0, 0, SHARE_LASTS)]
        {
            let is_seen = |_| {
                (0..rows).for_each(|n| db.put([n], []).expect("writes"));
                detours.note(b"a", b"b", Detour { tombstones, ..Detour::default() });
                thread::sleep(LOOK_EVERY / 4);
                pace.share_lasts() == lasts
            };
            assert!((0..1200).any(is_seen), "never {lasts:?} with {tombstones} tombstones and {rows} rows");
        }
    }

    #[test]
    fn the_pace_follows_the_tables_of_a_store_and_its_merges_keep_every_row() {
        let dir = tempfile::tempdir().expect("tests have a temporary directory");
        let pace = MergePace::default();
        let cache = rocksdb::Cache::new_lru_cache(1 << 20);
        let mut options =
            database_options(&RocksOptions::default(), &cache, pace.clone()).expect("has threads");
        options.set_disable_auto_compactions(true);
        let db = Arc::new(DB::open(&options, dir.path()).expect("opens"));
        let _following = pace.clone().follow(db.clone(), 8, Arc::default()).expect("has a thread");
        let becomes = |backlog| {
            let is_seen = |_| {
                thread::sleep(LOOK_EVERY / 4);
                pace.backlog.load(Ordering::Relaxed) == backlog
            };
            assert!((0..1200).any(is_seen), "the backlog never became {backlog}");
        };
        for n in 0..12_u8 {
            // In all tables, so that they overlap.
            db.put("last", [n]).expect("writes");
            db.put([n], vec![n; SHARE]).expect("writes");
            db.flush().expect("flushes");
        }
        becomes(4);
        db.compact_range::<&[u8], &[u8]>(None, None);
        becomes(0);
        for n in 0..12_u8 {
            assert_eq!(db.get([n]).expect("reads"), Some(vec![n; SHARE]));
        }
        // What RocksDB says of its own settings. With a limiter, a replica that merged fell seconds behind the others.
        let said = std::fs::read_to_string(dir.path().join("LOG")).expect("it keeps a log");
        assert!(said.contains("Options.rate_limiter: (nil)"), "flushes are held back");
        assert!(said.contains("Options.compaction_filter_factory: benteng-pace"), "merges are not paced");
    }
}
