//! Who gets the next seat.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::io::{AsyncReadExt, DuplexStream};

use super::*;
use crate::address::peer;
use crate::{Error, Result};

const MOB: u16 = 1;
const USER: u16 = 2;

/// The system's queue. It wakes nobody.
#[derive(Clone, Default)]
struct Backlog(Arc<Mutex<VecDeque<Result<Accepted>>>>);

impl Backlog {
    fn push(&self, next: Result<Accepted>) {
        self.0.lock().expect("no panic").push_back(next);
    }

    fn len(&self) -> usize {
        self.0.lock().expect("no panic").len()
    }

    /// The far ends of so many new connections of a machine.
    fn connect(&self, machine: u16, count: usize) -> Vec<DuplexStream> {
        let one = |_| {
            let (far, near) = tokio::io::duplex(1);
            self.push(Ok((Box::new(near), peer(machine))));
            far
        };
        (0..count).map(one).collect()
    }
}

impl Listener for Backlog {
    fn local_addr(&self) -> String {
        peer(0).to_string()
    }

    fn accept(&mut self) -> BoxFuture<'_, Result<Accepted>> {
        let next = || self.0.lock().expect("no panic").pop_front();
        Box::pin(poll_fn(move |_| next().map_or(Poll::Pending, Into::into)))
    }
}

/// A door of one seat, on a node whose lobbies have so many `descriptors`.
fn door(descriptors: usize) -> (Entrance, Backlog) {
    let host = crate::real::host();
    host.strangers.spare_descriptors(descriptors);
    door_of(&host, 1)
}

fn door_of(host: &Host, seats: usize) -> (Entrance, Backlog) {
    let backlog = Backlog::default();
    (Entrance::new(host, "test", Box::new(backlog.clone()), seats), backlog)
}

/// Gives a machine that has none yet this `standing`.
fn rate(host: &Host, machine: u16, standing: Standing) {
    let origin = host.strangers.reputations().origin(peer(machine), host.clock.now());
    match standing {
        Standing::Known => origin.proven(),
        Standing::Unknown => {}
        Standing::Suspect => (0..1000).for_each(|_| origin.failed()),
    }
}

/// Asks for so many rounds, and gives up after each, as a door does whose connections end meanwhile.
async fn within(rounds: usize, entrance: &mut Entrance) -> Option<Arrival> {
    for _ in 0..rounds {
        if let Some(arrival) = entrance.next().now_or_never() {
            return Some(arrival);
        }
        tokio::task::yield_now().await;
    }
    None
}

/// Who comes in from now on, if each leaves at once.
async fn order(entrance: &mut Entrance) -> Vec<SocketAddr> {
    let mut peers = Vec::new();
    while let Some(arrival) = within(3, entrance).await {
        peers.push(arrival.seat.peer());
    }
    peers
}

fn is_closed(far: &mut DuplexStream) -> bool {
    tokio::task::unconstrained(far.read(&mut [0])).now_or_never().is_some()
}

#[tokio::test]
async fn i7_a_newcomer_passes_a_mob_as_far_as_descriptors_go_and_nobody_is_lost() {
    for (descriptors, place) in [(1000, 1), (0, 999), (600, 999)] {
        let host = crate::real::host();
        host.strangers.spare_descriptors(descriptors);
        // Users come from there as well: it is never suspect.
        rate(&host, MOB, Standing::Known);
        let (mut entrance, backlog) = door_of(&host, 1);
        let _clients = (backlog.connect(MOB, 1000), backlog.connect(USER, 1));
        let first = within(1, &mut entrance).await.expect("the seat is free");
        assert!(within(100, &mut entrance).await.is_none());
        assert_eq!(backlog.len(), 999_usize.saturating_sub(descriptors));
        drop(first);
        let order = order(&mut entrance).await;
        assert_eq!((order.len(), order.iter().position(|from| *from == peer(USER))), (1000, Some(place)));
        assert_eq!(entrance.descriptors.available_permits(), descriptors.saturating_sub(LOBBY_MIN));
    }
}

#[tokio::test]
async fn i7_a_full_lobby_sheds_the_last_of_the_mob() {
    let (mut entrance, backlog) = door(2 * LOBBY_MAX);
    // One has the seat, and one is next.
    let (mut mob, mut user) = (backlog.connect(MOB, 2 + LOBBY_MAX + 10), backlog.connect(USER, 5));
    let _first = within(1, &mut entrance).await.expect("the seat is free");
    assert!(within(1000, &mut entrance).await.is_none());
    let closed: Vec<_> = mob.iter_mut().map(is_closed).collect();
    assert_eq!(closed, [vec![false; 2 + LOBBY_MAX - 5], vec![true; 15]].concat());
    assert!(!user.iter_mut().any(is_closed));
    assert_eq!(entrance.strangers.reputations().rate(peer(MOB)).standing, Standing::Suspect);
    drop(entrance);
    assert!(user.iter_mut().all(is_closed));
}

#[tokio::test]
async fn i7_where_another_door_has_taken_all_descriptors_suspects_make_room_and_nobody_else() {
    for standing in Standing::ALL {
        let host = crate::real::host();
        host.strangers.spare_descriptors(500);
        rate(&host, MOB, standing);
        let ((mut other, before_other), (mut entrance, backlog)) = (door_of(&host, 1), door_of(&host, 1));
        let _elsewhere = before_other.connect(3, 1000);
        let _seated = (within(1, &mut other).await, within(100, &mut other).await);
        let (mut mob, mut user) = (backlog.connect(MOB, 1000), backlog.connect(USER, 5));
        let _first = within(1, &mut entrance).await.expect("the seat is free");
        assert!(within(100, &mut entrance).await.is_none());
        let closed = mob.iter_mut().map(is_closed).filter(|closed| *closed).count();
        // One has the seat, and one is next.
        let beyond = 1005 - 2 - LOBBY_MIN;
        assert_eq!(
            (closed, backlog.len()),
            if standing == Standing::Suspect { (beyond, 0) } else { (0, beyond) }
        );
        assert!(entrance.lobby.len() == LOBBY_MIN && !user.iter_mut().any(is_closed));
    }
}

