//! Who sent a message of SNMP 3, and whether it is new: users, their keys and the clocks of their devices.
//!
//! A trap is signed by the device itself: its key is the user's password, tied to the device's engine. Sources: RFC 3414
//! (keys, clocks), RFC 7860 (SHA-2). Not here: encryption; and informs, which are signed by a key of the receiver.

use std::collections::HashMap;
use std::fmt;
use std::str::FromStr;

use ring::{digest, hmac};
use subtle::ConstantTimeEq;

use crate::decoded::Micros;

/// So much of the password, over and over, makes a key (RFC 3414, A.2).
const STRETCHED: usize = 1 << 20;
/// A message may be so much older than the newest of its device, seconds (RFC 3414, 3.2).
const WINDOW: i64 = 150;
/// A device that has started so often cannot count on: its engine needs a new id.
const BOOTS_MAX: u32 = i32::MAX as u32;

/// Devices whose clocks are remembered.
const DEVICES_MAX: usize = 1 << 16;

/// How a user signs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signature {
    /// HMAC-SHA-96, what older devices have.
    Sha1,
    /// HMAC-192-SHA-256.
    Sha256,
    /// HMAC-256-SHA-384.
    Sha384,
    /// HMAC-384-SHA-512.
    Sha512,
}

impl FromStr for Signature {
    type Err = UserError;

    fn from_str(name: &str) -> Result<Signature, UserError> {
        Ok(match name {
            "sha1" => Signature::Sha1,
            "sha256" => Signature::Sha256,
            "sha384" => Signature::Sha384,
            "sha512" => Signature::Sha512,
            _ => return Err(UserError::Signature),
        })
    }
}

impl Signature {
    /// The hash, the HMAC, and how many octets of it are sent.
    fn parts(self) -> (&'static digest::Algorithm, hmac::Algorithm, usize) {
        match self {
            Signature::Sha1 => (&digest::SHA1_FOR_LEGACY_USE_ONLY, hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, 12),
            Signature::Sha256 => (&digest::SHA256, hmac::HMAC_SHA256, 24),
            Signature::Sha384 => (&digest::SHA384, hmac::HMAC_SHA384, 32),
            Signature::Sha512 => (&digest::SHA512, hmac::HMAC_SHA512, 48),
        }
    }
}

/// Why a user cannot be had.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UserError {
    /// An unknown word.
    #[error("signatures are by sha1, sha256, sha384 or sha512")]
    Signature,
    /// RFC 3414, 11.2.
    #[error("its password is shorter than 8 characters")]
    Short,
}

/// One whose devices may send.
#[derive(Clone)]
pub struct User {
    name: String,
    signature: Signature,
    key: digest::Digest,
}

impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("User").field("name", &self.name).finish_non_exhaustive()
    }
}

impl User {
    /// Errors: the password is too short.
    pub fn new(name: &str, signature: Signature, password: &[u8]) -> Result<User, UserError> {
        if password.len() < 8 {
            return Err(UserError::Short);
        }
        let mut hash = digest::Context::new(signature.parts().0);
        let whole = STRETCHED / password.len();
        for _ in 0..whole {
            hash.update(password);
        }
        hash.update(&password[..STRETCHED - whole * password.len()]);
        Ok(User { name: name.to_owned(), signature, key: hash.finish() })
    }

    /// Whether the signature in `message`, which begins at `place`, is by this user's password.
    fn signed(&self, engine: &[u8], message: &[u8], place: usize, signature: &[u8]) -> bool {
        let (hash, hmac, length) = self.signature.parts();
        let mut local = digest::Context::new(hash);
        for piece in [self.key.as_ref(), engine, self.key.as_ref()] {
            local.update(piece);
        }
        let mut expected = hmac::Context::with_key(&hmac::Key::new(hmac, local.finish().as_ref()));
        let Some((before, after)) = message.split_at_checked(place) else { return false };
        // Signed was the message with zeros in the signature's place.
        expected.update(before);
        expected.update(&[0; 48][..length]);
        expected.update(after.get(length..).unwrap_or_default());
        signature.ct_eq(&expected.sign().as_ref()[..length]).into()
    }
}

/// The newest that a device has said of its clock.
#[derive(Clone, Copy, Debug)]
struct Clock {
    boots: u32,
    /// Seconds since it started.
    time: i64,
    heard: Micros,
}

/// Whose notifications are taken.
#[derive(Clone, Debug, Default)]
pub struct Trusted {
    /// Of versions 1 and 2c.
    communities: Vec<String>,
    users: Vec<User>,
    /// By user and engine: a user may sign for any engine, and would set the clocks of others' devices. Only who has a
    /// key gets in here.
    clocks: HashMap<(Vec<u8>, Vec<u8>), Clock>,
}

/// The head of a message of version 3.
#[derive(Debug)]
pub(super) struct Head<'a> {
    pub(super) engine: &'a [u8],
    pub(super) boots: u32,
    pub(super) time: i64,
    pub(super) user: &'a [u8],
    pub(super) signature: &'a [u8],
    /// Where the signature begins in the message.
    pub(super) place: usize,
}

