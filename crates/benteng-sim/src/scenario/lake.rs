//! Rules L: commits of tables that meet, files that go while somebody names them, and who may write where.

use std::time::Duration;

use benteng_consensus::View;
use benteng_host::planted::Bug;
use benteng_meta::ids::*;
use benteng_meta::{
    Change, Command, CommitRelations, Head, HotRequest, Location, Looked, RelationChange, RelationKind,
    Spared, query,
};
use benteng_objects::HotTable;
use bytes::Bytes;
use futures::TryStreamExt;
use uuid::Uuid;

use super::Scenario;
use crate::door::{Ask, BUCKET, Say};
use crate::plan::Plan;
use crate::stage::{Played, Stage, broken};

pub(super) const ALL: &[Scenario] = &[
    Scenario::new("l1_two_commits_of_one_state", &[Bug::CommitUncompared], two_commits_of_one_state),
    Scenario::new(
        "l2_a_file_is_named_while_it_is_examined",
        &[Bug::CondemnedNamed],
        a_file_is_named_while_it_is_examined,
    ),
    Scenario::new(
        "l2_a_mark_goes_while_a_commit_counts_on_it",
        &[Bug::SparedSilently],
        a_mark_goes_while_a_commit_counts_on_it,
    ),
    Scenario::new(
        "l2_a_commit_gives_up_what_is_being_spared",
        &[Bug::SparedLate],
        a_commit_gives_up_what_is_being_spared,
    ),
    Scenario::new("l3_a_table_within_another_one", &[Bug::LocationsNest], a_table_within_another_one),
    Scenario::new("l4_a_file_is_written_once", &[Bug::FileReplaced], a_file_is_written_once),
    Scenario::new(
        "l4_a_gateway_does_not_know_the_table_yet",
        &[Bug::YoungTableOverlooked],
        a_gateway_does_not_know_the_table_yet,
    ),
    Scenario::new("l5_a_statement_sees_one_moment", &[Bug::LookedUpLate], a_statement_sees_one_moment),
    Scenario::new(
        "h2_two_write_the_same_rows_to_files",
        &[Bug::AbsorbedTwice],
        two_write_the_same_rows_to_files,
    ),
    Scenario::new("h5_a_request_that_comes_again", &[Bug::RepeatedTaken], a_request_that_comes_again),
];

const SPACE: &str = "kota";
const PLACE: &str = "t/";

/// A table whose files lie below `t/`; `t/1` is its first metadata file.
struct Table {
    bucket: BucketId,
    id: RelationId,
}

fn view(stage: &mut Stage, node: u64) -> Result<View, String> {
    let group = stage.node(node)?.group().clone();
    stage.run(async move { group.read().await.map_err(|e| e.to_string()) })?
}

fn head(metadata: &str) -> Head {
    Head { metadata: metadata.to_owned(), snapshot: None, what: "append".to_owned() }
}

fn commit(name: &str, change: Change, looked: Vec<Looked>) -> Command {
    let changes = vec![RelationChange { namespace: SPACE.to_owned(), name: name.to_owned(), change }];
    let by = "simulasi".to_owned();
    Command::CommitRelations(Box::new(CommitRelations { by, changes, looked, jobs: Vec::new() }))
}

fn create(bucket: BucketId, id: RelationId, prefix: &str, metadata: &str) -> Change {
    let location = Location { bucket, prefix: prefix.to_owned() };
    let (kind, bucket) = (RelationKind::Table, BUCKET.to_owned());
    Change::Create { id, kind, bucket, location, head: head(metadata) }
}

impl Table {
    fn create(stage: &mut Stage) -> Result<Table, String> {
        let bucket =
            query::bucket(&*view(stage, 1)?, BUCKET).map_err(|e| e.to_string())?.ok_or("no bucket")?;
        let (name, owner) = (SPACE.to_owned(), "simulasi".to_owned());
        stage.propose(1, Command::CreateNamespace { name, owner, properties: Vec::new() })??;
        stage.put(1, "t/1", 1, 100)?;
        let table = Table { bucket: bucket.id, id: RelationId(Uuid::from_u128(1)) };
        stage.propose(1, commit("warga", create(table.bucket, table.id, PLACE, "t/1"), Vec::new()))??;
        Ok(table)
    }

