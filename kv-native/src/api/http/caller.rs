//! The user behind a request, by its token or its certificate.
//!
//! Once a cluster has users, a request needs a token: `Authorization: Bearer TOKEN`, or `token` in the
//! metadata of gRPC, as etcd clients send it. Without a token, a client certificate names the user.
//! This module refuses only requests without a valid token. What
//! a user may do is decided where the node is asked ([`Handle`](crate::server::driver::Handle)). All refusals are
//! logged.

use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::{FromRequestParts, Request};
use axum::http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::response::Response;
use futures_util::future::Either;
use kv_core::model::auth::Auth;
use kv_core::model::error::Code;

use super::app::App;
use super::error::Failure;
use crate::server::auth::{Identity, user_of};
use crate::server::connections::Peer;
use crate::server::driver::Caller;
use crate::server::limits::{Claim, Class, Client, Reservation};
use crate::server::link::LINK;
use crate::server::secure::Channel;

/// The paths that everybody may use: health, documentation, the console's files and how to get a token. Links prove their
/// identity by other means.
const OPEN: [&str; 15] = [
    "/console",
    "/console/",
    "/version",
    "/etcdserverpb.Auth/Authenticate",
    "/v3/auth/authenticate",
    "/v3beta/auth/authenticate",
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

/// The paths that tell load balancers whether to use this node.
const PROBES: [&str; 4] = ["/health", "/healthcheck", "/ready", "/grpc.health.v1.Health/Check"];

/// The paths by which operators watch and change the cluster. They must work however busy clients keep it.
const CONTROL: [&str; 13] = [
    "/console",
    "/console/",
    "/v1/cluster",
    "/metrics",
    "/v1/status",
    "/v1/ring",
    "/v1/members",
    "/v1/members/",
    "/v1/settings",
    "/v1/auth",
    "/v1/auth/enabled",
    "/v1/auth/users/",
    "/v1/auth/roles/",
];

impl FromRequestParts<Arc<Self>> for App {
    type Rejection = Infallible;

    /// Gives handlers the node on behalf of the user who sent the request.
    async fn from_request_parts(parts: &mut Parts, app: &Arc<Self>) -> Result<Self, Infallible> {
        let caller = parts.extensions.get::<Caller>().cloned().unwrap_or_default();
        let mut app = Self::clone(app);
        if let Some(reservation) = parts.extensions.get::<Reservation>() {
            app.service = app.service.reserving(reservation.clone());
        }
        Ok(Self { service: app.service.on_behalf_of(caller), ..app })
    }
}

/// Marks a request that lacks a required token, with the reason.
#[derive(Clone)]
struct NoToken(&'static str);

/// Marks a request that arrived before this node knew the users.
#[derive(Clone)]
struct TooEarly;

/// Identifies the user, and notes the result in the request.
pub(crate) fn identify(app: &App, peer: &Peer, request: &mut Request) -> Claim {
    let (status, path) = (app.service.status(), request.uri().path());
    let class =
        if is_in(&PROBES, path) || is_in(&CONTROL, path) { Class::Control } else { Class::Data };
    let claim = Claim { client: Client::at(peer.address.ip()), class, is_known: path != LINK };
    let auth = match &status.layout {
        Some(layout) if layout.auth.users.is_empty() => return claim,
        Some(layout) => &layout.auth,
        None => {
            request.extensions_mut().insert(TooEarly);
            return claim;
        }
    };
    match user(auth, peer, request.headers()) {
        Ok(user) => {
            let client = Client::User(Arc::clone(&user.name));
            request.extensions_mut().insert(Caller::User(user));
            Claim { client, ..claim }
        }
        Err(_) if !auth.enabled => claim,
        Err(message) => {
            let class = if is_in(&PROBES, path) { Class::Control } else { Class::Outsider };
            if !is_open(path) {
                request.extensions_mut().insert(NoToken(message));
            }
            Claim { class, is_known: false, ..claim }
        }
    }
}

/// Refuses requests without a valid token once the cluster serves only users.
pub(crate) async fn authorize<F: Future<Output = Response>>(
    app: &App,
    peer: &Peer,
    mut request: Request,
    next: impl FnOnce(Request) -> F,
) -> Response {
    // Only a member knows the users. The body is not read yet, so a waiting request takes only its slot.
    if request.extensions().get::<TooEarly>().is_some() {
        if needs_cluster(request.method(), request.uri().path()) {
            Box::pin(app.service.cluster().when_member()).await;
        }
        identify(app, peer, &mut request);
    }
    let from = peer.address.ip();
    if let Some(NoToken(message)) = request.extensions().get() {
        app.audit_log
            .refused(from, &format!("{} {}: {message}", request.method(), request.uri().path()));
        return no_token(message);
    }
    let next = |request: Request| match request.headers().contains_key(super::names::TRACE) {
        true => Either::Left(Box::pin(super::trace::serve(app, request, next))),
        false => Either::Right(next(request)),
    };
    let Some(Caller::User(user)) = request.extensions().get() else {
        return next(request).await;
    };
    let (name, method, uri) =
        (Arc::clone(&user.name), request.method().clone(), request.uri().clone());
    let response = next(request).await;
    let is_denied = response.status() == StatusCode::FORBIDDEN
        || response.headers().get("grpc-status").is_some_and(|status| status == "7");
    if is_denied {
        app.audit_log.refused(from, &format!("{name} is not allowed to {method} {}", uri.path()));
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
    path == "/" || is_in(&OPEN, path)
}

/// Whether a list has a path, or its beginning up to a slash or a dot.
fn is_in(list: &[&str], path: &str) -> bool {
    list.iter().any(|listed| match listed.as_bytes() {
        [.., b'/' | b'.'] => path.starts_with(listed),
        _ => path == *listed,
    })
}

/// The token of a request. The JSON clients of etcd send it without a scheme.
pub(crate) fn token(headers: &HeaderMap) -> Option<&str> {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let bearer = text(AUTHORIZATION.as_str()).and_then(|value| match value.split_once(' ') {
        Some((scheme, token)) => scheme.eq_ignore_ascii_case("bearer").then(|| token.trim()),
        None => Some(value),
    });
    bearer.or_else(|| text("token"))
}

/// The user whose token the request carries, or whom the certificate of its connection names.
fn user(auth: &Auth, peer: &Peer, headers: &HeaderMap) -> Result<Identity, &'static str> {
    let token = token(headers);
    if let (None, Channel::Client(Some(certificate))) = (token, peer.connection.channel()) {
        return Identity::certified(&certificate.name, certificate.expires, auth).ok_or(
            "the client certificate has expired, or no user has its common name; nothing was changed. Renew it, or create that user with kv auth user",
        );
    }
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
