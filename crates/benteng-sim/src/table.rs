//! A table in miniature, kept as the lake keeps its own: files are written once, one object names them, commits compare
//! and swap (L1), files go by mark, examine and sweep (L2), and rows that have just arrived stand in none (H1). The lake's own code draws ids and times that no seed
//! decides; `tools/nemesis tables` strikes that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use benteng_consensus::Group;
use benteng_host::{Host, Mono, random_array};
use benteng_meta::ids::*;
use benteng_meta::query::HotBatches;
use benteng_meta::{
    Change, Command, CommitRelations, GatewayRow, Head, HotRequest, LakeRejection, Location, Looked, NodeRow,
    NodeState, Rejection, RelationChange, RelationKind, RelationRow, Spared, WriteJobRow, apply, key, query,
};
use benteng_objects::{Bucket, Error, HotTable, Objects, PutOptions, Snapshot};
use bytes::Bytes;
use futures::TryStreamExt;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::door::{self, Say};
use crate::history::Value;

/// The bucket that its files are in.
const BUCKET: &str = "danau";
const SPACE: &str = "simulasi";
const NAME: &str = "catatan";
const PLACE: &str = "catatan/";
const DATA: &str = "catatan/data/";
/// What the names of files have in common that nobody registered before writing them, as other engines do.
const FOREIGN: &str = "catatan/data/asing-";
/// How often a commit that lost a race is tried again.
const TRIES: usize = 8;
/// Files that are worth packing.
const MANY: usize = 4;
/// A file whose writer has ended may still come for as long as commands are valid (C4), and a bit.
const STRAGGLERS: Duration = Duration::from_secs(10);
/// Rows that one look takes.
const PAGE: usize = 1000;

/// What a client does with the table.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Deed {
    /// Adds a row.
    Append(Value),
    /// Adds a row as another engine does: nobody knows of its file before the commit.
    Foreign(Value),
    /// Adds a row as senders do, who send it again until they have an answer.
    Arrive(Value),
    /// Writes to a file what has arrived so.
    Absorb,
    /// Makes one file of all, and forgets the old ones.
    Pack,
    /// Removes files of others that nothing names, by their keys.
    Tidy,
    /// Removes what writers have left; says how much still is.
    Clean,
    /// Reads all rows.
    Rows,
}

/// The table as one life of a node serves it.
pub(crate) struct Table {
    host: Host,
    objects: Arc<Objects>,
    group: Group,
    /// Jobs of this life that no commit has ended; since when they are over.
    live: Mutex<BTreeMap<JobId, Option<Mono>>>,
}

/// One state of the table.
struct Seen {
    snapshot: Snapshot,
    bucket: Bucket,
    row: RelationRow,
    looked: Looked,
    files: Vec<String>,
}

impl Seen {
    fn holds(&self, key: &str) -> bool {
        let condemned = query::is_condemned(self.snapshot.rows(), self.bucket.id, key).unwrap_or(true);
        !condemned && self.snapshot.file(&self.bucket, key).is_ok()
    }

    /// Data files that the table does not name.
    fn unnamed(&self) -> Result<Vec<String>, Say> {
        let start = query::After::Start;
        let listed = query::list_objects(self.snapshot.rows(), self.bucket.id, DATA, "", start, PAGE);
        let (lines, _) = listed.map_err(failed)?;
        let names = lines.iter().map(|line| line.name().to_owned());
        Ok(names.filter(|name| !self.files.contains(name)).collect())
    }
}

/// Surely nothing was done.
#[allow(clippy::needless_pass_by_value)] // as `map_err` hands it over
fn failed(why: impl ToString) -> Say {
    Say::Failed(why.to_string())
}

impl Table {
    pub(crate) fn new(host: Host, objects: Arc<Objects>, group: Group) -> Table {
        Table { host, objects, group, live: Mutex::default() }
    }

