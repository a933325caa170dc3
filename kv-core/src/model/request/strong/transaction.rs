//! Transactions: reads, writes and conditions on one shard, which take effect together or not at all.
//!
//! The meaning is that of etcd's `Txn`. A condition is a list of tests, its *compares*, and chooses one of two
//! branches. Every compare sees the state before the transaction, and every read sees the writes of earlier steps. No
//! key may be written twice, so all changes get one revision.
//!
//! A transaction is a flat list, in which the steps of two branches follow their condition. So decoding it needs no
//! recursion, however deeply its sender has nested it. For example, `if c { a; b } else { d }; e` is
//! `[If { c, then: 2, otherwise: 1 }, a, b, d, e]`.
//!
//! This file defines transactions and their outcomes, and checks their shape. It also converts a *batch*, which is a
//! list of writes with a simple condition each, into a transaction. The shard carries transactions out.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::cmp::Ordering;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Action, Condition, Detail, Listing, Range, Record, StrongReply, WriteOperation};
use crate::model::auth::KeyRange;
use crate::model::error::Invalid;
use crate::model::id::{LeaseId, Revision};
use crate::model::time::Micros;

/// The most steps and compares of a transaction together.
pub const STEPS_MAX: usize = 4_096;

/// The most conditions that may be nested in each other. etcd allows 128 within the outermost one.
pub const DEPTH_MAX: usize = 129;

/// The most keys that a transaction may examine by default. The limit does not apply to a delete that only counts its
/// keys.
pub const REVISION_KEYS_MAX: u64 = 20_000;

/// The most bytes of records that a transaction may replace or return. The limit does not apply to a delete that only
/// counts its keys. The largest record does not count, so that any value can be replaced.
pub const REVISION_BYTES_MAX: u64 = 16 << 20;

/// Steps that are carried out in order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transaction(pub Vec<Step>);

/// A condition, read, put or delete in a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Chooses one of the two branches that follow it. See [`Transaction::branch`].
    If {
        /// The tests that must all hold for the first branch to be taken.
        compares: Vec<Compare>,
        /// The number of steps in the first branch, including nested ones.
        then: u32,
        /// The number of steps in the second branch, including nested ones.
        otherwise: u32,
    },
    /// Reads a range.
    Read(Range),
    /// Writes a key.
    Put {
        /// Arbitrary bytes, at least one and at most `key_bytes_max`.
        key: Bytes,
        /// `None` keeps the value of the key, which must exist.
        value: Option<Bytes>,
        /// When the key is deleted by itself.
        lifetime: Lifetime,
        /// What to return of the record that it replaces.
        previous: Detail,
    },
    /// Deletes all keys in a range.
    Delete {
        /// The range, which may be empty.
        keys: KeyRange,
        /// What to return of the records that it deletes. With [`Detail::Count`], it returns only their number, and may
        /// delete any number of them.
        previous: Detail,
    },
}

/// How long a key lives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lifetime {
    /// The key lives until it is deleted.
    Unlimited,
    /// The key lives for this long.
    Ttl(Micros),
    /// The key lives as long as this lease.
    Lease(LeaseId),
    /// The key lives as long as it would have without this write. It must exist.
    Unchanged,
}

/// A test that all records of a range must pass. If the range has no record, a test of a number compares with 0, and a
/// test of the value fails.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compare {
    /// Usually a single key.
    pub keys: KeyRange,
    /// How a field of each record must relate to the operand.
    pub relation: Relation,
    /// The field, with what it is compared to.
    pub operand: Operand,
}

/// How two numbers or two values relate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Relation {
    Equal,
    NotEqual,
    Less,
    Greater,
}

/// A value for one field of a [`Record`]. Numbers are signed, as in etcd. A record without a lease has lease 0.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "each is named after its field")]
pub enum Operand {
    Version(i64),
    Created(i64),
    Revision(i64),
    Lease(i64),
    Value(Bytes),
}

/// What a transaction has done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    /// The revision of the shard afterwards. If the transaction has changed something, it is a new one.
    pub revision: Revision,
    /// The effect of each step that was carried out, in order.
    pub effects: Vec<Effect>,
}

