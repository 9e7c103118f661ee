//! Rows of senders that never stop. What is acknowledged is durable, and every query sees it (H1); tables come to be, and
//! get their columns, by what is sent.
//!
//! Each table has one task that writes: it takes all that waits as one batch, so that many small requests cost one commit.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use arrow::array::RecordBatch;
use arrow::datatypes::Schema;
use benteng_identity::{Action, Principal, Resource, authorize};
use benteng_lake::{Arrived, Lake, Table, Viewer, quoted};
use benteng_meta::{LakeRejection, RequestKey};
use benteng_telemetry::{Micros, REFUSED_MAX, Rows};
use ring::digest::{Context, SHA256};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout};

use crate::fit::{self, Fitted};
use crate::room::{Memory, Room, Transit};
use crate::tags::Tags;
use crate::{Error, Result};

/// Bytes of rows that are written together.
const BATCH: usize = 4 << 20;
/// Bytes of NULLs that they are filled up with, unless they are of one request.
const BATCH_NULLS: usize = 32 << 20;
/// Between the beginnings of two small writes to a table: fewer batches, and a row is seen well within a second.
const PAUSE: Duration = Duration::from_millis(100);
/// Requests that wait for one table.
const WAITING: usize = 256;
/// Tables of one request: names that carry values would make thousands.
const TABLES: usize = 500;
/// A table's task ends after a minute without rows.
const IDLE: Duration = Duration::from_secs(60);
/// How often a write is tried while others change the table's columns.
const TRIES: usize = 10;

/// Takes rows for tables. Cheap to clone.
#[derive(Clone)]
pub struct Feeds(Arc<Inner>);

struct Inner {
    lake: Lake,
    /// The task of each table.
    tasks: Mutex<HashMap<Name, mpsc::Sender<Waiting>>>,
    memory: Arc<Memory>,
    /// Whole MiB of NULLs in the batches of all tables (I7); most have none, and never wait.
    nulls: Semaphore,
    tags: Tags,
}

/// Schema and table.
type Name = (String, String);

/// Rows that a table cannot hold as they are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unfit {
    /// The table.
    pub table: String,
    /// How many rows.
    pub rows: u64,
    /// What is wrong, and what the sender can do.
    pub why: String,
}

/// Rows of one request for one table.
struct Waiting {
    who: Arc<Principal>,
    key: Option<RequestKey>,
    rows: RecordBatch,
    done: oneshot::Sender<Result<Vec<Unfit>>>,
    /// Rows wait on when their sender hangs up.
    _room: Option<Room>,
}

impl Feeds {
    /// Over the lake of a node; `memory`: bytes of bodies under way, and of their rows; `tag_values`: different values of a tag
    /// within an hour.
    pub fn new(lake: Lake, memory: usize, tag_values: usize) -> Feeds {
        let (memory, tags) = (Memory::new(memory), Tags::new(tag_values));
        let nulls = Semaphore::new(fit::NULLS_MAX >> 20);
        Feeds(Arc::new(Inner { lake, tasks: Mutex::default(), memory, nulls, tags }))
    }

    /// Now, as tables hold times. Not the machine's own clock if that is outvoted (C4): rows that it stamped years back
    /// would be past their retention as they arrive.
    pub fn now(&self) -> Micros {
        Micros(self.0.lake.now().0)
    }

    /// Room for a request of so many plain bytes. Take it before a large body is read.
    ///
    /// Errors: `Busy`: it will not be there soon; the sender is to come again.
    pub async fn room(&self, bytes: usize) -> Result<Room> {
        // What it is decoded to takes as much again.
        self.0.memory.room(bytes.saturating_mul(2)).await
    }

    /// Begins to count a request of `user` whose length does not tell what it becomes.
    pub fn transit(&self, user: &str) -> Transit {
        self.0.memory.transit(user)
    }

