//! Runs the background work of the eventual keyspace: it repairs copies that differ, and cleans up.
//!
//! | work | purpose |
//! | --- | --- |
//! | [`hinted_handoff`] | delivers writes that an owner has missed, and objects that this node holds but does not own |
//! | [`anti_entropy`] | compares Merkle trees with another owner, and lists the keys that may differ |
//! | [`exchange`] | answers the list of keys that the two above send, and transfers the objects that one side lacks |
//! | [`damaged_partitions`] | *recovers* a partition that this node cannot read, from the other owners |
//! | [`expiry`] | deletes values whose lifetime has ended |
//! | [`tombstones`] | removes the tombstones that the clock of their partition has made unnecessary |
//! | [`census`] | asks all members about writes that the clock of a partition has lacked for too long |
//!
//! A *tombstone* marks a deleted key. The *clock* of a partition records which writes this node has seen in it. A
//! *hint* is a note that an owner has missed a key.
//!
//! The node's timer drives all of it, in [`Repairs::on_timer`]. Once in each interval of anti-entropy, a *round* looks
//! for work. Short *steps* then do that work piece by piece, with pauses in which the node serves clients.

pub(super) mod anti_entropy;
mod census;
pub(super) mod damaged_partitions;
mod exchange;
mod expiry;
pub(super) mod hinted_handoff;
mod schedule;
mod tombstones;
pub(super) mod view;

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use self::anti_entropy::{Comparisons, SETTLING_TIME};
use self::census::Census;
use self::damaged_partitions::Recoveries;
use self::expiry::delete_expired;
use self::hinted_handoff::Hints;
use self::schedule::Schedule;
use self::tombstones::remove_tombstones;
use self::view::RepairView;
use super::Env;
use super::coordinator::Coordinator;
use super::replica::Replica;
use crate::model::id::{NodeId, PartitionId};
use crate::model::message::eventual::anti_entropy::AntiEntropy;
use crate::model::message::eventual::scan::Position;
use crate::model::ring::layout::Layout;
use crate::model::settings::Setting;
use crate::model::time::{Micros, Mono};
use crate::model::timers::earliest;
use crate::storage::Waits;

/// After a comparison has found differences, the next one follows this many times sooner than usual.
const FOLLOW_UPS_PER_INTERVAL: u64 = 8;

/// The state of all background work on one node.
#[derive(Clone, Debug, Default)]
pub(super) struct Repairs {
    schedule: Schedule,
    comparisons: Comparisons,
    census: Census,
    pub(super) recoveries: Recoveries,
    /// Whether the steps look for expired values. Each round sets this, and a step that finds no more clears it.
    is_deleting_expired: bool,
    /// Where the pass over all tombstones continues. Each round starts a pass. `None` once the pass has ended.
    next_tombstone: Option<Position>,
    /// The disk read that deleting expired values waits for, if any.
    expiry_waits: Waits,
    /// The disk read that the pass over the tombstones waits for, if any.
    tombstone_waits: Waits,
}

impl Repairs {
    // The timer

    pub(super) fn next_deadline(&self) -> Option<Mono> {
        let answers = earliest(self.comparisons.next_deadline(), self.recoveries.next_deadline());
        earliest(self.schedule.next_deadline(), answers)
    }

    /// Does the work that is due. The coordinator is needed because it keeps the hints, and carries out deletes.
    ///
    /// `being_sent` lists the partitions that this node is sending to their new owners. That *hand-off* follows a
    /// change of the layout, and is not the same as hinted handoff.
    pub(super) fn on_timer(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        coordinator: &mut Coordinator,
        being_sent: &[PartitionId],
    ) {
        let now = env.now.mono;
        coordinator.hints.give_up_if_late(now);
        self.recoveries.give_up_if_late(now);

        let is_round_due = self.schedule.take_due_round(now, round_interval(env));
        if is_round_due {
            self.run_round(env, replica, &mut coordinator.hints, being_sent);
        }

        // A difference may be only a write that is still on its way. So the copies are compared a second time, a little
        // later, and only a difference that remains is repaired.
        self.comparisons.recheck_differences(env, replica);

        let is_step_due = self.schedule.take_due_step(now);
        if is_step_due {
            self.run_step(env, replica, coordinator, being_sent);
        }
        self.plan_step_if_needed(env, replica, &coordinator.hints);
    }

