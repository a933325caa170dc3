//! Checks that a write of `causal` is on a second disk if its answer says so.
//!
//! The author of a write learns of the second copy from another replica's confirmation. The checker does not believe
//! that message. It notes what the sender's disk really has at that moment, and compares the answers with that.

use alloc::collections::BTreeMap;

use kv_core::model::causality::{Seen, Span};
use kv_core::model::id::NodeId;
use kv_core::model::request::causal::KeyReply;

/// For each author, the writes that other replicas had on their disks when they sent it a confirmation.
#[derive(Clone, Debug, Default)]
pub(super) struct SecondCopies(BTreeMap<NodeId, Seen>);

impl SecondCopies {
    /// Whether a confirmation claims a write that no earlier one has proved. Only then need the disk be read.
    pub(super) fn is_news(&self, author: NodeId, claimed: &Seen) -> bool {
        self.0.get(&author).is_none_or(|proved| !proved.includes(claimed, Span::ALL))
    }

    /// Notes what a replica has on its disk as it sends a confirmation.
    pub(super) fn note(&mut self, author: NodeId, on_disk: &Seen) {
        self.0.entry(author).or_default().merge(on_disk, Span::ALL);
    }

    /// Whether the answer to a request for this key claims no more copies than there were.
    pub(super) fn bear_out(&self, key: &[u8], reply: &KeyReply) -> bool {
        if !reply.has_second_copy {
            return true;
        }

        let Some(version) = &reply.version else { return false };
        self.0.get(&reply.replica).is_some_and(|proved| proved.covers(key, version.dot))
    }
}