/// The result of a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
// One list has the effects of all steps. A condition yields `Then` or `Otherwise`, and the effects of the chosen
// branch follow it.
pub enum Effect {
    /// All compares held, so the first branch follows.
    Then,
    /// A compare failed, so the second branch follows.
    Otherwise {
        /// The number of that compare, counted from 0.
        compare: u32,
        /// The revision of the record that failed it, if there was one.
        found: Option<Revision>,
    },
    /// What a read has found.
    Read(Listing),
    /// What a put has replaced.
    Put(Listing),
    /// What a delete has deleted.
    Delete(Listing),
}

/// What a request does with a range of keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyAccess {
    /// The range that the request names.
    pub keys: KeyRange,
    /// Whether the result depends on the records in the range.
    pub reads: bool,
    /// Whether the request changes the range.
    pub writes: bool,
}

impl Transaction {
    /// A transaction that carries out one of two others.
    #[must_use]
    pub fn branch(compares: Vec<Compare>, first: Self, second: Self) -> Self {
        // A branch too long for `u32` is far beyond `STEPS_MAX`, so `check_shape` refuses the result.
        let length = |branch: &Self| u32::try_from(branch.0.len()).unwrap_or(u32::MAX);
        let condition = Step::If { compares, then: length(&first), otherwise: length(&second) };
        Self([condition].into_iter().chain(first.0).chain(second.0).collect())
    }

    /// Converts a batch into a transaction: if the conditions of all operations hold, all are carried out, and
    /// otherwise none. [`Outcome::of_batch`] converts the outcome back.
    #[must_use]
    pub fn of_batch(operations: &[WriteOperation]) -> Self {
        let compares = operations.iter().filter_map(Compare::of_operation).collect();
        let steps = operations.iter().map(Step::of_operation).collect();
        Self::branch(compares, Self(steps), Self::default())
    }

    /// Whether any branch of the transaction writes or deletes.
    #[must_use]
    pub fn writes(&self) -> bool {
        self.0.iter().any(Step::writes)
    }

    /// The leases that the transaction attaches keys to.
    pub fn leases(&self) -> impl Iterator<Item = LeaseId> {
        self.0.iter().filter_map(|step| match step {
            Step::Put { lifetime: Lifetime::Lease(lease), .. } => Some(*lease),
            _ => None,
        })
    }

    /// Every range that a step or a compare names, with what the transaction does there.
    pub fn ranges(&self) -> impl Iterator<Item = KeyAccess> {
        self.0.iter().flat_map(|step| {
            let compared = step.compares().iter().map(Compare::access);
            compared.chain(step.access())
        })
    }

    /// The size of the keys and values in the transaction.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.0.iter().map(|step| step.bytes() as u64).sum()
    }

    /// The number of steps and compares in the transaction. A condition at its beginning is no step: in every API, that
    /// is the transaction itself.
    #[must_use]
    pub fn length(&self) -> usize {
        let all: usize = self.0.iter().map(|step| 1 + step.compares().len()).sum();
        let begins_with_condition = matches!(self.0.first(), Some(Step::If { .. }));
        all - usize::from(begins_with_condition)
    }

    /// Checks everything about the transaction that does not depend on the stored data.
    ///
    /// # Errors
    ///
    /// If the transaction is too long or nested too deeply, or some way through it writes a key twice.
    pub fn check_shape(&self) -> Result<(), Invalid> {
        let steps = self.length();
        if STEPS_MAX < steps {
            return Err(Invalid::TransactionLength { steps: steps as u64, max: STEPS_MAX as u64 });
        }

        match &self.0[..] {
            // A single put or delete cannot conflict with anything.
            [only] if only.writes() => Ok(()),
            // Collecting the writes checks the nesting and finds keys that are written twice. The result is not needed.
            steps => Writes::of(steps, DEPTH_MAX).map(drop),
        }
    }
}

impl Step {
    /// The step that carries out an operation of a batch. Every such step returns the record that it finds, without its
    /// value, because the answer to a batch lists the revisions of those records.
    fn of_operation(operation: &WriteOperation) -> Self {
        let key = &operation.key;
        match &operation.action {
            Action::Put { value, ttl } => Self::Put {
                key: key.clone(),
                value: Some(value.clone()),
                lifetime: ttl.map_or(Lifetime::Unlimited, Lifetime::Ttl),
                previous: Detail::Keys,
            },
            Action::Delete => Self::Delete { keys: KeyRange::of_key(key), previous: Detail::Keys },
            Action::Check => {
                Self::Read(Range { detail: Detail::Keys, ..Range::of(KeyRange::of_key(key)) })
            }
        }
    }