    /// Looks for work of each kind. The steps that follow do most of it.
    fn run_round(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        hints: &mut Hints,
        being_sent: &[PartitionId],
    ) {
        replica.recheck_damaged_partitions(env.store);
        hints.queue_unowned_partitions(env, replica);

        // After a start, the partition clocks leave out this node's own writes, because the node may have lost some.
        // Add these writes to each clock for which comparisons with all other owners have since shown that none is
        // lost.
        replica.claim_own_writes(env);

        self.is_deleting_expired = true;

        // Start a pass over the tombstones, unless the previous pass is still in progress.
        if self.next_tombstone.is_none() {
            self.next_tombstone = Some(Position::default());
        }
        self.continue_tombstone_pass(env, replica, being_sent);

        self.census.on_round(env, replica);
        self.comparisons.compare_with_next_member(env, replica);
    }

    /// Does a little of each kind of work that is waiting.
    fn run_step(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        coordinator: &mut Coordinator,
        being_sent: &[PartitionId],
    ) {
        // Building a Merkle tree reads a whole partition, so this is where damage is found.
        replica.build_trees(env, &mut |damaged| self.recoveries.add(damaged));

        if replica.traffic.is_within_rate_limit(env) {
            self.continue_listing(env, replica);
            coordinator.hints.deliver_next(env, replica);
        }
        self.recoveries.recover_next(env, replica);

        if self.is_deleting_expired {
            let may_be_more = delete_expired(env, replica, coordinator, &mut self.expiry_waits);
            self.is_deleting_expired = may_be_more;
        }
        self.continue_tombstone_pass(env, replica, being_sent);
    }

    // Messages, links and layouts

    /// Handles a message of hinted handoff, anti-entropy or a census.
    ///
    /// If the message must wait for the disk, `waits` records that, and the caller passes the message again later.
    pub(super) fn on_message(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        coordinator: &mut Coordinator,
        from: NodeId,
        message: AntiEntropy,
        waits: &mut Waits,
    ) {
        // A list of versions that covers a range of keys may have to wait for the disk, and is then passed in again.
        // Count its bytes as traffic only on the first try.
        let has_range =
            matches!(&message, AntiEntropy::Versions(versions) if versions.covers.is_some());
        if !has_range || waits.is_first_try() {
            replica.traffic.record(env, &message);
        }

        match message {
            AntiEntropy::Roots(roots) => self.comparisons.on_roots(env, replica, from, &roots),
            AntiEntropy::Buckets { partition, hashes } => {
                self.comparisons.on_buckets(env, replica, from, partition, &hashes);
            }
            AntiEntropy::Versions(versions) => {
                let compared = exchange::on_versions(env, replica, from, versions, waits);
                if let Err(unreadable_key) = compared {
                    // This node's copy is damaged, so it fetches the key from the other owners.
                    coordinator.with(env, replica).restore(&unreadable_key);
                }
            }
            AntiEntropy::Missing { correlation, keys } => {
                exchange::send_objects(env, replica, from, &keys);
                // If the list of versions came from a hint, an answer without keys confirms its delivery.
                let lacks_nothing = keys.is_empty();
                coordinator.hints.on_missing(env, replica, from, correlation, lacks_nothing);
            }
            AntiEntropy::Objects(objects) => {
                // What cannot be stored now is found again in the next comparison.
                let _ = coordinator.with(env, replica).store_or_restore(&objects);
            }
            AntiEntropy::Census { correlation, epoch, partitions } => {
                // The epoch is the number of a layout. With another layout than the sender's, this node may disagree
                // about which partitions it owns, so it does not answer.
                if epoch == env.layout.epoch {
                    census::answer(env, replica, from, correlation, partitions);
                }
            }
            AntiEntropy::Holdings { correlation, roots } => {
                // A member answers this node's census.
                self.census.on_holdings(env, replica, from, correlation, roots);
            }
        }

        self.plan_step_if_needed(env, replica, &coordinator.hints);
    }

    /// Handles a link that has come up. A recovery asks the peer again, because its request may have been lost. Copies
    /// are compared with the peer soon, because either side may have missed writes.
    pub(super) fn on_link_up(&mut self, env: &mut Env<'_>, replica: &mut Replica, peer: NodeId) {
        self.recoveries.request_page_again(env, replica, |owner| *owner == peer);
        self.compare_soon_with(peer, env.now.mono + SETTLING_TIME);
    }

