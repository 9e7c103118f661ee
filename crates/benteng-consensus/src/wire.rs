//! Our own encoding of what openraft stores and sends: its serde forms are no stable format.
//! Every message is versioned by `benteng_meta::codec`; frames and records around it are checksummed.

use std::collections::{BTreeMap, BTreeSet};

use benteng_meta::codec::Versioned;
use benteng_meta::ids::*;
use benteng_meta::{Outcome, codec};
use bytes::Bytes;
use openraft::impls::leader_id_std;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest, VoteResponse,
};
use openraft::vote::RaftLeaderId;
use serde::{Deserialize, Serialize};

use crate::types::*;

macro_rules! versioned {
    ($($name:ident => $what:literal),* $(,)?) => {
        $(impl Versioned for $name { const WHAT: &'static str = $what; })*
    };
}

/// A vote: the term, who it is for, and whether a quorum granted it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WireVote {
    term: u64,
    node: NodeId,
    committed: bool,
}

impl From<&Vote> for WireVote {
    fn from(vote: &Vote) -> WireVote {
        WireVote { term: vote.leader_id.term, node: vote.leader_id.voted_for, committed: vote.committed }
    }
}

impl From<WireVote> for Vote {
    fn from(wire: WireVote) -> Vote {
        let leader_id = leader_id_std::LeaderId { term: wire.term, voted_for: wire.node };
        Vote { leader_id, committed: wire.committed }
    }
}

/// A log id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WireLogId {
    pub(crate) term: u64,
    pub(crate) index: u64,
}

impl From<&LogId> for WireLogId {
    fn from(id: &LogId) -> WireLogId {
        WireLogId { term: *id.leader_id, index: id.index }
    }
}

impl From<WireLogId> for LogId {
    fn from(wire: WireLogId) -> LogId {
        // The committed form of a standard leader id is its term; the node is not part of it.
        let leader = leader_id_std::LeaderId { term: wire.term, voted_for: NodeId(0) };
        LogId { leader_id: leader.to_committed(), index: wire.index }
    }
}

/// A membership: joint configurations and where each member is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WireMembership {
    configs: Vec<BTreeSet<NodeId>>,
    nodes: BTreeMap<NodeId, String>,
}

impl From<&Membership> for WireMembership {
    fn from(membership: &Membership) -> WireMembership {
        WireMembership {
            configs: membership.get_joint_config().clone(),
            nodes: membership.nodes().map(|(id, node)| (*id, node.0.clone())).collect(),
        }
    }
}

impl TryFrom<WireMembership> for Membership {
    type Error = String;
    fn try_from(wire: WireMembership) -> Result<Membership, String> {
        let nodes: BTreeMap<NodeId, Address> =
            wire.nodes.into_iter().map(|(id, a)| (id, Address(a))).collect();
        Membership::new(wire.configs, nodes).map_err(|e| e.to_string())
    }
}

/// A membership with the log id that set it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WireStoredMembership {
    log_id: Option<WireLogId>,
    membership: WireMembership,
}

impl From<&StoredMembership> for WireStoredMembership {
    fn from(stored: &StoredMembership) -> WireStoredMembership {
        WireStoredMembership {
            log_id: stored.log_id().as_ref().map(WireLogId::from),
            membership: stored.membership().into(),
        }
    }
}

impl TryFrom<WireStoredMembership> for StoredMembership {
    type Error = String;
    fn try_from(wire: WireStoredMembership) -> Result<StoredMembership, String> {
        Ok(StoredMembership::new(wire.log_id.map(LogId::from), wire.membership.try_into()?))
    }
}

/// What an entry holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum WirePayload {
    Blank,
    Normal { stamp: SiteTime, envelope: Bytes },
    Membership(WireMembership),
}

impl From<&EntryPayload> for WirePayload {
    fn from(payload: &EntryPayload) -> WirePayload {
        match payload {
            EntryPayload::Blank => WirePayload::Blank,
            EntryPayload::Normal(p) => WirePayload::Normal { stamp: p.stamp, envelope: p.envelope.clone() },
            EntryPayload::Membership(m) => WirePayload::Membership(m.into()),
        }
    }
}

