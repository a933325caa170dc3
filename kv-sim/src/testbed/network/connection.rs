//! Keeps each node's view of its connections up to date, and simulates limited bandwidth and dormant links.
//!
//! Each node has the same [`Links`] as on a server, which decide what the node is told about its peers. This file does
//! for them what a server's sockets do. The network knows which connections really exist. A node's `Links` lag behind,
//! until a [`Notice`] about the change arrives.
//!
//! A *dormant* link counts as up, but has closed its unused connection. On a server, links become dormant all the time.
//! But that makes a difference only after a crash, or after a cut that also loses pings. So the simulator makes unused
//! links dormant just when such a fault occurs.
//!
//! Without a connection that could break, nobody notices the fault at first. The next message waits for a *dial*, an
//! attempt to open a connection. The dial either *wakes* the link, or fails and returns the message to its sender.

use alloc::vec::Vec;

use kv_core::io::Input;
use kv_core::model::id::NodeId;
use kv_core::model::message::{Envelope, Lane};
use kv_core::model::time::{Micros, Mono};
use kv_core::peers::links::{BacklogLimits, Connection, Links, PART_BYTES, Parcel, Verdict};
use kv_core::primitives::codec;

use super::wire::{Outgoing, SimWire};
use super::{Link, Network, NodeLinks, Notice, pair};

/// How a message leaves its sender.
#[derive(Clone, Copy, Debug)]
pub(super) struct Departure {
    /// When its last byte has left.
    pub(super) at: Mono,
    /// Whether later messages of its lane may leave before it.
    pub(super) can_be_overtaken: bool,
}

/// How long after its last message a link becomes dormant. It is much shorter than on a server, so that it happens
/// in small clusters, whose nodes all gossip with each other.
const UNUSED_MAX: Micros = Micros::from_millis(50);

/// The memory from which the limits of a node's queues are derived, in bytes.
const BACKLOG_SHARE: u64 = 256 << 20;

/// A limit on the bulk data in each direction of a link. Urgent messages are not limited.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bandwidth {
    /// How many bytes leave the sender in a second.
    per_second: u64,
    /// How many bytes may wait at the sender before it closes the connection.
    queue: u64,
    /// The node to whose links the limit applies; `None` if it applies to all links.
    only: Option<u16>,
}

impl Network {
    // Each node's view of its connections.

    /// Adds the machine with the next index.
    pub(crate) fn add(&mut self, id: NodeId) {
        let links = Links::new(id, self.backlog_limits());
        self.nodes.push(NodeLinks { id, links });
    }

    /// A node's own view of its links.
    pub(crate) fn links_of(&mut self, node: u16) -> &mut Links<SimWire> {
        &mut self.nodes[usize::from(node)].links
    }

    /// The id of the node with this index. `Links` names peers by their ids.
    pub(crate) fn id_of(&self, node: u16) -> NodeId {
        self.nodes[usize::from(node)].id
    }

    /// The number of the connection that a node believes it has to another one. The network may have closed it.
    pub(super) fn known_connection(&mut self, node: u16, other: u16) -> Option<u64> {
        let peer = self.id_of(other);
        self.links_of(node).connection(peer).map(|connection| connection.id)
    }

    /// Takes the next thing that a node must learn about its links, and counts it for the statistics of the run.
    pub(crate) fn next_link_input(&mut self, now: Mono, node: u16) -> Option<Input> {
        let links = &mut self.nodes.get_mut(usize::from(node))?.links;
        // While bytes wait on a link, the passing of time alone can make the link congested, or end that.
        if links.is_backed_up() {
            links.review_backlogs(now);
        }

        let input = links.poll()?;
        match input {
            Input::Unsent(_) => self.unsent += 1,
            Input::Congested { congested: true, .. } => self.congestions += 1,
            _ => {}
        }
        Some(input)
    }

