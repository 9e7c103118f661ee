//! Wrong passwords have a budget (decision 0067). While it is spent, the right one is refused like them.
//!
//! Each address has one for each user. Addresses from which the user has not logged in also share one with all of their
//! standing: so many machines guess no faster than a few, and none of them keeps him out where he works.
//! Source: NIST SP 800-63B, "Rate Limiting (Throttling)"; a budget is the generic cell rate algorithm of ITU-T I.371.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use benteng_host::{Address, Mono, Origin, Standing};

/// For whoever is refused, whatever the reason: he is not to learn it.
pub const AFTER_GUESSES: &str = "after many wrong passwords the right one may be refused, too: stop what tries an old one, and wait a minute";

/// So long it takes until a wrong password of an address is forgiven.
const OWN_EACH: Duration = Duration::from_secs(60);
/// The same for a shared budget. One address alone cannot spend that: it is larger, and fills faster.
const SHARED_EACH: Duration = Duration::from_secs(30);
const SHARED_TIMES: u32 = 3;
/// Addresses that are remembered of each user, and for how long.
const FAMILIAR_MAX: usize = 16;
const FAMILIAR_FOR: Duration = Duration::from_secs(30 * 24 * 3600);
/// Wrong passwords that are remembered of each user.
const MARKS_MAX: usize = 4;
const SWEEP_EVERY: Duration = Duration::from_secs(3600);

/// What a password was found to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tried {
    /// The user's.
    Right,
    /// Another; with a mark that is the same for the same one, where the protocol gives that away. SCRAM does not.
    Wrong(Option<u64>),
}

/// What comes of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Admitted,
    Refused,
    /// Refused, and it took the last of a budget.
    Spent,
}

/// The budgets of one node, for all its doors. Only names of users get here: it grows with these, and not with guesses.
pub(crate) struct Guesses {
    /// Wrong passwords that an address has at first; 0: nothing is counted.
    free: u32,
    users: BTreeMap<String, Account>,
    swept: Mono,
}

#[derive(Default)]
struct Account {
    /// From where the user has logged in, and when last; the latest is first.
    familiar: VecDeque<(Address, Mono)>,
    /// By salt: a new password begins without debts, and exchanges that were begun before it have none of its budgets.
    passwords: BTreeMap<Vec<u8>, Debts>,
}

#[derive(Default)]
struct Debts {
    own: BTreeMap<Address, Debt>,
    shared: [Debt; Standing::ALL.len()],
    /// Of the last wrong passwords. Who repeats one learns nothing, so it is free: most often a program has an old one.
    marks: VecDeque<u64>,
}

/// When all wrong passwords so far are forgiven.
#[derive(Clone, Copy, Default)]
struct Debt(Mono);

impl Debt {
    fn is_spent(self, free: u32, each: Duration, now: Mono) -> bool {
        self.0.since(now) + each > each * free
    }

    fn charge(&mut self, each: Duration, now: Mono) {
        self.0 = self.0.max(now) + each;
    }
}

impl Guesses {
    pub(crate) fn new(free: u32) -> Guesses {
        Guesses { free, users: BTreeMap::new(), swept: Mono::default() }
    }

    /// Judges a password that was tried for `user` against the verifier of this `salt`. It is asked after the check, so
    /// guesses that run side by side count one after the other. While a budget is spent, nothing depends on `tried`.
    pub(crate) fn judge(
        &mut self,
        user: &str,
        salt: &[u8],
        tried: Tried,
        from: &Origin,
        now: Mono,
    ) -> Verdict {
        if self.free == 0 {
            return if tried == Tried::Right { Verdict::Admitted } else { Verdict::Refused };
        }
        if now.since(self.swept) >= SWEEP_EVERY {
            self.swept = now;
            self.users.retain(|_, account| account.forget(now));
        }
        let account = self.users.entry(user.to_owned()).or_default();
        account.forget(now);
        let address = from.address();
        let is_familiar = account.familiar.iter().any(|(known, _)| *known == address);
        let payer = Payer { address, shared: (!is_familiar).then(|| from.standing()), free: self.free };
        if account.passwords.get(salt).is_some_and(|debts| debts.is_spent(&payer, now)) {
            return Verdict::Refused;
        }
        match tried {
            Tried::Right => {
                account.familiar.retain(|(known, _)| *known != address);
                account.familiar.truncate(FAMILIAR_MAX - 1);
                account.familiar.push_front((address, now));
                Verdict::Admitted
            }
            Tried::Wrong(mark) => {
                let debts = account.passwords.entry(salt.to_vec()).or_default();
                debts.charge(&payer, mark, now);
                if debts.is_spent(&payer, now) { Verdict::Spent } else { Verdict::Refused }
            }
        }
    }
}

/// Whose budgets a password needs.
struct Payer {
    address: Address,
    /// Unless the address is familiar.
    shared: Option<Standing>,
    free: u32,
}

impl Account {
    /// Drops what counts no more; whether anything is left.
    fn forget(&mut self, now: Mono) -> bool {
        self.familiar.retain(|(_, last)| now.since(*last) < FAMILIAR_FOR);
        self.passwords.retain(|_, debts| {
            debts.own.retain(|_, debt| debt.0 > now);
            !debts.own.is_empty() || debts.shared.iter().any(|debt| debt.0 > now)
        });
        !self.familiar.is_empty() || !self.passwords.is_empty()
    }
}

impl Debts {
    fn is_spent(&self, payer: &Payer, now: Mono) -> bool {
        let shared_free = payer.free.saturating_mul(SHARED_TIMES);
        self.own.get(&payer.address).is_some_and(|debt| debt.is_spent(payer.free, OWN_EACH, now))
            || payer.shared.is_some_and(|by| self.shared[by as usize].is_spent(shared_free, SHARED_EACH, now))
    }

    fn charge(&mut self, payer: &Payer, mark: Option<u64>, now: Mono) {
        if let Some(mark) = mark {
            if self.marks.contains(&mark) {
                return;
            }
            self.marks.truncate(MARKS_MAX - 1);
            self.marks.push_front(mark);
        }
        self.own.entry(payer.address).or_default().charge(OWN_EACH, now);
        if let Some(by) = payer.shared {
            self.shared[by as usize].charge(SHARED_EACH, now);
        }
    }
}

#[cfg(test)]
mod tests;
