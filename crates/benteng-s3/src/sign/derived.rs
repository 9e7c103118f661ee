//! Signing keys of SigV4 that have signed a request before: to derive one takes twice the hashing that a signature does.
//!
//! They decide nothing. The access key is looked up for every request, and what is kept serves only for that secret.

use std::collections::HashMap;
use std::sync::{PoisonError, RwLock};

use benteng_identity::Secret;
use ring::hmac;

/// Keys that are kept; then all go, and those that are used come back (I7).
const KEYS_MAX: usize = 1024;
/// Longest scope whose key is kept, in bytes: its region is the client's to name.
const SCOPE_MAX: usize = 128;

/// The latest signing key of each access key, by its id.
#[derive(Default)]
pub(crate) struct SigningKeys(RwLock<HashMap<String, Derived>>);

struct Derived {
    secret: Secret,
    scope: String,
    key: hmac::Key,
}

impl SigningKeys {
    /// The key that was derived from this `secret` for this `scope` (day, region, service), if it is kept.
    pub(super) fn get(&self, id: &str, secret: &Secret, scope: &str) -> Option<hmac::Key> {
        let all = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let kept = all.get(id)?;
        (kept.scope == scope && kept.secret.same_as(secret.expose())).then(|| kept.key.clone())
    }

    /// Keeps a key whose signature has held, so that no stranger pushes others out.
    pub(super) fn keep(&self, id: &str, secret: Secret, scope: &str, key: &hmac::Key) {
        if scope.len() > SCOPE_MAX {
            return;
        }
        let mut all = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if all.len() >= KEYS_MAX {
            all.clear();
        }
        all.insert(id.to_owned(), Derived { secret, scope: scope.to_owned(), key: key.clone() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keep(keys: &SigningKeys, id: &str, scope: &str) {
        keys.keep(id, Secret::new("rahasia".into()), scope, &hmac::Key::new(hmac::HMAC_SHA256, b"derived"));
    }

    fn has(keys: &SigningKeys, id: &str, secret: &str, scope: &str) -> bool {
        keys.get(id, &Secret::new(secret.into()), scope).is_some()
    }

    #[test]
    fn a_key_serves_only_what_it_was_derived_from() {
        let keys = SigningKeys::default();
        keep(&keys, "A", "monday");
        assert!(has(&keys, "A", "rahasia", "monday"));
        assert!(!has(&keys, "B", "rahasia", "monday"));
        assert!(!has(&keys, "A", "another", "monday"));
        assert!(!has(&keys, "A", "rahasia", "tuesday"));
    }

    #[test]
    fn i7_keys_are_few_and_short() {
        let (keys, long) = (SigningKeys::default(), "x".repeat(SCOPE_MAX + 1));
        keep(&keys, "A", &long);
        assert!(!has(&keys, "A", "rahasia", &long));
        let ids: Vec<String> = (0..=KEYS_MAX).map(|n| n.to_string()).collect();
        ids.iter().for_each(|id| keep(&keys, id, "monday"));
        assert!(!ids.iter().all(|id| has(&keys, id, "rahasia", "monday")));
    }
}
