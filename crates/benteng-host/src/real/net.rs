//! TCP with `TCP_NODELAY` (without it small requests wait for delayed acks: a quarter of the throughput).

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use futures::future::BoxFuture;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpSocket, TcpStream, lookup_host};

use crate::{Error, Fut, Listener, Net, Result, Stream};

/// How often a silent peer is asked whether it is there.
const PROBE_EVERY: Duration = Duration::from_secs(60);
/// Probes without an answer that end a connection: after a quarter of an hour, when a peer with something to send gives up,
/// too (`tcp_retries2`, tcp(7)). An outage that it would have sat out must not cost it the connection.
const PROBES: u32 = 15;
/// Largest TCP segment between machines, bytes: what fits into the 1,280 that every IPv6 link must carry (RFC 8200 §5). A
/// path that drops larger packets without a word (RFC 2923) would pass a leader's heartbeats and none of its entries.
const SEGMENT_MAX: u32 = 1220;
/// Connections that wait to be accepted, unless `net.core.somaxconn` is less. Beyond the library's 128 clients that come at
/// once, as after a restart, would each lose a second or more: they have to send their SYN again.
const BACKLOG: i32 = 4096;

/// Lets the kernel end a connection whose peer is gone without a word, as after a power cut: else a door that waits for
/// its next message keeps its seat for ever (RFC 9293 §3.8.4). [`Tcp`] does so for all that it accepts.
///
/// Errors: the kernel's.
pub fn keep_alive(stream: &TcpStream) -> io::Result<()> {
    let probes = TcpKeepalive::new().with_time(PROBE_EVERY).with_interval(PROBE_EVERY).with_retries(PROBES);
    SockRef::from(stream).set_tcp_keepalive(&probes)
}

/// Listens as [`Tcp`] does, with room for a burst of clients.
///
/// Errors: the kernel's.
pub async fn listen(addr: &str) -> io::Result<TcpListener> {
    let listener = TcpListener::bind(addr).await?;
    // Said again, it changes the length of the queue alone (listen(2)).
    SockRef::from(&listener).listen(BACKLOG)?;
    Ok(listener)
}

/// The machine's TCP stack.
pub struct Tcp;

impl Net for Tcp {
    fn listen(&self, addr: &str) -> Fut<Result<Box<dyn Listener>>> {
        let addr = addr.to_owned();
        Box::pin(async move {
            let inner = listen(&addr).await.map_err(|e| Error::new("listen on", &addr, e))?;
            let local = inner.local_addr().map_err(|e| Error::new("listen on", &addr, e))?.to_string();
            Ok(Box::new(Bound { inner, local }) as Box<dyn Listener>)
        })
    }

    fn connect(&self, addr: &str) -> Fut<Result<Box<dyn Stream>>> {
        let addr = addr.to_owned();
        Box::pin(async move {
            let stream = dial(&addr).await.map_err(|e| Error::new("connect to", &addr, e))?;
            Ok(Box::new(stream) as Box<dyn Stream>)
        })
    }
}

/// Connects to the first address of `name` that lets it. Errors: that of the last one.
async fn dial(name: &str) -> io::Result<TcpStream> {
    let mut last = io::Error::new(io::ErrorKind::InvalidInput, "the name has no address");
    for address in lookup_host(name).await? {
        match async { socket_for(address)?.connect(address).await }.await {
            Ok(stream) => return Ok(stream),
            Err(e) => last = e,
        }
    }
    Err(last)
}

fn socket_for(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_nodelay(true)?;
    if is_local(address) {
        unpace(&SockRef::from(&socket));
    } else {
        // Told in the SYN, so it holds both ways.
        SockRef::from(&socket).set_tcp_mss(SEGMENT_MAX)?;
    }
    Ok(socket)
}

/// The next connection, with the options of [`Tcp`].
async fn accept(listener: &TcpListener) -> io::Result<(TcpStream, SocketAddr)> {
    let (stream, peer) = listener.accept().await?;
    stream.set_nodelay(true)?;
    keep_alive(&stream)?;
    if is_local(peer) {
        unpace(&SockRef::from(&stream));
    }
    Ok((stream, peer))
}

fn is_local(peer: SocketAddr) -> bool {
    peer.ip().to_canonical().is_loopback()
}

/// For a connection that stays on the machine, where no queue of a network is to be spared. BBR would arm a timer for every
/// few segments all the same, which costs a virtual machine a sixth of a large download (decision 0069).
fn unpace(socket: &SockRef<'_>) {
    // Every kernel has Reno and lets anybody choose it (tcp(7)), unless a route forbids that: it is only slower then.
    let _ = socket.set_tcp_congestion(b"reno");
}

struct Bound {
    inner: TcpListener,
    local: String,
}

