//! Which objects have lost a chunk, or would with one node: by name, for whoever must bring them back.
//! By the rows alone: a holder that is down counts, a node that a group is only on its way to does not.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use benteng_host::{KvView, Visit, compute, prefix_end};
use benteng_meta::ids::*;
use benteng_meta::{JoinTokenRow, PlacementRow, RepairRow, codec, key, query};

use crate::authentic::{self, Owner};
use crate::core::Core;
use crate::layout::Layout;
use crate::rows::{self, Cursor};
use crate::{Error, Result};

/// Objects that are named.
const NAMES_MAX: usize = 20;
/// Chunks of blobs, and as many of parts, among which those of whole groups are sought: no index leads there.
const SOUGHT_MAX: usize = 50_000;

/// What is lost, or would be.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Loss {
    /// Placement groups, with all that is in them.
    pub groups: usize,
    /// Chunks of the repair queue.
    pub chunks: u64,
    /// Up to twenty of the objects, in order. Not for logs, nor for who may only see the status.
    pub names: Vec<LostName>,
    /// Whether there may be other objects than these.
    pub more: bool,
}

/// An object in a [`Loss`]. Shown quoted and escaped: a client chose its key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LostName {
    /// The name of its bucket.
    pub bucket: String,
    /// Its key.
    pub key: String,
    /// Whether it is an upload under way, and not the object that may stand under this key.
    pub upload: bool,
}

impl fmt::Display for LostName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = format!("{}/{}", self.bucket, self.key);
        write!(f, "{path:?}{}", if self.upload { " (open upload)" } else { "" })
    }
}

/// What has its one good copy on the node `only`; `None`: what has none.
/// Beside `only`, no node counts that an open join token replaces: it may be gone at any moment.
///
/// Errors: the state cannot be read.
pub(crate) async fn find(core: &Core, view: Arc<dyn KvView>, only: Option<NodeId>) -> Result<Loss> {
    let (members, all) = (Layout::of(&*view)?.nodes, view.clone());
    let look = move || search(&*all, only, |node| members.contains_key(node));
    let found = compute(&*core.host.tasks, "lost chunks", look).await;
    let Found { groups, chunks, blobs, more } =
        found.map_err(|e| Error::Unavailable { why: e.to_string() })??;
    let mut names = Vec::new();
    for blob in blobs {
        let Some(Owner { bucket, key, upload, .. }) = authentic::owner(core, &view, blob).await? else {
            continue;
        };
        let Some((row_key, _)) = core.buckets.find(&*core.host.tasks, &view, bucket.0).await? else {
            continue;
        };
        let bucket = String::from_utf8_lossy(row_key.get(1..).unwrap_or_default()).into_owned();
        names.push(LostName { bucket, key, upload });
    }
    names.sort_unstable();
    Ok(Loss { groups, chunks, names, more })
}

/// Shows `visit` up to `look_max` rows of the repair queue, each with the live holders that have a good copy.
/// Returns how many rows it has read; one is in memory at a time.
pub(crate) fn walk_queue(
    view: &dyn KvView,
    placements: &BTreeMap<PlacementGroup, PlacementRow>,
    look_max: u64,
    live: impl Fn(&NodeId) -> bool,
    mut visit: impl FnMut(ChunkId, &RepairRow, &[NodeId]),
) -> Result<u64> {
    let table = key::table(key::Table::Repair);
    let (mut good, mut failed, mut seen) = (Vec::<NodeId>::new(), None, 0);
    view.scan(&table, &prefix_end(&table), &mut |row_key, value| {
        seen += 1;
        match (key::split_repair(row_key), codec::decode::<RepairRow>(value)) {
            (Some(chunk), Ok(row)) => {
                let holders =
                    placements.get(&chunk.placement_group()).into_iter().flat_map(|row| &row.current);
                good.clear();
                good.extend(holders.filter(|node| live(node) && !row.missing.contains(node)));
                visit(chunk, &row, &good);
            }
            (None, Ok(_)) => {}
            (_, Err(e)) => failed = Some(e),
        }
        if failed.is_some() || seen >= look_max { Visit::Break(()) } else { Visit::Continue(()) }
    })
    .map_err(benteng_meta::Error::from)?;
    failed.map_or(Ok(seen), |e| Err(e.into()))
}

/// A [`Loss`] before its names are looked up.
#[derive(Default)]
struct Found {
    groups: usize,
    chunks: u64,
    blobs: BTreeSet<BlobId>,
    more: bool,
}

impl Found {
    fn note(&mut self, blob: BlobId) {
        self.blobs.insert(blob);
        if self.blobs.len() > NAMES_MAX {
            self.blobs.pop_last();
            self.more = true;
        }
    }
}

/// The nodes other than `only` that a token can still replace.
fn others_leaving(view: &dyn KvView, only: Option<NodeId>) -> Result<BTreeSet<NodeId>> {
    let Some(only) = only else { return Ok(BTreeSet::new()) };
    let now = query::clock(view)?.now;
    let tokens = query::all::<JoinTokenRow>(view, key::Table::JoinToken)?;
    let open = tokens.iter().filter(|(_, token)| token.used_by.is_none() && now < token.expires);
    Ok(open.filter_map(|(_, token)| token.replaces).filter(|node| *node != only).collect())
}

