//! Snapshots that a leader offers: pulled and handed to Raft, one at a time (S5).
//!
//! A transfer may take an hour, and a silent second costs the connection on which it was offered. So it belongs to no
//! call: the leader offers the same again, and hears how it has ended (decision 0033).

use std::sync::Weak;

use benteng_host::planted::{Bug, planted};
use benteng_meta::ids::NodeId;
use benteng_rpc::Refusal;
use openraft::type_config::alias::SnapshotOf;
use tokio::sync::{mpsc, oneshot};

use crate::fetch::{Fetcher, Offer};
use crate::group::Inner;
use crate::headroom::Headroom;
use crate::machine::SnapshotData;
use crate::methods::code;
use crate::types::{SnapshotMeta, Types, Vote};
use crate::wire::{WireInstall, WireVote};

/// Offers that are not looked at yet; more wait.
pub(crate) const QUEUE: usize = 4;

/// This node's vote once Raft has had the snapshot.
type Installed = Result<WireVote, Refusal>;

/// An offer, and the call that waits for its end.
pub(crate) struct Offered {
    from: NodeId,
    offer: WireInstall,
    answer: oneshot::Sender<Installed>,
}

/// Has the snapshot installed. Cancellation: that goes on.
pub(crate) async fn offered(inner: &Inner, from: NodeId, offer: WireInstall) -> Installed {
    let (answer, answered) = oneshot::channel();
    // If this node stops, the answer is dropped with the offer.
    let _ = inner.offers.send(Offered { from, offer, answer }).await;
    answered
        .await
        .unwrap_or_else(|_| Err(Refusal::new(code::STOPPED, "another offer counts, or the node stops")))
}

/// Takes the offers. Another snapshot ends the transfer under way, unless it is of an earlier leader.
pub(crate) async fn run(inner: Weak<Inner>, mut offers: mpsc::Receiver<Offered>, mut headroom: Headroom) {
    let term = |offer: &WireInstall| Vote::from(offer.vote).leader_id.term;
    let mut last: Option<(WireInstall, Installed)> = None;
    let mut next = offers.recv().await;
    'offers: while let Some(Offered { from, offer, mut answer }) = next.take() {
        let installed = if let Some((_, installed)) = last.take().filter(|(ended, _)| *ended == offer) {
            installed
        } else {
            let Some(inner) = inner.upgrade() else { return };
            let mut transfer = Box::pin(install(&inner, from, &offer, &mut headroom));
            loop {
                tokio::select! {
                    biased;
                    installed = &mut transfer => break installed,
                    other = offers.recv() => match other {
                        Some(again) if again.offer == offer && !planted(Bug::TransferBeginsAnew) => answer = again.answer,
                        Some(stale) if term(&stale.offer) < term(&offer) => {}
                        other => {
                            next = other;
                            continue 'offers;
                        }
                    },
                }
            }
        };
        // A caller who has gone asks again.
        let _ = answer.send(installed.clone());
        last = Some((offer, installed));
        next = offers.recv().await;
    }
}

async fn install(inner: &Inner, from: NodeId, offer: &WireInstall, headroom: &mut Headroom) -> Installed {
    let meta =
        SnapshotMeta::try_from(offer.meta.clone()).map_err(|why| Refusal::new(code::MALFORMED, why))?;
    let held = Offer { meta: offer.meta.clone(), holders: vec![(from, offer.session)] };
    let mut fetcher = Fetcher::new(&inner.rpc, &*inner.host.clock, inner.group, inner.epoch);
    fetcher.headroom = Some(&mut *headroom);
    tracing::info!(node = from.0, log_index = held.log_index(), "a snapshot is pulled");
    let fresh = fetcher.fetch(&held, &inner.state).await.map_err(|why| {
        tracing::warn!(why, pages = fetcher.pages, "a snapshot broke off; the leader offers another");
        Refusal::new(code::NO_SESSION, why)
    })?;
    headroom.reset();
    // From here on a transfer that is ended leaves the snapshot to Raft.
    inner.state.keep_install(fresh);
    let snapshot = SnapshotOf::<Types, SnapshotData> { meta, snapshot: SnapshotData::Received(fresh) };
    let answer = inner.raft.install_full_snapshot(offer.vote.into(), snapshot).await;
    let answer = answer.map_err(|e| Refusal::new(code::STOPPED, e.to_string()))?;
    inner.state.release_install(fresh);
    Ok(WireVote::from(&answer.vote))
}
