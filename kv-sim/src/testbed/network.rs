//! The simulated network: latency, loss, cuts, partitions, and the links between nodes.
//!
//! The testbed passes each message to `send`, schedules the arrival time that it gets back, and then calls `arrive`.
//! Each direction between two nodes is simulated on its own ([`direction`]). Latencies are random, but the messages
//! of one *lane* (a link has one for urgent messages and one for bulk data) keep their order, as on a WebSocket.
//! A *cut* loses the messages of one direction, but the link stays up unless pings are lost too ([`silence`]).
//!
//! Each connection has a number. A node learns that one has opened or closed from a [`Notice`], which travels like a
//! message. Messages sent over a closed connection never arrive, so a restarted node does not receive anything meant
//! for its previous run.
//!
//! Real links use TCP, which neither duplicates nor reorders messages. The simulation can do both, and can
//! drop or delay a single message, so that the protocols are tested under harder conditions than they meet in
//! practice.
//!
//! The number and total size of messages in flight are limited, and further messages are dropped
//! ([`Network::send`]). Only latencies of minutes, or nodes that are paused for as long, reach the limits.
//!
//! Unless a run asks otherwise, bandwidth is unlimited and no link is *dormant* ([`connection`]). A dormant link has
//! closed its unused connection, and *dials* a new one when it has something to send.

mod connection;
mod direction;
mod in_flight;
mod silence;
mod wire;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use kv_core::model::id::NodeId;
use kv_core::model::message::{Envelope, Hello, Lane, Message};
use kv_core::model::time::Mono;
use kv_core::peers::links::Links;
use kv_core::primitives::codec;
use kv_core::primitives::rng::Rng;

use crate::testbed::config::{ActionRefused, LinkConfig, NetworkConfig, RandomSource, refuse};
use connection::Bandwidth;
use direction::Direction;
use in_flight::{Flight, Flights};
pub(crate) use silence::Hearing;
use silence::ReceiverState;
use wire::SimWire;

/// The most messages in flight at once, including those that wait for paused nodes.
pub(crate) const IN_FLIGHT_MAX: usize = 100_000;

/// The most bytes in flight at once. Messages sent while fewer than [`MEASURED_FROM_COUNT`] are in flight do not
/// count.
const IN_FLIGHT_BYTES_MAX: usize = 32 * 1_024 * 1_024;

/// While fewer messages than this are in flight, their sizes are not measured, because that takes time.
const MEASURED_FROM_COUNT: usize = 1_000;

/// The size of a typical message.
const TYPICAL_BYTES: usize = 500;

/// A message in flight.
#[derive(Clone, Debug)]
pub struct InFlight {
    /// The number of the message in this run.
    pub number: u64,
    /// The node that sent it.
    pub from: u16,
    /// The node that receives it.
    pub to: u16,
    /// The kind of the message ([`kv_core::model::message::Message::name`]).
    pub kind: &'static str,
    /// The lane of the link that the message uses.
    pub lane: Lane,
    /// When the message was sent.
    pub sent: Mono,
    /// When the message arrives.
    pub arrives: Mono,
    /// Whether the message is lost. It stays listed until it would have arrived.
    pub lost: bool,
}

/// A message that the network has accepted. The caller must call [`Network::arrive`] when it is due.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sent {
    pub(crate) number: u64,
    pub(crate) arrives: Mono,
}

/// A message that has reached its receiver.
#[derive(Debug)]
pub(crate) struct Arrived {
    pub(crate) to: u16,
    pub(crate) envelope: Box<Envelope>,
    /// The hash that was given to [`Network::send`].
    pub(crate) hash: u64,
}

/// What the network must know about a node to connect it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Endpoint {
    pub(crate) node: u16,
    pub(crate) is_running: bool,
    pub(crate) is_paused: bool,
}

/// Tells node `to` about a change of its link to node `from`.
#[derive(Clone, Debug)]
pub(crate) struct Notice {
    pub(crate) from: u16,
    pub(crate) to: u16,
    /// The current connection; `None` if there is none.
    pub(crate) link: Option<Link>,
}

