//! Who asks: the principal of a request, from its `Authorization` header.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::FromRequestParts;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use benteng_identity::{AFTER_GUESSES, Action, Principal, Resource, authorize};
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, StatusCode, header};
use serde::de::DeserializeOwned;
use zeroize::Zeroizing;

use crate::body::{JSON_MAX, parse, whole};
use crate::door::Visit;
use crate::{AdminAuth, ApiError, Credential, Proof};

/// Longer headers are refused unread.
const HEADER_MAX: usize = 4096;

/// Checks the credentials of one request, and keeps the seat of whom it admits.
pub(crate) struct Gate {
    auth: Arc<dyn AdminAuth>,
    visit: Arc<Visit>,
}

impl Gate {
    /// The caller of a request.
    ///
    /// Errors: 400 for a header that does not parse; 401 for none, and for a credential that proves nothing.
    pub(crate) async fn caller(&self, headers: &HeaderMap) -> Result<Caller, ApiError> {
        let how = "send a credential: `Authorization: Bearer TOKEN`, or user and password by Basic";
        let shown = credential(headers)?.ok_or_else(|| unauthenticated(how))?;
        let (who, proof) = self.prove(shown).await?;
        Ok(self.admit(who, proof))
    }

    /// Whom a credential proves, and by what. Errors: 401.
    pub(crate) async fn prove(&self, shown: Credential) -> Result<(Principal, Proof), ApiError> {
        let is_password = matches!(shown, Credential::Basic { .. });
        match self.auth.principal(shown, self.visit.seat.origin()).await? {
            Some(proven) => Ok(proven),
            None if is_password => {
                Err(self.refuse(&format!("the user name or password is wrong; {AFTER_GUESSES}")))
            }
            None => Err(self.refuse("the token is wrong")),
        }
    }

    /// As [`refused`]; the log says where it came from. Not the name: a password may have been typed there.
    pub(crate) fn refuse(&self, message: &str) -> ApiError {
        tracing::info!(peer = %self.visit.seat.peer(), stranger = true, "http login refused");
        refused(message)
    }

    /// Lets in who is proven: its connection stays until it is answered.
    pub(crate) fn admit(&self, who: Principal, proof: Proof) -> Caller {
        self.keep();
        Caller(who, Standing { auth: self.auth.clone(), proof })
    }

    /// Keeps the seat until the answer is sent: only for who has proved something.
    pub(crate) fn keep(&self) {
        self.visit.keep();
    }
}

impl<S: Sync> FromRequestParts<S> for Gate {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _state: &S) -> Result<Gate, ApiError> {
        match (parts.extensions.get().cloned(), parts.extensions.get().cloned()) {
            (Some(auth), Some(visit)) => Ok(Gate { auth, visit }),
            _ => Err(ApiError::internal("the request has not come through a door")),
        }
    }
}

/// Counts a login as refused (401).
fn refused(message: &str) -> ApiError {
    metrics::counter!("benteng_http_logins_refused_total").increment(1);
    unauthenticated(message)
}

/// Known here, but by no quorum (503).
pub(crate) fn unconfirmed() -> ApiError {
    ApiError::unavailable(
        "the site has no quorum that could confirm who you are; until then only its status can be seen",
    )
}

fn unauthenticated(message: &str) -> ApiError {
    ApiError::new(StatusCode::UNAUTHORIZED, "unauthenticated", message)
}

/// Reads the `Authorization` header.
pub(crate) fn credential(headers: &HeaderMap) -> Result<Option<Credential>, ApiError> {
    let bad = || ApiError::bad_request("the Authorization header is neither `Bearer TOKEN` nor `Basic …`");
    let mut values = headers.get_all(header::AUTHORIZATION).iter();
    let Some(value) = values.next() else { return Ok(None) };
    if values.next().is_some() || value.len() > HEADER_MAX {
        return Err(bad());
    }
    let (scheme, rest) = value.to_str().map_err(|_| bad())?.split_once(' ').ok_or_else(bad)?;
    let rest = rest.trim();
    // InfluxDB's clients say `Token`.
    let bears = ["bearer", "token"].iter().any(|known| scheme.eq_ignore_ascii_case(known));
    if bears && !rest.is_empty() {
        return Ok(Some(Credential::Bearer(Zeroizing::new(rest.to_owned()))));
    }
    if scheme.eq_ignore_ascii_case("basic") {
        let plain = Zeroizing::new(STANDARD.decode(rest).map_err(|_| bad())?);
        let text = std::str::from_utf8(&plain).map_err(|_| bad())?;
        let (user, password) = text.split_once(':').ok_or_else(bad)?;
        let password = Zeroizing::new(password.to_owned());
        return Ok(Some(Credential::Basic { user: user.to_owned(), password }));
    }
    Err(bad())
}

