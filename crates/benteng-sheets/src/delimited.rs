//! CSV and its kin: the separator that gives equal counts over many lines, `sep=;`, stray quotation marks.

use csv::{ReaderBuilder, StringRecord};

use crate::encoding::decode;
use crate::limits::Budget;
use crate::report::{Code, Message, Text};
use crate::sheet::{Sheet, Value};
use crate::trouble::Trouble;

/// Lines that are compared to find the separator.
const LINES_COMPARED: usize = 300;
/// A field with more lines than this comes from a quotation mark that nobody closed.
const FIELD_LINES_MAX: usize = 30;

/// Reads the text of a whole file as one sheet.
pub(crate) fn read(bytes: &[u8], budget: &mut Budget) -> Result<(Vec<Sheet>, Vec<Message>), Trouble> {
    let decoded = decode(bytes)?;
    let mut messages = Vec::new();
    if let Some(encoding) = decoded.encoding {
        messages.push(Message::info(
            Code::Encoding,
            Text::new(
                format!("Teks tersimpan dalam {encoding}, bukan UTF-8; huruf sudah disesuaikan."),
                format!("The text is in {encoding}, not in UTF-8; its letters were converted."),
            ),
        ));
    }
    let text = one_kind_of_line_end(&decoded.text);
    let (named, body, skipped) = named_separator(&text);
    let separator = match named {
        Some(separator) => separator,
        None => separator(body).ok_or(Trouble::Foreign("teks biasa / plain text"))?,
    };
    let sheet = match parse(body, separator, true, skipped, budget)? {
        Some(sheet) => sheet,
        None => {
            messages.push(Message::check(
                Code::StrayQuotes,
                Text::new(
                    "Tanda kutip (\") di berkas ini tidak berpasangan; semuanya dibaca sebagai huruf biasa.",
                    "Quotation marks (\") in this file do not pair; they were read as letters.",
                ),
                Text::new(
                    "Simpan ulang dari Excel sebagai CSV UTF-8.",
                    "Save it again from Excel as CSV UTF-8.",
                ),
            ));
            *budget = Budget::new(budget.limits);
            parse(body, separator, false, skipped, budget)?.unwrap_or_default()
        }
    };
    Ok((vec![sheet], messages))
}

/// Lines may end in CR LF or in CR alone; the reader counts only LF, and that in the middle of CR LF.
fn one_kind_of_line_end(text: &str) -> std::borrow::Cow<'_, str> {
    if text.contains('\r') { text.replace("\r\n", "\n").replace('\r', "\n").into() } else { text.into() }
}

/// Excel's first line `sep=;`, the text after it, and how many lines it took.
fn named_separator(text: &str) -> (Option<u8>, &str, u32) {
    let (first, rest) = text.split_once('\n').unwrap_or((text, ""));
    let first = first.trim_end_matches('\r').trim_matches('"');
    match first.get(..4) {
        Some(start) if start.eq_ignore_ascii_case("sep=") && first.len() == 5 => {
            (first.bytes().last().filter(u8::is_ascii), rest, 1)
        }
        _ => (None, text, 0),
    }
}

/// The separator under which most lines have the same number of fields; `None` for sentences, whose commas
/// separate nothing.
fn separator(text: &str) -> Option<u8> {
    let end = text.match_indices('\n').nth(LINES_COMPARED).map_or(text.len(), |(at, _)| at);
    let mut best = (0.0, b',');
    let lines = text[..end].lines().filter(|line| !line.trim().is_empty()).count().max(1);
    // In this order, so that a decimal comma does not win over the separator at equal counts.
    for candidate in *b"\t;|," {
        let mut counts = std::collections::BTreeMap::new();
        let mut lines = 0_u32;
        for record in reader(&text[..end], candidate, true).records().flatten() {
            *counts.entry(record.len()).or_insert(0_u32) += 1;
            lines += 1;
        }
        let usual = counts.into_iter().filter(|(fields, _)| *fields > 1).max_by_key(|(_, lines)| *lines);
        let share = usual.map_or(0.0, |(_, with)| f64::from(with) / f64::from(lines.max(1)));
        if share > best.0 + 1e-9 {
            best = (share, candidate);
        }
    }
    let is_prose = best.0 < 0.5 && lines > 3 && end / lines > 80;
    (!is_prose).then_some(best.1)
}

