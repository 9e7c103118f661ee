//! One piece of a read, from the nearest good copy. Never wrong bytes: a copy that fails its checksum or does not
//! authenticate is reported and another one is read (I4). So is another one if the first takes long.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use benteng_host::planted::{Bug, planted};
use benteng_host::{Buffer, probe, sleep, timeout};
use benteng_keys::{Opener, Piece};
use benteng_meta::ids::*;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::sync::SemaphorePermit;

use crate::copy::CopyError;
use crate::core::Core;
use crate::layout::{Layout, order_for_reading};
use crate::{Error, Result};

/// Pauses between rounds over all copies of a chunk that none of them could serve.
const PAUSES: [Duration; 2] = [Duration::from_millis(100), Duration::from_millis(400)];

/// One chunk's share of a read.
pub(crate) struct Want {
    pub(crate) opener: Arc<Opener>,
    pub(crate) chunk: ChunkId,
    pub(crate) piece: Piece,
}

/// A piece that has come.
pub(crate) enum Fetched {
    /// Authentic.
    Plain(Bytes),
    /// As it lies on this node's disk. It is opened when it is to be sent, so that the socket finds it in the processor's
    /// cache (decision 0076).
    Sealed(Buffer),
}

/// How this node's own copy is read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Own {
    /// Without its checksums: what authenticates needs none.
    Sealed,
    /// As any other, which finds out why it has not authenticated.
    Checked,
}

/// One piece from the nearest copy, for [`plain`].
///
/// Errors: `Unreadable`; the local state cannot be read.
pub(crate) async fn fetch(core: &Core, reader: Origin, want: &Want) -> Result<Fetched> {
    fetch_as(core, reader, want, Own::Sealed).await
}

/// The plain bytes of a piece; from a good copy, if the one that was `fetched` is none. Errors: as [`fetch`].
pub(crate) async fn plain(core: &Core, reader: Origin, want: &Want, mut fetched: Fetched) -> Result<Bytes> {
    loop {
        match fetched {
            Fetched::Plain(plain) => return Ok(plain),
            Fetched::Sealed(cipher) => {
                if let Ok(plain) = open(want, cipher) {
                    return Ok(plain);
                }
            }
        }
        // Boxed, so that the futures of good reads stay small.
        fetched = Box::pin(fetch_as(core, reader, want, Own::Checked)).await?;
    }
}

async fn fetch_as(core: &Core, reader: Origin, want: &Want, own: Own) -> Result<Fetched> {
    let mut said: VecDeque<String> = VecDeque::new();
    let mut gone = true;
    for pause in PAUSES.iter().map(Some).chain([None]) {
        // Asked anew in each round: the chunk may have moved.
        let view = core.group.local()?;
        let layout = Layout::of(&*view)?;
        let holders = layout.writable(&*view, want.chunk)?;
        drop(view);
        let holders = order_for_reading(holders, want.chunk, core.me, |node| core.reads_well(node));
        // A node that the group has left may still have what it had.
        let others = layout.nodes.keys().filter(|node| !holders.contains(node) && core.copies.up(**node));
        let nodes = holders.iter().chain(others).copied().collect();
        let (fetched, failures) = race(core, nodes, reader, want, own).await;
        for (node, e) in failures {
            if planted(Bug::DamageIsFinal) && e == CopyError::Damaged {
                return Err(Error::Unreadable { chunk: want.chunk, why: e.to_string() });
            }
            gone &= e == CopyError::Missing;
            if matches!(e, CopyError::Missing | CopyError::Damaged) && holders.contains(&node) {
                core.findings.add(node, want.chunk);
            }
            said.push_back(format!("node {node}: {e}"));
            if said.len() > 8 {
                said.pop_front();
            }
        }
        match (fetched, pause) {
            (Some(fetched), _) => return Ok(fetched),
            (None, Some(pause)) if !gone => sleep(&*core.host.clock, *pause).await,
            (None, _) => break,
        }
    }
    let why = if gone { "every node says that it is gone".to_owned() } else { Vec::from(said).join("; ") };
    if gone {
        probe("chunk_gone");
    }
    Err(Error::Unreadable { chunk: want.chunk, why })
}

