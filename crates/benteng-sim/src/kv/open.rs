//! The simulated store as the software of one boot sees it.

use std::ops::Bound;
use std::sync::{Arc, PoisonError};

use benteng_host::{Batch, Error, Fut, Kv, KvView, Result, Verified, Visit};
use bytes::Bytes;
use rand::Rng;

use super::{Bounds, KvCall, ROWS_READ, Shared, SimKv, Versions, range};
use crate::disk::Errno;

/// Pairs that a scan takes under the lock at a time; its visitor runs outside of it.
const SCAN_STEP: usize = 64;

pub(super) struct OpenKv {
    pub(super) shared: Arc<Shared>,
    pub(super) generation: u64,
}

/// A view of the state after one batch; its versions are kept while it lives.
struct View {
    shared: Arc<Shared>,
    generation: u64,
    last: u64,
}

impl Drop for View {
    fn drop(&mut self) {
        let mut state = self.shared.lock();
        if state.generation == self.generation
            && let Some(count) = state.views.get_mut(&self.last)
        {
            *count -= 1;
            if *count == 0 {
                state.views.remove(&self.last);
            }
        }
    }
}

fn stale(op: &'static str) -> Error {
    Error::new(op, "store of an earlier boot", Errno::ESTALE.into())
}

impl OpenKv {
    fn view(&self) -> Result<View> {
        let mut state = self.shared.lock();
        if state.generation != self.generation {
            return Err(stale("read store"));
        }
        let last = state.written;
        *state.views.entry(last).or_default() += 1;
        Ok(View { shared: self.shared.clone(), generation: self.generation, last })
    }
}

impl View {
    /// Up to [`SCAN_STEP`] pairs of the range, from its start or its end.
    fn step(&self, range: Bounds<'_>, back: bool) -> Result<Vec<(Bytes, Bytes)>> {
        let state = self.shared.lock();
        if state.generation != self.generation {
            return Err(stale("scan store"));
        }
        let pair = |(key, versions): (&Bytes, &Versions)| Some((key.clone(), self.value(versions)?));
        let keys = state.map.range::<[u8], _>(range);
        Ok(if back {
            keys.rev().filter_map(pair).take(SCAN_STEP).collect()
        } else {
            keys.filter_map(pair).take(SCAN_STEP).collect()
        })
    }

    fn value(&self, versions: &Versions) -> Option<Bytes> {
        let seen = versions.partition_point(|(batch, _)| *batch <= self.last);
        versions[..seen].last().and_then(|(_, value)| value.clone())
    }

    fn walk(
        &self,
        from: &[u8],
        to: &[u8],
        back: bool,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> Result<()> {
        let Some((lower, upper)) = range(from, to) else { return Ok(()) };
        self.shared.lock().made(KvCall::Read, "scan store")?;
        let mut reached: Option<Bytes> = None;
        loop {
            let pairs = match &reached {
                None => self.step((lower, upper), back)?,
                Some(key) if back => self.step((lower, Bound::Excluded(key)), back)?,
                Some(key) => self.step((Bound::Excluded(key), upper), back)?,
            };
            for (key, value) in &pairs {
                ROWS_READ.set(ROWS_READ.get() + 1);
                if visit(key, value).is_break() {
                    return Ok(());
                }
            }
            match pairs.into_iter().nth(SCAN_STEP - 1) {
                Some((last, _)) => reached = Some(last),
                None => return Ok(()),
            }
        }
    }
}

impl KvView for View {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let mut state = self.shared.lock();
        if state.generation != self.generation {
            return Err(stale("read store"));
        }
        state.made(KvCall::Read, "read store")?;
        ROWS_READ.set(ROWS_READ.get() + 1);
        Ok(state.map.get(key).and_then(|versions| self.value(versions)))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit) -> Result<()> {
        self.walk(from, to, false, visit)
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit) -> Result<()> {
        self.walk(from, to, true, visit)
    }
}

impl KvView for OpenKv {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.view()?.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit) -> Result<()> {
        self.view()?.scan(from, to, visit)
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit) -> Result<()> {
        self.view()?.scan_back(from, to, visit)
    }
}

impl Kv for OpenKv {
    fn snapshot(&self) -> Result<Arc<dyn KvView>> {
        Ok(Arc::new(self.view()?))
    }

    fn write(&self, batch: Batch) -> Fut<Result<()>> {
        let (shared, generation) = (self.shared.clone(), self.generation);
        Box::pin(async move {
            let latency = {
                let mut state = shared.lock();
                if state.generation != generation {
                    return Err(stale("write store"));
                }
                state.made(KvCall::Change, "write store")?;
                state.apply(batch);
                state.write_latency.clone()
            };
            shared.pass(latency).await;
            Ok(())
        })
    }

    fn flush(&self) -> Fut<Result<()>> {
        let (shared, generation) = (self.shared.clone(), self.generation);
        Box::pin(async move {
            let (upto, latency) = {
                let mut state = shared.lock();
                if state.generation == generation {
                    state.made(KvCall::Change, "flush store")?;
                }
                (state.written, state.flush_latency.clone())
            };
            shared.pass(latency).await;
            let mut state = shared.lock();
            if state.generation != generation {
                return Err(stale("flush store"));
            }
            state.flushed = state.flushed.max(upto);
            state.tidy();
            Ok(())
        })
    }

    fn verify(&self, after: Option<Bytes>, budget: u64) -> Fut<Result<Verified>> {
        let (shared, generation) = (self.shared.clone(), self.generation);
        Box::pin(async move {
            let state = shared.lock();
            if state.generation != generation {
                return Err(stale("verify store"));
            }
            let mut done = Verified::default();
            let from = after.map_or(Bound::Unbounded, Bound::Excluded);
            for (key, versions) in state.map.range((from, Bound::Unbounded)) {
                if state.is_rotten(key, versions) {
                    let rot = std::io::ErrorKind::InvalidData.into();
                    return Err(Error::new("verify store", String::from_utf8_lossy(key), rot));
                }
                let stored = versions.last().and_then(|(_, value)| value.as_ref());
                done.bytes += (key.len() + stored.map_or(0, Bytes::len)) as u64;
                if done.bytes >= budget {
                    done.next = Some(key.clone());
                    break;
                }
            }
            Ok(done)
        })
    }

    fn file_bytes(&self) -> u64 {
        self.shared.lock().file_bytes
    }

    fn successor(&self) -> Fut<Result<Arc<dyn Kv>>> {
        let (shared, generation) = (self.shared.clone(), self.generation);
        Box::pin(async move {
            let seed = shared.rng.lock().unwrap_or_else(PoisonError::into_inner).next_u64();
            let mut state = shared.lock();
            if state.generation != generation {
                return Err(stale("replace store"));
            }
            let next = SimKv::new(shared.clock.clone(), seed);
            if let (Some(write), Some(flush)) = (&state.write_latency, &state.flush_latency) {
                next.set_latency(write.clone(), flush.clone());
            }
            Ok(state.successor.insert(next).open())
        })
    }

    fn condemn(&self) -> Fut<Result<()>> {
        let (shared, generation) = (self.shared.clone(), self.generation);
        Box::pin(async move {
            let mut state = shared.lock();
            if state.generation != generation {
                return Err(stale("give up store"));
            }
            state.condemned = true;
            Ok(())
        })
    }

    fn condemned(&self) -> u64 {
        self.shared.lock().given_up
    }
}
