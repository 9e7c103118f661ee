//! New snapshots: files added, files replaced. Manifests and lists are made by `iceberg`'s own writers into
//! memory, and stored as objects.

use std::cmp::Ordering;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use futures::future::BoxFuture;
use iceberg::TableUpdate;
use iceberg::io::FileIO;
use iceberg::spec::{
    DataContentType, DataFile, FormatVersion, Literal, MAIN_BRANCH, ManifestContentType, ManifestEntry,
    ManifestFile, ManifestListWriter, ManifestWriter, ManifestWriterBuilder, Operation, PartitionSpecRef,
    SchemaRef, Snapshot, SnapshotReference, SnapshotRetention, SnapshotSummaryCollector, SortOrderRef,
    Struct, StructType, Summary, TableMetadata,
};

use super::Tables;
use super::catalog::{Table, is_data, split};
use super::commit::updated;
use super::deletes::{Files, name_of};
use super::evolved::{fitted, schema_for};
use super::fit;
use super::work::Step;
use crate::{Error, Result};

/// Files that one manifest lists when they come.
const LISTED: usize = 4000;

/// Files that come and go in one snapshot.
#[derive(Debug)]
pub(crate) struct Exchange {
    /// The snapshot.
    id: i64,
    operation: Operation,
    /// URIs of the files that go.
    gone: HashSet<String>,
    added: Vec<DataFile>,
    /// Columns, partitions and order that those were written by.
    schema: SchemaRef,
    spec: PartitionSpecRef,
    order: SortOrderRef,
    /// What lists those that come.
    manifests: Vec<ManifestFile>,
    /// Delete files that were known when the rows of those that go were read.
    deletes: HashSet<String>,
    /// How old the rows are that come, if they are the ones that go.
    sequence: Option<i64>,
}

impl Tables {
    /// Adds files to a table, as its transaction sees it.
    pub(crate) async fn append(&self, to: &Table, files: Vec<DataFile>) -> Result<()> {
        self.exchange(to, HashSet::new(), files, Operation::Append).await
    }

    /// Puts files in the place of others, as the table's transaction sees it. Should somebody else commit first, that
    /// is done again on their state, if all files that go are still there (L1).
    ///
    /// Errors: `Conflict` if one is not there already.
    pub(crate) async fn exchange(
        &self,
        base: &Table,
        gone: HashSet<String>,
        added: Vec<DataFile>,
        operation: Operation,
    ) -> Result<()> {
        let stage = Stage::new(self, base, self.snapshot_id());
        // Deletes of other engines must find them, should they come meanwhile.
        let sequence = (operation == Operation::Replace).then(|| base.metadata.last_sequence_number());
        let schema = Arc::clone(base.metadata.current_schema());
        let spec = Arc::clone(base.metadata.default_partition_spec());
        let order = Arc::clone(base.metadata.default_sort_order());
        let manifests = stage.adding(&spec, &added, sequence).await?;
        let current = base.metadata.current_snapshot_id();
        let deletes = match gone.is_empty() || base.manifests(current).await?.iter().all(is_data) {
            true => HashSet::new(),
            false => Files::of(base, current).await?.delete_names(),
        };
        let exchange = Exchange {
            id: stage.id,
            operation,
            gone,
            added,
            schema,
            spec,
            order,
            manifests,
            deletes,
            sequence,
        };
        let (metadata, what) = self.exchanged(base, &exchange).await?;
        base.catalog.work.keep(base, metadata, &what, Some(Step::Files(Arc::new(exchange))));
        Ok(())
    }

