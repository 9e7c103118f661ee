//! What is held at once of a table's manifests and deletes. Each file is bounded by itself, but a table may name any number
//! of them, or one again and again (I7).

use std::sync::atomic::{AtomicU64, Ordering};

use crate::{Error, Result};

/// Bytes that a node with little memory for queries allows all the same.
const LEAST: u64 = 1 << 30;

/// Bytes that are left to one reader of a table's lists of files and of deleted rows.
pub(crate) struct ListRoom(AtomicU64);

impl ListRoom {
    pub(super) fn new(bytes: u64) -> ListRoom {
        ListRoom(AtomicU64::new(bytes.max(LEAST)))
    }

    /// Errors: `NotSupported`: not so many are left.
    pub(super) fn take(&self, bytes: u64) -> Result<()> {
        if self.0.fetch_sub(bytes, Ordering::Relaxed) >= bytes {
            return Ok(());
        }
        self.0.store(0, Ordering::Relaxed);
        let what =
            "a table whose lists of files or of deleted rows outgrow the memory for queries".to_owned();
        Err(Error::NotSupported { what, instead: "compact it with the engine that wrote them" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn i7_room_runs_out_and_stays_so() {
        let room = ListRoom::new(0);
        assert_eq!(
            [LEAST - 1, 1, u64::MAX, 1].map(|bytes| room.take(bytes).is_ok()),
            [true, true, false, false]
        );
    }
}
