//! What a transaction has done. Nobody else sees it until one command makes all of it so, or nothing (I3).
//!
//! New files are stored at once, new metadata stands here. Where somebody else was faster, steps that may be are taken
//! again on what is there now (L1).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use benteng_meta::ids::RelationId;
use benteng_meta::{Change, Head, LakeRejection, Location, NamespaceRow, RelationChange, RelationRow};
use benteng_objects::Snapshot;
use futures::future::BoxFuture;
use iceberg::spec::TableMetadata;
use iceberg::{TableRequirement, TableUpdate};

use super::catalog::{Catalog, Table, called};
use super::commit::{advanced, updated};
use super::hot::Absorbed;
use super::produce::Exchange;
use super::turns::TRIES;
use super::{Tables, fit};
use crate::{Error, Result};

/// Bytes of what the history of a table says of one commit.
const WHAT_MAX: usize = 300;

/// Namespace and name.
type Name = (String, String);

/// What one transaction has done. Clones are the same one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Work(Arc<Mutex<Done>>);

/// What was done up to some point: a savepoint goes back to it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Done {
    relations: BTreeMap<Name, Own>,
    /// Drops, renames and namespaces, in order. They come first: the names are free then.
    first: Vec<RelationChange>,
    /// Namespaces that it has created, or dropped.
    spaces: BTreeMap<String, Option<NamespaceRow>>,
    /// Hot rows that it has written to files.
    absorbed: Vec<(Name, Absorbed)>,
    /// A state that knows the files which were written since the transaction began.
    files: Option<Snapshot>,
}

/// A name as the transaction sees it.
#[derive(Clone, Debug)]
pub(crate) enum Own {
    /// Dropped, or called otherwise.
    Gone,
    /// Created, changed or renamed.
    There(Box<Changed>),
}

/// A relation as the transaction sees it.
#[derive(Clone, Debug)]
pub(crate) struct Changed {
    /// As it was found; version 0: it is new.
    pub(crate) row: RelationRow,
    /// Its new metadata; `None`: only its name is new.
    pub(crate) metadata: Option<Arc<TableMetadata>>,
    /// In words.
    what: String,
    /// Whether its files or its name were changed in a way that holds for the state that was found only.
    bound: bool,
    /// A property that must still be as it was found.
    bound_to: Option<(String, Option<String>)>,
    steps: Vec<Step>,
    /// Of a clone: where else its files are.
    pub(crate) holds: Arc<Vec<Location>>,
    /// Of a view: its next state, stored already.
    view: Option<Head>,
}

/// What may be done again on a newer state.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    /// Files come and go.
    Files(Arc<Exchange>),
    /// Columns and the like change, if what it requires still holds.
    Alter(Vec<TableRequirement>, Vec<TableUpdate>),
}

impl Work {
    fn lock(&self) -> MutexGuard<'_, Done> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What the transaction has made of a name; `None`: nothing.
    pub(crate) fn own(&self, namespace: &str, name: &str) -> Option<Own> {
        self.lock().relations.get(&(namespace.to_owned(), name.to_owned())).cloned()
    }

    /// Its names in a namespace.
    pub(crate) fn within(&self, namespace: &str) -> Vec<(String, Own)> {
        let all = self.lock();
        let own = all.relations.iter().filter(|((space, _), _)| space == namespace);
        own.map(|((_, name), own)| (name.clone(), own.clone())).collect()
    }

    /// What it has made of a namespace; `None`: nothing.
    pub(crate) fn space(&self, name: &str) -> Option<Option<NamespaceRow>> {
        self.lock().spaces.get(name).cloned()
    }

    /// What it has made of namespaces.
    pub(crate) fn spaces(&self) -> Vec<(String, Option<NamespaceRow>)> {
        self.lock().spaces.iter().map(|(name, own)| (name.clone(), own.clone())).collect()
    }

