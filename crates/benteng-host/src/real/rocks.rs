//! The ordered store on RocksDB, without its write-ahead log: our own log replays
//! (design §4). Reads are direct calls, and so are small writes while they need not wait. RocksDB stops
//! writers when memtables fill faster than they are flushed: then, and for large ones, a thread
//! writes, and another one flushes.

mod detours; // merges where scans work in vain
mod free; // merged tables: a last reading, and their room given back at a pace
mod manifest; // the list of tables, checked before RocksDB trusts it
mod pace; // merges as slow as keeps up
mod reclaim; // merges for room, on a full device
mod scan; // walks through a range of keys
mod settings; // how RocksDB is set, and why
mod succession; // what becomes of a damaged store
mod table; // one table's file against its checksums
mod verify; // every block from the device again

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use rocksdb::{Cache, DB, DBPinnableSlice, FlushOptions, Snapshot, WriteBatch, WriteOptions};

use self::detours::{Detours, Merger};
use self::free::Held;
use self::pace::MergePace;
use self::scan::Scan;
pub use self::settings::RocksOptions;
use self::settings::{SUCCESSOR, database_options};
use super::chore::Chore;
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

/// An open store. Dropping it writes what is queued, joins its threads and closes the
/// database; snapshots keep the database (and its lock) open until they are dropped.
pub struct RocksKv {
    // In this order: the writer hands flushes to the flusher, and after the merger nothing is flushed or merged.
    writer: Pool,
    flusher: Pool,
    verifier: Pool,
    _merger: Option<Merger>,
    _reclaiming: Option<Chore>,
    _chores: [Chore; 2],
    detours: Arc<Detours>,
    db: Arc<DB>,
    cache: Cache,
    cache_bytes: usize,
    held: Arc<Held>,
    object: Arc<str>,
    path: Arc<PathBuf>,
    condemned: u64,
    was_damaged: bool,
}

impl RocksKv {
    /// Opens or creates the store in the directory `path`. Blocks on the disk.
    ///
    /// After an unclean end the state is the last flush that returned or a later one, at a
    /// batch boundary.
    /// A store that was given up ([`Kv::condemn`]) makes way for its successor first.
    /// Errors: damage is `InvalidData`, never repaired here; the state is rebuilt from log and peers.
    pub fn open(path: &Path, options: &RocksOptions) -> Result<Arc<RocksKv>> {
        let object: Arc<str> = path.display().to_string().into();
        let condemned = succession::settle(path).map_err(|e| Error::new("open store", &object, e))?;
        if path.join(manifest::CURRENT).exists() {
            manifest::check(path, manifest::End::MayBeTorn)
                .map_err(|e| Error::new("open store", &object, e))?;
        }
        let was_damaged = succession::is_marked(path);
        let pace = MergePace::default();
        let cache = Cache::new_lru_cache(options.block_cache_bytes);
        let opened = database_options(options, &cache, pace.clone()).and_then(|mut options| {
            options.set_disable_auto_compactions(was_damaged);
            DB::open(&options, path)
        });
        let db = Arc::new(opened.map_err(|e| Error::new("open store", &object, io_error(e)))?);
        let no_thread = |e| Error::new("open store", &object, e);
        let held = Held::new(path);
        let freeing = held.clone().follow(db.clone()).map_err(no_thread)?;
        let detours = Arc::<Detours>::default();
        let pacing =
            pace.follow(db.clone(), options.tables_merged().into(), detours.clone()).map_err(no_thread)?;
        let merger =
            (!was_damaged).then(|| detours.clone().follow(db.clone())).transpose().map_err(no_thread)?;
        let reclaim = || reclaim::follow(db.clone(), detours.clone(), options.write_buffer_bytes as u64);
        let reclaiming = (!was_damaged).then(reclaim).transpose().map_err(no_thread)?;
        Ok(Arc::new(RocksKv {
            writer: Pool::start("benteng-kv-write", 1, QUEUED_WRITES),
            flusher: Pool::start("benteng-kv-flush", 1, QUEUED_FLUSHES),
            verifier: Pool::start("benteng-kv-verify", 1, QUEUED_FLUSHES),
            _merger: merger,
            _reclaiming: reclaiming,
            _chores: [freeing, pacing],
            detours,
            db,
            cache,
            cache_bytes: options.block_cache_bytes,
            held,
            object,
            path: Arc::new(path.to_owned()),
            condemned,
            was_damaged,
        }))
    }

    /// Its cache of blocks, and the bytes that this was given.
    pub(super) fn block_cache(&self) -> (Cache, usize) {
        (self.cache.clone(), self.cache_bytes)
    }

    fn range<'a>(&'a self, from: &'a [u8], to: &'a [u8]) -> Scan<'a> {
        Scan { db: &self.db, snapshot: None, detours: &self.detours, from, to }
    }

    fn unread(&self, op: &'static str, e: rocksdb::Error) -> Error {
        Error::new(op, &self.object, self.detours.heed(io_error(e)))
    }
}

/// RocksDB's error as one of the machine: the kinds that callers tell apart.
fn io_error(e: rocksdb::Error) -> io::Error {
    io::Error::new(kind_of(&e.kind(), e.as_ref()), e)
}

