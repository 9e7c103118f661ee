//! The wiring of a node: every floor opened in order, every door hung in its frame. The only
//! file that knows how the floors are constructed.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use benteng_collector::{Collector, IpNet, Sources};
use benteng_command::CommandCenter;
use benteng_host::real::{self, Memory, MemoryWatch, RocksKv, RocksOptions};
use benteng_host::{Clock, Host};
use benteng_http::{HttpDoor, Iceberg, Readiness, Services};
use benteng_identity::{Identity, ResetKey, Secret};
use benteng_ingest::{Feeds, Files};
use benteng_keys::{RootKey, SiteCa};
use benteng_lake::{Lake, LakeOptions};
use benteng_meta::Doors;
use benteng_meta::ids::NodeId;
use benteng_objects::{Bucket, Error, Limits, NewSite, Node as Core, NodeOptions, Rates};
use benteng_rpc::MutualTls;
use benteng_s3::{S3Door, S3Options, TableFiles};
use benteng_sql::PgDoor;
use benteng_sql::flight::{self, FlightDoor};
use futures::future::OptionFuture;
use tokio::task::JoinSet;
use zeroize::Zeroizing;

use crate::admin::{Auth, NodeAdmin, Privileged, seed};
use crate::allocator;
use crate::config::Config;
use crate::formation::{self, Formation, Origin};
use crate::judge::JudgesClock;
use crate::renewal::{self, Renewal};
use crate::tls::DoorCert;

/// How long a node may take until it serves; what it waits for is logged meanwhile.
const READY_WITHIN: Duration = Duration::from_secs(80);

/// Why a node that served ends by itself.
pub(crate) enum Ended {
    /// It has failed: started again, it may serve.
    Failed(String),
    /// Another process runs as this node: started again, it would only supersede that one.
    Superseded(String),
}

/// A running node.
pub(crate) struct Node {
    core: Arc<Core>,
    s3: S3Door,
    sql: PgDoor,
    flight: FlightDoor,
    http: HttpDoor,
    otlp: Option<HttpDoor>,
    collector: Collector,
    doors: Doors,
    /// What goes on beside the doors.
    upkeep: JoinSet<()>,
    memory: MemoryWatch,
}

