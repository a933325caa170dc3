//! A model of `strong`: what transactions, batches and ranges mean, written as simply as possible.
//!
//! Each change of a shard has a number, its *revision*. The model keeps the state after a revision as a whole map of
//! records. The checks carry out a request on such a map, and compare the result with the real answer. A *transaction*
//! is a list of steps: reads, puts, deletes and branches. A *batch* is a list of writes, each with a condition.
//!
//! The model has no clock. It knows whether a record has a time to live, but not how much is left. The functions at the
//! end remove the times from real answers, so that those can be compared.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::cmp::Ordering;

use bytes::Bytes;
use kv_core::model::auth::KeyRange;
use kv_core::model::id::Revision;
use kv_core::model::request::strong::{
    Action, Compare, Condition, Detail, Effect, KeyChange, Lifetime, Listing, Order, Range, Record,
    Step, StrongReply, WriteOperation,
};
use kv_core::model::time::Micros;

use crate::clients::history::Exchange;

/// The records of one revision. A time to live is zero, because the model has no clock.
pub type Records = BTreeMap<Bytes, Record>;

/// A transaction, as far as the model has carried it out.
pub(super) struct Execution<'a> {
    /// The records before the transaction. Conditions look at these.
    before: &'a Records,
    /// Looks up the records of an earlier revision, if they are known.
    past: &'a dyn Fn(Revision) -> Option<&'a Records>,
    /// The revision that the changes get.
    revision: Revision,
    /// The records after the steps so far.
    current: Records,
    /// The changes so far, as a watch would report them.
    pub(super) changes: Vec<KeyChange>,
    /// The effect of each step so far; `None` for a read of a revision that is not known.
    pub(super) effects: Vec<Option<Effect>>,
}

impl<'a> Execution<'a> {
    /// Carries out steps on the records `before`. Returns `None` if the store must refuse the transaction.
    pub(super) fn of(
        steps: &[Step],
        before: &'a Records,
        past: &'a dyn Fn(Revision) -> Option<&'a Records>,
        revision: Revision,
    ) -> Option<Self> {
        let mut execution = Self {
            before,
            past,
            revision,
            current: before.clone(),
            changes: Vec::new(),
            effects: Vec::new(),
        };
        execution.carry_out(steps)?;
        Some(execution)
    }

    /// Carries out the first step, then its chosen branch, then the remaining steps. `None` means a refusal.
    fn carry_out(&mut self, steps: &[Step]) -> Option<()> {
        let Some((step, following)) = steps.split_first() else { return Some(()) };
        // The list is flat: the steps of a condition's two branches follow it directly. For other steps, both branches
        // are empty.
        let [then, otherwise, rest] = step.branches(following)?;

        let effect = match step {
            Step::If { compares, .. } => Some(self.choose(compares)),
            Step::Read(range @ Range { revision: None, .. }) => {
                Some(Effect::Read(list(&self.current, range)))
            }
            // A read of an earlier revision. If the records of that one are not known, neither is the effect.
            Step::Read(range @ Range { revision: Some(at), .. }) if *at < self.revision => {
                (self.past)(*at).map(|records| Effect::Read(list(records, range)))
            }
            // The revision does not exist yet.
            Step::Read(_) => return None,
            Step::Put { key, value, lifetime, previous } => {
                let replaced = self.replaced_records(KeyRange::of_key(key), *previous);
                let new = record(self.current.get(key), value.as_ref(), *lifetime, self.revision)?;
                self.change(key, Some(new));
                Some(Effect::Put(replaced))
            }
            Step::Delete { keys, previous } => {
                let deleted = self.replaced_records(keys.clone(), *previous);
                for key in self.current.clone().keys().filter(|key| keys.contains(key)) {
                    self.change(key, None);
                }
                Some(Effect::Delete(deleted))
            }
        };

        // A step that is no `If` takes `otherwise` too, but its branches are empty.
        let branch = if effect == Some(Effect::Then) { then } else { otherwise };
        self.effects.push(effect);
        self.carry_out(branch)?;
        self.carry_out(rest)
    }