/// Asks `nodes` in order, the next whenever one has failed or all take long. Returns the first good answer, and the bad
/// ones before it.
async fn race(
    core: &Core,
    nodes: Vec<NodeId>,
    reader: Origin,
    want: &Want,
    own: Own,
) -> (Option<Fetched>, Vec<(NodeId, CopyError)>) {
    let clock = &*core.host.clock;
    let ask = |node| async move { (node, fetch_from(core, node, reader, want, own).await) };
    let (began, mut unasked) = (clock.now(), nodes.iter());
    let (mut pending, mut failures) = (FuturesUnordered::new(), Vec::new());
    // Once it hedges: whom it had waited for.
    let (mut doubted, mut turn) = (None, None);
    loop {
        let asked = unasked.next().copied();
        pending.extend(asked.map(ask));
        let answer = tokio::select! {
            biased;
            answer = pending.next() => answer,
            () = time_to_hedge(core, asked == Some(core.me), &mut turn), if unasked.len() > 0 => {
                doubted = doubted.or(asked);
                continue;
            }
        };
        match answer {
            Some((winner, Ok(fetched))) => {
                core.slow_readers.kept_up(winner);
                if doubted == Some(winner) {
                    core.hedges.was_in_vain(began, clock.now());
                }
                for overtaken in nodes.iter().take_while(|node| **node != winner) {
                    if failures.iter().all(|(failed, _)| failed != overtaken) {
                        core.slow_readers.was_late(*overtaken, began, clock.now());
                    }
                }
                return (Some(fetched), failures);
            }
            Some((node, Err(e))) => failures.push((node, e)),
            None => return (None, failures),
        }
    }
}

/// Ends when a read may ask one more holder. `of_own_disk`: it has asked that last, where no deadline would end its wait.
async fn time_to_hedge<'a>(core: &'a Core, of_own_disk: bool, turn: &mut Option<SemaphorePermit<'a>>) {
    let (clock, limits) = (&*core.host.clock, &core.limits);
    sleep(clock, limits.read_hedge).await;
    if turn.is_none() && !planted(Bug::EveryReadHedges) {
        let most = if of_own_disk { limits.read_deadline } else { limits.queued_max };
        // Boxed, so that the futures of fast reads stay small.
        *turn = timeout(clock, most, Box::pin(core.hedges.turn(clock))).await.ok().flatten();
    }
    probe("read_hedged");
    metrics::counter!("benteng_objects_hedged_reads_total").increment(1);
}

async fn fetch_from(
    core: &Core,
    node: NodeId,
    reader: Origin,
    want: &Want,
    own: Own,
) -> std::result::Result<Fetched, CopyError> {
    let Want { chunk, piece, .. } = want;
    let frames = piece.frames.clone();
    if node == core.me && own == Own::Sealed {
        return core.copies.read_here(*chunk, frames, reader).await.map(Fetched::Sealed);
    }
    let cipher = core.copies.read(node, *chunk, frames, reader, core.limits.read_deadline).await?;
    open(want, cipher.into()).map(Fetched::Plain).map_err(|why| {
        probe("copy_did_not_authenticate");
        metrics::counter!("benteng_objects_copies_not_authentic_total").increment(1);
        tracing::error!(%chunk, node = node.0, error = %why, "a stored copy does not authenticate");
        CopyError::Damaged
    })
}

/// The plain bytes of a piece.
fn open(want: &Want, cipher: Buffer) -> std::result::Result<Bytes, String> {
    let Want { opener, piece, .. } = want;
    let plain = opener.open_frames(piece.sequence, piece.frames.start, cipher).map_err(|e| e.to_string())?;
    if plain.len() < piece.skip + piece.take {
        return Err("it is shorter than its object says".to_owned());
    }
    Ok(plain.slice(piece.skip..piece.skip + piece.take))
}
