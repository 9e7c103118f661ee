//! The leader keeps the site's time (C4): it reads the voters' clocks, tells all members what those agree on, and slews
//! site time towards it. A step is an operator's command (decision 0047).

use std::collections::BTreeSet;
use std::sync::Weak;
use std::time::Duration;

use benteng_host::{Wall, sleep};
use benteng_meta::codec;
use benteng_meta::ids::{NodeId, SiteTime};
use benteng_rpc::{Lane, Request};
use futures::future::{join, join_all};
use openraft::async_runtime::WatchReceiver;

use crate::group::{Group, Inner};
use crate::wire::{WireAgreed, WireClock};
use crate::{Error, Result, agreed, methods, read};

/// The leader reads the members' clocks as often as it sends heartbeats.
const TURN: Duration = Duration::from_millis(250);
/// A clock report that took longer is too old (C4).
const REPORT_DEADLINE: Duration = TURN.saturating_mul(2);
/// How long the leader may take to answer a step.
const STEP_DEADLINE: Duration = Duration::from_secs(2);
/// A clock that stays wrong is said again after this.
const WARN_TURN: Duration = Duration::from_secs(60);

impl Group {
    /// Site time, as far as this node knows.
    pub fn site_time(&self) -> SiteTime {
        self.inner.clock.now(&*self.inner.host.clock)
    }

    /// Wall-clock time for judging others: this node's own, unless a majority's clocks say another hour (C4).
    pub fn wall(&self) -> Wall {
        self.inner.agreed.wall(&*self.inner.host.clock)
    }

    /// By how much this node's wall clock is off from what a majority's agree on, microseconds; `None`
    /// while that is not known.
    pub fn clock_off(&self) -> Option<i64> {
        self.inner.agreed.off(&*self.inner.host.clock)
    }

    /// A time that is surely past, for whoever deletes by dates: both site time and the clocks say so (C4, I8).
    pub fn surely_past(&self) -> SiteTime {
        self.site_time().min(SiteTime(self.wall().0))
    }

    /// Steps site time forward to the clocks, if a majority of them says `now`, give or take a minute. Commands that are
    /// under way miss their deadlines, and readers may lose their floors (O5).
    ///
    /// Errors: `Unavailable`: no leader answers, or its clocks agree on no such time. It may be asked again.
    pub async fn step_time(&self, now: Wall) -> Result<()> {
        let inner = &self.inner;
        let refused = |why: String| Error::Unavailable { waited_ms: 0, why };
        read::read(inner).await?;
        match inner.leader().ok_or_else(|| refused("no leader is known".to_owned()))? {
            leader if leader == inner.me => step(inner, now).map_err(|why| refused(why.to_owned()))?,
            leader => {
                let request = request(inner, methods::STEP_TIME, Some(now));
                let answer = inner.rpc.call(leader, Lane::Unary, request, STEP_DEADLINE).await;
                answer
                    .map_err(|e| refused(format!("node {leader} leads, and does not step site time: {e}")))?;
            }
        }
        // The leader's answer brings its time here.
        read::read(inner).await
    }
}

/// The leader's side of [`Group::step_time`]. Errors: why not.
pub(crate) fn step(inner: &Inner, confirmed: Wall) -> std::result::Result<(), &'static str> {
    let clock = &*inner.host.clock;
    if inner.leader() != Some(inner.me) {
        return Err("this node does not lead");
    }
    let agreed = inner.agreed.now(clock).filter(|agreed| agreed::are_near(*agreed, confirmed));
    let agreed = agreed.ok_or("no majority of the clocks agrees on that time")?;
    inner.clock.step(clock, SiteTime(agreed.0));
    Ok(())
}

/// Keeps time while this node leads.
pub(crate) async fn run(inner: Weak<Inner>) {
    let mut warned = None;
    loop {
        let Some(group) = inner.upgrade() else { return };
        let turn = sleep(&*group.host.clock, TURN);
        let mut off = None;
        if group.leader() == Some(group.me) {
            let (voters, learners) = members(&group);
            // Learners have no say, but they judge signatures and stamp rows, too.
            (off, _) = join(follow(&group, &voters), read_clocks(&group, &learners)).await;
        }
        metrics::gauge!("benteng_site_time_off_seconds").set(off.map_or(0.0, |off| off.as_secs_f64()));
        if let Some(off) = group.agreed.off(&*group.host.clock) {
            metrics::gauge!("benteng_clock_off_seconds").set(off as f64 / 1e6);
        }
        let now = group.host.clock.now();
        if let Some(off) = off
            && warned.is_none_or(|at| now.since(at) >= WARN_TURN)
        {
            warned = Some(now);
            tracing::warn!(
                off_seconds = off.as_secs(),
                "site time differs from the members' clocks by more than a minute; see `benteng site doctor`"
            );
        }
        drop(group);
        turn.await;
    }
}

/// Slews site time towards the median of a majority of clocks. Returns the difference that is left, beyond a minute.
async fn follow(group: &Inner, voters: &BTreeSet<NodeId>) -> Option<Duration> {
    let clocks = read_clocks(group, voters).await;
    if let Some(agreed) = agreed::median(clocks.clone(), voters.len()) {
        group.agreed.set(&*group.host.clock, agreed);
    }
    // Without a majority time runs on as it did.
    if clocks.len() * 2 <= voters.len() {
        return None;
    }
    group.note_contact();
    // How far a start steps is reckoned from the last stamp, and that may stand in the log alone.
    if !group.clock.is_sampled() && !has_applied_earlier_terms(group) {
        return None;
    }
    group.clock.slew(&*group.host.clock, clocks)
}

fn has_applied_earlier_terms(group: &Inner) -> bool {
    let metrics = group.raft.metrics();
    let now = metrics.borrow_watched();
    now.last_applied.is_some_and(|id| *id.leader_id == now.current_term)
}

/// Voters and learners.
fn members(group: &Inner) -> (BTreeSet<NodeId>, BTreeSet<NodeId>) {
    let metrics = group.raft.metrics();
    let now = metrics.borrow_watched();
    let membership = now.membership_config.membership();
    (membership.voter_ids().collect(), membership.non_write_voter_ids().collect())
}

/// The clocks of those who answer in time. They hear by the way what the clocks of a majority said last.
async fn read_clocks(group: &Inner, members: &BTreeSet<NodeId>) -> Vec<Wall> {
    let agreed = group.agreed.now(&*group.host.clock);
    let asked = members.iter().map(|member| async move {
        if *member == group.me {
            return Some(group.host.clock.wall());
        }
        let request = request(group, methods::CLOCK, agreed);
        let reply = group.rpc.call(*member, Lane::Unary, request, REPORT_DEADLINE).await.ok()?;
        let report: WireClock = codec::decode(reply.parts.first()?).ok()?;
        Some(Wall(report.wall))
    });
    join_all(asked).await.into_iter().flatten().collect()
}

fn request(group: &Inner, method: u16, told: Option<Wall>) -> Request {
    let parts = told.map(|told| codec::encode(&WireAgreed { wall: told.0 })).into_iter().collect();
    Request { method, group: group.group, epoch: group.epoch, parts }
}
