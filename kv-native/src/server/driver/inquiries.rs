//! Inquiries: questions and answers between the processes of members, which bypass the core.
//!
//! A node uses them to collect the reports of other members, as for `kv status`. Their content means nothing to this
//! file, which only matches each answer to its question. An inquiry is one frame on the link between two nodes. Its
//! first byte tells it from the messages of the core:
//!
//! ```text
//! 0x7E for a question, 0x7F for an answer | id u64, little endian | content
//! ```
//!
//! Inquiries use the links, so they need no further port or secret. Any question or answer may be lost.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use bytes::Bytes;
use kv_core::model::id::NodeId;
use kv_core::model::message::Hello;
use tokio::sync::{mpsc, oneshot, watch};

use super::{Control, PublishedState};
use crate::server::mutex::lock;

const QUESTION: u8 = 0x7E;
const ANSWER: u8 = 0x7F;

/// The length of the kind and the id.
const HEADER_BYTES: usize = 1 + size_of::<u64>();

/// From this bit upwards, an id holds the number of this start of the node. So the ids differ from those of an earlier
/// process, whose answers may still arrive.
const BOOT_SHIFT: u32 = 40;

/// The most questions that wait to be answered. Further ones are dropped.
const QUEUE_CAPACITY: usize = 256;

/// The inquiries of one node.
pub(crate) struct Inquiries {
    /// The way to the driver, which sends the frames.
    control: mpsc::UnboundedSender<Control>,
    /// The node's latest published state, which says who is a member and who has a link.
    status: watch::Receiver<Arc<PublishedState>>,
    next_id: AtomicU64,
    /// The questions of this node that await an answer, by the member that was asked and their id.
    unanswered: Mutex<BTreeMap<(NodeId, u64), oneshot::Sender<Bytes>>>,
    /// Where the questions of other members go.
    questions: OnceLock<mpsc::Sender<Inquiry>>,
}

/// A question of another member.
pub(crate) struct Inquiry {
    pub(crate) from: NodeId,
    pub(crate) content: Bytes,
    id: u64,
}

impl Inquiries {
    pub(super) fn new(
        control: mpsc::UnboundedSender<Control>,
        status: watch::Receiver<Arc<PublishedState>>,
    ) -> Self {
        let next_id = AtomicU64::new(status.borrow().hello.boot.0 << BOOT_SHIFT);
        Self { control, status, next_id, unanswered: Mutex::default(), questions: OnceLock::new() }
    }

    /// Asks another member. `None` if it has no link. The caller sets the time limit.
    pub(crate) async fn ask(&self, member: NodeId, question: &[u8]) -> Option<Bytes> {
        if !self.status.borrow().linked.contains_key(&member) {
            return None;
        }

        let (sender, answer) = oneshot::channel();
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        // Forget the questions whose askers have given up.
        lock(&self.unanswered).retain(|_, waiting| !waiting.is_closed());
        lock(&self.unanswered).insert((member, id), sender);

        self.send(member, QUESTION, id, question);
        answer.await.ok()
    }

    /// Returns the queue of the questions that other members ask. Call this once: later calls get a closed queue.
    pub(crate) fn questions(&self) -> mpsc::Receiver<Inquiry> {
        let (sender, questions) = mpsc::channel(QUEUE_CAPACITY);
        let _ = self.questions.set(sender);
        questions
    }

    pub(crate) fn answer(&self, inquiry: &Inquiry, answer: &[u8]) {
        self.send(inquiry.from, ANSWER, inquiry.id, answer);
    }

    /// Handles a frame from a peer if it is an inquiry, and returns whether it is. Inquiries from nodes that are not
    /// members are dropped.
    pub(crate) fn handle_if_inquiry(&self, peer: &Hello, frame: &Bytes) -> bool {
        let Some((header, content)) = frame.split_first_chunk::<HEADER_BYTES>() else {
            return false;
        };
        let [kind, id @ ..] = *header;
        if kind != QUESTION && kind != ANSWER {
            return false;
        }

        let id = u64::from_le_bytes(id);
        let content = frame.slice_ref(content);
        let is_member = self.status.borrow().has_member(peer);
        if kind == ANSWER {
            let waiting = lock(&self.unanswered).remove(&(peer.node, id));
            if is_member && let Some(waiting) = waiting {
                let _ = waiting.send(content);
            }
        } else if is_member && let Some(questions) = self.questions.get() {
            let _ = questions.try_send(Inquiry { from: peer.node, content, id });
        }
        true
    }

    fn send(&self, to: NodeId, kind: u8, id: u64, content: &[u8]) {
        let frame = [&[kind][..], &id.to_le_bytes(), content].concat();
        let _ = self.control.send(Control::Inquiry(to, frame.into()));
    }
}
