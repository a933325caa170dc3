//! The work of a replica for a check, in which the replicas of a group compare their logs and states.
//!
//! The leader names an entry, and a *part* of the state: a few megabytes of keys. The replica's *task* waits until that
//! entry is applied, and then computes hashes, or *digests*, of the part and of the latest entries. After its answer,
//! the task waits for the leader's *verdict*.

use alloc::collections::BTreeMap;

use super::digest::{self, Hashing, PartDigest};
use super::rounds::ANSWER_TIMEOUT;
use crate::model::id::{Era, GroupId, Index, NodeId};
use crate::model::message::check::Check;
use crate::model::settings::Settings;
use crate::model::time::{Micros, Mono};
use crate::raft::Group;
use crate::storage::disk::Disk;
use crate::storage::{RETRY_WHILE_READING, Store};

/// A part is hashed in short steps. This is the time between two steps, for all groups together.
const STEP_PAUSE: Micros = Micros::from_millis(10);

/// The tasks of all replicas on a node.
#[derive(Clone, Debug)]
pub(super) struct Tasks {
    /// The latest check of each group, from the leader's request to its verdict.
    by_group: BTreeMap<GroupId, Task>,
    /// The earliest time for the next step of hashing.
    step_at: Mono,
}

/// What a leader has asked of this node.
#[derive(Clone, Debug)]
pub(super) struct Task {
    pub(super) leader: NodeId,
    /// The era in which the leader has asked. A group begins a new *era* when it is recovered from a lost majority.
    pub(super) era: Era,
    pub(super) check: Check,
    asked_at: Mono,
    /// The digest of the latest entries of the log, once the entry that the check names is applied.
    pub(super) log_digest: Option<u64>,
    stage: Stage,
}

/// How far a task has come.
#[derive(Clone, Debug)]
pub(super) enum Stage {
    /// The entry is not applied yet.
    Waiting,
    /// The state is being hashed, step by step.
    Hashing(Hashing),
    /// The answer is ready to be sent. `None` if this replica cannot take part.
    Hashed(Option<PartDigest>),
    /// The answer was sent, and the task waits for the leader's verdict.
    Answered {
        /// Whether the answer said that an operator has chosen this replica.
        as_trusted: bool,
    },
}

/// A task that can be answered.
pub(super) struct Hashed {
    pub(super) group: GroupId,
    /// `None` if this replica cannot take part in the check.
    pub(super) part: Option<PartDigest>,
}

/// The check that a verdict is about.
pub(super) struct AnsweredCheck {
    pub(super) check: Check,
    /// Whether the answer said that an operator has chosen this replica.
    pub(super) as_trusted: bool,
}

impl Tasks {
    pub(super) fn new() -> Self {
        Self { by_group: BTreeMap::new(), step_at: Mono(0) }
    }

    /// Adds a task, which replaces an earlier one of the group.
    pub(super) fn begin(&mut self, group: GroupId, task: Task, store: &mut Store) {
        if let Some(earlier) = self.by_group.insert(group, task) {
            earlier.stage.release(store);
        }
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.by_group.keys().copied()
    }

    /// The entry for which the task of a group waits.
    pub(super) fn wanted_at(&self, group: GroupId) -> Option<Index> {
        let task = self.by_group.get(&group)?;
        matches!(task.stage, Stage::Waiting).then_some(task.check.at)
    }

    /// Continues a task whose entry is now applied. Hashes the log, and gets the task's next stage from `next_stage`.
    pub(super) fn on_wanted_entry_applied(
        &mut self,
        replica: &Group,
        next_stage: impl FnOnce(&Check) -> Stage,
    ) {
        let Some(task) = self.by_group.get_mut(&replica.id()) else { return };
        if !matches!(task.stage, Stage::Waiting) {
            return;
        }

        task.log_digest = digest::of_log(replica.log(), &task.check);

        // If the group was recovered since the request, the replicas have nothing to compare.
        let is_same_era = task.era == replica.era();
        task.stage = if is_same_era { next_stage(&task.check) } else { Stage::Hashed(None) };
    }

    pub(super) fn next_deadline(&self) -> Option<Mono> {
        self.by_group.values().any(Task::has_work).then_some(self.step_at)
    }

    /// Hashes one step of the oldest task that has work. Returns the result if that step was the last one.
    pub(super) fn step(
        &mut self,
        now: Mono,
        settings: &Settings,
        store: &mut Store,
        disk: &dyn Disk,
    ) -> Option<Hashed> {
        if now < self.step_at {
            return None;
        }
        let with_work = self.by_group.iter_mut().filter(|(_, task)| task.has_work());
        let (&group, task) = with_work.min_by_key(|(_, task)| task.asked_at)?;
        self.step_at = now + STEP_PAUSE;

        let part = match &mut task.stage {
            Stage::Hashing(hashing) => match hashing.step(settings, store, disk) {
                Ok(Some(part)) => Some(part),
                Ok(None) if hashing.awaits_disk() => {
                    self.step_at = now + RETRY_WHILE_READING;
                    return None;
                }
                // More of the part is left for the next step.
                Ok(None) => return None,
                // The part is unreadable, so this replica sends no digests. Checksums have revealed that damage, and it
                // is repaired when it is read or scrubbed.
                Err(_) => None,
            },
            Stage::Hashed(part) => part.take(),
            Stage::Waiting | Stage::Answered { .. } => return None,
        };
        Some(Hashed { group, part })
    }

    /// Lets the task of a group wait for its verdict, and returns the task.
    pub(super) fn mark_answered(
        &mut self,
        group: GroupId,
        as_trusted: bool,
        store: &mut Store,
    ) -> Option<&Task> {
        let task = self.by_group.get_mut(&group)?;
        let finished = core::mem::replace(&mut task.stage, Stage::Answered { as_trusted });
        finished.release(store);
        Some(task)
    }

    /// Ends the task that a verdict is for. A verdict counts only for the check that the replica has answered last.
    pub(super) fn take_answered(
        &mut self,
        group: GroupId,
        leader: NodeId,
        check_id: u64,
    ) -> Option<AnsweredCheck> {
        let task = self.by_group.get(&group)?;
        let Stage::Answered { as_trusted } = task.stage else { return None };
        if task.leader != leader || task.check.id != check_id {
            return None;
        }

        let task = self.by_group.remove(&group)?;
        Some(AnsweredCheck { check: task.check, as_trusted })
    }

    /// Drops each task after twice the time that its leader waits for answers. No verdict will come any more, and the
    /// task may still hold a snapshot of the store.
    pub(super) fn drop_overdue(&mut self, now: Mono, store: &mut Store) {
        let is_overdue = |task: &Task| task.asked_at + ANSWER_TIMEOUT + ANSWER_TIMEOUT <= now;
        for (_, task) in self.by_group.extract_if(.., |_, task| is_overdue(task)) {
            task.stage.release(store);
        }
    }
}

impl Task {
    pub(super) fn new(leader: NodeId, era: Era, check: Check, asked_at: Mono) -> Self {
        Self { leader, era, check, asked_at, log_digest: None, stage: Stage::Waiting }
    }

    /// Whether the task has a step to hash or an answer to send.
    fn has_work(&self) -> bool {
        matches!(self.stage, Stage::Hashing(_) | Stage::Hashed(_))
    }
}

impl Stage {
    /// Lets the store drop what only an unfinished digest needed.
    fn release(self, store: &mut Store) {
        if let Self::Hashing(hashing) = self {
            hashing.release(store);
        }
    }
}
