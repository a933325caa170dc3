//! The first check of every request: whether its sender may use this node at all.
//!
//! The checks come in three steps. The first refuses clients without TLS on machines that the operator has not allowed
//! ([`crate::server::secure`]), and *links*, the connections from other nodes, that lack a required cluster secret.
//!
//! The other two check the origin and the host, because a browser sends requests for any page that is open in it, even
//! to programs on the user's own machine. The browser marks these requests with headers that no page can forge:
//!
//! | sender | recognised by | answer |
//! | --- | --- | --- |
//! | a program | none of these headers | served |
//! | this node's page, the user | `Sec-Fetch-Site: same-origin` or `none`, or `Origin` is `Host` | served |
//! | a hyperlink that the user follows | a navigation to a document, with GET | served |
//! | an application of [`--allow-origin`](super::cross_origin) | `Origin` | served, for keys |
//! | another page | anything else | 403 |
//! | a page whose host name now resolves to this node (DNS rebinding) | no TLS, and an unknown `Host` | 403 |

use axum::extract::Request;
use axum::http::header::{
    ACCEPT_LANGUAGE, HOST, HeaderName, ORIGIN, USER_AGENT, X_CONTENT_TYPE_OPTIONS, X_FRAME_OPTIONS,
};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Method, Version};
use axum::response::Response;
use kv_core::model::error::Code;

use super::grpc::is_grpc;
use super::names::PASSWORD_RESET;
use super::{App, Failure, authentication};
use crate::server::connections::Peer;
use crate::server::limits::Claim;
use crate::server::link::LINK;
use crate::server::log::AuditLog;
use crate::server::secure::{Channel, Reach, Security, is_internal_name, is_local_name};
use crate::server::truncate;

pub(crate) const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
const FETCH_MODE: HeaderName = HeaderName::from_static("sec-fetch-mode");
const FETCH_DEST: HeaderName = HeaderName::from_static("sec-fetch-dest");
const RESOURCE_POLICY: HeaderName = HeaderName::from_static("cross-origin-resource-policy");

/// A program that serves requests (a node, a gateway or a proxy), and what it knows about who may send them.
pub(crate) trait Guarded: Send + Sync + 'static {
    /// What protects the connections.
    fn security(&self) -> &Security;

    /// The log entries about refused clients.
    fn audit_log(&self) -> &AuditLog;

    /// Whether links need the cluster secret.
    fn needs_secret(&self) -> bool;

    /// Whether a host name means this program, or another one to which the client may be sent.
    fn is_known_host(&self, host: &str) -> bool;

    /// The origin of a request, if `--allow-origin` lets the pages of that origin send this request.
    fn allowed_origin(&self, _request: &Request) -> Option<HeaderValue> {
        None
    }

    /// Finds out who has sent a request, and so which limits apply to it.
    fn identify(&self, peer: &Peer, request: &mut Request) -> Claim;

    /// The last check of a request: passes it on if its sender may be served.
    fn authorize<Pending: Future<Output = Response> + Send>(
        &self,
        peer: &Peer,
        request: Request,
        next: impl FnOnce(Request) -> Pending + Send,
    ) -> impl Future<Output = Response> + Send;
}

/// Refuses a request whose sender may not use this program.
pub(crate) fn check(program: &impl Guarded, peer: &Peer, request: &Request) -> Result<(), Failure> {
    let result = check_sender(program, peer, request);
    if let Err(failure) = &result {
        program.audit_log().refused(peer.address.ip(), failure.message());
    }
    result
}

fn check_sender(program: &impl Guarded, peer: &Peer, request: &Request) -> Result<(), Failure> {
    let path = request.uri().path();
    check_channel(program, peer, request)?;

    let is_allowed_origin = program.allowed_origin(request).is_some();
    if !is_allowed_origin {
        check_origin(request.method(), path, request.headers())?;
    }

    // With TLS, the client has checked the name against the certificate.
    let has_tls = matches!(peer.connection.channel(), Channel::Client(_));
    check_host(request, is_allowed_origin, |host| has_tls || program.is_known_host(host))
}

