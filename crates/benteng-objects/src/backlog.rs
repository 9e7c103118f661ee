//! Chunks that wait for a holder's disk are in that holder's memory, whichever gateway has admitted them (I7, decision 0061).
//!
//! So each gateway keeps to its share of a holder's backlog, and further chunks wait where they are counted. The holder
//! itself refuses only what comes on top of all shares: chunks that their gateways have given up lie there, too.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use benteng_host::planted::{Bug, planted};
use benteng_host::{Clock, probe};
use benteng_keys::CHUNK_PLAIN;
use benteng_meta::ids::NodeId;

use crate::budget::{Budget, Permit};
use crate::copy::{Chunk, CopyError};

/// This node's own backlog, and its windows as a gateway.
pub(crate) struct Backlog {
    here: Budget,
    /// One for each holder, as large as the shares of all gateways together.
    windows: Mutex<BTreeMap<NodeId, Arc<Budget>>>,
    window_bytes: usize,
    wait: Duration,
}

impl Backlog {
    /// Of `bytes`, here and on every other node. A chunk waits at most `wait` for its turn.
    pub(crate) fn new(bytes: usize, wait: Duration) -> Backlog {
        let here = Budget::new("backlog", bytes, Duration::ZERO);
        Backlog { here, windows: Mutex::default(), window_bytes: bytes / 4 * 3, wait }
    }

    /// Waits until this one of so many `gateways` may send `chunk` to `holder`; one chunk it always may.
    ///
    /// Errors: `Failed` after the wait. Cancellation: nothing is taken.
    pub(crate) async fn turn(
        &self,
        clock: &dyn Clock,
        holder: NodeId,
        gateways: usize,
        chunk: &Chunk,
    ) -> Result<Permit, CopyError> {
        let share = if planted(Bug::HolderFlooded) { 0 } else { weight(chunk).saturating_mul(gateways) };
        self.window(holder).take(clock, share).await.map_err(|e| CopyError::Failed(e.to_string()))
    }

    fn window(&self, holder: NodeId) -> Arc<Budget> {
        let new = || Arc::new(Budget::new("copies", self.window_bytes, self.wait));
        self.windows.lock().unwrap_or_else(PoisonError::into_inner).entry(holder).or_insert_with(new).clone()
    }

    /// Counts `chunk` here until the store lets go of its bytes, though whoever brought it may be gone.
    ///
    /// Errors: `Failed` if the backlog is full.
    pub(crate) fn admit(&self, chunk: Chunk) -> Result<Chunk, CopyError> {
        let share = if planted(Bug::BacklogUnbounded) { 0 } else { weight(&chunk) };
        let Some(room) = self.here.try_take(share) else {
            probe("backlog_full");
            metrics::counter!("benteng_objects_admission_refusals_total", "budget" => "backlog").increment(1);
            return Err(CopyError::Failed("too many chunks wait for its disk; look at that".to_owned()));
        };
        Ok(Chunk { bytes: room.tied_to(chunk.bytes), ..chunk })
    }
}

/// A full chunk without its tags, so that four fit into 16 MiB.
fn weight(chunk: &Chunk) -> usize {
    chunk.bytes.len().min(CHUNK_PLAIN)
}
