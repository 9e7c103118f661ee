//! Cleaning: what it takes, what it leaves alone, and what it may never lose.

use std::ops::Range;
use std::time::Duration;

use benteng_journal::SegmentNo;

use super::rules::{LEN, assert_dirty, dirty, fill, pause};
use super::world::Loss;
use super::{Bench, assert_reads, chunk, id};
use crate::Error;

#[test]
fn o6_clean_gives_dead_bytes_back() {
    let bench = Bench::new(12);
    bench.boot(async |store| {
        dirty(&store).await;
        let (before, written) = (store.usage(), store.written());
        let (mut released, mut rounds) = (0, 0);
        loop {
            let cleaned = store.clean().await.expect("cleans");
            if cleaned.segment.is_none() {
                break;
            }
            released += cleaned.released_bytes;
            rounds += 1;
            assert!(rounds < 20, "cleaning comes to an end");
        }
        let after = store.usage();
        assert!(released > 0 && store.written() < written, "{before:?} {after:?}");
        assert_eq!((after.chunks, after.live_bytes), (before.chunks, before.live_bytes));
        assert_dirty(&store).await;
    });
    bench.kv.lose_all();
    bench.boot(async |store| assert_dirty(&store).await);
}

#[test]
fn a_segment_that_goes_on_dying_is_not_copied() {
    let mut bench = Bench::new(14);
    bench.options.settles = Duration::from_secs(3);
    bench.boot(async |store| {
        fill(&store, 0..30).await;
        let remove = async |ids: Range<u32>| store.remove(ids.map(id).collect()).await.expect("removes");
        let cleaned = async || store.clean().await.expect("cleans").segment.map(|segment| segment.0);
        remove(0..4).await;
        assert_eq!(cleaned().await, None, "more may die");
        pause(&bench).await;
        pause(&bench).await;
        remove(4..5).await;
        assert_eq!(cleaned().await, None, "it did");
        for _ in 0..2 {
            pause(&bench).await;
            assert_eq!(cleaned().await, None, "nothing has died for too short a time");
        }
        pause(&bench).await;
        assert_eq!(cleaned().await, Some(1));
        for n in 5..30 {
            assert_reads(&store, n, LEN).await;
        }
    });
}

/// Found by `tools/nemesis soak`: all nodes copied the last quarter of a segment seconds before it died.
#[test]
fn what_is_mostly_dead_waits_once_and_what_is_all_dead_not_at_all() {
    let mut bench = Bench::new(15);
    bench.options.settles = Duration::from_secs(3);
    bench.boot(async |store| {
        fill(&store, 0..30).await;
        let remove = async |ids: Range<u32>| store.remove(ids.map(id).collect()).await.expect("removes");
        let cleaned = async || store.clean().await.expect("cleans").segment.map(|segment| segment.0);
        let first = |n: &u32| store.index.live(id(*n)).is_ok_and(|live| live.place.segment.0 == 1);
        let last = (0..30).rfind(first).expect("the first segment has chunks");
        remove(0..last - 1).await;
        assert_eq!(cleaned().await, None, "the rest may die, too");
        pause(&bench).await;
        pause(&bench).await;
        remove(last - 1..last).await;
        assert_eq!(cleaned().await, None);
        pause(&bench).await;
        assert_eq!(cleaned().await, Some(1), "the last death has put nothing off");
        assert_reads(&store, last, LEN).await;
        remove(last + 1..2 * last + 2).await;
        assert_eq!(
            store.clean().await.map(|done| (done.segment, done.copied_bytes)).ok(),
            Some((Some(SegmentNo(2)), 0))
        );
    });
}

#[test]
fn o6_clean_needs_room_for_the_copy_first() {
    let bench = Bench::new(13);
    bench.boot(async |store| {
        dirty(&store).await;
        pause(&bench).await;
        bench.world.set_capacity(Some(bench.world.used() + 100));
        assert!(matches!(store.clean().await, Err(Error::Full { .. })));
        assert_dirty(&store).await;
    });
}

