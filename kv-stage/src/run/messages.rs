//! Follows the messages between simulated nodes for the web page: which are drawn, and how far time slows down for
//! them.
//!
//! [`Messages::observe`] sees each message once, after it was sent, and counts it. A message that concerns a key on the
//! page gets a *word*, a coloured text such as "save eggs", and is followed until it arrives. Four helpers do the
//! rest:
//!
//! - [`FirstReads`] follows the read with which an eventual write begins.
//! - [`Flow`] draws a sample of the other messages as dots, if the page shows the *whole* cluster and not just a few
//!   keys.
//! - [`RaftTraffic`] keeps the latest entries and votes of a whole cluster, for the space-time diagram.
//! - [`Gate`] stops messages halfway, so that in a challenge the reader can deliver or drop them.
//!
//! The counts and the past messages cover one *step* of a lesson.

mod raft_traffic;

use kv_core::model::Keyspace;
use kv_core::model::message::Message;
use kv_core::model::message::eventual::EventualMessage;
use kv_core::model::message::eventual::anti_entropy::AntiEntropy;
use kv_core::model::time::{Micros, Mono};
use kv_sim::{ActionRefused, InFlight, World};

use self::raft_traffic::RaftTraffic;
use super::cluster::{Cluster, SMALL_CLUSTER_MAX};
use super::first_reads::FirstReads;
use super::flow::Flow;
use super::held_messages::{Gate, Visibility};
use super::labels::{Interest, Labeller, ShownMessage, ShownRequest};
use crate::scene::{Flight, Tone, Word};
use crate::words::alternatives;

/// The most messages with a word that are drawn at once.
const SHOWN_MAX: usize = 6;
/// How many messages are remembered after they have arrived.
const PAST_MAX: usize = 40;

#[derive(Clone, Default)]
pub(crate) struct Messages {
    /// The number of the latest message that was looked at.
    last_seen_number: u64,
    /// The messages with a word that are still in the network.
    under_way: Vec<ShownMessage>,
    /// The latest messages of this step that have arrived or were lost.
    past: Vec<ShownMessage>,
    pub(crate) gate: Gate,
    /// The reads with which eventual writes begin. They are drawn, but the gate never stops them.
    pub(crate) first_reads: FirstReads,
    /// The traffic of the whole cluster, of which a sample is drawn as dots without words.
    pub(crate) flow: Flow,
    pub(crate) raft_traffic: RaftTraffic,
    /// The requests with a word, by which their answers are recognized.
    requests: Vec<ShownRequest>,
    counts: Counts,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Counts {
    /// How many messages were sent in this step.
    pub(crate) sent: u64,
    /// How many of them overtook an earlier one on their link.
    pub(crate) overtaking: u64,
    /// How many keys anti-entropy has listed for comparison in this step.
    pub(crate) keys_listed: u64,
}

/// The Raft term of the message with this number. `None` if it is no message of Raft, or is no longer under way.
fn term_of(world: &World, number: u64) -> Option<u64> {
    // Only `sent_after` gives the content of a message, so ask for the first one after `number - 1`. If the wanted
    // message has arrived, that is a later one.
    let (info, message) = world.sent_after(number.checked_sub(1)?).next()?;
    let Message::Raft(batch) = message else { return None };
    if info.number != number {
        return None;
    }

    // A batch may have messages of several groups. The metadata group has the lowest id, so this prefers a shard.
    let part = batch.iter().max_by_key(|part| part.group)?;
    Some(part.term.0)
}

/// Whether a message will arrive before one that was sent earlier on the same link and lane.
fn overtakes(world: &World, info: &InFlight) -> bool {
    world.in_flight().any(|other| {
        let is_same_lane =
            other.from == info.from && other.to == info.to && other.lane == info.lane;
        is_same_lane && other.number < info.number && other.arrives > info.arrives
    })
}

/// Whether the reader has caused trouble, and so probably waits for a timeout. Slowing time down for a leader's
/// heartbeats would only prolong that wait.
fn reader_awaits_timeout(cluster: &Cluster) -> bool {
    if !cluster.setup.has_reader_acted {
        return false;
    }

    let loses_messages = cluster.world.network().loss.numerator > 0;
    let all_are_awake = cluster.nodes().all(|node| cluster.is_awake(node));
    loses_messages || !all_are_awake || !cluster.cuts().is_empty()
}

impl Counts {
    fn add(&mut self, cluster: &Cluster, info: &InFlight, message: &Message) {
        let world = &cluster.world;
        self.sent += 1;

        // Finding an overtaken message means searching the whole network, so only a small cluster counts them.
        let counts_overtaking =
            world.network().reordering.numerator > 0 && world.nodes() <= SMALL_CLUSTER_MAX;
        if counts_overtaking && overtakes(world, info) {
            self.overtaking += 1;
        }

        if let Message::Eventual(EventualMessage::AntiEntropy(AntiEntropy::Versions(versions))) =
            message
            && cluster.setup.keyspace == Keyspace::Eventual
        {
            self.keys_listed += versions.objects.len() as u64;
        }
    }
}

impl Messages {
    // Following the network.

