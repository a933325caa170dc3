//! Long histories: one node stays down while something else happens many times.
//!
//! Ordinary faults are repaired after a few rounds of the nemesis, so a node never misses much. The faults here plan a
//! whole series of events in the nemesis's *agenda*, and keep it from injecting or repairing anything else meanwhile.
//!
//! Each `Fault` is an entry in the table of the nemesis. A function in `draws` gets two random nodes, `round.node` and
//! `round.other`, and returns the actions for that round. `statistics` counts the fault for the report.

use alloc::{vec, vec::Vec};

use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;

use super::Chance::OneRoundIn;
use super::{COUNTED_BY_AGENDA, Fault, Round};
use crate::testbed::action::Action;

/// How often an event is repeated. With default settings, a version vector has room for fewer writers than this.
const REPETITIONS: u64 = 20;

/// The time between two events. A node that has restarted serves requests for about half of it.
const PAUSE: Micros = Micros::from_millis(600);

// The rows in the report.
const MANY_RESTARTS: &str = "many restarts during an outage";
const MANY_SETTINGS: &str = "many settings during an outage";

/// The process of one node is killed and restarted again and again.
pub(super) const RESTARTS: Fault = Fault {
    kind: "crash",
    occurs_in: |shape| shape.has_extra_faults && shape.config.nodes > 2,
    draws: &[(OneRoundIn(512), |round| {
        repeat_during_outage(round, MANY_RESTARTS, |round| {
            let node = round.node;
            vec![Action::Kill { node }, Action::Restart { node }]
        })
    })],
    end: None, // The end of the ordinary crashes restarts the absent node.
    statistics: &[(MANY_RESTARTS, COUNTED_BY_AGENDA)],
};

/// The size at which version vectors are pruned (`clock_threshold`) changes again and again.
pub(super) const SETTINGS: Fault = Fault {
    kind: "settings",
    occurs_in: |shape| {
        shape.has_extra_faults && shape.config.nodes > 2 && shape.faults.contains("crash")
    },
    draws: &[(OneRoundIn(1_024), |round| {
        repeat_during_outage(round, MANY_SETTINGS, |round| {
            // A node refuses a threshold below the number of replicas plus two.
            let lowest_allowed = round.shape.replicas_max + 2;
            let threshold = round.rng.between(lowest_allowed, 16);
            let changes = vec![(Setting::ClockThreshold, threshold)];
            vec![Action::Set { node: round.node, changes }]
        })
    })],
    end: None, // The end of the ordinary crashes restarts the absent node.
    statistics: &[(MANY_SETTINGS, COUNTED_BY_AGENDA)],
};

/// Plans `event` [`REPETITIONS`] times, and lets nothing else happen until the last one. `name` is the row in the
/// report. Returns the actions that begin the outage: `round.other` crashes, while all other nodes run and reach each
/// other.
fn repeat_during_outage(
    round: &mut Round<'_>,
    name: &'static str,
    event: fn(&mut Round<'_>) -> Vec<Action>,
) -> Vec<Action> {
    // The events happen at `round.node`, which must therefore run.
    let absent = round.other;
    if absent == round.node {
        return Vec::new();
    }

    let mut at = round.world.now();
    for _ in 0..REPETITIONS {
        at = at + PAUSE;
        let actions = event(round);
        round.memory.agenda.plan(at, &actions);
    }
    round.memory.agenda.count_fault(name);
    let series_end = at + PAUSE;
    round.memory.calm_period = Some(series_end - round.world.now());

    let mut actions = round.on_all_nodes(|node| Action::Restart { node });
    actions.retain(|action| action.node() != Some(absent));
    actions.extend([Action::Heal, Action::Crash { node: absent }]);
    actions
}
