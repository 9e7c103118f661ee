//! Data files as DataFusion's Parquet source reads them: by the id of their bytes (L5), footers from the cache.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, new_null_array};
use arrow::datatypes::Field;
use benteng_objects::File;
use bytes::Bytes;
use datafusion::common::internal_datafusion_err;
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::{ParquetFileMetrics, ParquetFileReaderFactory};
use datafusion::error::DataFusionError;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use datafusion::scalar::ScalarValue;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::ArrowReaderOptions;
use parquet::arrow::async_reader::{AsyncFileReader, ParquetRecordBatchStreamBuilder};
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::ParquetMetaData;

use super::by_id::Mapping;
use super::cache::{Cache, gather};
use super::catalog::Table;
use super::deletes::Constants;
use super::types::{as_stored, field_id};

/// Neighbours within this are one read: a frame of a body is that long, so the gap is decrypted anyway.
const GAP: u64 = 64 << 10;

/// Makes readers of files that carry a [`File`].
pub(crate) struct Readers(pub(crate) Cache);

impl std::fmt::Debug for Readers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Readers")
    }
}

impl ParquetFileReaderFactory for Readers {
    fn create_reader(
        &self,
        partition: usize,
        file: PartitionedFile,
        _: Option<usize>,
        metrics: &ExecutionPlanMetricsSet,
    ) -> datafusion::error::Result<Box<dyn AsyncFileReader + Send>> {
        let found = file.extensions.get::<File>().cloned();
        let name = file.object_meta.location.as_ref();
        let opened = found.ok_or_else(|| internal_datafusion_err!("no file was opened for {name}"))?;
        let metrics = ParquetFileMetrics::new(partition, name, metrics);
        Ok(Box::new(Reader { file: opened, cache: self.0.clone(), metrics }))
    }
}

/// Columns of a data or delete file, found by their ids, as these types; one that the file has not is NULL throughout, or
/// what `constants` says.
///
/// Errors: `BadMetadata`: the file lies elsewhere; `Engine`: it is no Parquet file.
pub(crate) async fn columns(
    table: &Table,
    uri: &str,
    fields: &[Field],
    constants: &Constants,
    mapping: &Mapping,
) -> crate::Result<BoxStream<'static, crate::Result<Vec<ArrayRef>>>> {
    let metrics = ParquetFileMetrics::new(0, uri, &ExecutionPlanMetricsSet::new());
    let cache = table.catalog.tables.0.cache.clone();
    let reader = Reader { file: table.file(uri)?, cache, metrics };
    let builder = ParquetRecordBatchStreamBuilder::new(reader).await.map_err(DataFusionError::from)?;
    let stored = mapping.places(builder.schema().fields(), None);
    let places: Vec<Option<usize>> =
        fields.iter().map(|field| stored.of(field_id(field), field.name())).collect();
    let mut read: Vec<usize> = places.iter().flatten().copied().collect();
    read.sort_unstable();
    read.dedup();
    let mask = ProjectionMask::roots(builder.parquet_schema(), read.iter().copied());
    let batches = builder.with_projection(mask).build().map_err(DataFusionError::from)?;
    let constant = |field: &Field| field_id(field).and_then(|id| constants.get(&id)?.clone());
    let fields: Vec<(Field, Option<ScalarValue>)> =
        fields.iter().map(|field| (field.clone(), constant(field))).collect();
    let chosen = move |batch: RecordBatch| {
        let column = |(at, (field, constant)): (&Option<usize>, &(Field, Option<ScalarValue>))| match (
            at.and_then(|at| read.binary_search(&at).ok()),
            constant,
        ) {
            (Some(at), _) => as_stored(batch.column(at), field.data_type()),
            (None, Some(value)) => as_stored(&value.to_array_of_size(batch.num_rows())?, field.data_type()),
            (None, None) => Ok(new_null_array(field.data_type(), batch.num_rows())),
        };
        places.iter().zip(&fields).map(column).collect()
    };
    Ok(batches.map(move |batch| chosen(batch.map_err(DataFusionError::from)?)).boxed())
}

/// The bytes and the footer of one file.
#[derive(Clone)]
pub(super) struct Reader {
    pub(super) file: File,
    pub(super) cache: Cache,
    pub(super) metrics: ParquetFileMetrics,
}

async fn read(file: &File, range: Range<u64>) -> Result<Bytes> {
    let body = async { gather(file.read(range).await?).await };
    body.await.map_err(|e| ParquetError::External(Box::new(e)))
}

impl Reader {
    fn count(&self, ranges: &[Range<u64>]) {
        let bytes: u64 = ranges.iter().map(|range| range.end.saturating_sub(range.start)).sum();
        self.metrics.bytes_scanned.add(usize::try_from(bytes).unwrap_or(usize::MAX));
    }
}

impl AsyncFileReader for Reader {
    fn get_bytes(&mut self, range: Range<u64>) -> BoxFuture<'_, Result<Bytes>> {
        self.count(std::slice::from_ref(&range));
        read(&self.file, range).boxed()
    }

    fn get_byte_ranges(&mut self, ranges: Vec<Range<u64>>) -> BoxFuture<'_, Result<Vec<Bytes>>> {
        self.count(&ranges);
        async move { object_store::coalesce_ranges(&ranges, |range| read(&self.file, range), GAP).await }
            .boxed()
    }

    fn get_metadata<'a>(
        &'a mut self,
        _: Option<&'a ArrowReaderOptions>,
    ) -> BoxFuture<'a, Result<Arc<ParquetMetaData>>> {
        async move {
            if let Some(footer) = self.cache.footer(&self.file) {
                return Ok(footer);
            }
            let size = self.file.size();
            let footer = Arc::new(crate::footer::load(&mut *self, size).await?);
            self.cache.keep_footer(&self.file, &footer);
            Ok(footer)
        }
        .boxed()
    }
}
