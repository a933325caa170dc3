//! Faults that are aimed at a leader, or at a moment that is too short to be hit by chance.

use alloc::{vec, vec::Vec};

use kv_core::model::event::EventKind;
use kv_core::model::time::Micros;
use kv_core::raft::{RaftEvent, RaftRole};

use super::Chance::OneIn;
use super::{Fault, Round, TALLIED, actions};
use crate::search::agenda::{Ambush, Moment};
use crate::search::shape::one_of;
use crate::testbed::action::Action;

const MOMENTS: [Moment; 6] = [
    ("crash at an election", |it| {
        matches!(raft(it), Some(RaftEvent::Stood { .. } | RaftEvent::Elected { .. }))
    }),
    ("crash at a snapshot", |it| matches!(raft(it), Some(RaftEvent::Installed { .. }))),
    ("crash at a change of voters or layout", |it| {
        matches!(raft(it), Some(RaftEvent::Changed { .. }))
            || matches!(it, EventKind::LayoutChanged { .. })
    }),
    ("crash at a flush or compaction", |it| {
        matches!(it, EventKind::Flushed { .. } | EventKind::Compacted { .. })
    }),
    ("crash at a handoff", |it| {
        matches!(it, EventKind::HandedOff { .. } | EventKind::HintsDelivered { .. })
    }),
    ("crash at a halt", |it| matches!(it, EventKind::Halted { .. })),
];

fn raft(event: &EventKind) -> Option<RaftEvent> {
    if let EventKind::Raft { event, .. } = event { Some(*event) } else { None }
}

pub(super) const AT_MOMENT: Fault = Fault {
    kind: "crash",
    occurs_in: |shape| shape.is_varied,
    draws: &[(OneIn(16), lay_ambush)],
    end: None,
    counts: &[
        (MOMENTS[0].0, TALLIED),
        (MOMENTS[1].0, TALLIED),
        (MOMENTS[2].0, TALLIED),
        (MOMENTS[3].0, TALLIED),
        (MOMENTS[4].0, TALLIED),
        (MOMENTS[5].0, TALLIED),
    ],
};

fn lay_ambush(Round { world, rng, memory, .. }: &mut Round<'_>) -> Vec<Action> {
    let endings: [fn(u16) -> Action; 2] =
        [|node| Action::Crash { node }, |node| Action::Kill { node }];
    memory.agenda.lay(Ambush {
        moment: one_of(rng, &MOMENTS),
        ending: one_of(rng, &endings),
        // Before or after the sync that makes the step durable.
        delay: Micros(rng.between(0, 2 * world.config().sync.0)),
        down: Micros(rng.between(1, 200_000)),
    });
    vec![]
}

const AT_LEADER: &str = "leader cut off";

pub(super) const LEADER: Fault = Fault {
    kind: "cut",
    occurs_in: |shape| shape.is_varied && shape.config.nodes > 1,
    draws: &[(OneIn(64), |round| Vec::from_iter(isolate_leader(round)))],
    end: None,
    counts: &[(AT_LEADER, TALLIED)],
};

/// Some nodes get the hint that the process of a leader has ended, at slightly different times. It is false.
pub(super) const REFUSED_DIALS: Fault = Fault {
    kind: "cut",
    occurs_in: |shape| shape.is_varied && shape.config.nodes > 1,
    draws: &[(OneIn(48), |round| {
        let Some(other) = any_leader(round) else { return vec![] };
        let Round { world, rng, memory, .. } = round;
        for node in 0..world.nodes() {
            if rng.below(4) > 0 {
                let at = world.now() + Micros(rng.between(1, 20_000));
                memory.agenda.plan(at, &[Action::RefuseDial { node, other }]);
            }
        }
        vec![]
    })],
    end: None,
    counts: &[("refused dial", actions!(Action::RefuseDial { .. }))],
};

fn any_leader(&Round { world, node: first, .. }: &Round<'_>) -> Option<u16> {
    let leads = |node: &u16| {
        world.view(*node).is_some_and(|it| it.groups.iter().any(|it| it.role == RaftRole::Leader))
    };
    (first..world.nodes()).chain(0..first).find(leads)
}

fn isolate_leader(round: &mut Round<'_>) -> Option<Action> {
    let leader = any_leader(round)?;
    round.memory.agenda.tally(AT_LEADER);
    Some(Action::Partition {
        groups: (0..round.world.nodes()).map(|it| u8::from(it == leader)).collect(),
    })
}
