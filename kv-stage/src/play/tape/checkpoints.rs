//! What the tape stores so that it can rewind a figure.
//!
//! A *figure* is a simulation on the web page, which advances frame by frame. Its *tape* records how it was played.
//!
//! A [`Branch`] is one course that the figure has taken. It has the reader's commands, and *checkpoints*: clones of the
//! [`Player`], which holds the whole state at one frame. To reach a frame, the tape replays from the checkpoint before
//! it. Checkpoints take much memory, so [`thin_out`] drops some as the run grows.
//!
//! A branch also collects the *history* of the clients' operations, and checks it for properties such as
//! linearizability.
//!
//! A reader who rewinds and then gives a command leaves the course that was played. The tape then *forks* a new branch.
//!
//! A figure may also have a *twin*: a second cluster that runs beside the original for comparison.

use std::rc::Rc;

use kv_sim::History;
use kv_sim::checker::{Property, Verdict, Violation};

use super::{Input, Schedule};
use crate::play::player::{GO, Player, WAIT_FRAMES};

/// The number of frames between two checkpoints, until there are too many.
const INITIAL_SPACING_FRAMES: u32 = 120;
/// The longest pause after a command, in frames, when the commands are replayed with other values of the sliders.
const PAUSE_FRAMES_MAX: u32 = 600;

/// The most checkpoints of all branches together.
const CHECKPOINTS_MAX: usize = 80;
/// The greatest [weight](kv_sim::World::weight), a measure of memory, of all checkpoints together. A run of ten minutes
/// in the playground still has about 20 checkpoints, so that rewinding takes at most a quarter of a second.
const WEIGHT_MAX: usize = 1_050;
/// The most operations that are kept and checked.
pub(super) const OPERATIONS_MAX: usize = 3_000;

pub(super) struct Branch {
    /// The reader's commands, in order.
    pub(super) inputs: Vec<Input>,
    /// The frame at which the branch left its parent.
    pub(super) from: u32,
    /// The last frame that was played.
    pub(super) length: u32,
    /// Copies of the player, in the order of their frames and beginning with frame 0. Branches share the checkpoints of
    /// their common past.
    checkpoints: Vec<Rc<Player>>,
    /// The number of frames between two checkpoints.
    spacing: u32,
    history: History,
    /// The last frame whose operations are in `history`.
    history_frame: u32,
    /// The earliest known violation of each property. It stays known when its operations are forgotten.
    violations: Vec<KnownViolation>,
}

#[derive(Clone)]
struct KnownViolation {
    property: Property,
    violation: Violation,
}

impl Branch {
    pub(super) fn new(beginning: &Player, inputs: Vec<Input>, length: u32) -> Self {
        let mut history = History::default();
        history.follow(beginning.world());
        let checkpoints = vec![Rc::new(beginning.clone())];
        Self {
            inputs,
            from: 0,
            length,
            checkpoints,
            spacing: INITIAL_SPACING_FRAMES,
            history,
            history_frame: 0,
            violations: Vec::new(),
        }
    }

    /// A branch that was played elsewhere, with the given players as its checkpoints. The last one is its end.
    pub(super) fn played(checkpoints: &[Rc<Player>], inputs: Vec<Input>) -> Self {
        let length = checkpoints.last().map_or(0, |last| last.frame());
        Self { checkpoints: checkpoints.into(), ..Self::new(&checkpoints[0], inputs, length) }
    }

    /// Creates a branch that shares this one's past up to the frame of `player`, and ends there.
    pub(super) fn fork(&self, player: &Player) -> Self {
        let frame = player.frame();
        let now = player.world().now();
        Self {
            inputs: self.inputs[..player.commands_given()].to_vec(),
            from: frame,
            length: frame,
            checkpoints: self
                .checkpoints
                .iter()
                .filter(|checkpoint| checkpoint.frame() <= frame)
                .cloned()
                .collect(),
            spacing: self.spacing,
            history: self.history_of(player),
            history_frame: frame,
            violations: self
                .violations
                .iter()
                .filter(|known| known.violation.at <= now)
                .cloned()
                .collect(),
        }
    }

    /// The commands of the branch, without the long pauses in which the reader only thought. The first command moves to
    /// frame 0, and each pause after a command is cut to a limit.
    pub(super) fn without_long_pauses(&self) -> Schedule {
        let mut inputs = self.inputs.clone();
        let mut length = 0;

        // The pause after a command lasts until the next command, or until the end of the branch.
        let pause_ends = self.inputs.iter().skip(1).map(|next| next.frame).chain([self.length]);
        for (input, pause_end) in inputs.iter_mut().zip(pause_ends) {
            // `GO` presses the button of a lesson's step. That runs the script's own commands, which need their time.
            let longest = if input.command == GO { WAIT_FRAMES } else { PAUSE_FRAMES_MAX };
            let pause = (pause_end - input.frame).min(longest);
            input.frame = length;
            length += pause;
        }
        Schedule { inputs, length }
    }

