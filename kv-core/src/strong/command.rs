//! Encodes, decodes and inspects the commands in the log of a shard. [`crate::format`] defines their types.
//!
//! All replicas must apply a command in the same way, whatever their settings are. So the leader writes two limits into
//! each command that they can affect:
//!
//! - The *portion* is how many keys and bytes the command deletes by itself. Later entries delete the rest.
//! - The *work limit* is how many keys a transaction may examine before it is refused.
//!
//! In a *session*, a client numbers its writes, so that each takes effect at most once. Cluster versions after 4 have
//! other rules for sessions, but a replica must still apply an old entry by the old rules. So a command also says which
//! rules it follows. That gives four encodings, which differ in their first byte:
//!
//! | | without limits | with limits |
//! | --- | --- | --- |
//! | rules of version 4, or no session | `Command` | `Stepwise` |
//! | current rules | `SessionCommand` | `SessionStepwise` |
//!
//! A command that may put a *large* value has a fifth encoding, `LargeValueCommand`. It says from which size on the
//! replicas store a value apart from its key. In the entries of version 4, every value stays with its key.
//! The changes that cluster version 6 has added have a sixth, `Version6Command`.

use alloc::vec::Vec;

use bytes::Bytes;

use super::Env;
use super::sessions::{SESSIONS_MAX, SessionRules};
use super::state::WorkLimit;
pub(super) use crate::format::strong::{Change, Command, Portion, Retention, WriteId};
use crate::format::strong::{
    LargeValueCommand, SessionCommand, SessionStepwise, Stepwise, Version6Command,
};
use crate::format::{self, Record};
use crate::model::error::ReadFault;
use crate::model::id::Revision;
use crate::model::limit::Limit;
use crate::model::release::ClusterVersion;
use crate::model::request::strong::{
    Action, LeaseAction, Lifetime, REVISION_BYTES_MAX, REVISION_KEYS_MAX, SessionOwner, Step,
    Transaction, WriteOperation,
};

/// How many keys a command deletes by itself, and how many changes of a revision a watch gets at once.
const KEYS_AT_ONCE: Limit = Limit { usual: REVISION_KEYS_MAX as u32, lowest: 2 };

/// How many bytes of records a command deletes by itself, and how many of a revision a watch gets at once.
const BYTES_AT_ONCE: Limit = Limit { usual: REVISION_BYTES_MAX as u32, lowest: 256 };

/// A value of more bytes than this is *large*. Reading it takes a second lookup, which smaller values are not worth.
pub(super) const SMALL_VALUE_BYTES_MAX: Limit = Limit { usual: 256, lowest: 2 };

/// How many bytes the changes of a revision may take in the history, and still be kept after a compaction up to that
/// revision, or after they have expired as the latest ones.
pub(super) const KEPT_REVISION_BYTES_MAX: Limit = Limit { usual: 64 << 10, lowest: 512 };

/// What a leader writes into the command of a client, so that all replicas apply it alike.
#[derive(Clone, Copy, Debug)]
pub(super) struct CommandLimits {
    pub(super) portion: Portion,
    pub(super) work_limit: WorkLimit,
    /// The size of the largest value that stays with its key.
    pub(super) small_bytes_max: u32,
}

/// The portion that a command deletes by itself. The same size decides whether a watch gets all changes of a revision
/// at once, or in several parts.
pub(super) fn first_portion(env: &Env<'_>) -> Portion {
    Portion {
        keys: env.settings.limit(KEYS_AT_ONCE) as u32,
        bytes: env.settings.limit(BYTES_AT_ONCE) as u32,
    }
}

/// The writes in an encoded command, for tools that show a log.
#[must_use]
pub fn writes_in(command: &[u8]) -> Vec<WriteOperation> {
    match Command::decode(command) {
        Ok(Command { change: Change::Write { operations, .. }, .. }) => operations,
        _ => Vec::new(),
    }
}

/// The main point of a log entry, for tools that show a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Summary {
    /// The entry's first write: the key, and the value unless it deletes the key. A condition may keep it from taking
    /// effect.
    Write(Bytes, Option<Bytes>),
    /// A word for anything else, such as "lease".
    Other(&'static str),
}

