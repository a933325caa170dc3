//! Carries out a transaction: a list of steps that compare, read, put and delete keys of one shard.
//!
//! A [`Run`] goes through the steps. It reads the shard through a `View`, and collects the changes in a `Draft`, which
//! the caller drops if the transaction is refused. Its [`Cost`] counts the keys and bytes that it touches, and refuses
//! it if they exceed the `WorkLimit`. That depends only on the replicated state, so all replicas decide alike.
//!
//! A delete that needs only the number of its keys can be of any size. It removes a first *portion* of them, and
//! *defers* the rest to later entries of the log ([`super::deletions`]). The delete is *open* until they have removed
//! it all. Meanwhile, the rest is *hidden*: still in the store, and costly to scan, but invisible to reads.
//!
//! Scans must also skip the store's tombstones, whose number differs between replicas. So that work has a separate
//! check, `check_work_limit`, which one replica makes before the transaction enters the log.

mod cost;

use alloc::vec::Vec;

use bytes::Bytes;

use self::cost::Cost;
pub(in crate::strong) use self::cost::Deferral;
use super::deletions::OPEN_MAX;
use super::large_values::ListingDraft;
use super::pending_effects::Draft;
use super::selection::{Selection, Taken};
use super::{Failure, View};
use crate::format::key_record::{KeyRecord, Value, full_size};
use crate::format::strong::Portion;
use crate::model::auth::KeyRange;
use crate::model::error::{Conflict, Invalid, RequestError};
use crate::model::id::Revision;
use crate::model::request::strong::{
    Compare, Detail, Effect, Lifetime, Listing, Operand, Outcome, Range, Scope, Step, Transaction,
};
use crate::strong::store_key::End;

/// The result of one comparison.
enum Verdict {
    Holds,
    /// `found` is the revision of the first record that fails. `None` if the range has no record.
    Fails {
        found: Option<Revision>,
    },
}

/// A transaction in progress.
struct Run<'a, 'v> {
    draft: &'a mut Draft,
    view: &'a mut View<'v>,
    effects: Vec<Effect>,
    cost: Cost,
    /// How much more this entry may remove for deletes that can be deferred. These deletes do not add to the cost.
    /// `None` if the entry can defer nothing.
    portion: Option<Portion>,
    /// How many deletes have left some of their keys to later entries.
    deferred: usize,
}

impl Draft {
    /// Adds the changes of a transaction, as one revision.
    pub(super) fn transact(
        &mut self,
        view: &mut View<'_>,
        transaction: &Transaction,
        scope: &Scope,
    ) -> Result<Outcome, Failure> {
        // The caller may use a lease only if all keys of that lease are within its rights, the `scope`.
        let mut leases: Vec<_> = transaction.leases().collect();
        leases.sort_unstable();
        leases.dedup();
        for lease in leases {
            view.check_scope(lease, scope)?;
        }

        // A step that follows a write must see that write. Only then must the draft keep its changes readable.
        let all_but_last = transaction.0.split_last().map_or(&[][..], |(_, earlier)| earlier);
        self.is_read_again = all_but_last.iter().any(Step::writes);

        let portion = self.portion;
        let cost = Cost::new(view.work_limit);
        let mut run = Run { draft: self, view, effects: Vec::new(), cost, portion, deferred: 0 };
        let result = run.steps(&transaction.0);
        let Run { effects, deferred, cost, .. } = run;
        // The work limit also records whether a check has come near it, which causes a warning. Hand that record back
        // to the view, unless hidden records have inflated the cost.
        if !cost.will_shrink {
            view.work_limit = cost.work_limit;
        }
        result?;

        // The client must try again later in two cases. Either too many deferred deletes are open. Or the transaction
        // has changed nothing yet, because the first portion of its delete had only hidden records. It is then unknown
        // whether the delete removes any key, and so whether the transaction gets a revision.
        let are_too_many_open = self.deletions.open.len() > OPEN_MAX;
        if deferred > 0 && (are_too_many_open || !self.has_changes()) {
            return Err(RequestError::Busy.into());
        }

        self.end_revision();
        Ok(Outcome { revision: self.info.revision, effects })
    }
}

