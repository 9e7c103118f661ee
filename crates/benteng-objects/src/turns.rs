//! Large bodies take turns on the threads that also run Raft and small requests (decision 0062).
//!
//! The runtime knows no priorities: each of a commit's many steps waits for one round of all tasks that are ready, and a
//! connection sends or receives for as long as its socket lets it. So only a few MiB move at once, and several rounds pass
//! before the next do. A round without work takes microseconds, so an idle node loses next to nothing.

use std::sync::Arc;
use std::time::Duration;

use benteng_host::Host;
use bytes::Bytes;
use futures::{Stream, StreamExt};

use crate::budget::Budget;

/// A body takes a turn whenever so much of it has moved; a shorter one needs none.
pub(crate) const TURN_BYTES: usize = 256 << 10;
/// What moves at once, for each worker.
const WORKER_BYTES: usize = 2 << 20;
/// Rounds of the other tasks that a turn lasts.
const ROUNDS: usize = 8;

/// The turns of one node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Turns(Arc<(Host, Budget)>);

impl Turns {
    /// For so many `workers`. Who has no turn after `wait` goes on without: nothing breaks off for this.
    pub(crate) fn new(host: Host, workers: usize, wait: Duration) -> Turns {
        Turns(Arc::new((host, Budget::new("turns", workers * WORKER_BYTES, wait))))
    }

    /// The same `body`, in turns. Cancellation: nothing is lost, and one that is not read on holds nobody up.
    pub(crate) fn of<E, S>(&self, body: S) -> impl Stream<Item = Result<Bytes, E>> + use<E, S>
    where
        S: Stream<Item = Result<Bytes, E>> + Unpin,
    {
        futures::stream::unfold((self.clone(), body, 0), |(turns, mut body, mut moved)| async move {
            let piece = body.next().await?;
            moved += piece.as_ref().map_or(0, Bytes::len);
            if moved >= TURN_BYTES {
                turns.take(std::mem::take(&mut moved)).await;
            }
            Some((piece, (turns, body, moved)))
        })
    }

    /// Returns after a turn for `bytes`.
    pub(crate) async fn take(&self, bytes: usize) {
        // A task of its own counts the rounds: hyper asks a body twice in one.
        let shared = self.0.clone();
        let turn = async move {
            let (host, budget) = &*shared;
            let _room = budget.take(&*host.clock, bytes).await;
            for _ in 0..ROUNDS {
                tokio::task::yield_now().await;
            }
        };
        // It fails only when the node stops.
        let _ = self.0.0.tasks.spawn("turn", Box::pin(turn)).await;
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, stream};

    use super::*;

    fn body(turns: &Turns, len: usize, pieces: usize) -> stream::BoxStream<'static, Result<Bytes, ()>> {
        turns.of(stream::repeat(Ok(Bytes::from(vec![7; len]))).take(pieces)).boxed()
    }

    fn turns() -> Turns {
        Turns::new(benteng_host::real::host(), 1, Duration::from_hours(1))
    }

    #[tokio::test]
    async fn i7_however_many_bodies_move_little_does_in_a_few_rounds() {
        let turns = turns();
        let mut bodies: Vec<_> = (0..30).map(|_| body(&turns, 1 << 20, 3)).collect();
        let mut by_round = Vec::new();
        while !bodies.is_empty() {
            let mut moved = 0;
            // As eager as a connection: again and again within one round.
            for _ in 0..16 {
                bodies.retain_mut(|body| match body.next().now_or_never() {
                    Some(Some(piece)) => {
                        moved += piece.expect("it is good").len();
                        true
                    }
                    Some(None) => false,
                    None => true,
                });
            }
            by_round.push(moved);
            tokio::task::yield_now().await;
        }
        assert_eq!(by_round.iter().sum::<usize>(), 90 << 20);
        let most = by_round.windows(ROUNDS / 2).map(|rounds| rounds.iter().sum::<usize>()).max();
        assert_eq!(most, Some(WORKER_BYTES));
    }

    #[tokio::test]
    async fn a_short_body_needs_no_turn_and_a_forgotten_one_keeps_none() {
        let turns = turns();
        let mut forgotten = body(&turns, WORKER_BYTES, 1);
        assert!(forgotten.next().now_or_never().is_none());
        assert_eq!(body(&turns, TURN_BYTES / 4, 3).count().now_or_never(), Some(3));
        assert_eq!(body(&turns, WORKER_BYTES, 2).count().await, 2);
        assert_eq!(forgotten.count().await, 1);
    }
}