/// Sums up an encoded command, for tools that show a log.
#[must_use]
pub fn summary_of(command: &[u8]) -> Summary {
    let Ok(command) = Command::decode(command) else { return Summary::Other("unknown") };
    match command.change {
        Change::Write { operations, .. } => match operations.into_iter().next() {
            Some(WriteOperation { key, action: Action::Put { value, .. }, .. }) => {
                Summary::Write(key, Some(value))
            }
            Some(WriteOperation { key, .. }) => Summary::Write(key, None),
            None => Summary::Other("batch"),
        },
        Change::Transact { transaction, .. } => summary_of_transaction(transaction),
        Change::Lease { .. } => Summary::Other("lease"),
        Change::OpenSession | Change::OpenSessionFor { .. } => Summary::Other("session"),
        Change::Tick { .. } => Summary::Other("clock"),
        Change::ContinueDeletion(_) => Summary::Other("delete"),
        Change::Compact(_) | Change::CompactWhole { .. } => Summary::Other("compact"),
        Change::Advance(_) | Change::Resume(_) => Summary::Other("revision"),
    }
}

fn summary_of_transaction(transaction: Transaction) -> Summary {
    for step in transaction.0 {
        if let Step::Put { key, value: Some(value), .. } = step {
            return Summary::Write(key, Some(value));
        }
    }
    Summary::Other("transaction")
}

/// A command from a log, with everything else that decides its effect.
pub(super) struct Decoded {
    pub(super) command: Command,
    /// How much the command may delete by itself. `None` if it leaves nothing to later entries, so that a delete which
    /// is too large is refused.
    pub(super) portion: Option<Portion>,
    pub(super) work_limit: WorkLimit,
    pub(super) session_rules: SessionRules,
    /// The size of the largest value that stays with its key. `None` if all values do.
    pub(super) small_bytes_max: Option<u32>,
}

impl Decoded {
    fn without_limits(command: Command, session_rules: SessionRules) -> Self {
        Self {
            command,
            portion: None,
            work_limit: WorkLimit::USUAL,
            session_rules,
            small_bytes_max: None,
        }
    }

    fn with_limits(stepwise: Stepwise, session_rules: SessionRules) -> Self {
        Self {
            command: stepwise.command,
            portion: Some(stepwise.portion),
            work_limit: WorkLimit::new(stepwise.keys_max),
            session_rules,
            small_bytes_max: None,
        }
    }

    fn with_large_values(command: LargeValueCommand) -> Self {
        Self {
            command: command.command,
            portion: command.portion,
            work_limit: WorkLimit::new(command.keys_max),
            session_rules: SessionRules::Current,
            small_bytes_max: Some(command.small_bytes_max),
        }
    }
}

impl Change {
    /// The change that opens a session, by the rules of the cluster's version.
    pub(super) fn open_session(env: &Env<'_>, owner: SessionOwner) -> Self {
        if env.layout.version < ClusterVersion::FAIR_SESSIONS {
            return Self::OpenSession;
        }
        Self::OpenSessionFor { owner, sessions_max: env.settings.limit(SESSIONS_MAX) as u32 }
    }

    /// The change that compacts the history up to a revision, by the rules of the cluster's version.
    pub(super) fn compact(env: &Env<'_>, revision: Revision) -> Self {
        if env.layout.version < ClusterVersion::WHOLE_COMPACTION {
            return Self::Compact(revision);
        }
        let kept_bytes_max = env.settings.limit(KEPT_REVISION_BYTES_MAX) as u32;
        Self::CompactWhole { revision, kept_bytes_max }
    }

    fn is_of_version_6(&self) -> bool {
        matches!(self, Self::OpenSessionFor { .. } | Self::CompactWhole { .. })
    }

    /// Whether the change opens a session, or is a numbered write of one.
    fn needs_session(&self) -> bool {
        matches!(
            self,
            Self::OpenSession
                | Self::Write { id: Some(_), .. }
                | Self::Transact { id: Some(_), .. }
        )
    }

    /// Whether the change may put a value of more than `bytes` bytes.
    fn may_put_more_than(&self, bytes: u32) -> bool {
        let is_larger = |value: &Bytes| value.len() > bytes as usize;
        match self {
            Self::Write { operations, .. } => operations.iter().any(
                |operation| matches!(&operation.action, Action::Put { value, .. } if is_larger(value)),
            ),
            // A put without a value keeps the key's present one, which may be of any size.
            Self::Transact { transaction, .. } => transaction.0.iter().any(
                |step| matches!(step, Step::Put { value, .. } if value.as_ref().is_none_or(is_larger)),
            ),
            _ => false,
        }
    }
}

