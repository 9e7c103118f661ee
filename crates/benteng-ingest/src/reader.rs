//! A file is read by a process of its own: what it makes a library spend ends that process, not the node (decision 0042).
//!
//! The reader says [`READY`], or why it is not. The node sends an [`Order`] (postcard) and the file, and closes. The reader
//! answers with one line of JSON, an [`Answer`], and one Arrow stream for each table. Both are the same binary: no versions.

mod child; // the reader's side

use std::fs::File;
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use arrow::array::RecordBatch;
use arrow::ipc::reader::StreamReader;
use benteng_sheets::{Areas, Aside, Column, Delivery, Format, Refusal, Report, Shape, Tidy, Unpivot};
use bytes::Bytes;
use nix::sys::signal::Signal;
use serde::{Deserialize, Serialize};
use tokio::process::{Child, Command};
use tokio::sync::oneshot;

pub use child::serve;

/// The verb of the command line that must lead to [`serve`].
pub const VERB: &str = "file-reader";
/// The reader's first line, once its limits hold.
const READY: &str = "ready\n";
/// Bytes of a first line that says something else.
const COMPLAINT_MAX: u64 = 1024;
/// Bytes of an [`Answer`]: most of a million rows that were set aside.
const ANSWER_MAX: u64 = 256 << 20;
/// Bytes of all tables: the texts, copies and cells that `Limits` allows.
const ROWS_MAX: u64 = 1 << 30;
/// A reader that is stopped or starved never reaches its limit of processor time, and holds a turn.
const PATIENCE: Duration = Duration::from_secs(1800);

/// What a file held, or why it is not taken.
pub(crate) type Found = Result<Delivery, Refusal>;

/// All that the reader is told beside the file's bytes.
#[derive(Serialize, Deserialize)]
pub(crate) struct Order {
    pub(crate) name: String,
    pub(crate) unpivot: Unpivot,
    pub(crate) areas: Option<Areas>,
    pub(crate) earlier: Vec<Shape>,
}

/// [`Found`] without the rows.
type Answer = Result<(Format, Vec<Head>, Report), Refusal>;

/// A [`Tidy`] without its rows.
#[derive(Serialize, Deserialize)]
struct Head {
    name: String,
    title: String,
    sheet: Option<String>,
    columns: Vec<Column>,
    places: Vec<u32>,
    aside: Vec<Aside>,
}

impl Head {
    fn split(tidy: Tidy) -> (Head, RecordBatch) {
        let Tidy { name, title, sheet, columns, rows, places, aside } = tidy;
        (Head { name, title, sheet, columns, places, aside }, rows)
    }

    fn join(self, rows: RecordBatch) -> Tidy {
        let Head { name, title, sheet, columns, places, aside } = self;
        Tidy { name, title, sheet, columns, rows, places, aside }
    }
}

/// Reads a file in a new process.
///
/// Errors: `Interrupted` if the reader had begun and was ended from outside, as by a kernel that is short of memory;
/// any other says nothing about the file.
/// Cancellation: the reader is killed, and the thread that talks to it ends with the pipes.
pub(crate) async fn read(order: Order, bytes: Bytes) -> io::Result<Found> {
    let name = order.name.clone();
    let (hand_over, started) = oneshot::channel();
    // The reader ends with the thread that starts it: this one stays for the whole talk, a runtime's worker may not.
    let talk = tokio::task::spawn_blocking(move || -> io::Result<io::Result<Found>> {
        let (child, to, mut from) = start()?;
        // If nobody waits any more, this kills it.
        drop(hand_over.send(child));
        ready(&mut from)?;
        Ok(send(to, &order, &bytes).and_then(|()| receive(&mut from)))
    });
    let Ok(mut child) = started.await else { return talk.await?? };
    let (heard, status) = tokio::time::timeout(PATIENCE, futures::future::join(talk, child.wait())).await?;
    let status = status?;
    let failed = |kind: ErrorKind, e: io::Error| io::Error::new(kind, format!("{status}: {e}"));
    // Until it is ready it has seen nothing of the file, however it ends.
    heard?.map_err(|e| failed(ErrorKind::Other, e))?.or_else(|e| match limit_met(&e, status) {
        Some((id, en)) => {
            tracing::warn!(%status, why = en, "a file is beyond the limits of its reader; it is refused");
            Ok(Err(Refusal::too_large(name, id, en)))
        }
        None => Err(failed(ErrorKind::Interrupted, e)),
    })
}

