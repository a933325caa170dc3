//! What transactions, batches and ranges mean, as simply as possible: every revision is a whole map of records.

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
pub(crate) type Records = BTreeMap<Bytes, Record>;

/// A transaction in progress.
pub(super) struct Run<'a> {
    before: &'a Records,
    /// The records of a revision, if they are known.
    past: &'a dyn Fn(Revision) -> Option<&'a Records>,
    /// The revision that its changes get.
    revision: Revision,
    now: Records,
    pub(super) changes: Vec<KeyChange>,
    /// `None` for a read of a revision that is not known.
    pub(super) effects: Vec<Option<Effect>>,
}

impl<'a> Run<'a> {
    /// Carries out steps. `None` if they must be refused.
    pub(super) fn of(
        steps: &[Step],
        before: &'a Records,
        past: &'a dyn Fn(Revision) -> Option<&'a Records>,
        revision: Revision,
    ) -> Option<Self> {
        let (now, changes, effects) = (before.clone(), Vec::new(), Vec::new());
        let mut run = Self { before, past, revision, now, changes, effects };
        run.steps(steps).map(|()| run)
    }

    fn steps(&mut self, steps: &[Step]) -> Option<()> {
        let Some((step, following)) = steps.split_first() else { return Some(()) };
        let [first, second, rest] = step.branches(following)?;
        let effect = match step {
            Step::If { compares, .. } => Some(self.choose(compares)),
            Step::Read(range @ Range { revision: None, .. }) => {
                Some(Effect::Read(list(&self.now, range)))
            }
            Step::Read(range @ Range { revision: Some(at), .. }) if *at < self.revision => {
                (self.past)(*at).map(|records| Effect::Read(list(records, range)))
            }
            Step::Read(_) => return None,
            Step::Put { key, value, lifetime, previous } => {
                let replaced = self.found(KeyRange::of_key(key), *previous);
                let new = record(self.now.get(key), value.as_ref(), *lifetime, self.revision)?;
                self.change(key, Some(new));
                Some(Effect::Put(replaced))
            }
            Step::Delete { keys, previous } => {
                let deleted = self.found(keys.clone(), *previous);
                for key in self.now.clone().keys().filter(|key| keys.contains(key)) {
                    self.change(key, None);
                }
                Some(Effect::Delete(deleted))
            }
        };
        let branch = if effect == Some(Effect::Then) { first } else { second };
        self.effects.push(effect);
        self.steps(branch)?;
        self.steps(rest)
    }

    fn choose(&self, compares: &[Compare]) -> Effect {
        let failure = |(number, compare): (u32, &Compare)| {
            let compared = self.before.iter().filter(|(key, _)| compare.keys.contains(key));
            let mut records: Vec<_> = compared.map(|(_, it)| Some(it)).collect();
            records.resize(records.len().max(1), None);
            let fails = |it: &Option<&Record>| !compare.holds(*it, it.map_or(&[], |it| &it.value));
            let found = records.into_iter().find(fails)?;
            Some(Effect::Otherwise { compare: number, found: found.map(|it| it.revision) })
        };
        (0..).zip(compares).find_map(failure).unwrap_or(Effect::Then)
    }

    fn found(&self, keys: KeyRange, detail: Detail) -> Listing {
        list(&self.now, &Range { detail, ..Range::of(keys) })
    }

    fn change(&mut self, key: &Bytes, record: Option<Record>) {
        let change =
            KeyChange { revision: self.revision, key: key.clone(), record, previous: None };
        apply(&mut self.now, &change);
        self.changes.push(change);
    }
}

/// The record that a put makes. `None` if it needs an old one, and there is none.
pub(super) fn record(
    old: Option<&Record>,
    value: Option<&Bytes>,
    lifetime: Lifetime,
    revision: Revision,
) -> Option<Record> {
    let (lease, ttl) = match lifetime {
        Lifetime::Unlimited => (None, None),
        Lifetime::Ttl(_) => (None, Some(Default::default())),
        Lifetime::Lease(lease) => (Some(lease), None),
        Lifetime::Unchanged => (old?.lease, old?.ttl),
    };
    Some(Record {
        revision,
        created: old.map_or(revision, |it| it.created),
        version: old.map_or(1, |it| it.version + 1),
        lease,
        value: value.or_else(|| Some(&old?.value))?.clone(),
        ttl,
    })
}

