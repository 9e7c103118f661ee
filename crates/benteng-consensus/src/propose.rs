//! Commands on their way to the log: gathered into batches, forwarded to the leader by
//! followers, sent again to the next leader, and settled when their outcome stays unknown (C1, C3).

use std::sync::{Arc, Weak};
use std::time::Duration;

use benteng_host::planted::{Bug, planted};
use benteng_host::{Mono, timeout};
use benteng_meta::apply::chunks_of;
use benteng_meta::ids::*;
use benteng_meta::{Answer, Command, Envelope, NewBody, Outcome, PutObject, Rejection, codec, query};
use benteng_rpc::{FRAME_MAX, Lane, Request};
use bytes::Bytes;
use futures::FutureExt;
use futures::stream::{FuturesUnordered, StreamExt};
use openraft::async_runtime::WatchReceiver;
use tokio::sync::{mpsc, oneshot};

use crate::group::Inner;
use crate::log::READ_BYTES;
use crate::wire::{WireAnswer, WirePropose, WireProposed};
use crate::{Error, Result, methods, rounds, second};

/// Commands that may wait to be gathered; beyond it proposers wait.
pub(crate) const QUEUE: usize = 4096;
/// How long a command may take to be applied before it is settled.
pub(crate) const BOUND: Duration = Duration::from_millis(3000);
/// How long settling may take (5 s in all, design §2).
const SETTLE: Duration = Duration::from_millis(1800);
/// How long after its proposal a command may still be applied, in site time.
const DEADLINE: i64 = 3_000_000;
/// Batches under way at once.
const BATCHES: usize = 8;
/// Bytes of one batch.
const BATCH_BYTES: usize = 1 << 20;
/// Bytes of one command. An entry that fits no frame would reach no follower, nor would any behind it.
const COMMAND_BYTES: usize = 6 << 20;
// Batches end with the command that fills them.
const _: () = assert!(BATCH_BYTES + COMMAND_BYTES < FRAME_MAX && READ_BYTES + COMMAND_BYTES < FRAME_MAX);
/// Wait before the next try, while there is no leader.
const RETRY: Duration = Duration::from_millis(30);

/// A command that waits for its answer.
pub(crate) struct Waiting {
    envelope: Bytes,
    /// When its proposer gives up, and settles.
    until: Mono,
    answer: oneshot::Sender<WireAnswer>,
}

/// The far end of one try.
enum Tried {
    Done(Outcome),
    /// Surely not in the log.
    NotDone(String),
    Unknown(String),
}

impl Tried {
    /// What this says of a command of which an earlier try may be in the log. Only success says anything: a refusal need not
    /// have come from the log (O6).
    fn after(self, doubt: Option<String>) -> Tried {
        match (self, doubt) {
            (tried @ Tried::Done(Ok(_)), _) | (tried, None) => tried,
            (tried, Some(_)) if planted(Bug::DoubtForgotten) => tried,
            (_, Some(why)) => Tried::Unknown(why),
        }
    }
}

pub(crate) async fn propose(
    inner: &Arc<Inner>,
    command: Command,
    gateway: Option<(NodeId, Incarnation)>,
) -> Result<Answer> {
    let started = inner.host.clock.now();
    if !inner.clock.is_sampled() {
        // The estimate is as old as this node's last life: a deadline reckoned from it may be past.
        crate::read::read(inner).await?;
    }
    let id = CommandId::from_random(inner.command_ids.draw(&*inner.host.random));
    let chunks = named_chunks(&command);
    let before = inner.machine.progress().borrow().seq;
    let outcome = drive(inner, id, command, gateway, started).await;
    match outcome {
        Tried::Done(outcome) => Ok(outcome?),
        Tried::NotDone(why) => Err(unavailable(inner, started, why)),
        Tried::Unknown(why) if planted(Bug::TimeoutIsFailure) => Err(unavailable(inner, started, why)),
        Tried::Unknown(why) => {
            benteng_host::probe("proposal_settled");
            settle(inner, id, chunks, (started, before), why).await
        }
    }
}

fn unavailable(inner: &Inner, started: Mono, why: String) -> Error {
    let waited = inner.host.clock.now().since(started);
    Error::Unavailable { waited_ms: u64::try_from(waited.as_millis()).unwrap_or(u64::MAX), why }
}

