//! Years and months that stand as columns become rows: one row for each observation.

use serde::{Deserialize, Serialize};

use crate::field::{Field, Scalar};
use crate::limits::Budget;
use crate::outline;
use crate::periods::{self, Period};
use crate::report::{Code, Message, Text};
use crate::tidy::{Kind, Role};
use crate::units;

/// When years and months that stand as columns are turned into rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Unpivot {
    /// When the header leaves no doubt.
    #[default]
    Certain,
    /// Also when other columns of numbers stand beside them, whose values then repeat.
    Always,
    /// Never.
    Never,
}

/// A year, or a month, or both.
type Moment = (Option<String>, Option<u32>);

/// Columns and, for each row, its place in the file.
pub(crate) struct Rows {
    pub(crate) fields: Vec<Field>,
    pub(crate) places: Vec<u32>,
}

/// A column with its period and the rest of its header.
struct Dated {
    field: usize,
    period: Period,
    rest: Vec<String>,
    /// Whether the period stands alone in its row of the header.
    pure: bool,
}

fn dated(at: usize, field: &Field) -> Option<Dated> {
    let numeric = matches!(field.role, Some(Role::Measure | Role::Year))
        || field.cells.iter().all(|c| *c == Scalar::Null);
    if !numeric || field.at.is_none() {
        return None;
    }
    let (row, period) =
        field.path.iter().enumerate().find_map(|(row, text)| Some((row, periods::find(text)?)))?;
    let mut rest = field.path.clone();
    let pure = units::split(&period.rest).0.trim().is_empty();
    if pure {
        rest.remove(row);
    } else {
        rest[row].clone_from(&period.rest);
    }
    Some(Dated { field: at, period, rest, pure })
}