/// Whether a page of another origin has sent a request, be it allowed or not.
pub(crate) fn is_foreign(request: &Request) -> bool {
    check_origin(request.method(), request.uri().path(), request.headers()).is_err()
}

/// Keeps pages of other origins from using an answer.
///
/// The three headers forbid a browser to guess the type of the content, to load the answer into another origin's page
/// as a script or an image, and to show it in a frame.
pub(crate) fn protect(headers: &mut HeaderMap) {
    headers.entry(X_CONTENT_TYPE_OPTIONS).or_insert(HeaderValue::from_static("nosniff"));
    headers.entry(RESOURCE_POLICY).or_insert(HeaderValue::from_static("same-origin"));
    headers.entry(X_FRAME_OPTIONS).or_insert(HeaderValue::from_static("DENY"));
}

impl Guarded for App {
    fn security(&self) -> &Security {
        &self.security
    }

    fn audit_log(&self) -> &AuditLog {
        &self.audit_log
    }

    /// Links need the secret if this node has one, or if the cluster has users, because a link without proof would
    /// bypass their rights.
    fn needs_secret(&self) -> bool {
        self.service.status().requires_tokens() || self.security.key_ring().is_some()
    }

    fn allowed_origin(&self, request: &Request) -> Option<HeaderValue> {
        self.origins.allowing(request)
    }

    fn identify(&self, peer: &Peer, request: &mut Request) -> Claim {
        authentication::identify(self, peer, request)
    }

    fn authorize<Pending: Future<Output = Response> + Send>(
        &self,
        peer: &Peer,
        request: Request,
        next: impl FnOnce(Request) -> Pending + Send,
    ) -> impl Future<Output = Response> {
        authentication::authorize(self, peer, request, next)
    }

    /// The known hosts are the configured names, this node's own addresses, and those of all members.
    fn is_known_host(&self, host: &str) -> bool {
        let is_host = |name: &str| name.trim_end_matches('.').eq_ignore_ascii_case(host);
        let is_at_host =
            |address: &str| address.rsplit_once(':').is_some_and(|(name, _)| is_host(name));
        let status = self.service.status();
        let mut members = status.layout.iter().flat_map(|layout| layout.members.values());

        self.hosts.iter().any(|name| is_host(name))
            || self.service.own_addresses().iter().any(|address| is_at_host(address))
            || members.any(|member| is_at_host(&member.address))
    }
}