    /// Chooses the branch of a condition. The first compare that fails decides.
    fn choose(&self, compares: &[Compare]) -> Effect {
        for (number, compare) in (0..).zip(compares) {
            let mut compared =
                self.before.iter().filter(|(key, _)| compare.keys.contains(key)).peekable();

            // A range without records is compared like one absent key.
            if compared.peek().is_none() && !compare.holds(None, &[]) {
                return Effect::Otherwise { compare: number, found: None };
            }
            for (_, record) in compared {
                if !compare.holds(Some(record), &record.value) {
                    return Effect::Otherwise { compare: number, found: Some(record.revision) };
                }
            }
        }
        Effect::Then
    }

    /// The records that a write is about to replace, in as much detail as it has asked for.
    fn replaced_records(&self, keys: KeyRange, detail: Detail) -> Listing {
        list(&self.current, &Range { detail, ..Range::of(keys) })
    }

    /// Puts a record, or deletes the key if there is none, and notes the change.
    fn change(&mut self, key: &Bytes, record: Option<Record>) {
        let change =
            KeyChange { revision: self.revision, key: key.clone(), record, previous: None };
        apply(&mut self.current, &change);
        self.changes.push(change);
    }
}

/// The record that a put makes. A put without a `value` keeps the `old` value, and `Lifetime::Unchanged` keeps the old
/// lifetime. Returns `None` if the put wants to keep either, but the key is absent.
pub(super) fn record(
    old: Option<&Record>,
    value: Option<&Bytes>,
    lifetime: Lifetime,
    revision: Revision,
) -> Option<Record> {
    let (lease, ttl) = match lifetime {
        Lifetime::Unlimited => (None, None),
        Lifetime::Ttl(_) => (None, Some(Micros(0))),
        Lifetime::Lease(lease) => (Some(lease), None),
        Lifetime::Unchanged => (old?.lease, old?.ttl),
    };
    let value = match value {
        Some(value) => value,
        None => &old?.value,
    };

    Some(Record {
        revision,
        created: old.map_or(revision, |old| old.created),
        version: old.map_or(1, |old| old.version + 1),
        lease,
        value: value.clone(),
        ttl,
    })
}

/// The changes that a batch makes at a revision. `None` if a condition is not met.
pub(super) fn batch(
    operations: &[WriteOperation],
    before: &Records,
    revision: Revision,
) -> Option<Vec<KeyChange>> {
    let mut changes = Vec::new();
    for operation in operations {
        let old = before.get(&operation.key);
        if !is_met(operation.condition, old.map(|old| old.revision)) {
            return None;
        }
        if !changes_key(operation, old.is_some()) {
            continue;
        }

        let record = match &operation.action {
            Action::Put { value, .. } => record(old, Some(value), lifetime(operation), revision),
            Action::Delete | Action::Check => None,
        };
        changes.push(KeyChange { revision, key: operation.key.clone(), record, previous: None });
    }
    Some(changes)
}

/// The revision of the shard just before an acknowledged batch took effect. If the answer names revision 7, that is 6.
/// But a batch that has changed nothing has made no new revision, and then it is 7.
pub(super) fn revision_before(exchange: &Exchange) -> Option<Revision> {
    let StrongReply::Written { revision, .. } = exchange.reply()? else { return None };
    let has_changed = changed_keys(exchange).next().is_some();
    Some(if has_changed { revision.previous() } else { *revision })
}

/// The keys that a batch has certainly changed, if it has taken effect.
pub(super) fn changed_keys(exchange: &Exchange) -> impl Iterator<Item = &Bytes> {
    // A delete changes a key only if the key existed, which the answer tells. Without an answer, only puts count.
    let replaced = match exchange.reply() {
        Some(StrongReply::Written { replaced, .. }) => replaced.as_slice(),
        _ => &[],
    };

    exchange.batch().iter().enumerate().filter_map(|(i, operation)| {
        let existed = replaced.get(i).is_some_and(Option::is_some);
        changes_key(operation, existed).then_some(&operation.key)
    })
}

