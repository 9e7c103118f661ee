//! Commits: new metadata beside the old, and one command that makes it current if nothing else did meanwhile (L1).

use std::collections::{HashMap, HashSet};
use std::io::Write;
use std::sync::Arc;

use benteng_host::{random_array, random_u64};
use benteng_identity::Action;
use benteng_meta::ids::BucketId;
use benteng_meta::{
    Change, Command, CommitRelations, Head, LakeRejection, Looked, Rejection, RelationChange, RelationKind,
    RelationRow, apply, query,
};
use benteng_objects::{Bucket, PutOptions};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use iceberg::spec::{FormatVersion, SortOrder, TableMetadata, TableMetadataBuilder, UnboundPartitionSpec};
use iceberg::{TableRequirement, TableUpdate};

use super::Tables;
use super::cache::check_size;
use super::catalog::{Catalog, Table, called, split};
use super::jobs::Jobs;
use super::names::check_name;
use super::stamp::{check_order, stamped};
use crate::{Error, Result, Viewer};

/// Bytes of metadata that are stored as they are.
const PLAIN_MAX: usize = 64 << 10;
/// The bucket of tables whose location nobody has chosen.
pub(super) const BUCKET: &str = "lake";

/// Below what URI the folders of a namespace's tables are, unless somebody chooses others. Engines that name a new
/// table's folder themselves begin with it: Trino creates no table without.
#[must_use]
pub fn namespace_location(namespace: &str) -> String {
    format!("s3://{BUCKET}/{}", folder(&apply::shown(namespace)))
}

/// A name as part of a key.
fn folder(name: &str) -> String {
    name.replace(|c: char| !c.is_ascii_alphanumeric() && c != '_', "_")
}

/// A table to be created.
#[derive(Debug)]
pub struct NewTable {
    /// Namespace, levels joined by U+001F.
    pub namespace: String,
    /// Name.
    pub name: String,
    /// Columns; their ids are dealt out anew.
    pub schema: iceberg::spec::Schema,
    /// Partitions.
    pub partitions: Option<UnboundPartitionSpec>,
    /// Order of rows in files.
    pub sort: Option<SortOrder>,
    /// Properties.
    pub properties: HashMap<String, String>,
    /// URI of its own folder; `None`: the site chooses one.
    pub location: Option<String>,
    /// 2, unless the client asks for another one.
    pub format: FormatVersion,
}

/// Changes of one table, as the Iceberg REST specification has them.
#[derive(Debug)]
pub struct TableChange {
    /// Namespace, levels joined by U+001F.
    pub namespace: String,
    /// Name.
    pub name: String,
    /// What must hold of the table as it is.
    pub requirements: Vec<TableRequirement>,
    /// What becomes of it.
    pub updates: Vec<TableUpdate>,
}

impl Tables {
    /// Creates a table without rows.
    ///
    /// Errors: `Denied`; `Catalog(NoSuchNamespace | RelationExists | InvalidName | LocationTaken)`; `Iceberg` if
    /// partitions or order do not fit the columns.
    pub async fn create_table(&self, viewer: &Viewer, new: NewTable) -> Result<Table> {
        let draft = self.draft(&self.catalog(viewer).await?, new).await?;
        let change = self.succeed(&draft, &draft.metadata, "create").await?;
        self.commit_relations(viewer, vec![change], Vec::new(), &draft.catalog.jobs).await?;
        self.catalog(viewer).await?.table(&draft.namespace, &draft.name).await
    }