impl Node {
    /// Opens the node and returns when it serves.
    ///
    /// Errors: damage and its remedy, ports in use, a site that cannot be reached.
    /// Cancellation: what was opened is closed as after a crash.
    pub(crate) async fn start(
        config: &Config,
        root: RootKey,
        formation: Formation,
        privileged: Privileged,
        spare_descriptors: usize,
    ) -> Result<Node> {
        crate::observe::install()?;
        metrics::gauge!("benteng_scrub_period_seconds").set(f64::from(config.scrub.period_days) * 86_400.0);
        let mut host = real::host();
        host.strangers.spare_descriptors(spare_descriptors);
        if config.node.direct_io {
            host.disk = Arc::new(real::RealDisk::direct());
        }
        let root = Arc::new(root);
        let ca = Arc::new(formation.open_ca(&root)?);
        let me = formation.node();
        // What others show is judged, and rows are stamped, by the site's clocks, should this machine's be off (C4).
        let clock = JudgesClock::new(host.clock.clone());
        let judges = Host { clock: Arc::new(clock.clone()), ..host.clone() };
        let secure = secure(&formation, &ca, &judges)?;
        let certs = DoorCert::new(config, ca.clone(), me, &judges)?;
        let renewing = Renewal::new(ca, me, judges.clone(), secure.clone(), certs.clone())?;

        let kv = open_kv(config, me)?;
        let mut options = core_options(config, &host, &root, kv.clone(), secure, &formation);
        options.certificates_end = renewing.end();
        let core = Arc::new(Core::start(options).await?);
        let memory = watch_memory(config, &kv, core.clone())?;
        clock.listen_to(core.group().clone());
        form(&core, &formation, config, &root).await?;
        serving(&core).await?;

        // Only now: other nodes come through no proxy.
        let host = host.behind(&config.listen.proxies()?);
        let judges = Host { net: host.net.clone(), ..judges };
        let identity = Identity::new(core.group().clone(), host.clone(), config.limits.wrong_passwords);
        let mut upkeep = JoinSet::new();
        if matches!(privileged, Privileged::Dev) && seed::once(&identity, &root).await.is_err() {
            // The site is not there yet; whoever waits for this node waits for its quorum too.
            upkeep.spawn(seed::until_done(identity.clone(), root.clone()));
        }
        let mut services = services(config, &host, &core, &identity, privileged, &root);
        let judged = judges.clock.clone();
        let listen = &config.listen;
        let s3 = S3Options {
            listen: listen.s3.clone(),
            domains: config.s3.domains.clone(),
            tls: certs.server_config(config, &listen.s3),
            connections_max: connections(config),
            ..S3Options::default()
        };
        let lake = lake_options(config);
        let lake = Lake::open(&judges, core.objects(), core.group().clone(), lake)
            .context("the lake does not open")?;
        let files = Arc::new(FilesOf(lake.clone()));
        let s3 = S3Door::start(judges, core.objects(), files, identity.clone(), s3).await?;
        let files = Files::new(lake.clone(), core.objects());
        let (inbox, leader) = (files.clone(), core.group().clone());
        upkeep.spawn(async move { inbox.keep_inbox(&leader).await });
        services.files = Some(files);
        let feeds = Feeds::new(lake.clone(), mib(config.limits.ingest_mib), whole(config.limits.tag_values));
        let collector =
            Collector::start(&host, &feeds, core.group(), collector_options(config, &certs)?).await?;
        let (command, going) = CommandCenter::new(&feeds);
        upkeep.spawn(going);
        services.command = Some(command);
        services.feeds = Some(feeds);
        services.iceberg = iceberg(config, &lake, &identity, &root, judged);
        let mut sql = benteng_sql::Options::new(listen.sql.clone(), *root.derive("sql decoy", b"").expose());
        sql.tls = certs.server_config(config, &listen.sql);
        let sql = PgDoor::start(host.clone(), identity.clone(), lake.clone(), sql).await?;
        let mut flight = flight::Options::new(listen.flight.clone());
        flight.tls = certs.server_config(config, &listen.flight);
        flight.connections_max = connections(config);
        let kept = lake.clone();
        let flight = FlightDoor::start(host.clone(), identity.for_door(), lake, flight).await?;
        let door = |listen: &String| benteng_http::Options {
            listen: listen.clone(),
            tls: certs.server_config(config, listen),
            connections_max: connections(config),
        };
        let otlp = match &listen.otlp {
            closed if closed.is_empty() => None,
            otlp => Some(HttpDoor::start_otlp(&host, &services, door(otlp)).await?),
        };
        // Last: whoever finds it ready finds the other doors open.
        let http = HttpDoor::start(&host, services, door(&listen.http)).await?;

        upkeep.spawn(renewing.run());
        upkeep.spawn(async move { kept.keep().await });
        let doors = formation::doors(config);
        Ok(Node { core, s3, sql, flight, http, otlp, collector, doors, upkeep, memory })
    }

    /// The addresses under which the node is reached.
    pub(crate) fn doors(&self) -> Doors {
        self.doors.clone()
    }

    /// Takes over what may change while it runs ([`Config::needs_restart_for`]).
    pub(crate) fn reconfigure(&self, config: &Config) {
        self.core.set_rates(rates(config));
    }

