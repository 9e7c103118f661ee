//! Buckets are made from the rows in files, and made anew where rows have come or gone. The table says from which
//! of its snapshots they are, in the same commit (I3). Buckets stay whose rows the table keeps no longer.

use arrow::array::AsArray;
use arrow::datatypes::TimestampMicrosecondType;
use futures::FutureExt;
use futures::future::BoxFuture;
use iceberg::spec::{PrimitiveType, Schema};

use super::known::{ALWAYS, Span, stale, widened};
use super::{
    Columns, PARTS, Period, ROWS, SKETCH, STATE, State, TIME, is_in_reach, part_of, periods, primitive,
};
use crate::session::{literal, quoted};
use crate::tables::{IN_FILES, Table, check_name};
use crate::{Error, Lake, LakeSession, Result, retain};

impl Lake {
    /// Brings the roll-ups of a table up to date. They belong to who owns the table.
    ///
    /// Errors: `BadArgument`: something else has the name of one, or it is another's; `Conflict`: somebody else was faster.
    pub(crate) fn roll_up<'a>(&'a self, table: &'a Table) -> BoxFuture<'a, Result<()>> {
        async move {
            for period in periods(table.metadata.properties())? {
                let session = self.session_for(&table.row.owner)?;
                session.begin();
                if bring(&session, (&table.namespace, &table.name), period).await? {
                    session.commit().await?;
                }
            }
            Ok(())
        }
        .boxed()
    }
}

/// Makes one roll-up as its table is. Returns whether there was anything to do.
async fn bring(session: &LakeSession, (namespace, name): (&str, &str), period: Period) -> Result<bool> {
    // Earlier versions took any name.
    check_name(name)?;
    let (tables, viewer) = session.tables()?;
    let catalog = session.moment(tables).await?;
    let table = catalog.table(namespace, name).await?;
    // Another's table has the name by now.
    if table.row.owner != viewer.0.name {
        return Ok(false);
    }
    let Some(snapshot) = table.metadata.current_snapshot_id() else { return Ok(false) };
    let (schema, called) = (table.metadata.current_schema(), period.name(name));
    let columns = Columns::asked(schema, table.metadata.properties())?;
    let (sql_name, old) = (format!("{}.{}", quoted(namespace), quoted(&called)), State::of(&table, period));
    let (mut from, mut spans) = (kept_from(session, &table).await?, None);
    if catalog.relation(namespace, &called)?.is_some() {
        let rollup = catalog.table(namespace, &called).await?;
        let Some(old) = old.as_ref().filter(|old| old.names(&rollup)) else {
            let why =
                format!("{} is no roll-up of {}: rename it or drop it", rollup.called(), table.called());
            return Err(Error::BadArgument(why));
        };
        if !is_in_reach(&table, &rollup)? {
            return Err(Error::BadArgument(format!(
                "{} has another owner than {}, and is not kept up to date; it may hold what the table keeps no \
                 longer: have its owner or an administrator register the table",
                rollup.called(),
                table.called()
            )));
        }
        from = from.max(old.from).max(kept_from(session, &rollup).await?);
        if has_grown(&table, old, &columns) {
            spans = stale(&table, &rollup, old).await?;
        }
        let same = old.tags == columns.tags && old.sketched == columns.sketched;
        if !same || old.schema != table.metadata.current_schema_id() {
            for (column, kind) in columns.all(schema) {
                let column = quoted(&column);
                session
                    .query(format!("ALTER TABLE {sql_name} ADD COLUMN IF NOT EXISTS {column} {kind}"))
                    .await?;
            }
        }
    } else {
        create(session, &sql_name, &columns.all(schema), period).await?;
    }
    let mut spans = widened(spans.unwrap_or_else(|| vec![ALWAYS]), period);
    for (begin, _) in &mut spans {
        *begin = from.max(*begin);
    }
    spans.retain(|(from, to)| from < to);
    if !spans.is_empty() {
        let zoned = primitive(schema, TIME) == Some(&PrimitiveType::Timestamptz);
        let within = within(&spans, zoned);
        session.query(format!("DELETE FROM {sql_name} WHERE {within}")).await?;
        session.query(filled(&sql_name, &table, &columns, period, &within)).await?;
    }
    let rollup = catalog.table(namespace, &called).await?;
    let next = State {
        table: table.metadata.uuid(),
        snapshot,
        schema: table.metadata.current_schema_id(),
        rollup: rollup.metadata.uuid(),
        made: rollup.metadata.current_snapshot_id(),
        from,
        tags: columns.tags,
        sketched: columns.sketched,
    };
    if old.is_some_and(|old| State { from, ..old } == next) {
        return Ok(false);
    }
    let state = serde_json::to_string(&next).map_err(|e| Error::BadMetadata(e.to_string()))?;
    let (table, state) = (quoted(name), literal(&state));
    let set = format!("ALTER TABLE {}.{table} SET (\"{}\" = {state})", quoted(namespace), period.name(STATE));
    session.query(set).await?;
    Ok(true)
}

