//! Every block of a store from its files again.
//!
//! RocksDB verifies what it reads, and reads what is asked for often from its cache: what rots beneath stays
//! unseen. So the files are opened a second time, read-only and past all caches, and read from end to end.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use rocksdb::statistics::Ticker;
use rocksdb::{BlockBasedOptions, DB, Options, ReadOptions};

use super::manifest::{self, CURRENT};
use super::settings::FILTER_BITS;
use crate::Verified;
use crate::real::disk::can_bypass;

/// Tries until damage is believed, and the pause between them: a file that a compaction drops while it is being
/// opened looks like a damaged store for a moment.
const TRIES: u32 = 5;
const PAUSE: Duration = Duration::from_millis(200);
/// A file that does not come back, and a sector that does not: RocksDB gives errno as text alone.
const LOST: [&str; 3] = ["No such file", "Input/output error", "No data available"];
/// A call reads a MiB at least for each so many bytes of the store: to open it reads the index of every table.
const STORED_PER_MIB: u64 = 64 << 20;

/// Reads keys and values behind `after` until `budget` bytes. Errors: damage is `InvalidData`.
pub(super) fn read_again(path: &Path, after: Option<&[u8]>, budget: u64) -> io::Result<Verified> {
    for _ in 1..TRIES {
        match once(path, after, budget) {
            Ok(done) => return Ok(done),
            Err(_) => std::thread::sleep(PAUSE),
        }
    }
    once(path, after, budget)
}

fn once(path: &Path, after: Option<&[u8]>, budget: u64) -> io::Result<Verified> {
    let mut table = BlockBasedOptions::default();
    table.disable_cache();
    if after.is_none() {
        evict_manifest(path)?;
        // With a policy, opening a table reads its filter: once in a pass is enough.
        table.set_bloom_filter(FILTER_BITS, false);
    }
    manifest::check(path)?;
    let mut options = Options::default();
    options.set_block_based_table_factory(&table);
    options.set_paranoid_checks(true);
    options.enable_statistics();
    // All files are opened at once: what is compacted meanwhile can still be read.
    options.set_max_open_files(-1);
    options.set_use_direct_reads(File::open(path.join(CURRENT)).is_ok_and(|file| can_bypass(&file)));
    match rows(&options, path, after, budget) {
        Err(e) if is_lost(e.as_ref()) => Err(io::Error::new(io::ErrorKind::InvalidData, e)),
        // RocksDB does without a damaged filter, and only counts it.
        Ok(_) if options.get_ticker_count(Ticker::BlockChecksumMismatchCount) > 0 => {
            Err(io::Error::new(io::ErrorKind::InvalidData, "the filter of a table fails its checksum"))
        }
        read => read.map_err(super::io_error),
    }
}

/// Whether the text of an error says that stored bytes do not come back.
pub(super) fn is_lost(error: &str) -> bool {
    LOST.iter().any(|text| error.contains(text))
}

/// Takes the list of tables, and the file that names it, out of the page cache: RocksDB reads only tables past it.
fn evict_manifest(path: &Path) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        let is_list =
            entry.file_name().to_str().is_some_and(|name| name == CURRENT || name.starts_with("MANIFEST"));
        // One that does not open was replaced, or RocksDB says what is the matter.
        if is_list && let Ok(file) = File::open(entry.path()) {
            posix_fadvise(&file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED)?;
        }
    }
    Ok(())
}

fn rows(
    options: &Options,
    path: &Path,
    after: Option<&[u8]>,
    budget: u64,
) -> Result<Verified, rocksdb::Error> {
    let db = DB::open_for_read_only(options, path, false)?;
    let whole = db.property_int_value(rocksdb::properties::LIVE_SST_FILES_SIZE)?.unwrap_or(0);
    let budget = budget.max((whole / STORED_PER_MIB) << 20);
    let mut read = ReadOptions::default();
    read.set_verify_checksums(true);
    read.fill_cache(false);
    #[expect(
        deprecated,
        reason = "nothing else reads the blocks beneath a deleted range, which a merge will meet"
    )]
    read.set_ignore_range_deletions(true);
    let mut iter = db.raw_iterator_opt(read);
    match after {
        // The first key behind it.
        Some(after) => iter.seek([after, &[0]].concat()),
        None => iter.seek_to_first(),
    }
    let mut done = Verified::default();
    while let Some((key, value)) = iter.item() {
        done.bytes += (key.len() + value.len()) as u64;
        if done.bytes >= budget {
            done.next = Some(Bytes::copy_from_slice(key));
            return Ok(done);
        }
        iter.next();
    }
    // An iterator ends at an error too.
    iter.status().map(|()| done)
}

#[cfg(test)]
mod tests;
