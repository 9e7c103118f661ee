//! Socket, TLS, connections, stopping.

use std::pin::{Pin, pin};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use benteng_host::{Arrival, Busy, Clock, Entrance, Host, Patient, Seat, Stream, Task};
use futures::channel::mpsc::{UnboundedSender, unbounded};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::Service;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

use crate::{Error, Services, routes};

/// A client that has not sent its request line and headers by then is hung up on.
const HEADERS_WITHIN: Duration = Duration::from_secs(30);
/// So is one that takes nothing of its answer for so long.
const READS_WITHIN: Duration = Duration::from_secs(60);
/// As for TLS handshakes.
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);
/// Requests under way get this long when the door closes.
const GRACE: Duration = Duration::from_secs(5);
/// gRPC: so often a silent client is asked whether it is still there.
const ALIVE_EVERY: Duration = Duration::from_secs(60);
/// gRPC: calls of one connection at one time; further ones wait at the client.
pub(crate) const CALLS_MAX: u32 = 32;
/// Bytes of a request's line and headers, and of what is read ahead of a body. As at the S3 door.
const BUFFER_BYTES: usize = 64 << 10;
/// gRPC: bytes of headers of a call.
const HEADERS_MAX: u32 = 16 << 10;
/// gRPC: bytes of a call, and of all calls of a connection, that are taken before anybody has read them.
const AHEAD: (u32, u32) = (64 << 10, 256 << 10);

/// How the door is opened.
pub struct Options {
    /// Address, `host:port`; port 0 takes any free one.
    pub listen: String,
    /// TLS; `None`: plain HTTP, for loopback only.
    pub tls: Option<Arc<rustls::ServerConfig>>,
    /// Connections at one time. One more lets go of an idle one; with a proven caller's
    /// request under way on each of them it waits.
    pub connections_max: usize,
}

/// What is spoken at a door.
#[derive(Clone, Copy)]
enum Speaks {
    Http,
    Grpc,
}

/// The open door. Dropping it hangs up; [`HttpDoor::stop`] lets requests end.
pub struct HttpDoor {
    addr: String,
    closing: watch::Sender<bool>,
    accepting: Task,
}

impl HttpDoor {
    /// Opens the door.
    ///
    /// Errors: `Listen`, if the address cannot be had.
    pub async fn start(host: &Host, services: Services, options: Options) -> Result<HttpDoor, Error> {
        let router = routes::router(&services, host.random.clone());
        HttpDoor::open(host, "http", Speaks::Http, router, options).await
    }

    /// Opens a door for OpenTelemetry's exporters that speak gRPC.
    ///
    /// Errors: `Listen`, if the address cannot be had.
    pub async fn start_otlp(host: &Host, services: &Services, options: Options) -> Result<HttpDoor, Error> {
        let router = routes::exporters(services, host.random.clone());
        HttpDoor::open(host, "otlp", Speaks::Grpc, router, options).await
    }

    async fn open(
        host: &Host,
        key: &'static str,
        speaks: Speaks,
        router: Router,
        options: Options,
    ) -> Result<HttpDoor, Error> {
        let Options { listen, tls, connections_max } = options;
        let listener = match host.net.listen(&listen).await {
            Ok(listener) => listener,
            Err(source) => return Err(Error::Listen { key, addr: listen, source }),
        };
        let addr = listener.local_addr();
        let tls = tls.map(|config| {
            let mut config = Arc::unwrap_or_clone(config);
            if let Speaks::Grpc = speaks {
                // Clients of gRPC refuse a server that does not agree on HTTP/2 (RFC 7301).
                config.alpn_protocols = vec![b"h2".to_vec()];
            }
            TlsAcceptor::from(Arc::new(config))
        });
        let (closing, closed) = watch::channel(false);
        let shared = Shared { speaks, router, tls, closed, clock: host.clock.clone() };
        let accepting = accept(Entrance::new(host, key, listener, connections_max), shared);
        let accepting = host.tasks.spawn("http door", Box::pin(accepting));
        tracing::info!(%addr, door = key, "http door open");
        Ok(HttpDoor { addr, closing, accepting })
    }

    /// The address that was bound, `ip:port`.
    pub fn local_addr(&self) -> &str {
        &self.addr
    }

    /// Accepts nothing more, lets requests under way end for a few seconds, then hangs up.
    pub async fn stop(self) {
        // An error means that the task has ended by itself: then there is nothing to close.
        let _ = self.closing.send(true);
        if let Err(failed) = self.accepting.await {
            tracing::error!(%failed, "http door ended badly");
        }
    }
}

#[derive(Clone)]
struct Shared {
    speaks: Speaks,
    router: Router,
    tls: Option<TlsAcceptor>,
    closed: watch::Receiver<bool>,
    clock: Arc<dyn Clock>,
}

/// Accepts connections until the door closes. Each runs in the set, so its panic is seen and ends nothing else.
async fn accept(mut entrance: Entrance, shared: Shared) {
    let mut connections = JoinSet::new();
    let mut closed = shared.closed.clone();
    loop {
        while let Some(ended) = connections.try_join_next() {
            note(ended);
        }
        tokio::select! {
            biased;
            () = closes(&mut closed) => break,
            Arrival { socket, seat } = entrance.next() => {
                let connection = Box::pin(serve(socket, seat.clone(), shared.clone()));
                connections.spawn(entrance.serve(&seat, connection));
            }
        }
    }
    drop(entrance);
    let ending = async {
        while let Some(ended) = connections.join_next().await {
            note(ended);
        }
    };
    if tokio::time::timeout(GRACE, ending).await.is_err() {
        tracing::warn!("http door hangs up on requests that did not end in time");
    }
}

