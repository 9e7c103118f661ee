//! From a table as it stands on a sheet to a tidy one, with its part of the report.

use std::collections::BTreeMap;

use crate::areas::Areas;
use crate::block::Block;
use crate::checks;
use crate::field::{self, Field, Finds, Places, Scalar};
use crate::heads::{self, Head};
use crate::limits::Budget;
use crate::names::{Taken, slug, unnumbered};
use crate::outline::{self, Numbers, Outline, Part};
use crate::periods;
use crate::report::{Code, Message, Severity, TableReport, Text};
use crate::roles;
use crate::shape::{self, Shape};
use crate::sheet::Value;
use crate::survey::{self, Proof, Reading, Survey};
use crate::tidy::{self, Aside, Column, Kind, Role, Tidy};
use crate::trouble::Trouble;
use crate::units::{self, Nature};
use crate::unpivot::{self, Rows, Unpivot};
use crate::words;

/// What is known about a table from outside of it.
pub(crate) struct Context<'a> {
    /// Name of the file without its ending.
    pub(crate) stem: &'a str,
    pub(crate) hidden: bool,
    pub(crate) places: Places,
    pub(crate) areas: Option<&'a Areas>,
    pub(crate) earlier: &'a [Shape],
    pub(crate) unpivot: Unpivot,
}

/// A form that has column names and no data.
pub(crate) struct Template;

/// The columns of a table with their values, and the rows that were set aside.
struct Typed {
    fields: Vec<Field>,
    places: Vec<u32>,
    /// For each row that was kept, its line in the block.
    lines: Vec<usize>,
    aside: Vec<Aside>,
}

