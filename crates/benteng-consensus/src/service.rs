//! What other nodes ask of this group.

use std::sync::{Arc, Weak};
use std::time::Duration;

use benteng_host::planted::{Bug, planted};
use benteng_host::{Fut, Wall, timeout};
use benteng_meta::codec::{self, Versioned};
use benteng_meta::ids::NodeId;
use benteng_rpc::{Inbound, Lane, Outbound, Refusal, Reply, Request, Service};
use bytes::Bytes;
use futures::StreamExt;
use openraft::errors::RaftError;
use openraft::raft::{AppendEntriesRequest, AppendResult};

use crate::group::Inner;
use crate::methods::{self, code};
use crate::network::ANSWER_DEADLINE;
use crate::types::Types;
use crate::wire::*;
use crate::{compare, install, propose, read, timekeeper};

type Answered = Result<Bytes, Refusal>;

/// Answers methods 1 to 99 for one group.
pub(crate) struct GroupService {
    inner: Weak<Inner>,
}

impl GroupService {
    pub(crate) fn new(inner: &Arc<Inner>) -> GroupService {
        GroupService { inner: Arc::downgrade(inner) }
    }

    fn inner(&self, request: &Request) -> Result<Arc<Inner>, Refusal> {
        let inner = self.inner.upgrade().filter(|inner| inner.group == request.group);
        let inner = inner.ok_or_else(|| Refusal::new(code::STOPPED, "the group does not run here"))?;
        if request.epoch != inner.epoch && !planted(Bug::EpochIgnored) {
            let why = format!("recovery epoch {} here, {} there (S7)", inner.epoch, request.epoch);
            return Err(Refusal::new(code::WRONG_EPOCH, why));
        }
        inner.acknowledged.verdict().map_err(|why| stopped(&why))?;
        Ok(inner)
    }
}

fn body<T: Versioned>(request: &Request) -> Result<T, Refusal> {
    let bytes = request.parts.first().map(|part| &part[..]).unwrap_or_default();
    codec::decode(bytes).map_err(|e| Refusal::new(code::MALFORMED, e.to_string()))
}

fn malformed(why: String) -> Refusal {
    Refusal::new(code::MALFORMED, why)
}

fn stopped(e: &dyn std::fmt::Display) -> Refusal {
    Refusal::new(code::STOPPED, e.to_string())
}

impl Service for GroupService {
    fn call(&self, from: NodeId, _lane: Lane, request: Request) -> Fut<Result<Reply, Refusal>> {
        let inner = self.inner(&request);
        Box::pin(async move {
            let answer = dispatch(&inner?, from, &request).await?;
            Ok(Reply::ok(vec![answer]))
        })
    }

    fn stream(&self, _from: NodeId, request: Request, inbound: Inbound, outbound: Outbound) -> Fut<()> {
        let inner = self.inner(&request);
        Box::pin(async move {
            // A refused stream is dropped, which resets it.
            if let Ok(inner) = inner
                && request.method == methods::APPEND_STREAM
            {
                replicate(&inner, inbound, outbound).await;
            }
        })
    }
}

