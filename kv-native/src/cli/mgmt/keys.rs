//! The `client` commands of `kv mgmt`: read and write the `strong` keyspace.
//!
//! Every wait is bounded: the node gets a time limit, and `kv mgmt` waits a little longer than that.

use std::time::Duration;

use kv_client::http::{Method, Request, encoded};
use kv_client::{Client, Record, Scan};
use kv_core::model::error::Code;
use kv_core::model::request::KEY_BYTES;
use serde_json::Value;
use ureq::http::header::IF_MATCH;

use super::{MgmtArgs, missing};
use crate::cli::client::command_client::CommandClient;
use crate::cli::client::record::AsJson;
use crate::cli::{Exit, Kind, is_json, output, report, say};

/// How long a node may try to reach a majority, in milliseconds.
const NODE_TIMEOUT_MS: u64 = 5_000;

/// Runs `read`, `write`, `update` or `delete`, and words its errors for the options of `kv mgmt`.
pub(super) fn run(command: &str, args: &MgmtArgs) -> Result<(), Exit> {
    // With a timeout of zero, the client makes one attempt, and does not try again.
    let client =
        Client::builder(&args.host()?.reachable().to_string())?.timeout(Duration::ZERO).build()?;
    let result = CommandClient::run(client, |client| send(client, command, args));

    result.map_err(|exit| match (exit.kind(), &args.key) {
        // The only condition that these commands set is that the key exists. So a conflict also means a missing key.
        (Kind::NotFound | Kind::Conflict, Some(key)) => Exit::failed(format!(
            "there is no key {key:?}; nothing was changed (kv mgmt -r client -c write creates a key)"
        )).with("code", Code::KeyNotFound),
        (Kind::Unavailable | Kind::Unknown, _) => exit.advise(
            "A majority of the nodes must be running, including this one (kv mgmt -r server -c list shows which nodes are running, -c restart starts one again)",
        ),
        _ => exit,
    })
}

/// Carries out `read`, `write`, `update` or `delete`. The last two demand with `If-Match: *` that the key exists.
fn send(client: &CommandClient, command: &str, args: &MgmtArgs) -> Result<(), Exit> {
    let write = |request: Request, success_text| {
        let needs_existing_key = command != "write";
        let request = request.header(IF_MATCH, needs_existing_key.then_some("*"));
        report(&client.fetch::<Value>(&request)?, success_text)
    };

    match (command, &args.key) {
        ("read", None) => read_all(client.for_reads()),
        (_, None) => Err(missing("-k", "the key")),
        (_, Some(key)) if !KEY_BYTES.contains(&key.len()) => Err(Exit::failed(format!(
            "a key must be {} to {} bytes long, not {}; choose another key with -k",
            KEY_BYTES.start(),
            KEY_BYTES.end(),
            key.len()
        ))),
        ("read", Some(key)) => read(client, key),
        ("delete", Some(key)) => write(request(Method::DELETE, key), "deleted\n"),
        (_, Some(key)) => {
            let value = args.value.as_ref().ok_or_else(|| missing("-v", "the value"))?;
            let success_text = if command == "update" { "updated\n" } else { "written\n" };
            write(request(Method::PUT, key).body(value.clone()), success_text)
        }
    }
}

fn read(client: &CommandClient, key: &str) -> Result<(), Exit> {
    let response = client.call(&request(Method::GET, key))?;
    if is_json() {
        let record = Record::of_response(key.as_bytes(), &response)?;
        report(&AsJson(&record), "")
    } else {
        output(&[&response.body, &b"\n"[..]].concat())
    }
}

/// Prints every key with its value, one per line.
fn read_all(client: &Client) -> Result<(), Exit> {
    let first = Request::get("/v1/strong/keys").timeout_ms(Some(NODE_TIMEOUT_MS));
    let mut has_keys = false;
    for record in Scan::new(client, first) {
        let record = record?;
        report(&AsJson(&record), &record_line(&record))?;
        has_keys = true;
    }

    if !has_keys {
        say("there are no keys");
    }
    Ok(())
}

fn request(method: Method, key: &str) -> Request {
    Request::new(method, format!("/v1/strong/keys/{}", encoded(key)))
        .timeout_ms(Some(NODE_TIMEOUT_MS))
}

fn record_line(record: &Record) -> String {
    format!("{}\t{}\n", escaped(&record.key), escaped(&record.values.concat()))
}

/// Bytes on one line: text with its control characters escaped, anything else in escaped ASCII.
fn escaped(bytes: &[u8]) -> String {
    let Ok(text) = std::str::from_utf8(bytes) else { return bytes.escape_ascii().to_string() };
    let escape = |char: char| {
        if char.is_control() { char.escape_default().to_string() } else { char.to_string() }
    };
    text.chars().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_always_printed_on_one_line() {
        let record = |key: &'static [u8], value: &'static [u8]| {
            record_line(&Record {
                key: key.into(),
                values: vec![value.into()],
                ..Record::default()
            })
        };
        assert_eq!(record(b"a/b", "ä\"".as_bytes()), "a/b\tä\"\n");
        assert_eq!(record(b"a", b"1\n\t2"), "a\t1\\n\\t2\n");
        assert_eq!(record(b"\xff", b"\xfe\n"), "\\xff\t\\xfe\\n\n");
    }

    #[test]
    fn a_key_is_encoded_as_one_path_segment() {
        assert_eq!(encoded("a/ ?ä"), "a%2F%20%3F%C3%A4");
    }
}
