//! Decision 0034: a node lives and answers, but its disk is slow, or hangs. Decision 0055: it is far away.

use std::ops::Range;
use std::time::Duration;

use benteng_host::planted::Bug;

use super::Scenario;
use crate::door::{Ask, Say};
use crate::plan::Plan;
use crate::site::name;
use crate::stage::{Played, Stage, broken};

pub(super) const ALL: &[Scenario] = &[
    Scenario::new("s2_the_leaders_disk_hangs", &[Bug::HungLeaderStays], the_leaders_disk_hangs)
        .with(Plan::coarse),
    Scenario::new("s2_the_leaders_disk_limps", &[], the_leaders_disk_limps).with(Plan::coarse),
    Scenario::new("i7_a_disk_hangs_for_minutes", &[Bug::HeartbeatsPileUp], a_disk_hangs_for_minutes)
        .with(Plan::coarse),
    Scenario::new("i7_a_holder_limps", &[Bug::StragglersAwaited], a_holder_limps).with(Plan::coarse),
    Scenario::new("i7_no_read_of_a_disk_ends", &[], no_read_of_a_disk_ends).with(Plan::coarse),
    Scenario::new("i1_a_straggler_stands_in", &[], a_straggler_stands_in).with(Plan::coarse),
    Scenario::new("i1_all_disks_are_slow", &[Bug::HedgedUnderLoad], all_disks_are_slow).with(Plan::coarse),
    Scenario::new("s1_slow_disks_elect", &[], slow_disks_elect).with(Plan::coarse),
    Scenario::new("s1_far_nodes_write_and_elect", &[], far_nodes_write_and_elect).with(Plan::coarse),
    Scenario::new("s1_ways_outlast_a_heartbeat", &[Bug::DialledInVain], ways_outlast_a_heartbeat)
        .with(Plan::coarse),
    Scenario::new("s1_far_and_slow", &[], far_and_slow).with(Plan::coarse),
    Scenario::new("s1_queues_fill", &[Bug::HeartbeatHurried, Bug::HasteDropsLink], queues_fill)
        .with(Plan::coarse),
    Scenario::new("i7_chunks_queue_for_thin_links", &[Bug::QueuedIsLate], chunks_queue_for_thin_links)
        .with(Plan::coarse),
    Scenario::new("i7_a_chunk_outlasts_a_ping", &[Bug::LongFrameIsSilence], a_chunk_outlasts_a_ping)
        .with(Plan::coarse),
    Scenario::new("i7_a_chunk_outlasts_its_deadline", &[Bug::ArrivingIsLate], a_chunk_outlasts_its_deadline)
        .with(Plan::coarse),
    Scenario::new("i1_small_chunks_heal_together", &[], small_chunks_heal_together).with(Plan::coarse),
    Scenario::new("i7_gateways_share_a_backlog", &[Bug::HolderFlooded], gateways_share_a_backlog)
        .with(short_backlog),
    Scenario::new("i7_what_was_given_up_piles_up", &[Bug::BacklogUnbounded], what_was_given_up_piles_up)
        .with(short_backlog),
];

/// Too large to ride in a command.
const BYTES: usize = 9000;

fn syncs_take(stage: &Stage, node: u64, ms: u64) -> Played {
    let sync = Duration::from_millis(ms);
    stage.machine(node)?.disk.set_latency(Duration::ZERO..=Duration::ZERO, sync..=sync);
    Ok(())
}

/// Writes one after the other, each at its first try. Returns how many took a quarter of a second or more.
fn slow_writes(stage: &mut Stage, node: u64, numbers: Range<u64>) -> Result<usize, String> {
    slow(stage, numbers, |stage, n| stage.put_many(node, n..n + 1, BYTES))
}

fn slow(
    stage: &mut Stage,
    numbers: Range<u64>,
    ask: impl Fn(&mut Stage, u64) -> Played,
) -> Result<usize, String> {
    let mut slow = 0;
    for n in numbers {
        let began = stage.sim.elapsed();
        ask(stage, n)?;
        slow += usize::from(stage.sim.elapsed() - began >= Duration::from_millis(250));
    }
    Ok(slow)
}

