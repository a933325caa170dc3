//! The records of a Raft group.

use alloc::borrow::Cow;

use serde::{Deserialize, Serialize};

use crate::model::id::{Era, Index, Replica, Term};
use crate::model::message::raft::{EntryId, Membership, Payload};

/// The beginning of a log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Base {
    pub(crate) era: Era,
    /// The last compacted entry.
    pub(crate) entry: EntryId,
    /// The membership at that point, and the index of its entry.
    pub(crate) membership_at: Index,
    pub(crate) membership: Membership,
}

/// The current term of a replica, and its vote in it.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Ballot {
    pub(crate) term: Term,
    pub(crate) vote: Option<Replica>,
}

/// An entry of a log. Its index is in the key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LogEntry<'a> {
    pub(crate) term: Term,
    pub(crate) payload: Cow<'a, Payload>,
}

/// The part of a replica's state that others have relied on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promises {
    pub(crate) era: Era,
    pub(crate) term: Term,
    pub(crate) vote: Option<Replica>,
    pub(crate) last: EntryId,
}