impl Listener for Bound {
    fn local_addr(&self) -> String {
        self.local.clone()
    }

    fn accept(&mut self) -> BoxFuture<'_, Result<(Box<dyn Stream>, SocketAddr)>> {
        Box::pin(async move {
            let (stream, peer) =
                accept(&self.inner).await.map_err(|e| Error::new("accept on", &self.local, e))?;
            Ok((Box::new(stream) as Box<dyn Stream>, peer))
        })
    }
}

/// A port of 127.0.0.1 that is known before anybody listens on it, and stays while its node is down: for sites in one
/// process.
///
/// A port that was only found free may be given to the next who asks for any. This one stays bound without listening: Linux
/// then gives it to nobody, and lets [`Tcp`] listen on it by name, since both have `SO_REUSEADDR` (socket(7)).
#[derive(Debug)]
pub struct ReservedPort {
    _socket: TcpSocket,
    address: SocketAddr,
}

impl ReservedPort {
    /// Any free port, until this is dropped.
    ///
    /// Errors: no port or no file descriptor is left.
    pub fn any() -> Result<ReservedPort> {
        let reserve = || {
            let socket = TcpSocket::new_v4()?;
            socket.set_reuseaddr(true)?;
            socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
            Ok(ReservedPort { address: socket.local_addr()?, _socket: socket })
        };
        reserve().map_err(|e| Error::new("reserve a port of", "127.0.0.1", e))
    }

    /// The port alone.
    pub fn number(&self) -> u16 {
        self.address.port()
    }

    /// `127.0.0.1:port`.
    pub fn address(&self) -> String {
        self.address.to_string()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::io::ErrorKind;

    use super::*;

    #[tokio::test]
    async fn segments_are_small_both_ways_unless_they_stay_on_the_machine() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let here = listener.local_addr().expect("bound");
        for (meant_for, small) in [(([192, 0, 2, 1], 1).into(), true), (here, false)] {
            let dialled = socket_for(meant_for).expect("a socket").connect(here).await.expect("it is open");
            let (accepted, _) = listener.accept().await.expect("the client comes");
            for end in [&dialled, &accepted] {
                assert_eq!(SockRef::from(end).tcp_mss().expect("it is TCP") <= SEGMENT_MAX, small);
            }
        }
    }

    #[tokio::test]
    async fn only_what_stays_on_the_machine_leaves_its_congestion_control() {
        let chosen = |socket: SockRef<'_>| socket.tcp_congestion().expect("it is TCP");
        let usual = chosen((&TcpSocket::new_v4().expect("a socket")).into());
        let far = socket_for(([192, 0, 2, 1], 1).into()).expect("a socket");
        assert_eq!(chosen((&far).into()), usual);
        let listener = listen("127.0.0.1:0").await.expect("a port");
        let dialled = dial(&listener.local_addr().expect("bound").to_string()).await.expect("it is open");
        let (accepted, _) = accept(&listener).await.expect("the client comes");
        for end in [&dialled, &accepted] {
            assert!(chosen(end.into()).starts_with(b"reno\0"));
        }
        assert!(is_local("[::ffff:127.0.0.1]:1".parse().expect("an address")), "at a door of both families");
    }

    #[tokio::test]
    async fn a_burst_of_clients_is_connected_before_any_is_accepted() {
        let listener = Tcp.listen("127.0.0.1:0").await.expect("a port");
        let burst = futures::future::try_join_all((0..500).map(|_| Tcp.connect(&listener.local_addr())));
        // One that finds the queue full is never connected.
        let connected = tokio::time::timeout(Duration::from_secs(60), burst).await;
        connected.expect("all find room").expect("it is open");
    }

    #[test]
    fn a_reserved_port_is_given_to_nobody_else() {
        // Of so many that are freed at once, some ten come twice.
        let ports: Vec<ReservedPort> = (0..400).map(|_| ReservedPort::any().expect("a port")).collect();
        let reserved: BTreeSet<String> = ports.iter().map(ReservedPort::address).collect();
        assert_eq!(reserved.len(), ports.len());
        for _ in 0..2000 {
            let other = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
            assert!(!reserved.contains(&other.local_addr().expect("bound").to_string()));
        }
    }

    #[tokio::test]
    async fn a_reserved_port_refuses_connections_unless_its_node_listens() {
        let port = ReservedPort::any().expect("a port");
        for _ in 0..2 {
            let refused = TcpStream::connect(port.address()).await.expect_err("nobody listens");
            assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
            let mut listener = Tcp.listen(&port.address()).await.expect("its node may listen");
            let _client = Tcp.connect(&port.address()).await.expect("it is open");
            listener.accept().await.expect("the client comes");
        }
    }
}
