//! SNMP traps and informs of versions 1 and 2c, and signed traps of version 3.
//!
//! [`decode`] reads one datagram of a sender that is [`Trusted`]; the caller sends the answer that an inform
//! waits for, and gathers rows in [`TrapRows`]. Sources: RFC 1157, RFC 3412, RFC 3416, RFC 3584.

mod ber; // elements and values
mod users; // version 3: who signed, and when

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use crate::decoded::Micros;
use crate::json::{push_hex, push_text};
use crate::table::table;
use ber::{ADDRESS, INTEGER, OBJECT, OCTETS, SEQUENCE, TICKS, element, object, tagged, whole};
use users::Head;
pub use users::{Distrust, Signature, Trusted, User, UserError};

table! {
    /// One notification of a device.
    Trap, TrapRows, "traps" {
        /// When it came here: traps have no clock time of their own.
        time: Time,
        /// Address that sent it: a relay's, if there is one.
        sender: Address,
        /// Address of the device itself, if it says so.
        agent: Address,
        /// Version of SNMP: 1, 2 or 3.
        version: Integer,
        /// Whether the device waited for an answer.
        inform: Flag,
        /// What happened, by number: version 1's codes are translated as RFC 3584 says.
        trap: Text,
        /// Name of the common ones, such as linkDown.
        name: Text,
        /// Milliseconds since the device started.
        uptime: Integer,
        /// What the device tells of it, as JSON: {"1.3.6…": value}; octets that are no text as 0x….
        variables: Text,
    }
}

/// A notification as it came.
#[derive(Clone, Debug, PartialEq)]
pub struct Notification {
    /// For an inform: the datagram to send back to where it came from, once the row is durable.
    pub answer: Option<Vec<u8>>,
    version: i64,
    agent: Option<IpAddr>,
    trap: String,
    uptime: Option<i64>,
    variables: String,
}

/// Why a datagram gives no row.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TrapError {
    /// No SNMP, or cut off.
    #[error("the datagram is no message of SNMP")]
    Malformed,
    /// A question, which belongs to port 161.
    #[error("the datagram is a request and no trap; point the manager at the device, not at this site")]
    Request,
    /// Versions 1 and 2c prove themselves by a word, sent in plain.
    #[error("its community is not among those that are accepted")]
    Community,
    /// Version 3 does so by users with keys.
    #[error("the message of user `{user}`, engine {engine}, {why}")]
    Version3 {
        /// Name of the user.
        user: String,
        /// The device's own number, hexadecimal.
        engine: String,
        /// What is wrong with it.
        why: Distrust,
    },
}

/// 1.3.6.1.6.3.1.1.5, under which the common traps are numbered from 1.
const COMMON: &str = "1.3.6.1.6.3.1.1.5";
const NAMES: [&str; 6] =
    ["coldStart", "warmStart", "linkDown", "linkUp", "authenticationFailure", "egpNeighborLoss"];
const UPTIME: &str = "1.3.6.1.2.1.1.3.0";
const TRAP: &str = "1.3.6.1.6.3.1.1.4.1.0";
const TRAP_ADDRESS: &str = "1.3.6.1.6.3.18.1.3.0";
/// The flag of version 3 that says so.
const ENCRYPTED: u8 = 2;
/// Octets of an engine's id (RFC 3411, 5).
const ENGINE_MAX: usize = 32;
/// The number of the security model that has users; no other is in use.
const USERS: i128 = 3;

/// Reads one datagram, if whoever sent it is trusted.
pub fn decode(datagram: &[u8], trusted: &mut Trusted, arrived: Micros) -> Result<Notification, TrapError> {
    let mut after = datagram;
    let mut rest = tagged(&mut after, SEQUENCE).ok_or(TrapError::Malformed)?;
    let message = &datagram[..datagram.len() - after.len()];
    let version = tagged(&mut rest, INTEGER).and_then(|octets| whole(INTEGER, octets));
    match version {
        Some(3) => return version_3(message, rest, trusted, arrived),
        Some(0 | 1) => {}
        _ => return Err(TrapError::Malformed),
    }
    let community = tagged(&mut rest, OCTETS).ok_or(TrapError::Malformed)?;
    let place = message.len() - rest.len();
    let (kind, body) = element(&mut rest).ok_or(TrapError::Malformed)?;
    let mut found = match kind {
        0xa4 => version_1(body),
        0xa6 | 0xa7 => version_2(body),
        0xa0..=0xa8 => return Err(TrapError::Request),
        _ => None,
    }
    .ok_or(TrapError::Malformed)?;
    if !trusted.knows(community) {
        return Err(TrapError::Community);
    }
    if kind == 0xa6 {
        // The answer has the same id and variables, and no error: just its kind differs (RFC 3416, 4.2.7).
        let mut answer = message.to_vec();
        answer[place] = 0xa2;
        found.answer = Some(answer);
    }
    Ok(found)
}