fn search(view: &dyn KvView, only: Option<NodeId>, member: impl Fn(&NodeId) -> bool) -> Result<Found> {
    let leaving = others_leaving(view, only)?;
    let live = |node: &NodeId| member(node) && !leaving.contains(node);
    let placements: BTreeMap<_, _> = query::placements(view)?.into_iter().collect();
    let whole = placements.iter().filter(|(_, row)| row.current.iter().copied().filter(live).eq(only));
    let groups: BTreeSet<PlacementGroup> = whole.map(|(group, _)| *group).collect();
    let mut found = Found { groups: groups.len(), ..Found::default() };
    // To its end: a last copy may stand behind millions of chunks that merely lack one.
    walk_queue(view, &placements, u64::MAX, live, |chunk, _, good| {
        if good == only.as_slice() {
            found.chunks += 1;
            found.note(chunk.blob);
        }
    })?;
    // Where no holder is left, new ones take the writes, and queue what they cannot get: only that is lost.
    if groups.is_empty() || only.is_none() {
        return Ok(found);
    }
    for start in [Cursor::START, Cursor::Parts(None)] {
        let (named, next) = rows::page(view, &start, SOUGHT_MAX)?;
        found.more |= matches!(next, Cursor::Blobs(Some(_)) | Cursor::Parts(Some(_)));
        for chunk in named.into_iter().flat_map(rows::Named::chunks) {
            // What stands in the queue was judged there.
            if groups.contains(&chunk.placement_group())
                && query::get::<RepairRow>(view, &key::repair(chunk))?.is_none()
            {
                found.note(chunk.blob);
            }
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `count` blobs of two chunks each, which nodes 1 to 3 hold and `missing` lack. Node 3 is removed.
    /// `expected`: chunks, blobs that are named, and whether there are more.
    fn check(count: u128, missing: &[u64], only: Option<u64>, expected: (u64, usize, bool)) {
        let held = PlacementRow { current: (1..=3).map(NodeId).collect(), ..PlacementRow::default() };
        let queued = RepairRow { missing: missing.iter().copied().map(NodeId).collect(), since: SiteTime(0) };
        let mut view = BTreeMap::new();
        for blob in (0..count).map(uuid::Uuid::from_u128).map(BlobId) {
            for sequence in 0..2 {
                let chunk = ChunkId { blob, part: PartNumber(1), attempt: Attempt(1), sequence };
                view.insert(key::placement(chunk.placement_group()), codec::encode(&held));
                view.insert(key::repair(chunk), codec::encode(&queued));
            }
        }
        let found = search(&view, only.map(NodeId), |node| *node != NodeId(3)).expect("readable");
        assert_eq!((found.chunks, found.blobs.len(), found.more), expected, "{missing:?} {only:?}");
    }

    #[test]
    fn all_chunks_are_counted_and_some_objects_named() {
        check(1, &[1], Some(2), (2, 1, false));
        check(1, &[1], Some(1), (0, 0, false));
        check(1, &[1], None, (0, 0, false));
        check(1, &[3], Some(2), (0, 0, false));
        check(1, &[1, 2], Some(2), (0, 0, false));
        check(1, &[1, 2], Some(3), (0, 0, false));
        check(20, &[1, 2], None, (40, 20, false));
        check(30, &[1, 2], None, (60, 20, true));
    }

    #[test]
    fn a_node_that_a_token_replaces_holds_no_spare_copy() {
        let blob = BlobId(uuid::Uuid::from_u128(1));
        let chunk = ChunkId { blob, part: PartNumber(1), attempt: Attempt(1), sequence: 0 };
        let held = PlacementRow { current: (1..=3).map(NodeId).collect(), ..PlacementRow::default() };
        let lost = |token: JoinTokenRow, missing: &[u64], only: Option<u64>| {
            let queued =
                RepairRow { missing: missing.iter().copied().map(NodeId).collect(), since: SiteTime(0) };
            let view = BTreeMap::from([
                (key::placement(chunk.placement_group()), codec::encode(&held)),
                (key::repair(chunk), codec::encode(&queued)),
                (key::join_token(&[0; 32]), codec::encode(&token)),
            ]);
            search(&view, only.map(NodeId), |_| true).expect("readable").chunks
        };
        let open = JoinTokenRow { expires: SiteTime(1), used_by: None, replaces: Some(NodeId(1)) };
        assert_eq!(lost(open, &[3], Some(2)), 1);
        assert_eq!(lost(JoinTokenRow { expires: SiteTime(0), ..open }, &[3], Some(2)), 0);
        assert_eq!(lost(JoinTokenRow { used_by: Some(NodeId(4)), ..open }, &[3], Some(2)), 0);
        assert_eq!(lost(open, &[2, 3], Some(1)), 1, "its own token hides nothing");
        assert_eq!(lost(open, &[2, 3], None), 0, "not lost yet");
    }

    #[test]
    fn a_key_neither_steers_a_terminal_nor_passes_for_two() {
        let name = LostName { bucket: "b".into(), key: "\u{1b}[2J\n\", \"c".into(), upload: true };
        assert_eq!(name.to_string(), r#""b/\u{1b}[2J\n\", \"c" (open upload)"#);
    }
}
