//! OTLP over gRPC: a call brings one message, and is told how it ended.
//! Source: <https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md>; OpenTelemetry specification, "OTLP/gRPC".

use std::future::ready;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use benteng_identity::{Action, Resource};
use benteng_ingest::Feeds;
use benteng_telemetry::otlp::{self, Encoding};
use bytes::{Buf, Bytes};
use http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use http_body_util::{BodyExt, Full};
use tonic::{Code, Status};

use super::{Decode, Dropped, take};
use crate::ApiError;
use crate::caller::Caller;
use crate::door::CALLS_MAX;
use crate::routes::arrival::{BODY_MAX, Coming, Packing, Sent, UNCOUNTED, request_key, too_large};

/// What stands before a message: whether it is packed, and its length.
const HEAD: usize = 5;
/// A call that takes longer is given up, however long its caller would wait.
const WITHIN: Duration = Duration::from_secs(60);
/// Bytes of a message for people: it goes in two headers, and clients take 8 KiB of them.
const WHY_MAX: usize = 1 << 10;

/// Every call of the door.
pub(in crate::routes) fn routes(feeds: Feeds) -> Router {
    Router::new().route("/{service}/{method}", post(call)).with_state(feeds)
}

async fn call(
    State(feeds): State<Feeds>,
    caller: Result<Caller, ApiError>,
    method: Uri,
    headers: HeaderMap,
    body: Body,
) -> Response {
    let kind = headers.get(header::CONTENT_TYPE).map(HeaderValue::as_bytes).unwrap_or_default();
    if !kind.starts_with(b"application/grpc") {
        let message = "gRPC is spoken here; OTLP over HTTP goes to /ingest/v1 of the HTTP door";
        return ApiError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "unsupported", message).into_response();
    }
    let decode: Decode = match method.path() {
        "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export" => otlp::metrics,
        "/opentelemetry.proto.collector.logs.v1.LogsService/Export" => otlp::logs,
        "/opentelemetry.proto.collector.trace.v1.TraceService/Export" => otlp::traces,
        _ => {
            return refused(Status::unimplemented(
                "metrics, logs and traces of OpenTelemetry are taken here",
            ));
        }
    };
    let exporting = async {
        let caller = caller?;
        let sent = read(&feeds, &caller, &headers, body).await?;
        take(&feeds, caller, decode, Encoding::Protobuf, sent).await
    };
    match tokio::time::timeout(patience(&headers), exporting).await {
        Ok(Ok(Dropped { rows, why })) => done(&otlp::answer(rows, &why)),
        Ok(Err(error)) => {
            error.log();
            refused(status(&error))
        }
        Err(_) => refused(Status::deadline_exceeded("the rows were not stored in time; send them again")),
    }
}

/// How long the caller waits: up to eight digits and a unit.
fn patience(headers: &HeaderMap) -> Duration {
    let read = |text: &str| {
        let (count, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
        let count = count.parse::<u32>().ok()?;
        Some(match unit {
            "H" => Duration::from_secs(3600).saturating_mul(count),
            "M" => Duration::from_secs(60).saturating_mul(count),
            "S" => Duration::from_secs(count.into()),
            "m" => Duration::from_millis(count.into()),
            "u" => Duration::from_micros(count.into()),
            "n" => Duration::from_nanos(count.into()),
            _ => return None,
        })
    };
    let told = headers.get("grpc-timeout").and_then(|value| read(value.to_str().ok()?));
    told.unwrap_or(WITHIN).min(WITHIN)
}

/// Reads the message of a call.
async fn read(feeds: &Feeds, caller: &Caller, headers: &HeaderMap, body: Body) -> Result<Sent, ApiError> {
    caller.may(Action::RunSql, Resource::Site)?;
    let mut coming = Coming::new(feeds, caller, body, UNCOUNTED / CALLS_MAX as usize);
    coming.gather(HEAD).await?;
    let (packing, length) = head(&coming.all, headers.get("grpc-encoding").map(HeaderValue::as_bytes))?;
    // One byte more: whoever sends two messages is told so.
    coming.gather(HEAD + length + 1).await?;
    if coming.all.len() != HEAD + length {
        return Err(ApiError::bad_request(
            "an export is one whole message; this one is cut off, or more follows",
        ));
    }
    caller.still_stands().await?;
    coming.all.advance(HEAD);
    Ok(coming.end(packing, request_key(caller, headers)))
}

/// How a message is sent, and its length.
fn head(bytes: &[u8], encoding: Option<&[u8]>) -> Result<(Packing, usize), ApiError> {
    let Some(([packed, length @ ..], _)) = bytes.split_first_chunk::<HEAD>() else {
        return Err(ApiError::bad_request("the call has no message"));
    };
    let packing = match (packed, encoding) {
        (0, _) => Packing::Plain,
        (1, Some(b"gzip")) => Packing::Gzip,
        (1, Some(other)) if other != b"identity" => {
            let message =
                format!("{:?} is not known; compress by gzip, or not", String::from_utf8_lossy(other));
            return Err(ApiError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "unsupported_encoding", message));
        }
        _ => {
            return Err(ApiError::bad_request(
                "the call is no gRPC: its message does not say how it is packed",
            ));
        }
    };
    match usize::try_from(u32::from_be_bytes(*length)) {
        Ok(length) if length <= BODY_MAX => Ok((packing, length)),
        _ => Err(too_large()),
    }
}

