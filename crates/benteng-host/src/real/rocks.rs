//! The ordered store on RocksDB, without its write-ahead log: our own log replays
//! (design §4). Reads are direct calls, and so are small writes while they need not wait. RocksDB stops
//! writers when memtables fill faster than they are flushed: then, and for large ones, a thread
//! writes, and another one flushes.

mod chore; // a thread that takes turns while a store is open
mod free; // the room of merged tables, given back at a pace
mod pace; // merges as slow as keeps up
mod verify; // every block from the device again; and what becomes of a damaged store

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use rocksdb::{
    BlockBasedOptions, Cache, DB, DBCompressionType, DBPinnableSlice, DBRawIterator, Env, FlushOptions,
    Options, ReadOptions, Snapshot, WriteBatch, WriteOptions,
};

use self::chore::Chore;
use self::pace::MergePace;
use super::pool::{Pace, Pool};
use crate::{Batch, Error, Fut, Kv, KvView, Op, Result, Step, Verified, Visit};

/// Batches that wait for the writer; the next ones wait outside.
const QUEUED_WRITES: usize = 64;
/// Flushes that wait.
const QUEUED_FLUSHES: usize = 8;
/// What a batch holds of an operation beside its key and value, and of itself, at most.
const OP_OVERHEAD: usize = 12;
/// Batches up to this are written by whoever asks for it.
const SMALL_BYTES: usize = 128 << 10;
const SMALL_OPS: usize = 256;
/// Flushed tables that are merged at once, by the store's turn: each merge writes the next level anew, and filters keep
/// reads off the rest.
const TABLES_MERGED: [u8; 3] = [8, 7, 9];
/// Flushed tables from which on RocksDB slows writers down.
const TABLES_SLOWING: u8 = 20;
/// Bytes of a table that a merge writes, and so of what is freed at once: syncs wait while a device discards it. Twice as
/// many in each deeper level, which is merged more seldom, so that a large store has no more files than can be open.
const TABLE_BYTES: u64 = 8 << 20;

/// What a skip scan reads behind a block that the cache lacks. Left to itself, RocksDB takes seeks into neighbouring
/// blocks for a long scan, and asks the kernel to read ahead though the cache has them.
const READ_AHEAD: usize = 32 << 10;

/// Threads that flush, and as many that merge. RocksDB has them once for the process: with fewer than there are stores,
/// one store waits through the pauses of another.
const BACKGROUND_THREADS: i32 = 4;

/// Memory of a store; the rest of RocksDB's settings follows from what a node needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RocksOptions {
    /// Cache of blocks, indexes and filters, in bytes.
    pub block_cache_bytes: usize,
    /// All memtables together, in bytes. Larger ones flush less often, and flushes are what
    /// p99 is made of (research: 64 → 256 MiB took it from 72 to 22 ms).
    pub write_buffer_bytes: usize,
    /// Any number, another one for each replica: they flush alike, and would merge their tables at one moment, when a
    /// quorum waits for the merge. By this they take turns.
    pub turn: u64,
}

impl Default for RocksOptions {
    fn default() -> RocksOptions {
        RocksOptions { block_cache_bytes: 96 << 20, write_buffer_bytes: 64 << 20, turn: 0 }
    }
}

impl RocksOptions {
    fn tables_merged(&self) -> u8 {
        TABLES_MERGED[usize::try_from(self.turn % 3).unwrap_or(0)]
    }
}

/// An open store. Dropping it writes what is queued, joins its threads and closes the
/// database; snapshots keep the database (and its lock) open until they are dropped.
pub struct RocksKv {
    // In this order: the writer hands flushes to the flusher.
    writer: Pool,
    flusher: Pool,
    verifier: Pool,
    _chores: [Chore; 2],
    db: Arc<DB>,
    object: Arc<str>,
    path: Arc<PathBuf>,
    condemned: u64,
}

impl RocksKv {
    /// Opens or creates the store in the directory `path`. Blocks on the disk.
    ///
    /// After an unclean end the state is the last flush that returned or a later one, at a
    /// batch boundary.
    /// A store that was given up ([`Kv::condemn`]) is removed first.
    /// Errors: damage is `InvalidData`, never repaired here; the state is rebuilt from log and peers.
    pub fn open(path: &Path, options: &RocksOptions) -> Result<Arc<RocksKv>> {
        let object: Arc<str> = path.display().to_string().into();
        let condemned = verify::bury(path).map_err(|e| Error::new("remove damaged store", &object, e))?;
        let pace = MergePace::default();
        let opened = database_options(options, pace.clone()).and_then(|options| DB::open(&options, path));
        let db = Arc::new(opened.map_err(|e| error("open store", &object, e))?);
        let no_thread = |e| Error::new("open store", &object, e);
        let freeing = free::start(path).map_err(no_thread)?;
        let pacing = pace.follow(db.clone(), options.tables_merged().into()).map_err(no_thread)?;
        Ok(Arc::new(RocksKv {
            writer: Pool::start("benteng-kv-write", 1, QUEUED_WRITES),
            flusher: Pool::start("benteng-kv-flush", 1, QUEUED_FLUSHES),
            verifier: Pool::start("benteng-kv-verify", 1, QUEUED_FLUSHES),
            _chores: [freeing, pacing],
            db,
            object,
            path: Arc::new(path.to_owned()),
            condemned,
        }))
    }
}