/// Chunks that die with the command if it never comes (C3).
fn named_chunks(command: &Command) -> Vec<(BlobId, PartNumber, Attempt, u32)> {
    let of_put = |put: &PutObject| match &put.body {
        NewBody::Chunks(part) => vec![(put.blob, PartNumber(1), part.attempt, chunks_of(part.size))],
        NewBody::Inline(_) => Vec::new(),
    };
    match command {
        Command::PutObject(put) => of_put(put),
        Command::PutHot(hot) => of_put(&hot.put),
        Command::PutPart { upload, number, part, .. } => {
            vec![(*upload, *number, part.attempt, chunks_of(part.size))]
        }
        _ => Vec::new(),
    }
}

/// Tries until the command is answered or the time is up. All tries have one id, so one at most is applied (C1).
async fn drive(
    inner: &Arc<Inner>,
    id: CommandId,
    command: Command,
    gateway: Option<(NodeId, Incarnation)>,
    started: Mono,
) -> Tried {
    let envelope = encode(id, command, gateway, inner.clock.now(&*inner.host.clock));
    if let Err(why) = check_fit(&envelope) {
        return Tried::Done(Err(Rejection::Invalid(why)));
    }
    let until = started + BOUND;
    let (mut why, mut doubt) = ("no leader is known", None);
    let last = loop {
        let left = until.since(inner.host.clock.now());
        if left.is_zero() {
            break Tried::NotDone(why.to_owned());
        }
        let (tx, rx) = oneshot::channel();
        let waiting = Waiting { envelope: envelope.clone(), until, answer: tx };
        let answered = async {
            // If this node stops, the answer is dropped with the command.
            let _ = inner.proposals.send(waiting).await;
            rx.await
        };
        if inner.proposals.is_closed() {
            break Tried::NotDone("this node stops".to_owned());
        }
        match timeout(&*inner.host.clock, left, answered).await {
            Ok(Ok(WireAnswer::Applied { outcome, .. })) => break Tried::Done(outcome),
            Ok(Ok(WireAnswer::NotLeader(_))) => why = "no leader takes commands",
            Ok(Ok(WireAnswer::Unknown(why))) if planted(Bug::LostWithItsLeader) => break Tried::Unknown(why),
            Ok(Ok(WireAnswer::Unknown(why))) => doubt = Some(why),
            Ok(Err(_)) => break Tried::Unknown("this node stops".to_owned()),
            Err(_) => break Tried::Unknown("no quorum answered in time".to_owned()),
        }
        benteng_host::sleep(&*inner.host.clock, RETRY).await;
    };
    last.after(doubt)
}

fn encode(id: CommandId, command: Command, gateway: Option<(NodeId, Incarnation)>, now: SiteTime) -> Bytes {
    let deadline = SiteTime(now.0.saturating_add(DEADLINE));
    codec::encode(&Envelope { id, stamp: SiteTime(0), deadline, gateway, command })
}

/// Errors: the command is too large for the log; in words for the client.
pub(crate) fn check_fit(envelope: &[u8]) -> std::result::Result<(), String> {
    if envelope.len() <= COMMAND_BYTES || planted(Bug::EntryFitsNoFrame) {
        return Ok(());
    }
    Err(format!("the change has {} bytes, and may have {COMMAND_BYTES}; make it in several", envelope.len()))
}

/// Finds out what became of a command, or makes sure that it never happens (C3). It was proposed at `started`, when this
/// replica had applied `before`.
async fn settle(
    inner: &Arc<Inner>,
    id: CommandId,
    chunks: Vec<(BlobId, PartNumber, Attempt, u32)>,
    (started, before): (Mono, StateSeq),
    why: String,
) -> Result<Answer> {
    let until = inner.host.clock.now() + SETTLE;
    // Settling is itself a command; each try has an id of its own and may be repeated at will.
    while inner.host.clock.now() < until {
        let own = CommandId::from_random(inner.command_ids.draw(&*inner.host.random));
        let command = Command::Settle { id, chunks: chunks.clone() };
        let begun = inner.host.clock.now();
        let try_until = until.since(begun);
        let attempt = drive(inner, own, command, None, begun);
        let not_done = match timeout(&*inner.host.clock, try_until, Box::pin(attempt)).await {
            Ok(Tried::Done(Ok(Answer::Settled(outcome)))) => match *outcome {
                // What a late try is told, or an earlier settling has left, if no answer is known.
                Err(late @ (Rejection::DeadlinePassed | Rejection::Refused)) => late.into(),
                judged => return Ok(judged?),
            },
            Ok(Tried::Done(Ok(Answer::NeverApplied))) => unavailable(inner, started, why.clone()),
            Ok(Tried::Done(Err(Rejection::DeadlinePassed)) | Tried::Unknown(_) | Tried::NotDone(_)) => {
                // A node that stops, or an unreachable leader, answers at once.
                benteng_host::sleep(&*inner.host.clock, RETRY).await;
                continue;
            }
            Ok(Tried::Done(other)) => {
                return Err(Error::Unknown { why: format!("settling answered {other:?}") });
            }
            Err(_) => break,
        };
        if remembers_since(inner, before, until).await || planted(Bug::ForgottenIsNeverApplied) {
            return Err(not_done);
        }
        break;
    }
    Err(Error::Unknown { why })
}