/// No write through another node fails, everybody is told, and the node comes back with its disk.
fn the_leaders_disk_hangs(stage: &mut Stage) -> Played {
    let (leader, one, _) = stage.followers()?;
    stage.machine(leader)?.disk.stall(Duration::from_secs(14));
    slow_writes(stage, one, 0..5)?;
    let hung = stage.node(leader)?;
    stage.ms(4000)?;
    match hung.ready() {
        Err(e) if e.to_string().contains("hangs") => {}
        other => broken!("a node whose disk hangs says {other:?}"),
    }
    status_names(stage, one, leader)?;
    stage.until("the node serves again", 20, |_| hung.ready().is_ok())?;
    stage.reads(leader, "banyak-0", 0)?;
    stage.converges()
}

fn status_names(stage: &mut Stage, asked: u64, hung: u64) -> Played {
    let objects = stage.node(asked)?.objects();
    let status = stage.run(async move { objects.status().await.map_err(|e| e.to_string()) })??;
    if !status.reasons.iter().any(|why| why.contains(&format!("the disk of node {hung} hangs"))) {
        broken!("the status says {:?}", status.reasons);
    }
    Ok(())
}

/// For more heartbeats than a connection has places. Those of a new leader wait for the disk, which must store its vote.
fn a_disk_hangs_for_minutes(stage: &mut Stage) -> Played {
    let (leader, one, other) = stage.followers()?;
    stage.machine(one)?.disk.stall(Duration::from_secs(560));
    stage.put(leader, "macet", 1, 100)?;
    stage.make_leader(other)?;
    stage.ms(550_000)?;
    status_names(stage, other, one)?;
    let hung = stage.node(one)?;
    stage.until("the node serves again", 30, |_| hung.ready().is_ok())?;
    stage.converges()
}

fn the_leaders_disk_limps(stage: &mut Stage) -> Played {
    let (leader, one, _) = stage.followers()?;
    syncs_take(stage, leader, 1000)?;
    let slow = slow(stage, 0..40, |stage, n| stage.put(one, "terus", n, 100))?;
    if slow > 15 {
        broken!("S2: {slow} of 40 writes waited for the leader's disk");
    }
    syncs_take(stage, leader, 1)?;
    stage.converges()
}

/// Few writes wait for it; it gets what it has missed, and new chunks again once it keeps up.
fn a_holder_limps(stage: &mut Stage) -> Played {
    let (leader, one, _) = stage.followers()?;
    syncs_take(stage, one, 900)?;
    let slow = slow_writes(stage, leader, 0..50)?;
    if slow > 10 {
        broken!("I7: {slow} of 50 writes waited for a holder that limps");
    }
    syncs_take(stage, one, 1)?;
    stage.ms(3000)?;
    stage.converges()?;
    writes_have_all_copies(stage, leader, 50..55)
}

fn writes_have_all_copies(stage: &mut Stage, leader: u64, numbers: Range<u64>) -> Played {
    for n in numbers {
        stage.put_many(leader, n..n + 1, BYTES)?;
        if chunks_short(stage, leader)? > 0 {
            broken!("I1: write {n} has left a holder behind that is about as fast as the others");
        }
    }
    Ok(())
}

/// A gateway reads from its peers then, and soon asks them first.
fn no_read_of_a_disk_ends(stage: &mut Stage) -> Played {
    let (leader, one, _) = stage.followers()?;
    stage.put(leader, "dibaca", 700, BYTES)?;
    let day = Duration::from_hours(24);
    stage.machine(one)?.disk.set_read_latency(day..=day);
    let slow = slow(stage, 0..30, |stage, _| stage.reads(one, "dibaca", 700))?;
    if !(1..=5).contains(&slow) {
        broken!("I7: {slow} of 30 reads waited for a disk that hangs");
    }
    Ok(())
}

/// One holder is passed over, though it has just recovered, when the disk of another begins to hang.
fn a_straggler_stands_in(stage: &mut Stage) -> Played {
    let (leader, one, other) = stage.followers()?;
    syncs_take(stage, one, 400)?;
    let passed = stage.count("straggler_passed_over");
    slow_writes(stage, leader, 0..7)?;
    stage.reaches("straggler_passed_over", passed, 1)?;
    syncs_take(stage, one, 1)?;
    stage.machine(other)?.disk.stall(Duration::from_secs(7));
    slow_writes(stage, leader, 7..8)?;
    stage.converges()
}

