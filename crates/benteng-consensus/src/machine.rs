//! openraft's state machine: applies entries in batches, builds and installs snapshots.

use std::io;
use std::sync::Arc;

use benteng_host::planted::{Bug, planted};
use benteng_host::{Host, KvView};
use benteng_meta::ids::{CommandId, StateSeq};
use benteng_meta::{ClockRow, Envelope, Tx, codec, query};
use futures::{FutureExt, Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::type_config::alias::SnapshotOf;
use tokio::sync::watch;

use crate::clock::SiteClock;
use crate::compare::Markers;
use crate::log::LogStore;
use crate::state::{Rows, Standing, State};
use crate::types::{Applied, Entry, EntryPayload, LogId, SnapshotMeta, StoredMembership, Types};

/// Entries applied as one batch at most: one batch is one write to the store.
const BATCH_ENTRIES: usize = 512;
/// Bytes of entries applied as one batch: a larger write would hold readers up.
const BATCH_BYTES: usize = 2 << 20;
/// A transaction of this size takes no further entry: a DELETE of a few bytes reads and moves thousands of rows.
const TX_BYTES: usize = 8 << 20;
/// Nor one that reads so many rows ahead: they are read again if it ends before their entries.
const AHEAD_ROWS: usize = 4096;

/// How far the state has come; what readers wait for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// Entries applied: the next log index.
    pub(crate) next: u64,
    /// Commands applied (S9).
    pub(crate) seq: StateSeq,
}

/// A snapshot on its way between openraft and us.
pub(crate) enum SnapshotData {
    /// Of this node's state.
    Own(Arc<Rows>),
    /// Received and verified under this installation.
    Received(u32),
}

impl std::fmt::Debug for SnapshotData {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            SnapshotData::Own(_) => f.write_str("Own"),
            SnapshotData::Received(fresh) => write!(f, "Received({fresh})"),
        }
    }
}

/// The state machine of one group on this node.
#[derive(Clone)]
pub(crate) struct Machine {
    host: Host,
    state: Arc<State>,
    /// The log whose durability applying waits for (S2); openraft's own suite applies without one.
    log: Option<LogStore>,
    progress: Arc<watch::Sender<Progress>>,
    clock: Arc<SiteClock>,
    markers: Markers,
}

impl Machine {
    pub(crate) fn new(host: Host, state: Arc<State>, log: Option<LogStore>) -> crate::Result<Machine> {
        let next = state.standing().last.map_or(0, |last| last.index + 1);
        let reached = query::clock(&state.live())?;
        let progress = Arc::new(watch::Sender::new(Progress { next, seq: reached.seq }));
        let clock = Arc::new(SiteClock::new(&*host.clock, reached.now));
        Ok(Machine { host, state, log, progress, clock, markers: Markers::default() })
    }

    /// Site time: never behind the stamps of what was applied.
    pub(crate) fn clock(&self) -> Arc<SiteClock> {
        self.clock.clone()
    }

    /// Entries as of which a view is wanted.
    pub(crate) fn markers(&self) -> &Markers {
        &self.markers
    }

    /// Tells those who wait, and the clock, how far the state has come.
    fn reached(&self, next: u64, clock: &ClockRow) {
        self.clock.reached(&*self.host.clock, clock.now);
        self.progress.send_replace(Progress { next, seq: clock.seq });
    }

    /// How far the state has come.
    pub(crate) fn progress(&self) -> watch::Receiver<Progress> {
        self.progress.subscribe()
    }

    /// A command cannot read the state, so this replica has no answer to it. The error stops Raft here; the process goes
    /// on until `mend` has another state (S6).
    fn halt(&self, e: benteng_meta::Error) -> io::Error {
        tracing::error!(error = %e, "a command cannot read the state; nothing is applied until that is mended");
        self.state.damage().halt();
        io::Error::other(e)
    }

    /// A command or a row is authentic and does not decode. That is no damage, and every replica of this release meets
    /// it alike: no other state would help (decision 0028).
    async fn not_understood(&self, what: &str, why: &str) -> io::Error {
        let why = format!(
            "S6: this release cannot decode a {what} ({why}); the state is kept: \
             start the node with the newest release that has run at this site"
        );
        match self.host.fate.abort(&why).await {}
    }

    async fn write_failed(&self, e: benteng_host::Error) -> io::Error {
        match self.host.fate.abort(&format!("J6: the state cannot be written: {e}")).await {}
    }

    async fn apply_batch(&mut self, mut batch: Vec<EntryResponder<Types>>) -> Result<(), io::Error> {
        let Some(last) = batch.last().map(|(entry, _)| entry.log_id) else { return Ok(()) };
        for (entry, _) in &batch {
            benteng_host::witness("applied", u128::from(entry.log_id.index), || digest(entry));
        }
        // Nothing is applied that this node could still forget (S2).
        if let Some(log) = self.log.as_ref().filter(|_| !planted(Bug::AppliedAheadOfLog)) {
            log.durable(last.index).await?;
        }
        while !batch.is_empty() {
            self.apply_front(&mut batch).await?;
        }
        Ok(())
    }

