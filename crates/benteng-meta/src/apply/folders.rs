//! Keeps the index of folders in step with the objects, and builds it where an older release has left none (decision 0072).
//!
//! A folder has two rows. Its tally changes with every object that comes or goes. Its mark stands beside those of its
//! siblings and changes never, so that a listing passes no earlier versions of it.

use benteng_host::planted::{Bug, planted};
use benteng_host::prefix_end;

use super::{Now, Step};
use crate::ids::BucketId;
use crate::row::*;
use crate::{Answer, Error, Result, Tx, key};

/// Objects that one command takes into the index at most.
pub const INDEXED_MAX: u16 = 1000;

/// There is an object `name` now, and was none.
pub(super) fn came(tx: &mut Tx<'_>, bucket: BucketId, name: &str, now: Now) -> Result<()> {
    if is_indexed(tx, bucket, name, now)? { count(tx, bucket, name) } else { Ok(()) }
}

/// The object `name` is gone.
pub(super) fn went(tx: &mut Tx<'_>, bucket: BucketId, name: &str, now: Now) -> Result<()> {
    if is_indexed(tx, bucket, name, now)? { discount(tx, bucket, name) } else { Ok(()) }
}

/// Takes the next `objects` objects into the index; with fewer left it is whole.
pub(super) fn index(tx: &mut Tx<'_>, objects: u16) -> Step<Answer> {
    let mut clock: ClockRow = tx.get(&key::clock())?.unwrap_or_default();
    if clock.folders == FolderIndex::Whole {
        return Ok(Answer::Done);
    }
    let mut indexed: IndexedRow = tx.take(key::indexed())?.unwrap_or_default();
    let (table, limit) = (key::table(key::Table::Object), usize::from(objects.min(INDEXED_MAX)));
    let from = [&indexed.upto[..], &[0]].concat().max(table.to_vec());
    let next: Vec<(_, ObjectRow)> = tx.range(&from, &prefix_end(&table), limit)?;
    clock.folders = if next.len() < limit { FolderIndex::Whole } else { FolderIndex::Partial };
    for (row_key, _) in next {
        let malformed = || Error::Decode { what: "object", why: "its key is malformed".into() };
        let (bucket, name) = key::split_in_bucket(&row_key).ok_or_else(malformed)?;
        count(tx, bucket, name)?;
        indexed = IndexedRow { upto: row_key, objects: indexed.objects.saturating_add(1) };
    }
    if clock.folders == FolderIndex::Partial {
        tx.put(key::indexed(), &indexed);
    }
    tx.put(key::clock(), &clock);
    Ok(Answer::Done)
}

/// What lies beyond a partial index is counted when that comes by, if it is still there.
fn is_indexed(tx: &Tx<'_>, bucket: BucketId, name: &str, now: Now) -> Result<bool> {
    Ok(match now.folders {
        FolderIndex::Absent => false,
        FolderIndex::Partial => {
            let indexed: IndexedRow = tx.get(&key::indexed())?.unwrap_or_default();
            key::object(bucket, name.as_bytes()) <= indexed.upto && !planted(Bug::IndexedAndForgotten)
        }
        FolderIndex::Whole => true,
    })
}

/// Counts an object in its folder, and each folder that is new in the one above it.
fn count(tx: &mut Tx<'_>, bucket: BucketId, name: &str) -> Result<()> {
    for (up, (depth, folder)) in folders_of(name).into_iter().enumerate().rev().enumerate() {
        let at = key::tally(bucket, folder);
        let before: Option<TallyRow> = tx.get(&at)?;
        let mut tally = before.unwrap_or_default();
        if up == 0 {
            tally.objects = tally.objects.saturating_add(1);
            tally.initials = tally.initials.with(name.as_bytes().get(folder.len()..).unwrap_or_default());
        } else {
            tally.folders = tally.folders.saturating_add(1);
        }
        tx.put(at, &tally);
        if before.is_some() || depth == 0 {
            break;
        }
        tx.put(key::folder(bucket, depth, folder.as_bytes()), &Mark);
    }
    Ok(())
}

/// Takes an object from its folder, and each folder that is empty then from the one above it.
fn discount(tx: &mut Tx<'_>, bucket: BucketId, name: &str) -> Result<()> {
    for (up, (depth, folder)) in folders_of(name).into_iter().enumerate().rev().enumerate() {
        let at = key::tally(bucket, folder);
        let mut tally: TallyRow = tx.get(&at)?.unwrap_or_default();
        let held = if up == 0 { &mut tally.objects } else { &mut tally.folders };
        *held = held.saturating_sub(1);
        if tally.objects == 0 {
            tally.initials = Initials::default();
        }
        if tally != TallyRow::default() {
            tx.put(at, &tally);
            break;
        }
        tx.delete(at);
        if depth > 0 && !planted(Bug::EmptyFolderStays) {
            tx.delete(key::folder(bucket, depth, folder.as_bytes()));
        }
    }
    Ok(())
}
