//! What is committed goes to a follower with the next entries, unless its readers wait for it.
//!
//! Raft tells it at once, in a message without entries. That costs two messages a follower and round, and the follower
//! applies just when its clients are to be answered. With the next entries it applies while its disk syncs those.

use std::sync::Arc;
use std::time::Duration;

use benteng_host::{Clock, timeout};
use futures::stream::Fuse;
use futures::{FutureExt, Stream, StreamExt};
use openraft::LogIdOptionExt;
use openraft::raft::AppendEntriesRequest;
use tokio::sync::watch;

use crate::types::Types;

/// How long a notice waits for entries: longer than rounds are apart while somebody writes.
const HELD: Duration = Duration::from_millis(20);

/// The greatest read index that this node has given to another one.
#[derive(Clone, Default)]
pub(crate) struct Awaited(watch::Sender<u64>);

impl Awaited {
    /// Readers of another node wait until the entries before `index` are applied there.
    pub(crate) fn raise(&self, index: u64) {
        self.0.send_if_modified(|awaited| {
            let more = index > *awaited;
            *awaited = index.max(*awaited);
            more
        });
    }
}

/// The requests for one follower, without the notices that a later request makes needless.
pub(crate) struct Thinned<S> {
    requests: Fuse<S>,
    clock: Arc<dyn Clock>,
    awaited: watch::Receiver<u64>,
    /// Entries of which the follower was told that they are committed.
    told: u64,
}

impl<S: Stream<Item = AppendEntriesRequest<Types>> + Unpin> Thinned<S> {
    pub(crate) fn new(requests: S, clock: Arc<dyn Clock>, awaited: &Awaited) -> Thinned<S> {
        Thinned { requests: requests.fuse(), clock, awaited: awaited.0.subscribe(), told: 0 }
    }

    /// The next request that is to be sent. Cancellation: a notice may be lost.
    pub(crate) async fn next(&mut self) -> Option<AppendEntriesRequest<Types>> {
        let mut request = self.requests.next().await?;
        let until = self.clock.now() + HELD;
        while request.entries.is_empty() {
            let (told, left) = (self.told, until.since(self.clock.now()));
            let awaited = async { self.awaited.wait_for(|awaited| *awaited > told).await.is_ok() };
            let later = futures::select_biased! {
                later = self.requests.next() => later,
                _ = timeout(&*self.clock, left, awaited).fuse() => None,
            };
            match later {
                Some(later) => request = later,
                None => break,
            }
        }
        self.told = request.leader_commit.next_index();
        Some(request)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::task::Poll;

    use benteng_host::{Fut, Mono, Wall};
    use benteng_meta::ids::NodeId;
    use futures::channel::mpsc::{UnboundedReceiver, UnboundedSender, unbounded};
    use futures::poll;

    use super::*;
    use crate::types::{Entry, EntryPayload, LogId, Vote};
    use crate::wire::WireLogId;

    type Append = AppendEntriesRequest<Types>;

    /// Milliseconds that the test sets.
    #[derive(Clone, Default)]
    struct Hand(Arc<AtomicU64>);

    impl Clock for Hand {
        fn now(&self) -> Mono {
            Mono(Duration::from_millis(self.0.load(Ordering::Relaxed)))
        }
        fn wall(&self) -> Wall {
            Wall(0)
        }
        fn sleep_until(&self, at: Mono) -> Fut<()> {
            let hand = self.clone();
            Box::pin(std::future::poll_fn(
                move |_| if hand.now() < at { Poll::Pending } else { Poll::Ready(()) },
            ))
        }
    }

    /// Entries `after + 1..=last`, and that all up to `commit` are committed.
    fn append(after: u64, last: u64, commit: u64) -> Append {
        let id = |index| LogId::from(WireLogId { term: 1, index });
        let entries =
            (after + 1..=last).map(|index| Entry { log_id: id(index), payload: EntryPayload::Blank });
        Append {
            vote: Vote::new_committed(1, NodeId(1)),
            prev_log_id: Some(id(after)),
            leader_commit: Some(id(commit)),
            entries: entries.collect(),
        }
    }

    /// How many entries it has, and how many it says are committed.
    fn told(request: Poll<Option<Append>>) -> Poll<Option<(usize, u64)>> {
        request
            .map(|request| request.map(|request| (request.entries.len(), request.leader_commit.next_index())))
    }

    /// A follower that has entry 5, and knows that those up to 4 are committed; the notice of 5 has come.
    async fn noticed(
        hand: &Hand,
        awaited: &Awaited,
    ) -> (UnboundedSender<Append>, Thinned<UnboundedReceiver<Append>>) {
        let (raft, requests) = unbounded();
        let mut thinned = Thinned::new(requests, Arc::new(hand.clone()), awaited);
        raft.unbounded_send(append(4, 5, 4)).expect("is open");
        assert_eq!(told(poll!(Box::pin(thinned.next()))), Poll::Ready(Some((1, 5))), "entries never wait");
        raft.unbounded_send(append(5, 5, 5)).expect("is open");
        (raft, thinned)
    }

    #[tokio::test]
    async fn the_next_entries_take_the_place_of_a_notice() {
        let (hand, awaited) = (Hand::default(), Awaited::default());
        let (raft, mut thinned) = noticed(&hand, &awaited).await;
        let mut next = Box::pin(thinned.next());
        assert!(poll!(&mut next).is_pending());
        raft.unbounded_send(append(5, 7, 5)).expect("is open");
        assert_eq!(told(poll!(next)), Poll::Ready(Some((2, 6))));
    }

    #[tokio::test]
    async fn a_notice_goes_at_once_when_readers_wait_for_it() {
        let (hand, awaited) = (Hand::default(), Awaited::default());
        let (_raft, mut thinned) = noticed(&hand, &awaited).await;
        let mut next = Box::pin(thinned.next());
        awaited.raise(5);
        assert!(poll!(&mut next).is_pending(), "that much the follower knows");
        awaited.raise(6);
        awaited.raise(2);
        assert_eq!(told(poll!(next)), Poll::Ready(Some((0, 6))));
    }

    #[tokio::test]
    async fn later_notices_do_not_put_it_off() {
        let (hand, awaited) = (Hand::default(), Awaited::default());
        let (raft, mut thinned) = noticed(&hand, &awaited).await;
        let mut next = Box::pin(thinned.next());
        assert!(poll!(&mut next).is_pending());
        hand.0.store(19, Ordering::Relaxed);
        raft.unbounded_send(append(5, 5, 6)).expect("is open");
        assert!(poll!(&mut next).is_pending());
        hand.0.store(20, Ordering::Relaxed);
        assert_eq!(told(poll!(next)), Poll::Ready(Some((0, 7))));
    }

    #[tokio::test]
    async fn the_last_notice_goes_when_raft_has_no_more() {
        let (hand, awaited) = (Hand::default(), Awaited::default());
        let (raft, mut thinned) = noticed(&hand, &awaited).await;
        drop(raft);
        assert_eq!(told(poll!(Box::pin(thinned.next()))), Poll::Ready(Some((0, 6))));
        assert_eq!(told(poll!(Box::pin(thinned.next()))), Poll::Ready(None));
    }
}
