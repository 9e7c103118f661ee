//! Which brokers are listened to and which feeds are followed, and what they hold: a file of the operator's.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use benteng_events::{Decoded, Mapping, Rule, bmkg, cap, geojson, ngsi, senml, webhook};
use benteng_telemetry::Micros;
use reqwest::Url;
use serde::Deserialize;
use toml::{Spanned, Table};

use crate::{Error, notes};

/// Authorities that this system trusts; Debian's `ca-certificates` keeps the file.
const SYSTEM: &str = "/etc/ssl/certs/ca-certificates.crt";

/// A broker that is listened to.
#[derive(Clone, Debug)]
pub struct Broker {
    /// `host:port`.
    pub(crate) address: String,
    /// The file with the authorities that its certificate may be from; `None`: no TLS.
    pub(crate) trusted: Option<PathBuf>,
    /// Name of the session, the same on every node of the site and used by nobody else.
    pub(crate) client: String,
    pub(crate) user: String,
    pub(crate) password: Option<PathBuf>,
    pub(crate) subscriptions: Vec<Subscription>,
    /// Filters that stood here once: the session goes on with them until the broker is told.
    pub(crate) past: Vec<String>,
}

/// A document that an authority changes when it has news.
#[derive(Clone, Debug)]
pub struct Feed {
    pub(crate) url: Url,
    /// Between two looks at it.
    pub(crate) every: Duration,
    /// As of a [`Broker`]; `None`: what this system trusts.
    pub(crate) trusted: Option<PathBuf>,
    pub(crate) form: Form,
}

/// Whom the command centre hears without being told.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    /// Brokers that are listened to.
    pub brokers: Vec<Broker>,
    /// Feeds that are followed.
    pub feeds: Vec<Feed>,
}

/// Topics, and how to read what comes there.
#[derive(Clone, Debug)]
pub(crate) struct Subscription {
    pub(crate) filter: String,
    form: Form,
}

