//! The one form that all messages take: what, how bad, where, when, and the message itself.

use benteng_telemetry::Micros;
use ring::digest::{SHA256, digest};

use crate::decoded::Decoded;
use crate::geometry::Spot;

/// One thing that happened, is expected, or was measured.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Event {
    /// The sender's own id. Two events of one source with equal ids are one event, told twice.
    ///
    /// Where the format has no id: the first 16 bytes of a SHA-256 over source, time in microseconds and
    /// content, with a line feed between them, in hexadecimal.
    pub id: String,
    /// Who sent it: `bmkg`, the sender of an alert, a sensor's name, a camera.
    pub source: String,
    /// One of a few English words, lower case: `earthquake`, `flood`, `weather`, `sensor`, `motion`.
    pub kind: String,
    /// How bad it is; each decoder says how it judges.
    pub severity: Severity,
    /// One line for a person, in the sender's language.
    pub title: String,
    /// Where it is, in words.
    pub place: Option<String>,
    /// Code of the area as Kemendagri writes it: `74.72` is Kota Baubau.
    pub area: Option<String>,
    /// Degrees north, WGS 84; of a shape its centroid.
    pub latitude: Option<f64>,
    /// Degrees east, WGS 84.
    pub longitude: Option<f64>,
    /// The shape as GeoJSON (RFC 7946), if there is more than a point.
    pub geometry: Option<String>,
    /// When it happened or is to begin; the time of arrival if the message has none.
    pub happened: Micros,
    /// Until when it holds.
    pub until: Option<Micros>,
    /// The message, or the item of it, as JSON. JSON stays as it was written, to the last digit. Of XML,
    /// attributes are `@name`, text beside elements is `#text`, prefixes and comments are left out.
    pub payload: String,
}

/// How bad it is, in the words of CAP 1.2 (<https://docs.oasis-open.org/emergency/cap/v1.2/CAP-v1.2.html>, 3.2.2).
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Nobody has judged.
    #[default]
    Unknown,
    /// Minimal to no known threat to life or property.
    Minor,
    /// Possible threat.
    Moderate,
    /// Significant threat.
    Severe,
    /// Extraordinary threat.
    Extreme,
}

impl Severity {
    /// The word as CAP writes it.
    pub fn as_str(self) -> &'static str {
        match self {
            Severity::Unknown => "Unknown",
            Severity::Minor => "Minor",
            Severity::Moderate => "Moderate",
            Severity::Severe => "Severe",
            Severity::Extreme => "Extreme",
        }
    }

    /// Reads the word in upper or lower case.
    pub fn parse(text: &str) -> Option<Severity> {
        const ALL: [Severity; 5] =
            [Severity::Unknown, Severity::Minor, Severity::Moderate, Severity::Severe, Severity::Extreme];
        ALL.into_iter().find(|severity| severity.as_str().eq_ignore_ascii_case(text.trim()))
    }
}

impl Event {
    /// Sets the place on the map; one that is wrong is noted and left out.
    pub(crate) fn locate(&mut self, spot: Result<Spot, String>, at: u64, out: &mut Decoded) {
        match spot {
            Ok(spot) => {
                (self.latitude, self.longitude) = (Some(spot.latitude), Some(spot.longitude));
                self.geometry = spot.geometry;
            }
            Err(why) => out.flaw(at, why),
        }
    }
}

/// Refuses a long source: a topic or the name of a camera is said once and stands in every event.
pub(crate) fn check_source(source: &str) -> Result<(), String> {
    const SOURCE_MAX: usize = 512;
    if source.len() > SOURCE_MAX {
        return Err(format!("the source has more than {SOURCE_MAX} octets; give it a shorter name or topic"));
    }
    Ok(())
}

/// An id for messages that have none: equal source, time and content give equal ids.
pub(crate) fn derived(source: &str, time: Micros, content: &str) -> String {
    let whole = format!("{source}\n{}\n{content}", time.0);
    digest(&SHA256, whole.as_bytes()).as_ref().iter().take(16).map(|octet| format!("{octet:02x}")).collect()
}

/// A code of Kemendagri, which has 2, 4, 6 or 10 digits, with its dots: `7472` and `74.72` are `74.72`.
pub(crate) fn area(code: &str) -> Option<String> {
    let digits: String = code.trim().chars().filter(|letter| *letter != '.').collect();
    if !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let ends: &[usize] = match digits.len() {
        2 => &[2],
        4 => &[2, 4],
        6 => &[2, 4, 6],
        10 => &[2, 4, 6, 10],
        _ => return None,
    };
    let mut start = 0;
    let parts: Vec<&str> =
        ends.iter().map(|end| &digits[std::mem::replace(&mut start, *end)..*end]).collect();
    let dotted = parts.join(".");
    (dotted == code.trim() || digits == code.trim()).then_some(dotted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_messages_have_equal_ids_and_others_do_not() {
        let id = derived("gauge", Micros(5), "{}");
        assert_eq!(id, derived("gauge", Micros(5), "{}"));
        // printf 'gauge\n5\n{}' | sha256sum
        assert_eq!(id, "569824e8dad1eabec3c737803e3ef65f");
        for other in [derived("gauge", Micros(6), "{}"), derived("gauge", Micros(5), "[]")] {
            assert_ne!(id, other);
        }
    }

    #[test]
    fn codes_of_areas_are_dotted() {
        for (code, expected) in [
            ("74", Some("74")),
            ("7472", Some("74.72")),
            (" 74.72 ", Some("74.72")),
            ("747201", Some("74.72.01")),
            ("7472011001", Some("74.72.01.1001")),
            ("74.72.01.1001", Some("74.72.01.1001")),
            // BPS counts districts with three digits: that is another code.
            ("7472010", None),
            ("7.472", None),
            ("AU-NSW", None),
            ("", None),
        ] {
            assert_eq!(area(code).as_deref(), expected, "{code}");
        }
    }

    #[test]
    fn severities_are_ordered_and_read_in_any_case() {
        assert!(Severity::Unknown < Severity::Minor && Severity::Severe < Severity::Extreme);
        assert_eq!(Severity::parse(" SEVERE "), Some(Severity::Severe));
        assert_eq!(Severity::parse("bad"), None);
    }
}