fn database_options(memory: &RocksOptions, pace: MergePace) -> std::result::Result<Options, rocksdb::Error> {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(&Cache::new_lru_cache(memory.block_cache_bytes));
    table.set_block_size(16 << 10);
    // A seek walks from the last whole key on, in every table: half the default way, for a hundredth more bytes.
    table.set_block_restart_interval(8);
    // A command asks every table for keys that are in none of them: with 10 bits a key, one in five was looked for in vain.
    table.set_bloom_filter(16.0, false);
    table.set_cache_index_and_filter_blocks(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);

    let mut options = Options::default();
    options.create_if_missing(true);
    options.set_block_based_table_factory(&table);
    options.set_paranoid_checks(true);
    options.set_atomic_flush(true);
    // Values are sealed: they do not compress. Sealing compresses before.
    options.set_compression_type(DBCompressionType::None);
    options.set_bottommost_compression_type(DBCompressionType::None);
    // Two memtables bound the memory (I7): one filling, one being flushed; then writers stop.
    options.set_write_buffer_size((memory.write_buffer_bytes / 2).max(1 << 20));
    options.set_max_write_buffer_number(2);
    // Most keys that `apply` asks for are not there (a new command's answer, a new object): a filter says
    // so without a walk through the memtable.
    options.set_memtable_prefix_bloom_ratio(0.02);
    options.set_memtable_whole_key_filtering(true);
    // Spreads write-back, so that a flush does not meet the journal's fsyncs as one burst.
    options.set_bytes_per_sync(512 << 10);
    options.set_max_background_jobs(2);
    let mut env = Env::new()?;
    env.set_high_priority_background_threads(BACKGROUND_THREADS);
    env.set_low_priority_background_threads(BACKGROUND_THREADS);
    options.set_env(&env);
    options.set_compaction_filter_factory(pace);
    // With a filter RocksDB would write all tables anew each month, for it to see them.
    options.set_periodic_compaction_seconds(0);
    options.set_level_zero_file_num_compaction_trigger(memory.tables_merged().into());
    options.set_level_zero_slowdown_writes_trigger(TABLES_SLOWING.into());
    options.set_target_file_size_base(TABLE_BYTES);
    options.set_target_file_size_multiplier(2);
    // Else whoever is the last to read merged tables removes them: a thread that serves requests.
    options.set_avoid_unnecessary_blocking_io(true);
    options.set_max_open_files(1000);
    // RocksDB's own text log.
    options.set_max_log_file_size(4 << 20);
    options.set_keep_log_file_num(4);
    Ok(options)
}

/// RocksDB's error as one of the machine: the kinds that callers tell apart.
fn error(op: &'static str, object: &Arc<str>, e: rocksdb::Error) -> Error {
    Error::new(op, object, io_error(e))
}

fn io_error(e: rocksdb::Error) -> io::Error {
    io::Error::new(kind_of(&e.kind(), e.as_ref()), e)
}

fn kind_of(kind: &rocksdb::ErrorKind, text: &str) -> io::ErrorKind {
    // The C interface gives errno as text alone.
    if text.contains("No space left on device") || text.contains("Disk quota exceeded") {
        return io::ErrorKind::StorageFull;
    }
    match kind {
        rocksdb::ErrorKind::NotFound => io::ErrorKind::NotFound,
        rocksdb::ErrorKind::Corruption => io::ErrorKind::InvalidData,
        rocksdb::ErrorKind::InvalidArgument => io::ErrorKind::InvalidInput,
        rocksdb::ErrorKind::Busy | rocksdb::ErrorKind::TryAgain => io::ErrorKind::ResourceBusy,
        _ => io::ErrorKind::Other,
    }
}

fn value(
    found: std::result::Result<Option<DBPinnableSlice<'_>>, rocksdb::Error>,
) -> std::result::Result<Option<Bytes>, rocksdb::Error> {
    Ok(found?.map(|v| Bytes::copy_from_slice(&v)))
}

