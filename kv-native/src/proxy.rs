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

use std::sync::Arc;
use std::time::Duration;

use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use kv_core::model::error::Code;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::api::http::error::Failure;
use crate::server::connections::{Connections, Handler};
use crate::server::log::AuditLog;
use crate::server::secure::Security;
use placement::Placement;
use server::Server;

/// Marks requests of proxies, so that a proxy can refuse to be the server of another one, or of itself.
const PROXY: HeaderName = HeaderName::from_static("kv-proxy");

/// How long requests wait until the first server has said where keys are.
const START_WAIT: Duration = Duration::from_secs(2);

/// Starts to follow the servers at these addresses, and returns the handler of the proxy.
///
/// `authorization` is for the proxy's own requests, and `hosts` are the names by which browsers reach it.
pub(crate) fn start(
    servers: Vec<String>,
    authorization: Option<HeaderValue>,
    hosts: Vec<String>,
    connections: Arc<Connections>,
    security: Arc<Security>,
    audit_log: Arc<AuditLog>,
) -> Handler {
    let mut headers = HeaderMap::from_iter([(PROXY, HeaderValue::from_static("1"))]);
    headers.extend(authorization.map(|value| (AUTHORIZATION, value)));
    let servers = servers.into_iter().map(|address| Arc::new(Server::new(address))).collect();
    let waiting = "no server has answered yet; nothing was changed. Try again shortly";
    let waiting = Failure::new(Code::NodeUnreachable, waiting);
    let placement = watch::Sender::new(Arc::new(Placement::Unknown(waiting)));
    let proxy =
        Arc::new(Proxy { headers, servers, placement, connections, security, audit_log, hosts });
    tokio::spawn(Arc::clone(&proxy).follow_servers());
    routes::handler(proxy)
}

/// What all requests share.
struct Proxy {
    /// The headers of the proxy's own requests.
    headers: HeaderMap,
    /// The servers that the user has named.
    servers: Vec<Arc<Server>>,
    placement: watch::Sender<Arc<Placement>>,
    connections: Arc<Connections>,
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
