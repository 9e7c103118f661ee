//! One node, from start to stop: `server`, `node-child`, and their preparation by `init` and `join`.

use std::convert::Infallible;
use std::io::ErrorKind;
use std::net::UdpSocket;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use benteng_host::real;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

use crate::admin::Privileged;
use crate::cli::Global;
use crate::client::Client;
use crate::config::{self, Config, ListenSection};
use crate::files::{hold, refuse_root};
use crate::formation::{self, Formation};
use crate::node::{Ended, Node};
use crate::{log, output, unseal};

/// A node that does not stop within this is left to the end of the process: its disk tells the rest.
const STOP_WITHIN: Duration = Duration::from_secs(10);

/// Another process runs as this node; whoever restarts services must not restart this one.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Superseded(String);

/// Who runs the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// An operator or systemd.
    Server,
    /// `benteng dev`, whose end ends the node.
    Child,
}

/// Runs one node until it is told to stop.
pub(crate) async fn run(file: &Path, mode: Mode) -> Result<ExitCode> {
    if mode == Mode::Child {
        // Before anything else: a parent that dies from here on takes us with it.
        nix::sys::prctl::set_pdeathsig(nix::sys::signal::Signal::SIGKILL)
            .context("cannot bind to the parent")?;
    }
    let config = own_config(file)?;
    log::init(&config.log.filter, config.log.format, &config.node.name)?;
    // Signals first: one that comes during a long start must not kill an open store.
    let stop = Stop::new(mode)?;
    let reload = Reload::new(file)?;
    match serve(&config, mode, stop, reload).await {
        Ok(()) => Ok(ExitCode::SUCCESS),
        Err(error) => {
            tracing::error!(error = output::with_causes(&error), "node does not run");
            Err(error)
        }
    }
}

/// The configuration of a node in whose directory this process is going to write.
fn own_config(file: &Path) -> Result<Config> {
    let config = config::load(Some(file))?;
    // Who has run the node so far owns its lock, whoever may own the mount beneath.
    refuse_root(&[&config.node.data_dir.join("lock"), &config.node.data_dir])?;
    Ok(config)
}

async fn serve(config: &Config, mode: Mode, mut stop: Stop, reload: Reload<'_>) -> Result<()> {
    let Some(formation) = Formation::load(config)? else {
        bail!(
            "{} belongs to no site yet; run `benteng init` for a new one, or `benteng join` for one that is there",
            config.node.data_dir.display()
        );
    };
    let Some(_held) = hold(&config.node.data_dir.join("lock"))? else {
        bail!("another process runs the node in {}; stop it first", config.node.data_dir.display());
    };
    let root = unseal::open(config)?;
    formation.check_root(&root)?;
    let privileged = match mode {
        Mode::Server => Privileged::Bootstrap,
        Mode::Child => Privileged::Dev,
    };
    let spare = raise_descriptors(config.limits.connections);
    tracing::info!(node = formation.node, site = %formation.site, version = env!("CARGO_PKG_VERSION"), "node starts");
    let start = async {
        wait_for_addresses(&config.listen).await;
        Node::start(config, root, formation, privileged, spare).await
    };
    let node = tokio::select! {
        biased;
        why = stop.wanted() => {
            tracing::info!(why, "node stops before it served");
            return Ok(());
        }
        node = Box::pin(start) => node?,
    };
    let doors = node.doors();
    tracing::info!(s3 = doors.s3, http = doors.http, sql = doors.sql, rpc = doors.rpc, "node serves");
    let why = tokio::select! {
        biased;
        why = stop.wanted() => why,
        never = reload.follow(config, &node) => match never {},
        ended = node.failed() => {
            node.stop().await;
            match ended {
                Ended::Failed(why) => bail!("{why}"),
                Ended::Superseded(why) => return Err(Superseded(why).into()),
            }
        }
    };
    tracing::info!(why, "node stops");
    if tokio::time::timeout(STOP_WITHIN, node.stop()).await.is_err() {
        tracing::warn!("node did not stop in time; the log is replayed at the next start");
    }
    Ok(())
}

