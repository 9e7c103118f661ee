//! Bytes from the socket until they are frames. Short ones share a buffer; a chunk gets memory of its own.

use benteng_host::Buffer;
use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt};

use crate::wire::{Garbage, Message, decode, decode_whole, frame_len};

/// Room made for each read.
const READ_ROOM: usize = 64 << 10;
/// Less spare room than this makes for small reads.
const SMALL: usize = 4 << 10;

/// What has come on one connection and was not taken yet.
pub(crate) struct Incoming {
    shared: BytesMut,
    /// A frame in memory of its own, and how much of it has come; `shared` is empty meanwhile.
    own: Option<(Buffer, usize)>,
}

impl Incoming {
    pub(crate) fn new() -> Incoming {
        Incoming { shared: BytesMut::with_capacity(READ_ROOM), own: None }
    }

    /// The next frame; `None` until it is whole, with room made for it.
    pub(crate) fn take(&mut self) -> Result<Option<(u64, Message)>, Garbage> {
        if self.own.is_some() {
            let whole = self.own.take_if(|(frame, filled)| *filled == frame.len());
            return whole.map(|(frame, _)| decode_whole(frame.freeze())).transpose();
        }
        let taken = decode(&mut self.shared)?;
        if taken.is_none() {
            self.make_room(frame_len(&self.shared)?);
        }
        Ok(taken)
    }

    /// For all of the next frame, if its length is known. While handed-out parts share the old memory this allocates anew.
    fn make_room(&mut self, frame: Option<usize>) {
        let filled = self.shared.len();
        if let Some(mut own) = frame.and_then(Buffer::unfilled_chunk) {
            own[..filled].copy_from_slice(&self.shared);
            self.shared.clear();
            self.own = Some((own, filled));
        } else if let Some(len) = frame {
            self.shared.reserve(len - filled);
        } else if self.shared.capacity() - filled < SMALL {
            self.shared.reserve(READ_ROOM);
        }
    }

    /// Reads on, after [`Incoming::take`] has found nothing. Cancellation: nothing is lost.
    pub(crate) async fn read(&mut self, from: &mut (impl AsyncRead + Unpin)) -> std::io::Result<usize> {
        match &mut self.own {
            Some((frame, filled)) => from.read(&mut frame[*filled..]).await.inspect(|n| *filled += n),
            None => from.read_buf(&mut self.shared).await,
        }
    }

    pub(crate) fn is_amid_frame(&self) -> bool {
        self.own.is_some() || !self.shared.is_empty()
    }

    /// Bytes for which room is made, beyond that for one read.
    #[cfg(any(test, debug_assertions))]
    pub(crate) fn room(&self) -> usize {
        self.shared.capacity().saturating_sub(READ_ROOM)
            + self.own.as_ref().map_or(0, |(frame, _)| frame.len())
    }
}

#[cfg(test)]
mod tests {
    use futures::executor::block_on;

    use super::*;
    use crate::wire::Outgoing;

    /// The frames of `bytes`, if they come `step` at a time, and whether one is left unfinished.
    fn frames(bytes: &[u8], step: usize) -> Result<(Vec<Message>, bool), Garbage> {
        let (mut incoming, mut all) = (Incoming::new(), Vec::new());
        for mut piece in bytes.chunks(step) {
            while !piece.is_empty() {
                assert_ne!(block_on(incoming.read(&mut piece)).expect("memory can be read"), 0);
                while let Some((_, message)) = incoming.take()? {
                    all.push(message);
                }
            }
        }
        Ok((all, incoming.is_amid_frame()))
    }

    #[test]
    fn chunks_and_other_frames_come_whole_in_any_pieces() {
        let chunk = (4 << 20) + 1400;
        let sent = [(1, 5), (2, chunk), (3, chunk), (4, 0), (5, 5 << 20), (6, chunk)]
            .map(|(fill, len)| Message::Data(vec![vec![fill; len].into()]));
        let mut out = Outgoing::default();
        sent.iter().for_each(|message| out.push(7, message));
        out.seal();
        let mut bytes = out.into_vec();
        for step in [1220, 65_537, usize::MAX] {
            assert!(frames(&bytes, step) == Ok((sent.to_vec(), false)), "{step} bytes at a time");
        }
        assert!(frames(&bytes[..bytes.len() - 1], 1 << 20) == Ok((sent[..5].to_vec(), true)));
        bytes[1 << 20] ^= 1;
        assert_eq!(frames(&bytes, 1 << 20).err(), Some(Garbage("checksum")));
    }
}
