//! A queue in which standings take turns, within a standing its addresses, and within an address who came first goes first
//! (decisions 0065 and 0066). It is no limit: who is alone gets all. Source: Nagle, RFC 970.

use std::collections::{BTreeMap, VecDeque};

use crate::reputation::Rated;
use crate::{Address, Standing};

pub(crate) struct Rota<T> {
    /// None is empty.
    queues: BTreeMap<Address, Queue<T>>,
    /// By standing.
    classes: [Class; Standing::ALL.len()],
    /// Whose turn it is.
    next: usize,
    /// Queues so far.
    opened: u64,
}

struct Queue<T> {
    /// Counts up.
    number: u64,
    /// As it was last told.
    standing: Standing,
    items: VecDeque<T>,
}

#[derive(Default)]
struct Class {
    /// The next one first.
    order: VecDeque<Address>,
    /// Their items.
    len: usize,
}

impl<T> Default for Rota<T> {
    fn default() -> Rota<T> {
        Rota { queues: BTreeMap::new(), classes: Default::default(), next: 0, opened: 0 }
    }
}

impl<T> Rota<T> {
    pub(crate) fn len(&self) -> usize {
        self.classes.iter().map(|class| class.len).sum()
    }

    pub(crate) fn len_of(&self, standing: Standing) -> usize {
        self.classes[standing as usize].len
    }

    pub(crate) fn has(&self, address: Address) -> bool {
        self.queues.contains_key(&address)
    }

    /// All of that address have this standing from now on.
    pub(crate) fn push(&mut self, from: Rated, item: T) {
        let queue = self.queues.entry(from.address).or_insert_with(|| {
            self.classes[from.standing as usize].order.push_back(from.address);
            self.opened += 1;
            Queue { number: self.opened, standing: from.standing, items: VecDeque::new() }
        });
        queue.items.push_back(item);
        self.classes[queue.standing as usize].len += 1;
        if queue.standing != from.standing {
            self.regrade(from);
        }
    }

    /// Moves those of an address to its new standing, if it has one.
    pub(crate) fn regrade(&mut self, to: Rated) {
        let Some(queue) = self.queues.get_mut(&to.address).filter(|queue| queue.standing != to.standing)
        else {
            return;
        };
        let old = &mut self.classes[std::mem::replace(&mut queue.standing, to.standing) as usize];
        old.order.retain(|address| *address != to.address);
        old.len -= queue.items.len();
        let new = &mut self.classes[to.standing as usize];
        new.order.push_back(to.address);
        new.len += queue.items.len();
    }

    /// All standings, the one whose turn it is first.
    pub(crate) fn turns(&self) -> [Standing; Standing::ALL.len()] {
        std::array::from_fn(|n| Standing::ALL[(self.next + n) % Standing::ALL.len()])
    }

    /// Whose turn it is.
    pub(crate) fn pop(&mut self) -> Option<T> {
        self.turns().into_iter().find_map(|standing| self.pop_of(standing, |_| true))
    }

    /// The same among the addresses of one `standing` that are `wanted`; the others keep their places.
    pub(crate) fn pop_of(&mut self, standing: Standing, wanted: impl Fn(Address) -> bool) -> Option<T> {
        let order = &mut self.classes[standing as usize].order;
        let from = order.remove(order.iter().position(|address| wanted(*address))?)?;
        let (item, more) = self.take(from, VecDeque::pop_front)?;
        if more {
            self.classes[standing as usize].order.push_back(from);
        }
        self.next = standing as usize + 1;
        Some(item)
    }

    /// The standing that has most, by its weight; the worse of two.
    pub(crate) fn heaviest(&self) -> Standing {
        let weight = |standing: Standing| standing.weight() * self.len_of(standing) as u128;
        Standing::ALL
            .into_iter()
            .fold(Standing::Known, |most, next| std::cmp::max_by_key(most, next, |of| weight(*of)))
    }

