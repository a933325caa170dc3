//! Finds a *detour*, a path through other members, to a member that is alive but to which this node has no link.
//!
//! Members pass each other's heartbeats on, and each remembers who has brought it the latest heartbeat of whom. Going
//! back along these senders, the [trail](super::trails), leads to the heartbeat's origin. A member whose recent
//! heartbeats have all come through others is known only by *hearsay*.
//!
//! The *seeker* sends a search along the trail of the *target*, and the search collects its path. The target then opens
//! the detour backwards along that path. Each member keeps its real links in `links`, and in `far_ends` the members
//! that it reaches by a detour.
//!
//! For example, n1 has lost its link to n3, but n2 still brings it the heartbeats of n3. n1 sends a search to n2, which
//! passes it to n3 with the path n1, n2, n3. n3 sends `Open` to n2, and n2 passes that to n1.
//!
//! A search leaves no state, and may get lost. Each further heartbeat begins another one, at both ends, so two members
//! may get more than one detour.

use alloc::vec;
use alloc::vec::Vec;

use super::{Change, Detour, Detours, Env, is_same_process, send};
use crate::model::id::NodeId;
use crate::model::message::Hello;
use crate::model::message::detour::{Cargo, DetourId, DetourMessage, Search};
use crate::model::message::gossip::Heartbeat;
use crate::primitives::injected_bugs::{Bug, is_injected};

/// The most hops that a search may take. Trails change while it follows them, so it could go in circles.
const HOPS_MAX: u8 = 32;

impl Detours {
    /// Takes in the heartbeats that a member knows, and looks for those members that are alive but out of reach.
    pub(crate) fn on_heartbeats(&mut self, env: &mut Env<'_>, from: NodeId, beats: &[Heartbeat]) {
        let Some(layout) = env.layout else { return };
        let lacks_link = |node| node != env.me.node && !self.links.contains_key(&node);
        let targets = self.trails.note(layout, from, beats, lacks_link);
        for target in targets {
            self.seek(env, target);
        }
        // If there is a link to the sender, its own heartbeat has come first-hand, and is no hearsay.
        if self.links.contains_key(&from) {
            self.trails.note_first_hand(from);
        }
    }

    /// Begins a search for a member without a link, if it is known only by hearsay and has no detour yet.
    pub(super) fn seek(&self, env: &mut Env<'_>, target: NodeId) {
        if takes_detours(env)
            && self.trails.is_hearsay(target)
            && !self.far_ends.contains_key(&target)
        {
            let search = Search {
                seeker: env.me.clone(),
                target,
                path: vec![env.me.node],
                steps_left: HOPS_MAX,
            };
            self.follow_trail(env, search);
        }
    }

    /// Passes a search on, or opens a detour if this node is its target.
    pub(super) fn on_seek(&mut self, env: &mut Env<'_>, mut search: Search) {
        let me = env.me.node;
        let seeker = search.seeker.node;

        // Take a shortcut: cut the path after its first member to which this node has a working link. If the path is
        // n1, n2, n3, n4, and this node, n4, has a link to n2, the path becomes n1, n2, n4. A link to a member that is
        // known only by hearsay does not count, because no heartbeats arrive on it.
        let has_working_link =
            |node: &NodeId| self.links.contains_key(node) && !self.trails.is_hearsay(*node);
        if let Some(nearest) = search.path.iter().position(has_working_link) {
            search.path.truncate(nearest + 1);
            extend_path(&mut search.path, me);
        }

        if search.target != me {
            self.follow_trail(env, search);
        } else if self.has_link_or_detour(seeker) {
            // The seeker cannot reach this node, yet this node believes that it can reach the seeker. `Doubt` makes the
            // node send heartbeats to the seeker, which shows whether that is still true.
            self.changes.push_back(Change::Doubt(seeker));
        } else {
            self.last_number += 1;
            let id = (me, self.last_number);
            let passed_on_by = None;
            self.on_open(env, passed_on_by, id, search, env.me.clone());
        }
    }

    fn has_link_or_detour(&self, node: NodeId) -> bool {
        self.links.contains_key(&node) || self.far_ends.contains_key(&node)
    }

    /// Sends a search to the node that has brought the latest heartbeat of its target.
    fn follow_trail(&self, env: &mut Env<'_>, mut search: Search) {
        let Some(next) = self.trails.informant(search.target) else { return };
        let Some(steps_left) = search.steps_left.checked_sub(1) else { return };

        if self.has_link_or_detour(next) {
            // If the next node is itself reached by a detour, the members on that detour become part of the path.
            for &node in self.between(next).iter().chain([&next]) {
                extend_path(&mut search.path, node);
            }
            send(env, next, DetourMessage::Seek(Search { steps_left, ..search }));
        }
    }

    /// Takes this node's place in a new detour, and tells the next member towards the seeker. `from` is the member
    /// that has passed the detour on, or `None` if this node is the target, and begins it.
    pub(super) fn on_open(
        &mut self,
        env: &mut Env<'_>,
        from: Option<NodeId>,
        id: DetourId,
        search: Search,
        target: Hello,
    ) {
        if self.open.contains_key(&id) {
            return;
        }

        let detour = Detour::along(&search.path, env.me.node);
        // The seeker and the target each accept the detour only if the other one, `peer`, is a member, may have a link
        // to this node but has none, and is the far end of the path. An earlier detour to that member must lead to the
        // same process.
        let accepts_peer = |peer: &Hello| {
            env.layout.is_some_and(|layout| layout.is_member(peer.node, peer.incarnation))
                && peer.release.may_link()
                && !self.links.contains_key(&peer.node)
                && self.far_ends.get(&peer.node).is_none_or(|end| is_same_process(&end.peer, peer))
                && detour.far_end() == Some(peer.node)
        };

        // The message travels from the target to the seeker, so `next` is towards the seeker. Each end checks the other
        // one, which is its `peer`.
        let [next, previous] = detour.neighbours();
        let (is_wanted, peer) = match (next, previous) {
            // This node is in between.
            (Some(_), Some(_)) => (true, None),
            // This node is the target.
            (Some(_), None) => (accepts_peer(&search.seeker), Some(search.seeker.clone())),
            // This node is the seeker.
            (None, _) => {
                let is_own_search = is_same_process(&search.seeker, env.me);
                (is_own_search && accepts_peer(&target), Some(target.clone()))
            }
        };

        // If this node cannot take part, the members that have already opened the detour must close it again.
        let can_pass_on = next.is_none_or(|next| self.links.contains_key(&next));
        let came_along_path = previous == from;
        if !is_wanted || !came_along_path || !can_pass_on {
            if let Some(from) = from {
                send(env, from, DetourMessage::Pass(id, Cargo::Close));
            }
            return;
        }

        if let Some(next) = next {
            send(env, next, DetourMessage::Open { id, search, target });
        }
        self.insert(env, id, detour, peer);
    }
}

/// Adds a member to a path. If it is there already, this cuts off the circle instead.
fn extend_path(path: &mut Vec<NodeId>, node: NodeId) {
    if let Some(index) = path.iter().position(|member| *member == node) {
        path.truncate(index);
    }
    path.push(node);
}

fn takes_detours(env: &Env<'_>) -> bool {
    env.layout.is_some() && !is_injected(Bug::NoDetours)
}
