//! The quorums that requests need, and whether they exist with and without a member.
//!
//! A [`Quorum`] stands for the reads or the writes of one shard, or of all partitions with the same owners. It consists
//! of one or more [`Need`]s, such as "two of n1, n2 and n3". It exists if some member, the *coordinator*, reaches
//! enough working members for every need. A member is given by its position in the topology, and `observed` has the
//! reports of all members. A member is reached over a direct link, or by a *detour* through other members.
//!
//! Doubt counts in the cautious direction. A member that is catching up, or has not answered, counts when
//! deciding whether a quorum is lost, but not when deciding whether another member may stop.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};

use super::observations::{METADATA_GROUP, Observations};
use crate::model::ring::quorums;
use crate::model::settings::Setting;
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::primitives::text;

/// For `Quorum::can_be_gathered`: detours may lead through any member.
const NOBODY_SPARED: Option<u16> = None;

/// What a quorum serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Service {
    Eventual,
    Causal,
    Strong,
    Metadata,
}

impl Service {
    pub(super) const ALL: [Self; 4] = [Self::Eventual, Self::Causal, Self::Strong, Self::Metadata];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Eventual => "eventual",
            Self::Causal => "causal",
            Self::Strong => "strong",
            Self::Metadata => "metadata",
        }
    }

    pub(super) fn uses_raft(self) -> bool {
        matches!(self, Self::Strong | Self::Metadata)
    }

    /// Describes a number of this service's partitions or shards, such as "3 partitions of eventual".
    pub(super) fn parts(self, count: u64) -> String {
        match self {
            Self::Eventual => format!("{} of eventual", text::count(count, "partition")),
            Self::Causal | Self::Strong => {
                format!("{} of {}", text::count(count, "shard"), self.name())
            }
            Self::Metadata => "the metadata group".into(),
        }
    }
}

/// Some members, by their positions, of which a number must answer.
type Need = quorums::Need<u16>;

/// What the reads or the writes of some partitions, or of a shard, need.
pub(super) struct Quorum {
    pub(super) service: Service,
    /// Whether the quorum is for writes, and not for reads.
    pub(super) is_for_writes: bool,
    /// The number of partitions or shards.
    pub(super) count: u64,
    /// The shard, in `strong`. `None` in the other services.
    pub(super) shard: Option<u32>,
    /// The conditions of the quorum, all of which must be met.
    needs: Vec<Need>,
}

impl Quorum {
    /// All quorums of a cluster.
    pub(super) fn all(observed: &Observations<'_>) -> Vec<Self> {
        let mut all = Vec::new();
        for is_for_writes in [false, true] {
            let quorum =
                |service, needs| Self { service, is_for_writes, count: 1, shard: None, needs };

            for (needs, count) in needs_of_partitions(observed, is_for_writes) {
                all.push(Self { count, ..quorum(Service::Eventual, needs) });
            }
            for replicas in &observed.topology.causal {
                // In `causal`, any one replica serves a request.
                let need = Need { members: replicas.clone(), answers: 1 };
                all.push(quorum(Service::Causal, vec![need]));
            }
            for (shard, replicas) in (0..).map(Some).zip(&observed.topology.strong) {
                let needs = needs_of_group(observed, shard, replicas);
                all.push(Self { shard, ..quorum(Service::Strong, needs) });
            }
        }

        // The metadata group has a single quorum, for reads and writes alike. The topology assigns it no members.
        let needs = needs_of_group(observed, METADATA_GROUP, &[]);
        all.push(Self {
            service: Service::Metadata,
            is_for_writes: false,
            count: 1,
            shard: None,
            needs,
        });
        all
    }

    pub(super) fn members(&self) -> BTreeSet<u16> {
        self.needs.iter().flat_map(|need| &need.members).copied().collect()
    }

