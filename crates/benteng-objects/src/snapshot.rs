//! One state of the site for a whole statement (L5): names are resolved in it, and what it showed is read
//! by the id of its bytes, whatever becomes of the name meanwhile.

use std::ops::Range;
use std::sync::Arc;

use benteng_consensus::View;
use benteng_host::KvView;
use benteng_host::planted::{Bug, planted};
use benteng_keys::Dek;
use benteng_meta::ids::*;
use benteng_meta::{ObjectRow, Rejection, query};

use crate::core::Core;
use crate::floors::Floor;
use crate::get::{self, Whole};
use crate::read::{Consumer, Reading, Segment};
use crate::{BodyOut, Bucket, Error, Result, bucket};

/// A state, at or after everything that was acknowledged before it was taken. Cheap to clone.
///
/// Nothing that it shows is removed while it, or a [`File`] of it, is held (O5); so hold neither for longer than
/// a statement takes.
#[derive(Clone)]
pub struct Snapshot {
    core: Arc<Core>,
    floor: Arc<Floor>,
    view: View,
}

impl Snapshot {
    pub(crate) async fn take(core: &Arc<Core>) -> Result<Snapshot> {
        // The floor first: from here on nothing that the view shows is removed (O5).
        let floor = Arc::new(core.hold_floor());
        let view = core.group.read().await?;
        Ok(Snapshot { core: core.clone(), floor, view })
    }

    /// The rows of the state, for [`benteng_meta::query`].
    pub fn rows(&self) -> &dyn KvView {
        &*self.view
    }

    /// A bucket by name. Errors: `Rejected(NoSuchBucket)`.
    pub fn bucket(&self, name: &str) -> Result<Bucket> {
        let row = query::bucket(self.rows(), name)?.ok_or(Rejection::NoSuchBucket)?;
        Ok(bucket::bucket(name, row))
    }

    /// An object. Errors: `Rejected(NoSuchKey | NoSuchBucket)`, `Key`.
    pub fn file(&self, of: &Bucket, key: &str) -> Result<File> {
        let late = planted(Bug::LookedUpLate).then(|| self.core.group.local()).transpose()?;
        let rows = late.as_deref().unwrap_or(self.rows());
        let (object, dek, whole) = get::whole(&self.core, rows, of, key)?;
        let (core, floor) = (self.core.clone(), self.floor.clone());
        Ok(File(Arc::new(Inner { core, floor, object, dek, whole })))
    }
}

impl std::fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Snapshot").finish_non_exhaustive()
    }
}

/// An object as a [`Snapshot`] showed it. Cheap to clone.
#[derive(Clone)]
pub struct File(Arc<Inner>);

struct Inner {
    core: Arc<Core>,
    floor: Arc<Floor>,
    object: ObjectRow,
    dek: Dek,
    whole: Whole,
}

impl File {
    /// The id of its bytes: no other object ever has it, so it is what caches go by.
    pub fn blob(&self) -> BlobId {
        self.0.object.blob
    }

    /// Length in bytes.
    pub fn size(&self) -> u64 {
        self.0.object.size
    }

    /// Tag and time, as the snapshot showed them.
    pub fn object(&self) -> &ObjectRow {
        &self.0.object
    }

    /// Reads bytes `range`; the first are there when this returns.
    ///
    /// Errors: `RangeUnsatisfiable` if the object is shorter; `Unavailable`; `Unreadable`, in the stream too.
    pub async fn read(&self, range: Range<u64>) -> Result<BodyOut> {
        let Inner { core, floor, object, dek, whole } = self.0.as_ref();
        if range.start > range.end || range.end > object.size {
            return Err(Error::RangeUnsatisfiable { size: object.size });
        }
        let segments = match whole {
            Whole::Inline(plain) => return get::inline(plain, range),
            Whole::Chunks(segments) => within(segments, &range),
        };
        let mut reading = Reading::new(core, floor.clone(), object.blob, dek, segments, Consumer::Node)?;
        reading.begin().await?;
        Ok(reading.into_stream())
    }
}

impl std::fmt::Debug for File {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("File").field("blob", &self.blob()).field("size", &self.size()).finish()
    }
}

/// The shares of `range` in the parts of an object.
fn within(parts: &[Segment], range: &Range<u64>) -> Vec<Segment> {
    let mut start = 0_u64;
    let mut out = Vec::new();
    for part in parts {
        let end = start.saturating_add(part.row.size);
        let (from, to) = (range.start.max(start), range.end.min(end));
        if from < to {
            out.push(Segment { number: part.number, row: part.row.clone(), range: from - start..to - start });
        }
        start = end;
    }
    out
}
