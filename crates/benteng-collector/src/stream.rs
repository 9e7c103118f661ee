//! Syslog over TCP, with TLS (RFC 5425) or without. A sender that is faster than the site waits: nothing that it could send is lost.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use benteng_host::Slices;
use benteng_host::real::keep_alive;
use benteng_telemetry::syslog::Framer;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_rustls::TlsAcceptor;

use crate::Allowed;
use crate::outbox::Outbox;
use crate::readers::{Logs, Reader};

/// The longest message; the rest of a longer one is cut off.
const MESSAGE: usize = 64 << 10;
/// Rows of one batch, the octets of their messages, and how long the first of them waits for others.
const ROWS: usize = 10_000;
const OCTETS: usize = 4 << 20;
const LINGER: Duration = Duration::from_millis(100);
/// What the beginning of TLS may take.
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub(crate) struct Streams {
    pub(crate) outbox: Outbox,
    pub(crate) allowed: Allowed,
    pub(crate) offset: i32,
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
                connections.spawn(streams.slices.run(None, Box::pin(connection)));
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
        Some(tls) => read(timeout(HANDSHAKE_WITHIN, tls.accept(stream)).await??, from, to).await,
        None => read(stream, from, to).await,
    }
}

async fn read(mut stream: impl AsyncRead + Unpin, from: SocketAddr, to: &Streams) -> io::Result<()> {
    let (mut framer, mut logs) = (Framer::new(MESSAGE), Logs::new(to.offset));
    let mut buffer = vec![0; 64 << 10];
    // Until when the rows wait for others, and the octets that they came in.
    let (mut due, mut octets): (Option<Instant>, usize) = (None, 0);
    loop {
        let got = match due {
            None => Ok(stream.read(&mut buffer).await),
            Some(due) => timeout_at(due, stream.read(&mut buffer)).await,
        };
        let (ended, arrived) = (matches!(got, Ok(Ok(0) | Err(_))), to.outbox.now());
        if let Ok(Ok(length)) = got {
            octets += length;
            framer.push(&buffer[..length]);
            while let Some(message) = framer.next() {
                logs.message(from.ip(), message.octets, arrived);
            }
        }
        if ended {
            while let Some(message) = framer.last() {
                logs.message(from.ip(), message.octets, arrived);
            }
        }
        if logs.len() > 0 {
            let due_at = *due.get_or_insert_with(|| Instant::now() + LINGER);
            // A sender that never rests does not put it off.
            if ended || logs.len() >= ROWS || octets >= OCTETS || due_at <= Instant::now() {
                to.outbox.give(logs.take()).await;
                (due, octets) = (None, 0);
            }
        }
        match got {
            Ok(Err(e)) => return Err(e),
            Ok(Ok(0)) => return Ok(()),
            // A socket can hold MiBs, far more than one slice's work.
            _ => tokio::task::yield_now().await,
        }
    }
}