/// Makes one table tidy.
pub(crate) fn table(
    block: &mut Block,
    context: &Context<'_>,
    budget: &mut Budget,
    taken: &mut Taken,
) -> Result<Result<(Tidy, TableReport), Template>, Trouble> {
    let counter = heads::row_numbers(block);
    let skipped = counter.as_ref().map(|found| found.0);
    if let Some(column) = skipped {
        heads::take_marks(block, column);
    }
    let filled = if context.places.records { 0 } else { heads::fill_down(block, skipped, budget)? };
    let units = heads::take_units(block);
    let block = &*block;
    let (mut heads, measure) = heads::read(block);
    for (head, unit) in heads.iter_mut().zip(units) {
        head.unit = head.unit.take().or(unit);
    }
    let names: Vec<&str> = heads.iter().map(|head| head.name.as_str()).collect();
    let earlier = shape::find(context.earlier, &names);
    let readings = readings(block, &heads, earlier);
    let title = title(block, context, measure.as_deref());
    // What stands above all columns speaks of each: "Laju Pertumbuhan (Persen)".
    let (above, unit) = units::split(&title);
    let rate = units::is_rate(&slug(&above), unit.as_deref());
    let mut numbers = summable(block, &heads, &readings, skipped);
    numbers.iter_mut().for_each(|column| column.rate |= rate);
    let outline = outline::find(block, &numbers);
    let mut finds = Finds::default();
    let mut messages = Vec::new();
    if filled > 0 {
        let text = Text::new(
            format!("{filled} sel kosong di kolom pertama diisi dengan nama di atasnya."),
            format!("{filled} empty cells of the first column got the name that stands above them."),
        );
        messages.push(Message::info(Code::FilledDown, text));
    }
    if let Some((column, odd)) = &counter {
        let head = &heads[*column];
        messages.push(Message::info(
            Code::RowNumbers,
            Text::new(
                format!("Kolom nomor urut \"{}\" tidak dimasukkan ke data.", head.label),
                format!("The column of row numbers \"{}\" was left out of the data.", head.label),
            ),
        ));
        for line in odd.iter().filter(|line| outline.parts[**line] == Part::Data) {
            let at = block.columns[*column].at;
            finds.add(Code::RowNumberOdd, at as usize, || {
                context.places.cell(block.lines[*line].place, Some(at), &head.label)
            });
        }
    }
    let typed = typed(block, &heads, &readings, &outline, skipped, earlier, context, &mut finds);
    let Typed { mut fields, places, lines, aside } = typed;
    let valued = fields.iter().filter(|field| !field.blank).count();
    if places.is_empty()
        || valued == 0
        || (valued == 1 && fields.len() > 1 && fields.iter().any(|f| !f.label.is_empty()))
    {
        return Ok(Err(Template));
    }
    for group in lines.iter().filter_map(|line| outline.groups[*line]) {
        budget.copy(outline::label(&block.lines[group]).len())?;
    }
    add_units(&mut fields, block, &outline, &lines);
    roles::spread_units(&mut fields, units::split(&title).1.or_else(|| units::split(context.stem).1));
    add_groups(&mut fields, block, &outline, &lines, &mut messages);
    checks::row_totals(&fields, &places, &context.places, &mut finds);
    checks::outliers(&fields, &places, &context.places, &mut finds);
    if let Some(areas) = context.areas {
        areas.check(&fields, &places, &context.places, &mut finds);
    }
    messages.extend(checks::duplicates(&fields, &places, &context.places));
    say_totals(block, &outline, &heads, context, &mut messages);
    let kept = places.len() as u64;
    let rows =
        unpivot::apply(Rows { fields, places }, context.unpivot, measure.as_deref(), budget, &mut messages);
    let Rows { mut fields, places } = rows;
    let year = add_year(&mut fields, places.len(), context, &mut messages);
    let columns = columns(&fields);
    let words = units::split(&title).0;
    let words = year.map_or_else(|| words.clone(), |year| format!("{words} {year}"));
    let name = taken.name(unnumbered(&words), None, "tabel");
    let rows = tidy::batch(&columns, fields, places.len())?;
    let tidy = Tidy { name, title, sheet: context.places.sheet.clone(), columns, rows, places, aside };
    // All numbers of a text file are texts, and only spreadsheets lose digits.
    let idle = |code| match code {
        Code::TextNumbers => context.places.texts,
        Code::CodeDigitsLost => context.places.records,
        _ => false,
    };
    finds.0.retain(|(code, _), _| !idle(*code));
    let label = |at: usize| {
        let column = block.columns.iter().position(|column| column.at as usize == at);
        column.map(|column| heads[column].path.join(" ")).unwrap_or_default()
    };
    messages.extend(words::about_columns(finds, label));
    if let Some(earlier) = earlier {
        messages.extend(shape::compare(earlier, &tidy.shape()));
    }
    let report = tidy_report(block, context, &outline, &tidy, kept, messages);
    Ok(Ok((tidy, report)))
}

/// Decides for every column how it is read; rows that are no data have no say.
fn readings(block: &Block, heads: &[Head], earlier: Option<&Shape>) -> Vec<Reading> {
    let mut surveys = vec![Survey::default(); heads.len()];
    for line in &block.lines {
        let alone = line.filled() == 1 && heads.len() > 1;
        if alone || line.cells.iter().filter_map(Value::as_text).any(outline::is_total) {
            continue;
        }
        for (survey, cell) in surveys.iter_mut().zip(&line.cells) {
            survey.add(cell);
        }
    }
    let quantities = surveys.iter().zip(heads).filter(|(_, head)| !survey::is_code_name(&head.name));
    let proof = Proof::of(quantities.map(|(survey, _)| survey));
    let decide = |(survey, head): (&Survey, &Head)| {
        let nature = Nature::of(&head.name, head.unit.as_deref());
        survey::decide(survey, &head.name, proof, nature, earlier.and_then(|shape| shape.kind(&head.name)))
    };
    surveys.iter().zip(heads).map(decide).collect()
}

