//! What owners have done to their tables: `VACUUM`, and procedures of schema `system`.

use benteng_identity::Action;
use benteng_meta::RelationKind;
use datafusion::sql::sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, VacuumStatement, Value,
};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::Parser;
use iceberg::spec::{MAIN_BRANCH, SnapshotReference, SnapshotRetention};
use iceberg::{TableRequirement, TableUpdate};

use super::{Definer, Name, parts};
use crate::bin_pack::{self, Which};
use crate::tables::{Kept, Past};
use crate::{Error, Result};

const PROCEDURES: &str =
    "there are system.compact(table), system.expire(table) and system.rollback(table, snapshot)";
/// Tables of a schema that one `VACUUM` looks at.
const TABLES_MAX: usize = 100_000;

/// Deletes rows that are kept no longer, makes few files of many and forgets old states: of one table, or of all that the user may manage. `FULL` writes
/// every file anew and keeps nothing but what is current.
pub(super) async fn vacuum(definer: &Definer<'_>, of: VacuumStatement) -> Result<()> {
    definer.alone("VACUUM")?;
    let VacuumStatement { full, table_name, .. } = of;
    if of.sort_only || of.delete_only || of.reindex || of.recluster || of.boost || of.threshold.is_some() {
        let what = "VACUUM with other options than FULL".to_owned();
        return Err(Error::NotSupported { what, instead: "use VACUUM or VACUUM FULL" });
    }
    let names = match table_name {
        Some(name) => vec![managed(definer, definer.name(&name)?)?],
        None => all(definer)?,
    };
    for name in names {
        let table = definer.catalog.table(&name.namespace, &name.name).await?;
        let lake = definer.session.lake();
        lake.roll_up_and_forget(&table).await?;
        if full {
            compact(definer, &name, Which::All).await?;
        }
        // Files of one partition now may have come from several.
        compact(definer, &name, Which::Small(2)).await?;
        lake.roll_up(&table).await?;
        expire(definer, &name, full.then_some(Kept::NOTHING)).await?;
    }
    Ok(())
}

/// Runs a procedure.
pub(super) async fn call(definer: &Definer<'_>, procedure: Function) -> Result<()> {
    let unknown =
        || Error::NotSupported { what: format!("procedure {}", procedure.name), instead: PROCEDURES };
    let mut called = parts(&procedure.name)?;
    if called.len() == 2 && called[0] == "system" {
        called.remove(0);
    }
    let values = values(&procedure)?;
    let table = |text: &str| -> Result<Name> {
        let parsed = Parser::new(&PostgreSqlDialect {})
            .try_with_sql(text)
            .and_then(|mut parser| parser.parse_object_name(false));
        let name = parsed.map_err(|e| Error::BadArgument(format!("{text:?} is no name of a table: {e}")))?;
        managed(definer, definer.name(&name)?)
    };
    let values: Vec<&Value> = values.iter().collect();
    match (called.join(".").as_str(), &values[..]) {
        ("compact", [Value::SingleQuotedString(name)]) => {
            definer.alone("CALL system.compact")?;
            compact(definer, &table(name)?, Which::Small(2)).await
        }
        ("expire", [Value::SingleQuotedString(name)]) => {
            definer.alone("CALL system.expire")?;
            expire(definer, &table(name)?, None).await
        }
        ("rollback", [Value::SingleQuotedString(name), Value::Number(version, _)]) => {
            rollback(definer, &table(name)?, Past::Version(version)).await
        }
        ("rollback", [Value::SingleQuotedString(name), Value::SingleQuotedString(at)]) => {
            rollback(definer, &table(name)?, Past::Timestamp(at)).await
        }
        _ => Err(unknown()),
    }
}

/// Arguments of a call, which must be literals.
fn values(procedure: &Function) -> Result<Vec<Value>> {
    let FunctionArguments::List(list) = &procedure.args else { return Ok(Vec::new()) };
    let value = |argument: &FunctionArg| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Value(value))) => Ok(value.value.clone()),
        other => Err(Error::BadArgument(format!("{other} is no literal; a procedure takes nothing else"))),
    };
    list.args.iter().map(value).collect()
}

/// A table that the user may manage. Errors: `Denied`, `Catalog(NoSuchRelation)`.
fn managed(definer: &Definer<'_>, name: Name) -> Result<Name> {
    let row = definer.catalog.relation(&name.namespace, &name.name)?;
    let missing =
        || benteng_meta::LakeRejection::NoSuchRelation(crate::tables::called(&name.namespace, &name.name));
    let row = row.ok_or_else(missing)?;
    if row.kind != RelationKind::Table {
        let relation = crate::tables::called(&name.namespace, &name.name);
        return Err(Error::WrongKind { relation, kind: "table".to_owned() });
    }
    definer.catalog.may(Action::ManageTable, &name.namespace, &name.name, &row)?;
    Ok(name)
}

/// All tables that the user may manage.
fn all(definer: &Definer<'_>) -> Result<Vec<Name>> {
    let mut out = Vec::new();
    for (namespace, _) in definer.catalog.namespaces()? {
        for (name, _) in definer.catalog.relations(&namespace, None, TABLES_MAX)? {
            out.extend(managed(definer, Name { namespace: namespace.clone(), name }));
        }
    }
    Ok(out)
}

async fn compact(definer: &Definer<'_>, name: &Name, which: Which) -> Result<()> {
    let Definer { session, state, stop, .. } = definer;
    let (went, came) =
        Box::pin(bin_pack::run(session, state, (&name.namespace, &name.name), which, stop)).await?;
    tracing::info!(table = %name.name, files = went, became = came, "a table was compacted");
    Ok(())
}

async fn expire(definer: &Definer<'_>, name: &Name, kept: Option<Kept>) -> Result<()> {
    let (tables, viewer) = (&definer.catalog.tables, &definer.catalog.viewer);
    let expired = tables.expire(viewer, (&name.namespace, &name.name), kept).await?;
    tracing::info!(table = %name.name, expired, "old snapshots of a table were forgotten");
    Ok(())
}

/// Makes an earlier state the current one. What came since stays in the history until it expires.
async fn rollback(definer: &Definer<'_>, name: &Name, to: Past<'_>) -> Result<()> {
    let table = definer.catalog.table(&name.namespace, &name.name).await?;
    let zone = definer.state.config_options().execution.time_zone.clone();
    let snapshot_id = to.snapshot(&table, zone.as_deref())?;
    let retention = SnapshotRetention::branch(None, None, None);
    let reference = SnapshotReference::new(snapshot_id, retention);
    let update = TableUpdate::SetSnapshotRef { ref_name: MAIN_BRANCH.to_owned(), reference };
    let snapshot_id = table.metadata.current_snapshot_id();
    // Who has written meanwhile is not rolled back unseen.
    let same = TableRequirement::RefSnapshotIdMatch { r#ref: MAIN_BRANCH.to_owned(), snapshot_id };
    definer.catalog.tables.alter(&table, vec![same], vec![update], "rollback").await
}
