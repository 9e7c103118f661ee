//! Rows that a table keeps no longer: those whose `time` lies further back than its retention says. `90 days` keeps at
//! least so much; whole days go, so that whole files do.

use arrow::compute::kernels::cast_utils::parse_interval_month_day_nano;
use chrono::{DateTime, Months, NaiveTime, TimeDelta};
use futures::FutureExt;
use futures::future::BoxFuture;
use iceberg::spec::{PrimitiveType, Schema, Type};

use crate::session::quoted;
use crate::tables::Table;
use crate::{Error, Lake, Result, Viewer, rollup};

/// The option of a table, and the property that keeps it.
pub(crate) const OPTION: &str = "retention";
pub(crate) const PROPERTY: &str = "benteng.retention";
/// A century.
const MONTHS_MAX: i32 = 1200;
/// The column that says how old a row is.
const COLUMN: &str = "time";
/// The counter of retention that was held back.
const WAITS: &str = "benteng_lake_retention_waits_total";

/// Shows the counter before its first event: `increase` does not see what a series begins with.
pub(crate) fn describe() {
    metrics::describe_counter!(WAITS, "Times that rows stayed which a table keeps no longer.");
    metrics::counter!(WAITS).increment(0);
}

/// Whether a table with these columns can keep its rows for so long. Errors: `BadArgument`.
pub(crate) fn check(schema: &Schema, kept: &str) -> Result<()> {
    // Further back there is no time that a table holds.
    let is_span = parse_interval_month_day_nano(kept).is_ok_and(|span| {
        (0..=MONTHS_MAX).contains(&span.months)
            && (0..=MONTHS_MAX * 31).contains(&span.days)
            && span.nanoseconds >= 0
            && (span.months, span.days) != (0, 0)
    });
    if !is_span {
        return Err(Error::BadArgument(format!(
            "retention {kept:?} is no span from a day to a century: write '90 days'"
        )));
    }
    let is_time = schema.field_by_name(COLUMN).is_some_and(|field| {
        use PrimitiveType::{Date, Timestamp, TimestampNs, Timestamptz, TimestamptzNs};
        matches!(
            *field.field_type,
            Type::Primitive(Date | Timestamp | TimestampNs | Timestamptz | TimestamptzNs)
        )
    });
    if !is_time {
        let why = format!("retention needs a column {COLUMN:?} of time; this table has none");
        return Err(Error::BadArgument(why));
    }
    Ok(())
}

/// The oldest moment that a table keeps rows of, in microseconds since 1970; `i64::MIN`: it keeps all. Never by this
/// node's own clock: one that jumps ahead would empty the table (C4, I8). Errors: `BadArgument`.
pub(crate) fn kept_from(table: &Table) -> Result<i64> {
    let Some(kept) = table.metadata.properties().get(PROPERTY) else { return Ok(i64::MIN) };
    // Another engine may have written it.
    check(table.metadata.current_schema(), kept)?;
    Ok(midnight_before(table.catalog.tables.0.group.surely_past().0, kept).unwrap_or(i64::MIN))
}

/// When the day began, in UTC, that was `span` before `now`; `None`: before any calendar.
fn midnight_before(now: i64, span: &str) -> Option<i64> {
    let span = parse_interval_month_day_nano(span).ok()?;
    let rest =
        TimeDelta::try_days(span.days.into())?.checked_add(&TimeDelta::nanoseconds(span.nanoseconds))?;
    let months = Months::new(u32::try_from(span.months).ok()?);
    let then = DateTime::from_timestamp_micros(now)?.checked_sub_months(months)?.checked_sub_signed(rest)?;
    Some(then.date_naive().and_time(NaiveTime::MIN).and_utc().timestamp_micros())
}

/// Whether a table is to forget days that a roll-up has not taken in.
pub(crate) fn waits(table: &Table) -> bool {
    let is_behind = |needed: i64| kept_from(table).is_ok_and(|kept| needed < kept);
    table.metadata.current_snapshot_id().is_some() && rollup::needed_from(table).is_some_and(is_behind)
}

impl Lake {
    /// Brings the roll-ups of a table up to date, then deletes the rows that it keeps no longer and they have taken in.
    pub(crate) fn roll_up_and_forget<'a>(&'a self, table: &'a Table) -> BoxFuture<'a, Result<()>> {
        async move {
            let rolled_up = self.roll_up(table).await;
            if kept_from(table)? == i64::MIN {
                return rolled_up;
            }
            let catalog = table.catalog.tables.catalog(&Viewer::site()).await?;
            let now = catalog.table(&table.namespace, &table.name).await?;
            if now.row.id != table.row.id {
                return rolled_up;
            }
            if rolled_up.is_err() && waits(&now) {
                metrics::counter!(WAITS).increment(1);
                tracing::error!(
                    table = now.called(),
                    "retention waits for a roll-up that fails; VACUUM of the table says why"
                );
            }
            if let Some(expired) = rollup::expired(&now)? {
                // As its owner: by now the name may mean another's.
                let session = self.session_within(&now.row.owner)?;
                let (schema, name) = (quoted(&now.namespace), quoted(&now.name));
                let deleted = session.query(format!("DELETE FROM {schema}.{name} WHERE {expired}")).await;
                deleted.inspect_err(|_| metrics::counter!(WAITS).increment(1))?;
            }
            rolled_up?;
            // They go by the state without those rows.
            self.roll_up(table).await
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_days_go_and_none_too_early() {
        let micros = |text: &str| DateTime::parse_from_rfc3339(text).expect("a time").timestamp_micros();
        let check = |now: &str, span: &str, expected: &str| {
            assert_eq!(midnight_before(micros(now), span), Some(micros(expected)), "{span} before {now}");
        };
        check("2027-03-31T23:59:59Z", "1 day", "2027-03-30T00:00:00Z");
        check("2027-03-31T00:00:00Z", "90 days", "2026-12-31T00:00:00Z");
        check("2027-03-31T05:00:00Z", "1 month", "2027-02-28T00:00:00Z");
        check("2027-03-31T05:00:00Z", "1 day 6 hours", "2027-03-29T00:00:00Z");
        check("2027-03-31T05:00:00Z", "100 years", "1927-03-31T00:00:00Z");
    }
}
