//! The keys under which the node's store contains the state of a shard.
//!
//! Each key begins with `s` and the number of the shard, so that a shard is one key range:
//!
//! | rest of the key | value |
//! | --- | --- |
//! | `c` and an index | a session, named after the entry that opened it |
//! | `d` and a client's key | the value under that key: [`Stored`] |
//! | `i` | the last applied entry, and the clock of the log |
//! | `x`, a time and a client's key | nothing: the key expires at that time |

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize, Serializer};

use crate::codec;
use crate::model::error::ReadFault;
use crate::model::id::{Index, ShardId};
use crate::model::request::strong::Record;
use crate::model::time::LogTime;

/// The first byte of the keys of all shards.
const SHARDS: u8 = b's';

pub(super) const SESSIONS: u8 = b'c';
pub(super) const DATA: u8 = b'd';
pub(super) const INFO: u8 = b'i';
pub(super) const EXPIRING: u8 = b'x';

/// What the store keeps under a client's key.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Stored<'a> {
    pub(super) revision: Index,
    pub(super) expires: Option<LogTime>,
    #[serde(borrow, serialize_with = "as_bytes")]
    pub(super) value: &'a [u8],
}

/// Serializes the value as one byte string, not byte by byte.
fn as_bytes<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

impl Stored<'_> {
    pub(super) fn decode(bytes: &[u8]) -> Result<Stored<'_>, ReadFault> {
        codec::decode_borrowed(bytes).map_err(|_| ReadFault::Undecodable("a record of a shard"))
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        codec::encode(self)
    }

    /// Whether the record has not expired at this time of the log.
    pub(super) fn is_live(&self, clock: LogTime) -> bool {
        self.expires.is_none_or(|expires| clock < expires)
    }

    /// The record as a client sees it at this time of the log.
    pub(super) fn record(&self, now: LogTime) -> Record {
        Record {
            revision: self.revision,
            value: Bytes::copy_from_slice(self.value),
            ttl: self.expires.map(|expires| expires - now),
        }
    }
}

/// The prefix of all store keys of a shard.
pub(super) fn prefix(shard: ShardId) -> [u8; 5] {
    let mut prefix = [SHARDS; 5];
    prefix[1..].copy_from_slice(&shard.0.to_be_bytes());
    prefix
}

/// The exclusive end of a shard's key range.
pub(super) fn end(shard: ShardId) -> [u8; 6] {
    kind(shard, u8::MAX)
}

/// The prefix of all store keys of one kind.
pub(super) fn kind(shard: ShardId, kind: u8) -> [u8; 6] {
    let mut key = [kind; 6];
    key[..5].copy_from_slice(&prefix(shard));
    key
}

/// A store key of one kind, built from parts.
pub(super) fn key(shard: ShardId, tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(6 + parts.iter().map(|part| part.len()).sum::<usize>());
    bytes.extend_from_slice(&kind(shard, tag));
    parts.iter().for_each(|part| bytes.extend_from_slice(part));
    bytes
}

/// The key in the store under which a shard keeps a client's key.
#[must_use]
pub fn data(shard: ShardId, client_key: &[u8]) -> Vec<u8> {
    key(shard, DATA, &[client_key])
}

pub(super) fn session(shard: ShardId, name: Index) -> Vec<u8> {
    key(shard, SESSIONS, &[&name.0.to_be_bytes()])
}

pub(super) fn expiring(shard: ShardId, at: LogTime, client_key: &[u8]) -> Vec<u8> {
    key(shard, EXPIRING, &[&at.0.to_be_bytes(), client_key])
}

/// Splits a store key of the kind [`EXPIRING`] into the time and the client's key.
pub(super) fn parse_expiring(store_key: &[u8]) -> Option<(LogTime, &[u8])> {
    let (at, client_key) = store_key.get(6..)?.split_first_chunk::<8>()?;
    Some((LogTime(u64::from_be_bytes(*at)), client_key))
}

/// Describes a store key of a shard, for people. Returns `None` for other keys.
#[must_use]
pub fn describe_key(store_key: &[u8]) -> Option<String> {
    let (shard, rest) = store_key.strip_prefix(&[SHARDS])?.split_first_chunk::<4>()?;
    let (kind, rest) = rest.split_first()?;
    let text = |bytes: &[u8]| match core::str::from_utf8(bytes) {
        Ok(text) if !text.contains(char::is_control) => String::from(text),
        _ => format!("{}", bytes.escape_ascii()),
    };
    let what = match *kind {
        DATA => text(rest),
        INFO => String::from("last applied entry"),
        SESSIONS => format!("session {}", u64::from_be_bytes(rest.try_into().ok()?)),
        EXPIRING => format!("expiry of {}", text(parse_expiring(store_key)?.1)),
        _ => return None,
    };
    Some(format!("{what} (shard {})", u32::from_be_bytes(*shard)))
}

/// Returns the client's value under a store key. `None` if the key holds none.
#[must_use]
pub fn value_of(store_key: &[u8], value: &[u8]) -> Option<Vec<u8>> {
    let is_data = store_key.first() == Some(&SHARDS) && store_key.get(5) == Some(&DATA);
    Stored::decode(value).ok().filter(|_| is_data).map(|stored| stored.value.to_vec())
}