impl Command {
    /// Encodes a client's command with its limits, and with the current rules for sessions.
    pub(super) fn encode_for_client(self, limits: CommandLimits) -> Bytes {
        let CommandLimits { portion, work_limit, small_bytes_max } = limits;
        if self.change.may_put_more_than(small_bytes_max) {
            return format::encode_exactly(&LargeValueCommand {
                small_bytes_max,
                portion: self.needs_limits(work_limit).then_some(portion),
                keys_max: work_limit.keys_max(),
                command: self,
            });
        }

        if !self.change.needs_session() {
            return self.encode_with(Some(portion), work_limit);
        }
        if !self.needs_limits(work_limit) {
            return format::encode_exactly(&SessionCommand(self));
        }

        let stepwise = Stepwise { portion, keys_max: work_limit.keys_max(), command: self };
        format::encode_exactly(&SessionStepwise(stepwise))
    }

    /// Encodes the command without limits.
    pub(super) fn encode(&self) -> Bytes {
        format::encode_exactly(self)
    }

    /// Encodes the command under the session rules of version 4. Includes its limits only if there is a portion and the
    /// limits can make a difference.
    pub(super) fn encode_with(self, portion: Option<Portion>, work_limit: WorkLimit) -> Bytes {
        if self.change.is_of_version_6() {
            return format::encode_exactly(&Version6Command(self));
        }

        match portion {
            Some(portion) if self.needs_limits(work_limit) => {
                let keys_max = work_limit.keys_max();
                format::encode_exactly(&Stepwise { portion, keys_max, command: self })
            }
            _ => self.encode(),
        }
    }

    /// Whether the command could have another effect if it were encoded without its portion and its work limit.
    fn needs_limits(&self, work_limit: WorkLimit) -> bool {
        // The portion matters to whatever may delete many keys. It also matters to a put into a lease, because without
        // a portion a lease can hold only as many keys as one entry can delete.
        let depends_on_portion = |step: &Step| match step {
            // A put that keeps the key's lifetime may keep it in a lease.
            Step::Put { lifetime, .. } => *lifetime == Lifetime::Unchanged,
            Step::Delete { .. } => true,
            Step::If { .. } | Step::Read(_) => false,
        };
        let needs_portion = match &self.change {
            Change::Transact { transaction, .. } => {
                let names_lease = transaction.leases().next().is_some();
                names_lease || transaction.0.iter().any(depends_on_portion)
            }
            Change::Lease { action, .. } => *action == LeaseAction::Revoke,
            // A tick ends the leases that have expired, which deletes their keys.
            Change::Tick { .. } => true,
            _ => false,
        };
        needs_portion || work_limit != WorkLimit::USUAL
    }

    /// Decodes any of the six encodings, and drops the limits.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, ReadFault> {
        Self::decode_with_limits(bytes).map(|decoded| decoded.command)
    }

    pub(super) fn decode_with_limits(bytes: &[u8]) -> Result<Decoded, ReadFault> {
        let undecodable = |_| ReadFault::Undecodable("a command of a shard");
        Ok(match bytes.first() {
            Some(&LargeValueCommand::TAG) => {
                Decoded::with_large_values(format::decode(bytes).map_err(undecodable)?)
            }
            Some(&Version6Command::TAG) => {
                let Version6Command(command) = format::decode(bytes).map_err(undecodable)?;
                Decoded::without_limits(command, SessionRules::Current)
            }
            Some(&SessionCommand::TAG) => {
                let SessionCommand(command) = format::decode(bytes).map_err(undecodable)?;
                Decoded::without_limits(command, SessionRules::Current)
            }
            Some(&SessionStepwise::TAG) => {
                let SessionStepwise(stepwise) = format::decode(bytes).map_err(undecodable)?;
                Decoded::with_limits(stepwise, SessionRules::Current)
            }
            Some(&Stepwise::TAG) => {
                let stepwise = format::decode(bytes).map_err(undecodable)?;
                Decoded::with_limits(stepwise, SessionRules::Version4)
            }
            _ => {
                let command = format::decode(bytes).map_err(undecodable)?;
                Decoded::without_limits(command, SessionRules::Version4)
            }
        })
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
        let Ok(decoded) = Self::decode_with_limits(bytes) else { return false };
        match decoded.command.change {
            Change::Write { operations, .. } => !operations.iter().any(is_put),
            Change::Transact { transaction, .. } => {
                !transaction.0.iter().any(|step| matches!(step, Step::Put { .. }))
            }
            Change::Lease { action, .. } => !matches!(action, LeaseAction::Grant(_)),
            Change::Tick { .. }
            | Change::Compact(_)
            | Change::CompactWhole { .. }
            | Change::Advance(_)
            | Change::Resume(_)
            | Change::ContinueDeletion(_) => true,
            // Opening a session does take space, but a new client needs one before it can delete anything. So it
            // counts as a delete, except under the rules of version 4.
            Change::OpenSession | Change::OpenSessionFor { .. } => {
                decoded.session_rules == SessionRules::Current
            }
        }
    }
}
