//! The *reports* with which a member tells the metadata group of its progress, so that the layout can show it.
//!
//! A report says one of these things:
//!
//! - This member has sent some partitions to their new owners, or has done its part of a whole *stage* of a move.
//! - Some partitions may begin another *phase* of their move. Only the leader of the metadata group says that.
//! - A shard of `strong` that this member leads has *settled* on its assigned voters.
//! - A leaving member is *drained*: nothing needs it any more. Only the leader of the metadata group says that.
//! - This member's *entry* in the layout is outdated: it was started with another address, weight, zone or release.
//! - All members support the *baseline*, and the cluster can have that version. Only the leader says that.
//!
//! Any report may be lost, so the retry timer of `Cluster` repeats each one until the layout shows its effect.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::{Cluster, partition_moves};
use crate::io::outbox::Outbox;
use crate::model::id::{Epoch, NodeId, ShardId};
use crate::model::message::Hello;
use crate::model::message::cluster::ClusterCommand;
use crate::model::release::ClusterVersion;
use crate::model::ring::layout::Layout;
use crate::model::ring::moves::{MovePhase, PhaseId};
use crate::model::settings::Settings;
use crate::model::time::{Micros, Mono, Now};
use crate::peers::Peers;

/// In a large cluster, a member waits this long, times the number of members, before it reports its part of a move.
/// Every report reaches all members, and the next node that joins restarts the move, which makes the report worthless.
const REPORT_DELAY_PER_MEMBER: Micros = Micros::from_millis(30);

/// For how many round trips the leader waits before it lets further partitions enter `Joint`. Each new phase makes the
/// open scans start again, so they need the time in between.
const PHASE_PAUSE_ROUND_TRIPS: u64 = 6;

/// The limit of that pause, so that a member with very slow links does not hold up the move.
const PHASE_PAUSE_MAX: Micros = Micros::from_millis(5_000);

/// What this node has achieved, and must report until the layout shows it.
#[derive(Clone, Debug)]
pub(super) struct Reports {
    /// The stage of a move that this node has finished, named by the epoch in which the stage began.
    finished_stage: Option<Epoch>,
    /// The partitions that this node has sent to their new owners.
    sent_partitions: Vec<PhaseId>,
    /// The earliest time to report on the move, or to repeat that report.
    move_report_at: Mono,
    /// Whether the leader must check if partitions can begin another phase.
    must_review_move: bool,
    /// The earliest time at which the leader lets further partitions enter `Joint`.
    next_joint_at: Mono,
    /// The shards led by this node that have reached their placement, with the epoch of that placement. Each is
    /// reported until the layout says that it has settled.
    settled_shards: BTreeMap<ShardId, Epoch>,
}

impl Reports {
    pub(super) fn new(now: Mono) -> Self {
        Self {
            finished_stage: None,
            sent_partitions: Vec::new(),
            move_report_at: now,
            must_review_move: false,
            next_joint_at: now,
            settled_shards: BTreeMap::new(),
        }
    }

    pub(super) fn request_review_of_move(&mut self) {
        self.must_review_move = true;
    }

    pub(super) fn has_settled_shards(&self) -> bool {
        !self.settled_shards.is_empty()
    }

    /// Forgets all reports, because their epochs are those of the cluster that this node has left.
    pub(super) fn on_other_cluster(&mut self) {
        self.finished_stage = None;
        self.sent_partitions.clear();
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
        self.report_on_move_soon(now.mono, out);
    }

    /// Reports that this node has sent some partitions to their new owners. While `is_sending` others, it leaves that
    /// to the retry timer, which reports many at once.
    pub fn on_partitions_sent(
        &mut self,
        now: Now,
        sent: Vec<PhaseId>,
        is_sending: bool,
        out: &mut Outbox,
    ) {
        let Some(layout) = &self.layout else { return };
        let is_joint = |phase: &PhaseId| {
            layout
                .partition_move(phase.partition)
                .is_some_and(|moving| moving.phase == MovePhase::Joint)
        };
        self.reports.sent_partitions.extend(sent);
        if is_sending {
            return;
        }

        // Requests need more answers during `Joint`, so even a large cluster ends that phase at once.
        if self.reports.sent_partitions.iter().any(is_joint) {
            self.reports.move_report_at = now.mono;
            self.report_on_move(now.mono, out);
        } else {
            self.report_on_move_soon(now.mono, out);
        }
    }

