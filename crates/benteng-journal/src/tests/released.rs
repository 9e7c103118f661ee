//! The last reading of a released segment (I4). Found by `tools/nemesis singles`: there was none.

use bytes::Bytes;

use super::rules::quiet;
use super::{Bench, ENTRY, append, segment_path};
use crate::record::HEADER;
use crate::segment::HEADER_BYTES;
use crate::{Body, Journal, Mark, RawBodies, Record, Release, ReleaseOrder, SegmentNo};

/// A whole scrub; returns how many released segments were damaged.
async fn scrubbed(journal: &Journal) -> u64 {
    let mut next = Some(Mark::default());
    while let Some(mark) = next {
        next = journal.verify(mark, u64::MAX, RawBodies::Read).await.expect("what lives is sound").next;
    }
    journal.counters().released_damaged
}

/// Whether some file has these contents.
fn is_kept(bench: &Bench, contents: &[u8]) -> bool {
    bench.world.files().iter().any(|path| bench.world.contents(path) == contents)
}

#[test]
fn i4_only_a_sound_file_is_used_again() {
    // The header, its padding, the base, the first body and the last one, which is slices away.
    let places = [20, 2000, 4100, 9000, (3 << 20) - 1];
    // Both sides of the end of a read, which lies in the second body.
    let astride = [(1 << 20) - 1, (1 << 20) + 2000];
    for flipped in places.into_iter().chain(astride).map(Some).chain([None]) {
        let mut bench = Bench::new(40);
        bench.options.segment_bytes = 4 << 20;
        bench.boot(async |journal, _, _| {
            for _ in 0..6 {
                let body = Body::Raw(vec![vec![7; 512 << 10].into()]);
                let pending = journal.submit(vec![Record { kind: ENTRY, tag: Bytes::new(), body }]).await;
                pending.expect("runs").await.expect("is durable");
            }
            let newest = journal.roll().await.expect("rolls");
            if let Some(at) = flipped {
                bench.world.tamper(&segment_path(1), |bytes| bytes[at] ^= 4);
            }
            let contents = bench.world.contents(&segment_path(1));
            journal.release(Release::Before(newest)).await.expect("releases");
            assert_eq!(scrubbed(&journal).await, u64::from(flipped.is_some()), "{flipped:?}");
            assert_eq!(is_kept(&bench, &contents), flipped.is_none(), "{flipped:?}");
        });
    }
}

/// Found in `tools/nemesis soak`: each slice opened the file anew and took many reads, so readings fell behind.
#[test]
fn i7_a_last_reading_asks_the_disk_for_whole_slices() {
    const MIB: u64 = 16;
    let mut bench = Bench::new(46);
    bench.options.segment_bytes = (MIB + 1) << 20;
    bench.options.expected = crate::Batches::Large;
    bench.boot(async |journal, _, _| {
        for _ in 0..4 * MIB {
            let body = Body::Raw(vec![vec![7; (256 << 10) + 1].into()]);
            let pending = journal.submit(vec![Record { kind: ENTRY, tag: Bytes::new(), body }]).await;
            pending.expect("runs").await.expect("is durable");
        }
        let newest = journal.roll().await.expect("rolls");
        quiet(&bench).await;
        let before = bench.world.ops();
        journal.release(Release::Before(newest)).await.expect("releases");
        assert_eq!(scrubbed(&journal).await, 0);
        // For each, a read and a look at the free room.
        let ops = bench.world.ops() - before;
        assert!((MIB..4 * MIB).contains(&ops), "the disk was asked {ops} times");
    });
}

#[test]
fn i4_a_segment_that_a_start_gives_up_is_read_too() {
    let bench = Bench::new(41);
    bench.boot(async |journal, _, _| journal.close().await.expect("closes"));
    bench.world.tamper(&segment_path(1), |bytes| bytes[2000] ^= 1);
    let contents = bench.world.contents(&segment_path(1));
    assert_eq!(bench.boot(async |journal, _, _| scrubbed(&journal).await), Some(1));
    assert!(!is_kept(&bench, &contents));
    assert_eq!(bench.boot(async |journal, _, _| scrubbed(&journal).await), Some(0));
}

