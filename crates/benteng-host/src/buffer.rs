//! Bytes that their owner may change where they lie.

mod pages; // huge pages that are lent

use std::fmt;
use std::ops::{Deref, DerefMut, RangeInclusive};
use std::sync::LazyLock;

use bytes::{Bytes, BytesMut};

pub(crate) use self::pages::{PAGE_BYTES, Pages};

/// Lengths of a full chunk, with what stands around it in a message.
const CHUNK_SIZED: RangeInclusive<usize> = 4 << 20..=(4 << 20) + 4096;
/// Stretches of that size that the process keeps while nobody needs them.
const CHUNKS_KEPT: usize = 6;

/// Past the allocator, which rounds a chunk up by a quarter, and keeps what was freed for seconds, thread by thread. How
/// many are out is for the borrowers' budgets to bound (decision 0061).
pub(crate) static CHUNKS: LazyLock<Pages> =
    LazyLock::new(|| Pages::new(*CHUNK_SIZED.end(), usize::MAX, CHUNKS_KEPT));

/// As `BytesMut`, but its memory may be lent, and goes back when the last of it is dropped.
pub struct Buffer(Memory);

enum Memory {
    Heap(BytesMut),
    Lent(Box<dyn DerefMut<Target = [u8]> + Send + Sync>),
}

impl Buffer {
    /// `len` bytes to write into. They may be what an earlier owner has left: pass on only those that were written (I5).
    pub fn unfilled(len: usize) -> Buffer {
        Buffer::unfilled_chunk(len).unwrap_or_else(|| Buffer(Memory::Heap(BytesMut::zeroed(len))))
    }

    /// As [`Buffer::unfilled`] if `len` is about that of a full chunk; `None` if the heap serves as well.
    pub fn unfilled_chunk(len: usize) -> Option<Buffer> {
        CHUNK_SIZED.contains(&len).then(|| CHUNKS.lend()).flatten().map(|page| page.into_buffer(0..len))
    }

    fn lent(memory: impl DerefMut<Target = [u8]> + Send + Sync + 'static) -> Buffer {
        Buffer(Memory::Lent(Box::new(memory)))
    }

    /// The same bytes, to be shared; no copy.
    pub fn freeze(self) -> Bytes {
        match self.0 {
            Memory::Heap(bytes) => bytes.freeze(),
            Memory::Lent(_) => Bytes::from_owner(self),
        }
    }
}

/// A copy only if others have the same bytes.
impl From<Bytes> for Buffer {
    fn from(bytes: Bytes) -> Buffer {
        Buffer(Memory::Heap(bytes.into()))
    }
}

impl From<Vec<u8>> for Buffer {
    fn from(bytes: Vec<u8>) -> Buffer {
        Bytes::from(bytes).into()
    }
}

impl Deref for Buffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match &self.0 {
            Memory::Heap(bytes) => bytes,
            Memory::Lent(bytes) => bytes,
        }
    }
}

impl DerefMut for Buffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        match &mut self.0 {
            Memory::Heap(bytes) => bytes,
            Memory::Lent(bytes) => bytes,
        }
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

/// Without the bytes: they may be plaintext (I5).
impl fmt::Debug for Buffer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Buffer({} bytes)", self.len())
    }
}
