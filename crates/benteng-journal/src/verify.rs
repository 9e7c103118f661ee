//! All durable bytes of a journal, read again and held against their checksums (I4): a stretch at a time, so that
//! whoever calls sets the pace.

use benteng_host::Source;
use bytes::Bytes;

use crate::base::Closed;
use crate::error::Error;
use crate::read::UNSOUND;
use crate::record::{Place, SegmentNo};
use crate::scan::{JUMP, Step, Walk};
use crate::segment::{HEADER_BYTES, USED};
use crate::table::Table;
use crate::watermark::Watermark;

/// No checksum covers padding, and no start minds it: but the device beneath it has begun to fail.
const NOT_BLANK: &str = "padding is not the zeros that were written";

/// What [`Journal::verify`] makes of raw bodies.
#[derive(Clone, Copy)]
pub enum RawBodies<'a> {
    /// They are read as well.
    Read,
    /// But for those of which this says, by place and tag, that their reader verifies them.
    Except(&'a (dyn Fn(Place, &Bytes) -> bool + Sync)),
}

/// How far a verification has come; it begins with the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Mark {
    /// The last segment that was read to its end.
    behind: SegmentNo,
    /// The next one, if a part of it was read.
    within: Option<Within>,
    /// The newest segment at the first call, and the last one to be read: the writer may be faster for ever.
    last: Option<SegmentNo>,
}

/// Where a walk through a segment goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Within {
    segment: SegmentNo,
    offset: u64,
    record: u64,
}

impl Mark {
    /// Behind the segment of this number.
    pub fn behind(segment: u64) -> Mark {
        Mark { behind: SegmentNo(segment), ..Mark::default() }
    }

    /// Number of the last segment that was read to its end; 0: none was.
    pub fn segment(self) -> u64 {
        self.behind.0
    }
}

/// What one call of [`Journal::verify`] has read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Verified {
    /// Bytes read.
    pub bytes: u64,
    /// Where to go on; `None`: the end was reached.
    pub next: Option<Mark>,
}

impl Table {
    /// See [`crate::Journal::verify`].
    pub(crate) async fn verify(
        &self,
        mark: Mark,
        budget: u64,
        raw: RawBodies<'_>,
    ) -> Result<Verified, Error> {
        let last = mark.last.unwrap_or_else(|| self.newest());
        // Held to the end: its file is not recycled under this read.
        let Some(segment) = self.behind(mark.behind).filter(|segment| segment.number <= last) else {
            return Ok(Verified::default());
        };
        let mut reading = self.reading(segment.extent().0, mark).await?;
        let bytes = reading.stretch(budget, raw).await?;
        let Reading { number, walk, has_ended } = reading;
        let within = Within { segment: number, offset: walk.at(), record: walk.number() };
        let (behind, within) = if has_ended { (number, None) } else { (mark.behind, Some(within)) };
        Ok(Verified { bytes, next: Some(Mark { behind, within, last: Some(last) }) })
    }

    /// Begins to read a segment, live or released; at `mark` if that lies in it.
    pub(crate) async fn reading(
        &self,
        Closed { number, end, .. }: Closed,
        mark: Mark,
    ) -> Result<Reading, Error> {
        // Opened anew: the header may have rotted since it was read.
        let reader = self.open(number, Source::Device).await.map_err(|e| e.or_damaged(number, 0))?;
        let (offset, record) = match mark.within {
            Some(within) if within.segment == number => (within.offset, within.record),
            _ => (HEADER_BYTES, 0),
        };
        Ok(Reading {
            number,
            walk: Walk::new(reader.file, reader.life, offset, record, end),
            has_ended: false,
        })
    }

    /// Holds the watermark beside the segments against its checksum.
    pub(crate) async fn verify_watermark(&self) -> Result<(), Error> {
        let loaded = Watermark::load(&*self.disk, &self.dir, self.store, &*self.cipher).await;
        loaded.map(drop).map_err(|e| e.or_damaged(SegmentNo(0), 0))
    }
}

/// The verification of one segment, with what it has read ahead.
pub(crate) struct Reading {
    number: SegmentNo,
    walk: Walk,
    pub(crate) has_ended: bool,
}

impl Reading {
    /// As [`Walk::with_ahead`].
    pub(crate) fn with_ahead(self, bytes: u64) -> Reading {
        Reading { walk: self.walk.with_ahead(bytes), ..self }
    }

    /// Goes on for about `budget` bytes, and says how many they were. Errors: `Damaged`, `Io`.
    pub(crate) async fn stretch(&mut self, budget: u64, raw: RawBodies<'_>) -> Result<u64, Error> {
        let (number, walk, mut bytes) = (self.number, &mut self.walk, 0);
        if walk.number() == 0 {
            bytes = HEADER_BYTES;
            let blank = walk.is_blank(USED as u64..HEADER_BYTES).await;
            if !blank.map_err(|e| Error::Io(e).or_damaged(number, 0))? {
                return Err(Error::damaged(number, 0, NOT_BLANK));
            }
        }
        loop {
            let at = walk.at();
            let unread = |e| Error::Io(e).or_damaged(number, at);
            match walk.next().await.map_err(unread)? {
                Step::End => {
                    self.has_ended = true;
                    return Ok(bytes);
                }
                Step::Bad(why) => return Err(Error::damaged(number, walk.at(), why)),
                Step::Record(found) => {
                    let (stored, body) = (found.header.stored_len(), u64::from(found.header.body_len));
                    if let RawBodies::Except(is_theirs) = raw
                        && !found.header.is_sealed()
                        && is_theirs(found.header.place(number, found.offset), &found.tag)
                    {
                        bytes += if body > JUMP { stored - body } else { stored };
                    } else if walk.is_sound(&found).await.map_err(unread)? {
                        bytes += stored;
                    } else {
                        return Err(Error::damaged(number, found.offset, UNSOUND));
                    }
                    let padding = found.offset + found.header.body_at() as u64 + body..found.end();
                    if !walk.is_blank(padding).await.map_err(unread)? {
                        return Err(Error::damaged(number, found.offset, NOT_BLANK));
                    }
                }
            }
            // At least one record, or it would never end.
            if bytes >= budget {
                return Ok(bytes);
            }
        }
    }
}
