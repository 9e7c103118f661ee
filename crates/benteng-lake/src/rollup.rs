//! Roll-ups: what the rows of a table add up to in some minutes, an hour or a day. `ALTER TABLE t SET (rollup = '1 hour')` asks for
//! `t_1h`; the upkeep makes it and keeps it up to date. Queries read it instead of rows where their answer stays the same.

mod answer; // queries over buckets instead of rows
mod buckets; // expressions that are the same throughout a bucket
mod known; // which buckets are as their table is
mod make; // buckets are made, and made anew
mod question; // what a query asks of the rows of one table

use std::collections::{HashMap, HashSet};

use benteng_identity::Action;
use benteng_meta::RelationKind;
use iceberg::spec::{PrimitiveType, Schema};
use serde::{Deserialize, Serialize};

use crate::tables::Table;
use crate::{Error, Result};

pub(crate) use answer::{Answer, within};
pub(crate) use known::{Rollup, Span, known};
pub(crate) use make::expired;

/// Options of a table, and the properties that keep them: how long the buckets are, which columns tell them apart, and
/// of which numbers percentiles are kept.
pub(crate) const OPTIONS: [(&str, &str); 3] =
    [("rollup", PERIODS), ("rollup_by", BY), ("rollup_percentiles", PERCENTILES)];
const PERIODS: &str = "benteng.rollup";
const BY: &str = "benteng.rollup-by";
const PERCENTILES: &str = "benteng.rollup-percentiles";
/// The property that keeps the [`State`] of a roll-up, before the end of its name.
const STATE: &str = "benteng.rollup";
/// The column that says when a row was true, and when a bucket begins.
pub(crate) const TIME: &str = "time";
/// The column that counts the rows of a bucket.
const ROWS: &str = "rows";

/// How long a bucket is. Buckets begin at full minutes, hours and days of UTC. Providers bill by rates of five minutes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Period {
    Day,
    Hour,
    FiveMinutes,
    Minute,
}

impl Period {
    /// The longest first: the fewer buckets, the faster.
    const ALL: [Period; 4] = [Period::Day, Period::Hour, Period::FiveMinutes, Period::Minute];

    fn micros(self) -> i64 {
        match self {
            Period::Day => 86_400_000_000,
            Period::Hour => 3_600_000_000,
            Period::FiveMinutes => 300_000_000,
            Period::Minute => 60_000_000,
        }
    }

    fn called(self) -> &'static str {
        match self {
            Period::Day => "1 day",
            Period::Hour => "1 hour",
            Period::FiveMinutes => "5 minutes",
            Period::Minute => "1 minute",
        }
    }

    /// The name of a table's roll-up.
    fn name(self, table: &str) -> String {
        let end = match self {
            Period::Day => "1d",
            Period::Hour => "1h",
            Period::FiveMinutes => "5m",
            Period::Minute => "1m",
        };
        format!("{table}_{end}")
    }

    /// The same, of one that may have had to step aside.
    fn name_with(self, table: &str, aside: Option<u64>) -> String {
        let plain = self.name(table);
        match aside {
            Some(number) => format!("{plain}_{number:08x}"),
            None => plain,
        }
    }
}

/// The columns of a table as its roll-ups have them.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Columns {
    /// Those that tell buckets apart.
    tags: Vec<String>,
    /// Numbers: least, greatest, sum and count of each are kept.
    fields: Vec<String>,
    /// Those of the numbers whose percentiles are kept, too: a sketch may take a hundred times the room of a sum.
    sketched: Vec<String>,
}

/// The columns that a property lists.
fn named<'a>(properties: &'a HashMap<String, String>, property: &str) -> Option<Vec<&'a str>> {
    let list = properties.get(property)?;
    Some(list.split(',').map(str::trim).filter(|name| !name.is_empty()).collect())
}

