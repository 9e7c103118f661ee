//! Changing and resetting a password.

use serde::{Deserialize, Serialize};

/// Changes a password.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PasswordRequest {
    /// The new one.
    pub password: String,
}

/// What a reset must answer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ResetChallenge {
    /// Stands for the present password.
    pub challenge: String,
}

/// Resets a password by the root key.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ResetRequest {
    /// The new one.
    pub password: String,
    /// Of [`benteng_identity::ResetKey::proof`].
    pub proof: String,
}
