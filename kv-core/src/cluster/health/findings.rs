//! Makes the *findings* of a diagnosis. Each says what is wrong, what follows, what to do, and how it is known.
//!
//! [`all`] runs every check, sorts the findings by urgency, and groups effects behind their causes. A check is one
//! function, which returns `None` if it finds nothing. Those about the cluster as a whole are in this file.
//!
//! In all checks, `observed` has the topology and the reports of the members that have answered. A member is given by
//! its position in the topology. `existing` are the quorums that can be gathered, and `lost` those that
//! cannot. A member is *unadmitted* if its machine runs with a new data folder, and waits for the cluster to admit it
//! again.

mod agreement;
mod member;
mod placement;
mod slow_links;
mod two_clusters;
mod users;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;

use super::observations::{NOT_A_MEMBER, Observations};
use super::quorums::{Quorum, Service};
use super::words::{by_number, listed, span};
use super::{Availability, Diagnosis, Finding, MemberReport, Presence, Problem, causes};
use crate::model::settings::Setting;
use crate::primitives::text::count;

/// The most observations that a finding lists.
const EVIDENCE_MAX: usize = 12;

/// All findings, the most urgent first. `diagnosis` still lacks its findings and its headline.
pub(super) fn all(
    observed: &Observations<'_>,
    diagnosis: &Diagnosis,
    existing: &[Quorum],
    lost: &[Quorum],
) -> Vec<Finding> {
    let of_cluster = [
        silent_members(observed, diagnosis),
        unadmitted_members(observed),
        unconfirmed_members(observed),
        down_links(observed),
        slow_links::finding(observed),
        slow_links::lossy(observed),
        undiallable_members(observed),
        failing_requests(observed),
        namesakes(observed),
        missed_writes(observed),
        differing_settings(observed),
        two_clusters::finding(observed),
        two_clusters::strays(observed),
        users::open_access(observed),
        users::expiring_tokens(observed),
        stale_reads(observed),
    ];
    let mut findings: Vec<Finding> = of_cluster.into_iter().flatten().collect();
    findings.extend(agreement::findings(observed));
    findings.extend(placement::findings(observed, existing));
    for (service, availability) in Service::ALL.into_iter().zip(&diagnosis.services) {
        findings.extend(no_quorum(observed, service, availability, lost));
        findings.extend(no_leader(service, availability));
    }
    for (member, report) in observed.reports() {
        findings.extend(member::findings(observed, member, report));
    }

    for finding in &mut findings {
        finding.evidence.truncate(EVIDENCE_MAX);
    }
    // The order of problems is that of their urgency.
    findings.sort_by_key(|finding| (finding.problem, finding.members.first().copied()));
    let mut findings = causes::group(findings);
    add_recovery_advice(observed, lost, &mut findings);
    findings
}

/// Advises a recovery if a Raft group has lost its majority. A recovery lets the group go on with a single replica.
///
/// A recovery can lose writes, so it is named only if no repair of a link or a disk would bring a majority back.
fn add_recovery_advice(observed: &Observations<'_>, lost: &[Quorum], findings: &mut [Finding]) {
    let gone: BTreeSet<u16> =
        lost.iter().flat_map(|quorum| quorum.gone_voters_if_majority_lost(observed)).collect();
    // Look for a missing quorum that involves one of the voters that are gone. A finding lists only current members, so
    // its list is empty if the missing voters have all been removed from the cluster.
    let is_lost_majority = |finding: &Finding| {
        finding.problem == Problem::NoQuorum
            && gone
                .iter()
                .any(|member| finding.members.contains(member) || finding.members.is_empty())
    };
    let Some(effect) = findings.iter().position(is_lost_majority) else { return };

    // An effect has no advice of its own, so the advice goes to its cause.
    let cause = findings[effect].cause.map_or(effect, |position| position as usize);
    let advice = &mut findings[cause].advice;
    match recovery_command(observed, lost) {
        Some(command) => *advice = format!("{command} See \"Lost majority\" in the runbook."),
        None => advice.push_str(
            " Only if the missing replicas are lost for good, see \"Lost majority\" in the runbook.",
        ),
    }
}

