//! The command centre: what happens as it happens, and incidents from their opening to their end.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::response::Sse;
use axum::response::sse::{Event, KeepAlive};
use axum::routing::{get, put};
use axum::{Json, Router};
use benteng_command::{
    Change, CommandCenter, Filter, Incident, Incidents, Live, NewIncident, Place, Webhooks,
};
use benteng_identity::{Action, Resource};
use chrono::{DateTime, Utc};
use futures::{Stream, StreamExt};
use http::{HeaderMap, StatusCode};
use serde::Deserialize;

use super::arrival::request_key;
use crate::ApiError;
use crate::caller::Caller;

/// Bytes of a webhook's rules that are read.
const RULES_MAX: usize = 2 << 20;
/// Events that are sent on one look at their listener, at most.
const EVENTS_PER_CHECK: usize = 64;

pub(super) fn routes(command: CommandCenter) -> Router {
    let CommandCenter { live, incidents, webhooks } = command;
    let incidents = Router::new()
        .route("/incidents", get(list).post(open))
        .route("/incidents/{id}", get(history).post(change))
        .with_state(incidents);
    let webhooks = Router::new().route("/webhooks/{name}", put(set)).with_state(webhooks);
    Router::new().route("/live", get(listen)).with_state(live).merge(incidents).merge(webhooks)
}

#[derive(Deserialize)]
struct Wanted {
    kind: Option<String>,
    severity: Option<String>,
    area: Option<String>,
    within: Option<String>,
    since: Option<DateTime<Utc>>,
}

/// Server-sent events (<https://html.spec.whatwg.org/multipage/server-sent-events.html>). A client that comes back with
/// `Last-Event-ID` hears what it has missed.
async fn listen(
    State(live): State<Live>,
    caller: Caller,
    Query(wanted): Query<Wanted>,
    headers: HeaderMap,
) -> Result<Sse<impl Stream<Item = Result<Event, Infallible>>>, ApiError> {
    caller.may(Action::RunSql, Resource::Site)?;
    let Wanted { kind, severity, area, within, since } = wanted;
    let filter = Filter::parse(kind.as_deref(), severity.as_deref(), area.as_deref(), within.as_deref())?;
    let place = match headers.get("last-event-id").map(|id| id.to_str().unwrap_or_default()) {
        Some(id) if !id.is_empty() => Some(id.parse::<Place>()?),
        _ => since.map(|since| Place::since(since.timestamp_micros())),
    };
    let said = live.listen(caller.0.clone(), place, filter).await?;
    let events = said.map(|said| {
        Ok(match said {
            Ok(said) => Event::default().id(said.place.to_string()).event(said.kind).data(said.row),
            // The last word: the client comes back by itself, with its place.
            Err(e) => last_word(&e.to_string()),
        })
    });
    Ok(Sse::new(while_standing(caller, events)).keep_alive(KeepAlive::default()))
}

/// Events for as long as the caller's credential holds: it is asked about before whatever is ready is sent.
fn while_standing(
    caller: Caller,
    events: impl Stream<Item = Result<Event, Infallible>> + Send,
) -> impl Stream<Item = Result<Event, Infallible>> + Send {
    let listening = Some((caller, Box::pin(events.ready_chunks(EVENTS_PER_CHECK))));
    let checked = futures::stream::unfold(listening, |listening| async move {
        let (caller, mut events) = listening?;
        let ready = events.next().await?;
        let stands = caller.still_stands().await;
        Some(match stands {
            Ok(()) => (ready, Some((caller, events))),
            Err(e) => (vec![Ok(last_word(&e.message))], None),
        })
    });
    checked.flat_map(futures::stream::iter)
}

fn last_word(why: &str) -> Event {
    Event::default().event("error").data(why.replace(['\r', '\n'], " "))
}

#[derive(Deserialize)]
struct Which {
    #[serde(default)]
    all: bool,
}

async fn list(
    State(incidents): State<Incidents>,
    caller: Caller,
    Query(which): Query<Which>,
) -> Result<Json<Vec<Incident>>, ApiError> {
    caller.may(Action::RunSql, Resource::Site)?;
    Ok(Json(incidents.list(&caller.0, which.all).await?))
}

async fn history(
    State(incidents): State<Incidents>,
    caller: Caller,
    Path(id): Path<String>,
) -> Result<Json<Vec<Incident>>, ApiError> {
    caller.may(Action::RunSql, Resource::Site)?;
    Ok(Json(incidents.history(&caller.0, &id).await?))
}

async fn open(
    State(incidents): State<Incidents>,
    caller: Caller,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Incident>, ApiError> {
    caller.may(Action::RunSql, Resource::Site)?;
    let (new, key): (NewIncident, _) = (caller.json(body).await?, request_key(&caller, &headers));
    Ok(Json(incidents.open(&Arc::new(caller.0), new, key).await?))
}

async fn change(
    State(incidents): State<Incidents>,
    caller: Caller,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Incident>, ApiError> {
    caller.may(Action::RunSql, Resource::Site)?;
    let (change, key): (Change, _) = (caller.json(body).await?, request_key(&caller, &headers));
    Ok(Json(incidents.change(&Arc::new(caller.0), &id, &change, key).await?))
}

/// The rules of a name, as TOML.
async fn set(
    State(webhooks): State<Webhooks>,
    caller: Caller,
    Path(name): Path<String>,
    body: Body,
) -> Result<StatusCode, ApiError> {
    caller.may(Action::RunSql, Resource::Site)?;
    let bytes = caller.bytes(body, RULES_MAX).await?;
    let rules = std::str::from_utf8(&bytes).map_err(|_| ApiError::bad_request("the rules are not UTF-8"))?;
    webhooks.set(&Arc::new(caller.0), &name, rules).await?;
    Ok(StatusCode::NO_CONTENT)
}
