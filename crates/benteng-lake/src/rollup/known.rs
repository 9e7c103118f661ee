//! Which buckets of a roll-up are as their table is: all but those whose rows may have come or gone since it was made.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use arrow::datatypes::{DataType, TimeUnit};
use datafusion::scalar::ScalarValue;
use iceberg::spec::{DataFile, Datum, ManifestFile, Operation, Snapshot};

use super::{Columns, Period, State, TIME, is_in_reach, periods};
use crate::tables::{Catalog, IcebergTable, Table, is_data, scalar};
use crate::{Error, Result, Viewer};

/// From and to, in microseconds since 1970; the end is not part of it.
pub(crate) type Span = (i64, i64);
/// Everything.
pub(super) const ALWAYS: Span = (i64::MIN, i64::MAX);
/// Spans that a query tells apart.
const SPANS_MAX: usize = 16;

/// A roll-up as one statement may use it.
#[derive(Debug)]
pub(crate) struct Rollup {
    pub(super) period: Period,
    pub(super) table: IcebergTable,
    pub(super) columns: Columns,
    /// Its first bucket that is as the table is.
    from: i64,
    /// Where its buckets may differ from the table, in order.
    stale: Vec<Span>,
}

/// The roll-ups of a table that hold for it as the statement sees it, those with the longest buckets first.
pub(crate) async fn known(table: &Table) -> Arc<[Rollup]> {
    // Another engine may have written what makes no sense here.
    let periods = periods(table.metadata.properties()).unwrap_or_default();
    if periods.is_empty() {
        return Arc::default();
    }
    // The rows are there all the same.
    let unread = |e: &Error| {
        tracing::warn!(error = %e, table = table.called(), "a roll-up cannot be read, queries read rows");
    };
    // Rows that stand in no file yet are in no bucket.
    let arrived = match table.arrived_spans(TIME).await {
        Ok(arrived) => arrived,
        Err(e) => {
            unread(&e);
            return Arc::default();
        }
    };
    let mut out = Vec::new();
    for period in periods {
        match Rollup::of(table, period, &arrived).await {
            Ok(rollup) => out.extend(rollup),
            Err(e) => unread(&e),
        }
    }
    out.into()
}

impl Rollup {
    /// `None`: there is none that holds for the table.
    async fn of(table: &Table, period: Period, arrived: &[Span]) -> Result<Option<Rollup>> {
        let Some(state) = State::of(table, period).filter(|_| !table.own) else { return Ok(None) };
        // Who may read the rows may know what they add up to.
        let site = Catalog { viewer: Viewer::site(), ..table.catalog.clone() };
        let name = period.name_with(&table.name, state.aside);
        let same = state.schema == table.metadata.current_schema_id();
        if !same || site.relation(&table.namespace, &name)?.is_none() {
            return Ok(None);
        }
        let rollup = site.table(&table.namespace, &name).await?;
        let Some(mut stale) = stale(table, &rollup, &state).await? else { return Ok(None) };
        stale.extend(arrived);
        let columns = Columns::with(table.metadata.current_schema(), state.tags, state.sketched);
        let (table, stale) = (IcebergTable::current(rollup)?.in_files(), widened(stale, period));
        Ok(Some(Rollup { period, table, columns, from: state.from, stale }))
    }

    /// The buckets within `asked` that are as the table is, in order.
    pub(super) fn good(&self, (from, to): Span) -> Vec<Span> {
        let bucket = self.period.micros();
        let from = from.max(self.from);
        let floor = from.div_euclid(bucket).saturating_mul(bucket);
        let mut next = if from == i64::MIN || floor == from { from } else { floor.saturating_add(bucket) };
        let end = if to == i64::MAX { to } else { to.div_euclid(bucket).saturating_mul(bucket) };
        let mut good = Vec::new();
        for (stale, over) in &self.stale {
            good.push((next, end.min(*stale)));
            next = next.max(*over);
        }
        good.push((next, end));
        good.retain(|(from, to)| from < to);
        good
    }
}

/// What lies between some spans and around them.
pub(super) fn between(spans: &[Span]) -> Vec<Span> {
    let mut next = ALWAYS.0;
    let mut out = Vec::new();
    for (from, to) in spans {
        out.push((next, *from));
        next = *to;
    }
    out.push((next, ALWAYS.1));
    out.retain(|(from, to)| from < to);
    out
}

/// Whole buckets around some spans, in order and apart. What lies closest is joined where they are too many.
pub(super) fn widened(mut spans: Vec<Span>, period: Period) -> Vec<Span> {
    let bucket = period.micros();
    for (from, to) in &mut spans {
        *from = from.div_euclid(bucket).saturating_mul(bucket);
        *to = to.saturating_sub(1).div_euclid(bucket).saturating_add(1).saturating_mul(bucket);
    }
    spans.sort_unstable();
    let mut apart: Vec<Span> = Vec::new();
    for (from, to) in spans {
        match apart.last_mut() {
            Some(last) if from <= last.1 => last.1 = last.1.max(to),
            _ => apart.push((from, to)),
        }
    }
    while apart.len() > SPANS_MAX {
        let gap = |at: &usize| apart[at + 1].0.saturating_sub(apart[*at].1);
        let Some(at) = (0..apart.len() - 1).min_by_key(gap) else { break };
        apart[at].1 = apart.remove(at + 1).1;
    }
    apart
}

