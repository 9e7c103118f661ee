//! Where incidents are kept: rows that are only added. Two who change one at once do not overwrite each other: the number of
//! a revision can be taken once (H5), and whoever comes second looks again.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit};
use benteng_identity::{Action as Right, Principal, Resource, authorize};
use benteng_ingest::events::SCHEMA;
use benteng_ingest::{Feeds, Unfit, known_by};
use benteng_lake::literal;
use benteng_meta::RequestKey;
use benteng_telemetry::Rows;
use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::change::{By, Change, Incident, NewIncident};
use crate::{Error, Result, rows};

/// The table.
pub(crate) const TABLE: &str = "incidents";
/// Letters and digits that nobody confuses on the radio.
const LETTERS: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";
/// How often others may be faster.
const TRIES: usize = 10;
/// Incidents of one answer.
const LISTED: usize = 1000;

/// Incidents of the site. Cheap to clone.
#[derive(Clone)]
pub struct Incidents(Feeds);

impl Incidents {
    /// Over the tables of a node.
    pub fn new(feeds: Feeds) -> Incidents {
        Incidents(feeds)
    }

    /// Opens an incident. `request`: what the request is known by; sent again, it opens none.
    pub async fn open(
        &self,
        who: &Arc<Principal>,
        new: NewIncident,
        request: Option<RequestKey>,
    ) -> Result<Incident> {
        self.may(who, Right::WriteTable).await?;
        let change = change_id(request);
        if let Some(done) = self.done(&change).await? {
            return Ok(done);
        }
        for tried in 0..TRIES {
            let opened = new.clone().open(number(&change, tried), &self.by(who, &change))?;
            // `add` knows the numbers of the last hour alone (H5).
            if self.find(&opened.id).await?.first().is_some_and(|first| first.change != change) {
                continue;
            }
            if let Some(done) = self.add(who, &opened).await? {
                return Ok(done);
            }
        }
        Err(benteng_ingest::Error::Busy.into())
    }

    /// Does something to an incident; returns how it is then. `request`: as for [`Incidents::open`].
    ///
    /// Errors: `NoSuchIncident`, `NotNow`, `Changed`, `Invalid`.
    pub async fn change(
        &self,
        who: &Arc<Principal>,
        id: &str,
        change: &Change,
        request: Option<RequestKey>,
    ) -> Result<Incident> {
        self.may(who, Right::WriteTable).await?;
        let known_by = change_id(request);
        if let Some(done) = self.done(&known_by).await? {
            return Ok(done);
        }
        for _ in 0..TRIES {
            let history = self.find(id).await?;
            // The same request, which was still under way.
            if let Some(done) = history.iter().find(|one| one.change == known_by) {
                return Ok(done.clone());
            }
            let Some(newest) = history.last() else { return Err(Error::NoSuchIncident(id.to_owned())) };
            if change.revision.is_some_and(|seen| seen != newest.revision) {
                let Incident { who, action, .. } = newest.clone();
                return Err(Error::Changed { id: id.to_owned(), who, action });
            }
            let next = newest.after(change, &self.by(who, &known_by))?;
            if let Some(done) = self.add(who, &next).await? {
                return Ok(done);
            }
        }
        Err(benteng_ingest::Error::Busy.into())
    }

    /// All that was done to an incident, the oldest first. Errors: `NoSuchIncident`.
    pub async fn history(&self, who: &Principal, id: &str) -> Result<Vec<Incident>> {
        self.may(who, Right::ReadTable).await?;
        let found = self.find(id).await?;
        if found.is_empty() { Err(Error::NoSuchIncident(id.to_owned())) } else { Ok(found) }
    }

    /// Incidents as they stand, the one that changed last first, at most a thousand; those that are over if `all`.
    pub async fn list(&self, who: &Principal, all: bool) -> Result<Vec<Incident>> {
        self.may(who, Right::ReadTable).await?;
        let which = if all { "true" } else { "state <> 'resolved'" };
        self.ask(format!(
            "SELECT * FROM (SELECT *, row_number() OVER (PARTITION BY id ORDER BY revision DESC) AS newest \
             FROM {SCHEMA}.{TABLE}) AS incidents WHERE newest = 1 AND {which} ORDER BY time DESC LIMIT {LISTED}"
        ))
        .await
    }

