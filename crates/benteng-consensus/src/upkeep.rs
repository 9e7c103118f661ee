//! What goes on beside the commands: making the state durable so that the log can be purged (S4).

use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;

use benteng_host::planted::{Bug, planted};
use benteng_host::sleep;
use openraft::async_runtime::WatchReceiver;

use crate::group::Inner;
use crate::held::Held;

/// How often it is looked whether the log may be purged.
const TURN: Duration = Duration::from_secs(1);
/// What was applied since the state was flushed is replayed after a crash: beyond so many entries it is flushed, but
/// not more often than each so many turns. Every eighth flush starts a merge, however little they held (decision 0053).
const FLUSH_ENTRIES: u64 = 1000;
const FLUSH_TURNS: u32 = 60;
/// Until the first one: else a node that crashes again and again would replay more each time.
const FIRST_FLUSH_TURNS: u32 = 10;
/// Each boot begins a segment, however little it writes: beyond this many the older ones are
/// purged though they hold few entries, so that boots in a row take bounded room (I7).
const SEGMENTS_MAX: usize = 16;
/// What such a purge leaves, for followers that are behind.
const SEGMENTS_KEPT: usize = 8;
/// How long closing a damaged segment may take: a full device makes it wait, and what is purged meanwhile makes room.
const ROLL_DEADLINE: Duration = Duration::from_secs(5);

/// How far purges have come since the start, as log indexes.
#[derive(Default)]
struct Purges {
    /// Up to where Raft was asked already; it purges by itself once nobody is being sent those entries.
    asked: u64,
    /// The newest snapshot that was made for one, and so is durable (S4).
    snapshot: u64,
}

/// When the state is flushed without a purge.
struct Flushes {
    /// The log index of the last one; `None` before the first turn.
    flushed: Option<u64>,
    /// Until the next one, at least.
    turns: u32,
}

impl Flushes {
    const AT_START: Flushes = Flushes { flushed: None, turns: FIRST_FLUSH_TURNS };

    fn after(flushed: u64) -> Flushes {
        Flushes { flushed: Some(flushed), turns: FLUSH_TURNS }
    }

    /// Counts a turn. Returns whether one is due.
    fn turn(&mut self, applied: u64) -> bool {
        self.turns = self.turns.saturating_sub(1);
        // What is there at the start was read from the disk.
        applied.saturating_sub(*self.flushed.get_or_insert(applied)) >= FLUSH_ENTRIES && self.turns == 0
    }
}

/// Purges whenever the log has grown by half of what is kept, lies in too many segments, or is damaged somewhere.
pub(crate) async fn run(inner: Weak<Inner>) {
    let (mut flushes, mut purges) = (Flushes::AT_START, Purges::default());
    let mut held = Held::default();
    loop {
        let Some(group) = inner.upgrade() else { return };
        let turn = sleep(&*group.host.clock, TURN);
        let applied = group.raft.metrics().borrow_watched().last_applied.map_or(0, |id| id.index);
        report(&group);
        group.sessions.expire();
        group.machine.markers().expire(group.host.clock.now());
        if flushes.turn(applied) {
            match group.state.flush().await {
                Ok(()) => flushes = Flushes::after(applied),
                Err(e) => tracing::warn!(error = %e, "the state was not flushed; it is tried again"),
            }
        }
        match purge(&group, &mut purges, &mut held).await {
            // The snapshot flushed the state.
            Ok(Some(snapshot)) => flushes = Flushes::after(snapshot),
            Ok(None) => {}
            Err(e) => tracing::warn!(error = %e, "the raft log was not purged; it is tried again"),
        }
        drop(group);
        turn.await;
    }
}

/// Shows where this node stands in the group.
fn report(group: &Inner) {
    let metrics = group.raft.metrics().borrow_watched().clone();
    let gauge = |name: &'static str, value: u64| metrics::gauge!(name).set(value as f64);
    let last = metrics.last_log_index.unwrap_or(0);
    let applied = metrics.last_applied.map_or(0, |id| id.index);
    gauge("benteng_raft_term", metrics.current_term);
    // One number: the term in which this node leads, 0 if it does not.
    let leads = metrics.current_leader == Some(group.me);
    gauge("benteng_raft_leads_in_term", if leads { metrics.current_term } else { 0 });
    gauge("benteng_raft_knows_leader", u64::from(group.is_led()));
    gauge("benteng_raft_last_log_index", last);
    gauge("benteng_raft_applied_log_index", applied);
    gauge("benteng_raft_purged_log_index", metrics.purged.map_or(0, |id| id.index));
    gauge("benteng_raft_snapshot_lacks_bytes", group.snapshot_lacks.load(Ordering::Relaxed));
    let (damaged, mended) = group.log.damage();
    gauge("benteng_raft_log_segments_damaged", damaged);
    gauge("benteng_raft_log_segments_mended", mended);
    gauge("benteng_kv_bears_damage", u64::from(group.state.damage().is_met()));
    gauge("benteng_kv_given_up", group.state.given_up());
}

