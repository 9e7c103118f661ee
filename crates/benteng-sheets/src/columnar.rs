//! Parquet: typed columns, read in small steps so that a short file cannot claim endless rows.

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Float64Type, TimeUnit, TimestampMicrosecondType};
use arrow::util::display::{ArrayFormatter, FormatOptions};
use bytes::Bytes;
use chrono::DateTime;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;

use crate::limits::Budget;
use crate::sheet::{Layout, Sheet, Value};
use crate::trouble::Trouble;
use crate::{thrift, width};

/// Rows that are decoded at a time: each may hold the same long text again.
const ROWS_AT_ONCE: usize = 256;

/// Reads a whole Parquet file as records.
pub(crate) fn read(bytes: &Bytes, budget: &mut Budget) -> Result<Vec<Sheet>, Trouble> {
    footer(bytes).ok_or("the file has no footer").and_then(thrift::check).map_err(Trouble::damaged)?;
    let builder = ParquetRecordBatchReaderBuilder::try_new(bytes.clone()).map_err(Trouble::damaged)?;
    width::check(builder.schema()).map_err(Trouble::damaged)?;
    let claimed = builder.metadata().row_groups().iter().map(|group| group.total_byte_size().max(0));
    let unpacked = claimed.fold(0_i64, i64::saturating_add);
    let fields = builder.schema().fields().clone();
    budget.columns(fields.len())?;
    if u64::try_from(unpacked).is_ok_and(|size| size > budget.limits.unpacked) {
        return Err(Trouble::too_large(
            format!("Setelah dibuka, isi berkas menjadi {} MiB.", unpacked >> 20),
            format!("The file unpacks to {} MiB.", unpacked >> 20),
        ));
    }
    let mut sheet = Sheet { layout: Layout::Records, ..Sheet::default() };
    for (column, field) in (0_u32..).zip(fields.iter()) {
        sheet.put(0, column, Value::text(field.name()), budget)?;
    }
    let mut first = 1_u32;
    // Rows of nulls cost the file and the sheet nothing, and must end all the same.
    let mut decoded = Budget::new(budget.limits);
    for batch in builder.with_batch_size(ROWS_AT_ONCE).build().map_err(Trouble::damaged)? {
        let batch = batch.map_err(Trouble::damaged)?;
        decoded.spread((batch.num_rows() * fields.len().max(1)) as u64)?;
        let columns: Result<Vec<Vec<Value>>, Trouble> = batch.columns().iter().map(values).collect();
        let mut columns: Vec<_> = columns?.into_iter().map(Vec::into_iter).collect();
        for _ in 0..batch.num_rows() {
            for (column, values) in (0_u32..).zip(&mut columns) {
                sheet.put(first, column, values.next().unwrap_or_default(), budget)?;
            }
            first = first.saturating_add(1);
        }
    }
    Ok(vec![sheet])
}

/// Behind a footer stand its length and `PAR1`.
fn footer(file: &[u8]) -> Option<&[u8]> {
    let (rest, length) = file.strip_suffix(b"PAR1")?.split_last_chunk::<4>()?;
    let length = usize::try_from(u32::from_le_bytes(*length)).ok()?;
    rest.get(rest.len().checked_sub(length)?..)
}

fn values(column: &ArrayRef) -> Result<Vec<Value>, Trouble> {
    let kind = column.data_type();
    let whole_beyond = |limit: i64| {
        let wide = matches!(
            kind,
            DataType::Int64 | DataType::UInt64 | DataType::Decimal128(..) | DataType::Decimal256(..)
        );
        let floats = cast(column, &DataType::Float64).ok().filter(|_| wide);
        let beyond = |floats: ArrayRef| {
            floats.as_primitive::<Float64Type>().iter().flatten().any(|n| n.abs() > limit as f64)
        };
        floats.is_some_and(beyond)
    };
    if (kind.is_numeric() && !whole_beyond(1 << 53)) || *kind == DataType::Null {
        let numbers = cast(column, &DataType::Float64).map_err(Trouble::damaged)?;
        let numbers = numbers.as_primitive::<Float64Type>();
        return Ok(numbers.iter().map(|number| number.map_or(Value::Empty, Value::number)).collect());
    }
    if *kind == DataType::Boolean {
        return Ok(column.as_boolean().iter().map(|value| value.map_or(Value::Empty, Value::Bool)).collect());
    }
    if matches!(kind, DataType::Date32 | DataType::Date64 | DataType::Timestamp(..)) {
        let times =
            cast(column, &DataType::Timestamp(TimeUnit::Microsecond, None)).map_err(Trouble::damaged)?;
        let time = |time: Option<i64>| {
            time.and_then(DateTime::from_timestamp_micros)
                .map_or(Value::Empty, |time| Value::Date(time.naive_utc()))
        };
        return Ok(times.as_primitive::<TimestampMicrosecondType>().iter().map(time).collect());
    }
    let shown = ArrayFormatter::try_new(column, &FormatOptions::default()).map_err(Trouble::damaged)?;
    let text = |row| {
        if column.is_null(row) {
            return Ok(Value::Empty);
        }
        shown.value(row).try_to_string().map(|text| Value::text(&text)).map_err(Trouble::damaged)
    };
    (0..column.len()).map(text).collect()
}
