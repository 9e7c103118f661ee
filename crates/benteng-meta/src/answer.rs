//! What a command comes to: its answer, or why it was not carried out.

use std::cell::Cell;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

use crate::codec::Versioned;
use crate::ids::*;
use crate::row::*;

/// What a command answers when it was carried out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// Done; nothing more to say.
    Done,
    /// The new node's id.
    Node(NodeId),
    /// The gateway's incarnation and the sequence at which it began.
    Gateway(Incarnation, StateSeq),
    /// The object, part or bucket is committed at this site time.
    Committed(SiteTime),
    /// The upload is complete.
    Completed {
        /// Tag of the object.
        etag: ETag,
        /// Checksum of the object.
        checksum: Option<Checksum>,
        /// When, in site time.
        at: SiteTime,
    },
    /// One result per key of a DELETE, in order.
    Deleted(Vec<Result<(), Rejection>>),
    /// Too few of the named copies count now: copy these chunks again and propose again (O2). Not terminal.
    Replace(Vec<u32>),
    /// The command in question was applied and answered this (C3). At most [`SETTLED_DEPTH_MAX`] deep.
    Settled(#[serde(deserialize_with = "settled")] Box<Outcome>),
    /// The command in question was never applied and never will be (C3).
    NeverApplied,
}

/// How deep answers to a Settle may stand within each other. Nobody settles a settling of a settling; but a
/// decoder that goes as deep as its bytes say runs out of stack, and the process ends.
pub const SETTLED_DEPTH_MAX: usize = 16;

fn settled<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Box<Outcome>, D::Error> {
    thread_local! {
        static DEPTH: Cell<usize> = const { Cell::new(0) };
    }
    DEPTH.with(|depth| {
        if depth.get() >= SETTLED_DEPTH_MAX {
            return Err(D::Error::custom("answers stand too deep within each other"));
        }
        depth.set(depth.get() + 1);
        let outcome = Box::<Outcome>::deserialize(deserializer);
        depth.set(depth.get() - 1);
        outcome
    })
}

/// How many answers to a Settle stand within this one.
pub(crate) fn settled_depth(mut outcome: &Outcome) -> usize {
    let mut depth = 0;
    while let Ok(Answer::Settled(inner)) = outcome {
        (depth, outcome) = (depth + 1, inner);
    }
    depth
}

/// Why a command was not carried out. Nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    /// The site is not formed yet, or already is.
    #[error("the site is {}", if *.formed { "already formed" } else { "not formed yet" })]
    Site {
        /// Whether it is.
        formed: bool,
    },
    /// Applied after its deadline.
    #[error("the command reached the state after its deadline")]
    DeadlinePassed,
    /// A newer life of the gateway is committed (I9).
    #[error("gateway {0} was started again; this process may not write any more")]
    GatewaySuperseded(NodeId),
    /// Refused by an earlier Settle.
    #[error("the command was settled as never applied")]
    Refused,
    /// Not a bucket name.
    #[error("{0:?} is not a valid bucket name")]
    InvalidBucketName(String),
    /// No such bucket.
    #[error("the bucket does not exist")]
    NoSuchBucket,
    /// The name is taken by the same owner or another.
    #[error("the bucket name is taken")]
    BucketTaken {
        /// By whom.
        owner: String,
    },
    /// Objects or uploads are left.
    #[error("the bucket is not empty")]
    BucketNotEmpty,
    /// Not a key: 1 to 1024 bytes.
    #[error("an object key has 1 to 1024 bytes of UTF-8")]
    InvalidKey,
    /// No such object.
    #[error("the object does not exist")]
    NoSuchKey,
    /// A condition on the current version does not hold.
    #[error("a precondition does not hold")]
    PreconditionFailed,
    /// No such upload.
    #[error("the upload does not exist; it may have been completed or aborted")]
    NoSuchUpload,
    /// A listed part is missing, was replaced, or is out of order.
    #[error("part {0} is missing or was replaced")]
    InvalidPart(PartNumber),
    /// Parts are not ascending, or there are none.
    #[error("the list of parts is empty or not in ascending order")]
    InvalidPartOrder,
    /// A part other than the last is too small.
    #[error("part {number} has {size} bytes; all but the last need {minimum}")]
    PartTooSmall {
        /// The part.
        number: PartNumber,
        /// Its size.
        size: u64,
        /// What it must have.
        minimum: u64,
    },
    /// The key-encryption key was destroyed.
    #[error("key version {0} is destroyed")]
    KeyDestroyed(KekVersion),
    /// No such node.
    #[error("node {0} is not a member of the site")]
    NoSuchNode(NodeId),
    /// A node of that name is there.
    #[error("a node named {0:?} is already a member")]
    NodeNameTaken(String),
    /// Unknown, used or expired.
    #[error("the join token is unknown, used or expired; make a new one with `benteng node add`")]
    InvalidToken,
    /// No such user.
    #[error("user {0:?} does not exist")]
    NoSuchUser(String),
    /// The user exists.
    #[error("user {0:?} already exists")]
    UserExists(String),
    /// The last administrator must stay.
    #[error("{0:?} is the last enabled administrator")]
    LastAdmin(String),
    /// No such access key.
    #[error("access key {0:?} does not exist")]
    NoSuchAccessKey(String),
    /// The access key exists.
    #[error("access key {0:?} already exists")]
    AccessKeyExists(String),
    /// The command contradicts itself or the state's rules.
    #[error("{0}")]
    Invalid(String),
    /// Every quorum needs a disk under its reserve (O6). Never the answer of `apply`: the command was not taken.
    #[error(
        "the disks of the site are full: only deletes are taken; delete objects or add room, \
         writes return by themselves"
    )]
    Full,
    /// The lake's catalogue says no.
    #[error(transparent)]
    Lake(#[from] LakeRejection),
}

