//! How many guesses are judged, and who is kept out meanwhile.

use std::net::Ipv4Addr;

use proptest::prelude::*;

use super::*;

const WRONG: Tried = Tried::Wrong(None);
const DAY: u64 = 24 * 3600;

fn origin(machine: u32) -> Origin {
    Origin::unrecorded((Ipv4Addr::from_bits(0x0a00_0000 + machine), 1).into())
}

fn at(second: u64) -> Mono {
    Mono(Duration::from_secs(second))
}

impl Guesses {
    fn ani(&mut self, tried: Tried, machine: u32, second: u64) -> Verdict {
        self.judge("ani", b"salt", tried, &origin(machine), at(second))
    }

    fn admits(&mut self, machine: u32, second: u64) -> bool {
        self.ani(Tried::Right, machine, second) == Verdict::Admitted
    }

    /// Makes a wrong guess; whether the right one would have been admitted in its place.
    fn guess(&mut self, machine: u32, second: u64) -> bool {
        let owed = |all: &Guesses| {
            let debts = all.users.get("ani")?.passwords.get(b"salt".as_slice())?;
            debts.own.get(&origin(machine).address()).map(|debt| debt.0).filter(|until| *until > at(second))
        };
        let before = owed(self);
        assert_ne!(self.ani(WRONG, machine, second), Verdict::Admitted);
        owed(self) != before
    }
}

#[test]
fn i5_after_ten_wrong_passwords_the_right_one_waits_a_minute() {
    let mut all = Guesses::new(10);
    assert_eq!([(); 9].map(|()| all.ani(WRONG, 1, 0)), [Verdict::Refused; 9]);
    assert!(all.admits(1, 0), "and that forgives nothing: a user may share his address with who guesses");
    assert_eq!(all.ani(WRONG, 1, 0), Verdict::Spent);
    assert_eq!([all.ani(Tried::Right, 1, 59), all.ani(WRONG, 1, 59)], [Verdict::Refused; 2]);
    assert!(all.admits(1, 60), "what was refused meanwhile has not made it longer");
    assert_eq!(all.ani(WRONG, 1, 60), Verdict::Spent);
}

#[test]
fn i5_one_machine_has_a_guess_a_minute_and_keeps_nobody_out_elsewhere() {
    let (mut all, mut judged) = (Guesses::new(10), 0);
    for second in 0..DAY {
        judged += u32::from(all.guess(0, second));
        assert!(all.admits(1 + u32::try_from(second).expect("a day"), second));
    }
    assert_eq!(judged, 9 + 24 * 60);
    assert_eq!(all.judge("budi", b"salt", Tried::Right, &origin(0), at(DAY - 1)), Verdict::Admitted);
}

#[test]
fn i5_any_number_of_machines_have_two_guesses_a_minute_and_keep_nobody_out_where_he_works() {
    let (mut all, mut judged) = (Guesses::new(10), 0);
    assert!(all.admits(0, 0));
    for machine in 1..=100_000 {
        let second = u64::from(machine) * (DAY - 1) / 100_000;
        judged += u32::from(all.guess(machine, second));
        assert!(all.admits(0, second));
        assert!(all.users["ani"].passwords[b"salt".as_slice()].own.len() <= 32, "I7");
    }
    assert_eq!(judged, 29 + 2 * 24 * 60);
    assert!(!all.admits(200_000, DAY - 1), "the price: he cannot come from a new address meanwhile");
}

#[test]
fn a_mob_that_has_become_suspect_keeps_no_newcomer_out() {
    let (mut all, mob) = (Guesses::new(10), (1..=50).map(origin).collect::<Vec<_>>());
    for second in 0..600 {
        for from in &mob {
            all.judge("ani", b"salt", WRONG, from, at(second));
            from.failed();
        }
        assert_eq!(all.admits(100 + u32::try_from(second).expect("small"), second), second >= 30, "{second}");
    }
}

#[test]
fn programs_that_repeat_an_old_password_keep_nobody_out() {
    let mut all = Guesses::new(10);
    for second in 0..3600 {
        for machine in 0..20 {
            all.ani(Tried::Wrong(Some(u64::from(machine % 4))), machine, second);
        }
        assert!(all.admits(u32::try_from(second % 20).expect("small"), second));
    }
    (10..20).for_each(|mark| _ = all.ani(Tried::Wrong(Some(mark)), 0, 3600));
    assert!(!all.admits(0, 3600), "different ones count");
}

#[test]
fn i5_a_new_password_has_budgets_of_its_own() {
    let (mut all, mut judged) = (Guesses::new(10), 0);
    (0..10).for_each(|_| _ = all.guess(1, 0));
    assert_eq!(all.judge("ani", b"new", Tried::Right, &origin(1), at(0)), Verdict::Admitted);
    for _ in 0..100 {
        all.judge("ani", b"new", WRONG, &origin(1), at(0));
        judged += u32::from(all.guess(1, 0));
    }
    assert_eq!((judged, all.judge("ani", b"new", Tried::Right, &origin(1), at(0))), (0, Verdict::Refused));
}

#[test]
fn i7_the_last_sixteen_addresses_are_familiar_for_a_month() {
    let familiar = |second| {
        let mut all = Guesses::new(10);
        (0..16).chain([0, 16]).for_each(|machine| assert!(all.admits(machine, 0)));
        (100..200).for_each(|machine| _ = all.guess(machine, second));
        [0, 1, 2, 16].map(|machine| all.admits(machine, second))
    };
    assert_eq!([familiar(30 * DAY - 1), familiar(30 * DAY)], [[true, false, true, true], [false; 4]]);
    let mut all = Guesses::new(10);
    assert!(all.admits(0, 0) && all.guess(1, 0));
    all.judge("budi", b"salt", WRONG, &origin(0), at(30 * DAY));
    assert_eq!(all.users.keys().collect::<Vec<_>>(), ["budi"]);
}

#[test]
fn without_a_budget_nothing_is_counted() {
    let mut all = Guesses::new(0);
    assert_eq!([(); 100].map(|()| all.ani(WRONG, 1, 0)), [Verdict::Refused; 100]);
    assert!(all.admits(1, 0) && all.users.is_empty());
}

proptest! {
    /// Ties `guess`, which the figures above go by, to what a client sees.
    #[test]
    fn i5_the_right_password_is_admitted_exactly_when_a_wrong_one_would_count(
        steps in prop::collection::vec((0..5u32, 0..8u64, prop::bool::weighted(0.03)), 1..150),
    ) {
        let replay = || {
            let (mut all, mut now) = (Guesses::new(3), 0);
            for &(machine, later, right) in &steps {
                now += later;
                all.ani(if right { Tried::Right } else { WRONG }, machine, now);
            }
            (all, now)
        };
        for machine in 0..6 {
            let ((mut one, now), (mut other, _)) = (replay(), replay());
            prop_assert_eq!(one.admits(machine, now), other.guess(machine, now));
        }
    }
}
