//! Filling: this node stands in the target of placement groups that it does not hold yet. It
//! copies every chunk that rows name in them, then says so; the switch is the state's (O3).

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use benteng_host::planted::{Bug, planted};
use benteng_host::{KvView, rest};
use benteng_meta::ids::*;
use benteng_meta::{Command, query};
use futures::StreamExt;

use crate::core::Core;
use crate::heal::{Healed, Suspicion, heal};
use crate::layout::Layout;
use crate::rows::{self, Cursor};
use crate::seats::SEATS;
use crate::{Error, Result, repair};

/// Rows or chunks per look at the state.
const PAGE: usize = 256;
/// Chunks per batch.
const BATCH: usize = 32;
/// Chunks that may be put off before a round is given up.
const PUT_OFF_MAX: u64 = 100;

/// Groups that this node is to fill, with the sequence at which their move began.
fn to_fill(core: &Core, view: &dyn KvView) -> Result<BTreeMap<PlacementGroup, StateSeq>> {
    let me = core.me;
    let wants = |row: &benteng_meta::PlacementRow| {
        row.target.as_ref().is_some_and(|target| target.contains(&me))
            && !row.current.contains(&me)
            && !row.filled.contains(&me)
    };
    let rows = core.places.of(view)?;
    Ok(rows.iter().filter(|(_, row)| wants(row)).map(|(group, row)| (*group, row.since)).collect())
}

/// One round: all groups that wait for this node. Returns whether any did.
///
/// Errors: as reading and proposing; what was copied stays, so the next round is short.
pub(crate) async fn round(core: &Core) -> Result<bool> {
    let groups = to_fill(core, &*core.group.local()?)?;
    core.progress.filling.store(u64::try_from(groups.len()).unwrap_or(u64::MAX), Ordering::Relaxed);
    if groups.is_empty() {
        return Ok(false);
    }
    let to_fill = lacking(core, &groups).await?;
    core.progress.to_fill.store(to_fill, Ordering::Relaxed);
    tracing::info!(groups = groups.len(), chunks = to_fill, "filling placement groups");
    let mut cursor = Cursor::START;
    let mut sum = Sum::default();
    while cursor != Cursor::End {
        // Every row that was committed before the moves began is in each of these views, unless it
        // died since; what is committed later counts its copies against the target by itself (O2).
        for batch in page(core, &groups, &mut cursor).await?.chunks(BATCH) {
            let stuck = fill_batch(core, batch.to_vec(), &mut sum).await;
            // Nothing waits for a chunk that is here already.
            tokio::task::yield_now().await;
            if !stuck.is_empty() {
                // What no peer could give must stand in the repair queue before the switch is possible (O3). Not by way
                // of the findings: another loop may have taken it from there, and still be on its way.
                core.group.propose(Command::FoundMissing { node: core.me, chunks: stuck }, None).await?;
            }
            if sum.put_off > PUT_OFF_MAX && sum.put_off > sum.copied {
                tracing::warn!(
                    chunks = sum.put_off,
                    "filling waits: the holders are down, or this disk takes nothing"
                );
                return Ok(false);
            }
        }
    }
    let groups: Vec<(PlacementGroup, StateSeq)> = groups.into_iter().collect();
    tracing::info!(groups = groups.len(), chunks = sum.copied, "placement groups are filled");
    for some in groups.chunks(repair::groups_per_command(core)?) {
        core.group.propose(Command::Filled { node: core.me, groups: some.to_vec() }, None).await?;
    }
    core.progress.filling.store(0, Ordering::Relaxed);
    core.progress.to_fill.store(0, Ordering::Relaxed);
    Ok(true)
}

/// The chunks of these groups that the next page of rows names. Rests as long as it has read: requests and heartbeats
/// share this thread, and a site may have millions of rows (I7).
async fn page(
    core: &Core,
    groups: &BTreeMap<PlacementGroup, StateSeq>,
    cursor: &mut Cursor,
) -> Result<Vec<ChunkId>> {
    let began = core.host.clock.now();
    let (named, next) = rows::page(&*core.group.local()?, cursor, PAGE)?;
    *cursor = next;
    let chunks = named.into_iter().flat_map(rows::Named::chunks);
    let chunks = chunks.filter(|chunk| groups.contains_key(&chunk.placement_group())).collect();
    rest(&*core.host.clock, core.host.clock.now().since(began)).await;
    Ok(chunks)
}

/// Chunks of these groups that this node's store has not: what a round is to copy, for the estimate.
async fn lacking(core: &Core, groups: &BTreeMap<PlacementGroup, StateSeq>) -> Result<u64> {
    let mut cursor = Cursor::START;
    let mut lacking = 0;
    while cursor != Cursor::End {
        for chunk in page(core, groups, &mut cursor).await? {
            let here =
                core.copies.disk().stat(chunk).map_err(|e| Error::Unavailable { why: e.to_string() })?;
            lacking += u64::from(here.is_none());
        }
    }
    Ok(lacking)
}

/// Chunks of a round.
#[derive(Clone, Copy, Default)]
struct Sum {
    copied: u64,
    /// Not those that are lost: every round would end at them, and never copy what lies behind.
    put_off: u64,
}

/// Whether all holders are down, and one of them may come back: none that was replaced does.
fn awaits_a_holder(core: &Core, chunk: ChunkId) -> Result<bool> {
    let view = core.group.local()?;
    let members = Layout::of(&*view)?.nodes;
    let mut holders = query::placement(&*view, chunk.placement_group())?.current;
    holders.retain(|node| members.contains_key(node) || planted(Bug::ReplacedHoldersAwaited));
    Ok(!holders.is_empty() && !holders.iter().any(|node| core.copies.up(*node)))
}

/// Returns the chunks that are not here in the end, in order.
async fn fill_batch(core: &Core, batch: Vec<ChunkId>, sum: &mut Sum) -> Vec<ChunkId> {
    let work = |chunk| async move { (chunk, heal(core, chunk, Suspicion::None).await) };
    let mut done = futures::stream::iter(batch).map(work).buffer_unordered(SEATS);
    let mut stuck = Vec::new();
    while let Some((chunk, healed)) = done.next().await {
        match healed {
            Ok(Healed::Copied | Healed::Mended) => {
                core.progress.filled.fetch_add(1, Ordering::Relaxed);
                core.progress.copied(core.host.clock.now());
                let _ = core
                    .progress
                    .to_fill
                    .try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
                metrics::counter!("benteng_objects_chunks_filled_total").increment(1);
                sum.copied += 1;
            }
            Ok(Healed::Good | Healed::Unwanted) => {}
            Ok(why @ (Healed::Stuck | Healed::Nowhere)) => {
                let is_lost = matches!((why, awaits_a_holder(core, chunk)), (Healed::Nowhere, Ok(false)));
                sum.put_off += u64::from(!is_lost || planted(Bug::LossesEndTheFill));
                stuck.push(chunk);
            }
            Err(e) => {
                tracing::warn!(%chunk, error = %e, "a chunk cannot be filled now");
                sum.put_off += 1;
                stuck.push(chunk);
            }
        }
    }
    stuck.sort_unstable();
    stuck
}
