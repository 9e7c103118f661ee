//! A request that brings rows: its body, room for it, and how it is known should it come again.

use std::io::Read;

use axum::body::Body;
use benteng_identity::{Action, Resource};
use benteng_ingest::{Feeds, Room, Transit, known_by};
use benteng_meta::RequestKey;
use benteng_objects::BodyIn;
use benteng_telemetry::{Decoded, Micros};
use bytes::{Bytes, BytesMut};
use flate2::read::MultiGzDecoder;
use futures::StreamExt;
use http::{HeaderMap, StatusCode, header};

use super::buckets::incoming;
use crate::ApiError;
use crate::caller::Caller;

/// Bytes of a request, unpacked.
pub(super) const BODY_MAX: usize = 16 << 20;
/// Bytes of a connection's bodies that are not counted, no more than its buffer holds anyway. Most batches end within
/// them: no slow sender is in their way.
pub(super) const UNCOUNTED: usize = 256 << 10;

/// A body that is being read.
pub(super) struct Coming {
    /// What has come.
    pub(super) all: BytesMut,
    rest: BodyIn,
    uncounted: usize,
    transit: Transit,
    feeds: Feeds,
}

/// A whole body, as it was sent.
pub(super) struct Sent {
    body: Bytes,
    packing: Packing,
    /// What its sender knows it by, if it says so.
    pub(super) key: Option<RequestKey>,
    pub(super) arrived: Micros,
    /// The unit of its times: the same text in another one says something else.
    pub(super) unit: String,
    transit: Transit,
}

/// The rows of a request, and room for them.
pub(super) struct Brought {
    pub(super) decoded: Decoded,
    /// What it is known by, should it come again (H5).
    pub(super) key: Option<RequestKey>,
    pub(super) room: Room,
}

/// How a body is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Packing {
    Plain,
    Gzip,
}

impl Coming {
    pub(super) fn new(feeds: &Feeds, caller: &Caller, body: Body, uncounted: usize) -> Coming {
        let transit = feeds.transit(&caller.0.name);
        Coming { all: BytesMut::new(), rest: incoming(body), uncounted, transit, feeds: feeds.clone() }
    }

    /// Reads on until there are `wanted` bytes, or the body ends.
    pub(super) async fn gather(&mut self, wanted: usize) -> Result<(), ApiError> {
        while self.all.len() < wanted
            && let Some(piece) = self.rest.next().await
        {
            let piece = piece.map_err(benteng_objects::Error::Body)?;
            let counted = (self.all.len() + piece.len()).saturating_sub(self.uncounted);
            self.transit.reach(counted).await?;
            self.all.extend_from_slice(&piece);
        }
        Ok(())
    }

    /// Takes what has come for the whole body.
    pub(super) fn end(self, packing: Packing, key: Option<RequestKey>) -> Sent {
        let Coming { all, transit, feeds, .. } = self;
        Sent { body: all.freeze(), packing, key, arrived: feeds.now(), unit: String::new(), transit }
    }
}

