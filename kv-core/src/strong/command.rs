//! What the commands in the log of a shard contain. [`crate::format`] defines them.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::format;
pub(super) use crate::format::strong::{Change, Command, Retention, WriteId};
use crate::model::error::ReadFault;
use crate::model::request::strong::{Action, LeaseAction, Step, Transaction, WriteOperation};

/// The writes in an encoded command, for tools that show a log.
#[must_use]
pub fn writes_in(command: &[u8]) -> Vec<WriteOperation> {
    match Command::decode(command) {
        Ok(Command { change: Change::Write { operations, .. }, .. }) => operations,
        _ => Vec::new(),
    }
}

/// The main point of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Summary {
    /// Its first write: the key, and the value unless it deletes the key. A condition may keep it from taking effect.
    Write(Bytes, Option<Bytes>),
    /// A word for anything else, such as "lease".
    Other(&'static str),
}

/// Sums up an encoded command, for tools that show a log.
#[must_use]
pub fn summary_of(command: &[u8]) -> Summary {
    let first_put = |transaction: Transaction| {
        transaction.0.into_iter().find_map(|step| match step {
            Step::Put { key, value: value @ Some(_), .. } => Some(Summary::Write(key, value)),
            _ => None,
        })
    };
    Summary::Other(match Command::decode(command).map(|command| command.change) {
        Ok(Change::Write { operations, .. }) => match operations.into_iter().next() {
            Some(WriteOperation { key, action: Action::Put { value, .. }, .. }) => {
                return Summary::Write(key, Some(value));
            }
            Some(WriteOperation { key, .. }) => return Summary::Write(key, None),
            None => "batch",
        },
        Ok(Change::Transact { transaction, .. }) => {
            return first_put(transaction).unwrap_or(Summary::Other("transaction"));
        }
        Ok(Change::Lease { .. }) => "lease",
        Ok(Change::OpenSession) => "session",
        Ok(Change::Tick { .. }) => "clock",
        Ok(Change::Compact(_)) => "compact",
        Ok(Change::Advance(_) | Change::Resume(_)) => "revision",
        Err(_) => "unknown",
    })
}

impl Command {
    pub(super) fn encode(&self) -> Bytes {
        format::encode_exactly(self)
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, ReadFault> {
        format::decode(bytes).map_err(|_| ReadFault::Undecodable("a command of a shard"))
    }

    /// The keys to which this command may give a new revision.
    pub(super) fn into_written_keys(self) -> impl Iterator<Item = Bytes> {
        let transaction = match self.change {
            Change::Write { operations, .. } => Transaction::of_batch(&operations),
            Change::Transact { transaction, .. } => transaction,
            _ => Transaction::default(),
        };
        transaction.0.into_iter().filter_map(|step| match step {
            Step::Put { key, .. } => Some(key),
            _ => None,
        })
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
            Ok(
                Change::Tick { .. } | Change::Compact(_) | Change::Advance(_) | Change::Resume(_),
            ) => true,
            Ok(Change::OpenSession) | Err(_) => false,
        }
    }
}
