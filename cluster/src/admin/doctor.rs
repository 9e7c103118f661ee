//! Checks of the site, each with what to do about what it found.

use benteng_consensus::TIME_MADE_UP_MAX;
use benteng_http::api::{DoctorReport, Finding, Health, Level, NodeStatus, SiteStatus};
use benteng_meta::ids::NodeId;

use super::status::exposure;
use crate::output::{bytes, duration};

/// The reserve of a disk (O6), percent: below it writes are refused.
const RESERVE_PERCENT: u64 = 5;
/// Below this a person has time to act.
const LOW_PERCENT: u64 = 15;
/// A copy that is missing for longer is not on its way any more.
const SHORT_SECONDS_MAX: u64 = 3600;
/// A clock that is off by more is said.
const CLOCK_SECONDS_MAX: u64 = 60;
/// One that is off by more makes certificates that others refuse: the node is cut off once it is started anew.
const CLOCK_SECONDS_FAR: u64 = 24 * 3600;
/// Certificates that we issue never come so near to their end.
const CERTIFICATE_SECONDS_LOW: i64 = 14 * 24 * 3600;
/// What to do about chunks without a good copy.
pub(super) const LOST_ADVICE: &str = "first start the nodes that are down: they may have copies; what still cannot be \
    read, PUT again from a backup or delete (a file of a table: the identical bytes, or drop the table)";

/// One finding per check, the worst first. `own`: what only the answering node knows.
/// `lost`: names of objects without a copy, if the caller may see them.
pub(super) fn report(status: &SiteStatus, own: Option<Finding>, lost: Option<&str>) -> DoctorReport {
    let mut findings = vec![
        quorum(status),
        redundancy(status),
        reach(status),
        copies(status, lost),
        damage(status),
        scrub(status),
        clocks(status),
        site_time(status),
        certificates(status),
    ];
    findings.extend(status.nodes.iter().filter_map(disk).chain(own));
    findings.extend(status.nodes.iter().filter_map(behind));
    findings.extend(status.nodes.iter().filter_map(differs).chain(uncompared(status)));
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.level));
    let well = findings.iter().all(|finding| finding.level != Level::Problem);
    DoctorReport { well, findings }
}

#[expect(clippy::needless_pass_by_value, reason = "texts are given away, made or not")]
fn finding(level: Level, check: &str, message: impl ToString, advice: &str) -> Finding {
    Finding { level, check: check.into(), message: message.to_string(), advice: advice.into() }
}

fn quorum(status: &SiteStatus) -> Finding {
    if status.health != Health::Unavailable {
        return finding(Level::Ok, "quorum", "a majority of the voters answers", "");
    }
    let advice = "start the nodes that are down; a node lost for good is replaced once a majority is back";
    finding(
        Level::Problem,
        "quorum",
        "no majority of the voters answers: writes and current reads are refused",
        advice,
    )
}

fn redundancy(status: &SiteStatus) -> Finding {
    if status.survives_one_loss {
        return finding(Level::Ok, "redundancy", "the loss of any one node is survived", "");
    }
    let (message, advice) = exposure(&status.nodes);
    finding(Level::Warning, "redundancy", message, advice)
}

fn reach(status: &SiteStatus) -> Finding {
    let silent = status.nodes.iter().filter(|node| node.reachable == Some(false));
    let silent: Vec<String> = silent.map(|node| format!("{} (id {})", node.name, node.id)).collect();
    if silent.is_empty() {
        return finding(Level::Ok, "nodes", format!("all {} nodes answer", status.nodes.len()), "");
    }
    let advice = "start them; if a machine is lost for good: `benteng node add --replace ID`, then join a new one. \
         Until then no node gets back the room of deleted small objects";
    finding(Level::Problem, "nodes", format!("no answer from {}", silent.join(", ")), advice)
}

