//! The shards and the view of the causal API: `/key-value-store-shard/…` and `/key-value-store-view`.
//!
//! The view lists the members that are up, by their addresses. Deleting an address only hides the node, and keeps
//! it out of the next resharding. It stays a member with all its keys, so adding it again loses nothing.

use axum::Json;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use kv_core::model::error::Code;
use kv_core::model::id::NodeId;
use kv_core::model::ring::sharding::ShardingChange;
use serde_json::{Value, json};

use super::store::{WAIT, bad_request};
use crate::api::http::body;
use crate::api::{Api, App, Body, Failure, Operation};
use crate::server::config::{Address, ShardFormat};
use crate::service::Progress;
use crate::service::causal::Shards;

/// The longest address that may be added to the view, in bytes.
const ADDRESS_BYTES_MAX: usize = 256;

/// A request, with the state of the cluster when it arrived.
struct Call {
    app: App,
    /// The last part of the path.
    id: String,
    body: Value,
    shards: Shards,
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
        let body = body::small(&headers, body).await?;
        handler(Call::new(app, &method, &uri, &body).await?).await
    };
    api.on(operation, serve)
}

/// The number of a shard, in the format of this node.
pub(crate) fn id(app: &App, shard: usize) -> Value {
    match app.shard_format {
        ShardFormat::Text => shard.to_string().into(),
        ShardFormat::Json => shard.into(),
    }
}

async fn shard_ids(call: Call) -> Answer {
    let ids = (0..call.shards.count()).map(|shard| id(&call.app, shard));
    Ok(retrieved("Shard IDs", "shard-ids", call.list(ids.collect())))
}

async fn own_shard(call: Call) -> Answer {
    let shard = call.shards.shard_of(call.app.service.status().hello.node);
    let shard = shard
        .ok_or_else(|| Failure::new(Code::MemberNotFound, "Node does not belong to any shard"))?;
    Ok(retrieved("Shard ID of the node", "shard-id", id(&call.app, shard)))
}

async fn members(call: Call) -> Answer {
    let shard = Some(call.shard()?);
    let members = call.addresses(|node| call.shards.shard_of(node) == shard);
    Ok(retrieved("Members of shard ID", "shard-id-members", members))
}

async fn key_count(call: Call) -> Answer {
    let count = call.app.service.causal().count_keys(&call.shards, call.shard()?).await?;
    Ok(retrieved("Key count of shard ID", "shard-id-key-count", count.into()))
}

async fn add_member(call: Call) -> Answer {
    let shard = call.shard()? as u32;
    let Some(node) = call.shards.node_at(&call.address()?) else {
        let problem = "Node does not exist in our view, can't add to shard";
        return Ok(message(StatusCode::BAD_REQUEST, problem));
    };
    let change = ShardingChange::AddReplica { shard, node };
    require_done(call.app.service.causal().change(change, WAIT).await?)?;
    Ok(message(StatusCode::OK, "Node added successfully to the shard"))
}

async fn reshard(call: Call) -> Answer {
    let count = call.body["shard-count"].as_u64().filter(|count| *count > 0);
    let count = count.ok_or_else(|| bad_request("Shard count must be a positive integer"))?;
    let count = u32::try_from(count).unwrap_or(u32::MAX);
    require_done(call.app.service.causal().reshard(count, WAIT).await?)?;
    Ok(message(StatusCode::OK, "Resharding done successfully"))
}

async fn view(call: Call) -> Answer {
    Ok(retrieved("View", "view", call.addresses(|_| true)))
}

async fn add_to_view(call: Call) -> Answer {
    let address = call.address()?;
    if call.shards.is_listed(&address) {
        return Err(Failure::new(Code::AlreadyMember, "Socket address already exists in the view"));
    }
    let change = ShardingChange::View { address, listed: true };
    require_done(call.app.service.causal().change(change, WAIT).await?)?;
    Ok(message(StatusCode::CREATED, "Replica added successfully to the view"))
}

async fn delete_from_view(call: Call) -> Answer {
    let address = call.address()?;
    if !call.shards.is_listed(&address) {
        return Err(Failure::new(
            Code::MemberNotFound,
            "Socket address does not exist in the view",
        ));
    }
    let change = ShardingChange::View { address, listed: false };
    require_done(call.app.service.causal().change(change, WAIT).await?)?;
    Ok(message(StatusCode::OK, "Replica deleted successfully from the view"))
}

impl Call {
    async fn new(app: App, method: &Method, uri: &Uri, body: &[u8]) -> Result<Self, Failure> {
        if !method.is_safe() {
            app.service.check_administrator()?;
        }
        let shards = app.service.causal().shards().await?;
        let id = uri.path().rsplit('/').next().unwrap_or_default().to_owned();
        Ok(Self { app, id, body: serde_json::from_slice(body).unwrap_or_default(), shards })
    }

    fn shard(&self) -> Result<usize, Failure> {
        let shard = self.id.parse().ok().filter(|shard| *shard < self.shards.count());
        shard.ok_or_else(|| Failure::new(Code::UnknownPath, "Shard ID does not exist"))
    }

    fn address(&self) -> Result<String, Failure> {
        let text = self.body["socket-address"].as_str().filter(|it| it.len() <= ADDRESS_BYTES_MAX);
        let address = text.and_then(|text| Address::parse(text).ok()).map(|it| it.to_string());
        address.ok_or_else(|| bad_request("Socket address is missing, or is not HOST:PORT"))
    }

    fn addresses(&self, is_wanted: impl Fn(NodeId) -> bool) -> Value {
        let wanted = self.shards.view.iter().filter(|(node, _)| is_wanted(*node));
        self.list(wanted.map(|(_, address)| address.as_str().into()).collect())
    }

    fn list(&self, items: Vec<Value>) -> Value {
        match self.app.shard_format {
            ShardFormat::Text => {
                items.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(",").into()
            }
            ShardFormat::Json => items.into(),
        }
    }
}

/// This API reports success only when a change is complete.
fn require_done(progress: Progress) -> Result<(), Failure> {
    if progress == Progress::Copying {
        let problem = "the shards have changed, but keys are still being copied. Repeat the request to wait until this is done, and start the nodes that are down";
        return Err(Failure::new(Code::Timeout, problem));
    }
    Ok(())
}

fn retrieved(what: &str, field: &str, value: Value) -> Response {
    Json(json!({ "message": format!("{what} retrieved successfully"), field: value }))
        .into_response()
}

fn message(status: StatusCode, message: &str) -> Response {
    (status, Json(json!({ "message": message }))).into_response()
}
