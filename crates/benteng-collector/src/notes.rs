//! Small files in which the collector notes what it has learnt, for its next start.

use std::io;
use std::path::Path;

use tokio::fs::{self, File};

/// Replaces a file whole: after a power cut it holds what it held, or these bytes.
pub(crate) async fn replace(file: &Path, bytes: &[u8]) -> io::Result<()> {
    let next = file.with_extension("new");
    fs::write(&next, bytes).await?;
    // Else the name may reach the disk before the bytes, and the file is empty.
    File::open(&next).await?.sync_data().await?;
    fs::rename(&next, file).await
}
