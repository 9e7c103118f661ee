//! Merges for scans, on real stores; and their reckoning.

use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::Bytes;

use super::super::scan::tombstones_passed;
use super::super::{RocksKv, RocksOptions};
use super::*;
use crate::{Batch, Kv, KvView, Op, Step, Visit};

const MIB: u64 = 1 << 20;

fn key(number: u32) -> Bytes {
    number.to_be_bytes().to_vec().into()
}

fn puts(numbers: impl Iterator<Item = u32>) -> Batch {
    Batch { ops: numbers.map(|n| Op::Put(key(n), key(n))).collect() }
}

fn open(dir: &Path) -> Arc<RocksKv> {
    RocksKv::open(dir, &RocksOptions::default()).expect("opens")
}

/// The keys that a scan finds, and how many tombstones it passes.
fn scanned(view: &dyn KvView, back: bool) -> (Vec<Bytes>, u64) {
    let (before, mut keys) = (tombstones_passed(), Vec::new());
    let visit = &mut |key: &[u8], _: &[u8]| {
        keys.push(Bytes::copy_from_slice(key));
        Visit::Continue(())
    };
    if back { view.scan_back(&[], &[], visit) } else { view.scan(&[], &[], visit) }.expect("reads");
    (keys, tombstones_passed() - before)
}

fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let is_seen = |_| {
        std::thread::sleep(LOOK_EVERY / 10);
        holds()
    };
    assert!((0..1200).any(is_seen), "never {what}; is a tenth of the device free?");
}

fn worth(mib: u64) -> Detour {
    Detour { tombstones: mib * MIB / TOMBSTONE_WORTH, ..Detour::default() }
}

#[tokio::test]
async fn scans_do_not_pass_the_same_deleted_rows_for_ever() {
    for (back, flushed) in [(false, false), (false, true), (true, true)] {
        let dir = tempfile::tempdir().expect("tests have a temporary directory");
        let store = open(dir.path());
        store.write(puts(0..5_001)).await.expect("writes");
        store.flush().await.expect("flushes");
        let ops = (0..5_001).filter(|n| *n != 77).map(|n| Op::Delete(key(n))).collect();
        store.write(Batch { ops }).await.expect("writes");
        if flushed {
            store.flush().await.expect("flushes");
        }
        assert_eq!(scanned(&*store, back), (vec![key(77)], 5_000));
        until("merged", || scanned(&*store, back) == (vec![key(77)], 0));
        // Closing ends the merges, and still flushes.
        store.write(puts(9..10)).await.expect("writes");
        drop(store);
        assert_eq!(scanned(&*open(dir.path()), false), (vec![key(9), key(77)], 0));
    }
}

#[tokio::test]
async fn seeks_do_not_go_to_the_same_flushed_tables_for_ever() {
    let dir = tempfile::tempdir().expect("tests have a temporary directory");
    let store = open(dir.path());
    for table in 0..4 {
        store.write(puts((table..1_000).step_by(4))).await.expect("writes");
        store.flush().await.expect("flushes");
    }
    let flushed = || store.db.property_int_value(properties::num_files_at_level(0)).expect("tells");
    assert_eq!(flushed(), Some(4));
    let view = store.snapshot().expect("has a view");
    until("merged", || {
        let (is_merged, mut next) = (flushed() == Some(0), 0);
        let visit = &mut |found: &[u8], _: &[u8]| {
            assert_eq!(found, key(next));
            next += 5;
            Step::Seek(key(next).to_vec())
        };
        view.skip_scan(&[], &[], visit).expect("reads");
        assert_eq!(next, 1_000);
        is_merged
    });
}

#[tokio::test]
async fn a_store_that_is_closed_within_such_a_merge_keeps_every_row() {
    let dir = tempfile::tempdir().expect("tests have a temporary directory");
    let store = open(dir.path());
    for table in 0..2 {
        let ops = (table..600).step_by(2).map(|n| Op::Put(key(n), vec![7; 64 << 10].into())).collect();
        store.write(Batch { ops }).await.expect("writes");
        store.flush().await.expect("flushes");
    }
    until("merging", || {
        store.detours.note(&[], &[], worth(100));
        store.db.property_int_value(properties::NUM_RUNNING_COMPACTIONS) == Ok(Some(1))
    });
    store.write(puts(600..601)).await.expect("writes");
    drop(store);
    let store = open(dir.path());
    assert!(!store.was_damaged());
    assert_eq!(scanned(&*store, false).0, (0..601).map(key).collect::<Vec<_>>());
}

