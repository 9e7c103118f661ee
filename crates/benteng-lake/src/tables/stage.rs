//! Tables that other engines create: first their files, then the commit that makes them a table (I3). Where those
//! files may lie (L3).

use std::sync::Arc;

use benteng_host::random_array;
use benteng_identity::{Action, Resource, authorize};
use benteng_meta::ids::{Oid, RelationId};
use benteng_meta::{
    Change, LakeRejection, Location, Looked, RelationChange, RelationKind, RelationRow, query,
};
use iceberg::TableUpdate;
use iceberg::spec::{FormatVersion, SortOrder, TableMetadata};
use serde_json::{Value, json};

use super::Tables;
use super::catalog::{Catalog, Table, called, split};
use super::commit::{BUCKET, Home, NewTable, TableChange};
use super::names::check_name;
use super::work::Own;
use crate::{Error, Result, Viewer};

impl Tables {
    /// A table that is not there yet: its metadata, and a place for its files. Nothing is stored.
    ///
    /// Errors: as [`Tables::create_table`]; `Denied` for a place that the user may not write to.
    pub async fn stage(&self, viewer: &Viewer, new: NewTable) -> Result<Table> {
        self.draft(&self.catalog(viewer).await?, new).await
    }

    /// Creates a staged table. Returns it as it is then.
    ///
    /// Errors: `Catalog(RelationExists | NoSuchNamespace | LocationTaken)`: nothing was created.
    pub async fn create_staged(&self, viewer: &Viewer, staged: &Table) -> Result<Table> {
        let change = self.succeed(staged, &staged.metadata, "create").await?;
        let created = staged.after(&change, Arc::clone(&staged.metadata));
        let looked = staged.place_as_seen()?.into_iter().collect();
        self.commit_relations(viewer, vec![change], looked, &staged.catalog.jobs).await?;
        Ok(created)
    }

    /// A table that a commit is to create: it begins with what the commit says first.
    pub(super) async fn born(&self, catalog: &Catalog, change: &TableChange) -> Result<Table> {
        let (viewer, namespace, name) = (&catalog.viewer, &change.namespace, &change.name);
        self.may_create(catalog, namespace).await?;
        catalog.is_free(namespace, name)?;
        let asked = change.updates.iter().rev().find_map(|update| match update {
            TableUpdate::SetLocation { location } => Some(location.as_str()),
            _ => None,
        });
        let home = self.home(viewer, asked, (namespace, name)).await?;
        let metadata = Arc::new(beginning(&change.updates, &home.uri())?);
        let row = self.unborn(viewer, RelationKind::Table, home);
        let (namespace, name) = (namespace.clone(), name.clone());
        let (catalog, holds) = (catalog.clone(), Arc::default());
        Ok(Table { catalog, namespace, name, row, metadata, own: false, holds })
    }

    /// Where the files of a new relation go: where the user wants them and may write, or else where the site does.
    pub(super) async fn home(
        &self,
        viewer: &Viewer,
        asked: Option<&str>,
        name: (&str, &str),
    ) -> Result<Home> {
        match asked {
            Some(uri) => self.asked_home(viewer, uri).await,
            None => self.new_home(name.0, name.1).await,
        }
    }

    /// A folder that the user chose. Whoever owns a table reads all of its folder: so it is in a bucket that the user may
    /// write to, or of the site's making and no table's, dropped or not.
    pub(super) async fn asked_home(&self, viewer: &Viewer, uri: &str) -> Result<Home> {
        let folder = format!("{}/", uri.trim_end_matches('/'));
        let (bucket, key) = split(&folder)?;
        let bucket = self.bucket(bucket).await?;
        let on = Resource::Bucket { name: &bucket.name, owner: &bucket.owner };
        if let Err(denied) = authorize(&viewer.0, Action::PutObject, on) {
            // Not the transaction's state: that may be older than the table.
            let now = self.0.objects.snapshot().await?;
            let taken = query::location_of(now.rows(), bucket.id, key)?.is_some();
            if taken || bucket.name != BUCKET || !is_of_our_making(key) {
                return Err(denied.into());
            }
        }
        Ok(Home { id: bucket.id, name: bucket.name, prefix: key.to_owned() })
    }

