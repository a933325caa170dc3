//! The `strong` keyspace: linearizable reads and conditional writes.
//!
//! Any node accepts any call; the core finds the shard and its leader. Where a timeout is `None`, the setting
//! applies.

mod revisions;
mod scan;
mod session;
mod watch;

use bytes::Bytes;
use kv_core::model::error::Unavailable;
use kv_core::model::id::{Index, NodeId, ShardId};
use kv_core::model::request::strong::{
    Action, Freshness, Record, SessionSeq, StrongReply, StrongRequest, WriteOperation,
};
use kv_core::model::request::{Reply, Request};
use kv_core::model::time::Micros;
use kv_core::node::NodeView;

use super::{Error, Service};
pub(crate) use scan::Scan;
pub(crate) use watch::Changes;

/// The most shards that one call asks at once.
const SHARDS_AT_ONCE: usize = 16;

/// How long another node may take to say who leads a shard.
const LEADER_WAIT: Micros = Micros::from_millis(1_000);

/// The calls of this keyspace.
#[derive(Clone, Copy)]
pub(crate) struct Strong<'a>(pub(super) &'a Service);

/// The result of a read.
pub(crate) struct Read {
    /// `None` if the key is absent.
    pub(crate) record: Option<Record>,
    /// The last entry that the replica had applied.
    pub(crate) applied: Index,
}

/// A write that is durable on a majority of its shard.
pub(crate) struct Written {
    /// The revision of all values that it wrote.
    pub(crate) revision: Index,
    /// For each operation, the revision of the value that it found.
    pub(crate) replaced: Vec<Option<Index>>,
}

impl Strong<'_> {
    /// Reads a key.
    pub(crate) async fn get(
        self,
        key: Bytes,
        freshness: Freshness,
        timeout: Option<Micros>,
    ) -> Result<Read, Error> {
        match self.request(StrongRequest::Get { key, freshness }, timeout).await? {
            StrongReply::Value { record, revision } => Ok(Read { record, applied: revision }),
            other => Err(Error::unexpected(&other)),
        }
    }

    /// Changes keys of one shard, all or none, and at most once if it has a session. Fails with
    /// [`Error::ConditionNotMet`] unless the conditions of all operations hold.
    pub(crate) async fn write(
        self,
        operations: Vec<WriteOperation>,
        session: Option<SessionSeq>,
        timeout: Option<Micros>,
    ) -> Result<Written, Error> {
        self.0.check_value_bytes(operations.iter().map(value_bytes).sum())?;
        match self.request(StrongRequest::Write { operations, session }, timeout).await? {
            StrongReply::Written { revision, replaced } => Ok(Written { revision, replaced }),
            StrongReply::Unmet { operation, found } => {
                Err(Error::ConditionNotMet { operation, found })
            }
            other => Err(Error::unexpected(&other)),
        }
    }

    /// The leader of a shard, as this node knows it. If it does not know, it asks a replica of the shard.
    pub(crate) async fn leader(self, view: &NodeView, shard: ShardId) -> Option<NodeId> {
        let own = view.groups.iter().find(|group| group.group == shard.group());
        if let Some(leader) = own.and_then(|group| group.leader) {
            return Some(leader.node);
        }
        match self.request(StrongRequest::Leader { shard }, Some(LEADER_WAIT)).await {
            Ok(StrongReply::Leader(leader)) => Some(leader),
            _ => None,
        }
    }

    async fn request(
        self,
        request: StrongRequest,
        timeout: Option<Micros>,
    ) -> Result<StrongReply, Error> {
        match self.0.handle.request(Request::Strong { request, timeout }).await? {
            Reply::Strong(reply) => Ok(reply),
            other => Err(Error::unexpected(&other)),
        }
    }

    /// All shards, in order.
    fn shards(self) -> Result<Vec<ShardId>, Error> {
        let status = self.0.status();
        let layout = status.layout.as_ref().ok_or(Unavailable::NotMember)?;
        Ok((0..).map(ShardId).take(layout.shards.len()).collect())
    }
}

fn value_bytes(operation: &WriteOperation) -> usize {
    match &operation.action {
        Action::Put { value, .. } => value.len(),
        Action::Delete | Action::Check => 0,
    }
}
