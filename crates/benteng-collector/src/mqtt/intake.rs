//! Messages of one broker into the table of events, each once.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use benteng_events::{BODY_MAX, Decoded};
use benteng_ingest::events::Told;
use benteng_ingest::{Error, Feeds, Room, known_by};
use benteng_telemetry::Micros;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::packet::Message;
use crate::heard::{self, Key};
use crate::rules::Broker;

/// Between two tries while the site is busy, the first and the longest. There is no last one: the broker waits, too.
const PAUSE: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// A message that fails by itself for so long is set aside: none behind it is acknowledged meanwhile.
const PATIENCE: Duration = Duration::from_secs(300);
/// Between two lines of the log that say the same of many messages.
const QUIET: Duration = Duration::from_secs(10);

/// Takes what a broker sends.
pub(super) struct Intake {
    pub(super) broker: Broker,
    feeds: Feeds,
    /// By number: contents and keys of messages that are not acknowledged.
    open: Mutex<HashMap<u16, (Key, Key)>>,
    refused: Seldom,
    waits: Seldom,
}

/// When something was last told.
#[derive(Default)]
struct Seldom(Mutex<Option<Instant>>);

impl Seldom {
    /// Whether it is to be told again.
    fn is_due(&self) -> bool {
        let mut told = lock(&self.0);
        let is_due = told.is_none_or(|told| told.elapsed() > QUIET);
        if is_due {
            *told = Some(Instant::now());
        }
        is_due
    }
}

impl Intake {
    pub(super) fn new(broker: Broker, feeds: Feeds) -> Intake {
        Intake { broker, feeds, open: Mutex::default(), refused: Seldom::default(), waits: Seldom::default() }
    }

    /// Room for a packet of so many octets; waits for it as long as it takes (I7).
    pub(super) async fn room(&self, octets: usize) -> Room {
        loop {
            // What is longer than a message may be is not kept.
            if let Ok(room) = self.feeds.room(octets.min(BODY_MAX)).await {
                return room;
            }
        }
    }

    /// The broker counts anew.
    pub(super) fn forget(&self) {
        lock(&self.open).clear();
    }

    /// The broker was told that a message is stored: the next one may have its number.
    pub(super) fn close(&self, number: u16) {
        lock(&self.open).remove(&number);
    }

    /// What a message is known by, if its events have no time of their own.
    pub(super) fn key(&self, message: &Message) -> Key {
        known(&self.open, message)
    }

