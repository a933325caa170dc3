//! The HTTP paths that a proxy serves, and the checks that come before each of them ([`Guarded`]).
//!
//! `/set`, `/fetch` and `/query` store and read lists of key-value pairs. They have the same handlers as on a node, but
//! work on [`RemotePairs`], which passes each key on to its server. The other paths are answered here.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post, put};
use axum::{Json, Router};
use bytes::Bytes;
use kv_core::model::error::Code;
use serde_json::{Value, json};

use super::Proxy;
use super::placement::Placement;
use super::remote::RemotePairs;
use crate::api;
use crate::api::compat::pairs;
use crate::api::compat::pairs::Wanted;
use crate::api::http::authentication::refuse_if_anonymous;
use crate::api::http::names::PROXY;
use crate::api::http::origin_guard::Guarded;
use crate::api::http::{Failure, scrape};
use crate::server::connections::{Handler, Peer};
use crate::server::limits::{Claim, Class, Client};
use crate::server::log::AuditLog;
use crate::server::secure::Security;
use crate::server::truncate;

/// Answers the requests to a proxy.
pub(super) fn handler(proxy: Arc<Proxy>) -> Handler {
    // Makes the handler for a read of the keys in the body. `wanted` chooses between their values and their presence.
    let read_handler = |wanted| {
        move |mut remote: RemotePairs, body: Body| async move {
            remote.wanted = wanted;
            pairs::read(&remote, wanted, body).await
        }
    };

    let router = Router::new()
        .route("/set", put(async |remote: RemotePairs, body: Body| pairs::set(&remote, body).await))
        .route(
            "/fetch",
            get(async |remote: RemotePairs| pairs::list(remote).await)
                .post(read_handler(Wanted::Values)),
        )
        .route("/query", post(read_handler(Wanted::Presence)))
        .route("/locate", get(locate))
        .route("/health", get(health))
        .route("/metrics", get(metrics))
        .route("/v1/backup", get(backup))
        .method_not_allowed_fallback(api::wrong_method)
        .fallback(unknown_path);
    api::guarded(router.with_state(Arc::clone(&proxy)), proxy)
}

/// Tells a client which servers store a key.
async fn locate(remote: RemotePairs, uri: Uri) -> Result<Response, Failure> {
    let key = pairs::key_to_locate(&uri)?.to_key();
    let placement = remote.proxy.placement().await;
    let path = uri.path_and_query().map_or("/locate", |path| path.as_str());

    // Without a cluster, the proxy works out the key's *home* server itself. But only the servers know whether the
    // client may learn it. So the home gets the request too, and the proxy passes on only a refusal.
    if let Placement::Separate(_) = &*placement {
        let servers = placement.servers_of(&key);
        for server in &servers {
            let answer = remote.call(&placement, server, Method::GET, path, Bytes::new()).await;
            if let Ok(answer) = answer
                && answer.status.is_client_error()
            {
                return Err(answer.failure(server));
            }
        }

        let servers = servers.iter().map(|server| server.address.clone()).collect();
        return Ok(Json(pairs::KeyOwners { servers }).into_response());
    }

    // A cluster has all keys in one part, so any member can answer.
    let only_part = 0;
    let answer = remote.read_from_part(&placement, only_part, path).await?;
    let servers: Value = serde_json::from_slice(&answer.body).map_err(|_| {
        Failure::new(Code::BadPeer, "a server does not appear to be a kv node; check the addresses")
    })?;
    Ok(Json(servers).into_response())
}

/// Whether the proxy knows where keys are.
async fn health(State(proxy): State<Arc<Proxy>>) -> Result<Response, Failure> {
    match &**proxy.placement.borrow() {
        Placement::Unknown(failure) => Err(failure.clone()),
        Placement::Cluster(_) | Placement::Separate(_) => {
            Ok(Json(json!({ "status": "ok" })).into_response())
        }
    }
}

/// The use of the proxy's limits, for Prometheus.
async fn metrics(State(proxy): State<Arc<Proxy>>, headers: HeaderMap) -> Result<Response, Failure> {
    scrape::answer(&headers, proxy.connections.usage())
}

/// Tells `kv backup` that it must ask the servers instead.
async fn backup() -> Response {
    let message = "this is a proxy, which stores no keys. Back up each of its servers directly with kv backup --addr SERVER DIR, or only one if they form a cluster";
    Failure::new(Code::InvalidRequest, message).into()
}

/// Existing clients expect this status and this list of errors.
async fn unknown_path(uri: Uri) -> Response {
    let message = format!(
        "the proxy has no path {}; nothing was changed. It serves /set, /fetch, /query, /locate, /health and /metrics. Send other requests to a node",
        truncate::input(uri.path())
    );
    let body = json!({ "errors": [{ "error": "invalid_api_key" }], "message": message });
    (StatusCode::NOT_IMPLEMENTED, Json(body)).into_response()
}

impl Guarded for Proxy {
    fn security(&self) -> &Security {
        &self.security
    }

    fn audit_log(&self) -> &AuditLog {
        &self.audit_log
    }

    /// The cluster secret protects the links between nodes, and a proxy has none.
    fn needs_secret(&self) -> bool {
        false
    }

    /// Says whose limits a request counts towards. Only the servers can check tokens, so the proxy tells clients apart
    /// by address, and treats all of them as entitled.
    fn identify(&self, peer: &Peer, request: &mut Request) -> Claim {
        let is_control = matches!(request.uri().path(), "/health" | "/metrics");
        let class = if is_control { Class::Control } else { Class::Data };
        Claim { client: Client::at(peer.address.ip()), class, is_known: true }
    }

    /// Refuses clients that lack a required token, and other proxies, which mark their requests with `KV-Proxy`.
    async fn authorize<Responding: Future<Output = Response> + Send>(
        &self,
        peer: &Peer,
        request: Request,
        next: impl FnOnce(Request) -> Responding + Send,
    ) -> Response {
        if !matches!(request.uri().path(), "/health" | "/metrics")
            && let Some(refusal) = refuse_if_anonymous(self, peer, &request)
        {
            return refusal;
        }

        if !request.headers().contains_key(PROXY) {
            return next(request).await;
        }
        let message = "this is a proxy, not a node; nothing was changed. List only nodes as the other proxy's servers";
        Failure::new(Code::InvalidRequest, message).into()
    }

    fn is_known_host(&self, host: &str) -> bool {
        self.hosts.iter().any(|name| name.eq_ignore_ascii_case(host))
    }
}
