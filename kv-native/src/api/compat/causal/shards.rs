//! The shards and the view of the causal API: `/key-value-store-shard/…` and `/key-value-store-view`.
//!
//! The view lists the members that are up, by their addresses. Deleting an address only hides the node, and keeps
//! it out of the next resharding. It stays a member with all its keys, so adding it again loses nothing.

use std::sync::Arc;

use axum::Json;
use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use kv_core::model::error::Code;
use kv_core::model::id::NodeId;
use kv_core::model::ring::sharding::ShardingChange;

use super::bodies::{
    ChangeMessage, Identifiers, KeyCount, NodeShard, ShardCount, ShardIds, ShardMembers,
    SocketAddress, View,
};
use super::store::{WAIT_MAX, bad_request};
use crate::api::http::openapi::{Endpoint, endpoints};
use crate::api::http::{App, Failure, body, json};
use crate::server::config::Address;
use crate::service::Progress;
use crate::service::causal::Shards;

/// The longest address that may be added to the view, in bytes.
const ADDRESS_BYTES_MAX: usize = 256;

/// A request, with the state of the cluster when it arrived. Extracting it also checks the caller's rights: only an
/// administrator may send a request that changes something.
struct ShardsCall {
    app: App,
    /// The last part of the path. In the paths that end with `{id}`, this is the id of a shard.
    id: String,
    body: Bytes,
    shards: Shards,
}

type Answer = Result<Response, Failure>;

/// The operations of this module.
pub(super) fn operations() -> Vec<Endpoint> {
    let shards = endpoints![shard_ids, own_shard, members, key_count, add_member, reshard];
    [shards, endpoints![view, add_to_view, delete_from_view]].concat()
}

/// Lists the shards.
#[utoipa::path(
    get, path = "/key-value-store-shard/shard-ids", operation_id = "store_list_shards", tag = "store",
    responses((status = 200, body = ShardIds, description = "Their ids")),
)]
async fn shard_ids(call: ShardsCall) -> Result<Json<ShardIds>, Failure> {
    let ids = (0..call.shards.count()).map(|shard| shard.to_string());
    Ok(Json(ShardIds {
        message: "Shard IDs retrieved successfully",
        shard_ids: Identifiers::new(call.app.shard_format, ids),
    }))
}

/// Reports the shard of this node.
#[utoipa::path(
    get, path = "/key-value-store-shard/node-shard-id", operation_id = "store_get_node_shard", tag = "store",
    responses(
        (status = 200, body = NodeShard, description = "Its id"),
        (status = 404, description = "The node is in no shard"),
    ),
)]
async fn own_shard(call: ShardsCall) -> Result<Json<NodeShard>, Failure> {
    let own_node = call.app.service.status().hello.node;
    let Some(shard) = call.shards.shard_of(own_node) else {
        return Err(Failure::new(Code::MemberNotFound, "Node does not belong to any shard"));
    };
    Ok(Json(NodeShard {
        message: "Shard ID of the node retrieved successfully",
        shard_id: shard.to_string(),
    }))
}

/// Lists the nodes in the view that belong to a shard.
#[utoipa::path(
    get, path = "/key-value-store-shard/shard-id-members/{id}", operation_id = "store_list_shard_members", tag = "store",
    params(("id" = u32, Path, description = "The id of the shard.")),
    responses(
        (status = 200, body = ShardMembers, description = "Their addresses"),
        (status = 404, description = "The shard does not exist"),
    ),
)]
async fn members(call: ShardsCall) -> Result<Json<ShardMembers>, Failure> {
    let shard = call.shard()?;
    let members = call.addresses_where(|node| call.shards.shard_of(node) == Some(shard));
    Ok(Json(ShardMembers {
        message: "Members of shard ID retrieved successfully",
        shard_id_members: members,
    }))
}

/// Counts the keys in a shard.
#[utoipa::path(
    get, path = "/key-value-store-shard/shard-id-key-count/{id}", operation_id = "store_count_keys", tag = "store",
    params(("id" = u32, Path, description = "The id of the shard.")),
    responses(
        (status = 200, body = KeyCount, description = "The number of keys that have a value"),
        (status = 404, description = "The shard does not exist"),
    ),
)]
async fn key_count(call: ShardsCall) -> Result<Json<KeyCount>, Failure> {
    let count = call.app.service.causal().count_keys(&call.shards, call.shard()?).await?;
    Ok(Json(KeyCount {
        message: "Key count of shard ID retrieved successfully",
        shard_id_key_count: count,
    }))
}

/// Moves a node into a shard.
#[utoipa::path(
    put, path = "/key-value-store-shard/add-member/{id}", operation_id = "store_add_shard_member", tag = "store",
    params(("id" = u32, Path, description = "The id of the shard.")),
    request_body(content = SocketAddress, example = json!({"socket-address": "10.10.0.8:8080"})),
    responses(
        (status = 200, body = ChangeMessage, description = "The node is in the shard"),
        (status = 400, description = "The address is invalid, or is not in the view"),
        (status = 404, description = "The shard does not exist"),
    ),
)]
async fn add_member(call: ShardsCall) -> Answer {
    let shard = call.shard()? as u32;
    let Some(node) = call.shards.node_at(&call.address()?) else {
        let problem = "Node does not exist in our view, can't add to shard";
        return Ok(message_response(StatusCode::BAD_REQUEST, problem));
    };

    let change = ShardingChange::AddReplica { shard, node };
    require_done(call.app.service.causal().change(change, WAIT_MAX).await?)?;
    Ok(message_response(StatusCode::OK, "Node added successfully to the shard"))
}

