//! A node runs once (I9): on disks that are a copy of another machine's, a process does not take part in
//! anything while the node answers at the address that the site knows. Two processes that are one member
//! could vote twice in a term.

use std::time::Duration;

use benteng_consensus::Group;
use benteng_meta::{NodeRow, NodeState, key, query};
use benteng_rpc::Rpc;

use crate::{Error, Result};

/// How long the other process may take to show who it is.
const ANSWER: Duration = Duration::from_secs(2);

/// Looks whether another process is this node, at the address of its row, if that is not the own one.
///
/// Errors: `Unavailable`, there is one. The local state cannot be read.
pub(crate) async fn look(rpc: &Rpc, group: &Group, own: &str) -> Result<()> {
    let row: Option<NodeRow> = query::get(&*group.local()?, &key::node(rpc.me()))?;
    let Some(row) = row.filter(|row| row.state != NodeState::Removed) else { return Ok(()) };
    if row.doors.rpc.is_empty() || row.doors.rpc == own {
        return Ok(());
    }
    look_at(rpc, &row.doors.rpc).await
}

/// Errors: `Unavailable`, another process is this node at `address`.
pub(crate) async fn look_at(rpc: &Rpc, address: &str) -> Result<()> {
    if rpc.has_twin_at(address, ANSWER).await {
        let why = format!(
            "node {} runs already, at {address}; these disks are a copy of its own. Wipe them and let the machine \
             join as a node of its own (`benteng node add`), or stop the other process for good and start this one",
            rpc.me()
        );
        return Err(Error::Unavailable { why });
    }
    tracing::info!(%address, "this node has moved: nobody else answers for it where it was");
    Ok(())
}
