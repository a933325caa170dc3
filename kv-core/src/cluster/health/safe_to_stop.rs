//! Which members are safe to stop: those that no quorum needs. The verdict holds for one member at a time.
//!
//! A member is given by its position in the topology. `observed` has the reports of the members, `existing` the quorums
//! that can be gathered now, and `lost` those that cannot.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use super::observations::Observations;
use super::quorums::{Quorum, Service};
use super::{MemberHealth, Presence, words};

/// For how many partitions or shards of a service a member is needed.
#[derive(Default)]
struct NeededFor {
    reads: u64,
    writes: u64,
}

/// The verdict on each member, in the order of the topology.
pub(super) fn verdicts(
    observed: &Observations<'_>,
    existing: &[Quorum],
    lost: &[Quorum],
) -> Vec<MemberHealth> {
    let mut needed = needed_members(observed, existing);
    let leaders: Vec<u16> = (0..observed.topology.strong.len() as u32)
        .filter_map(|shard| observed.leader(Some(shard)))
        .collect();
    // What is left of a lost quorum must keep running, so that the quorum can return.
    let rest_of_lost: BTreeSet<u16> = lost
        .iter()
        .flat_map(|quorum| {
            quorum.members().into_iter().filter(|member| quorum.may_count(observed, *member))
        })
        .collect();

    let verdict = |member| {
        let services = needed.remove(&member).unwrap_or_default();
        let mut needs: Vec<String> = services
            .into_iter()
            // A partition or shard that needs the member both for reads and for writes must not count twice.
            .map(|(service, parts)| service.parts(parts.reads.max(parts.writes)))
            .collect();
        if needs.is_empty() && rest_of_lost.contains(&member) {
            needs.push("replicas that have lost their quorum".into());
        }
        // A member that is recovering from a loss of data may still have the last copy of some keys.
        if needs.is_empty() && observed.report(member).is_some_and(|report| report.refilling) {
            needs.push("keys that only its folder may hold".into());
        }
        // From the small side of a split network, the members that do all the work look silent. So a silent member is
        // not safe to stop unless more than half of all members have reported.
        if observed.presence(member) == Presence::Silent
            && 2 * observed.reports().count() <= observed.members().len()
        {
            needs.push("the other silent members, if they are only cut off".into());
        }

        MemberHealth {
            name: observed.name(member).into(),
            presence: observed.presence(member),
            safe_to_stop: needs.is_empty(),
            needed_by: words::listed(&needs),
            leads: leaders.iter().filter(|leader| **leader == member).count() as u64,
        }
    };
    observed.members().map(verdict).collect()
}

/// The members that some quorum cannot spare, each with what it is needed for. A member may be needed as a replica, or
/// because it lies on a *detour*: it passes on the messages between replicas that have no direct link.
fn needed_members(
    observed: &Observations<'_>,
    existing: &[Quorum],
) -> BTreeMap<u16, BTreeMap<Service, NeededFor>> {
    let mut needed: BTreeMap<u16, BTreeMap<Service, NeededFor>> = BTreeMap::new();
    let on_detours = observed.on_detours();
    for quorum in existing {
        // Only the members that take part in the quorum, and those on detours, need to be tested.
        let counting =
            quorum.coordinators(observed).filter(|member| quorum.may_count(observed, *member));
        let involved: BTreeSet<u16> = counting.chain(on_detours.iter().copied()).collect();
        for member in involved {
            if quorum.can_spare(observed, member) {
                continue;
            }
            let parts = needed.entry(member).or_default().entry(quorum.service).or_default();
            if quorum.is_for_writes {
                parts.writes += quorum.count;
            } else {
                parts.reads += quorum.count;
            }
        }
    }
    needed
}
