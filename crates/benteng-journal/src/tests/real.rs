//! The same journal on the machine's own disk: what the test machine assumes, holds there.

use std::sync::Arc;

use benteng_host::real::RealDisk;
use benteng_host::{Host, Source};
use bytes::Bytes;

use super::{ENTRY, STORE, append, body_of, small, tags};
use crate::table::OPEN_FILES_MAX;
use crate::{Body, Journal, NoCipher, Options, Record, Release};

#[tokio::test]
async fn the_real_disk_keeps_recycles_and_replays() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let host = benteng_host::real::host();
    for boot in 0..3 {
        let mut seen = Vec::new();
        let mut visit = |record| {
            seen.push(record);
            Ok(())
        };
        let dir = folder.path().join("journal");
        let cipher = Arc::new(NoCipher);
        let opened = Journal::open(host.clone(), dir, STORE, small(), cipher, &mut visit).await;
        let (journal, opened) = opened.expect("opens");
        assert_eq!(opened.fresh, boot == 0);
        let expected = if boot == 0 { None } else { Some(format!("{} 299", boot - 1)) };
        assert_eq!(tags(&seen).last().cloned(), expected);
        for n in 0..300 {
            append(&journal, &format!("{boot} {n}")).await;
        }
        let newest = journal.newest();
        journal.release(Release::Before(newest)).await.expect("releases");
        assert_eq!(journal.segments().len(), 1);
        // Once cleanly, then like a crash of the process.
        if boot == 0 {
            journal.close().await.expect("closes");
        }
    }
}

/// Large batches go past the page cache, zeros and all, and the next batch begins in the midst of those (decision 0074).
#[tokio::test]
async fn i1_batches_beside_large_ones_stay_as_they_are() {
    const MIB: u32 = 1 << 20;
    // Where this test was built: a temporary directory may be in memory, and know no direct I/O.
    let program = std::env::current_exe().expect("has a name");
    let folder = tempfile::tempdir_in(program.parent().expect("lies somewhere")).expect("a directory");
    let host = Host { disk: Arc::new(RealDisk::direct()), ..benteng_host::real::host() };
    let options = Options { segment_bytes: u64::from(8 * MIB + 20_000), ..small() };
    let open = async || {
        let (dir, cipher) = (folder.path().to_owned(), Arc::new(NoCipher));
        Journal::open(host.clone(), dir, STORE, options.clone(), cipher, &mut |_| Ok(()))
            .await
            .expect("opens")
    };
    let (journal, _) = open().await;
    let mut written = Vec::new();
    // The first two end so near to their segment's end that no zeros fit.
    let lens = [4 * MIB + 1024, 4 * MIB + 1024, MIB, 100, MIB + 1, 70_000, 2 * MIB, 200_000, MIB, MIB, 1];
    for (len, fill) in lens.into_iter().zip(1..) {
        let body = Bytes::from(vec![fill; len as usize]);
        let record = Record { kind: ENTRY, tag: Bytes::new(), body: Body::Raw(vec![body.clone()]) };
        let places = journal.submit(vec![record]).await.expect("runs").await.expect("is durable");
        written.push((places[0], len, body));
    }
    journal.close().await.expect("closes");
    let (journal, _) = open().await;
    for (place, len, body) in written {
        for source in [Source::Device, Source::Nearest] {
            let read = journal.read_range(place, 0, len, source).await.expect("reads");
            assert!(*read == *body, "{len} bytes at {place:?}, from {source:?}");
        }
    }
}

/// Found by reading: every segment that a process had written kept its descriptor, 4,096 for each TiB.
#[tokio::test]
#[expect(clippy::disallowed_methods, reason = "it counts the descriptors of this process")]
async fn i7_files_of_full_segments_are_closed_and_still_read() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let dir = folder.path().canonicalize().expect("it is there");
    let open_segments = || {
        let all = std::fs::read_dir("/proc/self/fd").expect("Linux lists them").flatten();
        let named = all.filter_map(|descriptor| descriptor.path().read_link().ok());
        named.filter(|path| path.starts_with(&dir) && path.extension().is_some_and(|e| e == "seg")).count()
    };
    let (host, cipher) = (benteng_host::real::host(), Arc::new(NoCipher));
    let opened = Journal::open(host, dir.clone(), STORE, small(), cipher, &mut |_| Ok(())).await;
    let (journal, _) = opened.expect("opens");
    let mut places = Vec::new();
    for n in 0..OPEN_FILES_MAX + 20 {
        places.push(append(&journal, &n.to_string()).await);
        journal.roll().await.expect("rolls");
    }
    assert_eq!(open_segments(), OPEN_FILES_MAX + 1, "with the one that is written to");
    for (n, place) in places.into_iter().enumerate() {
        assert_eq!(journal.read(place).await.expect("reads").1, body_of(&n.to_string()));
    }
    assert_eq!(open_segments(), OPEN_FILES_MAX + 1);
}
