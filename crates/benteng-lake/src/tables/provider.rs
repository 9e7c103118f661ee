//! A table for DataFusion: which files a query reads, and what a write does with its rows.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use async_trait::async_trait;
use benteng_identity::Action;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::config::TableParquetOptions;
use datafusion::common::stats::Precision;
use datafusion::common::{ColumnStatistics, Statistics};
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::{FileGroup, FileScanConfigBuilder, FileSource, ParquetSource};
use datafusion::datasource::sink::{DataSink, DataSinkExec};
use datafusion::datasource::source::DataSourceExec;
use datafusion::datasource::table_schema::TableSchema;
use datafusion::error::Result as EngineResult;
use datafusion::execution::object_store::ObjectStoreUrl;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::dml::InsertOp;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::metrics::MetricBuilder;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan};
use datafusion::scalar::ScalarValue;
use futures::TryStreamExt;
use iceberg::spec::{DataFile, DataFileFormat, Datum, ManifestFile};
use parquet::arrow::RowNumber;
use roaring::RoaringTreemap;

use super::by_id::ById;
use super::catalog::{Table, is_data};
use super::decoded::Reusable;
use super::deletes::{self, Constants, Files};
use super::hot::HotRowsExec;
use super::reader::Readers;
use super::sorted::{self, Order};
use super::write::Writer;
use super::{prune, types};
use crate::rollup::Rollup;
use crate::{Error, Result, nan};

/// Columns that say where a row stands: the number of its file among the snapshot's, and its place within.
pub(crate) const PLACE: [&str; 2] = ["$file", "$row"];

/// A table as one statement sees it, at one of its snapshots.
#[derive(Clone, Debug)]
pub(crate) struct IcebergTable {
    table: Table,
    /// What is stored, and behind it [`PLACE`] if that is asked for.
    columns: TableSchema,
    by_id: ById,
    snapshot: Option<i64>,
    /// Numbers of the files that are read; `None`: all.
    only: Option<Arc<BTreeSet<i32>>>,
    /// Whether it is the table as it was: nothing is written to that.
    past: bool,
    rows: Rows,
    rollups: Arc<[Rollup]>,
}

/// Where the rows stand that are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rows {
    /// In files, or in none yet.
    All,
    InFiles,
    /// Those that have arrived and stand in no file yet.
    Hot,
}

impl IcebergTable {
    /// The table as it is.
    pub(crate) fn current(table: Table) -> Result<IcebergTable> {
        let columns = TableSchema::from(types::seen(table.metadata.current_schema())?);
        let snapshot = table.metadata.current_snapshot_id();
        Ok(IcebergTable {
            by_id: ById::current(&table.metadata),
            table,
            columns,
            snapshot,
            only: None,
            past: false,
            rows: Rows::All,
            rollups: Arc::default(),
        })
    }

    /// The table as it was, with the columns that it had. Errors: `BadMetadata`: there is no such snapshot.
    pub(crate) fn past(table: Table, snapshot: i64) -> Result<IcebergTable> {
        let missing = || Error::BadMetadata(format!("table {} has no snapshot {snapshot}", table.called()));
        let schema = table.metadata.snapshot_by_id(snapshot).ok_or_else(missing)?.schema(&table.metadata)?;
        let columns = TableSchema::from(types::seen(&schema)?);
        Ok(IcebergTable {
            by_id: ById { metadata: Arc::clone(&table.metadata), columns: schema },
            table,
            columns,
            snapshot: Some(snapshot),
            only: None,
            past: true,
            rows: Rows::InFiles,
            rollups: Arc::default(),
        })
    }

    /// Whether rows may be written. Errors: `Denied`; `NotSupported` for the table as it was.
    pub(crate) fn may_write(&self) -> Result<()> {
        if self.past {
            let what = format!("writing to table {} as it was", self.table.called());
            return Err(Error::NotSupported { what, instead: "write to the table as it is" });
        }
        let Table { catalog, namespace, name, row, .. } = &self.table;
        catalog.may(Action::WriteTable, namespace, name, row)
    }

