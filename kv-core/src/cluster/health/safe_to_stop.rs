//! Which members are safe to stop: those that no quorum needs. The verdict holds for one member at a time.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use super::observations::Observations;
use super::quorums::{Quorum, Service};
use super::{MemberHealth, Presence, words};

pub(super) fn verdicts(
    seen: &Observations<'_>,
    existing: &[Quorum],
    lost: &[Quorum],
) -> Vec<MemberHealth> {
    // How many quorums of reads and of writes need each member.
    let mut needs: BTreeMap<u16, BTreeMap<Service, [u64; 2]>> = BTreeMap::new();
    let on_detours = seen.on_detours();
    for quorum in existing {
        let counting = quorum.coordinators(seen).filter(|member| quorum.may_count(seen, *member));
        for member in counting.chain(on_detours.iter().copied()).collect::<BTreeSet<_>>() {
            if !quorum.can_spare(seen, member) {
                let counts = needs.entry(member).or_default().entry(quorum.service).or_default();
                counts[usize::from(quorum.writes)] += quorum.count;
            }
        }
    }
    let leaders: Vec<u16> =
        (0..seen.topology.strong.len() as u32).filter_map(|it| seen.leader(Some(it))).collect();
    let waiting: BTreeSet<u16> = lost
        .iter()
        .flat_map(|quorum| quorum.members().into_iter().filter(|it| quorum.may_count(seen, *it)))
        .collect();
    let verdict = |member| {
        let needs = needs.remove(&member).unwrap_or_default().into_iter();
        let mut needs: Vec<String> =
            needs.map(|(service, [reads, writes])| service.parts(reads.max(writes))).collect();
        if needs.is_empty() && waiting.contains(&member) {
            needs.push("replicas that have lost their quorum".into());
        }
        if needs.is_empty() && seen.report(member).is_some_and(|it| it.refilling) {
            needs.push("keys that only its folder may hold".into());
        }
        // From the small side of a split network, the members that do all the work look silent.
        if seen.presence(member) == Presence::Silent
            && 2 * seen.reports().count() <= seen.members().len()
        {
            needs.push("the other silent members, if they are only cut off".into());
        }
        MemberHealth {
            name: seen.name(member).into(),
            presence: seen.presence(member),
            safe_to_stop: needs.is_empty(),
            needed_by: words::listed(&needs),
            leads: leaders.iter().filter(|leader| **leader == member).count() as u64,
        }
    };
    seen.members().map(verdict).collect()
}
