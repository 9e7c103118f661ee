//! Reads what this node keeps for the group again (I4): its log, and the ordered store with the state. Whoever calls
//! sets the pace. What is damaged is said and mended: the log is purged beyond it, the store is built anew (S6).

use benteng_host::planted::{Bug, planted};
use benteng_host::{Verified, probe};
use benteng_journal::Mark;
use bytes::Bytes;

use crate::damage::ONLY_COPY;
use crate::group::Group;
use crate::log::LogScrubbed;
use crate::{Error, Result};

impl Group {
    /// Whether this process has met damage in its state, and goes on with it since no other node may have one.
    pub fn state_bears_damage(&self) -> bool {
        self.inner.state.bears_damage()
    }

    /// Reads the log from `mark` on, about `budget` bytes at most.
    ///
    /// Errors: `Stopped`, the disk does not read.
    pub async fn scrub_log(&self, mark: Mark, budget: u64) -> Result<LogScrubbed> {
        let read = self.inner.log.scrub_next(mark, budget).await;
        read.map_err(|e| Error::Stopped(format!("the Raft log cannot be read again: {e}")))
    }

    /// Reads the ordered store behind the key `after` until about `budget` bytes.
    ///
    /// A damaged one is given up where other nodes have the state: the process ends, and the next start builds it
    /// anew from log, chunk store and peers (S6). The only voter goes on with it as long as it can be read.
    /// Errors: `State`, the disk does not read, or the only store there is is damaged.
    pub async fn scrub_store(&self, after: Option<Bytes>, budget: u64) -> Result<Verified> {
        if planted(Bug::ScrubBlind) {
            return Ok(Verified::default());
        }
        let e = match self.inner.state.verify(after, budget).await {
            Ok(done) => return Ok(done),
            Err(e) => e,
        };
        if e.source.kind() == std::io::ErrorKind::InvalidData {
            probe("store_damage_found");
            self.inner.state.store_is_damaged();
            if self.inner.state.may_be_the_only_copy() {
                tracing::error!(error = %e, advice = ONLY_COPY, "the ordered store is damaged");
            } else {
                let why = self.inner.machine.rebuild(&e).await;
                tracing::error!(error = %why, "the damaged store is built anew at the next start");
            }
        }
        Err(benteng_meta::Error::from(e).into())
    }
}
