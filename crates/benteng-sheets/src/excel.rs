//! Excel's workbooks through calamine. Cells are streamed and paid for one by one: a sheet with `A1` and
//! `XFD1048576` has two cells, not 17 thousand million. Formulas are never run; their last results are taken.

use std::fmt::Display;
use std::io::Cursor;

use calamine::{Cell, Data, DataRef, Dimensions, ExcelDateTime, Reader, SheetType, SheetVisible, Style};
use calamine::{Xls, XlsError, XlsOptions, Xlsb, Xlsx, XlsxError};

use crate::date;
use crate::hidden;
use crate::limits::Budget;
use crate::sheet::{Merge, Sheet, Value};
use crate::trouble::Trouble;

/// Merged areas of a sheet beyond this are ignored: nobody makes so many by hand.
const MERGES_MAX: usize = 20_000;

/// Reads an XLSX workbook.
pub(crate) fn xlsx(bytes: &[u8], budget: &mut Budget) -> Result<Vec<Sheet>, Trouble> {
    let mut book: Xlsx<_> = Xlsx::new(Cursor::new(bytes)).map_err(|error| match error {
        XlsxError::Password => Trouble::Locked,
        other => Trouble::damaged(other),
    })?;
    // Counted first: looking for hidden rows unpacks a part for each sheet.
    let listed = listed(&book, budget)?;
    let mut hidden = hidden::rows(bytes, &budget.limits);
    let mut sheets = Vec::new();
    for mut sheet in listed {
        let name = sheet.name.clone().unwrap_or_default();
        sheet.hidden_rows = hidden.remove(&name).unwrap_or_default();
        sheet.merges = merges(book.merge_cells_by_sheet_name(&name).unwrap_or_default());
        let mut cells = book.worksheet_cells_reader(&name).map_err(Trouble::damaged)?;
        let shares: Vec<bool> = cells.styles().iter().map(is_share).collect();
        let share = |style: usize| shares.get(style).copied().unwrap_or(false);
        stream(
            &mut sheet,
            || cells.next_cell_with_style_id().map(|found| found.map(|(cell, style)| (cell, share(style)))),
            budget,
        )?;
        sheets.push(sheet.in_order());
    }
    Ok(sheets)
}

/// Reads an XLSB workbook.
pub(crate) fn xlsb(bytes: &[u8], budget: &mut Budget) -> Result<Vec<Sheet>, Trouble> {
    let mut book: Xlsb<_> = Xlsb::new(Cursor::new(bytes)).map_err(Trouble::damaged)?;
    let mut sheets = Vec::new();
    for mut sheet in listed(&book, budget)? {
        let name = sheet.name.clone().unwrap_or_default();
        sheet.merges = merges(book.merge_cells_by_sheet_name(&name).unwrap_or_default());
        let mut cells = book.worksheet_cells_reader(&name).map_err(Trouble::damaged)?;
        stream(&mut sheet, || cells.next_cell().map(|found| found.map(|cell| (cell, false))), budget)?;
        sheets.push(sheet.in_order());
    }
    Ok(sheets)
}

/// Reads an XLS workbook. Its reader takes all sheets at once, so it gets the limit beforehand.
pub(crate) fn xls(bytes: &[u8], budget: &mut Budget) -> Result<Vec<Sheet>, Trouble> {
    let mut options = XlsOptions::default();
    options.max_cells = usize::try_from(budget.limits.cells).unwrap_or(usize::MAX);
    let mut book = Xls::new_with_options(Cursor::new(bytes), options).map_err(|error| match error {
        XlsError::Password => Trouble::Locked,
        XlsError::CellLimitExceeded { requested, max } => Trouble::too_large(
            format!("Lembar kerja membentang {requested} sel; batasnya {max}."),
            format!("The sheets span {requested} cells; the limit is {max}."),
        ),
        other => Trouble::damaged(other),
    })?;
    let mut sheets = Vec::new();
    for mut sheet in listed(&book, budget)? {
        let name = sheet.name.clone().unwrap_or_default();
        let range = book.worksheet_range(&name).map_err(Trouble::damaged)?;
        let (top, left) = range.start().unwrap_or_default();
        for (row, column, data) in range.used_cells() {
            let at =
                |offset: usize, start: u32| u32::try_from(offset).unwrap_or(u32::MAX).saturating_add(start);
            sheet.put(at(row, top).saturating_add(1), at(column, left), of_data(data), budget)?;
        }
        sheet.merges = merges(book.merge_cells_by_sheet_name(&name).unwrap_or_default());
        sheets.push(sheet.in_order());
    }
    Ok(sheets)
}