/// One end of a connection.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    /// The number of the connection.
    connection: u64,
    /// The greeting of the node at the other end.
    hello: Arc<Hello>,
}

/// A node's own view of its links, which lags behind the network until a [`Notice`] arrives.
#[derive(Clone, Debug)]
struct NodeLinks {
    id: NodeId,
    links: Links<SimWire>,
}

/// The network of a run. It names nodes by their indices, and a direction by its sender and then its receiver.
#[derive(Clone, Debug)]
pub struct Network {
    seed: u64,
    pub(crate) config: NetworkConfig,
    nodes: Vec<NodeLinks>,
    /// The directions that have been used, each at its [`direction_index`].
    directions: Vec<Option<Direction>>,
    /// The number of the connection between each [`pair`] of running nodes that has one.
    connections: BTreeMap<(u16, u16), u64>,
    /// The directions that are cut.
    cuts: BTreeSet<(u16, u16)>,
    /// The cuts that stop pings, too.
    silent: BTreeSet<(u16, u16)>,
    /// The directions whose receiver regularly checks whether it still hears the sender, with the receiver's state.
    silence_checks: BTreeMap<(u16, u16), ReceiverState>,
    /// Varies the pauses between dials.
    jitter: Rng,
    /// The group of each node, by its index; empty unless the network is partitioned. Nodes of different groups cannot
    /// reach each other.
    groups: Vec<u8>,
    /// The messages in flight.
    flights: Flights,
    /// The latest number given to a message or a connection.
    last_number: u64,
    /// The limit on bandwidth, if there is one.
    bandwidth: Option<Bandwidth>,
    /// Whether unused links may become dormant in this run.
    pub has_dormant_links: bool,
    /// How many connections were closed because their queue was full.
    pub overflows: u64,
    /// How many messages were returned because their dormant link did not wake.
    pub(crate) unsent: u64,
    /// How often a link became congested.
    pub(crate) congestions: u64,
    /// How many connections were closed because nothing arrived.
    pub(crate) silences: u64,
}

impl Network {
    pub(crate) fn new(seed: u64, config: NetworkConfig) -> Self {
        Self {
            seed,
            config,
            nodes: Vec::new(),
            directions: Vec::new(),
            connections: BTreeMap::new(),
            cuts: BTreeSet::new(),
            silent: BTreeSet::new(),
            silence_checks: BTreeMap::new(),
            jitter: RandomSource::Dials.generator(seed),
            groups: Vec::new(),
            flights: Flights::default(),
            last_number: 0,
            bandwidth: None,
            has_dormant_links: false,
            overflows: 0,
            unsent: 0,
            congestions: 0,
            silences: 0,
        }
    }

    // Messages.

    /// Sends a message, and perhaps a duplicate of it, if the network has room ([`IN_FLIGHT_MAX`],
    /// [`IN_FLIGHT_BYTES_MAX`]). Returns those that are now in flight. `hash` is only handed back when the message
    /// arrives.
    pub(crate) fn send(
        &mut self,
        now: Mono,
        from: u16,
        to: u16,
        lane: Lane,
        envelope: Box<Envelope>,
        hash: u64,
    ) -> impl Iterator<Item = Sent> + use<> {
        let is_cut = self.is_cut(from, to);
        // The connection that the sender believes it has. It may already be closed, if the notice is still on its way.
        let connection = self.known_connection(from, to);
        let config = self.config;
        // With limited bandwidth, the message first waits in the sender's queue.
        let departure = self.queue_at_sender(now, from, to, lane, &envelope);

        // Random numbers are drawn even if the message cannot arrive, so a cut does not affect later
        // messages.
        let direction = self.direction(from, to);
        let delivery = if departure.can_be_overtaken {
            direction.draw_delivery_of_large(departure.at, &config)
        } else {
            direction.draw_delivery(departure.at, &config, lane)
        };
        let lost = delivery.lost || is_cut || connection.is_none();

        let kind = envelope.message.name();
        // Measuring takes time, so a message counts as empty while the network is far from its limits.
        let bytes = if self.flights.len() < MEASURED_FROM_COUNT {
            0
        } else {
            codec::encode(&*envelope).len()
        };
        let room = self.room_for(bytes);
        let mut add = |arrives: Mono, envelope: Box<Envelope>| {
            self.last_number += 1;
            let number = self.last_number;
            let info = InFlight { number, from, to, kind, lane, sent: now, arrives, lost };
            self.flights.insert(Flight { info, connection, envelope, bytes, hash });
            Sent { number, arrives }
        };

        // Without room, nothing is sent. With room for only one message, the duplicate is dropped.
        let sent = if room == 0 {
            [None, None]
        } else if room >= 2
            && let Some(duplicate_arrives) = delivery.duplicate
        {
            let original = add(delivery.arrives, envelope.clone());
            let duplicate = add(duplicate_arrives, envelope);
            [Some(original), Some(duplicate)]
        } else {
            [Some(add(delivery.arrives, envelope)), None]
        };
        sent.into_iter().flatten()
    }