/// Whether the site surely has every answer since `before`. It keeps them for five minutes, or 200,000 commands (C1); a
/// gateway may stand still for longer, and the lack of an answer says nothing then (decision 0046).
async fn remembers_since(inner: &Arc<Inner>, before: StateSeq, until: Mono) -> bool {
    let left = until.since(inner.host.clock.now());
    let current = timeout(&*inner.host.clock, left, Box::pin(crate::read::read(inner))).await;
    let forgotten = || Some(query::clock(&inner.state.view().ok()?).ok()?.queues.answers);
    matches!(current, Ok(Ok(()))) && forgotten().is_some_and(|forgotten| forgotten <= before)
}

/// Gathers waiting commands into batches and sends each batch on its way.
pub(crate) async fn run(inner: Weak<Inner>, mut queue: mpsc::Receiver<Waiting>) {
    let mut batches = FuturesUnordered::new();
    loop {
        if batches.len() >= BATCHES {
            let _: Option<()> = batches.next().await;
            continue;
        }
        let next = if batches.is_empty() {
            queue.recv().await
        } else {
            futures::select_biased! {
                waiting = queue.recv().fuse() => waiting,
                _ = batches.next() => continue,
            }
        };
        let Some(first) = next else { return };
        let Some(inner) = inner.upgrade() else { return };
        let batch = gather(first, &mut queue, inner.host.clock.now()).await;
        if !batch.is_empty() {
            batches.push(async move { send(&inner, batch).await });
        }
    }
}

/// Drains the queue, lets other tasks add to it three times, and drains again: larger batches
/// cost fewer syncs, and nobody waits for a timer.
async fn gather(first: Waiting, queue: &mut mpsc::Receiver<Waiting>, now: Mono) -> Vec<Waiting> {
    let mut bytes = first.envelope.len();
    let mut batch = vec![first];
    for _ in 0..3 {
        while bytes < BATCH_BYTES {
            let Ok(more) = queue.try_recv() else { break };
            bytes += more.envelope.len();
            batch.push(more);
        }
        tokio::task::yield_now().await;
    }
    while bytes < BATCH_BYTES {
        let Ok(more) = queue.try_recv() else { break };
        bytes += more.envelope.len();
        batch.push(more);
    }
    // What is late would be replicated only to be refused, and make those behind it late, too.
    batch.retain(|waiting| now < waiting.until);
    batch
}

async fn send(inner: &Arc<Inner>, batch: Vec<Waiting>) {
    metrics::histogram!("benteng_proposal_batch_commands").record(batch.len() as f64);
    let envelopes: Vec<Bytes> = batch.iter().map(|waiting| waiting.envelope.clone()).collect();
    let answers = match inner.leader() {
        Some(leader) if leader == inner.me => submit(inner, envelopes).await,
        Some(leader) => forward(inner, leader, envelopes).await,
        None => vec![WireAnswer::NotLeader(None); envelopes.len()],
    };
    for (waiting, answer) in batch.into_iter().zip(answers) {
        // A proposer that gave up settles by itself.
        let _ = waiting.answer.send(answer);
    }
}

/// One try at `leader`, whom this node's Raft need not know; `now` is site time there.
pub(crate) async fn once(inner: &Inner, leader: NodeId, command: Command, now: SiteTime) -> Result<()> {
    let id = CommandId::from_random(inner.command_ids.draw(&*inner.host.random));
    match call(inner, leader, vec![encode(id, command, None, now)]).await.pop() {
        Some(WireAnswer::Applied { outcome, .. }) => Ok(outcome.map(drop)?),
        other => Err(Error::Unknown { why: format!("node {leader} answered {other:?}") }),
    }
}

async fn forward(inner: &Inner, leader: NodeId, envelopes: Vec<Bytes>) -> Vec<WireAnswer> {
    let count = envelopes.len();
    futures::select_biased! {
        answers = call(inner, leader, envelopes).fuse() => answers,
        // One that has lost its power, or hangs, says nothing.
        why = deposed(inner, leader).fuse() => vec![WireAnswer::Unknown(why); count],
    }
}

