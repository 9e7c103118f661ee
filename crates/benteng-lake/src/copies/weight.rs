//! Bytes of rows once each has its own values. Plain texts and lists are told by their offsets, at once.

use std::ops::Range;

use arrow::array::{Array, ArrayRef, AsArray, downcast_dictionary_array};
use arrow::datatypes::{ArrowNativeType, DataType};
use benteng_sheets::width::width;

/// Bytes of a piece, where rows are taken in pieces.
pub(super) const PIECE_MAX: usize = 32 << 20;

/// Whether a value of the type can be long.
pub(super) fn varies(kind: &DataType) -> bool {
    !kind.is_primitive() && !matches!(kind, DataType::Boolean | DataType::Null)
}

/// Whether rows of the type can share one value.
pub(super) fn shares(kind: &DataType) -> bool {
    matches!(kind, DataType::Utf8View | DataType::BinaryView | DataType::Dictionary(..))
}

/// Cuts rows into pieces, in order, that are light or a single row. One piece at least.
pub(super) fn pieces(rows: Range<usize>, weigh: &dyn Fn(Range<usize>) -> usize) -> Vec<Range<usize>> {
    if rows.len() <= 1 || weigh(rows.clone()) <= PIECE_MAX {
        return Vec::from([rows]);
    }
    let middle = rows.start + rows.len() / 2;
    [pieces(rows.start..middle, weigh), pieces(middle..rows.end, weigh)].concat()
}

/// Of several columns.
pub(super) fn of_all(columns: &[ArrayRef], rows: Range<usize>) -> usize {
    total(columns.iter().map(|column| of(column, rows.start..rows.end)))
}

/// Of one column.
pub(super) fn of(column: &ArrayRef, rows: Range<usize>) -> usize {
    // The lowest four bytes of a view are its length.
    let viewed = |views: &[u128]| total(views.iter().map(|view| *view as u32 as usize));
    if let Some((values, within)) = elements(column, &rows) {
        return of(values, within).saturating_add(4 * rows.len());
    }
    let places = 4 * rows.len();
    places.saturating_add(match column.data_type() {
        DataType::Utf8 => span(column.as_string::<i32>().value_offsets(), &rows).len(),
        DataType::LargeUtf8 => span(column.as_string::<i64>().value_offsets(), &rows).len(),
        DataType::Binary => span(column.as_binary::<i32>().value_offsets(), &rows).len(),
        DataType::LargeBinary => span(column.as_binary::<i64>().value_offsets(), &rows).len(),
        DataType::Utf8View => viewed(&column.as_string_view().views()[rows]),
        DataType::BinaryView => viewed(&column.as_binary_view().views()[rows]),
        DataType::Struct(_) => of_all(column.as_struct().columns(), rows),
        DataType::Map(..) => {
            of_all(column.as_map().entries().columns(), span(column.as_map().value_offsets(), &rows))
        }
        DataType::Dictionary(..) => looked_up(column.as_ref(), rows),
        DataType::Boolean | DataType::Null => return rows.len(),
        other => return width(other).saturating_mul(rows.len()),
    })
}

/// The elements of all lists of a column, and which of them these rows have.
pub(super) fn elements<'a>(
    column: &'a ArrayRef,
    rows: &Range<usize>,
) -> Option<(&'a ArrayRef, Range<usize>)> {
    match column.data_type() {
        DataType::List(_) => {
            let lists = column.as_list::<i32>();
            Some((lists.values(), span(lists.value_offsets(), rows)))
        }
        DataType::LargeList(_) => {
            let lists = column.as_list::<i64>();
            Some((lists.values(), span(lists.value_offsets(), rows)))
        }
        DataType::FixedSizeList(_, each) => {
            let each = usize::try_from(*each).ok()?;
            Some((column.as_fixed_size_list().values(), rows.start * each..rows.end * each))
        }
        _ => None,
    }
}

pub(super) fn total(parts: impl Iterator<Item = usize>) -> usize {
    parts.fold(0, usize::saturating_add)
}

fn looked_up(column: &dyn Array, rows: Range<usize>) -> usize {
    downcast_dictionary_array!(
        column => total(rows.filter_map(|row| column.key(row)).map(|at| of(column.values(), at..at + 1))),
        _ => 0
    )
}

fn span<O: ArrowNativeType>(offsets: &[O], rows: &Range<usize>) -> Range<usize> {
    offsets[rows.start].as_usize()..offsets[rows.end].as_usize()
}