/// Refuses a connection that is not protected well enough for its path and for the place that it comes from.
///
/// A `Channel::Link` is protected by the cluster secret, a `Channel::Client` by TLS with this node's certificate, and a
/// `Channel::Plain` not at all. A peer's `reach` says how far away it is: on this machine, in a private network, or
/// anywhere. The path `LINK` is where other nodes connect.
fn check_channel(program: &impl Guarded, peer: &Peer, request: &Request) -> Result<(), Failure> {
    let refused = |message: &str| Err(Failure::new(Code::InsecureConnection, message));
    let channel = peer.connection.channel();
    let path = request.uri().path();
    let security = program.security();
    let may_link = || {
        let forwarded = authentication::forwarded_clients(request.headers());
        security.admits_link(peer.address.ip(), peer.reach)
            && forwarded.into_iter().all(|client| security.admits_link(client, Reach::of(client)))
    };

    match channel {
        Channel::Link(_) if path == LINK || path == PASSWORD_RESET => Ok(()),
        Channel::Link(_) => refused(
            "a connection that is authenticated with the cluster secret can be used only as a link between nodes, or to reset a password",
        ),
        // A link must prove that it comes from a node, and only the secret can do that. With TLS, this node's
        // certificate proves who the server is, but nothing about the client.
        _ if path == LINK && (program.needs_secret() || matches!(channel, Channel::Client(_))) => {
            refused(
                "this node accepts links only from nodes that know its cluster secret; start the other node with the same --secret-file",
            )
        }
        Channel::Plain if path == LINK && may_link() => Ok(()),
        Channel::Plain if path == LINK => refused(
            "without a cluster secret, this node accepts no links from that machine; start all nodes with the same --secret-file (or add that machine to --plain-links-from, if you trust the network)",
        ),
        Channel::Client(_) => Ok(()),
        // These probes take no credentials, and `kv recover` must see who is running.
        Channel::Plain if matches!(path, "/health" | "/livez" | "/ready" | "/readyz") => Ok(()),
        Channel::Plain if security.admits_plain(peer.address.ip(), peer.reach) => Ok(()),
        Channel::Plain if security.has_certificate() => refused(
            "this node serves your machine only with TLS; nothing was changed. Write https:// before its address",
        ),
        Channel::Plain if security.admission.plain_from.reach() == Reach::Loopback => refused(
            "without TLS, this node serves only programs on its own machine; nothing was changed. Start it with --tls-cert and --tls-key and use https://, or with --plain-http-from private (in a container: -e KV_PLAIN_HTTP_FROM=private)",
        ),
        Channel::Plain => refused(
            "without TLS, this node serves only the machines in --plain-http-from; nothing was changed. Start it with --tls-cert and --tls-key and use https://, or add your range of addresses to that option",
        ),
    }
}

/// Refuses requests made by a page of another origin.
fn check_origin(method: &Method, path: &str, headers: &HeaderMap) -> Result<(), Failure> {
    let has =
        |name: &HeaderName, wanted: &str| headers.get(name).is_some_and(|value| value == wanted);
    let is_own_page = match (headers.get(FETCH_SITE), headers.get(ORIGIN)) {
        // No browser has marked the request.
        (None, None) => return Ok(()),
        // `none` means that the user has typed the address, or opened a bookmark.
        (Some(site), _) => site == "same-origin" || site == "none",
        (None, Some(origin)) => headers.get(HOST).is_some_and(|host| is_origin_of(origin, host)),
    };
    let is_navigation =
        method == Method::GET && has(&FETCH_MODE, "navigate") && has(&FETCH_DEST, "document");

    // No page may open a link between nodes, not even this node's own page.
    if path != LINK && (is_own_page || is_navigation) {
        return Ok(());
    }

    let origin = headers.get(ORIGIN).and_then(|origin| origin.to_str().ok()).map(truncate::input);
    let message = format!(
        "this node refuses this request from web pages of {}; nothing was changed. With --allow-origin, a node lets them use keys",
        origin.as_deref().unwrap_or("other origins")
    );
    Err(Failure::new(Code::ForeignOrigin, message))
}

/// Whether an origin, `http://HOST:PORT`, belongs to a host, `HOST:PORT`.
fn is_origin_of(origin: &HeaderValue, host: &HeaderValue) -> bool {
    let Ok(origin) = origin.to_str() else { return false };
    let Ok(host) = host.to_str() else { return false };

    let matches_scheme = |scheme: &str, default_port: &str| {
        let normalized =
            |text: &str| text.strip_suffix(default_port).unwrap_or(text).to_ascii_lowercase();
        origin.strip_prefix(scheme).is_some_and(|origin| normalized(origin) == normalized(host))
    };
    matches_scheme("http://", ":80") || matches_scheme("https://", ":443")
}

