//! Rows that stand in no file yet: numbered as they come, known again if they come twice, gone in the command that
//! names the files which hold them (H1, H2, H5).

use benteng_host::planted::{Bug, planted};
use benteng_host::prefix_end;

use super::{Now, SECOND, Step, object};
use crate::ids::*;
use crate::row::*;
use crate::{Answer, LakeRejection, PutHot, Result, Tx, key};

/// Batches of a table that may wait for a file; senders wait beyond it (I7).
pub const HOT_BATCHES_MAX: u64 = 5000;
/// Bytes of theirs that may wait.
const HOT_BYTES_MAX: u64 = 256 << 20;
/// How long a request is known again, and how many of a table are.
const REMEMBERED: (i64, u64) = (3600 * SECOND, 20_000);
/// Batches whose requests one command forgets at most.
const FORGET_MAX: usize = 4;

/// The folder of a table's location that holds them.
const HOT: &str = "hot/";

/// The key of a batch's object: in the table's location, where nobody but the site deletes or replaces (L4).
pub fn hot_key(location: &Location, number: u64) -> String {
    format!("{}{HOT}{number:016x}", location.prefix)
}

/// Whether a key is one of those.
pub fn is_hot(location: &Location, key: &str) -> bool {
    key.strip_prefix(&location.prefix).is_some_and(|rest| rest.starts_with(HOT))
}

pub(super) fn put(tx: &mut Tx<'_>, hot: &PutHot, now: Now) -> Step<Answer> {
    let PutHot { relation, location, requests, put } = hot;
    let place: Option<LocationRow> = tx.get(&key::location(location.bucket, &location.prefix))?;
    if place.is_none_or(|row| row.relation != *relation || row.dropped.is_some())
        || put.bucket != location.bucket
    {
        return Err(LakeRejection::NoSuchRelation(location.prefix.clone()).into());
    }
    let mut row: HotRow = tx.get(&key::hot(*relation))?.unwrap_or_default();
    if row.last.saturating_sub(row.absorbed) >= HOT_BATCHES_MAX || row.bytes >= HOT_BYTES_MAX {
        return Err(LakeRejection::HotFull.into());
    }
    let number = row.last.saturating_add(1);
    let (mut rows, mut fresh, mut skipped) = (0_u32, Vec::new(), Vec::new());
    for request in requests {
        let end = rows.saturating_add(request.rows);
        let known = |known: RequestKey| -> Result<bool> {
            Ok(fresh.contains(&known) || tx.has(&key::hot_request(*relation, &known))?)
        };
        match request.key {
            Some(known_by) if known(known_by)? && !planted(Bug::RepeatedTaken) => skipped.push((rows, end)),
            Some(known_by) => fresh.push(known_by),
            None => {}
        }
        rows = end;
    }
    if !requests.is_empty() && skipped.len() == requests.len() {
        return Err(LakeRejection::Repeated.into());
    }
    let answer = object::store(tx, put, &hot_key(location, number), now)?;
    if let Answer::Replace(_) = answer {
        return Ok(answer);
    }
    for known_by in &fresh {
        tx.put(key::hot_request(*relation, known_by), &Mark);
    }
    row.last = number;
    row.bytes = row.bytes.saturating_add(put.size);
    row.requests = row.requests.saturating_add(count(&fresh));
    tx.put(key::hot_batch(*relation, number), &HotBatchRow { at: now.at, rows, skipped, requests: fresh });
    forget(tx, *relation, &mut row, now)?;
    tx.put(key::hot(*relation), &row);
    Ok(answer)
}

fn count(requests: &[RequestKey]) -> u64 {
    u64::try_from(requests.len()).unwrap_or(u64::MAX)
}

/// Forgets the requests of old batches.
fn forget(tx: &mut Tx<'_>, relation: RelationId, row: &mut HotRow, now: Now) -> Result<()> {
    let (kept, most) = REMEMBERED;
    for _ in 0..FORGET_MAX {
        let next = row.remembered.saturating_add(1);
        let row_key = key::hot_batch(relation, next);
        // What is beyond the watermark is read yet.
        let batch = if next <= row.absorbed { tx.get::<HotBatchRow>(&row_key)? } else { return Ok(()) };
        if let Some(batch) = batch {
            if now.at.0 - batch.at.0 < kept && row.requests <= most {
                return Ok(());
            }
            for known_by in &batch.requests {
                tx.delete(key::hot_request(relation, known_by));
            }
            row.requests = row.requests.saturating_sub(count(&batch.requests));
            tx.delete(row_key);
        }
        row.remembered = next;
    }
    Ok(())
}

/// The table's files hold all batches after `from`, up to `to`: their objects go, the watermark advances (H2).
pub(super) fn absorb(tx: &mut Tx<'_>, table: &RelationRow, (from, to): (u64, u64), now: Now) -> Step<()> {
    let mut row: HotRow = tx.get(&key::hot(table.id))?.unwrap_or_default();
    if (row.absorbed != from && !planted(Bug::AbsorbedTwice)) || to < from || to > row.last {
        return Err(LakeRejection::HotMoved.into());
    }
    let bucket = table.location.bucket;
    let mut usage = object::usage_of(tx, bucket)?;
    for number in from.saturating_add(1)..=to {
        // Nobody asks for one again that has no requests to know.
        let batch = key::hot_batch(table.id, number);
        if tx.get::<HotBatchRow>(&batch)?.is_some_and(|row| row.requests.is_empty()) {
            tx.delete(batch);
        }
        let name = hot_key(&table.location, number);
        if let Some(object) = tx.get::<ObjectRow>(&key::object(bucket, name.as_bytes()))? {
            object::remove(tx, (bucket, &name), &object, &mut usage, now)?;
            row.bytes = row.bytes.saturating_sub(object.size);
        }
    }
    tx.put(key::usage(bucket), &usage);
    row.absorbed = row.absorbed.max(to);
    tx.put(key::hot(table.id), &row);
    Ok(())
}

/// The table is gone, and nobody asks for what had arrived. The objects go with its files.
pub(super) fn drop(tx: &mut Tx<'_>, relation: RelationId) -> Result<()> {
    if tx.take::<HotRow>(key::hot(relation))?.is_none() {
        return Ok(());
    }
    let all = key::hot_batches(relation);
    for (batch, _) in tx.range::<HotBatchRow>(&all, &prefix_end(&all), usize::MAX)? {
        tx.delete(batch);
    }
    let all = key::hot_requests(relation);
    for (request, _) in tx.range::<Mark>(&all, &prefix_end(&all), usize::MAX)? {
        tx.delete(request);
    }
    Ok(())
}