    /// Adapts the work in progress to a new layout, in which the members or the owners of partitions may have changed.
    pub(super) fn follow_layout(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        hints: &mut Hints,
    ) {
        // A recovery asks all owners again, because they may now be other nodes.
        self.recoveries.request_page_again(env, replica, |_| true);
        self.comparisons.forget_former_owners(env.layout, replica.id());

        // The rounds begin with the first layout in which this node is a member.
        self.schedule.start_rounds(env.now.mono + round_interval(env));
        self.plan_step_if_needed(env, replica, hints);

        hints.follow_layout(env, replica);
    }

    // The status

    /// Describes what this node stores, and what it has yet to repair, for its status.
    pub(super) fn view(
        &self,
        replica: &Replica,
        hints: &Hints,
        layout: &Layout,
        reachable: &BTreeSet<NodeId>,
        now: Mono,
    ) -> RepairView {
        let mut view = RepairView {
            traffic_bytes: replica.traffic.bytes(),
            missed: hints.missed_writes(),
            ..self.comparisons.view(now)
        };

        let is_owner = |partition| layout.writers(partition).contains(&replica.id());
        let (owned, unowned): (Vec<_>, Vec<_>) =
            replica.trees().iter().partition(|(partition, _)| is_owner(*partition));
        view.owned_partitions = owned.len() as u64;

        for (partition, tree) in owned {
            let live_keys = tree.live_keys();
            view.owned_keys += live_keys;
            view.tombstones += tree.tombstones().len() as u64;
            if live_keys > 0 && lacks_copy(layout, partition, reachable) {
                view.under_replicated_keys += live_keys;
            }
        }
        for (_, tree) in unowned {
            view.unowned_keys += tree.live_keys();
            view.tombstones += tree.tombstones().len() as u64;
        }
        view
    }

    // Parts of rounds and steps

    /// Plans another step if any work is left.
    fn plan_step_if_needed(&mut self, env: &Env<'_>, replica: &Replica, hints: &Hints) {
        let has_work = replica.trees().are_due()
            || self.comparisons.has_listings()
            || hints.are_due(env.peers.reachable())
            || self.recoveries.are_due()
            || self.next_tombstone.is_some()
            || self.is_deleting_expired;
        if has_work {
            self.schedule.plan_step(env.now.mono);
        }
    }

    /// Makes the next round compare with this member, and lets that round begin no later than `at`.
    fn compare_soon_with(&mut self, peer: NodeId, at: Mono) {
        if self.schedule.have_rounds_begun() {
            self.schedule.begin_round_by(at);
            self.comparisons.set_next_member(peer);
        }
    }

    /// Sends another owner the next piece of a list of this node's versions. The list covers the *buckets*, or leaves
    /// of a Merkle tree, in which the two nodes differ.
    fn continue_listing(&mut self, env: &mut Env<'_>, replica: &mut Replica) {
        let peer_with_complete_list = self.comparisons.continue_listing(env, replica);
        if let Some(peer) = peer_with_complete_list {
            // Only a few partitions and buckets are compared at a time, so there may be more differences.
            let pause = Micros(round_interval(env).0 / FOLLOW_UPS_PER_INTERVAL);
            self.compare_soon_with(peer, env.now.mono + pause);
        }
    }

    /// Examines the next few tombstones, if a pass is in progress.
    fn continue_tombstone_pass(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        being_sent: &[PartitionId],
    ) {
        let Some(start) = self.next_tombstone.take() else { return };
        self.next_tombstone =
            remove_tombstones(env, replica, &start, being_sent, &mut self.tombstone_waits);
    }
}

/// Whether a partition has fewer reachable copies than owners.
///
/// Only the `readers` count as copies, because a new owner may not have received the partition yet.
fn lacks_copy(layout: &Layout, partition: PartitionId, reachable: &BTreeSet<NodeId>) -> bool {
    let copies = layout.readers(partition).iter().filter(|node| reachable.contains(*node)).count();
    copies < layout.owners(partition).len()
}

/// The usual time between two rounds.
fn round_interval(env: &Env<'_>) -> Micros {
    env.settings.span(Setting::AntiEntropyIntervalMs)
}
