//! The layout of a cluster: its members, and where the data of each keyspace belongs.
//!
//! A [`Layout`] is plain data with a version number, its *epoch*. Only [`crate::cluster`] creates new layouts, by
//! applying the commands of the *metadata group*, a Raft group of some members. All other code asks the layout which
//! nodes replicate a shard of `strong` or `causal`, or own a partition of `eventual`. The methods for `eventual` are in
//! [`super::moves`], because their answers depend on the move in progress.
//!
//! Some more terms:
//!
//! - An *incarnation* is the id of a data folder. A member that returns with another folder is admitted anew. It is
//!   *refilling* until a move has given it its keys back, and its answers do not count for reads meanwhile.
//! - A Raft group begins a new *era* when an operator recovers it from a lost majority.
//! - Data is *settled* when it has arrived where the layout puts it.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::moves::{Move, Stage};
use super::released_order::heapsort;
use super::sharding::{Progress, Sharding, ShardingChange};
use super::{PARTITIONS, Placement, Ring, position_of};
use crate::model::auth::Auth;
use crate::model::error::RequestError;
use crate::model::id::{
    ClusterId, Epoch, Era, GroupId, Incarnation, Index, NodeId, PartitionId, Replica, ShardId,
};
use crate::model::limit::Limit;
use crate::model::release::{ClusterVersion, Release};
use crate::model::settings::{Setting, Settings};
use crate::primitives::invariant;
use crate::primitives::text::count;

/// Far beyond the epoch of any real cluster. Greater ones are refused, so incrementing one cannot overflow.
const EPOCH_MAX: Epoch = Epoch(u64::MAX >> 1);

/// A member of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The member's name, chosen by whoever started it and unique in the cluster.
    pub name: String,
    /// The data folder with which it was admitted. The same name with another folder is another member.
    pub incarnation: Incarnation,
    /// The address at which other nodes reach it, as `HOST:PORT`.
    pub address: String,
    /// The epoch in which it was admitted.
    pub since: Epoch,
    /// Whether it is being removed. It stays a member until everything it holds has arrived elsewhere.
    pub leaving: bool,
    /// The member's weight and zone.
    pub placement: Placement,
    /// The release that the member has last reported.
    pub release: Release,
}

impl Member {
    /// The incarnation that a node writes into its own copy of the layout when its data folder has turned out to be
    /// outdated. It stays there until the cluster has admitted the node again, with a new incarnation.
    pub const GIVEN_UP: Incarnation = Incarnation(0);
}

/// The members of a cluster and what each of them owns, as of one epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    /// The cluster that the layout describes.
    pub cluster: ClusterId,
    /// The version of the layout. A greater epoch replaces a smaller one.
    pub epoch: Epoch,
    /// The index of the entry in the log of the metadata group that produced this layout. It can grow without the
    /// epoch, because an entry that only notes the report of a member leaves the epoch as it is.
    pub at: Index,
    /// The node that founded the cluster. It has no special rights.
    pub founder: NodeId,
    /// All members, including those that are being removed.
    pub members: BTreeMap<NodeId, Member>,
    /// N: how many nodes store each key.
    pub replicas: u64,
    /// The member that claims each partition.
    pub ring: Ring,
    /// The epoch in which members began to copy data to the owners of this ring. A member that was admitted later does
    /// not hold its part yet.
    pub ring_epoch: Epoch,
    /// The move in progress, if there is one.
    pub moving: Option<Move>,
    /// The shards of the strong keyspace, in the order of their ids. Their number never changes.
    pub shards: Vec<Shard>,
    /// The users and roles of the cluster.
    pub auth: Arc<Auth>,
    /// The shards of the causal keyspace.
    pub causal: Sharding,
    /// The formats and commands that members may use.
    pub version: ClusterVersion,
    /// The eras of the metadata group, one for each recovery, oldest first. The era before any recovery is not listed.
    /// A cluster that is restored from a backup begins with one.
    pub eras: Vec<Era>,
    /// Whether the metadata group was recovered, and its leader has yet to recover the shards that need it.
    pub recovers_shards: bool,
}

/// A shard of the strong keyspace: an equal part of the hash space, replicated by its own Raft group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shard {
    /// The members that are assigned the shard, and should vote in its group. The leader changes the group
    /// accordingly.
    pub replicas: BTreeSet<NodeId>,
    /// The epoch in which this placement was decided.
    pub since: Epoch,
    /// Whether the leader has reported that exactly these members vote. Until then, the shard may still
    /// need its previous replicas.
    pub settled: bool,
    /// The current era of its Raft group.
    pub era: Era,
    /// The replica from whose data a recovery has restarted the group. It begins this era as the only voter. `None`
    /// once the shard has settled in this era.
    pub survivor: Option<Replica>,
}

