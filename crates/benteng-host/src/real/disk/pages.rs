//! Huge pages that are lent to readers: the device fills one, the cipher opens it, the socket takes from it.
//! They are never written to a file, so what a reader has left in one stays in memory (I5).

use std::ops::{Deref, DerefMut, Range};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use memmap2::{Advice, MmapMut};

use crate::Buffer;

/// Length and alignment of a page.
pub(super) const PAGE_BYTES: usize = 2 << 20;
/// Pages of one disk; a fast stream holds up to eight.
pub(super) const PAGES_MAX: usize = 24;

/// The pages of one disk, made when they are first needed.
#[derive(Clone, Default)]
pub(super) struct Pages(Arc<Mutex<Stock>>);

#[derive(Default)]
struct Stock {
    idle: Vec<MmapMut>,
    lent: usize,
}

impl Pages {
    /// A page with whatever was in it. `None` while all are out: nobody waits for a slow reader.
    pub(super) fn lend(&self) -> Option<Page> {
        let mut stock = self.stock();
        if stock.lent == PAGES_MAX {
            return None;
        }
        let memory = stock.idle.pop().or_else(map)?;
        stock.lent += 1;
        let start = memory.as_ptr().align_offset(PAGE_BYTES);
        Some(Page { memory: Some(memory), shown: start..start + PAGE_BYTES, home: self.clone() })
    }

    fn stock(&self) -> MutexGuard<'_, Stock> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Addresses for two pages, so that an aligned one lies within; the rest is never touched.
fn map() -> Option<MmapMut> {
    let memory = MmapMut::map_anon(2 * PAGE_BYTES).ok()?;
    // Advice only: a kernel without huge pages is slower.
    let _ = memory.advise(Advice::HugePage);
    Some(memory)
}

/// Goes back when it is dropped.
pub(super) struct Page {
    /// Taken only by `drop`.
    memory: Option<MmapMut>,
    shown: Range<usize>,
    home: Pages,
}

impl Page {
    /// The bytes that were `filled`, and none that an earlier reader has left around them.
    pub(super) fn into_buffer(mut self, filled: Range<usize>) -> Buffer {
        self.shown = self.shown.start + filled.start..self.shown.start + filled.end;
        Buffer::lent(self)
    }
}

impl Deref for Page {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.memory.as_ref().map_or(&[], |memory| &memory[self.shown.clone()])
    }
}

impl DerefMut for Page {
    fn deref_mut(&mut self) -> &mut [u8] {
        self.memory.as_mut().map_or(&mut [], |memory| &mut memory[self.shown.clone()])
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        let mut stock = self.home.stock();
        stock.lent -= 1;
        stock.idle.extend(self.memory.take());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn i7_pages_are_few_and_come_back_with_their_last_slice() {
        let pages = Pages::default();
        let mut out: Vec<Page> = std::iter::from_fn(|| pages.lend()).take(2 * PAGES_MAX).collect();
        assert_eq!(out.len(), PAGES_MAX);
        let page = out.pop().expect("there are some");
        let address = page.as_ptr();
        let slice = page.into_buffer(7..100).freeze().slice(1..2);
        assert_eq!(slice.as_ptr(), address.wrapping_add(8), "no copy");
        assert!(pages.lend().is_none());
        drop(slice);
        let again = pages.lend().expect("one is back");
        assert_eq!((again.as_ptr(), again.len()), (address, PAGE_BYTES));
    }
}
