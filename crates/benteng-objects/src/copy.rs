//! One copy of a chunk on one node, here or elsewhere: the same calls for both.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use benteng_consensus::Group;
use benteng_host::planted::{Bug, planted};
use benteng_host::{Buffer, Clock, Mono, sleep};
use benteng_keys::{FRAME_CIPHER, Sealed, frame_crcs_match};
use benteng_meta::Revision;
use benteng_meta::codec;
use benteng_meta::codec::Versioned;
use benteng_meta::ids::*;
use benteng_rpc::{Lane, Reply, Request, Rpc};
use bytes::Bytes;

use crate::backlog::Backlog;
use crate::compare::Digest;
use crate::disk::Disk;
use crate::fence;
use crate::limits::Limits;
use crate::wire::{self, Members, Report, Vitals, method, refused};

/// A node that refused a chunk for want of room is not asked again for so long, unless it is needed.
const FULL_FOR: Duration = Duration::from_secs(2);
/// Pause before an inquiry that has lost its connection is made again.
const ASK_AGAIN: Duration = Duration::from_millis(50);

/// A chunk as it is stored: ciphertext, its checksums, who wrote it. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Chunk {
    /// Its id.
    pub(crate) id: ChunkId,
    /// Who wrote it.
    pub(crate) origin: Origin,
    /// Ciphertext bytes of a full frame.
    pub(crate) frame_bytes: u32,
    /// CRC32C of each frame.
    pub(crate) frame_crcs: Vec<u32>,
    /// Ciphertext.
    pub(crate) bytes: Bytes,
}

impl Chunk {
    /// What a gateway has just sealed.
    pub(crate) fn new(sealed: Sealed, origin: Origin) -> Chunk {
        let id = sealed.chunk;
        let frame_bytes = u32::try_from(FRAME_CIPHER).unwrap_or(u32::MAX);
        let frame_crcs = sealed.frame_crcs.clone();
        Chunk { id, origin, frame_bytes, frame_crcs, bytes: sealed.into_bytes() }
    }
}

/// Why one copy could not be written or read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CopyError {
    /// It is not there.
    #[error("it is not there")]
    Missing,
    /// It is there and damaged.
    #[error("it is damaged")]
    Damaged,
    /// The disk is full (O6).
    #[error("the disk is full")]
    Full,
    /// The writer's incarnation is over (I9).
    #[error("a newer incarnation of the gateway is committed")]
    Superseded,
    /// The reader's floor was voided (O5).
    #[error("the reader's floor was voided")]
    Voided,
    /// The node did not answer, or its store failed.
    #[error("{0}")]
    Failed(String),
}

/// The copies on all nodes.
#[derive(Clone)]
pub(crate) struct Copies {
    me: NodeId,
    disk: Disk,
    backlog: Arc<Backlog>,
    rpc: Arc<Rpc>,
    group: Group,
    /// Recovery epoch as this node knows it (S7).
    epoch: Arc<AtomicU64>,
    /// Nodes that refused a chunk for want of room, and when (O6).
    full: Arc<Mutex<BTreeMap<NodeId, Mono>>>,
    /// When each node last kept a chunk of this one's, or sent it bytes of one: both wait in one queue.
    served: Arc<Mutex<BTreeMap<NodeId, Mono>>>,
    /// As [`Limits::queued_max`].
    queued_max: Duration,
    clock: Arc<dyn Clock>,
}

impl Copies {
    /// Seen from `me`.
    pub(crate) fn new(
        me: NodeId,
        disk: Disk,
        rpc: Arc<Rpc>,
        group: Group,
        clock: Arc<dyn Clock>,
        limits: &Limits,
    ) -> Copies {
        let epoch = Arc::new(AtomicU64::new(group.epoch()));
        Copies {
            me,
            disk,
            backlog: Arc::new(Backlog::new(limits.backlog_bytes, limits.queued_max)),
            rpc,
            group,
            epoch,
            full: Arc::default(),
            served: Arc::default(),
            queued_max: limits.queued_max,
            clock,
        }
    }

    /// This node's own store.
    pub(crate) fn disk(&self) -> &Disk {
        &self.disk
    }

    /// The recovery epoch that calls carry.
    pub(crate) fn epoch(&self) -> &AtomicU64 {
        &self.epoch
    }

    /// Whether a node is worth asking.
    pub(crate) fn up(&self, node: NodeId) -> bool {
        node == self.me || self.rpc.up(node)
    }