    /// A table after an exchange of files, and what that is in words. The manifests of files that come are written once:
    /// they do not depend on what else the table holds (L1).
    ///
    /// Errors: `Conflict`: files that go are not there any more, or those that come would be misread.
    pub(crate) fn exchanged<'a>(
        &'a self,
        base: &'a Table,
        by: &'a Exchange,
    ) -> BoxFuture<'a, Result<(TableMetadata, String)>> {
        Box::pin(async move {
            by.check_layout(base)?;
            by.check_columns(base)?;
            let stage = Stage::new(self, base, by.id);
            let old = base.manifests(base.metadata.current_snapshot_id()).await?;
            let idle = match old.iter().all(is_data) || by.gone.is_empty() {
                true => HashSet::new(),
                false => by.idle_deletes(base).await?,
            };
            let (mut manifests, mut removed, mut lifted) = (Vec::new(), Vec::new(), Vec::new());
            for manifest in old.iter() {
                let (gone, left) = match is_data(manifest) {
                    true => (&by.gone, &mut removed),
                    false => (&idle, &mut lifted),
                };
                if gone.is_empty() {
                    manifests.push(manifest.clone());
                    continue;
                }
                let entries = base.entries(manifest).await?;
                let touched =
                    |entry: &ManifestEntry| entry.is_alive() && gone.contains(&name_of(&entry.data_file));
                if !entries.iter().any(touched) {
                    manifests.push(manifest.clone());
                    continue;
                }
                left.extend(
                    entries.iter().filter(|entry| touched(entry)).map(|entry| entry.data_file.clone()),
                );
                let spec = base.metadata.partition_spec_by_id(manifest.partition_spec_id);
                let spec = spec
                    .ok_or_else(|| Error::BadMetadata(format!("{} lost a partition spec", base.called())))?;
                let kinds = spec.partition_type(schema_for(&base.metadata, spec)?)?;
                let rewritten = stage.manifest(spec, manifest.content, |writer| {
                    entries
                        .iter()
                        .filter(|entry| entry.is_alive())
                        .try_for_each(|entry| again(writer, entry, &kinds, gone))
                });
                manifests.push(rewritten.await?);
            }
            if removed.len() != by.gone.len() {
                return Err(changed_meanwhile(base));
            }
            manifests.extend_from_slice(&by.manifests);
            let files = Moved { by, removed: &removed, lifted: &lifted };
            self.snapshot(&stage, base, by.operation.clone(), manifests, files).await
        })
    }

    /// Stores the manifest list of a new snapshot; returns the metadata in which it is the current one, and what it
    /// does in words.
    async fn snapshot(
        &self,
        stage: &Stage<'_>,
        table: &Table,
        operation: Operation,
        manifests: Vec<ManifestFile>,
        files: Moved<'_>,
    ) -> Result<(TableMetadata, String)> {
        let summary = summary(table, operation, files);
        let (added, count) = (files.by.added.len(), rows(&files.by.added));
        let what = format!("{} {added} files, {count} rows", summary.operation.as_str());
        let snapshot = stage.snapshot(table, manifests, summary).await?;
        let reference = SnapshotReference::new(stage.id, SnapshotRetention::branch(None, None, None));
        let main = TableUpdate::SetSnapshotRef { ref_name: MAIN_BRANCH.to_owned(), reference };
        Ok((updated(table, vec![TableUpdate::AddSnapshot { snapshot }, main])?, what))
    }
}

fn changed_meanwhile(table: &Table) -> Error {
    Error::Conflict { table: table.called(), why: "rows that it read were changed meanwhile".to_owned() }
}

impl Exchange {
    /// Files name their partitions and order by number. Errors: `Conflict`: somebody else has taken a number that the
    /// transaction dealt out (L1).
    fn check_layout(&self, base: &Table) -> Result<()> {
        let spec = base.metadata.partition_spec_by_id(self.spec.spec_id());
        let order = base.metadata.sort_order_by_id(self.order.order_id);
        if spec == Some(&self.spec) && (self.order.is_unsorted() || order == Some(&self.order)) {
            return Ok(());
        }
        let why = "its partitions or its order were changed meanwhile".to_owned();
        Err(Error::Conflict { table: base.called(), why })
    }

    /// Errors: `Conflict`: a column has become NOT NULL, or of another type, since the files that come were written.
    fn check_columns(&self, base: &Table) -> Result<()> {
        match fit::demands(&self.schema, base.metadata.current_schema()).first() {
            Some(demand) if !self.added.is_empty() => {
                let why = format!("column {} became NOT NULL or of another type meanwhile", demand.name);
                Err(Error::Conflict { table: base.called(), why })
            }
            _ => Ok(()),
        }
    }

    /// Names of the delete files that hold for nothing once it is done.
    ///
    /// Errors: `Conflict`: rows of files that go were deleted since they were read.
    async fn idle_deletes(&self, base: &Table) -> Result<HashSet<String>> {
        let files = Files::of(base, base.metadata.current_snapshot_id()).await?;
        if files.deleted_meanwhile(&self.gone, &self.deletes, self.sequence.is_some())? {
            return Err(changed_meanwhile(base));
        }
        Ok(files.idle_deletes(&self.gone, self.sequence.unwrap_or(i64::MAX)))
    }
}

/// What a snapshot changes: data files that come and go, and delete files that are not needed any more.
#[derive(Clone, Copy)]
struct Moved<'a> {
    by: &'a Exchange,
    removed: &'a [DataFile],
    lifted: &'a [DataFile],
}

