//! Large pieces go between the device and a few buffers of ours, past the page cache (open(2), `O_DIRECT`;
//! decision 0021). Whole blocks only: the ends of a write go through the cache, those of a read are cut off.
//! What has kept the device busy for long is worth its room in the cache, and goes through it.
//!
//! A write is durable after `fdatasync`, as any other.

use std::collections::{BTreeMap, VecDeque};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::sync::{Mutex, MutexGuard, Once, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, io};

use bytes::Bytes;
use memmap2::{Advice, MmapMut};
use nix::fcntl::OFlag;

use crate::buffer::{Buffer, PAGE_BYTES, Pages};

/// From this length on a read, or a part of a write, is large.
pub(super) const LARGE: usize = 1 << 20;
/// Offsets and lengths are multiples of this.
const BLOCK: usize = 4096;
/// A chunk with its header goes in one call; three huge pages.
const BUFFER_BYTES: usize = 6 << 20;
/// Pages that are lent to readers; a fast stream holds up to eight.
const PAGES_MAX: usize = 16;
/// Reads that are remembered: a GiB at least.
const RECALLED: usize = 1024;
/// A piece whose reads have taken so long together goes through the page cache: a few on a spinning disk, dozens on a fast
/// device. To bring it there costs as much as several of those, and gains only beside a slow one (decision 0077).
const HOT: Duration = Duration::from_millis(50);

/// What large reads and writes of one disk share.
pub(in crate::real) struct Direct {
    /// As many buffers as threads have read with at once. Apart from the writers', since a read touches a third of one.
    of_readers: Mutex<Vec<MmapMut>>,
    of_writers: Mutex<Vec<MmapMut>>,
    /// Never written to a file, so what a reader has left in one stays in memory (I5).
    pages: Pages,
    recent: Mutex<Recent>,
}

impl Default for Direct {
    fn default() -> Direct {
        let pages = Pages::new(PAGE_BYTES, PAGES_MAX, PAGES_MAX);
        Direct { of_readers: Mutex::default(), of_writers: Mutex::default(), pages, recent: Mutex::default() }
    }
}

/// Inode and offset of a read.
type Piece = (u64, u64);

/// The latest pieces, without their bytes, and how long the device took for each.
/// Source: the queue A1out of Johnson and Shasha, "2Q", 1994.
#[derive(Default)]
struct Recent {
    spent: BTreeMap<Piece, Duration>,
    oldest_first: VecDeque<Piece>,
}

impl Recent {
    fn is_hot(&self, piece: Piece) -> bool {
        self.spent.get(&piece).is_some_and(|spent| *spent >= HOT)
    }

    /// Notes a read from the device.
    fn note(&mut self, piece: Piece, took: Duration) {
        let spent = self.spent.entry(piece).or_insert_with(|| {
            self.oldest_first.push_back(piece);
            Duration::ZERO
        });
        *spent += took;
        if self.oldest_first.len() > RECALLED
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.spent.remove(&oldest);
        }
    }
}

impl Direct {
    /// As [`super::read_at`].
    pub(super) fn read_at(&self, file: &fs::File, offset: u64, n: usize) -> io::Result<Buffer> {
        let piece = (file.metadata()?.ino(), offset);
        if self.recent().is_hot(piece) {
            return super::read_at(file, offset, n).map(Buffer::from);
        }
        let began = Instant::now();
        let read = self.read_device(file, offset, n)?;
        let took = began.elapsed();
        self.recent().note(piece, took);
        Ok(read)
    }

    fn recent(&self) -> MutexGuard<'_, Recent> {
        self.recent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// As [`Direct::read_copied`], without the copy while a page is free.
    pub(super) fn read_device(&self, file: &fs::File, offset: u64, n: usize) -> io::Result<Buffer> {
        match self.read_lent(file, offset, n)? {
            Some(lent) => Ok(lent),
            None => self.read_copied(file, offset, n).map(Buffer::from),
        }
    }

    /// All `n` bytes in one call, where the device has put them; `None` leaves whatever else is the matter to
    /// [`Direct::read_copied`].
    fn read_lent(&self, file: &fs::File, offset: u64, n: usize) -> io::Result<Option<Buffer>> {
        let skip = within_block(offset);
        if n > PAGE_BYTES - skip {
            return Ok(None);
        }
        let (Some(mut page), Ok(file)) = (self.pages.lend(), reopen(file, OFlag::O_RDONLY)) else {
            return Ok(None);
        };
        let end = skip + n;
        match file.read_at(&mut page[..end.next_multiple_of(BLOCK)], offset - skip as u64) {
            Ok(read) => Ok((read >= end).then(|| page.into_buffer(skip..end))),
            Err(e) if matches!(e.kind(), io::ErrorKind::Interrupted | io::ErrorKind::InvalidInput) => {
                Ok(None)
            }
            Err(e) => Err(e),
        }
    }

