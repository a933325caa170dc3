//! Reads the large values of a shard, which are stored apart from the records of their keys.
//!
//! A read first finds its records, and decides which of them it returns. Only then does it look up their large values.
//! So a count or a list of keys reads no large value at all. And if one value is not in memory, the read can name all
//! the others, so that the disk fetches them side by side.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;

use super::View;
use crate::format::key_record::{KeyRecord, ValueReference};
use crate::model::error::ReadFault;
use crate::model::request::RECORD_BYTES;
use crate::model::request::strong::{Listing, Order, Range, Record};
use crate::model::time::LogTime;
use crate::storage::Key;
use crate::strong::store_key;

/// A listing that is being collected, and still lacks its large values.
#[derive(Default)]
pub(super) struct ListingDraft {
    listing: Listing,
    /// The large values of the listed records, by the client's key.
    unread: BTreeMap<Bytes, ValueReference>,
}

impl ListingDraft {
    /// Counts the next record of a range, and adds it if the request wants it. Returns the bytes that it will take.
    pub(super) fn add(
        &mut self,
        range: &Range,
        key: &[u8],
        encoded: &[u8],
        now: LogTime,
    ) -> Result<u64, ReadFault> {
        let stored = KeyRecord::decode(encoded)?;
        if !self.listing.wants(range, stored.revision, stored.created) {
            return Ok(0);
        }

        let key = Bytes::copy_from_slice(key);
        let mut bytes = RECORD_BYTES + key.len() as u64;
        let record = if range.needs_values() {
            bytes += stored.value_bytes();
            if let Some(reference) = stored.large_value() {
                self.unread.insert(key.clone(), reference);
            }
            stored.for_client(now)
        } else {
            stored.for_client_without_value(now)
        };
        self.listing.records.push((key, record));

        // Shrinking sorts the records, which must wait if it needs values that are not read yet.
        let can_sort = range.order != Order::Value || self.unread.is_empty();
        if can_sort {
            self.listing.shrink(range);
        }
        Ok(bytes)
    }

    /// Whether the rest of the range cannot change the answer.
    pub(super) fn is_complete(&self, range: &Range) -> bool {
        self.listing.is_complete(range)
    }

    /// Reads the large values of the records that are still listed.
    pub(super) fn with_values(self, view: &mut View<'_>) -> Result<Listing, ReadFault> {
        let Self { mut listing, unread } = self;
        if !unread.is_empty() {
            let records = listing.records.iter_mut();
            view.fill_in(records.map(|(key, record)| (record, unread.get(key).copied())))?;
        }
        Ok(listing)
    }
}

impl View<'_> {
    /// A single record as a client sees it.
    pub(super) fn record_with_value(
        &mut self,
        stored: &KeyRecord<'_>,
    ) -> Result<Record, ReadFault> {
        let mut record = stored.for_client(self.now);
        self.fill_in([(&mut record, stored.large_value())])?;
        Ok(record)
    }

    /// Gives each record that comes with a reference its large value.
    pub(super) fn fill_in<'r>(
        &mut self,
        records: impl IntoIterator<Item = (&'r mut Record, Option<ValueReference>)>,
    ) -> Result<(), ReadFault> {
        let mut unfilled = Vec::new();
        let mut references = Vec::new();
        for (record, reference) in records {
            if let Some(reference) = reference {
                unfilled.push(record);
                references.push(reference);
            }
        }

        self.visit_large_values(&references, |index, value| {
            // The copy keeps a reply from holding on to a whole block of a table.
            unfilled[index].value = Bytes::copy_from_slice(value);
        })
    }

    /// Looks up large values in order, and passes each to `visit` with the index of its reference.
    pub(super) fn visit_large_values(
        &mut self,
        references: &[ValueReference],
        mut visit: impl FnMut(usize, &[u8]),
    ) -> Result<(), ReadFault> {
        let shard = self.shard;
        let key_of = |reference: &ValueReference| store_key::large_value(shard, reference.place);

        for (index, reference) in references.iter().enumerate() {
            let stored = self.look_up(&key_of(reference));

            let must_wait = stored.as_ref().is_err_and(|fault| !fault.is_damage());
            if must_wait {
                let keys = references.iter().map(|other| Key::from_slice(&key_of(other)));
                self.expect_store_keys(keys)?;
            }
            visit(index, reference.value_in(stored?.as_deref())?);
        }
        Ok(())
    }
}
