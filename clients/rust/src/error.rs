//! Why a call has failed, and whether it may have changed something.
//!
//! A node reports a failure as JSON with a message, a *code* such as `no_quorum`, and an *outcome*, which says whether
//! the data is certainly unchanged. This file sorts the many codes into a few [`ErrorKind`]s. Every kind promises that
//! nothing has changed, except [`ErrorKind::Unknown`]. [`repeat_if_unknown`] helps applications with that one.

use std::fmt;

use serde::Deserialize;
use serde_json::{Map, Value};

use crate::http::Response;

/// How often [`repeat_if_unknown`] makes a call.
const ATTEMPTS: u32 = 5;

/// The result of any call.
pub type Result<T> = std::result::Result<T, Error>;

/// A failed call. Its text says what happened, and what to do.
#[derive(Clone, Debug)]
pub struct Error {
    kind: ErrorKind,
    message: String,
    fields: Map<String, Value>,
    response: Option<Box<Response>>,
}

/// The failures that a program may want to tell apart. [`Error::code`] has the exact cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The request is invalid or too large.
    Invalid,
    /// A lease, or a key that must exist, does not.
    NotFound,
    /// A condition is not met, or the current state does not allow the change.
    Conflict,
    /// A token, a permission or a trusted certificate is missing.
    Denied,
    /// No node could serve the request in time.
    Unavailable,
    /// A write may have taken effect, or may still do so. Repeat it only if it does no harm twice.
    Unknown,
    /// A watch would miss changes, or a revision is no longer stored.
    Compacted,
    /// The disk of a node is full.
    DiskFull,
    /// Anything else, such as a response that cannot be read.
    Other,
}

/// Makes a call up to five times, while its outcome is unknown. Use it only for a write that does no harm twice, such
/// as adding an item to a set.
pub fn repeat_if_unknown<T>(mut call: impl FnMut() -> Result<T>) -> Result<T> {
    let mut earlier_unknown: Option<Error> = None;
    // The loop makes all attempts but the last.
    for _ in 1..ATTEMPTS {
        match call() {
            Err(error) if error.kind == ErrorKind::Unknown => earlier_unknown = Some(error),
            result => return result.map_err(|error| error.after(earlier_unknown)),
        }
    }
    call().map_err(|error| error.after(earlier_unknown))
}

impl Error {
    /// A failure that no node has reported.
    pub fn new(kind: ErrorKind, code: &str, message: impl Into<String>) -> Self {
        Self {
            kind,
            message: message.into(),
            fields: Map::from_iter([("code".into(), code.into())]),
            response: None,
        }
    }

    /// Reads the JSON with which a node reports a failure, such as that of one write in a batch. `None` if the JSON is
    /// something else.
    ///
    /// Unless the node says that nothing has changed, a write fails with [`ErrorKind::Unknown`]. A read changes nothing
    /// in any case, so it fails with [`ErrorKind::Unavailable`] instead.
    #[must_use]
    pub fn reported(body: &Value, is_write: bool) -> Option<Self> {
        #[derive(Deserialize)]
        struct Body {
            error: String,
            code: String,
            outcome: String,
        }

        let Body { error, code, outcome } = Body::deserialize(body).ok()?;
        let kind = match outcome.as_str() {
            "unchanged" => kind_of(&code),
            _ if is_write => ErrorKind::Unknown,
            _ => ErrorKind::Unavailable,
        };
        Some(Self { kind, message: error, fields: body.as_object()?.clone(), response: None })
    }

    /// What a program can do about it.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// The stable name of the cause, such as `no_quorum`. Without an answer, it is `no_connection` or `no_response`.
    #[must_use]
    pub fn code(&self) -> &str {
        self.fields.get("code").and_then(Value::as_str).unwrap_or_default()
    }

    /// All fields that the node has reported, such as `found` or `limit`.
    #[must_use]
    pub fn fields(&self) -> &Map<String, Value> {
        &self.fields
    }