async fn dispatch(inner: &Arc<Inner>, from: NodeId, request: &Request) -> Answered {
    match request.method {
        methods::APPEND => append(inner, body(request)?).await,
        methods::VOTE => {
            let rpc = body::<WireVoteRequest>(request)?.for_voter(read::own_vote(inner));
            let answer = in_time(inner, inner.raft.vote(rpc)).await?;
            Ok(codec::encode(&WireVoteResponse::from(&answer)))
        }
        methods::PRE_VOTE => {
            let rpc = body::<WireVoteRequest>(request)?.for_voter(read::own_vote(inner));
            let answer = in_time(inner, inner.raft.pre_vote(rpc)).await?;
            Ok(codec::encode(&WireVoteResponse::from(&answer)))
        }
        methods::TRANSFER_LEADER => {
            let wire: WireTransfer = body(request)?;
            // Whether it takes the office shows in its next vote.
            let _ = inner.raft.handle_transfer_leader(wire.into()).await.map_err(|e| stopped(&e))?;
            let vote = openraft::async_runtime::WatchReceiver::borrow_watched(&inner.raft.metrics()).vote;
            Ok(codec::encode(&WireVote::from(&vote)))
        }
        methods::INSTALL_SNAPSHOT => Ok(codec::encode(&install::offered(inner, from, body(request)?).await?)),
        methods::PULL_SNAPSHOT => {
            let page = inner.sessions.pull(&inner.state, &body(request)?).map_err(|e| stopped(&e))?;
            let page = page.ok_or_else(|| Refusal::new(code::NO_SESSION, "the snapshot session is gone"))?;
            Ok(codec::encode(&page))
        }
        methods::PROPOSE => {
            let wire: WirePropose = body(request)?;
            // What does not decode here would stop every replica in apply (C5).
            for envelope in &wire.envelopes {
                propose::check_fit(envelope).map_err(malformed)?;
                codec::decode::<benteng_meta::Envelope>(envelope).map_err(|e| malformed(e.to_string()))?;
            }
            let answers = propose::submit(inner, wire.envelopes).await;
            Ok(codec::encode(&WireProposed { answers }))
        }
        methods::READ_INDEX => {
            // Without a vote if it has none yet, or is of an older build.
            let vote = request.parts.first().map(|part| codec::decode::<WireVote>(part));
            let vote = vote.transpose().map_err(|e| malformed(e.to_string()))?;
            Ok(codec::encode(&read::answer(inner, from, vote).await))
        }
        methods::VOUCH => {
            let vote = read::own_vote(inner).ok_or_else(|| stopped(&"this node has not voted yet"))?;
            Ok(codec::encode(&vote))
        }
        methods::CLOCK => {
            // A leader that has not looked yet, or is of an older build, says nothing of it.
            if let Some(told) = request.parts.first() {
                let told: WireAgreed = codec::decode(told).map_err(|e| malformed(e.to_string()))?;
                inner.agreed.set(&*inner.host.clock, Wall(told.wall));
            }
            Ok(codec::encode(&WireClock { wall: inner.host.clock.wall().0 }))
        }
        methods::STEP_TIME => {
            let confirmed: WireAgreed = body(request)?;
            timekeeper::step(inner, Wall(confirmed.wall)).map_err(|why| stopped(&why))?;
            Ok(Bytes::new())
        }
        methods::ACKNOWLEDGED => {
            let known = inner.acknowledged.by(from);
            inner.acknowledged.hear(body(request)?).map_err(|why| stopped(&why))?;
            Ok(codec::encode(&known))
        }
        methods::HISTORY => {
            inner.acknowledged.admit_history(body(request)?).map_err(|why| stopped(&why))?;
            Ok(Bytes::new())
        }
        methods::ANNOUNCE_MARKER => {
            compare::announce(inner, from, &body(request)?);
            Ok(Bytes::new())
        }
        methods::ROW_SUMS => {
            let (sums, _) = compare::sums(inner, from, body(request)?).await.map_err(|why| stopped(&why))?;
            Ok(codec::encode(&sums))
        }
        other => Err(Refusal::new(code::UNKNOWN_METHOD, format!("method {other} is unknown here"))),
    }
}

/// Raft's answer, which may wait for the disk. Behind one that hangs, calls that were given up long ago would take all
/// places of their connection, and nobody could ask what is wrong here (I7).
async fn in_time<T>(
    inner: &Inner,
    answer: impl Future<Output = Result<T, RaftError<Types>>>,
) -> Result<T, Refusal> {
    let within = if planted(Bug::HeartbeatsPileUp) { Duration::from_hours(24) } else { ANSWER_DEADLINE };
    let answer = timeout(&*inner.host.clock, within, answer).await;
    answer.map_err(|_| stopped(&"raft does not answer; look at this node's disk"))?.map_err(|e| stopped(&e))
}

async fn append(inner: &Inner, wire: WireAppend) -> Answered {
    let rpc: AppendEntriesRequest<Types> = wire.try_into().map_err(malformed)?;
    inner.acknowledged.admit(&rpc).map_err(|why| stopped(&why))?;
    let result = in_time(inner, inner.raft.append_entries(rpc)).await?;
    Ok(appended(inner, &result))
}

/// The answer to a leader's entries or heartbeat.
fn appended(inner: &Inner, result: &AppendResult<Types>) -> Bytes {
    if result.is_ok() {
        inner.note_contact();
    }
    codec::encode(&WireAppended::from(result))
}

/// One replication stream: requests in, answers out, in order.
async fn replicate(inner: &Inner, inbound: Inbound, outbound: Outbound) {
    let known = inner.acknowledged.clone();
    let requests = futures::stream::unfold((inbound, known), |(mut inbound, known)| async move {
        let bytes = inbound.next().await?.ok()?;
        let wire: WireAppend = codec::decode(&bytes).ok()?;
        let rpc: AppendEntriesRequest<Types> = wire.try_into().ok()?;
        known.admit(&rpc).ok()?;
        Some((rpc, (inbound, known)))
    });
    let mut answers = Box::pin(inner.raft.stream_append(requests.boxed()));
    while let Some(answer) = answers.next().await {
        let Ok(result) = answer else { return };
        if outbound.send(vec![appended(inner, &result)]).await.is_err() {
            return;
        }
    }
    // The peer that reset the stream knows that it ended.
    let _ = outbound.finish();
}