/// Overload. To leave the last copy to repair would only add work, and another leader would do no better.
fn all_disks_are_slow(stage: &mut Stage) -> Played {
    let (leader, one, other) = stage.followers()?;
    for (node, ms) in [(leader, 700), (one, 600), (other, 650)] {
        syncs_take(stage, node, ms)?;
    }
    let before = stage.count("rpc_link_dropped");
    writes_have_all_copies(stage, leader, 0..8)?;
    let dropped = stage.count("rpc_link_dropped") - before;
    if dropped > 0 {
        broken!("I1: {dropped} connections were dropped, and their peers held for down, for a slow disk");
    }
    if stage.count("slow_leader_resigns") > 0 {
        broken!("S2: a leader has resigned that is about as fast as the others");
    }
    Ok(())
}

/// The slowest syncs that `docs/operations.md` allows.
fn slow_disks_elect(stage: &mut Stage) -> Played {
    (1..=3).try_for_each(|node| syncs_take(stage, node, 250))?;
    outlives_its_leader(stage)
}

/// That one round trip holds says nothing of shorter ones: a dial may just fit into a deadline.
fn far_nodes_write_and_elect(stage: &mut Stage) -> Played {
    serves_at_each(stage, &[30, 50, 70, 100, 120, 140])
}

fn ways_outlast_a_heartbeat(stage: &mut Stage) -> Played {
    serves_at_each(stage, &[200, 260, 330, 400])
}

fn far_and_slow(stage: &mut Stage) -> Played {
    (1..=3).try_for_each(|node| syncs_take(stage, node, 250))?;
    serves_at(stage, 120)
}

/// Somebody else's download fills the routers' queues, under a site that has nothing to write for a while.
fn queues_fill(stage: &mut Stage) -> Played {
    let (leader, one, _) = stage.followers()?;
    stage.put(one, "kunci", 700, BYTES)?;
    let before = stage.count("rpc_link_dropped");
    round_trips_take(stage, 400);
    // While they fill nothing arrives, for longer than the leader waits for one vote.
    stage.ms(20)?;
    stage.reads(leader, "kunci", 700)?;
    if stage.count("rpc_link_dropped") > before {
        broken!("S1: a connection was dropped while the queues filled");
    }
    stays_calm(stage)?;
    stage.put_many(one, 0..4, BYTES)
}

fn round_trips_take(stage: &Stage, ms: u64) {
    for (one, other) in [(1, 2), (1, 3), (2, 3)] {
        stage.sim.set_link_latency(name(one), name(other), Duration::from_millis(ms / 2));
    }
}

fn serves_at_each(stage: &mut Stage, round_trips_ms: &[u64]) -> Played {
    round_trips_ms
        .iter()
        .try_for_each(|ms| serves_at(stage, *ms).map_err(|why| format!("at round trips of {ms} ms: {why}")))
}

fn serves_at(stage: &mut Stage, round_trip_ms: u64) -> Played {
    round_trips_take(stage, round_trip_ms);
    // Everybody must dial anew.
    stage.cut_all_power()?;
    let began = stage.sim.elapsed();
    // Replicas that had flushed everything are alike before anybody leads.
    let is_ready = |stage: &Stage, node| stage.site.node(node).is_some_and(|node| node.ready().is_ok());
    stage.until("all nodes are ready", 60, |stage| (1..=3).all(|node| is_ready(stage, node)))?;
    stage.converges()?;
    if stage.sim.elapsed().saturating_sub(began) > Duration::from_mins(1) {
        broken!("the site is not ready and whole within a minute of its power cut");
    }
    outlives_its_leader(stage)?;
    stays_calm(stage)
}

/// No election, and no connection is dropped.
fn stays_calm(stage: &mut Stage) -> Played {
    stage.converges()?;
    // Those to a process that has died are gone by then.
    stage.ms(3000)?;
    let leader = stage.leader()?;
    let group = stage.node(leader)?.group().clone();
    let before = (group.status().term, stage.count("rpc_link_dropped"));
    stage.ms(15_000)?;
    stage.reads(leader, "kunci", 700)?;
    let after = (group.status().term, stage.count("rpc_link_dropped"));
    if after != before {
        broken!("term and dropped connections of a calm site went from {before:?} to {after:?}");
    }
    Ok(())
}

