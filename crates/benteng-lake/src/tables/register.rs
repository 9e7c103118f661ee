//! Tables whose files are there already: one folder holds them all, and belongs to the table from then on (L3).

use benteng_host::random_array;
use benteng_identity::{Action, Resource, authorize};
use benteng_meta::ids::RelationId;
use benteng_meta::{Change, Head, Looked, RelationChange, RelationKind, RelationRow};

use super::catalog::{Table, split};
use super::jobs::Jobs;
use super::{Tables, named_files};
use crate::{Error, Result, Viewer, rollup};

impl Tables {
    /// Makes a table of a metadata file and all files that it names. They lie in the location that the metadata
    /// says; nobody overwrites or deletes anything there any more. Its roll-ups become the user's, who may manage them.
    ///
    /// Errors: `Denied`: the user may not read and write the bucket; `Catalog(RelationExists | NoSuchNamespace |
    /// LocationTaken)`; `BadMetadata`: a file is not there, or lies elsewhere.
    pub async fn register_table(
        &self,
        viewer: &Viewer,
        (namespace, name): (&str, &str),
        metadata: &str,
    ) -> Result<Table> {
        let catalog = self.catalog(viewer).await?;
        self.may_create(&catalog, namespace).await?;
        catalog.is_free(namespace, name)?;
        let (bucket, key) = split(metadata)?;
        let bucket = catalog.snapshot.bucket(bucket)?;
        // Also in the site's own bucket: its other files are those of others.
        let on = Resource::Bucket { name: &bucket.name, owner: &bucket.owner };
        authorize(&viewer.0, Action::GetObject, on)?;
        authorize(&viewer.0, Action::PutObject, on)?;
        let found = catalog.snapshot.file(&bucket, key);
        let file = found.map_err(|e| Error::BadMetadata(format!("{metadata} cannot be read: {e}")))?;
        let read = self.0.cache.metadata(&file).await?;
        let home = self.asked_home(viewer, read.location()).await?;
        let row = RelationRow { metadata: key.to_owned(), ..self.unborn(viewer, RelationKind::Table, home) };
        let (namespace, name) = (namespace.to_owned(), name.to_owned());
        let holds = Default::default();
        let table = Table { catalog, namespace, name, row, metadata: read, own: false, holds };
        all_are_there(&table, metadata).await?;

        let snapshot = table.metadata.current_snapshot_id();
        let head = Head { metadata: key.to_owned(), snapshot, what: "register".to_owned() };
        let RelationRow { id, kind, bucket, location, .. } = table.row.clone();
        let change = Change::Create { id, kind, bucket, location, head };
        let step = RelationChange { namespace: table.namespace.clone(), name: table.name.clone(), change };
        let registered = table.after(&step, table.metadata.clone());
        let (mut steps, mut looked) = (vec![step], Vec::from_iter(table.place_as_seen()?));
        for rollup in rollup::of(&table).await? {
            self.take_over(&rollup, &mut steps, &mut looked)?;
        }
        self.commit_relations(viewer, steps, looked, &Jobs::default()).await?;
        Ok(registered)
    }

    /// Drops another's roll-up and registers it again, which alone changes an owner: the old one would go on reading what
    /// the table's rows add up to.
    fn take_over(
        &self,
        rollup: &Table,
        steps: &mut Vec<RelationChange>,
        looked: &mut Vec<Looked>,
    ) -> Result<()> {
        let Table { catalog, namespace, name, row, .. } = rollup;
        let may = catalog.may(Action::ManageTable, namespace, name, row).is_ok();
        // A clone would lose what it holds.
        if !may || row.owner == catalog.viewer.0.name || !rollup.holds.is_empty() {
            return Ok(());
        }
        let RelationRow { id, kind, bucket, location, metadata, version, .. } = row.clone();
        let head =
            Head { metadata, snapshot: rollup.metadata.current_snapshot_id(), what: "register".to_owned() };
        let new = RelationId::from_random(random_array(&*self.0.host.random));
        // A drop compares no version, and what was committed meanwhile would be lost.
        let same = Change::Commit { id, version, head: head.clone() };
        for change in [same, Change::Drop { id }, Change::Create { id: new, kind, bucket, location, head }] {
            steps.push(RelationChange { namespace: namespace.clone(), name: name.clone(), change });
        }
        looked.push(self.look(rollup)?);
        Ok(())
    }
}

/// Checks every file that a table names, of all of its snapshots. Errors: `BadMetadata`: which file, and why.
async fn all_are_there(table: &Table, metadata: &str) -> Result<()> {
    named_files::is_there(table, metadata)?;
    named_files::visit(table, |_| true, &mut |uri| named_files::is_there(table, uri)).await
}
