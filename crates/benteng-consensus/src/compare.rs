//! Replicas compare their rows (I6, decision 0052). Checksums and seals show that a row is what this node wrote; only
//! another replica shows that it wrote the right ones.
//!
//! A page at a time, while writes go on: who asks announces a marker and proposes it; each replica keeps a view as of
//! that entry, and answers with a checksum for each row. The marker settles a command that nobody has proposed (C3), which
//! every release applies.

mod markers; // views as of one entry

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use benteng_host::planted::{Bug, planted};
use benteng_host::{KvView, Visit, compute, probe, timeout};
use benteng_meta::ids::{CommandId, NodeId};
use benteng_meta::{Command, codec};
use benteng_rpc::{Lane, Request};
use bytes::Bytes;
use futures::future::{join, join_all};
use openraft::async_runtime::WatchReceiver;

pub(crate) use self::markers::Markers;
use crate::group::{Group, Inner};
use crate::wire::{WireCompare, WireRowSum, WireRowSums};
use crate::{methods, propose};

/// A page ends with the row that brings it to so many bytes of keys, which travel, or of keys and values, which are read.
/// Two nodes work on it at once, of three voters one of every quorum: it must take no longer than a commit does.
const PAGE_KEYS: usize = 32 << 10;
const PAGE_BYTES: u64 = 512 << 10;
/// A replica that takes longer to apply a marker is behind, and not compared.
const APPLIED: Duration = Duration::from_secs(3);
const CALL: Duration = Duration::from_secs(10);

/// What became of a page of rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Compared {
    /// Bytes of rows that were read here.
    pub bytes: u64,
    /// How long that took, without the wait for marker and peers.
    pub read_in: Duration,
    /// Keys about which no more replicas agree with this one, itself included, than disagree.
    pub differing: Vec<Bytes>,
    /// Where the next page begins; `None`: this was the last.
    pub next: Option<Bytes>,
}

impl Group {
    /// Compares a page of rows, beginning at `from`, with one other member; with all that answer if that one differs.
    /// `turn` chooses the member: count it up after an error. `None`: there is no other.
    ///
    /// Errors: why not, for the log. There is no quorum; or a replica is silent, behind, damaged, or of an earlier release.
    pub async fn compare_rows(&self, from: Bytes, turn: usize) -> Result<Option<Compared>, String> {
        let inner = &self.inner;
        let members = inner.raft.metrics().borrow_watched().membership_config.clone();
        let mut others: Vec<NodeId> =
            members.nodes().map(|(id, _)| *id).filter(|id| *id != inner.me).collect();
        // Each begins with the one behind it, so that all have the same work.
        others.sort_by_key(|node| (*node < inner.me, *node));
        let Some(at) = turn.checked_rem(others.len()) else { return Ok(None) };
        let first = round(inner, &from, &others[at..=at]).await?;
        if first.differing.is_empty() {
            Ok(Some(first))
        } else {
            round(inner, &from, &others).await.map(Some)
        }
    }
}

async fn round(inner: &Arc<Inner>, from: &Bytes, others: &[NodeId]) -> Result<Compared, String> {
    let marker = CommandId::from_random(inner.command_ids.draw(&*inner.host.random));
    let page = &WireCompare { marker, from: from.clone() };
    let tell = async |node: NodeId| call(inner, node, methods::ANNOUNCE_MARKER, page).await.map(|_| node);
    let ready = any(join_all(others.iter().copied().map(tell)).await)?;
    announce(inner, inner.me, page);
    let command = Command::Settle { id: marker, chunks: Vec::new() };
    Box::pin(propose::propose(inner, command, None)).await.map_err(|e| e.to_string())?;

    let theirs = join_all(ready.into_iter().map(|node| call(inner, node, methods::ROW_SUMS, page)));
    let (own, theirs) = join(sums(inner, inner.me, page.clone()), theirs).await;
    let (own, read_in) = own?;
    let judge = move || {
        let read = |answer: Result<Bytes, String>| match codec::decode::<WireRowSums>(&answer?) {
            Ok(sums) if sums.index == own.index => Ok(sums),
            // A command may stand in the log twice (C1), and a snapshot may pass over the first.
            Ok(_) => Err("replicas have met the marker at different entries".to_owned()),
            Err(e) => Err(e.to_string()),
        };
        let theirs = any(theirs.into_iter().map(read).collect())?;
        Ok(Compared { read_in, ..judged(&own, &theirs) })
    };
    let compared = compute(&*inner.host.tasks, "row sums", judge).await.map_err(|e| e.to_string())?;
    compared.inspect(|_| probe("rows_compared"))
}

/// Those that have succeeded. Errors: none has.
fn any<T>(results: Vec<Result<T, String>>) -> Result<Vec<T>, String> {
    let mut failures = Vec::new();
    let good: Vec<T> =
        results.into_iter().filter_map(|one| one.map_err(|why| failures.push(why)).ok()).collect();
    if good.is_empty() { Err(failures.join("; ")) } else { Ok(good) }
}

async fn call(inner: &Inner, to: NodeId, method: u16, page: &WireCompare) -> Result<Bytes, String> {
    let request =
        Request { method, group: inner.group, epoch: inner.epoch, parts: vec![codec::encode(page)] };
    let reply = inner.rpc.call(to, Lane::Chunks, request, CALL).await.map_err(|e| e.to_string())?;
    Ok(reply.parts.into_iter().next().unwrap_or_default())
}

