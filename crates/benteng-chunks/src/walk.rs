//! A whole table of the index, page by page: requests and heartbeats share its thread (I7).

use std::ops::ControlFlow;
use std::time::Duration;

use benteng_host::rest;
use benteng_meta::ids::ChunkId;

use crate::error::Error;
use crate::index::Live;
use crate::store::Store;
use crate::tomb::Tomb;

/// Rows that are read without a rest.
const PAGE: usize = 1024;
/// Records that are looked up before other tasks have a turn; a segment has up to 30,000 chunks.
pub(crate) const LOOKUPS_AT_ONCE: usize = 256;

/// Rows as they are now, in the order of their ids; `None` behind the end.
type Page<T> = Result<Option<Vec<(ChunkId, T)>>, Error>;

/// Where a walk through one table stands.
#[derive(Default)]
pub(crate) struct Walk {
    after: Option<ChunkId>,
    ended: bool,
    /// For the last page.
    took: Duration,
}

impl Walk {
    /// The next chunks.
    pub(crate) async fn chunks(&mut self, store: &Store) -> Page<Live> {
        self.next(store, |after, visit| store.index.list(after, visit)).await
    }

    /// The next tombstones.
    pub(crate) async fn tombs(&mut self, store: &Store) -> Page<Tomb> {
        self.next(store, |after, visit| store.index.buried(after, visit)).await
    }

    async fn next<T>(
        &mut self,
        store: &Store,
        scan: impl FnOnce(Option<ChunkId>, &mut dyn FnMut(ChunkId, T) -> ControlFlow<()>) -> Result<(), Error>,
    ) -> Page<T> {
        if self.ended {
            return Ok(None);
        }
        if self.after.is_some() {
            rest(&*store.clock, self.took).await;
        }
        let (began, mut page) = (store.clock.now(), Vec::new());
        scan(self.after, &mut |id, row| {
            page.push((id, row));
            if page.len() < PAGE { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        let (after, took) = (page.last().map(|(id, _)| *id), store.clock.now().since(began));
        *self = Walk { after, ended: page.len() < PAGE, took };
        Ok(Some(page))
    }
}
