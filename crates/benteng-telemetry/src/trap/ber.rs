//! Basic encoding rules, as far as SNMP uses them.
//!
//! Ours, not `snmp-parser`: it refuses request ids below zero and communities that are no UTF-8, and
//! the answer to an inform needs the octets' places anyway. Source: X.690; RFC 3417, 8.

use std::net::Ipv4Addr;

use crate::json::{push_hex, push_shown, push_text};

pub(super) const INTEGER: u8 = 0x02;
pub(super) const OCTETS: u8 = 0x04;
pub(super) const OBJECT: u8 = 0x06;
pub(super) const SEQUENCE: u8 = 0x30;
pub(super) const ADDRESS: u8 = 0x40;
pub(super) const TICKS: u8 = 0x43;

/// Takes off one element: its tag and its content.
pub(super) fn element<'a>(rest: &mut &'a [u8]) -> Option<(u8, &'a [u8])> {
    let (&[tag, first], mut after) = rest.split_first_chunk()?;
    let mut length = usize::from(first);
    if first >= 0x80 {
        // The length's own length. Many devices use two octets for any length; 0 would be "until a
        // mark", which SNMP forbids.
        let (octets, behind) = after.split_at_checked(usize::from(first & 0x7f))?;
        if octets.is_empty() || octets.len() > 4 {
            return None;
        }
        length = octets.iter().fold(0, |length, &octet| length << 8 | usize::from(octet));
        after = behind;
    }
    let (content, after) = after.split_at_checked(length)?;
    *rest = after;
    Some((tag, content))
}

/// Takes off an element that must have this tag.
pub(super) fn tagged<'a>(rest: &mut &'a [u8], tag: u8) -> Option<&'a [u8]> {
    element(rest).filter(|(found, _)| *found == tag).map(|(_, content)| content)
}

/// A whole number. Counters and ticks are never negative, whatever their first bit is: some devices
/// leave out the zero octet that should go before it.
pub(super) fn whole(tag: u8, octets: &[u8]) -> Option<i128> {
    let negative = tag == INTEGER && octets.first()? & 0x80 > 0;
    let start = if negative { -1 } else { 0 };
    (octets.len() <= 9).then(|| octets.iter().fold(start, |number, &octet| number << 8 | i128::from(octet)))
}

/// An object's name with dots.
pub(super) fn object(octets: &[u8]) -> Option<String> {
    const ARCS_MAX: usize = 128;
    let mut name = String::with_capacity(octets.len() * 3);
    let (mut arc, mut arcs) = (0_u64, 0);
    for &octet in octets {
        arc = arc.checked_mul(128)? | u64::from(octet & 0x7f);
        if octet < 0x80 {
            if arcs == 0 {
                // The first two share a number.
                let first = (arc / 40).min(2);
                push_shown(&mut name, format_args!("{first}.{}", arc - first * 40));
            } else {
                push_shown(&mut name, format_args!(".{arc}"));
            }
            (arc, arcs) = (0, arcs + 1);
        }
    }
    (arc == 0 && (1..=ARCS_MAX).contains(&arcs)).then_some(name)
}

/// Appends a variable's value as JSON. Octets are text if they read as such, else `0x…`.
pub(super) fn push_value(out: &mut String, tag: u8, octets: &[u8]) -> Option<()> {
    match (tag, octets) {
        // A value that the device does not have is not 0, and no reason to lose its trap.
        (_, []) if tag != OCTETS => out.push_str("null"),
        (INTEGER | 0x41..=0x43 | 0x46 | 0x47, _) => push_shown(out, whole(tag, octets)?),
        (OBJECT, _) => push_text(out, &object(octets)?),
        (ADDRESS, [a, b, c, d]) => push_text(out, &Ipv4Addr::new(*a, *b, *c, *d).to_string()),
        // Net-SNMP's numbers with a fraction, wrapped as opaque.
        (0x44, [0x9f, 0x78, 4, float @ ..]) if float.len() == 4 => {
            let value = f32::from_be_bytes(float.try_into().ok()?);
            if value.is_finite() { push_shown(out, value) } else { out.push_str("null") }
        }
        (OCTETS | 0x44, _) => {
            let plain = |char: char| !char.is_control() || matches!(char, '\r' | '\n' | '\t');
            match std::str::from_utf8(octets.strip_suffix(b"\0").unwrap_or(octets)) {
                Ok(text) if text.chars().all(plain) => push_text(out, text),
                _ => {
                    out.push_str("\"0x");
                    push_hex(out, octets);
                    out.push('"');
                }
            }
        }
        // Null, and the exceptions of version 2: there is no value.
        _ => out.push_str("null"),
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_and_numbers_of_real_devices_are_read() {
        for (octets, expected) in [
            (&b"\x02\x01\x05"[..], Some(5)),
            (b"\x02\x82\x00\x01\xff", Some(-1)),
            (b"\x41\x04\xff\xff\xff\xff", Some(4_294_967_295)),
            (b"\x46\x09\x00\xff\xff\xff\xff\xff\xff\xff\xff", Some(18_446_744_073_709_551_615)),
            (b"\x02\x80\x01\x00\x00", None),
            (b"\x02\x05\x01", None),
            (b"\x02\x00", None),
        ] {
            let found = element(&mut { octets }).and_then(|(tag, content)| whole(tag, content));
            assert_eq!(found, expected, "{octets:x?}");
        }
    }

    #[test]
    fn a_value_without_octets_is_null() {
        for (tag, expected) in [(INTEGER, "null"), (OBJECT, "null"), (TICKS, "null"), (OCTETS, "\"\"")] {
            let mut out = String::new();
            assert_eq!(push_value(&mut out, tag, b""), Some(()), "{tag}");
            assert_eq!(out, expected, "{tag}");
        }
    }

    #[test]
    fn names_of_objects_have_dots() {
        assert_eq!(object(b"\x2b\x06\x01\x8f\xff\xff\xff\x7f").as_deref(), Some("1.3.6.1.4294967295"));
        assert_eq!(object(b"\x88\x37\x03").as_deref(), Some("2.999.3"));
        for broken in [&b""[..], b"\x2b\x86", &[0xff; 20], &[1; 200]] {
            assert_eq!(object(broken), None);
        }
    }
}
