//! The findings about where data is: whether all replicas exist, are spread over the zones, and are shared evenly.
//!
//! A *finding* is a problem that `kv status` reports, with its consequence and some advice.
//!
//! Partitions, the shards of `strong` and the voters of the metadata group move by themselves. The shards of `causal`
//! move only when an operator *reshards* them, because a key may be unavailable while it moves. So a finding about
//! these shards advises the command `kv members reshard`.
//!
//! `observed` has the topology and the reports of the members, and a member is given by its position in the topology.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};

use crate::cluster::health::observations::{METADATA_GROUP, Observations};
use crate::cluster::health::quorums::{Quorum, Service};
use crate::cluster::health::words::{by_number, listed};
use crate::cluster::health::{Finding, MemberReport, Problem};
use crate::model::ring::layout::voters_among;
use crate::model::ring::sharding::{Exchange, SHARD_NODES_MIN, exchange_across_zones};
use crate::model::ring::shares::Zones;
use crate::model::settings::Setting;
use crate::primitives::text::count;

/// The findings about placement. `existing` has the quorums for which enough members work and can be reached.
pub(super) fn findings(observed: &Observations<'_>, existing: &[Quorum]) -> Vec<Finding> {
    // During an outage, only a move is reported. The advice to reshard would do harm then, because resharding leaves
    // out the members that are down.
    let reports_and_works = |member| observed.report(member).is_some() && observed.works(member);
    let has_cut_link = observed.cuts().next().is_some();
    let all_works = observed.members().all(reports_and_works) && !has_cut_link;
    let moving = moving(observed, all_works);
    let found = if moving.is_none() && all_works {
        let causal = causal_needs_resharding(observed);
        // Resharding may cure a shared zone. So that zone is reported only if no finding advises resharding.
        let shared = shared_zone(observed, existing);
        let unavoidable = if causal.is_none() { shared } else { None };
        vec![too_few_members(observed), causal, uneven_shares(observed), unavoidable]
    } else {
        vec![moving]
    };
    found.into_iter().flatten().collect()
}

/// Reports a change of the layout that is still under way. `all_works` says whether all members and links work.
fn moving(observed: &Observations<'_>, all_works: bool) -> Option<Finding> {
    let topology = observed.topology;
    // A member is ahead of the topology if it has a later layout, or was started with a new weight or zone.
    let is_ahead =
        |report: &MemberReport| topology.epoch < report.epoch || report.placement_changed;
    let progress = match &topology.progress {
        Some(progress) => progress,
        // The checks below need all members. During an outage, they would mistake a missing report for a change.
        None if !all_works => return None,
        None if observed.reports().any(|(_, report)| is_ahead(report)) => {
            "A change has not reached all members"
        }
        None if !have_groups_their_voters(observed) => {
            "A Raft group does not have its final voters yet"
        }
        None => return None,
    };

    Some(Finding {
        problem: Problem::Moving,
        summary: "Data is moving between members.".into(),
        consequence: format!("{progress}."),
        advice: "Keep all members running until it has arrived.".into(),
        evidence: [format!("The layout of epoch {} has not settled.", topology.epoch)].into(),
        ..Finding::default()
    })
}

/// Whether all assigned replicas vote, and the metadata group has as many voters, in as many zones, as it can.
fn have_groups_their_voters(observed: &Observations<'_>) -> bool {
    let all_vote = |shard, members: &[u16]| {
        members.iter().all(|member| observed.replica(shard, *member).is_some())
    };
    let Some(group) = observed.group(METADATA_GROUP) else { return false };
    let voters: Vec<u16> = group.voters.iter().map(|name| observed.position_of(name)).collect();
    let is_changing_voters = !group.outgoing.is_empty();
    if !all_vote(METADATA_GROUP, &voters) || is_changing_voters {
        return false;
    }

    // Test the spread by letting `choose` pick from the voters. It skips a voter whose zone already has its share, so
    // it picks them all only if they are well spread.
    let wanted = voters_among(observed.members().len());
    let mut spread = Vec::new();
    let zones = Zones::new(observed.members().map(|member| observed.zone(member)), wanted as u64);
    zones.choose(voters.iter().map(|voter| usize::from(*voter)), &mut spread);
    if voters.len() != wanted || spread.len() != wanted {
        return false;
    }

    (0..).zip(&observed.topology.strong).all(|(shard, replicas)| all_vote(Some(shard), replicas))
}

/// Reports fewer members than replicas. A single node is left alone: nobody expects it to have copies.
fn too_few_members(observed: &Observations<'_>) -> Option<Finding> {
    let members = observed.members().len() as u64;
    let wanted = observed.topology.setting(Setting::Replicas);
    if !(2..wanted).contains(&members) {
        return None;
    }

    Some(Finding {
        problem: Problem::TooFewReplicas,
        summary: format!("Keys have only {members} of their {wanted} replicas."),
        consequence: "They survive fewer failures than intended.".into(),
        advice: format!(
            "Add {} with kv node --join, or run kv settings replicas {members}.",
            count(wanted - members, "member")
        ),
        evidence: [format!("There are {members} members, and each stores a key only once.")].into(),
        ..Finding::default()
    })
}

