//! One copy of all chunks in one file, written and read past the page cache (open(2), `O_DIRECT`).

use std::fs::File;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use anyhow::{Context, Result};
use nix::fcntl::{FallocateFlags, OFlag, fallocate};

use crate::pages::{CHUNK, Page};

/// The file grows by so much at a time, as Benteng's segments do.
const SEGMENT: u64 = 256 << 20;

/// A chunk on its way to a disk.
pub(crate) struct Write {
    pub(crate) offset: u64,
    pub(crate) page: Arc<Page>,
    /// Is given the file in which it is durable.
    pub(crate) done: Sender<Arc<File>>,
}

/// Creates the file, and the thread that writes it: what waits shares a sync.
pub(crate) fn writer(path: &Path) -> Result<Sender<Write>> {
    let mut options = File::options();
    options.read(true).write(true).create_new(true).custom_flags(OFlag::O_DIRECT.bits());
    let file = Arc::new(options.open(path).with_context(|| format!("cannot create {}", path.display()))?);
    let (queue, writes) = channel::<Write>();
    crate::spawn(move || {
        let mut allocated = 0;
        while let Ok(first) = writes.recv() {
            let mut waiting = Vec::new();
            for Write { offset, page, done } in Vec::from_iter([first].into_iter().chain(writes.try_iter())) {
                while allocated < offset + CHUNK as u64 {
                    fallocate(&*file, FallocateFlags::empty(), allocated.try_into()?, SEGMENT.try_into()?)?;
                    allocated += SEGMENT;
                }
                file.write_all_at(&page, offset)?;
                waiting.push(done);
            }
            file.sync_data()?;
            // Nobody waits for the third copy.
            waiting.iter().for_each(|done| drop(done.send(file.clone())));
        }
        Ok(())
    });
    Ok(queue)
}

/// A thread that reads one piece at a time.
pub(crate) struct Reader {
    ask: Sender<(Arc<File>, u64, usize, Page)>,
    read: Receiver<Page>,
}

impl Reader {
    pub(crate) fn new() -> Reader {
        let ((ask, asked), (answer, read)) = (channel::<(Arc<File>, u64, usize, Page)>(), channel());
        crate::spawn(move || {
            for (file, offset, len, mut page) in asked {
                file.read_exact_at(&mut page[..len], offset)?;
                drop(answer.send(page));
            }
            Ok(())
        });
        Reader { ask, read }
    }

    /// Begins to read `len` bytes into the front of `page`.
    pub(crate) fn begin(&self, file: &Arc<File>, offset: u64, len: usize, page: Page) -> Result<()> {
        self.ask.send((file.clone(), offset, len, page)).ok().context("a reader has ended")
    }

    /// Waits for the read that was begun first.
    pub(crate) fn finish(&self) -> Result<Page> {
        self.read.recv().context("a read has failed")
    }
}
