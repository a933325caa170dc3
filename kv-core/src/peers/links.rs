//! The rules for the links between nodes. They are plain values without I/O, which a shell keeps beside its node, so
//! that the server and the simulator follow the same rules.
//!
//! A *link* is what the node sees: another node that it can send to. Usually, one *connection* of the shell carries it.
//! In a large cluster, an unused link gives up its connection, and is *dormant* until it is needed.
//!
//! The messages that wait on a connection are its *backlog*. Some are *copies of writes*, on their way to another
//! replica. If those pile up, the link becomes *crowded*, and large writes wait for it. With a still larger backlog,
//! the link is *congested*, and all writes wait.
//!
//! | type | decides |
//! | --- | --- |
//! | [`Links`] | which connection is [accepted](accepting) as a link, when a link is [`dormant`], [`crowding`] and [`congestion`] |
//! | [`Liveness`] | when to ping, and when a connection is silent |
//! | [`Dialler`] | which address to dial, and when |
//! | [`AddressCheck`] | whether a linked member answers at its address |
//! | [`FirstDials`] | how long clients wait after a start |
//!
//! Left out: sockets, frames and the counting of bytes, which are behind [`Wire`].

mod accepting;
mod address_check;
mod close_reason;
mod congestion;
mod crowding;
mod dialling;
mod dormant;
mod first_dials;
mod silence;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;

pub use accepting::{HELLO_WAIT, NameClash, Verdict, orders_handshakes};
pub use address_check::AddressCheck;
pub use close_reason::CloseReason;
pub use congestion::{Backlog, BacklogLimits};
pub use dialling::{DIAL_WAIT, DialOutcome, Dialler, LINKED_WITHIN, Peers, Redial};
pub use dormant::{Parcel, connect_wait};
pub use first_dials::FirstDials;
pub use silence::{Liveness, Pulse, Traffic};

use self::accepting::Challenge;
use self::congestion::Congestion;
use self::crowding::Crowding;
use self::dormant::Dormant;
use crate::io::Input;
use crate::model::id::{NodeId, Replica};
use crate::model::message::Hello;
use crate::model::time::Mono;

/// The size of the parts into which a shell splits a large message. At 100 Mbit/s, one occupies a link for 5 ms.
pub const PART_BYTES: usize = 64 << 10;

/// Identifies a connection within this process.
pub type ConnectionId = u64;

/// Identifies one run of the program: its start time by its own wall clock, and a random number. Of two
/// processes, the one with the greater value is the newer.
pub type Process = (u64, u64);

/// The shell's end of a connection. Dropping it closes the connection.
pub trait Wire {
    /// Asks for a ping at once. Returns how many were sent before, so a greater `Self::answered` proves that the peer
    /// has answered since this call.
    fn ping(&mut self) -> u64;
    /// The number of the last ping that was answered, counted from 1.
    fn answered(&self) -> u64;
    /// Whether anything other than pings has arrived since the last call. A part of a message counts too.
    fn take_received(&mut self) -> bool;
    /// What waits to be sent.
    fn backlog(&mut self, now: Mono) -> Backlog;
    /// Closes the connection with [`CloseReason::Unused`].
    fn close_as_unused(self);
}

/// A connection over which the peer has sent its *hello*, the first message, in which it says who it is.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the names of plain fields say what they are")]
pub struct Connection<W> {
    pub id: ConnectionId,
    pub peer: Arc<Hello>,
    pub process: Process,
    /// Whether the peer was a member when it sent its hello.
    pub is_member: bool,
    /// The node that answered when the address in the peer's hello was dialled; `None` if it was not dialled.
    pub at_address: Option<Replica>,
    pub dialled_by_peer: bool,
    pub wire: W,
}

/// A link that has a connection.
#[derive(Clone, Debug)]
struct Open<W> {
    connection: Connection<W>,
    /// When the link was last seen to carry a message.
    used: Mono,
    /// Measures how fast the link sends, to tell when it is crowded.
    crowding: Crowding,
    /// Set once another process has claimed to be the peer. The challenge finds out whether the process on this
    /// connection still answers.
    challenge: Option<Box<Challenge>>,
}

/// All links of a node. After each change, the shell passes the inputs from [`poll`](Self::poll) to the node.
#[derive(Clone, Debug)]
pub struct Links<W> {
    /// The id of this node.
    own: NodeId,
    open: BTreeMap<NodeId, Open<W>>,
    dormant: BTreeMap<NodeId, Dormant>,
    limits: BacklogLimits,
    /// The open links that are being watched, because their backlog is large or has many copies of writes.
    backed_up: BTreeMap<NodeId, Congestion>,
    /// When [`Self::review`] next looks at all links.
    review_at: Mono,
    /// What the node has yet to be told.
    inputs: VecDeque<Input>,
}

impl<W: Wire> Links<W> {
    /// The links of a process that has just started.
    #[must_use]
    pub fn new(own: NodeId, limits: BacklogLimits) -> Self {
        Self {
            own,
            open: BTreeMap::new(),
            dormant: BTreeMap::new(),
            limits,
            backed_up: BTreeMap::new(),
            review_at: Mono::default(),
            inputs: VecDeque::new(),
        }
    }

