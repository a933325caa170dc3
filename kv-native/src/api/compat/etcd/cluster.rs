//! etcd's services Cluster, Maintenance and Auth: those of their calls that have a counterpart in kv.
//!
//! These calls let tools such as `etcdctl` list the members, show a node's status and alarms, compare the data of nodes
//! by a hash, move the leader, and log in. Each function takes etcd's request, and fills in etcd's response from the
//! node's state. A cluster that serves this API has a single shard, whose Raft group stands for the etcd cluster.

use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use kv_core::model::auth::KeyRange;
use kv_core::model::error::{Conflict, RequestError};
use kv_core::model::id::{NodeId, Revision};
use kv_core::model::message::gossip::Condition;
use kv_core::model::request::strong::{Detail, Freshness, Range};
use kv_core::node::NodeView;
use prost::Message;
use tonic::Status;

use super::client::{Client, SHARD, key_value, requested_revision, revision_number};
use super::error::{self, grpc_status};
use super::proto::alarm_request::AlarmAction;
use super::proto::{
    AlarmMember, AlarmRequest, AlarmResponse, AlarmType, AuthStatusResponse, AuthenticateRequest,
    AuthenticateResponse, Done, Empty, HashKvRequest, HashKvResponse, Member, MemberListResponse,
    MoveLeaderRequest, StatusResponse,
};
use crate::service::strong::Parts;
use crate::service::{DEFAULT_TIMEOUT, Error};

/// The release of etcd whose answers kv was compared with. Clients decide by it what they may use.
const VERSION: &str = "3.5.16";

/// The revision in the header of a response that does not depend on the keys.
const NO_REVISION: Revision = Revision(0);

/// What etcd reports as the compacted revision before the first compaction.
const NEVER_COMPACTED: i64 = -1;

