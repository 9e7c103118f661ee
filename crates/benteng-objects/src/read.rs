//! The read path: an object's range -> pieces, each from a good copy (`source`) -> stream.

use std::ops::Range;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use benteng_host::{Fut, Mono};
use benteng_keys::{Dek, Opener, PartLayout};
use benteng_meta::PartRow;
use benteng_meta::ids::*;
use bytes::Bytes;

use crate::ahead::Ahead;
use crate::budget::Permit;
use crate::core::Core;
use crate::floors::Floor;
use crate::source::{Fetched, Want, fetch, plain};
use crate::{BodyOut, Error, Result};

/// A part of an object, and which of its bytes are read.
pub(crate) struct Segment {
    pub(crate) number: PartNumber,
    pub(crate) row: PartRow,
    pub(crate) range: Range<u64>,
}

/// Who takes the bytes of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Consumer {
    /// A copy. Nothing is read ahead: it takes room for writing between two pieces.
    Writer,
    /// Other work of this node. Pieces are read ahead while there is room to spare.
    Node,
    /// A connection, in which a piece waits as long as the client likes. Read ahead as for the node; but pieces are
    /// counted until they are dropped, and while too many are out they are single frames (I7).
    Client,
}

/// A piece with its room among the reads, and its share of what clients may hold if it needs one.
struct Arrived {
    want: Want,
    fetched: Fetched,
    _permit: Permit,
    share: Option<Permit>,
}

/// A read under way. It holds its floor until it is dropped (O5).
pub(crate) struct Reading {
    core: Arc<Core>,
    reader: Origin,
    _floor: Arc<Floor>,
    expires: Mono,
    consumer: Consumer,
    /// What is left of a piece that was split; it comes before `wants`.
    rest: Option<Want>,
    wants: Box<dyn Iterator<Item = Want> + Send>,
    ahead: Ahead<Arrived>,
    /// Fetched before the answer began.
    first: Option<Bytes>,
    /// How long the next piece may wait for room. Under overload new reads are refused, and none is broken off.
    wait: Duration,
}

impl Reading {
    /// Reads `segments` of `blob` in order.
    ///
    /// Errors: `Unavailable` if this gateway does not live.
    pub(crate) fn new(
        core: &Arc<Core>,
        floor: Arc<Floor>,
        blob: BlobId,
        dek: &Dek,
        segments: Vec<Segment>,
        consumer: Consumer,
    ) -> Result<Reading> {
        let reader = core.gateway.origin()?;
        let dek = dek.clone();
        let wants = segments.into_iter().flat_map(move |Segment { number, row, range }| {
            let key = dek.part_key(number, row.attempt, &row.salt);
            let opener = Arc::new(Opener::new(key, blob, number, row.attempt, row.size));
            PartLayout::new(row.size).pieces(range).map(move |piece| {
                let chunk = ChunkId { blob, part: number, attempt: row.attempt, sequence: piece.sequence };
                Want { opener: opener.clone(), chunk, piece }
            })
        });
        Ok(Reading {
            core: core.clone(),
            reader,
            _floor: floor,
            expires: core.host.clock.now() + core.limits.transfer_max,
            consumer,
            rest: None,
            wants: Box::new(wants),
            ahead: Ahead::default(),
            first: None,
            wait: core.limits.admission,
        })
    }

    /// Fetches the first piece, so that an unreadable object is an error and not a broken answer.
    ///
    /// Errors: `Unreadable`: the row may be gone as well by now, so the caller looks it up again
    /// before it believes that (O5); `Unavailable`.
    pub(crate) async fn begin(&mut self) -> Result<()> {
        self.first = self.next().await?;
        Ok(())
    }

    /// The next bytes; `None` at the end.
    async fn next(&mut self) -> Result<Option<Bytes>> {
        if let Some(first) = self.first.take() {
            return Ok(Some(first));
        }
        if self.core.host.clock.now() > self.expires {
            return Err(Error::Unavailable { why: "the transfer took longer than 12 h".to_owned() });
        }
        let mut piece = if let Some(piece) = self.ahead.pop() {
            piece
        } else {
            let Some((want, share)) = self.want() else { return Ok(None) };
            let Core { reads, host, limits, .. } = &*self.core;
            let permit = reads.take_within(&*host.clock, want.piece.cipher.len(), self.wait).await?;
            self.wait = limits.queued_max;
            self.fetching(want, permit, share)
        };
        let arrived = if let Poll::Ready(there) = futures::poll!(&mut piece) {
            self.ahead.narrow();
            self.read_ahead();
            there?
        } else {
            self.ahead.widen();
            self.read_ahead();
            piece.await?
        };
        let Arrived { want, fetched, _permit, share } = arrived;
        let plain = plain(&self.core, self.reader, &want, fetched).await?;
        Ok(Some(match share {
            Some(share) => share.tied_to(plain),
            None => plain,
        }))
    }

    /// Begins further pieces, while there is room to spare.
    fn read_ahead(&mut self) {
        // A full piece is a fair guess of the next one's size; the true one is taken.
        while self.consumer != Consumer::Writer
            && self.ahead.wants_more()
            && let Some(mut permit) = self.core.reads.take_spare(benteng_keys::PIECE_CIPHER_MAX)
            && let Some((want, share)) = self.want()
        {
            permit.shrink_to(want.piece.cipher.len());
            let piece = self.fetching(want, permit, share);
            self.ahead.begin(&*self.core.host.tasks, piece);
        }
    }

    /// The next piece to fetch, and its share of what clients may hold if it needs one.
    fn want(&mut self) -> Option<(Want, Option<Permit>)> {
        let mut want = self.rest.take().or_else(|| self.wants.next())?;
        if self.consumer != Consumer::Client || want.piece.frames.len() < 2 {
            return Some((want, None));
        }
        let share = self.core.downloads.try_take(want.piece.cipher.len());
        if share.is_none() {
            metrics::counter!("benteng_objects_reads_narrowed_total").increment(1);
            let rest = want.piece.split_behind_first_frame();
            self.rest = rest.map(|piece| Want { opener: want.opener.clone(), chunk: want.chunk, piece });
        }
        Some((want, share))
    }

    fn fetching(&self, want: Want, permit: Permit, share: Option<Permit>) -> Fut<Result<Arrived>> {
        let (core, reader) = (self.core.clone(), self.reader);
        Box::pin(async move {
            let fetched = fetch(&core, reader, &want).await?;
            Ok(Arrived { want, fetched, _permit: permit, share })
        })
    }

    /// The rest as a stream; after an error it ends.
    pub(crate) fn into_stream(self) -> BodyOut {
        Box::pin(futures::stream::unfold(Some(self), |reading| async move {
            let mut reading = reading?;
            match reading.next().await {
                Ok(Some(bytes)) => Some((Ok(bytes), Some(reading))),
                Ok(None) => None,
                Err(e) => {
                    metrics::counter!("benteng_objects_reads_broken_total").increment(1);
                    tracing::warn!(error = %e, "a read breaks off");
                    Some((Err(e), None))
                }
            }
        }))
    }
}
