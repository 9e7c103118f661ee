//! The write path: body -> cuts of 4 MiB -> digests and seal -> copies -> what a command names.
//!
//! While one chunk is on its way to its holders the next is cut, hashed, sealed and sent after it, so that
//! disks find work when they have synced. Two chunks of a request are in memory, admitted by bytes.

use std::sync::Arc;

use benteng_host::{Fut, compute, random_array, random_u64};
use benteng_keys::{Dek, FRAME_PLAIN, Last, Sealer};
use benteng_meta::ids::*;
use benteng_meta::{Checksum, ChecksumKind};
use bytes::Bytes;
use futures::TryStreamExt;
use futures::stream::FuturesOrdered;

use crate::body::{Cut, Cutter};
use crate::budget::Permit;
use crate::copy::Chunk;
use crate::core::Core;
use crate::digest::{Digests, compare, kind_name};
use crate::fanout::{Durable, fan_out};
use crate::leftovers::Attempting;
use crate::{BodyIn, Error, Limits, Result, SentChecksum, admit};

/// Hashing and sealing of more than this leaves the runtime's threads.
const OFFLOAD: usize = 64 << 10;
/// Chunks of one request that are in memory at once (design §2).
const CHUNKS_HELD: usize = 2;

/// What is written, and what the client says of it.
pub(crate) struct Incoming {
    /// The bytes.
    pub(crate) body: BodyIn,
    /// Decoded length, if declared.
    pub(crate) length: Option<u64>,
    /// `Content-MD5`.
    pub(crate) content_md5: Option<[u8; 16]>,
    /// Checksum header or trailer.
    pub(crate) checksum: SentChecksum,
    /// Computed if the client names none.
    pub(crate) default_kind: ChecksumKind,
}

/// Where it goes.
pub(crate) struct Place<'a> {
    /// Data key of the blob.
    pub(crate) dek: &'a Dek,
    /// Part number.
    pub(crate) part: PartNumber,
    /// Bodies up to this stay in the command; `None`: all go into chunks.
    pub(crate) inline: Option<usize>,
}

/// A body that is stored but not committed.
pub(crate) struct Stored {
    /// Plain length in bytes.
    pub(crate) size: u64,
    /// MD5 of the plain bytes.
    pub(crate) md5: [u8; 16],
    /// Checksum of the plain bytes.
    pub(crate) checksum: Checksum,
    /// Where the bytes are.
    pub(crate) bytes: StoredBytes,
}

/// Where the bytes of a stored body are.
pub(crate) enum StoredBytes {
    /// Here, sealed.
    Inline(Bytes),
    /// In chunks.
    Chunks(Box<StoredChunks>),
}

/// The chunks of one attempt.
pub(crate) struct StoredChunks {
    pub(crate) attempt: Attempt,
    pub(crate) salt: [u8; 32],
    pub(crate) origin: Origin,
    /// Durable copies of each chunk, in order.
    pub(crate) durable: Vec<Durable>,
    /// The chunk itself, if it is the only one: a `Replace` needs no read then.
    pub(crate) kept: Option<(Chunk, Permit)>,
    /// Removes the chunks if nothing is proposed.
    pub(crate) attempting: Attempting,
}

/// The digests that the client announced, to be held against those of the bytes.
struct Expected {
    content_md5: Option<[u8; 16]>,
    checksum: SentChecksum,
}

impl Expected {
    fn verify(self, md5: &[u8; 16], computed: &Checksum) -> Result<()> {
        if let Some(sent) = self.content_md5 {
            compare("Content-MD5", &sent, md5)?;
        }
        match self.checksum {
            SentChecksum::None | SentChecksum::Kind(_) => Ok(()),
            SentChecksum::Header(sent) => compare(kind_name(sent.kind), &sent.value, &computed.value),
            SentChecksum::Trailer(kind, trailer) => {
                let missing = || {
                    Error::Invalid(format!("the {} trailer that was announced did not come", kind_name(kind)))
                };
                compare(kind_name(kind), &trailer().ok_or_else(missing)?, &computed.value)
            }
        }
    }
}

fn sent_kind(sent: &SentChecksum) -> Option<ChecksumKind> {
    match sent {
        SentChecksum::None => None,
        SentChecksum::Kind(kind) | SentChecksum::Trailer(kind, _) => Some(*kind),
        SentChecksum::Header(checksum) => Some(checksum.kind),
    }
}