    /// Changes how much may wait on links.
    pub fn set_limits(&mut self, limits: BacklogLimits) {
        self.limits = limits;
    }

    // What the shell asks.

    /// The next input for the node.
    pub fn poll(&mut self) -> Option<Input> {
        self.inputs.pop_front()
    }

    /// The connection that is currently the link to a node.
    #[must_use]
    pub fn connection(&self, peer: NodeId) -> Option<&Connection<W>> {
        self.open.get(&peer).map(|link| &link.connection)
    }

    /// The hello of every linked node.
    pub fn hellos(&self) -> impl Iterator<Item = &Hello> {
        let open = self.open.values().map(|link| &*link.connection.peer);
        open.chain(self.dormant.values().map(Dormant::peer))
    }

    /// The wire on which to queue a message now. Marks the link as used. If there is no wire, give the message to
    /// [`Self::hold`], which keeps it for a dormant link.
    pub fn wire(&mut self, now: Mono, peer: NodeId) -> Option<&mut W> {
        let link = self.open.get_mut(&peer)?;
        link.used = now;
        Some(&mut link.connection.wire)
    }

    // The end of a link.

    /// Handles the end of a connection, which need not be a link.
    pub fn on_closed(&mut self, connection: ConnectionId) {
        if let Some(peer) = self.peer_on(connection) {
            self.take_down(peer);
        }
    }

    /// Takes down the link to a node. If the link was dormant, this node first gets back the messages that have waited
    /// for a connection.
    pub fn take_down(&mut self, peer: NodeId) {
        self.backed_up.remove(&peer);
        let dormant_peer = self.dormant.remove(&peer).map(|link| link.give_up(&mut self.inputs));
        let open_peer = self.open.remove(&peer).map(|link| link.connection.peer);
        if let Some(hello) = open_peer.or(dormant_peer) {
            self.inputs.push_back(Input::Link { peer: Arc::unwrap_or_clone(hello), up: false });
        }
    }

    // Backlogs. `crowding.observe` records the backlog, and returns whether it has many copies of writes.

    /// Notes that the backlog of a link has grown, and begins to watch the link if that backlog is of concern.
    pub fn on_queued(&mut self, now: Mono, peer: NodeId) {
        let backlog = backlog_of(&mut self.open, now, peer);
        let has_many_copies =
            self.open.get_mut(&peer).is_some_and(|link| link.crowding.observe(now, backlog));
        if has_many_copies || self.limits.is_large(backlog) {
            let congestion =
                self.backed_up.entry(peer).or_insert_with(|| Congestion::new(now, backlog));
            congestion.observe(now, backlog);
        }
    }

    /// Whether the shell must close a link, because its backlog takes too much memory. It must not drop single
    /// messages instead: the protocols rely on a link that stays up losing nothing.
    #[must_use]
    pub fn is_overfull(&self, now: Mono, peer: NodeId) -> bool {
        let Some(congestion) = self.backed_up.get(&peer) else { return false };
        let all_bytes = self.backed_up.values().map(Congestion::bytes).sum();
        congestion.is_overfull(now, self.limits, all_bytes)
    }

    /// Whether [`Self::review_backlogs`] is due before the node's next input.
    #[must_use]
    pub fn is_backed_up(&self) -> bool {
        !self.backed_up.is_empty()
    }

    /// Tells the node which links have become crowded or congested, or no longer are.
    pub fn review_backlogs(&mut self, now: Mono) {
        let watched_links = self.backed_up.len() as u64;
        self.backed_up.retain(|&peer, congestion| {
            let backlog = backlog_of(&mut self.open, now, peer);
            congestion.observe(now, backlog);
            // Each of the two updates returns the new state only if it has changed.
            if let Some(congested) = congestion.update_congested(now, self.limits, watched_links) {
                self.inputs.push_back(Input::Congested { peer, congested });
            }

            let has_many_copies =
                self.open.get_mut(&peer).is_some_and(|open| open.crowding.observe(now, backlog));
            if let Some(crowded) = congestion.update_crowded(now, has_many_copies) {
                self.inputs.push_back(Input::Crowded { peer, crowded });
            }

            // The link is watched until its backlog is small again.
            has_many_copies || self.limits.is_large(backlog)
        });
    }

    // Helpers.

    /// Makes a connection the link to its peer.
    fn insert(&mut self, now: Mono, connection: Connection<W>) {
        self.open.insert(
            connection.peer.node,
            Open { connection, used: now, challenge: None, crowding: Crowding::new(now) },
        );
    }

    /// The node whose link is this connection, if it is a link.
    fn peer_on(&self, connection: ConnectionId) -> Option<NodeId> {
        self.open.iter().find(|(_, link)| link.connection.id == connection).map(|(peer, _)| *peer)
    }
}

/// The backlog of the link to a node; empty if it has no connection.
fn backlog_of(open: &mut BTreeMap<NodeId, Open<impl Wire>>, now: Mono, peer: NodeId) -> Backlog {
    open.get_mut(&peer).map(|link| link.connection.wire.backlog(now)).unwrap_or_default()
}
