//! Lets the next chunk of a body into memory (I7). A slow client gives its room up when others need it, and asks again
//! once its chunk is whole: so many slow uploads keep nobody out.

use std::time::Duration;

use benteng_host::planted::{Bug, planted};
use benteng_host::timeout_out_of_line;
use benteng_keys::{CHUNK_PLAIN, Dek, FRAME_PLAIN};

use crate::body::{Cut, Cutter};
use crate::budget::Permit;
use crate::core::Core;
use crate::spool::Spool;
use crate::{Error, Result};

/// A body is slow if it takes so long for so many bytes: 2 MiB a second. That its door is busy is not its fault.
const SLOW_AFTER: Duration = Duration::from_millis(125);
const STEP: usize = 256 << 10;
/// What a slow body gathers in memory before that goes to its spool.
const BLOCK: usize = FRAME_PLAIN;
/// Room for bodies of one block alone. Large ones give theirs back only when a disk has synced, a second apart under load.
pub(crate) const SMALL_BYTES: usize = 1 << 20;

/// The next cut of a body for the blob of `dek`, and the room for it.
///
/// Errors: `Body`, `Length`, `TooLarge`; `Unavailable` if there is no room in time. Cancellation: the body is lost.
pub(crate) async fn next_cut(core: &Core, dek: &Dek, cutter: &mut Cutter) -> Result<(Permit, Option<Cut>)> {
    let share = cutter.expected().max(1);
    let spare = (share <= BLOCK).then(|| core.small_writes.try_take(share)).flatten();
    let permit = match spare {
        Some(permit) => permit,
        None => room(core, cutter.total() > 0, share).await?,
    };
    if share > BLOCK {
        // Boxed, so that the futures of small writes stay small.
        return Box::pin(gather_large(core, dek, cutter, (share, permit))).await;
    }
    cutter.gather(CHUNK_PLAIN).await?;
    Ok((permit, cutter.cut()))
}

/// Under overload new bodies are refused. To refuse one midway would waste all that it has sent (decision 0055).
async fn room(core: &Core, begun: bool, share: usize) -> Result<Permit> {
    let wait = if begun {
        core.limits.queued_max
    } else if share > BLOCK && !planted(Bug::UploadRefusedEarly) {
        core.limits.upload_admission
    } else {
        core.limits.admission
    };
    core.writes.take_within(&*core.host.clock, share, wait).await
}

async fn gather_large(
    core: &Core,
    dek: &Dek,
    cutter: &mut Cutter,
    (share, permit): (usize, Permit),
) -> Result<(Permit, Option<Cut>)> {
    let Some(spool) = gather_until_in_the_way(core, dek, cutter).await? else {
        return Ok((permit, cutter.cut()));
    };
    let mut spool = spool.append(cutter.set_aside()).await?;
    drop(permit);
    while !cutter.gather(BLOCK).await? {
        // The reserve is the log's and the state's (O6).
        if core.copies.disk().fill().under_reserve {
            return Err(Error::Unavailable {
                why: "this node has no room left for a slow upload".to_owned(),
            });
        }
        spool = spool.append(cutter.set_aside()).await?;
    }
    let permit = room(core, true, share).await?;
    let aside = spool.take_back(cutter.gathered()).await?;
    cutter.put_back(aside);
    Ok((permit, cutter.cut()))
}

/// Gathers a whole cut in memory, or ends before that with a spool for it. A node whose disk takes nothing is still a
/// gateway: there the body keeps its room.
async fn gather_until_in_the_way(core: &Core, dek: &Dek, cutter: &mut Cutter) -> Result<Option<Spool>> {
    loop {
        match timeout_out_of_line(&*core.host.clock, SLOW_AFTER, cutter.gather_more(STEP)).await {
            Ok(Ok(false)) => {}
            Ok(whole) => return whole.map(|_| None),
            Err(_) if core.writes.is_short() && !core.copies.disk().fill().under_reserve => break,
            Err(_) => {}
        }
    }
    match core.spools.open(&core.host, dek).await {
        Ok(spool) => Ok(Some(spool)),
        Err(e) => {
            tracing::warn!(error = %e, "a slow upload stays in memory and may keep others waiting; look at the disk");
            cutter.gather(CHUNK_PLAIN).await.map(|_| None)
        }
    }
}
