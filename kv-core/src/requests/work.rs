//! The *work* that can wait in front of the keyspaces: requests, messages of other members, and answers to reads.
//!
//! Work waits until the blocks with its keys have been read from the disk, or until the node is certain that its copy
//! of the users is up to date. A read of the metadata group, which stores the users, can *confirm* that the copy is.
//! [`Pending`] is work with the state of its waits. The methods of [`Work`] tell `Requests` and the node which special
//! cases apply to it.

use alloc::boxed::Box;

use smallvec::SmallVec;

use super::access::Read;
use super::forwarding::{self, ForwardId};
use super::rules;
use crate::io::outbox::Outbox;
use crate::model::auth::Caller;
use crate::model::error::RequestError;
use crate::model::event::DropReason;
use crate::model::id::{ClusterId, Replica, RequestId};
use crate::model::message::Message;
use crate::model::message::causal::CausalMessage;
use crate::model::message::cluster::ClusterMessage;
use crate::model::message::eventual::EventualMessage;
use crate::model::message::eventual::anti_entropy::AntiEntropy;
use crate::model::message::eventual::scan::Scanning;
use crate::model::message::export::ExportMessage;
use crate::model::request::admin::{AdminRequest, Certainty};
use crate::model::request::{Reply, ReplyLimit, Request};
use crate::model::settings::Settings;
use crate::model::time::{Micros, Mono};
use crate::storage::{Key, Waits, pinned_snapshots};

/// Which reads of the metadata group can confirm the users for some work. The reads are numbered from 1 as they begin.
#[derive(Clone, Copy, Debug)]
pub(super) enum ConfirmedBy {
    AnyRead,

    /// Only a read with a higher number, which has thus begun after the work arrived.
    ReadAfter(u64),
}

impl ConfirmedBy {
    /// Whether the users are confirmed. `last_confirmation` is the number of the last read that has succeeded, or 0.
    pub(super) fn is_met(self, last_confirmation: u64) -> bool {
        match self {
            Self::AnyRead => last_confirmation > 0,
            Self::ReadAfter(earlier_read) => last_confirmation > earlier_read,
        }
    }
}

/// A request of a client.
#[derive(Clone, Debug)]
pub(crate) struct ClientCall {
    pub id: RequestId,
    pub caller: Caller,
    pub request: Box<Request>,
    pub reply_limit: ReplyLimit,
}

/// Something that [`Requests`](super::Requests) checks, and may put aside.
#[derive(Clone, Debug)]
pub(crate) enum Work {
    Call(ClientCall),

    /// A message of another node. If it has waited, its keyspace sees it as if the network had delayed it.
    Message {
        cluster: Option<ClusterId>,
        sender: Replica,
        message: Message,
    },

    /// The answer to a client's read. It may leave only while the node is certain that the client still has the right.
    /// The `Read` holds what is needed to check that right again.
    Answer(RequestId, Read, Box<Reply>),
}

/// Work, and how it has waited so far.
#[derive(Clone, Debug)]
pub(crate) struct Pending {
    pub work: Work,

    /// The read from the disk that the work awaits, if any.
    pub waits: Waits,

    /// When the work times out. `None` until it first waits for the disk, or begins.
    pub(super) deadline: Option<Mono>,

    /// When the work first had to wait for up-to-date users. That wait has a time limit of its own.
    pub(super) awaits_users_since: Option<Mono>,

    pub(super) confirmed_by: ConfirmedBy,
}

/// The keys that some work reads from the store, and the memory that it takes while it waits for them.
#[derive(Default)]
pub(crate) struct Lookups {
    pub(super) keys: SmallVec<[Key; 1]>,
    pub(super) bytes: u64,
}

impl Lookups {
    pub(crate) fn add(&mut self, key: Key, value_bytes: usize) {
        self.bytes += (key.len() + value_bytes) as u64;
        self.keys.push(key);
    }
}

impl Pending {
    pub(super) fn new(work: Work, confirmed_by: ConfirmedBy) -> Self {
        Self {
            work,
            waits: Waits::default(),
            deadline: None,
            awaits_users_since: None,
            confirmed_by,
        }
    }

    /// Starts the timeout of the work, unless that runs already. Returns the deadline.
    pub(super) fn start_timeout(&mut self, now: Mono, settings: &Settings) -> Mono {
        let usual = if self.work.is_export() {
            pinned_snapshots::TIMEOUT
        } else {
            rules::timeout(None, settings)
        };

        // Work that has no field for a timeout gets the usual one. `rules::timeout` caps what a client asks for.
        let asked = self.work.timeout_mut(usual).map_or(usual, |timeout| *timeout);
        *self.deadline.get_or_insert_with(|| now + rules::timeout(Some(asked), settings))
    }