/// Refuses a request for a host that is not this node. This stops DNS rebinding.
///
/// In that attack, a page from `evil.example` makes its own name resolve to this node's address. The browser then takes
/// the node for the page's origin, so `check_origin` passes. But the request still says `Host: evil.example`.
///
/// `is_allowed_origin` is whether a page of `--allow-origin` has sent the request.
fn check_host(
    request: &Request,
    is_allowed_origin: bool,
    is_known_host: impl Fn(&str) -> bool,
) -> Result<(), Failure> {
    let header = host_header(request.headers())?;

    // Clients of gRPC often reach a node by the name of a service, so they may use any host. A page cannot pose as such
    // a client, because browsers add `Origin` to every POST.
    let is_grpc_client = request.version() == Version::HTTP_2
        && request.method() == Method::POST
        && is_grpc(request.headers())
        && !request.headers().contains_key(ORIGIN);
    if is_grpc_client {
        return Ok(());
    }

    // Programs in containers use internal host names, such as `kv.internal`. Nobody can register those on the internet,
    // but whoever runs a browser's network can serve a page under one. So a browser may use them only for an allowed
    // origin.
    let may_use_internal_name = is_allowed_origin || !is_from_browser(request.headers());

    // A request can name its host in the header, in its URI, or in both.
    for authority in header.iter().chain(request.uri().authority()) {
        let host = authority.host().trim_end_matches('.');
        let is_internal = may_use_internal_name && is_internal_name(host);
        if !(is_ip_address(host) || is_local_name(host) || is_internal || is_known_host(host)) {
            let host = truncate::input(host);
            return Err(Failure::new(
                Code::UnknownHost,
                format!(
                    "{host} is not a known name of this node; nothing was changed. Use the node's IP address, or start the node with --allow-host {host}"
                ),
            ));
        }
    }
    Ok(())
}

/// The `Host` header, if there is one. Fails if it is repeated or malformed.
fn host_header(headers: &HeaderMap) -> Result<Option<Authority>, Failure> {
    let mut hosts = headers.get_all(HOST).iter();
    let Some(host) = hosts.next() else { return Ok(None) };
    if hosts.next().is_some() {
        let message = "the request has more than one Host header; nothing was changed";
        return Err(Failure::new(Code::InvalidHeader, message));
    }

    Authority::try_from(host.as_bytes()).map(Some).map_err(|_| {
        let message =
            "the Host header of the request is not of the form HOST:PORT; nothing was changed";
        Failure::new(Code::InvalidHeader, message)
    })
}

/// Whether a browser has sent a request. Without TLS, a browser sends no `Origin` with a GET to the page's own host, so
/// other headers must give it away.
fn is_from_browser(headers: &HeaderMap) -> bool {
    let is_browser = |agent: &HeaderValue| agent.as_bytes().starts_with(b"Mozilla/");
    if headers.contains_key(ORIGIN) || headers.get(USER_AGENT).is_some_and(is_browser) {
        return true;
    }

    // Firefox lets a page change its user agent, but not drop `Accept-Language`, so that header gives a browser away.
    // Node.js sends it too, but together with `Sec-Fetch-Mode`. A page cannot imitate Node.js: it cannot set
    // `Sec-Fetch-Mode`, and without TLS the browser does not send it.
    headers.contains_key(ACCEPT_LANGUAGE) && !headers.contains_key("sec-fetch-mode")
}

