//! A snapshot is pulled page by page, and written under a prefix of its own (S5).
//!
//! Replicas that have applied the same entries hold the same rows (I6). So where one of them cannot read a row the next
//! goes on from there: several damaged states give one that is whole.

use std::cmp::Reverse;
use std::time::Duration;

use benteng_host::planted::{Bug, planted};
use benteng_host::{Clock, Mono, sleep};
use benteng_meta::codec;
use benteng_meta::ids::{GroupId, NodeId};
use benteng_rpc::{Lane, Request, Rpc};
use bytes::Bytes;
use futures::future::join_all;

use crate::headroom::Headroom;
use crate::methods;
use crate::snapshot::{AGAIN, PATIENCE, Sessions, is_cut_off};
use crate::state::{Standing, State};
use crate::types::SnapshotMeta;
use crate::wire::{WirePage, WirePull, WireSnapshotMeta};

/// How long a receiver waits for a page.
const PAGE_DEADLINE: Duration = Duration::from_secs(30);
/// How long for a node to say what it has.
const OFFER_DEADLINE: Duration = Duration::from_secs(2);
/// How often sessions that wait for their turn are pulled from.
const RENEW_EVERY: Duration = Duration::from_secs(60);
/// Behind every row: a pull from here opens a session, and reads nothing.
const END: Bytes = Bytes::from_static(&[u8::MAX]);

/// One snapshot, and who holds it open under which session.
pub(crate) struct Offer {
    pub(crate) meta: WireSnapshotMeta,
    pub(crate) holders: Vec<(NodeId, u64)>,
}

impl Offer {
    /// The last entry that it covers.
    pub(crate) fn log_index(&self) -> Option<u64> {
        self.meta.last.map(|id| id.index)
    }

    /// Whether nobody but `node` holds it.
    pub(crate) fn is_only_at(&self, node: NodeId) -> bool {
        self.holders.iter().all(|(holder, _)| *holder == node)
    }
}

/// Why a holder gave no page.
struct Failed {
    why: String,
    /// The way has failed, not the holder.
    cut_off: bool,
}

/// Pulls snapshots of one group. Errors say which node failed, and how.
pub(crate) struct Fetcher<'a> {
    rpc: &'a Rpc,
    clock: &'a dyn Clock,
    group: GroupId,
    epoch: u64,
    /// This node's own state, if it may give rows too.
    pub(crate) own: Option<(&'a Sessions, &'a State)>,
    /// What each page waits for. None for the successor of a damaged store: its room was looked at before.
    pub(crate) headroom: Option<&'a mut Headroom>,
    /// The sessions that [`Fetcher::offers`] has opened last, and when their holders were told that they are still wanted.
    opened: Vec<(NodeId, u64)>,
    renewed: Mono,
    /// Pages that were written so far.
    pub(crate) pages: u32,
}

