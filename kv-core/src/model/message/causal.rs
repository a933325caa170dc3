//! The messages of the `causal` keyspace. Any of them may be lost, repeated or overtaken.
//!
//! ```text
//! any member ── Forward ─▶ replica ── Answer | WrittenTwice ─▶ back   request of a client
//! replica ───── Updates ─▶ replicas of its shard ── Stored ─▶ back    broadcast
//! replica ───── Have ────▶ replica ── Updates | Behind ─▶ back        repair
//! replica ───── Copy ────▶ any member ── Page ─▶ back                 new generation, or after Behind
//! replica ───── Stable ──▶ next replica, in any shard                 shorter contexts
//! ```
//!
//! A replica sends each of its writes to the other replicas of its shard. To repair losses, replicas also tell each
//! other what they have, and send what is missing. A replica that is too far behind for that copies its partitions page
//! by page. It does the same in each new *generation*, which begins when the shards or the members change.
//!
//! A write is *stable* once all replicas of its shard have it on disk. Nobody needs to wait for such a write, so the
//! contexts of clients can leave it out. The comments of the variants speak as the sender.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::CorrelationId;
use crate::model::causality::{Seen, Span, Vector, Version};
use crate::model::error::RequestError;
use crate::model::id::Generation;
use crate::model::request::causal::{CausalRequest, Cursor, KeyReply};
use crate::model::request::{Reply, ReplyLimit};
use crate::model::time::Micros;

/// A message about the `causal` keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the names of plain fields say what they are")]
pub enum CausalMessage {
    /// Carry out this request for my client. It is never forwarded again.
    Forward {
        correlation: CorrelationId,
        /// The client's request, which the receiver checks again.
        request: Box<CausalRequest>,
        timeout: Micros,
        /// How large the reply may be.
        reply_limit: ReplyLimit,
    },
    /// The result of a forwarded request.
    Answer {
        correlation: CorrelationId,
        /// `None` if the node did nothing, because it is not a replica of the key.
        result: Option<Box<Result<Reply, RequestError>>>,
    },
    /// Recent writes of our shard.
    Updates(Vec<Arc<Update>>),
    /// This is what I have on disk in this generation. Send me what I lack.
    Have(Generation, Box<Seen>),
    /// You lack more than my recent writes. Copy your partitions from me.
    Behind,
    /// Return the next writes in my partitions that I lack.
    Copy {
        correlation: CorrelationId,
        /// The sender's generation. A node in another one does not answer.
        generation: Generation,
        /// The partition and the key at which the page begins.
        start: Cursor,
        /// What the sender has.
        seen: Box<Seen>,
    },
    /// The writes that a replica has asked for.
    Page {
        correlation: CorrelationId,
        /// The writes, in the order of their keys.
        updates: Vec<Arc<Update>>,
        /// The `start` for the next `Copy`.
        next: Cursor,
        /// What the sender has.
        seen: Box<Seen>,
    },
    /// Each of these writes is on the disks of all replicas of its shard.
    Stable(Generation, Vector),
    /// Tell me what you have. I serve a *complete* scan, which must wait until I have every acknowledged write.
    AskLatest {
        correlation: CorrelationId,
        /// The sender's generation. A node in another one does not answer.
        generation: Generation,
    },
    /// Answers [`Self::AskLatest`]. The answer includes every write that I had acknowledged when you asked.
    Latest {
        correlation: CorrelationId,
        /// What the sender has on disk.
        seen: Box<Seen>,
    },
    /// Like [`Self::Copy`], from a replica that does not serve all its partitions yet. In the others, it may hold
    /// values that you have deleted. So name the keys of the writes that you leave out there.
    CopyWithKeys {
        correlation: CorrelationId,
        generation: Generation,
        start: Cursor,
        seen: Box<Seen>,
        /// The partitions that the sender serves.
        served: Span,
    },
    /// Like [`Self::Page`], in answer to [`Self::CopyWithKeys`].
    PageWithKeys {
        correlation: CorrelationId,
        updates: Vec<Arc<Update>>,
        /// The keys of the writes that were left out. Empty if the sender has never removed a tombstone.
        omitted: Vec<Bytes>,
        next: Cursor,
        seen: Box<Seen>,
    },
    /// I have just stored writes of yours. This is what I have on disk now.
    Stored(Box<Seen>),
    /// Like [`Self::Answer`], for a write that a second replica has on disk too.
    WrittenTwice { correlation: CorrelationId, reply: Box<KeyReply> },
}

/// A write with its key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Update {
    /// The key as the client gave it, without the prefix that it has in the store.
    pub key: Bytes,
    /// The write to apply under the key.
    pub version: Version,
}

impl Update {
    /// Roughly how much memory the update needs, in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        // A dot names one write, and the context of a version lists dots.
        const BYTES_PER_DOT: usize = 24;
        const OVERHEAD_BYTES: usize = 128;

        let Version { context, value, .. } = &self.version;
        let data_bytes = self.key.len() + value.as_ref().map_or(0, Bytes::len);
        let context_bytes = BYTES_PER_DOT * context.writes.latest().count();
        (data_bytes + context_bytes + OVERHEAD_BYTES) as u64
    }
}

impl CausalMessage {
    /// The kind of message, for metrics and the page.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Forward { .. } => "causal_forward",
            Self::Answer { .. } | Self::WrittenTwice { .. } => "causal_answer",
            Self::Stored(_) => "causal_stored",
            Self::Updates(_) => "causal_updates",
            Self::Have(..) => "causal_have",
            Self::Behind => "causal_behind",
            Self::Copy { .. } | Self::CopyWithKeys { .. } => "causal_copy",
            Self::Page { .. } | Self::PageWithKeys { .. } => "causal_page",
            Self::Stable(..) => "causal_stable",
            Self::AskLatest { .. } => "causal_ask_latest",
            Self::Latest { .. } => "causal_latest",
        }
    }
}
