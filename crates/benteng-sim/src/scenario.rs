//! Scripted scenarios: histories that random faults seldom or never make, one for each "else" of the rules.
//! Each is named for its rule and says which planted bugs it must catch.

mod behind; // S4, S5, I7: a member that is far behind
mod clocks; // C4: site time among clocks that are wrong
mod commands; // C: what comes twice, late, past its deadline
mod crowds; // I7: more at once than the links carry
mod device; // I4: what rots beneath the page cache, and sectors that cannot be read
mod folders; // I2: the index of folders follows the objects
mod honest; // I: copies, conditions, damage; K: nonces
mod journal; // J: torn tails, damage, failed syncs, recycling
mod lake; // L: commits of tables, and files that go
mod large; // I7: more rows than a task may read in one go
mod lasting; // two troubles at once that do not pass
mod limping; // S2, I7: a disk that is slow, or hangs
mod members; // S8, O2: nodes that come and go, and who acts in their names
mod mending; // S6: states that rot, on several nodes at once
mod nth; // J6, O6: the N-th operation fails, for every N
mod objects; // O: parts, fences, moves, readers, room
mod raft; // S: votes, leases, start-up checks, damage
mod replicas; // I6: replicas compare their rows
mod restored; // S3: a machine is restored from an earlier copy
mod room; // J6, I7: a journal that waits for room, a peer that reads nothing
mod rot; // I4: what rots at rest
mod snapshots; // S4, S5, S9: snapshots under crash

use benteng_host::planted::Bug;

use crate::plan::Plan;
use crate::probes::Probes;
use crate::stage::{Played, Stage};

/// One scripted history.
#[derive(Clone, Copy)]
pub struct Scenario {
    /// Its name, which begins with its rule.
    pub name: &'static str,
    /// The bugs that it must catch.
    pub catches: &'static [Bug],
    plan: fn() -> Plan,
    play: fn(&mut Stage) -> Played,
}

impl Scenario {
    const fn new(name: &'static str, catches: &'static [Bug], play: fn(&mut Stage) -> Played) -> Scenario {
        Scenario { name, catches, plan: Plan::calm, play }
    }

    const fn with(self, plan: fn() -> Plan) -> Scenario {
        Scenario { plan, ..self }
    }

    /// Plays it from `seed`; the error is what was broken. One process plays one scenario.
    pub fn play(&self, seed: u64, probes: &Probes) -> Result<(), String> {
        let mut stage = Stage::new(seed, &(self.plan)(), probes);
        let played = stage.form().and_then(|()| (self.play)(&mut stage));
        if played.is_ok() && probes.facts(|facts| facts.entries()) == 0 {
            return Err("the nodes stated no facts: nobody would see what they break".to_owned());
        }
        // What was seen first explains what followed.
        match stage.watch.violations.into_iter().next() {
            Some(first) => Err(first),
            None => played,
        }
    }
}

/// All of them.
pub fn all() -> Vec<Scenario> {
    let all = [
        journal::ALL,
        raft::ALL,
        snapshots::ALL,
        behind::ALL,
        lasting::ALL,
        limping::ALL,
        crowds::ALL,
        commands::ALL,
        clocks::ALL,
        objects::ALL,
        folders::ALL,
        honest::ALL,
        members::ALL,
        replicas::ALL,
        restored::ALL,
        rot::ALL,
        mending::ALL,
        device::ALL,
        room::ALL,
        lake::ALL,
    ];
    all.into_iter().flatten().copied().collect()
}

/// Those that are too long to be played with the others: the N-th operation fails, for every N; thousands of objects.
pub fn long() -> Vec<Scenario> {
    [nth::ALL, large::ALL].concat()
}
