//! Decision 0039: two troubles at once that do not pass. Seeds heal every fault before they look.

use std::time::Duration;

use benteng_host::planted::Bug;
use benteng_meta::ids::ChunkId;

use super::Scenario;
use super::rot::{chunk_of, take_copy};
use crate::door::{Ask, Say};
use crate::plan::Plan;
use crate::stage::{Played, Stage, broken};

pub(super) const ALL: &[Scenario] = &[
    Scenario::new(
        "o6_full_nodes_replace_a_dead_leader",
        &[Bug::DeadLeaderMourned],
        full_nodes_replace_a_dead_leader,
    )
    .with(Plan::coarse),
    Scenario::new("o6_the_only_disk_with_room_hangs", &[Bug::HandedToTheHung], the_only_disk_with_room_hangs)
        .with(Plan::coarse),
    Scenario::new("o6_the_second_of_two_is_full", &[Bug::OnlyAMajorityIsFull], the_second_of_two_is_full)
        .with(two),
    Scenario::new("o6_one_is_dead_and_one_is_full", &[Bug::OnlyAMajorityIsFull], one_is_dead_and_one_is_full)
        .with(Plan::coarse),
    Scenario::new(
        "o5_a_disk_that_hangs_holds_no_floor",
        &[Bug::FrozenFloorRenewed],
        a_disk_that_hangs_holds_no_floor,
    )
    .with(short_floors),
    Scenario::new(
        "o3_lost_chunks_hold_no_others_back",
        &[Bug::LossesEndTheFill],
        lost_chunks_hold_no_others_back,
    )
    .with(alone),
    Scenario::new("o3_all_holders_are_replaced", &[Bug::ReplacedHoldersAwaited], all_holders_are_replaced)
        .with(alone),
    Scenario::new("s8_a_move_outlasts_a_crash", &[Bug::MoveUnflushed], a_move_outlasts_a_crash)
        .with(Plan::coarse),
    Scenario::new("s1_who_is_alone_is_not_ready", &[Bug::DeadLeaderMourned], who_is_alone_is_not_ready)
        .with(Plan::coarse),
];

fn two() -> Plan {
    Plan { founders: 2, ..Plan::coarse() }
}

fn alone() -> Plan {
    Plan { founders: 1, ..Plan::coarse() }
}

/// Just longer than renewals are apart.
fn short_floors() -> Plan {
    Plan { floor_void: Duration::from_secs(130), ..Plan::coarse() }
}

/// These disks fill, and the site comes to take deletes only.
fn fill(stage: &mut Stage, nodes: &[u64]) -> Played {
    let before = stage.count("only_deletes_are_taken");
    for node in nodes {
        stage.machine(*node)?.disk.set_capacity(Some(0));
    }
    stage.reaches("only_deletes_are_taken", before, 20)?;
    stage.ms(3000)
}

fn hang(stage: &mut Stage, node: u64, writer: u64) -> Played {
    stage.machine(node)?.disk.stall(Duration::from_hours(24));
    stage.put(writer, "macet", 1, 100)
}

/// At its first try.
fn deletes(stage: &mut Stage, node: u64) -> Played {
    stage.ask_many(node, vec![Ask::Delete { key: "kunci".into() }])
}

fn only_deletes(stage: &mut Stage, node: u64) -> Played {
    let put = Ask::Put { key: "kunci".into(), value: 700, len: 500, create: false, tag: None, pause: 0 };
    match stage.ask(node, put)? {
        Some(Say::Failed(_)) => deletes(stage, node),
        other => broken!("O6: a write that needs the reserve of a full disk was answered {other:?}"),
    }
}

/// Equal disks fill together.
fn full_nodes_replace_a_dead_leader(stage: &mut Stage) -> Played {
    let (leader, one, other) = stage.followers()?;
    stage.put(one, "kunci", 700, 500)?;
    fill(stage, &[one, other])?;
    stage.cut_power(leader);
    stage.leader()?;
    stage.reads(one, "kunci", 700)?;
    deletes(stage, other)
}

/// It has room because nothing is written to it.
fn the_only_disk_with_room_hangs(stage: &mut Stage) -> Played {
    let (leader, one, other) = stage.followers()?;
    hang(stage, one, leader)?;
    fill(stage, &[leader, other])?;
    (0..15).try_for_each(|_| deletes(stage, other).and_then(|()| stage.ms(1000)))
}

fn the_second_of_two_is_full(stage: &mut Stage) -> Played {
    fill(stage, &[2])?;
    only_deletes(stage, 1)
}

fn one_is_dead_and_one_is_full(stage: &mut Stage) -> Played {
    let (leader, one, other) = stage.followers()?;
    stage.cut_power(one);
    fill(stage, &[other])?;
    only_deletes(stage, leader)?;
    stage.boot(one)?;
    stage.put(leader, "kunci", 701, 500)
}

