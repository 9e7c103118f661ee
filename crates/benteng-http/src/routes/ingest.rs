//! Files that agencies hand in.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Query, State};
use axum::routing::post;
use axum::{Json, Router};
use benteng_identity::{Action, Resource};
use benteng_ingest::{Files, Handed, Receipt};
use benteng_sheets::Unpivot;
use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use http::StatusCode;
use serde::Deserialize;

use super::buckets::incoming;
use crate::ApiError;
use crate::caller::Caller;

pub(super) fn routes(files: Files) -> Router {
    Router::new().route("/ingest/files", post(import)).with_state(files)
}

#[derive(Deserialize)]
struct About {
    opd: String,
    name: String,
    dataset: Option<String>,
    #[serde(default)]
    unpivot: Unpivot,
}

/// Answers 200 with the receipt of a file that was read, also where it was refused: the receipt says so.
async fn import(
    State(files): State<Files>,
    caller: Caller,
    Query(about): Query<About>,
    body: Body,
) -> Result<Json<Receipt>, ApiError> {
    caller.may(Action::RunSql, Resource::Site)?;
    let turn = files.turn().await?;
    let bytes = whole(body).await?;
    caller.still_stands().await?;
    let About { opd, name, dataset, unpivot } = about;
    let file = Handed { opd, dataset, name, bytes, unpivot };
    Ok(Json(files.import(turn, &Arc::new(caller.0), file).await?))
}

/// All bytes of a file. Errors: 413 beyond the limit; 400 for one that breaks off, 408 if it stands still.
async fn whole(body: Body) -> Result<Bytes, ApiError> {
    let (mut body, mut all, limit) = (incoming(body), BytesMut::new(), Files::bytes_max());
    while let Some(piece) = body.next().await {
        all.extend_from_slice(&piece.map_err(benteng_objects::Error::Body)?);
        if all.len() as u64 > limit {
            let message = format!("the file has more than {} MiB; split it", limit >> 20);
            return Err(ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", message));
        }
    }
    Ok(all.freeze())
}
