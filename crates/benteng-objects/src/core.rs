//! What the requests and loops of one node's object layer share.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use benteng_consensus::Group;
use benteng_host::{Host, Neighbours};
use benteng_meta::ids::*;
use benteng_meta::{BucketRow, UploadRow};

use crate::budget::Budget;
use crate::bulk::Bulk;
use crate::by_id::ById;
use crate::copy::Copies;
use crate::findings::Findings;
use crate::floors::{Floor, Floors};
use crate::gateway::Gateway;
use crate::heal;
use crate::hedges::Hedges;
use crate::keyring::Keys;
use crate::leftovers::Leftovers;
use crate::limits::{Limits, Rates};
use crate::places::Places;
use crate::progress::Progress;
use crate::scrub::Scrubbing;
use crate::seats::Seats;
use crate::spool::Spools;
use crate::stragglers::Stragglers;
use crate::strays::Strays;
use crate::wire::{Report, Vitals};

/// The object layer of one node.
pub(crate) struct Core {
    pub(crate) me: NodeId,
    pub(crate) host: Host,
    pub(crate) group: Group,
    pub(crate) copies: Copies,
    pub(crate) slow_writers: Stragglers,
    pub(crate) slow_readers: Stragglers,
    pub(crate) hedges: Hedges,
    pub(crate) seats: Seats,
    pub(crate) buckets: ById<BucketRow>,
    pub(crate) uploads: ById<UploadRow>,
    pub(crate) keys: Keys,
    pub(crate) blob_ids: Neighbours,
    pub(crate) gateway: Gateway,
    pub(crate) floors: Arc<Floors>,
    pub(crate) writes: Budget,
    /// Beside that, for bodies of a frame at most.
    pub(crate) small_writes: Budget,
    pub(crate) bulk: Bulk,
    pub(crate) spools: Spools,
    pub(crate) reads: Budget,
    /// Pieces of more than one frame that wait in connections.
    pub(crate) downloads: Budget,
    pub(crate) listings: Budget,
    pub(crate) limits: Limits,
    /// Those in force; `limits` has the ones of the start.
    pub(crate) rates: Mutex<Rates>,
    pub(crate) findings: Findings,
    pub(crate) leftovers: Leftovers,
    pub(crate) progress: Progress,
    pub(crate) scrubbing: Scrubbing,
    pub(crate) strays: Strays,
    pub(crate) places: Places,
    /// As [`NodeOptions::certificates_end`](crate::NodeOptions::certificates_end).
    pub(crate) certificates_end: Arc<AtomicI64>,
}

impl Core {
    pub(crate) fn rates(&self) -> Rates {
        self.rates.lock().unwrap_or_else(PoisonError::into_inner).clamped()
    }

    /// Registers a read (O5): before anything is looked up.
    pub(crate) fn hold_floor(&self) -> Floor {
        self.floors.hold(|| self.group.applied())
    }

    /// For how long a write has waited for this node's disk, if that hangs.
    pub(crate) fn hung(&self) -> Option<Duration> {
        self.group.hung().max(self.copies.disk().hung())
    }

    /// Whether `node` should be among the first that are asked for a chunk.
    pub(crate) fn reads_well(&self, node: NodeId) -> bool {
        self.copies.up(node) && self.slow_readers.admit(node, self.host.clock.now())
    }

    /// How this node's clock, certificates and disk are.
    pub(crate) fn vitals(&self) -> Vitals {
        let end = self.certificates_end.load(Ordering::Relaxed);
        Vitals {
            clock_off: self.group.clock_off(),
            certificates_end: (end != i64::MAX).then_some(end),
            hung_seconds: self.hung().map(|waited| waited.as_secs()),
            snapshot_lacks_bytes: self.group.snapshot_lacks_bytes(),
            rows: self.scrubbing.rows.report(),
        }
    }

    /// How this node's store and loops are.
    pub(crate) fn report(&self) -> Report {
        let disk = self.copies.disk();
        let fill = disk.fill();
        let count = |n: &AtomicU64| n.load(Ordering::Relaxed);
        let as_u64 = |n: usize| u64::try_from(n).unwrap_or(u64::MAX);
        Report {
            disk_total: fill.total,
            disk_free: fill.free,
            under_reserve: fill.under_reserve,
            chunks: fill.chunks,
            chunk_bytes: fill.bytes,
            quarantined: as_u64(heal::to_mend(self).len()),
            repaired: count(&self.progress.repaired),
            repair_stuck: count(&self.progress.repair_stuck),
            filled: count(&self.progress.filled),
            filling: count(&self.progress.filling),
            to_fill: count(&self.progress.to_fill),
            copied_per_minute: self.progress.per_minute(self.host.clock.now()),
            strays: count(&self.progress.strays),
            evicted: count(&self.progress.evicted),
            compared_missing: count(&self.progress.compared_missing),
            scrub: crate::scrub::report(self),
            readers: as_u64(self.floors.readers()),
            applied: self.group.applied(),
        }
    }
}
