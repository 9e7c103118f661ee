//! Paths and their handlers; what every request goes through on its way.

mod arrival; // requests that bring rows
mod buckets; // buckets and the objects in them
mod command; // the live feed, incidents
mod events; // messages for the command centre
mod health; // liveness, readiness, metrics
mod ingest; // files of agencies
mod otlp; // OpenTelemetry's exporters, over HTTP and gRPC
mod password; // changing and resetting one
mod people; // users and access keys
mod site; // status, doctor, nodes, join
mod telemetry; // senders that never stop

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Router};
use benteng_host::{Random, random_u64};
use futures::FutureExt;
use http::{HeaderName, HeaderValue, StatusCode};
use serde::de::DeserializeOwned;
use tracing::Instrument;

use crate::body::{JSON_MAX, parse, whole};
use crate::{AdminAuth, ApiError, Services};

/// Lines of one page of a listing.
const PAGE_MAX: usize = 1000;
const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// Every path of the door.
pub(crate) fn router(services: &Services, random: Arc<dyn Random>) -> Router {
    let mut admin = Router::new()
        .merge(site::routes(services.admin.clone()))
        .merge(buckets::routes(services.objects.clone()))
        .merge(password::routes(services))
        .merge(people::routes(services.identity.clone(), random.clone()));
    if let Some(files) = &services.files {
        admin = admin.merge(ingest::routes(files.clone()));
    }
    if let Some(command) = &services.command {
        admin = admin.merge(command::routes(command.clone()));
    }
    let mut all = health::routes(services).nest("/admin/v1", admin);
    if let (Some(feeds), Some(command)) = (&services.feeds, &services.command) {
        let events = events::routes(feeds.clone(), command.webhooks.clone());
        all = all.nest("/ingest", telemetry::routes(feeds.clone()).merge(events));
    }
    if let Some(iceberg) = &services.iceberg {
        all = all.merge(crate::iceberg::routes(iceberg.clone()));
    }
    finish(all, services.auth.clone(), random)
}

/// Every call of the door for exporters that speak gRPC.
pub(crate) fn exporters(services: &Services, random: Arc<dyn Random>) -> Router {
    let calls = services.feeds.clone().map(otlp::routes).unwrap_or_default();
    finish(calls, services.auth.clone(), random)
}

/// Adds what every request goes through.
fn finish(router: Router, auth: Arc<dyn AdminAuth>, random: Arc<dyn Random>) -> Router {
    router
        .fallback(async || {
            ApiError::not_found(
                "no such path; the admin API lies under /admin/v1, the Iceberg catalogue under /iceberg/v1",
            )
        })
        .method_not_allowed_fallback(async || {
            ApiError::new(
                StatusCode::METHOD_NOT_ALLOWED,
                "method_not_allowed",
                "the path does not take this method",
            )
        })
        .layer(Extension(auth))
        .layer(from_fn_with_state(random, around))
}

/// Gives the request an id, counts it, and turns a panic of its handler into a 500.
async fn around(State(random): State<Arc<dyn Random>>, request: Request, next: Next) -> Response {
    let id = format!("{:016x}", random_u64(random.as_ref()));
    let span = tracing::info_span!("http", request = %id, method = %request.method());
    let answered = AssertUnwindSafe(next.run(request)).catch_unwind().instrument(span).await;
    let mut response = answered.unwrap_or_else(|_| {
        // The panic hook has logged why.
        metrics::counter!("benteng_http_panics_total").increment(1);
        ApiError::internal("the request met a defect; the node's log says which").into_response()
    });
    if let Ok(value) = HeaderValue::from_str(&id) {
        response.headers_mut().insert(REQUEST_ID, value);
    }
    let status = response.status().as_str().to_owned();
    metrics::counter!("benteng_http_requests_total", "status" => status).increment(1);
    response
}

/// Reads the JSON body of a request that has no caller; all others go through `Caller::json`.
async fn json<T: DeserializeOwned>(body: axum::body::Body) -> Result<T, ApiError> {
    parse(&whole(body, JSON_MAX).await?)
}

/// The limit of a page: what was asked for, within bounds.
fn page_limit(asked: Option<usize>) -> usize {
    asked.unwrap_or(PAGE_MAX).clamp(1, PAGE_MAX)
}

#[cfg(test)]
mod tests;
