//! Views as of one entry: `machine` ends its write with an announced marker, and leaves the view here.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use benteng_host::Mono;
use benteng_meta::ids::{CommandId, NodeId};
use benteng_meta::{Command, Envelope};
use tokio::sync::watch;

use crate::state::Rows;

/// A view that nobody fetches pins old data.
const KEPT: Duration = Duration::from_secs(30);

struct Marker {
    id: CommandId,
    since: Mono,
    /// With its log index, once it is applied.
    view: Option<(u64, Arc<Rows>)>,
}

/// The last marker of each member. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Markers(watch::Sender<BTreeMap<NodeId, Marker>>);

impl Markers {
    pub(super) fn announce(&self, asker: NodeId, id: CommandId, now: Mono) {
        self.0.send_modify(|all| drop(all.insert(asker, Marker { id, since: now, view: None })));
    }

    /// The marker that `envelope` is, if one waits for it.
    pub(crate) fn awaited(&self, envelope: &Envelope) -> Option<CommandId> {
        let Command::Settle { id, .. } = envelope.command else { return None };
        self.0.borrow().values().any(|marker| marker.id == id && marker.view.is_none()).then_some(id)
    }

    /// `rows` are as of the marker `id`, at this log index.
    pub(crate) fn reach(&self, id: CommandId, index: u64, rows: Rows) {
        self.0.send_modify(|all| {
            if let Some(marker) = all.values_mut().find(|marker| marker.id == id) {
                marker.view = Some((index, Arc::new(rows)));
            }
        });
    }

    /// Waits for the view, and forgets it. `None`: the marker is not known (any more).
    pub(super) async fn take(&self, asker: NodeId, id: CommandId) -> Option<(u64, Arc<Rows>)> {
        let is_open = |marker: &Marker| marker.id == id && marker.view.is_none();
        let mut changes = self.0.subscribe();
        let view = {
            let all = changes.wait_for(|all| !all.get(&asker).is_some_and(is_open)).await.ok()?;
            all.get(&asker).filter(|marker| marker.id == id)?.view.clone()
        };
        self.0.send_modify(|all| all.retain(|_, marker| marker.id != id));
        view
    }

    /// Forgets those whose asker has not come back.
    pub(crate) fn expire(&self, now: Mono) {
        self.0.send_modify(|all| all.retain(|_, marker| now.since(marker.since) < KEPT));
    }
}
