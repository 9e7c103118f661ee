//! Feeds that authorities publish: earthquakes, warnings. The node that leads the site looks at each again and again; what
//! it finds are events of the command centre. The table knows which it has, so that another node may go on at any time.

use std::collections::HashMap;
use std::time::Duration;

use benteng_consensus::Group;
use benteng_events::{BODY_MAX, Link};
use benteng_ingest::events::Told;
use benteng_ingest::{Feeds, Room, known_by};
use reqwest::header::{ETAG, HeaderMap, HeaderValue, IF_MODIFIED_SINCE, IF_NONE_MATCH, LAST_MODIFIED};
use reqwest::redirect::Policy;
use reqwest::{Certificate, Client, StatusCode, Url};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::heard::{self, Key};
use crate::rules::Feed;

/// Between two looks whether this node is to follow.
const LOOK: Duration = Duration::from_millis(500);
/// What a document may take to come.
const ANSWER: Duration = Duration::from_secs(60);
/// Alerts of one feed that are fetched; those behind them come at the next look.
const LINKS_MAX: usize = 100;
/// Looks at which an alert is asked for that seems to be none: a list may be out before its alerts are.
const TRIES: u8 = 10;
/// Redirects on the way to one document.
const REDIRECTS_MAX: usize = 3;

/// Why a feed has nothing to say.
#[derive(Debug, thiserror::Error)]
enum Fault {
    #[error("{0}")]
    Http(reqwest::Error),
    #[error("it answers {0}")]
    Status(StatusCode),
    #[error("it is longer than 8 MiB")]
    Long,
    #[error(
        "it, or an alert of it, redirects to another server or too often; if the feed has moved, set its `url` anew"
    )]
    Moved,
    #[error("nothing in it can be read: {0}")]
    Unreadable(String),
    #[error("{file}: {why}")]
    File { file: String, why: String },
    #[error("{0}")]
    Ingest(#[from] benteng_ingest::Error),
    #[error("it met a defect of this node")]
    Defect,
}

impl Fault {
    /// Whether it is said of the document, not of how its server or this site is just now.
    fn lasts(&self) -> bool {
        match self {
            Fault::Status(StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS) => false,
            Fault::Status(status) => status.is_client_error(),
            Fault::Long | Fault::Unreadable(_) => true,
            _ => false,
        }
    }
}

impl From<reqwest::Error> for Fault {
    fn from(error: reqwest::Error) -> Fault {
        // An address may hold a key.
        Fault::Http(error.without_url())
    }
}

/// Follows a feed whenever this node leads, until `stop` says true.
pub(crate) async fn follow(feed: Feed, feeds: Feeds, group: Group, mut stop: watch::Receiver<bool>) {
    let name = place(&feed.url);
    let away = metrics::gauge!("benteng_collector_feed_away", "feed" => name.clone());
    let (seen, last, alerts) = (HeaderMap::new(), None, HashMap::new());
    let mut follower = Follower { feed, feeds, name, client: None, seen, last, alerts };
    let mut said = String::new();
    while !*stop.borrow() {
        if !group.is_leader() {
            away.set(0);
            let _ = timeout(LOOK, stop.changed()).await;
            continue;
        }
        let looked = tokio::select! {
            looked = follower.look() => looked,
            _ = stop.changed() => return,
        };
        away.set(if looked.is_err() { 1 } else { 0 });
        let why = looked.err().map(|fault| fault.to_string()).unwrap_or_default();
        if why != said && !why.is_empty() {
            tracing::warn!(feed = %follower.name, %why, "a feed cannot be followed; it is tried again");
        }
        said = why;
        let _ = timeout(follower.feed.every, stop.changed()).await;
    }
}

/// An address without what may be secret.
fn place(url: &Url) -> String {
    format!("{}{}", url.host_str().unwrap_or_default(), url.path())
}

/// What was fetched, and the room that it takes (I7).
struct Document {
    key: Key,
    body: Vec<u8>,
    room: Room,
}

struct Follower {
    feed: Feed,
    feeds: Feeds,
    name: String,
    client: Option<Client>,
    /// What says that the document is as it was.
    seen: HeaderMap,
    /// Its octets, for servers that do not say so.
    last: Option<Key>,
    /// Alerts that it points to, by address and last change, and the tries that each has left: none if it is stored.
    alerts: HashMap<(String, i64), u8>,
}

impl Follower {
    /// Fetches the document, and the alerts that it points to, and stores what is new.
    async fn look(&mut self) -> Result<(), Fault> {
        let client = match &self.client {
            Some(client) => client.clone(),
            None => self.client.insert(client(&self.feed).await?).clone(),
        };
        let answer = client.get(self.feed.url.clone()).headers(self.seen.clone()).send().await?;
        if answer.status() == StatusCode::NOT_MODIFIED {
            return Ok(());
        }
        let mut seen = HeaderMap::new();
        for (told, asked) in [(ETAG, IF_NONE_MATCH), (LAST_MODIFIED, IF_MODIFIED_SINCE)] {
            if let Some(value) = answer.headers().get(told) {
                seen.insert(asked, HeaderValue::clone(value));
            }
        }
        let document = self.read(answer).await?;
        if self.last == Some(document.key) {
            return Ok(());
        }
        let last = Some(document.key);
        let links = self.store(document).await?;
        let alerts = links.into_iter().map(|link| {
            let entry = (link.url, link.updated.map_or(0, |updated| updated.0));
            let tries = self.alerts.get(&entry).copied().unwrap_or(TRIES);
            (entry, tries)
        });
        // A new map has a new order: the same alerts are not always the first.
        self.alerts = alerts.collect();
        self.fetch_missing(&client).await?;
        if self.alerts.values().all(|tries| *tries == 0) {
            (self.seen, self.last) = (seen, last);
        }
        Ok(())
    }

