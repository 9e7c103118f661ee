//! Clones: a table over the files of another one, of which none is copied. What it writes lies in a location of its
//! own. What it was made from stays for as long as it names it: the source may be packed, expire, and be dropped.

use std::collections::HashSet;
use std::sync::Arc;

use benteng_meta::ids::{Oid, RelationId, SiteTime};
use benteng_meta::{HoldRow, LakeRejection, Location, Looked, RelationKind, RelationRow, query};
use iceberg::spec::TableMetadata;
use serde_json::{Value, json};

use super::Tables;
use super::catalog::{Catalog, Table, split};
use super::commit::BUCKET;
use super::named_files::{is_there, visit};
use crate::{Error, Result};

impl Tables {
    /// Begins a clone of a table as it was at `snapshot`, as its transaction sees it.
    ///
    /// Errors: `Denied`; `Catalog(RelationExists | NoSuchNamespace)`; `NotSupported` for a table that the transaction has
    /// changed itself; `Conflict`: files of an earlier state are marked; `BadArgument`: its rows do not fit the
    /// columns of today.
    pub(crate) async fn clone_table(
        &self,
        source: &Table,
        snapshot: Option<i64>,
        (namespace, name): (&str, &str),
    ) -> Result<()> {
        let catalog = &source.catalog;
        if source.own {
            let what = format!("a clone of {}, which this transaction has changed,", source.called());
            return Err(Error::NotSupported { what, instead: "COMMIT first" });
        }
        self.may_create(catalog, namespace).await?;
        catalog.is_free(namespace, name)?;
        let mut home = self.new_home(namespace, name).await?;
        if source.row.bucket != BUCKET {
            // Files of one table lie in one bucket.
            let uri = format!("s3://{}/{}", source.row.bucket, home.prefix);
            home = self.asked_home(&catalog.viewer, &uri).await?;
        }
        let id = uuid::Uuid::from_bytes(benteng_host::random_array(&*self.0.host.random));
        let metadata =
            alone(&source.metadata, snapshot, (&home.uri(), id, self.now_after(&source.metadata)))?;
        let mut holds = source.holds.as_ref().clone();
        holds.push(source.row.location.clone());
        let row = self.unborn(&catalog.viewer, RelationKind::Table, home);
        let (catalog, metadata) = (catalog.clone(), Arc::new(metadata));
        let (namespace, name) = (namespace.to_owned(), name.to_owned());
        let clone = Table { catalog, namespace, name, row, metadata, own: false, holds: holds.into() };
        // Its expiry may have marked them already, and then no epoch moves before they go (L2).
        if snapshot != source.metadata.current_snapshot_id() {
            clone.has_its_files().await?;
            super::fit::check(source, &clone.metadata, &[]).await?;
        }
        let what = format!("clone {}", source.called());
        clone.catalog.work.keep(&clone, TableMetadata::clone(&clone.metadata), &what, None);
        Ok(())
    }
}

/// One state of a table as the whole history of another one.
fn alone(
    metadata: &TableMetadata,
    snapshot: Option<i64>,
    (location, id, now): (&str, uuid::Uuid, i64),
) -> Result<TableMetadata> {
    let bad = |e: serde_json::Error| Error::BadMetadata(e.to_string());
    let mut json = serde_json::to_value(metadata).map_err(bad)?;
    let is_it = |value: &Value| value.get("snapshot-id").and_then(Value::as_i64) == snapshot;
    let mut snapshots = json.get_mut("snapshots").map(Value::take).unwrap_or_default();
    let mut snapshots = snapshots.as_array_mut().map(std::mem::take).unwrap_or_default();
    snapshots.retain(|one| snapshot.is_some() && is_it(one));
    for one in snapshots.iter_mut().filter_map(Value::as_object_mut) {
        one.remove("parent-snapshot-id");
    }
    let at = snapshots.first().and_then(|one| one.get("timestamp-ms")).cloned();
    let mut log = Vec::new();
    let mut references = json!({});
    if let (Some(snapshot), Some(at)) = (snapshot, at) {
        log.push(json!({ "snapshot-id": snapshot, "timestamp-ms": at }));
        references = json!({ "main": { "snapshot-id": snapshot, "type": "branch" } });
    }
    for (name, value) in [
        ("table-uuid", json!(id)),
        ("location", json!(location)),
        ("last-updated-ms", json!(now)),
        ("current-snapshot-id", json!(snapshot)),
        ("snapshots", json!(snapshots)),
        ("snapshot-log", json!(log)),
        ("refs", references),
        ("metadata-log", json!([])),
        ("statistics", json!([])),
        ("partition-statistics", json!([])),
    ] {
        json[name] = value;
    }
    serde_json::from_value(json).map_err(bad)
}

