//! Tests the diagnosis on handwritten reports. The drill "safe to stop" compares it with simulated clusters.

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use super::*;

const NAMES: [&str; 3] = ["a", "b", "c"];

/// Three members that each store everything. The first one leads.
fn healthy() -> (Topology, Vec<MemberReport>) {
    let members =
        NAMES.map(|name| ListedMember { name: name.into(), ..ListedMember::default() }).into();
    let topology = Topology {
        members,
        owners: vec![vec![0, 1, 2]; 8],
        strong: vec![vec![0, 1, 2]],
        ..Topology::default()
    };
    let voters: Vec<String> = NAMES.map(String::from).into();
    let group = |shard| GroupReport {
        shard,
        leader: Some("a".into()),
        voters: voters.clone(),
        ..GroupReport::default()
    };
    let report = |name: &str| MemberReport {
        name: name.into(),
        groups: [None, Some(0)].map(group).into(),
        ..MemberReport::default()
    };
    (topology, NAMES.map(report).into())
}

/// The headline after a change of the reports, and the names of the members that are safe to stop.
fn after(change: impl FnOnce(&mut Vec<MemberReport>)) -> [String; 2] {
    let (topology, mut reports) = healthy();
    change(&mut reports);
    let Diagnosis { headline, members, .. } = diagnose(&topology, &reports);
    [
        headline,
        members
            .into_iter()
            .filter(|member| member.safe_to_stop)
            .map(|member| member.name)
            .collect(),
    ]
}

#[test]
fn any_one_member_of_a_healthy_cluster_may_stop() {
    assert_eq!(after(|_| ()), ["All 3 members are healthy. Reads and writes work.", "abc"]);
}

#[test]
fn a_member_that_refills_is_not_safe_to_stop() {
    assert!(!after(|reports| reports[2].refilling = true)[1].contains('c'));
}

#[test]
fn a_member_is_silent_only_if_nobody_reaches_it() {
    let suspected_by = |count| {
        after(|reports| {
            reports.pop();
            reports
                .iter_mut()
                .take(count)
                .for_each(|report| report.suspected = [("c".into(), 240_000)].into());
        })
    };
    assert_eq!(suspected_by(1), ["There is no report from c. No quorum is known to be lost.", "c"]);
    assert_eq!(suspected_by(2), ["c has been silent for 4 minutes. Reads and writes work.", "c"]);
}

#[test]
fn a_member_that_cannot_open_files_does_not_blame_the_one_that_it_fails_to_dial() {
    let (topology, mut reports) = healthy();
    reports[0].cannot_dial = [("b".into(), "b:7001".into())].into();
    for lacks_files in [false, true] {
        reports[0].lacks_files = lacks_files;
        let findings = diagnose(&topology, &reports).findings;
        assert_eq!(
            findings.iter().any(|finding| finding.summary == "b cannot be dialled."),
            !lacks_files
        );
    }
}

#[test]
fn a_minority_calls_nobody_safe_to_stop() {
    let [headline, safe] = after(|reports| {
        reports.truncate(1);
        reports[0].unlinked = vec!["b".into(), "c".into()];
    });
    assert_eq!(
        [headline, safe],
        ["b and c are silent. At a, all reads and writes fail in eventual and strong.", ""]
    );
}

#[test]
fn a_replica_of_causal_is_no_use_if_every_member_refuses_keys() {
    let (mut topology, mut reports) = healthy();
    topology.causal = vec![vec![0, 1, 2]];
    reports.truncate(1);
    reports[0].unlinked = vec!["b".into(), "c".into()];
    for refuses in [false, true] {
        reports[0].refuses_keys = refuses;
        let Diagnosis { services, findings, .. } = diagnose(&topology, &reports);
        assert_eq!(services[1].unreadable > 0, refuses);
        assert_eq!(
            findings.iter().any(|finding| finding.summary == "a refuses all keys."),
            refuses
        );
    }
}

#[test]
fn the_member_between_the_ends_of_a_cut_link_is_needed() {
    let verdict = after(|reports| {
        reports[1].unlinked = vec!["c".into()];
        reports[2].unlinked = vec!["b".into()];
    });
    assert_eq!(verdict, ["The link between b and c is down. Every key still has a quorum.", "bc"]);
}

#[test]
fn a_copy_on_a_member_that_was_cut_off_is_missing_even_if_its_report_has_arrived() {
    let (topology, mut reports) = healthy();
    reports[0].unlinked = vec!["b".into(), "c".into()];
    assert_eq!(diagnose(&topology, &reports).under_replicated_partitions, 8);

    reports[0].unlinked = vec!["b".into()];
    reports[0].detours.insert("b".into(), vec!["c".into()]);
    assert_eq!(diagnose(&topology, &reports).under_replicated_partitions, 0);
}

