//! The history of a shard, from which watches and reads of earlier revisions are answered.
//!
//! Each change of a key adds an *event* to the store, under its revision and its position within that revision. The
//! record that the change has replaced is kept, too. This file removes old events, and [`changes`] reads them.
//!
//! *Compacting* only raises the oldest revision that may be read. The events are removed by *ticks*, which are entries
//! that the leader appends by itself. Each tick removes a limited number, so no step takes long, and all replicas
//! remove the same ones. Ticks also remove what exceeds the *retention*, a limit on the age and size of the history.
//!
//! Clients watch from the revision that they have just read or compacted to, so its events usually stay. But one delete
//! may have replaced all the data. So the changes of such a revision are *discarded* if they take much space: it can
//! still be read, but a watch of it is refused as compacted. If it is the latest revision, an empty one follows it, so
//! that a client which reads again finds a revision from which it can watch.
//!
//! A `View` is the state of a shard as of the last applied entry. A `Draft` collects the changes of the next entry.

mod changes;

pub(in crate::strong) use self::changes::Bounds;
use super::pending_effects::Draft;
use super::{Failure, View};
use crate::format::strong::{Discarded, Event, EventPlace, EventWithOldValue, History};
use crate::format::{self, Record as _};
use crate::model::error::{Conflict, ReadFault};
use crate::model::id::{Revision, ShardId};
use crate::model::request::RECORD_BYTES;
use crate::model::time::{LogTime, Micros};
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::storage::{Direction, Item, Scan, Store};
use crate::strong::command::Retention;
use crate::strong::store_key;

/// The *slack* is the retention divided by this. It keeps ticks rare.
///
/// With a retention of 8 hours and 8 MiB, a tick is due once the oldest event is 9 hours old, or the history exceeds
/// 8 MiB. A tick then removes events until the history is within 8 hours and 7 MiB.
const SLACK_DIVISOR: u64 = 8;

/// The changes of the latest revision stay at least this long whatever the retention is, so that watches get them.
const LATEST_AGE_MIN: Micros = Micros::from_millis(5_000);

const UNDECODABLE: ReadFault = ReadFault::Undecodable("the history of a shard");

impl History {
    /// Accounts for an event that is being stored.
    pub(super) fn add(&mut self, revision: Revision, event: &Event) {
        if self.first.is_none() {
            self.first = Some((revision, event.at));
        }
        self.bytes += event.bytes();
    }

    /// Makes `revision` the oldest one that can be read. `current` is the latest revision of the shard.
    pub(super) fn compact(
        &mut self,
        revision: Revision,
        current: Revision,
    ) -> Result<(), Conflict> {
        if revision <= self.oldest {
            return Err(Conflict::Compacted { oldest: self.oldest });
        }
        if current < revision {
            return Err(Conflict::FutureRevision { current });
        }
        self.oldest = revision;
        Ok(())
    }

    /// The oldest revision whose changes can be watched.
    pub(super) fn oldest_watchable(&self) -> Revision {
        self.oldest.max(self.discarded.0.next())
    }

    /// Whether all events belong to the `current` revision, and are beyond the retention.
    pub(super) fn has_only_outdated(
        &self,
        current: Revision,
        retention: Retention,
        now: LogTime,
    ) -> bool {
        let Some((revision, at)) = self.first else { return false };
        revision == current && at + LATEST_AGE_MIN <= now && self.exceeds(retention, at, now)
    }

    /// Whether a tick is due to remove some of the history.
    pub(super) fn has_excess(&self, current: Revision, retention: Retention, now: LogTime) -> bool {
        let Some((revision, at)) = self.first else { return false };
        let age_with_slack = Micros(retention.age.0 + retention.age.0 / SLACK_DIVISOR);
        self.should_drop(revision, at, current, Retention { age: age_with_slack, ..retention }, now)
    }

    /// Whether the oldest event, which has this revision and was made at the time `at`, should be removed.
    fn should_drop(
        &self,
        revision: Revision,
        at: LogTime,
        current: Revision,
        retention: Retention,
        now: LogTime,
    ) -> bool {
        let is_compacted = revision < self.oldest_watchable();
        is_compacted || (revision < current && self.exceeds(retention, at, now))
    }

    /// Whether the history is too large, or its oldest event, which was made at the time `at`, is too old.
    fn exceeds(&self, retention: Retention, at: LogTime, now: LogTime) -> bool {
        at + retention.age <= now || self.bytes > retention.bytes
    }
}

/// An event as the store has it.
struct StoredEvent {
    revision: Revision,
    event: Event,
    /// Where the value of the replaced record is, if that is large and is kept.
    old_value: Option<EventPlace>,
}