impl TryFrom<WirePayload> for EntryPayload {
    type Error = String;
    fn try_from(wire: WirePayload) -> Result<EntryPayload, String> {
        Ok(match wire {
            WirePayload::Blank => EntryPayload::Blank,
            WirePayload::Normal { stamp, envelope } => EntryPayload::Normal(Proposal { stamp, envelope }),
            WirePayload::Membership(m) => EntryPayload::Membership(m.try_into()?),
        })
    }
}

/// An entry with its log id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WireEntry {
    log_id: WireLogId,
    payload: WirePayload,
}

impl From<&Entry> for WireEntry {
    fn from(entry: &Entry) -> WireEntry {
        WireEntry { log_id: (&entry.log_id).into(), payload: (&entry.payload).into() }
    }
}

impl WireEntry {
    fn into_entry(self) -> Result<Entry, String> {
        Ok(Entry { log_id: self.log_id.into(), payload: self.payload.try_into()? })
    }
}

/// AppendEntries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WireAppend {
    vote: WireVote,
    prev: Option<WireLogId>,
    commit: Option<WireLogId>,
    entries: Vec<WireEntry>,
}

impl From<&AppendEntriesRequest<Types>> for WireAppend {
    fn from(rpc: &AppendEntriesRequest<Types>) -> WireAppend {
        WireAppend {
            vote: (&rpc.vote).into(),
            prev: rpc.prev_log_id.as_ref().map(WireLogId::from),
            commit: rpc.leader_commit.as_ref().map(WireLogId::from),
            entries: rpc.entries.iter().map(WireEntry::from).collect(),
        }
    }
}

impl TryFrom<WireAppend> for AppendEntriesRequest<Types> {
    type Error = String;
    fn try_from(wire: WireAppend) -> Result<AppendEntriesRequest<Types>, String> {
        Ok(AppendEntriesRequest {
            vote: wire.vote.into(),
            prev_log_id: wire.prev.map(LogId::from),
            entries: wire.entries.into_iter().map(WireEntry::into_entry).collect::<Result<_, _>>()?,
            leader_commit: wire.commit.map(LogId::from),
        })
    }
}

/// The answer to one AppendEntries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum WireAppended {
    Matched(Option<WireLogId>),
    Conflict(WireLogId),
    HigherVote(WireVote),
}

impl From<&AppendResult<Types>> for WireAppended {
    fn from(result: &AppendResult<Types>) -> WireAppended {
        match result {
            Ok(matched) => WireAppended::Matched(matched.as_ref().map(WireLogId::from)),
            // Without the hint the leader finds the end of the common log by bisection.
            Err(AppendError::Conflict { log_id, hint: _ }) => WireAppended::Conflict(log_id.into()),
            Err(AppendError::HigherVote(vote)) => WireAppended::HigherVote(vote.into()),
        }
    }
}

impl From<WireAppended> for AppendResult<Types> {
    fn from(wire: WireAppended) -> AppendResult<Types> {
        match wire {
            WireAppended::Matched(id) => Ok(id.map(LogId::from)),
            WireAppended::Conflict(id) => Err(AppendError::Conflict { log_id: id.into(), hint: None }),
            WireAppended::HigherVote(vote) => Err(AppendError::HigherVote(vote.into())),
        }
    }
}

/// RequestVote and PreVote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WireVoteRequest {
    vote: WireVote,
    last: Option<WireLogId>,
    transfer: bool,
}

impl From<&VoteRequest<Types>> for WireVoteRequest {
    fn from(rpc: &VoteRequest<Types>) -> WireVoteRequest {
        WireVoteRequest {
            vote: (&rpc.vote).into(),
            last: rpc.last_log_id.as_ref().map(WireLogId::from),
            transfer: rpc.leadership_transfer_from.is_some(),
        }
    }
}

