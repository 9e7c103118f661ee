//! A bit flips in each byte of a small store in turn.

use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use bytes::Bytes;

use super::*;
use crate::real::rocks::{RocksKv, RocksOptions};
use crate::{Batch, Kv, Op};

/// A closed store of two tables; the newer one deletes a range of the older, in which values have `deleted` bytes.
async fn store(deleted: usize) -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("tests have a temporary directory");
    let store = RocksKv::open(dir.path(), &RocksOptions::default()).expect("opens");
    let put = |key: &'static str, len| Op::Put(key.into(), vec![7; len].into());
    let older = vec![put("a", 9), put("b", deleted), put("c", deleted), put("d", deleted), put("y", 9)];
    for ops in [older, vec![Op::DeleteRange("b".into(), "x".into()), put("z", 9)]] {
        store.write(Batch { ops }).await.expect("writes");
        store.flush().await.expect("flushes");
    }
    dir
}

fn files(dir: &Path, named: &str) -> Vec<PathBuf> {
    if named == "MANIFEST" {
        // After an opening the one before it goes in the background.
        return vec![dir.join(fs::read_to_string(dir.join("CURRENT")).expect("names it").trim())];
    }
    let all = fs::read_dir(dir).expect("lists").map(|entry| entry.expect("lists"));
    let found = all.filter(|entry| entry.file_name().to_string_lossy().contains(named));
    let found: Vec<PathBuf> = found.map(|entry| entry.path()).collect();
    assert!(!found.is_empty(), "no {named}");
    found
}

fn flip(path: &Path, bit: u64) {
    let file = File::options().read(true).write(true).open(path).expect("opens");
    let mut byte = [0];
    file.read_exact_at(&mut byte, bit / 8).expect("reads");
    file.write_all_at(&[byte[0] ^ (1 << (bit % 8))], bit / 8).expect("writes");
}

/// Flips every `step`-th bit of the files so named, one at a time.
fn assert_all_found(dir: &Path, named: &str, step: usize) {
    let (mut missed, mut flipped) = (Vec::new(), 0);
    let (store, direct) = (RocksKv::open(dir, &RocksOptions::default()).expect("opens"), Direct::default());
    // A pass, without the pauses between tries.
    let once = || {
        read_list(dir)?;
        listed(&store.db)?
            .into_iter()
            .try_for_each(|(number, len)| read_table(&store.db, number, 0..len, u64::MAX, &direct).map(drop))
    };
    for path in files(dir, named) {
        for bit in (0..8 * fs::metadata(&path).expect("is there").len()).step_by(step) {
            flip(&path, bit);
            flipped += 1;
            match once() {
                Err(e) if e.kind() == io::ErrorKind::InvalidData => {}
                other => missed.push((bit / 8, other.err().map(|e| e.to_string()))),
            }
            flip(&path, bit);
        }
    }
    assert!(missed.is_empty(), "{} of {flipped} bits in {named} are not damage: {missed:?}", missed.len());
    once().expect("sound again");
}

/// The scrub plans its pace by it.
#[tokio::test]
async fn i4_a_store_says_about_how_much_a_pass_reads() {
    let dir = store(200_000).await;
    let store = RocksKv::open(dir.path(), &RocksOptions::default()).expect("opens");
    let read = store.verify(None, u64::MAX).await.expect("it is sound").bytes;
    assert!(read > 600_000 && (read..read + read / 10).contains(&store.file_bytes()), "{read}");
}

#[tokio::test]
async fn i4_a_flip_anywhere_in_a_table_is_found() {
    assert_all_found(store(9).await.path(), ".sst", 7);
}

#[tokio::test]
async fn i4_a_flip_beneath_a_deleted_range_is_found() {
    assert_all_found(store(20_000).await.path(), ".sst", 9001);
}

#[tokio::test]
async fn i4_any_flip_in_the_list_of_tables_is_found() {
    let dir = store(9).await;
    assert_all_found(dir.path(), "MANIFEST", 1);
    assert_all_found(dir.path(), "CURRENT", 1);
}

#[tokio::test]
async fn i4_a_start_removes_no_table_for_a_flip_in_their_list() {
    let dir = store(9).await;
    let manifest = files(dir.path(), "MANIFEST").remove(0);
    for bit in (0..8 * fs::metadata(&manifest).expect("is there").len()).rev() {
        flip(&manifest, bit);
        let opened = RocksKv::open(dir.path(), &RocksOptions::default()).map(drop);
        let found = (opened.map_err(|e| e.source.kind()), files(dir.path(), ".sst").len());
        assert_eq!(found, (Err(io::ErrorKind::InvalidData), 2), "bit {bit}");
        flip(&manifest, bit);
    }
}

