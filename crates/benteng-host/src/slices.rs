//! The connections of a door run in time slices, so that no number of them keeps Raft waiting (I7, decision 0063).
//!
//! The runtime knows no priorities: each step of a commit or a heartbeat waits for one round of all tasks that are ready.
//! A thousand busy connections make that a second, and need no credentials for it. So as many of them run at once as there
//! are workers, and after a slice the node's other tasks have a round. The others wait in lines, by what their requests
//! cost, and each line gets as much time as any other (start-time fair queueing: Goyal, Vin and Cheng, SIGCOMM 1996).
//!
//! A door's own slices are for clients who have proven who they are. Strangers stand in no line with those, and have one
//! door's worth of slices at all doors together (decision 0064). Within their lines they take turns as in a [`Rota`].

use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::Duration;

use futures::FutureExt;
use futures::channel::oneshot;

use crate::reputation::Rated;
use crate::rota::Rota;
use crate::{Address, Clock, Elapsed, Host, Origin, Seat, Standing, Tasks, timeout};

/// What connections may run before the others have a round. A round without work takes microseconds.
const SLICE: Duration = Duration::from_millis(1);
/// A run counts for so many slices at most: the system may have given the processor to somebody else meanwhile.
const SLICES_MAX: u32 = 8;
/// Where the lines part, by what a connection's requests take.
const WEIGHTS: [Duration; 2] = [Duration::from_micros(400), Duration::from_micros(1600)];
/// A request that needs so many runs is a transfer, and stands in the last of these lines.
const RUNS_MAX: u32 = 8;
/// The same for a connection's first one, with its handshake.
const FIRST_RUNS_MAX: u32 = RUNS_MAX + 6;
/// The line of those who have not had an answer yet: handshakes wait for each other.
const NEW: usize = WEIGHTS.len() + 1;
/// Of a door, in one pool.
const LINES: usize = NEW + 1;
/// While so many of one standing are in that line, further ones of it get no seat.
const NEW_MAX: usize = 32;
/// A wait that operators are told of.
const LONG_WAIT: Duration = Duration::from_millis(100);

tokio::task_local! {
    /// How long the connection that runs has stood in lines so far.
    static WAITED: Duration;
}

/// The time of one door. Cheap to clone.
#[derive(Clone)]
pub struct Slices(Arc<Door>);

struct Door {
    proven: Lines,
    strangers: Lines,
}

/// Those of one door in a pool.
struct Lines {
    pool: Arc<Pool>,
    first: usize,
    long_waits: metrics::Counter,
}

/// A slice for each worker, and who waits for one.
pub(crate) struct Pool {
    clock: Arc<dyn Clock>,
    tasks: Arc<dyn Tasks>,
    state: Mutex<State>,
}

struct State {
    /// Of each slice that nobody has, how much is used. While there is one, all lines are empty.
    free: Vec<Duration>,
    lines: Vec<Line>,
    /// Virtual time at which the last run began: a line that was empty has saved nothing.
    now: Duration,
}

#[derive(Default)]
struct Line {
    waiting: Rota<Waiter>,
    /// Virtual time at which its last run ended.
    served: Duration,
}

enum Waiter {
    Connection(oneshot::Sender<Slice>),
    /// Only wants to know when it would be his turn.
    Mark(oneshot::Sender<()>),
}

