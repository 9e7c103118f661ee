//! NaN is greater than every number, and Parquet leaves it out of the bounds of row groups and pages. DataFusion skips
//! by these bounds all the same: `WHERE f > 5` would not find the NaN of a page whose numbers end at 1. So columns that may
//! have one stand behind a function that nothing is known of. Source: parquet.thrift, `ColumnOrder`.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::{ColumnarValue, Volatility, create_udf};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_expr_adapter::{PhysicalExprAdapter, PhysicalExprAdapterFactory};

const NAME: &str = "maybe_nan";

/// Adapts expressions to files as `inner` does; no rows are skipped by floating point columns that `may_have` a NaN.
pub(crate) fn heeded(
    inner: Arc<dyn PhysicalExprAdapterFactory>,
    table: &Schema,
    may_have: impl Fn(&Field) -> bool,
) -> Arc<dyn PhysicalExprAdapterFactory> {
    let columns = table.fields().iter().filter(|column| column.data_type().is_floating() && may_have(column));
    let columns: HashSet<String> = columns.map(|column| column.name().clone()).collect();
    if columns.is_empty() { inner } else { Arc::new(Factory { inner, columns: columns.into() }) }
}

#[derive(Debug)]
struct Factory {
    inner: Arc<dyn PhysicalExprAdapterFactory>,
    columns: Arc<HashSet<String>>,
}

impl PhysicalExprAdapterFactory for Factory {
    fn create(&self, table: SchemaRef, file: SchemaRef) -> Result<Arc<dyn PhysicalExprAdapter>> {
        let inner = self.inner.create(Arc::clone(&table), file)?;
        Ok(Arc::new(Adapter { inner, table, columns: Arc::clone(&self.columns) }))
    }
}

#[derive(Debug)]
struct Adapter {
    inner: Arc<dyn PhysicalExprAdapter>,
    table: SchemaRef,
    columns: Arc<HashSet<String>>,
}

impl PhysicalExprAdapter for Adapter {
    fn rewrite(&self, expr: Arc<dyn PhysicalExpr>) -> Result<Arc<dyn PhysicalExpr>> {
        let hide = |expr: Arc<dyn PhysicalExpr>| {
            let name = expr.downcast_ref::<Column>().map(Column::name);
            let Some(name) = name.filter(|name| self.columns.contains(*name)) else {
                return Ok(Transformed::no(expr));
            };
            let field = Arc::new(self.table.field_with_name(name)?.clone());
            let (kind, same) = (field.data_type(), |values: &[ColumnarValue]| Ok(values[0].clone()));
            let function =
                create_udf(NAME, vec![kind.clone()], kind.clone(), Volatility::Immutable, Arc::new(same));
            let call = ScalarFunctionExpr::new(NAME, Arc::new(function), vec![expr], field, Arc::default());
            Ok(Transformed::yes(Arc::new(call) as _))
        };
        self.inner.rewrite(expr.transform_up(hide).data()?)
    }
}