/// Whether `from..to` holds no key by its bounds alone (an empty `to` is the end).
fn is_empty_range(from: &[u8], to: &[u8]) -> bool {
    !to.is_empty() && from >= to
}

fn bounds(from: &[u8], to: &[u8]) -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_iterate_lower_bound(from);
    if !to.is_empty() {
        options.set_iterate_upper_bound(to);
    }
    options
}

#[derive(Clone, Copy)]
enum Direction {
    Up,
    Down,
}

fn walk(
    iter: &mut DBRawIterator<'_>,
    direction: Direction,
    visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
) -> std::result::Result<(), rocksdb::Error> {
    match direction {
        Direction::Up => iter.seek_to_first(),
        Direction::Down => iter.seek_to_last(),
    }
    while let Some((key, value)) = iter.item() {
        if visit(key, value).is_break() {
            return Ok(());
        }
        match direction {
            Direction::Up => iter.next(),
            Direction::Down => iter.prev(),
        }
    }
    // An iterator ends at an error too.
    iter.status()
}

/// One iterator for all seeks: a new one makes one for each table that is not merged yet.
fn skip(
    iter: &mut DBRawIterator<'_>,
    visit: &mut dyn FnMut(&[u8], &[u8]) -> Step,
) -> std::result::Result<(), rocksdb::Error> {
    iter.seek_to_first();
    while let Some((key, value)) = iter.item() {
        match visit(key, value) {
            Step::Seek(ahead) if ahead.as_slice() > key => iter.seek(ahead),
            Step::Next | Step::Seek(_) => iter.next(),
            Step::Stop => return Ok(()),
        }
    }
    iter.status()
}

impl KvView for RocksKv {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        value(self.db.get_pinned(key)).map_err(|e| error("read store", &self.object, e))
    }

    fn get_many(&self, keys: &[Bytes]) -> Result<Vec<Option<Bytes>>> {
        let found = self.db.multi_get(keys).into_iter().map(|value| Ok(value?.map(Bytes::from)));
        found.collect::<std::result::Result<_, _>>().map_err(|e| error("read store", &self.object, e))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit) -> Result<()> {
        if is_empty_range(from, to) {
            return Ok(());
        }
        walk(&mut self.db.raw_iterator_opt(bounds(from, to)), Direction::Up, visit)
            .map_err(|e| error("scan store", &self.object, e))
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit) -> Result<()> {
        if is_empty_range(from, to) {
            return Ok(());
        }
        walk(&mut self.db.raw_iterator_opt(bounds(from, to)), Direction::Down, visit)
            .map_err(|e| error("scan store", &self.object, e))
    }
}

impl Kv for RocksKv {
    fn snapshot(&self) -> Result<Arc<dyn KvView>> {
        let cell = SnapshotCell::new(self.db.clone(), |db| db.snapshot());
        Ok(Arc::new(RocksSnapshot { cell, object: self.object.clone() }))
    }

    fn write(&self, batch: Batch) -> Fut<Result<()>> {
        let (queue, db, object) = (self.writer.queue().clone(), self.db.clone(), self.object.clone());
        Box::pin(async move {
            if is_small(&batch) && queue.is_open() {
                // To hand it over would take longer than the write itself.
                match write(&db, &batch, Patience::None) {
                    Err(e) if e.kind() == rocksdb::ErrorKind::Incomplete => {
                        tracing::debug!(store = %object, "a write waits for flushes");
                    }
                    done => return done.map_err(|e| error("write store", &object, e)),
                }
            }
            queue
                .run(Pace::Slow, move || write(&db, &batch, Patience::Endless).map_err(io_error))
                .await
                .map_err(|e| Error::new("write store", object, e))
        })
    }

    fn flush(&self) -> Fut<Result<()>> {
        let (writer, flusher) = (self.writer.queue().clone(), self.flusher.queue().clone());
        let (db, object) = (self.db.clone(), self.object.clone());
        Box::pin(async move {
            // Through the writer's queue, so that it covers every batch submitted before it;
            // on a thread of its own, so that later batches do not wait for it.
            let flushed = async {
                let slot = flusher.room().await?;
                let pass = move || Ok(slot.run(Pace::Slow, move || flush(&db).map_err(io_error)));
                writer.run(Pace::Slow, pass).await?.await
            };
            flushed.await.map_err(|e| Error::new("flush store", object, e))
        })
    }

    fn verify(&self, after: Option<Bytes>, budget: u64) -> Fut<Result<Verified>> {
        let (queue, object, path) = (self.verifier.queue().clone(), self.object.clone(), self.path.clone());
        Box::pin(async move {
            let read = move || verify::read_again(&path, after.as_deref(), budget);
            queue.run(Pace::Slow, read).await.map_err(|e| Error::new("verify store", object, e))
        })
    }

