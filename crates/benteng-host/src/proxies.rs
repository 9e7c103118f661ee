//! A proxy says whose connection it brings (decision 0068). Else all its clients would have one address, and so one turn, one
//! standing and one budget of wrong passwords.
//!
//! Source: W. Tarreau, "The PROXY protocol, versions 1 & 2", sections 2.1 and 2.2.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use ipnet::IpNet;
use ppp::{v1, v2};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::task::coop::unconstrained;

use crate::{Fut, Host, Listener, Net, Result, Stream, timeout};

/// A proxy sends the header as soon as it is connected; the specification asks for 3 s at least.
const HEADER_WITHIN: Duration = Duration::from_secs(5);
/// Headers that one door waits for at a time. Further clients stay in the system's queue.
const AWAITED_MAX: usize = 64;
/// Bytes of the longest header of version 1.
const LINE_MAX: usize = 107;
/// Bytes of a header of version 2 up to its length, and the most that may follow.
const FIXED: usize = 16;
const VARIABLE_MAX: usize = 4096;

type Accepted = (Box<dyn Stream>, SocketAddr);

impl Host {
    /// For doors behind these `proxies`: a connection from one must begin with a header, and is of the client whom that names.
    /// All others are as ever, and no header of theirs is read.
    pub fn behind(&self, proxies: &[IpNet]) -> Host {
        if proxies.is_empty() {
            return self.clone();
        }
        let net = Proxied { host: self.clone(), proxies: proxies.into() };
        Host { net: Arc::new(net), ..self.clone() }
    }
}

struct Proxied {
    host: Host,
    proxies: Arc<[IpNet]>,
}

impl Net for Proxied {
    fn listen(&self, addr: &str) -> Fut<Result<Box<dyn Listener>>> {
        let (bound, host, proxies) = (self.host.net.listen(addr), self.host.clone(), self.proxies.clone());
        Box::pin(async move {
            let port = Port { listener: bound.await?, host, proxies, awaited: FuturesUnordered::new() };
            Ok(Box::new(port) as Box<dyn Listener>)
        })
    }

    fn connect(&self, addr: &str) -> Fut<Result<Box<dyn Stream>>> {
        self.host.net.connect(addr)
    }
}

struct Port {
    listener: Box<dyn Listener>,
    host: Host,
    proxies: Arc<[IpNet]>,
    awaited: FuturesUnordered<Fut<Option<Accepted>>>,
}

impl Listener for Port {
    fn local_addr(&self) -> String {
        self.listener.local_addr()
    }

    fn accept(&mut self) -> BoxFuture<'_, Result<Accepted>> {
        Box::pin(async move {
            loop {
                let room = self.awaited.len() < AWAITED_MAX;
                tokio::select! {
                    biased;
                    Some(named) = self.awaited.next() => if let Some(accepted) = named {
                        return Ok(accepted);
                    },
                    accepted = self.listener.accept(), if room => {
                        let (socket, peer) = accepted?;
                        if !self.proxies.iter().any(|proxy| proxy.contains(&peer.ip().to_canonical())) {
                            return Ok((socket, peer));
                        }
                        self.awaited.push(Box::pin(named(self.host.clone(), socket, peer)));
                    }
                }
            }
        })
    }
}

/// The connection of a `proxy`, with the address of its client. `None`: it is closed.
async fn named(host: Host, mut socket: Box<dyn Stream>, proxy: SocketAddr) -> Option<Accepted> {
    // A door without room does not look for long. A header that has come meanwhile must be read in one go, before the alarm.
    let read = timeout(&*host.clock, HEADER_WITHIN, unconstrained(read_header(&mut socket))).await;
    match read.unwrap_or_else(|elapsed| Err(io::Error::new(ErrorKind::TimedOut, elapsed))) {
        Ok(Some(client)) if client.ip().to_canonical() != proxy.ip().to_canonical() => {
            return Some((socket, client));
        }
        Ok(_) => {
            // Its checks of health prove nobody. If they waited with a mob for that, it would take the node for dead.
            host.strangers.reputations().origin(proxy, host.clock.now()).proven();
            return Some((socket, proxy));
        }
        // A check of whether the port is open.
        Err(error) if matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => {}
        Err(error) => {
            metrics::counter!("benteng_door_proxy_headers_refused_total").increment(1);
            tracing::warn!(peer = %proxy, %error, stranger = true, "no PROXY header from one of `listen.proxies`; let it send one");
        }
    }
    None
}

/// Reads a header and not a byte more: its client; `None` if the proxy speaks for itself, or knows no address of IP.
///
/// Errors: `InvalidData`, which repeats nothing that was sent; those of `from`.
pub(crate) async fn read_header(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<SocketAddr>> {
    let invalid = |why: &'static str| io::Error::new(ErrorKind::InvalidData, why);
    // No client of a door says less before it waits for an answer.
    let mut bytes = vec![0; "PROXY ".len()];
    from.read_exact(&mut bytes).await?;
    if bytes == b"PROXY " {
        while !bytes.ends_with(b"\n") && bytes.len() < LINE_MAX {
            bytes.push(from.read_u8().await?);
        }
        let header = v1::Header::try_from(bytes.as_slice()).ok().filter(|_| bytes.ends_with(b"\r\n"));
        return Ok(match header.ok_or_else(|| invalid("malformed header of version 1"))?.addresses {
            v1::Addresses::Tcp4(ends) => Some((ends.source_address, ends.source_port).into()),
            v1::Addresses::Tcp6(ends) => Some((ends.source_address, ends.source_port).into()),
            v1::Addresses::Unknown => None,
        });
    }
    if !v2::PROTOCOL_PREFIX.starts_with(&bytes) {
        return Err(invalid("the connection begins with something else"));
    }
    read_up_to(FIXED, &mut bytes, from).await?;
    let variable = usize::from(u16::from_be_bytes([bytes[FIXED - 2], bytes[FIXED - 1]]));
    if variable > VARIABLE_MAX {
        return Err(invalid("the header is longer than 4 KiB"));
    }
    read_up_to(FIXED + variable, &mut bytes, from).await?;
    let header =
        v2::Header::try_from(bytes.as_slice()).map_err(|_| invalid("malformed header of version 2"))?;
    Ok(match (header.command, header.addresses) {
        (v2::Command::Proxy, v2::Addresses::IPv4(ends)) => {
            Some((ends.source_address, ends.source_port).into())
        }
        (v2::Command::Proxy, v2::Addresses::IPv6(ends)) => {
            Some((ends.source_address, ends.source_port).into())
        }
        (v2::Command::Local, _) | (_, v2::Addresses::Unix(_) | v2::Addresses::Unspecified) => None,
    })
}

async fn read_up_to(
    length: usize,
    bytes: &mut Vec<u8>,
    from: &mut (impl AsyncRead + Unpin),
) -> io::Result<()> {
    let have = bytes.len();
    bytes.resize(length, 0);
    from.read_exact(&mut bytes[have..]).await.map(drop)
}

#[cfg(test)]
mod tests;