    /// The row of a relation that is not there yet: its version is 0.
    pub(super) fn unborn(&self, viewer: &Viewer, kind: RelationKind, home: Home) -> RelationRow {
        RelationRow {
            id: RelationId::from_random(random_array(&*self.0.host.random)),
            oid: Oid::default(),
            kind,
            owner: viewer.0.name.clone(),
            created: self.0.group.site_time(),
            bucket: home.name,
            location: Location { bucket: home.id, prefix: home.prefix },
            metadata: String::new(),
            version: 0,
        }
    }
}

impl Catalog {
    /// Whether a relation may get this name. Errors: `Catalog(RelationExists)`, whoever may see it; `BadArgument`.
    pub(crate) fn is_free(&self, namespace: &str, name: &str) -> Result<()> {
        check_name(name)?;
        match self.work.own(namespace, name) {
            Some(Own::Gone) => return Ok(()),
            Some(Own::There(_)) => return Err(LakeRejection::RelationExists(called(namespace, name)).into()),
            None => {}
        }
        match query::relation(self.snapshot.rows(), namespace, name)? {
            Some(_) => Err(LakeRejection::RelationExists(called(namespace, name)).into()),
            None => Ok(()),
        }
    }
}

impl Table {
    /// The table as a change leaves it.
    pub(super) fn after(&self, change: &RelationChange, metadata: Arc<TableMetadata>) -> Table {
        Table { metadata, row: row_after(&self.row, change), ..self.clone() }
    }

    /// The table's location as its catalogue shows it, if it is known there: an old one whose files may be going,
    /// should the table be new (L2).
    pub(super) fn place_as_seen(&self) -> Result<Option<Looked>> {
        let location = &self.row.location;
        let found = query::location_of(self.catalog.snapshot.rows(), location.bucket, &location.prefix)?;
        let same = found.filter(|(at, _)| at == location);
        Ok(same.map(|(location, row)| Looked { location, epoch: row.epoch }))
    }
}

/// A relation's row as a change leaves it.
fn row_after(row: &RelationRow, change: &RelationChange) -> RelationRow {
    let mut row = row.clone();
    if let Change::Create { head, .. } | Change::Commit { head, .. } = &change.change {
        row.metadata.clone_from(&head.metadata);
        row.version = row.version.saturating_add(1);
    }
    row
}

/// Whether the site itself made up this folder: `namespace/table-id/`. Who names one has been sent there.
fn is_of_our_making(key: &str) -> bool {
    let steps: Vec<&str> = key.trim_end_matches('/').split('/').collect();
    let [_, folder] = steps[..] else { return false };
    let id = folder.rsplit_once('-').map_or("", |(_, id)| id);
    id.len() == 32 && id.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
}

