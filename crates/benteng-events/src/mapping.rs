//! Rules that lead from any JSON to an event, written by an administrator as TOML or JSON.

use std::collections::BTreeMap;

use benteng_telemetry::{Micros, shown};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::decoded::Decoded;
use crate::event::{Event, Severity, area, check_source, derived};
use crate::geometry::point;
use crate::json::{number, plain, read};
use crate::time::{Form, Zone};

/// Where each field of an event comes from. Pointers start at the item.
///
/// ```toml
/// source = "siaga-112"                  # a constant,
/// title = "/report/text"                # or where it stands in each item (RFC 6901)
/// kind = { at = "/report/type", words = { KEBAKARAN = "fire" }, otherwise = "emergency_call" }
/// severity = { at = "/priority", words = { 1 = "severe", 2 = "moderate" } }
/// happened = { at = "/created", form = "%d-%m-%Y %H:%M", zone = "WITA" }
/// latitude = "/position/lat"
/// longitude = "/position/lng"
/// ```
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Mapping {
    /// Where the items are in the message: a list, or one item. Without it: the message itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub items: Option<Pointer>,
    /// The sender's own id; what lacks it is refused. Without a pointer the id is derived.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<Pointer>,
    /// Who sends; what lacks it is refused.
    pub source: Rule<String>,
    /// What it is about, in lower case, else `alert`.
    pub kind: Rule<String>,
    /// How bad it is, else `unknown`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub severity: Option<Rule<Severity>>,
    /// The line for a person, else the kind.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<Rule<String>>,
    /// Where it is, in words.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub place: Option<Rule<String>>,
    /// Code of the area by Kemendagri, with or without dots.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub area: Option<Rule<String>>,
    /// Degrees north, as a number or text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latitude: Option<Pointer>,
    /// Degrees east, as a number or text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub longitude: Option<Pointer>,
    /// When it happened; what lacks it is refused. Without this rule it is the time of arrival.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub happened: Option<When>,
    /// Until when it holds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<When>,
}

/// A JSON pointer (RFC 6901): `/report/0/text`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Pointer(String);

/// A constant, a pointer to the value, or a pointer to a word that is translated.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(
    untagged,
    expecting = "write a constant, a pointer such as \"/a/b\", or { at = \"/a/b\", words = { … } }"
)]
pub enum Rule<T> {
    /// Begins with `/`.
    At(Pointer),
    /// Has `at` and `words`.
    Words(Table<T>),
    /// Everything else.
    Always(T),
}

/// A translation of the sender's words.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Table<T> {
    /// Where the word is. Numbers are words, too.
    pub at: Pointer,
    /// What each word means.
    pub words: BTreeMap<String, T>,
    /// What all other words mean; without it they are as good as none.
    #[serde(default = "Option::default", skip_serializing_if = "Option::is_none")]
    pub otherwise: Option<T>,
}

/// A time: where it is and how it is written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct When {
    /// Where the time is.
    pub at: Pointer,
    /// How it is written; without it as ISO 8601.
    #[serde(default)]
    pub form: Form,
    /// The zone of times that name none; without it UTC.
    #[serde(default = "utc")]
    pub zone: Zone,
}

fn utc() -> Zone {
    Zone::UTC
}

impl TryFrom<String> for Pointer {
    type Error = String;

    fn try_from(text: String) -> Result<Pointer, String> {
        if text.starts_with('/') {
            Ok(Pointer(text))
        } else {
            Err(format!("the pointer {text:?} must begin with /"))
        }
    }
}

impl From<Pointer> for String {
    fn from(pointer: Pointer) -> String {
        pointer.0
    }
}

impl Pointer {
    /// Leads to a name within another one.
    pub(crate) fn within(outer: &str, inner: &str) -> Pointer {
        let escaped = |name: &str| name.replace('~', "~0").replace('/', "~1");
        Pointer(format!("/{}/{}", escaped(outer), escaped(inner)))
    }

