//! The boundary of a node: the parameters with which it starts ([`Boot`]), its inputs, and its outputs.
//!
//! A node has no sockets, clocks or threads. The code around it, its *shell*, passes one [`Input`] and the time to
//! [`Node::handle`](crate::node::Node::handle), then calls [`Node::poll`](crate::node::Node::poll) until nothing is
//! left. The shell carries out each [`Output`] and waits for the next input, but no longer than until
//! [`Node::next_deadline`](crate::node::Node::next_deadline). A recording of every `(now, input)` and of the disk's
//! answers is enough to replay a node exactly.

pub mod outbox;

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::Serialize;

use crate::model::auth::{AccessRules, Caller};
use crate::model::error::RequestError;
use crate::model::event::Event;
use crate::model::id::{GroupId, JobId, LogPosition, NodeId, PrefetchId, RequestId};
use crate::model::limit::Scale;
use crate::model::message::{Envelope, Hello, Lane};
use crate::model::release::Release;
use crate::model::request::{Reply, ReplyLimit, Request};
use crate::model::ring::Placement;
use crate::model::ring::sharding::ContextKey;
use crate::storage::disk::DiskError;
use crate::storage::{Job, JobResult, Prefetch, StoreOptions};

/// The parameters with which a node is opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Boot {
    /// The node's name. Its [`NodeId`] is derived from it.
    pub name: String,
    /// The address at which other nodes reach this one, as `HOST:PORT`.
    pub address: String,
    /// The seed for all randomness of the node, drawn by the shell.
    pub entropy: u64,
    /// The key that signs causal contexts. The shell draws it separately, because `entropy` could be worked out from
    /// the ids that the node generates. It counts only if this node founds a cluster.
    pub context_key: ContextKey,
    /// The number of partitions, a power of two. It counts only if this node founds a cluster.
    pub partitions: u16,
    /// The number of shards of the strong keyspace, at least 1. It counts only if this node founds a
    /// cluster.
    pub shards: u32,
    /// How the node finds its cluster if its data folder is new.
    pub founding: Founding,
    /// The node's weight and zone. If they differ from those of its last start, partitions move.
    pub placement: Placement,
    /// The program that the node runs. Only a simulation has a reason to pass anything but the default.
    pub release: Release,
    /// The sizes and limits of the node's store.
    pub storage: StoreOptions,
    /// How far the built-in limits are lowered, for a memory budget or for a simulation.
    pub scale: Scale,
    /// How the node enforces users and roles, such as how long it may go on serving by outdated rights.
    pub access: AccessRules,
}

/// How a node with a new data folder finds its cluster. A node that is already a member stays in its
/// cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Founding {
    /// Found a cluster with this node as its only member, at once.
    Alone,
    /// Like [`Self::Alone`], but first listen for a moment. If a cluster that counts this node as a member links to it
    /// meanwhile, join that one. So a first node that has lost its disk can be started as before.
    First,
    /// Ask every linked node to be admitted to its cluster.
    Join,
    /// Found a cluster together with the listed nodes. One of them founds it once a majority has no data
    /// and agrees, and the others join. If a node that answers already belongs to a cluster, they all
    /// join that one instead.
    Listed {
        /// The names of the listed nodes, including this one. All nodes must be given the same names, in
        /// any order.
        nodes: Vec<String>,
    },
    /// Like [`Self::Join`], for a former member whose data folder was [renewed](crate::node::renew). While the node
    /// waits to be admitted, it reports that it is rejoining.
    Rejoin,
}

