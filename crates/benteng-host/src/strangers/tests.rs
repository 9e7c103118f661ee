//! Who is turned out, and who is not.

use futures::FutureExt;
use proptest::prelude::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::address::peer;
use crate::{Fut, Host, Seats};

const ROOM: usize = SEATS_MIN * ROOM_A_SEAT;
const MIB: usize = 1 << 20;

/// A connection that would last for ever.
struct Client {
    seat: Arc<Seat>,
    connection: Fut<()>,
}

impl Client {
    /// One that counts for so many bytes more than a silent one.
    fn at(door: &Arc<Seats>, holds: usize) -> Client {
        Client::of(1, door, holds)
    }

    fn of(machine: u16, door: &Arc<Seats>, holds: usize) -> Client {
        let seat = door.take(peer(machine)).now_or_never().expect("a seat is free");
        let connection = Box::pin(seat.serve(std::future::pending()));
        seat.holds(holds / 2);
        Client { seat, connection }
    }

    fn is_there(&mut self) -> bool {
        (&mut self.connection).now_or_never().is_none()
    }
}

fn doors<const N: usize>() -> (Host, [Arc<Seats>; N]) {
    let host = crate::real::host();
    let doors = std::array::from_fn(|_| Seats::new(&host, "test", SEATS_MIN));
    (host, doors)
}

fn held(host: &Host) -> usize {
    host.strangers.memory().doors.iter().map(|door| door.bytes).sum()
}

#[tokio::test]
async fn i7_a_mob_pushes_out_its_own() {
    let (host, [door, other]) = doors();
    let (mut elsewhere, mut user) = (Client::at(&other, 4 * MIB), Client::at(&door, 4 * MIB));
    user.seat.prove();
    user.seat.holds(ROOM);
    let mut mob: Vec<_> = (0..100).map(|_| Client::at(&door, MIB)).collect();
    let mut newcomer = Client::at(&door, 2000);
    // More than there is room for come after him.
    mob.extend((0..200).map(|_| Client::at(&door, MIB)));
    assert!(elsewhere.is_there() && user.is_there() && newcomer.is_there());
    let left = (ROOM - 4 * MIB) / (MIB + CONNECTION_BYTES);
    let there: Vec<_> = mob.iter_mut().map(Client::is_there).collect();
    assert_eq!(there, [vec![false; 300 - left], vec![true; left]].concat());
    drop((elsewhere, user, newcomer, mob));
    assert_eq!(held(&host), 0);
}

#[tokio::test]
async fn i7_a_mob_that_comes_again_and_again_pushes_out_nobody_of_another_address() {
    let (_host, [door]) = doors();
    let (mut near, mut far) = (Client::of(1, &door, 2000), Client::of(2, &door, 2000));
    let mut mob = Vec::new();
    for _ in 0..20_000 {
        mob.push(Client::of(1, &door, MIB));
        mob.retain_mut(Client::is_there);
    }
    assert!(far.is_there() && !near.is_there());
}

#[tokio::test]
async fn i7_a_mob_of_many_addresses_pushes_out_who_comes_from_a_known_one_later() {
    let outlasts = async |known: bool| {
        let (_host, [door]) = doors();
        if known {
            Client::of(0, &door, 0).seat.prove();
        }
        let (mut user, mut mob) = (Client::of(0, &door, MIB), Vec::new());
        while user.is_there() {
            mob.push(Client::of(mob.len() as u16 + 1, &door, MIB));
            tokio::task::yield_now().await;
        }
        mob.len()
    };
    assert_eq!(outlasts(true).await.div_ceil(outlasts(false).await), 4);
}

#[tokio::test]
async fn i7_silent_strangers_may_fill_one_door_but_not_all() {
    let (host, [door, second, third]) = doors();
    let crowd = |door| (0..SEATS_MIN).map(|_| Client::at(door, 0)).collect::<Vec<_>>();
    let mut first = crowd(&door);
    assert!(first.iter_mut().all(Client::is_there));
    let _others = (crowd(&second), crowd(&third));
    assert_eq!(
        (held(&host), first.iter_mut().filter_map(|c| c.is_there().then_some(())).count()),
        (ROOM, 512)
    );
    let _larger = Seats::new(&host, "test", 2 * SEATS_MIN);
    assert_eq!(host.strangers.memory().room, 2 * ROOM);
}

