//! The [`Tape`] is what the web page holds of a figure. It plays one *step* (section) of a script, records the commands
//! of the reader, and rewinds to any *frame* of the animation.
//!
//! A [`Player`] holds the whole state at one frame. A step always begins in the same state, and each frame follows from
//! the previous one and the reader's commands. So the tape rewinds by replaying from a *checkpoint*, a saved clone of
//! the player, and a [`Recording`] is enough to show somebody else the same frames.
//!
//! - A command in the past discards the later frames. A *free* step, which has no end, keeps them as another *branch*.
//! - To *pin* a slider is to replay the step with another value of a setting.
//! - A *twin* is a second cluster that gets the same commands, but differs in one slider.
//! - A script may contain a *recorded run*: commands and captions of its author, which the tape plays like a reader's.
//! - A run is *quiet* when everything that the reader has set in motion is over.
//! - The *outcome* of a replay is the frame in which all commands have been given, and the run is quiet again.

mod application;
mod checkpoints;
mod demo;
mod output;
mod saved;

use std::rc::Rc;

use kv_core::model::time::Mono;
use kv_sim::ActionRefused;
use kv_sim::config::refuse;
use serde::{Deserialize, Serialize};
use tsify::Tsify;

use self::checkpoints::Branch;
pub use self::saved::{SavedBranch, SavedTape};
use super::player::{GO, Player, WAIT_FRAMES_IF_CHANGED};
use crate::run::Pin;
use crate::scene::Phase;
use crate::script::lesson::{Lesson, LessonError};
use crate::view::inspection::stepping_stops;

/// The most branches. One more replaces the oldest.
const BRANCHES_MAX: usize = 8;
/// For how many frames [`Tape::next_message`] searches at most.
const MESSAGE_SEARCH_FRAMES_MAX: u32 = 900;

/// A step with all that the reader has done in it.
#[derive(Serialize, Deserialize, Tsify)]
pub struct Recording {
    /// The text of the script.
    pub source: String,
    /// The number of the step, counted from 0.
    pub step: usize,
    /// The sliders that are pinned from the beginning of the step, with their values.
    pub pins: Vec<(String, u64)>,
    /// The slider in which a twin differs, with its value.
    pub twin: Option<(String, u64)>,
    /// The reader's commands, in order.
    pub inputs: Vec<Input>,
    /// The last frame.
    pub length: u32,
}

/// A command of the reader, with the moment at which it was given.
#[derive(Clone, Debug, Serialize, Deserialize, Tsify)]
pub struct Input {
    /// The frame in which the command was given.
    pub frame: u32,
    /// The command.
    pub command: String,
    /// Whether the reader had waited until all was quiet: no request open, and no message on screen. A replay with
    /// other sliders then waits for quiet too, even if that takes longer.
    pub waited: bool,
}

/// A script with the frames that were played of one of its steps.
pub struct Tape {
    source: String,
    /// The parsed source. Saving a recorded run replaces this, while the players keep the lesson as it was before.
    lesson: Rc<Lesson>,
    /// A player at the beginning of each step, up to the furthest step that was opened.
    beginnings: Vec<Player>,
    step: usize,
    /// The sliders that are pinned from the beginning of the step.
    pins: Vec<Pin>,
    /// The slider in which a twin differs.
    twin: Option<Pin>,
    /// The player at the current frame.
    player: Player,
    branches: Vec<Branch>,
    /// The index of the branch that is shown.
    branch: usize,
    /// Where [`Self::work`] is taking the tape.
    destination: Option<Destination>,
    /// The reader's commands as they were before a slider was pinned. A replay may postpone commands, so each further
    /// pin starts from this copy, and the delays do not add up. A new command of the reader clears it.
    schedule_before_pins: Option<Schedule>,
}

/// The commands that are to be given in a step, and its last frame.
#[derive(Clone, Default)]
struct Schedule {
    inputs: Vec<Input>,
    length: u32,
}

/// Where the tape is going.
#[derive(Clone, Copy)]
enum Destination {
    Frame(u32),
    /// A frame, once the branch has been played to its end. The timeline then knows the events after that frame.
    FrameByWayOfEnd(u32),
    /// The end of a replay: all commands have been given, and all is quiet again.
    Outcome {
        /// For how many frames the next command, or else the end, has waited for all to become quiet.
        frames_waited: u32,
    },
}

/// When a message arrives. The message's number orders the arrivals of one instant.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Arrival {
    at: Mono,
    number: u64,
}

