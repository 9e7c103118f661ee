//! Site time (C4): the leader's, monotonic, slewed towards the median of the members' clocks.
//! Every node carries an estimate: the last sample it heard plus its own monotonic time.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use benteng_host::planted::{Bug, planted};
use benteng_host::{Clock, Mono, Wall};
use benteng_meta::ids::SiteTime;

/// A larger difference is told to the operator, microseconds.
const OFF_MAX: u64 = 60_000_000;
/// Clocks that are further ahead are not followed while the site runs: no time zone explains it (decision 0039).
const FOLLOWED_MAX: i64 = 24 * 3_600_000_000;
/// Nor does a start step further, and so far site time is slewed back. Time that is behind is set right by one command;
/// time that is years ahead would stay so, and end whatever is kept for a while (decision 0047).
const STEP_MAX: i64 = 30 * FOLLOWED_MAX;
/// Site time that is further ahead of the clocks stays so.
pub const TIME_MADE_UP_MAX: Duration = Duration::from_micros(STEP_MAX.unsigned_abs());
/// No reply of the leader is that old when it is heard.
const SAMPLE_AGE_MAX: i64 = 2_000_000;
/// Slewing changes the rate by one part in so many.
const SLEW: i64 = 20;

struct Estimate {
    at: Mono,
    time: i64,
    /// Whether anything but the state of an earlier life stands behind the estimate.
    sampled: bool,
}

/// This node's estimate of site time.
pub(crate) struct SiteClock {
    estimate: Mutex<Estimate>,
}

impl SiteClock {
    /// Starts from the stamp of the last command applied.
    pub(crate) fn new(clock: &dyn Clock, last: SiteTime) -> SiteClock {
        SiteClock { estimate: Mutex::new(Estimate { at: clock.now(), time: last.0, sampled: false }) }
    }

    fn lock(&self) -> MutexGuard<'_, Estimate> {
        self.estimate.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Site time now, as far as this node knows.
    pub(crate) fn now(&self, clock: &dyn Clock) -> SiteTime {
        let estimate = self.lock();
        SiteTime(estimate.time.saturating_add(micros(clock.now().since(estimate.at))))
    }

    /// Whether the leader, or a majority of clocks, stands behind the estimate.
    pub(crate) fn is_sampled(&self) -> bool {
        self.lock().sampled
    }

    /// Takes a sample from the leader's reply. An estimate that is surely ahead of it is slewed: else this node, once it
    /// leads, would undo what the leader has made up for.
    pub(crate) fn sample(&self, clock: &dyn Clock, heard: SiteTime) {
        let mut estimate = self.lock();
        let at = clock.now();
        let elapsed = micros(at.since(estimate.at));
        let own = estimate.time.saturating_add(elapsed);
        estimate.sampled = true;
        let time = match own.saturating_sub(heard.0) {
            ..0 => heard.0,
            // Left alone, as by the leader's own reads: each new estimate drops a part of a microsecond, and all the time
            // that could have been slewed.
            0..SAMPLE_AGE_MAX => return,
            ahead => own - (ahead - SAMPLE_AGE_MAX).min(elapsed / SLEW),
        };
        *estimate = Estimate { at, time, sampled: true };
    }

    /// The state has got to this stamp. After a start it lies behind the log, whose stamps may be far ahead of what
    /// the members' clocks say now: a leader that stamped by those would let every deadline pass.
    pub(crate) fn reached(&self, clock: &dyn Clock, stamp: SiteTime) {
        if !planted(Bug::TimeBehindLog) {
            self.step(clock, stamp);
        }
    }

    /// It is `to` at least.
    pub(crate) fn step(&self, clock: &dyn Clock, to: SiteTime) {
        let mut estimate = self.lock();
        let at = clock.now();
        let own = estimate.time.saturating_add(micros(at.since(estimate.at)));
        if own < to.0 {
            *estimate = Estimate { at, time: to.0, sampled: estimate.sampled };
        }
    }