    /// How many more messages may be in flight, if the next one has this size.
    fn room_for(&self, bytes: usize) -> usize {
        if self.flights.bytes() + bytes > IN_FLIGHT_BYTES_MAX {
            return 0;
        }
        IN_FLIGHT_MAX.saturating_sub(self.flights.len())
    }

    /// Removes a message from the network. Returns it, unless it was lost or the receiver has another connection by
    /// now.
    pub(crate) fn arrive(&mut self, number: u64) -> Option<Arrived> {
        let Flight { info, connection, envelope, hash, .. } = self.flights.remove(number)?;
        let is_on_old_connection = self.known_connection(info.to, info.from) != connection;
        if info.lost || is_on_old_connection {
            return None;
        }
        Some(Arrived { to: info.to, envelope, hash })
    }

    /// All messages in flight, in the order in which they were sent.
    pub(crate) fn in_flight(&self) -> impl Iterator<Item = &InFlight> {
        self.flights.iter().map(|flight| &flight.info)
    }

    /// The messages in flight whose numbers are above this one, with their contents.
    pub(crate) fn sent_after(&self, number: u64) -> impl Iterator<Item = (&InFlight, &Message)> {
        self.flights.after(number).map(|flight| (&flight.info, &flight.envelope.message))
    }

    pub(crate) fn message(&self, number: u64) -> Option<&InFlight> {
        self.flights.get(number).map(|flight| &flight.info)
    }

    /// The memory that the messages in flight take, in units of a typical message.
    pub(crate) fn weight(&self) -> usize {
        self.flights.len() + self.flights.bytes() / TYPICAL_BYTES
    }

    // Faults of single messages.

    /// Finds a message that can still be dropped or delayed. The error says why there is none.
    pub(crate) fn find(&self, now: Mono, number: u64) -> Result<&InFlight, ActionRefused> {
        match self.flights.get(number).map(|flight| &flight.info) {
            None => refuse(format!("message {number} is not in flight")),
            Some(info) if info.lost => refuse(format!("message {number} is already lost")),
            Some(info) if info.arrives <= now => refuse(format!(
                "message {number} has already arrived and waits for its suspended node"
            )),
            Some(info) => Ok(info),
        }
    }

    /// Marks a message as lost.
    pub(crate) fn lose(&mut self, number: u64) {
        if let Some(flight) = self.flights.get_mut(number) {
            flight.info.lost = true;
        }
    }

    /// Changes when a message arrives, regardless of the others on its lane. Returns the new time.
    pub(crate) fn reschedule(
        &mut self,
        number: u64,
        change: impl FnOnce(Mono) -> Mono,
    ) -> Option<Mono> {
        let flight = self.flights.get_mut(number)?;
        flight.info.arrives = change(flight.info.arrives);
        Some(flight.info.arrives)
    }

    // Directions and their settings.

    /// The direction from one node to another. It is created when it is first used.
    fn direction(&mut self, from: u16, to: u16) -> &mut Direction {
        let index = direction_index(from, to);
        if self.directions.len() <= index {
            self.directions.resize_with(index + 1, || None);
        }

        let seed = self.seed;
        let create = || Direction::new(RandomSource::Link(from, to).generator(seed));
        self.directions[index].get_or_insert_with(create)
    }

