//! The real disk passes the suite, and what only it has: modes, threads, errno.

use std::os::unix::fs::PermissionsExt;

use super::*;
use crate::conformance;

fn temp() -> tempfile::TempDir {
    tempfile::tempdir().expect("tests have a temporary directory")
}

#[tokio::test]
async fn real_disk_conforms() {
    let dir = temp();
    conformance::disk(Arc::new(RealDisk::new()), &dir.path().join("root")).await;
    conformance::disk(Arc::new(RealDisk::direct()), &dir.path().join("direct")).await;
}

#[tokio::test]
async fn i5_files_and_directories_are_for_the_owner_alone() {
    let dir = temp();
    let disk = RealDisk::new();
    let deep = dir.path().join("a/b");
    disk.create_dir_all(&deep).await.expect("creates");
    let file = deep.join("f");
    disk.open(&file, Open::CreateNew).await.expect("creates");
    let mode = |path: &Path| fs::metadata(path).expect("is there").permissions().mode() & 0o777;
    assert_eq!((mode(&file), mode(&deep), mode(&dir.path().join("a"))), (0o600, 0o700, 0o700));
}

#[tokio::test]
async fn relative_paths_and_the_root_are_directories_too() {
    let disk = RealDisk::new();
    for dir in ["/", ".", ""] {
        disk.create_dir_all(Path::new(dir)).await.expect("is there");
    }
    disk.sync_dir(Path::new("")).await.expect("the working directory");
}

#[tokio::test]
async fn a_full_device_is_told_apart() {
    let full = Path::new("/dev/full");
    if !full.exists() {
        return;
    }
    let file = RealDisk::new().open(full, Open::Write).await.expect("opens");
    let e = file.write_at(0, vec![Bytes::from_static(b"x")]).await.expect_err("it is full");
    assert!(e.is_full() && e.op == "write" && e.object == "/dev/full", "{e}");
    assert_eq!(e.source.raw_os_error(), Some(Errno::ENOSPC as i32));
}

#[tokio::test]
async fn a_file_outlives_its_disk() {
    let dir = temp();
    let disk = RealDisk::new();
    let file = disk.open(&dir.path().join("f"), Open::CreateNew).await.expect("creates");
    let unpolled = file.write_at(0, vec![Bytes::from_static(b"late")]);
    drop(disk);
    drop(file);
    unpolled.await.expect("the threads live as long as anyone may use them");
    assert_eq!(fs::read(dir.path().join("f")).expect("is there"), b"late");
}

#[tokio::test]
async fn i4_a_read_is_whole_whatever_the_page_cache_has_of_it() {
    let dir = temp();
    let path = dir.path().join("f");
    let file = RealDisk::new().open(&path, Open::CreateNew).await.expect("creates");
    let bytes: Bytes = (1..=251).cycle().take(128 << 10).collect();
    // Page by page, so that they can be forgotten one by one.
    for at in (0..bytes.len()).step_by(4096) {
        file.write_at(at as u64, vec![bytes.slice(at..at + 4096)]).await.expect("writes");
    }
    file.sync_data().await.expect("syncs");
    for cached in [128 << 10, 64 << 10, 0] {
        let same = fs::File::open(&path).expect("opens");
        posix_fadvise(&same, cached, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED).expect("forgets the rest");
        assert!(file.read_at(0, bytes.len()).await.expect("reads") == bytes, "{cached} bytes cached");
    }
    assert!(file.read_at(u64::MAX, 1).await.expect("is behind the end").is_empty());
}

/// Where this test was built: the usual place may be in memory.
fn temp_on_a_device() -> tempfile::TempDir {
    let test = std::env::current_exe().expect("has a name");
    tempfile::tempdir_in(test.parent().expect("lies somewhere")).expect("can be written")
}

/// Bytes that this thread had the device read, in words: proc_pid_io(5).
fn fetched() -> Option<String> {
    let counts = fs::read_to_string("/proc/thread-self/io").expect("is counted");
    counts.lines().find(|line| line.starts_with("read_bytes")).map(str::to_owned)
}

#[tokio::test]
async fn what_is_to_be_forgotten_is_read_from_the_device() {
    let dir = temp_on_a_device();
    let path = dir.path().join("f");
    let file = RealDisk::direct().open(&path, Open::CreateNew).await.expect("creates");
    let bytes: Bytes = (1..=251).cycle().take(LARGE / 4 + 100).collect();
    for at in [0, bytes.len() as u64] {
        file.write_sync(at, vec![bytes.clone()], Cache::Forget).await.expect("writes");
    }
    let before = fetched();
    assert!(fs::read(&path).expect("reads") == bytes.repeat(2));
    assert_ne!(fetched(), before, "the page cache had all of it");
}

#[tokio::test]
async fn large_pieces_follow_a_renamed_file_and_stay_out_of_the_page_cache() {
    let (dir, disk) = (temp_on_a_device(), RealDisk::direct());
    let (old, new) = (dir.path().join("old"), dir.path().join("new"));
    let file = disk.open(&old, Open::CreateNew).await.expect("creates");
    disk.rename(&old, &new).await.expect("renames");
    let bytes = Bytes::from(vec![7; LARGE]);
    file.write_sync(100, vec![bytes.clone()], Cache::Keep).await.expect("writes");
    assert!(file.read_at(100, LARGE).await.expect("reads") == bytes);
    let before = fetched();
    assert!(fs::read(&new).expect("reads")[100..] == bytes);
    assert_ne!(fetched(), before, "the page cache had all of it");

    let reader = disk.open(&new, Open::Read).await.expect("opens");
    reader.write_sync(0, vec![bytes], Cache::Keep).await.expect_err("it is for reading");
}

#[tokio::test]
async fn j6_a_device_that_knows_no_direct_io_still_says_that_it_is_full() {
    let file = RealDisk::direct().open(Path::new("/dev/full"), Open::Write).await.expect("opens");
    let refused = file.write_sync(0, vec![vec![7; LARGE].into()], Cache::Keep).await;
    assert!(matches!(refused, Err(WriteSyncError::Write(e)) if e.is_full()));
}

#[tokio::test]
async fn i4_who_reads_ahead_of_a_large_write_leaves_nothing_stale() {
    let dir = temp_on_a_device();
    let file = RealDisk::direct().open(&dir.path().join("f"), Open::CreateNew).await.expect("creates");
    const LEN: usize = LARGE + 1234;
    file.allocate(0, 64 * LEN as u64).await.expect("allocates");
    let in_small_pieces = async |at: u64| {
        let mut all = Vec::new();
        while all.len() < LEN {
            let n = (LEN - all.len()).min(64 << 10);
            all.extend_from_slice(&file.read_at(at + all.len() as u64, n).await.expect("reads"));
        }
        all
    };
    for (at, fill) in (0..).step_by(LEN).zip(1..=64) {
        let bytes = Bytes::from(vec![fill; LEN]);
        let (written, _) =
            tokio::join!(file.write_sync(at, vec![bytes.clone()], Cache::Keep), in_small_pieces(at));
        written.expect("writes");
        assert!(in_small_pieces(at).await == bytes, "write {fill}");
    }
}
