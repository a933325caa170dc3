//! Lets the messages of many Raft groups travel together.
//!
//! A node has one replica for each of its shards, and in one turn many of them may send to the same node. A message may
//! have to wait until the sender's log is durable up to some position. So only messages that wait for the same position
//! are combined, and large ones stay apart from urgent ones.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::io::outbox::Outbox;
use crate::model::id::{LogPosition, NodeId};
use crate::model::message::raft::RaftMessage;
use crate::model::message::{Lane, Message};

/// The maximum bytes of commands in one frame. A single message may exceed it.
const FRAME_BYTES: u64 = 1 << 20;

/// The messages of a turn, gathered into *frames*: Raft messages that travel as one message between nodes.
#[derive(Debug, Default)]
pub(super) struct Frames {
    messages: BTreeMap<FrameKey, Vec<RaftMessage>>,
}

/// What the messages in one frame have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct FrameKey {
    to: NodeId,
    /// The position up to which the node's log must be durable before the frame leaves.
    after: LogPosition,
    lane: Lane,
}

impl Frames {
    pub(super) fn add(&mut self, to: NodeId, after: LogPosition, message: RaftMessage) {
        let lane = if message.is_large() { Lane::Bulk } else { Lane::Urgent };
        self.messages.entry(FrameKey { to, after, lane }).or_default().push(message);
    }

    pub(super) fn send(self, out: &mut Outbox) {
        for (FrameKey { to, after, .. }, mut messages) in self.messages {
            while let Some(end) = end_of_frame(&messages) {
                out.send_unordered(to, after, Message::Raft(messages.drain(..end).collect()));
            }
            out.send_unordered(to, after, Message::Raft(messages));
        }
    }
}

/// The index of the first message that does not fit into one frame with those before it, if there is one. The first
/// message with a payload always fits, however large it is.
fn end_of_frame(messages: &[RaftMessage]) -> Option<usize> {
    let mut bytes = 0;
    for (index, message) in messages.iter().enumerate() {
        let follows_payload = bytes > 0;
        bytes += message.payload_bytes();
        if follows_payload && FRAME_BYTES < bytes {
            return Some(index);
        }
    }
    None
}
