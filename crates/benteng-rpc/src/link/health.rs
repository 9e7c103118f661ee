//! What the links to one peer have learnt of it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use benteng_host::Mono;

/// What a peer's reachability is reckoned from: written by its links, read by `up`.
#[derive(Default)]
pub(crate) struct Health {
    down: AtomicBool,
    /// When it last said that a long frame of the chunk lane is arriving.
    arriving: Mutex<Option<Mono>>,
}

impl Health {
    pub(crate) fn set_up(&self) {
        self.down.store(false, Ordering::Relaxed);
    }

    pub(crate) fn set_down(&self) {
        self.down.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_up(&self) -> bool {
        !self.down.load(Ordering::Relaxed)
    }

    pub(super) fn set_arriving(&self, now: Mono) {
        *self.arriving.lock().unwrap_or_else(PoisonError::into_inner) = Some(now);
    }

    pub(crate) fn last_arriving(&self) -> Option<Mono> {
        *self.arriving.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