    /// The settings of one direction of a link, if it has its own.
    pub(crate) fn link_config(&self, from: u16, to: u16) -> Option<LinkConfig> {
        self.directions.get(direction_index(from, to))?.as_ref()?.own_config
    }

    /// Gives one direction of a link its own settings, or removes them.
    pub fn set_link_config(&mut self, from: u16, to: u16, own_config: Option<LinkConfig>) {
        self.direction(from, to).own_config = own_config;
    }

    // Cuts and partitions.

    pub(crate) fn is_cut(&self, from: u16, to: u16) -> bool {
        self.cuts.contains(&(from, to)) || self.is_partitioned(from, to)
    }

    pub(crate) fn is_cut_either_way(&self, one: u16, other: u16) -> bool {
        self.is_cut(one, other) || self.is_cut(other, one)
    }

    /// Whether a partition separates two nodes.
    pub(crate) fn is_partitioned(&self, from: u16, to: u16) -> bool {
        // Without a partition, `groups` is empty, and both sides are `None`.
        let group = |node: u16| self.groups.get(usize::from(node));
        group(from) != group(to)
    }

    pub(crate) fn cut(&mut self, now: Mono, from: u16, to: u16) {
        self.cuts.insert((from, to));
        self.lose_cut_messages(now);
    }

    /// Ends the cut of one direction. Unlike [`Self::connect`], this opens no connection.
    pub(crate) fn reconnect(&mut self, from: u16, to: u16) {
        self.cuts.remove(&(from, to));
        self.silent.remove(&(from, to));
    }

    /// Splits the network. `groups` has the group of each node.
    pub(crate) fn partition(&mut self, now: Mono, groups: Vec<u8>) {
        self.groups = groups;
        self.lose_cut_messages(now);
    }

    /// Ends all cuts and partitions. Returns whether there were any.
    pub(crate) fn heal(&mut self) -> bool {
        let had_faults = !self.cuts.is_empty() || !self.groups.is_empty();
        self.cuts.clear();
        self.silent.clear();
        self.groups.clear();
        had_faults
    }

    /// Marks the messages in flight as lost if their direction is now cut.
    fn lose_cut_messages(&mut self, now: Mono) {
        // The messages are taken out for the loop, because `is_cut` borrows the whole network.
        let mut flights = core::mem::take(&mut self.flights);
        for Flight { info, .. } in flights.iter_mut() {
            // A message that has already arrived is not lost. It waits for a paused node.
            info.lost |= info.arrives > now && self.is_cut(info.from, info.to);
        }
        self.flights = flights;
    }

    // Connections.

    /// Connects two nodes if both run, neither is paused and no cut separates them. Then notifies each side that can
    /// be reached of any change. `hello_of` returns the greeting of a running node.
    ///
    /// Returns the notices, and when to call [`Self::apply_notice`] for each.
    pub(crate) fn connect(
        &mut self,
        now: Mono,
        one: Endpoint,
        other: Endpoint,
        hello_of: impl Fn(u16) -> Option<Arc<Hello>>,
    ) -> Vec<(Mono, Notice)> {
        self.open_if_possible(one, other);
        let connection = self.connections.get(&pair(one.node, other.node)).copied();

        let mut notices = Vec::new();
        for (sender, receiver) in [(one, other), (other, one)] {
            let from = sender.node;
            let to = receiver.node;
            let is_reached = receiver.is_running && !self.is_cut(from, to);
            let is_loss_overlooked = connection.is_none() && self.overlooks_loss(receiver, sender);

            let config = self.config;
            let direction = self.direction(from, to);
            let is_already_notified = direction.announced_connection == connection;
            if !is_reached || is_loss_overlooked || is_already_notified {
                continue;
            }

            direction.announced_connection = connection;
            let at = direction.schedule_notice(now, &config);
            // Without a connection, the notice says that the link is down.
            let link = match (connection, hello_of(from)) {
                (Some(connection), Some(hello)) => Some(Link { connection, hello }),
                _ => None,
            };
            notices.push((at, Notice { from, to, link }));
        }
        notices
    }

