//! The way of a file: format, cells, tables, report.

use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;

use crate::areas::Areas;
use crate::assemble::{self, Context};
use crate::block;
use crate::field::Places;
use crate::format::{self, Format};
use crate::limits::{Budget, Limits};
use crate::names::Taken;
use crate::report::{Code, Message, Refusal, Report, Text};
use crate::shape::Shape;
use crate::sheet::{Layout, Sheet};
use crate::tidy::Tidy;
use crate::trouble::Trouble;
use crate::unpivot::Unpivot;
use crate::{archive, columnar, delimited, excel, excel_xml, html, json, kml, opendocument, words};

/// A file with more tables than this is none that a person made.
const TABLES_MAX: usize = 2000;
/// Letters of a sheet's name that are kept: each table, and each row that is set aside, repeats it.
const NAME_MAX: usize = 100;

/// A file as it was handed in.
#[derive(Clone, Debug)]
pub struct Named<'a> {
    /// Its name; a title where the file has none.
    pub name: &'a str,
    /// All of its bytes.
    pub bytes: Bytes,
}

/// What a reader may know and want beforehand.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options<'a> {
    /// When years and months that stand as columns become rows.
    pub unpivot: Unpivot,
    /// Reference table of areas; without one, names and codes are not checked.
    pub areas: Option<&'a Areas>,
    /// Tables of the last delivery of the same dataset.
    pub earlier: &'a [Shape],
    /// What the file may cost.
    pub limits: Limits,
}

/// What a file held.
#[derive(Clone, Debug)]
pub struct Delivery {
    /// What the bytes were, whatever the name said.
    pub format: Format,
    /// Every table with data; at least one.
    pub tables: Vec<Tidy>,
    /// What was done, and what a person should look at.
    pub report: Report,
}

/// Reads all tables of one file.
///
/// Errors: a [`Refusal`] whose report says why and what to do; nothing is read in part.
/// `options.limits` bound what libraries hand over, not what they spend before: a node calls this in another process.
pub fn read(file: &Named<'_>, options: &Options<'_>) -> Result<Delivery, Refusal> {
    let mut report = Report { file: file.name.to_owned(), ..Report::default() };
    // Libraries that read foreign formats may panic on bytes that nobody foresaw: that is a damaged file.
    let read = catch_unwind(AssertUnwindSafe(|| tables(file, options, &mut report)));
    let found = read.unwrap_or_else(|_| Err(Trouble::damaged("struktur berkas / structure")));
    match (found, report.format) {
        (Ok(tables), Some(format)) => Ok(Delivery { format, tables, report }),
        (found, _) => {
            report.messages.insert(0, found.err().unwrap_or(Trouble::NoTable).message());
            Err(Refusal { report })
        }
    }
}

