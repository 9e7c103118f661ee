//! Whether a stored copy is what its writer sealed: checksums can lie, authentication cannot (I4).
//! Every node has the keys, so repair copies only what authenticates.

use std::sync::Arc;

use benteng_host::{KvView, compute};
use benteng_keys::Opener;
use benteng_meta::ids::*;
use benteng_meta::{BlobRow, Body, PartRow, key, query};
use bytes::Bytes;

use crate::Result;
use crate::copy::{Chunk, CopyError};
use crate::core::Core;
use crate::keyring::Keys;

/// Chunks beyond this are opened on the pool.
const OFFLOAD: usize = 64 << 10;

/// What opens the chunks of one attempt.
pub(crate) struct Judge(Arc<Opener>);

/// What judges copies of `chunk`; `None`: no live row names it.
///
/// Errors: the state cannot be read, or a key is destroyed.
pub(crate) async fn judge(core: &Core, chunk: ChunkId) -> Result<Option<Judge>> {
    let view = core.group.local()?;
    let Some(row) = part(&*view, chunk)? else { return Ok(None) };
    let Some(Owner { bucket, dek, .. }) = owner(core, &view, chunk.blob).await? else { return Ok(None) };
    let Some((_, bucket)) = core.buckets.find(&*core.host.tasks, &view, bucket.0).await? else {
        return Ok(None);
    };
    let key = core.keys.bucket_key(&*view, &bucket)?;
    let key = Keys::dek(&key, chunk.blob, &dek)?.part_key(chunk.part, row.attempt, &row.salt);
    let opener = Opener::new(key, chunk.blob, chunk.part, row.attempt, row.size);
    Ok(Some(Judge(Arc::new(opener))))
}

fn part(view: &dyn KvView, chunk: ChunkId) -> Result<Option<PartRow>> {
    let own = |part: &PartRow| part.attempt == chunk.attempt;
    if let Some(part) = query::part(view, chunk.blob, chunk.part)?.filter(own) {
        return Ok(Some(part));
    }
    let single = query::blob(view, chunk.blob)?.and_then(|row| match row.body {
        Body::Single(part) if chunk.part == PartNumber(1) => Some(part),
        Body::Single(_) | Body::Inline(_) | Body::Multipart(_) => None,
    });
    Ok(single.filter(own))
}

/// The object or upload that chunks belong to.
pub(crate) struct Owner {
    pub(crate) bucket: BucketId,
    pub(crate) key: String,
    /// Whether it is an upload under way.
    pub(crate) upload: bool,
    /// Wrapped under the bucket's key.
    dek: Bytes,
}

/// Whose chunks those of `blob` are; `None`: of no live row.
pub(crate) async fn owner(core: &Core, view: &Arc<dyn KvView>, blob: BlobId) -> Result<Option<Owner>> {
    if let Some(BlobRow { bucket, key, dek, .. }) = query::blob(&**view, blob)? {
        return Ok(Some(Owner { bucket, key, upload: false, dek }));
    }
    let upload = core.uploads.find(&*core.host.tasks, view, blob.0).await?;
    Ok(upload.and_then(|(row_key, row)| {
        let bucket = BucketId(uuid::Uuid::from_bytes(*row_key.get(1..)?.first_chunk::<16>()?));
        let key = String::from_utf8_lossy(key::split_upload(&row_key)?.0).into_owned();
        Some(Owner { bucket, key, upload: true, dek: row.dek })
    }))
}

impl Judge {
    /// How large `chunk` is, by its row.
    pub(crate) fn plain_bytes(&self, chunk: ChunkId) -> usize {
        self.0.layout().chunk_plain(chunk.sequence)
    }

    /// Whether all frames of a copy authenticate.
    pub(crate) async fn is_authentic(
        &self,
        core: &Core,
        copy: &Chunk,
    ) -> std::result::Result<bool, CopyError> {
        let (opener, sequence, bytes) = (self.0.clone(), copy.id.sequence, copy.bytes.clone());
        let len = bytes.len();
        let open = move || {
            let plain = opener.open_frames(sequence, 0, bytes);
            let wanted = opener.layout().chunk_plain(sequence);
            plain.is_ok_and(|plain| plain.len() == wanted)
        };
        if len <= OFFLOAD {
            return Ok(open());
        }
        compute(&*core.host.tasks, "authenticate", open).await.map_err(|e| CopyError::Failed(e.to_string()))
    }
}
