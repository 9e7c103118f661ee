//! Rows to Parquet files: one per partition at a time, streamed into the object layer while they are written. Rows that
//! come in the order of their partitions pass through; others are brought into it, or each few would be a file.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use arrow::array::{AsArray, RecordBatch};
use arrow::datatypes::{DataType, Float32Type, Float64Type, SchemaRef};
use datafusion::common::stats::Precision;
use datafusion::datasource::physical_plan::parquet::metadata::DFParquetMetadata;
use datafusion::execution::TaskContext;
use iceberg::spec::{DataContentType, DataFile, DataFileBuilder, DataFileFormat, Struct};
use parquet::arrow::ArrowWriter;
use parquet::file::metadata::ParquetMetaData;
use tokio::task::JoinSet;

use super::catalog::Table;
use super::cluster::Cluster;
use super::partition::{Part, Splitter};
use super::sorted::{Order, Watch};
use super::{Tables, types};
use crate::upload::{Upload, parquet_properties};
use crate::{Error, Result};

/// A file that has reached this is closed.
const FILE_BYTES: usize = 128 << 20;
/// Partitions that are written at once; the one that was written to longest ago is closed for another one.
const OPEN_MAX: usize = 8;
/// Files whose last bytes are on their way at once: each waits for the disks of a quorum.
const CLOSING_MAX: usize = 8;

/// Files of one write. Dropped before [`Writer::finish`], nothing names what it wrote.
pub(crate) struct Writer {
    tables: Tables,
    table: Table,
    schema: SchemaRef,
    context: Arc<TaskContext>,
    splitter: Splitter,
    open: Vec<(Struct, Open)>,
    /// Partitions that were closed for others.
    closed: HashSet<Struct>,
    /// Rows of partitions that come all at once, or again and again.
    cluster: Option<Cluster>,
    closing: JoinSet<Result<DataFile>>,
    done: Vec<DataFile>,
    rows: u64,
}

impl Writer {
    /// Nothing is stored before the first row. `context`: of the query that makes the rows; its limits hold here too.
    pub(crate) fn new(table: &Table, context: Arc<TaskContext>) -> Result<Writer> {
        Ok(Writer {
            tables: table.catalog.tables.clone(),
            schema: types::to_arrow(table.metadata.current_schema())?,
            context,
            splitter: Splitter::new(&table.metadata)?,
            table: table.clone(),
            open: Vec::new(),
            closed: HashSet::new(),
            cluster: None,
            closing: JoinSet::new(),
            done: Vec::new(),
            rows: 0,
        })
    }

    /// Writes rows of the table's columns, in their order.
    pub(crate) async fn write(&mut self, batch: &RecordBatch) -> Result<()> {
        let engine = datafusion::error::DataFusionError::from;
        // The columns carry the ids by which other names find them later.
        let columns = self.schema.fields().iter().zip(batch.columns());
        let columns = columns.map(|(field, column)| types::as_stored(column, field.data_type()));
        let columns = columns.collect::<Result<Vec<_>>>()?;
        let batch = RecordBatch::try_new(Arc::clone(&self.schema), columns).map_err(engine)?;
        self.rows = self.rows.saturating_add(u64::try_from(batch.num_rows()).unwrap_or(u64::MAX));
        let is_open = |part: &Part| self.open.iter().any(|(partition, _)| *partition == part.partition);
        let (mut now, later): (Vec<Part>, Vec<Part>) =
            self.splitter.split(&batch)?.into_iter().partition(is_open);
        if self.cluster.is_none()
            && (later.len() > OPEN_MAX || later.iter().any(|part| self.closed.contains(&part.partition)))
        {
            self.cluster = Some(Cluster::start(&self.schema, &self.context)?);
        }
        match &mut self.cluster {
            Some(cluster) if !later.is_empty() => cluster.add(&batch, later).await?,
            Some(_) => {}
            None => now.extend(later),
        }
        for part in now {
            let rows = part.of(&batch)?;
            self.write_to(part.partition, &rows).await?;
        }
        Ok(())
    }

