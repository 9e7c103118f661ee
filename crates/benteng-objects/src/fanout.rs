//! One sealed chunk to all the nodes that are to hold it, in parallel. Durable copies are
//! counted, never assumed: below the minimum nothing is acknowledged (I1).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use benteng_host::planted::{Bug, planted};
use benteng_host::{Mono, probe, sleep};
use benteng_meta::ids::*;
use futures::StreamExt;
use futures::stream::FuturesUnordered;

use crate::copy::{Chunk, CopyError};
use crate::core::Core;
use crate::layout::Layout;
use crate::{Error, Result};

/// Pause before a copy that failed is tried again, as long as the minimum is not reached.
const RETRY: Duration = Duration::from_millis(100);
/// Without the minimum for so long, those that were passed over are asked after all.
const RESERVE_AFTER: Duration = Duration::from_secs(1);

/// Durable copies of one chunk: on which node, on which disks.
pub(crate) type Durable = BTreeMap<NodeId, StoreId>;

/// Writes `chunk` to the nodes of its placement group that do not hold it yet.
///
/// Takes what is durable already, returns that and what was added. Complete when all copies
/// are durable; with the minimum at [`hedge`], or at once if the rest is known to be down or to straggle.
/// Errors: `Full`, `Unavailable` if the minimum is not reached within the deadline, or its [`extension`].
/// Cancellation: copies may exist.
pub(crate) async fn fan_out(core: &Core, chunk: &Chunk, mut durable: Durable) -> Result<Durable> {
    let clock = &*core.host.clock;
    let began = clock.now();
    let mut deadline = began + core.limits.copy_deadline;
    let mut said: BTreeMap<NodeId, CopyError> = BTreeMap::new();
    loop {
        // Asked anew in each round: the placement may have moved under a slow write.
        let view = core.group.local()?;
        let layout = Layout::of(&*view)?;
        let wanted: BTreeSet<NodeId> = layout.writable(&*view, chunk.id)?.into_iter().collect();
        drop(view);
        let held = |durable: &Durable| durable.keys().filter(|node| wanted.contains(node)).count();
        let lacking = wanted.iter().copied().filter(|node| !durable.contains_key(node));
        let takes = |node: &NodeId| core.copies.takes(*node) && core.slow_writers.admit(*node, clock.now());
        let (mut asked, mut reserve): (Vec<NodeId>, Vec<NodeId>) = lacking.partition(takes);
        let gateways = layout.nodes.len();
        let put = |node| async move { (node, core.copies.put(node, gateways, chunk.clone()).await) };
        let mut pending: FuturesUnordered<_> = asked.iter().copied().map(put).collect();
        let (mut hedged_at, mut overdue) = (None, false);
        loop {
            let mut until = deadline;
            if held(&durable) >= layout.copies_min {
                until = *hedged_at.get_or_insert_with(|| if overdue { began } else { hedge(core, began) });
            } else if overdue || held(&durable) + asked.len() < layout.copies_min {
                pending.extend(reserve.iter().copied().map(put));
                asked.append(&mut reserve);
            } else if !reserve.is_empty() {
                until = began + RESERVE_AFTER;
            }
            let (node, result) = tokio::select! {
                biased;
                next = pending.next() => if let Some(done) = next { done } else { break },
                () = clock.sleep_until(until.min(deadline)) => {
                    if until >= deadline && let Some(later) = extension(core, &asked, began) {
                        deadline = later;
                        continue;
                    }
                    if hedged_at.is_some() || until >= deadline {
                        break;
                    }
                    overdue = true;
                    continue;
                }
            };
            asked.retain(|other| *other != node);
            match result {
                Ok(store) => {
                    core.slow_writers.kept_up(node);
                    durable.insert(node, store);
                }
                Err(CopyError::Superseded) => {
                    let why = "this gateway was started again elsewhere".to_owned();
                    return Err(Error::Unavailable { why });
                }
                Err(e) => drop(said.insert(node, e)),
            }
        }
        if hedged_at.is_some() {
            leave_behind(core, &asked, began);
            return Ok(durable);
        }
        if clock.now() + RETRY >= deadline {
            let silent = format!("no answer for {:.1?}; look at its disk and link", clock.now().since(began));
            for node in asked {
                said.entry(node).or_insert_with(|| CopyError::Failed(silent.clone()));
            }
            return Err(too_few(chunk.id, held(&durable), layout.copies_min, &said));
        }
        sleep(clock, RETRY).await;
    }
}

/// A later deadline, while one of `asked` gets on with this chunk or those ahead. Else, once the queue is longer than
/// the deadline, every chunk is given up just as it is sent (decision 0055).
fn extension(core: &Core, asked: &[NodeId], began: Mono) -> Option<Mono> {
    let last = asked.iter().filter_map(|node| core.copies.last_progress(*node)).max()?;
    let later = (last + core.limits.copy_deadline).min(began + core.limits.queued_max);
    (later > core.host.clock.now() && !planted(Bug::QueuedIsLate)).then_some(later)
}

/// Until when the last copies are waited for, now that the minimum is durable: as long again as that took. Where all are
/// slow the site is overloaded, and to leave copies to repair would only add to its work (decision 0034).
fn hedge(core: &Core, began: Mono) -> Mono {
    let took =
        if planted(Bug::HedgedUnderLoad) { Duration::ZERO } else { core.host.clock.now().since(began) };
    began + core.limits.hedge.max(2 * took)
}

fn leave_behind(core: &Core, late: &[NodeId], began: Mono) {
    if !late.is_empty() {
        probe("hedge_won");
        metrics::counter!("benteng_objects_hedged_writes_total").increment(1);
    }
    late.iter().for_each(|node| core.slow_writers.was_late(*node, began, core.host.clock.now()));
}

fn too_few(chunk: ChunkId, held: usize, wanted: usize, said: &BTreeMap<NodeId, CopyError>) -> Error {
    metrics::counter!("benteng_objects_copies_too_few_total").increment(1);
    if said.values().any(|e| *e == CopyError::Full) {
        return Error::Full;
    }
    let each: Vec<String> = said.iter().map(|(node, e)| format!("node {node}: {e}")).collect();
    let why = format!("chunk {chunk} reached {held} of {wanted} needed copies ({})", each.join("; "));
    Error::Unavailable { why }
}
