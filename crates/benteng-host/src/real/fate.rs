//! `abort(3)`.

use std::convert::Infallible;

use crate::{Fate, Fut};

/// Aborts the process.
pub struct ProcessAbort;

impl Fate for ProcessAbort {
    fn abort(&self, why: &str) -> Fut<Infallible> {
        // The log waits for a line with this field.
        tracing::error!(why, fatal = true, "node stops at once: going on would break a promise");
        std::process::abort()
    }
}
