//! Rule C4: site time among clocks that are wrong.

use std::time::Duration;

use benteng_host::planted::Bug;
use benteng_meta::query;

use super::Scenario;
use crate::stage::{Played, Stage, broken};

pub(super) const ALL: &[Scenario] = &[
    Scenario::new("c4_a_leader_clock_at_2038", &[Bug::StampByWallClock], a_leader_clock_at_2038),
    Scenario::new("c4_a_start_beside_a_clock_at_2038", &[Bug::FastestClockWins], a_start_beside_2038),
    Scenario::new("c4_all_clocks_start_at_2038", &[Bug::StartBelievesAnyClock], all_start_at_2038),
    Scenario::new("c4_an_operator_steps_time", &[], an_operator_steps_time),
    Scenario::new("c4_after_a_quiet_hour", &[], after_a_quiet_hour),
    Scenario::new("c4_two_power_cuts_and_an_hour", &[Bug::TimeBehindLog], two_power_cuts_and_an_hour),
];

/// Microseconds.
const DAY: i64 = 24 * 3600 * 1_000_000;
/// From 2026 to 2038.
const TWELVE_YEARS: i64 = 12 * 365 * DAY;

/// How far the site's time is from the clocks that are right, in seconds.
fn time_is_off(stage: &mut Stage) -> Result<i64, String> {
    let leader = stage.leader()?;
    let now = query::clock(&*stage.view(leader)?).map_err(|e| e.to_string())?.now;
    // 2026-01-01, as simulated clocks begin.
    let right = 1_767_225_600_000_000 + i64::try_from(stage.sim.elapsed().as_micros()).unwrap_or(i64::MAX);
    Ok((now.0 - right) / 1_000_000)
}

fn a_leader_clock_at_2038(stage: &mut Stage) -> Played {
    let (leader, one, other) = stage.followers()?;
    stage.machine(leader)?.clock.jump_wall(TWELVE_YEARS);
    for n in 0..3 {
        stage.put(one, "kunci", 100 + n, 500)?;
        stage.put(other, "kunci", 110 + n, 500)?;
        stage.ms(1000)?;
    }
    let off = time_is_off(stage)?;
    if off.abs() > 60 {
        broken!("C4: one clock of three moved site time by {off} s");
    }
    stage.converges()
}

/// Nobody remembers the time: the median of the clocks is the best there is, not the greatest of them.
fn a_start_beside_2038(stage: &mut Stage) -> Played {
    // First by no more than a start may step.
    a_start_beside(stage, 20 * DAY)?;
    a_start_beside(stage, TWELVE_YEARS)
}

fn a_start_beside(stage: &mut Stage, jump: i64) -> Played {
    stage.machine(2)?.clock.jump_wall(jump);
    for node in 1..=3 {
        stage.cut_power(node);
    }
    // Two are a majority: the wrong clock is asked.
    stage.boot(1)?;
    stage.boot(2)?;
    stage.until("two serve again", 60, |stage| stage.site.running().len() == 2)?;
    stage.put(1, "kunci", 99, 500)?;
    stage.boot(3)?;
    stage.until("all nodes serve again", 60, |stage| stage.site.running().len() == 3)?;
    for n in 0..3 {
        stage.put(1 + n, "kunci", 100 + n, 500)?;
    }
    let off = time_is_off(stage)?;
    if off.abs() > 60 {
        broken!("C4: one clock of three moved site time by {off} s");
    }
    stage.converges()
}

/// All machines lose their power, and their clocks jump meanwhile; then each takes a write.
fn start_with_clocks(stage: &mut Stage, jump: i64) -> Played {
    for node in 1..=3 {
        stage.cut_power(node);
        stage.machine(node)?.clock.jump_wall(jump);
    }
    for node in 1..=3 {
        stage.boot(node)?;
    }
    stage.until("all nodes serve again", 60, |stage| stage.site.running().len() == 3)?;
    (1..=3).try_for_each(|node| stage.put(node, "kunci", 100 + node, 500))
}

/// One host, or one server of time, has misled them all. Site time would never come back from there.
fn all_start_at_2038(stage: &mut Stage) -> Played {
    start_with_clocks(stage, TWELVE_YEARS)?;
    let off = time_is_off(stage)?;
    if off.abs() > 60 {
        broken!("C4: a start moved site time by {off} s");
    }
    for node in stage.site.running() {
        let (past, time) = (node.group().surely_past(), node.group().site_time());
        if past.0 > time.0 + DAY {
            broken!("I8: at site time {time} node {} would delete what was due at {past}", node.me());
        }
    }
    stage.converges()
}

/// The site was off for a hundred days indeed.
fn an_operator_steps_time(stage: &mut Stage) -> Played {
    const OFF: i64 = 100 * DAY;
    start_with_clocks(stage, OFF)?;
    stage.ms(1000)?;
    let (_, one, _) = stage.followers()?;
    for (mistake, expected) in [(DAY, 0), (0, OFF / 1_000_000)] {
        let group = stage.node(one)?.group().clone();
        let said =
            stage.run(async move { group.step_time(benteng_host::Wall(group.wall().0 + mistake)).await })?;
        (1..=3).try_for_each(|node| stage.put(node, "kunci", 200 + node, 500))?;
        let off = time_is_off(stage)?;
        if said.is_ok() != (mistake == 0) || (off - expected).abs() > 60 {
            broken!(
                "C4: a step that is {mistake} us beside the clocks was answered {said:?}, and went {off} s"
            );
        }
    }
    start_with_clocks(stage, 0)?;
    let off = time_is_off(stage)?;
    if (off - OFF / 1_000_000).abs() > 60 {
        broken!("C4: after a power cut {off} s are left of a step of a hundred days");
    }
    stage.converges()
}

/// The site was off for an hour: deadlines reckoned from the last stamp would all be past.
fn after_a_quiet_hour(stage: &mut Stage) -> Played {
    stage.put(1, "kunci", 100, 500)?;
    for node in 1..=3 {
        stage.cut_power(node);
        stage.machine(node)?.clock.leap(Duration::from_secs(3600));
    }
    for node in 1..=3 {
        stage.boot(node)?;
    }
    stage.until("all nodes serve again", 60, |stage| stage.site.running().len() == 3)?;
    for n in 0..3 {
        stage.put(1 + n, "kunci", 101 + n, 500)?;
    }
    stage.converges()
}

/// Machines whose clocks kept local time start an hour ahead, are set right, and lose their power once more before
/// the state was flushed: only the log knows how far site time had got.
fn two_power_cuts_and_an_hour(stage: &mut Stage) -> Played {
    const HOUR: i64 = 3_600_000_000;
    // What is written while a flush is under way waits for the next one, and the power fails before.
    let (write, flush) = (Duration::from_micros(50), Duration::from_secs(10));
    for jump in [HOUR, -HOUR] {
        for node in 1..=3 {
            stage.cut_power(node);
            let machine = stage.machine(node)?;
            machine.clock.jump_wall(jump);
            machine.kv.set_latency(write..=write, flush..=flush);
        }
        for node in 1..=3 {
            stage.boot(node)?;
        }
        stage.until("all nodes serve again", 180, |stage| stage.site.running().len() == 3)?;
        for n in 0..3 {
            stage.put(1 + n, "kunci", 100 + n, 500)?;
        }
    }
    let off = time_is_off(stage)?;
    if !(3500..=3660).contains(&off) {
        broken!("C4: site time was an hour ahead, and is {off} s ahead after a power cut");
    }
    stage.converges()
}