    /// Shortens the timeout in the request by the time that it has waited, so that its keyspace gets only the rest.
    pub(super) fn deduct_wait(&mut self, now: Mono) {
        let Some(deadline) = self.deadline else { return };
        let left = deadline - now;
        if let Some(timeout) = self.work.timeout_mut(left) {
            *timeout = left;
        }
    }
}

impl Work {
    /// Whether the work reads keys that it does not name, such as a range. Only the part of the node that carries it
    /// out can then find out whether it must wait for the disk. So the node keeps a copy, to begin the work again.
    pub(crate) fn reads_unnamed_keys(&self) -> bool {
        let Self::Message { message, .. } = self else { return self.is_export() };

        match message {
            Message::Export(message) => matches!(message, ExportMessage::Read { .. }),
            Message::Causal(message) => matches!(
                message,
                CausalMessage::Copy { .. }
                    | CausalMessage::CopyWithKeys { .. }
                    | CausalMessage::Page { .. }
                    | CausalMessage::PageWithKeys { .. }
                    | CausalMessage::Updates(_)
            ),
            Message::Eventual(EventualMessage::AntiEntropy(AntiEntropy::Versions(versions))) => {
                // Such a message stands for a whole range of keys, including those that it does not list.
                versions.covers.is_some()
            }
            Message::Eventual(message) => matches!(
                message,
                EventualMessage::Scanning(Scanning::Scan { .. })
                    | EventualMessage::HandOffClock { .. }
            ),
            _ => false,
        }
    }

    /// Whether the work is a message with the writes of another replica of `causal`.
    pub(super) fn is_causal_updates(&self) -> bool {
        matches!(self, Self::Message { message: Message::Causal(CausalMessage::Updates(_)), .. })
    }

    /// Whether the work may move the node from its cluster `mine` to another one. The node must then find out first
    /// whether it holds keys that it would lose.
    pub(crate) fn may_leave_cluster(&self, mine: ClusterId) -> bool {
        match self {
            Self::Call(call) => {
                matches!(*call.request, Request::Admin(AdminRequest::AddPeer { .. }))
            }
            Self::Message { message: Message::Cluster(ClusterMessage::Adopt(layout)), .. } => {
                layout.cluster != mine
            }
            Self::Message { message, .. } => {
                matches!(message, Message::Cluster(ClusterMessage::Invite { .. }))
            }
            Self::Answer(..) => false,
        }
    }

    /// Whether the work reads a page of a backup.
    pub(super) fn is_export(&self) -> bool {
        matches!(self, Self::Message { message: Message::Export(_), .. })
            || matches!(self, Self::Call(call) if matches!(*call.request, Request::Export(_)))
    }

    /// Whether the work may begin only after the metadata group has confirmed the users.
    pub(super) fn needs_confirmation(&self) -> bool {
        matches!(self, Self::Call(call) if call.request.needs_users() == Certainty::Confirmed)
    }

    pub(super) fn client(&self) -> Option<RequestId> {
        match self {
            Self::Call(ClientCall { id, .. }) | Self::Answer(id, ..) => Some(*id),
            Self::Message { .. } => None,
        }
    }

    /// The id of the request, if another member has forwarded it.
    pub(super) fn forward_id(&self) -> Option<ForwardId> {
        let Self::Message { sender, message, .. } = self else { return None };
        ForwardId::of(*sender, message)
    }

    /// The field of the request that says how long its keyspace may take, if it has one. If the client has left that
    /// field empty, it is first set to `usual`.
    fn timeout_mut(&mut self, usual: Micros) -> Option<&mut Micros> {
        match self {
            Self::Call(call) => Some(call.request.timeout_mut()?.get_or_insert(usual)),
            Self::Message { message, .. } => forwarding::timeout_mut(message),
            Self::Answer(..) => None,
        }
    }

    /// Tells whoever waits for a request that it has had no effect. A message that is not a request is dropped, and
    /// reported as lost to a slow disk.
    pub(super) fn refuse(&self, out: &mut Outbox, error: RequestError) {
        if let Some(ForwardId { keyspace, from, correlation }) = self.forward_id() {
            return forwarding::refuse(out, keyspace, from.node, correlation, error);
        }

        match self {
            Self::Call(ClientCall { id, .. }) | Self::Answer(id, ..) => out.refuse(*id, error),
            Self::Message { sender, .. } => out.dropped(sender.node, DropReason::SlowDisk),
        }
    }
}
