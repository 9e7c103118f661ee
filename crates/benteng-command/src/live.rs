//! Rows as they come: each listener hears what any node has stored, within a second, and nothing is left out when it comes
//! back.
//!
//! Rows that have just arrived are numbered in the order of their commits (H1), so a listener needs to know but one number
//! for each table. Those that stand in files by the time it is back are found by the time of their arrival.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::{AsArray, RecordBatch};
use arrow::datatypes::TimestampMicrosecondType;
use benteng_identity::{Action, Principal, Resource, authorize};
use benteng_ingest::events::{self, SCHEMA};
use benteng_ingest::{Feeds, sql};
use futures::Stream;
use futures::future::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, sleep, timeout_at};

use crate::place::Spot;
use crate::{Error, Filter, Place, Result, incidents, rows};

/// What is listened to: the table, what its rows are called, and the column that says when they came.
const TABLES: [(&str, &str, &str); 2] =
    [(events::TABLE, "event", "arrived"), (incidents::TABLE, "incident", "time")];
/// How often a node looks whether anything has come while somebody listens.
const LOOK: Duration = Duration::from_millis(200);
/// Listeners of a node.
const LISTENERS: usize = 500;
/// A listener comes back after this. Whether its credential holds until then, the door asks.
const WITHIN: Duration = Duration::from_secs(3600);
/// Batches that are read at one time.
const BATCHES: usize = 8;
/// So much earlier than it says may a row have come: it is stored after its time is taken, and clocks differ.
const MARGIN: i64 = 30 * 1_000_000;
/// Rows of the past that a listener gets; beyond them it asks by SQL.
const PAST: usize = 2000;

/// Listeners of this node. Cheap to clone.
#[derive(Clone)]
pub struct Live {
    feeds: Feeds,
    /// The last batches of all tables.
    heads: Arc<watch::Sender<[u64; 2]>>,
    turns: Arc<Semaphore>,
}

/// What a listener hears.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Said {
    /// Where it is then; brought back, it hears what follows.
    pub place: Place,
    /// `event`, `incident`, or `gap`: more has come than is told; SQL has it.
    pub kind: &'static str,
    /// The row as JSON.
    pub row: String,
}

impl Live {
    /// The feed of a node, and what keeps it going: to be run for as long as the node serves.
    pub fn new(feeds: Feeds) -> (Live, impl Future<Output = ()> + Send) {
        let heads = Arc::new(watch::Sender::new([0; 2]));
        let live = Live { feeds, heads, turns: Arc::new(Semaphore::new(LISTENERS)) };
        (live.clone(), live.look())
    }

    async fn look(self) {
        loop {
            sleep(LOOK).await;
            if self.heads.receiver_count() == 0 {
                continue;
            }
            match self.last().await {
                Ok(now) => drop(self.heads.send_if_modified(|last| std::mem::replace(last, now) != now)),
                Err(e) => tracing::debug!(error = %e, "the live feed waits"),
            }
        }
    }

    /// The last batches that have arrived.
    async fn last(&self) -> Result<[u64; 2]> {
        let mut last = [0; 2];
        for (last, (table, ..)) in last.iter_mut().zip(TABLES) {
            if let Some(table) = self.feeds.table(SCHEMA, table).await? {
                *last = table.last_arrived()?;
            }
        }
        Ok(last)
    }

    /// What comes from now on, or since a place or time. It ends after an hour, or with the first error.
    ///
    /// Errors: `Denied`; `Full`: others listen.
    pub async fn listen(
        &self,
        who: Principal,
        from: Option<Place>,
        filter: Filter,
    ) -> Result<impl Stream<Item = Result<Said>> + Send + use<>> {
        let turn = Arc::clone(&self.turns).try_acquire_owned().map_err(|_| Error::Full(LISTENERS))?;
        let heads = self.heads.subscribe();
        let place = match from {
            Some(place) => place,
            None => Place {
                spots: self.last().await?.map(|batch| Spot { batch, row: None }),
                time: self.feeds.now().0,
            },
        };
        let mut listener = Listener {
            live: self.clone(),
            who,
            filter,
            place,
            ready: VecDeque::new(),
            heads,
            until: Instant::now() + WITHIN,
            _turn: turn,
        };
        // Who may not listen is told so, not left waiting.
        listener.read().await?;
        Ok(futures::stream::unfold(Some(listener), |listener| async {
            let mut listener = listener?;
            match listener.next().await {
                Ok(said) => Some((Ok(said?), Some(listener))),
                Err(e) => Some((Err(e), None)),
            }
        }))
    }
}

