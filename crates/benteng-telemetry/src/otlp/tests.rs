//! What OTLP must bear: pains 28 and 29, and that JSON and protobuf say the same.

use arrow::array::{AsArray, RecordBatch};
use arrow::datatypes::TimestampMicrosecondType;
use arrow::util::display::array_value_to_string;
use opentelemetry_proto::tonic::metrics::v1::{self as proto, metric, number_data_point};
use proptest::prelude::*;
use prost::Message as _;

use super::*;

const ARRIVED: Micros = Micros(1_766_000_000_000_000);

/// The cells that are not null, as `name=value`.
fn row(rows: &RecordBatch, at: usize) -> String {
    let schema = rows.schema();
    let cells = schema.fields().iter().zip(rows.columns()).filter(|(_, cells)| cells.is_valid(at));
    let texts = cells.map(|(field, cells)| {
        let times =
            cells.as_primitive_opt::<TimestampMicrosecondType>().map(|times| times.value(at).to_string());
        let text = times.unwrap_or_else(|| array_value_to_string(cells, at).expect("text"));
        format!("{}={text}", field.name())
    });
    texts.collect::<Vec<_>>().join("|")
}

fn json(points: &str) -> String {
    format!(
        r#"{{"resourceMetrics":[{{"scopeMetrics":[{{"metrics":[{points}]}}],"resource":{{"attributes":[
            {{"key":"service.name","value":{{"stringValue":"s"}}}},{{"key":"n","value":{{"intValue":"-7"}}}}]}}}}],"new":[{{}}]}}"#
    )
}

#[test]
fn each_kind_of_point_fills_its_columns() {
    let around =
        r#"|service=s|resource={"n":-7,"service.name":"s"}|scope={"name":"","version":"","attributes":{}}"#;
    for (point, expected) in [
        (
            r#"{"name":"a","unit":"By","gauge":{"dataPoints":[{"asInt":"5","timeUnixNano":"1000","attributes":[
                {"key":"z","value":{"doubleValue":"NaN"}},{"key":"b","value":{"arrayValue":{"values":[{"boolValue":true},{}]}}}]}]}}"#,
            r#"time=1|name=a|labels={"b":[true,null],"z":"NaN"}|value=5.0|whole=5|kind=gauge|unit=By"#,
        ),
        // Pain 29: temporality and start are columns.
        (
            r#"{"name":"a","sum":{"aggregationTemporality":2,"isMonotonic":true,"dataPoints":[{"asDouble":0.5,"startTimeUnixNano":"1000","timeUnixNano":2000}]}}"#,
            "time=2|name=a|labels={}|value=0.5|kind=sum|start=1|temporality=cumulative|monotonic=true",
        ),
        (
            r#"{"name":"a","gauge":{"dataPoints":[{"flags":1,"timeUnixNano":"1000"}]}}"#,
            "time=1|name=a|labels={}|kind=gauge",
        ),
        (
            r#"{"name":"a","histogram":{"aggregationTemporality":1,"dataPoints":[{"timeUnixNano":"1000","count":"3","sum":4,"bucketCounts":["1","2"],"explicitBounds":[1.5],"min":0,"max":3}]}}"#,
            "time=1|name=a|labels={}|kind=histogram|temporality=delta|count=3|sum=4.0|min=0.0|max=3.0|bounds=[1.5]|counts=[1, 2]",
        ),
        (
            r#"{"name":"a","exponentialHistogram":{"dataPoints":[{"timeUnixNano":"1000","count":"3","scale":0,"zeroCount":"1","positive":{"offset":1,"bucketCounts":["0","2"]}}]}}"#,
            "time=1|name=a|labels={}|kind=histogram|count=3|bounds=[2.0, 4.0, 8.0]|counts=[1, 0, 2, 0]",
        ),
        (
            r#"{"name":"a","summary":{"dataPoints":[{"timeUnixNano":"1000","count":"2","sum":1.5,"quantileValues":[{"quantile":0.5,"value":1}]}]}}"#,
            "time=1|name=a|labels={}|kind=summary|count=2|sum=1.5|quantiles=[0.5]|quantile_values=[1.0]",
        ),
    ] {
        let decoded = metrics(json(point).as_bytes(), Encoding::Json, ARRIVED).expect("OTLP");
        assert_eq!(decoded.refused, [], "{point}");
        assert_eq!(row(&decoded.tables[0].rows, 0), format!("{expected}{around}"), "{point}");
    }
}

