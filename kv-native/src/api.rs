//! The HTTP API: one router for kv's own API under `/v1`, and for the APIs of other stores that kv imitates, such as
//! etcd's. Each of these is a *dialect*, with its own form of errors. Every request first passes `check_all`.
//!
//! A handler translates a request into calls of the service. Its route and its description come from one annotation
//! ([`http::openapi`]), so `/openapi.json` always describes what the router serves.

pub(crate) mod compat;
mod dialect;
pub(crate) mod http;
mod openapi_router;
pub(crate) mod v1;

use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::body::Body;
use axum::extract::{ConnectInfo, Request, WebSocketUpgrade};
use axum::http::header::SEC_WEBSOCKET_KEY;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use futures_util::FutureExt;
use kv_core::model::error::Code;
use tower::Service as _;

use crate::server::connections;
use crate::server::connections::{Handler, Peer};
use crate::server::link::LINK;
use compat::dkv;
use dialect::Dialect;
use http::app::App;
use http::error::Failure;
use http::grpc::is_grpc;
use http::origin_guard::Guarded;
use http::{cross_origin, headers, names, origin_guard, own_cluster, server_list};

/// Builds the handler that answers all HTTP requests to a node. `page` has the files of the web page.
pub(crate) fn handler(app: App, page: &http::page_files::PageFiles) -> Handler {
    // The router clones its state several times per request, so that must be cheap.
    let shared = Arc::new(app);
    let router = openapi_router::router(&shared)
        .merge(dkv::grpc_services())
        .merge(compat::etcd::routes())
        .merge(http::console::routes(page))
        .route(LINK, get(accept_link))
        .method_not_allowed_fallback(wrong_method)
        .fallback(unknown_path);
    let serve =
        guarded_for(router.with_state(Arc::clone(&shared)), Arc::clone(&shared), Some(shared));

    Arc::new(move |peer, mut request| {
        // A client sends further requests over its WebSocket. The `Dispatcher` lets the socket's task pass each of them
        // to `serve`, so that they go through the same checks and routes.
        if request.uri().path() == names::SOCKET {
            request.extensions_mut().insert(v1::socket::Dispatcher(Arc::clone(&serve)));
        }
        serve(peer, request)
    })
}

/// Refuses the requests to a node that is still being restored.
pub(crate) fn handler_while_restoring() -> Handler {
    let reason = "this node is restoring a backup, or waits for that backup or for the other listed nodes; its log says which. Nothing was changed";
    Arc::new(move |peer, request| {
        let refusal =
            Dialect::of(&request).translate(Failure::new(Code::CatchingUp, reason).into());
        Box::pin(std::future::ready(connections::refuse(&peer, request.version(), refusal)))
    })
}

/// Puts the checks that every request must pass in front of a router. `program` is the server that supplies the rules,
/// such as a node. The checks are not a layer of the router, which would clone and box them several times per request.
pub(crate) fn guarded(router: Router, program: Arc<impl Guarded>) -> Handler {
    guarded_for(router, program, None)
}

/// Like [`guarded`]. If the program is a `node`, it also refuses the requests for other clusters.
fn guarded_for(router: Router, program: Arc<impl Guarded>, node: Option<Arc<App>>) -> Handler {
    Arc::new(move |peer, mut request| {
        if compat::etcd::opens_request_stream(&request) {
            // On etcd's streams for watches and lease renewals, the client sends without waiting for responses. The
            // backlog gives its many small messages room to wait until the handler reads them.
            request = request.map(|body| peer.connection.with_backlog(body));
        }
        Box::pin(check_all(Arc::clone(&program), node.clone(), router.clone(), peer, request))
    })
}

