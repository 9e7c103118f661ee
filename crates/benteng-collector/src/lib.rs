//! The door for devices that only know how to send (floor 8): syslog over UDP and TCP, NetFlow, IPFIX, sFlow, SNMP traps.
//!
//! A datagram: `udp` (may its sender?) -> `readers` (`benteng_telemetry`: bytes to rows) -> `outbox` (many datagrams as one
//! batch) -> [`Feeds::store`]. A device is told nothing: what was received is counted, and what found no room too.
//! Over TCP a sender waits instead.
//!
//! And for those who do not send here: `mqtt` listens to brokers (MQTT 5), `follow` fetches the feeds of authorities. What they
//! say are events of the command centre; `rules` has how to read it.
//!
//! Not here: what the bytes mean (`benteng-telemetry`, `benteng-events`), tables and durability (`benteng-ingest`).

mod follow; // what authorities have for the command centre
mod heard; // what both say, stored
mod mqtt; // what brokers have for the command centre
mod notes; // what is kept for the next start
mod outbox; // batches on their way into tables
mod readers; // datagrams to rows
mod rules; // brokers, feeds, and what they hold
mod stream; // syslog over TCP
mod trust; // whose traps are taken
mod udp; // one port

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use benteng_consensus::Group;
use benteng_host::real::listen;
use benteng_host::{Host, Slices};
use benteng_ingest::Feeds;
use benteng_telemetry::trap::Trusted;
pub use ipnet::IpNet;
use tokio::net::UdpSocket;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

#[cfg(debug_assertions)]
pub use mqtt::fuzz;
use outbox::Outbox;
use readers::{Flows, Logs, Traps};
pub use rules::{Broker, Feed, Sources};
use stream::Streams;
pub use trust::trusted;

/// Where the door listens, and to whom. A port without an address stays closed.
#[derive(Clone, Debug)]
pub struct Options {
    /// Address for syslog, UDP and TCP.
    pub syslog: String,
    /// Address for syslog over TLS (RFC 5425).
    pub syslog_tls: String,
    /// What it shows there.
    pub tls: Arc<rustls::ServerConfig>,
    /// Address for NetFlow, IPFIX and sFlow, UDP.
    pub flow: String,
    /// Address for SNMP traps, UDP.
    pub trap: String,
    /// Who may send.
    pub networks: Vec<IpNet>,
    /// Seconds east of UTC of clocks whose messages name no zone.
    pub offset: i32,
    /// Whose SNMP traps are taken.
    pub trusted: Trusted,
    /// File that keeps the templates of flow exporters: they tell them every some minutes only.
    pub templates: PathBuf,
    /// Connections for syslog at one time.
    pub connections_max: usize,
    /// Who is heard without sending here.
    pub sources: Sources,
    /// File that keeps what brokers were ever asked for: they do not forget it by themselves.
    pub topics: PathBuf,
}

/// The door could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A port is taken.
    #[error(
        "the door for devices cannot listen on {address}: {source}; free the address or set `listen.{key}`"
    )]
    Listen {
        /// Of the configuration.
        key: &'static str,
        /// What it says.
        address: String,
        /// The machine's answer.
        source: std::io::Error,
    },
    /// A user of SNMP 3 is wrong.
    #[error(
        "`collector.snmp_users` has {user:?}: {why}; write it like \"noc sha256 /etc/benteng/noc.password\""
    )]
    User {
        /// What the configuration says.
        user: String,
        /// What is wrong there.
        why: String,
    },
    /// The file with brokers and feeds is wrong.
    #[error("{place}: {why} (`collector.sources` names this file; docs/events.md shows one)")]
    Rules {
        /// The file and the line.
        place: String,
        /// What is wrong there, and what would be right.
        why: String,
    },
}

/// The open door. Dropped, it closes.
#[derive(Debug)]
pub struct Collector {
    ports: JoinSet<()>,
    listeners: JoinSet<()>,
    /// True: listeners end.
    stop: watch::Sender<bool>,
}

/// Who may send.
#[derive(Clone, Debug)]
struct Allowed(Arc<[IpNet]>);

