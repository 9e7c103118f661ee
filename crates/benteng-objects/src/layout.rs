//! Who holds a chunk, as a view of the state says.

use std::collections::BTreeMap;

use benteng_host::KvView;
use benteng_host::planted::{Bug, planted};
use benteng_meta::ids::*;
use benteng_meta::{NodeRow, NodeState, Rejection, query};

use crate::Result;

/// The nodes of the site and the counts of copies.
pub(crate) struct Layout {
    /// Nodes that are not removed.
    pub(crate) nodes: BTreeMap<NodeId, NodeRow>,
    /// Copies without which no write is acknowledged.
    pub(crate) copies_min: usize,
}

impl Layout {
    /// As `view` says. Errors: `Rejected(Site)` before the site is formed.
    pub(crate) fn of(view: &dyn KvView) -> Result<Layout> {
        let site = query::site(view)?.ok_or(Rejection::Site { formed: false })?;
        let nodes = query::nodes(view)?.into_iter().filter(|(_, row)| row.state != NodeState::Removed);
        let copies_min = if planted(Bug::OneCopyEnough) { 1 } else { usize::from(site.copies_min) };
        Ok(Layout { nodes: nodes.collect(), copies_min })
    }

    /// Nodes that a new chunk is written to: current and target, but for removed ones.
    pub(crate) fn writable(&self, view: &dyn KvView, chunk: ChunkId) -> Result<Vec<NodeId>> {
        let row = query::placement(view, chunk.placement_group())?;
        Ok(row.writable().into_iter().filter(|node| self.nodes.contains_key(node)).collect())
    }
}

/// Nodes to ask for a chunk, best first: those that do `well`, this one before others; among equals the
/// chunk's id decides, so that the chunks of a large object, and many small objects, spread over their holders.
pub(crate) fn order_for_reading(
    mut holders: Vec<NodeId>,
    chunk: ChunkId,
    me: NodeId,
    well: impl Fn(NodeId) -> bool,
) -> Vec<NodeId> {
    // It takes no turn: the node behind it would get two.
    let own = holders.iter().position(|node| *node == me).map(|at| holders.remove(at));
    let turn = usize::from(ChunkId { sequence: 0, ..chunk }.placement_group().0);
    let spread = turn.wrapping_add(usize::try_from(chunk.sequence).unwrap_or(0)) % holders.len().max(1);
    holders.rotate_left(spread);
    holders.splice(..0, own);
    holders.sort_by_cached_key(|node| !well(*node));
    holders
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chunk(attempt: u64, sequence: u32) -> ChunkId {
        ChunkId { blob: BlobId::default(), part: PartNumber(1), attempt: Attempt(attempt), sequence }
    }

    fn order(chunk: ChunkId, me: u64, down: u64) -> Vec<u64> {
        let holders = vec![NodeId(1), NodeId(2), NodeId(3)];
        let order = order_for_reading(holders, chunk, NodeId(me), |node| node != NodeId(down));
        order.iter().map(|node| node.0).collect()
    }

    #[test]
    fn readers_ask_themselves_first_and_last_who_does_not_do_well() {
        let orders = |me, down| {
            let mut orders = [0, 1].map(|sequence| order(chunk(1, sequence), me, down));
            orders.sort();
            orders
        };
        assert_eq!(orders(3, 9), [[3, 1, 2], [3, 2, 1]]);
        assert_eq!(orders(1, 1), [[2, 3, 1], [3, 2, 1]]);
        assert_eq!(orders(9, 1).map(|order| order[2]), [1, 1]);
        assert_eq!(order_for_reading(vec![], chunk(1, 7), NodeId(1), |_| true), vec![]);
    }

    /// Found by `i7_a_crowd_reads_from_peers`: one peer was asked for all of them.
    #[test]
    fn objects_of_one_chunk_spread_over_the_peers() {
        let share = |me, peer| (0..600).filter(|n| order(chunk(*n, 0), me, me)[0] == peer).count();
        assert!([2, 3].iter().all(|peer| (250..350).contains(&share(1, *peer))), "of a holder");
        assert!([1, 2, 3].iter().all(|peer| (150..250).contains(&share(9, *peer))), "of another node");
    }
}
