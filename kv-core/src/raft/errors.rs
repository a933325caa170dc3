//! Why a replica of a Raft group refuses a proposal, a read, a change of the members or a transfer of the leadership.

use crate::model::id::Replica;

/// Why a proposal was rejected. Nothing changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposeError {
    /// This replica is not the leader. Contains the leader, if it is known.
    NotLeader(Option<Replica>),
    /// The command exceeds [`super::Limits::command_bytes_max`].
    TooLarge,
    /// Too many bytes wait to be committed, or a leadership transfer is in progress. Retry shortly.
    Busy,
    /// The disk refused an earlier write, which must succeed first.
    Stuck,
}

/// Why a read failed. Retry it, perhaps on another replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadError {
    /// No leader is known, or the leader that was asked stepped down.
    NoLeader,
    /// The leader did not answer in time.
    Unanswered,
    /// This replica did not apply enough entries in time.
    Lagging,
    /// Too many reads are waiting.
    Busy,
}

/// Why a membership change did not start. Nothing changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeError {
    /// This replica is not the leader. Contains the leader, if it is known.
    NotLeader(Option<Replica>),
    /// The new membership has no voters, or a replica is both a voter and a learner in it.
    NoVoter,
    /// The leader has not committed an entry of its own term yet. Retry shortly.
    TooEarly,
    /// Another membership change or a leadership transfer is in progress. Retry when it is done.
    Busy,
}

/// Why a leadership transfer did not start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransferError {
    /// This replica is not the leader. Contains the leader, if it is known.
    NotLeader(Option<Replica>),
    /// The successor is not a voter.
    NotAVoter,
    /// A membership change or another transfer is in progress.
    Busy,
}
