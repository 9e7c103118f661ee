//! What no reader of chunks meets: the files beside the segments, and the room of chunks that were removed.

use super::{Bench, assert_reads, chunk, id};
use crate::{Mark, Store};

const LEN: usize = 500;

/// A pass over the segments and what lies beside them; how much damage it found.
async fn pass(store: &Store) -> u32 {
    let (mut mark, mut found) = (Some(Mark::default()), 0);
    while let Some(from) = mark {
        let done = store.scrub_segment(from, 1000).await.expect("reads");
        (mark, found) = (done.next, found + u32::from(done.damaged));
    }
    found
}

fn mended(seed: u64, file: &str, damage: impl Fn(&Bench)) {
    let bench = Bench::new(seed);
    let id = bench.boot(async |store| {
        store.append(chunk(0, LEN)).await.expect("appends");
        assert_eq!(pass(&store).await, 0, "nothing is damaged yet");
        damage(&bench);
        assert_eq!(pass(&store).await, 1, "{file} is damaged");
        assert_eq!(pass(&store).await, 0, "{file} is mended");
        store.id()
    });
    bench.boot(async |store| {
        assert_eq!(Some(store.id()), id, "the next start reads what was written anew");
        assert_reads(&store, 0, LEN).await;
    });
}

#[test]
fn i4_a_store_id_that_rots_is_written_anew() {
    let path = Bench::dir().join("store");
    mended(71, "store", |bench| bench.world.tamper(&path, |bytes| bytes[12] ^= 4));
    mended(72, "store", |bench| bench.world.lose(&path));
}

#[test]
fn j7_a_watermark_that_rots_is_written_anew() {
    let path = Bench::dir().join("watermark");
    mended(73, "watermark", |bench| bench.world.tamper(&path, |bytes| bytes[20] ^= 4));
}

#[test]
fn i4_a_segment_with_rot_in_a_removed_or_a_repaired_chunk_is_given_up() {
    for removed in [true, false] {
        let bench = Bench::new(74);
        bench.boot(async |store| {
            for n in 0..20 {
                store.append(chunk(n, LEN)).await.expect("appends");
            }
            let (path, at) = bench.find(&chunk(0, LEN)).remove(0);
            bench.world.tamper(&path, |bytes| bytes[at + 9] ^= 4);
            assert_eq!(pass(&store).await, 0, "a chunk in use is read by its id, and not twice");
            if removed {
                store.remove(vec![id(0)]).await.expect("removes");
            } else {
                assert_eq!(store.scrub(None, u64::MAX).await.expect("reads").corrupt, [id(0)]);
            }
            assert_eq!(pass(&store).await, 1);
            if !removed {
                store.append(chunk(0, LEN)).await.expect("repairs");
            }
            assert!(store.clean().await.expect("cleans").released_bytes > 0);
            assert_eq!((store.segments_damaged(), pass(&store).await), (0, 0));
            for n in u32::from(removed)..20 {
                assert_reads(&store, n, LEN).await;
            }
        });
    }
}
