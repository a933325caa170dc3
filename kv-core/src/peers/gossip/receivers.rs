//! Chooses the members to which this node sends heartbeats in a round of gossip.
//!
//! In a small cluster, these are a few random members. In a large one, they are fixed [`partners`], so that most links
//! stay idle. But if links between partners are cut, this node's heartbeat may no longer reach some member. Members
//! pass on the heartbeats that they know, so this node notices: that member sends back an old version of this node's
//! heartbeat. Such a member is *uninformed*, and gets heartbeats directly for a few rounds.
//!
//! In all methods, `me` is this node's own heartbeat. Its `version` grows with each round, and so serves as a clock.

use alloc::vec::Vec;

use super::{FAN_OUT, partners};
use crate::model::id::NodeId;
use crate::model::message::gossip::Heartbeat;
use crate::model::ring::layout::Layout;
use crate::model::settings::Settings;
use crate::primitives::pairs::Pairs;
use crate::primitives::rng::Rng;

/// For how many rounds a node gossips to a member that has not heard of it.
const ROUNDS_FOR_UNINFORMED: u64 = 10;

#[derive(Clone, Debug, Default)]
pub(super) struct Receivers {
    /// All members in ascending order. `None` unless the cluster is large.
    members_if_large: Option<Vec<NodeId>>,
    /// The uninformed members, each with the last round in which it was found to be uninformed.
    uninformed: Pairs<NodeId, u64>,
}

impl Receivers {
    /// Takes over the members of a new layout.
    pub(super) fn adopt(&mut self, layout: &Layout, settings: &Settings) {
        self.members_if_large = if layout.is_large(settings) {
            Some(layout.members.keys().copied().collect())
        } else {
            None
        };
    }

    /// Finds out from the heartbeats that a member has sent whether it is uninformed.
    pub(super) fn on_heartbeats(&mut self, me: Heartbeat, from: NodeId, beats: &[Heartbeat]) {
        let Some(members) = &self.members_if_large else { return };
        let their_copy = beats.iter().find(|beat| (beat.node, beat.boot) == (me.node, me.boot));
        let rounds_behind = me.version.saturating_sub(their_copy.map_or(0, |beat| beat.version));

        // Over working links, a heartbeat reaches everybody within this many rounds.
        let rounds_to_spread = u64::from(members.len().ilog2());
        if rounds_behind > rounds_to_spread {
            self.add_uninformed(me, from);
        }
    }

    /// Includes a member in the next rounds, even if it is no partner.
    pub(super) fn add_uninformed(&mut self, me: Heartbeat, node: NodeId) {
        if self.members_if_large.is_some() {
            self.uninformed.insert(node, me.version);
        }
    }

    /// The receivers of this round. `linked` has the other members to which a link is up, in ascending order.
    pub(super) fn choose(
        &mut self,
        me: Heartbeat,
        linked: &[NodeId],
        is_up: impl Fn(NodeId) -> bool,
        rng: &mut Rng,
    ) -> Vec<NodeId> {
        let Some(members) = &self.members_if_large else {
            return rng.draw(&mut linked.to_vec(), FAN_OUT);
        };

        let mut partners = partners::of(me.node, members, &is_up);
        partners.retain(|node| linked.binary_search(node).is_ok());
        self.uninformed.retain(|node, round| {
            me.version <= round + ROUNDS_FOR_UNINFORMED && !partners.contains(&node)
        });

        // There are usually `FAN_OUT` partners, but each *silent* one, which does not count as up, adds its own
        // partners to the list. So the number of receivers is limited, and separately for each kind: many silent
        // partners must not displace the others.
        let (mut up, mut silent) = partners.into_iter().partition(|node| is_up(*node));
        let mut receivers = rng.draw(&mut up, 2 * FAN_OUT);
        receivers.extend(rng.draw(&mut silent, FAN_OUT));
        receivers.extend(rng.draw(&mut self.uninformed.keys().collect(), FAN_OUT));
        receivers
    }
}
