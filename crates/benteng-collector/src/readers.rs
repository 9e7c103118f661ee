//! Datagrams to rows, one reader for each port.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use benteng_telemetry::flow::{Batch, Templates};
use benteng_telemetry::syslog::{self, MessageRows, Source};
use benteng_telemetry::trap::{self, TrapRows, Trusted};
use benteng_telemetry::{Decoded, Micros};
use tokio::time::Instant;

use crate::notes;
use crate::outbox::Parcel;

/// Between two looks whether exporters have told new templates.
const SAVED: Duration = Duration::from_secs(5);

/// Reads what comes to a port.
pub(crate) trait Reader: Send + 'static {
    /// What it reads.
    const DOOR: &'static str;
    /// Takes in a datagram.
    fn read(&mut self, from: SocketAddr, datagram: &[u8], arrived: Micros);
    /// How many rows wait.
    fn len(&self) -> usize;
    /// The rows so far.
    fn take(&mut self) -> Parcel;
    /// What it must not forget, now and then: a file and its bytes.
    fn state(&mut self) -> Option<(PathBuf, Vec<u8>)> {
        None
    }
}

fn refused(door: &'static str, count: u64) {
    metrics::counter!("benteng_collector_refused_total", "door" => door).increment(count);
}

/// Syslog.
pub(crate) struct Logs {
    rows: MessageRows,
    offset: i32,
}

impl Logs {
    pub(crate) fn new(offset: i32) -> Logs {
        Logs { rows: MessageRows::default(), offset }
    }

    /// Takes in one message.
    pub(crate) fn message(&mut self, from: IpAddr, octets: &[u8], arrived: Micros) {
        let source = Source { address: from, offset: self.offset };
        self.rows.push(&syslog::message(octets, &source, arrived));
    }
}

impl Reader for Logs {
    const DOOR: &'static str = "syslog";

    fn read(&mut self, from: SocketAddr, datagram: &[u8], arrived: Micros) {
        self.message(from.ip(), datagram, arrived);
    }

    fn len(&self) -> usize {
        self.rows.len()
    }

    fn take(&mut self) -> Parcel {
        Parcel { tables: self.rows.take().into_iter().collect(), answers: Vec::new() }
    }
}

/// NetFlow, IPFIX and sFlow.
pub(crate) struct Flows {
    templates: Templates,
    batch: Batch,
    file: PathBuf,
    saved: Vec<u8>,
    looked: Instant,
    /// Exporters whose flows waited for a template when it was last looked.
    waiting: Vec<IpAddr>,
    /// Whether it was said that templates of other ports are used.
    borrows: bool,
}

impl Flows {
    /// With the templates that were saved last.
    pub(crate) async fn open(file: PathBuf) -> Flows {
        let saved = tokio::fs::read(&file).await.unwrap_or_default();
        let templates = match Templates::load(&saved) {
            Ok(templates) => templates,
            Err(e) => {
                if !saved.is_empty() {
                    tracing::warn!(file = %file.display(), "{e}");
                }
                Templates::default()
            }
        };
        let (batch, looked, waiting) = (Batch::default(), Instant::now(), Vec::new());
        Flows { templates, batch, file, saved, looked, waiting, borrows: false }
    }

    /// Says which exporters' flows cannot be read yet, when these are others than before.
    fn tell(&mut self) {
        const NAMED: usize = 10;
        let sets = self.templates.waiting();
        let waiting: Vec<IpAddr> = sets.keys().copied().collect();
        if waiting.iter().any(|exporter| !self.waiting.contains(exporter)) {
            let named: Vec<_> = sets.iter().take(NAMED).collect();
            tracing::warn!(exporters = sets.len(), sets = ?named, "flows wait until their exporters tell their templates again");
        }
        self.waiting = waiting;
        if self.templates.held().borrowed > 0 && !self.borrows {
            tracing::info!(
                "an exporter sends flows from ports where it tells no template; that of its other ports is used"
            );
            self.borrows = true;
        }
    }
}