    async fn find(&self, id: &str) -> Result<Vec<Incident>> {
        self.ask(format!("SELECT * FROM {SCHEMA}.{TABLE} WHERE id = {} ORDER BY revision", literal(id))).await
    }

    /// What a request that comes again has done.
    async fn done(&self, change: &str) -> Result<Option<Incident>> {
        let query = format!("SELECT * FROM {SCHEMA}.{TABLE} WHERE change = {}", literal(change));
        Ok(self.ask(query).await?.pop())
    }

    async fn ask(&self, query: String) -> Result<Vec<Incident>> {
        rows::read(&self.0.ask(SCHEMA, TABLE, query).await?.unwrap_or_default())
    }

    /// Before there is a table, whoever may create it may do anything with it.
    async fn may(&self, who: &Principal, right: Right) -> Result<()> {
        let table = self.0.table(SCHEMA, TABLE).await?;
        let owner = table.as_ref().map_or(who.name.as_str(), |table| &table.row.owner);
        Ok(authorize(who, right, Resource::Table { schema: SCHEMA, name: TABLE, owner })?)
    }

    /// Adds a revision, unless somebody else has taken its number. Returns what its request has done.
    async fn add(&self, who: &Arc<Principal>, incident: &Incident) -> Result<Option<Incident>> {
        let key = known_by(&[incident.id.as_bytes(), b"\0", &incident.revision.to_le_bytes()]);
        let row = Rows { table: TABLE.to_owned(), rows: rows::row(incident, columns())? };
        let unfit = self.0.store(who, SCHEMA, Some(key), vec![row], None).await?;
        if let Some(Unfit { why, .. }) = unfit.first() {
            return Err(Error::Invalid(why.clone()));
        }
        self.done(&incident.change).await
    }

    fn by<'a>(&self, who: &'a Principal, change: &'a str) -> By<'a> {
        let time = DateTime::<Utc>::from_timestamp_micros(self.0.now().0).unwrap_or_default();
        By { who: &who.name, time, change }
    }
}

fn change_id(request: Option<RequestKey>) -> String {
    request.map_or_else(Uuid::new_v4, Uuid::from_bytes).simple().to_string()
}

/// A number for a new incident: a thousand million are there, and one that is taken is not taken again. A request that
/// comes twice at once asks for the same one, and so opens one incident.
fn number(change: &str, tried: usize) -> String {
    let random = known_by(&[format!("{change} {tried}").as_bytes()]);
    let letters: Vec<char> =
        random.iter().take(6).map(|octet| char::from(LETTERS[usize::from(*octet) % LETTERS.len()])).collect();
    let (first, second) = letters.split_at(3);
    format!("{}-{}", String::from_iter(first), String::from_iter(second))
}

fn columns() -> SchemaRef {
    let time = || DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into()));
    let texts = DataType::List(Arc::new(Field::new_list_field(DataType::Utf8, true)));
    let columns = [
        ("id", DataType::Utf8),
        ("revision", DataType::Int64),
        ("time", time()),
        ("action", DataType::Utf8),
        ("who", DataType::Utf8),
        ("note", DataType::Utf8),
        ("state", DataType::Utf8),
        ("assigned", texts),
        ("kind", DataType::Utf8),
        ("severity", DataType::Utf8),
        ("title", DataType::Utf8),
        ("happened", time()),
        ("place", DataType::Utf8),
        ("area", DataType::Utf8),
        ("latitude", DataType::Float64),
        ("longitude", DataType::Float64),
        ("event", DataType::Utf8),
        ("change", DataType::Utf8),
    ];
    let fields = columns.map(|(name, kind)| Field::new(name, kind, true));
    Arc::new(Schema::new(fields.to_vec()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incident_survives_its_row() {
        let new = NewIncident {
            kind: "flood".into(),
            title: "Banjir di \"Wolio\"\n".into(),
            latitude: Some(-5.47),
            longitude: Some(122.6),
            ..NewIncident::default()
        };
        let by = By {
            who: "siti",
            time: DateTime::from_timestamp_micros(1_766_300_000_123_456).unwrap_or_default(),
            change: "c",
        };
        let mut incident = new.open(number("c", 0), &by).expect("it has all it needs");
        incident.assigned = vec!["bpbd".into(), "damkar".into()];
        let row = rows::row(&incident, columns()).expect("its columns");
        assert_eq!(rows::read::<Incident>(&[row]).expect("the same columns"), [incident]);
    }
}