/// The advice that names the command for a recovery. `None` while waiting or a repair could still help, for example
/// while some member's machine is down.
fn recovery_command(observed: &Observations<'_>, lost: &[Quorum]) -> Option<String> {
    if !observed
        .members()
        .all(|member| observed.report(member).is_some() || observed.is_unadmitted(member))
    {
        return None;
    }
    // Prefer the member with the latest layout, then one that has lost no data, and then the first in the topology.
    let (_, best) = observed
        .reports()
        .max_by_key(|(member, report)| (report.epoch, !report.refilling, Reverse(*member)))?;
    let name = &best.name;

    // If the metadata group still has a quorum, only shards are lost, and that group can recover them.
    let Some(metadata) = lost.iter().find(|quorum| quorum.service == Service::Metadata) else {
        if observed.members().any(|member| observed.is_unadmitted(member)) {
            return None; // The metadata group can still admit that member, which may bring the majority back.
        }
        return Some(format!(
            "Run kv members remove --force --accept-data-loss at {name}. It removes no member, and each shard goes on with its best replica."
        ));
    };
    if metadata.gone_voters_if_majority_lost(observed).is_empty() {
        return None; // Its voters still have their replicas, so a repair can bring the majority back.
    }

    // The metadata group itself is lost, so it must be recovered from the data folder of a stopped member.
    let names = observed.reports().map(|(_, report)| report.name.as_str());
    let others = Vec::from_iter(names.filter(|other| other != name)).join(",");
    let keep = if others.is_empty() { "" } else { " --keep " };
    Some(format!(
        "Leave the others running, stop {name}, run kv recover DIR{keep}{others} on its data folder, and start it again. If the outdated members have taken writes in strong meanwhile, this chooses the history of {name}."
    ))
}

/// Finds the members that nobody reaches.
fn silent_members(observed: &Observations<'_>, diagnosis: &Diagnosis) -> Option<Finding> {
    let members: Vec<u16> = observed
        .members()
        .filter(|member| {
            observed.presence(*member) == Presence::Silent && !observed.is_unadmitted(*member)
        })
        .collect();
    // There is no finding if no member is silent.
    let first = observed.name(*members.first()?);
    // Each member reports for how long it has not heard `first`, and the shortest time counts. A silence of 0 ms means
    // that no heartbeat ever came.
    let silences = observed
        .reports()
        .filter_map(|(_, report)| report.suspected.get(first).filter(|ms| **ms > 0));
    let summary = match (&members[..], silences.min()) {
        ([_], Some(ms)) => format!("{first} has been silent for {}.", span(ms / 1_000)),
        _ => format!("{} {} silent.", observed.names(&members), by_number(&members, "is", "are")),
    };
    let evidence = evidence_of_silence(observed, &members);

    // The advice names the running members that quorums now depend on, and a reason if dials have been refused.
    let needed: Vec<u16> = observed
        .reports()
        .map(|(member, _)| member)
        .filter(|member| !diagnosis.members[usize::from(*member)].safe_to_stop)
        .collect();
    let needed = observed.names(&needed);
    let keep = if needed.is_empty() { String::new() } else { format!("Keep {needed} running. ") };
    let refusal = |member: &u16| {
        observed.reports().find_map(|(_, report)| report.refused_dials.get(observed.name(*member)))
    };
    let remedy = match members.iter().find_map(refusal) {
        Some(reason) => format!("Links are refused: {}", crate::primitives::text::line(reason)),
        None => format!("Check the process and the network of {}", observed.names(&members)),
    };

    let consequence = match diagnosis.under_replicated_partitions {
        0 => "All partitions still have their replicas.".into(),
        partitions => format!("Replicas are missing in {}.", count(partitions, "partition")),
    };
    Some(Finding {
        problem: Problem::Silent,
        summary,
        consequence,
        advice: format!("{keep}{remedy}."),
        evidence,
        members,
        cause: None,
    })
}

