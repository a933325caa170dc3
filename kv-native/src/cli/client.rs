//! The client commands, such as `kv get`: they call the `/v1` API of a node.
//!
//! Results go to standard output and everything else to standard error, so `kv get` can be used in a pipe.
//! In the `eventual` keyspace, a put or delete replaces what a read returns at that moment. In `strong` it
//! replaces the present value, unless a condition says otherwise.

mod auth;
mod backup;
mod members;
pub(crate) mod node;
mod retry;
mod scan;
mod watch;

pub(crate) use auth::auth;
pub(crate) use backup::{backup, restore};
pub(crate) use members::members;
use members::until_complete;
pub(crate) use scan::scan;
pub(crate) use watch::watch;

use std::fs::{self, File};
use std::io::{self, IsTerminal, Read};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use ureq::http::StatusCode;

use self::node::{Answer, Node};
use super::table::{Table, format_bytes};
use super::{AtArgs, Exit, KeyArgs, PutArgs, output, say};

/// Runs `kv get`.
pub(crate) fn get(args: &KeyArgs, stale: bool) -> Result<(), Exit> {
    let node = Node::from_args(&args.at)?;
    let mut url = node.key_url(args, "r");
    if stale {
        url.push_str("&read=stale");
    }
    let answer = call_key(&node, args, "GET", &url, None, Vec::new())?;
    match answer.status {
        StatusCode::OK => {
            output(&answer.body)?;
            end_line(&answer.body)
        }
        StatusCode::MULTIPLE_CHOICES => {
            let siblings = siblings_of(&answer.json())?;
            say(&format!(
                "kv: concurrent writes left {} values; the next kv put replaces them all",
                siblings.len()
            ));
            for value in siblings {
                output(&value)?;
                output(b"\n")?;
            }
            Ok(())
        }
        _ => Err(answer.failure()),
    }
}

/// Runs `kv put`.
pub(crate) fn put(args: &KeyArgs, value: Option<&str>, options: &PutArgs) -> Result<(), Exit> {
    let mut input = Vec::new();
    let value = match value {
        Some(value) if value != "-" => value.as_bytes(),
        _ => {
            io::stdin().read_to_end(&mut input).map_err(|error| {
                Exit::failed(format!("the value cannot be read from standard input: {error}"))
            })?;
            input.as_slice()
        }
    };
    let mut headers = revision_condition(options.if_match);
    if options.if_absent {
        headers.push(("if-none-match", "*".into()));
    }
    let ttl = options.ttl.map(|seconds| format!("&ttl_ms={}", seconds.saturating_mul(1_000)));
    write(args, "PUT", &ttl.unwrap_or_default(), headers, Some(value))
}

/// Runs `kv delete`.
pub(crate) fn delete(args: &KeyArgs, if_match: Option<u64>) -> Result<(), Exit> {
    write(args, "DELETE", "", revision_condition(if_match), None)
}

