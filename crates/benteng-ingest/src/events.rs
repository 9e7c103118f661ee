//! Events of the command centre, as rows of its one table: `command_center.events`.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::array::{ArrayRef, Float64Array, RecordBatch, StringArray, TimestampMicrosecondArray};
use benteng_events::Event;
use benteng_identity::Principal;
use benteng_lake::literal;
use benteng_meta::RequestKey;
use benteng_telemetry::{Micros, Rows};
use datafusion::error::DataFusionError;

use crate::sql::{moment, text};
use crate::{Feeds, Result, Room, Unfit, known_by};

/// The schema of the command centre.
pub const SCHEMA: &str = "command_center";

/// The table there.
pub const TABLE: &str = "events";
/// Beside it: messages that it would not take, of senders who cannot be told so.
pub const ASIDE: &str = "events_aside";
/// An event that is younger is known again by its key alone (H5); of an older one the table is asked, too: feeds tell for
/// days what happened once.
const YOUNG: i64 = 1800 * 1_000_000;
/// Events of a message that are told apart; a longer one is known as a whole.
const APART: usize = 1000;
/// Events that one query asks for.
const ASKED: usize = 250;

/// Events that arrived together, as rows, and what each is known by.
pub struct Told {
    rows: RecordBatch,
    /// One for each event; none for one that has only the time of its arrival, since the next one may be just like it.
    keys: Vec<Option<RequestKey>>,
    /// Those that may have been told long ago.
    old: Vec<Old>,
}

struct Old {
    time: i64,
    id: String,
}

impl Told {
    /// Works for as long as the events are many. `request`: what their message is known by, if its sender says it;
    /// `None` for no events.
    pub fn new(events: &[Event], arrived: Micros, request: Option<RequestKey>) -> Result<Option<Told>> {
        if events.is_empty() {
            return Ok(None);
        }
        let key = |(number, event): (usize, &Event)| {
            let own = (event.happened != arrived).then(|| key(&event.source, &event.id, &event.payload));
            own.or_else(|| request.map(|request| known_by(&[&request, &number.to_le_bytes()])))
        };
        let is_old = |event: &&Event| event.happened.0 < arrived.0.saturating_sub(YOUNG);
        let old = |event: &Event| Old { time: event.happened.0, id: event.id.clone() };
        Ok(Some(Told {
            rows: rows(events, arrived)?,
            keys: events.iter().enumerate().map(key).collect(),
            old: events.iter().filter(is_old).map(old).collect(),
        }))
    }

    /// Stores the events that the table does not have yet. Returns as [`Feeds::store`] does.
    pub async fn store(
        &self,
        feeds: &Feeds,
        who: &Arc<Principal>,
        room: Option<&Room>,
    ) -> Result<Vec<Unfit>> {
        let mut known = HashSet::new();
        if self.keys.len() <= APART {
            for asked in self.old.chunks(ASKED) {
                known.extend(stored(feeds, asked).await?);
            }
        }
        feeds.store_each(who, SCHEMA, self.requests(TABLE, &known), room).await
    }

    /// Stores all the events in [`ASIDE`]; returns once they are durable. Errors: `Conflict`, they do not fit there either.
    pub async fn set_aside(&self, feeds: &Feeds, who: &Arc<Principal>) -> Result<()> {
        let requests = self.requests(ASIDE, &HashSet::new());
        match feeds.store_each(who, SCHEMA, requests, None).await?.pop() {
            Some(Unfit { table, why, .. }) => Err(benteng_lake::Error::Conflict { table, why }.into()),
            None => Ok(()),
        }
    }

    fn requests(&self, table: &str, known: &HashSet<RequestKey>) -> Vec<(Option<RequestKey>, Rows)> {
        let (keys, table) = (self.keys.iter().copied(), |rows| Rows { table: table.to_owned(), rows });
        if self.keys.len() > APART {
            let all: Option<Vec<RequestKey>> = keys.collect();
            return vec![(all.map(|keys| known_by(&[keys.as_flattened()])), table(self.rows.clone()))];
        }
        let new = keys.enumerate().filter(|(_, key)| key.is_none_or(|key| !known.contains(&key)));
        new.map(|(at, key)| (key, table(self.rows.slice(at, 1)))).collect()
    }
}

/// The keys of those events that the table has, whatever news of them it has, too.
async fn stored(feeds: &Feeds, asked: &[Old]) -> Result<Vec<RequestKey>> {
    let times = || asked.iter().map(|old| old.time);
    let (Some(first), Some(last)) = (times().min(), times().max()) else { return Ok(Vec::new()) };
    let ids: Vec<String> = asked.iter().map(|old| literal(&old.id)).collect();
    let statement = format!(
        "SELECT source, id, payload FROM {SCHEMA}.{TABLE} WHERE time BETWEEN {} AND {} AND id IN ({})",
        moment(first),
        moment(last),
        ids.join(", ")
    );
    let Some(found) = feeds.ask(SCHEMA, TABLE, statement).await? else { return Ok(Vec::new()) };
    let mut keys = Vec::new();
    for batch in found {
        let (source, id, payload) = (text(&batch, 0)?, text(&batch, 1)?, text(&batch, 2)?);
        keys.extend((0..batch.num_rows()).map(|at| key(source.value(at), id.value(at), payload.value(at))));
    }
    Ok(keys)
}

/// What an event is known by: news of it have another payload.
fn key(source: &str, id: &str, payload: &str) -> RequestKey {
    known_by(&[source.as_bytes(), b"\0", id.as_bytes(), b"\0", payload.as_bytes()])
}

fn rows(events: &[Event], arrived: Micros) -> Result<RecordBatch> {
    let text = |of: fn(&Event) -> Option<&str>| -> ArrayRef {
        Arc::new(events.iter().map(of).collect::<StringArray>())
    };
    let time = |of: &dyn Fn(&Event) -> Option<Micros>| -> ArrayRef {
        let times: TimestampMicrosecondArray =
            events.iter().map(|event| of(event).map(|time| time.0)).collect();
        Arc::new(times.with_timezone("UTC"))
    };
    let degrees = |of: fn(&Event) -> Option<f64>| -> ArrayRef {
        Arc::new(events.iter().map(of).collect::<Float64Array>())
    };
    let columns = [
        ("source", text(|event| Some(&event.source))),
        ("kind", text(|event| Some(&event.kind))),
        ("severity", text(|event| Some(event.severity.as_str()))),
        ("area", text(|event| event.area.as_deref())),
        ("time", time(&|event| Some(event.happened))),
        ("until", time(&|event| event.until)),
        ("arrived", time(&|_| Some(arrived))),
        ("id", text(|event| Some(&event.id))),
        ("title", text(|event| Some(&event.title))),
        ("place", text(|event| event.place.as_deref())),
        ("latitude", degrees(|event| event.latitude)),
        ("longitude", degrees(|event| event.longitude)),
        ("geometry", text(|event| event.geometry.as_deref())),
        ("payload", text(|event| Some(&event.payload))),
    ];
    let columns = columns.map(|(name, column)| (name, column, true));
    let rows = RecordBatch::try_from_iter_with_nullable(columns);
    Ok(rows.map_err(|e| benteng_lake::Error::from(DataFusionError::from(e)))?)
}
