//! What remote write must bear: pains 26 and 27, both versions as prost encodes them.

use arrow::array::AsArray;
use arrow::datatypes::{Float64Type, TimestampMicrosecondType};
use proptest::prelude::*;
use prost::Message as _;

use super::*;

/// The messages of both versions, by their .proto.
mod wire {
    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Request1 {
        #[prost(message, repeated, tag = "1")]
        pub(super) timeseries: Vec<Series1>,
        #[prost(message, repeated, tag = "3")]
        pub(super) metadata: Vec<Metadata1>,
    }
    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Series1 {
        #[prost(message, repeated, tag = "1")]
        pub(super) labels: Vec<Label>,
        #[prost(message, repeated, tag = "2")]
        pub(super) samples: Vec<Sample>,
        #[prost(bytes = "vec", repeated, tag = "4")]
        pub(super) histograms: Vec<Vec<u8>>,
    }
    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Label {
        #[prost(string, tag = "1")]
        pub(super) name: String,
        #[prost(string, tag = "2")]
        pub(super) value: String,
    }
    #[derive(Clone, Copy, PartialEq, prost::Message)]
    pub(super) struct Sample {
        #[prost(double, tag = "1")]
        pub(super) value: f64,
        #[prost(int64, tag = "2")]
        pub(super) timestamp: i64,
    }
    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Metadata1 {
        #[prost(int32, tag = "1")]
        pub(super) kind: i32,
        #[prost(string, tag = "2")]
        pub(super) metric_family_name: String,
        #[prost(string, tag = "4")]
        pub(super) help: String,
        #[prost(string, tag = "5")]
        pub(super) unit: String,
    }
    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Request2 {
        #[prost(string, repeated, tag = "4")]
        pub(super) symbols: Vec<String>,
        #[prost(message, repeated, tag = "5")]
        pub(super) timeseries: Vec<Series2>,
    }
    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Series2 {
        #[prost(uint32, repeated, tag = "1")]
        pub(super) labels_refs: Vec<u32>,
        #[prost(message, repeated, tag = "2")]
        pub(super) samples: Vec<Sample>,
        #[prost(message, optional, tag = "5")]
        pub(super) metadata: Option<Metadata2>,
    }
    #[derive(Clone, Copy, PartialEq, prost::Message)]
    pub(super) struct Metadata2 {
        #[prost(int32, tag = "1")]
        pub(super) kind: i32,
        #[prost(uint32, tag = "3")]
        pub(super) help_ref: u32,
        #[prost(uint32, tag = "4")]
        pub(super) unit_ref: u32,
    }
}

const ONE: &str = "application/x-protobuf";
const TWO: &str = "application/x-protobuf;proto=io.prometheus.write.v2.Request";
/// What Prometheus sends when a series ends.
const STALE: u64 = 0x7ff0_0000_0000_0002;

fn pack(message: &impl prost::Message) -> Vec<u8> {
    snap::raw::Encoder::new().compress_vec(&message.encode_to_vec()).expect("short")
}

fn series(labels: &[(&str, &str)], samples: &[(f64, i64)]) -> wire::Series1 {
    let label = |(name, value): &(&str, &str)| wire::Label { name: (*name).into(), value: (*value).into() };
    let sample = |(value, timestamp): &(f64, i64)| wire::Sample { value: *value, timestamp: *timestamp };
    let (labels, samples) = (labels.iter().map(label).collect(), samples.iter().map(sample).collect());
    wire::Series1 { labels, samples, histograms: Vec::new() }
}

/// Name, labels and value of every row.
fn rows(written: &Written) -> Vec<(String, String, u64)> {
    let Some(table) = written.decoded.tables.first() else { return Vec::new() };
    let text = |at: usize| table.rows.column(at).as_string::<i32>();
    let values = table.rows.column(3).as_primitive::<Float64Type>();
    (0..table.rows.num_rows())
        .map(|n| (text(1).value(n).into(), text(2).value(n).into(), values.value(n).to_bits()))
        .collect()
}

#[test]
fn version_1_keeps_good_series_and_the_mark_of_an_end() {
    let mut histogram = series(&[("__name__", "h")], &[]);
    histogram.histograms = vec![vec![], vec![]];
    let request = wire::Request1 {
        timeseries: vec![
            series(
                &[("__name__", "up"), ("job", "a"), ("x", "")],
                &[(1.5, 1_000), (f64::from_bits(STALE), 2_000)],
            ),
            series(&[("job", "a")], &[(1.0, 1)]),
            series(&[("__name__", "up"), ("b", "1"), ("b", "2")], &[(1.0, 1)]),
            histogram,
            series(&[("__name__", "up")], &[(1.0, i64::MAX), (2.0, -1)]),
        ],
        metadata: vec![wire::Metadata1 {
            kind: 2,
            metric_family_name: "up".into(),
            help: "Ok?".into(),
            unit: String::new(),
        }],
    };
    let written = decode(ONE, &pack(&request), 1 << 20).expect("a request");
    let labels = r#"{"job":"a"}"#;
    let expected =
        [("up", labels, 1.5_f64.to_bits()), ("up", labels, STALE), ("up", "{}", 2.0_f64.to_bits())];
    assert_eq!(rows(&written), expected.map(|(name, labels, value)| (name.into(), labels.into(), value)));
    let times = written.decoded.tables[0].rows.column(0).as_primitive::<TimestampMicrosecondType>();
    assert_eq!(times.values(), &[1_000_000, 2_000_000, -1_000]);
    assert_eq!((written.samples, written.histograms, written.exemplars), (3, 0, 0));
    let refused: Vec<_> = written.decoded.refused.iter().map(|refused| refused.at).collect();
    assert_eq!(refused, [2, 3, 4, 5]);
    assert!(written.decoded.refused[2].why.contains("2 native histograms of h"));
    let description =
        Description { name: "up".into(), kind: "gauge", unit: String::new(), help: "Ok?".into() };
    assert_eq!(written.descriptions, [description]);
}

