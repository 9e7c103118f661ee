//! What a node remembers of the addresses that its clients come from (decision 0066).
//!
//! A mob of many machines has as many turns as it has addresses. But its connections end without having proven anybody, and an
//! agency's do not. So addresses stand in one of three classes, and each class has as many turns as any other, however many stand
//! in it. No class is refused anything. Source: the like of `PerSourcePenalties` in sshd_config(5), without its lock-out.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use crate::{Address, Mono};

/// For so many minutes a proof is remembered.
const PROOF_MINUTES: u32 = 24 * 60;
/// So many attempts may fail without consequence: a browser opens six connections.
const FAILURES_FREE: u32 = 8;
/// More are not counted. Each minute halves them.
const FAILURES_MAX: u32 = 1024;
/// Addresses on record, about 100 bytes each.
const ADDRESSES_MAX: usize = 16_384;
const MINUTE: Duration = Duration::from_secs(60);

/// The class of an address; the best one is the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// Somebody from there has proven who he is, and few attempts have failed since.
    Known,
    /// Nothing is on record; or both, as of a proxy that brings users and a mob.
    Unknown,
    /// Many attempts have failed lately, and nobody was proven.
    Suspect,
}

impl Standing {
    /// Each is at its own number, `as usize`.
    pub const ALL: [Standing; 3] = [Standing::Known, Standing::Unknown, Standing::Suspect];

    /// As metrics name it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Standing::Known => "known",
            Standing::Unknown => "unknown",
            Standing::Suspect => "suspect",
        }
    }

    /// How many times it counts, what an address of it holds without using it: an idle seat, memory, a place in a lobby.
    pub(crate) fn weight(self) -> u128 {
        match self {
            Standing::Known => 1,
            Standing::Unknown => 4,
            Standing::Suspect => 16,
        }
    }
}

/// An address, and its standing at one moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rated {
    pub(crate) address: Address,
    pub(crate) standing: Standing,
}

impl Rated {
    /// For those who are not told apart: an address that no client has, one for each `standing`.
    pub(crate) fn nobody(standing: Standing) -> Rated {
        Rated { address: Address::unused(standing as u8), standing }
    }
}

/// Where a client comes from, with the node's record of that address. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Origin {
    peer: SocketAddr,
    address: Address,
    record: Arc<Record>,
}

#[derive(Debug, Default)]
struct Record {
    /// For which the last proof still counts.
    minutes: AtomicU32,
    /// Since that proof.
    failures: AtomicU32,
}

impl Origin {
    /// Of a `peer` who is on no record but his own.
    pub fn unrecorded(peer: SocketAddr) -> Origin {
        Origin { peer, address: Address::of(peer), record: Arc::default() }
    }

    /// The client, or the proxy before him.
    pub fn peer(&self) -> SocketAddr {
        self.peer
    }

    /// By which he takes turns.
    pub fn address(&self) -> Address {
        self.address
    }

    /// Of that address, now.
    pub fn standing(&self) -> Standing {
        self.record.standing()
    }

    /// Notes an attempt that has proven nobody: a connection that has ended so, with a seat or without, or a wrong password.
    pub fn failed(&self) {
        change(&self.record.failures, |failures| FAILURES_MAX.min(failures + 1));
    }

    pub(crate) fn proven(&self) {
        self.record.minutes.store(PROOF_MINUTES, Relaxed);
        self.record.failures.store(0, Relaxed);
    }

    pub(crate) fn rated(&self) -> Rated {
        Rated { address: self.address, standing: self.standing() }
    }
}

impl Record {
    fn standing(&self) -> Standing {
        match (self.minutes.load(Relaxed) > 0, self.failures.load(Relaxed) > FAILURES_FREE) {
            (true, false) => Standing::Known,
            (false, true) => Standing::Suspect,
            _ => Standing::Unknown,
        }
    }
}

/// Returns what it has become.
fn change(count: &AtomicU32, by: impl Fn(u32) -> u32) -> u32 {
    let (Ok(before) | Err(before)) = count.try_update(Relaxed, Relaxed, |before| Some(by(before)));
    by(before)
}

/// The records of one node.
#[derive(Default)]
pub(crate) struct Reputations {
    records: BTreeMap<Address, Arc<Record>>,
    /// When they were last aged.
    aged: Mono,
    /// How many held a proof then.
    proven: usize,
}

