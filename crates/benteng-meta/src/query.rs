//! Read-only questions to a view of the state. Each costs what its answer holds, not what the table holds.

mod listing; // pages of a bucket's objects

pub use listing::{After, Listed, list_objects};

use benteng_host::{KvView, Visit, prefix_end};
use bytes::Bytes;

use crate::codec::{self, Versioned};
use crate::ids::*;
use crate::row::*;
use crate::{Error, Result, key};

/// The row at `key`.
pub fn get<T: Versioned>(view: &dyn KvView, key: &[u8]) -> Result<Option<T>> {
    view.get(key)?.map(|value| codec::decode(&value)).transpose()
}

/// Keys and rows that start with `prefix` and come after `after` (a whole key), at most `limit`.
pub fn page<T: Versioned>(
    view: &dyn KvView,
    prefix: &[u8],
    after: Option<&[u8]>,
    limit: usize,
) -> Result<Vec<(Bytes, T)>> {
    let from = after.map_or_else(|| prefix.to_vec(), |after| [after, &[0]].concat());
    let from = from.max(prefix.to_vec());
    let mut out = Vec::new();
    let mut failed: Option<Error> = None;
    if limit == 0 {
        return Ok(out);
    }
    view.scan(&from, &prefix_end(prefix), &mut |key, value| {
        match codec::decode(value) {
            Ok(row) => out.push((Bytes::copy_from_slice(key), row)),
            Err(e) => failed = Some(e),
        }
        if failed.is_some() || out.len() >= limit { Visit::Break(()) } else { Visit::Continue(()) }
    })?;
    failed.map_or(Ok(out), Err)
}

/// Every row of a small table.
pub fn all<T: Versioned>(view: &dyn KvView, table: key::Table) -> Result<Vec<(Bytes, T)>> {
    page(view, &key::table(table), None, usize::MAX)
}

/// The group's clock and counters.
pub fn clock(view: &dyn KvView) -> Result<ClockRow> {
    Ok(get(view, &key::clock())?.unwrap_or_default())
}

/// The site; `None` before it is formed.
pub fn site(view: &dyn KvView) -> Result<Option<SiteRow>> {
    get(view, &key::site())
}

/// All nodes ever, removed ones too.
pub fn nodes(view: &dyn KvView) -> Result<Vec<(NodeId, NodeRow)>> {
    let id = |key: &[u8]| key.last_chunk::<8>().map(|n| NodeId(u64::from_be_bytes(*n)));
    Ok(all::<NodeRow>(view, key::Table::Node)?
        .into_iter()
        .filter_map(|(k, row)| Some((id(&k)?, row)))
        .collect())
}

/// The placement of a group.
pub fn placement(view: &dyn KvView, group: PlacementGroup) -> Result<PlacementRow> {
    Ok(get(view, &key::placement(group))?.unwrap_or_default())
}

/// The placement of all groups, by number.
pub fn placements(view: &dyn KvView) -> Result<Vec<(PlacementGroup, PlacementRow)>> {
    let group = |key: &[u8]| key.last_chunk::<2>().map(|n| PlacementGroup(u16::from_be_bytes(*n)));
    let rows = all::<PlacementRow>(view, key::Table::Placement)?;
    Ok(rows.into_iter().filter_map(|(key, row)| Some((group(&key)?, row))).collect())
}

/// The command that changed a placement last. Two views of one site that agree in it hold the same placements;
/// `None` says nothing: the site is not formed, or an older binary formed it and none has changed since.
pub fn placements_changed(view: &dyn KvView) -> Result<Option<StateSeq>> {
    let row: Option<PlacementsChangedRow> = get(view, &key::placements_changed())?;
    Ok(row.map(|row| row.at))
}

