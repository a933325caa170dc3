//! Who should store what: the part of a layout that may leave the process.
//!
//! A layout contains the secrets of users, and names nodes by their ids. A [`Topology`] has no secrets, lists the
//! members once, and refers to them by their positions in that list. The diagnosis of a cluster compares it with what
//! the members report.

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::model::id::{NodeId, PartitionId};
use crate::model::ring::layout::Layout;
use crate::model::ring::quorums::CountedOwners;
use crate::model::settings::{QUORUMS, QuorumSize, Setting, Settings, TABLE};
#[cfg(feature = "openapi")]
use crate::model::status::schema_prelude::*;

/// The members of a cluster, their data and the settings. Numbers in lists are positions in `members`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
pub struct Topology {
    /// The id of the cluster.
    pub cluster: String,
    /// The version of the layout.
    pub epoch: u64,
    /// The cluster version.
    #[serde(default)]
    pub version: u16,
    /// All members, by name.
    pub members: Vec<ListedMember>,
    /// The owners of each partition of `eventual`. The first one claims it on the ring.
    pub owners: Vec<Vec<u16>>,
    /// While partitions move: the previous owners of each, if they differ.
    pub old_owners: Vec<Vec<u16>>,
    /// While partitions move: the members whose answers count for a read of each.
    pub readers: Vec<Vec<u16>>,
    // For example, while N goes from 5 to 3 with W set to 2, a write may be on only two of the five old owners. A read must
    // ask four of them to be sure to meet it.
    /// The most readers of any partition that must answer. That exceeds R while a move lowers N.
    #[serde(default)]
    pub read_need: u64,
    /// While partitions move: who else counts for the requests of each.
    #[serde(default)]
    pub also_counted: Vec<AlsoCounted>,
    // An owner is *refilling* after it has lost its data, until it has copied its keys back from the others.
    /// The number of partitions in which most owners are refilling, so that no key counts as absent.
    #[serde(default)]
    pub incomplete: u64,
    /// The replicas of each shard of `strong`.
    pub strong: Vec<Vec<u16>>,
    /// The replicas of each shard of `causal`. Empty until that keyspace is used.
    pub causal: Vec<Vec<u16>>,
    /// The value of each setting; 0 or 1 for a switch.
    #[cfg_attr(feature = "typescript", tsify(type = "Record<string, number>"))]
    pub settings: BTreeMap<String, u64>,
    /// The names of the quorums that nobody has set, and that are a majority of the replicas.
    #[serde(default)]
    pub majorities: Vec<String>,
    /// Describes the moves and removals in progress, if there are any.
    pub progress: Option<String>,
}

/// What the quorums of a moving partition depend on, besides its readers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
pub struct AlsoCounted {
    /// A second set of owners, of which each request needs a quorum too. Usually empty.
    pub others: Vec<u16>,
    /// The members that count for a write if there are fewer than W readers.
    pub reserve: Vec<u16>,
    /// The number of replicas before the move.
    pub replicas_before: u64,
}

/// A member, as the layout lists it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
pub struct ListedMember {
    /// The member's name, which is unique in the cluster.
    pub name: String,
    /// Where other nodes reach the member, as `HOST:PORT`.
    pub address: String,
    /// The member's zone; empty if it has none.
    pub zone: String,
    /// The member's share of the data, relative to the others.
    pub weight: u8,
    /// The release of kv that the member runs.
    pub release: String,
    /// Whether the member is being removed.
    pub leaving: bool,
    // The *view* is the set of members that `causal` may use.
    /// Whether the member was deleted from the view, so that resharding leaves it out.
    #[serde(default)]
    pub hidden: bool,
}