/// Purges what may go. The last entry of the snapshot made for it, if one was.
async fn purge(group: &Inner, purges: &mut Purges, held: &mut Held) -> Result<Option<u64>, String> {
    let metrics = group.raft.metrics().borrow_watched().clone();
    let applied = metrics.last_applied.map_or(0, |id| id.index);
    let purged = metrics.purged.map_or(0, |id| id.index).max(purges.asked);
    let held = held.behind(group, &metrics, purged);
    let by_length = |last: u64| last.saturating_sub(group.log_keep).min(held);
    let too_long = |purged: u64| by_length(applied).saturating_sub(purged) > group.log_keep / 2;
    let crowded = group.log.segments() > SEGMENTS_MAX;
    // What is not applied yet stays: a purge that frees nothing is not tried each second.
    let older = if crowded { group.log.last_before_newest(SEGMENTS_KEPT).min(held) } else { 0 };
    let older = older.max(damaged(group).await?).min(applied);
    if (!too_long(purged) && older <= purged) || group.state.damage().is_mending() {
        return Ok(None);
    }
    // A snapshot reaches as far beyond its purge as the log is kept, so it serves the next ones, too. A flush for each
    // made three times as many tables, and merges.
    let is_covered = older <= purges.snapshot.max(purged) && !too_long(purges.snapshot.max(purged));
    let made = if is_covered && !planted(Bug::FlushForEachPurge) {
        None
    } else {
        Some(snapshot(group, applied).await?)
    };
    purges.snapshot = made.unwrap_or(purges.snapshot);
    let long = if too_long(purged) { by_length(made.unwrap_or(applied)) } else { 0 };
    let upto = older.max(long).min(purges.snapshot);
    group.raft.trigger().purge_log(upto).await.map_err(|e| e.to_string())?;
    purges.asked = upto;
    tracing::info!(log_index = upto, "raft log purged");
    Ok(made)
}

/// The last entry of a new snapshot, `applied` or a later one. The builder captures the state and flushes it (S4).
async fn snapshot(group: &Inner, applied: u64) -> Result<u64, String> {
    group.raft.trigger().snapshot().await.map_err(|e| e.to_string())?;
    let ready = group.raft.wait(Some(Duration::from_secs(30)));
    let covered = move |m: &openraft::RaftMetrics<crate::types::Types>| {
        m.snapshot.is_some_and(|id| id.index >= applied)
    };
    let metrics = ready.metrics(covered, "snapshot for a purge").await.map_err(|e| e.to_string())?;
    Ok(metrics.snapshot.map_or(0, |id| id.index))
}

/// The last entry of the damaged part of the log; 0: nothing is damaged.
async fn damaged(group: &Inner) -> Result<u64, String> {
    if group.log.newest_is_damaged() {
        let roll = Box::pin(group.log.roll());
        if let Ok(rolled) = benteng_host::timeout(&*group.host.clock, ROLL_DEADLINE, roll).await {
            rolled.map_err(|e| e.to_string())?;
        }
    }
    group.log.mend().await.map(|last| last.unwrap_or(0)).map_err(|e| e.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds of the first three minutes in which a node flushes that applies `rate` entries in each.
    fn flushed_at(rate: u64) -> Vec<u64> {
        let (mut flushes, mut seconds) = (Flushes::AT_START, Vec::new());
        for second in 1..=180 {
            let applied = 50_000 + second * rate;
            if flushes.turn(applied) {
                flushes = Flushes::after(applied);
                seconds.push(second);
            }
        }
        seconds
    }

    #[test]
    fn the_state_is_flushed_soon_after_a_start_and_then_once_a_minute_at_most() {
        assert_eq!([200, 10, 0].map(flushed_at), [vec![10, 70, 130], vec![101], vec![]]);
    }
}
