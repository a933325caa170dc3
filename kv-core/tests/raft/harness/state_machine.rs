//! A state machine whose state depends on every entry and on their order.
//!
//! The state consists of a hash of all applied entries, and of the last command in each of a few registers.
//! The registers make a snapshot several chunks long.

use std::collections::BTreeMap;

use bytes::Bytes;
use kv_core::model::id::{GroupId, Index};
use kv_core::model::message::raft::{Entry, Payload};
use kv_core::primitives::codec;
use kv_core::primitives::hash;
use serde::{Deserialize, Serialize};

/// The number of registers.
const REGISTERS: u64 = 32;

/// The state after all entries up to `index`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StateMachine {
    /// The last applied entry.
    pub(crate) index: Index,
    /// A hash of all applied entries.
    pub(crate) hash: u64,
    registers: BTreeMap<u64, Bytes>,
}

impl StateMachine {
    /// Applies the next entry.
    pub(crate) fn apply(&mut self, entry: &Entry) {
        assert_eq!(entry.id.index, self.index.next(), "entries are applied in order, each once");
        self.index = entry.id.index;
        self.hash = hash::of(&codec::encode(&(self.hash, entry)));
        if let Payload::Command(command) = &entry.payload {
            self.registers.insert(hash::of(command) % REGISTERS, command.clone());
        }
    }

    /// A snapshot in chunks of at most `bytes` bytes. Equal states give equal chunks.
    pub(crate) fn chunks(&self, bytes: usize) -> Vec<Bytes> {
        codec::encode(self).chunks(bytes).map(Bytes::copy_from_slice).collect()
    }

    /// The state in these chunks, unless they are invalid.
    pub(crate) fn of_chunks(chunks: &[Bytes]) -> Option<Self> {
        codec::decode(&chunks.concat()).ok()
    }

    /// The key under which the state machine of a group is saved in the store.
    pub(crate) fn key(group: GroupId) -> Vec<u8> {
        [b"m", &group.0.to_be_bytes()[..]].concat()
    }
}
