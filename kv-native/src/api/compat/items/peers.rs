//! `/peers` and `/healthcheck`: the members and their health, for programs written for another store.
//!
//! A peer is named by its URL, but identified by the node that answers there. `0.0.0.0`, `localhost` and
//! `127.0.0.1` with the same port are one node, and so are two host names of one node.

use std::collections::BTreeMap;

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use kv_core::model::error::RequestError;
use kv_core::model::id::NodeId;
use kv_core::model::message::Hello;
use kv_core::model::request::Request;
use kv_core::model::request::admin::AdminRequest;
use serde_json::{Value, json};

use crate::api::http::body;
use crate::api::http::error::{Failure, Style};
use crate::api::{Api, App, Operation};
use crate::server::driver::{Control, NodeStatus};
use crate::server::transport::DialError;

const ALREADY_ADDED: &str = "This peer has already been added";

/// Registers these paths.
pub(crate) fn register(api: Api) -> Api {
    let get = |path, summary, answer: &'static [(u16, &'static str)]| Operation {
        method: Method::GET,
        path,
        summary,
        query: &[],
        headers: &[],
        body: crate::api::Body::None,
        answers: answer,
    };
    api.on(
        get("/healthcheck", "Whether this node answers", &[(200, "{\"message\": \"I'm alive\"}")]),
        || async { Json(json!({ "message": "I'm alive" })) },
    )
    .on(get("/peers", "The other members", &[(200, "{\"peers\": [URL, …]}")]), list)
    .on(
        get(
            "/peers/healthcheck",
            "Whether each of the other members can be reached from this one",
            &[(200, "{URL: \"success\" or \"failure\", …}")],
        ),
        health,
    )
    .on(
        Operation {
            method: Method::POST,
            path: "/peers",
            summary: "Merges this node's cluster with the cluster of another node",
            query: &[],
            headers: &[],
            body: crate::api::Body::Json("{\"peer_url\": \"http://127.0.0.1:7102\"}"),
            answers: &[
                (200, "{\"message\": …}: the two clusters are now one"),
                (400, "The URL is that of this node"),
                (409, "The node is already a member, or the clusters cannot be merged"),
                (422, "The body contains no valid URL"),
                (502, "No node can be reached at the URL; nothing was recorded"),
            ],
        },
        add,
    )
}

async fn list(app: App) -> Result<Json<Value>, Failure> {
    check_view(&app)?;
    let urls: Vec<String> = others(&app.handle.status()).into_keys().collect();
    Ok(Json(json!({ "peers": urls })))
}

fn check_view(app: &App) -> Result<(), Failure> {
    app.handle.check_view().map_err(|error| Failure::of(Style::Detail, &error))
}

async fn health(app: App) -> Result<Json<Value>, Failure> {
    check_view(&app)?;
    let status = app.handle.status();
    // A dormant link stays up when its peer dies, so gossip counts, too.
    let view = app.handle.view().await.map_err(|error| Failure::of(Style::Detail, &error))?;
    let linked = |node: NodeId| {
        let is_up = view.peers.iter().any(|peer| peer.node == node && peer.linked && peer.alive);
        if is_up { "success" } else { "failure" }
    };
    let health: BTreeMap<String, &str> =
        others(&status).into_iter().map(|(url, node)| (url, linked(node))).collect();
    Ok(Json(json!(health)))
}

/// The other members by URL.
fn others(status: &NodeStatus) -> BTreeMap<String, NodeId> {
    let members = status.layout.iter().flat_map(|layout| &layout.members);
    members
        .filter(|(node, _)| **node != status.hello.node)
        .map(|(node, member)| (format!("http://{}", member.address), *node))
        .collect()
}

async fn add(app: App, headers: HeaderMap, body: Body) -> Result<Response, Failure> {
    let body = body::small(Style::Detail, &headers, body).await?;
    let address = address_of(&body)?;
    join(&app, Style::Detail, &address).await?;
    let message = "The peer has been successfully added.";
    Ok(Json(json!({ "message": message })).into_response())
}