    /// The same, with [`PLACE`] of each row; `only`: files that are read.
    pub(crate) fn with_places(&self, only: Option<BTreeSet<i32>>) -> IcebergTable {
        let [file, row] = PLACE;
        let row = Field::new(row, DataType::Int64, false).with_extension_type(RowNumber);
        let columns = TableSchema::builder(Arc::clone(self.columns.file_schema()))
            .with_table_partition_cols(vec![Arc::new(Field::new(file, DataType::Int32, false))])
            .with_virtual_columns(vec![Arc::new(row)])
            .build();
        IcebergTable { columns, only: only.map(Arc::new), rows: Rows::InFiles, ..self.clone() }
    }

    /// The same, of some files only, by their numbers.
    pub(crate) fn only(self, files: BTreeSet<i32>) -> IcebergTable {
        IcebergTable { only: Some(Arc::new(files)), rows: Rows::InFiles, ..self }
    }

    /// The same, of rows only that stand in no file yet.
    pub(crate) fn hot(self) -> IcebergTable {
        IcebergTable { rows: Rows::Hot, rollups: Arc::default(), ..self }
    }

    /// The same, without those.
    pub(crate) fn in_files(self) -> IcebergTable {
        IcebergTable { rows: Rows::InFiles, rollups: Arc::default(), ..self }
    }

    /// The same, taken for a state that is past: nothing is written to it.
    pub(crate) fn read_only(self) -> IcebergTable {
        IcebergTable { past: true, ..self }
    }

    /// The same, with its roll-ups, those with the longest buckets first.
    pub(crate) fn with_rollups(self, rollups: Arc<[Rollup]>) -> IcebergTable {
        IcebergTable { rollups, ..self }
    }

    /// The same, with these of its texts as views; `None`: it has none of them. UUIDs are stored as something else.
    pub(crate) fn with_views(&self, texts: &HashSet<&str>) -> Option<IcebergTable> {
        let is_viewed = |field: &FieldRef| {
            texts.contains(field.name().as_str())
                && *field.data_type() == DataType::Utf8
                && !field.metadata().contains_key(types::SHOWN_AS)
        };
        let fields = self.columns.file_schema().fields();
        if !self.columns.table_partition_cols().is_empty() || !fields.iter().any(is_viewed) {
            return None;
        }
        let columns = fields.iter().map(|field| match is_viewed(field) {
            true => Arc::new(field.as_ref().clone().with_data_type(DataType::Utf8View)),
            false => Arc::clone(field),
        });
        let columns = TableSchema::from(Arc::new(Schema::new(columns.collect::<Vec<_>>())));
        Some(IcebergTable { columns, ..self.clone() })
    }

    pub(crate) fn rollups(&self) -> &[Rollup] {
        &self.rollups
    }

    pub(crate) fn table(&self) -> &Table {
        &self.table
    }

    /// All files of the snapshot.
    pub(crate) async fn files(&self) -> Result<Files> {
        Files::of(&self.table, self.snapshot).await
    }

    fn open(
        &self,
        number: i32,
        file: &DataFile,
        constants: &Constants,
        deleted: Option<&RoaringTreemap>,
    ) -> Result<PartitionedFile> {
        if file.file_format() != DataFileFormat::Parquet {
            let what = format!("reading {:?} files of table {}", file.file_format(), self.table.called());
            return Err(Error::NotSupported { what, instead: "rewrite them as Parquet" });
        }
        let opened = self.table.file(file.file_path())?;
        let mut out = PartitionedFile::new(file.file_path(), opened.size());
        let statistics = Arc::new(self.statistics_of(file, constants, deleted));
        if !self.columns.table_partition_cols().is_empty() {
            out.partition_values = vec![ScalarValue::Int32(Some(number))];
        }
        let mut out = out.with_statistics(statistics);
        if let Some(known) = &mut out.statistics {
            let rows = self.columns.virtual_columns().iter().map(|_| ColumnStatistics::new_unknown());
            Arc::make_mut(known).column_statistics.extend(rows);
        }
        out.extensions.insert(opened);
        if let Some(id) = file.sort_order_id()
            && let Some(order) = Order::of(&self.table.metadata, self.columns.file_schema())
            && order.id == id
        {
            out.extensions.insert(order);
        }
        if let Some(deleted) = deleted {
            out.extensions.insert(deletes::left(file.record_count(), deleted));
        } else if self.only.is_none() {
            out.extensions.insert(Reusable);
        }
        Ok(out)
    }