/// Stores a body; nothing names it yet.
///
/// Errors: `Body`, `Length`, `TooLarge`, `Digest`, `Full`, `Unavailable`; nothing is visible, and
/// what was copied is removed. Cancellation: the same (O1).
pub(crate) async fn store_body(core: &Arc<Core>, place: &Place<'_>, incoming: Incoming) -> Result<Stored> {
    let kind = sent_kind(&incoming.checksum).unwrap_or(incoming.default_kind);
    let expected = Expected { content_md5: incoming.content_md5, checksum: incoming.checksum };
    let mut writer = Writer {
        core: core.clone(),
        dek: place.dek,
        cutter: Cutter::new(incoming.body, incoming.length, core.limits.body_max),
        digests: Some(Digests::new(kind)),
    };
    let (permit, first) = writer.cut().await?;
    let whole = first.as_ref().is_none_or(|cut| cut.last == Last::Yes);
    let len = first.as_ref().map_or(0, |cut| cut.plain.len());
    if whole && place.inline.is_some_and(|limit| len <= limit) {
        return writer.inline(first.as_ref(), expected);
    }
    writer.chunks(place, permit, first, expected).await
}

struct Writer<'a> {
    core: Arc<Core>,
    dek: &'a Dek,
    cutter: Cutter,
    /// Taken while they work.
    digests: Option<Digests>,
}

/// A chunk ready to be sent.
struct Ready {
    chunk: Chunk,
    permit: Permit,
    last: Last,
}

/// The chunks of a body that were sent. They go on only while one of its calls is awaited.
#[derive(Default)]
struct Window {
    under_way: FuturesOrdered<Fut<Result<Durable>>>,
    /// Durable copies of the chunks before those, in order.
    durable: Vec<Durable>,
}

impl Window {
    fn send(&mut self, core: Arc<Core>, chunk: Chunk, permit: Permit) {
        self.under_way.push_back(Box::pin(async move {
            // Room is given back as soon as the chunk is durable: the next one may wait for it.
            let _room = permit;
            fan_out(&core, &chunk, Durable::new()).await
        }));
    }

    /// Waits until no more than the `newest` chunks are under way.
    async fn settle_all_but(&mut self, newest: usize) -> Result<()> {
        while self.under_way.len() > newest {
            self.durable.extend(self.under_way.try_next().await?);
        }
        Ok(())
    }

    /// Does `work` meanwhile; a chunk that fails ends it.
    async fn beside<T>(&mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            Err(e) = self.settle_all_but(0) => Err(e),
            done = work => done,
        }
    }
}

