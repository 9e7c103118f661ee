//! Accepts, bounds and stops connections.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use benteng_host::{Arrival, Entrance, Fut, Host, Listener, Origin, Seat, Task, timeout};
use benteng_identity::{Identity, Principal, Scram, Tried};
use benteng_lake::Lake;
use datafusion::execution::context::SessionContext;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio_rustls::rustls::ServerConfig;

use crate::sessions::Sessions;
use crate::wire::Socket;
use crate::{catalog, startup};

/// Sockets beyond the bound of sessions, for logins and cancel requests. One more takes the seat of one of those.
const SPARE: usize = 1024;
/// How long `stop` waits for connections to say goodbye.
const GOODBYE: Duration = Duration::from_secs(5);

/// The door cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The address cannot be bound: in use, or not this machine's.
    #[error("the SQL door cannot listen on {addr}: {}; free the address or set `listen.sql`", .source.source)]
    Listen {
        /// The address.
        addr: String,
        /// The machine's answer.
        source: benteng_host::Error,
    },
    /// The catalogue shown to clients cannot be made.
    #[error("the SQL catalogue cannot be made: {0}")]
    Catalog(#[source] datafusion::error::DataFusionError),
}

/// Bounds and settings of the door.
#[derive(Clone)]
pub struct Options {
    /// Where it listens, `host:port`; port 0: any free one.
    pub listen: String,
    /// TLS, which every login must then use; `None`: plain only.
    pub tls: Option<Arc<ServerConfig>>,
    /// Sessions at once; further ones are told 53300 when they have proven who they are.
    pub max_connections: usize,
    /// Bytes of the longest message of a client, its SQL text included.
    pub message_bytes: usize,
    /// Time of a statement until it is ended (57014); sessions may set a shorter one.
    pub statement_timeout: Option<Duration>,
    /// Time from the first byte to a finished login.
    pub login_timeout: Duration,
    /// The salts that are shown for unknown users derive from it: the same at all nodes and starts, as those of real ones are.
    pub decoy_secret: [u8; 32],
}

impl Options {
    /// The defaults, listening on `listen`.
    pub fn new(listen: impl Into<String>, decoy_secret: [u8; 32]) -> Options {
        Options {
            listen: listen.into(),
            tls: None,
            max_connections: 100,
            message_bytes: 16 << 20,
            statement_timeout: None,
            login_timeout: Duration::from_secs(60),
            decoy_secret,
        }
    }
}

/// Who may log in, and by which verifier: [`Identity`], or memory in tests.
pub trait Logins: Send + Sync + 'static {
    /// The user of this name; `None`: nobody, or disabled, or without a password.
    fn scram(
        &self,
        user: &str,
    ) -> BoxFuture<'static, Result<Option<(Principal, Scram)>, benteng_identity::Error>>;

    /// As [`Identity::admits`].
    fn admits(&self, user: &str, salt: &[u8], tried: Tried, from: &Origin) -> bool;
}

impl Logins for Identity {
    fn scram(
        &self,
        user: &str,
    ) -> BoxFuture<'static, Result<Option<(Principal, Scram)>, benteng_identity::Error>> {
        let (identity, user) = (self.clone(), user.to_owned());
        Box::pin(async move { Identity::scram(&identity, &user).await })
    }

    fn admits(&self, user: &str, salt: &[u8], tried: Tried, from: &Origin) -> bool {
        Identity::admits(self, user, salt, tried, from)
    }
}

/// What all connections share.
pub(crate) struct Door {
    pub(crate) host: Host,
    pub(crate) logins: Box<dyn Logins>,
    pub(crate) lake: Lake,
    pub(crate) template: SessionContext,
    pub(crate) options: Options,
    pub(crate) sessions: Arc<Sessions>,
    /// Connections that have logged in.
    places: AtomicUsize,
}

impl Door {
    /// A place among the sessions; `None`: all are taken.
    pub(crate) fn place(self: &Arc<Door>) -> Option<Place> {
        let free = |n: usize| (n < self.options.max_connections).then_some(n + 1);
        self.places.try_update(Ordering::Relaxed, Ordering::Relaxed, free).ok()?;
        metrics::gauge!("benteng_sql_sessions").increment(1.0);
        Some(Place(Arc::clone(self)))
    }
}

