//! Buckets: resolve, list, create, delete; listings within one.

use benteng_host::{KvView, compute, probe, random_array};
use benteng_keys::BucketKey;
use benteng_meta::ids::*;
use benteng_meta::query::{After, Listed};
use benteng_meta::{Answer, BucketRow, Command, ObjectRow, Rejection, Revision, UsageRow, key, query};

use crate::core::Core;
use crate::{Bucket, Error, ListAfter, ListOptions, Page, Result, revision};

/// Uploads that are aborted per look at the state when a bucket is deleted.
const ABORT_PAGE: usize = 100;

pub(crate) fn bucket(name: &str, row: BucketRow) -> Bucket {
    Bucket { name: name.to_owned(), id: row.id, owner: row.owner, created: row.created }
}

/// The row of a bucket in `view`. Errors: `NoSuchBucket`, also if the name is another bucket's by now.
pub(crate) fn row(view: &dyn KvView, bucket: &Bucket) -> Result<BucketRow> {
    let row = query::bucket(view, &bucket.name)?.filter(|row| row.id == bucket.id);
    Ok(row.ok_or(Rejection::NoSuchBucket)?)
}

/// The key of a bucket, and the version that wraps it.
pub(crate) fn open_key(core: &Core, view: &dyn KvView, bucket: &Bucket) -> Result<(BucketKey, KekVersion)> {
    let row = row(view, bucket)?;
    Ok((core.keys.bucket_key(view, &row)?, row.kek))
}

/// As [`open_key`], from the local replica; from a read index if that does not know the bucket.
pub(crate) async fn fresh_key(core: &Core, bucket: &Bucket) -> Result<(BucketKey, KekVersion)> {
    match open_key(core, &*core.group.local()?, bucket) {
        Err(Error::Rejected(Rejection::NoSuchBucket)) => open_key(core, &*core.group.read().await?, bucket),
        opened => opened,
    }
}

pub(crate) async fn resolve(core: &Core, name: &str) -> Result<Bucket> {
    if let Some(row) = query::bucket(&*core.group.local()?, name)? {
        return Ok(bucket(name, row));
    }
    // It may have been created through another node a moment ago.
    current(core, name).await
}

pub(crate) async fn current(core: &Core, name: &str) -> Result<Bucket> {
    let row = query::bucket(&*core.group.read().await?, name)?;
    Ok(bucket(name, row.ok_or(Rejection::NoSuchBucket)?))
}

pub(crate) async fn all(
    core: &Core,
    prefix: &str,
    after: Option<&str>,
    limit: usize,
) -> Result<Page<Bucket>> {
    let view = core.group.read().await?;
    let rows = query::buckets(&*view, prefix, after, limit.saturating_add(1))?;
    Ok(page(rows.into_iter().map(|(name, row)| bucket(&name, row)).collect(), limit))
}

/// Cuts the line that only tells whether more follow.
pub(crate) fn page<T>(mut lines: Vec<T>, limit: usize) -> Page<T> {
    // A page of no lines would go on for ever.
    let more = limit > 0 && lines.len() > limit;
    lines.truncate(limit);
    Page { lines, more }
}

pub(crate) async fn create(core: &Core, name: &str, owner: &str) -> Result<Bucket> {
    let random = &*core.host.random;
    let id = BucketId::from_random(random_array(random));
    // Apply decides; only the newest key version comes from this state, and a newcomer's may have none yet.
    let (key, kek) = core.keys.new_bucket_key(&*core.group.read().await?, id, random)?;
    let (name, owner) = (name.to_owned(), owner.to_owned());
    let command = Command::CreateBucket { name: name.clone(), id, owner: owner.clone(), key, kek };
    match core.group.propose(command, None).await? {
        Answer::Committed(created) => Ok(Bucket { name, id, owner, created }),
        other => Err(Error::Unknown { why: format!("the creation of bucket {name} answered {other:?}") }),
    }
}

pub(crate) async fn delete(core: &Core, bucket: &Bucket) -> Result<()> {
    let mut after = None;
    loop {
        let uploads = abortable(&*core.group.read().await?, bucket, after.as_ref())?;
        after = uploads.get(ABORT_PAGE - 1).cloned();
        for (key, upload) in uploads {
            deletable(&*core.group.local()?, bucket)?;
            let command = Command::AbortUpload { bucket: bucket.id, key, upload };
            match core.group.propose(command, None).await {
                Ok(_) | Err(benteng_consensus::Error::Rejected(Rejection::NoSuchUpload)) => {}
                Err(e) => return Err(e.into()),
            }
        }
        if after.is_none() {
            break;
        }
    }
    probe("bucket_about_to_be_deleted");
    let name = bucket.name.clone();
    let older = revision::lacking(core, Revision::BUCKETS_DELETED_BY_ID).await?;
    let command = if older.is_empty() {
        Command::DeleteBucket { name, id: bucket.id }
    } else {
        tracing::warn!(nodes = ?older, "a bucket is deleted by its name alone: these nodes are of an older release, or do not answer");
        Command::DeleteBucketByName { name }
    };
    core.group.propose(command, None).await?;
    Ok(())
}