/// Completes once the door closes, or its handle is gone.
async fn closes(closed: &mut watch::Receiver<bool>) {
    let _ = closed.wait_for(|closed| *closed).await;
}

fn note(ended: Result<(), tokio::task::JoinError>) {
    if let Err(error) = ended {
        metrics::counter!("benteng_http_panics_total").increment(1);
        tracing::error!(%error, "http connection ended badly");
    }
}

async fn serve(stream: Box<dyn Stream>, seat: Arc<Seat>, shared: Shared) {
    let stream = Patient::new(stream, shared.clock.clone(), READS_WITHIN);
    let Some(tls) = shared.tls.clone() else { return talk(stream, seat, shared).await };
    let shaken = tokio::select! {
        shaken = tokio::time::timeout(HANDSHAKE_WITHIN, tls.accept(stream)) => shaken,
        () = seat.asked_to_leave() => return,
    };
    match shaken {
        Ok(Ok(stream)) => talk(stream, seat, shared).await,
        Ok(Err(error)) => tracing::debug!(%error, "tls handshake failed"),
        Err(_) => tracing::debug!("tls handshake too slow"),
    }
}

async fn talk<S: AsyncRead + AsyncWrite + Send + Unpin + 'static>(
    stream: S,
    seat: Arc<Seat>,
    shared: Shared,
) {
    let Shared { speaks, router, closed, .. } = shared;
    let (stream, service) = (
        TokioIo::new(stream),
        Answering { router: TowerToHyperService::new(router), seat: seat.clone(), speaks },
    );
    let ended = match speaks {
        Speaks::Http => {
            let connection = http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(HEADERS_WITHIN)
                .max_buf_size(BUFFER_BYTES)
                .max_header_size(BUFFER_BYTES)
                .serve_connection(stream, service);
            until_end(connection, http1::Connection::graceful_shutdown, &seat, closed).await
        }
        Speaks::Grpc => {
            // `CALLS_MAX` bounds what is in it.
            let (begin, calls) = unbounded();
            let connection = http2::Builder::new(Beside(begin))
                .timer(TokioTimer::new())
                .keep_alive_interval(ALIVE_EVERY)
                .max_concurrent_streams(CALLS_MAX)
                .max_header_list_size(HEADERS_MAX)
                .initial_stream_window_size(AHEAD.0)
                .initial_connection_window_size(AHEAD.1)
                .serve_connection(stream, service);
            tokio::select! {
                ended = until_end(connection, http2::Connection::graceful_shutdown, &seat, closed) => ended,
                () = calls.for_each_concurrent(None, |call| call) => Ok(()),
            }
        }
    };
    if let Err(error) = ended {
        // The client hung up, spoke another protocol, or was too slow: its affair.
        tracing::debug!(%error, "http connection ended");
    }
}

/// Serves a connection until it ends, or is to end: then `finish` lets it take no more requests.
async fn until_end<C: Future<Output = hyper::Result<()>>>(
    connection: C,
    finish: fn(Pin<&mut C>),
    seat: &Arc<Seat>,
    mut closed: watch::Receiver<bool>,
) -> hyper::Result<()> {
    let mut connection = pin!(connection);
    tokio::select! {
        biased;
        ended = connection.as_mut() => ended,
        () = seat.asked_to_leave() => {
            finish(connection.as_mut());
            match connection.as_mut().now_or_never() {
                Some(ended) => ended,
                // A request came in between: it is the last one.
                None if seat.is_busy() => connection.await,
                // Silent, or in the middle of a request that proves nobody, for ever perhaps.
                None => Ok(()),
            }
        }
        () = closes(&mut closed) => {
            finish(connection.as_mut());
            connection.await
        }
    }
}

/// Runs the calls of a connection beside it in its task: they end with it.
#[derive(Clone)]
struct Beside(UnboundedSender<BoxFuture<'static, ()>>);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Beside {
    fn execute(&self, call: F) {
        // The other end is gone with the connection alone.
        let _ = self.0.unbounded_send(call.boxed());
    }
}

/// One request on its seat. That counts as idle until the caller is proven: strangers lock nobody out (I7).
pub(crate) struct Visit {
    pub(crate) seat: Arc<Seat>,
    kept: OnceLock<Busy>,
}

impl Visit {
    pub(crate) fn new(seat: Arc<Seat>) -> Arc<Visit> {
        Arc::new(Visit { seat, kept: OnceLock::new() })
    }

    /// Keeps the seat until the answer is sent.
    pub(crate) fn keep(&self) {
        self.seat.prove();
        self.kept.get_or_init(|| self.seat.busy());
    }
}

/// Answers the requests of one connection.
struct Answering {
    router: TowerToHyperService<Router>,
    seat: Arc<Seat>,
    speaks: Speaks,
}

impl Service<hyper::Request<Incoming>> for Answering {
    type Response = hyper::Response<Body>;
    type Error = std::convert::Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn call(&self, mut request: hyper::Request<Incoming>) -> Self::Future {
        // Idle anew: all others that are idle go first.
        drop(self.seat.busy());
        let one_at_a_time = matches!(self.speaks, Speaks::Http);
        if !one_at_a_time {
            self.seat.holds_call(request.headers());
        }
        let visit = Visit::new(self.seat.clone());
        request.extensions_mut().insert(visit.clone());
        let answering = self.router.call(request);
        Box::pin(async move {
            let answer = answering.await?;
            if visit.kept.get().is_none() {
                if one_at_a_time {
                    visit.seat.answered_a_stranger();
                }
                return Ok(answer);
            }
            Ok(answer.map(|body| Body::new(visit.seat.busy().until_sent(body))))
        })
    }
}
