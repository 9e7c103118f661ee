//! openraft's state machine: applies entries in batches, builds and installs snapshots.

mod effect; // what commands do to the rows

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use benteng_host::planted::{Bug, planted};
use benteng_host::{Host, probe};
use benteng_meta::ids::StateSeq;
use benteng_meta::{ClockRow, query};
use futures::{FutureExt, Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::type_config::alias::SnapshotOf;
use tokio::sync::watch;

use self::effect::{Effect, Foreseen};
use crate::clock::SiteClock;
use crate::compare::Markers;
use crate::log::{LogStore, READ_BYTES};
use crate::state::{Rows, Standing, State};
use crate::types::{Entry, EntryPayload, LogId, Proposal, SnapshotMeta, StoredMembership, Types};

/// Entries applied as one batch at most: one batch is one write to the store.
const BATCH_ENTRIES: usize = 512;
/// Bytes of entries applied as one batch: a larger write would hold readers up.
const BATCH_BYTES: usize = 2 << 20;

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
    /// The leader's last round, until something is applied.
    foreseen: Arc<Mutex<Option<Foreseen>>>,
}

impl Machine {
    pub(crate) fn new(host: Host, state: Arc<State>, log: Option<LogStore>) -> crate::Result<Machine> {
        let next = state.standing().last.map_or(0, |last| last.index + 1);
        let reached = query::clock(&state.live())?;
        let progress = Arc::new(watch::Sender::new(Progress { next, seq: reached.seq }));
        let clock = Arc::new(SiteClock::new(&*host.clock, reached.now));
        Ok(Machine {
            host,
            state,
            log,
            progress,
            clock,
            markers: Markers::default(),
            foreseen: Arc::default(),
        })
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

    fn foreseen(&self) -> MutexGuard<'_, Option<Foreseen>> {
        self.foreseen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Works out what `round` will do while the disks sync it. Nothing is written or told. Only the apply task may call it.
    pub(crate) async fn foresee(&mut self, round: Vec<Proposal>) {
        // A larger one is replicated in pieces, and applied so.
        if round.len() > BATCH_ENTRIES
            || round.iter().map(|one| one.envelope.len()).sum::<usize>() > READ_BYTES
        {
            return;
        }
        // What fails here fails again when it counts.
        *self.foreseen() =
            Foreseen::new(&self.state.live(), self.state.standing().last, round, &self.markers).ok();
        probe("round_foreseen");
    }

    /// What the front of `batch` does to the rows as they are after the entry `last`.
    fn effect_of(
        &self,
        batch: &[EntryResponder<Types>],
        last: Option<LogId>,
    ) -> benteng_meta::Result<Effect> {
        let proposals = batch.iter().map(|(entry, _)| proposal_of(entry));
        let foreseen = self.foreseen().take();
        if let Some(foreseen) = foreseen {
            if let Some(effect) = foreseen.come_true(last, proposals.clone()) {
                probe("round_came_as_foreseen");
                return Ok(effect);
            }
            probe("round_foreseen_in_vain");
            metrics::counter!("benteng_raft_rounds_foreseen_in_vain_total").increment(1);
        }
        Effect::of(&self.state.live(), proposals, &self.markers)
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
        let Effect { changes, answers, clock, marker } = match self.effect_of(batch, standing.last) {
            Ok(effect) => effect,
            Err(benteng_meta::Error::Decode { what, why }) => {
                return Err(self.not_understood(what, &why).await);
            }
            Err(e @ benteng_meta::Error::Store(_)) => return Err(self.halt(e)),
        };
        let last = batch[answers.len() - 1].0.log_id;
        standing.last = Some(last);
        for (entry, _) in &batch[..answers.len()] {
            if let EntryPayload::Membership(membership) = &entry.payload {
                standing.membership = StoredMembership::new(Some(entry.log_id), membership.clone());
            }
        }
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

fn proposal_of(entry: &Entry) -> Option<&Proposal> {
    let EntryPayload::Normal(proposal) = &entry.payload else { return None };
    Some(proposal)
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
                bytes += proposal_of(&next.0).map_or(0, |proposal| proposal.envelope.len());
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
        *self.foreseen() = None;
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
