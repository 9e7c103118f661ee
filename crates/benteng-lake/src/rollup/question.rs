//! What a query asks of the rows of one table, as far as buckets could say it too.

use std::collections::HashMap;

use arrow::datatypes::{DataType, Schema};
use datafusion::catalog::TableProvider;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, TableReference};
use datafusion::datasource::source_as_provider;
use datafusion::error::Result;
use datafusion::functions_aggregate::expr_fn::sum;
use datafusion::logical_expr::expr::{AggregateFunction, Cast};
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{
    Aggregate, BinaryExpr, Expr, LogicalPlan, Operator, TableScan, cast, lit, when,
};
use datafusion::scalar::ScalarValue;

use super::known::{ALWAYS, Rollup, Span};
use super::{ROWS, SKETCH, TIME, buckets, part_of};
use crate::functions::{extremes, sketches};
use crate::tables::IcebergTable;

/// Everything here is over the columns of the table.
pub(super) struct Question {
    pub(super) name: TableReference,
    pub(super) table: IcebergTable,
    pub(super) groups: Vec<Expr>,
    pub(super) asked: Vec<Asked>,
    pub(super) filters: Vec<Expr>,
}

impl Question {
    /// `None`: it asks something else, or the table has no roll-up.
    pub(super) fn of(aggregate: &Aggregate) -> Result<Option<Question>> {
        let Some((above, scan)) = down(&aggregate.input) else { return Ok(None) };
        let provider = source_as_provider(&scan.source)?;
        let table = provider.downcast_ref::<IcebergTable>().filter(|table| !table.rollups().is_empty());
        let Some(table) = table else { return Ok(None) };
        let mut groups: Vec<Expr> =
            aggregate.group_expr.iter().map(|group| group.clone().unalias()).collect();
        let mut asked = aggregate.aggr_expr.clone();
        let mut filters = Vec::new();
        for node in above {
            let below: HashMap<Column, Expr> = match node {
                LogicalPlan::Filter(filter) => {
                    filters.push(filter.predicate.clone());
                    continue;
                }
                LogicalPlan::Projection(made) => {
                    let made_of = made.expr.iter().map(|made| made.clone().unalias());
                    made.schema.columns().into_iter().zip(made_of).collect()
                }
                other => {
                    let below = other.inputs().into_iter().flat_map(|input| input.schema().columns());
                    other.schema().columns().into_iter().zip(below.map(Expr::Column)).collect()
                }
            };
            for expr in groups.iter_mut().chain(&mut asked).chain(&mut filters) {
                *expr = replaced(std::mem::take(expr), &below)?;
            }
        }
        filters.extend(scan.filters.iter().cloned());
        let mut all: Vec<Expr> = Vec::new();
        for filter in filters.into_iter().flat_map(split_conjunction_owned) {
            if !all.contains(&filter) {
                all.push(filter);
            }
        }
        if groups.iter().any(|group| matches!(group, Expr::GroupingSet(_))) {
            return Ok(None);
        }
        let answers = aggregate.schema.fields().iter().skip(groups.len());
        let asked: Option<Vec<Asked>> =
            asked.iter().zip(answers).map(|(asked, answer)| Asked::read(asked, answer.data_type())).collect();
        let (name, table) = (scan.table_name.clone(), table.clone());
        Ok(asked.map(|asked| Question { name, table, groups, asked, filters: all }))
    }
}

impl Question {
    /// Whether each bucket is a group of its own: groups differ by all that tells buckets apart. Sketches are made of many.
    pub(super) fn is_of_buckets(&self, rollup: &Rollup) -> bool {
        let by = |tag: &String| {
            self.groups.iter().any(|group| matches!(group, Expr::Column(column) if column.name == *tag))
        };
        rollup.columns.tags.iter().all(by)
            && self.groups.iter().any(|group| buckets::is_bucket(group, rollup.period))
            && !self.asked.iter().any(|asked| matches!(asked.kind, Kind::Percentile(_)))
    }
}

/// What stands between a plan and the one table that it reads, from above.
fn down(mut plan: &LogicalPlan) -> Option<(Vec<&LogicalPlan>, &TableScan)> {
    let mut above = Vec::new();
    loop {
        let below = match plan {
            LogicalPlan::TableScan(scan) => return scan.fetch.is_none().then_some((above, scan)),
            LogicalPlan::Filter(filter) => &filter.input,
            LogicalPlan::Projection(made) => &made.input,
            LogicalPlan::SubqueryAlias(alias) => &alias.input,
            _ => return None,
        };
        above.push(plan);
        plan = below;
    }
}

fn replaced(expr: Expr, by: &HashMap<Column, Expr>) -> Result<Expr> {
    let made = expr.transform_up(|part| match &part {
        Expr::Column(column) => match by.get(column) {
            Some(below) => Ok(Transformed::yes(below.clone())),
            None => Ok(Transformed::no(part)),
        },
        _ => Ok(Transformed::no(part)),
    });
    Ok(made?.data)
}

/// The time that a condition leaves, if it is one of the time alone.
pub(super) fn span(filter: &Expr) -> Option<Span> {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = filter else { return None };
    let (Expr::Column(column), Expr::Literal(ScalarValue::TimestampMicrosecond(Some(at), _), _)) =
        (&**left, &**right)
    else {
        return None;
    };
    let after = at.saturating_add(1);
    match op {
        _ if column.name != TIME => None,
        Operator::GtEq => Some((*at, ALWAYS.1)),
        Operator::Gt => Some((after, ALWAYS.1)),
        Operator::Lt => Some((ALWAYS.0, *at)),
        Operator::LtEq => Some((ALWAYS.0, after)),
        Operator::Eq => Some((*at, after)),
        _ => None,
    }
}

