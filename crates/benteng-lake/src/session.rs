//! One connection's view of the lake. Parsing, planning and running happen on the query
//! threads; what leaves them is flat (schemas, batches, errors), so that a statement as
//! deep as it may be is also taken apart there, where stacks are large.

mod load; // rows that a client sends
mod objects; // what COPY reads and writes
mod own; // statements that are made here
mod transaction; // statements that belong together
mod write; // statements that change rows

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use arrow::array::{AsArray, UInt64Array};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef, UInt64Type};
use arrow::record_batch::RecordBatch;
use benteng_identity::Principal;
use benteng_meta::LakeRejection;
use chrono::{DateTime, Utc};
use datafusion::catalog::{
    CatalogProvider, CatalogProviderList, MemoryCatalogProvider, MemorySchemaProvider, SchemaProvider,
};
use datafusion::common::ParamValues;
use datafusion::common::config::ConfigOptions;
use datafusion::error::DataFusionError;
use datafusion::execution::context::{SQLOptions, SessionContext};
use datafusion::execution::disk_manager::DiskManagerBuilder;
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::execution::{SendableRecordBatchStream, SessionState, SessionStateBuilder, TaskContext};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::execute_stream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::scalar::ScalarValue;
use datafusion::sql::parser::Statement as EngineStatement;
use datafusion::sql::sqlparser::ast::Statement;
use futures::StreamExt;
use futures::future::BoxFuture;
use tokio::sync::{mpsc, oneshot};

use crate::change::Change;
use crate::define::{self, Definer};
use crate::files::{self, PRIVATE};
use crate::guard::{Stop, guarded};
use crate::queries::{Begun, QueryLimits};
use crate::store::Registry;
use crate::tables::{Catalog, Moment, Tables};
use crate::{CATALOG, Error, Lake, Result, Running, Viewer, insert, joined, multiset, structure};

pub use load::Coming;
pub use objects::Encoded;
pub use own::{literal, parse, quoted};
pub use transaction::Savepoint;
use transaction::Transaction;

/// Parameters that a statement may have (a PostgreSQL message counts them in 16 bits).
const PARAMETERS_MAX: usize = 65_535;
/// Bytes of Parquet footers that a session keeps.
const FOOTER_CACHE: usize = 4 << 20;

/// Makes one statement.
type Parse = Box<dyn FnOnce() -> Result<Statement> + Send>;
/// Gives the values of a statement's parameters, whose types it is told.
type Bind = Box<dyn FnOnce(&[Option<DataType>]) -> Result<Vec<ScalarValue>> + Send>;

/// One connection's view of the lake. Cheap to clone; clones are the same session.
#[derive(Clone)]
pub struct LakeSession(Arc<Inner>);

struct Inner {
    lake: Lake,
    viewer: Viewer,
    limits: QueryLimits,
    context: SessionContext,
    runtime_env: Arc<RuntimeEnv>,
    /// Tables made of calls, while their statement is planned.
    calls: Arc<MemorySchemaProvider>,
    next_call: AtomicU64,
    transaction: Mutex<Transaction>,
    /// When the transaction began: `now()` in all its statements.
    began: Mutex<Option<DateTime<Utc>>>,
}

/// What a statement takes and gives.
#[derive(Clone, Debug)]
pub struct Shape {
    /// Types of its parameters, `$1` first, as far as the statement tells them.
    pub parameters: Vec<Option<DataType>>,
    /// Its columns.
    pub schema: SchemaRef,
}

