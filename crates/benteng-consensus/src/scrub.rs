//! Reads what this node keeps for the group again (I4): its log, and the ordered store with the state. Whoever calls
//! sets the pace. What is damaged is said and mended: the log is purged beyond it, the store is built anew (S6).

use benteng_host::planted::{Bug, planted};
use benteng_host::{Verified, probe};
use benteng_journal::Mark;
use bytes::Bytes;

use crate::group::Group;
use crate::log::LogScrubbed;
use crate::{Error, Result};

impl Group {
    /// Whether this process has met damage in its state, and goes on with it until a whole one stands beside it.
    pub fn state_bears_damage(&self) -> bool {
        self.inner.state.damage().is_met()
    }

    /// Bytes that there are to read, in the log and the ordered store; that is read once more for its rows (I6).
    pub fn bytes_to_scrub(&self) -> u64 {
        self.inner.log.bytes().saturating_add(self.inner.state.file_bytes().saturating_mul(2))
    }

    /// Reads the log from `mark` on, about `budget` bytes at most.
    ///
    /// Errors: `Stopped`, the disk does not read.
    pub async fn scrub_log(&self, mark: Mark, budget: u64) -> Result<LogScrubbed> {
        let read = self.inner.log.scrub_next(mark, budget).await;
        read.map_err(|e| Error::Stopped(format!("the Raft log cannot be read again: {e}")))
    }

    /// Reads the ordered store behind the mark `after` until about `budget` bytes.
    ///
    /// Errors: `State`, the disk does not read, or the store is damaged; that is mended from now on (S6).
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
            tracing::error!(error = %e, "the ordered store is damaged");
        }
        Err(benteng_meta::Error::from(e).into())
    }
}