/// Turns periods into rows if `mode` and the header allow it; says what was done.
pub(crate) fn apply(
    rows: Rows,
    mode: Unpivot,
    measure: Option<&str>,
    budget: &mut Budget,
    messages: &mut Vec<Message>,
) -> Rows {
    let Rows { mut fields, places } = rows;
    let found: Vec<Dated> = fields.iter().enumerate().filter_map(|(at, field)| dated(at, field)).collect();
    let mut moments: Vec<Moment> = Vec::new();
    let mut measures: Vec<Vec<String>> = Vec::new();
    for column in &found {
        let moment = (column.period.year.clone(), column.period.month);
        if !moments.contains(&moment) {
            moments.push(moment);
        }
        if !measures.contains(&column.rest) {
            measures.push(column.rest.clone());
        }
    }
    let totals = totals(&fields, &found, places.len());
    let is_dated = |at: usize| found.iter().any(|column| column.field == at) || totals.contains(&at);
    let beside = fields.iter().enumerate().any(|(at, field)| field.is_measure() && !is_dated(at));
    let has_year = fields.iter().enumerate().any(|(at, f)| f.role == Some(Role::Year) && !is_dated(at));
    let by_month = moments.iter().all(|(year, _)| year.is_none());
    let pure = found.iter().all(|column| column.pure);
    // Each measure must stand for several moments: "Penduduk 2022" beside "Luas 2023" are two measures.
    let series = moments.len() > 1 && found.len() >= measures.len() * 2;
    let clear = (pure && (!by_month || moments.len() > 2)) || series;
    let certain = clear && !beside && (by_month || !has_year);
    if found.is_empty() || mode == Unpivot::Never || !(certain || (mode == Unpivot::Always && !has_year)) {
        if series && mode == Unpivot::Certain {
            let text = Text::new(
                format!(
                    "Ada {} tahun atau bulan sebagai kolom; dibiarkan karena ada kolom angka lain.",
                    moments.len()
                ),
                format!(
                    "{} years or months stand as columns; they were left, for there are other columns of numbers.",
                    moments.len()
                ),
            );
            messages.push(Message::info(Code::UnpivotPossible, text));
        }
        return Rows { fields, places };
    }
    // A year that the form foresees and nobody has filled in says nothing.
    let blank = |moment: &Moment| {
        let mut of =
            found.iter().filter(|column| (&column.period.year, column.period.month) == (&moment.0, moment.1));
        of.all(|column| fields[column.field].blank)
    };
    let (empty, moments): (Vec<_>, Vec<_>) = moments.into_iter().partition(blank);
    let cells =
        (places.len() as u64).saturating_mul(moments.len() as u64).saturating_mul(fields.len() as u64);
    let text: usize =
        fields.iter().flat_map(|field| &field.cells).filter_map(Scalar::text).map(str::len).sum();
    if moments.is_empty() {
        return Rows { fields, places };
    }
    let text = (text as u64).saturating_mul(moments.len() as u64);
    let width = fields.len() - found.len() + measures.len();
    let made = places.len().saturating_mul(moments.len()).saturating_mul(width);
    if !budget.allows(cells, text) || !budget.lengthen(made as u64, text) {
        let text = Text::new(
            "Tahun atau bulan dibiarkan sebagai kolom: barisnya akan terlalu banyak. Pecah berkas ini.",
            "Years or months were left as columns: there would be too many rows. Split the file.",
        );
        messages.push(Message::info(Code::UnpivotPossible, text));
        return Rows { fields, places };
    }
    say(&found, &moments, &empty, messages);
    for at in &totals {
        let label = &fields[*at].label;
        let text = Text::new(
            format!(
                "Kolom \"{label}\" tidak dimasukkan: isinya jumlah atau rata-rata kolom yang menjadi baris."
            ),
            format!(
                "Column \"{label}\" was left out: it is the sum or average of the columns that became rows."
            ),
        );
        messages.push(Message::info(Code::TotalColumn, text));
    }
    let mut long: Vec<Field> = Vec::new();
    let times = moments.len();
    let repeat =
        |cells: &[Scalar]| cells.iter().flat_map(|cell| std::iter::repeat_n(cell.clone(), times)).collect();
    for (at, field) in fields.iter().enumerate() {
        if !is_dated(at) {
            long.push(Field { cells: repeat(&field.cells), ..Field { cells: Vec::new(), ..field.clone() } });
        }
    }
    let every = |value: &dyn Fn(&Moment) -> Scalar| -> Vec<Scalar> {
        let once: Vec<Scalar> = moments.iter().map(value).collect();
        (0..places.len()).flat_map(|_| once.iter().cloned()).collect()
    };
    if moments.iter().any(|(year, _)| year.is_some()) {
        let plain = moments.iter().flat_map(|(year, _)| year).all(|year| year.len() == 4);
        let year = |moment: &Moment| match &moment.0 {
            Some(year) if plain => year.parse().map_or(Scalar::Null, Scalar::Number),
            Some(year) => Scalar::Text(year.clone()),
            None => Scalar::Null,
        };
        let kind = if plain { Kind::Integer } else { Kind::Text };
        long.push(Field::made("Tahun", kind, Role::Year, every(&year)));
    }
    if moments.iter().any(|(_, month)| month.is_some()) {
        let month = |moment: &Moment| moment.1.map_or(Scalar::Null, |m| Scalar::Number(m.into()));
        long.push(Field::made("Bulan", Kind::Integer, Role::Month, every(&month)));
    }
    for rest in measures {
        let of: Vec<Option<&Dated>> = moments
            .iter()
            .map(|(year, month)| {
                found.iter().find(|c| c.rest == rest && c.period.year == *year && c.period.month == *month)
            })
            .collect();
        let mut cells = Vec::with_capacity(places.len() * times);
        #[expect(clippy::needless_range_loop, reason = "the row is one of several fields")]
        for row in 0..places.len() {
            for column in &of {
                cells.push(
                    column
                        .map_or(Scalar::Null, |column| std::mem::take(&mut fields[column.field].cells[row])),
                );
            }
        }
        let parts: Vec<&Field> = of.iter().flatten().map(|column| &fields[column.field]).collect();
        let whole = parts.iter().all(|field| matches!(field.kind, Kind::Integer | Kind::Text));
        let name = measure.map_or("Nilai", |measure| short(measure));
        let path = if rest.is_empty() { vec![name.to_owned()] } else { rest };
        let unit = parts.iter().find_map(|field| field.unit.clone());
        let kind = if whole { Kind::Integer } else { Kind::Decimal };
        let label = if path == [name] { measure.unwrap_or(name).to_owned() } else { path.join(" \u{2013} ") };
        let at = parts.first().and_then(|field| field.at);
        long.push(Field { at, path, label, kind, unit, role: Some(Role::Measure), blank: false, cells });
    }
    let places = places.iter().flat_map(|place| std::iter::repeat_n(*place, times)).collect();
    Rows { fields: long, places }
}