impl View<'_> {
    /// Carries out a transaction that cannot write.
    pub(in crate::strong) fn transact(
        &mut self,
        transaction: &Transaction,
    ) -> Result<Outcome, Failure> {
        assert!(!transaction.writes(), "writes pass through the log");
        // The draft stays empty, so it does not matter whether it would keep history.
        let keeps_history = true;
        let mut draft = Draft::new(self.shard, self.info, &self.deletions, keeps_history);
        let limit_before = self.work_limit;
        let result = match self.check_work_limit(transaction, Deferral::Impossible) {
            Ok(()) => draft.transact(self, transaction, &Scope::ALL),
            Err(conflict) => Err(conflict.into()),
        };

        // Coming near the work limit causes a warning. A read of a range needs none, because the client can read the
        // range in parts instead. So restore the limit, and with it the record of whether it was near.
        let reads_range =
            |step: &Step| matches!(step, Step::Read(range) if range.keys.only_key().is_none());
        if transaction.0.iter().any(reads_range) {
            self.work_limit = limit_before;
        }

        // `Busy` would tell the client to wait until the hidden records are gone. Reading in parts works at once, so
        // report that the read is too large instead.
        result.map_err(|failure| match failure {
            Failure::Refused(RequestError::Busy) => Conflict::TooMuchData.into(),
            failure => failure,
        })
    }
}

impl Run<'_, '_> {
    /// Carries out steps in order. The list is flat: an `If` is followed by the steps of its two branches, and then by
    /// the rest. For any other step, both branches are empty.
    fn steps(&mut self, mut steps: &[Step]) -> Result<(), Failure> {
        while let Some((step, following)) = steps.split_first() {
            let [then, otherwise, rest] =
                step.branches(following).ok_or_else(|| RequestError::from(Invalid::Nesting))?;
            let effect = match step {
                Step::If { compares, .. } => self.choose(compares)?,
                Step::Read(range) => Effect::Read(self.read(range)?),
                Step::Put { key, value, lifetime, previous } => {
                    Effect::Put(self.put(key, value.as_ref(), *lifetime, *previous)?)
                }
                Step::Delete { keys, previous } => Effect::Delete(self.delete(keys, *previous)?),
            };

            // Only an `If` has branches. After any other step, this runs an empty list.
            let branch = if effect == Effect::Then { then } else { otherwise };
            self.effects.push(effect);
            self.steps(branch)?;
            steps = rest;
        }
        Ok(())
    }

    /// Decides which branch of an `If` is taken. The comparisons see the state before the transaction.
    fn choose(&mut self, compares: &[Compare]) -> Result<Effect, Failure> {
        for (number, compare) in (0..).zip(compares) {
            if let Verdict::Fails { found } = self.compare(compare)? {
                return Ok(Effect::Otherwise { compare: number, found });
            }
        }
        Ok(Effect::Then)
    }

    /// Tests all records of a comparison's range.
    fn compare(&mut self, compare: &Compare) -> Result<Verdict, Failure> {
        let before = Some(self.view.info.revision);
        let now = self.view.now;
        let tests_value = matches!(compare.operand, Operand::Value(_));

        // Find the first record that fails. The large values before it are only noted, to be read together.
        let mut is_empty = true;
        let mut failing = None;
        let mut untested_records = Vec::new();
        let mut untested_values = Vec::new();
        self.for_each_record(&compare.keys, before, &mut |_, encoded, _| {
            let stored = KeyRecord::decode(encoded)?;
            is_empty = false;
            if failing.is_some() {
                return Ok(());
            }

            let record = stored.for_client_without_value(now);
            let value = match stored.value {
                Value::Inline(value) => value,
                Value::Large(reference) if tests_value => {
                    untested_records.push(record);
                    untested_values.push(reference);
                    return Ok(());
                }
                Value::Large(_) => &[],
            };
            if !compare.holds(Some(&record), value) {
                failing = Some(stored.revision);
            }
            Ok(())
        })?;

        let mut failing_earlier = None;
        self.view.visit_large_values(&untested_values, |index, value| {
            let record = &untested_records[index];
            if failing_earlier.is_none() && !compare.holds(Some(record), value) {
                failing_earlier = Some(record.revision);
            }
        })?;

        // A range without records is compared like one absent key.
        let found = failing_earlier.or(failing);
        let fails = found.is_some() || (is_empty && !compare.holds(None, &[]));
        Ok(if fails { Verdict::Fails { found } } else { Verdict::Holds })
    }