/// Columns whose numbers may be added up, with their numbers by line.
fn summable(block: &Block, heads: &[Head], readings: &[Reading], skipped: Option<usize>) -> Vec<Numbers> {
    let mut out = Vec::new();
    for (column, (head, reading)) in heads.iter().zip(readings).enumerate() {
        if !matches!(reading, Reading::Number { .. })
            || skipped == Some(column)
            || roles::is_position(&head.name)
        {
            continue;
        }
        let number =
            |value: &Value| field::convert(value, *reading, |_| {}).ok().and_then(|cell| cell.number());
        let numbers: Vec<Option<f64>> = block.lines.iter().map(|line| number(&line.cells[column])).collect();
        let is_identifier =
            roles::is_identifier(&head.name) || roles::is_year(&head.name, numbers.iter().flatten().copied());
        if !is_identifier {
            let rate = units::is_rate(&head.name, head.unit.as_deref());
            out.push(Numbers { column, rate, values: numbers });
        }
    }
    out
}

/// Reads every cell; a row with a cell that does not fit is set aside as a whole.
fn typed(
    block: &Block,
    heads: &[Head],
    readings: &[Reading],
    outline: &Outline,
    skipped: Option<usize>,
    earlier: Option<&Shape>,
    context: &Context<'_>,
    finds: &mut Finds,
) -> Typed {
    let mut cells: Vec<Vec<Scalar>> = vec![Vec::new(); heads.len()];
    let (mut places, mut lines, mut aside) = (Vec::new(), Vec::new(), Vec::new());
    for (number, (line, part)) in block.lines.iter().zip(&outline.parts).enumerate() {
        let cell = |column: usize| {
            context.places.cell(line.place, Some(block.columns[column].at), &heads[column].label)
        };
        let mut set_aside = |code: Code, misfit: Option<usize>| {
            let mark = |column: usize| skipped == Some(column) && line.cells[column].is_empty();
            let shown = |(column, value): (usize, &Value)| {
                if mark(column) { line.mark.shown() } else { value.shown() }
            };
            let cells = line.cells.iter().enumerate().map(shown).collect();
            let reason = words::reason(code, &misfit.map(cell).unwrap_or_default());
            let at = match misfit {
                // Enough to find it again.
                Some(column) => {
                    let shown: String = line.cells[column].shown().chars().take(60).collect();
                    format!("{}: {shown}", cell(column))
                }
                None => context.places.cell(line.place, None, ""),
            };
            aside.push(Aside { place: line.place, at, cells, code, reason });
        };
        match part {
            Part::Data => {}
            Part::Heading => continue,
            Part::Total => set_aside(Code::Total, None),
            Part::HigherLevel => set_aside(Code::HigherLevel, None),
            Part::Repeated => set_aside(Code::RepeatedHeader, None),
        }
        if *part != Part::Data {
            continue;
        }
        let mut row = Vec::with_capacity(heads.len());
        let mut misfit = None;
        for (column, (value, reading)) in line.cells.iter().zip(readings).enumerate() {
            if skipped == Some(column) {
                row.push(Scalar::Null);
                continue;
            }
            let met = |code| finds.add(code, block.columns[column].at as usize, || cell(column));
            match field::convert(value, *reading, met) {
                Ok(value) => row.push(value),
                Err(code) => {
                    misfit = Some((code, column));
                    break;
                }
            }
        }
        if let Some((code, column)) = misfit {
            set_aside(code, Some(column));
            continue;
        }
        for (column, value) in cells.iter_mut().zip(row) {
            column.push(value);
        }
        places.push(line.place);
        lines.push(number);
    }
    let mut fields = Vec::new();
    for (column, (head, cells)) in heads.iter().zip(cells).enumerate() {
        if skipped == Some(column) {
            continue;
        }
        let kind = field::kind(readings[column], &cells, earlier.and_then(|shape| shape.kind(&head.name)));
        let blank = lines.iter().all(|line| block.lines[*line].cells[column].is_empty());
        fields.push(Field {
            at: Some(block.columns[column].at),
            path: head.path.clone(),
            label: head.label.clone(),
            kind,
            unit: head.unit.clone(),
            role: if blank { None } else { roles::find(&head.name, kind, &cells) },
            blank,
            cells,
        });
    }
    Typed { fields, places, lines, aside }
}

