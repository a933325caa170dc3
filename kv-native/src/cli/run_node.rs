//! `kv node`: runs a node with its data folder, links and HTTP server, from start to stop.
//!
//! `serve` has the whole sequence. It binds the ports, opens the node (after restoring a backup, with `--restore`),
//! starts the driver that owns the node, serves clients, and dials the other nodes. At a signal, the node first *hands
//! over*: it lets other members take over its duties. Then the connections close, and the driver stops.
//!
//! A node may also end by itself. If its folder turns out to be *outdated*, which means that it lacks something that
//! the node has acknowledged, the process restarts itself to join the cluster anew.
//!
//! Other commands, such as `kv proxy` and `kv play`, share the helpers for threads, files, listeners and signals.

use std::future::Future;
use std::io::{self, Read};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::future::{join, join_all};
use kv_core::AccessRules;
use kv_core::io::Boot;
use kv_core::model::auth::Hidden;
use kv_core::model::error::JoinConflict;
use kv_core::model::limit::Scale;
use kv_core::model::release::Release;
use kv_core::node::Node;
use kv_core::storage::StoreOptions;
use rustix::fs::Mode;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit, umask};
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Notify, watch};
use tracing::{error, info, warn};

use super::open_node::Opening;
use super::{Exit, outdated_restart};
use crate::api;
use crate::api::http::app::App;
use crate::api::http::cross_origin::Origins;
use crate::api::http::page_files::PageFiles;
use crate::server::auth::{ExpiringTokens, Password};
use crate::server::clock::SystemClock;
use crate::server::config::{Access, Address, LimitArgs, NodeArgs, NodeConfig};
use crate::server::connections::{self, Connections, Handler};
use crate::server::disk::FileDisk;
use crate::server::driver::{Control, Ending, Handle};
use crate::server::limits::{Budget, Limits, Program};
use crate::server::log::AuditLog;
use crate::server::recorder::Recorder;
use crate::server::secure::{Reach, Security, is_local_name, read_password};
use crate::server::transport::{Transport, keep_checking_addresses, keep_dialling};
use crate::server::{config, driver, log};
use crate::service::monitor::MonitorState;
use crate::service::strong::CountCache;
use crate::service::{Service, Shared};

/// How long open connections may take to finish at a stop.
const CLOSE_WAIT: Duration = Duration::from_secs(1);

/// How often the addresses of trusted machines are looked up.
const TRUST_INTERVAL: Duration = Duration::from_secs(1);

/// The `OPEN_MAX` of macOS: the number of open files that it guarantees.
const MACOS_OPEN_MAX: u64 = 10_240;

/// How many connections may wait to be accepted.
#[cfg(target_os = "linux")]
const LISTEN_BACKLOG: i32 = 4_096;

/// Runs a node until it is asked to stop. `embedded` holds the files of the web page that are built into the program.
pub(crate) fn run(
    args: &NodeArgs,
    embedded: &'static include_dir::Dir<'static>,
) -> Result<(), Exit> {
    let variable = |name: &str| std::env::var(name).ok();
    let config =
        NodeConfig::of(args, variable).map_err(|misuse| Exit::misuse(misuse.to_string()))?;
    log::init(&config.log, args.log_format).map_err(Exit::misuse)?;
    for warning in config.unused_options(args, variable) {
        warn!("{warning}");
    }

    let page = PageFiles::choose(args.page.as_deref(), embedded).map_err(Exit::misuse)?;
    keep_files_private();
    let runtime = runtime(args.limits)?;
    let result = runtime.block_on(serve(config, args, &page));
    // Only connections of clients and nodes are still open, and they can be cut safely.
    runtime.shutdown_background();
    result
}

/// The threads that serve connections.
pub(crate) fn runtime(limits: LimitArgs) -> Result<Runtime, Exit> {
    let threads = limits.serving_threads(thread::available_parallelism().map_or(1, usize::from));
    // A single thread is faster with the scheduler that never hands tasks to other threads.
    let mut builder =
        if threads == 1 { Builder::new_current_thread() } else { Builder::new_multi_thread() };
    builder
        .worker_threads(threads)
        .enable_all()
        .build()
        .map_err(|error| Exit::failed(format!("cannot start a thread: {error}")))
}

/// Makes all files that this process creates accessible to their owner only.
pub(crate) fn keep_files_private() {
    umask(Mode::RWXG | Mode::RWXO);
}

