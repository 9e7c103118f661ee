//! What all sessions of a node share: threads, memory, spill directory, catalogue.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError, RwLock};

use benteng_consensus::Group;
use benteng_host::{Clock, Host, Wall};
use benteng_identity::{Action, Principal, Resource, authorize};
use benteng_objects::Objects;
use datafusion::catalog::{CatalogProvider, MemorySchemaProvider, SchemaProvider};
use datafusion::config::ConfigNonZeroUsize;
use datafusion::error::DataFusionError;
use datafusion::execution::SessionStateBuilder;
use datafusion::execution::context::SessionContext;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use datafusion::prelude::SessionConfig;

use crate::functions;
use crate::memory::{NodeMemory, QueryPool};
use crate::queries::{Queries, QueryLimits};
use crate::spill::Spill;
use crate::system::SystemSchema;
use crate::tables::{ByRange, Implied, Reuse, Sorted, Tables};
use crate::top_groups::TopGroups;
use crate::viewed::Viewed;
use crate::{
    GroupSource, LakeSession, ObjectLayer, QueryRuntime, Result, RoleLimits, StoreSource, SystemSource,
    rollup,
};

/// Sizes of the smaller side of a join from which on all threads build its table, times their number; and what a row
/// of it has, where its size is not known.
const JOINED_BYTES: usize = 128 << 20;
const JOINED_ROW_BYTES: usize = 16;

/// The one catalogue: what clients call the database.
pub const CATALOG: &str = "benteng";

/// Bounds of the lake on this node.
#[derive(Clone, Debug)]
pub struct LakeOptions {
    /// Where queries spill, sealed; emptied at start.
    pub spill_dir: PathBuf,
    /// Bytes that spill files may take.
    pub spill_quota: u64,
    /// Bytes of memory for all queries together.
    pub memory: usize,
    /// Bytes of memory for one query; it spills beyond.
    pub query_memory: usize,
    /// Bytes of memory for decoded columns of tables, which queries share.
    pub column_cache: usize,
    /// Threads for queries, and partitions of a query.
    pub threads: usize,
    /// What queries of users with these roles may take.
    pub roles: Vec<RoleLimits>,
}

impl LakeOptions {
    /// Bounds of a dev node (128 MiB for SQL), spilling below `dir`.
    pub fn small(dir: impl Into<PathBuf>) -> LakeOptions {
        LakeOptions {
            spill_dir: dir.into(),
            spill_quota: 10 << 30,
            memory: 128 << 20,
            query_memory: 64 << 20,
            column_cache: 32 << 20,
            threads: std::thread::available_parallelism().map_or(2, usize::from),
            roles: Vec::new(),
        }
    }
}

/// The lake of this node. Cheap to clone.
#[derive(Clone)]
pub struct Lake(pub(crate) Arc<Shared>);

pub(crate) struct Shared {
    pub(crate) runtime: QueryRuntime,
    pub(crate) memory: Arc<NodeMemory>,
    pub(crate) spill: Spill,
    pub(crate) stores: Arc<dyn StoreSource>,
    pub(crate) options: LakeOptions,
    pub(crate) queries: Arc<Queries>,
    pub(crate) clock: Arc<dyn Clock>,
    catalog: Arc<SiteCatalog>,
    /// None over a source that is not a site.
    pub(crate) tables: Option<Tables>,
}

impl Lake {
    /// Opens the lake over the object layer and the site's state. `host`: its wall clock is [`Lake::now`].
    ///
    /// Errors: the spill directory cannot be prepared, threads cannot be started.
    pub fn open(host: &Host, objects: Objects, group: Group, options: LakeOptions) -> Result<Lake> {
        let memory = u64::try_from(options.memory).unwrap_or(u64::MAX);
        let tables =
            Tables::new(host, objects.clone(), group.clone(), memory, memory / 4, options.column_cache);
        Lake::made(host, Arc::new(ObjectLayer(objects)), Arc::new(GroupSource(group)), Some(tables), options)
    }

    /// As [`Lake::open`], over any source of objects and of system rows.
    pub fn over(
        host: &Host,
        stores: Arc<dyn StoreSource>,
        system: Arc<dyn SystemSource>,
        options: LakeOptions,
    ) -> Result<Lake> {
        Lake::made(host, stores, system, None, options)
    }

    fn made(
        host: &Host,
        stores: Arc<dyn StoreSource>,
        system: Arc<dyn SystemSource>,
        tables: Option<Tables>,
        options: LakeOptions,
    ) -> Result<Lake> {
        let spill = Spill::open(&options.spill_dir, options.spill_quota, host.random.as_ref())?;
        let catalog = Arc::new(SiteCatalog::default());
        catalog.register_schema("system", Arc::new(SystemSchema(system)))?;
        catalog.register_schema("public", Arc::new(MemorySchemaProvider::new()))?;
        let runtime = QueryRuntime::start(options.threads)?;
        let memory = NodeMemory::new(options.memory);
        let (queries, clock) = (Arc::default(), Arc::clone(&host.clock));
        Ok(Lake(Arc::new(Shared {
            runtime,
            memory,
            spill,
            stores,
            options,
            queries,
            clock,
            catalog,
            tables,
        })))
    }