impl Reputations {
    /// Of a `peer` who has no seat yet. It puts nobody on record.
    pub(crate) fn rate(&self, peer: SocketAddr) -> Rated {
        let address = Address::of(peer);
        Rated {
            address,
            standing: self.records.get(&address).map_or(Standing::Unknown, |record| record.standing()),
        }
    }

    /// While the records are full, further addresses stay unknown: a flood of them pushes out none that is known.
    pub(crate) fn origin(&mut self, peer: SocketAddr, now: Mono) -> Origin {
        self.age(now);
        let address = Address::of(peer);
        if self.records.len() >= ADDRESSES_MAX && !self.records.contains_key(&address) {
            return Origin::unrecorded(peer);
        }
        Origin { peer, address, record: self.records.entry(address).or_default().clone() }
    }

    /// Forgets, once a minute. Proofs fade as fast as failures while they take more than half of the records.
    fn age(&mut self, now: Mono) {
        let passed = u32::try_from(now.since(self.aged).as_secs() / MINUTE.as_secs()).unwrap_or(u32::MAX);
        if passed == 0 {
            return;
        }
        let halved = |count: u32| count.checked_shr(passed).unwrap_or(0);
        let crowded = std::mem::take(&mut self.proven) > ADDRESSES_MAX / 2;
        self.aged = self.aged + MINUTE * passed;
        self.records.retain(|_, record| {
            let minutes =
                change(
                    &record.minutes,
                    |left| if crowded { halved(left) } else { left.saturating_sub(passed) },
                );
            let failures = change(&record.failures, halved);
            self.proven += usize::from(minutes > 0);
            minutes > 0 || failures > 0 || Arc::strong_count(record) > 1
        });
    }
}

#[cfg(test)]
mod tests {
    use super::Standing::{Known, Suspect, Unknown};
    use super::*;
    use crate::address::peer;

    fn minute(n: u32) -> Mono {
        Mono(MINUTE * n)
    }

    #[test]
    fn an_address_stands_by_how_its_attempts_have_ended() {
        let mut all = Reputations::default();
        let mut after = |failures, proof| {
            let origin = all.origin(peer(1), minute(0));
            (0..failures).for_each(|_| origin.failed());
            if proof {
                origin.proven();
            }
            all.rate(peer(1)).standing
        };
        assert_eq!([after(FAILURES_FREE, false), after(1, false), after(0, true)], [Unknown, Suspect, Known]);
        assert_eq!(
            [after(FAILURES_FREE, false), after(5000, false), after(0, true)],
            [Known, Unknown, Known]
        );
    }

    #[test]
    fn failures_are_forgiven_in_minutes_and_a_proof_lasts_a_day() {
        let mut all = Reputations::default();
        let (mob, user) = (all.origin(peer(1), minute(0)), all.origin(peer(2), minute(0)));
        (0..100_000).for_each(|_| mob.failed());
        user.proven();
        drop(user);
        let mut at = |n| [1, 2].map(|machine| all.origin(peer(machine), minute(n)).standing());
        assert_eq!([at(1), at(6), at(7)], [[Suspect, Known], [Suspect, Known], [Unknown, Known]]);
        assert_eq!([at(PROOF_MINUTES - 1), at(PROOF_MINUTES)], [[Unknown, Known], [Unknown, Unknown]]);
        mob.proven();
        assert_eq!(at(PROOF_MINUTES)[0], Known, "a record that is in use is not lost");
    }

    #[test]
    fn i7_a_flood_of_addresses_takes_bounded_memory_and_pushes_out_none_that_is_known() {
        let mut all = Reputations::default();
        all.origin(peer(0), minute(0)).proven();
        for n in 0..20 {
            (1..20_000).for_each(|machine| all.origin(peer(machine), minute(n)).failed());
            assert_eq!((all.records.len(), all.rate(peer(0)).standing), (ADDRESSES_MAX, Known));
        }
        all.age(minute(20));
        assert_eq!(all.records.len(), 1);
    }

    #[test]
    fn i7_more_users_than_records_do_not_keep_a_mob_off_them_for_a_day() {
        let mut all = Reputations::default();
        (1..20_000).for_each(|machine| all.origin(peer(machine), minute(0)).proven());
        (1..=15).for_each(|n| all.age(minute(n)));
        assert!(all.records.is_empty());
    }
}
