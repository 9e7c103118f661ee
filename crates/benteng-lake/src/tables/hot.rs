//! Rows that have arrived and stand in no file yet. A table is its files and these, of one moment (H1): a query finds
//! the batches beyond the watermark in the same state as the files, and reads them as objects.

use std::fmt;
use std::io::Cursor;
use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, Int32Array, Int64Array, RecordBatch, TimestampMicrosecondArray,
};
use arrow::compute::{cast, concat_batches, filter_record_batch, max, min};
use arrow::datatypes::{DataType, Field, SchemaRef, TimeUnit};
use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::StreamWriter;
use benteng_meta::ids::RelationId;
use benteng_meta::query::HotBatches;
use benteng_meta::{HotBatchRow, HotRequest, RequestKey, apply, query};
use benteng_objects::{File, HotTable};
use bytes::Bytes;
use datafusion::common::ColumnStatistics;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::datasource::table_schema::TableSchema;
use datafusion::error::{DataFusionError, Result as EngineResult};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr};
use datafusion::physical_expr_adapter::PhysicalExprAdapterFactory;
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use datafusion::scalar::ScalarValue;
use futures::StreamExt;

use super::by_id::ById;
use super::cache::gather;
use super::catalog::Table;
use super::types;
use crate::{Error, Result, last_write};

/// Bytes that the rows of one batch may take.
const BATCH_MAX: usize = 256 << 20;
/// Batches that a thread reads ahead.
const AHEAD: usize = 4;

/// Rows of one request, as its table's columns are now: [`Table::columns`].
#[derive(Clone, Debug)]
pub struct Arrived {
    /// What the request is known by, should it come again.
    pub key: Option<RequestKey>,
    /// The rows.
    pub rows: RecordBatch,
}

impl Table {
    /// Its columns as queries see them, each with its id: rows that arrive are to have them.
    pub fn columns(&self) -> Result<SchemaRef> {
        types::seen(self.metadata.current_schema())
    }

    /// The columns that tell its rows apart: of rows that arrive with the same of them, the last write wins (H6). `None`: it
    /// keeps every row.
    pub fn key(&self) -> Option<Vec<String>> {
        last_write::key(&self.metadata)
    }

    /// Stores rows that have arrived: they are durable, and every query sees them, when this returns (H1). What was
    /// stored before, by the keys of its requests, is not stored twice (H5).
    ///
    /// Errors: `Catalog(HotFull)`: send again in a while; `Catalog(NoSuchRelation)`: it was dropped.
    pub async fn arrive(&self, arrived: &[Arrived]) -> Result<()> {
        let rows = |one: &Arrived| u32::try_from(one.rows.num_rows()).unwrap_or(u32::MAX);
        let requests = arrived.iter().map(|one| HotRequest { key: one.key, rows: rows(one) }).collect();
        let to = HotTable { relation: self.row.id, location: self.row.location.clone(), requests };
        let bytes = packed(arrived)?;
        let objects = &self.catalog.tables.0.objects;
        match objects.put_hot(&objects.bucket(&self.row.bucket).await?, &to, bytes).await {
            Err(benteng_objects::Error::Rejected(benteng_meta::Rejection::Lake(
                benteng_meta::LakeRejection::Repeated,
            ))) => Ok(()),
            Err(benteng_objects::Error::Rejected(benteng_meta::Rejection::Lake(why))) => Err(why.into()),
            done => Ok(done.map(drop)?),
        }
    }

    /// The number of the last batch that has arrived; batches are numbered in the order of their commits (H1).
    pub fn last_arrived(&self) -> Result<u64> {
        Ok(self.hot()?.last())
    }

    /// The batches that follow `after`, at most `most`, with their numbers. `None`: some of them stand in files by now, or
    /// the numbers have begun anew.
    pub async fn arrived_since(&self, after: u64, most: usize) -> Result<Option<Vec<(u64, RecordBatch)>>> {
        let hot = self.hot()?;
        let Some(skip) = after.checked_sub(hot.after).filter(|_| after <= hot.last()) else {
            return Ok(None);
        };
        let skip = usize::try_from(skip).unwrap_or(usize::MAX);
        let mut read = Vec::new();
        for (number, batch) in (after.saturating_add(1)..).zip(hot.batches.iter().skip(skip)).take(most) {
            read.push((number, self.hot_batch(number, batch).await?));
        }
        Ok(Some(read))
    }

