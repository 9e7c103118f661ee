//! States that rot, on several nodes at once: none is given up before a whole one stands beside it (S6, decision 0029).

use std::time::Duration;

use benteng_host::planted::Bug;

use super::Scenario;
use crate::door::{Ask, Say};
use crate::plan::Plan;
use crate::stage::{Played, Stage, broken};

pub(super) const ALL: &[Scenario] = &[
    Scenario::new("s6_every_state_has_rotted_elsewhere", &[], all_rot).with(|| of(3)),
    Scenario::new("s6_voter_and_learner_have_rotted_elsewhere", &[], all_rot).with(|| of(2)),
    Scenario::new("s6_rot_on_the_last_survivor", &[Bug::GivenUpFirst], the_last_survivor).with(|| of(3)),
    Scenario::new("s6_rows_of_two_moments_make_no_state", &[Bug::SnapshotsMixed], two_moments).with(|| of(3)),
    Scenario::new("s6_power_fails_while_a_state_is_mended", &[], power_fails).with(|| of(3)),
    Scenario::new("s6_the_second_holder_is_needed_late", &[Bug::SessionsLapse], needed_late).with(|| of(2)),
    Scenario::new("s5_a_lost_state_comes_from_damaged_ones", &[], lost).with(|| of(3)),
];

const OBJECTS: u64 = 20;

fn of(founders: u64) -> Plan {
    Plan { founders, log_keep: 10, ..Plan::calm() }
}

fn name(n: u64) -> String {
    format!("kunci-{n:02}")
}

/// Objects that stand in the states alone: no log gives them back.
fn fill(stage: &mut Stage) -> Played {
    (0..OBJECTS).try_for_each(|n| stage.put(1, &name(n), 700 + n, 500))?;
    let written = stage.node(1)?.group().status().last_log;
    (0..20).try_for_each(|n| stage.put(1, "lain", 800 + n, 500))?;
    stage.until("the logs are purged", 10, |stage| {
        stage.site.running().iter().all(|node| node.group().status().purged > written)
    })?;
    stage.converges()
}

/// The key row of object `n` rots on `node`.
fn rot(stage: &mut Stage, node: u64, n: u64) -> Played {
    stage.watch.expected.insert(node);
    let machine = stage.machine(node)?;
    machine.kv.flip(&mut stage.rng, |key| key.ends_with(name(n).as_bytes())).ok_or("there is no row")?;
    Ok(())
}

/// A reader meets it.
fn meet(stage: &mut Stage, node: u64, n: u64) -> Played {
    match stage.ask(node, Ask::Get { key: name(n), pause: 0 })? {
        Some(Say::Got(got)) => broken!("I4: a row that has rotted is answered {got:?}"),
        _ => Ok(()),
    }
}

/// Starts whoever ends, as systemd does, until nothing is rotten; then all is read back everywhere.
fn heals(stage: &mut Stage) -> Played {
    let nodes = stage.site.members();
    let is_rotten = |stage: &Stage, node: &u64| stage.machine(*node).is_ok_and(|host| host.kv.is_rotten());
    let ended = |stage: &Stage| {
        nodes.iter().copied().find(|node| stage.machine(*node).is_ok_and(|host| host.ending().is_some()))
    };
    for _ in &nodes {
        if nodes.iter().any(|node| is_rotten(stage, node)) {
            stage.until("a damaged state is mended", 90, |stage| ended(stage).is_some())?;
            stage.restart(ended(stage).ok_or("nobody has ended")?)?;
        }
    }
    stage.converges()?;
    nodes.iter().try_for_each(|node| (0..OBJECTS).try_for_each(|n| stage.reads(*node, &name(n), 700 + n)))
}

/// Nothing ends for ten seconds.
fn keep_their_states(stage: &mut Stage, nodes: &[u64]) -> Played {
    stage.ms(10_000)?;
    for node in nodes {
        if let Some(ending) = stage.machine(*node)?.ending() {
            broken!("S6: node {node} gave its state up, and nobody had a whole one: {ending:?}");
        }
    }
    Ok(())
}