impl Allowed {
    fn admits(&self, sender: IpAddr) -> bool {
        let sender = sender.to_canonical();
        let known = self.0.iter().any(|network| network.contains(&sender));
        if !known {
            metrics::counter!("benteng_collector_strangers_total").increment(1);
        }
        known
    }
}

impl Collector {
    /// Opens the ports that have an address; listens to brokers and follows feeds whenever this node leads `group`.
    /// Errors: a port is taken.
    pub async fn start(
        host: &Host,
        feeds: &Feeds,
        group: &Group,
        mut options: Options,
    ) -> Result<Collector, Error> {
        let (mut tasks, allowed) = (JoinSet::new(), Allowed(options.networks.into()));
        let (mut listeners, stop) = (JoinSet::new(), watch::Sender::new(false));
        let Sources { mut brokers, feeds: followed } = std::mem::take(&mut options.sources);
        rules::remember(&mut brokers, &options.topics).await;
        for broker in brokers {
            listeners.spawn(mqtt::listen(broker, feeds.clone(), group.clone(), stop.subscribe()));
        }
        for feed in followed {
            listeners.spawn(follow::follow(feed, feeds.clone(), group.clone(), stop.subscribe()));
        }
        let Options { syslog, syslog_tls, tls, flow, trap, offset, .. } = options;
        let Options { trusted, templates, connections_max, .. } = options;
        // Not the outbox of datagrams: those cannot wait, and a sender that can would keep it full.
        let (outbox, deliver) = Outbox::open("syslog", feeds.clone(), None);
        let (pieces, gathering) = stream::gather(outbox, offset);
        tasks.spawn(deliver);
        tasks.spawn(gathering);
        let streams =
            Streams { pieces, allowed: allowed.clone(), slices: Slices::new(host, "syslog"), tls: None };
        if !syslog.is_empty() {
            let socket = bind("syslog", &syslog).await?;
            // The same port for both: senders are set to one or the other.
            let listener = listen(&syslog).await;
            let listener =
                listener.map_err(|source| Error::Listen { key: "syslog", address: syslog, source })?;
            let outbox = open(&mut tasks, "syslog", feeds, &socket);
            tasks.spawn(stream::accept(listener, streams.clone(), connections_max));
            tasks.spawn(udp::listen(socket, Logs::new(offset), outbox, allowed.clone()));
        }
        if !syslog_tls.is_empty() {
            let listener = listen(&syslog_tls).await;
            let listener = listener.map_err(|source| Error::Listen {
                key: "syslog_tls",
                address: syslog_tls,
                source,
            })?;
            let tls = Some(TlsAcceptor::from(tls));
            tasks.spawn(stream::accept(listener, Streams { tls, ..streams }, connections_max));
        }
        if !flow.is_empty() {
            let socket = bind("flow", &flow).await?;
            let outbox = open(&mut tasks, "flow", feeds, &socket);
            tasks.spawn(udp::listen(socket, Flows::open(templates).await, outbox, allowed.clone()));
        }
        if !trap.is_empty() {
            let socket = bind("trap", &trap).await?;
            let outbox = open(&mut tasks, "trap", feeds, &socket);
            tasks.spawn(udp::listen(socket, Traps::new(trusted), outbox, allowed));
        }
        Ok(Collector { ports: tasks, listeners, stop })
    }

    /// Closes the ports. What was received and is not stored is gone, as datagrams are; messages stay with their broker.
    pub async fn stop(mut self) {
        self.stop.send_replace(true);
        while self.listeners.join_next().await.is_some() {}
        self.ports.shutdown().await;
    }
}

async fn bind(key: &'static str, address: &str) -> Result<Arc<UdpSocket>, Error> {
    let socket = udp::bind(address).await;
    socket.map_err(|source| Error::Listen { key, address: address.to_owned(), source })
}

fn open(tasks: &mut JoinSet<()>, door: &'static str, feeds: &Feeds, socket: &Arc<UdpSocket>) -> Outbox {
    let (outbox, deliver) = Outbox::open(door, feeds.clone(), Some(Arc::clone(socket)));
    tasks.spawn(deliver);
    outbox
}
