//! Names in a statement: schemas and tables of the lake beside those that are always there. Made for one
//! statement, over one state of the site (L5).

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use async_trait::async_trait;
use benteng_meta::{RelationKind, apply};
use datafusion::catalog::view::ViewTable;
use datafusion::catalog::{CatalogProvider, CatalogProviderList, SchemaProvider, TableProvider};
use datafusion::error::Result;
use datafusion::execution::context::SessionContext;
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::tokenizer::Tokenizer;

use super::catalog::{Catalog, SYSTEM, called};
use super::history::{self, HISTORY};
use super::past;
use super::provider::IcebergTable;
use super::views::View;
use crate::system::WithTables;
use crate::{CATALOG, Error, STRUCTURE_MAX, files, parse_tokens, rollup, structure};

/// Tables of a namespace that are listed at once.
const TABLES_MAX: usize = 100_000;

/// What stands behind a table's name where only its rows in files are asked for.
pub(crate) const IN_FILES: &str = "$files";

/// Views that stand on each other.
const VIEWS_MAX: u8 = 16;

/// Whether a statement would find a relation by this name, and not another one. Errors: `BadArgument`.
pub(crate) fn check_name(name: &str) -> crate::Result<()> {
    if name.ends_with(HISTORY) || name.ends_with(IN_FILES) || past::split(name).1.is_some() {
        let why = format!("{name:?} means the files, history or past of another table; take another name");
        return Err(Error::BadArgument(why));
    }
    Ok(())
}

/// The session's catalogues, with the lake's as it was at one moment.
#[derive(Clone)]
pub(crate) struct Moment {
    session: Arc<dyn CatalogProviderList>,
    catalog: Catalog,
    /// Reads the queries of views.
    context: SessionContext,
    /// How many views stand between this and the statement.
    depth: u8,
    /// Operators and keywords of the views that the statement has read so far: one that names another many times, and
    /// so on, is short itself.
    read: Arc<AtomicUsize>,
}

impl Moment {
    pub(crate) fn new(
        session: Arc<dyn CatalogProviderList>,
        catalog: Catalog,
        context: SessionContext,
    ) -> Moment {
        Moment { session, catalog, context, depth: 0, read: Arc::default() }
    }
}

impl std::fmt::Debug for Moment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Moment").field("catalog", &self.catalog).finish_non_exhaustive()
    }
}

impl CatalogProviderList for Moment {
    fn register_catalog(&self, _: String, _: Arc<dyn CatalogProvider>) -> Option<Arc<dyn CatalogProvider>> {
        None
    }

    fn catalog_names(&self) -> Vec<String> {
        self.session.catalog_names()
    }

    fn catalog(&self, name: &str) -> Option<Arc<dyn CatalogProvider>> {
        let fixed = self.session.catalog(name)?;
        if name != CATALOG {
            return Some(fixed);
        }
        Some(Arc::new(Names { fixed, moment: self.clone() }))
    }
}

/// The one catalogue as a statement sees it.
#[derive(Debug)]
struct Names {
    /// What is always there: `system`, `pg_catalog`, `information_schema`.
    fixed: Arc<dyn CatalogProvider>,
    moment: Moment,
}

/// A schema's name as its namespace: dots join levels, unless one level is called so.
pub(crate) fn namespace(catalog: &Catalog, schema: &str) -> crate::Result<Option<String>> {
    if catalog.namespace(schema)?.is_some() {
        return Ok(Some(schema.to_owned()));
    }
    let nested = schema.replace('.', &apply::LEVEL.to_string());
    Ok(if nested != schema && catalog.namespace(&nested)?.is_some() { Some(nested) } else { None })
}

impl CatalogProvider for Names {
    fn schema_names(&self) -> Vec<String> {
        let mut names = self.fixed.schema_names();
        // An unreadable state is told when the schema itself is asked for.
        names.extend(
            self.moment.catalog.namespaces().unwrap_or_default().iter().map(|(name, _)| apply::shown(name)),
        );
        names.sort();
        names.dedup();
        names
    }

