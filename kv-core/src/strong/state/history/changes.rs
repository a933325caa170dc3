//! Answers watches from the history of a shard.
//!
//! Each change of a key has left an *event* in the store, under its revision and its position within that revision. An
//! event names only the key, so the records that it wrote and replaced are looked up afterwards.
//!
//! A watch normally gets whole revisions. A revision is *divided* if it is too large for one answer, or if a large
//! delete still adds events to it. The watch reads it in parts, once it is complete.
//!
//! A `View` is the state of a shard as of the last applied entry.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::{StoredEvent, UNDECODABLE, events, position_of};
use crate::format::key_record::KeyRecord;
use crate::format::strong::{Event, Portion};
use crate::model::auth::KeyRange;
use crate::model::error::Conflict;
use crate::model::id::Revision;
use crate::model::request::RECORD_BYTES;
use crate::model::request::strong::{KeyChange, StrongReply};
use crate::strong::state::{Failure, View};
use crate::strong::store_key;

/// The approximate limits of one answer to a watch.
#[derive(Clone, Copy, Debug)]
pub(in crate::strong) struct Bounds {
    /// The most changes in the answer.
    pub(in crate::strong) changes: u32,
    /// The size of these changes, with their keys and values.
    pub(in crate::strong) bytes: u64,
    /// The events that may be examined, including those of other keys.
    pub(in crate::strong) events: usize,
    /// How large a revision may be without being divided.
    pub(in crate::strong) undivided_max: Portion,
}

/// Collects the events of the watched keys for one answer, revision by revision.
struct RevisionCollector<'a> {
    keys: &'a KeyRange,
    bounds: Bounds,
    found: Vec<(Revision, Event)>,
    /// The size that the changes of the found events will have at least.
    bytes: u64,
    examined: usize,
    /// The revision whose events are being read.
    open_revision: Option<Revision>,
    /// The revision that was read before the open one.
    last_complete: Option<Revision>,
    /// How many more events and bytes the open revision may have before it counts as divided.
    room_in_revision: Portion,
}

impl<'a> RevisionCollector<'a> {
    fn new(keys: &'a KeyRange, bounds: Bounds) -> Self {
        Self {
            keys,
            bounds,
            found: Vec::new(),
            bytes: 0,
            examined: 0,
            open_revision: None,
            last_complete: None,
            room_in_revision: bounds.undivided_max,
        }
    }

    fn open(&mut self, revision: Revision) {
        self.last_complete = self.open_revision;
        self.open_revision = Some(revision);
        self.room_in_revision = self.bounds.undivided_max;
    }

    fn examine(&mut self, revision: Revision, event: Event) {
        self.examined += 1;
        if self.keys.contains(&event.key) {
            self.room_in_revision.spend(event.key.len() as u64 + event.old_bytes);
            self.bytes += RECORD_BYTES + event.key.len() as u64;
            self.found.push((revision, event));
        } else {
            // The event of another key counts as an event, but without its bytes.
            self.room_in_revision.spend(0);
        }
    }

    fn is_full(&self) -> bool {
        self.found.len() >= self.bounds.changes as usize
            || self.bytes >= self.bounds.bytes
            || self.examined >= self.bounds.events
    }

    fn discard_after(&mut self, last_kept: Revision) {
        let kept = self.found.partition_point(|(revision, _)| *revision <= last_kept);
        self.found.truncate(kept);
    }
}

