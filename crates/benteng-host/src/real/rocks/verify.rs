//! Every block of a store from the device again: the list of its tables, then each table by its number (decision 0038).
//!
//! RocksDB verifies what it reads, and reads what is asked for often from its cache: what rots beneath stays unseen.
//! A table that is merged before its turn has its last reading (`free`); one that is newer than the pass waits for the next.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use bytes::Buf;
use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use rocksdb::DB;

use super::free::{OWN, listed, path_of};
use super::manifest::{self, CURRENT, End};
use super::table;
use crate::Verified;
use crate::real::disk::Direct;

/// Tries until damage is believed, and the pause between them: one failure may be the cable's, and a list of tables that
/// is being written or replaced looks damaged for a moment.
const TRIES: u32 = 5;
const PAUSE: Duration = Duration::from_millis(200);
/// A file that does not come back, and a sector that does not: RocksDB gives errno as text alone.
const LOST: [&str; 3] = ["No such file", "Input/output error", "No data available"];

/// Reads whole tables from where a call has left off, until `budget` bytes. Errors: damage is `InvalidData`.
pub(super) fn read_again(db: &DB, after: Option<&[u8]>, budget: u64) -> io::Result<Verified> {
    let tables = listed(db)?;
    let left = match after.and_then(left_by) {
        Some(left) => left,
        None => {
            insist(|| read_list(db.path()))?;
            0..tables.keys().next_back().map_or(0, |newest| newest + 1)
        }
    };
    read_tables(db, &tables, left, budget)
}

/// The numbers of the tables that a pass has still to read.
fn left_by(mut mark: &[u8]) -> Option<Range<u64>> {
    Some(mark.try_get_u64().ok()?..mark.try_get_u64().ok()?)
}

fn read_tables(db: &DB, tables: &BTreeMap<u64, u64>, left: Range<u64>, budget: u64) -> io::Result<Verified> {
    let (mut done, direct) = (Verified::default(), Direct::default());
    for (&number, &len) in tables.iter().filter(|(number, _)| left.contains(number)) {
        done.bytes += insist(|| read_table(db, number, len, &direct))?;
        if done.bytes >= budget {
            done.next = Some([number + 1, left.end].map(u64::to_be_bytes).concat().into());
            break;
        }
    }
    Ok(done)
}

fn insist<T>(read: impl Fn() -> io::Result<T>) -> io::Result<T> {
    for _ in 1..TRIES {
        match read() {
            Ok(done) => return Ok(done),
            Err(_) => std::thread::sleep(PAUSE),
        }
    }
    read()
}

fn read_list(dir: &Path) -> io::Result<()> {
    evict_manifest(dir)?;
    manifest::check(dir, End::Whole)
}

/// Returns its bytes; none if it was merged meanwhile.
fn read_table(db: &DB, number: u64, len: u64, direct: &Direct) -> io::Result<u64> {
    let path = path_of(db.path(), number, OWN);
    let read = File::open(&path).and_then(|file| table::check(&file, direct).and_then(|()| file.metadata()));
    match read {
        Ok(file) if file.len() == len => Ok(len),
        Ok(file) => {
            let why =
                format!("table {} has {} bytes, and was written with {len}", path.display(), file.len());
            Err(io::Error::new(io::ErrorKind::InvalidData, why))
        }
        Err(e) if e.kind() == io::ErrorKind::NotFound && !listed(db)?.contains_key(&number) => Ok(0),
        Err(e) => {
            let kind = if is_lost(&e.to_string()) { io::ErrorKind::InvalidData } else { e.kind() };
            Err(io::Error::new(kind, format!("table {}: {e}", path.display())))
        }
    }
}

/// Whether the text of an error says that stored bytes do not come back.
pub(super) fn is_lost(error: &str) -> bool {
    LOST.iter().any(|text| error.contains(text))
}

/// Takes the list of tables, and the file that names it, out of the page cache.
fn evict_manifest(path: &Path) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        let is_list =
            entry.file_name().to_str().is_some_and(|name| name == CURRENT || name.starts_with("MANIFEST"));
        // One that does not open was replaced, or its check says what is the matter.
        if is_list && let Ok(file) = File::open(entry.path()) {
            posix_fadvise(&file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
