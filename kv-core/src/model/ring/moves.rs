//! Moves: how the partitions of `eventual` get to new owners, and who counts for requests meanwhile.
//!
//! Each partition moves by itself, in two [`MovePhase`]s. Suppose that n4 takes the place of n3 among n1, n2 and n3:
//!
//! | phase | requests need a quorum of | n3, the *sender* |
//! | --- | --- | --- |
//! | `Learning` | n1, n2, n3 | gives n4 the keys that it lacks |
//! | `Joint` | n1, n2, n3, and also of n1, n2, n4 | gives n4 what it has missed since |
//! | at rest | n1, n2, n4 | has no part any more |
//!
//! In the first phase, n4 is a *learner*: it gets writes, but no request waits for it. So its failure costs nothing.
//! If it fails in the second phase, the partition goes back to the first.
//!
//! # Why reads see every write
//!
//! Nodes learn of a phase at different times, but a replica refuses requests from before the phase that it knows.
//! n3 sends for the second time only once it knows of `Joint`, so from then on it answers no request that ignores n4.
//!
//! - A write that n3 has confirmed before is passed on to n4. So it keeps its number of copies.
//! - A later request that ignores n4 can only count n1 and n2, which are among the new owners, too.
//!
//! If there are more new owners than departing ones, as after the loss of a disk, all old owners must send. If there
//! are fewer, the departing ones send to all that remain.
//!
//! While n4 learns, n1 and n2 take their turns after n3, so that n4 does not inherit what n3 has missed. They usually
//! find nothing to send, and the move does without them if they are down.
//!
//! A member that joins or leaves may hold *stray* keys, of partitions that it does not count for. So it is a sender of
//! every partition, and gives what it has to all owners.
//!
//! # Before cluster version 5
//!
//! Release 0.4.0 moves all partitions together, in the stages [`Stage::Copy`] and [`Stage::Switch`]. Both are like
//! `Joint`, and each ends when all members have reported. A folder of that time can hold such a move, which
//! then ends by the same rules.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::layout::Layout;
use super::quorums::CountedOwners;
use super::{Ring, StraySenders};
use crate::model::id::{Epoch, NodeId, PartitionId};
use crate::primitives::text::count;

/// A move of partitions to new owners. It lasts until the last of them has arrived.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// The ring before the move.
    pub ring: Ring,
    /// The number of replicas before the move.
    pub replicas: u64,
    /// The [`Layout::ring_epoch`] of the ring before the move.
    pub ring_epoch: Epoch,
    /// How far the move has come.
    pub stage: Stage,
    /// The epoch in which this stage began, or got its present target. Members name it in their reports.
    pub since: Epoch,
    /// The members that have reported since then. See [`Layout::awaits_all_members`].
    pub done: BTreeSet<NodeId>,
}

/// How far a move has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// Before cluster version 5: all members hand their objects over to the new owners.
    Copy,
    /// Before cluster version 5: the new owners have every object, and all members learn of that.
    Switch,
    /// Each partition moves by itself.
    ByPartition {
        /// The partitions that have yet to arrive. All others are at rest.
        partitions: BTreeMap<PartitionId, PartitionMove>,
        /// The senders of these partitions that are not their old owners.
        strays: StraySenders,
    },
}

/// The move of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionMove {
    /// Where the partition comes from.
    pub from: FormerOwners,
    /// Whether the new owners count yet.
    pub phase: MovePhase,
    /// The epoch in which the phase began. Reports and transfers name it.
    pub since: Epoch,
    /// The old owners that have yet to send the partition in this phase, in the order of their turns.
    /// [`Layout::senders`] also has the members with stray keys.
    pub owner_senders: Vec<NodeId>,
}

/// The owners that a partition had when it was last at rest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerOwners {
    /// The owners, including those that have left the cluster or lost their data folder since.
    pub nodes: Vec<NodeId>,
    /// N at that time.
    pub replicas: u64,
    /// An owner that was admitted after this epoch has a new data folder, and so does not hold the partition.
    pub epoch: Epoch,
}