    /// Extends the branch and its history to the frame that the player has just played, unless that was a replay.
    pub(super) fn extend_to(&mut self, player: &Player) {
        self.length = self.length.max(player.frame());
        if player.frame() > self.history_frame {
            self.history_frame = player.frame();
            self.history.follow(player.world());
            self.history.keep_latest(OPERATIONS_MAX);
        }
    }

    /// Moves the commands from the index `first` on, and the end of the branch, one frame later.
    ///
    /// A replay with other sliders uses this to hold a command back until the cluster is quiet.
    pub(super) fn postpone(&mut self, first: usize) {
        for input in &mut self.inputs[first..] {
            input.frame += 1;
        }
        self.length += 1;
    }

    /// The last checkpoint up to a frame.
    pub(super) fn checkpoint(&self, frame: u32) -> &Player {
        let reached = self.checkpoints.partition_point(|checkpoint| checkpoint.frame() <= frame);
        &self.checkpoints[reached.saturating_sub(1)]
    }

    /// Whether a player is far enough from the last checkpoint to become the next one.
    pub(super) fn is_checkpoint_due(&self, player: &Player) -> bool {
        player.frame() >= self.checkpoint(player.frame()).frame() + self.spacing
    }

    /// Keeps a player as a checkpoint, in place of an earlier one of the same frame. The checkpoint of frame 0 never
    /// changes.
    pub(super) fn keep_checkpoint(&mut self, player: &Player) {
        let frame = player.frame();
        if frame > 0 {
            self.checkpoints.retain(|checkpoint| checkpoint.frame() != frame);
            let place = self.checkpoints.partition_point(|checkpoint| checkpoint.frame() < frame);
            self.checkpoints.insert(place, Rc::new(player.checkpoint()));
        }
    }

    /// Replaces all checkpoints with a new one for frame 0.
    ///
    /// The old ones are useless once the twin has changed, because each contains the twin that it was played with.
    pub(super) fn forget_checkpoints(&mut self, beginning: &Player) {
        self.checkpoints = vec![Rc::new(beginning.clone())];
    }

    /// Keeps the 1st, 3rd, 5th checkpoint and so on, and the last.
    fn halve_checkpoints(&mut self) {
        let last = self.checkpoints.len();
        let mut place = 0;
        self.checkpoints.retain(|_| {
            place += 1;
            place % 2 == 1 || place == last
        });

        // Future checkpoints are as far apart as those that are left, but no further than the branch is long.
        self.spacing = self.spacing.saturating_mul(2).min(self.length.max(INITIAL_SPACING_FRAMES));
    }

    /// Checks a property up to the frame of a player. Returns the number of operations that were checked, too.
    pub(super) fn check(&mut self, player: &Player, property: Property) -> (Verdict, usize) {
        let history = self.history_of(player);
        let checked = history
            .records()
            .filter(|record| record.operation.keyspace() == property.keyspace())
            .count();

        let now = player.world().now();
        let known = self
            .violations
            .iter()
            .find(|known| known.property == property && known.violation.at <= now);
        if let Some(known) = known {
            return (Verdict::Wrong(known.violation.clone()), checked);
        }

        let verdict = if history.is_complete() || property.allows_partial_history() {
            property.check(&history.operations(property))
        } else {
            Verdict::Undecided(format!(
                "this needs all operations, but only the latest {OPERATIONS_MAX} are kept"
            ))
        };
        if let Verdict::Wrong(violation) = &verdict {
            self.violations.retain(|known| known.property != property);
            self.violations.push(KnownViolation { property, violation: violation.clone() });
        }
        (verdict, checked)
    }

    /// The history as it was at the frame of a player.
    fn history_of(&self, player: &Player) -> History {
        let world = player.world();
        let next_operation = world.operations().last().map_or(0, |record| record.number + 1);
        let mut history = self.history.until(world.now(), next_operation);
        // Between two frames, a command of the reader may have begun operations that the branch has not collected yet.
        history.follow(world);
        history
    }
}

/// Drops every second checkpoint of the branch that has the most, as long as there are too many.
pub(super) fn thin_out(branches: &mut [Branch]) {
    loop {
        let all = || branches.iter().flat_map(|branch| &branch.checkpoints);
        let weight: usize = all().map(|checkpoint| weight_of(checkpoint)).sum();
        if all().count() <= CHECKPOINTS_MAX && weight <= WEIGHT_MAX {
            return;
        }

        let largest = branches.iter_mut().max_by_key(|branch| branch.checkpoints.len());
        // Give up if only first and last checkpoints are left, because those always stay.
        let Some(branch) = largest.filter(|branch| branch.checkpoints.len() > 2) else { return };

        branch.halve_checkpoints();
    }
}

/// The weight of a checkpoint. A twin doubles it.
fn weight_of(checkpoint: &Player) -> usize {
    let worlds = if checkpoint.stage().twins().is_some() { 2 } else { 1 };
    worlds * checkpoint.world().weight()
}