#[tokio::test]
async fn i7_a_lobby_fills_and_empties_in_steps() {
    let ((mut entrance, backlog), steps) = (door(1000), STEPS_MAX as usize);
    let _mob = backlog.connect(MOB, 1000);
    let first = within(1, &mut entrance).await.expect("the seat is free");
    assert!(within(10, &mut entrance).await.is_none());
    assert_eq!(backlog.len(), 1000 - 10 * steps);
    drop(first);
    let in_one_round = std::iter::from_fn(|| entrance.next().now_or_never().map(drop)).count();
    assert!((1..=steps / STEPS_OUT as usize).contains(&in_one_round), "{in_one_round}");
}

/// A door at which so many connections of these machines wait for their first run, and how many have had it. Each takes a slice.
fn behind(host: &Host, machines: impl Iterator<Item = u16>) -> (Entrance, Backlog, Arc<AtomicUsize>) {
    host.strangers.spare_descriptors(LOBBY_MAX);
    let ((entrance, backlog), shaken) = (door_of(host, LOBBY_MAX), Arc::new(AtomicUsize::new(0)));
    for machine in machines {
        let (clock, shaken) = (host.clock.clone(), shaken.clone());
        let handshake = poll_fn(move |_| {
            let until = clock.now() + Duration::from_millis(1);
            while clock.now() < until {}
            shaken.fetch_add(1, SeqCst);
            Poll::<()>::Pending
        });
        let seat = entrance.seats.take(peer(machine)).now_or_never().expect("it is free");
        let mut connection = Box::pin(entrance.slices().run(seat, handshake));
        assert!((&mut connection).now_or_never().is_none());
        #[expect(clippy::disallowed_methods, reason = "it ends with the test")]
        tokio::spawn(connection);
    }
    (entrance, backlog, shaken)
}

#[tokio::test]
async fn i7_while_the_door_is_behind_a_mob_gets_no_seat_and_keeps_nobody_from_his() {
    let (mut entrance, backlog, shaken) = behind(&crate::real::host(), [MOB; 300].into_iter());
    let _clients = (backlog.connect(MOB, 10), backlog.connect(USER, 3));
    for _ in 0..3 {
        assert_eq!(entrance.next().await.seat.peer(), peer(USER));
    }
    assert!(shaken.load(SeqCst) < 20);
    assert_eq!(entrance.next().await.seat.peer(), peer(MOB));
    assert!(shaken.load(SeqCst) > 250);
}

#[tokio::test]
async fn i7_a_mob_of_many_addresses_gets_one_seat_in_a_rotation() {
    let (mut entrance, backlog, shaken) = behind(&crate::real::host(), (0..400).map(|n| n % 40));
    let _clients: Vec<_> = (100..200).map(|machine| backlog.connect(machine, 1)).collect();
    for _ in 0..5 {
        entrance.next().await;
    }
    assert!(shaken.load(SeqCst) >= 5 * 39);
}

#[tokio::test]
async fn i7_who_has_another_standing_than_a_mob_of_many_addresses_waits_for_none_of_it() {
    for (mob, user) in [(Standing::Unknown, Standing::Known), (Standing::Suspect, Standing::Unknown)] {
        let host = crate::real::host();
        (100..400).for_each(|machine| rate(&host, machine, mob));
        rate(&host, USER, user);
        let (mut entrance, backlog, shaken) = behind(&host, 100..200);
        let _mob: Vec<_> = (200..400).map(|machine| backlog.connect(machine, 1)).collect();
        assert!(within(10, &mut entrance).await.is_none());
        let _user = backlog.connect(USER, 3);
        for _ in 0..3 {
            assert_eq!(entrance.next().await.seat.peer(), peer(USER));
        }
        assert!(shaken.load(SeqCst) < 20);
        assert_ne!(entrance.next().await.seat.peer(), peer(USER), "and the mob has its turns");
    }
}

#[tokio::test]
async fn i7_a_lobby_has_the_descriptors_of_seats_that_are_free_and_no_more() {
    let host = crate::real::host();
    let (mut entrance, backlog, _) = behind(&host, [MOB; 300].into_iter());
    let _others = entrance.descriptors.forget_permits(LOBBY_MAX);
    let _mob = backlog.connect(MOB, LOBBY_MAX);
    assert!(within(100, &mut entrance).await.is_none());
    assert!(entrance.lobby.len() > LOBBY_MAX - 300);
    assert_eq!(entrance.lobby.len() + entrance.taken(), LOBBY_MAX + LOBBY_MIN);
}

#[tokio::test(start_paused = true)]
async fn without_descriptors_a_door_pauses_and_seats_those_that_it_has() {
    let (mut entrance, backlog) = door(10);
    let _early = backlog.connect(USER, 3);
    backlog.push(Err(Error::new("accept on", "test", std::io::Error::other("too many open files"))));
    let _late = backlog.connect(USER, 1);
    let first = within(1, &mut entrance).await.expect("the seat is free");
    assert!(within(3, &mut entrance).await.is_none());
    drop(first);
    assert_eq!((order(&mut entrance).await.len(), backlog.len()), (2, 1));
    entrance.next().await;
}
