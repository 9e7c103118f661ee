//! Names to tables, as one statement sees them: everything of one state (L5), nothing that its user may not read.

use std::sync::Arc;

use benteng_consensus::Group;
use benteng_host::Host;
use benteng_identity::{Action, Grant, Resource, authorize, grant};
use benteng_meta::{
    LakeRejection, Location, NamespaceRow, RelationKind, RelationRow, UserRow, apply, key, query,
};
use benteng_objects::{File, Objects, Snapshot};
use futures::future::BoxFuture;
use iceberg::spec::{ManifestContentType, ManifestEntry, ManifestFile, TableMetadata};

use super::cache::Cache;
use super::decoded::Chunks;
use super::jobs::{Jobs, Live};
use super::room::ListRoom;
use super::turns::Turns;
use super::work::{Own, Work};
use crate::{Error, Result, Viewer};

/// The schema that everybody may create tables in.
pub(crate) const PUBLIC: &str = "public";
/// The schema of the site's own tables.
pub(crate) const SYSTEM: &str = "system";
/// Namespaces that one look takes.
const NAMESPACES_MAX: usize = 10_000;

/// The tables of the site. Cheap to clone.
#[derive(Clone)]
pub struct Tables(pub(crate) Arc<Inner>);

pub(crate) struct Inner {
    pub(crate) host: Host,
    pub(crate) objects: Objects,
    pub(crate) group: Group,
    /// Bytes of memory for all queries together.
    memory: u64,
    pub(crate) cache: Cache,
    pub(crate) chunks: Chunks,
    pub(crate) turns: Turns,
    /// Writes of this process that nothing names yet.
    pub(crate) live: Arc<Live>,
}

impl std::fmt::Debug for Tables {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Tables")
    }
}

impl Tables {
    /// Over the object layer and the site's state; `memory`: bytes for all queries; `cache`: for metadata, manifests and
    /// footers; `chunks`: for decoded column chunks.
    pub(crate) fn new(
        host: &Host,
        objects: Objects,
        group: Group,
        memory: u64,
        cache: u64,
        chunks: usize,
    ) -> Tables {
        let (host, cache, chunks) = (host.clone(), Cache::new(cache), Chunks::new(chunks));
        Tables(Arc::new(Inner {
            host,
            objects,
            group,
            memory,
            cache,
            chunks,
            turns: Turns::default(),
            live: Arc::default(),
        }))
    }

    /// The catalogue at or after everything that was acknowledged before the call (I2).
    ///
    /// Errors: `Objects(Unavailable)` without a quorum.
    pub async fn catalog(&self, viewer: &Viewer) -> Result<Catalog> {
        let snapshot = self.0.objects.snapshot().await?;
        let (work, jobs) = (Work::default(), Jobs::default());
        Ok(Catalog { tables: self.clone(), snapshot, viewer: viewer.clone(), work, jobs })
    }
}

/// The catalogue as one statement and one user see it. Cheap to clone; hold it no longer than the statement.
#[derive(Clone, Debug)]
pub struct Catalog {
    pub(crate) tables: Tables,
    pub(crate) snapshot: Snapshot,
    pub(crate) viewer: Viewer,
    /// What its transaction has done: it sees that, nobody else does.
    pub(crate) work: Work,
    /// Names for the files that it writes.
    pub(crate) jobs: Jobs,
}

impl Catalog {
    /// A namespace; levels joined by U+001F.
    pub fn namespace(&self, name: &str) -> Result<Option<NamespaceRow>> {
        match self.work.space(name) {
            Some(own) => Ok(own),
            None => Ok(query::namespace(self.snapshot.rows(), name)?),
        }
    }

    /// Whether there is such a user, who may do this whoever the owner is.
    pub(crate) fn may_on_all(&self, user: &str, action: Action) -> Result<bool> {
        let user: Option<UserRow> = query::get(self.snapshot.rows(), &key::user(user))?;
        Ok(user.is_some_and(|user| user.roles.iter().any(|role| grant(*role, action) == Grant::All)))
    }