pub(super) async fn version() -> impl IntoResponse {
    (
        [(CONTENT_TYPE, "application/json")],
        format!(r#"{{"etcdserver":"{VERSION}","etcdcluster":"3.5.0"}}"#),
    )
}

/// Lists the members. Each has one address, for clients and for other members.
pub(super) async fn members(client: Client, _: Empty) -> Result<MemberListResponse, Status> {
    let status = client.service.status();
    let layout = status.layout.as_ref().ok_or(error::NO_LEADER)?;
    let scheme = if client.uses_tls { "https" } else { "http" };

    let members = layout.members.iter().map(|(id, member)| {
        // The odd names are generated from etcd's `peerURLs` and `clientURLs`.
        let urls = vec![format!("{scheme}://{}", member.address)];
        Member { id: id.0, name: member.name.clone(), peer_ur_ls: urls.clone(), client_ur_ls: urls }
    });
    Ok(MemberListResponse { header: client.header(NO_REVISION), members: members.collect() })
}

pub(super) async fn status(client: Client, _: Empty) -> Result<StatusResponse, Status> {
    let view = node_view(&client).await?;
    let node = client.service.as_node();
    let group = view.groups.iter().find(|group| group.group == SHARD.group());
    let leader = node.strong().leader(&view, SHARD).await;
    // `read_serializable` asks the leader, but falls back on this node's own state. So a status needs no majority.
    let revision = client
        .read_serializable(|freshness, timeout| node.strong().revision(SHARD, freshness, timeout))
        .await
        .unwrap_or_default();
    let disk_bytes = (view.storage.table_bytes() + view.storage.log_bytes()).cast_signed();

    let mut errors = Vec::new();
    if leader.is_none() {
        errors.push("etcdserver: no leader".into());
    }
    errors.extend(
        members_with_full_disk(&view).map(|id| format!("memberID:{} alarm:NOSPACE ", id.0)),
    );

    Ok(StatusResponse {
        header: client.header(revision),
        version: VERSION.into(),
        db_size: disk_bytes,
        leader: leader.unwrap_or_default().0,
        raft_index: group.map_or(0, |group| group.commit.0),
        raft_term: group.map_or(0, |group| group.term.0),
        raft_applied_index: group.map_or(0, |group| group.applied.0),
        errors,
        db_size_in_use: disk_bytes,
    })
}

/// Lists the members whose disks are full. An alarm lasts as long as a disk is full, so a client cannot change it: an
/// attempt to raise one fails, and an attempt to disarm one does nothing.
pub(super) async fn alarm(client: Client, request: AlarmRequest) -> Result<AlarmResponse, Status> {
    let alarm = |id: NodeId| AlarmMember { member_id: id.0, alarm: AlarmType::Nospace.into() };
    let alarms = match request.action() {
        AlarmAction::Get => members_with_full_disk(&node_view(&client).await?).map(alarm).collect(),
        AlarmAction::Deactivate => Vec::new(),
        AlarmAction::Activate => {
            return Err(Status::unimplemented(
                "kv raises its alarms by itself, while a disk is full",
            ));
        }
    };
    Ok(AlarmResponse { header: client.header(client.revision().await?), alarms })
}

/// Hashes the records of one revision.
pub(super) async fn hash(client: Client, request: HashKvRequest) -> Result<HashKvResponse, Status> {
    client.service.check_administrator().map_err(grpc_status)?;
    let current = client.revision().await?;
    let wanted = requested_revision(request.revision).unwrap_or(current);

    let all = Range { revision: Some(wanted), counts: false, ..Range::of(KeyRange::ALL) };
    let hash_all =
        |freshness, timeout| checksum(&client, Parts::new(SHARD, all.clone(), freshness, timeout));
    let hash = client.read_serializable(hash_all).await.map_err(grpc_status)?;

    let compact_revision = compacted_revision(&client).await?;
    Ok(HashKvResponse { header: client.header(current), hash, compact_revision })
}

/// The oldest revision that a compaction has left, or `NEVER_COMPACTED`.
async fn compacted_revision(client: &Client) -> Result<i64, Status> {
    // After a compaction, a read at revision 0 fails with an error that names the oldest revision.
    let probe = Range {
        revision: Some(Revision(0)),
        detail: Detail::Count,
        ..Range::of(KeyRange::of_key(&[]))
    };
    match client.strong()?.range(SHARD, &probe, Freshness::Stale, DEFAULT_TIMEOUT).await {
        Ok(_) => Ok(NEVER_COMPACTED),
        Err(Error::Request(RequestError::Conflict(Conflict::Compacted { oldest }))) => {
            Ok(revision_number(oldest))
        }
        Err(error) => Err(grpc_status(error)),
    }
}

/// The CRC-32 of all records in a range. Only one part of the range is in memory at a time.
async fn checksum(client: &Client, mut parts: Parts) -> Result<u32, Error> {
    let mut hasher = crc32fast::Hasher::new();
    loop {
        // Dropping `reader` gives back the memory that was reserved for this part.
        let reader = client.with_separate_memory();
        let Some((listing, _)) = parts.next(reader.service.strong()).await? else {
            return Ok(hasher.finalize());
        };
        for record in listing.records {
            hasher.update(&key_value(record).encode_length_delimited_to_vec());
        }
    }
}

/// Frees the space of deleted data now, which the node would otherwise do later by itself. It serves its clients
/// meanwhile.
pub(super) async fn defragment(client: Client, _: Empty) -> Result<Done, Status> {
    client.service.cluster().compact().await.map_err(grpc_status)?;
    Ok(Done::default())
}

pub(super) async fn move_leader(
    client: Client,
    request: MoveLeaderRequest,
) -> Result<Done, Status> {
    client.strong()?.move_leader(SHARD, NodeId(request.target_id)).await.map_err(grpc_status)?;
    Ok(Done::default())
}

pub(super) async fn authenticate(
    client: Client,
    request: AuthenticateRequest,
) -> Result<AuthenticateResponse, Status> {
    // After this refusal, clients of etcd go on without a token. So a user must log in, to have only their own rights.
    if !requires_tokens(&client)? && !client.service.users().exists(&request.name) {
        return Err(error::AUTH_OFF.into());
    }
    let token =
        client.service.users().login(&request.name, request.password).await.map_err(grpc_status)?;
    Ok(AuthenticateResponse { header: client.header(NO_REVISION), token })
}

pub(super) async fn auth_status(client: Client, _: Empty) -> Result<AuthStatusResponse, Status> {
    Ok(AuthStatusResponse {
        header: client.header(NO_REVISION),
        enabled: requires_tokens(&client)?,
    })
}

/// Whether this client needs a token. Even while the cluster requires none, the node may require one from
/// other machines.
fn requires_tokens(client: &Client) -> Result<bool, Status> {
    Ok(client.service.users().are_required().map_err(grpc_status)? || client.needs_token)
}

/// The node's view of itself, read with the node's rights instead of the caller's. Every user may see a few facts from
/// it, because clients of etcd need them to start.
async fn node_view(client: &Client) -> Result<NodeView, Status> {
    client.service.as_node().view().await.map_err(grpc_status)
}

/// The members whose disks are full.
fn members_with_full_disk(view: &NodeView) -> impl Iterator<Item = NodeId> {
    let peers =
        view.peers.iter().filter(|peer| peer.condition == Condition::Full).map(|peer| peer.node);
    view.storage.full.then_some(view.node).into_iter().chain(peers)
}