/// It applies nothing, and can still send commands: nobody would get any room back.
fn a_disk_that_hangs_holds_no_floor(stage: &mut Stage) -> Played {
    let (leader, one, _) = stage.followers()?;
    stage.put(leader, "kunci", 700, 20_000)?;
    stage.converges()?;
    let (chunk, _) = chunk_of(stage, "kunci")?;
    hang(stage, one, leader)?;
    deletes(stage, leader)?;
    let store = stage.node(leader)?.store().clone();
    stage.until("O5: a deleted chunk is removed", 160, |_| matches!(store.stat(chunk), Ok(None)))
}

/// The only node loses more chunks than a fill puts off. Returns the sound ones, which lie behind them.
fn lose_most(stage: &mut Stage) -> Result<Vec<ChunkId>, String> {
    stage.put_many(1, 0..150, 9000)?;
    let chunks = (0..150).map(|n| Ok(chunk_of(stage, &format!("banyak-{n}"))?.0));
    let mut chunks = chunks.collect::<Result<Vec<_>, String>>()?;
    chunks.sort_unstable();
    let (lost, sound) = chunks.split_at(140);
    lost.iter().try_for_each(|chunk| take_copy(stage, 1, *chunk))?;
    Ok(sound.to_vec())
}

fn add_node(stage: &mut Stage) -> Result<u64, String> {
    let fresh = stage.site.join().ok_or("no machine stands by")?;
    stage.boot(fresh).map(|()| fresh)
}

fn gets(stage: &mut Stage, fresh: u64, sound: &[ChunkId]) -> Played {
    stage.until("O3: what is sound has another copy", 40, |stage| {
        let node = stage.site.node(fresh);
        node.is_some_and(|node| sound.iter().all(|chunk| matches!(node.store().stat(*chunk), Ok(Some(_)))))
    })
}

/// After a loss a node is added, so that the rest has two copies.
fn lost_chunks_hold_no_others_back(stage: &mut Stage) -> Played {
    let sound = lose_most(stage)?;
    let fresh = add_node(stage)?;
    gets(stage, fresh, &sound)
}

/// Groups with a lost chunk never switch, so the founder stays their only holder. Then it burns down.
fn all_holders_are_replaced(stage: &mut Stage) -> Played {
    let sound = lose_most(stage)?;
    let second = add_node(stage)?;
    gets(stage, second, &sound)?;
    add_node(stage)?;
    stage.until("three vote", 60, |stage| {
        let mut all = stage.site.running().into_iter().map(|node| node.group().status());
        stage.site.formed() && all.all(|status| status.voters.len() == 3 && !status.joint)
    })?;
    let fresh = stage.replace(1)?;
    stage.until("the fresh node serves", 90, |stage| stage.site.node(fresh).is_some())?;
    gets(stage, fresh, &sound)
}

/// Of the two that come back, the one that has moved has the shorter log: the other must ask it for its vote.
fn a_move_outlasts_a_crash(stage: &mut Stage) -> Played {
    let (leader, moved, other) = stage.followers()?;
    let group = stage.node(leader)?.group().clone();
    stage.run(async move { group.flush().await.map_err(|e| e.to_string()) })??;
    stage.site.set_port(moved, 7414);
    stage.restart(moved)?;
    stage.ms(1000)?;
    stage.until("it serves at its new address", 60, |stage| {
        stage.site.node(moved).is_some_and(|node| node.ready().is_ok())
    })?;
    stage.kill(moved);
    stage.put(leader, "kunci", 700, 500)?;
    stage.kill(other);
    let kv = stage.machine(leader)?.kv.clone();
    kv.crash_to(kv.position().1);
    stage.restart(leader)?;
    stage.boot(moved)?;
    stage.ms(1000)?;
    stage.until("S8: two of three find each other", 60, |stage| {
        stage.site.node(leader).is_some_and(|node| node.ready().is_ok())
    })?;
    stage.reads(leader, "kunci", 700)
}

/// Neither leader nor follower: a balancer would send them clients, and `BentengNoLeader` would not fire.
fn who_is_alone_is_not_ready(stage: &mut Stage) -> Played {
    stage.ms(12_000)?;
    let ready = |stage: &Stage| stage.site.running().iter().filter(|node| node.ready().is_ok()).count();
    stage.until("an idle site is ready", 1, |stage| ready(stage) == 3)?;
    (1..=3).for_each(|node| stage.isolate(node));
    stage.until("nobody is ready", 15, |stage| ready(stage) == 0)?;
    (1..=3).for_each(|node| stage.rejoin(node));
    stage.until("all are ready again", 15, |stage| ready(stage) == 3)
}
