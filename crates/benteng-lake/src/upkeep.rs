//! What the site does for its tables by itself: it removes files that nothing names, deletes rows that are kept no longer,
//! forgets old states, and makes few files of many. One node does the rest, the leader: so no two work at the same table.

use std::collections::HashMap;
use std::time::Duration;

use benteng_host::sleep;
use benteng_meta::ids::RelationId;
use benteng_meta::{RelationKind, RelationRow, query};
use futures::future::BoxFuture;

use crate::bin_pack::{self, Which};
use crate::guard::Stop;
use crate::tables::Tables;
use crate::{Error, Lake, LakeSession, Result, Viewer, retain};

/// Between two looks at all tables.
const PAUSE: Duration = Duration::from_secs(600);
/// Small files of a partition that are worth writing anew.
const SMALL_FILES: usize = 16;
/// A table whose property says `false` is left alone: by hand it is still packed.
const ENABLED: &str = "benteng.upkeep.enabled";
/// Tables of one page of names.
const PAGE: usize = 1000;

impl Lake {
    /// Keeps the tables in order until it is dropped. On the threads for queries: to read all that a large table names
    /// takes a thread for long.
    pub fn keep(&self) -> BoxFuture<'_, ()> {
        retain::describe();
        Box::pin(async move {
            loop {
                let lake = self.clone();
                match self.runtime().run(async move { Box::pin(lake.tend_all()).await }).await {
                    Err(e @ Error::Panicked) => {
                        tracing::error!(error = %e, "the upkeep of tables begins again");
                    }
                    // The node is stopping.
                    Ok(()) | Err(_) => return,
                }
                if let Some(tables) = self.tables() {
                    sleep(&*tables.0.host.clock, PAUSE).await;
                }
            }
        })
    }

    async fn tend_all(&self) {
        let Some(tables) = self.tables() else { return };
        let tend = async {
            // Versions of tables when they were left in order. Those that keep rows for a time are looked at again.
            let mut seen = HashMap::new();
            loop {
                sleep(&*tables.0.host.clock, PAUSE).await;
                if let Err(e) = self.tend(tables, &mut seen).await {
                    tracing::info!(error = %e, "the upkeep of tables waits");
                }
            }
        };
        futures::join!(tables.keep_clean(), self.keep_absorbing(tables), tend);
    }

    /// Looks at every table that has changed since it was last in order.
    async fn tend(&self, tables: &Tables, seen: &mut HashMap<RelationId, u64>) -> Result<()> {
        if !tables.0.group.is_leader() {
            seen.clear();
            return Ok(());
        }
        let session = self.own_session()?;
        for (namespace, _) in tables.catalog(&Viewer::site()).await?.namespaces()? {
            let mut after: Option<String> = None;
            loop {
                let catalog = tables.catalog(&Viewer::site()).await?;
                let page = query::relations(catalog.snapshot.rows(), &namespace, after.as_deref(), PAGE)?;
                drop(catalog);
                for (name, row) in &page {
                    if row.kind == RelationKind::Table && seen.get(&row.id) != Some(&row.version) {
                        match self.tend_one(tables, &session, (&namespace, name)).await {
                            Ok(Some(row)) => drop(seen.insert(row.id, row.version)),
                            Ok(None) => drop(seen.remove(&row.id)),
                            Err(e) => tracing::warn!(error = %e, table = %name, "a table is not in order"),
                        }
                    }
                }
                match page.last() {
                    Some((name, _)) if page.len() == PAGE => after = Some(name.clone()),
                    _ => break,
                }
            }
        }
        Ok(())
    }

    /// Puts a table in order; returns it as it is then, unless time alone will bring it out of order.
    async fn tend_one(
        &self,
        tables: &Tables,
        session: &LakeSession,
        (namespace, name): (&str, &str),
    ) -> Result<Option<RelationRow>> {
        let table = tables.catalog(&Viewer::site()).await?.table(namespace, name).await?;
        if table.metadata.properties().get(ENABLED).is_some_and(|enabled| enabled == "false") {
            return Ok(Some(table.row));
        }
        let forgets = table.metadata.properties().contains_key(retain::PROPERTY);
        // Before the rows are packed: then it is plain which have come.
        let rolled_up = self.roll_up_and_forget(&table).await;
        let (own, space, called) = (session.clone(), namespace.to_owned(), name.to_owned());
        let packed = self.runtime().run(async move {
            let state = own.context().state();
            let which = Which::Small(SMALL_FILES);
            bin_pack::run(&own, &state, (&space, &called), which, &Stop::default()).await
        });
        let (went, came) = packed.await??;
        rolled_up?;
        if went > 0 {
            self.roll_up(&table).await?;
        }
        drop(table);
        let expired = tables.expire(&Viewer::site(), (namespace, name), None).await?;
        if went + expired > 0 {
            tracing::info!(table = %name, files = went, became = came, expired, "a table was put in order");
        }
        if forgets {
            return Ok(None);
        }
        tables.catalog(&Viewer::site()).await?.relation(namespace, name)
    }
}