/// The least floor of all living readers and the least removal of all stores that are not removed.
/// A voided floor holds nothing (O5), nor does a node that never began: its reads will begin when it does. Chunks may have
/// been sent to it, so it holds removal at zero.
pub fn floors(view: &dyn KvView) -> Result<(StateSeq, StateSeq)> {
    let (mut floor, mut removed) = (StateSeq(u64::MAX), StateSeq(u64::MAX));
    for (id, node) in nodes(view)? {
        if node.state == NodeState::Removed {
            continue;
        }
        let row: Option<FloorRow> = get(view, &key::floor(id))?;
        floor = row.filter(|row| !row.void).map_or(floor, |row| floor.min(row.floor));
        removed = removed.min(row.map_or(StateSeq(0), |row| row.removed));
    }
    Ok((floor, removed))
}

/// A bucket by name.
pub fn bucket(view: &dyn KvView, name: &str) -> Result<Option<BucketRow>> {
    get(view, &key::bucket(name))
}

/// Buckets in order of their names, after `after`, that start with `prefix`, at most `limit`.
pub fn buckets(
    view: &dyn KvView,
    prefix: &str,
    after: Option<&str>,
    limit: usize,
) -> Result<Vec<(String, BucketRow)>> {
    let rows = page(view, &key::bucket(prefix), after.map(key::bucket).as_deref(), limit)?;
    let name = |key: &[u8]| String::from_utf8(key.get(1..)?.to_vec()).ok();
    Ok(rows.into_iter().filter_map(|(key, row)| Some((name(&key)?, row))).collect())
}

/// The current version of an object.
pub fn object(view: &dyn KvView, bucket: BucketId, key: &str) -> Result<Option<ObjectRow>> {
    get(view, &key::object(bucket, key.as_bytes()))
}

/// A blob.
pub fn blob(view: &dyn KvView, blob: BlobId) -> Result<Option<BlobRow>> {
    get(view, &key::blob(blob))
}

/// A part of an upload or of a completed upload.
pub fn part(view: &dyn KvView, blob: BlobId, number: PartNumber) -> Result<Option<PartRow>> {
    get(view, &key::part(blob, Some(number)))
}

/// Parts of an upload after number `after`, ascending, at most `limit`.
pub fn parts(
    view: &dyn KvView,
    blob: BlobId,
    after: u16,
    limit: usize,
) -> Result<Vec<(PartNumber, PartRow)>> {
    let after = key::part(blob, Some(PartNumber(after)));
    let rows = page(view, &key::part(blob, None), Some(&after), limit)?;
    let number = |key: &[u8]| key.last_chunk::<2>().map(|n| PartNumber(u16::from_be_bytes(*n)));
    Ok(rows.into_iter().filter_map(|(key, row)| Some((number(&key)?, row))).collect())
}

/// Whether a live row names the attempt: what stands between its chunks and removal (O1, C2).
pub fn names_attempt(view: &dyn KvView, blob: BlobId, number: PartNumber, attempt: Attempt) -> Result<bool> {
    if part(view, blob, number)?.is_some_and(|part| part.attempt == attempt) {
        return Ok(true);
    }
    if number != PartNumber(1) {
        return Ok(false);
    }
    let single = |row: BlobRow| matches!(row.body, Body::Single(part) if part.attempt == attempt);
    Ok(self::blob(view, blob)?.is_some_and(single))
}

/// Uploads under way in a bucket, by key then id, whose key starts with `prefix`, after `after`.
pub fn uploads(
    view: &dyn KvView,
    bucket: BucketId,
    prefix: &str,
    after: Option<(&str, BlobId)>,
    limit: usize,
) -> Result<Vec<(String, BlobId, UploadRow)>> {
    let after = after.map(|(key, id)| key::upload(bucket, key.as_bytes(), id));
    let rows = page::<UploadRow>(view, &key::uploads(bucket, prefix.as_bytes()), after.as_deref(), limit)?;
    let split = |row_key: &[u8]| {
        let (key, id) = key::split_upload(row_key)?;
        Some((String::from_utf8(key.to_vec()).ok()?, id))
    };
    Ok(rows.into_iter().filter_map(|(k, row)| split(&k).map(|(key, id)| (key, id, row))).collect())
}

/// A namespace of the lake.
pub fn namespace(view: &dyn KvView, name: &str) -> Result<Option<NamespaceRow>> {
    get(view, &key::namespace(name))
}

