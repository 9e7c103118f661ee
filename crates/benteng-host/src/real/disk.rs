//! Files of the operating system, on a small pool of threads.
//!
//! Requests are submitted when their future is first polled. One that is dropped later
//! runs to its end all the same: after cancelling a write the range is undefined.

mod direct; // large pieces, past the page cache

use std::fs::{self, OpenOptions};
use std::io::{self, IoSlice, IoSliceMut};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, PosixFadviseAdvice, fallocate, posix_fadvise};
use nix::sys::statvfs::statvfs;
use rustix::buffer::spare_capacity;
use rustix::io::{ReadWriteFlags, pread, preadv2, pwritev};

pub(super) use self::direct::Direct;
use self::direct::LARGE;
use super::pool::{Pace, Pool};
use crate::{Buffer, Cache, Disk, Error, File, Fut, Open, Result, Space, WriteSyncError};

/// Threads: one that only reads and writes, three that also wait for the device.
const THREADS: usize = 4;
/// Requests under way; the next ones wait.
const REQUESTS: usize = 256;
/// Parts that one call writes at most (`IOV_MAX`): a batch and its headers need no copy.
const SLICES_MAX: usize = 1024;
/// Reads up to this are first asked of the page cache by whoever wants them: to wake a thread and to be woken by it takes
/// longer than the copy.
const AT_ONCE_MAX: usize = 256 << 10;
/// Zeros that are written at once. The page cache keeps what came in one write as one folio, and a small write into a
/// large one takes longer to sync: 0.24 ms in a MiB, 0.16 ms in 64 KiB.
const ZEROS_BYTES: usize = 64 << 10;
static ZEROS: [u8; ZEROS_BYTES] = [0; ZEROS_BYTES];
/// Bytes that are allocated at once. Btrfs keeps what came in one call for as long as any of it is in use, however short the
/// file is cut; ext4 and XFS join the pieces.
const EXTENT_BYTES: u64 = 8 << 20;

/// The file system. Files are created with mode 0600, directories with 0700 (I5).
pub struct RealDisk {
    pool: Arc<Pool>,
    bypass: Bypass,
}

/// The way past the page cache, and what takes it.
#[derive(Clone)]
struct Bypass {
    uncached: Uncached,
    direct: Arc<Direct>,
    /// These reads wait for the device, as a rule: no fsync shall wait behind them.
    readers: Arc<Pool>,
}

/// What goes past the page cache.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Uncached {
    Nothing,
    LargePieces,
    EveryRead,
}

impl RealDisk {
    /// Starts the threads `benteng-disk-1` to `-4` and `benteng-read-1` to `-4`.
    pub fn new() -> RealDisk {
        RealDisk::with(Uncached::Nothing)
    }

    /// As [`RealDisk::new`], but pieces of 1 MiB and more go past the page cache when they are written and synced
    /// in one, and when they are read, unless that has taken long. Only this disk heeds [`Cache::Forget`].
    pub fn direct() -> RealDisk {
        RealDisk::with(Uncached::LargePieces)
    }

    fn with(uncached: Uncached) -> RealDisk {
        let start = |name| Arc::new(Pool::start(name, THREADS, REQUESTS));
        let bypass = Bypass { uncached, direct: Arc::default(), readers: start("benteng-read") };
        RealDisk { pool: start("benteng-disk"), bypass }
    }

    fn run<T: Send + 'static>(
        &self,
        op: &'static str,
        path: &Path,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> Fut<Result<T>> {
        let pool = self.pool.clone();
        let path = path.to_owned();
        Box::pin(async move {
            let name = path.clone();
            pool.queue()
                .run(Pace::Slow, move || work(&path))
                .await
                .map_err(|e| Error::new(op, name.display(), e))
        })
    }
}

impl Default for RealDisk {
    fn default() -> RealDisk {
        RealDisk::new()
    }
}

impl Disk for RealDisk {
    fn open(&self, path: &Path, how: Open) -> Fut<Result<Arc<dyn File>>> {
        let (pool, bypass) = (self.pool.clone(), self.bypass.clone());
        let opened = self.run("open", path, move |path| {
            let mut options = OpenOptions::new();
            options.read(true).write(how != Open::Read).create_new(how == Open::CreateNew).mode(0o600);
            let file = options.open(path)?;
            if file.metadata()?.is_dir() {
                return Err(Errno::EISDIR.into());
            }
            Ok(file)
        });
        let path: Arc<Path> = path.into();
        Box::pin(async move {
            let inner = Arc::new(opened.await?);
            Ok(Arc::new(RealFile { inner, how, path, pool, bypass }) as Arc<dyn File>)
        })
    }

