//! The rows of one file, row group by row group: columns that are kept beside those that are decoded now. Filters only
//! choose the row groups; every row is checked above.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::datatypes::SchemaRef;
use benteng_objects::File;
use datafusion::common::exec_datafusion_err;
use datafusion::common::stats::Precision;
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::ParquetFileMetrics;
use datafusion::datasource::physical_plan::parquet::{
    PagePruningAccessPlanFilter, ParquetAccessPlan, RowGroupAccess, RowGroupAccessPlanFilter,
    apply_file_schema_type_coercions,
};
use datafusion::error::Result;
use datafusion::physical_expr::projection::Projector;
use datafusion::physical_expr::utils::reassign_expr_columns;
use datafusion::physical_expr::{PhysicalExpr, PhysicalExprSimplifier};
use datafusion::physical_expr_adapter::replace_columns_with_literals;
use datafusion::physical_optimizer::pruning::PruningPredicateBuilder;
use datafusion::physical_plan::metrics::{Count, ExecutionPlanMetricsSet, MetricBuilder};
use datafusion::scalar::ScalarValue;
use datafusion_datasource::morsel::{Morsel, MorselPlan, MorselPlanner};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions};
use parquet::arrow::async_reader::{ParquetRecordBatchStream, ParquetRecordBatchStreamBuilder};
use parquet::file::metadata::ParquetMetaData;

use super::Source;
use super::chunks::{Chunk, Key};
use crate::tables::Tables;
use crate::tables::reader::Reader;

/// What is read of one file.
pub(super) struct Scan {
    tables: Tables,
    reader: Reader,
    footer: ArrowReaderMetadata,
    row_groups: Vec<usize>,
    /// Places of the columns in the file, ascending, and what they are there.
    columns: Vec<usize>,
    stored: SchemaRef,
    /// Makes `wanted` of them.
    projector: Projector,
    wanted: SchemaRef,
    batch_size: usize,
    /// Chunks that were kept, and that were not: for EXPLAIN ANALYZE.
    reused: Count,
    decoded: Count,
}

impl Scan {
    /// Plans the reading of a file; `None`: DataFusion's source does it better.
    pub(super) fn of(source: &Source, partition: usize, file: &PartitionedFile) -> Result<Option<Scan>> {
        let Source { parquet, adapter, tables, batch_size } = source;
        let (Some(opened), Some(projection)) = (file.extensions.get::<File>(), parquet.projection()) else {
            return Ok(None);
        };
        // A file whose footer is not kept was not asked for lately, and may never be again.
        let Some(footer) = tables.0.cache.footer(opened) else { return Ok(None) };
        let table = parquet.table_schema().file_schema();
        let footer = typed(footer, table)?;
        let adapter = adapter.create(Arc::clone(table), Arc::clone(footer.schema()))?;
        let constants = constants(file, table);
        let of_file = |expr| {
            let expr = adapter.rewrite(replace_columns_with_literals(expr, &constants)?)?;
            PhysicalExprSimplifier::new(footer.schema()).simplify(expr)
        };
        let wanted = Arc::new(projection.project_schema(table)?);
        let projection = projection.clone().try_map_exprs(of_file)?;
        let columns = projection.column_indices();
        let stored = Arc::new(footer.schema().project(&columns)?);
        // Of a nested column one leaf may be enough.
        if columns.is_empty() || stored.fields().iter().any(|column| column.data_type().is_nested()) {
            return Ok(None);
        }
        let filter = parquet.filter().map(of_file).transpose()?;
        let Some((row_groups, pruned)) = row_groups(&footer, file, filter.as_ref()) else { return Ok(None) };
        let metrics =
            ParquetFileMetrics::new(partition, file.object_meta.location.as_ref(), parquet.metrics());
        metrics.files_ranges_pruned_statistics.add_matched(1);
        metrics.row_groups_pruned_statistics.add_matched(row_groups.len());
        metrics.row_groups_pruned_statistics.add_pruned(pruned);
        let counter = |name: &'static str| MetricBuilder::new(parquet.metrics()).counter(name, partition);
        let projection = projection.try_map_exprs(|expr| reassign_expr_columns(expr, &stored))?;
        Ok(Some(Scan {
            tables: tables.clone(),
            reader: Reader { file: opened.clone(), cache: tables.0.cache.clone(), metrics },
            footer,
            row_groups,
            columns,
            projector: projection.make_projector(&stored)?,
            stored,
            wanted,
            batch_size: *batch_size,
            reused: counter("column_chunks_reused"),
            decoded: counter("column_chunks_decoded"),
        }))
    }

