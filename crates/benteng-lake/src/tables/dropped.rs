//! A dropped table can be registered again for seven days. Nothing says any more which files it names: so the site
//! removes none of its location until then, whoever else gives them up (I8).

use std::collections::HashSet;

use benteng_meta::ids::BucketId;
use benteng_meta::{LocationRow, query};

use super::catalog::Catalog;
use crate::Result;

/// Files of a dropped table stay for so long, in microseconds.
const DROPPED_KEPT: i64 = 7 * 24 * 3_600_000_000;

impl Catalog {
    /// Whether the table of a location was dropped, and can still be registered again.
    pub(super) fn may_return(&self, row: &LocationRow) -> bool {
        row.dropped.is_some_and(|at| self.tables.0.group.site_time().0 - at.0 <= DROPPED_KEPT)
    }

    /// Takes those of `keys` out that lie in the location of such a table, and returns them.
    pub(super) fn subtract_dropped(
        &self,
        bucket: BucketId,
        keys: &mut HashSet<String>,
    ) -> Result<Vec<String>> {
        let mut kept = Vec::new();
        for key in keys.iter() {
            let found = query::location_of(self.snapshot.rows(), bucket, key)?;
            if found.is_some_and(|(_, row)| self.may_return(&row)) {
                kept.push(key.clone());
            }
        }
        for key in &kept {
            keys.remove(key);
        }
        Ok(kept)
    }
}
