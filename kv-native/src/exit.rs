//! How a command ends if it does not succeed: its exit code, its message, and whether anything was changed.
//!
//! Every command returns `Result<(), Exit>`. On its way up, an `Exit` collects context: `during` says what was being
//! done, `also` adds a fact, `advise` adds what to do, and `with` adds a field for `--json`.
//!
//! Two failures have different exit codes if a script would handle them differently. `docs/cli.md` says how.

use std::io;
use std::process::ExitCode;

use kv_client::ErrorKind;
use serde::Serialize;
use serde_json::{Map, Value, json};

/// Why a command did not succeed.
#[derive(Debug)]
pub(crate) struct Exit {
    kind: Kind,
    /// The exit code. It is the number of the kind, except after a signal or [`Self::with_exit_code_1`].
    status: u8,
    message: String,
    /// More fields for `--json`. A `code` here replaces the name of the kind.
    details: Map<String, Value>,
}

/// The kinds of failure, with their exit codes. [`KINDS`] describes them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    Failed = 1,
    Usage = 2,
    Undecided = 3,
    NotFound = 4,
    Conflict = 5,
    Siblings = 6,
    Denied = 7,
    Unavailable = 8,
    Unknown = 9,
    Partial = 10,
    Violation = 11,
    Missed = 12,
    Full = 13,
    /// The number of the signal is added to this.
    Interrupted = 128,
}

/// The meaning of each kind of failure, for `--help` and the manual.
pub(crate) const KINDS: [(Kind, &str); 13] = [
    (Kind::Failed, "any other failure"),
    (Kind::Usage, "bad usage: an invalid argument, or a file that cannot be used"),
    (Kind::Undecided, "a check is undecided"),
    (Kind::NotFound, "no such key, lease, member, user or role"),
    (Kind::Conflict, "a condition is not met, or the current state does not allow the change"),
    (Kind::Siblings, "the key has several values; all were printed"),
    (Kind::Denied, "denied: a token, a permission or a trusted certificate is missing"),
    (Kind::Unavailable, "unavailable; nothing was changed"),
    (Kind::Unknown, "unknown outcome: the write may or may not have happened"),
    (Kind::Partial, "partly done: something was changed, then the command failed"),
    (Kind::Violation, "a check found a violation, a different hash or damaged data"),
    (Kind::Missed, "a watch would miss changes, or a revision has been compacted"),
    (Kind::Full, "the disk of a node is full; nothing was changed"),
];

/// The signal for writing to a pipe that nobody reads.
const SIGPIPE: i32 = 13;

/// The list of exit codes for `--help`.
pub(crate) fn help() -> String {
    let rows = KINDS.map(|(kind, meaning)| format!("  {:<6} {meaning}\n", kind as u8)).concat();
    format!(
        "Exit codes:\n  0      done\n{rows}  128+N  ended by signal N: 130 for Ctrl-C, 141 if the output pipe was closed"
    )
}

impl Exit {
    /// A failure of this kind. The message says what happened, whether anything changed, and what to do.
    pub(crate) fn new(kind: Kind, message: impl Into<String>) -> Self {
        Self { kind, status: kind as u8, message: message.into(), details: Map::new() }
    }

    /// A failure that has no exit code of its own.
    pub(crate) fn failed(message: impl Into<String>) -> Self {
        Self::new(Kind::Failed, message)
    }

    /// The request is invalid, or a file cannot be read or written.
    pub(crate) fn misuse(message: impl Into<String>) -> Self {
        Self::new(Kind::Usage, message)
    }

    /// A check found something wrong.
    pub(crate) fn violation(message: impl Into<String>) -> Self {
        Self::new(Kind::Violation, message)
    }

    /// A check could not be decided.
    pub(crate) fn undecided(message: impl Into<String>) -> Self {
        Self::new(Kind::Undecided, message)
    }

    /// A signal ended the command.
    pub(crate) fn interrupted(signal: i32, message: String) -> Self {
        let status = u8::try_from(Kind::Interrupted as i32 + signal).unwrap_or(u8::MAX);
        Self { status, ..Self::new(Kind::Interrupted, message) }
    }

