//! Parses the calls that the JavaScript client makes to a simulated cluster, and turns them into requests of the core.
//!
//! A call such as `7 n1 put strong key=cart value=milk if=absent` has a number, a node, a verb, a keyspace and pairs. A
//! text of another form is an `ActionRefused`. A malformed option is a `Failure` instead, which the application gets as
//! the call's answer, as it would from a real node.
//!
//! The verbs are `get`, `put`, `delete`, `scan`, `watch` and `session`. `health` and `cancel` need no keyspace. The
//! values of all pairs are percent-encoded.
//!
//! | pair | meaning |
//! | --- | --- |
//! | `key`, `value`, `ttl_ms` | the key or the prefix, and what a put stores for how long |
//! | `context` | what the client has seen, in `eventual` and `causal` |
//! | `if` | `absent`, or the revision that the key must have in `strong` |
//! | `session`, `seq` | the session and the number of a write; earlier numbers count as acknowledged |
//! | `after`, `current` | where a scan or a watch continues, or whether a watch begins with the current values |

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::causality::{CausalContext, PARTITIONS};
use kv_core::model::error::Code;
use kv_core::model::id::{Index, Revision, ShardId};
use kv_core::model::request::causal::{Access, CausalRequest, CausalScan, Cursor};
use kv_core::model::request::eventual::{Basis, EventualRequest, QuorumOptions, ScanRequest};
use kv_core::model::request::strong::{
    Action, Condition, Freshness, Session, SessionSeq, StrongRequest, TTL_MAX, WriteOperation,
};
use kv_core::model::request::{Coverage, Request};
use kv_core::model::time::Micros;
use kv_core::model::version::Context;
use kv_sim::ActionRefused;
use kv_sim::action::command::{node_of, number};
use kv_sim::config::refuse;
use percent_encoding::percent_decode_str;

use super::replies::{Failure, causal_context_of};
use crate::words::{first_word, pairs};

/// The most keys of a page.
pub(super) const PAGE_KEYS: u32 = 1_000;
/// The only shard of `strong`. Calls to `strong` are refused in a cluster that has more.
pub(super) const SHARD: ShardId = ShardId(0);

/// What an application asks of a node.
#[derive(Clone)]
pub(crate) struct ApplicationCall {
    /// The application chooses this number. A call ends any open call with the same number.
    pub(super) number: u64,
    pub(super) node: u16,
    pub(super) task: Task,
}

#[derive(Clone)]
pub(super) enum Task {
    Cancel,
    Health,
    Request {
        request: Box<Request>,
        /// The key or the prefix, which the core's reply does not repeat.
        key: Bytes,
    },
    Watch(WatchOptions),
    /// The call has a malformed option. A real node would send this failure without asking its core.
    Refused(Failure),
}

#[derive(Clone)]
pub(super) struct WatchOptions {
    pub(super) keyspace: Keyspace,
    pub(super) prefix: Bytes,
    /// The position of an earlier watch, after which this one continues.
    pub(super) after: Option<String>,
    /// Whether the watch first reports the current values.
    pub(super) wants_current: bool,
}

/// The pairs of a call.
struct Options<'a>(Vec<(&'a str, &'a str)>);

impl ApplicationCall {
    pub(crate) fn parse(words: &str) -> Result<Self, ActionRefused> {
        let (call, rest) = first_word(words);
        let (node, rest) = first_word(rest);
        let (verb, rest) = first_word(rest);

        let task = match verb {
            "cancel" => Task::Cancel,
            "health" => Task::Health,
            _ => parse_task(verb, rest)?,
        };
        Ok(Self { number: number(call)?, node: node_of(node)?, task })
    }
}

/// Parses a call that has a keyspace. `rest` is the text after the verb.
fn parse_task(verb: &str, rest: &str) -> Result<Task, ActionRefused> {
    let (keyspace, rest) = first_word(rest);
    let options = Options(pairs(rest)?);
    // A scan or a watch without a prefix covers all keys, and `session` needs no key.
    let key = options.bytes("key").unwrap_or_default();

    let request = match (keyspace, verb) {
        ("eventual", "watch") => return Ok(options.watch(Keyspace::Eventual, key)),
        ("strong", "watch") => return Ok(options.watch(Keyspace::Strong, key)),
        ("eventual", "get" | "put" | "delete" | "scan") => {
            eventual_request(verb, key.clone(), &options)
        }
        ("causal", "get" | "put" | "delete" | "scan") => {
            causal_request(verb, key.clone(), &options)
        }
        ("strong", "get" | "put" | "delete" | "scan" | "session") => {
            strong_request(verb, key.clone(), &options)
        }
        _ => return refuse(format!("`{verb} {keyspace}` is not a call, unlike `get eventual`")),
    };

    Ok(match request {
        Ok(request) => Task::Request { request: Box::new(request), key },
        Err(failure) => Task::Refused(failure),
    })
}

/// The request for a verb in `eventual`. `parse_task` has checked the verb, so the last arm is `scan`, here and in the
/// other keyspaces.
fn eventual_request(verb: &str, key: Bytes, given: &Options<'_>) -> Result<Request, Failure> {
    let options = QuorumOptions { ttl: given.ttl()?, ..QuorumOptions::default() };
    let basis = match given.text("context") {
        Some(text) => Basis::Context(Context::from_text(&text).ok_or_else(invalid_context)?),
        None => Basis::ReadFirst,
    };

    Ok(match verb {
        "get" => EventualRequest::Get { key, options }.into(),
        "put" => EventualRequest::Put { key, value: given.value(), basis, options }.into(),
        "delete" => EventualRequest::Delete { key, basis, options }.into(),
        _ => eventual_scan(key, given.bytes("after")),
    })
}

