//! How much one node copies at once, and how fast, for repair and filling together. By bytes: small chunks wait for the disk
//! as long as large ones do, so many must share a sync.

use std::time::Duration;

use benteng_host::Mono;
use benteng_keys::CHUNK_PLAIN;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::copy::CopyError;
use crate::core::Core;

/// Small chunks at once: half of what a peer serves.
pub(crate) const SEATS: usize = 32;
/// Of the largest it is four.
const SEAT_BYTES: usize = 4 * CHUNK_PLAIN / SEATS;

/// All of one node.
pub(crate) struct Seats(Semaphore);

impl Default for Seats {
    fn default() -> Seats {
        Seats(Semaphore::new(SEATS))
    }
}

/// Those of one copy, until this is dropped.
pub(crate) struct Seated<'a> {
    core: &'a Core,
    seats: SemaphorePermit<'a>,
    since: Mono,
}

/// Waits for room for a chunk of so many plain bytes; who came first gets it first.
pub(crate) async fn take(core: &Core, bytes: usize) -> Result<Seated<'_>, CopyError> {
    let count = u32::try_from(bytes.div_ceil(SEAT_BYTES).clamp(1, SEATS)).unwrap_or(1);
    let seats = core.seats.0.acquire_many(count).await.map_err(|e| CopyError::Failed(e.to_string()))?;
    Ok(Seated { core, seats, since: core.host.clock.now() })
}

impl Seated<'_> {
    /// Leaves, but not before these seats' share of the rate allows for `bytes`.
    pub(crate) async fn leave(self, bytes: usize) {
        let share = self.core.rates().repair / SEATS as u64 * self.seats.num_permits() as u64;
        let micros = (bytes as u64).saturating_mul(1_000_000) / share.max(1);
        self.core.host.clock.sleep_until(self.since + Duration::from_micros(micros)).await;
    }
}
