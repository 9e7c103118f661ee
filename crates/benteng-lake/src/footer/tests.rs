//! The check reads a footer as the decoder does.

use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use parquet::arrow::ArrowWriter;
use parquet::file::properties::DEFAULT_CREATED_BY;

use super::*;

const LEAF: &[u8] = b"\x15\x02\x25\x00\x18\x01a\x00";

fn varint(value: usize) -> Vec<u8> {
    let low = value.to_le_bytes()[0];
    if value < 0x80 { vec![low] } else { [vec![low | 0x80], varint(value >> 7)].concat() }
}

fn group(name: &str, children: usize) -> Vec<u8> {
    [&b"\x35\x00\x18"[..], &varint(name.len()), name.as_bytes(), b"\x15", &varint(2 * children), b"\x00"]
        .concat()
}

/// A footer without rows: `group` so many times within itself, then leaves.
fn footer(group: &[u8], groups: usize, leaves: usize) -> Vec<u8> {
    let schema = [varint(groups + leaves), group.repeat(groups), LEAF.repeat(leaves)].concat();
    [&b"\x15\x02\x19\xfc"[..], &schema, b"\x16\x00\x19\x0c\x00"].concat()
}

fn written() -> Vec<u8> {
    let column: ArrayRef = Arc::new(Int64Array::from_iter_values(0..100));
    let rows = RecordBatch::try_from_iter([("n", column)]).expect("a batch");
    let mut writer = ArrowWriter::try_new(Vec::new(), rows.schema(), None).expect("a writer");
    writer.write(&rows).expect("written");
    writer.into_inner().expect("closed")
}

async fn loaded(file: &[u8]) -> Result<ParquetMetaData> {
    load(&mut std::io::Cursor::new(file.to_vec()), u64::try_from(file.len())?).await
}

#[test]
fn the_decoder_is_the_one_that_was_read() {
    assert!(DEFAULT_CREATED_BY.contains(" 59.3."), "give thrift.rs the fields that this parquet knows");
}

#[test]
fn i7_footers_that_would_end_the_decoder_are_refused() {
    let check = |footer: &[u8], expected: &str| {
        let why = thrift::check(footer).expect_err(expected);
        assert!(why.contains(expected), "{why}, not {expected}");
    };
    let deep = footer(&group("a", 1), 300_000, 1);
    check(&deep, "deeper");
    check(&[0xfc; 100], "deeper");
    // No children, then one.
    check(&footer(b"\x35\x00\x18\x01a\x15\x00\x05\x0a\x02\x00", 65, 1), "deeper");
    // The version as a text: the decoder reads its length for it, and goes on within.
    check(&[&b"\x18"[..], &varint(deep.len() - 2), &deep[2..], b"\x00"].concat(), "not as Parquet");
    // Field 65,538 is field 2 to the decoder.
    check(&[&b"\x09"[..], &varint(2 * 65_538), &deep[3..]].concat(), "not as Parquet");
    check(b"\xf9\x11\x00\x00", "not as Parquet");
    check(&footer(&group("a", 2_000_000_000), 1, 1), "claims more");
    check(b"\x49\xfc\xff\xff\xff\xff\x07\x00", "claims more");
    check(&footer(&group(&"a".repeat(100_000), 1000), 1, 1000), "too large");
}

#[test]
fn depth_is_bounded_and_breadth_is_no_depth() {
    for depth in 1..70 {
        assert_eq!(decode(&footer(&group("a", 1), depth, 1)).is_ok(), depth <= 64, "{depth}");
    }
    decode(&footer(&group("a", 10_000), 1, 10_000)).expect("a wide table");
}

#[test]
fn every_truncation_is_refused() {
    let whole = footer(&group("a", 1), 3, 1);
    for length in 0..whole.len() {
        assert!(thrift::check(&whole[..length]).is_err(), "{length}");
    }
}

#[tokio::test]
async fn a_page_index_is_read_unless_it_lies() {
    let mut file = written();
    let sound = loaded(&file).await.expect("sound");
    assert!(sound.column_index().is_some() && sound.offset_index().is_some());
    let at = usize::try_from(indexes(&sound).1[0].start).expect("small");
    file[at..at + 7].copy_from_slice(b"\x19\xfc\xff\xff\xff\xff\x07");
    let (bounds, offsets) = indexes(&loaded(&file).await.expect("the rows are there"));
    assert!(bounds.is_empty() && offsets.is_empty());
    assert_eq!((span(&[4..8, 8..9], 9), span(&[4..8, 4..8], 9)), (Some(4..9), None));
}

proptest::proptest! {
    #[test]
    fn garbage_never_panics(bytes: Vec<u8>) {
        let _ = thrift::check(&bytes);
    }

    #[test]
    fn no_changed_byte_hides_the_depth(at in 0_usize..24, byte: u8) {
        let mut deep = footer(&group("a", 1), 100, 1);
        deep[at] = byte;
        proptest::prop_assert!(decode(&deep).is_err());
    }
}
