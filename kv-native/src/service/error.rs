//! Why a call failed. Each API that a node offers maps these causes to its own errors, in one place.

use std::fmt;

use kv_core::model::error::{Code, RequestError, Unavailable};
use kv_core::model::id::Revision;
use kv_core::shell::watch::End;

use super::causal::InvalidContext;
use crate::server::limits::Shortage;
use crate::server::transport::DialError;

/// The cause of a failure. Nothing was changed, unless the cause says otherwise.
#[derive(Debug)]
pub(crate) enum Error {
    /// The node refused the request, or does not know its outcome.
    Request(RequestError),
    /// The node's reply does not fit the request, which is a bug. The outcome is unknown.
    UnexpectedReply,
    /// The operating system failed to provide random bytes or a thread, for this reason.
    System(String),

    /// The values of a write have more than `limit` bytes together.
    ValueTooLarge { limit: u64 },
    /// The request needs more memory than the node gives to one.
    OverBudget,
    /// The condition of an operation, counted from 0, does not hold. Its key has the revision `found`, or is absent.
    ConditionNotMet { operation: u32, found: Option<Revision> },
    /// A session token is malformed, or was issued to another user.
    InvalidSession,
    /// A causal context is not one that this cluster has returned.
    InvalidContext(InvalidContext),

    /// A watch was to continue after a text that is not a position in this cluster.
    InvalidPosition,
    /// The node has no room for another watch.
    TooManyWatches,
    /// A watch has ended, because the node has been too busy to read its next change for too long.
    WatchBusy,
    /// The position of a watch is from another cluster, or no owner of some `eventual` keys knows the changes after it.
    ChangesMissed,
    /// A watch has ended for this cause, but can continue on another node.
    WatchInterrupted(RequestError),

    /// The node to add is this one.
    OwnAddress,
    /// The node to add is in the cluster already.
    AlreadyMember { address: String },
    /// No link to the node to add could be opened.
    Dial(DialError),
    /// No member has this name.
    UnknownMember { name: String },

    /// The user is unknown or the password is wrong. A client must not learn which.
    LoginFailed,
    /// The password was not checked, because too many logins of this client have failed lately.
    TooManyLogins,
    /// No user has the given name.
    UnknownUser { name: String },
    /// A password was to be reset for a user who is none of these `administrators`.
    NotAdministrator { administrators: Vec<String> },
    /// No role has the given name.
    UnknownRole { name: String },
    /// Tokens cannot be required, because the node has no cluster secret.
    NoSecret,
}

impl Error {
    /// The stable name of the cause.
    pub(crate) fn code(&self) -> Code {
        match self {
            Self::Request(error) => error.code(),
            Self::UnexpectedReply | Self::System(_) => Code::Internal,
            Self::ValueTooLarge { .. } => Code::ValueTooLarge,
            Self::OverBudget => Code::BodyTooLarge,
            Self::ConditionNotMet { .. } => Code::ConditionFailed,
            Self::InvalidSession => Code::InvalidHeader,
            Self::InvalidContext(_) => Code::InvalidContext,
            Self::InvalidPosition => Code::InvalidOption,
            Self::TooManyWatches => Code::TooManyWatches,
            Self::WatchBusy => Code::Busy,
            Self::ChangesMissed => Code::Compacted,
            Self::WatchInterrupted(cause) => cause.code(),
            Self::OwnAddress => Code::InvalidRequest,
            Self::AlreadyMember { .. } => Code::AlreadyMember,
            Self::Dial(_) => Code::BadPeer,
            Self::UnknownMember { .. } => Code::MemberNotFound,
            Self::LoginFailed => Code::Unauthenticated,
            Self::TooManyLogins => Code::TooManyLogins,
            Self::UnknownUser { .. } | Self::NotAdministrator { .. } => Code::UserNotFound,
            Self::UnknownRole { .. } => Code::RoleNotFound,
            Self::NoSecret => Code::AuthConflict,
        }
    }

    /// Logs a reply that does not fit its request, and returns the error for it.
    pub(super) fn unexpected(reply: &dyn fmt::Debug) -> Self {
        tracing::error!(?reply, "the core's reply does not match the request");
        Self::UnexpectedReply
    }

    /// Turns the error of a running watch into [`Self::WatchInterrupted`], if the watch might work on another node.
    /// Other errors stay as they are.
    pub(super) fn into_watch_interruption(self) -> Self {
        match self {
            Self::Request(cause)
                if cause.is_retryable() || matches!(cause, RequestError::Unknown(_)) =>
            {
                Self::WatchInterrupted(cause)
            }
            other => other,
        }
    }
}