fn version_1(mut rest: &[u8]) -> Option<Notification> {
    let enterprise = object(tagged(&mut rest, OBJECT)?)?;
    let agent: [u8; 4] = tagged(&mut rest, ADDRESS)?.try_into().ok()?;
    let mut number = |tag| tagged(&mut rest, tag).and_then(|octets| whole(tag, octets));
    let (generic, specific, ticks) = (number(INTEGER)?, number(INTEGER)?, number(TICKS)?);
    let trap = match generic {
        0..=5 => format!("{COMMON}.{}", generic + 1),
        _ => format!("{enterprise}.0.{specific}"),
    };
    let agent = Some(IpAddr::V4(Ipv4Addr::from(agent))).filter(|agent| !agent.is_unspecified());
    let mut found = variables(&mut rest)?;
    let uptime = i64::try_from(ticks * 10).ok();
    // A relay may have kept the device's own address beside the message.
    let agent = take_address(&mut found).or(agent);
    Some(Notification { answer: None, version: 1, agent, trap, uptime, variables: json(found) })
}

fn version_2(mut rest: &[u8]) -> Option<Notification> {
    for _id_status_index in 0..3 {
        tagged(&mut rest, INTEGER)?;
    }
    let mut found = variables(&mut rest)?;
    let text = |value: String| value.trim_matches('"').to_owned();
    let trap = found.remove(TRAP).map(text)?;
    let uptime = found.remove(UPTIME).and_then(|ticks| ticks.parse::<i64>().ok()?.checked_mul(10));
    let agent = take_address(&mut found);
    Some(Notification { answer: None, version: 2, agent, trap, uptime, variables: json(found) })
}

/// What `rest`, the end of `message`, holds after the version.
fn version_3(
    message: &[u8],
    rest: &[u8],
    trusted: &mut Trusted,
    arrived: Micros,
) -> Result<Notification, TrapError> {
    let (head, flags, mut rest) = head(message, rest).ok_or(TrapError::Malformed)?;
    let distrust = |why| {
        let user = crate::decoded::shown(&String::from_utf8_lossy(head.user));
        let mut engine = String::new();
        push_hex(&mut engine, head.engine);
        TrapError::Version3 { user, engine, why }
    };
    if head.engine.is_empty() {
        return Err(distrust(Distrust::Asks));
    }
    trusted.check(message, &head, arrived).map_err(distrust)?;
    if flags & ENCRYPTED > 0 {
        return Err(distrust(Distrust::Encrypted));
    }
    let mut read = || {
        let mut scoped = tagged(&mut rest, SEQUENCE)?;
        for _engine_context in 0..2 {
            tagged(&mut scoped, OCTETS)?;
        }
        element(&mut scoped)
    };
    match read().ok_or(TrapError::Malformed)? {
        (0xa7, body) => {
            let found = version_2(body).ok_or(TrapError::Malformed)?;
            Ok(Notification { version: 3, ..found })
        }
        (0xa0..=0xa8, _) => Err(distrust(Distrust::Asks)),
        _ => Err(TrapError::Malformed),
    }
}

/// Who sent a message of version 3, its flags, and what follows.
fn head<'a>(message: &[u8], mut rest: &'a [u8]) -> Option<(Head<'a>, u8, &'a [u8])> {
    let mut common = tagged(&mut rest, SEQUENCE)?;
    for _id_size in 0..2 {
        tagged(&mut common, INTEGER)?;
    }
    let &[flags] = tagged(&mut common, OCTETS)? else { return None };
    if whole(INTEGER, tagged(&mut common, INTEGER)?)? != USERS {
        return None;
    }
    let mut security = tagged(&mut rest, OCTETS)?;
    let end = message.len() - rest.len();
    let mut fields = tagged(&mut security, SEQUENCE)?;
    let end = end - security.len();
    let engine = tagged(&mut fields, OCTETS).filter(|engine| engine.len() <= ENGINE_MAX)?;
    let mut number = || whole(INTEGER, tagged(&mut fields, INTEGER)?);
    let (boots, time) = (u32::try_from(number()?).ok()?, i64::try_from(number()?).ok()?);
    let user = tagged(&mut fields, OCTETS)?;
    let signature = tagged(&mut fields, OCTETS)?;
    let place = end - fields.len() - signature.len();
    Some((Head { engine, boots, time, user, signature, place }, flags, rest))
}

