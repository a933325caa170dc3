//! The request headers of the `strong` keyspace.

use super::invalid_header;
use crate::api::http::{Failure, HttpCall};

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

/// Refuses a write with conditions that its operation does not list. Every read may have conditions, because
/// [`crate::api::http::headers`] applies them.
pub(crate) fn refuse_conditions(call: &HttpCall) -> Result<(), Failure> {
    if call.method.is_safe() {
        return Ok(());
    }

    let listed = &call.handler.parameters;
    let is_unsupported = |name: &&str| call.headers.contains_key(*name) && !listed.has_header(name);
    match [IF_MATCH, IF_NONE_MATCH].into_iter().find(is_unsupported) {
        Some(name) => Err(invalid_header(format!(
            "the header {name} is not supported by this request; nothing was changed. Send the request without it"
        ))),
        None => Ok(()),
    }
}
