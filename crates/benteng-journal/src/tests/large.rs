//! Large batches, which a claim takes to the end of a block (decision 0075).

use std::cell::Cell;

use bytes::Bytes;

use super::world::Loss;
use super::{Bench, ENTRY, assert_damaged, segment_path};
use crate::{Batches, Body, Journal, Mark, Place, RawBodies, Record};

fn bench(seed: u64) -> Bench {
    let mut bench = Bench::new(seed);
    bench.options.segment_bytes = 4 << 20;
    bench.options.queue_bytes = 2 << 20;
    bench.options.expected = Batches::Large;
    bench
}

fn body(fill: u8) -> Bytes {
    vec![fill; (1 << 20) + 100].into()
}

async fn append(journal: &Journal, fill: u8) -> Place {
    let record = Record { kind: ENTRY, tag: Bytes::new(), body: Body::Raw(vec![body(fill)]) };
    journal.submit(vec![record]).await.expect("runs").await.expect("is durable")[0]
}

#[test]
fn j4_the_batch_behind_a_large_one_shares_no_block_with_it() {
    let bench = bench(60);
    let written = bench.boot(async |journal, _, _| [append(&journal, 1).await, append(&journal, 2).await]);
    let [first, second] = written.expect("no crash");
    assert_eq!(second.offset, first.end().next_multiple_of(4096));
    assert_eq!(bench.seen().len(), 2, "nobody is shown what fills it");
}

#[test]
fn i4_a_flipped_bit_in_what_fills_a_block_is_found() {
    let bench = bench(61);
    bench.boot(async |journal, _, _| {
        append(&journal, 1).await;
        let behind = usize::try_from(append(&journal, 2).await.offset).expect("is small");
        let verify = async || journal.verify(Mark::default(), u64::MAX, RawBodies::Read).await;
        verify().await.expect("is sound");
        bench.world.tamper(&segment_path(1), |bytes| bytes[behind - 1] ^= 1);
        assert_damaged(&verify().await.expect_err("is damaged"), 1);
    });
}

#[test]
fn i1_large_batches_survive_a_power_cut_at_every_call() {
    for calls in 1.. {
        let (bench, acknowledged) = (bench(calls), Cell::new(0));
        let ended = bench.boot(async |journal, _, _| {
            bench.world.crash_in(calls);
            for fill in 1..=3 {
                append(&journal, fill).await;
                acknowledged.set(usize::from(fill));
            }
        });
        if ended.is_some() {
            return assert!(calls > 6, "each batch is a write and a sync");
        }
        bench.world.power_loss(Loss::Random);
        let checked = bench.boot(async |journal, _, seen| {
            assert!(seen.len() >= acknowledged.get(), "cut at call {calls}");
            for (record, fill) in seen.iter().zip(1..) {
                let (_, read) = journal.read(record.place).await.expect("reads");
                assert!(read == body(fill), "cut at call {calls}");
            }
        });
        checked.expect("no crash");
    }
}