/// Pain 27.
#[test]
fn a_sample_that_comes_twice_is_one_and_a_second_value_is_told() {
    let samples = [(1.0, 5), (1.0, 5), (2.0, 5), (1.0, 5), (f64::NAN, 6), (f64::NAN, 6), (1.0, 4)];
    let request =
        wire::Request1 { timeseries: vec![series(&[("__name__", "up")], &samples)], metadata: vec![] };
    let written = decode(ONE, &pack(&request), 1 << 20).expect("a request");
    let values: Vec<u64> = rows(&written).into_iter().map(|(.., value)| value).collect();
    assert_eq!(values, [1.0, f64::NAN, 1.0].map(f64::to_bits), "late ones are taken");
    assert_eq!((written.samples, written.decoded.dropped()), (6, 1));
    assert!(written.decoded.refused[0].why.contains("two values for one time"));
}

fn request_2(refs: Vec<u32>) -> wire::Request2 {
    wire::Request2 {
        symbols: ["", "__name__", "up", "job", "a", "Ok?", "s"].map(String::from).to_vec(),
        timeseries: vec![wire::Series2 {
            labels_refs: refs,
            samples: vec![wire::Sample { value: 1.0, timestamp: 5 }],
            metadata: Some(wire::Metadata2 { kind: 1, help_ref: 5, unit_ref: 6 }),
        }],
    }
}

#[test]
fn version_2_reads_its_symbols() {
    let written = decode(TWO, &pack(&request_2(vec![1, 2, 3, 4])), 1 << 20).expect("a request");
    assert_eq!(rows(&written), [("up".into(), r#"{"job":"a"}"#.into(), 1.0_f64.to_bits())]);
    assert_eq!((written.descriptions[0].kind, &*written.descriptions[0].unit), ("counter", "s"));
    for refs in [vec![1, 2, 3], vec![1, 7]] {
        assert_eq!(decode(TWO, &pack(&request_2(refs)), 1 << 20).err(), Some(RemoteWriteError::Malformed));
    }
}

/// Pain 26.
#[test]
fn a_version_that_is_not_what_it_says_is_unsupported() {
    let one = pack(&wire::Request1 {
        timeseries: vec![series(&[("__name__", "up")], &[(1.0, 1)])],
        metadata: vec![],
    });
    let two = pack(&request_2(vec![1, 2]));
    let unsupported = |content: &str, body: &[u8]| {
        matches!(decode(content, body, 1 << 20), Err(RemoteWriteError::Unsupported(_)))
    };
    assert!(unsupported(ONE, &two) && unsupported(TWO, &one));
    assert!(unsupported("application/json", &one));
    assert!(unsupported("application/x-protobuf;proto=io.prometheus.write.v3.Request", &one));
    for old in
        ["", "application/vnd.google.protobuf", "Application/X-Protobuf; proto=prometheus.WriteRequest"]
    {
        assert_eq!(decode(old, &one, 1 << 20).map(|written| written.samples), Ok(1), "{old}");
    }
}

#[test]
fn sizes_are_bounded_before_memory_is_taken() {
    let error = |body: &[u8], limit| decode(ONE, body, limit).err();
    assert_eq!(error(b"", 9), Some(RemoteWriteError::Snappy));
    assert_eq!(
        error(b"\xff\xff\xff\xff\x0f", 9),
        Some(RemoteWriteError::TooLarge { size: u32::MAX as usize, limit: 9 })
    );
    let long = "x".repeat(60_000);
    let samples: Vec<_> = (0..10_000).map(|n| (1.0, n)).collect();
    let request = wire::Request1 {
        timeseries: vec![series(&[("__name__", "up"), ("a", &long)], &samples)],
        metadata: vec![],
    };
    let written = decode(ONE, &pack(&request), 1 << 20).expect("a request");
    assert_eq!(written.samples, (8 << 20) / 60_010 + 1 - 1, "60 kB for each sample, 8 MiB in all");
    assert!(written.decoded.refused[0].why.contains("too long"));
}

#[test]
fn symbols_are_not_written_out_without_end() {
    let mut request = request_2(vec![1, 2, 3, 5]);
    request.symbols[5] = "x".repeat(60_000);
    request.timeseries[0].samples.clear();
    request.timeseries = vec![request.timeseries[0].clone(); 200];
    request.timeseries[0].labels_refs.extend([4, 5]);
    let written = decode(TWO, &pack(&request), 1 << 20).expect("a request");
    assert_eq!(written.decoded.dropped(), 200 - (8 << 20) / 60_003);
    assert_eq!((written.decoded.refused[0].at, written.descriptions.len()), (1, 0));
}

proptest! {
    #[test]
    fn garbage_and_truncations_never_panic(body: Vec<u8>, cut in 0..100_usize) {
        let packed = snap::raw::Encoder::new().compress_vec(&body).expect("short");
        for content in [ONE, TWO] {
            let _ = decode(content, &body, 1 << 20);
            let _ = decode(content, &packed, 1 << 20);
        }
        let request = request_2(vec![1, 2, 3, 4]).encode_to_vec();
        let cut = &request[..cut.min(request.len())];
        let _ = decode(TWO, &snap::raw::Encoder::new().compress_vec(cut).expect("short"), 1 << 20);
    }
}
