//! Why a file could not be taken, for reasons that are not in the file.

/// Result of this crate.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// What stands in the way of an import; what is wrong with the file itself is in its report.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The name of an agency or dataset cannot be that of a schema or table.
    #[error("{what} {name:?} cannot be used: take letters, digits, `_` and `-`, at most 60, a letter first")]
    Name {
        /// Agency or dataset.
        what: &'static str,
        /// As it was given.
        name: String,
    },
    /// More comes in than can be written now.
    #[error("the site is busy: more comes in than it can write; send it again in a while")]
    Busy,
    /// The process that reads a file did not start, or was ended from outside.
    #[error(
        "the process that reads the file failed ({0}); send it again, and if that lasts, look at the node's free \
         memory, its limit of processes and /proc"
    )]
    Reader(#[source] std::io::Error),
    /// The lake refuses, or fails, for several requests at once.
    #[error(transparent)]
    Shared(std::sync::Arc<benteng_lake::Error>),
    /// The lake refuses, or fails.
    #[error(transparent)]
    Lake(#[from] benteng_lake::Error),
    /// The original cannot be stored.
    #[error(transparent)]
    Objects(#[from] benteng_objects::Error),
}
