//! All checks of histories and of simulated clusters. A check only reads, and reports what it finds as a
//! [`Violation`].
//!
//! The [`monitor`] watches nodes while they run. The other checks look at the nodes and the history afterwards. The
//! checkers in [`consistency`] know nothing about kv, so they apply to the history of any store.
//!
//! A trial ends its faults, waits until the cluster is healthy, and reads every key: those are the *final reads*. The
//! lists below say which checks it runs at which point. The history has *operations*, which read or write one key, and
//! *exchanges*: the batches, transactions, scans and watches of the *mixed* clients.

pub(crate) mod access;
pub(crate) mod answer_deadlines;
pub(crate) mod causal;
pub mod consistency;
mod durability;
pub(crate) mod end_state;
mod expiry;
mod last_write;
mod longest_step;
pub(crate) mod monitor;
pub(crate) mod numbered_writes;
mod operations;
pub(crate) mod receipts;
pub(crate) mod scans;
pub mod strong;
pub(crate) mod violation_priority;
pub mod watches;

use alloc::string::String;
use alloc::vec::Vec;

use kv_core::model::Keyspace;
use kv_core::model::time::Mono;

use crate::clients::history::History;
use crate::testbed::Testbed;
use consistency::{Guarantee, Violation};

/// Looks for a violation in a run.
pub(crate) type Check = fn(&Evidence<'_>) -> Option<Violation>;

/// The checks of nodes that hold at any time.
pub(crate) const OF_NODES: &[Check] =
    &[end_state::bounded, longest_step::check, end_state::renewals_are_needed];

/// The checks that hold at any time, but read whole shards, and so run less often.
pub(crate) const OF_STORED_VALUES: &[Check] = &[end_state::large_values_are_named];

/// The checks of the replicas of `strong`, after the final reads.
pub(crate) const OF_SHARDS: &[Check] =
    &[end_state::equal_shards, end_state::repaired, end_state::large_values_are_named];

/// The checks of single reads and writes, after the final reads.
pub(crate) const OF_OPERATIONS: &[Check] =
    &[answer_deadlines::check, expiry::check, last_write::check, receipts::check_quorums];

/// The checks of exchanges, after the mixed clients have used the healthy cluster.
pub const OF_EXCHANGES: &[Check] = &[
    |run| scans::check(run, Keyspace::Eventual),
    |run| scans::check(run, Keyspace::Causal),
    answer_deadlines::check_failures,
    numbered_writes::check,
    strong::check,
    watches::check,
];

/// What a check can see of a run.
#[derive(Clone, Copy)]
pub struct Evidence<'a> {
    pub(crate) testbed: &'a Testbed,
    pub(crate) history: &'a History,
    /// From this time on, the cluster is healthy and all copies are equal. The time may be in the future.
    pub(crate) healthy_since: Mono,
    /// The number of the first operation since then. All operations from there on are the *final reads*.
    pub(crate) first_final_read: u64,
}

impl<'a> Evidence<'a> {
    /// The evidence of a run that has had no operations since it became healthy.
    pub fn new(testbed: &'a Testbed, history: &'a History, healthy_since: Mono) -> Self {
        Self { testbed, history, healthy_since, first_final_read: history.end() }
    }

    /// The finding of the first of these checks that fails.
    pub fn first_violation(&self, checks: &[Check]) -> Option<Violation> {
        checks.iter().find_map(|check| check(self))
    }

    /// Reports a violation that names no operations. Always `Some`, so that a check can return the result as it is.
    fn violation(&self, guarantee: Guarantee, description: String) -> Option<Violation> {
        Some(Violation::new(guarantee, Vec::new(), self.testbed.now(), description))
    }
}
