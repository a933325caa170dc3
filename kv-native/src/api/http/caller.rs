//! The user behind a request, by its token.
//!
//! Once a cluster has users, a request needs a token: `Authorization: Bearer TOKEN`, or `token` in the
//! metadata of gRPC, as etcd clients send it. This module refuses only requests without a valid token. What
//! a user may do is decided where the node is asked ([`Handle`](crate::server::driver::Handle)). All refusals are
//! logged.

use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::{FromRequestParts, Request};
use axum::http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::middleware::Next;
use axum::response::Response;
use kv_core::model::auth::Auth;
use kv_core::model::error::Code;

use super::app::App;
use super::error::Failure;
use crate::server::auth::{Identity, user_of};
use crate::server::connections::Peer;
use crate::server::driver::Caller;
use crate::server::link::LINK;

/// The paths that everybody may use: health, documentation and how to get a token. Links prove their
/// identity by other means.
const OPEN: [&str; 9] = [
    "/health",
    "/healthcheck",
    "/ready",
    "/docs",
    "/openapi.json",
    "/v1/auth/login",
    "/grpc.health.v1.Health/",
    "/grpc.reflection.",
    LINK,
];

impl FromRequestParts<Arc<Self>> for App {
    type Rejection = Infallible;

    /// Gives handlers the node on behalf of the user who sent the request.
    async fn from_request_parts(parts: &mut Parts, app: &Arc<Self>) -> Result<Self, Infallible> {
        let caller = parts.extensions.get::<Caller>().cloned().unwrap_or_default();
        let app = Self::clone(app);
        Ok(Self { service: app.service.on_behalf_of(caller), ..app })
    }
}

/// Identifies the user. Refuses requests without a valid token once the cluster serves only users.
pub(crate) async fn authenticate(
    app: &App,
    peer: &Peer,
    mut request: Request,
    next: Next,
) -> Response {
    // Only a member knows the users. The body is not read yet, so a waiting request takes only a connection.
    if needs_cluster(request.method(), request.uri().path()) {
        app.service.cluster().when_member().await;
    }
    let status = app.service.status();
    let auth = status.layout.as_ref().map(|layout| &layout.auth);
    let Some(auth) = auth.filter(|auth| !auth.users.is_empty()) else {
        return next.run(request).await;
    };
    let (method, uri) = (request.method().clone(), request.uri().clone());
    let user = match user(auth, request.headers()) {
        Ok(user) => user,
        Err(_) if !auth.enabled || is_open(uri.path()) => return next.run(request).await,
        Err(message) => {
            let from = peer.address.ip();
            app.audit_log.refused(from, &format!("{method} {}: {message}", uri.path()));
            return no_token(message);
        }
    };
    let name = Arc::clone(&user.name);
    request.extensions_mut().insert(Caller::User(user));
    let response = next.run(request).await;
    let is_denied = response.status() == StatusCode::FORBIDDEN
        || response.headers().get("grpc-status").is_some_and(|status| status == "7");
    if is_denied {
        let message = format!("{name} is not allowed to {method} {}", uri.path());
        app.audit_log.refused(peer.address.ip(), &message);
    }
    response
}

/// Whether a request reads keys or changes something. All others concern only this node.
fn needs_cluster(method: &Method, path: &str) -> bool {
    const KEYS: [&str; 9] = [
        "/items",
        "/fetch",
        "/locate",
        "/v0/",
        "/v1/strong/",
        "/v1/eventual/",
        "/v1/causal/",
        "/key-value-store",
        "/dkv.",
    ];
    let changes = method != Method::GET && method != Method::HEAD && !path.starts_with("/grpc.");
    changes || KEYS.iter().any(|start| path.starts_with(start))
}

/// Whether a path needs no token.
pub(super) fn is_open(path: &str) -> bool {
    OPEN.iter().any(|open| match open.ends_with(['/', '.']) {
        true => path.starts_with(open),
        false => path == *open,
    })
}

/// The user whose token the request carries.
fn user(auth: &Auth, headers: &HeaderMap) -> Result<Identity, &'static str> {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let bearer = text(AUTHORIZATION.as_str()).and_then(|value| value.split_once(' '));
    let bearer = bearer.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
    let token = bearer.map(|(_, token)| token.trim()).or_else(|| text("token"));
    let token = token.ok_or(
        "this cluster requires a token; nothing was changed. Get one with kv auth login NAME, and use it with --token-file or in the header Authorization: Bearer TOKEN",
    )?;
    user_of(token, auth)
}

fn no_token(message: &str) -> Response {
    let mut response = Response::from(Failure::new(Code::Unauthenticated, message));
    response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    response
}
