//! What becomes of a damaged store (decision 0029). Its successor grows in a folder inside of it, and takes its place
//! at the first opening after the store was given up. Until then nothing of it is removed.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use crate::real::disk;

/// In a store in which a merge has met damage.
const DAMAGED: &str = "DAMAGED";
/// In a store that was given up.
const CONDEMNED: &str = "CONDEMNED";
/// The folder of the successor.
const NEXT: &str = "next";

fn beside(path: &Path, what: &str) -> PathBuf {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".");
    name.push(what);
    path.with_file_name(name)
}

fn sync_parent(path: &Path) -> io::Result<()> {
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty());
    File::open(dir.unwrap_or(Path::new(".")))?.sync_all()
}

fn write_durably(path: &Path, text: &str) -> io::Result<()> {
    fs::write(path, text)?;
    File::open(path)?.sync_all()?;
    sync_parent(path)
}

fn remove(dir: &Path) -> io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Passes on the error of a write or a flush. After a merge has met damage RocksDB fails them all, and would begin that
/// merge again at each opening: the store is marked, and merges nothing from the next one on.
pub(super) fn noted(path: &Path, e: io::Error) -> io::Error {
    if e.kind() != io::ErrorKind::InvalidData {
        return e;
    }
    if let Err(error) = write_durably(&path.join(DAMAGED), &format!("{e}\n")) {
        tracing::error!(store = %path.display(), %error, "the damaged store could not be marked");
        return e;
    }
    io::Error::new(e.kind(), format!("{e}; a merge has met it: start the node again, which mends it"))
}

/// Whether [`noted`] has marked the store.
pub(super) fn is_marked(path: &Path) -> bool {
    path.join(DAMAGED).exists()
}

/// Clears the place for a successor of the store in `path`, whose tables have `stored` bytes.
///
/// Errors: `StorageFull`, less than twice that is free (a merge holds rows twice); the store is given up already.
pub(super) fn place(path: &Path, stored: u64) -> io::Result<PathBuf> {
    if path.join(CONDEMNED).try_exists()? {
        return Err(io::Error::new(io::ErrorKind::AlreadyExists, "it has a successor; start the node again"));
    }
    let next = path.join(NEXT);
    remove(&next)?;
    let free = disk::space(path)?.free;
    if free / 2 < stored {
        let why = format!("it needs twice {stored} bytes, and {free} are free; make room");
        return Err(io::Error::new(io::ErrorKind::StorageFull, why));
    }
    Ok(next)
}

/// Marks the store in `path`: whoever opens it next finds its successor.
pub(super) fn condemn(path: &Path) -> io::Result<()> {
    // The successor's name first: the mark must not outlast it.
    File::open(path)?.sync_all()?;
    write_durably(&path.join(CONDEMNED), "this store is damaged and is replaced when it is opened next\n")
}

/// Puts the successor in the place of a store that was given up, and removes that of any other. A crash may cut it off
/// anywhere: the next call goes on. Returns how often a store was given up here.
pub(super) fn settle(path: &Path) -> io::Result<u64> {
    let (count, grave) = (beside(path, "condemned"), beside(path, "gone"));
    let mut times = match fs::read_to_string(&count) {
        Ok(text) => text.trim().parse().unwrap_or(0),
        Err(e) if e.kind() == io::ErrorKind::NotFound => 0,
        Err(e) => return Err(e),
    };
    if path.join(CONDEMNED).try_exists()? {
        times += 1;
        write_durably(&count, &format!("{times}\n"))?;
        fs::rename(path, &grave)?;
        sync_parent(path)?;
    }
    let heir = grave.join(NEXT);
    if heir.try_exists()? {
        fs::rename(&heir, path)?;
        sync_parent(path)?;
        sync_parent(&heir)?;
    }
    remove(&grave)?;
    remove(&path.join(NEXT))?;
    Ok(times)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn s6_the_successor_takes_over_wherever_a_crash_has_cut_that_off() {
        for renamed in 0..=2 {
            let dir = tempfile::tempdir().expect("tests have a temporary directory");
            let (path, grave) = (dir.path().join("kv"), dir.path().join("kv.gone"));
            fs::create_dir_all(path.join(NEXT)).expect("creates");
            fs::write(path.join("rows"), "old").expect("writes");
            fs::write(path.join(NEXT).join("rows"), "new").expect("writes");
            condemn(&path).expect("marks");
            assert!(place(&path, 0).is_err(), "nobody clears the place of one that counts");
            for (from, to) in [(&path, &grave), (&grave.join(NEXT), &path)].into_iter().take(renamed) {
                fs::rename(from, to).expect("renames");
            }
            settle(&path).expect("goes on");
            assert_eq!(fs::read_to_string(path.join("rows")).expect("reads"), "new");
            assert!(!grave.exists());
        }
    }

    #[test]
    fn o6_a_successor_that_would_fill_the_device_is_not_begun() {
        let dir = tempfile::tempdir().expect("tests have a temporary directory");
        assert_eq!(place(dir.path(), u64::MAX).map_err(|e| e.kind()), Err(io::ErrorKind::StorageFull));
    }
}
