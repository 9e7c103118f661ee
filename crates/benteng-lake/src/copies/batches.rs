//! Batches are looked at on their way into what copies their values: joins, `unnest`, and whoever takes the answer.
//! What is counted are copies that would be made, not the worst that could be: one long text forbids no join.

use std::collections::HashMap;
use std::fmt;
use std::ops::Range;
use std::sync::{Arc, PoisonError, RwLock};

use arrow::array::{Array, ArrayRef, RecordBatch};
use datafusion::common::hash_utils::{RandomState, create_hashes};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{JoinSide, JoinType};
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::projection::{ProjectionExec, try_embed_projection};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::unnest::{ListUnnest, UnnestExec};
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use futures::{StreamExt, stream};

use super::{PlanRoom, weight};

/// Rows that are weighed together before any is by itself.
const BLOCK: usize = 64;

type Plan = Arc<dyn ExecutionPlan>;
type Keys = Vec<Arc<dyn PhysicalExpr>>;
/// Gives the rows of a batch, or refuses them.
type Look = Arc<dyn Fn(RecordBatch) -> Result<Vec<RecordBatch>> + Send + Sync>;

/// The same plan. `batch_size`: rows that operators make at a time.
pub(super) fn weighed(plan: Plan, room: &Arc<PlanRoom>, batch_size: usize) -> Result<Plan> {
    // An only child is visited right after its parent.
    let mut above: Option<Vec<usize>> = None;
    let node = |plan: Plan| -> Result<Transformed<Plan>> {
        let plan = narrowed(&plan)?.unwrap_or(plan);
        let passed = std::mem::replace(&mut above, passed_on(&plan));
        let looks = match plan.downcast_ref::<UnnestExec>() {
            Some(unnest) => vec![unnested(unnest, Arc::clone(room), batch_size)],
            None => joined(&plan, passed.as_deref(), Arc::clone(room), batch_size).unwrap_or_default(),
        };
        let mut looks = looks.into_iter();
        let plan = plan.map_children(|input| match looks.next() {
            Some(look) => Ok(Transformed::yes(Arc::new(WeighedExec { input, look }) as Plan)),
            None => Ok(Transformed::no(input)),
        })?;
        Ok(Transformed::yes(plan.data))
    };
    let input = plan.transform_down(node)?.data;
    if !input.schema().flattened_fields().iter().any(|field| weight::shares(field.data_type())) {
        return Ok(input);
    }
    // Doors make plain texts of views and dictionaries, a batch at a time.
    let look: Look =
        Arc::new(|batch: RecordBatch| Ok(cut(&batch, &|rows| weight::of_all(batch.columns(), rows))));
    Ok(Arc::new(WeighedExec { input, look }))
}

fn cut(batch: &RecordBatch, weigh: &dyn Fn(Range<usize>) -> usize) -> Vec<RecordBatch> {
    let pieces = weight::pieces(0..batch.num_rows(), weigh);
    pieces.into_iter().map(|rows| batch.slice(rows.start, rows.len())).collect()
}

/// A loop join without the columns that the projection above it drops. Once the engine has moved a part of the
/// condition below it, as `st_point(x, y)`, it gives them all: a district's boundary with each point.
fn narrowed(plan: &Plan) -> Result<Option<Plan>> {
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>()
        && let Some(join) = projection.input().downcast_ref::<NestedLoopJoinExec>()
        && join.contains_projection()
    {
        return Ok(try_embed_projection(projection, join)?.filter(|narrow| narrow.schema() == plan.schema()));
    }
    Ok(None)
}

/// The columns of its one input that an operator gives as they are; `None`: any.
fn passed_on(plan: &Plan) -> Option<Vec<usize>> {
    if plan.is::<AggregateExec>() {
        return Some(Vec::new());
    }
    let given = plan.downcast_ref::<ProjectionExec>()?.expr();
    Some(given.iter().filter_map(|one| one.expr.downcast_ref::<Column>()).map(Column::index).collect())
}

