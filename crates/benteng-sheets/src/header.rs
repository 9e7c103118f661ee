//! Where a table begins: titles above, a header of one or more rows, a row that counts the columns, the data.

use std::ops::Range;

use crate::grid::{Grid, Look};
use crate::limits::Budget;
use crate::number;
use crate::periods;
use crate::sheet::Value;
use crate::trouble::Trouble;

/// Rows of data that are looked at to tell a header from them.
const ROWS_COMPARED: usize = 200;
/// Headers have at most so many rows.
const HEADER_ROWS_MAX: usize = 8;

/// Parts of a run of rows, in order.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Head {
    pub(crate) titles: Range<usize>,
    pub(crate) header: Range<usize>,
    pub(crate) body: Range<usize>,
    /// Whether the rows below differ from the header in kind: words above numbers.
    pub(crate) certain: bool,
}

/// Columns that mostly hold numbers or dates.
pub(crate) fn numeric(grid: &Grid, rows: Range<usize>, columns: &Range<usize>) -> Vec<usize> {
    let is_numeric = |column: &usize| {
        let (mut numbers, mut words) = (0, 0);
        for row in rows.clone().take(ROWS_COMPARED) {
            match Look::of(&grid.cells[row][*column]) {
                Look::Number | Look::Year => numbers += 1,
                Look::Word => words += 1,
                Look::Blank | Look::Missing => {}
            }
        }
        numbers > 0 && numbers >= words
    };
    columns.clone().filter(is_numeric).collect()
}

/// Finds the header in a run of rows.
pub(crate) fn find(grid: &Grid, rows: Range<usize>, columns: &Range<usize>) -> Head {
    let mut first = rows.start;
    while first < rows.end && is_title(grid, first, &rows, columns) {
        first += 1;
    }
    let titles = rows.start..first;
    let numeric = numeric(grid, (first + 1).min(rows.end)..rows.end, columns);
    if first >= rows.end || !names_columns(grid, first, &numeric) {
        return Head { titles, header: first..first, body: first..rows.end, certain: false };
    }
    // A cell that spans rows down from the first row says how high the header is.
    let from = grid.spans.partition_point(|span| span.top < first);
    let started = grid.spans[from..].iter().take_while(|span| span.top == first);
    let spans: Vec<_> = started.filter(|span| columns.contains(&span.left)).collect();
    let low = spans.iter().filter(|span| span.bottom - span.top < HEADER_ROWS_MAX);
    let deep = low.map(|span| span.bottom).max().unwrap_or(first);
    let across = spans.iter().any(|span| span.right > span.left);
    let mut end = first + 1;
    while end < rows.end && end - first < HEADER_ROWS_MAX {
        if end > deep && !continues(grid, end, columns, &numeric, across) {
            break;
        }
        end += 1;
    }
    let mut body = end;
    if body < rows.end && counts_columns(grid, body, columns) {
        body += 1;
    }
    Head { titles, header: first..end, body: body..rows.end, certain: !numeric.is_empty() }
}

/// One cell alone above wider rows, or `Kecamatan: Wolio`.
fn is_title(grid: &Grid, row: usize, rows: &Range<usize>, columns: &Range<usize>) -> bool {
    let filled = grid.filled(row, columns);
    match filled.as_slice() {
        [only] => {
            let wider = (row + 1..rows.end.min(row + 30)).any(|below| grid.filled(below, columns).len() > 1);
            // Over some of the columns it names a group of them; down several rows it names the first.
            let names = grid.span_at(row, *only).is_some_and(|span| {
                let group = span.left > columns.start && span.right > span.left;
                group || (span.bottom > span.top && span.right == span.left)
            });
            wider && !names
        }
        _ => is_pair(grid, row, &filled),
    }
}

/// `Kecamatan:` beside `Wolio`, or `Tahun` beside `: 2023`.
pub(crate) fn is_pair(grid: &Grid, row: usize, filled: &[usize]) -> bool {
    let text = |column: usize| grid.cells[row][column].as_text().unwrap_or_default();
    match filled {
        [first, second] => text(*first).ends_with(':') || text(*second).starts_with(':'),
        [_, second, _] => text(*second) == ":",
        _ => false,
    }
}

