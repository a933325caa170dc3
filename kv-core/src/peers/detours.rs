//! Detours: how two members without a link reach each other through others.
//!
//! If the link between n1 and n3 is cut, but both reach n2, their messages travel through n2. The member that searches
//! for such a path is the *seeker*, and the one that it looks for is the *target* ([`search`]). These two are the
//! *ends* of the detour. What travels along it is *cargo*: a message, a report of a load, or the order to close. A
//! *load* means that writes pile up on some link, so that new ones should wait: only large ones if the link is
//! *crowded*, and all if it is *congested*.
//!
//! The node reports its real links to [`Detours`], and gets back each [`Change`] in whom it can reach. To the
//! protocols, a detour is a link like any other: it comes up, keeps the order of messages, can have a load, and goes
//! down if a message may be lost. So none of them has to know about partial partitions (Alfatafta et al., "Toward a
//! Generic Fault Tolerance Technique for Partial Network Partitioning", 2020).
//!
//! Each member on the path remembers the detour, and closes it when one of its two links goes down. When the link
//! between the ends returns, they use it at once. The protocols are not told, and the detour stays open, so what is
//! still under way arrives.
//!
//! Left out: finding the shortest path, and sharing the load among several.

mod search;
mod trails;

use alloc::boxed::Box;
use alloc::collections::btree_map::Entry;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use self::trails::Trails;
use crate::io::Output;
use crate::io::outbox::Outbox;
use crate::model::event::DropReason;
use crate::model::id::{LogPosition, NodeId};
use crate::model::message::correlation_base;
use crate::model::message::detour::{Cargo, DetourId, DetourMessage, Load};
use crate::model::message::{CorrelationId, Envelope, Hello, Lane, Message};
use crate::model::ring::layout::Layout;

/// What [`Detours`] needs from its node.
pub(crate) struct Env<'a> {
    pub(crate) me: &'a Hello,
    /// `None` unless this node is a member.
    pub(crate) layout: Option<&'a Layout>,
    pub(crate) out: &'a mut Outbox,
}

/// What the rest of the node learns about its links and detours.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    /// A node can be reached, or no longer.
    Link { peer: Hello, up: bool },
    /// The link to a member has taken the place of its detour.
    Direct(NodeId),
    /// Some link on the way to a node has this load, or none has it any more.
    Load { peer: NodeId, load: Load, has_load: bool },
    /// A member looks for a detour to this node, although this node believes that it can reach the member. Their link
    /// may be *dormant*: up, but without a connection. This node must send a message on the link to test it.
    Doubt(NodeId),
    /// A message has come by a detour.
    Arrived(Box<Envelope>),
}

/// The detours of one node.
#[derive(Clone, Debug)]
pub(crate) struct Detours {
    /// The real links, each with its loads.
    links: BTreeMap<NodeId, BTreeSet<Load>>,
    /// The detours that end at this node, or lead through it.
    open: BTreeMap<DetourId, Detour>,
    /// The members that this node reaches by a detour, and not by a link.
    far_ends: BTreeMap<NodeId, FarEnd>,
    /// Which neighbour has brought the latest heartbeat of each member. A search for that member goes there next.
    trails: Trails,
    /// The number in the id of the last detour that this node has opened.
    last_number: CorrelationId,
    /// What the node has yet to be told.
    changes: VecDeque<Change>,
}

/// The path of a detour, as a member on it sees it.
///
/// On the path n1, n2, n3, n4, where n1 is the seeker, n3 has `to_seeker` = n2, n1 and `to_target` = n4. An end of the
/// detour has one empty side.
#[derive(Clone, Debug)]
struct Detour {
    /// The members up to the seeker, which has searched for the path. The nearest comes first.
    to_seeker: Vec<NodeId>,
    /// The members up to the target of the search. The nearest comes first.
    to_target: Vec<NodeId>,
}

/// The far end of a detour that begins at this node.
#[derive(Clone, Debug)]
struct FarEnd {
    peer: Hello,
    /// The detour on which this node sends.
    id: DetourId,
    /// The loads on the detour, each with the member that has reported it for its next link.
    loads: BTreeSet<(NodeId, Load)>,
}

impl Detour {
    /// Splits a path at this node. Both sides are empty unless this node is on the path exactly once.
    fn along(path: &[NodeId], me: NodeId) -> Self {
        let sides: Vec<&[NodeId]> = path.split(|node| *node == me).collect();
        match sides[..] {
            [before, after] => Self {
                to_seeker: before.iter().rev().copied().collect(),
                to_target: after.to_vec(),
            },
            _ => Self { to_seeker: Vec::new(), to_target: Vec::new() },
        }
    }

