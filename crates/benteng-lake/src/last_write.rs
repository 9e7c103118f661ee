//! Tables in which the last write wins (H6): `last_write_wins = 'host, time'` names the columns that tell rows apart. Of rows
//! that arrive with the same of them, each other column keeps the last value that was sent. Whoever writes to files what
//! has arrived sees to it; until then, half a minute, queries see all that has come.

use std::sync::Arc;

use arrow::array::{AsArray, RecordBatch};
use arrow::datatypes::{DataType, SchemaRef, TimestampMicrosecondType};
use datafusion::catalog::TableProvider;
use datafusion::common::hash_utils::{RandomState, create_hashes};
use datafusion::common::{Column, HashSet, TableReference};
use datafusion::datasource::provider_as_source;
use datafusion::error::DataFusionError;
use datafusion::execution::{SendableRecordBatchStream, SessionState, SessionStateBuilder};
use datafusion::functions::core::expr_fn::coalesce;
use datafusion::functions_aggregate::expr_fn::{max, min};
use datafusion::functions_aggregate::first_last::last_value_udaf;
use datafusion::logical_expr::dml::{MergeIntoAction, MergeIntoClause, MergeIntoClauseKind, MergeIntoOp};
use datafusion::logical_expr::expr::NullTreatment;
use datafusion::logical_expr::utils::disjunction;
use datafusion::logical_expr::{
    Expr, ExprFunctionExt, LogicalPlan, LogicalPlanBuilder, Operator, binary_expr, cast, lit,
};
use futures::TryStreamExt;
use iceberg::spec::{PrimitiveType, Schema, TableMetadata};

use crate::change::{Change, require_same_rows};
use crate::guard::Stop;
use crate::rollup::{Span, TIME, within};
use crate::tables::{IcebergTable, PLACE, Table};
use crate::{Error, LakeSession, Result};

/// The option of a table, and the property that keeps it: the ids of the columns, which stay when those are renamed.
pub(crate) const OPTION: &str = "last_write_wins";
pub(crate) const PROPERTY: &str = "benteng.last-write-wins";
/// What the rows that have arrived are called in plans.
const ARRIVED: &str = "$arrived";
/// Spans of time that the files are asked for.
const SPANS_MAX: usize = 64;
/// Keys that are kept in memory, some 20 bytes each; of more rows it is taken for granted that some come again.
const KEYS_MAX: usize = 2_000_000;

/// The property for these columns. Errors: `BadArgument`: they do not tell rows apart.
pub(crate) fn property(schema: &Schema, columns: &[String]) -> Result<String> {
    let primitive =
        |name: &str| schema.field_by_name(name).and_then(|field| field.field_type.as_primitive_type());
    let has_time = columns.iter().any(|name| name == TIME)
        && matches!(primitive(TIME), Some(PrimitiveType::Timestamp | PrimitiveType::Timestamptz));
    if !columns.is_empty() && !has_time {
        let why = format!("{OPTION} names no column {TIME:?} with time stamps: rows are found by it");
        return Err(Error::BadArgument(why));
    }
    let id = |name: &String| match (primitive(name), schema.field_id_by_name(name)) {
        (Some(_), Some(id)) => Ok(id.to_string()),
        _ => Err(Error::BadArgument(format!("{OPTION} names {name:?}, which cannot tell rows apart"))),
    };
    Ok(columns.iter().map(id).collect::<Result<Vec<_>>>()?.join(","))
}

/// The columns that tell the rows of a table apart; `None`: it keeps every row.
pub(crate) fn key(metadata: &TableMetadata) -> Option<Vec<String>> {
    let columns = metadata.current_schema().as_struct().fields();
    let column = |id: &str| {
        let id: i32 = id.parse().ok()?;
        columns.iter().find(|column| column.id == id).map(|column| column.name.clone())
    };
    // Without one of them, rows of different things would be one.
    metadata.properties().get(PROPERTY)?.split(',').map(column).collect()
}

/// Writes what has arrived for a table to its files so that the last write wins. Returns whether it did: rows of which none
/// comes again, or of a table that keeps every row, can be added as they are.
///
/// Errors: `Conflict` at the commit if anybody else has changed the table meanwhile.
pub(crate) async fn merge(
    session: &LakeSession,
    state: &SessionState,
    table: &Table,
    stop: &Stop,
) -> Result<bool> {
    let Some(key) = key(&table.metadata) else { return Ok(false) };
    let target = IcebergTable::current(table.clone())?;
    let columns = target.schema();
    let coming =
        Arriving { session, state, stop, name: TableReference::bare(table.name.clone()), target, key };
    let there = coming.in_files(&columns).await?;
    if !coming.has_twins(&there).await? {
        return Ok(false);
    }
    // Joins by sorting need not hold one side in memory.
    let mut config = state.config().clone();
    config.options_mut().optimizer.prefer_hash_join = false;
    let state = SessionStateBuilder::new_from_existing(state.clone()).with_config(config).build();
    let (source, op) = (coming.last(&columns)?, coming.op(&columns, there));
    let change = Change::merge(coming.name, coming.target.in_files(), source, op);
    if change.run(session, &state, stop).await? == 0 {
        // All of it is in files, if nobody takes those away meanwhile.
        require_same_rows(table, "nothing new has arrived").await?;
    }
    Ok(true)
}

/// Rows on their way to a table's files.
struct Arriving<'a> {
    session: &'a LakeSession,
    state: &'a SessionState,
    stop: &'a Stop,
    name: TableReference,
    target: IcebergTable,
    key: Vec<String>,
}

