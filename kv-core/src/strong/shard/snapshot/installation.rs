//! Installs a snapshot of a shard that this replica has received from its leader.
//!
//! A snapshot contains the shard's keys, cut into *chunks*. The replica's Raft group stores all chunks first. The
//! replica then deletes its old state, copies the chunks into the store one by one, and opens the result as its new
//! state. It handles one chunk in each *step*, so that a large shard does not delay other work.
//!
//! No read waits for the disk. `Store::attempt` returns `Pending` if it lacks some bytes, and has them fetched in the
//! background. The step is then repeated.

use core::task::Poll;

use bytes::Bytes;

use super::Transfer;
use crate::format;
use crate::format::Entry;
use crate::format::strong::Chunk;
use crate::model::error::ReadFault;
use crate::model::id::Index;
use crate::model::time::Mono;
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::raft::Group;
use crate::storage::disk::Disk;
use crate::storage::{Batch, RETRY_WHILE_READING, Store, Unreadable};
use crate::strong::state::{NotApplied, State};
use crate::strong::{Env, store_key};

/// How far a received snapshot is installed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Installation {
    #[default]
    NotBegun,
    /// The old state is deleted, and no chunk is installed yet.
    Cleared,
    /// This many chunks are installed.
    Chunks(u32),
}

impl Transfer {
    /// Whether an installation is under way: the old state is deleted, and the new one is not open yet.
    pub(crate) fn is_installing(&self) -> bool {
        self.installation != Installation::NotBegun
    }

    /// How many chunks of a received snapshot are installed. 0 again once its state is open.
    pub(crate) fn chunks_installed(&self) -> u32 {
        if let Installation::Chunks(count) = self.installation { count } else { 0 }
    }

    /// Notes that the old state is deleted, which begins the installation.
    pub(in crate::strong::shard) fn on_cleared(&mut self) {
        self.installation = Installation::Cleared;
    }

    /// Reads the next chunk to install, from where the Raft group has stored it.
    pub(crate) fn poll_received(
        &mut self,
        now: Mono,
        group: &Group,
        store: &mut Store,
        disk: &dyn Disk,
    ) -> Poll<Result<Option<Bytes>, Unreadable>> {
        let number = self.chunks_installed();
        let chunk = store.attempt(&mut self.step_waits, disk, |store, disk| {
            group.received_chunk(number, store, disk)
        });
        if chunk.is_pending() {
            self.next_step_at = now + RETRY_WHILE_READING;
        }
        chunk
    }

    /// Installs the next chunk of a received snapshot. After a crash, the installation starts again from the first
    /// chunk.
    pub(in crate::strong::shard) fn install_chunk(
        &mut self,
        state: &State,
        bytes: &[u8],
        store: &mut Store,
        disk: &mut dyn Disk,
    ) -> Result<(), NotApplied> {
        let mut batch = Batch::default();
        let Chunk(entries) = format::decode_borrowed(bytes)
            .map_err(|_| ReadFault::Undecodable("a snapshot of a shard"))?;
        for Entry { key, value } in entries {
            if is_left_out(key) {
                continue;
            }
            let mut store_key = store_key::prefix(state.shard()).to_vec();
            store_key.extend_from_slice(key);
            batch.put(store_key, value);
        }

        // Fail if the disk is full. The received chunk stays in the store, so the step can be repeated later.
        store.ensure_space(0, disk).map_err(NotApplied::Refused)?;
        // The batch skips the store's own log, because the received chunks can restore it after a crash. The *stream*
        // is the number under which the store records how far this shard has applied its Raft log.
        store
            .apply_unlogged(&batch, state.stream(), state.applied().0)
            .map_err(NotApplied::Refused)?;
        self.installation = Installation::Chunks(self.chunks_installed() + 1);
        Ok(())
    }

    /// Opens the new state, after all chunks are installed. `cleared` is the empty state that stood in for it, and
    /// `last` is the last entry that the snapshot covers. If the new state is unreadable, the installation starts
    /// again.
    pub(in crate::strong::shard) fn open_installed(
        &mut self,
        env: &mut Env<'_>,
        cleared: &State,
        last: Index,
    ) -> Result<State, NotApplied> {
        let shard = cleared.shard();
        let stream = cleared.stream();

        let opened = env.store.attempt(&mut self.step_waits, &*env.disk, |store, disk| {
            State::open(shard, stream, store, disk)
        });
        let Poll::Ready(opened) = opened else {
            self.next_step_at = env.now.mono + RETRY_WHILE_READING;
            return Err(NotApplied::Waiting);
        };

        if opened.is_err() {
            self.installation = Installation::NotBegun;
        }
        let mut state = opened?;

        // The empty batch changes no key. It only tells the store that the state now covers the entries up to `last`.
        env.store.apply_unlogged(&Batch::default(), stream, last.0).map_err(NotApplied::Refused)?;
        self.installation = Installation::NotBegun;
        state.skip_to(last);
        Ok(state)
    }
}

/// Always false, unless a test has injected the bug that snapshots lose the sessions.
fn is_left_out(key: &[u8]) -> bool {
    is_injected(Bug::SessionsNotInSnapshot) && key.first() == Some(&store_key::SESSIONS)
}
