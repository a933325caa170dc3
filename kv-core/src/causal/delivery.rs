//! Stores held writes in steps, without blocking the node.
//!
//! A write is compared with what its key holds, so each step waits for its reads. If many writes queue up behind it,
//! the node announces that its disk is behind, and all replicas hold back new writes. Otherwise their backlogs would
//! move past this replica, and it would have to copy everything.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::broadcast::Broadcast;
use super::{Env, stored};
use crate::format::causal::State;
use crate::model::causality::Seen;
use crate::model::id::PrefetchId;
use crate::model::limit::Limit;
use crate::model::memory;
use crate::model::message::causal::Update;
use crate::storage::Waits;

/// For how many held writes the disk reads at once.
pub(super) const STEP_WRITES: Limit = Limit { usual: 256, lowest: 4 };

/// The step that waits for the disk, if any.
#[derive(Clone, Debug, Default)]
pub(super) struct Delivery {
    waits: Waits,
    /// Where it ends. If it took in later writes, one of them might always be unread.
    upto: Option<Seen>,
    is_disk_behind: bool,
}

impl Delivery {
    /// The writes that can be stored without waiting, and the state after them.
    pub(super) fn next_step(
        &mut self,
        env: &mut Env<'_>,
        broadcast: &Broadcast,
        state: &State,
    ) -> Option<(Vec<Arc<Update>>, State)> {
        let Self { mut waits, upto, .. } = core::mem::take(self);
        let (count, bytes) = (env.settings.limit(STEP_WRITES), env.store.memtable_bytes());
        let (updates, after) =
            broadcast.deliverable(state, upto.as_ref(), waits.step_size(count), bytes);
        if after == *state {
            // A copy may have brought the writes of the step that waited.
            return upto.and_then(|_| self.next_step(env, broadcast, state));
        }
        let keys = updates.iter().map(|update| stored::version_key(&update.key));
        if env.store.poll_keys(keys, &mut waits, &*env.disk).is_ready() {
            return Some((updates, after));
        }
        // The disk is not to blame if the writes are few but large, or still lack what they depend on.
        let many = count / 4 + 1;
        let is_disk_behind = broadcast.is_filling(state, env.settings.share(memory::BACKLOGS))
            && broadcast.deliverable(state, None, many, u64::MAX).0.len() == many;
        *self = Self { waits, upto: Some(after.seen), is_disk_behind };
        None
    }

    pub(super) fn awaits(&self, read: PrefetchId) -> bool {
        self.waits.awaited() == Some(read)
    }

    pub(super) fn is_disk_behind(&self) -> bool {
        self.is_disk_behind
    }
}