    /// Waits until the node cannot or must not go on; says why.
    pub(crate) async fn failed(&self) -> Ended {
        loop {
            if let Some(why) = self.core.superseded() {
                return Ended::Superseded(why);
            }
            if let Some(why) = self.core.group().failed() {
                return Ended::Failed(why);
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    /// Lets requests end, closes everything durably.
    pub(crate) async fn stop(self) {
        let Node { core, s3, sql, flight, http, otlp, collector, upkeep, memory, .. } = self;
        drop((upkeep, memory));
        let otlp = OptionFuture::from(otlp.map(HttpDoor::stop));
        tokio::join!(s3.stop(), sql.stop(), flight.stop(), http.stop(), otlp, collector.stop());
        core.stop().await;
    }
}

/// Makes this node the only one of its site (S7). Returns the new recovery epoch.
pub(crate) async fn recover(config: &Config, root: RootKey, formation: &Formation) -> Result<u64> {
    let host = real::host();
    let root = Arc::new(root);
    let ca = formation.open_ca(&root)?;
    let me = formation.node();
    let secure = secure(formation, &ca, &host)?;
    let options = core_options(config, &host, &root, open_kv(config, me)?, secure, formation);
    benteng_objects::recover(options).await.context("the node cannot go on alone")
}

fn connections(config: &Config) -> usize {
    whole(config.limits.connections)
}

fn whole(n: u32) -> usize {
    usize::try_from(n).unwrap_or(usize::MAX)
}

fn mib(n: u32) -> usize {
    whole(n).saturating_mul(1 << 20)
}

/// What the node shows to other nodes, and by which clock it judges what they show.
fn secure(formation: &Formation, ca: &SiteCa, host: &Host) -> Result<Arc<MutualTls>> {
    let (identity, _) = renewal::identity_of(ca, formation.node(), host)?;
    let secure = MutualTls::new(formation.site(), host.clock.clone(), &identity);
    Ok(Arc::new(secure.context("the node's certificate is unusable")?))
}

fn core_options(
    config: &Config,
    host: &Host,
    root: &Arc<RootKey>,
    kv: Arc<RocksKv>,
    secure: Arc<MutualTls>,
    formation: &Formation,
) -> NodeOptions {
    let (dir, me) = (config.node.data_dir.clone(), formation.node());
    let kv_dir = dir.join("kv");
    let mut options =
        NodeOptions::new(host.clone(), dir, kv, root.clone(), me, secure, config.listen.rpc.clone());
    options.group_options = Box::new(move |group| benteng_consensus::GroupOptions { kv_dir, ..group });
    options.doors = formation::doors(config);
    options.epoch = formation.recovery_epoch();
    if let Origin::Join { peers } = &formation.origin {
        options.peers = peers.iter().map(|(id, addr)| (NodeId(*id), addr.clone())).collect();
    }
    // A third for bodies on their way in; a sixth each for other gateways' half of the backlog, for reading ahead, for pieces
    // in connections, and for buffers that are kept (decision 0061).
    let requests = mib(config.limits.requests_mib);
    options.limits = Limits {
        write_bytes: requests / 3,
        // A chunk of each of eight gateways at least.
        backlog_bytes: (requests / 3).max(mib(32)),
        read_bytes: requests / 6,
        workers: host.tasks.workers(),
        inline: usize::try_from(config.objects.inline_kib).unwrap_or(0) << 10,
        rates: rates(config),
        scrub: Duration::from_secs(u64::from(config.scrub.period_days) * 24 * 3600),
        index_after: Duration::from_hours(config.objects.index_after_hours.into()),
        ..Limits::default()
    };
    options
}

fn watch_memory(config: &Config, kv: &RocksKv, core: Arc<Core>) -> Result<MemoryWatch> {
    let tell = move |memory| match memory {
        Memory::Short => core.narrow_uploads(),
        Memory::Ample => core.widen_uploads(),
    };
    MemoryWatch::start(mib(config.limits.memory_bound_mib()), kv, allocator::purge, tell)
        .context("the node cannot watch its memory; it needs /proc")
}

fn rates(config: &Config) -> Rates {
    Rates { repair: u64::from(config.repair.rate_mib) << 20, scrub: u64::from(config.scrub.rate_mib) << 20 }
}

fn open_kv(config: &Config, me: NodeId) -> Result<Arc<RocksKv>> {
    let dir = &config.node.data_dir;
    let options = RocksOptions {
        block_cache_bytes: mib(config.limits.kv_cache_mib),
        write_buffer_bytes: mib(config.limits.kv_write_buffer_mib),
        turn: me.0,
    };
    let path = dir.join("kv");
    let remedy = || {
        let why = formation::misplaced_state(dir)?;
        Some(format!("{why}; with the node stopped, put a plain folder with all its files in its place"))
    };
    if let Some(why) = remedy() {
        tracing::error!(why, "node may not start again once it has mended its state");
    }
    RocksKv::open(&path, &options).with_context(|| {
        if let Some(why) = remedy() {
            return format!("the node's state does not open: {why}");
        }
        format!("the node's state in {} does not open; if it is damaged, move it aside: it is rebuilt from the log and the peers, if there are any", path.display())
    })
}

/// The first node of a new site forms it, once.
async fn form(core: &Core, formation: &Formation, config: &Config, root: &RootKey) -> Result<()> {
    let Origin::Init { site_name } = &formation.origin else { return Ok(()) };
    let had_history = core.group().has_history();
    let site = NewSite {
        id: formation.site(),
        name: site_name.clone(),
        removal_delay: i64::from(config.objects.removal_delay_hours) * 3_600_000_000,
        ca: formation.ca_bytes()?.into(),
        node_name: config.node.name.clone(),
        zone: config.node.zone.clone(),
        indexed: true,
    };
    match core.init_site(site, root).await {
        Err(error @ (Error::Unavailable { .. } | Error::Unknown { .. })) if had_history => {
            // Formed in an earlier life, as a rule; the log brings the row back once there is a quorum.
            tracing::warn!(%error, "node does not know yet whether its site is formed");
            Ok(())
        }
        outcome => outcome.context("the site cannot be formed"),
    }
}

/// Waits until the node serves; says what it waits for.
async fn serving(core: &Core) -> Result<()> {
    let began = tokio::time::Instant::now();
    let mut told = tokio::time::Instant::now();
    loop {
        let why = match core.ready() {
            Ok(()) => return Ok(()),
            Err(why) => why,
        };
        if let Some(failed) = core.group().failed() {
            anyhow::bail!("{failed}");
        }
        if told.elapsed() > Duration::from_secs(5) {
            told = tokio::time::Instant::now();
            tracing::warn!(%why, "node waits for its site");
        }
        // Room is made by a person, who learns of it through the doors.
        if began.elapsed() > READY_WITHIN || core.group().snapshot_lacks_bytes().is_some() {
            // It goes on waiting behind open doors: health/ready says why.
            tracing::warn!(%why, "node opens its doors although its site is not there yet");
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

fn services(
    config: &Config,
    host: &Host,
    core: &Arc<Core>,
    identity: &Identity,
    privileged: Privileged,
    root: &RootKey,
) -> Services {
    let ready = core.clone();
    let ready = Arc::new(move || match ready.ready() {
        Ok(()) => Readiness::Ready,
        Err(why) => Readiness::NotReady(why.to_string()),
    });
    let admin =
        NodeAdmin { me: core.me(), group: core.group().clone(), objects: core.objects(), host: host.clone() };
    Services {
        admin: Arc::new(admin),
        auth: Arc::new(Auth::new(identity.clone(), privileged, root)),
        objects: core.objects(),
        identity: identity.clone(),
        reset_key: Arc::new(ResetKey::new(root)),
        iceberg: None,
        files: None,
        feeds: None,
        command: None,
        ready,
        metrics: crate::observe::render(),
        metrics_open: config.metrics.open,
    }
}

/// The Iceberg catalogue of the lake: its tokens and signatures are the same on every node.
fn iceberg(
    config: &Config,
    lake: &Lake,
    identity: &Identity,
    root: &RootKey,
    clock: Arc<dyn Clock>,
) -> Option<Arc<Iceberg>> {
    let s3 = &config.listen.s3;
    let scheme = if config.speaks_tls(s3) { "https" } else { "http" };
    let signer = root.dev_credential("iceberg signer");
    Some(Arc::new(Iceberg {
        tables: lake.tables()?.clone(),
        runtime: lake.runtime().clone(),
        identity: identity.clone(),
        clock,
        token_key: Zeroizing::new(*root.derive("iceberg tokens", b"").expose()),
        s3_endpoint: format!("{scheme}://{}", config.advertised(s3)),
        s3_domains: config.s3.domains.clone(),
        signer: (signer.access_key_id.clone(), Secret::new(signer.secret_access_key.to_string())),
    }))
}

/// Files of the lake's tables, for the S3 door.
struct FilesOf(Lake);

#[async_trait::async_trait]
impl TableFiles for FilesOf {
    async fn remove_unnamed(
        &self,
        bucket: &Bucket,
        keys: Vec<String>,
    ) -> benteng_objects::Result<HashSet<String>> {
        let Some(tables) = self.0.tables().cloned() else { return Ok(HashSet::new()) };
        let bucket = bucket.id;
        let gone = self.0.runtime().run(async move { tables.remove_unnamed(bucket, keys).await }).await;
        gone.and_then(|gone| gone).map_err(|e| Error::Unavailable { why: e.to_string() })
    }
}

fn collector_options(config: &Config, certs: &DoorCert) -> Result<benteng_collector::Options> {
    let (listen, collector) = (&config.listen, &config.collector);
    let network = |text: &String| {
        let wrong = || format!("`collector.networks` names {text:?}; write it like 10.0.0.0/8");
        text.parse::<IpNet>().with_context(wrong)
    };
    Ok(benteng_collector::Options {
        syslog: listen.syslog.clone(),
        syslog_tls: listen.syslog_tls.clone(),
        tls: certs.always(),
        flow: listen.flow.clone(),
        trap: listen.trap.clone(),
        networks: collector.networks.iter().map(network).collect::<Result<_>>()?,
        offset: i32::try_from(collector.utc_offset_minutes).unwrap_or_default() * 60,
        trusted: benteng_collector::trusted(&collector.communities, &collector.snmp_users)?,
        templates: config.node.data_dir.join("flow-templates"),
        connections_max: connections(config),
        sources: Sources::load(&collector.sources)?,
        topics: config.node.data_dir.join("mqtt-topics"),
    })
}

fn lake_options(config: &Config) -> LakeOptions {
    let mut options = LakeOptions::small(config.node.data_dir.join("spill"));
    options.memory = mib(config.limits.sql_mib);
    options.query_memory = options.memory / 2;
    options.column_cache = mib(config.limits.column_cache_mib);
    // Each was read when the configuration was.
    options.roles = config.limits.queries.iter().filter_map(|bounds| bounds.parse().ok()).collect();
    options
}
