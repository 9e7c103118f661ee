//! The pieces of a read that are fetched before its reader asks for them (decision 0027).
//!
//! Each is a task. A future would stand still while its reader sends, and the device would have nothing to do meanwhile.

use std::collections::VecDeque;

use benteng_host::{Fut, Tasks};
use futures::channel::oneshot;

use crate::{Error, Result};

/// Pieces ahead of a reader that is faster than their source.
const WINDOW_MAX: usize = 6;

/// Pieces under way, in order; they end when this is dropped. Many for a reader that has had to wait, one for a slow
/// reader, who would only keep them in memory.
pub(crate) struct Ahead<T> {
    pieces: VecDeque<Fut<Result<T>>>,
    /// How many there should be.
    window: usize,
}

impl<T> Default for Ahead<T> {
    fn default() -> Ahead<T> {
        Ahead { pieces: VecDeque::new(), window: 2 }
    }
}

impl<T: Send + 'static> Ahead<T> {
    /// The reader has to wait for a piece.
    pub(crate) fn widen(&mut self) {
        self.window = (2 * self.window).min(WINDOW_MAX);
    }

    /// A piece was there before its reader.
    pub(crate) fn narrow(&mut self) {
        self.window = (self.window - 1).max(1);
    }

    /// Whether another piece should begin.
    pub(crate) fn wants_more(&self) -> bool {
        self.pieces.len() < self.window
    }

    /// Begins the piece behind the others.
    pub(crate) fn begin(&mut self, tasks: &dyn Tasks, piece: Fut<Result<T>>) {
        let (done, fetched) = oneshot::channel();
        // The receiver may be gone: then nobody wants the piece.
        let task = tasks.spawn("read ahead", Box::pin(async { drop(done.send(piece.await)) }));
        self.pieces.push_back(Box::pin(async move {
            let _task = task;
            fetched.await.map_err(|_| Error::Unavailable { why: "reading ahead broke down".to_owned() })?
        }));
    }

    /// The first piece. Its error is `Unavailable` if its task has panicked, or the node stops.
    pub(crate) fn pop(&mut self) -> Option<Fut<Result<T>>> {
        self.pieces.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    #[tokio::test]
    async fn pieces_go_on_unasked_come_in_order_and_end_with_their_read() {
        let (host, mut ahead) = (benteng_host::real::host(), Ahead::default());
        let (second_done, after_second) = oneshot::channel();
        let (first_done, after_first) = oneshot::channel();
        let (alive, ended) = oneshot::channel::<()>();
        let first = async {
            after_second.await.expect("the second goes on");
            first_done.send(()).expect("the test waits");
            Ok(1)
        };
        let second = async {
            second_done.send(()).expect("the first waits");
            Ok(2)
        };
        let endless = async move {
            let _alive = alive;
            pending().await
        };
        ahead.begin(&*host.tasks, Box::pin(first));
        ahead.begin(&*host.tasks, Box::pin(second));
        ahead.begin(&*host.tasks, Box::pin(endless));
        after_first.await.expect("nobody has asked for it");
        for number in [1, 2] {
            assert_eq!(ahead.pop().expect("it was begun").await.expect("it is good"), number);
        }
        drop(ahead);
        assert!(ended.await.is_err());
    }

    #[tokio::test]
    async fn i4_a_piece_that_breaks_down_is_an_error_and_no_gap() {
        let (host, mut ahead) = (benteng_host::real::host(), Ahead::<()>::default());
        ahead.begin(&*host.tasks, Box::pin(async { panic!("on purpose") }));
        assert!(matches!(ahead.pop().expect("it was begun").await, Err(Error::Unavailable { .. })));
    }

    #[tokio::test]
    async fn i7_a_reader_that_waits_has_many_ahead_and_a_slow_one_has_one() {
        let (host, mut ahead) = (benteng_host::real::host(), Ahead::<()>::default());
        let mut after_many = |change: fn(&mut Ahead<()>)| {
            for _ in 0..100 {
                ahead.pop();
                change(&mut ahead);
                while ahead.wants_more() {
                    ahead.begin(&*host.tasks, Box::pin(pending()));
                }
            }
            ahead.pieces.len()
        };
        assert_eq!(after_many(Ahead::widen), WINDOW_MAX);
        assert_eq!(after_many(Ahead::narrow), 1);
        assert_eq!(after_many(Ahead::widen), WINDOW_MAX);
    }
}
