//! Who calls. A handshake with user and password gives a token that goes with every later call; an access key is
//! a token by itself. The user is looked up at each call: whoever was deleted, lost a role or has another
//! password is out at once.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base64::alphabet;
use base64::engine::general_purpose::{GeneralPurpose, GeneralPurposeConfig, URL_SAFE_NO_PAD};
use base64::engine::{DecodePaddingMode, Engine as _};
use benteng_host::{Host, Origin, random_array};
use benteng_identity::{Identity, Principal, Role, Secret};
use benteng_lake::{Lake, LakeSession};
use bytes::Bytes;
use datafusion::execution::context::SessionContext;
use futures::future::BoxFuture;
use ring::digest::{SHA256, digest};
use tonic::metadata::MetadataMap;

use super::prepared::{Handle, Prepared};
use super::recent::Recent;
use crate::catalog;
use crate::error::SqlError;
use crate::sessions::Entry;
use crate::settings::Settings;

/// Go's client leaves out the padding, others do not.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
/// Longer headers are refused unread.
const HEADER_MAX: usize = 4096;
/// Logins of the door; one more ends the one that was not used for the longest time.
const LOGINS_MAX: usize = 256;
/// Prepared statements of one login; one more ends the one that was not used for the longest time.
const PREPARED_MAX: usize = 256;

/// What a caller shows for itself.
pub enum Credential {
    /// A handshake.
    Password {
        /// The user's name.
        user: String,
        /// Its SQL password.
        password: Secret,
        /// It waits behind the others of this address.
        from: Origin,
    },
    /// An access key of a user, as for S3.
    Key {
        /// Public half.
        id: String,
        /// Secret half.
        secret: Secret,
    },
    /// A user who has logged in before: is it still one, and with which roles?
    Known {
        /// The user's name.
        user: String,
        /// Of the password that it has proved: the name may be another's by now.
        salt: Bytes,
    },
}

/// Tells callers apart: [`Identity`], or memory in tests.
pub trait Callers: Send + Sync + 'static {
    /// The user whom a credential proves, and the salt of its password (empty for a key); `None`: nobody, or disabled.
    fn caller(
        &self,
        credential: Credential,
    ) -> BoxFuture<'static, Result<Option<(Principal, Bytes)>, benteng_identity::Error>>;
}

impl Callers for Identity {
    fn caller(
        &self,
        credential: Credential,
    ) -> BoxFuture<'static, Result<Option<(Principal, Bytes)>, benteng_identity::Error>> {
        let identity = self.clone();
        Box::pin(async move {
            match credential {
                Credential::Password { user, password, from } => {
                    identity.login(&user, password.expose(), &from).await
                }
                Credential::Key { id, secret } => {
                    let found = identity.access_key(&id).await?;
                    Ok(found
                        .filter(|(_, known)| known.same_as(secret.expose()))
                        .map(|(user, _)| (user, Bytes::new())))
                }
                Credential::Known { user, salt } => {
                    let found = identity.still(&user, &salt).await?;
                    Ok(found.map(|user| (user, salt)))
                }
            }
        })
    }
}

/// What a user sees of the lake, with the rights that he had when it was made.
type View = (Arc<Principal>, LakeSession);

/// One login: what its calls share.
pub(super) struct Login {
    user: String,
    salt: Bytes,
    view: Mutex<Option<View>>,
    prepared: Mutex<Recent<Handle, Arc<Prepared>>>,
}

impl Login {
    fn new(user: String, salt: Bytes, idle: Duration) -> Login {
        Login { user, salt, view: Mutex::default(), prepared: Mutex::new(Recent::new(PREPARED_MAX, idle)) }
    }

    pub(super) fn prepared(&self) -> MutexGuard<'_, Recent<Handle, Arc<Prepared>>> {
        self.prepared.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The caller of one call.
pub(super) struct Caller {
    pub(super) login: Arc<Login>,
    pub(super) principal: Arc<Principal>,
    pub(super) lake: LakeSession,
}

/// All logins of the door.
pub(super) struct Logins {
    host: Host,
    callers: Box<dyn Callers>,
    lake: Lake,
    template: SessionContext,
    idle: Duration,
    /// By SHA-256 of the token: how long a look-up takes says nothing of the tokens that there are.
    logins: Mutex<Recent<[u8; 32], Arc<Login>>>,
}

impl Logins {
    pub(super) fn new(
        host: &Host,
        callers: Box<dyn Callers>,
        lake: Lake,
        template: SessionContext,
        idle: Duration,
    ) -> Logins {
        Logins {
            host: host.clone(),
            callers,
            lake,
            template,
            idle,
            logins: Mutex::new(Recent::new(LOGINS_MAX, idle)),
        }
    }

