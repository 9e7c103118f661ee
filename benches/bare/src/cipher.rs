//! AES-256-GCM in place, frame by frame. The nonce is the frame's place, and tags are kept apart.

use anyhow::{Context, Result};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, Tag, UnboundKey};
use ring::rand::{SystemRandom, generate};

/// A random key, and the bytes that one tag covers.
pub(crate) struct Cipher {
    key: LessSafeKey,
    frame: usize,
}

impl Cipher {
    pub(crate) fn new(frame: usize) -> Result<Cipher> {
        let secret: [u8; 32] = generate(&SystemRandom::new()).ok().context("no entropy")?.expose();
        let key = UnboundKey::new(&AES_256_GCM, &secret).ok().context("no key")?;
        Ok(Cipher { key: LessSafeKey::new(key), frame })
    }

    /// Seals the `bytes` that begin at `offset`, and adds a tag for each frame.
    pub(crate) fn seal(&self, offset: u64, bytes: &mut [u8], tags: &mut Vec<Tag>) -> Result<()> {
        for (frame, nonce) in bytes.chunks_mut(self.frame).zip(self.nonces(offset)) {
            let tag = self.key.seal_in_place_separate_tag(nonce, Aad::empty(), frame);
            tags.push(tag.ok().context("a frame is too long")?);
        }
        Ok(())
    }

    /// Opens the `bytes` that begin at `offset`, and takes a tag for each frame.
    pub(crate) fn open(
        &self,
        offset: u64,
        bytes: &mut [u8],
        tags: &mut impl Iterator<Item = Tag>,
    ) -> Result<()> {
        for (frame, nonce) in bytes.chunks_mut(self.frame).zip(self.nonces(offset)) {
            let tag = tags.next().context("a frame has no tag")?;
            let opened = self.key.open_in_place_separate_tag(nonce, Aad::empty(), tag, frame, 0..);
            opened.ok().with_context(|| format!("a frame behind byte {offset} does not authenticate"))?;
        }
        Ok(())
    }

    fn nonces(&self, offset: u64) -> impl Iterator<Item = Nonce> {
        (offset..).step_by(self.frame).map(|offset| {
            let mut nonce = [0; 12];
            nonce[4..].copy_from_slice(&offset.to_be_bytes());
            Nonce::assume_unique_for_key(nonce)
        })
    }
}
