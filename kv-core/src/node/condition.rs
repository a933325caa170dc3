//! The condition of a node: how it steps aside if its disk hangs, or before a planned stop.
//!
//! In both cases, the node says so in its heartbeats, and the others stop sending it requests. It hands over the
//! Raft groups that it leads, and does not stand for election. Before a stop, it also waits until each member has
//! confirmed that it expects no more answers, so that no request ends with an unknown outcome.
//!
//! A node whose disk is merely behind stays at work, but asks the others to hold back new writes for a while.

use super::{GIVE_UP_TIMER, Node, STALL_TIMER, STOP_TIMER};
use crate::collections::Set;
use crate::injected_bugs::{Bug, is_injected};
use crate::model::error::Unknown;
use crate::model::event::EventKind;
use crate::model::id::{LogPosition, NodeId};
use crate::model::message::gossip::{Condition, GossipMessage};
use crate::model::settings::Setting;
use crate::model::time::{Micros, Now};

/// How often a stopping node asks the members that have not released it.
const ASK_AGAIN: Micros = Micros::from_millis(20);

/// How often a node whose disk hangs answers the clients that wait for it.
const GIVE_UP_AGAIN: Micros = Micros::from_millis(200);

/// For how long a disk that does not catch up holds back the writes of other nodes. After that, they go on without
/// it, and it is repaired later.
const BEHIND_MAX: Micros = Micros::from_millis(5_000);

impl Node {
    /// Whether the node can stop without disturbing others, after [`Input::Stopping`](crate::io::Input::Stopping).
    /// This may never become true, for example if its disk hangs.
    #[must_use]
    pub fn has_handed_over(&self) -> bool {
        let reachable = self.gossip.reachable();
        let mut groups = self.groups.iter();
        self.released_by.is_some()
            && self.dependents().next().is_none()
            && groups.all(|group| group.successor(|node| reachable.contains(&node)).is_none())
            || is_injected(Bug::StopWithoutHandOver)
    }

    pub(super) fn begin_stop(&mut self, now: Now) {
        if self.released_by.is_none() && !is_injected(Bug::StopWithoutHandOver) {
            self.released_by = Some(Set::new());
            self.timers.set(STOP_TIMER, now.mono + ASK_AGAIN);
        }
    }

    /// Starts to watch a sync that has just been requested.
    pub(super) fn watch_sync(&mut self, now: Now) {
        let stalls = now.mono + self.settings.span(Setting::ElectionTimeoutMs);
        self.timers.set(STALL_TIMER, stalls);
        self.timers.set(
            GIVE_UP_TIMER,
            stalls.max(now.mono + self.settings.span(Setting::RequestTimeoutMs)),
        );
    }

    /// Records that the sync has ended.
    pub(super) fn end_stall(&mut self) {
        self.timers.stop(STALL_TIMER);
        self.timers.stop(GIVE_UP_TIMER);
        if core::mem::take(&mut self.stalled) {
            self.out.event(EventKind::DiskResumed);
        }
    }

    pub(super) fn on_condition_timers(&mut self, now: Now) {
        if self.timers.take_due(STALL_TIMER, now.mono) && !is_injected(Bug::HungDiskIgnored) {
            self.stalled = true;
            self.out.event(EventKind::DiskStalled);
        }
        if self.timers.take_due(GIVE_UP_TIMER, now.mono) {
            self.out.fail_held_replies(&Unknown::DiskStalled.into());
            self.timers.set(GIVE_UP_TIMER, now.mono + GIVE_UP_AGAIN);
        }
        if self.timers.take_due(STOP_TIMER, now.mono) {
            for node in self.dependents().collect::<Set<_>>() {
                self.gossip.send_heartbeats(now, node, self.epoch(), &self.settings, &mut self.out);
            }
            self.timers.set(STOP_TIMER, now.mono + ASK_AGAIN);
        }
    }

    /// Tells the other members and the Raft groups if the condition has changed.
    pub(super) fn announce_condition(&mut self, now: Now) {
        self.behind_since = self.store.is_behind().then(|| self.behind_since.unwrap_or(now.mono));
        let is_behind = self.behind_since.is_some_and(|since| now.mono < since + BEHIND_MAX);
        let condition = match () {
            () if self.released_by.is_some() => Condition::Stopping,
            () if self.stalled => Condition::Stalled,
            () if self.gossip.is_isolated() => Condition::Isolated,
            () if self.full => Condition::Full,
            () if is_behind => Condition::Behind,
            () => Condition::Working,
        };
        // An isolated node cannot win an election anyway, and must be free to try as soon as it hears others.
        self.groups.abstain(matches!(condition, Condition::Stopping | Condition::Stalled));
        self.gossip.set_condition(now, condition, self.epoch(), &self.settings, &mut self.out);
    }

    /// Releases a member that is stopping, unless a request still waits for it.
    pub(super) fn release(&mut self, node: NodeId) {
        if self.gossip.condition(node) == Condition::Stopping
            && !(self.eventual.awaits(node) || self.strong.awaits(node) || self.causal.awaits(node))
        {
            self.out.send(node, None, LogPosition::START, GossipMessage::Released);
        }
    }

    /// The members that may still wait for an answer of this stopping node.
    fn dependents(&self) -> impl Iterator<Item = NodeId> + '_ {
        let is_member = self.cluster.membership().is_some();
        let me = self.cluster.hello().node;
        self.gossip.reachable().iter().copied().filter(move |node| {
            is_member
                && *node != me
                && self.released_by.as_ref().is_some_and(|by| !by.contains(node))
        })
    }
}
