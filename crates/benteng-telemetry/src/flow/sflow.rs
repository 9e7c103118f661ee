//! sFlow 5: sampled packets as flows, and interface counters.
//!
//! Everything has its length in front, so what is unknown or broken is skipped and the rest stays
//! (pain 22). Source: <https://sflow.org/sflow_version_5.txt>

use std::net::{IpAddr, SocketAddr};

use super::octets::{address, take, u32, u64};
use super::packet::{self, Header};
use super::rows::{Batch, Flow, Interface};
use crate::decoded::Micros;

struct Agent {
    address: IpAddr,
    domain: u32,
    uptime: u32,
    arrived: Micros,
}

/// Takes off octets that have their length in front. They are padded to four.
fn opaque<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = u32(rest)? as usize;
    let octets = take(rest, length)?;
    let padding = length.wrapping_neg() & 3;
    // Some agents forget the padding of the last one.
    *rest = rest.get(padding..).unwrap_or_default();
    Some(octets)
}

/// Takes off an address: its kind, then its octets.
fn agent_address(rest: &mut &[u8]) -> Option<Option<IpAddr>> {
    match u32(rest)? {
        1 => take(rest, 4).map(address),
        2 => take(rest, 16).map(address),
        _ => Some(None),
    }
}

pub(super) fn read(from: SocketAddr, datagram: &[u8], arrived: Micros, batch: &mut Batch) {
    let mut rest = &datagram[4..];
    let header = agent_address(&mut rest).and_then(|address| {
        let domain = u32(&mut rest)?;
        let (_sequence, uptime) = (u32(&mut rest)?, u32(&mut rest)?);
        // Behind a translation of addresses the agent's own is the one that people know.
        let address = address.filter(|address| !address.is_unspecified()).unwrap_or(from.ip());
        Some((Agent { address, domain, uptime, arrived }, u32(&mut rest)?))
    });
    let Some((agent, count)) = header else { return batch.refuse("the header of sFlow is cut off") };
    for _ in 0..count {
        batch.record += 1;
        let Some((format, sample)) = u32(&mut rest).and_then(|format| Some((format, opaque(&mut rest)?)))
        else {
            return batch.refuse(format_args!("the datagram tells of {count} samples and is cut off"));
        };
        let whole = match format {
            1 | 3 => flow_sample(&agent, sample, format == 3, batch),
            2 | 4 => counters(&agent, sample, format == 4, batch),
            // Vendors' own, and 5: packets that were dropped, which are no traffic.
            _ => Some(()),
        };
        if whole.is_none() {
            batch.refuse("the sample is cut off");
        }
    }
}

/// An interface of a sample: none (0), the device itself, several or a drop are not one.
fn interface(format: u32, index: u32) -> Option<i64> {
    (format == 0 && index > 0 && index < 0x3fff_ffff).then_some(index.into())
}

fn flow_sample(agent: &Agent, mut rest: &[u8], expanded: bool, batch: &mut Batch) -> Option<()> {
    let _sequence = u32(&mut rest)?;
    take(&mut rest, if expanded { 8 } else { 4 })?;
    let rate = u32(&mut rest)?.max(1);
    let (_pool, _drops) = (u32(&mut rest)?, u32(&mut rest)?);
    let mut next = || {
        let first = u32(&mut rest)?;
        Some(if expanded {
            interface(first, u32(&mut rest)?)
        } else {
            interface(first >> 30, first & 0x3fff_ffff)
        })
    };
    let (input, output) = (next()?, next()?);
    let mut flow = Flow { input, output, ..Flow::default() };
    let mut length = None;
    let mut vlan = None;
    for _ in 0..u32(&mut rest)? {
        let format = u32(&mut rest)?;
        let mut record = opaque(&mut rest)?;
        // A record that is broken takes nothing else with it.
        let _ = match format {
            1 => header(&mut record, &mut flow, &mut length),
            3 | 4 => addresses(&mut record, format == 4, &mut flow, &mut length),
            1001 => u32(&mut record).map(|tag| vlan = Some(tag).filter(|tag| (1..4_095).contains(tag))),
            1002 => router(&mut record, &mut flow),
            1003 => gateway(&mut record, &mut flow),
            _ => None,
        };
    }
    let length = length?;
    let Some(bytes) = i64::from(length).checked_mul(rate.into()) else {
        batch.refuse("a packet's length times its sampling rate is beyond 9.2e18; check the rate");
        return Some(());
    };
    batch.flows.push(&Flow {
        time: Some(agent.arrived),
        start: Some(agent.arrived),
        received: Some(agent.arrived),
        exporter: Some(agent.address),
        domain: Some(agent.domain.into()),
        format: Some("sflow"),
        vlan: flow.vlan.or(vlan.map(i64::from)),
        bytes: Some(bytes),
        packets: Some(rate.into()),
        bytes_raw: Some(length.into()),
        packets_raw: Some(1),
        sampling_rate: Some(rate.into()),
        sampling_from: Some("sample"),
        ..flow
    });
    Some(())
}

