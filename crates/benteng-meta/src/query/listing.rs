//! Pages of a bucket's objects. Folders come from their index, where they stand side by side (decision 0072); other
//! common prefixes cost one seek each, whatever they hold.

use benteng_host::{KvView, Step, prefix_end};

use super::{clock, get};
use crate::codec::{self, Versioned};
use crate::ids::BucketId;
use crate::row::*;
use crate::{Error, Result, key};

/// One line of a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Listed<T> {
    /// A row of its own.
    Row(String, T),
    /// All keys that share this prefix, up to and including the delimiter.
    Common(String),
}

impl<T> Listed<T> {
    /// The key or the common prefix: what the next page starts after.
    pub fn name(&self) -> &str {
        match self {
            Listed::Row(key, _) => key,
            Listed::Common(prefix) => prefix,
        }
    }
}

/// Where a listing goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum After<'a> {
    /// At the beginning.
    Start,
    /// After this key; keys of a group that this key lies in still form the group.
    Key(&'a str),
    /// After this line of an earlier page: a common prefix is passed as a whole.
    Line(&'a str),
}

type Lines = Vec<Listed<ObjectRow>>;

/// A page of a bucket's objects in byte order of their keys.
///
/// `delimiter` folds keys into common prefixes. Returns at most `limit` lines and whether more follow.
pub fn list_objects(
    view: &dyn KvView,
    bucket: BucketId,
    prefix: &str,
    delimiter: &str,
    after: After<'_>,
    limit: usize,
) -> Result<(Vec<Listed<ObjectRow>>, bool)> {
    let group = |name| common_prefix(name, prefix, delimiter);
    let (from, is_within_group) = match after {
        After::Start => (Vec::new(), false),
        After::Line(line) if group(line) == Some(line) => (prefix_end(line.as_bytes()), false),
        After::Key(key) | After::Line(key) => ([key.as_bytes(), &[0]].concat(), group(key).is_some()),
    };
    let from = from.max(prefix.as_bytes().to_vec());
    if !from.starts_with(prefix.as_bytes()) {
        return Ok((Vec::new(), false));
    }
    // One line more than a page tells whether more follow.
    let listing = Listing { view, bucket, prefix, delimiter, from, lines: limit.saturating_add(1) };
    let mut lines = match listing.indexed_folder()? {
        Some((folder, tally)) => listing.by_index(folder, tally, is_within_group)?,
        None => listing.by_seeks(&prefix_end(&listing.row_key(prefix.as_bytes())), Some)?,
    };
    let more = lines.len() > limit;
    lines.truncate(limit);
    Ok((lines, more))
}

/// The group that `key` lies in: the first delimiter behind the prefix ends it. A key may end in the
/// delimiter without being in one (prefix `/`, delimiter `//`, key `//`).
fn common_prefix<'a>(key: &'a str, prefix: &str, delimiter: &str) -> Option<&'a str> {
    let rest = key.strip_prefix(prefix).filter(|_| !delimiter.is_empty())?;
    key.get(..prefix.len() + rest.find(delimiter)? + delimiter.len())
}

/// The search for one page.
struct Listing<'a> {
    view: &'a dyn KvView,
    bucket: BucketId,
    prefix: &'a str,
    delimiter: &'a str,
    /// The least object key that counts; it starts with the prefix.
    from: Vec<u8>,
    /// How many are searched for.
    lines: usize,
}

impl<'a> Listing<'a> {
    fn row_key(&self, name: &[u8]) -> Vec<u8> {
        key::object(self.bucket, name).into()
    }

    /// The folder that is listed, if the index has folders in it.
    fn indexed_folder(&self) -> Result<Option<(&'a str, TallyRow)>> {
        if self.delimiter != "/" || clock(self.view)?.folders != FolderIndex::Whole {
            return Ok(None);
        }
        let folder = self.prefix.trim_end_matches(|c| c != '/');
        let tally: Option<TallyRow> = get(self.view, &key::tally(self.bucket, folder))?;
        Ok(tally.filter(|tally| tally.folders > 0).map(|tally| (folder, tally)))
    }

    /// Folders from the index, and objects from where the folder's tally says that some may be.
    fn by_index(&self, folder: &str, tally: TallyRow, is_within_group: bool) -> Result<Lines> {
        let mut initials = tally.initials;
        if is_within_group {
            // Only its objects tell whether any of that group follow.
            initials = initials.with(self.from.get(folder.len()..).unwrap_or_default());
        }
        let mut lines = self.folders()?;
        let to = match lines.last().filter(|_| lines.len() == self.lines) {
            Some(last) => self.row_key(last.name().as_bytes()),
            None => prefix_end(&self.row_key(self.prefix.as_bytes())),
        };
        lines.extend(self.by_seeks(&to, |key| {
            Some([folder.as_bytes(), &initials.first_from(key.get(folder.len()..)?)?].concat())
        })?);
        lines.sort_by(|a, b| a.name().cmp(b.name()));
        lines.dedup_by(|a, b| a.name() == b.name());
        Ok(lines)
    }

    /// The first lines that are folders.
    fn folders(&self) -> Result<Lines> {
        let depth = folders_of(self.prefix).len();
        let mark = |name: &[u8]| key::folder(self.bucket, depth, name);
        self.walk(&mark(&self.from), &prefix_end(&mark(self.prefix.as_bytes())), |found, _| {
            Ok((Listed::Common(text::<Mark>(found, key::FOLDER_PREFIX)?.to_owned()), Step::Next))
        })
    }

    /// The first lines before the row `to`. A seek for an object key goes on to the key that `ahead` gives for it, and ends
    /// the search if that gives none.
    fn by_seeks(&self, to: &[u8], ahead: impl Fn(Vec<u8>) -> Option<Vec<u8>>) -> Result<Lines> {
        let target = |key| ahead(key).map(|key| self.row_key(&key));
        let Some(from) = target(self.from.clone()) else { return Ok(Vec::new()) };
        self.walk(&from, to, |found, value| {
            let key = text::<ObjectRow>(found, key::OBJECT_PREFIX)?;
            Ok(match common_prefix(key, self.prefix, self.delimiter) {
                Some(common) => {
                    let behind = target(prefix_end(common.as_bytes()));
                    (Listed::Common(common.to_owned()), behind.map_or(Step::Stop, Step::Seek))
                }
                None => (Listed::Row(key.to_owned(), codec::decode(value)?), Step::Next),
            })
        })
    }

    /// The lines that `take` makes of the rows `from..to`, until there are enough.
    fn walk(
        &self,
        from: &[u8],
        to: &[u8],
        take: impl Fn(&[u8], &[u8]) -> Result<(Listed<ObjectRow>, Step)>,
    ) -> Result<Lines> {
        let (mut lines, mut failed) = (Vec::new(), None);
        self.view.skip_scan(from, to, &mut |key, value| match take(key, value) {
            Ok((line, step)) => {
                lines.push(line);
                if lines.len() < self.lines { step } else { Step::Stop }
            }
            Err(e) => {
                failed = Some(e);
                Step::Stop
            }
        })?;
        failed.map_or(Ok(lines), Err)
    }
}

/// The name in the key of a `T`, from byte `at` on.
fn text<T: Versioned>(row_key: &[u8], at: usize) -> Result<&str> {
    std::str::from_utf8(row_key.get(at..).unwrap_or_default())
        .map_err(|_| Error::Decode { what: T::WHAT, why: "its key is not UTF-8".into() })
}

#[cfg(test)]
mod tests;
