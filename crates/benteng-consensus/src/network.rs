//! openraft's network on our transport: heartbeats and votes as unary calls, replication as
//! one stream, snapshots pulled by the receiver.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use benteng_host::planted::{Bug, planted};
use benteng_host::{Host, Task, sleep, timeout};
use benteng_meta::codec::{self, Versioned};
use benteng_meta::ids::{GroupId, NodeId};
use benteng_rpc::{Inbound, Lane, Reply, Request, Rpc};
use futures::future::{BoxFuture, try_join};
use futures::stream::BoxStream;
use futures::{FutureExt, Stream, StreamExt};
use openraft::LogIdOptionExt;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::SnapshotOf;

use crate::acknowledged::Acknowledged;
use crate::log::LogStore;
use crate::machine::SnapshotData;
use crate::methods::{self, code};
use crate::notices::{Awaited, Thinned};
use crate::settings::CALL_DEADLINE;
use crate::snapshot::{AGAIN, Sessions, is_cut_off};
use crate::types::{Address, Types, Vote};
use crate::wire::*;

/// How long a receiver may take to pull and install a snapshot before it is asked again, if it still pulls.
const INSTALL_DEADLINE: Duration = Duration::from_secs(3600);
/// A stream ends that has owed an answer for so long, or up to twice that. Raft purges no entry that a stream has still to
/// deliver: a follower whose disk hangs would fill the leader's (I7).
pub(crate) const ANSWER_DEADLINE: Duration = Duration::from_secs(10);

/// Makes a client for each member.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) host: Host,
    pub(crate) rpc: Arc<Rpc>,
    pub(crate) group: GroupId,
    pub(crate) epoch: u64,
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) awaited: Awaited,
    pub(crate) log: LogStore,
    pub(crate) acknowledged: Arc<Acknowledged>,
}

/// Speaks to one member.
pub(crate) struct Member {
    network: Network,
    target: NodeId,
    /// Whether [`Member::compare`] has succeeded, and [`Member::tell_history`].
    compared: AtomicBool,
    told: AtomicBool,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Member;

    async fn new_client(&mut self, target: NodeId, node: &Address) -> Member {
        // The membership has the address with which it joined; the rows, and so the transport, know where it has moved.
        if !self.rpc.knows(target) {
            self.rpc.set_peer(target, node.0.clone());
        }
        Member { network: self.clone(), target, compared: false.into(), told: false.into() }
    }
}

fn rpc_error(e: &benteng_rpc::Error) -> RPCError<Types> {
    match e {
        benteng_rpc::Error::Unreachable { .. } => RPCError::Unreachable(Unreachable::new(e)),
        _ => RPCError::Network(NetworkError::new(e)),
    }
}

fn malformed(why: String) -> RPCError<Types> {
    RPCError::Network(NetworkError::new(&std::io::Error::new(std::io::ErrorKind::InvalidData, why)))
}

fn answer_in<T: Versioned>(reply: Result<Reply, benteng_rpc::Error>) -> Result<T, RPCError<Types>> {
    let reply = reply.map_err(|e| rpc_error(&e))?;
    let body = reply.parts.first().map(|part| &part[..]).unwrap_or_default();
    codec::decode(body).map_err(|e| malformed(e.to_string()))
}

impl Member {
    fn request(&self, method: u16, body: bytes::Bytes) -> Request {
        Request { method, group: self.network.group, epoch: self.network.epoch, parts: vec![body] }
    }

    async fn ask<A: Versioned, B: Versioned>(&self, method: u16, question: &A) -> Result<B, RPCError<Types>> {
        let request = self.request(method, codec::encode(question));
        answer_in(self.network.rpc.call(self.target, Lane::Unary, request, CALL_DEADLINE).await)
    }

