//! The way of a file that an agency hands in.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use benteng_identity::{Action, Principal, Resource, authorize};
use benteng_lake::{Lake, LakeSession, Viewer, quoted};
use benteng_meta::{LakeRejection, RelationKind};
use benteng_objects::{Bucket, Objects, PutOptions};
use benteng_sheets::{Delivery, Options, Refusal, Report, Shape, Unpivot};
use bytes::Bytes;
use futures::future::BoxFuture;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::ledger::{self, Last, Made};
use crate::reader::{self, Order};
use crate::{Error, Result, areas, tables};

/// Originals are kept here, each under its agency and its SHA-256.
pub(crate) const ARCHIVE: &str = "satu-data-archive";
/// Files that are read at once: each may unpack to hundreds of MiB.
const AT_ONCE: usize = 2;
/// How often an import that lost a race is done again.
const TRIES: usize = 10;
/// Tables of a schema that are looked at.
const TABLES_MAX: usize = 100_000;

/// A file as it was handed in.
#[derive(Clone, Debug)]
pub struct Handed {
    /// The agency; its schema has the same name, with `_` for `-`.
    pub opd: String,
    /// What the file is a delivery of; `None`: its name says it. A delivery takes the place of the one before it.
    pub dataset: Option<String>,
    /// The file's name.
    pub name: String,
    /// All of its bytes.
    pub bytes: Bytes,
    /// When years that stand as columns become rows.
    pub unpivot: Unpivot,
}

/// What became of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Status {
    /// Its tables are in the lake.
    Imported,
    /// The same bytes were delivered last time: nothing has changed.
    Unchanged,
    /// Nothing of it is in the lake; the report says why.
    Refused,
}

/// A table of the lake that came of a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stored {
    /// Its name with its schema.
    pub table: String,
    /// Its rows.
    pub rows: u64,
    /// Rows of the file that are in the schema's table `quarantine` instead.
    pub set_aside: u64,
}

/// What the person who delivered a file is told.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Receipt {
    /// What became of the file.
    pub status: Status,
    /// The agency's schema.
    pub opd: String,
    /// What the file is a delivery of.
    pub dataset: String,
    /// SHA-256 of the file, in hex.
    pub sha256: String,
    /// Where the file is kept as it came.
    pub original: String,
    /// Tables that it became.
    pub tables: Vec<Stored>,
    /// What was done, and what a person should look at.
    pub report: Report,
}