/// Namespaces by name, after `after`, at most `limit`, those nested in others too.
pub fn namespaces(
    view: &dyn KvView,
    prefix: &str,
    after: Option<&str>,
    limit: usize,
) -> Result<Vec<(String, NamespaceRow)>> {
    let rows = page(view, &key::namespace(prefix), after.map(key::namespace).as_deref(), limit)?;
    let name = |key: &[u8]| String::from_utf8(key.get(1..)?.to_vec()).ok();
    Ok(rows.into_iter().filter_map(|(key, row)| Some((name(&key)?, row))).collect())
}

/// A table or view.
pub fn relation(view: &dyn KvView, namespace: &str, name: &str) -> Result<Option<RelationRow>> {
    get(view, &key::relation(namespace, name))
}

/// Tables and views of a namespace by name, after `after`, at most `limit`.
pub fn relations(
    view: &dyn KvView,
    namespace: &str,
    after: Option<&str>,
    limit: usize,
) -> Result<Vec<(String, RelationRow)>> {
    let after = after.map(|name| key::relation(namespace, name));
    let rows = page(view, &key::relation(namespace, ""), after.as_deref(), limit)?;
    let name = |key: &[u8]| Some(key::split_relation(key)?.1.to_owned());
    Ok(rows.into_iter().filter_map(|(key, row)| Some((name(&key)?, row))).collect())
}

/// Commits of a relation, the newest first, at most `limit`.
pub fn relation_commits(
    view: &dyn KvView,
    relation: RelationId,
    limit: usize,
) -> Result<Vec<(u64, RelationCommitRow)>> {
    let prefix = key::relation_commit(relation, None);
    let mut out = Vec::new();
    let mut failed: Option<Error> = None;
    view.scan_back(&prefix, &prefix_end(&prefix), &mut |key, value| {
        if failed.is_some() || out.len() >= limit {
            return Visit::Break(());
        }
        match (key.last_chunk::<8>(), codec::decode(value)) {
            (Some(version), Ok(row)) => out.push((u64::from_be_bytes(*version), row)),
            (None, _) => {}
            (_, Err(e)) => failed = Some(e),
        }
        Visit::Continue(())
    })?;
    failed.map_or(Ok(out), Err)
}

/// Whether some relation has its location in a bucket.
pub fn has_locations(view: &dyn KvView, bucket: BucketId) -> Result<bool> {
    Ok(view.get(&key::locations(bucket))?.is_some())
}

/// The location of a relation that an object key lies in.
pub fn location_of(
    view: &dyn KvView,
    bucket: BucketId,
    key: &str,
) -> Result<Option<(Location, LocationRow)>> {
    crate::apply::location_of(view, bucket, key)
}

/// Whether a file is condemned (L2).
pub fn is_condemned(view: &dyn KvView, bucket: BucketId, key: &str) -> Result<bool> {
    Ok(view.get(&key::condemned(bucket, key))?.is_some())
}

/// Condemned files, at most `limit` of those behind `after`, those of one bucket together.
pub fn condemned(
    view: &dyn KvView,
    after: Option<(BucketId, &str)>,
    limit: usize,
) -> Result<Vec<(BucketId, String, CondemnedRow)>> {
    let after = after.map(|(bucket, name)| key::condemned(bucket, name));
    let rows = page(view, &key::table(key::Table::Condemned), after.as_deref(), limit)?;
    let split = |key: &[u8]| key::split_in_bucket(key).map(|(bucket, name)| (bucket, name.to_owned()));
    Ok(rows.into_iter().filter_map(|(k, row)| split(&k).map(|(bucket, name)| (bucket, name, row))).collect())
}