    fn read(&mut self, range: &Range) -> Result<Listing, Failure> {
        let mut listing = ListingDraft::default();
        let now = self.view.now;
        self.for_each_record(&range.keys, range.revision, &mut |key, encoded, cost| {
            cost.returned_bytes += listing.add(range, key, encoded, now)?;
            Ok(())
        })?;
        Ok(listing.with_values(self.view)?.finished(range))
    }

    /// Writes a key. Returns the record that it has replaced, in as much detail as `previous` asks for.
    fn put(
        &mut self,
        key: &Bytes,
        value: Option<&Bytes>,
        lifetime: Lifetime,
        previous: Detail,
    ) -> Result<Listing, Failure> {
        // A record that a deferred delete hides counts as absent, and is removed before the key is written again.
        let old = match self.view.encoded_record(key, self.view.info.revision)? {
            Some(old) => self.draft.remove_if_hidden(self.view, key, old)?,
            None => None,
        };

        // A put may keep the value or the lifetime of the old record, which must then exist.
        let kept = || -> Result<KeyRecord<'_>, Failure> {
            let encoded = old.as_deref().ok_or(Conflict::NothingToKeep)?;
            Ok(KeyRecord::decode(encoded)?)
        };
        let value = match value {
            Some(value) => value.clone(),
            None => self.view.record_with_value(&kept()?)?.value,
        };
        let end = match lifetime {
            Lifetime::Unlimited => End::Never,
            Lifetime::Ttl(ttl) => End::At(self.view.now + ttl),
            Lifetime::Lease(lease) => End::With(lease),
            Lifetime::Unchanged => kept()?.end,
        };

