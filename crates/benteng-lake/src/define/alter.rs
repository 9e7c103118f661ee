//! `ALTER TABLE`: columns are added, dropped, renamed, widened, and new rows laid out in another way; rows that are there
//! keep their files.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{
    AlterColumnOperation, AlterTable, AlterTableOperation, ColumnDef, CreateTable, Ident, ObjectName,
    RenameTableNameKind, Statement,
};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::Parser;
use iceberg::spec::{NestedField, NestedFieldRef, Type};
use iceberg::{TableRequirement, TableUpdate};

use super::layout::{self, Layout};
use super::{Definer, folded, parts};
use crate::tables::{schema_of, to_iceberg, widens};
use crate::{Error, Result};
use benteng_identity::Action;
use benteng_meta::LakeRejection;

/// Carries out an `ALTER TABLE`: all changes of columns in one commit.
pub(super) async fn table(definer: &Definer<'_>, change: AlterTable) -> Result<()> {
    let tables = &definer.catalog.tables;
    let name = definer.name(&change.name)?;
    let table = match definer.catalog.table(&name.namespace, &name.name).await {
        Err(Error::Catalog(LakeRejection::NoSuchRelation(_))) if change.if_exists => return Ok(()),
        table => table?,
    };
    if let [AlterTableOperation::RenameTable { table_name }] = &change.operations[..] {
        let (RenameTableNameKind::As(to) | RenameTableNameKind::To(to)) = table_name;
        let to = match parts(to)?.as_slice() {
            // A bare name stays in its schema, as in PostgreSQL.
            [only] => super::Name { namespace: name.namespace.clone(), name: only.clone() },
            _ => definer.name(to)?,
        };
        let from = (name.namespace.as_str(), name.name.as_str());
        definer.catalog.may(Action::ManageTable, from.0, from.1, &table.row)?;
        tables.may_create(definer.catalog, &to.namespace).await?;
        definer.catalog.is_free(&to.namespace, &to.name)?;
        definer.catalog.work.rename(from, (&to.namespace, &to.name), &table.row);
        return Ok(());
    }
    definer.catalog.may(Action::ManageTable, &table.namespace, &table.name, &table.row)?;
    let metadata = &table.metadata;
    let mut columns = Columns {
        fields: metadata.current_schema().as_struct().fields().to_vec(),
        last_id: metadata.last_column_id(),
        table: table.called(),
    };
    let (mut options, mut altered) = (HashMap::new(), false);
    for operation in change.operations {
        if let AlterTableOperation::SetOptionsParens { options: more } = operation {
            options.extend(super::listed(more)?);
        } else {
            columns.change(definer, operation).await?;
            altered = true;
        }
    }
    let mut requirements = vec![
        TableRequirement::UuidMatch { uuid: metadata.uuid() },
        TableRequirement::CurrentSchemaIdMatch { current_schema_id: metadata.current_schema_id() },
        TableRequirement::LastAssignedFieldIdMatch { last_assigned_field_id: metadata.last_column_id() },
    ];
    let (mut schema, mut updates) = (Arc::clone(metadata.current_schema()), Vec::new());
    if altered {
        let next = schema_of(columns.fields)?;
        schema = Arc::new(next.clone());
        updates.extend([
            TableUpdate::AddSchema { schema: next },
            TableUpdate::SetCurrentSchema { schema_id: -1 },
        ]);
    }
    // A column may have taken the name of a partition, which then gets another.
    let present = metadata.default_partition_spec().as_ref().clone().into_unbound();
    let clashes = layout::named_apart(&present, &schema, metadata)?.fields() != present.fields();
    if clashes || !options.is_empty() {
        let default_spec_id = metadata.default_partition_spec_id();
        let default_sort_order_id = metadata.default_sort_order_id();
        requirements.push(TableRequirement::DefaultSpecIdMatch { default_spec_id });
        requirements.push(TableRequirement::DefaultSortOrderIdMatch { default_sort_order_id });
        let mut layout = layout::read(&schema, options)?;
        if let Some(spec) = layout.partitions.take().or(clashes.then_some(present)) {
            layout.partitions = Some(layout::named_apart(&spec, &schema, metadata)?);
        }
        updates.extend(laid_out(layout)?);
    }
    tables.alter(&table, requirements, updates, if altered { "alter columns" } else { "alter table" }).await
}

/// What `SET (name = value, …)` changes: partitions and order of rows to come, and properties, as `CREATE TABLE … WITH`
/// takes them.
fn laid_out(layout: Layout) -> Result<Vec<TableUpdate>> {
    if layout.location.is_some() {
        let what = "moving a table to another location".to_owned();
        return Err(Error::NotSupported { what, instead: "use CREATE TABLE … AS SELECT * FROM it" });
    }
    let mut updates = Vec::new();
    if let Some(spec) = layout.partitions {
        updates.extend([TableUpdate::AddSpec { spec }, TableUpdate::SetDefaultSpec { spec_id: -1 }]);
    }
    if let Some(sort_order) = layout.sort {
        let newest = TableUpdate::SetDefaultSortOrder { sort_order_id: -1 };
        updates.extend([TableUpdate::AddSortOrder { sort_order }, newest]);
    }
    if !layout.properties.is_empty() {
        updates.push(TableUpdate::SetProperties { updates: layout.properties });
    }
    Ok(updates)
}

