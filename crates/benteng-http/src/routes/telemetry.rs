//! Doors for senders that never stop, under `/ingest`: line protocol, remote write, and OTLP (`otlp`). Each is answered
//! in the words of its protocol: what a retry helps against is 429 or 503, all else is told once.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Query, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use benteng_identity::{Action, Resource};
use benteng_ingest::Feeds;
use benteng_telemetry::line::{self, Precision};
use benteng_telemetry::remote_write::{self, RemoteWriteError};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use serde::Deserialize;
use serde_json::json;

use super::arrival::{BODY_MAX, Brought, read};
use super::otlp;
use crate::ApiError;
use crate::body::whole;
use crate::caller::Caller;

/// The schema of rows whose sender names none.
pub(super) const SCHEMA: &str = "network";

pub(super) fn routes(feeds: Feeds) -> Router {
    Router::new()
        .route("/write", post(write))
        .route("/api/v2/write", post(write_2))
        .route("/query", post(query).get(query))
        .route("/ping", get(ping).head(ping))
        .route("/api/v1/write", post(remote_write))
        .route("/v1/{signal}", post(otlp::export))
        .with_state(feeds)
}

/// What of a request is not stored, since it or its table cannot hold it: sent again, it would be refused again.
pub(super) struct Dropped {
    pub(super) rows: u64,
    /// In one line. `dropped=N` is what Telegraf looks for.
    pub(super) why: String,
}

/// Stores what was decoded.
pub(super) async fn store(
    feeds: &Feeds,
    caller: Caller,
    schema: &str,
    Brought { decoded, key, room }: Brought,
) -> Result<Dropped, ApiError> {
    let refused = decoded.dropped();
    let lines = decoded.refused.into_iter().map(|refused| format!("line {}: {}", refused.at, refused.why));
    let schema = schema.split('/').next().filter(|name| !name.is_empty()).unwrap_or(SCHEMA);
    let unfit = feeds.store(&Arc::new(caller.0), schema, key, decoded.tables, Some(&room)).await?;
    let rows = refused + unfit.iter().map(|unfit| unfit.rows).sum::<u64>();
    let tables = unfit.into_iter().map(|unfit| format!("{}: {}", unfit.table, unfit.why));
    let why: Vec<String> = lines.chain(tables).take(10).collect();
    Ok(Dropped { rows, why: format!("partial write: {} dropped={rows}", why.join("; ")) })
}

#[derive(Deserialize)]
struct Write {
    #[serde(default)]
    db: String,
    #[serde(default)]
    bucket: String,
    #[serde(default)]
    precision: String,
}

async fn write_lines(
    feeds: &Feeds,
    caller: Result<Caller, ApiError>,
    about: &Write,
    headers: &HeaderMap,
    body: Body,
) -> Result<StatusCode, ApiError> {
    let caller = caller?;
    let precision = Precision::parse(&about.precision)
        .ok_or_else(|| ApiError::bad_request("the parameter `precision` is ns, us, ms or s"))?;
    let mut sent = read(feeds, &caller, headers, body).await?;
    sent.unit.clone_from(&about.precision);
    let (brought, ()) =
        sent.rows(move |lines, arrived| Ok((line::decode(lines, precision, arrived), ()))).await?;
    let schema = if about.db.is_empty() { &about.bucket } else { &about.db };
    match store(feeds, caller, schema, brought).await? {
        Dropped { rows: 0, .. } => Ok(StatusCode::NO_CONTENT),
        Dropped { why, .. } => Err(ApiError::bad_request(why)),
    }
}

/// As InfluxDB 1 answers.
async fn write(
    State(feeds): State<Feeds>,
    caller: Result<Caller, ApiError>,
    Query(about): Query<Write>,
    headers: HeaderMap,
    body: Body,
) -> Response {
    match write_lines(&feeds, caller, &about, &headers, body).await {
        Ok(done) => done.into_response(),
        Err(e) => said(&e, &json!({ "error": e.message })),
    }
}

