//! The *reports* with which a member tells the metadata group of its progress, so that the layout can show it.
//!
//! A report says one of these things:
//!
//! - This member has done its part of a *stage* of a move of partitions.
//! - A shard of `strong` that this member leads has *settled* on its assigned voters.
//! - A leaving member is *drained*: nothing needs it any more. Only the leader of the metadata group says that.
//! - This member's *entry* in the layout is outdated: it was started with another address, weight, zone or release.
//!
//! Any report may be lost, so the retry timer of `Cluster` repeats each one until the layout shows its effect.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::Cluster;
use crate::io::outbox::Outbox;
use crate::model::id::{Epoch, NodeId, ShardId};
use crate::model::message::Hello;
use crate::model::message::cluster::ClusterCommand;
use crate::model::ring::layout::Layout;
use crate::model::settings::Settings;
use crate::model::time::{Micros, Mono, Now};

/// In a large cluster, a member waits this long, times the number of members, before it reports its part of a move.
/// Every report reaches all members, and the next node that joins restarts the move, which makes the report worthless.
const REPORT_DELAY_PER_MEMBER: Micros = Micros::from_millis(30);

/// What this node has achieved, and must report until the layout shows it.
#[derive(Clone, Debug)]
pub(super) struct Reports {
    /// The stage of a move that this node has finished, named by the epoch in which the stage began.
    finished_stage: Option<Epoch>,
    /// The earliest time to report the finished stage, or to repeat that report.
    stage_report_at: Mono,
    /// The shards led by this node that have reached their placement, with the epoch of that placement. Each is
    /// reported until the layout says that it has settled.
    settled_shards: BTreeMap<ShardId, Epoch>,
}

impl Reports {
    pub(super) fn new(now: Mono) -> Self {
        Self { finished_stage: None, stage_report_at: now, settled_shards: BTreeMap::new() }
    }

    pub(super) fn has_settled_shards(&self) -> bool {
        !self.settled_shards.is_empty()
    }

    /// Forgets all reports, because their epochs are those of the cluster that this node has left.
    pub(super) fn on_other_cluster(&mut self) {
        self.finished_stage = None;
        self.settled_shards.clear();
    }
}

impl Cluster {
    /// Reports that this node has done its part of the stage of a move that began in epoch `since`.
    pub fn on_stage_done(&mut self, now: Now, since: Epoch, out: &mut Outbox) {
        if self.reports.finished_stage == Some(since) {
            return; // The stage was reported before, and the retry timer repeats that.
        }
        self.reports.finished_stage = Some(since);
        self.update_retry_timer(now.mono);
        // In a small cluster the delay is zero, and the report leaves at once. Otherwise the retry timer sends it.
        self.delay_stage_report(now.mono);
        self.report_finished_stage(now.mono, out);
    }

    /// Reports that a shard led by this node has reached the placement decided in epoch `since`.
    pub fn on_shard_settled(&mut self, now: Now, shard: ShardId, since: Epoch, out: &mut Outbox) {
        let previous = self.reports.settled_shards.insert(shard, since);
        if previous == Some(since) {
            return; // The shard was reported before, and the retry timer repeats that.
        }
        self.update_retry_timer(now.mono);
        self.report_settled_shards(out);
    }

    /// As the leader, completes the removal of members that are no longer needed: their keys and shards
    /// have moved elsewhere, and they no longer vote in the metadata group.
    pub(super) fn remove_drained_members(&mut self, out: &mut Outbox) {
        let leads = self.leader == Some(self.me.node);
        // Until the voters are known, every leaving member would seem to have lost its vote.
        let knows_voters = !self.metadata_membership.voters.is_empty();
        let Some(layout) = &self.layout else { return };
        if !leads || !knows_voters || !layout.is_settled() {
            return;
        }

        let is_voter = |node: NodeId| super::pending::votes(&self.metadata_membership, node);
        let drained: Vec<NodeId> = layout.leaving().filter(|node| !is_voter(*node)).collect();
        for node in drained {
            // A refused proposal is repeated.
            let _ = self.propose(ClusterCommand::MemberDrained { node }, out);
        }
    }

    /// Reports the shards that have reached their placement, unless the layout already says so.
    pub(super) fn report_settled_shards(&mut self, out: &mut Outbox) {
        let Some(layout) = &self.layout else { return };
        let needs_report = |shard: &ShardId, since: &mut Epoch| {
            let listed = layout.shards.get(shard.0 as usize);
            // If the shard has been placed anew since, the report would be about an old placement.
            listed.is_some_and(|listed| !listed.settled && listed.since <= *since)
        };
        self.reports.settled_shards.retain(needs_report);

        for (shard, since) in self.reports.settled_shards.clone() {
            // If the leader cannot be reached, the report is repeated until the layout contains it.
            let _ = self.propose(ClusterCommand::ShardSettled { shard, since }, out);
        }
    }

    /// Reports that this node has done its part of a stage, unless the layout already says so.
    pub(super) fn report_finished_stage(&mut self, now: Mono, out: &mut Outbox) {
        let moving = self.layout.as_ref().and_then(|layout| layout.moving.as_ref());
        let Some(moving) = moving else { return };
        let since = moving.since;

        let is_unreported =
            self.reports.finished_stage == Some(since) && !moving.done.contains(&self.me.node);
        if is_unreported && self.reports.stage_report_at <= now {
            self.delay_stage_report(now);
            let command = ClusterCommand::MoveDone { node: self.me.node, since };
            // If the leader cannot be reached, the report is repeated until the stage is over.
            let _ = self.propose(command, out);
        }
    }

    /// Makes a member of a large cluster wait before its next report; see [`REPORT_DELAY_PER_MEMBER`].
    fn delay_stage_report(&mut self, now: Mono) {
        let layout_if_large =
            self.layout.as_ref().filter(|layout| layout.is_large(&Settings::default()));
        let delay = match layout_if_large {
            Some(layout) => Micros(layout.members.len() as u64 * REPORT_DELAY_PER_MEMBER.0),
            None => Micros(0),
        };
        self.reports.stage_report_at = now + delay;
    }

    /// Whether this member was started with another address, weight, zone or release than the layout contains.
    pub(super) fn has_outdated_entry(&self, layout: &Layout) -> bool {
        let Hello { node, address, placement, release, .. } = &self.me;
        layout.members.get(node).is_some_and(|member| {
            member.address != *address
                || member.placement != *placement
                || member.release != *release
        })
    }

    /// Reports how this member was started, until the layout says so.
    pub(super) fn update_own_entry(&mut self, out: &mut Outbox) {
        if self.layout_as_member().is_some_and(|layout| self.has_outdated_entry(layout)) {
            let Hello { node, address, placement, release, .. } = self.me.clone();
            // A refused proposal is repeated.
            let _ = self
                .propose(ClusterCommand::UpdateMember { node, address, placement, release }, out);
        }
    }
}