/// Why a message of version 3 is not believed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Distrust {
    /// Nobody has told this site of the user.
    #[error("whose user is not known here")]
    Stranger,
    /// No signature, a wrong one, or one of another kind.
    #[error("is not signed by the password and the hash that are known here")]
    Unsigned,
    /// It came before, or its device has forgotten how often it started.
    #[error(
        "is older than what the device said before: somebody repeats it, or the device lost its count of starts and needs a new engine id"
    )]
    Old,
    /// Privacy.
    #[error("is encrypted, which is not read here; let the device sign without encrypting (authNoPriv)")]
    Encrypted,
    /// An inform, or the question that goes before one.
    #[error("wants an answer, which only versions 1 and 2c get here; let the device send traps")]
    Asks,
}

impl Trusted {
    /// Devices that show one of these communities, or sign as one of these users.
    pub fn new(communities: Vec<String>, users: Vec<User>) -> Trusted {
        Trusted { communities, users, clocks: HashMap::new() }
    }

    pub(super) fn knows(&self, community: &[u8]) -> bool {
        self.communities.iter().any(|known| known.as_bytes().ct_eq(community).into())
    }

    /// Whether `message` is by who it says, and no repetition of an older one.
    pub(super) fn check(&mut self, message: &[u8], head: &Head<'_>, arrived: Micros) -> Result<(), Distrust> {
        let user = self.users.iter().find(|user| user.name.as_bytes() == head.user);
        if !user.ok_or(Distrust::Stranger)?.signed(head.engine, message, head.place, head.signature) {
            return Err(Distrust::Unsigned);
        }
        let now = Clock { boots: head.boots, time: head.time, heard: arrived };
        let device = (head.user.to_vec(), head.engine.to_vec());
        let Some(newest) = self.clocks.get_mut(&device) else {
            if self.clocks.len() >= DEVICES_MAX {
                let silent = self.clocks.iter().min_by_key(|(_, clock)| clock.heard);
                let silent = silent.map(|(device, _)| device.clone()).unwrap_or_default();
                self.clocks.remove(&silent);
            }
            self.clocks.insert(device, now);
            return Ok(());
        };
        let since = arrived.0.saturating_sub(newest.heard.0) / 1_000_000;
        let is_old = now.boots < newest.boots
            || now.boots == newest.boots
                && now.time.saturating_add(WINDOW) < newest.time.saturating_add(since);
        if is_old || newest.boots >= BOOTS_MAX {
            return Err(Distrust::Old);
        }
        if (now.boots, now.time) > (newest.boots, newest.time) {
            *newest = now;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::{TrapError, decode};
    use super::*;

    /// What Net-SNMP 5.9.3 sends: `snmptrap -v 3 -e 0x8000000001020304 -l authNoPriv -u noc -a … -A rahasia-noc`.
    const SIGNED: [(Signature, &str); 4] = [
        (
            Signature::Sha1,
            "3081a20201033011020416972d53020300ffe304010102010304293027040880000000010203040201010203144fa204036e6f63040c82967d3fd325c2c27075d80e0400305f041180001f8880a1d629036bae2a6b000000000400a74802047a623681020100020100303a300e06082b06010201010300430212673017060a2b06010603010104010006092b0601060301010503300f060a2b060102010202010107020107",
        ),
        (
            Signature::Sha256,
            "3081ae020103301102042303a7f6020300ffe304010102010304353033040880000000010203040201010203144fa604036e6f6304187ccf4f846d2c518e195e86f25f6df00a364c35ff3411d6c50400305f041180001f8880a1d629036bae2a6b000000000400a74802042463e98a020100020100303a300e06082b06010201010300430212673017060a2b06010603010104010006092b0601060301010503300f060a2b060102010202010107020107",
        ),
        (
            Signature::Sha384,
            "3081b602010330110204156bb474020300ffe3040101020103043d303b040880000000010203040201010203144fa904036e6f630420979eac0732dfe4e1db57300972103092b42b08ae471d7f44a618f3e2035d2c040400305f041180001f8880a1d629036bae2a6b000000000400a74802045191c58a020100020100303a300e06082b06010201010300430212673017060a2b06010603010104010006092b0601060301010503300f060a2b060102010202010107020107",
        ),
        (
            Signature::Sha512,
            "3081c6020103301102044b5211bc020300ffe3040101020103044d304b040880000000010203040201010203144fac04036e6f630430963e2fa30d3e90220536a442c2c5432e07dce653d73524ca4f1e8b79dbcc3f0baae78191a5f41b074792cb217a5bf2f30400305f041180001f8880a1d629036bae2a6b000000000400a74802044e2b2f56020100020100303a300e06082b06010201010300430212673017060a2b06010603010104010006092b0601060301010503300f060a2b060102010202010107020107",
        ),
    ];
    /// The second with `-l authPriv -x AES`.
    const ENCRYPTED: &str = "3081b80201033011020416840494020300ffe3040103020103043d303b040880000000010203040201010203144fae04036e6f630418fb7587a3cca4546024b934f7dedf8d061bcbaeaa00d1899b040855ecef2f709bae670461890681fad8c1d8409f2cdd51d66d7dbdece054e8e313e47fe480b5039a1d7ffd5f1b6c6fc3ad68aeb9671ef5e248d3fd1c9352bda9bd263cc173c8efab72356888b835e370db1221afff1b6fce3bb8c199ac0b241b8f3082854417b1602c31819d";
    /// The question that `snmpinform -v 3` asks first.
    const QUESTION: &str = "304f020103301102047bfb56cc020300ffe30401040201030410300e04000201000201000400040004003025041180001f8880a1d629036bae2a6b000000000400a00e02043bdc1d620201000201003000";

    fn octets(hex: &str) -> Vec<u8> {
        let digits: Vec<u32> = hex.chars().filter_map(|digit| digit.to_digit(16)).collect();
        digits.chunks(2).map(|pair| (pair[0] << 4 | pair[1]) as u8).collect()
    }

    fn trusted(signature: Signature, password: &[u8]) -> Trusted {
        Trusted::new(Vec::new(), vec![User::new("noc", signature, password).expect("a long password")])
    }

    fn refused(trusted: &mut Trusted, datagram: &[u8], arrived: Micros) -> Option<Distrust> {
        match decode(datagram, trusted, arrived) {
            Ok(_) => None,
            Err(TrapError::Version3 { why, .. }) => Some(why),
            Err(e) => panic!("{e}"),
        }
    }

    #[test]
    fn who_knows_the_password_is_believed_and_nobody_else() {
        for (signature, hex) in SIGNED {
            let mut datagram = octets(hex);
            assert_eq!(
                refused(&mut trusted(signature, b"rahasia-noc"), &datagram, Micros(0)),
                None,
                "{signature:?}"
            );
            let unsigned = Some(Distrust::Unsigned);
            assert_eq!(refused(&mut trusted(signature, b"rahasia-ncc"), &datagram, Micros(0)), unsigned);
            // The last octet is a value.
            *datagram.last_mut().expect("octets") ^= 1;
            assert_eq!(refused(&mut trusted(signature, b"rahasia-noc"), &datagram, Micros(0)), unsigned);
        }
        let mut other = trusted(Signature::Sha512, b"rahasia-noc");
        assert_eq!(refused(&mut other, &octets(SIGNED[1].1), Micros(0)), Some(Distrust::Unsigned));
    }

    #[test]
    fn what_is_encrypted_or_wants_an_answer_is_refused_and_says_why() {
        let mut trusted = trusted(Signature::Sha256, b"rahasia-noc");
        assert_eq!(refused(&mut trusted, &octets(ENCRYPTED), Micros(0)), Some(Distrust::Encrypted));
        assert_eq!(refused(&mut trusted, &octets(QUESTION), Micros(0)), Some(Distrust::Asks));
    }

    #[test]
    fn an_old_message_is_a_repetition() {
        let mut trusted = trusted(Signature::Sha256, b"rahasia-noc");
        let datagram = octets(SIGNED[1].1);
        for (second, expected) in [(0, None), (150, None), (151, Some(Distrust::Old))] {
            assert_eq!(refused(&mut trusted, &datagram, Micros(second * 1_000_000)), expected, "{second}");
        }
        let clock = trusted.clocks.values_mut().next().expect("a device");
        (clock.boots, clock.time) = (clock.boots + 1, 0);
        assert_eq!(
            refused(&mut trusted, &datagram, Micros(0)),
            Some(Distrust::Old),
            "it has started again since"
        );
    }

    #[test]
    fn a_user_cannot_silence_the_device_of_another() {
        let mut trusted = trusted(Signature::Sha256, b"rahasia-noc");
        let eve = User::new("eve", Signature::Sha256, b"rahasia-eve").expect("a long password");
        let (engine, message) = (octets("8000000001020304"), [0; 24]);
        let key =
            digest::digest(&digest::SHA256, &[eve.key.as_ref(), &engine[..], eve.key.as_ref()].concat());
        let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key.as_ref()), &message);
        let signature = &signature.as_ref()[..24];
        trusted.users.push(eve);
        let head = Head { engine: &engine, boots: BOOTS_MAX, time: 0, user: b"eve", signature, place: 0 };
        assert_eq!(trusted.check(&message, &head, Micros(0)), Ok(()));
        assert_eq!(refused(&mut trusted, &octets(SIGNED[1].1), Micros(0)), None);
    }

    #[test]
    fn keys_are_those_of_the_rfc() {
        // RFC 3414, A.3.2.
        let user = User::new("", Signature::Sha1, b"maplesyrup").expect("a long password");
        assert_eq!(user.key.as_ref(), octets("9fb5cc0381497b3793528939ff788d5d79145211"));
        assert_eq!(User::new("", Signature::Sha1, b"maples").err(), Some(UserError::Short));
    }
}