/// Merges this node's cluster with that of the node at an address. Returns the hello of that node.
pub(crate) async fn join(app: &App, style: Style, address: &str) -> Result<Hello, Failure> {
    // Checked before dialling, so that nobody else can find out what runs where.
    app.handle.check_administrator().map_err(|error| Failure::of(style, &error))?;
    let known = || Failure::new(style, StatusCode::CONFLICT, ALREADY_ADDED);
    let itself =
        || Failure::new(style, StatusCode::BAD_REQUEST, "You cannot add yourself as a peer");
    if app.own_addresses.iter().any(|own| normalized(own) == normalized(address)) {
        return Err(itself());
    }
    let status = app.handle.status();
    let members = status.layout.iter().flat_map(|layout| layout.members.values());
    if members.into_iter().any(|member| normalized(&member.address) == normalized(address)) {
        return Err(known());
    }
    let peer = match app.transport.dial(address, None).await {
        Ok(peer) => peer,
        Err(DialError::Myself) => return Err(itself()),
        Err(error @ (DialError::Unreachable(_) | DialError::Refused(_))) => {
            let message =
                format!("{error}; nothing was recorded. Start a node there and try again");
            return Err(Failure::new(style, StatusCode::BAD_GATEWAY, message));
        }
    };
    if is_member(&app.handle.status(), peer.node) {
        return Err(known());
    }
    let result =
        app.handle.request(Request::Admin(AdminRequest::AddPeer { peer: peer.node })).await;
    let Err(error) = result else { return Ok(peer) };
    if matches!(error, RequestError::Conflict(_)) && !is_member(&app.handle.status(), peer.node) {
        app.handle.control(Control::Unlink(peer.node));
    }
    Err(Failure::of(style, &error))
}

fn is_member(status: &NodeStatus, node: NodeId) -> bool {
    status.layout.as_ref().is_some_and(|layout| layout.members.contains_key(&node))
}

/// The `HOST:PORT` in the body's `peer_url`.
fn address_of(body: &[u8]) -> Result<String, Failure> {
    let field = "peer_url";
    let body: Value = serde_json::from_slice(body).map_err(|error| {
        let message =
            format!("the body must look like {{\"peer_url\": \"http://HOST:PORT\"}}: {error}");
        Failure::malformed("json_invalid", field, &message)
    })?;
    let Some(url) = body.get(field) else {
        let message = "Field required: send {\"peer_url\": \"http://HOST:PORT\"}";
        return Err(Failure::malformed("missing", field, message));
    };
    url.as_str().and_then(host_and_port).ok_or_else(|| {
        let message = format!("{url} is not a URL of the form http://HOST:PORT");
        Failure::malformed("url_parsing", field, &message)
    })
}

fn host_and_port(url: &str) -> Option<String> {
    let url: Uri = url.trim().parse().ok()?;
    let plain = url.scheme_str() == Some("http") && url.path() == "/" && url.query().is_none();
    let authority = url.authority().filter(|_| plain)?;
    // An authority may also contain a user name, or a port that is not a number.
    let port = match authority.as_str().strip_prefix(authority.host())? {
        "" => 80,
        port => port.strip_prefix(':')?.parse::<u16>().ok().filter(|port| *port > 0)?,
    };
    (!authority.host().is_empty()).then(|| format!("{}:{port}", authority.host()))
}

/// An address in which all names of this machine are the same.
pub(crate) fn normalized(address: &str) -> String {
    let Some((host, port)) = address.rsplit_once(':') else { return address.to_owned() };
    let host = match host.to_ascii_lowercase().as_str() {
        "0.0.0.0" | "localhost" | "127.0.0.1" | "[::]" | "[::1]" => "127.0.0.1".to_owned(),
        other => other.to_owned(),
    };
    format!("{host}:{port}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_url_contains_only_a_host_and_a_port() {
        let address =
            |url: &str| address_of(json!({ "peer_url": url }).to_string().as_bytes()).ok();
        assert_eq!(address("http://127.0.0.1:7102"), Some("127.0.0.1:7102".into()));
        assert_eq!(address("http://node-2:80/"), Some("node-2:80".into()));
        assert_eq!(address("http://node-2"), Some("node-2:80".into()));
        assert_eq!(address("http://[::1]:7102"), Some("[::1]:7102".into()));
        for url in [
            "",
            "nonsense",
            "127.0.0.1:7102",
            "https://a:1",
            "http://",
            "http://a:0",
            "http://a:x",
            "http://a:99999",
            "http://u@a:1",
            "http://a:1/path",
            "http://a:1?q",
        ] {
            assert_eq!(address(url), None, "{url}");
        }
        assert!(address_of(b"{\"peer_url\": 5}").is_err());
        assert!(address_of(b"[]").is_err());
        assert!(address_of(b"{").is_err());
    }

    #[test]
    fn all_names_of_this_machine_are_equivalent() {
        assert_eq!(normalized("localhost:7101"), normalized("0.0.0.0:7101"));
        assert_eq!(normalized("LOCALHOST:7101"), normalized("[::1]:7101"));
        assert_ne!(normalized("localhost:7101"), normalized("localhost:7102"));
    }
}