fn reader(text: &str, separator: u8, quoting: bool) -> csv::Reader<&[u8]> {
    let mut builder = ReaderBuilder::new();
    builder.delimiter(separator).quoting(quoting).flexible(true).has_headers(false);
    builder.from_reader(text.as_bytes())
}

/// `None` if quotation marks swallow lines.
fn parse(
    text: &str,
    separator: u8,
    quoting: bool,
    skipped: u32,
    budget: &mut Budget,
) -> Result<Option<Sheet>, Trouble> {
    let mut sheet = Sheet::default();
    let mut reader = reader(text, separator, quoting);
    let mut record = StringRecord::new();
    // A spreadsheet shows a field of three lines in one row, so rows are lines less these.
    let mut within: u64 = 0;
    while reader.read_record(&mut record).map_err(Trouble::damaged)? {
        // The reader passes blank lines over after it has taken its position.
        let (line, byte) = record.position().map_or((0, 0), |position| (position.line(), position.byte()));
        let start = text.as_bytes().get(usize::try_from(byte).unwrap_or(usize::MAX)..).unwrap_or_default();
        let line = line + start.iter().take_while(|b| **b == b'\n').count() as u64;
        let row = u32::try_from(line.saturating_sub(within)).unwrap_or(u32::MAX).saturating_add(skipped);
        budget.columns(record.len())?;
        for (column, field) in record.iter().enumerate() {
            let lines = if field.contains('\n') { field.matches('\n').count() } else { 0 };
            if quoting && lines > FIELD_LINES_MAX {
                return Ok(None);
            }
            within += lines as u64;
            let field = if quoting { field } else { field.trim_matches('"') };
            sheet.put(row, u32::try_from(column).unwrap_or(u32::MAX), Value::text(field), budget)?;
        }
    }
    Ok(Some(sheet.in_order()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::limits::Limits;

    fn rows(text: &str) -> Vec<(u32, Vec<String>)> {
        let (sheets, _) = read(text.as_bytes(), &mut Budget::new(Limits::default())).expect("a text");
        let shown =
            |row: &crate::sheet::Row| (row.number, row.cells.iter().map(|cell| cell.1.shown()).collect());
        sheets[0].rows.iter().map(shown).collect()
    }

    fn row(number: u32, cells: &[&str]) -> (u32, Vec<String>) {
        (number, cells.iter().map(|cell| (*cell).to_owned()).collect())
    }

    #[test]
    fn semicolons_win_over_decimal_commas() {
        assert_eq!(rows("a;b\n1,5;2,5\n3,5;4,5\n")[1], row(2, &["1,5", "2,5"]));
        assert_eq!(rows("sep=;\na;b\n1;2\n")[0], row(2, &["a", "b"]));
        assert_eq!(rows("Judul, panjang, sekali\na\tb\n1\t2\n3\t4\n")[1], row(2, &["a", "b"]));
    }

    #[test]
    fn rows_are_counted_as_a_spreadsheet_does() {
        for text in ["a,b\n\n\"x\ny\",1\nz,2\n", "a,b\r\n\r\n\"x\r\ny\",1\r\nz,2\r\n"] {
            assert_eq!(rows(text).iter().map(|row| row.0).collect::<Vec<_>>(), [1, 3, 4]);
        }
    }

    #[test]
    fn sentences_are_no_table() {
        let line =
            "This licence, which you should read, covers the database as a whole, and not what is in it.\n";
        let text: String = (0..9).map(|n| format!("{}{}", "also, ".repeat(n), line)).collect();
        let found = read(text.as_bytes(), &mut Budget::new(Limits::default()));
        assert!(matches!(found, Err(Trouble::Foreign(_))));
    }

    #[test]
    fn bare_quotes_lose_nothing() {
        assert_eq!(rows("kode,letak\n11,03°19'03.44\" N\n12,x\n")[1], row(2, &["11", "03°19'03.44\" N"]));
        let open = format!("a,b\n\"tak tertutup,1\n{}", "x,2\n".repeat(100));
        assert_eq!(rows(&open).len(), 102);
    }

    proptest! {
        #[test]
        fn garbage_never_panics(text in "[a-z0-9,;\"\n\r\t ]{0,200}") {
            let _ = read(text.as_bytes(), &mut Budget::new(Limits::default()));
        }
    }
}