#[test]
fn a_crash_at_any_step_of_clean_loses_no_live_chunk() {
    for step in 1..120 {
        for loss in [Loss::Keep, Loss::Drop, Loss::Random] {
            let bench = Bench::new(step);
            bench.boot(async |store| dirty(&store).await);
            let done = bench.boot(async |store| {
                bench.world.crash_in(step);
                store.clean().await.expect("cleans").segment.expect("there is something to clean");
            });
            bench.world.power_loss(loss);
            bench
                .kv
                .crash(usize::try_from(bench.world.below(bench.kv.unflushed() as u64 + 1)).expect("small"));
            bench.boot(async |store| {
                assert_dirty(&store).await;
                store.clean().await.expect("cleans again");
                assert_dirty(&store).await;
            });
            if done.is_some() {
                assert!(step > 10, "the steps reach into clean");
                return;
            }
        }
    }
}

#[test]
fn reads_never_fail_while_segments_are_cleaned() {
    for seed in 0..20 {
        let bench = Bench::new(seed);
        bench.boot(async |store| {
            dirty(&store).await;
            let cleaner = async { while store.clean().await.expect("cleans").segment.is_some() {} };
            let reader = async {
                for _ in 0..5 {
                    assert_dirty(&store).await;
                }
            };
            futures::join!(cleaner, reader);
        });
    }
}

#[test]
fn durable_chunks_that_are_not_indexed_yet_do_not_look_dead_to_clean() {
    let bench = Bench::new(19);
    bench.boot(async |store| {
        bench.kv.hold();
        let appends = futures::future::join_all((0..40).map(|n| store.append(chunk(n, LEN))));
        let cleaner = async {
            while store.journal.segments().len() < 3 {
                pause(&bench).await;
            }
            pause(&bench).await;
            assert_eq!(store.clean().await.expect("cleans").segment, None);
            bench.kv.let_go();
        };
        let (appended, ()) = futures::join!(appends, cleaner);
        appended.into_iter().for_each(|appended| appended.expect("appends"));
        for n in 0..40 {
            assert_reads(&store, n, LEN).await;
        }
    });
}

#[test]
fn a_corrupt_chunk_keeps_its_segment_until_it_is_repaired() {
    let bench = Bench::new(15);
    bench.boot(async |store| dirty(&store).await);
    let (path, at) = bench.find(&chunk(5, LEN))[0].clone();
    bench.world.tamper(&path, |bytes| bytes[at] ^= 1);
    bench.boot(async |store| {
        let (mut corrupt, mut segments) = (Vec::new(), Vec::new());
        loop {
            let cleaned = store.clean().await.expect("cleans");
            assert!(cleaned.corrupt.is_empty() || cleaned.released_bytes == 0);
            corrupt.extend(cleaned.corrupt);
            let Some(segment) = cleaned.segment else { break };
            assert!(!segments.contains(&segment), "a blocked segment does not hold up the others");
            segments.push(segment);
        }
        assert_eq!((corrupt, store.quarantined()), (vec![id(5)], vec![id(5)]));
        assert!(bench.world.files().contains(&path));
        store.append(chunk(5, LEN)).await.expect("repairs");
        assert_dirty(&store).await;
        while store.clean().await.expect("cleans").segment.is_some() {}
        assert_dirty(&store).await;
        pause(&bench).await;
        assert!(!bench.world.files().contains(&path), "the segment is free at last");
    });
}

/// Found by `tools/nemesis singles`: all stayed on the failing stretch, for good where a site has no other copy.
#[test]
fn i4_sound_chunks_leave_a_segment_that_a_chunk_beyond_repair_keeps() {
    let bench = Bench::new(15);
    bench.boot(async |store| {
        fill(&store, 0..60).await;
        let (path, at) = bench.find(&chunk(5, LEN))[0].clone();
        bench.world.tamper(&path, |bytes| bytes[at] ^= 1);
        assert!(matches!(store.read(id(5), 0..1).await, Err(Error::Corrupt { .. })));
        store.doubt(id(6)).await.expect("it is there");
        let cleaned = store.clean().await.expect("cleans");
        assert_eq!((cleaned.corrupt, cleaned.released_bytes), (vec![id(5), id(6)], 0));
        assert_eq!(store.clean().await.expect("cleans").segment, None, "once");
        assert_eq!(store.quarantined(), [id(5), id(6)], "no copy makes them good");
        store.read(id(5), 1..2).await.expect("its sound frames stay");
        bench.world.tamper(&path, |bytes| bytes.fill(0xff));
        for n in (0..5).chain(7..60) {
            assert_reads(&store, n, LEN).await;
        }
    });
}

