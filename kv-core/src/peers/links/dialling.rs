//! Decides which addresses a node dials, and when: those of the members without a link and, while the node has no
//! cluster or no link, its *seeds*, the addresses that it was started with.
//!
//! The shell asks [`Dialler::take_due`] what to dial, and reports each result. An address that does not answer is
//! dialled again after a pause that doubles up to a limit. The pauses have jitter, so that nodes that started together
//! do not keep dialling at the same moments.
//!
//! Both ends of a missing link want to dial. So that their dials rarely cross, the node with the greater id *yields*:
//! it waits longer before its first dial.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use crate::model::id::NodeId;
use crate::model::message::Hello;
use crate::model::time::{Micros, Mono};
use crate::primitives::rng::Rng;

/// How long a dial may take until its connection is open.
pub const DIAL_WAIT: Micros = Micros::from_millis(3_000);

/// How long running members need to link to a node that starts: a pause with its jitter, and a handshake.
pub const LINKED_WITHIN: Micros = Micros::from_millis(800);

/// The pause before the first dial of an address.
const FIRST_PAUSE: Micros = Micros::from_millis(20);

/// The first pause of a node that yields.
const YIELDING_PAUSE: Micros = Micros::from_millis(250);

/// Replaces [`YIELDING_PAUSE`] for a link that was lost.
///
/// The other process may have ended, and a refused dial shows that. The Raft groups which that process led then elect
/// new leaders at once, so this dial must not wait long.
const LOST_LINK_PAUSE: Micros = Micros::from_millis(60);

/// The pause after the first failed dial.
const PAUSE_MIN: Micros = Micros::from_millis(100);

/// The longest pause between two dials.
const PAUSE_MAX: Micros = Micros::from_millis(2_000);

/// The longest pause for an address that does not answer, so that a node which starts there is found within
/// [`LINKED_WITHIN`].
const UNREACHABLE_PAUSE_MAX: Micros = Micros::from_millis(400);

/// In a large cluster, the longest pause for an unreachable address is this time for each other member.
///
/// With more than ten others, that exceeds [`UNREACHABLE_PAUSE_MAX`] and replaces it. Each member then dials the
/// address less often, but all of them dial it, so one still does in time.
const UNREACHABLE_PAUSE_PER_MEMBER: Micros = Micros::from_millis(40);

/// How long a link must last before the pauses start small again.
const STABLE_AFTER: Micros = Micros::from_millis(5_000);

/// Which links a node needs, and which it has.
#[derive(Clone, Copy, Debug)]
pub struct Peers<'a> {
    /// Whether the node has found a cluster.
    pub has_layout: bool,
    /// The other members and their addresses.
    pub members: &'a [(NodeId, String)],
    /// The linked nodes.
    pub linked: &'a BTreeMap<NodeId, Hello>,
    /// The linked nodes that must be dialled all the same. A link closes its connection while it is unused, and is
    /// *waking* when it needs one again.
    pub waking: &'a [NodeId],
}

/// How a dial has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DialOutcome {
    /// The node with this id has answered, and has introduced itself.
    Answered(NodeId),
    /// There was no answer.
    Unreachable,
    /// There was an answer, but not from a node that this one can link to.
    Refused,
    /// The address is that of the dialling node.
    Myself,
}

/// The dials of one node.
#[derive(Clone, Debug)]
pub struct Dialler {
    me: NodeId,
    seeds: Vec<String>,
    /// The addresses that are being dialled, or were recently.
    redials: BTreeMap<String, Redial>,
    /// The number of other members. `None` until the first call of [`Self::take_due`].
    other_members: Option<u64>,
    /// The nodes that were linked at the last call of [`Self::take_due`]. The next call finds the lost links by these.
    linked: BTreeSet<NodeId>,
    rng: Rng,
}

impl Dialler {
    /// The dials of a node that has just started.
    #[must_use]
    pub fn new(me: NodeId, seeds: Vec<String>, entropy: u64) -> Self {
        Self {
            me,
            seeds,
            redials: BTreeMap::new(),
            other_members: None,
            linked: BTreeSet::new(),
            rng: Rng::new(entropy),
        }
    }

    /// The addresses to dial now, each with the node expected there, if that is known. Call it whenever the peers have
    /// changed, a dial has ended, or the deadline has come.
    pub fn take_due(&mut self, now: Mono, peers: Peers<'_>) -> BTreeMap<String, Option<NodeId>> {
        let is_starting = self.other_members.is_none();
        self.other_members = Some(peers.members.len() as u64);
        let mut wanted = self.wanted(peers);
        let had_link = core::mem::replace(&mut self.linked, peers.linked.keys().copied().collect());

        // An address that is no longer wanted is forgotten, but not at once: if its link breaks again soon, its pause
        // must go on growing.
        self.redials.retain(|address, redial| {
            wanted.contains_key(address)
                || self.seeds.contains(address)
                || redial.is_dialling_or_just_answered(now)
        });

        // Of the wanted addresses, only those remain whose dial begins now.
        wanted.retain(|address, expected| {
            // This is the pause before the first dial, so it matters only for an address that is new in `redials`.
            let pause = match *expected {
                // Messages wait for this dial.
                Some(node) if peers.waking.contains(&node) => Micros(0),
                // Two running nodes learn of each other, or of a lost link, at the same moment. So the one with the
                // greater id yields. A node that has just started does not.
                Some(node) if node < self.me && had_link.contains(&node) => LOST_LINK_PAUSE,
                Some(node) if !is_starting && node < self.me => YIELDING_PAUSE,
                _ => FIRST_PAUSE,
            };
            let redial = self
                .redials
                .entry(address.clone())
                .or_insert_with(|| Redial::at(now + with_jitter(pause, &mut self.rng)));
            redial.begin_if_due(now)
        });
        wanted
    }