    /// Stores the events of a message; returns when they are durable, or never can be.
    ///
    /// Cancellation: some may be stored; under the same key they are not stored twice.
    pub(super) async fn take(self: &Arc<Self>, message: Message, key: Key) {
        let (message, arrived, mut pause) = (Arc::new(message), self.feeds.now(), PAUSE);
        let began = Instant::now();
        loop {
            let (intake, body) = (Arc::clone(self), Arc::clone(&message));
            let read = tokio::task::spawn_blocking(move || intake.read(&body, arrived, key)).await;
            let Ok(read) = read else { return self.refuse(&message, 1, "it met a defect of this node") };
            let stored = match read {
                Ok((decoded, told)) => self.store(&message, &decoded, told, began.elapsed()).await,
                Err(why) => return self.refuse(&message, 1, why),
            };
            match stored {
                Ok(()) => return,
                Err(e) if is_final(&e) => return self.refuse(&message, 1, &e.to_string()),
                Err(e) if self.waits.is_due() => tracing::info!(error = %e, "messages of a broker wait"),
                Err(_) => {}
            }
            sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    fn read(
        &self,
        message: &Message,
        arrived: Micros,
        key: Key,
    ) -> Result<(Decoded, benteng_ingest::Result<Option<Told>>), &'static str> {
        let payload = message.payload.as_ref().ok_or("it is too long: a message has 8 MiB at most")?;
        if payload.is_empty() {
            // So senders take back what was retained.
            return Ok((Decoded::default(), Ok(None)));
        }
        let named = self.broker.subscriptions.iter().find(|subscription| subscription.names(&message.topic));
        let named = named.ok_or("no rule names its topic any more")?;
        let decoded = named.decode(&message.topic, payload, arrived);
        let told = Told::new(&decoded.events, arrived, Some(key));
        Ok((decoded, told))
    }

    async fn store(
        &self,
        message: &Message,
        decoded: &Decoded,
        told: benteng_ingest::Result<Option<Told>>,
        waited: Duration,
    ) -> benteng_ingest::Result<()> {
        let refuse = |count, why: &str| self.refuse(message, count, why);
        heard::store(&self.feeds, "mqtt", decoded, told, |error: &Error| lasts(error, waited), refuse)
            .await?;
        if !decoded.links.is_empty() {
            self.refuse(message, 1, "it only points to alerts; publish those");
        }
        Ok(())
    }

    /// Counts what is not stored, and says why, now and then.
    fn refuse(&self, message: &Message, count: u64, why: &str) {
        metrics::counter!("benteng_collector_refused_total", "door" => "mqtt").increment(count);
        if self.refused.is_due() {
            tracing::warn!(broker = %self.broker.address, topic = ?message.topic, why, "a message was refused");
        }
    }
}

fn lock<T>(of: &Mutex<T>) -> MutexGuard<'_, T> {
    of.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A live message is new, even if it looks like the last one. One that comes again is known by its number only while we
/// have not acknowledged that: afterwards the broker may have given the number to another message, which we never saw.
/// Retained ones come with each new session, so they are known by what they say.
fn known(open: &Mutex<HashMap<u16, (Key, Key)>>, message: &Message) -> Key {
    let content = content(message);
    if message.retained {
        return content;
    }
    let new = (content, Uuid::new_v4().into_bytes());
    let Some(number) = message.number else { return new.1 };
    let mut open = lock(open);
    let known = open.entry(number).or_insert(new);
    if !message.again || known.0 != content {
        *known = new;
    }
    known.1
}

fn content(message: &Message) -> Key {
    known_by(&[message.topic.as_bytes(), b"\0", message.payload.as_deref().unwrap_or_default()])
}

/// Whether a message that has `waited` is to wait no longer for the table of events.
fn lasts(error: &Error, waited: Duration) -> bool {
    is_final(error) || waited >= PATIENCE && matches!(error, Error::Lake(_))
}

/// Whether the same message meets the same error for ever. Whatever is not surely so is tried again: waiting loses nothing.
fn is_final(error: &Error) -> bool {
    use benteng_lake::Error as Lake;
    match error {
        Error::Name { .. } => true,
        Error::Lake(error) => matches!(
            error,
            Lake::BadArgument(_) | Lake::BadValue(_) | Lake::NotSupported { .. } | Lake::TooComplex { .. }
        ),
        // Of several requests together: it is not known whose fault it is.
        Error::Busy | Error::Shared(_) | Error::Objects(_) | Error::Reader(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_busy_site_is_waited_for_without_end() {
        let own = Error::Lake(benteng_lake::Error::Panicked);
        assert!(!lasts(&own, PAUSE_MAX));
        assert!(lasts(&own, PATIENCE));
        assert!(!lasts(&Error::Busy, Duration::MAX));
    }

    #[test]
    fn only_what_cannot_be_another_message_is_the_same() {
        let message = |number, again, payload: &str| Message {
            topic: "pompa/1".into(),
            number,
            again,
            retained: false,
            payload: Some(payload.into()),
        };
        let open = Mutex::default();
        let key = |message: &Message| known(&open, message);
        let first = key(&message(Some(7), false, "on"));
        assert_eq!(first, key(&message(Some(7), true, "on")), "it comes again");
        assert_ne!(first, key(&message(Some(7), true, "off")), "another one, that was lost on its way");
        let second = key(&message(Some(7), false, "on"));
        assert_ne!(first, second, "a live one is new");
        lock(&open).remove(&7);
        assert_ne!(second, key(&message(Some(7), true, "on")), "the number was free");
        assert_ne!(key(&message(None, false, "on")), key(&message(None, false, "on")));
        let retained = Message { retained: true, ..message(Some(8), false, "on") };
        assert_eq!(key(&retained), key(&Message { number: Some(9), ..retained.clone() }));
    }
}
