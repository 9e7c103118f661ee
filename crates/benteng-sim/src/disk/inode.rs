//! Contents of one file: what the page cache shows, what the device holds, and the
//! unsynced changes in between.

use std::collections::BTreeSet;
use std::io;

use benteng_host::Source;
use bytes::Bytes;

use super::extents::Extents;
use super::{Decay, Errno};
use crate::random::{SimRng, below, coin};

/// The unit that a device writes whole or not at all.
const SECTOR: u64 = 512;

#[derive(Clone)]
pub(super) enum Change {
    Write { offset: u64, bytes: Bytes },
    Zero { offset: u64, n: u64 },
    Extend { len: u64 },
    Cut { len: u64 },
}

impl Change {
    fn apply(&self, contents: &mut Extents) {
        match self {
            Change::Write { offset, bytes } => contents.write(*offset, bytes.clone()),
            Change::Zero { offset, n } => contents.zero(*offset, *n),
            Change::Extend { len } => contents.extend(*len),
            Change::Cut { len } => contents.set_len(*len),
        }
    }

    /// Whether the byte `at` is another one afterwards.
    fn replaces(&self, at: u64) -> bool {
        match self {
            Change::Write { offset, bytes } => (*offset..offset + bytes.len() as u64).contains(&at),
            Change::Zero { offset, n } => (*offset..offset + n).contains(&at),
            Change::Extend { .. } => false,
            Change::Cut { len } => *len <= at,
        }
    }

    /// Applies some of its sectors.
    fn tear(&self, contents: &mut Extents, rng: &mut SimRng) {
        match self {
            Change::Write { offset, bytes } => {
                let mut done = 0;
                while done < bytes.len() {
                    let at = offset + done as u64;
                    let piece = ((SECTOR - at % SECTOR) as usize).min(bytes.len() - done);
                    if coin(rng) {
                        contents.write(at, bytes.slice(done..done + piece));
                    }
                    done += piece;
                }
            }
            Change::Zero { offset, n } => {
                let end = (offset + below(rng, *n)) / SECTOR * SECTOR;
                contents.zero(*offset, end.saturating_sub(*offset));
            }
            Change::Extend { .. } | Change::Cut { .. } => self.apply(contents),
        }
    }
}

/// What a power cut leaves of an unsynced change.
#[derive(Clone, Copy)]
enum Fate {
    Lost,
    Whole,
    Torn,
}

#[derive(Clone, Default)]
pub(super) struct Inode {
    cache: Extents,
    durable: Extents,
    /// In order of their making, numbered from 1.
    dirty: Vec<(u64, Change)>,
    last: u64,
    /// Bytes that the device does not give until they are written again.
    spoiled: BTreeSet<u64>,
    /// Handles that are open.
    pub(super) open: u32,
}

impl Inode {
    pub(super) fn cache(&self) -> &Extents {
        &self.cache
    }

    /// What a reader gets, through the page cache or past it.
    pub(super) fn read(&self, source: Source, offset: u64, n: usize) -> io::Result<Vec<u8>> {
        if self.spoiled.range(offset..offset.saturating_add(n as u64)).next().is_some() {
            return Err(Errno::EIO.into());
        }
        Ok(match source {
            Source::Nearest => self.cache.read(offset, n),
            Source::Device if self.dirty.is_empty() => self.durable.read(offset, n),
            Source::Device => self.written_back().read(offset, n),
        })
    }

    pub(super) fn change(&mut self, change: Change) {
        self.spoiled.retain(|at| !change.replaces(*at));
        change.apply(&mut self.cache);
        self.last += 1;
        self.dirty.push((self.last, change));
    }

    /// The newest change so far: what a sync that begins now covers.
    pub(super) fn mark(&self) -> u64 {
        self.last
    }

    /// Makes the changes up to `mark` durable.
    pub(super) fn commit(&mut self, mark: u64) {
        let end = self.dirty.partition_point(|(number, _)| *number <= mark);
        for (_, change) in self.dirty.drain(..end) {
            change.apply(&mut self.durable);
        }
    }

    /// A failed sync: the kernel calls the pages clean, though the device has only some.
    /// No later sync writes them; the page cache goes on showing them.
    pub(super) fn commit_fails(&mut self, mark: u64, rng: &mut SimRng) {
        let end = self.dirty.partition_point(|(number, _)| *number <= mark);
        for (_, change) in self.dirty.drain(..end) {
            if coin(rng) {
                change.tear(&mut self.durable, rng);
            }
        }
    }

    /// Drops clean pages, so that reads show what the device holds.
    pub(super) fn evict(&mut self) {
        self.cache = self.written_back();
    }

    /// What the device holds, with the changes that it is still to get.
    fn written_back(&self) -> Extents {
        let mut contents = self.durable.clone();
        for (_, change) in &self.dirty {
            change.apply(&mut contents);
        }
        contents
    }

    pub(super) fn decay(&mut self, offset: u64, how: Decay) {
        match how {
            Decay::Beneath => self.durable.flip(offset, 1),
            Decay::Unreadable => drop(self.spoiled.insert(offset)),
        }
    }

    pub(super) fn flip(&mut self, offset: u64, mask: u8) {
        self.cache.flip(offset, mask);
        self.durable.flip(offset, mask);
    }

    /// Of the unsynced changes some last whole, some in part, some not.
    pub(super) fn power_loss(&mut self, rng: &mut SimRng) {
        let count = self.dirty.len() as u64;
        // Independent fates seldom give the plain cases, so these are drawn by themselves.
        let (kind, until) = (below(rng, 4), below(rng, count + 1));
        for (i, (_, change)) in (0..).zip(std::mem::take(&mut self.dirty)) {
            let fate = match kind {
                0 => Fate::Lost,
                1 => Fate::Whole,
                2 if i < until => Fate::Whole,
                2 if i > until => Fate::Lost,
                2 => Fate::Torn,
                _ => [Fate::Lost, Fate::Whole, Fate::Torn][below(rng, 3) as usize],
            };
            match fate {
                Fate::Whole => change.apply(&mut self.durable),
                Fate::Torn => change.tear(&mut self.durable, rng),
                // Lengths go through the file system's journal, and what was written after a
                // cut lies in new blocks: it does not last without it.
                Fate::Lost if matches!(change, Change::Cut { .. }) => break,
                Fate::Lost => {}
            }
        }
        self.cache = self.durable.clone();
    }
}
