//! The record of a key of `strong`, in its two stored forms.
//!
//! A small value is a part of its key's record ([`Stored`]). A *large* value is stored by itself, under the revision
//! that wrote it, and the record only refers to it ([`StoredWithoutValue`]). An overwrite then moves a few bytes into
//! the history, and the value stays where it is. [`KeyRecord`] reads and writes both forms.
//!
//! The form must make no difference to clients. So wherever a limit counts the bytes of records, it uses [`full_size`].
//! Backups contain only the first form, which [`with_value`] makes from the second.

use bytes::Bytes;

use super::Record as _;
use super::keys::{SHARD_PREFIX_BYTES, kind_in_shard, shard};
use super::strong::{End, EventPlace, LargeValue, Stored, StoredWithoutValue};
use crate::model::error::ReadFault;
use crate::model::id::Revision;
use crate::model::request::strong::Record;
use crate::model::time::LogTime;
use crate::primitives::codec;

/// The fault for a large value that is missing, or is not the one that its record describes.
const LOST_VALUE: ReadFault = ReadFault::Undecodable("a large value of a shard");

/// The length of the store key of a large value: the shard's prefix, the kind, a revision and a position.
const VALUE_KEY_BYTES: usize = SHARD_PREFIX_BYTES + 1 + size_of::<u64>() + size_of::<u32>();

/// The store key of a large value.
pub(crate) type ValueKey = [u8; VALUE_KEY_BYTES];

/// What the store keeps of one version of a client's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeyRecord<'a> {
    /// The revision that wrote the value.
    pub(crate) revision: Revision,
    /// The revision that created the key.
    pub(crate) created: Revision,
    /// How often the key was written since it was created.
    pub(crate) version: u64,
    pub(crate) end: End,
    pub(crate) value: Value<'a>,
}

/// The value of a record, or where to find it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Value<'a> {
    Inline(&'a [u8]),
    Large(ValueReference),
}

/// Names a large value within its shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ValueReference {
    /// The change that wrote the value. Its revision is that of the record.
    pub(crate) place: EventPlace,
    /// The length of the value.
    pub(crate) bytes: u32,
}

impl<'a> KeyRecord<'a> {
    pub(crate) fn decode(encoded: &'a [u8]) -> Result<Self, ReadFault> {
        let undecodable = |_| ReadFault::Undecodable("a record of a shard");
        if has_inline_value(encoded) {
            let Stored { revision, created, version, end, value } =
                super::decode_borrowed(encoded).map_err(undecodable)?;
            return Ok(Self { revision, created, version, end, value: Value::Inline(value) });
        }

        let StoredWithoutValue { revision, created, version, end, value_bytes, position } =
            super::decode(encoded).map_err(undecodable)?;
        let place = EventPlace { revision, position };
        let value = Value::Large(ValueReference { place, bytes: value_bytes });
        Ok(Self { revision, created, version, end, value })
    }

    pub(crate) fn encode(&self) -> Bytes {
        let Self { revision, created, version, end, value } = *self;
        match value {
            Value::Inline(value) => {
                super::encode_exactly(&Stored { revision, created, version, end, value })
            }
            Value::Large(reference) => super::encode_exactly(&StoredWithoutValue {
                revision,
                created,
                version,
                end,
                value_bytes: reference.bytes,
                position: reference.place.position,
            }),
        }
    }

    /// The reference to the value, if that is large.
    pub(crate) fn large_value(&self) -> Option<ValueReference> {
        match self.value {
            Value::Inline(_) => None,
            Value::Large(reference) => Some(reference),
        }
    }

    /// The length of the value, wherever it is.
    pub(crate) fn value_bytes(&self) -> u64 {
        match self.value {
            Value::Inline(value) => value.len() as u64,
            Value::Large(reference) => reference.bytes.into(),
        }
    }

    /// The record as a client sees it at this time of the log. A large value is left empty, and the caller fills it in.
    pub(crate) fn for_client(&self, now: LogTime) -> Record {
        let mut record = self.for_client_without_value(now);
        if let Value::Inline(value) = self.value {
            record.value = Bytes::copy_from_slice(value);
        }
        record
    }

