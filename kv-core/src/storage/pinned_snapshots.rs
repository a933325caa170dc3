//! The states that a node keeps readable for backups.
//!
//! A backup reads keys in many *pages*, one per request, and all pages must show the same moment. So it first creates a
//! *pin*: a snapshot of the store, with the ranges of keys to read. Each page comes with a cursor, which names the pin
//! and the key at which the next page begins. A pin keeps the store from freeing replaced values, so it ends with its
//! last page, or when nobody has read it for a while.
//!
//! The store keeps a large value of `strong` apart from the record of its key. A page has it inside that record.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::task::{Poll, ready};

use bytes::Bytes;

use crate::format::backup::Page;
use crate::format::key_record::{self, ValueKey};
use crate::format::{self, Entry};
use crate::model::error::{ReadFault, RequestError, Unavailable};
use crate::model::id::{LogPosition, NodeId};
use crate::model::limit::Limit;
use crate::model::request::ReplyLimit;
use crate::model::request::export::{ExportCursor, ExportPage};
use crate::model::settings::Settings;
use crate::model::time::{Micros, Mono};
use crate::storage::disk::Disk;
use crate::storage::table::successor;
use crate::storage::{Direction, Snapshot, Step, Store, Waits};

/// How long a pin lasts without a read, and how long a page may take to arrive.
pub const TIMEOUT: Micros = Micros::from_millis(60_000);

/// The most pins on a node. A further pin replaces the one that has been idle for the longest time.
const PINS_MAX: usize = 32;

/// The size after which a page ends, in bytes.
const PAGE_BYTES: Limit = Limit { usual: 1 << 20, lowest: 512 };

/// How many deleted keys are skipped for one page at most, so that other work does not wait for long.
const SKIPPED_KEYS_MAX: Limit = Limit { usual: 20_000, lowest: 8 };

/// The pins of one node.
#[derive(Clone, Debug)]
pub struct Pins {
    me: NodeId,
    /// The id of the newest pin.
    last: u64,
    pins: BTreeMap<u64, Pin>,
}

#[derive(Clone, Debug)]
struct Pin {
    snapshot: Snapshot,
    /// Ascending ranges of keys, each with an exclusive end.
    ranges: Vec<(Vec<u8>, Vec<u8>)>,
    /// The log must be durable up to here before a page leaves, or a backup could show a write that a crash undoes.
    at: LogPosition,
    /// When the pin was created or last read.
    read_at: Mono,
}

/// A request for the next page of a pin.
#[derive(Clone, Copy, Debug)]
pub struct PageRequest<'a> {
    /// Which pin to read, and from which key on.
    pub cursor: &'a ExportCursor,
    /// How large the page may be.
    pub reply_limit: ReplyLimit,
}

/// The limits at which a page ends.
#[derive(Clone, Copy)]
struct PageLimits {
    bytes: usize,
    /// How many deleted keys may be skipped.
    skipped_keys: usize,
}

impl Pins {
    /// Creates the pins of a node that was just opened. Their ids follow `last`, which must differ for each start, so
    /// that a cursor from before a restart finds no pin.
    #[must_use]
    pub fn new(me: NodeId, last: u64) -> Self {
        Self { me, last, pins: BTreeMap::new() }
    }

    /// Pins ascending ranges of keys as they are now, and returns the cursor of the first page. No page leaves before
    /// the log is durable up to `at`.
    pub fn pin(
        &mut self,
        now: Mono,
        ranges: Vec<(Vec<u8>, Vec<u8>)>,
        at: LogPosition,
        store: &mut Store,
    ) -> ExportCursor {
        if PINS_MAX <= self.pins.len()
            && let Some(idlest) =
                self.pins.iter().min_by_key(|(_, pin)| pin.read_at).map(|(id, _)| *id)
        {
            self.release(idlest, store);
        }

        self.last += 1;
        self.pins.insert(self.last, Pin { snapshot: store.snapshot(), ranges, at, read_at: now });
        ExportCursor { node: self.me, pin: self.last, from: Bytes::new() }
    }

    /// Reads a page, and returns it with the log position that must be durable before it is sent. `Pending` means that
    /// blocks are being fetched from the disk: call this again with the same `waits`.
    ///
    /// # Errors
    ///
    /// If the pin is gone, its data cannot be read, or the page exceeds the reply limit.
    pub fn read(
        &mut self,
        now: Mono,
        PageRequest { cursor, reply_limit }: PageRequest<'_>,
        settings: &Settings,
        waits: &mut Waits,
        store: &mut Store,
        disk: &dyn Disk,
    ) -> Poll<Result<(ExportPage, LogPosition), RequestError>> {
        let pin = self.pins.get_mut(&cursor.pin).ok_or(Unavailable::PinLost)?;
        pin.read_at = now;

        // The page gets smaller if it has had to wait for the disk many times.
        let limits = PageLimits {
            bytes: waits.step_size(settings.limit(PAGE_BYTES)),
            skipped_keys: waits.step_size(settings.limit(SKIPPED_KEYS_MAX)),
        };
        let page =
            store.attempt(waits, disk, |store, disk| pin.page(&cursor.from, limits, store, disk));
        let (page, next) = ready!(page)?;
        reply_limit.check(page.len() as u64)?;

        let at = pin.at;
        if next.is_none() {
            self.release(cursor.pin, store);
        }
        let next = next.map(|from| ExportCursor { from, ..cursor.clone() });
        Poll::Ready(Ok((ExportPage { page, next }, at)))
    }

