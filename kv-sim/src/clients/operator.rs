//! What the simulated operator remembers. The operator is the client that changes settings, members and shards.
//!
//! Actions send its requests, and this file takes the answers. It keeps the errors for reports, and knows which nodes
//! were removed in an orderly way, so that wiping their disks loses no data. It also tells when the cluster is ready
//! for the initial settings of the run.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use kv_core::model::error::RequestError;
use kv_core::model::event::EventKind;
use kv_core::model::request::Reply;

use crate::clients::requests::{Outcome, Purpose};
use crate::testbed::config::SimConfig;

#[derive(Clone, Debug)]
pub(crate) struct Operator {
    /// Whether [`SimConfig::settings`] wait for the first node to found or join a cluster.
    awaits_cluster: bool,
    /// Nodes whose removal was confirmed and which have not been wiped since.
    removed: BTreeSet<u16>,
    /// Why requests of the operator have failed, oldest first.
    errors: Vec<RequestError>,
}

impl Operator {
    pub(super) fn new(config: &SimConfig) -> Self {
        let awaits_cluster = !config.settings.is_empty();
        Self { awaits_cluster, removed: BTreeSet::new(), errors: Vec::new() }
    }

    pub(crate) fn has_removed(&self, node: u16) -> bool {
        self.removed.contains(&node)
    }

    pub(crate) fn errors(&self) -> &[RequestError] {
        &self.errors
    }

    /// Whether this event is the one that the initial settings wait for: the first node has become a member, and can
    /// be sent them. Returns `true` at most once.
    pub(super) fn take_first_join(&mut self, node: u16, event: &EventKind) -> bool {
        let has_joined = matches!(event, EventKind::Founded(_) | EventKind::Joined(_));
        let is_ready = self.awaits_cluster && node == 0 && has_joined;
        if is_ready {
            self.awaits_cluster = false;
        }
        is_ready
    }

    /// Notes the outcome of a request of the operator.
    pub(super) fn answered(&mut self, purpose: Purpose, outcome: Outcome) {
        match purpose {
            // A removal by force is not noted. That node has already lost its disk, and may have joined again as a new
            // member by the time of this answer.
            Purpose::Removal { node, force: false } if outcome == Ok(Reply::Done) => {
                self.removed.insert(node);
            }
            _ => self.errors.extend(outcome.err()),
        }
    }

    /// Forgets a node that was wiped. Returns whether it had been removed.
    pub(super) fn take_removed(&mut self, node: u16) -> bool {
        self.removed.remove(&node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_planned_removal_lets_a_node_be_switched_off() {
        let mut operator = Operator::new(&SimConfig::default());
        for (node, force) in [(0, false), (1, true)] {
            operator.answered(Purpose::Removal { node, force }, Ok(Reply::Done));
        }
        assert!(operator.take_removed(0), "the removal was planned");
        assert!(!operator.take_removed(0), "the removal has been taken already");
        assert!(!operator.take_removed(1), "the removal was forced");
    }
}
