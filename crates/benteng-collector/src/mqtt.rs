//! A client of the city's brokers: what is published there becomes events of the command centre.
//!
//! The way: `packet` (MQTT 5) -> `intake` (decodes by the rules of its topic, stores) -> the broker is told once the events are durable (I1).
//! What it was not told of it sends again, to whoever listens next.
//!
//! One node listens, the one that leads the site, under a name that all nodes share: the broker keeps one session for them.
//! Should two lead for a moment, the broker lets go of the first. Not every node by a session of its own: what has no time
//! would be stored three times. Nor shared subscriptions: a node that is gone keeps its share until it is back.

#[cfg(debug_assertions)]
pub mod fuzz; // what the parser must bear; not in a release build
mod intake; // messages into the table of events, each once
mod packet; // octets of the protocol

use std::convert::Infallible;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use benteng_consensus::Group;
use benteng_ingest::Feeds;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufReader, ReadHalf, WriteHalf, split};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsConnector;
use zeroize::Zeroizing;

use crate::rules::Broker;
use intake::Intake;
use packet::{DISCONNECT, Header, IN_FLIGHT, PING, Packet};

/// Between two looks whether this node is to listen.
const LOOK: Duration = Duration::from_millis(500);
/// Between two tries to reach a broker, the first and the longest.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// What a broker may take to answer at the beginning.
const GREETING: Duration = Duration::from_secs(10);
/// Seconds after which a broker misses a client that says nothing.
const KEEP_ALIVE: u16 = 30;
/// What a long message may take on a thin line.
const DELIVERY: Duration = Duration::from_secs(600);
/// How long messages may take that are under way when this node stops to listen.
const DRAIN: Duration = Duration::from_secs(5);

/// Why a broker is not heard.
#[derive(Debug, thiserror::Error)]
enum Fault {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("it does not answer")]
    Silent,
    #[error("{file}: {why}; mend it, it is read again at each try")]
    File { file: String, why: String },
    #[error("it says no: {why}")]
    Refused { why: String },
    #[error("a message met a defect of this node; it comes again")]
    Defect,
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// The number of a message, and what says that it is stored.
type Arrival = (u16, oneshot::Receiver<()>);

/// A session with a broker.
struct Session {
    from: BufReader<ReadHalf<Box<dyn Stream>>>,
    to: WriteHalf<Box<dyn Stream>>,
    /// After so long without a word we show that we are there.
    beat: Duration,
}

