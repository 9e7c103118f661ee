//! What only a large store meets: a reserve of many segments, and far more tombstones than any segment has.

use benteng_journal::SegmentNo;

use super::rules::{LEN, fill, pause};
use super::{Bench, assert_reads, id};
use crate::Store;

/// Returns the bytes that were copied.
async fn clean_all(store: &Store) -> u64 {
    let mut copied = 0;
    for _ in 0..100 {
        let cleaned = store.clean().await.expect("cleans");
        if cleaned.segment.is_none() {
            return copied;
        }
        copied += cleaned.copied_bytes;
    }
    panic!("cleaning never ends: {copied} bytes were copied");
}

/// Found by reading: a full disk was copied round and round, and no scrub ran meanwhile.
#[test]
fn o6_under_the_reserve_only_what_gives_room_is_copied() {
    let bench = Bench::new(50);
    bench.boot(async |store| {
        fill(&store, 0..1000).await;
        pause(&bench).await;
        bench.world.set_capacity(Some(bench.world.used() * 100 / 96));
        assert_eq!(clean_all(&store).await, 0);
        assert!(store.usage().under_reserve);
        let holder = store.index.live(id(900)).expect("is there").place.segment;
        store.remove(vec![id(900)]).await.expect("removes");
        assert_eq!(store.clean().await.expect("cleans").segment, Some(holder), "one chunk is worth it");
        assert_eq!(clean_all(&store).await, 0);
        assert_reads(&store, 901, LEN).await;
    });
}

/// Segment 2 is all dead but for the tombstone of chunk 0; 3,000 more tombstones lie among living chunks.
async fn graveyard(store: &Store) {
    let roll = async || store.journal.roll().await.expect("rolls");
    fill(store, 0..8).await;
    assert_eq!(roll().await, SegmentNo(2));
    store.remove(vec![id(0)]).await.expect("removes");
    fill(store, 10..18).await;
    store.remove((10..18).map(id).collect()).await.expect("removes");
    for n in 2..32 {
        roll().await;
        fill(store, 10 * n..10 * n + 8).await;
        store.remove((1000 * n..1000 * n + 100).map(id).collect()).await.expect("removes");
    }
}

/// Found by reading: each cleaned segment walked through all tombstones twice.
#[test]
fn j5_a_segment_is_cleaned_by_its_own_tombstones_unless_they_are_damaged() {
    for damaged in [false, true] {
        let bench = Bench::new(51);
        bench.boot(async |store| {
            graveyard(&store).await;
            if damaged {
                bench.world.tamper(&Bench::segment(2), |bytes| {
                    let id = id(0).to_bytes();
                    let at = bytes.windows(id.len()).position(|here| here == id).expect("it is buried there");
                    bytes[at] ^= 1;
                });
            }
            let before = bench.kv.rows_read();
            assert_eq!(store.clean().await.expect("cleans").segment, Some(SegmentNo(2)));
            let read = bench.kv.rows_read() - before;
            assert!(damaged || read < 100, "{read} rows were read for nine tombstones");
            assert_eq!(store.index.get(id(10)).expect("reads"), None, "nothing needs that one");
        });
        bench.kv.lose_all();
        bench.boot(async |store| assert_eq!(store.stat(id(0)).expect("reads"), None, "it has come back"));
    }
}