/// Refuses commands that are not sorted by their frames, or that come after the last frame.
fn check_order(inputs: &[Input], length: u32) -> Result<(), ActionRefused> {
    let is_in_order = inputs.is_sorted_by_key(|input| input.frame)
        && inputs.last().is_none_or(|last| last.frame <= length);
    if is_in_order { Ok(()) } else { refuse("the commands of the recording are not in order") }
}

impl Tape {
    // Opening and saving a step.

    /// Opens a script at the beginning of a step, counted from 0.
    ///
    /// # Errors
    ///
    /// If the script has a mistake, or no such step.
    pub fn new(source: &str, step: usize) -> Result<Self, LessonError> {
        let player = Player::new(Lesson::parse(source)?)?;
        let mut tape = Self { source: source.into(), ..Self::beginning_with(&player) };
        tape.open(step)?;
        Ok(tape)
    }

    /// Opens a recording. Call [`Self::work`] until it has been played to its end.
    ///
    /// # Errors
    ///
    /// If its script has a mistake or lacks the step, its commands are out of order, or a slider is refused.
    pub fn load(recording: Recording) -> Result<Self, LessonError> {
        let Recording { source, step, pins, twin, inputs, length } = recording;
        check_order(&inputs, length)?;

        let mut tape = Self::new(&source, step)?;
        tape.restart(pins, twin, Schedule { inputs, length })?;
        tape.seek(length);
        Ok(tape)
    }

    /// Goes to the beginning of a step, and forgets what the reader has done. If the step has a recorded run, its
    /// commands are scheduled instead. The run may open at a later frame: call [`Self::work`] until the tape is there.
    ///
    /// # Errors
    ///
    /// If there is no such step, or the script fails on the way to it.
    pub fn open(&mut self, step: usize) -> Result<(), LessonError> {
        // A step begins where the previous one ends, so the steps before this one are played first.
        for unopened in self.beginnings.len()..=step {
            let mut next = self.beginnings[unopened - 1].clone();
            next.next_step()?;
            self.beginnings.push(next);
        }
        self.step = step;
        self.schedule_before_pins = None;

        let recorded = self.recorded().clone();
        let start = recorded.opening_frame();
        let schedule = Schedule { inputs: self.recorded_inputs(), length: recorded.length };
        self.restart(recorded.pins, recorded.twin, schedule)?;
        if start > 0 {
            self.seek(start);
        }
        Ok(())
    }

    /// What has been played on this branch, also beyond the current frame.
    #[must_use]
    pub fn recording(&self) -> Recording {
        Recording {
            source: self.source.clone(),
            step: self.step,
            pins: self.pins.clone(),
            twin: self.twin.clone(),
            inputs: self.current_branch().inputs.clone(),
            length: self.current_branch().length,
        }
    }

    // What the reader does.

    /// Carries out a command of the reader. The command `go` presses the button that starts the step.
    ///
    /// # Errors
    ///
    /// If the command is invalid or not possible now. Nothing changes then.
    pub fn act(&mut self, command: &str) -> Result<(), ActionRefused> {
        // A caption of the recorded run describes its frame as the author saw it. A command of the reader could
        // contradict the caption, so the tape first moves on to the next frame.
        let has_caption =
            self.recorded().captions.iter().any(|caption| caption.frame == self.frame());
        if has_caption {
            // Try the command on a copy first, so that a refusal changes nothing.
            self.player.clone().act(command)?;
            // Drop the rest of the recorded run first, or advancing could give the author's next command.
            self.branch_off();
            self.advance().map_err(|error| ActionRefused(error.to_string()))?;
        }

        // A command may fail halfway, so it runs on a copy that replaces the player only on success.
        let mut player = self.player.clone();
        let input =
            Input { frame: self.frame(), command: command.into(), waited: player.is_quiet() };
        player.act(command)?;

        self.branch_off();
        self.branches[self.branch].inputs.push(input);
        self.player = player;
        self.destination = None;
        self.schedule_before_pins = None;
        Ok(())
    }