struct Columns {
    fields: Vec<NestedFieldRef>,
    /// The highest id that the table has ever used: a dropped column's is never dealt out again.
    last_id: i32,
    table: String,
}

impl Columns {
    fn place(&self, name: &Ident) -> Result<usize> {
        let name = folded(name);
        let found = self.fields.iter().position(|field| field.name == name);
        found.ok_or_else(|| Error::NoSuchColumn { table: self.table.clone(), column: name })
    }

    fn free(&self, name: &str) -> Result<()> {
        match self.fields.iter().any(|field| field.name == name) {
            true => Err(Error::ColumnExists { table: self.table.clone(), column: name.to_owned() }),
            false => Ok(()),
        }
    }

    async fn change(&mut self, definer: &Definer<'_>, operation: AlterTableOperation) -> Result<()> {
        match operation {
            AlterTableOperation::AddColumn { if_not_exists, column_def, .. } => {
                let name = folded(&column_def.name);
                match self.free(&name) {
                    Err(_) if if_not_exists => return Ok(()),
                    free => free?,
                }
                let field = self.new_column(definer, column_def).await?;
                if field.required {
                    let what = "adding a NOT NULL column".to_owned();
                    return Err(Error::NotSupported {
                        what,
                        instead: "rows that are there have no value for it",
                    });
                }
                self.fields.push(field);
            }
            AlterTableOperation::DropColumn { column_names, if_exists, .. } => {
                for name in &column_names {
                    match self.place(name) {
                        Err(_) if if_exists => {}
                        place => drop(self.fields.remove(place?)),
                    }
                }
            }
            AlterTableOperation::RenameColumn { old_column_name, new_column_name } => {
                let (place, name) = (self.place(&old_column_name)?, folded(&new_column_name));
                self.free(&name)?;
                self.edit(place, |field| field.name = name);
            }
            AlterTableOperation::AlterColumn { column_name, op } => {
                self.alter(definer, &column_name, op).await?;
            }
            other => {
                let what = format!("ALTER TABLE … {other}");
                return Err(Error::NotSupported {
                    what,
                    instead: "columns, options and the table's name can be changed, the latter by itself",
                });
            }
        }
        Ok(())
    }

    fn edit(&mut self, place: usize, change: impl FnOnce(&mut NestedField)) {
        if let Some(field) = self.fields.get_mut(place) {
            change(Arc::make_mut(field));
        }
    }

    async fn alter(&mut self, definer: &Definer<'_>, name: &Ident, op: AlterColumnOperation) -> Result<()> {
        let place = self.place(name)?;
        match op {
            AlterColumnOperation::DropNotNull => self.edit(place, |field| field.required = false),
            AlterColumnOperation::SetDataType { data_type, using: None, .. } => {
                let column = ColumnDef { name: name.clone(), data_type, options: Vec::new() };
                let wanted = self.new_column(definer, column).await?.field_type.clone();
                let old = self.fields[place].field_type.clone();
                if *old != *wanted && !widens(&old, &wanted) {
                    let what = format!("changing column {name} from {old} to {wanted}");
                    return Err(Error::NotSupported { what, instead: "add a column, and fill it by UPDATE" });
                }
                self.edit(place, |field| field.field_type = wanted);
            }
            other => {
                let what = format!("ALTER COLUMN … {other}");
                let instead = "a type can be widened, and NOT NULL dropped";
                return Err(Error::NotSupported { what, instead });
            }
        }
        Ok(())
    }

    /// A column as the engine reads its definition, with ids that nobody has used.
    async fn new_column(&mut self, definer: &Definer<'_>, column: ColumnDef) -> Result<NestedFieldRef> {
        let (columns, _) = definer.columns(one_column(column)?).await?;
        let schema = to_iceberg(&columns)?;
        let field = schema.as_struct().fields().first().cloned();
        let field = field.ok_or_else(|| Error::BadArgument("a column is missing".into()))?;
        let deepest = schema.highest_field_id();
        let mut field = Arc::unwrap_or_clone(field);
        shift(&mut field, self.last_id);
        self.last_id += deepest;
        Ok(Arc::new(field))
    }
}

/// `CREATE TABLE` of nothing but this column: the engine reads types in no other place.
fn one_column(column: ColumnDef) -> Result<CreateTable> {
    let parsed = Parser::parse_sql(&PostgreSqlDialect {}, "CREATE TABLE c ()");
    match parsed.ok().and_then(|mut all| all.pop()) {
        Some(Statement::CreateTable(mut table)) => {
            table.name = ObjectName::from(vec![Ident::new("c")]);
            table.columns = vec![column];
            Ok(table)
        }
        _ => Err(Error::BadArgument("the column cannot be read".into())),
    }
}

/// Adds to the ids of a column and of all within it.
fn shift(field: &mut NestedField, by: i32) {
    field.id += by;
    let within = |inner: &mut NestedFieldRef| shift(Arc::make_mut(inner), by);
    match field.field_type.as_mut() {
        Type::Primitive(_) | Type::Variant(_) => {}
        Type::List(list) => within(&mut list.element_field),
        Type::Map(map) => {
            within(&mut map.key_field);
            within(&mut map.value_field);
        }
        Type::Struct(inner) => {
            let fields = inner.fields().iter().cloned().map(|mut field| {
                shift(Arc::make_mut(&mut field), by);
                field
            });
            *inner = iceberg::spec::StructType::new(fields.collect());
        }
    }
}