    /// A table that is not there yet: its version is 0. Files may be written for it; its first commit creates it.
    ///
    /// Errors: as [`Tables::create_table`].
    pub(crate) async fn draft(&self, catalog: &Catalog, new: NewTable) -> Result<Table> {
        let viewer = &catalog.viewer;
        self.may_create(catalog, &new.namespace).await?;
        catalog.is_free(&new.namespace, &new.name)?;
        let home = self.home(viewer, new.location.as_deref(), (&new.namespace, &new.name)).await?;
        no_other_place(&new.properties)?;
        let partitions = new.partitions.unwrap_or_else(|| UnboundPartitionSpec::builder().build());
        let sort = new.sort.unwrap_or_else(SortOrder::unsorted_order);
        let metadata =
            TableMetadataBuilder::new(new.schema, partitions, sort, home.uri(), new.format, new.properties)?;
        let metadata = Arc::new(stamped(metadata, None, self.now())?.build()?.metadata);
        let row = self.unborn(viewer, RelationKind::Table, home);
        let (catalog, namespace, name) = (catalog.clone(), new.namespace, new.name);
        Ok(Table { catalog, namespace, name, row, metadata, own: false, holds: Arc::default() })
    }

    /// A folder of its own in the lake's bucket.
    pub(super) async fn new_home(&self, namespace: &str, name: &str) -> Result<Home> {
        let bucket = self.bucket(BUCKET).await?;
        let id = uuid::Builder::from_random_bytes(random_array(&*self.0.host.random)).into_uuid().simple();
        let prefix = format!("{}/{}-{id}/", folder(&apply::shown(namespace)), folder(name));
        Ok(Home { id: bucket.id, name: bucket.name, prefix })
    }

    /// The bucket of this name. The lake's own comes to be when it is needed first, and nobody owns it.
    pub(super) async fn bucket(&self, name: &str) -> Result<Bucket> {
        let objects = &self.0.objects;
        match objects.bucket(name).await {
            Err(benteng_objects::Error::Rejected(Rejection::NoSuchBucket)) if name == BUCKET => {}
            bucket => return Ok(bucket?),
        }
        match objects.create_bucket(BUCKET, "").await {
            Err(benteng_objects::Error::Rejected(Rejection::BucketTaken { .. })) => {
                Ok(objects.bucket(BUCKET).await?)
            }
            created => Ok(created?),
        }
    }

    /// The epoch of a table's location, to be held against the state at commit (L2).
    pub(crate) fn look(&self, table: &Table) -> Result<Looked> {
        let location = table.row.location.clone();
        let found = query::location_of(table.catalog.snapshot.rows(), location.bucket, &location.prefix)?;
        let missing = || LakeRejection::NoSuchRelation(table.called());
        let (_, row) = found.ok_or_else(missing)?;
        Ok(Looked { location, epoch: row.epoch })
    }

    /// Writes the next metadata of a table; returns the change that makes it current.
    pub(crate) async fn succeed(
        &self,
        table: &Table,
        metadata: &TableMetadata,
        what: &str,
    ) -> Result<RelationChange> {
        let json = serde_json::to_vec(metadata).map_err(|e| Error::BadMetadata(e.to_string()))?;
        // What could not be read again could not be mended either.
        check_size(&json)?;
        let key = self.write_metadata(&table.catalog.jobs, &table.row, json).await?;
        if table.row.version > 0 {
            let before = table.catalog.stored(&table.row).await?;
            table.catalog.jobs.outgrow(outgrown(table, &before, metadata));
        }
        let head = Head { metadata: key, snapshot: metadata.current_snapshot_id(), what: what.to_owned() };
        Ok(advanced((&table.namespace, &table.name), &table.row, head))
    }

    /// Renames a table or moves it to another namespace. Errors: as [`Tables::drop_table`], and `RelationExists`.
    pub async fn rename(&self, viewer: &Viewer, from: (&str, &str), to: (&str, &str)) -> Result<()> {
        let catalog = self.catalog(viewer).await?;
        let row = catalog.relation(from.0, from.1)?;
        let row = row.ok_or_else(|| LakeRejection::NoSuchRelation(called(from.0, from.1)))?;
        catalog.may(Action::ManageTable, from.0, from.1, &row)?;
        self.may_create(&catalog, to.0).await?;
        check_name(to.1)?;
        let change = Change::Rename { id: row.id, namespace: to.0.to_owned(), name: to.1.to_owned() };
        let (namespace, name) = (from.0.to_owned(), from.1.to_owned());
        let changes = vec![RelationChange { namespace, name, change }];
        self.commit_relations(viewer, changes, Vec::new(), &Jobs::default()).await
    }

