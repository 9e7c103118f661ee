//! Files of tables are written once (L4). `apply` lets a body with the same digests replace one, and must go on doing
//! so (decision 0032); but digests can be forged. So a gateway asks only to create, and answers a retry from what stands.

use benteng_host::KvView;
use benteng_host::planted::{Bug, planted};
use benteng_meta::ids::BucketId;
use benteng_meta::{
    BlobRow, Body, Checksum, Condition, ETag, LakeRejection, Match, ObjectRow, Rejection, query,
};

use crate::core::Core;
use crate::digest::md5_of_md5s;
use crate::{Error, PutDone, Result};

/// What is known of a body that found its key taken.
pub(crate) struct Offered<'a> {
    /// Of its parts; a PUT has one.
    pub(crate) sizes: &'a [u64],
    pub(crate) etag: ETag,
    pub(crate) checksum: Option<&'a Checksum>,
}

/// The condition to propose in place of `asked`, if that would let a file of a table be replaced.
///
/// Errors: `Unavailable` if the site must be asked, and does not answer.
pub(crate) async fn create_only(
    core: &Core,
    bucket: BucketId,
    key: &str,
    asked: &Condition,
) -> Result<Option<Condition>> {
    let needed = asked.if_none_match != Some(Match::Any)
        && !planted(Bug::FileReplaced)
        && is_fenced(core, bucket, key).await?;
    Ok(needed.then(|| Condition { if_match: asked.if_match.clone(), if_none_match: Some(Match::Any) }))
}

/// Whether a key lies in the location of a table. This replica may be behind: in a bucket with tables, a key that lies in
/// none of them is looked up again at a read index. The first table of a bucket, and one that is younger than this call, may
/// have the check of `apply` alone.
async fn is_fenced(core: &Core, bucket: BucketId, key: &str) -> Result<bool> {
    let local = core.group.local()?;
    if !query::has_locations(&*local, bucket)? {
        return Ok(false);
    }
    let is_known = query::location_of(&*local, bucket, key)?.is_some();
    drop(local);
    if is_known || planted(Bug::YoungTableOverlooked) {
        return Ok(is_known);
    }
    Ok(query::location_of(&*core.group.read().await?, bucket, key)?.is_some())
}

/// Answers a write that failed [`create_only`], from a `view` that is not older than the refusal.
///
/// Errors: `PreconditionFailed` by `asked`; `FileExists` for another body; `Unavailable` if the file is going.
pub(crate) fn answer(
    view: &dyn KvView,
    bucket: BucketId,
    key: &str,
    asked: &Condition,
    offered: &Offered<'_>,
) -> Result<PutDone> {
    let going = || Error::Unavailable { why: "the table's file under this key is being removed".to_owned() };
    let (object, blob) = standing(view, bucket, key)?.ok_or_else(going)?;
    let matches = |tags: &Match| tags.matches(&object.etag);
    if !asked.if_match.as_ref().is_none_or(matches) || asked.if_none_match.as_ref().is_some_and(matches) {
        return Err(Rejection::PreconditionFailed.into());
    }
    if !offered.looks_like(&object, &blob) {
        return Err(Rejection::Lake(LakeRejection::FileExists).into());
    }
    // The sweep would take what was just acknowledged.
    if query::is_condemned(view, bucket, key)? {
        return Err(going());
    }
    Ok(PutDone { etag: object.etag, checksum: blob.checksum, modified: object.modified })
}

/// The file of a table that is made of the parts behind `etag`: a completion that got [`answer`] left no row of its own.
pub(crate) fn completed(
    view: &dyn KvView,
    bucket: BucketId,
    key: &str,
    etag: ETag,
) -> Result<Option<PutDone>> {
    if query::location_of(view, bucket, key)?.is_none() || query::is_condemned(view, bucket, key)? {
        return Ok(None);
    }
    let same = standing(view, bucket, key)?.filter(|(object, _)| of_parts(object.etag) == of_parts(etag));
    Ok(same.map(|(object, blob)| PutDone {
        etag: object.etag,
        checksum: blob.checksum,
        modified: object.modified,
    }))
}

fn standing(view: &dyn KvView, bucket: BucketId, key: &str) -> Result<Option<(ObjectRow, BlobRow)>> {
    let Some(object) = query::object(view, bucket, key)? else { return Ok(None) };
    Ok(query::blob(view, object.blob)?.map(|blob| (object, blob)))
}

/// The MD5 of a tag, that of a PUT as if it were an upload of one part.
fn of_parts(etag: ETag) -> [u8; 16] {
    if etag.parts.is_some() { etag.md5 } else { md5_of_md5s(std::iter::once(&etag.md5)) }
}

impl Offered<'_> {
    /// Whether some digest can be compared, and all such agree. Who deceives this gets a 200 and changes nothing.
    fn looks_like(&self, object: &ObjectRow, blob: &BlobRow) -> bool {
        let cut_alike = match &blob.body {
            Body::Multipart(parts) => parts.iter().map(|(_, size)| size).eq(self.sizes),
            Body::Inline(_) | Body::Single(_) => self.sizes == [object.size],
        };
        let sums_agree = self
            .checksum
            .zip(blob.checksum.as_ref())
            .filter(|(new, old)| new.kind == old.kind && new.composite.is_none() && old.composite.is_none())
            .map(|(new, old)| new.value == old.value);
        if cut_alike {
            of_parts(self.etag) == of_parts(object.etag) && sums_agree != Some(false)
        } else {
            self.sizes.iter().sum::<u64>() == object.size && sums_agree == Some(true)
        }
    }
}