impl WireVoteRequest {
    /// The request for a voter whose own vote is `own`. A successor stands in the term after that of the leader who named
    /// it, and a term has one leader: only that one's lease gives way to a transfer.
    pub(crate) fn for_voter(self, own: Option<WireVote>) -> VoteRequest<Types> {
        let named_it = |own: &WireVote| own.committed && own.term.checked_add(1) == Some(self.vote.term);
        VoteRequest {
            vote: self.vote.into(),
            last_log_id: self.last.map(LogId::from),
            leadership_transfer_from: own.filter(|own| self.transfer && named_it(own)).map(Vote::from),
        }
    }
}

/// The answer to a vote request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WireVoteResponse {
    vote: WireVote,
    granted: bool,
    last: Option<WireLogId>,
}

impl From<&VoteResponse<Types>> for WireVoteResponse {
    fn from(response: &VoteResponse<Types>) -> WireVoteResponse {
        WireVoteResponse {
            vote: (&response.vote).into(),
            granted: response.vote_granted,
            last: response.last_log_id.as_ref().map(WireLogId::from),
        }
    }
}

impl From<WireVoteResponse> for VoteResponse<Types> {
    fn from(wire: WireVoteResponse) -> VoteResponse<Types> {
        let vote: Vote = wire.vote.into();
        VoteResponse { vote, vote_granted: wire.granted, last_log_id: wire.last.map(LogId::from) }
    }
}

/// A leader hands its office over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WireTransfer {
    from: WireVote,
    to: NodeId,
    last: Option<WireLogId>,
}

impl From<&TransferLeaderRequest<Types>> for WireTransfer {
    fn from(rpc: &TransferLeaderRequest<Types>) -> WireTransfer {
        WireTransfer {
            from: rpc.from_leader().into(),
            to: *rpc.to_node_id(),
            last: rpc.last_log_id().map(WireLogId::from),
        }
    }
}

impl From<WireTransfer> for TransferLeaderRequest<Types> {
    fn from(wire: WireTransfer) -> TransferLeaderRequest<Types> {
        TransferLeaderRequest::new(wire.from.into(), wire.to, wire.last.map(LogId::from))
    }
}

/// What a snapshot covers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WireSnapshotMeta {
    pub(crate) last: Option<WireLogId>,
    pub(crate) membership: WireStoredMembership,
}

impl From<&SnapshotMeta> for WireSnapshotMeta {
    fn from(meta: &SnapshotMeta) -> WireSnapshotMeta {
        WireSnapshotMeta {
            last: meta.last_log_id.as_ref().map(WireLogId::from),
            membership: (&meta.last_membership).into(),
        }
    }
}

impl TryFrom<WireSnapshotMeta> for SnapshotMeta {
    type Error = String;
    fn try_from(wire: WireSnapshotMeta) -> Result<SnapshotMeta, String> {
        Ok(SnapshotMeta {
            last_log_id: wire.last.map(LogId::from),
            last_membership: wire.membership.try_into()?,
        })
    }
}

/// A snapshot is ready at its sender: fetch it page by page under `session`, then install it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WireInstall {
    pub(crate) vote: WireVote,
    pub(crate) meta: WireSnapshotMeta,
    pub(crate) session: u64,
}

/// Asks for a page of a snapshot, or (with no session) for a new session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WirePull {
    pub(crate) session: Option<u64>,
    pub(crate) after: Option<Bytes>,
}

/// A page of a snapshot: rows in order, plain inside the encrypted connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WirePage {
    pub(crate) session: u64,
    pub(crate) meta: WireSnapshotMeta,
    pub(crate) rows: Vec<(Bytes, Bytes)>,
    pub(crate) more: bool,
}

/// A follower forwards commands to the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WirePropose {
    /// Encoded envelopes.
    pub(crate) envelopes: Vec<Bytes>,
}

/// The leader's answers, one per command in order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WireProposed {
    pub(crate) answers: Vec<WireAnswer>,
}

