//! The log that a leader keeps beyond its usual length: for members that catch up (decision 0033), and for those that are
//! being rebooted (0038).

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use benteng_host::Mono;
use benteng_host::planted::{Bug, planted};
use benteng_meta::ids::NodeId;
use openraft::RaftMetrics;

use crate::group::Inner;
use crate::types::Types;

/// For a member that catches up the leader keeps up to so many times its usual entries (a million, 80 MB of index), in
/// up to so many segments (8 GiB).
const HELD_TIMES: u64 = 50;
const HELD_SEGMENTS: usize = 128;
/// For so long a member that does not answer is expected back.
const AWAY_MAX: Duration = Duration::from_mins(30);

/// Who is waited for.
#[derive(Default)]
pub(crate) struct Held {
    /// Since when this leader has not heard how far each has come.
    away: BTreeMap<NodeId, Mono>,
}

impl Held {
    /// The log index behind which members still need all entries, from what they have or are being sent. Else one whose
    /// snapshot takes longer than the log lasts would need the next, and a reboot would cost a whole state.
    pub(crate) fn behind(&mut self, group: &Inner, metrics: &RaftMetrics<Types>, purged: u64) -> u64 {
        let (mut held, was_away) = (u64::MAX, std::mem::take(&mut self.away));
        if group.full.load(Ordering::Relaxed) || planted(Bug::PurgedBehindTransfer) {
            return held;
        }
        let (now, last) = (group.host.clock.now(), metrics.last_log_index.unwrap_or(0));
        let oldest =
            last.saturating_sub(HELD_TIMES * group.log_keep).max(group.log.last_before_newest(HELD_SEGMENTS));
        for (member, matched) in metrics.replication.iter().flatten() {
            let answers = group.rpc.up(*member) || group.sessions.is_pulled_by(*member);
            let has = matched.map(|id| id.index);
            let needs = match has.max(group.sessions.offered_to(*member)) {
                Some(needs) if answers => needs,
                _ => {
                    let since = was_away.get(member).copied().unwrap_or(now);
                    self.away.insert(*member, since);
                    let log_is_cheaper = group.log.bytes() < group.state.file_bytes();
                    if now.since(since) > AWAY_MAX || !log_is_cheaper || planted(Bug::RebootCostsAState) {
                        continue;
                    }
                    // A new leader does not know what the old one has.
                    has.unwrap_or(purged)
                }
            };
            if needs >= purged.max(oldest) {
                held = held.min(needs);
            } else if needs >= purged {
                tracing::warn!(
                    node = member.0,
                    "a member does not catch up, and the log is kept for it no longer; look at its disk and link, or write less"
                );
            }
        }
        held
    }
}
