//! A client for the JSON form of etcd's API, in which keys and values are plain text instead of base64.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value;

use crate::{Execute, NodeProcess, TIMEOUT, call, python};

/// The fields that hold bytes.
const BYTES: [&str; 4] = ["key", "range_end", "value", "keys"];

/// A caller of one node.
#[derive(Clone, Copy)]
pub struct Etcd<'a> {
    /// The node.
    pub node: &'a NodeProcess,
    /// The token of a user; empty for none.
    pub token: &'a str,
}

impl<'a> Etcd<'a> {
    /// A caller without a token.
    pub fn at(node: &'a NodeProcess) -> Self {
        Self { node, token: "" }
    }

    /// Makes a call such as `kv/put`.
    ///
    /// # Errors
    ///
    /// The gRPC code and the text of a refusal, as in `5 etcdserver: requested lease not found`.
    pub fn call(self, path: &str, request: Value) -> Result<Value, String> {
        let (url, body) = (self.node.url(&format!("/v3/{path}")), encoded(request));
        let headers =
            Vec::from_iter((!self.token.is_empty()).then_some(("authorization", self.token)));
        let answer = call("POST", &url, &headers, Some(body.as_bytes()));
        match answer.status {
            0 => Err(answer.text()),
            200 => Ok(decoded(answer.json())),
            _ => Err(format!(
                "{} {}",
                answer.json()["code"],
                answer.json()["message"].as_str().unwrap_or_default()
            )),
        }
    }

    /// Makes a call whose responses are a stream. They end when the node ends it, or sends nothing for too long.
    ///
    /// # Panics
    ///
    /// If the node does not listen.
    pub fn stream(
        self,
        path: &str,
        headers: &str,
        request: Value,
    ) -> impl Iterator<Item = Value> + use<> {
        let mut stream = TcpStream::connect(&self.node.address).expect("the node listens");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a valid timeout");
        let (host, body) = (&self.node.address, encoded(request));
        let token = if self.token.is_empty() {
            String::new()
        } else {
            format!("Authorization: {}\r\n", self.token)
        };
        // With HTTP/1.0, the response is not chunked.
        let request = format!(
            "POST /v3/{path} HTTP/1.0\r\nHost: {host}\r\n{token}{headers}Content-Length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(request.as_bytes()).expect("the request can be sent");
        let lines = BufReader::new(stream)
            .lines()
            .map_while(Result::ok)
            .filter(|line| line.starts_with('{'));
        lines.map(|line| decoded(serde_json::from_str(&line).expect("each line is JSON")))
    }
}

/// Runs a scenario of `tests/python/etcd_client.py`.
///
/// # Panics
///
/// If it fails.
pub fn run_library(arguments: &[&str]) {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/python/etcd_client.py");
    python().arg(script).args(arguments).run().ok();
}

fn encoded(mut message: Value) -> String {
    convert(&mut message, false, &|text| BASE64_STANDARD.encode(text));
    message.to_string()
}

fn decoded(mut message: Value) -> Value {
    convert(&mut message, false, &|text| {
        String::from_utf8_lossy(&BASE64_STANDARD.decode(text).expect("bytes are base64"))
            .into_owned()
    });
    message
}

fn convert(value: &mut Value, is_bytes: bool, new: &dyn Fn(&str) -> String) {
    match value {
        Value::String(text) if is_bytes => *text = new(text),
        Value::Array(items) => items.iter_mut().for_each(|item| convert(item, is_bytes, new)),
        Value::Object(fields) => fields
            .iter_mut()
            .for_each(|(name, field)| convert(field, BYTES.contains(&name.as_str()), new)),
        _ => {}
    }
}
