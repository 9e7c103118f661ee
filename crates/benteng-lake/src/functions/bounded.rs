//! The engine's functions that take as much memory or stack as an argument says. No pool counts that, and an allocation
//! that fails ends the node: they are refused beforehand (I7).
//!
//! Not here: what is large by many steps or rows, each within the bound (`copies`).

pub(crate) mod arrays; // `bigint[n]`
mod growth; // how much a call would make

use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::{DataType, FieldRef, Schema};
use benteng_sheets::width::{WIDTH_MAX, width};
use datafusion::error::Result;
use datafusion::execution::context::SessionContext;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs,
    ScalarUDF, ScalarUDFImpl, Signature,
};
use datafusion::scalar::ScalarValue;

use crate::Error;

/// Bytes that one call may make for one batch of rows.
pub(crate) const MADE_MAX: usize = 256 << 20;
/// Opening brackets in the name of a type. All count: a closing one may stand in quotes.
const BRACKETS_MAX: usize = 64;
const CENTROIDS_MAX: u64 = 100_000;

const SCALARS: [(&str, Rule); 14] = [
    ("repeat", Rule::Repeat),
    ("lpad", Rule::Pad),
    ("rpad", Rule::Pad),
    ("replace", Rule::Replace),
    ("regexp_replace", Rule::Pattern),
    ("array_repeat", Rule::Copies),
    ("array_resize", Rule::Resize),
    ("array_replace_all", Rule::Elements),
    ("array_replace_n", Rule::Elements),
    ("array_to_string", Rule::Join),
    ("range", Rule::Series),
    ("generate_series", Rule::Series),
    ("arrow_cast", Rule::Type),
    ("arrow_try_cast", Rule::Type),
];
/// With the place of the argument that counts centroids.
const DIGESTS: [(&str, usize); 2] =
    [("approx_percentile_cont", 2), ("approx_percentile_cont_with_weight", 3)];

/// Puts each of them behind its bound, under all its names.
pub(crate) fn register(context: &SessionContext) {
    let state = context.state();
    for (name, rule) in SCALARS {
        let inner = Arc::clone(state.scalar_functions().get(name).expect("the engine has it"));
        context.register_udf(ScalarUDF::new_from_impl(Bounded { inner, rule }));
    }
    for (name, centroids) in DIGESTS {
        let inner = Arc::clone(state.aggregate_functions().get(name).expect("the engine has it"));
        context.register_udaf(AggregateUDF::new_from_impl(Digest { inner, centroids }));
    }
}

/// How the arguments tell the size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Rule {
    Repeat,
    Pad,
    Replace,
    Pattern,
    Copies,
    Resize,
    Elements,
    Join,
    Series,
    Type,
}

fn refuse<T>(what: String) -> Result<T> {
    Err(Error::TooLarge { what }.into())
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Bounded {
    inner: Arc<ScalarUDF>,
    rule: Rule,
}

impl Bounded {
    /// Looks at the name of a type before Arrow's parser does, which recurses.
    fn check_type(&self, name: &ScalarValue) -> Result<()> {
        let (Rule::Type, Some(Some(name))) = (self.rule, name.try_as_str()) else { return Ok(()) };
        if name.matches('(').count() > BRACKETS_MAX {
            return refuse(format!("the name of a type has more than {BRACKETS_MAX} pairs of brackets"));
        }
        if name.parse::<DataType>().is_ok_and(|kind| width(&kind) > WIDTH_MAX) {
            return refuse(format!("each value of the type takes more than {WIDTH_MAX} bytes"));
        }
        Ok(())
    }
}

impl ScalarUDFImpl for Bounded {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn aliases(&self) -> &[String] {
        self.inner.aliases()
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn return_type(&self, of: &[DataType]) -> Result<DataType> {
        self.inner.return_type(of)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        if let [_, Some(name)] = args.scalar_arguments {
            self.check_type(name)?;
        }
        self.inner.return_field_from_args(args)
    }

    fn simplify(&self, args: Vec<Expr>, context: &SimplifyContext) -> Result<ExprSimplifyResult> {
        // It may have become a constant since.
        if let [_, Expr::Literal(name, _)] = &args[..] {
            self.check_type(name)?;
        }
        self.inner.simplify(args, context)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        if growth::of(self.rule, &args.args)? > MADE_MAX {
            return refuse(format!("{} could make more than {} MiB at once", self.name(), MADE_MAX >> 20));
        }
        self.inner.invoke_with_args(args)
    }
}

/// A t-digest makes room for all its centroids, however few the numbers are.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Digest {
    inner: Arc<AggregateUDF>,
    centroids: usize,
}

impl AggregateUDFImpl for Digest {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn return_type(&self, of: &[DataType]) -> Result<DataType> {
        self.inner.return_type(of)
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        self.inner.state_fields(args)
    }

    fn supports_within_group_clause(&self) -> bool {
        self.inner.supports_within_group_clause()
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        if let Some(count) = args.exprs.get(self.centroids)
            && let Ok(ColumnarValue::Scalar(count)) =
                count.evaluate(&RecordBatch::new_empty(Arc::new(Schema::empty())))
            && let Ok(ScalarValue::UInt64(Some(count))) = count.cast_to(&DataType::UInt64)
            && count > CENTROIDS_MAX
        {
            return refuse(format!("{} has more than {CENTROIDS_MAX} centroids", self.name()));
        }
        self.inner.accumulator(args)
    }
}
