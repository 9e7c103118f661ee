//! The peers that the transport knows. They are kept in a file beside the node's journals: a node whose state
//! is lost knows from it whom to ask for a snapshot (S5).

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use benteng_host::{Host, Open, small_file};
use benteng_meta::codec::{self, Versioned};
use benteng_meta::ids::NodeId;
use benteng_rpc::Rpc;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::wire::Members;

const FILE: &str = "peers";

/// Contents of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Known(BTreeMap<NodeId, String>);
impl Versioned for Known {
    const WHAT: &'static str = "list of peers";
}

/// Addresses of the other nodes.
pub(crate) struct PeerBook {
    host: Host,
    dir: PathBuf,
    book: Mutex<Book>,
}

#[derive(Default)]
struct Book {
    known: BTreeMap<NodeId, String>,
    /// What this node's own rows said last.
    by_rows: BTreeMap<NodeId, String>,
    /// What a node that is ahead of this one says, until this one's rows have got there.
    vouched: Option<Members>,
}

impl PeerBook {
    /// Starts from addresses that are known before the first row is: those of the node's formation, and
    /// those that an earlier life has kept in `dir`.
    pub(crate) async fn open(
        host: &Host,
        dir: &Path,
        rpc: &Rpc,
        mut bootstrap: BTreeMap<NodeId, String>,
    ) -> PeerBook {
        // So the first rows differ from it, and are written.
        bootstrap.remove(&rpc.me());
        match load(host, dir).await {
            Ok(kept) => bootstrap.extend(kept),
            Err(why) => tracing::warn!(why, "the list of peers is not readable; it is written again"),
        }
        for (node, address) in bootstrap.iter().filter(|(node, _)| **node != rpc.me()) {
            rpc.set_peer(*node, address.clone());
        }
        let book = Book { by_rows: bootstrap.clone(), known: bootstrap, vouched: None };
        PeerBook { host: host.clone(), dir: dir.to_owned(), book: Mutex::new(book) }
    }

    /// Whether an earlier life has kept one in `dir`: then it has applied rows (S3).
    pub(crate) async fn is_kept(host: &Host, dir: &Path) -> bool {
        host.disk.open(&dir.join(FILE), Open::Read).await.is_ok()
    }

    /// The nodes in it.
    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        self.book().known.keys().copied().collect()
    }

    fn book(&self) -> MutexGuard<'_, Book> {
        self.book.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Believes a node that is ahead of this one, until [`PeerBook::follow`] is told as much, which also writes
    /// it down.
    pub(crate) fn vouch(&self, rpc: &Rpc, members: Members) {
        let mut book = self.book();
        for (node, address) in members.rpc.iter().filter(|(node, _)| **node != rpc.me()) {
            if book.known.get(node) != Some(address) {
                rpc.set_peer(*node, address.clone());
            }
        }
        book.vouched = Some(members);
    }

    /// Whether `rows` give a node another address than those before; tells so once.
    pub(crate) fn notices_move(&self, rows: &Members) -> bool {
        let before = std::mem::replace(&mut self.book().by_rows, rows.rpc.clone());
        before.iter().any(|(node, old)| rows.rpc.get(node).is_some_and(|new| new != old))
    }

    /// Follows the rows: the addresses of all members, and nobody else.
    pub(crate) async fn follow(&self, rpc: &Rpc, Members { as_of, rpc: mut rows }: Members) {
        {
            let Book { known, vouched, .. } = &mut *self.book();
            match vouched.take() {
                Some(ahead) if ahead.as_of > as_of => {
                    rows.extend(ahead.rpc.clone());
                    *vouched = Some(ahead);
                }
                // Who was vouched for may have left since.
                Some(reached) => reached
                    .rpc
                    .keys()
                    .filter(|node| !rows.contains_key(node))
                    .for_each(|node| rpc.remove_peer(*node)),
                None => {}
            }
            if *known == rows {
                return;
            }
            for (node, address) in rows.iter().filter(|(node, _)| **node != rpc.me()) {
                if known.get(node) != Some(address) {
                    rpc.set_peer(*node, address.clone());
                }
            }
            for node in known.keys().filter(|node| !rows.contains_key(node)) {
                rpc.remove_peer(*node);
            }
            known.clone_from(&rows);
        }
        if let Err(e) = small_file::replace(&*self.host.disk, &self.dir, FILE, encode(rows)).await {
            tracing::warn!(error = %e, "the list of peers is not kept; it is written when it changes again");
        }
    }
}

async fn load(host: &Host, dir: &Path) -> Result<BTreeMap<NodeId, String>, String> {
    let kept = small_file::read(&*host.disk, &dir.join(FILE)).await.map_err(|e| e.to_string())?;
    kept.map_or(Ok(BTreeMap::new()), |bytes| decode(&bytes))
}

/// The list with the CRC32C of its encoding behind it.
fn encode(known: BTreeMap<NodeId, String>) -> Bytes {
    small_file::summed(&codec::encode(&Known(known)))
}

fn decode(bytes: &[u8]) -> Result<BTreeMap<NodeId, String>, String> {
    codec::decode::<Known>(small_file::checked(bytes)?).map(|known| known.0).map_err(|e| e.to_string())
}

/// Whatever is read is written again to the same.
#[cfg(debug_assertions)]
pub(crate) fn check(bytes: &[u8]) {
    // A fuzzer does not guess checksums: the right one behind the same bytes, too.
    let summed = small_file::summed(bytes);
    for bytes in [bytes, &summed] {
        if let Ok(known) = decode(bytes) {
            assert!(decode(&encode(known.clone())) == Ok(known), "the list of peers changes");
        }
    }
}

/// A list of two.
#[cfg(debug_assertions)]
pub(crate) fn sample() -> Vec<u8> {
    let known = [(NodeId(2), "10.0.0.2:7400".to_owned()), (NodeId(300), "b.example:7400".to_owned())];
    encode(BTreeMap::from(known)).to_vec()
}

/// Reads a list and writes it again.
#[cfg(test)]
pub(crate) fn again(bytes: &[u8]) -> Result<Vec<u8>, String> {
    decode(bytes).map(|known| encode(known).to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_reads_as_written_and_damage_is_seen() {
        let known = BTreeMap::from([(NodeId(2), "h:1".to_owned()), (NodeId(7), "h:2".to_owned())]);
        let bytes = encode(known.clone());
        assert_eq!(hex::encode(&bytes[..bytes.len() - 4]), "01020203683a310703683a32", "version 1");
        assert_eq!(decode(&bytes), Ok(known));
        for n in 0..bytes.len() {
            assert!(decode(&bytes[..n]).is_err(), "{n} bytes");
            let mut flipped = bytes.to_vec();
            flipped[n] ^= 1;
            assert!(decode(&flipped).is_err(), "byte {n}");
        }
    }
}