/// Reports the worst problem of the shards of `causal` that resharding would cure.
fn causal_needs_resharding(observed: &Observations<'_>) -> Option<Finding> {
    let topology = observed.topology;
    let shards = &topology.causal;
    // An operator can hide members from resharding. The others are eligible for a shard.
    let eligible =
        || observed.members().filter(|member| !topology.members[usize::from(*member)].hidden);
    // Advise the present number of shards, or fewer if the members are too few to give each shard its replicas.
    let advised_shards = shards.len().min(eligible().count() / SHARD_NODES_MIN);
    if advised_shards == 0 {
        return None;
    }

    let idle: Vec<u16> =
        eligible().filter(|member| !shards.iter().flatten().any(|other| other == member)).collect();
    let smallest = shards.iter().min_by_key(|shard| shard.len())?;
    // If a shard is in a single zone, this finds an exchange of replicas that would give it a second one.
    let share_zone =
        |one, other| !observed.zone(one).is_empty() && observed.zone(one) == observed.zone(other);
    let exchange = exchange_across_zones(shards, share_zone);
    let uneven_consequence = "Some members do more than their share of its work.";

    let (problem, summary, consequence, members) = if smallest.len() < SHARD_NODES_MIN {
        let summary = "A shard of causal has no second replica.".into();
        let consequence = "The loss of one disk would lose its keys.";
        (Problem::TooFewReplicas, summary, consequence, smallest.clone())
    } else if let Some(Exchange { confined_shard: shard, .. }) = exchange {
        let zone = observed.zone(shards[shard][0]);
        let summary = format!("All replicas of shard {shard} of causal are in {zone}.");
        let consequence = "If that zone fails, its keys become unavailable.";
        (Problem::NotSpread, summary, consequence, shards[shard].clone())
    } else if !idle.is_empty() {
        let verb = by_number(&idle, "is", "are");
        let summary = format!("{} {verb} in no shard of causal.", observed.names(&idle));
        (Problem::UnevenShares, summary, uneven_consequence, idle)
    } else if shards.iter().any(|shard| smallest.len() + 1 < shard.len()) {
        // A difference of one replica cannot always be avoided, so only a larger one counts.
        let summary = "Some shards of causal have more replicas than others.".into();
        (Problem::UnevenShares, summary, uneven_consequence, smallest.clone())
    } else {
        return None;
    };

    let describe = |(shard, replicas): (usize, &Vec<u16>)| {
        format!("Shard {shard} is on {}.", observed.names(replicas))
    };
    Some(Finding {
        problem,
        members,
        summary,
        consequence: consequence.into(),
        advice: format!("Run kv members reshard {advised_shards}."),
        evidence: shards.iter().enumerate().map(describe).collect(),
        cause: None,
    })
}

/// Finds the members that own more or fewer partitions than their weights and zones call for.
fn uneven_shares(observed: &Observations<'_>) -> Option<Finding> {
    let topology = observed.topology;
    let mut stored = vec![0; topology.members.len()];
    for owner in topology.owners.iter().flatten() {
        *stored.get_mut(usize::from(*owner))? += 1;
    }

    // Every partition has the same number of owners.
    let replicas = topology.owners.first()?.len() as u64;
    let zones = Zones::new(observed.members().map(|member| observed.zone(member)), replicas);
    let partitions = topology.owners.len().try_into().ok()?;
    let shares = zones.shares(|index| topology.members[index].weight, partitions);

    let mut members = Vec::new();
    let mut evidence = Vec::new();
    for ((member, share), stored) in observed.members().zip(shares).zip(stored) {
        if !share.is_met_by(stored, replicas) {
            let name = observed.name(member);
            let has = count(stored, "partition");
            evidence.push(format!("{name} stores {has}; its fair share is {}.", share.rounded()));
            members.push(member);
        }
    }

    if members.is_empty() {
        return None;
    }

    Some(Finding {
        problem: Problem::UnevenShares,
        summary: "The members store uneven shares of eventual.".into(),
        consequence: "Some fill up, or are overloaded, before the others.".into(),
        advice: "No better ring was found. Make the members more alike in --weight, and the zones in size.".into(),
        evidence,
        members,
        cause: None,
    })
}

/// Finds the zones whose failure would break a quorum, although the replicas are spread as well as the zones allow.
fn shared_zone(observed: &Observations<'_>, existing: &[Quorum]) -> Option<Finding> {
    // Each zone with the services that depend on it.
    let mut dependencies: BTreeSet<(&str, Service)> = BTreeSet::new();
    for quorum in existing {
        let critical = quorum.critical_zones(observed);
        dependencies.extend(critical.into_iter().map(|zone| (zone, quorum.service)));
    }

    let mut zones: Vec<String> = dependencies.iter().map(|(zone, _)| (*zone).into()).collect();
    zones.dedup();
    if zones.is_empty() {
        return None;
    }

    let describe = |(zone, service): &(&str, Service)| {
        format!("A quorum of {} has too few replicas outside {zone}.", service.name())
    };

    Some(Finding {
        problem: Problem::SharedZone,
        summary: format!("Some quorums depend on {}.", listed(&zones)),
        consequence: "If such a zone fails, so do the requests that need them.".into(),
        advice: "Spread the members evenly over at least three zones.".into(),
        evidence: dependencies.iter().map(describe).collect(),
        ..Finding::default()
    })
}