    /// Notes that a namespace comes to be.
    pub(crate) fn create_space(&self, name: &str, row: NamespaceRow) {
        let (owner, properties) = (row.owner.clone(), row.properties.clone());
        self.change_space(name, Change::CreateNamespace { owner, properties }, Some(row));
    }

    /// Notes that a namespace goes.
    pub(crate) fn drop_space(&self, name: &str) {
        self.change_space(name, Change::DropNamespace, None);
    }

    fn change_space(&self, name: &str, change: Change, row: Option<NamespaceRow>) {
        let mut done = self.lock();
        done.first.push(RelationChange { namespace: name.to_owned(), name: String::new(), change });
        done.spaces.insert(name.to_owned(), row);
    }

    /// What it has done so far.
    pub(crate) fn done(&self) -> Done {
        self.lock().clone()
    }

    /// Goes back to an earlier point.
    pub(crate) fn back_to(&self, done: Done) {
        *self.lock() = done;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.lock().is_empty()
    }

    /// Notes that hot rows of a table stand in files now.
    pub(crate) fn absorb(&self, table: &Table, absorbed: Absorbed) {
        self.lock().absorbed.push(((table.namespace.clone(), table.name.clone()), absorbed));
    }

    /// Whether it has written the hot rows of a table to files.
    pub(crate) fn has_absorbed(&self, relation: RelationId) -> bool {
        self.lock().absorbed.iter().any(|(_, absorbed)| absorbed.relation == relation)
    }

    /// A state that knows the files of the transaction.
    pub(crate) fn files(&self) -> Option<Snapshot> {
        self.lock().files.clone()
    }

    pub(crate) fn know_files(&self, newer: Snapshot) {
        self.lock().files = Some(newer);
    }

    /// Keeps the next state of a table. `step`: how to come there again from a newer one; `None`: there is no way.
    pub(crate) fn keep(&self, table: &Table, metadata: TableMetadata, what: &str, step: Option<Step>) {
        let mut done = self.lock();
        let name = (table.namespace.clone(), table.name.clone());
        let before = done.relations.remove(&name);
        let mut changed = match before {
            Some(Own::There(changed)) => changed,
            _ => Box::new(Changed::new(table.row.clone())),
        };
        changed.holds = Arc::clone(&table.holds);
        changed.metadata = Some(metadata.into());
        if !changed.what.is_empty() {
            changed.what.push_str("; ");
        }
        changed.what.push_str(what);
        let end = changed.what.floor_char_boundary(WHAT_MAX);
        changed.what.truncate(end);
        match step {
            Some(step) => changed.steps.push(step),
            None => changed.bound = true,
        }
        done.relations.insert(name, Own::There(changed));
    }

    /// Keeps the next state of a view, whose metadata file is stored. `row`: as it was found.
    pub(crate) fn keep_view(&self, (namespace, name): (&str, &str), row: &RelationRow, next: Head) {
        let mut done = self.lock();
        let name = (namespace.to_owned(), name.to_owned());
        let mut changed = match done.relations.remove(&name) {
            Some(Own::There(changed)) => changed,
            _ => Box::new(Changed::new(row.clone())),
        };
        changed.row.metadata.clone_from(&next.metadata);
        changed.view = Some(next);
        done.relations.insert(name, Own::There(changed));
    }

    /// Notes that what was done to a table holds for the state that was found only.
    pub(crate) fn bind(&self, table: &Table) {
        let name = (table.namespace.clone(), table.name.clone());
        if let Some(Own::There(changed)) = self.lock().relations.get_mut(&name) {
            changed.bound = true;
        }
    }

    /// Notes that what was done to a table holds only while a property is as in `found`; rows may come and go.
    pub(crate) fn bind_to(&self, found: &Table, property: &str) {
        let name = (found.namespace.clone(), found.name.clone());
        if let Some(Own::There(changed)) = self.lock().relations.get_mut(&name) {
            changed.bound_to =
                Some((property.to_owned(), found.metadata.properties().get(property).cloned()));
        }
    }