/// Raises the limit of open files to its maximum, because each table and connection takes one. Returns the
/// limit.
pub(crate) fn allow_many_files() -> u64 {
    let limit = getrlimit(Resource::Nofile);
    // macOS reports no maximum, but guarantees only its `OPEN_MAX`.
    let current = limit.maximum.or_else(|| limit.current.max(Some(MACOS_OPEN_MAX)));
    // If this fails, the limit stays as it is.
    let _ = setrlimit(Resource::Nofile, Rlimit { current, ..limit });
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Checks that the clock is past 1970, because HTTP dates every answer and has no earlier dates.
fn check_clock(now: SystemTime) -> Result<(), Exit> {
    now.duration_since(UNIX_EPOCH).map(drop).map_err(|_| {
        Exit::failed(
            "the clock of this machine is set to a time before 1970, so no HTTP request can be answered; nothing was changed. Set the clock and start the node again",
        )
    })
}

/// Loads the secret and the certificate.
fn load_security(access: &Access) -> Result<(Arc<Security>, Arc<AuditLog>), Exit> {
    let audit_log = Arc::new(AuditLog::default());
    let security = Security::open(&access.files, access.admission.clone(), Arc::clone(&audit_log));
    Ok((Arc::new(security.map_err(Exit::misuse)?), audit_log))
}

/// Opens the node, serves its clients and links until it ends or is asked to stop, and then shuts it down.
async fn serve(config: NodeConfig, args: &NodeArgs, page: &PageFiles) -> Result<(), Exit> {
    // Before everything else, so that a signal during the start is not missed.
    let mut stop = Box::pin(stop_requested(args.with_parent)?);
    survive_reload_signals()?;
    check_clock(SystemTime::now())?;

    let limits = config.limits.of_process(Program::Node, allow_many_files());
    let limits = limits.map_err(|misuse| Exit::misuse(misuse.to_string()))?;
    let listeners = listen(&config.listen).await?;
    let mut setup = NodeSetup::of(&config, &listeners)?;
    let (security, audit_log) = load_security(&config.access)?;

    let clock = SystemClock::new();
    // The start time and a random number identify this process to the other nodes.
    let process = (clock.now().wall.0, u64::from_le_bytes(random()?));
    let boot = boot(&config, &setup, limits.budget, access_rules(args, &security))?;
    let password = args.access.admin_password_file.as_deref().map(read_password).transpose();
    let password = password.map_err(Exit::misuse)?;
    let opening =
        Opening::new(boot, &config, &setup.data, &setup.own_addresses, args.restore.clone());

    let connections = Connections::new(Arc::clone(&limits));
    let restorer = opening.restorer();

    let refusing = refuse_during_restore(&listeners, &connections, &security, &mut stop);
    let (node, disk) = open_unless_stopped(opening, clock, refusing).await?;
    // Unless the user has chosen a name, the node keeps the one in its data folder.
    setup.name.clone_from(&node.hello().name);

    let no_thread = |error| Exit::failed(format!("cannot start a thread: {error}"));
    let recorder = Recorder::start(setup.data.clone()).map_err(no_thread)?;
    let (handle, mut ended) =
        driver::start(node, disk, clock, &limits, recorder.clone()).map_err(no_thread)?;
    warn_about_overruled_options(config.clone(), &handle, args);
    tokio::spawn(turn_grpc_away_while_removed(handle.clone(), Arc::clone(&connections)));

    keep_trusting_members(&handle, &security).await;
    let transport = Transport::new(handle.clone(), process, Arc::clone(&security), args.relay);
    setup.log_listening(&config.access);

    // Setting `closing` to true later tells the HTTP servers and the open watches to end.
    let (closing, close) = watch::channel(false);
    let shared = Shared {
        transport: transport.clone(),
        security: Arc::clone(&security),
        own_addresses: setup.own_addresses.clone(),
        listens_to_others: listens_to_others(&listeners),
        open_proxy_seen: watch::Sender::new(None),
        first_shards: config.causal.first_shards,
        stopping: close.clone(),
        counts: CountCache::default(),
        monitor: MonitorState::new(recorder, setup.data.clone()),
        expiring_tokens: ExpiringTokens::default(),
        restorer,
        must_secure: password.is_some().into(),
    };
    let service = start_service(&handle, shared, password);

    let app = App {
        service,
        transport,
        connections,
        security,
        audit_log,
        hosts: Arc::new(config.access.hosts),
        origins: Origins::new(config.access.origins),
        shard_format: config.causal.format,
    };
    let handler = api::handler(app.clone(), page);
    let servers = Servers::start(listeners, &app.connections, &app.security, &handler, &close);
    handle.control(Control::TakesCalls);
    // A member that this node dials may dial back to check its address, so the servers must run first.
    start_dialling(&app.transport, config.seeds);

    // `Some` if the node has ended by itself, and `None` if it was asked to stop.
    let ending = tokio::select! {
        ending = &mut ended => Some(ending),
        () = &mut stop => None,
    };
    if ending.is_none() {
        hand_over(&handle, &setup.name, args.with_parent).await;
    }

    // The servers close before the driver stops, so that open requests can finish and watches learn why they end.
    closing.send_replace(true);
    servers.wait().await;
    handle.control(Control::Stop);

    let ending = match ending {
        Some(Ok(Ending::Outdated { reason, has_diverged })) => {
            // This restarts the process, and returns only if that fails.
            return Err(outdated_restart::restart_to_renew(&setup.data, &reason, has_diverged));
        }
        Some(ending) => ending,
        None => ended.await,
    };
    result_of(ending, &setup.data)
}

/// Dials the seeds (the nodes that the options name), and checks the addresses of the members, while the node runs.
fn start_dialling(transport: &Transport, seeds: Vec<String>) {
    tokio::spawn(keep_dialling(transport.clone(), seeds));
    tokio::spawn(keep_checking_addresses(transport.clone()));
}

/// Lets a node that trusts the machines of listed nodes follow their addresses, and those of its members. Returns once
/// the first addresses are known, so that no listed node is refused.
async fn keep_trusting_members(handle: &Handle, security: &Arc<Security>) {
    if security.admission.trusted_nodes.is_empty() {
        return;
    }

    let handle = handle.clone();
    let security = Arc::clone(security);
    let members = move || -> Vec<String> {
        let status = handle.status();
        let members = status.layout.iter().flat_map(|layout| layout.members.values());
        members.map(|member| member.address.clone()).collect()
    };

    security.renew_trust(&members()).await;
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(TRUST_INTERVAL).await;
            security.renew_trust(&members()).await;
        }
    });
}

