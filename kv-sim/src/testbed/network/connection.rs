//! The [`Links`] of each node: how connections get into them, fill up, and become dormant.
//!
//! Dormancy shows only after a crash or a silent cut, so that is when unused links become dormant. Nobody then notices
//! the fault. The next message waits for a dial, which wakes the link, or fails and returns the message to its sender.

use alloc::vec::Vec;

use kv_core::io::Input;
use kv_core::model::id::NodeId;
use kv_core::model::message::{Envelope, Lane};
use kv_core::model::time::{Micros, Mono};
use kv_core::peers::links::{BacklogLimits, Connection, Links, Parcel, Verdict};
use kv_core::primitives::codec;

use super::wire::SimWire;
use super::{Link, Network, Notice};

/// How long after its last message a link becomes dormant. It is much shorter than on a server, so that it happens
/// in small clusters, whose nodes all gossip with each other.
const UNUSED_MAX: Micros = Micros::from_millis(50);

/// The bandwidth of each direction, and the size of its queue, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bandwidth {
    per_second: u64,
    queue: u64,
    /// The node to whose links the limit applies, unless it applies to all.
    only: Option<u16>,
}

impl Network {
    /// Adds the machine with the next index.
    pub(crate) fn add(&mut self, id: NodeId) {
        self.nodes.push((id, Links::new(id, self.limits())));
    }

    /// The links of a node, and the id by which they know another one.
    pub(crate) fn end(&mut self, node: u16, other: u16) -> (&mut Links<SimWire>, NodeId) {
        let peer = self.nodes[usize::from(other)].0;
        (&mut self.nodes[usize::from(node)].1, peer)
    }

    /// The connection that a node takes for its link to another one.
    pub(super) fn known(&mut self, node: u16, other: u16) -> Option<u64> {
        let (links, peer) = self.end(node, other);
        links.connection(peer).map(|connection| connection.id)
    }

    /// The next thing that a node must learn about its links.
    pub(crate) fn poll(&mut self, now: Mono, node: u16) -> Option<Input> {
        let (_, links) = self.nodes.get_mut(usize::from(node))?;
        if links.is_backed_up() {
            links.review_backlogs(now);
        }
        let input = links.poll()?;
        self.unsent += u64::from(matches!(input, Input::Unsent(_)));
        self.congestions += u64::from(matches!(input, Input::Congested { congested: true, .. }));
        Some(input)
    }

    /// Passes a notice to the links of its receiver, unless a later one is already under way. Returns what has waited
    /// for the link to wake.
    pub(crate) fn take_notice(
        &mut self,
        now: Mono,
        Notice { from, to, link }: Notice,
    ) -> Vec<Parcel> {
        if self.direction(from, to).notified != link.as_ref().map(|link| link.connection) {
            return Vec::new();
        }
        let own = self.nodes[usize::from(to)].0;
        let (links, peer) = self.end(to, from);
        let connection = link.map(|Link { connection: id, hello }| Connection {
            id,
            process: (hello.boot.0, hello.incarnation.0),
            at_address: Some(hello.replica()),
            peer: hello,
            is_member: false,
            dialled_by_peer: peer < own,
            wire: SimWire::default(),
        });
        match connection.clone().filter(|_| links.is_dormant(peer)).map(|it| links.admit(now, it)) {
            Some((Verdict::Kept, held)) => return held,
            None if links.is_dormant(peer) => links.on_dial_failed(peer),
            // The network has closed the old connection before it has opened another one.
            _ => links.take_down(peer),
        }
        connection.map(|it| links.admit(now, it).1).unwrap_or_default()
    }

    /// Ends a dial that was to wake a link, if the other machine has not answered it.
    pub(crate) fn end_wake(&mut self, node: u16, other: u16) {
        let is_cut = self.is_cut(node, other) || self.is_cut(other, node);
        let (links, peer) = self.end(node, other);
        if is_cut && links.waking().any(|it| it == peer) {
            links.on_dial_failed(peer);
        }
    }

    /// Limits the bandwidth, in bytes, unless `per_second` is 0.
    pub(crate) fn limit(&mut self, per_second: u32, queue: u32) {
        let (per_second, queue) = (u64::from(per_second), u64::from(queue));
        self.bandwidth = (per_second > 0).then_some(Bandwidth { per_second, queue, only: None });
        let limits = self.limits();
        self.nodes.iter_mut().for_each(|(_, links)| links.set_limits(limits));
    }