    /// The compares of a condition. Other steps have none.
    fn compares(&self) -> &[Compare] {
        match self {
            Self::If { compares, .. } => compares,
            _ => &[],
        }
    }

    /// The range that a read, put or delete names, with what the step does there.
    fn access(&self) -> Option<KeyAccess> {
        match self {
            Self::If { .. } => None,
            Self::Read(range) => {
                Some(KeyAccess { keys: range.keys.clone(), reads: true, writes: false })
            }
            Self::Put { key, previous, .. } => {
                // A write that returns the previous records also reads them.
                let reads = *previous != Detail::Count;
                Some(KeyAccess { keys: KeyRange::of_key(key), reads, writes: true })
            }
            Self::Delete { keys, previous } => {
                let reads = *previous != Detail::Count;
                Some(KeyAccess { keys: keys.clone(), reads, writes: true })
            }
        }
    }

    /// The size of the keys and values in the step.
    fn bytes(&self) -> usize {
        match self {
            Self::If { compares, .. } => compares.iter().map(Compare::bytes).sum(),
            Self::Read(Range { keys, .. }) | Self::Delete { keys, .. } => range_bytes(keys),
            Self::Put { key, value, .. } => key.len() + value.as_ref().map_or(0, Bytes::len),
        }
    }

    /// Whether the step is a put or a delete.
    pub(crate) fn writes(&self) -> bool {
        matches!(self, Self::Put { .. } | Self::Delete { .. })
    }

    /// Splits the steps that follow this one into `[first branch, second branch, rest]`. Both branches are empty unless
    /// this step is a condition. Returns `None` if too few steps follow.
    #[must_use]
    pub fn branches<'a>(&self, following: &'a [Self]) -> Option<[&'a [Self]; 3]> {
        let Self::If { then, otherwise, .. } = self else { return Some([&[], &[], following]) };
        let (first, rest) = following.split_at_checked(*then as usize)?;
        let (second, rest) = rest.split_at_checked(*otherwise as usize)?;
        Some([first, second, rest])
    }
}

impl Compare {
    /// The compare that checks the condition of an operation of a batch. `None` if the operation has no condition.
    fn of_operation(operation: &WriteOperation) -> Option<Self> {
        let (relation, operand) = match operation.condition {
            Condition::Any => return None,
            // An absent key counts as version 0.
            Condition::Absent => (Relation::Equal, Operand::Version(0)),
            Condition::Present => (Relation::NotEqual, Operand::Version(0)),
            Condition::Revision(Revision(revision)) => {
                // Revision 0, or one too large for `i64`, must match nothing. But an absent key compares as 0, so these
                // become -1, which nothing has.
                let revision = match i64::try_from(revision) {
                    Ok(revision) if revision > 0 => revision,
                    _ => -1,
                };
                (Relation::Equal, Operand::Revision(revision))
            }
        };
        Some(Self { keys: KeyRange::of_key(&operation.key), relation, operand })
    }

    fn access(&self) -> KeyAccess {
        KeyAccess { keys: self.keys.clone(), reads: true, writes: false }
    }

    fn bytes(&self) -> usize {
        match &self.operand {
            Operand::Value(value) => range_bytes(&self.keys) + value.len(),
            _ => range_bytes(&self.keys),
        }
    }

    /// Whether the compare holds for a record, or for an empty range if `record` is `None`. A test of the value looks
    /// only at `value`, so the caller need not copy the stored value into `record`.
    #[must_use]
    pub fn holds(&self, record: Option<&Record>, value: &[u8]) -> bool {
        let field = |read_field: fn(&Record) -> u64| record.map_or(0, read_field).cast_signed();
        let order = match &self.operand {
            Operand::Value(_) if record.is_none() => return false,
            Operand::Value(operand) => value.cmp(operand),
            Operand::Version(operand) => field(|record| record.version).cmp(operand),
            Operand::Created(operand) => field(|record| record.created.0).cmp(operand),
            Operand::Revision(operand) => field(|record| record.revision.0).cmp(operand),
            Operand::Lease(operand) => {
                field(|record| record.lease.unwrap_or_default().0).cmp(operand)
            }
        };

        match self.relation {
            Relation::Equal => order == Ordering::Equal,
            Relation::NotEqual => order != Ordering::Equal,
            Relation::Less => order == Ordering::Less,
            Relation::Greater => order == Ordering::Greater,
        }
    }
}