    /// Opens a connection between two nodes, if they have none, can have one, and need one.
    fn open_if_possible(&mut self, one: Endpoint, other: Endpoint) {
        let are_awake = one.is_running && other.is_running && !one.is_paused && !other.is_paused;
        let is_cut = self.is_cut_either_way(one.node, other.node);
        // A link stays dormant for as long as neither end has something to send.
        let is_dormant = self.is_dormant_and_idle(one.node, other.node)
            && self.is_dormant_and_idle(other.node, one.node);

        let pair = pair(one.node, other.node);
        if are_awake && !is_cut && !is_dormant && !self.connections.contains_key(&pair) {
            self.last_number += 1;
            self.connections.insert(pair, self.last_number);
        }
    }

    /// Whether `observer` fails to notice that it cannot reach `other`.
    ///
    /// That can happen only on a dormant link, which has no connection that could break. The observer notices the loss
    /// when it dials and is refused. So it notices nothing if it has no reason to dial, or if a cut swallows the dial.
    fn overlooks_loss(&mut self, observer: Endpoint, other: Endpoint) -> bool {
        let are_running = observer.is_running && other.is_running;
        let is_dial_swallowed = are_running && self.is_cut_either_way(observer.node, other.node);

        let peer = self.id_of(other.node);
        let links = self.links_of(observer.node);
        let has_nothing_to_send = links.is_unneeded(peer);
        has_nothing_to_send || (is_dial_swallowed && links.is_dormant(peer))
    }

    /// Drops the links of a node that has crashed.
    pub(crate) fn drop_links_of(&mut self, node: u16) {
        self.connections.retain(|(low, high), _| *low != node && *high != node);

        let limits = self.backlog_limits();
        let NodeLinks { id, links } = &mut self.nodes[usize::from(node)];
        *links = Links::new(*id, limits);

        // The next process on this machine must be notified of all its connections. So reset each direction to it.
        for from in 0..=u16::MAX {
            // The index grows with `from`, so once it is out of range, no later direction exists either.
            let Some(direction) = self.directions.get_mut(direction_index(from, node)) else {
                break;
            };
            if let Some(direction) = direction {
                direction.announced_connection = None;
            }
        }
    }
}

/// Names two nodes regardless of their order: the lower index comes first.
fn pair(one: u16, other: u16) -> (u16, u16) {
    (one.min(other), one.max(other))
}

/// The index of the direction between two nodes. The directions among the first n nodes take the first n²
/// indices, so the table only grows with the nodes in use (Szudzik, "An Elegant Pairing Function", 2006).
fn direction_index(from: u16, to: u16) -> usize {
    let from = usize::from(from);
    let to = usize::from(to);
    if from < to { to * to + from } else { from * from + from + to }
}

#[cfg(test)]
mod tests {
    use alloc::string::String;
    use kv_core::model::release::ClusterVersion;
    use kv_core::model::release::Release;

    use kv_core::io::Input;
    use kv_core::model::error::Unavailable;
    use kv_core::model::id::{BootCount, Incarnation, MessageId};
    use kv_core::model::message::Message;
    use kv_core::model::message::cluster::ClusterMessage;
    use kv_core::model::ring::Placement;
    use kv_core::model::time::Micros;
    use kv_core::primitives::rng::Ratio;

    use super::direction::Delivery;
    use super::*;

    fn hello(node: u16) -> Arc<Hello> {
        Arc::new(Hello {
            node: NodeId(u64::from(node)),
            name: String::new(),
            address: String::new(),
            incarnation: Incarnation(1),
            boot: BootCount(1),
            cluster: None,
            placement: Placement::default(),
            release: Release::default(),
            version: ClusterVersion::NEWEST,
        })
    }

    fn envelope(id: u64) -> Box<Envelope> {
        Box::new(Envelope {
            id: MessageId(id),
            cluster: None,
            from: NodeId(0),
            incarnation: Incarnation(1),
            to: NodeId(1),
            message: Message::Cluster(ClusterMessage::Released { round: 0 }),
        })
    }

