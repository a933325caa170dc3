//! `/peers` and `/healthcheck` of the items API: the members and their health.
//!
//! A peer is named by its URL, but identified by the node that answers there. `0.0.0.0`, `localhost` and
//! `127.0.0.1` with the same port are one node, and so are two host names of one node.

use std::collections::BTreeMap;

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderMap, Uri};
use kv_core::model::id::NodeId;
use serde_json::Value;

use super::bodies::{Confirmation, NewPeer, PeerHealth, PeerUrls};
use super::error::ItemsError;
use crate::api::http::{App, WriteErrors, body};
use crate::server::driver::PublishedState;

const HTTP_DEFAULT_PORT: u16 = 80;

/// Checks that this node responds.
#[utoipa::path(
    get, path = "/healthcheck", operation_id = "check_alive", tag = "items",
    responses((status = 200, body = Confirmation, description = "It is running")),
)]
pub(super) async fn alive() -> Json<Confirmation> {
    Json(Confirmation { message: "I'm alive" })
}

/// Lists the other members.
#[utoipa::path(
    get, path = "/peers", operation_id = "list_peers", tag = "items",
    responses((status = 200, body = PeerUrls, description = "Their URLs")),
)]
pub(super) async fn list(app: App) -> Result<Json<PeerUrls>, ItemsError> {
    app.service.check_view()?;
    let urls: Vec<String> = other_members(&app.service.status()).into_keys().collect();
    Ok(Json(PeerUrls { peers: urls }))
}

/// Reports which of the other members this node can reach.
#[utoipa::path(
    get, path = "/peers/healthcheck", operation_id = "check_peers", tag = "items",
    responses((status = 200, body = BTreeMap<String, PeerHealth>, description = "The result for each URL")),
)]
pub(super) async fn health(app: App) -> Result<Json<BTreeMap<String, PeerHealth>>, ItemsError> {
    app.service.check_view()?;
    let status = app.service.status();

    // The state of the links is not enough: an idle link may close its connection, and then counts as up even if its
    // peer dies. `is_reached` also requires that gossip considers the peer alive.
    let view = app.service.view().await?;
    let health_of = |node: NodeId| {
        let is_up = view.peers.iter().any(|peer| peer.node == node && peer.is_reached());
        if is_up { PeerHealth::Success } else { PeerHealth::Failure }
    };
    Ok(Json(other_members(&status).into_iter().map(|(url, node)| (url, health_of(node))).collect()))
}

/// The other members by URL.
fn other_members(status: &PublishedState) -> BTreeMap<String, NodeId> {
    let members = status.layout.iter().flat_map(|layout| &layout.members);
    members
        .filter(|(node, _)| **node != status.hello.node)
        .map(|(node, member)| (format!("http://{}", member.address), *node))
        .collect()
}

/// Merges this node's cluster with that of another node.
#[utoipa::path(
    post, path = "/peers", operation_id = "add_peer", tag = "items",
    request_body(content = NewPeer, example = json!({"peer_url": "http://127.0.0.1:7102"})),
    responses(
        WriteErrors,
        (status = 200, body = Confirmation, description = "The two clusters are now one"),
        (status = 400, description = "The URL is that of this node"),
        (status = 409, description = "The node is already a member, or the clusters cannot be merged"),
        (status = 422, description = "The body contains no valid URL"),
        (status = 502, description = "No node can be reached at the URL; nothing was recorded"),
    ),
)]
pub(super) async fn add(
    app: App,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Confirmation>, ItemsError> {
    let body = body::small(&headers, body).await?;
    let address = address_of(&body)?;
    app.service.cluster().add_member(&address).await?;
    let message = "The peer has been successfully added.";
    Ok(Json(Confirmation { message }))
}

/// The `HOST:PORT` in the body's `peer_url`.
fn address_of(body: &[u8]) -> Result<String, ItemsError> {
    let field = "peer_url";
    let body: Value = serde_json::from_slice(body).map_err(|error| {
        let message =
            format!("the body must look like {{\"peer_url\": \"http://HOST:PORT\"}}: {error}");
        ItemsError::malformed("json_invalid", field, &message)
    })?;

    // Serde's derived parser would also accept a list such as `["http://a:1"]`, and take its items as the fields.
    let peer = if body.is_object() { serde_json::from_value(body).ok() } else { None };
    let Some(NewPeer { peer_url: url }) = peer else {
        let message = "Field required: send {\"peer_url\": \"http://HOST:PORT\"}";
        return Err(ItemsError::malformed("missing", field, message));
    };

    url.as_str().and_then(host_and_port).ok_or_else(|| {
        let message = format!("{url} is not a URL of the form http://HOST:PORT");
        ItemsError::malformed("url_parsing", field, &message)
    })
}

/// The `HOST:PORT` of a URL that has the scheme `http`, and nothing after the port.
fn host_and_port(url: &str) -> Option<String> {
    let url: Uri = url.trim().parse().ok()?;
    let authority = url.authority()?;
    let is_plain = url.scheme_str() == Some("http") && url.path() == "/" && url.query().is_none();
    if !is_plain || authority.host().is_empty() {
        return None;
    }

    // An authority may also contain a user name, or a port that is not a number. Both are refused here: with a user
    // name, as in `u@a:1`, the authority does not begin with the host and a port.
    let port = match authority.as_str().strip_prefix(authority.host())? {
        "" => HTTP_DEFAULT_PORT,
        port => port.strip_prefix(':')?.parse::<u16>().ok().filter(|port| *port > 0)?,
    };
    Some(format!("{}:{port}", authority.host()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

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
}
