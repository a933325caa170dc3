//! What transactions and ranges mean, as simply as possible: every revision is a whole map of records.

use alloc::vec::Vec;
use core::cmp::Ordering;

use bytes::Bytes;
use kv_core::collections::Map;
use kv_core::model::auth::KeyRange;
use kv_core::model::id::Revision;
use kv_core::model::request::strong::{
    Compare, Detail, Effect, KeyChange, Lifetime, Listing, Order, Range, Record, Step,
};

/// The records of one revision. A time to live is zero, because the model has no clock.
pub(super) type Records = Map<Bytes, Record>;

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
        let mut run = Self {
            before,
            past,
            revision,
            now: before.clone(),
            changes: Vec::new(),
            effects: Vec::new(),
        };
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
                let replaced = list(
                    &self.now,
                    &Range { detail: *previous, ..Range::of(KeyRange::of_key(key)) },
                );
                self.change(key, Some(self.record(self.now.get(key), value.as_ref(), *lifetime)?));
                Some(Effect::Put(replaced))
            }
            Step::Delete { keys, previous } => {
                let deleted =
                    list(&self.now, &Range { detail: *previous, ..Range::of(keys.clone()) });
                self.now
                    .clone()
                    .keys()
                    .filter(|key| keys.contains(key))
                    .for_each(|key| self.change(key, None));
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
            let mut records: Vec<_> = self
                .before
                .iter()
                .filter(|(key, _)| compare.keys.contains(key))
                .map(|(_, it)| Some(it))
                .collect();
            records.resize(records.len().max(1), None);
            let found = records
                .into_iter()
                .find(|it| !compare.holds(*it, it.map_or(&[], |it| &it.value)))?;
            Some(Effect::Otherwise { compare: number, found: found.map(|it| it.revision) })
        };
        (0..).zip(compares).find_map(failure).unwrap_or(Effect::Then)
    }

    fn record(
        &self,
        old: Option<&Record>,
        value: Option<&Bytes>,
        lifetime: Lifetime,
    ) -> Option<Record> {
        let (lease, ttl) = match lifetime {
            Lifetime::Unlimited => (None, None),
            Lifetime::Ttl(_) => (None, Some(Default::default())),
            Lifetime::Lease(lease) => (Some(lease), None),
            Lifetime::Unchanged => (old?.lease, old?.ttl),
        };
        Some(Record {
            revision: self.revision,
            created: old.map_or(self.revision, |it| it.created),
            version: old.map_or(1, |it| it.version + 1),
            lease,
            value: value.or_else(|| Some(&old?.value))?.clone(),
            ttl,
        })
    }

    fn change(&mut self, key: &Bytes, record: Option<Record>) {
        let change =
            KeyChange { revision: self.revision, key: key.clone(), record, previous: None };
        apply(&mut self.now, &change);
        self.changes.push(change);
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
pub(super) fn list(records: &Records, range: &Range) -> Listing {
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
