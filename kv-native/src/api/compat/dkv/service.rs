//! The three calls of the `dkv` API, which its gRPC and REST interfaces share. All use the `strong` keyspace.

use kv_core::model::id::{NodeId, ShardId};
use kv_core::model::request::strong::{Action, Condition, Freshness, WriteOperation};
use kv_core::model::ring::layout::Layout;
use tonic::Status;

use super::error::grpc_status;
use super::proto::{
    Cluster, GetReply, GetRequest, Node, PutReply, PutRequest, StatusReply, StatusRequest,
};
use crate::api::http::App;
use crate::service::{DEFAULT_TIMEOUT, NO_SESSION};

/// The API can report only one leader and its followers, so the replicas of this shard stand for the whole cluster.
const FIRST_SHARD: ShardId = ShardId(0);

/// Stores a value. Returns when a majority has it on disk.
pub(super) async fn put(app: &App, request: PutRequest) -> Result<PutReply, Status> {
    let PutRequest { key, value } = request;
    let action = Action::Put { value, ttl: None };
    let operation = WriteOperation { key, condition: Condition::Any, action };
    app.service
        .strong()
        .write(vec![operation], NO_SESSION, DEFAULT_TIMEOUT)
        .await
        .map_err(grpc_status)?;
    Ok(PutReply { message: "success".into() })
}

/// Reads the value of a key.
pub(super) async fn get(app: &App, request: GetRequest) -> Result<GetReply, Status> {
    let GetRequest { key } = request;
    let read =
        app.service.strong().get(key.clone(), Freshness::Linearizable, DEFAULT_TIMEOUT).await;
    let Some(record) = read.map_err(grpc_status)?.record else {
        return Err(Status::not_found("the key does not exist"));
    };
    Ok(GetReply { key, value: record.value })
}

/// Reports the leader and its followers.
pub(super) async fn status(app: &App, _: StatusRequest) -> Result<StatusReply, Status> {
    let view = app.service.view().await.map_err(grpc_status)?;
    let Some(layout) = &view.layout else {
        return Err(Status::unavailable(format!(
            "this node is not a member of a cluster yet; {}",
            view.waits_for.as_deref().unwrap_or_default()
        )));
    };
    let leader = app.service.strong().leader(&view, FIRST_SHARD).await;
    Ok(StatusReply { node_id: view.name.clone(), cluster: Some(describe_cluster(leader, layout)) })
}

fn describe_cluster(leader: Option<NodeId>, layout: &Layout) -> Cluster {
    let member = |node| {
        let member = layout.members.get(&node)?;
        Some(Node { id: member.name.clone(), addr: member.address.clone() })
    };
    let followers = layout.holders(FIRST_SHARD).filter(|node| Some(*node) != leader);
    Cluster {
        leader: leader.and_then(member),
        followers: followers.filter_map(member).map(|node| (node.id.clone(), node)).collect(),
    }
}
