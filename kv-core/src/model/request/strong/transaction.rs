//! Transactions: reads, writes and conditions on one shard, which take effect together or not at all.
//!
//! The meaning is that of etcd's `Txn`. Every compare sees the state before the transaction, and every read sees the
//! writes before it. No key may be written twice, so all changes get one revision.
//!
//! A transaction is a flat list, in which the steps of two branches follow their condition. So decoding it needs no
//! recursion, however deeply its sender has nested it.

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
/// The most keys that a transaction may examine by default. Those of deletes that are only counted have no limit.
pub const REVISION_KEYS_MAX: u64 = 20_000;
/// The most bytes of records that a transaction may replace or return, with the same exception. The largest record does
/// not count, so that any value can be replaced.
pub const REVISION_BYTES_MAX: u64 = 16 << 20;

/// Steps that are carried out in order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transaction(pub Vec<Step>);

/// One step of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Chooses one of the two branches that follow it. See [`Transaction::branch`].
    If {
        /// What must all hold for the first branch.
        compares: Vec<Compare>,
        /// The number of steps in the first branch, including nested ones.
        then: u32,
        /// The same for the second branch.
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
        /// What to return of the records that it deletes. With [`Detail::Count`], there may be any number.
        previous: Detail,
    },
}

/// How long a key lives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lifetime {
    /// Until it is deleted.
    Unlimited,
    /// For this long.
    Ttl(Micros),
    /// As long as this lease.
    Lease(LeaseId),
    /// As long as it would have without this write. The key must exist.
    Unchanged,
}

/// A test that all records of a range must pass. An empty range counts as one record of zeros, but fails every test of
/// its value.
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
    /// One for each step that was carried out, in order.
    pub effects: Vec<Effect>,
}

/// The result of a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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

impl Transaction {
    /// A transaction that carries out one of two others.
    #[must_use]
    pub fn branch(compares: Vec<Compare>, first: Self, second: Self) -> Self {
        let length = |it: &Self| u32::try_from(it.0.len()).unwrap_or(u32::MAX);
        let condition = Step::If { compares, then: length(&first), otherwise: length(&second) };
        Self([condition].into_iter().chain(first.0).chain(second.0).collect())
    }

    /// The transaction for which a conditional batch is the short form. See [`Outcome::of_batch`].
    #[must_use]
    pub fn of_batch(operations: &[WriteOperation]) -> Self {
        let compare = |operation: &WriteOperation| {
            let (relation, operand) = match operation.condition {
                Condition::Any => return None,
                Condition::Absent => (Relation::Equal, Operand::Version(0)),
                Condition::Present => (Relation::NotEqual, Operand::Version(0)),
                // No record has a negative revision, whereas 0 would match an absent key.
                Condition::Revision(Revision(number)) => (
                    Relation::Equal,
                    Operand::Revision(
                        i64::try_from(number).ok().filter(|it| *it > 0).unwrap_or(-1),
                    ),
                ),
            };
            Some(Compare { keys: KeyRange::of_key(&operation.key), relation, operand })
        };
        let step = |WriteOperation { key, action, .. }: &WriteOperation| match action {
            Action::Put { value, ttl } => Step::Put {
                key: key.clone(),
                value: Some(value.clone()),
                lifetime: ttl.map_or(Lifetime::Unlimited, Lifetime::Ttl),
                previous: Detail::Keys,
            },
            Action::Delete => Step::Delete { keys: KeyRange::of_key(key), previous: Detail::Keys },
            Action::Check => {
                Step::Read(Range { detail: Detail::Keys, ..Range::of(KeyRange::of_key(key)) })
            }
        };
        let compares = operations.iter().filter_map(compare).collect();
        Self::branch(compares, Self(operations.iter().map(step).collect()), Self::default())
    }

    /// Whether any of its branches writes or deletes.
    #[must_use]
    pub fn writes(&self) -> bool {
        self.0.iter().any(Step::writes)
    }

    /// The leases that it attaches keys to.
    pub fn leases(&self) -> impl Iterator<Item = LeaseId> {
        self.0.iter().filter_map(|step| match step {
            Step::Put { lifetime: Lifetime::Lease(lease), .. } => Some(*lease),
            _ => None,
        })
    }

    /// Every range that one of its steps names, with whether the result depends on its records, and whether it writes.
    pub fn ranges(&self) -> impl Iterator<Item = (KeyRange, bool, bool)> {
        self.0.iter().flat_map(|step| {
            let (compares, own) = match step {
                Step::If { compares, .. } => (compares.as_slice(), None),
                Step::Read(range) => (&[][..], Some((range.keys.clone(), true, false))),
                Step::Put { key, previous, .. } => {
                    (&[][..], Some((KeyRange::of_key(key), *previous != Detail::Count, true)))
                }
                Step::Delete { keys, previous } => {
                    (&[][..], Some((keys.clone(), *previous != Detail::Count, true)))
                }
            };
            compares.iter().map(|compare| (compare.keys.clone(), true, false)).chain(own)
        })
    }

