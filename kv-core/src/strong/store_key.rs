//! The keys under which the node's store contains the state of a shard.
//!
//! Each key begins with the shard's [`prefix`] and one byte for its *kind*. What follows depends on the kind:
//!
//! | kind | rest of the key | value |
//! | --- | --- | --- |
//! | `DATA` | client's key | the current record, a [`KeyRecord`] |
//! | `HISTORY` | revision, position in it | which key has changed |
//! | `OLD` | escaped client's key, revision | the record that this revision has replaced |
//! | `VALUES` | revision, position in it | the large value that this change wrote |
//! | `LEASES` | lease | the lease |
//! | `LEASED` | lease, client's key | none; this index lists the keys of each lease |
//! | `EXPIRING` | time, client's key or lease | none; this index lists what expires, by time |
//! | `SESSIONS` | session | the session |
//! | `REPLIES` | session, number of a write, part | a part of a large reply that the session remembers |
//! | `INFO` | | the last applied entry, the revision and the clock |
//! | `DELETIONS` | | the large deletes in progress |
//! | `DISCARDED` | | the latest revision that lost its changes while it could still be read |
//!
//! Numbers are big-endian, so that the keys sort by them. This file builds and parses these keys.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::format::key_record::{self, KeyRecord, Value, ValueKey};
pub(super) use crate::format::keys::SHARD_PREFIX_BYTES as PREFIX_BYTES;
pub(super) use crate::format::keys::shard::{
    DATA, DELETIONS, DISCARDED, EXPIRING, HISTORY, INFO, LEASED, LEASES, OLD, REPLIES, SESSIONS,
    VALUES,
};
use crate::format::keys::{SHARDS, kind_in_shard};
pub(super) use crate::format::strong::End;
use crate::format::strong::EventPlace;
use crate::model::auth::KeyRange;
use crate::model::id::{Index, LeaseId, Revision, ShardId};
use crate::model::time::LogTime;
use crate::storage::Key;

/// The length of the shard's prefix together with the byte for the kind.
pub(super) const KIND_BYTES: usize = PREFIX_BYTES + 1;

/// Ends the client's key within a key of the kind `OLD`.
const KEY_END: [u8; 2] = [0, 0];

/// Follows each zero of the client's key within a key of the kind `OLD`, so that no zero looks like `KEY_END`.
const AFTER_ZERO: u8 = 1;

/// What an entry of the expiry index stands for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Expiring<'a> {
    /// A client's key that has a lifetime of its own.
    Key(&'a [u8]),
    Lease(LeaseId),
}

/// The prefix of all store keys of a shard.
pub(super) fn prefix(shard: ShardId) -> [u8; PREFIX_BYTES] {
    // Fill the array with the first byte, and then overwrite the other four.
    let mut prefix = [SHARDS; PREFIX_BYTES];
    prefix[1..].copy_from_slice(&shard.0.to_be_bytes());
    prefix
}

/// The exclusive end of a shard's key range. Every kind is a letter, so all keys of the shard sort before this one.
pub(super) fn end(shard: ShardId) -> [u8; KIND_BYTES] {
    kind(shard, u8::MAX)
}

/// The prefix of all store keys of one kind.
pub(super) fn kind(shard: ShardId, kind: u8) -> [u8; KIND_BYTES] {
    let mut key = [kind; KIND_BYTES];
    key[..PREFIX_BYTES].copy_from_slice(&prefix(shard));
    key
}

/// The ranges of store keys that a backup saves, each with its start and its exclusive end. A backup leaves out the
/// sessions with their replies, and the history with its old values. It has each large value inside its record.
pub(super) fn saved(shard: ShardId) -> Vec<(Vec<u8>, Vec<u8>)> {
    let range = |tag: u8| (kind(shard, tag).into(), kind(shard, tag + 1).into());
    [DELETIONS, DATA, INFO, LEASED, LEASES, EXPIRING].map(range).into()
}

/// A store key of one kind, built from parts. `tag` is the byte for the kind.
pub(super) fn key(shard: ShardId, tag: u8, parts: &[&[u8]]) -> Key {
    let part_bytes: usize = parts.iter().map(|part| part.len()).sum();
    let mut bytes = Key::with_capacity(KIND_BYTES + part_bytes);
    bytes.extend_from_slice(&kind(shard, tag));
    for part in parts {
        bytes.extend_from_slice(part);
    }
    bytes
}

