//! Types of a fixed size: room is made for them in each row, whatever the row holds (I7).

use arrow::datatypes::{DataType, Schema};

/// Bytes of a value of fixed size: a batch of 8192 takes 256 MiB.
pub const WIDTH_MAX: usize = 32 << 10;

pub(crate) const WIDE: &str = "the footer names a type of more than 32 KiB a value";

/// Whether the columns that a Parquet footer names may be read; if not, why.
pub fn check(columns: &Schema) -> Result<(), &'static str> {
    if columns.fields().iter().any(|column| width(column.data_type()) > WIDTH_MAX) {
        Err(WIDE)
    } else {
        Ok(())
    }
}

/// Bytes that even a NULL of this type takes; of a list, one element.
pub fn width(kind: &DataType) -> usize {
    let count = |count: i32| usize::try_from(count).unwrap_or(usize::MAX).max(1);
    match kind {
        DataType::FixedSizeBinary(bytes) => count(*bytes),
        DataType::FixedSizeList(of, length) => count(*length).saturating_mul(width(of.data_type())),
        DataType::List(of)
        | DataType::LargeList(of)
        | DataType::ListView(of)
        | DataType::LargeListView(of)
        | DataType::Map(of, _)
        | DataType::RunEndEncoded(_, of) => width(of.data_type()).max(8),
        DataType::Dictionary(key, of) => width(key).max(width(of)),
        DataType::Struct(fields) => total(fields.iter().map(|of| width(of.data_type()))).max(8),
        DataType::Union(fields, _) => total(fields.iter().map(|(_, of)| width(of.data_type()))).max(8),
        other => other.primitive_width().unwrap_or(16),
    }
}

fn total(parts: impl Iterator<Item = usize>) -> usize {
    parts.fold(0, usize::saturating_add)
}