/// For the two sides of a join; `None`: it is none, or copies nothing long. The left side is read whole before the right.
/// Copies that are only looked at are made for a piece of the right side at a time. Those that go on are gathered into
/// whole batches again, and must fit. `passed`: what [`passed_on`] says of the operator above.
fn joined(
    plan: &Plan,
    passed: Option<&[usize]>,
    room: Arc<PlanRoom>,
    batch_size: usize,
) -> Option<Vec<Look>> {
    let left = plan.children().first()?.schema();
    let mut keys = (Keys::new(), Keys::new());
    let cross = plan.is::<CrossJoinExec>();
    let (kind, filter, given) = if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        keys = join.on().iter().cloned().unzip();
        (*join.join_type(), join.filter(), join.projection.as_deref())
    } else if let Some(join) = plan.downcast_ref::<NestedLoopJoinExec>() {
        (*join.join_type(), join.filter(), join.projection().as_deref())
    } else if cross {
        (JoinType::Inner, None, passed)
    } else {
        return None;
    };
    let pairs = matches!(kind, JoinType::Inner | JoinType::Left | JoinType::Right | JoinType::Full);
    let (mut seen, mut kept) = (Vec::new(), Vec::new());
    for (at, field) in left.fields().iter().enumerate() {
        if !weight::varies(field.data_type()) || weight::shares(field.data_type()) {
            continue;
        }
        let goes_on = pairs && given.is_none_or(|given| given.contains(&at));
        let asked = filter.is_some_and(|filter| {
            filter.column_indices().iter().any(|column| column.side == JoinSide::Left && column.index == at)
        });
        // How many pairs a condition lets through is not known beforehand.
        if goes_on && filter.is_none() {
            kept.push(at);
        } else if goes_on || asked || cross {
            seen.push(at);
        }
    }
    if seen.is_empty() && kept.is_empty() {
        return None;
    }
    let batch_size = batch_size.max(1);
    let of = |copied: Vec<usize>, bytes: usize, together: Together| {
        let short_max = bytes / batch_size;
        Arc::new(Pairs { copied, keys: keys.clone(), short_max, together, long: RwLock::default() })
    };
    // A cross join takes one left row at a time; the others take the more, the fewer the right ones are.
    let together: Together = if cross { usize::max } else { usize::saturating_add };
    let (seen, kept) = (of(seen, weight::PIECE_MAX, together), of(kept, room.bytes, usize::max));
    let both = [Arc::clone(&seen), Arc::clone(&kept)];
    let note: Look = Arc::new(move |batch: RecordBatch| {
        both.iter().try_for_each(|pairs| pairs.note(&batch)).map(|()| vec![batch])
    });
    let check: Look = Arc::new(move |batch: RecordBatch| -> Result<Vec<RecordBatch>> {
        for rows in kept.met(&batch)?.unwrap_or_default().chunks(batch_size) {
            room.fits("a join", weight::total(rows.iter().copied()))?;
        }
        let Some(met) = seen.met(&batch)? else { return Ok(vec![batch]) };
        Ok(cut(&batch, &|rows: Range<usize>| weight::total(met[rows].iter().copied())))
    });
    Some(vec![note, check])
}

/// What two left rows with the same keys weigh.
type Together = fn(usize, usize) -> usize;

/// The long rows of a join's left side, and how often the right side asks for them.
struct Pairs {
    copied: Vec<usize>,
    keys: (Keys, Keys),
    /// Bytes of a row of which a whole batch fits.
    short_max: usize,
    together: Together,
    /// Bytes, by the hash of the keys.
    long: RwLock<HashMap<u64, usize>>,
}

impl Pairs {
    fn note(&self, left: &RecordBatch) -> Result<()> {
        let columns: Vec<ArrayRef> = self.copied.iter().map(|at| Arc::clone(left.column(*at))).collect();
        let found: Vec<(usize, usize)> = (0..left.num_rows())
            .step_by(BLOCK)
            .map(|start| start..left.num_rows().min(start + BLOCK))
            .filter(|rows| weight::of_all(&columns, rows.clone()) > self.short_max)
            .flatten()
            .map(|row| (row, weight::of_all(&columns, row..row + 1)))
            .filter(|(_, bytes)| *bytes > self.short_max)
            .collect();
        if !found.is_empty() {
            let hashes = hashes(&self.keys.0, left)?;
            let mut long = self.long.write().unwrap_or_else(PoisonError::into_inner);
            for (row, bytes) in found {
                let known = long.entry(hashes[row]).or_default();
                *known = (self.together)(*known, bytes);
            }
        }
        Ok(())
    }

    /// Bytes that each right row meets; `None`: no left one is long.
    fn met(&self, right: &RecordBatch) -> Result<Option<Vec<usize>>> {
        let long = self.long.read().unwrap_or_else(PoisonError::into_inner);
        if long.is_empty() {
            return Ok(None);
        }
        let hashes = hashes(&self.keys.1, right)?;
        Ok(Some(hashes.iter().map(|hash| long.get(hash).copied().unwrap_or(0)).collect()))
    }
}

