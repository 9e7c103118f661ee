//! Data points of metrics into rows.

use super::attributes::{self, repeated};
use super::envelope::{self, Envelope};
use super::histogram::{Buckets, Side};
use crate::decoded::{Decoded, Micros, shown};
use crate::metric::{Point, PointRows};
use crate::protobuf::{Broken, Message, Value};

pub(super) fn read(request: Message<'_>, arrived: Micros, decoded: &mut Decoded) -> Result<(), Broken> {
    let mut rows = PointRows::default();
    let mut envelope = Envelope::new(arrived, decoded);
    envelope.records(request, |envelope, metric| read_metric(envelope, metric, &mut rows))?;
    decoded.tables.extend(rows.take());
    Ok(())
}

fn read_metric(envelope: &mut Envelope<'_>, metric: Message<'_>, rows: &mut PointRows) -> Result<(), Broken> {
    let (mut name, mut unit, mut found) = ("", None, None);
    for field in metric {
        match field? {
            (1, text) => name = text.text()?,
            (3, text) => unit = Some(text.text()?).filter(|unit| !unit.is_empty()),
            (kind @ (5 | 7 | 9 | 10 | 11), points) => found = Some((kind, points.message()?)),
            _ => {}
        }
    }
    let Some((number, points)) = found else { return Ok(()) };
    let kind = match number {
        5 => "gauge",
        7 => "sum",
        11 => "summary",
        _ => "histogram",
    };
    let temporality = match points.find(2)? {
        Some(Value::Varint(1)) => Some("delta"),
        Some(Value::Varint(2)) => Some("cumulative"),
        _ => None,
    };
    let monotonic = (number == 7).then(|| matches!(points.find(3), Ok(Some(Value::Varint(1..)))));
    let metric =
        Point { name: Some(name), unit, kind: Some(kind), temporality, monotonic, ..Point::default() };
    for field in points {
        let (1, point) = field? else { continue };
        let mut labels = String::new();
        // Where a point has its attributes differs by kind.
        let place = match number {
            5 | 7 | 11 => 7,
            9 => 9,
            _ => 1,
        };
        let point = point.message()?;
        attributes::push(&mut labels, repeated(point, place))?;
        if !envelope.admit(labels.len() + name.len() + unit.map_or(0, str::len)) {
            continue;
        }
        let base = Point {
            labels: Some(&labels),
            resource: Some(&envelope.resource),
            scope: Some(&envelope.scope),
            service: envelope.service.as_deref(),
            ..metric
        };
        let outcome = match number {
            5 | 7 => read_number(point, base, envelope.arrived, rows)?,
            9 => read_histogram(point, base, envelope.arrived, rows)?,
            10 => read_exponential(point, base, envelope.arrived, rows)?,
            _ => read_summary(point, base, envelope.arrived, rows)?,
        };
        if let Err(why) = outcome {
            envelope.refuse(format_args!("{}: {why}", shown(name)));
        }
    }
    Ok(())
}

/// Either the row was pushed, or why not.
type Outcome = Result<Result<(), &'static str>, Broken>;

/// The sender says that there was no value at this time.
const NO_VALUE: u64 = 1;
const BEYOND: &str = "a count is beyond 9.2e18";

fn read_number(point: Message<'_>, mut row: Point<'_>, arrived: Micros, rows: &mut PointRows) -> Outcome {
    let mut flags = 0;
    row.time = Some(arrived);
    for field in point {
        match field? {
            (2, start) => row.start = envelope::time(start)?,
            (3, time) => row.time = envelope::time(time)?.or(row.time),
            (4, value) => (row.value, row.whole) = (Some(value.double()?), None),
            (6, value) => {
                let whole = value.fixed64()?.cast_signed();
                (row.value, row.whole) = (Some(whole as f64), Some(whole));
            }
            (8, found) => flags = found.varint()?,
            _ => {}
        }
    }
    if flags & NO_VALUE > 0 {
        (row.value, row.whole) = (None, None);
    } else if row.value.is_none() {
        return Ok(Err("the point has no value"));
    }
    rows.push(&row);
    Ok(Ok(()))
}

