//! What the handlers of all etcd calls share.
//!
//! Each handler gets a [`Client`]: the node's service with the rights of the sender, and what the request's headers ask
//! for. The free functions convert keys, leases and revisions between etcd's messages and the core's types.
//!
//! etcd numbers all changes of its store in one sequence of *revisions*. kv has such a sequence for each shard of
//! `strong`, so only a cluster with a single shard can serve this API.

use axum::extract::{ConnectInfo, Request};
use bytes::Bytes;
use kv_core::model::auth::KeyRange;
use kv_core::model::error::RequestError;
use kv_core::model::id::{LeaseId, Revision, ShardId};
use kv_core::model::request::strong::{Freshness, Record};
use kv_core::model::time::Micros;
use tonic::Status;

use super::error::{self, grpc_status};
use super::proto::{KeyValue, ResponseHeader};
use crate::api::http::App;
use crate::api::http::authentication::needs_token;
use crate::server::connections::Peer;
use crate::server::secure::Channel;
use crate::service::strong::Strong;
use crate::service::{DEFAULT_TIMEOUT, Error, Service};

/// The only shard of a cluster that serves this API.
pub(super) const SHARD: ShardId = ShardId(0);

/// The lease id that stands for no lease in etcd's messages.
pub(super) const NO_LEASE: i64 = 0;

/// How long a serializable read waits for the leader.
const LEADER_WAIT: Micros = Micros::from_millis(500);

/// The memory that a client from `with_separate_memory` may use before it draws on the node's budget, in bytes.
const SEPARATE_MEMORY_INCLUDED_BYTES: u64 = 32 << 10;

/// The sender of a call, and the node on its behalf.
#[derive(Clone)]
pub(super) struct Client {
    pub(super) service: Service,
    /// Whether the client would rather fail than wait while the node knows no leader.
    pub(super) needs_leader: bool,
    pub(super) uses_tls: bool,
    /// Whether the client needs a token even while the cluster requires none. The options of the node decide that.
    pub(super) needs_token: bool,
}

impl Client {
    pub(super) fn of(app: App, request: &Request) -> Self {
        let is_set = |name| request.headers().get(name).is_some_and(|value| value == "true");
        let peer = request.extensions().get::<ConnectInfo<Peer>>();
        Self {
            needs_token: peer
                .is_some_and(|peer| needs_token(&app.security, peer, request.headers())),
            service: app.service,
            needs_leader: is_set("hasleader") || is_set("grpc-metadata-hasleader"),
            uses_tls: peer.is_some_and(|peer| *peer.connection.channel() != Channel::Plain),
        }
    }

    /// The same client, for one of the many reads or writes of a long call. The memory for the results is reserved
    /// separately, and returns to the node's budget when the returned client is dropped.
    pub(super) fn with_separate_memory(&self) -> Self {
        Self {
            service: self.service.with_own_reservation_including(SEPARATE_MEMORY_INCLUDED_BYTES),
            ..*self
        }
    }

    /// The calls of the keyspace `strong`. Fails unless the cluster has exactly one shard, and a leader if the client
    /// demands one.
    pub(super) fn strong(&self) -> Result<Strong<'_>, Status> {
        let status = self.service.status();
        let shards = status.layout.as_ref().map_or(0, |layout| layout.shards.len());
        if shards > 1 {
            return Err(Status::failed_precondition(format!(
                "this cluster has {shards} shards, but the revisions of etcd need a single one; found a cluster with --shards 1, or use /v1/strong"
            )));
        }
        if shards == 0 || (self.needs_leader && self.lacks_leader()) {
            return Err(error::NO_LEADER.into());
        }
        Ok(self.service.strong())
    }

    /// The current revision, or the latest one that this node knows if no leader answers.
    pub(super) async fn revision(&self) -> Result<Revision, Status> {
        let reader = self.with_separate_memory();
        let strong = reader.strong()?;
        self.read_serializable(|freshness, timeout| strong.revision(SHARD, freshness, timeout))
            .await
            .map_err(grpc_status)
    }

    /// Makes a read that etcd calls *serializable*: one that may be stale, and works without a leader.
    ///
    /// A member of etcd has applied every write that it has answered, so a client sees its own writes even in such a
    /// read. A node of kv may answer a write before it has applied it. So this tries a linearizable read first, and
    /// falls back to a stale one only if that does not succeed within `LEADER_WAIT`.
    pub(super) async fn read_serializable<T, Pending: Future<Output = Result<T, Error>>>(
        &self,
        read: impl Fn(Freshness, Option<Micros>) -> Pending,
    ) -> Result<T, Error> {
        if !self.lacks_leader() {
            match read(Freshness::Linearizable, Some(LEADER_WAIT)).await {
                Err(Error::Request(RequestError::Unavailable(_) | RequestError::Unknown(_))) => {}
                result => return result,
            }
        }
        read(Freshness::Stale, DEFAULT_TIMEOUT).await
    }

    /// The header of a response, as its field takes it.
    #[expect(clippy::unnecessary_wraps, reason = "every message has it as an option")]
    pub(super) fn header(&self, revision: Revision) -> Option<ResponseHeader> {
        let status = self.service.status();
        Some(ResponseHeader {
            cluster_id: status.layout.as_ref().map_or(0, |layout| layout.cluster.0),
            member_id: status.hello.node.0,
            revision: revision_number(revision),
            raft_term: status.first_shard.map_or(0, |shard| shard.term.0),
        })
    }

    fn lacks_leader(&self) -> bool {
        self.service.status().first_shard.is_some_and(|shard| shard.leader.is_none())
    }
}

/// The keys that a key and a `range_end` stand for. In etcd, an empty end means only this key, and a single zero byte
/// means all keys from this one on.
pub(super) fn key_range(from: Bytes, end: Bytes) -> KeyRange {
    match &*end {
        [] => KeyRange::of_key(&from),
        [0] => KeyRange { from, to: None },
        _ => KeyRange { from, to: Some(end) },
    }
}

/// A revision in a request. Zero and negative numbers name none.
pub(super) fn requested_revision(number: i64) -> Option<Revision> {
    (number > 0).then(|| Revision(number.cast_unsigned()))
}

/// A revision as etcd's messages have it.
pub(super) fn revision_number(revision: Revision) -> i64 {
    revision.0.cast_signed()
}

pub(super) fn lease_id_of(id: i64) -> LeaseId {
    LeaseId(id.cast_unsigned())
}

/// A key and its record, as a listing of the core has them, in etcd's form.
pub(super) fn key_value(entry: (Bytes, Record)) -> KeyValue {
    let (key, record) = entry;
    KeyValue {
        key,
        create_revision: revision_number(record.created),
        mod_revision: revision_number(record.revision),
        version: record.version.cast_signed(),
        value: record.value,
        lease: record.lease.map_or(NO_LEASE, |id| id.0.cast_signed()),
    }
}