    fn create_dir_all(&self, path: &Path) -> Fut<Result<()>> {
        self.run("create directory", path, create_dir_all)
    }

    fn remove(&self, path: &Path) -> Fut<Result<()>> {
        self.run("remove", path, |path| fs::remove_file(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> Fut<Result<()>> {
        let to = to.to_owned();
        self.run("rename", from, move |from| fs::rename(from, to))
    }

    fn list(&self, dir: &Path) -> Fut<Result<Vec<String>>> {
        self.run("list", dir, |dir| {
            let mut names = Vec::new();
            for entry in fs::read_dir(dir)? {
                names.push(entry?.file_name().into_string().map_err(|name| {
                    let what = format!("the name {name:?} is not UTF-8 and none of ours; move it away");
                    io::Error::new(io::ErrorKind::InvalidData, what)
                })?);
            }
            names.sort_unstable();
            Ok(names)
        })
    }

    fn sync_dir(&self, dir: &Path) -> Fut<Result<()>> {
        self.run("sync directory", dir, sync_dir)
    }

    fn space(&self, path: &Path) -> Fut<Result<Space>> {
        self.run("ask the free space of", path, space)
    }
}

/// Room on the device that holds `path`.
pub(super) fn space(path: &Path) -> io::Result<Space> {
    let device = statvfs(path)?;
    let bytes = |blocks: u64| blocks.saturating_mul(device.fragment_size());
    Ok(Space { total: bytes(device.blocks()), free: bytes(device.blocks_available()) })
}

fn sync_dir(dir: &Path) -> io::Result<()> {
    // The empty parent of a relative name is the working directory.
    let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
    fs::File::open(dir)?.sync_all()
}

/// Creates a directory and its missing parents, for their owner alone, so that they outlast a power cut. Blocks on the
/// disk. Errors: `NotADirectory` if a file stands in the way.
pub fn create_dir_all(path: &Path) -> io::Result<()> {
    let mut missing: Vec<PathBuf> = Vec::new();
    let mut existing = Some(path);
    while let Some(dir) = existing.filter(|dir| !dir.as_os_str().is_empty()) {
        match fs::metadata(dir) {
            Ok(found) if found.is_dir() => break,
            Ok(_) => return Err(Errno::ENOTDIR.into()),
            Err(e) if e.kind() == io::ErrorKind::NotFound => missing.push(dir.to_owned()),
            Err(e) => return Err(e),
        }
        existing = dir.parent();
    }
    // The deepest directory that is there may be of an earlier call that was killed between
    // mkdir and fsync. One that we may not sync, or that lies in an image such as squashfs (EINVAL), was not made by us.
    if let Some(parent) = existing.and_then(Path::parent) {
        match sync_dir(parent) {
            Err(e) if matches!(e.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::InvalidInput) => {}
            synced => synced?,
        }
    }
    for dir in missing.iter().rev() {
        match fs::DirBuilder::new().mode(0o700).create(dir) {
            Err(e) if e.kind() != io::ErrorKind::AlreadyExists => return Err(e),
            _ => sync_dir(dir.parent().unwrap_or(Path::new("/")))?,
        }
    }
    Ok(())
}

#[derive(Clone)]
struct RealFile {
    inner: Arc<fs::File>,
    how: Open,
    path: Arc<Path>,
    pool: Arc<Pool>,
    bypass: Bypass,
}

impl RealFile {
    /// The way past the page cache, if `parts` take it. Many small ones do not: they are read one by one.
    fn direct_for(&self, parts: &[Bytes]) -> Option<Arc<Direct>> {
        let may = self.how != Open::Read && self.bypass.uncached == Uncached::LargePieces;
        (may && parts.iter().any(|part| part.len() >= LARGE)).then(|| self.bypass.direct.clone())
    }

    /// Reads on a thread that does nothing else.
    fn read_apart<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Direct, &fs::File) -> io::Result<T> + Send + 'static,
    ) -> Fut<Result<T>> {
        let Bypass { direct, readers, .. } = self.bypass.clone();
        RealFile { pool: readers, ..self.clone() }.run("read", Pace::Quick, move |file| read(&direct, file))
    }

    fn run<T: Send + 'static>(
        &self,
        op: &'static str,
        pace: Pace,
        work: impl FnOnce(&fs::File) -> io::Result<T> + Send + 'static,
    ) -> Fut<Result<T>> {
        let (pool, path, file) = (self.pool.clone(), self.path.clone(), self.inner.clone());
        Box::pin(async move {
            pool.queue().run(pace, move || work(&file)).await.map_err(|e| Error::new(op, path.display(), e))
        })
    }
}

