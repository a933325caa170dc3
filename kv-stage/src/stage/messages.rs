//! Follows the messages that matter to the keys on the stage, and counts all others.

use bytes::Bytes;
use kv_core::model::message::eventual::EventualMessage;
use kv_core::model::message::{CorrelationId, Message};
use kv_core::model::time::{Micros, Mono};
use kv_sim::{InFlight, World};

use super::gate::Gate;
use super::labels::Labeller;
use super::{SMALL, Stage};
use crate::scene::{Flight, Traffic, Word};

/// The most messages with a word that are drawn at once.
const SHOWN_MAX: usize = 6;
/// The most other messages that are drawn at once.
const TRAFFIC_MAX: usize = 200;
/// How many messages are remembered after they have arrived.
const PAST_MAX: usize = 40;

#[derive(Clone, Debug, Default)]
pub(crate) struct Messages {
    /// The number of the latest message that was looked at.
    latest: u64,
    pub(crate) under_way: Vec<(InFlight, Word)>,
    /// The latest messages of this step that have arrived or were lost.
    pub(crate) past: Vec<(InFlight, Word)>,
    pub(crate) gate: Gate,
    pub(super) requests: Vec<ShownRequest>,
    /// The receivers and arrival times of the latest messages of hinted handoff and anti-entropy.
    exchanges: Vec<(u16, Mono)>,
    /// How many messages were sent in this step.
    pub(crate) sent: u64,
    /// How many of them overtook an earlier one on their link.
    pub(crate) overtaking: u64,
    /// How many keys the comparisons of this step have listed.
    pub(crate) keys_listed: u64,
}

/// A message that was shown, and whose answer will be.
#[derive(Clone, Debug)]
pub(super) struct ShownRequest {
    pub(super) link: (u16, u16),
    /// For an entry of a Raft log, its index.
    pub(super) correlation: CorrelationId,
    pub(super) key: Bytes,
    /// A write and the read with which it begins have the same correlation id.
    pub(super) is_read: bool,
}

impl Messages {
    pub(super) fn begin_step(&mut self) {
        self.past.clear();
        (self.sent, self.overtaking, self.keys_listed) = (0, 0, 0);
    }

    pub(super) fn flights(&self, world: &World) -> Vec<Flight> {
        let flights = self.travelling(world.now()).map(|(info, word)| Flight {
            number: info.number,
            from: info.from,
            to: info.to,
            word: word.clone(),
            progress: self.progress(info, world.now()),
            lost: info.lost || !world.is_up(info.to),
        });
        flights.take(SHOWN_MAX).collect()
    }

    pub(super) fn traffic(&self, world: &World, wanted: Traffic) -> Vec<(u16, u16, u64)> {
        let is_wanted = |info: &&InFlight| match wanted {
            Traffic::Hidden => false,
            Traffic::Data => !info.kind.starts_with("heartbeat"),
            Traffic::All => true,
        };
        let has_word = |number| self.under_way.iter().any(|(info, _)| info.number == number);
        let others = world
            .in_flight()
            .filter(is_wanted)
            .filter(|info| !info.lost && info.arrives >= world.now() && !has_word(info.number));
        others
            .take(TRAFFIC_MAX)
            .map(|it| (it.from, it.to, self.progress(it, world.now())))
            .collect()
    }

    /// The pace at which the fastest message can be followed. A hop of 20 ms takes about a second on the
    /// screen, and a slower one a little longer. Heartbeats never end, so they do not slow time down.
    pub(super) fn pace(&self, now: Mono) -> Option<Micros> {
        let flights = self.travelling(now).filter(|(info, _)| info.kind != "heartbeats");
        let moving = flights.filter(|(info, _)| self.gate.left(info.number).is_none());
        let latency = moving.map(|(info, _)| self.gate.latency(info)).min()?;
        let frames = 22 + 8 * u64::from(latency.as_millis().clamp(2, 32).ilog2());
        Some(Micros((latency.0 / frames).max(1)))
    }

    /// How far a message has come, in thousandths.
    pub(super) fn progress(&self, info: &InFlight, now: Mono) -> u64 {
        let left = self.gate.left(info.number).unwrap_or_else(|| info.arrives - now);
        let latency = self.gate.latency(info).0.max(1);
        latency.saturating_sub(left.0) * 1_000 / latency
    }

    /// The nodes to which a node has passed requests on in a period, in order.
    pub(crate) fn forwarded(&self, from: u16, (first, last): (Mono, Mono)) -> Vec<u16> {
        let all = self.past.iter().chain(&self.under_way).map(|(info, _)| info);
        let forwards =
            all.filter(|it| ["forward", "strong_ask", "causal_forward"].contains(&it.kind));
        let own = forwards.filter(|it| it.from == from && (first..=last).contains(&it.sent));
        let mut nodes: Vec<u16> = own.map(|info| info.to).collect();
        nodes.dedup();
        nodes
    }

    /// Whether earlier messages of this step may have been forgotten.
    pub(crate) fn is_forgetting(&self) -> bool {
        self.past.len() == PAST_MAX
    }

    /// Whether a message of hinted handoff or anti-entropy has reached a node at this time.
    pub(crate) fn is_exchange(&self, node: u16, at: Mono) -> bool {
        self.exchanges.contains(&(node, at))
    }

    /// A message for a frozen node stays in the network after it is due.
    fn travelling(&self, now: Mono) -> impl Iterator<Item = &(InFlight, Word)> {
        self.under_way.iter().filter(move |(info, _)| info.arrives >= now)
    }

    fn follow(&mut self, world: &World) {
        let ended = self.under_way.extract_if(.., |(info, _)| match world.message(info.number) {
            Some(now) => {
                (info.lost, info.arrives) = (now.lost, now.arrives);
                false
            }
            None => {
                info.lost |= !world.is_up(info.to);
                true
            }
        });
        self.past.extend(ended);
        self.past.drain(..self.past.len().saturating_sub(PAST_MAX));
    }
}

impl Stage {
    /// Looks at the messages that were sent since the last call. Returns whether one of them is shown.
    pub(super) fn observe_messages(&mut self) -> bool {
        let mut messages = std::mem::take(&mut self.messages);
        messages.follow(&self.world);
        let before = messages.under_way.len();
        for (info, message) in self.world.sent_after(messages.latest) {
            (messages.latest, messages.sent) = (info.number, messages.sent + 1);
            if self.world.network().reordering.numerator > 0 && self.world.nodes() <= SMALL {
                let is_ahead = |it: &InFlight| {
                    (it.from, it.to, it.lane) == (info.from, info.to, info.lane)
                        && it.number < info.number
                };
                messages.overtaking += u64::from(
                    self.world.in_flight().any(|it| is_ahead(it) && it.arrives > info.arrives),
                );
            }
            if let Message::Eventual(EventualMessage::AntiEntropy(_)) = message {
                messages.exchanges.retain(|(_, arrives)| *arrives >= self.world.now());
                messages.exchanges.push((info.to, info.arrives));
            }
            let word = Labeller { stage: self, messages: &mut messages, info }.word(message);
            messages.under_way.extend(word.map(|word| (info.clone(), word)));
        }
        self.messages = messages;
        self.messages.under_way.len() > before
    }
}
