//! One column on its way from cells to Arrow: its values, what the header says, and how a cell becomes a value.

use std::collections::BTreeMap;

use chrono::{NaiveDateTime, NaiveTime};

use crate::date;
use crate::grid::is_missing;
use crate::number;
use crate::report::{CELLS_NAMED_MAX, Code};
use crate::sheet::{Value, letters};
use crate::survey::{self, Reading};
use crate::tidy::{Kind, Role};

/// A typed cell.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) enum Scalar {
    #[default]
    Null,
    Text(String),
    Number(f64),
    Boolean(bool),
    Time(NaiveDateTime),
}

impl Scalar {
    pub(crate) fn number(&self) -> Option<f64> {
        if let Scalar::Number(number) = self { Some(*number) } else { None }
    }

    pub(crate) fn time(&self) -> Option<NaiveDateTime> {
        if let Scalar::Time(time) = self { Some(*time) } else { None }
    }

    pub(crate) fn text(&self) -> Option<&str> {
        if let Scalar::Text(text) = self { Some(text) } else { None }
    }

    pub(crate) fn into_text(self) -> Option<String> {
        if let Scalar::Text(text) = self { Some(text) } else { None }
    }
}

/// A column with its values.
#[derive(Clone, Debug)]
pub(crate) struct Field {
    /// Column of the sheet; `None` if it was made from headings or headers.
    pub(crate) at: Option<u32>,
    /// What the header says, without what it says of all columns.
    pub(crate) path: Vec<String>,
    /// What the file has above the column.
    pub(crate) label: String,
    pub(crate) kind: Kind,
    pub(crate) unit: Option<String>,
    pub(crate) role: Option<Role>,
    /// Whether the file has no cell at all below the header.
    pub(crate) blank: bool,
    pub(crate) cells: Vec<Scalar>,
}

impl Field {
    /// A column that the file has in another form.
    pub(crate) fn made(label: &str, kind: Kind, role: Role, cells: Vec<Scalar>) -> Field {
        let path = vec![label.to_owned()];
        Field { at: None, path, label: label.into(), kind, unit: None, role: Some(role), blank: false, cells }
    }

    pub(crate) fn is_measure(&self) -> bool {
        self.role == Some(Role::Measure)
    }
}

/// Names the cells of one sheet, as a person finds them.
#[derive(Clone, Debug)]
pub(crate) struct Places {
    pub(crate) sheet: Option<String>,
    /// Whether the file has records and no cells.
    pub(crate) records: bool,
    /// Whether all cells of the format are texts, so that numbers as text are no slip.
    pub(crate) texts: bool,
}

impl Places {
    pub(crate) fn cell(&self, row: u32, column: Option<u32>, label: &str) -> String {
        match (&self.sheet, column) {
            // Cut: each row that is set aside repeats it.
            _ if self.records => format!("#{row}.{label:.100}"),
            (Some(sheet), Some(column)) => format!("{sheet}!{}{row}", letters(column)),
            (None, Some(column)) => format!("{}{row}", letters(column)),
            (Some(sheet), None) => format!("{sheet}!{row}"),
            (None, None) => row.to_string(),
        }
    }
}

/// What was met in the cells, by kind and column: the first places and how many there are.
#[derive(Clone, Debug, Default)]
pub(crate) struct Finds(pub(crate) BTreeMap<(Code, usize), (Vec<String>, u64)>);

impl Finds {
    pub(crate) fn add(&mut self, code: Code, column: usize, cell: impl FnOnce() -> String) {
        let (cells, count) = self.0.entry((code, column)).or_default();
        *count += 1;
        if cells.len() < CELLS_NAMED_MAX {
            cells.push(cell());
        }
    }
}