/// Found by `tools/nemesis singles --seed 593`: a bit in a stopped node's log went away unreported.
#[test]
fn i4_a_reading_that_the_process_did_not_live_to_see_is_made_by_a_later_one() {
    // After a second short life no live segment knows of the first, nor of the idle one that holds its release.
    for (short_lives, flipped) in [(0, None), (0, Some(1)), (1, None), (1, Some(1)), (1, Some(2))] {
        let bench = Bench::new(43);
        let ends = bench.boot(async |journal, _, _| {
            append(&journal, "satu").await;
            let last = append(&journal, "dua").await;
            let newest = journal.roll().await.expect("rolls");
            journal.release(Release::Before(newest)).await.expect("releases");
            [last.end(), HEADER_BYTES + HEADER as u64 + 16]
        });
        (0..short_lives).for_each(|_| drop(bench.seen()));
        let contents = flipped.map(|number| {
            // In the last record of the one, and in the base of the other.
            let at = ends.expect("no crash")[number as usize - 1] as usize - 1;
            bench.world.tamper(&segment_path(number), |bytes| bytes[at] ^= 1);
            bench.world.contents(&segment_path(number))
        });
        let found = bench.boot(async |journal, _, _| scrubbed(&journal).await);
        assert_eq!(found, Some(u64::from(flipped.is_some())), "{short_lives}, {flipped:?}");
        assert!(!contents.is_some_and(|contents| is_kept(&bench, &contents)), "{short_lives}, {flipped:?}");
    }
}

#[test]
fn o6_room_that_is_needed_does_not_wait_for_a_reading() {
    let bench = Bench::new(42);
    bench.boot(async |journal, _, _| {
        append(&journal, "satu").await;
        let newest = journal.roll().await.expect("rolls");
        quiet(&bench).await;
        bench.world.tamper(&segment_path(1), |bytes| bytes[2000] ^= 1);
        let used = bench.world.used();
        bench.world.set_capacity(Some(used / 19 * 20));
        journal.release(Release::Before(newest)).await.expect("releases");
        assert_eq!(scrubbed(&journal).await, 0);
        assert_eq!(used - bench.world.used(), bench.options.segment_bytes);
    });
}

/// Seals `count` segments with a record in each.
async fn sealed(journal: &Journal, count: u64) {
    for _ in 0..count {
        append(journal, "satu").await;
        journal.roll().await.expect("rolls");
    }
}

/// Found by reading: after a large deletion, releases failed for want of room on an empty disk.
#[test]
fn o6_releases_that_fill_a_segment_go_on_in_the_next() {
    let mut bench = Bench::new(44);
    bench.options.release = ReleaseOrder::Any;
    bench.boot(async |journal, _, _| {
        sealed(&journal, 200).await;
        for number in 2..=200 {
            journal.release(Release::Segment(SegmentNo(number))).await.expect("releases");
        }
    });
    assert_eq!(bench.seen().len(), 1);
}

/// Found by reading: it read one base for each, and a base grows with the store.
#[test]
fn i7_a_start_reads_one_base_for_all_files_that_wait_for_their_reading() {
    let bench = Bench::new(45);
    bench.boot(async |journal, _, _| {
        sealed(&journal, 60).await;
        journal.release(Release::Before(journal.newest())).await.expect("releases");
    });
    bench.world.tamper(&segment_path(30), |bytes| bytes[HEADER_BYTES as usize + HEADER] ^= 1);
    let before = bench.world.ops();
    bench.boot(async |journal, _, _| {
        let ops = bench.world.ops() - before;
        assert!(ops < 60, "the start asked the disk {ops} times");
        assert_eq!(scrubbed(&journal).await, 1);
    });
}