impl Catalog {
    /// Where else than in its own location a relation may name files.
    pub(super) fn holds(&self, relation: RelationId) -> Result<Arc<Vec<Location>>> {
        let row = query::hold(self.snapshot.rows(), relation)?;
        Ok(row.map_or_else(Arc::default, |row| row.locations.into()))
    }

    /// Whether a table is a clone that names this object of another one. Whoever may read the table may read it then.
    ///
    /// Errors: as [`Catalog::table`].
    pub async fn is_held(&self, namespace: &str, name: &str, (bucket, key): (&str, &str)) -> Result<bool> {
        let table = self.table(namespace, name).await?;
        Ok(bucket == table.row.bucket && table.held().await?.contains(key))
    }
}

impl Table {
    /// Whether a file lies where the table's own files do.
    pub(super) fn is_own(&self, bucket: &str, key: &str) -> bool {
        bucket == self.row.bucket && key.starts_with(&self.row.location.prefix)
    }

    /// Whether a file lies where the table may name some.
    pub(super) fn may_lie(&self, bucket: &str, key: &str) -> bool {
        let held = || self.holds.iter().any(|place| key.starts_with(&place.prefix));
        self.is_own(bucket, key) || bucket == self.row.bucket && held()
    }

    /// Keys of others' files that it names, in any of its states. Nobody adds to them: what lies beside them is not its.
    pub(super) async fn held(&self) -> Result<Arc<HashSet<String>>> {
        if self.holds.is_empty() {
            return Ok(Arc::default());
        }
        let cache = &self.catalog.tables.0.cache;
        let file = match self.own || self.row.version == 0 {
            true => None,
            false => Some(self.catalog.file(&self.row.bucket, &self.row.metadata)?),
        };
        if let Some(names) = file.as_ref().and_then(|file| cache.held(file)) {
            return Ok(names);
        }
        let mut names = HashSet::new();
        visit(self, |_| true, &mut |uri| {
            let (bucket, key) = split(uri)?;
            // Earlier versions have let a manifest name any file.
            if !self.is_own(bucket, key) && self.may_lie(bucket, key) {
                names.insert(key.to_owned());
            }
            Ok(())
        })
        .await?;
        let names = Arc::new(names);
        file.iter().for_each(|file| cache.keep_held(file, &names));
        Ok(names)
    }

    /// The epochs of the locations that a new clone holds (L2). `again`: its files may have gone since they were looked
    /// at.
    ///
    /// Errors: `Conflict`: one has.
    pub(super) async fn held_as_seen(&self, again: bool) -> Result<Vec<Looked>> {
        let rows = self.catalog.snapshot.rows();
        if again && !self.holds.is_empty() {
            self.has_its_files().await?;
        }
        let mut looked = Vec::new();
        for location in self.holds.iter() {
            let found = query::location_of(rows, location.bucket, &location.prefix)?;
            let (location, row) = found
                .filter(|(place, _)| place == location)
                .ok_or_else(|| LakeRejection::InvalidLocation(location.prefix.clone()))?;
            looked.push(Looked { location, epoch: row.epoch });
        }
        Ok(looked)
    }

    /// Whether all that it names is there, and not marked. Errors: `Conflict`.
    async fn has_its_files(&self) -> Result<()> {
        let there = Box::pin(visit(self, |_| true, &mut |uri| is_there(self, uri))).await;
        there.map_err(|e| Error::Conflict { table: self.called(), why: e.to_string() })
    }

    /// A clone that was dropped, whose files are still there.
    pub(super) async fn dropped(
        catalog: &Catalog,
        id: RelationId,
        location: Location,
        hold: HoldRow,
    ) -> Result<Option<Table>> {
        let Some((bucket, metadata)) = hold.ended else { return Ok(None) };
        let file = catalog.file(&bucket, &metadata)?;
        let read = catalog.tables.0.cache.metadata(&file).await?;
        let row = RelationRow {
            id,
            oid: Oid::default(),
            kind: RelationKind::Table,
            owner: String::new(),
            created: SiteTime::default(),
            bucket,
            location,
            metadata,
            version: 1,
        };
        let (catalog, name) = (catalog.clone(), row.location.prefix.clone());
        let holds = hold.locations.into();
        Ok(Some(Table { catalog, namespace: String::new(), name, row, metadata: read, own: false, holds }))
    }
}
