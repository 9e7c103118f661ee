//! Statements that belong together: they see one moment, and what they write comes at once or not at all.

use std::sync::{MutexGuard, PoisonError};

use chrono::{DateTime, Utc};

use super::LakeSession;
use crate::tables::{Catalog, Done, Tables};
use crate::{Result, Running};

/// Whether statements belong together.
#[derive(Clone, Default)]
pub(super) enum Transaction {
    /// Each is by itself.
    #[default]
    None,
    /// The next one that names a relation says which moment all of them see.
    Begun,
    /// They see one moment, and what they have done.
    At(Catalog),
}

/// A point in a transaction that it can go back to.
#[derive(Clone, Debug)]
pub struct Savepoint(Done);

impl LakeSession {
    /// The state of the site that the next statement sees.
    pub(crate) async fn moment(&self, tables: &Tables) -> Result<Catalog> {
        let transaction = self.transaction().clone();
        match transaction {
            Transaction::None => tables.catalog(&self.0.viewer).await,
            Transaction::Begun => {
                let catalog = tables.catalog(&self.0.viewer).await?;
                *self.transaction() = Transaction::At(catalog.clone());
                Ok(catalog)
            }
            Transaction::At(catalog) => {
                if !catalog.work.is_empty() {
                    let newest = tables.catalog(&self.0.viewer).await?;
                    catalog.work.know_files(newest.snapshot);
                }
                Ok(catalog)
            }
        }
    }

    fn transaction(&self) -> MutexGuard<'_, Transaction> {
        self.0.transaction.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// `now()` of a statement: when its transaction began, or itself.
    pub(super) fn now(&self) -> DateTime<Utc> {
        self.began().or_else(|| DateTime::from_timestamp_micros(self.0.lake.now().0)).unwrap_or_default()
    }

    fn began(&self) -> MutexGuard<'_, Option<DateTime<Utc>>> {
        self.0.began.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins a transaction: its statements see one moment of the site, and what they write is seen by nobody else
    /// until [`LakeSession::commit`]. Within one it does nothing.
    pub fn begin(&self) {
        let mut transaction = self.transaction();
        if matches!(*transaction, Transaction::None) {
            *transaction = Transaction::Begun;
            *self.began() = DateTime::from_timestamp_micros(self.0.lake.now().0);
        }
    }

    /// Whether a transaction is open.
    pub fn in_transaction(&self) -> bool {
        !matches!(*self.transaction(), Transaction::None)
    }

    /// Ends the transaction, if there is one: all that it has done becomes so at once, or nothing (I3).
    ///
    /// Errors: `Conflict`: somebody else changed the same table meanwhile; nothing has changed then.
    pub async fn commit(&self) -> Result<()> {
        let ended = std::mem::take(&mut *self.transaction());
        *self.began() = None;
        match ended {
            Transaction::At(catalog) => self.finish(catalog).await?,
            Transaction::None | Transaction::Begun => Ok(()),
        }
    }

    /// On the query threads: to make its changes again after a race takes a thread for long.
    fn finish(&self, catalog: Catalog) -> Running<Result<()>> {
        self.0.lake.runtime().run(async move { catalog.tables.finish(&catalog).await })
    }

    /// Ends the transaction, if there is one, and forgets what it has done.
    pub fn rollback(&self) {
        *self.transaction() = Transaction::None;
        *self.began() = None;
    }

    /// Where the transaction is now.
    pub fn savepoint(&self) -> Savepoint {
        Savepoint(match &*self.transaction() {
            Transaction::At(catalog) => catalog.work.done(),
            Transaction::None | Transaction::Begun => Done::default(),
        })
    }

    /// Forgets what the transaction has done since.
    pub fn back_to(&self, point: &Savepoint) {
        if let Transaction::At(catalog) = &*self.transaction() {
            catalog.work.back_to(point.0.clone());
            catalog.jobs.leave();
        }
    }

    /// Makes what a statement has done so, unless it is part of a transaction.
    pub(super) async fn settle(&self, catalog: &Catalog) -> Result<()> {
        if self.in_transaction() { Ok(()) } else { catalog.tables.finish(catalog).await }
    }
}
