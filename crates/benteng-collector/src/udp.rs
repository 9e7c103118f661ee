//! One port for datagrams.

use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use benteng_telemetry::Micros;
use tokio::net::UdpSocket;
use tokio::task::{JoinSet, yield_now};
use tokio::time::{Instant, sleep, sleep_until};

use crate::Allowed;
use crate::outbox::Outbox;
use crate::readers::{Reader, save};

/// Bytes of datagrams that the kernel keeps while rows are stored.
const BUFFER: usize = 8 << 20;
/// The longest datagram.
const DATAGRAM: usize = 64 << 10;
/// Rows of one batch, and how long the first of them waits for others.
const ROWS: usize = 20_000;
const LINGER: Duration = Duration::from_millis(100);
/// Datagrams that are read before others of this thread have their turn.
const TURN: usize = 256;

pub(crate) async fn bind(address: &str) -> io::Result<Arc<UdpSocket>> {
    let socket = UdpSocket::bind(address).await?;
    // The kernel gives what its limit allows.
    socket2::SockRef::from(&socket).set_recv_buffer_size(BUFFER)?;
    Ok(Arc::new(socket))
}

/// Reads what comes, for ever.
pub(crate) async fn listen<R: Reader>(
    socket: Arc<UdpSocket>,
    mut reader: R,
    outbox: Outbox,
    allowed: Allowed,
) {
    let mut buffer = vec![0; DATAGRAM];
    let mut due: Option<Instant> = None;
    let mut saving = JoinSet::new();
    loop {
        let linger = async {
            match due {
                Some(due) => sleep_until(due).await,
                None => pending().await,
            }
        };
        tokio::select! {
            got = socket.recv_from(&mut buffer) => {
                take_in(&socket, got, &mut buffer, &mut reader, &allowed, outbox.now()).await;
                due = due.or_else(|| (reader.len() > 0).then(|| Instant::now() + LINGER));
            }
            () = linger => {}
        }
        if reader.len() >= ROWS || due.is_some_and(|due| due <= Instant::now()) {
            due = None;
            outbox.offer(reader.take());
        }
        // One at a time, and datagrams do not wait for its sync.
        saving.try_join_next();
        if saving.is_empty()
            && let Some((file, bytes)) = reader.state()
        {
            saving.spawn(async move { save(&file, &bytes).await });
        }
    }
}

/// Reads `got` and what else is there, as far as others may wait.
async fn take_in<R: Reader>(
    socket: &UdpSocket,
    mut got: io::Result<(usize, SocketAddr)>,
    buffer: &mut [u8],
    reader: &mut R,
    allowed: &Allowed,
    arrived: Micros,
) {
    for left in (0..TURN).rev() {
        match got {
            Ok((length, from)) if allowed.admits(from.ip()) => reader.read(from, &buffer[..length], arrived),
            Ok(_) => {}
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => return,
            Err(e) => {
                // What an earlier answer met, or no memory: neither is a reason to spin.
                tracing::debug!(door = R::DOOR, error = %e, "receiving failed");
                return sleep(LINGER).await;
            }
        }
        // Nothing is received that would not be read.
        if left == 0 || reader.len() >= ROWS {
            // A socket that is never empty would keep the thread for 128 turns.
            return yield_now().await;
        }
        got = socket.try_recv_from(buffer);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use tokio::time::timeout;

    use super::*;
    use crate::readers::Logs;

    #[tokio::test]
    async fn a_full_turn_gives_the_thread_to_others() {
        let socket = bind("127.0.0.1:0").await.expect("a port");
        let from = socket.local_addr().expect("an address");
        let allowed = Allowed(["127.0.0.0/8".parse().expect("a network")].into());
        let (mut logs, mut buffer) = (Logs::new(0), *b"a");
        (0..ROWS).for_each(|_| logs.read(from, b"a", Micros(0)));
        let turn = pin!(take_in(&socket, Ok((1, from)), &mut buffer, &mut logs, &allowed, Micros(0)));
        assert!(turn.poll(&mut Context::from_waker(Waker::noop())).is_pending());
    }

    #[tokio::test]
    async fn a_burst_is_read_whole() {
        let (socket, sender) =
            (bind("127.0.0.1:0").await.expect("a port"), bind("127.0.0.1:0").await.expect("a port"));
        let (to, sent) = (socket.local_addr().expect("an address"), TURN + 10);
        for _ in 0..sent {
            sender.send_to(b"<13>app: text", to).await.expect("room");
        }
        let allowed = Allowed(["127.0.0.0/8".parse().expect("a network")].into());
        let (mut logs, mut buffer) = (Logs::new(0), vec![0; DATAGRAM]);
        while logs.len() < sent {
            let got = timeout(Duration::from_secs(20), socket.recv_from(&mut buffer))
                .await
                .expect("no datagram is lost");
            take_in(&socket, got, &mut buffer, &mut logs, &allowed, Micros(0)).await;
        }
    }
}