    /// Handles the end of a dial. Returns whether it was the first of a series of dials to this address, so that the
    /// caller can log only the first failure.
    pub fn on_ended(&mut self, now: Mono, address: &str, outcome: DialOutcome) -> bool {
        let Some(redial) = self.redials.get_mut(address) else { return false };
        // Each dial that ends doubles the pause, so only the first one finds the smallest.
        let is_first = redial.pause == PAUSE_MIN;
        redial.end(now, outcome, self.other_members.unwrap_or(0), &mut self.rng);
        is_first
    }

    /// When to call [`Self::take_due`] again, after a call at `now`.
    #[must_use]
    pub fn next_deadline(&self, now: Mono) -> Mono {
        // A dial that is still overdue was not wanted in that call. Its time must not wake the shell again and again.
        let later = self.redials.values().filter_map(Redial::due).filter(|at| now < *at);
        later.min().unwrap_or(now + PAUSE_MAX)
    }

    /// The addresses to which this node needs a connection, each with the node expected there, if that is known.
    fn wanted(&self, peers: Peers<'_>) -> BTreeMap<String, Option<NodeId>> {
        let mut wanted = BTreeMap::new();

        // A member without any link may find the others at the seed addresses, too.
        if !peers.has_layout || peers.linked.is_empty() {
            for seed in &self.seeds {
                // A seed's address may differ from the one that its node states. So a linked node also counts as the
                // seed if it is the one that last answered there.
                let answer = self.redials.get(seed).and_then(|redial| redial.answered);
                let last_answered = answer.map(|answer| answer.node);
                let is_seed =
                    |peer: &Hello| peer.address == *seed || Some(peer.node) == last_answered;
                let is_linked = peers.linked.values().any(is_seed);
                if !is_linked {
                    wanted.insert(seed.clone(), None);
                }
            }
        }

        for (node, address) in peers.members {
            if !peers.linked.contains_key(node) || peers.waking.contains(node) {
                wanted.insert(address.clone(), Some(*node));
            }
        }
        wanted
    }
}

/// The dials of one address.
#[derive(Clone, Debug)]
pub struct Redial {
    state: State,
    /// The pause after the next failure.
    pause: Micros,
    answered: Option<LastAnswer>,
}

/// The last node that has answered at an address.
#[derive(Clone, Copy, Debug)]
struct LastAnswer {
    node: NodeId,
    at: Mono,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The next dial may begin at this time.
    Due(Mono),
    Dialling,
    /// The address is that of this node, so dialling it is useless.
    Own,
}

impl Redial {
    /// An address whose first dial is due at this time.
    #[must_use]
    pub fn at(first: Mono) -> Self {
        Self { state: State::Due(first), pause: PAUSE_MIN, answered: None }
    }

    /// When the next dial begins, if that is known.
    #[must_use]
    pub fn due(&self) -> Option<Mono> {
        if let State::Due(at) = self.state { Some(at) } else { None }
    }

    /// Handles the end of a dial, on a node with this many other members.
    pub fn end(&mut self, now: Mono, outcome: DialOutcome, members: u64, rng: &mut Rng) {
        if outcome == DialOutcome::Unreachable {
            let pause_max =
                UNREACHABLE_PAUSE_MAX.max(Micros(UNREACHABLE_PAUSE_PER_MEMBER.0 * members));
            self.pause = self.pause.min(pause_max);
        }

        // Even after an answer, the next dial gets a time. `take_due` begins it only if the address is wanted again.
        self.state = match outcome {
            DialOutcome::Myself => State::Own,
            _ => State::Due(now + with_jitter(self.pause, rng)),
        };
        self.pause = Micros(2 * self.pause.0).min(PAUSE_MAX);

        if let DialOutcome::Answered(node) = outcome {
            // An answer makes the pauses small again, unless the previous answer was recent: that link broke soon.
            if !self.is_dialling_or_just_answered(now) {
                self.pause = PAUSE_MIN;
            }
            self.answered = Some(LastAnswer { node, at: now });
        }
    }

    /// Marks the address as being dialled if its time has come. Returns whether it has.
    fn begin_if_due(&mut self, now: Mono) -> bool {
        let is_due = self.due().is_some_and(|at| at <= now);
        if is_due {
            self.state = State::Dialling;
        }
        is_due
    }

    /// Whether a dial is in progress, or one was answered within the last [`STABLE_AFTER`].
    fn is_dialling_or_just_answered(&self, now: Mono) -> bool {
        self.state == State::Dialling
            || self.answered.is_some_and(|answer| now <= answer.at + STABLE_AFTER)
    }
}

/// A random duration between 75 % and 125 % of a pause.
fn with_jitter(pause: Micros, rng: &mut Rng) -> Micros {
    Micros(rng.between(pause.0 * 3 / 4, pause.0 * 5 / 4))
}
