//! The index of folders against the objects' keys, and listings by it against those by seeks.

use std::sync::atomic::{AtomicUsize, Ordering};

use proptest::prelude::*;

use super::*;
use crate::query::{After, list_objects};

/// The rows of the index are those that the indexed `objects` ask for, and no others.
pub(super) fn are_those_of(state: &State, objects: &[(Bytes, ObjectRow)]) {
    let indexed: Option<IndexedRow> = query::get(state, &key::indexed()).expect("readable");
    let stage = query::clock(state).expect("readable").folders;
    assert_eq!(indexed.is_some(), stage == FolderIndex::Partial);
    let upto = indexed.unwrap_or_default().upto;
    let mut expected: BTreeMap<&str, (Vec<&str>, Vec<&str>)> = BTreeMap::new();
    for (row_key, _) in objects.iter().filter(|(at, _)| stage == FolderIndex::Whole || *at <= upto) {
        let (_, name) = key::split_in_bucket(row_key).expect("text");
        let mut folder = "";
        for step in name.split_inclusive('/').filter(|step| step.ends_with('/')).take(8) {
            let (below, inner) =
                (&mut expected.entry(folder).or_default().1, &name[..folder.len() + step.len()]);
            if below.last() != Some(&inner) {
                below.push(inner);
            }
            folder = inner;
        }
        expected.entry(folder).or_default().0.push(&name[folder.len()..]);
    }
    assert_eq!(state.rows(key::Table::Tally), expected.len());
    assert_eq!(state.rows(key::Table::Folder), expected.len().saturating_sub(1), "all but the root");
    for (folder, (names, below)) in expected {
        let tally: TallyRow =
            query::get(state, &key::tally(BUCKET, folder)).expect("readable").expect(folder);
        assert_eq!((tally.objects, tally.folders), (names.len() as u64, below.len() as u64), "{folder}");
        assert_eq!(names.iter().fold(tally.initials, |all, name| all.with(name.as_bytes())), tally.initials);
        let mark = key::folder(BUCKET, folder.matches('/').count(), folder.as_bytes());
        assert!(folder.is_empty() || state.0.contains_key(&mark), "{folder}");
    }
}

fn index(state: &mut State, objects: u16) -> FolderIndex {
    assert_eq!(state.run(Command::IndexFolders { objects }), Ok(Answer::Done));
    query::clock(state).expect("readable").folders
}

#[derive(Clone, Debug)]
enum Change {
    Put(String),
    /// One of the keys that were put.
    Delete(prop::sample::Index),
    Index(u16),
}

/// With names that are empty, begin with a zero, sort around the slash, lie beyond ASCII or deeper than the index.
fn changes() -> impl Strategy<Value = Change> {
    prop_oneof![
        8 => "[\\x00.0ab\\x7fé]?(/[.0abé]?){0,3}[/.a]".prop_map(Change::Put),
        1 => "a/{6,9}[ab/]{0,2}".prop_map(Change::Put),
        4 => any::<prop::sample::Index>().prop_map(Change::Delete),
        1 => (0..8_u16).prop_map(Change::Index),
    ]
}