/// The name and value of a request header.
type Header = (&'static str, String);

/// The header that makes a write depend on the revision of the current value.
fn revision_condition(revision: Option<u64>) -> Vec<Header> {
    revision.iter().map(|revision| ("if-match", format!("\"{revision}\""))).collect()
}

fn write(
    args: &KeyArgs,
    method: &str,
    query: &str,
    headers: Vec<Header>,
    value: Option<&[u8]>,
) -> Result<(), Exit> {
    let node = Node::from_args(&args.at)?;
    let url = node.key_url(args, "w") + query;
    let answer = call_key(&node, args, method, &url, value, headers)?;
    if answer.status == StatusCode::OK { Ok(()) } else { Err(answer.failure()) }
}

/// Reads or writes a key. If there is a file for the context, sends its content and stores the new one.
fn call_key(
    node: &Node,
    args: &KeyArgs,
    method: &str,
    url: &str,
    value: Option<&[u8]>,
    mut headers: Vec<Header>,
) -> Result<Answer, Exit> {
    let unusable =
        |error: io::Error| Exit::misuse(format!("the --context file cannot be used: {error}"));
    if let Some(path) = &args.context {
        if args.keyspace != "causal" {
            return Err(Exit::misuse("--context needs --keyspace causal; nothing was changed"));
        }
        let file = File::options().read(true).append(true).create(true).open(path);
        let context = file.and_then(io::read_to_string).map_err(unusable)?;
        headers.push(("kv-context", context.trim().to_owned()));
    }
    let answer = node.call(method, url, value, &headers)?;
    print_receipt(args, &answer);
    if let (Some(path), Some(context)) = (&args.context, &answer.context) {
        fs::write(path, context)
            .map_err(|error| unusable(error).also("the request was carried out"))?;
    }
    Ok(answer)
}

/// Runs `kv settings`.
pub(crate) fn settings(at: &AtArgs, name: Option<&str>, value: Option<&str>) -> Result<(), Exit> {
    let node = Node::from_args(at)?;
    let url = node.url("/v1/settings");
    let answer = match (name, value) {
        (Some(name), Some(value)) => {
            let value: Value = serde_json::from_str(value).unwrap_or_else(|_| value.into());
            let mut change = serde_json::Map::new();
            change.insert(name.to_owned(), value);
            let body = Value::Object(change).to_string();
            until_complete(&node, || node.call("PATCH", &url, Some(body.as_bytes()), &[]))?
        }
        _ => node.call("GET", &url, None, &[])?,
    };
    if answer.status != StatusCode::OK {
        return Err(answer.failure());
    }
    let document = answer.json();
    let rows = document["settings"].as_array().map(Vec::as_slice).unwrap_or_default();
    match name {
        None => output(settings_table(rows).to_string().as_bytes()),
        Some(name) => match rows.iter().find(|row| row["name"] == name) {
            Some(row) => output(setting_text(row).as_bytes()),
            None => {
                Err(Exit::failed(format!("there is no setting {name:?}; kv settings lists them")))
            }
        },
    }
}

fn settings_table(rows: &[Value]) -> Table {
    let mut table = Table::new(&["SETTING", "VALUE", "DEFAULT", "RANGE", "MEANING"]);
    for row in rows {
        table.row([
            text(&row["name"]),
            with_unit(&row["value"], &row["unit"]),
            text(&row["default"]),
            range(row),
            text(&row["meaning"]),
        ]);
    }
    table
}

fn setting_text(row: &Value) -> String {
    let origin = match row["chosen_on"].as_str() {
        Some(node) => format!("last changed on {node}"),
        None if row["value"] == row["default"] => "never changed".into(),
        None => "changed with the layout of the cluster".into(),
    };
    format!(
        "{} = {}\n\n  {}\n  {}\n\n  range {}, default {}, {origin}\n",
        text(&row["name"]),
        with_unit(&row["value"], &row["unit"]),
        text(&row["meaning"]),
        text(&row["trade_off"]),
        range(row),
        text(&row["default"]),
    )
}

fn range(row: &Value) -> String {
    if row["value"].is_boolean() {
        return "false or true".into();
    }
    format!("{} to {}", row["min"], row["max"])
}

fn with_unit(value: &Value, unit: &Value) -> String {
    format!("{} {}", text(value), text(unit)).trim_end().to_owned()
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Runs `kv status`.
pub(crate) fn status(at: &AtArgs) -> Result<(), Exit> {
    let node = Node::from_args(at)?;
    let answers = [node.url("/v1/status"), node.url("/v1/members")]
        .map(|url| node.call("GET", &url, None, &[]));
    let [status, members] = answers;
    let (status, members) = (status?, members?);
    for answer in [&status, &members] {
        if answer.status != StatusCode::OK {
            return Err(answer.failure());
        }
    }
    output(status_text(&status.json(), &members.json()).as_bytes())
}

fn status_text(status: &Value, members: &Value) -> String {
    let (node, storage) = (&status["node"], &status["storage"]);
    let mut summary = format!(
        "node     {} at {}, boot {}, version {}\n",
        text(&node["name"]),
        text(&node["address"]),
        node["boot"],
        text(&node["version"])
    );
    match &status["cluster"] {
        Value::Null => summary.push_str("cluster  not a member yet\n"),
        cluster => {
            let moving = match &cluster["progress"] {
                Value::Null => String::new(),
                progress => format!("moving   {}\n", text(progress)),
            };
            summary.push_str(&format!(
                "cluster  {} of {} members, epoch {}\n{moving}",
                text(&cluster["id"]),
                cluster["members"],
                cluster["epoch"],
            ));
        }
    }
    let (version, digest) = (&status["settings"]["version"], text(&status["settings"]["digest"]));
    summary.push_str(&format!("settings version {version}, digest {digest}\n"));
    summary.push_str(&keys_text(status));
    for group in status["groups"].as_array().map(Vec::as_slice).unwrap_or_default() {
        summary.push_str(&group_text(group));
    }
    summary.push_str(&causal_text(&status["causal"]));
    summary.push_str(&repairs_text(&status["repairs"]));
    summary.push_str(&storage_text(storage));
    summary.push('\n');
    summary + &members_text(members)
}

/// A line for each shard of the causal keyspace.
fn causal_text(causal: &Value) -> String {
    let note = if causal["settled"] == true { "" } else { "; not settled yet" };
    let line = |(number, replicas): (usize, &Value)| {
        let names: Vec<_> = replicas.as_array().into_iter().flatten().map(text).collect();
        format!("causal   shard {number} on {}{note}\n", names.join(", "))
    };
    causal["shards"].as_array().into_iter().flatten().enumerate().map(line).collect()
}

/// The members and their state, as seen by the node that was asked, and a warning if there is one.
fn members_text(members: &Value) -> String {
    format!("{}{}", members_table(members), paragraph(&members["warning"]))
}

/// A text after an empty line, or nothing for null.
fn paragraph(value: &Value) -> String {
    if value.is_null() { String::new() } else { format!("\n{}\n", text(value)) }
}

/// Weights and zones are shown only if a member has stated one.
fn members_table(members: &Value) -> Table {
    let members = members["members"].as_array().map(Vec::as_slice).unwrap_or_default();
    let has_placements = members.iter().any(|member| member["weight"] != 1 || member["zone"] != "");
    let mut heading = vec!["MEMBER", "ADDRESS", "STATE", "LAST CONTACT"];
    if has_placements {
        heading.extend(["WEIGHT", "ZONE"]);
    }
    let mut table = Table::new(&heading);
    for member in members {
        let state = match (member["alive"] == true, member["linked"] == true) {
            _ if member["this_node"] == true => "this node",
            (true, true) => "up",
            (true, false) => "no link",
            (false, _) => "suspected",
        };
        let leaving = if member["leaving"] == true { ", being removed" } else { "" };
        let last_contact = match member["silent_ms"].as_u64() {
            Some(silent) => format!("{silent} ms ago"),
            None if member["this_node"] == true => String::new(),
            None => "never".into(),
        };
        let mut cells = vec![
            text(&member["name"]),
            text(&member["address"]),
            format!("{state}{leaving}"),
            last_contact,
        ];
        if has_placements {
            cells.extend([text(&member["weight"]), text(&member["zone"])]);
        }
        table.row(cells);
    }
    table
}

/// The keys of the cluster secrets, and the links that do not use the first one yet.
fn keys_text(status: &Value) -> String {
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let keys = list(&status["node"]["keys"]);
    let Some(first) = keys.first() else { return String::new() };
    let names: Vec<String> = keys.iter().map(text).collect();
    let old: Vec<String> = list(&status["peers"])
        .iter()
        .filter(|peer| peer["key"].is_string() && peer["key"] != *first)
        .map(|peer| text(&peer["name"]))
        .collect();
    let links = match old.is_empty() {
        true => "used by all links".to_owned(),
        false => format!("not used yet by {}", old.join(", ")),
    };
    format!("secret   key {}; the first is {links}\n", names.join(", "))
}

/// One Raft group on one line: its leader, and how far this node has applied the log.
fn group_text(group: &Value) -> String {
    let names = |list: &Value| -> String {
        let names = list.as_array().map(Vec::as_slice).unwrap_or_default();
        names.iter().map(text).collect::<Vec<_>>().join(" ")
    };
    let leader = match &group["leader"] {
        Value::Null => "leader unknown".into(),
        leader => format!("led by {}", text(leader)),
    };
    let title = match &group["shard"] {
        Value::Null => "metadata".into(),
        shard => format!("shard {shard}"),
    };
    format!(
        "{title:<8} {leader}, term {}, this node is {}, applied {} of {} committed; voters {}\n",
        group["term"],
        text(&group["role"]),
        group["applied"],
        group["commit"],
        names(&group["voters"]),
    )
}

/// What owners of keys in `eventual` still lack, and the traffic of repairs. Empty if there is nothing to say.
fn repairs_text(repairs: &Value) -> String {
    let number = |name: &str| repairs[name].as_u64().filter(|number| *number > 0);
    let seconds = number("oldest_difference_ms").unwrap_or_default() / 1_000;
    let writes = number("missed_writes");
    let keys = number("unowned_keys");
    let copies = number("differences");
    let waiting = [
        writes.map(|writes| format!("{writes} writes waiting for owners that missed them")),
        keys.map(|keys| format!("{keys} keys waiting for their owners")),
        copies.map(|copies| {
            format!("{copies} copies on other nodes have differed for up to {seconds} s")
        }),
        number("under_replicated_keys")
            .map(|keys| format!("{keys} keys have too few reachable copies")),
        number("traffic_bytes").map(|bytes| format!("{} exchanged so far", format_bytes(bytes))),
    ];
    let waiting: Vec<String> = waiting.into_iter().flatten().collect();
    if waiting.is_empty() { String::new() } else { format!("repairs  {}\n", waiting.join("; ")) }
}

fn storage_text(storage: &Value) -> String {
    let full = if storage["full"] == true { ", DISK FULL" } else { "" };
    let levels = storage["levels"].as_array().map(Vec::as_slice).unwrap_or_default();
    let count = |level: &Value| level["tables"].as_array().map_or(0, Vec::len);
    let bytes = |value: &Value| format_bytes(value.as_u64().unwrap_or_default());
    let mut summary = format!(
        "storage  {} versions, {} in {} tables, {} in memtables, {} in the log{full}\n",
        storage["entries"],
        bytes(&storage["table_bytes"]),
        levels.iter().map(count).sum::<usize>(),
        bytes(&storage["memtable"]["bytes"]),
        bytes(&storage["log_bytes"]),
    );
    let known = [
        storage["write_amplification"]
            .as_f64()
            .map(|times| format!("write amplification {times:.1}")),
        percent(&storage["cache"]["hit_rate"]).map(|share| format!("cache hit rate {share}")),
        percent(&storage["filter"]["false_positive_rate"])
            .map(|share| format!("filter false positives {share}")),
    ];
    let known: Vec<String> = known.into_iter().flatten().collect();
    if !known.is_empty() {
        summary.push_str(&format!("         {}\n", known.join(", ")));
    }
    let suspects = storage["suspects"].as_array().map_or(0, Vec::len);
    if suspects > 0 {
        summary.push_str(&format!(
            "         {suspects} DAMAGED KEY RANGES; the node repairs them from other replicas. If they remain, stop it and run kv storage verify for details\n"
        ));
    }
    summary
}

/// A share between 0 and 1 in percent, if it is known.
fn percent(share: &Value) -> Option<String> {
    share.as_f64().map(|share| format!("{:.1} %", share * 100.0))
}

fn print_receipt(args: &KeyArgs, answer: &Answer) {
    if let (true, Some(receipt)) = (args.receipt, &answer.receipt) {
        say(receipt);
    }
}

fn siblings_of(answer: &Value) -> Result<Vec<Vec<u8>>, Exit> {
    let siblings = answer["siblings"].as_array().map(Vec::as_slice).unwrap_or_default();
    let decode = |sibling: &Value| STANDARD.decode(sibling["value_base64"].as_str()?).ok();
    let values: Option<Vec<_>> = siblings.iter().map(decode).collect();
    values.ok_or_else(|| {
        Exit::failed("the node's answer cannot be read; use the same version of kv as the node")
    })
}

/// Ends the line on a terminal. A pipe gets only the bytes of the value.
fn end_line(printed: &[u8]) -> Result<(), Exit> {
    if io::stdout().is_terminal() && !printed.ends_with(b"\n") { output(b"\n") } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn weights_and_zones_are_printed_if_a_member_has_stated_one() {
        let members = |weight: u8, zone: &str| {
            let row = json!({
                "name": "a",
                "address": "a:1",
                "this_node": true,
                "weight": weight,
                "zone": zone,
            });
            members_text(&json!({ "members": [row], "warning": null }))
        };
        assert!(!members(1, "").contains("WEIGHT"));
        assert!(members(1, "rack-1").ends_with("1       rack-1\n"));
        assert!(members(2, "").ends_with("  2\n"));
    }

    #[test]
    fn only_repairs_that_are_waiting_are_printed() {
        let done = json!({ "missed_writes": 0, "tombstones": 7, "oldest_difference_ms": null });
        assert_eq!(repairs_text(&done), "");
        let waiting =
            json!({ "missed_writes": 12, "differences": 2, "oldest_difference_ms": 4_200 });
        assert_eq!(
            repairs_text(&waiting),
            "repairs  12 writes waiting for owners that missed them; 2 copies on other nodes have differed for up to 4 s\n"
        );
    }
}
