//! Which files a table's metadata names. What a commit of another engine names must be there, in its own location, and
//! not about to go (L3, L2); and nothing that is named is removed.

use std::collections::HashSet;
use std::sync::Arc;

use benteng_meta::query;
use iceberg::spec::TableMetadata;
use tokio::task::yield_now;

use super::catalog::{Table, split};
use crate::{Error, Result};

/// Checks every file that `next` names and the table did not name before.
///
/// Errors: `BadMetadata`: which file, and why.
pub(crate) async fn check(table: &Table, next: &TableMetadata) -> Result<()> {
    // Ids prove nothing, neither a snapshot's nor that by which a list says when a manifest came: clients write both.
    let (mut fresh, mut bases) = (HashSet::new(), HashSet::new());
    for snapshot in next.snapshots() {
        let before = table.metadata.snapshot_by_id(snapshot.snapshot_id());
        if before.is_none_or(|before| before.manifest_list() != snapshot.manifest_list()) {
            fresh.insert(snapshot.snapshot_id());
            bases.extend(
                snapshot.parent_snapshot_id().filter(|id| table.metadata.snapshot_by_id(*id).is_some()),
            );
        }
    }
    // These were looked at when they came. A list that cannot be read vouches for none, and may be left behind.
    let mut known = HashSet::new();
    for base in bases {
        let list = table.manifests(Some(base)).await.unwrap_or_default();
        known.extend(list.iter().map(|manifest| manifest.manifest_path.clone()));
    }
    let next = Table { metadata: Arc::new(next.clone()), ..table.clone() };
    let held = table.held().await?;
    visit_beyond(&next, |id| fresh.contains(&id), known, &mut |uri| {
        let (bucket, key) = split(uri)?;
        if is_metadata(key) {
            return Err(Error::BadMetadata(format!("{uri} cannot be named: it holds metadata of a table")));
        }
        // A clone keeps what it named from the start, and no more of its neighbours' (L3).
        if !next.is_own(bucket, key) && !held.contains(key) {
            let why = format!("{uri} cannot be named: it is not in the location of table {}", next.called());
            return Err(Error::BadMetadata(why));
        }
        is_there(&next, uri)
    })
    .await
}

/// Takes those of `keys` out that a table names: now, or in any snapshot that it keeps.
///
/// Errors: a file of its metadata cannot be read; what it names is not known then.
pub(super) async fn subtract(table: &Table, keys: &mut HashSet<String>) -> Result<()> {
    keys.remove(&table.row.metadata);
    let metadata = &table.metadata;
    let log = metadata.metadata_log().iter().map(|entry| entry.metadata_file.as_str());
    let statistics = metadata.statistics_iter().map(|file| file.statistics_path.as_str());
    let partitions = metadata.partition_statistics_iter().map(|file| file.statistics_path.as_str());
    for uri in log.chain(statistics).chain(partitions) {
        forget(keys, uri);
    }
    // No snapshot names metadata files (see `check`); so what outgrows them costs no walk through all of them.
    if keys.iter().all(|key| is_metadata(key)) {
        return Ok(());
    }
    visit(table, |_| true, &mut |uri| {
        forget(keys, uri);
        Ok(())
    })
    .await
}

/// Whether a file holds the metadata of a table, by its name. Source: Iceberg specification, "File System Tables".
fn is_metadata(key: &str) -> bool {
    key.ends_with(".metadata.json")
}

fn forget(keys: &mut HashSet<String>, uri: &str) {
    if let Ok((_, key)) = split(uri) {
        keys.remove(key);
    }
}

/// Shows every file of the snapshots that `wanted` picks: lists, manifests, and what they list. Each manifest is opened
/// once.
pub(super) async fn visit(
    table: &Table,
    wanted: impl Fn(i64) -> bool,
    file: &mut (dyn FnMut(&str) -> Result<()> + Send),
) -> Result<()> {
    visit_beyond(table, wanted, HashSet::new(), file).await
}

/// As [`visit`], but for the manifests that were `seen`.
async fn visit_beyond(
    table: &Table,
    wanted: impl Fn(i64) -> bool,
    mut seen: HashSet<String>,
    file: &mut (dyn FnMut(&str) -> Result<()> + Send),
) -> Result<()> {
    for snapshot in table.metadata.snapshots().filter(|snapshot| wanted(snapshot.snapshot_id())) {
        // What is cached lets nobody else run: a table may have thousands of snapshots.
        yield_now().await;
        file(snapshot.manifest_list())?;
        for manifest in table.manifests(Some(snapshot.snapshot_id())).await?.iter() {
            if !seen.insert(manifest.manifest_path.clone()) {
                continue;
            }
            file(&manifest.manifest_path)?;
            for entry in table.entries(manifest).await?.iter().filter(|entry| entry.is_alive()) {
                file(entry.file_path())?;
            }
        }
    }
    Ok(())
}

pub(super) fn is_there(table: &Table, uri: &str) -> Result<()> {
    let file = table.file(uri).map_err(|e| Error::BadMetadata(format!("{uri} cannot be named: {e}")))?;
    let (_, key) = split(uri)?;
    let rows = table.catalog.snapshot.rows();
    if file.size() == 0 || query::is_condemned(rows, table.row.location.bucket, key)? {
        return Err(Error::BadMetadata(format!("{uri} is empty or being removed; write it again")));
    }
    Ok(())
}
