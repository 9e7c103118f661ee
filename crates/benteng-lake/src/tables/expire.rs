//! Old states of a table are forgotten, by the table's own rules, and their files with them.
//! Source: Iceberg specification, "Snapshot Retention Policy".

use std::collections::{HashMap, HashSet};

use benteng_identity::Action;
use benteng_meta::{LakeRejection, query};
use iceberg::TableUpdate;
use iceberg::spec::{SnapshotReference, SnapshotRetention, TableMetadata};

use super::Tables;
use super::catalog::{Table, split};
use super::commit::updated;
use super::named_files::{subtract, visit};
use crate::{Error, Result, Viewer};

/// How often a commit that lost a race is made anew.
const TRIES: usize = 20;
/// Older metadata files than the last so many commits have made are not looked for.
const COMMITS: usize = 10_000;

/// How long states are kept that no rule of their own keeps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Kept {
    /// Milliseconds.
    age: i64,
    /// The newest ones of each branch.
    least: usize,
}

impl Kept {
    /// Nothing but what is current.
    pub(crate) const NOTHING: Kept = Kept { age: 0, least: 1 };

    /// As a table's properties say it.
    fn of(metadata: &TableMetadata) -> Result<Kept> {
        let properties = metadata.table_properties();
        Ok(Kept { age: properties.max_snapshot_age_ms()?, least: properties.min_snapshots_to_keep()? })
    }
}

impl Tables {
    /// Forgets the states of a table that are older than it keeps them; `kept`: than that instead. Returns how many.
    /// A query that reads one goes on; its files are removed when it has ended (O5).
    ///
    /// Errors: `Denied`, `Catalog(NoSuchRelation)`; `Conflict`: others change the table all the time.
    pub(crate) async fn expire(
        &self,
        viewer: &Viewer,
        (namespace, name): (&str, &str),
        kept: Option<Kept>,
    ) -> Result<usize> {
        for _ in 0..TRIES {
            let catalog = self.catalog(viewer).await?;
            let table = catalog.table(namespace, name).await?;
            catalog.may(Action::ManageTable, namespace, name, &table.row)?;
            let kept = kept.map_or_else(|| Kept::of(&table.metadata), Ok)?;
            let old = outdated(&table.metadata, self.now(), kept)?;
            if old.is_empty() {
                self.forget_metadata(&table).await?;
                return Ok(0);
            }
            let next = updated(&table, vec![TableUpdate::RemoveSnapshots { snapshot_ids: old.clone() }])?;
            let mut gone = HashSet::new();
            visit(&table, |id| old.contains(&id), &mut |uri| {
                let (bucket, key) = split(uri)?;
                // What lies elsewhere is not the table's to give up, whatever a manifest says (L3).
                if table.may_lie(bucket, key) {
                    gone.insert(key.to_owned());
                }
                Ok(())
            })
            .await?;
            let after = Table { metadata: next.into(), ..table.clone() };
            subtract(&after, &mut gone).await?;
            catalog.subtract_dropped(table.row.location.bucket, &mut gone)?;
            // The mark comes first and the commit counts on it: should this end in between, they are named and spared;
            // after the commit they go, whoever is there to remove them (L2).
            self.condemn(table.row.location.bucket, &gone).await?;
            let newest = self.catalog(viewer).await?.table(namespace, name).await?;
            let same = (newest.row.id, newest.row.version) == (table.row.id, table.row.version);
            if !same || !all_condemned(&newest, &gone)? {
                continue;
            }
            let what = format!("expire {} snapshots", old.len());
            let looked = self.look(&newest)?;
            let step = self.succeed(&newest, &after.metadata, &what).await?;
            match self.commit_relations(viewer, vec![step], vec![looked], &newest.catalog.jobs).await {
                Err(Error::Catalog(LakeRejection::CommitConflict(_) | LakeRejection::FilesCondemned(_))) => {}
                done => return done.map(|()| old.len()),
            }
        }
        let why = "too many others write at the same time".to_owned();
        Err(Error::Conflict { table: super::called(namespace, name), why })
    }

    /// Condemns metadata files of earlier commits that the table does not name any more.
    async fn forget_metadata(&self, table: &Table) -> Result<()> {
        let (rows, bucket) = (table.catalog.snapshot.rows(), table.row.location.bucket);
        let mut old = HashSet::new();
        for (_, commit) in query::relation_commits(rows, table.row.id, COMMITS)? {
            if query::object(rows, bucket, &commit.metadata)?.is_some() {
                old.insert(commit.metadata);
            }
        }
        subtract(table, &mut old).await?;
        self.condemn(bucket, &old).await
    }
}

/// Whether all of these files that are there have their marks: somebody may have spared some before this state.
fn all_condemned(table: &Table, keys: &HashSet<String>) -> Result<bool> {
    let (rows, bucket) = (table.catalog.snapshot.rows(), table.row.location.bucket);
    for key in keys {
        if !query::is_condemned(rows, bucket, key)? && query::object(rows, bucket, key)?.is_some() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Snapshots that no branch and no tag keeps.
fn outdated(metadata: &TableMetadata, now: i64, kept: Kept) -> Result<Vec<i64>> {
    let mut stay = HashSet::new();
    for reference in references(metadata)?.into_values() {
        let SnapshotRetention::Branch { min_snapshots_to_keep, max_snapshot_age_ms, .. } =
            reference.retention
        else {
            stay.insert(reference.snapshot_id);
            continue;
        };
        let least = min_snapshots_to_keep.and_then(|n| usize::try_from(n).ok()).unwrap_or(kept.least).max(1);
        let age = max_snapshot_age_ms.unwrap_or(kept.age);
        let mut next = Some(reference.snapshot_id);
        // No chain is longer than there are snapshots, whatever a foreign file says of parents.
        for count in 0..metadata.snapshots().len() {
            let Some(snapshot) = next.and_then(|id| metadata.snapshot_by_id(id)) else { break };
            if count >= least && now - snapshot.timestamp_ms() > age {
                break;
            }
            stay.insert(snapshot.snapshot_id());
            next = snapshot.parent_snapshot_id();
        }
    }
    let old = metadata.snapshots().filter(|snapshot| {
        !stay.contains(&snapshot.snapshot_id()) && now - snapshot.timestamp_ms() >= kept.age
    });
    let mut old: Vec<i64> = old.map(|snapshot| snapshot.snapshot_id()).collect();
    old.sort_unstable();
    Ok(old)
}

/// Branches and tags. The library shows them in their JSON form only.
fn references(metadata: &TableMetadata) -> Result<HashMap<String, SnapshotReference>> {
    let bad = |e: serde_json::Error| Error::BadMetadata(e.to_string());
    let mut json = serde_json::to_value(metadata).map_err(bad)?;
    match json.get_mut("refs").map(serde_json::Value::take) {
        Some(refs) if !refs.is_null() => serde_json::from_value(refs).map_err(bad),
        _ => Ok(HashMap::new()),
    }
}