#[test]
fn a_replica_that_lags_or_has_lost_its_disk_does_not_count() {
    let lagging = after(|reports| {
        reports[2].groups[1].lag = Some(900);
        reports[2].groups[1].leader = None;
    });
    assert_eq!(lagging, ["c lags behind the other replicas. Reads and writes work.", "c"]);
    assert_eq!(after(|reports| reports[2].groups.clear())[1], "c");
}

#[test]
fn two_full_disks_stop_only_writes() {
    let [headline, _] =
        after(|reports| reports[1..].iter_mut().for_each(|report| report.disk_full = true));
    assert_eq!(headline, "The disk of b is full. All writes fail in eventual and strong.");
}

#[test]
fn bad_vitals_are_reported_although_all_quorums_exist() {
    let with = |vitals| after(|reports| reports[0].vitals = Some(vitals))[0].clone();
    let disk = Vitals { disk_bytes: 1_000 << 20, disk_free_bytes: 99 << 20, ..Vitals::default() };
    assert!(with(disk).starts_with("The disk of a is nearly full."));
    let failing = Vitals { requests_per_minute: 200, failures_per_minute: 2, ..Vitals::default() };
    assert_eq!(
        with(failing.clone()),
        "Some of the latest requests at a have failed. Every key still has a quorum."
    );
    assert_eq!(
        with(Vitals { sync_p99_us: Some(300_000), ..failing }),
        "The disk of a is slow. Some requests fail."
    );
    let busy = |percent| with(Vitals { serial_busy_percent: Some(percent), ..Vitals::default() });
    assert!(busy(95).starts_with("The serial task of a is at its limit."));
    assert_eq!(busy(80), with(Vitals::default()));
    let certificate = Vitals { certificate_left_s: Some(3 * 86_400), ..Vitals::default() };
    assert!(with(certificate).starts_with("The certificate of a expires in 3 days."));
}

#[test]
fn lists_that_name_unknown_members_cause_no_panic() {
    let (mut topology, reports) = healthy();
    topology.owners[0] = vec![7, u16::MAX];
    topology.owners[1] = vec![];
    topology.causal = vec![vec![9]];
    assert_eq!(diagnose(&topology, &reports).services[0].unreadable, 2);
    assert!(diagnose(&Topology::default(), &reports).members.is_empty());
}

#[test]
fn an_outage_is_one_finding_and_other_faults_keep_their_own() {
    let (topology, mut reports) = healthy();
    reports.truncate(1);
    reports[0].unlinked = vec!["b".into(), "c".into()];
    reports[0].damaged_ranges = 1;
    reports[0].vitals =
        Some(Vitals { requests_per_minute: 9, failures_per_minute: 9, ..Vitals::default() });
    let findings = diagnose(&topology, &reports).findings;
    let mut expected = vec![(Problem::Silent, None)];
    expected.extend([(Problem::NoQuorum, Some(0)); 3]);
    expected.extend([(Problem::RequestsFail, Some(0)), (Problem::Damaged, None)]);
    assert_eq!(
        Vec::from_iter(findings.iter().map(|finding| (finding.problem, finding.cause))),
        expected
    );
}

#[test]
fn a_recovery_is_advised_only_when_a_majority_has_been_gone_for_long() {
    let advises = |change: &dyn Fn(&mut Vec<MemberReport>)| {
        let (topology, mut reports) = healthy();
        change(&mut reports);
        diagnose(&topology, &reports)
            .findings
            .iter()
            .any(|finding| finding.advice.contains("Lost majority"))
    };
    for (b, c, just_started, expected) in [
        (9_000, 900_000, false, false),
        (900_000, 900_000, false, true),
        (0, 0, true, false),
        (0, 0, false, true),
    ] {
        let found = advises(&|reports| {
            reports.truncate(1);
            reports[0].suspected = [("b".into(), b), ("c".into(), c)].into();
            reports[0].just_started = just_started;
        });
        assert_eq!(found, expected, "after {b} and {c} ms");
    }
    assert!(!advises(&|reports| reports[1..]
        .iter_mut()
        .for_each(|report| report.disk_full = true)));
    assert!(advises(&|reports| reports[1..].iter_mut().for_each(|report| report.groups.clear())));
}

#[test]
fn a_cluster_that_lacks_replicas_is_not_healthy() {
    assert!(after(|reports| reports[2].groups.truncate(1))[0].starts_with("Data is moving"));
    let (mut topology, reports) = healthy();
    topology.settings.insert("replicas".into(), 5);
    assert!(diagnose(&topology, &reports).headline.starts_with("Keys have only 3 of their 5"));
}
