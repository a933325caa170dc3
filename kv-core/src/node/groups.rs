//! How the node runs its Raft groups: the metadata group, and one for each shard that it holds.
//!
//! All groups act together after each input, so that one batch and one sync serve them all.

use alloc::vec::Vec;

use super::metadata::METADATA;
use super::{Node, REVIEW, REVIEW_TIMER};
use crate::model::event::{EventKind, raft};
use crate::model::id::Replica;
use crate::model::message::raft::RaftMessage;
use crate::model::time::{Micros, Mono, Now};
use crate::raft::{Group, RaftEvent};
use crate::storage::disk::Disk;

impl Node {
    /// Passes messages to the Raft groups. Each group checks the senders itself, because a new member
    /// and the others may not know each other yet.
    pub(super) fn on_raft(&mut self, now: Now, from: Replica, messages: Vec<RaftMessage>) {
        for _ in 0..self.groups.step(now.mono, from, messages) {
            self.drop_raft(from);
        }
    }

    /// Records a message from another cluster, or for a group that is not here. It has no other effect.
    pub(super) fn drop_raft(&mut self, from: Replica) {
        let event = RaftEvent::Dropped { from, reason: raft::DropReason::Misdirected };
        self.out.event(EventKind::Raft { group: METADATA, event });
    }

    /// The time until the next review. It is urgent only for leaders, and most members of a large cluster lead
    /// nothing.
    pub(super) fn review_interval(&self) -> Micros {
        let is_large = self.cluster.layout().is_some_and(|layout| layout.is_large(&self.settings));
        if is_large && !self.groups.iter().any(Group::is_leader) {
            Micros(10 * REVIEW.0)
        } else {
            REVIEW
        }
    }

    /// Sets the time of the next review. A node that misses it by far was paused.
    pub(super) fn set_review_timer(&mut self, at: Mono) {
        self.timers.set(REVIEW_TIMER, at);
        self.known_users.expect_input(at);
    }

    /// Whether the Raft groups have no work of their own.
    pub(super) fn groups_are_idle(&self) -> bool {
        self.groups.is_idle()
            && !self.cluster.has_proposals()
            && !self.voters_due
            && !self.strong.wants_review()
    }

    /// Lets the Raft groups act on the latest input. Returns whether the cluster may have changed.
    pub(super) fn settle_groups(&mut self, now: Now, disk: &mut impl Disk) -> bool {
        self.groups.hand_over(now.mono, self.gossip.reachable());
        self.propose_commands(now);
        self.with_strong(now, disk, |strong, env| strong.submit(env));
        self.review_voters(now);
        let settled = self.with_strong(now, disk, |strong, env| strong.review_voters(env));
        for (shard, since) in settled.into_iter().flatten() {
            self.cluster.on_shard_settled(now, shard, since, &mut self.out);
        }
        self.compact_metadata(now);
        self.send_metadata_snapshot();
        self.groups.settle(now.mono, &mut self.store, disk, &mut self.out);
        self.report_group_events();
        let installed = self.install_metadata(now, disk);
        let applied = self.apply_metadata(now, disk);
        self.finish_metadata_reads();
        self.check_metadata(now);
        self.with_strong(now, disk, |strong, env| strong.process_results(env));
        installed || applied
    }

    fn report_group_events(&mut self) {
        while let Some((group, event)) = self.groups.next_event() {
            self.out.event(EventKind::Raft { group, event });
            self.strong.on_raft_event(group, event);
            if let RaftEvent::Dropped { from, reason: raft::DropReason::EntriesLost } = event {
                self.halt_as_outdated(from.node);
            }
            if let RaftEvent::Conflict { at } = event {
                self.on_conflicting_entries(group, at);
            }
            if let RaftEvent::Elected { .. } | RaftEvent::Changed { .. } | RaftEvent::ChangeFailed =
                event
            {
                self.voters_due = true;
            }
        }
        let Some(group) = self.groups.get(METADATA) else { return };
        self.cluster.set_leader(group.leader().map(|leader| leader.node));
        if let Some(electorate) = group.settled_membership() {
            self.cluster.set_electorate(electorate, &mut self.out);
        }
    }
}