    fn logins(&self) -> MutexGuard<'_, Recent<[u8; 32], Arc<Login>>> {
        self.logins.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks user and password of a handshake; returns the token of the new login.
    ///
    /// Errors: 28000, 28P01; 42501 for a user who may not run SQL; 57P03 without a quorum.
    pub(super) async fn begin(&self, headers: &MetadataMap, from: Origin) -> Result<String, SqlError> {
        let Some(Shown::Basic { user, password }) = shown(headers)? else {
            return Err(
                SqlError::new("28000", "a handshake needs user and password").hint("send them as `Basic`")
            );
        };
        let peer = from.peer();
        let credential = Credential::Password { user: user.clone(), password, from };
        let Some((principal, salt)) = self.ask(credential).await? else {
            return Err(refused(peer, SqlError::wrong_password(&user)));
        };
        let login = Arc::new(Login::new(user, salt, self.idle));
        self.view(&login, principal).map_err(|e| refused(peer, e))?;
        let token = URL_SAFE_NO_PAD.encode(random_array::<32>(self.host.random.as_ref()));
        tracing::info!(principal = login.user, "flight sql login");
        self.logins().insert(hash(&token), login, self.host.clock.now());
        Ok(token)
    }

    /// The caller of a call, by its token. Errors: 28000, 42501, 57P03.
    pub(super) async fn caller(&self, headers: &MetadataMap, peer: SocketAddr) -> Result<Caller, SqlError> {
        let token = match shown(headers)? {
            Some(Shown::Bearer(token)) => token,
            Some(Shown::Basic { .. }) => {
                let e = SqlError::new("28000", "a password is for the handshake alone");
                return Err(e.hint("call Handshake with it, then send the token that it answers"));
            }
            None => {
                let e = SqlError::new("28000", "nobody is logged in");
                return Err(e.hint("connect with user and password"));
            }
        };
        let key = hash(token.expose());
        let found = self.logins().get(&key, self.host.clock.now()).cloned();
        let credential = match (token.expose().split_once(':'), &found) {
            (Some((id, secret)), _) => {
                Credential::Key { id: id.to_owned(), secret: Secret::new(secret.to_owned()) }
            }
            (None, Some(login)) => Credential::Known { user: login.user.clone(), salt: login.salt.clone() },
            (None, None) => {
                return Err(
                    SqlError::new("28000", "the login is not known or has ended").hint("connect again")
                );
            }
        };
        let Some((principal, salt)) = self.ask(credential).await? else {
            self.logins().remove(&key);
            return Err(refused(peer, SqlError::new("28000", "the login is not valid, or not any more")));
        };
        let login = found.unwrap_or_else(|| {
            let login = Arc::new(Login::new(principal.name.clone(), salt, self.idle));
            self.logins().insert(key, Arc::clone(&login), self.host.clock.now());
            login
        });
        let (principal, lake) = self.view(&login, principal)?;
        Ok(Caller { login, principal, lake })
    }

    /// Ends the login of a call; what it prepared is gone.
    pub(super) fn end(&self, headers: &MetadataMap) -> Result<(), SqlError> {
        if let Some(Shown::Bearer(token)) = shown(headers)? {
            self.logins().remove(&hash(token.expose()));
        }
        Ok(())
    }

    async fn ask(&self, credential: Credential) -> Result<Option<(Principal, Bytes)>, SqlError> {
        self.callers.caller(credential).await.map_err(|e| {
            tracing::warn!(error = %e, stranger = true, "flight sql login could not be checked");
            let code = if e.is_retryable() { "57P03" } else { "XX000" };
            SqlError::new(code, format!("the login could not be checked: {e}"))
        })
    }

