//! How many slow reads may ask another holder. That helps where one is slow. Where all are, it makes each holder send
//! everything, since no request can be taken back (decision 0056). Source: gRFC A6, throttling of hedged calls.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use benteng_host::{Clock, Mono};
use tokio::sync::{Semaphore, SemaphorePermit};

/// Reads that hedge at once. Beside a holder that is well each is soon done.
const AT_ONCE: usize = 2;
/// The longest rest after a hedge in vain.
const REST_MAX: Duration = Duration::from_secs(10);

/// Those of one gateway.
pub(crate) struct Hedges {
    turns: Semaphore,
    rest_until: Mutex<Mono>,
}

impl Default for Hedges {
    fn default() -> Hedges {
        Hedges { turns: Semaphore::new(AT_ONCE), rest_until: Mutex::default() }
    }
}

impl Hedges {
    /// Waits until one more read may hedge; it may until it drops this.
    pub(crate) async fn turn(&self, clock: &dyn Clock) -> Option<SemaphorePermit<'_>> {
        let turn = self.turns.acquire().await.ok();
        let until = *self.rest_until();
        clock.sleep_until(until).await;
        turn
    }

    /// A read that `began` then has hedged, and its first holder has won. None hedges for as long again: turns go to the
    /// oldest reads, so in a queue each would get one just before its end.
    pub(crate) fn was_in_vain(&self, began: Mono, now: Mono) {
        *self.rest_until() = now + now.since(began).min(REST_MAX);
    }

    fn rest_until(&self) -> MutexGuard<'_, Mono> {
        self.rest_until.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