struct Listener {
    live: Live,
    who: Principal,
    filter: Filter,
    place: Place,
    ready: VecDeque<Said>,
    heads: watch::Receiver<[u64; 2]>,
    until: Instant,
    _turn: OwnedSemaphorePermit,
}

impl Listener {
    /// `None` when its time is over.
    async fn next(&mut self) -> Result<Option<Said>> {
        loop {
            if let Some(said) = self.ready.pop_front() {
                return Ok(Some(said));
            }
            // Seen before it reads: what comes meanwhile wakes it again.
            self.heads.borrow_and_update();
            if !self.read().await?
                && !matches!(timeout_at(self.until, self.heads.changed()).await, Ok(Ok(())))
            {
                return Ok(None);
            }
        }
    }

    /// Reads on in all tables. Returns whether there was anything.
    fn read(&mut self) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            let mut is_more = false;
            for (at, (name, kind, time)) in TABLES.into_iter().enumerate() {
                let Some(table) = self.live.feeds.table(SCHEMA, name).await? else { continue };
                let on = Resource::Table { schema: SCHEMA, name, owner: &table.row.owner };
                authorize(&self.who, Action::ReadTable, on)?;
                let Spot { batch, row } = self.place.spots[at];
                // A batch that was heard in part is read again.
                let after = if row.is_some() { batch.saturating_sub(1) } else { batch };
                let Some(batches) = table.arrived_since(after, BATCHES).await? else {
                    let last = table.last_arrived()?;
                    self.past(at, last).await?;
                    is_more = true;
                    continue;
                };
                for (number, rows) in batches {
                    is_more = true;
                    let heard = row.filter(|_| number == batch).map_or(0, |row| row.saturating_add(1));
                    let came = arrival(&rows, time).unwrap_or(self.place.time);
                    let (places, wanted) = self.filter.wanted(&rows)?;
                    let last = places.last().copied();
                    for (row, line) in places.into_iter().zip(rows::json(&wanted)?) {
                        if row >= heard {
                            self.place.spots[at] =
                                Spot { batch: number, row: (last != Some(row)).then_some(row) };
                            self.place.time = came;
                            self.ready.push_back(Said { place: self.place, kind, row: line });
                        }
                    }
                    self.place.spots[at] = Spot { batch: number, row: None };
                }
            }
            Ok(is_more)
        })
    }

    /// What came since it was here, of a table whose rows stand in files by now; it goes on behind the batch `last`.
    async fn past(&mut self, at: usize, last: u64) -> Result<()> {
        let (name, kind, time) = TABLES[at];
        let since = sql::moment(self.place.time.saturating_sub(MARGIN));
        let query = format!(
            "SELECT * FROM {SCHEMA}.{name} WHERE {time} > {since} AND {} ORDER BY {time} DESC LIMIT {}",
            self.filter.condition(),
            PAST + 1
        );
        let (mut lines, mut newest) = (Vec::new(), None);
        for batch in self.live.feeds.ask(SCHEMA, name, query).await?.unwrap_or_default() {
            newest = newest.or_else(|| arrival(&batch.slice(0, batch.num_rows().min(1)), time));
            lines.extend(rows::json(&batch)?);
        }
        // Until all of it is heard the listener is where it was: some may come twice then, none is left out.
        let place = self.place;
        if lines.len() > PAST {
            lines.truncate(PAST);
            let row = format!("{{\"table\":\"{SCHEMA}.{name}\",\"told\":{PAST}}}");
            self.ready.push_back(Said { place, kind: "gap", row });
        }
        self.ready.extend(lines.into_iter().rev().map(|row| Said { place, kind, row }));
        self.place.spots[at] = Spot { batch: last, row: None };
        self.place.time = newest.unwrap_or(place.time).max(place.time);
        if let Some(said) = self.ready.back_mut() {
            said.place = self.place;
        }
        Ok(())
    }
}

/// When the first of some rows came.
fn arrival(rows: &RecordBatch, column: &str) -> Option<i64> {
    let times = rows.column_by_name(column)?.as_primitive_opt::<TimestampMicrosecondType>()?;
    times.iter().flatten().min()
}
