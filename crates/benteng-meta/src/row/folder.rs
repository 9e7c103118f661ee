//! The index of folders (decision 0072). A *folder* is a prefix of object keys that ends in `/`; the empty prefix is the
//! bucket's root. It is there as long as it holds an object, at any depth.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::codec::Versioned;

/// Folders have rows down to this depth; the root's is 0. What lies deeper counts as objects of the last one, so that a key
/// of a thousand slashes writes no thousand rows (I7).
pub const FOLDER_DEPTH_MAX: u8 = 8;

/// How much of a site's objects the index holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum FolderIndex {
    /// None: an older release has formed the site.
    #[default]
    Absent,
    /// Those up to [`IndexedRow::upto`]. Listings do not use it yet.
    Partial,
    /// All.
    Whole,
}

impl FolderIndex {
    pub(super) fn is_absent(&self) -> bool {
        *self == FolderIndex::Absent
    }
}

/// How far a [`FolderIndex::Partial`] index has come.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexedRow {
    /// Objects whose row has this key, or one that sorts before it, are in the index.
    pub upto: Bytes,
    /// Objects that were passed so far.
    pub objects: u64,
}
impl Versioned for IndexedRow {
    const WHAT: &'static str = "progress of the index of folders";
}

/// What lies directly in a folder; exact, and never nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TallyRow {
    /// Objects.
    pub objects: u64,
    /// Folders.
    pub folders: u64,
    /// Of all objects since there was none: a listing looks for objects there alone.
    pub initials: Initials,
}
impl Versioned for TallyRow {
    const WHAT: &'static str = "tally of a folder";
}

/// A set of first bytes of names, in the order of the names. The empty name counts as byte 0, all beyond ASCII as 127.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Initials(u128);

impl Initials {
    fn of(name: &[u8]) -> u8 {
        name.first().map_or(0, |first| (*first).min(127))
    }

    /// These, and that of `name`.
    #[must_use]
    pub fn with(self, name: &[u8]) -> Initials {
        Initials(self.0 | 1 << Initials::of(name))
    }

    /// The least name from `name` on that has one of these initials.
    pub fn first_from(self, name: &[u8]) -> Option<Vec<u8>> {
        let from = Initials::of(name);
        let first = (from..128).find(|initial| self.0 & 1 << initial != 0)?;
        Some(if first == from { name.to_vec() } else { vec![first] })
    }
}

/// The folders that have rows for the sake of the object `key`, from the root down; the last one counts it.
pub fn folders_of(key: &str) -> Vec<&str> {
    let below = key.match_indices('/').filter_map(|(at, _)| key.get(..=at));
    std::iter::once("").chain(below.take(FOLDER_DEPTH_MAX.into())).collect()
}
