//! `kv proxy`: one address in front of many servers, for the requests of [`crate::api::compat::pairs`].
//!
//! | servers | where a key is | if a server is down |
//! | --- | --- | --- |
//! | members of a cluster | on its owners, as the cluster's ring says | another owner serves its keys |
//! | nodes that form no cluster | on its home, by consistent hashing | its keys are unavailable |
//!
//! A proxy keeps no state that matters, so several can run side by side, and any of them may die.
//!
//! Left out: TLS to the servers. They must accept plain HTTP from the proxy.

mod batches;
mod follow;
mod listing;
mod moves;
mod placement;
mod pool;
mod remote;
mod routes;
mod server;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use clap::Args;
use kv_core::model::error::Code;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{info, warn};

use crate::api::Failure;
use crate::cli::{Exit, serve};
use crate::server::config::{Address, ClientArgs, LimitArgs, normalized};
use crate::server::connections::{Connections, LimitedListener};
use crate::server::log;
use crate::server::log::AuditLog;
use crate::server::secure::{Reach, Security, SecurityFiles};
use placement::Placement;
use server::Server;

/// Marks requests of proxies, so that a proxy can refuse to be the server of another one, or of itself.
const PROXY: HeaderName = HeaderName::from_static("kv-proxy");

/// How long requests wait until the first server has said where keys are.
const START_WAIT: Duration = Duration::from_secs(2);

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
    #[command(flatten)]
    clients: ClientArgs,
    #[command(flatten)]
    limits: LimitArgs,
}

/// Runs a proxy until SIGINT or SIGTERM.
pub(crate) fn run(args: &ProxyArgs) -> Result<(), Exit> {
    log::init(&args.log).map_err(Exit::misuse)?;
    let listen = match &args.listen {
        Some(address) => Address::parse(address).map_err(Exit::misuse)?,
        None => Address { host: "127.0.0.1".into(), port: args.port.unwrap_or(8080) },
    };
    if args.port.is_some_and(|port| port != listen.port) {
        warn!("--port has no effect, because --listen takes precedence");
    }
    if let Some(warning) = args.clients.unused_option(std::slice::from_ref(&listen)) {
        warn!("{warning}");
    }
    let servers = servers(&args.servers, &listen)?;
    let runtime = serve::runtime()?;
    let result = runtime.block_on(run_until_stopped(args, &listen, servers));
    runtime.shutdown_background();
    result
}

/// The servers in the order of their addresses, each once.
fn servers(listed: &[String], own: &Address) -> Result<Vec<Arc<Server>>, Exit> {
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
        servers.entry(name).or_insert_with(|| Arc::new(Server::new(address)));
    }
    Ok(servers.into_values().collect())
}

async fn run_until_stopped(
    args: &ProxyArgs,
    listen: &Address,
    servers: Vec<Arc<Server>>,
) -> Result<(), Exit> {
    let stop = serve::stop_requested(false)?;
    let limits = args.limits.of_process(serve::allow_many_files());
    let limits = limits.map_err(|misuse| Exit::misuse(misuse.to_string()))?;
    let listeners = serve::listen(std::slice::from_ref(listen)).await?;
    let files = SecurityFiles { secret: None, certificate: args.clients.certificate() };
    let plain_from = args.clients.plain_http_from.unwrap_or(Reach::Loopback);
    let audit_log = Arc::new(AuditLog::default());
    let security = Security::open(&files, plain_from, Arc::clone(&audit_log));
    let security = Arc::new(security.map_err(Exit::misuse)?);
    let waiting = "no server has answered yet; nothing was changed. Try again shortly";
    let waiting = Failure::new(Code::NodeUnreachable, waiting);
    let proxy = Arc::new(Proxy {
        headers: own_headers(args)?,
        placement: watch::Sender::new(Arc::new(Placement::Unknown(waiting))),
        security: Arc::clone(&security),
        audit_log,
        hosts: args.clients.hosts(),
        servers,
    });
    tokio::spawn(Arc::clone(&proxy).follow_servers());
    let connections = Connections::new(limits);
    tokio::spawn(Arc::clone(&connections).close_idle());
    let limited = |listener| LimitedListener::new(listener, &connections, &security);
    let listeners = listeners.into_iter().map(limited).collect();
    let (closing, close) = watch::channel(false);
    info!("listening on {listen}, number of servers: {}", proxy.servers.len());
    let serving = serve::Servers::start(listeners, &routes::router(proxy), &close);
    stop.await;
    info!("stopping");
    closing.send_replace(true);
    serving.wait().await;
    Ok(())
}

/// The headers of the proxy's own requests.
fn own_headers(args: &ProxyArgs) -> Result<HeaderMap, Exit> {
    let mut headers = HeaderMap::from_iter([(PROXY, HeaderValue::from_static("1"))]);
    if let Some(file) = &args.token_file {
        let invalid = |error: String| {
            Exit::misuse(format!("cannot read a token from {}: {error}", file.display()))
        };
        let token = std::fs::read_to_string(file).map_err(|error| invalid(error.to_string()))?;
        let header = HeaderValue::try_from(format!("Bearer {}", token.trim()));
        headers.insert(AUTHORIZATION, header.map_err(|error| invalid(error.to_string()))?);
    }
    Ok(headers)
}

/// What all requests share.
struct Proxy {
    /// The headers of the proxy's own requests.
    headers: HeaderMap,
    /// The servers that the user has named.
    servers: Vec<Arc<Server>>,
    placement: watch::Sender<Arc<Placement>>,
    security: Arc<Security>,
    audit_log: Arc<AuditLog>,
    /// The host names by which browsers reach the proxy.
    hosts: Vec<String>,
}

impl Proxy {
    /// Where the keys are. Waits until that is known, but not for long.
    async fn placement(&self) -> Arc<Placement> {
        let is_known = |placement: &Arc<Placement>| !matches!(**placement, Placement::Unknown(_));
        let current = Arc::clone(&self.placement.borrow());
        if is_known(&current) {
            return current;
        }
        let mut changes = self.placement.subscribe();
        let change = changes.wait_for(is_known);
        // After a timeout, the requests fail, and the client gets the reason.
        let _ = timeout(START_WAIT, change).await;
        Arc::clone(&self.placement.borrow())
    }
}
