//! A sheet without its blank rows and columns, so that two cells far apart cost no more than two.

use std::collections::BTreeSet;
use std::ops::Range;

use crate::date;
use crate::limits::Budget;
use crate::number;
use crate::sheet::{Sheet, Value};
use crate::trouble::Trouble;

/// A merged area, both ends included; in rows and columns of the grid.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Span {
    pub(crate) top: usize,
    pub(crate) bottom: usize,
    pub(crate) left: usize,
    pub(crate) right: usize,
}

pub(crate) struct Grid {
    /// Row of the sheet for each row of the grid.
    pub(crate) places: Vec<u32>,
    /// Column of the sheet for each column of the grid.
    pub(crate) columns: Vec<u32>,
    pub(crate) cells: Vec<Vec<Value>>,
    pub(crate) spans: Vec<Span>,
    /// Whether blank rows lie above.
    gaps: Vec<bool>,
}

/// What a cell looks like to somebody who searches for the header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Look {
    Blank,
    /// A mark for "no value".
    Missing,
    Number,
    /// 1900 to 2100: a value or a heading.
    Year,
    Word,
}

/// Marks that people put where they have no value.
pub(crate) fn is_missing(text: &str) -> bool {
    const MARKS: &[&str] = &[
        "-",
        "--",
        "---",
        "\u{2013}",
        "\u{2014}",
        "\u{2212}",
        "...",
        "..",
        "\u{2026}",
        "n/a",
        "#n/a",
        "na",
        "nan",
        "null",
        "tad",
        "nihil",
        "tidak ada data",
        "data tidak tersedia",
        "tidak tersedia",
    ];
    text.len() <= 24 && MARKS.iter().any(|mark| text.eq_ignore_ascii_case(mark))
}

impl Look {
    pub(crate) fn of(value: &Value) -> Look {
        let year = |number: f64| (1900.0..=2100.0).contains(&number) && number.fract() == 0.0;
        match value {
            Value::Empty => Look::Blank,
            Value::Number(number) if year(*number) => Look::Year,
            Value::Number(_) | Value::Bool(_) | Value::Date(_) => Look::Number,
            Value::Error(_) => Look::Missing,
            Value::Text(text) if is_missing(text) => Look::Missing,
            Value::Text(text) => match number::scan(text) {
                Some(found) if text.len() == 4 && found.point.is_some_and(year) => Look::Year,
                Some(_) => Look::Number,
                None if date::scan(text).is_some() => Look::Number,
                None => Look::Word,
            },
        }
    }
}

impl Grid {
    pub(crate) fn new(sheet: Sheet, budget: &mut Budget) -> Result<Grid, Trouble> {
        let columns: BTreeSet<u32> =
            sheet.rows.iter().flat_map(|row| row.cells.iter().map(|cell| cell.0)).collect();
        let columns: Vec<u32> = columns.into_iter().collect();
        budget.columns(columns.len())?;
        let area = (sheet.rows.len() as u64).saturating_mul(columns.len() as u64);
        budget.spread(area)?;
        let places: Vec<u32> = sheet.rows.iter().map(|row| row.number).collect();
        let mut cells = Vec::with_capacity(places.len());
        for row in sheet.rows {
            let mut line = vec![Value::Empty; columns.len()];
            for (column, value) in row.cells {
                if let Ok(at) = columns.binary_search(&column) {
                    line[at] = value;
                }
            }
            cells.push(line);
        }
        let mut merges = sheet.merges;
        merges.sort_by_key(|merge| merge.top);
        let mut spans = Vec::new();
        for merge in &merges {
            let (Ok(top), Ok(left)) = (places.binary_search(&merge.top), columns.binary_search(&merge.left))
            else {
                continue;
            };
            let bottom = places.partition_point(|place| *place <= merge.bottom).max(top + 1) - 1;
            let right = columns.partition_point(|column| *column <= merge.right).max(left + 1) - 1;
            if (bottom > top || right > left) && !cells[top][left].is_empty() {
                spans.push(Span { top, bottom, left, right });
            }
        }
        // Rows that a merged cell covers are blank in the file and not to the eye.
        let (mut gaps, mut covered, mut next) = (vec![false; places.len()], 0_u32, 0);
        for (at, gap) in gaps.iter_mut().enumerate().skip(1) {
            while let Some(merge) = merges.get(next).filter(|merge| merge.top <= places[at - 1]) {
                covered = covered.max(merge.bottom);
                next += 1;
            }
            *gap = places[at] - places[at - 1] > 1 && covered < places[at] - 1;
        }
        Ok(Grid { places, columns, cells, spans, gaps })
    }

    /// Columns of a row that hold something.
    pub(crate) fn filled(&self, row: usize, columns: &Range<usize>) -> Vec<usize> {
        columns.clone().filter(|column| !self.cells[row][*column].is_empty()).collect()
    }

    /// Runs of rows with something in these columns, without a blank row between them.
    pub(crate) fn bands(&self, rows: Range<usize>, columns: &Range<usize>) -> Vec<Range<usize>> {
        let mut bands: Vec<Range<usize>> = Vec::new();
        for row in rows {
            if self.cells[row][columns.clone()].iter().all(Value::is_empty) {
                continue;
            }
            match bands.last_mut() {
                Some(band) if band.end == row && !self.gaps[row] => band.end = row + 1,
                _ => bands.push(row..row + 1),
            }
        }
        bands
    }

    /// The span that begins at a cell.
    pub(crate) fn span_at(&self, row: usize, column: usize) -> Option<&Span> {
        let from = self.spans.partition_point(|span| span.top < row);
        self.spans[from..].iter().take_while(|span| span.top == row).find(|span| span.left == column)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::Limits;

    #[test]
    fn two_cells_in_far_corners_cost_two_rows_and_two_columns() {
        let mut budget = Budget::new(Limits::default());
        let mut sheet = Sheet::default();
        for (row, column) in [(1, 0), (1_048_576, 16_383)] {
            sheet.put(row, column, Value::Number(1.0), &mut budget).expect("two cells are cheap");
        }
        let grid = Grid::new(sheet, &mut budget).expect("a small grid");
        assert_eq!((grid.cells.len(), grid.columns.as_slice()), (2, [0, 16_383].as_slice()));
        assert_eq!(grid.bands(0..2, &(0..2)).len(), 2);
    }
}