    /// Each side tells the other what it has acknowledged. Errors: also if one of them has forgotten that (S3).
    async fn compare(&self, deadline: Duration) -> Result<(), RPCError<Types>> {
        let Network { rpc, acknowledged, .. } = &self.network;
        let request = self.request(methods::ACKNOWLEDGED, codec::encode(&acknowledged.by(self.target)));
        let verdict = match rpc.call(self.target, Lane::Unary, request, deadline).await {
            // An older release keeps no notes.
            Err(benteng_rpc::Error::Refused { code: code::UNKNOWN_METHOD, .. }) => acknowledged.verdict(),
            reply => acknowledged.hear(answer_in(reply)?),
        };
        verdict.map_err(|why| RPCError::Unreachable(Unreachable::new(&std::io::Error::other(why))))?;
        self.compared.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// What a leader does before it may change the member's log. Each step is done once: a heartbeat over a long way
    /// has no time for all.
    async fn introduce(&self, vote: WireVote) -> Result<(), RPCError<Types>> {
        // First: a leader that is an earlier copy ends, not the member that knows so.
        if !self.compared.load(Ordering::Relaxed) {
            self.compare(CALL_DEADLINE).await?;
        }
        if !self.told.load(Ordering::Relaxed) {
            self.tell_history(vote, CALL_DEADLINE).await?;
        }
        Ok(())
    }

    /// Errors: also if the member has another one (S3).
    async fn tell_history(&self, vote: WireVote, deadline: Duration) -> Result<(), RPCError<Types>> {
        let history = WireHistory { vote, terms: self.network.acknowledged.committed() };
        let request = self.request(methods::HISTORY, codec::encode(&history));
        match self.network.rpc.call(self.target, Lane::Unary, request, deadline).await {
            // An older release keeps no terms.
            Ok(_) | Err(benteng_rpc::Error::Refused { code: code::UNKNOWN_METHOD, .. }) => {}
            Err(e) => return Err(rpc_error(&e)),
        }
        self.told.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Offers a snapshot; the same again if the call is cut off amid the transfer.
    async fn offer(&self, offer: &WireInstall) -> Result<WireVote, RPCError<Types>> {
        let Network { host, rpc, sessions, .. } = &self.network;
        self.compare(ANSWER_DEADLINE).await?;
        self.tell_history(offer.vote, ANSWER_DEADLINE).await?;
        loop {
            let request = self.request(methods::INSTALL_SNAPSHOT, codec::encode(offer));
            match rpc.call(self.target, Lane::Unary, request, INSTALL_DEADLINE).await {
                Err(e) if is_cut_off(&e) && sessions.is_pulled_by(self.target) => {
                    sleep(&*host.clock, AGAIN).await;
                }
                reply => return answer_in(reply),
            }
        }
    }

    async fn append_one(
        &self,
        rpc: &AppendEntriesRequest<Types>,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let sent = self.network.host.clock.now();
        let answer: WireAppended = self.ask(methods::APPEND, &WireAppend::from(rpc)).await?;
        if planted(Bug::HeartbeatHurried) && self.network.host.clock.now().since(sent).as_millis() > 250 {
            return Err(malformed("the next heartbeat is due".to_owned()));
        }
        Ok(answer.into())
    }
}

/// Whether `request` stands in the place of an entry that does not read. The session must fail then, or Raft would never
/// purge that entry.
fn is_stuck(log: &LogStore, request: &AppendEntriesRequest<Types>) -> bool {
    request.entries.is_empty() && log.is_given_up(request.prev_log_id.next_index())
}

/// A replication session: heartbeats as unary calls until the first entry comes, then one stream.
struct Session<'s, S> {
    member: &'s Member,
    input: Option<S>,
    stream: Option<(Inbound, Task)>,
    /// Requests of the stream that have no answer yet; its end is one.
    owed: Arc<AtomicU64>,
}

impl<S> Session<'_, S>
where
    S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
{
    /// Logs are compared before Raft hears of a conflict: it does not bear one with what was acknowledged.
    async fn next(&mut self) -> Option<Result<AppendResult<Types>, RPCError<Types>>> {
        let answer = self.exchange().await?;
        Some(match answer {
            Ok(Err(AppendError::Conflict { .. })) => self.member.compare(CALL_DEADLINE).await.and(answer),
            answer => answer,
        })
    }

    async fn exchange(&mut self) -> Option<Result<AppendResult<Types>, RPCError<Types>>> {
        if self.stream.is_none() {
            // Nothing may fail before this: Raft's pause after a failure lies in the input.
            let request = self.input.as_mut()?.next().await?;
            // A leader's first word may cut entries off.
            if let Err(e) = self.member.introduce((&request.vote).into()).await {
                return Some(Err(e));
            }
            if request.entries.is_empty() {
                // Dialling a stream for each heartbeat would cost more than the heartbeat.
                let answer = self.member.append_one(&request).await;
                if is_stuck(&self.member.network.log, &request) && matches!(answer, Ok(Ok(_))) {
                    let why = std::io::Error::other("its next entry is damaged here; a snapshot follows");
                    return Some(Err(RPCError::Unreachable(Unreachable::new(&why))));
                }
                return Some(answer);
            }
            match self.open(request).await {
                Ok(stream) => self.stream = Some(stream),
                Err(e) => return Some(Err(rpc_error(&e))),
            }
        }
        let (inbound, _) = self.stream.as_mut()?;
        let answer = loop {
            let owes = self.owed.load(Ordering::Relaxed) > 0;
            match timeout(&*self.member.network.host.clock, ANSWER_DEADLINE, inbound.next()).await {
                Ok(answer) => break answer?,
                Err(_) if owes => {
                    let (node, method) = (self.member.target, methods::APPEND_STREAM);
                    tracing::warn!(
                        node = node.0,
                        "a follower takes entries and acknowledges none; look at its disk"
                    );
                    break Err(benteng_rpc::Error::DeadlinePassed {
                        node,
                        method,
                        deadline: ANSWER_DEADLINE,
                    });
                }
                Err(_) => {}
            }
        };
        self.owed.fetch_sub(1, Ordering::Relaxed);
        let answer = match answer {
            Ok(bytes) => codec::decode::<WireAppended>(&bytes).map_err(|e| malformed(e.to_string())),
            Err(e) => Err(rpc_error(&e)),
        };
        Some(answer.map(AppendResult::<Types>::from))
    }

    /// Opens the stream with its first request and pumps the rest from a task of its own, so
    /// that requests go out while answers are awaited.
    async fn open(
        &mut self,
        first: AppendEntriesRequest<Types>,
    ) -> Result<(Inbound, Task), benteng_rpc::Error> {
        let network = &self.member.network;
        let opening = self.member.request(methods::APPEND_STREAM, bytes::Bytes::new());
        let (outbound, inbound) = network.rpc.open_stream(self.member.target, opening, CALL_DEADLINE).await?;
        outbound.send(vec![codec::encode(&WireAppend::from(&first))]).await?;
        let thinned = |input| Thinned::new(input, network.host.clock.clone(), &network.awaited);
        let input = self.input.take().map(thinned);
        let (owed, log) = (self.owed.clone(), network.log.clone());
        owed.store(1, Ordering::Relaxed);
        let pump = async move {
            if let Some(mut input) = input {
                while let Some(request) = input.next().await.filter(|next| !is_stuck(&log, next)) {
                    owed.fetch_add(1, Ordering::Relaxed);
                    if outbound.send(vec![codec::encode(&WireAppend::from(&request))]).await.is_err() {
                        // The reading side of the stream tells why.
                        return;
                    }
                }
            }
            // Replies must end when the input has ended: Raft waits for that, also of a member that it has given up.
            owed.fetch_add(1, Ordering::Relaxed);
            // A broken stream has told so already.
            let _ = outbound.finish();
        };
        Ok((inbound, network.host.tasks.spawn("raft replication", Box::pin(pump))))
    }
}

impl RaftNetworkV2<Types> for Member {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        _option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        self.append_one(&rpc).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<Types>, RPCError<Types>>>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        let member: &'s Member = self;
        let session = Session { member, input: Some(input), stream: None, owed: Arc::default() };
        let answers = futures::stream::unfold(Some(session), |session| async move {
            let mut session = session?;
            let answer = session.next().await?;
            // An error, ours or the follower's, ends the session.
            let go_on = matches!(answer, Ok(Ok(_))).then_some(session);
            Some((answer, go_on))
        });
        async move { Ok(answers.boxed()) }.boxed()
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let wire = WireVoteRequest::from(&rpc);
        let vote = self.ask::<_, WireVoteResponse>(methods::VOTE, &wire);
        // It counts only between two who have forgotten nothing.
        let (answer, ()) = try_join(vote, self.compare(CALL_DEADLINE)).await?;
        Ok(answer.into())
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let wire = WireVoteRequest::from(&rpc);
        let answer: WireVoteResponse = self.ask(methods::PRE_VOTE, &wire).await?;
        Ok(answer.into())
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<Types, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let SnapshotData::Own(rows) = snapshot.snapshot else {
            let e = std::io::Error::other("a received snapshot is not ours to send");
            return Err(StreamingError::Network(NetworkError::new(&e)));
        };
        let meta = WireSnapshotMeta::from(&snapshot.meta);
        let session = self.network.sessions.open(self.target, rows, meta.clone());
        let offer = WireInstall { vote: (&vote).into(), meta, session: session.number() };
        let ask = self.offer(&offer);
        futures::pin_mut!(ask, cancel);
        match futures::future::select(ask, cancel).await {
            futures::future::Either::Left((answer, _)) => {
                answer.map(|vote| SnapshotResponse::new(vote.into())).map_err(StreamingError::from)
            }
            futures::future::Either::Right((closed, _)) => Err(StreamingError::Closed(closed)),
        }
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<Types>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let wire = WireTransfer::from(&rpc);
        let _: WireVote = self.ask(methods::TRANSFER_LEADER, &wire).await?;
        Ok(Ok(()))
    }
}
