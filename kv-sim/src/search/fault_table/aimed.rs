//! Faults that are aimed at a leader, or at a moment that is too short to be hit by chance.
//!
//! Each `Fault` is an entry in the table of the nemesis, which attacks in rounds. A function in `draws` returns the
//! actions for the current round, `end` undoes the fault after the attack, and `statistics` counts it for the report.
//! These faults occur only in runs that ask for *extra faults*, beyond the basic ones.
//!
//! `AT_MOMENT` and `REFUSED_DIALS` happen between rounds. Their draws return no actions, and write into the nemesis's
//! *agenda* instead. An *ambush* in the agenda waits until some node reaches a certain *moment*, such as an election,
//! and then stops that node. The report cannot tell an ambush or a cut-off leader from an ordinary crash or partition
//! by its actions, so the agenda counts those faults as they happen.

use alloc::{vec, vec::Vec};

use kv_core::model::event::EventKind;
use kv_core::model::time::Micros;
use kv_core::raft::{RaftEvent, RaftRole};

use super::Chance::OneRoundIn;
use super::{COUNTED_BY_AGENDA, Fault, Round, count_actions};
use crate::search::agenda::{Ambush, Moment};
use crate::search::shape::one_of;
use crate::testbed::action::Action;

/// The moments at which a node can be ambushed.
const MOMENTS: [Moment; 6] = [
    Moment {
        name: "crash at an election",
        is_shown_by: |event| {
            matches!(raft_event(event), Some(RaftEvent::Stood { .. } | RaftEvent::Elected { .. }))
        },
    },
    Moment {
        name: "crash at a snapshot",
        is_shown_by: |event| matches!(raft_event(event), Some(RaftEvent::Installed { .. })),
    },
    Moment {
        name: "crash at a change of voters or layout",
        is_shown_by: |event| {
            matches!(raft_event(event), Some(RaftEvent::Changed { .. }))
                || matches!(event, EventKind::LayoutChanged { .. })
        },
    },
    Moment {
        name: "crash at a flush or compaction",
        is_shown_by: |event| {
            matches!(event, EventKind::Flushed { .. } | EventKind::Compacted { .. })
        },
    },
    Moment {
        name: "crash at a handoff",
        is_shown_by: |event| {
            matches!(event, EventKind::HandedOff { .. } | EventKind::HintsDelivered { .. })
        },
    },
    Moment {
        name: "crash at a halt",
        is_shown_by: |event| matches!(event, EventKind::Halted { .. }),
    },
];

fn raft_event(event: &EventKind) -> Option<RaftEvent> {
    if let EventKind::Raft { event, .. } = event { Some(*event) } else { None }
}

/// A node stops just when it reaches one of the [`MOMENTS`], and restarts soon afterwards.
pub(super) const AT_MOMENT: Fault = Fault {
    kind: "crash",
    occurs_in: |shape| shape.has_extra_faults,
    draws: &[(OneRoundIn(16), plan_ambush)],
    end: None, // The end of the ordinary crashes restarts all nodes.
    statistics: &[
        (MOMENTS[0].name, COUNTED_BY_AGENDA),
        (MOMENTS[1].name, COUNTED_BY_AGENDA),
        (MOMENTS[2].name, COUNTED_BY_AGENDA),
        (MOMENTS[3].name, COUNTED_BY_AGENDA),
        (MOMENTS[4].name, COUNTED_BY_AGENDA),
        (MOMENTS[5].name, COUNTED_BY_AGENDA),
    ],
};

/// Plans to stop the next node that reaches a random moment.
fn plan_ambush(round: &mut Round<'_>) -> Vec<Action> {
    let Round { world, rng, memory, .. } = round;
    // A power failure may lose unsynced writes. After a killed process, the operating system still has them.
    let fail_power: fn(u16) -> Action = |node| Action::Crash { node };
    let kill_process: fn(u16) -> Action = |node| Action::Kill { node };
    let Micros(sync_time) = world.config().sync;

    memory.agenda.add_ambush(Ambush {
        moment: one_of(rng, &MOMENTS),
        stop: one_of(rng, &[fail_power, kill_process]),
        // The node may stop before or after the sync that makes the change at that moment durable.
        delay: Micros(rng.between(0, 2 * sync_time)),
        downtime: Micros(rng.between(1, 200_000)),
    });
    vec![]
}

const LEADER_CUT_OFF: &str = "leader cut off";

/// A network partition separates a leader from all other nodes.
pub(super) const LEADER: Fault = Fault {
    kind: "cut",
    occurs_in: |shape| shape.has_extra_faults && shape.config.nodes > 1,
    draws: &[(OneRoundIn(64), isolate_leader)],
    end: None, // The end of the ordinary cuts heals the network.
    statistics: &[(LEADER_CUT_OFF, COUNTED_BY_AGENDA)],
};

fn isolate_leader(round: &mut Round<'_>) -> Vec<Action> {
    let Some(leader) = any_leader(round) else { return vec![] };
    round.memory.agenda.count_fault(LEADER_CUT_OFF);

    // The leader is alone in group 1, and all other nodes are in group 0.
    let groups = (0..round.world.nodes()).map(|node| u8::from(node == leader)).collect();
    vec![Action::Partition { groups }]
}

/// Some nodes lose their link to a leader, at slightly different times, and their next attempt to connect (a *dial*) is
/// refused. A refused dial usually means that the process has ended, but this leader still runs.
pub(super) const REFUSED_DIALS: Fault = Fault {
    kind: "cut",
    occurs_in: |shape| shape.has_extra_faults && shape.config.nodes > 1,
    draws: &[(OneRoundIn(48), plan_refused_dials)],
    end: None, // The nodes dial again by themselves.
    statistics: &[("refused dial", count_actions!(Action::RefuseDial { .. }))],
};

/// Plans a refused dial for about three of four nodes, within the next 20 ms.
fn plan_refused_dials(round: &mut Round<'_>) -> Vec<Action> {
    let Some(leader) = any_leader(round) else { return vec![] };

    let Round { world, rng, memory, .. } = round;
    for node in 0..world.nodes() {
        let is_refused = rng.below(4) > 0;
        if is_refused {
            let at = world.now() + Micros(rng.between(1, 20_000));
            memory.agenda.plan(at, &[Action::RefuseDial { node, other: leader }]);
        }
    }
    vec![]
}

/// A node that leads some Raft group. The search begins at the random node of the round, so any leader can be hit.
fn any_leader(round: &Round<'_>) -> Option<u16> {
    let Round { world, node: first, .. } = *round;
    let leads = |node: &u16| {
        let Some(view) = world.view(*node) else { return false };
        view.groups.iter().any(|group| group.role == RaftRole::Leader)
    };
    (first..world.nodes()).chain(0..first).find(leads)
}
