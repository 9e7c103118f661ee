//! Merged tables are read a last time, and their room is given back one table at a time (decision 0031).
//!
//! When a merge ends RocksDB removes all that went into it, hundreds of MiB at once. A device discards what was freed,
//! and every sync on it waits meanwhile. And a merge takes from caches what it can: it does not see what has rotted
//! beneath them. So each table gets a second name (link(2)), which keeps it until its turn comes, also over a crash.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rocksdb::DB;

use super::{io_error, table, verify};
use crate::real::chore::Chore;
use crate::real::disk::{self, Direct};

/// Endings of a table's own name, and of its second one, which RocksDB leaves alone.
pub(super) const OWN: &str = "sst";
const HELD: &str = "held";
/// Merged tables that wait at most (I7): older ones go unread, and without a rest.
const WAITING_MAX: usize = 256;
/// So do all unless this part of the device is free (O6).
pub(super) const AMPLE_PART: u64 = 10;
/// Between two looks at the store's directory.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Bytes that a turn reads, while fewer tables wait than a merge or two leave; else it reads a whole one.
const PIECE: u64 = 2_000_000;
const WAITING_FEW: usize = 32;
/// How many times as long as a turn took nothing is done after it, and how long at most: a slow device must still keep up
/// with the merges.
const REST: u32 = 9;
const REST_MAX: Duration = Duration::from_millis(100);

/// The second names of one store's tables.
pub(super) struct Held {
    dir: PathBuf,
    /// One table is read at a time.
    reading: Mutex<Reading>,
}

#[derive(Default)]
struct Reading {
    direct: Direct,
    /// The table that was read in part, and how far.
    begun: Option<(u64, u64)>,
    /// Merged tables that were damaged, since the store was opened.
    damaged: u64,
}

impl Held {
    pub(super) fn new(dir: &Path) -> Arc<Held> {
        Arc::new(Held { dir: dir.to_owned(), reading: Mutex::default() })
    }

    /// Watches over the tables of `db`. Errors: the machine gives no thread.
    pub(super) fn follow(self: Arc<Held>, db: Arc<DB>) -> io::Result<Chore> {
        Chore::start("benteng-kv-free", move || {
            self.take(&db);
            self.turn()
        })
    }

    /// Gives new tables their second name. One that gets none is freed at once and unread when it is merged.
    pub(super) fn take(&self, db: &DB) {
        if let Err(error) = self.link(db) {
            tracing::debug!(store = %self.dir.display(), %error, "new tables are not held");
        }
    }

    /// Goes on with the oldest merged table whose number is `below` that, for about `budget` bytes. Returns how many it has
    /// read; `None`: no such table waits. One that still has its own name does not: see [`unname_merged`].
    pub(super) fn catch_up(&self, below: u64, budget: u64) -> io::Result<Option<u64>> {
        let mut reading = self.reading();
        let merged = self.merged()?;
        let oldest = merged.split_first().filter(|(oldest, _)| **oldest < below);
        oldest.map(|(oldest, behind)| self.advance(&mut reading, *oldest, behind.len(), budget)).transpose()
    }

    /// Goes on with the oldest merged table. Returns the pause before the next turn.
    fn turn(&self) -> Duration {
        let (mut reading, began) = (self.reading(), Instant::now());
        let freed = self.merged().and_then(|merged| match merged.split_first() {
            Some((oldest, behind)) => {
                let budget = if behind.len() < WAITING_FEW { PIECE } else { u64::MAX };
                let read = self.advance(&mut reading, *oldest, behind.len(), budget)?;
                Ok(if read == 0 { Duration::ZERO } else { (began.elapsed() * REST).min(REST_MAX) })
            }
            None => Ok(LOOK_EVERY),
        });
        freed.unwrap_or_else(|error| {
            tracing::warn!(store = %self.dir.display(), %error, "merged tables are not freed now");
            LOOK_EVERY
        })
    }