async fn call(inner: &Inner, leader: NodeId, envelopes: Vec<Bytes>) -> Vec<WireAnswer> {
    let count = envelopes.len();
    let body = codec::encode(&WirePropose { envelopes });
    let request =
        Request { method: methods::PROPOSE, group: inner.group, epoch: inner.epoch, parts: vec![body] };
    let all = |answer: WireAnswer| vec![answer; count];
    match inner.rpc.call(leader, Lane::Unary, request, BOUND).await {
        Ok(reply) => {
            let body = reply.parts.first().map(|part| &part[..]).unwrap_or_default();
            match codec::decode::<WireProposed>(body) {
                Ok(proposed) if proposed.answers.len() == count => proposed.answers,
                Ok(_) | Err(_) => all(WireAnswer::Unknown("the leader's answer is malformed".to_owned())),
            }
        }
        Err(e) if e.is_unknown() => all(WireAnswer::Unknown(e.to_string())),
        Err(_) => all(WireAnswer::NotLeader(None)),
    }
}

/// Ends when another node than `leader` is known to lead, or Raft stops; says which.
async fn deposed(inner: &Inner, leader: NodeId) -> String {
    let mut known = inner.raft.server_metrics();
    while known.borrow_watched().current_leader.is_none_or(|now| now == leader) {
        if known.changed().await.is_err() {
            return "raft stops".to_owned();
        }
    }
    format!("node {leader} has not answered and leads no more")
}

/// The leader's side: stamps the commands and hands them to Raft as one batch.
pub(crate) async fn submit(inner: &Inner, envelopes: Vec<Bytes>) -> Vec<WireAnswer> {
    let count = envelopes.len();
    if inner.full.load(std::sync::atomic::Ordering::Relaxed) {
        return submit_what_needs_no_room(inner, envelopes).await;
    }
    submit_all(inner, envelopes, count).await
}

/// Refuses what needs room (O6): surely not in the log. The rest is submitted.
async fn submit_what_needs_no_room(inner: &Inner, envelopes: Vec<Bytes>) -> Vec<WireAnswer> {
    let needs_none = |envelope: &Bytes| {
        codec::decode::<Envelope>(envelope).is_ok_and(|envelope| envelope.command.needs_no_room())
    };
    let taken: Vec<bool> = envelopes.iter().map(needs_none).collect();
    let admitted: Vec<Bytes> = envelopes
        .into_iter()
        .zip(&taken)
        .filter(|(_, taken)| **taken)
        .map(|(envelope, _)| envelope)
        .collect();
    let count = admitted.len();
    let mut answers = match count {
        0 => Vec::new(),
        _ => submit_all(inner, admitted, count).await,
    }
    .into_iter();
    let refused = || WireAnswer::Applied { index: 0, outcome: Err(Rejection::Full) };
    let stops = || WireAnswer::Unknown("raft stops".to_owned());
    taken
        .into_iter()
        .map(|taken| if taken { answers.next().unwrap_or_else(stops) } else { refused() })
        .collect()
}

async fn submit_all(inner: &Inner, envelopes: Vec<Bytes>, count: usize) -> Vec<WireAnswer> {
    let mut answers = rounds::join(inner, envelopes.clone()).await;
    // A round that is cut off says nothing about its commands.
    answers.resize(count, WireAnswer::Unknown("raft stops".to_owned()));
    second::confirm(inner, &envelopes, &mut answers).await;
    answers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn i7_what_was_given_up_is_not_sent() {
        let now = Mono(BOUND);
        let waiting = |text: &'static str, until| Waiting {
            envelope: text.into(),
            until,
            answer: oneshot::channel().0,
        };
        let (proposals, mut queue) = mpsc::channel(2);
        for more in [waiting("wanted", now + RETRY), waiting("given up", now)] {
            assert!(proposals.try_send(more).is_ok());
        }
        let batch = gather(waiting("given up", now), &mut queue, now).await;
        assert_eq!(batch.into_iter().map(|one| one.envelope).collect::<Vec<_>>(), ["wanted"]);
    }

    #[test]
    fn c3_a_full_leader_cannot_refuse_what_its_predecessor_may_have_taken() {
        let full = || Tried::Done(Err(Rejection::Full));
        assert!(matches!(full().after(None), Tried::Done(Err(Rejection::Full))));
        assert!(matches!(full().after(Some("cut off".to_owned())), Tried::Unknown(_)));
    }
}
