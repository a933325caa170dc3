//! The `causal` keyspace in a simulated world: what each client has seen, and which writes were lost with a disk.
//!
//! A causal write is acknowledged when it is on one disk. If that disk is lost first, so is the write, and no
//! guarantee covers it. The world therefore notes what the other disks held at each such moment.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::collections::Set;
use kv_core::model::causality::{CausalContext, CausalDot, Seen, Version};
use kv_core::model::id::NodeId;
use kv_core::model::request::Reply;
use kv_core::model::request::causal::{Access, CausalReply, CausalRequest, KeyReply};
use kv_core::model::time::Mono;
use kv_core::node::Node;

use crate::durability::Image;
use crate::{CausalOperation, OperationRecord, World};

impl World {
    /// The write that a running node has applied under a causal key.
    #[must_use]
    pub fn causal_version(&self, node: u16, key: &[u8]) -> Option<Version> {
        self.disk(node)?.inspect(|disk| self.node(node)?.causal_version(key, disk))
    }

    /// The value of that write.
    #[must_use]
    pub fn causal_value(&self, node: u16, key: &[u8]) -> Option<Bytes> {
        self.causal_version(node, key)?.value
    }

    /// The number of causal writes that a node holds back until it has what they depend on.
    #[must_use]
    pub fn causal_held(&self, node: u16) -> usize {
        self.node(node).map_or(0, Node::causal_held)
    }

    /// What a client sends as its context; `None` until it has had an answer.
    #[must_use]
    pub fn causal_context(&self, client: u16) -> Option<&CausalContext> {
        self.clients.causal.get(&client).map(|client| &client.context)
    }

    /// The number of entries in a client's context.
    #[must_use]
    pub fn context_entries(&self, client: u16) -> usize {
        self.clients.causal.get(&client).map_or(0, |client| client.context.writes.latest().count())
    }

    /// Notes that the cluster loses what is on a node's disk, or a part of it.
    pub(crate) fn note_disk_loss(&mut self, node: u16) {
        if self.clients.uses_causal {
            let disks = (0..self.nodes()).filter(|it| *it != node).filter_map(|it| self.disk(it));
            let others = disks.filter_map(|disk| Image::of(disk).causal_writes()).collect();
            let loss = DiskLoss { at: self.now(), node: self.node_id(node), others };
            self.disk_losses.push(Arc::new(loss));
        }
    }
}

/// What a client remembers of the `causal` keyspace.
#[derive(Clone, Debug, Default)]
pub(crate) struct CausalClient {
    pub(crate) context: CausalContext,
    /// The number of the last operation that was sent with this context.
    pub(crate) sent_with: Option<u64>,
}

impl CausalClient {
    pub(crate) fn learn(&mut self, record: &OperationRecord, reply: &KeyReply) {
        // Like a real client, it keeps only the latest context, unless its operations have overlapped.
        match self.sent_with.take() == Some(record.number) {
            true => self.context.clone_from(&reply.context),
            false => self.context.merge(&reply.context),
        }
    }
}

impl CausalOperation {
    pub(crate) fn request(self, context: CausalContext) -> CausalRequest {
        let (key, access) = match self {
            Self::Get { key } => (key, Access::Get),
            Self::Put { key, value } => (key, Access::Put(value)),
            Self::Delete { key } => (key, Access::Delete),
        };
        CausalRequest::Key { key, access, context }
    }
}

impl OperationRecord {
    /// The causal write that the operation has read or made, and the replica that answered.
    #[must_use]
    pub fn causal_version(&self) -> Option<(&Version, NodeId)> {
        let Some((_, Ok(Reply::Causal(CausalReply::Key(reply))))) = &self.outcome else {
            return None;
        };
        Some((reply.version.as_ref()?, reply.replica))
    }
}

/// The loss of a disk, with the causal writes that were durable on the others.
#[derive(Debug)]
pub(crate) struct DiskLoss {
    at: Mono,
    node: NodeId,
    others: Vec<Seen>,
}

/// The writes that a client had from a node whose disk was then lost, and that were on no other disk.
pub(crate) fn lost_writes<'a>(
    records: impl Iterator<Item = &'a OperationRecord>,
    losses: &[Arc<DiskLoss>],
) -> Set<CausalDot> {
    let lost = |record: &OperationRecord| {
        let (version, replica) = record.causal_version()?;
        let has_it = |seen: &Seen| seen.covers(record.operation.key(), version.dot);
        let later = || losses.iter().filter(|loss| record.called <= loss.at);
        let is_lost = later().any(|loss| loss.node == replica)
            && later().any(|loss| !loss.others.iter().any(has_it));
        is_lost.then_some(version.dot)
    };
    records.filter_map(lost).collect()
}
