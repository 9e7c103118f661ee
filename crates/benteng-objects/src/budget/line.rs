//! The order in which a budget serves those who wait. Requests of about one size stand in one queue, and each queue gets
//! as many bytes as any other.
//!
//! Source: Golestani, "A Self-Clocked Fair Queueing Scheme for Broadband Applications", INFOCOM 1994.

use std::collections::BTreeMap;

use benteng_host::planted::{Bug, planted};

/// Where somebody waits.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    /// Names the queue: the next power of two.
    size: usize,
    arrival: u64,
}

/// Free bytes, and those who wait for them.
pub(super) struct Line<T> {
    free: usize,
    /// Bytes that nobody gets for now, though they are free.
    withheld: usize,
    /// Bytes that a queue would have got that was never empty.
    round: u64,
    arrivals: u64,
    /// By size; none is empty.
    queues: BTreeMap<usize, Queue<T>>,
}

struct Queue<T> {
    /// The round up to which it has got its bytes.
    served: u64,
    /// By arrival.
    waiting: BTreeMap<u64, (usize, T)>,
}

impl<T> Line<T> {
    pub(super) fn new(free: usize) -> Line<T> {
        Line { free, withheld: 0, round: 0, arrivals: 0, queues: BTreeMap::new() }
    }

    /// Free bytes that nobody waits for.
    pub(super) fn unclaimed(&self) -> usize {
        if self.queues.is_empty() { self.free.saturating_sub(self.withheld) } else { 0 }
    }

    /// Takes `bytes` if `left` stay unclaimed; whether it did.
    pub(super) fn take_leaving(&mut self, bytes: usize, left: usize) -> bool {
        let fits = self.unclaimed() >= bytes + left;
        if fits {
            self.free -= bytes;
        }
        fits
    }

    pub(super) fn give_back(&mut self, bytes: usize) {
        self.free += bytes;
    }

    pub(super) fn withhold(&mut self, bytes: usize) {
        self.withheld = bytes;
    }

    pub(super) fn join(&mut self, bytes: usize, who: T) -> Place {
        self.arrivals += 1;
        let size = if planted(Bug::SmallWaitsBehindLarge) { 0 } else { bytes.next_power_of_two() };
        let queue = self.queues.entry(size).or_insert(Queue { served: self.round, waiting: BTreeMap::new() });
        queue.waiting.insert(self.arrivals, (bytes, who));
        Place { size, arrival: self.arrivals }
    }

    /// Who has waited there, unless it was served.
    pub(super) fn leave(&mut self, place: Place) -> Option<(usize, T)> {
        let waiting = &mut self.queues.get_mut(&place.size)?.waiting;
        let left = waiting.remove(&place.arrival);
        if waiting.is_empty() {
            self.queues.remove(&place.size);
        }
        left
    }

    /// The next with its bytes, if they are free; until they are, those behind it wait, too.
    pub(super) fn serve(&mut self) -> Option<(usize, T)> {
        let firsts = self.queues.iter_mut().filter_map(|(&size, Queue { served, waiting })| {
            let (&arrival, &(bytes, _)) = waiting.first_key_value()?;
            Some((served, bytes, Place { size, arrival }))
        });
        let (served, bytes, place) = firsts.min_by_key(|(served, bytes, _)| **served + *bytes as u64)?;
        if self.free < bytes + self.withheld {
            return None;
        }
        self.free -= bytes;
        *served += bytes as u64;
        self.round = self.round.max(*served);
        self.leave(place)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const CHUNK: usize = 4 << 20;

    /// Whom a line serves, one after the other, if each asks for its size again as soon as it has been served.
    fn turns(sizes: &[usize]) -> impl Iterator<Item = usize> {
        let mut line = Line::new(CHUNK);
        for (who, size) in sizes.iter().enumerate() {
            line.join(*size, who);
        }
        std::iter::from_fn(move || {
            let (bytes, who) = line.serve()?;
            line.give_back(bytes);
            line.join(bytes, who);
            Some(who)
        })
    }

    #[test]
    fn equal_ones_keep_their_order() {
        for size in [1, CHUNK] {
            assert!(turns(&[size; 7]).take(70).eq((0..7).cycle().take(70)), "of {size}");
        }
    }

    #[test]
    fn i7_a_small_one_waits_behind_one_of_a_crowd_of_large_ones() {
        let mut sizes = [CHUNK; 61];
        sizes[60] = 4 << 10;
        let served: Vec<usize> = turns(&sizes).take(100_000).collect();
        assert_eq!(served.split(|who| *who == 60).map(<[usize]>::len).max(), Some(1));
    }

    #[test]
    fn i7_small_ones_do_not_use_up_the_room_that_a_large_one_waits_for() {
        let mut line = Line::new(99);
        line.join(100, "large");
        let mut passed = 0;
        line.join(10, "small");
        while let Some((bytes, _)) = line.serve() {
            passed += bytes;
            line.give_back(bytes);
            line.join(10, "small");
            assert!(passed <= 100);
        }
        line.give_back(1);
        assert_eq!(line.serve(), Some((100, "large")));
    }

    proptest! {
        #[test]
        fn i7_each_size_gets_as_many_bytes(sizes in proptest::collection::vec(100_usize..5000, 1..12)) {
            let mut got: BTreeMap<usize, usize> = sizes.iter().map(|size| (size.next_power_of_two(), 0)).collect();
            for size in turns(&sizes).take(2000).map(|who| sizes[who]) {
                *got.entry(size.next_power_of_two()).or_default() += size;
            }
            prop_assert!(got.values().all(|one| got.values().all(|other| one.abs_diff(*other) <= 5000)), "{got:?}");
        }
    }
}
