//! The findings about links that are slow, or that lose packets.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec::Vec;

use crate::cluster::health::observations::Observations;
use crate::cluster::health::{Finding, Problem};

/// Finds the slow links. The report of one end is enough, because the slow link may delay the report of the other end.
pub(super) fn finding(observed: &Observations<'_>) -> Option<Finding> {
    // The round trip of each link, in milliseconds. A link is the positions of its two members, the lower one first.
    let mut links = BTreeMap::new();
    let mut evidence = Vec::new();
    for (one, report) in observed.reports() {
        for (name, ms) in &report.slow_links {
            let other = observed.position_of(name);
            if observed.members().contains(&other) {
                links.insert([one.min(other), one.max(other)], *ms);
                evidence.push(format!("{} measures {ms} ms to {name} and back.", report.name));
            }
        }
    }

    // There is no finding if no link is slow.
    let ms = links.values().max()?;
    let members = Vec::from_iter(links.keys().flatten().copied().collect::<BTreeSet<_>>());
    let names = observed.names(&members);
    Some(Finding {
        problem: Problem::SlowLink,
        summary: match links.len() {
            1 => format!("The link between {names} is slow: a round trip takes {ms} ms."),
            all => format!("{all} links between {names} are slow: a round trip takes up to {ms} ms."),
        },
        consequence: "A request at one end is slow or fails if it needs the other end.".into(),
        advice: "Check the network between these machines. If they are that far apart, raise request_timeout_ms.".into(),
        evidence,
        members,
        cause: None,
    })
}

/// Finds the links that lose packets. Both ends must agree, because only the sender knows when a link is merely full.
pub(super) fn lossy(observed: &Observations<'_>) -> Option<Finding> {
    let lossy_peers = |member: u16| {
        let names = observed.report(member).map_or(&[][..], |report| &report.lossy_links);
        names.iter().map(|name| observed.position_of(name))
    };
    let mut links = Vec::new();
    for one in observed.members() {
        for other in lossy_peers(one) {
            if one < other && lossy_peers(other).any(|peer| peer == one) {
                links.push([one, other]);
            }
        }
    }

    let members = Vec::from_iter(links.iter().flatten().copied().collect::<BTreeSet<_>>());
    let names = observed.names(&members);
    Some(Finding {
        problem: Problem::SlowLink,
        summary: match links.len() {
            0 => return None,
            1 => format!("The link between {names} loses packets."),
            all => format!("{all} links between {names} lose packets."),
        },
        consequence: "A request at one end is slow if it needs the other end.".into(),
        advice: "Check the network between these machines.".into(),
        evidence: [
            "Both ends often get heartbeats late or not at all, but not on their other links."
                .into(),
        ]
        .into(),
        members,
        cause: None,
    })
}
