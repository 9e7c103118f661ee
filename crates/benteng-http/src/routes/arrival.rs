//! A request that brings rows: its body, room for it, and how it is known should it come again.

use std::io::Read;
use std::sync::Arc;

use axum::body::Body;
use benteng_identity::{Action, Resource};
use benteng_ingest::{Feeds, Room, Unfit, known_by, now};
use benteng_meta::RequestKey;
use benteng_objects::BodyIn;
use benteng_telemetry::{Micros, Rows};
use bytes::{Bytes, BytesMut};
use flate2::read::MultiGzDecoder;
use futures::StreamExt;
use http::{HeaderMap, StatusCode, header};

use super::buckets::incoming;
use crate::ApiError;
use crate::caller::Caller;

/// Bytes of a request, unpacked.
pub(super) const BODY_MAX: usize = 16 << 20;
/// Bytes as they are sent that are read before there is room for them, no more than a connection's buffer holds anyway.
/// Most batches end within them: those hold no room while they travel, and then only what they need.
const READ_FIRST: usize = 256 << 10;

/// A request's body, and room for it.
pub(super) struct Sent {
    pub(super) body: Bytes,
    /// What its sender knows it by, if it says so.
    pub(super) key: Option<RequestKey>,
    pub(super) arrived: Micros,
    /// The unit of its times: the same text in another one says something else.
    pub(super) unit: String,
    _room: Room,
}

/// How a body is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Packing {
    Plain,
    Gzip,
}

impl Packing {
    /// Room for a body of so many bytes as they are sent; `None`: its sender does not say.
    pub(super) async fn room(self, feeds: &Feeds, length: Option<usize>) -> Result<Room, ApiError> {
        // Packed text has a tenth of its size or less.
        let times = if self == Packing::Gzip { 10 } else { 1 };
        let length = length.map_or(BODY_MAX, |length| length.saturating_mul(times));
        Ok(feeds.room(length.min(BODY_MAX)).await?)
    }
}

impl Sent {
    /// Unpacks a body that came now.
    pub(super) async fn new(
        packing: Packing,
        body: Bytes,
        key: Option<RequestKey>,
        room: Room,
    ) -> Result<Sent, ApiError> {
        let body = match packing {
            Packing::Plain => body,
            Packing::Gzip => blocking(move || inflate(&body)).await??,
        };
        Ok(Sent { body, key, arrived: now(), unit: String::new(), _room: room })
    }
}

/// Reads and unpacks a body. Errors: 401, 408, 413, 415, 429; 400 for one that breaks off.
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
    let (mut body, mut all) = (incoming(body), BytesMut::new());
    gather(&mut body, &mut all, READ_FIRST).await?;
    let ended = all.len() < READ_FIRST;
    let declared = || headers.get(header::CONTENT_LENGTH)?.to_str().ok()?.parse().ok();
    let room = packing.room(feeds, if ended { Some(all.len()) } else { declared() }).await?;
    if !ended {
        gather(&mut body, &mut all, BODY_MAX + 1).await?;
    }
    if all.len() > BODY_MAX {
        return Err(too_large());
    }
    caller.still_stands().await?;
    Sent::new(packing, all.freeze(), request_key(caller, headers), room).await
}

/// Reads on until there are `wanted` bytes, or the body ends.
pub(super) async fn gather(body: &mut BodyIn, all: &mut BytesMut, wanted: usize) -> Result<(), ApiError> {
    while all.len() < wanted
        && let Some(piece) = body.next().await
    {
        all.extend_from_slice(&piece.map_err(benteng_objects::Error::Body)?);
    }
    Ok(())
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
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ApiError> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|_| ApiError::internal("the request met a defect; see the node's log"))
}

/// Stores the rows of a request; returns what their tables could not hold. Should the request come again, it is known by
/// its body, if all rows carry their own time (H5).
pub(super) async fn store(
    feeds: &Feeds,
    caller: Caller,
    schema: &str,
    sent: &Sent,
    tables: Vec<Rows>,
) -> Result<Vec<Unfit>, ApiError> {
    let own_times = || tables.iter().all(|table| !has_time(&table.rows, sent.arrived));
    let key = sent
        .key
        .or_else(|| own_times().then(|| known_by(&[b"body", sent.unit.as_bytes(), b"\0", &sent.body])));
    Ok(feeds.store(&Arc::new(caller.0), schema, key, tables).await?)
}

/// Whether a row has the time of its arrival, for want of its own.
fn has_time(rows: &arrow::array::RecordBatch, arrived: Micros) -> bool {
    use arrow::array::AsArray;
    use arrow::datatypes::TimestampMicrosecondType;
    let times =
        rows.column_by_name("time").and_then(|column| column.as_primitive_opt::<TimestampMicrosecondType>());
    times.is_none_or(|times| times.values().contains(&arrived.0))
}
