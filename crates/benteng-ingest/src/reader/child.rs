//! The process that reads one file. It limits itself: between fork and exec only unsafe code could.

use std::fmt::Display;
use std::io::{self, BufWriter, Read, Write};
use std::os::fd::RawFd;
use std::process::ExitCode;
use std::{fs, thread};

use arrow::ipc::writer::StreamWriter;
use benteng_sheets::{Delivery, Named, Options};
use bytes::Bytes;
use nix::sys::prctl;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::Signal;

use super::{Answer, Found, Head, Order, READY};

/// Bytes of writable memory, touched or not. An honest file's 512 MiB of text are there three times, beside its cells.
const MEMORY_MAX: u64 = 4 << 30;
/// Seconds of processor time.
const PROCESSOR_MAX: u64 = 300;
/// As the threads for queries have, whatever `ulimit -s` says.
const STACK_BYTES: usize = 64 << 20;

/// Reads one file for the node that started this process.
///
/// Call it before anything is opened, a runtime too: it closes all descriptors but the standard ones.
pub fn serve() -> ExitCode {
    let started = confine().and_then(|()| thread::Builder::new().stack_size(STACK_BYTES).spawn(work));
    match started.map(thread::JoinHandle::join) {
        Ok(Ok(Ok(()))) => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(e) => {
            let _ = writeln!(io::stdout(), "{e}");
            ExitCode::FAILURE
        }
    }
}

fn confine() -> io::Result<()> {
    step("end with the node", prctl::set_pdeathsig(Signal::SIGKILL))?;
    let open = step("list /proc/self/fd", fs::read_dir("/proc/self/fd"))?;
    let open = open.map(|entry| entry.map(|entry| entry.file_name())).collect::<io::Result<Vec<_>>>()?;
    for fd in open.iter().filter_map(|name| name.to_str()?.parse::<RawFd>().ok()).filter(|fd| *fd > 2) {
        // Linux closes whatever it answers; the listing's own is closed already.
        let _ = nix::unistd::close(fd);
    }
    step("write /proc/self/oom_score_adj", fs::write("/proc/self/oom_score_adj", "1000"))?;
    // Only now: it gives /proc/self to root. RLIMIT_CORE would not stop a dump into a pipe.
    step("forbid core dumps", prctl::set_dumpable(false))?;
    step("limit its memory", lower(Resource::RLIMIT_DATA, MEMORY_MAX))?;
    step("limit its processor time", lower(Resource::RLIMIT_CPU, PROCESSOR_MAX))
}

/// The soft limit only: the hard one of processor time sends SIGKILL, which looks like an end from outside.
fn lower(resource: Resource, limit: u64) -> nix::Result<()> {
    let (soft, hard) = getrlimit(resource)?;
    setrlimit(resource, soft.min(limit), hard)
}

fn step<T>(what: &str, outcome: Result<T, impl Display>) -> io::Result<T> {
    outcome.map_err(|e| io::Error::other(format!("cannot {what}: {e}")))
}

fn work() -> io::Result<()> {
    let mut to = BufWriter::new(io::stdout().lock());
    // Fails if the node ended before `confine` tied this process to it.
    to.write_all(READY.as_bytes())?;
    to.flush()?;
    let mut input = Vec::new();
    io::stdin().read_to_end(&mut input)?;
    let input = Bytes::from(input);
    let (order, file) = postcard::take_from_bytes::<Order>(&input).map_err(io::Error::other)?;
    let Order { name, unpivot, areas, earlier } = order;
    let options = Options { unpivot, areas: areas.as_ref(), earlier: &earlier, ..Options::default() };
    answer(&mut to, benteng_sheets::read(&Named { name: &name, bytes: input.slice_ref(file) }, &options))
}

pub(super) fn answer(to: &mut impl Write, found: Found) -> io::Result<()> {
    let (answer, batches) = match found {
        Ok(Delivery { format, tables, report }) => {
            let (heads, batches): (Vec<_>, Vec<_>) = tables.into_iter().map(Head::split).unzip();
            (Answer::Ok((format, heads, report)), batches)
        }
        Err(refusal) => (Err(refusal), Vec::new()),
    };
    serde_json::to_writer(&mut *to, &answer)?;
    to.write_all(b"\n")?;
    for rows in batches {
        let mut stream = StreamWriter::try_new(&mut *to, rows.schema_ref()).map_err(io::Error::other)?;
        stream.write(&rows).and_then(|()| stream.finish()).map_err(io::Error::other)?;
    }
    to.flush()
}