/// The key in the store under which a shard keeps a client's key.
#[must_use]
pub fn data(shard: ShardId, client_key: &[u8]) -> Key {
    key(shard, DATA, &[client_key])
}

/// The store key of a session, whose `name` is an index in the shard's Raft log.
pub(super) fn session(shard: ShardId, name: Index) -> Key {
    key(shard, SESSIONS, &[&name.0.to_be_bytes()])
}

/// The store key of one part of the reply to a session's write with the number `seq`.
pub(super) fn reply_part(shard: ShardId, session: Index, seq: u64, part: u64) -> Key {
    key(shard, REPLIES, &[&session.0.to_be_bytes(), &seq.to_be_bytes(), &part.to_be_bytes()])
}

/// Translates a range of client's keys into store keys of the kind [`DATA`] or [`OLD`]: the first one, and the
/// exclusive end.
pub(super) fn bounds(shard: ShardId, tag: u8, keys: &KeyRange) -> (Key, Key) {
    let in_store = |client_key: &[u8]| {
        if tag == OLD { escaped(shard, client_key) } else { key(shard, tag, &[client_key]) }
    };
    let start = in_store(&keys.from);
    let end = match &keys.to {
        Some(to) => in_store(to),
        // The range is open, so it ends where the next kind would begin.
        None => key(shard, tag + 1, &[]),
    };
    (start, end)
}

/// The store key of a change in the history. `position` numbers the changes within their revision.
pub(super) fn history(shard: ShardId, revision: Revision, position: u32) -> Key {
    key(shard, HISTORY, &[&revision.0.to_be_bytes(), &position.to_be_bytes()])
}

/// The store key of the large value that the change at `place` wrote.
pub(super) fn large_value(shard: ShardId, place: EventPlace) -> ValueKey {
    key_record::value_key(&prefix(shard), place)
}

pub(super) fn lease(shard: ShardId, lease: LeaseId) -> Key {
    key(shard, LEASES, &[&lease.0.to_be_bytes()])
}

/// The entry of the index which says that a client's key belongs to a lease.
pub(super) fn leased(shard: ShardId, lease: LeaseId, client_key: &[u8]) -> Key {
    key(shard, LEASED, &[&lease.0.to_be_bytes(), client_key])
}

/// Splits a store key whose kind is followed by a number, such as a revision or a lease, into that number and the rest.
pub(super) fn parse_numbered(store_key: &[u8]) -> Option<(u64, &[u8])> {
    let (number, rest) = store_key.get(KIND_BYTES..)?.split_first_chunk()?;
    Some((u64::from_be_bytes(*number), rest))
}

/// The store key of the value that a revision has replaced. These sort by the client's key, and then by revision.
pub(super) fn old(shard: ShardId, client_key: &[u8], replaced_at: Revision) -> Key {
    let mut bytes = escaped(shard, client_key);
    bytes.extend_from_slice(&KEY_END);
    bytes.extend_from_slice(&replaced_at.0.to_be_bytes());
    bytes
}

/// The beginning of the store keys for the old values of a client's key.
///
/// A revision follows the client's key. Without a mark between them, the revisions of `a` could sort among those of
/// `ab`. So the key needs an end which sorts before any longer key. `KEY_END` does, once each zero in the key is
/// escaped: `a` becomes `a 0 0`, and `a 0` becomes `a 0 1 0 0`. This function only escapes, and `old` adds the end.
fn escaped(shard: ShardId, client_key: &[u8]) -> Key {
    let overhead = KIND_BYTES + KEY_END.len() + size_of::<u64>();
    let mut bytes = Key::with_capacity(client_key.len() + overhead);
    bytes.extend_from_slice(&kind(shard, OLD));
    for part in client_key.split_inclusive(|byte| *byte == 0) {
        bytes.extend_from_slice(part);
        if part.ends_with(&[0]) {
            bytes.push(AFTER_ZERO);
        }
    }
    bytes
}

/// Splits a store key of the kind [`OLD`] into the client's key and the revision.
pub(super) fn parse_old(store_key: &[u8]) -> Option<(Vec<u8>, Revision)> {
    let (escaped, revision) = store_key.get(KIND_BYTES..)?.split_last_chunk()?;
    let mut bytes = escaped.strip_suffix(&KEY_END)?.iter();

    let mut client_key = Vec::with_capacity(bytes.len());
    while let Some(&byte) = bytes.next() {
        client_key.push(byte);
        if byte == 0 && bytes.next() != Some(&AFTER_ZERO) {
            return None;
        }
    }
    Some((client_key, Revision(u64::from_be_bytes(*revision))))
}

