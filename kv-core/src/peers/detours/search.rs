//! Finding a path to a member, and opening a detour along it.
//!
//! A search follows the [trail](super::trails) of the member's heartbeats. It leaves no state, and may get lost. Each
//! further heartbeat begins another one, at both ends, so two members may get more than one detour.

use alloc::vec;
use alloc::vec::Vec;

use super::{Change, Detour, Detours, Env, is_same_process, send};
use crate::model::id::NodeId;
use crate::model::message::Hello;
use crate::model::message::detour::{Cargo, DetourId, DetourMessage, Search};
use crate::model::message::gossip::Heartbeat;
use crate::primitives::injected_bugs::{Bug, is_injected};

/// How often a search is sent at most. Trails change while it follows them, so it could go in circles.
const STEPS_MAX: u8 = 32;

impl Detours {
    /// Takes in the heartbeats that a member knows, and looks for those members that are alive but out of reach.
    pub(crate) fn on_heartbeats(&mut self, env: &mut Env<'_>, from: NodeId, beats: &[Heartbeat]) {
        let Some(layout) = env.layout else { return };
        let is_missing = |node| node != env.me.node && !self.links.contains_key(&node);
        for target in self.trails.note(layout, from, beats, is_missing) {
            self.seek(env, target);
        }
        if self.links.contains_key(&from) {
            self.trails.note_first_hand(from);
        }
    }

    /// Looks for a member to which there is no link, if others have heard of it since.
    pub(super) fn seek(&self, env: &mut Env<'_>, target: NodeId) {
        if takes_detours(env) && self.trails.is_hearsay(target) && !self.ends.contains_key(&target)
        {
            let (seeker, path) = (env.me.clone(), vec![env.me.node]);
            self.follow_trail(env, Search { seeker, target, path, steps_left: STEPS_MAX });
        }
    }

    pub(super) fn on_seek(&mut self, env: &mut Env<'_>, mut search: Search) {
        let (me, seeker) = (env.me.node, search.seeker.node);
        let is_near =
            |node: &NodeId| self.links.contains_key(node) && !self.trails.is_hearsay(*node);
        if let Some(nearest) = search.path.iter().position(is_near) {
            search.path.truncate(nearest + 1);
            extend(&mut search.path, me);
        }
        if search.target != me {
            self.follow_trail(env, search);
        } else if self.links.contains_key(&seeker) || self.ends.contains_key(&seeker) {
            self.changes.push_back(Change::Doubt(seeker));
        } else {
            self.last_number += 1;
            self.on_open(env, None, (me, self.last_number), search, env.me.clone());
        }
    }

    fn follow_trail(&self, env: &mut Env<'_>, mut search: Search) {
        let informant = self.trails.informant(search.target);
        let (Some(next), Some(steps_left)) = (informant, search.steps_left.checked_sub(1)) else {
            return;
        };
        if self.links.contains_key(&next) || self.ends.contains_key(&next) {
            for &node in self.between(next).iter().chain([&next]) {
                extend(&mut search.path, node);
            }
            send(env, next, DetourMessage::Seek(Search { steps_left, ..search }));
        }
    }

    /// Takes this node's place in a new detour, and tells the next member towards the seeker.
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
        let is_new_peer = |peer: &Hello| {
            env.layout.is_some_and(|layout| layout.is_member(peer.node, peer.incarnation))
                && !self.links.contains_key(&peer.node)
                && self.ends.get(&peer.node).is_none_or(|end| is_same_process(&end.peer, peer))
                && detour.far_end() == Some(peer.node)
        };
        let [next, previous] = detour.neighbours();
        let (is_wanted, peer) = match (next, previous) {
            (Some(_), Some(_)) => (true, None),
            (Some(_), None) => (is_new_peer(&search.seeker), Some(search.seeker.clone())),
            (None, _) => (
                is_same_process(&search.seeker, env.me) && is_new_peer(&target),
                Some(target.clone()),
            ),
        };
        if !is_wanted || previous != from || next.is_some_and(|it| !self.links.contains_key(&it)) {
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
fn extend(path: &mut Vec<NodeId>, node: NodeId) {
    path.truncate(path.iter().position(|it| *it == node).unwrap_or(path.len()));
    path.push(node);
}

fn takes_detours(env: &Env<'_>) -> bool {
    env.layout.is_some() && !is_injected(Bug::NoDetours)
}