fn tables(file: &Named<'_>, options: &Options<'_>, report: &mut Report) -> Result<Vec<Tidy>, Trouble> {
    let size = file.bytes.len() as u64;
    if size > options.limits.bytes {
        let (size, limit) = (size >> 20, options.limits.bytes >> 20);
        return Err(Trouble::too_large(
            format!("Berkas berukuran {size} MiB; batasnya {limit} MiB."),
            format!("The file has {size} MiB; the limit is {limit} MiB."),
        ));
    }
    let format = format::find(&file.bytes, &options.limits)?;
    report.format = Some(format);
    if !format.fits(file.name) {
        let (name, ending) = (format.name(), file.name.rsplit('.').next().unwrap_or_default());
        let text = Text::new(
            format!("Berkas bernama .{ending}, tetapi isinya {name}; dibaca sebagai {name}."),
            format!("The file is named .{ending} and holds {name}; it was read as {name}."),
        );
        report.messages.push(Message::info(Code::OtherFormat, text));
    }
    let mut budget = Budget::new(options.limits);
    let sheets = sheets(format, &file.bytes, &mut budget, &mut report.messages)?;
    let stem = file.name.rsplit(['/', '\\']).next().unwrap_or_default();
    let stem = stem.rsplit_once('.').map_or(stem, |(stem, _)| stem);
    let mut taken = Taken::default();
    let mut tables = Vec::new();
    let texts = matches!(format, Format::Csv | Format::Html | Format::Kml | Format::Kmz);
    for mut sheet in sheets {
        sheet.name = sheet.name.map(|name| name.chars().take(NAME_MAX).collect());
        let (name, hidden) = (sheet.name.clone(), sheet.hidden);
        let places = Places { sheet: name.clone(), records: sheet.layout == Layout::Records, texts };
        let shown = name.clone().unwrap_or_default();
        let context = Context {
            stem,
            hidden,
            places,
            areas: options.areas,
            earlier: options.earlier,
            unpivot: options.unpivot,
        };
        let blank = sheet.rows.is_empty();
        report.messages.extend(hidden_rows(&sheet));
        let blocks = block::find(sheet, &mut budget)?;
        if blocks.is_empty() && name.is_some() {
            let text = if blank {
                Text::new(format!("Lembar \"{shown}\" kosong."), format!("Sheet \"{shown}\" is empty."))
            } else {
                Text::new(
                    format!("Lembar \"{shown}\" berisi tulisan saja, bukan tabel."),
                    format!("Sheet \"{shown}\" holds only words and no table."),
                )
            };
            report.messages.push(Message::info(Code::EmptySheet, text));
        }
        if hidden && !blocks.is_empty() {
            let text = Text::new(
                format!("Lembar \"{shown}\" tersembunyi; isinya tetap dibaca."),
                format!("Sheet \"{shown}\" is hidden; it was read all the same."),
            );
            let action = Text::new(
                "Hapus lembar itu jika bukan untuk diterbitkan.",
                "Delete it if it is not meant to be published.",
            );
            report.messages.push(Message::check(Code::HiddenSheet, text, action));
        }
        if tables.len() + blocks.len() > TABLES_MAX {
            return Err(Trouble::too_large(
                format!("Berkas berisi lebih dari {TABLES_MAX} tabel."),
                format!("The file holds more than {TABLES_MAX} tables."),
            ));
        }
        for mut block in blocks {
            let title = block.titles.first().cloned().unwrap_or_else(|| shown.clone());
            match assemble::table(&mut block, &context, &mut budget, &mut taken)? {
                Ok((table, about)) => {
                    tables.push(table);
                    report.tables.push(about);
                }
                Err(assemble::Template) => {
                    let text = Text::new(
                        format!("Formulir \"{title}\" belum berisi data."),
                        format!("The form \"{title}\" has no data yet."),
                    );
                    let action = Text::new(
                        "Isi formulirnya, atau hapus lembarnya.",
                        "Fill it in, or delete its sheet.",
                    );
                    report.messages.push(Message::check(Code::EmptyTemplate, text, action));
                }
            }
        }
    }
    if tables.is_empty() { Err(Trouble::NoTable) } else { Ok(tables) }
}

/// Hidden rows are data like others; whoever hid them may not want to publish them.
fn hidden_rows(sheet: &Sheet) -> Option<Message> {
    let filled = |row: &&u32| sheet.rows.binary_search_by_key(*row, |found| found.number).is_ok();
    let rows: Vec<&u32> = sheet.hidden_rows.iter().filter(filled).collect();
    let (count, name) = (rows.len(), sheet.name.as_deref().unwrap_or_default());
    let text = Text::new(
        format!("{count} baris di lembar \"{name}\" tersembunyi; isinya tetap dibaca."),
        format!("{} hidden in sheet \"{name}\"; all was read.", words::rows(count as u64, "is", "are")),
    );
    let action = Text::new(
        "Hapus baris itu jika bukan untuk diterbitkan.",
        "Delete them if they are not meant to be published.",
    );
    let message =
        Message::check(Code::HiddenRows, text, action).at(rows.iter().map(|row| format!("{name}!{row}")));
    (count > 0).then_some(message)
}

fn sheets(
    format: Format,
    bytes: &Bytes,
    budget: &mut Budget,
    messages: &mut Vec<Message>,
) -> Result<Vec<Sheet>, Trouble> {
    match format {
        Format::Csv => {
            let (sheets, said) = delimited::read(bytes, budget)?;
            messages.extend(said);
            Ok(sheets)
        }
        Format::Xlsx => excel::xlsx(bytes, budget),
        Format::Xlsb => excel::xlsb(bytes, budget),
        Format::Xls => excel::xls(bytes, budget),
        Format::ExcelXml => excel_xml::read(bytes, budget),
        Format::Ods => opendocument::read(bytes, budget),
        Format::Html => html::read(bytes, budget),
        Format::Json | Format::GeoJson => json::read(bytes, budget),
        Format::Kml => kml::read(bytes, budget),
        Format::Kmz => kml::read(&archive::entry(bytes, ".kml", &budget.limits)?, budget),
        Format::Parquet => columnar::read(bytes, budget),
    }
}