/// The phases of the move of a partition. The [module](self) explains them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MovePhase {
    /// Only the old owners count.
    Learning,
    /// Both the old and the new owners count.
    Joint,
}

/// Names one phase of the move of one partition, so that a late report does not count for a later phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PhaseId {
    /// The partition that moves.
    pub partition: PartitionId,
    /// The epoch in which the phase began.
    pub since: Epoch,
}

impl Move {
    /// The partitions that move by themselves. There are none before cluster version 5.
    pub fn partitions(&self) -> impl Iterator<Item = (PartitionId, &PartitionMove)> {
        let partitions = self.by_partition().into_iter().flatten();
        partitions.map(|(partition, moving)| (*partition, moving))
    }

    fn by_partition(&self) -> Option<&BTreeMap<PartitionId, PartitionMove>> {
        match &self.stage {
            Stage::ByPartition { partitions, .. } => Some(partitions),
            Stage::Copy | Stage::Switch => None,
        }
    }

    fn stray_senders(&self) -> Option<&StraySenders> {
        match &self.stage {
            Stage::ByPartition { strays, .. } => Some(strays),
            Stage::Copy | Stage::Switch => None,
        }
    }
}

/// The old owners that must send a partition, so that no write loses a copy. These are the departing ones, or all if
/// the partition gains copies.
pub(crate) fn needed_senders(old: &[NodeId], new: &[NodeId]) -> Vec<NodeId> {
    let gains_copies = old.len() < new.len();
    old.iter().copied().filter(|node| gains_copies || !new.contains(node)).collect()
}

/// Who owns a partition, and who counts for its reads and writes.
impl Layout {
    /// The owners of a partition, in the order of preference. During a move, these are the new ones.
    #[must_use]
    pub fn owners(&self, partition: PartitionId) -> Vec<NodeId> {
        let mut owners = self.ring.preference_list(partition, self.replicas);
        owners.retain(|node| self.members.contains_key(node));
        owners
    }

    /// The owners that a partition is moving away from, or `None` if they are the same as [`Self::owners`].
    /// Nodes that have left the cluster or lost their data folder since then are not among them.
    #[must_use]
    pub fn old_owners(&self, partition: PartitionId) -> Option<Vec<NodeId>> {
        let old = self.intact(self.former_owners(partition)?);
        let new = self.owners(partition);
        let is_same = old.len() == new.len() && old.iter().all(|node| new.contains(node));
        if is_same || old.is_empty() { None } else { Some(old) }
    }

    /// The owners whose answers count for the requests of a partition.
    #[must_use]
    pub fn counted_owners(&self, partition: PartitionId) -> CountedOwners<NodeId> {
        let new = self.filled_owners(partition);
        let Some((old, former)) = self.old_owners(partition).zip(self.former_owners(partition))
        else {
            return CountedOwners::at_rest(new, self.replicas);
        };

        if self.is_switching() {
            return CountedOwners { others: old, ..CountedOwners::at_rest(new, self.replicas) };
        }
        let mut counted = CountedOwners::at_rest(old, self.replicas);
        counted.replicas_before = former.replicas;
        if !self.is_learning(partition) {
            counted.others = new;
            return counted;
        }

        // A cluster with fewer members than replicas made fewer copies before the move, and may go on like that.
        let has_lost_owner = counted.readers.len() < former.nodes.len();
        if has_lost_owner || former.replicas < self.replicas {
            counted.reserve = self.writers(partition);
        }
        counted
    }

    /// The nodes that hold the keys of a partition. These *readers* are replicas, not clients.
    #[must_use]
    pub fn readers(&self, partition: PartitionId) -> Vec<NodeId> {
        self.counted_owners(partition).readers
    }

