//! ReadIndex rounds (I2, S1). All who wait when a round begins share it; whoever comes later
//! joins the next one, never one in flight. Readers of a node gather into one question to the leader.
//!
//! A round needs a majority that has followed nobody else up to a moment after its readers came. A follower that asks
//! is half of it: it says what its vote is, as its log holds it, when it asks. Its leader holds that against its own
//! vote, inside Raft, and the two of them are a majority of three (`docs/decisions/0008-a-question-vouches.md`). A
//! leader that reads asks one other voter for its vote. Where two are not enough, it asks all.
//!
//! Raft's own ReadIndex is not used: it once took an answer that was long on its way for one to a later message
//! (`docs/decisions/0023-only-votes-confirm-a-leader.md`).

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError, Weak};
use std::time::Duration;

use benteng_host::planted::{Bug, planted};
use benteng_host::timeout;
use benteng_meta::codec::{self, Versioned};
use benteng_meta::ids::NodeId;
use benteng_rpc::{Lane, Request};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use openraft::async_runtime::WatchReceiver;
use openraft::{ReadPolicy, ServerState};
use tokio::sync::{mpsc, oneshot};

use crate::group::Inner;
use crate::methods;
use crate::types::Vote;
use crate::wire::{WireReadIndex, WireVote};
use crate::{Error, Result};

/// Readers that may wait for a round; beyond it they wait for a place.
pub(crate) const QUEUE: usize = 4096;
/// How often other tasks run before a round begins: what they have ready joins it, and nobody waits for a timer.
const YIELDS: usize = 3;
/// How long a read may take to find a quorum (design §2).
const BOUND: Duration = Duration::from_secs(4);
/// How long one question to the leader may take.
const ASK: Duration = Duration::from_millis(1500);
/// How long the other voter may take to say its vote.
const VOUCH: Duration = Duration::from_millis(150);
/// Wait before the next try, while there is no leader.
const RETRY: Duration = Duration::from_millis(50);

/// Someone who waits for a round.
pub(crate) struct Reader(oneshot::Sender<std::result::Result<u64, String>>);

/// Waits until this replica holds everything that was answered before the call.
pub(crate) async fn read(inner: &Arc<Inner>) -> Result<()> {
    if planted(Bug::LocalRead) {
        return Ok(());
    }
    let started = inner.host.clock.now();
    let mut progress = inner.machine.progress();
    let attempt = async {
        let (tx, rx) = oneshot::channel();
        let stopped = || "this node stops".to_owned();
        inner.readers.send(Reader(tx)).await.map_err(|_| stopped())?;
        let next = rx.await.map_err(|_| stopped())??;
        progress.wait_for(|p| p.next >= next).await.map_err(|_| stopped())?;
        Ok::<(), String>(())
    };
    let bound = BOUND + Duration::from_millis(500);
    let outcome = timeout(&*inner.host.clock, bound, attempt).await;
    let waited_ms = u64::try_from(inner.host.clock.now().since(started).as_millis()).unwrap_or(u64::MAX);
    match outcome {
        Ok(Ok(())) => {
            let mut current = inner.current.lock().unwrap_or_else(PoisonError::into_inner);
            *current = (*current).max(Some(started));
            Ok(())
        }
        Ok(Err(why)) => Err(Error::Unavailable { waited_ms, why }),
        Err(_) => Err(Error::Unavailable { waited_ms, why: "this replica is behind".to_owned() }),
    }
}

/// Someone who asks whether this node leads, and what was committed.
pub(crate) struct Asker(oneshot::Sender<WireReadIndex>);

/// `first` and all who come until the round begins.
async fn gather<T>(first: T, queue: &mut mpsc::Receiver<T>) -> Vec<T> {
    let mut waiting = vec![first];
    for _ in 0..YIELDS {
        tokio::task::yield_now().await;
        while let Ok(more) = queue.try_recv() {
            waiting.push(more);
        }
    }
    waiting
}

/// Gathers this node's readers into rounds, one at a time: more at once are fewer readers for each.
pub(crate) async fn run(inner: Weak<Inner>, mut readers: mpsc::Receiver<Reader>) {
    while let Some(first) = readers.recv().await {
        let waiting = gather(first, &mut readers).await;
        let Some(inner) = inner.upgrade() else { return };
        let index = round(&inner).await;
        metrics::histogram!("benteng_read_index_readers").record(waiting.len() as f64);
        for Reader(tx) in waiting {
            // A reader that gave up is gone.
            let _ = tx.send(index.clone());
        }
    }
}

/// Gathers those whom two votes do not answer, one question to all at a time.
pub(crate) async fn run_leader(inner: Weak<Inner>, mut askers: mpsc::Receiver<Asker>) {
    while let Some(first) = askers.recv().await {
        let waiting = gather(first, &mut askers).await;
        let Some(inner) = inner.upgrade() else { return };
        let answer = confirm(&inner).await;
        metrics::histogram!("benteng_read_index_askers").record(waiting.len() as f64);
        for Asker(tx) in waiting {
            // An asker that gave up is gone.
            let _ = tx.send(answer);
        }
    }
}

