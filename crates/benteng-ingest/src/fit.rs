//! Rows as a sender has them, to rows as a table has them: a new table, new columns, values of another type.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch, StringArray, new_null_array};
use arrow::compute::kernels::cmp::not_distinct;
use arrow::compute::{CastOptions, cast_with_options, filter, filter_record_batch};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use benteng_lake::{Error, Result, SHOWN_AS, Table, literal, quoted, uuid_of};
use datafusion::error::DataFusionError;

/// Columns of a table: tags that carry values fill it otherwise (pain 25).
const COLUMNS_MAX: usize = 1000;
/// Bytes of NULLs that one request is filled up with. The lake stores no larger batch, but tells only once it is made.
pub(crate) const NULLS_MAX: usize = 256 << 20;
/// When a row was true.
const TIME: &str = "time";
/// A value that does not fit is NULL at first, and told from one that was NULL before.
const SAFE: CastOptions<'static> =
    CastOptions { safe: true, format_options: arrow::util::display::FormatOptions::new() };

/// Rows that fit, and of the others how many and why.
pub(crate) struct Fitted {
    pub(crate) rows: RecordBatch,
    pub(crate) refused: Vec<(u64, String)>,
}

impl Fitted {
    /// Sets the rows aside that no partition of their table holds.
    pub(crate) fn partitioned(mut self, table: &Table) -> Result<Fitted> {
        let places = table.without_partition(&self.rows)?;
        if !places.is_empty() {
            let stay = (0..self.rows.num_rows()).map(|row| Some(places.binary_search(&row).is_err()));
            self.rows = filter_record_batch(&self.rows, &stay.collect()).map_err(DataFusionError::from)?;
            let why = "no partition holds these rows: a column that the table is partitioned by has NaN, or a date or \
                       number that is out of range; send another value, or none";
            self.refused.push((u64::try_from(places.len()).unwrap_or(u64::MAX), why.to_owned()));
        }
        Ok(self)
    }
}

/// The columns that say of which series a row is, by what its decoder says of them; `None`: it is of none.
fn series(rows: &Schema) -> Option<impl Iterator<Item = &str>> {
    rows.fields().iter().any(|field| role(field).is_some()).then(|| {
        let own = rows.fields().iter().filter(|field| role(field).is_some_and(|role| role != "field"));
        own.map(|field| field.name().as_str())
    })
}

fn role(field: &Field) -> Option<&str> {
    field.metadata().get("role").map(String::as_str)
}

/// Columns as the options of a table name them; rows of one series lie together, by their times.
fn listed<'a>(series: impl Iterator<Item = &'a str>) -> String {
    literal(&series.chain([TIME]).map(quoted).collect::<Vec<_>>().join(", "))
}

/// The statement that makes a table for such rows: a partition for each day, and a series' rows together. Of what comes again
/// for a series and a time, the last write wins (H6).
pub(crate) fn create(schema: &str, name: &str, rows: &Schema) -> Result<String> {
    let columns: Vec<String> = rows
        .fields()
        .iter()
        .map(|field| Ok(format!("{} {}", quoted(field.name()), sql_type(field.data_type())?)))
        .collect::<Result<_>>()?;
    if columns.len() > COLUMNS_MAX {
        return Err(too_many(name));
    }
    let table = format!("{}.{}", quoted(schema), quoted(name));
    let columns = columns.join(", ");
    if rows.column_with_name(TIME).is_none() {
        return Ok(format!("CREATE TABLE IF NOT EXISTS {table} ({columns})"));
    }
    let layout = match series(rows).map(listed) {
        Some(key) => format!("sorted_by = {key}, last_write_wins = {key}"),
        None => format!("sorted_by = {}", listed([].into_iter())),
    };
    Ok(format!(
        "CREATE TABLE IF NOT EXISTS {table} ({columns}) WITH (partitioning = 'day({TIME})', {layout})"
    ))
}

/// The statement that adds the columns which a table lacks, and those tags to its `key` that are not in it; `None`: it has all.
pub(crate) fn grow(
    (schema, name): (&str, &str),
    table: &Schema,
    key: Option<&[String]>,
    rows: &Schema,
) -> Result<Option<String>> {
    let new = rows.fields().iter().filter(|field| table.column_with_name(field.name()).is_none());
    let mut changes: Vec<String> = new
        .map(|field| {
            Ok(format!("ADD COLUMN IF NOT EXISTS {} {}", quoted(field.name()), sql_type(field.data_type())?))
        })
        .collect::<Result<_>>()?;
    if table.fields().len() + changes.len() > COLUMNS_MAX {
        return Err(too_many(name));
    }
    if let Some(key) = key {
        // Also one that was a field so far. In the same commit: else rows that only it tells apart would be one.
        let tags = series(rows).into_iter().flatten().filter(|name| !key.iter().any(|own| own == name));
        let tags: Vec<&str> = tags.collect();
        if !tags.is_empty() {
            let before = key.iter().map(String::as_str).filter(|name| *name != TIME);
            let key = listed(before.chain(tags));
            changes.push(format!("SET (sorted_by = {key}, last_write_wins = {key})"));
        }
    }
    if changes.is_empty() {
        return Ok(None);
    }
    Ok(Some(format!("ALTER TABLE {}.{} {}", quoted(schema), quoted(name), changes.join(", "))))
}

