//! Why the state machine of a shard has not applied an entry, or has no reply to a request.
//!
//! A *refusal* of a request depends only on the replicated state, so all replicas give the same one. A *fault* concerns
//! only this replica, which cannot read its own copy.

use crate::model::error::{Conflict, ReadFault, RequestError, Unreadable};
use crate::storage::StoreError;

/// Why an entry was not applied. It must be applied again before any later one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NotApplied {
    /// The store refuses writes for now.
    Refused(StoreError),
    /// The entry, or existing data that it depends on, cannot be read.
    Unreadable(ReadFault),
    /// The entry waits for a block from the disk.
    Waiting,
    /// The entry's scan has skipped so many removed keys that other work must run first. The scan continues in the
    /// node's next turn.
    Paused,
}

/// Why a request has no reply.
#[derive(Debug)]
pub(in crate::strong) enum Failure {
    /// Every replica refuses the request.
    Refused(RequestError),
    /// This replica cannot read what it needs.
    Unreadable(ReadFault),
    /// See [`NotApplied::Paused`].
    Paused,
}

impl Failure {
    /// Separates the two kinds of failure of a read. The outer error is a fault of this replica, and the inner one is a
    /// refusal that every replica would give.
    pub(in crate::strong) fn split<T>(
        result: Result<T, Self>,
    ) -> Result<Result<T, RequestError>, ReadFault> {
        match result {
            Ok(value) => Ok(Ok(value)),
            Err(Self::Refused(error)) => Ok(Err(error)),
            Err(Self::Unreadable(fault)) => Err(fault),
            Err(Self::Paused) => unreachable!("only entries pause"),
        }
    }
}

impl From<ReadFault> for NotApplied {
    fn from(fault: ReadFault) -> Self {
        Self::Unreadable(fault)
    }
}

impl From<ReadFault> for Failure {
    fn from(fault: ReadFault) -> Self {
        Self::Unreadable(fault)
    }
}

impl From<Unreadable> for Failure {
    fn from(fault: Unreadable) -> Self {
        Self::Unreadable(fault.into())
    }
}

impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Self {
        Self::Refused(error)
    }
}

impl From<Conflict> for Failure {
    fn from(conflict: Conflict) -> Self {
        Self::Refused(conflict.into())
    }
}
