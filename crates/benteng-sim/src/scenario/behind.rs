//! Rules S4, S5, I7: a member that is far behind, while the site goes on writing.

use std::time::Duration;

use benteng_host::planted::Bug;

use super::Scenario;
use crate::plan::Plan;
use crate::stage::{Played, Stage, broken};

pub(super) const ALL: &[Scenario] = &[
    Scenario::new(
        "s4_a_snapshot_outlasts_the_log",
        &[Bug::PurgedBehindTransfer],
        a_snapshot_outlasts_the_log,
    )
    .with(short_log),
    Scenario::new(
        "s5_a_snapshot_outlasts_its_connections",
        &[Bug::TransferBeginsAnew],
        a_snapshot_outlasts_its_connections,
    )
    .with(short_log),
    Scenario::new(
        "s4_no_write_waits_for_who_is_down",
        &[Bug::FlushForEachOffer],
        no_write_waits_for_who_is_down,
    )
    .with(short_log),
    Scenario::new("s4_a_reboot_costs_no_snapshot", &[Bug::RebootCostsAState], a_reboot_costs_no_snapshot)
        .with(short_log),
    Scenario::new("s5_who_pulls_a_snapshot_is_called_behind", &[], who_pulls_is_called_behind)
        .with(short_log),
    Scenario::new("i7_a_disk_that_hangs_holds_no_log", &[], a_disk_that_hangs_holds_no_log).with(short_log),
];

fn short_log() -> Plan {
    Plan { log_keep: 10, tick: Duration::from_millis(5), ..Plan::calm() }
}

/// A follower is down while so many objects come, 60 to a page of a snapshot, and their entries go. Returns the leader,
/// and it.
fn left_behind(stage: &mut Stage, objects: u64) -> Result<(u64, u64), String> {
    let (leader, one, _) = stage.followers()?;
    stage.kill(one);
    let last = stage.node(leader)?.group().status().last_log;
    stage.put_many(leader, 0..objects, 8000)?;
    purges_beyond(stage, leader, last)?;
    Ok((leader, one))
}

fn purges_beyond(stage: &mut Stage, node: u64, log_index: u64) -> Played {
    let group = stage.node(node)?.group().clone();
    stage.until("I7: the log is purged", 40, |_| group.status().purged > log_index)
}

/// `node` boots, and takes most of a second for each page.
fn returns_slowly(stage: &mut Stage, node: u64) -> Played {
    let write = Duration::from_millis(800);
    stage.machine(node)?.kv.set_latency(write..=write, Plan::calm().kv_flush);
    let pages = stage.count("snapshot_page_installed");
    stage.boot(node)?;
    stage.reaches("snapshot_page_installed", pages, 30)
}

fn ends_well(stage: &mut Stage, node: u64) -> Played {
    let calm = Plan::calm();
    stage.machine(node)?.kv.set_latency(calm.kv_write, calm.kv_flush);
    stage.converges()
}

/// Else an operator who upgrades one node after the other stops the next one, and with it the site.
fn who_pulls_is_called_behind(stage: &mut Stage) -> Played {
    let (leader, one) = left_behind(stage, 360)?;
    let status = |stage: &mut Stage| {
        let objects = stage.node(leader)?.objects();
        stage.run(async move { objects.status().await.map_err(|e| e.to_string()) })?
    };
    returns_slowly(stage, one)?;
    let said = status(stage)?;
    let behind = said.nodes.iter().filter(|node| node.behind > 0).map(|node| node.node.0);
    if said.healthy || !behind.eq([one]) {
        broken!("node {one} pulls its state, and the site says {:?}", said.reasons);
    }
    ends_well(stage, one)?;
    // Followers hear of a commit after its client.
    stage.put(leader, "baru", 1, 20)?;
    match status(stage)? {
        said if said.healthy => Ok(()),
        said => broken!("all keep up, and the site says {:?}", said.reasons),
    }
}