fn too_many(table: &str) -> Error {
    Error::BadArgument(format!(
        "table {table} would have more than {COLUMNS_MAX} columns; send what changes as values, not as names"
    ))
}

fn sql_type(of: &DataType) -> Result<String> {
    Ok(match of {
        DataType::Int64 => "bigint".to_owned(),
        DataType::Float64 => "double precision".to_owned(),
        DataType::Boolean => "boolean".to_owned(),
        DataType::Utf8 => "text".to_owned(),
        DataType::Timestamp(_, Some(_)) => "timestamptz".to_owned(),
        DataType::List(element) => format!("{}[]", sql_type(element.data_type())?),
        other => return Err(Error::BadArgument(format!("no column holds {other}"))),
    })
}

/// Bytes that [`to`] takes for the columns which were not sent (I7). Errors: more than [`NULLS_MAX`].
pub(crate) fn nulls(columns: &Schema, rows: &RecordBatch) -> Result<usize> {
    let missing = columns.fields().iter().filter(|column| rows.column_by_name(column.name()).is_none());
    let bits: usize = missing.map(|column| null_bits(column.data_type())).sum();
    let bytes = bits.saturating_mul(rows.num_rows()) / 8;
    if bytes > NULLS_MAX {
        return Err(Error::BadArgument(format!(
            "{} rows are too many at once for a table of {} columns: empty cells would take {} MiB, at most {}; \
             send fewer rows in a request",
            rows.num_rows(),
            columns.fields().len(),
            bytes >> 20,
            NULLS_MAX >> 20
        )));
    }
    Ok(bytes)
}

/// A NULL takes the place of a value, or of its offset, and the bit that tells it from one.
fn null_bits(of: &DataType) -> usize {
    1 + match of {
        DataType::Boolean => 1,
        DataType::Utf8 | DataType::Binary | DataType::List(_) | DataType::Map(..) => 32,
        DataType::FixedSizeBinary(bytes) => 8 * usize::try_from(*bytes).unwrap_or(NULLS_MAX),
        DataType::Struct(fields) => fields.iter().map(|field| null_bits(field.data_type())).sum::<usize>(),
        other => 8 * other.primitive_width().unwrap_or(16),
    }
}

/// Rows with the columns of a table. A value that its column cannot hold as it is sets its row aside.
/// Ask [`nulls`] first what that takes.
pub(crate) fn to(columns: &SchemaRef, rows: &RecordBatch) -> Result<Fitted> {
    let engine = DataFusionError::from;
    let (mut made, mut refused): (Vec<ArrayRef>, _) =
        (Vec::with_capacity(columns.fields().len()), Vec::new());
    let mut fits: Option<BooleanArray> = None;
    for column in columns.fields() {
        let Some(sent) = rows.column_by_name(column.name()) else {
            made.push(new_null_array(column.data_type(), rows.num_rows()));
            continue;
        };
        let is_uuid = column.metadata().get(SHOWN_AS).is_some_and(|name| name == "uuid");
        if sent.data_type() == column.data_type() && !is_uuid {
            made.push(Arc::clone(sent));
            continue;
        }
        let kind = if is_uuid { "UUIDs".to_owned() } else { column.data_type().to_string() };
        let unlike = |_| {
            Error::BadArgument(format!(
                "column {:?} holds {kind}, and {} was sent; send that, or use another name",
                column.name(),
                sent.data_type()
            ))
        };
        let mut held = cast_with_options(sent, column.data_type(), &SAFE).map_err(unlike)?;
        if is_uuid {
            held = uuids(&held);
        } else if sent.data_type().equals_datatype(column.data_type()) {
            // Lists whose elements are called otherwise.
            made.push(held);
            continue;
        }
        // 1.5 became 1, and a long number one near to it: only what comes back as it was is held.
        let back = cast_with_options(&held, sent.data_type(), &SAFE).map_err(unlike)?;
        let same = not_distinct(&back, sent).map_err(engine)?;
        let bad = same.len() - same.true_count();
        if bad > 0 {
            let why = format!(
                "column {:?} holds {kind}, and these rows have {} that do not fit; send that, or use another name",
                column.name(),
                sent.data_type()
            );
            refused.push((u64::try_from(bad).unwrap_or(u64::MAX), why));
            fits = Some(match fits {
                Some(before) => arrow::compute::and(&before, &same).map_err(engine)?,
                None => same,
            });
        }
        made.push(held);
    }
    if let Some(fits) = fits {
        for values in &mut made {
            *values = filter(values.as_ref(), &fits).map_err(engine)?;
        }
    }
    // A NULL in a NOT NULL column: sending again does not help.
    let lacking = |e| Error::BadArgument(format!("{e}; send a value for it in each row"));
    let rows = RecordBatch::try_new(Arc::clone(columns), made).map_err(lacking)?;
    Ok(Fitted { rows, refused })
}

