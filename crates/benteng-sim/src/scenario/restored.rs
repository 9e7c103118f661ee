//! A machine is restored from an earlier copy of its disks (S3, decisions 0051 and 0054).

use benteng_host::planted::Bug;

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
    Scenario::new("s3_a_fork_in_one_term_is_found", &[], in_one_term),
    Scenario::new("s3_a_purged_fork_is_found", &[Bug::TermsUnkept], behind_a_purge).with(small_log),
    Scenario::new("s3_a_purged_fork_in_one_term_is_found", &[Bug::TermsUncompared], two_leaders_of_one_term)
        .with(small_log),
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

/// A copy elects a node that was away since before it was taken. The keeper, who is off, has what they have forgotten.
struct Fork {
    keeper: u64,
    victim: u64,
    away: u64,
}

impl Fork {
    /// `forgotten` happens after the copy.
    fn make(stage: &mut Stage, forgotten: fn(&mut Stage, &Fork) -> Played) -> Result<Fork, String> {
        let (keeper, victim, away) = stage.followers()?;
        let fork = Fork { keeper, victim, away };
        stage.put(keeper, "akta", 1, 20)?;
        stage.converges()?;
        // With an entry that the copy lacks, `away` is who wins the first election.
        stage.isolate(victim);
        stage.put(keeper, "akta", 1, 20)?;
        stage.cut_power(away);
        stage.rejoin(victim);
        let earlier = copy(stage, victim)?;
        forgotten(stage, &fork)?;
        stage.cut_power(keeper);
        stage.probes.facts(|facts| facts.forget_applied());
        restore(stage, victim, earlier)?;
        stage.boot(away)?;
        stage.put(away, "akta", 2, 20)?;
        Ok(fork)
    }

    fn purge(&self, stage: &mut Stage) -> Played {
        stage.put_many(self.away, 0..400, 20)?;
        for node in [self.victim, self.away] {
            let group = stage.node(node)?.group().clone();
            stage.until("the log is purged", 90, |_| group.status().purged > 200)?;
        }
        Ok(())
    }

    fn is_refused(&self, stage: &mut Stage) -> Played {
        // A copy that leads is found out as soon as it calls.
        stage.make_leader(self.away)?;
        stage.watch.expected.insert(self.keeper);
        stage.boot(self.keeper)?;
        match stage.ends(self.keeper, 20)? {
            Ending::Returned(Err(why)) if why.contains("the leader lacks it") => stage.kill(self.keeper),
            other => broken!("node {} should refuse its leader, but: {other:?}", self.keeper),
        }
        stage.reads(self.away, "akta", 2)
    }
}

/// Else the keeper gives up what only it still has.
fn follows_no_fork(stage: &mut Stage) -> Played {
    Fork::make(stage, |_, _| Ok(()))?.is_refused(stage)
}

fn an_election(stage: &mut Stage, fork: &Fork) -> Played {
    stage.make_leader(fork.victim)?;
    stage.ms(13_000)
}

/// Each history has had an election. Raft takes the keeper's log for a prefix of the longer one.
fn in_one_term(stage: &mut Stage) -> Played {
    let fork = Fork::make(stage, an_election)?;
    stage.put_many(fork.away, 0..50, 20)?;
    fork.is_refused(stage)
}

/// Else a snapshot replaces the keeper's state.
fn behind_a_purge(stage: &mut Stage) -> Played {
    let fork = Fork::make(stage, |_, _| Ok(()))?;
    fork.purge(stage)?;
    stage.ms(13_000)?;
    for node in [fork.victim, fork.away] {
        stage.cut_power(node);
    }
    stage.boot(fork.victim)?;
    stage.boot(fork.away)?;
    fork.is_refused(stage)
}

/// Seen with real processes. Raft refuses the snapshot of another leader of its own term, and that one takes the answer
/// for a yes. The keeper was then told that it lacks what it has acknowledged, and to have itself replaced.
fn two_leaders_of_one_term(stage: &mut Stage) -> Played {
    let fork = Fork::make(stage, an_election)?;
    fork.purge(stage)?;
    fork.is_refused(stage)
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
