//! The verdict on a cluster: what works, and what is wrong.
//!
//! [`diagnose`] takes the topology and the reports of the members, and works out which quorums can still be gathered.
//! From that follow the availability of each *service* (a keyspace or the metadata group), the members that are safe to
//! stop, and the *findings*: the problems, each with its consequence and advice. The types here are the result, as the
//! API sends it. The *parts* of a service are its partitions or shards.

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::observations::Observations;
use super::quorums::{Quorum, Service};
use super::{MemberReport, Topology, findings, headline, safe_to_stop};
use crate::model::ring::quorums::CountedOwners;
#[cfg(feature = "openapi")]
use crate::model::status::schema_prelude::*;

/// The health of a cluster. Numbers of members are positions in the topology.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
pub struct Diagnosis {
    /// The most important finding and its effect on clients, in two sentences.
    pub headline: String,
    /// `eventual`, `causal`, `strong`, and `metadata` for changes of the cluster.
    pub services: Vec<Availability>,
    /// What is wrong, the most urgent first. The effects of a finding come right after it.
    pub findings: Vec<Finding>,
    /// All members, in the order of the topology.
    pub members: Vec<MemberHealth>,
    /// The pairs of members that both report the link between them as down.
    pub cuts: Vec<Vec<u16>>,
    /// The number of partitions of `eventual` that lack a copy, or have one on a member that is down or cut off.
    pub under_replicated_partitions: u64,
}

impl Diagnosis {
    /// Whether all members work, and all replicas exist, are spread over the zones and are shared evenly. There may
    /// still be findings about the choices of the operator.
    #[must_use]
    pub fn is_healthy(&self) -> bool {
        // `Problem` is ordered by urgency. Its last kinds, from `OpenAccess` on, are about the operator's choices.
        self.findings.iter().all(|finding| Problem::OpenAccess <= finding.problem)
    }
}

/// How much of a keyspace can be used.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
pub struct Availability {
    /// The keyspace, or `metadata`.
    pub name: String,
    /// The number of partitions or shards in the keyspace.
    pub parts: u64,
    /// The number of parts without a quorum for reads.
    pub unreadable: u64,
    /// The number of parts without a quorum for writes.
    pub unwritable: u64,
    /// The number of shards that have a majority, but no leader yet.
    pub leaderless: u64,
}

/// Something that is wrong.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
pub struct Finding {
    /// The kind of the finding, for programs. Later releases may add kinds.
    pub problem: Problem,
    /// The members that the finding is about.
    pub members: Vec<u16>,
    /// What is wrong.
    pub summary: String,
    /// What follows for clients and their data.
    pub consequence: String,
    /// What to do. Empty if the finding has a `cause`.
    pub advice: String,
    /// The observations behind the finding.
    pub evidence: Vec<String>,
    /// The position of another finding, if this one is only its effect.
    pub cause: Option<u32>,
}

/// The kinds of findings. The most urgent come first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "each finding describes itself")]
pub enum Problem {
    ReplicasDisagree,
    LogsConflict,
    TwoClusters,
    #[default]
    Silent,
    DiskHangs,
    DiskFull,
    LinkDown,
    SlowLink,
    NoQuorum,
    ReplicaDiffers,
    Damaged,
    OutdatedFolder,
    NoLeader,
    SlowDisk,
    Saturated,
    Impaired,
    Lagging,
    RequestsFail,
    ReplicaRebuilt,
    DiskNearlyFull,
    CannotBeDialled,
    NameConflict,
    ClockWrong,
    CertificateExpires,
    TokenExpires,
    NearLimit,
    Stopping,
    Unconfirmed,
    MissedWrites,
    SettingsDiffer,
    Moving,
    TooFewReplicas,
    NotSpread,
    UnevenShares,
    OpenAccess,
    StaleReads,
    SharedZone,
}

