//! A bounded number of connections to a door (I7). When all seats are taken, somebody who is idle gives his up: connections
//! that nobody uses lock nobody out. Who has been idle the longest goes, weighed by how many of his address are idle, and by its
//! standing: so a mob pushes out its own (decisions 0065 and 0066). A seat also knows whether its client has proven who he is; if
//! not, he is one of the node's [`Strangers`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::{Context, Poll};

use futures::FutureExt;
use futures::future::{AbortHandle, abortable};
use http_body::{Body, Frame, SizeHint};
use tokio::sync::Notify;

use crate::reputation::Rated;
use crate::strangers::{CALL_BYTES, CONNECTION_BYTES, Ticket, Watched};
use crate::{Address, Clock, Host, Origin, Standing, Strangers, Stream};

/// The seats of one door.
pub struct Seats {
    max: usize,
    state: Mutex<State>,
    /// A seat was given up, one that was in use fell idle, or who was asked to leave began a request.
    changed: Notify,
    clock: Arc<dyn Clock>,
    strangers: Strangers,
    /// As `strangers` count it.
    door: usize,
    turned_out: metrics::Counter,
}

#[derive(Default)]
struct State {
    taken: usize,
    /// Counts up: the order in which connections fell idle.
    turn: u64,
    addresses: BTreeMap<Address, Party>,
    /// Who was asked to leave and is idle still, by turn.
    leaving: BTreeSet<u64>,
}

/// The connections of one address; there is one at least.
struct Party {
    seats: usize,
    /// When one of them last fell idle.
    standing: Standing,
    /// Who is idle, by turn.
    idle: BTreeMap<u64, Arc<Leave>>,
}

/// Asks a connection to leave.
#[derive(Default)]
struct Leave {
    asked: Notify,
    /// For what runs it: it cannot leave while it waits for a slice.
    hurried: Notify,
}

impl Leave {
    fn ask(&self) {
        self.asked.notify_one();
        self.hurried.notify_one();
    }
}

/// One connection's seat; given up when dropped. Idle until [`Seat::busy`] is called, and a stranger's until
/// [`Seat::prove`].
pub struct Seat {
    seats: Arc<Seats>,
    origin: Origin,
    leave: Arc<Leave>,
    hang_up: OnceLock<AbortHandle>,
    ticket: Ticket,
    /// Changed under the lock of `use_`.
    proven: AtomicBool,
    use_: Mutex<Use>,
}

#[derive(Default)]
struct Use {
    /// Requests under way.
    requests: usize,
    /// Whether any of its clients has proven who he is.
    was_proven: bool,
    /// Requests that have ended.
    ended: u64,
    /// The turn in which it fell idle; `None` while it is not.
    idle_since: Option<u64>,
    /// Bytes that a stranger has sent and that are still held, and the most that they ever were: buffers stay as large.
    sent: usize,
    sent_most: usize,
}

/// A request is under way on this seat until this is dropped.
pub struct Busy {
    seat: Arc<Seat>,
}

/// An answer's body; its connection counts as used until it is sent.
pub struct AnswerBody<B> {
    body: B,
    _busy: Busy,
}

