//! The user behind a request, by its token or its certificate.
//!
//! A client sends its token as `Authorization: Bearer TOKEN`, or as `token` in the metadata of gRPC, as etcd clients do.
//! Without a token, a client certificate names the user. Whoever sends either has only the rights of that user, and is
//! refused if it is invalid. A client with neither is *anonymous*, and may do everything. It gets in only until the
//! cluster requires tokens, and only from the machines that the node's options allow.
//!
//! Each request passes two steps. [`identify`] finds the user, and with that the limits that apply to the request. It
//! cannot wait, and leaves its result in the request's extensions. Once the request is admitted, [`authorize`] refuses
//! it if a required token is missing. What a user may do is decided later, by the core. All refusals are logged.
//!
//! A node checks tokens against its own copy of the users. That copy is *current* if no reachable member has a later
//! one. A request that arrives before then is *early*: `authorize` waits for the users, and identifies the sender
//! again.
//!
//! A node that is no member does not know the users at all. With a cluster secret, its cluster may require tokens that
//! the node cannot check. So the node tells clients on other machines only why it is not ready.

mod forwarded;

pub(crate) use forwarded::{FORWARDING_HEADERS, forwarded_clients};

use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::{FromRequestParts, Request};
use axum::http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::response::Response;
use kv_core::model::auth::Auth;
use kv_core::model::error::{Code, RequestError, Unavailable};

use super::names::{PROXY, REMOTE, SOCKET};
use super::origin_guard::Guarded;
use super::{App, Failure};
use crate::server::auth::{Identity, certified, user_of};
use crate::server::connections::Peer;
use crate::server::driver::Caller;
use crate::server::limits::{Claim, Class, Client, Reservation};
use crate::server::link::LINK;
use crate::server::secure::{ClientCertificate, Reach, Security};
use crate::service::Service;

/// The paths that need no token: health, documentation, the console's files and how to get a token.
///
/// The last three are protected in other ways. A WebSocket opens without a token, but each request on it needs one.
/// Links between nodes and password resets need the cluster secret.
const TOKENLESS_PATHS: [&str; 19] = [
    "/console",
    "/console/",
    "/version",
    "/etcdserverpb.Auth/Authenticate",
    "/v3/auth/authenticate",
    "/v3beta/auth/authenticate",
    "/health",
    "/healthcheck",
    "/livez",
    "/ready",
    "/readyz",
    "/docs",
    "/openapi.json",
    "/v1/auth/login",
    "/grpc.health.v1.Health/",
    "/grpc.reflection.",
    SOCKET,
    LINK,
    super::names::PASSWORD_RESET,
];

/// The paths that tell load balancers whether to use this node.
const PROBE_PATHS: [&str; 6] =
    ["/health", "/healthcheck", "/livez", "/ready", "/readyz", "/grpc.health.v1.Health/Check"];

/// The paths by which operators watch and change the cluster. They must work however busy clients keep it.
const CONTROL_PATHS: [&str; 13] = [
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

/// The calls that may stay open for any time.
const LASTING_PATHS: [&str; 20] = [
    "/v1/eventual/watch",
    "/v1/strong/watch",
    "/etcdserverpb.Watch/Watch",
    "/etcdserverpb.Lease/LeaseKeepAlive",
    "/v3lockpb.Lock/Lock",
    "/v3electionpb.Election/Campaign",
    "/v3electionpb.Election/Observe",
    "/v3/watch",
    "/v3/lease/keepalive",
    "/v3/lock/lock",
    "/v3/election/campaign",
    "/v3/election/observe",
    "/v3beta/watch",
    "/v3beta/lease/keepalive",
    "/v3beta/lock/lock",
    "/v3beta/election/campaign",
    "/v3beta/election/observe",
    "/grpc.health.v1.Health/Watch",
    "/grpc.reflection.v1.",
    "/grpc.reflection.v1alpha.",
];

/// Why a client on another machine is refused although the cluster requires no tokens.
const NOT_ANONYMOUS: &str = "a client on another machine needs a token or a client certificate; nothing was changed. Get a token with kv auth login NAME, after creating that user on a node's machine with kv auth user. To serve clients without one, start the server with --anonymous-from";

/// Stands for a token that is not ASCII. Such a token is invalid, which is not the same as sending none.
const UNREADABLE_TOKEN: &str = "unreadable";

/// The value of `grpc-status` that corresponds to 403.
const GRPC_PERMISSION_DENIED: &str = "7";

impl FromRequestParts<Arc<Self>> for App {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<Self>) -> Result<Self, Infallible> {
        Ok(Self { service: service_for(app, parts), ..Self::clone(app) })
    }
}

