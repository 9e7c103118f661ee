//! Files that are written whole and replaced in one step: after a crash the old contents are there, or the new ones.

use std::path::Path;

use bytes::Bytes;

use crate::{Disk, Open, Result};

/// A longer one is none of ours.
const BYTES_MAX: usize = 1 << 20;

/// Replaces the file `name` in `dir` durably, by way of `<name>.new`.
///
/// Errors and cancellation: it has the old contents or the new ones.
pub async fn replace(disk: &dyn Disk, dir: &Path, name: &str, bytes: Bytes) -> Result<()> {
    let temporary = dir.join(format!("{name}.new"));
    match disk.remove(&temporary).await {
        Err(e) if !e.is_not_found() => return Err(e),
        _ => {}
    }
    let file = disk.open(&temporary, Open::CreateNew).await?;
    file.write_at(0, vec![bytes]).await?;
    file.sync_data().await?;
    disk.rename(&temporary, &dir.join(name)).await?;
    disk.sync_dir(dir).await
}

/// The first MiB of a file; `None` if there is no such file.
pub async fn read(disk: &dyn Disk, path: &Path) -> Result<Option<Bytes>> {
    match disk.open(path, Open::Read).await {
        Err(e) if e.is_not_found() => Ok(None),
        file => {
            let file = file?;
            let len = usize::try_from(file.len().await?).unwrap_or(BYTES_MAX);
            file.read_at(0, len.min(BYTES_MAX)).await.map(Some)
        }
    }
}

/// `body` with its CRC32C behind it, little-endian.
pub fn summed(body: &[u8]) -> Bytes {
    [body, &crc_fast::crc32_iscsi(body).to_le_bytes()].concat().into()
}

/// The body of [`summed`] bytes. Errors: what is wrong with them.
pub fn checked(bytes: &[u8]) -> std::result::Result<&[u8], &'static str> {
    let (body, sum) = bytes.split_last_chunk::<4>().ok_or("it is cut short")?;
    (crc_fast::crc32_iscsi(body) == u32::from_le_bytes(*sum))
        .then_some(body)
        .ok_or("its checksum does not match")
}
