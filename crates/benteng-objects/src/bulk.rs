//! Commands that carry clients' bytes, small bodies, headers and keys to delete, wait here before they are proposed. A proposal
//! has three seconds: behind a longer queue each would be replicated only to come too late (I7, decision 0056).

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use benteng_host::planted::{Bug, planted};
use benteng_meta::{Answer, Command, codec};
use serde::Serialize;

use crate::budget::{Budget, Permit};
use crate::core::Core;
use crate::{Error, Result};

/// What one gateway may have proposed and not heard of. Those of three pass a leader's link of 20 Mbit/s in half of a
/// proposal's time.
const WINDOW_BYTES: usize = 512 << 10;
/// What a command takes beside what the client sent, about.
const COMMAND_BYTES: usize = 256;

/// The window of one gateway.
pub(crate) struct Bulk {
    window: Budget,
    /// How many of its commands found no quorum in time.
    unanswered: AtomicU64,
}

impl Bulk {
    /// A command waits at most `wait` for its turn.
    pub(crate) fn new(wait: Duration) -> Bulk {
        let window = Budget::new("commits", WINDOW_BYTES, wait);
        Bulk { window, unanswered: AtomicU64::new(0) }
    }
}

/// Leave for one command.
pub(crate) struct Turn<'a> {
    core: &'a Core,
    _room: Permit,
}

/// What a command carries of a request beside its body: key, headers, conditions.
pub(crate) fn head_bytes(head: &impl Serialize) -> usize {
    if planted(Bug::HeadersWeighNothing) { 0 } else { codec::encoded_len(head) }
}

/// Waits for room for a command with so many of a client's `bytes`.
///
/// Errors: `Unavailable` if there is none in time, or as soon as one ahead has failed: without a quorum all must hear so
/// within 5 s (design §2).
pub(crate) async fn turn(core: &Core, bytes: usize) -> Result<Turn<'_>> {
    let Bulk { window, unanswered } = &core.bulk;
    let before = unanswered.load(Ordering::Relaxed);
    let share = if planted(Bug::LogFlooded) { 0 } else { bytes + COMMAND_BYTES };
    let room = window.take(&*core.host.clock, share).await?;
    if unanswered.load(Ordering::Relaxed) != before && !planted(Bug::OutageAwaitedTwice) {
        return Err(Error::Unavailable { why: "no quorum answered the writes before this one".to_owned() });
    }
    Ok(Turn { core, _room: room })
}

impl Turn<'_> {
    /// Errors: as the state decides; `Unavailable`, `Unknown`.
    pub(crate) async fn propose(self, command: Command) -> Result<Answer> {
        let answer = self.core.group.propose(command, None).await.map_err(Error::from);
        if matches!(answer, Err(Error::Unavailable { .. } | Error::Unknown { .. })) {
            self.core.bulk.unanswered.fetch_add(1, Ordering::Relaxed);
        }
        answer
    }
}
