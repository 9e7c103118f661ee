//! Templates of NetFlow 9 and IPFIX: how an exporter lays out its records.

use serde::{Deserialize, Serialize};

use super::octets::{take, u16, u32};

/// Fields of one template at most. The widest of routers have some fifty.
const FIELDS_MAX: usize = 512;
/// The length that says: look into the record.
const VARIABLE: u16 = u16::MAX;

/// The two protocols that have templates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    NetFlow9,
    Ipfix,
}

/// One field: what it is and how long.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Field {
    /// 0: the element is IANA's.
    pub(super) enterprise: u32,
    pub(super) element: u16,
    length: u16,
}

/// The layout of the records of one set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Template {
    pub(super) fields: Vec<Field>,
    /// Its records tell about the exporter, not about traffic.
    pub(super) options: bool,
}

/// What a template set says of one id.
#[derive(Debug, PartialEq)]
pub(super) enum Definition {
    Is(Template),
    /// It holds no longer: withdrawn (RFC 7011, 8.1).
    Withdrawn,
    /// It is defined anew, in a way that makes no sense. The old layout does not hold either.
    Invalid(&'static str),
}

/// Reads the next definition of a set: its id and what it says. `None` at the end or in padding.
pub(super) fn next(rest: &mut &[u8], protocol: Protocol, options: bool) -> Option<(u16, Definition)> {
    let id = u16(rest).filter(|id| *id > 0)?;
    let cut = Some((id, Definition::Invalid("it is cut off")));
    let Some(mut count) = u16(rest).map(usize::from) else { return cut };
    let mut scopes = 0;
    if options && protocol == Protocol::NetFlow9 {
        // Here both are lengths in octets, of four for each field.
        let Some(fields) = u16(rest).map(usize::from) else { return cut };
        (scopes, count) = (count / 4, count / 4 + fields / 4);
    } else if options && count > 0 {
        let Some(n) = u16(rest).map(usize::from) else { return cut };
        scopes = n;
    }
    if count == 0 {
        return Some((id, Definition::Withdrawn));
    }
    let mut fields = Vec::with_capacity(count.min(FIELDS_MAX));
    for n in 0..count {
        let Some((mut element, length)) = u16(rest).zip(u16(rest)) else { return cut };
        let mut enterprise = 0;
        if protocol == Protocol::Ipfix && element & 0x8000 != 0 {
            let Some(number) = u32(rest) else { return cut };
            (enterprise, element) = (number, element & 0x7fff);
        }
        if protocol == Protocol::NetFlow9 && n < scopes {
            // Scopes have numbers of their own: 2 is an interface. The rest narrows nothing we use.
            element = if element == 2 { 10 } else { 0 };
        }
        if fields.len() < FIELDS_MAX {
            fields.push(Field { enterprise, element, length });
        }
    }
    let template = Template { fields, options };
    let definition = match template.record_min() {
        _ if count > FIELDS_MAX => Definition::Invalid("it has too many fields"),
        0 => Definition::Invalid("its records have no length"),
        // Else each octet of a set is the work of hundreds of fields.
        least if count > 4 * least => Definition::Invalid("most of its fields have no length"),
        _ if id < 256 => Definition::Invalid("its number is reserved"),
        _ => Definition::Is(template),
    };
    Some((id, definition))
}

impl Template {
    /// Octets of its shortest record. What is left of a set and shorter is padding.
    pub(super) fn record_min(&self) -> usize {
        self.fields.iter().map(|field| if field.length == VARIABLE { 1 } else { field.length.into() }).sum()
    }

    /// Whether a set of `len` octets can be records of this layout: whole ones and padding.
    pub(super) fn fits(&self, len: usize) -> bool {
        let fixed = self.fields.iter().all(|field| field.length != VARIABLE);
        let size = self.record_min();
        len >= size && (!fixed || len % size < 4)
    }

    /// Reads one record off the front, field by field. `None` if it is cut off.
    pub(super) fn record<'a>(
        &self,
        rest: &mut &'a [u8],
        mut each: impl FnMut(&Field, &'a [u8]),
    ) -> Option<()> {
        for field in &self.fields {
            let mut length = usize::from(field.length);
            if field.length == VARIABLE {
                // One octet, or 255 and two more (RFC 7011, 7).
                length = usize::from(take(rest, 1)?[0]);
                if length == 255 {
                    length = usize::from(u16(rest)?);
                }
            }
            each(field, take(rest, length)?);
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(words: &[u16], protocol: Protocol, options: bool) -> Vec<(u16, Definition)> {
        let octets: Vec<u8> = words.iter().flat_map(|word| word.to_be_bytes()).collect();
        let mut rest = octets.as_slice();
        std::iter::from_fn(|| next(&mut rest, protocol, options)).collect()
    }

    #[test]
    fn definitions_withdrawals_and_nonsense_are_told_apart() {
        let field = |element, length| Field { enterprise: 0, element, length };
        let plain = |fields| Definition::Is(Template { fields, options: false });
        let found = read(&[256, 2, 8, 4, 1, 8, 257, 0, 258, 1, 1, 0, 0, 0], Protocol::Ipfix, false);
        assert_eq!(found[0], (256, plain(vec![field(8, 4), field(1, 8)])));
        assert_eq!(found[1], (257, Definition::Withdrawn));
        assert_eq!(found[2], (258, Definition::Invalid("its records have no length")));
        assert_eq!(found.len(), 3, "the rest is padding");
        let found = read(&[256, 9, 8, 4], Protocol::NetFlow9, false);
        assert_eq!(found, [(256, Definition::Invalid("it is cut off"))]);
        let vendor = read(&[256, 1, 0x8001, 4, 0, 29305], Protocol::Ipfix, false);
        assert_eq!(vendor, [(256, plain(vec![Field { enterprise: 29305, element: 1, length: 4 }]))]);
        let options = read(&[256, 4, 8, 2, 4, 34, 4, 35, 1], Protocol::NetFlow9, true);
        let fields = vec![field(10, 4), field(34, 4), field(35, 1)];
        assert_eq!(options, [(256, Definition::Is(Template { fields, options: true }))]);
    }

    #[test]
    fn a_last_field_without_octets_ends_no_record() {
        let fields = vec![
            Field { enterprise: 0, element: 4, length: 1 },
            Field { enterprise: 0, element: 96, length: VARIABLE },
        ];
        let template = Template { fields, options: false };
        let mut rest: &[u8] = &[6, 0, 17, 2, b'a', b'b', 1, 255, 0, 1, b'c', 6, 9];
        let mut seen = Vec::new();
        while rest.len() >= template.record_min() {
            if template.record(&mut rest, |_, octets| seen.push(octets.len())).is_none() {
                break;
            }
        }
        assert_eq!(seen, [1, 0, 1, 2, 1, 1, 1], "three records, and a fourth that is cut off");
    }
}
