//! Which tombstones are still needed. There may be millions, in the order of their ids: they are walked page by page, and
//! only for the sake of a segment that has some.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{MutexGuard, PoisonError};

use benteng_journal::SegmentNo;
use benteng_meta::ids::ChunkId;

use crate::error::Error;
use crate::store::Store;
use crate::tomb::Tomb;
use crate::walk::Walk;

impl Store {
    /// Visits the tombstones of `segments` without which records elsewhere would come back to life in a rebuilt index.
    /// Of the index, not of the records: one behind a damaged header must not be lost with it.
    pub(crate) async fn needed_tombs(
        &self,
        segments: &BTreeSet<SegmentNo>,
        mut visit: impl FnMut(ChunkId, Tomb),
    ) -> Result<(), Error> {
        if self.index.uses(|uses| segments.iter().all(|segment| uses.tombs_in(*segment) == 0)) {
            return Ok(());
        }
        let lives = self.liveness();
        let mut walk = Walk::default();
        while let Some(page) = walk.tombs(self).await? {
            for (id, tomb) in page {
                if segments.contains(&tomb.at)
                    && tomb.dead_in.iter().any(|one| *one != tomb.at && lives(*one))
                {
                    visit(id, tomb);
                }
            }
        }
        Ok(())
    }

    /// How many each of these sealed segments has of them. Counted once between two releases.
    pub(crate) async fn count_needed_tombs(
        &self,
        mut segments: BTreeSet<SegmentNo>,
    ) -> Result<BTreeMap<SegmentNo, u64>, Error> {
        let mut counts = self.counted().clone();
        segments.retain(|segment| !counts.contains_key(segment));
        counts.extend(segments.iter().map(|segment| (*segment, 0)));
        self.needed_tombs(&segments, |_, tomb| *counts.entry(tomb.at).or_default() += 1).await?;
        self.counted().clone_from(&counts);
        Ok(counts)
    }

    /// After a release: forgets the tombstones whose segments have gone.
    pub(crate) async fn forget_tombs(&self) -> Result<(), Error> {
        self.counted().clear();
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
