//! The ordered store of a simulated host: every version of a key since the last flush, so
//! that a crash can return to any batch boundary after it, and a snapshot is a number.

mod open; // what the software of one boot sees

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeInclusive};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use benteng_host::{Batch, Clock, Error, Kv, Op, Result, sleep};
use bytes::Bytes;
use rand::Rng;

use self::open::OpenKv;
use crate::disk::Errno;
use crate::random::{SimRng, below, coin, draw, stream};

thread_local! {
    /// Rows that were asked for or visited since the task that runs was woken.
    pub(crate) static ROWS_READ: Cell<u64> = const { Cell::new(0) };
}

/// Values of a key by the batch that wrote them, ascending; `None` is a removal.
type Versions = Vec<(u64, Option<Bytes>)>;

#[derive(Clone, Default)]
struct State {
    map: BTreeMap<Bytes, Versions>,
    /// Keys that have more than one version, or end in a removal.
    untidy: BTreeSet<Bytes>,
    /// The last batch written, and the last one surely durable.
    written: u64,
    flushed: u64,
    flips: u64,
    /// Keys whose stored values have rotted, by the batch that wrote them: what a checksum beside them would say.
    rotten: BTreeSet<(Bytes, u64)>,
    /// Given up for damage: after the next crash or stop it holds what its successor holds.
    condemned: bool,
    successor: Option<Arc<SimKv>>,
    /// How often that has happened.
    given_up: u64,
    /// Views in use, by the batch that they see last.
    views: BTreeMap<u64, usize>,
    generation: u64,
    /// Calls still to come before one fails, and how: of writes and flushes, and of reads.
    failing: [Option<(u64, Errno)>; 2],
    /// Calls of this boot that failed for nothing that the software did.
    failures: u64,
    /// What it says of its size.
    file_bytes: u64,
    write_latency: Option<RangeInclusive<Duration>>,
    flush_latency: Option<RangeInclusive<Duration>>,
}

/// Kinds of calls, for planning faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KvCall {
    /// Writing a batch, or flushing.
    Change,
    /// Reading a key, or a scan.
    Read,
}

impl State {
    /// A call of a kind is made: whether it fails.
    fn made(&mut self, call: KvCall, op: &'static str) -> Result<()> {
        let planned = &mut self.failing[call as usize];
        let Some((left, errno)) = planned else { return Ok(()) };
        *left -= 1;
        if *left > 0 {
            return Ok(());
        }
        let errno = *errno;
        *planned = None;
        self.failures += 1;
        Err(Error::new(op, "the simulated store", errno.into()))
    }

    fn set(&mut self, key: &Bytes, value: Option<Bytes>) {
        let batch = self.written;
        let versions = self.map.entry(key.clone()).or_default();
        match versions.last_mut() {
            Some((last, slot)) if *last == batch => *slot = value,
            _ => versions.push((batch, value)),
        }
        if versions.len() > 1 || versions.iter().any(|(_, value)| value.is_none()) {
            self.untidy.insert(key.clone());
        }
    }

    fn apply(&mut self, batch: Batch) {
        self.written += 1;
        for op in batch.ops {
            match op {
                Op::Put(key, value) => self.set(&key, Some(value)),
                Op::Delete(key) => {
                    if self.map.contains_key(&key) {
                        self.set(&key, None);
                    }
                }
                Op::DeleteRange(from, to) => {
                    let Some(range) = range(&from, &to) else { continue };
                    let live = |(_, versions): &(&Bytes, &Versions)| {
                        versions.last().is_some_and(|(_, v)| v.is_some())
                    };
                    let keys: Vec<Bytes> =
                        self.map.range::<[u8], _>(range).filter(live).map(|(key, _)| key.clone()).collect();
                    keys.iter().for_each(|key| self.set(key, None));
                }
            }
        }
    }

    /// Forgets versions that neither a view nor a crash can show again.
    fn tidy(&mut self) {
        let oldest = self.views.keys().next().copied().unwrap_or(u64::MAX).min(self.flushed);
        let map = &mut self.map;
        self.untidy.retain(|key| {
            let Some(versions) = map.get_mut(key) else { return false };
            let seen = versions.partition_point(|(batch, _)| *batch <= oldest);
            versions.drain(..seen.saturating_sub(1));
            if let [(batch, None)] = versions[..]
                && batch <= oldest
            {
                map.remove(key);
                return false;
            }
            versions.len() > 1 || versions.iter().any(|(_, value)| value.is_none())
        });
    }

    /// Undoes every batch after `last`.
    fn rewind(&mut self, last: u64) {
        (self.failing, self.failures) = ([None; 2], 0);
        self.map.retain(|_, versions| {
            versions.retain(|(batch, _)| *batch <= last);
            !versions.is_empty()
        });
        self.rotten.retain(|(_, batch)| *batch <= last);
        (self.written, self.flushed) = (last, last);
        self.views.clear();
        self.tidy();
    }

    /// Empty, as a directory whose files are gone; the machine is the same.
    fn empty(&mut self) {
        let (generation, given_up, flips) = (self.generation, self.given_up, self.flips);
        let latency = (self.write_latency.clone(), self.flush_latency.clone());
        *self = State { generation, given_up, flips, ..State::default() };
        (self.write_latency, self.flush_latency) = latency;
    }

    /// Whether a checksum beside the value that is stored last under `key` would fail.
    fn is_rotten(&self, key: &Bytes, versions: &Versions) -> bool {
        versions.last().is_some_and(|(batch, _)| self.rotten.contains(&(key.clone(), *batch)))
    }
}

/// Where a scan starts and ends.
type Bounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

