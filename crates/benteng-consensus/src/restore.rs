//! Log and state on which Raft starts. A node whose state is missing, or older than what its log has purged, takes a snapshot
//! from its peers *before* that (S5): openraft would take the hole for a mistake of ours, or start from nothing.

use std::sync::Arc;
use std::time::Duration;

use benteng_host::sleep;
use benteng_keys::RecordKeys;
use benteng_meta::{NodeRow, key, query};
use openraft::storage::{RaftLogReader, RaftLogStorage};

use crate::check::{Checked, check, check_remembered};
use crate::damage::Damage;
use crate::group::GroupOptions;
use crate::headroom::Headroom;
use crate::log::{LogCipher, LogOpened, LogOptions, LogStore};
use crate::state::State;
use crate::types::LogId;
use crate::{Error, Result, mend};

/// Between two rounds over all peers: after a power cut of the site they may come later.
const PAUSE: Duration = Duration::from_secs(1);
/// Rounds between two words about it.
const ROUNDS_TOLD: u32 = 10;

/// Opens the log. Errors: `Stopped` with what to do.
pub(crate) async fn log(options: &GroupOptions) -> Result<(LogStore, LogOpened)> {
    let GroupOptions { host, dir, root, store, .. } = options;
    let sizes = LogOptions { segment_bytes: options.segment_bytes, cache_bytes: options.cache_bytes };
    let cipher = Arc::new(LogCipher(RecordKeys::new(root, store.0, "log")));
    LogStore::open(host, dir.clone(), store.0, &sizes, cipher)
        .await
        .map_err(|e| Error::Stopped(e.to_string()))
}

/// Opens the state and holds it against the log (S3). Waits for peers, if it needs them.
///
/// Errors: `Stopped` with what to do; `State`.
pub(crate) async fn state(options: &GroupOptions, log: &mut LogStore, opened: &LogOpened) -> Result<State> {
    check_remembered(log, options.was_member)?;
    let damage = Damage::default();
    let state = match open(options, damage.clone()).await {
        Err(e) if damage.is_met() => return Err(mend::at_start(options, log, None, &e.to_string()).await),
        state => state?,
    };
    if let Checked::StateLost(why) = check(log, opened, &state.standing()).await? {
        from_peers(options, &state, log.purged(), why).await?;
    }
    let standing = state.standing();
    if standing.switched {
        let settled = settle(log, standing.last).await;
        settled.map_err(|e| Error::Stopped(format!("the Raft log cannot be read: {e}")))?;
        if let Checked::StateLost(why) = check(log, opened, &standing).await? {
            return Err(Error::Stopped(format!("S5: {why}, also after a snapshot was taken; start again")));
        }
    }
    Ok(state)
}

/// Opens the state, and reads the rows without which no node starts.
async fn open(options: &GroupOptions, damage: Damage) -> Result<State> {
    let GroupOptions { host, kv, root, store, group, me, .. } = options;
    let state = State::open(host, kv.clone(), root, *store, *group, damage).await?;
    let rows = state.live();
    query::site(&rows)?;
    query::clock(&rows)?;
    query::get::<NodeRow>(&rows, &key::node(*me))?;
    Ok(state)
}

/// Fills `state`, of which `why` says what is wrong, from peers whose states reach the log index `purged`.
///
/// Errors: nobody else is known.
async fn from_peers(options: &GroupOptions, state: &State, purged: u64, why: &str) -> Result<()> {
    let mut headroom = Headroom::new(options);
    let (peers, mut fetcher) = (options.others(), options.fetcher());
    fetcher.headroom = Some(&mut headroom);
    if peers.is_empty() {
        return Err(Error::Stopped(format!(
            "S5: {why}, and no other node of the site is known: a site of one node has only its backup"
        )));
    }
    tracing::warn!(why, "the state is rebuilt: a snapshot is taken from a peer before raft starts");
    for round in 0_u32.. {
        let mut said = Vec::new();
        for offer in fetcher.offers(&peers, purged, &mut said).await {
            match fetcher.fill(&offer, state).await {
                Ok(()) => {
                    benteng_host::probe("state_restored_from_peer");
                    tracing::info!(log_index = offer.log_index(), "state restored");
                    return Ok(());
                }
                Err(why) => said.push(why),
            }
        }
        if round % ROUNDS_TOLD == 0 {
            tracing::warn!(peers = said.join("; "), "no peer gives a snapshot yet; the node waits for one");
        }
        sleep(&*options.host.clock, PAUSE).await;
    }
    Err(Error::Stopped("no peer gave a snapshot".to_owned()))
}

/// Cuts entries off that contradict the snapshot: what it covers is committed, so they never were.
async fn settle(log: &mut LogStore, last: Option<LogId>) -> std::io::Result<()> {
    let Some(last) = last else { return Ok(()) };
    let found = log.try_get_log_entries(last.index..=last.index).await?;
    if found.first().is_some_and(|entry| entry.log_id != last) {
        let before = last.index.saturating_sub(1);
        let kept = log.try_get_log_entries(before..=before).await?;
        let purged = log.get_log_state().await?.last_purged_log_id;
        log.truncate_after(kept.first().map(|entry| entry.log_id).or(purged)).await?;
    }
    Ok(())
}
