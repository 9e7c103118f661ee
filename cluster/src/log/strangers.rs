//! A limit on the lines that anybody can cause without logging in. Their flood would fill the disk, or make journald
//! drop the lines that say who did what. Such a line says so itself, by `stranger = true`; no other is ever left out.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{fmt, io, mem, thread};

use tracing::field::Field;
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

/// Lines of one call site in one period.
const LINES_MAX: u64 = 100;
const PERIOD: Duration = Duration::from_secs(10);
/// The field that marks a call site. Its value is not looked at: users and strangers need a call site each.
const MARK: &str = "stranger";

/// The accounts of this period, by call site: a flood at one door hides nothing at another.
#[derive(Clone, Default)]
pub(super) struct Limit(Arc<Mutex<BTreeMap<&'static str, Account>>>);

struct Account {
    message: String,
    lines: u64,
}

impl Limit {
    /// A limit whose periods a thread ends. Like the log, that lives as long as the process.
    pub(super) fn start() -> io::Result<Limit> {
        let limit = Limit::default();
        let counted = limit.clone();
        thread::Builder::new().name("log-limit".into()).spawn(move || counted.tell())?;
        Ok(limit)
    }

    fn tell(&self) {
        loop {
            thread::sleep(PERIOD);
            for (like, lines) in self.end_period() {
                tracing::warn!(like, lines, "lines about strangers were left out");
            }
        }
    }

    /// Counts anew; returns how many lines were left out, with their message.
    fn end_period(&self) -> Vec<(String, u64)> {
        let accounts = mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner));
        let over = accounts.into_values().filter(|account| account.lines > LINES_MAX);
        over.map(|account| (account.message, account.lines - LINES_MAX)).collect()
    }
}

impl<S: Subscriber> Layer<S> for Limit {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let site = event.metadata();
        if site.fields().field(MARK).is_none() {
            return true;
        }
        let mut accounts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // An event is named for its file and line.
        let account =
            accounts.entry(site.name()).or_insert_with(|| Account { message: message(event), lines: 0 });
        account.lines += 1;
        account.lines <= LINES_MAX
    }
}

fn message(event: &Event<'_>) -> String {
    let mut message = String::new();
    event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
        if field.name() == "message" {
            message = format!("{value:?}");
        }
    });
    message
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    struct Written(Arc<AtomicU64>);

    impl<S: Subscriber> Layer<S> for Written {
        fn on_event(&self, _: &Event<'_>, _: Context<'_, S>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn only_lines_about_strangers_are_left_out_and_they_are_counted() {
        let (limit, written) = (Limit::default(), Arc::new(AtomicU64::new(0)));
        let log = tracing_subscriber::registry().with(Written(Arc::clone(&written))).with(limit.clone());
        let _installed = tracing::subscriber::set_default(log);
        for _period in 0..2 {
            for _ in 0..150 {
                tracing::info!(principal = "ani", "request");
                tracing::info!(stranger = true, "request");
                tracing::info!(stranger = true, "login");
            }
            tracing::info!(stranger = true, "rare");
            assert_eq!(written.swap(0, Ordering::Relaxed), 150 + 2 * LINES_MAX + 1);
            let mut left_out = limit.end_period();
            left_out.sort();
            assert_eq!(left_out, [("login".to_owned(), 50), ("request".to_owned(), 50)]);
        }
    }
}