proptest! {
    #[test]
    fn i2_a_listing_by_the_index_is_that_by_seeks(
        changes in prop::collection::vec(changes(), 1..60),
        asked in prop::collection::vec(any::<(prop::sample::Index, usize, prop::sample::Index, usize, u8)>(), 40),
    ) {
        static UNINDEXED: std::sync::LazyLock<State> = std::sync::LazyLock::new(State::unindexed);
        let (mut state, mut plain, mut keys) = (UNINDEXED.clone(), UNINDEXED.clone(), vec!["b0".to_owned()]);
        for (change, blob) in changes.into_iter().zip(1..) {
            let command = match change {
                Change::Put(key) => {
                    keys.push(key.clone());
                    inline(&key, blob, 0)
                }
                Change::Delete(which) => delete(which.get::<String>(&keys)),
                Change::Index(objects) => {
                    index(&mut state, objects);
                    continue;
                }
            };
            prop_assert!(state.run(command.clone()).is_ok() && plain.run(command).is_ok());
        }
        state.check();
        for is_whole in [false, true] {
            if is_whole {
                prop_assert_eq!(index(&mut state, INDEXED_MAX), FolderIndex::Whole);
                state.check();
            }
            for (one, cut, other, other_cut, how) in &asked {
                let start = |key: &String, cut| key.chars().take(cut % (key.len() + 1)).collect::<String>();
                let prefix = if how & 1 == 0 { String::new() } else { start(one.get(&keys), cut) };
                let name = start(if how & 2 == 0 { one } else { other }.get(&keys), other_cut);
                let after = [After::Start, After::Key(&name), After::Line(&name)][usize::from(how >> 2) % 3];
                let limit = [1, 2, 3, 1000][usize::from(how >> 6)];
                let page = |state: &State| {
                    let (lines, more) = list_objects(state, BUCKET, &prefix, "/", after, limit).expect("readable");
                    let line = |line: &query::Listed<_>| (line.name().to_owned(), matches!(line, query::Listed::Row(..)));
                    (lines.iter().map(line).collect::<Vec<_>>(), more)
                };
                prop_assert_eq!(page(&state), page(&plain), "{:?} {:?} {}", prefix, after, limit);
            }
        }
    }
}

/// Counts scans; a seek is one.
struct Counted<'a>(&'a State, AtomicUsize);

type Visitor<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> Visit;

impl KvView for Counted<'_> {
    fn get(&self, key: &[u8]) -> benteng_host::Result<Option<Bytes>> {
        self.0.get(key)
    }
    fn scan(&self, from: &[u8], to: &[u8], visit: Visitor<'_>) -> benteng_host::Result<()> {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.scan(from, to, visit)
    }
    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visitor<'_>) -> benteng_host::Result<()> {
        self.0.scan_back(from, to, visit)
    }
}

#[test]
fn a_page_of_folders_is_one_scan_and_objects_beside_them_take_a_few_more() {
    let scans = |state: &State, lines| {
        let view = Counted(state, AtomicUsize::new(0));
        let (page, _) = list_objects(&view, BUCKET, "data/", "/", After::Start, 1000).expect("readable");
        assert_eq!(page.len(), lines);
        view.1.into_inner()
    };
    let mut state = State::unindexed();
    for n in 0..200 {
        assert!(state.run(inline(&format!("data/{}/{n}", n % 100), n, 0)).is_ok());
    }
    assert_eq!(scans(&state, 100), 101);
    assert_eq!(index(&mut state, 150), FolderIndex::Partial);
    assert_eq!(scans(&state, 100), 101);
    assert_eq!(index(&mut state, 150), FolderIndex::Whole);
    assert_eq!(scans(&state, 100), 1);
    for (key, blob) in ["data/", "data/README", "data/_SUCCESS"].into_iter().zip(1000..) {
        assert!(state.run(inline(key, blob, 0)).is_ok());
    }
    assert_eq!(scans(&state, 103), 3);
}

#[test]
fn i7_a_key_of_slashes_writes_few_rows_and_a_command_indexes_a_thousand_objects() {
    let mut state = State::site();
    let slashes = "/".repeat(1024);
    assert!(state.run(inline(&slashes, 1, 0)).is_ok());
    assert_eq!((state.rows(key::Table::Folder), state.rows(key::Table::Tally)), (8, 9));
    assert!(state.run(delete(&slashes)).is_ok());
    assert_eq!((state.rows(key::Table::Folder), state.rows(key::Table::Tally)), (0, 0));
    let mut state = State::unindexed();
    (0..1001).for_each(|n| assert!(state.run(inline(&n.to_string(), n, 0)).is_ok()));
    assert_eq!(index(&mut state, u16::MAX), FolderIndex::Partial);
    assert_eq!(index(&mut state, u16::MAX), FolderIndex::Whole);
    state.check();
}

#[test]
fn i6_the_clock_is_of_the_older_version_until_the_index_begins() {
    let mut state = State::unindexed();
    assert!(state.run(inline("akta/lahir", 1, 0)).is_ok());
    assert_eq!((state.0[&key::clock()][0], state.rows(key::Table::Tally)), (2, 0));
    assert_eq!(index(&mut state, 1), FolderIndex::Partial);
    assert_eq!(state.0[&key::clock()][0], 3);
}