impl LakeSession {
    pub(crate) fn new(
        lake: Lake,
        user: Arc<Principal>,
        template: &SessionContext,
        limits: QueryLimits,
    ) -> Result<LakeSession> {
        let viewer = Viewer(user);
        let registry = Registry { source: Arc::clone(&lake.0.stores), viewer: viewer.clone() };
        let disk = DiskManagerBuilder::default()
            .with_temp_file_factory(lake.0.spill.factory())
            .with_max_spill_merge_fan_in(8);
        let runtime_env = RuntimeEnvBuilder::new()
            .with_object_store_registry(Arc::new(registry))
            .with_disk_manager_builder(disk)
            .with_memory_pool(Arc::new(lake.query_pool(limits)))
            .with_metadata_cache_limit(FOOTER_CACHE)
            .build_arc()?;
        let calls = Arc::new(MemorySchemaProvider::new());
        let private = MemoryCatalogProvider::new();
        private.register_schema(PRIVATE.1, Arc::clone(&calls) as Arc<dyn SchemaProvider>)?;
        let template = template.state();
        let catalogs = Catalogs { shared: Arc::clone(template.catalog_list()), private: Arc::new(private) };
        let config = template.config().clone().with_extension(Arc::new(viewer.clone()));
        let config = config.with_extension(Arc::clone(&lake.0.queries));
        let state = SessionStateBuilder::new_from_existing(template)
            .with_config(config)
            .with_catalog_list(Arc::new(catalogs))
            .with_runtime_env(Arc::clone(&runtime_env))
            .with_session_id(uuid::Uuid::new_v4().to_string())
            .build();
        let context = SessionContext::new_with_state(state);
        let inner = Inner {
            lake,
            viewer,
            limits,
            context,
            runtime_env,
            calls,
            next_call: AtomicU64::new(0),
            transaction: Mutex::default(),
            began: Mutex::default(),
        };
        Ok(LakeSession(Arc::new(inner)))
    }

    /// The site's tables, and who looks at them. Errors: `NotSupported` over a source that is no site.
    pub(crate) fn tables(&self) -> Result<(&Tables, &Viewer)> {
        let tables = self.0.lake.0.tables.as_ref();
        let what = "a table of this source".to_owned();
        let tables = tables.ok_or(Error::NotSupported { what, instead: "it has files only" })?;
        Ok((tables, &self.0.viewer))
    }

    /// Changes how the session reads SQL (default schema, time zone). What a client may set
    /// is for the door to say.
    pub fn configure(&self, change: impl FnOnce(&mut ConfigOptions)) {
        change(self.0.context.state_ref().write().config_mut().options_mut());
    }

    /// What all sessions of the node share.
    pub(crate) fn lake(&self) -> &Lake {
        &self.0.lake
    }

    /// The session's functions and catalogue, for a door to add to.
    pub fn context(&self) -> &SessionContext {
        &self.0.context
    }

    /// Tells what a statement takes and gives, without running it.
    ///
    /// `parse` runs on the query threads and gives exactly one statement.
    /// Cancellation: if dropped, planning ends at its next `.await`.
    pub async fn describe(
        &self,
        parse: impl FnOnce() -> Result<Statement> + Send + 'static,
    ) -> Result<Shape> {
        self.shape(Box::new(parse)).await?
    }

    /// Neither generic nor async: else each crate that describes a statement would compile the planner, too.
    fn shape(&self, parse: Parse) -> Running<Result<Shape>> {
        let session = self.clone();
        self.0.lake.runtime().run(async move {
            let statement = parse()?;
            let (state, _) = session.look(&statement).await?;
            if define::defines(&statement) {
                return Ok(Shape { parameters: Vec::new(), schema: Arc::new(Schema::empty()) });
            }
            let plan = session.plan(&state, statement).await?;
            let parameters = parameters(&plan)?;
            let null =
                |kind: &Option<DataType>| ScalarValue::try_from(kind.as_ref().unwrap_or(&DataType::Utf8));
            let values = parameters.iter().map(null).collect::<Result<Vec<_>, _>>()?;
            let plan = with_values(plan, values)?;
            Ok(Shape { parameters, schema: Arc::new(plan.schema().as_arrow().clone()) })
        })
    }