    /// All namespaces by name.
    pub fn namespaces(&self) -> Result<Vec<(String, NamespaceRow)>> {
        let mut all = query::namespaces(self.snapshot.rows(), "", None, NAMESPACES_MAX)?;
        for (name, own) in self.work.spaces() {
            all.retain(|(other, _)| *other != name);
            all.extend(own.map(|row| (name, row)));
        }
        Ok(all)
    }

    /// Tables and views of a namespace that the user may read, by name, after `after`, at most `limit` looked at.
    pub fn relations(
        &self,
        namespace: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<(String, RelationRow)>> {
        let mut rows = query::relations(self.snapshot.rows(), namespace, after, limit)?;
        rows.retain(|(name, row)| self.may(Action::ReadTable, namespace, name, row).is_ok());
        for (name, own) in self.work.within(namespace) {
            rows.retain(|(other, _)| *other != name);
            if let Own::There(changed) = own
                && after.is_none_or(|after| *name > *after)
            {
                rows.push((name, changed.row));
            }
        }
        Ok(rows)
    }

    /// A table or view that the user may read; to others it does not exist.
    pub fn relation(&self, namespace: &str, name: &str) -> Result<Option<RelationRow>> {
        match self.work.own(namespace, name) {
            Some(Own::Gone) => return Ok(None),
            Some(Own::There(changed)) => return Ok(Some(changed.row)),
            None => {}
        }
        let row = query::relation(self.snapshot.rows(), namespace, name)?;
        Ok(row.filter(|row| self.may(Action::ReadTable, namespace, name, row).is_ok()))
    }

    /// A table with its metadata. Errors: `Catalog(NoSuchRelation)`, `BadMetadata`.
    pub fn table<'a>(&'a self, namespace: &'a str, name: &'a str) -> BoxFuture<'a, Result<Table>> {
        Box::pin(async move {
            let row = self.relation(namespace, name)?.filter(|row| row.kind == RelationKind::Table);
            let row = row.ok_or_else(|| LakeRejection::NoSuchRelation(called(namespace, name)))?;
            let (own, holds) = match self.work.own(namespace, name) {
                Some(Own::There(changed)) if row.version == 0 => (changed.metadata, changed.holds),
                Some(Own::There(changed)) => (changed.metadata, self.holds(row.id)?),
                _ => (None, self.holds(row.id)?),
            };
            let (namespace, name, of_ours) = (namespace.to_owned(), name.to_owned(), own.is_some());
            let metadata = match own {
                Some(metadata) => metadata,
                None => self.stored(&row).await?,
            };
            Ok(Table { catalog: self.clone(), namespace, name, row, metadata, own: of_ours, holds })
        })
    }

    /// The metadata of a table as its last commit left it.
    pub(super) async fn stored(&self, row: &RelationRow) -> Result<Arc<TableMetadata>> {
        let file = self.snapshot.file(&self.snapshot.bucket(&row.bucket)?, &row.metadata)?;
        self.tables.0.cache.metadata(&file).await
    }

    /// An object that the lake's metadata names.
    pub(super) fn file(&self, bucket: &str, key: &str) -> Result<File> {
        let read = |snapshot: &Snapshot| Ok(snapshot.file(&snapshot.bucket(bucket)?, key)?);
        match (read(&self.snapshot), self.work.files()) {
            // Written by the transaction itself, later than its state is from.
            (Err(_), Some(newer)) => read(&newer),
            (found, _) => found,
        }
    }

    /// Whether the user may do `action` with a table.
    pub(crate) fn may(&self, action: Action, namespace: &str, name: &str, row: &RelationRow) -> Result<()> {
        let schema = apply::shown(namespace);
        let on = Resource::Table { schema: &schema, name, owner: &row.owner };
        Ok(authorize(&self.viewer.0, action, on)?)
    }
}

/// Bucket and key of an `s3://` URI; other engines write `s3a` and `s3n` for the same.
pub(crate) fn split(uri: &str) -> Result<(&str, &str)> {
    let rest = ["s3://", "s3a://", "s3n://"].into_iter().find_map(|scheme| uri.strip_prefix(scheme));
    let parts = rest
        .and_then(|rest| rest.split_once('/'))
        .filter(|(bucket, key)| !bucket.is_empty() && !key.is_empty());
    parts.ok_or_else(|| {
        Error::BadMetadata(format!("{uri:?} is no file of this site: s3://bucket/key is wanted"))
    })
}

