//! What the header says of each column: labels, names, units, and what it says of all of them.

use crate::block::{Block, Column, Line};
use crate::grid::Look;
use crate::limits::Budget;
use crate::names::{Taken, indonesian, is_english, slug};
use crate::number;
use crate::outline::is_total;
use crate::periods;
use crate::sheet::Value;
use crate::trouble::Trouble;
use crate::units;

/// The header of one column, read.
#[derive(Clone, Debug)]
pub(crate) struct Head {
    /// Rows of the header, without what stands above every column.
    pub(crate) path: Vec<String>,
    /// All of it, as the file has it.
    pub(crate) label: String,
    /// Name in SQL as long as nothing else has it.
    pub(crate) name: String,
    pub(crate) unit: Option<String>,
}

/// Reads a header; also gives the words that stand above all columns of numbers, such as `Jumlah Penduduk`.
pub(crate) fn read(block: &Block) -> (Vec<Head>, Option<String>) {
    let columns = &block.columns;
    let labels: Vec<bool> = (0..columns.len()).map(|column| is_label(block, column)).collect();
    let mut paths: Vec<Vec<String>> = columns.iter().map(|column| column.path.clone()).collect();
    let mut measure: Option<String> = None;
    while let Some(text) = common(&paths, &labels) {
        for path in paths.iter_mut().filter(|path| path.len() > 1) {
            path.retain(|part| *part != text);
        }
        // "Tahun" above the years names them, not what was counted.
        if !["tahun", "year", "bulan", "month", "periode", "uraian"]
            .contains(&slug(indonesian(&text)).as_str())
        {
            measure.get_or_insert(text);
        }
    }
    let mut taken = Taken::default();
    let head = |(path, column): (Vec<String>, &Column)| {
        let unit = path.iter().rev().find_map(|part| units::split(part).1);
        let unit = unit.or_else(|| path.last().filter(|part| part.as_str() == "%").cloned());
        let name = taken.name(&words(&path), unit.as_deref(), "kolom");
        Head { label: column.path.join(" \u{2013} "), path, name, unit }
    };
    (paths.into_iter().zip(columns).map(head).collect(), measure)
}

/// Whether a column holds words, nothing, or the numbers of the rows.
fn is_label(block: &Block, column: usize) -> bool {
    let (mut words, mut numbers) = (0, 0);
    for line in block.lines.iter().take(200) {
        match Look::of(&line.cells[column]) {
            Look::Word => words += 1,
            Look::Number | Look::Year => numbers += 1,
            Look::Blank | Look::Missing => {}
        }
    }
    words >= numbers
}

/// A text that stands in every header of more than one row, and is no year.
fn common(paths: &[Vec<String>], labels: &[bool]) -> Option<String> {
    // "Dokter" above two of three columns of numbers belongs to the names of these two.
    if paths.iter().zip(labels).any(|(path, label)| path.len() < 2 && !label) {
        return None;
    }
    let mut deep = paths.iter().filter(|path| path.len() > 1);
    let first = deep.next()?;
    let others: Vec<_> = deep.collect();
    let alone = others.is_empty() && !first.iter().any(|part| periods::find(part).is_some());
    let shared = |text: &&String| {
        periods::find(text).is_none() && others.iter().all(|path| path.contains(text)) && !is_total(text)
    };
    first.iter().find(shared).filter(|_| !alone).cloned()
}

/// The words of a header for its name: Indonesian, without units.
pub(crate) fn words(path: &[String]) -> String {
    // A second row may say the same in English.
    let said =
        path.iter().enumerate().filter(|(at, part)| *at == 0 || !is_english(part)).map(|(_, part)| part);
    let words = said.map(|part| indonesian(&units::split(part).0).to_owned());
    words.collect::<Vec<_>>().join(" ")
}

/// `1`, `2.`, `1.2`, `a)`, `IV`: what stands before a row.
fn is_mark(value: &Value) -> bool {
    let text = value.shown();
    let bare = text.trim_end_matches(['.', ')']);
    let roman = bare.len() <= 6 && bare.bytes().all(|b| b"IVXLC".contains(&b.to_ascii_uppercase()));
    let letter = bare.len() == 1 && bare.bytes().all(|b| b.is_ascii_alphabetic());
    !bare.is_empty() && (roman || letter || bare.bytes().all(|b| b.is_ascii_digit() || b == b'.'))
}

fn is_whole(value: &Value) -> bool {
    value.shown().trim_end_matches(['.', ')']).bytes().all(|b| b.is_ascii_digit())
}