impl Columns {
    /// As the properties of the table name the tags; else those are all columns of text and truth values.
    ///
    /// Errors: `BadArgument`: there is no such column, or two would have one name.
    fn asked(schema: &Schema, properties: &HashMap<String, String>) -> Result<Columns> {
        let by = named(properties, BY);
        for name in by.iter().flatten() {
            if *name == TIME || sql_type(schema, name).is_none() {
                return Err(Error::BadArgument(format!(
                    "rollup_by names {name:?}, which cannot tell rows apart"
                )));
            }
        }
        let is_tag = |name: &str| match &by {
            Some(by) => by.contains(&name),
            None => matches!(primitive(schema, name), Some(PrimitiveType::String | PrimitiveType::Boolean)),
        };
        let names = schema.as_struct().fields().iter().map(|field| field.name.clone());
        let sketched = named(properties, PERCENTILES).into_iter().flatten().map(str::to_owned).collect();
        let tags = names.filter(|name| name != TIME && is_tag(name)).collect();
        let columns = Columns::with(schema, tags, sketched);
        if let Some(name) = columns.sketched.iter().find(|name| !columns.fields.contains(name)) {
            return Err(Error::BadArgument(format!(
                "rollup_percentiles names {name:?}, which is no number that a roll-up keeps"
            )));
        }
        let mut names = HashSet::new();
        let all = columns.all(schema);
        match all.iter().find(|(name, _)| !names.insert(name)) {
            Some((twin, _)) => {
                let why = format!(
                    "a roll-up would have two columns {twin:?}; rename one, or say which to keep by rollup_by"
                );
                Err(Error::BadArgument(why))
            }
            None => Ok(columns),
        }
    }

    /// With these tags and sketches, and all numbers that are no tags.
    fn with(schema: &Schema, tags: Vec<String>, sketched: Vec<String>) -> Columns {
        let names = schema.as_struct().fields().iter().map(|field| field.name.clone());
        let is_field =
            |name: &String| primitive(schema, name).and_then(summed).is_some() && !tags.contains(name);
        let fields = names.filter(is_field).collect();
        Columns { tags, fields, sketched }
    }

    /// Names and types of a roll-up's columns.
    fn all(&self, schema: &Schema) -> Vec<(String, String)> {
        let own = |name: &str| sql_type(schema, name).unwrap_or_default();
        let mut out = vec![(TIME.to_owned(), own(TIME))];
        out.extend(self.tags.iter().map(|tag| (tag.clone(), own(tag))));
        out.push((ROWS.to_owned(), "BIGINT".to_owned()));
        for field in &self.fields {
            let sum = primitive(schema, field).and_then(summed).unwrap_or_default();
            let kinds = [own(field), own(field), sum, "BIGINT".to_owned()];
            out.extend(PARTS.iter().map(|part| part_of(field, part)).zip(kinds));
        }
        out.extend(self.sketched.iter().map(|field| (part_of(field, SKETCH), "BYTEA".to_owned())));
        out
    }
}

/// What is kept of a number, by the functions that make it.
const PARTS: [&str; 4] = ["min", "max", "sum", "count"];
/// And of one whose percentiles are asked for.
const SKETCH: &str = "sketch";

/// The column that keeps a part of a field.
fn part_of(field: &str, part: &str) -> String {
    format!("{field}_{part}")
}

fn primitive<'a>(schema: &'a Schema, column: &str) -> Option<&'a PrimitiveType> {
    schema.field_by_name(column)?.field_type.as_primitive_type()
}

/// A column's type in SQL; `None` for what no bucket can have.
fn sql_type(schema: &Schema, column: &str) -> Option<String> {
    let plain = match primitive(schema, column)? {
        PrimitiveType::Boolean => "BOOLEAN",
        PrimitiveType::Int => "INTEGER",
        PrimitiveType::Long => "BIGINT",
        PrimitiveType::Float => "REAL",
        PrimitiveType::Double => "DOUBLE PRECISION",
        PrimitiveType::Decimal { precision, scale } => return Some(format!("NUMERIC({precision}, {scale})")),
        PrimitiveType::Date => "DATE",
        PrimitiveType::Timestamp => "TIMESTAMP",
        PrimitiveType::Timestamptz => "TIMESTAMPTZ",
        PrimitiveType::String => "TEXT",
        _ => return None,
    };
    Some(plain.to_owned())
}

/// The type of the sum of a column; `None` if it has none.
fn summed(kind: &PrimitiveType) -> Option<String> {
    match kind {
        PrimitiveType::Int | PrimitiveType::Long => Some("BIGINT".to_owned()),
        PrimitiveType::Float | PrimitiveType::Double => Some("DOUBLE PRECISION".to_owned()),
        PrimitiveType::Decimal { precision, scale } => {
            Some(format!("NUMERIC({}, {scale})", (precision + 10).min(38)))
        }
        _ => None,
    }
}