fn listed<'a, R: Reader<Cursor<&'a [u8]>>>(book: &R, budget: &Budget) -> Result<Vec<Sheet>, Trouble> {
    let found = book.sheets_metadata();
    let (count, limit) = (found.len(), budget.limits.sheets);
    if count > limit {
        return Err(Trouble::too_large(
            format!("Berkas berisi {count} lembar kerja; batasnya {limit}."),
            format!("The workbook has {count} sheets; the limit is {limit}."),
        ));
    }
    let sheets = found.iter().filter(|sheet| sheet.typ == SheetType::WorkSheet);
    let listed = sheets.map(|sheet| Sheet {
        name: Some(sheet.name.clone()),
        hidden: sheet.visible != SheetVisible::Visible,
        ..Sheet::default()
    });
    Ok(listed.collect())
}

/// Whether a style shows 0.12 as 12 %. People mean the number that they see.
fn is_share(style: &Style) -> bool {
    style.number_format.as_ref().is_some_and(|format| multiplies(&format.format_code))
}

/// Whether a number format has a percent sign that counts: `0"%"` and `0\%` only write one behind the number. Numbers that
/// are not negative follow the part before the first semicolon.
fn multiplies(format: &str) -> bool {
    let (mut signs, mut quoted) = (format.chars(), false);
    while let Some(sign) = signs.next() {
        match sign {
            '"' => quoted = !quoted,
            _ if quoted => {}
            '%' => return true,
            ';' => return false,
            // The next one is written, left free, or repeated.
            '\\' | '_' | '*' => _ = signs.next(),
            _ => {}
        }
    }
    false
}

/// Takes all cells of a sheet, each with whether it is shown as a percentage.
fn stream<'a, E: Display>(
    sheet: &mut Sheet,
    mut next: impl FnMut() -> Result<Option<(Cell<DataRef<'a>>, bool)>, E>,
    budget: &mut Budget,
) -> Result<(), Trouble> {
    while let Some((cell, share)) = next().map_err(Trouble::damaged)? {
        let (row, column) = cell.get_position();
        let value = match cell.get_value() {
            DataRef::SharedString(text) => Value::text(text),
            DataRef::Float(number) if share => Value::percent(*number),
            other => of_data(&Data::from(other.clone())),
        };
        sheet.put(row.saturating_add(1), column, value, budget)?;
    }
    Ok(())
}

fn of_data(data: &Data) -> Value {
    match data {
        Data::Empty => Value::Empty,
        Data::String(text) | Data::DurationIso(text) => Value::text(text),
        Data::Int(number) => Value::number(*number as f64),
        Data::Float(number) => Value::number(*number),
        Data::Bool(value) => Value::Bool(*value),
        Data::DateTime(date) => of_date(date),
        Data::DateTimeIso(text) => {
            date::scan(text).and_then(|found| found.day_first).map_or_else(|| Value::text(text), Value::Date)
        }
        Data::Error(error) => Value::Error(error.to_string()),
    }
}

fn of_date(date: &ExcelDateTime) -> Value {
    let number = date.as_f64();
    match date.as_datetime() {
        // A time of day without a day, or a duration.
        Some(found) if date.is_duration() || (0.0..1.0).contains(&number) => {
            let hours = (number * 24.0).floor();
            Value::Text(format!("{hours:02}:{}", found.format("%M:%S")))
        }
        Some(found) => Value::Date(found),
        None => Value::number(number),
    }
}

fn merges(found: Vec<Dimensions>) -> Vec<Merge> {
    let merge = |area: Dimensions| Merge {
        top: area.start.0.saturating_add(1),
        left: area.start.1,
        bottom: area.end.0.saturating_add(1),
        right: area.end.1,
    };
    found.into_iter().take(MERGES_MAX).map(merge).collect()
}

#[cfg(test)]
mod tests {
    use super::multiplies;

    #[test]
    fn a_percent_sign_that_is_only_written_multiplies_nothing() {
        for format in ["0%", "0.00%", r"#,##0.0\ %", r#""naik "0%"#, "0%;[Red]-0%", "_(0%_)"] {
            assert!(multiplies(format), "{format}");
        }
        for format in ["General", "0.00", r#"0.00"%""#, r"0.00\%", r#"0;0%"#, "0_%", ""] {
            assert!(!multiplies(format), "{format}");
        }
    }
}
