//! A machine is restored from an earlier copy of its disks (S3, decision 0051).

use benteng_host::planted::Bug;
use benteng_meta::ids::NodeId;

use super::Scenario;
use super::journal::small_log;
use crate::Ending;
use crate::host::Devices;
use crate::plan::Plan;
use crate::stage::{Played, Stage, broken};

pub(super) const ALL: &[Scenario] = &[
    Scenario::new("s3_an_earlier_copy_meets_its_leader", &[], meets_its_leader),
    Scenario::new("s3_an_earlier_copy_needs_a_snapshot", &[], needs_a_snapshot).with(small_log),
    Scenario::new(
        "s3_an_earlier_copy_is_no_half_of_a_majority",
        &[Bug::EarlierCopyBelieved, Bug::AcknowledgedUnkept],
        is_no_half_of_a_majority,
    ),
    Scenario::new("s3_an_earlier_copy_of_the_only_voter", &[], of_the_only_voter)
        .with(|| Plan { founders: 2, ..Plan::calm() }),
    Scenario::new("s3_the_last_true_log_follows_no_fork", &[Bug::ForkFollowed], follows_no_fork),
];

/// A copy of `node` while it runs. Then a write that it lacks, and time for all to keep their notes.
fn copy(stage: &mut Stage, node: u64) -> Result<Devices, String> {
    let copy = stage.machine(node)?.copy_devices();
    let store = stage.node(node)?.store().id().0.as_u128();
    stage.probes.facts(|facts| facts.may_forget(store));
    stage.watch.expected.insert(node);
    stage.put(node, "akta", 1, 20)?;
    stage.ms(13_000)?;
    Ok(copy)
}

fn restore(stage: &mut Stage, node: u64, copy: Devices) -> Played {
    stage.cut_power(node);
    stage.machine(node)?.restore_devices(copy);
    stage.boot(node)
}

fn is_found_out(stage: &mut Stage, node: u64) -> Played {
    match stage.ends(node, 20)? {
        Ending::Returned(Err(why)) if why.contains("an earlier copy") => stage.kill(node),
        other => broken!("node {node} should say that it is an earlier copy, but: {other:?}"),
    }
    Ok(())
}

/// Else it never catches up, since the leader does not send again what was acknowledged, and counts as a good voter.
fn meets_its_leader(stage: &mut Stage) -> Played {
    let (_, victim, _) = stage.followers()?;
    let earlier = copy(stage, victim)?;
    stage.kill(victim);
    let newest = stage.machine(victim)?.copy_devices();
    restore(stage, victim, earlier)?;
    is_found_out(stage, victim)?;
    // It remembers, with nobody there to tell it.
    stage.boot(victim)?;
    stage.isolate(victim);
    is_found_out(stage, victim)?;
    stage.rejoin(victim);
    restore(stage, victim, newest)?;
    stage.reads(victim, "akta", 1)?;
    stage.converges()
}

/// A snapshot would hide that it has forgotten its chunks and its vote.
fn needs_a_snapshot(stage: &mut Stage) -> Played {
    let (leader, victim, _) = stage.followers()?;
    let earlier = copy(stage, victim)?;
    let last = stage.node(victim)?.group().status().last_log;
    stage.kill(victim);
    stage.put_many(leader, 0..400, 20)?;
    let group = stage.node(leader)?.group().clone();
    stage.until("the log is purged", 90, |_| group.status().purged > last + 1)?;
    restore(stage, victim, earlier)?;
    is_found_out(stage, victim)?;
    let fresh = stage.replace(victim)?;
    stage.converges()?;
    stage.reads(fresh, "akta", 1)
}

/// Else it elects who was away, and the only node that has the last writes gives them up when it is back.
fn is_no_half_of_a_majority(stage: &mut Stage) -> Played {
    let (leader, victim, away) = stage.followers()?;
    let earlier = copy(stage, victim)?;
    stage.cut_power(away);
    stage.put(leader, "akta", 2, 20)?;
    stage.cut_power(leader);
    restore(stage, victim, earlier)?;
    stage.boot(away)?;
    is_found_out(stage, victim)?;
    stage.boot(leader)?;
    stage.reads(away, "akta", 2)
}

/// A copy elects a node that was away since before it was taken. Else the third gives up what only it still has.
fn follows_no_fork(stage: &mut Stage) -> Played {
    let (keeper, victim, away) = stage.followers()?;
    stage.put(keeper, "akta", 1, 20)?;
    stage.converges()?;
    stage.cut_power(away);
    let earlier = copy(stage, victim)?;
    stage.cut_power(keeper);
    stage.probes.facts(|facts| facts.forget_applied());
    restore(stage, victim, earlier)?;
    stage.boot(away)?;
    stage.put(away, "akta", 2, 20)?;
    // A copy that leads is found out as soon as it calls.
    if stage.leader()? == victim {
        let group = stage.node(victim)?.group().clone();
        stage.run(async move { group.hand_over(NodeId(away)).await })?.map_err(|e| e.to_string())?;
    }
    stage.watch.expected.insert(keeper);
    stage.boot(keeper)?;
    match stage.ends(keeper, 20)? {
        Ending::Returned(Err(why)) if why.contains("the leader lacks it") => stage.kill(keeper),
        other => broken!("node {keeper} should refuse its leader, but: {other:?}"),
    }
    stage.reads(away, "akta", 2)
}

/// It needs nobody's vote. Else it makes the learner cut off what only that one still has.
fn of_the_only_voter(stage: &mut Stage) -> Played {
    let earlier = copy(stage, 1)?;
    stage.kill(1);
    stage.ms(100)?;
    let log =
        |stage: &Stage| stage.node(2).map(|node| node.group().status()).map(|at| (at.term, at.last_log));
    let before = log(stage)?;
    // Alone it has begun another history, which is what the learner is kept from.
    stage.probes.facts(|facts| facts.forget_applied());
    restore(stage, 1, earlier)?;
    is_found_out(stage, 1)?;
    match log(stage)? {
        after if after == before => Ok(()),
        after => broken!("the learner's term and last entry were {before:?}, and are {after:?}"),
    }
}