impl View<'_> {
    /// Refuses a watch of the changes after a revision if some of them are compacted.
    pub(in crate::strong) fn check_watch(&self, after: Revision) -> Result<(), Conflict> {
        let oldest = self.info.history.oldest_watchable();
        if after.next() < oldest { Err(Conflict::Compacted { oldest }) } else { Ok(()) }
    }

    /// Answers a watch with the changes of `keys` after the revision `after`. The answer has only whole revisions, and
    /// says up to which one it is complete. If the very next revision is divided, the answer is `Divided` instead.
    pub(in crate::strong) fn changes(
        &mut self,
        keys: &KeyRange,
        after: Revision,
        bounds: Bounds,
    ) -> Result<StrongReply, Failure> {
        self.check_watch(after)?;

        let mut collector = RevisionCollector::new(keys, bounds);
        let mut scan = events(self.shard, after.next(), 0, self.store);
        let upto = loop {
            let Some(item) = scan.next(self.disk)? else { break self.info.revision };
            let StoredEvent { revision, event, .. } = StoredEvent::of(&item)?;

            if collector.open_revision != Some(revision) {
                // A full answer ends only here, between two revisions, and has at least one whole revision.
                match collector.open_revision {
                    Some(complete) if collector.is_full() => break complete,
                    _ => collector.open(revision),
                }
            }

            let is_too_large = collector.room_in_revision.is_used_up();
            let is_still_growing = self.deletions.may_extend(revision, keys);
            if is_too_large || is_still_growing {
                let Some(complete) = collector.last_complete else {
                    return Ok(StrongReply::Divided(revision));
                };
                collector.discard_after(complete);
                break complete;
            }

            collector.examine(revision, event);
        };

        let (changes, cut_at) = self.with_records(collector.found, bounds.bytes)?;
        Ok(StrongReply::Changes { changes, upto: cut_at.unwrap_or(upto) })
    }

    /// Reads a part of a divided revision: the changes of `keys` from `first_position` on. Also returns the position at
    /// which the next part begins, if there is one.
    ///
    /// Set `counts_previous` if the caller will add the replaced records, so that their size counts towards the bounds.
    pub(in crate::strong) fn changes_of(
        &mut self,
        keys: &KeyRange,
        revision: Revision,
        first_position: u32,
        counts_previous: bool,
        bounds: Bounds,
    ) -> Result<(Vec<KeyChange>, Option<u32>), Failure> {
        // These calls only refuse a revision that is compacted, or in the future.
        self.check_watch(revision.previous())?;
        self.revision_to_read(Some(revision))?;
        if self.deletions.may_extend(revision, keys) {
            // The revision is not complete yet, so the watch must ask for the same part again.
            return Ok((Vec::new(), Some(first_position)));
        }

        let mut found = Vec::new();
        let mut bytes = 0;
        let mut examined = 0;
        let mut next_position = None;
        let mut scan = events(self.shard, revision, first_position, self.store);
        while let Some(item) = scan.next(self.disk)? {
            let StoredEvent { revision: event_revision, event, .. } = StoredEvent::of(&item)?;
            if event_revision != revision {
                break;
            }
            let is_full = found.len() >= bounds.changes as usize
                || bytes >= bounds.bytes
                || examined >= bounds.events;
            if is_full {
                next_position = Some(position_of(&item));
                break;
            }

            examined += 1;
            if keys.contains(&event.key) {
                bytes += RECORD_BYTES + event.key.len() as u64;
                if counts_previous {
                    bytes += event.old_bytes;
                }
                found.push((revision, event));
            }
        }

        // All these events have the same revision, so `with_records` drops none of them.
        let (changes, _) = self.with_records(found, bounds.bytes)?;
        Ok((changes, next_position))
    }

    /// Turns events into changes, by looking up the record that each has written.
    ///
    /// Once the changes reach `bytes_max`, this completes the current revision and drops the later ones. It then also
    /// returns the last revision that is left.
    fn with_records(
        &mut self,
        found: Vec<(Revision, Event)>,
        bytes_max: u64,
    ) -> Result<(Vec<KeyChange>, Option<Revision>), Failure> {
        let written = found.iter().filter(|(_, event)| !event.is_delete);
        self.expect_lookups(written.map(|(_, event)| event.key.as_ref()))?;

        let mut changes: Vec<KeyChange> = Vec::new();
        let mut large_values = Vec::new();
        let mut bytes = 0;
        let mut cut_at = None;
        for (revision, Event { key, is_delete, at, .. }) in found {
            if bytes >= bytes_max
                && let Some(last) = changes.last()
                && last.revision < revision
            {
                cut_at = Some(last.revision);
                break;
            }

            let mut record = None;
            if !is_delete {
                let encoded = self.encoded_record(&key, revision)?.ok_or(UNDECODABLE)?;
                let written = KeyRecord::decode(&encoded)?;
                bytes += written.value_bytes();
                large_values.push(written.large_value());
                record = Some(written.for_client(at));
            }
            bytes += RECORD_BYTES + key.len() as u64;
            changes.push(KeyChange { revision, key, record, previous: None });
        }

        let records = changes.iter_mut().filter_map(|change| change.record.as_mut());
        self.fill_in(records.zip(large_values))?;
        Ok((changes, cut_at))
    }

    /// Adds to each change the record that it has replaced, if there was one and it is still kept.
    ///
    /// Once these records reach `bytes_max`, this completes the current revision and drops the later changes. It then
    /// returns the last revision that is left. `None` means that no change was dropped.
    pub(in crate::strong) fn add_previous(
        &mut self,
        changes: &mut Vec<KeyChange>,
        bytes_max: u64,
    ) -> Result<Option<Revision>, Failure> {
        let shard = self.shard;
        let old_key = |change: &KeyChange| store_key::old(shard, &change.key, change.revision);
        self.store.expect_lookups(changes.iter().map(old_key), self.disk)?;

        let mut large_values = Vec::new();
        let mut bytes = 0;
        let mut last_revision = None;
        let mut cut_at = None;
        for change in changes.iter_mut() {
            if bytes >= bytes_max && last_revision < Some(change.revision) {
                cut_at = last_revision;
                break;
            }
            last_revision = Some(change.revision);

            let has_created_key = change.record.as_ref().is_some_and(|record| record.version == 1);
            if !has_created_key && let Some(encoded) = self.look_up(&old_key(change))? {
                let replaced = KeyRecord::decode(&encoded)?;
                bytes += replaced.value_bytes();
                large_values.push(replaced.large_value());
                change.previous = Some(Box::new(replaced.for_client(self.now)));
            }
        }

        if let Some(last_kept) = cut_at {
            changes.retain(|change| change.revision <= last_kept);
        }
        let records = changes.iter_mut().filter_map(|change| change.previous.as_deref_mut());
        self.fill_in(records.zip(large_values))?;
        Ok(cut_at)
    }
}