/// After a power cut a machine is back before its switch, and has no address until then. A node that ended for that
/// would soon not be started again.
async fn wait_for_addresses(listen: &ListenSection) {
    let ListenSection { s3, http, sql, flight, rpc, otlp, syslog, syslog_tls, flow, trap, proxies: _ } =
        listen;
    for door in [rpc, s3, http, sql, flight, otlp, syslog, syslog_tls, flow, trap] {
        let mut seconds = 0_u64;
        while !door.is_empty() && lacks(door).await {
            if seconds.is_multiple_of(60) {
                tracing::error!(
                    listen = door,
                    "node waits until this machine has its address; look at network and DNS, or correct [listen]"
                );
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
            seconds += 1;
        }
    }
}

/// Whether a door's name is unknown, or its address is not this machine's. All other failures are told by the door.
async fn lacks(door: &str) -> bool {
    let Ok(mut found) = tokio::net::lookup_host(door).await else { return true };
    found.all(|mut address| {
        address.set_port(0);
        UdpSocket::bind(address).is_err_and(|e| e.kind() == ErrorKind::AddrNotAvailable)
    })
}

/// Sockets and files of a node are many more than the thousand that a shell allows by default: what the machine
/// allows at most is taken, and said if that is too little. Returns how many may go to connections that wait for a seat.
fn raise_descriptors(connections: u32) -> usize {
    let raised = getrlimit(Resource::RLIMIT_NOFILE).and_then(|(soft, hard)| {
        if soft < hard {
            setrlimit(Resource::RLIMIT_NOFILE, hard, hard)?;
        }
        Ok(hard)
    });
    // Six doors take so many. Then SQL and peers, the tables of the ordered store, journals and queries.
    let wanted = 6 * u64::from(connections) + 4096;
    match raised {
        // Half of the rest: what is wanted is an estimate.
        Ok(most) if most >= wanted => return usize::try_from((most - wanted) / 2).unwrap_or(usize::MAX),
        Ok(most) => tracing::warn!(
            most,
            wanted,
            "this machine allows few open files; raise the limit (LimitNOFILE) or lower limits.connections"
        ),
        Err(error) => tracing::warn!(%error, "the limit of open files cannot be raised"),
    }
    0
}

/// SIGHUP: the configuration is read again. A repair's pace is changed when copies are short: no time for a restart.
struct Reload<'a> {
    file: &'a Path,
    hangup: tokio::signal::unix::Signal,
}

impl Reload<'_> {
    fn new(file: &Path) -> Result<Reload<'_>> {
        Ok(Reload { file, hangup: signal(SignalKind::hangup()).context("cannot listen to signals")? })
    }

    async fn follow(mut self, started_with: &Config, node: &Node) -> Infallible {
        while self.hangup.recv().await.is_some() {
            match config::load(Some(self.file)) {
                Ok(new) => {
                    node.reconfigure(&new);
                    let (repair_mib, scrub_mib) = (new.repair.rate_mib, new.scrub.rate_mib);
                    if started_with.needs_restart_for(new) {
                        tracing::warn!("keys other than the rates have changed; they need a restart");
                    }
                    tracing::info!(repair_mib, scrub_mib, "the rates are reloaded");
                }
                Err(error) => tracing::error!(error = output::with_causes(&error), "nothing is reloaded"),
            }
        }
        std::future::pending().await
    }
}

/// Everything that asks a node to stop.
struct Stop {
    terminate: tokio::signal::unix::Signal,
    interrupt: tokio::signal::unix::Signal,
    /// Ends with the parent's end of our standard input; none for a node that has no parent.
    parent: Option<oneshot::Receiver<()>>,
}

impl Stop {
    fn new(mode: Mode) -> Result<Stop> {
        let on = |kind| signal(kind).context("cannot listen to signals");
        Ok(Stop {
            terminate: on(SignalKind::terminate())?,
            interrupt: on(SignalKind::interrupt())?,
            parent: match mode {
                Mode::Server => None,
                Mode::Child => Some(parent()?),
            },
        })
    }

    /// Waits until somebody wants the node to stop; says who.
    async fn wanted(&mut self) -> &'static str {
        let parent_gone = async {
            match &mut self.parent {
                // It never sends: that the other side is gone is the news.
                Some(parent) => {
                    let _ = parent.await;
                }
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
            () = parent_gone => "parent ended",
        }
    }
}

