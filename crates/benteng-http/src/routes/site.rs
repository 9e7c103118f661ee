//! Status, doctor, site time, nodes and their draining, scrub, join tokens, join.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::routing::{delete, get, post};
use axum::{Json, Router};
use benteng_identity::{Action, Resource};
use serde::Deserialize;

use super::json;
use crate::api::{
    DoctorReport, JoinAnswer, NewToken, NodeRemoved, NodeStatus, ScrubBegun, ScrubStatus, SiteStatus,
    TokenRequest,
};
use crate::caller::{Caller, Gate};
use crate::{Admin, ApiError, Drain, ObjectNames};

type Node = State<Arc<dyn Admin>>;

pub(super) fn routes(admin: Arc<dyn Admin>) -> Router {
    Router::new()
        .route("/site/status", get(status))
        .route("/site/doctor", get(doctor))
        .route("/site/time/{today}", post(step_time))
        .route("/nodes", get(nodes))
        .route("/nodes/{node}", delete(remove))
        .route("/nodes/{node}/drain", post(drain))
        .route("/nodes/{node}/undrain", post(undrain))
        .route("/scrub", get(scrub_status).post(scrub))
        .route("/tokens", post(create_token))
        .route("/join", post(join))
        .with_state(admin)
}

async fn status(State(admin): Node, caller: Caller) -> Result<Json<SiteStatus>, ApiError> {
    caller.may(Action::ReadStatus, Resource::Site)?;
    Ok(Json(admin.status().await?))
}

async fn doctor(State(admin): Node, caller: Caller) -> Result<Json<DoctorReport>, ApiError> {
    caller.may(Action::ReadStatus, Resource::Site)?;
    let manages = caller.may(Action::ManageNodes, Resource::Site).is_ok();
    let names = if manages { ObjectNames::Shown } else { ObjectNames::Hidden };
    Ok(Json(admin.doctor(names).await?))
}

async fn step_time(
    State(admin): Node,
    caller: Caller,
    Path(today): Path<String>,
) -> Result<Json<SiteStatus>, ApiError> {
    caller.may(Action::ManageNodes, Resource::Site)?;
    let status = admin.step_time(&today).await?;
    tracing::warn!(principal = caller.0.name, site_time = status.site_time, "site time stepped");
    Ok(Json(status))
}

async fn nodes(State(admin): Node, caller: Caller) -> Result<Json<Vec<NodeStatus>>, ApiError> {
    caller.may(Action::ReadStatus, Resource::Site)?;
    Ok(Json(admin.nodes().await?))
}

async fn drain(
    State(admin): Node,
    caller: Caller,
    Path(node): Path<u64>,
) -> Result<Json<NodeStatus>, ApiError> {
    caller.may(Action::ManageNodes, Resource::Site)?;
    Ok(Json(admin.drain(node, Drain::Away).await?))
}

async fn undrain(
    State(admin): Node,
    caller: Caller,
    Path(node): Path<u64>,
) -> Result<Json<NodeStatus>, ApiError> {
    caller.may(Action::ManageNodes, Resource::Site)?;
    Ok(Json(admin.drain(node, Drain::Back).await?))
}

/// How a node is removed.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Removal {
    /// Fewer than three voters may be left (S8).
    #[serde(default)]
    accept_one_voter: bool,
}

async fn remove(
    State(admin): Node,
    caller: Caller,
    Path(node): Path<u64>,
    Query(how): Query<Removal>,
) -> Result<Json<NodeRemoved>, ApiError> {
    caller.may(Action::ManageNodes, Resource::Site)?;
    Ok(Json(admin.remove_node(node, how.accept_one_voter).await?))
}

async fn scrub_status(State(admin): Node, caller: Caller) -> Result<Json<ScrubStatus>, ApiError> {
    caller.may(Action::ReadStatus, Resource::Site)?;
    Ok(Json(admin.scrub_status().await?))
}

async fn scrub(State(admin): Node, caller: Caller, body: Body) -> Result<Json<Vec<ScrubBegun>>, ApiError> {
    caller.may(Action::ManageNodes, Resource::Site)?;
    Ok(Json(admin.scrub(caller.json(body).await?).await?))
}

async fn create_token(State(admin): Node, caller: Caller, body: Body) -> Result<Json<NewToken>, ApiError> {
    caller.may(Action::ManageNodes, Resource::Site)?;
    let request: TokenRequest = caller.json(body).await?;
    let (replaces, accept_loss) = (request.replaces, request.accept_loss);
    let made = admin.create_token(request).await?;
    let valid_seconds = made.valid_seconds;
    tracing::info!(principal = caller.0.name, valid_seconds, ?replaces, accept_loss, "join token made");
    Ok(Json(made))
}

/// No caller here: a node that joins has nothing but its token.
async fn join(State(admin): Node, gate: Gate, body: Body) -> Result<Json<JoinAnswer>, ApiError> {
    let request = json(body).await?;
    // Hung up on after the check, a node would have spent its token for no answer.
    let proven = move || gate.keep();
    Ok(Json(admin.join(request, &proven).await?))
}
