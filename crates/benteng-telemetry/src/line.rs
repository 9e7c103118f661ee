//! Line protocol, as InfluxDB takes it and Telegraf's agents send it.
//!
//! Good lines are kept whatever stands beside them; a bad one is refused with its number. The way:
//! [`decode`] -> `syntax` (one line into its parts) -> `tables` (parts into columns).
//!
//! Ours, not `influxdb-line-protocol`: that crate rests since 2022, takes `1e400` and duplicate tags,
//! and is slower than the site's aim.

mod syntax;
mod tables;

use memchr::{memchr, memchr_iter, memrchr};

use crate::decoded::{Decoded, Micros};
use syntax::Line;
use tables::Tables;

/// A body that is larger is refused as a whole: a column of text ends at 2 GiB.
pub const BODY_MAX: usize = 256 << 20;

/// The unit of a request's timestamps: parameter `precision` of `/write`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Precision {
    /// `ns`, and what holds without the parameter.
    #[default]
    Nanoseconds,
    /// `us`.
    Microseconds,
    /// `ms`.
    Milliseconds,
    /// `s`.
    Seconds,
}

impl Precision {
    /// Reads the parameter as InfluxDB 1, 2 and 3 spell it. `None`: unknown, answer 400.
    pub fn parse(text: &str) -> Option<Precision> {
        match text {
            "" | "n" | "ns" | "nanosecond" => Some(Precision::Nanoseconds),
            "u" | "us" | "µ" | "µs" | "microsecond" => Some(Precision::Microseconds),
            "ms" | "millisecond" => Some(Precision::Milliseconds),
            "s" | "second" => Some(Precision::Seconds),
            _ => None,
        }
    }

    fn micros(self, stamp: i64) -> Option<Micros> {
        match self {
            // Towards the past, so that order holds before 1970 too.
            Precision::Nanoseconds => Some(Micros(stamp.div_euclid(1_000))),
            Precision::Microseconds => Micros::from_units(stamp, 1),
            Precision::Milliseconds => Micros::from_units(stamp, 1_000),
            Precision::Seconds => Micros::from_units(stamp, 1_000_000),
        }
    }

    /// Nanoseconds of a stamp beyond its microsecond.
    fn rest(self, stamp: i64) -> i64 {
        if self == Precision::Nanoseconds { stamp.rem_euclid(1_000) } else { 0 }
    }
}

/// Decodes the body of a write request, already unzipped.
///
/// Answers a table for each measurement: `time`, then tags as text and fields by their type, in the
/// order in which they first came; a field's metadata `role` says `tag` or `field`. A line without a
/// time gets `arrived`, the next one a microsecond more: points of one series and time are one. Nanoseconds beyond a
/// microsecond are in a column `time_ns`, where there are any.
///
/// Lines whose fields have other types than those before are in another table of the same name, up to four of them.
/// Whole numbers beyond `i64` are refused too. Refusals carry the number of the line, from 1.
///
/// UTF-16 with a byte order mark is read as such (Windows agents that tail a file).
/// Source: <https://docs.influxdata.com/influxdb/v2/reference/syntax/line-protocol/>
pub fn decode(body: &[u8], precision: Precision, arrived: Micros) -> Decoded {
    let mut reader = Reader {
        precision,
        arrived,
        line: 1,
        untimed: 0,
        tables: Tables::default(),
        out: Decoded::default(),
    };
    if body.len() > BODY_MAX {
        reader
            .out
            .refuse(1, format_args!("the request has more than {BODY_MAX} bytes; send smaller batches"));
    } else if let Some(wide) = body.strip_prefix(b"\xff\xfe") {
        reader.utf16(wide, u16::from_le_bytes);
    } else if let Some(wide) = body.strip_prefix(b"\xfe\xff") {
        reader.utf16(wide, u16::from_be_bytes);
    } else {
        reader.bytes(body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(body));
    }
    reader.out.tables = reader.tables.finish();
    reader.out
}

struct Reader {
    precision: Precision,
    arrived: Micros,
    /// Number of the line that comes next.
    line: u64,
    /// Lines without a time so far.
    untimed: i64,
    tables: Tables,
    out: Decoded,
}

impl Reader {
    fn utf16(&mut self, wide: &[u8], order: fn([u8; 2]) -> u16) {
        let units = wide.as_chunks().0.iter().map(|&pair| order(pair));
        match char::decode_utf16(units).collect::<Result<String, _>>() {
            Ok(text) => self.text(&text),
            Err(_) => self.out.refuse(1, "the text begins as UTF-16 but is none; send UTF-8"),
        }
    }

    /// Reads what is UTF-8 and refuses just the lines that are not.
    fn bytes(&mut self, mut rest: &[u8]) {
        loop {
            let valid = match std::str::from_utf8(rest) {
                Ok(text) => return self.text(text),
                Err(broken) => broken.valid_up_to(),
            };
            let start = memrchr(b'\n', &rest[..valid]).map_or(0, |at| at + 1);
            self.text(std::str::from_utf8(&rest[..start]).unwrap_or_default());
            self.out.refuse(self.line, "the line is not UTF-8; set the sender's character encoding");
            self.line += 1;
            match memchr(b'\n', &rest[valid..]) {
                Some(end) => rest = &rest[valid + end + 1..],
                None => return,
            }
        }
    }

    fn text(&mut self, text: &str) {
        let mut line = Line::default();
        let mut start = 0;
        while start < text.len() {
            let (end, outcome) = line.read(text, start);
            let outcome = outcome.and_then(|there| if there { self.keep(&line) } else { Ok(()) });
            if let Err(fault) = outcome {
                self.out.refuse(self.line, fault);
            }
            // A quoted text may hold line breaks.
            self.line += memchr_iter(b'\n', &text.as_bytes()[start..end]).count() as u64;
            start = end;
        }
    }

    fn keep(&mut self, line: &Line<'_>) -> Result<(), syntax::Fault> {
        let Some(stamp) = line.stamp else {
            self.tables.push(line, Micros(self.arrived.0.saturating_add(self.untimed)), 0)?;
            self.untimed += 1;
            return Ok(());
        };
        let time = self.precision.micros(stamp).ok_or(syntax::Fault::Stamp)?;
        self.tables.push(line, time, self.precision.rest(stamp))
    }
}

#[cfg(test)]
mod tests;
