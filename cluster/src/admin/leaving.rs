//! Whether a node may go, as far as that depends on who answers: no row says so, and `apply` cannot know (decision 0039).
//! And what would be lost with it, by name.

use benteng_host::{KvView, random_array};
use benteng_http::ApiError;
use benteng_meta::ids::NodeId;
use benteng_meta::{Command, JoinTokenRow, NodeState, Rejection, key, query};
use benteng_objects::{Loss, NodeView};
use http::StatusCode;

use super::NodeAdmin;
use super::doctor::LOST_ADVICE;
use super::status::stores;

/// How the hash of a [`Notice`] ends.
const NOTICE_MARK: &[u8; 16] = b"about to be gone";
/// How long one stands: far longer than a removal takes.
const NOTICE_MICROS: i64 = 60_000_000;

/// Tells all nodes that a voter is about to be removed. It is the row of a token that replaces the voter, under a hash
/// of which nobody knows a token: every release applies that, and it ends by itself if its remover dies.
pub(super) struct Notice([u8; 32]);

impl NodeAdmin {
    /// Nobody reads from a node that was replaced, and it cannot be called back.
    pub(super) async fn check_replaceable(&self, old: Option<NodeId>) -> Result<(), ApiError> {
        let Some(old) = old else { return Ok(()) };
        if !self.objects.reaches(old).await {
            return self.check_others_acknowledge(old).await;
        }
        let text = format!(
            "node {old} runs, and a replacement would give up at once what only it holds. Add the new machine \
             without --replace, then `benteng node drain {old}` and `benteng node remove {old}`. If its disks are lost, stop it first"
        );
        Err(ApiError::new(StatusCode::CONFLICT, "node_runs", text))
    }

    /// Without the second of two nodes, token and join would be applied and never answered (S8).
    async fn check_others_acknowledge(&self, old: NodeId) -> Result<(), ApiError> {
        let view = self.group.read().await?;
        let mut members = query::nodes(view.as_ref())?;
        members.retain(|(_, row)| row.state != NodeState::Removed);
        let is_one_of_two = members.len() == 2 && members.iter().any(|(node, _)| *node == old);
        if !is_one_of_two || query::site(view.as_ref())?.is_none_or(|site| site.copies_min < 2) {
            return Ok(());
        }
        let text = format!(
            "a site of two nodes acknowledges nothing without node {old}, not its replacement either. Start it; or, if it is \
             lost, `benteng node remove {old} --accept-one-voter`, then `benteng node add` without --replace"
        );
        Err(ApiError::new(StatusCode::CONFLICT, "second_needed", text))
    }

    /// A node that is only down still has its copies; once it is replaced nobody gets them.
    pub(super) async fn check_copies_are_spare(&self, old: NodeId) -> Result<(), ApiError> {
        let loss = self.objects.only_at(old).await?;
        let what = match (loss.groups, loss.chunks) {
            (0, 0) => return Ok(()),
            (0, chunks) => format!("{chunks} chunks"),
            (groups, 0) => format!("{groups} placement groups"),
            (groups, chunks) => format!("{groups} placement groups and {chunks} chunks"),
        };
        let names = listed(&loss).map(|names| format!(". Objects: {names}")).unwrap_or_default();
        let text = format!(
            "node {old} may hold the only good copy of {what}, which a replacement gives up for good (nodes that an \
             open token replaces do not count). Start it again and let repair end. Only if its disks are lost: \
             say it again with --accept-loss{names}"
        );
        Err(ApiError::new(StatusCode::CONFLICT, "last_copy", text))
    }

    /// The same when the token is used, which may be days later. A joiner is told no names.
    pub(super) async fn check_copies_are_still_spare(&self, old: NodeId) -> Result<(), ApiError> {
        if matches!(self.objects.only_at(old).await?, Loss { groups: 0, chunks: 0, .. }) {
            return Ok(());
        }
        let text = format!(
            "by now node {old} may hold the only good copy of some data; the token is not used up. \
             `benteng node add --replace {old}` names the data, and with --accept-loss makes a token that gives them up"
        );
        Err(ApiError::new(StatusCode::CONFLICT, "last_copy", text))
    }

    /// Adds the lost objects to a refusal: they keep every node in the site, and no waiting ends that.
    pub(super) async fn removal_failed(&self, node: NodeId, why: benteng_consensus::Error) -> ApiError {
        // Other failures may be logged, and names never are.
        let refused = matches!(why, benteng_consensus::Error::Rejected(Rejection::Invalid(_)));
        let mut error = ApiError::from(why);
        if refused && let Some(loss) = self.lost_with_the_second(node).await {
            let names = listed(&loss).map(|names| format!(". Objects: {names}")).unwrap_or_default();
            error.message = format!(
                "{error}. Start node {node}: it may hold last copies. Only if its disks are lost: stop the other node, give them \
                 up there with `benteng recover --config FILE --accept-loss`, and start it again{names}"
            );
        } else if refused && let Some(names) = self.lost_names().await {
            error.message = format!(
                "{error}. No node is removed while chunks have no good copy: {LOST_ADVICE}. Objects: {names}"
            );
        }
        error
    }

