//! Where a client comes from. Of a stranger nothing else is known: so strangers take turns by it, and a mob waits behind its own
//! (decision 0065).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// An address of IPv4, or a /64 of IPv6: a host chooses the other bits as it likes (RFC 8981).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address(IpAddr);

impl Address {
    /// One that no client has (RFC 1122, section 3.2.1.3).
    pub(crate) fn unused(number: u8) -> Address {
        Address(Ipv4Addr::new(0, 0, 0, number).into())
    }

    /// That of a `peer`. A socket of IPv6 shows clients of IPv4 as mapped addresses; they count as what they are.
    pub fn of(peer: SocketAddr) -> Address {
        Address(match peer.ip().to_canonical() {
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into(),
            address @ IpAddr::V4(_) => address,
        })
    }
}

/// A client on the machine of this number.
#[cfg(test)]
pub(crate) fn peer(machine: u16) -> SocketAddr {
    (Ipv4Addr::from_bits(0x0a00_0000 + u32::from(machine)), 4000).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_has_one_address_whatever_port_and_interface_id_it_chooses() {
        let of = |text: &str| Address::of(text.parse().expect(text));
        assert_eq!(of("192.0.2.7:1"), of("[::ffff:192.0.2.7]:2"));
        assert_ne!(of("[::ffff:192.0.2.7]:1"), of("[::ffff:192.0.2.8]:1"));
        assert_eq!(of("[2001:db8:0:1::1]:1"), of("[2001:db8:0:1:ffff::2]:2"));
        assert_ne!(of("[2001:db8:0:0::1]:1"), of("[2001:db8:0:1::1]:1"));
    }
}
