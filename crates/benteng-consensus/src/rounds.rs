//! The leader's rounds. A round costs every node a sync, a batch of the ordered store and messages, for one command
//! as for many: what the gateways bring while one is under way shares the next, and where several write the next one
//! waits a moment until most of them have come. Who writes alone never waits.

use std::sync::Weak;
use std::time::Duration;

use benteng_host::planted::{Bug, planted};
use benteng_host::{Clock, Mono, timeout};
use benteng_meta::ids::SiteTime;
use bytes::Bytes;
use futures::StreamExt;
use tokio::sync::{mpsc, oneshot};

use crate::group::Inner;
use crate::propose::BOUND;
use crate::types::{Applied, Proposal};
use crate::wire::WireAnswer;

/// Longest time from the beginning of a round to that of the next, while several write.
const APART: Duration = Duration::from_millis(10);
/// And at most so many times as long as a round takes: where they are cheap, less is saved by waiting.
const TIMES: u32 = 4;
/// So many rounds of one batch each in a row: somebody writes alone.
const ALONE: u32 = 4;
/// How many rounds it takes to forget that more commands came at once.
const MEMORY: usize = 32;

/// Commands of one gateway's batch on their way to Raft, on the leader.
pub(crate) struct Submission {
    envelopes: Vec<Bytes>,
    answers: oneshot::Sender<Vec<WireAnswer>>,
}

/// Writes the commands with the next round. Returns an answer for each, or fewer if this node stops.
pub(crate) async fn join(inner: &Inner, envelopes: Vec<Bytes>) -> Vec<WireAnswer> {
    let (answers, answered) = oneshot::channel();
    if inner.rounds.send(Submission { envelopes, answers }).await.is_err() {
        return Vec::new();
    }
    answered.await.unwrap_or_default()
}

/// When the next round begins, by what the last ones were like.
struct Pace {
    /// From the beginning of a round to that of the next, unless enough have come.
    apart: Duration,
    /// Rounds of one batch in a row.
    alone: u32,
    /// The most commands of a round lately, times [`MEMORY`].
    most: usize,
}

impl Pace {
    fn new() -> Pace {
        Pace { apart: Duration::ZERO, alone: ALONE, most: 0 }
    }

    /// Takes note of a round of `commands` in `batches`, which took `time`.
    fn learn(&mut self, batches: usize, commands: usize, time: Duration) {
        self.alone = if batches > 1 { 0 } else { self.alone.saturating_add(1) };
        self.most = (commands * MEMORY).max(self.most - self.most.div_ceil(MEMORY));
        self.apart = if self.alone < ALONE { (time * TIMES).min(APART) } else { Duration::ZERO };
    }

    /// Whether most of those who write have come: they write again when they have their answers, no sooner.
    fn is_enough(&self, commands: usize) -> bool {
        4 * commands * MEMORY >= 3 * self.most
    }
}

/// Runs the rounds, one at a time.
pub(crate) async fn run(inner: Weak<Inner>, mut queue: mpsc::Receiver<Submission>) {
    let mut pace = Pace::new();
    let mut began = Mono::default();
    while let Some(first) = queue.recv().await {
        let Some(inner) = inner.upgrade() else { return };
        let clock = &*inner.host.clock;
        let round = gather(clock, first, &mut queue, &pace, began + pace.apart).await;
        began = clock.now();
        let envelopes: Vec<Bytes> = round.iter().flat_map(|one| one.envelopes.iter().cloned()).collect();
        // Without a quorum it may never end: whoever proposed has given up by then, and settles.
        let written = timeout(clock, BOUND, Box::pin(write(&inner, &envelopes))).await;
        let mut answers = written.unwrap_or_default().into_iter();
        let time = clock.now().since(began);
        metrics::histogram!("benteng_raft_round_seconds").record(time);
        pace.learn(round.len(), envelopes.len(), time);
        for Submission { envelopes, answers: to } in round {
            // Whoever forwarded it may be gone.
            let _ = to.send(answers.by_ref().take(envelopes.len()).collect());
        }
    }
}

