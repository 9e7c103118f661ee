//! Packets of MQTT 5, those that a client needs which only listens.
//!
//! Ours, not `rumqttc`: its last release links a TLS with known holes, and to it a message that is too long is the end of
//! the connection, so that the broker sends it again, for ever. What stands here is a tenth of the protocol.
//! Source: <https://docs.oasis-open.org/mqtt/mqtt/v5.0/mqtt-v5.0.html>

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt, copy, sink};

/// Messages that the broker may send before the first of them is acknowledged; others wait there.
pub(super) const IN_FLIGHT: u16 = 512;
/// Seconds that the broker keeps the session, and what it has for it, while nobody of the site listens: a week.
const SESSION: u32 = 7 * 24 * 3600;
/// Octets of any packet that is no message, and of what stands before a message's payload: a topic has 64 KiB at most.
const HEAD: usize = 128 << 10;

/// Is the other side there?
pub(super) const PING: [u8; 2] = [0xc0, 0];
/// The end of a connection as it should be.
pub(super) const DISCONNECT: [u8; 2] = [0xe0, 0];

/// The first packet of a connection. The session is that of `client`, if the broker still has it.
pub(super) fn connect(client: &str, user: &str, password: Option<&[u8]>, keep_alive: u16) -> Vec<u8> {
    let flags = if user.is_empty() { 0 } else { 0x80 } | if password.is_some() { 0x40 } else { 0 };
    let mut body = b"\x00\x04MQTT\x05".to_vec();
    body.push(flags);
    body.extend(keep_alive.to_be_bytes());
    // Eight octets of properties.
    body.extend([8, 0x11]);
    body.extend(SESSION.to_be_bytes());
    body.push(0x21);
    body.extend(IN_FLIGHT.to_be_bytes());
    put(&mut body, client.as_bytes());
    if !user.is_empty() {
        put(&mut body, user.as_bytes());
    }
    if let Some(password) = password {
        put(&mut body, password);
    }
    packet(0x10, &body)
}

/// Asks for what is published under the filters: acknowledged (QoS 1), and retained messages only if the subscription is new.
pub(super) fn subscribe<'a>(filters: impl Iterator<Item = &'a str>) -> Vec<u8> {
    let mut body = vec![0, 1, 0];
    for filter in filters {
        put(&mut body, filter.as_bytes());
        body.push(0x11);
    }
    packet(0x82, &body)
}

/// Takes back what was asked for once.
pub(super) fn unsubscribe<'a>(filters: impl Iterator<Item = &'a str>) -> Vec<u8> {
    let mut body = vec![0, 2, 0];
    filters.for_each(|filter| put(&mut body, filter.as_bytes()));
    packet(0xa2, &body)
}

/// The broker may forget the message.
pub(super) fn acknowledge(number: u16) -> [u8; 4] {
    let [high, low] = number.to_be_bytes();
    [0x40, 2, high, low]
}

fn packet(first: u8, body: &[u8]) -> Vec<u8> {
    let (mut out, mut left) = (vec![first], body.len());
    loop {
        let seven = u8::try_from(left & 0x7f).unwrap_or_default();
        left >>= 7;
        out.push(if left > 0 { seven | 0x80 } else { seven });
        if left == 0 {
            break;
        }
    }
    out.extend(body);
    out
}

fn put(out: &mut Vec<u8>, text: &[u8]) {
    let length = u16::try_from(text.len()).unwrap_or(u16::MAX);
    out.extend(length.to_be_bytes());
    out.extend(text.iter().take(usize::from(length)));
}

/// What somebody published.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Message {
    pub(super) topic: String,
    /// By which it is acknowledged; none for one that is sent once and no more (QoS 0).
    pub(super) number: Option<u16>,
    /// It may have come before (DUP).
    pub(super) again: bool,
    /// It was published before the broker knew of the subscription.
    pub(super) retained: bool,
    /// `None`: it was longer than a message may be.
    pub(super) payload: Option<Vec<u8>>,
}

/// What a broker says.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Packet {
    /// The answer to [`connect`]. `resumed`: it knows the session.
    Connected {
        resumed: bool,
        keep_alive: Option<u16>,
    },
    /// One code for each filter.
    Subscribed(Vec<u8>),
    Message(Message),
    /// It ends the connection, or did not begin it.
    Ended {
        code: u8,
        why: String,
    },
    /// It is there, or has done what it was asked for.
    Yes,
}

/// The beginning of a packet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Header {
    first: u8,
    /// Octets that follow.
    pub(super) length: usize,
}

