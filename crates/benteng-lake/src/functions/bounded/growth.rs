//! How many bytes a call would make, told from its arguments: rather too many than too few.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type, IntervalMonthDayNanoType, TimeUnit};
use benteng_sheets::width::width;
use datafusion::error::Result;
use datafusion::functions::regex::compile_regex;
use datafusion::logical_expr::ColumnarValue;

use super::{MADE_MAX, Rule};

/// In nanoseconds.
const DAY: i128 = 86_400_000_000_000;

/// Bytes for all rows together; counted no further than the bound.
pub(super) fn of(rule: Rule, args: &[ColumnarValue]) -> Result<usize> {
    let call = Call::new(args)?;
    Ok(match rule {
        Rule::Repeat => call.sum(|row| Some(call.count(1, row)?.saturating_mul(call.text(0, row)?.len()))),
        // A character has up to four bytes.
        Rule::Pad => call.sum(|row| Some(call.count(1, row)?.saturating_mul(4))),
        Rule::Replace => call.sum(|row| {
            let from = call.text(1, row)?;
            let more = call.text(2, row)?.len().checked_sub(from.len()).filter(|more| *more > 0)?;
            Some(call.text(0, row)?.matches(from).count().saturating_mul(more))
        }),
        Rule::Pattern => patterns(&call),
        Rule::Copies => call.sum(|row| Some(call.count(1, row)?.saturating_mul(call.weight(0, row)?))),
        Rule::Resize => call.sum(|row| {
            let null = width(call.value(0, row)?.0.data_type());
            Some(call.count(1, row)?.saturating_mul(call.weight(2, row).unwrap_or(null)))
        }),
        Rule::Elements => call.sum(|row| {
            let (lists, at) = call.value(0, row)?;
            Some(elements(lists, at)?.len().saturating_mul(call.weight(2, row)?))
        }),
        Rule::Join => call.sum(|row| {
            let (lists, at) = call.value(0, row)?;
            let each = call.text(1, row).map_or(0, str::len) + call.text(2, row).map_or(0, str::len);
            Some(leaves(lists, at).saturating_mul(each))
        }),
        Rule::Series => call.sum(|row| Some(steps(&call, row)?.saturating_mul(8))),
        Rule::Type => 0,
    })
}

/// `regexp_replace`. Matches are counted only if one at each byte would be too much.
fn patterns(call: &Call) -> usize {
    let made = |row: usize, matches: usize| -> Option<usize> {
        let (text, to) = (call.text(0, row)?, call.text(2, row)?);
        let matches = if call.text(3, row).is_some_and(|flags| flags.contains('g')) { matches } else { 1 };
        // Matches do not overlap: a group that is named brings the text once at most.
        let groups = to.matches(['\\', '$']).count().saturating_mul(text.len());
        Some(matches.saturating_mul(to.len()).saturating_add(groups))
    };
    let most = call.sum(|row| made(row, call.text(0, row)?.len() + 1));
    if most <= MADE_MAX {
        return most;
    }
    let (mut last, mut compiled) = (("", ""), compile_regex("", None));
    call.sum(|row| {
        let (text, pattern, flags) =
            (call.text(0, row)?, call.text(1, row)?, call.text(3, row).unwrap_or(""));
        if last != (pattern, flags) {
            last = (pattern, flags);
            compiled = compile_regex(pattern, Some(flags.replace('g', "").as_str()));
        }
        made(row, compiled.as_ref().map_or(text.len() + 1, |pattern| pattern.find_iter(text).count()))
    })
}

/// Values of a series of numbers, days or moments.
fn steps(call: &Call, row: usize) -> Option<usize> {
    if call.arguments.len() == 1 {
        return call.count(0, row);
    }
    let way = call.number(1, row)? - call.number(0, row)?;
    let step =
        match call.value(2, row).map(|(all, at)| (all.as_primitive_opt::<IntervalMonthDayNanoType>(), at)) {
            None => 1,
            Some((None, _)) => call.number(2, row)?,
            Some((Some(all), at)) => {
                let step = all.is_valid(at).then(|| all.value(at))?;
                let parts = [
                    i128::from(step.months) * 28 * DAY,
                    i128::from(step.days) * DAY,
                    i128::from(step.nanoseconds),
                ];
                // Forth and back: `1 day -24 hours` never arrives.
                if parts.iter().any(|part| *part > 0) && parts.iter().any(|part| *part < 0) {
                    return Some(usize::MAX);
                }
                parts.iter().sum::<i128>()
            }
        };
    Some(usize::try_from(way.checked_div(step)?.max(0)).unwrap_or(usize::MAX))
}

/// The arguments of a call: their values, one if constant, and for times the nanoseconds of a unit.
struct Call {
    arguments: Vec<(ArrayRef, i128)>,
    rows: usize,
}