    /// The leader's turn, about every heartbeat: `clocks` are wall clocks of a majority, just read.
    ///
    /// Returns the difference that is left, if it is more than a minute.
    pub(crate) fn slew(&self, clock: &dyn Clock, mut clocks: Vec<Wall>) -> Option<Duration> {
        clocks.sort_unstable();
        let middle = if planted(Bug::FastestClockWins) { 1 } else { 2 };
        let median = clocks.get(clocks.len().checked_sub(1)? / middle)?.0;
        let mut estimate = self.lock();
        let at = clock.now();
        let elapsed = micros(at.since(estimate.at));
        let own = estimate.time.saturating_add(elapsed);
        let off = median.saturating_sub(own);
        let fresh = !estimate.sampled;
        // A new site has no stamp, and counts from 1970.
        let is_believed = off <= STEP_MAX || own < STEP_MAX || planted(Bug::StartBelievesAnyClock);
        let time = if fresh && off > 0 && is_believed {
            // The site was off: nobody measured how long. A majority's median is the best there is.
            median
        } else if !(-STEP_MAX..=FOLLOWED_MAX).contains(&off) {
            own
        } else {
            // Never more than a twentieth of the time that passed, so time neither jumps nor stops.
            own.saturating_add(off.clamp(-elapsed / SLEW, elapsed / SLEW))
        };
        *estimate = Estimate { at, time, sampled: true };
        let left = median.saturating_sub(time).unsigned_abs();
        (left > OFF_MAX).then(|| Duration::from_micros(left))
    }
}

