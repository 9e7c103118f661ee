//! Every bound, time-out and pace of the object layer in one place (I7).

use std::time::Duration;

/// Bounds of one node's object layer.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Bytes of bodies on their way in.
    pub write_bytes: usize,
    /// Bytes of chunks that wait for this node's disk, whichever gateway has sent them. A gateway reckons with as many on
    /// the other nodes.
    pub backlog_bytes: usize,
    /// Bytes of bodies read ahead of their readers; and as many again in whole pieces that wait for clients.
    pub read_bytes: usize,
    /// How long a request waits for room among those bytes before it answers `Unavailable`.
    pub admission: Duration,
    /// The same for a body of more than a frame: its queue is longer, and a refusal wastes what its client has sent.
    pub upload_admission: Duration,
    /// Bodies up to this many bytes ride in the command (at most [`Limits::INLINE_MAX`]).
    pub inline: usize,
    /// Largest body of one PUT or part, bytes.
    pub body_max: u64,
    /// After this, a chunk's write is acknowledged with the minimum of copies; later if those were slow, too.
    pub hedge: Duration,
    /// After this, a read may ask one more holder.
    pub read_hedge: Duration,
    /// Threads that run the node's tasks. As many pages of listings are made at once, each on a thread of its own: more
    /// than there are processors to spare only take turns.
    pub workers: usize,
    /// How long a chunk's write waits for holders that finish no chunk at all.
    pub copy_deadline: Duration,
    /// How long a chunk of a transfer that was admitted may wait behind others: for room, and again for its holders.
    pub queued_max: Duration,
    /// How long a read waits for a peer that serves nothing else either.
    pub read_deadline: Duration,
    /// Longest life of one read's body: floors pass it afterwards (O5).
    pub transfer_max: Duration,
    /// Pause between two rounds of the housekeeping loops when there is nothing to do.
    pub idle: Duration,
    /// Of work in the background, until [`Node::set_rates`](crate::Node::set_rates).
    pub rates: Rates,
    /// A published floor is renewed at least so often.
    pub floor_renewal: Duration,
    /// A floor that blocks removal and was not renewed for so long is voided (O5).
    pub floor_void: Duration,
    /// Between two searches for orphans and for missing copies.
    pub sweep: Duration,
    /// How long another node may take for the digests of its store; then lists are compared, page by page.
    pub digests: Duration,
    /// Chunks that one sweep keeps in mind as orphans; the next goes on behind them.
    pub orphans: usize,
    /// Time within which every stored byte is read again.
    pub scrub: Duration,
    /// Above this share of the disk, in percent, the dead are removed without delay (O5).
    pub removal_hurry_percent: u64,
    /// At a site without an index of folders: how long all members know it before it is built (decision 0072).
    pub index_after: Duration,
    /// Objects that one command takes into it.
    pub index_objects: u16,
}

/// Bytes per second, a MiB at least.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rates {
    /// What one node copies for repair and filling.
    pub repair: u64,
    /// What a scrub reads that somebody asked for.
    pub scrub: u64,
}

impl Rates {
    pub(crate) fn clamped(self) -> Rates {
        Rates { repair: self.repair.max(1 << 20), scrub: self.scrub.max(1 << 20) }
    }
}

impl Limits {
    /// Beyond this inline bodies stall flushes on all nodes (research/performance.md §3).
    pub const INLINE_MAX: usize = 16 << 10;

    /// The same limits within what the formats and the machine can keep.
    pub(crate) fn clamped(mut self) -> Limits {
        let chunk = 2 * benteng_keys::CHUNK_CIPHER_MAX;
        self.inline = self.inline.min(Limits::INLINE_MAX);
        self.write_bytes = self.write_bytes.clamp(chunk, 1 << 30);
        self.backlog_bytes = self.backlog_bytes.clamp(benteng_keys::FRAME_CIPHER, 1 << 30);
        self.read_bytes = self.read_bytes.clamp(chunk, 1 << 30);
        self.workers = self.workers.clamp(1, 1024);
        self.orphans = self.orphans.max(1);
        self.index_objects = self.index_objects.max(1);
        self
    }
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            write_bytes: 64 << 20,
            backlog_bytes: 64 << 20,
            read_bytes: 32 << 20,
            admission: Duration::from_secs(5),
            upload_admission: Duration::from_secs(20),
            inline: 8 << 10,
            body_max: 5 << 30,
            hedge: Duration::from_millis(250),
            read_hedge: Duration::from_millis(500),
            workers: 2,
            copy_deadline: Duration::from_secs(5),
            queued_max: Duration::from_secs(60),
            read_deadline: Duration::from_secs(3),
            transfer_max: Duration::from_secs(12 * 3600),
            idle: Duration::from_millis(500),
            rates: Rates { repair: 64 << 20, scrub: 64 << 20 },
            floor_renewal: Duration::from_secs(120),
            floor_void: Duration::from_secs(600),
            sweep: Duration::from_secs(3600),
            digests: Duration::from_secs(60),
            orphans: 10_000,
            scrub: Duration::from_secs(14 * 24 * 3600),
            removal_hurry_percent: 85,
            index_after: Duration::from_secs(24 * 3600),
            index_objects: benteng_meta::apply::INDEXED_MAX,
        }
    }
}
