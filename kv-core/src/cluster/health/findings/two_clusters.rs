//! The findings about nodes that should be in this cluster, but have another one, or another history of it.
//!
//! A second cluster is founded if the first node or most listed ones lose their disks while the others are down. A
//! *stray* node has the same cluster but another history, for example because it has run on a copy of a data folder.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::cluster::health::observations::Observations;
use crate::cluster::health::report::MemberReport;
use crate::cluster::health::words::listed;
use crate::cluster::health::{Finding, Problem};

/// Finds the nodes that have another cluster, and says which of the two is older if that is known.
pub(super) fn finding(observed: &Observations<'_>) -> Option<Finding> {
    // More than half of the members must say that the other cluster is older. A single member may conclude that because
    // it has no keys, when in fact it only lags behind.
    let agreeing = observed.reports().filter(|(_, report)| report.older_cluster.is_some()).count();
    let older = if observed.members().len() < 2 * agreeing {
        observed.reports().find_map(|(_, report)| report.older_cluster.as_ref())
    } else {
        None
    };

    let (others, members) = nodes_named_in_reports(observed, |report| {
        report.in_other_clusters.iter().chain(&report.older_cluster)
    })?;
    let (members, consequence, advice) = match older {
        Some(older) => (
            observed.members().collect(),
            format!("The cluster of {older} has the older data, so this one serves no keys."),
            format!(
                "Keep {older} running. Stop {}, move their data folders away, and start them one by one.",
                observed.names(&Vec::from_iter(observed.reports().map(|(member, _)| member)))
            ),
        ),
        None => (
            members,
            "They share no keys.".into(),
            format!(
                "Keep all data folders, and run kv status at {others} too. If that does not say which cluster is older, compare their keys."
            ),
        ),
    };

    Some(Finding {
        problem: Problem::TwoClusters,
        summary: format!("There are two clusters: this one, and that of {others}."),
        consequence,
        advice: format!("{advice} See \"Two clusters\" in the runbook."),
        evidence: [format!("The links to {others} show another cluster id.")].into(),
        members,
        cause: None,
    })
}

/// Finds the nodes that have another history of this cluster.
pub(super) fn strays(observed: &Observations<'_>) -> Option<Finding> {
    let (others, members) = nodes_named_in_reports(observed, |report| report.strays.iter())?;
    Some(Finding {
        problem: Problem::TwoClusters,
        summary: format!("The data of {others} has another history than that of this cluster."),
        consequence: "One side runs on copies of the data folders, has gone back in time, or was recovered on its own. They exchange no keys.".into(),
        advice: "Keep all data folders, and start all members. See \"Stray copy\" in the runbook.".into(),
        evidence: [format!("The folders or the layouts of {others} contradict those here.")].into(),
        members,
        cause: None,
    })
}

/// Collects the nodes that `names` finds in any report. Returns them as a text such as "n1 and n2", and the positions
/// of those that are members. `None` if no report names a node.
fn nodes_named_in_reports<'a, Names: Iterator<Item = &'a String>>(
    observed: &Observations<'a>,
    names: impl Fn(&'a MemberReport) -> Names,
) -> Option<(String, Vec<u16>)> {
    let all: BTreeSet<String> =
        observed.reports().flat_map(|(_, report)| names(report)).cloned().collect();
    let members =
        observed.members().filter(|member| all.contains(observed.name(*member))).collect();
    (!all.is_empty()).then(|| (listed(&Vec::from_iter(all)), members))
}
