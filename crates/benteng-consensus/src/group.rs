//! The handle that the floors above use.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use benteng_host::{Fut, Host, Kv, KvView, Mono, Neighbours, Task};
use benteng_keys::RootKey;
use benteng_meta::ids::*;
use benteng_meta::{Answer, Command};
use benteng_rpc::Rpc;
use futures::future::BoxFuture;
use openraft::Raft;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::mpsc;

use crate::acknowledged::{self, Acknowledged};
use crate::agreed::Agreed;
use crate::clock::SiteClock;
use crate::fetch::Fetcher;
use crate::headroom::Headroom;
use crate::install::{self, Offered};
use crate::log::LogStore;
use crate::machine::Machine;
use crate::network::Network;
use crate::notices::Awaited;
use crate::propose::Waiting;
use crate::read::{Asker, Reader};
use crate::rounds::{self, Submission};
use crate::runtime::Registration;
use crate::settings::raft_config;
use crate::snapshot::Sessions;
use crate::state::State;
use crate::types::{Address, Types};
use crate::{Error, Result, alone, mend, propose, read, restore, runtime, service, timekeeper, upkeep};

/// A consistent state of the group's rows, unsealed: what `benteng_meta::query` asks.
pub type View = Arc<dyn KvView>;

/// What a group needs of its node.
#[derive(Clone)]
pub struct GroupOptions {
    /// The machine.
    pub host: Host,
    /// Directory of the Raft log's journal.
    pub dir: PathBuf,
    /// The node's ordered store.
    pub kv: Arc<dyn Kv>,
    /// A directory on that store's disk; usually the log's.
    pub kv_dir: PathBuf,
    /// The site's root key.
    pub root: Arc<RootKey>,
    /// The node's disks; values and records are sealed for them.
    pub store: StoreId,
    /// This node.
    pub me: NodeId,
    /// The group.
    pub group: GroupId,
    /// The transport.
    pub rpc: Arc<Rpc>,
    /// Nodes that may have a snapshot, should the state here be lost (S5).
    pub peers: Vec<NodeId>,
    /// The site's recovery epoch, as far as it is known without a state (S7).
    pub epoch: u64,
    /// A majority is lost for good: this node, reached there, is the only member from now on (S7).
    pub alone: Option<String>,
    /// Something beside log and state says that this node has applied entries before (S3).
    pub was_member: bool,
    /// Size of a journal segment in bytes.
    pub segment_bytes: u64,
    /// Recent log entries kept in memory, in bytes.
    pub cache_bytes: usize,
    /// Applied entries kept in the log, so that a node that was away briefly needs no snapshot.
    pub log_keep: u64,
}

impl GroupOptions {
    /// The usual sizes.
    pub fn new(
        host: Host,
        dir: PathBuf,
        kv: Arc<dyn Kv>,
        root: Arc<RootKey>,
        store: StoreId,
        rpc: Arc<Rpc>,
    ) -> Self {
        let me = rpc.me();
        GroupOptions {
            host,
            kv_dir: dir.clone(),
            dir,
            kv,
            root,
            store,
            me,
            group: GroupId::MAIN,
            rpc,
            peers: Vec::new(),
            epoch: 0,
            alone: None,
            was_member: false,
            segment_bytes: 64 << 20,
            cache_bytes: 16 << 20,
            log_keep: 20_000,
        }
    }

    /// The peers, without this node.
    pub(crate) fn others(&self) -> Vec<NodeId> {
        self.peers.iter().copied().filter(|peer| *peer != self.me).collect()
    }

    /// For snapshots before Raft starts.
    pub(crate) fn fetcher(&self) -> Fetcher<'_> {
        Fetcher::new(&self.rpc, &*self.host.clock, self.group, self.epoch)
    }
}

/// How a group stands, for `site status` and metrics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupStatus {
    /// The leader, if one is known.
    pub leader: Option<NodeId>,
    /// Current term.
    pub term: u64,
    /// Log index applied here.
    pub last_applied: u64,
    /// Last log index here.
    pub last_log: u64,
    /// Log index purged here.
    pub purged: u64,
    /// Voters of the newest membership.
    pub voters: BTreeSet<NodeId>,
    /// Whether a change of voters stands half way: it takes a majority of the old ones and one of the new ones, and
    /// [`GroupStatus::voters`] are those of both (Ongaro, "Consensus: Bridging Theory and Practice", §4.3).
    pub joint: bool,
    /// Members that replicate without a vote.
    pub learners: BTreeSet<NodeId>,
    /// On the leader: entries by which each member is behind.
    pub lag: BTreeMap<NodeId, u64>,
    /// Whether the journal waits for room on the device.
    pub stalled: bool,
    /// Segments of the log that are damaged and not purged yet.
    pub log_damaged: u64,
    /// Segments of the log that were damaged and are mended since the process began.
    pub log_mended: u64,
    /// How often the ordered store was given up for damage and built anew.
    pub store_given_up: u64,
}

