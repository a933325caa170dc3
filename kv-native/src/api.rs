//! The HTTP API: all its parts in one router.
//!
//! Each part is a file that translates HTTP requests into those of `kv-core`. It registers every handler
//! together with its [`Operation`], so `/openapi.json` always describes what the router serves.

pub(crate) mod compat;
mod dialect;
pub(crate) mod http;
pub(crate) mod v1;

use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::handler::Handler;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, any, get, on};
use kv_core::model::error::Code;

use crate::server::config::ShardFormat;
use crate::server::connections::{Connections, Peer};
use crate::server::log::AuditLog;
use crate::server::secure::Security;
use crate::server::transport::Transport;
use crate::server::{connections, transport};
use crate::service::Service;
use compat::items::{self, peers};
use compat::{dkv, pairs};
use dialect::Dialect;
use dkv::is_grpc;
pub(crate) use guard::Guarded;
pub(crate) use http::error::Failure;
use http::{guard, headers};
use v1::{
    auth, causal, docs, eventual, members, metrics, plan, ready, settings, shards, status, strong,
};

/// The path at which other nodes open links.
pub(crate) const LINK: &str = "/ws/peer";

/// The state that handlers work with.
#[derive(Clone)]
pub(crate) struct App {
    /// The node. Its requests have no user until the user of an HTTP request is known.
    pub(crate) service: Service,
    /// The node's links.
    pub(crate) transport: Transport,
    /// The connections that others have opened to the node.
    pub(crate) connections: Arc<Connections>,
    /// What protects the node's connections.
    pub(crate) security: Arc<Security>,
    /// Log entries about refused clients.
    pub(crate) audit_log: Arc<AuditLog>,
    /// Other host names by which browsers reach the node.
    pub(crate) hosts: Arc<Vec<String>>,
    /// How the causal API writes lists.
    pub(crate) shard_format: ShardFormat,
}

/// The router of a node.
pub(crate) fn router(app: App) -> Router {
    let api = all_parts();
    let document = Arc::new(docs::document(&api.operations));
    // The router clones the state of each layer several times per request, so that must be cheap.
    let shared = Arc::new(app);
    let router = api
        .router
        .merge(dkv::grpc_services())
        .route("/openapi.json", get(move || docs::openapi(Arc::clone(&document))))
        .route(LINK, get(transport::accept))
        .route("/v1/{keyspace}/keys/", any(eventual::empty_key))
        .method_not_allowed_fallback(wrong_method)
        .fallback(unknown_path);
    guarded(router, Arc::clone(&shared)).with_state(shared)
}

/// Adds the checks that every request must pass, whatever it asks for.
pub(crate) fn guarded<S, G>(router: Router<S>, program: Arc<G>) -> Router<S>
where
    S: Clone + Send + Sync + 'static,
    G: Guarded,
{
    // A single layer, because the router clones and boxes each layer several times per request.
    router.layer(from_fn_with_state(program, check_all::<G>))
}

async fn check_all<G: Guarded>(
    State(program): State<Arc<G>>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    request: Request,
    next: Next,
) -> Response {
    let identify = |request| program.identify(&peer, request, next);
    let serve = |request| headers::serve(request, identify);
    let admit = |request| connections::admit(&peer, request, serve);
    let dialect = Dialect::of(&request);
    dialect.translate(guard::check(&*program, &peer, request, admit).await)
}

/// The parts of the API that `/openapi.json` describes.
fn all_parts() -> Api {
    [
        items::register,
        pairs::register,
        peers::register,
        items::config::register,
        compat::causal::register,
        settings::register,
        eventual::register,
        strong::register,
        causal::register,
        status::register,
        ready::register,
        shards::register,
        members::register,
        plan::register,
        auth::register,
        metrics::register,
        dkv::register,
        docs::register,
    ]
    .into_iter()
    .fold(Api::default(), |all, add| add(all))
}

/// A part of the API: a router, and the description of its handlers.
#[derive(Default)]
pub(crate) struct Api {
    router: Router<Arc<App>>,
    operations: Vec<Operation>,
}

/// One method of one path, as described in `/openapi.json`.
pub(crate) struct Operation {
    /// The HTTP method, for example `GET`.
    method: Method,
    /// The path, with parameters in braces.
    path: &'static str,
    /// What the operation does, in one sentence.
    summary: &'static str,
    /// The query parameters: name and meaning.
    query: &'static [(&'static str, &'static str)],
    /// The request headers: name and meaning.
    headers: &'static [(&'static str, &'static str)],
    /// The kind of body that a request has.
    body: Body,
    /// The status codes and their meaning.
    answers: &'static [(u16, &'static str)],
}

impl Operation {
    /// An operation without query parameters and headers.
    pub(crate) const fn plain(
        method: Method,
        path: &'static str,
        summary: &'static str,
        body: Body,
        answers: &'static [(u16, &'static str)],
    ) -> Self {
        Self { method, path, summary, query: &[], headers: &[], body, answers }
    }
}

/// The body of a request.
#[derive(Clone, Copy)]
pub(crate) enum Body {
    /// No body.
    None,
    /// Any bytes.
    Bytes,
    /// JSON, as in this example.
    Json(&'static str),
    /// Settings by name, in JSON.
    Settings,
}

impl Api {
    /// Adds a handler with its description.
    fn on<H, T>(mut self, operation: Operation, handler: H) -> Self
    where
        H: Handler<T, Arc<App>>,
        T: 'static,
    {
        let filter = MethodFilter::try_from(operation.method.clone());
        self.router =
            self.router.route(operation.path, on(filter.unwrap_or(MethodFilter::GET), handler));
        self.operations.push(operation);
        self
    }
}

async fn unknown_path(method: Method, uri: Uri, headers: HeaderMap) -> Response {
    if method == Method::OPTIONS && uri.path() == "*" {
        // `OPTIONS *` asks about the node as a whole.
        return StatusCode::NO_CONTENT.into_response();
    }
    if is_grpc(&headers) {
        return dkv::unknown_method(&uri);
    }
    let message = format!("unknown path {}; GET /docs lists all paths", uri.path());
    Failure::new(Code::UnknownPath, message).into()
}

/// Refuses a method that a path does not have.
pub(crate) async fn wrong_method(method: Method, uri: Uri) -> Response {
    if method == Method::OPTIONS {
        // The answer is the `Allow` header, which the router adds.
        return StatusCode::NO_CONTENT.into_response();
    }
    let message = format!(
        "{method} is not allowed on {}; the Allow header lists the allowed methods",
        uri.path()
    );
    Failure::new(Code::MethodNotAllowed, message).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_router_supports_the_method_of_every_operation() {
        for operation in all_parts().operations {
            assert!(MethodFilter::try_from(operation.method).is_ok(), "{}", operation.path);
        }
    }
}
