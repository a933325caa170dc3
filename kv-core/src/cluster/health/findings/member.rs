//! The findings that follow from the report of one member alone.
//!
//! Each function checks one thing, and returns `None` if that is in order. Some read the report's `vitals`: what the
//! member's server measures. A simulated node has none.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::cluster::health::observations::Observations;
use crate::cluster::health::words::{size, span};
use crate::cluster::health::{Finding, MemberReport, NearLimit, OutdatedFolder, Problem};
use crate::primitives::text::count;

/// A disk is nearly full if less than this percentage is free.
const FREE_PERCENT_MIN: u64 = 10;

/// A disk with less free space than this counts as full, even if no write has failed yet.
const FREE_BYTES_MIN: u64 = 1 << 20;

/// A disk is slow if one sync in a hundred takes longer than this, in microseconds.
const SYNC_US_MAX: u64 = 250_000;

/// The *serial task* runs all protocols of a node. It limits the member if it is busy for this percentage of the time.
const BUSY_PERCENT_MAX: u64 = 90;

/// How long before its end a certificate is reported, in seconds.
const CERTIFICATE_WARNING_S: i64 = 14 * 86_400;

/// The findings about one member. `member` is its index in the list of members, by which findings name it.
pub(super) fn findings(
    observed: &Observations<'_>,
    member: u16,
    report: &MemberReport,
) -> impl Iterator<Item = Finding> {
    let found = [
        hung_disk,
        slow_disk,
        saturation,
        impairment,
        full_disk,
        damage,
        outdated_folder,
        wrong_clock,
        expiring_certificate,
        near_limit,
        planned_stop,
        unconfirmed_users,
    ]
    .map(|check| check(report));
    found
        .into_iter()
        .chain([lag(observed, report)])
        .flatten()
        .map(move |finding| Finding { members: [member].into(), ..finding })
}

/// A finding without members. [`findings`] fills in the member.
fn finding(
    problem: Problem,
    summary: String,
    consequence: &str,
    advice: &str,
    evidence: impl Into<Vec<String>>,
) -> Finding {
    Finding {
        problem,
        members: Vec::new(),
        summary,
        consequence: consequence.into(),
        advice: advice.into(),
        evidence: evidence.into(),
        cause: None,
    }
}

fn hung_disk(MemberReport { name, disk_hangs, .. }: &MemberReport) -> Option<Finding> {
    if !disk_hangs {
        return None;
    }

    Some(finding(
        Problem::DiskHangs,
        format!("The disk of {name} hangs."),
        "It confirms no writes, and leaves its work to the others.",
        "Check the disk and the log of the kernel. If it does not recover, replace the member.",
        [format!("A sync or a read on {name} has outlasted the election timeout.")],
    ))
}

fn slow_disk(MemberReport { name, vitals, .. }: &MemberReport) -> Option<Finding> {
    let sync_us = vitals.as_ref()?.sync_p99_us.filter(|sync_us| SYNC_US_MAX < *sync_us)?;
    Some(finding(
        Problem::SlowDisk,
        format!("The disk of {name} is slow."),
        "Writes that need this member wait for it.",
        "Check the disk, and what else uses it.",
        [format!("Its slowest syncs of the last seconds took about {} ms.", sync_us / 1_000)],
    ))
}

fn saturation(MemberReport { name, vitals, .. }: &MemberReport) -> Option<Finding> {
    let percent =
        vitals.as_ref()?.serial_busy_percent.filter(|percent| BUSY_PERCENT_MAX <= *percent)?;
    Some(finding(
        Problem::Saturated,
        format!("The serial task of {name} is at its limit."),
        "Requests wait for it, and more threads would not help.",
        "Check that other programs leave it a processor. Then spread the clients over all members, or add nodes; one machine can run several.",
        [format!("It was busy for {percent} % of the last seconds.")],
    ))
}

