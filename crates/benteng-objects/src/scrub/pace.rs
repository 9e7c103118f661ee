//! How much a scrub reads, and when. A pass is planned for three quarters of its period (I4). One that was asked for goes
//! ahead of that plan as fast as its rate and its rests allow; whichever falls behind the plan catches up without rests.

use std::time::Duration;

/// From the beginning of a planned slice to that of the next.
pub(super) const APART: Duration = Duration::from_secs(10);
/// Between two of them at least.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// Least bytes of a slice: one chunk.
const SLICE_MIN: u64 = 5 << 20;
/// A pass that was asked for rests so many times as long as a step took: all nodes are asked at once, and requests go on.
const RESTS: u32 = 19;
/// A pass that is behind reads so many times what is planned. The last quarter of the period then has room for all once more:
/// small chunks are read a second time, with their segments.
const HASTE: u64 = 4;

/// Where a pass stands.
#[derive(Clone, Copy, Debug)]
pub(super) struct Standing {
    /// Bytes in the segments of chunks and log, and in the ordered store.
    pub(super) whole: u64,
    /// Bytes that it has read.
    pub(super) read: u64,
    /// Since the pass before it ended.
    pub(super) age: Duration,
    /// At which age it must have ended.
    pub(super) period: Duration,
    /// Bytes a second, not 0, if somebody asked for it.
    pub(super) asked_rate: Option<u64>,
}

/// What a pass does next.
#[derive(Clone, Copy, Debug)]
pub(super) struct Slice {
    /// Before it.
    pub(super) pause: Duration,
    /// Bytes.
    pub(super) budget: u64,
    /// After each step, so many times as long as that took.
    pub(super) rests: u32,
}

impl Standing {
    /// The slice after one that `took` so long.
    pub(super) fn next(&self, took: Duration) -> Slice {
        let slices = (self.period.as_secs() / 4 * 3 / APART.as_secs()).max(1);
        let (share, passed) = (self.whole.div_ceil(slices), self.age.as_secs() / APART.as_secs());
        let due = share.saturating_mul(passed.min(slices) + HASTE * passed.saturating_sub(slices));
        let (behind, planned) = (due.saturating_sub(self.read), share.max(SLICE_MIN));
        let budget = behind.clamp(planned, planned.saturating_mul(HASTE));
        let pause = APART.saturating_sub(took).max(PAUSE_MIN);
        let Some(rate) = self.asked_rate else { return Slice { pause, budget, rests: 0 } };
        let at_its_rate = |bytes: u64| Duration::from_micros(bytes.saturating_mul(1_000_000) / rate);
        if behind > planned {
            return Slice { pause: pause.min(at_its_rate(budget)), budget, rests: 0 };
        }
        let budget = self.whole.clamp(1, SLICE_MIN);
        Slice { pause: at_its_rate(budget), budget, rests: RESTS }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_hours(24);
    const PERIOD: Duration = DAY.saturating_mul(14);
    const LARGE: Standing =
        Standing { whole: 20 << 40, read: 0, age: Duration::ZERO, period: PERIOD, asked_rate: None };
    /// Bytes a second.
    const DISK: u64 = 100 << 20;

    /// The age at which a pass has read `bytes`, and the time that the disk worked for it.
    fn played(mut pass: Standing, bytes: u64) -> (Duration, Duration) {
        let (mut took, mut busy) = (Duration::ZERO, Duration::ZERO);
        while pass.read < bytes {
            let Slice { pause, budget, rests } = pass.next(took);
            let reading = Duration::from_micros(budget * 1_000_000 / DISK);
            took = reading * (1 + rests);
            (pass.read, pass.age, busy) = (pass.read + budget, pass.age + pause + took, busy + reading);
        }
        (pass.age, busy)
    }

    /// Found by reading: the time of reading came on top of the period, two days and more for such a disk.
    #[test]
    fn i4_a_large_slow_disk_is_read_within_the_period() {
        let (age, _) = played(LARGE, LARGE.whole);
        assert!(PERIOD / 2 < age && age < PERIOD / 5 * 4, "{age:?}");
    }

    /// Found by reading: 52 days when asked for, 21 for small chunks, and time that was lost stayed lost.
    #[test]
    fn i4_a_pass_that_falls_behind_keeps_its_period() {
        let asked = Standing { asked_rate: Some(64 << 20), ..LARGE };
        for (case, pass, times) in [
            ("asked for", asked, 1),
            ("asked for at the least rate", Standing { asked_rate: Some(1 << 20), ..LARGE }, 1),
            ("asked for just before another would have ended", Standing { age: 10 * DAY, ..asked }, 1),
            ("small chunks", LARGE, 2),
            ("small chunks, asked for", asked, 2),
            ("down for a week", Standing { age: 7 * DAY, ..LARGE }, 1),
        ] {
            let (age, _) = played(pass, times * pass.whole);
            assert!(age < PERIOD, "{case}: {:.1} days", age.div_duration_f64(DAY));
        }
    }

    #[test]
    fn a_pass_that_is_asked_for_and_in_time_keeps_its_rate_and_its_rests() {
        for rate in [1 << 20, 64 << 20] {
            let pass = Standing { whole: 10 << 30, asked_rate: Some(rate), ..LARGE };
            let (age, busy) = played(pass, pass.whole);
            assert_eq!(age, 20 * busy + Duration::from_secs(pass.whole / rate));
        }
    }

    #[test]
    fn a_clock_that_jumps_makes_no_slice_without_end() {
        let (planned, late) = (LARGE.next(APART), Standing { age: Duration::MAX, ..LARGE }.next(APART));
        assert_eq!((late.budget, late.pause), (HASTE * planned.budget, PAUSE_MIN));
    }
}
