//! An earthquake, whatever document tells of it.

use benteng_telemetry::{Micros, shown};
use serde_json::Value;

use crate::decoded::Decoded;
use crate::event::{Event, Severity};
use crate::geometry::point;
use crate::json::{plain, read};
use crate::time::{Zone, indonesian, iso};

/// What the documents have in common.
pub(super) struct Quake {
    pub(super) id: Option<String>,
    pub(super) time: Micros,
    pub(super) magnitude: Option<f64>,
    pub(super) place: Option<String>,
    /// As written, such as `4.61 LS`.
    pub(super) latitude: String,
    /// As written, such as `102.75 BT`.
    pub(super) longitude: String,
    /// Whether BMKG expects a tsunami.
    pub(super) tsunami: bool,
}

impl Quake {
    /// The event; a place that cannot be read is noted.
    pub(super) fn event(self, payload: String, at: u64, out: &mut Decoded) -> Event {
        let strength =
            self.magnitude.map_or("Gempa".to_owned(), |magnitude| format!("Gempa M {magnitude:.1}"));
        let mut event = Event {
            id: self.id.unwrap_or_else(|| Zone::WIB.shown(self.time, "%Y%m%d%H%M%S")),
            source: "bmkg".to_owned(),
            kind: "earthquake".to_owned(),
            severity: if self.tsunami { Severity::Extreme } else { severity(self.magnitude) },
            title: self.place.iter().fold(strength, |title, place| title + ", " + place),
            place: self.place,
            happened: self.time,
            payload,
            ..Event::default()
        };
        let spot = degrees(&self.latitude).zip(degrees(&self.longitude));
        let spot = spot.ok_or_else(|| {
            format!("{:?}, {:?} is no latitude and longitude", shown(&self.latitude), shown(&self.longitude))
        });
        event.locate(spot.and_then(|(latitude, longitude)| point(latitude, longitude)), at, out);
        event
    }
}

fn severity(magnitude: Option<f64>) -> Severity {
    match magnitude {
        None => Severity::Unknown,
        Some(low) if low < 5.0 => Severity::Minor,
        Some(low) if low < 6.0 => Severity::Moderate,
        Some(low) if low < 7.0 => Severity::Severe,
        Some(_) => Severity::Extreme,
    }
}

/// `4.61 LS` (Lintang Selatan), `10.58 S` and `-4,61` are south; LU, BT, N and E are positive.
fn degrees(text: &str) -> Option<f64> {
    let text = text.trim().replace(',', ".");
    let letters = text.trim_end_matches(|letter: char| letter.is_ascii_alphabetic()).len();
    let degrees: f64 = text[..letters].trim().parse().ok()?;
    match &text[letters..] {
        // `-4.61 LS` says south twice.
        "LS" | "S" | "BB" | "W" => Some(-degrees.abs()),
        "" | "LU" | "N" | "BT" | "E" => Some(degrees),
        _ => None,
    }
}

/// Whether `Potensi` speaks of a tsunami anywhere without denying it: advice beside it may have a "not" too.
fn warns(text: &str) -> bool {
    let text = text.to_lowercase().replace("tdk.", "tdk").replace("tdk", "tidak");
    text.split(['.', ',', ';', '!']).any(|clause| {
        let around = || clause.split("tsunami");
        around().zip(around().skip(1)).any(|(before, after)| match before.rsplit_once("berpotensi") {
            Some((before, _)) => !before.trim_end().ends_with("tidak"),
            None => !before.contains("tidak") && !after.trim_start_matches([' ', ':']).starts_with("tidak"),
        })
    })
}

/// The first number of a text: `5.0 SR` is 5.0.
pub(super) fn number(text: &str) -> Option<f64> {
    text.split_whitespace().next()?.replace(',', ".").parse().ok().filter(|number: &f64| number.is_finite())
}

/// An item of `autogempa`, `gempaterkini` and `gempadirasakan`, also as they were before 2020, or of the list
/// of last events of InaTEWS, whose names are lower case and whose times are UTC.
pub(super) fn of_feed(item: &str, at: u64, out: &mut Decoded) -> Result<Event, String> {
    let fields: Value = read(item)?;
    let get = |names: &[&str]| names.iter().find_map(|name| plain(fields.get(name)?));
    let must = |names: &[&str]| get(names).ok_or_else(|| format!("the earthquake has no `{}`", names[0]));
    let time = match (get(&["DateTime"]), get(&["waktu"])) {
        (Some(time), _) => iso(&time, Some(Zone::UTC)),
        (None, Some(time)) => utc(&time),
        (None, None) => indonesian(&must(&["Tanggal"])?, &must(&["Jam"])?),
    };
    let quake = Quake {
        id: get(&["eventid"]),
        time: time.ok_or("`DateTime`, or `Tanggal` with `Jam`, is no time that can be read")?,
        magnitude: get(&["Magnitude", "mag"]).as_deref().and_then(number),
        place: get(&["Wilayah", "Wilayah1", "area"]),
        latitude: must(&["Lintang", "lintang"])?,
        longitude: must(&["Bujur", "bujur"])?,
        tsunami: get(&["Potensi"]).as_deref().is_some_and(warns),
    };
    Ok(quake.event(item.trim().to_owned(), at, out))
}

/// `2009/12/28  23:41:19.981`, as InaTEWS writes times of UTC.
pub(super) fn utc(text: &str) -> Option<Micros> {
    let (day, clock) = text.trim().split_once(' ')?;
    iso(&format!("{}T{}", day.replace('/', "-"), clock.trim()), Some(Zone::UTC))
}
