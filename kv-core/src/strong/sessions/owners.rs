//! Counts sessions by their owners, so that a full shard finds the owners with the most without looking at all others.

use alloc::collections::{BTreeMap, BTreeSet};

use crate::model::request::strong::SessionOwner;

/// A number of sessions for each owner that has any.
#[derive(Clone, Debug, Default)]
pub(super) struct OwnerCounts {
    by_owner: BTreeMap<SessionOwner, usize>,
    /// The same owners by their counts. No set is empty.
    by_count: BTreeMap<usize, BTreeSet<SessionOwner>>,
    total: usize,
}

impl OwnerCounts {
    pub(super) fn add(&mut self, owner: SessionOwner) {
        let count = self.take(owner);
        self.set(owner, count + 1);
    }

    pub(super) fn remove(&mut self, owner: SessionOwner) {
        let count = self.take(owner);
        assert!(count > 0, "only a session that was counted is removed");
        self.set(owner, count - 1);
    }

    /// The sum of all counts.
    pub(super) fn total(&self) -> usize {
        self.total
    }

    /// The owners that share the highest count. `None` if no session is counted.
    pub(super) fn largest(&self) -> Option<&BTreeSet<SessionOwner>> {
        self.by_count.values().next_back()
    }

    /// Forgets an owner, and returns its count.
    fn take(&mut self, owner: SessionOwner) -> usize {
        let Some(count) = self.by_owner.remove(&owner) else { return 0 };
        self.total -= count;

        let owners = self.by_count.entry(count).or_default();
        owners.remove(&owner);
        if owners.is_empty() {
            self.by_count.remove(&count);
        }
        count
    }

    /// Gives a count to an owner that has none.
    fn set(&mut self, owner: SessionOwner, count: usize) {
        if count > 0 {
            self.by_owner.insert(owner, count);
            self.by_count.entry(count).or_default().insert(owner);
            self.total += count;
        }
    }
}
