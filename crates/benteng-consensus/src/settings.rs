//! How Raft is set, and why. The times bound the network and the disks that a site may have: `docs/operations.md`.

use std::sync::Arc;
use std::time::Duration;

use benteng_meta::ids::GroupId;
use openraft::{Config, SnapshotPolicy};

use crate::{Error, Result};

/// How long a member may take to answer a heartbeat or a vote: nearly a leader's lease. openraft suggests less than the
/// time until the next heartbeat, and a router's full queue takes longer (decision 0057).
pub(crate) const CALL_DEADLINE: Duration = Duration::from_secs(1);

pub(crate) fn raft_config(group: GroupId) -> Result<Arc<Config>> {
    let config = Config {
        cluster_name: format!("group-{group}"),
        heartbeat_interval: 250,
        heartbeat_min_interval: Some(200),
        // A follower waits out the leader's lease (the maximum) and then its own timeout: a site
        // without its leader stands still for 1.8 to 2.4 s, not for 3 to 4.
        election_timeout_min: 600,
        election_timeout_max: 1200,
        enable_pre_vote: Some(true),
        // A restarted leader waits its time-out as any member (S1): it would stand without a pre-vote, and while it is full (O6).
        enable_leader_restore: Some(false),
        allow_log_reversion: Some(false),
        // We flush, snapshot and purge by ourselves (S4).
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        purge_batch_size: 256,
        max_payload_entries: 512,
        api_batch_linger_ms: Some(0),
        ..Config::default()
    };
    config.validate().map(Arc::new).map_err(|e| Error::Stopped(format!("Raft's configuration: {e}")))
}
