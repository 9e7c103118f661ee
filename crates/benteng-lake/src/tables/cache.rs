//! What was read of files that never change, by the id of their bytes and never by their name: metadata,
//! manifests, footers. One bound for all of it (I7).

use std::collections::HashSet;
use std::io::Read;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use arrow::array::RecordBatch;
use benteng_meta::ids::BlobId;
use benteng_objects::File;
use bytes::{Bytes, BytesMut};
use futures::TryStreamExt;
use iceberg::spec::{FormatVersion, Manifest, ManifestEntry, ManifestFile, ManifestList, TableMetadata};
use parquet::file::metadata::ParquetMetaData;
use roaring::RoaringTreemap;

use super::avro::{self, Content};
use super::paths::weigh_paths;
use super::room::ListRoom;
use crate::{Error, Result};

/// The longest metadata file or manifest that is read.
const FILE_MAX: u64 = 512 << 20;
/// Values and keys of a metadata file: each takes some 64 bytes while it is read. A snapshot has about fifty.
const VALUES_MAX: usize = 8 << 20;

/// A file as it was understood.
#[derive(Clone)]
enum Kept {
    Metadata(Arc<TableMetadata>),
    List(Arc<Vec<ManifestFile>>),
    Manifest(Arc<Vec<ManifestEntry>>),
    Footer(Arc<ParquetMetaData>),
    Deleted(Arc<RoaringTreemap>),
    Held(Arc<HashSet<String>>),
    Hot(RecordBatch),
}

/// A file, and what was read with it: delete files.
type Key = (BlobId, Arc<[BlobId]>);

fn alone(file: &File) -> Key {
    (file.blob(), Arc::default())
}

/// Under its own key is what the file says.
fn twice(file: &File) -> Key {
    (file.blob(), Arc::new([file.blob()]))
}

/// Files as they were understood. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Cache(moka::sync::Cache<Key, (u32, Kept)>);

impl Cache {
    /// Keeps about `bytes`.
    pub(crate) fn new(bytes: u64) -> Cache {
        let weigh = |_: &Key, (weight, _): &(u32, Kept)| *weight;
        Cache(moka::sync::Cache::builder().max_capacity(bytes).weigher(weigh).build())
    }

    fn keep(&self, file: &File, bytes: usize, kept: Kept) {
        let weight = u32::try_from(bytes).unwrap_or(u32::MAX);
        self.0.insert(alone(file), (weight, kept));
    }

    /// Metadata of a table, plain or compressed with gzip.
    pub(crate) async fn metadata(&self, file: &File) -> Result<Arc<TableMetadata>> {
        if let Some((_, Kept::Metadata(metadata))) = self.0.get(&alone(file)) {
            return Ok(metadata);
        }
        let stored = read(file).await?;
        let bytes = plain(stored.clone())?;
        let paths = check_size(&bytes)?;
        let metadata: TableMetadata =
            caught(|| serde_json::from_slice(&bytes))?.map_err(|e| Error::BadMetadata(e.to_string()))?;
        let metadata = Arc::new(metadata);
        let weight = (4 * stored.len()).max(bytes.len() / 2).max(paths);
        self.keep(file, weight, Kept::Metadata(Arc::clone(&metadata)));
        Ok(metadata)
    }

    /// The manifests of a snapshot.
    pub(crate) async fn list(&self, file: &File, version: FormatVersion) -> Result<Arc<Vec<ManifestFile>>> {
        if let Some((_, Kept::List(list))) = self.0.get(&alone(file)) {
            return Ok(list);
        }
        let (bytes, weight) = weighed(file, Content::List).await?;
        let list = caught(|| ManifestList::parse_with_version(&bytes, version))??;
        let list = Arc::new(list.consume_entries().into_iter().collect::<Vec<_>>());
        self.keep(file, weight, Kept::List(Arc::clone(&list)));
        Ok(list)
    }

    /// The entries of a manifest, what they inherit filled in.
    pub(crate) async fn manifest(
        &self,
        file: &File,
        of: &ManifestFile,
        room: &ListRoom,
    ) -> Result<Arc<Vec<ManifestEntry>>> {
        if let Some((weight, Kept::Manifest(entries))) = self.0.get(&alone(file)) {
            room.take(weight.into())?;
            return Ok(entries);
        }
        let (bytes, weight) = weighed(file, Content::Manifest).await?;
        room.take(weight as u64)?;
        let (entries, _) = caught(|| Manifest::parse_avro(&bytes))??.into_parts();
        let inherit = |entry: Arc<ManifestEntry>| {
            let mut entry = Arc::unwrap_or_clone(entry);
            // Source: Iceberg specification, "Sequence Number Inheritance".
            entry.snapshot_id.get_or_insert(of.added_snapshot_id);
            entry.sequence_number.get_or_insert(of.sequence_number);
            entry.file_sequence_number.get_or_insert(of.sequence_number);
            entry
        };
        let entries: Arc<Vec<_>> = Arc::new(entries.into_iter().map(inherit).collect());
        self.keep(file, weight, Kept::Manifest(Arc::clone(&entries)));
        Ok(entries)
    }

    /// The footer of a Parquet file, if it is kept.
    pub(crate) fn footer(&self, file: &File) -> Option<Arc<ParquetMetaData>> {
        match self.0.get(&alone(file)) {
            Some((_, Kept::Footer(footer))) => Some(footer),
            _ => None,
        }
    }