    /// The response with which a node has refused a [`call`](crate::Client::call). Its headers may matter: even a read
    /// of an absent key has a context. `None` for the kinds [`ErrorKind::Unavailable`] and [`ErrorKind::Unknown`].
    #[must_use]
    pub fn response(&self) -> Option<&Response> {
        self.response.as_deref()
    }

    pub(crate) fn with_response(self, response: Response) -> Self {
        Self { response: Some(Box::new(response)), ..self }
    }

    pub(crate) fn unreadable(reason: impl fmt::Display) -> Self {
        let message = format!(
            "the node's response cannot be read: {reason}; use the same version of kv as the node"
        );
        Self::new(ErrorKind::Other, "failed", message)
    }

    /// The error to report for a repeated write whose last attempt failed with `self`.
    ///
    /// If an earlier attempt had an unknown outcome, it may still take effect. The result is then the earlier error,
    /// with the message of `self` added.
    pub(crate) fn after(self, earlier_unknown: Option<Self>) -> Self {
        match earlier_unknown {
            Some(unknown) => unknown.also(&self.message),
            None => self,
        }
    }

    /// The same failure in other words.
    pub(crate) fn with_message(self, message: String) -> Self {
        Self { message, ..self }
    }

    /// Adds to the message, unless it says that already.
    pub(crate) fn also(self, message: &str) -> Self {
        if self.message.contains(message) {
            return self;
        }
        Self { message: format!("{}; {message}", self.message), ..self }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

/// The kind of an error that has changed nothing. The HTTP status is not used, because an error that ends a watch
/// arrives as an event, without a status.
fn kind_of(code: &str) -> ErrorKind {
    match code {
        "session_window"
        | "too_few_nodes"
        | "value_too_large"
        | "body_too_large"
        | "unsupported_encoding" => ErrorKind::Invalid,
        _ if code.starts_with("invalid_") => ErrorKind::Invalid,
        _ if code.ends_with("_not_found") => ErrorKind::NotFound,
        "unauthenticated"
        | "token_ended"
        | "permission_denied"
        | "insecure_connection"
        | "foreign_origin"
        | "unknown_host"
        | "too_many_logins" => ErrorKind::Denied,
        "condition_failed"
        | "too_many_siblings"
        | "context_ahead"
        | "session_expired"
        | "already_acknowledged"
        | "already_member"
        | "join_refused"
        | "removal_refused"
        | "sharding_refused"
        | "upgrade_incomplete"
        | "auth_conflict"
        | "future_revision"
        | "lease_exists"
        | "too_much_data" => ErrorKind::Conflict,
        "no_quorum"
        | "no_leader"
        | "dependencies_missing"
        | "moving"
        | "not_member"
        | "other_cluster"
        | "catching_up"
        | "node_stopped"
        | "node_unreachable"
        | "data_unreadable"
        | "busy"
        | "too_many_watches"
        | "bad_peer"
        | "body_timeout"
        | "timeout"
        | "interrupted" => ErrorKind::Unavailable,
        "compacted" => ErrorKind::Compacted,
        "disk_full" => ErrorKind::DiskFull,
        _ => ErrorKind::Other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_write_stays_unknown_unless_it_succeeds() {
        let repeat = |kinds: &[ErrorKind]| {
            let mut kinds = kinds.iter();
            let call = || kinds.next().map_or(Ok(()), |kind| Err(Error::new(*kind, "", "")));
            repeat_if_unknown(call).map_err(|error| error.kind())
        };
        assert_eq!(repeat(&[ErrorKind::Unknown; 4]), Ok(()));
        assert_eq!(repeat(&[ErrorKind::Unknown; 5]), Err(ErrorKind::Unknown));
        assert_eq!(repeat(&[ErrorKind::Denied]), Err(ErrorKind::Denied));
        assert_eq!(repeat(&[ErrorKind::Unknown, ErrorKind::Denied]), Err(ErrorKind::Unknown));
    }
}