    /// As [`super::read_at`], from the device however often it is asked.
    pub(in crate::real) fn read_copied(&self, file: &fs::File, offset: u64, n: usize) -> io::Result<Vec<u8>> {
        let n = super::held(file, offset, n)?;
        self.bypass(file, OFlag::O_RDONLY, |file, buffer| read_blocks(file, buffer, offset, n))
            .unwrap_or_else(|| super::read_at(file, offset, n))
    }

    /// As [`super::write_at`], to a file that was opened for writing.
    pub(super) fn write_at(&self, file: &fs::File, offset: u64, parts: &[Bytes]) -> io::Result<()> {
        let len: usize = parts.iter().map(Bytes::len).sum();
        offset.checked_add(len as u64).ok_or(nix::errno::Errno::EFBIG)?;
        let from = ((BLOCK - within_block(offset)) % BLOCK).min(len);
        let to = len - (len - from) % BLOCK;
        let (at, blocks) = (offset + from as u64, between(parts, from, to));
        // Blocks first. The kernel drops what the cache holds of them, and cannot while an end has made it dirty.
        self.bypass(file, OFlag::O_WRONLY, |file, buffer| write_blocks(file, buffer, at, &blocks))
            .unwrap_or_else(|| super::write_at(file, at, &blocks))?;
        super::write_at(file, offset, &between(parts, 0, from))?;
        super::write_at(file, offset + to as u64, &between(parts, to, len))
    }

    /// Does `work` with the same file, opened for direct I/O, and a buffer. `None`, and a warning the first time, if
    /// the machine does not go this way. What the device itself says is never `None`: it must not be tried again (J6).
    fn bypass<T>(
        &self,
        file: &fs::File,
        access: OFlag,
        work: impl FnOnce(&fs::File, &mut [u8]) -> io::Result<T>,
    ) -> Option<io::Result<T>> {
        let buffers = if access == OFlag::O_RDONLY { &self.of_readers } else { &self.of_writers };
        let idle = || buffers.lock().unwrap_or_else(PoisonError::into_inner);
        let file = reopen(file, access).inspect_err(refused).ok()?;
        let used = idle().pop();
        let mut buffer = used.map_or_else(new_buffer, Ok).inspect_err(refused).ok()?;
        let done = work(&file, &mut buffer);
        idle().push(buffer);
        match done {
            // Blocks of another size.
            Err(e) if e.kind() == io::ErrorKind::InvalidInput => {
                refused(&e);
                None
            }
            done => Some(done),
        }
    }
}

fn refused(error: &io::Error) {
    static SAID: Once = Once::new();
    SAID.call_once(|| {
        tracing::warn!(%error, "direct I/O was refused: the page cache is used, and no scrub sees what rots beneath it; use ext4 or XFS");
    });
}