/// Whether the first row below the titles names columns: words or years where data are numbers.
fn names_columns(grid: &Grid, row: usize, numeric: &[usize]) -> bool {
    // "Jan 2023" is a date to a spreadsheet; below it stand no dates.
    let is_month = |column: &&usize| {
        let below = grid.cells.get(row + 1).map(|cells| &cells[**column]);
        matches!(grid.cells[row][**column], Value::Date(_)) && !matches!(below, Some(Value::Date(_)))
    };
    let looks = numeric
        .iter()
        .filter(|column| !is_month(column))
        .map(|column| (Look::of(&grid.cells[row][*column]), &grid.cells[row][*column]));
    let numbers: Vec<&Value> =
        looks.filter(|(look, _)| *look == Look::Number).map(|(_, value)| value).collect();
    if numbers.is_empty() {
        return true;
    }
    // Days of a month: 1, 2, 3, …
    let number = |value: &&Value| match value {
        Value::Number(number) => Some(*number),
        Value::Text(text) => number::scan(text).and_then(|found| found.point),
        _ => None,
    };
    let numbers: Vec<f64> = numbers.iter().filter_map(number).collect();
    numbers.len() >= 5 && numbers.windows(2).all(|pair| pair[1] == pair[0] + 1.0)
}

/// Whether a row below the first still belongs to the header.
fn continues(grid: &Grid, row: usize, columns: &Range<usize>, numeric: &[usize], across: bool) -> bool {
    let (mut words, mut years, mut others) = (0, 0, 0);
    for column in numeric {
        match Look::of(&grid.cells[row][*column]) {
            Look::Word => words += 1,
            Look::Year => years += 1,
            Look::Number | Look::Missing => others += 1,
            Look::Blank => {}
        }
    }
    let unlabelled = grid.cells[row][columns.start].is_empty();
    if numeric.is_empty() {
        return unlabelled && across;
    }
    let named = words > 0 && years == 0 && words * 2 >= numeric.len();
    others == 0 && ((unlabelled && words + years > 0) || named)
}

/// `(1) (2) (3)` below the header.
fn counts_columns(grid: &Grid, row: usize, columns: &Range<usize>) -> bool {
    let filled = grid.filled(row, columns);
    let mut bracketed = 0;
    let mut number = |column: &usize| match &grid.cells[row][*column] {
        Value::Number(number) => Some(*number),
        Value::Text(text) => {
            let bare = text.trim_matches(|c: char| "()[].".contains(c));
            bracketed += usize::from(bare.len() + 2 == text.len());
            bare.parse().ok()
        }
        _ => None,
    };
    let numbers: Vec<f64> = filled.iter().map_while(&mut number).collect();
    let in_order = numbers.first() == Some(&1.0) && numbers.windows(2).all(|pair| pair[1] == pair[0] + 1.0);
    numbers.len() == filled.len() && in_order && (numbers.len() >= 3 || bracketed >= 2)
}

/// What the header says of each column, from its upper rows to its lower ones.
pub(crate) fn paths(
    grid: &Grid,
    header: &Range<usize>,
    columns: &Range<usize>,
    budget: &mut Budget,
) -> Result<Vec<Vec<String>>, Trouble> {
    let mut names: Vec<Vec<String>> = vec![vec![String::new(); columns.len()]; header.len()];
    for (names, row) in names.iter_mut().zip(header.clone()) {
        for (name, column) in names.iter_mut().zip(columns.clone()) {
            *name = shown(&grid.cells[row][column]);
        }
    }
    let from = grid.spans.partition_point(|span| span.top < header.start);
    let mut merged = vec![false; header.len()];
    // Bounded, because spans of a crafted file may lie upon each other.
    for span in grid.spans[from..].iter().take_while(|span| span.top < header.end).take(4096) {
        merged[span.top - header.start] = true;
        let text = shown(&grid.cells[span.top][span.left]);
        for row in span.top..=span.bottom.min(header.end - 1) {
            for column in span.left.max(columns.start)..=span.right.min(columns.end.saturating_sub(1)) {
                budget.copy(text.len())?;
                names[row - header.start][column - columns.start].clone_from(&text);
            }
        }
    }
    // Without merged cells (CSV), a heading holds until the next one, wherever a lower row goes on.
    for (row, merged) in merged.iter().enumerate().take(names.len().saturating_sub(1)) {
        for column in 1..columns.len() {
            let below = names[row + 1..].iter().any(|lower| !lower[column].is_empty());
            if !merged && names[row][column].is_empty() && below && column > 1 {
                budget.copy(names[row][column - 1].len())?;
                names[row][column] = names[row][column - 1].clone();
            }
        }
    }
    let path = |column: usize| {
        let mut path: Vec<String> = Vec::new();
        for name in names.iter().map(|row| &row[column]).filter(|name| !name.is_empty()) {
            if path.last() != Some(name) {
                path.push(name.clone());
            }
        }
        path
    };
    Ok((0..columns.len()).map(path).collect())
}

fn shown(value: &Value) -> String {
    match value {
        // Excel makes a date of "Jan 2023".
        Value::Date(date) => periods::month_and_year(date.date()),
        other => other.shown().split_whitespace().collect::<Vec<_>>().join(" "),
    }
}
