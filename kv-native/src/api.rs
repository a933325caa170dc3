//! The HTTP API: all dialects in one router.
//!
//! A handler translates a request into calls of the service. Its route and its description come from one annotation
//! ([`http::openapi`]), so `/openapi.json` always describes what the router serves.

pub(crate) mod compat;
mod dialect;
mod document;
pub(crate) mod http;
pub(crate) mod v1;

use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State, WebSocketUpgrade};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use kv_core::model::error::Code;

use crate::server::connections;
use crate::server::connections::Peer;
use crate::server::link::LINK;
use compat::dkv;
use dialect::Dialect;
use dkv::is_grpc;
use http::app::App;
use http::error::Failure;
use http::guard::Guarded;
use http::{guard, headers};

/// The router of a node.
pub(crate) fn router(app: App) -> Router {
    // The router clones the state of each layer several times per request, so that must be cheap.
    let shared = Arc::new(app);
    let router = document::router()
        .merge(dkv::grpc_services())
        .route(LINK, get(accept_link))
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
    let (program, peer) = (&*program, &peer);
    let authorize = |request| program.authorize(peer, request, next);
    let serve = |request| headers::serve(request, authorize);
    let busy = |message: &str| Failure::new(Code::Busy, message).into();
    let admit = |mut request: Request| {
        let claim = program.identify(peer, &mut request);
        connections::admit(peer, claim, request, busy, serve)
    };
    let dialect = Dialect::of(&request);
    dialect.translate(guard::check(program, peer, request, admit).await)
}

async fn accept_link(
    app: App,
    ConnectInfo(from): ConnectInfo<Peer>,
    upgrade: WebSocketUpgrade,
) -> Response {
    app.transport.accept(from, upgrade)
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
