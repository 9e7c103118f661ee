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

use bytes::{Buf, Bytes};
use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use rocksdb::DB;

use super::free::{Held, OWN, listed, path_of, unname_merged};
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

/// What a pass has still to read.
struct Left {
    /// By their numbers.
    tables: Range<u64>,
    /// The first of them from this byte on.
    from: u64,
    /// Bytes of merged tables that it has read behind them: each mark is greater than the last.
    merged: u64,
}

impl Left {
    fn of(mut mark: &[u8]) -> Option<Left> {
        let mut next = || mark.try_get_u64().ok();
        Some(Left { tables: next()?..next()?, from: next()?, merged: next()? })
    }

    fn mark(&self) -> Bytes {
        [self.tables.start, self.tables.end, self.from, self.merged].map(u64::to_be_bytes).concat().into()
    }
}

/// Reads about `budget` bytes from where a call has left off. A pass ends behind the last readings of its merged tables.
///
/// Errors: damage is `InvalidData`.
pub(super) fn read_again(db: &DB, held: &Held, after: Option<&[u8]>, budget: u64) -> io::Result<Verified> {
    let tables = listed(db)?;
    let mut left = match after.and_then(Left::of) {
        Some(left) => left,
        None => {
            insist(|| read_list(db.path()))?;
            Left { tables: 0..tables.keys().next_back().map_or(0, |newest| newest + 1), from: 0, merged: 0 }
        }
    };
    let budget = budget.max(1);
    let mut bytes = read_tables(db, &tables, &mut left, budget)?;
    if bytes < budget {
        unname_merged(db)?;
    }
    while bytes < budget {
        match held.catch_up(left.tables.end, budget - bytes)? {
            Some(read) => (bytes, left.merged) = (bytes + read, left.merged + read),
            None => return Ok(Verified { bytes, next: None }),
        }
    }
    Ok(Verified { bytes, next: Some(left.mark()) })
}

/// Returns the bytes that it has read: fewer than `budget` only if nothing is left.
fn read_tables(db: &DB, tables: &BTreeMap<u64, u64>, left: &mut Left, budget: u64) -> io::Result<u64> {
    let (mut bytes, direct, wanted) = (0, Direct::default(), left.tables.clone());
    for (&number, &len) in tables.iter().filter(|(number, _)| wanted.contains(number)) {
        // The one that was begun may have been merged.
        let from = if number == left.tables.start { left.from } else { 0 };
        let Some(to) = insist(|| read_table(db, number, from..len, budget - bytes, &direct))? else {
            continue;
        };
        bytes += to - from;
        (left.tables.start, left.from) = if to < len { (number, to) } else { (number + 1, 0) };
        if bytes >= budget {
            break;
        }
    }
    Ok(bytes)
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

/// Reads about `budget` bytes of the `rest` of a table. Returns how far it came, unless that was merged meanwhile.
fn read_table(
    db: &DB,
    number: u64,
    rest: Range<u64>,
    budget: u64,
    direct: &Direct,
) -> io::Result<Option<u64>> {
    let (path, len) = (path_of(db.path(), number, OWN), rest.end);
    let check = |file: File| Ok((table::check(&file, direct, rest.start, budget)?, file.metadata()?));
    match File::open(&path).and_then(check) {
        Ok((next, file)) if file.len() == len => Ok(Some(next.unwrap_or(len))),
        Ok((_, file)) => {
            let why =
                format!("table {} has {} bytes, and was written with {len}", path.display(), file.len());
            Err(io::Error::new(io::ErrorKind::InvalidData, why))
        }
        Err(e) if e.kind() == io::ErrorKind::NotFound && !listed(db)?.contains_key(&number) => Ok(None),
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
