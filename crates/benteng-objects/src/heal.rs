//! Makes this node's copy of a chunk good: verbatim from a peer, only what is authentic by its
//! checksums (I4). Repair and filling stand on it.

use std::time::Duration;

use benteng_host::probe;
use benteng_keys::CHUNK_PLAIN;
use benteng_meta::ids::*;

use crate::copy::CopyError;
use crate::core::Core;
use crate::layout::Layout;
use crate::{authentic, seats};

/// How long a whole chunk is waited for from a peer that sends nothing else.
const FETCH: Duration = Duration::from_secs(10);

/// What became of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Healed {
    /// It was here and good.
    Good,
    /// It was copied.
    Copied,
    /// It was copied, and took the place of a damaged one.
    Mended,
    /// Nothing names the chunk any more, or it belongs elsewhere by now.
    Unwanted,
    /// A peer that may have it has failed.
    Stuck,
    /// All peers that are up say that they have no good copy.
    Nowhere,
}

/// How much is known against the copy here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Suspicion {
    /// Nothing: being here is enough.
    None,
    /// Somebody found it wrong: it is read again and held against a peer's.
    Wrong,
}

/// Makes the copy of `chunk` on this node good.
///
/// Errors: the disk's.
pub(crate) async fn heal(core: &Core, chunk: ChunkId, suspicion: Suspicion) -> Result<Healed, CopyError> {
    if wanted(core, chunk)? != Wanted::Here {
        return Ok(Healed::Unwanted);
    }
    let failed = |e: crate::Error| CopyError::Failed(e.to_string());
    // Died meanwhile, or its key did: then nobody wants it.
    let Some(judge) = authentic::judge(core, chunk).await.map_err(failed)? else {
        return Ok(Healed::Unwanted);
    };
    let seated = seats::take(core, judge.plain_bytes(chunk)).await?;
    let disk = core.copies.disk();
    if is_good_here(core, chunk, &judge, suspicion).await? {
        return Ok(Healed::Good);
    }
    let damaged = disk.is_quarantined(chunk)?;
    let mut in_vain = Healed::Nowhere;
    // Last, its own: the page cache may have what the device has lost, or the device gives it after all.
    for node in sources(core, chunk)?.into_iter().chain(damaged.then_some(core.me)) {
        let began = core.host.clock.now();
        let theirs = match core.copies.fetch(node, chunk, FETCH).await {
            Ok(theirs) => theirs,
            Err(e) => {
                if core.host.clock.now().since(began) > core.limits.read_deadline {
                    core.slow_readers.was_late(node, began, core.host.clock.now());
                }
                tracing::debug!(%chunk, node = node.0, error = %e, "a peer has no good copy either");
                if !matches!(e, CopyError::Missing | CopyError::Damaged) {
                    in_vain = Healed::Stuck;
                }
                continue;
            }
        };
        if !judge.is_authentic(core, &theirs).await? {
            probe("peer_copy_did_not_authenticate");
            not_authentic(chunk, node);
            core.findings.add(node, chunk);
            continue;
        }
        let bytes = theirs.bytes.len();
        disk.append(theirs).await?;
        seated.leave(bytes).await;
        // Died meanwhile: the removal of the dead may have passed already, so it is taken back here.
        if wanted(core, chunk)? == Wanted::Nowhere {
            probe("healed_in_vain");
            disk.remove(vec![chunk]).await?;
            return Ok(Healed::Unwanted);
        }
        if damaged {
            core.scrubbing.mended();
            return Ok(Healed::Mended);
        }
        return Ok(Healed::Copied);
    }
    Ok(in_vain)
}

/// Makes a damaged copy good that no live row names, and that the repair queue therefore does not take. It may not go
/// before its time (I8), and until then it would keep its segment on a failing stretch of the device.
///
/// Errors: the disk's.
pub(crate) async fn restore_unnamed(core: &Core, chunk: ChunkId) -> Result<(), CopyError> {
    if wanted(core, chunk)? != Wanted::Nowhere {
        return Ok(());
    }
    // No row says how large it is.
    let seated = seats::take(core, CHUNK_PLAIN).await?;
    for node in sources(core, chunk)? {
        // Peers remove at times of their own.
        let Ok(theirs) = core.copies.fetch(node, chunk, FETCH).await else { continue };
        let bytes = theirs.bytes.len();
        if core.copies.disk().restore(theirs).await? {
            core.scrubbing.mended();
            seated.leave(bytes).await;
            break;
        }
    }
    Ok(())
}