/// What a cluster would lose together with a member. See [`Layout::lost_without`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The number of partitions of `eventual` that nobody could read.
    pub partitions: u64,
    /// The number of shards of `strong` without a majority.
    pub strong_shards: u64,
    /// The number of shards of `causal` without a copy.
    pub causal_shards: u64,
}

/// A member's part in leading the shards, while [`Layout::preferred_leaders`] goes through them.
#[derive(Clone, Copy, Default)]
struct Leading {
    /// How many of the shards so far the member leads.
    led: u64,
    /// How many of the remaining shards it could lead, because it has a replica of them.
    chances: u64,
}

/// The index in a Raft log that stands for the founding of a cluster and of its shards. No log contains this entry. So
/// a node that joins cannot replay a log from its beginning, and must install a snapshot instead.
pub const FOUNDED_AT: Index = Index(1);

/// The range for the number of shards of a cluster.
pub const SHARDS: core::ops::RangeInclusive<u32> = 1..=1_024;

/// The most members of a cluster that is not [large](Layout::is_large).
const SMALL_MAX: Limit = Limit { usual: 12, lowest: 2 };

/// The most voters of the metadata group.
const VOTERS_MAX: usize = 5;

/// The number of voters that the metadata group has in a cluster of this size. It is always odd.
pub(crate) fn voters_among(members: usize) -> usize {
    // The greatest odd number up to the limit: 1, 1, 3, 3, 5 for one to five members.
    let tolerated_failures = members.min(VOTERS_MAX).saturating_sub(1) / 2;
    2 * tolerated_failures + 1
}

impl ShardId {
    /// The shard of a key, if the hash space is divided into `shards` equal parts.
    pub(crate) fn of_key(key: &[u8], shards: u32) -> Self {
        // The high half of the product scales the hash from `0..2^64` to `0..shards`.
        Self(((u128::from(position_of(key)) * u128::from(shards)) >> 64) as u32)
    }

    /// The Raft group of the shard. Group 0 is the metadata group.
    #[must_use]
    pub const fn group(self) -> GroupId {
        GroupId(self.0 as u64 + 1)
    }

    /// The shard that a Raft group replicates, or `None` for the metadata group.
    #[must_use]
    pub fn of_group(group: GroupId) -> Option<Self> {
        u32::try_from(group.0.checked_sub(1)?).ok().map(Self)
    }
}

/// Members that have a new data folder.
impl Layout {
    /// Whether most replicas in a node's shard of `causal` are refilling, and the node has not finished copying the
    /// writes that other members still hold.
    #[must_use]
    pub fn awaits_causal_refill(&self, node: NodeId) -> bool {
        let Sharding { shards, progress, .. } = &self.causal;
        if progress.get(&node) == Some(&Progress::Complete) {
            return false;
        }

        let is_mostly_refilling = |shard: &BTreeSet<NodeId>| {
            let refilling = shard.iter().filter(|replica| self.is_refilling(**replica)).count();
            2 * refilling > shard.len()
        };
        shards.iter().any(|shard| shard.contains(&node) && is_mostly_refilling(shard))
    }

    /// Whether a node is a member, and has been one with its present data folder since `epoch` or earlier. Only then
    /// does it hold its part of the ring of that epoch.
    pub(super) fn is_member_since(&self, node: NodeId, epoch: Epoch) -> bool {
        self.members.get(&node).is_some_and(|member| member.since <= epoch)
    }
}

/// Eras, members, and the leaders of shards.
impl Layout {
    /// The current era of the metadata group.
    #[must_use]
    pub fn era(&self) -> Era {
        self.eras.last().copied().unwrap_or_default()
    }

    /// The current era of a shard.
    #[must_use]
    pub fn era_of(&self, shard: ShardId) -> Era {
        self.shards.get(shard.0 as usize).map(|shard| shard.era).unwrap_or_default()
    }

    /// Whether the node `me` should give up another layout of the same cluster for this one.
    ///
    /// With the same eras, the greater epoch wins. A layout from after a further recovery wins too. But if an operator
    /// has recovered the metadata group on two nodes separately, neither list of eras continues the other. Then the
    /// greater era wins, and only for a node that is a member in it.
    #[must_use]
    pub fn replaces(&self, other: &Self, me: Replica) -> bool {
        if self.eras == other.eras {
            return other.epoch < self.epoch;
        }

        let follows_from_other = self.eras.starts_with(&other.eras);
        follows_from_other || (other.era() < self.era() && self.is_member(me.node, me.incarnation))
    }