    /// Stores rows of a request, each table's in a table of `schema`; several may be for one. Returns once they are durable and can be queried,
    /// with what the tables could not hold. `key`: what the request is known by; sent again, it is not stored twice (H5).
    ///
    /// Errors: some of it may be stored; sent again under its key it is complete.
    /// Cancellation: `room` stays taken for as long as any of the rows wait for their table.
    pub async fn store(
        &self,
        who: &Arc<Principal>,
        schema: &str,
        key: Option<RequestKey>,
        tables: Vec<Rows>,
        room: Option<&Room>,
    ) -> Result<Vec<Unfit>> {
        if tables.len() > TABLES {
            let why = format!("rows for {} tables in one request, at most {TABLES}", tables.len());
            return Err(benteng_lake::Error::BadArgument(why).into());
        }
        let mut named: HashMap<String, u32> = HashMap::new();
        let mut request = |rows: Rows| {
            let times = named.entry(rows.table.clone()).or_default();
            *times += 1;
            // What follows for the same table is known apart, or it would be taken for a repetition.
            let key = key.map(|key| if *times == 1 { key } else { known_by(&[&key, &times.to_le_bytes()]) });
            (key, rows)
        };
        let requests = tables.into_iter().map(&mut request).collect();
        self.store_each(who, schema, requests, room).await
    }

    /// As [`Feeds::store`], for rows that are each known by a key of their own.
    pub async fn store_each(
        &self,
        who: &Arc<Principal>,
        schema: &str,
        requests: Vec<(Option<RequestKey>, Rows)>,
        room: Option<&Room>,
    ) -> Result<Vec<Unfit>> {
        let mut answers = Vec::with_capacity(requests.len());
        for (key, Rows { table, rows }) in requests {
            let (done, answer) = oneshot::channel();
            let waiting = Waiting { who: Arc::clone(who), key, rows, done, _room: room.cloned() };
            self.give((schema.to_owned(), table), waiting).await?;
            answers.push(answer);
        }
        let mut unfit = Vec::new();
        for answer in answers {
            unfit.extend(answer.await.map_err(|_| Error::Busy)??);
        }
        unfit.truncate(REFUSED_MAX);
        Ok(unfit)
    }

    /// Hands rows to the task of their table, which begins if there is none.
    async fn give(&self, name: Name, mut waiting: Waiting) -> Result<()> {
        loop {
            let task = {
                let mut tasks = self.0.tasks.lock().unwrap_or_else(PoisonError::into_inner);
                tasks.retain(|_, task| !task.is_closed());
                tasks.entry(name.clone()).or_insert_with(|| self.begin(&name)).clone()
            };
            match task.send(waiting).await {
                Ok(()) => return Ok(()),
                // It ended just now.
                Err(back) => waiting = back.0,
            }
        }
    }

    /// Begins the task that writes a table's rows.
    fn begin(&self, name: &Name) -> mpsc::Sender<Waiting> {
        let (task, rows) = mpsc::channel(WAITING);
        tokio::spawn(self.clone().write_all(name.clone(), rows));
        task
    }

    async fn write_all(self, name: Name, mut rows: mpsc::Receiver<Waiting>) {
        while let Some(first) = next(&mut rows).await {
            let began = Instant::now();
            let mut size = first.rows.get_array_memory_size();
            let mut batch = vec![first];
            while size < BATCH
                && let Ok(more) = rows.try_recv()
            {
                size += more.rows.get_array_memory_size();
                batch.push(more);
            }
            while !batch.is_empty() {
                let mut later = Vec::new();
                self.write(&name, batch, &mut later).await;
                batch = later;
            }
            if size < BATCH / 4 {
                sleep_until(began + PAUSE).await;
            }
        }
    }

