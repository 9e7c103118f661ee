//! Rows that other engines have deleted without writing their files anew: delete files name them by place, or by the
//! values of some columns. Source: Iceberg specification, "Row-level Deletes" and "Scan Planning".

mod values; // rows by what stands in them

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use arrow::array::AsArray;
use arrow::datatypes::{DataType, Field, Int64Type};
use benteng_objects::File;
use datafusion::datasource::physical_plan::parquet::ParquetRowSelection;
use datafusion::execution::memory_pool::MemoryPool;
use datafusion::scalar::ScalarValue;
use futures::TryStreamExt;
use iceberg::spec::{
    DataContentType, DataFile, DataFileFormat, Literal, ManifestEntry, ManifestFile, PartitionField, Struct,
    TableMetadata, Transform,
};
use parquet::arrow::arrow_reader::{RowSelection, RowSelector};
use roaring::RoaringTreemap;

use super::by_id::Mapping;
use super::cache::gather;
use super::catalog::{Table, is_data, split};
use super::evolved::comparable;
use super::reader::columns;
use super::types;
use crate::{Error, Result};

/// Columns that have one value throughout a file, by their ids.
pub(crate) type Constants = HashMap<i32, Option<ScalarValue>>;
/// Places of rows, by the number of their file.
pub(crate) type Places = BTreeMap<i32, RoaringTreemap>;
/// Where the rows of a file belong: partition spec and values.
type Scope = (i32, Struct);
/// Ids of the columns of a file of places.
const PATH: i32 = 2_147_483_546;
const POSITION: i32 = 2_147_483_545;
/// What stands before and behind the map of a deletion vector. Source: Puffin specification, "deletion-vector-v1".
const VECTOR: (&[u8], usize, usize) = (&[0xd1, 0xd3, 0x39, 0x64], 4, 4);
/// Bytes of a deletion vector.
const VECTOR_MAX: u64 = 64 << 20;
/// Memory for a deleted row, see [`left`], and for a delete file that holds for a data file.
const ROW_BYTES: u64 = 16;
const PAIR_BYTES: u64 = 24;

/// A delete file of a snapshot.
#[derive(Clone, Debug)]
struct Listed {
    file: DataFile,
    /// When it came, in commits: deletes hold for what was there before.
    sequence: i64,
    /// The files that it may hold for; `None`: all.
    scope: Option<Scope>,
}

/// The files of a snapshot.
#[derive(Debug, Default)]
pub(crate) struct Files {
    /// Data files, always in the same order: their places are their numbers.
    pub(crate) data: Vec<DataFile>,
    listed: Vec<(i64, Scope)>,
    deletes: Vec<Listed>,
    /// The places of the deletes, by their scopes.
    by_scope: HashMap<Option<Scope>, Vec<usize>>,
}

/// Data sequence number of an entry. The cache has filled in what it inherits.
fn sequence(entry: &ManifestEntry) -> i64 {
    entry.sequence_number.unwrap_or_default()
}

impl Files {
    /// Of a snapshot; none of a table without one.
    pub(crate) async fn of(table: &Table, snapshot: Option<i64>) -> Result<Files> {
        let manifests = table.manifests(snapshot).await?;
        Files::of_manifests(table, &manifests.iter().collect::<Vec<_>>()).await
    }

    /// Those that some of a snapshot's manifests list.
    pub(crate) async fn of_manifests(table: &Table, manifests: &[&ManifestFile]) -> Result<Files> {
        let (mut out, room) = (Files::default(), table.room());
        for manifest in manifests {
            let entries = table.entries_within(manifest, &room).await?;
            let spec = manifest.partition_spec_id;
            for entry in entries.iter().filter(|entry| entry.is_alive()) {
                let (file, sequence) = (entry.data_file.clone(), sequence(entry));
                let scope = (spec, comparable(&file));
                if is_data(manifest) {
                    out.data.push(file);
                    out.listed.push((sequence, scope));
                    continue;
                }
                let whole =
                    table.metadata.partition_spec_by_id(spec).is_some_and(|spec| spec.is_unpartitioned());
                let by_value = file.content_type() == DataContentType::EqualityDeletes;
                let scope = (!(whole && by_value)).then_some(scope);
                out.delete(Listed { file, sequence, scope });
            }
        }
        Ok(out)
    }

