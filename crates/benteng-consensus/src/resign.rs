//! A leader that holds the group up gives way (decision 0034). It answers nothing before its own disk has it (S2), and its
//! heartbeats need no disk: nobody would ever elect another.

use std::sync::Weak;
use std::time::Duration;

use benteng_host::planted::{Bug, planted};
use benteng_host::{probe, sleep};
use benteng_meta::ids::NodeId;
use openraft::async_runtime::WatchReceiver;

use crate::group::Inner;

const LOOK: Duration = Duration::from_millis(250);
/// Two seconds of a disk that hangs: commands that wait still reach the next leader in time.
const STRIKES_MAX: u32 = 8;

/// Watches until the group is gone.
pub(crate) async fn run(inner: Weak<Inner>) {
    let (mut record, mut resigned) = (Record::default(), 0);
    while let Some(group) = inner.upgrade() {
        let look = sleep(&*group.host.clock, LOOK);
        let next = group.machine.progress().borrow().next;
        let ahead = quorum_with(&group, next);
        if record.is_too_bad((!ahead.is_empty()).then_some(next)) && !planted(Bug::HungLeaderStays) {
            // In turn: one that has no room hands the office back (O6).
            let to = ahead[resigned % ahead.len()];
            (record, resigned) = (Record::default(), resigned + 1);
            probe("slow_leader_resigns");
            tracing::warn!(
                to = to.0,
                "the site waits for this node; another one is asked to lead. Look at the disk"
            );
            if group.raft.trigger().transfer_leader(to).await.is_err() {
                // Raft has stopped.
                return;
            }
        }
        drop(group);
        look.await;
    }
}

/// The other voters that have the entry at `log_index`, if this node leads and they are a quorum without it.
fn quorum_with(group: &Inner, log_index: u64) -> Vec<NodeId> {
    let metrics = group.raft.metrics();
    let metrics = metrics.borrow_watched();
    let Some(matched) = &metrics.replication else { return Vec::new() };
    let has = |voter: &NodeId| matched.get(voter).copied().flatten().is_some_and(|id| id.index >= log_index);
    let voters = || metrics.membership_config.voter_ids();
    let others: Vec<NodeId> = voters().filter(|voter| *voter != group.me && has(voter)).collect();
    if 2 * others.len() > voters().count() { others } else { Vec::new() }
}

/// How the leader has done lately.
#[derive(Default)]
struct Record {
    owed: Option<u64>,
    /// Looks that found it where it was, less the others: a disk that limps collects them, too.
    strikes: u32,
}

impl Record {
    /// Takes note of a look. `owed`: the entry that is to be applied next, if it waits for nobody else.
    fn is_too_bad(&mut self, owed: Option<u64>) -> bool {
        let stuck = owed.is_some() && owed == self.owed;
        self.strikes = if stuck { self.strikes.saturating_add(1) } else { self.strikes.saturating_sub(1) };
        self.owed = owed;
        stuck && self.strikes >= STRIKES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_that_hangs_or_limps_resigns_and_a_busy_one_stays() {
        let resigns_at = |owed: fn(u64) -> Option<u64>| {
            let mut record = Record::default();
            (0..1000).find(|look| record.is_too_bad(owed(*look)))
        };
        assert_eq!(resigns_at(|_| Some(7)), Some(8), "hangs");
        assert_eq!(resigns_at(|look| Some(look / 4)), Some(14), "a second for each sync");
        assert_eq!(resigns_at(|look| (look % 20 < 6).then_some(look / 20)), None, "a hiccup now and then");
        assert_eq!(resigns_at(Some), None, "works off a backlog");
        assert_eq!(resigns_at(|_| None), None, "idle, or the others are no faster");
    }
}