impl Call {
    fn new(args: &[ColumnarValue]) -> Result<Call> {
        let mut call = Call { arguments: Vec::new(), rows: 1 };
        for arg in args {
            if let ColumnarValue::Array(values) = arg {
                call.rows = values.len();
            }
            let values = arg.to_array(1)?;
            let values = match values.data_type() {
                DataType::Dictionary(_, of) => cast(&values, of)?,
                DataType::RunEndEncoded(_, of) => cast(&values, of.data_type())?,
                _ => Arc::clone(&values),
            };
            let unit = match values.data_type() {
                DataType::Date32 => Some(DAY),
                DataType::Timestamp(TimeUnit::Second, _) => Some(1_000_000_000),
                DataType::Timestamp(TimeUnit::Millisecond, _) | DataType::Date64 => Some(1_000_000),
                DataType::Timestamp(TimeUnit::Microsecond, _) => Some(1000),
                DataType::Timestamp(TimeUnit::Nanosecond, _) => Some(1),
                other => other.is_integer().then_some(1),
            };
            call.arguments.push(match unit {
                Some(unit) => (cast(&values, &DataType::Int64)?, unit),
                None => (values, 1),
            });
        }
        Ok(call)
    }

    /// Adds the rows up; `None`: a row makes nothing.
    fn sum(&self, each: impl FnMut(usize) -> Option<usize>) -> usize {
        total((0..self.rows).filter_map(each))
    }

    fn value(&self, argument: usize, row: usize) -> Option<(&ArrayRef, usize)> {
        let (values, _) = self.arguments.get(argument)?;
        Some((values, if values.len() == 1 { 0 } else { row }))
    }

    fn number(&self, argument: usize, row: usize) -> Option<i128> {
        let (values, at) = self.value(argument, row)?;
        let values = values.as_primitive_opt::<Int64Type>()?;
        values.is_valid(at).then(|| i128::from(values.value(at)) * self.arguments[argument].1)
    }

    fn count(&self, argument: usize, row: usize) -> Option<usize> {
        usize::try_from(self.number(argument, row)?).ok()
    }

    fn text(&self, argument: usize, row: usize) -> Option<&str> {
        let (values, at) = self.value(argument, row)?;
        if values.is_valid(at) { text(values, at) } else { None }
    }

    fn weight(&self, argument: usize, row: usize) -> Option<usize> {
        self.value(argument, row).map(|(values, at)| weight(values, at))
    }
}

/// A sum, or `usize::MAX` once it is beyond the bound.
fn total(mut parts: impl Iterator<Item = usize>) -> usize {
    let sum = parts.try_fold(0_usize, |sum, part| sum.checked_add(part).filter(|sum| *sum <= MADE_MAX));
    sum.unwrap_or(usize::MAX)
}

fn text(values: &ArrayRef, at: usize) -> Option<&str> {
    match values.data_type() {
        DataType::Utf8 => Some(values.as_string::<i32>().value(at)),
        DataType::LargeUtf8 => Some(values.as_string::<i64>().value(at)),
        DataType::Utf8View => Some(values.as_string_view().value(at)),
        _ => None,
    }
}

/// What a list or a map holds, or a key stands for.
fn elements(values: &ArrayRef, at: usize) -> Option<ArrayRef> {
    match values.data_type() {
        DataType::List(_) => Some(values.as_list::<i32>().value(at)),
        DataType::LargeList(_) => Some(values.as_list::<i64>().value(at)),
        DataType::ListView(_) => Some(values.as_list_view::<i32>().value(at)),
        DataType::LargeListView(_) => Some(values.as_list_view::<i64>().value(at)),
        DataType::FixedSizeList(..) => Some(values.as_fixed_size_list().value(at)),
        DataType::Map(..) => Some(Arc::new(values.as_map().value(at))),
        DataType::Dictionary(_, of) => cast(&values.slice(at, 1), of).ok(),
        _ => None,
    }
}

fn leaves(values: &ArrayRef, at: usize) -> usize {
    elements(values, at).map_or(1, |all| total((0..all.len()).map(|at| leaves(&all, at))))
}

/// Bytes of one value.
fn weight(values: &ArrayRef, at: usize) -> usize {
    let more = match values.data_type() {
        DataType::Binary => values.as_binary::<i32>().value(at).len(),
        DataType::LargeBinary => values.as_binary::<i64>().value(at).len(),
        DataType::BinaryView => values.as_binary_view().value(at).len(),
        DataType::Struct(_) => total(values.as_struct().columns().iter().map(|column| weight(column, at))),
        DataType::Union(..) | DataType::RunEndEncoded(..) => values.get_buffer_memory_size(),
        _ => match elements(values, at) {
            Some(all) => total((0..all.len()).map(|at| weight(&all, at))),
            None => text(values, at).map_or(0, str::len),
        },
    };
    width(values.data_type()).saturating_add(more)
}
