//! The requests and answers for other nodes. They wait for the end of the turn, so that they can travel together.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::operation::bytes_of;
use crate::model::id::{LogPosition, NodeId};
use crate::model::message::Message;
use crate::model::message::strong::StrongMessage;
use crate::outbox::Outbox;

/// The approximate size of values at which a message is sent without waiting for more.
const MESSAGE_BYTES: u64 = 256 << 10;

/// The approximate size of a request or answer without its values.
const MESSAGE_HEAD: u64 = 32;

#[derive(Clone, Debug, Default)]
pub(crate) struct Outgoing {
    queues: BTreeMap<NodeId, Vec<StrongMessage>>,
    awaits_turn_end: bool,
}

impl Outgoing {
    pub(super) fn push(&mut self, to: NodeId, message: StrongMessage) {
        self.queues.entry(to).or_default().push(message);
        self.awaits_turn_end = true;
    }

    pub(super) fn clear(&mut self) {
        self.queues.clear();
    }

    pub(crate) fn awaits_turn_end(&self) -> bool {
        self.awaits_turn_end
    }

    /// Returns whether a message has waited for that.
    pub(crate) fn end_turn(&mut self) -> bool {
        core::mem::take(&mut self.awaits_turn_end)
    }

    /// Sends the queued messages. Those to the same node travel together.
    pub(crate) fn send(&mut self, out: &mut Outbox) {
        for (to, messages) in core::mem::take(&mut self.queues) {
            let (mut batch, mut bytes) = (Vec::new(), 0);
            for message in messages {
                bytes += message_bytes(&message);
                batch.push(message);
                if MESSAGE_BYTES <= bytes {
                    let full = core::mem::take(&mut batch);
                    out.send_unordered(to, LogPosition::START, Message::Strong(full));
                    bytes = 0;
                }
            }
            if !batch.is_empty() {
                out.send_unordered(to, LogPosition::START, Message::Strong(batch));
            }
        }
    }
}

/// The approximate size of a request or an answer.
fn message_bytes(message: &StrongMessage) -> u64 {
    MESSAGE_HEAD
        + match message {
            StrongMessage::Forward { request, .. } => bytes_of(request),
            StrongMessage::Answer { result, .. } => {
                result.as_ref().map_or(0, |reply| reply.bytes())
            }
        }
}
