//! Versioned encoding: one byte of version, then postcard. A field is never added to an
//! existing version; a changed row gets a new version byte and a reader for the old one.

use bytes::Bytes;
use postcard::{DecodeError, DeserializerError};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{Error, Result};

/// Something that is stored or sent: its name for errors and the version that is written.
pub trait Versioned: Serialize + DeserializeOwned {
    /// For error messages.
    const WHAT: &'static str;
    /// The newest version that this code writes.
    const VERSION: u8 = 1;

    /// The version that this value is written in: an earlier one, while it holds nothing that older releases lack.
    fn version(&self) -> u8 {
        Self::VERSION
    }

    /// Reads the body of an earlier version, all of it ([`whole`]); `None`: it is not known (any more).
    fn older(_version: u8, _body: &[u8]) -> Option<std::result::Result<Self, String>> {
        None
    }
}

/// Bytes that `value` takes as a part of a row or command; 0 if it refuses to be encoded.
pub fn encoded_len(value: &impl Serialize) -> usize {
    postcard::serialized_size(value).unwrap_or(0)
}

/// Encodes `value` in [its version](Versioned::version).
pub fn encode<T: Versioned>(value: &T) -> Bytes {
    // Measured first: a vector that grows is copied again and again. It is room alone, and may be wrong.
    let mut out = Vec::with_capacity(1 + encoded_len(value));
    out.push(value.version());
    // postcard fails only where a type refuses to serialize: none of ours does.
    postcard::to_extend(value, &mut out).expect("rows and commands always serialize into a vector");
    out.into()
}

/// Decodes what [`encode`] wrote. Trailing bytes are an error: they would be lost silently.
pub fn decode<T: Versioned>(bytes: &[u8]) -> Result<T> {
    let fail = |why: String| Error::Decode { what: T::WHAT, why };
    let (version, body) = bytes.split_first().ok_or_else(|| fail("it is empty".into()))?;
    if *version != T::VERSION {
        let unknown = || format!("version {version} is unknown, this binary writes version {}", T::VERSION);
        return T::older(*version, body).ok_or_else(|| fail(unknown()))?.map_err(fail);
    }
    whole(body).map_err(fail)
}

/// Decodes `body` to its last byte.
pub fn whole<T: DeserializeOwned>(body: &[u8]) -> std::result::Result<T, String> {
    let (value, rest) = postcard::take_from_bytes(body).map_err(|e| match e {
        // postcard names its errors and does not word them.
        DeserializerError::Decode(DecodeError::Pop(_)) => "it ends too early".to_owned(),
        DeserializerError::Custom(_) => "it holds a value that this binary does not know".to_owned(),
        other => format!("it is malformed ({other})"),
    })?;
    if rest.is_empty() { Ok(value) } else { Err(format!("{} bytes are left over", rest.len())) }
}
