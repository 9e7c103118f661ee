//! Keys of the ordered store. One byte names the table; the rest sorts as the table is read.
//! Only keys are plain on disk (I5): bucket and object names and ids, nothing else.

use bytes::{BufMut, Bytes, BytesMut};

use crate::ids::*;

/// Names every table by its first byte. Never reuse one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Table {
    /// `()` -> the site.
    Site = 0x01,
    /// `()` -> the group's clock and counters.
    Clock = 0x02,
    /// node -> node.
    Node = 0x03,
    /// placement group -> placement.
    Placement = 0x04,
    /// node -> gateway incarnation.
    Gateway = 0x05,
    /// node -> published floor.
    Floor = 0x06,
    /// token hash -> join token.
    JoinToken = 0x07,
    /// key version -> wrapped key.
    Kek = 0x08,
    /// `()` -> when a placement changed last.
    PlacementsChanged = 0x09,
    /// `()` -> how far the index of folders has come, while it is built.
    Indexed = 0x0a,
    /// bucket name -> bucket.
    Bucket = 0x10,
    /// bucket id -> counters.
    Usage = 0x11,
    /// bucket id, object key -> current version.
    Object = 0x12,
    /// blob -> blob.
    Blob = 0x13,
    /// blob, part -> part of an upload or of a completed upload.
    Part = 0x14,
    /// bucket id, object key, 0, upload -> upload under way.
    Upload = 0x15,
    /// upload -> what its completion answered.
    Completed = 0x16,
    /// sequence, upload -> `()`: when to forget a completion.
    CompletedOrder = 0x17,
    /// sequence, blob -> blob row that nothing names any more.
    DeadBlob = 0x18,
    /// sequence, blob, part, attempt -> chunks that nothing names any more.
    DeadPart = 0x19,
    /// placement group, chunk -> copies that are missing.
    Repair = 0x1a,
    /// bucket id, depth, folder -> `()`: it holds something.
    Folder = 0x1b,
    /// bucket id, folder -> what lies directly in it.
    Tally = 0x1c,
    /// user name -> user.
    User = 0x20,
    /// access key id -> access key.
    AccessKey = 0x21,
    /// user name, 0, access key id -> `()`.
    UserKey = 0x22,
    /// `()` -> counters of the lake.
    Lake = 0x40,
    /// namespace -> namespace.
    Namespace = 0x41,
    /// namespace, 0, name -> table or view.
    Relation = 0x42,
    /// relation, version -> commit.
    RelationCommit = 0x43,
    /// bucket id, prefix -> location of a relation's files.
    Location = 0x44,
    /// bucket id -> how many locations it has.
    Locations = 0x45,
    /// bucket id, object key -> file that is to go.
    Condemned = 0x46,
    /// write job -> files that are being written.
    WriteJob = 0x47,
    /// relation -> locations of others that it names files in.
    Hold = 0x48,
    /// relation -> what has arrived for it and stands in no file yet.
    Hot = 0x49,
    /// relation, number -> batch of rows that have arrived.
    HotBatch = 0x4a,
    /// relation, request -> `()`: stored, should it come again.
    HotRequest = 0x4b,
    /// command id -> stored answer.
    Answer = 0x30,
    /// sequence, command id -> `()`: order in which answers are forgotten.
    AnswerOrder = 0x31,
}

/// Builds a key piece by piece.
struct Build(BytesMut);

impl Build {
    fn table(table: Table) -> Build {
        let mut out = BytesMut::with_capacity(64);
        out.put_u8(table as u8);
        Build(out)
    }
    fn raw(mut self, bytes: &[u8]) -> Build {
        self.0.put_slice(bytes);
        self
    }
    fn seq(self, seq: StateSeq) -> Build {
        self.raw(&seq.0.to_be_bytes())
    }
    fn end(self) -> Bytes {
        self.0.freeze()
    }
}

/// The prefix of all keys of a table.
pub fn table(table: Table) -> Bytes {
    Build::table(table).end()
}

/// The only row of [`Table::Site`].
pub fn site() -> Bytes {
    Bytes::from_static(&[Table::Site as u8])
}

/// The only row of [`Table::Clock`].
pub fn clock() -> Bytes {
    Bytes::from_static(&[Table::Clock as u8])
}

