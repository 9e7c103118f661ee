//! OpenTelemetry's exporters: over HTTP under `/ingest/v1`, over gRPC at a door of their own. What cannot be stored is a
//! partial success: it is not sent again.

mod grpc; // calls, and how they end

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use benteng_ingest::Feeds;
use benteng_telemetry::otlp::{self, Encoding, OtlpError};
use benteng_telemetry::{Decoded, Micros};
use http::{HeaderMap, StatusCode, header};
use serde_json::json;

use super::arrival::{Sent, read};
use super::telemetry::{Dropped, SCHEMA, store};
use crate::ApiError;
use crate::caller::Caller;

pub(super) use grpc::routes;

type Decode = fn(&[u8], Encoding, Micros) -> Result<Decoded, OtlpError>;

/// Stores what an exporter sent.
async fn take(
    feeds: &Feeds,
    caller: Caller,
    decode: Decode,
    encoding: Encoding,
    sent: Sent,
) -> Result<Dropped, ApiError> {
    let decoding = sent.rows(move |message, arrived| match decode(message, encoding, arrived) {
        Ok(decoded) => Ok((decoded, ())),
        Err(e @ OtlpError::TooLarge) => Err(ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", e)),
        Err(e @ (OtlpError::Malformed | OtlpError::Json(_))) => Err(ApiError::bad_request(e)),
    });
    let (brought, ()) = decoding.await?;
    store(feeds, caller, SCHEMA, brought).await
}

/// An export over HTTP. Source: OpenTelemetry specification, "OTLP/HTTP Response".
pub(super) async fn export(
    State(feeds): State<Feeds>,
    caller: Caller,
    Path(signal): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let (decode, rejected): (Decode, &str) = match signal.as_str() {
        "metrics" => (otlp::metrics, "rejectedDataPoints"),
        "logs" => (otlp::logs, "rejectedLogRecords"),
        "traces" => (otlp::traces, "rejectedSpans"),
        _ => return Err(ApiError::not_found("OTLP has v1/metrics, v1/logs and v1/traces here")),
    };
    let kind = headers
        .get(header::CONTENT_TYPE)
        .map(|value| value.as_bytes().to_ascii_lowercase())
        .unwrap_or_default();
    let encoding = match kind.split(|byte| *byte == b';').next() {
        Some(b"application/json") => Encoding::Json,
        Some(b"application/x-protobuf") => Encoding::Protobuf,
        _ => {
            let message = "send application/x-protobuf or application/json";
            return Err(ApiError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "unsupported", message));
        }
    };
    let sent = read(&feeds, &caller, &headers, body).await?;
    let Dropped { rows, why } = take(&feeds, caller, decode, encoding, sent).await?;
    Ok(match encoding {
        Encoding::Json if rows == 0 => Json(json!({})).into_response(),
        Encoding::Json => {
            Json(json!({ "partialSuccess": { rejected: rows.to_string(), "errorMessage": why } }))
                .into_response()
        }
        Encoding::Protobuf => {
            ([(header::CONTENT_TYPE, "application/x-protobuf")], otlp::answer(rows, &why)).into_response()
        }
    })
}
