//! Buckets are made from the rows in files, and made anew where rows have come or gone. The table says from which
//! of its snapshots they are, in the same commit (I3). Buckets stay whose rows the table keeps no longer.

use std::collections::HashMap;

use arrow::array::AsArray;
use arrow::datatypes::{Int64Type, TimestampMicrosecondType};
use benteng_host::random_u64;
use benteng_meta::LakeRejection;
use futures::FutureExt;
use futures::future::BoxFuture;
use iceberg::spec::{PrimitiveType, Schema};

use super::known::{ALWAYS, Span, stale, widened};
use super::{
    Columns, PARTS, Period, ROWS, SKETCH, STATE, State, TIME, is_in_reach, needed_from, part_of, periods,
    primitive, sql_type,
};
use crate::retain::kept_from;
use crate::session::{literal, quoted};
use crate::tables::{IN_FILES, Table, check_name};
use crate::{Error, Lake, LakeSession, Result};

/// How often a roll-up that lost a race is looked at again.
const TRIES: usize = 20;

impl Lake {
    /// Brings the roll-ups of a table up to date. They belong to who owns the table.
    ///
    /// Errors: `BadArgument`: something else has the name of one, or it is another's; `Conflict`: others change it all the time.
    pub(crate) fn roll_up<'a>(&'a self, table: &'a Table) -> BoxFuture<'a, Result<()>> {
        async move {
            for period in periods(table.metadata.properties())? {
                let session = self.session_for(&table.row.owner)?;
                bring_and_commit(&session, table, period).await?;
            }
            Ok(())
        }
        .boxed()
    }
}

/// The rows that a table keeps no longer and no roll-up needs, as a condition in SQL; `None`: there are none.
pub(crate) fn expired(table: &Table) -> Result<Option<String>> {
    let end = kept_from(table)?.min(needed_from(table).unwrap_or(i64::MAX));
    Ok((end > i64::MIN).then(|| within(&[(i64::MIN, end)], table)))
}