    /// Drops a table or view. Its files go when nothing holds them.
    ///
    /// Errors: `Denied`, `Catalog(NoSuchRelation)`.
    pub async fn drop_table(&self, viewer: &Viewer, namespace: &str, name: &str) -> Result<()> {
        let catalog = self.catalog(viewer).await?;
        let row = catalog.relation(namespace, name)?;
        let row = row.ok_or_else(|| LakeRejection::NoSuchRelation(called(namespace, name)))?;
        catalog.may(Action::ManageTable, namespace, name, &row)?;
        let change = Change::Drop { id: row.id };
        let changes = vec![RelationChange { namespace: namespace.to_owned(), name: name.to_owned(), change }];
        self.commit_relations(viewer, changes, Vec::new(), &Jobs::default()).await
    }

    /// Makes changes of relations so, all or none. `jobs`: those that wrote what the changes name.
    pub(crate) async fn commit_relations(
        &self,
        viewer: &Viewer,
        changes: Vec<RelationChange>,
        looked: Vec<Looked>,
        jobs: &Jobs,
    ) -> Result<()> {
        let (by, named) = (viewer.0.name.clone(), jobs.named());
        let commit = CommitRelations { by, changes, looked, jobs: named.clone() };
        let done = self.propose(Command::CommitRelations(Box::new(commit))).await;
        let outgrown = jobs.take_outgrown();
        match &done {
            Ok(()) => {
                jobs.ended(&named);
                self.0.live.leave(outgrown);
            }
            // Its metadata files are named by nobody; a later one may name the rest.
            Err(_) => jobs.leave(),
        }
        done
    }

    pub(crate) async fn propose(&self, command: Command) -> Result<()> {
        self.0.group.propose(command, None).await?;
        Ok(())
    }

    /// Stores a metadata file; returns its key. Source: Iceberg specification, "File System Operations": any new name
    /// will do.
    pub(super) async fn write_metadata(
        &self,
        jobs: &Jobs,
        of: &RelationRow,
        json: Vec<u8>,
    ) -> Result<String> {
        let id = jobs.name(self, &of.location).await?;
        // Each commit writes all of a table's states anew: thousands of them would fill disks.
        let (bytes, packed) = match json.len() > PLAIN_MAX {
            true => (gzip(&json).map_err(|e| Error::BadMetadata(e.to_string()))?, "gz."),
            false => (json, ""),
        };
        let key = format!("{}metadata/{:05}-{id}.{packed}metadata.json", of.location.prefix, of.version);
        self.put(&of.bucket, &key, bytes.into()).await?;
        Ok(key)
    }

    /// Stores a file of the lake.
    pub(crate) async fn put(&self, bucket: &str, key: &str, bytes: Bytes) -> Result<()> {
        let bucket: Bucket = self.0.objects.bucket(bucket).await?;
        let options = PutOptions { length: u64::try_from(bytes.len()).ok(), ..PutOptions::default() };
        let body = Box::pin(futures::stream::iter([Ok(bytes)]));
        self.0.objects.put(&bucket, key, options, body).await?;
        Ok(())
    }

    /// An id for an Iceberg snapshot: positive, and another one each time.
    pub(crate) fn snapshot_id(&self) -> i64 {
        i64::try_from(random_u64(&*self.0.host.random) >> 1).unwrap_or(1).max(1)
    }
}

/// Packed as other engines read it by its name. Source: Apache Iceberg, `TableMetadataParser.Codec`.
fn gzip(json: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut writer = GzEncoder::new(Vec::with_capacity(json.len() / 8), Compression::fast());
    writer.write_all(json)?;
    writer.finish()
}