impl Slices {
    /// For the connections of `door`, as metrics name it.
    pub fn new(host: &Host, door: &'static str) -> Slices {
        let lines = |pool: Arc<Pool>, who: &'static str| {
            let long_waits = metrics::counter!("benteng_door_long_waits_total", "door" => door, "who" => who);
            Lines { first: pool.state().add_lines(), pool: pool.clone(), long_waits }
        };
        Slices(Arc::new(Door {
            proven: lines(Pool::new(host), "proven"),
            strangers: lines(host.strangers.time(|| Pool::new(host)), "strangers"),
        }))
    }

    /// For whoever accepts without seats, between two connections: waits for the new ones while they are many. Else a flood
    /// of handshakes would fill the door, and each client would give up before his own was done.
    pub async fn keep_up(&self) {
        while self.is_behind(Standing::Unknown) {
            _ = self.rotation(Standing::Unknown).await;
        }
    }

    /// Whether many new connections of this `standing` wait.
    pub(crate) fn is_behind(&self, standing: Standing) -> bool {
        self.newcomers(|line| line.len_of(standing) >= NEW_MAX)
    }

    /// Whether a new connection of `address` waits.
    pub(crate) fn has_new(&self, address: Address) -> bool {
        self.newcomers(|line| line.has(address))
    }

    /// Completes, one way or the other, when each address of this `standing` whose new connections wait has had a run.
    pub(crate) fn rotation(&self, standing: Standing) -> oneshot::Receiver<()> {
        let (mark, passed) = oneshot::channel();
        // Behind nobody it would stay for ever: only the end of a run moves a line.
        self.newcomers(|line| {
            (line.len() > 0).then(|| line.push(Rated::nobody(standing), Waiter::Mark(mark)))
        });
        passed
    }

    fn newcomers<T>(&self, look: impl FnOnce(&mut Rota<Waiter>) -> T) -> T {
        let lines = &self.0.strangers;
        look(&mut lines.pool.state().lines[lines.first + NEW].waiting)
    }

    /// The same `connection`, in slices; its `seat` tells whose it is and where its requests end. It must be polled
    /// whenever it is woken, as a task is, and not from within another connection: else the others wait for it.
    ///
    /// Cancellation: its place or its slice goes to the next.
    pub fn run<F>(&self, seat: Arc<Seat>, connection: F) -> impl Future<Output = F::Output> + use<F>
    where
        F: Future + Unpin,
    {
        self.sliced(seat.origin().clone(), Some(seat), connection)
    }

    /// As [`Slices::run`], for a `peer` who has no seat, and stays an unknown stranger.
    pub fn run_unseated<F>(&self, peer: SocketAddr, connection: F) -> impl Future<Output = F::Output> + use<F>
    where
        F: Future + Unpin,
    {
        self.sliced(Origin::unrecorded(peer), None, connection)
    }

    fn sliced<F>(
        &self,
        origin: Origin,
        seat: Option<Arc<Seat>>,
        mut connection: F,
    ) -> impl Future<Output = F::Output> + use<F>
    where
        F: Future + Unpin,
    {
        let door = self.0.clone();
        async move {
            let (mut habit, mut waited, mut _pause) = (Habit::default(), Duration::ZERO, None);
            loop {
                let proven = seat.as_deref().is_some_and(Seat::is_proven);
                let (lines, line) = (if proven { &door.proven } else { &door.strangers }, habit.line());
                let mut slice = match &seat {
                    // An agency's many users come through one address.
                    _ if proven => lines.take(line, Rated::nobody(Standing::Known), &mut waited).await,
                    Some(seat) => lines.take_or_hurry(line, seat, &mut waited).await,
                    None => lines.take(line, origin.rated(), &mut waited).await,
                };
                let began = lines.pool.clock.now();
                let polled =
                    poll_fn(|cx| Poll::Ready(WAITED.sync_scope(waited, || connection.poll_unpin(cx)))).await;
                let ran = lines.pool.clock.now().since(began).min(SLICE * SLICES_MAX);
                slice.charge(lines.first + line, ran);
                if let Poll::Ready(output) = polled {
                    return output;
                }
                habit.learn(ran, seat.as_deref().map_or(0, Seat::ended));
                if slice.used < SLICE {
                    drop(slice);
                } else {
                    // A task of its own: a connection that wakes itself is back before the runtime has looked at its sockets.
                    _pause = Some(lines.pool.tasks.spawn("pause", Box::pin(slice.pause())));
                }
                futures::pending!();
            }
        }
    }
}

/// As [`timeout`], for judging a client: the time in which its connection stands in a line of [`Slices`] does not count.
pub async fn timeout_out_of_line<F: Future>(
    clock: &dyn Clock,
    d: Duration,
    future: F,
) -> Result<F::Output, Elapsed> {
    let own_time = || clock.now().0.saturating_sub(WAITED.try_get().unwrap_or_default());
    let (mut future, until, mut left) = (pin!(future), own_time() + d, d);
    loop {
        let ended = timeout(clock, left, &mut future).await;
        left = until.saturating_sub(own_time());
        if ended.is_ok() || left.is_zero() {
            return ended;
        }
    }
}

