//! Clients on slow lines: more of them than a node has memory for.

use std::time::Duration;

use benteng_objects::*;
use bytes::Bytes;
use futures::future::join_all;
use futures::{StreamExt, stream};
use tokio::sync::Semaphore;

use crate::harness::*;

/// A node has memory for the chunks of 16.
const SLOW: usize = 40;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn i7_slow_uploads_keep_nobody_out_and_come_whole() {
    static STALLED: Semaphore = Semaphore::const_new(0);
    static GO_ON: Semaphore = Semaphore::const_new(0);
    let site = Site::of(1).await;
    let objects = site.node(1).objects();
    let bucket = objects.create_bucket("data", "ani").await.unwrap();
    let all = block(1, (4 << 20) + 100_000);
    // Each has bytes of its own and no declared length; some end in the first chunk, at its end, and behind it.
    let bytes_of = |n: usize| all.slice(n..n + [300_000, 4 << 20, 200_000, (4 << 20) + 1, 90_000][n % 5]);
    let slow = join_all((0..SLOW).map(async |n| {
        let (bytes, at) = (bytes_of(n), n * 2000);
        let stall = stream::once(async {
            STALLED.add_permits(1);
            GO_ON.acquire().await.unwrap().forget();
            Ok(Bytes::new())
        });
        let stalling = body(&bytes.slice(..at), 999).chain(stall).chain(body(&bytes.slice(at..), 50_000));
        objects.put(&bucket, &format!("slow-{n}"), PutOptions::default(), Box::pin(stalling)).await.unwrap();
    }));
    let others = async {
        STALLED.acquire_many(u32::try_from(SLOW).unwrap()).await.unwrap().forget();
        put(&objects, &bucket, "brisk", &all).await.unwrap();
        GO_ON.add_permits(SLOW);
    };
    tokio::join!(slow, others);
    assert_eq!(get(&objects, &bucket, "brisk").await.unwrap(), all);
    for n in 0..SLOW {
        assert!(get(&objects, &bucket, &format!("slow-{n}")).await.unwrap() == bytes_of(n), "upload {n}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn i7_slow_downloads_hold_a_bounded_number_of_large_pieces() {
    const FRAME: usize = 64 << 10;
    let site = Site::of(1).await;
    let objects = site.node(1).objects();
    let bucket = objects.create_bucket("data", "ani").await.unwrap();
    let all = block(2, (5 << 20) + 70_000);
    put(&objects, &bucket, "k", &all).await.unwrap();
    let download = async |range| {
        objects.download(&bucket, "k", GetOptions { range, ..GetOptions::default() }).await.unwrap()
    };
    // Each first piece waits in a connection, whose answer is gone already.
    let mut waiting = Vec::new();
    for _ in 0..100 {
        waiting.push(download(None).await.body.next().await.unwrap().unwrap());
    }
    let large: usize = waiting.iter().map(Bytes::len).filter(|len| *len > FRAME).sum();
    assert!((1..=Limits::default().read_bytes).contains(&large), "{large} bytes in large pieces");
    assert!(read(download(None).await).await.unwrap() == all);
    let part = download(Some(AskedRange::From(100_001))).await;
    assert!(read(part).await.unwrap() == all[100_001..]);

    drop(waiting);
    assert_eq!(download(None).await.body.next().await.unwrap().unwrap().len(), 1 << 20, "room came back");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn i7_stalled_downloads_keep_no_place_on_the_link_to_a_peer() {
    const CHUNK: u64 = 4 << 20;
    // Of four nodes one lacks each chunk. No deadline shall lead a read around a link that is held.
    let site = Site::adjusted(4, |options| {
        options.rpc_limits.chunks_in_flight = 1;
        options.limits.read_deadline = Duration::from_secs(3600);
    })
    .await;
    let bucket = site.node(1).objects().create_bucket("data", "ani").await.unwrap();
    let all = block(3, (4 << 20) + 1000);
    put(&site.node(1).objects(), &bucket, "k", &all).await.unwrap();
    for objects in site.all() {
        // The second chunk is read ahead, and nobody asks for it.
        let range = Some(AskedRange::Between(CHUNK - 1, CHUNK));
        let options = GetOptions { range, ..GetOptions::default() };
        let stalled = objects.download(&bucket, "k", options).await.unwrap();
        let other = tokio::time::timeout(PATIENCE, get(&objects, &bucket, "k")).await;
        assert!(other.expect("it does not wait for the stalled one").unwrap() == all);
        assert_eq!(read(stalled).await.unwrap(), all[(4 << 20) - 1..=4 << 20]);
    }
}
