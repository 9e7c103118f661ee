//! Stretches of huge pages that are lent: the device or a socket fills one, the cipher works in it, the other takes from it.

use std::ops::{Deref, DerefMut, Range};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use memmap2::{Advice, MmapMut};

use crate::Buffer;

/// Length and alignment of a huge page.
pub(crate) const PAGE_BYTES: usize = 2 << 20;

/// Stretches of one length, made when they are first needed.
#[derive(Clone)]
pub(crate) struct Pages {
    stock: Arc<Mutex<Stock>>,
    bytes: usize,
    lent_max: usize,
    idle_max: usize,
}

#[derive(Default)]
struct Stock {
    idle: Vec<MmapMut>,
    lent: usize,
}

impl Pages {
    /// Of `bytes` each. What comes back beyond `idle_max` goes to the system at once.
    pub(crate) fn new(bytes: usize, lent_max: usize, idle_max: usize) -> Pages {
        Pages { stock: Arc::default(), bytes, lent_max, idle_max }
    }

    /// A stretch with whatever was in it. `None` while all are out: nobody waits for a slow reader.
    pub(crate) fn lend(&self) -> Option<Page> {
        let mut stock = self.stock();
        if stock.lent == self.lent_max {
            return None;
        }
        let memory = stock.idle.pop().or_else(|| self.map())?;
        stock.lent += 1;
        let start = memory.as_ptr().align_offset(PAGE_BYTES);
        Some(Page { memory: Some(memory), shown: start..start + self.bytes, home: self.clone() })
    }

    /// Gives those that nobody has borrowed back to the system.
    pub(crate) fn shed(&self) {
        let idle = std::mem::take(&mut self.stock().idle);
        drop(idle);
    }

    fn stock(&self) -> MutexGuard<'_, Stock> {
        self.stock.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Addresses for a page more, so that an aligned stretch lies within; the rest is never touched.
    fn map(&self) -> Option<MmapMut> {
        let memory = MmapMut::map_anon(self.bytes + PAGE_BYTES).ok()?;
        let (start, whole) = (memory.as_ptr().align_offset(PAGE_BYTES), self.bytes / PAGE_BYTES * PAGE_BYTES);
        // Advice only: a kernel without huge pages is slower. One that gives them unasked must not for a few last bytes.
        let _ = memory.advise(Advice::NoHugePage);
        let _ = memory.advise_range(Advice::HugePage, start, whole);
        Some(memory)
    }
}

/// Goes back when it is dropped.
pub(crate) struct Page {
    /// Taken only by `drop`.
    memory: Option<MmapMut>,
    shown: Range<usize>,
    home: Pages,
}

impl Page {
    /// The bytes that were `filled`, and none that an earlier owner has left around them.
    pub(crate) fn into_buffer(mut self, filled: Range<usize>) -> Buffer {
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
        if stock.idle.len() < self.home.idle_max {
            stock.idle.extend(self.memory.take());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn i7_pages_are_few_and_come_back_with_their_last_slice() {
        const PAGES_MAX: usize = 4;
        let pages = Pages::new(PAGE_BYTES, PAGES_MAX, PAGES_MAX);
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

    #[test]
    fn i7_few_are_lent_and_fewer_are_kept() {
        let pages = Pages::new(PAGE_BYTES + 1, 3, 2);
        let mut all: Vec<Page> = std::iter::from_fn(|| pages.lend()).take(9).collect();
        all.iter_mut().for_each(|page| page[PAGE_BYTES] = 7);
        drop(all);
        let again: Vec<Page> = std::iter::from_fn(|| pages.lend()).take(9).collect();
        assert_eq!(again.iter().map(|page| page[PAGE_BYTES]).collect::<Vec<_>>(), [7, 7, 0]);
        drop(again);
        pages.shed();
        assert_eq!(pages.lend().map(|page| page[PAGE_BYTES]), Some(0));
    }
}
