//! Where a client comes from. Of a stranger nothing else is known: so strangers take turns by it, and a mob waits behind its own
//! (decision 0065). It is no limit: who is alone gets all. Source: Nagle, RFC 970.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// An address of IPv4, or a /64 of IPv6: a host chooses the other bits as it likes (RFC 8981).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address(IpAddr);

impl Address {
    /// For those who are not told apart.
    pub(crate) const ANY: Address = Address(IpAddr::V4(Ipv4Addr::UNSPECIFIED));

    /// That of a `peer`. A socket of IPv6 shows clients of IPv4 as mapped addresses; they count as what they are.
    pub fn of(peer: SocketAddr) -> Address {
        Address(match peer.ip().to_canonical() {
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into(),
            address @ IpAddr::V4(_) => address,
        })
    }
}

/// A queue in which addresses take turns; within one, who came first goes first.
pub(crate) struct Rota<T> {
    /// None is empty.
    queues: BTreeMap<Address, VecDeque<T>>,
    /// Their keys, the next one first.
    order: VecDeque<Address>,
    len: usize,
}

impl<T> Default for Rota<T> {
    fn default() -> Rota<T> {
        Rota { queues: BTreeMap::new(), order: VecDeque::new(), len: 0 }
    }
}

impl<T> Rota<T> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn has(&self, address: Address) -> bool {
        self.queues.contains_key(&address)
    }

    pub(crate) fn push(&mut self, from: Address, item: T) {
        let queue = self.queues.entry(from).or_default();
        if queue.is_empty() {
            self.order.push_back(from);
        }
        queue.push_back(item);
        self.len += 1;
    }

    /// Whose turn it is.
    pub(crate) fn pop(&mut self) -> Option<T> {
        self.pop_where(|_| true)
    }

    /// The same among the addresses that are `wanted`; the others keep their places.
    pub(crate) fn pop_where(&mut self, wanted: impl Fn(Address) -> bool) -> Option<T> {
        let from = self.order.remove(self.order.iter().position(|address| wanted(*address))?)?;
        let (item, more) = self.take(from, VecDeque::pop_front)?;
        if more {
            self.order.push_back(from);
        }
        Some(item)
    }

    /// The last one of the address that has most.
    pub(crate) fn shed(&mut self) -> Option<T> {
        let (&from, _) = self.queues.iter().max_by_key(|(_, queue)| queue.len())?;
        let (item, more) = self.take(from, VecDeque::pop_back)?;
        if !more {
            self.order.retain(|address| *address != from);
        }
        Some(item)
    }

    /// One of an address, from that `end`; and whether it has more.
    fn take(&mut self, from: Address, end: fn(&mut VecDeque<T>) -> Option<T>) -> Option<(T, bool)> {
        let Entry::Occupied(mut queue) = self.queues.entry(from) else { return None };
        let (item, more) = (end(queue.get_mut())?, !queue.get().is_empty());
        if !more {
            queue.remove();
        }
        self.len -= 1;
        Some((item, more))
    }
}

/// A client on the machine of this number.
#[cfg(test)]
pub(crate) fn peer(machine: u16) -> SocketAddr {
    (Ipv4Addr::from_bits(0x0a00_0000 + u32::from(machine)), 4000).into()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_machine_has_one_address_whatever_port_and_interface_id_it_chooses() {
        let of = |text: &str| Address::of(text.parse().expect(text));
        assert_eq!(of("192.0.2.7:1"), of("[::ffff:192.0.2.7]:2"));
        assert_ne!(of("[::ffff:192.0.2.7]:1"), of("[::ffff:192.0.2.8]:1"));
        assert_eq!(of("[2001:db8:0:1::1]:1"), of("[2001:db8:0:1:ffff::2]:2"));
        assert_ne!(of("[2001:db8:0:0::1]:1"), of("[2001:db8:0:1::1]:1"));
    }

    #[test]
    fn addresses_take_turns_and_the_one_that_has_most_loses_its_last() {
        let mut rota = Rota::default();
        for item in [20, 21, 22, 23, 24, 10, 30, 11] {
            rota.push(Address::of(peer(item / 10)), item);
        }
        assert_eq!(rota.shed(), Some(24));
        assert_eq!(rota.pop_where(|address| address == Address::of(peer(1))), Some(10));
        assert_eq!(std::iter::from_fn(|| rota.pop()).collect::<Vec<_>>(), [20, 30, 11, 21, 22, 23]);
    }

    proptest! {
        #[test]
        fn all_that_goes_in_comes_out_once_and_leaves_nothing(steps in prop::collection::vec(0..6_u16, 0..200)) {
            let (mut rota, mut inside) = (Rota::default(), Vec::new());
            for (item, step) in steps.into_iter().chain([5; 200]).enumerate() {
                if step < 4 {
                    rota.push(Address::of(peer(step)), item);
                    inside.push(item);
                } else {
                    let (out, before) = (if step == 4 { rota.shed() } else { rota.pop() }, inside.len());
                    inside.retain(|item| Some(*item) != out);
                    prop_assert_eq!(inside.len(), before.saturating_sub(1));
                }
                prop_assert_eq!((rota.len(), rota.order.len()), (inside.len(), rota.queues.len()));
            }
            prop_assert!(rota.queues.is_empty());
        }
    }
}