/// A table's name as people read it.
pub(crate) fn called(namespace: &str, name: &str) -> String {
    format!("{}.{name}", apply::shown(namespace))
}

/// A table as one statement sees it.
#[derive(Clone, Debug)]
pub struct Table {
    pub(crate) catalog: Catalog,
    /// Its namespace, levels joined by U+001F.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// Its row in the site's state.
    pub row: RelationRow,
    /// Its Iceberg metadata.
    pub metadata: Arc<TableMetadata>,
    /// Whether the metadata is its transaction's, and not stored yet.
    pub(crate) own: bool,
    /// Locations of others in which a clone names files.
    pub(super) holds: Arc<Vec<Location>>,
}

impl Table {
    /// Its name with its schema, for people.
    pub fn called(&self) -> String {
        called(&self.namespace, &self.name)
    }

    /// URI of its current metadata file.
    pub fn metadata_location(&self) -> String {
        format!("s3://{}/{}", self.row.bucket, self.row.metadata)
    }

    /// The object that a URI in the table's metadata names. Whoever may write metadata must not read others' objects
    /// by it: it lies in the table's own location, or where a clone was made from (L3).
    ///
    /// Errors: `BadMetadata`: it lies elsewhere; `Objects(Rejected(NoSuchKey))`.
    pub(crate) fn file(&self, uri: &str) -> Result<File> {
        let (bucket, key) = split(uri)?;
        if !self.may_lie(bucket, key) {
            let why = format!("table {} names {uri}, which is not in its own location", self.called());
            return Err(Error::BadMetadata(why));
        }
        self.catalog.file(bucket, key)
    }

    /// The manifests of a snapshot; none of a table without one. Errors: `BadMetadata` if there is no such snapshot.
    pub(crate) async fn manifests(&self, snapshot: Option<i64>) -> Result<Arc<Vec<ManifestFile>>> {
        let Some(id) = snapshot else { return Ok(Arc::default()) };
        let missing = || Error::BadMetadata(format!("table {} has no snapshot {id}", self.called()));
        let snapshot = self.metadata.snapshot_by_id(id).ok_or_else(missing)?;
        let file = self.file(snapshot.manifest_list())?;
        self.catalog.tables.0.cache.list(&file, self.metadata.format_version()).await
    }

    /// The living entries of a manifest.
    pub(crate) async fn entries(&self, manifest: &ManifestFile) -> Result<Arc<Vec<ManifestEntry>>> {
        self.entries_within(manifest, &self.room()).await
    }

    /// Room for who holds the entries of many manifests at once.
    pub(crate) fn room(&self) -> ListRoom {
        ListRoom::new(self.catalog.tables.0.memory)
    }

    /// As [`Table::entries`]. Errors: `NotSupported`: there is no room for them.
    pub(crate) async fn entries_within(
        &self,
        manifest: &ManifestFile,
        room: &ListRoom,
    ) -> Result<Arc<Vec<ManifestEntry>>> {
        let file = self.file(&manifest.manifest_path)?;
        self.catalog.tables.0.cache.manifest(&file, manifest, room).await
    }
}

/// Whether a manifest lists data files rather than deletes.
pub(crate) fn is_data(manifest: &ManifestFile) -> bool {
    manifest.content == ManifestContentType::Data
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uris_of_this_site_are_buckets_and_keys() {
        for uri in ["s3://lake/a/b", "s3a://lake/a/b", "s3n://lake/a/b"] {
            assert_eq!(split(uri).expect("an object"), ("lake", "a/b"));
        }
        for uri in ["file:///etc/passwd", "https://host/x", "s3://lake", "s3:///x", "s3://lake/", "lake/a"] {
            assert!(matches!(split(uri), Err(Error::BadMetadata(_))), "{uri}");
        }
    }
}