    /// The newest cluster version that the release of any member supports.
    #[must_use]
    pub fn newest_version(&self) -> ClusterVersion {
        self.members.values().map(|member| member.release.newest).fold(self.version, Ord::max)
    }

    /// Whether this node, with this data folder, is a member.
    #[must_use]
    pub fn is_member(&self, node: NodeId, incarnation: Incarnation) -> bool {
        self.members.get(&node).is_some_and(|member| member.incarnation == incarnation)
    }

    /// Whether a member was admitted in this epoch. It may not know that yet, and drops requests until it does.
    #[must_use]
    pub fn is_newcomer(&self, node: NodeId) -> bool {
        self.members.get(&node).is_some_and(|member| member.since == self.epoch)
    }

    /// The members that are not being removed.
    pub fn staying(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.members.iter().filter(|(_, member)| !member.leaving).map(|(node, _)| *node)
    }

    /// The members that are being removed.
    pub fn leaving(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.members.iter().filter(|(_, member)| member.leaving).map(|(node, _)| *node)
    }

    /// Whether two members are in the same zone. A member without a zone shares it with nobody.
    #[must_use]
    pub fn share_zone(&self, one: NodeId, other: NodeId) -> bool {
        let zone = |node| self.members.get(&node).map(|member| member.placement.zone.as_str());
        zone(one).is_some_and(|name| !name.is_empty() && zone(other) == Some(name))
    }

    /// The weight of a member; 1 for any other node.
    #[must_use]
    pub fn weight(&self, node: NodeId) -> u64 {
        self.members.get(&node).map_or(1, |member| member.placement.weight.max(1).into())
    }

    /// For each shard of the strong keyspace, the replica that should lead it, so that the members lead about as
    /// many shards as their weights ask for.
    #[must_use]
    pub fn preferred_leaders(&self) -> Vec<Option<NodeId>> {
        let mut members: BTreeMap<NodeId, Leading> = BTreeMap::new();
        for node in self.shards.iter().flat_map(|shard| &shard.replicas) {
            members.entry(*node).or_default().chances += 1;
        }

        let mut leaders = Vec::with_capacity(self.shards.len());
        for shard in &self.shards {
            // The replica that leads the least for its weight wins, and then the one with the fewest chances left.
            let load = |node: &NodeId| {
                let Leading { led, chances } = members.get(node).copied().unwrap_or_default();
                // The shift keeps the fraction that an integer division would lose.
                let led_per_weight = (led << 16) / self.weight(*node);
                (led_per_weight, chances)
            };
            let leader = shard.replicas.iter().copied().min_by_key(load);
            leaders.push(leader);

            for node in &shard.replicas {
                let leading = members.entry(*node).or_default();
                leading.chances -= 1;
                if leader == Some(*node) {
                    leading.led += 1;
                }
            }
        }
        leaders
    }
}

/// What the loss of a member would cost, and whether all data is in place.
impl Layout {
    /// What would be lost if a member vanished now, and only the nodes in `reachable` could be reached.
    #[must_use]
    pub fn lost_without(&self, node: NodeId, reachable: &BTreeSet<NodeId>) -> Loss {
        let is_available = |other: &NodeId| *other != node && reachable.contains(other);

        let partitions = (0..self.ring.partitions()).map(PartitionId).filter(|partition| {
            let readers = self.readers(*partition);
            readers.contains(&node) && !readers.iter().any(is_available)
        });
        let shards = self.shards.iter().filter(|shard| {
            let available = shard.replicas.iter().filter(|other| is_available(other)).count();
            let lacks_majority = available <= shard.replicas.len() / 2;
            shard.replicas.contains(&node) && lacks_majority
        });
        let causal_shards = self.causal_shards_where(|holders| {
            holders.contains(&node) && !holders.iter().any(is_available)
        });

        Loss {
            partitions: partitions.count() as u64,
            strong_shards: shards.count() as u64,
            causal_shards,
        }
    }

    /// Counts the shards of `causal` that have a partition whose holders meet a condition. The holders are the members
    /// that have the partition's keys, so a replica that is still copying is not among them.
    #[must_use]
    pub fn causal_shards_where(&self, condition: impl Fn(&[NodeId]) -> bool) -> u64 {
        let causal = &self.causal;

        // A span is the range of partitions that a shard covers. `settled_spans` has the span of each member from
        // before the unfinished change of shards. The holders change only where an earlier or a current span begins or
        // ends, so it is enough to test the partitions at these bounds, instead of all 4,096.
        let earlier = causal.settled_spans.values().flat_map(|span| [span.start, span.end]);
        let current = (0..causal.shards.len()).map(|shard| causal.span(shard).start);
        let bounds: BTreeSet<u16> = earlier.chain(current).collect();

        let shards: BTreeSet<usize> = bounds
            .into_iter()
            .filter(|partition| condition(&self.causal_holders(*partition)))
            .map(|partition| causal.shard_at(partition))
            // The end of the last span lies behind all partitions, and is in no shard.
            .filter(|shard| *shard < causal.shards.len())
            .collect();
        shards.len() as u64
    }

