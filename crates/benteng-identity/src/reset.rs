//! A new password by the root key (decision 0041). A proof names the password that it replaces, so it serves once.

use benteng_keys::RootKey;
use ring::hmac;
use subtle::ConstantTimeEq;

/// What a node and the holder of its root key both derive.
pub struct ResetKey(hmac::Key);

impl ResetKey {
    /// The key of the site that has this root key.
    pub fn new(root: &RootKey) -> ResetKey {
        ResetKey(hmac::Key::new(hmac::HMAC_SHA256, root.derive("password reset", b"").expose()))
    }

    /// Stands for the present password of a user. Without the key it tells nothing, not even whether there is one.
    pub fn challenge(&self, name: &str, salt: &[u8]) -> String {
        self.sign(&[b"challenge".as_slice(), name.as_bytes(), salt])
    }

    /// Proves that the holder of the root key wants `password` in place of what `challenge` stands for.
    pub fn proof(&self, name: &str, challenge: &str, password: &str) -> String {
        self.sign(&["reset", name, challenge, password].map(str::as_bytes))
    }

    /// Whether `proof` lets `password` replace the one of this salt, in time that does not depend on how wrong it is.
    pub fn allows(&self, name: &str, salt: &[u8], password: &str, proof: &str) -> bool {
        let right = self.proof(name, &self.challenge(name, salt), password);
        right.as_bytes().ct_eq(proof.as_bytes()).into()
    }

    fn sign(&self, fields: &[&[u8]]) -> String {
        let mut mac = hmac::Context::with_key(&self.0);
        for field in fields {
            // The length in front keeps ("ab", "c") and ("a", "bc") apart.
            mac.update(&u64::try_from(field.len()).expect("lengths fit 64 bits").to_be_bytes());
            mac.update(field);
        }
        hex::encode(mac.sign())
    }
}

#[cfg(test)]
mod tests {
    use benteng_keys::SecretBytes32;

    use super::*;

    fn key(site: u8) -> ResetKey {
        ResetKey::new(&RootKey::from_secret(SecretBytes32::new([site; 32])))
    }

    #[test]
    fn a_proof_serves_one_site_user_salt_and_password() {
        let challenge = key(1).challenge("siti", b"salt");
        let proof = key(1).proof("siti", &challenge, "new");
        for (site, name, salt, password, shown, allowed) in [
            (1, "siti", "salt", "new", proof.as_str(), true),
            (2, "siti", "salt", "new", proof.as_str(), false),
            (1, "budi", "salt", "new", proof.as_str(), false),
            (1, "siti", "next", "new", proof.as_str(), false),
            (1, "siti", "salt", "mine", proof.as_str(), false),
            (1, "siti", "salt", "new", challenge.as_str(), false),
            (1, "siti", "salt", "new", "", false),
        ] {
            let found = key(site).allows(name, salt.as_bytes(), password, shown);
            assert_eq!(found, allowed, "{site} {name} {salt} {password} {shown}");
        }
        assert_ne!(challenge, key(1).challenge("sitis", b"alt"));
    }
}