    pub(crate) fn begin_step(&mut self) {
        self.past.clear();
        self.flow.begin_step();
        self.counts = Counts::default();
    }

    /// Looks at the messages that were sent since the last call. `interest` says which kinds may get a word. Returns
    /// whether one of the new messages is drawn.
    pub(crate) fn observe(&mut self, cluster: &Cluster, interest: Interest) -> bool {
        let world = &cluster.world;
        self.move_ended_to_past(world);
        self.first_reads.refresh(world);
        self.raft_traffic.refresh(world);
        // If more messages are drawn after the loop than now, a new one is among them.
        let drawn_before = self.drawn_at(world.now()).count();

        for (info, message) in world.sent_after(self.last_seen_number) {
            self.last_seen_number = info.number;
            self.counts.add(cluster, info, message);

            let word = if interest == Interest::Nothing {
                None
            } else {
                Labeller { cluster, interest, requests: &mut self.requests, info }.word(message)
            };
            // A message that got no word may still belong to the read with which a write begins.
            if word.is_none() && interest.includes_reads() {
                self.first_reads.observe(cluster, info, message);
            }

            if cluster.is_whole() {
                // A message with a word is already drawn, and must not appear a second time as a dot.
                let may_become_dot = word.is_none();
                self.flow.observe(world, cluster.setup.keyspace, info, message, may_become_dot);
                if may_become_dot {
                    self.raft_traffic.observe(cluster, info, message);
                }
            }
            if let Some(word) = word {
                self.under_way.push(ShownMessage { info: info.clone(), word });
            }
        }

        self.drawn_at(world.now()).count() > drawn_before
    }

    /// Moves the messages that have left the network to the past.
    fn move_ended_to_past(&mut self, world: &World) {
        let ended = self.under_way.extract_if(.., |message| {
            let is_in_network = message.refresh(world);
            !is_in_network
        });
        self.past.extend(ended);
        self.past.drain(..self.past.len().saturating_sub(PAST_MAX));
    }

    // Drawing, and slow motion.

    /// The messages with a word that have yet to arrive. A message to a frozen node stays in the network after its time
    /// of arrival, but is no longer drawn.
    fn drawn_at(&self, now: Mono) -> impl Iterator<Item = &ShownMessage> {
        // A message leaves `under_way` when it is delivered, so one that is due right now has not arrived yet.
        let under_way = self.under_way.iter().filter(move |message| message.info.arrives >= now);
        // `first_reads` also keeps delivered messages, so there one that is due right now counts as arrived.
        let first_reads =
            self.first_reads.messages().filter(move |message| message.info.arrives > now);
        under_way.chain(first_reads)
    }

    /// What the page needs to draw each message now: a `Flight`. Routine messages, such as heartbeats, have their own
    /// limit, so that they do not crowd out the others.
    pub(crate) fn flights(&self, world: &World) -> Vec<Flight> {
        let flights = self.drawn_at(world.now()).map(|ShownMessage { info, word }| Flight {
            number: info.number,
            from: info.from,
            to: info.to,
            // Siblings are drawn as "eggs or tea".
            word: Word { text: alternatives(&word.text), tone: word.tone },
            term: term_of(world, info.number),
            progress: self.gate.progress(info, world.now()),
            lost: info.lost || !world.is_up(info.to),
        });

        let (routine, others): (Vec<_>, Vec<_>) =
            flights.partition(|flight| flight.word.tone == Tone::Routine);
        others.into_iter().take(SHOWN_MAX).chain(routine.into_iter().take(SHOWN_MAX)).collect()
    }

