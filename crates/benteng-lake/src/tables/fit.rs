//! Rows must fit the columns that they are read by. Other engines may send any columns; a query would cast old values
//! and take NOT NULL at its word, and the next rewrite of a file would make that last.
//!
//! Source: Iceberg specification, "Schema Evolution".

use std::collections::HashSet;
use std::sync::Arc;

use arrow::array::RecordBatch;
use iceberg::TableUpdate;
use iceberg::spec::{DataFile, NestedField, PrimitiveType, Schema, TableMetadata, Type};

use super::catalog::Table;
use super::deletes::Files;
use super::types::field_id;
use crate::{Error, Result};

/// What a column asks of rows that were written without it being asked.
#[derive(Debug)]
pub(super) struct Demand<'a> {
    /// With the names of the columns that it is within.
    pub(super) name: &'a str,
    column: &'a NestedField,
    /// The type that it had, if that does not widen to the one that it has; `None`: it became NOT NULL.
    was: Option<&'a Type>,
}

/// Checks the rows that a table has after a commit, `next`, and that were written with other columns: those that stay
/// while the columns change, and those of a rollback or a late append. `asked`: the commit as its client sent it.
///
/// Errors: `BadArgument`: which column, and what to do. No conflict: a client would send the same files again.
pub(super) async fn check(table: &Table, next: &TableMetadata, asked: &[TableUpdate]) -> Result<()> {
    let (before, after) = (table.metadata.current_snapshot_id(), next.current_snapshot_id());
    let columns = next.current_schema();
    let of_kept = demands(table.metadata.current_schema(), columns);
    let written = written_with(next, asked).filter(|_| before != after);
    let of_new = written.map(|written| demands(written, columns)).unwrap_or_default();
    if of_kept.is_empty() && of_new.is_empty() {
        return Ok(());
    }
    let kept = Files::of(table, before).await?;
    let kept: HashSet<&str> = kept.data.iter().map(DataFile::file_path).collect();
    let changed = Table { metadata: Arc::new(next.clone()), ..table.clone() };
    for file in Files::of(&changed, after).await?.data.iter().filter(|file| file.record_count() > 0) {
        let demands = if kept.contains(file.file_path()) { &of_kept } else { &of_new };
        if let Some(unmet) = demands.iter().find(|demand| !demand.is_met_by_file(file)) {
            return Err(unmet.refusal(table, &format!("the rows of {}", file.file_path())));
        }
    }
    if of_kept.is_empty() {
        return Ok(());
    }
    let unmet =
        table.find_in_arrived(|rows| of_kept.iter().find(|demand| !demand.is_met_by_rows(rows))).await?;
    unmet.map_or(Ok(()), |unmet| Err(unmet.refusal(table, "rows that have just arrived")))
}

/// The columns of the current snapshot when its client made it: a rebased append says others.
fn written_with<'a>(next: &'a TableMetadata, asked: &[TableUpdate]) -> Option<&'a Schema> {
    let current = next.current_snapshot()?;
    let sent = asked.iter().find_map(|update| match update {
        TableUpdate::AddSnapshot { snapshot } if snapshot.snapshot_id() == current.snapshot_id() => {
            Some(snapshot)
        }
        _ => None,
    });
    next.schema_by_id(sent.unwrap_or(current).schema_id()?).map(Arc::as_ref)
}

/// What the columns `to` ask beyond the columns `from`.
pub(super) fn demands<'a>(from: &'a Schema, to: &'a Schema) -> Vec<Demand<'a>> {
    let mut found = Vec::new();
    let mut left: Vec<&NestedField> = to.as_struct().fields().iter().map(Arc::as_ref).collect();
    while let Some(column) = left.pop() {
        let (name, old) =
            (to.name_by_field_id(column.id).unwrap_or(&column.name), from.field_by_id(column.id));
        if column.required && !old.map_or(column.initial_default.is_some(), |old| old.required) {
            found.push(Demand { name, column, was: None });
        }
        // Within a new column nothing is asked: it is NULL as a whole.
        let Some(old) = old else { continue };
        match (&*old.field_type, &*column.field_type) {
            (Type::Struct(_), Type::Struct(inner)) => left.extend(inner.fields().iter().map(Arc::as_ref)),
            (Type::List(old), Type::List(new)) if old.element_field.id == new.element_field.id => {
                left.push(&new.element_field);
            }
            (Type::Map(old), Type::Map(new))
                if (old.key_field.id, old.value_field.id) == (new.key_field.id, new.value_field.id) =>
            {
                left.extend([&*new.key_field, &*new.value_field]);
            }
            (was, kind) if was == kind || widens(was, kind) => {}
            (was, _) => found.push(Demand { name, column, was: Some(was) }),
        }
    }
    found
}