#[tokio::test]
async fn a_list_that_a_crash_has_cut_off_is_no_damage() {
    let dir = store(9).await;
    let store = RocksKv::open(dir.path(), &RocksOptions::default()).expect("opens");
    // The list has a table's first and last key: a record over three blocks.
    store.write(Batch { ops: vec![Op::Put(vec![1; 40_000].into(), Bytes::new())] }).await.expect("writes");
    store.flush().await.expect("flushes");
    drop(store);
    let list = File::options().write(true).open(&files(dir.path(), "MANIFEST")[0]).expect("opens");
    let whole = list.metadata().expect("is there").len();
    assert!(whole > 80_000);
    for len in [whole + 4096, whole].into_iter().chain((32_760..32_790).rev()).chain((0..600).rev()) {
        list.set_len(len).expect("cuts");
        manifest::check(dir.path(), End::MayBeTorn).unwrap_or_else(|e| panic!("{len} bytes: {e}"));
    }
}

#[tokio::test]
async fn i4_the_list_of_an_open_store_is_damaged_if_it_is_blank_garbled_or_cut() {
    let dir = store(9).await;
    let _store = RocksKv::open(dir.path(), &RocksOptions::default()).expect("opens");
    let list = dir.path().join(fs::read_to_string(dir.path().join(CURRENT)).expect("names it").trim());
    let whole = fs::read(&list).expect("reads");
    for damaged in [&[0; 512][..], &[0xff; 512], &[], &whole[..3], &whole[..whole.len() - 1]] {
        fs::write(&list, damaged).expect("writes");
        assert_eq!(read_list(dir.path()).map_err(|e| e.kind()), Err(io::ErrorKind::InvalidData));
    }
}

/// Found by reading: five merges at bad moments made a sound store a damaged one.
#[tokio::test]
async fn i4_a_table_that_is_gone_is_damage_unless_it_was_merged() {
    let dir = store(9).await;
    let store = RocksKv::open(dir.path(), &RocksOptions::default()).expect("opens");
    let before = listed(&store.db).expect("lists");
    store.db.compact_range::<&[u8], &[u8]>(None, None);
    for table in files(dir.path(), ".sst") {
        // RocksDB may have been faster.
        let _ = fs::remove_file(table);
    }
    let mut all = Left { tables: 0..u64::MAX, from: 0, merged: 0 };
    assert_eq!(read_tables(&store.db, &before, &mut all, u64::MAX).expect("they were merged"), 0);
    let lost = store.verify(None, u64::MAX).await.expect_err("what they became is gone");
    assert_eq!(lost.source.kind(), io::ErrorKind::InvalidData);
}

#[tokio::test]
async fn i4_a_pass_ends_though_tables_come_as_fast_as_it_reads() {
    let dir = store(9).await;
    let store = RocksKv::open(dir.path(), &RocksOptions::default()).expect("opens");
    let (whole, mut read, mut after) = (store.file_bytes(), 0, None);
    for n in 0..3 {
        let done = store.verify(after, 1).await.expect("it is sound");
        (read, after) = (read + done.bytes, done.next);
        let ops = vec![Op::Put(format!("z{n}").into(), Bytes::new())];
        store.write(Batch { ops }).await.expect("writes");
        store.flush().await.expect("flushes");
    }
    assert_eq!((read, after), (whole, None));
}

#[tokio::test]
async fn i4_a_pass_stops_within_a_table_and_reads_each_byte_once() {
    let dir = store(2 << 20).await;
    let store = RocksKv::open(dir.path(), &RocksOptions::default()).expect("opens");
    let mut steps = vec![store.verify(None, 1).await.expect("it is sound")];
    while let Some(after) = steps.last().and_then(|step| step.next.clone()) {
        steps.push(store.verify(Some(after), 1).await.expect("it is sound"));
    }
    assert!(steps.iter().all(|step| step.bytes < 3 << 20), "{steps:?}");
    assert_eq!(steps.iter().map(|step| step.bytes).sum::<u64>(), store.file_bytes());
}

#[tokio::test]
async fn i4_behind_a_table_that_went_while_it_was_read_the_next_is_read_whole() {
    let dir = store(9).await;
    let store = RocksKv::open(dir.path(), &RocksOptions::default()).expect("opens");
    let within = Left { tables: 0..u64::MAX, from: 500, merged: 0 }.mark();
    assert_eq!(store.verify(Some(within), u64::MAX).await.expect("it is sound").bytes, store.file_bytes());
}

#[tokio::test]
async fn i4_a_sound_table_in_the_place_of_another_is_damage() {
    let dir = store(2000).await;
    let store = RocksKv::open(dir.path(), &RocksOptions::default()).expect("opens");
    let tables = files(dir.path(), ".sst");
    fs::copy(&tables[0], &tables[1]).expect("copies");
    let found = store.verify(None, u64::MAX).await.expect_err("it has another length");
    assert_eq!(found.source.kind(), io::ErrorKind::InvalidData);
}
