//! What keeps this node in step with the site: peers' addresses, its own row, its gateway's life.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use benteng_host::planted::{Bug, planted};
use benteng_meta::ids::*;
use benteng_meta::{Command, Doors, NodeState, query};
use benteng_rpc::Rpc;

use crate::core::Core;
use crate::peers::PeerBook;
use crate::wire::Members;
use crate::{Result, elsewhere, introduce};

/// What this node says of itself.
pub(crate) struct Own {
    /// Its doors.
    pub(crate) doors: Doors,
    /// Its disks.
    pub(crate) store: StoreId,
}

impl Own {
    fn update(&self, node: NodeId) -> Command {
        Command::UpdateNode { node, doors: self.doors.clone(), store: self.store }
    }
}

/// One round. Returns whether this node is in step with the site.
///
/// Errors: what proposing gives; the next round tries again.
pub(crate) async fn round(core: &Core, rpc: &Rpc, book: &PeerBook, own: &Own) -> Result<bool> {
    let view = core.group.local()?;
    let Some(site) = query::site(&*view)? else { return Ok(false) };
    core.copies.epoch().fetch_max(site.recovery_epoch, Ordering::Relaxed);
    let rows: BTreeMap<_, _> = query::nodes(&*view)?.into_iter().collect();
    let as_of = query::clock(&*view)?.seq;
    drop(view);
    let Some(me) = rows.get(&core.me).cloned() else {
        // A replica that is behind does not know this node yet: the bootstrap list still holds.
        return Ok(false);
    };
    if me.state == NodeState::Removed {
        tracing::error!(node = core.me.0, "this node was removed from the site; stop it and wipe its disks");
        return Ok(false);
    }
    let addresses = Members::of(as_of, rows);
    // After a crash the log is applied again only under a leader, and none may be elected at the old addresses.
    if book.notices_move(&addresses)
        && !planted(Bug::MoveUnflushed)
        && let Err(e) = core.group.flush().await
    {
        tracing::warn!(error = %e, "a node's new address is not durable here before the next flush");
    }
    book.follow(rpc, addresses).await;
    if me.doors.rpc != own.doors.rpc && !core.group.is_leader() {
        core.group.announce(own.update(core.me), &members(core, book)).await?;
    } else if me.doors != own.doors || me.store != own.store {
        core.group.propose(own.update(core.me), None).await?;
    }
    core.gateway.tend(&core.group, &core.floors).await
}

/// Tells the site where this node is, if it waits for its start while the others call it where nobody answers for it. Its own
/// rows need not know: they may not have been flushed, or it is back from an address that nobody could reach.
///
/// Errors: another process answers there; what announcing gives.
pub(crate) async fn be_found(core: &Core, rpc: &Rpc, book: &PeerBook, own: &Own) -> Result<()> {
    if core.gateway.origin().is_ok() || core.group.is_led() {
        return Ok(());
    }
    let ahead = introduce::members_ahead(core, members(core, book)).await?;
    let address = ahead.and_then(|mut ahead| ahead.rpc.remove(&core.me));
    let Some(address) = address.filter(|address| *address != own.doors.rpc) else { return Ok(()) };
    elsewhere::look_at(rpc, &address).await?;
    Ok(core.group.announce(own.update(core.me), &members(core, book)).await?)
}

/// By rows and log: either may be ahead.
fn members(core: &Core, book: &PeerBook) -> Vec<NodeId> {
    let mut members = core.group.status().voters;
    members.extend(book.nodes());
    members.into_iter().collect()
}