/// Creates the service, and starts the background tasks that use it on behalf of the node itself.
fn start_service(handle: &Handle, shared: Shared, password: Option<Password>) -> Service {
    let service = Service::new(handle.clone(), shared);
    let node = service.as_node();
    tokio::spawn(async move {
        tokio::join!(
            node.monitor().run(),
            node.causal().choose_first_shards(),
            node.log_exposure(),
            node.readiness().secure_cluster(password),
            node.readiness().log()
        )
    });
    service
}

/// Lets the node pass its duties on to others before it stops, unless a second signal arrives.
async fn hand_over(handle: &Handle, name: &str, with_parent: bool) {
    info!(node = name, "stopping");
    tokio::select! {
        () = handle.hand_over() => {}
        () = second_stop_signal(with_parent) => warn!("asked again; stopping without a hand-over"),
    }
}

/// Answers every request with a refusal that says that a backup is being restored. Completes when `stop` does.
async fn refuse_during_restore(
    listeners: &[TcpListener],
    connections: &Arc<Connections>,
    security: &Arc<Security>,
    stop: impl Future<Output = ()>,
) {
    // Nothing ever sets `close`. These servers end when this future is dropped.
    let (_open, close) = watch::channel(false);
    // Each server needs its own copy of a listener. If copying fails, the clients there just wait for the node.
    let servers = listeners.iter().filter_map(|listener| {
        let listener = TcpListener::from_std(listener.as_fd().try_clone_to_owned().ok()?.into());
        Some(connections::serve(
            listener.ok()?,
            Arc::clone(connections),
            Arc::clone(security),
            api::handler_while_restoring(),
            close.clone(),
        ))
    });
    tokio::select! {
        () = stop => {}
        _ = join(join_all(servers), Arc::clone(connections).keep_deadlines()) => {}
    }
}

