//! One table's file, held against its checksums from the first byte to the last.
//!
//! RocksDB reads only tables that its store lists, and its Rust binding lacks the reader of single ones. What is known
//! here is the form that `settings` pins. Source: RocksDB 11.8, `table/format.cc` and `table/block_based/block_builder.cc`.

use std::fs::File;
use std::io;
use std::ops::Range;

use twox_hash::XxHash3_64;

use crate::real::disk::Direct;

/// The `format_version` of tables.
pub(super) const FORMAT: i32 = 7;
/// The end of a table: kind of checksum, a magic number, three numbers of four bytes, zeros, version, a magic number.
const FOOTER: u64 = 53;
/// Behind each block: how it is compressed, and its checksum.
const TRAILER: u64 = 5;
/// What mixes a block's last byte into its checksum.
const PRIME: u32 = 0x6b90_83d9;
/// The four upper bits of a block's count of restarts are flags.
const RESTARTS: u32 = (1 << 28) - 1;
/// Bytes that are read at once, unless one block has more.
const STRETCH: u64 = 1 << 20;
/// Calls that a table takes at most: each reads its index anew.
const CALLS_MAX: u64 = 16;

/// Reads about `budget` bytes of a finished table from the device, `from` its beginning or where a call has left off.
/// Returns where to go on, unless that was its end.
///
/// Errors: damage is `InvalidData`; the device's own.
pub(super) fn check(file: &File, direct: &Direct, from: u64, budget: u64) -> io::Result<Option<u64>> {
    let mut table = Table { file, direct, context: 0 };
    let end = file.metadata()?.len().checked_sub(FOOTER).ok_or_else(|| damaged("it has no footer", 0))?;
    let mut blocks = table.blocks(end)?;
    blocks.sort_unstable_by_key(|block| block.start);
    let (mut at, mut left) = (from, &blocks[blocks.partition_point(|block| block.start < from)..]);
    while let Some(first) = left.first() {
        if at - from >= budget.max(end.div_ceil(CALLS_MAX)) {
            return Ok(Some(at));
        }
        let fit = left.partition_point(|block| block.end.saturating_sub(first.start) <= STRETCH);
        let (stretch, rest) = left.split_at(fit.max(1));
        let bytes = table.read(at..stretch.last().unwrap_or(first).end)?;
        let mut bytes = &bytes[..];
        for block in stretch {
            let found = bytes.split_off(..length(block)).filter(|_| block.start == at);
            table.hold(found.ok_or_else(|| damaged("no block begins", at))?, at)?;
            at = block.end;
        }
        left = rest;
    }
    if at == end { Ok(None) } else { Err(damaged("no block begins", at)) }
}

fn damaged(why: &str, at: u64) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{why} at byte {at}"))
}

fn unreadable(list: &Range<u64>) -> io::Error {
    damaged("a list of blocks does not decode", list.start)
}

fn length(bytes: &Range<u64>) -> usize {
    usize::try_from(bytes.end.saturating_sub(bytes.start)).unwrap_or(usize::MAX)
}

struct Table<'a> {
    file: &'a File,
    direct: &'a Direct,
    /// Drawn for the file, and part of each checksum in it.
    context: u32,
}