impl File for RealFile {
    fn len(&self) -> Fut<Result<u64>> {
        self.run("ask the length of", Pace::Quick, |file| Ok(file.metadata()?.len()))
    }

    fn read_at(&self, offset: u64, n: usize) -> Fut<Result<Bytes>> {
        let read = self.read_mut(offset, n);
        Box::pin(async move { read.await.map(Buffer::freeze) })
    }

    fn read_mut(&self, offset: u64, n: usize) -> Fut<Result<Buffer>> {
        match self.bypass.uncached {
            Uncached::EveryRead if n >= LARGE => {
                return self.read_apart(move |direct, file| direct.read_device(file, offset, n));
            }
            Uncached::EveryRead => {
                return self
                    .read_apart(move |direct, file| direct.read_copied(file, offset, n).map(Buffer::from));
            }
            Uncached::LargePieces if n >= LARGE => {
                return self.read_apart(move |direct, file| direct.read_at(file, offset, n));
            }
            Uncached::LargePieces | Uncached::Nothing => {}
        }
        let file = self.clone();
        Box::pin(async move {
            if let Some(cached) = read_cached(&file.inner, offset, n) {
                // Who reads on and on still lets other tasks have their turn.
                tokio::task::coop::consume_budget().await;
                return Ok(cached.into());
            }
            file.run("read", Pace::Quick, move |file| read_at(file, offset, n).map(Buffer::from)).await
        })
    }

    fn uncached(self: Arc<Self>) -> Arc<dyn File> {
        let mut same = RealFile::clone(&self);
        same.bypass.uncached = Uncached::EveryRead;
        Arc::new(same)
    }

    fn write_at(&self, offset: u64, parts: Vec<Bytes>) -> Fut<Result<()>> {
        self.run("write", Pace::Quick, move |file| write_at(file, offset, &parts))
    }

    fn zero(&self, offset: u64, n: u64) -> Fut<Result<()>> {
        self.run("zero", Pace::Slow, move |file| zero(file, offset, n))
    }

    fn allocate(&self, offset: u64, n: u64) -> Fut<Result<()>> {
        self.run("allocate", Pace::Slow, move |file| allocate(file, offset, n))
    }

    fn set_len(&self, n: u64) -> Fut<Result<()>> {
        self.run("set the length of", Pace::Slow, move |file| file.set_len(n))
    }

    fn sync_data(&self) -> Fut<Result<()>> {
        self.run("fsync", Pace::Slow, fs::File::sync_data)
    }

    fn write_sync(
        &self,
        offset: u64,
        parts: Vec<Bytes>,
        cache: Cache,
    ) -> Fut<std::result::Result<(), WriteSyncError>> {
        let (pool, path, file) = (self.pool.clone(), self.path.clone(), self.inner.clone());
        let direct = self.direct_for(&parts);
        let forgets =
            cache == Cache::Forget && self.bypass.uncached == Uncached::LargePieces && direct.is_none();
        Box::pin(async move {
            // The outer error is the write's, the inner one the sync's.
            let both = move || {
                match direct {
                    Some(direct) => direct.write_at(&file, offset, &parts)?,
                    None => write_at(&file, offset, &parts)?,
                }
                let synced = file.sync_data();
                if forgets && synced.is_ok() {
                    forget(&file, offset, parts.iter().map(Bytes::len).sum());
                }
                Ok(synced)
            };
            let done = pool.queue().run(Pace::Slow, both).await;
            let failed = |op, e| Error::new(op, path.display(), e);
            match done {
                Ok(Ok(())) => Ok(()),
                Ok(Err(e)) => Err(WriteSyncError::Sync(failed("fsync", e))),
                Err(e) => Err(WriteSyncError::Write(failed("write", e))),
            }
        })
    }
}

