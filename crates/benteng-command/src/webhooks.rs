//! Rules by which the JSON of other systems becomes events: rows that are only added, the newest of a name holds.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use arrow::datatypes::{DataType, Field, Schema, TimeUnit};
use benteng_events::Mapping;
use benteng_identity::Principal;
use benteng_ingest::Feeds;
use benteng_ingest::events::SCHEMA;
use benteng_lake::literal;
use benteng_telemetry::Rows;
use chrono::{DateTime, Utc};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::{Error, Result, rows};

/// The table.
const TABLE: &str = "webhooks";
/// So long a node goes by what it has read.
const FRESH: Duration = Duration::from_secs(5);
/// Names that a node remembers.
const KNOWN_MAX: usize = 1000;

/// Rules of the site. Cheap to clone.
#[derive(Clone)]
pub struct Webhooks {
    feeds: Feeds,
    known: Arc<Mutex<Known>>,
}

/// Rules by name, and when they were read.
type Known = HashMap<String, (Instant, Arc<Mapping>)>;

#[derive(Serialize, Deserialize)]
struct Row {
    name: String,
    time: DateTime<Utc>,
    who: String,
    rules: String,
}

impl Webhooks {
    /// Over the tables of a node.
    pub fn new(feeds: Feeds) -> Webhooks {
        Webhooks { feeds, known: Arc::default() }
    }

    /// Sets the rules of a name: a [`Mapping`] as TOML. All nodes go by them within seconds.
    ///
    /// Errors: `Invalid` says where the rules are wrong.
    pub async fn set(&self, who: &Arc<Principal>, name: &str, rules: &str) -> Result<()> {
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
        if name.is_empty() || name.len() > 100 || !name.chars().all(is_plain) {
            return Err(Error::Invalid(
                "a name has letters, digits, `-`, `_` and `.`, at most 100".to_owned(),
            ));
        }
        read(rules)?;
        let time = DateTime::from_timestamp_micros(self.feeds.now().0).unwrap_or_default();
        let row = Row { name: name.to_owned(), time, who: who.name.clone(), rules: rules.to_owned() };
        let text = |name: &str| Field::new(name, DataType::Utf8, true);
        let time = Field::new("time", DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into())), true);
        let columns = Schema::new(vec![text("name"), time, text("who"), text("rules")]);
        let table = Rows { table: TABLE.to_owned(), rows: rows::row(&row, Arc::new(columns))? };
        self.feeds.store(who, SCHEMA, None, vec![table], None).await?;
        self.known.lock().unwrap_or_else(PoisonError::into_inner).remove(name);
        Ok(())
    }

    /// The rules of a name. Errors: `Invalid`: it has none.
    pub async fn get(&self, name: &str) -> Result<Arc<Mapping>> {
        let known = self.known.lock().unwrap_or_else(PoisonError::into_inner).get(name).cloned();
        if let Some((read, mapping)) = known
            && read.elapsed() < FRESH
        {
            return Ok(mapping);
        }
        let query = format!(
            "SELECT * FROM {SCHEMA}.{TABLE} WHERE name = {} ORDER BY time DESC LIMIT 1",
            literal(name)
        );
        let found: Vec<Row> = rows::read(&self.feeds.ask(SCHEMA, TABLE, query).await?.unwrap_or_default())?;
        let Some(Row { rules, .. }) = found.first() else {
            return Err(Error::Invalid(format!(
                "there are no rules {name:?}; an administrator sets them by PUT /admin/v1/webhooks/{name}"
            )));
        };
        let mapping = Arc::new(read(rules)?);
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() >= KNOWN_MAX {
            known.clear();
        }
        known.insert(name.to_owned(), (Instant::now(), Arc::clone(&mapping)));
        Ok(mapping)
    }
}

fn read(rules: &str) -> Result<Mapping> {
    toml::from_str(rules).map_err(|e| Error::Invalid(format!("the rules are not understood: {e}")))
}