/// An entry of an old manifest in its successor: it stays, or is noted as removed. `kinds`: of the successor's partitions.
pub(super) fn again(
    writer: &mut ManifestWriter,
    entry: &ManifestEntry,
    kinds: &StructType,
    gone: &HashSet<String>,
) -> iceberg::Result<()> {
    let (file, sequence) = (fitted(&entry.data_file, kinds)?, entry.sequence_number.unwrap_or_default());
    if gone.contains(&name_of(&entry.data_file)) {
        writer.add_delete_file(file, sequence, entry.file_sequence_number)
    } else {
        let snapshot = entry.snapshot_id.unwrap_or_default();
        writer.add_existing_file(file, snapshot, sequence, entry.file_sequence_number)
    }
}

/// Files of one snapshot in the making.
pub(super) struct Stage<'a> {
    tables: &'a Tables,
    table: &'a Table,
    /// The snapshot.
    id: i64,
    memory: FileIO,
}

/// A stored manifest list.
struct List {
    uri: String,
    next_row_id: Option<u64>,
}

impl<'a> Stage<'a> {
    pub(super) fn new(tables: &'a Tables, table: &'a Table, id: i64) -> Stage<'a> {
        Stage { tables, table, id, memory: FileIO::new_with_memory() }
    }

    /// A name that nobody has used.
    async fn uri(&self, what: &str) -> Result<String> {
        let Table { catalog, row, .. } = self.table;
        let id = catalog.jobs.name(self.tables, &row.location).await?;
        Ok(format!("s3://{}/{}metadata/{what}-{}-{id}.avro", row.bucket, row.location.prefix, self.id))
    }

    async fn store(&self, uri: &str) -> Result<()> {
        let bytes = self.memory.new_input(uri)?.read().await?;
        self.memory.delete(uri).await?;
        let (bucket, key) = split(uri)?;
        self.tables.put(bucket, key, bytes).await
    }

    /// Manifests of files that come, neighbouring partitions in one: a query reads those that it needs. `sequence`: how
    /// old their rows are, if they are not new.
    async fn adding(
        &self,
        spec: &PartitionSpecRef,
        files: &[DataFile],
        sequence: Option<i64>,
    ) -> Result<Vec<ManifestFile>> {
        let mut files: Vec<&DataFile> = files.iter().collect();
        files.sort_by(|a, b| by_value(a.partition(), b.partition()));
        let mut manifests = Vec::new();
        for files in files.chunks(LISTED) {
            let add = |writer: &mut ManifestWriter| {
                files.iter().try_for_each(|file| writer.add_file((*file).clone(), sequence.unwrap_or(-1)))
            };
            manifests.push(self.manifest(spec, ManifestContentType::Data, add).await?);
        }
        Ok(manifests)
    }

    pub(super) async fn manifest(
        &self,
        spec: &PartitionSpecRef,
        content: ManifestContentType,
        fill: impl FnOnce(&mut ManifestWriter) -> iceberg::Result<()>,
    ) -> Result<ManifestFile> {
        let uri = self.uri("manifest").await?;
        let (schema, spec) = (Arc::clone(schema_for(&self.table.metadata, spec)?), spec.as_ref().clone());
        let writer = ManifestWriterBuilder::new(self.memory.new_output(&uri)?, Some(self.id), schema, spec);
        let data = content == ManifestContentType::Data;
        let mut writer = match self.table.metadata.format_version() {
            FormatVersion::V1 => writer.build_v1(),
            FormatVersion::V2 if data => writer.build_v2_data(),
            FormatVersion::V2 => writer.build_v2_deletes(),
            FormatVersion::V3 if data => writer.build_v3_data(),
            FormatVersion::V3 => writer.build_v3_deletes(),
        };
        fill(&mut writer)?;
        let manifest = writer.write_manifest_file().await?;
        self.store(&uri).await?;
        Ok(manifest)
    }

    /// Stores the manifest list; returns the snapshot that follows a table's current one.
    pub(super) async fn snapshot(
        &self,
        table: &Table,
        manifests: Vec<ManifestFile>,
        summary: Summary,
    ) -> Result<Snapshot> {
        let metadata = &table.metadata;
        let sequence = metadata.next_sequence_number();
        let manifests = self.gathered(table, manifests).await?;
        let list = self.list(table, sequence, manifests).await?;
        let builder = Snapshot::builder()
            .with_manifest_list(list.uri)
            .with_snapshot_id(self.id)
            .with_parent_snapshot_id(metadata.current_snapshot_id())
            .with_sequence_number(sequence)
            .with_summary(summary)
            .with_schema_id(metadata.current_schema_id())
            .with_timestamp_ms(self.tables.now_after(metadata));
        Ok(match list.next_row_id {
            Some(next) => {
                let first = metadata.next_row_id();
                builder.with_row_range(first, next.saturating_sub(first)).build()
            }
            None => builder.build(),
        })
    }

    async fn list(&self, table: &Table, sequence: i64, manifests: Vec<ManifestFile>) -> Result<List> {
        let uri = self.uri("snap").await?;
        let output = self.memory.new_output(&uri)?.writer().await?;
        let (metadata, parent) = (&table.metadata, table.metadata.current_snapshot_id());
        let mut writer = match metadata.format_version() {
            FormatVersion::V1 => ManifestListWriter::v1(output, self.id, parent),
            FormatVersion::V2 => ManifestListWriter::v2(output, self.id, parent, sequence),
            FormatVersion::V3 => {
                ManifestListWriter::v3(output, self.id, parent, sequence, Some(metadata.next_row_id()))
            }
        };
        writer.add_manifests(manifests.into_iter())?;
        let next_row_id = writer.next_row_id();
        writer.close().await?;
        self.store(&uri).await?;
        Ok(List { uri, next_row_id })
    }
}