/// Who asks for a snapshot makes its peers meet their own damage. If each dropped its state then, none were left.
fn all_rot(stage: &mut Stage) -> Played {
    fill(stage)?;
    stage.site.members().into_iter().try_for_each(|node| rot(stage, node, node))?;
    meet(stage, 1, 1)?;
    heals(stage)
}

/// The damage of the first holder lies more than ten minutes into the transfer, as in a state of 30 GB.
fn needed_late(stage: &mut Stage) -> Played {
    // Long names: four pages of rows stand before the damage.
    let long =
        |n| Ask::Put { key: format!("{n:01000}"), value: n, len: 100, create: false, tag: None, pause: 0 };
    stage.ask_many(1, (1000..2600).map(long).collect())?;
    fill(stage)?;
    [(1, 2), (2, 1)].into_iter().try_for_each(|(node, n)| rot(stage, node, n))?;
    let (machine, write, calm) = (stage.machine(2)?, Duration::from_secs(130), Plan::calm());
    machine.kv.set_latency(write..=write, calm.kv_flush.clone());
    meet(stage, 2, 1)?;
    stage.ms(1500)?;
    for _ in 0..30 {
        machine.clock.leap(write);
        stage.ms(500)?;
    }
    if machine.ending().is_none() {
        broken!("S6: two states that are damaged in different rows gave no whole one");
    }
    machine.kv.set_latency(calm.kv_write, calm.kv_flush);
    heals(stage)
}

/// It keeps what it has while the others are away; and what it then takes from them outlasts them.
fn the_last_survivor(stage: &mut Stage) -> Played {
    fill(stage)?;
    rot(stage, 1, 5)?;
    meet(stage, 1, 5)?;
    [2, 3].into_iter().for_each(|node| stage.kill(node));
    keep_their_states(stage, &[1])?;
    stage.boot(2)?;
    stage.ends(1, 30)?;
    stage.kill(2);
    stage.cut_power(1);
    stage.boot(1)?;
    stage.until("it has a state without any peer", 10, |stage| stage.view(1).is_ok())?;
    [2, 3].into_iter().try_for_each(|node| stage.boot(node))?;
    heals(stage)
}

/// One has halted before a command that the other has applied: between them they have every row, and yet no state.
fn two_moments(stage: &mut Stage) -> Played {
    fill(stage)?;
    let (leader, one, other) = stage.followers()?;
    rot(stage, leader, 3)?;
    rot(stage, one, 7)?;
    stage.put(leader, &name(7), 707, 500)?;
    stage.kill(other);
    keep_their_states(stage, &[leader, one])?;
    if stage.node(one)?.ready().is_ok() {
        broken!("S6: a node that applies nothing says that it is ready");
    }
    stage.boot(other)?;
    heals(stage)
}

/// A successor that was not finished counts for nothing, and the damaged state is still there.
fn power_fails(stage: &mut Stage) -> Played {
    fill(stage)?;
    // Two pages: the first one ends at the damage of node 2.
    rot(stage, 1, 5)?;
    rot(stage, 2, 9)?;
    let pages = stage.count("snapshot_page_installed");
    meet(stage, 1, 5)?;
    stage.reaches("snapshot_page_installed", pages, 10)?;
    stage.cut_all_power()?;
    if !stage.machine(1)?.kv.is_rotten() {
        broken!("S6: the state was given up for half a successor");
    }
    heals(stage)
}

/// One state is gone, and neither peer can read all of its own.
fn lost(stage: &mut Stage) -> Played {
    fill(stage)?;
    stage.kill(3);
    stage.machine(3)?.kv.lose();
    // Between the site's own commands, so that both peers offer one moment. Else they mend each other first, and end.
    stage.ms(300)?;
    [1, 2].into_iter().try_for_each(|node| rot(stage, node, node))?;
    stage.boot(3)?;
    stage.reaches("state_restored_from_peer", 0, 10)?;
    heals(stage)
}