impl Header {
    pub(super) async fn read(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Header> {
        let (first, mut length) = (from.read_u8().await?, 0);
        for shift in [0, 7, 14, 21] {
            let octet = from.read_u8().await?;
            length |= usize::from(octet & 0x7f) << shift;
            if octet & 0x80 == 0 {
                return Ok(Header { first, length });
            }
        }
        Err(broken("a length has more than four octets"))
    }

    /// Reads the rest of the packet. The payload of a message that has more than `most` octets is passed over.
    pub(super) async fn rest(self, from: &mut (impl AsyncRead + Unpin), most: usize) -> io::Result<Packet> {
        let is_message = self.first >> 4 == 3;
        if !is_message && self.length > HEAD {
            return Err(broken("a packet is far too long"));
        }
        if is_message && self.length > most.saturating_add(HEAD) {
            let mut from = from.take(u64::try_from(self.length).unwrap_or(u64::MAX));
            let mut head = vec![0; usize::from(from.read_u16().await?)];
            from.read_exact(&mut head).await?;
            let number = if self.first & 6 == 0 { None } else { Some(from.read_u16().await?) };
            copy(&mut from, &mut sink()).await?;
            let topic = String::from_utf8_lossy(&head).into_owned();
            return Ok(Packet::Message(Message { topic, number, ..Message::default() }));
        }
        let mut body = vec![0; self.length];
        from.read_exact(&mut body).await?;
        decode(self.first, &body, most).ok_or_else(|| broken("a packet breaks off, or is none"))
    }
}

fn broken(why: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

fn decode(first: u8, body: &[u8], most: usize) -> Option<Packet> {
    let mut left = Fields(body);
    Some(match first >> 4 {
        2 => {
            let (flags, code) = (left.octet()?, left.octet()?);
            // A broker that only knows MQTT 3 has no properties.
            let said = if left.0.is_empty() { Properties::default() } else { left.properties()? };
            match code {
                0 => Packet::Connected { resumed: flags & 1 == 1, keep_alive: said.keep_alive },
                code => Packet::Ended { code, why: said.reason },
            }
        }
        3 => {
            // Topic and properties are a publisher's. Were odd ones to end the connection, they would come again for ever.
            let topic = String::from_utf8_lossy(left.text()?).into_owned();
            let number = if first & 6 == 0 { None } else { Some(left.short()?) };
            let properties = left.number()?;
            left.take(properties)?;
            let payload = Some(left.0).filter(|payload| payload.len() <= most).map(<[u8]>::to_vec);
            Packet::Message(Message {
                topic,
                number,
                again: first & 8 != 0,
                retained: first & 1 != 0,
                payload,
            })
        }
        9 => {
            left.short()?;
            left.properties()?;
            Packet::Subscribed(left.0.to_vec())
        }
        11 | 13 => Packet::Yes,
        14 => {
            let code = left.octet().unwrap_or_default();
            Packet::Ended { code, why: left.properties().unwrap_or_default().reason }
        }
        _ => return None,
    })
}

/// Those properties that matter here.
#[derive(Default)]
struct Properties {
    /// What the broker says to a person.
    reason: String,
    /// Seconds after which it misses us.
    keep_alive: Option<u16>,
}

/// What is left of a packet.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, left) = self.0.split_at_checked(length)?;
        self.0 = left;
        Some(taken)
    }

    fn octet(&mut self) -> Option<u8> {
        self.take(1)?.first().copied()
    }

    fn short(&mut self) -> Option<u16> {
        Some(u16::from_be_bytes(self.take(2)?.try_into().ok()?))
    }