/// By its descriptor, since its name may have changed; for one call, so that a file costs one descriptor.
fn reopen(file: &fs::File, access: OFlag) -> io::Result<fs::File> {
    fs::OpenOptions::new()
        .read(access == OFlag::O_RDONLY)
        .write(access == OFlag::O_WRONLY)
        .custom_flags(OFlag::O_DIRECT.bits())
        .open(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

fn new_buffer() -> io::Result<MmapMut> {
    let buffer = MmapMut::map_anon(BUFFER_BYTES)?;
    // A MiB is then one stretch for the device, not 256. Advice only: a kernel without huge pages is slower.
    let _ = buffer.advise(Advice::HugePage);
    Ok(buffer)
}

fn within_block(offset: u64) -> usize {
    (offset % BLOCK as u64) as usize
}

/// The bytes `from..to` of all `parts`.
fn between(parts: &[Bytes], mut from: usize, mut to: usize) -> Vec<Bytes> {
    let cut = |part: &Bytes| {
        let piece = part.slice(from.min(part.len())..to.min(part.len()));
        (from, to) = (from.saturating_sub(part.len()), to.saturating_sub(part.len()));
        piece
    };
    parts.iter().map(cut).filter(|piece| !piece.is_empty()).collect()
}

fn read_blocks(file: &fs::File, buffer: &mut [u8], offset: u64, n: usize) -> io::Result<Vec<u8>> {
    let mut out = Vec::with_capacity(n);
    while out.len() < n {
        let at = offset + out.len() as u64;
        let skip = within_block(at);
        let end = (skip + n - out.len()).min(PAGE_BYTES);
        match file.read_at(&mut buffer[..end.next_multiple_of(BLOCK)], at - skip as u64) {
            Ok(read) if read <= skip => break, // The file was cut meanwhile.
            Ok(read) => out.extend_from_slice(&buffer[skip..read.min(end)]),
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
    Ok(out)
}

fn write_blocks(file: &fs::File, buffer: &mut [u8], offset: u64, parts: &[Bytes]) -> io::Result<()> {
    let len = parts.iter().map(Bytes::len).sum();
    for from in (0..len).step_by(buffer.len()) {
        let mut filled = 0;
        for piece in between(parts, from, from + buffer.len()) {
            buffer[filled..filled + piece.len()].copy_from_slice(&piece);
            filled += piece.len();
        }
        file.write_all_at(&buffer[..filled], offset + from as u64)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use nix::errno::Errno;
    use proptest::prelude::*;

    use super::*;

    /// At, and beside, the ends of blocks, of a page and of the buffer.
    fn edge() -> impl Strategy<Value = usize> {
        let whole = prop::sample::select(vec![0, BLOCK, LARGE, PAGE_BYTES - BLOCK, BUFFER_BYTES]);
        (whole, prop_oneof![Just(0), Just(1), Just(BLOCK - 1), 0..BLOCK])
            .prop_map(|(whole, more)| whole + more)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn i4_both_ways_see_what_was_written_and_its_neighbours_stay(
            before in edge(), at in edge(), lens in prop::collection::vec(edge(), 0..4), from in edge(), n in edge(),
        ) {
            let (file, direct) = (tempfile::tempfile()?, Direct::default());
            let mut model = vec![0xff; before];
            file.write_all_at(&model, 0)?;
            let pattern = Bytes::from(Vec::from_iter(1..=251).repeat(BUFFER_BYTES / 250));
            let parts: Vec<Bytes> = lens.iter().zip(0..).map(|(len, i)| pattern.slice(i..i + len)).collect();
            direct.write_at(&file, at as u64, &parts)?;
            let written = parts.concat();
            if !written.is_empty() {
                model.extend(vec![0; (at + written.len()).saturating_sub(before)]);
                model[at..at + written.len()].copy_from_slice(&written);
            }
            let wanted = &model[from.min(model.len())..(from + n).min(model.len())];
            let lent = direct.read_at(&file, from as u64, n)?;
            direct.recent().note((file.metadata()?.ino(), from as u64), HOT);
            let cached = direct.read_at(&file, from as u64, n)?;
            prop_assert!(*lent == *wanted && *cached == *wanted);
            prop_assert!(direct.read_copied(&file, from as u64, n)? == wanted);
            prop_assert!(super::super::read_at(&file, 0, usize::MAX)? == model);
        }
    }

    #[test]
    fn a_piece_is_hot_sooner_on_a_slow_device_and_until_many_others_have_come() {
        let mut recent = Recent::default();
        let mut reads_until_hot = |piece, ms| {
            let mut reads = 0;
            while !recent.is_hot(piece) {
                recent.note(piece, Duration::from_millis(ms));
                reads += 1;
            }
            reads
        };
        assert_eq!((reads_until_hot((1, 0), 1), reads_until_hot((1, 1), 20)), (50, 3));
        (0..).take(RECALLED - 1).for_each(|offset| recent.note((2, offset), Duration::ZERO));
        assert!(!recent.is_hot((1, 0)) && recent.is_hot((1, 1)));
        assert_eq!(recent.spent.len(), RECALLED);
    }

    #[test]
    fn a_piece_that_is_read_again_and_again_leaves_the_device_alone() {
        let file = fs::File::open(std::env::current_exe().expect("has a name")).expect("opens");
        let (direct, piece) = (Direct::default(), (file.metadata().expect("is open").ino(), 0));
        let spent_after_read = || {
            direct.read_at(&file, 0, LARGE).expect("reads");
            direct.recent().spent[&piece]
        };
        assert!(!spent_after_read().is_zero());
        direct.recent().note(piece, HOT);
        assert_eq!(spent_after_read(), spent_after_read());
    }

    #[test]
    fn i7_readers_that_keep_all_pages_hold_nobody_up() {
        let path = std::env::current_exe().expect("has a name");
        let (file, direct) = (fs::File::open(&path).expect("opens"), Direct::default());
        let read = |at: usize| direct.read_at(&file, at as u64, LARGE).expect("reads");
        let kept: Vec<Buffer> = (0..PAGES_MAX + 2).map(read).collect();
        assert!(direct.pages.lend().is_none(), "pages were lent");
        let whole = fs::read(path).expect("reads");
        assert!(kept.iter().enumerate().all(|(at, read)| **read == whole[at..at + LARGE]));
    }

    #[test]
    fn j6_an_error_of_the_device_is_not_tried_again() {
        // Where this test was built: a temporary directory may be in memory, and know no direct I/O.
        let file = fs::File::open(std::env::current_exe().expect("has a name")).expect("opens");
        let fails = |e: Errno| Direct::default().bypass::<()>(&file, OFlag::O_RDONLY, |_, _| Err(e.into()));
        assert!(matches!(fails(Errno::EIO), Some(Err(_))));
        assert!(matches!(fails(Errno::ENOSPC), Some(Err(_))));
        assert!(fails(Errno::EINVAL).is_none());
    }
}
