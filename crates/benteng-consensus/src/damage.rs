//! What whoever reads the state met (S6). It is an error for that reader; `mend` looks for a state without it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Damage of one state. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Damage {
    met: Arc<AtomicBool>,
    halted: Arc<AtomicBool>,
    mending: Arc<AtomicBool>,
}

impl Damage {
    /// A row does not open, or the store beneath fails its own checksums.
    pub(crate) fn meet(&self) {
        self.met.store(true, Ordering::Release);
    }

    /// A command needs what cannot be read: this process applies nothing more.
    pub(crate) fn halt(&self) {
        self.meet();
        self.halted.store(true, Ordering::Release);
    }

    /// Whether anything was met.
    pub(crate) fn is_met(&self) -> bool {
        self.met.load(Ordering::Acquire)
    }

    /// Whether a command met it.
    pub(crate) fn has_halted(&self) -> bool {
        self.halted.load(Ordering::Acquire)
    }

    /// Says whether another state is on its way.
    pub(crate) fn set_mending(&self, mending: bool) {
        self.mending.store(mending, Ordering::Release);
    }

    /// Whether one is: it will need the log from where it was captured.
    pub(crate) fn is_mending(&self) -> bool {
        self.mending.load(Ordering::Acquire)
    }

    /// Notes an error of the store that says that bytes are wrong.
    pub(crate) fn note(&self, e: benteng_host::Error) -> benteng_host::Error {
        if e.source.kind() == std::io::ErrorKind::InvalidData {
            self.meet();
        }
        e
    }
}
