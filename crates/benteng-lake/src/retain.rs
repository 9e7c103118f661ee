//! Rows that a table keeps no longer: those whose `time` lies further back than its retention says. `90 days` keeps at
//! least so much; whole days go, so that whole files do.

use arrow::compute::kernels::cast_utils::parse_interval_month_day_nano;
use futures::FutureExt;
use futures::future::BoxFuture;
use iceberg::spec::{PrimitiveType, Schema, Type};

use crate::session::quoted;
use crate::tables::Table;
use crate::{Error, Lake, Result};

/// The option of a table, and the property that keeps it.
pub(crate) const OPTION: &str = "retention";
pub(crate) const PROPERTY: &str = "benteng.retention";
/// A century.
const MONTHS_MAX: i32 = 1200;
/// The column that says how old a row is.
const COLUMN: &str = "time";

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

/// The oldest moment that a table keeps rows of, in SQL; `None`: it keeps all. Errors: `BadArgument`.
pub(crate) fn oldest(table: &Table) -> Result<Option<String>> {
    let Some(kept) = table.metadata.properties().get(PROPERTY) else { return Ok(None) };
    // Another engine may have written it.
    check(table.metadata.current_schema(), kept)?;
    Ok(Some(format!("date_trunc('day', now() - INTERVAL '{kept}')")))
}

impl Lake {
    /// Deletes the rows that a table keeps no longer, as its owner: by now the name may mean another's.
    pub(crate) fn forget<'a>(&'a self, table: &'a Table) -> BoxFuture<'a, Result<()>> {
        async move {
            let Some(oldest) = oldest(table)? else { return Ok(()) };
            let (schema, name) = (quoted(&table.namespace), quoted(&table.name));
            let delete = format!("DELETE FROM {schema}.{name} WHERE {COLUMN} < {oldest}");
            self.session_within(&table.row.owner)?.query(delete).await.map(drop)
        }
        .boxed()
    }
}
