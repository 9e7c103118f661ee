//! Who has not proven who he is shares time and memory with his like, at all doors of a node together (I7, decision 0064).
//!
//! Seats bound the connections of one door. But a node has many doors, and a stranger can make each of his connections keep
//! all that he sends before a request is whole. Beyond a bound somebody has to go: at the door whose strangers hold most,
//! whoever has held most for longest, weighed by what all of his address hold there, and by its standing. So a mob pushes out its own,
//! and a newcomer last.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Semaphore;

use crate::reputation::Reputations;
use crate::slices::Pool;
use crate::{Address, Seat, Standing, Stream};

/// What a connection is taken to hold before it has sent anything: its task, and the state of TLS.
pub(crate) const CONNECTION_BYTES: usize = 32 << 10;
/// The same for a call of HTTP/2 that waits for its answer.
pub(crate) const CALL_BYTES: usize = 8 << 10;
/// Strangers have this much for each seat of the largest door: they may fill one door with ordinary requests.
const ROOM_A_SEAT: usize = CONNECTION_BYTES + (16 << 10);
/// Small doors count as if they had so many.
const SEATS_MIN: usize = 1024;

/// What the strangers of one node share. Cheap to clone.
#[derive(Clone, Default)]
pub struct Strangers(Arc<Shared>);

struct Shared {
    time: OnceLock<Arc<Pool>>,
    memory: Mutex<Ledger<Weak<Seat>>>,
    descriptors: Arc<Semaphore>,
    reputations: Mutex<Reputations>,
}

impl Default for Shared {
    fn default() -> Shared {
        Shared {
            time: OnceLock::new(),
            memory: Mutex::default(),
            descriptors: Arc::new(Semaphore::new(0)),
            reputations: Mutex::default(),
        }
    }
}

impl Strangers {
    /// Lets so many connections wait in the lobbies of all [`crate::Entrance`]s together: the node can do without their
    /// descriptors. Beyond them, and those of free seats, clients wait in the system's queues.
    pub fn spare_descriptors(&self, count: usize) {
        self.0.descriptors.add_permits(count.min(Semaphore::MAX_PERMITS));
    }

    pub(crate) fn descriptors(&self) -> Arc<Semaphore> {
        self.0.descriptors.clone()
    }

    /// No other lock is taken while it is held.
    pub(crate) fn reputations(&self) -> MutexGuard<'_, Reputations> {
        self.0.reputations.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Their slices; the first door makes them.
    pub(crate) fn time(&self, make: impl FnOnce() -> Arc<Pool>) -> Arc<Pool> {
        self.0.time.get_or_init(make).clone()
    }

    /// Taken after a seat's lock, never before.
    pub(crate) fn memory(&self) -> MutexGuard<'_, Ledger<Weak<Seat>>> {
        self.0.memory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Turns out as many as it takes. The caller holds no seat's lock.
    pub(crate) fn make_room(&self) {
        for seat in std::iter::from_fn(|| self.memory().one_too_many()) {
            if let Some(seat) = seat.upgrade() {
                seat.turn_out();
            }
        }
    }
}

/// Who holds how much. `T` stands for a stranger.
pub(crate) struct Ledger<T> {
    /// Bytes.
    room: usize,
    /// Counts up: it names connections, and measures how long they have been here.
    turn: u64,
    doors: Vec<Door<T>>,
}

struct Door<T> {
    bytes: usize,
    addresses: BTreeMap<Address, Party<T>>,
}

/// The strangers of one address at a door; there is one at least.
struct Party<T> {
    bytes: usize,
    /// When the last of them was counted.
    standing: Standing,
    strangers: BTreeMap<u64, Stranger<T>>,
}

struct Stranger<T> {
    bytes: usize,
    since: u64,
    who: T,
}

/// A connection, its door and its address.
#[derive(Clone, Copy)]
pub(crate) struct Ticket {
    door: usize,
    address: Address,
    number: u64,
}

