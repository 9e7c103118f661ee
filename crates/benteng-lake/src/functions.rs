//! Functions of our own, the same for every door: moments (`clock`), numbers and dates as Indonesians write them (`indonesian`), places on
//! the map (`places`), and percentiles of what roll-ups keep (`sketches`).

pub(crate) mod bounded; // the engine's own, where an argument sets the size
mod clock; // date_trunc
pub(crate) mod extremes; // min, max
mod indonesian; // angka, tanggal, rupiah
mod places; // ST_…
pub(crate) mod sketches; // sketch, sketch_percentile

pub(crate) use clock::{date_trunc, is_steady};

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{DataType, Float64Type};
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use datafusion::scalar::ScalarValue;

/// All of them.
pub(crate) fn all() -> impl Iterator<Item = ScalarUDF> {
    let ours = indonesian::all().into_iter().chain(places::all()).chain(sketches::all());
    ours.map(ScalarUDF::new_from_impl).chain([date_trunc()])
}

/// Answers all rows at once; takes how many there are.
type Run = dyn Fn(&[Argument], usize) -> Result<ArrayRef> + Send + Sync;

/// A function: its name, what its arguments are read as, what it gives, and how.
struct Function {
    name: &'static str,
    takes: Vec<DataType>,
    gives: DataType,
    run: Box<Run>,
    signature: Signature,
}

impl Function {
    fn new<const N: usize>(
        name: &'static str,
        takes: [DataType; N],
        gives: DataType,
        run: impl Fn(&[Argument], usize) -> Result<ArrayRef> + Send + Sync + 'static,
    ) -> Function {
        let signature = Signature::any(N, Volatility::Immutable);
        Function { name, takes: takes.into(), gives, run: Box::new(run), signature }
    }
}

/// An argument: one value for all rows, or one for each.
struct Argument {
    values: ArrayRef,
    constant: bool,
}

impl Argument {
    /// Where the value of a row stands; `None`: it is null.
    fn place(&self, row: usize) -> Option<usize> {
        let at = if self.constant { 0 } else { row };
        self.values.is_valid(at).then_some(at)
    }

    fn text(&self, row: usize) -> Option<&str> {
        self.place(row).map(|at| self.values.as_string::<i32>().value(at))
    }

    fn number(&self, row: usize) -> Option<f64> {
        self.place(row).map(|at| self.values.as_primitive::<Float64Type>().value(at))
    }

    fn bytes(&self, row: usize) -> Option<&[u8]> {
        self.place(row).map(|at| self.values.as_binary::<i32>().value(at))
    }
}

impl ScalarUDFImpl for Function {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.gives.clone())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let strict = CastOptions { safe: false, ..CastOptions::default() };
        let read = |(value, kind): (&ColumnarValue, &DataType)| {
            let constant = matches!(value, ColumnarValue::Scalar(_));
            let values = value.to_array(if constant { 1 } else { args.number_rows })?;
            Ok(Argument { values: cast_with_options(&values, kind, &strict)?, constant })
        };
        let read = args.args.iter().zip(&self.takes).map(read).collect::<Result<Vec<_>>>()?;
        let constant = read.iter().all(|argument| argument.constant);
        let out = (self.run)(&read, if constant { 1 } else { args.number_rows })?;
        if constant {
            return Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(&out, 0)?));
        }
        Ok(ColumnarValue::Array(out))
    }
}

/// A column of what is made of each row.
fn each<T, A: FromIterator<Option<T>> + Array + 'static>(
    rows: usize,
    of: impl FnMut(usize) -> Result<Option<T>>,
) -> Result<ArrayRef> {
    Ok(Arc::new((0..rows).map(of).collect::<Result<A>>()?))
}

impl PartialEq for Function {
    fn eq(&self, other: &Function) -> bool {
        self.name == other.name
    }
}

impl Eq for Function {}

impl Hash for Function {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl std::fmt::Debug for Function {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}
