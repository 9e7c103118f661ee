//! Bytes that were read and that their reader may change where they lie.

use std::fmt;
use std::ops::{Deref, DerefMut};

use bytes::{Bytes, BytesMut};

/// As `BytesMut`, but its memory may be one that a disk has lent, and goes back when the last of it is dropped.
pub struct Buffer(Memory);

enum Memory {
    Heap(BytesMut),
    Lent(Box<dyn DerefMut<Target = [u8]> + Send + Sync>),
}

impl Buffer {
    pub(crate) fn lent(memory: impl DerefMut<Target = [u8]> + Send + Sync + 'static) -> Buffer {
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
