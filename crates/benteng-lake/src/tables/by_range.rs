//! Groups that no two files share: rows of a month that lie in files of a day each, grouped by the hour. What a file has of
//! a group is all of it, so the groups of one are made and done with before the next is read. The hash table is that of a
//! day, and nothing is brought together behind it.

use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::{
    FileGroup, FileScanConfig, FileScanConfigBuilder, ParquetSource,
};
use datafusion::datasource::source::DataSourceExec;
use datafusion::error::Result;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{Partitioning, PhysicalExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{
    ChildrenPropertiesMode, ExecutionPlan, ExecutionPlanProperties, ReplaceChildrenOptions,
};

use super::hot::HotRowsExec;
use super::provider::summed;
use super::ranges::{column_of, ranges};
use crate::in_turn::InTurnExec;
use crate::runs::RunsExec;

type Plan = Arc<dyn ExecutionPlan>;
type Expr = Arc<dyn PhysicalExpr>;

/// Rows that are worth a hash table of their own.
const ROWS: usize = 100_000;

/// Has such groups made so.
#[derive(Debug)]
pub(crate) struct ByRange;

impl PhysicalOptimizerRule for ByRange {
    fn optimize(&self, plan: Plan, config: &ConfigOptions) -> Result<Plan> {
        let threads = config.execution.target_partitions;
        let made = plan.transform_up(|plan| {
            Ok(file_by_file(&plan, threads)?.map_or_else(|| Transformed::no(plan), Transformed::yes))
        })?;
        Ok(made.data)
    }

    fn name(&self) -> &'static str {
        "groups_by_range"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// The same groups; `None`: two files may have rows of one.
fn file_by_file(plan: &Plan, threads: usize) -> Result<Option<Plan>> {
    let Some(last) = plan.downcast_ref::<AggregateExec>() else { return Ok(None) };
    let Some(first) = last.input().downcast_ref::<AggregateExec>() else { return Ok(None) };
    let ordered = first.required_input_ordering().iter().any(Option::is_some);
    if *first.mode() != AggregateMode::Partial || !first.group_expr().is_single() || ordered {
        return Ok(None);
    }
    for group in first.group_expr().input_exprs() {
        let Some(Split { apart, rest }) = split(first.input(), &group, threads)? else { continue };
        let apart = InTurnExec::new(
            Arc::new(in_one_go(first, last, apart)?),
            Partitioning::UnknownPartitioning(threads),
        );
        let Some(rest) = rest else { return Ok(Some(Arc::new(apart))) };
        let rest = with_inputs(plan, vec![with_inputs(last.input(), vec![rest])?])?;
        return Ok(Some(UnionExec::try_new(vec![Arc::new(apart), rest])?));
    }
    Ok(None)
}

/// Both halves of an aggregation, over partitions that share no group.
fn in_one_go(first: &AggregateExec, last: &AggregateExec, input: Plan) -> Result<AggregateExec> {
    let (mode, like, input): (_, _, Plan) = match RunsExec::instead_of(first, &input) {
        Some(runs) => (AggregateMode::FinalPartitioned, last, Arc::new(runs)),
        None => (AggregateMode::SinglePartitioned, first, input),
    };
    let count = input.output_partitioning().partition_count();
    let apart = InTurnExec::new(input, Partitioning::Hash(like.group_expr().input_exprs(), count));
    AggregateExec::try_new(
        mode,
        like.group_expr().clone(),
        like.aggr_expr().to_vec(),
        like.filter_expr().to_vec(),
        Arc::new(apart),
        like.input_schema(),
    )
}

/// The same rows.
struct Split {
    /// No two partitions of it share a group, nor has the rest any of its groups.
    apart: Plan,
    /// Rows that stand in no file yet, and files that may share a group with them.
    rest: Option<Plan>,
}

/// Divides the rows of a table by the values of `group`; `None`: nothing would be gained.
fn split(input: &Plan, group: &Expr, threads: usize) -> Result<Option<Split>> {
    let (mut files, mut hot) = (None, None);
    for (source, group) in sources(input, Arc::clone(group))? {
        let Some(column) = column_of(&group) else { return Ok(None) };
        let scan = source.downcast_ref::<DataSourceExec>();
        let scan = scan.and_then(|scan| scan.downcast_to_file_source::<ParquetSource>());
        match (scan, source.downcast_ref::<HotRowsExec>()) {
            (Some((scan, _)), _) if files.is_none() && scan.limit.is_none() => {
                files = Some((scan, group, column));
            }
            (_, Some(rows)) if hot.is_none() => hot = Some((rows, group, column)),
            _ => return Ok(None),
        }
    }
    let Some((scan, group, column)) = files else { return Ok(None) };
    let Some((at, field)) = scan.file_schema().column_with_name(column.name()) else { return Ok(None) };
    let files: Vec<_> = scan.file_groups.iter().flat_map(FileGroup::iter).collect();
    let known = files.iter().map(|file| file.statistics.as_ref()?.column_statistics.get(at));
    let Some(known) = known.collect::<Option<Vec<_>>>().filter(|files| files.len() > 1) else {
        return Ok(None);
    };
    let Some(spans) = ranges(&group, field, &known)? else { return Ok(None) };
    let recent = match &hot {
        None => None,
        Some((rows, group, column)) => {
            let Some(known) = rows.known(column.name())? else { return Ok(None) };
            let Some(spans) = ranges(group, field, &[&known])? else { return Ok(None) };
            spans.first().copied()
        }
    };

    let (rest, apart): (Vec<Part>, Vec<Part>) = parts(files.into_iter().zip(spans))
        .into_iter()
        .partition(|part| recent.is_some_and(|(from, to)| part.from <= to && from <= part.to));
    let rest_rows = rest.iter().fold(0_usize, |all, part| all.saturating_add(part.rows));
    let apart = gathered(apart);
    let (rows, most) = apart
        .iter()
        .fold((0_usize, 0), |(all, most), part| (all.saturating_add(part.rows), most.max(part.rows)));
    if apart.len() < threads.max(2)
        || most.saturating_mul(threads) > rows.saturating_add(rows / 2)
        || rest_rows > rows
    {
        return Ok(None);
    }
    let apart = apart.into_iter().map(|part| FileGroup::new(part.files)).collect();
    let apart = reading(scan, apart, true)?;
    let rest_files: Vec<_> = rest.into_iter().flat_map(|part| part.files).collect();
    let rest_files = match rest_files.is_empty() {
        true => None,
        false => Some(reading(scan, FileGroup::new(rest_files).split_files(threads), false)?),
    };
    let is_hot = |source: &Plan| source.is::<HotRowsExec>();
    let only_apart = |source: &Plan| (!is_hot(source)).then(|| Arc::clone(&apart));
    let only_rest = |source: &Plan| match is_hot(source) {
        true => Some(Arc::clone(source)),
        false => rest_files.clone(),
    };
    let Some(apart) = from_sources(input, &only_apart)? else { return Ok(None) };
    Ok(Some(Split { apart, rest: from_sources(input, &only_rest)? }))
}

/// Files that may share a group with each other, and with no others.
struct Part {
    files: Vec<PartitionedFile>,
    rows: usize,
    from: i64,
    to: i64,
}

impl Part {
    fn take(&mut self, other: Part) {
        self.files.extend(other.files);
        self.rows = self.rows.saturating_add(other.rows);
        self.to = self.to.max(other.to);
    }
}

/// In the order of their groups. `files`: each with the span of its groups.
fn parts<'a>(files: impl Iterator<Item = (&'a PartitionedFile, (i64, i64))>) -> Vec<Part> {
    let mut alone: Vec<_> = files
        .map(|(file, (from, to))| {
            let rows = file.statistics.as_ref().and_then(|known| known.num_rows.get_value().copied());
            Part { files: vec![file.clone()], rows: rows.unwrap_or_default(), from, to }
        })
        .collect();
    alone.sort_by_key(|part| part.from);
    let mut out: Vec<Part> = Vec::new();
    for part in alone {
        match out.last_mut() {
            Some(last) if part.from <= last.to => last.take(part),
            _ => out.push(part),
        }
    }
    out
}

