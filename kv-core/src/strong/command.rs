//! The commands in the log of a shard.

use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::codec;
use crate::model::error::ReadFault;
use crate::model::id::{Index, LeaseId, Revision};
use crate::model::request::Room;
use crate::model::request::strong::{
    Action, LeaseAction, Scope, Step, Transaction, WriteOperation,
};
use crate::model::time::{LogTime, Micros};

/// A command in the log of a shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Command {
    /// The time of the log's clock on the leader that created the command ([`super::clock`]).
    pub(super) stamp: LogTime,
    /// Whether the values that it replaces are kept. On a full disk, a delete must not copy them.
    pub(super) keeps_history: bool,
    /// The change to make.
    pub(super) change: Change,
}

/// The change that a command makes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Change {
    /// The short form of a transaction.
    Write {
        /// One or more operations, each on a different key.
        operations: Vec<WriteOperation>,
        /// Identifies the write in a session, if the client uses one.
        id: Option<WriteId>,
    },
    /// Opens a session, which is named after the index of this entry.
    OpenSession,
    /// Moves the clock, deletes what has expired, and removes history. No other command does the last two.
    Tick {
        /// How much history to keep.
        retention: Retention,
        /// How many keys may expire, and how many changes may be removed. Further ticks do the rest.
        most: u32,
    },
    /// Carries out a transaction, unless its answer needs more than `room`.
    Transact { transaction: Transaction, scope: Scope, room: Room, id: Option<WriteId> },
    /// Grants, renews or revokes a lease.
    Lease { id: LeaseId, action: LeaseAction, scope: Scope },
    /// Makes the history before this revision unavailable. Ticks then remove it.
    Compact(Revision),
    /// Raises the revision to this one.
    Advance(Revision),
}

/// How much history a shard keeps. It is part of a command, because the settings of replicas may differ for a while.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Retention {
    pub(super) age: Micros,
    pub(super) bytes: u64,
}

/// Identifies a write in its shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct WriteId {
    /// The index of the entry that opened the session.
    pub(super) session: Index,
    /// The number of the write in the session.
    pub(super) seq: u64,
    /// The client has the answers to all writes up to this number.
    pub(super) acknowledged: u64,
}

/// The writes in an encoded command, for tools that show a log.
#[must_use]
pub fn writes_in(command: &[u8]) -> Vec<WriteOperation> {
    match Command::decode(command) {
        Ok(Command { change: Change::Write { operations, .. }, .. }) => operations,
        _ => Vec::new(),
    }
}

impl Command {
    pub(super) fn encode(&self) -> Bytes {
        Bytes::from(codec::encode(self))
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, ReadFault> {
        codec::decode(bytes).map_err(|_| ReadFault::Undecodable("a command of a shard"))
    }

    /// Whether an encoded command adds no values, so that a full disk should accept it.
    pub(super) fn only_deletes(bytes: &[u8]) -> bool {
        let is_put = |operation: &WriteOperation| matches!(operation.action, Action::Put { .. });
        match Self::decode(bytes).map(|command| command.change) {
            Ok(Change::Write { operations, .. }) => !operations.iter().any(is_put),
            Ok(Change::Transact { transaction, .. }) => {
                !transaction.0.iter().any(|step| matches!(step, Step::Put { .. }))
            }
            Ok(Change::Lease { action, .. }) => !matches!(action, LeaseAction::Grant(_)),
            Ok(Change::Tick { .. } | Change::Compact(_) | Change::Advance(_)) => true,
            Ok(Change::OpenSession) | Err(_) => false,
        }
    }
}