/// Why a command to the lake's catalogue was not carried out. Nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum LakeRejection {
    /// Not a name.
    #[error("{0:?} is not a valid name: each part has 1 to 255 bytes and no control characters")]
    InvalidName(String),
    /// No such namespace.
    #[error("schema {0:?} does not exist")]
    NoSuchNamespace(String),
    /// The namespace is there.
    #[error("schema {0:?} already exists")]
    NamespaceExists(String),
    /// Tables, views or namespaces are left in it.
    #[error("schema {0:?} is not empty; drop or move its tables, views and schemas first")]
    NamespaceNotEmpty(String),
    /// More properties than a namespace may have.
    #[error("a schema has at most 256 properties of 64 KiB together")]
    TooManyProperties,
    /// No such table or view.
    #[error("relation {0:?} does not exist")]
    NoSuchRelation(String),
    /// A table or view has the name.
    #[error("relation {0:?} already exists")]
    RelationExists(String),
    /// The relation has changed since it was looked at (L1).
    #[error("{0:?} was changed by another writer; look at it again, then retry")]
    CommitConflict(String),
    /// Files may have gone since they were looked at (L2).
    #[error("files below {0:?} are being removed; look at those that you name, then retry")]
    FilesCondemned(String),
    /// Not a place for the files of a relation.
    #[error("{0:?} cannot hold a table: it needs 1 to 16 steps that end in '/', without '.' and '..'")]
    InvalidLocation(String),
    /// Another relation's files are there, around or below.
    #[error("{0:?} lies in, or around, the location of another table")]
    LocationTaken(String),
    /// The metadata file of a commit is not there, or not in the relation's location (L3).
    #[error("metadata file {0:?} is not there, or not in the table's own location")]
    NoSuchMetadata(String),
    /// Another body under a key of the lake (L4).
    #[error("files of a table are written once: the object exists with other bytes; choose another key")]
    FileExists,
    /// A file of the lake is deleted by its table's maintenance alone (L4).
    #[error("the object belongs to a table; delete rows or drop the table by SQL, its files follow")]
    FileOfTable,
    /// The write job is over: its files may be gone.
    #[error("the write took too long or its node was started again; write again")]
    JobEnded,
    /// More of them than one command takes.
    #[error("one command takes 1 to {limit} of them")]
    TooManyChanges {
        /// How many.
        limit: usize,
    },
    /// Two thousand million tables later.
    #[error("the site has no number left for another table")]
    OutOfNumbers,
    /// More rows have arrived than were written to files.
    #[error("rows come faster than they are written to files; send them again in a while")]
    HotFull,
    /// All of these requests were stored before (H5).
    #[error("the same request was stored before; it is not stored twice")]
    Repeated,
    /// Somebody else has written rows to files that had just arrived (H2).
    #[error(
        "rows that had just arrived were written to files meanwhile; look at the table again, then retry"
    )]
    HotMoved,
}

/// The end of a command.
pub type Outcome = Result<Answer, Rejection>;

/// A remembered answer (C1).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnswerRow {
    /// When it was given.
    pub at: SiteTime,
    /// The answer.
    pub outcome: Outcome,
}
impl Versioned for AnswerRow {
    const WHAT: &'static str = "answer";
}
