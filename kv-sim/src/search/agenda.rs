//! What the nemesis does between its rounds: at planned times, and when a node reaches a certain moment.
//!
//! The *nemesis* injects faults in rounds. In a round, a fault can add two things to the *agenda*: actions for a later
//! time, and *ambushes*. An ambush waits until the event of some node shows a certain *moment*, such as an election.
//! It then stops that node, and restarts it a little later. The nemesis lets time pass through [`Agenda::run_until`],
//! which carries out both.
//!
//! A run records only the resulting actions, so it can be replayed and shrunk without an agenda. But these actions do
//! not show which fault has caused them, so the agenda also counts such faults for the report.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use kv_core::model::event::EventKind;
use kv_core::model::time::{Micros, Mono};

use crate::testbed::action::Action;
use crate::world::World;

/// A short step in the work of a node, such as an election or a flush.
#[derive(Clone, Copy)]
pub(super) struct Moment {
    /// The name under which reports count the crashes at this moment.
    pub(super) name: &'static str,
    /// Whether an event of a node shows that the moment has come.
    pub(super) is_shown_by: fn(&EventKind) -> bool,
}

/// Stops the next node that reaches a moment.
pub(super) struct Ambush {
    pub(super) moment: Moment,

    /// The action that ends the process of a node.
    pub(super) stop: fn(u16) -> Action,

    /// The time from the moment to the end of the process.
    pub(super) delay: Micros,

    /// The time from the end of the process to the restart.
    pub(super) downtime: Micros,
}

/// The actions and ambushes that are still to come.
#[derive(Default)]
pub(super) struct Agenda {
    planned: BTreeMap<Mono, Vec<Action>>,
    ambushes: Vec<Ambush>,
    /// The counts of [`Self::count_fault`], by the name of the fault.
    fault_counts: BTreeMap<&'static str, u64>,
}

impl Agenda {
    pub(super) fn plan(&mut self, at: Mono, actions: &[Action]) {
        self.planned.entry(at).or_default().extend_from_slice(actions);
    }

    pub(super) fn add_ambush(&mut self, ambush: Ambush) {
        self.ambushes.push(ambush);
    }

    /// Drops everything that is still to come.
    pub(super) fn cancel(&mut self) {
        self.planned.clear();
        self.ambushes.clear();
    }

    /// Counts a fault that cannot be recognized later from its actions.
    pub(super) fn count_fault(&mut self, name: &'static str) {
        *self.fault_counts.entry(name).or_default() += 1;
    }

    pub(super) fn fault_counts(&self) -> &BTreeMap<&'static str, u64> {
        &self.fault_counts
    }

    /// Runs a world, and carries out the planned actions at their times.
    pub(super) fn run_until(&mut self, world: &mut World, until: Mono) {
        while world.now() < until {
            let next_look = self.next_look(world, until);
            let old_trace_len = world.trace_len();
            world.advance_to(next_look);
            self.trigger_ambushes(world, old_trace_len);
            self.act_if_due(world);
        }
    }

    /// How far the world may run before the agenda has to look at it again.
    fn next_look(&self, world: &World, until: Mono) -> Mono {
        let mut at = until;
        if let Some(planned) = self.planned.keys().next() {
            at = at.min(*planned);
        }
        // An ambush must notice its moment at once, so the world then advances event by event.
        if !self.ambushes.is_empty()
            && let Some(next_event) = world.next_due()
        {
            at = at.min(next_event);
        }
        at
    }

    /// Carries out the earliest planned actions, if their time has come. Those that the world refuses are dropped.
    fn act_if_due(&mut self, world: &mut World) {
        if let Some(earliest) = self.planned.first_entry()
            && *earliest.key() <= world.now()
        {
            for action in earliest.remove() {
                drop(world.act(action));
            }
        }
    }

    /// Plans a stop and a restart for each ambush whose moment has come. The trace is the list of all nodes' events,
    /// and its first `old_trace_len` entries are not new.
    fn trigger_ambushes(&mut self, world: &World, old_trace_len: u64) {
        for entry in world.trace_since(old_trace_len) {
            let has_come = |ambush: &Ambush| (ambush.moment.is_shown_by)(&entry.event.kind);
            if let Some(index) = self.ambushes.iter().position(has_come) {
                // An ambush is used only once.
                let Ambush { moment, stop, delay, downtime } = self.ambushes.remove(index);
                self.count_fault(moment.name);
                self.plan(entry.at + delay, &[stop(entry.node)]);
                self.plan(entry.at + delay + downtime, &[Action::Restart { node: entry.node }]);
            }
        }
    }
}
