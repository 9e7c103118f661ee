//! The object layer's view of the site, as the API shows it.

use benteng_consensus::Group;
use benteng_host::Wall;
use benteng_http::api::{DiskStatus, Health, NodeScrub, NodeStatus, SiteStatus, rfc3339};
use benteng_meta::NodeState;
use benteng_meta::ids::{NodeId, PlacementGroup, SiteTime};
use benteng_objects::NodeView;

/// The site's status for an answer by node `me`.
pub(super) fn site(me: NodeId, group: &Group, status: benteng_objects::SiteStatus) -> SiteStatus {
    let members = status.nodes.iter().filter(|view| view.row.state != NodeState::Removed);
    let nodes: Vec<NodeStatus> = members.map(|view| node(view, status.now, group.wall())).collect();
    let voters = status.nodes.iter().filter(|view| view.voter);
    // A removed one that still holds a seat answers nobody.
    let up = voters.clone().filter(|view| stores(view) && view.row.state != NodeState::Removed);
    let copies = if status.chunks_alone + status.chunks_lost > 0 { 1 } else { status.copies_min };
    let survives = survives_one_loss(voters.count(), up.count(), copies);
    let mut notes = status.reasons;
    if !survives {
        let (why, advice) = exposure(&nodes);
        notes.push(format!("{why}; {advice}"));
    }
    if group.status().stalled {
        notes
            .push("the answering node's disk has no room for its log; delete objects or add room".to_owned());
    }
    let health = match (status.confirmed, status.healthy) {
        (false, _) => Health::Unavailable,
        (true, false) => Health::Degraded,
        (true, true) => Health::Healthy,
    };
    SiteStatus {
        site: status.site.to_string(),
        name: status.name,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        node: me.0,
        health,
        survives_one_loss: survives,
        copies: status.copies,
        copies_min: status.copies_min,
        leader: status.nodes.iter().find(|view| view.leader).map(|view| view.node.0),
        sequence: status.seq.0,
        site_time: rfc3339(status.now),
        site_time_off_seconds: status
            .confirmed
            .then(|| group.site_time().0.saturating_sub(group.wall().0) / 1_000_000),
        objects: status.objects,
        bytes: status.bytes,
        chunks_short: status.chunks_short,
        oldest_short_seconds: status.oldest_short.map(|since| age(since, status.now)),
        chunks_one_copy: status.chunks_alone,
        chunks_no_copy: status.chunks_lost,
        repair_ends_seconds: status.repair_seconds,
        scrub_period_seconds: status.scrub_period,
        groups_moving: u64::from(status.groups_moving),
        groups_short: u64::from(status.groups_short),
        groups: u64::from(PlacementGroup::COUNT),
        copies_filled: u64::from(status.filling.0),
        copies_to_fill: u64::from(status.filling.1),
        nodes,
        notes,
    }
}

/// I1 holds against the loss of any one of the nodes that are `up`: a majority of all `voters` is left, and of every
/// acknowledged byte, which at least `copies` hold, a copy.
fn survives_one_loss(voters: usize, up: usize, copies: u8) -> bool {
    up.saturating_sub(1) > voters / 2 && copies >= 2
}

/// Why the loss of a node would not be survived, and what to do about it.
pub(super) fn exposure(nodes: &[NodeStatus]) -> (&'static str, &'static str) {
    if nodes.len() < 3 {
        let why = "fewer than three nodes: the loss of one is not survived";
        (why, "add nodes until there are three: `benteng node add`")
    } else if nodes.iter().any(|node| node.reachable == Some(false)) {
        ("a node does not answer: the loss of another one is not survived", "start it, or replace it")
    } else if nodes.iter().any(|node| node.disk.is_some_and(|disk| disk.hung_seconds.is_some())) {
        ("a disk hangs: the loss of another node is not survived", "mend it, or replace its node")
    } else if nodes.iter().any(|node| node.disk.is_some_and(|disk| disk.snapshot_lacks_bytes.is_some())) {
        ("a node has no room to catch up: the loss of another one is not survived", "make room there")
    } else if nodes.iter().any(|node| node.commands_behind > 0) {
        ("a node is behind: the loss of another one may stop the site", "stop no node until it has caught up")
    } else {
        let why = "fewer than three voters or two durable copies: the loss of one node is not survived yet";
        (why, "both are given out by themselves: look again in a few minutes")
    }
}