    /// The location's epoch, as somebody sees it who looks at its files through `node`.
    fn look(&self, stage: &mut Stage, node: u64) -> Result<Looked, String> {
        let found =
            query::location_of(&*view(stage, node)?, self.bucket, PLACE).map_err(|e| e.to_string())?;
        let (location, row) = found.ok_or("the table has no location")?;
        Ok(Looked { location, epoch: row.epoch })
    }

    /// Makes `metadata` the state that follows version 1. The inner error: it was refused.
    fn follow(
        &self,
        stage: &mut Stage,
        node: u64,
        metadata: &str,
        looked: Vec<Looked>,
    ) -> Result<Result<(), String>, String> {
        let change = Change::Commit { id: self.id, version: 1, head: head(metadata) };
        stage.propose(node, commit("warga", change, looked))
    }

    /// Rows of requests that are known by these bytes, ten each. The inner error: they were refused.
    fn arrive(&self, stage: &mut Stage, node: u64, requests: &[u8]) -> Result<Result<(), String>, String> {
        let objects = stage.node(node)?.objects();
        let requests =
            requests.iter().map(|known| HotRequest { key: Some([*known; 16]), rows: 10 }).collect();
        let location = Location { bucket: self.bucket, prefix: PLACE.to_owned() };
        let table = HotTable { relation: self.id, location, requests };
        stage.run(async move {
            let bucket = objects.bucket(BUCKET).await.map_err(|e| e.to_string())?;
            let stored = objects.put_hot(&bucket, &table, Bytes::from(vec![7; 20_000])).await;
            Ok::<_, String>(stored.map(drop).map_err(|e| e.to_string()))
        })?
    }

    fn condemn(&self, stage: &mut Stage, key: &str) -> Played {
        stage.propose(1, Command::CondemnFiles { bucket: self.bucket, keys: vec![key.to_owned()] })?
    }

    /// What somebody proposes who found version 1 to name a file.
    fn spare(&self, key: &str) -> Command {
        let (namespace, name, keys) = (SPACE.to_owned(), "warga".to_owned(), vec![key.to_owned()]);
        Command::SpareFiles(Box::new(Spared { namespace, name, id: self.id, version: 1, keys }))
    }
}

fn two_commits_of_one_state(stage: &mut Stage) -> Played {
    let table = Table::create(stage)?;
    stage.put(1, "t/2", 2, 100)?;
    stage.put(2, "t/3", 3, 100)?;
    let first = table.follow(stage, 1, "t/2", Vec::new())?;
    let second = table.follow(stage, 3, "t/3", Vec::new())?;
    if first.is_err() || second.is_ok() {
        broken!("L1: two commits of one state were answered {first:?} and {second:?}");
    }
    stage.converges()
}

/// Another engine found the file when nobody named it, and so did the job that removes such files.
fn a_file_is_named_while_it_is_examined(stage: &mut Stage) -> Played {
    let table = Table::create(stage)?;
    stage.put(1, "t/a", 2, 100)?;
    stage.put(2, "t/2", 3, 100)?;
    let looked = table.look(stage, 2)?;
    table.condemn(stage, "t/a")?;
    let said = table.follow(stage, 2, "t/2", vec![looked])?;
    let (bucket, gone) = (table.bucket, vec!["t/a".to_owned()]);
    stage.propose(1, Command::SweepFiles { bucket, gone, spared: Vec::new() })??;
    let there = stage.ask(3, Ask::Get { key: "t/a".to_owned(), pause: 0 })?;
    match (said, there) {
        (Err(_), Some(Say::Got(None))) => stage.converges(),
        (said, there) => {
            broken!("L2: a commit that names a file was answered {said:?}, the file is {there:?}")
        }
    }
}

