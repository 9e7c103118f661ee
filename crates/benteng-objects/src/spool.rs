//! Where the beginning of a chunk waits while its client is slow and memory is short: sealed, in a file without a name
//! (docs/decisions/0024). Nothing here is acknowledged, so nothing is synced.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use benteng_host::{File, Host, Open, compute, random_array};
use benteng_keys::{Dek, Last, Opener, Sealer, Unsealed};
use benteng_meta::ids::{Attempt, PartNumber};
use tokio::sync::OnceCell;

use crate::{Error, Result};

/// Each block is sealed as a part of one chunk; its number stands for the attempt.
const PART: PartNumber = PartNumber(0);

/// The directory in which a node makes spools.
pub(crate) struct Spools {
    dir: PathBuf,
    /// Set once it is there and empty.
    ready: OnceCell<()>,
    made: AtomicU64,
}

impl Spools {
    /// Touches no disk before the first spool is asked for.
    pub(crate) fn new(dir: PathBuf) -> Spools {
        Spools { dir, ready: OnceCell::new(), made: AtomicU64::new(0) }
    }

    /// An empty spool for bytes of the blob of `dek`. Its room on the disk is freed when it is dropped.
    ///
    /// Errors: the disk's.
    pub(crate) async fn open(&self, host: &Host, dek: &Dek) -> benteng_host::Result<Spool> {
        self.ready.get_or_try_init(|| self.prepare(host)).await?;
        let path = self.dir.join(self.made.fetch_add(1, Ordering::Relaxed).to_string());
        let file = host.disk.open(&path, Open::CreateNew).await?;
        host.disk.remove(&path).await?;
        let salt = random_array(&*host.random);
        Ok(Spool { host: host.clone(), file, dek: dek.clone(), salt, blocks: Vec::new(), end: 0 })
    }

    /// Makes the directory, and removes the files of an earlier process that still had their names.
    async fn prepare(&self, host: &Host) -> benteng_host::Result<()> {
        host.disk.create_dir_all(&self.dir).await?;
        for name in host.disk.list(&self.dir).await? {
            host.disk.remove(&self.dir.join(name)).await?;
        }
        Ok(())
    }
}

/// Plain bytes that were set aside, in order.
pub(crate) struct Spool {
    host: Host,
    file: Arc<dyn File>,
    dek: Dek,
    /// In memory alone: without it no key opens the file.
    salt: [u8; 32],
    blocks: Vec<Block>,
    end: u64,
}

/// Where a block lies, and its lengths in bytes.
struct Block {
    offset: u64,
    plain: u64,
    sealed: usize,
}

impl Spool {
    /// Adds `bytes` as one block. Returns the spool, which a failed or cancelled call loses: a block's
    /// key is used once (K1).
    ///
    /// Errors: `Unavailable`.
    pub(crate) async fn append(mut self, bytes: Unsealed) -> Result<Spool> {
        let plain = bytes.len() as u64;
        if plain == 0 {
            return Ok(self);
        }
        let number = Attempt(self.blocks.len() as u64);
        let mut sealer =
            Sealer::new(self.dek.part_key(PART, number, &self.salt), self.dek.blob(), PART, number);
        let seal = move || sealer.seal_chunk(bytes, Last::Yes).into_bytes();
        let sealed = compute(&*self.host.tasks, "seal for the spool", seal).await.map_err(failed)?;
        let block = Block { offset: self.end, plain, sealed: sealed.len() };
        self.file.write_at(block.offset, vec![sealed]).await.map_err(failed)?;
        metrics::counter!("benteng_objects_spooled_bytes_total").increment(plain);
        self.end += block.sealed as u64;
        self.blocks.push(block);
        Ok(self)
    }

    /// All that was added, with room for `total` bytes.
    ///
    /// Errors: `Unavailable`, also if the disk gives other bytes than it was given (I4).
    pub(crate) async fn take_back(self, total: usize) -> Result<Unsealed> {
        let mut plain = Unsealed::default();
        plain.make_room(total);
        for (block, number) in self.blocks.iter().zip((0..).map(Attempt)) {
            let key = self.dek.part_key(PART, number, &self.salt);
            let opener = Opener::new(key, self.dek.blob(), PART, number, block.plain);
            let sealed = self.file.read_mut(block.offset, block.sealed).await.map_err(failed)?;
            // Whole frames open by themselves, however many follow.
            if sealed.len() != block.sealed {
                return Err(failed("it is shorter than it was"));
            }
            let open = move || opener.open_frames(0, 0, sealed);
            let opened = compute(&*self.host.tasks, "open from the spool", open).await.map_err(failed)?;
            plain.push(&opened.map_err(failed)?);
        }
        Ok(plain)
    }
}

fn failed(why: impl std::fmt::Display) -> Error {
    Error::Unavailable { why: format!("the spool of a slow upload failed: {why}") }
}

#[cfg(test)]
mod tests {
    use benteng_keys::{BucketKey, FRAME_CIPHER, SecretBytes32};
    use benteng_meta::ids::BlobId;

    use super::*;

    const TEXT: &[u8] = b"rahasia warga Baubau ";

    /// A spool of a short block, none, and one of three frames; and what it holds.
    async fn filled(spools: &Spools) -> (Spool, Vec<u8>) {
        let host = benteng_host::real::host();
        let key = BucketKey::of_customer(SecretBytes32::new([7; 32]));
        let (dek, _) = key.generate_dek(BlobId(uuid::Uuid::from_u128(1)), &*host.random);
        let mut spool = spools.open(&host, &dek).await.expect("a spool");
        let blocks = [vec![TEXT.to_vec()], vec![], vec![TEXT.repeat(7000), b"akhir".to_vec()]];
        for block in &blocks {
            spool = spool.append(block.iter().collect()).await.expect("written");
        }
        (spool, blocks.concat().concat())
    }

    #[tokio::test]
    async fn i5_a_spool_is_sealed_has_no_name_and_gives_all_back() {
        let (dir, disk) = (tempfile::tempdir().expect("a directory"), benteng_host::real::host().disk);
        disk.open(&dir.path().join("0"), Open::CreateNew).await.expect("left by an earlier process");
        let (spool, plain) = filled(&Spools::new(dir.path().to_owned())).await;
        assert!(disk.list(dir.path()).await.expect("listed").is_empty());
        let stored = spool.file.read_at(0, 1 << 20).await.expect("read");
        assert!(stored.len() > plain.len() && !stored.windows(7).any(|seen| seen == &TEXT[..7]));
        assert_eq!(
            spool.take_back(plain.len()).await.expect("whole").frames().collect::<Vec<_>>().concat(),
            plain
        );
    }

    #[tokio::test]
    async fn i4_a_spool_that_was_changed_or_cut_gives_nothing_back() {
        let dir = tempfile::tempdir().expect("a directory");
        let spools = Spools::new(dir.path().join("spool"));
        let (changed, _) = filled(&spools).await;
        let byte = changed.file.read_at(100_000, 1).await.expect("read")[0];
        changed.file.write_at(100_000, vec![vec![byte ^ 1].into()]).await.expect("written");
        assert!(matches!(changed.take_back(0).await, Err(Error::Unavailable { .. })));

        let (cut, _) = filled(&spools).await;
        cut.file.set_len(cut.blocks[1].offset + FRAME_CIPHER as u64).await.expect("cut behind a frame");
        assert!(matches!(cut.take_back(0).await, Err(Error::Unavailable { .. })));
    }
}