/// Metadata files that a table named until now: each holds all of its snapshots, so thousands of them fill disks.
/// Source: Apache Iceberg, table property `write.metadata.previous-versions-max`.
fn outgrown(table: &Table, before: &TableMetadata, next: &TableMetadata) -> Vec<(BucketId, String)> {
    let named: HashSet<&str> = next.metadata_log().iter().map(|old| old.metadata_file.as_str()).collect();
    let gone = before.metadata_log().iter().map(|old| old.metadata_file.as_str());
    let gone = gone.filter(|uri| !named.contains(uri)).filter_map(|uri| split(uri).ok());
    let own = gone.filter(|(bucket, key)| table.is_own(bucket, key));
    own.map(|(_, key)| (table.row.location.bucket, key.to_owned())).collect()
}

/// The change that makes `head` the state of a relation, or creates it.
pub(super) fn advanced((namespace, name): (&str, &str), row: &RelationRow, head: Head) -> RelationChange {
    let RelationRow { id, kind, version, .. } = *row;
    let change = if version == 0 {
        let (bucket, location) = (row.bucket.clone(), row.location.clone());
        Change::Create { id, kind, bucket, location, head }
    } else {
        Change::Commit { id, version, head }
    };
    RelationChange { namespace: namespace.to_owned(), name: name.to_owned(), change }
}

/// Where the files of a new table are to be.
pub(super) struct Home {
    pub(super) id: BucketId,
    pub(super) name: String,
    pub(super) prefix: String,
}

impl Home {
    /// Without the last slash, as other engines write it.
    pub(super) fn uri(&self) -> String {
        format!("s3://{}/{}", self.name, self.prefix.trim_end_matches('/'))
    }
}

/// Metadata after the updates. Errors: `Iceberg`; `BadMetadata` for what would leave the table's location (L3).
pub(crate) fn updated(table: &Table, updates: Vec<TableUpdate>) -> Result<TableMetadata> {
    let before = (table.row.version > 0 && !table.own).then(|| table.metadata_location());
    let mut builder = TableMetadata::clone(&table.metadata).into_builder(before);
    // A snapshot brings its time.
    if !updates.iter().any(|update| matches!(update, TableUpdate::AddSnapshot { .. })) {
        builder = stamped(builder, Some(&table.metadata), table.catalog.tables.now_after(&table.metadata))?;
    }
    for update in updates {
        if let TableUpdate::SetProperties { updates } = &update {
            no_other_place(updates)?;
        }
        builder = update.apply(builder)?;
    }
    let metadata = builder.build()?.metadata;
    check_order(&table.metadata, &metadata)?;
    if metadata.location().trim_end_matches('/') != table.metadata.location().trim_end_matches('/') {
        let what = format!("another location for table {}", table.called());
        return Err(Error::NotSupported { what, instead: "create a table there, and copy the rows" });
    }
    Ok(metadata)
}

/// Files of a table lie in its own location (L3).
fn no_other_place(properties: &HashMap<String, String>) -> Result<()> {
    for name in
        ["write.data.path", "write.metadata.path", "write.object-storage.path", "write.folder-storage.path"]
    {
        if properties.contains_key(name) {
            let what = format!("property {name}");
            return Err(Error::NotSupported { what, instead: "files of a table lie in its own location" });
        }
    }
    Ok(())
}

/// Adding rows is one thing, changing what the table is another.
pub(super) fn needed(updates: &[TableUpdate]) -> Action {
    let writes = |update: &TableUpdate| {
        matches!(
            update,
            TableUpdate::AddSnapshot { .. }
                | TableUpdate::SetSnapshotRef { .. }
                | TableUpdate::SetStatistics { .. }
                | TableUpdate::SetPartitionStatistics { .. }
        )
    };
    if updates.iter().all(writes) { Action::WriteTable } else { Action::ManageTable }
}