    /// What the query wants of a batch of the file's columns.
    fn project(&self, columns: Vec<ArrayRef>) -> Result<RecordBatch> {
        let stored = RecordBatch::try_new(Arc::clone(&self.stored), columns)?;
        let (_, columns, rows) = self.projector.project_batch(&stored)?.into_parts();
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        Ok(RecordBatch::try_new_with_options(Arc::clone(&self.wanted), columns, &options)?)
    }
}

/// A footer whose texts are decoded as the table wants them.
fn typed(footer: Arc<ParquetMetaData>, table: &SchemaRef) -> Result<ArrowReaderMetadata> {
    let stored = ArrowReaderMetadata::try_new(Arc::clone(&footer), ArrowReaderOptions::new())?;
    Ok(match apply_file_schema_type_coercions(table, stored.schema()) {
        Some(types) => {
            ArrowReaderMetadata::try_new(footer, ArrowReaderOptions::new().with_schema(types.into()))?
        }
        None => stored,
    })
}

/// Columns of which the manifest says the one value that they have; the file need not have them.
fn constants<'a>(file: &'a PartitionedFile, table: &'a SchemaRef) -> HashMap<&'a str, &'a ScalarValue> {
    let known = file.statistics.iter().flat_map(|known| &known.column_statistics).zip(table.fields());
    let constants = known.filter_map(|(known, column)| match (&known.min_value, known.null_count) {
        (Precision::Exact(value), Precision::Exact(0)) if known.min_value == known.max_value => {
            Some((column.name().as_str(), value))
        }
        _ => None,
    });
    constants.collect()
}

/// The row groups that may have rows for `filter`, and how many others there are; `None`: less than half of their pages
/// may, or Bloom filters can tell more.
fn row_groups(
    footer: &ArrowReaderMetadata,
    file: &PartitionedFile,
    filter: Option<&Arc<dyn PhysicalExpr>>,
) -> Option<(Vec<usize>, usize)> {
    let (columns, leaves, all) = (footer.schema(), footer.parquet_schema(), footer.metadata().row_groups());
    let mut groups = RowGroupAccessPlanFilter::new(ParquetAccessPlan::new_all(all.len()));
    if let Some(range) = &file.range {
        groups.prune_by_range(all, range);
    }
    let in_range = groups.remaining_row_group_count();
    let Some(filter) = filter else { return Some((groups.row_group_indexes().collect(), 0)) };
    // Counted by whoever reads the file in the end.
    let unseen = ParquetFileMetrics::new(0, "", &ExecutionPlanMetricsSet::new());
    if let Some(bounds) =
        PruningPredicateBuilder::new().with_file_schema(Arc::clone(columns)).build(Arc::clone(filter))
    {
        let sought = bounds.literal_columns();
        let mut bloom = all.first()?.columns().iter().filter(|chunk| chunk.bloom_filter_offset().is_some());
        if bloom.any(|chunk| sought.contains(&chunk.column_path().string())) {
            return None;
        }
        groups.prune_by_statistics(columns, leaves, all, &bounds, &unseen);
    }
    let pages = PagePruningAccessPlanFilter::new(filter, Arc::clone(columns));
    let plan = pages.prune_plan_with_page_index(groups.build(), columns, leaves, footer.metadata(), &unseen);
    let (mut read, mut skipped) = (0_usize, 0_usize);
    for (access, group) in plan.inner().iter().zip(all) {
        match access {
            RowGroupAccess::Skip => {}
            RowGroupAccess::Scan => read = read.checked_add(usize::try_from(group.num_rows()).ok()?)?,
            RowGroupAccess::Selection(rows) => {
                read = read.checked_add(rows.row_count())?;
                skipped = skipped.checked_add(rows.skipped_row_count())?;
            }
        }
    }
    let groups = plan.row_group_indexes();
    let pruned = in_range - groups.len();
    (read >= skipped).then_some((groups, pruned))
}