    fn send(network: &mut Network, now: Mono, from: u16, to: u16, id: u64) -> Sent {
        network.send(now, from, to, Lane::Bulk, envelope(id), id).next().unwrap()
    }

    fn running(node: u16) -> Endpoint {
        Endpoint { node, is_running: true, is_paused: false }
    }

    fn crashed(node: u16) -> Endpoint {
        Endpoint { node, is_running: false, is_paused: false }
    }

    /// Delivers a notice. Returns for each change of a link whether it came up.
    fn notify(network: &mut Network, notice: &Notice) -> Vec<bool> {
        network.apply_notice(Mono(0), notice.clone());
        let inputs = core::iter::from_fn(|| network.next_link_input(Mono(0), notice.to));
        inputs.map(|input| matches!(input, Input::Link { up: true, .. })).collect()
    }

    fn connected(loss: Ratio) -> Network {
        let mut network = Network::new(7, NetworkConfig { loss, ..NetworkConfig::default() });
        (0..2).for_each(|node| network.add(NodeId(node)));
        let notices = network.connect(Mono(0), running(0), running(1), |node| Some(hello(node)));
        assert_eq!(notices.len(), 2);
        for (_, notice) in notices {
            assert_eq!(notify(&mut network, &notice), [true]);
        }
        network
    }

    #[test]
    fn messages_of_a_lane_arrive_in_the_order_in_which_they_were_sent() {
        let mut network = connected(Ratio::ZERO);
        let mut last = Mono(0);
        for sent in 0..500 {
            let Sent { number, arrives } = send(&mut network, Mono(sent * 100), 0, 1, sent);
            assert!(arrives >= last);
            last = arrives;
            if sent % 2 == 0 {
                assert_eq!(network.arrive(number).unwrap().envelope.id, MessageId(sent));
            }
        }
        assert_eq!(network.in_flight().count(), 250);
    }

    #[test]
    fn the_number_and_total_size_of_messages_are_limited() {
        let mut network = connected(Ratio::ZERO);
        let twice = NetworkConfig { duplication: Ratio::per_mille(1_000), ..network.config };
        network.config = twice;
        for sent in 0..IN_FLIGHT_MAX as u64 {
            drop(network.send(Mono(sent), 0, 1, Lane::Bulk, envelope(sent), sent));
        }
        assert_eq!(network.in_flight().count(), IN_FLIGHT_MAX);
        let first = network.in_flight().next().unwrap().number;
        assert!(network.arrive(first).is_some());
        let number = send(&mut network, Mono(0), 0, 1, 7).number;
        assert_eq!(network.find(Mono(0), number).map(|info| info.number), Ok(number));
        assert_eq!(network.in_flight().count(), IN_FLIGHT_MAX, "there is no room for a duplicate");

        let mut network = connected(Ratio::ZERO);
        let reason = "long".repeat(16 * 1_024);
        for sent in 0..2 * MEASURED_FROM_COUNT as u64 {
            let mut envelope = envelope(sent);
            let cause = Unavailable::Halted { reason: reason.as_str().into() };
            envelope.message = ClusterMessage::JoinRefused(cause.into()).into();
            drop(network.send(Mono(sent), 0, 1, Lane::Bulk, envelope, sent));
        }
        let in_flight = network.in_flight().count();
        // The first messages are not measured. An envelope is a little larger than its text, so one fewer may fit.
        let room = IN_FLIGHT_BYTES_MAX / reason.len();
        assert!(
            (MEASURED_FROM_COUNT + room - 1..=MEASURED_FROM_COUNT + room).contains(&in_flight),
            "{in_flight}"
        );
        assert!(network.weight() >= IN_FLIGHT_BYTES_MAX / TYPICAL_BYTES);
    }