    /// What has arrived and stands in none of its files, as its statement sees it.
    pub(crate) fn hot(&self) -> Result<HotBatches> {
        if self.row.version == 0 || self.catalog.work.has_absorbed(self.row.id) {
            return Ok(HotBatches::default());
        }
        let limit = usize::try_from(apply::HOT_BATCHES_MAX).unwrap_or(usize::MAX);
        Ok(query::hot(self.catalog.snapshot.rows(), self.row.id, limit)?)
    }

    /// Of each batch that stands in no file yet, the microseconds since 1970 from its first to behind its last moment in
    /// a column.
    pub(crate) async fn arrived_spans(&self, column: &str) -> Result<Vec<(i64, i64)>> {
        let id = self.metadata.current_schema().field_by_name(column).map(|field| field.id);
        let hot = self.hot()?;
        let mut spans = Vec::new();
        for (number, batch) in self.hot_numbers(&hot) {
            let rows = self.hot_batch(number, batch).await?;
            let span = moments(&rows, id)?.and_then(|moments| span(&moments));
            spans.extend(span.map(|(from, to)| (from, to.saturating_add(1))));
        }
        Ok(spans)
    }

    /// The first thing that `look` finds in a batch that stands in no file yet.
    pub(super) async fn find_in_arrived<T>(
        &self,
        look: impl Fn(&RecordBatch) -> Option<T>,
    ) -> Result<Option<T>> {
        let hot = self.hot()?;
        for (number, batch) in self.hot_numbers(&hot) {
            if let Some(found) = look(&self.hot_batch(number, batch).await?) {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Batches with their numbers.
    fn hot_numbers<'a>(&self, hot: &'a HotBatches) -> impl Iterator<Item = (u64, &'a HotBatchRow)> + use<'a> {
        (hot.after.saturating_add(1)..).zip(&hot.batches)
    }

    fn hot_file(&self, number: u64) -> Result<File> {
        let Table { catalog, row, .. } = self;
        let bucket = catalog.snapshot.bucket(&row.bucket)?;
        Ok(catalog.snapshot.file(&bucket, &apply::hot_key(&row.location, number))?)
    }

    async fn hot_batch(&self, number: u64, batch: &HotBatchRow) -> Result<RecordBatch> {
        let (file, cache) = (self.hot_file(number)?, &self.catalog.tables.0.cache);
        if let Some(rows) = cache.hot(&file) {
            return Ok(rows);
        }
        let rows = unpacked(&file, batch).await?;
        cache.keep_hot(&file, &rows);
        Ok(rows)
    }
}

/// Reads all rows that have arrived, on some threads: the first reads the first batch, and the next as many behind it as
/// there are threads. Places of rows are the numbers of their batches, from 0, and of the rows in them: in the order in which
/// they came.
#[derive(Debug)]
pub(super) struct HotRowsExec {
    table: Table,
    hot: Arc<HotBatches>,
    stored: SchemaRef,
    /// The same, and maybe [`PLACE`](super::PLACE) behind them.
    columns: SchemaRef,
    projection: Option<Vec<usize>>,
    properties: Arc<PlanProperties>,
}

impl HotRowsExec {
    /// `None` if there are none.
    pub(super) fn of(
        table: &Table,
        columns: &TableSchema,
        projection: Option<&Vec<usize>>,
        threads: usize,
    ) -> Result<Option<HotRowsExec>> {
        let hot = Arc::new(table.hot()?);
        let threads = threads.min(hot.batches.len());
        if threads == 0 {
            return Ok(None);
        }
        let (stored, columns) = (Arc::clone(columns.file_schema()), Arc::clone(columns.table_schema()));
        let schema = match projection {
            Some(wanted) => Arc::new(columns.project(wanted).map_err(DataFusionError::from)?),
            None => Arc::clone(&columns),
        };
        let properties = PlanProperties::new(
            EquivalenceProperties::new(schema),
            Partitioning::UnknownPartitioning(threads),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        let (table, projection, properties) = (table.clone(), projection.cloned(), Arc::new(properties));
        Ok(Some(HotRowsExec { table, hot, stored, columns, projection, properties }))
    }

    /// Bounds of a column of time; `None`: a batch is not at hand.
    pub(super) fn known(&self, column: &str) -> Result<Option<ColumnStatistics>> {
        let Table { catalog, .. } = &self.table;
        let field = self.stored.column_with_name(column).map(|(_, field)| field);
        let is_time = |field: &&Field| matches!(field.data_type(), DataType::Timestamp(..));
        let Some(field) = field.filter(is_time) else { return Ok(None) };
        let (mut bounds, mut nulls): (Option<(i64, i64)>, _) = (None, 0);
        for (number, _) in self.table.hot_numbers(&self.hot) {
            let Some(rows) = catalog.tables.0.cache.hot(&self.table.hot_file(number)?) else {
                return Ok(None);
            };
            let Some(moments) = moments(&rows, types::field_id(field))? else { return Ok(None) };
            nulls += moments.null_count();
            bounds = match (bounds, span(&moments)) {
                (Some((from, to)), Some((first, last))) => Some((from.min(first), to.max(last))),
                (bounds, span) => bounds.or(span),
            };
        }
        let bound = |micros| ScalarValue::TimestampMicrosecond(micros, None).cast_to(field.data_type());
        Ok(Some(ColumnStatistics {
            null_count: Precision::Exact(nulls),
            min_value: Precision::Inexact(bound(bounds.map(|(from, _)| from))?),
            max_value: Precision::Inexact(bound(bounds.map(|(_, to)| to))?),
            ..ColumnStatistics::new_unknown()
        }))
    }
}

/// A column of time, by its id; `None`: these rows have none.
fn moments(rows: &RecordBatch, id: Option<i32>) -> Result<Option<TimestampMicrosecondArray>> {
    let at = rows.schema().fields().iter().position(|field| types::field_id(field) == id);
    let micros = at.map(|at| cast(rows.column(at), &DataType::Timestamp(TimeUnit::Microsecond, None)));
    let micros = micros.transpose().map_err(DataFusionError::from)?;
    Ok(micros.map(|micros| micros.as_primitive().clone()))
}

/// Its first and its last moment.
fn span(moments: &TimestampMicrosecondArray) -> Option<(i64, i64)> {
    min(moments).zip(max(moments))
}

impl DisplayAs for HotRowsExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "HotRowsExec: {} batches", self.hot.batches.len())
    }
}

impl ExecutionPlan for HotRowsExec {
    fn name(&self) -> &str {
        "HotRowsExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> EngineResult<TreeNodeRecursion>,
    ) -> EngineResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        _: Vec<Arc<dyn ExecutionPlan>>,
    ) -> EngineResult<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(&self, partition: usize, _: Arc<TaskContext>) -> EngineResult<SendableRecordBatchStream> {
        let HotRowsExec { table, hot, stored, columns, projection, properties } = self;
        let (table, columns, hot) = (table.clone(), Arc::clone(columns), Arc::clone(hot));
        let numbers = (partition..hot.batches.len()).step_by(properties.partitioning.partition_count());
        let read = futures::stream::iter(numbers).map(move |at| {
            let (table, hot) = (table.clone(), Arc::clone(&hot));
            async move {
                let number =
                    u64::try_from(at).unwrap_or(u64::MAX).saturating_add(hot.after).saturating_add(1);
                let batch = table.hot_batch(number, &hot.batches[at]).await;
                Ok::<_, DataFusionError>((at, batch?))
            }
        });
        let (stored, projection) = (Arc::clone(stored), projection.clone());
        let by_id = ById::current(&self.table.metadata);
        let rows = read.buffered(AHEAD).map(move |batch| {
            let (at, batch) = batch?;
            let mut made = adapted(&by_id, &stored, &batch)?;
            if made.len() < columns.fields().len() {
                let (at, count) = (i32::try_from(at).unwrap_or(i32::MAX), batch.num_rows());
                made.push(Arc::new(Int32Array::from_value(at, count)));
                made.push(Arc::new((0_i64..).take(count).collect::<Int64Array>()));
            }
            let rows = RecordBatch::try_new(Arc::clone(&columns), made)?;
            Ok(match &projection {
                Some(wanted) => rows.project(wanted)?,
                None => rows,
            })
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }
}

/// The columns of a batch as its table has them now. Not by `BatchAdapterFactory`: in DataFusion 55 it looks for the batch's
/// columns among the table's, and a debug build panics once one was dropped.
fn adapted(by_id: &ById, stored: &SchemaRef, batch: &RecordBatch) -> EngineResult<Vec<ArrayRef>> {
    let adapter = by_id.create(Arc::clone(stored), batch.schema())?;
    let mut made = Vec::with_capacity(stored.fields().len());
    for (at, field) in stored.fields().iter().enumerate() {
        let column = adapter.rewrite(Arc::new(Column::new(field.name(), at)))?;
        made.push(column.evaluate(batch)?.into_array(batch.num_rows())?);
    }
    Ok(made)
}

/// Rows as they are stored: an Arrow IPC stream, packed with LZ4 behind its length.
fn packed(arrived: &[Arrived]) -> Result<Bytes> {
    let schema = arrived.first().map(|one| one.rows.schema());
    let schema = schema.ok_or_else(|| Error::BadArgument("no rows to store".to_owned()))?;
    let batch =
        concat_batches(&schema, arrived.iter().map(|one| &one.rows)).map_err(DataFusionError::from)?;
    let written = || {
        let mut writer = StreamWriter::try_new(Vec::new(), &schema)?;
        writer.write(&batch)?;
        writer.into_inner()
    };
    let plain = written().map_err(DataFusionError::from)?;
    if plain.len() > BATCH_MAX {
        let why = format!(
            "{} rows take {} bytes, at most {BATCH_MAX} fit; send fewer rows at once",
            batch.num_rows(),
            plain.len()
        );
        return Err(Error::BadArgument(why));
    }
    Ok(lz4_flex::block::compress_prepend_size(&plain).into())
}

/// The rows of a batch but for those of requests that were stored before.
async fn unpacked(file: &File, batch: &HotBatchRow) -> Result<RecordBatch> {
    let bad = |why: String| Error::BadMetadata(format!("rows that have arrived cannot be read: {why}"));
    let packed = gather(file.read(0..file.size()).await?).await?;
    let size = packed.first_chunk::<4>().map(|size| u32::from_le_bytes(*size));
    if size.is_none_or(|size| usize::try_from(size).is_ok_and(|size| size > BATCH_MAX)) {
        return Err(bad("their length".to_owned()));
    }
    let plain = lz4_flex::block::decompress_size_prepended(&packed).map_err(|e| bad(e.to_string()))?;
    let read = || StreamReader::try_new(Cursor::new(plain), None)?.next().transpose();
    let rows = read().map_err(|e| bad(e.to_string()))?.ok_or_else(|| bad("there are none".to_owned()))?;
    if batch.skipped.is_empty() {
        return Ok(rows);
    }
    let mut there = vec![true; rows.num_rows()];
    for (from, to) in &batch.skipped {
        let range = usize::try_from(*from).unwrap_or(usize::MAX)..usize::try_from(*to).unwrap_or(usize::MAX);
        there.get_mut(range).ok_or_else(|| bad("there are fewer than were noted".to_owned()))?.fill(false);
    }
    Ok(filter_record_batch(&rows, &there.into()).map_err(DataFusionError::from)?)
}

/// Batches of a table that a transaction has written to files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Absorbed {
    pub(crate) relation: RelationId,
    /// The watermark that was read.
    pub(crate) from: u64,
    pub(crate) to: u64,
}
