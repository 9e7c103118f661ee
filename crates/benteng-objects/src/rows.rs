//! Every chunk that live rows name, page by page: what filling and the search for missing copies walk.

use benteng_host::{KvView, Visit, prefix_end};
use benteng_meta::apply::chunks_of;
use benteng_meta::codec::{self, Versioned};
use benteng_meta::ids::*;
use benteng_meta::{BlobRow, Body, PartRow, key};
use bytes::Bytes;

use crate::Result;

/// Where a walk stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Cursor {
    /// In the table of blobs, behind this key.
    Blobs(Option<Bytes>),
    /// In the table of parts, behind this key.
    Parts(Option<Bytes>),
    /// At the end.
    End,
}

impl Cursor {
    /// Before everything.
    pub(crate) const START: Cursor = Cursor::Blobs(None);
}

/// Attempts behind `cursor`, and where to go on. A page ends with the row that brings it to `limit` chunks, each row
/// counting for one at least: a row names up to 1,280, and whoever walks them looks each up (I7).
pub(crate) fn page(view: &dyn KvView, cursor: &Cursor, limit: usize) -> Result<(Vec<Named>, Cursor)> {
    match cursor {
        Cursor::End => Ok((Vec::new(), Cursor::End)),
        Cursor::Blobs(after) => {
            let (named, last) = page_of(view, key::Table::Blob, after.as_deref(), limit, of_blob)?;
            Ok((named, if last.is_some() { Cursor::Blobs(last) } else { Cursor::Parts(None) }))
        }
        Cursor::Parts(after) => {
            let (named, last) = page_of(view, key::Table::Part, after.as_deref(), limit, of_part)?;
            Ok((named, if last.is_some() { Cursor::Parts(last) } else { Cursor::End }))
        }
    }
}

/// A page of one table, and its last key unless the table ended first.
fn page_of<R: Versioned>(
    view: &dyn KvView,
    table: key::Table,
    after: Option<&[u8]>,
    mut room: usize,
    names: fn(&[u8], &R) -> Option<Named>,
) -> benteng_meta::Result<(Vec<Named>, Option<Bytes>)> {
    let table = key::table(table);
    let from = after.map_or_else(|| table.to_vec(), |after| [after, &[0]].concat());
    let (mut named, mut last) = (Vec::new(), Ok(None));
    view.scan(&from, &prefix_end(&table), &mut |row_key, value| {
        last = codec::decode(value).map(|row| {
            let one = names(row_key, &row);
            named.extend(one);
            room = room.saturating_sub(one.map_or(1, |one| one.chunks.max(1) as usize));
            (room == 0).then(|| Bytes::copy_from_slice(row_key))
        });
        if matches!(last, Ok(None)) { Visit::Continue(()) } else { Visit::Break(()) }
    })?;
    Ok((named, last?))
}

fn of_blob(row_key: &[u8], row: &BlobRow) -> Option<Named> {
    match &row.body {
        // Parts of completed uploads stand in the table of parts.
        Body::Inline(_) | Body::Multipart(_) => None,
        Body::Single(part) => Some(Named::new(blob(row_key)?, PartNumber(1), part)),
    }
}

fn of_part(row_key: &[u8], row: &PartRow) -> Option<Named> {
    let number = PartNumber(u16::from_be_bytes(*row_key.last_chunk::<2>()?));
    Some(Named::new(blob(row_key)?, number, row))
}

/// An attempt that a live row names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Named {
    blob: BlobId,
    part: PartNumber,
    attempt: Attempt,
    chunks: u32,
}

impl Named {
    fn new(blob: BlobId, part: PartNumber, row: &PartRow) -> Named {
        Named { blob, part, attempt: row.attempt, chunks: chunks_of(row.size) }
    }

    /// Its chunks.
    pub(crate) fn chunks(self) -> impl Iterator<Item = ChunkId> {
        let Named { blob, part, attempt, chunks } = self;
        (0..chunks).map(move |sequence| ChunkId { blob, part, attempt, sequence })
    }
}

fn blob(row_key: &[u8]) -> Option<BlobId> {
    let bytes = row_key.get(1..17)?.first_chunk::<16>()?;
    Some(BlobId(uuid::Uuid::from_bytes(*bytes)))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    proptest::proptest! {
        #[test]
        fn i7_pages_name_every_chunk_once_and_end_with_the_row_that_fills_them(
            sizes in proptest::collection::vec(0_u64..12, 0..30),
            limit in 1_usize..20,
        ) {
            let (blob, mut rows, mut expected) = (BlobId::default(), BTreeMap::new(), Vec::new());
            for (number, chunks) in (1..).map(PartNumber).zip(sizes) {
                let (attempt, size, modified) = (Attempt(1), chunks << 22, SiteTime(0));
                let row = PartRow { attempt, salt: [0; 32], size, md5: [0; 16], checksum: None, modified };
                rows.insert(key::part(blob, Some(number)), codec::encode(&row));
                expected.push(Named::new(blob, number, &row));
            }
            let (mut cursor, mut all) = (Cursor::START, Vec::new());
            while cursor != Cursor::End {
                let (named, next) = page(&rows, &cursor, limit).expect("readable");
                let before_last = named.iter().rev().skip(1).flat_map(|one| one.chunks()).count();
                proptest::prop_assert!(named.len() <= limit && before_last < limit);
                all.extend(named);
                cursor = next;
            }
            proptest::prop_assert_eq!(all, expected);
        }
    }
}
