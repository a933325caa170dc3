//! The findings about replicas of Raft groups that do not have what the others have.
//!
//! The replicas of each group regularly compare their data, and each member reports the result as an [`Agreement`]. A
//! group is given by its shard, with `None` for the metadata group, and a member by its position in the topology.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::cluster::health::observations::Observations;
use crate::cluster::health::words::by_number;
use crate::cluster::health::{Finding, Problem};
use crate::model::status::Agreement;

/// One finding for each group and each kind of disagreement.
pub(super) fn findings(observed: &Observations<'_>) -> Vec<Finding> {
    let mut found: BTreeMap<(Agreement, Option<u32>), Vec<u16>> = BTreeMap::new();
    for (member, report) in observed.reports() {
        for replica in &report.disagreements {
            found.entry((replica.agreement, replica.shard)).or_default().push(member);
        }
    }
    let finding = |((agreement, shard), members)| finding(observed, agreement, shard, members);
    found.into_iter().filter_map(finding).collect()
}

/// The finding about the members whose replicas of one group have the same kind of disagreement.
fn finding(
    observed: &Observations<'_>,
    agreement: Agreement,
    shard: Option<u32>,
    members: Vec<u16>,
) -> Option<Finding> {
    let what = shard
        .map_or_else(|| "the metadata group".into(), |shard| format!("shard {shard} of strong"));
    let names = observed.names(&members);
    let has = by_number(&members, "has", "have");
    let look_for_cause =
        "Save the log, test the memory of that machine, and report a bug if it is sound.";

    let (problem, summary, consequence, advice): (_, _, _, String) = match agreement {
        Agreement::Agrees => return None,
        Agreement::Rebuilt => (
            Problem::ReplicaRebuilt,
            format!("{names} had a wrong copy of {what} within the last hour."),
            "It was rebuilt from the others. Before that, it may have given wrong answers.",
            look_for_cause.into(),
        ),
        Agreement::Differs => (
            Problem::ReplicaDiffers,
            format!("{names} {has} a wrong copy of {what}."),
            "It serves nothing until it is rebuilt, and may have given wrong answers.",
            format!("Keep the other replicas running. {look_for_cause}"),
        ),
        Agreement::Conflicts => (
            Problem::LogsConflict,
            format!("{names} {has} committed other entries of {what} than the other replicas."),
            "The others may have lost acknowledged writes. This copy is kept, but not used.",
            "Save its data folder, and start the member with an empty one. See \"Conflicting logs\" in the runbook."
                .into(),
        ),
        Agreement::Disputed => (
            Problem::ReplicasDisagree,
            format!("No majority of the replicas of {what} has the same data."),
            match shard {
                Some(_) => "The shard has stopped, so requests for its keys fail.",
                None => "Members, users, roles and settings cannot be changed.",
            },
            dispute_advice(observed, shard),
        ),
    };

    let evidence = [format!("{names} {has} compared {what} with the other replicas.")].into();
    Some(Finding {
        problem,
        members,
        summary,
        consequence: consequence.into(),
        advice,
        evidence,
        cause: None,
    })
}

/// What to do if no majority of a group agrees.
///
/// Choosing one replica drops the data of the others. So that is not advised while a voter is down that may return, and
/// complete a majority.
fn dispute_advice(observed: &Observations<'_>, shard: Option<u32>) -> String {
    let voters = observed.group(shard).map_or(&[][..], |group| &group.voters);
    // A silent member is expected back, unless it has been silent for longer than a restart takes, or its machine now
    // runs with a new data folder (it is *unadmitted*).
    let may_return = |member| {
        observed.report(member).is_none()
            && !observed.is_long_silent(member)
            && !observed.is_unadmitted(member)
    };
    if voters.iter().any(|name| may_return(observed.position_of(name))) {
        return "Start all its replicas.".into();
    }

    format!(
        "Start all its replicas. If they still disagree, run kv trust {} at the one to keep. See \"Replicas disagree\" in the runbook.",
        shard.map_or_else(|| "--metadata".into(), |shard| format!("--shard {shard}"))
    )
}
