//! Whether the members of a site know a command, while they may run different releases (decision 0032).

use std::collections::BTreeSet;
use std::time::Duration;

use benteng_meta::ids::NodeId;
use benteng_meta::{NodeState, Revision, query};
use futures::future::join_all;

use crate::Result;
use crate::core::Core;

/// For the answer of each member.
const DEADLINE: Duration = Duration::from_secs(1);

/// The members for whose sake the commands of `revision` must not be proposed now.
///
/// Errors: the local state cannot be read.
pub(crate) async fn lacking(core: &Core, revision: Revision) -> Result<Vec<NodeId>> {
    let mut members = query::nodes(&*core.group.local()?)?;
    members.retain(|(_, row)| row.state != NodeState::Removed);
    let asked = members.iter().map(|&(node, _)| async move {
        if node == core.me {
            return (node, Some(true));
        }
        (node, core.copies.revision(node, DEADLINE).await.ok().map(|known| known >= revision))
    });
    Ok(in_the_way(&join_all(asked).await, &core.group.status().voters))
}

/// Of members that know a command, lack it, or are silent: those that lack it, and the silent ones unless a quorum
/// knows it. A silent one of an older release stops at the command, with nothing lost, until it is upgraded.
fn in_the_way(answers: &[(NodeId, Option<bool>)], voters: &BTreeSet<NodeId>) -> Vec<NodeId> {
    let knowing = answers.iter().filter(|(node, knows)| *knows == Some(true) && voters.contains(node));
    let can_spare_the_silent = 2 * knowing.count() > voters.len();
    answers
        .iter()
        .filter(|(_, knows)| !knows.unwrap_or(can_spare_the_silent))
        .map(|(node, _)| *node)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_command_stops_no_member_that_answers_and_never_a_quorum() {
        let (knows, lacks, silent) = (Some(true), Some(false), None);
        let cases: [([_; 4], &[u64]); 5] = [
            ([knows, knows, knows, knows], &[]),
            ([knows, knows, silent, silent], &[]),
            ([knows, knows, knows, lacks], &[4]),
            ([knows, lacks, silent, knows], &[2, 3]),
            // The fourth has no vote.
            ([knows, silent, silent, knows], &[2, 3]),
        ];
        for (answers, expected) in cases {
            let answers: Vec<_> = (1..).map(NodeId).zip(answers).collect();
            let found = in_the_way(&answers, &(1..=3).map(NodeId).collect());
            assert!(found.iter().map(|node| &node.0).eq(expected), "{answers:?}: {found:?}");
        }
    }
}
