//! Commits of other engines: several tables at once, new ones among them, all or none (L1, L3).

use std::collections::{HashMap, HashSet};

use benteng_meta::LakeRejection;
use futures::future::BoxFuture;
use iceberg::{TableRequirement, TableUpdate};

use super::catalog::{Catalog, Table, called};
use super::commit::{TableChange, needed, updated};
use super::turns::TRIES;
use super::{Tables, fit, named_files, stamp};
use crate::{Error, Result, Viewer};

impl Tables {
    /// Commits changes of tables, all or none; one that requires that its table is not there creates it. A commit
    /// that lost a race is tried again where its requirements still hold (L1). Returns the tables as this commit
    /// left them: once it is applied, nothing can turn its success into an error.
    ///
    /// Errors: `Denied`; `Conflict`, `Catalog`: surely nothing has changed; `Iceberg`: an update makes no sense;
    /// `BadMetadata`: a file is not there or lies elsewhere (L3); `BadArgument`: rows would not fit the columns;
    /// `Site(Unknown)`.
    pub async fn transact(&self, viewer: &Viewer, changes: &[TableChange]) -> Result<Vec<Table>> {
        let mut names = HashSet::new();
        if let Some(change) = changes.iter().find(|change| !names.insert((&change.namespace, &change.name))) {
            let table = called(&change.namespace, &change.name);
            return Err(Error::BadArgument(format!(
                "{table} is changed twice; say all of its changes at once"
            )));
        }
        let mut catalog = self.catalog(viewer).await?;
        let there = changes
            .iter()
            .filter_map(|change| Some(catalog.relation(&change.namespace, &change.name).ok()??.id));
        let (_turns, waited) = self.0.turns.take(there.collect()).await;
        if waited {
            catalog = self.catalog(viewer).await?;
        }
        for tried in 0..TRIES {
            match self.try_transact(&catalog, changes).await {
                Err(Error::Catalog(LakeRejection::CommitConflict(_) | LakeRejection::FilesCondemned(_))) => {}
                done => return done,
            }
            self.give_way(tried).await;
            catalog = self.catalog(viewer).await?;
        }
        let table =
            changes.first().map_or_else(String::new, |change| called(&change.namespace, &change.name));
        Err(Error::Conflict { table, why: "too many others write at the same time".to_owned() })
    }

    fn try_transact<'a>(
        &'a self,
        catalog: &'a Catalog,
        changes: &'a [TableChange],
    ) -> BoxFuture<'a, Result<Vec<Table>>> {
        Box::pin(async move {
            let (mut steps, mut looked, mut after) = (Vec::new(), Vec::new(), Vec::new());
            let mut left = Vec::new();
            for asked in changes {
                let rebased = self.rebased(catalog, asked).await?;
                left.extend(rebased.as_ref().map(|rebased| rebased.left.clone()));
                let change = rebased.as_ref().map_or(asked, |rebased| &rebased.change);
                let table = if change.requirements.contains(&TableRequirement::NotExist) {
                    self.born(catalog, change).await?
                } else {
                    changed(catalog, change).await?
                };
                stamp::check_snapshots(&table, &change.updates)?;
                let metadata = updated(&table, change.updates.clone())?;
                looked.extend(table.place_as_seen()?);
                named_files::check(&table, &metadata).await?;
                fit::check(&table, &metadata, &asked.updates).await?;
                statistics_are_there(&table, &change.updates)?;
                let step = self.succeed(&table, &metadata, said(&change.updates)).await?;
                after.push(table.after(&step, metadata.into()));
                steps.push(step);
            }
            self.commit_relations(&catalog.viewer, steps, looked, &catalog.jobs).await?;
            self.0.live.leave(left);
            Ok(after)
        })
    }
}

/// The table that a commit changes, if the user may and what it requires holds.
async fn changed(catalog: &Catalog, change: &TableChange) -> Result<Table> {
    let table = catalog.table(&change.namespace, &change.name).await?;
    catalog.may(needed(&change.updates), &table.namespace, &table.name, &table.row)?;
    for requirement in &change.requirements {
        let unmet = |e: iceberg::Error| Error::Conflict { table: table.called(), why: e.to_string() };
        requirement.check(Some(&table.metadata)).map_err(unmet)?;
    }
    if !builds_on(&change.updates, |name| table.metadata.snapshot_for_ref(name).map(|now| now.snapshot_id()))
    {
        let why = "the new snapshot was made from an older state, and would lose rows".to_owned();
        return Err(Error::Conflict { table: table.called(), why });
    }
    Ok(table)
}