    fn delete(&mut self, delete: Listed) {
        self.by_scope.entry(delete.scope.clone()).or_default().push(self.deletes.len());
        self.deletes.push(delete);
    }

    /// What all rows of a data file have in some columns, by the ids of these: the file itself may leave them out.
    /// `None`: NULL. Source: Iceberg specification, "Column Projection".
    pub(crate) fn constants(&self, metadata: &TableMetadata, number: usize) -> Constants {
        // The values of its scope are widened for comparing, and may not be of the columns' types.
        let (Some((_, (spec, _))), Some(file)) = (self.listed.get(number), self.data.get(number)) else {
            return Constants::new();
        };
        let fields = metadata.partition_spec_by_id(*spec).map_or(&[][..], |spec| spec.fields());
        let constant = |(field, value): (&PartitionField, Option<&Literal>)| {
            // Of the table as it was, a column that is gone by now.
            let mut schemas = [metadata.current_schema()].into_iter().chain(metadata.schemas_iter());
            let column = schemas.find_map(|schema| schema.field_by_id(field.source_id));
            let kind = column.and_then(|column| column.field_type.as_primitive_type());
            match (field.transform, kind, value) {
                (Transform::Identity, Some(_), None) => Some((field.source_id, None)),
                (Transform::Identity, Some(kind), Some(Literal::Primitive(value))) => {
                    Some((field.source_id, Some(types::scalar(kind, value)?)))
                }
                _ => None,
            }
        };
        fields.iter().zip(file.partition().iter()).filter_map(constant).collect()
    }

    /// Names of its delete files.
    pub(crate) fn delete_names(&self) -> HashSet<String> {
        self.deletes.iter().map(|delete| name_of(&delete.file)).collect()
    }