/// One for each row; without keys all are the same.
fn hashes(keys: &[Arc<dyn PhysicalExpr>], batch: &RecordBatch) -> Result<Vec<u64>> {
    let keys = keys.iter().map(|key| key.evaluate(batch)?.into_array(batch.num_rows()));
    let keys = keys.collect::<Result<Vec<ArrayRef>>>()?;
    let mut hashes = vec![0_u64; batch.num_rows()];
    create_hashes(&keys, &RandomState::default(), &mut hashes)?;
    Ok(hashes)
}

/// The other columns are copied for each element: for a batch of them at a time, but for all of one row at once.
fn unnested(unnest: &UnnestExec, room: Arc<PlanRoom>, batch_size: usize) -> Look {
    let lists = unnest.list_column_indices().to_vec();
    Arc::new(move |batch: RecordBatch| -> Result<Vec<RecordBatch>> {
        let others = batch.columns().iter().enumerate().filter(|(at, column)| {
            !weight::shares(column.data_type()) && lists.iter().all(|list| list.index_in_input_schema != *at)
        });
        let others: Vec<ArrayRef> = others.map(|(_, column)| Arc::clone(column)).collect();
        let (mut rows, mut bytes) = (0_usize, 0_usize);
        for row in 0..batch.num_rows() {
            let copies = lists.iter().map(|list| elements(&batch, list, row)).max().unwrap_or(0);
            if rows + copies > batch_size {
                (rows, bytes) = (0, 0);
            }
            rows += copies;
            bytes = bytes.saturating_add(copies.saturating_mul(weight::of_all(&others, row..row + 1)));
            room.fits("unnest", bytes)?;
        }
        Ok(vec![batch])
    })
}

fn elements(batch: &RecordBatch, list: &ListUnnest, row: usize) -> usize {
    let top = (batch.column(list.index_in_input_schema), row..row + 1);
    let lowest = (0..list.depth).try_fold(top, |(column, rows), _| weight::elements(column, &rows));
    lowest.map_or(0, |(_, rows)| rows.len())
}

/// Passes on what `look` makes of each batch.
struct WeighedExec {
    input: Plan,
    look: Look,
}

impl fmt::Debug for WeighedExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("WeighedExec").field(&self.input).finish()
    }
}

impl DisplayAs for WeighedExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("WeighedExec")
    }
}

impl ExecutionPlan for WeighedExec {
    fn name(&self) -> &str {
        "WeighedExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        let input = children.into_iter().next().unwrap_or_else(|| Arc::clone(&self.input));
        Ok(Arc::new(WeighedExec { input, look: Arc::clone(&self.look) }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (input, look) = (self.input.execute(partition, context)?, Arc::clone(&self.look));
        let schema = input.schema();
        let batches = input.flat_map(move |batch| {
            let pieces: Vec<Result<RecordBatch>> = match batch.and_then(&*look) {
                Ok(pieces) => pieces.into_iter().map(Ok).collect(),
                Err(e) => vec![Err(e)],
            };
            stream::iter(pieces)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use arrow::array::{DictionaryArray, Int32Array, StringArray};
    use arrow::compute::cast;
    use arrow::datatypes::DataType;
    use datafusion::datasource::memory::MemorySourceConfig;
    use datafusion::physical_plan::collect;

    use super::*;

    #[tokio::test]
    async fn i7_rows_that_share_a_long_value_leave_in_pieces() {
        let long = Arc::new(StringArray::from(vec!["x".repeat(1_000_000)]));
        let keys: ArrayRef = Arc::new(DictionaryArray::new(Int32Array::from(vec![0; 128]), long));
        let views = cast(&keys, &DataType::Utf8View).expect("casts");
        let room = Arc::new(PlanRoom { bytes: 0, held: Mutex::default() });
        for column in [keys, views] {
            let batch = RecordBatch::try_from_iter([("s", column)]).expect("batch");
            let schema = batch.schema();
            let plan = MemorySourceConfig::try_new_exec(&[vec![batch]], schema, None).expect("plan");
            let plan = weighed(plan, &room, 8192).expect("plan");
            let pieces = collect(plan, Arc::default()).await.expect("runs");
            assert_eq!(pieces.iter().map(RecordBatch::num_rows).collect::<Vec<_>>(), [32; 4]);
        }
    }
}
