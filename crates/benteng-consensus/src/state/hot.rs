//! Rows that every request and every command ask for, opened once, the list of nodes, and the newest view, captured
//! once.
//!
//! A view has an *age*: how many writes had ended when its capture began. A kept row says since which age it has stood
//! as it is, and goes before the write that changes it begins: while it is here, whoever reads at its age or later may
//! have it, also from a view that was captured while a write was under way, since that write does not touch it. What
//! such a view reads is not kept: nobody can tell whether it has the write in it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use benteng_host::{Batch, KvView, Op};
use benteng_meta::key::Table;
use bytes::Bytes;

/// Rows kept at most; then all go, and those that are asked for come back. Most have some hundred bytes.
const ROWS_MAX: usize = 8192;
/// A larger row is not kept, so that all of them have 32 MiB at most (I7).
const VALUE_MAX: usize = 4 << 10;
/// A longer list of nodes is not kept.
const LIST_MAX: usize = 256;
/// Small rows of things that there are few of.
const TABLES: [Table; 13] = [
    Table::Site,
    Table::Clock,
    Table::Node,
    Table::Placement,
    Table::Gateway,
    Table::Floor,
    Table::Kek,
    Table::PlacementsChanged,
    Table::Bucket,
    Table::Usage,
    Table::User,
    Table::AccessKey,
    Table::Locations,
];

/// What is kept in memory of one installation's rows.
#[derive(Default)]
pub(super) struct Hot {
    kept: Mutex<Kept>,
}

#[derive(Default)]
struct Kept {
    age: u64,
    writing: bool,
    /// All rows are becoming others.
    anew: bool,
    /// How often that has begun.
    anews: u64,
    rows: HashMap<Bytes, Row>,
    /// Those of [`Table::Node`].
    nodes: Option<List>,
    view: Option<(Arc<dyn KvView>, Bytes)>,
}

struct Row {
    since: u64,
    /// `None`: there is no such row.
    value: Option<Bytes>,
}

struct List {
    since: u64,
    rows: Rows,
}

/// Keys and values in order.
pub(super) type Rows = Arc<Vec<(Bytes, Bytes)>>;

/// What a capture is held to: taken before it and after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Moment {
    pub(super) age: u64,
    /// Equal before and after: no row of another installation is in the view.
    pub(super) anews: u64,
}

fn is_hot(key: &[u8]) -> bool {
    key.first().is_some_and(|first| TABLES.iter().any(|table| *table as u8 == *first))
}

impl Hot {
    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The age of what is captured from now on.
    pub(super) fn age(&self) -> u64 {
        self.kept().age
    }

    /// Now; `None` while all rows become others.
    pub(super) fn moment(&self) -> Option<Moment> {
        let kept = self.kept();
        (!kept.anew).then_some(Moment { age: kept.age, anews: kept.anews })
    }

    /// Before `changes` are written: the rows that they touch are known no more. Returns those that are to be kept
    /// again once they are written.
    pub(super) fn begin(&self, changes: &Batch) -> Vec<(Bytes, Bytes)> {
        let mut kept = self.kept();
        kept.writing = true;
        kept.view = None;
        let mut again = Vec::new();
        for op in &changes.ops {
            match op {
                Op::Put(key, value) if is_hot(key) => {
                    kept.forget(key);
                    again.push((key.clone(), value.clone()));
                }
                Op::Put(..) => {}
                Op::Delete(key) => kept.forget(key),
                Op::DeleteRange(..) => {
                    kept.rows.clear();
                    kept.nodes = None;
                }
            }
        }
        again
    }

    /// Before all rows become others.
    pub(super) fn begin_anew(&self) {
        let mut kept = self.kept();
        kept.writing = true;
        kept.anew = true;
        kept.anews += 1;
        kept.view = None;
        kept.rows.clear();
        kept.nodes = None;
    }

    /// The write has ended, and left `rows`.
    pub(super) fn end(&self, rows: Vec<(Bytes, Bytes)>) {
        let mut kept = self.kept();
        kept.age += 1;
        kept.writing = false;
        kept.anew = false;
        let since = kept.age;
        for (key, value) in rows {
            kept.keep(key, Row { since, value: Some(value) });
        }
    }

    /// The row at `key` for a view of this age, or that there is none, if that is kept.
    pub(super) fn get(&self, age: u64, key: &[u8]) -> Option<Option<Bytes>> {
        if !is_hot(key) {
            return None;
        }
        self.kept().rows.get(key).filter(|row| row.since <= age).map(|row| row.value.clone())
    }

