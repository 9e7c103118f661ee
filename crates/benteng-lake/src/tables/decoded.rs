//! Column chunks that queries ask for again are kept as they were decoded: to unpack and decode Parquet is a third of the time
//! of a report (docs/decisions/0019).
//!
//! [`Reuse`] gives the scans of a finished plan a source that asks `scan` about each file. A file that is read for the
//! first time, or of which a few pages are enough, is read by DataFusion's own source as ever. Of the others whole row
//! groups come from `chunks`, which takes in what it lacked.

mod chunks; // what is kept, and its bound
mod scan; // the rows of one file

use std::fmt;
use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::{FileOpener, FileScanConfig, FileSource, ParquetSource};
use datafusion::datasource::source::DataSourceExec;
use datafusion::datasource::table_schema::TableSchema;
use datafusion::error::Result;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::projection::ProjectionExprs;
use datafusion::physical_expr_adapter::PhysicalExprAdapterFactory;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use datafusion::physical_plan::{DisplayFormatType, ExecutionPlan};
use datafusion_datasource::morsel::{MorselPlanner, Morselizer};
use object_store::ObjectStore;

pub(crate) use self::chunks::Chunks;
use self::scan::Scan;
use super::Tables;

/// Bytes that a number is taken to need once it is kept, at most, and a text.
const NUMBER_BYTES: usize = 8;
const TEXT_BYTES: usize = 24;

/// Marks a file of a scan: all its rows count, and it is not read to be replaced.
pub(super) struct Reusable;

/// Has scans of tables use the kept chunks. It goes behind all other rules: they know DataFusion's source only.
#[derive(Debug)]
pub(crate) struct Reuse(pub(crate) Tables);

impl PhysicalOptimizerRule for Reuse {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let reusing = plan.transform_down(|plan| {
            if stops_early(&plan)? {
                return Ok(Transformed::new(plan, false, TreeNodeRecursion::Jump));
            }
            let reusing = plan.downcast_ref::<DataSourceExec>().and_then(|exec| self.reusing(exec, config));
            Ok(reusing.map_or_else(|| Transformed::no(plan), Transformed::yes))
        })?;
        Ok(reusing.data)
    }

    fn name(&self) -> &'static str {
        "reuse_column_chunks"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

impl Reuse {
    /// The same scan over kept chunks; `None`: they are of no use to it.
    fn reusing(&self, exec: &DataSourceExec, config: &ConfigOptions) -> Option<Arc<dyn ExecutionPlan>> {
        let (scan, source) = exec.downcast_to_file_source::<ParquetSource>()?;
        let projection = source.projection()?;
        // Names of files and places of rows are known to DataFusion's source alone.
        let columns = scan.file_schema().fields();
        if source.table_schema().table_schema().fields().len() > columns.len()
            || projection.iter().any(|column| is_volatile(&column.expr))
            || !scan.file_groups.iter().flat_map(|group| group.iter()).any(is_reusable)
        {
            return None;
        }
        // A scan that is larger than the cache would push out all else, and then its own beginning.
        let widths = projection.column_indices().into_iter().filter_map(|at| columns.get(at));
        let widths = widths.map(|column| column.data_type().primitive_width());
        let row: usize = widths.map(|width| width.map_or(TEXT_BYTES, |width| width.min(NUMBER_BYTES))).sum();
        let bytes = scan.statistics().num_rows.get_value()?.checked_mul(row)?;
        if bytes == 0 || !self.0.0.chunks.could_hold(bytes) {
            return None;
        }
        let mut scan = scan.clone();
        let batch_size = config.execution.batch_size.get();
        let adapter = scan.expr_adapter_factory.clone()?;
        scan.file_source =
            Arc::new(Source { parquet: scan.file_source, adapter, tables: self.0.clone(), batch_size });
        Some(Arc::new(exec.clone().with_data_source(Arc::new(scan))))
    }
}

fn is_reusable(file: &PartitionedFile) -> bool {
    file.extensions.contains::<Reusable>()
}

/// Whether a plan wants the first few rows of a table: DataFusion's source looks where they are likely, and stops.
fn stops_early(plan: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    let needs_all =
        |plan: &Arc<dyn ExecutionPlan>| Ok(plan.is::<AggregateExec>() || plan.is::<HashJoinExec>());
    Ok(plan.fetch().is_some() && !plan.exists(needs_all)?)
}

/// DataFusion's Parquet source, with the kept chunks in front of it.
#[derive(Clone)]
struct Source {
    parquet: Arc<dyn FileSource>,
    /// Finds the columns of the table in a file.
    adapter: Arc<dyn PhysicalExprAdapterFactory>,
    tables: Tables,
    /// Rows of a batch.
    batch_size: usize,
}

impl FileSource for Source {
    fn create_file_opener(
        &self,
        store: Arc<dyn ObjectStore>,
        config: &FileScanConfig,
        partition: usize,
    ) -> Result<Arc<dyn FileOpener>> {
        self.parquet.create_file_opener(store, config, partition)
    }

    fn create_morselizer(
        &self,
        store: Arc<dyn ObjectStore>,
        config: &FileScanConfig,
        partition: usize,
    ) -> Result<Box<dyn Morselizer>> {
        let parquet = self.parquet.create_morselizer(store, config, partition)?;
        Ok(Box::new(Opener { source: self.clone(), parquet, partition }))
    }

    fn with_batch_size(&self, batch_size: usize) -> Arc<dyn FileSource> {
        let parquet = self.parquet.with_batch_size(batch_size);
        Arc::new(Source { parquet, batch_size, ..self.clone() })
    }

    fn table_schema(&self) -> &TableSchema {
        self.parquet.table_schema()
    }

    fn filter(&self) -> Option<Arc<dyn PhysicalExpr>> {
        self.parquet.filter()
    }

    fn projection(&self) -> Option<&ProjectionExprs> {
        self.parquet.projection()
    }

    fn metrics(&self) -> &ExecutionPlanMetricsSet {
        self.parquet.metrics()
    }

    fn file_type(&self) -> &str {
        self.parquet.file_type()
    }

    fn fmt_extra(&self, how: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.parquet.fmt_extra(how, f)
    }

    fn reorder_files(&self, files: Vec<PartitionedFile>) -> Vec<PartitionedFile> {
        self.parquet.reorder_files(files)
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.parquet.apply_expressions(visit)
    }
}

/// Chooses the way for each file that one thread reads.
struct Opener {
    source: Source,
    parquet: Box<dyn Morselizer>,
    partition: usize,
}

impl fmt::Debug for Opener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.parquet.fmt(f)
    }
}

impl Morselizer for Opener {
    fn plan_file(&self, file: PartitionedFile) -> Result<Box<dyn MorselPlanner>> {
        if is_reusable(&file)
            && let Some(scan) = Scan::of(&self.source, self.partition, &file)?
        {
            return Ok(Box::new(scan));
        }
        self.parquet.plan_file(file)
    }
}
