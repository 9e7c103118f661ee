//! DELETE, UPDATE, MERGE and TRUNCATE. A query finds the rows by their places; files that hold any are written anew
//! without them, an UPDATE's new rows beside (copy-on-write). One commit ends it, or nothing has changed (L1).

use std::collections::HashSet;
use std::sync::Arc;

use arrow::array::{Array, AsArray, BooleanArray, Int32Array, Int64Array, RecordBatch};
use arrow::compute::filter_record_batch;
use arrow::datatypes::{Int32Type, Int64Type};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, TableReference};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::error::DataFusionError;
use datafusion::execution::{SendableRecordBatchStream, SessionState};
use datafusion::logical_expr::dml::MergeIntoOp;
use datafusion::logical_expr::{
    DmlStatement, Expr, LogicalPlan, LogicalPlanBuilder, Projection, TableScan, TableScanBuilder,
    TableSource, WriteOp,
};
use futures::TryStreamExt;
use iceberg::TableRequirement;
use iceberg::spec::{MAIN_BRANCH, Operation};
use roaring::RoaringTreemap;

use crate::guard::Stop;
use crate::tables::{Files, IcebergTable, PLACE, Places, Table, Writer};
use crate::{Error, LakeSession, Result, merge};

/// Rows of one table that change.
pub(crate) struct Change {
    name: TableReference,
    target: IcebergTable,
    kind: Kind,
}

enum Kind {
    /// All rows go.
    Truncate,
    /// The rows that this finds go.
    Delete(LogicalPlan),
    /// The rows that this finds are replaced by what it makes of them.
    Update(LogicalPlan),
    /// The rows of this meet those of the table.
    Merge(LogicalPlan, Box<MergeIntoOp>),
}

impl Change {
    /// What a planned statement changes; `None` if it only adds rows, or the table is none of the lake's.
    pub(crate) fn of(dml: &DmlStatement) -> Result<Option<Change>> {
        let provider = source_as_provider(&dml.target)?;
        let Some(target) = provider.downcast_ref::<IcebergTable>() else { return Ok(None) };
        let input = || LogicalPlan::clone(&dml.input);
        let kind = match &dml.op {
            WriteOp::Truncate => Kind::Truncate,
            WriteOp::Delete => Kind::Delete(input()),
            WriteOp::Update => Kind::Update(input()),
            WriteOp::MergeInto(op) => Kind::Merge(input(), op.clone()),
            _ => return Ok(None),
        };
        Ok(Some(Change { name: dml.table_name.clone(), target: target.clone(), kind }))
    }

    /// What `source` changes in a table whose rows it meets.
    pub(crate) fn merge(
        name: TableReference,
        target: IcebergTable,
        source: LogicalPlan,
        op: MergeIntoOp,
    ) -> Change {
        Change { name, target, kind: Kind::Merge(source, Box::new(op)) }
    }

    /// The table.
    pub(crate) fn table(&self) -> &Table {
        self.target.table()
    }

    /// Whether its rows may be changed. Errors: `Denied`; `NotSupported` for the table as it was.
    pub(crate) fn may(&self) -> Result<()> {
        self.target.may_write()
    }