fn arrived(column: &str) -> Expr {
    Expr::Column(Column::new(Some(TableReference::bare(ARRIVED)), column))
}

impl Arriving<'_> {
    fn filed(&self, column: &str) -> Expr {
        Expr::Column(Column::new(Some(self.name.clone()), column))
    }

    /// What has arrived, each row with its place.
    fn all(&self) -> Result<LogicalPlanBuilder> {
        let hot = provider_as_source(Arc::new(self.target.with_places(None).hot()));
        Ok(LogicalPlanBuilder::scan(ARRIVED, hot, None)?)
    }

    async fn start(&self, plan: LogicalPlanBuilder) -> Result<SendableRecordBatchStream> {
        self.session.start(self.state, plan.build()?, self.stop).await
    }

    /// The condition for rows of files that may be the same: of each day, what lies between the first and the last that
    /// have arrived.
    async fn in_files(&self, columns: &SchemaRef) -> Result<Expr> {
        let time = || arrived(TIME);
        let days = self.all()?.aggregate([cast(time(), DataType::Date32)], [min(time()), max(time())])?;
        let mut rows = self.start(days).await?;
        let mut spans: Vec<Span> = Vec::new();
        while let Some(batch) = rows.try_next().await? {
            let at = |column: usize| batch.column(column).as_primitive_opt::<TimestampMicrosecondType>();
            let (Some(from), Some(to)) = (at(1), at(2)) else { continue };
            spans.extend(from.iter().zip(to).filter_map(|(from, to)| Some((from?, to?.saturating_add(1)))));
        }
        spans.sort_unstable();
        let together = spans.len().div_ceil(SPANS_MAX).max(1);
        let spans: Vec<Span> =
            spans.chunks(together).map(|some| (some[0].0, some[some.len() - 1].1)).collect();
        let kind = columns.field_with_name(TIME).map_err(DataFusionError::from)?.data_type();
        Ok(disjunction(within(&self.filed(TIME), kind, &spans)).unwrap_or_else(|| lit(false)))
    }

    /// Whether any row that has arrived is the same as another one, or as one in files. By the hashes of their keys: that
    /// says so of some few where it is not so.
    async fn has_twins(&self, there: &Expr) -> Result<bool> {
        let hashes = RandomState::default();
        let hashed = |batch: &RecordBatch| {
            let mut made = vec![0; batch.num_rows()];
            create_hashes(batch.columns(), &hashes, &mut made)?;
            Ok::<_, DataFusionError>(made)
        };
        let mut seen = HashSet::new();
        let mut rows = self.start(self.all()?.project(self.key.iter().map(|name| arrived(name)))?).await?;
        while let Some(batch) = rows.try_next().await? {
            if !hashed(&batch)?.into_iter().all(|hash| seen.insert(hash)) || seen.len() > KEYS_MAX {
                return Ok(true);
            }
        }
        let files = provider_as_source(Arc::new(self.target.clone().in_files()));
        let files = LogicalPlanBuilder::scan(self.name.clone(), files, None)?.filter(there.clone())?;
        let mut rows = self.start(files.project(self.key.iter().map(|name| self.filed(name)))?).await?;
        while let Some(batch) = rows.try_next().await? {
            if hashed(&batch)?.iter().any(|hash| seen.contains(hash)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn fields<'c>(&'c self, columns: &'c SchemaRef) -> impl Iterator<Item = &'c str> {
        columns
            .fields()
            .iter()
            .map(|field| field.name().as_str())
            .filter(|name| !self.key.iter().any(|key| key == name))
    }

    /// One row of each key that has arrived, with the last value of each column.
    fn last(&self, columns: &SchemaRef) -> Result<LogicalPlan> {
        let order = PLACE.map(|place| arrived(place).sort(true, false)).to_vec();
        let last = |name: &str| {
            let value = last_value_udaf().call(vec![arrived(name)]).order_by(order.clone());
            Ok(value.null_treatment(NullTreatment::IgnoreNulls).build()?.alias(name))
        };
        let values = self.fields(columns).map(last).collect::<Result<Vec<_>, DataFusionError>>()?;
        let rows = self.all()?.aggregate(self.key.iter().map(|name| arrived(name)), values)?;
        Ok(rows.alias(ARRIVED)?.build()?)
    }

    /// How those meet the rows of files.
    fn op(&self, columns: &SchemaRef, there: Expr) -> MergeIntoOp {
        let same = |name: &String| binary_expr(self.filed(name), Operator::IsNotDistinctFrom, arrived(name));
        let on = self.key.iter().map(same).fold(there, Expr::and);
        let new = self.fields(columns).map(|name| {
            let changed = binary_expr(arrived(name), Operator::IsDistinctFrom, self.filed(name));
            arrived(name).is_not_null().and(changed)
        });
        let newer = self
            .fields(columns)
            .map(|name| (name.to_owned(), coalesce(vec![arrived(name), self.filed(name)])));
        let update = MergeIntoClause {
            kind: MergeIntoClauseKind::Matched,
            predicate: Some(disjunction(new).unwrap_or_else(|| lit(false))),
            action: MergeIntoAction::Update(newer.collect()),
        };
        let values = columns.fields().iter().map(|field| arrived(field.name())).collect();
        let insert = MergeIntoClause {
            kind: MergeIntoClauseKind::NotMatched,
            predicate: None,
            action: MergeIntoAction::Insert { columns: Vec::new(), values },
        };
        MergeIntoOp { on, clauses: vec![update, insert] }
    }
}
