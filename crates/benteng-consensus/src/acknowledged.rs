//! Members remember what each other's logs held (S3, decision 0051). An earlier copy of a node's disks is whole in itself:
//! only others can tell that it has forgotten entries and votes, and must not be half of a majority.
//!
//! The leader notes for each member the last entry that is both committed and acknowledged by it: no leader ever cuts that
//! one off. All keep these notes in a file. A node that hears of an entry of its own which it lacks takes no further part.
//! Nor does one whose leader lacks it: the others have forgotten, and its disks may be the last that have those writes.

mod file; // what is kept beside the log
mod terms; // where terms begin and end

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;

use benteng_host::planted::{Bug, planted};
use benteng_host::{probe, sleep};
use benteng_meta::codec;
use benteng_meta::ids::NodeId;
use benteng_rpc::{Lane, Request};
use futures::future::join_all;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::AppendEntriesRequest;

use self::file::SideFile;
use self::terms::{Terms, fit_one_log, fits_all};
use crate::group::{GroupOptions, Inner};
use crate::log::LogStore;
use crate::state::State;
use crate::types::{LogId, Types, Vote};
use crate::wire::{WireAcknowledged, WireHistory, WireLogId, WireTerms};
use crate::{Error, Result, methods};

/// How often the leader takes notes, and tells them.
const TURN: Duration = Duration::from_secs(1);
/// Turns between two writings of the files.
const KEEP_TURNS: u32 = 10;

type Notes = BTreeMap<NodeId, WireLogId>;

/// What this node knows of all members' logs.
pub(crate) struct Acknowledged {
    me: NodeId,
    log: LogStore,
    state: Arc<State>,
    notes: Mutex<Notes>,
    notes_file: SideFile,
    terms: Mutex<Terms>,
    terms_file: SideFile,
    /// The entry that this node was found to lack.
    forgotten: OnceLock<WireLogId>,
    /// The entry that its leader was found to lack.
    forked: OnceLock<WireLogId>,
}

impl Acknowledged {
    /// With what earlier lives have kept.
    ///
    /// Errors: `Stopped` with what to do.
    pub(crate) async fn open(options: &GroupOptions, log: LogStore, state: Arc<State>) -> Result<Arc<Self>> {
        let known = Acknowledged {
            me: options.me,
            log,
            state,
            notes: Mutex::default(),
            notes_file: SideFile::new(options, "acknowledged"),
            terms: Mutex::default(),
            terms_file: SideFile::new(options, "terms"),
            forgotten: OnceLock::new(),
            forked: OnceLock::new(),
        };
        if options.alone.is_some() {
            // The operator has accepted the loss, and ids that only lost entries gave out are given out again (S7).
            known.keep(Notes::new()).await.map_err(|e| Error::Stopped(e.to_string()))?;
        }
        if let Some(kept) = known.notes_file.read().await {
            known.hear(kept).map_err(Error::Stopped)?;
        }
        if let Some(WireTerms(kept)) = known.terms_file.read().await {
            known.terms().learn(&kept);
        }
        Ok(Arc::new(known))
    }

    /// What `node` must have, for that node.
    pub(crate) fn by(&self, node: NodeId) -> WireAcknowledged {
        WireAcknowledged(self.notes().get(&node).map(|id| (node, *id)).into_iter().collect())
    }

    /// Takes notes over, and holds the log to the one about it. Errors: as [`Acknowledged::verdict`].
    pub(crate) fn hear(&self, WireAcknowledged(heard): WireAcknowledged) -> std::result::Result<(), String> {
        if let Some(own) = heard.get(&self.me)
            && !self.holds((*own).into())
            && !planted(Bug::EarlierCopyBelieved)
        {
            probe("earlier_copy_found");
            self.forgotten.get_or_init(|| *own);
        }
        self.verdict()?;
        self.note(heard);
        Ok(())
    }

    /// Holds a leader's entries to the note about this node. Raft would cut that entry off or, if it is applied, pass over
    /// the leader's and go on with another state than all others. Errors: as [`Acknowledged::verdict`].
    pub(crate) fn admit(&self, request: &AppendEntriesRequest<Types>) -> std::result::Result<(), String> {
        let own = self.notes().get(&self.me).copied();
        let mut ids = request.prev_log_id.iter().chain(request.entries.iter().map(|entry| &entry.log_id));
        if let Some(own) = own
            && ids.any(|id| !fit_one_log(own, id.into()))
        {
            self.refuse(request.vote, own);
        }
        self.verdict()
    }

    /// Holds a leader's terms to this node's, and takes them over. Its entries would not tell if it has purged the place
    /// of the fork, or if both histories have come to one term. Errors: as [`Acknowledged::verdict`].
    pub(crate) fn admit_history(&self, history: WireHistory) -> std::result::Result<(), String> {
        let WireHistory { vote, terms: WireTerms(theirs) } = history;
        match self.committed().0.into_iter().rfind(|own| !fits_all(*own, &theirs)) {
            Some(_) if planted(Bug::TermsUncompared) => {}
            Some(own) => self.refuse(vote.into(), own),
            None => self.terms().learn(&theirs),
        }
        self.verdict()
    }

    fn refuse(&self, leader: Vote, lacked: WireLogId) {
        // A leader of the past may lack it, and Raft refuses that one.
        if self.log.vote().is_some_and(|vote| vote.leader_id.term <= leader.leader_id.term)
            && !planted(Bug::ForkFollowed)
        {
            self.forked.get_or_init(|| lacked);
        }
    }

    /// The bounds of terms in what this node holds: not those of which it has only heard.
    pub(crate) fn committed(&self) -> WireTerms {
        let last = self.learn_terms();
        let mut held = self.terms().bounds().to_vec();
        held.retain(|id| self.holds((*id).into()));
        held.extend(last.filter(|last| held.last().is_none_or(|bound| bound.index < last.index)));
        WireTerms(held)
    }