/// More is written during a transfer than the log keeps: the next one would fare no better, nor any after it.
fn a_snapshot_outlasts_the_log(stage: &mut Stage) -> Played {
    let (leader, one) = left_behind(stage, 240)?;
    let before = stage.count("snapshot_switched");
    returns_slowly(stage, one)?;
    for value in 1000..1200 {
        stage.put(leader, "terus", value, 100)?;
        stage.ms(60)?;
    }
    ends_well(stage, one)?;
    match stage.count("snapshot_switched") - before {
        1 => Ok(()),
        n => broken!("S4: it took {n} snapshots to catch up"),
    }
}

/// The receiver pauses now and then, which costs it a connection; once it loses all of them.
fn a_snapshot_outlasts_its_connections(stage: &mut Stage) -> Played {
    let (_, one) = left_behind(stage, 360)?;
    let (pages, switched) = (stage.count("snapshot_page_installed"), stage.count("snapshot_switched"));
    returns_slowly(stage, one)?;
    stage.isolate(one);
    stage.ms(3000)?;
    stage.rejoin(one);
    let gate = stage.machine(one)?.gate.clone();
    while stage.count("snapshot_switched") == switched {
        let pulled = stage.count("snapshot_page_installed") - pages;
        if pulled > 7 || stage.sim.elapsed() > Duration::from_secs(120) {
            broken!("S5: {pulled} pages were pulled of a snapshot of 7, and it is not installed");
        }
        if stage.node(one)?.ready().is_ok() {
            broken!("a node says that it is ready while it pulls its state");
        }
        stage.ms(1500)?;
        gate.pause();
        stage.ms(1500)?;
        gate.resume();
    }
    ends_well(stage, one)
}

/// Raft asks for a snapshot five times a second while a member is down, and applies nothing until it has one.
fn no_write_waits_for_who_is_down(stage: &mut Stage) -> Played {
    let (leader, one) = left_behind(stage, 40)?;
    stage.ms(3000)?;
    let flush = Duration::from_secs(2);
    stage.machine(leader)?.kv.set_latency(Plan::calm().kv_write, flush..=flush);
    for value in 1000..1040 {
        stage.ms(300)?;
        let began = stage.sim.elapsed();
        stage.put(leader, "terus", value, 100)?;
        let took = stage.sim.elapsed() - began;
        if took > flush / 4 {
            broken!("S4: a write waited {took:?} for a flush that nobody needs");
        }
    }
    stage.boot(one)?;
    ends_well(stage, leader)
}

/// A follower's process lives, and no sync of its ends. Raft purges nothing that it is still sending.
fn a_disk_that_hangs_holds_no_log(stage: &mut Stage) -> Played {
    let (leader, one, _) = stage.followers()?;
    let (disk, day) = (stage.machine(one)?.disk.clone(), Duration::from_hours(24));
    disk.set_latency(Duration::ZERO..=Duration::ZERO, day..=day);
    let last = stage.node(leader)?.group().status().last_log;
    stage.put_many(leader, 0..600, 100)?;
    purges_beyond(stage, leader, last + 50)?;
    stage.cut_power(one);
    disk.set_latency(Duration::ZERO..=Duration::ZERO, Plan::calm().disk_sync);
    stage.boot(one)?;
    stage.converges()
}

/// Of a follower, and of the leader, at a site whose state would take long to send. Who stays away holds no log for ever.
fn a_reboot_costs_no_snapshot(stage: &mut Stage) -> Played {
    for node in stage.site.members() {
        stage.machine(node)?.kv.set_file_bytes(1 << 30);
    }
    let (leader, one, other) = stage.followers()?;
    for (rebooted, first) in [(one, 0), (leader, 100)] {
        let before = stage.count("snapshot_switched");
        stage.kill(rebooted);
        stage.ms(4000)?;
        stage.put_many(other, first..first + 100, 100)?;
        stage.ms(5000)?;
        stage.boot(rebooted)?;
        stage.converges()?;
        if stage.count("snapshot_switched") > before {
            broken!("S4: node {rebooted} was sent the whole state for a hundred entries");
        }
    }
    let (leader, one, _) = stage.followers()?;
    stage.kill(one);
    let last = stage.node(leader)?.group().status().last_log;
    stage.put_many(leader, 200..800, 100)?;
    purges_beyond(stage, leader, last)
}