/// What the other members have observed of the silent ones.
fn evidence_of_silence(observed: &Observations<'_>, silent: &[u16]) -> Vec<String> {
    let mut evidence = Vec::new();
    for name in silent.iter().map(|member| observed.name(*member)) {
        evidence.push(format!("{name} has sent no report."));
        let mut add_witnesses = |what: &str, is_witness: &dyn Fn(&MemberReport) -> bool| {
            let witnesses: Vec<u16> = observed
                .reports()
                .filter(|(_, report)| is_witness(report))
                .map(|(member, _)| member)
                .collect();
            if !witnesses.is_empty() {
                let verb = by_number(&witnesses, "has", "have");
                evidence.push(format!("{} {verb} {what} {name}.", observed.names(&witnesses)));
            }
        };
        add_witnesses("no link to", &|report| report.unlinked.iter().any(|other| other == name));
        add_witnesses("no recent heartbeat of", &|report| report.suspected.contains_key(name));
    }

    let missed =
        observed.reports().fold(0_u64, |sum, (_, report)| sum.saturating_add(report.missed_writes));
    if missed > 0 {
        evidence.push(format!("The others keep hints for {}.", count(missed, "write")));
    }
    evidence
}

/// Finds the members whose machines run with a new data folder. Their old incarnations stay silent for good.
fn unadmitted_members(observed: &Observations<'_>) -> Option<Finding> {
    let members: Vec<u16> =
        observed.members().filter(|member| observed.is_unadmitted(*member)).collect();
    let witnesses = observed.reports().filter(|(_, report)| !report.unadmitted.is_empty());
    if members.is_empty() {
        return None;
    }

    Some(Finding {
        problem: Problem::Silent,
        summary: format!("{} {} to be admitted again.", observed.names(&members), by_number(&members, "waits", "wait")),
        consequence: "A node whose data folder was outdated or lost counts in no quorum until a majority admits it.".into(),
        advice: "Start all members that are down.".into(),
        evidence: witnesses
            .map(|(_, report)| format!("{} has a link to a new incarnation of {}.", report.name, listed(&report.unadmitted)))
            .collect(),
        members,
        cause: None,
    })
}

/// Finds the members that have sent no report, although another member reaches them.
fn unconfirmed_members(observed: &Observations<'_>) -> Option<Finding> {
    let members: Vec<u16> = observed
        .members()
        .filter(|member| {
            observed.presence(*member) == Presence::Unconfirmed && !observed.is_unadmitted(*member)
        })
        .collect();
    if members.is_empty() {
        return None;
    }

    Some(Finding {
        problem: Problem::Unconfirmed,
        summary: format!("There is no report from {}.", observed.names(&members)),
        consequence: "A member without a report does not count when another one is to stop.".into(),
        advice: "If this lasts, look for overload, a slow link, or an earlier release.".into(),
        evidence: ["Another member still has a link and a recent heartbeat.".into()].into(),
        members,
        cause: None,
    })
}

/// Finds the links that both ends report as down.
fn down_links(observed: &Observations<'_>) -> Option<Finding> {
    let pairs: Vec<String> =
        observed.cuts().map(|(one, other)| observed.names(&[one, other])).collect();
    let members: BTreeSet<u16> = observed.cuts().flat_map(|(one, other)| [one, other]).collect();
    let members: Vec<u16> = members.into_iter().collect();
    let summary = match &pairs[..] {
        [] => return None,
        [pair] => format!("The link between {pair} is down."),
        _ => format!("{} links between {} are down.", pairs.len(), observed.names(&members)),
    };

    Some(Finding {
        problem: Problem::LinkDown,
        summary,
        consequence:
            "A request at one end that needs the other takes a detour, or fails if there is none."
                .into(),
        advice: "Check the network, the firewalls and the name servers of these machines.".into(),
        evidence: pairs
            .iter()
            .map(|pair| format!("{pair} both run, and both report the link as down."))
            .collect(),
        members,
        cause: None,
    })
}

/// Finds the members that have a link to another, but do not answer when that one *dials* them: opens a connection to
/// their address.
///
/// Two kinds of failed dials are ignored. Those between members without a link say nothing new. And a member that
/// cannot open files fails in all its dials, whatever the address.
fn undiallable_members(observed: &Observations<'_>) -> Option<Finding> {
    let mut members = BTreeSet::new();
    let mut evidence = Vec::new();
    for (dialler, report) in observed.reports().filter(|(_, report)| !report.lacks_files) {
        for (name, address) in &report.cannot_dial {
            let member = observed.position_of(name);
            if observed.report(member).is_some() && observed.are_linked(dialler, member) {
                members.insert(member);
                let by = &report.name;
                evidence
                    .push(format!("{by} has a link to {name}, but does not find it at {address}."));
            }
        }
    }

    let members = Vec::from_iter(members);
    if members.is_empty() {
        return None;
    }

    Some(Finding {
        problem: Problem::CannotBeDialled,
        summary: format!("{} cannot be dialled.", observed.names(&members)),
        consequence: "Proxies and new members cannot reach such a member, and two of them get no link.".into(),
        advice: "Open the port in the firewall. If the address is wrong, restart the member with the right --advertise.".into(),
        evidence,
        members,
        cause: None,
    })
}