/// The expiry of old states marks their files, and commits the state that does not name them any more. In between
/// somebody examines the mark and finds the file still named.
fn a_mark_goes_while_a_commit_counts_on_it(stage: &mut Stage) -> Played {
    let table = Table::create(stage)?;
    stage.put(1, "t/a", 2, 100)?;
    stage.put(2, "t/2", 3, 100)?;
    table.condemn(stage, "t/a")?;
    let looked = table.look(stage, 2)?;
    stage.propose(3, table.spare("t/a"))??;
    if table.follow(stage, 2, "t/2", vec![looked])?.is_ok() {
        broken!("L2: no state names t/a, and nobody has it marked");
    }
    stage.converges()
}

/// The same the other way round: the mark is found named, the state that does not name the file any more is committed,
/// and only then the mark is to go.
fn a_commit_gives_up_what_is_being_spared(stage: &mut Stage) -> Played {
    let table = Table::create(stage)?;
    stage.put(1, "t/a", 2, 100)?;
    stage.put(2, "t/2", 3, 100)?;
    table.condemn(stage, "t/a")?;
    let looked = table.look(stage, 2)?;
    let spare = table.spare("t/a");
    table.follow(stage, 2, "t/2", vec![looked])??;
    // Refused or not: what counts is the mark.
    let said = stage.propose(3, spare)?;
    if !query::is_condemned(&*view(stage, 1)?, table.bucket, "t/a").map_err(|e| e.to_string())? {
        broken!("L2: no state names t/a, and nobody has it marked: {said:?}");
    }
    stage.converges()
}

fn a_table_within_another_one(stage: &mut Stage) -> Played {
    let table = Table::create(stage)?;
    stage.put(1, "t/dalam/1", 2, 100)?;
    let inner = create(table.bucket, RelationId(Uuid::from_u128(2)), "t/dalam/", "t/dalam/1");
    if stage.propose(2, commit("dalam", inner, Vec::new()))?.is_ok() {
        broken!("L3: a table lies within another one");
    }
    stage.converges()
}

fn a_file_is_written_once(stage: &mut Stage) -> Played {
    Table::create(stage)?;
    stage.put(1, "t/a", 2, 100)?;
    let other = Ask::Put { key: "t/a".into(), value: 3, len: 100, create: false, tag: None, pause: 0 };
    let replaced = stage.ask(2, other)?;
    let deleted = stage.ask(3, Ask::Delete { key: "t/a".to_owned() })?;
    if !matches!((&replaced, &deleted), (Some(Say::Failed(_)), Some(Say::Failed(_)))) {
        broken!("L4: a file of a table was replaced ({replaced:?}) or deleted ({deleted:?})");
    }
    stage.reads(1, "t/a", 2)?;
    stage.converges()
}

/// `apply` cannot tell the same bytes from others with forged digests: so neither may take a file's place.
fn a_gateway_does_not_know_the_table_yet(stage: &mut Stage) -> Played {
    let Table { bucket, .. } = Table::create(stage)?;
    let (leader, behind, _) = stage.followers()?;
    view(stage, behind)?;
    let (calm, slow) = (Plan::calm(), Duration::from_secs(1));
    stage.machine(behind)?.kv.set_latency(slow..=slow, calm.kv_flush.clone());
    stage.put(leader, "u/1", 2, 100)?;
    // Its store is busy with that now.
    stage.ms(100)?;
    let young = create(bucket, RelationId(Uuid::from_u128(2)), "u/", "u/1");
    stage.propose(leader, commit("usaha", young, Vec::new()))??;
    stage.put(leader, "u/a", 3, 100)?;
    let blob = |stage: &mut Stage| -> Result<BlobId, String> {
        let file = query::object(&*view(stage, leader)?, bucket, "u/a").map_err(|e| e.to_string())?;
        Ok(file.ok_or("the file is not there")?.blob)
    };
    let first = blob(stage)?;
    if query::location_of(&*stage.view(behind)?, bucket, "u/a").map_err(|e| e.to_string())?.is_some() {
        broken!("the gateway is not behind");
    }
    stage.put(behind, "u/a", 3, 100)?;
    if blob(stage)? != first {
        broken!("L4: a file of a table was replaced through a gateway that is behind");
    }
    // What lies in no table is replaced as ever.
    stage.machine(behind)?.kv.set_latency(calm.kv_write, calm.kv_flush);
    stage.put(behind, "v/a", 4, 100)?;
    stage.put(behind, "v/a", 5, 100)?;
    stage.reads(leader, "v/a", 5)?;
    stage.converges()
}

