//! The shards and the view of the causal API: `/key-value-store-shard/…` and `/key-value-store-view`.
//!
//! The view lists the members that are up, by their addresses. Deleting an address only hides the node, and keeps
//! it out of the next resharding. It stays a member with all its keys, so adding it again loses nothing.

use std::time::Duration;

use axum::Json;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use kv_core::model::id::{Generation, NodeId};
use kv_core::model::request::causal::{CausalRequest, CausalScan, Cursor};
use kv_core::model::request::{Reply, Request};
use kv_core::model::ring::layout::Layout;
use kv_core::model::ring::sharding::ShardingChange;
use serde_json::{Value, json};

use super::store::{WAIT, bad_request, worded};
use crate::api::http::body;
use crate::api::v1::causal::{failure, page};
use crate::api::{Api, App, Body, Failure, Operation, Style};
use crate::server::config::{Address, ShardFormat};
use crate::server::driver::Caller;

/// The pause between two attempts to choose the first shards.
const RETRY: Duration = Duration::from_millis(100);

/// The longest address that may be added to the view, in bytes.
const ADDRESS_BYTES_MAX: usize = 256;

/// A request, with the state of the cluster when it arrived.
struct Call {
    app: App,
    /// The last part of the path.
    id: String,
    body: Value,
    layout: Layout,
    view: Vec<(NodeId, String)>,
}

type Answer = Result<Response, Failure>;