    /// Fetches alerts that are not stored yet. One that fails keeps out no other.
    async fn fetch_missing(&mut self, client: &Client) -> Result<(), Fault> {
        let missing = self.alerts.iter().filter(|(_, tries)| **tries > 0).take(LINKS_MAX);
        let missing: Vec<_> = missing.map(|(entry, tries)| (entry.clone(), *tries)).collect();
        let (began, mut outcome) = (Instant::now(), Ok(()));
        for (entry, mut tries) in missing {
            match self.fetch(client, &entry.0).await {
                Ok(()) => tries = 0,
                Err(fault) if fault.lasts() => {
                    tries -= 1;
                    if tries == 0 {
                        self.refuse(1, &fault.to_string());
                    }
                }
                Err(fault) => outcome = Err(fault),
            }
            self.alerts.insert(entry, tries);
            // The list may have newer ones by now.
            if began.elapsed() >= ANSWER {
                break;
            }
        }
        outcome
    }

    async fn fetch(&self, client: &Client, link: &str) -> Result<(), Fault> {
        let feed = &self.feed.url;
        let Some(alert) = feed.join(link).ok().filter(|alert| stays(feed, alert)) else {
            self.refuse(1, "it points to another place");
            return Ok(());
        };
        let alert = self.read(client.get(alert).send().await?).await?;
        self.store(alert).await.map(drop)
    }

    async fn read(&self, mut answer: reqwest::Response) -> Result<Document, Fault> {
        if answer.status().is_redirection() {
            return Err(Fault::Moved);
        }
        if !answer.status().is_success() {
            return Err(Fault::Status(answer.status()));
        }
        let mut body = Vec::new();
        while let Some(piece) = answer.chunk().await? {
            body.extend_from_slice(&piece);
            if body.len() > BODY_MAX {
                return Err(Fault::Long);
            }
        }
        // Only now: a server that stalls would keep the room from all senders. A feed has one body on its way.
        let room = self.feeds.room(body.len()).await?;
        Ok(Document { key: known_by(&[&body]), body, room })
    }

    /// Stores the events of a document; returns what it only points to.
    async fn store(&self, document: Document) -> Result<Vec<Link>, Fault> {
        let (form, name, arrived) = (self.feed.form.clone(), self.name.clone(), self.feeds.now());
        let read = tokio::task::spawn_blocking(move || {
            let Document { key, body, room } = document;
            let decoded = form.decode(&name, &body, arrived);
            let told = Told::new(&decoded.events, arrived, Some(key));
            drop(room);
            (decoded, told)
        });
        let (decoded, told) = read.await.map_err(|_| Fault::Defect)?;
        if let ([], [], [first, ..]) = (&*decoded.events, &*decoded.links, &*decoded.refused) {
            // Such as the page of a server under repair, which comes with 200.
            return Err(Fault::Unreadable(first.why.clone()));
        }
        let refuse = |count, why: &str| self.refuse(count, why);
        heard::store(&self.feeds, "feed", &decoded, told, |_| false, refuse).await?;
        Ok(decoded.links)
    }

    fn refuse(&self, count: u64, why: &str) {
        metrics::counter!("benteng_collector_refused_total", "door" => "feed").increment(count);
        tracing::warn!(feed = %self.name, why, "an event of a feed was refused");
    }
}

/// Whether `to` is at the server of `from`, and no less safe: whoever writes a feed sends this node nowhere else.
fn stays(from: &Url, to: &Url) -> bool {
    let is_upgrade = to.scheme() == "https" && from.port().is_none() && to.port().is_none();
    to.origin() == from.origin() || is_upgrade && to.host_str() == from.host_str()
}

async fn client(feed: &Feed) -> Result<Client, Fault> {
    let redirects = Policy::custom(|attempt| {
        let way = attempt.previous();
        let may = way.len() <= REDIRECTS_MAX && way.last().is_some_and(|from| stays(from, attempt.url()));
        if may { attempt.follow() } else { attempt.stop() }
    });
    let client = Client::builder()
        .timeout(ANSWER)
        .redirect(redirects)
        .user_agent(concat!("benteng/", env!("CARGO_PKG_VERSION")));
    let Some(file) = &feed.trusted else { return Ok(client.build()?) };
    let unusable = |why: String| Fault::File { file: file.display().to_string(), why };
    let pem = tokio::fs::read(file).await.map_err(|e| unusable(e.to_string()))?;
    let trusted = Certificate::from_pem_bundle(&pem).map_err(|e| unusable(e.to_string()))?;
    Ok(client.tls_certs_only(trusted).build()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_feed_leads_to_its_own_server_and_never_out_of_tls() {
        let url = |text: &str| Url::parse(text).expect("an address");
        for (from, to, expected) in [
            ("https://a.id/x", "https://a.id:443/y", true),
            ("http://a.id/x", "https://a.id/x", true),
            ("https://a.id/x", "http://a.id/x", false),
            ("https://a.id/x", "https://a.id:9000/x", false),
            ("https://a.id/x", "https://b.id/x", false),
        ] {
            assert_eq!(stays(&url(from), &url(to)), expected, "{from} to {to}");
        }
    }
}
