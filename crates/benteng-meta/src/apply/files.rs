//! The fence around files of the lake: create-only (L4), and removed by mark, examine, sweep (L2).

use benteng_host::planted::{Bug, planted};

use super::{Now, Step, is_hot};
use crate::ids::*;
use crate::row::*;
use crate::{Answer, Checksum, ETag, Head, LakeRejection, Looked, Rejection, Result, Spared, Tx, key};

/// Steps of a location: a look for it costs one row a step.
const STEPS_MAX: usize = 16;
/// Locations that a clone holds: of a clone of a clone, those of both.
const HOLDS_MAX: usize = 64;
/// Files of one command.
pub const FILES_MAX: usize = 1000;

/// The location that an object key lies in: one at most, for they do not nest (L3).
pub(crate) fn location_of(
    view: &dyn benteng_host::KvView,
    bucket: BucketId,
    key: &str,
) -> Result<Option<(Location, LocationRow)>> {
    // Most buckets have none, and pay one row that is not there.
    if !crate::query::has_locations(view, bucket)? {
        return Ok(None);
    }
    for (at, _) in key.match_indices('/').take(STEPS_MAX) {
        let prefix = &key[..=at];
        if let Some(row) = crate::query::get(view, &key::location(bucket, prefix))? {
            return Ok(Some((Location { bucket, prefix: prefix.to_owned() }, row)));
        }
    }
    Ok(None)
}

/// What is to stand under a key: a file of the lake may be written again, never as another one (L4).
pub(super) fn may_replace(
    tx: &Tx<'_>,
    bucket: BucketId,
    key: &str,
    current: &ObjectRow,
    (size, etag, checksum): (u64, &ETag, Option<&Checksum>),
) -> Step<()> {
    if location_of(tx, bucket, key)?.is_none() {
        return Ok(());
    }
    let tags = current.etag == *etag;
    let same = current.size == size && (tags || same_checksum(tx, current, checksum)?);
    if same || planted(Bug::FileReplaced) { Ok(()) } else { Err(LakeRejection::FileExists.into()) }
}

/// Whether both have a checksum of the whole, and the same one. Part lists may differ where the bytes do not.
fn same_checksum(tx: &Tx<'_>, current: &ObjectRow, new: Option<&Checksum>) -> Result<bool> {
    let whole = |checksum: &Checksum| checksum.composite.is_none();
    let Some(new) = new.filter(|checksum| whole(checksum)) else { return Ok(false) };
    let blob: Option<BlobRow> = tx.get(&key::blob(current.blob))?;
    let old = blob.and_then(|blob| blob.checksum).filter(whole);
    Ok(old.is_some_and(|old| old.kind == new.kind && old.value == new.value))
}

/// Whether an object may be deleted by whoever asks: files of the lake go by [`sweep`] alone.
pub(super) fn may_delete(
    tx: &Tx<'_>,
    bucket: BucketId,
    key: &str,
) -> Result<std::result::Result<(), Rejection>> {
    let fenced = location_of(tx, bucket, key)?.is_some();
    Ok(if fenced { Err(LakeRejection::FileOfTable.into()) } else { Ok(()) })
}

/// Makes a location create-only. Errors: it is not one, or another one lies within it or around it (L3).
pub(super) fn fence(tx: &mut Tx<'_>, location: &Location, relation: RelationId) -> Step<()> {
    let Location { bucket, prefix } = location;
    let steps = prefix.matches('/').count();
    let sound = prefix.ends_with('/') && prefix.len() <= 512 && steps <= STEPS_MAX;
    if !sound || prefix.split_terminator('/').any(|step| matches!(step, "" | "." | "..")) {
        return Err(LakeRejection::InvalidLocation(prefix.clone()).into());
    }
    super::object::usage_of(tx, *bucket)?;
    let around = location_of(tx, *bucket, prefix)?;
    let row_key = key::location(*bucket, prefix);
    if let Some((same, row)) = &around
        && same == location
        && row.dropped.is_some()
    {
        // Registered again: whoever looked at its files before must look again. A clone becomes a table of its own.
        tx.delete(key::hold(row.relation));
        tx.put(row_key, &LocationRow { relation, epoch: row.epoch + 1, dropped: None });
        return Ok(());
    }
    let below: Vec<(_, LocationRow)> = tx.range(&row_key, &benteng_host::prefix_end(&row_key), 1)?;
    if around.is_some() && !planted(Bug::LocationsNest) || !below.is_empty() {
        return Err(LakeRejection::LocationTaken(prefix.clone()).into());
    }
    // What was written there before is going, and nobody has looked whether the relation names it (L2).
    let condemned = key::condemned(*bucket, prefix);
    let going: Vec<(_, CondemnedRow)> = tx.range(&condemned, &benteng_host::prefix_end(&condemned), 1)?;
    if !going.is_empty() {
        return Err(LakeRejection::FilesCondemned(prefix.clone()).into());
    }
    tx.put(row_key, &LocationRow { relation, epoch: 0, dropped: None });
    let mut locations: LocationsRow = tx.get(&key::locations(*bucket))?.unwrap_or_default();
    locations.count += 1;
    tx.put(key::locations(*bucket), &locations);
    Ok(())
}