pub(crate) struct Inner {
    pub(crate) host: Host,
    pub(crate) me: NodeId,
    pub(crate) group: GroupId,
    pub(crate) epoch: u64,
    pub(crate) rpc: Arc<Rpc>,
    pub(crate) raft: Raft<Types, Machine>,
    pub(crate) machine: Machine,
    pub(crate) state: Arc<State>,
    pub(crate) log: LogStore,
    pub(crate) acknowledged: Arc<Acknowledged>,
    pub(crate) clock: Arc<SiteClock>,
    pub(crate) agreed: Agreed,
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) awaited: Awaited,
    pub(crate) command_ids: Neighbours,
    pub(crate) proposals: mpsc::Sender<Waiting>,
    pub(crate) rounds: mpsc::Sender<Submission>,
    pub(crate) readers: mpsc::Sender<Reader>,
    pub(crate) askers: mpsc::Sender<Asker>,
    /// When the last read began that this replica has caught up with.
    pub(crate) current: Mutex<Option<Mono>>,
    /// When a leader was heard last, or a majority by the leader.
    pub(crate) contact: Mutex<Mono>,
    /// Which of the other voters is asked for its vote.
    pub(crate) voucher: AtomicUsize,
    pub(crate) members: tokio::sync::Mutex<()>,
    pub(crate) offers: mpsc::Sender<Offered>,
    pub(crate) snapshot_lacks: Arc<AtomicU64>,
    pub(crate) log_keep: u64,
    /// Every quorum needs a disk under its reserve: the leader takes what needs no room (O6).
    pub(crate) full: AtomicBool,
    tasks: Mutex<Vec<Task>>,
    _registration: Registration,
}

/// One Raft group as seen from this node. Cheap to clone.
#[derive(Clone)]
pub struct Group {
    pub(crate) inner: Arc<Inner>,
}

impl Group {
    /// Opens log and state, checks them against each other (S3) and starts Raft.
    ///
    /// Errors: `Stopped` with what to do, if the node lost what it had acknowledged; `State`.
    pub fn start(options: GroupOptions) -> Fut<Result<Group>> {
        Box::pin(Group::open(options))
    }

    async fn open(options: GroupOptions) -> Result<Group> {
        let GroupOptions { host, me, group, rpc, epoch, log_keep, .. } = options.clone();
        let registration = runtime::register(host.clone());
        let (mut log, opened) = restore::log(&options).await?;
        let state = restore::state(&options, &mut log, &opened).await?;
        if let Some(address) = &options.alone {
            let failed = |e: std::io::Error| Error::Stopped(format!("the Raft log cannot be written: {e}"));
            alone::go_on(&mut log, me, address).await.map_err(failed)?;
        }
        let state = Arc::new(state);
        // Whoever was there before a recovery knows an older epoch, and is refused (S7).
        let known = benteng_meta::query::site(&state.live())?.map_or(0, |site| site.recovery_epoch);
        let epoch = epoch.max(known);
        log.state_found();
        let acknowledged = Acknowledged::open(&options, log.clone(), state.clone()).await?;
        let machine = Machine::new(host.clone(), state.clone(), Some(log.clone()))?;
        let (sessions, awaited) = (Sessions::new(host.clone()), Awaited::default());
        let network = Network {
            host: host.clone(),
            rpc: rpc.clone(),
            group,
            epoch,
            sessions: sessions.clone(),
            awaited: awaited.clone(),
            log: log.clone(),
            acknowledged: acknowledged.clone(),
        };
        let raft = Raft::new(me, raft_config(group)?, network, log.clone(), machine.clone())
            .await
            .map_err(|e| Error::Stopped(format!("Raft cannot start: {e}")))?;
        let (proposals, proposed) = mpsc::channel(propose::QUEUE);
        let (rounds, submitted) = mpsc::channel(propose::QUEUE);
        let (readers, reading) = mpsc::channel(read::QUEUE);
        let (askers, asking) = mpsc::channel(read::QUEUE);
        let (offers, offered) = mpsc::channel(install::QUEUE);
        let headroom = Headroom::new(&options);
        let inner = Arc::new(Inner {
            clock: machine.clock(),
            agreed: Agreed::default(),
            host: host.clone(),
            me,
            group,
            epoch,
            rpc,
            raft,
            machine,
            state,
            log,
            acknowledged,
            sessions,
            awaited,
            command_ids: Neighbours::default(),
            proposals,
            rounds,
            readers,
            askers,
            current: Mutex::default(),
            contact: Mutex::new(host.clock.now()),
            voucher: AtomicUsize::new(0),
            members: tokio::sync::Mutex::default(),
            offers,
            snapshot_lacks: headroom.lacks.clone(),
            log_keep,
            full: AtomicBool::new(false),
            tasks: Mutex::default(),
            _registration: registration,
        });
        let weak = Arc::downgrade(&inner);
        let tasks = vec![
            host.tasks.spawn("raft proposer", Box::pin(propose::run(weak.clone(), proposed))),
            host.tasks.spawn("raft rounds", Box::pin(rounds::run(weak.clone(), submitted))),
            host.tasks.spawn("raft reader", Box::pin(read::run(weak.clone(), reading))),
            host.tasks.spawn("raft leadership", Box::pin(read::run_leader(weak.clone(), asking))),
            host.tasks.spawn("raft snapshots", Box::pin(install::run(weak.clone(), offered, headroom))),
            host.tasks.spawn("raft upkeep", Box::pin(upkeep::run(weak.clone()))),
            host.tasks.spawn("raft resignation", Box::pin(crate::resign::run(weak.clone()))),
            host.tasks.spawn("raft acknowledged", Box::pin(acknowledged::run(weak.clone()))),
            host.tasks.spawn("state mender", Box::pin(mend::run(weak.clone(), options))),
            host.tasks.spawn("site clock", Box::pin(timekeeper::run(weak))),
        ];
        *inner.tasks.lock().unwrap_or_else(PoisonError::into_inner) = tasks;
        Ok(Group { inner })
    }

