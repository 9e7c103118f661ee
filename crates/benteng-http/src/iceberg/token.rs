//! Tokens: what one node has signed, every node of the site takes. JSON Web Tokens (RFC 7519, HS256), since clients
//! read in them when they end. They hold no right: who bears one is looked up at each request.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::hmac;
use serde::{Deserialize, Serialize};

/// `{"alg":"HS256","typ":"JWT"}`: nothing else is taken, so no token chooses how it is checked.
const HEADER: &str = "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.";

/// What a token says of its bearer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Claim {
    /// The user of this access key, as long as there is one.
    Key(String),
    /// A user, as long as its password is this one.
    User {
        name: String,
        /// [`Tokens::mark`] of the password's salt.
        password: String,
    },
    /// A user may write the files of a table that it is about to create.
    Folder { user: String, bucket: String, prefix: String },
}

#[derive(Serialize, Deserialize)]
struct Body {
    /// When it ends, seconds since 1970.
    exp: i64,
    claim: Claim,
}

/// Signs tokens and reads them.
pub(super) struct Tokens(hmac::Key);

impl Tokens {
    /// `key`: the same on every node.
    pub(super) fn new(key: &[u8; 32]) -> Tokens {
        Tokens(hmac::Key::new(hmac::HMAC_SHA256, key))
    }

    /// Whether a bearer's token is one of these.
    pub(super) fn is_one(token: &str) -> bool {
        token.starts_with(HEADER)
    }

    /// A token that ends at `exp`, seconds since 1970.
    pub(super) fn sign(&self, claim: Claim, exp: i64) -> String {
        let body = serde_json::to_vec(&Body { exp, claim }).expect("names and numbers are JSON");
        let signed = format!("{HEADER}{}", URL_SAFE_NO_PAD.encode(body));
        let tag = URL_SAFE_NO_PAD.encode(hmac::sign(&self.0, signed.as_bytes()));
        format!("{signed}.{tag}")
    }

    /// What a token says; `None` if it is not ours or has ended.
    pub(super) fn read(&self, token: &str, now: i64) -> Option<Claim> {
        let (signed, tag) = token.rsplit_once('.')?;
        let tag = URL_SAFE_NO_PAD.decode(tag).ok()?;
        hmac::verify(&self.0, signed.as_bytes(), &tag).ok()?;
        let body = URL_SAFE_NO_PAD.decode(signed.strip_prefix(HEADER)?).ok()?;
        let body: Body = serde_json::from_slice(&body).ok()?;
        (now < body.exp).then_some(body.claim)
    }

    /// Tells one password's salt from another.
    pub(super) fn mark(&self, salt: &[u8]) -> String {
        let tag = hmac::sign(&self.0, &[b"salt\0", salt].concat());
        URL_SAFE_NO_PAD.encode(&tag.as_ref()[..12])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_taken_as_signed_until_they_end() {
        let tokens = Tokens::new(&[7; 32]);
        let claim = Claim::User { name: "siti".into(), password: tokens.mark(b"salt") };
        let token = tokens.sign(claim.clone(), 1000);
        assert!(Tokens::is_one(&token) && token.split('.').count() == 3);
        assert_eq!(tokens.read(&token, 999), Some(claim.clone()));
        assert_eq!(tokens.read(&token, 1000), None, "it has ended");
        assert_eq!(Tokens::new(&[8; 32]).read(&token, 1), None, "another site's");
        for at in 0..token.len() {
            let mut bytes = token.clone().into_bytes();
            bytes[at] = if bytes[at] == b'A' { b'B' } else { b'A' };
            let changed = String::from_utf8(bytes).expect("still ASCII");
            assert_eq!(tokens.read(&changed, 1), None, "changed at {at}");
            assert_eq!(tokens.read(&token[..at], 1), None, "cut at {at}");
        }
        // The header of a token "without signature" is not ours.
        let body = token.split('.').nth(1).expect("a body");
        assert_eq!(tokens.read(&format!("eyJhbGciOiJub25lIn0.{body}."), 1), None);
    }
}