/// Pain 28.
#[test]
fn bad_points_are_refused_alone() {
    let points = r#"{"name":"a","gauge":{"dataPoints":[{"asInt":1},{},{"asInt":2}]}},
        {"name":"h","histogram":{"dataPoints":[{"count":1,"bucketCounts":[1],"explicitBounds":[1]}]}}"#;
    let decoded = metrics(json(points).as_bytes(), Encoding::Json, ARRIVED).expect("OTLP");
    assert_eq!((decoded.len(), decoded.dropped()), (2, 2));
    assert_eq!((decoded.refused[0].at, &*decoded.refused[0].why), (2, "a: the point has no value"));
    for broken in [
        "",
        "[]",
        r#"{"resourceMetrics":5}"#,
        r#"{"resourceMetrics":[{"resource":{"attributes":[{"key":1}]}}]}"#,
        "{} x",
    ] {
        assert!(
            matches!(metrics(broken.as_bytes(), Encoding::Json, ARRIVED), Err(OtlpError::Json(_))),
            "{broken}"
        );
    }
    assert_eq!(metrics(b"\x0a\x05a", Encoding::Protobuf, ARRIVED).err(), Some(OtlpError::Malformed));
}

#[test]
fn resources_are_not_written_out_without_end() {
    let long = "x".repeat(1 << 20);
    let point =
        proto::NumberDataPoint { value: Some(number_data_point::Value::AsInt(1)), ..Default::default() };
    let gauge = metric::Data::Gauge(proto::Gauge { data_points: vec![point; 1_000] });
    let metrics = vec![proto::Metric { name: "a".into(), data: Some(gauge), ..Default::default() }];
    let scope =
        opentelemetry_proto::tonic::common::v1::InstrumentationScope { name: long, ..Default::default() };
    let scope_metrics = vec![proto::ScopeMetrics { metrics, scope: Some(scope), schema_url: String::new() }];
    let resource_metrics = vec![proto::ResourceMetrics { scope_metrics, ..Default::default() }];
    let body = proto::MetricsData { resource_metrics }.encode_to_vec();
    let decoded = super::metrics(&body, Encoding::Protobuf, ARRIVED).expect("OTLP");
    assert_eq!(decoded.len() as u64 + decoded.dropped(), 1_000);
    assert!((500..512).contains(&decoded.len()), "512 MiB of text");
}

#[test]
fn units_are_not_written_out_without_end() {
    // Points without a value pay and become no rows: the test needs no memory.
    let (unit, points) = ("x".repeat(1 << 20), "{},".repeat(512));
    let metric =
        format!(r#"{{"name":"a","unit":"{unit}","gauge":{{"dataPoints":[{points}{{"asInt":1}}]}}}}"#);
    let decoded = metrics(json(&metric).as_bytes(), Encoding::Json, ARRIVED).expect("OTLP");
    assert_eq!((decoded.len(), decoded.dropped()), (0, 513));
}

proptest! {
    #[test]
    fn garbage_never_panics(body: Vec<u8>, text in r#"[{}\[\]":,a1]{0,30}"#) {
        for decode in [metrics, logs, traces] {
            let _ = decode(&body, Encoding::Protobuf, ARRIVED);
            let _ = decode(text.as_bytes(), Encoding::Json, ARRIVED);
        }
    }

    #[test]
    fn near_messages_never_panic(parts in prop::collection::vec((1..16_u8, prop::sample::select(vec![0_u8, 1, 2, 5]), 0..12_u8), 0..20)) {
        let mut inner = Vec::new();
        for (number, wire, length) in parts {
            inner.extend([number << 3 | wire, length]);
            inner.extend(vec![1; length.into()]);
        }
        let wrap = |inner: &[u8], number: u8| [&[number << 3 | 2, inner.len() as u8 & 0x7f][..], inner].concat();
        let body = wrap(&wrap(&wrap(&inner, 2), 2), 1);
        for decode in [metrics, logs, traces] {
            let _ = decode(&body, Encoding::Protobuf, ARRIVED);
        }
    }
}