/// Listens to a broker whenever this node leads, until `stop` says true.
pub(crate) async fn listen(broker: Broker, feeds: Feeds, group: Group, mut stop: watch::Receiver<bool>) {
    let away = metrics::gauge!("benteng_collector_broker_away", "broker" => broker.address.clone());
    let intake = Arc::new(Intake::new(broker, feeds));
    let (mut said, mut pause) = (String::new(), PAUSE);
    while !*stop.borrow() {
        if !group.is_leader() {
            away.set(0);
            // Another one has the session meanwhile.
            intake.forget();
            let _ = timeout(LOOK, stop.changed()).await;
            continue;
        }
        let began = Instant::now();
        let heard = async {
            let session = tokio::select! {
                session = open(&intake) => session?,
                () = over(&group, stop.clone()) => return Ok(()),
            };
            tracing::info!(broker = %intake.broker.address, "a broker is heard");
            away.set(0);
            session.hear(&intake, over(&group, stop.clone())).await
        };
        let Err(fault) = heard.await else { continue };
        away.set(1);
        if began.elapsed() > PAUSE_MAX {
            // It was heard for long. Two clients of one name that chase each other away never come here.
            (said, pause) = (String::new(), PAUSE);
        }
        let fault = fault.to_string();
        if fault != said {
            tracing::warn!(broker = %intake.broker.address, why = %fault, "a broker is not heard; what it has waits there");
            said = fault;
        }
        let _ = timeout(pause, stop.changed()).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

/// Returns when this node is not to listen any more.
async fn over(group: &Group, stop: watch::Receiver<bool>) {
    while group.is_leader() && !*stop.borrow() {
        sleep(LOOK).await;
    }
}

/// Connects, shows who we are, and subscribes.
async fn open(intake: &Intake) -> Result<Session, Fault> {
    let broker = &intake.broker;
    let begin = async {
        let (from, mut to) = split(reach(broker).await?);
        let mut from = BufReader::new(from);
        let password = match &broker.password {
            Some(file) => Some(Zeroizing::new(tokio::fs::read(file).await.map_err(|e| unusable(file, &e))?)),
            None => None,
        };
        let password = password.as_ref().map(|password| password.trim_ascii_end());
        let hello = Zeroizing::new(packet::connect(&broker.client, &broker.user, password, KEEP_ALIVE));
        to.write_all(&hello).await?;
        to.flush().await?;
        let (resumed, keep_alive) = match Header::read(&mut from).await?.rest(&mut from, 0).await? {
            Packet::Connected { resumed, keep_alive } => (resumed, keep_alive.unwrap_or(KEEP_ALIVE)),
            Packet::Ended { code, why } => return Err(refused(code, &why)),
            _ => return Err(Fault::Refused { why: "that is no answer of MQTT".to_owned() }),
        };
        if !resumed {
            intake.forget();
        } else if !broker.past.is_empty() {
            to.write_all(&packet::unsubscribe(broker.past.iter().map(String::as_str))).await?;
        }
        to.write_all(&packet::subscribe(broker.subscriptions.iter().map(|topics| &*topics.filter))).await?;
        to.flush().await?;
        Ok(Session { from, to, beat: Duration::from_secs(u64::from(keep_alive.max(2))) / 2 })
    };
    timeout(GREETING, begin).await.map_err(|_| Fault::Silent)?
}

async fn reach(broker: &Broker) -> Result<Box<dyn Stream>, Fault> {
    let stream = TcpStream::connect(&broker.address).await?;
    let Some(file) = &broker.trusted else { return Ok(Box::new(stream)) };
    let pem = tokio::fs::read(file).await.map_err(|e| unusable(file, &e))?;
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(&pem).filter_map(Result::ok));
    if roots.is_empty() {
        return Err(unusable(file, &"it holds no certificate"));
    }
    let config = ClientConfig::builder_with_provider(Arc::new(benteng_rpc::crypto_provider()));
    let config = config.with_safe_default_protocol_versions().map_err(io::Error::other)?;
    let config = config.with_root_certificates(roots).with_no_client_auth();
    let host = broker.address.rsplit_once(':').map_or("", |(host, _)| host).trim_matches(['[', ']']);
    let host = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    Ok(Box::new(TlsConnector::from(Arc::new(config)).connect(host, stream).await?))
}

fn unusable(file: &Path, why: &dyn ToString) -> Fault {
    Fault::File { file: file.display().to_string(), why: why.to_string() }
}

/// Codes of the standard, 3.2.2.2 and 3.14.2.1.
fn refused(code: u8, why: &str) -> Fault {
    let known = match code {
        1 | 0x84 => "it does not speak MQTT 5",
        2 | 0x85 => "it does not take the name `client`",
        4 | 5 | 0x86 | 0x87 => "`user` and what is in `password_file` may not come in",
        0x8b => "it is shut down",
        0x8e => "another client has come under the name `client`; it must be this site's alone",
        _ => "",
    };
    Fault::Refused { why: format!("{known} (code {code}) {why}").trim().to_owned() }
}

impl Session {
    /// Takes what comes until `over` returns, then ends in order: what is under way is stored and acknowledged.
    async fn hear(self, intake: &Arc<Intake>, over: impl Future<Output = ()>) -> Result<(), Fault> {
        let Session { mut from, to, beat } = self;
        let (arrived, arrivals) = mpsc::channel(usize::from(IN_FLIGHT));
        let (stored, acknowledged) = mpsc::channel(usize::from(IN_FLIGHT));
        let reading = async move {
            let mut messages = JoinSet::new();
            tokio::select! {
                fault = read(&mut from, intake, &mut messages, &arrived, beat * 3) => {
                    let Err(fault) = fault;
                    return Err(fault);
                }
                () = over => {}
            }
            drop(arrived);
            let _ = timeout(DRAIN, async { while messages.join_next().await.is_some() {} }).await;
            messages.shutdown().await;
            Ok(())
        };
        let ordering = async move {
            in_order(arrivals, intake, stored).await;
            Ok::<(), Fault>(())
        };
        tokio::try_join!(reading, ordering, write(to, acknowledged, beat)).map(drop)
    }
}

/// Reads messages, for ever. One that finds no room waits in the connection, and those behind it at the broker (I7).
async fn read(
    from: &mut (impl AsyncRead + Unpin),
    intake: &Arc<Intake>,
    messages: &mut JoinSet<()>,
    arrived: &mpsc::Sender<Arrival>,
    silence: Duration,
) -> Result<Infallible, Fault> {
    loop {
        while messages.len() >= usize::from(IN_FLIGHT) {
            messages.join_next().await.transpose().map_err(|_| Fault::Defect)?;
        }
        while let Some(done) = messages.try_join_next() {
            done.map_err(|_| Fault::Defect)?;
        }
        let header = timeout(silence, Header::read(from)).await.map_err(|_| Fault::Silent)??;
        let room = intake.room(header.length).await;
        let rest = header.rest(from, benteng_events::BODY_MAX);
        match timeout(DELIVERY, rest).await.map_err(|_| Fault::Silent)?? {
            Packet::Message(message) => {
                let (intake, number, key) = (Arc::clone(intake), message.number, intake.key(&message));
                let (done, taken) = oneshot::channel();
                messages.spawn(async move {
                    intake.take(message, key).await;
                    drop(room);
                    let _ = done.send(());
                });
                if let Some(number) = number {
                    arrived.send((number, taken)).await.map_err(|_| Fault::Defect)?;
                }
            }
            Packet::Subscribed(codes) => {
                for (topics, code) in intake.broker.subscriptions.iter().zip(codes) {
                    let (broker, topic) = (&intake.broker.address, &topics.filter);
                    if code >= 0x80 {
                        tracing::warn!(%broker, %topic, "the broker refuses a subscription; let the user read the topic there");
                    } else if code == 0 {
                        tracing::warn!(%broker, %topic, "the broker grants only QoS 0, so messages are lost when a node or its connection fails; allow QoS 1 there");
                    }
                }
            }
            Packet::Ended { code, why } => return Err(refused(code, &why)),
            Packet::Connected { .. } | Packet::Yes => {}
        }
    }
}

/// Passes on what is stored in the order of its arrival (MQTT-4.6.0-2): some brokers forget all that came before what is
/// acknowledged. So it ends at a message whose work was broken off.
async fn in_order(mut arrivals: mpsc::Receiver<Arrival>, intake: &Intake, stored: mpsc::Sender<u16>) {
    while let Some((number, taken)) = arrivals.recv().await {
        if taken.await.is_err() {
            return;
        }
        intake.close(number);
        // Without a connection the broker sends it again.
        let _ = stored.send(number).await;
    }
}

/// Tells the broker what is stored, and that we are there; ends the connection when nothing more can come.
async fn write(
    mut to: impl AsyncWrite + Unpin,
    mut stored: mpsc::Receiver<u16>,
    beat: Duration,
) -> Result<(), Fault> {
    loop {
        let mut out = Vec::new();
        match timeout(beat, stored.recv()).await {
            Ok(Some(number)) => {
                out.extend(packet::acknowledge(number));
                while let Ok(number) = stored.try_recv() {
                    out.extend(packet::acknowledge(number));
                }
            }
            Ok(None) => {
                to.write_all(&DISCONNECT).await?;
                return Ok(to.shutdown().await?);
            }
            Err(_) => out.extend(PING),
        }
        to.write_all(&out).await?;
        to.flush().await?;
    }
}