/// What a table begins with. Its ids are those that the client has dealt out: its files carry them already.
fn beginning(updates: &[TableUpdate], location: &str) -> Result<TableMetadata> {
    let (mut version, mut schema, mut spec, mut order) = (None, None, None, None);
    for update in updates {
        match update {
            TableUpdate::UpgradeFormatVersion { format_version } => {
                version = version.or(Some(*format_version));
            }
            TableUpdate::AddSchema { schema: first } => schema = schema.or(Some(first)),
            TableUpdate::AddSpec { spec: first } => spec = spec.or(Some(first)),
            TableUpdate::AddSortOrder { sort_order } => order = order.or(Some(sort_order)),
            _ => {}
        }
    }
    let schema =
        schema.ok_or_else(|| Error::BadArgument("a new table needs columns: add a schema".into()))?;
    let spec = spec.cloned().unwrap_or_default().bind(schema.clone())?;
    let order = match order.cloned() {
        Some(order) if order.is_unsorted() => SortOrder::unsorted_order(),
        // 0 is the number of no order.
        Some(order) if order.order_id == 0 => order.with_order_id(1),
        order => order.unwrap_or_else(SortOrder::unsorted_order),
    };
    let text = |value: Result<Value, serde_json::Error>| value.map_err(|e| Error::BadArgument(e.to_string()));
    let first = json!({
        "format-version": text(serde_json::to_value(version.unwrap_or(FormatVersion::V2)))?,
        "table-uuid": uuid::Uuid::nil(),
        "location": location,
        "last-sequence-number": 0,
        "last-updated-ms": 0,
        "last-column-id": schema.highest_field_id(),
        "current-schema-id": schema.schema_id(),
        "schemas": [text(serde_json::to_value(schema))?],
        "default-spec-id": spec.spec_id(),
        "last-partition-id": spec.highest_field_id().unwrap_or(999),
        "partition-specs": [text(serde_json::to_value(&spec))?],
        "default-sort-order-id": order.order_id,
        "sort-orders": [text(serde_json::to_value(&order))?],
        "next-row-id": 0,
    });
    serde_json::from_value(first).map_err(|e| Error::BadArgument(format!("this is no table: {e}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn updates(text: &str) -> Vec<TableUpdate> {
        serde_json::from_str(text).expect("updates as the specification has them")
    }

    #[test]
    fn a_new_table_keeps_the_ids_of_its_files() {
        // As PyIceberg sends them after a staged creation: columns 1 and 3, partition field 1000 of spec 0.
        let updates = updates(
            r#"[{"action": "assign-uuid", "uuid": "0199e1f0-0000-7000-8000-000000000001"},
                {"action": "upgrade-format-version", "format-version": 2},
                {"action": "add-schema", "last-column-id": 3, "schema": {"type": "struct", "schema-id": 0, "fields": [
                    {"id": 1, "name": "at", "type": "timestamptz", "required": true},
                    {"id": 3, "name": "value", "type": "double", "required": false}]}},
                {"action": "set-current-schema", "schema-id": -1},
                {"action": "add-spec", "spec": {"spec-id": 0, "fields": [
                    {"source-id": 1, "field-id": 1000, "name": "at_day", "transform": "day"}]}},
                {"action": "set-default-spec", "spec-id": -1},
                {"action": "add-sort-order", "sort-order": {"order-id": 0, "fields": []}},
                {"action": "set-default-sort-order", "sort-order-id": -1}]"#,
        );
        let first = beginning(&updates, "s3://lake/a/b").expect("a table");
        let mut builder = first.into_builder(None);
        for update in updates {
            builder = update.apply(builder).expect("each update fits");
        }
        let made = builder.build().expect("metadata").metadata;
        assert_eq!(made.uuid().to_string(), "0199e1f0-0000-7000-8000-000000000001");
        assert_eq!(made.current_schema().field_by_name("value").map(|field| field.id), Some(3));
        assert_eq!(made.default_partition_spec_id(), 0);
        assert_eq!(made.default_partition_spec().fields()[0].field_id, 1000);
        assert_eq!((made.last_column_id(), made.default_sort_order_id()), (3, 0));
        assert!(beginning(&[], "s3://lake/a/b").is_err(), "no columns");
    }

    #[test]
    fn only_folders_of_our_making_are_taken_without_a_right() {
        for (key, expected) in [
            ("public/t-0123456789abcdef0123456789abcdef/", true),
            ("a_b/my-table-0123456789abcdef0123456789abcdef/", true),
            ("public/", false),
            ("public/t/", false),
            (".hot/", false),
            ("public/t-0123456789ABCDEF0123456789abcdef/", false),
            ("a/b/t-0123456789abcdef0123456789abcdef/", false),
        ] {
            assert_eq!(is_of_our_making(key), expected, "{key}");
        }
    }
}