    /// The last one of the address that has most in this `standing`; of two, the one that came later.
    pub(crate) fn shed(&mut self, standing: Standing) -> Option<T> {
        let class = self.queues.iter().filter(|(_, queue)| queue.standing == standing);
        let (&from, _) = class.max_by_key(|(_, queue)| (queue.items.len(), queue.number))?;
        let (item, more) = self.take(from, VecDeque::pop_back)?;
        if !more {
            self.classes[standing as usize].order.retain(|address| *address != from);
        }
        Some(item)
    }

    /// One of an address, from that `end`; and whether it has more.
    fn take(&mut self, from: Address, end: fn(&mut VecDeque<T>) -> Option<T>) -> Option<(T, bool)> {
        let queue = self.queues.get_mut(&from)?;
        let (item, more) = (end(&mut queue.items)?, !queue.items.is_empty());
        self.classes[queue.standing as usize].len -= 1;
        if !more {
            self.queues.remove(&from);
        }
        Some((item, more))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::Standing::{Known, Suspect, Unknown};
    use super::*;
    use crate::address::peer;

    fn rated(machine: u16, standing: Standing) -> Rated {
        Rated { address: Address::of(peer(machine)), standing }
    }

    fn drained(mut rota: Rota<u16>) -> Vec<u16> {
        std::iter::from_fn(|| rota.pop()).collect()
    }

    #[test]
    fn addresses_take_turns_and_the_one_that_has_most_loses_its_last() {
        let mut rota = Rota::default();
        for item in [20, 21, 22, 23, 24, 10, 30, 11] {
            rota.push(rated(item / 10, Unknown), item);
        }
        assert_eq!(rota.shed(rota.heaviest()), Some(24));
        assert_eq!(rota.pop_of(Unknown, |address| address == Address::of(peer(1))), Some(10));
        assert_eq!(drained(rota), [20, 30, 11, 21, 22, 23]);
    }

    #[test]
    fn standings_take_turns_however_many_addresses_they_have() {
        let mut rota = Rota::default();
        [10, 20, 30, 40, 41].into_iter().for_each(|item| rota.push(rated(item / 10, Suspect), item));
        [50, 60].into_iter().for_each(|item| rota.push(rated(item / 10, Unknown), item));
        [70, 71].into_iter().for_each(|item| rota.push(rated(7, Unknown), item));
        rota.push(rated(7, Known), 72);
        assert_eq!(rota.shed(rota.heaviest()), Some(41));
        assert_eq!(drained(rota), [70, 50, 10, 71, 60, 20, 72, 30, 40]);
    }

    #[test]
    fn a_few_of_a_bad_standing_do_not_go_for_a_mob_of_a_better_one() {
        let mut rota = Rota::default();
        [30, 20].into_iter().for_each(|item| rota.push(rated(item / 10, Suspect), item));
        (100..110).for_each(|item| rota.push(rated(10, Unknown), item));
        assert_eq!([(); 4].map(|()| rota.shed(rota.heaviest())), [109, 108, 20, 107].map(Some));
    }

    proptest! {
        #[test]
        fn all_that_goes_in_comes_out_once_and_leaves_nothing(
            steps in prop::collection::vec((0..5_u8, 0..4_u16, prop::sample::select(&Standing::ALL[..])), 0..200),
        ) {
            let (mut rota, mut inside) = (Rota::default(), Vec::new());
            for (item, (step, machine, standing)) in steps.into_iter().chain([(4, 0, Known); 200]).enumerate() {
                match step {
                    0 | 1 => {
                        rota.push(rated(machine, standing), item);
                        inside.push(item);
                    }
                    2 => rota.regrade(rated(machine, standing)),
                    _ => {
                        let (out, before) = (if step == 3 { rota.shed(rota.heaviest()) } else { rota.pop() }, inside.len());
                        inside.retain(|item| Some(*item) != out);
                        prop_assert_eq!(inside.len(), before.saturating_sub(1));
                    }
                }
                prop_assert_eq!(rota.len(), inside.len());
                for (standing, class) in Standing::ALL.into_iter().zip(&rota.classes) {
                    let lens = rota.queues.values().filter(|queue| queue.standing == standing).map(|queue| queue.items.len());
                    prop_assert_eq!((class.order.len(), class.len), (lens.clone().count(), lens.sum()));
                }
            }
            prop_assert!(rota.queues.is_empty());
        }
    }
}
