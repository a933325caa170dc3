//! Converts the operations of clients to and from commands, such as `strong_put n1 lock mine if=absent as=2`.

use alloc::format;
use alloc::string::String;
use core::fmt;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::id::{Revision, ShardId};
use kv_core::primitives::text::is_printable;

use super::{Pairs, duration, each, node_of, number};
use crate::testbed::action::{Action, ClientOperation, Verb};
use crate::testbed::config::{ActionRefused, refuse};

/// How many bytes of a key or value a command contains at most.
const SHOWN: usize = 200;

/// The operation as a command without its node.
impl fmt::Display for ClientOperation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name(), self.arguments())
    }
}

impl ClientOperation {
    /// The name of its command, such as `strong_put`.
    #[must_use]
    pub fn name(&self) -> &'static str {
        let [get, put, delete] = match self.keyspace() {
            Keyspace::Eventual => ["get", "put", "delete"],
            Keyspace::Strong => ["strong_get", "strong_put", "strong_delete"],
            Keyspace::Causal => ["causal_get", "causal_put", "causal_delete"],
        };
        match self.verb() {
            Verb::Get => get,
            Verb::Delete => delete,
            Verb::Watch(..) => "strong_watch",
            _ => put,
        }
    }

    /// The key, the value and the options.
    pub(super) fn arguments(&self) -> String {
        let key = quoted(self.key());
        match self.verb() {
            Verb::Get | Verb::Delete => key,
            Verb::Put(value) => format!("{key} {}", quoted(value)),
            Verb::PutFor(value, ttl) => format!("{key} {} ttl={ttl}", quoted(value)),
            Verb::PutIf(value, None) => format!("{key} {} if=absent", quoted(value)),
            Verb::PutIf(value, Some(Revision(at))) => format!("{key} {} if={at}", quoted(value)),
            Verb::Claim(value, ttl) => format!("{key} {} if=absent ttl={ttl}", quoted(value)),
            Verb::Watch(ShardId(shard), None) => format!("{key} shard={shard}"),
            Verb::Watch(ShardId(shard), Some(Revision(at))) => {
                format!("{key} shard={shard} after={at}")
            }
        }
    }

    pub(super) fn fits_in_command(&self) -> bool {
        let fits = |bytes: &Bytes| bytes.len() <= SHOWN && core::str::from_utf8(bytes).is_ok();
        fits(self.key()) && self.value().is_none_or(fits)
    }
}

/// Whether a command is an operation of a client.
#[must_use]
pub fn is_operation(name: &str) -> bool {
    let verb = name.strip_prefix("strong_").or_else(|| name.strip_prefix("causal_"));
    matches!(verb.unwrap_or(name), "put" | "get" | "delete") || name == "strong_watch"
}

pub(super) fn operation_of(
    name: &str,
    arguments: &[&str],
    pairs: &Pairs<'_>,
) -> Result<Action, ActionRefused> {
    let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    let (keyspace, name) = match name.split_once('_') {
        Some(("strong", verb)) => (Keyspace::Strong, verb),
        Some(("causal", verb)) => (Keyspace::Causal, verb),
        _ => (Keyspace::Eventual, name),
    };
    let (node, mut operation) = match (name, arguments) {
        ("get", [node, key]) => (node, ClientOperation::get(keyspace, bytes(key))),
        ("delete", [node, key]) => (node, ClientOperation::delete(keyspace, bytes(key))),
        ("watch", [node, key]) => {
            (node, ClientOperation::strong(bytes(key), Verb::Watch(ShardId(0), None)))
        }
        ("put", [node, key, new]) => (node, ClientOperation::put(keyspace, bytes(key), bytes(new))),
        _ => return refuse(format!("the arguments of {name} are wrong")),
    };
    let mut client = None;
    each(pairs, |pair, value| {
        let verb = match (pair, keyspace, operation.verb().clone()) {
            ("as", ..) => return number(value).map(|number| client = Some(number)),
            ("ttl", Keyspace::Strong, Verb::Put(new)) => Verb::PutFor(new, duration(value)?),
            ("ttl", _, Verb::PutIf(new, None)) => Verb::Claim(new, duration(value)?),
            ("if", _, Verb::PutFor(new, ttl)) if value == "absent" => Verb::Claim(new, ttl),
            ("shard", _, Verb::Watch(_, after)) => Verb::Watch(ShardId(number(value)?), after),
            ("after", _, Verb::Watch(shard, _)) => {
                Verb::Watch(shard, Some(Revision(number(value)?)))
            }
            ("if", Keyspace::Strong, Verb::Put(new)) if value == "absent" => Verb::PutIf(new, None),
            ("if", Keyspace::Strong, Verb::Put(new)) => {
                Verb::PutIf(new, Some(Revision(number(value)?)))
            }
            _ => return refuse(format!("the arguments of {name} are wrong")),
        };
        operation = ClientOperation::strong(operation.key().clone(), verb);
        Ok(())
    })?;
    Ok(Action::Client { client, node: node_of(node)?, operation })
}

/// Formats bytes as one argument of a command, in quotes if necessary. Shows at most the first 200 bytes.
#[must_use]
pub fn quoted(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(&bytes[..bytes.len().min(SHOWN)]);
    let plain = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let more = if bytes.len() > SHOWN { "…" } else { "" };
    if text.starts_with(plain) && text.chars().all(|c| plain(c) || "-./@".contains(c)) {
        return format!("{text}{more}");
    }
    let mut quoted = String::from("\"");
    for char in text.chars() {
        match is_printable(char) && !matches!(char, '"' | '\\') {
            true => quoted.push(char),
            false => quoted.extend(char.escape_default()),
        }
    }
    quoted + "\"" + more
}
