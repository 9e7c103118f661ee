//! Time passes only when a connection says that it works.

use std::sync::Barrier;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::SeqCst};

use tokio::task::yield_now;

use super::*;
use crate::address::peer;
use crate::{Fut, Mono, Seats, Task, Wall};

const LIGHT: Duration = Duration::from_micros(50);
const HEAVY: Duration = Duration::from_millis(2);

/// Microseconds.
#[derive(Clone, Default)]
struct Worked(Arc<AtomicU64>);

impl Worked {
    fn pass(&self, time: Duration) {
        self.0.fetch_add(time.as_micros() as u64, SeqCst);
    }
}

impl Clock for Worked {
    fn now(&self) -> Mono {
        Mono(Duration::from_micros(self.0.load(SeqCst)))
    }

    fn wall(&self) -> Wall {
        Wall::default()
    }

    /// Wakes nobody.
    fn sleep_until(&self, at: Mono) -> Fut<()> {
        let clock = self.clone();
        Box::pin(poll_fn(move |_| if clock.now() < at { Poll::Pending } else { Poll::Ready(()) }))
    }
}

struct Door {
    worked: Arc<Worked>,
    host: Host,
    slices: Slices,
    seats: Arc<Seats>,
}

/// A connection that always has more to do, and how often it has run.
struct Eager {
    runs: Arc<AtomicU32>,
    seat: Arc<Seat>,
    _task: Task,
}

impl Door {
    fn new() -> Door {
        let worked = Arc::new(Worked::default());
        let host = Host { clock: worked.clone(), ..crate::real::host() };
        Door::of(worked, host)
    }

    fn of(worked: Arc<Worked>, host: Host) -> Door {
        Door { slices: Slices::new(&host, "test"), seats: Seats::new(&host, "test", 2000), worked, host }
    }

    /// Another one of the same node.
    fn beside(&self) -> Door {
        Door::of(self.worked.clone(), self.host.clone())
    }

    fn open(&self, connection: impl Future<Output = ()> + Send + 'static) -> Task {
        self.host.tasks.spawn("connection", Box::pin(self.slices.run_unseated(peer(1), Box::pin(connection))))
    }

    /// So many connections of strangers, each run of which answers a request that takes `each`.
    fn eager(&self, count: usize, each: Duration) -> Vec<Eager> {
        self.eager_from(peer(1), count, each)
    }

    fn eager_from(&self, from: SocketAddr, count: usize, each: Duration) -> Vec<Eager> {
        let one = |_| {
            let (worked, runs) = (self.worked.clone(), Arc::new(AtomicU32::new(0)));
            let counted = runs.clone();
            let seat = self.seats.take(from).now_or_never().expect("it is free");
            let own = seat.clone();
            let connection = self.slices.run(
                seat.clone(),
                poll_fn(move |cx| {
                    drop(seat.busy());
                    worked.pass(each);
                    counted.fetch_add(1, SeqCst);
                    cx.waker().wake_by_ref();
                    Poll::Pending
                }),
            );
            Eager { runs, seat: own, _task: self.host.tasks.spawn("connection", Box::pin(connection)) }
        };
        (0..count).map(one).collect()
    }

    /// Lets connections work for `time`; returns the most that they did in one round.
    async fn work(&self, time: Duration) -> Duration {
        let (until, mut most) = (self.worked.now() + time, Duration::ZERO);
        for _ in 0..1_000_000 {
            let before = self.worked.now();
            if before >= until {
                return most;
            }
            yield_now().await;
            most = most.max(self.worked.now().since(before));
        }
        panic!("the door stands still");
    }
}

/// Runs of each since this was asked last.
fn runs(connections: &[Eager]) -> Vec<u32> {
    connections.iter().map(|connection| connection.runs.swap(0, SeqCst)).collect()
}

#[tokio::test]
async fn i7_however_many_connections_are_busy_others_have_a_round_after_each_slice() {
    for each in [LIGHT, HEAVY] {
        let door = Door::new();
        let crowd = door.eager(1000, each);
        let most = door.work(each * 30_000).await;
        assert!(most <= 2 * SLICE.max(each), "{most:?} in one round, by runs of {each:?}");
        assert!(runs(&crowd).iter().all(|runs| *runs > 2), "nobody starves");
        door.work(each * 5000).await;
        assert!(runs(&crowd).iter().all(|runs| (4..=6).contains(runs)), "each as often as any other");
    }
}