    /// What only `node` holds, if it is one of two and does not answer: then it is neither removed nor replaced (S8).
    async fn lost_with_the_second(&self, node: NodeId) -> Option<Loss> {
        let mut members = query::nodes(self.group.local().ok()?.as_ref()).ok()?;
        members.retain(|(_, row)| row.state != NodeState::Removed);
        if members.len() != 2 || self.objects.reaches(node).await {
            return None;
        }
        self.objects.only_at(node).await.ok().filter(|loss| loss.groups > 0 || loss.chunks > 0)
    }

    /// Objects with a chunk that has no good copy, for who manages nodes. The answer that they go with stands without them.
    pub(super) async fn lost_names(&self) -> Option<String> {
        match self.objects.lost().await {
            Ok(loss) => listed(&loss),
            Err(e) => {
                tracing::warn!(error = %e, "lost objects cannot be named now");
                None
            }
        }
    }

    /// Nobody speaks to a node that was removed: the others must be able to take its vote away without it.
    /// Gives notice and then looks again, so of two removals at once one at least sees the other. `None`: it has no vote.
    pub(super) async fn claim_vote(&self, node: NodeId) -> Result<Option<Notice>, ApiError> {
        let voters = self.voters().await?;
        if voters.iter().all(|view| view.node != node) {
            return Ok(None);
        }
        let others = working_without(&voters, &[node]);
        if 2 * others <= voters.len() {
            let text = format!(
                "without node {node} only {others} of {} voters work, and the site would stop. Start or replace those that are \
                 down; `benteng node drain {node}` moves its vote to a node that has none",
                voters.len()
            );
            return Err(ApiError::new(StatusCode::CONFLICT, "vote_needed", text));
        }
        let mut hash = random_array::<32>(self.host.random.as_ref());
        hash[16..].copy_from_slice(NOTICE_MARK);
        let command = Command::CreateJoinToken { hash, valid: NOTICE_MICROS, replaces: Some(node) };
        self.group.propose(command, None).await?;
        if let Err(e) = self.check_noticed_votes_are_spare(node).await {
            self.withdraw(Notice(hash)).await;
            return Err(e);
        }
        Ok(Some(Notice(hash)))
    }

    /// The node stays, and its vote counts again.
    pub(super) async fn withdraw(&self, Notice(hash): Notice) {
        let command = Command::CreateJoinToken { hash, valid: 0, replaces: None };
        if let Err(e) = self.group.propose(command, None).await {
            tracing::warn!(error = %e, "the notice of a refused removal stands for a minute");
        }
    }

    async fn check_noticed_votes_are_spare(&self, node: NodeId) -> Result<(), ApiError> {
        let leaving = noticed(self.group.read().await?.as_ref())?;
        let voters = self.voters().await?;
        if leaving.contains(&node) && 2 * working_without(&voters, &leaving) > voters.len() {
            return Ok(());
        }
        let text = format!(
            "another voter is being removed or has just gone, and without node {node} too the site would stop. Remove one \
             node at a time: look at `benteng node list`, then retry"
        );
        Err(ApiError::new(StatusCode::CONFLICT, "vote_needed", text))
    }

    async fn voters(&self) -> Result<Vec<NodeView>, ApiError> {
        Ok(self.objects.status().await?.nodes.into_iter().filter(|view| view.voter).collect())
    }
}

fn working_without(voters: &[NodeView], leaving: &[NodeId]) -> usize {
    voters.iter().filter(|view| !leaving.contains(&view.node) && stores(view)).count()
}

/// The nodes for which a [`Notice`] stands.
fn noticed(view: &dyn KvView) -> benteng_meta::Result<Vec<NodeId>> {
    let now = query::clock(view)?.now;
    let tokens = query::all::<JoinTokenRow>(view, key::Table::JoinToken)?;
    let open = tokens.iter().filter(|(row_key, row)| row_key.ends_with(NOTICE_MARK) && now < row.expires);
    Ok(open.filter_map(|(_, row)| row.replaces).collect())
}

fn listed(loss: &Loss) -> Option<String> {
    let names: Vec<String> = loss.names.iter().map(ToString::to_string).collect();
    let more = if loss.more { " and maybe more" } else { "" };
    (!names.is_empty()).then(|| format!("{}{more}", names.join(", ")))
}
