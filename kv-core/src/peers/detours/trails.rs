//! Remembers who has brought the latest heartbeat of each member, so that a member without a link can be found.
//!
//! Members pass each other's heartbeats on. The node that has brought a heartbeat is its *informant*. It had the
//! heartbeat earlier, from an informant of its own. So following the informants, the *trail*, leads to the member, over
//! links that have just worked. The search for a detour through other members goes this way.
//!
//! The idea is that of Perkins and Bhagwat, "Highly Dynamic Destination-Sequenced Distance-Vector Routing" (1994), with
//! heartbeats as sequence numbers.

use alloc::vec::Vec;

use crate::model::id::NodeId;
use crate::model::message::gossip::Heartbeat;
use crate::model::ring::layout::Layout;
use crate::primitives::pairs::Pairs;

/// A member is known only by *hearsay* once this many of its heartbeats have come through others. Fewer prove nothing:
/// they also come that way when the member has just crashed, or when its links are just coming up.
const HEARSAY_HEARTBEATS: u64 = 3;

/// The trail of each member.
#[derive(Clone, Debug, Default)]
pub(super) struct Trails(Pairs<NodeId, Trail>);

/// This node's step on the trail to one member.
#[derive(Clone, Copy, Debug)]
struct Trail {
    latest: Heartbeat,
    informant: NodeId,
    /// The version of the member's heartbeat when this node last heard from the member directly. If it never has, the
    /// first version that came at all.
    first_hand_version: u64,
}

impl Trail {
    fn is_hearsay(&self) -> bool {
        HEARSAY_HEARTBEATS <= self.latest.version.saturating_sub(self.first_hand_version)
    }
}

impl Trails {
    /// Notes the heartbeats that `informant` has sent. Returns the members that need a detour: those that have a new
    /// heartbeat, are known only by hearsay, and lack a link.
    pub(super) fn note(
        &mut self,
        layout: &Layout,
        informant: NodeId,
        beats: &[Heartbeat],
        lacks_link: impl Fn(NodeId) -> bool,
    ) -> Vec<NodeId> {
        let mut need_detour = Vec::new();
        // The heartbeats come in almost the order of the map, so each lookup first tries the place after the last one.
        let mut next_place = 0;
        for &latest in beats {
            // `incarnation` names the member's data folder. `boot` counts its starts, each with its own versions.
            let Heartbeat { node, incarnation, boot, version, .. } = latest;
            let known = self.0.get_next(node, &mut next_place);
            match known.filter(|trail| trail.latest.incarnation == incarnation) {
                // The heartbeat is not new.
                Some(trail) if (boot, version) <= (trail.latest.boot, trail.latest.version) => {}
                // The heartbeat has grown.
                Some(trail) if boot == trail.latest.boot => {
                    trail.latest = latest;
                    trail.informant = informant;
                    if trail.is_hearsay() && lacks_link(node) {
                        need_detour.push(node);
                    }
                }
                // The member is new, or has restarted.
                _ if layout.is_member(node, incarnation) => {
                    self.0.insert(node, Trail { latest, informant, first_hand_version: version });
                }
                _ => {}
            }
        }

        // More trails than members show that some have left the cluster.
        if layout.members.len() < self.0.len() {
            self.0.retain(|node, _| layout.members.contains_key(&node));
        }
        need_detour
    }

    /// Notes that heartbeats have come over the link to a member.
    pub(super) fn note_first_hand(&mut self, node: NodeId) {
        if let Some(trail) = self.0.get_mut(node) {
            trail.first_hand_version = trail.latest.version;
        }
    }

    /// Whether the latest heartbeats of a member have all come through others, or none has come at all.
    pub(super) fn is_hearsay(&self, node: NodeId) -> bool {
        self.0.get(node).is_none_or(Trail::is_hearsay)
    }

    pub(super) fn informant(&self, node: NodeId) -> Option<NodeId> {
        self.0.get(node).map(|trail| trail.informant)
    }
}