fn whole(count: u64) -> Result<i64, &'static str> {
    i64::try_from(count).map_err(|_| BEYOND)
}

/// Pushes a histogram with its buckets, if they fit together.
fn push_buckets(
    buckets: &Buckets,
    count: u64,
    row: Point<'_>,
    rows: &mut PointRows,
) -> Result<(), &'static str> {
    let Buckets { bounds, counts } = buckets;
    // Both may be left out: then there is just a count and a sum.
    if !(counts.is_empty() && bounds.is_empty()) && counts.len() != bounds.len() + 1 {
        return Err("the histogram needs one count more than it has bounds");
    }
    let counts = counts.iter().map(|count| whole(*count)).collect::<Result<Vec<_>, _>>()?;
    let count = Some(whole(count)?);
    rows.push(&Point { count, bounds: Some(bounds), counts: Some(&counts), ..row });
    Ok(())
}

fn read_histogram(point: Message<'_>, mut row: Point<'_>, arrived: Micros, rows: &mut PointRows) -> Outcome {
    let (mut count, mut counts, mut bounds) = (0, Vec::new(), Vec::new());
    row.time = Some(arrived);
    for field in point {
        match field? {
            (2, start) => row.start = envelope::time(start)?,
            (3, time) => row.time = envelope::time(time)?.or(row.time),
            (4, found) => count = found.fixed64()?,
            (5, sum) => row.sum = Some(sum.double()?),
            (6, found) => found.fixed64s(&mut counts)?,
            (7, found) => found.fixed64s(&mut bounds)?,
            (11, min) => row.min = Some(min.double()?),
            (12, max) => row.max = Some(max.double()?),
            _ => {}
        }
    }
    let bounds = bounds.into_iter().map(f64::from_bits).collect();
    Ok(push_buckets(&Buckets { bounds, counts }, count, row, rows))
}

fn read_exponential(
    point: Message<'_>,
    mut row: Point<'_>,
    arrived: Micros,
    rows: &mut PointRows,
) -> Outcome {
    let (mut count, mut scale, mut zero) = (0, 0, 0);
    let (mut positive, mut negative) = (Side::default(), Side::default());
    row.time = Some(arrived);
    for field in point {
        match field? {
            (2, start) => row.start = envelope::time(start)?,
            (3, time) => row.time = envelope::time(time)?.or(row.time),
            (4, found) => count = found.fixed64()?,
            (5, sum) => row.sum = Some(sum.double()?),
            (6, found) => scale = found.zigzag()?,
            (7, found) => zero = found.fixed64()?,
            (8, side) => positive = Side::read(side.message()?)?,
            (9, side) => negative = Side::read(side.message()?)?,
            (12, min) => row.min = Some(min.double()?),
            (13, max) => row.max = Some(max.double()?),
            _ => {}
        }
    }
    Ok(match Buckets::exponential(scale, zero, &negative, &positive) {
        Some(buckets) => push_buckets(&buckets, count, row, rows),
        None => Err("the histogram's scale and offsets lead beyond all numbers"),
    })
}

fn read_summary(point: Message<'_>, mut row: Point<'_>, arrived: Micros, rows: &mut PointRows) -> Outcome {
    let (mut count, mut quantiles, mut values) = (0, Vec::new(), Vec::new());
    row.time = Some(arrived);
    for field in point {
        match field? {
            (2, start) => row.start = envelope::time(start)?,
            (3, time) => row.time = envelope::time(time)?.or(row.time),
            (4, found) => count = found.fixed64()?,
            (5, sum) => row.sum = Some(sum.double()?),
            (6, pair) => {
                let pair = pair.message()?;
                let number = |field| pair.find(field)?.map_or(Ok(0.0), Value::double);
                quantiles.push(number(1)?);
                values.push(number(2)?);
            }
            _ => {}
        }
    }
    Ok(whole(count).map(|count| {
        let (quantiles, quantile_values) = (Some(&*quantiles), Some(&*values));
        rows.push(&Point { count: Some(count), quantiles, quantile_values, ..row });
    }))
}
