//! Which partition a row belongs to.

use std::collections::HashMap;

use arrow::array::{Array, ArrayRef, RecordBatch, UInt32Array};
use arrow::compute::take_record_batch;
use arrow::datatypes::Date32Type;
use datafusion::functions_aggregate::min_max::{MaxAccumulator, MinAccumulator};
use datafusion::logical_expr::Accumulator;
use datafusion::scalar::ScalarValue;
use iceberg::spec::{Literal, PrimitiveType, Struct, TableMetadata, Transform};
use iceberg::transform::{BoxedTransformFunction, create_transform_function};

use super::{Table, types};
use crate::{Error, Result};

/// Values whose transformed form is remembered, for each field of a spec.
const REMEMBERED: usize = 100_000;
/// Microseconds.
const HOUR: i64 = 3_600_000_000;

/// Splits batches by a table's default partition spec.
pub(crate) struct Splitter {
    fields: Vec<Field>,
}

struct Field {
    /// Place of its source column.
    column: usize,
    kind: PrimitiveType,
    transform: Transform,
    function: BoxedTransformFunction,
    known: HashMap<ScalarValue, Option<Literal>>,
}

impl Table {
    /// The places of those `rows`, which have [`Table::columns`], that no partition can hold, ascending: a NaN, a date beyond
    /// the calendar. One of them would keep all rows that have arrived from their files.
    ///
    /// Errors: `NotSupported`: no row of the table can be written.
    pub fn without_partition(&self, rows: &RecordBatch) -> Result<Vec<usize>> {
        let mut places = Vec::new();
        for field in Splitter::new(&self.metadata)?.fields {
            places.extend(field.beyond(rows.column(field.column))?);
        }
        places.sort_unstable();
        places.dedup();
        Ok(places)
    }
}

impl Splitter {
    /// Errors: `NotSupported` for partitions by columns within others.
    pub(crate) fn new(metadata: &TableMetadata) -> Result<Splitter> {
        let schema = metadata.current_schema();
        let mut fields = Vec::new();
        for field in metadata.default_partition_spec().fields() {
            let columns = schema.as_struct().fields();
            let place = columns.iter().position(|column| column.id == field.source_id);
            let kind = place.and_then(|at| columns[at].field_type.as_primitive_type());
            let (Some(column), Some(kind)) = (place, kind) else {
                let what = format!("partition {:?} by a column within another one", field.name);
                return Err(Error::NotSupported { what, instead: "partition by a plain column" });
            };
            fields.push(Field {
                column,
                kind: kind.clone(),
                transform: field.transform,
                function: create_transform_function(&field.transform)?,
                known: HashMap::new(),
            });
        }
        Ok(Splitter { fields })
    }

    /// The partitions of a batch's rows. Without any in the table: one of all.
    pub(crate) fn split(&mut self, batch: &RecordBatch) -> Result<Vec<Part>> {
        let all = 0..u32::try_from(batch.num_rows()).unwrap_or(u32::MAX);
        if self.fields.is_empty() {
            return Ok(vec![Part { partition: Struct::empty(), rows: all.collect() }]);
        }
        let mut columns = Vec::with_capacity(self.fields.len());
        for field in &mut self.fields {
            columns.push(field.values(batch.column(field.column))?);
        }
        let mut rows: HashMap<Struct, Vec<u32>> = HashMap::new();
        for (at, row) in all.enumerate() {
            let partition = columns.iter().map(|column| column[at].clone()).collect();
            rows.entry(partition).or_default().push(row);
        }
        Ok(rows.into_iter().map(|(partition, rows)| Part { partition, rows }).collect())
    }
}

/// Rows of a batch that belong to one partition.
pub(crate) struct Part {
    pub(crate) partition: Struct,
    /// Their places, ascending.
    pub(crate) rows: Vec<u32>,
}

impl Part {
    /// The rows themselves.
    pub(crate) fn of(&self, batch: &RecordBatch) -> Result<RecordBatch> {
        if self.rows.len() == batch.num_rows() {
            return Ok(batch.clone());
        }
        let rows = take_record_batch(batch, &UInt32Array::from(self.rows.clone()));
        Ok(rows.map_err(datafusion::error::DataFusionError::from)?)
    }
}

impl Field {
    /// The transformed value of each row. Neighbours are often alike, and so are values of one table.
    fn values(&mut self, column: &ArrayRef) -> Result<Vec<Option<Literal>>> {
        let mut out: Vec<Option<Literal>> = Vec::with_capacity(column.len());
        let mut last: Option<ScalarValue> = None;
        for row in 0..column.len() {
            if self.transform == Transform::Void || column.is_null(row) {
                out.push(None);
                last = None;
                continue;
            }
            let value = ScalarValue::try_from_array(column, row)?;
            if last.as_ref() == Some(&value)
                && let Some(same) = out.last().cloned()
            {
                out.push(same);
                continue;
            }
            let literal = match self.known.get(&value) {
                Some(literal) => literal.clone(),
                None => {
                    let literal = self.transformed(&value)?;
                    if self.known.len() < REMEMBERED {
                        self.known.insert(value.clone(), literal.clone());
                    }
                    literal
                }
            };
            out.push(literal);
            last = Some(value);
        }
        Ok(out)
    }

