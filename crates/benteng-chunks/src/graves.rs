//! Which tombstones are still needed. There may be millions, in the order of their ids: those of a segment are found by
//! its records, or by a walk through all where that is shorter or the records are damaged.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{MutexGuard, PoisonError};

use benteng_journal::{Replayed, SegmentNo};
use benteng_meta::ids::ChunkId;

use crate::error::Error;
use crate::index::{Change, Entry};
use crate::open::changes_of;
use crate::store::Store;
use crate::tomb::Tomb;
use crate::walk::{LOOKUPS_AT_ONCE, Walk};

/// A row of a walk takes about as long as so many bytes of a segment.
const BYTES_A_ROW: u64 = 1024;

impl Store {
    /// Visits the tombstones of sealed `segments`, each once.
    pub(crate) async fn tombs_of(
        &self,
        mut segments: BTreeSet<SegmentNo>,
        mut visit: impl FnMut(ChunkId, Tomb),
    ) -> Result<(), Error> {
        let all: u64 = self.index.uses(|uses| {
            segments.retain(|segment| uses.tombs_in(*segment) > 0);
            uses.tombs.values().sum()
        });
        if all * BYTES_A_ROW > segments.len() as u64 * self.options.segment_bytes {
            for segment in segments.clone() {
                // One behind a damaged header must not be lost with it.
                let Some(ids) = self.recorded_in(segment).await else { break };
                for page in ids.chunks(LOOKUPS_AT_ONCE) {
                    self.lying_in(segment, page)?.into_iter().for_each(|(id, tomb)| visit(id, tomb));
                    tokio::task::yield_now().await;
                }
                segments.remove(&segment);
            }
        }
        let mut walk = Walk::default();
        while !segments.is_empty()
            && let Some(page) = walk.tombs(self).await?
        {
            page.into_iter()
                .filter(|(_, tomb)| segments.contains(&tomb.at))
                .for_each(|(id, tomb)| visit(id, tomb));
        }
        Ok(())
    }

    /// The ids that the records of `segment` bury, in order; `None` unless all of them could be read.
    async fn recorded_in(&self, segment: SegmentNo) -> Option<Vec<ChunkId>> {
        let (mut ids, mut understood) = (Vec::new(), true);
        let mut visit = |record: Replayed| {
            let changes = changes_of(&record);
            understood &= changes.is_some();
            ids.extend(changes.into_iter().flatten().filter_map(|change| match change {
                Change::Bury(_, id) | Change::Evict(_, id) => Some(id),
                Change::Chunk(..) | Change::Copy(..) => None,
            }));
            Ok(())
        };
        // What is wrong with the segment is told by its last reading.
        let damaged = self.journal.scan(segment, &mut visit).await.ok()?;
        ids.sort_unstable();
        ids.dedup();
        (understood && damaged.is_empty()).then_some(ids)
    }

    /// Those of `ids` whose newest tombstone lies in `segment`.
    fn lying_in(&self, segment: SegmentNo, ids: &[ChunkId]) -> Result<Vec<(ChunkId, Tomb)>, Error> {
        let mut found = Vec::new();
        for &id in ids {
            if let Some(Entry::Buried(tomb)) = self.index.get(id)?
                && tomb.at == segment
            {
                found.push((id, tomb));
            }
        }
        Ok(found)
    }

    /// Tells whether records elsewhere would come back to life in a rebuilt index without a tombstone.
    pub(crate) fn need(&self) -> impl Fn(&Tomb) -> bool + use<> {
        let lives = self.liveness();
        move |tomb| tomb.dead_in.iter().any(|one| *one != tomb.at && lives(*one))
    }

    /// How many that are needed each of these sealed segments has. Counted once between two releases.
    pub(crate) async fn count_needed_tombs(
        &self,
        mut segments: BTreeSet<SegmentNo>,
    ) -> Result<BTreeMap<SegmentNo, u64>, Error> {
        let mut counts = self.counted().clone();
        segments.retain(|segment| !counts.contains_key(segment));
        counts.extend(segments.iter().map(|segment| (*segment, 0)));
        let is_needed = self.need();
        self.tombs_of(segments, |_, tomb| *counts.entry(tomb.at).or_default() += u64::from(is_needed(&tomb)))
            .await?;
        self.counted().clone_from(&counts);
        Ok(counts)
    }

    /// After the release of `segment`: forgets those of its tombstones, `ids`, that were not written again.
    pub(crate) async fn forget_tombs(&self, segment: SegmentNo, ids: &[ChunkId]) -> Result<(), Error> {
        self.counted().clear();
        for page in ids.chunks(LOOKUPS_AT_ONCE) {
            let left: Vec<ChunkId> = self.lying_in(segment, page)?.into_iter().map(|(id, _)| id).collect();
            if !left.is_empty() {
                self.index.forget(&left).await?;
            }
            tokio::task::yield_now().await;
        }
        self.index.forgotten(&BTreeSet::from([segment]));
        self.forget_leftovers().await
    }

    /// The same for segments whose cleaning was cut off behind their release.
    async fn forget_leftovers(&self) -> Result<(), Error> {
        let lives = self.liveness();
        let gone: BTreeSet<SegmentNo> =
            self.index.uses(|uses| uses.tombs.keys().copied().filter(|one| !lives(*one)).collect());
        if gone.is_empty() {
            return Ok(());
        }
        let mut walk = Walk::default();
        while let Some(page) = walk.tombs(self).await? {
            let ids: Vec<ChunkId> =
                page.into_iter().filter(|(_, tomb)| gone.contains(&tomb.at)).map(|(id, _)| id).collect();
            if !ids.is_empty() {
                self.index.forget(&ids).await?;
            }
        }
        self.index.forgotten(&gone);
        Ok(())
    }

    /// Tells whether a segment lives, also one that is begun later. Only who cleans releases any.
    fn liveness(&self) -> impl Fn(SegmentNo) -> bool + use<> {
        let live: BTreeSet<SegmentNo> =
            self.journal.segments().iter().map(|segment| segment.number).collect();
        move |segment| live.contains(&segment) || live.last().is_none_or(|newest| segment > *newest)
    }

    fn counted(&self) -> MutexGuard<'_, BTreeMap<SegmentNo, u64>> {
        self.tombs_counted.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