/// The caller of a request. Every handler asks it before it does anything. Never anonymous: for nobody, nothing is
/// read or looked up.
pub(crate) struct Caller(pub(crate) Principal, Standing);

/// What it takes to ask about a caller again.
struct Standing {
    auth: Arc<dyn AdminAuth>,
    proof: Proof,
}

impl Caller {
    /// Lets the caller do `action` on `on`, or fails: 403; 503 without a quorum.
    pub(crate) fn may(&self, action: Action, on: Resource<'_>) -> Result<(), ApiError> {
        match authorize(&self.0, action, on) {
            Ok(()) => Ok(()),
            Err(_) if !self.0.confirmed => Err(unconfirmed()),
            Err(denied) => Err(denied.into()),
        }
    }

    /// By what it was proven.
    pub(crate) fn proof(&self) -> &Proof {
        &self.1.proof
    }

    /// Fails (401) unless the same credential has the same rights still. Asked after every body: when that ends is up
    /// to its sender.
    pub(crate) async fn still_stands(&self) -> Result<(), ApiError> {
        let now = self.1.auth.holder(&self.1.proof).await?;
        if now.as_ref() == Some(&self.0) {
            return Ok(());
        }
        Err(refused("the credential or its rights changed while the request came; nothing was done"))
    }

    /// Reads a body of a caller who still stands at its end. Errors: 401, 408, 413, 503.
    pub(crate) async fn bytes(&self, body: Body, bytes_max: usize) -> Result<Bytes, ApiError> {
        let bytes = whole(body, bytes_max).await?;
        if !self.0.confirmed {
            return Err(unconfirmed());
        }
        self.still_stands().await?;
        Ok(bytes)
    }

    /// As [`Caller::bytes`], for JSON.
    pub(crate) async fn json<T: DeserializeOwned>(&self, body: Body) -> Result<T, ApiError> {
        parse(&self.bytes(body, JSON_MAX).await?)
    }
}

impl<S: Sync> FromRequestParts<S> for Caller {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Caller, ApiError> {
        let gate = Gate::from_request_parts(parts, state).await?;
        gate.caller(&parts.headers).await
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn read(value: &str) -> String {
        let mut headers = HeaderMap::new();
        headers.insert(
            header::AUTHORIZATION,
            HeaderValue::from_str(value).expect("test values are visible ASCII"),
        );
        match credential(&headers) {
            Ok(Some(Credential::Bearer(token))) => format!("bearer {}", *token),
            Ok(Some(Credential::Basic { user, password })) => format!("basic {user} {}", *password),
            Ok(None) => "none".into(),
            Err(e) => format!("{} {}", e.status.as_u16(), e.code),
        }
    }

    #[test]
    fn authorization_headers_are_read_or_refused() {
        let check = |header: &str, expected: &str| assert_eq!(read(header), expected, "{header}");
        check("Bearer abc", "bearer abc");
        check("bearer   abc ", "bearer abc");
        check("Token BTKEY:secret", "bearer BTKEY:secret");
        check("Basic YWRtaW46cGE6c3M=", "basic admin pa:ss");
        check("Basic YWRtaW4=", "400 bad_request"); // no colon
        check("Basic ????", "400 bad_request");
        check("Basic /////w==", "400 bad_request"); // not UTF-8
        check("Bearer ", "400 bad_request");
        check("Bearer", "400 bad_request");
        check("Digest x", "400 bad_request");
        check(&format!("Bearer {}", "a".repeat(5000)), "400 bad_request");
        assert!(matches!(credential(&HeaderMap::new()), Ok(None)));
        let mut two = HeaderMap::new();
        two.append(header::AUTHORIZATION, HeaderValue::from_static("Bearer a"));
        two.append(header::AUTHORIZATION, HeaderValue::from_static("Bearer b"));
        assert!(credential(&two).is_err(), "two headers are two answers to who asks");
    }
}
