//! The order of rows within files. A file says that it has the table's sort order only if its rows were seen to come so;
//! a query that wants this order of a few such files merges them and sorts nothing.
//! Source: Iceberg specification, "Sorting", and `sort_order_id` of a data file.

use std::cmp::Ordering;
use std::sync::Arc;

use arrow::array::{RecordBatch, make_comparator};
use arrow::compute::SortOptions;
use arrow::datatypes::Schema;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::datasource::physical_plan::{FileGroup, FileScanConfigBuilder, ParquetSource};
use datafusion::datasource::source::DataSourceExec;
use datafusion::error::Result;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{LexOrdering, PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, Partitioning};
use iceberg::spec::{NullOrder, PrimitiveType, SortDirection, SortField, TableMetadata, Transform};

use super::by_range::with_inputs;
use super::provider::summed;

/// Files that are merged at most: a row group of each is in memory (I7).
const MERGED_MAX: usize = 4;

/// The order that rows are to have within files: the table's, as far as it is one of plain columns.
pub(super) fn wanted(metadata: &TableMetadata, columns: &Schema) -> Option<LexOrdering> {
    let fields = metadata.default_sort_order().fields.iter();
    LexOrdering::new(fields.take_while(|field| field.transform == Transform::Identity).filter_map(|field| {
        let name = metadata.current_schema().name_by_field_id(field.source_id)?;
        let column = Column::new(name, columns.index_of(name).ok()?);
        let options = SortOptions {
            descending: field.direction == SortDirection::Descending,
            nulls_first: field.null_order == NullOrder::First,
        };
        Some(PhysicalSortExpr::new(Arc::new(column), options))
    }))
}

/// A table's whole sort order. Files of a scan that have it carry it.
#[derive(Clone)]
pub(super) struct Order {
    pub(super) id: i32,
    columns: LexOrdering,
}

impl Order {
    /// `None` unless all engines mean the same by it: they differ on NaN, on -0 and on UUIDs.
    pub(super) fn of(metadata: &TableMetadata, columns: &Schema) -> Option<Order> {
        let (order, columns) = (metadata.default_sort_order(), wanted(metadata, columns)?);
        let is_agreed = |field: &SortField| {
            let column = metadata.current_schema().field_by_id(field.source_id);
            let kind = column.and_then(|column| column.field_type.as_primitive_type());
            !matches!(kind, None | Some(PrimitiveType::Float | PrimitiveType::Double | PrimitiveType::Uuid))
        };
        let id = i32::try_from(order.order_id).ok()?;
        (columns.len() == order.fields.len() && order.fields.iter().all(is_agreed))
            .then_some(Order { id, columns })
    }

    /// Whether no row of `earlier` belongs behind the row of `later` at its place; both have as many.
    fn holds(&self, earlier: &RecordBatch, later: &RecordBatch) -> Result<bool> {
        let compare = |column: &PhysicalSortExpr| {
            let values = |rows| column.evaluate_to_sort_column(rows).map(|column| column.values);
            Ok(make_comparator(&values(earlier)?, &values(later)?, column.options)?)
        };
        let columns = self.columns.iter().map(compare).collect::<Result<Vec<_>>>()?;
        let decided = |row| columns.iter().map(|compare| compare(row, row)).find(|order| order.is_ne());
        Ok((0..earlier.num_rows()).all(|row| decided(row) != Some(Ordering::Greater)))
    }
}

/// Sees whether the rows of a file come in an order.
pub(super) struct Watch {
    /// `None` once a row did not.
    order: Option<Order>,
    last: Option<RecordBatch>,
}

impl Watch {
    pub(super) fn new(order: Option<Order>) -> Watch {
        Watch { order, last: None }
    }

    /// Takes the next rows.
    pub(super) fn see(&mut self, rows: &RecordBatch) -> Result<()> {
        let (Some(order), Some(pairs)) = (&self.order, rows.num_rows().checked_sub(1)) else { return Ok(()) };
        let before = self.last.replace(rows.slice(pairs, 1));
        let follows = before.map_or(Ok(true), |before| order.holds(&before, &rows.slice(0, 1)))?;
        if !follows || !order.holds(&rows.slice(0, pairs), &rows.slice(1, pairs))? {
            *self = Watch::new(None);
        }
        Ok(())
    }