    /// The members that could gather the quorum; some may repeat.
    ///
    /// A read of `eventual` can also be coordinated by a member that is no owner. Such members are listed only while a
    /// link is cut, because otherwise an owner reaches the other owners itself.
    pub(super) fn coordinators(&self, observed: &Observations<'_>) -> impl Iterator<Item = u16> {
        let has_cut_link = || observed.cuts().next().is_some();
        let others_may_help =
            self.service == Service::Eventual && !self.is_for_writes && has_cut_link();
        let nobody = 0..0;
        let others = if others_may_help { observed.members() } else { nobody };
        self.needs.iter().flat_map(|need| &need.members).copied().chain(others)
    }

    /// Whether the quorum exists, as far as anybody knows.
    pub(super) fn exists(&self, observed: &Observations<'_>) -> bool {
        // A quorum of a keyspace is of no use if every member refuses the requests for keys. A member does so if the
        // metadata group has not confirmed its copy of the users lately, or if its cluster was founded beside an older
        // one.
        let serves_keys = |member| {
            observed.works(member)
                && observed
                    .report(member)
                    .is_none_or(|report| !report.refuses_keys && report.older_cluster.is_none())
        };
        (self.service == Service::Metadata || observed.members().any(serves_keys))
            && self.can_be_gathered(observed, NOBODY_SPARED, &|member| {
                self.may_count(observed, member)
            })
    }

    /// Whether the quorum certainly exists without a member.
    pub(super) fn can_spare(&self, observed: &Observations<'_>, spared: u16) -> bool {
        self.can_be_gathered(observed, Some(spared), &|member| {
            member != spared
                && self.may_count(observed, member)
                && self.is_up_to_date(observed, member)
        })
    }

    /// Whether a member takes part, as far as anybody knows. A member without a report counts if another reaches it.
    pub(super) fn may_count(&self, observed: &Observations<'_>, member: u16) -> bool {
        observed.works(member)
            && observed.report(member).is_none_or(|report| {
                // A stuck replica has data that conflicts with that of its group, or on which no majority agrees.
                let has_replica = !self.service.uses_raft()
                    || (observed.replica(self.shard, member).is_some()
                        && !report.agreement(self.shard).is_stuck());
                let refuses_writes = self.is_for_writes && report.disk_full;
                has_replica && !refuses_writes
            })
    }

    /// The voters of a Raft group whose replicas seem to be gone for good, if the others are no majority. Empty
    /// otherwise.
    pub(super) fn gone_voters_if_majority_lost(&self, observed: &Observations<'_>) -> Vec<u16> {
        let is_gone = |member: &u16| match observed.report(*member) {
            // The member runs, but has no replica of the group.
            Some(_) => observed.replica(self.shard, *member).is_none(),
            // The voter has been removed from the cluster.
            None if !observed.members().contains(member) => true,
            // The member is back with a new data folder, or has been down for longer than a restart takes.
            None => observed.is_unadmitted(*member) || observed.is_long_silent(*member),
        };
        let is_short = |need: &&Need| {
            let left = need.members.iter().filter(|member| !is_gone(member));
            self.service.uses_raft() && (left.count() as u64) < need.answers
        };
        self.needs
            .iter()
            .filter(is_short)
            .flat_map(|need| &need.members)
            .copied()
            .filter(is_gone)
            .collect()
    }

