//! Expressions that can make long values become calls that weigh them. Calls go wherever the engine puts an expression:
//! into scans, groups, sorts, windows and joins. Columns, comparisons and arithmetic stay as they are.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, RecordBatch};
use arrow::compute::concat;
use arrow::datatypes::{DataType, FieldRef, Schema};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::utils::take_function_args;
use datafusion::common::{DFSchema, internal_datafusion_err};
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, ExpressionPlacement, LogicalPlan, Operator, ReturnFieldArgs,
    ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, Column};
use datafusion::scalar::ScalarValue;

use super::{PlanRoom, weight};

/// Bytes of a constant that is copied unweighed.
const SHORT_MAX: usize = 1 << 10;

/// The same plan, with the same names and types.
pub(super) fn weighed(plan: LogicalPlan, room: &Arc<PlanRoom>) -> Result<LogicalPlan> {
    use LogicalPlan::{Aggregate, Filter, Join, Projection, Sort, Window};
    let node = |plan: LogicalPlan| -> Result<Transformed<LogicalPlan>> {
        if !matches!(plan, Projection(_) | Filter(_) | Aggregate(_) | Sort(_) | Window(_) | Join(_)) {
            return Ok(Transformed::no(plan));
        }
        let scales = Scales { input: merge_schema(&plan.inputs()), room: Arc::clone(room) };
        let names = NamePreserver::new(&plan);
        let whole = |expr: Expr| -> Result<Transformed<Expr>> {
            let name = names.save(&expr);
            let expr = scales.constant(expr).data.transform_down(|expr| scales.step(expr))?.data;
            Ok(Transformed::yes(name.restore(expr)))
        };
        plan.map_expressions(|expr| match expr {
            Expr::Column(_) => Ok(Transformed::no(expr)),
            Expr::GroupingSet(_) => expr.map_children(whole),
            _ => whole(expr),
        })
    };
    Ok(plan.transform_up_with_subqueries(node)?.data)
}

/// Rewrites the expressions of one operator.
struct Scales {
    input: DFSchema,
    room: Arc<PlanRoom>,
}

impl Scales {
    fn step(&self, expr: Expr) -> Result<Transformed<Expr>> {
        let weighs = self.weighs(&expr);
        Ok(match expr {
            Expr::ScalarFunction(call) if weighs => self.call(Kind::Function(call.func), call.args),
            Expr::BinaryExpr(both) if both.op == Operator::StringConcat => {
                self.call(Kind::Concat, operands(Expr::BinaryExpr(both)))
            }
            expr if spreads(&expr) => expr.map_children(|child| Ok(self.constant(child)))?,
            expr => Transformed::no(expr),
        })
    }

    /// Whether it is a function that makes long values, or may copy a long argument.
    fn weighs(&self, expr: &Expr) -> bool {
        let Expr::ScalarFunction(call) = expr else { return false };
        // The engine knows these by their type.
        let known = call.args.is_empty() || call.func.name() == "get_field" || call.func.as_async().is_some();
        if known || call.func.inner().downcast_ref::<Weighed>().is_some() {
            return false;
        }
        // Places are not copied, but read anew at each call.
        self.varies(expr)
            || (!call.func.name().starts_with("st_") && call.args.iter().any(|arg| self.is_long(arg)))
    }

    /// An expression in a place where each row gets its value.
    fn constant(&self, expr: Expr) -> Transformed<Expr> {
        if self.is_long(&expr) { self.call(Kind::Constant, vec![expr]) } else { Transformed::no(expr) }
    }

    /// Whether it is one value for all rows, and may be long.
    fn is_long(&self, expr: &Expr) -> bool {
        match expr {
            Expr::Literal(value, _) => value.size() > SHORT_MAX && bytes(value) > SHORT_MAX,
            Expr::ScalarSubquery(_) | Expr::ScalarFunction(_) | Expr::Cast(_) | Expr::TryCast(_) => {
                !expr.any_column_refs() && self.varies(expr)
            }
            _ => false,
        }
    }