    /// Reads the bounds of terms from the log, up to the last entry that is known to be committed. Returns that one.
    fn learn_terms(&self) -> Option<WireLogId> {
        // After a power cut the state is older than the note.
        let noted = self.notes().get(&self.me).copied().map(LogId::from).filter(|id| self.holds(*id));
        let last = noted.into_iter().chain(self.state.standing().last).max_by_key(|id| id.index)?;
        let bounds: Vec<WireLogId> = self.log.term_bounds(last).iter().map(Into::into).collect();
        self.terms().learn(&bounds);
        Some((&last).into())
    }

    fn terms(&self) -> MutexGuard<'_, Terms> {
        self.terms.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Errors: what to do, if this node or its leader was found to have forgotten.
    pub(crate) fn verdict(&self) -> std::result::Result<(), String> {
        if let Some(WireLogId { term, index }) = self.forked.get() {
            return Err(format!(
                "S3: log index {index} was committed in term {term}, and the leader lacks it: the site has gone on from \
                 older disks. Node {} takes no part in that, and may have the last copy of acknowledged writes. Wipe \
                 nothing, and read \"An earlier copy\" in docs/operations.md",
                self.me
            ));
        }
        let (me, Some(WireLogId { term, index })) = (self.me, self.forgotten.get()) else { return Ok(()) };
        Err(format!(
            "S3: node {me} has acknowledged log index {index} in term {term}, and its log lacks that: its disks are an \
             earlier copy, or have lost synced writes. It takes no part in the site. Start it on its newest disks, or \
             replace it (`benteng node add --replace {me}` on another node). If the site does not serve without it, \
             wipe nothing, and read \"An earlier copy\" in docs/operations.md"
        ))
    }

    fn holds(&self, id: LogId) -> bool {
        // A snapshot is acknowledged before the log is brought forward to it.
        let standing = self.state.standing();
        (standing.switched && standing.last.is_some_and(|last| last.index >= id.index))
            || self.log.has_held(id)
    }

    fn notes(&self) -> MutexGuard<'_, Notes> {
        self.notes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn note(&self, heard: Notes) {
        let mut notes = self.notes();
        for (node, id) in heard {
            if notes.get(&node).is_none_or(|known| known.index < id.index) {
                notes.insert(node, id);
            }
        }
    }

    async fn keep(&self, notes: Notes) -> benteng_host::Result<()> {
        if planted(Bug::AcknowledgedUnkept) {
            return Ok(());
        }
        self.notes_file.replace(WireAcknowledged(notes)).await
    }

    /// Writes the terms down, unless they are those in `kept`.
    async fn keep_terms(&self, kept: &mut Vec<WireLogId>) {
        let settled = self.terms().settled().to_vec();
        if settled != *kept && !planted(Bug::TermsUnkept) {
            match self.terms_file.replace(WireTerms(settled.clone())).await {
                Ok(()) => *kept = settled,
                Err(e) => tracing::warn!(error = %e, "where terms begin and end is not kept here"),
            }
        }
    }
}

/// Takes, tells and keeps notes; stops Raft once this node or its leader is found to have forgotten.
pub(crate) async fn run(inner: Weak<Inner>) {
    let (mut kept, mut kept_terms, mut turns) = (Notes::new(), Vec::new(), 0);
    while let Some(group) = inner.upgrade() {
        let (turn, known) = (sleep(&*group.host.clock, TURN), &group.acknowledged);
        let followers = take_notes(&group);
        let mut notes = known.notes().clone();
        let forgotten = known.forgotten.get();
        match forgotten {
            // The next start refuses by itself, whoever is there to tell.
            Some(id) => drop(notes.insert(group.me, *id)),
            None => drop(join_all(followers.into_iter().map(|to| tell(&group, to, &notes))).await),
        }
        turns = (turns + 1) % KEEP_TURNS;
        if (turns == 0 || forgotten.is_some()) && notes != kept {
            match known.keep(notes.clone()).await {
                Ok(()) => kept = notes,
                Err(e) => tracing::warn!(error = %e, "what members have acknowledged is not kept here"),
            }
        }
        known.learn_terms();
        if turns == 0 {
            known.keep_terms(&mut kept_terms).await;
        }
        if forgotten.is_some() || known.forked.get().is_some() {
            // However it ends, `Group::failed` says why.
            let _ = group.raft.shutdown().await;
            return;
        }
        drop(group);
        turn.await;
    }
}

/// Returns the members that have followed this node in its office; they have had their say about its log.
fn take_notes(group: &Inner) -> Vec<NodeId> {
    let metrics = group.raft.metrics().borrow_watched().clone();
    let matched = metrics.replication.iter().flatten();
    let taken: Notes = matched
        .filter_map(|(node, id)| Some((*node, id.min(&metrics.last_applied).as_ref()?.into())))
        .collect();
    let followers = taken.keys().copied().filter(|node| *node != group.me).collect();
    group.acknowledged.note(taken);
    let membership = metrics.membership_config.membership();
    // Before Raft's first turn there are no members.
    if membership.nodes().next().is_some() {
        group.acknowledged.notes().retain(|node, _| membership.get_node(node).is_some());
    }
    followers
}

async fn tell(group: &Inner, to: NodeId, notes: &Notes) {
    let parts = vec![codec::encode(&WireAcknowledged(notes.clone()))];
    let request = Request { method: methods::ACKNOWLEDGED, group: group.group, epoch: group.epoch, parts };
    // Who misses this hears the next.
    let _ = group.rpc.call(to, Lane::Unary, request, TURN).await;
}
