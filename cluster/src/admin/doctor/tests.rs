//! Each finding, on a site that is well otherwise.

use benteng_http::api::{DiskStatus, NodeScrub};

use super::*;

fn node(id: u64) -> NodeStatus {
    NodeStatus {
        id,
        name: format!("n{id}"),
        zone: "z".into(),
        state: "active".into(),
        groups: 1024,
        scrub: Some(NodeScrub { last_finished_seconds: Some(3 * 86_400), ..NodeScrub::default() }),
        role: Some("voter".into()),
        reachable: Some(true),
        disk: Some(DiskStatus {
            total_bytes: 100,
            free_bytes: 50,
            chunks: 0,
            chunk_bytes: 0,
            quarantined: 0,
            hung_seconds: None,
            snapshot_lacks_bytes: None,
        }),
        lag: None,
        commands_behind: 0,
        clock_off_seconds: Some(0),
        certificates_end_seconds: Some(29 * 86_400),
        rpc: String::new(),
        s3: String::new(),
        http: String::new(),
        sql: String::new(),
        joined: String::new(),
        joined_seconds: 0,
    }
}

fn site() -> SiteStatus {
    SiteStatus {
        site: "s".into(),
        name: "s".into(),
        version: "0".into(),
        node: 1,
        health: Health::Healthy,
        survives_one_loss: true,
        copies: 3,
        copies_min: 2,
        leader: Some(1),
        sequence: 1,
        site_time: String::new(),
        site_time_off_seconds: Some(0),
        objects: 0,
        bytes: 0,
        chunks_short: 0,
        oldest_short_seconds: None,
        chunks_one_copy: 0,
        chunks_no_copy: 0,
        repair_ends_seconds: None,
        scrub_period_seconds: 14 * 86_400,
        groups_moving: 0,
        groups_short: 0,
        groups: 1024,
        copies_filled: 0,
        copies_to_fill: 0,
        nodes: (1..=3).map(node).collect(),
        notes: Vec::new(),
    }
}

#[test]
fn c4_nobody_is_told_to_wait_for_time_that_does_not_come_back() {
    for (days, words) in [(-1, "step-time"), (30, "an hour in twenty"), (31, "stays ahead")] {
        let found = site_time(&SiteStatus { site_time_off_seconds: Some(days * 86_400), ..site() });
        assert!(found.advice.contains(words), "{days} days: {found:?}");
    }
}

#[test]
fn each_trouble_is_found_and_comes_first() {
    let check = |change: fn(&mut SiteStatus), expected: Option<(&str, Level)>| {
        let mut status = site();
        change(&mut status);
        let report = report(&status, None, None);
        let worst = report.findings.first().expect("some check always runs");
        match expected {
            None => assert_eq!(worst.level, Level::Ok, "{report:?}"),
            Some((what, level)) => {
                assert_eq!((worst.check.as_str(), worst.level), (what, level));
                assert!(!worst.advice.is_empty(), "a finding says what to do: {worst:?}");
            }
        }
        assert_eq!(report.well, worst.level != Level::Problem);
    };
    check(|_| {}, None);
    check(|s| s.health = Health::Unavailable, Some(("quorum", Level::Problem)));
    check(|s| s.survives_one_loss = false, Some(("redundancy", Level::Warning)));
    check(|s| s.nodes[1].reachable = Some(false), Some(("nodes", Level::Problem)));
    check(|s| s.nodes[1].commands_behind = 9, Some(("replica of n2", Level::Warning)));
    check(|s| s.chunks_short = 5, Some(("copies", Level::Warning)));
    check(|s| s.groups_short = 5, Some(("copies", Level::Warning)));
    check(
        |s| (s.chunks_short, s.oldest_short_seconds) = (5, Some(SHORT_SECONDS_MAX + 1)),
        Some(("copies", Level::Problem)),
    );
    check(
        |s| s.nodes[2].disk.as_mut().expect("set above").free_bytes = 4,
        Some(("disk of n3", Level::Problem)),
    );
    check(
        |s| s.nodes[2].disk.as_mut().expect("set above").free_bytes = 10,
        Some(("disk of n3", Level::Warning)),
    );
    check(
        |s| s.nodes[2].disk.as_mut().expect("set above").hung_seconds = Some(9),
        Some(("disk of n3", Level::Problem)),
    );
    check(
        |s| s.nodes[2].disk.as_mut().expect("set above").snapshot_lacks_bytes = Some(9),
        Some(("disk of n3", Level::Problem)),
    );
    check(|s| s.nodes[1].clock_off_seconds = Some(-3600), Some(("clocks", Level::Warning)));
    check(|s| s.nodes[1].clock_off_seconds = Some(370_000_000), Some(("clocks", Level::Problem)));
    check(|s| s.nodes[1].certificates_end_seconds = Some(86_400), Some(("certificates", Level::Warning)));
    check(|s| s.nodes[1].certificates_end_seconds = Some(-1), Some(("certificates", Level::Problem)));
    check(|s| s.nodes[1].clock_off_seconds = None, None);
    check(|s| s.site_time_off_seconds = None, Some(("site time", Level::Warning)));
    check(|s| s.site_time_off_seconds = Some(3600), Some(("site time", Level::Warning)));
    check(|s| s.site_time_off_seconds = Some(-40 * 86_400), Some(("site time", Level::Problem)));
    check(|s| s.nodes[0].disk.as_mut().expect("set above").quarantined = 1, Some(("damage", Level::Warning)));
}

