//! Which segment to clean: the sealed one with the most dead bytes, if they are a quarter of it and nothing has died in
//! it for a while, or three quarters have been dead for as long; any that gives room when the device is under its reserve. A damaged
//! one before all others, also if a corrupt chunk will keep it: its sound ones must not wait there for a repair that may never come.
//!
//! What is written together often dies together: copying the living out of a segment that is dying is work for nothing
//! (M. Rosenblum and J. K. Ousterhout, "The Design and Implementation of a Log-Structured File System", 1992, §3.5).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::PoisonError;

use benteng_host::Mono;
use benteng_journal::{SegmentInfo, SegmentNo};

use crate::error::Error;
use crate::index::Entry;
use crate::store::Store;

/// Share of dead bytes, in percent, from which on further deaths put a segment's cleaning off no more: little is left to copy.
const MOSTLY: u64 = 75;
/// Share of a segment, in percent, that its cleaning must give back even under the reserve.
const GAIN_MIN: u64 = 1;
/// Bytes of a tombstone alone in its record; together they take less.
const TOMBSTONE: u64 = 96;

/// Live bytes of a segment as they were seen last, and since when it waits to be cleaned.
pub(crate) struct Seen {
    live: u64,
    since: Mono,
}

impl Store {
    /// Segments that have waited for [`crate::StoreOptions::settles`], and those in which nothing is left to die.
    fn settled(&self, segments: &[SegmentInfo]) -> BTreeSet<SegmentNo> {
        let now = self.clock.now();
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        let before = std::mem::take(&mut *seen);
        for segment in segments.iter().filter(|segment| segment.sealed) {
            let live = self.index.uses(|uses| uses.bytes(segment.number));
            let was_mostly_dead =
                |seen: &Seen| seen.live * 100 <= (segment.end - segment.first) * (100 - MOSTLY);
            let waits = before.get(&segment.number).filter(|seen| seen.live == live || was_mostly_dead(seen));
            let since = waits.map_or(now, |seen| seen.since);
            seen.insert(segment.number, Seen { live, since });
        }
        let quiet = |seen: &Seen| seen.live == 0 || now.since(seen.since) >= self.options.settles;
        seen.iter().filter(|(_, seen)| quiet(seen)).map(|(number, _)| *number).collect()
    }

    /// The segment to clean, and the bytes in it that must be copied, at most.
    pub(crate) async fn worth_cleaning(&self, free: u64) -> Result<Option<(SegmentInfo, u64)>, Error> {
        let (_, _, pressed) = self.reserve.last();
        // Corrupt chunks cannot be copied: their segments are not released before their repair.
        let mut corrupt = BTreeMap::<SegmentNo, u64>::new();
        for id in self.index.quarantined() {
            if let Some(Entry::Live(live)) = self.index.get(id)? {
                *corrupt.entry(live.place.segment).or_default() += 1;
            }
        }
        let segments = self.journal.segments();
        let reaches = self.index.reaches();
        let settled = self.settled(&segments);
        let damaged = self.damaged_segments();
        let rated = |segment: SegmentInfo, tombstones: u64| {
            // Not before all of its records are indexed: an unindexed chunk would look dead.
            if !segment.sealed || segment.number >= reaches {
                return None;
            }
            let live = self.index.uses(|uses| uses.bytes(segment.number)) + tombstones * TOMBSTONE;
            let (used, dead) =
                (segment.end - segment.first, (segment.end - segment.first).saturating_sub(live));
            if let Some(corrupt) = corrupt.get(&segment.number) {
                let has_sound = self.index.uses(|uses| uses.chunks_in(segment.number)) > *corrupt;
                // This gives no room back.
                return (has_sound && !pressed && live < free).then_some((segment, live, (true, dead)));
            }
            // Copies would lie beside as much overhead again, and be copied for its sake without end.
            let gains = live == 0 || dead > segment.overhead + used * GAIN_MIN / 100;
            let worth = (pressed && gains)
                || (settled.contains(&segment.number) && dead * 100 >= used * self.options.clean_percent);
            // A damaged one goes first, whatever lives in it: a start that replays it would lose some of that.
            let rank = (damaged.contains(&segment.number) && live < free, dead);
            ((worth && dead > 0) || rank.0).then_some((segment, live, rank))
        };
        let best = |tombstones: &dyn Fn(SegmentNo) -> u64| {
            let candidates =
                segments.iter().filter_map(|segment| rated(*segment, tombstones(segment.number)));
            candidates.max_by_key(|(_, _, rank)| *rank).map(|(segment, live, _)| (segment, live))
        };
        // Tombstones are many. They are not looked at while a segment is worth it even if all of its own are needed, nor
        // for one that is not even if none is.
        let surely = best(&|segment| self.index.uses(|uses| uses.tombs_in(segment)));
        if surely.is_some_and(|(_, live)| live <= free) {
            return Ok(surely);
        }
        let maybe = segments
            .iter()
            .filter(|segment| rated(**segment, 0).is_some())
            .map(|segment| segment.number)
            .collect();
        let needed = self.count_needed_tombs(maybe).await?;
        Ok(best(&|segment| needed.get(&segment).copied().unwrap_or(0)))
    }
}
