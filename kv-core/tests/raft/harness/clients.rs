//! Simulated clients that check that every read and write sees what was acknowledged before it began.
//!
//! All replicas apply the same history, which [`super::observer::Observer`] checks. The index of the last
//! applied entry therefore identifies a state.

use std::collections::BTreeMap;

use bytes::Bytes;
use kv_core::model::id::{GroupId, Index};
use kv_core::model::message::raft::{Entry, EntryId, Payload};
use kv_core::raft::{ReadError, ReadId};

/// All clients of a cluster.
#[derive(Debug, Default)]
pub(crate) struct Clients {
    requests: u64,
    /// The last index of each group that a client has seen, in a read or an acknowledged write.
    floor: BTreeMap<GroupId, Index>,
    /// Unanswered writes by host, group and entry. Each has its command, and the floor of the group when it
    /// was proposed.
    writes: BTreeMap<(u64, GroupId, EntryId), (Bytes, Index)>,
    /// Unanswered reads: the host, the group, and the floor of the group when the read began.
    reads: BTreeMap<ReadId, (u64, GroupId, Index)>,
    /// The number of acknowledged writes.
    pub(crate) acknowledged: u64,
    /// The number of successful reads.
    pub(crate) served: u64,
    /// The number of failed reads.
    pub(crate) refused: u64,
}

impl Clients {
    /// A unique command with `bytes` bytes of padding.
    pub(crate) fn command(&mut self, bytes: u64) -> Bytes {
        self.requests += 1;
        let mut command = self.requests.to_be_bytes().to_vec();
        command.resize(8 + bytes as usize, 7);
        command.into()
    }

    fn floor(&self, group: GroupId) -> Index {
        self.floor.get(&group).copied().unwrap_or_default()
    }

    /// Records that a client has seen the state at an index.
    fn raise_floor(&mut self, group: GroupId, index: Index) {
        let floor = self.floor.entry(group).or_default();
        *floor = index.max(*floor);
    }

    /// A host accepted a command.
    pub(crate) fn on_proposed(&mut self, host: u64, group: GroupId, id: EntryId, command: Bytes) {
        let floor = self.floor(group);
        self.writes.insert((host, group, id), (command, floor));
    }

    /// Starts a read on a host.
    pub(crate) fn start_read(&mut self, host: u64, group: GroupId) -> ReadId {
        self.requests += 1;
        let id = ReadId(self.requests);
        self.reads.insert(id, (host, group, self.floor(group)));
        id
    }

    /// The number of unanswered reads of a host.
    pub(crate) fn unanswered(&self, host: u64) -> usize {
        self.reads.values().filter(|(at, ..)| *at == host).count()
    }

    /// A host has crashed, and will answer none of its requests.
    pub(crate) fn forget(&mut self, host: u64) {
        self.writes.retain(|(at, ..), _| *at != host);
        self.reads.retain(|_, (at, ..)| *at != host);
    }

    /// A host applied an entry. This acknowledges the write, if a client waits for it there.
    pub(crate) fn on_applied(
        &mut self,
        host: u64,
        group: GroupId,
        entry: &Entry,
    ) -> Result<(), String> {
        let Some((command, floor)) = self.writes.remove(&(host, group, entry.id)) else {
            return Ok(());
        };
        if entry.payload != Payload::Command(command) {
            return Err(format!("entry {} differs from what was proposed", entry.id));
        }
        if entry.id.index <= floor {
            return Err(format!(
                "entry {} was proposed after a client had seen {floor:?}",
                entry.id
            ));
        }
        self.acknowledged += 1;
        self.raise_floor(group, entry.id.index);
        Ok(())
    }

    /// A host answered a read from a state in which `state` is the last applied entry.
    pub(crate) fn on_read(
        &mut self,
        id: ReadId,
        answer: Result<Index, ReadError>,
        state: Index,
    ) -> Result<(), String> {
        let Some((host, group, floor)) = self.reads.remove(&id) else {
            return Err(format!("{id:?} was answered twice"));
        };
        let Ok(index) = answer else {
            self.refused += 1;
            return Ok(());
        };
        if state < index || state < floor {
            return Err(format!(
                "stale read of {group:?} on n{host}: {state:?}, not {index:?} or {floor:?}"
            ));
        }
        self.served += 1;
        self.raise_floor(group, state);
        Ok(())
    }
}
