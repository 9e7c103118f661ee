//! NetFlow 5, NetFlow 9 and IPFIX: headers, sets, and records into rows.
//!
//! Sources: Cisco's "NetFlow Export Datagram Format"; RFC 3954; RFC 7011; RFC 5103 for the way back.

use std::net::SocketAddr;

use super::clock::{Claim, Sent};
use super::octets::{address, take, u16, u32};
use super::record::Record;
use super::rows::{Batch, Flow};
use super::state::{Domain, Key, Templates};
use super::template::{self, Definition, Protocol};
use crate::decoded::Micros;

/// Records that one datagram brings at most, with those that waited for its templates: they may have one octet each.
const RECORDS_MAX: u64 = 1 << 16;

/// What all records of a datagram share.
#[derive(Clone, Copy, Debug)]
pub(super) struct Datagram {
    pub(super) from: SocketAddr,
    pub(super) domain: u32,
    pub(super) format: &'static str,
    pub(super) sent: Sent,
}

impl Datagram {
    fn new(from: SocketAddr, format: &'static str, domain: u32, sent: Sent) -> Datagram {
        Datagram { from, domain, format, sent }
    }

    fn key(&self) -> Key {
        Key { address: self.from.ip(), domain: self.domain, port: self.from.port() }
    }

    /// Completes a flow with its times and counters, and appends it.
    fn push(
        &self,
        flow: &Flow<'_>,
        claim: &Claim,
        rate: Option<(u32, &'static str)>,
        (bytes, packets): (Option<u64>, Option<u64>),
        batch: &mut Batch,
    ) {
        let settled = claim.settle(&self.sent);
        let times = i64::from(rate.map_or(1, |(rate, _)| rate));
        let raw = |count: Option<u64>| count.map(i64::try_from).transpose();
        let scaled = |raw: Option<i64>| raw.map(|raw| raw.checked_mul(times).ok_or(())).transpose();
        let (Ok(bytes_raw), Ok(packets_raw)) = (raw(bytes), raw(packets)) else {
            return batch.refuse("a counter is beyond 9.2e18; the exporter sent nonsense");
        };
        let (Ok(bytes), Ok(packets)) = (scaled(bytes_raw), scaled(packets_raw)) else {
            return batch.refuse("a counter times its sampling rate is beyond 9.2e18; check the rate");
        };
        batch.flows.push(&Flow {
            time: Some(settled.end),
            start: Some(settled.start),
            received: Some(self.sent.arrived),
            exported: Some(self.sent.exported),
            time_note: settled.doubt.map(|(.., why)| why),
            start_sent: settled.doubt.map(|(start, ..)| start),
            end_sent: settled.doubt.map(|(_, end, _)| end),
            exporter: Some(self.from.ip()),
            domain: Some(self.domain.into()),
            format: Some(self.format),
            bytes,
            packets,
            bytes_raw,
            packets_raw,
            sampling_rate: Some(times),
            sampling_from: rate.map(|(_, from)| from),
            ..*flow
        });
    }
}

impl Domain {
    /// Reads a set of data by its template: flows into the batch, options into the domain. Answers
    /// how much more the domain remembers.
    pub(super) fn records(&mut self, id: u16, set: &[u8], datagram: &Datagram, batch: &mut Batch) -> usize {
        let Some(template) = self.templates.remove(&id) else { return 0 };
        let mut learnt = 0;
        let least = template.record_min();
        let mut rest = set;
        let mut nothing = 0_u32;
        // Sets are padded to four octets with zeros.
        while rest.len() >= least && !(rest.len() < 4 && rest.iter().all(|&octet| octet == 0)) {
            if batch.record >= RECORDS_MAX {
                batch.refuse(format_args!("too many records waited for template {id}; send it more often"));
                break;
            }
            batch.record += 1;
            let mut record = Record::default();
            let exported = datagram.sent.exported;
            let whole = template.record(&mut rest, |field, octets| {
                record.set(field.enterprise, field.element, octets, exported);
            });
            if whole.is_none() {
                batch.refuse(format_args!(
                    "the record of template {id} is cut off; the rest of its set is lost"
                ));
                break;
            }
            if template.options {
                learnt += self.learn(&record);
            } else if record.settle() {
                self.flows(&record, datagram, batch);
            } else {
                nothing += 1;
            }
        }
        if nothing > 0 {
            batch.refuse(format_args!(
                "{nothing} records of template {id} name no address: they are no flows"
            ));
        }
        self.templates.insert(id, template);
        learnt
    }