    /// The next member towards the seeker, and the next one towards the target.
    fn neighbours(&self) -> [Option<NodeId>; 2] {
        [self.to_seeker.first().copied(), self.to_target.first().copied()]
    }

    fn has_neighbour(&self, node: NodeId) -> bool {
        self.neighbours().contains(&Some(node))
    }

    /// If this node is an end of the detour, the members from its neighbour to the other end. Otherwise nothing.
    fn ahead(&self) -> &[NodeId] {
        if self.to_seeker.is_empty() {
            &self.to_target
        } else if self.to_target.is_empty() {
            &self.to_seeker
        } else {
            &[]
        }
    }

    /// The other end of the detour, if this node is one end.
    fn far_end(&self) -> Option<NodeId> {
        self.ahead().last().copied()
    }
}

impl Detours {
    pub(crate) fn new(me: &Hello) -> Self {
        Self {
            links: BTreeMap::new(),
            open: BTreeMap::new(),
            far_ends: BTreeMap::new(),
            trails: Trails::default(),
            last_number: correlation_base(me.incarnation, me.boot),
            changes: VecDeque::new(),
        }
    }

    // What the node asks.

    pub(crate) fn next_change(&mut self) -> Option<Change> {
        self.changes.pop_front()
    }

    /// The members through which this node reaches another one. There are none unless it takes a detour.
    pub(crate) fn between(&self, peer: NodeId) -> &[NodeId] {
        let Some(end) = self.far_ends.get(&peer) else { return &[] };
        let Some(detour) = self.open.get(&end.id) else { return &[] };
        detour.ahead().split_last().map_or(&[], |(_, between)| between)
    }

    /// Reroutes an outgoing message whose receiver is reached by a detour: wraps it, and addresses it to the first
    /// member on the path. Any other output is returned as it is.
    pub(crate) fn divert(&self, mut output: Output) -> Output {
        if let Output::Send { lane, envelope } = &mut output
            && let Some(end) = self.far_ends.get(&envelope.to)
            && let Some(&next) = self.between(envelope.to).first()
        {
            let message = DetourMessage::Pass(end.id, Cargo::of(*lane, envelope));
            envelope.to = next;
            envelope.message = Message::Detour(Box::new(message));
        }
        output
    }

    // What the node reports.

    /// Handles a real link that has come up or gone down.
    pub(crate) fn on_link(&mut self, env: &mut Env<'_>, peer: Hello, up: bool) {
        let node = peer.node;
        let replaces_detour =
            up && self.far_ends.get(&node).is_some_and(|end| is_same_process(&end.peer, &peer));
        if replaces_detour {
            // The peer stays reachable, so the protocols see no new link. Only the loads of the detour no longer apply.
            self.far_ends.remove(&node);
            self.changes.push_back(Change::Direct(node));
            self.changes.extend([Load::Crowded, Load::Congested].map(|load| Change::Load {
                peer: node,
                load,
                has_load: false,
            }));
        } else {
            // The link has gone down, or leads to a process that no detour reaches, such as a peer that has restarted.
            // Either way, any detour to the peer ends.
            self.close_all_to(env, node);
            self.changes.push_back(Change::Link { peer, up });
        }

        if up {
            self.links.insert(node, BTreeSet::new());
        } else {
            // The detours that led over this link end, and the peer itself may now need one.
            self.links.remove(&node);
            self.relay_on_all(env, node, &Cargo::Close);
            self.seek(env, node);
        }
    }

    /// Tells this node, and the ends of all detours that use a link, that the link has a load or no longer has it.
    pub(crate) fn on_load(&mut self, env: &mut Env<'_>, peer: NodeId, load: Load, has_load: bool) {
        if let Some(loads) = self.links.get_mut(&peer) {
            insert_or_remove(loads, load, has_load);
        }
        self.changes.push_back(Change::Load { peer, load, has_load });
        self.relay_on_all(env, peer, &Cargo::Load(env.me.node, load, has_load));
    }

    /// Handles a message about a detour.
    pub(crate) fn on_message(&mut self, env: &mut Env<'_>, from: NodeId, message: DetourMessage) {
        match message {
            DetourMessage::Seek(search) => self.on_seek(env, search),
            // A detour consists of links, and not of other detours.
            _ if !self.links.contains_key(&from) => env.out.dropped(from, DropReason::Misdirected),
            DetourMessage::Open { id, search, target } => {
                self.on_open(env, Some(from), id, search, target);
            }
            DetourMessage::Pass(id, cargo) => self.relay(env, from, id, cargo),
        }
    }

    // Keeping the detours, and moving cargo along them.

