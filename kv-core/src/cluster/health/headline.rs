//! The headline of a diagnosis: one sentence on the most urgent finding, and one on what clients notice.
//!
//! For example: "n3 is silent. Reads and writes work." The `parts` of a keyspace are its partitions or shards.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::observations::Observations;
use super::quorums::Service;
use super::words::listed;
use super::{Availability, Diagnosis, Problem};

/// The headline of a diagnosis that has its findings. `observed` has the reports of the members.
pub(super) fn of(observed: &Observations<'_>, diagnosis: &Diagnosis) -> String {
    let Diagnosis { services, findings, members, .. } = diagnosis;
    // The metadata group comes last among the services, after the three keyspaces.
    let keyspaces = &services[..Service::Metadata as usize];
    let has = |problem| findings.iter().any(|finding| finding.problem == problem);

    let failures = quorum_failures(observed, keyspaces);
    let effect = match &failures {
        Some(failures) => failures,
        // In an `incomplete` partition, most owners are still refilling, so nobody can tell that a key is absent.
        None if observed.topology.incomplete > 0 => {
            "In eventual, scans and reads of missing keys fail."
        }
        None if keyspaces.iter().any(|keyspace| keyspace.leaderless > 0) => {
            "Some requests wait for an election."
        }
        // If failing requests are the first finding, the first sentence mentions them already.
        None if has(Problem::RequestsFail) && findings[0].problem != Problem::RequestsFail => {
            "Some requests fail."
        }
        // All keyspaces have their quorums here, so the lost one is that of the metadata group.
        None if has(Problem::NoQuorum) => {
            "Every key has a quorum, but the cluster cannot be changed."
        }
        // Some members have sent no report, so their state is not certain.
        None if has(Problem::Unconfirmed) => "No quorum is known to be lost.",
        None if has(Problem::LinkDown) || has(Problem::SlowLink) || has(Problem::RequestsFail) => {
            "Every key still has a quorum."
        }
        None => "Reads and writes work.",
    };

    match findings.first() {
        Some(finding) if !diagnosis.is_healthy() => format!("{} {effect}", finding.summary),
        _ if members.len() == 1 => format!("The only member is healthy. {effect}"),
        _ => format!("All {} members are healthy. {effect}", members.len()),
    }
}

/// A sentence that says which requests lack a quorum in which keyspaces. `None` if none do.
fn quorum_failures(observed: &Observations<'_>, keyspaces: &[Availability]) -> Option<String> {
    let clause = |what: &str, fits: fn(&Availability) -> bool| {
        let failing = keyspaces
            .iter()
            .filter(|keyspace| keyspace.unwritable + keyspace.unreadable > 0 && fits(keyspace));
        let names: Vec<String> = failing.map(|keyspace| keyspace.name.clone()).collect();
        (!names.is_empty()).then(|| format!("{what} fail in {}", listed(&names)))
    };
    // Each failing keyspace fits one clause. Reads and writes can each fail in none, some or all of its parts.
    let clauses = [
        clause("all reads and writes", |keyspace| {
            keyspace.unreadable.min(keyspace.unwritable) == keyspace.parts
        }),
        clause("all reads", |keyspace| {
            keyspace.unreadable == keyspace.parts && keyspace.unwritable == 0
        }),
        clause("some reads", |keyspace| {
            keyspace.unreadable < keyspace.parts && keyspace.unwritable == 0
        }),
        clause("all writes and some reads", |keyspace| {
            keyspace.unwritable == keyspace.parts
                && (1..keyspace.parts).contains(&keyspace.unreadable)
        }),
        clause("all writes", |keyspace| {
            keyspace.unwritable == keyspace.parts && keyspace.unreadable == 0
        }),
        clause("some reads and writes", |keyspace| {
            (1..keyspace.parts).contains(&keyspace.unwritable) && keyspace.unreadable > 0
        }),
        clause("some writes", |keyspace| {
            keyspace.unwritable < keyspace.parts && keyspace.unreadable == 0
        }),
    ];

    let text = Vec::from_iter(clauses.into_iter().flatten()).join("; ");
    // Without a clause, the text is empty and this returns `None`.
    let (initial, rest) = text.split_at_checked(1)?;

    // If at most half of the members have reported, they may be the small side of a split network. Requests may work
    // on the other side, so the sentence names the members at which they fail.
    let reporting: Vec<u16> = observed.reports().map(|(member, _)| member).collect();
    if 2 * reporting.len() <= observed.members().len() {
        Some(format!("At {}, {text}.", observed.names(&reporting)))
    } else {
        Some(format!("{}{rest}.", initial.to_ascii_uppercase()))
    }
}