impl StoredEvent {
    fn of(item: &Item<'_>) -> Result<Self, ReadFault> {
        let (number, _) = store_key::parse_numbered(item.key).ok_or(UNDECODABLE)?;
        let revision = Revision(number);

        if item.value.first() == Some(&EventWithOldValue::TAG) {
            let EventWithOldValue { event, old_value } =
                format::decode(item.value).map_err(|_| UNDECODABLE)?;
            return Ok(Self { revision, event, old_value: Some(old_value) });
        }
        let event = format::decode(item.value).map_err(|_| UNDECODABLE)?;
        Ok(Self { revision, event, old_value: None })
    }
}

impl Event {
    /// The approximate size in the store. An old value is stored under a second copy of the key.
    fn bytes(&self) -> u64 {
        let has_old_value = self.old_bytes > 0;
        let records = if has_old_value { 2 } else { 1 };
        let bytes_per_record = RECORD_BYTES / 2 + self.key.len() as u64;
        records * bytes_per_record + self.old_bytes
    }
}

impl View<'_> {
    /// Whether the events of a revision, with the records that they have replaced, take more than `bytes_max`.
    fn is_revision_larger(&self, revision: Revision, bytes_max: u64) -> Result<bool, ReadFault> {
        let mut bytes = 0;
        let first = store_key::history(self.shard, revision, 0);
        let end = store_key::history(self.shard, revision.next(), 0);
        let mut scan = self.store.scan(&first, Some(&end), Direction::Forward);
        while let Some(item) = scan.next(self.disk)? {
            bytes += StoredEvent::of(&item)?.event.bytes();
            if bytes > bytes_max {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Draft {
    /// Makes `revision` the oldest one that can be read, and discards its changes if they take more than
    /// `kept_bytes_max`. Ticks remove them later.
    pub(super) fn compact_whole(
        &mut self,
        view: &View<'_>,
        revision: Revision,
        kept_bytes_max: u64,
    ) -> Result<(), Failure> {
        let current = self.info.revision;
        let history = &mut self.info.history;
        let has_changes = (history.oldest_watchable()..=current).contains(&revision);
        let is_large = has_changes && view.is_revision_larger(revision, kept_bytes_max)?;
        if !is_large {
            return Ok(history.compact(revision, current)?);
        }

        // The revision may be the oldest one already, as after a delete on a full disk.
        history.oldest = revision;
        history.discarded = Discarded(revision);
        self.batch
            .put_record(store_key::kind(self.shard, store_key::DISCARDED), &history.discarded);
        if revision == current {
            self.info.revision = current.next();
        }
        Ok(())
    }

    /// Removes up to `events_max` of the oldest events, as far as they are compacted or exceed the retention. The scan
    /// may begin at `first_event`, because no event is before that place.
    pub(super) fn remove_history(
        &mut self,
        view: &View<'_>,
        first_event: EventPlace,
        retention: Retention,
        events_max: u32,
    ) -> Result<(), ReadFault> {
        let slack_bytes = retention.bytes / SLACK_DIVISOR;
        let retention = Retention { bytes: retention.bytes - slack_bytes, ..retention };
        let should_drop = |history: &History, revision, at| {
            history.should_drop(revision, at, view.info.revision, retention, view.now)
        };

        let history = &mut self.info.history;
        let Some((first_revision, made_at)) = history.first else { return Ok(()) };
        if !should_drop(history, first_revision, made_at) {
            return Ok(());
        }

        // An earlier tick may have removed the first events of this revision. Begin after them.
        let position =
            if first_event.revision == first_revision { first_event.position } else { 0 };
        let mut scan = events(self.shard, first_revision, position, view.store);
        let mut removed = 0;
        // The history is empty afterwards, unless the loop finds an event that stays.
        history.first = None;
        while let Some(item) = scan.next(view.disk)? {
            let StoredEvent { revision, event, old_value } = StoredEvent::of(&item)?;
            if removed == events_max || !should_drop(history, revision, event.at) {
                history.first = Some((revision, event.at));
                self.first_event = EventPlace { revision, position: position_of(&item) };
                break;
            }

            self.batch.remove(item.key);
            if event.old_bytes > 0 {
                self.batch.remove(store_key::old(self.shard, &event.key, revision));
            }
            if let Some(place) = old_value
                && !is_injected(Bug::OldValueKept)
            {
                self.batch.remove(store_key::large_value(self.shard, place));
            }
            // A revision that lacks even one event can no longer be watched. Its other events now count as compacted.
            // A discarded revision counts as such already, and stays readable.
            if revision != history.discarded.0 {
                history.oldest = history.oldest.max(revision.next());
            }
            history.bytes -= event.bytes();
            self.removed_history += event.bytes();
            removed += 1;
        }
        Ok(())
    }
}

/// Scans the events from a position in a revision on.
fn events(shard: ShardId, revision: Revision, position: u32, store: &Store) -> Scan<'_> {
    store.scan_prefix(
        &store_key::kind(shard, store_key::HISTORY),
        &store_key::history(shard, revision, position),
    )
}

/// The position of an event within its revision, with which its store key ends.
fn position_of(event: &Item<'_>) -> u32 {
    event.key.last_chunk().map_or(0, |position| u32::from_be_bytes(*position))
}