/// Commits one roll-up as its table is. Who loses a race looks again, and mostly finds the work done (L1).
async fn bring_and_commit(session: &LakeSession, table: &Table, period: Period) -> Result<()> {
    for tried in 0..TRIES {
        session.begin();
        if !bring(session, (&table.namespace, &table.name), period).await? {
            return Ok(());
        }
        match session.commit().await {
            Err(Error::Conflict { .. } | Error::Catalog(LakeRejection::RelationExists(_))) => {}
            done => return done,
        }
        table.catalog.tables.give_way(tried).await;
    }
    Err(Error::Conflict { table: table.called(), why: "others change its roll-up all the time".to_owned() })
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
    let (schema, old) = (table.metadata.current_schema(), State::of(&table, period));
    let columns = Columns::asked(schema, table.metadata.properties())?;
    let (rollup, aside) = place(&table, old.as_ref(), period).await?;
    let called = period.name_with(name, aside);
    let sql_name = format!("{}.{}", quoted(namespace), quoted(&called));
    // Rows beyond the retention count as well: they have waited for this.
    let (kept, mut from, mut spans) = (kept_from(&table)?, i64::MIN, None);
    if let (Some(rollup), Some(old)) = (&rollup, &old) {
        from = old.from.max(kept_from(rollup)?);
        let is_retyped = adapt(session, &sql_name, rollup, &columns.all(schema)).await?;
        if !is_retyped && has_grown(&table, old, &columns) {
            spans = stale(&table, rollup, old).await?;
        }
        if from < kept && spans.as_ref().is_none_or(|spans| spans.iter().any(|span| span.0 < kept)) {
            from = whole_from(session, &table, rollup, (from, kept)).await?;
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
        let within = within(&spans, &table);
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
        from: from.max(kept),
        tags: columns.tags,
        sketched: columns.sketched,
        aside,
    };
    if old.as_ref() == Some(&next) {
        return Ok(false);
    }
    let state = serde_json::to_string(&next).map_err(|e| Error::BadMetadata(e.to_string()))?;
    let (name, property, state) = (quoted(name), period.name(STATE), literal(&state));
    session.query(format!("ALTER TABLE {}.{name} SET (\"{property}\" = {state})", quoted(namespace))).await?;
    // Done again on top of another's work, buckets would stand twice, and an older state replace a newer one.
    catalog.work.bind(&rollup);
    catalog.work.bind_to(&table, &property);
    Ok(true)
}

/// A table's roll-up if it is there, and what its name ends with. Errors: `BadArgument`.
async fn place(table: &Table, old: Option<&State>, period: Period) -> Result<(Option<Table>, Option<u64>)> {
    if let Some(old) = old
        && let Some(rollup) = old.find(table, period).await?
    {
        if !is_in_reach(table, &rollup)? {
            return Err(Error::BadArgument(format!(
                "{} has another owner than {}, and is not kept up to date; it may hold what the table keeps no \
                 longer: have its owner or an administrator register the table",
                rollup.called(),
                table.called()
            )));
        }
        return Ok((Some(rollup), old.aside));
    }
    match table.catalog.relation(&table.namespace, &period.name(&table.name))? {
        None => Ok((None, None)),
        // Retention waits for the roll-up: nobody holds back another's by taking a name.
        Some(row) if row.owner != table.row.owner => {
            Ok((None, Some(random_u64(&*table.catalog.tables.0.host.random) >> 32)))
        }
        Some(_) => {
            let called = table.called();
            let why = format!("{} is no roll-up of {called}: rename it or drop it", period.name(&called));
            Err(Error::BadArgument(why))
        }
    }
}

/// From when on, within a span beyond its retention, a table has the rows that its buckets count. Some may have gone while
/// it asked for no roll-up, or under an earlier version: their buckets are all that is left of them.
async fn whole_from(session: &LakeSession, table: &Table, rollup: &Table, span: Span) -> Result<i64> {
    let rows = by_day(session, table, "count(*)", span).await?;
    let counted = by_day(session, rollup, &format!("sum({})", quoted(ROWS)), span).await?;
    let gone = counted.into_iter().filter(|(day, count)| rows.get(day).is_none_or(|rows| rows < count));
    let end = gone.map(|(day, _)| day.saturating_add(Period::Day.micros())).fold(span.0, i64::max);
    Ok(end.min(span.1))
}

/// A count of what stands in the files of a table, by the first moment of each day.
async fn by_day(session: &LakeSession, table: &Table, count: &str, span: Span) -> Result<HashMap<i64, i64>> {
    let day = format!("arrow_cast(date_bin(INTERVAL '1 day', {TIME}), 'Timestamp(Microsecond, None)')");
    let from = format!("{}.{}", quoted(&table.namespace), quoted(&format!("{}{IN_FILES}", table.name)));
    let sql = format!(
        "SELECT {day} AS d, CAST({count} AS BIGINT) AS n FROM {from} WHERE {} GROUP BY 1",
        within(&[span], table)
    );
    let mut out = HashMap::new();
    for batch in session.query(sql).await? {
        let days = batch.column(0).as_primitive_opt::<TimestampMicrosecondType>();
        let (Some(days), Some(counts)) = (days, batch.column(1).as_primitive_opt::<Int64Type>()) else {
            return Err(Error::BadArgument(format!(
                "the rows of {} cannot be counted by day",
                table.called()
            )));
        };
        out.extend(days.iter().zip(counts).filter_map(|(day, count)| day.zip(count)));
    }
    Ok(out)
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

/// Gives a roll-up these columns. One of another type is widened; if it cannot be, it stays with its id behind its name,
/// for what the table keeps no longer. Returns whether there was such a one.
async fn adapt(
    session: &LakeSession,
    name: &str,
    rollup: &Table,
    columns: &[(String, String)],
) -> Result<bool> {
    let (schema, mut is_retyped) = (rollup.metadata.current_schema(), false);
    for (column, kind) in columns {
        let (field, called) = (schema.field_by_name(column), quoted(column));
        let add = format!("ADD COLUMN {called} {kind}");
        let change = match field {
            None => add,
            Some(_) if column == TIME || sql_type(schema, column).as_ref() == Some(kind) => continue,
            Some(_) if widens_to(schema, column, kind) => format!("ALTER COLUMN {called} TYPE {kind}"),
            Some(old) => {
                format!("RENAME COLUMN {called} TO {}, {add}", quoted(&format!("{column}_{}", old.id)))
            }
        };
        is_retyped |= field.is_some();
        session.query(format!("ALTER TABLE {name} {change}")).await?;
    }
    Ok(is_retyped)
}

/// Whether `kind`, as [`sql_type`] writes it, takes all values of a column as they are.
fn widens_to(schema: &Schema, column: &str, kind: &str) -> bool {
    match primitive(schema, column) {
        Some(PrimitiveType::Int) => kind == "BIGINT",
        Some(PrimitiveType::Float) => kind == "DOUBLE PRECISION",
        Some(PrimitiveType::Decimal { precision, scale }) => {
            (*precision..=38).any(|digits| kind == format!("NUMERIC({digits}, {scale})"))
        }
        _ => false,
    }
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
fn within(spans: &[Span], table: &Table) -> String {
    let kind = primitive(table.metadata.current_schema(), TIME);
    let zoned = matches!(kind, Some(PrimitiveType::Timestamptz | PrimitiveType::TimestamptzNs));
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