#[tokio::test]
async fn i7_a_few_light_connections_get_as_much_time_as_a_heavy_crowd_and_have_saved_none() {
    let door = Door::new();
    let crowd = door.eager(100, HEAVY);
    door.work(HEAVY * 3000).await;
    let light = door.eager(4, LIGHT);
    runs(&crowd);
    door.work(Duration::from_millis(400)).await;
    let (light, heavy) = (LIGHT * runs(&light).iter().sum(), HEAVY * runs(&crowd).iter().sum());
    assert!(light.abs_diff(heavy) < 10 * HEAVY, "{light:?} and {heavy:?}");
}

#[tokio::test]
async fn i7_who_is_proven_waits_with_no_stranger_and_only_while_he_is() {
    let door = Door::new();
    let (crowd, user) = (door.eager(500, LIGHT), door.eager(1, LIGHT));
    let share = async || {
        // Out of the line that he stands in.
        door.work(LIGHT * 20_000).await;
        let _ = (runs(&crowd), runs(&user));
        door.work(LIGHT * 5000).await;
        f64::from(runs(&user)[0]) / f64::from(runs(&crowd).iter().sum::<u32>())
    };
    assert!(share().await < 0.003, "one of 500");
    user[0].seat.prove();
    assert!(share().await > 0.04, "a run in each round, which has a slice of the crowd's");
    user[0].seat.answered_a_stranger();
    assert!(share().await < 0.003);
}

#[tokio::test]
async fn i7_strangers_take_turns_by_address_and_users_by_connection() {
    let door = Door::new();
    let (many, few) = (door.eager(500, LIGHT), door.eager_from(peer(2), 50, LIGHT));
    let share = async || {
        door.work(LIGHT * 20_000).await;
        let _ = (runs(&many), runs(&few));
        door.work(LIGHT * 11_000).await;
        runs(&few).iter().sum::<u32>()
    };
    assert!(share().await.abs_diff(5500) < 100, "one of two addresses");
    many.iter().chain(&few).for_each(|connection| connection.seat.prove());
    assert!(share().await.abs_diff(1000) < 100, "50 of 550 connections");
}

#[tokio::test]
async fn i7_a_stranger_of_another_standing_has_as_many_runs_as_a_mob_of_many_addresses() {
    let door = Door::new();
    let mob: Vec<_> = (100..200).flat_map(|machine| door.eager_from(peer(machine), 2, LIGHT)).collect();
    let few = door.eager_from(peer(2), 50, LIGHT);
    let share = async || {
        door.work(LIGHT * 20_000).await;
        runs(&few);
        door.work(LIGHT * 10_100).await;
        runs(&few).iter().sum::<u32>()
    };
    assert!(share().await.abs_diff(100) < 10, "one of 101 addresses");
    mob.iter().cycle().take(2000).for_each(|connection| connection.seat.origin().failed());
    assert!(share().await.abs_diff(5050) < 100, "one of two standings");
}

#[tokio::test]
async fn i7_a_stranger_whose_seat_is_awaited_does_not_wait_for_his_mob_to_leave_it() {
    let door = Door { seats: Seats::new(&crate::real::host(), "test", 1), ..Door::new() };
    let seat = door.seats.take(peer(1)).await;
    let mob = Door::of(door.worked.clone(), door.host.clone());
    let crowd = Door { slices: door.slices.clone(), ..mob }.eager(500, HEAVY);
    door.work(HEAVY).await;
    let leaving = door.slices.run(seat.clone(), Box::pin(async move { seat.asked_to_leave().await }));
    let _task = door.host.tasks.spawn("connection", Box::pin(leaving));
    door.work(3 * HEAVY).await;
    door.seats.take(peer(2)).await;
    assert!(runs(&crowd).iter().sum::<u32>() < 20);
}

#[tokio::test]
async fn i7_strangers_at_all_doors_share_the_slices_of_one_and_each_door_has_as_much() {
    let first = Door::new();
    let doors: Vec<Door> = (0..6).map(|_| first.beside()).collect();
    let crowds: Vec<_> = (1..).zip(&doors).map(|(n, door)| door.eager(20 * n, LIGHT)).collect();
    let most = first.work(LIGHT * 20_000).await;
    assert!(most <= 2 * SLICE, "{most:?} in one round");
    let each = || crowds.iter().map(|crowd| runs(crowd).iter().sum()).collect::<Vec<u32>>();
    each();
    first.work(LIGHT * 6000).await;
    let each = each();
    assert!(each.iter().all(|runs| runs.abs_diff(1000) < 50), "{each:?}");
}

#[tokio::test]
async fn who_was_alone_for_long_does_not_pay_for_it() {
    let door = Door::new();
    let first = door.eager(1, LIGHT);
    door.work(Duration::from_secs(1)).await;
    let _crowd = door.eager(10, HEAVY);
    runs(&first);
    door.work(100 * HEAVY).await;
    assert!(runs(&first)[0] >= 40, "about once between two heavy runs");
}

