//! Newcomers whom this node does not know. It was away while they joined, and turns them away; once one of them
//! leads, nobody would tell it any more. So it asks the members that it knows who the others are.

use std::collections::BTreeSet;
use std::time::Duration;

use benteng_host::planted::{Bug, planted};
use benteng_host::probe;
use benteng_meta::ids::NodeId;
use benteng_meta::query;
use benteng_rpc::Rpc;
use futures::future::join_all;

use crate::Result;
use crate::core::Core;
use crate::peers::PeerBook;
use crate::wire::Members;

/// For the answer of each member that is asked.
const DEADLINE: Duration = Duration::from_secs(1);

/// Who belongs to the site, as far as this node's state knows.
pub(crate) fn members(core: &Core) -> Result<Members> {
    let view = core.group.local()?;
    Ok(Members::of(query::clock(&*view)?.seq, query::nodes(&*view)?))
}

/// Who belongs to the site, by the word of one of `nodes` that knows more than this one.
pub(crate) async fn members_ahead(core: &Core, nodes: Vec<NodeId>) -> Result<Option<Members>> {
    let seen = query::clock(&*core.group.local()?)?.seq;
    let others = nodes.into_iter().filter(|node| *node != core.me);
    let answers = join_all(others.map(|node| core.copies.members(node, DEADLINE))).await;
    // The newest has the last word: who was removed is in an older one.
    let newest = answers.into_iter().flatten().max_by_key(|members| members.as_of);
    Ok(newest.filter(|members| members.as_of > seen))
}

/// Makes peers of those who were turned away, if a member that knows more than this node vouches for them.
///
/// Errors: the local state cannot be read.
pub(crate) async fn round(core: &Core, rpc: &Rpc, book: &PeerBook) -> Result<()> {
    let strangers = rpc.take_strangers();
    if strangers.is_empty() || planted(Bug::StrangersStayStrangers) {
        return Ok(());
    }
    let known = book.nodes().into_iter().filter(|node| rpc.up(*node)).collect();
    let Some(newest) = members_ahead(core, known).await? else { return Ok(()) };
    let named: BTreeSet<NodeId> =
        strangers.into_iter().filter(|node| newest.rpc.contains_key(node)).collect();
    if !named.is_empty() {
        tracing::info!(nodes = ?named, "members that joined while this node was away are known now");
        probe("strangers_introduced");
        book.vouch(rpc, newest);
    }
    Ok(())
}