/// How a call ended that was not served. Exporters send again what is unavailable or aborted, and drop all else.
fn status(error: &ApiError) -> Status {
    let code = match error.status {
        StatusCode::UNAUTHORIZED => Code::Unauthenticated,
        StatusCode::FORBIDDEN => Code::PermissionDenied,
        StatusCode::UNSUPPORTED_MEDIA_TYPE => Code::Unimplemented,
        StatusCode::CONFLICT => Code::Aborted,
        StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => Code::Unavailable,
        StatusCode::INSUFFICIENT_STORAGE => Code::ResourceExhausted,
        status if status.is_client_error() => Code::InvalidArgument,
        _ => Code::Internal,
    };
    let why = &error.message[..error.message.floor_char_boundary(WHY_MAX)];
    let details = if code == Code::Unavailable { otlp::come_again(why) } else { Vec::new() };
    Status::with_details(code, why, details.into())
}

fn refused(status: Status) -> Response {
    metrics::counter!("benteng_otlp_refused_total", "code" => format!("{:?}", status.code())).increment(1);
    status.into_http()
}

/// The answer's message, then that all went well.
fn done(message: &[u8]) -> Response {
    let length = u32::try_from(message.len()).unwrap_or(u32::MAX).to_be_bytes();
    let framed = Bytes::from([&[0], &length[..], message].concat());
    let well = HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from_static("0"))]);
    let body = Body::new(Full::new(framed).with_trailers(ready(Some(Ok(well)))));
    ([(header::CONTENT_TYPE, "application/grpc")], body).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn callers_wait_as_long_as_they_say_within_a_minute() {
        let check = |text: &str, expected: Duration| {
            let value = HeaderValue::from_bytes(text.as_bytes()).expect("no control characters");
            let headers = HeaderMap::from_iter([(header::HeaderName::from_static("grpc-timeout"), value)]);
            assert_eq!(patience(&headers), expected, "{text}");
        };
        check("10S", Duration::from_secs(10));
        check("1500m", Duration::from_millis(1500));
        check("99999999u", WITHIN);
        check("70n", Duration::from_nanos(70));
        for none in ["", "S", "1", "2H", "99999999H", "-1S", "99999999999999S", "1é", "1 S"] {
            check(none, WITHIN);
        }
        assert_eq!(patience(&HeaderMap::new()), WITHIN);
    }

    #[test]
    fn a_message_says_how_it_is_sent_or_is_refused() {
        let read = |bytes: &[u8], encoding: Option<&str>| {
            head(bytes, encoding.map(str::as_bytes)).map_err(|e| e.status.as_u16())
        };
        assert_eq!(read(&[0, 0, 0, 1, 2, 9], None), Ok((Packing::Plain, 258)));
        assert_eq!(read(&[0, 0, 0, 0, 0], Some("gzip")), Ok((Packing::Plain, 0)));
        assert_eq!(read(&[1, 0, 0, 0, 7], Some("gzip")), Ok((Packing::Gzip, 7)));
        assert_eq!(read(&[1, 0, 0, 0, 7], Some("zstd")), Err(415));
        assert_eq!(read(&[1, 0, 0, 0, 7], None), Err(400));
        assert_eq!(read(&[1, 0, 0, 0, 7], Some("identity")), Err(400));
        assert_eq!(read(&[2, 0, 0, 0, 7], Some("gzip")), Err(400));
        assert_eq!(read(&[0, 255, 255, 255, 255], None), Err(413));
        for short in 0..HEAD {
            assert_eq!(read(&[0; HEAD][..short], None), Err(400));
        }
    }

    #[test]
    fn exporters_are_told_what_to_send_again() {
        let code = |status| self::status(&ApiError::new(status, "", "é".repeat(WHY_MAX)));
        for (status, expected) in [
            (StatusCode::BAD_REQUEST, Code::InvalidArgument),
            (StatusCode::PAYLOAD_TOO_LARGE, Code::InvalidArgument),
            (StatusCode::UNAUTHORIZED, Code::Unauthenticated),
            (StatusCode::FORBIDDEN, Code::PermissionDenied),
            (StatusCode::UNSUPPORTED_MEDIA_TYPE, Code::Unimplemented),
            (StatusCode::CONFLICT, Code::Aborted),
            (StatusCode::TOO_MANY_REQUESTS, Code::Unavailable),
            (StatusCode::SERVICE_UNAVAILABLE, Code::Unavailable),
            (StatusCode::INSUFFICIENT_STORAGE, Code::ResourceExhausted),
            (StatusCode::INTERNAL_SERVER_ERROR, Code::Internal),
        ] {
            let told = code(status);
            assert_eq!((told.code(), told.details().is_empty()), (expected, expected != Code::Unavailable));
            assert!(told.message().len() <= WHY_MAX && told.message().ends_with('é'));
        }
    }
}