    fn condemn(&self) -> Fut<Result<()>> {
        let (queue, object, path) = (self.verifier.queue().clone(), self.object.clone(), self.path.clone());
        Box::pin(async move {
            let condemn = move || verify::condemn(&path);
            queue.run(Pace::Slow, condemn).await.map_err(|e| Error::new("give up store", object, e))
        })
    }

    fn condemned(&self) -> u64 {
        self.condemned
    }
}

/// Whether a write waits while RocksDB holds writers up.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Patience {
    /// It fails instead (`Incomplete`), and nothing is written.
    None,
    Endless,
}

/// Bytes that a batch takes in RocksDB's own form, at most.
fn stored_len(batch: &Batch) -> usize {
    let op = |op: &Op| match op {
        Op::Put(key, value) => key.len() + value.len(),
        Op::Delete(key) => key.len(),
        Op::DeleteRange(from, to) => from.len() + to.len(),
    };
    OP_OVERHEAD * (1 + batch.ops.len()) + batch.ops.iter().map(op).sum::<usize>()
}

/// Whether a batch is written in less than the tenth of a millisecond. Ranges are left to the thread.
fn is_small(batch: &Batch) -> bool {
    let range = |op: &Op| matches!(op, Op::DeleteRange(..));
    batch.ops.len() <= SMALL_OPS && stored_len(batch) <= SMALL_BYTES && !batch.ops.iter().any(range)
}

fn write(db: &DB, batch: &Batch, patience: Patience) -> std::result::Result<(), rocksdb::Error> {
    // All of it at once: a string that grows is copied again and again.
    let mut out = WriteBatch::with_capacity_bytes(stored_len(batch));
    // The greatest key that an earlier op of this batch may have put.
    let mut put_max: Option<&Bytes> = None;
    for op in &batch.ops {
        match op {
            Op::Put(key, value) => {
                out.put(key, value);
                put_max = put_max.max(Some(key));
            }
            Op::Delete(key) => out.delete(key),
            Op::DeleteRange(from, to) if to.is_empty() => {
                // RocksDB has no open end: just behind the last key that is there.
                if let Some(end) = behind_last(db, put_max.map(|key| &key[..]))?
                    && from.as_ref() < end.as_slice()
                {
                    out.delete_range(from.as_ref(), end.as_slice());
                }
            }
            // RocksDB fails a batch whose range ends before it starts.
            Op::DeleteRange(from, to) if from < to => out.delete_range(from, to),
            Op::DeleteRange(..) => {}
        }
    }
    let mut options = WriteOptions::default();
    options.disable_wal(true);
    options.set_no_slowdown(patience == Patience::None);
    db.write_opt(out, &options)
}

fn behind_last(db: &DB, put_max: Option<&[u8]>) -> std::result::Result<Option<Vec<u8>>, rocksdb::Error> {
    let mut iter = db.raw_iterator();
    iter.seek_to_last();
    let last = iter.key().max(put_max).map(|key| [key, &[0]].concat());
    iter.status()?;
    Ok(last)
}

fn flush(db: &DB) -> std::result::Result<(), rocksdb::Error> {
    let mut options = FlushOptions::default();
    options.set_wait(true);
    db.flush_opt(&options)
}

self_cell::self_cell!(
    struct SnapshotCell {
        owner: Arc<DB>,
        #[covariant]
        dependent: Snapshot,
    }
);

struct RocksSnapshot {
    cell: SnapshotCell,
    object: Arc<str>,
}

impl RocksSnapshot {
    fn walk(
        &self,
        from: &[u8],
        to: &[u8],
        direction: Direction,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> Result<()> {
        if is_empty_range(from, to) {
            return Ok(());
        }
        let mut iter = self.cell.borrow_dependent().raw_iterator_opt(bounds(from, to));
        walk(&mut iter, direction, visit).map_err(|e| error("scan snapshot of store", &self.object, e))
    }
}

impl KvView for RocksSnapshot {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        value(self.cell.borrow_dependent().get_pinned(key))
            .map_err(|e| error("read snapshot of store", &self.object, e))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit) -> Result<()> {
        self.walk(from, to, Direction::Up, visit)
    }

    fn skip_scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> Step) -> Result<()> {
        if is_empty_range(from, to) {
            return Ok(());
        }
        let mut options = bounds(from, to);
        options.set_readahead_size(READ_AHEAD);
        let mut iter = self.cell.borrow_dependent().raw_iterator_opt(options);
        skip(&mut iter, visit).map_err(|e| error("scan snapshot of store", &self.object, e))
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit) -> Result<()> {
        self.walk(from, to, Direction::Down, visit)
    }
}

#[cfg(test)]
mod tests;