/// The entry of the expiry index which says that a key or a lease expires at this time.
pub(super) fn expiring(shard: ShardId, at: LogTime, what: Expiring<'_>) -> Key {
    let at = &at.0.to_be_bytes();
    // After the time, one byte says whether a key or a lease follows. The bytes of the two kinds are reused for that.
    match what {
        Expiring::Key(client_key) => key(shard, EXPIRING, &[at, &[DATA], client_key]),
        Expiring::Lease(lease) => key(shard, EXPIRING, &[at, &[LEASES], &lease.0.to_be_bytes()]),
    }
}

/// Splits a store key of the kind [`EXPIRING`] into the time and what expires then.
pub(super) fn parse_expiring(store_key: &[u8]) -> Option<(LogTime, Expiring<'_>)> {
    let (at, rest) = parse_numbered(store_key)?;
    let what = match rest.split_first()? {
        (&DATA, client_key) => Expiring::Key(client_key),
        (&LEASES, id) => Expiring::Lease(LeaseId(u64::from_be_bytes(id.try_into().ok()?))),
        _ => return None,
    };
    Some((LogTime(at), what))
}

/// Describes a store key of a shard, for people. Returns `None` for other keys.
#[must_use]
pub fn describe_key(store_key: &[u8]) -> Option<String> {
    let (shard, rest) = store_key.strip_prefix(&[SHARDS])?.split_first_chunk::<4>()?;
    let (kind, rest) = rest.split_first()?;
    let text = crate::primitives::text::exact;
    let number = || parse_numbered(store_key).map(|(number, _)| number);

    let what = match *kind {
        DATA => text(rest),
        DELETIONS => String::from("large deletes"),
        DISCARDED => String::from("discarded revision"),
        INFO => String::from("last applied entry"),
        SESSIONS => format!("session {}", u64::from_be_bytes(rest.try_into().ok()?)),
        REPLIES => format!("large reply of session {}", number()?),
        HISTORY => format!("change at revision {}", number()?),
        OLD => {
            let (key, replaced_at) = parse_old(store_key)?;
            format!("{} before revision {}", text(&key), replaced_at.0)
        }
        VALUES => format!("large value of revision {}", number()?),
        LEASES => format!("lease {}", number()?),
        LEASED => {
            let (lease, key) = parse_numbered(store_key)?;
            format!("{} in lease {lease}", text(key))
        }
        EXPIRING => match parse_expiring(store_key)? {
            (_, Expiring::Key(key)) => format!("expiry of {}", text(key)),
            (_, Expiring::Lease(lease)) => format!("expiry of lease {}", lease.0),
        },
        _ => return None,
    };
    Some(format!("{what} (shard {})", u32::from_be_bytes(*shard)))
}

/// What the current record of a key shows of its value, for tools that show a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShownValue<'a> {
    /// The record contains the value.
    Inline(&'a [u8]),
    /// The value is stored under a key of its own, and has this many bytes.
    Large(u32),
}

/// Returns the client's value in an entry of the store. `None` unless the entry is the current record of a key.
#[must_use]
pub fn value_of<'a>(store_key: &[u8], encoded: &'a [u8]) -> Option<ShownValue<'a>> {
    if kind_in_shard(store_key) != Some(DATA) {
        return None;
    }
    Some(match KeyRecord::decode(encoded).ok()?.value {
        Value::Inline(value) => ShownValue::Inline(value),
        Value::Large(reference) => ShownValue::Large(reference.bytes),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_values_sort_by_key_and_then_by_revision() {
        let keys: [&[u8]; 6] = [b"\0", b"a", b"a\0", b"a\0\0", b"a\0\x01", b"a\x01"];
        let pairs =
            keys.iter().flat_map(|key| [0, 1, u64::MAX].map(|at| (key.to_vec(), Revision(at))));
        let stored: Vec<_> = pairs.clone().map(|(key, at)| old(ShardId(0), &key, at)).collect();
        assert!(stored.is_sorted_by(|one, next| one < next));
        assert!(stored.iter().map(|key| parse_old(key).unwrap()).eq(pairs));

        let (start, end) = bounds(ShardId(0), OLD, &KeyRange::of_key(b"a\0"));
        assert!(stored.iter().filter(|key| start <= **key && **key < end).eq(&stored[6..9]));
    }
}
