//! The verdicts of the checkers on a timeline: on the branch being viewed, up to the moment being viewed.
//!
//! Each branch has its own history, recorded when the branch is first played. To check an earlier moment,
//! only the operations up to then are used. Memory and time are limited: of a long run, only the latest
//! operations are checked, and properties that need the complete history are undecided. A violation stays
//! known for all later moments of its branch.

use alloc::format;
use alloc::vec::Vec;

use kv_core::model::time::Mono;

use crate::checker::{Operation, Property, Verdict, Violation};
use crate::history::{History, applies_to, limit_contexts, operations_of};
use crate::timeline::Timeline;
use crate::world::World;

/// The histories and verdicts of all branches of one timeline.
#[derive(Clone, Debug, Default)]
pub struct Verdicts {
    branches: Vec<BranchHistory>,
}

/// The history of a branch, and the violations found in it.
#[derive(Clone, Debug, Default)]
struct BranchHistory {
    history: History,
    /// The number of events up to which the history has followed the branch.
    steps: u64,
    /// The earliest known violation of each property.
    violations: Vec<(Property, Violation)>,
}

impl Verdicts {
    /// The most operations of a branch that are kept and checked.
    pub const OPERATIONS_MAX: usize = 3_000;

    /// Adds new operations. Call this often enough that the world still has all of them.
    pub fn follow(&mut self, timeline: &Timeline) {
        let world = timeline.world();
        for new in timeline.branches().get(self.branches.len()..).unwrap_or_default() {
            let branch = new.parent().map_or_else(BranchHistory::default, |parent| {
                let end = world.operations_since(0).last().map_or(0, |record| record.number + 1);
                self.branches
                    .get(parent.branch)
                    .map_or_else(BranchHistory::default, |branch| branch.until(parent.at, end))
            });
            self.branches.push(branch);
        }
        let Some(branch) = self.branches.get_mut(timeline.branch()) else { return };
        if branch.steps <= world.steps() {
            branch.steps = world.steps();
            branch.history.follow(world);
            branch.history.keep_latest(Self::OPERATIONS_MAX);
        }
    }

    /// Checks a property up to the moment being viewed.
    pub fn check(&mut self, timeline: &Timeline, property: Property) -> Verdict {
        let world = timeline.world();
        let Some(branch) = self.branches.get_mut(timeline.branch()) else { return Verdict::Holds };
        let found = branch.violations.iter().find(|(of, _)| *of == property);
        if let Some((_, violation)) = found.filter(|(_, violation)| violation.at <= world.now()) {
            return Verdict::Wrong(violation.clone());
        }
        if !branch.history.is_complete() && !property.allows_partial_history() {
            return Verdict::Undecided(format!(
                "this needs the complete history, but only the latest {} operations are kept",
                Self::OPERATIONS_MAX
            ));
        }
        let verdict = property.check(&branch.operations(world, property));
        if let Verdict::Wrong(violation) = &verdict {
            // Any known violation is later than this one. Otherwise it would have been returned above.
            branch.violations.retain(|(of, _)| *of != property);
            branch.violations.push((property, violation.clone()));
        }
        verdict
    }

    /// The number of operations that the verdict on a property is based on: those of its keyspace, up to the
    /// moment being viewed.
    #[must_use]
    pub fn checked(&self, timeline: &Timeline, property: Property) -> usize {
        let branch = self.branches.get(timeline.branch());
        branch.map_or(0, |branch| branch.checked(timeline.world(), property))
    }

    /// The final records of some operations of the branch being viewed.
    pub fn records<'a>(
        &'a self,
        timeline: &Timeline,
        numbers: &'a [u64],
    ) -> impl Iterator<Item = &'a crate::OperationRecord> {
        let branch = self.branches.get(timeline.branch()).into_iter();
        branch
            .flat_map(|branch| branch.history.records())
            .filter(|record| numbers.contains(&record.number))
    }
}

impl BranchHistory {
    fn until(&self, at: Mono, end: u64) -> Self {
        let violations = self.violations.iter().filter(|(_, violation)| violation.at <= at);
        Self {
            history: self.history.until(at, end),
            steps: 0,
            violations: violations.cloned().collect(),
        }
    }

    /// The operations that a checker gets for the current moment of the world.
    fn operations(&self, world: &World, property: Property) -> Vec<Operation> {
        if self.steps == world.steps() {
            return self.history.operations(property);
        }
        let now = world.now();
        let called = self.history.covered_by(property).filter(|record| record.called <= now);
        let operations = called.flat_map(operations_of).map(|mut operation| {
            operation.end = operation.end.filter(|end| end.at <= now);
            operation
        });
        limit_contexts(operations.collect())
    }

    /// The number of operations that a property applies to, up to the current moment of the world.
    fn checked(&self, world: &World, property: Property) -> usize {
        let (all, now) = (self.steps == world.steps(), world.now());
        let called = self.history.records().filter(|record| all || record.called <= now);
        called.filter(|record| applies_to(property, record)).count()
    }
}
