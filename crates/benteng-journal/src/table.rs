//! Live segments by number, with a bounded set of open files.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use benteng_host::planted::{Bug, planted};
use benteng_host::{Disk, File, Open, Source};
use tokio::sync::mpsc::UnboundedSender;
use uuid::Uuid;

use crate::base::Closed;
use crate::cipher::{RecordCipher, SegmentCipher};
use crate::error::Error;
use crate::record::{Life, SegmentNo};
use crate::segment::{HEADER_BYTES, SegmentHeader, segment_name};
use crate::spares::Errand;

/// Sealed segments whose files stay open at most; a large store has tens of thousands.
pub(crate) const OPEN_FILES_MAX: usize = 128;

/// An open file of a segment and what its header says.
pub(crate) struct Reader {
    pub(crate) file: Arc<dyn File>,
    pub(crate) life: Life,
    pub(crate) cipher: Arc<dyn RecordCipher>,
}

/// A segment in use. Its file is recycled only when the last holder lets go, so that a
/// read under way never sees another life of it.
pub(crate) struct Segment {
    pub(crate) number: SegmentNo,
    state: Mutex<State>,
}

struct State {
    reader: Option<Arc<Reader>>,
    extent: Closed,
    sealed: bool,
    /// Whether this process has met damage in it.
    damaged: bool,
    /// Set once the segment is released: whom to tell when nobody reads it any more.
    released: Option<UnboundedSender<Errand>>,
}

impl Segment {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// How far it is filled, and whether it is sealed.
    pub(crate) fn extent(&self) -> (Closed, bool) {
        let state = self.state();
        (state.extent, state.sealed)
    }

    pub(crate) fn set_extent(&self, extent: Closed) {
        self.state().extent = extent;
    }
}

impl Drop for Segment {
    fn drop(&mut self) {
        let state = self.state.get_mut().unwrap_or_else(PoisonError::into_inner);
        if let Some(tell) = state.released.take() {
            let errand =
                if state.damaged { Errand::Discard(self.number) } else { Errand::Recycle(state.extent) };
            // The keeper may be gone: then the next boot tidies up.
            let _ = tell.send(errand);
        }
    }
}

/// All live segments of a journal.
pub(crate) struct Table {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: PathBuf,
    pub(crate) store: Uuid,
    pub(crate) cipher: Arc<dyn SegmentCipher>,
    /// Released segments that the keeper is not done with.
    pub(crate) leaving: AtomicUsize,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    segments: BTreeMap<SegmentNo, Arc<Segment>>,
    /// Segments whose files are open, in the order of opening.
    open: VecDeque<SegmentNo>,
}

impl Table {
    pub(crate) fn new(disk: Arc<dyn Disk>, dir: &Path, store: Uuid, cipher: Arc<dyn SegmentCipher>) -> Table {
        Table {
            disk,
            dir: dir.to_owned(),
            store,
            cipher,
            leaving: AtomicUsize::new(0),
            inner: Mutex::default(),
        }
    }

