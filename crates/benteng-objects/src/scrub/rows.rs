//! The last part of a pass: this replica's rows beside those of the others (I6, decision 0052). What differs is said and not
//! mended: the node that stands alone may be the only one that is right.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use benteng_consensus::Compared;
use benteng_host::witness;
use benteng_meta::codec::{self, Versioned};
use benteng_meta::ids::SiteTime;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::copy::CopyError;
use crate::core::Core;
use crate::wire::RowsReport;

/// Beside the store's index: a state that is built anew has no past.
const NOTE: &str = "rows";
/// After so many failures in a row the rest is left to the next pass: chunks are scrubbed without a quorum, too.
const FAILURES_MAX: usize = 4;

/// Where the comparison stands.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Walk {
    /// The key at which the next page begins.
    pub(crate) from: Bytes,
    /// Rows that have differed before it.
    pub(crate) differing: u64,
    pub(crate) report: RowsReport,
}
impl Versioned for Walk {
    const WHAT: &'static str = "comparison of rows";
}

impl Walk {
    /// A difference is told at once, and taken back only by a walk that has come to its end.
    fn advance(&mut self, page: &Compared, now: SiteTime) {
        self.differing += page.differing.len() as u64;
        self.report.differing = self.report.differing.max(self.differing);
        if let Some(next) = &page.next {
            self.from = next.clone();
        } else {
            *self = Walk {
                report: RowsReport { differing: self.differing, ended: Some(now) },
                ..Walk::default()
            };
        }
    }
}

/// The comparing of one node.
#[derive(Default)]
pub(crate) struct Comparing {
    walk: Mutex<Walk>,
    /// Failures since this part of the pass began; after each, another member is asked.
    turn: AtomicUsize,
}

impl Comparing {
    fn walk(&self) -> MutexGuard<'_, Walk> {
        self.walk.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn report(&self) -> RowsReport {
        self.walk().report
    }

    /// Goes on where the last pass was hindered; but who has `asked` wants all rows as they are now.
    pub(super) fn begin(&self, asked: bool) {
        self.turn.store(0, Ordering::Relaxed);
        if asked {
            let mut walk = self.walk();
            *walk = Walk { report: walk.report, ..Walk::default() };
        }
    }
}

/// Goes on where an earlier process was.
pub(super) fn recall(core: &Core) {
    if let Some(kept) = super::noted(core, NOTE) {
        *core.scrubbing.rows.walk() = kept;
    }
}

/// Compares a page. If it names no next one, this pass has done with rows.
pub(super) async fn step(core: &Core) -> Result<Compared, CopyError> {
    let comparing = &core.scrubbing.rows;
    let before = comparing.report();
    let page = match next_page(core).await {
        Ok(Some(page)) => {
            comparing.walk().advance(&page, core.group.site_time());
            page
        }
        Ok(None) => {
            *comparing.walk() = Walk::default();
            Compared::default()
        }
        Err(why) => {
            tracing::warn!(why, "rows are not compared with another replica's; the next scrub goes on");
            return Ok(Compared::default());
        }
    };
    if let Some(first) = page.differing.first() {
        witness("rows_differ", u128::from(core.me.0), || page.differing.len() as u128);
        let (rows, first) = (page.differing.len(), first.escape_ascii());
        tracing::error!(rows, %first, "I6: rows differ from other replicas'; see ops/runbooks/replicas-differ.md");
    }
    let note = codec::encode(&*comparing.walk());
    core.copies.disk().keep_note(NOTE, note).await?;
    if before.differing == 0 && !page.differing.is_empty() {
        // No power cut ends the alert.
        core.group.flush().await.map_err(|e| CopyError::Failed(e.to_string()))?;
    }
    Ok(page)
}

async fn next_page(core: &Core) -> Result<Option<Compared>, String> {
    let comparing = &core.scrubbing.rows;
    let (from, mut failures) = (comparing.walk().from.clone(), Vec::new());
    while failures.len() < FAILURES_MAX {
        match Box::pin(core.group.compare_rows(from.clone(), comparing.turn.load(Ordering::Relaxed))).await {
            Ok(page) => return Ok(page),
            Err(why) => failures.push(why),
        }
        comparing.turn.fetch_add(1, Ordering::Relaxed);
    }
    Err(failures.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn i6_a_difference_stands_until_all_rows_were_alike() {
        let comparing = Comparing::default();
        let after = |differing: usize, is_last: bool| {
            let (differing, next) = (vec![Bytes::new(); differing], (!is_last).then(|| "k".into()));
            comparing.walk().advance(&Compared { differing, next, ..Compared::default() }, SiteTime(1));
            comparing.report().differing
        };
        assert_eq!((after(2, false), comparing.report().ended), (2, None));
        comparing.begin(false);
        assert_eq!((after(1, true), comparing.report().ended), (3, Some(SiteTime(1))));
        assert_eq!(after(1, false), 3);
        comparing.begin(true);
        assert_eq!([after(0, false), after(0, true)], [3, 0]);
    }
}
