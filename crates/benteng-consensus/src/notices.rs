//! What is committed goes to a follower with the next entries, unless its readers wait for it.
//!
//! Raft tells it at once, in a message without entries. That costs two messages a follower and round, and the follower
//! applies just when its clients are to be answered. With the next entries it applies while its disk syncs those.
//!
//! And while nobody reads there, small rounds are told several at once: to apply one command costs nearly as much as to
//! apply some (decision 0060).

use std::sync::Arc;
use std::time::Duration;

use benteng_host::{Clock, Mono, timeout};
use futures::stream::Fuse;
use futures::{FutureExt, Stream, StreamExt};
use openraft::LogIdOptionExt;
use openraft::raft::AppendEntriesRequest;
use tokio::sync::watch;

use crate::types::{LogId, Types};

type Append = AppendEntriesRequest<Types>;

/// How long a notice waits for entries: longer than rounds are apart while somebody writes.
const HELD: Duration = Duration::from_millis(20);
/// So many committed entries are worth a write of their own.
const PLENTY: u64 = 32;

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
    /// What the follower was told is committed, and when.
    told: Option<LogId>,
    told_at: Mono,
    /// The read index that was awaited at the last look, and since when.
    read: u64,
    read_at: Mono,
    /// What the last entries have left unsaid.
    withheld: Option<Append>,
}

impl<S: Stream<Item = Append> + Unpin> Thinned<S> {
    pub(crate) fn new(requests: S, clock: Arc<dyn Clock>, awaited: &Awaited) -> Thinned<S> {
        let (requests, awaited, now) = (requests.fuse(), awaited.0.subscribe(), clock.now());
        Thinned { requests, clock, awaited, told: None, told_at: now, read: 0, read_at: now, withheld: None }
    }

    /// The next request that is to be sent. Cancellation: a notice may be lost.
    pub(crate) async fn next(&mut self) -> Option<Append> {
        let mut request = match self.withheld.take() {
            Some(notice) => notice,
            None => self.requests.next().await?,
        };
        let until = self.clock.now() + HELD;
        while request.entries.is_empty() {
            let (told, left) = (self.told.next_index(), until.since(self.clock.now()));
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
        Some(self.tell_or_withhold(request))
    }

    /// Entries that have little to tell say no more than the follower knows; the rest becomes a notice, and waits as any.
    fn tell_or_withhold(&mut self, mut request: Append) -> Append {
        let (now, awaited) = (self.clock.now(), *self.awaited.borrow());
        if awaited != self.read {
            (self.read, self.read_at) = (awaited, now);
        }
        let news = request.leader_commit.next_index().saturating_sub(self.told.next_index());
        let can_wait = now.since(self.told_at) < HELD && now.since(self.read_at) >= HELD;
        match request.entries.last() {
            Some(last) if can_wait && (1..PLENTY).contains(&news) => {
                let leader_commit = std::mem::replace(&mut request.leader_commit, self.told);
                let (vote, prev_log_id) = (request.vote, Some(last.log_id));
                self.withheld = Some(Append { vote, prev_log_id, leader_commit, entries: Vec::new() });
            }
            _ => (self.told, self.told_at) = (request.leader_commit, now),
        }
        request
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
    use crate::types::{Entry, EntryPayload, Vote};
    use crate::wire::WireLogId;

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

    /// A follower that was told of entry 4 at 100 ms, long after the last read.
    async fn unread(
        hand: &Hand,
        awaited: &Awaited,
    ) -> (UnboundedSender<Append>, Thinned<UnboundedReceiver<Append>>) {
        let (raft, requests) = unbounded();
        let mut thinned = Thinned::new(requests, Arc::new(hand.clone()), awaited);
        hand.0.store(100, Ordering::Relaxed);
        assert_eq!(passed(&raft, &mut thinned, append(4, 5, 4)).await, 5);
        (raft, thinned)
    }

    /// How many entries `request` says are committed when it leaves, which it does at once.
    async fn passed(
        raft: &UnboundedSender<Append>,
        thinned: &mut Thinned<UnboundedReceiver<Append>>,
        request: Append,
    ) -> u64 {
        raft.unbounded_send(request).expect("is open");
        match told(poll!(Box::pin(thinned.next()))) {
            Poll::Ready(Some((1.., committed))) => committed,
            other => panic!("entries never wait: {other:?}"),
        }
    }

    #[tokio::test]
    async fn small_rounds_are_told_together_until_it_is_time_or_they_are_plenty() {
        let (hand, awaited) = (Hand::default(), Awaited::default());
        let (raft, mut thinned) = unread(&hand, &awaited).await;
        assert_eq!(passed(&raft, &mut thinned, append(5, 6, 5)).await, 5);
        hand.0.store(119, Ordering::Relaxed);
        assert_eq!(passed(&raft, &mut thinned, append(6, 7, 6)).await, 5);
        hand.0.store(120, Ordering::Relaxed);
        assert_eq!(passed(&raft, &mut thinned, append(7, 38, 7)).await, 8);
        assert_eq!(passed(&raft, &mut thinned, append(38, 39, 38)).await, 8);
        assert_eq!(passed(&raft, &mut thinned, append(39, 40, 39)).await, 40);
    }

    #[tokio::test]
    async fn what_is_withheld_goes_at_once_to_a_reader_and_nothing_is_while_they_come() {
        let (hand, awaited) = (Hand::default(), Awaited::default());
        let (raft, mut thinned) = unread(&hand, &awaited).await;
        assert_eq!(passed(&raft, &mut thinned, append(5, 7, 5)).await, 5);
        awaited.raise(6);
        let Poll::Ready(Some(notice)) = poll!(Box::pin(thinned.next())) else { panic!("a reader waits") };
        assert_eq!((notice.prev_log_id.next_index(), notice.leader_commit.next_index()), (8, 6));
        assert_eq!(passed(&raft, &mut thinned, append(7, 8, 7)).await, 8);
    }

    #[tokio::test]
    async fn what_is_withheld_goes_though_raft_says_nothing_more() {
        let (hand, awaited) = (Hand::default(), Awaited::default());
        let (raft, mut thinned) = unread(&hand, &awaited).await;
        assert_eq!(passed(&raft, &mut thinned, append(5, 6, 6)).await, 5);
        let mut next = Box::pin(thinned.next());
        assert!(poll!(&mut next).is_pending());
        hand.0.store(120, Ordering::Relaxed);
        assert_eq!(told(poll!(next)), Poll::Ready(Some((0, 7))));
    }
}