    /// The places of values that have no partition. Those are numbers and times at the ends of their order, NaNs among
    /// them: mostly a look at the least and the greatest is enough.
    fn beyond(&self, column: &ArrayRef) -> Result<Vec<usize>> {
        let kind = column.data_type();
        if self.transform == Transform::Void || !kind.is_primitive() {
            return Ok(Vec::new());
        }
        let fits = |value: &ScalarValue| value.is_null() || self.transformed(value).is_ok();
        let end = |of: &mut dyn Accumulator| {
            of.update_batch(std::slice::from_ref(column))?;
            of.evaluate()
        };
        let mut places = Vec::new();
        if !fits(&end(&mut MinAccumulator::try_new(kind)?)?)
            || !fits(&end(&mut MaxAccumulator::try_new(kind)?)?)
        {
            for row in 0..column.len() {
                if !fits(&ScalarValue::try_from_array(column, row)?) {
                    places.push(row);
                }
            }
        }
        Ok(places)
    }

    fn transformed(&self, value: &ScalarValue) -> Result<Option<Literal>> {
        // Not by its own text: that of a date beyond the calendar panics, too.
        let bad =
            || Error::BadArgument(format!("no partition by {} holds this {}", self.transform, self.kind));
        let datum = types::datum(&self.kind, value).filter(|_| self.is_within(value)).ok_or_else(bad)?;
        Ok(self.function.transform_literal(&datum)?.as_ref().map(types::literal))
    }

    /// Whether the transform has a result. Without one `iceberg` 0.10 panics, or wraps around.
    fn is_within(&self, value: &ScalarValue) -> bool {
        let cut = |number: i64, width: u32| number.checked_sub(number.checked_rem_euclid(width.into())?);
        match (self.transform, value) {
            (Transform::Year | Transform::Month, ScalarValue::Date32(Some(days))) => {
                Date32Type::to_naive_date_opt(*days).is_some()
            }
            (Transform::Hour, ScalarValue::TimestampMicrosecond(Some(micros), _)) => {
                i32::try_from(micros.div_euclid(HOUR)).is_ok()
            }
            (Transform::Truncate(width), ScalarValue::Int32(Some(number))) => {
                cut((*number).into(), width).is_some_and(|cut| i32::try_from(cut).is_ok())
            }
            (Transform::Truncate(width), ScalarValue::Int64(Some(number))) => cut(*number, width).is_some(),
            _ => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{
        Date32Array, Float64Array, Int32Array, Int64Array, StringArray, TimestampMicrosecondArray,
    };

    use super::*;

    fn check(kind: &PrimitiveType, transform: Transform, column: impl Array + 'static, expected: &[usize]) {
        let function = create_transform_function(&transform).expect("a transform that is known");
        let mut field = Field { column: 0, kind: kind.clone(), transform, function, known: HashMap::new() };
        let column: ArrayRef = Arc::new(column);
        assert_eq!(field.beyond(&column).expect("it can be compared"), expected, "{transform} of {kind}");
        for row in 0..column.len() {
            let written = field.values(&column.slice(row, 1));
            assert_eq!(written.is_err(), expected.contains(&row), "{transform} of {kind}, row {row}");
        }
    }

    #[test]
    fn the_rows_that_are_refused_as_they_arrive_are_those_that_no_file_takes() {
        use PrimitiveType::{Date, Double, Int, Long, Timestamp};
        for nan in [f64::NAN, -f64::NAN] {
            let numbers = Float64Array::from(vec![Some(f64::MIN), Some(nan), None, Some(f64::INFINITY)]);
            check(&Double, Transform::Identity, numbers.clone(), &[1]);
            check(&Double, Transform::Void, numbers, &[]);
        }
        let dates = Date32Array::from(vec![i32::MIN, 20_000, i32::MAX]);
        let times = TimestampMicrosecondArray::from(vec![i64::MIN, 0, i64::MAX]);
        for transform in [Transform::Year, Transform::Month] {
            check(&Date, transform, dates.clone(), &[0, 2]);
            check(&Timestamp, transform, times.clone(), &[0, 2]);
        }
        check(&Date, Transform::Day, dates, &[]);
        check(&Timestamp, Transform::Day, times.clone(), &[]);
        check(&Timestamp, Transform::Hour, times, &[0, 2]);
        check(&Int, Transform::Truncate(10), Int32Array::from(vec![i32::MIN, -5, i32::MAX]), &[0]);
        check(&Long, Transform::Truncate(10), Int64Array::from(vec![i64::MIN, -5, i64::MAX]), &[0]);
        check(&Long, Transform::Bucket(4), Int64Array::from(vec![None, None]), &[]);
        check(&PrimitiveType::String, Transform::Truncate(2), StringArray::from(vec!["Baubau"]), &[]);
    }
}