    /// What the manifest says of a file. Bounds are bounds: a value of them need not be there. Those of constants are
    /// exact, for which the engine puts the value where the column is asked for, and never looks into the file.
    fn statistics_of(
        &self,
        file: &DataFile,
        constants: &Constants,
        deleted: Option<&RoaringTreemap>,
    ) -> Statistics {
        let count = |n: u64| Precision::Exact(usize::try_from(n).unwrap_or(usize::MAX));
        let rows = count(file.record_count().saturating_sub(deleted.map_or(0, RoaringTreemap::len)));
        let nulls = |n: u64| if deleted.is_none() { count(n) } else { count(n).to_inexact() };
        let columns = self.columns.file_schema().fields().iter().map(|field| {
            let id = types::field_id(field).unwrap_or_default();
            let constant = constants.get(&id).map(|value| match value {
                Some(value) => value.cast_to(field.data_type()),
                None => ScalarValue::try_from(field.data_type()),
            });
            if let Some(Ok(value)) = constant {
                // NULL is no bound: of all files together it would be the least value.
                let bound = if value.is_null() { Precision::Absent } else { Precision::Exact(value) };
                return ColumnStatistics {
                    null_count: if bound == Precision::Absent { rows } else { Precision::Exact(0) },
                    min_value: bound.clone(),
                    max_value: bound,
                    ..ColumnStatistics::new_unknown()
                };
            }
            let bound = |datum: Option<&Datum>| {
                let value = datum.and_then(|datum| types::scalar(datum.data_type(), datum.literal()));
                let value: Option<ScalarValue> =
                    value.and_then(|value| value.cast_to(field.data_type()).ok());
                value.map_or(Precision::Absent, Precision::Inexact)
            };
            ColumnStatistics {
                null_count: file.null_value_counts().get(&id).map_or(Precision::Absent, |n| nulls(*n)),
                min_value: bound(file.lower_bounds().get(&id)),
                // NaN is greater than every number and no part of the bounds.
                max_value: bound(file.upper_bounds().get(&id).filter(|_| prune::bounded(file, id, field))),
                ..ColumnStatistics::new_unknown()
            }
        });
        let bytes = usize::try_from(file.file_size_in_bytes()).unwrap_or(usize::MAX);
        Statistics {
            num_rows: rows,
            total_byte_size: Precision::Inexact(bytes),
            column_statistics: columns.collect(),
        }
    }
}

#[async_trait]
impl TableProvider for IcebergTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(self.columns.table_schema())
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> EngineResult<Vec<TableProviderFilterPushDown>> {
        // Files, row groups and pages are skipped by them; every row is checked again above.
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> EngineResult<Arc<dyn ExecutionPlan>> {
        let hot = match self.rows {
            Rows::InFiles => None,
            Rows::All | Rows::Hot => {
                let threads = state.config().target_partitions();
                let hot = HotRowsExec::of(&self.table, &self.columns, projection, threads)?;
                hot.map(|hot| Arc::new(hot) as Arc<dyn ExecutionPlan>)
            }
        };
        let filed = match self.rows {
            Rows::Hot => None,
            Rows::All | Rows::InFiles => self.scan_files(state, projection, filters, limit).await?,
        };
        match (filed, hot) {
            (Some(filed), Some(hot)) => UnionExec::try_new(vec![filed, hot]),
            (Some(one), None) | (None, Some(one)) => Ok(one),
            (None, None) => {
                let columns = self.columns.table_schema();
                Ok(Arc::new(EmptyExec::new(match projection {
                    Some(wanted) => Arc::new(columns.project(wanted)?),
                    None => Arc::clone(columns),
                })))
            }
        }
    }

    async fn insert_into(
        &self,
        _: &dyn Session,
        input: Arc<dyn ExecutionPlan>,
        how: InsertOp,
    ) -> EngineResult<Arc<dyn ExecutionPlan>> {
        self.may_write()?;
        if how != InsertOp::Append {
            let what = "INSERT OVERWRITE and REPLACE INTO".to_owned();
            return Err(Error::NotSupported { what, instead: "use TRUNCATE or DELETE, then INSERT" }.into());
        }
        let sink = Appending { table: self.table.clone(), schema: Arc::clone(self.columns.file_schema()) };
        let order = sorted::wanted(&self.table.metadata, self.columns.file_schema());
        Ok(Arc::new(DataSinkExec::new(input, Arc::new(sink), order.map(Into::into))))
    }
}

