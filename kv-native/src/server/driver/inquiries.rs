//! Inquiries: questions and answers between the servers of members, which the core never sees.
//!
//! ```text
//! 0x7E for a question, 0x7F for an answer | id u64, little endian | content
//! ```
//!
//! They use the links, so they need no further port or secret. Any of them may be lost.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use bytes::Bytes;
use kv_core::model::id::NodeId;
use kv_core::model::message::Hello;
use kv_core::model::release::ClusterVersion;
use tokio::sync::{mpsc, oneshot};

use super::{Control, Handle};

const QUESTION: u8 = 0x7E;
const ANSWER: u8 = 0x7F;

/// The most questions that wait to be answered. Further ones are dropped.
const QUEUE: usize = 256;

/// The inquiries of one node.
#[derive(Default)]
pub(super) struct Inquiries {
    last_id: AtomicU64,
    open: Mutex<Open>,
    questions: OnceLock<mpsc::Sender<Inquiry>>,
}

type Open = BTreeMap<(NodeId, u64), oneshot::Sender<Bytes>>;

/// A question of another member.
pub(crate) struct Inquiry {
    pub(crate) from: NodeId,
    pub(crate) content: Bytes,
    id: u64,
}

impl Handle {
    /// Asks another member. `None` if it has no link, or its release has no inquiries. The caller sets the time limit.
    pub(crate) async fn inquire(&self, member: NodeId, question: &[u8]) -> Option<Bytes> {
        self.status()
            .linked
            .get(&member)
            .filter(|peer| ClusterVersion::RECOVERY <= peer.release.newest)?;
        let (inquiries, (sender, answer)) = (&self.shared.inquiries, oneshot::channel());
        let id = inquiries.last_id.fetch_add(1, Ordering::Relaxed);
        inquiries.open().retain(|_, waiting| !waiting.is_closed());
        inquiries.open().insert((member, id), sender);
        self.send_inquiry(member, QUESTION, id, question);
        answer.await.ok()
    }

    /// The questions of other members. Only the first caller gets any.
    pub(crate) fn inquiries(&self) -> mpsc::Receiver<Inquiry> {
        let (sender, questions) = mpsc::channel(QUEUE);
        let _ = self.shared.inquiries.questions.set(sender);
        questions
    }

    pub(crate) fn answer(&self, inquiry: &Inquiry, answer: &[u8]) {
        self.send_inquiry(inquiry.from, ANSWER, inquiry.id, answer);
    }

    /// Takes a frame if it is an inquiry, and returns whether it is. Those of nodes that are no members are dropped.
    pub(crate) fn take_inquiry(&self, peer: &Hello, frame: &Bytes) -> bool {
        let Some((&[kind @ (QUESTION | ANSWER), ref id @ ..], content)) =
            frame.split_first_chunk::<9>()
        else {
            return false;
        };
        let (inquiries, id, content) =
            (&self.shared.inquiries, u64::from_le_bytes(*id), frame.slice_ref(content));
        let is_member = self
            .status()
            .layout
            .as_ref()
            .is_some_and(|it| it.is_member(peer.node, peer.incarnation));
        if kind == ANSWER {
            let waiting = inquiries.open().remove(&(peer.node, id)).filter(|_| is_member);
            drop(waiting.map(|waiting| waiting.send(content)));
        } else if let Some(questions) = inquiries.questions.get().filter(|_| is_member) {
            let _ = questions.try_send(Inquiry { from: peer.node, content, id });
        }
        true
    }

    fn send_inquiry(&self, to: NodeId, kind: u8, id: u64, content: &[u8]) {
        self.control(Control::Inquiry(
            to,
            [&[kind][..], &id.to_le_bytes(), content].concat().into(),
        ));
    }
}

impl Inquiries {
    /// Ids must differ from those of an earlier process, whose answers may still arrive.
    pub(super) fn starting_at(id: u64) -> Self {
        Self { last_id: id.into(), ..Self::default() }
    }

    fn open(&self) -> MutexGuard<'_, Open> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
