//! Gives dead bytes back: copies what lives out of a segment, and releases it. Order (O6):
//! room first, copy, fsync, read back, switch the index, and only when nothing lives in
//! the segment any more and the index is flushed, release it. A crash anywhere leaves every chunk readable.

use std::collections::BTreeSet;

use benteng_host::planted::{Bug, planted};
use benteng_host::probe;
use benteng_journal::{Release, Replayed, SegmentNo};
use benteng_meta::ids::ChunkId;

use crate::error::Error;
use crate::index::{Change, Entry};
use crate::open::changes_of;
use crate::pipeline::Work;
use crate::store::Store;
use crate::tomb::Grave;
use crate::walk::{LOOKUPS_AT_ONCE, Walk};

/// Copies under way at once: enough to share an fsync, little memory.
const COPIES_AT_ONCE: usize = 4;
/// Tombstones that are written again in one batch of the index; appends wait behind it.
const TOMBSTONES_AT_ONCE: usize = 512;

/// What one call of [`Store::clean`] did.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cleaned {
    /// The segment that was cleaned; `None`: none is worth it.
    pub segment: Option<SegmentNo>,
    /// Live bytes copied.
    pub copied_bytes: u64,
    /// Bytes of the segment given back; 0 if it had to stay.
    pub released_bytes: u64,
    /// Corrupt chunks that keep the segment from being released until they are repaired
    /// (appended again) or removed.
    pub corrupt: Vec<ChunkId>,
}

impl Store {
    /// Cleans the segment most worth it (see `worth`), if there is one. One call runs at a time.
    ///
    /// Errors: `Full` if there is no room even for the copies; nothing has changed.
    /// Cancellation: safe; the copies made so far count.
    pub async fn clean(&self) -> Result<Cleaned, Error> {
        let _one = self.cleaning.acquire().await.map_err(|_| Error::Stopped)?;
        let space = self.reserve.look().await?;
        let Some((segment, live_bytes)) = self.worth_cleaning(space.free).await? else {
            return Ok(Cleaned::default());
        };
        if live_bytes > 0 && space.free < live_bytes {
            return Err(Error::Full { free: space.free, total: space.total });
        }
        let mut cleaned = Cleaned { segment: Some(segment.number), ..Cleaned::default() };
        let mut under_way = Vec::new();
        for id in self.living_in(segment.number).await? {
            under_way.extend(self.copy_out(id, segment.number, &mut cleaned).await?);
            if under_way.len() >= COPIES_AT_ONCE {
                settle(&mut under_way).await?;
            }
        }
        settle(&mut under_way).await?;
        let (mut tombs, mut removed, mut evicted) = (Vec::new(), Vec::new(), Vec::new());
        let is_needed = self.need();
        self.tombs_of(BTreeSet::from([segment.number]), |id, tomb| {
            tombs.push(id);
            match tomb.grave {
                _ if !is_needed(&tomb) => {}
                Grave::Removed => removed.push(id),
                Grave::Evicted => evicted.push(id),
            }
        })
        .await?;
        for ids in removed.chunks(TOMBSTONES_AT_ONCE) {
            self.pipeline.run(Work::Bury(ids.to_vec())).await?;
        }
        for ids in evicted.chunks(TOMBSTONES_AT_ONCE) {
            self.evict_again(ids.to_vec()).await?;
        }
        self.copy_hidden(segment.number, &mut cleaned).await?;
        probe("chunk_segment_copied_out");
        if self.index.uses(|uses| uses.chunks_in(segment.number)) > 0 {
            // Corrupt ones: their repair or removal frees the segment.
            return Ok(cleaned);
        }
        // J5: what the index learned from this segment is durable before the segment goes.
        // Else an older index, after a crash, shows chunks whose tombstones went with it.
        if !planted(Bug::ReleasedBeforeFlush) {
            self.kv.flush().await?;
        }
        self.journal.release(Release::Segment(segment.number)).await?;
        self.segment_is_gone(segment.number);
        self.forget_tombs(segment.number, &tombs).await?;
        cleaned.released_bytes = segment.bytes;
        metrics::counter!("benteng_chunks_cleaned_bytes_total").increment(segment.bytes);
        Ok(cleaned)
    }