    /// The login's view of the lake, made anew when its user's rights have changed. Errors: 42501.
    fn view(&self, login: &Login, principal: Principal) -> Result<View, SqlError> {
        let mut view = login.view.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((known, lake)) = view.as_ref().filter(|(known, _)| **known == principal) {
            return Ok((Arc::clone(known), lake.clone()));
        }
        let principal = Arc::new(principal);
        let lake = self.lake.session(Arc::clone(&principal), &self.template)?;
        let settings = Settings::new(&principal.name, principal.roles.contains(&Role::Admin));
        lake.configure(|options| settings.apply(options));
        let settings = Arc::new(Mutex::new(settings));
        catalog::personal(&lake, &Entry::alone(&principal.name, &settings, &self.host));
        *view = Some((Arc::clone(&principal), lake.clone()));
        Ok((principal, lake))
    }
}

fn refused(peer: SocketAddr, e: SqlError) -> SqlError {
    metrics::counter!("benteng_sql_logins_refused_total", "sqlstate" => e.code).increment(1);
    tracing::info!(%peer, sqlstate = e.code, stranger = true, "flight sql login refused");
    e
}

fn hash(token: &str) -> [u8; 32] {
    let digest = digest(&SHA256, token.as_bytes());
    let mut out = [0; 32];
    out.copy_from_slice(digest.as_ref());
    out
}

/// What the `authorization` header holds.
enum Shown {
    Basic { user: String, password: Secret },
    Bearer(Secret),
}

/// Reads the `authorization` header. Errors: 28000.
fn shown(headers: &MetadataMap) -> Result<Option<Shown>, SqlError> {
    let bad = || SqlError::new("28000", "the authorization header is neither `Bearer TOKEN` nor `Basic …`");
    let mut values = headers.get_all("authorization").iter();
    let Some(value) = values.next() else { return Ok(None) };
    // Some clients say it twice; two different ones are two answers to who asks.
    if values.any(|other| other != value) || value.len() > HEADER_MAX {
        return Err(bad());
    }
    let (scheme, rest) = value.to_str().map_err(|_| bad())?.split_once(' ').ok_or_else(bad)?;
    let rest = rest.trim();
    if scheme.eq_ignore_ascii_case("bearer") && !rest.is_empty() {
        return Ok(Some(Shown::Bearer(Secret::new(rest.to_owned()))));
    }
    if scheme.eq_ignore_ascii_case("basic") {
        let plain = String::from_utf8(BASE64.decode(rest).map_err(|_| bad())?).map_err(|_| bad())?;
        let plain = Secret::new(plain);
        let (user, password) = plain.expose().split_once(':').ok_or_else(bad)?;
        return Ok(Some(Shown::Basic { user: user.to_owned(), password: Secret::new(password.to_owned()) }));
    }
    Err(bad())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(values: &[&'static str]) -> String {
        let mut headers = MetadataMap::new();
        for value in values {
            headers.append("authorization", tonic::metadata::MetadataValue::from_static(value));
        }
        match shown(&headers) {
            Ok(Some(Shown::Bearer(token))) => format!("bearer {}", token.expose()),
            Ok(Some(Shown::Basic { user, password })) => format!("basic {user} {}", password.expose()),
            Ok(None) => "none".into(),
            Err(e) => e.code.into(),
        }
    }

    #[test]
    fn flight_authorization_headers_are_read_or_refused() {
        for (values, expected) in [
            (&["Bearer abc"][..], "bearer abc"),
            (&["bearer   abc"], "bearer abc"),
            (&["Basic YWRtaW46cGE6c3M="], "basic admin pa:ss"),
            (&["Basic YWRtaW46cGE6c3M"], "basic admin pa:ss"), // as Go's client sends it
            (&["Basic YWRtaW4="], "28000"),                    // no colon
            (&["Basic ????"], "28000"),
            (&["Basic /////w=="], "28000"), // not UTF-8
            (&["Bearer "], "28000"),
            (&["Bearer"], "28000"),
            (&["Digest x"], "28000"),
            (&["Bearer a", "Bearer a"], "bearer a"),
            (&["Bearer a", "Bearer b"], "28000"),
            (&[], "none"),
        ] {
            assert_eq!(read(values), expected, "{values:?}");
        }
    }
}