impl<'a> Fetcher<'a> {
    pub(crate) fn new(rpc: &'a Rpc, clock: &'a dyn Clock, group: GroupId, epoch: u64) -> Fetcher<'a> {
        Fetcher {
            rpc,
            clock,
            group,
            epoch,
            own: None,
            headroom: None,
            opened: Vec::new(),
            renewed: clock.now(),
            pages: 0,
        }
    }

    /// What `nodes` have, all asked at once, if it reaches the log index `purged`. That of the most holders comes first,
    /// then the newest; what this node alone holds, last. `said` gets why the others give nothing.
    pub(crate) async fn offers(
        &mut self,
        nodes: &[NodeId],
        purged: u64,
        said: &mut Vec<String>,
    ) -> Vec<Offer> {
        let open = WirePull { session: None, after: Some(END) };
        let answers = join_all(nodes.iter().map(|node| self.pull(*node, &open, OFFER_DEADLINE))).await;
        let mut offers: Vec<Offer> = Vec::new();
        for (node, answer) in nodes.iter().copied().zip(answers) {
            match answer {
                Err(Failed { why, .. }) => said.push(format!("node {node}: {why}")),
                Ok(page) if page.meta.last.is_none_or(|last| last.index < purged) => {
                    said.push(format!("node {node} has no state that reaches log index {purged}"));
                }
                Ok(page) => match offers.iter_mut().find(|offer| are_one(&offer.meta, &page.meta)) {
                    Some(offer) => offer.holders.push((node, page.session)),
                    None => offers.push(Offer { meta: page.meta, holders: vec![(node, page.session)] }),
                },
            }
        }
        offers.sort_by_key(|one| {
            (one.is_only_at(self.rpc.me()), Reverse((one.holders.len(), one.log_index())))
        });
        self.opened = offers.iter().flat_map(|offer| offer.holders.clone()).collect();
        offers
    }

    /// Keeps the sessions open whose turn may come: a large state takes longer than an idle one lasts.
    async fn renew(&mut self) {
        if self.clock.now().since(self.renewed) < RENEW_EVERY || planted(Bug::SessionsLapse) {
            return;
        }
        self.renewed = self.clock.now();
        let nothing =
            |(node, session): &(NodeId, u64)| (*node, WirePull { session: Some(*session), after: Some(END) });
        let pulls: Vec<_> = self.opened.iter().map(nothing).collect();
        // Who does not answer fails in its turn.
        join_all(pulls.iter().map(|(node, pull)| self.pull(*node, pull, OFFER_DEADLINE))).await;
    }

    /// Pulls all of `offer` under a fresh installation, and returns that; nothing is switched yet.
    /// After an error what was written stays invisible, and is dropped at the next attempt or start.
    pub(crate) async fn fetch(&mut self, offer: &Offer, into: &State) -> Result<u32, String> {
        into.drop_abandoned().await.map_err(|e| e.to_string())?;
        let fresh = into.begin_install();
        let mut pulled = Pulled { covered: Some(offer.meta.clone()), after: None };
        let mut holders = offer.holders.clone();
        let mut bytes = 0_usize;
        loop {
            self.renew().await;
            let page = self.next_page(&mut holders, pulled.after.as_ref()).await?;
            pulled.take(&page)?;
            bytes += page.rows.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>();
            if let Some(headroom) = &mut self.headroom {
                headroom.wait(u64::try_from(bytes).unwrap_or(u64::MAX)).await;
            }
            into.install_rows(fresh, page.rows).await.map_err(|e| e.to_string())?;
            self.pages += 1;
            benteng_host::probe("snapshot_page_installed");
            if !page.more {
                return Ok(fresh);
            }
        }
    }

    /// As [`Fetcher::fetch`], and switches to it, durably: for a state on which no Raft runs.
    pub(crate) async fn fill(&mut self, offer: &Offer, state: &State) -> Result<(), String> {
        let meta = SnapshotMeta::try_from(offer.meta.clone())?;
        let fresh = self.fetch(offer, state).await?;
        let standing = Standing { last: meta.last_log_id, membership: meta.last_membership, switched: true };
        state.switch(fresh, standing).await.map_err(|e| e.to_string())
    }

    /// The rows behind `after`, of the first holder that gives any. Who does not goes to the end of the line.
    /// If none does and the way to one is lost, that is waited for, for [`PATIENCE`].
    async fn next_page(
        &self,
        holders: &mut [(NodeId, u64)],
        after: Option<&Bytes>,
    ) -> Result<WirePage, String> {
        let until = self.clock.now() + PATIENCE;
        loop {
            let (mut said, mut may_return) = (Vec::new(), false);
            while said.len() < holders.len() {
                let (node, session) = holders[0];
                let pull = WirePull { session: Some(session), after: after.cloned() };
                match self.pull(node, &pull, PAGE_DEADLINE).await {
                    Ok(page) => return Ok(page),
                    Err(Failed { why, cut_off }) => {
                        said.push(format!("node {node}: {why}"));
                        may_return |= cut_off;
                    }
                }
                holders.rotate_left(1);
            }
            if !may_return || self.clock.now() >= until {
                return Err(said.join("; "));
            }
            sleep(self.clock, AGAIN).await;
        }
    }

    async fn pull(&self, from: NodeId, pull: &WirePull, within: Duration) -> Result<WirePage, Failed> {
        let failed = |why| Failed { why, cut_off: false };
        if let Some((sessions, state)) = self.own.filter(|_| from == self.rpc.me()) {
            let page = sessions.pull(state, pull).map_err(|e| failed(e.to_string()))?;
            return page.ok_or_else(|| failed("the snapshot session is gone".to_owned()));
        }
        let (method, parts) = (methods::PULL_SNAPSHOT, vec![codec::encode(pull)]);
        let request = Request { method, group: self.group, epoch: self.epoch, parts };
        let reply = self.rpc.call(from, Lane::Chunks, request, within).await;
        let reply = reply.map_err(|e| Failed { why: e.to_string(), cut_off: is_cut_off(&e) })?;
        let body = reply.parts.first().map(|part| &part[..]).unwrap_or_default();
        codec::decode(body).map_err(|e| failed(e.to_string()))
    }
}

/// Whether rows of the one may stand beside rows of the other.
fn are_one(one: &WireSnapshotMeta, other: &WireSnapshotMeta) -> bool {
    one == other || planted(Bug::SnapshotsMixed)
}

/// What has come of a snapshot that is pulled.
#[derive(Default)]
pub(crate) struct Pulled {
    /// The last key that came.
    after: Option<Bytes>,
    covered: Option<WireSnapshotMeta>,
}

impl Pulled {
    /// Takes a page for the next one. Errors: it is not; the whole snapshot is worth nothing then.
    pub(crate) fn take(&mut self, page: &WirePage) -> Result<(), &'static str> {
        if self.covered.as_ref().is_some_and(|meta| !are_one(meta, &page.meta)) {
            return Err("the pages belong to different snapshots");
        }
        // Rows come in order, each once: a page that does not is no page of this snapshot.
        let mut last = self.after.as_ref();
        for (key, _) in &page.rows {
            if last.is_some_and(|last| key <= last) {
                return Err("the rows of a page are out of order");
            }
            last = Some(key);
        }
        if page.more && page.rows.is_empty() {
            return Err("a page holds nothing and says that more follows");
        }
        self.after = last.cloned();
        self.covered = Some(page.meta.clone());
        Ok(())
    }
}
