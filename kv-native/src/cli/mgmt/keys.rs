//! The `client` commands of `kv mgmt`: read and write the `strong` keyspace.
//!
//! Every wait is bounded: the node gets a time limit, and `kv mgmt` waits a little longer than that.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kv_core::model::request::KEY_BYTES;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde_json::Value;
use ureq::http::StatusCode;

use super::{MgmtArgs, missing};
use crate::cli::client::node::{Answer, Node};
use crate::cli::{Exit, output, say};

/// How long a node may try to reach a majority, in milliseconds.
const TRY_MS: u64 = 5_000;
/// How long to wait for an answer.
const WAIT: Duration = Duration::from_secs(10);

/// Runs one of these commands.
pub(super) fn run(command: &str, args: &MgmtArgs) -> Result<(), Exit> {
    let host = args.host()?.reachable().to_string();
    let store = Store { node: Node::with_timeout(&host, WAIT), host };
    match (command, &args.key) {
        ("read", None) => store.read_all(),
        (_, None) => Err(missing("-k", "the key")),
        (_, Some(key)) if !KEY_BYTES.contains(&key.len()) => Err(Exit::failed(format!(
            "a key must be {} to {} bytes long, not {}; choose another key with -k",
            KEY_BYTES.start(),
            KEY_BYTES.end(),
            key.len()
        ))),
        ("read", Some(key)) => store.read(key),
        ("delete", Some(key)) => store.delete(key),
        (_, Some(key)) => {
            let value = args.value.as_ref().ok_or_else(|| missing("-v", "the value"))?;
            store.put(key, value, command == "update")
        }
    }
}

/// The `strong` keyspace, as one node serves it.
struct Store {
    host: String,
    node: Node,
}

impl Store {
    fn read(&self, key: &str) -> Result<(), Exit> {
        let answer = self.call("GET", &key_path(key), None, &[])?;
        match answer.status {
            StatusCode::OK => {
                output(&answer.body)?;
                output(b"\n")
            }
            StatusCode::NOT_FOUND => Err(no_such_key(key)),
            _ => Err(failure(&answer)),
        }
    }

    /// Prints every key with its value, one per line, fetching page by page.
    fn read_all(&self) -> Result<(), Exit> {
        let mut after = None;
        let mut any = false;
        loop {
            let from = after.map(|key| format!("&after={key}")).unwrap_or_default();
            let answer = self.call("GET", &format!("?timeout_ms={TRY_MS}{from}"), None, &[])?;
            if answer.status != StatusCode::OK {
                return Err(failure(&answer));
            }
            let page = answer.json();
            let records = page["records"].as_array().ok_or_else(unreadable)?;
            let lines: Option<String> = records.iter().map(record_line).collect();
            output(lines.ok_or_else(unreadable)?.as_bytes())?;
            any |= !records.is_empty();
            // The key is already percent-encoded.
            after = page["next"].as_str().map(str::to_owned);
            if after.is_none() {
                break;
            }
        }
        if !any {
            say("there are no keys");
        }
        Ok(())
    }

    fn put(&self, key: &str, value: &str, update: bool) -> Result<(), Exit> {
        let condition: &[(&str, String)] = &[("if-match", "*".into())];
        let condition = if update { condition } else { &[] };
        let answer = self.call("PUT", &key_path(key), Some(value.as_bytes()), condition)?;
        match answer.status {
            StatusCode::OK | StatusCode::CREATED => {
                output(if update { b"updated\n" } else { b"written\n" })
            }
            StatusCode::PRECONDITION_FAILED => Err(no_such_key(key)),
            _ => Err(failure(&answer)),
        }
    }

    fn delete(&self, key: &str) -> Result<(), Exit> {
        let answer = self.call("DELETE", &key_path(key), None, &[("if-match", "*".into())])?;
        match answer.status {
            StatusCode::OK => output(b"deleted\n"),
            StatusCode::PRECONDITION_FAILED | StatusCode::NOT_FOUND => Err(no_such_key(key)),
            _ => Err(failure(&answer)),
        }
    }

    fn call(
        &self,
        method: &str,
        path: &str,
        body: Option<&[u8]>,
        headers: &[(&str, String)],
    ) -> Result<Answer, Exit> {
        let url = self.node.url(&format!("/v1/strong/keys{path}"));
        self.node.send(method, &url, body, headers).map_err(|error| {
            let outcome = match (method, &error) {
                ("GET", _) | (_, ureq::Error::ConnectionFailed | ureq::Error::HostNotFound) => "",
                (_, ureq::Error::Io(error)) if error.kind() == std::io::ErrorKind::ConnectionRefused => "",
                _ => "; it is unknown whether the key was changed, so read it before you try again",
            };
            Exit::failed(format!(
                "{} is not responding: {error}{outcome}; kv mgmt -r server -c list shows which nodes are running",
                self.host
            ))
        })
    }
}

fn key_path(key: &str) -> String {
    format!("/{}?timeout_ms={TRY_MS}", utf8_percent_encode(key, NON_ALPHANUMERIC))
}

fn no_such_key(key: &str) -> Exit {
    Exit::failed(format!(
        "there is no key {key:?}; nothing was changed (kv mgmt -r client -c write creates a key)"
    ))
}

fn failure(answer: &Answer) -> Exit {
    let message = answer.failure_message();
    if matches!(answer.status, StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT) {
        return Exit::failed(format!(
            "{message}. A majority of the nodes must be running (kv mgmt -r server -c list shows all nodes, -c restart starts one again)"
        ));
    }
    Exit::failed(message)
}

fn unreadable() -> Exit {
    Exit::failed("the node's answer cannot be read; use the same version of kv as the node")
}

/// A record as one line of output; `None` if it is malformed.
fn record_line(record: &Value) -> Option<String> {
    let key: Vec<u8> = percent_decode_str(record["key"].as_str()?).collect();
    let value = STANDARD.decode(record["value_base64"].as_str()?).ok()?;
    Some(format!("{}\t{}\n", escaped(&key), escaped(&value)))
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
        let record = |key: &str, value: &[u8]| {
            record_line(&serde_json::json!({ "key": key, "value_base64": STANDARD.encode(value) }))
        };
        assert_eq!(record("a%2Fb", "ä\"".as_bytes()).unwrap(), "a/b\tä\"\n");
        assert_eq!(record("a", b"1\n\t2").unwrap(), "a\t1\\n\\t2\n");
        assert_eq!(record("%FF", b"\xfe\n").unwrap(), "\\xff\t\\xfe\\n\n");
        assert_eq!(record_line(&serde_json::json!({ "key": "a" })), None);
    }

    #[test]
    fn a_key_is_encoded_as_one_path_segment() {
        assert_eq!(key_path("a/ ?ä"), format!("/a%2F%20%3F%C3%A4?timeout_ms={TRY_MS}"));
    }
}