    /// How much simulated time may pass in one frame, so that eyes can follow the fastest message that is drawn.
    /// Returns `None` if no message needs slow motion.
    pub(crate) fn pace(&self, cluster: &Cluster) -> Option<Micros> {
        let latency = self
            .drawn_at(cluster.world.now())
            .filter(|message| self.needs_slow_motion(cluster, message))
            .map(|message| self.gate.latency(&message.info))
            .min()?;

        let frames = frames_to_cross(latency);
        if cluster.is_whole() {
            // This is the playground. Somebody waits at its command line, so messages move twice as fast.
            Some(Micros((2 * latency.0 / frames).max(1)))
        } else if cluster.is_shown_key_busy() {
            // Steady traffic uses the shown key, so slow motion would never end.
            None
        } else {
            Some(Micros((latency.0 / frames).max(1)))
        }
    }

    fn needs_slow_motion(&self, cluster: &Cluster, message: &ShownMessage) -> bool {
        // Gossip never ends, so slow motion for its heartbeats would never end either.
        if is_gossip_heartbeat(&message.info) {
            return false;
        }
        if message.word.tone == Tone::Routine && reader_awaits_timeout(cluster) {
            return false;
        }
        !self.gate.is_stationary(message.info.number)
    }

    // The gate of a challenge.

    /// The messages that the gate has stopped, and that wait for the reader, oldest first.
    pub(crate) fn stationary(&self) -> impl Iterator<Item = &ShownMessage> {
        self.under_way.iter().filter(|message| self.gate.is_stationary(message.info.number))
    }

    /// Stops the messages that have reached the gate, and lets those go that no longer have to wait.
    pub(crate) fn operate_gate(&mut self, world: &mut World) -> Result<(), ActionRefused> {
        let infos: Vec<InFlight> =
            self.under_way.iter().map(|message| message.info.clone()).collect();
        for info in infos {
            let is_due = info.arrives <= world.now();
            if is_due || is_gossip_heartbeat(&info) {
                continue;
            }

            // The gate hides a message that repeats a stopped one, or that was lost while it stood still.
            if self.gate.stop_or_release(world, &info)? == Visibility::Hidden {
                self.under_way.retain(|message| message.info.number != info.number);
            }
        }
        Ok(())
    }

    // Queries for diagrams and scripts.

    /// The word of the message with this number, if it has one and is under way.
    pub(crate) fn word(&self, number: u64) -> Option<&Word> {
        let message = self.under_way.iter().find(|message| message.info.number == number)?;
        Some(&message.word)
    }

    pub(crate) fn under_way(&self) -> &[ShownMessage] {
        &self.under_way
    }

    pub(crate) fn past(&self) -> &[ShownMessage] {
        &self.past
    }

    /// Whether earlier messages of this step may have been forgotten.
    pub(crate) fn is_forgetting(&self) -> bool {
        self.past.len() == PAST_MAX
    }

    pub(crate) fn counts(&self) -> Counts {
        self.counts
    }
}

/// For how many frames a message with this latency is drawn: from half a second to about a second.
fn frames_to_cross(latency: Micros) -> u64 {
    const FAST_MS: u64 = 2;
    const SLOW_MS: u64 = 32;
    const FRAMES_IF_FAST: u64 = 30;
    const FRAMES_PER_DOUBLING: u64 = 8;

    let latency_ms = latency.as_millis().clamp(FAST_MS, SLOW_MS);
    let doublings = (latency_ms / FAST_MS).ilog2();
    FRAMES_IF_FAST + FRAMES_PER_DOUBLING * u64::from(doublings)
}

fn is_gossip_heartbeat(info: &InFlight) -> bool {
    info.kind == "heartbeats"
}
