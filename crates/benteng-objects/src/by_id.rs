//! Rows of buckets and uploads stand under names, and a chunk knows only their ids. One reading of such a table serves
//! many chunks: uploads that were never completed stay until somebody aborts them, so there may be any number (I7).

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::{Arc, Mutex, PoisonError};

use benteng_host::{KvView, Tasks, compute};
use benteng_meta::codec::Versioned;
use benteng_meta::{BucketRow, UploadRow, key, query};
use bytes::Bytes;
use tokio::sync::Semaphore;
use uuid::Uuid;

use crate::{Error, Result};

/// Keys of one table that are kept; each has up to a KiB.
const KEPT_MAX: usize = 32_768;
/// Rows in memory at once.
const PAGE: usize = 256;

/// A row whose key does not begin with its id.
pub(crate) trait Identified: Versioned + 'static {
    const TABLE: key::Table;
    fn id(&self, row_key: &[u8]) -> Option<Uuid>;
}

impl Identified for BucketRow {
    const TABLE: key::Table = key::Table::Bucket;
    fn id(&self, _: &[u8]) -> Option<Uuid> {
        Some(self.id.0)
    }
}

impl Identified for UploadRow {
    const TABLE: key::Table = key::Table::Upload;
    fn id(&self, row_key: &[u8]) -> Option<Uuid> {
        key::split_upload(row_key).map(|(_, upload)| upload.0)
    }
}

/// Where rows stood when their table was read last. Only hints: every answer is of the asker's own view.
pub(crate) struct ById<R> {
    keys: Mutex<BTreeMap<Uuid, Bytes>>,
    /// One reads the table, for all who wait.
    turn: Semaphore,
    of: PhantomData<fn() -> R>,
}

impl<R> Default for ById<R> {
    fn default() -> ById<R> {
        ById { keys: Mutex::default(), turn: Semaphore::new(1), of: PhantomData }
    }
}

impl<R: Identified> ById<R> {
    /// Key and row of `id`, if `view` has it.
    ///
    /// Errors: the state cannot be read.
    pub(crate) async fn find(
        &self,
        tasks: &dyn Tasks,
        view: &Arc<dyn KvView>,
        id: Uuid,
    ) -> Result<Option<(Bytes, R)>> {
        if let Some(found) = self.hinted(&**view, id)? {
            return Ok(Some(found));
        }
        let _turn = self.turn.acquire().await.map_err(|e| Error::Unavailable { why: e.to_string() })?;
        if let Some(found) = self.hinted(&**view, id)? {
            return Ok(Some(found));
        }
        let all = view.clone();
        let keys = compute(tasks, "rows by id", move || keys_from::<R>(&*all, id, KEPT_MAX)).await;
        let keys = keys.map_err(|e| Error::Unavailable { why: e.to_string() })??;
        *self.keys.lock().unwrap_or_else(PoisonError::into_inner) = keys;
        self.hinted(&**view, id)
    }

    fn hinted(&self, view: &dyn KvView, id: Uuid) -> Result<Option<(Bytes, R)>> {
        let hint = self.keys.lock().unwrap_or_else(PoisonError::into_inner).get(&id).cloned();
        let Some(row_key) = hint else { return Ok(None) };
        // Another one may have the name by now.
        let row = query::get::<R>(view, &row_key)?.filter(|row| row.id(&row_key) == Some(id));
        Ok(row.map(|row| (row_key, row)))
    }
}

/// The keys of `first` and of the ids behind it, which filling asks for next; if there is room, of those before it, too.
fn keys_from<R: Identified>(view: &dyn KvView, first: Uuid, room: usize) -> Result<BTreeMap<Uuid, Bytes>> {
    let (mut kept, mut after) = (BTreeMap::new(), None::<Bytes>);
    loop {
        let rows = query::page::<R>(view, &key::table(R::TABLE), after.as_deref(), PAGE)?;
        let Some((last, _)) = rows.last() else { break };
        after = Some(last.clone());
        for (row_key, row) in rows {
            kept.extend(row.id(&row_key).map(|id| ((id < first, id), row_key)));
            if kept.len() > room {
                kept.pop_last();
            }
        }
    }
    Ok(kept.into_iter().map(|((_, id), row_key)| (id, row_key)).collect())
}

#[cfg(test)]
mod tests {
    use benteng_meta::codec;
    use benteng_meta::ids::*;

    use super::*;

    fn buckets(of: &[(&str, u128)]) -> BTreeMap<Bytes, Bytes> {
        let row = |id| BucketRow {
            id: BucketId(Uuid::from_u128(id)),
            owner: String::new(),
            created: SiteTime(0),
            key: Bytes::new(),
            kek: KekVersion(1),
        };
        of.iter().map(|(name, id)| (key::bucket(name), codec::encode(&row(*id)))).collect()
    }

    async fn find(index: &ById<BucketRow>, rows: BTreeMap<Bytes, Bytes>, id: u128) -> Option<Bytes> {
        let view: Arc<dyn KvView> = Arc::new(rows);
        let found = index.find(&*benteng_host::real::host().tasks, &view, Uuid::from_u128(id)).await;
        found.expect("no unreadable row is met").map(|(row_key, _)| row_key)
    }

    #[tokio::test]
    async fn a_name_that_went_to_another_bucket_misleads_no_view() {
        let index = ById::default();
        let (old, new) = (buckets(&[("data", 1)]), buckets(&[("data", 2)]));
        assert_eq!(find(&index, old.clone(), 1).await, Some(key::bucket("data")));
        assert_eq!(find(&index, new.clone(), 1).await, None);
        assert_eq!(find(&index, new, 2).await, Some(key::bucket("data")));
        assert_eq!(find(&index, old, 1).await, Some(key::bucket("data")));
    }

    #[tokio::test]
    async fn i7_one_reading_serves_those_who_wait_and_those_who_follow() {
        let index = ById::default();
        let rows = buckets(&[("a", 1), ("b", 2), ("c", 3)]);
        // Whoever reads all of these fails.
        let mut mined = rows.clone();
        mined.insert(key::bucket("0"), Bytes::new());
        let both = futures::join!(find(&index, rows, 2), find(&index, mined.clone(), 3));
        assert_eq!(both, (Some(key::bucket("b")), Some(key::bucket("c"))));
        assert_eq!(find(&index, mined, 1).await, Some(key::bucket("a")));
    }

    #[test]
    fn i7_of_too_many_rows_the_wanted_one_and_the_next_are_kept() {
        let names: Vec<String> = (0..600).map(|n| n.to_string()).collect();
        let rows = buckets(&names.iter().map(String::as_str).zip(0..).collect::<Vec<_>>());
        for (first, expected) in [(99, [99, 100, 101]), (599, [0, 1, 599])] {
            let kept = keys_from::<BucketRow>(&rows, Uuid::from_u128(first), 3).expect("readable");
            assert!(kept.keys().map(Uuid::as_u128).eq(expected), "{kept:?}");
        }
    }
}