#[test]
fn one_line_tells_what_is_short_and_when_that_ends() {
    let check = |change: fn(&mut SiteStatus), expected: &str, level: Level| {
        let mut status = site();
        change(&mut status);
        let found = copies(&status, None);
        assert_eq!((found.message.as_str(), found.level), (expected, level));
    };
    check(|_| {}, "no chunk is short of copies; last scrub finished 3 days ago", Level::Ok);
    check(
        |s| s.nodes[1].scrub = Some(NodeScrub::default()),
        "no chunk is short of copies; no scrub has finished on every node yet",
        Level::Ok,
    );
    check(
        |s| {
            (s.chunks_short, s.chunks_one_copy) = (2, 2);
            (s.oldest_short_seconds, s.repair_ends_seconds) = (Some(9), Some(40));
        },
        "2 chunks have one copy, the oldest for 9 s; repair ends in 40 s",
        Level::Warning,
    );
    check(
        |s| (s.chunks_short, s.chunks_no_copy, s.oldest_short_seconds) = (3, 1, Some(9)),
        "1 chunks have NO good copy on the nodes that should hold them, 2 chunks lack a copy, the oldest for 9 s",
        Level::Problem,
    );
    let late = |s: &mut SiteStatus| {
        s.nodes[0].scrub.as_mut().expect("set above").last_finished_seconds = Some(30 * 86_400);
    };
    let mut status = site();
    late(&mut status);
    assert_eq!(scrub(&status).level, Level::Warning);
}

#[test]
fn i4_a_first_scrub_that_never_ends_is_late() {
    for (days, expected) in [(None, Level::Ok), (Some(21), Level::Ok), (Some(22), Level::Warning)] {
        let started_seconds = days.map(|days: u64| days * 86_400);
        let mut status = site();
        status.nodes[0].scrub = Some(NodeScrub { started_seconds, ..NodeScrub::default() });
        assert_eq!(scrub(&status).level, expected, "{days:?}");
    }
}

#[test]
fn i6_rows_that_nobody_compares_are_told_though_scrubs_end() {
    let is_told = |members: u64, joined_days: u64, compared_days: Option<u64>| {
        let mut status = SiteStatus { nodes: (1..=members).map(node).collect(), ..site() };
        status.nodes.push(NodeStatus { role: None, joined_seconds: u64::MAX, ..node(9) });
        status.nodes[0].joined_seconds = joined_days * 86_400;
        let rows_compared_seconds = compared_days.map(|days| days * 86_400);
        status.nodes[0].scrub = node(1).scrub.map(|scrub| NodeScrub { rows_compared_seconds, ..scrub });
        report(&status, None, None).findings.iter().any(|found| found.check == "rows")
    };
    assert!(is_told(3, 400, Some(22)) && !is_told(3, 400, Some(21)));
    assert!(is_told(2, 22, None) && !is_told(2, 21, None));
    assert!(!is_told(1, 400, None), "it has nobody to compare with");
}