/// The verdict on one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
pub struct MemberHealth {
    /// The name of the member.
    pub name: String,
    /// Whether the member has reported.
    pub presence: Presence,
    /// Whether all its partitions and groups have their quorums if this member, and no other, stops.
    pub safe_to_stop: bool,
    /// What needs the member; empty if it is safe to stop.
    pub needed_by: String,
    /// The number of shards of `strong` that the member leads.
    pub leads: u64,
}

/// Whether a member has reported. Nobody can tell a crash from a broken network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "typescript", derive(tsify::Tsify))]
#[serde(rename_all = "snake_case")]
pub enum Presence {
    /// The member has reported.
    Answers,
    /// The member has not reported, but another member still reaches it.
    Unconfirmed,
    /// No member that has reported reaches this one.
    #[default]
    Silent,
}

/// Diagnoses a cluster from the reports of those members that have answered. Any input gives a result.
#[must_use]
pub fn diagnose(topology: &Topology, reports: &[MemberReport]) -> Diagnosis {
    // `observed` has the reports, indexed by member and by Raft group.
    let observed = &Observations::new(topology, reports);
    // A quorum *exists* if enough of its members can answer. Otherwise it is lost.
    let (existing, lost): (Vec<Quorum>, Vec<Quorum>) =
        Quorum::all(observed).into_iter().partition(|quorum| quorum.exists(observed));
    let services = Service::ALL.map(|service| availability(observed, service, &existing, &lost));

    let mut diagnosis = Diagnosis {
        services: services.into(),
        members: safe_to_stop::verdicts(observed, &existing, &lost),
        cuts: observed.cuts().map(|(one, other)| [one, other].into()).collect(),
        under_replicated_partitions: count_under_replicated(observed),
        ..Diagnosis::default()
    };
    diagnosis.findings = findings::all(observed, &diagnosis, &existing, &lost);
    diagnosis.headline = headline::of(observed, &diagnosis);
    diagnosis
}

/// Counts the partitions of `eventual` that have fewer copies on working members than they should. A new owner that is
/// still being filled has no copy yet.
///
/// A recording has the reports of both sides of a split, once that has ended. So copies that cannot reach each other
/// count as missing too.
fn count_under_replicated(observed: &Observations<'_>) -> u64 {
    let topology = observed.topology;
    let lacks_copy = |(counted, owners): &(CountedOwners<u16>, &Vec<u16>)| {
        let copies = counted.readers.iter().filter(|reader| observed.works(**reader)).count();
        let reaches_all =
            |one: &u16| counted.readers.iter().all(|other| observed.reaches(*one, *other));
        copies < owners.len().max(counted.readers.len()) || !counted.readers.iter().all(reaches_all)
    };
    topology.counted_owners().zip(&topology.owners).filter(lacks_copy).count() as u64
}

/// Counts the partitions or shards of a service, and those among them that lack a quorum or a leader.
fn availability(
    observed: &Observations<'_>,
    service: Service,
    existing: &[Quorum],
    lost: &[Quorum],
) -> Availability {
    let count = |quorums: &[Quorum], is_wanted: &dyn Fn(&Quorum) -> bool| -> u64 {
        quorums
            .iter()
            .filter(|quorum| quorum.service == service && is_wanted(quorum))
            .map(|quorum| quorum.count)
            .sum()
    };

    // One `Quorum` stands for `count` parts with the same needs. Each part has one quorum for reads and one for writes,
    // so counting those for reads counts the parts. The metadata group has only the one for reads, which stands for
    // both.
    let is_for_reads = |quorum: &Quorum| !quorum.is_for_writes;
    let has_no_leader = |quorum: &Quorum| {
        let has_reported = observed.group(quorum.shard).is_some();
        has_reported && observed.leader(quorum.shard).is_none()
    };

    let unreadable = count(lost, &is_for_reads);
    Availability {
        name: service.name().into(),
        parts: unreadable + count(existing, &is_for_reads),
        unreadable,
        unwritable: count(lost, &|quorum| quorum.is_for_writes || service == Service::Metadata),
        leaderless: count(existing, &|quorum| {
            service.uses_raft() && is_for_reads(quorum) && has_no_leader(quorum)
        }),
    }
}