/// A node.
pub fn node(node: NodeId) -> Bytes {
    Build::table(Table::Node).raw(&node.0.to_be_bytes()).end()
}

/// A placement group.
pub fn placement(group: PlacementGroup) -> Bytes {
    Build::table(Table::Placement).raw(&group.0.to_be_bytes()).end()
}

/// The only row of [`Table::PlacementsChanged`].
pub fn placements_changed() -> Bytes {
    table(Table::PlacementsChanged)
}

/// The gateway of a node.
pub fn gateway(node: NodeId) -> Bytes {
    Build::table(Table::Gateway).raw(&node.0.to_be_bytes()).end()
}

/// The floor of a node.
pub fn floor(node: NodeId) -> Bytes {
    Build::table(Table::Floor).raw(&node.0.to_be_bytes()).end()
}

/// A join token, by its SHA-256.
pub fn join_token(hash: &[u8; 32]) -> Bytes {
    Build::table(Table::JoinToken).raw(hash).end()
}

/// A key-encryption key.
pub fn kek(version: KekVersion) -> Bytes {
    Build::table(Table::Kek).raw(&version.0.to_be_bytes()).end()
}

/// A bucket by name.
pub fn bucket(name: &str) -> Bytes {
    Build::table(Table::Bucket).raw(name.as_bytes()).end()
}

/// Counters of a bucket.
pub fn usage(bucket: BucketId) -> Bytes {
    Build::table(Table::Usage).raw(bucket.0.as_bytes()).end()
}

/// The current version of an object; keys of one bucket sort as S3 lists them (by bytes).
pub fn object(bucket: BucketId, key: &[u8]) -> Bytes {
    Build::table(Table::Object).raw(bucket.0.as_bytes()).raw(key).end()
}

/// Length of what stands before the object's key in [`object`].
pub const OBJECT_PREFIX: usize = 17;

/// A folder among all of its depth, which sort as S3 lists them; or where those from `name` on begin.
pub fn folder(bucket: BucketId, depth: usize, name: &[u8]) -> Bytes {
    let depth = u8::try_from(depth).unwrap_or(u8::MAX);
    Build::table(Table::Folder).raw(bucket.0.as_bytes()).raw(&[depth]).raw(name).end()
}

/// Length of what stands before the folder's name in [`folder`].
pub const FOLDER_PREFIX: usize = 18;

/// What lies directly in a folder.
pub fn tally(bucket: BucketId, folder: &str) -> Bytes {
    Build::table(Table::Tally).raw(bucket.0.as_bytes()).raw(folder.as_bytes()).end()
}

/// The only row of [`Table::Indexed`].
pub fn indexed() -> Bytes {
    table(Table::Indexed)
}

/// A blob.
pub fn blob(blob: BlobId) -> Bytes {
    Build::table(Table::Blob).raw(blob.0.as_bytes()).end()
}

/// A part; without a number: the prefix of all parts of the blob.
pub fn part(blob: BlobId, number: Option<PartNumber>) -> Bytes {
    let key = Build::table(Table::Part).raw(blob.0.as_bytes());
    match number {
        Some(number) => key.raw(&number.0.to_be_bytes()).end(),
        None => key.end(),
    }
}

/// An upload under way. Object keys hold no NUL followed by sixteen bytes of ours that
/// could mix up: the upload id has fixed width, so the key is what stands between.
pub fn upload(bucket: BucketId, key: &[u8], upload: BlobId) -> Bytes {
    upload_prefix(bucket).raw(key).raw(&[0]).raw(upload.0.as_bytes()).end()
}

fn upload_prefix(bucket: BucketId) -> Build {
    Build::table(Table::Upload).raw(bucket.0.as_bytes())
}

/// The prefix of all uploads of a bucket whose object key starts with `key`.
pub fn uploads(bucket: BucketId, key: &[u8]) -> Bytes {
    upload_prefix(bucket).raw(key).end()
}

/// Splits a key of [`upload`] into object key and upload id.
pub fn split_upload(row_key: &[u8]) -> Option<(&[u8], BlobId)> {
    let rest = row_key.get(17..)?;
    let (rest, id) = rest.split_last_chunk::<16>()?;
    let (zero, key) = rest.split_last()?;
    (*zero == 0).then(|| (key, BlobId(uuid::Uuid::from_bytes(*id))))
}