/// Waits for the parent's end on a thread of its own: a read that nobody answers would hold up the end
/// of the runtime, which a node waits for.
fn parent() -> Result<oneshot::Receiver<()>> {
    let (alive, gone) = oneshot::channel();
    let watch = move || {
        // The parent holds the other end of our standard input and writes nothing.
        let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        drop(alive);
    };
    std::thread::Builder::new()
        .name("benteng-parent".into())
        .spawn(watch)
        .context("cannot watch the parent")?;
    Ok(gone)
}

/// `benteng init`.
pub(crate) fn init(file: &Path) -> Result<()> {
    let config = own_config(file)?;
    let host = real::host();
    // First: a fresh root key where the site's is missing would be taken for it.
    formation::refuse_formed(&config)?;
    let root = unseal::open_or_create(&config, &host)?;
    let formed = formation::init(&config, &root, &host)?;
    let own_certificate = !config.tls.cert_file.as_os_str().is_empty();
    let (ca, note) = match (config.speaks_tls(&config.listen.http), own_certificate) {
        (false, _) => (String::new(), ""),
        (true, false) => (format!("BENTENG_CA_FILE={} ", formation::ca_file(&config).display()), ""),
        // The doors show the certificate of tls.cert_file: the site's own authority says nothing of it.
        (true, true) => (
            String::new(),
            "   (The doors show tls.cert_file: set BENTENG_CA_FILE to its authority, unless the machine trusts it.)\n\n",
        ),
    };
    output::print(&format!(
        "Site {} is prepared; this is its first node.\n\n\
         1. Keep a copy of the root key in a safe place, away from the nodes: without it every byte is lost.\n\
         2. Start the node, by systemd or by hand:  benteng server --config {}\n\
         3. Create the first administrator with the token below; it is void once there is one:\n\n   \
         {ca}BENTENG_ADMIN_URL={} BENTENG_ADMIN_TOKEN={} benteng user create NAME --role admin\n\n\
         {note}4. From then on commands take BENTENG_ADMIN_USER and BENTENG_ADMIN_PASSWORD from the environment.\n",
        formed.site,
        file.display(),
        admin_url(&config),
        *Privileged::Bootstrap.token(&root),
    ))
}

/// `benteng recover`.
pub(crate) async fn recover(file: &Path, accept_loss: bool) -> Result<()> {
    let config = own_config(file)?;
    log::init(&config.log.filter, config.log.format, &config.node.name)?;
    let Some(formation) = Formation::load(&config)? else {
        bail!("{} belongs to no site; there is nothing to recover", config.node.data_dir.display());
    };
    if !accept_loss {
        bail!(
            "recovery makes node {} the only one of its site: what only the other nodes have is lost for good, \
             and they never come back but by `benteng join --replace`. Only if a majority of the nodes is lost \
             for good: say it again with --accept-loss",
            formation.node
        );
    }
    let Some(_held) = hold(&config.node.data_dir.join("lock"))? else {
        bail!("the node in {} runs; stop it first", config.node.data_dir.display());
    };
    let root = unseal::open(&config)?;
    formation.check_root(&root)?;
    let node = formation.node;
    let epoch = crate::node::recover(&config, unseal::open(&config)?, &formation).await?;
    formation.keep_epoch(&config, &root, epoch)?;
    output::print(&format!(
        "Node {node} is the only node of its site now (recovery epoch {epoch}). Start it, by systemd or by hand:  benteng server --config {}\n\
         Then `benteng site doctor` says what is lost, and `benteng node add` brings the site back to three nodes.\n\
         The other nodes are refused from now on: wipe their disks before they join again.\n",
        file.display()
    ))
}

/// Where the admin API of this node is reached.
pub(crate) fn admin_url(config: &Config) -> String {
    let scheme = if config.speaks_tls(&config.listen.http) { "https" } else { "http" };
    format!("{scheme}://{}", config.advertised(&config.listen.http))
}

/// `benteng join`.
pub(crate) async fn join(global: &Global, file: &Path, token: String, replaces: Option<u64>) -> Result<()> {
    let config = own_config(file)?;
    let token = if token == "-" {
        std::io::read_to_string(std::io::stdin()).context("cannot read the token from standard input")?
    } else {
        token
    };
    let root = unseal::open(&config)?;
    let client = Client::find(global)?;
    let formed = formation::join(&config, &root, &client, token.trim(), replaces).await?;
    output::print(&format!(
        "This is node {} of site {} now. Start it, by systemd or by hand:  benteng server --config {}\n",
        formed.node,
        formed.site,
        file.display()
    ))
}