/// Takes a request through the checks, in this order: its origin, its cluster, the limits of its sender, its standard
/// headers, and its token. If it passes them all, the router answers it.
async fn check_all(
    program: Arc<impl Guarded>,
    node: Option<Arc<App>>,
    mut router: Router,
    peer: Peer,
    mut request: Request,
) -> Response {
    let program = &*program;
    let node = node.as_deref();
    let peer = &peer;
    let is_head = request.method() == Method::HEAD;
    let dialect = &Dialect::of(&request);

    // A node that has no cluster yet may get one while `authorize` waits. Its name is then found, and checked, later.
    let cluster = &OnceLock::new();
    let check_cluster = |request: &Request| {
        let Some(node) = node else { return Ok(()) };
        let name = own_cluster::name_for(&node.service, request);
        own_cluster::check(name.map(|name| cluster.get_or_init(|| name)), request)
    };
    let has_cluster = node.is_some_and(|node| node.service.status().layout.is_some());

    // These closures run only once the request is admitted, and each calls the one defined before it: `serve` checks
    // the standard headers, `authorize` checks the token, and `route` calls the router.
    let route = move |mut request: Request| {
        if !has_cluster && let Err(failure) = check_cluster(&request) {
            return std::future::ready(Response::from(failure)).boxed().left_future();
        }
        request.extensions_mut().insert(ConnectInfo(peer.clone()));

        let mut call = move |request: Request| router.call(request).map(|Ok(response)| response);
        if let Some(node) = node
            && let Some(tag) = request.headers_mut().remove(names::SERVER_LIST)
        {
            return server_list::serve(&node.service, tag, request, call).boxed().left_future();
        }
        call(request).right_future()
    };
    let authorize = |request| program.authorize(peer, request, route);
    let serve =
        |request| headers::serve(request, authorize).map(|response| dialect.translate(response));
    let refuse_as_busy =
        |message: &str| dialect.translate(Failure::new(Code::Busy, message).into());

    // `Some` if the request comes from a web page of another origin that may read the response (CORS).
    let allowed_origin = program.allowed_origin(&request);
    let checked = origin_guard::check(program, peer, &request)
        .and_then(|()| check_handshake(&request, dialect))
        .and_then(|()| if has_cluster { check_cluster(&request) } else { Ok(()) });
    let mut response = if let Err(failure) = checked {
        connections::refuse(peer, request.version(), dialect.translate(failure.into()))
    } else if allowed_origin.is_some()
        && let Some(answer) = cross_origin::preflight(&request)
    {
        // A browser's CORS preflight request carries no token, so it is answered before the token is checked.
        answer
    } else {
        // The claim says whose limits the request counts against.
        let claim = program.identify(peer, &mut request);
        connections::admit(peer, claim, request, refuse_as_busy, serve).await
    };

    origin_guard::protect(response.headers_mut());
    // This header lets a client tell a node from another service at the same address.
    response.headers_mut().insert(names::API, HeaderValue::from_static("1"));
    if let Some(name) = cluster.get() {
        response.headers_mut().insert(names::CLUSTER, name.clone());
    }
    if let Some(origin) = allowed_origin {
        cross_origin::let_origin_read(response.headers_mut(), origin);
    }

    // The router removes the body from its own answers to HEAD, but refusals never reach it.
    if is_head { response.map(|_| Body::empty()) } else { response }
}

/// Refuses a WebSocket handshake at a path that serves no WebSockets. Otherwise, the path of a watch would answer with
/// an endless HTTP stream, and the client would hang.
fn check_handshake(request: &Request, dialect: &Dialect) -> Result<(), Failure> {
    let path = request.uri().path();
    let serves_sockets = path == names::SOCKET || path == LINK;
    // The paths of etcd have a refusal of their own, in `wrong_method`.
    let is_etcd = matches!(dialect, Dialect::Etcd(_));
    if serves_sockets || is_etcd || !request.headers().contains_key(SEC_WEBSOCKET_KEY) {
        return Ok(());
    }

    let message = format!(
        "{path} does not serve WebSockets; nothing was changed. Open one at {} of a node, and send requests for /v1 on it",
        names::SOCKET
    );
    Err(Failure::new(Code::InvalidRequest, message))
}

/// Accepts the WebSocket of a link from another node.
async fn accept_link(
    app: App,
    ConnectInfo(from): ConnectInfo<Peer>,
    headers: HeaderMap,
    upgrade: WebSocketUpgrade,
) -> Response {
    app.transport.accept(from, &headers, upgrade)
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
pub(crate) async fn wrong_method(method: Method, uri: Uri, headers: HeaderMap) -> Response {
    if method == Method::OPTIONS {
        // The answer is the `Allow` header, which the router adds.
        return StatusCode::NO_CONTENT.into_response();
    }

    let path = uri.path();
    let message = if headers.contains_key(SEC_WEBSOCKET_KEY) {
        format!("{path} does not serve WebSockets; use a method that the Allow header lists")
    } else {
        format!("{method} is not allowed on {path}; the Allow header lists the allowed methods")
    };
    Failure::new(Code::MethodNotAllowed, message).into()
}
