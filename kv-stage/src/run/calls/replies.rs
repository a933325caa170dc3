//! Turns the replies and errors of the core into what an application gets from a simulated node.
//!
//! An application calls simulated nodes through the JavaScript client. That client expects the fields of the HTTP API,
//! so keys are percent-encoded, values are in base64, and a failure says whether the request may have taken effect.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use bytes::Bytes;
use kv_core::model::causality::{CausalContext, PARTITIONS};
use kv_core::model::error::{Code, RequestError};
use kv_core::model::id::Revision;
use kv_core::model::request::Reply;
use kv_core::model::request::causal::CausalReply;
use kv_core::model::request::eventual::{self, EventualReply};
use kv_core::model::request::strong::{self, SESSION_TTL, StrongReply};
use kv_core::model::time::Micros;
use kv_core::primitives::codec;
use kv_sim::Outcome;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};

use crate::notice::{CallRecord, CallReply, CallValue, NoticeBody};

/// Why a call has failed.
#[derive(Clone)]
pub(super) struct Failure {
    code: Code,
    message: String,
    may_have_taken_effect: bool,
}

impl Failure {
    /// A failure that has changed nothing.
    pub(super) fn new(code: Code, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), may_have_taken_effect: false }
    }

    pub(super) fn unexpected_reply() -> Self {
        let message = "internal error: unexpected reply; the request may have taken effect";
        Self { may_have_taken_effect: true, ..Self::new(Code::Internal, message) }
    }
}

impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Self {
        let may_have_taken_effect = matches!(error, RequestError::Unknown(_));
        Self { code: error.code(), message: error.to_string(), may_have_taken_effect }
    }
}

impl From<Failure> for NoticeBody {
    fn from(failure: Failure) -> Self {
        let outcome = if failure.may_have_taken_effect { "unknown" } else { "unchanged" };
        Self::Failure { error: failure.message, code: failure.code.to_string(), outcome }
    }
}

/// Converts the outcome of a request. `key` is the key that was asked for, which the core's reply does not repeat.
pub(super) fn convert(key: &Bytes, outcome: Outcome) -> Result<CallReply, Failure> {
    match outcome? {
        Reply::Eventual(reply) => convert_eventual(key, reply),
        Reply::Causal(reply) => convert_causal(key, reply),
        Reply::Strong(reply) => convert_strong(key, reply),
        _ => Err(Failure::unexpected_reply()),
    }
}

fn convert_eventual(key: &Bytes, reply: EventualReply) -> Result<CallReply, Failure> {
    let mut result = CallReply::default();
    match reply {
        EventualReply::Read { values, has_concurrent_delete, context, .. } => {
            let record = eventual::Record { key: key.clone(), values, has_concurrent_delete };
            result.records.push(eventual_record(&record));
            result.context = Some(context.to_text());
        }
        EventualReply::Written { context, .. } => result.context = Some(context.to_text()),
        EventualReply::Page { records, next } => {
            result.records = records.iter().map(eventual_record).collect();
            result.next = next.as_deref().map(percent_encoded);
        }
        EventualReply::Changed(_) => return Err(Failure::unexpected_reply()),
    }
    Ok(result)
}

fn convert_causal(key: &Bytes, reply: CausalReply) -> Result<CallReply, Failure> {
    let mut result = CallReply::default();
    match reply {
        CausalReply::Key(reply) => {
            result.records.push(causal_record(key, reply.value()));
            result.context = Some(causal_context_text(&reply.context));
            result.copies = Some(reply.copies());
        }
        CausalReply::PageAfter(page, context) => {
            for (key, value) in &page.records {
                result.records.push(causal_record(key, Some(value)));
            }
            result.context = Some(causal_context_text(&context));

            // A finished scan points beyond the last partition. Otherwise, the cursor is the partition and then the
            // key.
            if page.next.partition < PARTITIONS {
                let partition = page.next.partition.to_be_bytes();
                result.next = Some(percent_encoded(&partition) + &percent_encoded(&page.next.key));
            }
        }
        _ => return Err(Failure::unexpected_reply()),
    }
    Ok(result)
}

fn convert_strong(key: &Bytes, reply: StrongReply) -> Result<CallReply, Failure> {
    let mut result = CallReply::default();
    match reply {
        StrongReply::Value { record, .. } => {
            result.records.push(strong_record(key, record.as_ref()));
        }
        StrongReply::Written { revision, .. } => result.revision = Some(revision.0),
        StrongReply::Unmet { found, .. } => return Err(unmet_condition(found)),
        StrongReply::Page { records, next, .. } => {
            for (key, record) in &records {
                result.records.push(strong_record(key, Some(record)));
            }
            result.next = next.as_deref().map(percent_encoded);
        }
        StrongReply::Session(name) => {
            result.session = Some(name.0.to_string());
            result.idle_ms = Some(SESSION_TTL.as_millis());
        }
        _ => return Err(Failure::unexpected_reply()),
    }
    Ok(result)
}

fn unmet_condition(found: Option<Revision>) -> Failure {
    let state = match found {
        Some(Revision(revision)) => format!("has revision {revision}"),
        None => "does not exist".into(),
    };
    let message = format!("the condition is not met: the key {state}; nothing was changed");
    Failure::new(Code::ConditionFailed, message)
}

pub(super) fn eventual_record(record: &eventual::Record) -> CallRecord {
    let siblings = record.values.iter().map(|sibling| value(&sibling.value, sibling.ttl));
    CallRecord {
        key: percent_encoded(&record.key),
        siblings: siblings.collect(),
        concurrent_delete: record.has_concurrent_delete,
        ..CallRecord::default()
    }
}

/// The client gets the same kind of record from all keyspaces. So a single value is a list of one sibling.
fn causal_record(key: &[u8], found: Option<&Bytes>) -> CallRecord {
    let no_ttl = None;
    let siblings = Vec::from_iter(found.map(|bytes| value(bytes, no_ttl)));
    CallRecord { key: percent_encoded(key), siblings, ..CallRecord::default() }
}

pub(super) fn strong_record(key: &[u8], found: Option<&strong::Record>) -> CallRecord {
    let mut record = CallRecord { key: percent_encoded(key), ..CallRecord::default() };
    if let Some(found) = found {
        record.siblings.push(value(&found.value, found.ttl));
        record.revision = Some(found.revision.0);
        record.created = Some(found.created.0);
        record.version = Some(found.version);
    }
    record
}

fn value(bytes: &[u8], ttl: Option<Micros>) -> CallValue {
    CallValue { value_base64: STANDARD.encode(bytes), ttl_ms: ttl.map(Micros::as_millis) }
}

fn percent_encoded(bytes: &[u8]) -> String {
    percent_encode(bytes, NON_ALPHANUMERIC).to_string()
}

/// A causal context as text for the application. Unlike a real node, this adds no signature: in a simulation, an
/// application that forges a context cheats only itself.
fn causal_context_text(context: &CausalContext) -> String {
    URL_SAFE_NO_PAD.encode(codec::encode(context))
}

/// Decodes a text that `causal_context_text` has made.
pub(super) fn causal_context_of(text: &str) -> Option<CausalContext> {
    let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
    codec::decode(&bytes).ok()
}
