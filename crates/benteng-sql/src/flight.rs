//! The Arrow Flight SQL door: results as Arrow batches over gRPC, for ADBC, JDBC, pandas and polars.
//!
//! Down: `accept` (socket, TLS, bounds) -> `service` (the protocol's calls) -> `login` (who calls) ->
//! `run`, `prepared`, `catalog` -> `benteng_lake::LakeSession`.
//! Back: batches -> `columns` (types that every client reads) -> `stream`, at the client's pace (I7).
//!
//! SQL is read by `crate::statement`: it means the same as at the PostgreSQL door.
//! Not here: transactions, settings of a session, bulk ingestion, Substrait; refused with a word on what to use.

mod accept; // sockets, TLS, connections, stopping
mod actions; // calls beside queries: prepare, close, cancel
mod catalog; // what there is to query, in the specification's columns
mod columns; // names and types as they are sent
mod facts; // what this server can do, and its types
mod login; // who calls
mod marks; // parameters written as `?`
mod parameters; // values that clients bind
mod prepared; // statements that a client keeps
mod recent; // bounded tables that forget what nobody uses
mod run; // one statement, once for each row of its parameters
mod service; // the protocol's calls
mod status; // errors as gRPC says them
mod stream; // batches as messages
mod ticket; // what a client shows to get its rows
mod underway; // statements that run: how many, and what ends them

use std::sync::Arc;
use std::time::Duration;

use arrow_flight::flight_service_server::FlightServiceServer;
use benteng_host::{Entrance, Host, Task, timeout};
use benteng_lake::Lake;
use tokio::sync::{Semaphore, watch};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;

use accept::Shared;
use login::Logins;
pub use login::{Callers, Credential};
use service::Calls;
use underway::Statements;

/// How long `stop` waits for calls to end.
const GOODBYE: Duration = Duration::from_secs(5);
/// KiB that prepared statements and their values may take, all together.
const PREPARED_KIB: usize = 64 << 10;

/// The door cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The address cannot be bound: in use, or not this machine's.
    #[error("the Flight SQL door cannot listen on {addr}: {}; free the address or set `listen.flight`", .source.source)]
    Listen {
        /// The address.
        addr: String,
        /// The machine's answer.
        source: benteng_host::Error,
    },
    /// The functions that statements may call cannot be made.
    #[error("the functions of the Flight SQL door cannot be made: {0}")]
    Functions(#[source] datafusion::error::DataFusionError),
}

/// Bounds and settings of the door.
#[derive(Clone)]
pub struct Options {
    /// Where it listens, `host:port`; port 0: any free one.
    pub listen: String,
    /// TLS; `None`: plain, for loopback only.
    pub tls: Option<Arc<ServerConfig>>,
    /// Connections at one time. One more lets go of an idle one.
    pub connections_max: usize,
    /// Statements at one time, on all connections; further ones wait, then are told 53300.
    pub statements_max: usize,
    /// Bytes of the longest message of a client, and of the parameters of one statement.
    pub message_bytes: usize,
    /// Time of a statement until it is ended (57014).
    pub statement_timeout: Option<Duration>,
    /// A login that was not used for so long has to be repeated.
    pub login_idle: Duration,
}

impl Options {
    /// The defaults, listening on `listen`.
    pub fn new(listen: impl Into<String>) -> Options {
        Options {
            listen: listen.into(),
            tls: None,
            connections_max: 1024,
            statements_max: 100,
            message_bytes: 16 << 20,
            statement_timeout: None,
            login_idle: Duration::from_secs(12 * 3600),
        }
    }
}

/// What all connections share.
struct Door {
    host: Host,
    lake: Lake,
    options: Options,
    logins: Logins,
    statements: Arc<Statements>,
    /// Room for prepared statements, in KiB.
    room: Arc<Semaphore>,
    stopping: watch::Receiver<bool>,
}

/// The Flight SQL door of this node. Dropping it ends all connections at once; [`FlightDoor::stop`] lets them say why.
pub struct FlightDoor {
    addr: String,
    host: Host,
    stop: watch::Sender<bool>,
    accepting: Task,
}

impl FlightDoor {
    /// Opens the door.
    ///
    /// Errors: `Listen` if the address is taken; nothing runs then.
    pub async fn start(
        host: Host,
        callers: impl Callers,
        lake: Lake,
        options: Options,
    ) -> Result<FlightDoor, Error> {
        let listener = host.net.listen(&options.listen).await;
        let listener = listener.map_err(|source| Error::Listen { addr: options.listen.clone(), source })?;
        let template = crate::catalog::template(&lake, &host.clock).await.map_err(Error::Functions)?;
        let addr = listener.local_addr();
        let (stop, stopping) = watch::channel(false);
        let tls = options.tls.as_deref().map(|config| {
            // gRPC clients refuse a server that does not agree on HTTP/2 (RFC 7301).
            let mut config = config.clone();
            config.alpn_protocols = vec![b"h2".to_vec()];
            TlsAcceptor::from(Arc::new(config))
        });
        let entrance = Entrance::new(&host, "flight", listener, options.connections_max);
        let limit = options.message_bytes;
        let door = Door {
            logins: Logins::new(&host, Box::new(callers), lake.clone(), template, options.login_idle),
            host: host.clone(),
            lake,
            statements: Arc::new(Statements::new(options.statements_max)),
            options,
            room: Arc::new(Semaphore::new(PREPARED_KIB)),
            stopping: stopping.clone(),
        };
        let door = Arc::new(door);
        let calls = FlightServiceServer::new(Calls(Arc::clone(&door))).max_decoding_message_size(limit);
        let shared = Shared { host: host.clone(), door, calls, tls, stopping };
        let accepting = host.tasks.spawn("flight door", accept::accept(entrance, shared));
        tracing::info!(%addr, "flight sql door open");
        Ok(FlightDoor { addr, host, stop, accepting })
    }

    /// Where it listens, `ip:port`.
    pub fn local_addr(&self) -> &str {
        &self.addr
    }

    /// Closes the door: no new connections, running statements end, clients are told 57P01.
    /// Returns within 5 seconds.
    pub async fn stop(self) {
        // The accepting task may have ended already: then nobody listens.
        let _ = self.stop.send(true);
        if timeout(self.host.clock.as_ref(), GOODBYE, self.accepting).await.is_err() {
            tracing::warn!("flight sql connections did not end in time and are cut");
        }
    }
}
