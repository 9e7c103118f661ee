//! From a door's socket to its seats (I7, decision 0065).
//!
//! A door seats clients no faster than it shakes hands. Those who wait meanwhile would stand in the system's queue, where a
//! newcomer is behind the whole of a mob. So they are taken into a lobby, in which nothing is read and addresses take turns.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::address::Rota;
use crate::{Address, Clock, Fut, Host, Listener, Seat, Seats, Slices, Stream, sleep};

/// Connections in one lobby: as many as the system's queue holds.
const LOBBY_MAX: usize = 4096;
/// So many enter the lobby before the node's other tasks have a round. A full queue of the system is empty after 64 rounds.
const STEPS_MAX: u32 = 64;
/// Leaving it counts for more: those who have just got a seat stand in no line yet, and so do not slow the next.
const STEPS_OUT: u32 = 4;
/// After a connection could not be accepted. Descriptors are out, most likely: connections that end give some back.
const PAUSE: Duration = Duration::from_millis(50);

/// Where the clients of one door come in. Dropping it closes the port, and the connections that have no seat yet.
pub struct Entrance {
    port: Port,
    seats: Arc<Seats>,
    slices: Slices,
    /// What the door waits for: a seat for who is next, or a rotation of the new connections. Meanwhile others enter the lobby.
    awaited: Option<Fut<Option<Arrival>>>,
    /// Whether the last wait was for a rotation.
    rotated: bool,
    /// Who finds it empty needs none of the `descriptors`.
    lobby: Rota<(Accepted, Option<OwnedSemaphorePermit>)>,
    /// Of all lobbies of the node.
    descriptors: Arc<Semaphore>,
    steps: u32,
    shed: metrics::Counter,
}

/// A client who has a seat.
pub struct Arrival {
    /// His connection. What he sends as a stranger counts as held.
    pub socket: Box<dyn Stream>,
    /// His seat, which knows his address.
    pub seat: Arc<Seat>,
}

type Accepted = (Box<dyn Stream>, SocketAddr);

struct Port {
    door: &'static str,
    listener: Box<dyn Listener>,
    clock: Arc<dyn Clock>,
    pause: Option<Fut<()>>,
    errors: metrics::Counter,
}

impl Entrance {
    /// For `door`, as metrics name it, with so many `seats`.
    pub fn new(host: &Host, door: &'static str, listener: Box<dyn Listener>, seats: usize) -> Entrance {
        let errors = metrics::counter!("benteng_door_accept_errors_total", "door" => door);
        Entrance {
            port: Port { door, listener, clock: host.clock.clone(), pause: None, errors },
            seats: Seats::new(host, door, seats),
            slices: Slices::new(host, door),
            awaited: None,
            rotated: false,
            lobby: Rota::default(),
            descriptors: host.strangers.descriptors(),
            steps: 0,
            shed: metrics::counter!("benteng_door_shed_total", "door" => door),
        }
    }

    /// Seats that are taken.
    pub fn taken(&self) -> usize {
        self.seats.taken()
    }

    /// In which the door's connections are to run.
    pub fn slices(&self) -> &Slices {
        &self.slices
    }

    /// The `connection` of a `seat`, for a task of its own: as [`Slices::run`] and [`Seat::serve`] make it.
    pub fn serve(&self, seat: &Arc<Seat>, connection: Fut<()>) -> Fut<()> {
        Box::pin(seat.serve(self.slices.run(seat.clone(), connection)))
    }

    /// The next client.
    ///
    /// Cancellation: nobody is lost. But ask again at once, or drop the entrance: strangers' time may be waiting here.
    pub async fn next(&mut self) -> Arrival {
        loop {
            if self.steps >= STEPS_MAX {
                self.steps = 0;
                tokio::task::yield_now().await;
            }
            let Some(awaited) = &mut self.awaited else {
                if self.lobby.len() == 0 {
                    let accepted = self.port.accept().await;
                    self.lobby.push(Address::of(accepted.1), (accepted, None));
                }
                self.awaited = Some(self.go_on());
                continue;
            };
            let entering = async {
                let descriptor = self.descriptors.clone().acquire_owned().await.expect("it is never closed");
                (self.port.accept().await, descriptor)
            };
            tokio::select! {
                biased;
                arrival = awaited => {
                    (self.awaited, self.rotated) = (None, arrival.is_none());
                    if let Some(arrival) = arrival {
                        return arrival;
                    }
                }
                (accepted, descriptor) = entering => self.enter(accepted, descriptor),
            }
        }
    }

    /// Seats who is next. While the door is behind that is one in each rotation, of an address that has nobody in it.
    fn go_on(&mut self) -> Fut<Option<Arrival>> {
        let (slices, seats) = (self.slices.clone(), self.seats.clone());
        let next = match (slices.is_behind(), self.rotated) {
            (false, _) => self.lobby.pop(),
            (true, true) => self.lobby.pop_where(|address| !slices.has_new(address)),
            (true, false) => None,
        };
        let Some(((socket, peer), descriptor)) = next else {
            return Box::pin(async move {
                slices.rotation().await;
                None
            });
        };
        if descriptor.is_some() {
            self.steps += STEPS_OUT;
        }
        Box::pin(async move {
            let seat = seats.take(peer).await;
            Some(Arrival { socket: seat.watch(socket), seat })
        })
    }

    fn enter(&mut self, accepted: Accepted, descriptor: OwnedSemaphorePermit) {
        self.steps += 1;
        self.lobby.push(Address::of(accepted.1), (accepted, Some(descriptor)));
        if self.lobby.len() > LOBBY_MAX
            && let Some(((_, peer), _)) = self.lobby.shed()
        {
            self.shed.increment(1);
            tracing::info!(door = self.port.door, %peer, stranger = true, "too many wait for a seat");
        }
    }
}

impl Port {
    /// Cancellation: no connection is lost, and a pause goes on.
    async fn accept(&mut self) -> Accepted {
        loop {
            if let Some(pause) = &mut self.pause {
                pause.await;
                self.pause = None;
            }
            match self.listener.accept().await {
                Ok(accepted) => return accepted,
                Err(error) => {
                    self.errors.increment(1);
                    tracing::warn!(door = self.door, %error, "a connection could not be accepted; trying again");
                    self.pause = Some(sleep(&*self.clock, PAUSE));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
