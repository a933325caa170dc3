//! The calls that gRPC and REST share, and the translation of errors into gRPC codes.

use kv_core::model::error::RequestError;
use kv_core::model::id::{NodeId, ShardId};
use kv_core::model::request::strong::{Action, Condition, Freshness, WriteOperation};
use kv_core::model::ring::layout::Layout;
use tonic::Status;

use super::proto::{
    Cluster, GetReply, GetRequest, Node, PutReply, PutRequest, StatusReply, StatusRequest,
};
use crate::api::App;
use crate::service::Error;

/// The shard whose replicas are reported as the cluster.
const FIRST: ShardId = ShardId(0);

/// Stores a value. Returns when a majority has it on disk.
pub(super) async fn put(app: &App, request: PutRequest) -> Result<PutReply, Status> {
    let PutRequest { key, value } = request;
    let action = Action::Put { value, ttl: None };
    let operation = WriteOperation { key, condition: Condition::Any, action };
    app.service.strong().write(vec![operation], None, None).await.map_err(failure)?;
    Ok(PutReply { message: "success".into() })
}

/// Reads the value of a key.
pub(super) async fn get(app: &App, request: GetRequest) -> Result<GetReply, Status> {
    let GetRequest { key } = request;
    let read = app.service.strong().get(key.clone(), Freshness::Linearizable, None).await;
    let record =
        read.map_err(failure)?.record.ok_or_else(|| Status::not_found("the key does not exist"))?;
    Ok(GetReply { key, value: record.value })
}

/// Reports the leader and its followers.
pub(super) async fn status(app: &App, _: StatusRequest) -> Result<StatusReply, Status> {
    let view = app.service.view().await.map_err(|error| refusal(&error))?;
    let Some(layout) = &view.layout else {
        return Err(Status::unavailable(format!(
            "this node is not a member of a cluster yet; {}",
            view.waits_for.as_deref().unwrap_or_default()
        )));
    };
    let leader = app.service.strong().leader(&view, FIRST).await;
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

/// The error for a value that is larger than the limit.
pub(super) fn too_large(limit: u64) -> Status {
    failure(Error::ValueTooLarge { limit })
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

fn failure(error: Error) -> Status {
    match &error {
        Error::Request(error) => refusal(error),
        Error::ValueTooLarge { .. } => Status::out_of_range(error.to_string()),
        _ => Status::unknown(error.to_string()),
    }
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
        assert_eq!(failure(Error::UnexpectedReply).code(), Code::Unknown);
        for unchanged in [RequestError::Busy, Unavailable::NotMember.into()] {
            assert!(unchanged.is_retryable());
            assert!(matches!(
                refusal(&unchanged).code(),
                Code::ResourceExhausted | Code::Unavailable
            ));
        }
    }
}