    /// All nodes that a write in a partition is sent to: its owners and, while it moves, its old owners.
    #[must_use]
    pub fn writers(&self, partition: PartitionId) -> Vec<NodeId> {
        let mut all = self.owners(partition);
        for node in self.old_owners(partition).unwrap_or_default() {
            if !all.contains(&node) {
                all.push(node);
            }
        }
        all
    }

    /// The [writers](Self::writers) of a partition, except the new owners that are still learners.
    #[must_use]
    pub fn writers_without_learners(&self, partition: PartitionId) -> Vec<NodeId> {
        self.old_owners_while_learning(partition).unwrap_or_else(|| self.writers(partition))
    }

    /// The owners that should coordinate the writes of a partition, in the order of preference. These are the old ones
    /// while the new ones are learners, and the new ones from then on.
    #[must_use]
    pub fn serving_owners(&self, partition: PartitionId) -> Vec<NodeId> {
        self.old_owners_while_learning(partition).unwrap_or_else(|| self.owners(partition))
    }

    /// Whether a node is a new owner of a partition that does not count yet.
    #[must_use]
    pub fn is_learner(&self, node: NodeId, partition: PartitionId) -> bool {
        let old = self.old_owners_while_learning(partition);
        old.is_some_and(|old| !old.contains(&node) && self.owners(partition).contains(&node))
    }

    fn old_owners_while_learning(&self, partition: PartitionId) -> Option<Vec<NodeId>> {
        if self.is_learning(partition) { self.old_owners(partition) } else { None }
    }

    /// The owners that hold their part of the ring, or are just receiving it.
    ///
    /// An owner is left out if its data folder was replaced during [`Stage::Switch`]. Such an owner gets writes, but
    /// its answers do not count.
    fn filled_owners(&self, partition: PartitionId) -> Vec<NodeId> {
        let mut owners = self.ring.preference_list(partition, self.replicas);
        owners.retain(|node| self.is_member_since(*node, self.ring_epoch));
        owners
    }

    /// The owners that a moving partition had before. `None` if it is at rest.
    pub(crate) fn former_owners(&self, partition: PartitionId) -> Option<FormerOwners> {
        let moving = self.moving.as_ref()?;
        match moving.by_partition() {
            Some(partitions) => Some(partitions.get(&partition)?.from.clone()),
            None => Some(FormerOwners {
                nodes: moving.ring.preference_list(partition, moving.replicas),
                replicas: moving.replicas,
                epoch: moving.ring_epoch,
            }),
        }
    }

    /// The owners that a partition has now, as a later move would record them.
    pub(crate) fn present_owners(&self, partition: PartitionId) -> FormerOwners {
        FormerOwners {
            nodes: self.ring.preference_list(partition, self.replicas),
            replicas: self.replicas,
            epoch: self.ring_epoch,
        }
    }

    /// The former owners that are still members, with the same data folder.
    pub(crate) fn intact(&self, former: FormerOwners) -> Vec<NodeId> {
        let FormerOwners { mut nodes, epoch, .. } = former;
        nodes.retain(|node| self.is_member_since(*node, epoch));
        nodes
    }
}

/// How far a move has come, and what it still needs.
impl Layout {
    /// The move of a partition that moves by itself.
    #[must_use]
    pub fn partition_move(&self, partition: PartitionId) -> Option<&PartitionMove> {
        self.moving.as_ref()?.by_partition()?.get(&partition)
    }

    /// Whether a partition is not at rest.
    #[must_use]
    pub fn is_moving(&self, partition: PartitionId) -> bool {
        self.is_switching() || self.sending_since(partition).is_some()
    }

    /// The epoch that names the present phase of a partition's move. `None` if nothing of it is to be sent.
    #[must_use]
    pub fn sending_since(&self, partition: PartitionId) -> Option<Epoch> {
        let moving = self.moving.as_ref()?;
        match &moving.stage {
            Stage::Copy => Some(moving.since),
            Stage::Switch => None,
            Stage::ByPartition { partitions, .. } => Some(partitions.get(&partition)?.since),
        }
    }

