//! Chooses which of the writes that other replicas have sent are stored next, without ever waiting for the disk.
//!
//! Received writes are [held](super::broadcast) in memory until their causes are applied. They are then *deliverable*,
//! and are stored in *steps* of limited size. A write must be compared with what its key holds. So if the keys of a
//! step are not in memory, [`Delivery`] starts to fetch them, and remembers the step until they have arrived.
//!
//! If many writes queue up meanwhile, the node announces that its *disk is behind*, and all replicas hold back new
//! writes. Otherwise, the other replicas would drop writes from their memory that this one still lacks, and it would
//! have to fetch a *copy* of all their data.

use super::broadcast::{Broadcast, Deliverable};
use super::{Env, stored};
use crate::format::causal::State;
use crate::model::causality::Seen;
use crate::model::id::PrefetchId;
use crate::model::limit::Limit;
use crate::model::memory;
use crate::storage::Waits;

/// The maximum number of held writes in one step. The disk reads their keys together.
pub(super) const WRITES_PER_STEP: Limit = Limit { usual: 256, lowest: 4 };

/// The step that waits for the disk, if any.
#[derive(Clone, Debug, Default)]
pub(super) struct Delivery {
    /// The disk read that the step waits for, and how often it has waited. A step that waits too often gets smaller.
    waits: Waits,

    /// Where the waiting step ends: the writes that the node has seen once it is stored. Writes that arrive later do
    /// not join the step, or there might always be another key to fetch.
    step_end: Option<Seen>,

    is_disk_behind: bool,
}

impl Delivery {
    /// The next writes to store, and the node's state after them. `None` if there are none, or if their keys must be
    /// fetched first.
    pub(super) fn next_step(
        &mut self,
        env: &mut Env<'_>,
        broadcast: &Broadcast,
        state: &State,
    ) -> Option<Deliverable> {
        // Take out the step that has waited, if any. It is put back below if it must wait again.
        let Self { mut waits, step_end, .. } = core::mem::take(self);
        let count_max = env.settings.limit(WRITES_PER_STEP);
        let bytes_max = env.store.memtable_bytes();

        let step =
            broadcast.deliverable(state, step_end.as_ref(), waits.step_size(count_max), bytes_max);
        let is_empty = step.state == *state;
        if is_empty {
            // A copy from another replica may already have brought the writes of the step that waited. Try once more,
            // for later writes. `take` has cleared `self.step_end`, so this recurses only once.
            return if step_end.is_some() { self.next_step(env, broadcast, state) } else { None };
        }

        let keys = step.updates.iter().map(|update| stored::version_key(&update.key));
        if env.store.poll_keys(keys, &mut waits, &*env.disk).is_ready() {
            return Some(step);
        }

        // The disk is behind if held writes fill the memory, and more than a quarter of a step's writes are
        // deliverable. It is not to blame if the writes are few but large, or still wait for their causes.
        let many = count_max / 4 + 1;
        let are_many_deliverable = || {
            let no_end = None;
            let any_size = u64::MAX;
            broadcast.deliverable(state, no_end, many, any_size).updates.len() == many
        };
        let is_disk_behind = broadcast.holds_too_much(state, env.settings.share(memory::BACKLOGS))
            && are_many_deliverable();
        *self = Self { waits, step_end: Some(step.state.seen), is_disk_behind };
        None
    }

    /// Whether the step waits for this read of the disk.
    pub(super) fn awaits(&self, read: PrefetchId) -> bool {
        self.waits.awaited() == Some(read)
    }

    pub(super) fn is_disk_behind(&self) -> bool {
        self.is_disk_behind
    }
}