    /// Reads on in a merged table `behind` which so many wait, and frees it at its end. Returns the bytes that it has passed.
    fn advance(&self, reading: &mut Reading, number: u64, behind: usize, budget: u64) -> io::Result<u64> {
        let path = self.path(number, HELD);
        let from = reading.begun.take().filter(|(begun, _)| *begun == number).map_or(0, |(_, at)| at);
        let device = disk::space(&self.dir)?;
        if behind >= WAITING_MAX || device.free <= device.total / AMPLE_PART {
            metrics::counter!("benteng_kv_merged_unread_total").increment(1);
            return fs::remove_file(path).map(|()| 0);
        }
        match File::open(&path).and_then(|file| table::check(&file, &reading.direct, from, budget)) {
            Ok(Some(to)) => {
                reading.begun = Some((number, to));
                return Ok(to - from);
            }
            Ok(None) => {}
            Err(error)
                if error.kind() == io::ErrorKind::InvalidData || verify::is_lost(&error.to_string()) =>
            {
                reading.damaged += 1;
                metrics::counter!("benteng_kv_merged_damaged_total").increment(1);
                tracing::error!(
                    file = %self.path(number, OWN).display(), %error, found = reading.damaged,
                    "a table that is no longer needed is damaged; its rows are whole elsewhere, look at the device"
                );
            }
            Err(error) => {
                metrics::counter!("benteng_kv_merged_unread_total").increment(1);
                tracing::warn!(file = %path.display(), %error, "a merged table goes without a last reading");
            }
        }
        let len = fs::metadata(&path).map_or(0, |file| file.len());
        fs::remove_file(path)?;
        Ok(len.saturating_sub(from))
    }

    fn link(&self, db: &DB) -> io::Result<()> {
        let (own, held) = self.list()?;
        if own.is_subset(&held) {
            return Ok(());
        }
        // Only what the store lists is finished.
        for number in listed(db)?.into_keys().filter(|number| !held.contains(number)) {
            match fs::hard_link(self.path(number, OWN), self.path(number, HELD)) {
                // Merged, or held, meanwhile.
                Err(e) if matches!(e.kind(), io::ErrorKind::NotFound | io::ErrorKind::AlreadyExists) => {}
                linked => linked?,
            }
        }
        Ok(())
    }

    /// Tables that have their second name only, oldest first.
    fn merged(&self) -> io::Result<Vec<u64>> {
        let (own, held) = self.list()?;
        Ok(held.difference(&own).copied().collect())
    }

    /// The numbers of the tables that have their own name, and of those that have the second.
    fn list(&self) -> io::Result<(BTreeSet<u64>, BTreeSet<u64>)> {
        let (mut own, mut held) = (BTreeSet::new(), BTreeSet::new());
        for entry in fs::read_dir(&self.dir)? {
            match parse(&entry?.path()) {
                Some((number, OWN)) => own.insert(number),
                Some((number, HELD)) => held.insert(number),
                _ => false,
            };
        }
        Ok((own, held))
    }

    fn path(&self, number: u64, ending: &str) -> PathBuf {
        path_of(&self.dir, number, ending)
    }