/// `asker` is about to propose the marker.
pub(crate) fn announce(inner: &Inner, asker: NodeId, page: &WireCompare) {
    inner.machine.markers().announce(asker, page.marker, inner.host.clock.now());
}

/// The page as of its marker, and how long it took to read. Errors: the marker is not applied in time, or a row cannot be read.
pub(crate) async fn sums(
    inner: &Inner,
    asker: NodeId,
    page: WireCompare,
) -> Result<(WireRowSums, Duration), String> {
    let view = timeout(&*inner.host.clock, APPLIED, inner.machine.markers().take(asker, page.marker)).await;
    let (index, rows) =
        view.ok().flatten().ok_or_else(|| format!("node {} has not met the marker", inner.me))?;
    let rows = if planted(Bug::LiveRowsCompared) { Arc::new(inner.state.live()) } else { rows };
    let began = inner.host.clock.now();
    let read = compute(&*inner.host.tasks, "row sums", move || summed(&*rows, index, &page.from)).await;
    let sums = read.map_err(|e| e.to_string())?.map_err(|e| e.to_string())?;
    Ok((sums, inner.host.clock.now().since(began)))
}

fn summed(rows: &dyn KvView, index: u64, from: &[u8]) -> benteng_host::Result<WireRowSums> {
    let (mut page, mut keys) = (WireRowSums { index, bytes: 0, rows: Vec::new(), next: None }, 0);
    rows.scan(from, &[], &mut |key, value| {
        let key = Bytes::copy_from_slice(key);
        if keys >= PAGE_KEYS || page.bytes >= PAGE_BYTES {
            page.next = Some(key);
            return Visit::Break(());
        }
        keys += key.len();
        page.bytes += (key.len() + value.len()) as u64;
        let crc = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Nvme, value);
        page.rows.push((key, WireRowSum { version: value.first().copied().unwrap_or(0), crc }));
        Visit::Continue(())
    })?;
    Ok(page)
}

/// Holds `own` to `theirs` as far as all pages go: those of replicas that differ may end at different keys.
fn judged(own: &WireRowSums, theirs: &[WireRowSums]) -> Compared {
    let pages = || theirs.iter().chain([own]);
    let next = pages().filter_map(|page| page.next.clone()).min();
    let mut compared = Compared { bytes: own.bytes, next, ..Compared::default() };
    if theirs.iter().all(|page| page.rows == own.rows) {
        return compared;
    }
    let by_key = |page: &WireRowSums| page.rows.iter().cloned().collect::<BTreeMap<_, _>>();
    let (own, all) = (by_key(own), pages().map(by_key).collect::<Vec<_>>());
    let keys: BTreeSet<&Bytes> = all.iter().flat_map(BTreeMap::keys).collect();
    for key in keys.into_iter().take_while(|key| compared.next.as_ref().is_none_or(|next| *key < next)) {
        let votes = all.iter().map(|rows| match (own.get(key), rows.get(key)) {
            // During an upgrade each release writes a row in its own version.
            (Some(mine), Some(other)) if mine.version != other.version => 0,
            (mine, other) if mine == other => 1,
            _ => -1,
        });
        if votes.sum::<i32>() <= 0 {
            compared.differing.push(key.clone());
        }
    }
    compared
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    type Replica = BTreeMap<Bytes, Bytes>;

    /// Page by page, to the end.
    fn differing(own: &Replica, others: &[Replica]) -> Vec<Bytes> {
        let (mut found, mut next) = (Vec::new(), Some(Bytes::new()));
        while let Some(from) = next {
            let page = |rows: &Replica| summed(rows, 7, &from).expect("in memory");
            let compared = judged(&page(own), &others.iter().map(page).collect::<Vec<_>>());
            found.extend(compared.differing);
            next = compared.next;
        }
        found
    }

    /// Of one row on each replica; an empty text stands for none.
    fn is_outvoted(own: &'static str, others: &[&'static str]) -> bool {
        let replica =
            |row: &'static str| (!row.is_empty()).then(|| ("k".into(), row.into())).into_iter().collect();
        !differing(&replica(own), &others.iter().copied().map(replica).collect::<Vec<_>>()).is_empty()
    }

    #[test]
    fn i6_a_replica_differs_unless_most_agree_with_it() {
        assert!(
            is_outvoted("1a", &["1b", "1b"])
                && is_outvoted("", &["1b", "1b"])
                && is_outvoted("1a", &["", ""])
        );
        assert!(!is_outvoted("1a", &["1a", "1b"]) && !is_outvoted("", &["", "1b"]));
        assert!(is_outvoted("1a", &["1b"]), "of two, either may be right");
    }

    #[test]
    fn a_row_of_another_version_has_no_vote() {
        assert!(!is_outvoted("1a", &["2b", "2b"]) && is_outvoted("1a", &["2b", "1b"]));
    }

    /// Four rows fill a page.
    fn replicas() -> impl Strategy<Value = Replica> {
        let row = |(key, value): (u8, u8)| (vec![key; PAGE_KEYS / 4].into(), vec![1, value].into());
        prop::collection::vec((0..20_u8, 0..2_u8), 0..30)
            .prop_map(move |rows| rows.into_iter().map(row).collect())
    }

    proptest! {
        #[test]
        fn i6_each_difference_is_found_once_wherever_pages_end(a in replicas(), b in replicas()) {
            let all: BTreeSet<u8> = a.keys().chain(b.keys()).filter(|key| a.get(*key) != b.get(*key)).map(|key| key[0]).collect();
            prop_assert!(differing(&a, &[b]).iter().map(|key| key[0]).eq(all));
        }
    }
}