    pub(crate) async fn answer(&self, deed: Deed) -> Say {
        let done = match deed {
            Deed::Append(value) => {
                let job = self.begin().await;
                match job {
                    Ok(job) => {
                        let done = self.add(format!("{DATA}{job}"), vec![value], Some(job)).await;
                        self.over(job);
                        done
                    }
                    Err(say) => Err(say),
                }
            }
            Deed::Foreign(value) => self.add(format!("{FOREIGN}{}", self.id()), vec![value], None).await,
            Deed::Arrive(value) => self.arrive(value).await,
            Deed::Absorb => self.absorb().await,
            Deed::Pack => self.pack().await,
            Deed::Tidy => self.tidy().await,
            Deed::Clean => self.clean().await,
            Deed::Rows => self.rows().await,
        };
        done.unwrap_or_else(|say| say)
    }

    fn id(&self) -> Uuid {
        uuid::Builder::from_random_bytes(random_array(&*self.host.random)).into_uuid()
    }

    fn live(&self) -> std::sync::MutexGuard<'_, BTreeMap<JobId, Option<Mono>>> {
        self.live.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Says what will be written, so that it goes if nothing comes of it.
    async fn begin(&self) -> Result<JobId, Say> {
        let life = self.objects.life().map_err(failed)?;
        let (job, bucket) = (JobId(self.id()), self.bucket().await?);
        let files = Location { bucket: bucket.id, prefix: PLACE.to_owned() };
        let gateway = (life.node, life.incarnation);
        let row = Box::new(WriteJobRow { gateway, files, began: SiteTime::default() });
        self.live().insert(job, None);
        let begun = self.propose(Command::BeginJob { job, row }).await;
        if begun.is_err() {
            self.over(job);
        }
        // No file of it is there yet: whatever became of the command, nothing was appended.
        begun.map(|()| job).map_err(|say| failed(format!("{say:?}")))
    }

    fn over(&self, job: JobId) {
        self.live().insert(job, Some(self.host.clock.now()));
    }

    async fn bucket(&self) -> Result<Bucket, Say> {
        door::bucket(&self.objects, BUCKET).await
    }

    async fn propose(&self, command: Command) -> Result<(), Say> {
        match self.group.propose(command, None).await {
            Ok(_) => Ok(()),
            Err(e @ (benteng_consensus::Error::Unknown { .. } | benteng_consensus::Error::Stopped(_))) => {
                Err(Say::Unknown(e.to_string()))
            }
            Err(benteng_consensus::Error::Rejected(Rejection::Lake(
                LakeRejection::CommitConflict(_) | LakeRejection::FilesCondemned(_),
            ))) => Err(Say::Refused),
            Err(e) => Err(failed(e)),
        }
    }

    async fn put(&self, key: &str, bytes: Vec<u8>) -> Result<(), Say> {
        let bucket = self.bucket().await?;
        let options = PutOptions { length: Some(bytes.len() as u64), ..PutOptions::default() };
        let body = Box::pin(futures::stream::iter([Ok(Bytes::from(bytes))]));
        // A file that nothing names yet: nothing has happened to the table.
        self.objects.put(&bucket, key, options, body).await.map(drop).map_err(failed)
    }

    async fn create(&self) -> Result<(), Say> {
        let (name, owner) = (SPACE.to_owned(), "simulasi".to_owned());
        // Somebody else may have done each of these; the next look tells.
        let _ = self.propose(Command::CreateNamespace { name, owner, properties: Vec::new() }).await;
        let bucket = self.bucket().await?;
        let location = Location { bucket: bucket.id, prefix: PLACE.to_owned() };
        let metadata = format!("{PLACE}metadata/{}", self.id());
        self.put(&metadata, encoded::<String>(&[])?).await?;
        let (id, kind, bucket) = (RelationId(self.id()), RelationKind::Table, BUCKET.to_owned());
        let head = Head { metadata, snapshot: None, what: "create".to_owned() };
        let _ = self
            .commit_as(vec![Change::Create { id, kind, bucket, location, head }], Vec::new(), Vec::new())
            .await;
        Ok(())
    }