/// The service that acts with the rights of a request's sender, and charges its results to that request's memory.
pub(super) fn service_for(app: &App, parts: &Parts) -> Service {
    let service =
        app.service.clone().on_behalf_of(parts.extensions.get().cloned().unwrap_or_default());
    match parts.extensions.get::<Reservation>() {
        Some(reservation) => service.reserving(reservation.clone()),
        None => service,
    }
}

/// Marks a request that lacks a required token, with the reason.
#[derive(Clone)]
struct NoToken(&'static str);

/// Marks a request that arrived while the users of this node were not current, or not known.
#[derive(Clone)]
struct TooEarly;

/// Identifies the user, and notes the result in the request. Returns whose limits the request counts against, and which
/// class of them. A sender without a required token is an *outsider*, whose class cannot crowd out the other clients.
pub(crate) fn identify(app: &App, peer: &Peer, request: &mut Request) -> Claim {
    let path = request.uri().path();
    let mut claim = Claim {
        client: Client::at(peer.address.ip()),
        class: class_of(path),
        // Another node opens a link with the cluster secret, which is not checked here. So it does not count as known.
        is_known: path != LINK,
    };

    let has_unchecked_token =
        app.service.status().layout.is_none() && token(request.headers()).is_some();
    let is_early = has_unchecked_token
        || !app.service.users().are_current()
        || needs_member_to_check(app, peer, request.headers());
    let caller = find_caller(app, peer, request.headers());
    match &caller {
        Ok(Caller::User(user)) => {
            app.service.users().note_use(user);
            claim.client = Client::User(Arc::clone(&user.name));
        }
        Ok(_) => {}
        // The token may be that of a user whom this node does not know yet.
        Err(_) if is_early && token(request.headers()).is_some() => {}
        Err(_) => {
            // Probes need no token, and must keep working while outsiders use up their own limits.
            claim.class =
                if matches_any(&PROBE_PATHS, path) { Class::Control } else { Class::Outsider };
            claim.is_known = false;
        }
    }

    if is_early {
        request.extensions_mut().insert(TooEarly);
    } else {
        note_caller(caller, request);
    }
    claim
}

/// The class of limits for a path, unless the sender is refused.
fn class_of(path: &str) -> Class {
    if matches_any(&PROBE_PATHS, path) || matches_any(&CONTROL_PATHS, path) {
        Class::Control
    } else if matches_any(&LASTING_PATHS, path) {
        Class::Lasting
    } else {
        Class::Data
    }
}

/// Who has sent a request, by the users that this node has now. The error says why the sender is refused.
fn find_caller(app: &App, peer: &Peer, headers: &HeaderMap) -> Result<Caller, &'static str> {
    let status = app.service.status();
    // A node without a layout cannot check anything, and has nothing to show but its own state.
    if let Some(layout) = &status.layout {
        if let Some(user) = proven_user(&layout.auth, peer, headers)? {
            return Ok(Caller::User(user));
        }
        if layout.auth.enabled {
            return Err(
                "this cluster requires a token; nothing was changed. Get one with kv auth login NAME, and use it with --token-file or in the header Authorization: Bearer TOKEN",
            );
        }
    }

    if needs_token(&app.security, peer, headers) {
        return Err(NOT_ANONYMOUS);
    }
    Ok(Caller::Anonymous)
}

/// Whether a client needs a token even while the cluster requires none.
pub(crate) fn needs_token(security: &Security, peer: &Peer, headers: &HeaderMap) -> bool {
    if peer.certificate().is_some_and(ClientCertificate::is_valid) {
        return false;
    }
    if !security.admits_anonymous(peer.address.ip(), peer.reach) {
        return true;
    }
    if !security.admits_anonymous_proxied() && is_proxied_from_remote(headers) {
        return true;
    }
    let forwarded = forwarded_clients(headers);
    !forwarded.into_iter().all(|client| security.admits_anonymous_forwarded(client))
}