    fn flows<'a>(&'a self, record: &Record<'a>, datagram: &Datagram, batch: &mut Batch) {
        let mut claim = record.claim;
        claim.boot = claim.boot.or(self.boot);
        let interface = record.flow.input.and_then(|index| u32::try_from(index).ok());
        let rate = self.rates.find(record.ratio.rate(), record.sampler, interface);
        let told = record.application_name.and_then(|name| std::str::from_utf8(name).ok());
        let told = told.map(|name| name.trim_matches(['\0', ' '])).filter(|name| !name.is_empty());
        let known = || self.applications.get(record.application?).map(String::as_str);
        let number: String;
        let application = match (told.or_else(known), record.application) {
            (Some(name), _) => Some(name),
            (None, Some([engine, selector @ ..])) if selector.len() <= 8 => {
                number = format!("{engine}:{}", super::octets::number(selector));
                Some(number.as_str())
            }
            _ => None,
        };
        let flow = Flow { application, ..record.flow };
        datagram.push(&flow, &claim, rate, record.count(), batch);
        if let Some((back, bytes, packets)) = record.back(&flow) {
            datagram.push(&back, &claim, rate, (bytes, packets), batch);
        }
    }
}

/// NetFlow 5: 24 octets of header, 48 for each record, IPv4 alone.
pub(super) fn read_5(from: SocketAddr, datagram: &[u8], arrived: Micros, batch: &mut Batch) {
    let mut rest = &datagram[2..];
    let Some((count, header)) = u16(&mut rest).zip(take(&mut rest, 20)) else {
        return batch.refuse("the header of NetFlow 5 is cut off");
    };
    let mut fields = header;
    let mut word = || u32(&mut fields).unwrap_or_default();
    let (uptime, seconds, nanos, _sequence, last) = (word(), word(), word(), word(), word());
    let exported = Micros(i64::from(seconds) * 1_000_000 + i64::from(nanos / 1_000));
    let sent = Sent { arrived, exported, step: 1, uptime: Some(uptime) };
    // Engine type and id; then two bits of mode and fourteen of the sampling interval.
    let datagram = Datagram::new(from, "netflow5", last >> 16, sent);
    let rate = Some(last & 0x3fff).filter(|rate| *rate > 0).map(|rate| (rate, "header"));
    for _ in 0..count {
        batch.record += 1;
        let Some(octets) = take(&mut rest, 48) else {
            return batch.refuse(format_args!("the header tells of {count} records, fewer came"));
        };
        let number = |at: usize, len: usize| super::octets::number(&octets[at..at + len]);
        let whole = |at, len| i64::try_from(number(at, len)).ok();
        let known = |at, len| whole(at, len).filter(|value| *value > 0);
        let tick = |at| u32::try_from(number(at, 4)).ok();
        let claim = Claim { first: tick(24), last: tick(28), ..Claim::default() };
        let flow = Flow {
            src: address(&octets[0..4]),
            dst: address(&octets[4..8]),
            next_hop: address(&octets[8..12]).filter(|hop| !hop.is_unspecified()),
            input: known(12, 2),
            output: known(14, 2),
            src_port: whole(32, 2),
            dst_port: whole(34, 2),
            tcp_flags: whole(37, 1),
            protocol: whole(38, 1),
            tos: whole(39, 1),
            src_as: known(40, 2),
            dst_as: known(42, 2),
            src_mask: known(44, 1),
            dst_mask: known(45, 1),
            ..Flow::default()
        };
        datagram.push(&flow, &claim, rate, (Some(number(20, 4)), Some(number(16, 4))), batch);
    }
}