/// How messages are read.
#[derive(Clone, Debug)]
pub(crate) enum Form {
    Known(fn(&[u8], Micros) -> Decoded),
    /// JSON of the sender's own.
    Mapped(Box<Mapping>),
    /// The source is where it came from.
    ByPlace(Box<Mapping>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Format {
    Bmkg,
    Cap,
    Json,
    Ngsi,
    Petabencana,
    Senml,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    broker: Vec<Entry>,
    #[serde(default)]
    feed: Vec<Follow>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Follow {
    url: Spanned<String>,
    format: Format,
    mapping: Option<Spanned<Table>>,
    ca_file: Option<PathBuf>,
    /// Seconds.
    #[serde(default = "minute")]
    every: Spanned<u64>,
}

fn minute() -> Spanned<u64> {
    Spanned::new(0..0, 60)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    url: Spanned<String>,
    #[serde(default = "client")]
    client: String,
    #[serde(default)]
    user: String,
    password_file: Option<Spanned<PathBuf>>,
    ca_file: Option<PathBuf>,
    subscribe: Vec<Topics>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Topics {
    topic: Spanned<String>,
    format: Format,
    mapping: Option<Spanned<Table>>,
}

fn client() -> String {
    "benteng".to_owned()
}

/// Where in the file, and what is wrong there.
type Wrong = (Range<usize>, String);

impl Sources {
    /// Reads the file; no path: none.
    ///
    /// Errors: the file cannot be read; something in it is wrong, with its line.
    pub fn load(file: &Path) -> Result<Sources, Error> {
        if file.as_os_str().is_empty() {
            return Ok(Sources::default());
        }
        let name = file.display();
        let text = std::fs::read_to_string(file)
            .map_err(|e| Error::Rules { place: name.to_string(), why: format!("it cannot be read: {e}") })?;
        parse(&text).map_err(|(place, why)| {
            let line = text.get(..place.start).unwrap_or_default().matches('\n').count() + 1;
            Error::Rules { place: format!("{name}, line {line}"), why }
        })
    }
}

/// Lets brokers know which filters the rules of this site ever had. `file` keeps them, one a line.
pub(crate) async fn remember(brokers: &mut [Broker], file: &Path) {
    let saved = tokio::fs::read_to_string(file).await.unwrap_or_default();
    let mut all: BTreeSet<String> = saved.lines().filter(|line| is_filter(line)).map(str::to_owned).collect();
    let count = all.len();
    all.extend(brokers.iter().flat_map(|broker| &broker.subscriptions).map(|topics| topics.filter.clone()));
    if all.len() > count {
        let lines = all.iter().map(|filter| format!("{filter}\n")).collect::<String>();
        if let Err(e) = notes::replace(file, lines.as_bytes()).await {
            tracing::warn!(file = %file.display(), error = %e, "topics are not kept; one that leaves the rules is still sent");
        }
    }
    for broker in brokers {
        let is_past = |filter: &&String| broker.subscriptions.iter().all(|topics| topics.filter != **filter);
        broker.past = all.iter().filter(is_past).cloned().collect();
    }
}

fn parse(text: &str) -> Result<Sources, Wrong> {
    let file: File =
        toml::from_str(text).map_err(|e| (e.span().unwrap_or_default(), e.message().to_owned()))?;
    Ok(Sources {
        brokers: file.broker.into_iter().map(broker).collect::<Result<_, _>>()?,
        feeds: file.feed.into_iter().map(feed).collect::<Result<_, _>>()?,
    })
}

fn feed(entry: Follow) -> Result<Feed, Wrong> {
    let place = entry.url.span();
    let url = Url::parse(entry.url.get_ref()).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let url = url.ok_or_else(|| (place.clone(), "write `url` like https://HOST/warnings.xml".to_owned()))?;
    let every = Some(*entry.every.get_ref()).filter(|seconds| (1..=86_400).contains(seconds));
    let every =
        every.ok_or_else(|| (entry.every.span(), "`every` is from 1 second to a day (86400)".to_owned()))?;
    let form = form(entry.format, entry.mapping, place)?;
    Ok(Feed { url, every: Duration::from_secs(every), trusted: entry.ca_file, form })
}

fn broker(entry: Entry) -> Result<Broker, Wrong> {
    let (address, secure) = address(entry.url.get_ref()).ok_or_else(|| {
        let why =
            "write `url` like mqtt://HOST:1883, or with TLS mqtts://HOST:8883; user and password stand apart";
        (entry.url.span(), why.to_owned())
    })?;
    if let Some(file) = &entry.password_file {
        let unread = |e| (file.span(), format!("{} cannot be read: {e}", file.get_ref().display()));
        std::fs::read(file.get_ref()).map_err(unread)?;
    }
    let mut subscriptions: Vec<Subscription> = Vec::new();
    for Topics { topic, format, mapping } in entry.subscribe {
        let (place, filter) = (topic.span(), topic.into_inner());
        if !is_filter(&filter) {
            let why = "it is no filter: `+` stands for one whole level, `#` for all that follow, at the end";
            return Err((place, format!("`topic` is {filter:?}; {why}")));
        }
        if let Some(other) = subscriptions.iter().find(|other| meet(&other.filter, &filter)) {
            let why = "a broker sends twice what both name; let each topic have one";
            return Err((place, format!("{filter:?} and {:?} meet: {why}", other.filter)));
        }
        subscriptions.push(Subscription { filter, form: form(format, mapping, place)? });
    }
    Ok(Broker {
        address,
        trusted: secure.then(|| entry.ca_file.unwrap_or_else(|| SYSTEM.into())),
        client: entry.client,
        user: entry.user,
        password: entry.password_file.map(Spanned::into_inner),
        subscriptions,
        past: Vec::new(),
    })
}

/// `host:port`, and whether there is TLS.
fn address(url: &str) -> Option<(String, bool)> {
    let (scheme, place) = url.split_once("://")?;
    let (secure, port) = match scheme {
        "mqtt" => (false, 1883),
        "mqtts" => (true, 8883),
        _ => return None,
    };
    let place = place.trim_end_matches('/');
    if place.is_empty() || place.contains(['/', '@', '?', ' ']) {
        return None;
    }
    let named = place.rsplit_once(':').filter(|(host, _)| !host.contains(':') || host.ends_with(']'));
    match named {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => {
            Some((place.to_owned(), secure))
        }
        Some(_) => None,
        None => Some((format!("{place}:{port}"), secure)),
    }
}

fn form(format: Format, mapping: Option<Spanned<Table>>, topic: Range<usize>) -> Result<Form, Wrong> {
    let known: fn(&[u8], Micros) -> Decoded = match format {
        Format::Bmkg => |payload, _| bmkg::decode(payload),
        Format::Cap => |payload, _| cap::decode(payload),
        Format::Json => return mapped(mapping, topic),
        Format::Ngsi => ngsi::decode,
        Format::Petabencana => {
            |payload, arrived| geojson::decode(payload, &Mapping::petabencana_reports(), arrived)
        }
        Format::Senml => senml::decode,
    };
    match mapping {
        Some(mapping) => Err((mapping.span(), "only the format `json` has a `mapping`".to_owned())),
        None => Ok(Form::Known(known)),
    }
}

fn mapped(mapping: Option<Spanned<Table>>, topic: Range<usize>) -> Result<Form, Wrong> {
    let place = mapping.as_ref().map_or(topic, Spanned::span);
    let mut table = mapping.map(Spanned::into_inner).unwrap_or_default();
    let has_source = table.contains_key("source");
    for (name, word) in [("source", "topic"), ("kind", "sensor")] {
        table.entry(name).or_insert_with(|| word.into());
    }
    let mapping = Mapping::deserialize(table).map_err(|e| (place, format!("`mapping`: {}", e.message())))?;
    Ok(if has_source { Form::Mapped(mapping.into()) } else { Form::ByPlace(mapping.into()) })
}

fn is_filter(filter: &str) -> bool {
    let mut levels = filter.split('/').rev();
    let is_level = |level: &str| {
        level == "+" || !level.contains(|letter: char| letter.is_control() || matches!(letter, '+' | '#'))
    };
    let last = levels.next().is_some_and(|last| last == "#" || is_level(last));
    last && !filter.is_empty()
        && filter.len() <= 1 << 15
        && !filter.starts_with("$share/")
        && levels.all(is_level)
}

/// Whether some topic belongs to both filters. A topic is a filter for itself.
fn meet(one: &str, other: &str) -> bool {
    let (mut one, mut other) = (one.split('/'), other.split('/'));
    loop {
        match (one.next(), other.next()) {
            (Some("#"), _) | (_, Some("#")) | (None, None) => return true,
            (Some(_), Some("+")) | (Some("+"), Some(_)) => {}
            (one, other) if one == other => {}
            _ => return false,
        }
    }
}

impl Subscription {
    pub(crate) fn names(&self, topic: &str) -> bool {
        meet(&self.filter, topic)
    }

    /// The events of a message.
    pub(crate) fn decode(&self, topic: &str, payload: &[u8], arrived: Micros) -> Decoded {
        self.form.decode(topic, payload, arrived)
    }
}

impl Form {
    /// The events of a message that came from `place`.
    pub(crate) fn decode(&self, place: &str, payload: &[u8], arrived: Micros) -> Decoded {
        match self {
            Form::Known(decode) => decode(payload, arrived),
            Form::Mapped(mapping) => webhook::decode(payload, mapping, arrived),
            Form::ByPlace(mapping) => {
                let mapping = Mapping { source: Rule::Always(place.to_owned()), ..Mapping::clone(mapping) };
                webhook::decode(payload, &mapping, arrived)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RULES: &str = r#"
[[broker]]
url = "mqtts://broker.test"
user = "benteng"

[[broker.subscribe]]
topic = "sensor/+/senml"
format = "senml"

[[broker.subscribe]]
topic = "pompa/#"
format = "json"
mapping = { title = "/status" }

[[feed]]
url = "https://bmkg.test/gempa.json"
format = "bmkg"
"#;

    #[test]
    fn topics_are_read_as_the_rules_say() {
        let Sources { brokers, feeds } = parse(RULES).expect("rules");
        assert_eq!(
            (feeds[0].every, feeds[0].url.as_str()),
            (Duration::from_secs(60), "https://bmkg.test/gempa.json")
        );
        let [broker] = brokers.as_slice() else { panic!("one broker") };
        assert_eq!((&*broker.address, &*broker.client), ("broker.test:8883", "benteng"));
        assert_eq!(broker.trusted.as_deref(), Some(Path::new(SYSTEM)));
        let [sensors, pumps] = broker.subscriptions.as_slice() else { panic!("two subscriptions") };
        assert!(sensors.names("sensor/1/senml") && !sensors.names("sensor/1") && pumps.names("pompa"));
        let decoded = pumps.decode("pompa/3", br#"{"status":"mati"}"#, Micros(5));
        let [event] = decoded.events.as_slice() else { panic!("{decoded:?}") };
        assert_eq!((&*event.source, &*event.kind, &*event.title), ("pompa/3", "sensor", "mati"));
    }

    #[test]
    fn what_is_wrong_is_said_with_its_line() {
        for (from, to, line, why) in [
            ("mqtts:", "http:", 3, "write `url` like"),
            ("broker.test", "ani:rahasia@broker.test", 3, "stand apart"),
            ("user =", "usr =", 4, "unknown field `usr`"),
            ("user = \"benteng\"", "password_file = \"/not/there\"", 4, "/not/there cannot be read"),
            ("+/senml", "a+/senml", 7, "it is no filter"),
            ("\"senml\"", "\"xml\"", 8, "unknown variant `xml`"),
            ("pompa/#", "sensor/#", 11, "meet"),
            ("title", "tilte", 13, "unknown field `tilte`"),
            ("\"json\"", "\"ngsi\"", 13, "only the format `json`"),
            ("https:", "ftp:", 16, "write `url` like"),
            ("\"bmkg\"", "\"bmkg\"\nevery = 0", 18, "`every` is from"),
        ] {
            let file = tempfile::NamedTempFile::new().expect("a file");
            std::fs::write(file.path(), RULES.replace(from, to)).expect("written");
            let said = Sources::load(file.path()).expect_err(to).to_string();
            assert!(said.contains(&format!("line {line}: ")) && said.contains(why), "{said}");
        }
        assert!(Sources::load(Path::new("")).expect("no file").brokers.is_empty());
    }

    #[test]
    fn the_rules_of_the_docs_are_right() {
        let docs = include_str!("../../../docs/events.md").split("```toml\n").nth(1).expect("an example");
        let rules =
            docs.split("```").next().expect("its end").replace("/etc/benteng/mqtt.password", "/dev/null");
        let sources = parse(&rules).expect("rules");
        assert_eq!(sources.feeds.len(), 2);
        let decoded = sources.brokers[0].subscriptions[1].decode(
            "pompa/1",
            br#"{"status":"mati","jam":"2026-12-21T09:00:00"}"#,
            Micros(5),
        );
        assert_eq!(decoded.events[0].happened, Micros(1_797_814_800_000_000), "{decoded:?}");
    }

    #[tokio::test]
    async fn what_leaves_the_rules_is_remembered() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("topics");
        for (rules, past) in [
            (RULES.to_owned(), vec![]),
            (RULES.replace("pompa/#", "pompa/+"), vec!["pompa/#"]),
            (RULES.to_owned(), vec!["pompa/+"]),
        ] {
            let mut brokers = parse(&rules).expect("rules").brokers;
            remember(&mut brokers, &file).await;
            assert_eq!(brokers[0].past, past);
        }
    }

    #[test]
    fn filters_meet_where_a_topic_belongs_to_both() {
        for (one, other, both) in [
            ("a/b", "a/b", true),
            ("a/b", "a/c", false),
            ("a/+", "a", false),
            ("a/#", "a", true),
            ("a/+/c", "+/b/c", true),
            ("a/+/c", "a/b", false),
            ("#", "x/y", true),
        ] {
            assert_eq!((meet(one, other), meet(other, one)), (both, both), "{one} {other}");
        }
    }

    #[test]
    fn addresses_have_a_host_and_a_port() {
        for (url, expected) in [
            ("mqtt://10.0.0.1", Some(("10.0.0.1:1883", false))),
            ("mqtts://[fd00::1]/", Some(("[fd00::1]:8883", true))),
            ("mqtts://[fd00::1]:1", Some(("[fd00::1]:1", true))),
            ("mqtt://a:b", None),
            ("mqtt://", None),
            ("a:1883", None),
        ] {
            let expected = expected.map(|(address, secure)| (address.to_owned(), secure));
            assert_eq!(address(url), expected, "{url}");
        }
    }
}