    /// The id of the order that all rows had.
    pub(super) fn order_id(&self) -> Option<i32> {
        self.order.as_ref().map(|order| order.id)
    }
}

/// Declares the order of files where that spares a sort. Elsewhere it would only keep threads from sharing their files.
#[derive(Debug)]
pub(crate) struct Sorted;

impl PhysicalOptimizerRule for Sorted {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let declared = plan.transform_up(|plan| {
            if let Some(sort) = plan.downcast_ref::<SortExec>()
                && sort.expr().iter().all(|key| is_column(&key.expr))
                && let Some(input) = declared(sort.input())?
                && input.equivalence_properties().ordering_satisfy(sort.expr().clone())?
            {
                return with_inputs(&plan, vec![input]).map(Transformed::yes);
            }
            Ok(Transformed::no(plan))
        })?;
        Ok(declared.data)
    }

    fn name(&self) -> &'static str {
        "order_of_files"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// What is computed is sorted anew: the engine believes that moments in their order have their times of day in order.
fn is_column(expr: &Arc<dyn PhysicalExpr>) -> bool {
    expr.downcast_ref::<Column>().is_some()
}

/// The same rows, each file by itself and with its order; `None`: one has none, or they are too many.
fn declared(plan: &Arc<dyn ExecutionPlan>) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    let renames = |made: &ProjectionExec| made.expr().iter().all(|column| is_column(&column.expr));
    if let [input] = plan.children()[..]
        && (plan.is::<FilterExec>() || plan.downcast_ref().is_some_and(renames))
    {
        return declared(input)?.map(|input| with_inputs(plan, vec![input])).transpose();
    }
    let source = plan.downcast_ref::<DataSourceExec>();
    let Some((scan, _)) = source.and_then(|source| source.downcast_to_file_source::<ParquetSource>()) else {
        return Ok(None);
    };
    let files = || scan.file_groups.iter().flat_map(FileGroup::iter);
    let orders: Option<Vec<&Order>> = files().map(|file| file.extensions.get::<Order>()).collect();
    let Some(order) = orders.filter(|orders| orders.len() <= MERGED_MAX).and_then(|mut orders| orders.pop())
    else {
        return Ok(None);
    };
    let alone = files().map(|file| FileGroup::new(vec![file.clone()])).collect();
    let (groups, _) = summed(alone, scan.file_source.table_schema().table_schema())?;
    // Without it threads take each other's files: below a LIMIT DataFusion 55 forgets that their order counts.
    let apart = Partitioning::UnknownPartitioning(groups.len());
    let scan = FileScanConfigBuilder::from(scan.clone())
        .with_file_groups(groups)
        .with_output_partitioning(Some(apart))
        .with_output_ordering(vec![order.columns.clone()]);
    Ok(Some(DataSourceExec::from_data_source(scan.build())))
}

#[cfg(test)]
mod tests {
    use std::cmp::Reverse;

    use arrow::array::{ArrayRef, Int32Array};
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_file_has_an_order_only_if_each_row_follows_the_last(
            mut rows in proptest::collection::vec((proptest::option::of(0..3), 0..3), 0..9),
            sorted in 0_usize..9, batch in 1_usize..5,
        ) {
            let key = |row: &(Option<i32>, i32)| (row.0, Reverse(row.1));
            let sorted = sorted.min(rows.len());
            rows[..sorted].sort_by_key(key);
            let column = |name, at| PhysicalSortExpr::new_default(Arc::new(Column::new(name, at)));
            let mut watch = Watch::new(Some(Order { id: 7, columns: [column("a", 0), column("b", 1).desc()].into() }));
            for rows in rows.chunks(batch) {
                let a: ArrayRef = Arc::new(rows.iter().map(|row| row.0).collect::<Int32Array>());
                let b: ArrayRef = Arc::new(rows.iter().map(|row| row.1).collect::<Int32Array>());
                watch.see(&RecordBatch::try_from_iter([("a", a), ("b", b)])?)?;
            }
            prop_assert_eq!(watch.order_id(), rows.is_sorted_by_key(key).then_some(7));
        }
    }
}