/// Frees the pages that lie wholly in these bytes: the last one, which the next write fills up, stays (decision 0071).
/// Source: posix_fadvise(2), `POSIX_FADV_DONTNEED`.
fn forget(file: &fs::File, offset: u64, n: usize) {
    // A length of zero would mean the rest of the file.
    if let (Ok(offset), Ok(n @ 1..)) = (i64::try_from(offset), i64::try_from(n)) {
        // Advice only: the bytes are durable, whatever becomes of it.
        let _ = posix_fadvise(file, offset, n, PosixFadviseAdvice::POSIX_FADV_DONTNEED);
    }
}

/// All `n` bytes if they are few and the page cache has them; it never waits for the device. Whatever else is the
/// matter, [`read_at`] finds out. Source: preadv2(2), `RWF_NOWAIT`.
fn read_cached(file: &fs::File, offset: u64, n: usize) -> Option<Vec<u8>> {
    // The call takes the greatest offset for the file's own position.
    if n > AT_ONCE_MAX || offset == u64::MAX {
        return None;
    }
    let mut out = vec![0; n];
    let read = preadv2(file, &mut [IoSliceMut::new(&mut out)], offset, ReadWriteFlags::NOWAIT);
    (read == Ok(n)).then_some(out)
}

/// How many of `n` bytes at `offset` the file holds: `n` may come from a damaged length.
fn held(file: &fs::File, offset: u64, n: usize) -> io::Result<usize> {
    let left = file.metadata()?.len().saturating_sub(offset);
    Ok(usize::try_from(left).unwrap_or(usize::MAX).min(n))
}

fn read_at(file: &fs::File, offset: u64, n: usize) -> io::Result<Vec<u8>> {
    let n = held(file, offset, n)?;
    let mut out = Vec::with_capacity(n);
    while out.len() < n {
        let at = offset + out.len() as u64;
        // Into memory that nobody has zeroed: for a chunk that is a pass over 4 MiB less.
        match pread(file, spare_capacity(&mut out), at) {
            Ok(0) => break, // The file was cut meanwhile.
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(e) => return Err(e.into()),
        }
    }
    // An allocator may give more than was asked for.
    out.truncate(n);
    Ok(out)
}

fn write_at(file: &fs::File, mut offset: u64, parts: &[Bytes]) -> io::Result<()> {
    let mut slices: Vec<IoSlice<'_>> = parts.iter().map(|part| IoSlice::new(part)).collect();
    let mut left = &mut slices[..];
    // Without empty ones in front, a call that writes nothing is a device that takes nothing.
    IoSlice::advance_slices(&mut left, 0);
    while !left.is_empty() {
        match pwritev(file, &left[..left.len().min(SLICES_MAX)], offset) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(n) => {
                IoSlice::advance_slices(&mut left, n);
                offset = offset.checked_add(n as u64).ok_or(Errno::EFBIG)?;
            }
            Err(rustix::io::Errno::INTR) => {}
            Err(e) => return Err(e.into()),
        }
    }
    Ok(())
}

fn zero(file: &fs::File, offset: u64, n: u64) -> io::Result<()> {
    let end = offset.checked_add(n).ok_or(Errno::EFBIG)?;
    let mut at = offset;
    while at < end {
        let piece = (end - at).min(ZEROS_BYTES as u64);
        file.write_all_at(&ZEROS[..piece as usize], at)?;
        at += piece;
    }
    Ok(())
}

fn allocate(file: &fs::File, offset: u64, n: u64) -> io::Result<()> {
    let signed = |v: u64| i64::try_from(v).map_err(|_| Errno::EFBIG);
    let end = offset.checked_add(n).ok_or(Errno::EFBIG)?;
    signed(end)?;
    let mut at = offset;
    while at < end {
        let piece = (end - at).min(EXTENT_BYTES);
        match fallocate(file, FallocateFlags::empty(), signed(at)?, signed(piece)?) {
            Ok(()) => at += piece,
            Err(Errno::EINTR) => {}
            // A file system without it (NFS, ZFS): what is new is written, as posix_fallocate does.
            Err(Errno::EOPNOTSUPP) => {
                let len = file.metadata()?.len();
                return zero(file, len, end.saturating_sub(len));
            }
            Err(e) => return Err(e.into()),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
