//! Room on the disks (O6): a node under its reserve gives leadership up and does not stand while others can;
//! where no quorum has room, the leader takes only deletes and maintenance. All of it returns by itself. The last
//! reserve is the ballast: a file that gives its room to journal and state when nothing else is left.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use benteng_consensus::GroupStatus;
use benteng_host::planted::{Bug, planted};
use benteng_host::{Host, Mono, Open, probe, sleep};
use benteng_meta::ids::NodeId;

use crate::core::Core;

/// Between two looks, in rounds of the housekeeping.
const EVERY: u32 = 4;
/// How long another node may take to say how its disk is.
const ASK: Duration = Duration::from_secs(1);
/// Without a leader for so long even a node without room stands: deletes need a leader, too.
const LEADERLESS: Duration = Duration::from_secs(4);
const BALLAST: &str = "ballast";
/// Bytes of the ballast.
const BALLAST_BYTES: u64 = 32 << 20;
/// It is given up below this share of the device, in thousandths, and laid down above that one.
const BALLAST_STOP: u64 = 10;
const BALLAST_RESUME: u64 = 100;

/// Watches for ever.
pub(crate) async fn run(core: Arc<Core>, dir: PathBuf) {
    let mut leaderless = None;
    let mut said = false;
    loop {
        sleep(&*core.host.clock, core.limits.idle * EVERY).await;
        if let Err(e) = core.copies.disk().look().await {
            tracing::warn!(error = %e, "the disk does not say how full it is");
        }
        let full = core.copies.disk().fill().under_reserve;
        if full != said {
            said = full;
            if full {
                tracing::error!(
                    "the disk is under its reserve: this node takes no chunks; delete objects or add room"
                );
            } else {
                tracing::info!("the disk has room again: this node takes chunks");
            }
        }
        metrics::gauge!("benteng_disk_under_reserve").set(if full { 1.0 } else { 0.0 });
        leaderless = stand(&core, full, leaderless);
        if core.group.is_leader() {
            lead(&core, full).await;
        } else {
            // Should it be elected: until it has asked the others it takes what it has room for itself.
            core.group.set_full(full);
            metrics::gauge!("benteng_site_takes_only_deletes").set(0.0);
        }
        ballast(&core.host, &dir, core.copies.disk().fill().free, core.copies.disk().fill().total).await;
    }
}

/// Whether this node stands for election. Returns since when it has had no leader.
fn stand(core: &Core, full: bool, since: Option<Mono>) -> Option<Mono> {
    let now = core.host.clock.now();
    let since = (!core.group.is_led()).then(|| since.unwrap_or(now));
    core.group.set_standing(!full || since.is_some_and(|since| now.since(since) >= LEADERLESS));
    since
}

/// The leader's part: hand over if another voter has room, and take only what needs none if every command must go to a
/// full disk.
async fn lead(core: &Core, full: bool) {
    let GroupStatus { voters, learners, .. } = core.group.status();
    let members = voters.union(&learners).copied().filter(|node| *node != core.me);
    // Beside one voter, the learners acknowledge, too (S8).
    let others = members.filter(|node| voters.len() == 1 || voters.contains(node));
    let ask = |node| async move { (node, room_of(core, node).await) };
    let mut rooms = futures::future::join_all(others.map(ask)).await;
    rooms.push((core.me, if full { Room::None } else { Room::Enough }));
    let count = |room| rooms.iter().filter(|(_, its)| *its == room).count();
    let only_deletes = if planted(Bug::OnlyAMajorityIsFull) {
        2 * count(Room::None) > rooms.len()
    } else {
        let needs_a_full_one = 2 * (count(Room::Enough) + count(Room::Untold)) <= rooms.len();
        (count(Room::None) > 0 && needs_a_full_one) || (full && voters.len() == 1)
    };
    if only_deletes {
        probe("only_deletes_are_taken");
    }
    metrics::gauge!("benteng_site_takes_only_deletes").set(if only_deletes { 1.0 } else { 0.0 });
    core.group.set_full(only_deletes);
    let heirs = rooms.iter().filter(|(node, room)| full && *room == Room::Enough && voters.contains(node));
    let heirs: Vec<NodeId> = heirs.map(|(node, _)| *node).collect();
    if let Some(next) = core.group.successor(&heirs).await {
        hand_over(core, next).await;
    }
}