        let mut listing = ListingDraft::default();
        self.change(key, old.as_ref(), Some((value, end)), &mut listing, previous)?;
        Ok(listing.with_values(self.view)?)
    }

    /// Deletes a range. A part of it may be deferred if only the number of the deleted keys is wanted.
    fn delete(&mut self, keys: &KeyRange, previous: Detail) -> Result<Listing, Failure> {
        match (previous, &mut self.portion) {
            (Detail::Count, Some(portion)) => {
                let selection = Selection { keys: keys.clone(), lease: None };
                let taken = selection.take(self.view, portion)?;
                self.delete_taken_and_defer_rest(taken)
            }
            _ => self.delete_at_once(keys, previous),
        }
    }

    /// Deletes a whole range in this entry.
    fn delete_at_once(&mut self, keys: &KeyRange, previous: Detail) -> Result<Listing, Failure> {
        let mut found = Vec::new();
        let mut bytes = 0;
        self.for_each_record(keys, None, &mut |key, encoded, cost| {
            bytes += full_size(encoded);
            found.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(encoded)));

            // Stop collecting as soon as deleting these records would cost too much.
            cost.check_before_replacing(bytes)
        })?;

        let mut listing = ListingDraft::default();
        for (key, old) in found {
            self.change(&key, Some(&old), None, &mut listing, previous)?;
        }
        Ok(listing.with_values(self.view)?)
    }

    fn delete_taken_and_defer_rest(
        &mut self,
        Taken { records, rest }: Taken,
    ) -> Result<Listing, Failure> {
        let mut listing = Listing { more: rest.is_some(), ..Listing::default() };

        for (key, old) in records {
            // Skip a key that is deleted already, by an earlier step or by a deferred delete. A transaction never puts
            // and deletes the same key, so any key in `written` was deleted.
            let is_deleted = self.draft.written.contains_key(&key)
                || self.draft.deletions.hides(&key, &old, self.view.info.revision.next())?;
            if !is_deleted {
                self.draft.change(self.view, &key, Some(&old), None)?;
                listing.count += 1;
            }
        }

        if let Some(rest) = rest {
            self.deferred += 1;
            if OPEN_MAX < self.deferred {
                // Waiting would not help: this transaction alone defers more deletes than may be open.
                return Err(Conflict::TooMuchData.into());
            }
            self.draft.defer(self.view, rest)?;
        }
        Ok(listing)
    }

    /// Gives a key the `new` value and end of life, or deletes it. Adds its `old` record to the cost and to `listing`.
    fn change(
        &mut self,
        key: &Bytes,
        old: Option<&Bytes>,
        new: Option<(Bytes, End)>,
        listing: &mut ListingDraft,
        detail: Detail,
    ) -> Result<(), Failure> {
        if let Some(old) = old {
            self.cost.replace(old);
            // A listing takes the options of a read. Here, only the `detail` is chosen.
            let range = Range { detail, ..Range::of(KeyRange::ALL) };
            self.cost.returned_bytes += listing.add(&range, key, old, self.view.now)?;
            self.cost.check()?;
        }
        self.draft.change(self.view, key, old, new)
    }

    /// Visits the encoded records of a range that are not hidden, and charges all records to the cost. With a
    /// `revision`, these are the records at that revision. Without one, they include this transaction's changes so far.
    fn for_each_record(
        &mut self,
        keys: &KeyRange,
        revision: Option<Revision>,
        visit: &mut Visitor<'_>,
    ) -> Result<(), Failure> {
        let at = self.view.revision_to_read(revision)?;
        // Without a revision, the deletes that this transaction has deferred hide records, too. They belong to the
        // revision that is being made, so look from there.
        let seen_at = revision.unwrap_or_else(|| at.next());
        let deletions = &self.draft.deletions;
        let cost = &mut self.cost;

        // Charges a record to the cost, and visits it unless it is deleted (`None`) or hidden.
        let mut examine = |key: &[u8], encoded: Option<&[u8]>| {
            let Some(encoded) = encoded else { return Ok(()) };
            cost.examine(encoded);
            if !deletions.hides(key, encoded, seen_at)? {
                visit(key, encoded, cost)?;
            } else if deletions.hides(key, encoded, at)? {
                // An earlier revision has deleted the record, not this transaction.
                cost.will_shrink = true;
            }
            cost.check()
        };

        // Merge the transaction's own changes with the stored records, in the order of their keys. A read at a given
        // revision sees none of these changes.
        let mut own_changes = self
            .draft
            .written
            .range::<Bytes, _>(&keys.from..)
            .take_while(|(key, _)| revision.is_none() && keys.contains(key))
            .peekable();
        // The scan needs no budget here: `check_work_limit` has already bounded it.
        let mut unlimited = usize::MAX;
        self.view.walk(keys, at, &mut unlimited, &mut |key, encoded| {
            // Visit the own changes up to this key first. A change of the key itself replaces the stored record.
            let mut is_replaced = false;
            while let Some((changed, record)) =
                own_changes.next_if(|(changed, _)| changed.as_ref() <= key)
            {
                examine(changed, record.as_deref())?;
                is_replaced = changed == key;
            }
            if !is_replaced {
                examine(key, Some(encoded))?;
            }
            Ok(true)
        })?;
        for (key, record) in own_changes {
            examine(key, record.as_deref())?;
        }
        Ok(())
    }
}

/// Gets a key with its encoded record, and may add to the cost.
type Visitor<'a> = dyn FnMut(&[u8], &[u8], &mut Cost) -> Result<(), Failure> + 'a;