impl<T> Default for Ledger<T> {
    fn default() -> Ledger<T> {
        Ledger { room: SEATS_MIN * ROOM_A_SEAT, turn: 0, doors: Vec::new() }
    }
}

impl<T> Ledger<T> {
    /// The number of one more door, which has so many `seats`.
    pub(crate) fn open(&mut self, seats: usize) -> usize {
        self.room = self.room.max(seats.saturating_mul(ROOM_A_SEAT));
        self.doors.push(Door { bytes: 0, addresses: BTreeMap::new() });
        self.doors.len() - 1
    }

    /// For one more connection at `door`. It does not count yet.
    pub(crate) fn ticket(&mut self, door: usize, address: Address) -> Ticket {
        self.turn += 1;
        Ticket { door, address, number: self.turn }
    }

    /// Counts a connection with so many `bytes`. One that counts already stays as old: else a mob that is answered all the
    /// time would always be younger than a newcomer.
    pub(crate) fn enter(&mut self, ticket: Ticket, standing: Standing, bytes: usize, who: T) {
        let party = self.doors[ticket.door].addresses.entry(ticket.address);
        let party = party.or_insert_with(|| Party { bytes: 0, standing, strangers: BTreeMap::new() });
        party.standing = standing;
        party.strangers.entry(ticket.number).or_insert_with(|| {
            self.turn += 1;
            Stranger { bytes: 0, since: self.turn, who }
        });
        self.weigh(ticket, bytes);
    }

    /// A connection holds so many `bytes` by now; nothing if it does not count.
    pub(crate) fn weigh(&mut self, ticket: Ticket, bytes: usize) {
        let door = &mut self.doors[ticket.door];
        if let Some(party) = door.addresses.get_mut(&ticket.address)
            && let Some(stranger) = party.strangers.get_mut(&ticket.number)
        {
            party.bytes = party.bytes - stranger.bytes + bytes;
            door.bytes = door.bytes - stranger.bytes + bytes;
            stranger.bytes = bytes;
        }
    }

    /// Counts a connection no more; its stranger, if it did count.
    pub(crate) fn forget(&mut self, ticket: Ticket) -> Option<T> {
        let door = &mut self.doors[ticket.door];
        let party = door.addresses.get_mut(&ticket.address)?;
        let stranger = party.strangers.remove(&ticket.number)?;
        party.bytes -= stranger.bytes;
        door.bytes -= stranger.bytes;
        if party.strangers.is_empty() {
            door.addresses.remove(&ticket.address);
        }
        Some(stranger.who)
    }

    /// Who has to go next, if they hold too much. He counts no more.
    pub(crate) fn one_too_many(&mut self) -> Option<T> {
        if self.doors.iter().map(|door| door.bytes).sum::<usize>() <= self.room {
            return None;
        }
        let (door, fullest) = self.doors.iter().enumerate().max_by_key(|(_, door)| door.bytes)?;
        let turn = self.turn;
        let all = fullest.addresses.iter().flat_map(|(&address, party)| {
            party.strangers.iter().map(move |(&number, stranger)| {
                let held = stranger.bytes as u128 * u128::from(turn + 1 - stranger.since);
                (
                    held.saturating_mul(party.bytes as u128 * party.standing.weight()),
                    Ticket { door, address, number },
                )
            })
        });
        let (_, ticket) = all.max_by_key(|(held, _)| *held)?;
        self.forget(ticket)
    }
}

/// A socket that tells its seat how much was read from it.
pub(crate) struct Watched {
    pub(crate) socket: Box<dyn Stream>,
    pub(crate) seat: Arc<Seat>,
}

impl AsyncRead for Watched {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let poll = Pin::new(&mut self.socket).poll_read(cx, buf);
        self.seat.holds(buf.filled().len() - before);
        poll
    }
}

impl AsyncWrite for Watched {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }
}

#[cfg(test)]
mod tests;