/// What became of a forwarded command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum WireAnswer {
    /// Applied; at this log index.
    Applied { index: u64, outcome: Outcome },
    /// Not the leader: nothing was done; try this one.
    NotLeader(Option<NodeId>),
    /// It may or may not be applied (C3).
    Unknown(String),
}

/// The leader's read index and its site time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum WireReadIndex {
    Index { index: u64, now: SiteTime },
    NotLeader(Option<NodeId>),
    NoQuorum,
}

/// A member's clock, for the median that site time slews to (C4).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WireClock {
    /// Wall clock of the answering node, microseconds.
    pub(crate) wall: i64,
}

/// What a majority's clocks agreed on when the leader last looked (C4).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WireAgreed {
    /// Wall-clock time, microseconds.
    pub(crate) wall: i64,
}

/// For members, a committed entry that each has acknowledged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WireAcknowledged(pub(crate) BTreeMap<NodeId, WireLogId>);

/// Committed entries at which terms begin and end, oldest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WireTerms(pub(crate) Vec<WireLogId>);

/// A leader, and the terms of its log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WireHistory {
    pub(crate) vote: WireVote,
    pub(crate) terms: WireTerms,
}

/// Asks for the page of rows that begins at `from`, as of the entry that settles `marker`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WireCompare {
    pub(crate) marker: CommandId,
    pub(crate) from: Bytes,
}

/// A row's first byte, and the CRC-64/NVME of all its plain bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WireRowSum {
    pub(crate) version: u8,
    pub(crate) crc: u64,
}

/// A page of rows as of a log index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WireRowSums {
    pub(crate) index: u64,
    /// Of its keys and values.
    pub(crate) bytes: u64,
    /// In the order of their keys.
    pub(crate) rows: Vec<(Bytes, WireRowSum)>,
    /// The first key behind it.
    pub(crate) next: Option<Bytes>,
}

versioned! {
    WireVote => "vote",
    WireLogId => "log id",
    WirePayload => "log entry",
    WireAppend => "append request",
    WireAppended => "append answer",
    WireVoteRequest => "vote request",
    WireVoteResponse => "vote answer",
    WireTransfer => "leader transfer",
    WireSnapshotMeta => "snapshot description",
    WireInstall => "snapshot offer",
    WirePull => "snapshot pull",
    WirePage => "snapshot page",
    WirePropose => "forwarded commands",
    WireProposed => "forwarded answers",
    WireReadIndex => "read index",
    WireClock => "clock report",
    WireAgreed => "agreed time",
    WireAcknowledged => "list of acknowledged entries",
    WireTerms => "list of terms",
    WireHistory => "history of a leader",
    WireCompare => "request to compare",
    WireRowSums => "page of checksums",
}

/// Encodes an entry's payload for the log.
pub(crate) fn encode_payload(payload: &EntryPayload) -> Bytes {
    codec::encode(&WirePayload::from(payload))
}

/// Decodes [`encode_payload`].
pub(crate) fn decode_payload(bytes: &[u8]) -> Result<EntryPayload, String> {
    codec::decode::<WirePayload>(bytes).map_err(|e| e.to_string())?.try_into()
}

#[cfg(debug_assertions)]
pub(crate) mod samples; // one of each

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transfer_ends_only_the_lease_of_the_leader_who_made_it() {
        let vote = |term, node, committed| WireVote { term, node: NodeId(node), committed };
        let ends_lease = |transfer, own| {
            let request = WireVoteRequest { vote: vote(8, 2, false), last: None, transfer };
            request.for_voter(Some(own)).leadership_transfer_from == Some(own.into())
        };
        assert!(ends_lease(true, vote(7, 1, true)));
        assert!(!ends_lease(false, vote(7, 1, true)), "an ordinary election");
        assert!(!ends_lease(true, vote(7, 1, false)), "a candidate names nobody");
        assert!(!ends_lease(true, vote(6, 1, true)), "an earlier leader");
        assert!(!ends_lease(true, vote(8, 3, true)), "the request came late");
    }
}