/// Registers these paths.
pub(crate) fn register(mut api: Api) -> Api {
    const ANSWERS: &[(u16, &str)] = &[
        (200, "{\"message\"}, with the requested field; 201 for an address added to the view"),
        (
            400,
            "A field is missing or invalid, or the view lacks the required nodes; nothing was changed",
        ),
        (404, "The shard or address does not exist, or the address to add already exists"),
    ];
    const VIEW: &str = "/key-value-store-view";
    let get = |path, summary| Operation::plain(Method::GET, path, summary, Body::None, ANSWERS);
    let send = |method, path, summary, body| {
        Operation::plain(method, path, summary, Body::Json(body), ANSWERS)
    };
    let address = r#"{"socket-address": "10.10.0.8:8080"}"#;
    api = on(api, get("/key-value-store-shard/shard-ids", "The causal shards"), shard_ids);
    api = on(api, get("/key-value-store-shard/node-shard-id", "This node's shard"), own_shard);
    let path = "/key-value-store-shard/shard-id-members/{id}";
    api = on(api, get(path, "The nodes in the view that belong to a shard"), members);
    let path = "/key-value-store-shard/shard-id-key-count/{id}";
    api = on(api, get(path, "The number of keys in a shard"), key_count);
    let path = "/key-value-store-shard/add-member/{id}";
    api = on(api, send(Method::PUT, path, "Moves a node into a shard", address), add_member);
    let (path, count) = ("/key-value-store-shard/reshard", r#"{"shard-count": 3}"#);
    api = on(api, send(Method::PUT, path, "Divides the view into shards", count), reshard);
    api = on(api, get(VIEW, "The addresses of the nodes that are up"), view);
    api = on(api, send(Method::PUT, VIEW, "Adds an address to the view", address), add_to_view);
    on(api, send(Method::DELETE, VIEW, "Hides a node from the view", address), delete_from_view)
}

fn on<F>(api: Api, operation: Operation, handler: fn(Call) -> F) -> Api
where
    F: Future<Output = Answer> + Send + 'static,
{
    let serve = move |app: App,
                      method: Method,
                      uri: Uri,
                      headers: HeaderMap,
                      body: axum::body::Body| async move {
        let answer = async {
            let body = body::small(Style::Error, &headers, body).await?;
            handler(Call::new(app, &method, &uri, &body).await?).await
        };
        worded(&method, answer.await)
    };
    api.on(operation, serve)
}

/// Proposes the shards that the node was started with, until its cluster has some.
pub(crate) async fn choose_first_shards(app: App) {
    while app.causal.first_shards.is_some() && ensure_shards(&app).await.is_err() {
        tokio::time::sleep(RETRY).await;
    }
}

/// Starts the keyspace, unless it already has shards.
pub(crate) async fn ensure_shards(app: &App) -> Result<(), Failure> {
    let status = app.handle.status();
    let sharding = status.layout.as_ref().map(|layout| &layout.causal);
    let change = match &app.causal.first_shards {
        Some(begin) if sharding.is_none_or(|it| !it.chosen) => begin.clone(),
        None if sharding.is_none_or(|it| it.shards.is_empty()) => {
            ShardingChange::EndGeneration(Generation(0))
        }
        _ => return Ok(()),
    };
    let request = Request::Causal { request: CausalRequest::Change(change), timeout: None };
    app.handle.on_behalf_of(Caller::Node).request(request).await.map(drop).map_err(|_| no_shards())
}

/// The number of a shard, in the format of this node.
pub(crate) fn id(app: &App, shard: usize) -> Value {
    match app.causal.format {
        ShardFormat::Text => shard.to_string().into(),
        ShardFormat::Json => shard.into(),
    }
}

async fn shard_ids(call: Call) -> Answer {
    let ids = (0..call.layout.causal.shards.len()).map(|shard| id(&call.app, shard));
    Ok(retrieved("Shard IDs", "shard-ids", call.list(ids.collect())))
}

async fn own_shard(call: Call) -> Answer {
    let shard = call.layout.causal.shard_of(call.app.handle.status().hello.node);
    let shard = shard.ok_or_else(|| not_found("Node does not belong to any shard"))?;
    Ok(retrieved("Shard ID of the node", "shard-id", id(&call.app, shard)))
}

async fn members(call: Call) -> Answer {
    let shard = Some(call.shard()?);
    let members = call.addresses(|node| call.layout.causal.shard_of(node) == shard);
    Ok(retrieved("Members of shard ID", "shard-id-members", members))
}

async fn key_count(call: Call) -> Answer {
    let span = call.layout.causal.span(call.shard()?);
    let node = call.app.handle.on_behalf_of(Caller::Node);
    let (mut start, mut count) = (Cursor::at(span.start), 0);
    while span.contains(start.partition) {
        let scan = CausalScan { start, limit: u32::MAX, ..CausalScan::default() };
        let page = page(&node, scan, None).await?;
        (start, count) = (page.next, count + page.records.len());
    }
    Ok(retrieved("Key count of shard ID", "shard-id-key-count", count.into()))
}

async fn add_member(call: Call) -> Answer {
    let shard = call.shard()? as u32;
    let Some(node) = call.node_at(&call.address()?) else {
        let problem = "Node does not exist in our view, can't add to shard";
        return Ok(message(StatusCode::BAD_REQUEST, problem));
    };
    call.change(CausalRequest::Change(ShardingChange::AddReplica { shard, node })).await?;
    Ok(message(StatusCode::OK, "Node added successfully to the shard"))
}

async fn reshard(call: Call) -> Answer {
    let count = call.body["shard-count"].as_u64().filter(|count| *count > 0);
    let count = count.ok_or_else(|| bad_request("Shard count must be a positive integer"))?;
    call.change(CausalRequest::Reshard(u32::try_from(count).unwrap_or(u32::MAX))).await?;
    Ok(message(StatusCode::OK, "Resharding done successfully"))
}

async fn view(call: Call) -> Answer {
    Ok(retrieved("View", "view", call.addresses(|_| true)))
}

async fn add_to_view(call: Call) -> Answer {
    let address = call.address()?;
    if call.is_listed(&address) {
        return Err(not_found("Socket address already exists in the view"));
    }
    call.change(CausalRequest::Change(ShardingChange::View { address, listed: true })).await?;
    Ok(message(StatusCode::CREATED, "Replica added successfully to the view"))
}

async fn delete_from_view(call: Call) -> Answer {
    let address = call.address()?;
    if !call.is_listed(&address) {
        return Err(not_found("Socket address does not exist in the view"));
    }
    call.change(CausalRequest::Change(ShardingChange::View { address, listed: false })).await?;
    Ok(message(StatusCode::OK, "Replica deleted successfully from the view"))
}

impl Call {
    async fn new(app: App, method: &Method, uri: &Uri, body: &[u8]) -> Result<Self, Failure> {
        let allowed = if method.is_safe() {
            app.handle.check_view()
        } else {
            app.handle.check_administrator()
        };
        allowed.map_err(failure)?;
        ensure_shards(&app).await?;
        let node = app.handle.view().await.map_err(failure)?;
        let layout = node.layout.ok_or_else(no_shards)?;
        let view = node
            .causal_view
            .iter()
            .filter_map(|id| Some((*id, layout.members.get(id)?.address.clone())));
        let view = view.collect();
        let id = uri.path().rsplit('/').next().unwrap_or_default().to_owned();
        Ok(Self { app, id, body: serde_json::from_slice(body).unwrap_or_default(), layout, view })
    }

    fn shard(&self) -> Result<usize, Failure> {
        let shard = self.id.parse().ok().filter(|shard| *shard < self.layout.causal.shards.len());
        shard.ok_or_else(|| not_found("Shard ID does not exist"))
    }

    fn address(&self) -> Result<String, Failure> {
        let text = self.body["socket-address"].as_str().filter(|it| it.len() <= ADDRESS_BYTES_MAX);
        let address = text.and_then(|text| Address::parse(text).ok()).map(|it| it.to_string());
        address.ok_or_else(|| bad_request("Socket address is missing, or is not HOST:PORT"))
    }

    fn node_at(&self, address: &str) -> Option<NodeId> {
        self.view.iter().find(|(_, other)| other == address).map(|(node, _)| *node)
    }

    /// Whether an address is in the view, or was added for a node that has yet to join.
    fn is_listed(&self, address: &str) -> bool {
        let has_joined = self.layout.members.values().any(|member| member.address == address);
        let was_added = self.layout.causal.view.contains(&(address.to_owned(), true));
        self.node_at(address).is_some() || (was_added && !has_joined)
    }

    fn addresses(&self, is_wanted: impl Fn(NodeId) -> bool) -> Value {
        let wanted = self.view.iter().filter(|(node, _)| is_wanted(*node));
        self.list(wanted.map(|(_, address)| address.as_str().into()).collect())
    }

    fn list(&self, items: Vec<Value>) -> Value {
        match self.app.causal.format {
            ShardFormat::Text => {
                items.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(",").into()
            }
            ShardFormat::Json => items.into(),
        }
    }

    async fn change(&self, request: CausalRequest) -> Result<(), Failure> {
        let request = Request::Causal { request, timeout: Some(WAIT) };
        if self.app.handle.request_logged(request).await.map_err(failure)? == Reply::InProgress {
            let problem = "the shards have changed, but keys are still being copied. Repeat the request to wait until this is done, and start the nodes that are down";
            return Err(Failure::new(Style::Error, StatusCode::GATEWAY_TIMEOUT, problem));
        }
        Ok(())
    }
}

fn retrieved(what: &str, field: &str, value: Value) -> Response {
    Json(json!({ "message": format!("{what} retrieved successfully"), field: value }))
        .into_response()
}

fn message(status: StatusCode, message: &str) -> Response {
    (status, Json(json!({ "message": message }))).into_response()
}

fn not_found(problem: &str) -> Failure {
    Failure::new(Style::Error, StatusCode::NOT_FOUND, problem)
}

fn no_shards() -> Failure {
    let problem = "the cluster has no shards yet; nothing was changed. Start a majority of its nodes, and try again";
    Failure::new(Style::Error, StatusCode::SERVICE_UNAVAILABLE, problem)
}