/// Reports that some partitions or shards of a service lack a quorum.
fn no_quorum(
    observed: &Observations<'_>,
    service: Service,
    availability: &Availability,
    lost: &[Quorum],
) -> Option<Finding> {
    let lost_here = || lost.iter().filter(|quorum| quorum.service == service);
    let mut missing = BTreeSet::new();
    for quorum in lost_here() {
        missing.extend(
            quorum.members().into_iter().filter(|member| !quorum.may_count(observed, *member)),
        );
    }

    let advice = if missing.is_empty() {
        // All replicas work, so they cannot reach each other. The finding is then about all of them.
        missing.extend(lost_here().flat_map(Quorum::members));
        "Repair the links between the replicas.".into()
    } else {
        // This advice is shown only if no other finding, such as a silent member, explains why they are missing.
        let missing = Vec::from_iter(missing.iter().copied());
        format!(
            "{} {} no replica that may vote, as after the loss of a data folder.",
            observed.names(&missing),
            by_number(&missing, "has", "have")
        )
    };

    let consequence = if service == Service::Metadata {
        "Members, users and roles cannot be changed."
    } else if availability.unwritable == 0 {
        "Reads of these keys fail, and deletes without a context. Puts work."
    } else if availability.unreadable == 0 {
        "Writes of these keys fail. Reads work."
    } else {
        "Requests for these keys fail."
    };

    // The number of partitions or shards without a quorum, for reads or for writes, whichever is higher.
    let parts = availability.unwritable.max(availability.unreadable);
    if parts == 0 {
        return None;
    }

    Some(Finding {
        problem: Problem::NoQuorum,
        summary: format!("There is no quorum for {}.", service.parts(parts)),
        consequence: consequence.into(),
        advice,
        evidence: [format!(
            "Too few replicas work and reach each other: for reads in {} of {}, and for writes in {}.",
            availability.unreadable, availability.parts, availability.unwritable
        )]
        .into(),
        members: observed.members().filter(|member| missing.contains(member)).collect(),
        cause: None,
    })
}

/// Reports that some Raft groups of a service have a majority, but no leader.
fn no_leader(service: Service, availability: &Availability) -> Option<Finding> {
    if availability.leaderless == 0 {
        return None;
    }

    Some(Finding {
        problem: Problem::NoLeader,
        summary: format!("There is no leader for {}.", service.parts(availability.leaderless)),
        consequence: "Requests that need one wait for the election.".into(),
        advice: "This should end within seconds. If it does not, raise election_timeout_ms.".into(),
        evidence: [
            "A majority of the voters works, but none of them leads in the latest term.".into()
        ]
        .into(),
        members: Vec::new(),
        cause: None,
    })
}

/// Finds the members at which at least one percent of the requests fail.
fn failing_requests(observed: &Observations<'_>) -> Option<Finding> {
    let mut members = Vec::new();
    let mut evidence = Vec::new();
    for (member, report) in observed.reports() {
        let Some(vitals) = &report.vitals else { continue };
        // Without any request, none has failed.
        let percent = vitals
            .failures_per_minute
            .saturating_mul(100)
            .checked_div(vitals.requests_per_minute)
            .unwrap_or(0);
        if percent > 0 {
            members.push(member);
            evidence.push(format!(
                "{percent} % of the latest requests at {} have failed or timed out.",
                report.name
            ));
        }
    }

    if members.is_empty() {
        return None;
    }

    Some(Finding {
        problem: Problem::RequestsFail,
        summary: format!(
            "Some of the latest requests at {} have failed.",
            observed.names(&members)
        ),
        consequence: "Clients must repeat them.".into(),
        advice: "Look at the recorded errors. Check for overload and slow links.".into(),
        evidence,
        members,
        cause: None,
    })
}