    /// Takes from the front of `batch` what goes into one write, applies and answers it.
    async fn apply_front(&mut self, batch: &mut Vec<EntryResponder<Types>>) -> Result<(), io::Error> {
        let mut standing = self.state.standing();
        standing.switched = false;
        let live = self.state.live();
        let applied = apply_some(&live, batch, &mut standing, &self.markers);
        let AppliedSome { changes, answers, clock, marker } = match applied {
            Ok(done) => done,
            Err(benteng_meta::Error::Decode { what, why }) => {
                return Err(self.not_understood(what, &why).await);
            }
            Err(e @ benteng_meta::Error::Store(_)) => return Err(self.halt(e)),
        };
        let last = batch[answers.len() - 1].0.log_id;
        assert_eq!(standing.last, Some(last), "I6: the last entry of a batch is the last applied");
        if let Err(e) = self.state.commit(changes, standing).await {
            return Err(self.write_failed(e).await);
        }
        // Without a view its asker is told that the marker was not met.
        if let Some(marker) = marker
            && let Ok(rows) = self.state.view()
        {
            self.markers.reach(marker, last.index, rows);
        }
        metrics::histogram!("benteng_raft_apply_batch_entries").record(answers.len() as f64);
        self.reached(last.index + 1, &clock);
        for ((_, responder), answer) in batch.drain(..answers.len()).zip(answers) {
            if let Some(responder) = responder {
                responder.send(answer);
            }
        }
        Ok(())
    }

    fn own_snapshot(&self) -> Result<SnapshotOf<Types, SnapshotData>, io::Error> {
        let (mut rows, standing) = self.state.snapshot().map_err(io::Error::other)?;
        if planted(Bug::SnapshotOfLiveRows) {
            rows = self.state.live();
        }
        let meta = SnapshotMeta { last_log_id: standing.last, last_membership: standing.membership };
        Ok(SnapshotOf::<Types, SnapshotData> { meta, snapshot: SnapshotData::Own(Arc::new(rows)) })
    }
}

/// What tells an entry from any other at its index: its term and a checksum of its payload.
fn digest(entry: &Entry) -> u128 {
    let payload = crate::wire::encode_payload(&entry.payload);
    let sum = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Nvme, &payload);
    u128::from(*entry.log_id.leader_id) << 64 | u128::from(sum)
}

struct AppliedSome {
    changes: benteng_host::Batch,
    answers: Vec<Applied>,
    clock: ClockRow,
    /// What the last entry is, if a view is wanted as of it.
    marker: Option<CommandId>,
}

/// Applies entries to one transaction over the live rows until that is full or a marker has come, one at least;
/// each has its answer.
fn apply_some(
    live: &dyn KvView,
    batch: &[EntryResponder<Types>],
    standing: &mut Standing,
    markers: &Markers,
) -> benteng_meta::Result<AppliedSome> {
    let mut tx = Tx::new(live);
    let (mut commands, mut ahead) = (Vec::with_capacity(batch.len()), Vec::new());
    let mut marker = None;
    for (entry, _) in batch {
        let command = command(entry)?;
        marker = command.as_ref().and_then(|command| markers.awaited(command));
        ahead.extend(command.iter().flat_map(benteng_meta::apply::asked_first));
        commands.push(command);
        if ahead.len() >= AHEAD_ROWS || marker.is_some() {
            break;
        }
    }
    tx.read_ahead(ahead)?;
    let mut answers = Vec::with_capacity(commands.len());
    for ((entry, _), command) in batch.iter().zip(&commands) {
        answers.push(command.as_ref().map_or(Ok(Applied::Nothing), |command| apply_one(&mut tx, command))?);
        if let EntryPayload::Membership(membership) = &entry.payload {
            standing.membership = StoredMembership::new(Some(entry.log_id), membership.clone());
        }
        standing.last = Some(entry.log_id);
        if tx.bytes() >= TX_BYTES {
            break;
        }
    }
    let clock = query::clock(&tx)?;
    let marker = marker.filter(|_| answers.len() == commands.len());
    Ok(AppliedSome { changes: tx.into_batch(), answers, clock, marker })
}

/// The command in an entry, if it holds one. Gateways decode what they are about to propose, so this fails on a
/// newer version only.
fn command(entry: &Entry) -> benteng_meta::Result<Option<Envelope>> {
    let EntryPayload::Normal(proposal) = &entry.payload else { return Ok(None) };
    let mut envelope: Envelope = codec::decode(&proposal.envelope)?;
    envelope.stamp = proposal.stamp;
    Ok(Some(envelope))
}