    /// In a small cluster, the report leaves at once. Otherwise, the retry timer sends it after a delay.
    fn report_on_move_soon(&mut self, now: Mono, out: &mut Outbox) {
        self.update_retry_timer(now);
        // Further reports must not put off one that waits already.
        if self.reports.move_report_at <= now {
            self.delay_move_report(now);
        }
        self.report_on_move(now, out);
    }

    /// As the leader, lets moving partitions begin another phase where that is due. Does nothing unless the layout has
    /// changed, or the retry timer has fired, since the last call.
    pub(crate) fn review_move(
        &mut self,
        now: Mono,
        peers: &Peers,
        is_own_disk_full: bool,
        out: &mut Outbox,
    ) {
        let is_due = core::mem::take(&mut self.reports.must_review_move);
        let me = self.me.node;
        let Some(layout) = &self.layout else { return };
        if !is_due || self.leader != Some(me) {
            return;
        }

        let view = peers.view();
        let is_up = |node| view.can_reach(node);
        let is_full =
            |node| if node == me { is_own_disk_full } else { view.full().contains(&node) };
        let is_fit = |node| is_up(node) && !is_full(node);
        for command in partition_moves::next_phases(layout, is_up, is_fit) {
            if let ClusterCommand::BeginPhase { next: MovePhase::Joint, .. } = command {
                if now < self.reports.next_joint_at {
                    continue; // The retry timer brings another review.
                }
                self.reports.next_joint_at = now + pause_between_phases(peers);
            }
            // A refused proposal is made again at the next review.
            let _ = self.propose(command, out);
        }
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

    /// Reports what this node has done for the move, unless the layout already says so.
    pub(super) fn report_on_move(&mut self, now: Mono, out: &mut Outbox) {
        let me = self.me.node;
        let Some(layout) = &self.layout else { return };
        let reports = &mut self.reports;
        reports.sent_partitions.retain(|phase| partition_moves::is_awaited(layout, me, *phase));
        let Some(moving) = &layout.moving else { return };
        if now < reports.move_report_at {
            return;
        }

        let mut commands = Vec::new();
        if !reports.sent_partitions.is_empty() {
            let phases = reports.sent_partitions.clone();
            commands.push(ClusterCommand::PartitionsSent { sender: me, phases });
        }
        let since = moving.since;
        let is_unreported = reports.finished_stage == Some(since) && !moving.done.contains(&me);
        if is_unreported && layout.awaits_all_members() {
            commands.push(ClusterCommand::MoveDone { node: me, since });
        }

        for command in commands {
            self.delay_move_report(now);
            // If the leader cannot be reached, the report is repeated until the layout shows it.
            let _ = self.propose(command, out);
        }
    }

    /// Makes a member of a large cluster wait before its next report; see [`REPORT_DELAY_PER_MEMBER`].
    fn delay_move_report(&mut self, now: Mono) {
        let layout_if_large =
            self.layout.as_ref().filter(|layout| layout.is_large(&Settings::default()));
        let delay = match layout_if_large {
            Some(layout) => Micros(layout.members.len() as u64 * REPORT_DELAY_PER_MEMBER.0),
            None => Micros(0),
        };
        self.reports.move_report_at = now + delay;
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

    /// As the leader, raises an older cluster version to [`ClusterVersion::BASELINE`]. That needs no operator, because
    /// it takes away no rollback: a release that lacks this version gets no link anyway.
    pub(super) fn finalize_baseline(&mut self, out: &mut Outbox) {
        let leads = self.leader == Some(self.me.node);
        if leads && self.layout.as_ref().is_some_and(|layout| self.awaits_baseline(layout)) {
            // This is refused, and repeated, while the entry of a member still names such a release.
            let _ = self.propose(ClusterCommand::Finalize(ClusterVersion::BASELINE), out);
        }
    }

    /// Whether the cluster has yet to reach the baseline, and this node could take it there.
    pub(super) fn awaits_baseline(&self, layout: &Layout) -> bool {
        let baseline = ClusterVersion::BASELINE;
        layout.version < baseline && self.me.release.supports(baseline)
    }
}

fn pause_between_phases(peers: &Peers) -> Micros {
    let longest_round_trip = peers.round_trips().map(|(_, took)| took.0).max().unwrap_or(0);
    Micros(PHASE_PAUSE_ROUND_TRIPS * longest_round_trip).min(PHASE_PAUSE_MAX)
}
