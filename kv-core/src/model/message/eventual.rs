//! The messages of the `eventual` keyspace.
//!
//! ```text
//! coordinator ── Store ──▶ replica ── Stored ──▶ coordinator        write, read repair
//! coordinator ── Fetch ──▶ replica ── Fetched ─▶ coordinator        read; or FetchedEqual
//! any member ── Forward ─▶ owner ──── Forwarded ─▶ any member       write through an owner
//! old owner ── Compare ──▶ new owner ─ Compared ──▶ old owner       move of partitions
//! old owner ── HandOff ──▶ new owner ─ HandedOff ─▶ old owner       move of partitions
//! owner ────── AntiEntropy ▶ owner                                  comparison of copies
//! any member ── Scan ─────▶ replica ── Scanned ─▶ any member        page of many keys
//! ```
//!
//! The *coordinator* is the node that carries out a client's request. It exchanges *objects* with the replicas. An
//! object is everything that is stored under one key: its concurrent values and its version vector.
//! A request has a `correlation`, a number that its answer repeats, so that the sender can match the two.
//!
//! Most requests carry the sender's *epoch*, the version number of the layout by which it has chosen the replicas. Some
//! answers carry a *partition clock*, a version vector of all writes to a partition that the replica has seen. If that
//! clock covers a write which the replica does not hold, the write was replaced or deleted.

pub mod anti_entropy;
pub mod scan;

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::CorrelationId;
use crate::model::error::RequestError;
use crate::model::id::Epoch;
use crate::model::request::ReplyLimit;
use crate::model::request::eventual::{EventualReply, EventualRequest};
use crate::model::ring::moves::PhaseId;
use crate::model::time::Micros;
use crate::model::version::{Clock, Object};

/// A message about the `eventual` keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the names of plain fields say what they are")]
pub enum EventualMessage {
    /// Coordinator to replica: merge this object with yours and store the result.
    Store {
        correlation: CorrelationId,
        /// The sender's epoch. A replica with a later one refuses.
        epoch: Epoch,
        /// The key as the client gave it, without the prefix that it has in the store.
        key: Bytes,
        /// The whole object.
        object: Object,
    },
    /// Coordinator to replica: like [`Self::Store`], for several keys of one partition. Store all or none.
    StoreBatch {
        correlation: CorrelationId,
        /// The sender's epoch. A replica with a later one refuses.
        epoch: Epoch,
        objects: Vec<(Bytes, Object)>,
    },
    /// Replica to coordinator: the object is durable, or was refused.
    Stored {
        correlation: CorrelationId,
        /// Why nothing was stored. `None` if the object is durable.
        refused: Option<Refusal>,
    },
    /// Coordinator to replica: return the object under this key.
    Fetch {
        correlation: CorrelationId,
        /// The sender's epoch. A replica with a later one refuses.
        epoch: Epoch,
        /// The key as the client gave it, without the prefix that it has in the store.
        key: Bytes,
        /// How large the object's values may be. `None` if only their versions are wanted, and the values may be left
        /// empty.
        reply_limit: Option<ReplyLimit>,
        /// The [digest](Object::digest) of the coordinator's own copy, if it has one and wants values. A replica with
        /// an equal copy answers with [`Self::FetchedEqual`], and sends no values.
        digest: Option<u64>,
    },
    /// Replica to coordinator: the object under the key. Everything in it is durable.
    Fetched {
        correlation: CorrelationId,
        /// The object, `None` if there is none, or why the replica refused.
        object: Result<Option<Object>, Refusal>,
        /// The replica's partition clock. Empty if the object alone says enough.
        seen: Clock,
    },
    /// Replica to coordinator: the object under the key has the digest in the request, and is durable.
    FetchedEqual {
        correlation: CorrelationId,
        /// As in [`Self::Fetched`].
        seen: Clock,
    },
    /// Member to owner: carry out this request for my client. It is sent once and never forwarded again.
    Forward {
        correlation: CorrelationId,
        /// The sender's epoch.
        epoch: Epoch,
        /// A write or a watch.
        request: Box<EventualRequest>,
        /// How much longer the client waits.
        timeout: Micros,
    },
    /// Owner to member: the result of a forwarded request.
    Forwarded { correlation: CorrelationId, result: Result<Box<EventualReply>, RequestError> },
    /// Member to new owner: objects from partitions that you now own.
    HandOff {
        correlation: CorrelationId,
        /// The epoch in which the present phase of the partition's move began.
        epoch: Epoch,
        objects: Vec<(Bytes, Object)>,
    },
    /// Member to new owner, after all objects: here is my partition clock, with a list of what I hold. A write that the
    /// clock covers but that is not in the list was deleted.
    HandOffClock {
        /// The epoch in which the present phase of the partition's move began.
        epoch: Epoch,
        /// The clock, and what the sender holds in a range of the partition.
        versions: anti_entropy::Versions,
    },
    /// New owner to member: what you have handed over is durable.
    HandedOff { correlation: CorrelationId },
    /// Owner to owner: find out where our copies of a partition differ.
    AntiEntropy(anti_entropy::AntiEntropy),
    /// Member to member: requests and answers for scans of the `eventual` keyspace.
    Scanning(scan::Scanning),
    // This variant belongs with `Stored`, but the position of a variant is part of the encoding.
    /// Replica to coordinator: the objects of several [`Self::Store`] are durable.
    StoredAll { correlations: Vec<CorrelationId> },
    /// Member to new owner: compare your Merkle tree of this moving partition with mine.
    Compare {
        correlation: CorrelationId,
        phase: PhaseId,
        /// The hash of each bucket. Their number is a power of two.
        hashes: Vec<u64>,
        /// Writes to add to the receiver's partition clock first. The sender has handed over all that it holds of them.
        seen: Clock,
    },
    /// New owner to member: in all other buckets, I hold the same values as you, and they are durable.
    Compared {
        correlation: CorrelationId,
        /// The numbers of the buckets that differ, ascending.
        differing: Vec<u32>,
    },
}

/// Why a replica refused a coordinator's request. Nothing changed on the replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// The replica has a later layout. The coordinator will receive it.
    StaleEpoch,
    /// The replica's disk is full.
    Full,
    /// The replica has too many unsynced bytes.
    Busy,
    /// The replica cannot read its copy of the key.
    Unreadable,
    /// The answer would exceed the reply limit of the request, because it has this many bytes.
    ReplyTooLarge(u32),
}

impl EventualMessage {
    /// The kind of message, for metrics and the page.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Store { .. } | Self::StoreBatch { .. } => "store",
            Self::Stored { .. } | Self::StoredAll { .. } => "stored",
            Self::Fetch { .. } => "fetch",
            Self::Fetched { .. } | Self::FetchedEqual { .. } => "fetched",
            Self::Forward { .. } => "forward",
            Self::Forwarded { .. } => "forwarded",
            Self::HandOff { .. } | Self::HandOffClock { .. } | Self::Compare { .. } => "hand_off",
            Self::HandedOff { .. } | Self::Compared { .. } => "handed_off",
            Self::AntiEntropy(message) => message.name(),
            Self::Scanning(scan::Scanning::Scan { .. }) => "scan",
            Self::Scanning(scan::Scanning::Scanned { .. }) => "scanned",
        }
    }

    /// Whether later messages may overtake this one at no cost, because none of them builds on it.
    #[must_use]
    pub fn is_independent(&self) -> bool {
        matches!(
            self,
            Self::Store { .. }
                | Self::StoreBatch { .. }
                | Self::Fetched { .. }
                | Self::HandOff { .. }
                | Self::Scanning(_)
        )
    }
}
