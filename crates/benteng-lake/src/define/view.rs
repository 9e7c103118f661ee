//! `CREATE VIEW`: a query with a name, and the columns that it gives.

use std::collections::HashMap;

use benteng_meta::{LakeRejection, RelationKind, apply};
use datafusion::sql::sqlparser::ast::CreateView;
use iceberg::ViewUpdate;
use iceberg::spec::ViewVersion;
use serde_json::json;

use super::Definer;
use crate::tables::{DIALECT, NewView, called, to_iceberg};
use crate::{Error, Result, files, grammar};

/// Creates a view, or puts another query under its name.
pub(super) async fn create(definer: &Definer<'_>, create: CreateView) -> Result<()> {
    let refused = |what: &str, instead| Err(Error::NotSupported { what: what.to_owned(), instead });
    if create.materialized {
        return refused("materialized views", "use CREATE TABLE … AS");
    }
    if create.temporary {
        return refused("temporary views", "create a view in schema public, and drop it");
    }
    let name = definer.name(&create.name)?;
    let query = match &create.columns[..] {
        [] => create.query.to_string(),
        columns => {
            let columns: Vec<String> = columns.iter().map(|column| column.name.to_string()).collect();
            format!("SELECT * FROM ({}) AS v ({})", create.query, columns.join(", "))
        }
    };
    let bad = |e: String| Error::BadArgument(format!("the query of the view: {e}"));
    let mut parsed = grammar::parse_text(&query).map_err(|e| bad(e.to_string()))?;
    let statement = parsed.pop().ok_or_else(|| bad("there is none".into()))?;
    let plan = files::plan(definer.state.clone(), statement).await?;
    let schema = to_iceberg(plan.schema().as_arrow())?;

    let tables = &definer.catalog.tables;
    let looked_up_in = &definer.state.config_options().catalog.default_schema;
    let version: ViewVersion = serde_json::from_value(json!({
        "version-id": 1,
        "schema-id": 0,
        "timestamp-ms": tables.now(),
        "summary": {"engine-name": "Benteng", "engine-version": env!("CARGO_PKG_VERSION")},
        "representations": [{"type": "sql", "sql": query, "dialect": DIALECT}],
        "default-namespace": looked_up_in.split(apply::LEVEL).collect::<Vec<_>>(),
    }))
    .map_err(|e| bad(e.to_string()))?;
    let there = definer.catalog.relation(&name.namespace, &name.name)?;
    match there.map(|row| row.kind) {
        Some(_) if create.if_not_exists => return Ok(()),
        Some(RelationKind::View) if create.or_replace => {
            let updates = vec![
                ViewUpdate::AddSchema { schema, last_column_id: None },
                ViewUpdate::AddViewVersion { view_version: version },
                ViewUpdate::SetCurrentViewVersion { view_version_id: -1 },
            ];
            tables.change_view(definer.catalog, (&name.namespace, &name.name), &[], updates).await?;
            return Ok(());
        }
        Some(_) => return Err(LakeRejection::RelationExists(called(&name.namespace, &name.name)).into()),
        None => {}
    }
    let (namespace, name) = (name.namespace, name.name);
    let new = NewView { namespace, name, schema, version, properties: HashMap::new(), location: None };
    tables.begin_view(definer.catalog, new).await.map(|_| ())
}
