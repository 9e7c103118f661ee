//! Role x action: the one decision. The table below and `docs/roles.md` are held equal by a test.

use benteng_meta::Role;

use crate::{Action, Principal, Resource};

/// Schemas that the site writes to, or goes by: nobody gets one by being first.
pub const SITE_SCHEMAS: [&str; 3] = ["command_center", "network", "reference"];
/// Buckets that the site puts everybody's files in: their owner would read them all.
const SITE_BUCKETS: [&str; 3] = ["lake", "satu-data-archive", "satu-data-inbox"];

/// What a role may do with an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Grant {
    /// Nothing.
    No,
    /// On what the caller owns.
    Own,
    /// On everything.
    All,
}

/// A caller may not do what it asked for.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{principal:?} may not {action} on {resource}; an administrator grants roles with `benteng user`")]
pub struct Denied {
    /// Who asked.
    pub principal: String,
    /// For what.
    pub action: Action,
    /// On what, as people read it.
    pub resource: String,
}

/// Decides whether `who` may do `action` on `on`. Every door calls this, for everything it does.
///
/// Pure, and deny by default: a principal without roles, an action that does not fit the
/// resource and anything not granted in the table are [`Denied`]. So is all but reading the status to who is not
/// [`confirmed`](Principal::confirmed).
pub fn authorize(who: &Principal, action: Action, on: Resource<'_>) -> Result<(), Denied> {
    let may = |role: &Role| match grant(*role, action) {
        Grant::No => false,
        Grant::Own if is_reserved(action, on) => false,
        Grant::Own => match on.owner() {
            // Nobody owns nothing: a bucket whose owner is called "anonymous" is not everybody's.
            Some(owner) => (owner == who.name || is_at_home(*role, on)) && !who.is_anonymous(),
            None => action.is_scoped_on_site(),
        },
        Grant::All => true,
    };
    let allowed =
        action.fits(on) && (who.confirmed || action == Action::ReadStatus) && who.roles.iter().any(may);
    if allowed {
        return Ok(());
    }
    Err(Denied { principal: who.name.clone(), action, resource: on.to_string() })
}

/// Whether it would make one of the site's buckets somebody's own.
fn is_reserved(action: Action, on: Resource<'_>) -> bool {
    action == Action::CreateBucket
        && matches!(on, Resource::Bucket { name, .. } if SITE_BUCKETS.contains(&name))
}

/// Whether it is the schema, or in the schema, that those of a role share: all of it is their own, whoever created it.
fn is_at_home(role: Role, on: Resource<'_>) -> bool {
    let (Resource::Schema { name: schema, .. } | Resource::Table { schema, .. }) = on else { return false };
    match role {
        Role::Operator => schema == "command_center",
        Role::Jaringan => schema == "network",
        _ => false,
    }
}

/// What a role may do with an action: one cell of the table in `docs/roles.md`.
pub fn grant(role: Role, action: Action) -> Grant {
    use Action as A;
    use Grant::{All, No, Own};
    match role {
        Role::Admin => All,
        Role::Sistem => match action {
            A::ListBuckets
            | A::CreateBucket
            | A::DeleteBucket
            | A::HeadBucket
            | A::ListObjects
            | A::GetObject
            | A::PutObject
            | A::DeleteObject
            | A::ListUploads
            | A::AbortUpload
            | A::ManageKeys
            | A::ManageSchema
            | A::CreateTable
            | A::ReadTable
            | A::WriteTable
            | A::ManageTable => Own,
            A::RunSql | A::ReadSystemTables | A::ReadStatus | A::ManageNodes | A::ManageUsers => No,
        },
        Role::Walidata => match action {
            A::ListBuckets
            | A::HeadBucket
            | A::ListObjects
            | A::GetObject
            | A::PutObject
            | A::DeleteObject
            | A::ListUploads
            | A::AbortUpload
            | A::RunSql
            | A::ReadSystemTables
            | A::ReadStatus
            | A::ManageSchema
            | A::CreateTable
            | A::ReadTable
            | A::WriteTable
            | A::ManageTable => All,
            A::CreateBucket | A::DeleteBucket | A::ManageKeys => Own,
            A::ManageNodes | A::ManageUsers => No,
        },
        Role::Produsen => match action {
            A::ListBuckets
            | A::CreateBucket
            | A::DeleteBucket
            | A::HeadBucket
            | A::ListObjects
            | A::GetObject
            | A::PutObject
            | A::DeleteObject
            | A::ListUploads
            | A::AbortUpload
            | A::RunSql
            | A::ReadSystemTables
            | A::ManageKeys
            | A::ManageSchema
            | A::CreateTable
            | A::ReadTable
            | A::WriteTable
            | A::ManageTable => Own,
            A::ReadStatus | A::ManageNodes | A::ManageUsers => No,
        },
        // What is granted to an analyst comes with policies; until then, only what it owns, which
        // is what an administrator handed over to it.
        Role::Analis => match action {
            A::ListBuckets
            | A::HeadBucket
            | A::ListObjects
            | A::GetObject
            | A::RunSql
            | A::ReadSystemTables
            | A::ManageKeys
            | A::CreateTable
            | A::ReadTable
            | A::WriteTable
            | A::ManageTable => Own,
            A::ManageSchema
            | A::CreateBucket
            | A::DeleteBucket
            | A::PutObject
            | A::DeleteObject
            | A::ListUploads
            | A::AbortUpload
            | A::ReadStatus
            | A::ManageNodes
            | A::ManageUsers => No,
        },
        Role::Operator | Role::Jaringan => match action {
            A::ListBuckets
            | A::CreateBucket
            | A::DeleteBucket
            | A::HeadBucket
            | A::ListObjects
            | A::GetObject
            | A::PutObject
            | A::DeleteObject
            | A::ListUploads
            | A::AbortUpload
            | A::RunSql
            | A::ReadSystemTables
            | A::ManageKeys
            | A::ManageSchema
            | A::CreateTable
            | A::ReadTable
            | A::WriteTable
            | A::ManageTable => Own,
            A::ReadStatus => All,
            A::ManageNodes | A::ManageUsers => No,
        },
        Role::Auditor => match action {
            A::ReadStatus => All,
            A::ManageKeys => Own,
            A::ListBuckets
            | A::CreateBucket
            | A::DeleteBucket
            | A::HeadBucket
            | A::ListObjects
            | A::GetObject
            | A::PutObject
            | A::DeleteObject
            | A::ListUploads
            | A::AbortUpload
            | A::RunSql
            | A::ReadSystemTables
            | A::ManageNodes
            | A::ManageUsers
            | A::ManageSchema
            | A::CreateTable
            | A::ReadTable
            | A::WriteTable
            | A::ManageTable => No,
        },
        Role::Publik => No,
    }
}

#[cfg(test)]
mod tests;