    /// Runs a statement; its rows follow batch by batch.
    ///
    /// `parse` as for [`LakeSession::describe`]; `bind` gives the values of the parameters,
    /// knowing the types that the statement tells.
    /// Returns once the plan stands: errors in the statement are told here.
    /// Cancellation: dropping the future or the [`Rows`] ends the query.
    pub async fn execute(
        &self,
        parse: impl FnOnce() -> Result<Statement> + Send + 'static,
        bind: impl FnOnce(&[Option<DataType>]) -> Result<Vec<ScalarValue>> + Send + 'static,
    ) -> Result<Rows> {
        self.boxed(Box::new(parse), Box::new(bind)).await
    }

    /// Boxed for the reason of [`LakeSession::shape`].
    fn boxed(&self, parse: Parse, bind: Bind) -> BoxFuture<'_, Result<Rows>> {
        Box::pin(self.answer(parse, bind))
    }

    async fn answer(&self, parse: Parse, bind: Bind) -> Result<Rows> {
        let session = self.clone();
        let shared = &self.0.lake.0;
        let begun = shared.queries.begin(&self.0.viewer.0.name, self.0.limits, &shared.clock).await?;
        let (ready, began) = oneshot::channel();
        // One batch under way: the reader's pace is the query's (I7).
        let (batches, rows) = mpsc::channel(1);
        let stop = StopOnDrop(Stop::default());
        let flag = stop.0.clone();
        let query = begun.query();
        let task = self.0.lake.runtime().run(async move {
            let started = Box::pin(async {
                let statement = parse()?;
                query.says(&statement);
                let (state, catalog) = session.look(&statement).await?;
                if let Some(catalog) = catalog.as_ref().filter(|_| define::defines(&statement)) {
                    bind(&[])?;
                    let definer = Definer { session: &session, state: &state, catalog, stop: &flag };
                    let content = define::takes_what_is_there(&statement);
                    let stored = Box::pin(definer.run(statement)).await?;
                    return match session.settle(catalog).await {
                        // It was made since this statement looked.
                        Err(Error::Catalog(LakeRejection::RelationExists(_))) if content => counted(None),
                        settled => settled.and_then(|()| counted(stored)),
                    };
                }
                let again = write::changes(&statement).then(|| statement.clone());
                let plan = session.plan(&state, statement).await?;
                let values = bind(&parameters(&plan)?)?;
                let plan = with_values(plan, values.clone())?;
                let LogicalPlan::Dml(dml) = &plan else { return session.start(&state, plan, &flag).await };
                if let (Some(change), Some(statement)) = (Change::of(dml)?, again) {
                    let written = write::Written { statement, values, stop: &flag };
                    return counted(Some(Box::pin(session.change(change, state, catalog, written)).await?));
                }
                let count = total(session.start(&state, plan, &flag).await?).await?;
                if let Some(catalog) = &catalog {
                    session.settle(catalog).await?;
                }
                counted(Some(count))
            });
            let mut stream = match started.await {
                Ok(stream) => stream,
                Err(e) => {
                    // The asker may be gone: then nobody wants the answer.
                    let _ = ready.send(Err(e));
                    return;
                }
            };
            if ready.send(Ok(stream.schema())).is_err() {
                return;
            }
            while let Some(batch) = stream.next().await {
                let failed = batch.is_err();
                if batches.send(batch.map_err(Error::from)).await.is_err() || failed {
                    return;
                }
            }
        });
        // Watched from here: its own threads may be busy with it.
        match begun.in_time(began).await? {
            Ok(Ok(schema)) => {
                Ok(Rows { schema, batches: rows, task: Some(task), begun: Some(begun), _stop: stop })
            }
            Ok(Err(e)) => Err(e),
            // The sender is gone without a word: the task panicked or its threads end.
            Err(_) => Err(task.await.err().unwrap_or(Error::Cancelled)),
        }
    }

    /// The state that one statement is planned in: where it names relations, the catalogue is of one moment (L5).
    async fn look(&self, statement: &Statement) -> Result<(SessionState, Option<Catalog>)> {
        let mut state = self.0.context.state();
        state.execution_props_mut().query_execution_start_time = Some(self.now());
        let Some(tables) = &self.0.lake.0.tables else { return Ok((state, None)) };
        let named = EngineStatement::Statement(Box::new(statement.clone()));
        if !define::defines(statement) && state.resolve_table_references(&named)?.is_empty() {
            return Ok((state, None));
        }
        let catalog = self.moment(tables).await?;
        let moment = Moment::new(Arc::clone(state.catalog_list()), catalog.clone(), self.0.context.clone());
        state.register_catalog_list(Arc::new(moment));
        state.config_mut().set_extension(Arc::new(catalog.clone()));
        Ok((state, Some(catalog)))
    }

    async fn plan(&self, state: &SessionState, statement: Statement) -> Result<LogicalPlan> {
        let plan = self.plan_any(state, statement).await?;
        // The door has refused what it knows by name; this refuses by what the plan would do.
        // COPY TO is DML as well, and would write where it pleases.
        let copies = matches!(plan, LogicalPlan::Copy(_));
        let rows =
            SQLOptions::new().with_allow_ddl(false).with_allow_dml(!copies).with_allow_statements(false);
        rows.verify_plan(&plan).map_err(|e| Error::NotSupported {
            what: e.strip_backtrace(),
            instead: "see docs/sql.md for what is",
        })?;
        Ok(plan)
    }

    /// Plans a statement, the files in it opened. What it would do is for the caller to look at.
    pub(crate) async fn plan_any(
        &self,
        state: &SessionState,
        mut statement: Statement,
    ) -> Result<LogicalPlan> {
        let first = self.0.next_call.load(Ordering::Relaxed);
        let name = |n: usize| format!("read_{}", first + n as u64);
        let calls = files::take_calls(&mut statement, name)?;
        self.0.next_call.fetch_add(calls.len() as u64, Ordering::Relaxed);
        let mut made = MadeTables { schema: &self.0.calls, names: Vec::new() };
        for (n, call) in calls.into_iter().enumerate() {
            let table = files::open(state, call).await?;
            self.0.calls.register_table(name(n), table)?;
            made.names.push(name(n));
        }
        if let Statement::Insert(insert) = &mut statement {
            insert::name_columns(state, insert).await?;
        }
        let plan = match joined::plan(state, &statement).await? {
            Some(plan) => plan,
            None => planned(state, statement).await?,
        };
        structure::fits(&plan)?;
        Ok(multiset::counted(plan)?)
    }

    /// Begins to run a plan that was made in `state`.
    pub(crate) async fn start(
        &self,
        state: &SessionState,
        plan: LogicalPlan,
        stop: &Stop,
    ) -> Result<SendableRecordBatchStream> {
        let plan = guarded(state.create_physical_plan(&plan).await?, stop)?;
        Ok(execute_stream(plan, self.task(state))?)
    }

    /// What plans of a statement run in: memory within the user's limits, spill files.
    pub(crate) fn task(&self, state: &SessionState) -> Arc<TaskContext> {
        let env = RuntimeEnv {
            memory_pool: Arc::new(self.0.lake.query_pool(self.0.limits)),
            ..RuntimeEnv::clone(&self.0.runtime_env)
        };
        Arc::new(TaskContext::from(state).with_runtime(Arc::new(env)))
    }
}