    /// Keeps what a view of this age has read, if nothing was written since.
    pub(super) fn put(&self, age: u64, key: &[u8], value: Option<&Bytes>) {
        // Each PUT finds that its bucket has no tables. Other rows that are not there have names that strangers choose.
        let is_worth =
            if value.is_some() { is_hot(key) } else { key.first() == Some(&(Table::Locations as u8)) };
        if !is_worth {
            return;
        }
        let mut kept = self.kept();
        if kept.is_now(age) {
            kept.keep(Bytes::copy_from_slice(key), Row { since: age, value: value.cloned() });
        }
    }

    /// The rows of nodes for a view of this age, if they are kept.
    pub(super) fn nodes(&self, age: u64) -> Option<Rows> {
        self.kept().nodes.as_ref().filter(|list| list.since <= age).map(|list| list.rows.clone())
    }

    /// Keeps the rows of nodes that a view of this age has read, if nothing was written since.
    pub(super) fn put_nodes(&self, age: u64, rows: Vec<(Bytes, Bytes)>) {
        if rows.len() > LIST_MAX || rows.iter().any(|(_, value)| value.len() > VALUE_MAX) {
            return;
        }
        let mut kept = self.kept();
        if kept.is_now(age) {
            kept.nodes = Some(List { since: age, rows: Arc::new(rows) });
        }
    }

    /// The view of now, and the prefix of its rows, if somebody captured it already.
    pub(super) fn view(&self) -> Option<(Arc<dyn KvView>, Bytes, u64)> {
        let kept = self.kept();
        let (view, prefix) = kept.view.clone()?;
        Some((view, prefix, kept.age))
    }

    /// Keeps a view of this age for those who come before the next write.
    pub(super) fn put_view(&self, age: u64, view: &Arc<dyn KvView>, prefix: &Bytes) {
        let mut kept = self.kept();
        if kept.is_now(age) {
            kept.view = Some((view.clone(), prefix.clone()));
        }
    }
}

impl Kept {
    fn is_now(&self, age: u64) -> bool {
        !self.writing && self.age == age
    }

    fn forget(&mut self, key: &[u8]) {
        self.rows.remove(key);
        if key.first() == Some(&(Table::Node as u8)) {
            self.nodes = None;
        }
    }