impl Table<'_> {
    /// Where all blocks are, each with its trailer, by the footer at `end`.
    fn blocks(&mut self, end: u64) -> io::Result<Vec<Range<u64>>> {
        let mut footer = self.read(end..end + FOOTER)?;
        let field = |at: usize| u32::from_le_bytes(std::array::from_fn(|i| footer[at + i]));
        let (stored, context, names_len) = (field(5), field(9), field(13));
        self.context = context;
        footer[5..9].fill(0);
        if self.checksum(&footer, end) != stored {
            return Err(damaged("the footer fails its checksum", end));
        }
        let names = end.saturating_sub(u64::from(names_len) + TRAILER)..end;
        let mut blocks = vec![names.clone()];
        let named = self.block(&names)?;
        for (name, block) in entries(&named, Values::Counted).ok_or_else(|| unreadable(&names))? {
            if name == b"rocksdb.index" {
                let listed = self.listed_in(&block)?;
                // Rows begin the file: an index that lists other blocks is in partitions, as all are since decision 0038.
                if listed.first().is_some_and(|first| first.start > 0) {
                    for partition in &listed {
                        blocks.extend(self.listed_in(partition)?);
                    }
                }
                blocks.extend(listed);
            } else if name.starts_with(b"partitionedfilter.") {
                blocks.extend(self.listed_in(&block)?);
            }
            blocks.push(block);
        }
        Ok(blocks)
    }

    /// The blocks that an index names.
    fn listed_in(&self, index: &Range<u64>) -> io::Result<Vec<Range<u64>>> {
        let block = self.block(index)?;
        let named = entries(&block, Values::Bare).ok_or_else(|| unreadable(index))?;
        Ok(named.into_iter().map(|(_, block)| block).collect())
    }

    /// All of `bytes`; a length is not believed beyond the file's.
    fn read(&self, bytes: Range<u64>) -> io::Result<Vec<u8>> {
        let read = self.direct.read_copied(self.file, bytes.start, length(&bytes))?;
        if read.len() == length(&bytes) { Ok(read) } else { Err(damaged("it is cut off", bytes.start)) }
    }

    /// A sound block without its trailer.
    fn block(&self, place: &Range<u64>) -> io::Result<Vec<u8>> {
        let mut block = self.read(place.clone())?;
        self.hold(&block, place.start)?;
        block.truncate(block.len().saturating_sub(TRAILER as usize));
        Ok(block)
    }

    fn hold(&self, block: &[u8], at: u64) -> io::Result<()> {
        match block.split_last_chunk() {
            Some((covered, stored)) if self.checksum(covered, at) == u32::from_le_bytes(*stored) => Ok(()),
            _ => Err(damaged("a block fails its checksum", at)),
        }
    }

    /// Of bytes that stand at `at`.
    fn checksum(&self, bytes: &[u8], at: u64) -> u32 {
        let halves = |n: u64| (n as u32, (n >> 32) as u32);
        let own = bytes.split_last().map_or(0, |(last, before)| {
            halves(XxHash3_64::oneshot(before)).0 ^ u32::from(*last).wrapping_mul(PRIME)
        });
        let (low, high) = halves(at);
        own.wrapping_add(self.context ^ low.wrapping_add(high))
    }
}

/// Whether the entries of a block say how long their values are. Those of the index do not.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Values {
    Counted,
    Bare,
}

/// The keys in a list of blocks, and the blocks that they name. No key shares its beginning with the one before it.
fn entries(block: &[u8], values: Values) -> Option<Vec<(&[u8], Range<u64>)>> {
    let (rest, count) = block.split_last_chunk()?;
    let restarts = usize::try_from(u32::from_le_bytes(*count) & RESTARTS).ok()?.checked_mul(4)?;
    let mut rest = rest.get(..rest.len().checked_sub(restarts)?)?;
    let mut found = Vec::new();
    while !rest.is_empty() {
        varint(&mut rest).filter(|shared| *shared == 0)?;
        let key_len = usize::try_from(varint(&mut rest)?).ok()?;
        if values == Values::Counted {
            varint(&mut rest)?;
        }
        let key = rest.split_off(..key_len)?;
        let (start, len) = (varint(&mut rest)?, varint(&mut rest)?);
        found.push((key, start..start.checked_add(len)?.checked_add(TRAILER)?));
    }
    Some(found)
}

