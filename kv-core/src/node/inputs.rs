//! What the node finds out about an input before it handles the input:
//!
//! - whether it must refuse a request because of its own state ([`reason_to_refuse`]),
//! - whether it can skip the Raft groups afterwards ([`concerns_groups`]),
//! - how events name the input ([`cause_of`], [`operation_of`]),
//! - whether it holds keys, if the input may take it into another cluster ([`look_for_keys`]).

use core::task::Poll;

use super::metadata::METADATA;
use crate::causal;
use crate::cluster::Cluster;
use crate::io::Input;
use crate::model::error::{RequestError, Unavailable};
use crate::model::event::{Cause, Operation};
use crate::model::message::Message;
use crate::model::message::gossip::GossipMessage;
use crate::model::request::Request;
use crate::model::request::admin::{AdminRequest, Certainty};
use crate::model::request::causal::{Access, CausalRequest};
use crate::model::request::eventual::EventualRequest;
use crate::model::request::strong::StrongRequest;
use crate::model::status::Agreement;
use crate::raft::consistency_checks::Checks;
use crate::storage::disk::Disk;
use crate::storage::{Store, Waits};
use crate::strong::Strong;

/// The error with which the node refuses a request because of its own state, whoever the caller is.
///
/// There are three reasons: the node is no member, its cluster was founded by mistake beside an older one, or its
/// layout is in doubt. The members regularly compare their layouts. If this node's layout differs from that of the
/// majority, it refuses nearly all requests. If the layout is *disputed*, no majority agrees on one. The node then
/// refuses only the requests of operators.
pub(super) fn reason_to_refuse(
    request: &Request,
    cluster: &Cluster,
    replica_checks: &Checks,
) -> Option<RequestError> {
    if !cluster.is_member() {
        return Some(match cluster.layout() {
            None => Unavailable::Joining { waits_for: cluster.waits_for().into() }.into(),
            Some(_) => Unavailable::Removed.into(),
        });
    }
    if let Some(member) = cluster.older_cluster()
        && !matches!(request, Request::Admin(_))
    {
        return Some(Unavailable::SecondCluster { member: member.into() }.into());
    }

    match (replica_checks.agreement(METADATA), request) {
        // An operator must still be able to end a dispute by choosing the replica to trust, and to compact the store.
        (_, Request::Admin(AdminRequest::TrustReplica(_) | AdminRequest::Compact)) => None,
        // An operator must also be able to read the status, which begins with a `CheckUsers` request.
        (_, Request::Admin(AdminRequest::CheckUsers(Certainty::Current)))
        | (Agreement::Disputed, Request::Admin(AdminRequest::CheckUsers(_))) => None,
        (Agreement::Differs | Agreement::Conflicts, _) => Some(Unavailable::LayoutDiffers.into()),
        (Agreement::Disputed, Request::Admin(_)) => {
            Some(Unavailable::Disputed { group: METADATA }.into())
        }
        _ => None,
    }
}

/// Whether the node must let its Raft groups act after this input, even if they have no work of their own. The most
/// frequent inputs, such as gossip heartbeats and requests for one key of `eventual`, do not affect Raft.
pub(super) fn concerns_groups(input: &Input) -> bool {
    match input {
        Input::Message(envelope) if envelope.message.is_about_one_key() => false,
        Input::Message(envelope) => !matches!(
            envelope.message,
            Message::Gossip(
                GossipMessage::Heartbeats { .. } | GossipMessage::TimedHeartbeats { .. }
            ) | Message::Causal(_)
        ),
        Input::Request { request, .. } => !matches!(
            **request,
            Request::Eventual(
                EventualRequest::Get { .. }
                    | EventualRequest::Put { .. }
                    | EventualRequest::Delete { .. }
            ) | Request::Causal { .. }
        ),
        Input::Synced { .. } | Input::Frame(_) => false,
        _ => true,
    }
}

/// The input as the cause of the events that follow from it.
pub(super) fn cause_of(input: &Input) -> Cause {
    match input {
        Input::Message(envelope) => Cause::Message { from: envelope.from, id: envelope.id },
        Input::Request { id, .. } | Input::Cancel { id } => Cause::Request(*id),
        Input::Link { peer, .. } => Cause::Link(peer.node),
        Input::Congested { peer, .. }
        | Input::Crowded { peer, .. }
        | Input::DialRefused { peer }
        | Input::Unreachable { peer } => Cause::Link(*peer),
        Input::Unsent(envelope) => Cause::Link(envelope.to),
        Input::Synced { upto, .. } => Cause::Synced(*upto),
        Input::JobDone { id, .. } => Cause::Job(*id),
        Input::Prefetched { id, .. } => Cause::Prefetch(*id),
        // Each message of a frame becomes the cause when it is handled.
        Input::Frame(_) | Input::Timer | Input::Stopping | Input::ElectionTimeout(_) => {
            Cause::Timer
        }
    }
}