#[tokio::test]
async fn i7_answers_do_not_make_a_mob_younger_than_a_newcomer() {
    let (_host, [door]) = doors();
    let mut mob: Vec<_> = (0..47).map(|_| Client::at(&door, MIB - CONNECTION_BYTES)).collect();
    let mut newcomer = Client::at(&door, 0);
    for client in mob.iter().cycle().take(5000) {
        drop(client.seat.busy());
        client.seat.answered_a_stranger();
    }
    let _next = Client::at(&door, MIB);
    assert!(newcomer.is_there() && !mob[0].is_there());
}

#[tokio::test]
async fn a_stranger_keeps_the_answer_that_is_under_way() {
    let (host, [door]) = doors();
    let mut citizen = Client::at(&door, ROOM / 2);
    let download = citizen.seat.busy();
    let mut later = Client::at(&door, ROOM / 2);
    assert!(citizen.is_there() && citizen.seat.asked_to_leave().now_or_never().is_some());
    assert_eq!(held(&host), ROOM / 2 + CONNECTION_BYTES);
    // If he stays, he counts again.
    drop(download);
    assert!(citizen.is_there() && !later.is_there());
}

#[tokio::test]
async fn what_counts_is_the_most_that_was_held_at_once() {
    let (host, [door]) = doors();
    let (client, (mut far, near)) = (Client::at(&door, 0), tokio::io::duplex(MIB));
    let weight = |sent: usize| CONNECTION_BYTES + 2 * sent;
    let mut socket = client.seat.watch(Box::new(near));
    let mut send = async |bytes| {
        far.write_all(&vec![0; bytes]).await.expect("it fits");
        socket.read_exact(&mut vec![0; bytes]).await.expect("they are there");
        held(&host)
    };
    assert_eq!([send(300).await, send(200).await], [300, 500].map(weight));
    client.seat.answered_a_stranger();
    assert_eq!(send(400).await, weight(500));
    client.seat.let_go();
    assert_eq!(send(600).await, weight(600));
    client.seat.prove();
    assert_eq!(send(9000).await, 0);
    client.seat.answered_a_stranger();
    assert_eq!(held(&host), weight(600));
}

proptest! {
    #[test]
    fn i7_whatever_comes_and_goes_the_sums_are_true_and_within_the_room(
        steps in prop::collection::vec((0..3_usize, 0..12_usize, 0..ROOM / 3), 0..200),
    ) {
        let mut ledger = Ledger::default();
        let doors = [ledger.open(1), ledger.open(1), ledger.open(1)];
        let addresses = [1, 2].map(|machine| Address::of(peer(machine)));
        let tickets: Vec<_> = (0..12).map(|who| ledger.ticket(doors[who % 3], addresses[who % 2])).collect();
        let mut model = BTreeMap::new();
        for (step, who, bytes) in steps {
            match step {
                0 => {
                    ledger.enter(tickets[who], Standing::Unknown, bytes, who);
                    model.insert(who, bytes);
                }
                1 => {
                    ledger.weigh(tickets[who], bytes);
                    model.entry(who).and_modify(|held| *held = bytes);
                }
                _ => prop_assert_eq!(ledger.forget(tickets[who]), model.remove(&who).map(|_| who)),
            }
            while let Some(gone) = ledger.one_too_many() {
                prop_assert!(model.values().sum::<usize>() > ROOM && model.remove(&gone).is_some());
            }
            let held: usize = ledger.doors.iter().map(|door| door.bytes).sum();
            prop_assert!(held <= ROOM && held == model.values().sum::<usize>());
            let parties = || ledger.doors.iter().flat_map(|door| door.addresses.values());
            prop_assert_eq!(parties().map(|party| party.bytes).sum::<usize>(), held);
            prop_assert!(parties().all(|party| !party.strangers.is_empty()));
        }
    }
}