/// A node that answers may still be pulling a snapshot, or applying nothing.
fn behind(node: &NodeStatus) -> Option<Finding> {
    let message = format!("{} commands behind", node.commands_behind);
    let advice = "stop no node meanwhile; after an outage it catches up by itself, else see its log";
    (node.commands_behind > 0)
        .then(|| finding(Level::Warning, &format!("replica of {}", node.name), message, advice))
}

/// What a scrub has found beside other replicas (I6).
fn differs(node: &NodeStatus) -> Option<Finding> {
    let rows = node.scrub.as_ref()?.rows_differing;
    let message = format!("{rows} differ from other replicas'");
    let advice = "its answers may be wrong, or it alone has some writes: wipe nothing, and follow ops/runbooks/replicas-differ.md";
    (rows > 0).then(|| finding(Level::Problem, &format!("rows of {}", node.name), message, advice))
}

/// A scrub ends though no replica answers it, so that this is not said by [`scrub`].
fn uncompared(status: &SiteStatus) -> Option<Finding> {
    let members = || status.nodes.iter().filter(|node| node.role.is_some());
    let since =
        |node: &NodeStatus| Some(node.scrub.as_ref()?.rows_compared_seconds.unwrap_or(node.joined_seconds));
    let late = members().filter(|node| is_late(status, since(node)));
    let late: Vec<String> = late.map(|node| format!("{} (id {})", node.name, node.id)).collect();
    let period = duration(status.scrub_period_seconds);
    let message = format!("not compared with another replica's within {period} on {}", late.join(", "));
    let advice =
        "`benteng scrub run --wait` does it now; if not, the log there says why: `rows are not compared`";
    (members().count() > 1 && !late.is_empty()).then(|| finding(Level::Warning, "rows", message, advice))
}

/// A pass is a little longer than its slices say: half as much again is late.
fn is_late(status: &SiteStatus, seconds_ago: Option<u64>) -> bool {
    let period = status.scrub_period_seconds;
    seconds_ago.is_some_and(|ago| ago > period.saturating_add(period / 2))
}

/// The one line of truth: what is short of copies, and when it ends.
fn copies(status: &SiteStatus, lost: Option<&str>) -> Finding {
    if status.chunks_short == 0 && status.groups_moving == 0 && status.groups_short == 0 {
        let message = format!("no chunk is short of copies; {}", last_scrub(status));
        return finding(Level::Ok, "copies", message, "");
    }
    let age = status.oldest_short_seconds.unwrap_or(0);
    let mut parts = Vec::new();
    let two = status.chunks_short.saturating_sub(status.chunks_one_copy + status.chunks_no_copy);
    let counts = [
        (status.chunks_no_copy, "chunks have NO good copy on the nodes that should hold them"),
        (status.chunks_one_copy, "chunks have one copy"),
        (two, "chunks lack a copy"),
        (status.groups_short, "placement groups have too few holders"),
    ];
    parts.extend(counts.iter().filter(|(n, _)| *n > 0).map(|(n, what)| format!("{n} {what}")));
    if status.chunks_short > 0 {
        parts.push(format!("the oldest for {}", duration(age)));
    }
    if status.groups_moving > 0 {
        let (moving, filled, all) = (status.groups_moving, status.copies_filled, status.copies_to_fill);
        parts.push(format!("{moving} placement groups are moving ({filled} of {all} copies filled)"));
    }
    let mut message = parts.join(", ");
    if let Some(seconds) = status.repair_ends_seconds {
        message.push_str(&format!("; repair ends in {}", duration(seconds)));
    }
    if status.chunks_no_copy > 0 {
        // In the advice: as the last column of a table it widens no other line.
        let advice = match lost {
            Some(names) => format!("{LOST_ADVICE}. Objects: {names}"),
            None => format!("{LOST_ADVICE}. An administrator sees their names here while there is a quorum"),
        };
        let advice = format!("no node can be removed meanwhile; {advice}");
        return finding(Level::Problem, "copies", message, &advice);
    }
    if age > SHORT_SECONDS_MAX {
        return finding(
            Level::Problem,
            "copies",
            message,
            "see the other findings: a node or a disk stands in the way of repair",
        );
    }
    if status.groups_short > 0 && status.groups_moving == 0 {
        let advice = "a node is missing: start it, or add another one (`benteng node add`)";
        return finding(Level::Warning, "copies", message, advice);
    }
    finding(Level::Warning, "copies", message, "repair runs by itself; look again in a few minutes")
}