impl Templates {
    /// NetFlow 9: 20 octets of header, then sets. Its count of records is not looked at: exporters
    /// do not agree on what counts.
    pub(super) fn read_9(&mut self, from: SocketAddr, datagram: &[u8], arrived: Micros, batch: &mut Batch) {
        let mut rest = &datagram[2..];
        let header = take(&mut rest, 2).and_then(|_| take(&mut rest, 16));
        let Some(mut fields) = header else { return batch.refuse("the header of NetFlow 9 is cut off") };
        let mut word = || u32(&mut fields).unwrap_or_default();
        let (uptime, seconds, _sequence, domain) = (word(), word(), word(), word());
        let exported = Micros(i64::from(seconds) * 1_000_000);
        let sent = Sent { arrived, exported, step: 1_000_000, uptime: Some(uptime) };
        self.sets(&Datagram::new(from, "netflow9", domain, sent), Protocol::NetFlow9, rest, batch);
    }

    /// IPFIX: 16 octets of header, then sets.
    pub(super) fn read_ipfix(
        &mut self,
        from: SocketAddr,
        datagram: &[u8],
        arrived: Micros,
        batch: &mut Batch,
    ) {
        let mut rest = &datagram[2..];
        let Some((length, mut fields)) = u16(&mut rest).zip(take(&mut rest, 12)) else {
            return batch.refuse("the header of IPFIX is cut off");
        };
        let mut word = || u32(&mut fields).unwrap_or_default();
        let (seconds, _sequence, domain) = (word(), word(), word());
        let exported = Micros(i64::from(seconds) * 1_000_000);
        let sent = Sent { arrived, exported, step: 1_000_000, uptime: None };
        let length = usize::from(length).saturating_sub(16);
        if length > rest.len() {
            batch.refuse("the message is cut off; check the path's largest datagram (MTU)");
        }
        let sets = &rest[..length.min(rest.len())];
        self.sets(&Datagram::new(from, "ipfix", domain, sent), Protocol::Ipfix, sets, batch);
    }

    fn sets(&mut self, datagram: &Datagram, protocol: Protocol, mut rest: &[u8], batch: &mut Batch) {
        let key = datagram.key();
        while let Some((id, length)) = u16(&mut rest).zip(u16(&mut rest)) {
            let Some(length) = usize::from(length).checked_sub(4) else {
                // Some exporters pad the datagram with zeros.
                if id > 0 || rest.iter().any(|&octet| octet > 0) {
                    batch.refuse(format_args!("set {id} has no length; the rest of the datagram is lost"));
                }
                return;
            };
            if length == 0 {
                continue;
            }
            let length = length.min(rest.len());
            let Some(mut set) = take(&mut rest, length) else { return };
            let options = match (protocol, id) {
                (Protocol::NetFlow9, 0) | (Protocol::Ipfix, 2) => false,
                (Protocol::NetFlow9, 1) | (Protocol::Ipfix, 3) => true,
                (_, 256..) => {
                    self.data(key, id, set, datagram, batch);
                    continue;
                }
                _ => {
                    batch.refuse(format_args!("set {id} is reserved; it is skipped"));
                    continue;
                }
            };
            // In the order of the wire: the last word on a template holds (pain 19).
            while let Some((template, definition)) = template::next(&mut set, protocol, options) {
                if template == id && definition == Definition::Withdrawn {
                    self.withdraw_all(key, options);
                } else {
                    self.define(key, datagram.sent.arrived, template, definition, batch);
                }
            }
        }
    }
}