    /// The members that have the keys of a partition of `causal`. These are its replicas from before the unfinished
    /// change of shards, if there is one, and its current replicas once they have copied the keys. A member may appear
    /// twice.
    fn causal_holders(&self, partition: u16) -> Vec<NodeId> {
        let causal = &self.causal;
        // An earlier replica that was admitted again after this epoch has lost its data folder.
        let filled_epoch = self.moving.as_ref().map_or(self.epoch, |moving| moving.ring_epoch);
        let earlier: Vec<NodeId> = causal
            .settled_spans
            .iter()
            .filter(|(node, span)| {
                span.contains(partition) && self.is_member_since(**node, filled_epoch)
            })
            .map(|(node, _)| *node)
            .collect();

        // Without earlier replicas, there is nothing left to copy.
        let has_copied = |node: &NodeId| {
            earlier.is_empty()
                || causal.is_settled()
                || causal.progress.get(node) == Some(&Progress::Complete)
        };
        causal.replicas(partition).filter(has_copied).chain(earlier.iter().copied()).collect()
    }

    /// Whether all partitions and shards have reached their place, so that every key has its full number
    /// of copies on members that stay.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.moving.is_none() && self.first_unsettled_shard().is_none() && self.causal.is_settled()
    }
}

/// The shards of `causal`.
impl Layout {
    /// The sharding of the causal keyspace after a change.
    ///
    /// # Errors
    ///
    /// As for [`Sharding::after`].
    pub fn sharding_after(&self, change: &ShardingChange) -> Result<Sharding, RequestError> {
        let members = self.staying().collect();
        let mut sharding = self.causal.after(change, &members)?;
        // Until somebody chooses shards, all members form one. The first choice is spread over the zones right here:
        // if all chosen nodes are members already, no admission will follow that would do it.
        let is_first_choice = !self.causal.chosen;
        if is_first_choice {
            sharding.spread_over_zones(&members, |one, other| self.share_zone(one, other));
        }
        Ok(sharding)
    }

    /// The sharding of the causal keyspace after a node was admitted or removed.
    #[must_use]
    pub fn sharding_after_change_of(&self, node: NodeId) -> Sharding {
        let mut members: Vec<NodeId> = self.staying().collect();
        // Sort the newest member first, because it was most likely started to replace another. All releases must put
        // equally new members in the same order, so this uses a fixed algorithm instead of the standard library's.
        heapsort(&mut members, |node| core::cmp::Reverse(self.members[node].since));

        let mut sharding = self.causal.clone();
        sharding.member_changed(node, &members, |one, other| self.share_zone(one, other));
        sharding
            .spread_over_zones(&self.staying().collect(), |one, other| self.share_zone(one, other));
        sharding
    }

    /// The *view*: the nodes among which resharding divides `causal`.
    ///
    /// An operator can add addresses to the view or delete them, which [`Sharding::view`] records. The result has the
    /// members that stay, are `up`, and were not deleted. The added ones come first, then the others in the order of
    /// their admission.
    #[must_use]
    pub fn view(&self, up: &BTreeSet<NodeId>) -> Vec<NodeId> {
        let listed = &self.causal.view;
        let mut view = Vec::new();
        for (&node, member) in &self.members {
            let position = listed.iter().position(|(address, _)| *address == member.address);
            let is_deleted = position.is_some_and(|position| {
                let (_, is_in_view) = listed[position];
                !is_in_view
            });
            if up.contains(&node) && !member.leaving && !is_deleted {
                // Sort by the place in the list, with unlisted members last, and then by the epoch of admission.
                let place = position.unwrap_or(listed.len());
                view.push((place, member.since, node));
            }
        }

        view.sort_unstable();
        view.into_iter().map(|(.., node)| node).collect()
    }
}

/// The size of the cluster, the shards of `strong`, descriptions, and validity.
impl Layout {
    /// Whether the cluster has so many members that it saves messages and connections while it is idle, at the
    /// price of noticing some failures later.
    #[must_use]
    pub fn is_large(&self, settings: &Settings) -> bool {
        self.members.len() > settings.limit(SMALL_MAX)
    }