/// The bounds of `from..to` (an empty `to` is the end), unless they hold no key.
fn range<'a>(from: &'a [u8], to: &'a [u8]) -> Option<Bounds<'a>> {
    if to.is_empty() {
        return Some((Bound::Included(from), Bound::Unbounded));
    }
    (from < to).then_some((Bound::Included(from), Bound::Excluded(to)))
}

struct Shared {
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
    rng: Mutex<SimRng>,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn pass(&self, range: Option<RangeInclusive<Duration>>) {
        let Some(range) = range else { return };
        let latency = draw(&mut self.rng.lock().unwrap_or_else(PoisonError::into_inner), &range);
        sleep(&*self.clock, latency).await;
    }
}

/// What a host's store holds, and the handle to its crashes. It survives restarts.
pub struct SimKv {
    shared: Arc<Shared>,
}

impl SimKv {
    /// An empty store. `clock` times latencies, `seed` draws them.
    pub fn new(clock: Arc<dyn Clock>, seed: u64) -> Arc<SimKv> {
        let rng = Mutex::new(stream(seed, "kv"));
        Arc::new(SimKv { shared: Arc::new(Shared { clock, state: Mutex::default(), rng }) })
    }

    /// The store for the software of this boot. Handles of earlier boots fail.
    pub fn open(&self) -> Arc<dyn Kv> {
        let generation = self.shared.lock().generation;
        Arc::new(OpenKv { shared: self.shared.clone(), generation })
    }

    /// The process ends, however: without a log, the state is that of the last flush or, as
    /// `rng` decides, of a later batch that a flush in the background happened to reach.
    pub fn crash(&self, rng: &mut SimRng) {
        let mut state = self.shared.lock();
        let later = state.written - state.flushed;
        let last = if coin(rng) { state.flushed } else { state.flushed + below(rng, later + 1) };
        state.rewind(last);
        state.generation += 1;
        let successor = state.successor.take();
        if state.condemned {
            state.given_up += 1;
            state.empty();
            if let Some(next) = successor {
                next.crash(rng);
                let next = std::mem::take(&mut *next.shared.lock());
                (state.map, state.written, state.flushed) = (next.map, next.written, next.flushed);
            }
        }
    }

    /// As [`SimKv::crash`], back to this batch; it must not lie before the last flush.
    pub fn crash_to(&self, batch: u64) {
        let mut state = self.shared.lock();
        assert!((state.flushed..=state.written).contains(&batch), "a flush does not come undone");
        state.rewind(batch);
        state.generation += 1;
    }

    /// The `n`-th call of its kind from now (1: the next) fails once: with ENOSPC if the device is `full`, else
    /// with EIO. 0: none does any more.
    pub fn fail(&self, call: KvCall, n: u64, full: bool) {
        let errno = if full { Errno::ENOSPC } else { Errno::EIO };
        self.shared.lock().failing[call as usize] = (n > 0).then_some((n, errno));
    }

    /// Calls that failed since the last boot.
    pub fn failures(&self) -> u64 {
        self.shared.lock().failures
    }

    /// Takes over what `other` holds now.
    pub(crate) fn copy_from(&self, other: &SimKv) {
        let mut state = self.shared.lock();
        *state = State { generation: state.generation, ..other.shared.lock().clone() };
    }

    /// The store is gone: empty, as after the loss of its directory.
    pub fn lose(&self) {
        let mut state = self.shared.lock();
        state.generation += 1;
        state.flips = 0;
        state.empty();
    }

    /// Whether any value that is stored has rotted.
    pub fn is_rotten(&self) -> bool {
        let state = self.shared.lock();
        !state.rotten.is_empty() && state.map.iter().any(|(key, versions)| state.is_rotten(key, versions))
    }

    /// Lets it stand for a store whose files have so many bytes.
    pub fn set_file_bytes(&self, bytes: u64) {
        self.shared.lock().file_bytes = bytes;
    }

    /// How long writes and flushes take, drawn evenly from these ranges.
    pub fn set_latency(&self, write: RangeInclusive<Duration>, flush: RangeInclusive<Duration>) {
        let mut state = self.shared.lock();
        state.write_latency = Some(write);
        state.flush_latency = Some(flush);
    }

    /// Flips a bit in the stored value of one of the keys that `choose` accepts; says of which.
    pub fn flip(&self, rng: &mut SimRng, choose: impl Fn(&[u8]) -> bool) -> Option<Bytes> {
        let mut state = self.shared.lock();
        let lives =
            |versions: &Versions| matches!(versions.last(), Some((_, Some(value))) if !value.is_empty());
        let chosen = state.map.iter().filter(|(key, versions)| choose(key) && lives(versions));
        let keys: Vec<Bytes> = chosen.map(|(key, _)| key.clone()).collect();
        let key = keys.get(usize::try_from(below(rng, keys.len() as u64)).ok()?)?.clone();
        let (at, bit) = (rng.next_u64(), below(rng, 8));
        let mut rotten = Vec::new();
        for (batch, value) in state.map.get_mut(&key)? {
            let Some(bytes) = value.as_ref().filter(|bytes| !bytes.is_empty()) else { continue };
            let mut bytes = bytes.to_vec();
            let at = usize::try_from(at % bytes.len() as u64).ok()?;
            bytes[at] ^= 1 << bit;
            *value = Some(bytes.into());
            rotten.push((key.clone(), *batch));
        }
        state.rotten.extend(rotten);
        state.flips += 1;
        Some(key)
    }

    /// Bits flipped since the store was new.
    pub fn flips(&self) -> u64 {
        self.shared.lock().flips
    }

    /// Batches written so far, and of those how many are surely durable.
    pub fn position(&self) -> (u64, u64) {
        let state = self.shared.lock();
        (state.written, state.flushed)
    }
}

#[cfg(test)]
mod tests;
