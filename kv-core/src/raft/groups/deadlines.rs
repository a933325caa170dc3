//! The timers of a node's Raft groups, ordered by time, so that idle groups cost nothing.

use alloc::collections::{BTreeMap, BTreeSet};

use crate::model::id::GroupId;
use crate::model::time::Mono;
use crate::primitives::invariant;

/// At most one deadline for each group.
#[derive(Clone, Debug, Default)]
pub(super) struct Deadlines {
    by_time: BTreeSet<(Mono, GroupId)>,
    by_group: BTreeMap<GroupId, Mono>,
}

impl Deadlines {
    /// Replaces the deadline of a group. `None` removes it.
    pub(super) fn set(&mut self, group: GroupId, deadline: Option<Mono>) {
        if self.by_group.get(&group).copied() == deadline {
            return;
        }

        if let Some(old) = self.by_group.remove(&group) {
            self.by_time.remove(&(old, group));
        }
        if let Some(at) = deadline {
            self.by_group.insert(group, at);
            self.by_time.insert((at, group));
        }
    }

    pub(super) fn earliest(&self) -> Option<Mono> {
        self.by_time.first().map(|(at, _)| *at)
    }

    /// Removes the earliest deadline if it has passed, and returns its group.
    pub(super) fn pop_due(&mut self, now: Mono) -> Option<GroupId> {
        let &(_, group) = self.by_time.first().filter(|(at, _)| *at <= now)?;
        self.by_time.pop_first();
        self.by_group.remove(&group);
        Some(group)
    }

    pub(super) fn check_invariants(&self) {
        invariant!(
            self.by_time.len() == self.by_group.len()
                && self.by_time.iter().all(|(at, group)| self.by_group.get(group) == Some(at)),
            "both indexes have the same deadlines"
        );
    }
}
