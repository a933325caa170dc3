//! `kv proxy`: runs a [proxy] from start to stop.
//!
//! A proxy gives clients one address in front of several nodes, its *servers*. This file checks the options, sets up
//! limits, TLS and listeners with the code that `kv node` uses, and serves until a signal arrives.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use axum::http::HeaderValue;
use clap::Args;
use kv_client::http::Address as Url;
use tokio::sync::watch;
use tracing::{info, warn};

use crate::cli::{Exit, run_node};
use crate::proxy::{self, Channels, Running, Servers};
use crate::server::config::{Address, ClientArgs, LimitArgs, normalized};
use crate::server::connections::Connections;
use crate::server::limits::Program;
use crate::server::log;
use crate::server::log::{AuditLog, LogFormat};
use crate::server::secure::{Reach, Security, SecurityFiles};
use crate::text;

const DEFAULT_PORT: u16 = 8080;

/// Options of `kv proxy`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ProxyArgs {
    /// Addresses of the servers: members of one cluster, or standalone nodes; https:// before one uses TLS
    #[arg(required = true, value_name = "HOST:PORT")]
    servers: Vec<String>,
    /// Standalone servers that leave the list; their keys move to the others
    #[arg(long, env = "KV_PROXY_DRAIN", value_name = "HOST:PORT", value_delimiter = ',')]
    drain: Vec<String>,
    /// Standalone servers that are lost for good; their keys are given up
    #[arg(long, env = "KV_PROXY_ABANDON", value_name = "HOST:PORT", value_delimiter = ',')]
    abandon: Vec<String>,
    /// File with the certificate of the authority that has signed those of the servers; servers on other machines
    /// are then reached with TLS
    #[arg(long, env = "KV_CA_FILE", value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Port to listen on, for programs on this machine [default: 8080]
    #[arg(short, long, env = "KV_PROXY_PORT", value_name = "PORT")]
    port: Option<u16>,
    /// Address to listen on, instead of --port, if other machines use the proxy [default: 127.0.0.1:PORT]
    #[arg(long, env = "KV_PROXY_LISTEN", value_name = "HOST:PORT")]
    listen: Option<String>,
    /// File with the token of a user with the role view, if the cluster requires tokens; clients send their
    /// own
    #[arg(long, env = "KV_TOKEN_FILE", value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Log level: error, warn, info, debug or trace
    #[arg(long, env = "KV_LOG", value_name = "LEVEL", default_value = "info")]
    log: String,
    /// Format of log lines
    #[arg(long, env = "KV_LOG_FORMAT", value_name = "FORMAT", value_enum, default_value_t)]
    log_format: LogFormat,
    #[command(flatten)]
    clients: ClientArgs,
    #[command(flatten)]
    limits: LimitArgs,
}

/// Runs a proxy until SIGINT or SIGTERM, or until it finds that its servers do not fit its options.
pub(crate) fn run(args: &ProxyArgs) -> Result<(), Exit> {
    log::init(&args.log, args.log_format).map_err(Exit::misuse)?;

    let listen = match &args.listen {
        Some(address) => Address::parse(address).map_err(Exit::misuse)?,
        None => Address { host: "127.0.0.1".into(), port: args.port.unwrap_or(DEFAULT_PORT) },
    };
    if args.port.is_some_and(|port| port != listen.port) {
        warn!("--port has no effect, because --listen takes precedence");
    }
    if let Some(warning) = args.clients.unused_option(std::slice::from_ref(&listen)) {
        warn!("{warning}");
    }

    let servers = servers_of(args, &listen)?;
    let runtime = run_node::runtime(args.limits)?;
    let result = runtime.block_on(run_until_stopped(args, &listen, servers));
    // Unlike dropping the runtime, this does not wait for blocking tasks that still run.
    runtime.shutdown_background();
    result
}

