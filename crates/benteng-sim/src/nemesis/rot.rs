//! Bits that flip on the disks of one node: in its chunks, in rows of its state, and in segments of its log that are no longer
//! written to (the fault model leaves out what was written within the last 10 ms, J3).

use std::path::{Path, PathBuf};

use benteng_meta::ids::ChunkId;
use benteng_meta::query;
use benteng_objects::Node;
use rand::RngExt;

use crate::probes::Probes;
use crate::site::Site;
use crate::{SimDisk, SimRng};

/// Bits that flip in one run at most: each may cost a repair or a replacement.
const FLIPS_MAX: u32 = 6;
/// Flips in the log at most: the first that is met ends the node for good.
const LOG_FLIPS_MAX: u32 = 1;

/// Flips in rows of the state at most: each makes the node build it anew.
const ROW_FLIPS_MAX: u32 = 1;

/// Flips anywhere in what nobody reads any more.
const REST_FLIPS: u32 = 24;

/// The rot of one node.
pub(super) struct Rot {
    node: u64,
    flips: u32,
    log_flips: u32,
    row_flips: u32,
}

impl Rot {
    pub(super) fn of(node: u64) -> Rot {
        Rot { node, flips: 0, log_flips: 0, row_flips: 0 }
    }

    /// Flips a bit, if it is time for one; says where.
    pub(super) fn strike(&mut self, site: &Site, probes: &Probes, rng: &mut SimRng) -> Option<String> {
        let (node, machine) = (site.node(self.node)?, site.machine(self.node)?);
        if self.flips >= FLIPS_MAX || rng.random_bool(0.5) {
            return None;
        }
        if self.row_flips < ROW_FLIPS_MAX && rng.random_bool(0.15) {
            // A row of the state, wherever it lies: it cannot be opened any more (S6).
            let key = machine.kv.flip(rng, |key| key.first() == Some(&b's'))?;
            self.row_flips += 1;
            return Some(format!("{} row {key:02x?}", machine.name()));
        }
        let in_log = self.log_flips < LOG_FLIPS_MAX && rng.random_bool(0.3);
        let mut places = segments(&machine.disk, if in_log { "/data/raft" } else { "/data/chunks" });
        if in_log {
            // The newest is still written to.
            places.pop();
        }
        if !in_log && rng.random_bool(0.25) && !places.is_empty() {
            // The first record's header: chunks are most of the bytes, and what stands around them must be found, too.
            let (path, _) = &places[rng.random_range(0..places.len())];
            let at = HEADER + rng.random_range(0..64);
            probes.facts(|facts| facts.damaged(node.store().id().0.as_u128()));
            self.flips += 1;
            machine.disk.flip(path, at, 1 << rng.random_range(0..8));
            return Some(format!("{} byte {at}", path.display()));
        }
        let total: u64 = places.iter().map(|(_, end)| end - HEADER).sum();
        let (path, at) = nth_byte(&places, rng.random_range(0..total.max(1)))?;
        if in_log {
            self.log_flips += 1;
        } else {
            probes.facts(|facts| facts.damaged(node.store().id().0.as_u128()));
        }
        self.flips += 1;
        machine.disk.flip(path, at, 1 << rng.random_range(0..8));
        Some(format!("{} byte {at}", path.display()))
    }
}

/// Flips bits all over the chunks of `node`, and one in a chunk that is in use.
pub(super) fn at_rest(site: &Site, node: u64, probes: &Probes, rng: &mut SimRng) -> Option<String> {
    let (node, machine) = (site.node(node)?, site.machine(node)?);
    let segments = segments(&machine.disk, "/data/chunks");
    let total: u64 = segments.iter().map(|(_, end)| end - HEADER).sum();
    if total == 0 {
        return None;
    }
    probes.facts(|facts| facts.damaged(node.store().id().0.as_u128()));
    for _ in 0..REST_FLIPS {
        if let Some((path, at)) = nth_byte(&segments, rng.random_range(0..total)) {
            machine.disk.flip(path, at, 1 << rng.random_range(0..8));
        }
    }
    // Nearly all bytes are dead by now: by chance alone, a hundred seeds may hit none that is not.
    if let Some((chunk, len)) = largest_named(&node) {
        for (path, end) in &segments {
            // Its id is in the tag of its record, just before its bytes.
            let within = machine.disk.find(path, &chunk.to_bytes()).map(|tag| tag + u64::from(len) / 2);
            if let Some(at) = within.filter(|at| at < end) {
                machine.disk.flip(path, at, 1 << rng.random_range(0..8));
            }
        }
    }
    Some(format!("{} {REST_FLIPS} times at rest", machine.name()))
}

/// Of the chunks on `node` that a live row names; with its bytes.
fn largest_named(node: &Node) -> Option<(ChunkId, u32)> {
    let view = node.group().local().ok()?;
    let is_named =
        |id: &ChunkId| matches!(query::names_attempt(&*view, id.blob, id.part, id.attempt), Ok(true));
    let chunks = node.store().list(None, usize::MAX).ok()?.into_iter();
    chunks.filter(|(id, _)| is_named(id)).map(|(id, chunk)| (id, chunk.len)).max_by_key(|(_, len)| *len)
}

/// Headers of segments are a page each: bytes rot, not files.
const HEADER: u64 = 4096;

/// Segments below `dir` that hold more than their header, with their ends.
fn segments(disk: &SimDisk, dir: &str) -> Vec<(PathBuf, u64)> {
    let mut segments = disk.written(Path::new(dir));
    segments.retain(|(path, end)| *end > HEADER && path.extension().is_some_and(|end| end == "seg"));
    segments
}

/// The `n`-th byte of all segments together, headers left out.
fn nth_byte(segments: &[(PathBuf, u64)], mut n: u64) -> Option<(&Path, u64)> {
    for (path, end) in segments {
        let len = end - HEADER;
        if n < len {
            return Some((path, HEADER + n));
        }
        n -= len;
    }
    None
}
