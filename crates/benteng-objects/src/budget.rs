//! Admission by bytes, or by number: what is not admitted waits, for a bounded time, and is then refused (I7).

mod line; // whose turn it is

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use benteng_host::{Clock, timeout};
use bytes::Bytes;
use tokio::sync::oneshot;

use self::line::{Line, Place};
use crate::{Error, Result};

/// A number of bytes, or of turns, that requests share. Of those who wait a small one passes large ones, but not for ever,
/// and equal ones keep their order (decision 0062).
pub(crate) struct Budget {
    what: &'static str,
    room: Room,
    total: usize,
    wait: Duration,
}

/// Bytes taken; given back when dropped.
pub(crate) struct Permit {
    room: Room,
    bytes: usize,
}

impl Permit {
    /// Gives back all but `bytes`.
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        let rest = self.bytes.saturating_sub(bytes);
        if rest > 0 {
            self.bytes -= rest;
            self.room.change(|line| line.give_back(rest));
        }
    }

    /// The same `bytes`; this is given back with the last of them, whoever has them by then.
    pub(crate) fn tied_to(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(Counted { bytes, _room: self })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

struct Counted {
    bytes: Bytes,
    _room: Permit,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Budget {
    /// `total` bytes; a request waits for its share at most `wait`.
    pub(crate) fn new(what: &'static str, total: usize, wait: Duration) -> Budget {
        Budget { what, room: Room(Arc::new(Mutex::new(Line::new(total)))), total, wait }
    }

    /// Takes `bytes`, waiting for room. More than all there is counts as all there is: such a request runs alone.
    ///
    /// Errors: `Unavailable` if there is none within the time. Cancellation: nothing is taken.
    pub(crate) async fn take(&self, clock: &dyn Clock, bytes: usize) -> Result<Permit> {
        self.take_within(clock, bytes, self.wait).await
    }

    /// As [`Budget::take`], with a `wait` of the caller's.
    pub(crate) async fn take_within(
        &self,
        clock: &dyn Clock,
        bytes: usize,
        wait: Duration,
    ) -> Result<Permit> {
        if let Some(permit) = self.try_take(bytes) {
            return Ok(permit);
        }
        metrics::counter!("benteng_objects_admission_waits_total", "budget" => self.what).increment(1);
        let (serve, served) = oneshot::channel();
        let place = self.room.change(|line| line.join(bytes.min(self.total), serve));
        let _waiting = Waiting { room: &self.room, place };
        if let Ok(Ok(permit)) = timeout(clock, wait, served).await {
            return Ok(permit);
        }
        metrics::counter!("benteng_objects_admission_refusals_total", "budget" => self.what).increment(1);
        Err(Error::Unavailable { why: format!("too many {} are in flight", self.what) })
    }

    /// Takes `bytes` if they are free now, and nobody waits.
    pub(crate) fn try_take(&self, bytes: usize) -> Option<Permit> {
        self.take_leaving(bytes, 0)
    }

    /// Takes `bytes` if half of all stays free: for what is only convenient, so that
    /// readers that stall on half of the budget never starve the others.
    pub(crate) fn take_spare(&self, bytes: usize) -> Option<Permit> {
        self.take_leaving(bytes, self.total / 2)
    }

    /// Whether more than half is taken, or somebody waits.
    pub(crate) fn is_short(&self) -> bool {
        self.room.line().unclaimed() < self.total / 2
    }

    /// Until the next call it is `bytes` smaller; what was taken stays. The rest must hold the largest request.
    pub(crate) fn withhold(&self, bytes: usize) {
        self.room.change(|line| line.withhold(bytes));
    }

    fn take_leaving(&self, bytes: usize, left: usize) -> Option<Permit> {
        let bytes = bytes.min(self.total);
        let taken = self.room.line().take_leaving(bytes, left);
        taken.then(|| Permit { room: self.room.clone(), bytes })
    }
}

type Serve = oneshot::Sender<Permit>;

#[derive(Clone)]
struct Room(Arc<Mutex<Line<Serve>>>);

impl Room {
    fn line(&self) -> MutexGuard<'_, Line<Serve>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the line, and serves all whose turn has come by that.
    fn change<T>(&self, change: impl FnOnce(&mut Line<Serve>) -> T) -> T {
        let mut line = self.line();
        let changed = change(&mut line);
        let served: Vec<_> = std::iter::from_fn(|| line.serve()).collect();
        // A permit that nobody takes any more comes back here.
        drop(line);
        for (bytes, serve) in served {
            drop(serve.send(Permit { room: self.clone(), bytes }));
        }
        changed
    }
}

/// Leaves the line when it is dropped.
struct Waiting<'a> {
    room: &'a Room,
    place: Place,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.room.change(|line| line.leave(self.place));
    }
}

#[cfg(test)]
mod tests {
    use benteng_host::real::SystemClock;
    use futures::poll;

    use super::*;

    #[tokio::test]
    async fn i7_what_finds_no_room_is_refused_in_time_and_room_comes_back() {
        let clock = SystemClock::new();
        let budget = Budget::new("tests", 100, Duration::from_millis(20));
        let mut all = budget.take(&clock, 1_000).await.expect("one may have all");
        let refused = budget.take(&clock, 1).await.err();
        assert!(matches!(refused, Some(Error::Unavailable { .. })), "{refused:?}");
        all.shrink_to(60);
        let some = budget.take(&clock, 40).await.expect("40 came back");
        assert!(budget.take_spare(1).is_none());
        drop(all);
        assert!(budget.take_spare(10).is_some(), "60 are free, 10 of them above the half");
        assert!(budget.take_spare(11).is_none());
        drop(some);
    }

    #[tokio::test]
    async fn i7_what_is_withheld_is_waited_for() {
        let (clock, budget) = (SystemClock::new(), Budget::new("tests", 100, Duration::from_hours(1)));
        let mut held = budget.try_take(70).expect("all is free");
        budget.withhold(50);
        let [mut first, mut second] = [10, 20].map(|bytes| Box::pin(budget.take(&clock, bytes)));
        assert!(poll!(&mut first).is_pending() && poll!(&mut second).is_pending());
        held.shrink_to(40);
        let _first = first.await.expect("it fits into the half");
        assert!(poll!(&mut second).is_pending());
        budget.withhold(0);
        assert!(second.await.is_ok());
    }

    #[tokio::test]
    async fn who_is_dropped_takes_nothing_and_stands_in_nobodys_way() {
        let (clock, budget) = (SystemClock::new(), Budget::new("tests", 100, Duration::from_hours(1)));
        let mut held = budget.try_take(100).expect("all is free");
        let [mut first, mut second, mut third] =
            [10, 20, 30].map(|bytes| Box::pin(budget.take(&clock, bytes)));
        for waiting in [&mut first, &mut second, &mut third] {
            assert!(poll!(waiting).is_pending());
        }
        held.shrink_to(70);
        // One has been served without knowing it, and one has not.
        drop((third, first));
        drop((second.await.expect("it fits"), held));
        assert!(budget.try_take(100).is_some());
    }
}