/// NULL for each text that is no UUID: no file could take its row, nor any that came after it.
fn uuids(texts: &ArrayRef) -> ArrayRef {
    let texts = texts.as_string::<i32>().iter();
    Arc::new(texts.map(|text| text.filter(|text| uuid_of(text).is_ok())).collect::<StringArray>())
}

#[cfg(test)]
mod tests {
    use arrow::array::{Float64Array, Int64Array};
    use arrow::datatypes::{Field, Float64Type, Int64Type};

    use super::*;

    fn rows(columns: Vec<(&str, ArrayRef)>) -> RecordBatch {
        RecordBatch::try_from_iter(columns).expect("rows")
    }

    #[test]
    fn a_value_is_held_as_it_is_or_sets_its_row_aside() {
        let columns = |kind| {
            Arc::new(Schema::new(vec![Field::new("n", kind, true), Field::new("baru", DataType::Utf8, true)]))
        };
        let sent =
            rows(vec![("n", Arc::new(Float64Array::from(vec![Some(1.0), Some(1.5), None, Some(1e300)])))]);
        let Fitted { rows: kept, refused } = to(&columns(DataType::Int64), &sent).expect("fits");
        assert_eq!(kept.column(0).as_primitive::<Int64Type>().iter().collect::<Vec<_>>(), [Some(1), None]);
        assert_eq!((kept.column(1).null_count(), refused.len(), refused[0].0), (2, 1, 2));
        // 2^53 + 1 is no f64.
        let sent = rows(vec![("n", Arc::new(Int64Array::from(vec![7, 9_007_199_254_740_993])))]);
        let Fitted { rows: kept, refused } = to(&columns(DataType::Float64), &sent).expect("fits");
        assert_eq!(kept.column(0).as_primitive::<Float64Type>().values(), &[7.0]);
        assert_eq!(refused[0].0, 1);
        let sent = rows(vec![("n", Arc::new(StringArray::from(vec!["12", "dua belas"])))]);
        assert_eq!(to(&columns(DataType::Int64), &sent).expect("fits").rows.num_rows(), 1);
    }

    #[test]
    fn tables_are_sorted_by_their_series() {
        let field = |name, kind, role: &str| {
            Field::new(name, kind, true).with_metadata([("role".to_owned(), role.to_owned())].into())
        };
        let time = DataType::Timestamp(arrow::datatypes::TimeUnit::Microsecond, Some("UTC".into()));
        let sent = Schema::new(vec![
            Field::new("time", time, true),
            field("opd", DataType::Utf8, "tag"),
            field("n", DataType::Int64, "field"),
        ]);
        let made = create("network", "ifc", &sent).expect("a statement");
        let expected = "CREATE TABLE IF NOT EXISTS \"network\".\"ifc\" (\"time\" timestamptz, \"opd\" text, \"n\" bigint) \
                        WITH (partitioning = 'day(time)', sorted_by = '\"opd\", \"time\"', last_write_wins = '\"opd\", \"time\"')";
        assert_eq!(made, expected);
        let table = Schema::new(vec![Field::new("time", DataType::Utf8, true)]);
        let name = ("network", "ifc");
        let grown = |key| grow(name, &table, key, &sent).expect("a statement").expect("columns are missing");
        let added = "ALTER TABLE \"network\".\"ifc\" ADD COLUMN IF NOT EXISTS \"opd\" text, ADD COLUMN IF NOT EXISTS \"n\" bigint";
        assert_eq!(grown(None), added);
        let key = "'\"isp\", \"opd\", \"time\"'";
        let wider = format!("{added}, SET (sorted_by = {key}, last_write_wins = {key})");
        assert_eq!(grown(Some(&["isp".to_owned(), TIME.to_owned()])), wider);
        assert!(grow(name, &sent, None, &sent).expect("fits").is_none());
        let key = ["opd".to_owned(), TIME.to_owned()];
        assert!(grow(name, &sent, Some(&key), &sent).expect("fits").is_none());
        let field_so_far = grow(name, &sent, Some(&key[1..]), &sent).expect("a statement");
        assert!(
            field_so_far.is_some_and(|wider| wider.contains("\"ifc\" SET (sorted_by = '\"opd\", \"time\"'"))
        );
    }
}