/// Whether what becomes the state of a branch was made from what its state is now: not every client requires that,
/// and what others have added meanwhile would be gone (L1). A branch that is new, or taken away first, may begin
/// anywhere.
fn builds_on(updates: &[TableUpdate], now: impl Fn(&str) -> Option<i64>) -> bool {
    let (mut parents, mut heads) = (HashMap::new(), HashMap::new());
    for update in updates {
        match update {
            TableUpdate::AddSnapshot { snapshot } => {
                parents.insert(snapshot.snapshot_id(), snapshot.parent_snapshot_id());
            }
            TableUpdate::RemoveSnapshotRef { ref_name } => {
                heads.insert(ref_name.as_str(), None);
            }
            TableUpdate::SetSnapshotRef { ref_name, reference } => {
                let head = heads.get(ref_name.as_str()).copied().unwrap_or_else(|| now(ref_name));
                if parents.contains_key(&reference.snapshot_id) && head.is_some() {
                    // Snapshots of this commit may stand on each other; none is visited twice.
                    let (mut base, mut steps) = (Some(reference.snapshot_id), 0..=parents.len());
                    while base != head && steps.next().is_some() {
                        base = base.and_then(|id| parents.get(&id).copied().unwrap_or(Some(id)));
                    }
                    if base != head {
                        return false;
                    }
                }
                heads.insert(ref_name.as_str(), Some(reference.snapshot_id));
            }
            _ => {}
        }
    }
    true
}

fn statistics_are_there(table: &Table, updates: &[TableUpdate]) -> Result<()> {
    for update in updates {
        match update {
            TableUpdate::SetStatistics { statistics } => {
                named_files::is_there(table, &statistics.statistics_path)?;
            }
            TableUpdate::SetPartitionStatistics { partition_statistics } => {
                named_files::is_there(table, &partition_statistics.statistics_path)?;
            }
            _ => {}
        }
    }
    Ok(())
}

/// What the table's history says of a commit.
fn said(updates: &[TableUpdate]) -> &str {
    let operation = updates.iter().rev().find_map(|update| match update {
        TableUpdate::AddSnapshot { snapshot } => Some(snapshot.summary().operation.as_str()),
        _ => None,
    });
    operation.unwrap_or("alter")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(id: i64, parent: Option<i64>) -> String {
        let parent = parent.map_or_else(String::new, |parent| format!(r#""parent-snapshot-id": {parent},"#));
        format!(
            r#"{{"action": "add-snapshot", "snapshot": {{"snapshot-id": {id}, {parent} "sequence-number": 2,
                "timestamp-ms": 1, "manifest-list": "s3://lake/a/b", "summary": {{"operation": "append"}}}}}}"#
        )
    }

    fn set(name: &str, id: i64) -> String {
        format!(
            r#"{{"action": "set-snapshot-ref", "ref-name": "{name}", "type": "branch", "snapshot-id": {id}}}"#
        )
    }

    #[test]
    fn l1_a_snapshot_that_forgets_what_others_added_is_refused() {
        // The table's main branch is at 7.
        let check = |updates: &[String], expected: bool| {
            let text = format!("[{}]", updates.join(","));
            let updates: Vec<TableUpdate> = serde_json::from_str(&text).expect("updates");
            assert_eq!(builds_on(&updates, |name| (name == "main").then_some(7)), expected, "{text}");
        };
        let gone = r#"{"action": "remove-snapshot-ref", "ref-name": "main"}"#.to_owned();
        check(&[add(8, Some(7)), set("main", 8)], true);
        check(&[add(8, Some(7)), add(9, Some(8)), set("main", 9)], true);
        check(&[add(8, Some(7)), set("main", 8), add(9, Some(8)), set("main", 9)], true);
        check(&[add(8, Some(6)), set("main", 8)], false);
        check(&[add(8, None), set("main", 8)], false);
        check(&[add(8, Some(6)), add(9, Some(8)), set("main", 9)], false);
        check(&[gone, add(8, None), set("main", 8)], true);
        check(&[add(8, Some(6))], true);
        check(&[set("main", 5)], true);
        check(&[add(8, Some(6)), set("other", 8)], true);
        // Two that stand on each other stand on nothing.
        check(&[add(8, Some(9)), add(9, Some(8)), set("main", 9)], false);
    }
}
