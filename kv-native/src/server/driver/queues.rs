//! The queues of the driver, which is the task that owns the node, and what they carry.
//!
//! Other tasks send three kinds of things: the requests of clients, [`Arrival`]s from other nodes, and [`Control`]
//! events for everything else. A *link* is the connection that is used for a peer. To *dial* is to open a connection,
//! and a *hello* is the first message on it, in which a node introduces itself.

use bytes::Bytes;
use kv_core::cluster::health::MemberReport;
use kv_core::io::Input;
use kv_core::model::error::RequestError;
use kv_core::model::id::{NodeId, RequestId};
use kv_core::model::message::{Envelope, Hello};
use kv_core::model::request::{Reply, ReplyLimit, Request};
use kv_core::model::ring::layout::Layout;
use kv_core::node::NodeView;
use kv_core::peers::links::{ConnectionId, Verdict};
use tokio::sync::mpsc::{Receiver, UnboundedReceiver};
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::Caller;
use super::links::Connection;

/// Events that bypass the bounded queues.
pub(crate) enum Control {
    /// The server has begun to take the calls of other nodes.
    TakesCalls,
    /// An input for the node: a sync or job has ended, or a client cancels.
    Input(Input),
    /// A connection has closed.
    Disconnected(ConnectionId),
    /// The peer has closed a connection because it was unused.
    Unused(ConnectionId),
    /// This member could not be dialled. `nothing_listens` says that its machine has refused the TCP connection.
    DialFailed { member: NodeId, nothing_listens: bool },
    /// The link to this node is useless and must be taken down.
    Unlink(NodeId),
    /// A peer has refused this node a link, because another machine has this node's name.
    NameTaken,
    /// This node has refused a peer a link, because another machine has that peer's name.
    Namesake(Box<Hello>),
    /// A peer has refused this node a link, because it could not reach the address in this node's hello.
    Unreached,
    /// Requests the state of the node.
    View(oneshot::Sender<NodeView>),
    /// Requests the report of the node with its layout, if it is a member.
    Report(oneshot::Sender<Option<(MemberReport, Layout)>>),
    /// Send this frame to a member. It has a question or an answer that bypasses the core.
    Inquiry(NodeId, Bytes),
    /// Hand over to the other members before a stop, and report when that is done.
    HandOver(oneshot::Sender<()>),
    /// Stop once everything open is done.
    Stop,
    /// Stop at once: the node must not serve, for this reason.
    Refuse(super::Ending),
}

/// What arrives from other nodes.
pub(crate) enum Arrival {
    /// A connection over which the peer has sent its hello.
    Connected {
        /// The peer, and the queues of frames to send.
        connection: Box<Connection>,
        /// Gets the decision whether to keep it.
        verdict: oneshot::Sender<Verdict>,
    },
    /// The messages of one frame from a linked node.
    Messages {
        connection: ConnectionId,
        #[expect(clippy::vec_box, reason = "the node takes each in a box")]
        envelopes: Vec<Box<Envelope>>,
        /// The messages' share of the bytes that may wait, released once they are handled.
        permit: Option<OwnedSemaphorePermit>,
    },
}

/// A request on its way to the node.
pub(super) struct ClientRequest {
    pub(super) id: RequestId,
    pub(super) caller: Caller,
    pub(super) request: Request,
    /// How large the reply may be.
    pub(super) reply_limit: ReplyLimit,
    pub(super) answer: AnswerSender,
}

/// Sends the answer of a request to its client.
pub(super) type AnswerSender = oneshot::Sender<Result<Reply, RequestError>>;

/// The receiving ends of the queues.
pub(super) struct Queues {
    pub(super) control: UnboundedReceiver<Control>,
    /// New connections, and the small urgent messages of peers.
    pub(super) urgent: Receiver<Arrival>,
    /// All other messages of peers.
    pub(super) bulk: Receiver<Arrival>,
    /// The requests of clients, apart from watches.
    pub(super) clients: Receiver<ClientRequest>,
    pub(super) watches: Receiver<ClientRequest>,
}
