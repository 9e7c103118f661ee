//! The room of merged tables is given back one table at a time.
//!
//! When a merge ends RocksDB removes all that went into it, hundreds of MiB at once. A device discards what was freed,
//! and every sync on it waits meanwhile. A file keeps its room as long as it is open (unlink(2)): so the newest tables are
//! held open here, and those that were removed are closed at a pace. Nothing is ever written, and the end of the
//! process gives all of it back. (RocksDB's `SstFileManager` does as much; its Rust binding lacks it.)

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::chore::Chore;

/// Tables that are held at most, the newest: they are the next to be merged.
const HELD_MAX: usize = 256;
/// Between two looks at the store's directory.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// How many times as long as it took to free a table nothing is done after it, and how long at most: a device that is
/// slow at it must still keep up with the merges.
const REST: u32 = 9;
const REST_MAX: Duration = Duration::from_millis(100);

/// Watches over the store in `dir`; what is left is freed when the chore is dropped. Errors: the machine gives no thread.
pub(super) fn start(dir: &Path) -> io::Result<Chore> {
    let mut held = Held::new(dir);
    Chore::start("benteng-kv-free", move || held.turn())
}

/// Open tables, by their numbers.
struct Held {
    dir: PathBuf,
    tables: BTreeMap<u64, File>,
}

impl Held {
    fn new(dir: &Path) -> Held {
        Held { dir: dir.to_owned(), tables: BTreeMap::new() }
    }

    /// Frees one table that was removed, or else takes hold of new ones. Returns the pause before the next turn.
    fn turn(&mut self) -> Duration {
        let is_removed = |file: &File| !file.metadata().is_ok_and(|file| file.nlink() > 0);
        if let Some((_, removed)) = self.tables.extract_if(.., |_, file| is_removed(file)).next() {
            let began = Instant::now();
            drop(removed);
            return (began.elapsed() * REST).min(REST_MAX);
        }
        if let Err(error) = self.hold_newest() {
            // What is not held is freed at once, and that is all.
            tracing::debug!(store = %self.dir.display(), %error, "new tables are not held");
        }
        LOOK_EVERY
    }

    fn hold_newest(&mut self) -> io::Result<()> {
        let mut listed = BTreeMap::new();
        for entry in fs::read_dir(&self.dir)? {
            let path = entry?.path();
            listed.extend(table_number(&path).map(|number| (number, path)));
        }
        for (number, path) in listed.into_iter().rev().take(HELD_MAX) {
            if self.tables.contains_key(&number) {
                continue;
            }
            self.tables.insert(number, File::open(path)?);
            if self.tables.len() > HELD_MAX {
                self.tables.pop_first();
            }
        }
        Ok(())
    }
}

/// Of `000042.sst`, 42. RocksDB uses no number twice.
fn table_number(path: &Path) -> Option<u64> {
    path.file_name()?.to_str()?.strip_suffix(".sst")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(dir: &Path, number: usize) -> PathBuf {
        dir.join(format!("{number:06}.sst"))
    }

    fn numbers(held: &Held) -> Vec<u64> {
        held.tables.keys().copied().collect()
    }

    #[test]
    fn tables_that_were_removed_together_go_one_in_each_turn() {
        let dir = tempfile::tempdir().expect("tests have a temporary directory");
        (1..=4).for_each(|number| fs::write(table(dir.path(), number), "rows").expect("writes"));
        fs::write(dir.path().join("000005.log"), "no table").expect("writes");
        let mut held = Held::new(dir.path());
        assert_eq!(held.turn(), LOOK_EVERY);
        [1, 2, 4].into_iter().for_each(|number| fs::remove_file(table(dir.path(), number)).expect("removes"));
        assert_eq!(numbers(&held), [1, 2, 3, 4]);
        for left in [&[2, 3, 4][..], &[3, 4], &[3]] {
            assert!(held.turn() <= REST_MAX);
            assert_eq!(numbers(&held), left);
        }
        assert_eq!((held.turn(), numbers(&held)), (LOOK_EVERY, vec![3]));
    }

    #[test]
    fn i7_only_the_newest_are_held() {
        let dir = tempfile::tempdir().expect("tests have a temporary directory");
        let mut held = Held::new(dir.path());
        for (from, to) in [(0, HELD_MAX + 10), (HELD_MAX + 10, HELD_MAX + 30)] {
            (from..to).for_each(|number| fs::write(table(dir.path(), number), "rows").expect("writes"));
            held.turn();
            assert_eq!(numbers(&held), ((to - HELD_MAX) as u64..to as u64).collect::<Vec<_>>());
        }
    }
}
