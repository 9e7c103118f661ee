//! Syslog over TCP, with TLS (RFC 5425) or without. A sender that is faster than the site waits: nothing that it could send is lost.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use benteng_host::Slices;
use benteng_host::real::keep_alive;
use benteng_telemetry::Micros;
use benteng_telemetry::syslog::Framer;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::{JoinSet, yield_now};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_rustls::TlsAcceptor;

use crate::Allowed;
use crate::outbox::{Outbox, Parcel};
use crate::readers::{Logs, Reader};

/// The longest message; the rest of a longer one is cut off.
const MESSAGE: usize = 64 << 10;
/// Octets that a connection reads at once: a record of TLS.
const READ: usize = 16 << 10;
/// Reads that wait to become rows, of all connections together (I7).
const PIECES: usize = 64;
/// Rows of one batch, the octets of their messages, and how long the first of them waits for others.
const ROWS: usize = 10_000;
const OCTETS: usize = 4 << 20;
const LINGER: Duration = Duration::from_millis(100);
/// What the beginning of TLS may take.
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);

/// The whole messages of one read.
pub(crate) struct Piece {
    from: IpAddr,
    octets: Vec<u8>,
    /// Where each ends in them.
    ends: Vec<usize>,
}

#[derive(Clone)]
pub(crate) struct Streams {
    pub(crate) pieces: mpsc::Sender<Piece>,
    pub(crate) allowed: Allowed,
    pub(crate) slices: Slices,
    /// None: in the clear.
    pub(crate) tls: Option<TlsAcceptor>,
}

/// Accepts connections, for ever.
pub(crate) async fn accept(listener: TcpListener, streams: Streams, most: usize) {
    let seats = Arc::new(Semaphore::new(most));
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        let Ok(seat) = Arc::clone(&seats).acquire_owned().await else { return };
        match listener.accept().await {
            Ok((stream, from)) if streams.allowed.admits(from.ip()) => {
                let to = streams.clone();
                let connection = async move {
                    let _seat = seat;
                    if let Err(e) = serve(stream, from, &to).await {
                        tracing::debug!(%from, error = %e, "a connection for syslog broke off");
                    }
                };
                connections.spawn(streams.slices.run_unseated(from, Box::pin(connection)));
                streams.slices.keep_up().await;
            }
            Ok(_) => {}
            Err(e) => {
                tracing::debug!(error = %e, "accepting failed");
                sleep(LINGER).await;
            }
        }
    }
}

async fn serve(stream: TcpStream, from: SocketAddr, to: &Streams) -> io::Result<()> {
    keep_alive(&stream)?;
    match &to.tls {
        Some(tls) => read(timeout(HANDSHAKE_WITHIN, tls.accept(stream)).await??, from.ip(), &to.pieces).await,
        None => read(stream, from.ip(), &to.pieces).await,
    }
}

/// Reads a connection to its end. While it waits for room it holds one read, and no rows.
async fn read(mut stream: impl AsyncRead + Unpin, from: IpAddr, to: &mpsc::Sender<Piece>) -> io::Result<()> {
    let (mut framer, mut buffer) = (Framer::new(MESSAGE), vec![0; READ]);
    loop {
        let got = stream.read(&mut buffer).await;
        let length = *got.as_ref().unwrap_or(&0);
        let room = to.reserve().await.map_err(io::Error::other)?;
        let mut piece = Piece { from, octets: Vec::with_capacity(length), ends: Vec::new() };
        framer.push(&buffer[..length]);
        while let Some(message) = if length == 0 { framer.last() } else { framer.next() } {
            piece.octets.extend_from_slice(message.octets);
            piece.ends.push(piece.octets.len());
        }
        if piece.ends.is_empty() {
            drop(room);
        } else {
            room.send(piece);
        }
        if length == 0 {
            return got.map(drop);
        }
        // A socket can hold MiBs, far more than one slice's work.
        yield_now().await;
    }
}

/// Where connections put what they read, and what makes batches of it for `outbox`. A batch is a commit, whatever its
/// size: so all senders share one.
pub(crate) fn gather(outbox: Outbox, offset: i32) -> (mpsc::Sender<Piece>, impl Future<Output = ()> + Send) {
    let (pieces, mut waiting) = mpsc::channel(PIECES);
    let gathering = async move {
        let mut logs = Logs::new(offset);
        while let Some(batch) = next_batch(&mut waiting, &mut logs, || outbox.now()).await {
            outbox.give(batch).await;
        }
    };
    (pieces, gathering)
}

/// The rows of the next piece, and of those that follow it soon. `None`: no more will come.
async fn next_batch(
    pieces: &mut mpsc::Receiver<Piece>,
    logs: &mut Logs,
    now: impl Fn() -> Micros,
) -> Option<Parcel> {
    let mut piece = pieces.recv().await?;
    let (due, mut octets) = (Instant::now() + LINGER, 0);
    loop {
        let (arrived, mut start) = (now(), 0);
        for end in piece.ends {
            logs.message(piece.from, &piece.octets[start..end], arrived);
            start = end;
        }
        // Once for each full read.
        if octets % READ + start >= READ {
            yield_now().await;
        }
        octets += start;
        // Senders that never rest do not put it off.
        if logs.len() >= ROWS || octets >= OCTETS || due <= Instant::now() {
            break;
        }
        let Ok(Some(next)) = timeout_at(due, pieces.recv()).await else { break };
        piece = next;
    }
    Some(logs.take())
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::io::{AsyncWriteExt, DuplexStream, duplex};

    use super::*;

    /// So many connections, which buffer one read, and what is read of them.
    fn senders(count: usize) -> (Vec<DuplexStream>, mpsc::Receiver<Piece>) {
        let (pieces, waiting) = mpsc::channel(PIECES);
        let connect = |_| {
            let ((sender, stream), to) = (duplex(READ), pieces.clone());
            tokio::spawn(async move { read(stream, Ipv4Addr::LOCALHOST.into(), &to).await });
            sender
        };
        ((0..count).map(connect).collect(), waiting)
    }

    async fn batches(mut waiting: mpsc::Receiver<Piece>) -> Vec<usize> {
        let (mut logs, mut rows) = (Logs::new(0), Vec::new());
        while let Some(batch) = next_batch(&mut waiting, &mut logs, || Micros(0)).await {
            rows.push(batch.tables[0].rows.num_rows());
        }
        rows
    }

    #[tokio::test(start_paused = true)]
    async fn many_quiet_senders_share_one_batch() {
        let (senders, waiting) = senders(500);
        for mut sender in senders {
            sender.write_all(b"<13>app: one\n<13>app: one without an end").await.expect("room");
        }
        assert_eq!(batches(waiting).await, [1000]);
    }

    #[tokio::test(start_paused = true)]
    async fn i7_senders_wait_while_nothing_is_stored_and_lose_nothing() {
        const LINE: &[u8; 16] = b"<13>app: sixten\n";
        let ((senders, waiting), many) = (senders(20), LINE.repeat(READ / LINE.len()));
        let mut sent = 0;
        for mut sender in senders {
            while timeout(LINGER, sender.write_all(&many)).await.is_ok() {
                sent += 1;
                assert!(sent <= PIECES + 2 * 20, "each holds one read, and so does its socket");
            }
        }
        let rows = batches(waiting).await;
        assert_eq!(rows.iter().sum::<usize>(), sent * READ / LINE.len());
        assert!(rows.iter().all(|rows| *rows < ROWS + READ / LINE.len()), "{rows:?}");
    }
}
