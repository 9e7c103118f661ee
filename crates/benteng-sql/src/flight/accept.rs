//! Sockets, TLS, connections, stopping. HTTP/2 alone: gRPC speaks nothing else.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use arrow_flight::flight_service_server::FlightServiceServer;
use benteng_host::{Arrival, Entrance, Fut, Host, Seat, Stream, Task, timeout};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet};
use tokio_rustls::TlsAcceptor;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::metadata::MetadataMap;

use super::Door;
use super::service::Calls;
use super::status::status;
use crate::door::told_to_stop;

/// A TLS handshake that is not done by then is given up.
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);
/// A client that is asked to leave has so long to say goodbye.
const LEAVE_WITHIN: Duration = Duration::from_secs(1);
/// So often a silent client is asked whether it is still there, and so long it may take to answer.
const ALIVE_EVERY: Duration = Duration::from_secs(60);
const ALIVE_WITHIN: Duration = Duration::from_secs(20);
/// Calls of one connection at one time; further ones wait at the client.
const CALLS_MAX: u32 = 128;
/// Bytes of headers of one call.
const HEADERS_MAX: u32 = 16 << 10;
/// The one call without a login. Its messages are never read.
const HANDSHAKE: &str = "/arrow.flight.protocol.FlightService/Handshake";

/// What all connections need.
#[derive(Clone)]
pub(super) struct Shared {
    pub(super) host: Host,
    pub(super) door: Arc<Door>,
    pub(super) calls: FlightServiceServer<Calls>,
    pub(super) tls: Option<TlsAcceptor>,
    pub(super) stopping: watch::Receiver<bool>,
}

/// Accepts connections until the door stops, then waits for those that are open.
pub(super) fn accept(mut entrance: Entrance, shared: Shared) -> Fut<()> {
    Box::pin(async move {
        let mut stop = shared.stopping.clone();
        // Each client's task is owned here: dropping the set ends them all.
        let mut clients: FuturesUnordered<Task> = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                () = told_to_stop(&mut stop) => break,
                Some(ended) = clients.next() => {
                    if let Err(e) = ended {
                        tracing::error!(error = %e, "flight sql connection failed");
                    }
                }
                Arrival { socket, seat } = entrance.next() => {
                    let client = Box::pin(serve(socket, seat.clone(), shared.clone()));
                    clients.push(shared.host.tasks.spawn("flight client", entrance.serve(&seat, client)));
                }
            }
        }
        drop(entrance);
        while clients.next().await.is_some() {}
    })
}

async fn serve(socket: Box<dyn Stream>, seat: Arc<Seat>, shared: Shared) {
    let Some(tls) = shared.tls.clone() else { return talk(socket, seat, shared).await };
    let shaken = tokio::select! {
        shaken = timeout(shared.host.clock.as_ref(), HANDSHAKE_WITHIN, tls.accept(socket)) => shaken,
        () = seat.asked_to_leave() => return,
    };
    match shaken {
        Ok(Ok(socket)) => talk(socket, seat, shared).await,
        Ok(Err(error)) => tracing::info!(%error, stranger = true, "flight sql client failed at TLS"),
        Err(_) => tracing::info!(stranger = true, "flight sql client was too slow at TLS"),
    }
}

async fn talk<S: Stream + 'static>(socket: S, seat: Arc<Seat>, shared: Shared) {
    let Shared { host, door, calls, mut stopping, .. } = shared;
    let service = Answering { door, calls, seat: Arc::clone(&seat) };
    let tasks = CallTasks::default();
    let _end = EndOnDrop(tasks.clone());
    let connection = http2::Builder::new(tasks)
        .timer(TokioTimer::new())
        .keep_alive_interval(ALIVE_EVERY)
        .keep_alive_timeout(ALIVE_WITHIN)
        .max_concurrent_streams(CALLS_MAX)
        .max_header_list_size(HEADERS_MAX)
        .serve_connection(TokioIo::new(socket), service);
    let mut connection = pin!(connection);
    let ended = tokio::select! {
        biased;
        ended = connection.as_mut() => ended,
        () = seat.asked_to_leave() => {
            connection.as_mut().graceful_shutdown();
            loop {
                let was_busy = seat.is_busy();
                match timeout(host.clock.as_ref(), LEAVE_WITHIN, connection.as_mut()).await {
                    Ok(ended) => break ended,
                    // A proven call came in between; after its end its last bytes get a whole round.
                    Err(_) if was_busy || seat.is_busy() => {}
                    // Silent, a stranger, or no client of HTTP/2 at all.
                    Err(_) => return,
                }
            }
        }
        () = told_to_stop(&mut stopping) => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        // The client hung up or spoke no HTTP/2: its affair.
        tracing::debug!(%error, "flight sql connection ended");
    }
}

/// Answers the calls of one connection. Named types: of closures here no task can be made (rust-lang/rust#102211).
struct Answering {
    door: Arc<Door>,
    calls: FlightServiceServer<Calls>,
    seat: Arc<Seat>,
}

impl hyper::service::Service<hyper::Request<Incoming>> for Answering {
    type Response = hyper::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn call(&self, mut request: hyper::Request<Incoming>) -> Self::Future {
        request.extensions_mut().insert(self.seat.origin().clone());
        self.seat.holds_call(request.headers());
        let door = Arc::clone(&self.door);
        let headers =
            (request.uri().path() != HANDSHAKE).then(|| MetadataMap::from_headers(request.headers().clone()));
        let (seat, answer) = (Arc::clone(&self.seat), self.calls.clone().call(request));
        Box::pin(async move {
            // The seat is idle until the caller is proven, so throughout a handshake: strangers lock nobody out.
            let Some(headers) = headers else { return answer.await };
            // Once awaited, `answer` gathers a whole message: not a stranger's (I7). It looks the caller up again,
            // since a login may end while its message is on the way.
            if let Err(e) = door.logins.caller(&headers, seat.peer()).await {
                return Ok(status(&e).into_http::<Body>());
            }
            seat.prove();
            let busy = seat.busy();
            Ok(answer.await?.map(|body| Body::new(busy.until_sent(body))))
        })
    }
}

/// The calls of one connection, each in a task: its panic is seen and ends no other.
#[derive(Clone, Default)]
struct CallTasks(Arc<Mutex<JoinSet<()>>>);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for CallTasks {
    fn execute(&self, call: F) {
        let mut tasks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        while let Some(ended) = tasks.try_join_next() {
            note(ended);
        }
        tasks.spawn(call);
    }
}

/// Ends what is left of a connection's calls when it is gone.
struct EndOnDrop(CallTasks);

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        let mut tasks = self.0.0.lock().unwrap_or_else(PoisonError::into_inner);
        while let Some(ended) = tasks.try_join_next() {
            note(ended);
        }
        tasks.abort_all();
    }
}

fn note(ended: Result<(), JoinError>) {
    if let Err(error) = ended
        && error.is_panic()
    {
        metrics::counter!("benteng_sql_panics_total").increment(1);
        tracing::error!(%error, "flight sql call ended badly");
    }
}