#[tokio::test]
async fn s6_no_scan_sends_a_merge_into_damage_that_is_known() {
    for by_the_scrub in [false, true] {
        let dir = tempfile::tempdir().expect("tests have a temporary directory");
        let store = open(dir.path());
        store.write(puts(0..5_000)).await.expect("writes");
        store.flush().await.expect("flushes");
        let table = dir.path().join(store.db.live_files().expect("lists")[0].name.trim_start_matches('/'));
        let file = std::fs::File::options().write(true).open(table).expect("opens");
        file.write_all_at(b"rot", 100).expect("writes");
        // It overlaps, so that a merge has to read the other.
        store.write(puts(1..2)).await.expect("writes");
        let met =
            if by_the_scrub { store.verify(None, u64::MAX).await.err() } else { store.get(&key(0)).err() };
        assert_eq!(met.map(|e| e.source.kind()), Some(io::ErrorKind::InvalidData));
        for _ in 0..3 {
            store.detours.note(&[], &[], worth(100));
            store.detours.turn(&store.db).expect("looks");
        }
        store.write(puts(2..3)).await.expect("it still writes");
        store.flush().await.expect("and flushes");
    }
}

/// Found by `tools/nemesis listing`: the whole store was written twice in a row.
#[test]
fn what_writes_have_merged_is_not_merged_again_for_earlier_seeks() {
    let dir = tempfile::tempdir().expect("tests have a temporary directory");
    let (db, detours) = (DB::open_default(dir.path()).expect("opens"), Detours::default());
    for _ in 0..FLUSHED_MIN {
        db.put("a", "").and_then(|()| db.flush()).expect("writes");
    }
    detours.turn(&db).expect("looks");
    detours.note(b"a", b"c", Detour { seeks: 100_000, ..Detour::default() });
    detours.note(b"b", b"d", worth(7));
    db.compact_range::<&[u8], &[u8]>(None, None);
    detours.turn(&db).expect("looks");
    // A merge would have left none.
    assert_eq!(detours.ranges().iter().map(|range| range.worth).collect::<Vec<_>>(), [7 * MIB]);
}

#[test]
fn ordinary_scans_are_worth_nothing() {
    assert_eq!(Detour { rows: 1, tombstones: 200, seeks: 0 }.worth(9), 0);
    assert_eq!(Detour { rows: 9_000, tombstones: 8_000, seeks: 0 }.worth(9), 0);
    assert_eq!(Detour { rows: 1_000, tombstones: 0, seeks: 1_000 }.worth(2), 0);
}

#[test]
fn i7_ranges_that_meet_become_one_and_few_are_kept() {
    let detours = Detours::default();
    for (first, last) in [("b", "d"), ("f", "h"), ("x", ""), ("d", "g"), ("w", "y")] {
        detours.note(first.as_bytes(), last.as_bytes(), worth(2));
    }
    (0..100).for_each(|n| detours.note(&key(n), &key(n), worth(1)));
    assert_eq!(detours.ranges().len(), RANGES_MAX);
    let mut fresh: Vec<_> =
        detours.take_fresh().into_iter().map(|r| (r.first, r.last, r.worth / MIB)).collect();
    fresh.sort();
    assert_eq!(fresh, [("b".into(), "h".into(), 6), ("w".into(), "".into(), 4)]);
    assert!(detours.take_fresh().is_empty(), "nobody has been there since");
}

#[test]
fn o6_a_range_is_merged_if_that_pays_and_there_is_room() {
    let tables =
        [(0, "a", "z"), (5, "x", "z"), (6, "a", "c"), (6, "e", "z")].map(|(level, first, last)| LiveFile {
            column_family_name: String::new(),
            name: String::new(),
            size: 10 << 20,
            level,
            start_key: Some(first.into()),
            end_key: Some(last.into()),
            num_entries: 0,
            num_deletions: 0,
        });
    let is_merged = |worth: u64, room: u64| {
        let range =
            Range { first: "b".into(), last: "d".into(), worth: worth * MIB, of_seeks: 0, fresh: true };
        worthiest(vec![range], &tables, room * MIB).is_some()
    };
    assert_eq!([is_merged(30, 30), is_merged(29, 99), is_merged(99, 29)], [true, false, false]);
}