    /// Adds a detour. If it ends here, `peer` is at its other end.
    fn insert(&mut self, env: &mut Env<'_>, id: DetourId, detour: Detour, peer: Option<Hello>) {
        let neighbours = detour.neighbours();
        self.open.insert(id, detour);
        if let Some(peer) = peer
            && let Entry::Vacant(place) = self.far_ends.entry(peer.node)
        {
            place.insert(FarEnd { peer: peer.clone(), id, loads: BTreeSet::new() });
            self.changes.push_back(Change::Link { peer, up: true });
        }

        // The ends must learn of the loads that this node's links on the detour already have. Take the detour n1, n2,
        // n3, with a load on the link from n2 to n3. It is n1 that sends over this link. So n2 handles the report as
        // if it had come from n3, and `relay` sends it on to n1.
        for node in neighbours.into_iter().flatten() {
            for load in self.links.get(&node).cloned().unwrap_or_default() {
                let has_load = true;
                self.relay(env, node, id, Cargo::Load(env.me.node, load, has_load));
            }
        }
    }

    /// Acts as if the neighbour `from` had sent this cargo on each detour that leads through it.
    fn relay_on_all(&mut self, env: &mut Env<'_>, from: NodeId, cargo: &Cargo) {
        let through = self.open.iter().filter(|(_, detour)| detour.has_neighbour(from));
        for id in through.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.relay(env, from, id, cargo.clone());
        }
    }

    /// Passes on what has come along a detour, or receives it if the detour ends here.
    fn relay(&mut self, env: &mut Env<'_>, from: NodeId, id: DetourId, cargo: Cargo) {
        let Some(detour) = self.open.get(&id).filter(|detour| detour.has_neighbour(from)) else {
            // The detour is unknown, so the sender is told to close it, but only after a message on the urgent lane. A
            // link has two queues, or lanes, and detours are opened on the urgent one. A message on the other lane may
            // just have overtaken the opening.
            if let Cargo::Message { lane: Lane::Urgent, .. } = cargo {
                send(env, from, DetourMessage::Pass(id, Cargo::Close));
            }
            return;
        };

        let neighbours = detour.neighbours();
        let far_end = detour.far_end();
        if cargo == Cargo::Close {
            self.open.remove(&id);
        }
        if let Some(peer) = far_end {
            self.receive(env, peer, id, &cargo);
        } else if let Some(next) = neighbours.into_iter().flatten().find(|node| *node != from) {
            send(env, next, DetourMessage::Pass(id, cargo));
        }
    }

    /// Handles cargo that has reached this node as the end of a detour. `peer` is at the other end.
    fn receive(&mut self, env: &mut Env<'_>, peer: NodeId, id: DetourId, cargo: &Cargo) {
        match (cargo, self.far_ends.get_mut(&peer)) {
            (Cargo::Message { .. }, _) => {
                match cargo.unpack().filter(|envelope| envelope.from == peer) {
                    Some(envelope) => self.changes.push_back(Change::Arrived(Box::new(envelope))),
                    None => env.out.dropped(peer, DropReason::ProtocolViolation),
                }
            }
            (&Cargo::Load(at, load, has_load), Some(end)) if end.id == id => {
                insert_or_remove(&mut end.loads, (at, load), has_load);
                let any_has_load = end.loads.iter().any(|(_, other)| *other == load);
                self.changes.push_back(Change::Load { peer, load, has_load: any_has_load });
            }
            // Even if this node sends on another detour, the peer may have used this one, and messages may be lost.
            (Cargo::Close, Some(_)) => self.close_all_to(env, peer),
            // A load matters only on the detour on which this node sends. A close needs no action if it sends on none.
            _ => {}
        }
    }

    /// Closes all detours between this node and another one.
    fn close_all_to(&mut self, env: &mut Env<'_>, peer: NodeId) {
        for (id, detour) in self.open.extract_if(.., |_, detour| detour.far_end() == Some(peer)) {
            for next in detour.neighbours().into_iter().flatten() {
                send(env, next, DetourMessage::Pass(id, Cargo::Close));
            }
        }
        if let Some(FarEnd { peer, .. }) = self.far_ends.remove(&peer) {
            self.changes.push_back(Change::Link { peer, up: false });
        }
    }
}

fn send(env: &mut Env<'_>, to: NodeId, message: DetourMessage) {
    env.out.send_unordered(to, LogPosition::START, Message::Detour(Box::new(message)));
}

/// Adds a value to a set, or removes it.
fn insert_or_remove<T: Ord>(set: &mut BTreeSet<T>, value: T, contains: bool) {
    if contains {
        set.insert(value);
    } else {
        set.remove(&value);
    }
}

/// Whether two hellos come from the same data folder, without a restart in between.
fn is_same_process(one: &Hello, other: &Hello) -> bool {
    (one.replica(), one.boot) == (other.replica(), other.boot)
}