    /// A context that knows the lake's catalogue, DataFusion's functions and ours, but no file and
    /// no user. Doors add to it what their clients expect and give it to [`Lake::session`].
    ///
    /// Errors: a setting of ours that this DataFusion does not take.
    pub fn template(&self) -> datafusion::error::Result<SessionContext> {
        let memory = self.0.options.query_memory;
        let mut config = SessionConfig::new()
            .with_default_catalog_and_schema(CATALOG, "public")
            .with_create_default_catalog_and_schema(false)
            .with_information_schema(true)
            // Measured at 50 MB: with batches of 8192 rows and an unbounded merge, sorts fail
            // where these pass; larger batches are faster where memory allows them.
            .with_batch_size(if memory < 256 << 20 { 1024 } else { 8192 })
            .with_target_partitions(self.0.options.threads.max(1));
        let options = config.options_mut();
        // Without one a `timestamptz` would be a time of nowhere.
        options.execution.time_zone = Some("UTC".to_owned());
        options.execution.sort_spill_reservation_bytes = (memory / 16).clamp(1 << 20, 10 << 20);
        // Parts of a union name different columns of different tables: their numbers are all that the check finds.
        options.execution.skip_physical_aggregate_schema_check = true;
        // One batch a file. With files that stay open a repartition of DataFusion 55 that spills may wait for
        // ever for a batch that lies in the file behind the one that it reads (apache/datafusion#24883).
        options.execution.max_spill_file_size_bytes = ConfigNonZeroUsize::try_new(1)?;
        // Up to that size one thread puts the smaller side of a join into a table, and all look rows of the other side up
        // there. Else both sides are dealt out to the threads, which costs more the fewer they are.
        let joined = (JOINED_BYTES / self.0.options.threads.max(1)).min(memory / 8);
        options.optimizer.hash_join_single_partition_threshold = joined;
        options.optimizer.hash_join_single_partition_threshold_rows = joined / JOINED_ROW_BYTES;
        // Plain strings rather than views where that can be chosen: see `compact`.
        options.sql_parser.map_string_types_to_utf8view = false;
        options.execution.parquet.schema_force_view_types = false;
        // Decimal literals are numeric, as in PostgreSQL: 1.1 * 1.1 is 1.21.
        options.sql_parser.parse_float_as_decimal = true;
        let mut rules = PhysicalOptimizer::new().rules;
        rules.insert(0, Arc::new(Implied));
        rules.insert(1, Arc::new(ByRange));
        rules.insert(2, Arc::new(Sorted));
        rules.push(Arc::new(TopGroups));
        if let Some(tables) = &self.0.tables {
            rules.push(Arc::new(Reuse(tables.clone())));
        }
        let state = SessionStateBuilder::new().with_config(config).with_default_features();
        let state = state.with_type_planner(Arc::new(crate::BoundedArrays));
        let state =
            state.with_query_planner(Arc::new(crate::copies::Planner { memory: self.0.options.memory }));
        let context = SessionContext::new_with_state(state.with_physical_optimizer_rules(rules).build());
        context.register_catalog(CATALOG, Arc::clone(&self.0.catalog) as Arc<dyn CatalogProvider>);
        functions::bounded::register(&context);
        for function in functions::all() {
            context.register_udf(function);
        }
        for function in
            [functions::extremes::min(), functions::extremes::max(), functions::sketches::sketch()]
        {
            context.register_udaf(function);
        }
        context.add_optimizer_rule(Arc::new(rollup::Answer));
        context.add_optimizer_rule(Arc::new(Viewed));
        Ok(context)
    }

    /// Opens a session for a user. Nothing of it is shared with another session.
    ///
    /// `template`: made by [`Lake::template`]. Errors: `Denied` without `RunSql`.
    pub fn session(&self, user: Arc<Principal>, template: &SessionContext) -> Result<LakeSession> {
        authorize(&user, Action::RunSql, Resource::Site)?;
        let limits = QueryLimits::of(&user.roles, &self.0.options.roles);
        LakeSession::new(self.clone(), user, template, limits)
    }

    /// The tables of the site; `None` over a source that is not one.
    pub fn tables(&self) -> Option<&Tables> {
        self.0.tables.as_ref()
    }

    /// What time it is for SQL's `now()` and for rows that bring none.
    pub fn now(&self) -> Wall {
        self.0.clock.wall()
    }

    /// The threads for queries; parsing and planning belong there too.
    pub fn runtime(&self) -> &QueryRuntime {
        &self.0.runtime
    }

    /// Bytes of memory and of spill files that queries hold now.
    pub fn in_use(&self) -> (usize, u64) {
        (self.0.memory.used(), self.0.spill.used())
    }

    /// Memory for one query: as much as its user's roles say, or the node.
    pub(crate) fn query_pool(&self, limits: QueryLimits) -> QueryPool {
        let limit = limits.memory.unwrap_or(self.0.options.query_memory).min(self.0.options.memory);
        QueryPool::new(limit, Arc::clone(&self.0.memory))
    }
}

/// The schemas by name, in order: object ids that a door deals out in this order are the
/// same on each node and after each start.
#[derive(Debug, Default)]
struct SiteCatalog(RwLock<BTreeMap<String, Arc<dyn SchemaProvider>>>);

impl CatalogProvider for SiteCatalog {
    fn schema_names(&self) -> Vec<String> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).keys().cloned().collect()
    }

    fn schema(&self, name: &str) -> Option<Arc<dyn SchemaProvider>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).get(name).cloned()
    }

    fn register_schema(
        &self,
        name: &str,
        schema: Arc<dyn SchemaProvider>,
    ) -> Result<Option<Arc<dyn SchemaProvider>>, DataFusionError> {
        Ok(self.0.write().unwrap_or_else(PoisonError::into_inner).insert(name.to_owned(), schema))
    }
}

impl std::fmt::Debug for Lake {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lake").field("options", &self.0.options).finish_non_exhaustive()
    }
}
