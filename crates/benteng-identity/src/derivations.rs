//! Few passwords are worked on at one time: each costs 10 ms of a core, and guessing must not take all cores.
//! Nor must it keep others from logging in: no address, and no standing, has more in the queue than are worked on at once
//! (decisions 0065 and 0066).

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use benteng_host::{Address, Origin, Standing, TaskFailed, Tasks, compute};
use tokio::sync::Semaphore;

/// Of one door. Further ones wait; what strangers may hold bounds how many (decision 0064).
const LOGINS_MAX: usize = 4;
/// Of the node; only proven callers set passwords.
const NEW_PASSWORDS_MAX: usize = 2;

/// One queue for turns; clones share it.
#[derive(Clone)]
pub(crate) struct Derivations {
    turns: Arc<Semaphore>,
    /// Places in the queue, by standing.
    standings: Arc<[Semaphore; Standing::ALL.len()]>,
    addresses: Arc<Mutex<BTreeMap<Address, Party>>>,
}

/// The logins of one address that are under way; there is one at least.
struct Party {
    logins: usize,
    /// Among those of its standing.
    places: Arc<Semaphore>,
}

/// One login of a [`Party`], until it is dropped.
struct Member<'a>(&'a Derivations, Address);

impl Drop for Member<'_> {
    fn drop(&mut self) {
        if let Entry::Occupied(mut party) = self.0.addresses().entry(self.1) {
            party.get_mut().logins -= 1;
            if party.get().logins == 0 {
                party.remove();
            }
        }
    }
}

impl Derivations {
    pub(crate) fn for_logins() -> Derivations {
        Derivations::of(LOGINS_MAX)
    }

    pub(crate) fn for_new_passwords() -> Derivations {
        Derivations::of(NEW_PASSWORDS_MAX)
    }

    fn of(turns: usize) -> Derivations {
        let standings = Arc::new(Standing::ALL.map(|_| Semaphore::new(turns)));
        Derivations { turns: Arc::new(Semaphore::new(turns)), standings, addresses: Arc::default() }
    }

    fn addresses(&self) -> MutexGuard<'_, BTreeMap<Address, Party>> {
        self.addresses.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// As [`Derivations::run`], behind all others that came `from` the same address, a few of each other one of its standing,
    /// and a few of each other standing.
    pub(crate) async fn run_for<T: Send + 'static>(
        &self,
        from: &Origin,
        tasks: &dyn Tasks,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, TaskFailed> {
        let (_member, places) = self.join(from.address());
        let _place = places.acquire().await.expect("it is never closed");
        let _class = self.standings[from.standing() as usize].acquire().await.expect("it is never closed");
        self.run(tasks, work).await
    }

    fn join(&self, from: Address) -> (Member<'_>, Arc<Semaphore>) {
        let mut addresses = self.addresses();
        let first = || Party { logins: 0, places: Arc::new(Semaphore::new(LOGINS_MAX)) };
        let party = addresses.entry(from).or_insert_with(first);
        party.logins += 1;
        (Member(self, from), Arc::clone(&party.places))
    }

    /// Runs `work` when it is its turn.
    ///
    /// Cancellation: work that has begun goes on and keeps its turn, so hanging up gains nothing.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        tasks: &dyn Tasks,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, TaskFailed> {
        let turn = Arc::clone(&self.turns).acquire_owned().await.expect("it is never closed");
        let in_turn = move || {
            let _turn = turn;
            work()
        };
        compute(tasks, "password derivation", in_turn).await
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use benteng_host::{Fut, Task};

    use super::*;

    type Work = Box<dyn FnOnce() + Send>;

    /// Keeps work until the test runs it.
    #[derive(Default)]
    struct Held(Mutex<Vec<Work>>);

    impl Tasks for Held {
        fn spawn(&self, name: &'static str, _: Fut<()>) -> Task {
            panic!("{name} is no derivation")
        }

        fn blocking(&self, _: &'static str, work: Work) -> Fut<Result<(), TaskFailed>> {
            self.0.lock().expect("no panic").push(work);
            Box::pin(std::future::pending())
        }
    }

    fn origin(machine: u8) -> Origin {
        Origin::unrecorded(([10, 0, 0, machine], 1).into())
    }

    /// Whose passwords have been worked on after two rounds, if those `from` there come in this order.
    fn first_served(from: &[Origin]) -> Vec<Address> {
        let (derivations, held, done) =
            (Derivations::for_logins(), Held::default(), Arc::new(Mutex::new(Vec::new())));
        let mut logins = Vec::new();
        for from in from {
            let (address, done) = (from.address(), Arc::clone(&done));
            logins.push(Box::pin(
                derivations.run_for(from, &held, move || done.lock().expect("no panic").push(address)),
            ));
        }
        for _round in 0..2 {
            for login in &mut logins {
                assert!(login.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            }
            let begun = std::mem::take(&mut *held.0.lock().expect("no panic"));
            // Each has its answer, and the next of the mob moves up.
            logins.drain(..begun.len());
            begun.into_iter().for_each(|work| work());
        }
        drop(logins);
        assert!(derivations.addresses().is_empty());
        done.lock().expect("no panic").clone()
    }

    #[test]
    fn i7_a_password_waits_behind_no_mob_of_another_address() {
        let all: Vec<_> = [1; 100].into_iter().chain([2]).map(origin).collect();
        let served = first_served(&all);
        assert!(served.len() == 2 * LOGINS_MAX && served.contains(&origin(2).address()), "{served:?}");
    }

    #[test]
    fn i7_a_password_waits_behind_no_mob_of_many_addresses_that_have_failed() {
        let all: Vec<_> = (1..=101).map(origin).collect();
        assert!(!first_served(&all).contains(&origin(101).address()), "nothing tells them apart yet");
        all[..100].iter().cycle().take(100 * 20).for_each(Origin::failed);
        assert!(first_served(&all).contains(&origin(101).address()));
    }

    #[test]
    fn a_turn_ends_with_its_work_not_with_its_caller() {
        let (derivations, held) = (Derivations::for_logins(), Held::default());
        for _round in 0..2 {
            for _ in 0..3 * LOGINS_MAX {
                let hangs_up = pin!(derivations.run(&held, || ()));
                assert!(hangs_up.poll(&mut Context::from_waker(Waker::noop())).is_pending());
            }
            let begun = std::mem::take(&mut *held.0.lock().expect("no panic"));
            assert_eq!(begun.len(), LOGINS_MAX);
            for work in begun {
                work();
            }
        }
    }
}