/// Locations of relations that were dropped, at most `limit` of those behind `after`.
pub fn dropped_locations(
    view: &dyn KvView,
    after: Option<&Location>,
    limit: usize,
) -> Result<Vec<(Location, LocationRow)>> {
    let after = after.map(|at| key::location(at.bucket, &at.prefix));
    let prefix = key::table(key::Table::Location);
    let from = after.map_or_else(|| prefix.to_vec(), |key| [&key[..], &[0]].concat());
    let (mut out, mut failed) = (Vec::new(), None);
    view.scan(&from, &prefix_end(&prefix), &mut |key, value| {
        match codec::decode::<LocationRow>(value) {
            Ok(row) if row.dropped.is_some() => {
                out.extend(
                    key::split_in_bucket(key)
                        .map(|(bucket, prefix)| (Location { bucket, prefix: prefix.to_owned() }, row)),
                );
            }
            Ok(_) => {}
            Err(e) => failed = Some(e),
        }
        if failed.is_some() || out.len() >= limit { Visit::Break(()) } else { Visit::Continue(()) }
    })?;
    failed.map_or(Ok(out), Err)
}

/// Write jobs, at most `limit`.
pub fn write_jobs(view: &dyn KvView, limit: usize) -> Result<Vec<(JobId, WriteJobRow)>> {
    let rows = page(view, &key::table(key::Table::WriteJob), None, limit)?;
    let id = |key: &[u8]| Some(JobId(uuid::Uuid::from_slice(key.get(1..)?).ok()?));
    Ok(rows.into_iter().filter_map(|(key, row)| Some((id(&key)?, row))).collect())
}

/// The locations of others that a relation may name files in, if it is a clone.
pub fn hold(view: &dyn KvView, relation: RelationId) -> Result<Option<HoldRow>> {
    get(view, &key::hold(relation))
}

/// All clones, at most `limit`, and what they hold.
pub fn holds(view: &dyn KvView, limit: usize) -> Result<Vec<(RelationId, HoldRow)>> {
    let rows = page(view, &key::table(key::Table::Hold), None, limit)?;
    let id = |key: &[u8]| Some(RelationId(uuid::Uuid::from_slice(key.get(1..)?).ok()?));
    Ok(rows.into_iter().filter_map(|(key, row)| Some((id(&key)?, row))).collect())
}

/// Batches of a relation that have arrived and stand in none of its files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HotBatches {
    /// The watermark: where they begin.
    pub after: u64,
    /// Their numbers are those that follow.
    pub batches: Vec<HotBatchRow>,
    /// Plain bytes of all of them.
    pub bytes: u64,
}

impl HotBatches {
    /// The number of the last one; the watermark if there are none.
    pub fn last(&self) -> u64 {
        self.after.saturating_add(u64::try_from(self.batches.len()).unwrap_or(u64::MAX))
    }
}

/// What has arrived for a relation and stands in none of its files, the oldest first, at most `limit` batches.
pub fn hot(view: &dyn KvView, relation: RelationId, limit: usize) -> Result<HotBatches> {
    let Some(row) = get::<HotRow>(view, &key::hot(relation))? else { return Ok(HotBatches::default()) };
    let after = row.absorbed;
    if row.last == after {
        return Ok(HotBatches { after, ..HotBatches::default() });
    }
    let last = key::hot_batch(relation, after);
    let batches = page(view, &key::hot_batches(relation), Some(&last), limit)?;
    Ok(HotBatches { after, batches: batches.into_iter().map(|(_, row)| row).collect(), bytes: row.bytes })
}

/// Relations for which anything has arrived since they are there, at most `limit` of those behind `after`.
pub fn hot_relations(
    view: &dyn KvView,
    after: Option<RelationId>,
    limit: usize,
) -> Result<Vec<(RelationId, HotRow)>> {
    let rows = page(view, &key::table(key::Table::Hot), after.map(key::hot).as_deref(), limit)?;
    let id = |key: &[u8]| Some(RelationId(uuid::Uuid::from_slice(key.get(1..)?).ok()?));
    Ok(rows.into_iter().filter_map(|(key, row)| Some((id(&key)?, row))).collect())
}

/// FNV-1a over every row of the state, in order: equal on all replicas at one sequence (I6).
pub fn state_hash(view: &dyn KvView) -> Result<u64> {
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    let mut mix = |bytes: &[u8]| {
        for byte in bytes.len().to_be_bytes().iter().chain(bytes) {
            hash = (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
    };
    view.scan(&[], &[], &mut |key, value| {
        mix(key);
        mix(value);
        Visit::Continue(())
    })?;
    Ok(hash)
}
