//! A start of a node whose folder some members have yet to check, and who vouches for it meanwhile.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::model::id::{Incarnation, NodeId};
use crate::model::ring::layout::Layout;
use crate::primitives::hash;
use crate::primitives::injected_bugs::{Bug, is_injected};

/// A start on a folder that may still turn out to be outdated.
#[derive(Clone, Copy, Debug)]
pub struct UncheckedStart<'a> {
    /// A random number, which no other start has.
    pub id: u64,
    /// The nodes that have checked the folder and found nothing missing.
    pub(super) witnesses: &'a BTreeMap<NodeId, Incarnation>,
}

impl UncheckedStart<'_> {
    /// A hash of the witnesses among the `receivers` of a write, or else of one other witness. Two starts get the same
    /// hash only if the same folders have checked both, so the second has lost nothing that these know of the first.
    #[must_use]
    pub fn hash_of_witnesses(self, layout: &Layout, receivers: &[NodeId]) -> u64 {
        // A member that has lost its disk remembers nothing.
        let mut members: Vec<Incarnation> = Vec::new();
        let mut informed: Vec<Incarnation> = Vec::new();
        for (node, incarnation) in self.witnesses {
            if !layout.is_member(*node, *incarnation) {
                continue;
            }
            members.push(*incarnation);
            if receivers.contains(node) {
                informed.push(*incarnation);
            }
        }

        if informed.is_empty() {
            informed.extend(members.first());
        }
        if informed.is_empty() || is_injected(Bug::ActorForEachStart) {
            return self.id;
        }
        hash::of_value(&informed)
    }
}