    /// Whether a node is worth writing to: one that is full counts as known to be down (O6).
    pub(crate) fn takes(&self, node: NodeId) -> bool {
        let full = self.full.lock().unwrap_or_else(PoisonError::into_inner);
        let refused = full.get(&node).is_some_and(|at| self.clock.now().since(*at) < FULL_FOR);
        drop(full);
        !refused && self.up(node)
    }

    /// Keeps a gateway's chunk on this node; returns on which disks it is durable.
    pub(crate) async fn keep_here(&self, chunk: Chunk) -> Result<StoreId, CopyError> {
        fence::may_write(&self.group, chunk.origin)?;
        self.disk.append(self.backlog.admit(chunk)?).await?;
        Ok(self.disk.id())
    }

    /// Keeps a copy on `node`, as one of so many `gateways` that write to it; returns on which disks it is durable.
    pub(crate) async fn put(
        &self,
        node: NodeId,
        gateways: usize,
        chunk: Chunk,
    ) -> Result<StoreId, CopyError> {
        let _turn = self.backlog.turn(&*self.clock, node, gateways, &chunk).await?;
        let done = self.put_on(node, chunk).await;
        let mut full = self.full.lock().unwrap_or_else(PoisonError::into_inner);
        match &done {
            Err(CopyError::Full) => drop(full.insert(node, self.clock.now())),
            Ok(_) => drop(full.remove(&node)),
            Err(_) => {}
        }
        drop(full);
        if done.is_ok() {
            self.note_served(node);
        }
        done
    }

    /// When `node` last kept or sent bytes of a chunk.
    fn last_served(&self, node: NodeId) -> Option<Mono> {
        self.served.lock().unwrap_or_else(PoisonError::into_inner).get(&node).copied()
    }

    /// As [`Copies::last_served`], or when a chunk was last arriving there.
    pub(crate) fn last_progress(&self, node: NodeId) -> Option<Mono> {
        self.last_served(node).max(self.rpc.last_arriving(node).filter(|_| !planted(Bug::ArrivingIsLate)))
    }

    fn note_served(&self, node: NodeId) {
        self.served.lock().unwrap_or_else(PoisonError::into_inner).insert(node, self.clock.now());
    }

    async fn put_on(&self, node: NodeId, chunk: Chunk) -> Result<StoreId, CopyError> {
        if node == self.me {
            return self.keep_here(chunk).await;
        }
        let (id, origin, frame_bytes) = (chunk.id, chunk.origin, chunk.frame_bytes);
        let put = wire::Put { id, origin, frame_bytes, frame_crcs: chunk.frame_crcs };
        let parts = self.call(node, method::PUT, &put, vec![chunk.bytes], self.queued_max).await?;
        Ok(answer::<wire::PutAnswer>(node, &parts)?.store)
    }

    /// Reads whole frames from the copy here, for whoever authenticates them. If they do not, [`Copies::read`]
    /// finds out why.
    pub(crate) async fn read_here(
        &self,
        id: ChunkId,
        frames: Range<u32>,
        reader: Origin,
    ) -> Result<Buffer, CopyError> {
        fence::may_read(&self.group, self.me, reader.incarnation)?;
        self.disk.read_unverified(id, frames).await
    }

    /// Reads whole frames from the copy on `node`, held against their checksums.
    pub(crate) async fn read(
        &self,
        node: NodeId,
        id: ChunkId,
        frames: Range<u32>,
        reader: Origin,
        patience: Duration,
    ) -> Result<Bytes, CopyError> {
        if node == self.me {
            fence::may_read(&self.group, node, reader.incarnation)?;
            return self.disk.read(id, frames).await;
        }
        let read = wire::Read { id, start: frames.start, end: frames.end, reader: reader.incarnation };
        let mut parts = self.pull(node, method::READ, &read, patience).await?;
        match (parts.pop(), parts.is_empty()) {
            (Some(bytes), true) => Ok(bytes),
            _ => Err(CopyError::Failed(format!("node {node} answered a read with no bytes"))),
        }
    }

