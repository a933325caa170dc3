//! Long histories: one node stays down while something else happens many times.

use alloc::{vec, vec::Vec};

use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;

use super::Chance::OneIn;
use super::{Fault, Round, TALLIED};
use crate::testbed::action::Action;

/// How often an event is repeated. That is more than the pairs of a version vector with default settings.
const TIMES: u64 = 20;

/// The time between two events. A node that has restarted serves requests for about half of it.
const PAUSE: Micros = Micros::from_millis(600);

pub(super) const RESTARTS: Fault = Fault {
    kind: "crash",
    occurs_in: |shape| shape.is_varied && shape.config.nodes > 2,
    draws: &[(OneIn(512), |round| {
        repeat_during_outage(round, "many restarts during an outage", |round| {
            let node = round.node;
            vec![Action::Kill { node }, Action::Restart { node }]
        })
    })],
    end: None,
    counts: &[("many restarts during an outage", TALLIED)],
};

pub(super) const SETTINGS: Fault = Fault {
    kind: "settings",
    occurs_in: |shape| shape.is_varied && shape.config.nodes > 2 && shape.faults.contains("crash"),
    draws: &[(OneIn(1_024), |round| {
        repeat_during_outage(round, "many settings during an outage", |round| {
            let threshold = round.rng.between(round.shape.replicas_max + 2, 16);
            let changes = vec![(Setting::ClockThreshold, threshold)];
            vec![Action::Set { node: round.node, changes }]
        })
    })],
    end: None,
    counts: &[("many settings during an outage", TALLIED)],
};

/// Leaves one node down and starts all others. Plans the events, and lets nothing else happen until the last one.
fn repeat_during_outage(
    round: &mut Round<'_>,
    name: &'static str,
    event: fn(&mut Round<'_>) -> Vec<Action>,
) -> Vec<Action> {
    let absent = round.other;
    if absent == round.node {
        return Vec::new();
    }

    let mut at = round.world.now();
    for _ in 0..TIMES {
        at = at + PAUSE;
        let actions = event(round);
        round.memory.agenda.plan(at, &actions);
    }
    round.memory.agenda.tally(name);
    round.memory.calm = Some(at + PAUSE - round.world.now());

    let mut actions = round.on_all_nodes(|node| Action::Restart { node });
    actions.retain(|action| action.node() != Some(absent));
    actions.extend([Action::Heal, Action::Crash { node: absent }]);
    actions
}