    #[test]
    fn settings_do_not_affect_each_other() {
        let calm = NetworkConfig::default();
        let half = Ratio::per_mille(500);
        let loss = NetworkConfig { loss: half, ..calm };
        let duplication = NetworkConfig { duplication: half, ..calm };
        let reordering = NetworkConfig { reordering: half, ..calm };
        let stragglers = NetworkConfig { stragglers: half, ..calm };
        let deliveries = |config: NetworkConfig| {
            let mut direction = Direction::new(Rng::new(3));
            // The messages are so far apart that none has to wait for another.
            (0..300)
                .map(|sent| direction.draw_delivery(Mono(sent * 1_000_000), &config, Lane::Bulk))
                .collect()
        };
        let calm: Vec<Delivery> = deliveries(calm);
        assert!(calm.iter().all(|delivery| !delivery.lost && delivery.duplicate.is_none()));
        for (config, slows) in
            [(loss, false), (duplication, false), (reordering, false), (stragglers, true)]
        {
            let deliveries: Vec<Delivery> = deliveries(config);
            let both = || deliveries.iter().zip(&calm);
            assert!(both().all(|(delivery, calm)| delivery.arrives >= calm.arrives));
            assert_eq!(both().any(|(delivery, calm)| delivery.arrives != calm.arrives), slows);
            let count = |holds: fn(&Delivery) -> bool| {
                deliveries.iter().filter(|delivery| holds(delivery)).count()
            };
            // A setting that is switched on affects about 150 of the 300 messages.
            assert_eq!(count(|delivery| delivery.lost) > 100, config == loss);
            assert_eq!(count(|delivery| delivery.duplicate.is_some()) > 100, config == duplication);
        }
        let losses = |config| -> Vec<bool> {
            let deliveries: Vec<Delivery> = deliveries(config);
            deliveries.iter().map(|delivery| delivery.lost).collect()
        };
        let all = NetworkConfig { loss: half, ..duplication };
        let all = NetworkConfig { reordering: half, stragglers: half, ..all };
        assert_eq!(losses(all), losses(loss));
    }

    #[test]
    fn late_messages_take_longer_within_their_limit() {
        let config = NetworkConfig {
            stragglers: Ratio::per_mille(100),
            straggle: 20,
            ..NetworkConfig::default()
        };
        let mut direction = Direction::new(Rng::new(4));
        let mut took =
            |sent: u64| direction.draw_delivery(Mono(sent), &config, Lane::Bulk).arrives.0 - sent;
        let took: Vec<u64> = (0..10_000).map(|number| took(number * 1_000_000)).collect();
        let late = took.iter().filter(|took| **took > config.latency_max.0).count();
        // A tenth are stragglers, but some of those still stay within the normal range.
        assert!((800..1_000).contains(&late), "{late}");
        assert!(took.iter().all(|took| *took <= 20 * config.latency_max.0));
        assert!(took.iter().any(|took| *took > 10 * config.latency_max.0));
    }

    #[test]
    fn messages_can_be_reordered_and_duplicated() {
        let config = NetworkConfig {
            reordering: Ratio::per_mille(200),
            duplication: Ratio::per_mille(200),
            ..NetworkConfig::default()
        };
        let mut network = Network { config, ..connected(Ratio::ZERO) };
        let mut due = Vec::new();
        for id in 0..500 {
            let sent = network.send(Mono(id * 500), 0, 1, Lane::Bulk, envelope(id), id);
            due.extend(sent.map(|Sent { number, arrives }| (arrives, number)));
        }
        due.sort_unstable();
        let mut received: Vec<u64> = Vec::new();
        for (_, number) in due {
            received.push(network.arrive(number).unwrap().envelope.id.0);
        }
        // A fifth of the 500 messages arrive twice.
        assert!((580..620).contains(&received.len()), "{}", received.len());
        let overtaken = received.windows(2).filter(|pair| pair[0] > pair[1]).count();
        assert!(overtaken > 50, "{overtaken}");
        received.sort_unstable();
        received.dedup();
        assert_eq!(received.len(), 500, "a message was lost");
    }

