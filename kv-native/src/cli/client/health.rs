//! The commands that ask about the health of the cluster: the findings of `kv status`, `kv ready`,
//! `kv members safe-to-stop` and `kv report`.
//!
//! On request, a node collects the state of all members, and makes a *diagnosis*. It lists *findings*, which are
//! problems with their effects and remedies, and says which members are *safe to stop*, because no quorum needs them.
//! `kv ready` instead asks each node whether it can serve, and `kv report` saves what the members have recorded lately.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use kv_client::http::{Address, Request};
use kv_core::cluster::health::{Diagnosis, Finding, Presence};
use serde_json::json;

use super::args::{Access, TargetArgs};
use super::command_client::CommandClient;
use crate::cli::files::{FileKind, OutputFile, PUBLIC};
use crate::cli::{Exit, Kind, report_done, tell, warn};
use crate::service::monitor::{ClusterReport, Recording};

/// How long the members may take to report.
const ANSWER_WAIT_MS: u64 = 1_500;
/// The pause between two checks of a member.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// An earlier report may be all that is left of an incident, so it is never replaced.
const REPORT: FileKind = FileKind { name: "a report", mode: PUBLIC, may_replace: |_| false };

/// The request for the state of the cluster, which the node collects anew from the members.
pub(super) fn fresh_report() -> Request {
    Request::get("/v1/cluster").timeout_ms(Some(ANSWER_WAIT_MS))
}

/// The headline, the findings, and the members that are safe to stop.
pub(super) fn diagnosis_text(Diagnosis { headline, findings, members, .. }: &Diagnosis) -> String {
    let mut text = format!("\n{headline}\n");
    for Finding { summary, consequence, advice, cause, .. } in findings {
        // A finding that follows from another one is indented, and needs no advice of its own.
        text += &match cause {
            None => format!("- {summary} {consequence}\n  {advice}\n"),
            Some(_) => format!("    - {summary} {consequence}\n"),
        };
    }

    // A silent member does not count as running, so there is no point in offering to stop it.
    let safe: Vec<&str> = members
        .iter()
        .filter(|member| member.safe_to_stop && member.presence != Presence::Silent)
        .map(|member| member.name.as_str())
        .collect();
    if safe.is_empty() {
        text += "No running member is safe to stop.\n";
    } else if safe.len() == members.len() {
        text += "Any one member is safe to stop.\n";
    } else {
        text += &format!("Safe to stop, one at a time: {}.\n", safe.join(", "));
    }
    text
}

/// Runs `kv ready`.
pub(crate) fn ready(target: &TargetArgs, wait: Duration) -> Result<(), Exit> {
    // Each node is asked by itself, so the nodes need not be of one cluster.
    let access = TargetArgs { token_file: None, ..target.clone() }.access()?;
    retry(wait, || target.addr.iter().try_for_each(|address| check_ready(&access, address)))?;

    let message = if target.addr.len() == 1 { "the node is ready" } else { "all nodes are ready" };
    report_done(&json!({ "ready": true }), message)
}

/// Asks one node whether it is ready. The failure always names the node.
fn check_ready(access: &Access, address: &Address) -> Result<(), Exit> {
    let client = access.builder(vec![address.clone()])?.build()?;
    let request = Request::get("/ready").wait(Duration::from_millis(ANSWER_WAIT_MS));
    let Err(error) = client.call(&request) else { return Ok(()) };

    let exit = Exit::from(error);
    if exit.message().contains(&address.to_string()) {
        return Err(exit);
    }
    Err(exit.during(&format!("asking {address}")))
}

/// Runs `kv members safe-to-stop`.
pub(super) fn safe_to_stop(client: &CommandClient, name: &str, wait: Duration) -> Result<(), Exit> {
    retry(wait, || check_safe_to_stop(client, name))?;
    report_done(&json!({ "safe_to_stop": name }), &format!("{name} is safe to stop"))
}

/// Repeats a check until it succeeds, for at most `wait`. A failure that waiting cannot cure ends it at once.
fn retry(wait: Duration, check: impl Fn() -> Result<(), Exit>) -> Result<(), Exit> {
    let deadline = Instant::now() + wait;
    let mut has_announced_wait = false;
    loop {
        let Err(exit) = check() else { return Ok(()) };

        // `Conflict` means that the member is still needed. `Unavailable` is temporary too, because the node that is
        // asked may have just been restarted.
        let is_temporary = matches!(exit.kind(), Kind::Conflict | Kind::Unavailable | Kind::Missed);
        if !is_temporary || Instant::now() >= deadline {
            return Err(exit);
        }

        if !has_announced_wait {
            tell(&format!("waiting: {}", exit.message()));
            has_announced_wait = true;
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Fails with `Conflict` if some quorum needs the member. The message adds the most urgent finding as a likely cause.
fn check_safe_to_stop(client: &CommandClient, name: &str) -> Result<(), Exit> {
    let report: ClusterReport = client.fetch(&fresh_report())?;
    let Diagnosis { members, findings, .. } = report.diagnosis;
    let Some(member) = members.iter().find(|member| member.name == name) else {
        return Err(Exit::new(Kind::NotFound, format!("{name} is not a member. See kv members")));
    };
    if member.safe_to_stop {
        return Ok(());
    }

    let cause = findings.first().map(|finding| format!(" {}", finding.summary)).unwrap_or_default();
    let message = format!("{name} is needed by {}.{cause} See kv status", member.needed_by);
    Err(Exit::new(Kind::Conflict, message))
}

/// Runs `kv report`.
pub(crate) fn save_report(target: &TargetArgs, path: &Path) -> Result<(), Exit> {
    let file = OutputFile::check(path, &REPORT)?;
    target.run(|client| {
        let response =
            client.call(&Request::get("/v1/cluster/recording").wait(Duration::from_secs(60)))?;
        let Recording { latest, missing, moments, .. } = response.parse()?;

        file.write(&response.body)?;

        if !missing.is_empty() {
            warn(&format!(
                "the records of {} are missing; save another report when all members answer",
                missing.join(", ")
            ));
        }
        // The recording reaches from its oldest moment to the latest one.
        let seconds =
            moments.first().map_or(0, |first| latest.at_ms.saturating_sub(first.at_ms) / 1_000);
        let name = path.to_string_lossy();
        let message = format!(
            "saved the last {} min {} s in {name}; open it in any console",
            seconds / 60,
            seconds % 60
        );
        report_done(&json!({ "file": name, "seconds": seconds, "missing": missing }), &message)
    })
}
