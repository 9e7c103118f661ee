//! Namespaces: who may create them, and what is in them; by themselves or as part of a transaction.

use std::collections::HashMap;

use benteng_identity::{Action, Denied, Resource, SITE_SCHEMAS, authorize};
use benteng_meta::ids::Oid;
use benteng_meta::{Command, LakeRejection, NamespaceRow, Role, UserRow, apply, key, query};

use super::Tables;
use super::catalog::{Catalog, PUBLIC, SYSTEM};
use crate::{Error, Result, Viewer};

/// Schemas that are always there: a namespace of their name would hide them from everybody.
const FIXED: [&str; 3] = [SYSTEM, "pg_catalog", "information_schema"];

impl Tables {
    /// Creates a namespace. Errors: `Denied`, `Catalog(NamespaceExists | InvalidName)`.
    pub async fn create_namespace(
        &self,
        viewer: &Viewer,
        name: &str,
        properties: HashMap<String, String>,
    ) -> Result<()> {
        let owner = founder(&self.catalog(viewer).await?, name)?;
        let properties = properties.into_iter().collect();
        self.propose(Command::CreateNamespace { name: name.to_owned(), owner, properties }).await
    }

    /// Sets and removes properties of a namespace. Errors: `Denied`, `Catalog(NoSuchNamespace)`.
    pub async fn update_namespace(
        &self,
        viewer: &Viewer,
        name: &str,
        remove: Vec<String>,
        set: HashMap<String, String>,
    ) -> Result<()> {
        owned(&self.catalog(viewer).await?, name)?;
        let set = set.into_iter().collect();
        self.propose(Command::UpdateNamespace { name: name.to_owned(), remove, set }).await
    }

    /// Drops an empty namespace. Errors: `Denied`, `Catalog(NoSuchNamespace | NamespaceNotEmpty)`.
    pub async fn drop_namespace(&self, viewer: &Viewer, name: &str) -> Result<()> {
        owned(&self.catalog(viewer).await?, name)?;
        self.propose(Command::DropNamespace { name: name.to_owned() }).await
    }

    /// Creates a namespace as part of a transaction. Errors: `Denied`, `Catalog(NamespaceExists)`.
    pub(crate) fn begin_namespace(&self, catalog: &Catalog, name: &str) -> Result<()> {
        let owner = founder(catalog, name)?;
        if catalog.namespace(name)?.is_some() {
            return Err(LakeRejection::NamespaceExists(apply::shown(name)).into());
        }
        let (oid, created) = (Oid::default(), self.0.group.site_time());
        catalog.work.create_space(name, NamespaceRow { oid, owner, created, properties: Vec::new() });
        Ok(())
    }

    /// Drops a namespace as part of a transaction, which has emptied it. Errors: `Denied`, `Catalog(NoSuchNamespace)`.
    pub(crate) fn end_namespace(&self, catalog: &Catalog, name: &str) -> Result<()> {
        owned(catalog, name)?;
        catalog.work.drop_space(name);
        Ok(())
    }

    /// Whether the user may create something in a namespace; `public` comes to be when it is needed first.
    pub(crate) async fn may_create(&self, catalog: &Catalog, namespace: &str) -> Result<()> {
        let (viewer, row) = (&catalog.viewer, catalog.namespace(namespace)?);
        let shown = apply::shown(namespace);
        match &row {
            _ if namespace == PUBLIC => authorize(&viewer.0, Action::CreateTable, Resource::Site)?,
            Some(row) => {
                authorize(
                    &viewer.0,
                    Action::CreateTable,
                    Resource::Schema { name: &shown, owner: &row.owner },
                )?;
            }
            None => return Err(LakeRejection::NoSuchNamespace(shown).into()),
        }
        if row.is_none() {
            let (name, owner, properties) = (PUBLIC.to_owned(), String::new(), Vec::new());
            match self.propose(Command::CreateNamespace { name, owner, properties }).await {
                Ok(()) | Err(Error::Catalog(LakeRejection::NamespaceExists(_))) => {}
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }
}

impl Catalog {
    /// Whether a schema is called as an agency that has users, and this user is none of them nor manages all schemas. A user
    /// is of the agency that it was created with; a producer also of the one whose name it has.
    ///
    /// A deleted user is no stranger: nobody reads under that name, and whoever inherits it is judged anew. Else deliveries
    /// would end when the administrator leaves who made the schema.
    pub fn is_stranger(&self, user: &str, schema: &str) -> Result<bool> {
        let is_it = |name: &str| name.replace('-', "_").to_ascii_lowercase() == schema;
        let belongs = |name: &str, row: &UserRow| {
            row.opd.as_deref().is_some_and(is_it) || (row.roles.contains(&Role::Produsen) && is_it(name))
        };
        let rows = self.snapshot.rows();
        let own: Option<UserRow> = query::get(rows, &key::user(user))?;
        if own.is_none_or(|row| is_it(user) || belongs(user, &row))
            || self.may_on_all(user, Action::ManageSchema)?
        {
            return Ok(false);
        }
        let start = key::table(key::Table::User).len();
        let users = query::all::<UserRow>(rows, key::Table::User)?;
        Ok(users
            .iter()
            .any(|(key, row)| belongs(&String::from_utf8_lossy(key.get(start..).unwrap_or_default()), row)))
    }
}

/// Who is to own a new namespace. Errors: `Denied`, `Catalog(NamespaceExists)`.
fn founder(catalog: &Catalog, name: &str) -> Result<String> {
    let viewer = &catalog.viewer;
    authorize(&viewer.0, Action::ManageSchema, Resource::Site)?;
    if FIXED.contains(&name) {
        return Err(LakeRejection::NamespaceExists(name.to_owned()).into());
    }
    if SITE_SCHEMAS.contains(&name) {
        // Nobody's: it takes a role that has all of it anyway.
        authorize(&viewer.0, Action::ManageSchema, Resource::Schema { name, owner: "" })?;
        return Ok(String::new());
    }
    if name != PUBLIC && catalog.namespace(name)?.is_none() && catalog.is_stranger(&viewer.0.name, name)? {
        let resource = format!("schema {name:?}, which has the name of another agency");
        return Err(
            Denied { principal: viewer.0.name.clone(), action: Action::ManageSchema, resource }.into()
        );
    }
    // Nobody owns the schema that is everybody's.
    Ok(if name == PUBLIC { String::new() } else { viewer.0.name.clone() })
}

fn owned(catalog: &Catalog, name: &str) -> Result<()> {
    let shown = apply::shown(name);
    let row = catalog.namespace(name)?.ok_or_else(|| LakeRejection::NoSuchNamespace(shown.clone()))?;
    let on = Resource::Schema { name: &shown, owner: &row.owner };
    Ok(authorize(&catalog.viewer.0, Action::ManageSchema, on)?)
}