/// Opens the node on another thread. If that includes a restore, runs `until_stopped` meanwhile, and fails if that
/// completes first. An interrupted restore can be repeated.
async fn open_unless_stopped(
    opening: Opening,
    clock: SystemClock,
    until_stopped: impl Future<Output = ()>,
) -> Result<(Node, FileDisk), Exit> {
    // Only a restore takes so long that clients need an answer meanwhile, and that a signal must interrupt it.
    let restore_begins = Arc::new(Notify::new());
    let announcer = Arc::clone(&restore_begins);
    let open = move || opening.open(&clock, || announcer.notify_one());
    let stopped_during_restore = async {
        restore_begins.notified().await;
        until_stopped.await;
    };

    let panicked =
        |_| Exit::failed("internal error: the node panicked while it started (see above)");
    tokio::select! {
        opened = tokio::task::spawn_blocking(open) => opened.map_err(panicked)?,
        () = stopped_during_restore => {
            Err(Exit::failed("stopped before the backup was restored; start the node with --restore again"))
        }
    }
}

fn access_rules(args: &NodeArgs, security: &Security) -> AccessRules {
    let rights_delay = args.rights_delay.unwrap_or_else(|| AccessRules::default().rights_delay);
    AccessRules { rights_delay, has_secret: security.key_ring().is_some() }
}

/// What the core needs to open the node.
fn boot(
    config: &NodeConfig,
    setup: &NodeSetup,
    Budget { mib, .. }: Budget,
    access: AccessRules,
) -> Result<Boot, Exit> {
    Ok(Boot {
        name: setup.name.clone(),
        address: setup.advertise.to_string(),
        entropy: u64::from_le_bytes(random()?),
        context_key: Hidden(random()?),
        partitions: config.partitions.unwrap_or(config::DEFAULT_PARTITIONS),
        shards: config.shards.unwrap_or(1),
        founding: config.founding.clone(),
        placement: config.placement.clone(),
        release: Release::default(),
        scale: Scale::Budget(mib),
        storage: StoreOptions::within(mib),
        access,
    })
}

/// Warns about the options that have no effect because the cluster has decided otherwise. The comparison waits in the
/// background until the node is in a cluster.
fn warn_about_overruled_options(config: NodeConfig, handle: &Handle, args: &NodeArgs) {
    if args.relay.is_some() {
        return; // `kv play` has chosen the options, and not its user.
    }
    let mut status = handle.status_watch();
    // `was_member` says whether the node was in a cluster before this start. A restored node does not count, although
    // it has a layout at once: it founds its cluster alone, and the other listed nodes then join it.
    let was_member = args.restore.is_none() && status.borrow().layout.is_some();
    tokio::spawn(async move {
        let Ok(status) = status.wait_for(|status| status.layout.is_some()).await else { return };
        let Some(layout) = &status.layout else { return };
        for warning in config.overruled_options(layout, was_member) {
            warn!("{warning}");
        }
    });
}

/// Turns the way in which the node has ended into the result of the command.
fn result_of(
    ending: Result<Ending, tokio::sync::oneshot::error::RecvError>,
    data: &Path,
) -> Result<(), Exit> {
    match ending {
        Ok(Ending::Outdated { reason, has_diverged }) => {
            // The node was asked to stop, so it does not restart now. Leave a note for the next start.
            outdated_restart::announce_renewal(data, &reason, has_diverged)
        }
        Ok(Ending::Stopped) => {
            info!("stopped; every acknowledged write is on disk");
            Ok(())
        }
        Ok(Ending::Halted(reason)) => {
            error!("halted: {reason}");
            Err(Exit::failed(format!(
                "the node halted: {reason}; check the disk, then start the node again"
            )))
        }
        Ok(Ending::Refused(reason)) => {
            error!("stopped: {reason}");
            Err(Exit::failed(reason))
        }
        // `misuse` has an exit code after which systemd does not start the node again.
        Ok(Ending::NameTaken(name)) => {
            Err(Exit::misuse(JoinConflict::NameTaken { name: name.into() }.to_string()))
        }
        Err(_) => Err(Exit::failed(
            "internal error: the node panicked (see above); acknowledged writes are on disk. Start the node again",
        )),
    }
}

/// The node's name, addresses and data folder, known once its ports are bound.
struct NodeSetup {
    name: String,
    /// The address at which other nodes dial this one.
    advertise: Address,
    data: PathBuf,
    /// The addresses of `--listen`, with the ports that were actually bound.
    listening: Vec<String>,
    /// The addresses in `listening` and `advertise` together.
    own_addresses: Vec<String>,
}