/// Whether a commit's metadata file is there, in the relation's location (L3).
pub(super) fn within(tx: &Tx<'_>, location: &Location, head: &Head) -> Step<()> {
    let there = head.metadata.starts_with(&location.prefix)
        && tx.has(&key::object(location.bucket, head.metadata.as_bytes()))?;
    if there { Ok(()) } else { Err(LakeRejection::NoSuchMetadata(head.metadata.clone()).into()) }
}

/// The relation is gone; its files stay under the fence until they are swept.
pub(super) fn release(tx: &mut Tx<'_>, row: &RelationRow, now: Now) -> Result<()> {
    let row_key = key::location(row.location.bucket, &row.location.prefix);
    if let Some(location) = tx.get::<LocationRow>(&row_key)? {
        // Whoever looked at the files while it lived must look again.
        let epoch = location.epoch + 1;
        tx.put(row_key, &LocationRow { epoch, dropped: Some(now.at), ..location });
    }
    if let Some(hold) = tx.get::<HoldRow>(&key::hold(row.id))? {
        let ended = Some((row.bucket.clone(), row.metadata.clone()));
        tx.put(key::hold(row.id), &HoldRow { ended, ..hold });
    }
    Ok(())
}

/// Lets a clone name files of other locations (L3). Those that it names stay while it does.
pub(super) fn hold(tx: &mut Tx<'_>, clone: &RelationRow, locations: &[Location]) -> Step<()> {
    if locations.is_empty() || locations.len() > HOLDS_MAX {
        return Err(LakeRejection::TooManyChanges { limit: HOLDS_MAX }.into());
    }
    for Location { bucket, prefix } in locations {
        // One bucket: files of a table are condemned and spared by their keys.
        if *bucket != clone.location.bucket || !tx.has(&key::location(*bucket, prefix))? {
            return Err(LakeRejection::InvalidLocation(prefix.clone()).into());
        }
    }
    tx.put(key::hold(clone.id), &HoldRow { locations: locations.to_vec(), ended: None });
    Ok(())
}

/// Whether nothing was condemned since a commit looked at the files that it names (L2).
pub(super) fn still_as_looked(tx: &Tx<'_>, looked: &[Looked]) -> Step<()> {
    for Looked { location, epoch } in looked {
        let row: Option<LocationRow> = tx.get(&key::location(location.bucket, &location.prefix))?;
        if row.is_none_or(|row| row.epoch != *epoch) && !planted(Bug::CondemnedNamed) {
            return Err(LakeRejection::FilesCondemned(location.prefix.clone()).into());
        }
    }
    Ok(())
}

/// Mark: from now on no commit may name these files (L2). Those that are not there are left out, and what has arrived for a
/// table: no metadata names it, and it is nowhere else (H1).
pub(super) fn condemn(tx: &mut Tx<'_>, bucket: BucketId, keys: &[String], now: Now) -> Step<Answer> {
    bounded(keys.len())?;
    let mut marked = Vec::new();
    for name in keys {
        let Some(object) = tx.get::<ObjectRow>(&key::object(bucket, name.as_bytes()))? else { continue };
        let hot = |(place, row): (Location, LocationRow)| row.dropped.is_none() && is_hot(&place, name);
        if location_of(tx, bucket, name)?.is_some_and(hot) {
            continue;
        }
        tx.put(key::condemned(bucket, name), &CondemnedRow { blob: object.blob, at: now.at });
        marked.push(name);
    }
    look_again(tx, bucket, marked)?;
    Ok(Answer::Committed(now.at))
}

/// Whoever looked at files of these locations, to name them or to give them up, must look again.
fn look_again<'a>(
    tx: &mut Tx<'_>,
    bucket: BucketId,
    keys: impl IntoIterator<Item = &'a String>,
) -> Result<()> {
    let mut touched = std::collections::BTreeMap::new();
    for name in keys {
        touched.extend(location_of(tx, bucket, name)?);
    }
    for (location, row) in touched {
        tx.put(key::location(bucket, &location.prefix), &LocationRow { epoch: row.epoch + 1, ..row });
    }
    Ok(())
}

