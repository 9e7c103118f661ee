//! Footers of Parquet files, and their page indexes: the bytes that were checked are the ones that are decoded (I7).

mod readers; // of `read_parquet`
#[cfg(test)]
mod tests;

use std::ops::Range;

use benteng_sheets::thrift::{self, FOOTER_MAX, Rest};
use benteng_sheets::width;
use bytes::Bytes;
use parquet::DecodeResult;
use parquet::arrow::async_reader::AsyncFileReader;
use parquet::arrow::parquet_to_arrow_schema;
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::{
    FooterTail, PageIndexPolicy, ParquetMetaData, ParquetMetaDataPushDecoder, ParquetMetaDataReader,
};

pub(crate) use readers::Readers;

/// Bytes of a file's end that are read at once: most footers are shorter.
const AT_ONCE: u64 = 64 << 10;
/// Bytes behind a footer: its length, and `PAR1`.
const TAIL: u64 = 8;
/// Bytes that the page indexes of a file may span.
const INDEXES_MAX: u64 = 64 << 20;

/// Reads the footer of a file of `size` bytes; with its page indexes, if they can be trusted.
pub(crate) async fn load(file: &mut dyn AsyncFileReader, size: u64) -> Result<ParquetMetaData> {
    let until = size.checked_sub(TAIL).ok_or_else(|| bad("the file is too short for a footer"))?;
    let from = size.saturating_sub(AT_ONCE);
    let end = Piece { from, bytes: file.get_bytes(from..size).await? };
    let tail = end.or_read(file, until..size).await?;
    let tail = FooterTail::try_from(&tail[..])?;
    if tail.is_encrypted_footer() {
        return Err(bad("the footer is encrypted"));
    }
    let length = tail.metadata_length();
    let start = until.checked_sub(u64::try_from(length)?).filter(|_| length <= FOOTER_MAX);
    let start = start.ok_or_else(|| bad("the footer is longer than its file, or than 64 MiB"))?;
    let footer = decode(&end.or_read(file, start..until).await?)?;

    let (bounds, offsets) = indexes(&footer);
    if bounds.is_empty() && offsets.is_empty() {
        return Ok(footer);
    }
    let Some(span) = span(&[bounds.as_slice(), offsets.as_slice()].concat(), size) else {
        return unindexed(footer);
    };
    let all = Piece { from: span.start, bytes: end.or_read(file, span.clone()).await? };
    // Behind the first byte stands a list of pages: room is made for them before one is read.
    let holds = |index: Bytes| index.get(1..).is_some_and(|pages| Rest(pages).list().is_ok());
    if !offsets.iter().all(|range| all.get(range).is_some_and(holds)) {
        return unindexed(footer);
    }
    let mut decoder = ParquetMetaDataPushDecoder::try_new_with_metadata(size, footer)?
        .with_page_index_policy(PageIndexPolicy::Optional);
    decoder.push_range(span, all.bytes)?;
    match decoder.try_decode()? {
        DecodeResult::Data(footer) if footer.offset_index().is_some() => Ok(footer),
        DecodeResult::Data(footer) => unindexed(footer),
        DecodeResult::NeedsData(_) | DecodeResult::Finished => Err(bad("the page index is cut off")),
    }
}

/// Decodes a footer that passes the checks.
fn decode(footer: &[u8]) -> Result<ParquetMetaData> {
    let footer = decode_thrift(footer)?;
    let (stored, pairs) =
        (footer.file_metadata().schema_descr(), footer.file_metadata().key_value_metadata());
    // The hint `ARROW:schema` can give a size to lists alone: files without one are spared the conversion.
    if pairs.is_some() && stored.columns().iter().any(|column| column.max_rep_level() > 0) {
        width::check(&parquet_to_arrow_schema(stored, pairs)?).map_err(bad)?;
    }
    Ok(footer)
}

/// Leaves the hint unread: Arrow panics at a malformed one, which ends a request, but also a fuzzer.
pub(crate) fn decode_thrift(footer: &[u8]) -> Result<ParquetMetaData> {
    thrift::check(footer).map_err(bad)?;
    ParquetMetaDataReader::decode_metadata(footer)
}

fn bad(why: &str) -> ParquetError {
    ParquetError::General(why.to_owned())
}

/// Where the column indexes lie, and where the offset indexes.
fn indexes(footer: &ParquetMetaData) -> (Vec<Range<u64>>, Vec<Range<u64>>) {
    let range = |start: Option<i64>, length: Option<i32>| -> Option<Range<u64>> {
        let start = u64::try_from(start?).ok()?;
        Some(start..start + u64::try_from(length?).ok()?)
    };
    let (mut bounds, mut offsets) = (Vec::new(), Vec::new());
    for column in footer.row_groups().iter().flat_map(|group| group.columns()) {
        bounds.extend(range(column.column_index_offset(), column.column_index_length()));
        offsets.extend(range(column.offset_index_offset(), column.offset_index_length()));
    }
    (bounds, offsets)
}

/// From the first index to the last; `None`: too long, beyond the file, or the same bytes many times over.
fn span(indexes: &[Range<u64>], size: u64) -> Option<Range<u64>> {
    let start = indexes.iter().map(|index| index.start).min()?;
    let end = indexes.iter().map(|index| index.end).max()?;
    let bytes: u64 = indexes.iter().map(|index| index.end - index.start).sum();
    (end <= size && (bytes.max(1)..=INDEXES_MAX).contains(&(end - start))).then_some(start..end)
}

/// A footer that names no page index: one that is named and not there the engine would fetch itself, unchecked.
fn unindexed(footer: ParquetMetaData) -> Result<ParquetMetaData> {
    let mut footer = footer.into_builder();
    let mut groups = footer.take_row_groups();
    for column in groups.iter_mut().flat_map(|group| group.columns_mut()) {
        let plain = column.clone().into_builder().set_column_index_offset(None).set_offset_index_offset(None);
        *column = plain.build()?;
    }
    Ok(footer.set_row_groups(groups).build())
}

/// Bytes of a file that have been read.
struct Piece {
    from: u64,
    bytes: Bytes,
}

impl Piece {
    fn get(&self, range: &Range<u64>) -> Option<Bytes> {
        let within = |at: u64| usize::try_from(at.checked_sub(self.from)?).ok();
        let (start, end) = (within(range.start)?, within(range.end)?);
        (end <= self.bytes.len()).then(|| self.bytes.slice(start..end))
    }

    async fn or_read(&self, file: &mut dyn AsyncFileReader, range: Range<u64>) -> Result<Bytes> {
        match self.get(&range) {
            Some(bytes) => Ok(bytes),
            None => file.get_bytes(range).await,
        }
    }
}