/// Whether a key lies after the key `after`, and up to the key `last`. `None` means no bound.
pub(super) fn is_in_page(key: &Bytes, after: Option<&Bytes>, last: Option<&Bytes>) -> bool {
    after.is_none_or(|after| after < key) && last.is_none_or(|last| key <= last)
}

fn changes_key(operation: &WriteOperation, exists: bool) -> bool {
    match operation.action {
        Action::Put { .. } => true,
        Action::Delete => exists,
        Action::Check => false,
    }
}

pub(super) fn lifetime(operation: &WriteOperation) -> Lifetime {
    match operation.action {
        Action::Put { ttl: Some(ttl), .. } => Lifetime::Ttl(ttl),
        _ => Lifetime::Unlimited,
    }
}

/// Whether a condition is met if a key has this revision, or is absent.
pub(super) fn is_met(condition: Condition, found: Option<Revision>) -> bool {
    match condition {
        Condition::Any => true,
        Condition::Absent => found.is_none(),
        Condition::Present => found.is_some(),
        Condition::Revision(revision) => found == Some(revision),
    }
}

/// Applies a change, and returns the record that it has replaced.
pub(super) fn apply(records: &mut Records, change: &KeyChange) -> Option<Record> {
    match &change.record {
        Some(record) => records.insert(change.key.clone(), record.clone()),
        None => records.remove(&change.key),
    }
}

/// The answer to a read of a range of keys.
pub fn list(records: &Records, range: &Range) -> Listing {
    let mut found: Vec<_> =
        records.clone().into_iter().filter(|(key, _)| range.keys.contains(key)).collect();

    // The count ignores the filters and the limit.
    let count = found.len() as u64;
    let is_within = |(min, max): (Revision, Revision), revision| (min..=max).contains(&revision);
    let wants_records = range.detail != Detail::Count;
    found.retain(|(_, record)| {
        wants_records
            && is_within(range.written, record.revision)
            && is_within(range.created, record.created)
    });

    found.sort_by(|one, other| {
        let ordering = compare(range.order, one, other);
        if range.descending { ordering.reverse() } else { ordering }
    });

    let more = range.limit.is_some_and(|limit| limit < found.len() as u64);
    if let Some(limit) = range.limit {
        found.truncate(limit as usize);
    }

    if range.detail == Detail::Keys {
        for (_, record) in &mut found {
            record.value = Bytes::new();
        }
    }
    Listing { records: found, count, more }
}

fn compare(
    order: Order,
    (key, one): &(Bytes, Record),
    (other_key, other): &(Bytes, Record),
) -> Ordering {
    match order {
        Order::Key => key.cmp(other_key),
        Order::Version => one.version.cmp(&other.version),
        Order::Created => one.created.cmp(&other.created),
        Order::Revision => one.revision.cmp(&other.revision),
        Order::Value => one.value.cmp(&other.value),
    }
}

/// Whether the effects in an answer are those that the model expects, apart from times. Where the model expects `None`,
/// it does not know, and any effect is accepted.
pub(super) fn are_alike(expected: &[Option<Effect>], found: &[Effect]) -> bool {
    let is_alike = |(expected, found): (&Option<Effect>, &Effect)| match (expected, found) {
        (None, _) => true,
        (Some(Effect::Read(one)), Effect::Read(other))
        | (Some(Effect::Put(one)), Effect::Put(other))
        | (Some(Effect::Delete(one)), Effect::Delete(other)) => *one == listing_without_time(other),
        (Some(one), other) => one == other,
    };
    expected.len() == found.len() && expected.iter().zip(found).all(is_alike)
}

pub(super) fn listing_without_time(listing: &Listing) -> Listing {
    let records = listing.records.iter().map(|(key, record)| (key.clone(), without_time(record)));
    Listing { records: records.collect(), ..*listing }
}

/// A record as the model keeps it: a time to live is zero.
pub(super) fn without_time(record: &Record) -> Record {
    Record { ttl: record.ttl.map(|_| Micros(0)), ..record.clone() }
}

/// A change as the model makes it: without a time, and without the previous record.
pub(super) fn as_in_model(change: &KeyChange) -> KeyChange {
    KeyChange { record: change.record.as_ref().map(without_time), previous: None, ..change.clone() }
}
