//! Checkers: they decide whether the answers that clients got are consistent with what the store promises.
//!
//! Each checker is a pure function from a history of [`Operation`]s to a [`Verdict`]. It knows only what
//! clients asked, what they were answered, and when, but nothing about how the store works. A [`Violation`]
//! lists the few operations that contradict each other, so that a person can follow it.
//!
//! | checker | what it checks |
//! | --- | --- |
//! | [`linearizability`] | a single order of all operations on a key explains every answer |
//! | [`causal`] | no client sees an effect without its cause, and all agree on the order of writes |
//! | [`sessions`] | no client sees less than it wrote or saw before |
//! | [`versions`] | dots are unique, failed writes have no effect, no update is lost, no replaced value reappears |
//!
//! Simulated runs and the web page choose checkers by [`Property`], so a new checker needs a variant there.
//!
//! Only [`causal`] checks the order of operations on different keys. The others check each key separately.

pub mod causal;
pub mod linearizability;
pub mod sessions;
pub mod versions;

mod counterexample;
mod history;
mod property;

pub use history::{Answer, End, Kind, Operation, Outcome, Versions, overlapping};
pub use property::{Property, quorums_overlap};

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;
use kv_core::model::time::Mono;

/// The result of a checker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// No violation was found.
    Holds,
    /// Some operations violate a guarantee.
    Wrong(Violation),
    /// No violation was found, but part of the history could not be checked. The text says which part, and
    /// why.
    Undecided(String),
}

impl Verdict {
    /// The violation, if there is one.
    #[must_use]
    pub fn violation(&self) -> Option<&Violation> {
        match self {
            Self::Wrong(violation) => Some(violation),
            Self::Holds | Self::Undecided(_) => None,
        }
    }

    /// Combines two verdicts about the same history. A violation takes precedence over an undecided
    /// verdict, and the earlier of two violations over the later one.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Wrong(one), Self::Wrong(two)) => {
                Self::Wrong(if two.at < one.at { two } else { one })
            }
            (Self::Wrong(one), _) | (_, Self::Wrong(one)) => Self::Wrong(one),
            (Self::Undecided(reason), _) | (_, Self::Undecided(reason)) => Self::Undecided(reason),
            (Self::Holds, Self::Holds) => Self::Holds,
        }
    }
}

/// A broken guarantee, with the operations that prove it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The guarantee that is broken.
    pub guarantee: Guarantee,
    /// The numbers of the operations that contradict each other, ascending; at most [`Self::OPERATIONS_MAX`].
    pub operations: Vec<u64>,
    /// The number of further operations that are part of the contradiction.
    pub more: u64,
    /// The moment at which the contradiction was complete.
    pub at: Mono,
    /// A description for people, with clients, keys, values and times.
    pub description: String,
}

impl Violation {
    /// The most operations that a violation lists.
    pub const OPERATIONS_MAX: usize = 32;

    #[doc(hidden)]
    pub fn new(
        guarantee: Guarantee,
        mut operations: Vec<u64>,
        at: Mono,
        description: String,
    ) -> Self {
        operations.sort_unstable();
        operations.dedup();

        let more = operations.len().saturating_sub(Self::OPERATIONS_MAX) as u64;
        operations.truncate(Self::OPERATIONS_MAX);
        Self { guarantee, operations, more, at, description }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {} µs: {}", self.guarantee, self.at.0, self.description)
    }
}

/// A guarantee that the store gives its clients, or that the cluster must keep in simulated runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Guarantee {
    /// Each operation takes effect at one moment between its call and its answer.
    Linearizability,
    /// A client sees its own writes.
    ReadYourWrites,
    /// A client never sees an older state than it has seen before.
    MonotonicReads,
    /// The writes of a client take effect in the order in which it made them.
    MonotonicWrites,
    /// A write takes effect after the writes that its client had read before.
    WritesFollowReads,
    /// A dot identifies only one write.
    OneValuePerDot,
    /// A write that failed has no effect.
    FailedWritesHaveNoEffect,
    /// An operation sees everything that was known before it began.
    NoLostUpdate,
    /// An acknowledged write is there until a later one replaces it.
    NoLostWrite,
    /// A value that was replaced does not reappear.
    NoResurrection,
    /// A valid request is never refused as invalid.
    ValidRequestsAreAccepted,
    /// Whatever a message claims to be durable is on the sender's disk when the message leaves.
    Durability,
    /// A quorum consists of different nodes, each of which knows the key or owns it.
    Quorum,
    /// Every request is answered within its time limit.
    AnswersInTime,
    /// A value or session with a time to live does not expire early, and does not live much longer.
    TimeToLive,
    /// After the last fault is repaired, the cluster recovers within a bounded time.
    Recovery,
    /// After the cluster has recovered and a key was read, all replicas of the key are equal.
    Convergence,
    /// Every queue of a node has a bounded length.
    BoundedQueues,
    /// A node waits for at most a few reads of a slow disk while it handles one input.
    ShortSteps,
    /// The promise that a drill checks, such as `progress`. No checker or trial reports it.
    Promise(&'static str),
}

impl fmt::Display for Guarantee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Linearizability => "linearizability",
            Self::ReadYourWrites => "read your writes",
            Self::MonotonicReads => "monotonic reads",
            Self::MonotonicWrites => "monotonic writes",
            Self::WritesFollowReads => "writes follow reads",
            Self::OneValuePerDot => "one value per dot",
            Self::FailedWritesHaveNoEffect => "failed writes have no effect",
            Self::NoLostUpdate => "no lost update",
            Self::NoLostWrite => "no lost write",
            Self::NoResurrection => "no resurrection",
            Self::ValidRequestsAreAccepted => "valid requests are accepted",
            Self::Durability => "durability",
            Self::AnswersInTime => "answers in time",
            Self::TimeToLive => "time to live",
            Self::Quorum => "quorum",
            Self::Recovery => "recovery",
            Self::Convergence => "convergence",
            Self::BoundedQueues => "bounded queues",
            Self::ShortSteps => "short steps",
            Self::Promise(promise) => promise,
        })
    }
}

/// Groups the operations by key. Those of each key are in the order of their calls.
fn by_key(history: &[Operation]) -> BTreeMap<&Bytes, Vec<&Operation>> {
    let mut keys: BTreeMap<&Bytes, Vec<&Operation>> = BTreeMap::new();
    for operation in history {
        keys.entry(&operation.key).or_default().push(operation);
    }
    for operations in keys.values_mut() {
        history::sort_by_call(operations);
    }
    keys
}

/// Joins the first few items, followed by the number of the others.
fn list<T: fmt::Display>(items: &[T], separator: &str) -> String {
    const SHOWN: usize = 6;
    let mut texts: Vec<String> = items.iter().take(SHOWN).map(|item| format!("{item}")).collect();
    if items.len() > SHOWN {
        texts.push(format!("{} more", items.len() - SHOWN));
    }
    texts.join(separator)
}
