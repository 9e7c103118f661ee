//! What there is to query, as a door shows it in its own catalogues (`pg_catalog`, Flight SQL): schemas and
//! relations with numbers that never change, equal on every node. Only what the asker may read is listed.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use arrow::datatypes::{FieldRef, Schema, SchemaRef};
use benteng_meta::ids::Oid;
use benteng_meta::{RelationRow, apply};
use iceberg::spec::NestedFieldRef;

use crate::tables::{Catalog, seen};
use crate::{Lake, Result, Viewer};

/// The first number of what users create (PostgreSQL's `FirstNormalObjectId`); ours of schema `system` lie below.
pub const FIRST_USER_OID: u32 = 16_384;
/// Number of schema `system`; its tables follow.
const SYSTEM_OID: u32 = 15_000;
/// Number of schema `public`, as in PostgreSQL.
const PUBLIC_OID: u32 = 2200;

/// A schema (namespace of the catalogue).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaEntry {
    /// Its number.
    pub oid: u32,
    /// Its name; levels of a nested namespace are joined by dots.
    pub name: String,
    /// User that created it; empty: the site itself.
    pub owner: String,
    /// What people say of it.
    pub comment: Option<String>,
}

/// What a relation is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RelationKind {
    /// Rows that are stored.
    Table,
    /// A query with a name.
    View {
        /// The query.
        definition: String,
    },
}

/// A table or view.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelationEntry {
    /// Its number.
    pub oid: u32,
    /// The schema that it is in.
    pub schema: String,
    /// Its name.
    pub name: String,
    /// What it is.
    pub kind: RelationKind,
    /// User that created it; empty: the site itself.
    pub owner: String,
    /// Its columns, in order; a field's metadata may hold `comment`.
    pub columns: SchemaRef,
    /// What people say of it.
    pub comment: Option<String>,
    /// Rows, where that is known without counting.
    pub rows: Option<u64>,
}

/// One consistent list of what there is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entries {
    /// Schemas, by name.
    pub schemas: Vec<SchemaEntry>,
    /// Relations, by schema and name.
    pub relations: Vec<RelationEntry>,
}

impl Lake {
    /// Lists what `viewer` may read, at or after everything that was acknowledged before the call (I2).
    ///
    /// Errors: `Site` without a quorum; `BadMetadata` of a table.
    pub async fn entries(&self, viewer: &Viewer) -> Result<Entries> {
        match self.tables() {
            Some(tables) => tables.catalog(viewer).await?.entries().await,
            None => Ok(Entries::of_the_site()),
        }
    }
}

impl Catalog {
    /// Lists what its user may read, with what its transaction has made.
    ///
    /// Errors: `BadMetadata` of a table.
    pub async fn entries(&self) -> Result<Entries> {
        let Entries { mut schemas, mut relations } = Entries::of_the_site();
        for (name, row) in self.namespaces()? {
            if name != "public" {
                let comment = row.properties.iter().find(|(name, _)| name == "comment");
                let comment = comment.map(|(_, text)| text.as_str());
                schemas.push(schema(number(row.oid, &[&name]), &apply::shown(&name), &row.owner, comment));
            }
            for (relation, row) in self.relations(&name, None, usize::MAX)? {
                relations.push(entry(self, &name, &relation, &row).await?);
            }
        }
        schemas.sort_by(|a, b| a.name.cmp(&b.name));
        relations.sort_by(|a, b| (&a.schema, &a.name).cmp(&(&b.schema, &b.name)));
        Ok(Entries { schemas, relations })
    }
}

impl Entries {
    /// What is there without any table of the lake.
    fn of_the_site() -> Entries {
        let schemas = vec![
            schema(PUBLIC_OID, "public", "", Some("tables of everybody")),
            schema(SYSTEM_OID, "system", "", Some("the site's own state")),
        ];
        let table = |((name, columns), oid): ((&str, SchemaRef), u32)| RelationEntry {
            oid,
            schema: "system".to_owned(),
            name: name.to_owned(),
            kind: RelationKind::Table,
            owner: String::new(),
            columns,
            comment: None,
            rows: None,
        };
        let relations = crate::system::tables().zip(SYSTEM_OID + 1..).map(table).collect();
        Entries { schemas, relations }
    }
}

/// The number of what is stored. What a transaction has made gets one at its end; until then it has one beyond all
/// others, always the same.
fn number(stored: Oid, name: &[&str]) -> u32 {
    if stored != Oid::default() {
        return stored.0;
    }
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    1 << 31 | (hasher.finish() as u32 >> 1)
}

fn schema(oid: u32, name: &str, owner: &str, comment: Option<&str>) -> SchemaEntry {
    let (name, owner) = (name.to_owned(), owner.to_owned());
    SchemaEntry { oid, name, owner, comment: comment.map(str::to_owned) }
}

/// Columns with what people say of them.
fn described(schema: &iceberg::spec::Schema) -> Result<SchemaRef> {
    let columns = match seen(schema) {
        // One table that cannot be read must not hide all others.
        Err(crate::Error::TooLarge { .. }) => return Ok(Arc::new(Schema::empty())),
        columns => columns?,
    };
    let comment = |(field, column): (&FieldRef, &NestedFieldRef)| match &column.doc {
        Some(doc) => {
            let mut field = field.as_ref().clone();
            field.metadata_mut().insert("comment".to_owned(), doc.clone());
            Arc::new(field)
        }
        None => Arc::clone(field),
    };
    let fields: Vec<_> = columns.fields().iter().zip(schema.as_struct().fields()).map(comment).collect();
    Ok(Arc::new(Schema::new(fields)))
}

async fn entry(catalog: &Catalog, namespace: &str, name: &str, row: &RelationRow) -> Result<RelationEntry> {
    let (kind, columns, properties, rows) = match row.kind {
        benteng_meta::RelationKind::Table => {
            let table = catalog.table(namespace, name).await?;
            let columns = described(table.metadata.current_schema())?;
            let snapshot = table.metadata.current_snapshot();
            let rows = snapshot.map_or(Some(0), |snapshot| {
                snapshot.summary().additional_properties.get("total-records")?.parse().ok()
            });
            (RelationKind::Table, columns, table.metadata.properties().clone(), rows)
        }
        benteng_meta::RelationKind::View => {
            let view = catalog.view(namespace, name).await?;
            let definition = view.definition().unwrap_or_default().to_owned();
            let columns = described(view.metadata.current_schema())?;
            (RelationKind::View { definition }, columns, view.metadata.properties().clone(), None)
        }
    };
    Ok(RelationEntry {
        oid: number(row.oid, &[namespace, name]),
        schema: apply::shown(namespace),
        name: name.to_owned(),
        kind,
        owner: row.owner.clone(),
        columns,
        comment: properties.get("comment").cloned(),
        rows,
    })
}