/// The refusal for a client of `kv proxy` that needs a token and has sent none. The servers check those that are sent.
pub(crate) fn refuse_if_anonymous(
    program: &impl Guarded,
    peer: &Peer,
    request: &Request,
) -> Option<Response> {
    let headers = request.headers();
    if !needs_token(program.security(), peer, headers) || token(headers).is_some() {
        return None;
    }
    program.audit_log().refused(peer.address.ip(), NOT_ANONYMOUS);
    Some(no_token(NOT_ANONYMOUS))
}

/// Whether a client may need rights that this node cannot check, because only members know the users. That concerns
/// only clients on other machines, and only clusters with a secret, because no other cluster can require tokens.
fn needs_member_to_check(app: &App, peer: &Peer, headers: &HeaderMap) -> bool {
    is_remote(peer, headers)
        && !app.service.status().is_member()
        && app.security.key_ring().is_some()
}

fn is_remote(peer: &Peer, headers: &HeaderMap) -> bool {
    peer.reach > Reach::Loopback || is_proxied_from_remote(headers)
}

/// Whether a proxy says that it asks for a client on another machine.
fn is_proxied_from_remote(headers: &HeaderMap) -> bool {
    headers.get(PROXY).is_some_and(|value| value == REMOTE)
}

/// The refusal of a node that is no member. It says no more than `/ready`.
async fn not_member(app: &App) -> Failure {
    let Ok(Some((_, reason))) = app.service.readiness().obstacle().await else {
        return RequestError::from(Unavailable::NotMember).into();
    };
    let message = format!(
        "{reason}. Nothing was changed. Only a member can check rights, so this node shows its status only on its own machine"
    );
    Failure::new(Code::NotMember, message)
}

/// Stores in the request who has sent it, or else why [`authorize`] must refuse it.
fn note_caller(caller: Result<Caller, &'static str>, request: &mut Request) {
    match caller {
        Ok(Caller::Anonymous) => {}
        Ok(caller) => {
            request.extensions_mut().insert(caller);
        }
        Err(_) if is_tokenless(request.uri().path()) => {}
        Err(message) => {
            request.extensions_mut().insert(NoToken(message));
        }
    }
}

/// Identifies the user of an early request, once that is possible. The body is not read yet, so a waiting request
/// takes only its slot.
async fn identify_later(app: &App, peer: &Peer, request: &mut Request) -> Result<(), Failure> {
    let needs_cluster = needs_cluster(request.method(), request.uri().path());
    if needs_cluster {
        app.service.cluster().when_member().await;
    }

    let path = request.uri().path();
    // A client that removes this very node repeats its request until the answer is that no such member exists. The node
    // is then no longer a member, but must still give that answer.
    let is_removal = request.method() == Method::DELETE && path.starts_with("/v1/members/");
    if needs_member_to_check(app, peer, request.headers()) && !is_tokenless(path) && !is_removal {
        return Err(not_member(app).await);
    }

    // A node without a cluster has no users to wait for, and nothing to show but its own state. A request for more must
    // not go on with an unchecked token, because the node may join at any moment.
    if app.service.status().layout.is_none() {
        if needs_cluster && !is_tokenless(path) && token(request.headers()).is_some() {
            return Err(RequestError::from(Unavailable::NotMember).into());
        }
    } else if needs_cluster || !is_tokenless(path) {
        app.service.users().catch_up().await?;
    }

    note_caller(find_caller(app, peer, request.headers()), request);
    Ok(())
}

