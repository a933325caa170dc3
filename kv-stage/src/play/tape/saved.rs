//! A tape as the reader has left it, for the page to save in the browser.
//!
//! A [`Recording`] is for other people, and has only the branch that is shown. A [`SavedTape`] has all branches, and the
//! current frame. It stays in browsers across releases, so a new field needs a default.

use kv_sim::config::refuse;
use serde::{Deserialize, Serialize};
use tsify::Tsify;

use super::checkpoints::Branch;
use super::{BRANCHES_MAX, Destination, Input, Recording, Tape, check_order};
use crate::script::lesson::LessonError;

/// A step with all its branches.
#[derive(Serialize, Deserialize, Tsify)]
pub struct SavedTape {
    /// The text of the script.
    pub source: String,
    /// The number of the step, counted from 0.
    pub step: usize,
    /// The sliders that are pinned from the beginning of the step, with their values.
    pub pins: Vec<(String, u64)>,
    /// The slider in which a twin differs, with its value.
    pub twin: Option<(String, u64)>,
    /// The branches, oldest first.
    pub branches: Vec<SavedBranch>,
    /// The index of the branch that is shown.
    pub branch: usize,
    /// The frame that is shown.
    pub frame: u32,
}

/// One course that a run has taken.
#[derive(Serialize, Deserialize, Tsify)]
pub struct SavedBranch {
    /// The reader's commands, in order, from the beginning of the step.
    pub inputs: Vec<Input>,
    /// The frame at which the branch left its parent.
    pub from: u32,
    /// The last frame that was played.
    pub length: u32,
}

impl Tape {
    /// All that [`Self::resume`] needs to bring this tape back.
    #[must_use]
    pub fn saved(&self) -> SavedTape {
        let save_branch = |branch: &Branch| SavedBranch {
            inputs: branch.inputs.clone(),
            from: branch.from,
            length: branch.length,
        };
        let Recording { source, step, pins, twin, .. } = self.recording();
        SavedTape {
            source,
            step,
            pins,
            twin,
            branches: self.branches.iter().map(save_branch).collect(),
            branch: self.branch,
            frame: self.frame(),
        }
    }

    /// Opens a saved tape. Call [`Self::work`] until it is at its frame. The other branches are played only once the
    /// reader switches to them.
    ///
    /// # Errors
    ///
    /// If its script has a mistake or lacks the step, its branches are damaged, or a slider is refused.
    pub fn resume(saved: SavedTape) -> Result<Self, LessonError> {
        let SavedTape { source, step, pins, twin, branches, branch, frame } = saved;
        if branch >= branches.len() || branches.len() > BRANCHES_MAX {
            return refuse("the branches of the run are damaged")?;
        }

        let mut tape = Self::new(&source, step)?;
        let mut beginning = tape.beginnings[step].clone();
        beginning.pin_sliders(&pins, twin.as_ref())?;

        tape.branches.clear();
        for SavedBranch { inputs, from, length } in branches {
            check_order(&inputs, length)?;
            let mut restored = Branch::new(&beginning, inputs, length);
            restored.from = from;
            tape.branches.push(restored);
        }

        tape.branch = branch;
        tape.pins = pins;
        tape.twin = twin;
        tape.player = beginning;
        tape.give_due_commands();
        tape.destination = Some(Destination::FrameByWayOfEnd(frame));
        Ok(tape)
    }
}
