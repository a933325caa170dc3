//! The calls that gRPC and REST share, and the translation of errors into gRPC codes.

use kv_core::model::error::RequestError;
use kv_core::model::id::{NodeId, ShardId};
use kv_core::model::request::strong::{
    Action, Condition, Freshness, StrongReply, StrongRequest, WriteOperation,
};
use kv_core::model::request::{Reply, Request};
use kv_core::model::ring::layout::Layout;
use kv_core::model::settings::Setting;
use tonic::Status;

use super::proto::{
    Cluster, GetReply, GetRequest, Node, PutReply, PutRequest, StatusReply, StatusRequest,
};
use crate::api::App;
use crate::api::v1::shards::leader_of;

/// The shard whose replicas are reported as the cluster.
const FIRST: ShardId = ShardId(0);

/// Stores a value. Returns when a majority has it on disk.
pub(super) async fn put(app: &App, request: PutRequest) -> Result<PutReply, Status> {
    let PutRequest { key, value } = request;
    let limit = value_bytes_max(app);
    if value.len() as u64 > limit {
        return Err(too_large(limit));
    }
    let action = Action::Put { value, ttl: None };
    let operation = WriteOperation { key, condition: Condition::Any, action };
    let write = StrongRequest::Write { operations: vec![operation], session: None };
    match ask(app, write).await? {
        StrongReply::Written { .. } => Ok(PutReply { message: "success".into() }),
        other => Err(unexpected(&other)),
    }
}

/// Reads the value of a key.
pub(super) async fn get(app: &App, request: GetRequest) -> Result<GetReply, Status> {
    let GetRequest { key } = request;
    let read = StrongRequest::Get { key: key.clone(), freshness: Freshness::Linearizable };
    match ask(app, read).await? {
        StrongReply::Value { record: Some(record), .. } => {
            Ok(GetReply { key, value: record.value })
        }
        StrongReply::Value { record: None, .. } => Err(Status::not_found("the key does not exist")),
        other => Err(unexpected(&other)),
    }
}

/// Reports the leader and its followers.
pub(super) async fn status(app: &App, _: StatusRequest) -> Result<StatusReply, Status> {
    let view = app.handle.view().await.map_err(|error| refusal(&error))?;
    let Some(layout) = &view.layout else {
        return Err(Status::unavailable(format!(
            "this node is not a member of a cluster yet; {}",
            view.waits_for.as_deref().unwrap_or_default()
        )));
    };
    let leader = leader_of(app, &view, FIRST).await;
    Ok(StatusReply { node_id: view.name.clone(), cluster: Some(cluster(leader, layout)) })
}

fn cluster(leader: Option<NodeId>, layout: &Layout) -> Cluster {
    let member = |node| {
        let member = layout.members.get(&node)?;
        Some(Node { id: member.name.clone(), addr: member.address.clone() })
    };
    let followers = layout.holders(FIRST).filter(|node| Some(*node) != leader);
    Cluster {
        leader: leader.and_then(member),
        followers: followers.filter_map(member).map(|node| (node.id.clone(), node)).collect(),
    }
}

/// The largest value allowed at the moment, in bytes.
pub(super) fn value_bytes_max(app: &App) -> u64 {
    app.handle.status().settings.get(Setting::ValueBytesMax)
}

/// The error for a value that is larger than the limit.
pub(super) fn too_large(limit: u64) -> Status {
    Status::out_of_range(format!(
        "the value is larger than value_bytes_max ({limit} bytes); nothing was changed. Store it in parts or raise the setting"
    ))
}

async fn ask(app: &App, request: StrongRequest) -> Result<StrongReply, Status> {
    let reply = app.handle.request(Request::Strong { request, timeout: None }).await;
    match reply.map_err(|error| refusal(&error))? {
        Reply::Strong(reply) => Ok(reply),
        other => Err(unexpected(&other)),
    }
}

/// Translates an error. The code tells the caller what to do next.
fn refusal(error: &RequestError) -> Status {
    let message = error.to_string();
    match error {
        RequestError::Invalid(_) => Status::invalid_argument(message),
        RequestError::Conflict(_) => Status::aborted(message),
        RequestError::Denied(_) => Status::permission_denied(message),
        RequestError::Unavailable(_) => Status::unavailable(message),
        RequestError::Busy | RequestError::Full => Status::resource_exhausted(message),
        // This is the only code that means that the request may have taken effect.
        RequestError::Unknown(_) => Status::deadline_exceeded(message),
    }
}

fn unexpected(reply: &dyn std::fmt::Debug) -> Status {
    tracing::error!(?reply, "the core's reply does not match the request");
    Status::unknown(
        "internal error: unexpected reply; the request may have taken effect, so read the key before you retry",
    )
}

#[cfg(test)]
mod tests {
    use kv_core::model::error::{Unavailable, Unknown};

    use tonic::Code;

    use super::*;

    #[test]
    fn an_unknown_outcome_is_never_reported_as_unchanged() {
        let unknown = refusal(&Unknown::ShardTimeout.into());
        assert_eq!(unknown.code(), Code::DeadlineExceeded);
        assert!(unknown.message().contains("may still have taken effect"));
        assert_eq!(unexpected(&()).code(), Code::Unknown);
        for unchanged in [RequestError::Busy, Unavailable::NotMember.into()] {
            assert!(unchanged.is_retryable());
            assert!(matches!(
                refusal(&unchanged).code(),
                Code::ResourceExhausted | Code::Unavailable
            ));
        }
    }
}
