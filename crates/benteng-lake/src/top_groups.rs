//! `GROUP BY … ORDER BY … LIMIT n`: the engine makes room for ten times n groups before it has one, and no pool counts
//! that. With a large n rows are grouped as without it (I7); the sort above keeps the limit.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;

const GROUPS_MAX: usize = 10_000;

#[derive(Debug)]
pub(crate) struct TopGroups;

impl PhysicalOptimizerRule for TopGroups {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let plain = plan.transform_up(|plan| {
            let plain = plan.downcast_ref::<AggregateExec>().and_then(unlimited);
            Ok(plain.map_or_else(|| Transformed::no(plan), Transformed::yes))
        })?;
        Ok(plain.data)
    }

    fn name(&self) -> &'static str {
        "top_groups"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn unlimited(groups: &AggregateExec) -> Option<Arc<dyn ExecutionPlan>> {
    // A DISTINCT in no order only stops at its limit.
    if groups.limit_options()?.limit <= GROUPS_MAX || groups.is_unordered_unfiltered_group_by_distinct() {
        return None;
    }
    Some(Arc::new(groups.with_new_limit_options(None)))
}