/// Checks the options that name servers. `own` is the address of the proxy itself.
fn servers_of(args: &ProxyArgs, own: &Address) -> Result<Servers, Exit> {
    let listed = parse_servers(&args.servers, own)?;
    let drained = parse_servers(&args.drain, own)?;
    let abandoned = parse_servers(&args.abandon, own)?;

    let mut names = BTreeSet::new();
    for name in listed.keys().chain(drained.keys()).chain(abandoned.keys()) {
        if !names.insert(name) {
            return Err(Exit::misuse(format!(
                "{name} can be only one of these: listed, drained or abandoned; name it once"
            )));
        }
    }

    let has_authority = args.ca_file.is_some();
    let mut reached = listed.values().chain(drained.values());
    if args.token_file.is_some()
        && let Some(exposed) = reached.find(|address| address.exposes_secrets(has_authority))
    {
        return Err(Exit::misuse(proxy::exposure(&exposed.to_string())));
    }

    let listed: Vec<Url> = listed.into_values().collect();
    let unusable = |problem: String| Exit::misuse(format!("--ca-file cannot be used: {problem}"));
    let authority = args.ca_file.as_deref().map(text::read_lossy).transpose();
    let authority = authority.map_err(|error| unusable(error.to_string()))?;
    let channels = Channels::new(&listed, authority.as_deref());
    Ok(Servers {
        listed,
        drained: drained.into_values().collect(),
        abandoned: abandoned.into_values().collect(),
        channels: channels.ok_or_else(|| unusable("it contains no PEM certificate".into()))?,
    })
}

/// Servers by their normalized addresses. Refuses `own`, the address of the proxy itself.
fn parse_servers(listed: &[String], own: &Address) -> Result<BTreeMap<String, Url>, Exit> {
    let own = normalized(&own.to_string());
    let mut servers = BTreeMap::new();
    for text in listed {
        let address: Url = text.parse().map_err(Exit::misuse)?;
        let name = normalized(&address.to_string());
        if name == own {
            return Err(Exit::misuse(format!(
                "{text} is the address of the proxy itself; list only its servers, or choose another port with -p PORT"
            )));
        }
        servers.entry(name).or_insert(address);
    }
    Ok(servers)
}

async fn run_until_stopped(
    args: &ProxyArgs,
    listen: &Address,
    servers: Servers,
) -> Result<(), Exit> {
    // Only a signal stops a proxy. It keeps running if its parent process ends.
    let with_parent = false;
    let stop = run_node::stop_requested(with_parent)?;
    run_node::survive_reload_signals()?;

    let limits = args.limits.of_process(Program::Proxy, run_node::allow_many_files());
    let limits = limits.map_err(|misuse| Exit::misuse(misuse.to_string()))?;
    let listeners = run_node::listen(std::slice::from_ref(listen)).await?;

    let files =
        SecurityFiles { certificate: args.clients.certificate(), ..SecurityFiles::default() };
    let audit_log = Arc::new(AuditLog::default());
    let security = Security::open(&files, args.clients.admission(), Arc::clone(&audit_log));
    let security = Arc::new(security.map_err(Exit::misuse)?);
    // This token is for the proxy's own requests, such as asking the servers where keys are.
    let authorization = args.token_file.as_deref().map(read_authorization).transpose()?;

    let connections = Connections::new(limits);
    // Sending `true` tells the listeners to close.
    let (closing, close) = watch::channel(false);
    info!("listening on {listen}, number of servers: {}", servers.listed.len());

    // Whether other machines can reach the proxy, and get in without a client certificate.
    let is_open_to_others =
        run_node::listens_to_others(&listeners) && security.anonymous_from() > Reach::Loopback;
    let Running { handler, refusal } = proxy::start(
        servers,
        is_open_to_others,
        authorization,
        args.clients.hosts(),
        Arc::clone(&connections),
        Arc::clone(&security),
        audit_log,
    );
    let serving = run_node::Servers::start(listeners, &connections, &security, &handler, &close);

    let result = tokio::select! {
        () = stop => Ok(()),
        Ok(reason) = refusal => Err(Exit::misuse(format!("{reason}. No key was moved"))),
    };
    info!("stopping");
    closing.send_replace(true);
    serving.wait().await;
    result
}

/// The `Authorization` header for the token in a file.
fn read_authorization(file: &Path) -> Result<HeaderValue, Exit> {
    let invalid = |error: String| {
        Exit::misuse(format!("cannot read a token from {}: {error}", file.display()))
    };
    let token = text::read(file).map_err(|error| invalid(error.to_string()))?;
    HeaderValue::try_from(format!("Bearer {}", token.trim()))
        .map_err(|error| invalid(error.to_string()))
}