    /// Names between the slashes, without their escapes.
    pub(crate) fn steps(&self) -> impl Iterator<Item = String> {
        self.0.split('/').skip(1).map(|step| step.replace("~1", "/").replace("~0", "~"))
    }

    /// The value as text, if there is one.
    fn get(&self, item: &Value) -> Option<String> {
        item.pointer(&self.0).and_then(plain)
    }

    fn must(&self, item: &Value, name: &str) -> Result<String, String> {
        self.get(item).ok_or_else(|| format!("there is no {name} at `{}`", self.0))
    }
}

impl<T: Clone> Rule<T> {
    /// The value for an item; `word` reads what no table translates.
    fn get(&self, item: &Value, word: fn(String) -> Option<T>) -> Option<T> {
        match self {
            Rule::At(pointer) => pointer.get(item).and_then(word),
            Rule::Words(table) => {
                let word = table.at.get(item);
                word.and_then(|word| table.words.get(&word)).or(table.otherwise.as_ref()).cloned()
            }
            Rule::Always(value) => Some(value.clone()),
        }
    }
}

impl When {
    /// `None` if there is nothing; an error if it is no time.
    fn get(&self, item: &Value) -> Option<Result<Micros, String>> {
        let text = self.at.get(item)?;
        let wrong = || {
            let form = String::from(self.form.clone());
            format!("`{}` is {:?}, which is no time of the form {form:?}", self.at.0, shown(&text))
        };
        Some(self.form.read(&text, self.zone).ok_or_else(wrong))
    }
}

impl Mapping {
    /// The event of one item, whose text is `text`.
    pub(crate) fn event(
        &self,
        text: &str,
        arrived: Micros,
        at: u64,
        out: &mut Decoded,
    ) -> Result<Event, String> {
        let item: Value = read(text)?;
        if !item.is_object() {
            return Err("the item is no object; point `items` of the mapping to the list of them".into());
        }
        let get = |rule: &Option<Rule<String>>| rule.as_ref()?.get(&item, Some);
        let happened = match &self.happened {
            Some(when) => when.get(&item).ok_or_else(|| format!("there is no time at `{}`", when.at.0))??,
            None => arrived,
        };
        let source = self
            .source
            .get(&item, Some)
            .ok_or("there is no source where `source` of the mapping points to")?;
        check_source(&source)?;
        let kind = self.kind.get(&item, Some).map_or("alert".to_owned(), |kind| kind.to_lowercase());
        let severity = self.severity.as_ref().and_then(|rule| rule.get(&item, |word| Severity::parse(&word)));
        let mut event = Event {
            id: match &self.id {
                Some(id) => id.must(&item, "id")?,
                None => derived(&source, happened, text),
            },
            severity: severity.unwrap_or_default(),
            title: get(&self.title).unwrap_or_else(|| kind.clone()),
            place: get(&self.place),
            happened,
            payload: text.to_owned(),
            source,
            kind,
            ..Event::default()
        };
        if let Some(code) = get(&self.area) {
            event.area = area(&code);
            if event.area.is_none() {
                out.flaw(at, format_args!("{:?} is no code of an area such as 74.72", shown(&code)));
            }
        }
        match self.until.as_ref().and_then(|when| when.get(&item)).transpose() {
            Ok(until) => event.until = until,
            Err(why) => out.flaw(at, why),
        }
        self.locate(&mut event, &item, at, out);
        Ok(event)
    }

    fn locate(&self, event: &mut Event, item: &Value, at: u64, out: &mut Decoded) {
        let (Some(north), Some(east)) = (&self.latitude, &self.longitude) else { return };
        let degrees = |pointer: &Pointer| {
            let value = item.pointer(&pointer.0).filter(|value| plain(value).is_some())?;
            Some(number(value).ok_or_else(|| format!("`{}` is no number of degrees", pointer.0)))
        };
        let (Some(latitude), Some(longitude)) = (degrees(north), degrees(east)) else { return };
        let spot = latitude.and_then(|latitude| point(latitude, longitude?));
        event.locate(spot.map_err(|why| format!("{why} (`{}`, `{}`)", north.0, east.0)), at, out);
    }
}