#[test]
fn a_connection_stands_with_those_whose_requests_cost_as_much() {
    // Runs of each request; the last one has not ended.
    let line = |requests: &[&[Duration]]| {
        let mut habit = Habit::default();
        for (ended, runs) in (0..).zip(requests) {
            for (run, ran) in (1..).zip(*runs) {
                let ends = run == runs.len() && ended + 1 < requests.len() as u64;
                habit.learn(*ran, ended + u64::from(ends));
            }
        }
        habit.line()
    };
    let (small, middle, large) = (&[LIGHT; 4][..], &[4 * LIGHT; 4][..], &[LIGHT; 100][..]);
    assert_eq!(line(&[&[small, small].concat()]), NEW, "a handshake and a small request");
    assert_eq!([small, middle, large].map(|each| line(&[each, each, &[]])), [0, 1, 2]);
    assert_eq!([line(&[large]), line(&[small, small, large])], [2, 2], "a transfer is found out");
    assert_eq!(line(&[small, &[HEAVY], &[HEAVY]]), 0, "one long run makes no habit");
    assert_eq!(line(&[large, large, small, &[]]), 0, "and a habit is lost again");
}

#[tokio::test]
async fn i7_a_door_accepts_no_faster_than_it_shakes_hands() {
    let door = Door::new();
    let (mut accepted, shaken) = (Vec::new(), Arc::new(AtomicU32::new(0)));
    for count in 1..=2000 {
        let (worked, done) = (door.worked.clone(), shaken.clone());
        accepted.push(door.open(async move {
            worked.pass(HEAVY);
            done.fetch_add(1, SeqCst);
            std::future::pending::<()>().await;
        }));
        door.slices.keep_up().await;
        assert!(count - shaken.load(SeqCst) <= 200, "of {count}");
        if count % 128 == 0 {
            // As a listener does that always has more.
            yield_now().await;
        }
    }
}

#[tokio::test]
async fn a_client_is_not_judged_by_the_time_that_it_stands_in_line() {
    let door = Door::new();
    let judged = timeout_out_of_line(&*door.worked, 10 * HEAVY, std::future::pending::<()>());
    let mut connection = Box::pin(door.slices.run_unseated(peer(1), Box::pin(judged)));
    let mut after = |time| {
        door.worked.pass(time);
        (&mut connection).now_or_never()
    };
    assert_eq!((after(Duration::ZERO), after(6 * HEAVY)), (None, None));
    let held =
        door.slices.0.strangers.take(0, Rated::nobody(Standing::Known), &mut Duration::default()).await;
    assert_eq!(after(Duration::ZERO), None);
    drop(held);
    assert_eq!((after(1000 * HEAVY), after(3 * HEAVY), after(HEAVY)), (None, None, Some(Err(Elapsed))));
}

#[tokio::test]
async fn who_leaves_or_panics_keeps_nobody_waiting() {
    let door = Door::new();
    let held =
        door.slices.0.strangers.take(0, Rated::nobody(Standing::Known), &mut Duration::default()).await;
    let queued = || {
        let mut waiting = Box::pin(door.slices.run_unseated(peer(1), std::future::ready(())));
        assert!((&mut waiting).now_or_never().is_none());
        waiting
    };
    // More than a stack has room for.
    (0..100_000).for_each(|_| drop(queued()));
    let (handed, last) = (queued(), queued());
    drop(held);
    drop(handed);
    assert!(last.now_or_never().is_some());

    assert!(door.open(async { panic!("a planted panic") }).await.is_err());
    let pausing = door.eager(1, 8 * SLICE);
    door.work(8 * SLICE).await;
    drop(pausing);
    let _next = door.eager(1, LIGHT);
    door.work(SLICE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn all_workers_serve_connections_at_once() {
    let door = Door::new();
    assert_eq!(door.slices.0.strangers.pool.state().free.len(), 3);
    let all = Arc::new(Barrier::new(3));
    let meeting = |_| {
        let all = all.clone();
        door.open(async move { _ = all.wait() })
    };
    futures::future::try_join_all((0..3).map(meeting)).await.expect("none panics");
    let crowd = door.eager(50, LIGHT);
    while crowd.iter().any(|connection| connection.runs.load(SeqCst) < 200) {
        yield_now().await;
    }
    drop(crowd);
    while door.slices.0.strangers.pool.state().free.len() != 3 {
        yield_now().await;
    }
}