    /// The size of its keys and values.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let of_range = |keys: &KeyRange| keys.from.len() + keys.to.as_ref().map_or(0, Bytes::len);
        let of_compare = |it: &Compare| {
            of_range(&it.keys)
                + if let Operand::Value(value) = &it.operand { value.len() } else { 0 }
        };
        let of_step = |step: &Step| match step {
            Step::If { compares, .. } => compares.iter().map(of_compare).sum(),
            Step::Read(Range { keys, .. }) | Step::Delete { keys, .. } => of_range(keys),
            Step::Put { key, value, .. } => key.len() + value.as_ref().map_or(0, Bytes::len),
        };
        self.0.iter().map(|step| of_step(step) as u64).sum()
    }

    /// The number of its steps and compares.
    #[must_use]
    pub fn length(&self) -> usize {
        let length =
            |step: &Step| 1 + if let Step::If { compares, .. } = step { compares.len() } else { 0 };
        self.0.iter().map(length).sum()
    }

    /// Checks what does not depend on the stored data.
    ///
    /// # Errors
    ///
    /// If it is too long or nested too deeply, or some way through it writes a key twice.
    pub fn check_shape(&self) -> Result<(), Invalid> {
        let steps = self.length();
        if STEPS_MAX < steps {
            return Err(Invalid::TransactionLength { steps: steps as u64, max: STEPS_MAX as u64 });
        }
        match &self.0[..] {
            [only] if only.writes() => Ok(()),
            steps => Writes::of(steps, DEPTH_MAX).map(drop),
        }
    }
}

impl Step {
    /// Whether it is a put or a delete.
    pub(crate) fn writes(&self) -> bool {
        matches!(self, Self::Put { .. } | Self::Delete { .. })
    }

    /// Splits the steps after this one into its two branches and the rest. Only a condition has branches. `None` if
    /// too few steps follow.
    #[must_use]
    pub fn branches<'a>(&self, following: &'a [Self]) -> Option<[&'a [Self]; 3]> {
        let Self::If { then, otherwise, .. } = self else { return Some([&[], &[], following]) };
        let (first, rest) = following.split_at_checked(*then as usize)?;
        let (second, rest) = rest.split_at_checked(*otherwise as usize)?;
        Some([first, second, rest])
    }
}

impl Compare {
    /// Whether it holds for a record, or for an empty range. Only a test of the value looks at `value`.
    #[must_use]
    pub fn holds(&self, record: Option<&Record>, value: &[u8]) -> bool {
        let field = |of: fn(&Record) -> u64| record.map_or(0, of).cast_signed();
        let order = match &self.operand {
            Operand::Value(_) if record.is_none() => return false,
            Operand::Value(operand) => value.cmp(operand),
            Operand::Version(operand) => field(|it| it.version).cmp(operand),
            Operand::Created(operand) => field(|it| it.created.0).cmp(operand),
            Operand::Revision(operand) => field(|it| it.revision.0).cmp(operand),
            Operand::Lease(operand) => field(|it| it.lease.unwrap_or_default().0).cmp(operand),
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
            let mut conditional =
                (0..).zip(operations).filter(|(_, it)| it.condition != Condition::Any);
            let operation = conditional.nth(*compare as usize).map_or(0, |(number, _)| number);
            return StrongReply::Unmet { operation, found: *found };
        }
        let listings = self.effects.iter().filter_map(Effect::listing);
        let replaced =
            listings.map(|it| it.records.first().map(|(_, record)| record.revision)).collect();
        StrongReply::Written { revision: self.revision, replaced }
    }
}

impl Effect {
    /// The records that it returns, unless it is that of a condition.
    #[must_use]
    pub fn listing(&self) -> Option<&Listing> {
        match self {
            Self::Read(listing) | Self::Put(listing) | Self::Delete(listing) => Some(listing),
            Self::Then | Self::Otherwise { .. } => None,
        }
    }
}

/// What some steps may write.
#[derive(Default)]
struct Writes<'a> {
    puts: BTreeSet<&'a Bytes>,
    deletes: Vec<&'a KeyRange>,
}

impl<'a> Writes<'a> {
    fn of(mut steps: &'a [Step], depth: usize) -> Result<Self, Invalid> {
        let mut all = Self::default();
        while let Some((step, following)) = steps.split_first() {
            let [first, second, rest] = step.branches(following).ok_or(Invalid::Nesting)?;
            let mut own = Self::default();
            match step {
                Step::Read(_) => {}
                Step::Put { key, .. } => own.puts.extend([key]),
                Step::Delete { keys, .. } => own.deletes.push(keys),
                Step::If { .. } => {
                    let depth = depth.checked_sub(1).ok_or(Invalid::Nesting)?;
                    // Only one of the branches is taken, so they may write the same keys.
                    own = Self::of(first, depth)?;
                    own.add(Self::of(second, depth)?);
                }
            }
            if own.puts.iter().any(|key| all.puts.contains(key))
                || own.deletes_a_put_of(&all)
                || all.deletes_a_put_of(&own)
            {
                return Err(Invalid::WrittenTwice);
            }
            all.add(own);
            steps = rest;
        }
        Ok(all)
    }

    fn add(&mut self, other: Self) {
        self.puts.extend(other.puts);
        self.deletes.extend(other.deletes);
    }

    fn deletes_a_put_of(&self, other: &Self) -> bool {
        let covers_a_put = |keys: &&KeyRange| {
            other.puts.range::<&Bytes, _>(&keys.from..).next().is_some_and(|key| keys.contains(key))
        };
        !other.puts.is_empty() && self.deletes.iter().any(covers_a_put)
    }
}