impl Sent {
    /// Unpacks and decodes in its turn; `decode` also tells the bytes of what it has made. Errors: its own; 400, 413, 429.
    pub(super) async fn decode<T: Send + 'static>(
        self,
        decode: impl FnOnce(&[u8]) -> Result<(T, usize), ApiError> + Send + 'static,
    ) -> Result<(T, Room), ApiError> {
        let Sent { body, packing, transit, .. } = self;
        let decoding = transit.decoding().await?;
        let (made, decoding) = blocking(move || {
            let plain = match packing {
                Packing::Plain => Ok(body),
                Packing::Gzip => inflate(&body),
            };
            (plain.and_then(|plain| decode(&plain)), decoding)
        })
        .await?;
        let (made, bytes) = made?;
        let room = decoding.room(bytes).await?;
        Ok((made, room))
    }

    /// As [`Sent::decode`], to rows and what else the answer needs. Without a key of its sender the request is known by
    /// its body, if all rows carry their own time (H5).
    pub(super) async fn rows<T: Send + 'static>(
        self,
        decode: impl FnOnce(&[u8], Micros) -> Result<(Decoded, T), ApiError> + Send + 'static,
    ) -> Result<(Brought, T), ApiError> {
        let (key, arrived, unit) = (self.key, self.arrived, self.unit.clone());
        let decoding = self.decode(move |body| {
            let (decoded, beside) = decode(body, arrived)?;
            let own_times = || decoded.tables.iter().all(|table| !has_time(&table.rows, arrived));
            let key = key.or_else(|| own_times().then(|| known_by(&[b"body", unit.as_bytes(), b"\0", body])));
            let bytes: usize = decoded.tables.iter().map(|table| table.rows.get_array_memory_size()).sum();
            Ok(((decoded, key, beside), bytes))
        });
        let ((decoded, key, beside), room) = decoding.await?;
        Ok((Brought { decoded, key, room }, beside))
    }
}

/// Reads a body. Errors: 401, 408, 413, 415, 429; 400 for one that breaks off.
pub(super) async fn read(
    feeds: &Feeds,
    caller: &Caller,
    headers: &HeaderMap,
    body: Body,
) -> Result<Sent, ApiError> {
    caller.may(Action::RunSql, Resource::Site)?;
    let packed = headers.get(header::CONTENT_ENCODING).map(|value| value.as_bytes().to_ascii_lowercase());
    let packing = match packed.as_deref() {
        // Remote write unpacks its own.
        None | Some(b"identity" | b"snappy") => Packing::Plain,
        Some(b"gzip") => Packing::Gzip,
        Some(other) => {
            let message =
                format!("the encoding {:?} is not known; send gzip or none", String::from_utf8_lossy(other));
            return Err(ApiError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "unsupported_encoding", message));
        }
    };
    let mut coming = Coming::new(feeds, caller, body, UNCOUNTED);
    coming.gather(BODY_MAX + 1).await?;
    if coming.all.len() > BODY_MAX {
        return Err(too_large());
    }
    caller.still_stands().await?;
    Ok(coming.end(packing, request_key(caller, headers)))
}

/// What a sender knows its request by. The keys of one say nothing of another's.
pub(super) fn request_key(caller: &Caller, headers: &HeaderMap) -> Option<RequestKey> {
    let key = headers.get("idempotency-key")?;
    Some(known_by(&[caller.0.name.as_bytes(), b"\0", key.as_bytes()]))
}

pub(super) fn too_large() -> ApiError {
    let message = format!("the request has more than {} MiB; send smaller batches", BODY_MAX >> 20);
    ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", message)
}

fn inflate(packed: &[u8]) -> Result<Bytes, ApiError> {
    let (mut out, limit) = (Vec::new(), u64::try_from(BODY_MAX).unwrap_or(u64::MAX));
    let read = MultiGzDecoder::new(packed).take(limit.saturating_add(1)).read_to_end(&mut out);
    match read {
        Ok(_) if out.len() > BODY_MAX => Err(too_large()),
        Ok(_) => Ok(out.into()),
        Err(e) => Err(ApiError::bad_request(format!("the body is not the gzip that its header says: {e}"))),
    }
}

/// Work that may take a core for long: not on the threads that answer everybody.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, ApiError> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|_| ApiError::internal("the request met a defect; see the node's log"))
}

/// Whether a row has the time of its arrival, for want of its own.
fn has_time(rows: &arrow::array::RecordBatch, arrived: Micros) -> bool {
    use arrow::array::AsArray;
    use arrow::datatypes::TimestampMicrosecondType;
    let times =
        rows.column_by_name("time").and_then(|column| column.as_primitive_opt::<TimestampMicrosecondType>());
    times.is_none_or(|times| times.values().contains(&arrived.0))
}
