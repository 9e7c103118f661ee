//! Whether a node may go, as far as that depends on who answers: no row says so, and `apply` cannot know (decision 0039).

use benteng_http::ApiError;
use benteng_meta::ids::NodeId;
use benteng_objects::NodeView;
use http::StatusCode;

use super::NodeAdmin;

impl NodeAdmin {
    /// Nobody reads from a node that was replaced, and it cannot be called back.
    pub(super) async fn check_replaceable(&self, old: Option<NodeId>) -> Result<(), ApiError> {
        let Some(old) = old else { return Ok(()) };
        if !self.objects.reaches(old).await {
            return Ok(());
        }
        let text = format!(
            "node {old} runs, and a replacement would give up at once what only it holds. Add the new machine \
             without --replace, then `benteng node drain {old}` and `benteng node remove {old}`. If its disks are lost, stop it first"
        );
        Err(ApiError::new(StatusCode::CONFLICT, "node_runs", text))
    }

    /// Nobody speaks to a node that was removed: the others must be able to take its vote away without it.
    pub(super) async fn check_vote_is_spare(&self, node: NodeId) -> Result<(), ApiError> {
        let mut voters = self.objects.status().await?.nodes;
        voters.retain(|view| view.voter);
        if voters.iter().all(|view| view.node != node) {
            return Ok(());
        }
        let stores = |view: &NodeView| {
            view.report.is_some() && view.vitals.as_ref().is_none_or(|v| v.hung_seconds.is_none())
        };
        let others = voters.iter().filter(|view| view.node != node && stores(view)).count();
        if 2 * others > voters.len() {
            return Ok(());
        }
        let text = format!(
            "without node {node} only {others} of {} voters work, and the site would stop. Start or replace those that are \
             down; `benteng node drain {node}` moves its vote to a node that has none",
            voters.len()
        );
        Err(ApiError::new(StatusCode::CONFLICT, "vote_needed", text))
    }
}
