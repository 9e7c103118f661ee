//! DELETE of objects, in commands of bounded weight: every replica moves a row for each part, and applies nothing
//! else meanwhile (I7).

use benteng_host::{KvView, compute};
use benteng_meta::apply::chunks_of;
use benteng_meta::ids::BucketId;
use benteng_meta::{Answer, Command, DeleteKey, Match, Rejection, query};

use crate::core::Core;
use crate::{Bucket, Error, Result, bulk};

/// Keys of one command.
const KEYS_MAX: usize = 1000;
/// Parts and chunks of one command, unless one object has more. Each chunk may stand in the repair queue.
const ROWS_MAX: u64 = 20_000;
/// Encoded keys and conditions of one command: well below what the log takes.
const BYTES_MAX: usize = 2 << 20;
/// The most that a tag takes when encoded; the lengths around a key take less.
const TAG_BYTES: usize = 20;

/// What came of each key.
type Deleted = Vec<std::result::Result<(), Rejection>>;

/// Cuts `keys` as a DELETE of them would be, for whoever buries objects by another command. Keeps their order.
///
/// Errors: the state cannot be read.
pub fn split_deletion(view: &dyn KvView, bucket: BucketId, keys: &[String]) -> Result<Vec<Vec<String>>> {
    let keys = keys.iter().map(|key| DeleteKey { key: key.clone(), if_match: None }).collect();
    let pieces = split(view, bucket, keys)?.into_iter();
    Ok(pieces.map(|piece| piece.into_iter().map(|named| named.key).collect()).collect())
}

pub(crate) async fn objects(core: &Core, of: &Bucket, keys: Vec<DeleteKey>) -> Result<Deleted> {
    let bucket = of.id;
    let pieces = match keys.len() {
        0 => Vec::new(),
        1 => vec![keys],
        _ => {
            // A replica that lags would take what it does not know yet for light.
            let view = core.group.read().await?;
            let pieces = compute(&*core.host.tasks, "delete", move || split(&*view, bucket, keys)).await;
            pieces.map_err(|e| Error::Unavailable { why: e.to_string() })??
        }
    };
    let mut deleted = Vec::new();
    for keys in pieces {
        note(&mut deleted, propose(core, bucket, keys).await)?;
    }
    Ok(deleted)
}

async fn propose(core: &Core, bucket: BucketId, keys: Vec<DeleteKey>) -> Result<Answer> {
    let turn = bulk::turn(core, keys.iter().map(encoded_bytes).sum()).await?;
    turn.propose(Command::DeleteObjects { bucket, keys }).await
}

/// At most.
fn encoded_bytes(key: &DeleteKey) -> usize {
    let tags = if let Some(Match::Tags(tags)) = &key.if_match { tags.len() } else { 0 };
    key.key.len() + TAG_BYTES * (1 + tags)
}

/// The keys of each command, in their order.
fn split(view: &dyn KvView, bucket: BucketId, keys: Vec<DeleteKey>) -> Result<Vec<Vec<DeleteKey>>> {
    let mut pieces: Vec<Vec<DeleteKey>> = Vec::new();
    let (mut rows, mut bytes) = (0, 0);
    for key in keys {
        let object = query::object(view, bucket, &key.key)?;
        let its_rows =
            object.map_or(0, |row| u64::from(row.etag.parts.unwrap_or(1)) + u64::from(chunks_of(row.size)));
        let its_bytes = encoded_bytes(&key);
        rows += its_rows;
        bytes += its_bytes;
        match pieces.last_mut() {
            Some(piece) if piece.len() < KEYS_MAX && rows <= ROWS_MAX && bytes <= BYTES_MAX => {
                piece.push(key);
            }
            _ => {
                pieces.push(vec![key]);
                (rows, bytes) = (its_rows, its_bytes);
            }
        }
    }
    Ok(pieces)
}

/// Adds the answer to one command to those before it.
fn note(deleted: &mut Deleted, answer: Result<Answer>) -> Result<()> {
    let why = match answer {
        Ok(Answer::Deleted(of_these)) => {
            deleted.extend(of_these);
            return Ok(());
        }
        Ok(other) => format!("the deletion answered {other:?}"),
        Err(e) if deleted.is_empty() => return Err(e),
        // Any other error would say that nothing has changed.
        Err(e) => format!("the deletion stopped after {} keys: {e}", deleted.len()),
    };
    Err(Error::Unknown { why })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use benteng_meta::ids::{BlobId, SiteTime, StateSeq};
    use benteng_meta::{ETag, ObjectRow, codec, key};

    use super::*;

    /// `count` like objects, each named with `tags` tags, take commands of `expected` keys.
    fn check(count: usize, size: u64, parts: Option<u16>, tags: usize, expected: &[usize]) {
        let (bucket, blob, etag) = (BucketId::default(), BlobId::default(), ETag { md5: [0; 16], parts });
        let row = ObjectRow { blob, size, etag, modified: SiteTime(0), seq: StateSeq(0), checksum: None };
        let named =
            |n: usize| DeleteKey { key: n.to_string(), if_match: Some(Match::Tags(vec![etag; tags])) };
        let keys: Vec<DeleteKey> = (0..count).map(named).collect();
        let stored = |named: &DeleteKey| (key::object(bucket, named.key.as_bytes()), codec::encode(&row));
        let view: BTreeMap<_, _> = keys.iter().map(stored).collect();
        let pieces = split(&view, bucket, keys.clone()).expect("readable");
        assert_eq!(pieces.iter().map(Vec::len).collect::<Vec<_>>(), expected);
        assert_eq!(pieces.concat(), keys);
    }

    #[test]
    fn i7_a_command_is_bounded_in_keys_rows_and_bytes() {
        check(1001, 1 << 20, None, 1, &[1000, 1]);
        check(12, 10 << 30, Some(1280), 1, &[5, 5, 2]);
        check(16, 5 << 30, None, 1, &[15, 1]);
        check(2, 5 << 40, Some(10_000), 1, &[1, 1]);
        check(3, 1, None, 50_000, &[2, 1]);
    }

    #[test]
    fn a_later_failure_does_not_say_that_nothing_was_done() {
        let failed = || Error::Unavailable { why: "no quorum".to_owned() };
        let mut deleted = Vec::new();
        assert!(matches!(note(&mut deleted, Err(failed())), Err(Error::Unavailable { .. })));
        note(&mut deleted, Ok(Answer::Deleted(vec![Ok(())]))).expect("it went well");
        assert!(matches!(note(&mut deleted, Err(failed())), Err(Error::Unknown { .. })));
    }
}