    /// Fetches the whole copy on `node` as it is stored, and holds it against its checksums (I4).
    pub(crate) async fn fetch(
        &self,
        node: NodeId,
        id: ChunkId,
        patience: Duration,
    ) -> Result<Chunk, CopyError> {
        if node == self.me {
            return self.disk.fetch(id).await;
        }
        let parts = self.pull(node, method::FETCH, &wire::Fetch { id }, patience).await?;
        let put: wire::Put = answer(node, &parts)?;
        let bytes = parts.get(1).cloned().unwrap_or_default();
        if put.id != id || !frame_crcs_match(&bytes, &put.frame_crcs) {
            return Err(CopyError::Damaged);
        }
        let wire::Put { origin, frame_bytes, frame_crcs, .. } = put;
        Ok(Chunk { id, origin, frame_bytes, frame_crcs, bytes })
    }

    /// Forgets chunks of this gateway's own incarnation that nothing names.
    pub(crate) async fn forget(
        &self,
        node: NodeId,
        incarnation: Incarnation,
        ids: Vec<ChunkId>,
        deadline: Duration,
    ) -> Result<(), CopyError> {
        if node == self.me {
            let ids = fence::forgettable(&self.group, &self.disk, node, incarnation, ids)?;
            return self.disk.remove(ids).await;
        }
        let forget = wire::Forget { incarnation, ids };
        self.call(node, method::FORGET, &forget, Vec::new(), deadline).await.map(|_| ())
    }

    /// How another node's store and loops are.
    pub(crate) async fn report(
        &self,
        node: NodeId,
        deadline: Duration,
    ) -> Result<(Report, Option<Vitals>), CopyError> {
        let nothing = wire::Stat { ids: Vec::new() };
        let parts = self.call(node, method::REPORT, &nothing, Vec::new(), deadline).await?;
        let vitals = parts.get(1).and_then(|part| codec::decode(part).ok());
        let hung_seconds = parts.get(3).and_then(|part| codec::decode::<wire::Hung>(part).ok()?.0);
        let snapshot_lacks_bytes =
            parts.get(4).and_then(|part| codec::decode::<wire::SnapshotLacks>(part).ok()?.0);
        let rows = parts.get(5).and_then(|part| codec::decode(part).ok()).unwrap_or_default();
        Ok((
            answer(node, &parts)?,
            vitals.map(|vitals| Vitals { hung_seconds, snapshot_lacks_bytes, rows, ..vitals }),
        ))
    }

    /// Which commands another node knows.
    pub(crate) async fn revision(&self, node: NodeId, deadline: Duration) -> Result<Revision, CopyError> {
        let nothing = wire::Stat { ids: Vec::new() };
        let parts = self.call(node, method::REPORT, &nothing, Vec::new(), deadline).await?;
        parts.get(2..=2).map_or(Ok(Revision::FIRST), |third| answer(node, third))
    }

    /// Who belongs to the site, as far as another node knows.
    pub(crate) async fn members(&self, node: NodeId, deadline: Duration) -> Result<Members, CopyError> {
        let nothing = wire::Stat { ids: Vec::new() };
        let parts = self.call(node, method::MEMBERS, &nothing, Vec::new(), deadline).await?;
        answer(node, &parts)
    }

    /// Begins a full scrub on another node. Returns how many passes will have ended with it.
    pub(crate) async fn scrub(&self, node: NodeId, deadline: Duration) -> Result<u64, CopyError> {
        let nothing = wire::Stat { ids: Vec::new() };
        let parts = self.call(node, method::SCRUB, &nothing, Vec::new(), deadline).await?;
        Ok(answer::<wire::ScrubBegun>(node, &parts)?.pass)
    }

    /// Which of these chunks a node has, in good state as far as it knows.
    pub(crate) async fn stat(
        &self,
        node: NodeId,
        ids: Vec<ChunkId>,
        deadline: Duration,
    ) -> Result<Vec<bool>, CopyError> {
        let asked = ids.len();
        let parts = self.call(node, method::STAT, &wire::Stat { ids }, Vec::new(), deadline).await?;
        let present = answer::<wire::StatAnswer>(node, &parts)?.present;
        if present.len() != asked {
            return Err(CopyError::Failed(format!(
                "node {node} answers for {} of {asked} chunks",
                present.len()
            )));
        }
        Ok(present)
    }

    /// Digests of what a node has of these groups, in their order.
    pub(crate) async fn digests(
        &self,
        node: NodeId,
        groups: Vec<PlacementGroup>,
        deadline: Duration,
    ) -> Result<Vec<Digest>, CopyError> {
        let asked = groups.len();
        let digests = wire::Digests { groups };
        let parts = self.call(node, method::DIGESTS, &digests, Vec::new(), deadline).await?;
        let digests = answer::<wire::DigestsAnswer>(node, &parts)?.digests;
        if digests.len() != asked {
            return Err(CopyError::Failed(format!(
                "node {node} answers for {} of {asked} groups",
                digests.len()
            )));
        }
        Ok(digests)
    }

