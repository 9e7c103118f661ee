//! Plain bytes of a chunk, laid out as its frames will be: copied once as they come, then sealed where they lie.

use benteng_host::Buffer;

use crate::layout::{CHUNK_PLAIN, FRAME_CIPHER, FRAME_PLAIN, TAG};

/// Up to 4 MiB, with room for a tag behind each frame. It holds on to none of the memory in which they came (I7).
#[derive(Debug)]
pub struct Unsealed {
    buffer: Buffer,
    len: usize,
}

impl Default for Unsealed {
    fn default() -> Unsealed {
        Unsealed { buffer: Buffer::unfilled(0), len: 0 }
    }
}

impl Unsealed {
    /// Plain bytes so far.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Makes room for `total` plain bytes, those that are there included.
    pub fn make_room(&mut self, total: usize) {
        if sealed_len(total) > self.buffer.len() {
            let (mut larger, used) = (Buffer::unfilled(sealed_len(total)), sealed_len(self.len));
            larger[..used].copy_from_slice(&self.buffer[..used]);
            self.buffer = larger;
        }
    }

    /// Appends `plain`; the room doubles if it must. Panics (K2) beyond 4 MiB.
    pub fn push(&mut self, mut plain: &[u8]) {
        let total = self.len + plain.len();
        assert!(total <= CHUNK_PLAIN, "K2: no chunk has {total} plaintext bytes");
        if sealed_len(total) > self.buffer.len() {
            self.make_room((2 * self.len).clamp(total, CHUNK_PLAIN));
        }
        while !plain.is_empty() {
            let (frame, within) = (self.len / FRAME_PLAIN, self.len % FRAME_PLAIN);
            let (now, rest) = plain.split_at(plain.len().min(FRAME_PLAIN - within));
            self.buffer[frame * FRAME_CIPHER + within..][..now.len()].copy_from_slice(now);
            self.len += now.len();
            plain = rest;
        }
    }

    /// The plain bytes, frame by frame.
    pub fn frames(&self) -> impl Iterator<Item = &[u8]> {
        self.buffer[..sealed_len(self.len)].chunks(FRAME_CIPHER).map(|frame| &frame[..frame.len() - TAG])
    }

    /// The memory, and how much of it frames and the room for their tags take.
    pub(crate) fn into_buffer(self) -> (Buffer, usize) {
        (self.buffer, sealed_len(self.len))
    }
}

impl<P: AsRef<[u8]>> FromIterator<P> for Unsealed {
    fn from_iter<I: IntoIterator<Item = P>>(pieces: I) -> Unsealed {
        let pieces: Vec<P> = pieces.into_iter().collect();
        let mut all = Unsealed::default();
        all.make_room(pieces.iter().map(|piece| piece.as_ref().len()).sum());
        pieces.iter().for_each(|piece| all.push(piece.as_ref()));
        all
    }
}

fn sealed_len(plain: usize) -> usize {
    plain + plain.div_ceil(FRAME_PLAIN) * TAG
}