impl NodeSetup {
    fn of(config: &NodeConfig, listeners: &[TcpListener]) -> Result<Self, Exit> {
        let bound: io::Result<Vec<SocketAddr>> =
            listeners.iter().map(TcpListener::local_addr).collect();
        let bound = bound.map_err(|error| Exit::failed(format!("cannot listen: {error}")))?;
        let port = bound.first().map_or(0, SocketAddr::port);
        let name = config.name.clone().unwrap_or_else(|| config::default_name(port));

        let with_bound_port = |(address, bound): (&Address, &SocketAddr)| Address {
            host: address.host.clone(),
            port: bound.port(),
        };
        let listening: Vec<Address> =
            config.listen.iter().zip(&bound).map(with_bound_port).collect();
        let advertise = match (&config.advertise, listening.first()) {
            (Some(address), _) => address.clone(),
            (None, Some(first)) => first.reachable(),
            (None, None) => return Err(Exit::misuse("specify at least one --listen HOST:PORT")),
        };

        if config.advertise.is_none() && listening.iter().any(Address::is_any) {
            info!(
                "other nodes will dial {advertise}; if any of them is on another machine, set --advertise HOST:PORT"
            );
        }

        let data = config.data.clone().unwrap_or_else(|| PathBuf::from("kv-data").join(&name));
        let own = listening.iter().chain([&advertise]).map(Address::to_string);
        Ok(Self {
            own_addresses: own.collect(),
            listening: listening.iter().map(Address::to_string).collect(),
            name,
            advertise,
            data,
        })
    }

    /// Logs where the node listens, and who can reach it if that may not be what the user intended.
    fn log_listening(&self, access: &Access) {
        let listening = self.listening.join(", ");
        let data = self.data.display();
        let release = env!("CARGO_PKG_VERSION");
        info!(node = self.name, "kv {release} is listening on {listening}; data in {data}");
        if let Some(warning) = access.warning {
            warn!("{warning}");
        }

        let is_open = |listening: &&String| {
            let host = listening.rsplit_once(':').map_or("", |(host, _)| host);
            match host.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>() {
                Ok(address) => !address.is_loopback(),
                Err(_) => !is_local_name(host),
            }
        };
        let refuses_others = access.files.certificate.is_none()
            && access.admission.plain_from.reach() == Reach::Loopback;
        if refuses_others && let Some(listening) = self.listening.iter().find(is_open) {
            info!(
                "{listening} is open to other machines, but their clients are refused without TLS: give the node a certificate (--tls-cert, --tls-key), or allow plain HTTP with --plain-http-from private"
            );
        }
    }
}

/// Listens on these addresses.
pub(crate) async fn listen(addresses: &[Address]) -> Result<Vec<TcpListener>, Exit> {
    let mut listeners = Vec::new();
    for address in addresses {
        let listener = TcpListener::bind(address.to_string()).await.map_err(|error| {
            let advice = match error.kind() {
                io::ErrorKind::AddrInUse => {
                    "stop the program using it, or choose another address with --listen HOST:PORT"
                }
                io::ErrorKind::AddrNotAvailable => {
                    "it is not an address of this machine; choose one with --listen HOST:PORT, and set --advertise to the address that other nodes use"
                }
                _ => "choose another address with --listen HOST:PORT",
            };
            Exit::failed(format!("cannot listen on {address}: {error}; {advice}"))
        })?;
        // Listening again enlarges the queue of waiting connections. With the default of 128, a burst of connections
        // would be dropped, and health probes with them. The system may cap the number.
        #[cfg(target_os = "linux")]
        let _ = socket2::SockRef::from(&listener).listen(LISTEN_BACKLOG);
        listeners.push(listener);
    }
    Ok(listeners)
}

/// Whether other machines can connect to any of these sockets.
pub(crate) fn listens_to_others(listeners: &[TcpListener]) -> bool {
    let mut addresses = listeners.iter().filter_map(|listener| listener.local_addr().ok());
    addresses.any(|address| Reach::of(address.ip()) != Reach::Loopback)
}

