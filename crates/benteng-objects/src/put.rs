//! PUT of an object, and COPY, which is a GET that feeds one.

use std::sync::Arc;

use benteng_meta::ids::*;
use benteng_meta::{
    Answer, ChecksumKind, Command, Condition, Described, ETag, NewBody, PutHot, PutObject, Rejection,
};
use bytes::Bytes;
use futures::StreamExt;

use crate::commit::{PartFacts, commit_chunks};
use crate::core::Core;
use crate::get::{Purpose, open};
use crate::keyring::Keys;
use crate::once::{self, Offered};
use crate::read::Consumer;
use crate::write::{Incoming, Place, Stored, StoredBytes, StoredChunks, store_body};
use crate::{
    BodyError, BodyIn, Bucket, CopySource, Error, GetOptions, Got, HotTable, PutDone, PutOptions, Result,
    SentChecksum, bucket, bulk,
};

/// Stores an object.
pub(crate) async fn put(
    core: &Arc<Core>,
    to: &Bucket,
    key: &str,
    options: PutOptions,
    body: BodyIn,
) -> Result<PutDone> {
    let PutOptions { described, condition, content_md5, checksum, length } = options;
    let default_kind = ChecksumKind::Crc64Nvme;
    let incoming = Incoming { body, length, content_md5, checksum, default_kind };
    store(core, to, key, described, condition, incoming, None).await
}

fn command(put: PutObject, hot: Option<&HotTable>) -> Command {
    match hot.cloned() {
        None => Command::PutObject(Box::new(put)),
        Some(HotTable { relation, location, requests }) => {
            Command::PutHot(Box::new(PutHot { relation, location, requests, put }))
        }
    }
}

/// Stores rows of a table that stand in no file yet.
pub(crate) async fn put_hot(core: &Arc<Core>, to: &Bucket, table: &HotTable, rows: Bytes) -> Result<PutDone> {
    let incoming = Incoming {
        length: u64::try_from(rows.len()).ok(),
        body: Box::pin(futures::stream::iter([Ok(rows)])),
        content_md5: None,
        checksum: SentChecksum::None,
        default_kind: ChecksumKind::Crc64Nvme,
    };
    // Its number becomes its name.
    let key = &table.location.prefix;
    store(core, to, key, Described::default(), Condition::default(), incoming, Some(table)).await
}

/// A stored body whose command may be proposed now.
enum Ready<'a> {
    Inline(Bytes, bulk::Turn<'a>),
    /// Needs no turn: its command is small, and to refuse it would waste its chunks.
    Chunks(Box<StoredChunks>),
}

impl<'a> Ready<'a> {
    async fn wait(core: &'a Core, head_bytes: usize, bytes: StoredBytes) -> Result<Ready<'a>> {
        match bytes {
            StoredBytes::Inline(sealed) => {
                let turn = bulk::turn(core, head_bytes + sealed.len()).await?;
                Ok(Ready::Inline(sealed, turn))
            }
            StoredBytes::Chunks(stored) => Ok(Ready::Chunks(stored)),
        }
    }
}

async fn store(
    core: &Arc<Core>,
    to: &Bucket,
    key: &str,
    described: Described,
    condition: Condition,
    incoming: Incoming,
    hot: Option<&HotTable>,
) -> Result<PutDone> {
    // Refused before the body is read; apply decides again.
    if !(1..=1024).contains(&key.len()) {
        return Err(Rejection::InvalidKey.into());
    }
    let (bucket_key, kek) = bucket::fresh_key(core, to).await?;
    let random = &*core.host.random;
    let blob = BlobId::from_random(core.blob_ids.draw(random));
    let (dek, wrapped) = Keys::new_dek(&bucket_key, blob, random);
    let place = Place { dek: &dek, part: PartNumber(1), inline: Some(core.limits.inline) };
    let Stored { size, md5, checksum, bytes } = store_body(core, &place, incoming).await?;
    let ready = Ready::wait(core, bulk::head_bytes(&(key, &described, &condition)), bytes).await?;

    let etag = ETag { md5, parts: None };
    // Only now: a client can hold its body back until the table is there.
    let create_only = match hot {
        None => once::create_only(core, to.id, key, &condition).await?,
        Some(_) => None,
    };
    let make = |body| {
        let put = PutObject {
            bucket: to.id,
            key: key.to_owned(),
            blob,
            condition: create_only.as_ref().unwrap_or(&condition).clone(),
            dek: wrapped.clone(),
            kek,
            etag,
            size,
            checksum: Some(checksum.clone()),
            described: described.clone(),
            body,
        };
        command(put, hot)
    };
    let committed = match ready {
        Ready::Inline(sealed, turn) => match turn.propose(make(NewBody::Inline(sealed))).await {
            Ok(Answer::Committed(at)) => Ok(at),
            Ok(other) => Err(Error::Unknown { why: format!("the commit answered {other:?}") }),
            Err(e) => Err(e),
        },
        Ready::Chunks(stored) => {
            let part = PartNumber(1);
            let facts = PartFacts { blob, part, size, md5, checksum: Some(checksum.clone()) };
            commit_chunks(core, &facts, stored, |part| make(NewBody::Chunks(part))).await
        }
    };
    if create_only.is_some() && matches!(committed, Err(Error::Rejected(Rejection::PreconditionFailed))) {
        // The refusal has buried the chunks (C2).
        let view = core.group.read().await?;
        let offered = Offered { sizes: &[size], etag, checksum: Some(&checksum) };
        return once::answer(&*view, to.id, key, &condition, &offered);
    }
    let modified = committed?;
    metrics::counter!("benteng_objects_puts_total").increment(1);
    metrics::counter!("benteng_objects_put_bytes_total").increment(size);
    Ok(PutDone { etag, checksum: Some(checksum), modified })
}

/// Opens the source of a copy and turns it into a body.
pub(crate) async fn open_source(core: &Arc<Core>, from: CopySource) -> Result<(Got, BodyIn, u64)> {
    let CopySource { bucket, key, range, condition } = from;
    let options = GetOptions { range, part: None, condition };
    let mut got = open(core, &bucket, &key, &options, Purpose::Source, Consumer::Writer).await?;
    let length = got.range.map_or(got.size, |range| range.end - range.start);
    let body = std::mem::replace(&mut got.body, Box::pin(futures::stream::empty()));
    // The reader says in its log why it broke off; the writer only needs to know that it did.
    let body = body.map(|piece| piece.map_err(|_| BodyError::Incomplete));
    Ok((got, Box::pin(body), length))
}

/// A source that broke off is our trouble, not the client's.
pub(crate) fn source_failed(error: Error) -> Error {
    match error {
        Error::Body(_) => {
            Error::Unavailable { why: "the source of the copy cannot be read to its end".to_owned() }
        }
        error => error,
    }
}

/// Copies an object.
pub(crate) async fn copy(
    core: &Arc<Core>,
    from: CopySource,
    to: &Bucket,
    key: &str,
    described: Option<Described>,
    condition: Condition,
    checksum: Option<ChecksumKind>,
) -> Result<PutDone> {
    let (got, body, length) = open_source(core, from).await?;
    // The algorithm of the source is kept; a composite value is not, since the copy has one part.
    let of_source = got.checksum.as_ref().map(|checksum| checksum.kind);
    let default_kind = checksum.or(of_source).unwrap_or(ChecksumKind::Crc64Nvme);
    let described = described.unwrap_or(got.described);
    let (content_md5, length) = (None, Some(length));
    let incoming = Incoming { body, length, content_md5, checksum: SentChecksum::None, default_kind };
    store(core, to, key, described, condition, incoming, None).await.map_err(source_failed)
}