    #[test]
    fn one_direction_of_a_link_can_have_its_own_settings() {
        let mut network = connected(Ratio::ZERO);
        let slow = LinkConfig {
            latency_min: Micros(300_000),
            latency_max: Micros(300_000),
            loss: Ratio::ZERO,
        };
        network.set_link_config(0, 1, Some(slow));
        assert_eq!(send(&mut network, Mono(0), 0, 1, 1).arrives, Mono(300_000));
        assert!(send(&mut network, Mono(0), 1, 0, 1).arrives <= Mono(10_000));
        network.set_link_config(0, 1, None);
        assert!(send(&mut network, Mono(400_000), 0, 1, 1).arrives <= Mono(410_000));
    }

    #[test]
    fn a_single_message_can_be_lost_or_delayed() {
        let mut network = connected(Ratio::ZERO);
        let lost = send(&mut network, Mono(0), 0, 1, 1).number;
        let Sent { number: late, arrives: at } = send(&mut network, Mono(0), 0, 1, 2);
        let other = send(&mut network, Mono(0), 0, 1, 3).number;
        network.lose(lost);
        assert_eq!(network.reschedule(late, |at| at + Micros(50)), Some(at + Micros(50)));
        let error = |network: &Network, now, number| network.find(now, number).unwrap_err().0;
        assert!(error(&network, Mono(0), lost).contains("already lost"));
        assert!(error(&network, Mono(0), 99).contains("message 99 is not in flight"));
        assert!(network.find(Mono(0), late).is_ok());
        assert!(error(&network, at + Micros(50), late).contains("waits for its suspended node"));
        assert!(network.arrive(lost).is_none());
        assert!(network.arrive(other).is_some());
        assert!(network.arrive(late).is_some());
    }

    #[test]
    fn a_cut_loses_only_messages_in_its_direction() {
        let mut network = connected(Ratio::ZERO);
        let there = send(&mut network, Mono(0), 0, 1, 1).number;
        let back = send(&mut network, Mono(0), 1, 0, 2).number;
        network.cut(Mono(0), 0, 1);
        network.reconnect(0, 1);
        assert!(network.arrive(there).is_none());
        assert!(network.arrive(back).is_some());
        network.partition(Mono(0), alloc::vec![0, 1, 0]);
        assert!(network.is_cut(1, 2) && network.is_cut(0, 1) && !network.is_cut(0, 2));
    }

    #[test]
    fn a_restarted_node_receives_no_messages_from_before_its_crash() {
        let mut network = connected(Ratio::ZERO);
        let to_dead = send(&mut network, Mono(0), 0, 1, 1).number;
        let of_dead = send(&mut network, Mono(0), 1, 0, 2).number;
        network.drop_links_of(1);
        let only_0 = |node| (node == 0).then(|| hello(node));
        let down = network.connect(Mono(5), crashed(1), running(0), only_0);
        assert_eq!(down.len(), 1);
        let up = network.connect(Mono(6), running(1), running(0), |node| Some(hello(node)));
        assert_eq!(up.len(), 2);
        assert!(up.iter().all(|(at, _)| *at > Mono(6)));
        // Messages from the crashed node still arrive, but messages to it do not reach the restarted one.
        assert!(network.arrive(of_dead).is_some());
        // The notice of the new connection makes that of the crash obsolete.
        assert!(notify(&mut network, &down[0].1).is_empty());
        for (_, notice) in &up {
            let expected: &[bool] = if notice.to == 0 { &[false, true] } else { &[true] };
            assert_eq!(notify(&mut network, notice), expected);
        }
        assert!(network.arrive(to_dead).is_none());
    }

    #[test]
    fn no_node_is_notified_through_a_cut() {
        let mut network = connected(Ratio::ZERO);
        network.cut(Mono(0), 1, 0);
        network.drop_links_of(1);
        let only_0 = |node| (node == 0).then(|| hello(node));
        assert!(network.connect(Mono(5), running(0), crashed(1), only_0).is_empty());
        network.reconnect(1, 0);
        assert_eq!(network.connect(Mono(6), running(0), crashed(1), only_0).len(), 1);
        assert!(network.connect(Mono(7), running(0), crashed(1), only_0).is_empty());
    }
}
