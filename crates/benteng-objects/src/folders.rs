//! Has the index of folders built at a site that an older release has formed (decision 0072). Its first command ends the
//! way back to such a release, so it waits until all members have known it for a while.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use benteng_host::{Mono, probe, sleep};
use benteng_meta::{Command, FolderIndex, IndexedRow, Revision, key, query};

use crate::core::Core;
use crate::{Result, revision};

/// How often the members are asked during that while.
const ASKINGS: u32 = 24;
/// Between two commands: others are applied, too.
const PAUSE: Duration = Duration::from_millis(20);
/// Commands between two lines of progress.
const TOLD_EVERY: usize = 100;

/// The wait of one process. Every node keeps its own, so that a change of the leader does not begin it anew.
#[derive(Default)]
pub(crate) struct Indexing(Mutex<Wait>);

#[derive(Clone, Copy, Debug, Default)]
struct Wait {
    asked: Option<Mono>,
    /// Since then no member has been found to lack the command.
    known: Option<Mono>,
}

impl Wait {
    fn is_over(self, now: Mono, after: Duration) -> bool {
        self.known.is_some_and(|since| now.since(since) >= after)
    }

    /// At its end they are asked once more.
    fn asks(self, now: Mono, after: Duration) -> bool {
        self.is_over(now, after) || self.asked.is_none_or(|at| now.since(at) >= after / ASKINGS)
    }

    fn heard(self, now: Mono, all_know: bool) -> Wait {
        Wait { asked: Some(now), known: self.known.or(Some(now)).filter(|_| all_know) }
    }
}

impl Indexing {
    /// Returns whether there is more to do at once.
    ///
    /// Errors: what proposing gives; the next round, or the next leader, goes on.
    pub(crate) async fn round(&self, core: &Core) -> Result<bool> {
        let is_due = match index(core)? {
            FolderIndex::Absent => self.has_waited(core).await?,
            FolderIndex::Partial => true,
            FolderIndex::Whole => false,
        };
        if !is_due || !core.group.is_leader() {
            return Ok(false);
        }
        let indexed: IndexedRow = query::get(&*core.group.local()?, &key::indexed())?.unwrap_or_default();
        tracing::info!(
            objects = indexed.objects,
            "the index of folders is being built; older releases cannot run here"
        );
        for _ in 0..TOLD_EVERY {
            core.group.propose(Command::IndexFolders { objects: core.limits.index_objects }, None).await?;
            sleep(&*core.host.clock, PAUSE).await;
            if index(core)? == FolderIndex::Whole {
                tracing::info!("the index of folders is whole; listings use it");
                return Ok(false);
            }
            probe("folders_partly_indexed");
        }
        Ok(true)
    }

    async fn has_waited(&self, core: &Core) -> Result<bool> {
        let kept = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (before, now, after) = (*kept(), core.host.clock.now(), core.limits.index_after);
        // Until it serves, its state may be old, and its members others.
        if !before.asks(now, after) || core.gateway.origin().is_err() {
            return Ok(false);
        }
        let wait = before.heard(now, revision::lacking(core, Revision::FOLDERS_INDEXED).await?.is_empty());
        *kept() = wait;
        if before.known.is_none() && wait.known.is_some() {
            tracing::info!(
                ?after,
                "all members know the index of folders; it is built after `objects.index_after_hours`, \
                 and from then on there is no way back to an older release"
            );
        }
        Ok(wait.is_over(now, after))
    }
}

fn index(core: &Core) -> Result<FolderIndex> {
    Ok(query::clock(&*core.group.local()?)?.folders)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_goes_back_begins_the_wait_anew() {
        let (day, at) = (Duration::from_hours(24), |minutes| Mono(Duration::from_mins(minutes)));
        let wait = Wait::default();
        assert!(wait.asks(at(0), day) && !wait.heard(at(0), false).is_over(at(3000), day));
        let wait = wait.heard(at(0), true);
        assert!(!wait.asks(at(59), day) && wait.asks(at(60), day));
        let wait = wait.heard(at(1430), true);
        assert!(!wait.is_over(at(1439), day) && wait.is_over(at(1440), day));
        assert!(wait.asks(at(1440), day), "what was heard ten minutes ago is not trusted");
        let wait = wait.heard(at(1440), false).heard(at(1500), true);
        assert!(!wait.is_over(at(2939), day) && wait.is_over(at(2940), day));
    }
}