    async fn commit_as(
        &self,
        changes: Vec<Change>,
        looked: Vec<Looked>,
        jobs: Vec<JobId>,
    ) -> Result<(), Say> {
        let named = |change| RelationChange { namespace: SPACE.to_owned(), name: NAME.to_owned(), change };
        let changes = changes.into_iter().map(named).collect();
        let by = "simulasi".to_owned();
        self.propose(Command::CommitRelations(Box::new(CommitRelations { by, changes, looked, jobs }))).await
    }

    async fn look(&self) -> Result<Seen, Say> {
        for _ in 0..TRIES {
            let snapshot = self.objects.snapshot().await.map_err(failed)?;
            let Some(row) = query::relation(snapshot.rows(), SPACE, NAME).map_err(failed)? else {
                drop(snapshot);
                self.create().await?;
                continue;
            };
            let bucket = snapshot.bucket(BUCKET).map_err(failed)?;
            let place = query::location_of(snapshot.rows(), bucket.id, PLACE).map_err(failed)?;
            let Some((location, place)) = place else {
                return Err(Say::Wrong("L3: the table is there, its location is not".to_owned()));
            };
            let files = read(&snapshot, &bucket, &row.metadata).await?;
            return Ok(Seen {
                looked: Looked { location, epoch: place.epoch },
                snapshot,
                bucket,
                row,
                files,
            });
        }
        Err(failed("the table does not come to be"))
    }

    /// Makes `files` all that the table names, if it still is as it was seen. `Refused`: it is not.
    async fn commit(&self, seen: &Seen, files: &[String], jobs: Vec<JobId>) -> Result<(), Say> {
        self.commit_with(Vec::new(), seen, files, jobs).await
    }

    /// The same, behind other changes of one command.
    async fn commit_with(
        &self,
        mut changes: Vec<Change>,
        seen: &Seen,
        files: &[String],
        jobs: Vec<JobId>,
    ) -> Result<(), Say> {
        let metadata = format!("{PLACE}metadata/{}", self.id());
        self.put(&metadata, encoded(files)?).await?;
        let head = Head { metadata, snapshot: None, what: "append".to_owned() };
        changes.push(Change::Commit { id: seen.row.id, version: seen.row.version, head });
        self.commit_as(changes, vec![seen.looked.clone()], jobs).await
    }

    /// Writes a file of rows and names it.
    async fn add(&self, file: String, rows: Vec<Value>, job: Option<JobId>) -> Result<Say, Say> {
        self.put(&file, encoded(&rows)?).await?;
        for _ in 0..TRIES {
            let seen = self.look().await?;
            if !seen.holds(&file) {
                return match job {
                    None => Err(failed("the file was removed before it was named")),
                    Some(job) => {
                        Err(Say::Wrong(format!("L2: a file of job {job} went while it was under way")))
                    }
                };
            }
            let mut files = seen.files.clone();
            files.push(file.clone());
            match self.commit(&seen, &files, job.into_iter().collect()).await {
                Err(Say::Refused) => {}
                done => return done.map(|()| Say::Done),
            }
        }
        Err(failed("others always write"))
    }

    async fn arrive(&self, value: Value) -> Result<Say, Say> {
        let seen = self.look().await?;
        let known = Some((u128::from(value) << 64).to_be_bytes());
        let (location, requests) = (seen.looked.location.clone(), vec![HotRequest { key: known, rows: 1 }]);
        let table = HotTable { relation: seen.row.id, location, requests };
        let row = Bytes::from(encoded(&[value])?);
        let mut unheard = None;
        for _ in 0..TRIES {
            match self.objects.put_hot(&seen.bucket, &table, row.clone()).await {
                Ok(_) | Err(Error::Rejected(Rejection::Lake(LakeRejection::Repeated))) => {
                    return Ok(Say::Done);
                }
                Err(e @ Error::Unknown { .. }) => unheard = Some(e.to_string()),
                Err(e) => return Err(unheard.map_or_else(|| door::said(&e), Say::Unknown)),
            }
        }
        Err(Say::Unknown(unheard.unwrap_or_default()))
    }