/// When the node that is furthest behind has read all its bytes.
fn last_scrub(status: &SiteStatus) -> String {
    let answering = || status.nodes.iter().filter_map(|node| node.scrub.as_ref());
    let ages: Option<Vec<u64>> = answering().map(|scrub| scrub.last_finished_seconds).collect();
    match ages.and_then(|ages| ages.into_iter().max()) {
        Some(ago) => format!("last scrub finished {} ago", duration(ago)),
        None => "no scrub has finished on every node yet".to_owned(),
    }
}

/// Whether every byte was read again within its time.
fn scrub(status: &SiteStatus) -> Finding {
    let period = status.scrub_period_seconds;
    let late = status.nodes.iter().filter(|node| {
        // A first pass that never ends is late, too.
        let since =
            node.scrub.as_ref().and_then(|scrub| scrub.last_finished_seconds.or(scrub.started_seconds));
        is_late(status, since)
    });
    let late: Vec<String> = late.map(|node| format!("{} (id {})", node.name, node.id)).collect();
    if late.is_empty() {
        return finding(
            Level::Ok,
            "scrub",
            format!("every byte is read again within {}", duration(period)),
            "",
        );
    }
    let message = format!("not every byte was read again within {} on {}", duration(period), late.join(", "));
    finding(
        Level::Warning,
        "scrub",
        message,
        "`benteng scrub run` reads all of it now; a slow disk may be failing",
    )
}

fn clocks(status: &SiteStatus) -> Finding {
    let off = status.nodes.iter().filter_map(|node| Some((node, node.clock_off_seconds?)));
    let off: Vec<_> = off.filter(|(_, off)| off.unsigned_abs() > CLOCK_SECONDS_MAX).collect();
    if off.is_empty() {
        return finding(Level::Ok, "clocks", "the clocks agree", "");
    }
    let words = off.iter().map(|(node, off)| {
        let direction = if *off > 0 { "ahead" } else { "behind" };
        format!("the clock of {} (id {}) is {} {direction}", node.name, node.id, duration(off.unsigned_abs()))
    });
    let message = words.collect::<Vec<_>>().join(", ");
    let far = off.iter().any(|(_, off)| off.unsigned_abs() > CLOCK_SECONDS_FAR);
    let advice = "set it right (`timedatectl`, `chronyc tracking`) before that node is started again";
    finding(if far { Level::Problem } else { Level::Warning }, "clocks", message, advice)
}

/// Whether site time is what the clocks agree on (C4).
fn site_time(status: &SiteStatus) -> Finding {
    const CHECK: &str = "site time";
    let Some(off) = status.site_time_off_seconds else {
        return finding(
            Level::Warning,
            CHECK,
            "it is not known without a quorum",
            "bring the quorum back first",
        );
    };
    if off.unsigned_abs() <= CLOCK_SECONDS_MAX {
        return finding(Level::Ok, CHECK, &status.site_time, "");
    }
    let (direction, otherwise) = if off < 0 {
        ("behind", "step site time to them: `benteng site step-time YYYY-MM-DD`, with today's date")
    } else if off.unsigned_abs() <= TIME_MADE_UP_MAX.as_secs() {
        ("ahead of", "wait: site time never goes back, but loses an hour in twenty")
    } else {
        ("ahead of", "site time stays ahead: so much is not made up for")
    };
    let advice =
        format!("look at the clocks (`timedatectl`). If they are wrong, set them right; else {otherwise}");
    let message = format!("{} is {} {direction} the clocks", status.site_time, duration(off.unsigned_abs()));
    let level = if off.unsigned_abs() > CLOCK_SECONDS_FAR { Level::Problem } else { Level::Warning };
    finding(level, CHECK, message, &advice)
}

