//! Types that the engine's planner does not know by PostgreSQL's names.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, FieldRef, TimeUnit};
use benteng_lake::BoundedArrays;
use datafusion::error::Result;
use datafusion::logical_expr::planner::TypePlanner;
use datafusion::sql::sqlparser::ast::DataType as Named;
use postgres_types::Type;

use super::types;

#[derive(Debug)]
pub(super) struct TypeNames;

impl TypePlanner for TypeNames {
    fn plan_type_field(&self, name: &Named) -> Result<Option<FieldRef>> {
        let kind = match name {
            // Texts that clients know as something else; the tag makes the cast more than one of types.
            Named::Uuid => return Ok(Some(Arc::new(types::field("", &Type::UUID)))),
            Named::JSON => return Ok(Some(Arc::new(types::field("", &Type::JSON)))),
            Named::JSONB => return Ok(Some(Arc::new(types::field("", &Type::JSONB)))),
            Named::Character(_) | Named::CharacterVarying(_) | Named::CharVarying(_) => DataType::Utf8,
            Named::Regclass => DataType::UInt32,
            Named::Custom(_, modifiers) if modifiers.is_empty() => {
                match types::by_sql_name(&name.to_string()) {
                    // As the engine reads `timestamp`.
                    Some(kind) => match types::arrow(&kind) {
                        DataType::Timestamp(_, zone) => DataType::Timestamp(TimeUnit::Nanosecond, zone),
                        kind => kind,
                    },
                    None => return Ok(None),
                }
            }
            _ => return BoundedArrays.plan_type_field(name),
        };
        // Without metadata: the engine keeps that of what is cast.
        Ok(Some(Arc::new(Field::new("", kind, true))))
    }
}