/// Finds the members whose names other machines have tried to use.
fn namesakes(observed: &Observations<'_>) -> Option<Finding> {
    let mut members = BTreeSet::new();
    let mut evidence = Vec::new();
    for (_, report) in observed.reports() {
        for (name, address) in
            report.namesakes.iter().filter(|(name, _)| observed.position_of(name) != NOT_A_MEMBER)
        {
            members.insert(observed.position_of(name));
            evidence.push(format!("{} has refused a second {name} at {address}.", report.name));
        }
    }

    let members: Vec<u16> = members.into_iter().collect();
    let if_replacement = if members.iter().all(|member| observed.is_long_silent(*member)) {
        " If it is to replace a lost member, first remove the member with kv members remove --force."
    } else {
        ""
    };

    if members.is_empty() {
        return None;
    }

    Some(Finding {
        problem: Problem::NameConflict,
        summary: format!("Another machine has tried to join as {}.", observed.names(&members)),
        consequence: "It was refused, so the member keeps its place and its data.".into(),
        advice: format!("Give that machine a --name of its own.{if_replacement}"),
        evidence,
        members,
        cause: None,
    })
}

/// Reports hints that are still waiting although all members work. A *hint* keeps a write for an owner that has missed
/// it, so hints are to be expected while a member is silent.
fn missed_writes(observed: &Observations<'_>) -> Option<Finding> {
    let holders = observed.reports().filter(|(_, report)| report.missed_writes > 0);
    let evidence: Vec<String> = holders
        .map(|(_, report)| {
            format!("{} keeps hints for {}.", report.name, count(report.missed_writes, "write"))
        })
        .collect();
    if evidence.is_empty() || !observed.members().all(|member| observed.works(member)) {
        return None;
    }

    Some(Finding {
        problem: Problem::MissedWrites,
        summary: "Some writes of eventual have not reached all their owners.".into(),
        consequence: "They have fewer copies until their hints are delivered.".into(),
        advice: "If this lasts, look for a slow link or disk.".into(),
        evidence,
        members: Vec::new(),
        cause: None,
    })
}

/// Finds the smallest group of members whose settings differ from those of the others.
fn differing_settings(observed: &Observations<'_>) -> Option<Finding> {
    let mut by_digest: BTreeMap<&str, Vec<u16>> = BTreeMap::new();
    for (member, report) in observed.reports() {
        by_digest.entry(&report.settings_digest).or_default().push(member);
    }
    if by_digest.len() < 2 {
        return None;
    }

    let members = by_digest.values().min_by_key(|group| group.len())?.clone();
    Some(Finding {
        problem: Problem::SettingsDiffer,
        summary: format!(
            "The settings of {} differ from those of the others.",
            observed.names(&members)
        ),
        consequence: "A request uses the settings of the member that coordinates it.".into(),
        advice: "Changes spread within seconds. If this lasts, check the links and the clocks."
            .into(),
        evidence: by_digest
            .iter()
            .map(|(digest, group)| format!("Digest {digest}: {}.", observed.names(group)))
            .collect(),
        members,
        cause: None,
    })
}

/// Reports settings under which a read of `eventual` may miss the latest write.
fn stale_reads(observed: &Observations<'_>) -> Option<Finding> {
    let r = observed.topology.setting(Setting::ReadQuorum);
    let w = observed.topology.setting(Setting::WriteQuorum);
    let n = observed.topology.owners.first()?.len() as u64;
    let is_sloppy = observed.topology.setting(Setting::SloppyQuorum) > 0;

    // A read is sure to meet the latest write only if R + W > N. Even then, a sloppy quorum may count members that are
    // not owners, unless every member is an owner.
    let (cause, cure) = if r.saturating_add(w) <= n {
        (
            format!("R + W is {r} + {w}, which does not exceed the {n} replicas."),
            "raise read_quorum or write_quorum",
        )
    } else if is_sloppy && n < observed.members().len() as u64 {
        ("Quorums are sloppy.".into(), "switch sloppy_quorum off")
    } else {
        return None;
    };

    Some(Finding {
        problem: Problem::StaleReads,
        summary: "The quorums of eventual need not overlap.".into(),
        consequence: "A read may miss the latest write.".into(),
        advice: format!("If you do not want that, {cure}."),
        evidence: [cause].into(),
        members: Vec::new(),
        cause: None,
    })
}
