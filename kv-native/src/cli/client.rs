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
mod status;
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
use serde::de::DeserializeOwned;
use serde_json::Value;
use ureq::http::StatusCode;

use self::node::{Answer, Node};
use super::table::Table;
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
    let (status, members) = (fetch(&node, "/v1/status")?, fetch(&node, "/v1/members")?);
    output(status::status_text(&status, &members).as_bytes())
}

/// Gets the JSON body at a path.
fn fetch<T: DeserializeOwned>(node: &Node, path: &str) -> Result<T, Exit> {
    let answer = node.call("GET", &node.url(path), None, &[])?;
    if answer.status != StatusCode::OK {
        return Err(answer.failure());
    }
    serde_json::from_slice(&answer.body).map_err(|_| {
        Exit::failed("the node's answer cannot be read; use the same version of kv as the node")
    })
}

/// A text after an empty line, or nothing for null.
fn paragraph(value: &Value) -> String {
    if value.is_null() { String::new() } else { format!("\n{}\n", text(value)) }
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
