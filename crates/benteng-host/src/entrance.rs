//! From a door's socket to its seats (I7, decisions 0065 and 0066).
//!
//! A door seats clients no faster than it shakes hands. Those who wait meanwhile would stand in the system's queue, where a
//! newcomer is behind the whole of a mob. So they are taken into a lobby, in which nothing is read and they take turns as in a [`Rota`].

use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures::FutureExt;
use futures::channel::oneshot;
use futures::future::OptionFuture;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::rota::Rota;
use crate::{Clock, Fut, Host, Listener, Seat, Seats, Slices, Standing, Strangers, Stream, sleep};

/// Connections in one lobby: as many as the system's queue holds.
const LOBBY_MAX: usize = 4096;
/// Descriptors that a lobby keeps for itself, if the node has any: the mob of another door may take all others.
const LOBBY_MIN: usize = 64;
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
    strangers: Strangers,
    /// A seat for who is next. Meanwhile others enter the lobby.
    seating: Option<Fut<Arrival>>,
    /// By standing.
    rotations: [Rotation; Standing::ALL.len()],
    lobby: Rota<Accepted>,
    /// One of the `descriptors` for each in the lobby, beyond those of seats that are free. Who finds the door idle needs none.
    held: Vec<OwnedSemaphorePermit>,
    /// Of all lobbies of the node.
    descriptors: Arc<Semaphore>,
    steps: u32,
    /// By standing.
    arrivals: [metrics::Counter; Standing::ALL.len()],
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

/// How far the new connections of one standing have come since the door fell behind with them, or last seated one.
#[derive(Default)]
enum Rotation {
    #[default]
    Unasked,
    Awaited(oneshot::Receiver<()>),
    Passed,
}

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
        let arrivals = |of: Standing| metrics::counter!("benteng_door_arrivals_total", "door" => door, "standing" => of.name());
        let descriptors = host.strangers.descriptors();
        Entrance {
            port: Port { door, listener, clock: host.clock.clone(), pause: None, errors },
            seats: Seats::new(host, door, seats),
            slices: Slices::new(host, door),
            strangers: host.strangers.clone(),
            seating: None,
            rotations: Default::default(),
            lobby: Rota::default(),
            held: (0..LOBBY_MIN).map_while(|_| descriptors.clone().try_acquire_owned().ok()).collect(),
            descriptors,
            steps: 0,
            arrivals: Standing::ALL.map(arrivals),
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
    /// Cancellation: nobody is lost.
    pub async fn next(&mut self) -> Arrival {
        loop {
            if self.seating.is_none() {
                self.seating = self.who_is_next().map(|accepted| self.seat(accepted));
            }
            if self.steps >= STEPS_MAX {
                self.steps = 0;
                tokio::task::yield_now().await;
            }
            let room = self.has_room();
            // Without descriptors the system's queue moves on at the cost of suspects: else a newcomer would stand behind them there.
            let open = room || (self.lobby.len() >= LOBBY_MIN && self.lobby.heaviest() == Standing::Suspect);
            tokio::select! {
                biased;
                Some(arrival) = OptionFuture::from(self.seating.as_mut()) => {
                    self.seating = None;
                    return arrival;
                }
                () = Rotation::any_passes(&mut self.rotations) => {}
                Ok(descriptor) = self.descriptors.clone().acquire_owned(), if !room => self.held.push(descriptor),
                accepted = self.port.accept(), if open => self.enter(accepted, room),
            }
        }
    }

    /// While the door is behind with a standing, that has one turn in each rotation, for an address that has nobody in it.
    fn who_is_next(&mut self) -> Option<Accepted> {
        self.lobby.turns().into_iter().find_map(|standing| {
            let rotation = &mut self.rotations[standing as usize];
            let passed = matches!(rotation, Rotation::Passed);
            if passed {
                *rotation = Rotation::Unasked;
            }
            if self.lobby.len_of(standing) == 0 {
                return None;
            }
            if !self.slices.is_behind(standing) {
                return self.lobby.pop_of(standing, |_| true);
            }
            if matches!(rotation, Rotation::Unasked) {
                *rotation = Rotation::Awaited(self.slices.rotation(standing));
            }
            passed.then(|| self.lobby.pop_of(standing, |address| !self.slices.has_new(address)))?
        })
    }

    fn seat(&mut self, (socket, peer): Accepted) -> Fut<Arrival> {
        let rated = self.strangers.reputations().rate(peer);
        self.lobby.regrade(rated);
        // His own seat is as good as taken.
        self.held
            .truncate(self.lobby.len().saturating_sub(self.seats.free().saturating_sub(1)).max(LOBBY_MIN));
        if self.lobby.len() > 0 {
            self.steps += STEPS_OUT;
        }
        let seats = self.seats.clone();
        Box::pin(async move {
            let seat = seats.take(peer).await;
            Arrival { socket: seat.watch(socket), seat }
        })
    }

    /// Whether there is a descriptor for one more.
    fn has_room(&self) -> bool {
        self.lobby.len() < self.held.len() + self.seats.free()
            || (self.lobby.len() == 0 && self.seating.is_none())
    }

    /// Without `room` a suspect has to go.
    fn enter(&mut self, accepted: Accepted, room: bool) {
        self.steps += 1;
        let rated = self.strangers.reputations().rate(accepted.1);
        self.arrivals[rated.standing as usize].increment(1);
        self.lobby.push(rated, accepted);
        if (!room || self.lobby.len() > LOBBY_MAX)
            && let Some((_, peer)) =
                self.lobby.shed(if room { self.lobby.heaviest() } else { Standing::Suspect })
        {
            self.shed.increment(1);
            self.strangers.reputations().origin(peer, self.port.clock.now()).failed();
            tracing::info!(door = self.port.door, %peer, stranger = true, "too many wait for a seat");
        }
    }
}

impl Rotation {
    async fn any_passes(all: &mut [Rotation]) {
        poll_fn(|cx| {
            for rotation in &mut *all {
                if let Rotation::Awaited(mark) = rotation
                    && mark.poll_unpin(cx).is_ready()
                {
                    *rotation = Rotation::Passed;
                    return Poll::Ready(());
                }
            }
            Poll::Pending
        })
        .await;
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