    /// Writes rows of one partition.
    async fn write_to(&mut self, partition: Struct, rows: &RecordBatch) -> Result<()> {
        let at = self.open.iter().position(|(open, _)| *open == partition);
        let mut open = match at {
            Some(at) => self.open.remove(at).1,
            None => self.start().await?,
        };
        open.write(rows).await?;
        if open.writer.bytes_written() >= FILE_BYTES {
            return self.close(partition, open).await;
        }
        self.open.push((partition, open));
        Ok(())
    }

    async fn start(&mut self) -> Result<Open> {
        if self.open.len() >= OPEN_MAX {
            let (partition, oldest) = self.open.remove(0);
            self.closed.insert(partition.clone());
            self.close(partition, oldest).await?;
        }
        let Table { catalog, row, .. } = &self.table;
        let id = catalog.jobs.name(&self.tables, &row.location).await?;
        let key = format!("{}data/{id}.parquet", row.location.prefix);
        Open::start(&self.tables, &self.table, &self.schema, key).await
    }

    async fn close(&mut self, partition: Struct, open: Open) -> Result<()> {
        if self.closing.len() >= CLOSING_MAX {
            self.one_closed().await?;
        }
        let table = self.table.clone();
        self.closing.spawn(async move { open.close(&table, partition).await });
        Ok(())
    }

    /// Waits for the end of a file; returns whether there was one to wait for.
    async fn one_closed(&mut self) -> Result<bool> {
        let Some(file) = self.closing.join_next().await else { return Ok(false) };
        self.done.push(file.map_err(|_| Error::Panicked)??);
        Ok(true)
    }

    /// Ends all files; returns them and the number of rows. Nothing names them yet.
    pub(crate) async fn finish(mut self) -> Result<(Vec<DataFile>, u64)> {
        if let Some(cluster) = self.cluster.take() {
            let mut rows = cluster.end();
            while let Some(parts) = rows.next().await? {
                for (partition, rows) in parts {
                    self.write_to(partition, &rows).await?;
                }
            }
        }
        for (partition, open) in std::mem::take(&mut self.open) {
            self.close(partition, open).await?;
        }
        while self.one_closed().await? {}
        Ok((self.done, self.rows))
    }
}

/// A file that is being written, and its way into the object layer.
struct Open {
    writer: ArrowWriter<Vec<u8>>,
    key: String,
    upload: Upload,
    bytes: u64,
    /// NaNs of each column: bounds say nothing of them.
    nans: HashMap<i32, u64>,
    order: Watch,
}

impl Open {
    async fn start(tables: &Tables, table: &Table, schema: &SchemaRef, key: String) -> Result<Open> {
        let order = &table.metadata.default_sort_order().fields;
        let is_sorted = |name: &str| {
            let column = table.metadata.current_schema().field_by_name(name);
            column.is_some_and(|column| order.iter().any(|field| field.source_id == column.id))
        };
        let properties = parquet_properties(schema, is_sorted)?;
        let writer = ArrowWriter::try_new(Vec::new(), Arc::clone(schema), Some(properties));
        let writer = writer.map_err(datafusion::error::DataFusionError::from)?;
        let bucket = tables.0.objects.bucket(&table.row.bucket).await?;
        let upload = Upload::start(tables.0.objects.clone(), bucket, key.clone());
        let order = Watch::new(Order::of(&table.metadata, schema));
        Ok(Open { writer, key, upload, bytes: 0, nans: HashMap::new(), order })
    }

    async fn write(&mut self, rows: &RecordBatch) -> Result<()> {
        for (field, column) in rows.schema_ref().fields().iter().zip(rows.columns()) {
            let nans = match field.data_type() {
                DataType::Float32 => {
                    column.as_primitive::<Float32Type>().iter().flatten().filter(|v| v.is_nan()).count()
                }
                DataType::Float64 => {
                    column.as_primitive::<Float64Type>().iter().flatten().filter(|v| v.is_nan()).count()
                }
                _ => continue,
            };
            if let Some(id) = types::field_id(field) {
                *self.nans.entry(id).or_default() += u64::try_from(nans).unwrap_or(u64::MAX);
            }
        }
        self.order.see(rows)?;
        self.writer.write(rows).map_err(datafusion::error::DataFusionError::from)?;
        self.send().await
    }