/// Divides the view into shards.
#[utoipa::path(
    put, path = "/key-value-store-shard/reshard", operation_id = "store_reshard", tag = "store",
    request_body(content = ShardCount, example = json!({"shard-count": 3})),
    responses(
        (status = 200, body = ChangeMessage, description = "All keys have moved"),
        (status = 400, description = "The count is invalid, or a shard would have fewer than two nodes"),
    ),
)]
async fn reshard(call: ShardsCall) -> Answer {
    let count = match json::object::<ShardCount>(&call.body) {
        Some(ShardCount { shard_count }) if shard_count > 0 => {
            // No cluster has the nodes for such a count, so `reshard` refuses the capped one too.
            u32::try_from(shard_count).unwrap_or(u32::MAX)
        }
        _ => return Err(bad_request("Shard count must be a positive integer")),
    };

    require_done(call.app.service.causal().reshard(count, WAIT_MAX).await?)?;
    Ok(message_response(StatusCode::OK, "Resharding done successfully"))
}

/// Lists the nodes that are up.
#[utoipa::path(
    get, path = "/key-value-store-view", operation_id = "store_get_view", tag = "store",
    responses((status = 200, body = View, description = "Their addresses")),
)]
async fn view(call: ShardsCall) -> Result<Json<View>, Failure> {
    Ok(Json(View { message: "View retrieved successfully", view: call.addresses_where(|_| true) }))
}

/// Adds an address to the view.
#[utoipa::path(
    put, path = "/key-value-store-view", operation_id = "store_add_to_view", tag = "store",
    request_body(content = SocketAddress, example = json!({"socket-address": "10.10.0.8:8080"})),
    responses(
        (status = 201, body = ChangeMessage, description = "The address was added"),
        (status = 400, description = "The address is missing or invalid"),
        (status = 404, description = "The address is already in the view"),
    ),
)]
async fn add_to_view(call: ShardsCall) -> Answer {
    let address = call.address()?;
    if call.shards.is_listed(&address) {
        return Err(Failure::new(Code::AlreadyMember, "Socket address already exists in the view"));
    }

    let change = ShardingChange::View { address, listed: true };
    require_done(call.app.service.causal().change(change, WAIT_MAX).await?)?;
    Ok(message_response(StatusCode::CREATED, "Replica added successfully to the view"))
}

/// Hides a node from the view.
#[utoipa::path(
    delete, path = "/key-value-store-view", operation_id = "store_delete_from_view", tag = "store",
    request_body(content = SocketAddress, example = json!({"socket-address": "10.10.0.8:8080"})),
    responses(
        (status = 200, body = ChangeMessage, description = "The node is hidden"),
        (status = 400, description = "The address is missing or invalid"),
        (status = 404, description = "The address is not in the view"),
    ),
)]
async fn delete_from_view(call: ShardsCall) -> Answer {
    let address = call.address()?;
    if !call.shards.is_listed(&address) {
        return Err(Failure::new(
            Code::MemberNotFound,
            "Socket address does not exist in the view",
        ));
    }

    let change = ShardingChange::View { address, listed: false };
    require_done(call.app.service.causal().change(change, WAIT_MAX).await?)?;
    Ok(message_response(StatusCode::OK, "Replica deleted successfully from the view"))
}

impl FromRequest<Arc<App>> for ShardsCall {
    type Rejection = Failure;

    async fn from_request(request: Request, app: &Arc<App>) -> Result<Self, Failure> {
        let (mut parts, body) = request.into_parts();
        let Ok(app) = App::from_request_parts(&mut parts, app).await;
        let body = body::small(&parts.headers, body).await?;
        // HTTP calls a method "safe" if it only reads, as GET does.
        if !parts.method.is_safe() {
            app.service.check_administrator()?;
        }

        let shards = app.service.causal().shards().await?;
        let id = parts.uri.path().rsplit('/').next().unwrap_or_default().to_owned();
        Ok(Self { app, id, body, shards })
    }
}

impl ShardsCall {
    /// The shard that the path names.
    fn shard(&self) -> Result<usize, Failure> {
        let shard = self.id.parse().ok().filter(|shard| *shard < self.shards.count());
        shard.ok_or_else(|| Failure::new(Code::UnknownPath, "Shard ID does not exist"))
    }

    /// The address in the body, as `HOST:PORT`.
    fn address(&self) -> Result<String, Failure> {
        if let Some(SocketAddress { socket_address }) = json::object(&self.body)
            && socket_address.len() <= ADDRESS_BYTES_MAX
            && let Ok(address) = Address::parse(&socket_address)
        {
            return Ok(address.to_string());
        }
        Err(bad_request("Socket address is missing, or is not HOST:PORT"))
    }

    /// The addresses of the wanted nodes in the view.
    fn addresses_where(&self, is_wanted: impl Fn(NodeId) -> bool) -> Identifiers {
        let wanted = self.shards.view.iter().filter(|(node, _)| is_wanted(*node));
        let addresses = wanted.map(|(_, address)| address.clone());
        Identifiers::new(self.app.shard_format, addresses)
    }
}

/// Fails with a timeout if keys are still being copied, because this API reports success only for a complete change.
fn require_done(progress: Progress) -> Result<(), Failure> {
    if progress == Progress::Copying {
        let problem = "the shards have changed, but keys are still being copied. Repeat the request to wait until this is done, and start the nodes that are down";
        return Err(Failure::new(Code::Timeout, problem));
    }
    Ok(())
}

fn message_response(status: StatusCode, message: &'static str) -> Response {
    (status, Json(ChangeMessage { message })).into_response()
}