    /// Tells the links of a notice's receiver that a connection has opened or closed. Returns the messages that have
    /// waited for a dormant link to wake, which the caller must now send.
    pub(crate) fn apply_notice(&mut self, now: Mono, notice: Notice) -> Vec<Parcel> {
        let Notice { from, to, link } = notice;

        // `announced_connection` is what the latest notice in this direction says. If this notice differs from it, a
        // later one is already in flight, and this one is obsolete.
        let announced = link.as_ref().map(|link| link.connection);
        if self.direction(from, to).announced_connection != announced {
            return Vec::new();
        }

        let own_id = self.id_of(to);
        let peer = self.id_of(from);
        let links = self.links_of(to);
        let Some(Link { connection: id, hello }) = link else {
            // The connection is gone. On a dormant link, only a dial can have shown that.
            if links.is_dormant(peer) {
                links.on_dial_failed(peer);
            } else {
                links.take_down(peer);
            }
            return Vec::new();
        };

        // Describe the connection as a server would after its handshake. The node with the lower id counts as the one
        // that has dialled, and every node is found at the address that it states.
        let connection = Connection {
            id,
            process: (hello.boot.0, hello.incarnation.0),
            at_address: Some(hello.replica()),
            peer: hello,
            is_member: false,
            dialled_by_peer: peer < own_id,
            wire: SimWire::default(),
        };

        // A dormant link wakes without going down first, if it accepts the new connection. `held` are the messages that
        // have waited for it.
        if links.is_dormant(peer)
            && let (Verdict::Kept, held) = links.admit(now, connection.clone())
        {
            return held;
        }

        // The receiver may still have its old connection. The network has closed that one before opening the new one.
        links.take_down(peer);
        let (_, held) = links.admit(now, connection);
        held
    }

    /// Lets a node close its connection to another one. What is in flight on it is lost.
    pub(crate) fn close(&mut self, now: Mono, node: u16, other: u16) {
        let closed = self.known_connection(node, other);
        let peer = self.id_of(other);
        self.links_of(node).take_down(peer);

        // The network may already have a newer connection, of which the node does not know yet. That one stays.
        let pair = pair(node, other);
        if self.connections.get(&pair).copied() == closed {
            self.connections.remove(&pair);
            self.direction(node, other).forget_arrival_times();
            self.direction(other, node).forget_arrival_times();
        }

        // Even if the connection was replaced, messages may still be in flight on it.
        for flight in self.flights.iter_mut() {
            if flight.info.arrives > now && flight.connection == closed {
                flight.info.lost = true;
            }
        }
    }

    // Limited bandwidth.

    /// Lets each link send `per_second` bytes in a second, with up to `queue` bytes waiting. A `per_second` of 0
    /// removes the limit.
    pub(crate) fn limit_bandwidth(&mut self, per_second: u32, queue: u32) {
        let bandwidth =
            Bandwidth { per_second: u64::from(per_second), queue: u64::from(queue), only: None };
        self.bandwidth = if per_second > 0 { Some(bandwidth) } else { None };

        let limits = self.backlog_limits();
        for node in &mut self.nodes {
            node.links.set_limits(limits);
        }
    }

    /// Like [`Self::limit_bandwidth`], for the links of one node.
    pub fn limit_bandwidth_of(&mut self, node: u16, per_second: u32, queue: u32) {
        self.limit_bandwidth(per_second, queue);
        if let Some(bandwidth) = &mut self.bandwidth {
            bandwidth.only = Some(node);
        }
    }

    /// The limits that a server has for the bytes that wait on a link, lowered to fit the simulated queue.
    pub(super) fn backlog_limits(&self) -> BacklogLimits {
        let full = BacklogLimits::of_share(BACKLOG_SHARE);
        let Some(Bandwidth { queue, .. }) = self.bandwidth else { return full };
        // `Links` ignores a backlog of up to `small` bytes, so `small` must be only a fraction of the queue. `moving`
        // is the limit for a link that still sends: with a larger backlog, even such a link is closed.
        BacklogLimits { small: full.small.min(queue / 16), moving: queue, ..full }
    }

