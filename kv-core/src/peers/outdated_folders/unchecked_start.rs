//! A start of a node whose data folder may be outdated, because some members have yet to check it.
//!
//! Such a folder may have gone back in time, and forgotten which counters it has used for writes. The node must not
//! name a new write like a forgotten one. So until all members have checked the folder, it writes under a provisional
//! name, or *actor*.
//!
//! A new actor for each start would make the version vectors grow. So the actor is derived from the *witnesses*: the
//! nodes that have checked the folder and found nothing missing. Starts with the same witnesses share an actor.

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
    /// The members that have yet to check the folder.
    pub(super) awaited: &'a BTreeMap<NodeId, Incarnation>,
}

impl UncheckedStart<'_> {
    /// Whether a member has yet to check the folder, and so may know of a write that the folder has lost.
    #[must_use]
    pub fn awaits(self, member: NodeId) -> bool {
        self.awaited.contains_key(&member)
    }

    /// The number from which the provisional actor of a write is derived. `receivers` are the nodes that store it.
    ///
    /// The number is a hash of the witnesses among the receivers, or else of one other witness. Without any witness, it
    /// is the random id of this start.
    ///
    /// Two starts get the same hash only if the same witnesses have checked both, which makes it safe to share an
    /// actor. Say n2 has checked n1's folder, and then gets a write from n1. If n1 loses that write, its next start
    /// fails n2's check, so n2 is no witness of that start.
    #[must_use]
    pub fn hash_of_witnesses(self, layout: &Layout, receivers: &[NodeId]) -> u64 {
        let mut all_witnesses: Vec<Incarnation> = Vec::new();
        let mut chosen: Vec<Incarnation> = Vec::new();
        for (node, incarnation) in self.witnesses {
            // A witness that has lost its disk since has another incarnation, and remembers nothing.
            if !layout.is_member(*node, *incarnation) {
                continue;
            }
            all_witnesses.push(*incarnation);
            if receivers.contains(node) {
                chosen.push(*incarnation);
            }
        }

        if chosen.is_empty() {
            chosen.extend(all_witnesses.first());
        }
        if chosen.is_empty() || is_injected(Bug::ActorForEachStart) {
            return self.id;
        }
        hash::of_value(&chosen)
    }
}
