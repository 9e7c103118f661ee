//! A damaged state is given up only when a whole one stands beside it, on this node's disk (S6, decision 0029).
//!
//! Until then it serves what it can read, and gives rows to others who are damaged elsewhere. The successor takes over
//! at the next start: the chunk store shares the ordered store, and builds its index anew.

use std::sync::Weak;
use std::time::Duration;

use benteng_host::planted::{Bug, planted};
use benteng_host::{Batch, Fut, sleep};
use benteng_meta::ids::NodeId;
use openraft::async_runtime::WatchReceiver;

use crate::damage::Damage;
use crate::fetch::{Fetcher, Offer};
use crate::group::{Group, GroupOptions, Inner};
use crate::log::LogStore;
use crate::snapshot::Sessions;
use crate::state::State;
use crate::{Error, restore, runtime};

/// Between two looks for damage, and between two attempts at least.
const TURN: Duration = Duration::from_secs(1);
/// What each page that was written in vain adds to that: attempts that fail write 1 MiB/s on the average.
const PAUSE_PER_PAGE: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(600);
/// Attempts between two words about them.
const ATTEMPTS_TOLD: u32 = 30;

const MENDED: &str = "S6: the state was damaged, and a whole one stands ready: start the node again";
const KEPT: &str = "it is kept; see \"A state that cannot be read\" in docs/operations.md";

/// Mends the state of a running group once somebody has met damage; then the process ends.
pub(crate) async fn run(inner: Weak<Inner>, options: GroupOptions) {
    let (host, mut mender, mut pause) = (&options.host, Mender::new(&options), TURN);
    loop {
        sleep(&*host.clock, pause).await;
        let Some(group) = inner.upgrade() else { return };
        let halted = group.state.damage().has_halted();
        if !group.state.damage().is_met() || (planted(Bug::DamagedRowStays) && !halted) {
            continue;
        }
        let members = group.raft.metrics().borrow_watched().membership_config.clone();
        let others = members.nodes().map(|(node, _)| *node).filter(|node| *node != group.me);
        let nodes: Vec<NodeId> = others.chain([group.me]).collect();
        let mut fetcher = Fetcher::new(&group.rpc, &*host.clock, group.group, group.epoch);
        fetcher.own = Some((&group.sessions, &group.state));
        group.state.damage().set_mending(true);
        let last_words = match mender.attempt(fetcher, &nodes, &group.log).await {
            Ok(()) => MENDED.to_owned(),
            Err(_) if halted && nodes == [group.me] => {
                format!("S6: a command needs a damaged row, and no other node has the state; {KEPT}")
            }
            Err(rest) => {
                group.state.damage().set_mending(false);
                pause = rest;
                continue;
            }
        };
        match host.fate.abort(&last_words).await {}
    }
}

impl Group {
    /// In the place of [`Group::start`], for whoever has met `damage` in the ordered store beside the group's rows:
    /// replaces the store by one that holds those rows alone. Waits for peers, if it needs them.
    ///
    /// Returns why this start ends: the next one finds the new store, or what has kept it from being made.
    pub fn mend(options: GroupOptions, damage: String) -> Fut<Error> {
        Box::pin(async move {
            let _registration = runtime::register(options.host.clone());
            let mended = async {
                let (mut log, opened) = restore::log(&options).await?;
                let state = restore::state(&options, &mut log, &opened).await?;
                Ok(at_start(&options, &log, Some(&state), &damage).await)
            };
            mended.await.unwrap_or_else(|failure| failure)
        })
    }
}

/// Mends a store whose `damage` keeps the node from starting; `own`: its state, if that opens. Waits for peers, if it has
/// any. Returns why the start ends all the same.
pub(crate) async fn at_start(
    options: &GroupOptions,
    log: &LogStore,
    own: Option<&State>,
    damage: &str,
) -> Error {
    if options.kv.write(Batch::default()).await.is_err() {
        // A merge has met it. The next start begins none, and serves; who waits here gives no rows to anybody.
        return Error::Stopped(format!("S6: {damage}; start the node again"));
    }
    tracing::error!(error = damage, "the ordered store is damaged; another one is made before raft starts");
    let (sessions, mut mender) = (Sessions::new(options.host.clone()), Mender::new(options));
    let nodes: Vec<NodeId> = options.others().into_iter().chain(own.map(|_| options.me)).collect();
    loop {
        let mut fetcher = options.fetcher();
        fetcher.own = own.map(|state| (&*sessions, state));
        match mender.attempt(fetcher, &nodes, log).await {
            Ok(()) => return Error::Stopped(MENDED.to_owned()),
            Err(_) if options.others().is_empty() => {
                return Error::Stopped(format!("S6: {damage}, and no other node has the state; {KEPT}"));
            }
            Err(pause) => sleep(&*options.host.clock, pause).await,
        }
    }
}

struct Mender<'a> {
    options: &'a GroupOptions,
    failures: u32,
    /// Whether this node's rows alone were tried. They do where the damage lies beside them; else they never will.
    tried_alone: bool,
}

impl<'a> Mender<'a> {
    fn new(options: &'a GroupOptions) -> Mender<'a> {
        Mender { options, failures: 0, tried_alone: false }
    }

    /// Tries all that `nodes` offer. Errors: none was whole; how long to rest.
    async fn attempt(
        &mut self,
        mut fetcher: Fetcher<'_>,
        nodes: &[NodeId],
        log: &LogStore,
    ) -> Result<(), Duration> {
        if planted(Bug::GivenUpFirst) {
            return self.options.kv.condemn().await.map_err(|_| TURN);
        }
        let mut said = Vec::new();
        for offer in fetcher.offers(nodes, log.purged(), &mut said).await {
            if offer.is_only_at(self.options.me) && self.tried_alone {
                continue;
            }
            match self.replace(&mut fetcher, &offer, log).await {
                Ok(()) => return Ok(()),
                Err(why) => said.push(why),
            }
        }
        if self.failures.is_multiple_of(ATTEMPTS_TOLD) {
            tracing::error!(why = said.join("; "), advice = KEPT, "the damaged state is not mended yet");
        }
        self.failures += 1;
        Err((TURN + PAUSE_PER_PAGE * fetcher.pages).min(PAUSE_MAX))
    }

    /// Fills a successor of the ordered store from `offer`, and gives the store up for it.
    async fn replace(
        &mut self,
        fetcher: &mut Fetcher<'_>,
        offer: &Offer,
        log: &LogStore,
    ) -> Result<(), String> {
        let GroupOptions { host, kv, root, store, group, .. } = self.options;
        let successor = kv.successor().await.map_err(|e| e.to_string())?;
        // Not before: room for a successor can be made.
        self.tried_alone |= offer.is_only_at(self.options.me);
        let opened = State::open(host, successor, root, *store, *group, Damage::default()).await;
        fetcher.fill(offer, &opened.map_err(|e| e.to_string())?).await?;
        if offer.log_index() < Some(log.purged()) {
            return Err("the log was purged beyond the snapshot meanwhile".to_owned());
        }
        kv.condemn().await.map_err(|e| e.to_string())?;
        benteng_host::probe("state_mended");
        tracing::warn!(log_index = offer.log_index(), "a whole state stands beside the damaged one");
        Ok(())
    }
}