fn micros(d: Duration) -> i64 {
    i64::try_from(d.as_micros()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use benteng_host::Fut;

    use super::*;

    /// Nanoseconds, as the real clock has them.
    struct Hand(AtomicU64);

    impl Clock for Hand {
        fn now(&self) -> Mono {
            Mono(Duration::from_nanos(self.0.load(Ordering::Relaxed)))
        }
        fn wall(&self) -> Wall {
            Wall(0)
        }
        fn sleep_until(&self, _: Mono) -> Fut<()> {
            Box::pin(std::future::pending())
        }
    }

    fn after(hand: &Hand, micros: u64) {
        hand.0.fetch_add(1000 * micros, Ordering::Relaxed);
    }

    #[test]
    fn c4_one_clock_at_2038_moves_nothing() {
        let hand = Hand(AtomicU64::new(0));
        let site = SiteClock::new(&hand, SiteTime(1_000_000));
        site.slew(&hand, vec![Wall(1_000_000); 3]);
        after(&hand, 250_000);
        let warned = site.slew(&hand, vec![Wall(1_250_000), Wall(1_250_000), Wall(i64::MAX / 2)]);
        assert_eq!((site.now(&hand), warned), (SiteTime(1_250_000), None));
    }

    #[test]
    fn c4_a_majority_that_jumps_warns_and_time_runs_on() {
        let hand = Hand(AtomicU64::new(0));
        let site = SiteClock::new(&hand, SiteTime(0));
        site.slew(&hand, vec![Wall(0); 3]);
        after(&hand, 1_000_000);
        let warned = site.slew(&hand, vec![Wall(2 * 24 * 3_600_000_000); 3]);
        assert_eq!(site.now(&hand), SiteTime(1_000_000));
        assert!(warned.is_some());
    }

    #[test]
    fn c4_a_start_steps_by_thirty_days_at_most_and_as_many_are_slewed_back() {
        const LAST: i64 = 1_767_225_600_000_000;
        let check = |last: i64, clocks: i64, at_start: i64, in_twenty_seconds: i64| {
            let hand = Hand(AtomicU64::new(0));
            let site = SiteClock::new(&hand, SiteTime(last));
            site.slew(&hand, vec![Wall(clocks); 3]);
            assert_eq!(site.now(&hand), SiteTime(at_start), "from {last}, clocks at {clocks}");
            after(&hand, 20_000_000);
            site.slew(&hand, vec![Wall(clocks + 20_000_000); 3]);
            assert_eq!(site.now(&hand).0 - at_start, in_twenty_seconds, "from {last}, clocks at {clocks}");
        };
        check(0, LAST, LAST, 20_000_000);
        check(LAST, LAST + STEP_MAX, LAST + STEP_MAX, 20_000_000);
        check(LAST, LAST + STEP_MAX + 1, LAST, 20_000_000);
        check(LAST, LAST - STEP_MAX, LAST, 19_000_000);
        check(LAST, LAST - STEP_MAX - 1, LAST, 20_000_000);
    }

    #[test]
    fn c4_time_slews_and_never_goes_back() {
        let hand = Hand(AtomicU64::new(0));
        let site = SiteClock::new(&hand, SiteTime(0));
        site.slew(&hand, vec![Wall(10_000_000); 3]);
        assert_eq!(site.now(&hand), SiteTime(10_000_000), "after a stop the median is taken as it is");
        let mut last = site.now(&hand);
        for _ in 0..100 {
            after(&hand, 250_000);
            // The members' clocks stand five seconds behind and do not move.
            site.slew(&hand, vec![Wall(5_000_000); 3]);
            let now = site.now(&hand);
            assert!(now > last, "time stopped or went back");
            assert!(now.0 - last.0 >= 237_500, "slewed by more than a twentieth");
            last = now;
        }
    }

    #[test]
    fn c4_time_is_never_behind_what_was_applied() {
        let hand = Hand(AtomicU64::new(0));
        let site = SiteClock::new(&hand, SiteTime(1_000_000));
        site.slew(&hand, vec![Wall(2_000_000); 3]);
        // The log of the last life, whose clocks were an hour ahead.
        site.reached(&hand, SiteTime(3_600_000_000));
        assert_eq!(site.now(&hand), SiteTime(3_600_000_000));
        after(&hand, 1_000_000);
        site.reached(&hand, SiteTime(3_600_000_000));
        assert_eq!(site.now(&hand), SiteTime(3_601_000_000), "an old stamp does not hold time up");
        after(&hand, 1_000_000);
        assert!(site.slew(&hand, vec![Wall(4_000_000); 3]).is_some(), "and the operator hears of it");
        assert_eq!(site.now(&hand), SiteTime(3_601_900_000), "a twentieth of two seconds is made up for");
    }

    #[test]
    fn c4_a_leader_that_reads_all_the_time_keeps_time() {
        let hand = Hand(AtomicU64::new(0));
        let (site, wall) = (SiteClock::new(&hand, SiteTime(0)), || micros(hand.now().0));
        for _ in 0..400 {
            for _ in 0..500 {
                hand.0.fetch_add(500_500, Ordering::Relaxed);
                site.sample(&hand, site.now(&hand));
            }
            site.slew(&hand, vec![Wall(wall()); 3]);
        }
        assert_eq!(site.now(&hand), SiteTime(wall()));
    }

    /// The machines started with local time in their clocks, and were set right then.
    #[test]
    fn c4_eight_hours_are_made_up_for_on_leader_and_follower() {
        const AHEAD: i64 = 8 * 3_600_000_000;
        let hand = Hand(AtomicU64::new(0));
        let [leader, follower] = [(); 2].map(|()| SiteClock::new(&hand, SiteTime(AHEAD)));
        let wall = || micros(hand.now().0);
        while wall() < (SLEW + 1) * AHEAD {
            after(&hand, 5_000_000);
            leader.slew(&hand, vec![Wall(wall()); 3]);
            follower.sample(&hand, leader.now(&hand));
            assert!(follower.now(&hand) >= leader.now(&hand), "its deadlines would pass early");
        }
        assert_eq!(leader.now(&hand), SiteTime(wall()));
        assert!(follower.now(&hand).0 <= wall() + SAMPLE_AGE_MAX);
    }

    #[test]
    fn c4_after_a_quiet_night_deadlines_are_not_past() {
        let hand = Hand(AtomicU64::new(0));
        let follower = SiteClock::new(&hand, SiteTime(1));
        assert!(!follower.is_sampled());
        follower.sample(&hand, SiteTime(8 * 3_600_000_000));
        after(&hand, 10);
        assert_eq!(follower.now(&hand), SiteTime(8 * 3_600_000_000 + 10));
        follower.sample(&hand, SiteTime(5));
        assert!(follower.now(&hand).0 > 8 * 3_600_000_000, "a late reply does not turn time back");
    }
}
