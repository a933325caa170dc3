//! `kv members`: lists, adds, removes and replaces members.

use std::io::{self, IsTerminal};
use std::thread;
use std::time::Duration;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use ureq::http::StatusCode;

use super::node::{Answer, Node};
use super::status::members_text;
use super::{fetch, paragraph, text};
use crate::cli::table::Table;
use crate::cli::{AtArgs, Exit, MembersCommand, output, say};
use crate::service::status::MemberList;

/// The pause between two checks of the members.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Runs `kv members`.
pub(crate) fn members(at: &AtArgs, command: Option<&MembersCommand>) -> Result<(), Exit> {
    let node = Node::from_args(at)?;
    let members = node.url("/v1/members");
    match command {
        None => {
            let answer: MemberList = fetch(&node, "/v1/members")?;
            let moving = answer.moving.as_ref().map_or_else(String::new, |it| format!("\n{it}\n"));
            output(format!("{}{moving}", members_text(&answer)).as_bytes())
        }
        Some(MembersCommand::Add { address, dry_run: true, weight, zone }) => preview(
            &node,
            &[
                ("add", address.clone()),
                ("weight", weight.unwrap_or(1).to_string()),
                ("zone", zone.clone().unwrap_or_default()),
            ],
        ),
        Some(MembersCommand::Add { address, .. }) => {
            let body = json!({ "address": address }).to_string();
            let answer = check_ok(node.call("POST", &members, Some(body.as_bytes()), &[])?)?;
            say(&format!("kv: {} is now a member", text(&answer.json()["name"])));
            Ok(())
        }
        Some(MembersCommand::Remove { name, dry_run: true, .. }) => {
            preview(&node, &[("remove", name.clone())])
        }
        Some(MembersCommand::Remove { name, force, .. }) => remove(&node, name, *force),
        Some(MembersCommand::Replace { old, new }) => {
            await_member(&node, new)?;
            remove(&node, old, false)
        }
    }
}

/// Shows what a change would copy. It is described by the options of `/v1/plan`.
fn preview(node: &Node, change: &[(&str, String)]) -> Result<(), Exit> {
    let option = |(name, value): &(&str, String)| format!("{name}={}", encoded(value));
    let options: Vec<String> = change.iter().map(option).collect();
    let url = node.url(&format!("/v1/plan?{}", options.join("&")));
    let plan = check_ok(node.call("GET", &url, None, &[])?)?.json();
    output(format!("{}{}", plan_table(&plan), paragraph(&plan["warning"])).as_bytes())?;
    say("kv: this is only a preview; nothing was changed");
    Ok(())
}

fn plan_table(plan: &Value) -> Table {
    let mut table = Table::new(&["MEMBER", "PARTITIONS NOW", "AFTERWARDS", "TO COPY"]);
    for member in plan["members"].as_array().map(Vec::as_slice).unwrap_or_default() {
        let of_all = |partitions: &Value| format!("{partitions} of {}", plan["partitions"]);
        let to_copy = match (&member["partitions_to_copy"], &member["keys_to_copy"]) {
            (partitions, _) if *partitions == 0 => "nothing".to_owned(),
            (partitions, Value::Null) => format!("{partitions} partitions"),
            (partitions, keys) => format!("{partitions} partitions, about {keys} keys"),
        };
        table.row([
            text(&member["name"]),
            of_all(&member["partitions_before"]),
            of_all(&member["partitions_after"]),
            to_copy,
        ]);
    }
    table
}