/// Columns beside the periods that are their sum or average in nearly every row: `Jumlah` after `Desember`.
fn totals(fields: &[Field], found: &[Dated], rows: usize) -> Vec<usize> {
    let is_total = |at: &usize| {
        let field = &fields[*at];
        if !field.is_measure()
            || found.iter().any(|column| column.field == *at)
            || !field.path.iter().any(|p| outline::is_total(p))
        {
            return false;
        }
        let agrees = |row: usize| {
            let Some(written) = field.cells[row].number() else { return true };
            let parts: Vec<f64> =
                found.iter().filter_map(|column| fields[column.field].cells[row].number()).collect();
            let sum: f64 = parts.iter().sum();
            let close = |value: f64| (value - written).abs() <= 0.51 + written.abs() * 1e-6;
            close(sum) || (!parts.is_empty() && close(sum / parts.len() as f64))
        };
        (0..rows).filter(|row| agrees(*row)).count() * 10 >= rows * 9
    };
    if found.len() < 2 { Vec::new() } else { (0..fields.len()).filter(is_total).collect() }
}

/// `Jumlah Penduduk Menurut Jenis Kelamin` measures `Jumlah Penduduk`.
fn short(measure: &str) -> &str {
    let lower = measure.to_ascii_lowercase();
    let end = [" menurut ", " berdasarkan ", " di kota ", " di kabupaten ", " per kecamatan"]
        .iter()
        .filter_map(|word| lower.find(word))
        .min();
    end.map_or(measure, |end| &measure[..end])
}

fn say(found: &[Dated], moments: &[Moment], empty: &[Moment], messages: &mut Vec<Message>) {
    let count = moments.len();
    let text = Text::new(
        format!(
            "{count} tahun atau bulan yang berupa kolom dijadikan baris, agar dapat disaring dan dijumlahkan."
        ),
        format!(
            "{count} years or months that stood as columns became rows, so that they can be filtered and summed."
        ),
    );
    messages.push(Message::info(Code::Unpivoted, text));
    let shown = |moment: &Moment| {
        let month = moment.1.map(|month| month.to_string());
        moment.0.iter().cloned().chain(month).collect::<Vec<_>>().join("-")
    };
    if !empty.is_empty() {
        let names = empty.iter().map(shown).collect::<Vec<_>>().join(", ");
        let text = Text::new(
            format!("Belum ada data untuk {names}."),
            format!("There are no data for {names} yet."),
        );
        messages.push(Message::info(Code::EmptyPeriod, text));
    }
    let mut notes: Vec<String> = Vec::new();
    for column in found {
        if let (Some(note), Some(year)) = (&column.period.note, &column.period.year) {
            let note = format!("{year}: {note}");
            if !notes.contains(&note) {
                notes.push(note);
            }
        }
    }
    if !notes.is_empty() {
        let notes = notes.join("; ");
        let text =
            Text::new(format!("Keterangan pada tahun: {notes}."), format!("Remarks on years: {notes}."));
        messages.push(Message::info(Code::PeriodNote, text));
    }
}
