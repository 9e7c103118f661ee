//! Who gives his seat up, and when.

use super::*;
use crate::address::peer;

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
    let first = seats.take(peer(1)).await;
    let second = seats.take(peer(1)).await;
    // The first was used last: the second has been idle for longer.
    drop(first.busy());
    let mut third = Box::pin(seats.take(peer(1)));
    assert!(ready(third.as_mut()).is_none());
    assert!(ready(second.asked_to_leave()).is_some());
    assert!(ready(first.asked_to_leave()).is_none(), "one seat is enough");
    drop(second);
    let third = ready(third.as_mut()).expect("it gets the seat");
    assert_eq!(seats.taken(), 2);
    drop((first, third));
    assert_eq!((seats.taken(), seats.state().addresses.len()), (0, 0));
}

#[tokio::test]
async fn i7_the_next_is_asked_if_the_first_has_begun_a_request() {
    let seats = seats(2);
    let (first, second) = (seats.take(peer(1)).await, seats.take(peer(1)).await);
    let mut third = Box::pin(seats.take(peer(1)));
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
    let seat = seats.take(peer(1)).await;
    let (one, two) = (seat.busy(), seat.busy());
    let mut next = Box::pin(seats.take(peer(1)));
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
    let seat = seats.take(peer(1)).await;
    let mut next = Box::pin(seats.take(peer(1)));
    assert!(ready(next.as_mut()).is_none());
    let busy = seat.busy();
    assert!(ready(seat.asked_to_leave()).is_some() && seat.is_busy());
    drop(busy);
    drop(seat);
    assert!(ready(next.as_mut()).is_some());
}

/// Seats `from` at a full door; who of the `seated` has left for it is taken out of them, and his address returned.
async fn in_place_of(seats: &Arc<Seats>, seated: &mut Vec<Arc<Seat>>, from: SocketAddr) -> SocketAddr {
    tokio::task::yield_now().await;
    let mut next = Box::pin(seats.take(from));
    assert!(ready(next.as_mut()).is_none());
    let asked = seated.iter().position(|seat| ready(seat.asked_to_leave()).is_some());
    let left = seated.remove(asked.expect("somebody is idle")).peer();
    seated.push(next.await);
    left
}

/// How many of a mob at a door of 50 `seats` push out their own, before one pushes out a silent client; fewer than `most`.
async fn outlasted(seats: Arc<Seats>, most: usize) -> usize {
    let mut seated = Vec::new();
    for machine in [2].into_iter().chain([1; 49]) {
        seated.push(seats.take(peer(machine)).await);
    }
    let mut came = 0;
    while in_place_of(&seats, &mut seated, peer(1)).await == peer(1) {
        came += 1;
        assert!(came < most);
    }
    came
}

#[tokio::test]
async fn i7_a_mob_pushes_out_its_own_and_at_last_who_is_silent_for_ever() {
    let seats = seats(50);
    // A user has come from its address: it stands no worse than he.
    seats.take(peer(1)).await.prove();
    let came = outlasted(seats, 50 * 50).await;
    assert!(came > 40 * 50, "the door was filled anew {} times", came / 50);
}

#[tokio::test]
async fn i7_a_mob_that_is_suspect_takes_four_times_as_long_for_that() {
    let came = outlasted(seats(50), 4 * 50 * 50).await;
    assert!(came > 4 * 40 * 50, "the door was filled anew {} times", came / 50);
}

#[tokio::test]
async fn i7_many_connections_in_use_do_not_give_way_to_fewer_silent_ones() {
    let (seats, mut seated) = (seats(50), Vec::new());
    for machine in [[1; 20].as_slice(), &[2; 30]].concat() {
        seated.push(seats.take(peer(machine)).await);
    }
    let agency = seated[20..].to_vec();
    // All but a third are between two requests.
    let _busy: Vec<_> = agency[..10].iter().map(Seat::busy).collect();
    for _ in 0..100 {
        agency.iter().for_each(|seat| drop(seat.busy()));
        assert_eq!(in_place_of(&seats, &mut seated, peer(1)).await, peer(1));
    }
}

#[tokio::test]
async fn a_connection_that_ends_without_a_proof_counts_against_its_address() {
    let seats = seats(100);
    let mut burst = Vec::new();
    for _ in 0..99 {
        burst.push(seats.take(peer(1)).await);
    }
    let origin = burst[0].origin().clone();
    assert_eq!(origin.standing(), Standing::Unknown, "those that have not ended count for nothing");
    burst.truncate(50);
    assert_eq!(origin.standing(), Standing::Suspect);
    for seat in &burst {
        seat.prove();
        seat.answered_a_stranger();
    }
    drop(burst);
    assert_eq!(origin.standing(), Standing::Known, "one proof in a connection is enough");
}

#[tokio::test]
async fn i7_a_mob_of_many_addresses_pushes_out_who_comes_from_a_known_one_later() {
    let (seats, mut seated) = (seats(50), Vec::new());
    seats.take(peer(0)).await.prove();
    for machine in 0..50 {
        seated.push(seats.take(peer(machine)).await);
    }
    let mut came = 0;
    while in_place_of(&seats, &mut seated, peer(50 + came)).await != peer(0) {
        came += 1;
    }
    assert!((2 * 50..4 * 50).contains(&came), "{came}");
}
