//! A snapshot waits for room, page by page (O6): no offer says how large it is, and an ordered store that has met a full
//! disk takes no write any more, which ends the node (J6).
//!
//! It may use the reserve: a node whose chunks have stopped there learns only from the snapshot which of them may go.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use benteng_host::planted::{Bug, planted};
use benteng_host::{Host, probe, sleep};

use crate::group::{Group, GroupOptions};

/// What stays free beside the smallest snapshot: less than the ballast gives.
const FREE_MIN: u64 = 16 << 20;
/// And beside a large one: the memtables, and one merge of flushed tables.
const FREE_MAX: u64 = 512 << 20;
/// Between two looks at a disk without room.
const PAUSE: Duration = Duration::from_secs(1);
/// Looks between two words about it.
const LOOKS_TOLD: u64 = 60;

impl Group {
    /// While a snapshot waits for room: the bytes that must be freed for its next page. The whole may need more.
    pub fn snapshot_lacks_bytes(&self) -> Option<u64> {
        Some(self.inner.snapshot_lacks.load(Ordering::Relaxed)).filter(|bytes| *bytes > 0)
    }
}

/// What snapshots leave free on this node's disk.
pub(crate) struct Headroom {
    host: Host,
    dir: PathBuf,
    /// Outlasts an attempt: else each would take a part of what the one before has left.
    wanted: u64,
    /// By how many bytes the disk falls short of that; 0 unless a snapshot waits.
    pub(crate) lacks: Arc<AtomicU64>,
}

/// Takes back what a wait has said, also where another offer ends it.
struct Waiting<'a>(&'a AtomicU64);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.store(0, Ordering::Relaxed);
    }
}

impl Headroom {
    pub(crate) fn new(options: &GroupOptions) -> Headroom {
        Headroom {
            host: options.host.clone(),
            dir: options.kv_dir.clone(),
            wanted: FREE_MIN,
            lacks: Arc::default(),
        }
    }

    /// Waits until the store can flush and merge the `bytes` that have come. A disk that does not say is not waited for.
    /// Nobody renews the holder's session meanwhile: its view would fill that disk, too.
    pub(crate) async fn wait(&mut self, bytes: u64) {
        self.wanted = self.wanted.max(bytes.saturating_mul(2)).min(FREE_MAX);
        let waiting = Waiting(&self.lacks);
        for look in 0..u64::MAX {
            let Ok(space) = self.host.disk.space(&self.dir).await else { return };
            if space.free >= self.wanted || planted(Bug::SnapshotFillsTheDisk) {
                return;
            }
            waiting.0.store(self.wanted - space.free, Ordering::Relaxed);
            if look.is_multiple_of(LOOKS_TOLD) {
                probe("snapshot_waits_for_room");
                tracing::error!(
                    bytes,
                    free = space.free,
                    free_min = self.wanted,
                    "a snapshot waits for room; free as much as a peer's kv/ holds and 512 MiB, or replace this node"
                );
            }
            sleep(&*self.host.clock, PAUSE).await;
        }
    }

    /// A snapshot is whole; the next may be smaller.
    pub(crate) fn reset(&mut self) {
        self.wanted = FREE_MIN;
    }
}