    fn reading(&self) -> MutexGuard<'_, Reading> {
        self.reading.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Takes their own names from the merged tables that nobody reads any more. If the last who did was a lookup, RocksDB
/// leaves them until its next flush: neither listed nor waiting for their last reading.
/// Source: RocksDB 11.8, `DBImpl::CleanupSuperVersion` and `DBImpl::EnableFileDeletions`.
pub(super) fn unname_merged(db: &DB) -> io::Result<()> {
    db.disable_file_deletions().and_then(|()| db.enable_file_deletions()).map_err(io_error)
}

/// The tables that `db` is made of now: their bytes, by number.
pub(super) fn listed(db: &DB) -> io::Result<BTreeMap<u64, u64>> {
    let tables = db.live_files().map_err(io_error)?;
    Ok(tables.iter().filter_map(|live| Some((parse(Path::new(&live.name))?.0, live.size as u64))).collect())
}

pub(super) fn path_of(dir: &Path, number: u64, ending: &str) -> PathBuf {
    dir.join(format!("{number:06}.{ending}"))
}

/// Of `000042.sst`, 42 and `sst`. RocksDB uses no number twice for a table that it has listed.
fn parse(path: &Path) -> Option<(u64, &str)> {
    Some((path.file_stem()?.to_str()?.parse().ok()?, path.extension()?.to_str()?))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;
    use std::sync::{Barrier, Once};

    use bytes::Bytes;
    use rocksdb::{DBCompressionType, MergeOperands, Options};

    use super::*;
    use crate::real::rocks::{RocksKv, RocksOptions};
    use crate::{Batch, Kv, KvView, Op};

    /// Files that are no tables, under second names; the first of them has its own name, too.
    fn rubbish(dir: &Path, count: usize) -> Arc<Held> {
        let held = Held::new(dir);
        (0..count).for_each(|number| fs::write(held.path(number as u64, HELD), "rows").expect("writes"));
        fs::hard_link(held.path(0, HELD), held.path(0, OWN)).expect("links");
        held
    }

    #[test]
    fn tables_that_were_merged_together_go_one_in_each_turn() {
        let dir = tempfile::tempdir().expect("tests have a temporary directory");
        let held = rubbish(dir.path(), 4);
        fs::write(dir.path().join("000005.log"), "no table").expect("writes");
        for left in [&[0, 2, 3][..], &[0, 3], &[0]] {
            assert!(held.turn() <= REST_MAX);
            assert!(held.list().expect("lists").1.iter().eq(left));
        }
        assert_eq!(held.turn(), LOOK_EVERY);
        assert_eq!(fs::read_dir(dir.path()).expect("lists").count(), 3);
    }

    #[test]
    fn i7_of_too_many_that_wait_the_oldest_go_unread() {
        let dir = tempfile::tempdir().expect("tests have a temporary directory");
        let held = rubbish(dir.path(), 1 + WAITING_MAX + 10);
        assert_eq!(held.turn(), Duration::ZERO);
        while held.catch_up(u64::MAX, 1).expect("frees").is_some() {}
        assert_eq!((held.merged().expect("lists"), held.reading().damaged), (vec![], WAITING_MAX as u64));
    }

    #[test]
    fn a_scrub_does_not_wait_for_tables_that_are_newer_than_its_pass() {
        let dir = tempfile::tempdir().expect("tests have a temporary directory");
        let held = rubbish(dir.path(), 4);
        while held.catch_up(3, 1).expect("frees").is_some() {}
        assert_eq!(held.merged().expect("lists"), [3]);
    }

    #[tokio::test]
    async fn i4_a_large_table_takes_several_turns_unless_many_wait_and_damage_near_its_end_is_found() {
        let dir = tempfile::tempdir().expect("tests have a temporary directory");
        let store = RocksKv::open(dir.path(), &RocksOptions::default()).expect("opens");
        let ops = (0..100_u8).map(|n| Op::Put(vec![n].into(), vec![7; 100_000].into())).collect();
        store.write(Batch { ops }).await.expect("writes");
        store.flush().await.expect("flushes");
        let table = store.held.list().expect("lists").0.pop_first().expect("there is a table");
        let mut bytes = fs::read(store.held.path(table, OWN)).expect("reads");
        bytes[9_950_000] ^= 1;
        for (behind, turns) in [(0, 5), (WAITING_FEW, 1)] {
            let dir = tempfile::tempdir().expect("tests have a temporary directory");
            let held = rubbish(dir.path(), 2 + behind);
            fs::write(held.path(1, HELD), &bytes).expect("writes");
            let is_gone = |_: &u32| held.turn() <= REST_MAX && !held.path(1, HELD).exists();
            assert_eq!(((1..100).find(is_gone), held.reading().damaged), (Some(turns), 1));
        }
    }

    /// Found by `tools/nemesis singles`, seeds 1 and 2: damaged tables went without a word.
    #[tokio::test]
    async fn i4_damage_that_a_merge_passes_over_in_its_cache_is_reported_and_costs_no_row() {
        let dir = tempfile::tempdir().expect("tests have a temporary directory");
        let store = RocksKv::open(dir.path(), &RocksOptions::default()).expect("opens");
        let value = Bytes::from(vec![7; 10_000]);
        let table = async |keys: &[&'static str]| {
            let ops = keys.iter().map(|key| Op::Put((*key).into(), value.clone())).collect();
            store.write(Batch { ops }).await.expect("writes");
            store.flush().await.expect("flushes");
        };
        table(&["m"]).await;
        assert_eq!(store.get(b"m").expect("reads"), Some(value.clone()));
        let first = store.held.list().expect("lists").0.pop_first().expect("there is a table");
        let damaged = store.held.path(first, OWN);
        let file = File::options().write(true).open(&damaged).expect("opens");
        file.write_all_at(&[6], 5_000).expect("writes");
        for _ in 0..RocksOptions::default().tables_merged() {
            table(&["a", "z"]).await;
        }
        let is_merged = |_| {
            std::thread::sleep(REST_MAX);
            !damaged.exists()
        };
        assert!((0..1200).any(is_merged), "it is never merged");
        store.verify(None, u64::MAX).await.expect("what the store lists is sound");
        assert_eq!(store.held.reading().damaged, 1, "it alone, and before the scrub has ended");
        assert!(!store.held.path(first, HELD).exists());
        drop(store);
        let store = RocksKv::open(dir.path(), &RocksOptions::default()).expect("opens");
        assert_eq!(store.get(b"m").expect("reads"), Some(value));
    }

    /// Found by `tools/nemesis singles`, seed 1071: a scrub ended well, and the damage was told a flush later.
    #[test]
    fn i4_a_scrub_reads_a_table_that_was_merged_during_a_lookup() {
        let dir = tempfile::tempdir().expect("tests have a temporary directory");
        let meeting = Arc::new((Once::new(), Barrier::new(2)));
        let (inside, mut options) = (meeting.clone(), Options::default());
        options.create_if_missing(true);
        options.set_compression_type(DBCompressionType::None);
        // Runs within a lookup, which so lasts from one meeting to the next.
        options.set_merge_operator_associative(
            "waits",
            move |_: &[u8], _: Option<&[u8]>, _: &MergeOperands| {
                inside.0.call_once(|| (0..2).for_each(|_| _ = inside.1.wait()));
                Some(Vec::new())
            },
        );
        let (db, held) = (DB::open(&options, dir.path()).expect("opens"), Held::new(dir.path()));
        for _ in 0..2 {
            ["a", "b"].iter().try_for_each(|key| db.put(key, [7; 1000])).expect("writes");
            db.flush().expect("flushes");
        }
        held.take(&db);
        let first = listed(&db).expect("lists").into_keys().next().expect("there is a table");
        db.merge("z", "").expect("writes");
        std::thread::scope(|threads| {
            threads.spawn(|| db.get("z").expect("reads"));
            meeting.1.wait();
            db.compact_range(Some("a"), Some("b"));
            meeting.1.wait();
        });
        assert!(!listed(&db).expect("lists").contains_key(&first), "it is merged");
        let file = File::options().write(true).open(held.path(first, OWN)).expect("it has its own name");
        file.write_all_at(&[6], 500).expect("writes");

        verify::read_again(&db, &held, None, u64::MAX).expect("what the store lists is sound");
        assert_eq!(held.reading().damaged, 1);
        assert!(!held.path(first, OWN).exists() && !held.path(first, HELD).exists());
    }
}