    /// Pins a slider to a value from the beginning of the step, and goes to the outcome: see [`Self::work`].
    ///
    /// The reader's commands are given again. If there are none, the script plays.
    ///
    /// # Errors
    ///
    /// If the slider is unknown, or cannot have this value. Nothing changes then.
    pub fn pin(&mut self, slider: &str, value: u64) -> Result<(), ActionRefused> {
        // A script does not say which commands of its recorded run had waited for quiet. Play the run once to find out.
        let is_first_pin = self.schedule_before_pins.is_none();
        let has_recorded_run = !self.recorded().commands.is_empty();
        if is_first_pin && has_recorded_run {
            self.seek(self.current_branch().length);
            while self.work().map_err(|error| ActionRefused(error.to_string()))? {}
        }

        let pins = self.pins_with(slider, value);
        let schedule = self.schedule_for_pins();
        self.restart(pins, self.twin.clone(), schedule.clone())?;
        self.schedule_before_pins = Some(schedule);
        self.destination = Some(Destination::Outcome { frames_waited: 0 });
        Ok(())
    }

    /// The pins after a slider has moved. A slider that returns to the script's value is unpinned, except in a free
    /// step.
    fn pins_with(&self, slider: &str, value: u64) -> Vec<Pin> {
        let beginning = &self.beginnings[self.step];
        let is_as_written = beginning.slider(slider).is_some_and(|written| {
            let (written_value, _) = written.values[written.position];
            written_value == value
        });
        let mut pins = self.pins.clone();
        pins.retain(|(name, _)| name != slider);
        if !is_as_written || beginning.phase() == Phase::Free {
            pins.push((slider.into(), value));
        }
        pins
    }

    /// The commands that a replay with other pins gives.
    fn schedule_for_pins(&self) -> Schedule {
        let schedule = match &self.schedule_before_pins {
            Some(schedule) => schedule.clone(),
            None => self.current_branch().without_long_pauses(),
        };

        let has_at_most_pressed_button = schedule.inputs.iter().all(|input| input.command == GO);
        if self.beginnings[self.step].waits_for_button() && has_at_most_pressed_button {
            let press = Input { frame: 0, command: GO.into(), waited: false };
            return Schedule { inputs: vec![press], length: 0 };
        }
        schedule
    }

    /// Plays the script from its beginning: with the sliders that the reader has pinned, but without the reader's
    /// commands.
    ///
    /// # Errors
    ///
    /// If a pinned slider or the twin is refused.
    pub fn play_script(&mut self) -> Result<(), ActionRefused> {
        self.restart(self.pins.clone(), self.twin.clone(), Schedule::default())?;
        self.act(GO)
    }

    /// Gives the run a twin from its beginning, or ends the twin. Call [`Self::work`] until it has caught up.
    ///
    /// # Errors
    ///
    /// If the slider is unknown, or cannot have this value. Nothing changes then.
    pub fn set_twin(&mut self, twin: Option<(String, u64)>) -> Result<(), ActionRefused> {
        let frame = self.frame();
        let mut beginning = self.beginnings[self.step].clone();
        beginning.pin_sliders(&self.pins, twin.as_ref())?;

        // The checkpoints were played with the old twin or with none, so each branch has to be played again.
        for branch in &mut self.branches {
            branch.forget_checkpoints(&beginning);
        }
        self.twin = twin;
        self.player = beginning;
        self.seek(frame);
        Ok(())
    }

    // Moving through the frames.

    /// Shows another branch at the same frame, or at its end. Call [`Self::work`] until it is there.
    pub fn switch(&mut self, branch: usize) {
        if branch < self.branches.len() && branch != self.branch {
            let frame = self.frame();
            self.branches[self.branch].keep_checkpoint(&self.player);
            self.branch = branch;
            // The current player belongs to the other branch, so `seek` must not play on from it.
            self.player = self.current_branch().checkpoint(0).clone();
            self.seek(frame);
        }
    }

    /// Goes to a frame that was played before. Call [`Self::work`] until it is there.
    pub fn seek(&mut self, frame: u32) {
        let frame = frame.min(self.current_branch().length);
        if self.frame() == self.current_branch().length {
            // Keep the end before leaving it. The timeline reads the events after the current frame from there.
            self.branches[self.branch].keep_checkpoint(&self.player);
        }

        // Play on from the current frame if that lies between the nearest checkpoint and the destination. Otherwise,
        // the replay starts at that checkpoint.
        let checkpoint = self.current_branch().checkpoint(frame);
        let is_on_the_way = (checkpoint.frame()..=frame).contains(&self.frame());
        if !is_on_the_way {
            self.player = checkpoint.clone();
        }
        self.destination = Some(Destination::Frame(frame));
        self.give_due_commands();
    }