    /// Writes what several requests have for a table, and answers each of them but those that it leaves for `later`.
    async fn write(&self, name: &Name, mut batch: Vec<Waiting>, later: &mut Vec<Waiting>) {
        for _ in 0..TRIES {
            match self.try_write(name, &mut batch, later).await {
                Ok(unfit) => {
                    for (waiting, unfit) in batch.into_iter().zip(unfit) {
                        let _ = waiting.done.send(Ok(unfit));
                    }
                    return;
                }
                // It was dropped just now, and comes to be anew.
                Err(benteng_lake::Error::Catalog(LakeRejection::NoSuchRelation(_))) => {}
                // Too large, and so it is each time. A large request ends its batch: the last one is tried alone.
                Err(e @ benteng_lake::Error::BadArgument(_)) => {
                    let Some(last) = batch.pop() else { return };
                    if batch.is_empty() {
                        let _ = last.done.send(Err(e.into()));
                        return;
                    }
                    later.insert(0, last);
                }
                Err(e) => {
                    let why = Arc::new(e);
                    for waiting in batch {
                        let _ = waiting.done.send(Err(Error::Shared(Arc::clone(&why))));
                    }
                    return;
                }
            }
        }
        for waiting in batch {
            let _ = waiting.done.send(Err(Error::Busy));
        }
    }

    /// Requests that are refused by themselves are answered and leave the batch.
    async fn try_write(
        &self,
        name: &Name,
        batch: &mut Vec<Waiting>,
        later: &mut Vec<Waiting>,
    ) -> benteng_lake::Result<Vec<Vec<Unfit>>> {
        let mut table = self.table(&name.0, &name.1).await?;
        let mut kept = Vec::with_capacity(batch.len());
        for waiting in batch.drain(..) {
            match self.prepare(name, &mut table, &waiting).await {
                Ok(()) => kept.push(waiting),
                Err(e) => drop(waiting.done.send(Err(e.into()))),
            }
        }
        *batch = kept;
        let Some(table) = table.filter(|_| !batch.is_empty()) else { return Ok(Vec::new()) };
        let columns = table.columns()?;
        let nulls = together(&columns, batch, later);
        let nulls = self.0.nulls.acquire_many(u32::try_from(nulls >> 20).unwrap_or_default());
        let _nulls = nulls.await.map_err(|_| benteng_lake::Error::Cancelled)?;
        let (mut arrived, mut unfit) = (Vec::with_capacity(batch.len()), Vec::with_capacity(batch.len()));
        for waiting in std::mem::take(batch) {
            let admitted = self.0.tags.admit(name, &waiting.rows);
            let fitted = admitted.and_then(|Fitted { rows, refused }| {
                let mut fitted = fit::to(&columns, &rows)?.partitioned(&table)?;
                fitted.refused.extend(refused);
                Ok(fitted)
            });
            let Fitted { rows, refused } = match fitted {
                Ok(fitted) => fitted,
                // The others have nothing to do with it.
                Err(e) => {
                    let _ = waiting.done.send(Err(e.into()));
                    continue;
                }
            };
            if rows.num_rows() > 0 {
                arrived.push(Arrived { key: waiting.key, rows });
            }
            let say = |(rows, why)| Unfit { table: table.called(), rows, why };
            unfit.push(refused.into_iter().map(say).collect());
            batch.push(waiting);
        }
        if !arrived.is_empty() {
            table.arrive(&arrived).await?;
        }
        Ok(unfit)
    }

    /// What the site itself finds in a table; `None` if there is no such table.
    pub async fn ask(&self, schema: &str, table: &str, query: String) -> Result<Option<Vec<RecordBatch>>> {
        if self.table(schema, table).await?.is_none() {
            return Ok(None);
        }
        let template = self.0.lake.template().map_err(benteng_lake::Error::from)?;
        let session = self.0.lake.session(Viewer::site().0, &template)?;
        Ok(Some(session.query(query).await?))
    }

