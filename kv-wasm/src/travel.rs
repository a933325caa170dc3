//! Time travel for the page: the branches of a run, the actions on each, and the verdicts.

use kv_core::model::settings::Setting;
use kv_sim::checker::{Property, Verdict};
use kv_sim::timeline::Timeline;
use kv_sim::{Action, Verdicts, World};
use serde::Serialize;
use tsify::Tsify;

use crate::lines::{Names, OperationLine};
use crate::why::WhyObject;

/// The kind of an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Tsify)]
#[serde(rename_all = "snake_case")]
pub enum ActionKind {
    /// A fault was injected or repaired.
    Fault,
    /// A client sent a request.
    Client,
    /// The settings or the workload changed.
    Setting,
}

/// An action, to be marked on the track of its branch.
#[derive(Clone, Debug, Serialize, Tsify)]
pub struct Mark {
    /// The index of the action in its run.
    pub index: u32,
    /// The simulated time of the action, in microseconds.
    pub at_us: u64,
    /// The kind of the action.
    pub kind: ActionKind,
    /// A description of the action.
    pub text: String,
}

/// The verdict on a property, up to the current moment.
#[derive(Clone, Debug, Serialize, Tsify)]
pub struct VerdictObject {
    /// The name of the property.
    pub property: String,
    /// Whether the store guarantees this property with its current settings.
    pub guaranteed: bool,
    /// The result of the check.
    pub result: VerdictResult,
    /// The guarantee that was broken; empty if none was.
    pub guarantee: String,
    /// A description of the violation, or why the checker could not decide.
    pub description: String,
    /// How many operations were checked: those in the keyspace of the property.
    pub checked: u64,
    /// The simulated time of the violation, in microseconds.
    pub at_us: u64,
    /// The operations that contradict each other.
    pub operations: Vec<OperationLine>,
    /// How many more operations are part of the contradiction.
    pub more: u64,
    /// The explanation of the violation, if it is an old answer and not too long ago.
    pub why: Option<WhyObject>,
}

/// The result of checking a property.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Tsify)]
#[serde(rename_all = "snake_case")]
pub enum VerdictResult {
    /// No violation was found.
    Holds,
    /// Some operations contradict each other.
    Wrong,
    /// The checker could not decide.
    Undecided,
}

/// The index of the branch being viewed, then four numbers for each branch: its parent or -1, its beginning
/// and end in microseconds, and its number of actions.
pub(crate) fn tracks(timeline: &Timeline) -> Vec<f64> {
    let mut tracks = vec![timeline.branch() as f64];
    for branch in timeline.branches() {
        let (parent, from) =
            branch.parent().map_or((-1.0, 0), |parent| (parent.branch as f64, parent.at.0));
        let (end, actions) = (branch.end().0 as f64, branch.actions().len() as f64);
        tracks.extend([parent, from as f64, end, actions]);
    }
    tracks
}

/// The actions of a branch since it left its parent.
pub(crate) fn marks(timeline: &Timeline, branch: usize) -> Vec<Mark> {
    let Some(branch) = timeline.branches().get(branch) else { return Vec::new() };
    let own = (0..).zip(branch.actions()).skip(branch.inherited());
    own.map(|(index, timed)| Mark {
        index,
        at_us: timed.at.0,
        kind: match &timed.action {
            Action::Client { .. } => ActionKind::Client,
            Action::Set { .. } | Action::Workload(_) => ActionKind::Setting,
            _ => ActionKind::Fault,
        },
        text: timed.action.to_string(),
    })
    .collect()
}

/// The verdicts of the checkers, up to the current moment.
pub(crate) fn verdicts(
    verdicts: &mut Verdicts,
    timeline: &Timeline,
    names: &Names,
) -> Vec<VerdictObject> {
    let quorums_overlap = quorums_overlap(timeline.world());
    let mut objects = Vec::new();
    for property in Property::ALL {
        let verdict = verdicts.check(timeline, property);
        let mut object = VerdictObject {
            property: property.name().into(),
            guaranteed: property.is_guaranteed(quorums_overlap),
            result: VerdictResult::Holds,
            guarantee: String::new(),
            description: String::new(),
            checked: verdicts.checked(timeline, property) as u64,
            at_us: 0,
            operations: Vec::new(),
            more: 0,
            why: None,
        };
        match verdict {
            Verdict::Holds => {}
            Verdict::Undecided(reason) => {
                (object.result, object.description) = (VerdictResult::Undecided, reason);
            }
            Verdict::Wrong(violation) => {
                object.result = VerdictResult::Wrong;
                object.guarantee = violation.guarantee.to_string();
                object.description = names.replace_ids(&violation.description);
                object.at_us = violation.at.0;
                object.operations = verdicts
                    .records(timeline, &violation.operations)
                    .map(|record| OperationLine::of(timeline.world(), record, names))
                    .collect();
                object.more = violation.more;
                object.why =
                    WhyObject::of_violation(timeline.world(), &violation.operations, names);
            }
        }
        objects.push(object);
    }
    objects
}

/// Whether quorums overlap, with the latest settings that a running node knows.
fn quorums_overlap(world: &World) -> bool {
    let views = (0..world.nodes()).filter_map(|index| world.view(index));
    let Some(latest) = views.max_by_key(|view| view.choices.latest()) else { return true };
    let value = |setting| latest.settings.get(setting);
    let asked = u64::from(world.workload().quorum);
    let (read, write) = match asked {
        0 => (value(Setting::ReadQuorum), value(Setting::WriteQuorum)),
        asked => (asked, asked),
    };
    kv_sim::checker::quorums_overlap(read, write, &latest.settings)
}
