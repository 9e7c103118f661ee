//! Entries are read back: all of them for the state, and for a follower those that have not rotted since.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};

use benteng_journal::Error;
use futures::{Stream, TryStreamExt, stream};
use openraft::storage::RaftLogReader;

use super::records;
use super::store::{LogStore, failed};
use crate::types::{Entry, Types, Vote};

/// Bytes of entries that one read hands to openraft at least, if there are any.
pub(crate) const READ_BYTES: usize = 1 << 20;

impl LogStore {
    /// The part of `range` that stands in the log.
    fn held_of(&self, range: &impl RangeBounds<u64>) -> Range<u64> {
        let start = match range.start_bound() {
            Bound::Included(n) => *n,
            Bound::Excluded(n) => n + 1,
            Bound::Unbounded => self.index().first().unwrap_or(0),
        };
        let last = self.index().last().map_or(0, |last| last.index + 1);
        let end = match range.end_bound() {
            Bound::Included(n) => n + 1,
            Bound::Excluded(n) => *n,
            Bound::Unbounded => u64::MAX,
        };
        // What lies before the first entry was purged, or never was: openraft asks for it at times.
        let first = self.index().first().unwrap_or(last);
        start.max(first)..end.min(last)
    }

    /// `None`: it is not in the log, or is [given up](LogStore::give_up).
    async fn read_entry(&self, index: u64) -> io::Result<Option<Entry>> {
        let (id, place) = {
            let log = self.index();
            let Some(slot) = log.slot(index) else { return Ok(None) };
            if let Some(entry) = &slot.entry {
                return Ok(Some(Entry::clone(entry)));
            }
            let Some(place) = slot.place else {
                return Err(io::Error::other(format!("entry {index} is neither in memory nor on disk")));
            };
            (slot.id, place)
        };
        let read = match self.shared.journal.read(place).await {
            // One failure may be the cable's.
            Err(Error::Io(e)) if e.is_unreadable() => self.shared.journal.read(place).await,
            read => read,
        };
        match read.map_err(|e| e.or_damaged(place.segment, place.offset)) {
            Ok((_, body)) => records::read_entry(id, &body).map(Some).map_err(io::Error::other),
            Err(Error::Damaged { segment, offset, why }) if self.give_up(index) => {
                self.note_damage(segment, offset, &why);
                Ok(None)
            }
            Err(e) => Err(failed(e)),
        }
    }
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let mut entries = Vec::new();
        for index in self.held_of(&range) {
            let Some(entry) = self.read_entry(index).await? else { break };
            entries.push(entry);
        }
        Ok(entries)
    }

    /// What is to be applied, piece by piece. Raft's own way reads all of it first, and a node that catches up may have
    /// gigabytes (I7).
    async fn entries_stream<RB: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<Entry>> + Send {
        let Range { start, end } = self.held_of(&range);
        let pieces = stream::try_unfold((self.clone(), start), move |(mut log, next)| async move {
            let piece = log.limited_get_log_entries(next, end).await?;
            match piece.last().map(|last| last.log_id.index) {
                Some(last) => {
                    log.note_applied(last);
                    Ok(Some((stream::iter(piece.into_iter().map(Ok)), (log, last + 1))))
                }
                None if next < end => {
                    Err(failed(format!("entry {next} has left the log before it was applied")))
                }
                None => Ok(None),
            }
        });
        pieces.try_flatten()
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.index().vote)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        let mut entries = Vec::new();
        let mut bytes = 0;
        for index in start..end {
            let Some(entry) = self.read_entry(index).await? else { break };
            if let openraft::EntryPayload::Normal(p) = &entry.payload {
                bytes += p.envelope.len();
            }
            entries.push(entry);
            if bytes >= READ_BYTES {
                break;
            }
        }
        Ok(entries)
    }
}