/// Promotions that old files can be read under.
pub(crate) fn widens(from: &Type, to: &Type) -> bool {
    let (Type::Primitive(from), Type::Primitive(to)) = (from, to) else { return false };
    match (from, to) {
        (PrimitiveType::Int, PrimitiveType::Long) | (PrimitiveType::Float, PrimitiveType::Double) => true,
        (
            PrimitiveType::Decimal { precision: from, scale: a },
            PrimitiveType::Decimal { precision: to, scale: b },
        ) => a == b && to >= from,
        _ => false,
    }
}

impl Demand<'_> {
    /// A file whose NULLs nobody has counted may have some.
    fn is_met_by_file(&self, file: &DataFile) -> bool {
        self.was.is_none() && file.null_value_counts().get(&self.column.id) == Some(&0)
    }

    fn is_met_by_rows(&self, rows: &RecordBatch) -> bool {
        let at = rows.schema_ref().fields().iter().position(|field| field_id(field) == Some(self.column.id));
        self.was.is_none() && at.is_some_and(|at| rows.column(at).null_count() == 0)
    }

    fn refusal(&self, table: &Table, rows: &str) -> Error {
        let why = match self.was {
            Some(was) => format!(
                "cannot change from {was} to {}: {rows} would be misread; add a column, and fill it by UPDATE",
                self.column.field_type
            ),
            None => format!(
                "cannot be NOT NULL: {rows} have NULLs in it, or none were counted; fill or delete them by SQL, or \
                 leave the column optional"
            ),
        };
        Error::BadArgument(format!("column {} of table {} {why}", self.name, table.called()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One column of this type, or none; `!` before the type makes it NOT NULL.
    fn schema(kind: &str) -> Schema {
        let (required, kind) = (kind.starts_with('!'), kind.trim_start_matches('!'));
        let column = format!(r#"{{"id": 1, "name": "v", "required": {required}, "type": {kind}}}"#);
        let columns = if kind.is_empty() { "" } else { &column };
        let text = format!(r#"{{"type": "struct", "schema-id": 0, "fields": [{columns}]}}"#);
        serde_json::from_str(&text).expect("a schema")
    }

    #[test]
    fn only_what_old_rows_may_lack_is_demanded() {
        let check = |from: &str, to: &str, expected: &[&str]| {
            let (old, new) = (schema(from), schema(to));
            let names: Vec<&str> = demands(&old, &new).iter().map(|demand| demand.name).collect();
            assert_eq!(names, expected, "{from} to {to}");
        };
        let list = |id: i32, required: bool, kind: &str| {
            format!(
                r#"{{"type": "list", "element-id": {id}, "element-required": {required}, "element": "{kind}"}}"#
            )
        };
        let map = |kind: &str| {
            format!(
                r#"{{"type": "map", "key-id": 2, "key": "string", "value-id": 3, "value-required": false, "value": "{kind}"}}"#
            )
        };
        check(r#"!"int""#, r#""long""#, &[]);
        check(r#""long""#, r#""int""#, &["v"]);
        check(r#""int""#, r#"!"int""#, &["v"]);
        check(r#""decimal(9, 2)""#, r#""decimal(12, 2)""#, &[]);
        check(r#""decimal(9, 2)""#, r#""decimal(12, 1)""#, &["v"]);
        check("", r#"!"int""#, &["v"]);
        check(r#"!"int""#, "", &[]);
        check("", &list(2, true, "int"), &[]);
        check(r#""int""#, &list(2, false, "int"), &["v"]);
        check(&list(2, false, "int"), &list(2, false, "long"), &[]);
        check(&list(2, false, "int"), &list(2, true, "int"), &["v.element"]);
        check(&list(2, false, "int"), &list(3, false, "string"), &["v"]);
        check(&map("float"), &map("double"), &[]);
        check(&map("double"), &map("float"), &["v.value"]);
    }
}