    /// Notes that a relation is dropped.
    pub(crate) fn drop(&self, namespace: &str, name: &str, row: &RelationRow) {
        let mut done = self.lock();
        if row.version > 0 {
            let (namespace, name) = (namespace.to_owned(), name.to_owned());
            done.first.push(RelationChange { namespace, name, change: Change::Drop { id: row.id } });
        }
        done.relations.insert((namespace.to_owned(), name.to_owned()), Own::Gone);
    }

    /// Notes another name of a relation.
    pub(crate) fn rename(&self, from: (&str, &str), to: (&str, &str), row: &RelationRow) {
        let mut done = self.lock();
        let (from, to) = ((from.0.to_owned(), from.1.to_owned()), (to.0.to_owned(), to.1.to_owned()));
        let mut changed = match done.relations.insert(from.clone(), Own::Gone) {
            Some(Own::There(changed)) => changed,
            _ => Box::new(Changed::new(row.clone())),
        };
        if row.version > 0 {
            changed.bound = true;
            let change = Change::Rename { id: row.id, namespace: to.0.clone(), name: to.1.clone() };
            done.first.push(RelationChange { namespace: from.0, name: from.1, change });
        }
        done.relations.insert(to, Own::There(changed));
    }
}

impl Done {
    fn is_empty(&self) -> bool {
        self.relations.is_empty() && self.first.is_empty() && self.absorbed.is_empty()
    }

    /// What comes first: names are then as the transaction found them, and free for those that it gives.
    fn first(&self) -> Vec<RelationChange> {
        let absorb = |((namespace, name), Absorbed { relation, from, to }): &(Name, Absorbed)| {
            let change = Change::Absorb { id: *relation, from: *from, to: *to };
            RelationChange { namespace: namespace.clone(), name: name.clone(), change }
        };
        self.absorbed.iter().map(absorb).chain(self.first.iter().cloned()).collect()
    }
}

impl Changed {
    fn new(row: RelationRow) -> Changed {
        let (what, holds, steps) = (String::new(), Arc::default(), Vec::new());
        Changed { row, metadata: None, what, bound: false, bound_to: None, steps, holds, view: None }
    }
}