    async fn absorb(&self) -> Result<Say, Say> {
        let seen = self.look().await?;
        let hot = query::hot(seen.snapshot.rows(), seen.row.id, PAGE).map_err(failed)?;
        if hot.batches.is_empty() {
            return Ok(Say::Done);
        }
        let rows = arrived(&seen, &hot).await?;
        let job = self.begin().await?;
        let absorbed = async {
            let file = format!("{DATA}{job}");
            self.put(&file, encoded(&rows)?).await?;
            let files: Vec<String> = seen.files.iter().cloned().chain([file]).collect();
            let absorb = Change::Absorb { id: seen.row.id, from: hot.after, to: hot.last() };
            self.commit_with(vec![absorb], &seen, &files, vec![job]).await
        };
        let done = absorbed.await;
        self.over(job);
        done.map(|()| Say::Done)
    }

    async fn pack(&self) -> Result<Say, Say> {
        let seen = self.look().await?;
        if seen.files.len() < MANY {
            return Ok(Say::Done);
        }
        let rows = self.rows_of(&seen).await?;
        let job = self.begin().await?;
        let packed = async {
            let file = format!("{DATA}{job}");
            self.put(&file, encoded(&rows)?).await?;
            // The mark comes first, and the commit counts on it.
            self.condemn(&seen, seen.files.clone()).await?;
            let marked = self.look().await?;
            // Somebody may have spared some of them before this look.
            if marked.row.version != seen.row.version || seen.files.iter().any(|key| marked.holds(key)) {
                return Err(Say::Refused);
            }
            self.commit(&marked, &[file], vec![job]).await
        };
        let done = packed.await;
        self.over(job);
        done.map(|()| Say::Done)
    }

    async fn condemn(&self, seen: &Seen, keys: Vec<String>) -> Result<(), Say> {
        if keys.is_empty() {
            return Ok(());
        }
        self.propose(Command::CondemnFiles { bucket: seen.bucket.id, keys }).await
    }

    async fn tidy(&self) -> Result<Say, Say> {
        let seen = self.look().await?;
        let foreign = seen.unnamed()?.into_iter().filter(|name| name.starts_with(FOREIGN)).collect();
        self.condemn(&seen, foreign).await?;
        self.sweep().await?;
        Ok(Say::Done)
    }

    /// Says how many files of ended jobs, and how many jobs, are left.
    async fn clean(&self) -> Result<Say, Say> {
        let seen = self.look().await?;
        let jobs = query::write_jobs(seen.snapshot.rows(), PAGE).map_err(failed)?;
        let unnamed = seen.unnamed()?;
        for (job, row) in &jobs {
            if !self.is_over(&seen, *job, row)? {
                continue;
            }
            let own = job.to_string();
            let left: Vec<String> = unnamed.iter().filter(|name| name.ends_with(&own)).cloned().collect();
            if left.is_empty() {
                self.propose(Command::EndJob { job: *job }).await?;
                self.live().remove(job);
            } else {
                self.condemn(&seen, left).await?;
            }
        }
        self.sweep().await?;
        let left = unnamed.iter().filter(|name| !name.starts_with(FOREIGN)).count();
        Ok(Say::Left(left + jobs.len()))
    }

    /// Whether nothing of a job can be named any more.
    fn is_over(&self, seen: &Seen, job: JobId, row: &WriteJobRow) -> Result<bool, Say> {
        let (node, life) = row.gateway;
        let own = self.objects.life().map_err(failed)?;
        if (own.node, own.incarnation) == row.gateway {
            let now = self.host.clock.now();
            let mut live = self.live();
            // One whose beginning was not heard of has written nothing.
            let since = live.entry(job).or_insert(Some(now));
            return Ok(since.is_some_and(|then| now.since(then) > STRAGGLERS));
        }
        let rows = seen.snapshot.rows();
        let gateway: Option<GatewayRow> = query::get(rows, &key::gateway(node)).map_err(failed)?;
        let member: Option<NodeRow> = query::get(rows, &key::node(node)).map_err(failed)?;
        let gone = gateway.is_none_or(|row| row.incarnation > life)
            || member.is_none_or(|row| row.state == NodeState::Removed);
        Ok(self.group.is_leader() && gone)
    }

