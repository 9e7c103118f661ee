//! Statements that are made here, and sessions of the site's own.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use benteng_identity::Role;
use datafusion::sql::sqlparser::ast::Statement;

use super::LakeSession;
use crate::{Error, Lake, QueryLimits, Result, Viewer, grammar};

impl Lake {
    /// A session of the site itself. Bounds are for people.
    pub(crate) fn own_session(&self) -> Result<LakeSession> {
        self.session_as(Viewer::site())
    }

    /// A session of the site in the name of somebody, who owns what it creates. It reaches everybody's tables: its caller
    /// looks whose they are.
    pub(crate) fn session_for(&self, owner: &str) -> Result<LakeSession> {
        self.session_as(Viewer::named(owner, Role::Admin))
    }

    /// A session that reaches what somebody owns and nothing else, whatever that user's roles are by now.
    pub(crate) fn session_within(&self, owner: &str) -> Result<LakeSession> {
        self.session_as(Viewer::named(owner, Role::Produsen))
    }

    fn session_as(&self, viewer: Viewer) -> Result<LakeSession> {
        LakeSession::new(self.clone(), viewer.0, &self.template()?, QueryLimits::default())
    }
}

impl LakeSession {
    /// Runs a statement that was made here, and returns all its rows: few are asked for. The first batch has none, but its
    /// columns.
    ///
    /// Errors: as [`LakeSession::execute`].
    pub async fn query(&self, sql: String) -> Result<Vec<RecordBatch>> {
        let mut rows = self.execute(move || parse(&sql), |_| Ok(Vec::new())).await?;
        let mut out = vec![RecordBatch::new_empty(Arc::clone(rows.schema()))];
        while let Some(batch) = rows.next().await {
            out.push(batch?);
        }
        Ok(out)
    }
}

/// Reads a statement that was made here.
pub fn parse(sql: &str) -> Result<Statement> {
    let bad = |e| Error::BadArgument(format!("{sql}: {e}"));
    let mut parsed = grammar::parse_text(sql).map_err(bad)?;
    parsed.pop().ok_or_else(|| Error::BadArgument("no statement".to_owned()))
}

/// A name as SQL takes it, whatever is in it.
pub fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// A text as SQL takes it.
pub fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