/// How long the buckets are that a table asks for.
fn periods(properties: &HashMap<String, String>) -> Result<Vec<Period>> {
    let Some(text) = properties.get(PERIODS).filter(|text| !text.trim().is_empty()) else {
        return Ok(Vec::new());
    };
    let mut asked: Vec<&str> = text.split(',').map(str::trim).collect();
    let known = Period::ALL.into_iter().filter(|period| {
        let before = asked.len();
        asked.retain(|asked| *asked != period.called());
        asked.len() < before
    });
    let known = known.collect();
    match asked.first() {
        Some(other) => {
            let why = format!(
                "a roll-up has buckets of '1 minute', '5 minutes', '1 hour' or '1 day', not {other:?}"
            );
            Err(Error::BadArgument(why))
        }
        None => Ok(known),
    }
}

/// Whether a table with these columns can have the roll-ups that its properties ask for. Errors: `BadArgument`.
pub(crate) fn check(schema: &Schema, properties: &HashMap<String, String>) -> Result<()> {
    if periods(properties)?.is_empty() && ![BY, PERCENTILES].iter().any(|name| properties.contains_key(*name))
    {
        return Ok(());
    }
    if !matches!(primitive(schema, TIME), Some(PrimitiveType::Timestamp | PrimitiveType::Timestamptz)) {
        return Err(Error::BadArgument(format!(
            "a roll-up needs a column {TIME:?} with time stamps; this table has none"
        )));
    }
    Columns::asked(schema, properties).map(drop)
}

/// How a table and its roll-up belong together. The table says it, in the commit that makes the buckets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct State {
    /// The table: a clone has the same properties.
    table: uuid::Uuid,
    /// What the buckets were made from.
    snapshot: i64,
    /// Number of the schema that it had.
    schema: i32,
    rollup: uuid::Uuid,
    /// The state of the roll-up that has them.
    made: Option<i64>,
    /// Microseconds since 1970: rows or buckets from before may be gone. Retention deletes no later rows.
    from: i64,
    tags: Vec<String>,
    #[serde(default)]
    sketched: Vec<String>,
    /// What its name ends with, as another user had taken the plain one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    aside: Option<u64>,
}

impl State {
    fn of(table: &Table, period: Period) -> Option<State> {
        let state = table.metadata.properties().get(&period.name(STATE))?;
        let state: State = serde_json::from_str(state).ok()?;
        (state.table == table.metadata.uuid()).then_some(state)
    }

    /// Whether the table says that this is its roll-up.
    fn names(&self, rollup: &Table) -> bool {
        self.rollup == rollup.metadata.uuid()
    }

    /// The roll-up that it names, if that is there and the user may read it.
    async fn find(&self, table: &Table, period: Period) -> Result<Option<Table>> {
        let name = period.name_with(&table.name, self.aside);
        if table.catalog.relation(&table.namespace, &name)?.is_none_or(|row| row.kind != RelationKind::Table)
        {
            return Ok(None);
        }
        let rollup = table.catalog.table(&table.namespace, &name).await?;
        Ok(self.names(&rollup).then_some(rollup))
    }
}

/// The roll-ups that a table has, or had asked for.
pub(crate) async fn of(table: &Table) -> Result<Vec<Table>> {
    let mut all = Vec::new();
    for period in Period::ALL {
        if let Some(state) = State::of(table, period) {
            all.extend(state.find(table, period).await?);
        }
    }
    Ok(all)
}

/// From when on the roll-ups of a table still need its rows, in microseconds since 1970; `None`: it asks for none.
pub(crate) fn needed_from(table: &Table) -> Option<i64> {
    let Ok(periods) = periods(table.metadata.properties()) else { return Some(i64::MIN) };
    periods.into_iter().map(|period| State::of(table, period).map_or(i64::MIN, |state| state.from)).min()
}

/// Whether a table's owner may write the roll-up anyway. Clients write properties and uuids as they please, but no owners.
fn is_in_reach(table: &Table, rollup: &Table) -> Result<bool> {
    Ok(rollup.row.owner == table.row.owner
        || table.catalog.may_on_all(&table.row.owner, Action::WriteTable)?)
}