/// One round, with tries while there is no leader. Returns the log position to be applied.
async fn round(inner: &Inner) -> std::result::Result<u64, String> {
    let deadline = inner.host.clock.now() + BOUND;
    let mut why = "no leader is known".to_owned();
    let mut hint: Option<NodeId> = None;
    while inner.host.clock.now() < deadline {
        let leader = hint.take().or_else(|| inner.leader());
        let answer = match leader {
            Some(leader) if leader == inner.me => Ok(lead(inner).await),
            Some(leader) => ask_leader(inner, leader).await,
            None => Ok(WireReadIndex::NotLeader(None)),
        };
        match answer {
            Ok(WireReadIndex::Index { index, now }) => {
                inner.clock.sample(&*inner.host.clock, now);
                return Ok(index);
            }
            Ok(WireReadIndex::NotLeader(to)) => hint = to.filter(|to| Some(*to) != leader),
            Ok(WireReadIndex::NoQuorum) => why = "the leader reaches no quorum".to_owned(),
            Err(e) => why = e,
        }
        benteng_host::sleep(&*inner.host.clock, RETRY).await;
    }
    Err(why)
}

pub(crate) async fn ask_leader(inner: &Inner, leader: NodeId) -> std::result::Result<WireReadIndex, String> {
    ask(inner, leader, methods::READ_INDEX, own_vote(inner), ASK).await
}

async fn ask<T: Versioned>(
    inner: &Inner,
    to: NodeId,
    method: u16,
    vote: Option<WireVote>,
    within: Duration,
) -> std::result::Result<T, String> {
    let parts = vote.iter().map(codec::encode).collect();
    let request = Request { method, group: inner.group, epoch: inner.epoch, parts };
    let reply = inner.rpc.call(to, Lane::Unary, request, within).await.map_err(|e| e.to_string())?;
    let body = reply.parts.first().map(|part| &part[..]).unwrap_or_default();
    codec::decode(body).map_err(|e| e.to_string())
}

/// This node's vote as of now: up to this moment it has answered for none that is greater.
pub(crate) fn own_vote(inner: &Inner) -> Option<WireVote> {
    inner.log.vote().as_ref().map(WireVote::from)
}

/// The voters beside this node, as it knew them a moment ago.
fn other_voters(inner: &Inner) -> Vec<NodeId> {
    let members = inner.raft.metrics().borrow_watched().membership_config.clone();
    members.voter_ids().filter(|voter| *voter != inner.me).collect()
}

/// A round of the leader's own readers: one other voter is asked, and all if that was not enough.
async fn lead(inner: &Inner) -> WireReadIndex {
    let turn = inner.voucher.load(Ordering::Relaxed);
    let others = other_voters(inner);
    if let Some(other) = others.get(turn % others.len().max(1)) {
        match ask::<WireVote>(inner, *other, methods::VOUCH, None, VOUCH).await {
            Ok(vote) => {
                if let Some(index) = vouched(inner, vec![(*other, vote.into())]).await {
                    return index;
                }
            }
            // It is away: the next round asks the next.
            Err(_) => inner.voucher.store(turn.wrapping_add(1), Ordering::Relaxed),
        }
    }
    ask_all(inner).await
}

/// The leader's answer to the question of `from`, who says that its vote was `vote` when it asked.
pub(crate) async fn answer(inner: &Inner, from: NodeId, vote: Option<WireVote>) -> WireReadIndex {
    let votes = vote.into_iter().map(|vote| (from, vote.into())).collect();
    let answer = match vouched(inner, votes).await {
        Some(index) => index,
        None => ask_all(inner).await,
    };
    if let WireReadIndex::Index { index, .. } = answer {
        inner.awaited.raise(index);
    }
    answer
}

/// The read index, if this node leads and `votes` make a majority with it. All were given after the readers came.
///
/// Nobody with a greater vote can have been elected before that: a majority would have had to vote for it, this node
/// or one of those that count among them. What lesser votes committed lies in this node's log, before the first entry
/// under its own; what was committed under its own it knows.
async fn vouched(inner: &Inner, votes: Vec<(NodeId, Vote)>) -> Option<WireReadIndex> {
    if !inner.clock.is_sampled() {
        // A leader that has just booted knows no more than the last stamp of an earlier life: whoever
        // took that for site time would refuse the step to the right one (C4). A moment later it knows.
        return None;
    }
    let me = inner.me;
    // One moment of Raft's own: metrics may be older.
    let asked = inner.raft.with_raft_state(move |state| {
        let own = state.vote_ref();
        let configs = state.membership_state.effective().membership().get_joint_config();
        let leads =
            state.server_state == ServerState::Leader && own.committed && own.leader_id.voted_for == me;
        let following = votes.iter().filter(|(_, vote)| vote <= own || planted(Bug::VouchersVoteIgnored));
        let behind: BTreeSet<NodeId> = following.map(|(node, _)| *node).chain([me]).collect();
        let enough = are_majority(configs, &behind) || (behind.len() > 1 && planted(Bug::AnybodyVouches));
        let committed = state.local_committed().filter(|id| *id.leader_id == own.leader_id.term);
        let last = committed.or(state.log_ids.last())?;
        (leads && enough).then_some(last.index + 1)
    });
    let index = timeout(&*inner.host.clock, ASK, asked).await.ok()?.ok()??;
    benteng_host::probe("leadership_vouched_for");
    Some(WireReadIndex::Index { index, now: inner.clock.now(&*inner.host.clock) })
}