    /// Queues a message. It leaves at once, unless a limit applies.
    pub(super) fn queue_at_sender(
        &mut self,
        now: Mono,
        from: u16,
        to: u16,
        lane: Lane,
        envelope: &Envelope,
    ) -> Departure {
        let at_once = Departure { at: now, can_be_overtaken: false };
        let Some(bandwidth) = self.bandwidth else { return at_once };
        let is_link_limited = bandwidth.only.is_none_or(|node| node == from || node == to);
        if lane != Lane::Bulk || !is_link_limited {
            return at_once;
        }

        let peer = self.id_of(to);
        let links = self.links_of(from);
        // Without a connection, the message is lost anyway.
        let Some(wire) = links.wire(now, peer) else { return at_once };

        let bytes = codec::encode(envelope).len();
        let is_copy = envelope.message.is_copy();
        let can_be_overtaken = bytes > PART_BYTES && envelope.message.is_independent();
        let message = Outgoing { bytes: bytes as u64, is_copy, can_be_overtaken };
        let at = wire.add(now, message, bandwidth.per_second);
        links.on_queued(now, peer);
        Departure { at, can_be_overtaken }
    }

    /// Closes a connection if its queue has no room for another message. Returns whether it did.
    pub(crate) fn close_if_full(&mut self, now: Mono, from: u16, to: u16, lane: Lane) -> bool {
        let peer = self.id_of(to);
        let links = self.links_of(from);
        let is_full = lane == Lane::Bulk && links.is_overfull(now, peer);
        if is_full {
            self.overflows += 1;
            self.close(now, from, to);
        }
        is_full
    }

    // Dormant links.

    /// Hides the crash of a node from another one if their link is unused, by making the other node's end dormant.
    pub(crate) fn hide_crash_if_unused(&mut self, now: Mono, crashed: u16, other: u16) {
        let open = self.connections.get(&pair(crashed, other)).copied();
        // If the other node's view is out of date, a notice is still in flight to it, so the link is not unused.
        let is_view_current = open == self.known_connection(other, crashed);
        if !self.has_dormant_links || !is_view_current {
            return;
        }

        if self.is_unused(now, crashed, other) {
            self.make_dormant(other, crashed);
        }
    }

    /// Lets both ends close their connection if it is unused.
    pub(crate) fn make_dormant_if_unused(&mut self, now: Mono, one: u16, other: u16) {
        let pair = pair(one, other);
        let open = self.connections.get(&pair).copied();
        if !self.has_dormant_links || open.is_none() {
            return;
        }

        let is_known_to_both =
            self.known_connection(one, other) == open && self.known_connection(other, one) == open;
        if is_known_to_both && self.is_unused(now, one, other) {
            self.connections.remove(&pair);
            self.make_dormant(one, other);
            self.make_dormant(other, one);
        }
    }

    /// Makes a node's end of a link dormant.
    fn make_dormant(&mut self, node: u16, other: u16) {
        let peer = self.id_of(other);
        self.links_of(node).make_dormant(peer);
    }

    /// Whether nothing has arrived in either direction for [`UNUSED_MAX`].
    fn is_unused(&mut self, now: Mono, one: u16, other: u16) -> bool {
        // The latest arrival in each direction. It lies in the future while a message is in flight.
        let last_there = self.direction(one, other).last_arrival();
        let last_back = self.direction(other, one).last_arrival();
        last_there.max(last_back) + UNUSED_MAX <= now
    }

    /// Whether the link of a node is dormant, and the node has nothing to send on it.
    pub(super) fn is_dormant_and_idle(&mut self, node: u16, other: u16) -> bool {
        let peer = self.id_of(other);
        self.links_of(node).is_unneeded(peer)
    }

    /// Whether a node waits for a connection, so that its dormant link to another one can wake.
    pub(super) fn is_dialling_to_wake(&mut self, node: u16, other: u16) -> bool {
        let peer = self.id_of(other);
        self.links_of(node).waking().any(|waking| waking == peer)
    }

    /// Called when the time is up for a dial that was to wake a link. The dial fails if a cut has swallowed it.
    pub(crate) fn time_out_dial(&mut self, node: u16, other: u16) {
        if self.is_cut_either_way(node, other) && self.is_dialling_to_wake(node, other) {
            let peer = self.id_of(other);
            self.links_of(node).on_dial_failed(peer);
        }
    }
}