/// Workbooks with a sheet for each year: the name of the sheet belongs to its rows.
fn add_year(
    fields: &mut Vec<Field>,
    rows: usize,
    context: &Context<'_>,
    messages: &mut Vec<Message>,
) -> Option<String> {
    let period = periods::find(context.places.sheet.as_deref()?)?;
    let year = period.year.filter(|year| period.rest.is_empty() && year.len() == 4)?;
    let number = year.parse().ok()?;
    if !fields.iter().any(|field| field.role == Some(Role::Year)) {
        let at = fields.iter().position(Field::is_measure).unwrap_or(fields.len());
        fields
            .insert(at, Field::made("Tahun", Kind::Integer, Role::Year, vec![Scalar::Number(number); rows]));
        let text = Text::new(
            format!("Tahun {year} diambil dari nama lembar."),
            format!("The year {year} was taken from the name of the sheet."),
        );
        messages.push(Message::info(Code::YearOfSheet, text));
    }
    Some(year)
}

/// Headings and subtotals name their rows in a column of their own.
fn add_groups(
    fields: &mut Vec<Field>,
    block: &Block,
    outline: &Outline,
    lines: &[usize],
    messages: &mut Vec<Message>,
) {
    let label = |line: usize| outline::label(&block.lines[line]);
    let groups: Vec<Option<&str>> = lines.iter().map(|line| outline.groups[*line].map(label)).collect();
    let Some(first) = groups.iter().flatten().next() else { return };
    let level = outline::area(first).map(|(level, ..)| level);
    let of_area = level.is_some()
        && groups.iter().flatten().all(|group| outline::area(group).map(|(l, ..)| l) == level);
    let (name, role) = match outline::area(first) {
        Some((_, column, _)) if of_area => (column, Role::AreaName),
        _ => ("kelompok", Role::Category),
    };
    let bare = |group: &str| match outline::area(group) {
        Some((.., rest)) if of_area => rest.to_owned(),
        _ => units::split(group).0.trim_end_matches(':').trim_end().to_owned(),
    };
    let cells =
        groups.iter().map(|group| group.map_or(Scalar::Null, |group| Scalar::Text(bare(group)))).collect();
    fields.insert(0, Field::made(name, Kind::Text, role, cells));
    let text = Text::new(
        format!("Judul kelompok di antara baris data menjadi kolom \"{name}\"."),
        format!("Headings among the rows became the column \"{name}\"."),
    );
    messages.push(Message::info(Code::GroupRows, text));
}

/// Units that stand in the labels of rows, or in the headings above them, get a column.
fn add_units(fields: &mut Vec<Field>, block: &Block, outline: &Outline, lines: &[usize]) {
    if fields.iter().any(|field| field.role == Some(Role::Unit)) || !fields.iter().any(Field::is_measure) {
        return;
    }
    let unit = |line: &usize| {
        let own = units::split(outline::label(&block.lines[*line])).1;
        own.or_else(|| {
            outline.groups[*line].and_then(|group| units::split(outline::label(&block.lines[group])).1)
        })
    };
    // Long lists of records have no units in their words; the first rows show it.
    if lines.iter().take(200).all(|line| unit(line).is_none()) {
        return;
    }
    let cells = lines.iter().map(|line| unit(line).map_or(Scalar::Null, Scalar::Text)).collect();
    let at = fields.iter().position(Field::is_measure).unwrap_or(fields.len());
    fields.insert(at, Field::made("Satuan", Kind::Text, Role::Unit, cells));
}

/// What stands above the table, or else what names its sheet or file.
fn title(block: &Block, context: &Context<'_>, measure: Option<&str>) -> String {
    let generic = |sheet: &str| {
        let bare = slug(sheet).trim_end_matches(|c: char| c.is_ascii_digit() || c == '_').to_owned();
        ["sheet", "table", "tabel", "data", "lembar", "worksheet", ""].contains(&bare.as_str())
    };
    // The letterhead is no title.
    const OFFICES: &[&str] =
        &["pemerintah ", "dinas ", "badan ", "kantor ", "sekretariat ", "inspektorat ", "rsud "];
    let is_office = |line: &&String| OFFICES.iter().any(|word| line.to_lowercase().starts_with(word));
    let lines: Vec<&str> = block.titles.iter().filter(|line| !is_office(line)).map(String::as_str).collect();
    let above = if lines.is_empty() { block.titles.join(" ") } else { lines.join(" ") };
    let sheet = context.places.sheet.as_deref().filter(|sheet| !generic(sheet));
    let words = [Some(above.as_str()), measure, sheet, Some(context.stem)];
    let found = words.into_iter().flatten().find(|text| !slug(text).is_empty()).unwrap_or("tabel");
    found.chars().take(500).collect()
}