/// `first` and what else comes until it is enough, or `until`.
async fn gather(
    clock: &dyn Clock,
    first: Submission,
    queue: &mut mpsc::Receiver<Submission>,
    pace: &Pace,
    until: Mono,
) -> Vec<Submission> {
    let mut commands = first.envelopes.len();
    let mut round = vec![first];
    loop {
        while let Ok(more) = queue.try_recv() {
            commands += more.envelopes.len();
            round.push(more);
        }
        let left = until.since(clock.now());
        if left.is_zero() || pace.is_enough(commands) {
            return round;
        }
        match timeout(clock, left, queue.recv()).await {
            Ok(Some(more)) => {
                commands += more.envelopes.len();
                round.push(more);
            }
            // It is time, or this node stops.
            Err(_) | Ok(None) => return round,
        }
    }
}

/// Stamps the commands and hands them to Raft as one batch.
async fn write(inner: &Inner, envelopes: &[Bytes]) -> Vec<WireAnswer> {
    let count = envelopes.len();
    let mut stamp = inner.clock.now(&*inner.host.clock);
    if planted(Bug::StampByWallClock) {
        stamp = SiteTime(inner.host.clock.wall().0);
    }
    let proposals = envelopes.iter().map(|envelope| Proposal { stamp, envelope: envelope.clone() });
    let proposals: Vec<Proposal> = proposals.collect();
    let mut results =
        match inner.raft.client_write_many(proposals.clone(), openraft::raft::WriteOption::default()).await {
            Ok(results) => results,
            Err(e) => return vec![WireAnswer::Unknown(e.to_string()); count],
        };
    // It goes to the disk and the followers first. A yield in Raft's own task ends before the sockets are written.
    tokio::task::yield_now().await;
    // If Raft stops, the results say so.
    let _ = inner.raft.external_state_machine_request(|machine| Box::pin(machine.foresee(proposals))).await;
    let mut answers = Vec::with_capacity(count);
    while let Some(result) = results.next().await {
        answers.push(match result {
            Ok(Ok(written)) => match written.response {
                Applied::Outcome(outcome) => {
                    WireAnswer::Applied { index: written.log_id.index, outcome: *outcome }
                }
                Applied::Nothing => WireAnswer::Unknown("the entry held no command".to_owned()),
            },
            // Rejected before it was appended: nothing was done.
            Ok(Err(openraft::errors::ClientWriteError::ForwardToLeader(f))) => {
                WireAnswer::NotLeader(f.leader_id)
            }
            Ok(Err(e)) => WireAnswer::Unknown(e.to_string()),
            Err(e) => WireAnswer::Unknown(e.to_string()),
        });
    }
    // A stream that ends early says nothing about the rest.
    answers.resize(count, WireAnswer::Unknown("raft stops".to_owned()));
    answers
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn who_writes_alone_never_waits() {
        let mut pace = Pace::new();
        assert!(pace.apart.is_zero());
        pace.learn(2, 2, MS);
        assert_eq!(pace.apart, 4 * MS);
        for _ in 0..ALONE {
            pace.learn(1, 1, MS);
        }
        assert!(pace.apart.is_zero());
    }

    #[test]
    fn a_round_waits_for_most_of_those_who_write_and_forgets_who_left() {
        let mut pace = Pace::new();
        for _ in 0..10 {
            pace.learn(3, 16, 50 * MS);
        }
        assert_eq!(pace.apart, APART);
        assert!(!pace.is_enough(11) && pace.is_enough(12), "three quarters of 16");
        // Twelve of them have left.
        for _ in 0..2 * MEMORY {
            pace.learn(3, 4, MS);
        }
        assert!(!pace.is_enough(2) && pace.is_enough(4));
    }
}
