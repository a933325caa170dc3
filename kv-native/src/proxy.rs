//! `kv proxy`: one address in front of many servers, for the requests of [`crate::api::compat::pairs`].
//!
//! That API stores and reads lists of key-value *pairs*. The proxy sends each key to a node that has it, and calls
//! these nodes its *servers*. Its knowledge of which servers have which keys is the *placement*. This file starts the
//! task that keeps the placement up to date, and holds the state that all requests share.
//!
//! | servers | where a key is | if a server is down |
//! | --- | --- | --- |
//! | members of a cluster | on its owners, as the cluster's ring says | another owner serves its keys |
//! | nodes that form no cluster | on one node, its *home*, chosen by consistent hashing | its keys are unavailable |
//!
//! A proxy keeps no state that matters, so several can run side by side, and any of them may die. Standalone nodes
//! remember the list by which their keys are placed ([`server_list`]).

mod batches;
mod channel;
mod key_migration;
mod listing;
mod own_calls;
mod placement;
mod pool;
mod remote;
mod ring_discovery;
mod routes;
mod server;
mod server_list;
mod standalone;

use std::sync::Arc;
use std::time::Duration;

use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, HeaderValue};
use kv_client::http::Address;
use kv_core::model::error::Code;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::api::http::error::Failure;
use crate::api::http::names::{PROXY, REMOTE};
use crate::server::connections::{Connections, Handler};
use crate::server::log::AuditLog;
use crate::server::secure::Security;
pub(crate) use channel::{Channels, exposure};
use placement::Placement;
use server::Server;

/// How long requests wait until the first server has said where keys are.
const START_WAIT: Duration = Duration::from_secs(2);

/// The value of the proxy's header for a client on the same machine.
const LOCAL: &str = "1";

/// The servers on the command line, and how to reach them. No server occurs twice.
pub(crate) struct Servers {
    /// Sorted by their normalized addresses.
    pub(crate) listed: Vec<Address>,
    pub(crate) drained: Vec<Address>,
    pub(crate) abandoned: Vec<Address>,
    pub(crate) channels: Channels,
}

/// A proxy that has started.
pub(crate) struct Running {
    pub(crate) handler: Handler,
    /// Ends only if the proxy refuses to work with its servers, and then says why.
    pub(crate) refusal: JoinHandle<String>,
}

/// Starts the task that regularly asks the `servers` where keys are.
///
/// `authorization` is the token for the proxy's own requests. `hosts` are the names by which browsers reach the proxy.
pub(crate) fn start(
    servers: Servers,
    serves_other_machines: bool,
    authorization: Option<HeaderValue>,
    hosts: Vec<String>,
    connections: Arc<Connections>,
    security: Arc<Security>,
    audit_log: Arc<AuditLog>,
) -> Running {
    let is_unprotected = serves_other_machines && authorization.is_none();
    let mut headers = proxy_header(serves_other_machines);
    headers.extend(authorization.map(|value| (AUTHORIZATION, value)));

    let Servers { listed, drained, abandoned, channels } = servers;
    let server_at =
        |address: &Address| Arc::new(Server::new(address.to_string(), channels.to_listed(address)));
    let servers = listed.iter().map(server_at).collect();
    let drained = drained.iter().map(server_at).collect();
    // The address of a lost server needs no scheme, so it is asked in the same way as the listed ones.
    let lost_server_at = |address: &Address| {
        let address = address.to_string();
        let channel = channels.to_member(&address);
        Arc::new(Server::new(address, channel))
    };
    let abandoned = abandoned.iter().map(lost_server_at).collect();

    let message = "no server has answered yet; nothing was changed. Try again shortly";
    let no_answer_yet = Failure::new(Code::NodeUnreachable, message);
    let placement = watch::Sender::new(Arc::new(Placement::Unknown(no_answer_yet)));
    let proxy = Arc::new(Proxy {
        headers,
        servers,
        drained,
        abandoned,
        channels,
        placement,
        connections,
        security,
        audit_log,
        hosts,
    });

    let refusal = tokio::spawn(Arc::clone(&proxy).follow_servers());
    if is_unprotected {
        tokio::spawn(warn_if_no_token_needed(proxy.placement.subscribe()));
    }
    Running { handler: routes::handler(proxy), refusal }
}

/// The header that marks a request as coming from a proxy, and says whether the client is on another machine.
///
/// Without it, a server on the proxy's machine would take all clients for local ones. The header also lets a proxy
/// refuse to be the server of another proxy, or of itself.
fn proxy_header(is_remote: bool) -> HeaderMap {
    let value = if is_remote { REMOTE } else { LOCAL };
    HeaderMap::from_iter([(PROXY, HeaderValue::from_static(value))])
}

/// Warns that anybody can use the proxy, once a server has told it where keys are. The proxy has no token, so that
/// answer shows that the server needs none. The server then needs none from the proxy's clients either.
async fn warn_if_no_token_needed(mut placement: watch::Receiver<Arc<Placement>>) {
    if placement.wait_for(|placement| placement.is_known()).await.is_ok() {
        tracing::warn!(
            "other machines can read and change every pair through this proxy without a token; create users and run kv auth enable, or restrict access with a firewall"
        );
    }
}

/// What all requests share.
struct Proxy {
    /// The headers of the proxy's own requests.
    headers: HeaderMap,
    /// The servers that the user has listed.
    servers: Vec<Arc<Server>>,
    /// The standalone servers whose keys are to move to those.
    drained: Vec<Arc<Server>>,
    /// The standalone servers whose keys are given up.
    abandoned: Vec<Arc<Server>>,
    channels: Channels,
    placement: watch::Sender<Arc<Placement>>,
    connections: Arc<Connections>,
    security: Arc<Security>,
    audit_log: Arc<AuditLog>,
    /// The host names by which browsers reach the proxy.
    hosts: Vec<String>,
}

impl Proxy {
    /// Where the keys are. Waits up to `START_WAIT` until that is known, and otherwise returns `Placement::Unknown`.
    async fn placement(&self) -> Arc<Placement> {
        let current = Arc::clone(&self.placement.borrow());
        if current.is_known() {
            return current;
        }

        let mut changes = self.placement.subscribe();
        let change = changes.wait_for(|placement| placement.is_known());
        // After a timeout, the requests fail, and the client gets the reason.
        let _ = timeout(START_WAIT, change).await;
        Arc::clone(&self.placement.borrow())
    }
}