/// Refuses a request that lacks a required token or certificate, and passes any other on to `next`. Logs these
/// refusals, and also those of users who lack a right.
pub(crate) async fn authorize<Pending: Future<Output = Response>>(
    app: &App,
    peer: &Peer,
    mut request: Request,
    next: impl FnOnce(Request) -> Pending,
) -> Response {
    if request.extensions().get::<TooEarly>().is_some()
        && let Err(failure) = Box::pin(identify_later(app, peer, &mut request)).await
    {
        return failure.into();
    }

    let from = peer.address.ip();
    if let Some(NoToken(message)) = request.extensions().get() {
        app.audit_log
            .refused(from, &format!("{} {}: {message}", request.method(), request.uri().path()));
        return no_token(message);
    }

    // The node reports whether other machines can reach it, even through a proxy. A proxy asks for the ring all the
    // time, so the node notices such a proxy before its first client arrives.
    if request.uri().path() == "/v1/ring" && is_proxied_from_remote(request.headers()) {
        app.service.note_open_proxy();
    }

    let Some(Caller::User(user)) = request.extensions().get() else {
        return next(request).await;
    };

    // The handler consumes the request, so what the log needs about a denial is copied first.
    let name = Arc::clone(&user.name);
    let method = request.method().clone();
    let uri = request.uri().clone();
    let response = next(request).await;

    if is_denial(&response) {
        app.audit_log.refused(from, &format!("{name} is not allowed to {method} {}", uri.path()));
    }
    response
}

/// Whether a response says, in HTTP or in gRPC, that the user lacks a right.
fn is_denial(response: &Response) -> bool {
    let grpc_status = response.headers().get("grpc-status");
    response.status() == StatusCode::FORBIDDEN
        || grpc_status.is_some_and(|status| status == GRPC_PERMISSION_DENIED)
}

/// Whether a request reads keys or changes something. All others concern only this node.
fn needs_cluster(method: &Method, path: &str) -> bool {
    const KEY_PATH_PREFIXES: [&str; 9] = [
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

    // The health and reflection services of gRPC use POST, but change nothing.
    let may_change = method != Method::GET && method != Method::HEAD && !path.starts_with("/grpc.");
    may_change || KEY_PATH_PREFIXES.iter().any(|prefix| path.starts_with(prefix))
}

/// Whether a path needs no token.
pub(super) fn is_tokenless(path: &str) -> bool {
    path == "/" || matches_any(&TOKENLESS_PATHS, path)
}

/// Whether a path is in a list. An entry that ends in a slash or a dot matches every path that begins with it.
fn matches_any(list: &[&str], path: &str) -> bool {
    list.iter().any(|listed| match listed.as_bytes() {
        [.., b'/' | b'.'] => path.starts_with(listed),
        _ => path == *listed,
    })
}

/// The token of a request. An empty one counts as none.
pub(crate) fn token(headers: &HeaderMap) -> Option<&str> {
    let text = |name: &str| Some(headers.get(name)?.to_str().unwrap_or(UNREADABLE_TOKEN));
    let in_metadata = || text("token").filter(|token| !token.is_empty());
    text(AUTHORIZATION.as_str()).and_then(without_scheme).or_else(in_metadata)
}

/// The token in the value of `Authorization`, unless that is empty or has another scheme.
fn without_scheme(value: &str) -> Option<&str> {
    let token = match value.split_once(' ') {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => token.trim(),
        Some(_) => return None,
        None if value.eq_ignore_ascii_case("bearer") => return None,
        // The JSON clients of etcd send their token without a scheme.
        None => value,
    };
    if token.is_empty() { None } else { Some(token) }
}

/// The user whose token the request carries, or whom the certificate of its connection names. `None` if the sender
/// claims to be nobody.
fn proven_user(
    auth: &Auth,
    peer: &Peer,
    headers: &HeaderMap,
) -> Result<Option<Identity>, &'static str> {
    let has_users = !auth.users.is_empty();
    match (token(headers), peer.certificate()) {
        (Some(token), _) if has_users => user_of(token, auth).map(Some),
        (Some(_), _) => Err(
            "the token is not valid, because this cluster has no users; nothing was changed. Check the address, or send no token",
        ),
        (None, Some(certificate)) if has_users => {
            certified(&certificate.name, certificate.expires, auth).map(Some).ok_or(
                "the client certificate has expired, or no user has its common name; nothing was changed. Renew it, or create that user with kv auth user",
            )
        }
        // Until there are users, a certificate only lets its client in.
        (None, _) => Ok(None),
    }
}

fn no_token(message: &str) -> Response {
    let mut response = Response::from(Failure::new(Code::Unauthenticated, message));
    response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    response
}