    /// The failure to write the result. It has no message if the reader has closed the pipe.
    pub(crate) fn output_failed(error: &io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Self::interrupted(SIGPIPE, String::new()),
            _ => Self::misuse(format!("the result cannot be written: {error}")),
        }
    }

    pub(crate) fn kind(&self) -> Kind {
        self.kind
    }

    /// The exit code.
    pub(crate) fn status(&self) -> u8 {
        self.status
    }

    pub(crate) fn message(&self) -> &str {
        &self.message
    }

    /// Whether no node has answered.
    pub(crate) fn is_unanswered(&self) -> bool {
        self.has_code("no_connection") || self.has_code("no_response")
    }

    /// Whether a node or the client has given this code as the cause.
    pub(crate) fn has_code(&self, code: &str) -> bool {
        self.details.get("code").is_some_and(|found| found == code)
    }

    /// Changes the kind, unless a signal ended the command.
    pub(crate) fn into_kind(self, kind: Kind) -> Self {
        match self.kind {
            Kind::Interrupted => self,
            _ => Self { kind, status: kind as u8, ..self },
        }
    }

    /// Changes the exit code to 1, unless a signal ended the command. `--json` still shows the kind.
    pub(crate) fn with_exit_code_1(self) -> Self {
        // `into_kind` sets both the kind and the exit code. The original kind is then put back.
        Self { kind: self.kind, ..self.into_kind(Kind::Failed) }
    }

    /// Adds a field to the output of `--json`, unless it is null.
    pub(crate) fn with(self, name: &str, value: impl Serialize) -> Self {
        self.with_all(&json!({ name: value }))
    }

    /// Like [`Self::with`], for all fields of a struct.
    pub(crate) fn with_all(mut self, fields: &impl Serialize) -> Self {
        if let Value::Object(fields) = json!(fields) {
            self.details.extend(fields.into_iter().filter(|(_, value)| !value.is_null()));
        }
        self
    }

    /// Adds the message of another failure, if there was one.
    pub(crate) fn and(self, other: Option<&Self>) -> Self {
        match other {
            Some(other) => self.also(&format!("and {}", other.message)),
            None => self,
        }
    }

    /// Adds a clause to the message. A failure without a message, as for a closed pipe, stays silent.
    pub(crate) fn also(self, message: &str) -> Self {
        if self.message.is_empty() {
            return self;
        }
        Self { message: format!("{}; {message}", self.message), ..self }
    }

    /// Adds a sentence that says what to do.
    pub(crate) fn advise(self, sentence: &str) -> Self {
        Self { message: format!("{}. {sentence}", self.message), ..self }
    }

    /// Begins the message with what was being done.
    pub(crate) fn during(self, what: &str) -> Self {
        Self { message: format!("while {what}: {}", self.message), ..self }
    }

    /// The exit code, and the failure as `--json` prints it.
    pub(crate) fn into_parts(self) -> (ExitCode, Value) {
        let outcome = match self.kind {
            Kind::Unknown => "unknown",
            Kind::Partial => "partial",
            _ => "unchanged",
        };
        let status = self.status;
        let message = self.message.clone();

        let mut exit =
            self.with("error", &message).with("outcome", outcome).with("exit_code", status);
        // A `code` from the node's answer stays. Without one, the name of the kind is the code.
        exit.details.entry("code").or_insert_with(|| json!(exit.kind));
        (ExitCode::from(status), exit.details.into())
    }
}

impl From<kv_client::Error> for Exit {
    fn from(error: kv_client::Error) -> Self {
        let kind = match error.kind() {
            ErrorKind::Invalid => Kind::Usage,
            ErrorKind::NotFound => Kind::NotFound,
            ErrorKind::Conflict => Kind::Conflict,
            ErrorKind::Denied => Kind::Denied,
            ErrorKind::Unavailable => Kind::Unavailable,
            ErrorKind::Unknown => Kind::Unknown,
            ErrorKind::Compacted => Kind::Missed,
            ErrorKind::DiskFull => Kind::Full,
            ErrorKind::Other => Kind::Failed,
        };
        Self::new(kind, error.to_string()).with_all(error.fields())
    }
}

#[cfg(test)]
mod tests {
    use kv_core::model::error::Code;

    use super::*;
    use crate::api::http::error::status_of;

    /// The client library has its own list of error codes, because it does not use the core. The two must agree.
    #[test]
    fn the_exit_code_of_every_error_follows_its_status() {
        for &(code, ..) in Code::ALL {
            let expected = match (code, status_of(code).as_u16()) {
                (Code::UnknownPath | Code::MethodNotAllowed | Code::Internal, _) => Kind::Failed,
                (Code::Compacted, _) => Kind::Missed,
                (Code::DiskFull, _) => Kind::Full,
                (Code::BodyTimeout | Code::OtherCluster, _) | (_, 500..) => Kind::Unavailable,
                (Code::TooManyLogins, _) | (_, 401 | 403) => Kind::Denied,
                (_, 404) => Kind::NotFound,
                (_, 409 | 412) => Kind::Conflict,
                _ => Kind::Usage,
            };
            let body = json!({ "error": "", "code": code, "outcome": "unchanged" });
            let exit = Exit::from(kv_client::Error::reported(&body, true).unwrap());
            assert_eq!(exit.kind(), expected, "{code:?}");
        }
    }
}