fn say_totals(
    block: &Block,
    outline: &Outline,
    heads: &[Head],
    context: &Context<'_>,
    messages: &mut Vec<Message>,
) {
    if outline.mismatches.is_empty() {
        return;
    }
    // Two digits behind the sign are enough to find a slip.
    let round = |number: f64| (number * 100.0).round() / 100.0;
    let cells = outline.mismatches.iter().map(|found| {
        let cell = context.places.cell(
            block.lines[found.line].place,
            Some(block.columns[found.column].at),
            &heads[found.column].label,
        );
        format!("{cell}: {} ≠ {}", round(found.written), round(found.summed))
    });
    let count = outline.mismatches.len();
    let text = Text::new(
        format!(
            "{count} jumlah di baris total tidak sama dengan hasil penjumlahan barisnya (tertulis ≠ dihitung)."
        ),
        format!("{count} totals are not the sum of their rows (written ≠ summed)."),
    );
    let action = Text::new(
        "Periksa baris yang dijumlahkan, atau perbaiki totalnya.",
        "Check the rows above, or correct the total.",
    );
    messages.push(Message::check(Code::TotalMismatch, text, action).at(cells));
}

fn columns(fields: &[Field]) -> Vec<Column> {
    let mut taken = Taken::default();
    let column = |field: &Field| Column {
        name: taken.name(&heads::words(&field.path), field.unit.as_deref(), "kolom"),
        label: field.label.clone(),
        kind: field.kind,
        unit: field.unit.clone(),
        role: field.role,
    };
    fields.iter().map(column).collect()
}

fn tidy_report(
    block: &Block,
    context: &Context<'_>,
    outline: &Outline,
    tidy: &Tidy,
    kept: u64,
    mut messages: Vec<Message>,
) -> TableReport {
    let mut aside: BTreeMap<Code, u64> = BTreeMap::new();
    for row in &tidy.aside {
        *aside.entry(row.code).or_default() += 1;
    }
    for (code, count) in &aside {
        let rows = tidy.aside.iter().filter(|row| row.code == *code);
        messages.push(words::aside(*code, *count).at(rows.map(|row| row.at.clone())));
    }
    if block.headless {
        let text = Text::new(
            "Tabel ini tidak memiliki judul kolom; kolomnya diberi nomor.",
            "The table has no column names; its columns were numbered.",
        );
        let action = Text::new("Tambahkan satu baris judul kolom.", "Add one row of column names.");
        messages.push(Message::check(Code::NoHeader, text, action));
    }
    let empty: Vec<&str> = tidy
        .columns
        .iter()
        .filter(|c| c.role.is_none() && c.kind == Kind::Text)
        .map(|c| c.name.as_str())
        .collect();
    if !empty.is_empty() {
        let names = empty.join(", ");
        let text =
            Text::new(format!("Kolom tanpa isi: {names}."), format!("Columns without any value: {names}."));
        messages.push(Message::info(Code::EmptyColumn, text));
    }
    messages.sort_by_key(|message| std::cmp::Reverse(message.severity.max(Severity::Info)));
    TableReport {
        name: tidy.name.clone(),
        title: tidy.title.clone(),
        sheet: tidy.sheet.clone(),
        hidden: context.hidden,
        rows_read: block.lines.len() as u64,
        rows_kept: kept,
        rows_headings: outline.parts.iter().filter(|part| **part == Part::Heading).count() as u64,
        aside,
        notes: block.notes.clone(),
        messages,
    }
}