/// Partitions in the order of their values, NULL first.
fn by_value(a: &Struct, b: &Struct) -> Ordering {
    let one = |pair: (Option<&Literal>, Option<&Literal>)| match pair {
        (Some(Literal::Primitive(a)), Some(Literal::Primitive(b))) => {
            a.partial_cmp(b).unwrap_or(Ordering::Equal)
        }
        (a, b) => a.is_some().cmp(&b.is_some()),
    };
    a.iter().zip(b.iter()).map(one).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}

fn rows(files: &[DataFile]) -> u64 {
    files.iter().map(DataFile::record_count).sum()
}

/// What a snapshot says of itself: what it changed, and totals. Source: Iceberg specification, "Optional Snapshot
/// Summary Fields".
fn summary(table: &Table, operation: Operation, files: Moved<'_>) -> Summary {
    let Moved { by, removed, lifted } = files;
    let added = by.added.as_slice();
    let metadata = &table.metadata;
    let mut collector = SnapshotSummaryCollector::default();
    for file in added {
        // The table's may be others by now, and the library panics at a partition that does not fit.
        collector.add_file(file, Arc::clone(&by.schema), Arc::clone(&by.spec));
    }
    let mut said = collector.build();
    let bytes = |files: &[DataFile]| files.iter().map(DataFile::file_size_in_bytes).sum::<u64>();
    let count = |files: &[DataFile]| u64::try_from(files.len()).unwrap_or(u64::MAX);
    if !removed.is_empty() {
        said.insert("deleted-data-files".into(), count(removed).to_string());
        said.insert("deleted-records".into(), rows(removed).to_string());
        said.insert("removed-files-size".into(), bytes(removed).to_string());
    }
    if !lifted.is_empty() {
        said.insert("removed-delete-files".into(), count(lifted).to_string());
    }
    let rows_of = |kind| {
        lifted.iter().filter(|file| file.content_type() == kind).map(DataFile::record_count).sum::<u64>()
    };
    let (places, values) =
        (rows_of(DataContentType::PositionDeletes), rows_of(DataContentType::EqualityDeletes));
    let before = metadata.current_snapshot().map(|snapshot| &snapshot.summary().additional_properties);
    for (total, plus, minus) in [
        ("total-data-files", count(added), count(removed)),
        ("total-records", rows(added), rows(removed)),
        ("total-files-size", bytes(added), bytes(removed) + bytes(lifted)),
        ("total-delete-files", 0, count(lifted)),
        ("total-position-deletes", 0, places),
        ("total-equality-deletes", 0, values),
    ] {
        if let Some(before) = known(before, total) {
            said.insert(total.into(), before.saturating_add(plus).saturating_sub(minus).to_string());
        }
    }
    Summary { operation, additional_properties: said }
}

/// A total of the snapshot before; 0 if there was none, `None` if it did not say.
fn known(before: Option<&HashMap<String, String>>, total: &str) -> Option<u64> {
    match before {
        None => Some(0),
        Some(said) => said.get(total)?.parse().ok(),
    }
}