    /// Where the file of segment `number` lies.
    pub(crate) fn path(&self, number: SegmentNo) -> PathBuf {
        self.dir.join(segment_name(number))
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn insert(&self, extent: Closed, sealed: bool, reader: Option<Arc<Reader>>) -> Arc<Segment> {
        let segment = Arc::new(Segment {
            number: extent.number,
            state: Mutex::new(State { reader, extent, sealed, damaged: false, released: None }),
        });
        self.inner().segments.insert(extent.number, segment.clone());
        segment
    }

    pub(crate) fn get(&self, number: SegmentNo) -> Option<Arc<Segment>> {
        self.inner().segments.get(&number).cloned()
    }

    pub(crate) fn newest(&self) -> SegmentNo {
        self.inner().segments.keys().next_back().copied().unwrap_or_default()
    }

    /// The first live segment behind `number`.
    pub(crate) fn behind(&self, number: SegmentNo) -> Option<Arc<Segment>> {
        self.inner().segments.range((Excluded(number), Unbounded)).next().map(|(_, segment)| segment.clone())
    }

    pub(crate) fn count(&self) -> usize {
        self.inner().segments.len()
    }

    pub(crate) fn all(&self) -> Vec<Arc<Segment>> {
        self.inner().segments.values().cloned().collect()
    }

    /// Forgets a segment that no base names any more, without telling anyone.
    pub(crate) fn forget(&self, number: SegmentNo) {
        drop(self.inner().segments.remove(&number));
    }

    /// Forgets a released segment; its file is recycled once nobody reads it.
    pub(crate) fn release(&self, number: SegmentNo, keeper: &UnboundedSender<Errand>) {
        let segment = self.inner().segments.remove(&number);
        if let Some(segment) = segment {
            self.leaving.fetch_add(1, Ordering::Relaxed);
            segment.state().released = Some(keeper.clone());
        }
    }

    /// If `error` tells of damage, the file of that segment is not used again.
    pub(crate) fn note(&self, error: &Error) {
        if let Error::Damaged { segment, .. } = error
            && let Some(segment) = self.get(*segment)
        {
            segment.state().damaged = !planted(Bug::DamageRecycled);
        }
    }

    /// The open file of a segment, opened and its header verified if need be.
    pub(crate) async fn reader(&self, segment: &Arc<Segment>) -> Result<Arc<Reader>, Error> {
        if let Some(reader) = segment.state().reader.clone() {
            return Ok(reader);
        }
        let reader = Arc::new(self.open(segment.number, Source::Nearest).await?);
        segment.state().reader = Some(reader.clone());
        self.count_as_open(segment);
        Ok(reader)
    }

    /// Nothing more is written to `segment`: its file stays open no longer than that of any other.
    pub(crate) fn seal(&self, segment: &Segment, extent: Closed) {
        let mut state = segment.state();
        (state.extent, state.sealed) = (extent, true);
        drop(state);
        self.count_as_open(segment);
    }

    /// Closes the file that was opened first, if that of `segment` is one too many (I7).
    fn count_as_open(&self, segment: &Segment) {
        let victim = {
            let mut inner = self.inner();
            inner.open.push_back(segment.number);
            let victim = if inner.open.len() > OPEN_FILES_MAX { inner.open.pop_front() } else { None };
            victim.and_then(|number| inner.segments.get(&number).cloned())
        };
        if let Some(victim) = victim
            && victim.number != segment.number
        {
            victim.state().reader = None;
        }
    }

    /// Opens the file of segment `number` and verifies its header.
    pub(crate) async fn open(&self, number: SegmentNo, source: Source) -> Result<Reader, Error> {
        let path = self.path(number);
        let file = match self.disk.open(&path, Open::Read).await {
            Ok(file) => source.of(file),
            // A file is renamed or removed only after its release is durable: a hole is damage (J5).
            Err(e) if e.is_not_found() => {
                return Err(Error::damaged(number, 0, "the segment's file is missing"));
            }
            Err(e) => return Err(e.into()),
        };
        let header = self.header(number, &*file).await?;
        Ok(Reader { life: header.life(), cipher: self.cipher.segment(&header.salt), file })
    }

    /// Reads and verifies the header of segment `number`.
    pub(crate) async fn header(&self, number: SegmentNo, file: &dyn File) -> Result<SegmentHeader, Error> {
        let block = usize::try_from(HEADER_BYTES).expect("4096 fits");
        let bytes = file.read_at(0, block).await?;
        let header = SegmentHeader::decode(&bytes).map_err(|why| Error::damaged(number, 0, why))?;
        if header.store != self.store {
            let why = format!("it belongs to store {}, this is store {}", header.store, self.store);
            return Err(Error::damaged(number, 0, why));
        }
        if header.number != number {
            let why = format!("its header says it is segment {}", header.number);
            return Err(Error::damaged(number, 0, why));
        }
        Ok(header)
    }
}
