//! The request headers of the `strong` keyspace.

use super::bad_request;
use crate::api::http::{Call, Failure};

/// The context of the `eventual` keyspace, which is not supported here.
const CONTEXT: &str = "kv-context";
/// The entity tag that the value must have.
pub(super) const IF_MATCH: &str = "if-match";
/// The entity tag that the value must not have.
pub(super) const IF_NONE_MATCH: &str = "if-none-match";
/// The token of the client's session.
pub(super) const SESSION: &str = "kv-session";
/// The number of a write in its session.
pub(super) const SEQ: &str = "kv-seq";
/// The number up to which the client has received all answers.
pub(super) const ACK: &str = "kv-ack";

/// Refuses headers of this API that the operation does not list. Every read understands conditions, which
/// [`crate::api::http::headers`] handles.
pub(super) fn check(call: &Call) -> Result<(), Failure> {
    let all = [CONTEXT, IF_MATCH, IF_NONE_MATCH, SESSION, SEQ, ACK];
    let is_known = |name: &&str| {
        call.method.is_safe() && [IF_MATCH, IF_NONE_MATCH].contains(name)
            || call.handler.parameters.headers.iter().any(|listed| listed == name)
    };
    let Some(name) = all.iter().find(|it| call.headers.contains_key(**it) && !is_known(it)) else {
        return Ok(());
    };
    let known: Vec<&str> = all.into_iter().filter(is_known).collect();
    let advice = match (*name, known.is_empty()) {
        (CONTEXT, _) => "The strong keyspace has no contexts; use If-Match".to_owned(),
        (_, true) => "Send the request without it".to_owned(),
        (_, false) => format!("Supported headers: {}", known.join(", ")),
    };
    Err(bad_request(format!(
        "the header {name} is not supported by this request; nothing was changed. {advice}"
    )))
}