    /// The zones whose failure would break the quorum, because several of its members are in them. Zones may repeat.
    ///
    /// For example, "two of n1, n2 and n3" has a critical zone if n1 and n2 share one.
    pub(super) fn critical_zones<'a>(&self, observed: &Observations<'a>) -> Vec<&'a str> {
        let mut critical = Vec::new();
        for Need { members, answers } in &self.needs {
            let zones = || {
                members.iter().map(|member| observed.zone(*member)).filter(|zone| !zone.is_empty())
            };
            critical.extend(zones().filter(|zone| {
                let inside = zones().filter(|other| other == zone).count();
                let outside = (members.len() - inside) as u64;
                inside > 1 && outside < *answers
            }));
        }
        critical
    }

    /// Whether a member has reported that its replica is up to date.
    fn is_up_to_date(&self, observed: &Observations<'_>, member: u16) -> bool {
        observed.report(member).is_some_and(|report| match self.service {
            Service::Eventual => true,
            Service::Causal => report.causal_lag.is_none(),
            Service::Strong | Service::Metadata => {
                observed.replica(self.shard, member).is_some_and(|replica| replica.lag.is_none())
                    && !report.agreement(self.shard).is_wrong()
            }
        })
    }

    /// Whether some coordinator has links or detours to enough members for every need. Only the members for which
    /// `takes_part` holds take part, and no detour may lead through `spared`.
    fn can_be_gathered(
        &self,
        observed: &Observations<'_>,
        spared: Option<u16>,
        takes_part: &dyn Fn(u16) -> bool,
    ) -> bool {
        let reaches_enough = |coordinator: u16| {
            let is_reached = |member| {
                has_direct_link(observed, coordinator, member)
                    || observed.has_detour(coordinator, member, spared)
            };
            self.needs.iter().all(|need| {
                let reached = need
                    .members
                    .iter()
                    .filter(|member| takes_part(**member) && is_reached(**member));
                need.answers <= reached.count() as u64
            })
        };
        self.coordinators(observed).any(|member| takes_part(member) && reaches_enough(member))
    }
}

/// The needs of the partitions of `eventual`, each with the number of partitions that have them.
fn needs_of_partitions(
    observed: &Observations<'_>,
    is_for_writes: bool,
) -> BTreeMap<Vec<Need>, u64> {
    let topology = observed.topology;
    let r = topology.quorum(Setting::ReadQuorum);
    let w = topology.quorum(Setting::WriteQuorum);
    let is_sloppy = topology.setting(Setting::SloppyQuorum) != 0;

    let mut counts = BTreeMap::new();
    for counted in topology.counted_owners() {
        let mut needs: Vec<Need> = if is_for_writes {
            // A put without a context reads first.
            let before_put = counted.clone().for_read_before_put(r, w);
            before_put.each().chain(counted.for_write(w).each()).collect()
        } else {
            counted.for_read(r, w).each().collect()
        };

        // In a sloppy quorum, any member can stand in for an owner.
        if is_sloppy {
            for need in &mut needs {
                need.members = observed.members().collect();
            }
        }
        *counts.entry(needs).or_default() += 1;
    }
    counts
}

/// The majorities that a Raft group needs. `shard` is `None` for the metadata group.
///
/// The voters are taken from the reports. The layout says only who should vote, so its `assigned` members are used only
/// if no voter has reported.
fn needs_of_group(observed: &Observations<'_>, shard: Option<u32>, assigned: &[u16]) -> Vec<Need> {
    let majority =
        |voters: Vec<u16>| Need { members: voters.clone(), answers: voters.len() as u64 / 2 + 1 };
    let positions =
        |names: &Vec<String>| names.iter().map(|name| observed.position_of(name)).collect();
    match observed.group(shard) {
        // While the voters change, both the new and the outgoing ones need a majority.
        Some(group) => [&group.voters, &group.outgoing]
            .into_iter()
            .filter(|voters| !voters.is_empty())
            .map(positions)
            .map(majority)
            .collect(),
        None if shard.is_some() => vec![majority(assigned.to_vec())],
        // No report names the voters of the metadata group, so any member may be one. Assume that one answer is enough.
        None => vec![Need { members: observed.members().collect(), answers: 1 }],
    }
}

/// Whether two members have a direct link. The simulator injects a bug here to test its own checks.
fn has_direct_link(observed: &Observations<'_>, coordinator: u16, member: u16) -> bool {
    observed.are_linked(coordinator, member) || is_injected(Bug::CutLinksIgnored)
}