impl Pool {
    fn new(host: &Host) -> Arc<Pool> {
        let free = vec![Duration::ZERO; host.tasks.workers()];
        let state = Mutex::new(State { free, lines: Vec::new(), now: Duration::ZERO });
        Arc::new(Pool { clock: host.clock.clone(), tasks: host.tasks.clone(), state })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Lines {
    /// As [`Lines::take`], behind the others of his address; but not if somebody waits for his `seat`, who would wait as long.
    async fn take_or_hurry(&self, line: usize, seat: &Seat, waited: &mut Duration) -> Slice {
        tokio::select! {
            biased;
            slice = self.take(line, seat.origin().rated(), waited) => return slice,
            () = seat.is_awaited() => {}
        }
        self.take(line, Rated::nobody(Standing::Known), waited).await
    }

    /// The next slice for `line`; adds to `waited` how long that took.
    async fn take(&self, line: usize, from: Rated, waited: &mut Duration) -> Slice {
        let pool = &self.pool;
        loop {
            let handed = {
                let mut state = pool.state();
                if let Some(used) = state.free.pop() {
                    return Slice { of: Some(pool.clone()), used, last: None };
                }
                let (hand, handed) = oneshot::channel();
                state.lines[self.first + line].waiting.push(from, Waiter::Connection(hand));
                handed
            };
            let since = pool.clock.now();
            if let Ok(slice) = handed.await {
                let wait = pool.clock.now().since(since);
                *waited += wait;
                if wait >= LONG_WAIT {
                    self.long_waits.increment(1);
                }
                return slice;
            }
        }
    }
}

impl State {
    /// For one more door; returns the first.
    fn add_lines(&mut self) -> usize {
        let first = self.lines.len();
        self.lines.resize_with(first + LINES, Line::default);
        first
    }

    fn charge(&mut self, line: usize, ran: Duration) {
        self.now = self.now.max(self.lines[line].served);
        self.lines[line].served = self.now + ran;
    }

    /// The next of the line that has had least.
    fn next(&mut self) -> Option<Waiter> {
        let lines = self.lines.iter_mut().filter(|line| line.waiting.len() > 0);
        lines.min_by_key(|line| line.served)?.waiting.pop()
    }
}

/// The right to run. Dropped, it goes to the next.
struct Slice {
    of: Option<Arc<Pool>>,
    used: Duration,
    /// The line of whoever ran, and how long.
    last: Option<(usize, Duration)>,
}

impl Slice {
    fn charge(&mut self, line: usize, ran: Duration) {
        self.used = (self.used + ran).min(SLICE * SLICES_MAX);
        self.last = Some((line, ran));
    }

    /// Keeps it from the next for a round for each slice that was used.
    async fn pause(mut self) {
        while let Some(left) = self.used.checked_sub(SLICE) {
            tokio::task::yield_now().await;
            self.used = left;
        }
    }
}

impl Drop for Slice {
    fn drop(&mut self) {
        let Some(pool) = self.of.take() else { return };
        loop {
            let mut state = pool.state();
            if let Some((line, ran)) = self.last.take() {
                state.charge(line, ran);
            }
            let Some(next) = state.next() else { return state.free.push(self.used) };
            drop(state);
            match next {
                Waiter::Mark(mark) => _ = mark.send(()),
                Waiter::Connection(hand) => {
                    match hand.send(Slice { of: Some(pool.clone()), used: self.used, last: None }) {
                        Ok(()) => return,
                        // It has left. In a loop, not by that slice's drop: a thousand may have.
                        Err(mut unwanted) => unwanted.of = None,
                    }
                }
            }
        }
    }
}

/// What a connection's requests cost. Those that end within one run count as one.
#[derive(Default)]
struct Habit {
    ended: u64,
    /// Of the request under way, or the next.
    runs: u32,
    spent: Duration,
    /// Of the two before it. The cheaper one counts: a run may be long by no fault of its own.
    before: [Duration; 2],
}

impl Habit {
    /// Takes note of a run, after which so many requests have `ended`.
    fn learn(&mut self, ran: Duration, ended: u64) {
        (self.runs, self.spent) = (self.runs.saturating_add(1), self.spent + ran);
        if ended != self.ended {
            *self = Habit { ended, before: [self.spent, self.before[0]], ..Habit::default() };
        }
    }

    fn line(&self) -> usize {
        match (self.runs, self.ended) {
            (..FIRST_RUNS_MAX, 0) => NEW,
            (RUNS_MAX.., _) => WEIGHTS.len(),
            _ => WEIGHTS.partition_point(|weight| *weight <= self.before[0].min(self.before[1])),
        }
    }
}

#[cfg(test)]
mod tests;