/// Something that happened to a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum Input {
    /// A message arrived from another node.
    Message(Box<Envelope>),
    /// A client sent a request.
    Request {
        /// Chosen by the shell, and unique among the open requests of the node.
        id: RequestId,
        /// Who asks. The node checks their rights.
        caller: Caller,
        /// What the client asks for.
        request: Box<Request>,
        /// How large the reply may be.
        reply_limit: ReplyLimit,
    },
    /// A client no longer waits for its answer. An operation that has begun may still take effect.
    Cancel {
        /// The request that the client has given up.
        id: RequestId,
    },
    /// A link to another node came up or went down. Two nodes have one link, whichever of them dialled.
    Link {
        /// How the node at the other end introduced itself.
        peer: Hello,
        /// Whether the link is up now.
        up: bool,
    },
    /// The sync requested by [`Output::Sync`] has ended.
    Synced {
        /// If the sync succeeded, the log is durable up to this position.
        upto: LogPosition,
        /// Whether the sync succeeded. [`DiskError::Full`] says that no write is lost, so that the node can request the
        /// sync again. Any other error halts the node.
        result: Result<(), DiskError>,
    },
    /// A job started by [`Output::Job`] has ended.
    JobDone {
        /// The id from [`Output::Job`].
        id: JobId,
        /// What the job has produced.
        result: Result<JobResult, DiskError>,
    },
    /// The time of [`Node::next_deadline`](crate::node::Node::next_deadline) has come.
    Timer,
    /// The process is going to stop. The node hands its work over to others, but still serves requests. The
    /// shell should wait for [`Node::has_handed_over`](crate::node::Node::has_handed_over), within a time limit.
    Stopping,
    /// A message never left this node, because no connection could be opened for it. The shell must then report the
    /// link as down. Without this input, the node assumes that the message may have arrived.
    Unsent(Box<Envelope>),
    /// Whether a link works, but is so slow that [writes for the replica](crate::model::message::Message::is_copy) at
    /// its other end pile up. While a link is congested, new writes that must be copied over it are refused as busy.
    /// A link that goes down is no longer congested.
    Congested {
        /// The node at the other end.
        peer: NodeId,
        /// Whether the link is congested now.
        congested: bool,
    },
    /// An attempt to open a link to a member has failed. A starting node waits for the other members before it treats
    /// its copy of the users as [current](crate::node::Node::users_current_until). Without this input, it waits several
    /// seconds for a member that is down.
    Unreachable {
        /// The member.
        peer: NodeId,
    },
    /// A milder form of [`Self::Congested`]: fewer writes have piled up, and only large new ones are refused.
    Crowded {
        /// The node at the other end.
        peer: NodeId,
        /// Whether the link is crowded now.
        crowded: bool,
    },
    /// The election timer of the node's replica in this group runs out now. The web playground uses this to show an
    /// election.
    ElectionTimeout(GroupId),
    /// A read started by [`Output::Prefetch`] has ended.
    Prefetched {
        /// The id from [`Output::Prefetch`].
        id: PrefetchId,
        /// What [`Prefetch::run`] has returned.
        bytes: Option<Bytes>,
    },
    /// Several messages that have arrived together. See [`Input::of_messages`].
    Frame(Frame),
    /// The host of a member has refused a connection: nothing listens at the member's address. Without this input, the
    /// Raft groups that the member has led wait for their election timeouts.
    DialRefused {
        /// The member.
        peer: NodeId,
    },
}

/// Messages of reads and writes of `eventual`, in the order of their arrival.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[expect(clippy::vec_box, reason = "they arrive in boxes")]
pub struct Frame(pub(crate) Vec<Box<Envelope>>);

impl Input {
    /// The inputs for messages that have arrived together. Consecutive messages that are each about one key become an
    /// [`Input::Frame`]. The node logs the writes of a frame as one record, and confirms them together. Frames only
    /// save time: a shell may also pass each message as [`Input::Message`].
    pub fn of_messages(
        envelopes: impl IntoIterator<Item = Box<Envelope>>,
    ) -> impl Iterator<Item = Self> {
        let is_joinable = |envelope: &Envelope| envelope.message.is_about_one_key();
        let mut envelopes = envelopes.into_iter().peekable();
        core::iter::from_fn(move || {
            let first = envelopes.next()?;
            let starts_frame =
                is_joinable(&first) && envelopes.peek().is_some_and(|next| is_joinable(next));
            if !starts_frame {
                return Some(Self::Message(first));
            }

            let rest = core::iter::from_fn(|| envelopes.next_if(|next| is_joinable(next)));
            Some(Self::Frame(Frame(core::iter::once(first).chain(rest).collect())))
        })
    }

    /// The message of this input, or the first of its frame.
    #[must_use]
    pub fn first_message(&self) -> Option<&Envelope> {
        match self {
            Self::Message(envelope) => Some(envelope),
            Self::Frame(Frame(envelopes)) => envelopes.first().map(Box::as_ref),
            _ => None,
        }
    }
}

/// Something for the shell to do at once. The node itself holds messages and replies back until
/// everything they depend on is durable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum Output {
    /// Send a message. If the lane is full, close the link: never drop one message and send a later one.
    Send {
        /// Which of the link's two queues takes the message: the urgent one, or the one for bulk data.
        lane: Lane,
        /// The message, with its sender and its recipient.
        envelope: Box<Envelope>,
    },
    /// Answer a client.
    Reply {
        /// The client's request.
        id: RequestId,
        /// The reply, or an error that tells whether anything may have changed.
        result: Result<Reply, RequestError>,
    },
    /// Make the log durable up to a position, then report [`Input::Synced`]. At most one sync is
    /// outstanding. An idle node repeats its last position, to find out whether the disk still answers.
    Sync {
        /// The position to sync up to.
        upto: LogPosition,
    },
    /// Run a job of the store, such as writing or merging tables, outside the node. Then report [`Input::JobDone`].
    Job {
        /// The id to report with the result.
        id: JobId,
        /// The work to do.
        job: Box<Job>,
    },
    /// Something happened in the node: for logs, counters and observers.
    Event(Event),
    /// Read a block outside the node, then report [`Input::Prefetched`]. Up to 64 such reads are outstanding, and none
    /// should wait for another.
    Prefetch {
        /// The id to report with the result.
        id: PrefetchId,
        /// What to read.
        read: Prefetch,
    },
}