/// The packet's first octets. Its length counts, not theirs.
fn header(rest: &mut &[u8], flow: &mut Flow<'_>, length: &mut Option<u32>) -> Option<()> {
    let protocol = u32(rest)?;
    *length = Some(u32(rest)?);
    let _stripped = u32(rest)?;
    let octets = opaque(rest)?;
    match protocol {
        1 => packet::read(Header::Ethernet(octets), flow),
        11 | 12 => packet::read(Header::Ip(octets), flow),
        _ => {}
    }
    Some(())
}

/// Addresses and ports that the agent read itself.
fn addresses(rest: &mut &[u8], wide: bool, flow: &mut Flow<'_>, length: &mut Option<u32>) -> Option<()> {
    let octets = if wide { 16 } else { 4 };
    *length = length.or(Some(u32(rest)?));
    flow.protocol = Some(u32(rest)?.into());
    flow.src = address(take(rest, octets)?);
    flow.dst = address(take(rest, octets)?);
    flow.src_port = Some(u32(rest)?.into());
    flow.dst_port = Some(u32(rest)?.into());
    flow.tcp_flags = Some(u32(rest)?.into());
    flow.tos = Some(u32(rest)?.into());
    Some(())
}

fn router(rest: &mut &[u8], flow: &mut Flow<'_>) -> Option<()> {
    flow.next_hop = agent_address(rest)?.filter(|hop| !hop.is_unspecified());
    flow.src_mask = Some(u32(rest)?.into()).filter(|mask| *mask > 0);
    flow.dst_mask = Some(u32(rest)?.into()).filter(|mask| *mask > 0);
    Some(())
}

fn gateway(rest: &mut &[u8], flow: &mut Flow<'_>) -> Option<()> {
    let _next_hop = agent_address(rest)?;
    let own = u32(rest)?;
    // 0 is the agent's own system.
    let known =
        |number: u32| Some(i64::from(if number == 0 { own } else { number })).filter(|number| *number > 0);
    flow.src_as = known(u32(rest)?);
    let _peer = u32(rest)?;
    let mut last = 0;
    for _ in 0..u32(rest)? {
        let _kind = u32(rest)?;
        let length = u32(rest)? as usize;
        let path = take(rest, length.checked_mul(4)?)?;
        last = path.last_chunk().map_or(last, |last| u32::from_be_bytes(*last));
    }
    flow.dst_as = known(last);
    Some(())
}

fn counters(agent: &Agent, mut rest: &[u8], expanded: bool, batch: &mut Batch) -> Option<()> {
    take(&mut rest, if expanded { 12 } else { 8 })?;
    let (mut row, mut name) = (None, None);
    for _ in 0..u32(&mut rest)? {
        let format = u32(&mut rest)?;
        let mut record = opaque(&mut rest)?;
        match format {
            1 => row = interface_counters(agent, &mut record),
            1005 => name = opaque(&mut record).filter(|name| !name.is_empty()),
            _ => {}
        }
    }
    if let Some(row) = row {
        batch.interfaces.push(&Interface { name, ..row });
    }
    Some(())
}

fn interface_counters<'a>(agent: &Agent, rest: &mut &[u8]) -> Option<Interface<'a>> {
    // All ones: the device does not count this.
    let counter = |rest: &mut &[u8]| u32(rest).map(|n| (n < u32::MAX).then_some(i64::from(n)));
    let wide = |rest: &mut &[u8]| u64(rest).map(|n| i64::try_from(n).ok());
    let (interface, kind, speed) = (u32(rest)?, u32(rest)?, wide(rest)?);
    let (_duplex, status) = (u32(rest)?, u32(rest)?);
    let in_bytes = wide(rest)?;
    let mut next = || counter(rest);
    let (in_packets, in_multicast, in_broadcast) = (next()?, next()?, next()?);
    let (in_discards, in_errors, _unknown) = (next()?, next()?, next()?);
    let out_bytes = wide(rest)?;
    let mut next = || counter(rest);
    let (out_packets, out_multicast, out_broadcast) = (next()?, next()?, next()?);
    Some(Interface {
        time: Some(agent.arrived),
        exporter: Some(agent.address),
        uptime: Some(agent.uptime.into()),
        interface: Some(interface.into()),
        name: None,
        kind: Some(kind.into()),
        speed,
        enabled: Some(status & 1 > 0),
        up: Some(status & 2 > 0),
        in_bytes,
        in_packets,
        in_multicast,
        in_broadcast,
        in_discards,
        in_errors,
        out_bytes,
        out_packets,
        out_multicast,
        out_broadcast,
        out_discards: next()?,
        out_errors: next()?,
    })
}