pub(super) fn eventual_scan(prefix: Bytes, after: Option<Bytes>) -> Request {
    let scan =
        ScanRequest { prefix, after, limit: PAGE_KEYS, values: true, ..ScanRequest::default() };
    EventualRequest::Scan(scan).into()
}

fn causal_request(verb: &str, key: Bytes, given: &Options<'_>) -> Result<Request, Failure> {
    let context = match given.text("context") {
        Some(text) => causal_context_of(&text).ok_or_else(invalid_context)?,
        None => CausalContext::default(),
    };

    let request = match verb {
        "get" => CausalRequest::Key { key, access: Access::Get, context },
        "put" => CausalRequest::Key { key, access: Access::Put(given.value()), context },
        "delete" => CausalRequest::Key { key, access: Access::Delete, context },
        _ => {
            let scan = CausalScan {
                prefix: key,
                start: given.causal_cursor()?,
                limit: PAGE_KEYS,
                values: true,
                coverage: Coverage::Usual,
            };
            CausalRequest::ScanAfter(scan, context)
        }
    };
    Ok(Request::Causal { request, timeout: None })
}

fn strong_request(verb: &str, key: Bytes, given: &Options<'_>) -> Result<Request, Failure> {
    let freshness = Freshness::Linearizable;
    let request = match verb {
        "get" => StrongRequest::Get { key, freshness },
        "put" => strong_write(key, Action::Put { value: given.value(), ttl: given.ttl()? }, given)?,
        "delete" => strong_write(key, Action::Delete, given)?,
        "session" => StrongRequest::OpenSession { shard: SHARD },
        _ => {
            let after = given.bytes("after");
            StrongRequest::Scan { shard: SHARD, prefix: key, after, limit: PAGE_KEYS, freshness }
        }
    };
    Ok(Request::Strong { request, timeout: None })
}

fn strong_write(key: Bytes, action: Action, given: &Options<'_>) -> Result<StrongRequest, Failure> {
    let condition = if given.text("if").as_deref() == Some("absent") {
        Condition::Absent
    } else {
        let revision = given.number("if")?.map(Revision);
        revision.map_or(Condition::Any, Condition::Revision)
    };

    let mut session = None;
    if let Some(session_id) = given.number("session")? {
        let seq = given.number("seq")?.ok_or_else(|| invalid_option("seq"))?;
        let acknowledged = seq.checked_sub(1).ok_or_else(|| invalid_option("seq"))?;
        // A session has one id for each shard, and there is only one shard.
        session = Some(SessionSeq { session: Session(vec![Index(session_id)]), seq, acknowledged });
    }

    let operations = vec![WriteOperation { key, condition, action }];
    Ok(StrongRequest::Write { operations, session })
}

impl Options<'_> {
    fn bytes(&self, wanted: &str) -> Option<Bytes> {
        let (_, encoded) = self.0.iter().find(|(name, _)| *name == wanted)?;
        Some(percent_decode_str(encoded).collect())
    }

    fn text(&self, name: &str) -> Option<String> {
        Some(String::from_utf8_lossy(&self.bytes(name)?).into_owned())
    }

    fn number(&self, name: &str) -> Result<Option<u64>, Failure> {
        let Some(text) = self.text(name) else { return Ok(None) };
        text.parse().map(Some).map_err(|_| invalid_option(name))
    }

    fn value(&self) -> Bytes {
        self.bytes("value").unwrap_or_default()
    }

    fn ttl(&self) -> Result<Option<Micros>, Failure> {
        let Some(millis) = self.number("ttl_ms")? else { return Ok(None) };
        if millis == 0 || millis > TTL_MAX.as_millis() {
            return Err(invalid_option("ttl_ms"));
        }
        Ok(Some(Micros::from_millis(millis)))
    }

    /// Where a causal scan continues. The option `after` has the partition in two bytes, and then the key.
    fn causal_cursor(&self) -> Result<Cursor, Failure> {
        let Some(after) = self.bytes("after") else { return Ok(Cursor::default()) };
        let partition = after.first_chunk().copied().map(u16::from_be_bytes);

        match partition {
            Some(partition) if partition < PARTITIONS => {
                Ok(Cursor { partition, key: after.slice(size_of::<u16>()..) })
            }
            _ => Err(invalid_option("after")),
        }
    }

    fn watch(&self, keyspace: Keyspace, prefix: Bytes) -> Task {
        let after = self.text("after");
        // A watch that continues an earlier one needs only the changes since then.
        let wants_current = after.is_none() && self.bytes("current").is_some();
        Task::Watch(WatchOptions { keyspace, prefix, after, wants_current })
    }
}

fn invalid_option(name: &str) -> Failure {
    let message = format!("the option {name} is malformed or out of range; nothing was changed");
    Failure::new(Code::InvalidOption, message)
}

fn invalid_context() -> Failure {
    let message =
        "the context is invalid; nothing was changed. Send it exactly as this cluster returned it";
    Failure::new(Code::InvalidContext, message)
}
