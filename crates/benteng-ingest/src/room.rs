//! Memory of all requests that bring rows to a node (I7). Their length says little: a few KiB may become hundreds of MiB.
//!
//! A body is counted as it comes ([`Transit`]), few are decoded at one time ([`Decoding`]), and rows are counted as what
//! they weigh ([`Room`]). Each step is kept until the next is had, and only the first waits for a sender.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::{Error, Result};

/// Who waits longer for a step is told to come again.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// For so many bytes of the limit, one request is decoded at a time.
const DECODER_BYTES: usize = 16 << 20;

/// Room for rows; given back when its last clone is dropped.
#[derive(Clone, Debug)]
pub struct Room(#[expect(dead_code, reason = "held, not read")] Arc<OwnedSemaphorePermit>);

/// A body on its way. It holds what has come, never what its sender has announced.
pub struct Transit {
    memory: Arc<Memory>,
    share: Arc<Share>,
    counted: usize,
    held: Vec<OwnedSemaphorePermit>,
}

/// Leave to unpack and decode a body. Move it to the thread that does so: that goes on when a sender hangs up.
pub struct Decoding {
    transit: Transit,
    _turn: OwnedSemaphorePermit,
}

/// What a node has for each step.
pub(crate) struct Memory {
    bytes: usize,
    /// KiB of bodies.
    bodies: Arc<Semaphore>,
    /// One body may go on beyond them, or those that have come in part would all wait for each other.
    beyond: Arc<Semaphore>,
    turns: Arc<Semaphore>,
    /// KiB of rows.
    rows: Arc<Semaphore>,
    /// Of users with a request under way.
    shares: Mutex<HashMap<String, Weak<Share>>>,
}

/// What keeps one user from crowding others out.
struct Share {
    /// KiB of bodies: half of the node's.
    bodies: Arc<Semaphore>,
    /// One place in the queue for turns.
    place: Semaphore,
}

impl Transit {
    /// Counts the body as `bytes` long by now. Errors: `Busy`.
    pub async fn reach(&mut self, bytes: usize) -> Result<()> {
        if bytes <= self.counted {
            return Ok(());
        }
        // In steps, so that a body that comes byte by byte has few permits.
        let more = (bytes - self.counted).next_multiple_of(16 << 10);
        let Transit { memory, share, counted, held } = self;
        let within = async {
            Ok::<_, AcquireError>([take(&share.bodies, more).await?, take(&memory.bodies, more).await?])
        };
        tokio::select! {
            biased;
            permits = soon(within) => {
                held.extend(permits?);
                *counted += more;
            }
            Ok(permit) = Arc::clone(&memory.beyond).acquire_owned() => {
                held.push(permit);
                *counted = usize::MAX;
            }
        }
        Ok(())
    }

    /// Waits, with the body whole, until it may be decoded. Users take turns. Errors: `Busy`.
    pub async fn decoding(self) -> Result<Decoding> {
        let turn = soon(async {
            let _place = self.share.place.acquire().await?;
            Arc::clone(&self.memory.turns).acquire_owned().await
        })
        .await?;
        Ok(Decoding { transit: self, _turn: turn })
    }
}

impl Decoding {
    /// Ends the turn once there is room for the `bytes` that were made of the body. Errors: `Busy`.
    pub async fn room(self, bytes: usize) -> Result<Room> {
        let memory = &self.transit.memory;
        // Of those that weigh more there is one at a time, and small ones fit beside it.
        memory.room(bytes.min(memory.bytes / 4 * 3)).await
    }
}

impl Memory {
    /// So many `bytes` for bodies, and as many for rows.
    pub(crate) fn new(bytes: usize) -> Arc<Memory> {
        let of = |permits: usize| Arc::new(Semaphore::new(permits));
        Arc::new(Memory {
            bytes,
            bodies: of(bytes >> 10),
            beyond: of(1),
            turns: of((bytes / DECODER_BYTES).clamp(2, 8)),
            rows: of(bytes >> 10),
            shares: Mutex::default(),
        })
    }

    pub(crate) fn transit(self: &Arc<Self>, user: &str) -> Transit {
        let mut shares = self.shares.lock().unwrap_or_else(PoisonError::into_inner);
        let share = shares.get(user).and_then(Weak::upgrade).unwrap_or_else(|| {
            let bodies = Arc::new(Semaphore::new((self.bytes / 2) >> 10));
            let share = Arc::new(Share { bodies, place: Semaphore::new(1) });
            shares.retain(|_, share| share.strong_count() > 0);
            shares.insert(user.to_owned(), Arc::downgrade(&share));
            share
        });
        Transit { memory: Arc::clone(self), share, counted: 0, held: Vec::new() }
    }

    pub(crate) async fn room(&self, bytes: usize) -> Result<Room> {
        Ok(Room(Arc::new(soon(take(&self.rows, bytes)).await?)))
    }
}

async fn take(kib: &Arc<Semaphore>, bytes: usize) -> Result<OwnedSemaphorePermit, AcquireError> {
    Arc::clone(kib).acquire_many_owned(u32::try_from((bytes >> 10).max(1)).unwrap_or(u32::MAX)).await
}

async fn soon<T>(taken: impl Future<Output = Result<T, AcquireError>>) -> Result<T> {
    match timeout(WAIT_MAX, taken).await {
        Ok(Ok(taken)) => Ok(taken),
        _ => Err(Error::Busy),
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::RecordBatch;
    use arrow::datatypes::Schema;
    use benteng_lake::{Lake, LakeOptions, StoreSource, SystemSnapshot, SystemSource, Viewer};
    use benteng_telemetry::Rows;
    use datafusion::object_store::ObjectStore;
    use datafusion::object_store::memory::InMemory;
    use futures::FutureExt;
    use futures::future::{BoxFuture, pending};

    use super::*;
    use crate::Feeds;

    const BYTES: usize = 32 << 20;

    async fn waits(step: impl Future) -> bool {
        timeout(Duration::ZERO, step).await.is_err()
    }

    #[tokio::test]
    async fn i7_a_user_who_stalls_with_all_she_can_get_leaves_half() {
        let memory = Memory::new(BYTES);
        let [mut within, mut beyond, mut third] = ["eve"; 3].map(|user| memory.transit(user));
        within.reach(BYTES / 2).await.expect("her share");
        beyond.reach(BYTES / 2).await.expect("one goes on");
        assert!(waits(third.reach(1)).await);
        let mut other = memory.transit("ani");
        other.reach(BYTES / 2).await.expect("the other half");
        assert!(waits(memory.transit("ana").reach(1)).await);
        other.decoding().await.expect("a turn").room(BYTES).await.expect("room");
    }

    #[tokio::test]
    async fn i7_nothing_more_is_decoded_while_rows_wait_for_room() {
        let memory = Memory::new(BYTES);
        let turn = || memory.transit("eve").decoding();
        let heavy = turn().await.expect("a turn").room(usize::MAX).await.expect("one at a time");
        turn().await.expect("a turn").room(1 << 20).await.expect("beside it");
        let mut second = Box::pin(turn().await.expect("a turn").room(usize::MAX));
        let _third = turn().await.expect("a turn");
        assert!(waits(&mut second).await && waits(turn()).await);
        drop(heavy);
        second.await.expect("room");
        turn().await.expect("a turn");
    }

    /// What a lake without tables stands on.
    #[derive(Debug)]
    struct NoSite;

    impl StoreSource for NoSite {
        fn store(&self, _: &Viewer, _: &str) -> Arc<dyn ObjectStore> {
            Arc::new(InMemory::new())
        }
    }

    impl SystemSource for NoSite {
        fn snapshot(&self) -> BoxFuture<'static, benteng_lake::Result<Arc<dyn SystemSnapshot>>> {
            pending().boxed()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn i7_rows_of_a_sender_who_hangs_up_are_counted_until_their_work_ends() {
        let spill = tempfile::tempdir().expect("a folder");
        let (host, options) = (benteng_host::real::host(), LakeOptions::small(spill.path()));
        let lake = Lake::over(&host, Arc::new(NoSite), Arc::new(NoSite), options).expect("a lake");
        let feeds = Feeds::new(lake, BYTES, 1);
        let room = feeds.room(BYTES / 2).await.expect("all there is");
        let rows = Rows { table: "m".into(), rows: RecordBatch::new_empty(Arc::new(Schema::empty())) };
        // There is one thread: the table's task does not run before this one waits.
        let answer = feeds.store(&Viewer::site().0, "s", None, vec![rows], Some(&room)).now_or_never();
        assert!(answer.is_none(), "the sender is gone before its answer");
        drop(room);
        assert!(feeds.room(1).now_or_never().is_none(), "its rows still wait");
        feeds.room(BYTES / 2).await.expect("all is given back");
    }
}
