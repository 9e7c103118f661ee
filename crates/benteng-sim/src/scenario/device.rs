//! What a device does to bytes at rest, and no read through the page cache shows or gets past (I4).

use std::path::{Path, PathBuf};
use std::time::Duration;

use benteng_host::planted::Bug;

use super::Scenario;
use crate::disk::Decay;
use crate::plan::Plan;
use crate::stage::{Played, Stage, broken};

pub(super) const ALL: &[Scenario] = &[
    Scenario::new("i4_rot_beneath_the_page_cache", &[Bug::ScrubCached], |stage| {
        everywhere(stage, Decay::Beneath)
    })
    .with(scrubbing),
    Scenario::new("i4_sectors_that_cannot_be_read", &[Bug::UnreadableStays], |stage| {
        everywhere(stage, Decay::Unreadable)
    })
    .with(scrubbing),
    Scenario::new("i4_a_bad_sector_does_not_come_back", &[Bug::DamageRecycled], not_again).with(scrubbing),
    Scenario::new("i4_the_page_cache_mends_the_only_copy", &[Bug::ScrubCached], the_only_copy).with(alone),
];

fn scrubbing() -> Plan {
    Plan { scrub: Duration::from_secs(20), ..Plan::calm() }
}

fn alone() -> Plan {
    Plan { founders: 1, ..scrubbing() }
}

/// The fullest segment in a folder of a node, and where what was written to it ends.
fn segment(stage: &Stage, node: u64, folder: &str) -> Result<(PathBuf, u64), String> {
    let mut files = stage.machine(node)?.disk.written(Path::new(folder));
    files.retain(|(path, _)| path.extension().is_some_and(|end| end == "seg"));
    files.into_iter().max_by_key(|(_, end)| *end).ok_or_else(|| format!("{folder} has no segment"))
}

/// Lets a byte decay, and waits until the scrub has come upon it.
fn found(stage: &mut Stage, node: u64, (path, at): (PathBuf, u64), how: Decay, probe: &str) -> Played {
    let before = stage.count(probe);
    if !stage.machine(node)?.disk.decay(&path, at, how) {
        broken!("{} has no byte {at}", path.display());
    }
    stage.reaches(probe, before, 120)
}

/// A byte of the only chunk decays; the scrub finds it, and a good copy takes its place.
fn chunk_is_mended(stage: &mut Stage, node: u64, how: Decay) -> Played {
    let (path, end) = segment(stage, node, "/data/chunks")?;
    found(stage, node, (path, end - 40_000), how, "scrub_found_damage")?;
    stage.until("the damaged copy is made good", 60, |stage| {
        stage.node(node).is_ok_and(|node| node.store().quarantined().is_empty())
    })
}

/// A byte of the log decays, `at` where its segment ends; the scrub finds it, and that segment goes.
fn log_is_mended(stage: &mut Stage, node: u64, how: Decay, at: fn(u64) -> u64) -> Played {
    let (log, end) = segment(stage, node, "/data/raft")?;
    found(stage, node, (log, at(end)), how, "log_damage_found")?;
    stage.until("the damaged part of the log is purged", 30, |stage| {
        stage.node(node).is_ok_and(|node| node.group().status().log_damaged == 0)
    })
}

/// The page cache is lost: the node starts, and its own copy is good.
fn outlives_its_cache(stage: &mut Stage, node: u64) -> Played {
    stage.ms(500)?;
    stage.cut_power(node);
    stage.boot(node)?;
    stage.until("it serves again", 30, |stage| stage.site.node(node).is_some())?;
    stage.reads(node, "rusak", 700)?;
    if !stage.node(node)?.store().quarantined().is_empty() {
        broken!("I4: the device still holds the damage");
    }
    Ok(())
}

/// In a chunk, around the chunks, beside them and in the log of one node.
fn everywhere(stage: &mut Stage, how: Decay) -> Played {
    stage.put(1, "rusak", 700, 200_000)?;
    stage.converges()?;
    let (_, one, _) = stage.followers()?;
    let (first, _) = segment(stage, one, "/data/chunks")?;
    chunk_is_mended(stage, one, how)?;
    // What cannot be read has been met around the chunks as well, or will be.
    stage.machine(one)?.disk.decay(&first, 10, how);
    stage.reaches("chunk_segment_damage_found", 0, 120)?;
    stage.until("the damaged segment is cleaned", 120, |stage| {
        stage.node(one).is_ok_and(|node| node.store().segments_damaged() == 0)
    })?;
    for file in ["store", "watermark"] {
        found(stage, one, (Path::new("/data/chunks").join(file), 12), how, "chunk_store_mended_beside")?;
    }
    log_is_mended(stage, one, how, |_| 10)?;
    outlives_its_cache(stage, one)?;
    stage.converges()
}

/// A start reads the newest segment to the end of its file, and the header of each spare.
fn not_again(stage: &mut Stage) -> Played {
    stage.put(1, "rusak", 700, 200_000)?;
    (0..8).try_for_each(|n| stage.put(1, "kecil", n, 2_000))?;
    stage.converges()?;
    let (_, one, _) = stage.followers()?;
    // Far behind what the next life of that file would write over.
    log_is_mended(stage, one, Decay::Unreadable, |end| end - 1_000)?;
    stage.pass(Duration::from_secs(5))?;
    // The log begins another segment, in the file that came back last.
    stage.put(1, "kecil", 8, 100)?;
    log_is_mended(stage, one, Decay::Beneath, |_| 10)?;
    outlives_its_cache(stage, one)?;

    stage.pass(Duration::from_secs(5))?;
    stage.kill(one);
    let disk = &stage.machine(one)?.disk;
    let mut spares = disk.sizes();
    spares.retain(|(path, _)| path.extension().is_some_and(|end| end == "spare"));
    if spares.is_empty() || !spares.iter().all(|(path, _)| disk.decay(path, 10, Decay::Unreadable)) {
        broken!("there are no spares to decay");
    }
    stage.boot(one)?;
    stage.until("it serves without its spares", 30, |stage| stage.site.node(one).is_some())?;
    stage.converges()
}

/// No peer has the chunk, but memory still has.
fn the_only_copy(stage: &mut Stage) -> Played {
    stage.put(1, "rusak", 700, 200_000)?;
    chunk_is_mended(stage, 1, Decay::Beneath)?;
    outlives_its_cache(stage, 1)
}