impl Writer<'_> {
    /// Admits and cuts the next chunk.
    async fn cut(&mut self) -> Result<(Permit, Option<Cut>)> {
        admit::next_cut(&self.core, self.dek, &mut self.cutter).await
    }

    fn finish(&mut self, expected: Expected) -> Result<([u8; 16], Checksum)> {
        let digests = self.digests.take().ok_or_else(lost)?;
        let (md5, checksum) = digests.finish();
        expected.verify(&md5, &checksum)?;
        Ok((md5, checksum))
    }

    fn inline(mut self, cut: Option<&Cut>, expected: Expected) -> Result<Stored> {
        const { assert!(Limits::INLINE_MAX <= FRAME_PLAIN) };
        let plain = cut.and_then(|cut| cut.plain.frames().next()).unwrap_or_default();
        if let Some(digests) = &mut self.digests {
            digests.update(plain);
        }
        let (md5, checksum) = self.finish(expected)?;
        let bytes = StoredBytes::Inline(self.dek.seal_inline(plain));
        Ok(Stored { size: self.cutter.total(), md5, checksum, bytes })
    }

    async fn chunks(
        mut self,
        place: &Place<'_>,
        permit: Permit,
        first: Option<Cut>,
        expected: Expected,
    ) -> Result<Stored> {
        let core = self.core.clone();
        let origin = core.gateway.origin()?;
        let random = &*core.host.random;
        let (attempt, salt) = (Attempt(random_u64(random)), random_array::<32>(random));
        let (blob, part) = (place.dek.blob(), place.part);
        let mut attempting = Attempting::new(core.clone(), origin, blob, part, attempt);
        let mut sealer = Some(Sealer::new(place.dek.part_key(part, attempt, &salt), blob, part, attempt));
        let mut window = Window::default();
        let mut next = match first {
            Some(cut) => Some(self.seal(&mut sealer, origin, permit, cut).await?),
            None => None,
        };
        while let Some(Ready { chunk, permit, .. }) = next.take_if(|ready| ready.last == Last::No) {
            attempting.sending(chunk.id.sequence);
            window.send(core.clone(), chunk, permit);
            window.settle_all_but(CHUNKS_HELD - 1).await?;
            next = window.beside(self.prepare(&mut sealer, origin)).await?;
        }
        // Held against what was announced before the last chunk goes out.
        let (md5, checksum) = self.finish(expected)?;
        let mut kept = None;
        // An empty part has no chunk at all.
        if let Some(Ready { chunk, permit, .. }) = next {
            attempting.sending(chunk.id.sequence);
            let copies = window.beside(fan_out(&core, &chunk, Durable::new())).await?;
            kept = (chunk.id.sequence == 0).then_some((chunk, permit));
            window.settle_all_but(0).await?;
            window.durable.push(copies);
        }
        let chunks = StoredChunks { attempt, salt, origin, durable: window.durable, kept, attempting };
        Ok(Stored { size: self.cutter.total(), md5, checksum, bytes: StoredBytes::Chunks(Box::new(chunks)) })
    }

    /// The next chunk, cut, hashed and sealed.
    async fn prepare(&mut self, sealer: &mut Option<Sealer>, origin: Origin) -> Result<Option<Ready>> {
        let (permit, cut) = self.cut().await?;
        match cut {
            Some(cut) => self.seal(sealer, origin, permit, cut).await.map(Some),
            None => Ok(None),
        }
    }

    async fn seal(
        &mut self,
        sealer: &mut Option<Sealer>,
        origin: Origin,
        mut permit: Permit,
        cut: Cut,
    ) -> Result<Ready> {
        let Cut { plain, last } = cut;
        let len = plain.len();
        let (mut digests, mut seals) =
            (self.digests.take().ok_or_else(lost)?, sealer.take().ok_or_else(lost)?);
        let work = move || {
            plain.frames().for_each(|frame| digests.update(frame));
            let sealed = seals.seal_chunk(plain, last);
            (digests, seals, sealed)
        };
        let (digests, seals, sealed) = if len > OFFLOAD {
            let done = compute(&*self.core.host.tasks, "hash and seal", work).await;
            done.map_err(|e| Error::Unavailable { why: e.to_string() })?
        } else {
            work()
        };
        self.digests = Some(digests);
        *sealer = Some(seals);
        // Of a body without a declared length less may have come.
        permit.shrink_to(sealed.bytes().len());
        Ok(Ready { chunk: Chunk::new(sealed, origin), permit, last })
    }
}

/// Digests and sealer are away only while one call works, and a failed call ends the request.
fn lost() -> Error {
    Error::Unavailable { why: "the body's digests were lost".to_owned() }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    /// A chunk under way, which ends as it is told.
    fn begin(window: &mut Window) -> oneshot::Sender<Result<Durable>> {
        let (end, ended) = oneshot::channel();
        window.under_way.push_back(Box::pin(async move { ended.await.expect("it is told") }));
        end
    }

    fn on(node: u64) -> Durable {
        Durable::from([(NodeId(node), StoreId::default())])
    }

    #[test]
    fn i1_copies_count_for_their_own_chunk_whichever_ends_first() {
        let mut window = Window::default();
        let (first, second) = (begin(&mut window), begin(&mut window));
        assert!(second.send(Ok(on(2))).is_ok());
        assert!(window.settle_all_but(1).now_or_never().is_none(), "the first is not durable");
        assert!(first.send(Ok(on(1))).is_ok());
        assert!(matches!(window.settle_all_but(0).now_or_never(), Some(Ok(()))));
        assert_eq!(window.durable, [on(1), on(2)]);
    }

    #[test]
    fn work_waits_for_no_chunk_but_ends_with_one_that_fails() {
        let mut window = Window::default();
        let chunk = begin(&mut window);
        assert!(matches!(window.beside(async { Ok(7) }).now_or_never(), Some(Ok(7))));
        assert!(chunk.send(Err(Error::Full)).is_ok());
        let silent_client = std::future::pending::<Result<()>>();
        assert!(matches!(window.beside(silent_client).now_or_never(), Some(Err(Error::Full))));
    }
}