    fn keep(&mut self, key: Bytes, row: Row) {
        if row.value.as_ref().is_some_and(|value| value.len() > VALUE_MAX) {
            return;
        }
        if self.rows.len() >= ROWS_MAX {
            self.rows.clear();
        }
        self.rows.insert(key, row);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use benteng_meta::ids::{BucketId, NodeId};
    use benteng_meta::key;

    use super::*;

    fn put(value: &'static [u8]) -> Batch {
        let mut batch = Batch::default();
        batch.put(key::site(), Bytes::from_static(value));
        batch
    }

    #[test]
    fn a_row_is_kept_for_views_that_have_it_in_them() {
        let hot = Hot::default();
        let old = hot.age();
        let again = hot.begin(&put(b"one"));
        let between = hot.age();
        hot.put(between, &key::site(), Some(&Bytes::from_static(b"none or one")));
        hot.end(again);
        let new = hot.age();
        assert_eq!(
            hot.get(between, &key::site()),
            None,
            "a view that was captured meanwhile may have it in it or not"
        );
        assert_eq!(hot.get(old, &key::site()), None, "an older view reads what stood there then");
        assert_eq!(hot.get(new, &key::site()).flatten().as_deref(), Some(&b"one"[..]));
        // What is changed goes before the change begins, for everybody.
        let again = hot.begin(&put(b"two"));
        assert_eq!(hot.get(new, &key::site()), None);
        hot.end(again);
        assert_eq!(hot.get(new, &key::site()), None, "the view of before is not told of what came after");
    }

    #[test]
    fn what_was_read_before_a_write_is_not_kept_after_it() {
        let hot = Hot::default();
        let age = hot.age();
        let again = hot.begin(&put(b"new"));
        hot.put(age, &key::site(), Some(&Bytes::from_static(b"old")));
        hot.end(again);
        hot.put(age, &key::site(), Some(&Bytes::from_static(b"old")));
        assert_eq!(hot.get(age + 1, &key::site()).flatten().as_deref(), Some(&b"new"[..]));
        let view: Arc<dyn KvView> = Arc::new(BTreeMap::<Bytes, Bytes>::new());
        hot.put_view(age, &view, &Bytes::new());
        assert!(hot.view().is_none(), "a view of before is not the view of now");
        hot.put_view(age + 1, &view, &Bytes::new());
        assert!(hot.view().is_some());
        hot.begin_anew();
        assert!(hot.view().is_none() && hot.get(age + 1, &key::site()).is_none());
    }

    #[test]
    fn a_row_that_a_write_does_not_touch_stays_for_all() {
        let hot = Hot::default();
        let age = hot.age();
        let user = key::access_key("BT");
        hot.put(age, &user, Some(&Bytes::from_static(b"user")));
        let again = hot.begin(&put(b"one"));
        assert_eq!(hot.get(hot.age(), &user).flatten().as_deref(), Some(&b"user"[..]));
        hot.end(again);
        assert_eq!(hot.get(age, &user).flatten().as_deref(), Some(&b"user"[..]));
        assert_eq!(hot.get(hot.age(), &user).flatten().as_deref(), Some(&b"user"[..]));
    }

    #[test]
    fn a_list_of_nodes_goes_with_each_change_of_one() {
        let hot = Hot::default();
        let row = (key::node(NodeId(1)), Bytes::from_static(b"row"));
        hot.put_nodes(hot.age(), vec![row.clone()]);
        hot.end(hot.begin(&put(b"another table")));
        assert_eq!(hot.nodes(hot.age()).as_deref(), Some(&vec![row.clone()]));
        let mut change = Batch::default();
        change.put(row.0.clone(), row.1.clone());
        for change in [change, Batch { ops: vec![Op::Delete(row.0.clone())] }] {
            hot.put_nodes(hot.age(), vec![row.clone()]);
            let age = hot.age();
            let again = hot.begin(&change);
            assert_eq!(hot.nodes(age), None, "before the change begins");
            hot.put_nodes(age, vec![row.clone()]);
            hot.end(again);
            hot.put_nodes(age, vec![row.clone()]);
            assert_eq!(hot.nodes(hot.age()), None, "what was read before it is not kept after it");
        }
        hot.put_nodes(hot.age(), vec![row.clone(); LIST_MAX + 1]);
        assert_eq!(hot.nodes(hot.age()), None, "nor is a long one (I7)");
    }

    #[test]
    fn l4_a_bucket_is_known_to_have_no_table_until_it_gets_one() {
        let (hot, locations) = (Hot::default(), key::locations(BucketId::default()));
        hot.put(0, &locations, None);
        assert_eq!(hot.get(0, &locations), Some(None));
        hot.put(0, &key::access_key("made up"), None);
        assert_eq!(hot.get(0, &key::access_key("made up")), None, "strangers push nothing out");
        let row = Bytes::from_static(b"one");
        let again = hot.begin(&Batch { ops: vec![Op::Put(locations.clone(), row.clone())] });
        hot.put(0, &locations, None);
        assert_eq!(hot.get(0, &locations), None, "before the change begins");
        hot.end(again);
        hot.put(0, &locations, None);
        assert_eq!(hot.get(1, &locations), Some(Some(row)));
    }

    #[test]
    fn no_moment_is_in_a_switch() {
        let hot = Hot::default();
        let before = hot.moment();
        hot.end(hot.begin(&put(b"one")));
        assert_eq!(hot.moment().map(|now| now.anews), before.map(|then| then.anews));
        hot.begin_anew();
        assert_eq!(hot.moment(), None);
        hot.end(Vec::new());
        assert_ne!(hot.moment().map(|now| now.anews), before.map(|then| then.anews));
    }

    #[test]
    fn i7_kept_rows_are_bounded() {
        let hot = Hot::default();
        for n in 0..3 * ROWS_MAX {
            hot.put(0, &key::access_key(&n.to_string()), Some(&Bytes::from_static(b"row")));
        }
        assert!(hot.kept().rows.len() <= ROWS_MAX);
        hot.put(0, &key::site(), Some(&Bytes::from(vec![0; VALUE_MAX + 1])));
        assert_eq!(hot.get(0, &key::site()), None, "nor large ones");
        let other = [Table::Answer as u8, 1];
        hot.put(0, &other, Some(&Bytes::from_static(b"row")));
        assert_eq!(hot.get(0, &other), None, "rows of which there are many are not kept");
    }
}