/// Takes units out of cells where all of a column have the same: `1,5 km`.
pub(crate) fn take_units(block: &mut Block) -> Vec<Option<String>> {
    let split = |value: &Value| {
        let (number, unit) = value.as_text()?.split_once(' ')?;
        number::scan(number).and(units::of(unit)).map(|unit| (number.to_owned(), unit))
    };
    let common = |column: usize| {
        let mut values =
            block.lines.iter().map(|line| &line.cells[column]).filter(|value| value.as_text().is_some());
        let (_, unit) = split(values.next()?)?;
        let more = values.clone().count() > 0;
        (more && values.all(|value| split(value).is_some_and(|found| found.1 == unit))).then_some(unit)
    };
    let found: Vec<Option<String>> = (0..block.columns.len()).map(common).collect();
    for (column, _) in found.iter().enumerate().filter(|(_, unit)| unit.is_some()) {
        for line in &mut block.lines {
            if let Some((number, _)) = split(&line.cells[column]) {
                line.cells[column] = Value::Text(number);
            }
        }
    }
    found
}

/// Takes the marks of all rows out of their cells, where they would pass for labels. `Jumlah` stays.
pub(crate) fn take_marks(block: &mut Block, column: usize) {
    for line in block.lines.iter_mut().filter(|line| is_mark(&line.cells[column])) {
        line.mark = std::mem::take(&mut line.cells[column]);
    }
}

/// Fills a first column that names only the first row of each group, as people do without merging cells.
/// Returns how many rows it filled.
pub(crate) fn fill_down(
    block: &mut Block,
    skipped: Option<usize>,
    budget: &mut Budget,
) -> Result<usize, Trouble> {
    let mut columns = (0..block.columns.len()).filter(|column| skipped != Some(*column));
    let (Some(first), Some(second)) = (columns.next(), columns.next()) else { return Ok(0) };
    let is_row =
        |line: &Line| line.cells[second].as_text().is_some_and(|text| !is_total(text)) && line.filled() > 1;
    let rows = || block.lines.iter().filter(|line| is_row(line));
    let named = rows().filter(|line| line.cells[first].as_text().is_some()).count();
    let blank = rows().filter(|line| line.cells[first].is_empty()).count();
    let begins = rows().next().is_some_and(|line| line.cells[first].as_text().is_some());
    // Where few are blank, somebody forgot them.
    if !begins || blank * 2 < named || named + blank < block.lines.len().div_ceil(2) {
        return Ok(0);
    }
    let mut current = Value::Empty;
    let mut filled = 0;
    for line in &mut block.lines {
        if !line.cells[first].is_empty() {
            current.clone_from(&line.cells[first]);
        } else if line.cells[second].as_text().is_some_and(|text| !is_total(text)) && line.filled() > 1 {
            if let Value::Text(text) | Value::Error(text) = &current {
                budget.copy(text.len())?;
            }
            line.cells[first].clone_from(&current);
            filled += 1;
        }
    }
    Ok(filled)
}

/// The column that only counts the rows, and the rows where it does not.
pub(crate) fn row_numbers(block: &Block) -> Option<(usize, Vec<usize>)> {
    const NAMES: &[&str] = &["no", "nomor", "nomer", "nr", "no_urut", "nomor_urut", "urut", ""];
    let path = |column: usize| block.columns.get(column).map(|found| &found.path);
    let named = |column: &usize| {
        let name = path(*column).map(|path| slug(&path.join(" "))).unwrap_or_default();
        NAMES.contains(&name.as_str()) || (path(*column) == path(column + 1) && !block.headless)
    };
    let column = (0..block.columns.len().min(2)).find(named)?;
    let (mut before, mut good, mut seen) = (0.0_f64, 0, 0);
    let mut odd = Vec::new();
    for (at, line) in block.lines.iter().enumerate() {
        let number = match &line.cells[column] {
            Value::Empty => continue,
            Value::Text(text) if is_total(text) => continue,
            // Letters, Roman numbers and 1.2 count something else.
            value if is_mark(value) && !is_whole(value) => continue,
            value => value.shown().trim_end_matches(['.', ')']).parse().ok(),
        };
        seen += 1;
        // Each group may begin again with 1; a wrong entry does not shift the ones below.
        if number == Some(before + 1.0) || number == Some(1.0) {
            good += 1;
        } else {
            odd.push(at);
        }
        before = number.filter(|number| (*number - before).abs() < 1e6).unwrap_or(before + 1.0);
    }
    (block.columns.len() > 1 && seen > 1 && good * 10 >= seen * 8).then_some((column, odd))
}