/// Leave to hand in one file; given back when dropped.
#[derive(Debug)]
pub struct Turn(#[expect(dead_code, reason = "held, not read")] OwnedSemaphorePermit);

/// Takes files of agencies into the lake. Cheap to clone.
#[derive(Clone)]
pub struct Files {
    pub(crate) lake: Lake,
    pub(crate) objects: Objects,
    turns: Arc<Semaphore>,
}

impl Files {
    /// Over the lake and the object layer of a node.
    pub fn new(lake: Lake, objects: Objects) -> Files {
        Files { lake, objects, turns: Arc::new(Semaphore::new(AT_ONCE)) }
    }

    /// The most bytes that a file may have.
    pub fn bytes_max() -> u64 {
        Options::default().limits.bytes
    }

    /// Waits until a file may be handed in: take the turn first, then its bytes, or all who send at once fill the memory (I7).
    pub async fn turn(&self) -> Result<Turn> {
        let turn = Arc::clone(&self.turns).acquire_owned().await;
        Ok(Turn(turn.map_err(|_| benteng_lake::Error::Cancelled)?))
    }

    /// Imports a file: its tables, what was set aside and the note of it are there at once, or nothing of them.
    ///
    /// A file that cannot be read is no error: its receipt says `Refused`, and why.
    /// Errors: the user may not write there; the site cannot store it now. Nothing was imported then.
    pub fn import<'a>(
        &'a self,
        turn: Turn,
        who: &'a Arc<Principal>,
        file: Handed,
    ) -> BoxFuture<'a, Result<Receipt>> {
        Box::pin(async move {
            let _turn = turn;
            let opd = identifier("agency", &file.opd)?;
            let dataset = match &file.dataset {
                Some(name) => identifier("dataset", name)?,
                None => stem(&file.name),
            };
            let session = self
                .lake
                .session(Arc::clone(who), &self.lake.template().map_err(benteng_lake::Error::from)?)?;
            self.prepare(who, &session, &opd).await?;
            let sha256 = hex::encode(digest(&SHA256, &file.bytes));
            let original = self.keep(&opd, &sha256, &file).await?;

            for tried in 1..=TRIES {
                session.begin();
                let last = ledger::last(&session, &opd, &dataset).await?;
                let same = last.as_ref().filter(|last| last.sha256 == sha256);
                if let Some(Ok(receipt)) = same.map(|last| serde_json::from_str::<Receipt>(&last.receipt)) {
                    return Ok(Receipt { status: Status::Unchanged, ..receipt });
                }
                let found = self.read(&file, last.as_ref()).await?;
                let mut receipt = Receipt {
                    status: Status::Refused,
                    opd: opd.clone(),
                    dataset: dataset.clone(),
                    sha256: sha256.clone(),
                    original: original.clone(),
                    tables: Vec::new(),
                    report: Report::default(),
                };
                let done = match found {
                    Ok(delivery) => {
                        receipt.status = Status::Imported;
                        self.store(who, &session, &mut receipt, delivery, last).await
                    }
                    Err(refusal) => {
                        receipt.report = refusal.report;
                        ledger::note(&session, &receipt, &[]).await
                    }
                };
                let done = match done {
                    Ok(()) => session.commit().await,
                    Err(e) => Err(e),
                };
                session.rollback();
                match done {
                    Ok(()) => return Ok(receipt),
                    // Somebody delivers to the same tables.
                    Err(benteng_lake::Error::Conflict { .. }) => {}
                    // Or has just taken the name of a new one.
                    Err(benteng_lake::Error::Catalog(LakeRejection::RelationExists(_))) if tried < TRIES => {}
                    Err(e) => return Err(e.into()),
                }
            }
            let why = "others deliver to it all the time".to_owned();
            Err(benteng_lake::Error::Conflict { table: format!("{opd}.deliveries"), why }.into())
        })
    }

    /// Makes the agency's schema and its ledger if they are not there.
    async fn prepare(&self, who: &Arc<Principal>, session: &LakeSession, opd: &str) -> Result<()> {
        let known = match self.lake.tables() {
            Some(tables) => {
                let catalog = tables.catalog(&Viewer(Arc::clone(who))).await?;
                catalog.namespace(opd)?.map(|row| (row, catalog))
            }
            None => None,
        };
        match known {
            Some((row, catalog)) => {
                authorize(who, Action::CreateTable, Resource::Schema { name: opd, owner: &row.owner })
                    .map_err(benteng_lake::Error::from)?;
                // Who has made the schema may have made its ledger and tables, and would read what is delivered.
                if row.owner != who.name && catalog.is_stranger(&row.owner, opd)? {
                    let why = format!(
                        "schema {opd} belongs to {owner:?}, who is not of that agency; drop the schema. Or, if that \
                         user may have the agency's data: `benteng user delete {owner}`, which ends its password and keys, \
                         then `benteng user create {owner} --role ROLE --opd {opd} --inherit`",
                        owner = row.owner
                    );
                    return Err(benteng_lake::Error::BadArgument(why).into());
                }
            }
            None => {
                // Nobody owns it yet: only who manages all schemas says which agencies there are.
                authorize(who, Action::ManageSchema, Resource::Schema { name: opd, owner: "" })
                    .map_err(benteng_lake::Error::from)?;
                session.query(format!("CREATE SCHEMA IF NOT EXISTS {}", quoted(opd))).await?;
            }
        }
        Ok(ledger::prepare(session, opd).await?)
    }

    /// A bucket of the site's own, which comes to be when it is needed first. Nobody owns it.
    pub(crate) async fn bucket(&self, name: &str) -> Result<Bucket> {
        use benteng_meta::Rejection::{BucketTaken, NoSuchBucket};
        use benteng_objects::Error::Rejected;
        Ok(match self.objects.bucket(name).await {
            Err(Rejected(NoSuchBucket)) => match self.objects.create_bucket(name, "").await {
                Err(Rejected(BucketTaken { .. })) => self.objects.bucket(name).await?,
                created => created?,
            },
            bucket => bucket?,
        })
    }

    /// Keeps the file as it came; returns where.
    pub(crate) async fn keep(&self, opd: &str, sha256: &str, file: &Handed) -> Result<String> {
        let bucket = self.bucket(ARCHIVE).await?;
        let name = file.name.rsplit(['/', '\\']).next().unwrap_or_default();
        let key = format!("{opd}/{sha256}/{name}");
        let options = PutOptions { length: u64::try_from(file.bytes.len()).ok(), ..PutOptions::default() };
        let body = Box::pin(futures::stream::iter([Ok(file.bytes.clone())]));
        self.objects.put(&bucket, &key, options, body).await?;
        Ok(format!("s3://{ARCHIVE}/{key}"))
    }

    /// Reads the file in a process of its own: it may take gigabytes, and a core for minutes.
    async fn read(
        &self,
        file: &Handed,
        last: Option<&Last>,
    ) -> Result<std::result::Result<Delivery, Refusal>> {
        let earlier: Vec<Shape> =
            last.iter().flat_map(|last| last.made.iter().map(|made| made.shape.clone())).collect();
        let areas = areas::read(&self.lake).await?;
        let Handed { name, bytes, unpivot, .. } = file.clone();
        reader::read(Order { name, unpivot, areas, earlier }, bytes).await.map_err(Error::Reader)
    }

    async fn store(
        &self,
        who: &Arc<Principal>,
        session: &LakeSession,
        receipt: &mut Receipt,
        delivery: Delivery,
        last: Option<Last>,
    ) -> benteng_lake::Result<()> {
        let there = match self.lake.tables() {
            Some(tables) => {
                let catalog = tables.catalog(&Viewer(Arc::clone(who))).await?;
                catalog.relations(&receipt.opd, None, TABLES_MAX)?
            }
            None => Vec::new(),
        };
        // These names are newer than `last`: tables of a delivery since would be taken for another dataset's.
        let outside = self.lake.session(Arc::clone(who), &self.lake.template()?)?;
        let newest = ledger::last(&outside, &receipt.opd, &receipt.dataset).await?;
        if newest.as_ref().map(|one| &one.sha256) != last.as_ref().map(|one| &one.sha256) {
            let why = "the dataset was delivered meanwhile".to_owned();
            return Err(benteng_lake::Error::Conflict { table: format!("{}.deliveries", receipt.opd), why });
        }
        let there: HashMap<String, RelationKind> =
            there.into_iter().map(|(name, row)| (name, row.kind)).collect();
        let earlier = last.map(|last| last.made).unwrap_or_default();
        receipt.report = delivery.report;
        let (mut taken, mut made): (HashSet<String>, _) = (there.keys().cloned().collect(), Vec::new());
        for tidy in &delivery.tables {
            let name = tables::name_for(tidy, &delivery.tables, &receipt.dataset, &earlier, &taken);
            tables::replace(session, &receipt.opd, &name, there.get(&name).copied(), tidy).await?;
            ledger::set_aside(session, receipt, &name, tidy).await?;
            let count = |rows: usize| u64::try_from(rows).unwrap_or(u64::MAX);
            receipt.tables.push(Stored {
                table: format!("{}.{name}", receipt.opd),
                rows: count(tidy.rows.num_rows()),
                set_aside: count(tidy.aside.len()),
            });
            taken.insert(name.clone());
            made.push(Made { table: name, shape: tidy.shape() });
        }
        ledger::note(session, receipt, &made).await
    }
}

