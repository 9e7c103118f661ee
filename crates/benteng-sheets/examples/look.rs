//! Shows what becomes of files: `cargo run -p benteng-sheets --example look -- [--areas FOLDER] [--rows N] FILE…`.

#![expect(clippy::disallowed_methods, reason = "a tool for people reads their files")]

use std::error::Error;
use std::io::Write;
use std::path::Path;

use arrow::util::display::{ArrayFormatter, FormatOptions};
use benteng_sheets::{Areas, Message, Named, Options, Tidy, read};

fn main() -> Result<(), Box<dyn Error>> {
    let mut out = std::io::stdout().lock();
    let mut areas = None;
    let mut rows = 5;
    let mut arguments = std::env::args().skip(1);
    while let Some(argument) = arguments.next() {
        match argument.as_str() {
            "--areas" => {
                let table = areas.insert(Areas::default());
                let folder = arguments.next().ok_or("--areas needs a folder with CSV files")?;
                for name in ["provinces", "regencies", "districts", "villages"] {
                    let path = Path::new(&folder).join(name).with_extension("csv");
                    for area in csv::Reader::from_path(path)?.records() {
                        // As idn-area has them: the code first, the name last.
                        let area = area?;
                        table.insert(&area[0], None, &area[area.len() - 1]);
                    }
                }
            }
            "--rows" => rows = arguments.next().ok_or("--rows needs a number")?.parse()?,
            path => {
                let name = Path::new(path).file_name().ok_or("no file")?.to_string_lossy();
                let file = Named { name: &name, bytes: std::fs::read(path)?.into() };
                writeln!(out, "=== {path}")?;
                match read(&file, &Options { areas: areas.as_ref(), ..Options::default() }) {
                    Ok(delivery) => {
                        say(&mut out, &delivery.report.messages)?;
                        for (table, report) in delivery.tables.iter().zip(&delivery.report.tables) {
                            show(&mut out, table, rows)?;
                            let (read, kept, headings) =
                                (report.rows_read, report.rows_kept, report.rows_headings);
                            writeln!(
                                out,
                                "  read {read}, kept {kept}, headings {headings}, aside {:?}",
                                report.aside
                            )?;
                            report.notes.iter().try_for_each(|note| writeln!(out, "  note: {note}"))?;
                            say(&mut out, &report.messages)?;
                        }
                    }
                    Err(refusal) => say(&mut out, &refusal.report.messages)?,
                }
            }
        }
    }
    Ok(())
}

fn say(out: &mut impl Write, messages: &[Message]) -> Result<(), Box<dyn Error>> {
    for message in messages {
        writeln!(out, "  {:?} {}: {}", message.severity, message.code, message.text.id)?;
        if !message.cells.is_empty() {
            writeln!(out, "      {}", message.cells.iter().take(4).cloned().collect::<Vec<_>>().join(" | "))?;
        }
    }
    Ok(())
}

fn show(out: &mut impl Write, table: &Tidy, rows: usize) -> Result<(), Box<dyn Error>> {
    writeln!(out, "- {} ({} rows) \"{}\" {:?}", table.name, table.places.len(), table.title, table.sheet)?;
    for column in &table.columns {
        let unit = column.unit.as_deref().map(|unit| format!(" [{unit}]")).unwrap_or_default();
        let role = column.role.map(|role| format!(" {role:?}")).unwrap_or_default();
        writeln!(out, "    {}: {:?}{unit}{role}", column.name, column.kind)?;
    }
    let options = FormatOptions::default().with_null("·");
    let shown: Result<Vec<_>, _> =
        table.rows.columns().iter().map(|column| ArrayFormatter::try_new(column, &options)).collect();
    let shown = shown?;
    for (row, place) in table.places.iter().enumerate().take(rows) {
        let cells: Vec<String> = shown.iter().map(|column| column.value(row).to_string()).collect();
        writeln!(out, "    {place}: {}", cells.join(" | "))?;
    }
    Ok(())
}
