//! Few passwords are worked on at one time: each costs 10 ms of a core, and guessing must not take all cores.

use std::sync::Arc;

use benteng_host::{TaskFailed, Tasks, compute};
use tokio::sync::Semaphore;

/// Of one door. Further ones wait; its connections bound how many.
const LOGINS_MAX: usize = 4;
/// Of the node; only proven callers set passwords.
const NEW_PASSWORDS_MAX: usize = 2;

/// One queue for turns; clones share it.
#[derive(Clone)]
pub(crate) struct Derivations(Arc<Semaphore>);

impl Derivations {
    pub(crate) fn for_logins() -> Derivations {
        Derivations(Arc::new(Semaphore::new(LOGINS_MAX)))
    }

    pub(crate) fn for_new_passwords() -> Derivations {
        Derivations(Arc::new(Semaphore::new(NEW_PASSWORDS_MAX)))
    }

    /// Runs `work` when it is its turn.
    ///
    /// Cancellation: work that has begun goes on and keeps its turn, so hanging up gains nothing.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        tasks: &dyn Tasks,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, TaskFailed> {
        let turn = Arc::clone(&self.0).acquire_owned().await.expect("it is never closed");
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
    use std::sync::Mutex;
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
