//! Appends of other engines that were made from an older state: their files are added to what the table is now, as our
//! own appends are (L1). Their clients would do the same, after reading everything again, and lose the next race.

use std::collections::HashMap;

use benteng_meta::ids::BucketId;
use iceberg::spec::{
    MAIN_BRANCH, ManifestFile, Operation, Snapshot, SnapshotReference, Summary, UNASSIGNED_SEQUENCE_NUMBER,
};
use iceberg::{TableRequirement, TableUpdate};

use super::Tables;
use super::catalog::{Catalog, Table, is_data, split};
use super::commit::{TableChange, needed};
use super::produce::Stage;
use crate::Result;

/// Such an append on the current state.
pub(super) struct Rebased {
    pub(super) change: TableChange,
    /// The manifest list that its client has written, which nothing will name.
    pub(super) left: (BucketId, String),
}

impl Tables {
    /// An append from an older state as one from the current state; `None` if it is anything else, or fits as it is.
    pub(super) async fn rebased(&self, catalog: &Catalog, change: &TableChange) -> Result<Option<Rebased>> {
        let Some((made, reference)) = append(&change.updates) else { return Ok(None) };
        if change.requirements.contains(&TableRequirement::NotExist) {
            return Ok(None);
        }
        // Whatever is wrong with the table is said where its change is looked at.
        let Ok(table) = catalog.table(&change.namespace, &change.name).await else { return Ok(None) };
        // Nothing is written for who may not write; that is said there as well.
        if catalog.may(needed(&change.updates), &table.namespace, &table.name, &table.row).is_err() {
            return Ok(None);
        }
        let parent = made.parent_snapshot_id();
        let now = table.metadata.current_snapshot_id();
        if parent == now || !is_ancestor(&table, parent) {
            return Ok(None);
        }
        let (bucket, key) = split(made.manifest_list())?;
        // It is removed afterwards.
        if !table.is_own(bucket, key) {
            return Ok(None);
        }
        let left = (table.row.location.bucket, key.to_owned());
        let list = table.file(made.manifest_list())?;
        let list = self.0.cache.list(&list, table.metadata.format_version()).await?;
        let own = list.iter().filter(|manifest| manifest.added_snapshot_id == made.snapshot_id());
        let own: Vec<ManifestFile> = own.cloned().collect();
        // They may be merged into one that the client can read, before the commit's check has seen them (L3).
        let is_own = |one: &ManifestFile| {
            split(&one.manifest_path).is_ok_and(|(bucket, key)| table.is_own(bucket, key))
        };
        if own.is_empty() || !own.iter().all(adds_only) || !own.iter().all(is_own) {
            return Ok(None);
        }
        let snapshot = self.appended(&table, made, own).await?;
        // The commit's check must find the list that was written just now.
        catalog.work.know_files(self.catalog(&catalog.viewer).await?.snapshot);
        let same = |requirement: &&TableRequirement| {
            !matches!(requirement, TableRequirement::RefSnapshotIdMatch { r#ref, snapshot_id }
                if r#ref == MAIN_BRANCH && *snapshot_id == parent)
        };
        let (ref_name, reference) = (MAIN_BRANCH.to_owned(), reference.clone());
        let change = TableChange {
            namespace: change.namespace.clone(),
            name: change.name.clone(),
            requirements: change.requirements.iter().filter(same).cloned().collect(),
            updates: vec![
                TableUpdate::AddSnapshot { snapshot },
                TableUpdate::SetSnapshotRef { ref_name, reference },
            ],
        };
        Ok(Some(Rebased { change, left }))
    }

    /// The snapshot that an engine has made, with the table's current files beside its own.
    async fn appended(&self, table: &Table, made: &Snapshot, own: Vec<ManifestFile>) -> Result<Snapshot> {
        let stage = Stage::new(self, table, made.snapshot_id());
        let mut manifests = table.manifests(table.metadata.current_snapshot_id()).await?.as_ref().clone();
        // They come with this commit, not with the one that they were made for.
        manifests.extend(own.into_iter().map(|manifest| ManifestFile {
            sequence_number: UNASSIGNED_SEQUENCE_NUMBER,
            min_sequence_number: UNASSIGNED_SEQUENCE_NUMBER,
            ..manifest
        }));
        let before = table.metadata.current_snapshot().map(|now| &now.summary().additional_properties);
        let said = totals(&made.summary().additional_properties, before);
        let summary = Summary { operation: Operation::Append, additional_properties: said };
        stage.snapshot(table, manifests, summary).await
    }
}

/// The snapshot that a commit adds to the main branch, if that is all it does, and it only adds files.
fn append(updates: &[TableUpdate]) -> Option<(&Snapshot, &SnapshotReference)> {
    let (mut made, mut head) = (None, None);
    for update in updates {
        match update {
            TableUpdate::AddSnapshot { snapshot } if made.is_none() => made = Some(snapshot),
            TableUpdate::SetSnapshotRef { ref_name, reference }
                if ref_name == MAIN_BRANCH && head.is_none() =>
            {
                head = Some(reference);
            }
            _ => return None,
        }
    }
    let (made, head) = (made?, head?);
    let plain = made.summary().operation == Operation::Append && head.snapshot_id == made.snapshot_id();
    plain.then_some((made, head))
}

/// Whether a manifest lists new data files and nothing else: merged ones hold older files as well.
fn adds_only(manifest: &ManifestFile) -> bool {
    is_data(manifest)
        && manifest.added_files_count.is_some_and(|count| count > 0)
        && manifest.existing_files_count == Some(0)
        && manifest.deleted_files_count == Some(0)
}

/// Whether the table's state was made from that one: after a rollback a client must look again.
fn is_ancestor(table: &Table, of: Option<i64>) -> bool {
    let Some(wanted) = of else { return true };
    let mut next = table.metadata.current_snapshot_id();
    for _ in 0..table.metadata.snapshots().len() {
        match next {
            Some(id) if id == wanted => return true,
            Some(id) => next = table.metadata.snapshot_by_id(id).and_then(|one| one.parent_snapshot_id()),
            None => return false,
        }
    }
    false
}

/// What a snapshot says of itself, with totals over another one before it.
fn totals(
    said: &HashMap<String, String>,
    before: Option<&HashMap<String, String>>,
) -> HashMap<String, String> {
    let mut out = said.clone();
    out.retain(|name, _| !name.starts_with("total-"));
    let number =
        |from: &HashMap<String, String>, name: &str| from.get(name).and_then(|text| text.parse::<u64>().ok());
    for what in
        ["data-files", "records", "files-size", "delete-files", "position-deletes", "equality-deletes"]
    {
        let total = format!("total-{what}");
        let old = before.map_or(Some(0), |before| number(before, &total));
        let new = number(said, &format!("added-{what}")).unwrap_or(0);
        out.extend(old.map(|old| (total, old.saturating_add(new).to_string())));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn l1_only_plain_appends_are_taken_for_ones() {
        let add = |operation: &str| {
            format!(
                r#"{{"action": "add-snapshot", "snapshot": {{"snapshot-id": 8, "parent-snapshot-id": 7, "sequence-number": 2,
                "timestamp-ms": 1, "manifest-list": "s3://lake/a/b", "summary": {{"operation": "{operation}"}}}}}}"#
            )
        };
        let set = |name: &str, id: i64| {
            format!(
                r#"{{"action": "set-snapshot-ref", "ref-name": "{name}", "type": "branch", "snapshot-id": {id}}}"#
            )
        };
        let check = |updates: &[String], expected: bool| {
            let text = format!("[{}]", updates.join(","));
            let updates: Vec<TableUpdate> = serde_json::from_str(&text).expect("updates");
            assert_eq!(append(&updates).is_some(), expected, "{text}");
        };
        check(&[add("append"), set("main", 8)], true);
        check(&[add("overwrite"), set("main", 8)], false);
        check(&[add("append"), set("other", 8)], false);
        check(&[add("append"), set("main", 7)], false);
        check(&[add("append")], false);
        let more = r#"{"action": "set-properties", "updates": {"a": "b"}}"#.to_owned();
        check(&[add("append"), set("main", 8), more], false);
    }

    #[test]
    fn totals_follow_the_state_that_is_there() {
        let map = |pairs: &[(&str, &str)]| -> HashMap<String, String> {
            pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
        };
        let said = map(&[("added-records", "5"), ("total-records", "15"), ("spark.app.id", "x")]);
        let before = map(&[("total-records", "40"), ("total-data-files", "?")]);
        let expected = map(&[("added-records", "5"), ("total-records", "45"), ("spark.app.id", "x")]);
        assert_eq!(totals(&said, Some(&before)), expected, "what nobody knew stays unsaid");
        assert_eq!(totals(&said, None)["total-records"], "5");
    }
}