impl Topology {
    /// Describes a layout with these settings.
    #[must_use]
    pub fn of(layout: &Layout, settings: &Settings) -> Self {
        let mut ids: Vec<NodeId> = layout.members.keys().copied().collect();
        // Sort by the name without its number, and then by length. This puts n2 before n10.
        ids.sort_by_key(|id| {
            let name = layout.members[id].name.as_str();
            (name.trim_end_matches(|letter: char| letter.is_ascii_digit()), name.len(), name)
        });

        let position_of: BTreeMap<NodeId, u16> = ids.iter().copied().zip(0..).collect();
        let positions_of = |nodes: &mut dyn Iterator<Item = &NodeId>| -> Vec<u16> {
            nodes.filter_map(|node| position_of.get(node).copied()).collect()
        };
        let each_partition = |nodes: &dyn Fn(PartitionId) -> Vec<NodeId>| -> Vec<Vec<u16>> {
            let partitions = (0..layout.ring.partitions()).map(PartitionId);
            partitions.map(|partition| positions_of(&mut nodes(partition).iter())).collect()
        };
        let each_partition_if_moving = |nodes: &dyn Fn(PartitionId) -> Vec<NodeId>| {
            if layout.moving.is_some() { each_partition(nodes) } else { Vec::new() }
        };

        let mut counted = Vec::new();
        if layout.moving.is_some() {
            for partition in (0..layout.ring.partitions()).map(PartitionId) {
                counted.push(layout.counted_owners(partition));
            }
        }

        let also_counted = |counted: &CountedOwners<NodeId>| AlsoCounted {
            others: positions_of(&mut counted.others.iter()),
            reserve: positions_of(&mut counted.reserve.iter()),
            replicas_before: counted.replicas_before,
        };
        let read_quorum = settings.quorum(Setting::ReadQuorum);
        let write_quorum = settings.quorum(Setting::WriteQuorum);
        let read_needs =
            counted.iter().map(|counted| counted.answers_of_readers(read_quorum, write_quorum));

        let member = |id: &NodeId| {
            let member = &layout.members[id];
            // The layout lists only the operator's changes of the view of `causal`: an address with `true` was added,
            // and one with `false` was deleted.
            let is_hidden = layout
                .causal
                .view
                .iter()
                .any(|(address, is_in_view)| *address == member.address && !is_in_view);
            ListedMember {
                name: member.name.clone(),
                address: member.address.clone(),
                zone: member.placement.zone.clone(),
                weight: member.placement.weight,
                release: member.release.name.clone(),
                leaving: member.leaving,
                hidden: is_hidden,
            }
        };

        Self {
            cluster: layout.cluster.to_string(),
            epoch: layout.epoch.0,
            version: layout.version.0,
            members: ids.iter().map(member).collect(),
            owners: each_partition(&|partition| layout.owners(partition)),
            old_owners: each_partition_if_moving(&|partition| {
                layout.old_owners(partition).unwrap_or_default()
            }),
            readers: each_partition_if_moving(&|partition| layout.readers(partition)),
            read_need: read_needs.max().unwrap_or_else(|| settings.get(Setting::ReadQuorum)),
            also_counted: counted.iter().map(also_counted).collect(),
            incomplete: (0..layout.ring.partitions())
                .filter(|partition| layout.may_lack_keys(PartitionId(*partition)))
                .count() as u64,
            strong: layout
                .shards
                .iter()
                .map(|shard| positions_of(&mut shard.replicas.iter()))
                .collect(),
            causal: layout
                .causal
                .shards
                .iter()
                .map(|shard| positions_of(&mut shard.iter()))
                .collect(),
            settings: TABLE
                .iter()
                .map(|spec| (spec.name.into(), settings.get(spec.setting)))
                .collect(),
            majorities: QUORUMS
                .iter()
                .filter(|quorum| settings.quorum(**quorum) == QuorumSize::Majority)
                .map(|quorum| quorum.spec().name.into())
                .collect(),
            progress: layout.progress().or_else(|| causal_progress(layout)),
        }
    }

    /// The owners that count for the requests of each partition, as in [`Layout::counted_owners`].
    pub(super) fn counted_owners(&self) -> impl Iterator<Item = CountedOwners<u16>> {
        let replicas = self.setting(Setting::Replicas);
        self.owners.iter().enumerate().map(move |(partition, owners)| {
            let readers = self.readers.get(partition).unwrap_or(owners).clone();
            match self.also_counted.get(partition).cloned() {
                Some(AlsoCounted { others, reserve, replicas_before }) => {
                    CountedOwners { readers, others, reserve, replicas, replicas_before }
                }
                None => CountedOwners::at_rest(readers, replicas),
            }
        })
    }

    /// The value of a setting. A topology from another release may lack it, and the default then applies.
    pub(super) fn setting(&self, setting: Setting) -> u64 {
        let spec = setting.spec();
        self.settings.get(spec.name).copied().unwrap_or(spec.default)
    }

    /// The size of a quorum, as in [`Settings::quorum`].
    pub(super) fn quorum(&self, setting: Setting) -> QuorumSize {
        if self.majorities.iter().any(|name| name == setting.spec().name) {
            QuorumSize::Majority
        } else {
            QuorumSize::Chosen(self.setting(setting))
        }
    }
}

/// Says that `causal` is copying keys, if it is.
///
/// The shards are *settled* once all replicas have copied their keys. They also stay unsettled while a shard names a
/// node that has not joined. But that shard lacks a replica and is not moving, so no progress is reported.
fn causal_progress(Layout { causal, members, .. }: &Layout) -> Option<String> {
    let have_joined = causal.shards.iter().flatten().all(|node| members.contains_key(node));
    (have_joined && !causal.is_settled())
        .then(|| "The replicas of causal are copying their keys".into())
}