fn take_address(variables: &mut BTreeMap<String, String>) -> Option<IpAddr> {
    variables.remove(TRAP_ADDRESS)?.trim_matches('"').parse().ok()
}

/// Names and values, these as JSON.
fn variables(rest: &mut &[u8]) -> Option<BTreeMap<String, String>> {
    let mut list = tagged(rest, SEQUENCE)?;
    let mut found = BTreeMap::new();
    while !list.is_empty() {
        let mut pair = tagged(&mut list, SEQUENCE)?;
        let name = object(tagged(&mut pair, OBJECT)?)?;
        let (tag, octets) = element(&mut pair)?;
        let mut value = String::new();
        ber::push_value(&mut value, tag, octets)?;
        found.insert(name, value);
    }
    Some(found)
}

fn json(variables: BTreeMap<String, String>) -> String {
    let mut out = String::from("{");
    for (name, value) in variables {
        if out.len() > 1 {
            out.push(',');
        }
        push_text(&mut out, &name);
        out.push(':');
        out.push_str(&value);
    }
    out.push('}');
    out
}

impl Notification {
    /// The row for [`TrapRows`].
    pub fn row(&self, sender: IpAddr, arrived: Micros) -> Trap<'_> {
        let common =
            self.trap.strip_prefix(COMMON).and_then(|rest| rest.strip_prefix('.')?.parse::<usize>().ok());
        Trap {
            time: Some(arrived),
            sender: Some(sender),
            agent: self.agent,
            version: Some(self.version),
            inform: Some(self.answer.is_some()),
            trap: Some(&self.trap),
            name: common.and_then(|number| NAMES.get(number.checked_sub(1)?)).copied(),
            uptime: self.uptime,
            variables: Some(&self.variables),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use proptest::prelude::*;

    use super::*;

    /// What Net-SNMP 5.9.3 sends: `snmptrap -v 1 … .318 10.1.2.3 6 5 4711 … s "UPS: On battery"`.
    const ONE: &str = "304802010004067075626c6963a43b06072b06010401823e40040a010203020106020105430212673020301e060b2b06010401823e02030300040f5550533a204f6e2062617474657279";
    /// `-v 1 … 10.1.2.3 2 0 99 …ifIndex.7 i 7`: linkDown.
    const ONE_DOWN: &str = "303902010004067075626c6963a42c06082b0601040103010140040a0102030201020201004301633011300f060a2b060102010202010107020107";
    /// `-v 2c … linkDown` with a variable of every type.
    const TWO: &str = "3081dd02010104067075626c6963a781cf02044d83d0960201000201003081c0300e06082b06010201010300430212673017060a2b06010603010104010006092b0601060301010503300f060a2b0601020102020101070201f93012060a2b0601020102020106070404001a2bff301006072b060104010901410500ffffffff300f06072b06010401090240040a090807301506072b060104010903060a2b060104018fffffff7f300c06072b060104010904430108301206072b06010401090544079f78043fc00000301406072b060104010906460900ffffffffffffffff";
    /// `snmpinform … coldStart`.
    const INFORM: &str = "304402010104067075626c6963a63702046eed94bc0201000201003029300e06082b06010201010300430212673017060a2b06010603010104010006092b0601060301010501";
    /// `snmptrap -v 3 -e 0x8000000001020304 -l authNoPriv -u noc -a SHA-256 -A rahasia-noc … linkDown`.
    const THREE: &str = "3081ae0201033011020420df2856020300ffe304010102010304353033040880000000010203040201010203144c4104036e6f630418a30dab787d42b804051784be25d07b51eb673a6166ff6cce0400305f041180001f8880a1d629036bae2a6b000000000400a74802042e569ab5020100020100303a300e06082b06010201010300430212673017060a2b06010603010104010006092b0601060301010503300f060a2b060102010202010107020107";

    fn trusted() -> Trusted {
        // A key is the hash of a megabyte.
        static NOC: LazyLock<User> =
            LazyLock::new(|| User::new("noc", Signature::Sha256, b"rahasia-noc").expect("a long password"));
        Trusted::new(vec!["public".to_owned()], vec![NOC.clone()])
    }

    fn read(datagram: &[u8]) -> Result<Notification, TrapError> {
        decode(datagram, &mut trusted(), Micros(5))
    }

    fn octets(hex: &str) -> Vec<u8> {
        let digits: Vec<u32> = hex.chars().filter_map(|digit| digit.to_digit(16)).collect();
        digits.chunks(2).map(|pair| (pair[0] << 4 | pair[1]) as u8).collect()
    }

    fn check(hex: &str, version: i64, trap: &str, name: Option<&str>, uptime: i64, variables: &str) {
        let datagram = octets(hex);
        let found = read(&datagram).expect("a trap");
        let sender = IpAddr::V4(Ipv4Addr::LOCALHOST);
        let row = found.row(sender, Micros(5));
        let agent = (version == 1).then(|| "10.1.2.3".parse().expect("an address"));
        let inform = Some(hex == INFORM);
        let expected = Trap {
            time: Some(Micros(5)),
            sender: Some(sender),
            agent,
            version: Some(version),
            inform,
            trap: Some(trap),
            name,
            uptime: Some(uptime),
            variables: Some(variables),
        };
        assert_eq!(row, expected);
    }

    #[test]
    fn traps_of_net_snmp_are_understood() {
        check(
            ONE,
            1,
            "1.3.6.1.4.1.318.0.5",
            None,
            47_110,
            r#"{"1.3.6.1.4.1.318.2.3.3.0":"UPS: On battery"}"#,
        );
        check(ONE_DOWN, 1, "1.3.6.1.6.3.1.1.5.3", Some("linkDown"), 990, r#"{"1.3.6.1.2.1.2.2.1.1.7":7}"#);
        let every = r#"{"1.3.6.1.2.1.2.2.1.1.7":-7,"1.3.6.1.2.1.2.2.1.6.7":"0x001a2bff","1.3.6.1.4.1.9.1":4294967295,"1.3.6.1.4.1.9.2":"10.9.8.7","1.3.6.1.4.1.9.3":"1.3.6.1.4.1.4294967295","1.3.6.1.4.1.9.4":8,"1.3.6.1.4.1.9.5":1.5,"1.3.6.1.4.1.9.6":18446744073709551615}"#;
        check(TWO, 2, "1.3.6.1.6.3.1.1.5.3", Some("linkDown"), 47_110, every);
        check(INFORM, 2, "1.3.6.1.6.3.1.1.5.1", Some("coldStart"), 47_110, "{}");
        check(THREE, 3, "1.3.6.1.6.3.1.1.5.3", Some("linkDown"), 47_110, r#"{"1.3.6.1.2.1.2.2.1.1.7":7}"#);
    }

    #[test]
    fn an_inform_gets_its_own_octets_back_as_an_answer() {
        let mut datagram = octets(INFORM);
        datagram.extend([0; 3]);
        let answer = read(&datagram).expect("an inform").answer.expect("an answer");
        let place = INFORM.find("a6").expect("the kind") / 2;
        datagram[place] = 0xa2;
        assert_eq!(answer, datagram[..datagram.len() - 3]);
        assert_eq!(read(&answer), Err(TrapError::Request));
    }

    #[test]
    fn who_is_not_trusted_is_refused() {
        let mut nobody = Trusted::new(vec!["publi".to_owned()], Vec::new());
        let mut refused = |hex| decode(&octets(hex), &mut nobody, Micros(5)).expect_err("a stranger");
        assert_eq!(refused(TWO), TrapError::Community);
        let (user, engine) = ("noc".to_owned(), "8000000001020304".to_owned());
        assert_eq!(refused(THREE), TrapError::Version3 { user, engine, why: Distrust::Stranger });
    }

    proptest! {
        #[test]
        fn garbage_and_truncations_never_panic(garbage: Vec<u8>, cut in 0..250_usize, at in 0..200_usize, octet: u8) {
            let _ = read(&garbage);
            for hex in [ONE, TWO, INFORM, THREE] {
                let mut datagram = octets(hex);
                prop_assert!(read(&datagram[..cut.min(datagram.len() - 1)]).is_err());
                let at = at % datagram.len();
                datagram[at] = octet;
                let _ = read(&datagram);
            }
        }
    }
}