/// The changes that a batch makes at a revision. `None` if a condition is not met.
pub(super) fn batch(
    all: &[WriteOperation],
    before: &Records,
    revision: Revision,
) -> Option<Vec<KeyChange>> {
    let holds =
        |it: &WriteOperation| is_met(it.condition, before.get(&it.key).map(|it| it.revision));
    let change = |it: &WriteOperation| {
        let record = match &it.action {
            Action::Put { value, .. } => {
                record(before.get(&it.key), Some(value), lifetime(it), revision)
            }
            Action::Delete | Action::Check => None,
        };
        KeyChange { revision, key: it.key.clone(), record, previous: None }
    };
    let changing = all.iter().filter(|it| changes_key(it, before.contains_key(&it.key)));
    all.iter().all(holds).then(|| changing.map(change).collect())
}

/// The revision that an acknowledged batch has found. One that changes nothing makes no new revision.
pub(super) fn revision_before(call: &Exchange) -> Option<Revision> {
    let StrongReply::Written { revision, .. } = call.reply()? else { return None };
    Some(if changed_keys(call).next().is_some() { revision.previous() } else { *revision })
}

/// The keys that a batch has certainly changed, if it has taken effect.
pub(super) fn changed_keys(call: &Exchange) -> impl Iterator<Item = &Bytes> {
    call.batch().iter().enumerate().filter_map(|(place, it)| {
        let existed = matches!(call.reply(), Some(StrongReply::Written { replaced, .. })
            if replaced.get(place).is_some_and(Option::is_some));
        changes_key(it, existed).then_some(&it.key)
    })
}

pub(super) fn is_in_page(key: &Bytes, after: Option<&Bytes>, last: Option<&Bytes>) -> bool {
    after < Some(key) && last.is_none_or(|last| key <= last)
}

fn changes_key(operation: &WriteOperation, exists: bool) -> bool {
    matches!((&operation.action, exists), (Action::Put { .. }, _) | (Action::Delete, true))
}

pub(super) fn lifetime(operation: &WriteOperation) -> Lifetime {
    let Action::Put { ttl: Some(ttl), .. } = operation.action else { return Lifetime::Unlimited };
    Lifetime::Ttl(ttl)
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

/// The answer to a range.
pub(crate) fn list(records: &Records, range: &Range) -> Listing {
    let mut found: Vec<_> =
        records.clone().into_iter().filter(|(key, _)| range.keys.contains(key)).collect();
    let count = found.len() as u64;
    let is_within = |(min, max): (Revision, Revision), revision| (min..=max).contains(&revision);
    found.retain(|(_, it)| {
        range.detail != Detail::Count
            && is_within(range.written, it.revision)
            && is_within(range.created, it.created)
    });
    found.sort_by(|one, other| {
        if range.descending {
            compare(range.order, other, one)
        } else {
            compare(range.order, one, other)
        }
    });
    let more = range.limit.is_some_and(|limit| limit < found.len() as u64);
    found.truncate(range.limit.map_or(usize::MAX, |limit| limit as usize));
    found
        .iter_mut()
        .filter(|_| range.detail == Detail::Keys)
        .for_each(|(_, it)| it.value = Bytes::new());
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

pub(super) fn are_alike(expected: &[Option<Effect>], found: &[Effect]) -> bool {
    let is_alike = |(expected, found): (&Option<Effect>, &Effect)| match (expected, found) {
        (None, _) => true,
        (Some(Effect::Read(one)), Effect::Read(other))
        | (Some(Effect::Put(one)), Effect::Put(other))
        | (Some(Effect::Delete(one)), Effect::Delete(other)) => *one == timeless(other),
        (Some(one), other) => one == other,
    };
    expected.len() == found.len() && expected.iter().zip(found).all(is_alike)
}

pub(super) fn timeless(listing: &Listing) -> Listing {
    Listing {
        records: listing.records.iter().map(|(key, it)| (key.clone(), without_time(it))).collect(),
        ..*listing
    }
}

pub(super) fn without_time(record: &Record) -> Record {
    Record { ttl: record.ttl.map(|_| Micros(0)), ..record.clone() }
}

/// A change as the model makes it: without a time, and without the previous record.
pub(super) fn bare(change: &KeyChange) -> KeyChange {
    KeyChange { record: change.record.as_ref().map(without_time), previous: None, ..change.clone() }
}