fn encoded(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

/// Waits until a node is a member and can be reached.
fn await_member(node: &Node, name: &str) -> Result<(), Exit> {
    let mut is_reported = false;
    loop {
        let answer = check_ok(node.call("GET", &node.url("/v1/members"), None, &[])?)?.json();
        let rows = answer["members"].as_array().map(Vec::as_slice).unwrap_or_default();
        if rows.iter().any(|row| row["name"] == name && row["alive"] == true) {
            return Ok(());
        }
        if !std::mem::replace(&mut is_reported, true) {
            say(&format!(
                "kv: waiting for {name} to join; start it with --join {}",
                node.address()
            ));
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Removes a member, and waits until it can be switched off.
fn remove(node: &Node, name: &str, force: bool) -> Result<(), Exit> {
    let members = node.url("/v1/members");
    if force {
        let answer = check_ok(node.call("GET", &members, None, &[])?)?;
        let rows = answer.json();
        let rows = rows["members"].as_array().map(Vec::as_slice).unwrap_or_default();
        if let Some(row) = rows.iter().find(|row| row["name"] == name) {
            say(&losses(row));
            if !confirmed()? {
                return Err(Exit::failed("nothing was changed"));
            }
        }
    }
    let url = format!("{members}/{}?force={}", encoded(name), u8::from(force));
    let mut accepted = false;
    let answer = until_complete(node, || {
        let answer = node.call("DELETE", &url, None, &[])?;
        accepted |= answer.status == StatusCode::ACCEPTED;
        Ok(answer)
    })?;
    // If the removal was accepted before, a member that is unknown now has been removed.
    if !(accepted && answer.status == StatusCode::NOT_FOUND) {
        check_ok(answer)?;
    }
    if force {
        await_copies(node)?;
    }
    say(&format!("kv: {name} was removed"));
    Ok(())
}

/// Waits until every key has all its replicas again, unless that needs a member that cannot be reached.
fn await_copies(node: &Node) -> Result<(), Exit> {
    let mut reported = Value::Null;
    loop {
        let members = check_ok(node.call("GET", &node.url("/v1/members"), None, &[])?)?.json();
        if members["moving"].is_null() || !report_progress(&members, &mut reported) {
            return Ok(());
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Reports progress that was not reported before, and which unreachable members it waits for. Returns
/// whether all members can be reached.
fn report_progress(members: &Value, reported: &mut Value) -> bool {
    let rows = members["members"].as_array().map(Vec::as_slice).unwrap_or_default();
    let unreachable: Vec<String> =
        rows.iter().filter(|row| row["alive"] == false).map(|row| text(&row["name"])).collect();
    if members["moving"] != *reported && !members["moving"].is_null() {
        *reported = members["moving"].clone();
        say(&format!("kv: {}", text(reported)));
        if !unreachable.is_empty() {
            say(&format!(
                "kv: waiting for {}, which cannot be reached; start it again, or remove it with --force if it is permanently lost",
                unreachable.join(", ")
            ));
        }
    }
    unreachable.is_empty()
}

/// What a forced removal loses.
fn losses(member: &Value) -> String {
    let name = text(&member["name"]);
    let sole_holder_of = &member["sole_holder_of"];
    let count = |what: &str| sole_holder_of[what].as_u64().unwrap_or_default();
    match (count("partitions"), count("shards")) {
        (0, 0) => format!(
            "kv: other reachable members store the same keys as {name}; only writes that no other member has confirmed will be lost"
        ),
        (partitions, shards) => format!(
            "kv: without {name}, {partitions} partitions of the eventual keyspace have no reachable replica and {shards} shards of strong or causal have too few replicas; their keys will be lost"
        ),
    }
}

/// Asks for confirmation on a terminal. A script is not asked.
fn confirmed() -> Result<bool, Exit> {
    if !io::stdin().is_terminal() {
        return Ok(true);
    }
    say("Remove it anyway? Type yes to continue:");
    let mut line = String::new();
    io::stdin().read_line(&mut line).map_err(|error| Exit::failed(error.to_string()))?;
    Ok(line.trim() == "yes")
}

/// Repeats a request for a change that copies data until the change is complete, and reports its progress.
pub(super) fn until_complete(
    node: &Node,
    mut attempt: impl FnMut() -> Result<Answer, Exit>,
) -> Result<Answer, Exit> {
    let mut reported = Value::Null;
    loop {
        let answer = attempt()?;
        if answer.status != StatusCode::ACCEPTED {
            return Ok(answer);
        }
        let members = node.call("GET", &node.url("/v1/members"), None, &[])?.json();
        report_progress(&members, &mut reported);
    }
}

/// The answer, if the request succeeded.
pub(super) fn check_ok(answer: Answer) -> Result<Answer, Exit> {
    if answer.status == StatusCode::OK { Ok(answer) } else { Err(answer.failure()) }
}
