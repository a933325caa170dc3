//! Faults that come and go faster than a cluster can adapt: of links, processes, processors and clocks.
//!
//! Each `Fault` is an entry in the table of the nemesis, which attacks in rounds. Its draw gets two random nodes,
//! `round.node` and `round.other`. It returns no actions for the round itself. Instead, it writes a series of bad and
//! good phases into the nemesis's *agenda*, which carries them out between rounds and counts the fault for the report.
//!
//! No fault here needs an `end`, the actions that undo it after the attack. Flapping leaves only cuts, crashes, pauses
//! and clock jumps behind, and the table's entries for those ordinary faults undo them.

use alloc::{vec, vec::Vec};

use kv_core::model::time::Micros;

use super::Chance::OneRoundIn;
use super::{COUNTED_BY_AGENDA, Fault, Round};
use crate::search::shape::one_of;
use crate::testbed::action::Action;

/// How often a fault returns, at most.
const REPETITIONS_MAX: u64 = 12;

/// Both directions of a link are cut and reconnected again and again.
pub(super) const LINK: Fault = Fault {
    kind: "cut",
    occurs_in: |shape| shape.has_extra_faults && shape.config.nodes > 1,
    draws: &[(OneRoundIn(64), |round| {
        let links = [(round.node, round.other), (round.other, round.node)];
        let cut = links.map(|(from, to)| Action::Cut { from, to });
        let repair = links.map(|(from, to)| Action::Reconnect { from, to });
        let bad = Phase { actions: &cut, millis_max: 300 };
        let good = Phase { actions: &repair, millis_max: 300 };
        plan_flapping(round, "flapping link", bad, good)
    })],
    end: None,
    statistics: &[("flapping link", COUNTED_BY_AGENDA)],
};

/// A node crashes again and again, often while it still recovers from the crash before.
pub(super) const CRASH_LOOP: Fault = Fault {
    kind: "crash",
    occurs_in: |shape| shape.has_extra_faults,
    draws: &[(OneRoundIn(96), |round| {
        let node = round.node;
        let uptime_ms_max = one_of(round.rng, &[10, 50, 250]);
        // A crash is a power failure, which may lose unsynced writes. A kill ends only the process.
        let stop =
            if round.rng.below(2) == 0 { Action::Crash { node } } else { Action::Kill { node } };
        let bad = Phase { actions: &[stop], millis_max: 20 };
        let good = Phase { actions: &[Action::Restart { node }], millis_max: uptime_ms_max };
        plan_flapping(round, "crash loop", bad, good)
    })],
    end: None,
    statistics: &[("crash loop", COUNTED_BY_AGENDA)],
};

/// A node runs in short slices, as in a container that has used up its share of the processor.
pub(super) const PROCESSOR: Fault = Fault {
    kind: "pause",
    occurs_in: |shape| shape.has_extra_faults,
    draws: &[(OneRoundIn(96), |round| {
        let node = round.node;
        let bad = Phase { actions: &[Action::Pause { node }], millis_max: 300 };
        let good = Phase { actions: &[Action::Resume { node }], millis_max: 10 };
        plan_flapping(round, "throttled processor", bad, good)
    })],
    end: None,
    statistics: &[("throttled processor", COUNTED_BY_AGENDA)],
};

/// The wall clock of a node jumps back and forth.
pub(super) const CLOCK: Fault = Fault {
    kind: "drift",
    occurs_in: |shape| shape.has_extra_faults,
    draws: &[(OneRoundIn(96), |round| {
        let node = round.node;
        let sign = one_of(round.rng, &[-1, 1]);
        // A power of two in microseconds, from about 4 ms to over an hour.
        let by = sign << round.rng.between(12, 32);
        let bad = Phase { actions: &[Action::Jump { node, by }], millis_max: 200 };
        let good = Phase { actions: &[Action::Jump { node, by: -by }], millis_max: 200 };
        plan_flapping(round, "clock strobe", bad, good)
    })],
    end: None,
    statistics: &[("clock strobe", COUNTED_BY_AGENDA)],
};

/// The time in which a flapping fault is present, or the time in which it is absent.
#[derive(Clone, Copy)]
struct Phase<'a> {
    /// The actions that begin the phase.
    actions: &'a [Action],
    /// How long the phase lasts at most.
    millis_max: u64,
}

/// Plans several bad and good phases in turn, unless the bad one is not possible now. `name` is the row in the report.
/// Always returns an empty list, because the actions go into the agenda.
fn plan_flapping(
    round: &mut Round<'_>,
    name: &'static str,
    bad: Phase<'_>,
    good: Phase<'_>,
) -> Vec<Action> {
    let Round { world, rng, memory, .. } = round;
    let is_possible = bad.actions.iter().all(|action| world.check_action(action).is_ok());
    if !is_possible {
        return vec![];
    }

    memory.agenda.count_fault(name);
    let mut at = world.now();
    let repetitions = rng.between(3, REPETITIONS_MAX) as usize;
    for phase in [bad, good].repeat(repetitions) {
        memory.agenda.plan(at, phase.actions);
        at = at + Micros(rng.between(1, phase.millis_max * 1_000));
    }
    vec![]
}