    /// Removes condemned files that the table does not name, and spares the others.
    async fn sweep(&self) -> Result<(), Say> {
        let seen = self.look().await?;
        let marked = query::condemned(seen.snapshot.rows(), None, PAGE).map_err(failed)?;
        let named: BTreeSet<&String> = seen.files.iter().collect();
        let ours = marked.into_iter().filter(|(bucket, ..)| *bucket == seen.bucket.id).map(|(_, key, _)| key);
        let (keys, gone): (Vec<String>, Vec<String>) = ours.partition(|key| named.contains(key));
        if !gone.is_empty() {
            self.propose(Command::SweepFiles { bucket: seen.bucket.id, gone, spared: Vec::new() }).await?;
        }
        if keys.is_empty() {
            return Ok(());
        }
        let (namespace, name) = (SPACE.to_owned(), NAME.to_owned());
        let spared = Spared { namespace, name, id: seen.row.id, version: seen.row.version, keys };
        match self.propose(Command::SpareFiles(Box::new(spared))).await {
            // Changed since: it may have given them up.
            Err(Say::Refused) => Ok(()),
            done => done,
        }
    }

    async fn rows(&self) -> Result<Say, Say> {
        let seen = self.look().await?;
        let hot = query::hot(seen.snapshot.rows(), seen.row.id, PAGE).map_err(failed)?;
        let mut rows = self.rows_of(&seen).await?;
        rows.extend(arrived(&seen, &hot).await?);
        Ok(Say::Rows(rows))
    }

    async fn rows_of(&self, seen: &Seen) -> Result<Vec<Value>, Say> {
        let mut rows = Vec::new();
        for file in &seen.files {
            rows.extend(read::<Value>(&seen.snapshot, &seen.bucket, file).await?);
        }
        Ok(rows)
    }
}

/// Rows that stand in no file yet; those of requests that came again stand elsewhere (H5).
async fn arrived(seen: &Seen, hot: &HotBatches) -> Result<Vec<Value>, Say> {
    let mut rows = Vec::new();
    for (number, batch) in (hot.after + 1..).zip(&hot.batches) {
        let key = apply::hot_key(&seen.looked.location, number);
        let all = read::<Value>(&seen.snapshot, &seen.bucket, &key).await?;
        let again = |at: &u32| batch.skipped.iter().any(|(from, to)| (*from..*to).contains(at));
        rows.extend((0..).zip(all).filter(|(at, _)| !again(at)).map(|(_, row)| row));
    }
    Ok(rows)
}

fn encoded<T: Serialize>(list: &[T]) -> Result<Vec<u8>, Say> {
    postcard::to_vec(list).map_err(failed)
}

/// A file that the table names: it must be there (L2).
async fn read<T: for<'a> Deserialize<'a>>(
    snapshot: &Snapshot,
    bucket: &Bucket,
    key: &str,
) -> Result<Vec<T>, Say> {
    let file = snapshot.file(bucket, key).map_err(|e| match e {
        Error::Rejected(Rejection::NoSuchKey) => {
            Say::Wrong(format!("L2: the table names {key}, which is gone"))
        }
        e => failed(e),
    })?;
    let body = file.read(0..file.size()).await.map_err(failed)?;
    let pieces: Vec<Bytes> = body.try_collect().await.map_err(failed)?;
    postcard::from_bytes(&pieces.concat())
        .map_err(|e| Say::Wrong(format!("I4: {key} is no list of ours: {e}")))
}