    /// Whether rows of data files that go were deleted by files that were not known when these were read. `moved`: the
    /// rows stay as old as they were, so that values which are deleted later still find them.
    pub(crate) fn deleted_meanwhile(
        &self,
        gone: &HashSet<String>,
        known: &HashSet<String>,
        moved: bool,
    ) -> Result<bool> {
        for (number, _) in self.data.iter().enumerate().filter(|(_, file)| gone.contains(file.file_path())) {
            let finds =
                |delete: &Listed| moved && delete.file.content_type() == DataContentType::EqualityDeletes;
            if self.holding(number)?.iter().any(|one| !finds(one) && !known.contains(&name_of(&one.file))) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Delete files that hold for a data file, as far as can be said without reading them.
    fn holding(&self, number: usize) -> Result<Vec<&Listed>> {
        let (Some(file), Some((sequence, scope))) = (self.data.get(number), self.listed.get(number)) else {
            return Ok(Vec::new());
        };
        let own = self.by_scope.get(&Some(scope.clone())).into_iter().flatten();
        let all = self.by_scope.get(&None).into_iter().flatten();
        let mut out = Vec::new();
        for delete in own.chain(all).filter_map(|at| self.deletes.get(*at)) {
            let holds = match delete.file.content_type() {
                DataContentType::EqualityDeletes => *sequence < delete.sequence,
                _ => *sequence <= delete.sequence && names(&delete.file, file.file_path())?,
            };
            if holds {
                out.push(delete);
            }
        }
        Ok(out)
    }

    /// Rows of some data files that are deleted; nothing of the others. What was found is kept: the files never change.
    ///
    /// `pool`: what holds the values that are looked for. Errors: `BadMetadata`, `NotSupported`: a delete file cannot be
    /// read, so nobody knows which rows there are.
    pub(crate) async fn deleted(
        &self,
        table: &Table,
        pool: &Arc<dyn MemoryPool>,
        numbers: impl IntoIterator<Item = usize>,
    ) -> Result<Places> {
        let mut places = Places::new();
        if self.deletes.is_empty() {
            return Ok(places);
        }
        let cache = &table.catalog.tables.0.cache;
        let (mut asked, room) = (Vec::new(), table.room());
        for number in numbers {
            let holding = self.holding(number)?;
            if holding.is_empty() {
                continue;
            }
            room.take(holding.len() as u64 * PAIR_BYTES)?;
            let data = table.file(self.data[number].file_path())?;
            let by = holding.iter().map(|delete| Ok(table.file(delete.file.file_path())?.blob()));
            let by: Arc<[_]> = by.collect::<Result<Vec<_>>>()?.into();
            let at = i32::try_from(number).map_err(|_| Error::BadMetadata("more than 2³¹ files".into()))?;
            match cache.deleted(&data, &by) {
                Some(rows) => {
                    room.take(rows.len().saturating_mul(ROW_BYTES))?;
                    places.insert(at, RoaringTreemap::clone(&rows));
                }
                None => asked.push(Asked { at, number, data, by, holding }),
            }
        }
        let mut found = by_place(self, table, &asked).await?;
        values::find(self, table, pool, &asked, &mut found).await?;
        for asked in asked {
            let mut rows = found.remove(&asked.at).unwrap_or_default();
            // Whoever wrote a delete file may have named places that the file has not: they count for no row.
            rows.remove_range(self.data[asked.number].record_count()..);
            room.take(rows.len().saturating_mul(ROW_BYTES))?;
            cache.keep_deleted(&asked.data, asked.by, &rows);
            places.insert(asked.at, rows);
        }
        places.retain(|_, rows| !rows.is_empty());
        Ok(places)
    }

    /// Names of the delete files that hold for nothing any more once some data files are `gone`. `new`: data sequence
    /// number of what comes in their place.
    pub(crate) fn idle_deletes(&self, gone: &HashSet<String>, new: i64) -> HashSet<String> {
        let mut oldest: HashMap<Option<&Scope>, i64> = HashMap::new();
        let mut left = HashSet::new();
        for (file, (sequence, scope)) in self.data.iter().zip(&self.listed) {
            if !gone.contains(file.file_path()) {
                left.insert(file.file_path());
                for scope in [Some(scope), None] {
                    let oldest = oldest.entry(scope).or_insert(*sequence);
                    *oldest = (*oldest).min(*sequence);
                }
            }
        }
        let idle = self.deletes.iter().filter(|delete| {
            let oldest = oldest.get(&delete.scope.as_ref()).copied().unwrap_or(i64::MAX);
            if delete.file.content_type() == DataContentType::EqualityDeletes {
                return oldest.min(new) >= delete.sequence;
            }
            // No place in a new file was known to it.
            let only = delete.file.referenced_data_file();
            oldest > delete.sequence || only.is_some_and(|path| !left.contains(path.as_str()))
        });
        idle.map(|delete| name_of(&delete.file)).collect()
    }
}

/// What tells a delete file from others: one Puffin file holds many deletion vectors.
pub(crate) fn name_of(file: &DataFile) -> String {
    match file.content_offset() {
        Some(at) => format!("{}#{at}", file.file_path()),
        None => file.file_path().to_owned(),
    }
}

/// A data file whose deleted rows are asked for.
struct Asked<'a> {
    at: i32,
    number: usize,
    data: File,
    by: Arc<[benteng_meta::ids::BlobId]>,
    holding: Vec<&'a Listed>,
}

/// Whether a file of places may name rows of a data file.
fn names(delete: &DataFile, path: &str) -> Result<bool> {
    let Some(only) = delete.referenced_data_file() else { return Ok(true) };
    Ok(split(&only)? == split(path)?)
}

/// Rows that are deleted by their places. Each delete file is read once.
async fn by_place(files: &Files, table: &Table, asked: &[Asked<'_>]) -> Result<Places> {
    let mut places = Places::new();
    let (mut seen, room) = (HashSet::new(), table.room());
    for delete in asked.iter().flat_map(|asked| &asked.holding) {
        let vector = delete.file.content_offset().is_some();
        if delete.file.content_type() != DataContentType::PositionDeletes
            || !seen.insert(name_of(&delete.file))
        {
            continue;
        }
        let holds = |asked: &&Asked<'_>| asked.holding.iter().any(|other| std::ptr::eq(*other, *delete));
        let mut named = HashMap::new();
        for asked in asked.iter().filter(holds) {
            named.insert(split(files.data[asked.number].file_path())?, asked.at);
        }
        if vector {
            let rows = deletion_vector(table, &delete.file).await?;
            for at in named.values() {
                // A few bytes say billions of rows.
                room.take(rows.len().saturating_mul(ROW_BYTES))?;
                *places.entry(*at).or_default() |= &rows;
            }
            continue;
        }
        parquet_only(table, &delete.file)?;
        let fields = [
            Field::new("file_path", DataType::Utf8, false).with_metadata(types::with_id(PATH)),
            Field::new("pos", DataType::Int64, false).with_metadata(types::with_id(POSITION)),
        ];
        let mut rows =
            columns(table, delete.file.file_path(), &fields, &Constants::new(), &Mapping::default()).await?;
        while let Some(batch) = rows.try_next().await? {
            let (Some(paths), Some(at)) =
                (batch[0].as_string_opt::<i32>(), batch[1].as_primitive_opt::<Int64Type>())
            else {
                return Err(Error::BadMetadata(format!("{} names no places", delete.file.file_path())));
            };
            for (path, at) in paths.iter().zip(at.iter()) {
                let (Some(path), Some(Ok(at))) = (path, at.map(u64::try_from)) else { continue };
                if let Some(file) = named.get(&split(path)?) {
                    // So far out each may need a map of its own.
                    room.take(if at > u64::from(u32::MAX) { 16 * ROW_BYTES } else { ROW_BYTES })?;
                    places.entry(*file).or_default().insert(at);
                }
            }
        }
    }
    Ok(places)
}

fn parquet_only(table: &Table, file: &DataFile) -> Result<()> {
    if file.file_format() == DataFileFormat::Parquet {
        return Ok(());
    }
    let what = format!("reading {:?} delete files of table {}", file.file_format(), table.called());
    Err(Error::NotSupported { what, instead: "compact it with the engine that wrote them" })
}

/// The rows of a deletion vector (version 3).
async fn deletion_vector(table: &Table, of: &DataFile) -> Result<RoaringTreemap> {
    let bad = |why: &str| Error::BadMetadata(format!("the deletion vector in {}: {why}", of.file_path()));
    let place = (of.content_offset().map(u64::try_from), of.content_size_in_bytes().map(u64::try_from));
    let (Some(Ok(from)), Some(Ok(length))) = place else { return Err(bad("it lies nowhere")) };
    if length > VECTOR_MAX {
        return Err(bad("it has more than 64 MiB; compact the table with the engine that wrote it"));
    }
    let file = table.file(of.file_path())?;
    let end =
        from.checked_add(length).filter(|end| *end <= file.size()).ok_or_else(|| bad("it is cut off"))?;
    let bytes = gather(file.read(from..end).await?).await?;
    let (magic, head, tail) = VECTOR;
    let body = bytes.get(head..).and_then(|rest| rest.get(..rest.len().checked_sub(tail)?));
    let map = body.and_then(|body| body.strip_prefix(magic)).ok_or_else(|| bad("it begins otherwise"))?;
    RoaringTreemap::deserialize_from(map).map_err(|e| bad(&e.to_string()))
}

/// What is left of a file's rows for the query engine.
pub(crate) fn left(rows: u64, deleted: &RoaringTreemap) -> ParquetRowSelection {
    let mut selectors = Vec::new();
    let length = |from: u64, to: u64| usize::try_from(to.saturating_sub(from)).unwrap_or(usize::MAX);
    let mut next = 0;
    for row in deleted.iter().take_while(|row| *row < rows) {
        if row > next {
            selectors.push(RowSelector::select(length(next, row)));
        }
        selectors.push(RowSelector::skip(1));
        next = row + 1;
    }
    if next < rows {
        selectors.push(RowSelector::select(length(next, rows)));
    }
    ParquetRowSelection::new(RowSelection::from(selectors))
}

#[cfg(test)]
mod tests {
    use iceberg::spec::{DataFileBuilder, Literal};

    use super::*;

    fn file(content: DataContentType, path: &str, partition: i32) -> DataFile {
        DataFileBuilder::default()
            .content(content)
            .file_path(format!("s3://lake/t/{path}"))
            .file_format(DataFileFormat::Parquet)
            .partition(Struct::from_iter([Some(Literal::int(partition))]))
            .partition_spec_id(0)
            .record_count(10)
            .file_size_in_bytes(1)
            .build()
            .expect("a file")
    }

    /// Data files `a` (commit 1), `b` (3) and, in another partition, `c` (1); deletes of commit 3 in the first one.
    fn files() -> Files {
        let mut files = Files::default();
        for (path, sequence, partition) in [("a", 1, 7), ("b", 3, 7), ("c", 1, 8)] {
            let file = file(DataContentType::Data, path, partition);
            files.listed.push((sequence, (0, file.partition().clone())));
            files.data.push(file);
        }
        for content in [DataContentType::PositionDeletes, DataContentType::EqualityDeletes] {
            let file = file(content, &format!("{content:?}"), 7);
            let scope = Some((0, file.partition().clone()));
            files.delete(Listed { file, sequence: 3, scope });
        }
        files
    }

    #[test]
    fn deletes_hold_for_what_was_there_before_in_their_partition() {
        let files = files();
        let holding = |number| files.holding(number).expect("plain names").len();
        assert_eq!([holding(0), holding(1), holding(2)], [2, 1, 0], "values hold for earlier commits only");
    }

    #[test]
    fn a_delete_file_goes_with_the_last_file_that_it_holds_for() {
        let files = files();
        let path = |name: &str| format!("s3://lake/t/{name}");
        let idle =
            |gone: &[&str], new| files.idle_deletes(&gone.iter().map(|name| path(name)).collect(), new).len();
        assert_eq!(idle(&["c"], 4), 0);
        assert_eq!(idle(&["a"], 4), 1, "nothing is left that is older than the values");
        assert_eq!(idle(&["a", "b"], 4), 2);
        assert_eq!(idle(&["a", "b"], 2), 1, "what came in their place is old enough for the values");
        let known = files.delete_names();
        let gone = HashSet::from([path("a")]);
        assert!(!files.deleted_meanwhile(&gone, &known, false).expect("plain names"));
        assert!(files.deleted_meanwhile(&gone, &HashSet::new(), true).expect("plain names"));
        let places: HashSet<_> = known.into_iter().filter(|name| name.contains("Position")).collect();
        assert!(files.deleted_meanwhile(&gone, &places, false).expect("plain names"));
        assert!(
            !files.deleted_meanwhile(&gone, &places, true).expect("plain names"),
            "they still find the rows"
        );
    }

    #[test]
    fn what_is_left_is_what_was_not_deleted() {
        let selection = |deleted: &[u64]| left(10, &deleted.iter().copied().collect()).into_inner();
        assert_eq!(selection(&[]).row_count(), 10);
        let chosen = selection(&[0, 4, 5, 9, 12]);
        assert_eq!(chosen.row_count(), 6);
        let runs: Vec<_> = chosen.iter().map(|run| (run.skip, run.row_count)).collect();
        assert_eq!(runs, [(true, 1), (false, 3), (true, 2), (false, 3), (true, 1)]);
    }
}