    /// Like [`Self::for_client`], but leaves any value empty, which saves a copy.
    pub(crate) fn for_client_without_value(&self, now: LogTime) -> Record {
        let (ttl, lease) = match self.end {
            End::Never => (None, None),
            End::At(end) => (Some(end - now), None),
            End::With(lease) => (None, Some(lease)),
        };
        Record {
            revision: self.revision,
            created: self.created,
            version: self.version,
            lease,
            value: Bytes::new(),
            ttl,
        }
    }
}

impl ValueReference {
    /// Takes the value out of what the store has under its key.
    ///
    /// # Errors
    ///
    /// If the store has nothing or something else there. That is damage, and never an empty value.
    pub(crate) fn value_in(self, stored: Option<&[u8]>) -> Result<&[u8], ReadFault> {
        let LargeValue(value) =
            super::decode_borrowed(stored.ok_or(LOST_VALUE)?).map_err(|_| LOST_VALUE)?;
        if value.len() == self.bytes as usize { Ok(value) } else { Err(LOST_VALUE) }
    }
}

/// The store key of the large value that the change at `place` wrote.
pub(crate) fn value_key(shard_prefix: &[u8; SHARD_PREFIX_BYTES], place: EventPlace) -> ValueKey {
    let revision = place.revision.0.to_be_bytes();
    let position = place.position.to_be_bytes();
    let parts = [&shard_prefix[..], &[shard::VALUES], &revision, &position];

    let mut key = [0; VALUE_KEY_BYTES];
    for (slot, byte) in key.iter_mut().zip(parts.into_iter().flatten()) {
        *slot = *byte;
    }
    key
}

/// The length that an encoded record would have with its value inside.
pub(crate) fn full_size(encoded: &[u8]) -> u64 {
    let own_bytes = encoded.len() as u64;
    let Some(ValueReference { place, bytes }) = reference_in(encoded) else { return own_bytes };

    // Both forms have the length of the value. After it, one has the position, and the other has the value.
    own_bytes - codec::length_of(&place.position) as u64 + u64::from(bytes)
}

/// The store key of the large value that an entry of the store refers to. `None` unless the entry is the current record
/// of a key of `strong`, and has a large value.
pub(crate) fn value_key_of(store_key: &[u8], encoded: &[u8]) -> Option<ValueKey> {
    if kind_in_shard(store_key) != Some(shard::DATA) {
        return None;
    }
    Some(value_key(store_key.first_chunk()?, reference_in(encoded)?.place))
}

/// Encodes a record again with its value inside. `stored` is what the store has under the key of that value.
pub(crate) fn with_value(encoded: &[u8], stored: Option<&[u8]>) -> Result<Bytes, ReadFault> {
    let mut record = KeyRecord::decode(encoded)?;
    if let Some(reference) = record.large_value() {
        record.value = Value::Inline(reference.value_in(stored)?);
    }
    Ok(record.encode())
}

/// `None` also for a record that cannot be decoded, which whoever uses it will report.
fn reference_in(encoded: &[u8]) -> Option<ValueReference> {
    if has_inline_value(encoded) {
        return None;
    }
    KeyRecord::decode(encoded).ok()?.large_value()
}

fn has_inline_value(encoded: &[u8]) -> bool {
    encoded.first() == Some(&Stored::TAG)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format;

    fn record_of_large_value(position: u32, bytes: u32) -> Bytes {
        let revision = Revision(300);
        let place = EventPlace { revision, position };
        let value = Value::Large(ValueReference { place, bytes });
        KeyRecord { revision, created: Revision(2), version: 9, end: End::Never, value }.encode()
    }

    #[test]
    fn both_forms_of_a_record_have_the_same_full_size() {
        for position in [0, 127, 128, u32::MAX] {
            for bytes in [1, 127, 128, 20_000] {
                let without_value = record_of_large_value(position, bytes);
                let stored = format::encode(&LargeValue(&alloc::vec![7; bytes as usize]));
                let whole = with_value(&without_value, Some(&stored)).unwrap();

                assert_eq!(full_size(&without_value), whole.len() as u64);
                assert_eq!(full_size(&whole), whole.len() as u64);
            }
        }
    }

    #[test]
    fn a_value_that_is_missing_or_has_another_length_is_damage() {
        let record = record_of_large_value(0, 3);
        let shorter = format::encode(&LargeValue(b"ab"));
        for stored in [None, Some(&shorter[..]), Some(b"abc")] {
            assert!(with_value(&record, stored).unwrap_err().is_damage());
        }
    }
}