/// A statement knows which files its table has. Before it opens them they are packed into another one, and go.
fn a_statement_sees_one_moment(stage: &mut Stage) -> Played {
    let table = Table::create(stage)?;
    stage.put(1, "t/a", 2, 100)?;
    stage.put(2, "t/2", 3, 100)?;
    let objects = stage.node(2)?.objects();
    let seen = stage.run(async move { objects.snapshot().await.map_err(|e| e.to_string()) })??;
    table.condemn(stage, "t/a")?;
    let looked = table.look(stage, 1)?;
    table.follow(stage, 1, "t/2", vec![looked])??;
    let (bucket, gone) = (table.bucket, vec!["t/a".to_owned()]);
    stage.propose(1, Command::SweepFiles { bucket, gone, spared: Vec::new() })??;
    if query::object(&*view(stage, 2)?, bucket, "t/a").map_err(|e| e.to_string())?.is_some() {
        broken!("the file is still there");
    }
    let read = stage.run(async move {
        let file = seen.file(&seen.bucket(BUCKET)?, "t/a")?;
        let pieces: Vec<Bytes> = file.read(0..file.size()).await?.try_collect().await?;
        Ok::<_, benteng_objects::Error>(pieces.concat().len())
    })?;
    match read {
        Ok(100) => stage.converges(),
        read => broken!("L5: a statement does not find what its table had when it began: {read:?}"),
    }
}

/// Two nodes take themselves for the one that writes rows to files.
fn two_write_the_same_rows_to_files(stage: &mut Stage) -> Played {
    let table = Table::create(stage)?;
    table.arrive(stage, 1, &[1])??;
    table.arrive(stage, 3, &[2])??;
    let absorb = |to| commit("warga", Change::Absorb { id: table.id, from: 0, to }, Vec::new());
    let first = stage.propose(1, absorb(1))?;
    let second = stage.propose(2, absorb(2))?;
    if first.is_err() || second.is_ok() {
        broken!("H2: the first batch was written to files twice: {first:?} and {second:?}");
    }
    let left = query::hot(&*view(stage, 2)?, table.id, 10).map_err(|e| e.to_string())?;
    if (left.after, left.batches.len()) != (1, 1) {
        broken!("H2: {left:?} is left of two batches, of which the first stands in a file");
    }
    stage.converges()
}

/// A sender has not heard that its rows are stored, and sends them again, through another node and with others.
fn a_request_that_comes_again(stage: &mut Stage) -> Played {
    let table = Table::create(stage)?;
    table.arrive(stage, 1, &[1])??;
    let alone = table.arrive(stage, 2, &[1])?;
    table.arrive(stage, 3, &[2, 1])??;
    let there = query::hot(&*view(stage, 1)?, table.id, 10).map_err(|e| e.to_string())?;
    let skipped: Vec<_> = there.batches.iter().map(|batch| batch.skipped.clone()).collect();
    if alone.is_ok() || skipped != [vec![], vec![(10, 20)]] {
        broken!("H5: rows that came again are there twice: {alone:?}, {there:?}");
    }
    stage.converges()
}