    /// A page of the good chunks that a node has of these groups, and where to go on.
    pub(crate) async fn list_of(
        &self,
        node: NodeId,
        groups: Vec<PlacementGroup>,
        after: Option<ChunkId>,
        deadline: Duration,
    ) -> Result<(Vec<ChunkId>, Option<ChunkId>), CopyError> {
        let list = wire::ListOf { groups, after };
        let parts = self.call(node, method::LIST, &list, Vec::new(), deadline).await?;
        let wire::ListAnswer { ids, next } = answer(node, &parts)?;
        // In order and behind what was there: else the merge would never end.
        let ordered =
            ids.is_sorted() && after.is_none_or(|after| ids.iter().chain(&next).all(|id| *id > after));
        if !ordered {
            return Err(CopyError::Failed(format!("node {node} lists chunks out of order")));
        }
        Ok((ids, next))
    }

    /// Asks for bytes of a chunk, and waits until `node` has served nothing for `patience`. It sends what was given up,
    /// too, so to ask again would only lengthen its queue (decision 0056).
    async fn pull<T: Versioned>(
        &self,
        node: NodeId,
        method: u16,
        message: &T,
        patience: Duration,
    ) -> Result<Vec<Bytes>, CopyError> {
        let stands_still = async {
            sleep(&*self.clock, patience).await;
            while let Some(last) = self.last_served(node)
                && self.clock.now().since(last) < patience
                && !planted(Bug::QueuedReadIsLate)
            {
                self.clock.sleep_until(last + patience).await;
            }
        };
        tokio::select! {
            biased;
            answered = self.call(node, method, message, Vec::new(), self.queued_max) => {
                answered.inspect(|_| self.note_served(node))
            }
            () = stands_still => {
                Err(CopyError::Failed(format!("no answer for {patience:?}; look at its disk and link")))
            }
        }
    }

    async fn call<T: Versioned>(
        &self,
        node: NodeId,
        method: u16,
        message: &T,
        mut bytes: Vec<Bytes>,
        deadline: Duration,
    ) -> Result<Vec<Bytes>, CopyError> {
        bytes.insert(0, codec::encode(message));
        let epoch = self.epoch.load(Ordering::Relaxed);
        let request = Request { method, group: GroupId::MAIN, epoch, parts: bytes };
        let answered = if method::is_inquiry(method) {
            Box::pin(self.inquire(node, request, deadline)).await
        } else {
            self.rpc.call(node, Lane::Chunks, request, deadline).await
        };
        match answered {
            Ok(reply) => Ok(reply.parts),
            Err(benteng_rpc::Error::Refused { code, message, .. }) => Err(match code {
                refused::MISSING => CopyError::Missing,
                refused::DAMAGED => CopyError::Damaged,
                refused::FULL => CopyError::Full,
                refused::SUPERSEDED => CopyError::Superseded,
                refused::VOIDED => CopyError::Voided,
                _ => CopyError::Failed(format!("node {node}: {message}")),
            }),
            Err(e) => Err(CopyError::Failed(e.to_string())),
        }
    }

    /// Beside the chunks: behind a second's worth of them it would be late, and cost them their connection. This one may
    /// go with a late heartbeat, so it is asked again.
    async fn inquire(
        &self,
        node: NodeId,
        request: Request,
        deadline: Duration,
    ) -> benteng_rpc::Result<Reply> {
        let until = self.clock.now() + deadline;
        loop {
            match self.rpc.call(node, Lane::Unary, request.clone(), until.since(self.clock.now())).await {
                Err(benteng_rpc::Error::Closed { .. }) if self.clock.now() + 2 * ASK_AGAIN < until => {
                    sleep(&*self.clock, ASK_AGAIN).await;
                }
                answered => return answered,
            }
        }
    }
}

fn answer<T: Versioned>(node: NodeId, parts: &[Bytes]) -> Result<T, CopyError> {
    let first = parts.first().ok_or_else(|| CopyError::Failed(format!("node {node} answered nothing")))?;
    codec::decode(first).map_err(|e| CopyError::Failed(format!("node {node}: {e}")))
}