/// Whether a node keeps up with the log, and can add to it.
pub(super) fn stores(view: &NodeView) -> bool {
    view.up
        && view.behind == 0
        && view.vitals.is_none_or(|v| v.hung_seconds.is_none() && v.snapshot_lacks_bytes.is_none())
}

/// Seconds that have passed since.
fn age(since: SiteTime, now: SiteTime) -> u64 {
    u64::try_from(now.0.saturating_sub(since.0) / 1_000_000).unwrap_or(0)
}

/// How the scrub of a node stands at site time `now`; `None` if it does not answer.
pub(super) fn scrub(view: &NodeView, now: SiteTime) -> Option<NodeScrub> {
    let report = view.report.as_ref()?;
    let (scrub, rows) = (&report.scrub, view.vitals.unwrap_or_default().rows);
    Some(NodeScrub {
        passes: scrub.ended,
        started: scrub.started.map(rfc3339),
        started_seconds: scrub.started.map(|at| age(at, now)),
        scrubbed_bytes: scrub.bytes,
        total_bytes: scrub.total,
        last_finished: scrub.last_ended.map(rfc3339),
        last_finished_seconds: scrub.last_ended.map(|at| age(at, now)),
        damaged_found: scrub.found,
        repaired: scrub.mended,
        quarantined: report.quarantined,
        segments_damaged_found: scrub.segments_found,
        log_damaged_found: scrub.log_found,
        log_damaged: scrub.log_damaged,
        store_rebuilt: scrub.store_given_up,
        rows_differing: rows.differing,
        rows_compared_seconds: rows.ended.map(|at| age(at, now)),
        asked: scrub.asked,
    })
}

/// One node, at site time `now`; `wall` is the time by which certificates are judged.
pub(super) fn node(view: &NodeView, now: SiteTime, wall: Wall) -> NodeStatus {
    let role = match (view.leader, view.voter) {
        (true, _) => "leader",
        (false, true) => "voter",
        (false, false) => "learner",
    };
    let state = match view.row.state {
        NodeState::Active => "active",
        NodeState::Draining => "draining",
        NodeState::Removed => "removed",
    };
    let member = view.row.state != NodeState::Removed;
    let row = &view.row;
    NodeStatus {
        id: view.node.0,
        name: row.name.clone(),
        zone: row.zone.clone(),
        state: state.to_owned(),
        groups: u64::from(view.groups),
        scrub: scrub(view, now),
        role: member.then(|| role.to_owned()),
        reachable: member.then_some(view.up),
        disk: view.report.as_ref().map(|report| DiskStatus {
            total_bytes: report.disk_total,
            free_bytes: report.disk_free,
            chunks: report.chunks,
            chunk_bytes: report.chunk_bytes,
            quarantined: report.quarantined,
            hung_seconds: view.vitals.and_then(|vitals| vitals.hung_seconds),
            snapshot_lacks_bytes: view.vitals.and_then(|vitals| vitals.snapshot_lacks_bytes),
        }),
        lag: view.lag,
        commands_behind: view.behind,
        clock_off_seconds: view.vitals.and_then(|vitals| vitals.clock_off).map(|off| off / 1_000_000),
        certificates_end_seconds: view
            .vitals
            .and_then(|vitals| vitals.certificates_end)
            .map(|end| end.saturating_sub(wall.0) / 1_000_000),
        rpc: row.doors.rpc.clone(),
        s3: row.doors.s3.clone(),
        http: row.doors.http.clone(),
        sql: row.doors.sql.clone(),
        joined: rfc3339(row.joined),
        joined_seconds: age(row.joined, now),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn i1_one_loss_is_survived_only_with_a_majority_and_a_copy_left() {
        let check = |voters: usize, up: usize, copies: u8, survives: bool| {
            let found = survives_one_loss(voters, up, copies);
            assert_eq!(found, survives, "{up} of {voters} voters are up, {copies} copies");
        };
        check(1, 1, 1, false);
        check(2, 2, 2, false);
        check(3, 3, 1, false);
        check(3, 3, 2, true);
        // One is down already.
        check(3, 2, 2, false);
        check(5, 4, 2, true);
        check(5, 3, 2, false);
    }
}
