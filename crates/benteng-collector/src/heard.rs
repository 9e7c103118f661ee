//! What brokers and authorities say, on its way into the table of events.

use benteng_events::Decoded;
use benteng_ingest::events::{ASIDE, SCHEMA, Told};
use benteng_ingest::{Error, Feeds};
use benteng_lake::Viewer;

/// What a message or a document is known by.
pub(crate) type Key = [u8; 16];

/// Stores the events that were read; `refuse` hears how many are not stored, and why. `door`: what counts them.
/// If some do not fit the table, or meet an error there that `lasts`, all are set aside: they will not come again (I1).
///
/// Errors: some may be stored; under the same keys they are not stored twice.
pub(crate) async fn store(
    feeds: &Feeds,
    door: &'static str,
    decoded: &Decoded,
    told: benteng_ingest::Result<Option<Told>>,
    lasts: impl Fn(&Error) -> bool,
    refuse: impl Fn(u64, &str),
) -> benteng_ingest::Result<()> {
    let mut stored = u64::try_from(decoded.events.len()).unwrap_or_default();
    if let Some(told) = told? {
        let site = Viewer::site().0;
        let unfit: Vec<(u64, String)> = match told.store(feeds, &site, None).await {
            Ok(unfit) => unfit.into_iter().map(|unfit| (unfit.rows, unfit.why)).collect(),
            Err(e) if lasts(&e) => vec![(stored, e.to_string())],
            Err(e) => return Err(e),
        };
        if !unfit.is_empty() {
            told.set_aside(feeds, &site).await?;
        }
        for (rows, why) in unfit {
            stored = stored.saturating_sub(rows);
            refuse(
                rows,
                &format!(
                    "it is kept in {SCHEMA}.{ASIDE}; mend the table of events, then copy it there: {why}"
                ),
            );
        }
    }
    if let Some(first) = decoded.refused.first() {
        refuse(decoded.dropped(), &format!("item {}: {}", first.at, first.why));
    }
    metrics::counter!("benteng_collector_rows_total", "door" => door).increment(stored);
    Ok(())
}