/// The name of a schema or dataset: lower case, `_` for `-`.
pub(crate) fn identifier(what: &'static str, name: &str) -> Result<String> {
    let plain = name.replace('-', "_").to_ascii_lowercase();
    let fits = plain.starts_with(|c: char| c.is_ascii_lowercase())
        && plain.len() <= 60
        && plain.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_');
    if fits { Ok(plain) } else { Err(Error::Name { what, name: name.to_owned() }) }
}

/// The name of a file without its ending, as that of a dataset: each delivery of it is called so.
fn stem(file: &str) -> String {
    let name = file.rsplit(['/', '\\']).next().unwrap_or_default();
    let name = name.rsplit_once('.').map_or(name, |(stem, _)| stem).to_lowercase();
    let words = name.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
    words.collect::<Vec<_>>().join("_")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agencies_are_called_like_their_schemas() {
        let check = |name: &str, expected: Option<&str>| {
            assert_eq!(identifier("agency", name).ok().as_deref(), expected, "{name}");
        };
        check("dinas-kesehatan", Some("dinas_kesehatan"));
        check("BPS", Some("bps"));
        for name in ["", "1a", "a b", "a\"b", "_a", "dinas.x", &"a".repeat(61)] {
            check(name, None);
        }
    }

    #[test]
    fn files_are_called_like_their_datasets() {
        assert_eq!(stem("data/Jumlah Penduduk (2024).XLSX"), "jumlah_penduduk_2024");
        assert_eq!(stem("kunjungan"), "kunjungan");
        assert_eq!(stem(".csv"), "");
    }
}