    /// Ends the pins that nobody reads any more.
    pub fn expire(&mut self, now: Mono, store: &mut Store) {
        for (_, pin) in self.pins.extract_if(.., |_, pin| pin.read_at + TIMEOUT <= now) {
            store.release(pin.snapshot);
        }
    }

    /// The number of pins.
    #[must_use]
    pub fn count(&self) -> usize {
        self.pins.len()
    }

    fn release(&mut self, id: u64, store: &mut Store) {
        if let Some(pin) = self.pins.remove(&id) {
            store.release(pin.snapshot);
        }
    }
}

impl Pin {
    /// The encoded page that begins at a key, and the first key of the next one.
    fn page(
        &self,
        from: &[u8],
        limits: PageLimits,
        store: &mut Store,
        disk: &dyn Disk,
    ) -> Result<(Bytes, Option<Bytes>), RequestError> {
        // A scan only lends its items, so all keys and values are copied into one buffer, and cut apart afterwards.
        let mut bytes = Vec::new();
        let mut lengths = Vec::new();
        let mut page_bytes = 0;
        let mut next = None;
        let mut scan_budget = limits.skipped_keys;
        // Earlier pages have covered the ranges that end by `from`. Setting `next` ends this page.
        for (start, end) in self.ranges.iter().filter(|(_, end)| from < end.as_slice()) {
            let mut scan =
                store.scan_at(&self.snapshot, from.max(start), Some(end), Direction::Forward);
            while next.is_none()
                && let Some(step) = scan.step(disk, &mut scan_budget)?
            {
                match step {
                    Step::Found(item) => {
                        bytes.extend_from_slice(item.key);
                        bytes.extend_from_slice(item.value);
                        lengths.push((item.key.len(), item.value.len()));
                        page_bytes += saved_bytes(item.key, item.value);
                        if limits.bytes <= page_bytes {
                            next = Some(successor(item.key));
                        }
                    }
                    // Too many deleted keys were skipped, so the page ends here, even if it is empty.
                    Step::Paused(key) => next = Some(successor(key)),
                }
            }
        }

        let mut rest = bytes.as_slice();
        let entry = |(key_length, value_length)| {
            let (key, after_key) = rest.split_at(key_length);
            let (value, after_value) = after_key.split_at(value_length);
            rest = after_value;
            Entry { key, value }
        };
        let mut entries: Vec<Entry<'_>> = lengths.into_iter().map(entry).collect();

        let whole_records = self.read_large_values(&entries, store, disk)?;
        for (index, record) in &whole_records {
            entries[*index].value = record;
        }

        // The extra eighth is a guess at what the encoding adds.
        let mut encoded = Vec::with_capacity(page_bytes + page_bytes / 8);
        format::encode_onto(&Page::Entries(entries), &mut encoded);
        Ok((encoded.into(), next))
    }

    /// For each entry that refers to a large value, returns its record with that value inside, by the entry's index.
    fn read_large_values(
        &self,
        entries: &[Entry<'_>],
        store: &mut Store,
        disk: &dyn Disk,
    ) -> Result<BTreeMap<usize, Bytes>, ReadFault> {
        let mut value_keys: BTreeMap<usize, ValueKey> = BTreeMap::new();
        for (index, entry) in entries.iter().enumerate() {
            if let Some(value_key) = key_record::value_key_of(entry.key, entry.value) {
                value_keys.insert(index, value_key);
            }
        }
        store.expect_lookups(value_keys.values(), disk)?;

        let mut records = BTreeMap::new();
        for (index, value_key) in value_keys {
            let stored = store.get_at(&self.snapshot, &value_key, disk)?.map(|(bytes, _)| bytes);
            records.insert(index, key_record::with_value(entries[index].value, stored.as_deref())?);
        }
        Ok(records)
    }
}

/// The size of an entry of the store in a page.
fn saved_bytes(key: &[u8], value: &[u8]) -> usize {
    let has_large_value = key_record::value_key_of(key, value).is_some();
    key.len() + if has_large_value { key_record::full_size(value) as usize } else { value.len() }
}
