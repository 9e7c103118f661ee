//! Who gives his seat up, and when.

use super::*;

fn seats(max: usize) -> Arc<Seats> {
    Seats::new(&crate::real::host(), "test", max)
}

/// Whether a future is ready without any help.
fn ready<T>(future: impl Future<Output = T>) -> Option<T> {
    future.now_or_never()
}

#[tokio::test]
async fn i7_the_longest_idle_connection_gives_its_seat_up() {
    let seats = seats(2);
    let first = seats.take().await;
    let second = seats.take().await;
    // The first was used last: the second has been idle for longer.
    drop(first.busy());
    let mut third = Box::pin(seats.take());
    assert!(ready(third.as_mut()).is_none());
    assert!(ready(second.asked_to_leave()).is_some());
    assert!(ready(first.asked_to_leave()).is_none(), "one seat is enough");
    drop(second);
    let third = ready(third.as_mut()).expect("it gets the seat");
    assert_eq!(seats.taken(), 2);
    drop((first, third));
    assert_eq!((seats.taken(), seats.state().idle.len()), (0, 0));
}

#[tokio::test]
async fn i7_the_next_is_asked_if_the_first_has_begun_a_request() {
    let seats = seats(2);
    let (first, second) = (seats.take().await, seats.take().await);
    let mut third = Box::pin(seats.take());
    assert!(ready(third.as_mut()).is_none());
    let _long = first.busy();
    assert!(ready(third.as_mut()).is_none());
    assert!(ready(second.asked_to_leave()).is_some());
    drop(second);
    assert!(ready(third.as_mut()).is_some());
    assert!(seats.state().leaving.is_empty());
}

#[tokio::test]
async fn i7_requests_under_way_are_waited_for() {
    let seats = seats(1);
    let seat = seats.take().await;
    let (one, two) = (seat.busy(), seat.busy());
    let mut next = Box::pin(seats.take());
    assert!(ready(next.as_mut()).is_none());
    drop(one);
    assert!(seat.is_busy() && ready(seat.asked_to_leave()).is_none());
    drop(two);
    assert!(ready(next.as_mut()).is_none());
    assert!(ready(seat.asked_to_leave()).is_some(), "it fell idle while somebody waited");
    drop(seat);
    assert!(ready(next.as_mut()).is_some());
}

#[tokio::test]
async fn i7_who_is_asked_to_leave_while_a_request_begins_ends_with_it() {
    let seats = seats(1);
    let seat = seats.take().await;
    let mut next = Box::pin(seats.take());
    assert!(ready(next.as_mut()).is_none());
    let busy = seat.busy();
    assert!(ready(seat.asked_to_leave()).is_some() && seat.is_busy());
    drop(busy);
    drop(seat);
    assert!(ready(next.as_mut()).is_some());
}