    fn varies(&self, expr: &Expr) -> bool {
        expr.get_type(&self.input).is_ok_and(|kind| weight::varies(&kind))
    }

    fn call(&self, kind: Kind, args: Vec<Expr>) -> Transformed<Expr> {
        let volatility = match &kind {
            // Else a scan folds it into the bare constant again.
            Kind::Constant => Volatility::Volatile,
            Kind::Concat => Volatility::Immutable,
            Kind::Function(inner) => inner.signature().volatility,
        };
        // The arguments have their types by now.
        let signature = Signature::any(args.len(), volatility);
        Transformed::yes(
            ScalarUDF::new_from_impl(Weighed { kind, signature, room: Arc::clone(&self.room) }).call(args),
        )
    }
}

/// Of `a || b || c`. A chain may have thousands: calls within each other would be that deep.
fn operands(mut chain: Expr) -> Vec<Expr> {
    let mut behind = Vec::new();
    loop {
        match chain {
            Expr::BinaryExpr(both) if both.op == Operator::StringConcat => {
                behind.push(*both.right);
                chain = *both.left;
            }
            first => return std::iter::once(first).chain(behind.into_iter().rev()).collect(),
        }
    }
}

/// Whether the engine may copy a constant operand into each row, unless a call has looked at it.
fn spreads(expr: &Expr) -> bool {
    use Operator::{RegexIMatch, RegexMatch, RegexNotIMatch, RegexNotMatch};
    match expr {
        Expr::BinaryExpr(both) => {
            matches!(both.op, RegexMatch | RegexIMatch | RegexNotMatch | RegexNotIMatch)
                && !both.left.any_column_refs()
        }
        Expr::Alias(_) | Expr::Case(_) | Expr::AggregateFunction(_) | Expr::WindowFunction(_) => true,
        _ => false,
    }
}