/// What a completed upload answered.
pub fn completed(upload: BlobId) -> Bytes {
    Build::table(Table::Completed).raw(upload.0.as_bytes()).end()
}

/// Order of completions.
pub fn completed_order(seq: StateSeq, upload: BlobId) -> Bytes {
    Build::table(Table::CompletedOrder).seq(seq).raw(upload.0.as_bytes()).end()
}

/// A dead blob.
pub fn dead_blob(seq: StateSeq, blob: BlobId) -> Bytes {
    Build::table(Table::DeadBlob).seq(seq).raw(blob.0.as_bytes()).end()
}

/// A dead attempt at a part.
pub fn dead_part(seq: StateSeq, blob: BlobId, part: PartNumber, attempt: Attempt) -> Bytes {
    let key = Build::table(Table::DeadPart).seq(seq).raw(blob.0.as_bytes());
    key.raw(&part.0.to_be_bytes()).raw(&attempt.0.to_be_bytes()).end()
}

/// The end (exclusive) of all rows of a sequence-ordered table up to and including `seq`.
pub fn after_seq(table: Table, seq: StateSeq) -> Bytes {
    match seq.0.checked_add(1) {
        Some(next) => Build::table(table).seq(StateSeq(next)).end(),
        None => Bytes::from(vec![table as u8 + 1]),
    }
}

/// Where rows of `seq` begin in a table that is ordered by sequence.
pub fn from_seq(table: Table, seq: StateSeq) -> Bytes {
    Build::table(table).seq(seq).end()
}

/// The sequence in a key of a sequence-ordered table, and the id of sixteen bytes behind it.
pub fn split_seq(row_key: &[u8]) -> Option<(StateSeq, [u8; 16])> {
    let (seq, rest) = row_key.get(1..)?.split_first_chunk::<8>()?;
    Some((StateSeq(u64::from_be_bytes(*seq)), *rest.first_chunk::<16>()?))
}

/// The missing copies of a chunk.
pub fn repair(chunk: ChunkId) -> Bytes {
    repair_prefix(chunk.placement_group()).raw(&chunk.to_bytes()).end()
}

/// The prefix of all missing copies of a placement group.
pub fn repairs(group: PlacementGroup) -> Bytes {
    repair_prefix(group).end()
}

/// The prefix of those of one blob.
pub(crate) fn repairs_of(group: PlacementGroup, blob: BlobId) -> Bytes {
    repair_prefix(group).raw(blob.0.as_bytes()).end()
}

fn repair_prefix(group: PlacementGroup) -> Build {
    Build::table(Table::Repair).raw(&group.0.to_be_bytes())
}

/// The chunk in a key of [`repair`].
pub fn split_repair(row_key: &[u8]) -> Option<ChunkId> {
    ChunkId::from_bytes(row_key.get(3..)?)
}

/// A user.
pub fn user(name: &str) -> Bytes {
    Build::table(Table::User).raw(name.as_bytes()).end()
}

/// An access key.
pub fn access_key(id: &str) -> Bytes {
    Build::table(Table::AccessKey).raw(id.as_bytes()).end()
}

/// An access key under its user; with an empty id: the prefix of all keys of the user.
pub fn user_key(user: &str, id: &str) -> Bytes {
    Build::table(Table::UserKey).raw(user.as_bytes()).raw(&[0]).raw(id.as_bytes()).end()
}

/// The only row of [`Table::Lake`].
pub fn lake() -> Bytes {
    table(Table::Lake)
}

/// A namespace; all that start with a name and what joins levels are nested in it.
pub fn namespace(name: &str) -> Bytes {
    Build::table(Table::Namespace).raw(name.as_bytes()).end()
}

/// A table or view; with an empty name: the prefix of all of the namespace.
pub fn relation(namespace: &str, name: &str) -> Bytes {
    Build::table(Table::Relation).raw(namespace.as_bytes()).raw(&[0]).raw(name.as_bytes()).end()
}

/// Splits a key of [`relation`] into namespace and name.
pub fn split_relation(row_key: &[u8]) -> Option<(&str, &str)> {
    std::str::from_utf8(row_key.get(1..)?).ok()?.split_once('\0')
}