    /// Changes the rows; returns how many.
    ///
    /// Errors: `Denied`, `Conflict`; nothing has changed then.
    pub(crate) async fn run(self, session: &LakeSession, state: &SessionState, stop: &Stop) -> Result<u64> {
        self.target.may_write()?;
        let table = self.target.table().clone();
        let files = self.target.files().await?;
        let mut writer = Writer::new(&table, session.task(state))?;
        let pool = &state.runtime_env().memory_pool;
        let (mut new, mut bound) = (0, false);
        let places = match self.kind {
            // No file goes by which a race would show: of two who empty and fill it, the rows of both would stand (L1).
            Kind::Truncate if files.data.is_empty() && session.in_transaction() => {
                return require_same_rows(&table, "truncate").await.map(|()| 0);
            }
            Kind::Truncate => {
                let deleted = files.deleted(&table, pool, 0..files.data.len()).await?;
                return empty(&table, &files, &deleted).await;
            }
            Kind::Delete(plan) => {
                let plan = with_places(plan, &self.name, &self.target, Vec::new())?;
                find(session.start(state, plan, stop).await?, None).await?
            }
            Kind::Update(plan) => {
                let LogicalPlan::Projection(made) = plan else {
                    return Err(Error::BadArgument("an UPDATE without columns".into()));
                };
                let plan = with_places(LogicalPlan::clone(&made.input), &self.name, &self.target, made.expr)?;
                find(session.start(state, plan, stop).await?, Some(&mut writer)).await?
            }
            Kind::Merge(source, op) => {
                let plan = merge::plan(source, &self.name, &self.target, &op)?;
                let pairs = session.start(state, plan, stop).await?;
                // What is not there yet may come meanwhile: a row that should be there once would be there twice.
                bound = merge::inserts(&op);
                let (places, inserted) = merge::apply(pairs, &op, &table.called(), &mut writer).await?;
                new = inserted;
                places
            }
        };
        let changed = places.values().map(RoaringTreemap::len).sum::<u64>() + new;
        if changed == 0 {
            return Ok(0);
        }
        let mut gone = HashSet::new();
        let mut partly = Places::new();
        let touched = places.keys().filter_map(|number| usize::try_from(*number).ok());
        let deleted = files.deleted(&table, pool, touched).await?;
        for (number, rows) in places {
            let file = usize::try_from(number).ok().and_then(|at| files.data.get(at));
            let file = file.ok_or_else(|| Error::BadMetadata(format!("there is no file {number}")))?;
            gone.insert(file.file_path().to_owned());
            let before = deleted.get(&number).map_or(0, RoaringTreemap::len);
            if rows.len() + before < file.record_count() {
                partly.insert(number, rows);
            }
        }
        if !partly.is_empty() {
            let rest = self.target.with_places(Some(partly.keys().copied().collect()));
            let plan =
                LogicalPlanBuilder::scan(self.name, provider_as_source(Arc::new(rest)), None)?.build()?;
            keep(session.start(state, plan, stop).await?, &partly, &mut writer).await?;
        }
        let (added, _) = writer.finish().await?;
        let operation = match (gone.is_empty(), added.is_empty()) {
            (true, _) => Operation::Append,
            (_, true) => Operation::Delete,
            _ => Operation::Overwrite,
        };
        table.catalog.tables.exchange(&table, gone, added, operation).await?;
        if bound {
            table.catalog.work.bind(&table);
        }
        Ok(changed)
    }
}