/// Sweep: removes those condemned files that the examination found unnamed (L2).
pub(super) fn sweep(
    tx: &mut Tx<'_>,
    bucket: BucketId,
    gone: &[String],
    spared: &[String],
    now: Now,
) -> Step<Answer> {
    bounded(gone.len().saturating_add(spared.len()))?;
    let mut usage = super::object::usage_of(tx, bucket)?;
    for name in gone {
        let Some(condemned) = tx.take::<CondemnedRow>(key::condemned(bucket, name))? else { continue };
        let current: Option<ObjectRow> = tx.get(&key::object(bucket, name.as_bytes()))?;
        // Written again since: that body was not looked at.
        let Some(object) = current.filter(|object| object.blob == condemned.blob) else { continue };
        super::object::remove(tx, (bucket, name), &object, &mut usage, now)?;
    }
    unmark(tx, bucket, spared)?;
    tx.put(key::usage(bucket), &usage);
    Ok(Answer::Done)
}

/// Spares condemned files that the examination found named, if their relation still is what it was then: a commit
/// since may have given them up, and counts on the marks (L2).
pub(super) fn spare(tx: &mut Tx<'_>, spared: &Spared) -> Step<Answer> {
    let Spared { namespace, name, id, version, keys } = spared;
    bounded(keys.len())?;
    let called = || format!("{}.{name}", super::lake::shown(namespace));
    let row: Option<RelationRow> = tx.get(&key::relation(namespace, name))?;
    let row = row.ok_or_else(|| LakeRejection::NoSuchRelation(called()))?;
    if (row.id, row.version) != (*id, *version) && !planted(Bug::SparedLate) {
        return Err(LakeRejection::CommitConflict(called()).into());
    }
    unmark(tx, row.location.bucket, keys)?;
    Ok(Answer::Done)
}

fn unmark(tx: &mut Tx<'_>, bucket: BucketId, keys: &[String]) -> Result<()> {
    let mut unmarked = Vec::new();
    for name in keys {
        if tx.take::<CondemnedRow>(key::condemned(bucket, name))?.is_some() {
            unmarked.push(name);
        }
    }
    // A commit that takes the last name from them counts on the mark: without it they would stay for ever.
    if planted(Bug::SparedSilently) { Ok(()) } else { look_again(tx, bucket, unmarked) }
}

/// Takes the fence away from a dropped relation's location that is empty by now.
pub(super) fn open_location(tx: &mut Tx<'_>, location: &Location) -> Step<Answer> {
    let Location { bucket, prefix } = location;
    let row_key = key::location(*bucket, prefix);
    let Some(row) = tx.get::<LocationRow>(&row_key)? else { return Ok(Answer::Done) };
    let objects = key::object(*bucket, prefix.as_bytes());
    let left: Vec<(_, ObjectRow)> = tx.range(&objects, &benteng_host::prefix_end(&objects), 1)?;
    if row.dropped.is_none() || !left.is_empty() {
        return Err(LakeRejection::LocationTaken(prefix.clone()).into());
    }
    tx.delete(row_key);
    tx.delete(key::hold(row.relation));
    let mut locations: LocationsRow = tx.get(&key::locations(*bucket))?.unwrap_or_default();
    locations.count = locations.count.saturating_sub(1);
    if locations.count == 0 {
        tx.delete(key::locations(*bucket));
    } else {
        tx.put(key::locations(*bucket), &locations);
    }
    Ok(Answer::Done)
}

/// Registers files that are being written, so that they go if their writer does (L2). The relation that is to name
/// them may be there already, or come with the same commit.
pub(super) fn begin_job(tx: &mut Tx<'_>, job: JobId, row: &WriteJobRow, now: Now) -> Step<Answer> {
    tx.put(key::write_job(job), &WriteJobRow { began: now.at, ..row.clone() });
    Ok(Answer::Committed(now.at))
}

/// Forgets a job whose files are gone.
pub(super) fn end_job(tx: &mut Tx<'_>, job: JobId) -> Step<Answer> {
    tx.delete(key::write_job(job));
    Ok(Answer::Done)
}

fn bounded(files: usize) -> Step<()> {
    if files > FILES_MAX { Err(LakeRejection::TooManyChanges { limit: FILES_MAX }.into()) } else { Ok(()) }
}
