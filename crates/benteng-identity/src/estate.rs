//! What a deleted user has left. Things belong to a name, and so to whoever is given it next.

use benteng_host::KvView;
use benteng_meta::codec::Versioned;
use benteng_meta::key::{self, Table};
use benteng_meta::{BucketRow, NamespaceRow, RelationRow, UserRow, apply, query};

use crate::Result;

/// Rows in memory at once.
const PAGE: usize = 1000;

/// See [`crate::Identity::left_to`].
pub(crate) fn left_to(view: &dyn KvView, name: &str) -> Result<Vec<String>> {
    // What is nobody's has the empty name for its owner.
    if name.is_empty() || query::get::<UserRow>(view, &key::user(name))?.is_some() {
        return Ok(Vec::new());
    }
    let firsts = [
        ("bucket", first(view, Table::Bucket, |row: &BucketRow| row.owner == name)?),
        ("schema", first(view, Table::Namespace, |row: &NamespaceRow| row.owner == name)?),
        ("table or view", first(view, Table::Relation, |row: &RelationRow| row.owner == name)?),
    ];
    Ok(firsts.into_iter().filter_map(|(kind, first)| Some(format!("{kind} {:?}", first?))).collect())
}

/// The name of the first row of `table` that is `owned`, with dots between its levels.
fn first<T: Versioned>(
    view: &dyn KvView,
    table: Table,
    owned: impl Fn(&T) -> bool,
) -> Result<Option<String>> {
    let prefix = key::table(table);
    let mut rows = query::page::<T>(view, &prefix, None, PAGE)?;
    while let Some((last, _)) = rows.last() {
        if let Some((row_key, _)) = rows.iter().find(|(_, row)| owned(row)) {
            let name = String::from_utf8_lossy(&row_key[prefix.len()..]);
            return Ok(Some(apply::shown(&name).replace('\0', ".")));
        }
        rows = query::page(view, &prefix, Some(last), PAGE)?;
    }
    Ok(None)
}