    /// Whether a move is in [`Stage::Switch`].
    #[must_use]
    pub fn is_switching(&self) -> bool {
        self.moving.as_ref().is_some_and(|moving| moving.stage == Stage::Switch)
    }

    fn is_learning(&self, partition: PartitionId) -> bool {
        self.partition_move(partition).is_some_and(|moving| moving.phase == MovePhase::Learning)
    }

    /// The members that have yet to send a partition that moves by itself: first old owners, then those with stray keys.
    pub fn senders(&self, partition: PartitionId) -> impl Iterator<Item = NodeId> {
        let partition_move = self.partition_move(partition);
        let owners = partition_move.into_iter().flat_map(|moving| &moving.owner_senders);

        let strays = self.moving.as_ref().and_then(Move::stray_senders);
        let with_strays = strays.into_iter().flat_map(move |strays| strays.of(partition));
        owners.copied().chain(with_strays)
    }

    /// Whether the move waits for a member to send a partition.
    #[must_use]
    pub fn awaits_sender(&self, sender: NodeId, partition: PartitionId) -> bool {
        let Some(moving) = &self.moving else { return false };
        match &moving.stage {
            Stage::Copy => !moving.done.contains(&sender),
            Stage::Switch => false,
            Stage::ByPartition { partitions, strays } => {
                let Some(moving) = partitions.get(&partition) else { return false };
                moving.owner_senders.contains(&sender) || strays.contains(sender, partition)
            }
        }
    }

    /// Whether a sender is an old owner whose copy the new owners of a partition can do without.
    #[must_use]
    pub fn can_move_without(&self, sender: NodeId, partition: PartitionId) -> bool {
        self.old_owners(partition).is_some_and(|old| {
            old.contains(&sender)
                && !needed_senders(&old, &self.owners(partition)).contains(&sender)
        })
    }

    /// Whether a partition has new owners that have yet to get their first copy of it.
    #[must_use]
    pub fn awaits_copy(&self, partition: PartitionId) -> bool {
        let is_needed = |sender| !self.can_move_without(sender, partition);
        self.old_owners_while_learning(partition).is_some()
            && self.senders(partition).any(is_needed)
    }

    /// The members that must get a sender's copy of a moving partition.
    #[must_use]
    pub fn receivers(&self, sender: NodeId, partition: PartitionId) -> Vec<NodeId> {
        let mut receivers = if self.partition_move(partition).is_some() {
            self.receivers_by_partition(sender, partition)
        } else {
            self.receivers_in_copy_stage(sender, partition)
        };
        receivers.retain(|node| *node != sender);
        receivers
    }

    fn receivers_by_partition(&self, sender: NodeId, partition: PartitionId) -> Vec<NodeId> {
        let old = self.former_owners(partition).map(|former| self.intact(former));
        let old = old.unwrap_or_default();
        let has_only_strays = !old.contains(&sender);
        if has_only_strays {
            // The old owners get them too, because the move may still be given up.
            return self.writers(partition);
        }

        let mut receivers = self.owners(partition);
        let has_fewer_owners = receivers.len() < old.len();
        if !has_fewer_owners {
            receivers.retain(|node| !old.contains(node));
        }
        receivers
    }

    /// All owners, unless the partition keeps its owners, the sender is one of them, and they lack no keys.
    fn receivers_in_copy_stage(&self, sender: NodeId, partition: PartitionId) -> Vec<NodeId> {
        let owners = self.owners(partition);
        let is_in_place = self.old_owners(partition).is_none()
            && owners.contains(&sender)
            && !self.may_lack_keys(partition);
        if is_in_place { Vec::new() } else { owners }
    }

