//! The keys under which the replica of a Raft group is kept in the node's store.
//!
//! A key consists of the byte `GROUPS`, the group's id, and one byte for the kind of record:
//!
//! | kind | value |
//! | --- | --- |
//! | `STATE` | the current term, and the vote in it |
//! | `BASE` | the *base*: the entry after which the log begins, with the members at that point |
//! | `ENTRY`, then an index | an entry of the log |
//! | `INCOMING` | the *manifest* of a received snapshot, which lists the hashes of its pieces, the *chunks* |
//! | `CHUNK`, then a number | one of those chunks |

use alloc::format;
use alloc::string::String;

use crate::format;
use crate::format::keys::GROUPS;
use crate::format::keys::group::{BASE, CHUNK, ENTRY, INCOMING, STATE};
use crate::format::raft::LogEntry;
use crate::model::id::{GroupId, Index};
use crate::model::message::raft::{Entry, EntryId};

/// The length of what all keys of a group begin with: the byte `GROUPS` and the group's id.
const PREFIX_LEN: usize = 1 + size_of::<u64>();

/// The length of the prefix and the kind of record.
const KEY_LEN: usize = PREFIX_LEN + 1;

/// The length of the key of an entry, which ends with the index.
const ENTRY_KEY_LEN: usize = KEY_LEN + size_of::<u64>();

/// The length of the key of a chunk, which ends with the chunk's number.
const CHUNK_KEY_LEN: usize = KEY_LEN + size_of::<u32>();

/// The group that a key of the store belongs to, if any.
#[must_use]
pub fn group_of_key(key: &[u8]) -> Option<GroupId> {
    let (group, _) = key.strip_prefix(GROUPS)?.split_first_chunk::<8>()?;
    Some(GroupId(u64::from_be_bytes(*group)))
}

/// Describes a key of a group, for people. Returns `None` for other keys.
#[must_use]
pub fn describe_key(key: &[u8]) -> Option<String> {
    let (group, rest) = key.strip_prefix(GROUPS)?.split_first_chunk::<8>()?;
    let what = match rest {
        [BASE] => String::from("base of the log"),
        [STATE] => String::from("term and vote"),
        [INCOMING] => String::from("manifest of a received snapshot"),
        [CHUNK, number @ ..] => {
            format!("chunk {} of a received snapshot", u32::from_be_bytes(number.try_into().ok()?))
        }
        [ENTRY, index @ ..] => format!("entry {}", u64::from_be_bytes(index.try_into().ok()?)),
        _ => return None,
    };
    Some(format!("{what} (group {})", u64::from_be_bytes(*group)))
}

/// Decodes an entry of a log. Returns `None` for other keys.
pub(super) fn parse_entry(key: &[u8], value: &[u8]) -> Option<Entry> {
    let (_, rest) = key.strip_prefix(GROUPS)?.split_first_chunk::<8>()?;
    let (kind, index) = rest.split_first()?;
    if *kind != ENTRY {
        return None;
    }
    let index = Index(u64::from_be_bytes(index.try_into().ok()?));
    let LogEntry { term, payload } = format::decode(value).ok()?;
    Some(Entry { id: EntryId { term, index }, payload: payload.into_owned() })
}

/// The beginning of all keys of a group.
pub(super) fn prefix(group: GroupId) -> [u8; PREFIX_LEN] {
    let mut prefix = [0; PREFIX_LEN];
    prefix[0] = GROUPS[0];
    prefix[1..].copy_from_slice(&group.0.to_be_bytes());
    prefix
}

/// The key of a group's record of this kind, or the beginning of the keys if there are many.
pub(super) fn key(group: GroupId, kind: u8) -> [u8; KEY_LEN] {
    let mut key = [0; KEY_LEN];
    key[..PREFIX_LEN].copy_from_slice(&prefix(group));
    key[PREFIX_LEN] = kind;
    key
}

/// The first key after all of a group's records of this kind.
pub(super) fn end_of_kind(group: GroupId, kind: u8) -> [u8; KEY_LEN] {
    key(group, kind + 1)
}

pub(super) fn entry_key(group: GroupId, index: Index) -> [u8; ENTRY_KEY_LEN] {
    let mut entry = [0; ENTRY_KEY_LEN];
    entry[..KEY_LEN].copy_from_slice(&key(group, ENTRY));
    entry[KEY_LEN..].copy_from_slice(&index.0.to_be_bytes());
    entry
}

pub(super) fn chunk_key(group: GroupId, number: u32) -> [u8; CHUNK_KEY_LEN] {
    let mut chunk = [0; CHUNK_KEY_LEN];
    chunk[..KEY_LEN].copy_from_slice(&key(group, CHUNK));
    chunk[KEY_LEN..].copy_from_slice(&number.to_be_bytes());
    chunk
}

#[cfg(test)]
mod tests {
    use alloc::borrow::Cow;

    use bytes::Bytes;

    use super::*;
    use crate::model::id::Term;
    use crate::model::message::raft::Payload;

    #[test]
    fn keys_contain_the_group_and_the_index() {
        let id = EntryId { term: Term(3), index: Index(0x0102_0304_0506_0708) };
        let group = GroupId(0x1112_1314_1516_1718);
        let key = entry_key(group, id.index);
        assert_eq!(&key, b"r\x11\x12\x13\x14\x15\x16\x17\x18e\x01\x02\x03\x04\x05\x06\x07\x08");
        let payload = Payload::Command(Bytes::from_static(b"put"));
        let value = format::encode(&LogEntry { term: id.term, payload: Cow::Borrowed(&payload) });
        assert_eq!(parse_entry(&key, &value), Some(Entry { id, payload }));
        for key in [&key[..], &chunk_key(group, 7), &super::key(group, BASE)] {
            assert_eq!(group_of_key(key), Some(group));
        }
    }
}
