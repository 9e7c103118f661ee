//! Buffers in huge pages that are made once, and lent.

use std::ops::{Deref, DerefMut};
use std::sync::mpsc::{Receiver, Sender, channel};

use anyhow::Result;
use memmap2::{Advice, MmapMut};

/// Of a page, and so of a chunk: as Benteng's.
pub(crate) const CHUNK: usize = 4 << 20;

/// A fixed number of pages.
pub(crate) struct Pages {
    back: Sender<MmapMut>,
    free: Receiver<MmapMut>,
}

/// It goes back when it is dropped.
pub(crate) struct Page {
    bytes: Option<MmapMut>,
    back: Sender<MmapMut>,
}

impl Pages {
    pub(crate) fn new(count: usize) -> Result<Pages> {
        let (back, free) = channel();
        for _ in 0..count {
            let page = MmapMut::map_anon(CHUNK)?;
            // Advice only: a kernel without huge pages is slower.
            let _ = page.advise(Advice::HugePage);
            back.send(page)?;
        }
        Ok(Pages { back, free })
    }

    /// Waits until one is free.
    pub(crate) fn lend(&self) -> Page {
        Page { bytes: self.free.recv().ok(), back: self.back.clone() }
    }
}

impl Deref for Page {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.bytes.as_deref().unwrap_or_default()
    }
}

impl DerefMut for Page {
    fn deref_mut(&mut self) -> &mut [u8] {
        self.bytes.as_deref_mut().unwrap_or_default()
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        // Its lender may be gone.
        drop(self.bytes.take().map(|bytes| self.back.send(bytes)));
    }
}
