//! A sheet as every reader hands it on: rows of cells, merged areas, nothing interpreted yet.

use chrono::{NaiveDateTime, NaiveTime, Timelike};

use crate::limits::Budget;
use crate::trouble::Trouble;

/// What a cell holds. Texts are trimmed and never empty.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) enum Value {
    #[default]
    Empty,
    Text(String),
    Number(f64),
    Bool(bool),
    Date(NaiveDateTime),
    /// A formula without a result: `#REF!`.
    Error(String),
}

impl Value {
    /// A text without the blanks around it; line breaks and tabs within become blanks.
    pub(crate) fn text(raw: &str) -> Value {
        const BREAKS: [char; 3] = ['\n', '\r', '\t'];
        let invisible = |c: char| c.is_whitespace() || matches!(c, '\u{feff}' | '\u{200b}' | '\0');
        let trimmed = raw.trim_matches(invisible);
        if trimmed.is_empty() {
            return Value::Empty;
        }
        // One character is looked for by whole words; a set of them decodes the text, and that may be gigabytes.
        if !BREAKS.into_iter().any(|one| trimmed.contains(one)) {
            return Value::Text(trimmed.to_owned());
        }
        let pieces = trimmed.split(BREAKS).map(str::trim).filter(|piece| !piece.is_empty());
        Value::Text(pieces.collect::<Vec<_>>().join(" "))
    }

    pub(crate) fn number(number: f64) -> Value {
        if number.is_finite() { Value::Number(number) } else { Value::Error("#NUM!".into()) }
    }

    /// 0.1234 that is shown as 12.34 %; rounded, because a hundred times a float is not exact.
    pub(crate) fn percent(share: f64) -> Value {
        Value::number((share * 1e12).round() / 1e10)
    }

    pub(crate) fn is_empty(&self) -> bool {
        matches!(self, Value::Empty)
    }

    pub(crate) fn as_text(&self) -> Option<&str> {
        if let Value::Text(text) = self { Some(text) } else { None }
    }

    /// The cell as a person sees it.
    pub(crate) fn shown(&self) -> String {
        match self {
            Value::Empty => String::new(),
            Value::Text(text) | Value::Error(text) => text.clone(),
            Value::Number(number) => number.to_string(),
            Value::Bool(value) => if *value { "TRUE" } else { "FALSE" }.into(),
            Value::Date(date) if date.time() == NaiveTime::MIN => date.date().to_string(),
            Value::Date(date) if date.nanosecond() == 0 => date.format("%Y-%m-%d %H:%M:%S").to_string(),
            Value::Date(date) => date.to_string(),
        }
    }
}

/// One row; cells in order of their columns, the first column is 0.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Row {
    /// As the spreadsheet shows it: the first row is 1.
    pub(crate) number: u32,
    pub(crate) cells: Vec<(u32, Value)>,
}

/// A merged area, with both ends; rows from 1, columns from 0.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Merge {
    pub(crate) top: u32,
    pub(crate) left: u32,
    pub(crate) bottom: u32,
    pub(crate) right: u32,
}

/// Where the header of a sheet is.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) enum Layout {
    /// To be found: a person made the sheet.
    #[default]
    Free,
    /// The first row names the fields: a program made it.
    Records,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Sheet {
    /// `None` where the format has no sheets.
    pub(crate) name: Option<String>,
    pub(crate) hidden: bool,
    /// Rows that are hidden, as far as the format tells.
    pub(crate) hidden_rows: Vec<u32>,
    pub(crate) rows: Vec<Row>,
    pub(crate) merges: Vec<Merge>,
    pub(crate) layout: Layout,
}

impl Sheet {
    /// Adds a cell; pays for it. Rows may come in any order.
    pub(crate) fn put(
        &mut self,
        row: u32,
        column: u32,
        value: Value,
        budget: &mut Budget,
    ) -> Result<(), Trouble> {
        if value.is_empty() {
            return Ok(());
        }
        budget.cell(&value)?;
        match self.rows.last_mut() {
            Some(last) if last.number == row => last.cells.push((column, value)),
            _ => self.rows.push(Row { number: row, cells: vec![(column, value)] }),
        }
        Ok(())
    }

    /// Puts rows and cells in order, which files may lack.
    pub(crate) fn in_order(mut self) -> Sheet {
        if !self.rows.is_sorted_by(|a, b| a.number < b.number) {
            self.rows.sort_by_key(|row| row.number);
            self.rows.dedup_by(|next, kept| {
                let same = next.number == kept.number;
                if same {
                    kept.cells.append(&mut next.cells);
                }
                same
            });
        }
        for row in &mut self.rows {
            if !row.cells.is_sorted_by(|a, b| a.0 < b.0) {
                row.cells.sort_by_key(|cell| cell.0);
                row.cells.dedup_by_key(|cell| cell.0);
            }
        }
        self
    }
}

/// `0` is `A`, `27` is `AB`.
pub(crate) fn letters(column: u32) -> String {
    let mut rest = u64::from(column) + 1;
    let mut out = Vec::new();
    while rest > 0 {
        out.push(char::from(b'A' + u8::try_from((rest - 1) % 26).unwrap_or(0)));
        rest = (rest - 1) / 26;
    }
    out.iter().rev().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_named_as_in_a_spreadsheet() {
        for (column, name) in [(0, "A"), (25, "Z"), (26, "AA"), (701, "ZZ"), (702, "AAA"), (16383, "XFD")] {
            assert_eq!(letters(column), name);
        }
    }

    #[test]
    fn texts_lose_blanks_around_and_line_breaks_within() {
        assert_eq!(Value::text(" \u{a0}Hak \nMilik\t"), Value::Text("Hak Milik".into()));
        assert_eq!(Value::text("\u{feff} \r\n"), Value::Empty);
        for raw in ["Hak\rMilik", "Hak\tMilik"] {
            assert_eq!(Value::text(raw), Value::Text("Hak Milik".into()));
        }
    }
}
