//! Batches on their way into tables: a few may wait, so that memory is bounded (I7).

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use benteng_ingest::{Error, Feeds, Owners};
use benteng_lake::{Viewer, find_cause};
use benteng_telemetry::{Decoded, Micros, Rows};
use tokio::net::UdpSocket;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

/// So long holds what was read of whose addresses are.
const OWNERS_FRESH: Duration = Duration::from_secs(10);
/// The schema of all that devices send.
const SCHEMA: &str = "network";
/// Batches that wait.
const WAITING: usize = 4;
/// Between two tries while the site is busy, and how many there are: a minute without a quorum loses nothing that found room.
const PAUSE: Duration = Duration::from_millis(250);
const TRIES: usize = 240;

/// Rows of many messages, and what their senders get once they are durable.
#[derive(Default)]
pub(crate) struct Parcel {
    pub(crate) tables: Vec<Rows>,
    pub(crate) answers: Vec<(SocketAddr, Vec<u8>)>,
}

impl Parcel {
    pub(crate) fn of(decoded: Decoded) -> Parcel {
        Parcel { tables: decoded.tables, answers: Vec::new() }
    }

    fn len(&self) -> u64 {
        self.tables.iter().map(|table| u64::try_from(table.rows.num_rows()).unwrap_or_default()).sum()
    }
}

/// Where a port puts its batches.
#[derive(Clone)]
pub(crate) struct Outbox {
    door: &'static str,
    waiting: mpsc::Sender<Parcel>,
    feeds: Feeds,
}

impl Outbox {
    /// An outbox, and what empties it into tables. `socket`: by which senders get their answers.
    pub(crate) fn open(
        door: &'static str,
        feeds: Feeds,
        socket: Option<Arc<UdpSocket>>,
    ) -> (Outbox, impl Future<Output = ()> + Send) {
        let (waiting, parcels) = mpsc::channel(WAITING);
        (Outbox { door, waiting, feeds: feeds.clone() }, deliver(door, feeds, parcels, socket))
    }

    /// The time of what arrives now.
    pub(crate) fn now(&self) -> Micros {
        self.feeds.now()
    }

    /// Gives a batch away if there is room; else it is lost, and counted.
    pub(crate) fn offer(&self, parcel: Parcel) {
        if let Err(full) = self.waiting.try_send(parcel) {
            lost(self.door, full.into_inner().len());
        }
    }

    /// Gives a batch away when there is room.
    pub(crate) async fn give(&self, parcel: Parcel) {
        if let Err(closed) = self.waiting.send(parcel).await {
            lost(self.door, closed.0.len());
        }
    }
}

fn lost(door: &'static str, rows: u64) {
    metrics::counter!("benteng_collector_lost_rows_total", "door" => door).increment(rows);
}

async fn deliver(
    door: &'static str,
    feeds: Feeds,
    mut parcels: mpsc::Receiver<Parcel>,
    socket: Option<Arc<UdpSocket>>,
) {
    let mut owners = Known::default();
    while let Some(mut parcel) = parcels.recv().await {
        owners.name(&feeds, &mut parcel.tables).await;
        let stored = store(&feeds, &parcel).await;
        metrics::counter!("benteng_collector_rows_total", "door" => door).increment(stored);
        if stored < parcel.len() {
            // It is not known whose rows are missing, so nobody is answered (I1).
            lost(door, parcel.len() - stored);
            continue;
        }
        for (socket, (to, answer)) in socket.iter().cycle().zip(&parcel.answers) {
            if let Err(e) = socket.send_to(answer, to).await {
                tracing::debug!(%to, error = %e, "a device did not get its answer; it will send again");
            }
        }
    }
}

/// Whose addresses and links are, as was read last.
#[derive(Default)]
struct Known {
    read: Option<Instant>,
    owners: Owners,
}

impl Known {
    /// Writes beside rows whose they are. While the site cannot say, what it said last holds.
    async fn name(&mut self, feeds: &Feeds, tables: &mut [Rows]) {
        if self.read.is_none_or(|read| read.elapsed() > OWNERS_FRESH) {
            match Owners::read(feeds).await {
                Ok(owners) => self.owners = owners,
                Err(e) => tracing::info!(error = %e, "whose addresses are is not known anew"),
            }
            self.read = Some(Instant::now());
        }
        for table in tables {
            if let Err(e) = self.owners.name(table) {
                tracing::warn!(error = %e, table = %table.table, "rows do not say whose they are");
            }
        }
    }
}

/// Stores a batch, known by a number of its own: tried again, it is not there twice (H5). Returns how many rows are stored.
async fn store(feeds: &Feeds, parcel: &Parcel) -> u64 {
    let key = Some(Uuid::new_v4().into_bytes());
    let mut left = TRIES;
    loop {
        let error = match feeds.store(&Viewer::site().0, SCHEMA, key, parcel.tables.clone(), None).await {
            Ok(unfit) => {
                for unfit in &unfit {
                    tracing::warn!(table = %unfit.table, rows = unfit.rows, why = %unfit.why, "rows do not fit their table");
                }
                return parcel.len().saturating_sub(unfit.iter().map(|unfit| unfit.rows).sum());
            }
            Err(e) => e,
        };
        if left == TRIES {
            tracing::info!(%error, "rows of devices wait");
        }
        left = left.saturating_sub(cost(&error));
        if left == 0 {
            tracing::warn!(rows = parcel.len(), %error, "rows of devices are lost");
            return 0;
        }
        sleep(PAUSE).await;
    }
}

/// How many of its tries a batch loses by an error: others wait behind what may never be stored.
fn cost(error: &Error) -> usize {
    match error {
        Error::Lake(error) => cost_of_lake(error),
        Error::Shared(error) => cost_of_lake(error),
        Error::Name { .. } => TRIES,
        Error::Busy | Error::Objects(_) | Error::Reader(_) => 1,
    }
}

fn cost_of_lake(error: &benteng_lake::Error) -> usize {
    use benteng_lake::Error as Lake;
    const UNCERTAIN: usize = TRIES / 8;
    match error {
        // Said of the rows and their table, as they are.
        Lake::Denied(_) | Lake::BadArgument(_) | Lake::BadValue(_) | Lake::NotSupported { .. } => TRIES,
        Lake::WrongKind { .. } | Lake::BadMetadata(_) => TRIES,
        // Others change the table just now, or the name is a view's.
        Lake::Conflict { .. } => UNCERTAIN,
        Lake::Engine(error) => find_cause::<Lake>(error).map_or(UNCERTAIN, cost_of_lake),
        _ => 1,
    }
}

#[cfg(test)]
mod tests {
    use benteng_lake::Error as Lake;

    use super::*;

    #[test]
    fn what_will_never_be_stored_holds_up_nobody_for_long() {
        let unfit = || Lake::BadArgument("column \"time\" holds Boolean".into());
        let conflict = Lake::Conflict { table: "syslog".into(), why: "it is no table".into() };
        for (error, expected) in [
            (Error::Lake(unfit()), TRIES),
            (Error::Shared(Arc::new(Lake::Engine(unfit().into()))), TRIES),
            (Error::Lake(conflict), TRIES / 8),
            (Error::Busy, 1),
            (Error::Shared(Arc::new(Lake::Engine(Lake::Cancelled.into()))), 1),
        ] {
            assert_eq!(cost(&error), expected, "{error}");
        }
    }
}