fn near_limit(MemberReport { name, vitals, .. }: &MemberReport) -> Option<Finding> {
    let limits = &vitals.as_ref()?.near_limits;
    if limits.is_empty() {
        return None;
    }

    let (evidence, advice): (Vec<_>, Vec<_>) = limits
        .iter()
        .map(|limit| match limit {
            NearLimit::Streams => (
                "One client keeps most of the streams or watches open that it may, or has nearly filled a stream with requests.",
                "For more of them, restart the member with a larger --memory and ulimit -n.",
            ),
            NearLimit::Answer => (
                "An answer in the last hour took most of the memory that it may.",
                "For larger answers, restart the member with a larger --memory.",
            ),
            NearLimit::Key => (
                "A key in the last hour was nearly too long, or too long.",
                "Raise the setting key_bytes_max.",
            ),
            NearLimit::Transaction => (
                "A transaction or a list of a lease's keys in the last hour was nearly too large, or too large.",
                "Raise the setting transaction_keys_max.",
            ),
        })
        .unzip();

    Some(finding(
        Problem::NearLimit,
        format!("Clients of {name} are close to a limit."),
        "Beyond it, their requests are refused.",
        &advice.join(" "),
        Vec::from_iter(evidence.into_iter().map(String::from)),
    ))
}

/// Reports a member that leaves its leaderships to the others: it can open no more files, or has found itself much
/// slower or less reliable than they are.
fn impairment(MemberReport { name, impaired, lacks_files, .. }: &MemberReport) -> Option<Finding> {
    if *lacks_files {
        return Some(finding(
            Problem::Impaired,
            format!("{name} cannot open any more files."),
            "It leaves its leaderships to the others, and will refuse writes.",
            "Raise its limit of open files (ulimit -n), or stop what uses up those of the machine.",
            [format!("A flush or compaction on {name} has found no file descriptor or no memory.")],
        ));
    }
    if !impaired {
        return None;
    }

    Some(finding(
        Problem::Impaired,
        format!("{name} works much worse than the other members."),
        "It leaves its leaderships to them. Its own clients may wait longer.",
        "Check its links for delays and lost packets, its disk, and the load of its machine.",
        [format!("{name} has compared its syncs and round trips with those of the others.")],
    ))
}

fn full_disk(MemberReport { name, disk_full, vitals, .. }: &MemberReport) -> Option<Finding> {
    let free_bytes = vitals.as_ref().map_or(0, |vitals| vitals.disk_free_bytes);
    // The size is 0 if it is unknown.
    let disk_bytes = vitals.as_ref().map_or(0, |vitals| vitals.disk_bytes);

    let (problem, state, consequence) = if *disk_full {
        (Problem::DiskFull, "full", "It accepts only reads and deletes.")
    } else if disk_bytes > 0 && free_bytes < FREE_BYTES_MIN {
        (
            Problem::DiskFull,
            "full",
            "It will refuse writes once the space that it has reserved is used up.",
        )
    } else if free_bytes < disk_bytes / 100 * FREE_PERCENT_MIN {
        (
            Problem::DiskNearlyFull,
            "nearly full",
            "Once it is full, the member accepts only reads and deletes.",
        )
    } else {
        return None;
    };

    let evidence = match disk_bytes {
        0 => format!("A write on {name} has found no space."),
        _ => format!("{} of {} are free.", size(free_bytes), size(disk_bytes)),
    };
    let advice = "Enlarge the disk, or delete keys and run kv compact.";
    Some(finding(
        problem,
        format!("The disk of {name} is {state}."),
        consequence,
        advice,
        [evidence],
    ))
}

fn damage(MemberReport { name, damaged_ranges, .. }: &MemberReport) -> Option<Finding> {
    if *damaged_ranges == 0 {
        return None;
    }

    Some(finding(
        Problem::Damaged,
        format!("Data on {name} is damaged."),
        "Other replicas answer for these keys, and repair them.",
        "If this lasts, stop the member and run kv storage verify.",
        [format!("{name} cannot read {} of keys.", count(*damaged_ranges, "range"))],
    ))
}

/// Reports a member that has lost durable data, for as long as it keeps the copy of its folder from that time. The
/// member is `refilling` until it has got its data back from the others.
fn outdated_folder(
    MemberReport { name, outdated, refilling, .. }: &MemberReport,
) -> Option<Finding> {
    let OutdatedFolder { path, reason } = outdated.as_ref()?;
    let next = if *refilling {
        "Keep all members running, and keep"
    } else {
        "If no keys are missing, delete"
    };
    Some(finding(
        Problem::OutdatedFolder,
        format!("{name} has lost data that it had acknowledged."),
        "It keeps the rest, and gets from the other replicas what they have. Writes that no folder holds are lost. If strong has gone on with another history, only the saved copy has the former one.",
        &format!("Find out why, and see \"Outdated folder\" in the runbook. {next} {path}."),
        [format!("{name} has saved a copy of its files in {path}, because {reason}.")],
    ))
}