fn bytes(value: &ScalarValue) -> usize {
    match value.try_as_str() {
        Some(text) => text.map_or(0, str::len),
        None => value.to_array().map_or(0, |one| weight::of(&one, 0..one.len())),
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
enum Kind {
    /// Its one argument, in each row.
    Constant,
    /// A chain of `||`.
    Concat,
    Function(Arc<ScalarUDF>),
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Weighed {
    kind: Kind,
    signature: Signature,
    room: Arc<PlanRoom>,
}

impl Weighed {
    /// A value in each of so many rows.
    fn spread(&self, value: ColumnarValue, rows: usize) -> Result<Arc<dyn Array>> {
        if let ColumnarValue::Scalar(value) = &value {
            self.room.admit(self.name(), bytes(value).saturating_mul(rows))?;
        }
        self.room.hold(self.name(), value.into_array(rows)?)
    }

    /// Runs on some rows at a time, if all are heavy: a function may copy each argument, and still answer shortly.
    fn in_pieces(
        &self,
        call: ScalarFunctionArgs,
        run: &dyn Fn(ScalarFunctionArgs) -> Result<ColumnarValue>,
    ) -> Result<ColumnarValue> {
        let (mut columns, mut constants) = (Vec::new(), 0_usize);
        for arg in &call.args {
            match arg {
                ColumnarValue::Array(column) => columns.push(Arc::clone(column)),
                ColumnarValue::Scalar(value) => constants = constants.saturating_add(bytes(value)),
            }
        }
        let weigh = |rows: Range<usize>| {
            constants.saturating_mul(rows.len()).saturating_add(weight::of_all(&columns, rows))
        };
        let count = columns.iter().map(|column| column.len()).fold(call.number_rows, usize::min);
        // One heavy column is there already. In pieces it would be copied once more, and some functions make room for
        // the whole buffer of each slice.
        let there =
            |column: &Arc<dyn Array>| column.get_buffer_memory_size().min(weight::of(column, 0..count));
        let beyond = weigh(0..count).saturating_sub(weight::PIECE_MAX);
        let whole = beyond == 0 || columns.iter().any(|column| there(column) >= beyond);
        let pieces: Vec<Range<usize>> =
            if whole { std::iter::once(0..count).collect() } else { weight::pieces(0..count, &weigh) };
        for rows in pieces.iter().filter(|rows| rows.len() == 1) {
            self.room.fits(self.name(), weigh(rows.clone()))?;
        }
        let mut made = Vec::new();
        if pieces.len() == 1 {
            return Ok(match run(call)? {
                ColumnarValue::Array(column) => ColumnarValue::Array(self.room.hold(self.name(), column)?),
                constant => constant,
            });
        }
        for rows in pieces {
            let mut piece = ScalarFunctionArgs { number_rows: rows.len(), ..call.clone() };
            for arg in &mut piece.args {
                if let ColumnarValue::Array(column) = arg {
                    *column = column.slice(rows.start, rows.len());
                }
            }
            match run(piece)? {
                // Of constants a function answers once for all rows, in either form.
                once @ ColumnarValue::Scalar(_) if columns.is_empty() => return Ok(once),
                ColumnarValue::Array(once) if once.len() != rows.len() => {
                    return Ok(ColumnarValue::Array(once));
                }
                value => made.push(self.spread(value, rows.len())?),
            }
        }
        let all = concat(&made.iter().map(|piece| piece.as_ref()).collect::<Vec<&dyn Array>>())?;
        drop(made);
        self.room.hold(self.name(), all).map(ColumnarValue::Array)
    }
}

/// The engine's own `||` of two columns.
fn concat_operator() -> BinaryExpr {
    BinaryExpr::new(Arc::new(Column::new("a", 0)), Operator::StringConcat, Arc::new(Column::new("b", 1)))
}

fn concatenated(call: ScalarFunctionArgs) -> Result<ColumnarValue> {
    let rows = call.number_rows;
    chained(call.args, |a, b| {
        let both = [("a", a.into_array(rows)?), ("b", b.into_array(rows)?)];
        concat_operator().evaluate(&RecordBatch::try_from_iter(both)?)
    })
}

/// From left to right.
fn chained<T>(operands: Vec<T>, step: impl FnMut(T, T) -> Result<T>) -> Result<T> {
    let mut operands = operands.into_iter();
    let first = operands.next().ok_or_else(|| internal_datafusion_err!("|| without operands"))?;
    operands.try_fold(first, step)
}

impl ScalarUDFImpl for Weighed {
    fn name(&self) -> &str {
        match &self.kind {
            Kind::Constant => "constant",
            Kind::Concat => "||",
            Kind::Function(inner) => inner.name(),
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Err(internal_datafusion_err!("{} tells its type by fields", self.name()))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        match &self.kind {
            Kind::Constant => {
                let [field] = take_function_args(self.name(), args.arg_fields)?;
                Ok(Arc::clone(field))
            }
            Kind::Concat => chained(args.arg_fields.to_vec(), |a, b| {
                concat_operator().return_field(&Schema::new(vec![a, b]))
            }),
            Kind::Function(inner) => inner.return_field_from_args(args),
        }
    }

    fn placement(&self, args: &[ExpressionPlacement]) -> ExpressionPlacement {
        match &self.kind {
            Kind::Function(inner) => inner.placement(args),
            Kind::Constant | Kind::Concat => ExpressionPlacement::KeepInPlace,
        }
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        match &self.kind {
            Kind::Constant => {
                let [value] = take_function_args(self.name(), call.args)?;
                if matches!(&value, ColumnarValue::Scalar(value) if bytes(value) > SHORT_MAX) {
                    return self.spread(value, call.number_rows).map(ColumnarValue::Array);
                }
                Ok(value)
            }
            Kind::Concat => self.in_pieces(call, &concatenated),
            Kind::Function(inner) => self.in_pieces(call, &|piece| inner.invoke_with_args(piece)),
        }
    }
}