/// Where buckets may differ from the rows of their table, as one or the other has changed. `None`: anywhere.
pub(super) async fn stale(table: &Table, rollup: &Table, state: &State) -> Result<Option<Vec<Span>>> {
    if !state.names(rollup) || !is_in_reach(table, rollup)? {
        return Ok(None);
    }
    let rows = changed(table, Some(state.snapshot)).await?;
    let buckets = changed(rollup, state.made).await?;
    Ok(rows.zip(buckets).map(|(rows, buckets)| [rows, buckets].concat()))
}

/// When the rows were true that have come to the files of a table, or gone from them, since one of its snapshots. `None`:
/// nobody can say.
async fn changed(table: &Table, since: Option<i64>) -> Result<Option<Vec<Span>>> {
    let metadata = &table.metadata;
    if since == metadata.current_snapshot_id() {
        return Ok(Some(Vec::new()));
    }
    let (Some(now), Some(since)) = (metadata.current_snapshot(), since) else { return Ok(None) };
    if metadata.snapshot_by_id(since).is_none() {
        return Ok(None);
    }
    if only_packed(table, now, since) {
        return Ok(Some(Vec::new()));
    }
    let (before, after) =
        (table.manifests(Some(since)).await?, table.manifests(Some(now.snapshot_id())).await?);
    let names = |list: &[ManifestFile]| -> HashSet<String> {
        list.iter().map(|manifest| manifest.manifest_path.clone()).collect()
    };
    let (old, new) = (names(&before), names(&after));
    // Files that stand in manifests of one side only; those of both cancel out.
    let mut moved: HashMap<String, DataFile> = HashMap::new();
    let room = table.room();
    let sides = before.iter().filter(|m| !new.contains(&m.manifest_path));
    for manifest in sides.chain(after.iter().filter(|m| !old.contains(&m.manifest_path))) {
        let entries = table.entries_within(manifest, &room).await?;
        for entry in entries.iter().filter(|entry| entry.is_alive()) {
            let file = &entry.data_file;
            if moved.remove(file.file_path()).is_none() {
                if !is_data(manifest) {
                    return Ok(None);
                }
                moved.insert(file.file_path().to_owned(), file.clone());
            }
        }
    }
    let missing = || Error::BadMetadata(format!("table {} has no column {TIME:?}", table.called()));
    let id = metadata.current_schema().field_by_name(TIME).ok_or_else(missing)?.id;
    let spans = moved.values().filter(|file| file.record_count() > 0).map(|file| {
        let from = micros(file.lower_bounds().get(&id)?)?;
        Some((from, micros(file.upper_bounds().get(&id)?)?.saturating_add(1)))
    });
    Ok(spans.collect())
}

/// Whether all that was done since a snapshot was to write the same rows to other files.
fn only_packed(table: &Table, now: &Snapshot, since: i64) -> bool {
    let mut at = Some(now);
    for _ in 0..table.metadata.snapshots().len() {
        match at {
            Some(snapshot) if snapshot.snapshot_id() == since => return true,
            Some(snapshot) if snapshot.summary().operation == Operation::Replace => {
                at = snapshot
                    .parent_snapshot_id()
                    .and_then(|id| table.metadata.snapshot_by_id(id))
                    .map(|s| &**s);
            }
            _ => return false,
        }
    }
    false
}

fn micros(bound: &Datum) -> Option<i64> {
    let micros = DataType::Timestamp(TimeUnit::Microsecond, None);
    match scalar(bound.data_type(), bound.literal())?.cast_to(&micros).ok()? {
        ScalarValue::TimestampMicrosecond(at, _) => at,
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000_000;

    #[test]
    fn spans_grow_to_whole_buckets_and_stay_few() {
        let spans = vec![(2 * HOUR + 1, 2 * HOUR + 2), (-1, 1), (3 * HOUR, 4 * HOUR)];
        assert_eq!(widened(spans, Period::Hour), [(-HOUR, HOUR), (2 * HOUR, 4 * HOUR)]);
        let many: Vec<Span> = (0..100).map(|n| (n * n * 2 * HOUR, n * n * 2 * HOUR + 1)).collect();
        let few = widened(many.clone(), Period::Hour);
        assert_eq!(few.len(), SPANS_MAX);
        assert!(many.iter().all(|(at, _)| few.iter().any(|(from, to)| from <= at && at < to)), "{few:?}");
        assert_eq!(between(&[(0, 1), (1, 2), (5, 7)]), [(i64::MIN, 0), (2, 5), (7, i64::MAX)]);
        assert_eq!(between(&[]), [ALWAYS]);
        assert_eq!(between(&[ALWAYS]), []);
    }
}
