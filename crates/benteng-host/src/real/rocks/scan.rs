//! Walks through a range of keys, in the live store or a snapshot. Each tells [`Detours`] what it did in vain.

use rocksdb::perf::{PerfContext, PerfMetric};
use rocksdb::{DB, DBRawIterator, Error, ReadOptions, Snapshot};

use super::detours::{Detour, Detours};
use crate::{Step, Visit};

/// What a skip scan reads behind a block that the cache lacks. Left to itself, RocksDB takes seeks into neighbouring
/// blocks for a long scan, and asks the kernel to read ahead though the cache has them.
const READ_AHEAD: usize = 32 << 10;

/// One walk through `from..to`; an empty `to` is the end.
pub(super) struct Scan<'a> {
    pub(super) db: &'a DB,
    pub(super) snapshot: Option<&'a Snapshot<'a>>,
    pub(super) detours: &'a Detours,
    pub(super) from: &'a [u8],
    pub(super) to: &'a [u8],
}

impl<'a> Scan<'a> {
    pub(super) fn up(&self, visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit) -> Result<(), Error> {
        self.steps(
            ReadOptions::default(),
            |key, value| if visit(key, value).is_break() { Step::Stop } else { Step::Next },
        )
    }

    /// One iterator for all seeks: a new one makes one for each table that is not merged yet.
    pub(super) fn skipping(&self, visit: &mut dyn FnMut(&[u8], &[u8]) -> Step) -> Result<(), Error> {
        let mut options = ReadOptions::default();
        options.set_readahead_size(READ_AHEAD);
        self.steps(options, visit)
    }

    pub(super) fn down(&self, visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit) -> Result<(), Error> {
        let Some(mut iter) = self.open(ReadOptions::default()) else { return Ok(()) };
        let (before, mut detour) = (tombstones_passed(), Detour::default());
        iter.seek_to_last();
        while iter.item().is_some_and(|(key, value)| visit(key, value).is_continue()) {
            detour.rows += 1;
            iter.prev();
        }
        detour.tombstones = tombstones_passed().saturating_sub(before);
        self.detours.note(iter.key().unwrap_or(self.from), self.to, detour);
        iter.status()
    }

    fn steps(&self, options: ReadOptions, mut visit: impl FnMut(&[u8], &[u8]) -> Step) -> Result<(), Error> {
        let Some(mut iter) = self.open(options) else { return Ok(()) };
        let (before, mut detour) = (tombstones_passed(), Detour::default());
        iter.seek_to_first();
        while let Some((key, value)) = iter.item() {
            match visit(key, value) {
                Step::Seek(ahead) if ahead.as_slice() > key => {
                    detour.seeks += 1;
                    iter.seek(ahead);
                }
                Step::Next | Step::Seek(_) => iter.next(),
                Step::Stop => break,
            }
            detour.rows += 1;
        }
        detour.tombstones = tombstones_passed().saturating_sub(before);
        self.detours.note(self.from, iter.key().unwrap_or(self.to), detour);
        // An iterator ends at an error too.
        iter.status()
    }

    /// `None`: the range holds no key by its bounds alone.
    fn open(&self, mut options: ReadOptions) -> Option<DBRawIterator<'a>> {
        if !self.to.is_empty() {
            if self.from >= self.to {
                return None;
            }
            options.set_iterate_upper_bound(self.to);
        }
        options.set_iterate_lower_bound(self.from);
        Some(match self.snapshot {
            Some(snapshot) => snapshot.raw_iterator_opt(options),
            None => self.db.raw_iterator_opt(options),
        })
    }
}

/// By all iterators of this thread so far. Source: <https://github.com/facebook/rocksdb/wiki/Perf-Context-and-IO-Stats-Context>.
pub(super) fn tombstones_passed() -> u64 {
    PerfContext::default().metric(PerfMetric::InternalDeleteSkippedCount)
}