/// What the leader knows of a member's disk.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Room {
    Enough,
    None,
    /// It was slow to say.
    Untold,
    Down,
}

async fn room_of(core: &Core, node: NodeId) -> Room {
    match core.copies.report(node, ASK).await {
        Ok((report, _)) if report.under_reserve => Room::None,
        Ok(_) => Room::Enough,
        Err(_) if core.copies.up(node) => Room::Untold,
        Err(_) => Room::Down,
    }
}

async fn hand_over(core: &Core, next: NodeId) {
    probe("full_leader_hands_over");
    tracing::warn!(to = next.0, "the disk is under its reserve; leadership goes to a node with room");
    if let Err(e) = core.group.hand_over(next).await {
        tracing::warn!(error = %e, "leadership was not handed over; it is tried again");
    }
}

/// Lays the ballast down while there is plenty of room, and gives it up when there is next to none.
async fn ballast(host: &Host, dir: &Path, free: u64, total: u64) {
    let path = dir.join(BALLAST);
    let share = u128::from(free) * 1000 / u128::from(total.max(1));
    let laid = async { host.disk.open(&path, Open::Read).await?.len().await }.await.ok();
    // A power cut or a full disk may have left the name without the room.
    let is_whole = laid.is_some_and(|bytes| bytes >= BALLAST_BYTES);
    let outcome = if laid.is_some() && share < u128::from(BALLAST_STOP) {
        probe("ballast_given_up");
        tracing::error!(free, "the disk is all but full: the ballast is given up for journal and state");
        host.disk.remove(&path).await
    } else if !is_whole && share > u128::from(BALLAST_RESUME) && free > 4 * BALLAST_BYTES {
        lay(host, dir, &path, if laid.is_some() { Open::Write } else { Open::CreateNew }).await
    } else {
        return;
    };
    if let Err(e) = outcome {
        tracing::warn!(error = %e, "the ballast stays as it is");
    }
}

async fn lay(host: &Host, dir: &Path, path: &Path, how: Open) -> benteng_host::Result<()> {
    let file = host.disk.open(path, how).await?;
    // Allocated, not written: nobody reads it.
    file.allocate(0, BALLAST_BYTES).await?;
    file.sync_data().await?;
    host.disk.sync_dir(dir).await
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEVICE: u64 = 100 << 30;

    /// Found by `tools/nemesis cuts` on Btrfs: it had 0 bytes, for good.
    #[tokio::test]
    async fn o6_a_ballast_that_lost_its_room_is_laid_again() {
        let (host, dir) = (benteng_host::real::host(), tempfile::tempdir().expect("a folder"));
        let path = dir.path().join(BALLAST);
        let bytes_with = async |free| {
            ballast(&host, dir.path(), free, DEVICE).await;
            Some(host.disk.open(&path, Open::Read).await.ok()?.len().await.expect("has a length"))
        };
        assert_eq!(bytes_with(DEVICE / 2).await, Some(BALLAST_BYTES));
        for left in [0, BALLAST_BYTES / 2] {
            let file = host.disk.open(&path, Open::Write).await.expect("is there");
            file.set_len(left).await.expect("is cut");
            assert_eq!(bytes_with(DEVICE / 20).await, Some(left), "not while room is short");
            assert_eq!(bytes_with(DEVICE / 2).await, Some(BALLAST_BYTES));
        }
        assert_eq!(bytes_with(DEVICE / 200).await, None);
    }
}