fn start() -> io::Result<(Child, File, BufReader<File>)> {
    // Not by its path: after an upgrade another release lies there.
    let mut command = Command::new("/proc/self/exe");
    command.arg0("benteng").arg(VERB).env_clear().current_dir("/").kill_on_drop(true);
    // A panic may quote cells, which no log may hold.
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    let to = File::from(child.stdin.take().expect("it is piped").into_owned_fd()?);
    let from = File::from(child.stdout.take().expect("it is piped").into_owned_fd()?);
    Ok((child, to, BufReader::new(from)))
}

/// Which limit kept the reader from answering, in Indonesian and English.
fn limit_met(error: &io::Error, status: ExitStatus) -> Option<(&'static str, &'static str)> {
    if error.kind() == ErrorKind::FileTooLarge {
        return Some((
            "Tabel dan laporan dari berkas ini terlalu besar.",
            "The file's tables and report are too large.",
        ));
    }
    match Signal::try_from(status.signal()?).ok()? {
        Signal::SIGXCPU => Some(("Pembacaan berkas ini terlalu lama.", "Reading the file takes too long.")),
        // Rust aborts where heap or stack run out; C may fault.
        Signal::SIGABRT | Signal::SIGSEGV => Some((
            "Pembacaan berkas ini memerlukan terlalu banyak memori.",
            "Reading the file takes too much memory.",
        )),
        _ => None,
    }
}

fn ready(from: &mut impl BufRead) -> io::Result<()> {
    let mut line = String::new();
    from.take(COMPLAINT_MAX).read_line(&mut line)?;
    if line == READY { Ok(()) } else { Err(io::Error::other(format!("it did not start: {}", line.trim()))) }
}

fn send(mut to: File, order: &Order, bytes: &[u8]) -> io::Result<()> {
    to.write_all(&postcard::to_vec(order).map_err(io::Error::other)?)?;
    to.write_all(bytes)
}

/// Errors: `FileTooLarge` beyond the bounds; any other for an answer that breaks off.
fn receive(from: &mut impl BufRead) -> io::Result<Found> {
    let answer: Answer = bounded(&mut *from, ANSWER_MAX, |from| {
        let mut line = Vec::new();
        from.read_until(b'\n', &mut line)?;
        Ok(serde_json::from_slice(&line)?)
    })?;
    let (format, heads, report) = match answer {
        Ok(taken) => taken,
        Err(refusal) => return Ok(Err(refusal)),
    };
    let tables: Vec<Tidy> = bounded(from, ROWS_MAX, |from| {
        heads.into_iter().map(|head| rows(&mut *from).map(|rows| head.join(rows))).collect()
    })?;
    Ok(Ok(Delivery { format, tables, report }))
}

/// The one batch of a stream, which is read to its end.
fn rows(from: impl Read) -> io::Result<RecordBatch> {
    let stream = StreamReader::try_new(from, None).map_err(io::Error::other)?;
    let mut batches = stream.collect::<Result<Vec<_>, _>>().map_err(io::Error::other)?;
    batches.pop().ok_or_else(|| ErrorKind::UnexpectedEof.into())
}

fn bounded<R: Read, T>(
    from: R,
    bytes_max: u64,
    read: impl FnOnce(&mut io::Take<R>) -> io::Result<T>,
) -> io::Result<T> {
    let mut from = from.take(bytes_max);
    let found = read(&mut from);
    if from.limit() == 0 { Err(ErrorKind::FileTooLarge.into()) } else { found }
}

#[cfg(test)]
mod tests {
    use benteng_sheets::{Named, Options};

    use super::*;

    #[test]
    fn an_answer_arrives_whole_or_not_at_all() {
        let bytes = Bytes::from_static(b"Kecamatan;Kunjungan\nWolio;12\nMurhum;30\nJumlah;42\n");
        let mut sent =
            benteng_sheets::read(&Named { name: "a.csv", bytes }, &Options::default()).expect("a table");
        sent.tables.extend_from_within(..);
        let mut wire = Vec::new();
        child::answer(&mut wire, Ok(sent.clone())).expect("written");
        let got = receive(&mut wire.as_slice()).expect("whole").expect("taken");
        assert_eq!(format!("{got:?}"), format!("{sent:?}"));
        // The last eight bytes only mark the end.
        for cut in 0..wire.len() - 8 {
            assert!(receive(&mut &wire[..cut]).is_err(), "{cut}");
        }
    }

    #[test]
    fn i7_an_endless_answer_is_the_fault_of_the_file() {
        let error = bounded(io::repeat(0), 100, |from| io::copy(from, &mut io::sink())).expect_err("endless");
        assert!(limit_met(&error, ExitStatus::default()).is_some());
    }
}
