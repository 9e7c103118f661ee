//! The records of RocksDB's list of tables, held against their checksums before RocksDB reads them.
//!
//! It trusts a record's length and type before its checksum (11.8, `db/log_reader.cc`). A length that has grown beyond
//! the file's end looks like an append cut off by a crash: it opens an older state and removes the newer tables. A type
//! of 5 makes it loop for ever. The framing is that of its wiki's "Write Ahead Log File Format".

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use crc_fast::{CrcAlgorithm, Digest, crc32_iscsi};

use super::verify::is_lost;

/// Names the list in use. A store that is new has none.
pub(super) const CURRENT: &str = "CURRENT";
/// No record reaches over the end of a block.
const BLOCK: u64 = 32 << 10;
/// What RocksDB adds to a checksum that it stores (`util/crc32c.h`).
const MASK: u32 = 0xa282_ead8;

/// How a sound list ends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// At a start: in half a record, or in zeros where the file's length has outlasted a power cut that its bytes have not.
    MayBeTorn,
    /// In an open store, which has begun a list of its own; but for the moment of an append.
    Whole,
}

/// Checks the list of the store in `dir`. Errors: damage is `InvalidData`.
pub(super) fn check(dir: &Path, end: End) -> io::Result<()> {
    read(dir, end).map_err(|e| match e.to_string() {
        why if is_lost(&why) => damaged(&format!("{CURRENT}, or the file that it names: {why}")),
        _ => e,
    })
}

fn damaged(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the list of tables is damaged: {why}"))
}

fn read(dir: &Path, end: End) -> io::Result<()> {
    let current = fs::read(dir.join(CURRENT))?;
    let name = str::from_utf8(&current).ok().and_then(|line| line.strip_suffix('\n'));
    let name = name.filter(|name| name.strip_prefix("MANIFEST-").is_some_and(|n| n.parse::<u64>().is_ok()));
    let name = name.ok_or_else(|| damaged(&format!("{CURRENT} names none")))?;
    let file = File::open(dir.join(name))?;
    let (mut block, mut at) = (Vec::new(), 0);
    loop {
        block.clear();
        let len = (&file).take(BLOCK).read_to_end(&mut block)? as u64;
        if at + len == 0 && end == End::Whole || !is_sound(&block, len < BLOCK, end) {
            return Err(damaged(&format!("{name}, in the block at byte {at}")));
        }
        if len < BLOCK {
            return Ok(());
        }
        at += len;
    }
}

/// A record is a checksum, a length, and what the checksum covers: a type and so many bytes.
fn is_sound(mut block: &[u8], is_last: bool, end: End) -> bool {
    // Up to six zeros fill up a block.
    while let [c0, c1, c2, c3, l0, l1, rest @ ..] = block
        && !rest.is_empty()
        && (end == End::Whole || block.iter().any(|byte| *byte != 0))
    {
        let crc = u32::from_le_bytes([*c0, *c1, *c2, *c3]).wrapping_sub(MASK).rotate_left(15);
        match rest.split_at_checked(1 + usize::from(u16::from_le_bytes([*l0, *l1]))) {
            Some((covered, next)) if crc32_iscsi(covered) == crc => block = next,
            Some(_) => return false,
            None => return is_last && end == End::MayBeTorn && !ends_within(rest, crc),
        }
    }
    !is_last || end == End::MayBeTorn || block.is_empty()
}

/// Whether a record with this checksum is all there, whatever its length says.
fn ends_within(bytes: &[u8], crc: u32) -> bool {
    let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
    bytes.chunks(1).any(|byte| {
        digest.update(byte);
        digest.finalize() == u64::from(crc)
    })
}