impl From<RequestError> for Error {
    fn from(error: RequestError) -> Self {
        Self::Request(error)
    }
}

impl From<End> for Error {
    fn from(end: End) -> Self {
        match end {
            End::Failed(error) => Self::Request(error),
            End::Missed => Self::ChangesMissed,
            End::InvalidPosition => Self::InvalidPosition,
            End::Busy => Self::WatchBusy,
            End::TooMany => Self::TooManyWatches,
            End::UnexpectedReply => Self::unexpected(&end),
        }
    }
}

impl From<Shortage> for Error {
    fn from(shortage: Shortage) -> Self {
        match shortage {
            Shortage::Busy => Self::Request(RequestError::Busy),
            Shortage::TooLarge => Self::OverBudget,
        }
    }
}

impl From<Unavailable> for Error {
    fn from(cause: Unavailable) -> Self {
        Self::Request(cause.into())
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const ELSEWHERE: &str = "continue after the last id on another node";
        f.write_str(match self {
            Self::Request(error)  => return error.fmt(f),
            Self::UnexpectedReply => "internal error: unexpected reply; the request may have taken effect, so retry only if repeating it is harmless",
            Self::System(reason) => reason,
            Self::ValueTooLarge { limit } => return write!(f, "the value is larger than value_bytes_max ({limit} bytes); nothing was changed. Store it in parts or raise the setting"),
            Self::OverBudget => Shortage::TooLarge.message(),
            Self::ConditionNotMet { found: None, .. } => "the condition is not met: the key does not exist; nothing was changed",
            Self::ConditionNotMet { found: Some(Revision(found)), .. } => return write!(f, "the condition is not met: the key has revision {found}; nothing was changed"),
            Self::InvalidSession => "the KV-Session is invalid; nothing was changed. Send it exactly as POST /v1/strong/sessions returned it to this user, or open a new session if the password has changed",
            Self::InvalidContext(problem) => return problem.fmt(f),
            Self::InvalidPosition => "this is not the id of an event from this keyspace of this cluster. Send an id exactly as it was received, or none to get only new changes",
            Self::TooManyWatches => "this node has reached its maximum number of watches, each of which counts once per shard; nothing was changed. Close some watches, use another node, or raise --memory",
            Self::WatchBusy => "the watch has ended, because this node is too busy to read the next change (--memory); no change was lost. Continue after the last id shortly, or on another node",
            Self::ChangesMissed => "changes may have been missed, because too many members have restarted, left or discarded those changes, or the id is from another cluster or from before a restore. Start a watch without an id, then read the keys",
            // The full message of an `Unknown` error warns that the request may have taken effect. A watch changes
            // nothing, so only the inner cause is printed.
            Self::WatchInterrupted(RequestError::Unknown(cause)) => return write!(f, "{cause}; {ELSEWHERE}"),
            Self::WatchInterrupted(cause) => return write!(f, "{cause}; {ELSEWHERE}"),
            Self::OwnAddress => "this is the address of the node that was asked; nothing was changed. Specify the node to add",
            Self::AlreadyMember { address } => return write!(f, "the node at {address} is already a member; nothing was changed"),
            Self::Dial(error) => return write!(f, "{error}; nothing was recorded. Start a node there and try again"),
            Self::UnknownMember { name } => return write!(f, "there is no member {name:?}; kv members lists all members"),
            Self::LoginFailed => "unknown user or wrong password; try again, or ask an administrator for a new password",
            Self::TooManyLogins => "too many logins from this address have failed, so the password was not checked. Wait a few seconds, then try again",
            Self::UnknownUser { name } => return write!(f, "there is no user {name:?}; kv auth lists all users and roles"),
            Self::NotAdministrator { administrators } if administrators.is_empty() => "the cluster has no administrator, and needs no token; nothing was changed. Create one with kv auth user",
            Self::NotAdministrator { administrators } => return write!(f, "no administrator has this name; nothing was changed. The administrators are {}", administrators.join(", ")),
            Self::UnknownRole { name } => return write!(f, "there is no role {name:?}; kv auth lists all users and roles"),
            Self::NoSecret => "without a cluster secret, any program can connect as a node and bypass the tokens; nothing was changed. Start all nodes with --secret-file first",
        })
    }
}

impl fmt::Display for InvalidContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let problem = match self {
            Self::TooLarge => "is too large",
            Self::OtherCluster => "is from another cluster, or is invalid",
            Self::Unsigned => "is invalid",
        };
        write!(
            f,
            "the causal context {problem}; nothing was changed. Send it exactly as this cluster returned it, or start over without one"
        )
    }
}
