//! Reads every byte from the device again: bit rot is found before the last good copy is gone (I4). Chunks by their ids, and what
//! stands around them in the journal, which only a start would meet, segment by segment.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::{MutexGuard, PoisonError};

use benteng_host::planted::{Bug, planted};
use benteng_host::{Source, probe};
use benteng_journal::{Mark, Place, RawBodies, SegmentNo, Verified};
use benteng_meta::ids::ChunkId;
use bytes::Bytes;

use crate::chunk::ChunkHeader;
use crate::error::Error;
use crate::pipeline::Work;
use crate::store::Store;

/// What one call of [`Store::scrub`] did.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scrubbed {
    /// Where to go on; `None`: the end was reached.
    pub next: Option<ChunkId>,
    /// Chunks verified.
    pub chunks: u64,
    /// Bytes read.
    pub bytes: u64,
    /// Corrupt chunks, quarantined now or before.
    pub corrupt: Vec<ChunkId>,
}

/// What one call of [`Store::scrub_segment`] did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SegmentScrubbed {
    /// Where to go on; `None`: the end was reached.
    pub next: Option<Mark>,
    /// Bytes read.
    pub bytes: u64,
    /// Whether damage was found that was not known.
    pub damaged: bool,
}

/// Chunks looked up at once.
const PAGE: usize = 64;

impl Store {
    /// Verifies chunks in the order of their ids, from behind `after` on, until about
    /// `budget_bytes` are read (at least one chunk). The caller sets the pace.
    pub async fn scrub(&self, after: Option<ChunkId>, budget_bytes: u64) -> Result<Scrubbed, Error> {
        let mut done = Scrubbed { next: after, ..Scrubbed::default() };
        loop {
            let mut page = Vec::new();
            self.index.list(done.next, &mut |id, live| {
                page.push((id, live.header.frames(), live.header.len));
                if page.len() < PAGE { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
            if page.is_empty() {
                done.next = None;
                return Ok(done);
            }
            for (id, frames, len) in page {
                let frames = if planted(Bug::ScrubBlind) { 0..0 } else { 0..frames };
                match self.read_from(Source::Device, id, frames).await {
                    Ok(_) => {}
                    Err(Error::Corrupt { .. }) => done.corrupt.push(id),
                    // Removed meanwhile.
                    Err(Error::NotFound { .. }) => {}
                    Err(e) => return Err(e),
                }
                done.next = Some(id);
                done.chunks += 1;
                done.bytes += u64::from(len);
                if done.bytes >= budget_bytes {
                    return Ok(done);
                }
            }
        }
    }

    /// Verifies all that [`Store::scrub`] does not in the segments from `mark` on, about `budget` bytes of one at
    /// most. One that is damaged is closed and cleaned next: what the index knows of it is written anew elsewhere.
    /// Behind the last one, what lies beside the segments and only a start would read.
    pub async fn scrub_segment(&self, mark: Mark, budget: u64) -> Result<SegmentScrubbed, Error> {
        if planted(Bug::ScrubBlind) {
            return Ok(SegmentScrubbed::default());
        }
        let is_served = |place, tag: &Bytes| self.is_served(place, tag);
        match self.journal.verify(mark, budget, RawBodies::Except(&is_served)).await {
            Ok(Verified { bytes, next: Some(next) }) => {
                Ok(SegmentScrubbed { next: Some(next), bytes, damaged: false })
            }
            Ok(Verified { next: None, .. }) => {
                Ok(SegmentScrubbed { damaged: self.scrub_beside().await?, ..SegmentScrubbed::default() })
            }
            Err(benteng_journal::Error::Damaged { segment, offset, why }) => {
                let damaged = self.rotten().insert(segment);
                if damaged {
                    probe("chunk_segment_damage_found");
                    tracing::error!(
                        segment = segment.0,
                        offset,
                        why,
                        "a segment of chunks is damaged; it is cleaned"
                    );
                }
                let (_, _, full) = self.reserve.last();
                if segment == self.journal.newest() && !full {
                    self.close_segment().await?;
                }
                Ok(SegmentScrubbed { next: Some(Mark::behind(segment.0)), bytes: 0, damaged })
            }
            Err(e) => Err(e.into()),
        }
    }

    /// Whether a record holds a chunk in use, against which nothing is known. Rot in any other harms no reader, but
    /// its segment would be recycled, and new chunks written to the same sectors.
    fn is_served(&self, place: Place, tag: &Bytes) -> bool {
        ChunkHeader::decode(tag).is_some_and(|ChunkHeader { id, .. }| {
            !self.index.is_quarantined(id) && self.index.live(id).is_ok_and(|live| live.place == place)
        })
    }

    /// Verifies the store's id and the watermark (J7), and writes anew what is damaged: both are known. Says whether
    /// there was damage.
    async fn scrub_beside(&self) -> Result<bool, Error> {
        let mut damaged = false;
        if !self.identity.is_sound().await? {
            damaged = true;
            tracing::error!(store = %self.id().0, "the file with the store's id is damaged; it is written anew");
            self.identity.write().await?;
        }
        match self.journal.verify_watermark().await {
            Ok(()) => {}
            Err(benteng_journal::Error::Damaged { why, .. }) => {
                damaged = true;
                tracing::error!(why, "the watermark of the chunks' journal is damaged; it is written anew");
                let (_, _, full) = self.reserve.last();
                if !full {
                    self.close_segment().await?;
                }
            }
            Err(e) => return Err(e.into()),
        }
        if damaged {
            probe("chunk_store_mended_beside");
        }
        Ok(damaged)
    }

    /// Ends the segment that is written to, so that it can be cleaned.
    async fn close_segment(&self) -> Result<(), Error> {
        let fresh = self.journal.roll().await?;
        // Behind it everything that was submitted before is indexed; what comes later lies in the fresh one.
        self.pipeline.run(Work::Bury(Vec::new())).await?;
        self.index.apply(Vec::new(), fresh, None).await.map(drop)
    }

    fn rotten(&self) -> MutexGuard<'_, BTreeSet<SegmentNo>> {
        self.rotten.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Segments that are damaged and still there.
    pub(crate) fn damaged_segments(&self) -> BTreeSet<SegmentNo> {
        self.rotten().clone()
    }

    pub(crate) fn segment_is_gone(&self, number: SegmentNo) {
        self.rotten().remove(&number);
    }

    /// Bytes that a whole pass reads: all that was written to the segments, removed chunks included.
    pub fn written(&self) -> u64 {
        self.journal.segments().iter().map(|segment| segment.end).sum()
    }

    /// How many segments are known to be damaged.
    pub fn segments_damaged(&self) -> u64 {
        self.rotten().len() as u64
    }
}