fn kind_of(kind: &rocksdb::ErrorKind, text: &str) -> io::ErrorKind {
    // The C interface gives errno as text alone.
    if text.contains("No space left on device") || text.contains("Disk quota exceeded") {
        return io::ErrorKind::StorageFull;
    }
    // A sector that does not come back is damage like any other.
    if text.contains("While pread") && verify::is_lost(text) {
        return io::ErrorKind::InvalidData;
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

impl KvView for RocksKv {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        value(self.db.get_pinned(key)).map_err(|e| self.unread("read store", e))
    }

    fn get_many(&self, keys: &[Bytes]) -> Result<Vec<Option<Bytes>>> {
        let found = self.db.multi_get(keys).into_iter().map(|value| Ok(value?.map(Bytes::from)));
        found.collect::<std::result::Result<_, _>>().map_err(|e| self.unread("read store", e))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit) -> Result<()> {
        self.range(from, to).up(visit).map_err(|e| self.unread("scan store", e))
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit) -> Result<()> {
        self.range(from, to).down(visit).map_err(|e| self.unread("scan store", e))
    }
}

impl Kv for RocksKv {
    fn snapshot(&self) -> Result<Arc<dyn KvView>> {
        let cell = SnapshotCell::new(self.db.clone(), |db| db.snapshot());
        Ok(Arc::new(RocksSnapshot { cell, detours: self.detours.clone(), object: self.object.clone() }))
    }

    fn write(&self, batch: Batch) -> Fut<Result<()>> {
        let (queue, db, object) = (self.writer.queue().clone(), self.db.clone(), self.object.clone());
        let path = self.path.clone();
        Box::pin(async move {
            let failed = |e| Error::new("write store", &object, succession::noted(&path, e));
            if is_small(&batch) && queue.is_open() {
                // To hand it over would take longer than the write itself.
                match write(&db, &batch, Patience::None) {
                    Err(e) if e.kind() == rocksdb::ErrorKind::Incomplete => {
                        tracing::debug!(store = %object, "a write waits for flushes");
                    }
                    done => return done.map_err(io_error).map_err(failed),
                }
            }
            queue
                .run(Pace::Slow, move || write(&db, &batch, Patience::Endless).map_err(io_error))
                .await
                .map_err(failed)
        })
    }

    fn flush(&self) -> Fut<Result<()>> {
        let (writer, flusher) = (self.writer.queue().clone(), self.flusher.queue().clone());
        let (db, object, path) = (self.db.clone(), self.object.clone(), self.path.clone());
        let held = self.held.clone();
        Box::pin(async move {
            // The new table may be merged before the next look at the directory.
            let flush = move || flush(&db).map(|()| held.take(&db)).map_err(io_error);
            // Through the writer's queue, so that it covers every batch submitted before it;
            // on a thread of its own, so that later batches do not wait for it.
            let flushed = async {
                let slot = flusher.room().await?;
                let pass = move || Ok(slot.run(Pace::Slow, flush));
                writer.run(Pace::Slow, pass).await?.await
            };
            flushed.await.map_err(|e| Error::new("flush store", object, succession::noted(&path, e)))
        })
    }

    fn verify(&self, after: Option<Bytes>, budget: u64) -> Fut<Result<Verified>> {
        let (queue, object, db) = (self.verifier.queue().clone(), self.object.clone(), self.db.clone());
        let (held, detours) = (self.held.clone(), self.detours.clone());
        Box::pin(async move {
            let read =
                move || verify::read_again(&db, &held, after.as_deref(), budget).map_err(|e| detours.heed(e));
            queue.run(Pace::Slow, read).await.map_err(|e| Error::new("verify store", object, e))
        })
    }

    fn file_bytes(&self) -> u64 {
        // Fails only for a name that RocksDB does not know.
        self.db.property_int_value(rocksdb::properties::LIVE_SST_FILES_SIZE).ok().flatten().unwrap_or(0)
    }

    fn was_damaged(&self) -> bool {
        self.was_damaged
    }

    fn successor(&self) -> Fut<Result<Arc<dyn Kv>>> {
        let (queue, object, path) = (self.verifier.queue().clone(), self.object.clone(), self.path.clone());
        let stored = self.db.property_int_value(rocksdb::properties::LIVE_SST_FILES_SIZE);
        let open = move || -> io::Result<Arc<dyn Kv>> {
            let place = succession::place(&path, stored.map_err(io_error)?.unwrap_or(0))?;
            Ok(RocksKv::open(&place, &SUCCESSOR).map_err(|e| e.source)?)
        };
        Box::pin(async move {
            queue.run(Pace::Slow, open).await.map_err(|e| Error::new("replace store", object, e))
        })
    }

    fn condemn(&self) -> Fut<Result<()>> {
        let (queue, object, path) = (self.verifier.queue().clone(), self.object.clone(), self.path.clone());
        Box::pin(async move {
            let condemn = move || succession::condemn(&path);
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
    detours: Arc<Detours>,
    object: Arc<str>,
}

impl RocksSnapshot {
    fn range<'a>(&'a self, from: &'a [u8], to: &'a [u8]) -> Scan<'a> {
        let (db, snapshot) = (self.cell.borrow_owner(), Some(self.cell.borrow_dependent()));
        Scan { db, snapshot, detours: &self.detours, from, to }
    }

    fn unread(&self, op: &'static str, e: rocksdb::Error) -> Error {
        Error::new(op, &self.object, self.detours.heed(io_error(e)))
    }
}

impl KvView for RocksSnapshot {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        value(self.cell.borrow_dependent().get_pinned(key))
            .map_err(|e| self.unread("read snapshot of store", e))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit) -> Result<()> {
        self.range(from, to).up(visit).map_err(|e| self.unread("scan snapshot of store", e))
    }

    fn skip_scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> Step) -> Result<()> {
        self.range(from, to).skipping(visit).map_err(|e| self.unread("scan snapshot of store", e))
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit) -> Result<()> {
        self.range(from, to).down(visit).map_err(|e| self.unread("scan snapshot of store", e))
    }
}

#[cfg(test)]
mod tests;
