//! Which commands a release knows. A replica that meets one that it does not know stops, so a new command is proposed
//! only once no member is known to lack it (decision 0032).

use serde::{Deserialize, Serialize};

use crate::codec::Versioned;

/// A set of commands; each holds all earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Revision(u32);

impl Revision {
    /// That of releases which do not say theirs.
    pub const FIRST: Revision = Revision(0);
    /// With [`Command::DeleteBucket`](super::Command::DeleteBucket).
    pub const BUCKETS_DELETED_BY_ID: Revision = Revision(1);
    /// With [`Command::SetPassword`](super::Command::SetPassword).
    pub const PASSWORDS_SET: Revision = Revision(2);
    /// With [`Command::IndexFolders`](super::Command::IndexFolders).
    pub const FOLDERS_INDEXED: Revision = Revision(3);
    /// That of this release.
    pub const KNOWN: Revision = Revision::FOLDERS_INDEXED;
}

impl Versioned for Revision {
    const WHAT: &'static str = "revision of commands";
}