    /// Plays one frame towards the frame or the outcome that was requested. Returns true if it has played a frame, and
    /// false if the tape is there already.
    ///
    /// The other methods only set the destination, so that a long replay can be done in small portions.
    ///
    /// # Errors
    ///
    /// If a command or a claim of the script fails.
    pub fn work(&mut self) -> Result<bool, LessonError> {
        let is_reached = match self.destination {
            None => true,
            Some(Destination::Frame(frame)) => self.frame() >= frame,
            Some(Destination::FrameByWayOfEnd(frame)) => {
                if self.frame() >= self.current_branch().length {
                    self.seek(frame);
                    return self.work();
                }
                false
            }
            Some(Destination::Outcome { frames_waited }) => {
                if self.has_played_to_end() {
                    self.destination =
                        Some(Destination::Outcome { frames_waited: frames_waited + 1 });
                }
                self.is_at_outcome(frames_waited)
            }
        };

        if is_reached {
            self.destination = None;
        } else {
            self.advance()?;
        }
        Ok(!is_reached)
    }

    fn has_played_to_end(&self) -> bool {
        self.player.phase() != Phase::Playing && self.frame() >= self.current_branch().length
    }

    fn is_at_outcome(&self, frames_waited: u32) -> bool {
        let has_given_all = self.player.commands_given() == self.current_branch().inputs.len();
        // After the end, the replay waits for quiet. With other sliders that may never come, hence the limit.
        let is_wait_over = self.player.is_quiet() || frames_waited >= WAIT_FRAMES_IF_CHANGED;
        self.has_played_to_end() && is_wait_over && has_given_all
    }

    /// Plays the next frame. Returns false if there is none, because the step waits for the reader.
    ///
    /// # Errors
    ///
    /// If a command or a claim of the script fails.
    pub fn play(&mut self) -> Result<bool, LessonError> {
        self.destination = None;
        let is_moving = self.is_moving();
        if is_moving {
            self.advance()?;
        }
        Ok(is_moving)
    }

    /// Plays until a message is about to arrive, but not beyond the frame `last`. Returns the number of that message.
    ///
    /// Several messages may arrive in one frame, so the search begins after the message `current`.
    ///
    /// # Errors
    ///
    /// If a command or a claim of the script fails.
    pub fn next_message(
        &mut self,
        current: Option<u64>,
        last: u32,
    ) -> Result<Option<u64>, LessonError> {
        // Skip the messages up to the current one, if that arrives in the next frame.
        let mut skip_through = None;
        if let Some(number) = current
            && let Some(info) = self.world().message(number)
            && info.arrives <= self.player.stage().end_of_next_frame()
        {
            skip_through = Some(Arrival { at: info.arrives, number });
        }

        let last = last.min(self.frame().saturating_add(MESSAGE_SEARCH_FRAMES_MAX));
        loop {
            // `stepping_stops` lists the messages under way that are worth stopping at.
            let frame_end = self.player.stage().end_of_next_frame();
            let next = stepping_stops(&self.player.run_state())
                .map(|info| Arrival { at: info.arrives, number: info.number })
                .filter(|arrival| arrival.at <= frame_end)
                .filter(|arrival| skip_through.is_none_or(|skipped| *arrival > skipped))
                .min();
            if let Some(arrival) = next {
                return Ok(Some(arrival.number));
            }
            if self.frame() >= last {
                return Ok(None);
            }

            let has_played = self.play()?;
            if !has_played {
                return Ok(None);
            }
        }
    }

    // The state at the current frame.

    /// The simulated cluster.
    #[must_use]
    pub fn world(&self) -> &kv_sim::World {
        self.player.world()
    }

    /// The current frame.
    #[must_use]
    pub fn frame(&self) -> u32 {
        self.player.frame()
    }

    /// How far the step has come.
    #[must_use]
    pub fn phase(&self) -> Phase {
        self.player.phase()
    }

    // Tapes that are made from players, and not from a script.

    /// A tape for frames that were played elsewhere, as in a challenge. `commands[i]` was given to `players[i]`, and
    /// led to `players[i + 1]`. The tape stands at the last command, so that playing shows the effects of that command.
    pub(crate) fn showing(players: &[Rc<Player>], commands: &[String]) -> Self {
        let input = |(player, command): (&Rc<Player>, &String)| Input {
            frame: player.frame(),
            command: command.clone(),
            waited: false,
        };
        let inputs: Vec<Input> = players.iter().zip(commands).map(input).collect();

        let player = Player::clone(&players[inputs.len().saturating_sub(1)]);
        let branches = vec![Branch::played(players, inputs)];
        let mut tape = Self { player, branches, ..Self::beginning_with(&players[0]) };
        tape.give_due_commands();
        tape
    }

