//! The writer gives segments up: durably, before their files go (J5).

use benteng_host::Cache;

use super::Writer;
use crate::base::encode_release;
use crate::begin::Ground;
use crate::encode::Stored;
use crate::error::Error;
use crate::options::ReleaseOrder;
use crate::record::{SegmentNo, own};

/// Segments that one release record names at most: it must fit the control room.
const RELEASED_PER_RECORD: usize = 64;

/// Which segments a caller no longer needs.
pub(crate) enum SegmentsToRelease {
    Before(SegmentNo),
    One(SegmentNo),
}

impl SegmentsToRelease {
    fn number(&self) -> SegmentNo {
        match self {
            SegmentsToRelease::Before(number) | SegmentsToRelease::One(number) => *number,
        }
    }
}

impl Writer {
    /// Begins a new segment if this one is full: where nothing is appended, nothing else would.
    pub(super) async fn make_room_to_release(&mut self) {
        if !self.has_room_to_release(&[SegmentNo(0); RELEASED_PER_RECORD]) {
            // On a full device a short record may fit all the same; else the release says so.
            let _ = self.try_roll(0).await;
        }
    }

    /// Releases segments: a record first, and its claim; only then their files go (J5).
    pub(super) async fn release(&mut self) {
        let wanted = std::mem::take(&mut self.work.releases);
        let mut released: Vec<SegmentNo> = Vec::new();
        let mut answers = Vec::new();
        for (what, done) in wanted {
            let answer = self.releasable(&what).map(|numbers| released.extend(numbers));
            answers.push((answer, done));
        }
        released.sort_unstable();
        released.dedup();
        for numbers in released.chunks(RELEASED_PER_RECORD) {
            if !self.write_release(numbers).await {
                let busy = || Error::Io(no_room(&self.ground));
                answers.iter_mut().for_each(|(answer, _)| *answer = Err(busy()));
                break;
            }
            numbers.iter().for_each(|number| self.table.release(*number, &self.ground.spares.errands));
        }
        for (answer, done) in answers {
            let _ = done.send(answer);
        }
    }

    fn releasable(&self, what: &SegmentsToRelease) -> Result<Vec<SegmentNo>, Error> {
        let active = self.active.number;
        match (*what).number() {
            number if number > active => {
                Err(Error::refused(format!("to release up to segment {number}: the newest is {active}")))
            }
            number => match (what, self.ground.options.release) {
                (SegmentsToRelease::Before(_), _) => {
                    Ok(self.table.all().iter().map(|s| s.number).filter(|n| *n < number).collect())
                }
                (SegmentsToRelease::One(_), ReleaseOrder::OldestFirst) => Err(Error::refused(format!(
                    "to release segment {number} alone: the oldest go first (J5)"
                ))),
                (SegmentsToRelease::One(_), ReleaseOrder::Any) if number == active => {
                    Err(Error::refused(format!("to release segment {number}: it is still written to")))
                }
                // One that is gone already was released before.
                (SegmentsToRelease::One(_), ReleaseOrder::Any) => {
                    Ok(self.table.get(number).map(|s| s.number).into_iter().collect())
                }
            },
        }
    }

    fn has_room_to_release(&self, numbers: &[SegmentNo]) -> bool {
        let encoder = self.active.encoder(self.active.position());
        let record = encoder.measure(&[], &Stored::Seal(&encode_release(numbers)));
        encoder.offset + record + encoder.measure(&[], &Stored::Empty) <= self.active.limit
    }

    /// Whether the release is durable and claimed; `false`: no room for its record.
    async fn write_release(&mut self, numbers: &[SegmentNo]) -> bool {
        if !self.has_room_to_release(numbers) {
            return false;
        }
        let claim = self.active.position();
        let mut encoder = self.active.encoder(claim);
        encoder.push(own::RELEASE, 0, &[], &Stored::Seal(&encode_release(numbers)));
        let (parts, next) = encoder.finish();
        self.write(parts, next, Cache::Keep).await;
        self.stats.wrote(next.0 - claim.offset, 0);
        self.complete_claimed(claim);
        self.write_claim().await;
        true
    }
}

fn no_room(ground: &Ground) -> benteng_host::Error {
    let full = std::io::Error::from(std::io::ErrorKind::StorageFull);
    benteng_host::Error::new("release", ground.dir.display(), full)
}
