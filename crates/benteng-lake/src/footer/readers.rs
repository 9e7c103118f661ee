//! Objects as `read_parquet` reads them: as DataFusion's `ParquetFormat` would, which lets nobody see a footer first.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use arrow::datatypes::{Fields, Schema, SchemaRef, TimeUnit};
use bytes::Bytes;
use datafusion::catalog::Session;
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::parquet::metadata::CachedParquetMetaData;
use datafusion::datasource::physical_plan::parquet::{Int96Coercer, transform_schema_to_view};
use datafusion::datasource::physical_plan::{ParquetFileMetrics, ParquetFileReaderFactory};
use datafusion::error::Result as EngineResult;
use datafusion::execution::cache::cache_manager::{CachedFileMetadataEntry, FileMetadataCache};
use datafusion::physical_plan::metrics::{Count, ExecutionPlanMetricsSet};
use futures::future::{BoxFuture, try_join_all};
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt};
use parquet::arrow::arrow_reader::ArrowReaderOptions;
use parquet::arrow::async_reader::AsyncFileReader;
use parquet::arrow::parquet_to_arrow_schema;
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::ParquetMetaData;

/// Footers that are read at one time to know the columns.
const TOGETHER: usize = 8;

/// Makes readers of one bucket's objects; footers stay in the session's cache.
#[derive(Clone)]
pub(crate) struct Readers {
    store: Arc<dyn ObjectStore>,
    cache: Arc<FileMetadataCache>,
}

impl Readers {
    pub(crate) fn new(state: &dyn Session, store: Arc<dyn ObjectStore>) -> Readers {
        Readers { store, cache: state.runtime_env().cache_manager.get_file_metadata_cache() }
    }

    /// The columns of all `files` together; INT96 in microseconds.
    pub(crate) async fn columns(&self, files: &[ObjectMeta]) -> EngineResult<SchemaRef> {
        let mut all = Vec::new();
        for files in files.chunks(TOGETHER) {
            let reading: Vec<_> = files.iter().map(|file| self.footer(file)).collect();
            for footer in try_join_all(reading).await? {
                let (stored, pairs) =
                    (footer.file_metadata().schema_descr(), footer.file_metadata().key_value_metadata());
                let columns = parquet_to_arrow_schema(stored, pairs)?;
                let coerced = Int96Coercer::new(stored, &columns, &TimeUnit::Microsecond).coerce();
                let columns = coerced.unwrap_or(columns);
                // Files may differ in what they note of a column.
                let bare =
                    columns.fields().iter().map(|field| field.as_ref().clone().with_metadata(HashMap::new()));
                all.push(Schema::new(bare.collect::<Fields>()));
            }
        }
        Ok(Arc::new(transform_schema_to_view(&Schema::try_merge(all)?)))
    }

    fn footer<'a>(&'a self, file: &'a ObjectMeta) -> BoxFuture<'a, Result<Arc<ParquetMetaData>>> {
        Box::pin(async move {
            if let Some(footer) = self.kept(file) {
                return Ok(footer);
            }
            let mut reader = Reader { of: self.clone(), file: file.clone(), scanned: Count::new() };
            let footer = Arc::new(super::load(&mut reader, file.size).await.map_err(|e| match e {
                ParquetError::General(why) => ParquetError::General(format!("{}: {why}", file.location)),
                e => e,
            })?);
            let kept = Arc::new(CachedParquetMetaData::new(Arc::clone(&footer)));
            self.cache.put(&file.location, CachedFileMetadataEntry::new(file.clone(), kept));
            Ok(footer)
        })
    }

    fn kept(&self, file: &ObjectMeta) -> Option<Arc<ParquetMetaData>> {
        let entry = self.cache.get(&file.location).filter(|entry| entry.is_valid_for(file))?;
        let footer = entry.file_metadata.as_any().downcast_ref::<CachedParquetMetaData>()?;
        Some(Arc::clone(footer.parquet_metadata()))
    }
}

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
    ) -> EngineResult<Box<dyn AsyncFileReader + Send>> {
        let file = file.object_meta;
        let scanned = ParquetFileMetrics::new(partition, file.location.as_ref(), metrics).bytes_scanned;
        Ok(Box::new(Reader { of: self.clone(), file, scanned }))
    }
}

struct Reader {
    of: Readers,
    file: ObjectMeta,
    scanned: Count,
}

impl AsyncFileReader for Reader {
    fn get_bytes(&mut self, range: Range<u64>) -> BoxFuture<'_, Result<Bytes>> {
        Box::pin(async move {
            let bytes = self.of.store.get_range(&self.file.location, range).await.map_err(unread)?;
            self.scanned.add(bytes.len());
            Ok(bytes)
        })
    }

    fn get_byte_ranges(&mut self, ranges: Vec<Range<u64>>) -> BoxFuture<'_, Result<Vec<Bytes>>> {
        Box::pin(async move {
            let all = self.of.store.get_ranges(&self.file.location, &ranges).await.map_err(unread)?;
            self.scanned.add(all.iter().map(Bytes::len).sum());
            Ok(all)
        })
    }

    fn get_metadata<'a>(
        &'a mut self,
        _: Option<&'a ArrowReaderOptions>,
    ) -> BoxFuture<'a, Result<Arc<ParquetMetaData>>> {
        self.of.footer(&self.file)
    }
}

fn unread(e: object_store::Error) -> ParquetError {
    ParquetError::External(Box::new(e))
}
