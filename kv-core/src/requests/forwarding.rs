//! What the keyspaces share about a request that one member forwards to another: how the receiver recognizes it, drops
//! a second copy of it, refuses it, and answers it.
//!
//! The sender gives the request a *correlation id*, and the answer carries that id back.
//!
//! Each keyspace decides for itself where a request goes, and what follows if no answer comes, because that depends on
//! what is safe to repeat: see `eventual/coordinator/route.rs`, `causal/wait_or_forward.rs` and
//! `strong/requests/forward.rs`.
//!
//! `strong` sends its requests and answers in batches, which it packs and unpacks itself. From this file, it needs only
//! [`refuse`].

use alloc::boxed::Box;

use super::{Origin, ReplayWindow};
use crate::io::outbox::Outbox;
use crate::model::Keyspace;
use crate::model::error::RequestError;
use crate::model::id::{LogPosition, NodeId, PartitionId, Replica};
use crate::model::message::causal::CausalMessage;
use crate::model::message::eventual::EventualMessage;
use crate::model::message::strong::{StrongMessage, StrongRefusal};
use crate::model::message::{CorrelationId, Message};
use crate::model::request::Reply;
use crate::model::request::causal::CausalReply;
use crate::model::request::eventual::EventualReply;
use crate::model::time::Micros;

/// Identifies a request that another member has forwarded to this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ForwardId {
    /// Each keyspace has correlation ids of its own.
    pub keyspace: Keyspace,
    /// The sender: its node, and the incarnation of its data folder.
    pub from: Replica,
    pub correlation: CorrelationId,
}

impl ForwardId {
    /// The id of the request in a message, if the message forwards one.
    pub(super) fn of(from: Replica, message: &Message) -> Option<Self> {
        match *message {
            Message::Eventual(EventualMessage::Forward { correlation, .. }) => {
                Some(Self { keyspace: Keyspace::Eventual, from, correlation })
            }
            Message::Causal(CausalMessage::Forward { correlation, .. }) => {
                Some(Self { keyspace: Keyspace::Causal, from, correlation })
            }
            _ => None,
        }
    }
}

/// The timeout of the request in a message, if the message forwards one.
pub(super) fn timeout_mut(message: &mut Message) -> Option<&mut Micros> {
    match message {
        Message::Eventual(EventualMessage::Forward { timeout, .. })
        | Message::Causal(CausalMessage::Forward { timeout, .. }) => Some(timeout),
        _ => None,
    }
}

/// The ids of the latest requests that other members have forwarded to this node. The network may deliver a message
/// twice, and a write must not be carried out twice.
#[derive(Clone, Debug, Default)]
pub(super) struct ReceivedForwards {
    eventual: ReplayWindow,
    causal: ReplayWindow,
}

impl ReceivedForwards {
    /// Records a request. Returns whether it is new.
    #[must_use]
    pub(super) fn note(&mut self, id: ForwardId) -> bool {
        let window = match id.keyspace {
            Keyspace::Eventual => &mut self.eventual,
            Keyspace::Causal => &mut self.causal,
            Keyspace::Strong => unreachable!("`strong` checks its requests as it unpacks them"),
        };
        window.note(id.from.node, id.from.incarnation, id.correlation)
    }
}

/// The outcome of a request, for a client of this node or for the member that has forwarded the request.
pub(crate) enum Answer {
    Eventual(Result<EventualReply, RequestError>),
    Causal(Result<Reply, RequestError>),
}

impl Answer {
    /// Sends an answer that depends on nothing in the log.
    pub(crate) fn send(self, out: &mut Outbox, origin: Origin) {
        self.send_after(out, origin, None, LogPosition::START);
    }

    /// Sends the answer once the log is durable up to `after`. An answer of `eventual` to another member does not
    /// overtake earlier messages `about` the same partition. All other answers ignore `about`.
    pub(crate) fn send_after(
        self,
        out: &mut Outbox,
        origin: Origin,
        about: Option<PartitionId>,
        after: LogPosition,
    ) {
        match (origin, self) {
            (Origin::Client(id), Self::Eventual(result)) => {
                out.reply(id, after, result.map(Reply::Eventual));
            }
            (Origin::Client(id), Self::Causal(result)) => out.reply(id, after, result),
            (Origin::Peer(to, correlation), answer @ Self::Eventual(_)) => {
                out.send(to, about, after, answer.into_message(correlation));
            }
            (Origin::Peer(to, correlation), answer @ Self::Causal(_)) => {
                out.send_unordered(to, after, answer.into_message(correlation));
            }
            // `Origin::Batch` marks one write of a client's batch on this node. The batch collects such answers itself.
            (Origin::Batch { .. } | Origin::Nobody, _) => {}
        }
    }

    fn into_message(self, correlation: CorrelationId) -> Message {
        match self {
            Self::Eventual(result) => {
                let result = result.map(Box::new);
                Message::Eventual(EventualMessage::Forwarded { correlation, result })
            }
            Self::Causal(Ok(Reply::Causal(CausalReply::Key(reply)))) if reply.has_second_copy => {
                Message::Causal(CausalMessage::WrittenTwice { correlation, reply })
            }
            Self::Causal(result) => {
                let result = Some(Box::new(result));
                Message::Causal(CausalMessage::Answer { correlation, result })
            }
        }
    }
}

/// Tells a member at once that the request which it has forwarded has had no effect.
pub(super) fn refuse(
    out: &mut Outbox,
    keyspace: Keyspace,
    to: NodeId,
    correlation: CorrelationId,
    error: RequestError,
) {
    let message = match keyspace {
        Keyspace::Eventual => Answer::Eventual(Err(error)).into_message(correlation),
        Keyspace::Causal => Answer::Causal(Err(error)).into_message(correlation),
        Keyspace::Strong => {
            let result = Err(StrongRefusal::Error(error));
            Message::Strong([StrongMessage::Answer { correlation, result }].into())
        }
    };
    out.send_unordered(to, LogPosition::START, message);
}
