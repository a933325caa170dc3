//! `kv proxy`: runs a [proxy] from start to stop.
//!
//! A proxy gives clients one address in front of several nodes, its *servers*. This file checks the options, sets up
//! limits, TLS and listeners with the code that `kv node` uses, and serves until a signal arrives.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use axum::http::HeaderValue;
use clap::Args;
use tokio::sync::watch;
use tracing::{info, warn};

use crate::cli::{Exit, run_node};
use crate::proxy;
use crate::server::config::{Address, ClientArgs, LimitArgs, normalized};
use crate::server::connections::Connections;
use crate::server::limits::Program;
use crate::server::log;
use crate::server::log::{AuditLog, LogFormat};
use crate::server::secure::{Reach, Security, SecurityFiles};

const DEFAULT_PORT: u16 = 8080;

/// Options of `kv proxy`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ProxyArgs {
    /// Addresses of the servers: members of one cluster, or standalone nodes
    #[arg(required = true, value_name = "HOST:PORT")]
    servers: Vec<String>,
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

/// Runs a proxy until SIGINT or SIGTERM.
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

    let servers = parse_servers(&args.servers, &listen)?;
    let runtime = run_node::runtime(args.limits)?;
    let result = runtime.block_on(run_until_stopped(args, &listen, servers));
    // Unlike dropping the runtime, this does not wait for blocking tasks that still run.
    runtime.shutdown_background();
    result
}

/// The listed servers, sorted by address and without duplicates. Refuses `own`, the address of the proxy itself.
fn parse_servers(listed: &[String], own: &Address) -> Result<Vec<String>, Exit> {
    let own = normalized(&own.to_string());
    let mut servers = BTreeMap::new();
    for text in listed {
        let address = Address::parse(text).map_err(Exit::misuse)?.to_string();
        let name = normalized(&address);
        if name == own {
            return Err(Exit::misuse(format!(
                "{text} is the address of the proxy itself; list only its servers, or choose another port with -p PORT"
            )));
        }
        servers.entry(name).or_insert(address);
    }
    Ok(servers.into_values().collect())
}

async fn run_until_stopped(
    args: &ProxyArgs,
    listen: &Address,
    servers: Vec<String>,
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
    info!("listening on {listen}, number of servers: {}", servers.len());

    // Whether other machines can reach the proxy, and get in without a client certificate.
    let is_open_to_others =
        run_node::listens_to_others(&listeners) && security.anonymous_from() > Reach::Loopback;
    let handler = proxy::start(
        servers,
        is_open_to_others,
        authorization,
        args.clients.hosts(),
        Arc::clone(&connections),
        Arc::clone(&security),
        audit_log,
    );
    let serving = run_node::Servers::start(listeners, &connections, &security, &handler, &close);

    stop.await;
    info!("stopping");
    closing.send_replace(true);
    serving.wait().await;
    Ok(())
}

/// The `Authorization` header for the token in a file.
fn read_authorization(file: &Path) -> Result<HeaderValue, Exit> {
    let invalid = |error: String| {
        Exit::misuse(format!("cannot read a token from {}: {error}", file.display()))
    };
    let token = std::fs::read_to_string(file).map_err(|error| invalid(error.to_string()))?;
    HeaderValue::try_from(format!("Bearer {}", token.trim()))
        .map_err(|error| invalid(error.to_string()))
}
