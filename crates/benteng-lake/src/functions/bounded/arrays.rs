//! Types of arrays that name their size.

use arrow::datatypes::FieldRef;
use datafusion::error::Result;
use datafusion::logical_expr::planner::TypePlanner;
use datafusion::sql::sqlparser::ast::{ArrayElemTypeDef, DataType as Named};

use super::refuse;

/// Elements of an array whose type names its size: the engine makes room for them in each row, also for NULL (I7).
const ELEMENTS_MAX: u64 = 4096;

/// Refuses `bigint[n]` beyond the bound. A session has one planner of types: a door that brings its own asks this one.
#[derive(Debug)]
pub struct BoundedArrays;

impl TypePlanner for BoundedArrays {
    fn plan_type_field(&self, name: &Named) -> Result<Option<FieldRef>> {
        if elements(name) > ELEMENTS_MAX {
            return refuse(format!("the type of an array names more than {ELEMENTS_MAX} elements"));
        }
        Ok(None)
    }
}

/// Six for `integer[2][3]`.
fn elements(mut name: &Named) -> u64 {
    let mut count = 1_u64;
    while let Named::Array(ArrayElemTypeDef::SquareBracket(of, size)) = name {
        count = count.saturating_mul(size.unwrap_or(1));
        name = of.as_ref();
    }
    count
}
