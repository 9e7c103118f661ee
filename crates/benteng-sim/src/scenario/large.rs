//! I7: a site with more rows than a task may read in one go. Time stands still here while a node computes, so rows are
//! counted: on a machine, heartbeats and requests wait for whoever walks a whole table.

use std::time::Duration;

use super::Scenario;
use crate::door::Ask;
use crate::plan::Plan;
use crate::stage::{Played, Stage, broken};

pub(super) const ALL: &[Scenario] = &[
    Scenario::new("i7_many_rows_and_a_long_outage", &[], a_long_outage).with(roomy),
    Scenario::new("i7_many_rows_and_all_deleted", &[], all_deleted).with(roomy),
];

const OBJECTS: u64 = 6000;
/// Just too large to ride in a command.
const OBJECT_BYTES: usize = 8200;
/// The placements, and a page or two.
const STRETCH_MAX: u64 = 3500;

fn roomy() -> Plan {
    Plan { log_keep: 2000, log_segment: 2 << 20, tick: Duration::from_millis(5), ..Plan::calm() }
}

/// All is written while a node is down; then it is replaced.
fn a_long_outage(stage: &mut Stage) -> Played {
    let (leader, one, _) = stage.followers()?;
    stage.kill(one);
    stage.put_many(leader, 0..OBJECTS, OBJECT_BYTES)?;
    stage.ms(1000)?;
    stage.replace(one)?;
    stage.converges()?;
    took_turns(stage, &["repair", "fill", "openraft"])
}

/// A node of four starts, and looks for chunks that are not its own; then all dies, and its room comes back.
fn all_deleted(stage: &mut Stage) -> Played {
    let fourth = stage.grow()?;
    stage.put_many(1, 0..OBJECTS, OBJECT_BYTES)?;
    stage.restart(fourth)?;
    stage.ms(7000)?;
    stage.ask_many(1, (0..OBJECTS).map(|n| Ask::Delete { key: format!("banyak-{n}") }).collect())?;
    stage.until("the room is back", 60, |stage| {
        let mut stores = stage.site.running().into_iter().map(|node| node.store().usage());
        stores.all(|usage| usage.chunks == 0 && usage.segments == 1)
    })?;
    stage.converges()?;
    took_turns(stage, &["strays", "scrub", "sweep", "removal"])
}

fn took_turns(stage: &Stage, tasks: &[&'static str]) -> Played {
    let members = stage.site.members();
    let machines = || members.iter().filter_map(|node| stage.site.machine(*node));
    let longest = |task| machines().map(|machine| machine.tasks.longest_stretch(task)).max().unwrap_or(0);
    let stretches: Vec<_> = tasks.iter().map(|task| (*task, longest(*task))).collect();
    if stretches.iter().any(|(_, rows)| !(1..=STRETCH_MAX).contains(rows)) {
        broken!("I7: rows that were read in one go: {stretches:?}; 1 to {STRETCH_MAX} are expected");
    }
    Ok(())
}
