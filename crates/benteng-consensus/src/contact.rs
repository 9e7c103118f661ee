//! Who answers, by evidence. Raft's own word names the leader that was heard of last, for ever; and a leader that has named
//! a successor takes no more commands in its term, whether that one ever stands or not (decision 0039).

use std::sync::PoisonError;
use std::time::Duration;

use benteng_host::planted::{Bug, planted};
use benteng_meta::Command;
use benteng_meta::ids::NodeId;
use openraft::RaftMetrics;

use crate::group::{Group, Inner};
use crate::types::Types;
use crate::wire::WireReadIndex;
use crate::{Error, Result, propose, read};

/// Longer than an election takes, also a second one.
const SILENCE: Duration = Duration::from_secs(10);
/// How long a successor may take to store what the leader has.
const CATCH_UP: Duration = Duration::from_secs(2);

impl Inner {
    /// A leader has spoken to this node, or a majority has answered it as theirs.
    pub(crate) fn note_contact(&self) {
        *self.contact.lock().unwrap_or_else(PoisonError::into_inner) = self.host.clock.now();
    }

    pub(crate) fn is_led(&self) -> bool {
        let contact = *self.contact.lock().unwrap_or_else(PoisonError::into_inner);
        let is_fresh = self.host.clock.now().since(contact) < SILENCE || planted(Bug::DeadLeaderMourned);
        is_fresh && self.leader().is_some()
    }
}

impl Group {
    /// Whether a leader is known that has spoken to this node in the last ten seconds; on the leader, whether a majority
    /// has answered in them.
    pub fn is_led(&self) -> bool {
        self.inner.is_led()
    }

    /// On the leader: the first of `candidates` to have all that is in the log now; `None` after two seconds.
    pub async fn successor(&self, candidates: &[NodeId]) -> Option<NodeId> {
        if candidates.is_empty() || planted(Bug::HandedToTheHung) {
            return candidates.first().copied();
        }
        let last = self.status().last_log;
        let first = |metrics: &RaftMetrics<Types>| {
            let matched = |node: &NodeId| *metrics.replication.as_ref()?.get(node)?;
            candidates.iter().copied().find(|node| matched(node).is_some_and(|id| id.index >= last))
        };
        let wait = self.inner.raft.wait(Some(CATCH_UP));
        first(&wait.metrics(|now| first(now).is_some(), "a successor keeps up").await.ok()?)
    }

    /// Brings a command to whichever of `members` leads: for a node that has moved, which no leader calls until it has said
    /// so. It is sent once and never settled; the caller looks at its rows, and says it again.
    ///
    /// Errors: `Rejected`; `Unavailable`, none of them leads; `Unknown`.
    pub async fn announce(&self, command: Command, members: &[NodeId]) -> Result<()> {
        for member in members.iter().filter(|member| **member != self.inner.me) {
            if let Ok(WireReadIndex::Index { now, .. }) = read::ask_leader(&self.inner, *member).await {
                return propose::once(&self.inner, *member, command, now).await;
            }
        }
        Err(Error::Unavailable { waited_ms: 0, why: "no member that answers leads".to_owned() })
    }
}