    fn text(&mut self) -> Option<&'a [u8]> {
        let length = self.short()?;
        self.take(usize::from(length))
    }

    fn number(&mut self) -> Option<usize> {
        let mut number = 0;
        for shift in [0, 7, 14, 21] {
            let octet = self.octet()?;
            number |= usize::from(octet & 0x7f) << shift;
            if octet & 0x80 == 0 {
                return Some(number);
            }
        }
        None
    }

    fn properties(&mut self) -> Option<Properties> {
        let (length, mut said) = (self.number()?, Properties::default());
        let mut left = Fields(self.take(length)?);
        while let Some(name) = left.octet() {
            match name {
                // With 0 it never does.
                0x13 => said.keep_alive = Some(left.short()?).filter(|seconds| *seconds > 0),
                0x1f => said.reason = String::from_utf8_lossy(left.text()?).into_owned(),
                0x0b => drop(left.number()?),
                0x01 | 0x17 | 0x19 | 0x24 | 0x25 | 0x28 | 0x29 | 0x2a => drop(left.octet()?),
                0x21..=0x23 => drop(left.short()?),
                0x02 | 0x11 | 0x18 | 0x27 => drop(left.take(4)?),
                0x03 | 0x08 | 0x09 | 0x12 | 0x15 | 0x16 | 0x1a | 0x1c => drop(left.text()?),
                0x26 => drop((left.text()?, left.text()?)),
                _ => return None,
            }
        }
        Some(said)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// All packets of some octets, and whether they end with one.
    async fn all(mut octets: &[u8], most: usize) -> (Vec<Packet>, bool) {
        let mut out = Vec::new();
        while !octets.is_empty() {
            let Ok(header) = Header::read(&mut octets).await else { return (out, false) };
            let Ok(packet) = header.rest(&mut octets, most).await else { return (out, false) };
            out.push(packet);
        }
        (out, true)
    }

    fn message(first: u8, topic: &str, rest: &[u8]) -> Vec<u8> {
        let mut body = Vec::new();
        put(&mut body, topic.as_bytes());
        body.extend(rest);
        packet(first, &body)
    }

    #[test]
    fn what_is_sent_is_what_the_standard_shows() {
        let said = connect("kota", "ani", Some(b"x"), 60);
        let expected = b"\x10\x21\x00\x04MQTT\x05\xc0\x00\x3c\x08\x11\x00\x09\x3a\x80\x21\x02\x00\x00\x04kota\x00\x03ani\x00\x01x";
        assert_eq!(said, expected);
        assert_eq!(subscribe(["a/#", "b"].into_iter()), b"\x82\x0d\x00\x01\x00\x00\x03a/#\x11\x00\x01b\x11");
        assert_eq!(unsubscribe(["a/#"].into_iter()), b"\xa2\x08\x00\x02\x00\x00\x03a/#");
        assert_eq!(acknowledge(258), [0x40, 2, 1, 2]);
        assert_eq!(packet(0x30, &[0; 321])[..3], [0x30, 0xc1, 2]);
    }

    #[tokio::test]
    async fn what_a_broker_says_is_understood() {
        let mut said = b"\x20\x06\x01\x00\x03\x13\x00\x3c".to_vec();
        said.extend(b"\x20\x09\x00\x87\x06\x1f\x00\x03no!\x90\x05\x00\x01\x00\x01\x87\xd0\x00\xe0\x01\x8e\xe0\x00\x20\x02\x00\x01");
        said.extend(message(0x3b, "pompa/1", b"\x01\x02\x02\x0b\x05{}"));
        said.extend(message(0x30, "pompa/2", b"\x00on"));
        let ended = |code, why: &str| Packet::Ended { code, why: why.into() };
        let first = Message {
            topic: "pompa/1".into(),
            number: Some(258),
            again: true,
            retained: true,
            payload: Some(b"{}".into()),
        };
        let second = Message { topic: "pompa/2".into(), payload: Some(b"on".into()), ..Message::default() };
        let expected = [
            Packet::Connected { resumed: true, keep_alive: Some(60) },
            ended(0x87, "no!"),
            Packet::Subscribed(vec![1, 0x87]),
            Packet::Yes,
            ended(0x8e, ""),
            ended(0, ""),
            ended(1, ""),
            Packet::Message(first),
            Packet::Message(second),
        ];
        assert_eq!(all(&said, 100).await, (Vec::from(expected), true));
        for cut in 1..said.len() {
            all(&said[..cut], 100).await;
        }
    }

    #[tokio::test]
    async fn a_long_message_is_passed_over_and_the_next_one_is_read() {
        for length in [101, HEAD + 200] {
            let mut said = message(0x32, "film", &[b"\x00\x07\x00".as_slice(), &vec![b'x'; length]].concat());
            said.extend(b"\xd0\x00");
            let long = Message { topic: "film".into(), number: Some(7), ..Message::default() };
            assert_eq!(all(&said, 100).await, (vec![Packet::Message(long), Packet::Yes], true), "{length}");
        }
    }

    #[test]
    fn odd_topics_and_properties_do_not_end_the_connection() {
        for (body, topic) in [
            (&b"\x00\x01\xe9\x00\x07\x00on"[..], "\u{fffd}"),
            (b"\x00\x01a\x00\x07\x02\x7f\x00on", "a"),
            (b"\x00\x01a\x00\x07\x02\x26\x00on", "a"),
        ] {
            let payload = Some(b"on".to_vec());
            let expected = Message { topic: topic.into(), number: Some(7), payload, ..Message::default() };
            assert_eq!(decode(0x32, body, 100), Some(Packet::Message(expected)), "{body:x?}");
        }
    }

    #[test]
    fn a_keep_alive_of_zero_is_none() {
        let expected = Packet::Connected { resumed: false, keep_alive: None };
        assert_eq!(decode(0x20, b"\x00\x00\x03\x13\x00\x00", 0), Some(expected));
    }

    proptest! {
        #[test]
        fn garbage_never_panics(first: u8, body: Vec<u8>) {
            decode(first, &body, 100);
            let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
            runtime.block_on(all(&body, 100));
        }
    }
}
