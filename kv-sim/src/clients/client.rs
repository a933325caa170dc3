//! The interface of all simulated clients that choose their own requests, and when each of them sends one.
//!
//! A [`Client`] decides what to send and to which node. *Generated* clients read and write single keys, and *mixed*
//! clients send all other kinds of requests. A [`PacedClient`] wraps either sort, and decides when it sends.
//!
//! A client has one request open at a time. The next one begins a random time after the last one began, but not
//! before that was answered. Each client has its own random number generator.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt::Debug;

use kv_core::model::request::Request;
use kv_core::model::time::{Micros, Mono};
use kv_core::node::Node;
use kv_core::primitives::rng::{Ratio, Rng};

use crate::clients::history::Exchange;
use crate::clients::requests::Outcome;
use crate::clients::users::Attempt;
use crate::testbed::Testbed;
use crate::testbed::action::ClientOperation;
use crate::testbed::config::{Mix, Workload};

/// A client sends requests, but checks no answers. Requests and answers enter the history, where [`crate::check`] finds
/// them.
pub trait Client: CloneClient + Debug + Send + Sync {
    /// The names of all kinds of exchanges ([`ChosenRequest::Other`]) that the client may send, such as "strong: scan".
    /// A report counts the successes of each kind, and needs this list to show the kinds that never succeeded.
    fn exchange_kinds(&self) -> &'static [&'static str];

    /// Chooses the node for the next request. With `None`, the client sends nothing and pauses again.
    fn choose_node(&mut self, situation: &Situation<'_>, rng: &mut Rng) -> Option<u16> {
        situation.any_node(rng, |_| true)
    }

    /// Chooses the next request, after its node has been chosen.
    fn next_request(&mut self, situation: &Situation<'_>, rng: &mut Rng) -> ChosenRequest;

    /// Learns how the last request has ended.
    fn take_answer(&mut self, _outcome: &Outcome) {}

    /// Whether the last answer has left more to fetch. The client then skips its pause.
    fn has_backlog(&self) -> bool {
        false
    }
}

/// What a client sends.
pub enum ChosenRequest {
    /// A read or write of one key.
    Operation(ClientOperation),
    /// Any other request, with the name of its kind. The history calls such a request an *exchange*.
    Other(&'static str, Request),
    /// A request whose rights are checked. The `Attempt` says who asks, and which right the request needs.
    OfUser(Attempt, Request),
}

/// What a client can see of the world.
pub struct Situation<'a> {
    pub(super) testbed: &'a Testbed,
    pub(super) workload: Workload,
    /// The share of generated operations that use the `causal` keyspace.
    pub(super) causal_share: Ratio,
    /// Which keys generated clients prefer, and whether they remove any.
    pub(super) mix: Mix,
    /// All requests of mixed clients and drills so far, with their outcomes.
    pub(super) exchanges: &'a [Arc<Exchange>],
}

impl Situation<'_> {
    /// A number that differs for each new exchange, from which clients make unique keys and values.
    pub(super) fn unique_number(&self) -> usize {
        self.exchanges.len()
    }

    /// The quorum that clients ask for; `None` leaves it to the settings.
    pub(super) fn quorum(&self) -> Option<u32> {
        match self.workload.quorum {
            0 => None,
            nodes => Some(nodes),
        }
    }

    /// A random node among those that run and are suitable.
    pub(super) fn any_node(&self, rng: &mut Rng, suits: fn(&Node) -> bool) -> Option<u16> {
        let is_suitable = |node: &u16| self.testbed.node(*node).is_some_and(suits);
        let nodes: Vec<u16> = (0..self.testbed.nodes()).filter(is_suitable).collect();
        nodes.get(rng.below(nodes.len() as u64) as usize).copied()
    }
}

/// Lets a world be cloned with its clients. A trait object cannot require `Clone` itself.
pub trait CloneClient {
    /// A copy of this client.
    fn boxed(&self) -> Box<dyn Client>;
}

impl<C: Client + Clone + 'static> CloneClient for C {
    fn boxed(&self) -> Box<dyn Client> {
        Box::new(self.clone())
    }
}

impl Clone for Box<dyn Client> {
    fn clone(&self) -> Self {
        self.boxed()
    }
}

/// Names a client among those of its sort.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClientId {
    /// A client of the workload.
    Generated(u16),
    /// A position in [`super::mixed::CLIENTS`].
    Mixed(u16),
}

/// A client, and when it sends.
#[derive(Clone, Debug)]
pub(super) struct PacedClient {
    client: Box<dyn Client>,
    rng: Rng,
    /// `None` while the client is switched off.
    longest_pause: Option<Micros>,
    /// The earliest time for the next request.
    pause_end: Mono,
    awaits_answer: bool,
}

impl PacedClient {
    pub(super) fn new(client: Box<dyn Client>, rng: Rng) -> Self {
        Self { client, rng, longest_pause: None, pause_end: Mono(0), awaits_answer: false }
    }

    /// Sets the longest pause between two requests, and begins a pause. `None` switches the client off.
    pub(super) fn set_pace(&mut self, now: Mono, longest_pause: Option<Micros>) {
        self.longest_pause = longest_pause;
        self.begin_pause(now);
    }

    /// When the client sends its next request; `None` while it waits for an answer or is switched off.
    pub(super) fn due(&self, now: Mono) -> Option<Mono> {
        if self.awaits_answer || self.longest_pause.is_none() {
            return None;
        }

        // If the answer came after the end of the pause, the request follows in the next microsecond.
        Some(self.pause_end.max(now + Micros(1)))
    }

    /// Begins the client's next request. Returns its node and the request, or `None` if no node is suitable.
    pub(super) fn begin(&mut self, situation: &Situation<'_>) -> Option<(u16, ChosenRequest)> {
        // The pause counts from the beginning of a request. It also applies if no node is suitable.
        self.begin_pause(situation.testbed.now());
        let node = self.client.choose_node(situation, &mut self.rng)?;
        self.awaits_answer = true;
        Some((node, self.client.next_request(situation, &mut self.rng)))
    }

    /// Gives the client the outcome of its request.
    pub(super) fn end(&mut self, outcome: &Outcome) {
        self.awaits_answer = false;
        self.client.take_answer(outcome);
        if self.client.has_backlog() {
            // A time in the past ends the pause.
            self.pause_end = Mono(0);
        }
    }

    /// Draws the earliest time for the next request.
    fn begin_pause(&mut self, now: Mono) {
        if let Some(longest) = self.longest_pause {
            self.pause_end = now + Micros(self.rng.between(1, longest.0));
        }
    }
}