/// A place among the sessions.
pub(crate) struct Place(Arc<Door>);

impl Drop for Place {
    fn drop(&mut self) {
        self.0.places.fetch_sub(1, Ordering::Relaxed);
        metrics::gauge!("benteng_sql_sessions").decrement(1.0);
    }
}

/// The PostgreSQL door of this node. Dropping it ends all connections at once;
/// [`PgDoor::stop`] lets them say why.
pub struct PgDoor {
    addr: String,
    host: Host,
    stop: watch::Sender<bool>,
    accepting: Task,
}

impl PgDoor {
    /// Opens the door.
    ///
    /// Errors: `Listen` if the address is taken; nothing runs then.
    pub async fn start(
        host: Host,
        logins: impl Logins,
        lake: Lake,
        options: Options,
    ) -> Result<PgDoor, Error> {
        let listener = host.net.listen(&options.listen).await;
        let listener = listener.map_err(|source| Error::Listen { addr: options.listen.clone(), source })?;
        let template = catalog::template(&lake, &host.clock).await.map_err(Error::Catalog)?;
        let addr = listener.local_addr();
        let (stop, stopping) = watch::channel(false);
        let door = Arc::new(Door {
            host: host.clone(),
            logins: Box::new(logins),
            lake,
            template,
            options,
            sessions: Arc::default(),
            places: AtomicUsize::new(0),
        });
        let accepting = host.tasks.spawn("sql door", accept(door, listener, stopping));
        tracing::info!(%addr, "sql door open");
        Ok(PgDoor { addr, host, stop, accepting })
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
            tracing::warn!("sql connections did not end in time and are cut");
        }
    }
}

fn accept(door: Arc<Door>, listener: Box<dyn Listener>, stopping: watch::Receiver<bool>) -> Fut<()> {
    Box::pin(async move {
        let mut stop = stopping.clone();
        let mut entrance = Entrance::new(&door.host, "sql", listener, door.options.max_connections + SPARE);
        // Each client's task is owned here: dropping the set ends them all.
        let mut clients: FuturesUnordered<Task> = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                () = told_to_stop(&mut stop) => break,
                Some(ended) = clients.next() => {
                    if let Err(e) = ended {
                        tracing::error!(error = %e, "sql connection failed");
                    }
                }
                Arrival { socket, seat } = entrance.next() => {
                    let client = Box::pin(serve(Arc::clone(&door), seat.clone(), socket, stopping.clone()));
                    clients.push(door.host.tasks.spawn("sql client", entrance.serve(&seat, client)));
                }
            }
        }
        drop(entrance);
        while clients.next().await.is_some() {}
    })
}

/// Waits until the door stops.
pub(crate) async fn told_to_stop(stop: &mut watch::Receiver<bool>) {
    // An error means that the door is gone: that is the same.
    let _ = stop.wait_for(|stop| *stop).await;
}

async fn serve(door: Arc<Door>, seat: Arc<Seat>, socket: Socket, stopping: watch::Receiver<bool>) {
    metrics::counter!("benteng_sql_connections_total").increment(1);
    let peer = seat.peer();
    let login = startup::begin(&door, socket, seat.origin(), stopping.clone());
    let begun = tokio::select! {
        biased;
        begun = timeout(door.host.clock.as_ref(), door.options.login_timeout, login) => begun,
        () = seat.asked_to_leave() => {
            return tracing::info!(%peer, stranger = true, "sql login gave its seat to a later one");
        }
    };
    match begun {
        Ok(Some(connection)) => {
            seat.prove();
            let _busy = seat.busy();
            tracing::info!(%peer, principal = connection.user(), "sql session opened");
            connection.run(stopping).await;
        }
        // A cancel request, a refused login, or a client that went: told and logged there.
        Ok(None) => {}
        Err(_) => tracing::info!(%peer, stranger = true, "sql login took too long"),
    }
}
