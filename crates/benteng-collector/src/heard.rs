//! What brokers and authorities say, on its way into the table of events.

use benteng_events::Decoded;
use benteng_ingest::Feeds;
use benteng_ingest::events::Told;
use benteng_lake::Viewer;

/// What a message or a document is known by.
pub(crate) type Key = [u8; 16];

/// Stores the events that were read; `refuse` hears how many are not stored, and why. `door`: what counts them.
///
/// Errors: some may be stored; under the same keys they are not stored twice.
pub(crate) async fn store(
    feeds: &Feeds,
    door: &'static str,
    decoded: &Decoded,
    told: benteng_ingest::Result<Option<Told>>,
    refuse: impl Fn(u64, &str),
) -> benteng_ingest::Result<()> {
    let unfit = match told? {
        Some(told) => told.store(feeds, &Viewer::site().0, None).await?,
        None => Vec::new(),
    };
    let mut stored = u64::try_from(decoded.events.len()).unwrap_or_default();
    for unfit in unfit {
        stored = stored.saturating_sub(unfit.rows);
        refuse(unfit.rows, &unfit.why);
    }
    if let Some(first) = decoded.refused.first() {
        refuse(decoded.dropped(), &format!("item {}: {}", first.at, first.why));
    }
    metrics::counter!("benteng_collector_rows_total", "door" => door).increment(stored);
    Ok(())
}
