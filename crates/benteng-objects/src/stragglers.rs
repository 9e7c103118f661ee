//! Holders that answer, but later than the others, again and again: requests go around them, but for one now and then
//! (decision 0034). Source: Dean and Barroso, "The Tail at Scale", 2013, latency-induced probation.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use benteng_host::planted::{Bug, planted};
use benteng_host::{Mono, probe};
use benteng_meta::ids::NodeId;

/// Who is late for less than this has had a hiccup.
const PATIENCE: Duration = Duration::from_secs(1);
/// From one trial to the next: so many times as long as was waited in vain, but no more than `PAUSE_MAX`.
const PAUSE_TIMES: u32 = 10;
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Who straggles at one kind of work.
pub(crate) struct Stragglers {
    work: &'static str,
    late: Mutex<BTreeMap<NodeId, Late>>,
}

struct Late {
    /// It has not been in time since.
    since: Mono,
    /// Zero while there is patience.
    pause: Duration,
    tried: Mono,
}

impl Stragglers {
    /// Nobody yet. `work` names it in logs and metrics.
    pub(crate) fn new(work: &'static str) -> Stragglers {
        Stragglers { work, late: Mutex::default() }
    }

    /// Whether `node` should be asked now. A yes for a straggler is its trial.
    pub(crate) fn admit(&self, node: NodeId, now: Mono) -> bool {
        let mut all = self.all();
        let Some(late) = all.get_mut(&node) else { return true };
        if now.since(late.tried) >= late.pause || planted(Bug::StragglersAwaited) {
            late.tried = now;
            return true;
        }
        probe("straggler_passed_over");
        metrics::counter!("benteng_objects_stragglers_passed_total", "work" => self.work, "holder" => node.to_string())
            .increment(1);
        false
    }

    /// `node` was given up, after it was waited for since `began`.
    pub(crate) fn was_late(&self, node: NodeId, began: Mono, now: Mono) {
        let mut all = self.all();
        let late = all.entry(node).or_insert(Late { since: now, pause: Duration::ZERO, tried: now });
        if now.since(late.since) < PATIENCE {
            return;
        }
        if late.pause.is_zero() {
            tracing::warn!(
                node = node.0,
                work = self.work,
                "a node is slower than the others and is passed over; look at its disk and link"
            );
        }
        (late.pause, late.tried) = ((now.since(began) * PAUSE_TIMES).clamp(PATIENCE, PAUSE_MAX), now);
    }

    /// `node` has done its part in time.
    pub(crate) fn kept_up(&self, node: NodeId) {
        self.all().remove(&node);
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<NodeId, Late>> {
        self.late.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_stays_late_gets_one_trial_now_and_then_until_it_keeps_up() {
        let (stragglers, node) = (Stragglers::new("tests"), NodeId(2));
        let at = |ms| Mono(Duration::from_millis(ms));
        let late = |ms| stragglers.was_late(node, at(ms - 250), at(ms));
        let admitted = |ms| stragglers.admit(node, at(ms));
        [250, 250, 700, 1249].into_iter().for_each(late);
        assert!(admitted(1249) && admitted(1249), "a hiccup");
        late(1250);
        assert_eq!([1250, 3749, 3750, 3750, 6250].map(admitted), [false, false, true, false, true]);
        assert!(stragglers.admit(NodeId(3), at(6250)));
        stragglers.kept_up(node);
        late(7000);
        assert!(admitted(7000) && admitted(7000), "what was before is forgotten");
    }
}