    /// Keeps the footer of a Parquet file.
    pub(crate) fn keep_footer(&self, file: &File, footer: &Arc<ParquetMetaData>) {
        let weight = u32::try_from(footer.memory_size()).unwrap_or(u32::MAX);
        self.0.insert(alone(file), (weight, Kept::Footer(Arc::clone(footer))));
    }

    /// Rows that have arrived, if they are kept.
    pub(crate) fn hot(&self, file: &File) -> Option<RecordBatch> {
        match self.0.get(&alone(file)) {
            Some((_, Kept::Hot(rows))) => Some(rows),
            _ => None,
        }
    }

    /// Keeps rows that have arrived.
    pub(crate) fn keep_hot(&self, file: &File, rows: &RecordBatch) {
        let weight = u32::try_from(rows.get_array_memory_size()).unwrap_or(u32::MAX);
        self.0.insert(alone(file), (weight, Kept::Hot(rows.clone())));
    }

    /// Files of others that a clone names, by its metadata file, if they are kept.
    pub(crate) fn held(&self, metadata: &File) -> Option<Arc<HashSet<String>>> {
        match self.0.get(&twice(metadata)) {
            Some((_, Kept::Held(names))) => Some(names),
            _ => None,
        }
    }

    /// Keeps the files of others that a clone names.
    pub(crate) fn keep_held(&self, metadata: &File, names: &Arc<HashSet<String>>) {
        let weight = names.iter().map(|name| name.len() + 64).sum::<usize>();
        let weight = u32::try_from(weight).unwrap_or(u32::MAX);
        self.0.insert(twice(metadata), (weight, Kept::Held(Arc::clone(names))));
    }

    /// Rows of a data file that delete files take out, if they are kept.
    pub(crate) fn deleted(&self, file: &File, by: &Arc<[BlobId]>) -> Option<Arc<RoaringTreemap>> {
        match self.0.get(&(file.blob(), Arc::clone(by))) {
            Some((_, Kept::Deleted(rows))) => Some(rows),
            _ => None,
        }
    }

    /// Keeps the rows of a data file that delete files take out.
    pub(crate) fn keep_deleted(&self, file: &File, by: Arc<[BlobId]>, rows: &RoaringTreemap) {
        let weight =
            u32::try_from(rows.serialized_size() + by.len() * size_of::<BlobId>()).unwrap_or(u32::MAX);
        self.0.insert((file.blob(), by), (weight, Kept::Deleted(Arc::new(rows.clone()))));
    }
}

/// Whether the metadata of a table can be read within bounds (I7); returns as [`weigh_paths`]. Errors: `BadMetadata`.
pub(super) fn check_size(json: &[u8]) -> Result<usize> {
    let mut marks = json.iter().filter(|byte| matches!(**byte, b',' | b':' | b'[' | b'{'));
    if json.len() as u64 > FILE_MAX || (json.len() > VALUES_MAX && marks.nth(VALUES_MAX).is_some()) {
        let why = format!("it has more than {VALUES_MAX} values or 512 MiB; expire old snapshots");
        return Err(Error::BadMetadata(why));
    }
    weigh_paths(json)
}

/// An Avro file that the library may read, and the bytes of memory that it becomes.
async fn weighed(file: &File, content: Content) -> Result<(Bytes, usize)> {
    let bytes = read(file).await?;
    let bad = |why: &str| Error::BadMetadata(format!("a manifest or manifest list {why}; write it anew"));
    let weight = avro::weigh(&bytes, content).map_err(bad)?;
    // Its place in the cache takes some, too.
    Ok((bytes, weight.max(1024)))
}

/// A library's panic over one table's file would stop the upkeep of all.
pub(crate) fn caught<T>(parse: impl FnOnce() -> T) -> Result<T> {
    catch_unwind(AssertUnwindSafe(parse))
        .map_err(|_| Error::BadMetadata("a file of it is malformed; write it anew".into()))
}

/// All bytes of a small file.
async fn read(file: &File) -> Result<Bytes> {
    if file.size() > FILE_MAX {
        return Err(Error::BadMetadata(format!("a metadata file of {} bytes", file.size())));
    }
    gather(file.read(0..file.size()).await?).await
}

/// The bytes of a stream as one piece; without a copy where they come as one.
pub(crate) async fn gather(mut body: benteng_objects::BodyOut) -> Result<Bytes> {
    let Some(first) = body.try_next().await? else { return Ok(Bytes::new()) };
    let Some(second) = body.try_next().await? else { return Ok(first) };
    let mut all = BytesMut::from(first);
    all.extend_from_slice(&second);
    while let Some(piece) = body.try_next().await? {
        all.extend_from_slice(&piece);
    }
    Ok(all.freeze())
}

fn plain(bytes: Bytes) -> Result<Bytes> {
    if !bytes.starts_with(&[0x1f, 0x8b]) {
        return Ok(bytes);
    }
    let mut out = Vec::new();
    let read = flate2::read::GzDecoder::new(&bytes[..]).take(FILE_MAX + 1).read_to_end(&mut out);
    match read {
        Ok(_) if out.len() as u64 <= FILE_MAX => Ok(out.into()),
        Ok(_) => Err(Error::BadMetadata("it unpacks to more than 512 MiB".into())),
        Err(e) => Err(Error::BadMetadata(e.to_string())),
    }
}