impl Reader for Flows {
    const DOOR: &'static str = "flow";

    fn read(&mut self, from: SocketAddr, datagram: &[u8], arrived: Micros) {
        self.templates.read(from, datagram, arrived, &mut self.batch);
    }

    fn len(&self) -> usize {
        self.batch.len()
    }

    fn take(&mut self) -> Parcel {
        let decoded: Decoded = self.batch.take();
        if decoded.dropped() > 0 {
            refused(Self::DOOR, decoded.dropped());
            if let Some(first) = decoded.refused.first() {
                tracing::debug!(why = %first.why, "flow records were refused");
            }
        }
        Parcel::of(decoded)
    }

    fn state(&mut self) -> Option<(PathBuf, Vec<u8>)> {
        if self.looked.elapsed() < SAVED {
            return None;
        }
        self.looked = Instant::now();
        self.tell();
        let state = self.templates.save();
        if state == self.saved {
            return None;
        }
        self.saved.clone_from(&state);
        Some((self.file.clone(), state))
    }
}

/// SNMP traps and informs.
pub(crate) struct Traps {
    rows: TrapRows,
    answers: Vec<(SocketAddr, Vec<u8>)>,
    trusted: Trusted,
}

impl Traps {
    pub(crate) fn new(trusted: Trusted) -> Traps {
        Traps { rows: TrapRows::default(), answers: Vec::new(), trusted }
    }
}

impl Reader for Traps {
    const DOOR: &'static str = "trap";

    fn read(&mut self, from: SocketAddr, datagram: &[u8], arrived: Micros) {
        let found = match trap::decode(datagram, &mut self.trusted, arrived) {
            Ok(found) => found,
            Err(e) => {
                refused(Self::DOOR, 1);
                tracing::debug!(%from, why = %e, "a datagram was refused; see `collector.communities` and `collector.snmp_users`");
                return;
            }
        };
        self.rows.push(&found.row(from.ip(), arrived));
        self.answers.extend(found.answer.map(|answer| (from, answer)));
    }

    fn len(&self) -> usize {
        self.rows.len()
    }

    fn take(&mut self) -> Parcel {
        Parcel { tables: self.rows.take().into_iter().collect(), answers: std::mem::take(&mut self.answers) }
    }
}

/// Replaces a file whole.
pub(crate) async fn save(file: &Path, bytes: &[u8]) {
    if let Err(e) = notes::replace(file, bytes).await {
        tracing::warn!(file = %file.display(), error = %e, "flow templates are not kept; after a restart exporters tell them again");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pain 17.
    #[tokio::test]
    async fn templates_of_flows_survive_a_restart() {
        let file = std::env::temp_dir().join(format!("benteng-templates-{}", uuid::Uuid::new_v4()));
        let from = SocketAddr::from(([127, 0, 0, 1], 2055));
        // NetFlow 9: its head, then a set; template 256 has source, destination, bytes and packets.
        let datagram =
            |set: &[u8]| [&[0, 9, 0, 1, 0, 0, 0, 9, 0x69, 0x46, 0, 0, 0, 0, 0, 1, 0, 0, 0, 7], set].concat();
        let template = [0, 0, 0, 24, 1, 0, 0, 4, 0, 8, 0, 4, 0, 12, 0, 4, 0, 1, 0, 4, 0, 2, 0, 4];
        let flow = [1, 0, 0, 20, 10, 0, 0, 1, 10, 0, 0, 2, 0, 0, 3, 0, 0, 0, 0, 2];
        let mut flows = Flows::open(file.clone()).await;
        flows.read(from, &datagram(&template), Micros(0));
        flows.looked -= SAVED;
        let (to, state) = flows.state().expect("something new to keep");
        save(&to, &state).await;
        let mut flows = Flows::open(file.clone()).await;
        flows.read(from, &datagram(&flow), Micros(0));
        assert_eq!(flows.len(), 1);
        tokio::fs::remove_file(file).await.expect("a file");
    }
}
