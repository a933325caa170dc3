//! The finding that nodes which have lost their data have founded a second cluster beside the first.
//!
//! The first cluster still has these nodes as members. The second has never had the others, so each side can tell which it is.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::health::observations::Observations;
use crate::health::words::listed;
use crate::health::{Finding, Problem};

pub(super) fn finding(seen: &Observations<'_>) -> Option<Finding> {
    let witnesses = || seen.reports().filter(|(_, report)| !report.in_other_clusters.is_empty());
    let others: BTreeSet<&String> = witnesses().flat_map(|(_, it)| &it.in_other_clusters).collect();
    let members: Vec<u16> =
        seen.members().filter(|it| others.iter().any(|name| *name == seen.name(*it))).collect();
    let others = listed(&Vec::from_iter(others.into_iter().cloned()));
    let older = match members.is_empty() {
        true => format!(
            "The cluster of {others} has the older data, if the nodes of this one have lost theirs"
        ),
        false => "This cluster has the older data".into(),
    };
    witnesses().next().map(|_| Finding {
        problem: Problem::TwoClusters,
        summary: format!("There are two clusters: this one, and that of {others}."),
        consequence: format!("They share no keys. {older}."),
        advice: "Keep all data folders, and see \"Two clusters\" in the runbook.".into(),
        evidence: witnesses()
            .map(|(_, it)| {
                format!(
                    "{} has a link to {}, with another cluster id.",
                    it.name,
                    listed(&it.in_other_clusters)
                )
            })
            .collect(),
        members,
        cause: None,
    })
}
