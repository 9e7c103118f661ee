//! Prometheus remote write, versions 1 and 2.
//!
//! The way: [`decode`] (which version, snappy) -> the series, with labels in place (1) or as numbers
//! of a table of symbols (2) -> rows of `metrics`.
//! Sources: <https://prometheus.io/docs/specs/prw/remote_write_spec/>,
//! <https://prometheus.io/docs/specs/prw/remote_write_spec_2_0/>

use crate::decoded::{Decoded, Micros, shown};
use crate::json::push_labels;
use crate::metric::{Sample, SampleRows};
use crate::protobuf::{Broken, Message, Value};

/// Labels of one series at most, octets of JSON.
const LABELS_MAX: usize = 64 << 10;
/// Labels are written out for every sample: so many times the request's limit is the most.
const GROWTH_MAX: usize = 8;
/// Descriptions of one request at most. They come again every minute.
const DESCRIPTIONS_MAX: usize = 10_000;
/// Octets of one of them: in version 2 all may point to the same long text.
const DESCRIPTION_MAX: usize = 4 << 10;

/// What became of a request.
#[derive(Clone, Debug, Default)]
pub struct Written {
    /// Samples as rows of `metrics`; refusals carry the number of the series. Answer 400 if there are
    /// any, and 2xx otherwise: a sender does not repeat after 400, so nothing good may be lost.
    pub decoded: Decoded,
    /// For the header `X-Prometheus-Remote-Write-Samples-Written`.
    pub samples: u64,
    /// For `…-Histograms-Written`: native histograms are refused, so 0.
    pub histograms: u64,
    /// For `…-Exemplars-Written`: exemplars are not kept, so 0.
    pub exemplars: u64,
    /// What the sender says of its metrics.
    pub descriptions: Vec<Description>,
}

/// What a metric is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    /// Name of the metric, or of the family: `x` for `x_bucket`, `x_sum` and `x_count`.
    pub name: String,
    /// counter, gauge, histogram, gaugehistogram, summary, info, stateset; empty if unknown.
    pub kind: &'static str,
    /// Its unit; most often empty.
    pub unit: String,
    /// What it means, in words.
    pub help: String,
}

/// Why nothing of a request was taken.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RemoteWriteError {
    /// 415: the sender tries its other version then.
    #[error(
        "remote write as `{0}` is not known here; send prometheus.WriteRequest or io.prometheus.write.v2.Request"
    )]
    Unsupported(String),
    /// 413.
    #[error("the request has {size} bytes unpacked, {limit} are the limit; lower max_samples_per_send")]
    TooLarge {
        /// Octets that the request would have.
        size: usize,
        /// Octets that it may have.
        limit: usize,
    },
    /// 400.
    #[error("the body is not compressed with snappy's block format")]
    Snappy,
    /// 400.
    #[error("the body is no valid message of its version of remote write")]
    Malformed,
}