fn apply_one(tx: &mut Tx<'_>, envelope: &Envelope) -> benteng_meta::Result<Applied> {
    let outcome = match benteng_meta::apply::apply(tx, envelope) {
        Err(e) if planted(Bug::BrokenStateRejects) => Err(benteng_meta::Rejection::Invalid(e.to_string())),
        outcome => outcome?,
    };
    Ok(Applied::Outcome(Box::new(outcome)))
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Machine;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let standing = self.state.standing();
        Ok((standing.last, standing.membership))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + Send,
    {
        while let Some(first) = entries.next().await {
            let mut batch = vec![first?];
            let mut bytes = 0;
            // Whatever is ready goes into the same write.
            while batch.len() < BATCH_ENTRIES && bytes < BATCH_BYTES {
                let Some(Some(next)) = entries.next().now_or_never() else { break };
                let next = next?;
                if let EntryPayload::Normal(p) = &next.0.payload {
                    bytes += p.envelope.len();
                }
                batch.push(next);
            }
            self.apply_batch(batch).await?;
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<Machine> {
        Some(self.clone())
    }

    async fn get_snapshot_builder(&mut self) -> Machine {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> Result<(), io::Error> {
        let fresh = match snapshot {
            SnapshotData::Received(fresh) => fresh,
            // openraft installs a node's own snapshot where the state behind it was lost.
            SnapshotData::Own(_) if self.state.standing().last == meta.last_log_id => return Ok(()),
            SnapshotData::Own(rows) => match self.state.copy(&rows).await {
                Ok(fresh) => fresh,
                Err(e) => return Err(self.write_failed(e).await),
            },
        };
        let standing =
            Standing { last: meta.last_log_id, membership: meta.last_membership.clone(), switched: true };
        if let Err(e) = self.state.switch(fresh, standing).await {
            return Err(self.write_failed(e).await);
        }
        let clock = query::clock(&self.state.live()).map_err(io::Error::other)?;
        self.reached(meta.last_log_id.map_or(0, |last| last.index + 1), &clock);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<SnapshotOf<Types, SnapshotData>>, io::Error> {
        // Made whenever one is asked for, and without a flush: Raft asks five times a second while a member is down, and
        // applies nothing meanwhile. It purges by this one only at its start, when all of the state is on the disk (S4).
        if self.state.standing().last.is_none() {
            return Ok(None);
        }
        if planted(Bug::FlushForEachOffer) {
            self.state.flush().await.map_err(io::Error::other)?;
        }
        self.own_snapshot().map(Some)
    }
}

impl RaftSnapshotBuilder<Types> for Machine {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<Types, SnapshotData>, io::Error> {
        // Capture first, read A from the capture, then flush: flushed >= A (S4).
        let snapshot = self.own_snapshot()?;
        if !planted(Bug::PurgedBeforeFlush) {
            self.state.flush().await.map_err(io::Error::other)?;
        }
        Ok(snapshot)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use benteng_meta::ids::*;
    use benteng_meta::{BlobRow, Body, Command, DeleteKey, ETag, ObjectRow, UsageRow, key};
    use bytes::Bytes;

    use super::*;
    use crate::types::Proposal;

    /// Of four DELETEs, each of which names one object of `bytes` so many `times`, `expected` go into the first write.
    fn check(bytes: usize, times: usize, expected: u8) {
        let (bucket, at) = (BucketId::default(), SiteTime(0));
        let usage = codec::encode(&UsageRow::default());
        let mut rows = BTreeMap::from([(key::site(), Bytes::new()), (key::usage(bucket), usage)]);
        let mut batch: Vec<EntryResponder<Types>> = Vec::new();
        for n in 1..=4_u8 {
            let (blob, name) = (BlobId::from_random([n; 16]), n.to_string());
            let etag = ETag { md5: [0; 16], parts: None };
            let row = ObjectRow { blob, size: 0, etag, modified: at, seq: StateSeq(0), checksum: None };
            rows.insert(key::object(bucket, name.as_bytes()), codec::encode(&row));
            let (dek, body) = (Bytes::new(), Body::Inline(vec![0_u8; bytes].into()));
            let described = benteng_meta::Described::default();
            let row = BlobRow { bucket, key: name.clone(), size: 0, dek, checksum: None, described, body };
            rows.insert(key::blob(blob), codec::encode(&row));
            let keys = vec![DeleteKey { key: name, if_match: None }; times];
            let (id, command) = (CommandId::from_random([n; 16]), Command::DeleteObjects { bucket, keys });
            let envelope = codec::encode(&Envelope { id, stamp: at, deadline: at, gateway: None, command });
            let log_id = LogId::from(crate::wire::WireLogId { term: 1, index: n.into() });
            let payload = EntryPayload::Normal(Proposal { stamp: at, envelope });
            batch.push((Entry { log_id, payload }, None));
        }
        let mut standing = Standing::default();
        let answers =
            apply_some(&rows, &batch, &mut standing, &Markers::default()).expect("readable").answers;
        assert_eq!(answers.len(), usize::from(expected));
        assert_eq!(standing.last.map(|last| last.index), Some(u64::from(expected)));
    }

    #[test]
    fn i7_a_write_ends_with_the_entry_that_fills_it() {
        check(1, 1, 4);
        check(TX_BYTES / 2, 1, 2);
        check(1, AHEAD_ROWS / 3, 3);
    }
}