/// Whether `nodes` are a majority of each of these sets of voters.
fn are_majority(configs: &[BTreeSet<NodeId>], nodes: &BTreeSet<NodeId>) -> bool {
    configs.iter().all(|voters| 2 * voters.intersection(nodes).count() > voters.len())
}

/// Joins the next question to all voters.
async fn ask_all(inner: &Inner) -> WireReadIndex {
    let (tx, rx) = oneshot::channel();
    if inner.askers.send(Asker(tx)).await.is_err() {
        return WireReadIndex::NoQuorum;
    }
    // It stops: whoever asked tries again, elsewhere.
    rx.await.unwrap_or(WireReadIndex::NoQuorum)
}

/// Confirms with a quorum that this node leads.
async fn confirm(inner: &Inner) -> WireReadIndex {
    if planted(Bug::LeaseRead) {
        return confirm_by_lease(inner).await;
    }
    let (me, patient) = (inner.me, inner.raft.wait(Some(ASK)));
    let deposed = patient.metrics(move |now| now.current_leader != Some(me), "another node leads");
    futures::select_biased! {
        index = count_votes(inner).fuse() => index.unwrap_or_else(|| refusal(inner)),
        _ = deposed.fuse() => refusal(inner),
    }
}

/// Asks all voters for their votes, until those that came are enough.
async fn count_votes(inner: &Inner) -> Option<WireReadIndex> {
    let vote_of =
        |voter| async move { (voter, ask::<WireVote>(inner, voter, methods::VOUCH, None, ASK).await) };
    let mut answers: FuturesUnordered<_> = other_voters(inner).into_iter().map(vote_of).collect();
    let mut votes = Vec::new();
    loop {
        if let Some(index) = vouched(inner, votes.clone()).await {
            return Some(index);
        }
        let (voter, answer) = answers.next().await?;
        // Who does not answer does not count.
        votes.extend(answer.map(|vote| (voter, vote.into())));
    }
}

/// Why this node gives no read index.
fn refusal(inner: &Inner) -> WireReadIndex {
    match inner.leader() {
        Some(leader) if leader == inner.me => WireReadIndex::NoQuorum,
        other => WireReadIndex::NotLeader(other),
    }
}

/// Only as a planted bug.
async fn confirm_by_lease(inner: &Inner) -> WireReadIndex {
    match timeout(&*inner.host.clock, ASK, inner.raft.get_read_linearizer(ReadPolicy::LeaseRead)).await {
        Ok(Ok(linearizer)) if inner.clock.is_sampled() => WireReadIndex::Index {
            index: linearizer.read_log_id().index() + 1,
            now: inner.clock.now(&*inner.host.clock),
        },
        Ok(_) | Err(_) => refusal(inner),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_are_a_majority_of_three_in_both_halves_of_a_change() {
        let voters = |ids: &[u64]| ids.iter().map(|id| NodeId(*id)).collect::<BTreeSet<_>>();
        let check = |configs: &[&[u64]], two: [u64; 2]| {
            let configs: Vec<_> = configs.iter().map(|ids| voters(ids)).collect();
            are_majority(&configs, &voters(&two))
        };
        assert!(check(&[&[1, 2, 3]], [1, 3]));
        assert!(!check(&[&[1, 2, 3]], [1, 4]), "a learner vouches for nothing");
        assert!(!check(&[&[1, 2, 3]], [1, 1]), "nor does a leader for itself");
        assert!(!check(&[&[1, 2, 3, 4, 5]], [1, 2]));
        assert!(!check(&[&[1, 2, 3], &[1, 4, 5]], [1, 2]) && check(&[&[1, 2, 3], &[1, 2, 4]], [1, 2]));
    }

    #[tokio::test]
    async fn who_comes_before_a_round_begins_joins_it_and_nobody_after() {
        let (tx, mut rx) = mpsc::channel(8);
        let others = async {
            for n in 1..4 {
                tx.send(n).await.expect("the queue is there");
                tokio::task::yield_now().await;
            }
        };
        let (round, ()) = futures::join!(gather(0, &mut rx), others);
        assert_eq!(round, [0, 1, 2, 3], "what others have ready joins");
        tx.send(4).await.expect("the queue is there");
        assert_eq!(rx.recv().await, Some(4), "and who comes later waits for the next");
    }
}