impl fmt::Debug for Scan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Scan({:?}, row groups {:?})", self.reader.file, self.row_groups)
    }
}

impl MorselPlanner for Scan {
    fn plan(self: Box<Self>) -> Result<Option<MorselPlan>> {
        Ok(Some(MorselPlan::new().with_morsels(vec![self])))
    }
}

impl Morsel for Scan {
    fn into_stream(self: Box<Self>) -> BoxStream<'static, Result<RecordBatch>> {
        let scan: Arc<Scan> = self.into();
        let groups = stream::iter(scan.row_groups.clone()).map(move |number| RowGroup::open(&scan, number));
        groups.map_ok(|group| stream::try_unfold(group, RowGroup::next)).try_flatten().boxed()
    }
}

/// A row group that is being read.
struct RowGroup {
    scan: Arc<Scan>,
    columns: Vec<Column>,
    /// Of the columns that are not kept, if there are any.
    decoder: Option<Box<ParquetRecordBatchStream<Reader>>>,
    /// Batches so far, and rows to come.
    batches: usize,
    rows_left: usize,
}

enum Column {
    Kept(Arc<Chunk>),
    /// With what was decoded so far, while there is room for it.
    Decoded(Key, Option<Chunk>),
}

impl RowGroup {
    fn open(scan: &Arc<Scan>, row_group: usize) -> Result<RowGroup> {
        let (chunks, blob, batch_size) = (&scan.tables.0.chunks, scan.reader.file.blob(), scan.batch_size);
        let (mut columns, mut lacking) = (Vec::new(), Vec::new());
        for (&column, field) in scan.columns.iter().zip(scan.stored.fields()) {
            let key = Key { blob, row_group, column, kind: field.data_type().clone(), batch_size };
            columns.push(chunks.get(&key).map(Column::Kept).unwrap_or_else(|| {
                lacking.push(column);
                Column::Decoded(key, chunks.begin())
            }));
        }
        scan.reused.add(columns.len() - lacking.len());
        scan.decoded.add(lacking.len());
        let decoder = (!lacking.is_empty()).then(|| {
            ParquetRecordBatchStreamBuilder::new_with_metadata(scan.reader.clone(), scan.footer.clone())
                .with_projection(ProjectionMask::roots(scan.footer.parquet_schema(), lacking))
                .with_row_groups(vec![row_group])
                .with_batch_size(batch_size)
                .build()
        });
        let decoder = decoder.transpose()?.map(Box::new);
        let rows_left =
            usize::try_from(scan.footer.metadata().row_group(row_group).num_rows()).unwrap_or(usize::MAX);
        Ok(RowGroup { scan: Arc::clone(scan), columns, decoder, batches: 0, rows_left })
    }

    /// The next batch. Only behind the last one is anything kept: a query that ends sooner leaves no half of a chunk.
    async fn next(mut self) -> Result<Option<(RecordBatch, RowGroup)>> {
        if self.rows_left == 0 {
            for column in self.columns {
                if let Column::Decoded(key, Some(chunk)) = column {
                    self.scan.tables.0.chunks.keep(key, chunk);
                }
            }
            return Ok(None);
        }
        let decoded = match &mut self.decoder {
            Some(decoder) => decoder.try_next().await?,
            None => None,
        };
        let mut decoded = decoded.iter().flat_map(RecordBatch::columns);
        let columns = self.columns.iter_mut().map(|column| match column {
            Column::Kept(chunk) => chunk.batch(self.batches),
            Column::Decoded(_, chunk) => {
                let values = decoded.next()?;
                *chunk = chunk.take().and_then(|chunk| chunk.with(values));
                Some(Ok(Arc::clone(values)))
            }
        });
        let miscounted = || {
            let blob = self.scan.reader.file.blob();
            exec_datafusion_err!(
                "a Parquet file (blob {blob}) has other rows than its footer says; write it anew"
            )
        };
        let columns = columns.collect::<Option<Result<Vec<_>, _>>>().ok_or_else(miscounted)??;
        let batch = self.scan.project(columns)?;
        self.rows_left = self.rows_left.checked_sub(batch.num_rows()).ok_or_else(miscounted)?;
        self.batches += 1;
        Ok(Some((batch, self)))
    }
}
