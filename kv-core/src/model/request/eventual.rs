//! The requests and replies of the `eventual` keyspace.
//!
//! Each key has N *owners*. The node that carries out a request, its *coordinator*, waits for R of them to answer a
//! read, or for W to confirm a write. With a *sloppy* quorum, other nodes may *stand in* for owners that are down.
//!
//! Each write has a unique name, its *dot*. A reply contains a *context*, which records the writes that the client has
//! seen. The client's next write replaces exactly those. Values that it has not seen remain beside it, as *siblings*.

pub mod watch;

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::model::id::{Epoch, NodeId};
use crate::model::time::{Micros, Stamp};
use crate::model::version::{Context, Dot};
use watch::{ChangedKeys, WatchRequest};

/// The maximum number of keys in a batch.
pub const BATCH_KEYS_MAX: usize = 128;

/// A request for the `eventual` keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the names of plain fields say what they are")]
pub enum EventualRequest {
    /// Reads a key.
    Get {
        /// 1 to 1,024 arbitrary bytes. The key decides the partition.
        key: Bytes,
        options: QuorumOptions,
    },
    /// Writes a key.
    Put {
        /// 1 to 1,024 arbitrary bytes. The key decides the partition.
        key: Bytes,
        value: Bytes,
        /// The earlier writes that this one replaces.
        basis: Basis,
        options: QuorumOptions,
    },
    /// Deletes a key.
    Delete {
        /// 1 to 1,024 arbitrary bytes. The key decides the partition.
        key: Bytes,
        /// The earlier writes that this delete replaces.
        basis: Basis,
        options: QuorumOptions,
    },
    /// Writes and deletes several keys of one partition, all or none.
    Batch {
        /// The writes, each for a different key.
        writes: Vec<KeyWrite>,
        options: QuorumOptions,
    },
    /// Waits for changes to the copies of one member in the `eventual` keyspace.
    Watch(WatchRequest),
    /// Lists keys of the `eventual` keyspace with their values.
    Scan(ScanRequest),
}

/// A put or a delete in the `eventual` keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyWrite {
    /// 1 to 1,024 arbitrary bytes. All keys of a batch must belong to one partition.
    pub key: Bytes,
    /// The new value, or `None` for a delete.
    pub value: Option<Bytes>,
    /// The earlier writes that this one replaces.
    pub basis: Basis,
    /// How long the value lives. It does not expire if this is `None`.
    pub ttl: Option<Micros>,
}

/// Options of one read or write. The settings apply where an option is `None`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumOptions {
    /// N for this request: how many owners count, the preferred ones first.
    pub replicas: Option<u32>,
    /// R for this request.
    pub read_quorum: Option<u32>,
    /// W for this request.
    pub write_quorum: Option<u32>,
    /// PR: how many of the answers to a read must come from owners, and not from stand-ins. No such limit applies if
    /// this is `None`.
    pub owner_reads: Option<u32>,
    /// PW: how many owners must confirm a write themselves. No such limit applies if this is `None`.
    pub owner_writes: Option<u32>,
    /// How long to wait for the quorum.
    pub timeout: Option<Micros>,
    /// Whether other nodes may stand in for owners that are down.
    pub sloppy: Option<bool>,
    /// How long the written value lives. It does not expire if this is `None`.
    pub ttl: Option<Micros>,
    /// The most siblings that the write may leave on its coordinator. This can only lower the limit of the settings.
    pub siblings_max: Option<u32>,
}

/// Asks for a page of the keys in the `eventual` keyspace, ordered by partition and then by key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanRequest {
    /// Only keys with this prefix are listed.
    pub prefix: Bytes,
    /// The `next` of the previous page. `None` or an empty key asks for the first page.
    pub after: Option<Bytes>,
    /// The maximum number of records. A page may have fewer.
    pub limit: u32,
    /// Whether the values are wanted. Otherwise, they are empty.
    pub values: bool,
    /// Whether to list only what the node itself stores, whoever owns it.
    pub local: bool,
    /// Which replicas must answer, unless the scan is local.
    pub coverage: super::Coverage,
    /// R for this request. If `None`, the setting applies.
    pub read_quorum: Option<u32>,
    /// How long to wait. If `None`, the setting applies.
    pub timeout: Option<Micros>,
}

/// Which earlier writes a new one replaces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Basis {
    /// The writes in the context that an earlier read or write returned. Concurrent writes remain as siblings.
    Context(Context),
    /// The writes that a read quorum holds now. The coordinator reads them first.
    ReadFirst,
}

/// The answer to a request that was carried out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the names of plain fields say what they are")]
pub enum EventualReply {
    /// Answers a get.
    Read {
        /// The values that no other write has replaced, newest first. Empty if the key is absent.
        values: Vec<ReadValue>,
        /// See [`Record::has_concurrent_delete`], which also says why the flag is not serialized.
        #[serde(skip)]
        has_concurrent_delete: bool,
        /// The context for the client's next write of this key.
        context: Context,
        receipt: Box<Receipt>,
    },
    /// Answers a put, a delete or a batch, which is now durable on a write quorum. All keys of a batch share the
    /// dot; the context and the siblings are those of its first key.
    Written {
        dot: Dot,
        /// The context for the client's next write of this key.
        context: Context,
        /// How many values the key has now.
        siblings: u32,
        receipt: Box<Receipt>,
    },
    /// Answers a watch.
    Changed(ChangedKeys),
    /// Answers a scan.
    Page {
        /// The live keys that were found.
        records: Vec<Record>,
        /// The key after which the next page begins. It need not exist. `None` if there are no more pages.
        next: Option<Bytes>,
    },
}

/// A key with its values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The whole key, including the prefix of the scan.
    pub key: Bytes,
    /// The values that no other write has replaced, newest first. There is at least one.
    pub values: Vec<ReadValue>,
    /// Whether a client has deleted the key without having seen these values. The flag is never stored or sent, because
    /// the node that merges the copies also answers the client.
    #[serde(skip)]
    pub has_concurrent_delete: bool,
}

/// A value that a read has found under a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadValue {
    /// How much longer the value lives. `None` if it does not expire.
    pub ttl: Option<Micros>,
    /// The dot of the write that stored it.
    pub dot: Dot,
    /// When it was written.
    pub stamp: Stamp,
    /// The value itself.
    pub value: Bytes,
}

/// A report on how a request was carried out: which nodes took part, and under which layout and settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// The node that coordinated the request.
    pub coordinator: NodeId,
    /// The replicas that were asked.
    pub asked: Vec<NodeId>,
    /// The replicas that answered in time. For a write, those on which it is durable.
    pub acknowledged: Vec<NodeId>,
    /// How many answers the quorum needed.
    pub needed: u64,
    /// The nodes that were asked in place of owners that are down.
    pub stand_ins: Vec<NodeId>,
    /// The stale replicas to which read repair sent the missing writes.
    pub repaired: Vec<NodeId>,
    /// The version of the layout that was used. The layout says which nodes own which keys.
    pub epoch: Epoch,
    /// The time of the latest change among the settings that were used.
    pub settings: Stamp,
}