    fn schema(&self, name: &str) -> Option<Arc<dyn SchemaProvider>> {
        if name == SYSTEM {
            let (fixed, catalog) = (self.fixed.schema(name)?, self.moment.catalog.clone());
            return Some(Arc::new(WithTables { fixed, catalog }));
        }
        match namespace(&self.moment.catalog, name) {
            Ok(Some(namespace)) => Some(Arc::new(Namespace { moment: self.moment.clone(), namespace })),
            Ok(None) => self.fixed.schema(name),
            Err(e) => {
                tracing::warn!(error = %e, "the catalogue cannot be read");
                None
            }
        }
    }
}

#[derive(Debug)]
struct Namespace {
    moment: Moment,
    namespace: String,
}

#[async_trait]
impl SchemaProvider for Namespace {
    fn table_names(&self) -> Vec<String> {
        let rows = self.moment.catalog.relations(&self.namespace, None, TABLES_MAX).unwrap_or_default();
        rows.into_iter().map(|(name, _)| name).collect()
    }

    async fn table(&self, name: &str) -> Result<Option<Arc<dyn TableProvider>>> {
        let (name, past) = past::split(name);
        let catalog = &self.moment.catalog;
        if let Some(of) = name.strip_suffix(HISTORY) {
            let table = catalog.table(&self.namespace, of).await?;
            return Ok(Some(Arc::new(history::of(&table)?)));
        }
        if let Some(of) = name.strip_suffix(IN_FILES) {
            let table = catalog.table(&self.namespace, of).await?;
            return Ok(Some(Arc::new(IcebergTable::current(table)?.in_files().read_only())));
        }
        match catalog.relation(&self.namespace, name)? {
            Some(row) if row.kind == RelationKind::View => {
                let view = catalog.view(&self.namespace, name).await?;
                return Ok(Some(Arc::new(self.moment.read(&view).await?)));
            }
            Some(_) => {}
            None => return Ok(None),
        }
        let table = catalog.table(&self.namespace, name).await?;
        Ok(Some(Arc::new(match past {
            Some(past) => {
                let options = self.moment.context.state().config_options().clone();
                let snapshot = past.snapshot(&table, options.execution.time_zone.as_deref())?;
                IcebergTable::past(table, snapshot)?
            }
            None => {
                let rollups = rollup::known(&table).await;
                IcebergTable::current(table)?.with_rollups(rollups)
            }
        })))
    }

    fn table_exist(&self, name: &str) -> bool {
        self.moment.catalog.relation(&self.namespace, name).is_ok_and(|row| row.is_some())
    }
}

impl Moment {
    /// A view as the query that it is, over the same moment and with the reader's own rights.
    async fn read(&self, view: &View) -> crate::Result<ViewTable> {
        let called = called(&view.namespace, &view.name);
        if self.depth >= VIEWS_MAX {
            let why = format!("view {called} stands on more than {VIEWS_MAX} others, or on itself");
            return Err(Error::BadArgument(why));
        }
        // The site reads all, and tells others what it found.
        if self.catalog.viewer.is_site() && !self.catalog.is_trusted(view)? {
            let what = format!("view {called}, whose author may not read all tables, as the site's source");
            let instead = "DROP the view and CREATE it as an administrator (OR REPLACE keeps the owner)";
            return Err(Error::NotSupported { what, instead });
        }
        let Some(sql) = view.own_definition() else {
            let what = format!("view {called}, written for another engine,");
            return Err(Error::NotSupported { what, instead: "create it here under another name" });
        };
        let mut state = self.context.state();
        state.register_catalog_list(Arc::new(Moment { depth: self.depth + 1, ..self.clone() }));
        let schema = view.metadata.current_version().default_namespace().as_ref().join(".");
        state.config_mut().options_mut().catalog.default_schema = schema;
        let bad = |e: String| Error::BadMetadata(format!("the query of view {called}: {e}"));
        let tokens = Tokenizer::new(&PostgreSqlDialect {}, sql).tokenize().map_err(|e| bad(e.to_string()))?;
        let own = structure(tokens.iter());
        if self.read.fetch_add(own, Ordering::Relaxed).saturating_add(own) > STRUCTURE_MAX {
            return Err(Error::TooComplex { limit: STRUCTURE_MAX });
        }
        let mut parsed = parse_tokens(tokens).map_err(|e| bad(e.to_string()))?;
        let statement = parsed.pop().ok_or_else(|| bad("there is none".into()))?;
        let plan = files::plan(state, statement).await?;
        Ok(ViewTable::new(plan, Some(sql.to_owned())))
    }
}
