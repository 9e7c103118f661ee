//! Rows that have arrived, to files: sorted and partitioned as their table asks for it, in the commit that says so (H2).
//! The leader does it for all tables. Whoever changes rows does it first: only rows of files can be changed.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use benteng_host::sleep;
use benteng_meta::ids::RelationId;
use benteng_meta::{HotBatchRow, HotRow, key, query};
use datafusion::common::TableReference;
use datafusion::datasource::provider_as_source;
use datafusion::execution::SessionState;
use datafusion::logical_expr::LogicalPlanBuilder;

use crate::define::order;
use crate::guard::Stop;
use crate::tables::{Absorbed, Catalog, IcebergTable, Table, Tables, write_rows};
use crate::{Error, Lake, LakeSession, Result, Viewer, last_write};

/// Between two looks whether rows wait.
const LOOK: Duration = Duration::from_secs(1);
/// They wait for so long, in microseconds; or until there are so many bytes, or batches, of a table.
const AGE: i64 = 30_000_000;
const BYTES: u64 = 16 << 20;
const BATCHES: u64 = 500;
/// Tables that one look takes.
const TABLES: usize = 1000;

impl Lake {
    /// Writes rows that have waited long enough to files, again and again, while this node leads.
    pub(crate) async fn keep_absorbing(&self, tables: &Tables) {
        loop {
            sleep(&*tables.0.host.clock, LOOK).await;
            if tables.0.group.is_leader()
                && let Err(e) = self.absorb_due(tables).await
            {
                tracing::info!(error = %e, "rows that have arrived wait for a file");
            }
        }
    }

    async fn absorb_due(&self, tables: &Tables) -> Result<()> {
        let catalog = tables.catalog(&Viewer::site()).await?;
        let due = catalog.due()?;
        if due.is_empty() {
            return Ok(());
        }
        let session = self.own_session()?;
        for (namespace, name) in catalog.called(&due)? {
            let (own, called) = (session.clone(), name.clone());
            // A task of its own: a library's panic over one table's row would stop the upkeep of all.
            let written = self.runtime().run(async move {
                let state = own.context().state();
                commit(&own, &state, (&namespace, &called), &Stop::default()).await
            });
            match written.await.unwrap_or_else(Err) {
                // Somebody who changes rows was faster.
                Ok(_) | Err(Error::Conflict { .. }) => {}
                Err(e) => tracing::warn!(error = %e, table = %name, "rows that have arrived wait for a file"),
            }
        }
        Ok(())
    }
}

impl Catalog {
    /// Tables whose rows have waited long enough.
    fn due(&self) -> Result<HashSet<RelationId>> {
        let rows = self.snapshot.rows();
        let now = self.tables.0.group.site_time().0;
        let (mut due, mut after) = (HashSet::new(), None);
        loop {
            let page = query::hot_relations(rows, after, TABLES)?;
            for (id, hot) in &page {
                let HotRow { last, absorbed, bytes, .. } = *hot;
                if last == absorbed {
                    continue;
                }
                let oldest: Option<HotBatchRow> = query::get(rows, &key::hot_batch(*id, absorbed + 1))?;
                let old = oldest.is_none_or(|batch| now - batch.at.0 >= AGE);
                if old || bytes >= BYTES || last - absorbed >= BATCHES {
                    due.insert(*id);
                }
            }
            match page.last() {
                Some((id, _)) if page.len() == TABLES => after = Some(*id),
                _ => return Ok(due),
            }
        }
    }

    /// Namespaces and names of some tables.
    fn called(&self, ids: &HashSet<RelationId>) -> Result<Vec<(String, String)>> {
        let mut out = Vec::new();
        for (namespace, _) in self.namespaces()? {
            let mut after: Option<String> = None;
            loop {
                let page = query::relations(self.snapshot.rows(), &namespace, after.as_deref(), TABLES)?;
                let wanted = page.iter().filter(|(_, row)| ids.contains(&row.id));
                out.extend(wanted.map(|(name, _)| (namespace.clone(), name.clone())));
                match page.last() {
                    Some((name, _)) if page.len() == TABLES && out.len() < ids.len() => {
                        after = Some(name.clone());
                    }
                    _ => break,
                }
            }
        }
        Ok(out)
    }
}

/// Writes the rows that have arrived for a table to files, in a commit of their own.
///
/// Errors: `Conflict`: somebody else was faster.
pub(crate) async fn commit(
    session: &LakeSession,
    state: &SessionState,
    (namespace, name): (&str, &str),
    stop: &Stop,
) -> Result<()> {
    let (tables, _) = session.tables()?;
    let catalog = tables.catalog(&Viewer::site()).await?;
    run(session, state, &catalog.table(namespace, name).await?, stop).await?;
    tables.finish(&catalog).await
}

/// Writes the rows that have arrived for a table to files, as its transaction sees it.
pub(crate) async fn run(
    session: &LakeSession,
    state: &SessionState,
    table: &Table,
    stop: &Stop,
) -> Result<()> {
    let hot = table.hot()?;
    if hot.batches.is_empty() {
        return Ok(());
    }
    if !last_write::merge(session, state, table, stop).await? {
        add(session, state, table, stop).await?;
    }
    let (relation, from, to) = (table.row.id, hot.after, hot.last());
    table.catalog.work.absorb(table, Absorbed { relation, from, to });
    Ok(())
}

/// Adds them as they are, in the order of the table.
async fn add(session: &LakeSession, state: &SessionState, table: &Table, stop: &Stop) -> Result<()> {
    let source = IcebergTable::current(table.clone())?.hot();
    let name = TableReference::bare(table.name.clone());
    let plan = LogicalPlanBuilder::scan(name, provider_as_source(Arc::new(source)), None)?;
    let plan = match order(&table.metadata) {
        order if order.is_empty() => plan,
        order => plan.sort(order)?,
    };
    let rows = session.start(state, plan.build()?, stop).await?;
    let (added, _) = write_rows(table, rows, &session.task(state)).await?;
    if !added.is_empty() {
        table.catalog.tables.append(table, added).await?;
    }
    Ok(())
}
