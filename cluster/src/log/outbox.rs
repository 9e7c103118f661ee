//! Lines on their way to standard error, which a thread of its own writes (decision 0048). Whoever takes them may stall,
//! be full or be gone: the node goes on, and lines that find no room are dropped and counted (I7).

use std::io::{self, Write};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{mem, thread};

use tracing::Level;

/// Bytes that may wait, some 14,000 requests; as many may be in the middle of being written.
const ROOM: usize = 4 << 20;
/// More, for warnings and errors alone.
const RESERVE: usize = 1 << 20;
/// Writes up to this do not mix with those of other processes on one pipe (`PIPE_BUF`, pipe(7)).
const WHOLE: usize = 4096;
/// After a write: what comes meanwhile shares the next, and wakes nobody.
const REST: Duration = Duration::from_millis(10);

/// The lines of one process.
#[derive(Default)]
pub(super) struct Outbox {
    queue: Mutex<Queue>,
    filled: Condvar,
    written: Condvar,
}

#[derive(Default)]
struct Queue {
    text: Vec<u8>,
    /// Lines that were taken in so far, and of those the ones that are written or lost.
    posted: u64,
    done: u64,
    /// Lost lines that the log has not been told of.
    untold: u64,
}

impl Queue {
    fn lose(&mut self, lines: u64) {
        self.untold += lines;
        metrics::counter!("benteng_log_lines_lost_total").increment(lines);
    }
}

impl Outbox {
    /// Starts the thread that writes to `sink`, for as long as the process lives.
    pub(super) fn start(sink: impl Write + Send + 'static) -> io::Result<Arc<Outbox>> {
        let outbox = Arc::<Outbox>::default();
        let (shared, mut sink) = (outbox.clone(), Sink { to: sink, torn: false });
        thread::Builder::new().name("benteng-log".into()).spawn(move || {
            loop {
                if let lines @ 1.. = shared.deliver(&mut sink) {
                    tracing::warn!(lines, "lines of this log were lost: standard error did not take them");
                }
                thread::sleep(REST);
            }
        })?;
        Ok(outbox)
    }

    /// Takes one line with its end, in `parts`; never waits for the sink.
    pub(super) fn post(&self, level: Level, parts: [&[u8]; 2]) {
        let room = if level <= Level::WARN { ROOM + RESERVE } else { ROOM };
        let mut queue = self.queue();
        if queue.text.len() + parts[0].len() + parts[1].len() > room {
            return queue.lose(1);
        }
        if queue.text.is_empty() {
            self.filled.notify_one();
        }
        parts.iter().for_each(|part| queue.text.extend_from_slice(part));
        queue.posted += 1;
    }

    /// Waits until the sink has taken or refused all lines so far; false if it has not `within` that time.
    pub(super) fn drain(&self, within: Duration) -> bool {
        let queue = self.queue();
        let posted = queue.posted;
        let waited = self.written.wait_timeout_while(queue, within, |queue| queue.done < posted);
        !waited.unwrap_or_else(PoisonError::into_inner).1.timed_out()
    }

    /// Waits for lines and writes them. If all were taken, returns how many were lost since that was so last.
    fn deliver(&self, sink: &mut Sink<impl Write>) -> u64 {
        let waited = self.filled.wait_while(self.queue(), |queue| queue.text.is_empty());
        let mut queue = waited.unwrap_or_else(PoisonError::into_inner);
        let (text, posted) = (mem::take(&mut queue.text), queue.posted);
        drop(queue);
        let refused = sink.write(&text).iter().filter(|byte| **byte == b'\n').count();
        let mut queue = self.queue();
        queue.done = posted;
        self.written.notify_all();
        if refused > 0 {
            queue.lose(refused as u64);
            return 0;
        }
        mem::take(&mut queue.untold)
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct Sink<W> {
    to: W,
    /// It has taken the beginning of a line, and not the end.
    torn: bool,
}

impl<W: Write> Sink<W> {
    /// Returns the end of `text` that was refused.
    fn write<'a>(&mut self, mut text: &'a [u8]) -> &'a [u8] {
        if self.torn && self.to.write_all(b"\n").is_err() {
            return text;
        }
        self.torn = false;
        while !text.is_empty() {
            match self.to.write(first_lines(text)) {
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Ok(0) | Err(_) => break,
                Ok(n) => (self.torn, text) = (text[n - 1] != b'\n', &text[n..]),
            }
        }
        text
    }
}

/// As many as are written whole, one at least.
fn first_lines(text: &[u8]) -> &[u8] {
    let is_end = |byte: &u8| *byte == b'\n';
    let last = text[..text.len().min(WHOLE)].iter().rposition(is_end);
    last.or_else(|| text.iter().position(is_end)).map_or(text, |end| &text[..=end])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes so many bytes, and keeps each write apart.
    struct Disk {
        free: usize,
        writes: Vec<Vec<u8>>,
    }

    impl Write for Disk {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let n = bytes.len().min(self.free);
            self.free -= n;
            self.writes.push(bytes[..n].to_vec());
            if n == 0 { Err(io::ErrorKind::StorageFull.into()) } else { Ok(n) }
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn with_free(free: usize) -> (Outbox, Sink<Disk>) {
        (Outbox::default(), Sink { to: Disk { free, writes: Vec::new() }, torn: false })
    }

    #[test]
    fn i7_lines_without_room_are_counted_and_warnings_have_more() {
        let (outbox, mut sink) = with_free(usize::MAX);
        (0..ROOM / 1024 + 7).for_each(|_| outbox.post(Level::INFO, [&[b'i'; 1023], b"\n"]));
        (0..RESERVE / 1024 + 2).for_each(|_| outbox.post(Level::WARN, [&[b'w'; 1023], b"\n"]));
        assert!(!outbox.drain(Duration::ZERO));
        assert_eq!(outbox.deliver(&mut sink), 9);
        assert!(outbox.drain(Duration::ZERO));
        assert_eq!(sink.to.writes.concat().len(), ROOM + RESERVE);
    }

    #[test]
    fn a_line_that_a_full_disk_tore_spoils_no_other() {
        let (outbox, mut sink) = with_free(7);
        let mut told = |free, lines: &[&str]| {
            sink.to.free += free;
            lines.iter().for_each(|line| outbox.post(Level::INFO, [line.as_bytes(), b"\n"]));
            outbox.deliver(&mut sink)
        };
        let lost =
            [told(0, &["satu", "dua", "tiga"]), told(0, &["empat"]), told(99, &["lima"]), told(0, &["enam"])];
        assert_eq!(lost, [0, 0, 3, 0]);
        assert_eq!(sink.to.writes.concat(), b"satu\ndu\nlima\nenam\n");
    }

    #[test]
    fn writes_end_with_a_line_and_fit_a_pipe_if_that_does() {
        let (outbox, mut sink) = with_free(usize::MAX);
        for len in [96, 4000, 1, 5000, 2000, 2097] {
            outbox.post(Level::INFO, [&vec![b'x'; len - 1], b"\n"]);
        }
        outbox.deliver(&mut sink);
        assert_eq!(Vec::from_iter(sink.to.writes.iter().map(Vec::len)), [4096, 1, 5000, 2000, 2097]);
    }
}