/// Makes the commit a `Conflict` if files of a table come or go until then. `what`: for its history.
pub(crate) async fn require_same_rows(table: &Table, what: &str) -> Result<()> {
    let (r#ref, snapshot_id) = (MAIN_BRANCH.to_owned(), table.metadata.current_snapshot_id());
    let same = vec![TableRequirement::RefSnapshotIdMatch { r#ref, snapshot_id }];
    table.catalog.tables.alter(table, same, Vec::new(), what).await
}

/// Takes every file out of a table; returns how many rows that were, by what their files say.
async fn empty(table: &Table, files: &Files, deleted: &Places) -> Result<u64> {
    let rows = (0..).zip(&files.data).map(|(number, file)| {
        file.record_count().saturating_sub(deleted.get(&number).map_or(0, RoaringTreemap::len))
    });
    let rows = rows.fold(0, u64::saturating_add);
    if !files.data.is_empty() {
        let all = files.data.iter().map(|file| file.file_path().to_owned()).collect();
        table.catalog.tables.exchange(table, all, Vec::new(), Operation::Delete).await?;
    }
    Ok(rows)
}

/// The same query over the table with places, which it gives behind `made`.
fn with_places(
    plan: LogicalPlan,
    name: &TableReference,
    target: &IcebergTable,
    mut made: Vec<Expr>,
) -> Result<LogicalPlan> {
    let source = provider_as_source(Arc::new(target.with_places(None)));
    let mut at: Option<TableReference> = None;
    // The table that changes stands first; the same one behind it is read like any other.
    let plan = plan.transform_up(|node| match node {
        LogicalPlan::TableScan(scan) if at.is_none() && scan.table_name == *name => {
            at = Some(scan.table_name.clone());
            let TableScan { table_name, filters, fetch, .. } = scan;
            let scan = TableScanBuilder::new(table_name, Arc::clone(&source))
                .with_filters(filters)
                .with_fetch(fetch)
                .build()?;
            Ok(Transformed::yes(LogicalPlan::TableScan(scan)))
        }
        LogicalPlan::SubqueryAlias(alias) if at.is_some() && scans(&alias.input, &source) => {
            at = Some(alias.alias.clone());
            LogicalPlan::SubqueryAlias(alias).recompute_schema().map(Transformed::yes)
        }
        node => node.recompute_schema().map(Transformed::yes),
    })?;
    let at = at.ok_or_else(|| Error::BadArgument(format!("{name} does not stand in its own statement")))?;
    made.extend(PLACE.map(|column| Expr::Column(Column::new(Some(at.clone()), column))));
    Ok(LogicalPlan::Projection(Projection::try_new(made, Arc::new(plan.data))?))
}

/// Whether a plan is the scan of this very source: the same table may stand there once more, under another name.
fn scans(plan: &LogicalPlan, source: &Arc<dyn TableSource>) -> bool {
    let place = |source: &Arc<dyn TableSource>| Arc::as_ptr(source).cast::<()>();
    matches!(plan, LogicalPlan::TableScan(scan) if place(&scan.source) == place(source))
}

/// Collects the places of rows; what stands before them is written. A row that was found twice (by a join) counts
/// once, with what was made of it first.
async fn find(mut rows: SendableRecordBatchStream, mut writer: Option<&mut Writer>) -> Result<Places> {
    let mut places = Places::new();
    while let Some(batch) = rows.try_next().await? {
        let (fresh, columns) = places_of(&batch, |file, row| places.entry(file).or_default().insert(row))?;
        if let Some(writer) = &mut writer {
            writer.write(&filter(&columns, &fresh)?).await?;
        }
    }
    Ok(places)
}

/// Writes the rows that stay.
async fn keep(mut rows: SendableRecordBatchStream, gone: &Places, writer: &mut Writer) -> Result<()> {
    while let Some(batch) = rows.try_next().await? {
        let stays = |file: i32, row: u64| gone.get(&file).is_none_or(|rows| !rows.contains(row));
        let (stays, columns) = places_of(&batch, stays)?;
        writer.write(&filter(&columns, &stays)?).await?;
    }
    Ok(())
}

/// Asks of each row's place, and takes the places off.
fn places_of(
    batch: &RecordBatch,
    mut ask: impl FnMut(i32, u64) -> bool,
) -> Result<(BooleanArray, RecordBatch)> {
    let placed = PlacedRows::of(batch)?;
    let answers = (0..batch.num_rows()).map(|at| placed.at(at).is_some_and(|(file, row)| ask(file, row)));
    Ok((BooleanArray::from(answers.collect::<Vec<_>>()), placed.rest))
}

/// Rows with [`PLACE`] behind them.
pub(crate) struct PlacedRows<'a> {
    files: &'a Int32Array,
    rows: &'a Int64Array,
    /// What stands before the places.
    pub(crate) rest: RecordBatch,
}

impl PlacedRows<'_> {
    pub(crate) fn of(batch: &RecordBatch) -> Result<PlacedRows<'_>> {
        let own = batch.num_columns().saturating_sub(PLACE.len());
        let lost = || Error::BadArgument("rows without a place".into());
        let column = |at: usize| batch.columns().get(own + at).ok_or_else(lost);
        let files = column(0)?.as_primitive_opt::<Int32Type>().ok_or_else(lost)?;
        let rows = column(1)?.as_primitive_opt::<Int64Type>().ok_or_else(lost)?;
        let rest = batch.project(&(0..own).collect::<Vec<_>>()).map_err(DataFusionError::from)?;
        Ok(PlacedRows { files, rows, rest })
    }

    /// File and number of a row; `None` for one that a join made up.
    pub(crate) fn at(&self, at: usize) -> Option<(i32, u64)> {
        let there = self.files.is_valid(at) && self.rows.is_valid(at);
        there.then(|| Some((self.files.value(at), u64::try_from(self.rows.value(at)).ok()?))).flatten()
    }
}

pub(crate) fn filter(batch: &RecordBatch, by: &BooleanArray) -> Result<RecordBatch> {
    Ok(filter_record_batch(batch, by).map_err(DataFusionError::from)?)
}
