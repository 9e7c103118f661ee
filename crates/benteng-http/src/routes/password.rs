//! Passwords: changed by an administrator or by their user, reset by the holder of the root key (decision 0041).

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::routing::{get, post};
use axum::{Json, Router};
use benteng_identity::{Action, Identity, ResetKey, Resource};
use benteng_meta::Revision;
use benteng_objects::Objects;
use bytes::Bytes;
use http::StatusCode;
use zeroize::Zeroizing;

use super::json;
use crate::api::{PasswordRequest, ResetChallenge, ResetRequest};
use crate::caller::{Caller, Gate};
use crate::{ApiError, Proof, Services};

#[derive(Clone)]
struct Passwords {
    identity: Identity,
    objects: Objects,
    reset_key: Arc<ResetKey>,
}

pub(super) fn routes(services: &Services) -> Router {
    let Services { identity, objects, reset_key, .. } = services.clone();
    Router::new()
        .route("/users/{user}/password", post(change))
        .route("/users/{user}/password/reset", get(challenge).post(reset))
        .with_state(Passwords { identity, objects, reset_key })
}

async fn change(
    State(passwords): State<Passwords>,
    caller: Caller,
    Path(user): Path<String>,
    body: Body,
) -> Result<StatusCode, ApiError> {
    let request: PasswordRequest = caller.json(body).await?;
    let new = Zeroizing::new(request.password);
    let was = match caller.proof() {
        // Its own, by the present one, and no other is replaced. An access key that has leaked must not win the user.
        Proof::Password { user: proven, salt } if *proven == user => salt.clone(),
        _ => {
            caller.may(Action::ManageUsers, Resource::User(&user))?;
            passwords.identity.salt(&user).await?
        }
    };
    // Before, too: a caller that hangs up ends this handler, but not its command.
    tracing::info!(principal = caller.0.name, user, "password about to be changed");
    passwords.set(&user, was, &new).await?;
    tracing::info!(principal = caller.0.name, user, "password changed");
    Ok(StatusCode::NO_CONTENT)
}

/// For anybody, and for any name: it does not tell which ones exist.
async fn challenge(
    State(passwords): State<Passwords>,
    Path(user): Path<String>,
) -> Result<Json<ResetChallenge>, ApiError> {
    let salt = passwords.identity.salt(&user).await?;
    Ok(Json(ResetChallenge { challenge: passwords.reset_key.challenge(&user, &salt) }))
}

async fn reset(
    State(passwords): State<Passwords>,
    gate: Gate,
    Path(user): Path<String>,
    body: Body,
) -> Result<StatusCode, ApiError> {
    let request: ResetRequest = json(body).await?;
    let new = Zeroizing::new(request.password);
    let was = passwords.identity.salt(&user).await?;
    if !passwords.reset_key.allows(&user, &was, &new, &request.proof) {
        return Err(
            gate.refuse("the proof is not of this site's root key, or the password has changed since")
        );
    }
    gate.keep();
    tracing::warn!(user, "password about to be reset by the root key");
    passwords.set(&user, was, &new).await?;
    tracing::warn!(user, "password reset by the root key");
    Ok(StatusCode::NO_CONTENT)
}

impl Passwords {
    async fn set(&self, user: &str, was: Bytes, new: &str) -> Result<(), ApiError> {
        let older = self.objects.lacking(Revision::PASSWORDS_SET).await?;
        if !older.is_empty() {
            let nodes = older.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
            let why = format!(
                "no password can be set while these nodes are of an older release, or do not answer: {nodes}; \
                 upgrade or start them, then retry"
            );
            return Err(ApiError::new(StatusCode::CONFLICT, "older_release", why));
        }
        Ok(self.identity.set_password(user, was, new).await?)
    }
}