/// From when on a table has all its rows.
async fn kept_from(session: &LakeSession, table: &Table) -> Result<i64> {
    let Some(oldest) = retain::oldest(table)? else { return Ok(i64::MIN) };
    let rows = session.query(format!("SELECT arrow_cast({oldest}, 'Timestamp(Microsecond, None)')")).await?;
    let row = rows.iter().find(|batch| batch.num_rows() > 0);
    let at = row
        .and_then(|row| row.column(0).as_primitive_opt::<TimestampMicrosecondType>())
        .map(|at| at.value(0));
    at.ok_or_else(|| Error::BadArgument(format!("{oldest} is no moment")))
}

/// Whether the table has but new columns since: old buckets have nothing in those, as old rows do.
fn has_grown(table: &Table, old: &State, columns: &Columns) -> bool {
    let new = table.metadata.current_schema();
    let Some(schema) = table.metadata.schema_by_id(old.schema) else { return false };
    let kind = |schema: &Schema, name: &str| schema.field_by_name(name).map(|f| (f.id, f.field_type.clone()));
    let stays = schema.as_struct().fields().iter().all(|f| kind(new, &f.name) == kind(schema, &f.name));
    let is_new = |tag: &String| old.tags.contains(tag) || schema.field_by_name(tag).is_none();
    stays
        && old.sketched == columns.sketched
        && columns.tags.iter().all(is_new)
        && old.tags.iter().all(|tag| columns.tags.contains(tag))
}

async fn create(
    session: &LakeSession,
    name: &str,
    columns: &[(String, String)],
    period: Period,
) -> Result<()> {
    let list: Vec<String> = columns.iter().map(|(name, kind)| format!("{} {kind}", quoted(name))).collect();
    let part = if period.micros() < Period::Hour.micros() { "day" } else { "month" };
    let sql = format!("CREATE TABLE {name} ({}) WITH (partitioning = '{part}({TIME})')", list.join(", "));
    session.query(sql).await.map(drop)
}

/// The statement that makes buckets of rows in files.
fn filled(rollup: &str, table: &Table, columns: &Columns, period: Period, within: &str) -> String {
    let (mut into, mut made) = (vec![quoted(TIME)], Vec::new());
    made.push(format!("date_bin(INTERVAL '{}', {TIME})", period.called()));
    for tag in &columns.tags {
        into.push(quoted(tag));
        made.push(quoted(tag));
    }
    let groups: Vec<String> = (1..=made.len()).map(|place| place.to_string()).collect();
    into.push(quoted(ROWS));
    made.push("count(*)".to_owned());
    let sketches = columns.sketched.iter().map(|field| (field, SKETCH));
    for (field, part) in
        columns.fields.iter().flat_map(|field| PARTS.map(|part| (field, part))).chain(sketches)
    {
        into.push(quoted(&part_of(field, part)));
        made.push(format!("{part}({})", quoted(field)));
    }
    let from = quoted(&format!("{}{IN_FILES}", table.name));
    format!(
        "INSERT INTO {rollup} ({}) SELECT {} FROM {}.{from} WHERE {within} GROUP BY {}",
        into.join(", "),
        made.join(", "),
        quoted(&table.namespace),
        groups.join(", "),
    )
}

/// Whether a time lies within one of some spans, in SQL.
fn within(spans: &[Span], zoned: bool) -> String {
    let zone = if zoned { "Some(\"UTC\")" } else { "None" };
    let at = |micros: i64| format!("arrow_cast({micros}, 'Timestamp(Microsecond, {zone})')");
    let span = |(from, to): &Span| match (*from, *to) {
        ALWAYS => format!("{TIME} IS NOT NULL"),
        (i64::MIN, to) => format!("{TIME} < {}", at(to)),
        (from, i64::MAX) => format!("{TIME} >= {}", at(from)),
        (from, to) => format!("({TIME} >= {} AND {TIME} < {})", at(from), at(to)),
    };
    spans.iter().map(span).collect::<Vec<_>>().join(" OR ")
}
