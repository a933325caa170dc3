//! The elections of the metadata group, on every branch of a timeline.
//!
//! The trace keeps only the latest events, so elections are copied from it when a branch is first played, and
//! stay known when the user goes back in time. A branch begins with the elections of its parent. Only the
//! latest of each branch are kept.
//!
//! Left out: leaders that step down. The next election shows that.

use kv_core::model::event::EventKind;
use kv_core::model::event::raft::RaftEvent;
use kv_core::node::metadata::METADATA;
use kv_sim::timeline::Timeline;

/// How many elections of a branch are kept.
const ELECTIONS_MAX: usize = 200;

/// The elections of all branches.
#[derive(Default)]
pub(crate) struct Elections {
    branches: Vec<BranchElections>,
}

/// The elections of one branch.
#[derive(Default)]
struct BranchElections {
    elections: Vec<Election>,
    /// The index of the first trace entry that was not read yet.
    next: u64,
}

#[derive(Clone, Copy)]
struct Election {
    /// The index of the election in the trace.
    entry: u64,
    /// The simulated time of the election, in microseconds.
    at: u64,
    node: u16,
    term: u64,
}

impl Elections {
    /// Adds new elections. Call this often enough that the world still has all events.
    pub(crate) fn follow(&mut self, timeline: &Timeline) {
        let world = timeline.world();
        for branch in timeline.branches().get(self.branches.len()..).unwrap_or_default() {
            let next = world.trace_len();
            let parent = branch.parent().and_then(|parent| self.branches.get(parent.branch));
            self.branches
                .push(parent.map_or_else(BranchElections::default, |parent| parent.until(next)));
        }
        let Some(branch) = self.branches.get_mut(timeline.branch()) else { return };
        for entry in world.trace_since(branch.next) {
            let EventKind::Raft { group: METADATA, event: RaftEvent::Elected { term } } =
                entry.event.kind
            else {
                continue;
            };
            // On slow links, votes may arrive so late that they elect a leader of an earlier term.
            if branch.elections.last().is_none_or(|before| before.term < term.0) {
                let (entry, at, node) = (entry.index, entry.at.0, entry.node);
                branch.elections.push(Election { entry, at, node, term: term.0 });
            }
        }
        branch.next = branch.next.max(world.trace_len());
        branch.elections.drain(..branch.elections.len().saturating_sub(ELECTIONS_MAX));
    }

    /// The elections of a branch since the beginning of the run. Each takes three numbers: its time in
    /// microseconds, the node, and the term.
    pub(crate) fn of(&self, branch: usize) -> Vec<f64> {
        let elections = self.branches.get(branch).map_or(&[][..], |branch| &branch.elections);
        let numbers = elections.iter().flat_map(|election| {
            [election.at as f64, f64::from(election.node), election.term as f64]
        });
        numbers.collect()
    }
}

impl BranchElections {
    fn until(&self, next: u64) -> Self {
        let before = self.elections.iter().filter(|election| election.entry < next);
        Self { elections: before.copied().collect(), next }
    }
}

#[cfg(test)]
mod tests {
    use kv_core::model::time::Mono;
    use kv_sim::{Action, SimConfig};

    use super::*;

    fn play(timeline: &mut Timeline, elections: &mut Elections, until_us: u64) {
        while !timeline.run_until(Mono(until_us), 256).unwrap() {
            elections.follow(timeline);
        }
        elections.follow(timeline);
    }

    #[test]
    fn a_branch_begins_with_the_elections_of_its_parent() {
        let mut timeline = Timeline::new(SimConfig::default()).unwrap();
        let mut elections = Elections::default();
        play(&mut timeline, &mut elections, 10_000_000);
        let first = elections.of(0);
        assert_eq!(first.len(), 3, "there must be one election at the beginning: {first:?}");
        timeline.act(Action::Crash { node: first[1] as u16 }).unwrap();
        play(&mut timeline, &mut elections, 20_000_000);
        let both = elections.of(0);
        assert!(both.len() >= 6 && both[..3] == first && both[4] != first[1], "{both:?}");

        timeline.seek(0, Mono(9_000_000)).unwrap();
        while !timeline.go_on(256).unwrap() {}
        elections.follow(&timeline);
        assert_eq!(elections.of(0), both, "elections after the current moment are missing");
        let other = (first[1] as u16 + 1) % 3;
        timeline.act(Action::Crash { node: other }).unwrap();
        elections.follow(&timeline);
        play(&mut timeline, &mut elections, 20_000_000);
        assert_eq!(elections.of(1), first, "the leader is still running on this branch");
    }
}