    /// A tape that begins with this player, and knows no script.
    fn beginning_with(beginning: &Player) -> Self {
        Self {
            source: String::new(),
            lesson: beginning.lesson(),
            beginnings: vec![beginning.clone()],
            step: 0,
            pins: Vec::new(),
            twin: None,
            player: beginning.clone(),
            branches: vec![Branch::new(beginning, Vec::new(), 0)],
            branch: 0,
            destination: None,
            schedule_before_pins: None,
        }
    }

    // Branches and replays.

    fn current_branch(&self) -> &Branch {
        &self.branches[self.branch]
    }

    /// Makes the current frame the last one. A free step keeps the later frames as another branch.
    fn branch_off(&mut self) {
        if self.frame() >= self.current_branch().length {
            return;
        }

        let fork = self.current_branch().fork(&self.player);
        if self.player.phase() == Phase::Free {
            self.branches[self.branch].keep_checkpoint(&self.player);
            // Make room for the fork by dropping the oldest branch.
            let excess = (self.branches.len() + 1).saturating_sub(BRANCHES_MAX);
            self.branches.drain(..excess);
            self.branches.push(fork);
            self.branch = self.branches.len() - 1;
        } else {
            self.branches[self.branch] = fork;
        }
    }

    /// Whether there is a next frame: time passes in the player, or the tape was rewound.
    fn is_moving(&self) -> bool {
        self.player.is_moving() || self.frame() < self.current_branch().length
    }

    /// Returns to the beginning of the step, with one branch that has yet to be played.
    fn restart(
        &mut self,
        pins: Vec<Pin>,
        twin: Option<Pin>,
        schedule: Schedule,
    ) -> Result<(), ActionRefused> {
        let mut player = self.beginnings[self.step].clone();
        player.pin_sliders(&pins, twin.as_ref())?;

        self.branches = vec![Branch::new(&player, schedule.inputs, schedule.length)];
        self.branch = 0;
        self.player = player;
        self.pins = pins;
        self.twin = twin;
        self.destination = None;
        self.give_due_commands();
        Ok(())
    }

    /// Plays one frame, and keeps a checkpoint if one is due.
    fn advance(&mut self) -> Result<(), LessonError> {
        let was_attacking = self.player.is_attacking();
        self.player.advance()?;
        self.give_due_commands();

        let branch = &mut self.branches[self.branch];
        branch.extend_to(&self.player);

        // A replay after a pin keeps no checkpoints, because the next move of a slider would throw them away.
        let seeks_outcome = matches!(self.destination, Some(Destination::Outcome { .. }));
        let is_checkpoint_due = branch.is_checkpoint_due(&self.player) && !seeks_outcome;
        // The end of the command `attack` always gets one, because its search for harmful faults takes long to repeat.
        let has_attack_ended = was_attacking && !self.player.is_attacking();
        if is_checkpoint_due || has_attack_ended {
            branch.keep_checkpoint(&self.player);
            checkpoints::thin_out(&mut self.branches);
        }
        Ok(())
    }

    /// Gives the player those commands of the branch that are due in this frame.
    ///
    /// `commands_given` is the index of the next command. `Player::act` raises it, even if it refuses the command.
    fn give_due_commands(&mut self) {
        let branch = &mut self.branches[self.branch];
        while let Some(input) = branch.inputs.get(self.player.commands_given())
            && input.frame <= self.player.frame()
        {
            // With other sliders, things may take longer. A command that had waited for quiet then waits again.
            if let Some(Destination::Outcome { frames_waited }) = &mut self.destination {
                let awaits_quiet = input.waited && !self.player.is_quiet();
                if awaits_quiet && *frames_waited < WAIT_FRAMES_IF_CHANGED {
                    *frames_waited += 1;
                    branch.postpone(self.player.commands_given());
                    return;
                }
                *frames_waited = 0;
            }

            // A script does not say which commands of its recorded run had waited for quiet. So that is noted here,
            // while they are played with their original timing, which a pinned slider would change.
            let input = &mut branch.inputs[self.player.commands_given()];
            let has_original_timing = self.schedule_before_pins.is_none();
            if has_original_timing && self.player.is_quiet() {
                input.waited = true;
            }

            // With other sliders, a command may have become impossible.
            drop(self.player.act(&input.command));
        }
    }
}