impl Tables {
    /// Makes what a transaction has done so: all of it, or nothing (I3).
    ///
    /// Errors: `Conflict`: somebody else was faster, surely nothing has changed; `Catalog`; `Site(Unknown)`.
    pub(crate) fn finish<'a>(&'a self, seen: &'a Catalog) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let done = seen.work.done();
            seen.work.back_to(Done::default());
            if done.is_empty() {
                return Ok(());
            }
            let there = done.relations.values().filter_map(|own| match own {
                Own::There(changed) if changed.metadata.is_some() && changed.row.version > 0 => {
                    Some(changed.row.id)
                }
                _ => None,
            });
            let (_turns, waited) = self.0.turns.take(there.collect()).await;
            let mut base = Catalog { work: Work::default(), ..seen.clone() };
            if waited {
                base.snapshot = self.catalog(&seen.viewer).await?.snapshot;
            }
            let mut lost = String::new();
            for tried in 0..TRIES {
                let (mut changes, mut looked) = (done.first(), Vec::new());
                for ((namespace, name), own) in &done.relations {
                    let Own::There(changed) = own else { continue };
                    if let Some(next) = &changed.view {
                        let table = called(namespace, name);
                        if tried > 0 && changed.row.version > 0 {
                            let why = "somebody else changed it meanwhile".to_owned();
                            return Err(Error::Conflict { table, why });
                        }
                        changes.push(advanced((namespace, name), &changed.row, next.clone()));
                        continue;
                    }
                    let Some(metadata) = &changed.metadata else { continue };
                    let (namespace, name, row) = (namespace.clone(), name.clone(), changed.row.clone());
                    let own = Table {
                        catalog: base.clone(),
                        namespace,
                        name,
                        row,
                        metadata: Arc::clone(metadata),
                        own: true,
                        holds: Arc::clone(&changed.holds),
                    };
                    lost = own.called();
                    let next =
                        if tried == 0 && !waited { own } else { self.again(&base, own, changed).await? };
                    if next.row.version > 0 {
                        looked.push(self.look(&next)?);
                    }
                    changes.push(self.succeed(&next, &next.metadata, &changed.what).await?);
                    if next.row.version == 0 && !next.holds.is_empty() {
                        looked.extend(next.held_as_seen(tried > 0 || waited).await?);
                        let change = Change::Hold { id: next.row.id, locations: next.holds.to_vec() };
                        changes.push(RelationChange { namespace: next.namespace, name: next.name, change });
                    }
                }
                match self.commit_relations(&seen.viewer, changes, looked, &seen.jobs).await {
                    Err(Error::Catalog(
                        LakeRejection::CommitConflict(_) | LakeRejection::FilesCondemned(_),
                    )) => {}
                    Err(Error::Catalog(why @ LakeRejection::HotMoved)) => {
                        return Err(Error::Conflict { table: lost, why: why.to_string() });
                    }
                    done => return done,
                }
                self.give_way(tried).await;
                base = Catalog { jobs: seen.jobs.clone(), ..self.catalog(&seen.viewer).await? };
            }
            Err(Error::Conflict { table: lost, why: "too many others write at the same time".to_owned() })
        })
    }

    /// The next state of a table, made again on what it is now (L1). Errors: `Conflict` if that makes no sense.
    async fn again(&self, base: &Catalog, own: Table, changed: &Changed) -> Result<Table> {
        if changed.row.version == 0 {
            return Ok(own);
        }
        let conflict = |why: &str| Error::Conflict { table: own.called(), why: why.to_owned() };
        let newest = match base.table(&own.namespace, &own.name).await {
            Ok(newest) if newest.row.id == changed.row.id => newest,
            Err(Error::Catalog(LakeRejection::NoSuchRelation(_))) | Ok(_) => {
                return Err(conflict("it was dropped or renamed meanwhile"));
            }
            Err(e) => return Err(e),
        };
        if newest.row.version == changed.row.version {
            return Ok(Table { metadata: own.metadata, own: true, ..newest });
        }
        let now = newest.metadata.properties();
        if changed.bound || changed.bound_to.iter().any(|(name, found)| now.get(name) != found.as_ref()) {
            return Err(conflict("somebody else changed it meanwhile"));
        }
        let mut table = newest;
        for (at, step) in changed.steps.iter().enumerate() {
            if at > 0 {
                // The step before has written files that this one reads.
                base.work.know_files(self.catalog(&base.viewer).await?.snapshot);
            }
            let metadata = match step {
                Step::Files(exchange) => self.exchanged(&table, exchange).await?.0,
                Step::Alter(requirements, updates) => altered(&table, requirements, updates.clone()).await?,
            };
            table = Table { metadata: metadata.into(), own: true, ..table };
        }
        Ok(table)
    }

    /// Notes changes of a table's columns and the like.
    ///
    /// Errors: `Conflict`: a requirement does not hold; `Iceberg`: an update makes no sense; `BadArgument`: rows of an
    /// earlier state do not fit the columns.
    pub(crate) async fn alter(
        &self,
        table: &Table,
        requirements: Vec<TableRequirement>,
        updates: Vec<TableUpdate>,
        what: &str,
    ) -> Result<()> {
        let metadata = altered(table, &requirements, updates.clone()).await?;
        table.catalog.work.keep(table, metadata, what, Some(Step::Alter(requirements, updates)));
        Ok(())
    }
}

async fn altered(
    table: &Table,
    requirements: &[TableRequirement],
    updates: Vec<TableUpdate>,
) -> Result<TableMetadata> {
    for requirement in requirements {
        let unmet = |e: iceberg::Error| Error::Conflict { table: table.called(), why: e.to_string() };
        requirement.check(Some(&table.metadata)).map_err(unmet)?;
    }
    let metadata = updated(table, updates)?;
    fit::check(table, &metadata, &[]).await?;
    Ok(metadata)
}