    /// Whether the move ends only once every member has reported, and so is known to have been up.
    ///
    /// A move by partition needs that only if a member is refilling. `causal` and `strong` take extra care until then,
    /// because a member that is down may have the only copy of something that was lost.
    #[must_use]
    pub fn awaits_all_members(&self) -> bool {
        let Some(moving) = &self.moving else { return false };
        moving.by_partition().is_none() || self.members.keys().any(|node| self.is_refilling(*node))
    }

    /// Whether a node that no longer owns a partition must keep its copy for now. Giving up the move then costs only
    /// what has changed meanwhile.
    #[must_use]
    pub fn keeps_former_copy(&self, node: NodeId, partition: PartitionId) -> bool {
        let Some(moving) = &self.moving else { return false };
        moving.by_partition().is_none()
            || moving.ring.preference_list(partition, moving.replicas).contains(&node)
    }

    /// Describes how far the move has come. `None` if nothing moves.
    pub(super) fn progress_of_move(&self) -> Option<String> {
        let moving = self.moving.as_ref()?;
        let done = moving.done.len();
        let all = count(self.members.len(), "member");
        Some(match moving.stage {
            Stage::Copy => format!("{done} of {all} have copied their keys to new owners"),
            Stage::Switch => format!("{done} of {all} are using the new owners"),
            Stage::ByPartition { .. } => self.progress_of_partitions(moving),
        })
    }

    fn progress_of_partitions(&self, moving: &Move) -> String {
        let partitions = || moving.partitions().map(|(partition, _)| partition);
        let uncopied = partitions().filter(|partition| self.awaits_copy(*partition)).count();
        if uncopied > 0 {
            return format!("{} left to copy", count(uncopied, "partition"));
        }
        let copied = partitions().filter(|partition| self.old_owners(*partition).is_some()).count();
        if copied > 0 {
            return format!("{} copied, and about to change owners", count(copied, "partition"));
        }

        let mut awaited: BTreeSet<NodeId> =
            partitions().flat_map(|partition| self.senders(partition)).collect();
        if self.awaits_all_members() {
            awaited.extend(self.members.keys().filter(|node| !moving.done.contains(node)));
        }
        format!("{} left to report on the move", count(awaited.len(), "member"))
    }
}

/// Members that have lost their data.
impl Layout {
    /// Whether a member has come back as a new incarnation, and the move that fills it again has not ended.
    #[must_use]
    pub fn is_refilling(&self, node: NodeId) -> bool {
        let Some(moving) = &self.moving else { return false };
        let Some(member) = self.members.get(&node) else { return false };

        let (ring, replicas, epoch) = if self.is_switching() {
            (&self.ring, self.replicas, self.ring_epoch)
        } else {
            (&moving.ring, moving.replicas, moving.ring_epoch)
        };
        let was_admitted_later = epoch < member.since;
        if !was_admitted_later {
            return false;
        }

        let was_owner =
            |partition| ring.preference_list(PartitionId(partition), replicas).contains(&node);
        // The member may have become an owner only during this move, and have lost its data since.
        let has_lost =
            |from: &FormerOwners| from.epoch < member.since && from.nodes.contains(&node);
        (ring.has_claim(node) && (0..ring.partitions()).any(was_owner))
            || moving.partitions().any(|(_, moving)| has_lost(&moving.from))
    }

    /// Whether most owners of a partition are gone or refilling, and at least one is refilling. A read may then miss a
    /// key that exists only in the outdated folder of such an owner, which has yet to hand it over.
    #[must_use]
    pub fn may_lack_keys(&self, partition: PartitionId) -> bool {
        let holders = if self.is_switching() {
            Some(self.present_owners(partition))
        } else {
            self.former_owners(partition)
        };
        let Some(FormerOwners { nodes, epoch, .. }) = holders else { return false };

        let lost = || nodes.iter().filter(|node| !self.is_member_since(**node, epoch));
        let is_any_refilling = lost().any(|node| self.members.contains_key(node));
        2 * lost().count() > nodes.len() && is_any_refilling
    }
}
