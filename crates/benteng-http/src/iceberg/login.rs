//! Who asks, and tokens for credentials: `credential = ACCESS_KEY_ID:SECRET_ACCESS_KEY` of every Iceberg client.
//! Source: the specification's `/v1/oauth/tokens`; RFC 6749 §4.4 and §5.2, RFC 8693.

use std::collections::HashMap;

use axum::Json;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use benteng_identity::Principal;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use serde_json::json;
use zeroize::Zeroizing;

use super::fault::Fault;
use super::token::{Claim, Tokens};
use super::{Shared, names};
use crate::body::whole;
use crate::caller::{Caller, Gate, credential, unconfirmed};
use crate::{Credential, Proof};

/// Bytes of the form that asks for a token: anybody may send one.
const FORM_MAX: usize = 8 << 10;
/// How long a token serves. Whoever loses a right loses it at once all the same.
const LIFE_SECONDS: i64 = 12 * 3600;
const ACCESS_TOKEN: &str = "urn:ietf:params:oauth:token-type:access_token";

/// The caller of a request. Errors: 401 for nobody.
pub(super) async fn caller(shared: &Shared, gate: &Gate, headers: &HeaderMap) -> Result<Caller, Fault> {
    let how = "send a token of /iceberg/v1/oauth/tokens; clients get one for credential = KEY_ID:SECRET";
    let shown = credential(headers)?.ok_or_else(|| Fault::unauthenticated(how))?;
    let (who, proof) = prove(shared, gate, shown).await?;
    Ok(gate.admit(who, proof))
}

/// As [`Gate::prove`]; a token of this catalogue proves what it was given for.
async fn prove(shared: &Shared, gate: &Gate, shown: Credential) -> Result<(Principal, Proof), Fault> {
    match shown {
        Credential::Bearer(token) if Tokens::is_one(&token) => {
            let ended =
                || Fault::from(gate.refuse("the token has ended or is none of this site; get a new one"));
            let claim = shared.tokens.read(&token, shared.now()).ok_or_else(ended)?;
            shared.bearer(claim).await?.ok_or_else(ended)
        }
        other => Ok(gate.prove(other).await?),
    }
}

impl Shared {
    /// Seconds since 1970.
    pub(super) fn now(&self) -> i64 {
        self.node.clock.wall().0.div_euclid(1_000_000)
    }

    /// Whom a token stands for now; `None`: nobody any more.
    async fn bearer(&self, claim: Claim) -> Result<Option<(Principal, Proof)>, Fault> {
        let identity = &self.node.identity;
        Ok(match claim {
            Claim::Key(id) => {
                let found = identity.access_key(&id).await?;
                found.map(|(who, _)| (who, Proof::Key(id)))
            }
            Claim::User { name, password } => {
                let found = identity.scram(&name).await?;
                let same = found.filter(|(_, now)| self.tokens.mark(&now.salt) == password);
                same.map(|(who, now)| (who, Proof::Password { user: name, salt: now.salt }))
            }
            // It says where somebody may write, not who asks.
            Claim::Folder { .. } => None,
        })
    }
}

/// Answers `POST /v1/oauth/tokens`: a token for a credential, or for a token that has not ended.
pub(super) async fn token(shared: &Shared, gate: &Gate, headers: &HeaderMap, body: Body) -> Response {
    match claim(shared, gate, headers, body).await {
        Ok(claim) => {
            let token = shared.tokens.sign(claim, shared.now().saturating_add(LIFE_SECONDS));
            let body = json!({
                "access_token": token,
                "token_type": "bearer",
                "expires_in": LIFE_SECONDS,
                "issued_token_type": ACCESS_TOKEN,
            });
            let mut response = Json(body).into_response();
            response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
            response
        }
        Err(fault) if fault.status.is_server_error() => fault.into_response(),
        // Here the specification wants OAuth's own errors.
        Err(fault) => {
            let (status, code) = match fault.status {
                StatusCode::UNAUTHORIZED => (StatusCode::UNAUTHORIZED, "invalid_client"),
                StatusCode::REQUEST_TIMEOUT => (StatusCode::REQUEST_TIMEOUT, "invalid_request"),
                _ => (StatusCode::BAD_REQUEST, "invalid_request"),
            };
            let body = json!({"error": code, "error_description": fault.message});
            (status, Json(body)).into_response()
        }
    }
}

/// What a new token says: it ends with the key or password that it goes back to, however often it is exchanged.
async fn claim(shared: &Shared, gate: &Gate, headers: &HeaderMap, body: Body) -> Result<Claim, Fault> {
    let form = Zeroizing::new(whole(body, FORM_MAX).await?.to_vec());
    let shown = offered(&form, headers)?;
    let (who, proof) = prove(shared, gate, shown).await?;
    let claim = match proof {
        Proof::Key(id) => Claim::Key(id),
        Proof::Password { user, salt } => Claim::User { name: user, password: shared.tokens.mark(&salt) },
        Proof::Root => return Err(Fault::bad_request("tokens are given for an access key or a password")),
    };
    // The gate has waited for a quorum; a second wait would outlast the 5 s within which we answer.
    if !who.confirmed {
        return Err(unconfirmed().into());
    }
    Ok(claim)
}

/// The credential for which a token is asked.
fn offered(form: &[u8], headers: &HeaderMap) -> Result<Credential, Fault> {
    let form = std::str::from_utf8(form).map_err(|_| Fault::bad_request("the form is not UTF-8"))?;
    let mut form: HashMap<String, String> = names::pairs(form)?.into_iter().collect();
    let mut take = |name: &str| form.remove(name).filter(|value| !value.is_empty()).map(Zeroizing::new);
    match take("grant_type").as_deref().map(String::as_str) {
        Some("client_credentials") => {
            match (take("client_id"), take("client_secret"), credential(headers)?) {
                (Some(id), Some(password), _) => Ok(Credential::Basic { user: id.to_string(), password }),
                (None, None, Some(basic @ Credential::Basic { .. })) => Ok(basic),
                _ => Err(Fault::bad_request("client_id and client_secret are wanted")),
            }
        }
        Some("urn:ietf:params:oauth:grant-type:token-exchange") => {
            let token = take("subject_token").map(Credential::Bearer);
            token.ok_or_else(|| Fault::bad_request("a subject_token is wanted"))
        }
        _ => Err(Fault::bad_request("grant_type is client_credentials or token exchange")),
    }
}
