//! On a full device, deleted rows give their room back without further writes (O6, decision 0050).
//!
//! A deleted row keeps its room until a merge brings it together with its tombstone, and RocksDB merges because of writes
//! alone. A site whose disks are full takes none. Source: <https://github.com/facebook/rocksdb/wiki/Manual-Compaction>.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rocksdb::{BottommostLevelCompaction, CompactOptions, DB, LiveFile, properties};

use super::detours::Detours;
use super::io_error;
use crate::Space;
use crate::real::chore::Chore;
use crate::real::disk;

/// A device is full unless this part of it is free: a little more than the 6 % at which writes return.
const FULL_PART: u64 = 16;
/// A merge is due with so many tombstones, and with one for so many bytes of the store: were each that of the largest
/// inline body, a hundredth would come back.
const TOMBSTONES_MIN: u64 = 256;
const BYTES_A_TOMBSTONE: u64 = 100 * (16 << 10);
/// Tombstones in RocksDB's last level wait for a reader, not for a merge.
const LAST_LEVEL: i32 = 6;
/// Room for a step between deeper levels. RocksDB plans each at 25 tables of 8 MiB, and takes along what they overlap.
const STEP_MAX: u64 = 1 << 30;
/// Between two looks at the device, and between two words that even a merge has no room.
const LOOK_EVERY: Duration = Duration::from_secs(1);
const SAY_EVERY: Duration = Duration::from_secs(30);

/// Merges all of `db` whenever that is due, and leaves `memtables` bytes free for them.
///
/// Errors: the machine gives no thread.
pub(super) fn follow(db: Arc<DB>, detours: Arc<Detours>, memtables: u64) -> io::Result<Chore> {
    Chore::start("benteng-kv-room", move || {
        let turned = disk::space(db.path()).and_then(|space| turn(&db, &detours, space, memtables));
        turned.unwrap_or_else(|error| {
            tracing::debug!(store = %db.path().display(), %error, "nothing is merged for room now");
            LOOK_EVERY
        })
    })
}

/// Returns the pause before the next: as long as a merge took.
fn turn(db: &DB, detours: &Detours, space: Space, memtables: u64) -> io::Result<Duration> {
    if space.free > space.total / FULL_PART || detours.met_damage() {
        return Ok(LOOK_EVERY);
    }
    remove_obsolete(db).map_err(io_error)?;
    let count = |name| db.property_int_value(name).map(Option::unwrap_or_default).map_err(io_error);
    let tables = db.live_files().map_err(io_error)?;
    let flushed = tables.iter().filter(|table| table.level < LAST_LEVEL).map(|table| table.num_deletions);
    let tombstones = flushed.sum::<u64>() + count(properties::NUM_DELETES_ACTIVE_MEM_TABLE)?;
    let (store, before) = (db.path().display(), bytes_down_to(&tables, LAST_LEVEL));
    let is_due = tombstones >= TOMBSTONES_MIN.max(before / BYTES_A_TOMBSTONE);
    if !is_due || count(properties::NUM_RUNNING_COMPACTIONS)? > 0 {
        return Ok(LOOK_EVERY);
    }
    // One that fills the device ends the node (J6).
    let lacks = (largest_step(&tables) + memtables).saturating_sub(space.free);
    if lacks > 0 {
        tracing::warn!(%store, lacks, "deleted rows keep their room, since a merge has none; free so many bytes");
        return Ok(SAY_EVERY);
    }
    tracing::info!(%store, bytes = before, tombstones, "a merge for room begins");
    let (began, mut options) = (Instant::now(), CompactOptions::default());
    options.set_exclusive_manual_compaction(false);
    // With a filter it would write the whole last level anew, in one step.
    options.set_bottommost_level_compaction(BottommostLevelCompaction::Skip);
    // It tells no error. As after any merge that fails, the next write does.
    db.compact_range_opt::<&[u8], &[u8]>(None, None, &options);
    let (took, bytes) = (began.elapsed(), count(properties::LIVE_SST_FILES_SIZE)?);
    tracing::info!(%store, bytes, ?took, "a merge for room has ended");
    Ok(took.max(LOOK_EVERY))
}

/// Tables that a lookup was reading when their merge ended stay until the next flush or merge, and none may come.
fn remove_obsolete(db: &DB) -> Result<(), rocksdb::Error> {
    if db.property_int_value("rocksdb.obsolete-sst-files-size")? != Some(0) {
        // The only way to make it look for them.
        db.disable_file_deletions()?;
        db.enable_file_deletions()?;
    }
    Ok(())
}

fn bytes_down_to(tables: &[LiveFile], level: i32) -> u64 {
    tables.iter().filter(|table| table.level <= level).map(|table| table.size as u64).sum()
}

