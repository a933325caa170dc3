//! `/peers` and `/healthcheck` of the items API: the members and their health.
//!
//! A peer is named by its URL, but identified by the node that answers there. `0.0.0.0`, `localhost` and
//! `127.0.0.1` with the same port are one node, and so are two host names of one node.

use std::collections::BTreeMap;

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderMap, Method, Uri};
use axum::response::{IntoResponse, Response};
use kv_core::model::id::NodeId;
use serde_json::{Value, json};

use super::error::ItemsError;
use crate::api::http::body;
use crate::api::{Api, App, Operation};
use crate::server::driver::NodeStatus;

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

async fn list(app: App) -> Result<Json<Value>, ItemsError> {
    app.service.check_view()?;
    let urls: Vec<String> = others(&app.service.status()).into_keys().collect();
    Ok(Json(json!({ "peers": urls })))
}

async fn health(app: App) -> Result<Json<Value>, ItemsError> {
    app.service.check_view()?;
    let status = app.service.status();
    // A dormant link stays up when its peer dies, so gossip counts, too.
    let view = app.service.view().await?;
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

async fn add(app: App, headers: HeaderMap, body: Body) -> Result<Response, ItemsError> {
    let body = body::small(&headers, body).await?;
    let address = address_of(&body)?;
    app.service.cluster().add_member(&address).await?;
    let message = "The peer has been successfully added.";
    Ok(Json(json!({ "message": message })).into_response())
}

/// The `HOST:PORT` in the body's `peer_url`.
fn address_of(body: &[u8]) -> Result<String, ItemsError> {
    let field = "peer_url";
    let body: Value = serde_json::from_slice(body).map_err(|error| {
        let message =
            format!("the body must look like {{\"peer_url\": \"http://HOST:PORT\"}}: {error}");
        ItemsError::malformed("json_invalid", field, &message)
    })?;
    let Some(url) = body.get(field) else {
        let message = "Field required: send {\"peer_url\": \"http://HOST:PORT\"}";
        return Err(ItemsError::malformed("missing", field, message));
    };
    url.as_str().and_then(host_and_port).ok_or_else(|| {
        let message = format!("{url} is not a URL of the form http://HOST:PORT");
        ItemsError::malformed("url_parsing", field, &message)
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
}