    /// A table as it is now, for the site itself.
    pub async fn table(&self, schema: &str, name: &str) -> benteng_lake::Result<Option<Table>> {
        let tables = self.0.lake.tables().ok_or(benteng_lake::Error::Cancelled)?;
        match tables.catalog(&Viewer::site()).await?.table(schema, name).await {
            Ok(table) => Ok(Some(table)),
            Err(benteng_lake::Error::Catalog(LakeRejection::NoSuchRelation(_))) => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// Sees to it that the table is there and has all columns that a request sends, as far as its sender may.
    async fn prepare(
        &self,
        name: &Name,
        table: &mut Option<Table>,
        waiting: &Waiting,
    ) -> benteng_lake::Result<()> {
        use benteng_lake::Error as Lake;
        let (schema, called) = name;
        for _ in 0..TRIES {
            let statement = match table.as_ref() {
                None => fit::create(schema, called, &waiting.rows.schema())?,
                Some(table) => {
                    let on = Resource::Table { schema, name: called, owner: &table.row.owner };
                    authorize(&waiting.who, Action::WriteTable, on)?;
                    let columns = table.columns()?;
                    let sent = waiting.rows.schema();
                    match fit::grow((schema, called), &columns, table.key().as_deref(), &sent)? {
                        Some(statement) => statement,
                        None => return Ok(()),
                    }
                }
            };
            match self.define(schema, table.is_none(), waiting, statement).await {
                // Somebody else may have been faster: what is there now decides, and who may write to it.
                Ok(()) | Err(Lake::Conflict { .. } | Lake::ColumnExists { .. }) => {}
                Err(Lake::Catalog(LakeRejection::RelationExists(_) | LakeRejection::NamespaceExists(_))) => {}
                Err(e) => return Err(e),
            }
            *table = self.table(schema, called).await?;
        }
        let why = "others change its columns all the time, or it is no table".to_owned();
        Err(Lake::Conflict { table: called.clone(), why })
    }

    /// Creates or alters the table as the sender of some rows.
    async fn define(
        &self,
        schema: &str,
        new: bool,
        waiting: &Waiting,
        statement: String,
    ) -> benteng_lake::Result<()> {
        let session = self.0.lake.session(Arc::clone(&waiting.who), &self.0.lake.template()?)?;
        if new {
            let there = self.0.lake.tables().ok_or(benteng_lake::Error::Cancelled)?;
            if there.catalog(&Viewer::site()).await?.namespace(schema)?.is_none() {
                session.query(format!("CREATE SCHEMA IF NOT EXISTS {}", quoted(schema))).await?;
            }
        }
        session.query(statement).await.map(drop)
    }
}

/// What a request is known by (H5): all that tells it from others.
pub fn known_by(pieces: &[&[u8]]) -> RequestKey {
    let mut all = Context::new(&SHA256);
    pieces.iter().for_each(|piece| all.update(piece));
    let mut key = RequestKey::default();
    key.iter_mut().zip(all.finish().as_ref()).for_each(|(to, from)| *to = *from);
    key
}

/// Keeps the first requests, which are written together, and returns the bytes of their NULLs. Who would need too many
/// alone is answered; the others are left for `later`.
fn together(columns: &Schema, batch: &mut Vec<Waiting>, later: &mut Vec<Waiting>) -> usize {
    let (mut nulls, mut rest) = (0, std::mem::take(batch).into_iter());
    while let Some(waiting) = rest.next() {
        match fit::nulls(columns, &waiting.rows) {
            Ok(more) if batch.is_empty() || nulls + more <= BATCH_NULLS => {
                nulls += more;
                batch.push(waiting);
            }
            Ok(_) => {
                // What an earlier try has left came after these (H6).
                later.splice(..0, std::iter::once(waiting).chain(rest));
                break;
            }
            Err(e) => drop(waiting.done.send(Err(e.into()))),
        }
    }
    nulls
}

/// The next rows; `None` after a while without any. What came in the last moment is not lost.
async fn next(rows: &mut mpsc::Receiver<Waiting>) -> Option<Waiting> {
    if let Ok(next) = timeout(IDLE, rows.recv()).await {
        return next;
    }
    rows.close();
    rows.recv().await
}