fn certificates(status: &SiteStatus) -> Finding {
    let ending = status.nodes.iter().filter_map(|node| Some((node, node.certificates_end_seconds?)));
    let ending: Vec<_> = ending.filter(|(_, left)| *left < CERTIFICATE_SECONDS_LOW).collect();
    if ending.is_empty() {
        return finding(Level::Ok, "certificates", "no certificate ends soon", "");
    }
    let words = ending.iter().map(|(node, left)| {
        let ago = duration(left.unsigned_abs());
        let when = if *left > 0 { format!("ends in {ago}") } else { format!("ended {ago} ago") };
        format!("a certificate of {} (id {}) {when}", node.name, node.id)
    });
    let message = words.collect::<Vec<_>>().join(", ");
    let level = if ending.iter().any(|(_, left)| *left <= 0) { Level::Problem } else { Level::Warning };
    let advice = "put a new one into tls.cert_file and tls.key_file, it is read within a minute; those that the site \
                  issues are renewed by themselves: see that node's log and clock";
    finding(level, "certificates", message, advice)
}

fn damage(status: &SiteStatus) -> Finding {
    let kept = status.nodes.iter().filter_map(|node| Some((node, node.disk?.quarantined)));
    let damaged: Vec<String> = kept
        .filter(|(_, n)| *n > 0)
        .map(|(node, n)| format!("{n} on {} (id {})", node.name, node.id))
        .collect();
    if damaged.is_empty() {
        return finding(Level::Ok, "damage", "no damaged chunk is kept apart", "");
    }
    let advice = "good copies have been made elsewhere; check the disk of that node (smartctl, dmesg) and replace it if it goes on";
    finding(Level::Warning, "damage", format!("damaged chunks: {}", damaged.join(", ")), advice)
}

/// A state is damaged, and kept until a whole one stands beside it (decision 0029).
pub(super) fn damaged_state(node: NodeId) -> Finding {
    let message = format!("the state of node {node} is damaged: what it cannot read is an error");
    let advice = "unless the node mends it by itself, stop all writers and see \"A state that cannot be read\" in docs/operations.md";
    finding(Level::Problem, "state", message, advice)
}

/// The disk of a node that answers.
fn disk(node: &NodeStatus) -> Option<Finding> {
    let disk = node.disk?;
    let check = format!("disk of {}", node.name);
    if let Some(seconds) = disk.hung_seconds {
        let message = format!("it hangs: a write has waited for {}", duration(seconds));
        let advice = "look at device and controller (dmesg, smartctl); the node goes on by itself with its disk, else replace it";
        return Some(finding(Level::Problem, &check, message, advice));
    }
    if let Some(lacks) = disk.snapshot_lacks_bytes {
        let message = format!("a snapshot waits for room: at least {} are lacking", bytes(lacks));
        let advice = "free there as much as a peer's kv/ holds and 512 MiB, or replace the node; it goes on by itself. \
                      Deleting objects frees nothing there before it has caught up";
        return Some(finding(Level::Problem, &check, message, advice));
    }
    let percent = u128::from(disk.free_bytes) * 100 / u128::from(disk.total_bytes.max(1));
    let message = format!("{percent} % is free");
    Some(if percent < u128::from(RESERVE_PERCENT) {
        finding(
            Level::Problem,
            &check,
            message,
            "writes are refused there: delete objects, or give the node more room",
        )
    } else if percent < u128::from(LOW_PERCENT) {
        finding(Level::Warning, &check, message, "plan for more room")
    } else {
        finding(Level::Ok, &check, message, "")
    })
}

#[cfg(test)]
mod tests;