/// The kind of a request, for events.
pub(super) fn operation_of(request: &Request) -> Operation {
    match request {
        Request::Eventual(request) => match request {
            EventualRequest::Get { .. } => Operation::Get,
            EventualRequest::Put { .. } => Operation::Put,
            EventualRequest::Delete { .. } => Operation::Delete,
            EventualRequest::Batch { .. } => Operation::Write,
            EventualRequest::Watch(_) => Operation::Watch,
            EventualRequest::Scan(_) => Operation::Scan,
        },
        Request::Export(_) => Operation::Backup,
        Request::Admin(request) => match request {
            AdminRequest::Set { .. } => Operation::Set,
            AdminRequest::AddPeer { .. } => Operation::AddPeer,
            AdminRequest::RemoveMember { .. } => Operation::RemoveMember,
            AdminRequest::ChangeAuth(_) => Operation::ChangeAuth,
            AdminRequest::CheckUsers(_) => Operation::CheckUsers,
            AdminRequest::Compact => Operation::Compact,
            AdminRequest::FinalizeUpgrade => Operation::Upgrade,
            AdminRequest::FindLostShards
            | AdminRequest::RecoverShards(_)
            | AdminRequest::TrustReplica(_) => Operation::Recover,
        },
        Request::Causal { request, .. } => match request {
            CausalRequest::Key { access: Access::Get, .. } => Operation::Get,
            CausalRequest::Key { access: Access::Put(_), .. } => Operation::Put,
            CausalRequest::Key { access: Access::Delete, .. } => Operation::Delete,
            CausalRequest::Scan(_) | CausalRequest::ScanAfter(..) => Operation::Scan,
            CausalRequest::Pin { .. } => Operation::Backup,
            CausalRequest::Reshard(_) | CausalRequest::Change(_) => Operation::Reshard,
        },
        Request::Strong { request, .. } => match request {
            StrongRequest::Get { .. } => Operation::Get,
            StrongRequest::Write { .. } => Operation::Write,
            StrongRequest::Scan { .. } | StrongRequest::Range { .. } => Operation::Scan,
            StrongRequest::Watch { .. } | StrongRequest::ChangesOf { .. } => Operation::Watch,
            StrongRequest::OpenSession { .. } | StrongRequest::OpenSessionFor { .. } => {
                Operation::OpenSession
            }
            StrongRequest::Pin { .. } => Operation::Backup,
            StrongRequest::Leader { .. } | StrongRequest::MoveLeader { .. } => Operation::Leader,
            StrongRequest::Transact { .. } | StrongRequest::Deletion { .. } => Operation::Transact,
            StrongRequest::Lease { .. } | StrongRequest::Leases { .. } => Operation::Lease,
            StrongRequest::Compact { .. } | StrongRequest::Advance { .. } => Operation::Compact,
        },
    }
}

/// Tells `cluster` whether this node holds keys of `strong` or `causal`, which it would lose by joining another
/// cluster. Keys of `eventual` would move along. Returns `Pending` if the answer needs a read from the disk.
pub(super) fn look_for_keys(
    cluster: &mut Cluster,
    store: &mut Store,
    strong: &Strong,
    waits: &mut Waits,
    disk: &dyn Disk,
) -> Poll<()> {
    let uses_causal = cluster.layout().is_some_and(|layout| !layout.causal.shards.is_empty());
    // `attempt` returns `Pending` instead of waiting for the disk, and notes in `waits` which read is needed.
    let found = store.attempt(waits, disk, |store, disk| {
        strong.has_keys(store, disk).map(|has_strong_keys| {
            has_strong_keys || (uses_causal && causal::stored::has_keys(store, disk))
        })
    });

    // A store that could not be read may contain a key.
    let is_surely_empty = matches!(found, Poll::Ready(Ok(false)));
    cluster.set_holds_keys(!is_surely_empty);
    if found.is_ready() { Poll::Ready(()) } else { Poll::Pending }
}