impl IcebergTable {
    /// What reads the rows of its files; `None` if there is nothing to read.
    async fn scan_files(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> EngineResult<Option<Arc<dyn ExecutionPlan>>> {
        let schema = self.columns.file_schema();
        let manifests = self.table.manifests(self.snapshot).await?;
        let read = self.wanted(state, filters, &manifests)?;
        let all = Files::of_manifests(&self.table, &read).await?;
        let kept = prune::files(state, schema, filters, &all.data.iter().collect::<Vec<_>>())?;
        let wanted = (0..).zip(all.data.iter().zip(kept)).filter(|(number, (file, kept))| {
            *kept && file.record_count() > 0 && self.only.as_ref().is_none_or(|only| only.contains(number))
        });
        let wanted: Vec<(i32, &DataFile)> = wanted.map(|(number, (file, _))| (number, file)).collect();
        let numbers = wanted.iter().filter_map(|(number, _)| usize::try_from(*number).ok());
        let deleted = all.deleted(&self.table, &state.runtime_env().memory_pool, numbers).await?;
        let adapter = nan::heeded(Arc::new(self.by_id.clone()), schema, |column| {
            let id = types::field_id(column).unwrap_or_default();
            wanted.iter().any(|(_, file)| !prune::bounded(file, id, column))
        });
        let mut files = Vec::new();
        for (number, file) in wanted {
            let deleted = deleted.get(&number);
            if deleted.is_none_or(|rows| rows.len() < file.record_count()) {
                let constants =
                    all.constants(&self.table.metadata, usize::try_from(number).unwrap_or(usize::MAX));
                files.push(self.open(number, file, &constants, deleted)?);
            }
        }
        if files.is_empty() {
            return Ok(None);
        }
        let global = state.config_options().execution.parquet.clone();
        let options = TableParquetOptions { global, ..TableParquetOptions::default() };
        let readers = Arc::new(Readers(self.table.catalog.tables.0.cache.clone()));
        let source = ParquetSource::new(self.columns.clone())
            .with_table_parquet_options(options)
            .with_parquet_file_reader_factory(readers);
        // What EXPLAIN ANALYZE says of manifests that were not read, and files that were not even opened.
        let sizes = files.iter().map(|file| file.object_meta.size).sum::<u64>();
        let (count, whole) = self.totals(&all.data);
        for (name, matched, of) in
            [("table_manifests", read.len(), manifests.len()), ("table_files", files.len(), count)]
        {
            let known = MetricBuilder::new(source.metrics()).pruning_metrics(name, 0);
            known.add_matched(matched);
            known.add_pruned(of.saturating_sub(matched));
        }
        let skipped = usize::try_from(whole.saturating_sub(sizes)).unwrap_or(usize::MAX);
        MetricBuilder::new(source.metrics()).global_counter("table_bytes_pruned").add(skipped);
        let store = ObjectStoreUrl::parse(format!("s3://{}", self.table.row.bucket))?;
        let groups = FileGroup::new(files).split_files(state.config().target_partitions());
        let (groups, known) = summed(groups, self.columns.table_schema())?;
        let config = FileScanConfigBuilder::new(store, Arc::new(source))
            .with_file_groups(groups)
            .with_statistics(known)
            .with_projection_indices(projection.cloned())?
            .with_limit(limit.filter(|_| filters.is_empty()))
            .with_expr_adapter(Some(adapter))
            .build();
        Ok(Some(DataSourceExec::from_data_source(config)))
    }

    /// The manifests that a query must read. Files have numbers among all of the snapshot's: who asks for them needs all.
    fn wanted<'a>(
        &self,
        state: &dyn Session,
        filters: &[Expr],
        all: &'a [ManifestFile],
    ) -> EngineResult<Vec<&'a ManifestFile>> {
        let metadata = &self.table.metadata;
        let numbered = self.only.is_some() || !self.columns.table_partition_cols().is_empty();
        if numbered || metadata.partition_specs_iter().all(|spec| spec.is_unpartitioned()) {
            return Ok(all.iter().collect());
        }
        let kept = prune::manifests(state, self.columns.file_schema(), filters, (metadata, all))?;
        let kept = all.iter().zip(kept).filter(|(manifest, kept)| *kept || !is_data(manifest));
        Ok(kept.map(|(manifest, _)| manifest).collect())
    }

    /// How many data files the snapshot has, and their bytes: as it says itself, else those that were `read`.
    fn totals(&self, read: &[DataFile]) -> (usize, u64) {
        let snapshot = self.snapshot.and_then(|id| self.table.metadata.snapshot_by_id(id));
        let said = |name: &str| snapshot?.summary().additional_properties.get(name)?.parse::<u64>().ok();
        let count = said("total-data-files").and_then(|count| usize::try_from(count).ok());
        let bytes = said("total-files-size");
        let sum = || read.iter().map(DataFile::file_size_in_bytes).sum();
        (count.unwrap_or(read.len()), bytes.unwrap_or_else(sum))
    }
}