/// Refuses as `apply` would once the uploads are gone: nothing is aborted for a deletion that cannot be.
fn deletable(view: &dyn KvView, bucket: &Bucket) -> Result<()> {
    let usage: UsageRow = query::get(view, &key::usage(bucket.id))?.ok_or(Rejection::NoSuchBucket)?;
    let locations = view.get(&key::locations(bucket.id)).map_err(benteng_meta::Error::from)?;
    if usage.objects > 0 || locations.is_some() {
        return Err(Rejection::BucketNotEmpty.into());
    }
    Ok(())
}

/// The next page of uploads of a bucket that holds nothing else.
fn abortable(
    view: &dyn KvView,
    bucket: &Bucket,
    after: Option<&(String, BlobId)>,
) -> Result<Vec<(String, BlobId)>> {
    row(view, bucket)?;
    deletable(view, bucket)?;
    let after = after.map(|(key, upload)| (key.as_str(), *upload));
    let uploads = query::uploads(view, bucket.id, "", after, ABORT_PAGE)?;
    Ok(uploads.into_iter().map(|(key, upload, _)| (key, upload)).collect())
}

pub(crate) async fn usage(core: &Core, bucket: &Bucket) -> Result<UsageRow> {
    let row: Option<UsageRow> = query::get(&*core.group.read().await?, &key::usage(bucket.id))?;
    Ok(row.ok_or(Rejection::NoSuchBucket)?)
}

/// A full page takes more than a millisecond: on the node's own threads, a few of them at once held up every commit that
/// the node has a part in.
pub(crate) async fn list<T: Send + 'static>(
    core: &Core,
    bucket: &Bucket,
    options: ListOptions,
    make: impl FnOnce(Page<Listed<ObjectRow>>) -> T + Send + 'static,
) -> Result<T> {
    let view = core.group.read().await?;
    let id = row(&*view, bucket)?.id;
    let turn = core.listings.take(&*core.host.clock, 1).await?;
    let page = move || {
        // Until the end, though whoever asked may be gone.
        let _turn = turn;
        objects(&*view, id, &options).map(make)
    };
    compute(&*core.host.tasks, "list", page).await.map_err(|e| Error::Unavailable { why: e.to_string() })?
}

fn objects(view: &dyn KvView, bucket: BucketId, options: &ListOptions) -> Result<Page<Listed<ObjectRow>>> {
    let ListOptions { prefix, delimiter, after, limit } = options;
    if *limit == 0 {
        return Ok(Page { lines: Vec::new(), more: false });
    }
    let after = match after {
        ListAfter::Start => After::Start,
        ListAfter::Key(key) => After::Key(key),
        ListAfter::Line(line) => After::Line(line),
    };
    let (lines, more) = query::list_objects(view, bucket, prefix, delimiter, after, *limit)?;
    Ok(Page { lines, more })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use benteng_meta::{Described, UploadRow, codec};
    use bytes::Bytes;

    use super::*;

    #[test]
    fn uploads_are_aborted_page_by_page_while_nothing_else_keeps_the_bucket() {
        let (id, created) = (BucketId::default(), SiteTime(0));
        let row = BucketRow { id, owner: String::new(), created, key: Bytes::new(), kek: KekVersion(1) };
        let usage = |objects| (key::usage(id), codec::encode(&UsageRow { objects, bytes: 0, uploads: 130 }));
        let mut rows = BTreeMap::from([(key::bucket("arsip"), codec::encode(&row)), usage(0)]);
        let of = bucket("arsip", row);
        let (dek, described) = (Bytes::new(), Described::default());
        let upload = UploadRow { owner: String::new(), created, dek, described, checksum: None };
        for n in 0..130 {
            rows.insert(key::upload(id, b"besar", BlobId::from_random([n; 16])), codec::encode(&upload));
        }
        let first = abortable(&rows, &of, None).expect("only uploads");
        let second = abortable(&rows, &of, first.last()).expect("only uploads");
        assert_eq!((first.len(), second.len()), (100, 30));
        for (row_key, value) in [usage(1), (key::locations(id), Bytes::new())] {
            let mut rows = rows.clone();
            rows.insert(row_key, value);
            let second = abortable(&rows, &of, first.last());
            assert!(matches!(second, Err(Error::Rejected(Rejection::BucketNotEmpty))), "{second:?}");
        }
    }
}