pub(super) fn random<const BYTES: usize>() -> Result<[u8; BYTES], Exit> {
    let mut bytes = [0; BYTES];
    getrandom::fill(&mut bytes)
        .map(|()| bytes)
        .map_err(|error| Exit::failed(format!("cannot get random bytes from the OS: {error}")))
}

/// The HTTP servers, one for each address, with a common handler.
pub(crate) struct Servers(Vec<tokio::task::JoinHandle<()>>);

impl Servers {
    /// Serves connections until `close` becomes true.
    pub(crate) fn start(
        listeners: Vec<TcpListener>,
        connections: &Arc<Connections>,
        security: &Arc<Security>,
        handler: &Handler,
        close: &watch::Receiver<bool>,
    ) -> Self {
        let Limits { budget, connections: most, .. } = *connections.limits;
        info!("memory budget: {} MiB; at most {most} connections", budget.mib);
        tokio::spawn(Arc::clone(connections).keep_deadlines());
        let start = |listener| {
            tokio::spawn(connections::serve(
                listener,
                Arc::clone(connections),
                Arc::clone(security),
                Arc::clone(handler),
                close.clone(),
            ))
        };
        Self(listeners.into_iter().map(start).collect())
    }

    /// Waits until open requests are answered, at most [`CLOSE_WAIT`].
    pub(crate) async fn wait(self) {
        let all = async {
            for server in self.0 {
                // A server that panicked has ended as well.
                let _ = server.await;
            }
        };
        let _ = tokio::time::timeout(CLOSE_WAIT, all).await;
    }
}

/// Makes clients of gRPC use the other nodes that they know while this one is removed from its cluster.
async fn turn_grpc_away_while_removed(handle: Handle, connections: Arc<Connections>) {
    let mut changes = handle.status_watch();
    loop {
        let status = Arc::clone(&changes.borrow_and_update());
        connections.refuse_http_2(status.layout.is_some() && !status.is_member());
        if changes.changed().await.is_err() {
            return;
        }
    }
}

/// Completes at another SIGINT or SIGTERM. With a parent process it never does, because the parent may pass on the
/// signal that this process has already got.
async fn second_stop_signal(with_parent: bool) {
    match signals_to_stop() {
        Ok(signals) if !with_parent => signals.await,
        _ => std::future::pending().await,
    }
}

fn signals_to_stop() -> io::Result<impl Future<Output = ()>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    })
}

/// Keeps the signals with which operators ask a server to reload, or to reopen its log, from ending the process.
pub(crate) fn survive_reload_signals() -> Result<(), Exit> {
    for kind in [SignalKind::hangup(), SignalKind::user_defined1(), SignalKind::user_defined2()] {
        let mut signals = signal(kind).map_err(no_signals)?;
        tokio::spawn(async move {
            while signals.recv().await.is_some() {
                info!(
                    "nothing to reload: changed secrets and certificates are used within a second, and settings are live"
                );
            }
        });
    }
    Ok(())
}

fn no_signals(error: io::Error) -> Exit {
    Exit::failed(format!("cannot handle signals: {error}"))
}

/// Completes when the process should stop: at SIGINT or SIGTERM or, `with_parent`, when the parent process has ended.
///
/// Such a parent holds a pipe to the standard input of this process, so the end of the input shows that it has ended.
pub(crate) fn stop_requested(with_parent: bool) -> Result<impl Future<Output = ()>, Exit> {
    let signals = signals_to_stop().map_err(no_signals)?;
    let (parent_ended, mut parent) = watch::channel(false);

    if with_parent {
        // Have Linux send SIGCONT when the parent ends. A node that is paused could not notice the closed pipe.
        #[cfg(target_os = "linux")]
        let _ =
            rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::CONT));
        let watching = thread::Builder::new().spawn(move || {
            let mut rest = Vec::new();
            // However reading ends, the parent process has ended.
            let _ = io::stdin().read_to_end(&mut rest);
            parent_ended.send_replace(true);
        });
        watching.map_err(|error| Exit::failed(format!("cannot start a thread: {error}")))?;
    }

    Ok(async move {
        let parent_gone = async move {
            if !with_parent || parent.wait_for(|ended| *ended).await.is_err() {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            () = signals => {}
            () = parent_gone => {}
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_before_1970_is_reported_at_the_start() {
        assert!(check_clock(UNIX_EPOCH).is_ok());
        assert!(check_clock(UNIX_EPOCH - Duration::from_secs(1)).is_err());
    }
}