    /// The shard of a key in the strong keyspace, or `None` if there are no shards. Keys that begin with the same
    /// tag in braces share a shard.
    #[must_use]
    pub fn shard_of(&self, key: &[u8]) -> Option<ShardId> {
        if self.shards.is_empty() {
            return None;
        }
        Some(ShardId::of_key(key, self.shards.len() as u32))
    }

    /// The members that are assigned a shard. There are none if the shard does not exist.
    pub fn holders(&self, shard: ShardId) -> impl Iterator<Item = NodeId> + '_ {
        let shard = self.shards.get(shard.0 as usize);
        shard.into_iter().flat_map(|shard| &shard.replicas).copied()
    }

    /// Like [`Self::holders`], with the data folder of each member.
    #[must_use]
    pub fn replicas_of(&self, shard: ShardId) -> BTreeSet<Replica> {
        let replica = |node: NodeId| {
            let member = self.members.get(&node)?;
            Some(Replica { node, incarnation: member.incarnation })
        };
        self.holders(shard).filter_map(replica).collect()
    }

    /// The first shard of `strong` whose voters are not yet the members that it is assigned to, if there is one.
    #[must_use]
    pub fn first_unsettled_shard(&self) -> Option<ShardId> {
        let number = self.shards.iter().position(|shard| !shard.settled)?;
        u32::try_from(number).ok().map(ShardId)
    }

    /// The name of a member, or the id of a node that is not a member.
    #[must_use]
    pub fn name_of(&self, node: NodeId) -> String {
        self.members.get(&node).map_or_else(|| node.to_string(), |member| member.name.clone())
    }

    /// Describes the moves and removals in progress; `None` if there are none.
    #[must_use]
    pub fn progress(&self) -> Option<String> {
        let leaving: Vec<String> = self.leaving().map(|node| self.name_of(node)).collect();
        let shards = self.shards.iter().filter(|shard| !shard.settled).count();

        let mut parts = Vec::new();
        if !leaving.is_empty() {
            parts.push(format!("{} is being removed", leaving.join(", ")));
        }
        parts.extend(self.progress_of_move());
        if shards > 0 {
            parts.push(format!("{shards} of {} are moving", count(self.shards.len(), "shard")));
        }

        if parts.is_empty() { None } else { Some(parts.join("; ")) }
    }

    /// Whether the layout is consistent. A layout from another node is checked before it is used.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let rings = [Some(&self.ring), self.moving.as_ref().map(|moving| &moving.ring)];
        let is_valid = |ring: &Ring| {
            ring.partitions().is_power_of_two()
                && PARTITIONS.contains(&ring.partitions())
                && ring.partitions() == self.ring.partitions()
        };

        let mut moving_partitions = self.moving.iter().flat_map(Move::partitions);

        rings.into_iter().flatten().all(is_valid)
            && moving_partitions.all(|(partition, _)| partition.0 < self.ring.partitions())
            && self.epoch <= EPOCH_MAX
            && Setting::Replicas.check(self.replicas).is_ok()
            && !self.members.is_empty()
            && SHARDS.contains(&(self.shards.len() as u32))
    }

    /// Checks the conditions that every change of a layout preserves.
    pub(crate) fn check_invariants(&self) {
        invariant!(self.is_valid(), "other nodes accept the layout");
        invariant!(self.staying().next().is_some(), "the last member never leaves");
        invariant!(self.ring_epoch <= self.epoch, "the ring is not from a later epoch");
        invariant!(
            self.eras.is_sorted_by(|earlier, later| earlier < later),
            "each recovery begins a later era"
        );
        invariant!(
            self.causal.settled <= self.causal.generation,
            "no generation settles before it begins"
        );

        for member in self.members.values() {
            invariant!(member.since <= self.epoch, "no member is from a later epoch");
            invariant!(
                member.since <= self.ring_epoch || member.leaving || self.moving.is_some(),
                "partitions move until each new member has its part"
            );
        }

        if let Some(moving) = &self.moving {
            invariant!(moving.ring_epoch < self.ring_epoch, "a move leads to a newer ring");
            invariant!(
                (self.ring_epoch..=self.epoch).contains(&moving.since),
                "reports about an earlier ring do not count for a move"
            );
            invariant!(
                !matches!(moving.stage, Stage::ByPartition { .. })
                    || ClusterVersion::PARTITION_MOVES <= self.version,
                "partitions move by themselves only if all members know how"
            );
        }

        for shard in &self.shards {
            invariant!(shard.since <= self.epoch, "no placement is from a later epoch");
            invariant!(
                !shard.settled || shard.survivor.is_none(),
                "a recovery ends when its shard settles"
            );
        }
    }
}