/// Fewer, of at least [`ROWS`] rows each.
fn gathered(parts: Vec<Part>) -> Vec<Part> {
    let mut out: Vec<Part> = Vec::new();
    for part in parts {
        match out.last_mut() {
            Some(last) if last.rows < ROWS => last.take(part),
            _ => out.push(part),
        }
    }
    out
}

/// Reads some files of a scan. `apart`: groups of files stay as they are.
fn reading(scan: &FileScanConfig, groups: Vec<FileGroup>, apart: bool) -> Result<Plan> {
    let (groups, known) = summed(groups, scan.file_source.table_schema().table_schema())?;
    // Said of them, or the engine would split them anew.
    let partitioning = apart.then(|| Partitioning::UnknownPartitioning(groups.len()));
    let scan = FileScanConfigBuilder::from(scan.clone())
        .with_file_groups(groups)
        .with_statistics(known)
        .with_output_partitioning(partitioning)
        .build();
    Ok(DataSourceExec::from_data_source(scan))
}

/// Whether a plan passes rows on, with other columns or fewer of them.
fn passes(plan: &Plan) -> bool {
    let filter = plan.downcast_ref::<FilterExec>();
    plan.is::<ProjectionExec>()
        || plan.is::<UnionExec>()
        || filter.is_some_and(|filter| filter.projection().is_none() && filter.fetch().is_none())
}

type Source<'a> = (&'a Plan, Expr);

/// Where rows come from, each with `group` as made of its columns.
fn sources(plan: &Plan, group: Expr) -> Result<Vec<Source<'_>>> {
    if !passes(plan) {
        return Ok(vec![(plan, group)]);
    }
    let group = match plan.downcast_ref::<ProjectionExec>() {
        None => group,
        Some(made) => {
            let below = |expr: Expr| match expr
                .downcast_ref::<Column>()
                .and_then(|column| made.expr().get(column.index()))
            {
                Some(below) => Transformed::yes(Arc::clone(&below.expr)),
                None => Transformed::no(expr),
            };
            group.transform_up(|expr| Ok(below(expr)))?.data
        }
    };
    let mut out = Vec::new();
    for input in plan.children() {
        out.extend(sources(input, Arc::clone(&group))?);
    }
    Ok(out)
}

/// The same plan over other sources; `None`: over none.
fn from_sources(plan: &Plan, by: &dyn Fn(&Plan) -> Option<Plan>) -> Result<Option<Plan>> {
    if !passes(plan) {
        return Ok(by(plan));
    }
    let mut inputs = Vec::new();
    for input in plan.children() {
        inputs.extend(from_sources(input, by)?);
    }
    Ok(match inputs.is_empty() {
        true => None,
        false if plan.is::<UnionExec>() => Some(UnionExec::try_new(inputs)?),
        false => Some(with_inputs(plan, inputs)?),
    })
}

/// The same node of a plan over other inputs.
pub(super) fn with_inputs(plan: &Plan, inputs: Vec<Plan>) -> Result<Plan> {
    Arc::clone(plan).replace_children(inputs, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute))
}