/// A commit of a relation; without a version: the prefix of all of them.
pub fn relation_commit(relation: RelationId, version: Option<u64>) -> Bytes {
    let key = Build::table(Table::RelationCommit).raw(relation.0.as_bytes());
    match version {
        Some(version) => key.raw(&version.to_be_bytes()).end(),
        None => key.end(),
    }
}

/// A location.
pub fn location(bucket: BucketId, prefix: &str) -> Bytes {
    Build::table(Table::Location).raw(bucket.0.as_bytes()).raw(prefix.as_bytes()).end()
}

/// How many locations a bucket has.
pub fn locations(bucket: BucketId) -> Bytes {
    Build::table(Table::Locations).raw(bucket.0.as_bytes()).end()
}

/// A condemned file.
pub fn condemned(bucket: BucketId, key: &str) -> Bytes {
    Build::table(Table::Condemned).raw(bucket.0.as_bytes()).raw(key.as_bytes()).end()
}

/// Splits a key of [`object`], [`location`] or [`condemned`] into its bucket and the name in it.
pub fn split_in_bucket(row_key: &[u8]) -> Option<(BucketId, &str)> {
    let (bucket, name) = row_key.get(1..)?.split_first_chunk::<16>()?;
    Some((BucketId(uuid::Uuid::from_bytes(*bucket)), std::str::from_utf8(name).ok()?))
}

/// A write job.
pub fn write_job(job: JobId) -> Bytes {
    Build::table(Table::WriteJob).raw(job.0.as_bytes()).end()
}

/// What a clone holds.
pub fn hold(relation: RelationId) -> Bytes {
    Build::table(Table::Hold).raw(relation.0.as_bytes()).end()
}

/// What has arrived for a relation.
pub fn hot(relation: RelationId) -> Bytes {
    Build::table(Table::Hot).raw(relation.0.as_bytes()).end()
}

/// A batch of rows that have arrived.
pub fn hot_batch(relation: RelationId, number: u64) -> Bytes {
    Build::table(Table::HotBatch).raw(relation.0.as_bytes()).raw(&number.to_be_bytes()).end()
}

/// The prefix of all batches of a relation.
pub fn hot_batches(relation: RelationId) -> Bytes {
    Build::table(Table::HotBatch).raw(relation.0.as_bytes()).end()
}

/// A request that was stored.
pub fn hot_request(relation: RelationId, request: &[u8; 16]) -> Bytes {
    Build::table(Table::HotRequest).raw(relation.0.as_bytes()).raw(request).end()
}

/// The prefix of all requests of a relation.
pub fn hot_requests(relation: RelationId) -> Bytes {
    Build::table(Table::HotRequest).raw(relation.0.as_bytes()).end()
}

/// A stored answer.
pub fn answer(id: CommandId) -> Bytes {
    Build::table(Table::Answer).raw(id.0.as_bytes()).end()
}

/// Order of stored answers.
pub fn answer_order(seq: StateSeq, id: CommandId) -> Bytes {
    Build::table(Table::AnswerOrder).seq(seq).raw(id.0.as_bytes()).end()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use uuid::Uuid;

    use super::*;

    proptest! {
        #[test]
        fn upload_keys_split_into_what_they_were_made_of(key in proptest::collection::vec(any::<u8>(), 0..64), id: u128) {
            let id = BlobId(Uuid::from_u128(id));
            let row = upload(BucketId(Uuid::from_u128(1)), &key, id);
            prop_assert_eq!(split_upload(&row), Some((&key[..], id)));
        }

        #[test]
        fn object_rows_sort_as_their_keys(a in proptest::collection::vec(any::<u8>(), 0..16), b in proptest::collection::vec(any::<u8>(), 0..16)) {
            let bucket = BucketId(Uuid::from_u128(1));
            prop_assert_eq!(object(bucket, &a).cmp(&object(bucket, &b)), a.cmp(&b));
        }
    }

    #[test]
    fn rows_after_a_sequence_exclude_it() {
        let id = BlobId(Uuid::from_u128(u128::MAX));
        assert!(dead_blob(StateSeq(7), id) < after_seq(Table::DeadBlob, StateSeq(7)));
        assert!(dead_blob(StateSeq(8), BlobId(Uuid::nil())) >= after_seq(Table::DeadBlob, StateSeq(7)));
        assert!(dead_blob(StateSeq(u64::MAX), id) < after_seq(Table::DeadBlob, StateSeq(u64::MAX)));
    }
}