/// Seven bits a byte, the lowest first.
fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = bytes.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(number);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;
    use std::path::Path;

    use proptest::prelude::*;

    use super::*;
    use crate::real::rocks::{RocksKv, RocksOptions};
    use crate::{Batch, Kv, Op};

    /// The one table of a closed store that was given `ops`.
    async fn table(dir: &Path, ops: Vec<Op>) -> File {
        let store = RocksKv::open(dir, &RocksOptions::default()).expect("opens");
        store.write(Batch { ops }).await.expect("writes");
        store.flush().await.expect("flushes");
        drop(store);
        only_table(dir)
    }

    fn only_table(dir: &Path) -> File {
        let mut files = std::fs::read_dir(dir).expect("lists").map(|entry| entry.expect("lists").path());
        let path = files.find(|path| path.extension().is_some_and(|e| e == "sst")).expect("there is a table");
        File::options().read(true).write(true).open(path).expect("opens")
    }

    /// Checks all of a table in the smallest pieces. Returns how many they were.
    fn check(file: &File, direct: &Direct) -> io::Result<u64> {
        let (mut next, mut calls) = (Some(0), 0);
        while let Some(from) = next {
            (next, calls) = (super::check(file, direct, from, 0)?, calls + 1);
        }
        Ok(calls)
    }

    fn rows(count: usize, len: usize) -> Vec<Op> {
        (0..count).map(|n| Op::Put(format!("row {n:09}").into(), vec![n as u8; len].into())).collect()
    }

    fn range() -> Vec<Op> {
        vec![Op::DeleteRange("a".into(), "b".into())]
    }

    #[tokio::test]
    async fn i4_a_flip_anywhere_in_a_table_of_any_shape_is_found_and_a_sound_one_passes() {
        let shapes = [
            ([rows(3, 9), range()].concat(), 3),
            // No rows, and an empty index.
            (range(), 7),
            // Several stretches, and blocks that are longer than one.
            (rows(3000, 1000), 400_009),
            (rows(2, 3 << 20), 2_000_003),
            // Several partitions of the filter, and of the index.
            (rows(30_000, 0), 50_021),
            ((0..2000).map(|n| Op::Put(format!("{n:01000}").into(), vec![7; 500].into())).collect(), 100_003),
        ];
        let direct = Direct::default();
        for (ops, step) in shapes {
            let dir = tempfile::tempdir().expect("tests have a temporary directory");
            let file = table(dir.path(), ops).await;
            check(&file, &direct).expect("it is sound");
            let len = file.metadata().expect("is there").len();
            for bit in (0..8 * len).rev().step_by(step) {
                let mut byte = [0];
                file.read_exact_at(&mut byte, bit / 8).expect("reads");
                file.write_all_at(&[byte[0] ^ (1 << (bit % 8))], bit / 8).expect("writes");
                let found = check(&file, &direct).map_err(|e| e.kind());
                assert_eq!(found, Err(io::ErrorKind::InvalidData), "bit {bit} of {len} bytes");
                file.write_all_at(&byte, bit / 8).expect("writes");
            }
            for len in [len + 1, len - 1, FOOTER, 0] {
                file.set_len(len).expect("cuts");
                assert_eq!(check(&file, &direct).map_err(|e| e.kind()), Err(io::ErrorKind::InvalidData));
            }
        }
    }

    #[tokio::test]
    async fn a_large_table_is_read_in_pieces_but_not_in_many() {
        let dir = tempfile::tempdir().expect("tests have a temporary directory");
        let file = table(dir.path(), rows(300, 100_000)).await;
        let calls = check(&file, &Direct::default()).expect("it is sound");
        assert!((CALLS_MAX / 2..=CALLS_MAX).contains(&calls), "{calls}");
    }

    #[test]
    fn a_table_of_an_earlier_release_passes_with_index_and_filter_in_one_piece() {
        let dir = tempfile::tempdir().expect("tests have a temporary directory");
        let (mut options, mut form) = (rocksdb::Options::default(), rocksdb::BlockBasedOptions::default());
        form.set_bloom_filter(16.0, false);
        options.set_block_based_table_factory(&form);
        options.set_compression_type(rocksdb::DBCompressionType::None);
        options.create_if_missing(true);
        let db = rocksdb::DB::open(&options, dir.path()).expect("opens");
        (0..=u8::MAX).for_each(|n| db.put([n], [n; 500]).expect("writes"));
        db.flush().expect("flushes");
        check(&only_table(dir.path()), &Direct::default()).expect("it is sound");
    }

    proptest! {
        #[test]
        fn no_list_of_blocks_panics(mut block: Vec<u8>, restarts in 0..3_u32) {
            block.extend(restarts.to_le_bytes());
            for values in [Values::Counted, Values::Bare] {
                prop_assert!(entries(&block, values).is_none_or(|found| found.len() <= block.len() / 4));
            }
        }
    }
}
