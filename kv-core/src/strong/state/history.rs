//! The history of a shard, from which watches and reads of earlier revisions are answered.
//!
//! Each change of a key adds an *event* to the store, under its revision and its position within that revision. The
//! record that the change has replaced is kept, too. This file removes old events, and [`changes`] reads them.
//!
//! *Compacting* only raises the oldest revision that may be read. The events are removed by *ticks*, which are entries
//! that the leader appends by itself. Each tick removes a limited number, so no step takes long, and all replicas
//! remove the same ones. Ticks also remove what exceeds the *retention*, a limit on the age and size of the history.
//! The last revision always stays, because clients watch from the revision that they have just read.
//!
//! A `View` is the state of a shard as of the last applied entry. A `Draft` collects the changes of the next entry.

mod changes;

pub(in crate::strong) use self::changes::Bounds;
use super::View;
use super::pending_effects::Draft;
use crate::format::strong::{Event, EventPlace, EventWithOldValue, History};
use crate::format::{self, Record as _};
use crate::model::error::{Conflict, ReadFault};
use crate::model::id::{Revision, ShardId};
use crate::model::request::RECORD_BYTES;
use crate::model::time::{LogTime, Micros};
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::storage::{Item, Scan, Store};
use crate::strong::command::Retention;
use crate::strong::store_key;

/// The *slack* is the retention divided by this. It keeps ticks rare.
///
/// With a retention of 8 hours and 8 MiB, a tick is due once the oldest event is 9 hours old, or the history exceeds
/// 8 MiB. A tick then removes events until the history is within 8 hours and 7 MiB.
const SLACK_DIVISOR: u64 = 8;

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
        let is_compacted = revision < self.oldest;
        let exceeds_retention = at + retention.age <= now || self.bytes > retention.bytes;
        is_compacted || (revision < current && exceeds_retention)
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

impl Draft {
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
            history.oldest = history.oldest.max(revision.next());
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