impl Outcome {
    /// The outcome of [`Transaction::of_batch`] as the answer to that batch.
    #[must_use]
    pub fn of_batch(self, operations: &[WriteOperation]) -> StrongReply {
        if let Some(Effect::Otherwise { compare, found }) = self.effects.first() {
            // Only the operations with a condition have a compare. So if operations 0 and 2 have one, and compare 1
            // has failed, the answer names operation 2.
            let mut conditional = (0..)
                .zip(operations)
                .filter(|(_, operation)| operation.condition != Condition::Any);
            let operation = conditional.nth(*compare as usize).map_or(0, |(number, _)| number);
            return StrongReply::Unmet { operation, found: *found };
        }

        let listings = self.effects.iter().filter_map(Effect::listing);
        let replaced = listings
            .map(|listing| listing.records.first().map(|(_, record)| record.revision))
            .collect();
        StrongReply::Written { revision: self.revision, replaced }
    }
}

impl Effect {
    /// The records that the step returns, unless it is a condition.
    #[must_use]
    pub fn listing(&self) -> Option<&Listing> {
        match self {
            Self::Read(listing) | Self::Put(listing) | Self::Delete(listing) => Some(listing),
            Self::Then | Self::Otherwise { .. } => None,
        }
    }
}

/// The size of the two keys that bound a range.
fn range_bytes(keys: &KeyRange) -> usize {
    keys.from.len() + keys.to.as_ref().map_or(0, Bytes::len)
}

/// The keys that a list of steps may write, on any way through its branches.
#[derive(Default)]
struct Writes<'a> {
    puts: BTreeSet<&'a Bytes>,
    deletes: Vec<&'a KeyRange>,
}

impl<'a> Writes<'a> {
    /// Collects the writes of some steps, and checks that no key is written twice. `depth` is how many more conditions
    /// may be nested.
    fn of(mut steps: &'a [Step], depth: usize) -> Result<Self, Invalid> {
        let mut all = Self::default();
        while let Some((step, following)) = steps.split_first() {
            let [first, second, rest] = step.branches(following).ok_or(Invalid::Nesting)?;

            let mut of_step = Self::default();
            match step {
                Step::Read(_) => {}
                Step::Put { key, .. } => {
                    of_step.puts.insert(key);
                }
                Step::Delete { keys, .. } => of_step.deletes.push(keys),
                Step::If { .. } => {
                    let depth = depth.checked_sub(1).ok_or(Invalid::Nesting)?;
                    // Only one of the branches is taken, so they may write the same keys.
                    of_step = Self::of(first, depth)?;
                    of_step.add(Self::of(second, depth)?);
                }
            }

            if of_step.conflicts_with(&all) {
                return Err(Invalid::WrittenTwice);
            }
            all.add(of_step);
            steps = rest;
        }
        Ok(all)
    }

    fn add(&mut self, other: Self) {
        self.puts.extend(other.puts);
        self.deletes.extend(other.deletes);
    }

    /// Whether one side puts a key that the other side also puts or deletes. Two deletes may overlap.
    fn conflicts_with(&self, other: &Self) -> bool {
        self.puts.iter().any(|key| other.puts.contains(key))
            || self.deletes_a_put_of(other)
            || other.deletes_a_put_of(self)
    }

    fn deletes_a_put_of(&self, other: &Self) -> bool {
        let covers_a_put = |keys: &&KeyRange| {
            // The puts are sorted, so only the first one at or after the start of the range needs a look.
            let first_put = other.puts.range::<&Bytes, _>(&keys.from..).next();
            first_put.is_some_and(|key| keys.contains(key))
        };
        !other.puts.is_empty() && self.deletes.iter().any(covers_a_put)
    }
}