/// Reads a cell as its column is read; `met` hears what a person should know. An error sets the row aside.
pub(crate) fn convert(value: &Value, reading: Reading, mut met: impl FnMut(Code)) -> Result<Scalar, Code> {
    let text = match value {
        Value::Empty => return Ok(Scalar::Null),
        Value::Error(_) => {
            met(Code::FormulaError);
            return Ok(Scalar::Null);
        }
        Value::Text(text) if is_missing(text) => {
            met(Code::Missing);
            return Ok(Scalar::Null);
        }
        Value::Text(text) => Some(text.as_str()),
        _ => None,
    };
    match (reading, value, text) {
        (Reading::Number { .. }, Value::Number(number), _) => Ok(Scalar::Number(*number)),
        (Reading::Number { mark, doubtful }, _, Some(text)) => {
            let found = number::scan(text).ok_or(Code::DoesNotFit)?;
            met(Code::TextNumbers);
            if found.odd {
                met(Code::OddGrouping);
            }
            match found.evidence() {
                number::Evidence::Either if doubtful => met(Code::AmbiguousNumber),
                number::Evidence::Proven(other) if other != mark => met(Code::MixedMarks),
                _ => {}
            }
            // What a text proves by itself holds, whatever its column says.
            found.read(mark).or(found.point).or(found.comma).map(Scalar::Number).ok_or(Code::DoesNotFit)
        }
        (Reading::Date { .. }, Value::Date(time), _) => Ok(Scalar::Time(*time)),
        (Reading::Date { order, doubtful }, _, Some(text)) => {
            let found = date::scan(text).ok_or(Code::DoesNotFit)?;
            if doubtful && found.day_first != found.month_first {
                met(Code::AmbiguousDate);
            }
            found.read(order).map(Scalar::Time).ok_or(Code::DoesNotFit)
        }
        (Reading::Month, _, Some(text)) => {
            date::month(text).map(|month| Scalar::Number(f64::from(month))).ok_or(Code::DoesNotFit)
        }
        (Reading::Boolean, Value::Bool(value), _) => Ok(Scalar::Boolean(*value)),
        (Reading::Boolean, _, Some(text)) => {
            survey::boolean(text).map(Scalar::Boolean).ok_or(Code::DoesNotFit)
        }
        (Reading::Code, Value::Number(number), _) => {
            if number.abs() >= 1e15 {
                met(Code::CodeDigitsLost);
            }
            let text = number.to_string();
            // 74.10 lost its zero; parts of area codes have two digits at least.
            let short = text.len() == 4 && text.as_bytes().get(2) == Some(&b'.');
            if short {
                met(Code::CodeAsNumber);
            }
            Ok(Scalar::Text(if short { text + "0" } else { text }))
        }
        (Reading::Code, _, Some(text)) => match text.strip_suffix(".0") {
            Some(digits) if digits.bytes().all(|b| b.is_ascii_digit()) => {
                met(Code::CodeAsNumber);
                Ok(Scalar::Text(digits.to_owned()))
            }
            _ => Ok(Scalar::Text(text.to_owned())),
        },
        (Reading::Text, Value::Date(_), _) => Err(Code::DateInText),
        (Reading::Text | Reading::Mixed | Reading::Code | Reading::Empty, other, _) => {
            Ok(Scalar::Text(other.shown()))
        }
        _ => Err(Code::DoesNotFit),
    }
}

/// The type that values have after they were read.
pub(crate) fn kind(reading: Reading, cells: &[Scalar], earlier: Option<Kind>) -> Kind {
    match reading {
        Reading::Number { .. } => {
            let whole = |cell: &Scalar| cell.number().is_none_or(|n| n.fract() == 0.0 && n.abs() < 9e15);
            if earlier != Some(Kind::Decimal) && cells.iter().all(whole) {
                Kind::Integer
            } else {
                Kind::Decimal
            }
        }
        Reading::Date { .. } => {
            let day = |cell: &Scalar| cell.time().is_none_or(|time| time.time() == NaiveTime::MIN);
            if cells.iter().all(day) { Kind::Date } else { Kind::Timestamp }
        }
        Reading::Month => Kind::Integer,
        Reading::Boolean => Kind::Boolean,
        Reading::Code => Kind::Code,
        Reading::Text | Reading::Mixed | Reading::Empty => Kind::Text,
    }
}
