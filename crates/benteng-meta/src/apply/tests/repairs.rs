//! What dies leaves the repair queue: with few reads (I7), and as older releases write it (I6).

use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;
use crate::apply::topology::{cancel_repair, part_row, switch_if_ready};

const BLOB: BlobId = BlobId(Uuid::from_u128(1));

/// Counts look-ups, scans and the rows that they visit.
struct Counted(State, AtomicUsize);

impl KvView for Counted {
    fn get(&self, key: &[u8]) -> benteng_host::Result<Option<Bytes>> {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.get(key)
    }
    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> benteng_host::Result<()> {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.scan(from, to, &mut |key, value| {
            self.1.fetch_add(1, Ordering::Relaxed);
            visit(key, value)
        })
    }
    fn scan_back(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> benteng_host::Result<()> {
        self.0.scan_back(from, to, visit)
    }
}

/// Parts of 1,024 chunks each.
fn large_parts(count: u16) -> Vec<(PartNumber, PartRow)> {
    let row = part_row(
        &part(7, 4 << 30, 0b111),
        Now { seq: StateSeq(1), at: SiteTime(0), folders: FolderIndex::Whole },
    );
    (1..=count).map(|number| (PartNumber(number), row.clone())).collect()
}

fn chunk_ids(parts: &[(PartNumber, PartRow)]) -> Vec<ChunkId> {
    let mut ids = Vec::new();
    for (number, row) in parts {
        let id = |sequence| ChunkId { blob: BLOB, part: *number, attempt: row.attempt, sequence };
        ids.extend((0..chunks_of(row.size)).map(id));
    }
    ids
}

/// All groups move from node 1 to node 2, three of four are filled; one node or the other lacks each of `short`.
fn moving(short: &[ChunkId]) -> State {
    let mut rows = BTreeMap::new();
    for group in 0..PlacementGroup::COUNT {
        let filled = if group % 4 == 3 { Vec::new() } else { vec![NodeId(2)] };
        let row = PlacementRow {
            current: vec![NodeId(1)],
            target: Some(vec![NodeId(2)]),
            filled,
            since: StateSeq(1),
        };
        rows.insert(key::placement(PlacementGroup(group)), codec::encode(&row));
    }
    for (chunk, node) in short.iter().zip([1, 2].into_iter().cycle()) {
        let row = RepairRow { missing: vec![NodeId(node)], since: SiteTime(0) };
        rows.insert(key::repair(*chunk), codec::encode(&row));
    }
    let clock = ClockRow { seq: StateSeq(9), chunks_short: short.len() as u64, ..ClockRow::default() };
    rows.insert(key::clock(), codec::encode(&clock));
    State(rows)
}

/// As older releases do it.
fn one_by_one(tx: &mut Tx<'_>, chunks: &[ChunkId]) -> Result<()> {
    for chunk in chunks {
        if tx.has(&key::repair(*chunk))? {
            tx.delete(key::repair(*chunk));
            let mut clock = query::clock(tx)?;
            clock.chunks_short -= 1;
            tx.put(key::clock(), &clock);
            switch_if_ready(tx, chunk.placement_group())?;
        }
    }
    Ok(())
}

#[test]
fn i6_repairs_are_cancelled_as_if_one_by_one() {
    for (count, every) in [(1, 1), (4, 3), (5, 1), (5, 7)] {
        let parts = large_parts(count);
        let dying = chunk_ids(&parts);
        let mut short: Vec<ChunkId> = dying.iter().copied().step_by(every).collect();
        for &chunk in dying.iter().take(99) {
            // Near misses, which keep some moves waiting.
            short.push(ChunkId { blob: BlobId(Uuid::from_u128(2)), ..chunk });
            short.push(ChunkId { part: PartNumber(count + 1), ..chunk });
            short.push(ChunkId { attempt: Attempt(8), ..chunk });
            short.push(ChunkId { sequence: chunk.sequence + 1024, ..chunk });
        }
        let state = moving(&short);
        let (mut old, mut new) = (Tx::new(&state), Tx::new(&state));
        one_by_one(&mut old, &dying).expect("readable");
        cancel_repair(&mut new, BLOB, &parts).expect("readable");
        assert!(old.placements_changed() && new.placements_changed());
        assert_eq!(new.into_batch(), old.into_batch(), "{count} parts, one chunk in {every} short");
    }
}

#[test]
fn i7_a_large_blob_leaves_the_queue_with_a_scan_per_group_and_few_reads_per_short_chunk() {
    let parts = large_parts(50);
    let mut short = chunk_ids(&parts);
    short.retain(|chunk| chunk.placement_group().0 < 8);
    let view = Counted(moving(&short), AtomicUsize::new(0));
    let mut tx = Tx::new(&view);
    cancel_repair(&mut tx, BLOB, &parts).expect("readable");
    assert_eq!(query::clock(&tx).expect("readable").chunks_short, 0);
    let reads = view.1.load(Ordering::Relaxed);
    assert!(reads < 1100 + 3 * short.len(), "{reads} reads for {} short chunks", short.len());
}