    /// Hands over what is encoded so far; waits while the object layer is behind.
    async fn send(&mut self) -> Result<()> {
        let encoded = std::mem::take(self.writer.inner_mut());
        self.bytes = self.bytes.saturating_add(u64::try_from(encoded.len()).unwrap_or(u64::MAX));
        self.upload.send(encoded.into()).await
    }

    async fn close(mut self, table: &Table, partition: Struct) -> Result<DataFile> {
        let engine = datafusion::error::DataFusionError::from;
        let footer = self.writer.finish().map_err(engine)?;
        self.writer.sync().map_err(datafusion::error::DataFusionError::from)?;
        self.send().await?;
        let Open { key, upload, bytes, nans, order, .. } = self;
        upload.end().await?;
        data_file(table, &key, partition, &footer, (bytes, nans), order.order_id())
    }
}

/// What the table's manifests say of a file.
fn data_file(
    table: &Table,
    key: &str,
    partition: Struct,
    footer: &ParquetMetaData,
    (bytes, nans): (u64, HashMap<i32, u64>),
    order: Option<i32>,
) -> Result<DataFile> {
    let schema = types::to_arrow(table.metadata.current_schema())?;
    let said = DFParquetMetadata::statistics_from_parquet_metadata(footer, &schema)?;
    let rows: i64 = footer.row_groups().iter().map(|group| group.num_rows()).sum();
    let rows = u64::try_from(rows).unwrap_or_default();
    let (mut counts, mut nulls, mut lower, mut upper) =
        (HashMap::new(), HashMap::new(), HashMap::new(), HashMap::new());
    for (column, said) in
        table.metadata.current_schema().as_struct().fields().iter().zip(&said.column_statistics)
    {
        let Some(kind) = column.field_type.as_primitive_type() else { continue };
        counts.insert(column.id, rows);
        if let Precision::Exact(count) = said.null_count {
            nulls.insert(column.id, u64::try_from(count).unwrap_or(u64::MAX));
        }
        // Truncated texts are bounds as well: the lower one is shorter, the upper one raised.
        let bound = |value: &Precision<_>| value.get_value().and_then(|value| types::datum(kind, value));
        if let (Some(least), Some(most)) = (bound(&said.min_value), bound(&said.max_value)) {
            lower.insert(column.id, least);
            upper.insert(column.id, most);
        }
    }
    let mut sizes: HashMap<i32, u64> = HashMap::new();
    for column in footer.row_groups().iter().flat_map(|group| group.columns()) {
        let leaf = column.column_descr().self_type().get_basic_info();
        if leaf.has_id() {
            *sizes.entry(leaf.id()).or_default() +=
                u64::try_from(column.compressed_size()).unwrap_or_default();
        }
    }
    let offsets = footer.row_groups().iter().filter_map(|group| group.columns().first()).map(|column| {
        column
            .dictionary_page_offset()
            .map_or(column.data_page_offset(), |at| at.min(column.data_page_offset()))
    });
    let mut file = DataFileBuilder::default();
    if let Some(id) = order {
        file.sort_order_id(id);
    }
    let file = file
        .content(DataContentType::Data)
        .file_path(format!("s3://{}/{key}", table.row.bucket))
        .file_format(DataFileFormat::Parquet)
        .partition(partition)
        .partition_spec_id(table.metadata.default_partition_spec_id())
        .record_count(rows)
        .file_size_in_bytes(bytes)
        .column_sizes(sizes)
        .value_counts(counts)
        .null_value_counts(nulls)
        .nan_value_counts(nans)
        .lower_bounds(lower)
        .upper_bounds(upper)
        .split_offsets(Some(offsets.collect()))
        .build();
    file.map_err(|e| Error::BadMetadata(e.to_string()))
}