fn outlives_its_leader(stage: &mut Stage) -> Played {
    // Until heartbeats alone keep it in office.
    stage.ms(3000)?;
    let (leader, one, other) = stage.followers()?;
    stage.put_many(one, 0..1, BYTES)?;
    stage.cut_power(leader);
    stage.leader()?;
    stage.put(one, "kunci", 700, BYTES)?;
    stage.reads(other, "kunci", 700)?;
    let group = stage.node(one)?.group().clone();
    let term = group.status().term;
    stage.ms(15_000)?;
    if group.status().term != term {
        broken!("the two that are left went from term {term} to {}", group.status().term);
    }
    stage.boot(leader)
}

/// Each at its first try, through a gateway that sends 100 kB a second to each peer.
fn thin_writes(stage: &mut Stage, count: u64, bytes: usize) -> Played {
    let (_, one, _) = stage.followers()?;
    stage.machine(one)?.net.set_rate(100_000);
    stage.put_many(one, 0..count, bytes)?;
    stage.converges()
}

/// The last waits for 8 s.
fn chunks_queue_for_thin_links(stage: &mut Stage) -> Played {
    thin_writes(stage, 16, 50_000)
}

fn a_chunk_outlasts_a_ping(stage: &mut Stage) -> Played {
    thin_writes(stage, 1, 440_000)
}

fn a_chunk_outlasts_its_deadline(stage: &mut Stage) -> Played {
    thin_writes(stage, 1, 750_000)
}

/// Found by `tools/nemesis outage`: four chunks shared a sync, however small. So these would take 12.8 s at least.
fn small_chunks_heal_together(stage: &mut Stage) -> Played {
    let (leader, one, _) = stage.followers()?;
    stage.isolate(one);
    stage.put_many(leader, 0..256, BYTES)?;
    syncs_take(stage, one, 200)?;
    stage.rejoin(one);
    stage.until("no chunk lacks a copy", 10, |stage| chunks_short(stage, leader) == Ok(0))?;
    stage.converges()
}

/// Of sixteen chunks, as a real one is (decision 0061).
fn short_backlog() -> Plan {
    Plan { backlog_bytes: 16 * (BYTES + benteng_keys::TAG), ..Plan::coarse() }
}

/// Writes all at once, through `gateways` in turn, each at its first try.
fn write_through(stage: &mut Stage, gateways: &[u64], numbers: Range<u64>) -> Played {
    let put =
        |n| Ask::Put { key: format!("banyak-{n}"), value: n, len: BYTES, create: false, tag: None, pause: 0 };
    let begun = numbers.zip(gateways.iter().cycle()).map(|(n, node)| stage.start(*node, put(n)));
    for ticket in begun.collect::<Result<Vec<_>, _>>()? {
        let said = stage.finish(&ticket, 30)?;
        if !matches!(said, Some(Say::Put(_))) {
            broken!("a write was told {said:?}");
        }
    }
    Ok(())
}

/// Four backlogs at once: they wait at their gateways, and no copy is left to repair.
fn gateways_share_a_backlog(stage: &mut Stage) -> Played {
    (1..=3).try_for_each(|node| syncs_take(stage, node, 40))?;
    let lost = |stage: &Stage| stage.count("backlog_full") + stage.count("hedge_won");
    let before = lost(stage);
    write_through(stage, &[1, 2, 3], 100..164)?;
    if lost(stage) > before {
        broken!("I7: {} copies were refused or given up, though all disks are alike", lost(stage) - before);
    }
    stage.converges()
}

/// A disk stands still, too briefly to count as hung. Its node refuses chunks, no client notices, and the room comes back.
fn what_was_given_up_piles_up(stage: &mut Stage) -> Played {
    let (leader, one, other) = stage.followers()?;
    stage.machine(one)?.disk.stall(Duration::from_secs(4));
    (0..4).try_for_each(|round| write_through(stage, &[leader, other], 8 * round..8 * round + 8))?;
    if stage.count("backlog_full") == 0 {
        broken!("I7: a node whose disk stands still has taken two backlogs into its memory");
    }
    stage.ms(5000)?;
    stage.converges()?;
    gateways_share_a_backlog(stage)
}

fn chunks_short(stage: &Stage, node: u64) -> Result<u64, String> {
    Ok(benteng_meta::query::clock(&*stage.view(node)?).map_err(|e| e.to_string())?.chunks_short)
}