    /// What other nodes ask of this group: methods 1 to 99.
    pub fn service(&self) -> Arc<dyn benteng_rpc::Service> {
        Arc::new(service::GroupService::new(&self.inner))
    }

    /// Makes this node the only voter of a group without history.
    pub fn initialize<'a>(&'a self, address: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.form(address))
    }

    async fn form(&self, address: &str) -> Result<()> {
        let members = BTreeMap::from([(self.inner.me, Address(address.to_owned()))]);
        let stopped = |e: &dyn std::fmt::Display| Error::Stopped(format!("the group cannot be formed: {e}"));
        self.inner.raft.initialize(members).await.map_err(|e| stopped(&e))?;
        let clock = &*self.inner.host.clock;
        self.inner.clock.slew(clock, vec![clock.wall()]);
        let wait = self.inner.raft.wait(Some(Duration::from_secs(10)));
        wait.current_leader(self.inner.me, "the only voter leads").await.map(drop).map_err(|e| stopped(&e))
    }

    /// Proposes a command, through any node, and returns its answer once it is applied or known.
    /// Idempotency id, stamp, deadline and settling (C1, C3) are handled inside.
    ///
    /// `gateway`: the fence of this gateway's life; `None` for commands that no life bounds.
    /// Errors: `Rejected` as `apply` decided, or beyond 6 MiB; `Unavailable` (surely not applied) and `Unknown`,
    /// both within 5 s.
    /// Cancellation: the command may be applied, once.
    pub fn propose(
        &self,
        command: Command,
        gateway: Option<(NodeId, Incarnation)>,
    ) -> BoxFuture<'_, Result<Answer>> {
        Box::pin(propose::propose(&self.inner, command, gateway))
    }

    /// A state at or after every command that was answered before this call (ReadIndex, I2).
    ///
    /// Errors: `Unavailable` within 5 s.
    pub async fn read(&self) -> Result<View> {
        read::read(&self.inner).await?;
        self.local()
    }

    /// A state that lacks nothing that was answered more than `age` ago: mostly the local one, without a question.
    ///
    /// Errors: `Unavailable` within 5 s.
    pub async fn recent(&self, age: Duration) -> Result<View> {
        let current = *self.inner.current.lock().unwrap_or_else(PoisonError::into_inner);
        let now = self.inner.host.clock.now();
        if current.is_some_and(|at| now.since(at) <= age) { self.local() } else { self.read().await }
    }

    /// Makes what is applied here durable: the next start knows it before there is a leader.
    ///
    /// Errors: `State`.
    pub async fn flush(&self) -> Result<()> {
        self.inner.state.flush().await.map_err(|e| Error::State(e.into()))
    }

    /// The local replica's state as it is now: possibly old, never wrong.
    pub fn local(&self) -> Result<View> {
        Ok(Arc::new(self.inner.state.view()?))
    }

    /// Commands applied here (S9).
    pub fn applied(&self) -> StateSeq {
        self.inner.machine.progress().borrow().seq
    }

    /// The leader that was heard of last; it may be dead: see [`Group::is_led`].
    pub fn leader(&self) -> Option<NodeId> {
        self.inner.leader()
    }

    /// Whether this node is the leader, as far as it knows.
    pub fn is_leader(&self) -> bool {
        self.leader() == Some(self.inner.me)
    }

    /// Brings the membership in step, one change after another; the leader's business.
    ///
    /// Errors: `Unavailable`, if this node is not the leader or no quorum answers.
    pub async fn set_members(
        &self,
        voters: BTreeSet<NodeId>,
        learners: BTreeSet<NodeId>,
        addresses: &BTreeMap<NodeId, String>,
    ) -> Result<()> {
        self.inner.set_members(voters, learners, addresses).await
    }

    /// Asks another voter to lead; it begins an election at once. Nothing is waited for.
    ///
    /// Errors: `Unavailable`, if Raft has stopped.
    pub async fn hand_over(&self, to: NodeId) -> Result<()> {
        let handed = self.inner.raft.trigger().transfer_leader(to).await;
        handed.map_err(|e| Error::Unavailable { waited_ms: 0, why: format!("leadership stays here: {e}") })
    }

    /// The recovery epoch that this node's requests carry (S7).
    pub fn epoch(&self) -> u64 {
        self.inner.epoch
    }

    /// Waits until this node leads, as the only voter does soon. Errors: it does not within half a minute.
    pub async fn led(&self) -> Result<()> {
        let wait = self.inner.raft.wait(Some(Duration::from_secs(30)));
        let led = wait.current_leader(self.inner.me, "the only voter leads").await;
        led.map(drop).map_err(|e| Error::Stopped(format!("the node does not come to lead: {e}")))
    }

    /// Says whether every quorum needs a disk under its reserve: as the leader this node takes only commands
    /// that need no room then (O6).
    pub fn set_full(&self, full: bool) {
        self.inner.full.store(full, Ordering::Relaxed);
    }

    /// Says whether this node stands for election.
    pub fn set_standing(&self, stands: bool) {
        self.inner.raft.runtime_config().elect(stands);
    }

    /// How the group stands.
    pub fn status(&self) -> GroupStatus {
        let metrics = self.inner.raft.metrics().borrow_watched().clone();
        let membership = metrics.membership_config.membership();
        let last_log = metrics.last_log_index.unwrap_or(0);
        let behind = |matched: Option<u64>| last_log.saturating_sub(matched.unwrap_or(0));
        let lag = metrics.replication.iter().flatten();
        let (log_damaged, log_mended) = self.inner.log.damage();
        GroupStatus {
            leader: metrics.current_leader,
            term: metrics.current_term,
            last_applied: metrics.last_applied.map_or(0, |id| id.index),
            last_log,
            purged: metrics.purged.map_or(0, |id| id.index),
            voters: membership.voter_ids().collect(),
            joint: crate::members::is_joint(membership),
            learners: membership.non_write_voter_ids().collect(),
            lag: lag.map(|(node, matched)| (*node, behind(matched.as_ref().map(|id| id.index)))).collect(),
            stalled: self.inner.log.stalled(),
            log_damaged,
            log_mended,
            store_given_up: self.inner.state.given_up(),
        }
    }

    /// Why Raft does not run any more, if it does not: the node must be started anew. Not so after damage has
    /// halted it: that node ends by itself, once it is mended.
    pub fn failed(&self) -> Option<String> {
        let metrics = self.inner.raft.metrics();
        let state = metrics.borrow_watched().running_state.clone();
        let failure = state.err().filter(|_| !self.inner.state.damage().has_halted())?;
        let forgotten = self.inner.acknowledged.verdict().err();
        forgotten.or_else(|| Some(format!("raft has stopped: {failure}; start the node anew")))
    }

    /// For how long a write of the log has waited for the device, if that hangs.
    pub fn hung(&self) -> Option<Duration> {
        self.inner.log.hung(self.inner.host.clock.now())
    }

    /// Whether anything was ever written to the group's log here.
    pub fn has_history(&self) -> bool {
        // Of the log itself: raft's metrics say nothing before its task has run for the first time.
        !self.inner.log.is_empty()
    }

    /// Counters of the log's journal.
    pub fn log_counters(&self) -> benteng_journal::Counters {
        self.inner.log.counters()
    }

    /// Hands leadership over if held, stops Raft, makes the state durable and closes the log.
    pub async fn stop(&self) {
        if let Err(e) = self.inner.raft.shutdown().await {
            tracing::warn!(error = %e, "raft did not stop cleanly");
        }
        let tasks = std::mem::take(&mut *self.inner.tasks.lock().unwrap_or_else(PoisonError::into_inner));
        drop(tasks);
        if let Err(e) = self.inner.state.flush().await {
            tracing::warn!(error = %e, "the state was not flushed; the log is replayed at the next start");
        }
        if let Err(e) = self.inner.log.close().await {
            tracing::warn!(error = %e, "the raft log was not closed cleanly");
        }
    }
}

impl Inner {
    pub(crate) fn leader(&self) -> Option<NodeId> {
        self.raft.metrics().borrow_watched().current_leader.filter(|_| !self.state.damage().has_halted())
    }
}