/// The engine's own plan of a statement. Boxed for the reason of [`LakeSession::shape`].
pub(crate) fn planned(
    state: &SessionState,
    statement: Statement,
) -> BoxFuture<'_, datafusion::error::Result<LogicalPlan>> {
    Box::pin(state.statement_to_plan(EngineStatement::Statement(Box::new(statement))))
}

/// How many rows an INSERT has written.
async fn total(mut counts: SendableRecordBatchStream) -> Result<u64> {
    let mut total = 0;
    while let Some(batch) = counts.next().await {
        let batch = batch?;
        let column = batch.columns().first().and_then(|column| column.as_primitive_opt::<UInt64Type>());
        total += column.map_or(0, |column| column.iter().flatten().sum());
    }
    Ok(total)
}

/// The answer of a definition: how many rows it stored, or nothing at all.
fn counted(stored: Option<u64>) -> Result<SendableRecordBatchStream> {
    let (schema, batches) = match stored {
        None => (Arc::new(Schema::empty()), Vec::new()),
        Some(count) => {
            let schema = Arc::new(Schema::new(vec![Field::new("count", DataType::UInt64, false)]));
            let column = Arc::new(UInt64Array::from(vec![count]));
            (
                Arc::clone(&schema),
                vec![RecordBatch::try_new(schema, vec![column]).map_err(DataFusionError::from)],
            )
        }
    };
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema, futures::stream::iter(batches))))
}