#[test]
fn a_chunk_behind_a_damaged_record_header_is_still_copied_out() {
    let bench = Bench::new(16);
    bench.boot(async |store| dirty(&store).await);
    bench.kv.state_is_durable();
    let (path, at) = bench.find(&chunk(5, LEN))[0].clone();
    // Its record's tag lies before the bytes.
    bench.world.tamper(&path, |bytes| bytes[at - 20] ^= 1);
    bench.boot(async |store| {
        while store.clean().await.expect("cleans").segment.is_some() {}
        assert_dirty(&store).await;
        pause(&bench).await;
        assert!(!bench.world.files().contains(&path));
    });
}

/// Found by `tools/nemesis singles`: mended and cleaned before a scrub came by, its segment became a spare.
#[test]
fn i4_a_corrupt_chunk_is_restored_only_by_its_equal_and_its_file_goes() {
    let bench = Bench::new(15);
    bench.boot(async |store| {
        dirty(&store).await;
        let restore = async |chunk| store.restore(chunk).await.expect("runs");
        assert!(!restore(chunk(5, LEN)).await, "nothing is known against it");
        let (path, at) = bench.find(&chunk(5, LEN))[0].clone();
        bench.world.tamper(&path, |bytes| bytes[at] ^= 1);
        let damaged = bench.world.contents(&path);
        assert!(matches!(store.read(id(5), 0..1).await, Err(Error::Corrupt { .. })));
        assert!(!restore(crate::NewChunk { id: id(5), ..chunk(6, LEN) }).await, "other bytes");
        assert!(!restore(chunk(999, LEN)).await, "it never was here");
        assert!(restore(chunk(5, LEN)).await);
        while store.clean().await.expect("cleans").segment.is_some() {}
        assert_dirty(&store).await;
        pause(&bench).await;
        assert_eq!(store.journal.counters().released_damaged, 1);
        assert!(bench.world.files().iter().all(|file| bench.world.contents(file) != damaged));
    });
}

/// Pages of them, and a start between their writing and the cleaning: it must know which segments have any.
#[test]
fn j5_thousands_of_tombstones_outlive_their_segment() {
    let mut bench = Bench::new(31);
    (bench.options.segment_bytes, bench.options.clean_percent) = (2 << 20, 60);
    let (small, staying, junk) = (0..2100, 3000..3050, 4000..4050);
    bench.boot(async |store| {
        let append = async |ids: Range<u32>, len| {
            futures::future::try_join_all(ids.map(|n| store.append(chunk(n, len)))).await.expect("appends");
        };
        append(small.clone(), 1).await;
        append(staying.clone(), 12_000).await;
        store.journal.roll().await.expect("rolls");
        append(junk.clone(), 12_000).await;
        store.remove(small.chain(junk).map(id).collect()).await.expect("removes");
        store.close().await.expect("closes");
    });
    bench.kv.state_is_durable();
    bench.boot(async |store| {
        assert_eq!(store.clean().await.expect("cleans").segment, Some(SegmentNo(2)));
        assert_eq!(store.clean().await.expect("cleans").segment, None);
    });
    let tombstones = bench.kv.keys().into_iter().filter(|key| key.starts_with(b"c/b/"));
    assert_eq!(tombstones.count(), 2100, "those of the junk went with it");
    bench.kv.lose_all();
    assert_eq!(bench.boot(async |store| store.usage().chunks), Some(staying.len() as u64));
}
