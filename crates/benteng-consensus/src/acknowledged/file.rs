//! A small file that lies beside the log's directory, is named after it, and may be lost.

use std::path::PathBuf;
use std::sync::Arc;

use benteng_host::{Disk, small_file};
use benteng_meta::codec::{self, Versioned};
use benteng_meta::ids::StoreId;
use bytes::Bytes;

use crate::group::GroupOptions;

pub(super) struct SideFile {
    store: StoreId,
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    name: String,
}

impl SideFile {
    pub(super) fn new(options: &GroupOptions, extension: &str) -> SideFile {
        SideFile {
            store: options.store,
            disk: options.host.disk.clone(),
            dir: options.dir.parent().unwrap_or(&options.dir).to_owned(),
            name: format!("{}.{extension}", options.dir.file_name().unwrap_or_default().display()),
        }
    }

    /// `None`: it is not there, or not readable, which the log is told.
    pub(super) async fn read<T: Versioned>(&self) -> Option<T> {
        let bytes = small_file::read(&*self.disk, &self.dir.join(&self.name)).await.transpose()?;
        let read = bytes.map_err(|e| e.to_string()).and_then(|bytes| decode(self.store, &bytes));
        read.inspect_err(|why| {
            tracing::warn!(file = self.name, why, "a file is not readable; it is written again");
        })
        .ok()
    }

    pub(super) async fn replace(&self, content: impl Versioned) -> benteng_host::Result<()> {
        let bytes = encode(self.store, &content);
        small_file::replace(&*self.disk, &self.dir, &self.name, bytes).await
    }
}

fn encode(store: StoreId, content: &impl Versioned) -> Bytes {
    small_file::summed(&[store.0.as_bytes(), &codec::encode(content)[..]].concat())
}

/// A file that a wipe has missed may be of another site, and would end the nodes of this one.
fn decode<T: Versioned>(store: StoreId, bytes: &[u8]) -> Result<T, String> {
    let content =
        small_file::checked(bytes)?.strip_prefix(store.0.as_bytes()).ok_or("it is of another store")?;
    codec::decode(content).map_err(|e| e.to_string())
}

#[cfg(test)]
mod tests {
    use benteng_meta::ids::NodeId;
    use uuid::Uuid;

    use super::*;
    use crate::wire::{WireAcknowledged, WireLogId};

    #[test]
    fn the_file_is_written_as_ever_and_believed_only_if_whole_and_of_this_store() {
        let store = StoreId(Uuid::from_u128(7));
        let file =
            encode(store, &WireAcknowledged([(NodeId(2), WireLogId { term: 299, index: 900 })].into()));
        benteng_host::golden::hold("acknowledged", 1, &[("file".into(), file.to_vec())], &|_, bytes| {
            Ok(encode(store, &decode::<WireAcknowledged>(store, bytes)?).to_vec())
        });
        assert!(decode::<WireAcknowledged>(StoreId(Uuid::from_u128(8)), &file).is_err());
        for at in 0..file.len() {
            let mut flipped = file.to_vec();
            flipped[at] ^= 1;
            assert!(
                decode::<WireAcknowledged>(store, &flipped).is_err()
                    && decode::<WireAcknowledged>(store, &file[..at]).is_err(),
                "byte {at}"
            );
        }
    }
}