/// What is known of the rows of each group of files, and of all: the engine counts by it, and joins the smaller side.
pub(super) fn summed(
    groups: Vec<FileGroup>,
    columns: &SchemaRef,
) -> EngineResult<(Vec<FileGroup>, Statistics)> {
    let of_one = |group: FileGroup| {
        let files = group.iter().filter_map(|file| file.statistics.as_deref());
        let known = Arc::new(Statistics::try_merge_iter(files, columns)?);
        Ok((group.with_statistics(Arc::clone(&known)), known))
    };
    let (groups, known): (Vec<_>, Vec<_>) =
        groups.into_iter().map(of_one).collect::<EngineResult<Vec<_>>>()?.into_iter().unzip();
    let all = Statistics::try_merge_iter(known.iter().map(Arc::as_ref), columns)?;
    Ok((groups, all))
}

/// Writes rows to new files and adds them to the table, as its transaction sees it.
#[derive(Debug)]
struct Appending {
    table: Table,
    schema: SchemaRef,
}

impl DisplayAs for Appending {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Append({})", self.table.called())
    }
}

#[async_trait]
impl DataSink for Appending {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    async fn write_all(
        &self,
        rows: SendableRecordBatchStream,
        context: &Arc<TaskContext>,
    ) -> EngineResult<u64> {
        let (added, count) = write_rows(&self.table, rows, context).await?;
        if !added.is_empty() {
            self.table.catalog.tables.append(&self.table, added).await?;
        }
        Ok(count)
    }
}

/// Writes rows to files that nothing names yet.
pub(crate) async fn write_rows(
    table: &Table,
    mut rows: SendableRecordBatchStream,
    context: &Arc<TaskContext>,
) -> EngineResult<(Vec<DataFile>, u64)> {
    let mut writer = Writer::new(table, Arc::clone(context))?;
    while let Some(batch) = rows.try_next().await? {
        writer.write(&batch).await?;
    }
    Ok(writer.finish().await?)
}