/// Bytes that a merge of all holds twice at most. Its first step takes the flushed tables, and the whole next level.
fn largest_step(tables: &[LiveFile]) -> u64 {
    let next_level = tables.iter().map(|table| table.level).filter(|level| *level > 0).min().unwrap_or(0);
    bytes_down_to(tables, next_level).max(bytes_down_to(tables, LAST_LEVEL).min(STEP_MAX))
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Barrier;

    use bytes::Bytes;

    use super::*;
    use crate::real::rocks::{RocksKv, RocksOptions};
    use crate::{Batch, Kv, KvView, Op};

    const MB: u64 = 1_000_000;
    const FULL: Space = Space { free: 50 * MB, total: 1000 * MB };

    fn key(number: u16) -> Bytes {
        number.to_be_bytes().to_vec().into()
    }

    /// A store of 1,000 rows and 4 MB, of which the first so many are deleted.
    async fn pruned(dir: &Path, deleted: u16) -> Arc<RocksKv> {
        let store = RocksKv::open(dir, &RocksOptions::default()).expect("opens");
        let ops = (0..1000).map(|n| Op::Put(key(n), vec![7; 4000].into())).collect();
        store.write(Batch { ops }).await.expect("writes");
        store.flush().await.expect("flushes");
        store.write(Batch { ops: (0..deleted).map(|n| Op::Delete(key(n))).collect() }).await.expect("writes");
        store
    }

    fn megabytes_after_a_turn(store: &RocksKv, space: Space) -> u64 {
        turn(&store.db, &store.detours, space, MB).expect("looks");
        store.file_bytes() / MB
    }

    #[tokio::test]
    async fn o6_deleted_rows_leave_a_full_device_also_after_a_restart() {
        for restarts in [false, true] {
            let dir = tempfile::tempdir().expect("tests have a temporary directory");
            let mut store = pruned(dir.path(), 750).await;
            if restarts {
                drop(store);
                store = RocksKv::open(dir.path(), &RocksOptions::default()).expect("opens");
            }
            assert_eq!(megabytes_after_a_turn(&store, FULL), 1);
            assert!((0..1000).filter(|n| store.get(&key(*n)).expect("reads").is_some()).eq(750..1000));
        }
    }

    #[tokio::test]
    async fn o6_nothing_is_merged_without_need_without_room_or_into_damage() {
        let cases = [
            (750, Space { free: 70 * MB, ..FULL }, io::ErrorKind::Other),
            (200, FULL, io::ErrorKind::Other),
            (750, Space { free: 5 * MB, ..FULL }, io::ErrorKind::Other),
            (750, FULL, io::ErrorKind::InvalidData),
        ];
        for (deleted, space, met) in cases {
            let dir = tempfile::tempdir().expect("tests have a temporary directory");
            let store = pruned(dir.path(), deleted).await;
            store.detours.heed(met.into());
            assert_eq!(megabytes_after_a_turn(&store, space), 4, "{deleted} {space:?} {met}");
        }
    }

    #[test]
    fn o6_tables_go_that_a_lookup_was_reading_when_their_merge_ended() {
        static MEET: Barrier = Barrier::new(2);
        let (dir, reader) =
            (tempfile::tempdir().expect("tests have a temporary directory"), std::thread::current().id());
        let mut options = rocksdb::Options::default();
        options.create_if_missing(true);
        // Holds a lookup up in its middle.
        options.set_merge_operator_associative("waits", move |_, _, _| {
            if std::thread::current().id() == reader {
                MEET.wait();
                MEET.wait();
            }
            Some(vec![1])
        });
        let db = DB::open(&options, dir.path()).expect("opens");
        for _ in 0..2 {
            // Tables that do not overlap are only moved.
            db.put("last", []).expect("writes");
            db.merge("key", [1]).and_then(|()| db.flush()).expect("flushes");
        }
        let merged = dir.path().join(db.live_files().expect("lists")[0].name.trim_start_matches('/'));
        std::thread::scope(|scope| {
            scope.spawn(|| {
                MEET.wait();
                db.compact_range::<&[u8], &[u8]>(None, None);
                MEET.wait();
            });
            db.get("key").expect("reads");
        });
        assert_eq!(db.live_files().expect("lists").len(), 1, "they were merged");
        assert!(merged.exists(), "RocksDB removes it by itself now");
        turn(&db, &Detours::default(), FULL, MB).expect("looks");
        assert!(!merged.exists());
    }

    #[tokio::test]
    async fn o4_a_reader_keeps_its_rows_and_their_room_comes_back_behind_it() {
        let dir = tempfile::tempdir().expect("tests have a temporary directory");
        let store = pruned(dir.path(), 0).await;
        let view = store.snapshot().expect("has a view");
        store.write(Batch { ops: (0..750).map(|n| Op::Delete(key(n))).collect() }).await.expect("writes");
        assert_eq!(megabytes_after_a_turn(&store, FULL), 4);
        assert!(view.get(&key(0)).expect("reads").is_some());
        // As the floor that a node publishes then.
        store.write(Batch { ops: vec![Op::Put(key(1000), Bytes::new())] }).await.expect("writes");
        drop(view);
        let is_back = |_| {
            std::thread::sleep(LOOK_EVERY / 20);
            megabytes_after_a_turn(&store, FULL) == 1
        };
        assert!((0..1200).any(is_back), "it never comes back");
    }
}
