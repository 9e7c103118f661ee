//! Doors of the command centre, under `/ingest/events`: what authorities, sensors and cameras tell it becomes rows of
//! `command_center.events`. The last part of the path names the format.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::routing::post;
use axum::{Json, Router};
use benteng_command::Webhooks;
use benteng_events::{Mapping, bmkg, cap, geojson, ngsi, onvif, senml, webhook};
use benteng_ingest::{Feeds, events};
use benteng_telemetry::{Micros, Refused};
use http::HeaderMap;
use serde::{Deserialize, Serialize};

use super::arrival::read;
use crate::ApiError;
use crate::caller::Caller;

pub(super) fn routes(feeds: Feeds, webhooks: Webhooks) -> Router {
    Router::new().route("/events/{format}", post(tell)).with_state((feeds, webhooks))
}

#[derive(Deserialize)]
struct About {
    /// Whose notifications these are: cameras do not say it themselves.
    #[serde(default)]
    camera: String,
    /// Rules by which any JSON is read.
    #[serde(default)]
    rules: String,
}

/// What became of a message.
#[derive(Serialize)]
struct Told {
    /// Events that are stored.
    stored: u64,
    /// Items that are not.
    dropped: u64,
    /// The first hundred of them, and why.
    refused: Vec<Item>,
    /// Values that stored events lack because they could not be read.
    flaws: Vec<Item>,
    /// Alerts that a feed only points to: fetch them and send them, too.
    links: Vec<String>,
}

#[derive(Serialize)]
struct Item {
    /// Its number in the message, from 1; 0 is the message as a whole.
    item: u64,
    why: String,
}

impl From<Refused> for Item {
    fn from(refused: Refused) -> Item {
        Item { item: refused.at, why: refused.why }
    }
}

type Decode = Box<dyn FnOnce(&[u8], Micros) -> benteng_events::Decoded + Send>;

async fn decoder(format: &str, about: About, webhooks: &Webhooks) -> Result<Decode, ApiError> {
    Ok(match format {
        "cap" => Box::new(|body, _| cap::decode(body)),
        "bmkg" => Box::new(|body, _| bmkg::decode(body)),
        "ngsi" => Box::new(ngsi::decode),
        "senml" => Box::new(senml::decode),
        "petabencana" => {
            Box::new(|body, arrived| geojson::decode(body, &Mapping::petabencana_reports(), arrived))
        }
        "onvif" if about.camera.is_empty() => {
            return Err(ApiError::bad_request(
                "say whose notifications these are: /ingest/events/onvif?camera=NAME",
            ));
        }
        "onvif" => Box::new(move |body, arrived| onvif::decode(body, &about.camera, arrived)),
        "json" if about.rules.is_empty() => {
            return Err(ApiError::bad_request(
                "say by which rules it is read: /ingest/events/json?rules=NAME",
            ));
        }
        "json" => {
            let rules = webhooks.get(&about.rules).await?;
            Box::new(move |body, arrived| webhook::decode(body, &rules, arrived))
        }
        _ => {
            return Err(ApiError::not_found(
                "the formats are bmkg, cap, json, ngsi, onvif, petabencana and senml",
            ));
        }
    })
}

async fn tell(
    State((feeds, webhooks)): State<(Feeds, Webhooks)>,
    caller: Caller,
    Path(format): Path<String>,
    Query(about): Query<About>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Told>, ApiError> {
    let sent = read(&feeds, &caller, &headers, body).await?;
    let decode = decoder(&format, about, &webhooks).await?;
    let (arrived, key) = (sent.arrived, sent.key);
    let decoding = sent.decode(move |message| {
        let decoded = decode(message, arrived);
        let told = events::Told::new(&decoded.events, arrived, key);
        // Reckoned: once as events, once as rows.
        Ok(((decoded, told), 2 * message.len()))
    });
    let ((decoded, events), room) = decoding.await?;
    let items = |refused: Vec<Refused>| refused.into_iter().map(Item::from).collect();
    let mut told = Told {
        stored: decoded.events.len() as u64,
        dropped: decoded.dropped(),
        refused: items(decoded.refused),
        flaws: items(decoded.flaws),
        links: decoded.links.into_iter().map(|link| link.url).collect(),
    };
    if let Some(events) = events? {
        for unfit in events.store(&feeds, &Arc::new(caller.0), Some(&room)).await? {
            told.stored = told.stored.saturating_sub(unfit.rows);
            told.dropped += unfit.rows;
            told.refused.push(Item { item: 0, why: unfit.why });
        }
    }
    match told.refused.first() {
        Some(Item { item, why }) if told.stored == 0 => {
            Err(ApiError::bad_request(format!("item {item}: {why}")))
        }
        _ => Ok(Json(told)),
    }
}