impl Seats {
    /// `max` seats, at least one, at `door`, as metrics name it.
    pub fn new(host: &Host, door: &'static str, max: usize) -> Arc<Seats> {
        Arc::new(Seats {
            max: max.max(1),
            state: Mutex::default(),
            changed: Notify::new(),
            clock: host.clock.clone(),
            strangers: host.strangers.clone(),
            door: host.strangers.memory().open(max),
            turned_out: metrics::counter!("benteng_door_strangers_turned_out_total", "door" => door),
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Seats that are taken.
    pub fn taken(&self) -> usize {
        self.state().taken
    }

    /// Seats that are not.
    pub(crate) fn free(&self) -> usize {
        self.max - self.taken()
    }

    /// Takes a seat for `peer`; if there is none, an idle connection is asked to leave and waited for. While
    /// requests are under way on all of them, it waits for one to end. If one begins on the connection that
    /// was asked, the next is asked too.
    ///
    /// Cancellation: nothing is taken; who was asked to leave leaves.
    pub async fn take(self: &Arc<Seats>, peer: SocketAddr) -> Arc<Seat> {
        let origin = self.strangers.reputations().origin(peer, self.clock.now());
        // Whom this call has asked, for as long as he is about to leave: one seat is enough.
        let mut asked: Option<u64> = None;
        loop {
            // Before the look: a seat that is given up in between is not missed.
            let changed = self.changed.notified();
            {
                let mut state = self.state();
                if state.taken < self.max {
                    state.taken += 1;
                    state.party(origin.address()).seats += 1;
                    let leave = Arc::new(Leave::default());
                    let idle_since = state.fall_idle(origin.rated(), &leave);
                    drop(state);
                    return self.seat(origin, leave, idle_since);
                }
                if asked.is_none_or(|turn| !state.leaving.contains(&turn))
                    && let Some((turn, leave)) = state.next_to_leave()
                {
                    leave.ask();
                    state.leaving.insert(turn);
                    asked = Some(turn);
                }
            }
            changed.await;
        }
    }

    fn seat(self: &Arc<Seats>, origin: Origin, leave: Arc<Leave>, idle_since: u64) -> Arc<Seat> {
        let address = origin.address();
        let seat = Arc::new(Seat {
            seats: self.clone(),
            origin,
            leave,
            hang_up: OnceLock::new(),
            ticket: self.strangers.memory().ticket(self.door, address),
            proven: AtomicBool::new(false),
            use_: Mutex::new(Use { idle_since: Some(idle_since), ..Use::default() }),
        });
        seat.count(seat.use_());
        seat
    }
}

impl State {
    fn party(&mut self, address: Address) -> &mut Party {
        self.addresses.entry(address).or_insert_with(|| Party {
            seats: 0,
            standing: Standing::Unknown,
            idle: BTreeMap::new(),
        })
    }

    /// Returns the turn.
    fn fall_idle(&mut self, from: Rated, leave: &Arc<Leave>) -> u64 {
        self.turn += 1;
        let (turn, party) = (self.turn, self.party(from.address));
        party.standing = from.standing;
        party.idle.insert(turn, leave.clone());
        turn
    }

    /// Who is to give his seat up, and his turn. He counts as idle no more.
    fn next_to_leave(&mut self) -> Option<(u64, Arc<Leave>)> {
        let unused = |party: &Party| {
            let (since, _) = party.idle.first_key_value()?;
            Some(party.standing.weight() * party.idle.len() as u128 * u128::from(self.turn + 1 - since))
        };
        self.addresses.values_mut().max_by_key(|party| unused(party))?.idle.pop_first()
    }
}

impl Seat {
    fn use_(&self) -> MutexGuard<'_, Use> {
        self.use_.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Where its client is, or the proxy before him.
    pub fn peer(&self) -> SocketAddr {
        self.origin.peer()
    }

    /// The same, with what the node remembers of that address.
    pub fn origin(&self) -> &Origin {
        &self.origin
    }

    /// Marks that a request is under way.
    pub fn busy(self: &Arc<Seat>) -> Busy {
        let mut own = self.use_();
        own.requests += 1;
        if let Some(turn) = own.idle_since.take() {
            let mut state = self.seats.state();
            state.party(self.origin.address()).idle.remove(&turn);
            if state.leaving.remove(&turn) {
                drop(state);
                // The request may take hours, and the door accepts nobody while it waits for this seat.
                self.seats.changed.notify_waiters();
            }
        }
        drop(own);
        Busy { seat: self.clone() }
    }

    /// Whether a request is under way.
    pub fn is_busy(&self) -> bool {
        self.use_().requests > 0
    }

    /// How many requests have ended on it.
    pub(crate) fn ended(&self) -> u64 {
        self.use_().ended
    }

    /// Completes when another connection needs the seat. One on which a request has begun meanwhile goes on
    /// with it and ends then.
    pub async fn asked_to_leave(&self) {
        self.leave.asked.notified().await;
    }

    /// Completes once for each time that another connection waits for the seat.
    pub(crate) async fn is_awaited(&self) {
        self.leave.hurried.notified().await;
    }

    /// The connection's `socket`. What a stranger sends on it counts as held.
    pub(crate) fn watch(self: &Arc<Seat>, socket: Box<dyn Stream>) -> Box<dyn Stream> {
        Box::new(Watched { socket, seat: self.clone() })
    }

    /// The same `connection`, which is dropped if strangers hold too much, it is one of theirs, and no request is under way.
    /// Once for a seat.
    pub(crate) fn serve<F: Future<Output = ()>>(&self, connection: F) -> impl Future<Output = ()> + use<F> {
        let (connection, hang_up) = abortable(connection);
        self.hang_up.get_or_init(|| hang_up);
        connection.map(drop)
    }

    /// Its client has proven who he is.
    pub fn prove(&self) {
        if !self.is_proven() {
            let mut own = self.use_();
            own.was_proven = true;
            self.origin.proven();
            self.proven.store(true, Ordering::Relaxed);
            self.seats.strangers.memory().forget(self.ticket);
        }
    }

    /// A request is answered that has proven nobody, and no other is under way. Whoever came before: a proxy brings all kinds.
    pub fn answered_a_stranger(self: &Arc<Seat>) {
        let mut own = self.use_();
        self.proven.store(false, Ordering::Relaxed);
        own.sent = 0;
        self.count(own);
    }

    /// The connection holds so many `bytes` more for a request. Only a stranger's are counted.
    pub fn holds(&self, bytes: usize) {
        if bytes == 0 || self.is_proven() {
            return;
        }
        let mut own = self.use_();
        own.sent = own.sent.saturating_add(bytes);
        if own.sent > own.sent_most {
            own.sent_most = own.sent;
            self.seats.strangers.memory().weigh(self.ticket, own.weight());
            drop(own);
            self.seats.strangers.make_room();
        }
    }

    /// As [`Seat::holds`], for a call of HTTP/2: a few bytes on the wire can begin one, with all its `headers` (RFC 7541).
    pub fn holds_call(&self, headers: &http::HeaderMap) {
        let fields = headers.iter().map(|(name, value)| name.as_str().len() + value.len());
        self.holds(CALL_BYTES + fields.sum::<usize>());
    }

    /// What the client has sent so far is held no more.
    pub fn let_go(&self) {
        self.use_().sent = 0;
    }

    pub(crate) fn is_proven(&self) -> bool {
        self.proven.load(Ordering::Relaxed)
    }

    /// Counts it among the strangers.
    fn count(self: &Arc<Seat>, own: MutexGuard<'_, Use>) {
        self.seats.strangers.memory().enter(
            self.ticket,
            self.origin.standing(),
            own.weight(),
            Arc::downgrade(self),
        );
        drop(own);
        self.seats.strangers.make_room();
    }

    /// Ends a stranger's connection. A request that is under way is its last one, and counts again when it has ended.
    pub(crate) fn turn_out(&self) {
        let own = self.use_();
        if self.is_proven() {
            return;
        }
        self.seats.turned_out.increment(1);
        match self.hang_up.get() {
            Some(hang_up) if own.requests == 0 => hang_up.abort(),
            _ => self.leave.asked.notify_one(),
        }
    }
}

impl Use {
    /// Bytes that it is taken to hold, if it is a stranger's: buffers grow by doubling.
    fn weight(&self) -> usize {
        CONNECTION_BYTES + 2 * self.sent_most
    }
}

impl Busy {
    /// The body of the request's answer.
    pub fn until_sent<B>(self, body: B) -> AnswerBody<B> {
        AnswerBody { body, _busy: self }
    }
}

impl<B: Body + Unpin> Body for AnswerBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        let mut own = self.seat.use_();
        own.requests = own.requests.saturating_sub(1);
        own.ended += 1;
        if own.requests == 0 {
            own.idle_since =
                Some(self.seat.seats.state().fall_idle(self.seat.origin.rated(), &self.seat.leave));
            self.seat.seats.changed.notify_one();
            if !self.seat.is_proven() {
                self.seat.count(own);
            }
        }
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        self.seats.strangers.memory().forget(self.ticket);
        let Use { idle_since, was_proven, .. } = *self.use_();
        if !was_proven {
            self.origin.failed();
        }
        let address = self.origin.address();
        let mut state = self.seats.state();
        state.taken = state.taken.saturating_sub(1);
        if let Some(turn) = idle_since {
            state.party(address).idle.remove(&turn);
            state.leaving.remove(&turn);
        }
        let party = state.party(address);
        party.seats = party.seats.saturating_sub(1);
        if party.seats == 0 {
            state.addresses.remove(&address);
        }
        drop(state);
        self.seats.changed.notify_one();
    }
}

#[cfg(test)]
mod tests;