    /// The chunks that must be copied out of a segment.
    async fn living_in(&self, number: SegmentNo) -> Result<Vec<ChunkId>, Error> {
        let mut changes = Vec::new();
        let mut visit = |record: Replayed| {
            changes.extend(changes_of(&record).unwrap_or_default());
            Ok(())
        };
        // Where nothing lives, as a rule, there is nothing to find.
        if self.index.uses(|uses| uses.chunks_in(number)) > 0 {
            // Chunks behind damaged or unreadable headers are found through the index afterwards.
            match self.journal.scan(number, &mut visit).await {
                Ok(_) | Err(benteng_journal::Error::Damaged { .. }) => {}
                Err(benteng_journal::Error::Io(e)) if e.is_unreadable() => {}
                Err(e) => return Err(e.into()),
            }
        }
        let mut living = Vec::new();
        for (n, change) in (1_usize..).zip(changes) {
            if n.is_multiple_of(LOOKUPS_AT_ONCE) {
                tokio::task::yield_now().await;
            }
            match change {
                Change::Chunk(place, header) | Change::Copy(place, header, _) => {
                    if let Some(Entry::Live(entry)) = self.index.get(header.id)?
                        && entry.place == place
                    {
                        living.push(header.id);
                    }
                }
                Change::Bury(..) | Change::Evict(..) => {}
            }
        }
        Ok(living)
    }

    /// Writes tombstones of evicted chunks again, but for those that have come back.
    async fn evict_again(&self, ids: Vec<ChunkId>) -> Result<(), Error> {
        // Whoever brings one back waits, or is through: a tombstone behind its record would hide it.
        let _alone = self.returning.write().await;
        let mut still = Vec::with_capacity(ids.len());
        for id in ids {
            if matches!(self.index.get(id)?, Some(Entry::Buried(tomb)) if tomb.grave == Grave::Evicted) {
                still.push(id);
            }
        }
        self.pipeline.run(Work::Evict(still)).await.map(drop)
    }

    /// Copies chunks whose record header is damaged: the index still knows their place.
    async fn copy_hidden(&self, from: SegmentNo, cleaned: &mut Cleaned) -> Result<(), Error> {
        if self.index.uses(|uses| uses.chunks_in(from)) <= cleaned.corrupt.len() as u64 {
            return Ok(());
        }
        let mut walk = Walk::default();
        while let Some(page) = walk.chunks(self).await? {
            for (id, live) in page {
                if live.place.segment == from && !cleaned.corrupt.contains(&id) {
                    let answer = self.copy_out(id, from, cleaned).await?;
                    settle(&mut answer.into_iter().collect()).await?;
                }
            }
        }
        Ok(())
    }

    /// Starts the copy of a chunk that lies in `from`.
    async fn copy_out(
        &self,
        id: ChunkId,
        from: SegmentNo,
        cleaned: &mut Cleaned,
    ) -> Result<Option<Answer>, Error> {
        let Some(Entry::Live(live)) = self.index.get(id)? else { return Ok(None) };
        if live.place.segment != from {
            return Ok(None);
        }
        // Its checksums may be good, and a copy would end its quarantine.
        if self.index.is_quarantined(id) {
            cleaned.corrupt.push(id);
            return Ok(None);
        }
        let frames = live.header.frames();
        match self.read(id, 0..frames).await {
            Ok(bytes) => {
                cleaned.copied_bytes += live.place.stored_len();
                let work = Work::Copy(live.header, vec![bytes], live.place);
                Ok(Some(self.pipeline.enqueue(work).await?))
            }
            Err(Error::Corrupt { .. }) => {
                cleaned.corrupt.push(id);
                Ok(None)
            }
            // Removed meanwhile.
            Err(Error::NotFound { .. }) => Ok(None),
            Err(e) => Err(e),
        }
    }
}

type Answer = tokio::sync::oneshot::Receiver<Result<crate::index::Outcome, Error>>;

/// Waits for copies; one that was removed meanwhile is no error.
async fn settle(under_way: &mut Vec<Answer>) -> Result<(), Error> {
    for answer in under_way.drain(..) {
        answer.await.map_err(|_| Error::Stopped)??;
    }
    Ok(())
}
