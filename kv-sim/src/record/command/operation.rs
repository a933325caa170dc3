//! Converts the operations of clients to and from commands, such as `strong_put n1 lock mine if=absent as=2`.

use alloc::format;
use alloc::string::{String, ToString};
use core::fmt;

use bytes::Bytes;
use kv_core::model::id::Revision;
use kv_core::text::is_printable;

use super::{Pairs, duration, each, node_of, number};
use crate::testbed::action::{Action, CausalOperation, ClientOperation, StrongOperation};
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
        match self {
            Self::Get { .. } => "get",
            Self::Put { .. } => "put",
            Self::Delete { .. } => "delete",
            Self::Strong(StrongOperation::Get { .. }) => "strong_get",
            Self::Strong(StrongOperation::Delete { .. }) => "strong_delete",
            Self::Strong(_) => "strong_put",
            Self::Causal(CausalOperation::Get { .. }) => "causal_get",
            Self::Causal(CausalOperation::Put { .. }) => "causal_put",
            Self::Causal(CausalOperation::Delete { .. }) => "causal_delete",
        }
    }

    /// The key, the value and the options.
    pub(super) fn arguments(&self) -> String {
        let key = quoted(self.key());
        match (self.value(), self) {
            (Some(value), Self::Strong(StrongOperation::PutFor { ttl, .. })) => {
                format!("{key} {} ttl={ttl}", quoted(value))
            }
            (Some(value), Self::Strong(StrongOperation::PutIf { revision, .. })) => {
                let condition =
                    revision.map_or_else(|| "absent".into(), |Revision(at)| at.to_string());
                format!("{key} {} if={condition}", quoted(value))
            }
            (Some(value), _) => format!("{key} {}", quoted(value)),
            (None, _) => key,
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
    matches!(verb.unwrap_or(name), "put" | "get" | "delete")
}

pub(super) fn operation_of(
    name: &str,
    arguments: &[&str],
    pairs: &Pairs<'_>,
) -> Result<Action, ActionRefused> {
    let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    let (keyspace, name) = name.split_once('_').unwrap_or(("", name));
    let (node, operation) = match (name, arguments) {
        ("get", [node, key]) => (node, ClientOperation::Get { key: bytes(key) }),
        ("delete", [node, key]) => (node, ClientOperation::Delete { key: bytes(key) }),
        ("put", [node, key, value]) => {
            (node, ClientOperation::Put { key: bytes(key), value: bytes(value) })
        }
        _ => return refuse(format!("the arguments of {name} are wrong")),
    };
    let mut operation = match keyspace {
        "strong" => operation.in_strong(),
        "causal" => operation.in_causal(),
        _ => operation,
    };
    let mut client = None;
    each(pairs, |pair, value| {
        operation = match (pair, operation.clone()) {
            ("as", operation) => {
                client = Some(number(value)?);
                operation
            }
            ("ttl", ClientOperation::Strong(StrongOperation::Put { key, value: new })) => {
                let ttl = duration(value)?;
                ClientOperation::Strong(StrongOperation::PutFor { key, value: new, ttl })
            }
            ("if", ClientOperation::Strong(StrongOperation::Put { key, value: new })) => {
                let revision =
                    if value == "absent" { None } else { Some(Revision(number(value)?)) };
                ClientOperation::Strong(StrongOperation::PutIf { key, value: new, revision })
            }
            _ => return refuse(format!("the arguments of {name} are wrong")),
        };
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