/// As InfluxDB 2 answers.
async fn write_2(
    State(feeds): State<Feeds>,
    caller: Result<Caller, ApiError>,
    Query(about): Query<Write>,
    headers: HeaderMap,
    body: Body,
) -> Response {
    match write_lines(&feeds, caller, &about, &headers, body).await {
        Ok(done) => done.into_response(),
        Err(e) => {
            let code = match e.status {
                StatusCode::UNAUTHORIZED => "unauthorized",
                StatusCode::FORBIDDEN => "forbidden",
                StatusCode::PAYLOAD_TOO_LARGE => "request too large",
                StatusCode::TOO_MANY_REQUESTS => "too many requests",
                StatusCode::SERVICE_UNAVAILABLE => "unavailable",
                status if status.is_server_error() => "internal error",
                _ => "invalid",
            };
            said(&e, &json!({ "code": code, "message": e.message }))
        }
    }
}

/// A refusal with the status and headers of ours and the body of the sender's protocol.
fn said(error: &ApiError, body: &serde_json::Value) -> Response {
    let (mut parts, _) = error.clone().into_response().into_parts();
    parts.headers.remove(header::CONTENT_LENGTH);
    if error.status == StatusCode::TOO_MANY_REQUESTS {
        parts.headers.insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
    }
    Response::from_parts(parts, Body::from(body.to_string()))
}

#[derive(Deserialize)]
struct Asked {
    #[serde(default)]
    q: String,
}

/// Agents create their database before they write. A schema comes to be with its first rows; queries are asked in SQL.
async fn query(caller: Result<Caller, ApiError>, Query(asked): Query<Asked>, body: Body) -> Response {
    if let Err(e) = caller.and_then(|caller| caller.may(Action::RunSql, Resource::Site)) {
        return said(&e, &json!({ "error": e.message }));
    }
    let form = match whole(body, 4096).await {
        Ok(form) => form,
        Err(e) => return said(&e, &json!({ "error": e.message })),
    };
    let in_form =
        url::form_urlencoded::parse(&form).find(|(name, _)| name == "q").map(|(_, q)| q.into_owned());
    let text = in_form.unwrap_or(asked.q);
    if text.trim_start().to_ascii_uppercase().starts_with("CREATE DATABASE") {
        return Json(json!({ "results": [{ "statement_id": 0 }] })).into_response();
    }
    let why = "queries in InfluxQL are not supported; ask in SQL, on the PostgreSQL port";
    said(&ApiError::bad_request(why), &json!({ "error": why }))
}

async fn ping() -> StatusCode {
    StatusCode::NO_CONTENT
}

/// Prometheus drops what is answered with 429, unless `retry_on_http_429` is set; after 503 it must send again.
async fn remote_write(
    State(feeds): State<Feeds>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    write_samples(feeds, caller, headers, body).await.map_err(|mut e| {
        if e.status == StatusCode::TOO_MANY_REQUESTS {
            e.status = StatusCode::SERVICE_UNAVAILABLE;
        }
        e
    })
}

async fn write_samples(
    feeds: Feeds,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let kind = headers
        .get(header::CONTENT_TYPE)
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default()
        .to_owned();
    let sent = read(&feeds, &caller, &headers, body).await?;
    let decoding = sent.rows(move |packed, _| {
        let written = remote_write::decode(&kind, packed, BODY_MAX).map_err(|e| match e {
            RemoteWriteError::Unsupported(_) => {
                ApiError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "unsupported", e)
            }
            RemoteWriteError::TooLarge { .. } => ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", e),
            RemoteWriteError::Snappy | RemoteWriteError::Malformed => ApiError::bad_request(e),
        })?;
        let counts = [
            ("samples", written.samples),
            ("histograms", written.histograms),
            ("exemplars", written.exemplars),
        ];
        Ok((written.decoded, counts))
    });
    let (brought, counts) = decoding.await?;
    let mut response = match store(&feeds, caller, SCHEMA, brought).await? {
        Dropped { rows: 0, .. } => StatusCode::NO_CONTENT.into_response(),
        Dropped { why, .. } => ApiError::bad_request(why).into_response(),
    };
    for (what, count) in counts {
        let name = HeaderName::try_from(format!("x-prometheus-remote-write-{what}-written"));
        if let Ok(name) = name {
            response.headers_mut().insert(name, HeaderValue::from(count));
        }
    }
    Ok(response)
}