/// Removes the tables of a statement's calls, whether planning ends, fails or is dropped.
struct MadeTables<'a> {
    schema: &'a MemorySchemaProvider,
    names: Vec<String>,
}

impl Drop for MadeTables<'_> {
    fn drop(&mut self) {
        for name in &self.names {
            let _ = self.schema.deregister_table(name);
        }
    }
}

/// Types of a plan's parameters, by number.
fn parameters(plan: &LogicalPlan) -> Result<Vec<Option<DataType>>> {
    let mut out = Vec::new();
    for (name, kind) in plan.get_parameter_types()? {
        let number = name.strip_prefix('$').and_then(|n| n.parse::<usize>().ok());
        let number = number.filter(|n| (1..=PARAMETERS_MAX).contains(n));
        let number = number.ok_or_else(|| Error::BadArgument(format!("there is no parameter {name}")))?;
        if out.len() < number {
            out.resize(number, None);
        }
        out[number - 1] = kind.filter(|kind| *kind != DataType::Null);
    }
    Ok(out)
}

fn with_values(plan: LogicalPlan, values: Vec<ScalarValue>) -> Result<LogicalPlan> {
    if values.is_empty() {
        return Ok(plan);
    }
    Ok(plan.with_param_values(ParamValues::from(values))?)
}

/// The site's catalogue, and beside it the session's private one, which no listing shows.
#[derive(Debug)]
pub(crate) struct Catalogs {
    pub(crate) shared: Arc<dyn CatalogProviderList>,
    pub(crate) private: Arc<dyn CatalogProvider>,
}

impl CatalogProviderList for Catalogs {
    fn register_catalog(&self, _: String, _: Arc<dyn CatalogProvider>) -> Option<Arc<dyn CatalogProvider>> {
        // The catalogue is the site's; a session adds nothing to it.
        None
    }

    fn catalog_names(&self) -> Vec<String> {
        vec![CATALOG.to_owned()]
    }

    fn catalog(&self, name: &str) -> Option<Arc<dyn CatalogProvider>> {
        if name == PRIVATE.0 { Some(Arc::clone(&self.private)) } else { self.shared.catalog(name) }
    }
}

/// Sets the flag when the query is given up, at whatever point.
struct StopOnDrop(Stop);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.set();
    }
}

/// The rows of a running query. Dropping them ends it.
pub struct Rows {
    schema: SchemaRef,
    batches: mpsc::Receiver<Result<RecordBatch>>,
    task: Option<Running<()>>,
    /// Until its end, or an error.
    begun: Option<Begun>,
    _stop: StopOnDrop,
}

impl Rows {
    /// The columns.
    pub fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    /// The next batch; `None` at the end, and after an error.
    /// Cancellation: safe, no batch is lost.
    pub async fn next(&mut self) -> Option<Result<RecordBatch>> {
        let begun = self.begun.as_ref()?;
        let batch = match begun.in_time(self.batches.recv()).await {
            Ok(batch) => batch,
            Err(e) => Some(Err(e)),
        };
        if let Some(batch) = batch {
            let batch = batch.and_then(|batch| begun.count(batch.num_rows()).map(|()| batch));
            if batch.is_err() {
                self.begun = None;
            }
            return Some(batch);
        }
        self.begun = None;
        // No more batches: did the task end, or did it die?
        let ended = self.task.as_mut()?.await;
        self.task = None;
        ended.err().map(Err)
    }
}
