//! The headline of a diagnosis: the most urgent cause, and what clients notice.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::observations::Observations;
use super::quorums::Service;
use super::words::listed;
use super::{Availability, Diagnosis, Problem};

pub(super) fn of(seen: &Observations<'_>, diagnosis: &Diagnosis) -> String {
    let Diagnosis { services, findings, members, .. } = diagnosis;
    let keyspaces = &services[..Service::Metadata as usize];
    let has = |problem| findings.iter().any(|it| it.problem == problem);
    let failures = failures(seen, keyspaces);
    let effect = match &failures {
        Some(failures) => failures,
        None if seen.topology.incomplete > 0 => {
            "In eventual, scans and reads of missing keys fail."
        }
        None if keyspaces.iter().any(|it| it.leaderless > 0) => {
            "Some requests wait for an election."
        }
        None if has(Problem::RequestsFail) && findings[0].problem != Problem::RequestsFail => {
            "Some requests fail."
        }
        None if has(Problem::NoQuorum) => {
            "Every key has a quorum, but the cluster cannot be changed."
        }
        None if has(Problem::Unconfirmed) => "No quorum is known to be lost.",
        None if has(Problem::LinkDown) || has(Problem::SlowLink) || has(Problem::RequestsFail) => {
            "Every key still has a quorum."
        }
        None => "Reads and writes work.",
    };
    match (findings.first().filter(|_| !diagnosis.is_healthy()), members.len()) {
        (Some(finding), _) => format!("{} {effect}", finding.summary),
        (None, 1) => format!("The only member is healthy. {effect}"),
        (None, count) => format!("All {count} members are healthy. {effect}"),
    }
}

/// Which requests lack a quorum, if any do.
fn failures(seen: &Observations<'_>, keyspaces: &[Availability]) -> Option<String> {
    let clause = |what: &str, fits: fn(&Availability) -> bool| {
        let failing = keyspaces.iter().filter(|it| it.unwritable + it.unreadable > 0 && fits(it));
        let names: Vec<String> = failing.map(|it| it.name.clone()).collect();
        (!names.is_empty()).then(|| format!("{what} fail in {}", listed(&names)))
    };
    let clauses = [
        clause("all reads and writes", |it| it.unreadable.min(it.unwritable) == it.parts),
        clause("all reads", |it| it.unreadable == it.parts && it.unwritable == 0),
        clause("some reads", |it| it.unreadable < it.parts && it.unwritable == 0),
        clause("all writes and some reads", |it| {
            it.unwritable == it.parts && (1..it.parts).contains(&it.unreadable)
        }),
        clause("all writes", |it| it.unwritable == it.parts && it.unreadable == 0),
        clause("some reads and writes", |it| {
            (1..it.parts).contains(&it.unwritable) && it.unreadable > 0
        }),
        clause("some writes", |it| it.unwritable < it.parts && it.unreadable == 0),
    ];
    let text = Vec::from_iter(clauses.into_iter().flatten()).join("; ");
    let (initial, rest) = text.split_at_checked(1)?;
    // The small side of a split network can speak only for itself.
    let reporting: Vec<u16> = seen.reports().map(|(member, _)| member).collect();
    Some(match 2 * reporting.len() <= seen.members().len() {
        true => format!("At {}, {text}.", seen.names(&reporting)),
        false => format!("{}{rest}.", initial.to_ascii_uppercase()),
    })
}