impl From<Broken> for RemoteWriteError {
    fn from(_: Broken) -> Self {
        RemoteWriteError::Malformed
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Version {
    One,
    Two,
}

/// The version that a `Content-Type` names. Old senders name none, or the type of old (pain 26).
fn version(content_type: &str) -> Option<Version> {
    let mut parts = content_type.split(';').map(str::trim);
    let media = parts.next().unwrap_or_default().to_ascii_lowercase();
    if !matches!(&*media, "" | "application/x-protobuf" | "application/vnd.google.protobuf") {
        return None;
    }
    let message =
        parts.find_map(|part| part.split_once('=').filter(|(name, _)| name.eq_ignore_ascii_case("proto")));
    match message.map(|(_, name)| name.trim_matches('"')) {
        None | Some("prometheus.WriteRequest") => Some(Version::One),
        Some("io.prometheus.write.v2.Request") => Some(Version::Two),
        Some(_) => None,
    }
}

/// Decodes a request. `limit`: octets that it may have unpacked.
///
/// Samples become rows of `metrics`; every column but the first four stays out. A series without a
/// name, with a label that comes twice, or with native histograms is refused, all others are kept.
pub fn decode(content_type: &str, body: &[u8], limit: usize) -> Result<Written, RemoteWriteError> {
    let unsupported = |name: &str| RemoteWriteError::Unsupported(shown(name));
    let version = version(content_type).ok_or_else(|| unsupported(content_type))?;
    let size = snap::raw::decompress_len(body).map_err(|_| RemoteWriteError::Snappy)?;
    if size > limit {
        return Err(RemoteWriteError::TooLarge { size, limit });
    }
    let body = snap::raw::Decoder::new().decompress_vec(body).map_err(|_| RemoteWriteError::Snappy)?;
    let room = limit.saturating_mul(GROWTH_MAX).min(1 << 30);
    let mut reader = Reader { room, room_of_series: room, ..Reader::default() };
    let mut symbols = Vec::new();
    if version == Version::Two {
        for field in Message(&body) {
            if let (4, symbol) = field? {
                symbols.push(symbol.text()?);
            }
        }
    }
    for field in Message(&body) {
        match (version, field?) {
            (Version::One, (1, series)) => reader.series_1(series.message()?)?,
            (Version::One, (3, metadata)) => reader.metadata_1(metadata.message()?)?,
            // The versions share no field, so that this can be told. Taking it as empty lost data
            // in silence (pain 26).
            (Version::One, (4 | 5, _)) => return Err(unsupported("version 2 under the name of version 1")),
            (Version::Two, (1 | 3, _)) => return Err(unsupported("version 1 under the name of version 2")),
            (Version::Two, (5, series)) => reader.series_2(series.message()?, &symbols)?,
            _ => {}
        }
    }
    reader.out.decoded.tables = reader.rows.take().into_iter().collect();
    Ok(reader.out)
}

#[derive(Default)]
struct Reader {
    rows: SampleRows,
    out: Written,
    /// Number of the series at hand, from 1.
    series: u64,
    /// Its labels as JSON.
    labels: String,
    /// Octets that labels may still take.
    room: usize,
    /// The same, counted once for each series: one without samples is work, too.
    room_of_series: usize,
    refs: Vec<u64>,
}

impl Reader {
    fn series_1(&mut self, series: Message<'_>) -> Result<(), Broken> {
        let mut labels = Vec::with_capacity(16);
        for field in series {
            if let (1, label) = field? {
                let (mut name, mut value) = ("", "");
                for field in label.message()? {
                    match field? {
                        (1, found) => name = found.text()?,
                        (2, found) => value = found.text()?,
                        _ => {}
                    }
                }
                labels.push((name, value));
            }
        }
        self.samples(&mut labels, series, 4).map(|_| ())
    }

    fn series_2(&mut self, series: Message<'_>, symbols: &[&str]) -> Result<(), Broken> {
        self.refs.clear();
        for field in series {
            if let (1, refs) = field? {
                refs.varints(&mut self.refs)?;
            }
        }
        let symbol = |at: u64| usize::try_from(at).ok().and_then(|at| symbols.get(at)).copied().ok_or(Broken);
        let (pairs, odd) = self.refs.as_chunks::<2>();
        let labels: Result<Vec<_>, _> =
            pairs.iter().map(|[name, value]| Ok((symbol(*name)?, symbol(*value)?))).collect();
        let mut labels = labels.and_then(|labels| if odd.is_empty() { Ok(labels) } else { Err(Broken) })?;
        let name = self.samples(&mut labels, series, 3)?;
        if let (Some(name), Some(metadata)) = (name, series.find(5)?) {
            let (mut kind, mut help, mut unit) = (0, "", "");
            for field in metadata.message()? {
                match field? {
                    (1, found) => kind = found.varint()?,
                    (3, found) => help = symbol(found.varint()?)?,
                    (4, found) => unit = symbol(found.varint()?)?,
                    _ => {}
                }
            }
            self.describe(name, kind, unit, help);
        }
        Ok(())
    }

    /// Adds the samples of one series; `histogram` is the number of that field. Answers its name.
    fn samples<'a>(
        &mut self,
        labels: &mut Vec<(&str, &'a str)>,
        series: Message<'_>,
        histogram: u32,
    ) -> Result<Option<&'a str>, Broken> {
        self.series += 1;
        let at = self.series;
        let name = labels.iter().position(|(name, _)| *name == "__name__").map(|at| labels.remove(at).1);
        let Some(name) = name.filter(|name| !name.is_empty()) else {
            self.out.decoded.refuse(at, "the series has no label __name__");
            return Ok(None);
        };
        self.labels.clear();
        // An empty value is the same as no label.
        labels.retain(|(_, value)| !value.is_empty());
        // Before they are written out: in version 2 each may point to the same long text.
        let told: usize = labels.iter().map(|(name, value)| name.len() + value.len()).sum();
        if told > self.room_of_series.min(LABELS_MAX) {
            self.too_long(name);
            return Ok(None);
        }
        self.room_of_series -= told;
        if let Err(twice) = push_labels(&mut self.labels, labels) {
            let reason = format_args!(
                "label `{}` of {} comes twice; check the relabelling",
                shown(twice),
                shown(name)
            );
            self.out.decoded.refuse(at, reason);
            return Ok(None);
        }
        let size = self.labels.len() + name.len();
        let (mut histograms, mut last) = (0_u64, None);
        for field in series {
            match field? {
                (2, _) if size > self.room || size > LABELS_MAX => {
                    self.too_long(name);
                    return Ok(None);
                }
                (2, sample) => self.sample(name, sample, &mut last)?,
                (number, _) if number == histogram => histograms += 1,
                _ => {}
            }
        }
        if histograms > 0 {
            let reason = format_args!(
                "{histograms} native histograms of {} are not stored; let Prometheus send classic ones",
                shown(name)
            );
            self.out.decoded.refuse(at, reason);
        }
        Ok(Some(name))
    }

    fn too_long(&mut self, name: &str) {
        let reason = format_args!("the labels of {} are too long; send fewer series at once", shown(name));
        self.out.decoded.refuse(self.series, reason);
    }

    /// Adds a sample, unless it is the `last` one again (pain 27).
    fn sample(&mut self, name: &str, sample: Value<'_>, last: &mut Option<(i64, u64)>) -> Result<(), Broken> {
        let (mut value, mut millis) = (0.0, 0);
        for field in sample.message()? {
            match field? {
                (1, found) => value = found.double()?,
                (2, found) => millis = found.varint()?.cast_signed(),
                _ => {}
            }
        }
        let Some(time) = Micros::from_units(millis, 1_000) else {
            self.out
                .decoded
                .refuse(self.series, format_args!("{} has a time outside of the calendar", shown(name)));
            return Ok(());
        };
        match last.replace((millis, value.to_bits())).filter(|last| last.0 == millis) {
            Some((_, same)) if same == value.to_bits() => {
                self.out.samples += 1;
                return Ok(());
            }
            Some(first) => {
                *last = Some(first);
                let reason = format_args!("{} has two values for one time; the first is kept", shown(name));
                self.out.decoded.refuse(self.series, reason);
                return Ok(());
            }
            None => {}
        }
        self.room = self.room.saturating_sub(self.labels.len() + name.len());
        self.rows.push(&Sample {
            time: Some(time),
            name: Some(name),
            labels: Some(&self.labels),
            value: Some(value),
        });
        self.out.samples += 1;
        Ok(())
    }

    fn metadata_1(&mut self, metadata: Message<'_>) -> Result<(), Broken> {
        let (mut kind, mut name, mut help, mut unit) = (0, "", "", "");
        for field in metadata {
            match field? {
                (1, found) => kind = found.varint()?,
                (2, found) => name = found.text()?,
                (4, found) => help = found.text()?,
                (5, found) => unit = found.text()?,
                _ => {}
            }
        }
        self.describe(name, kind, unit, help);
        Ok(())
    }

    fn describe(&mut self, name: &str, kind: u64, unit: &str, help: &str) {
        const KINDS: [&str; 8] =
            ["", "counter", "gauge", "histogram", "gaugehistogram", "summary", "info", "stateset"];
        let kind = usize::try_from(kind).ok().and_then(|kind| KINDS.get(kind)).copied().unwrap_or_default();
        let known = self.out.descriptions.last().is_some_and(|last| last.name == name);
        let empty = kind.is_empty() && unit.is_empty() && help.is_empty();
        let short = name.len() + unit.len() + help.len() <= DESCRIPTION_MAX;
        if short && !known && !empty && self.out.descriptions.len() < DESCRIPTIONS_MAX {
            let (name, unit, help) = (name.to_owned(), unit.to_owned(), help.to_owned());
            self.out.descriptions.push(Description { name, kind, unit, help });
        }
    }
}

#[cfg(test)]
mod tests;