fn is_ip_address(host: &str) -> bool {
    host.trim_start_matches('[').trim_end_matches(']').parse::<std::net::IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::Body;
    use axum::http::StatusCode;

    /// A request as a program or a browser sends it.
    fn request(method: &str, path: &str, headers: &[(&str, &str)]) -> Request {
        let mut request = Request::builder().method(method).uri(path);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(Body::empty()).unwrap()
    }

    #[test]
    fn only_requests_from_pages_of_other_origins_are_refused() {
        let host = ("host", "127.0.0.1:7101");
        let origin = |origin| [host, ("origin", origin)];
        let site = |site| [host, ("sec-fetch-site", site)];
        let link = |mode, dest| {
            [
                host,
                ("sec-fetch-site", "cross-site"),
                ("sec-fetch-mode", mode),
                ("sec-fetch-dest", dest),
            ]
        };
        for (method, path, headers, passes) in [
            // Programs: curl, kv, gRPC clients, nodes.
            ("PUT", "/items/k", &[host][..], true),
            ("GET", LINK, &[host], true),
            // The page `/docs`, and an address that the user types.
            ("PUT", "/items/k", &site("same-origin"), true),
            ("GET", "/docs", &site("none"), true),
            // Other pages, including those from other ports of this machine.
            ("POST", "/peers", &site("cross-site"), false),
            ("GET", "/items/k", &site("same-site"), false),
            ("GET", "/docs", &link("navigate", "document"), true),
            ("POST", "/peers", &link("navigate", "document"), false),
            ("GET", "/docs", &link("navigate", "iframe"), false),
            ("GET", "/items/k", &link("no-cors", "script"), false),
            // Browsers that send only `Origin`.
            ("POST", "/peers", &origin("http://127.0.0.1:7101"), true),
            ("POST", "/peers", &origin("https://127.0.0.1:7101"), true),
            ("POST", "/peers", &origin("http://127.0.0.1:80"), false),
            ("POST", "/peers", &origin("http://127.0.0.1"), false),
            ("POST", "/peers", &origin("http://evil.example"), false),
            ("POST", "/peers", &origin("null"), false),
            // No page may open links, not even one of this node.
            ("GET", LINK, &origin("http://127.0.0.1:7101"), false),
            ("GET", LINK, &site("same-origin"), false),
        ] {
            let request = request(method, path, headers);
            let result = check_origin(request.method(), path, request.headers());
            assert_eq!(result.is_ok(), passes, "{method} {path} {headers:?}");
        }
    }

    #[test]
    fn only_requests_to_known_host_names_are_served() {
        let is_own = |host: &str| host == "db1";
        for (hosts, status) in [
            (&["127.0.0.1:7101"][..], None),
            (&["[::1]:7101"], None),
            (&["localhost"], None),
            (&["db1:7101"], None),
            (&[], None),
            (&["evil.example:7101"], Some(StatusCode::FORBIDDEN)),
            (&["127.0.0.1.evil.example"], Some(StatusCode::FORBIDDEN)),
            (&["localhost.evil.example"], Some(StatusCode::FORBIDDEN)),
            (&["127.0.0.1", "evil.example"], Some(StatusCode::BAD_REQUEST)),
            (&["a b"], Some(StatusCode::BAD_REQUEST)),
        ] {
            let headers: Vec<_> = hosts.iter().map(|host| ("host", *host)).collect();
            let result = check_host(&request("GET", "/items/k", &headers), false, is_own);
            assert_eq!(result.err().map(|failure| failure.status()), status, "{hosts:?}");
        }
        let absolute = request("GET", "http://evil.example/items/k", &[("host", "127.0.0.1")]);
        assert!(
            check_host(&absolute, false, is_own).is_err(),
            "the host in the URI is checked too, as HTTP/2 sends it there"
        );
    }

    #[test]
    fn a_page_cannot_hide_behind_an_internal_name() {
        let passes = |headers: &[(&str, &str)], is_allowed| {
            check_host(&request("GET", "/items/k", headers), is_allowed, |_| false).is_ok()
        };
        let host = ("host", "evil.internal:7101");
        let browser = ("user-agent", "Mozilla/5.0 (X11; Linux x86_64)");

        assert!(passes(&[host, ("user-agent", "curl/8.5.0")], false));
        assert!(!passes(&[host, browser], false));
        assert!(!passes(&[host, ("user-agent", "curl/8.5.0"), ("accept-language", "")], false));
        assert!(passes(&[host, ("accept-language", "*"), ("sec-fetch-mode", "cors")], false));
        assert!(!passes(&[host, ("origin", "http://evil.internal:7101")], false));
        assert!(passes(&[host, browser, ("origin", "https://shop.example")], true));
    }
}