/// Reports a member that is catching up with a Raft group or with `causal`, or after a loss of data.
fn lag(observed: &Observations<'_>, report: &MemberReport) -> Option<Finding> {
    let MemberReport { name, groups, causal_lag, disk_hangs, .. } = report;
    // A lag is `None` for a replica that keeps up. A lag of 0 means that it does not, but by an unknown amount.
    let describe_lag = |what: &str, lag: u64| match lag {
        0 => format!("It does not keep up with {what}."),
        _ => format!("It lacks {} of {what}.", count(lag, "write")),
    };

    let mut evidence: Vec<String> = Vec::new();
    for group in groups {
        // A wrong replica has a finding of its own. Without a leader, there is nothing to catch up with.
        if report.agreement(group.shard).is_wrong() || observed.leader(group.shard).is_none() {
            continue;
        }
        let what = group.shard.map_or_else(
            || "the metadata group".into(),
            |shard| format!("shard {shard} of strong"),
        );
        let Some(own_lag) = group.lag else { continue };
        // A follower on a slow link does not know how far the leader has come. So the leader's count is used if it is
        // greater.
        let by_leader = observed.group(group.shard).and_then(|best| best.follower_lags.get(name));
        evidence.push(describe_lag(&what, own_lag.max(by_leader.copied().unwrap_or(0))));
    }
    if let Some(lag) = causal_lag {
        evidence.push(describe_lag("causal", *lag));
    }
    if report.refilling {
        evidence.push("It is refilling after a loss of data.".into());
    }

    // A disk that hangs has a finding of its own.
    if evidence.is_empty() || *disk_hangs {
        return None;
    }

    Some(finding(
        Problem::Lagging,
        format!("{name} lags behind the other replicas."),
        "If another replica stops, requests may have to wait for it.",
        if report.refilling {
            "Keep all members running, and deal with any lost quorum first."
        } else {
            "Let it catch up. If it does not, check its disk and its links."
        },
        evidence,
    ))
}

fn wrong_clock(MemberReport { name, clock_error_ms, .. }: &MemberReport) -> Option<Finding> {
    let error = (*clock_error_ms)?;
    let direction = if error > 0 { "ahead" } else { "behind" };
    Some(finding(
        Problem::ClockWrong,
        format!("The clock of {name} is {} {direction}.", span(error.unsigned_abs() / 1_000)),
        "It uses the time of the others for the lifetimes of keys, but may misjudge tokens and certificates.",
        "Set the clock, and check the time service of that machine.",
        [format!("{name} has compared its clock with the times in the heartbeats of the others.")],
    ))
}

fn expiring_certificate(MemberReport { name, vitals, .. }: &MemberReport) -> Option<Finding> {
    let seconds_left = vitals
        .as_ref()?
        .certificate_left_s
        .filter(|seconds_left| *seconds_left < CERTIFICATE_WARNING_S)?;
    let when = span(seconds_left.unsigned_abs());
    let state =
        if seconds_left < 0 { format!("expired {when} ago") } else { format!("expires in {when}") };
    Some(finding(
        Problem::CertificateExpires,
        format!("The certificate of {name} {state}."),
        "Clients reject an expired certificate.",
        "Replace the files of --tls-cert and --tls-key. No restart is needed.",
        [format!("{name} has compared the end of its validity with its clock.")],
    ))
}

/// Reports a member that serves no keys, because it cannot be sure that its copy of the users is up to date.
fn unconfirmed_users(MemberReport { name, refuses_keys, .. }: &MemberReport) -> Option<Finding> {
    if !refuses_keys {
        return None;
    }

    Some(finding(
        Problem::RequestsFail,
        format!("{name} refuses all keys."),
        "Rights may have changed. It would serve by its old users only with --rights-delay unlimited.",
        "Check its link to the leader of the metadata group.",
        [format!("The metadata group has not confirmed the users of {name} lately.")],
    ))
}

fn planned_stop(MemberReport { name, stopping, .. }: &MemberReport) -> Option<Finding> {
    if !stopping {
        return None;
    }

    Some(finding(
        Problem::Stopping,
        format!("{name} is stopping."),
        "It hands its work over to the others.",
        "Wait until it is back before you stop another member.",
        [format!("{name} was asked to stop.")],
    ))
}
