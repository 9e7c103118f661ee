//! Chunk store and group share the ordered store: where the index of the one is damaged, the other replaces it (S6).

use benteng_chunks::Store;
use benteng_consensus::{Group, GroupOptions};
use benteng_meta::ids::StoreId;

use crate::{Error, Result};

type Opened = std::result::Result<Store, benteng_chunks::Error>;

/// The id of a chunk store that has opened, or would have but for its index. Errors: why else it has not.
pub(crate) fn store_id(opened: &Opened) -> Result<StoreId> {
    match opened {
        Ok(store) => Ok(store.id()),
        Err(benteng_chunks::Error::Index { store, .. }) => Ok(*store),
        Err(e) => Err(Error::Unavailable { why: format!("the chunk store does not open: {e}") }),
    }
}

/// Starts the group beside a store that has a [`store_id`]. Errors: also after a damaged index was mended, for the next start.
pub(crate) async fn with_group(opened: Opened, options: GroupOptions) -> Result<(Store, Group)> {
    match opened {
        Ok(store) => Ok((store, Group::start(options).await?)),
        Err(damage) => Err(Group::mend(options, damage.to_string()).await.into()),
    }
}