/// Whether the copy here may stay. One that was found wrong is read again and must authenticate: good
/// checksums prove only that it is what was written here. A wrong one is kept apart.
async fn is_good_here(
    core: &Core,
    chunk: ChunkId,
    judge: &authentic::Judge,
    suspicion: Suspicion,
) -> Result<bool, CopyError> {
    // What counts as being here is not given up to others at the same time.
    let _stays = core.strays.hold().await;
    let disk = core.copies.disk();
    if disk.stat(chunk)?.is_none() {
        return Ok(false);
    }
    match suspicion {
        Suspicion::None => Ok(true),
        Suspicion::Wrong => match disk.fetch(chunk).await {
            Ok(own) if judge.is_authentic(core, &own).await? => Ok(true),
            Ok(_) => {
                probe("own_copy_did_not_authenticate");
                not_authentic(chunk, core.me);
                disk.doubt(chunk).await?;
                Ok(false)
            }
            // Reading it has quarantined it.
            Err(_) => Ok(false),
        },
    }
}

fn not_authentic(chunk: ChunkId, node: NodeId) {
    metrics::counter!("benteng_objects_copies_not_authentic_total").increment(1);
    tracing::error!(%chunk, node = node.0, "a stored copy with good checksums does not authenticate");
}

/// Who wants a chunk.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted {
    /// A live row names it and this node is to hold it.
    Here,
    /// A live row names it; others hold it.
    Elsewhere,
    /// No live row names it, and none will again.
    Nowhere,
}

fn wanted(core: &Core, chunk: ChunkId) -> Result<Wanted, CopyError> {
    let failed = |e: &dyn std::fmt::Display| CopyError::Failed(e.to_string());
    let view = core.group.local().map_err(|e| failed(&e))?;
    let named = benteng_meta::query::names_attempt(&*view, chunk.blob, chunk.part, chunk.attempt);
    if !named.map_err(|e| failed(&e))? {
        return Ok(Wanted::Nowhere);
    }
    let layout = Layout::of(&*view).map_err(|e| failed(&e))?;
    let holders = layout.writable(&*view, chunk).map_err(|e| failed(&e))?;
    Ok(if holders.contains(&core.me) { Wanted::Here } else { Wanted::Elsewhere })
}

/// Damaged copies that are looked at by their rows; of more than these all are taken for wanted.
const LOOK_MAX: usize = 1000;

/// The damaged copies on this node that are to be made good. With one that no live row names the site lacks
/// nothing: see [`restore_unnamed`].
pub(crate) fn to_mend(core: &Core) -> Vec<ChunkId> {
    let mut damaged = core.copies.disk().quarantined();
    let mut looked = 0;
    damaged.retain(|chunk| {
        looked += 1;
        // What cannot be told is said.
        looked > LOOK_MAX || wanted(core, *chunk).map_or(true, |wanted| wanted == Wanted::Here)
    });
    damaged
}

/// Peers that may have a copy: holders first, then whoever else is up, stragglers last.
fn sources(core: &Core, chunk: ChunkId) -> Result<Vec<NodeId>, CopyError> {
    let failed = |e: &dyn std::fmt::Display| CopyError::Failed(e.to_string());
    let view = core.group.local().map_err(|e| failed(&e))?;
    let layout = Layout::of(&*view).map_err(|e| failed(&e))?;
    let mut nodes = layout.writable(&*view, chunk).map_err(|e| failed(&e))?;
    let others: Vec<NodeId> = layout.nodes.keys().copied().filter(|node| !nodes.contains(node)).collect();
    nodes.extend(others);
    nodes.retain(|node| *node != core.me && core.copies.up(*node));
    nodes.sort_by_cached_key(|node| !core.reads_well(*node));
    Ok(nodes)
}
