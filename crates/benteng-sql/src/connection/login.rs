//! What a client has proved, and whether that still holds (decision 0041).

use std::sync::Arc;

use benteng_identity::Principal;
use bytes::Bytes;

use super::{Block, Connection};
use crate::error::SqlError;
use crate::statement::Statement;

/// Whose rights a session has, and the salt of the password that opened it.
pub(crate) struct Login {
    pub(crate) principal: Arc<Principal>,
    pub(crate) salt: Bytes,
}

impl Connection {
    /// Asked before a statement is planned or run. Errors: those of [`Connection::may_run`] and [`Connection::recheck`].
    pub(super) async fn admit(&self, statement: &Statement) -> Result<(), SqlError> {
        self.may_run(statement)?;
        // A block ends also without a quorum; COMMIT asks by itself.
        if statement.ends_failure() { Ok(()) } else { self.recheck().await }
    }

    /// In a failed block only its end may run. Errors: 25P02.
    pub(super) fn may_run(&self, statement: &Statement) -> Result<(), SqlError> {
        if self.block == Block::Failed && !statement.ends_failure() {
            return Err(SqlError::new(
                "25P02",
                "current transaction is aborted, commands ignored until end of transaction block",
            ));
        }
        Ok(())
    }

    /// Commits the transaction, if there is one: a client may have kept it open past its rights.
    pub(super) async fn commit(&self) -> Result<(), SqlError> {
        if self.session.in_transaction() {
            self.recheck().await?;
        }
        Ok(self.session.commit().await?)
    }

    /// Looks the user up again, mostly on the local replica (decision 0009).
    ///
    /// Errors: 28000, which ends the connection; 57P03 without a quorum, which does not.
    pub(super) async fn recheck(&self) -> Result<(), SqlError> {
        let Login { principal, salt } = &self.login;
        let found = self.door.logins.scram(&principal.name).await.map_err(|e| unchecked(&e))?;
        if found.is_some_and(|(who, now)| who == **principal && now.salt == *salt) {
            return Ok(());
        }
        let why = "terminating connection: the user was deleted, or its password or rights have changed";
        Err(SqlError::fatal("28000", why).hint("connect again"))
    }
}

/// The site could not be asked who a client is.
pub(crate) fn unchecked(e: &benteng_identity::Error) -> SqlError {
    tracing::warn!(error = %e, stranger = true, "sql login could not be checked");
    let code = if e.is_retryable() { "57P03" } else { "XX000" };
    SqlError::new(code, format!("the login could not be checked: {e}"))
}