/// A function over all rows of a group.
pub(super) struct Asked {
    kind: Kind,
    of: Expr,
    answer: DataType,
}

enum Kind {
    Count,
    Sum,
    Min,
    Max,
    /// A sum and a count.
    Avg,
    /// An estimate of the percentile that stands here.
    Percentile(Expr),
}

impl Asked {
    fn read(asked: &Expr, answer: &DataType) -> Option<Asked> {
        let Expr::AggregateFunction(AggregateFunction { func, mut params }) = asked.clone().unalias() else {
            return None;
        };
        let kind = match func.name() {
            "count" => Kind::Count,
            "sum" => Kind::Sum,
            "min" => Kind::Min,
            "max" => Kind::Max,
            "avg" if *answer == DataType::Float64 => Kind::Avg,
            "approx_median" => Kind::Percentile(lit(0.5)),
            // The column comes first, and again as what the rows are ordered by.
            "approx_percentile_cont"
                if matches!(params.args[..], [_, Expr::Literal(..)])
                    && params.order_by.iter().all(|by| by.asc) =>
            {
                params.order_by.clear();
                Kind::Percentile(params.args.pop()?)
            }
            _ => return None,
        };
        let plain = !params.distinct && params.filter.is_none() && params.order_by.is_empty();
        let [of] = <[Expr; 1]>::try_from(params.args).ok().filter(|_| plain)?;
        Some(Asked { kind, of, answer: answer.clone() })
    }

    /// What one row brings to it.
    pub(super) fn of_row(&self) -> Result<Vec<Expr>> {
        let of = || self.of.clone();
        let one = || when(of().is_not_null(), lit(1_i64)).otherwise(lit(0_i64));
        Ok(match &self.kind {
            Kind::Count => vec![one()?],
            Kind::Sum => vec![cast(of(), self.answer.clone())],
            Kind::Min | Kind::Max => vec![of()],
            Kind::Avg => vec![cast(of(), DataType::Float64), one()?],
            Kind::Percentile(_) => vec![sketches::of_one(of())],
        })
    }

    /// What one bucket brings to it; `None`: a bucket does not know.
    pub(super) fn of_bucket(&self, rollup: &Rollup, name: &TableReference) -> Result<Option<Vec<Expr>>> {
        let own = |column: &str| Expr::Column(Column::new(Some(name.clone()), column));
        let columns = rollup.table.schema();
        if let Some(field) = field(&self.of, &columns).filter(|field| rollup.columns.fields.contains(field)) {
            let part = |part: &str| own(&part_of(field, part));
            return Ok(Some(match &self.kind {
                Kind::Count => vec![part("count")],
                Kind::Sum => vec![part("sum")],
                Kind::Min => vec![part("min")],
                Kind::Max => vec![part("max")],
                Kind::Avg => vec![part("sum"), part("count")],
                Kind::Percentile(_) if !rollup.columns.sketched.contains(field) => return Ok(None),
                Kind::Percentile(_) => vec![part(SKETCH)],
            }));
        }
        let Some(of) = buckets::asked(&self.of, rollup, name)? else { return Ok(None) };
        Ok(match &self.kind {
            Kind::Count => Some(vec![when(of.is_not_null(), own(ROWS)).otherwise(lit(0_i64))?]),
            Kind::Min | Kind::Max => Some(vec![of]),
            Kind::Sum | Kind::Avg | Kind::Percentile(_) => None,
        })
    }

    /// How parts are put together.
    pub(super) fn together(&self) -> Vec<fn(Expr) -> Expr> {
        match &self.kind {
            Kind::Count | Kind::Sum => vec![sum],
            Kind::Min => vec![|part| extremes::min().call(vec![part])],
            Kind::Max => vec![|part| extremes::max().call(vec![part])],
            Kind::Avg => vec![sum, sum],
            Kind::Percentile(_) => vec![|part| sketches::sketch().call(vec![part])],
        }
    }

    /// The answer from the parts together, taken from `parts`.
    pub(super) fn answer(&self, parts: &mut impl Iterator<Item = Expr>) -> Result<Expr> {
        let mut next = || parts.next().unwrap_or_default();
        let first = next();
        Ok(match &self.kind {
            Kind::Count => when(first.clone().is_null(), lit(0_i64)).otherwise(first)?,
            Kind::Sum | Kind::Min | Kind::Max => first,
            Kind::Avg => first / cast(next(), DataType::Float64),
            Kind::Percentile(at) => sketches::percentile_of(first, at.clone()),
        })
    }
}

/// The column that an expression is, but for a wider type of number. `columns`: those of the roll-up.
fn field<'a>(of: &'a Expr, columns: &Schema) -> Option<&'a String> {
    match of {
        Expr::Column(column) => Some(&column.name),
        Expr::Cast(Cast { expr, field: to }) => {
            let name = field(expr, columns)?;
            let own = columns.field_with_name(&part_of(name, "min")).ok()?;
            // What lies behind the point is gone before whole numbers are summed.
            let is_wider = match to.data_type() {
                DataType::Int64 => own.data_type().is_integer(),
                DataType::Float64 => true,
                _ => false,
            };
            is_wider.then_some(name)
        }
        _ => None,
    }
}
