//! Long values that are copied into many rows, or many times into one. No pool counts what an expression or a join makes
//! of a batch, and an allocation that fails ends the node: it is weighed first, and cut into pieces or refused (I7).
//!
//! Not here: what `docs/sql.md`, "Bounds", names as open.

mod batches; // what joins, unnest and the doors are given
mod calls; // constants, `||` and functions
mod weight; // bytes of rows

use std::hash::{Hash, Hasher};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use arrow::array::{Array, ArrayRef};
use async_trait::async_trait;
use datafusion::catalog::Session;
use datafusion::error::Result;
use datafusion::execution::context::QueryPlanner;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_planner::{DefaultPhysicalPlanner, PhysicalPlanner};

use crate::Error;
use crate::functions::bounded::MADE_MAX;

/// Bytes of a column from which on it is counted while it lives.
const COUNTED_MIN: usize = 1 << 20;

/// The engine's planner. Expressions are weighed behind all logical rules, and batches behind all physical ones, so
/// that pruning and the order of joins know nothing of it.
#[derive(Debug)]
pub(crate) struct Planner {
    /// Bytes of memory for all queries together.
    pub(crate) memory: usize,
}

#[async_trait]
impl QueryPlanner for Planner {
    async fn create_physical_plan(
        &self,
        plan: &LogicalPlan,
        session: &dyn Session,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        // Columns that a sort or a join keeps live on: they must meet the pool's bound first, and spill.
        let room = Arc::new(PlanRoom { bytes: self.memory.saturating_add(MADE_MAX), held: Mutex::default() });
        let plan = calls::weighed(plan.clone(), &room)?;
        let plan = DefaultPhysicalPlanner::default().create_physical_plan(&plan, session).await?;
        batches::weighed(plan, &room, session.config().batch_size())
    }
}

/// A column, and its bytes.
type Held = (Weak<dyn Array>, usize);

/// What one plan may have made at one time.
#[derive(Debug)]
struct PlanRoom {
    bytes: usize,
    held: Mutex<Vec<Held>>,
}

impl PlanRoom {
    /// Refuses what is too much by itself.
    fn fits(&self, who: &str, bytes: usize) -> Result<()> {
        if bytes <= self.bytes {
            return Ok(());
        }
        let what =
            format!("with {who} the query would hold more than {} MiB of long values", self.bytes >> 20);
        Err(Error::TooLarge { what }.into())
    }

    /// Refuses what is too much beside the columns that still live.
    fn admit(&self, who: &str, bytes: usize) -> Result<()> {
        let mut held = self.held.lock().unwrap_or_else(PoisonError::into_inner);
        held.retain(|(column, _)| column.strong_count() > 0);
        self.fits(who, held.iter().map(|(_, bytes)| *bytes).fold(bytes, usize::saturating_add))
    }

    /// Counts a column until it is dropped.
    fn hold(&self, who: &str, column: ArrayRef) -> Result<ArrayRef> {
        let buffers = column.get_buffer_memory_size();
        if buffers < COUNTED_MIN {
            return Ok(column);
        }
        // Views show more than they hold, slices hold more than they show.
        let bytes = buffers.min(weight::of(&column, 0..column.len()));
        if bytes >= COUNTED_MIN {
            self.admit(who, bytes)?;
            self.held.lock().unwrap_or_else(PoisonError::into_inner).push((Arc::downgrade(&column), bytes));
        }
        Ok(column)
    }
}

/// Expressions are the same whatever they have made so far.
impl PartialEq for PlanRoom {
    fn eq(&self, other: &PlanRoom) -> bool {
        self.bytes == other.bytes
    }
}

impl Eq for PlanRoom {}

impl Hash for PlanRoom {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.bytes.hash(state);
    }
}