    /// Like [`Self::limit`], for the links of one node.
    pub(crate) fn limit_node(&mut self, node: u16, per_second: u32, queue: u32) {
        self.limit(per_second, queue);
        self.bandwidth.iter_mut().for_each(|bandwidth| bandwidth.only = Some(node));
    }

    /// The limits of a server, lowered to fit the queue.
    pub(super) fn limits(&self) -> BacklogLimits {
        let full = BacklogLimits::of_share(256 << 20);
        let Some(Bandwidth { queue, .. }) = self.bandwidth else { return full };
        BacklogLimits { small: full.small.min(queue / 16), moving: queue, ..full }
    }

    /// Queues a message. Returns when its last byte has left the sender.
    pub(super) fn transmit(
        &mut self,
        now: Mono,
        (from, to): (u16, u16),
        lane: Lane,
        envelope: &Envelope,
    ) -> Mono {
        let Some(bandwidth) = self.bandwidth.filter(|_| lane == Lane::Bulk) else { return now };
        if bandwidth.only.is_some_and(|node| node != from && node != to) {
            return now;
        }
        let (links, peer) = self.end(from, to);
        let Some(wire) = links.wire(now, peer) else { return now };
        let bytes = codec::encode(envelope).len() as u64;
        let leaves = wire.add(now, bytes, envelope.message.is_copy(), bandwidth.per_second);
        links.on_queued(now, peer);
        leaves
    }

    /// Closes a connection if its queue has no room for another message. Returns whether it did.
    pub(crate) fn close_if_full(&mut self, now: Mono, (from, to): (u16, u16), lane: Lane) -> bool {
        let (links, peer) = self.end(from, to);
        let is_full = lane == Lane::Bulk && links.is_overfull(now, peer);
        if is_full {
            self.overflows += 1;
            self.close(now, from, to);
        }
        is_full
    }

    /// Lets a node close its connection to another one. What is under way on it is lost.
    pub(crate) fn close(&mut self, now: Mono, node: u16, other: u16) {
        let (closed, pair) = (self.known(node, other), (node.min(other), node.max(other)));
        let (links, peer) = self.end(node, other);
        links.take_down(peer);
        if self.connections.get(&pair).copied() == closed {
            self.connections.remove(&pair);
            self.direction(node, other).drop_queue();
            self.direction(other, node).drop_queue();
        }
        for flight in self.flights.iter_mut() {
            flight.info.lost |= flight.info.arrives > now && flight.connection == closed;
        }
    }

    /// Hides the crash of a node from another one if their link is unused.
    pub(crate) fn abandon_if_dormant(&mut self, now: Mono, crashed: u16, other: u16) {
        let open = self.connections.get(&(crashed.min(other), crashed.max(other))).copied();
        if !self.has_dormant_links || open != self.known(other, crashed) {
            return;
        }
        if self.is_unused(now, crashed, other) {
            let (links, peer) = self.end(other, crashed);
            links.make_dormant(peer);
        }
    }

    /// Lets both ends close their connection if it is unused.
    pub(crate) fn make_dormant_if_unused(&mut self, now: Mono, one: u16, other: u16) {
        let pair = (one.min(other), one.max(other));
        let open = self.connections.get(&pair).copied().filter(|_| self.has_dormant_links);
        let is_known = [self.known(one, other), self.known(other, one)] == [open; 2];
        if open.is_some() && is_known && self.is_unused(now, one, other) {
            self.connections.remove(&pair);
            for (node, other) in [(one, other), (other, one)] {
                let (links, peer) = self.end(node, other);
                links.make_dormant(peer);
            }
        }
    }

    /// Whether the link of a node is dormant, and the node has nothing to send on it.
    pub(super) fn is_unneeded(&mut self, node: u16, other: u16) -> bool {
        let (links, peer) = self.end(node, other);
        links.is_unneeded(peer)
    }

    fn is_unused(&mut self, now: Mono, one: u16, other: u16) -> bool {
        let last = self.direction(one, other).last_arrival();
        last.max(self.direction(other, one).last_arrival()) + UNUSED_MAX <= now
    }
}
