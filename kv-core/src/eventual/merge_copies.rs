//! Merges the copies that several replicas hold of one key, and turns the result into the values that a client sees.
//!
//! Reads, scans and the recovery of damaged partitions use this. A replica's answer has two halves: its *object*, with
//! the values and their version vector, and its partition clock. The clock matters because a replica removes its
//! tombstones. If the clock covers a write that the replica does not hold, that write was replaced or deleted, and the
//! merged result must not contain it.
//!
//! For example, n1 holds the write n1:5. n2 holds nothing, but its clock covers n1:5. So n2 has seen the write and then
//! dropped it, and the result is empty. If n2's clock ended at n1:4, n2 would only be behind, and the write would stay.

use alloc::borrow::Cow;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::model::request::eventual::{ReadValue, Record};
use crate::model::request::strong::TTL_MAX;
use crate::model::time::{ExpiryTime, Micros};
use crate::model::version::{Clock, Dot, Object, Sibling};

/// What a replica holds under a key.
#[derive(Clone, Debug)]
pub(super) struct ReplicaCopy {
    pub(super) object: Option<Object>,
    /// The replica's partition clock.
    pub(super) seen: Clock,
}

impl ReplicaCopy {
    /// Whether the replica would learn nothing from the merged object.
    pub(super) fn is_up_to_date(&self, merged: &Object) -> bool {
        match &self.object {
            Some(object) if object.is_live() => !object.lacks(merged, &self.seen),
            // A tombstone has only deletes as siblings. If another owner has removed its tombstone already, the merged
            // object lacks these deletes. That changes nothing for a client, so compare without them.
            Some(tombstone) => {
                let without_deletes = tombstone.without(|dot| tombstone.clock().covers(dot));
                !without_deletes.lacks(merged, &self.seen)
            }
            None => !Object::default().lacks(merged, &self.seen),
        }
    }
}

/// The values in an object that have not expired, newest first. If a write was repeated through several
/// coordinators, its value appears once.
pub(super) fn values_of(object: &Object, now: ExpiryTime<'_>) -> Vec<ReadValue> {
    let value = |(dot, sibling): (Dot, &Sibling)| {
        let now = now.for_value(sibling.stamp);
        let value = sibling.value_at(now)?.clone();
        // A stored value may live longer than a write can ask for. Whoever copies it must be able to write its lifetime.
        let ttl = sibling.expires.map(|end| Micros(end.0.saturating_sub(now.0)).min(TTL_MAX));
        Some(ReadValue { dot, stamp: sibling.stamp, value, ttl })
    };
    let mut values: Vec<ReadValue> = object.siblings().filter_map(value).collect();
    // Dots are unique, so no two values are equal in this order.
    values.sort_by_key(|value| core::cmp::Reverse((value.stamp, value.dot)));

    // Keep only the newest of equal values. A value that expires and one that does not are not equal.
    let mut different: Vec<ReadValue> = Vec::with_capacity(values.len());
    for value in values {
        let repeats = |other: &ReadValue| {
            other.value == value.value && other.ttl.is_some() == value.ttl.is_some()
        };
        if !different.iter().any(repeats) {
            different.push(value);
        }
    }
    different
}

/// The values of a key, and whether a concurrent delete stands beside them as a sibling.
pub(crate) fn record_of(key: Bytes, object: &Object, now: ExpiryTime<'_>) -> Record {
    let values = values_of(object, now);
    let has_concurrent_delete = !values.is_empty() && object.concurrent_deletes().next().is_some();
    Record { key, values, has_concurrent_delete }
}

/// Merges copies into the object that all of their replicas hold together.
pub(super) fn merge_all<'a>(copies: impl Iterator<Item = &'a ReplicaCopy> + Clone) -> Object {
    let mut objects = copies.clone().filter_map(|copy| copy.object.as_ref());
    let mut merged = objects.next().cloned().unwrap_or_default();
    for object in objects {
        merged.merge(object);
    }

    // A replica that has seen a write, but does not hold it, knows that it was replaced.
    for ReplicaCopy { object, seen } in copies.filter(|copy| !copy.seen.is_empty()) {
        // The result is owned only if something was taken out.
        if let Cow::Owned(rest) = merged.without_replaced(object.as_ref(), seen) {
            merged = rest;
        }
    }
    merged
}

/// Whether all replicas hold equivalent objects, or none holds any.
pub(super) fn are_equivalent<'a>(mut copies: impl Iterator<Item = &'a ReplicaCopy>) -> bool {
    let Some(first) = copies.next() else { return true };
    copies.all(|copy| match (&first.object, &copy.object) {
        (Some(first), Some(object)) => object.is_equivalent_to(first),
        (None, None) => true,
        (Some(_), None) | (None, Some(_)) => false,
    })
}
