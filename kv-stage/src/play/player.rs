//! Plays the script of a figure on a [`Stage`], the simulated cluster, and carries out the commands of the reader.
//!
//! The *tape*, which records and rewinds a run, calls [`Player::advance`] once per frame of the animation. The frame is
//! the only unit of progress, so a script takes the same course however fast it is drawn.
//!
//! A script consists of *steps*. A step begins with its *preparation*: commands that the reader does not see. When the
//! reader presses the step's button, its other commands join a queue. Each frame carries out commands from the queue
//! until one has to wait. At the end, the player checks that the run went as the script's text says, unless the reader
//! has changed the run with a command or a slider.
//!
//! The [`Phase`] of a step is `Asking` until its button is pressed, then `Playing`, and finally `Done`. A step without
//! a script is `Free` instead: time passes for ever.
//!
//! A player can also play a *challenge*, in which the reader makes moves to reach a goal: see [`ChallengeState`].

mod act;
mod attack;
mod challenge_state;
mod client_buttons;
mod ending;

use std::rc::Rc;

use kv_core::model::time::Mono;
use kv_sim::config::refuse;
use kv_sim::{ActionRefused, World};

use self::attack::Attack;
use self::challenge_state::ChallengeState;
use super::stage::Stage;
use crate::notice::Notice;
use crate::run::rules::Rule;
use crate::run::{Pin, RunState, SliderDefinition};
use crate::scene::{Phase, Slider};
use crate::script::command::Command;
use crate::script::instruction::Instruction;
use crate::script::lesson::{Lesson, LessonError, Line, Step};
use crate::script::moves::Allowed;
use crate::script::placeholders::Placeholders;
use crate::script::queue::{Moment, Queue};
use crate::script::variable::Variables;

/// The command that presses the button of the step.
pub(crate) const GO: &str = "go";

/// For how many frames a command may wait for a condition: a minute.
pub(crate) const WAIT_FRAMES: u32 = 3_600;
/// The shorter limit that applies once the reader has changed the run, which may have made the condition impossible.
pub(crate) const WAIT_FRAMES_IF_CHANGED: u32 = 900;

/// The line number of a command that is not in the script, whose lines are counted from 1.
const NOT_IN_SCRIPT: u32 = 0;

/// A script at one frame. Clone it to be able to return to that frame.
#[derive(Clone)]
pub(crate) struct Player {
    lesson: Rc<Lesson>,
    /// The index of the current step in the lesson.
    step: usize,
    phase: Phase,
    stage: Stage,
    queue: Queue,
    /// What names such as `{leader}` stand for in the script.
    placeholders: Placeholders,
    /// The numbers in the script that the reader can change with a slider.
    variables: Variables,
    /// The player before the preparation of this step, if the step has variables. A new value repeats the preparation.
    before_preparation: Option<Rc<Self>>,
    /// The search of the command `attack` for faults that cause a stale read, while it goes on.
    attack: Option<Rc<Attack>>,
    /// Whether the reader has given a command other than [`GO`].
    has_reader_intervened: bool,
    /// How many commands the reader has given in this step, including refused ones.
    commands_given: usize,
    /// The rules and the state of a challenge, once that is prepared.
    challenge: Option<ChallengeState>,
}

/// How far a line of the script has come.
enum Progress {
    /// The command waits for a condition.
    Waits,
    /// The command waits for this time.
    WaitsUntil(Mono),
    /// The command has done a part of a long computation, during which no time passes.
    Computes,
    /// The command is replaced by these commands. There are none if it is done.
    ReplacedBy(Vec<String>),
}

/// What a call of [`Player::run_queue`] has done.
#[derive(PartialEq)]
enum QueueRun {
    /// A command has to wait, so one frame was played.
    PlayedFrame,
    /// All commands are done. No frame was played.
    Emptied,
}

impl Player {
    // Going from step to step, and from frame to frame.

    /// Prepares the first step of a lesson.
    pub(crate) fn new(lesson: Lesson) -> Result<Self, LessonError> {
        let first = lesson.steps.first().and_then(|step| step.preparation.first());
        let Some(line) = first.filter(|line| line.creates_cluster()) else {
            return refuse("the first command must create the cluster, as in `cluster nodes=3`")?;
        };

        let mut player = Self {
            // The first command replaces this cluster.
            stage: Stage::new("nodes=1").map_err(|error| line.blame(&error))?,
            lesson: Rc::new(lesson),
            step: 0,
            phase: Phase::Asking,
            queue: Queue::default(),
            placeholders: Placeholders::default(),
            variables: Variables::default(),
            before_preparation: None,
            attack: None,
            has_reader_intervened: false,
            commands_given: 0,
            challenge: None,
        };
        player.begin_step()?;
        Ok(player)
    }

    /// Finishes this step and prepares the next one.
    pub(crate) fn next_step(&mut self) -> Result<(), LessonError> {
        if self.step + 1 >= self.lesson.steps.len() {
            return refuse(format!("the lesson ends with step {}", self.step + 1))?;
        }

        self.press_button();
        while self.phase == Phase::Playing {
            self.advance()?;
        }

        self.step += 1;
        self.begin_step()
    }

    /// Pins sliders to the values in `pins`, so that the script cannot move them during the step. With a `twin`, also
    /// starts a second cluster for comparison, in which the slider that `twin` names has the value of `twin`.
    pub(crate) fn pin_sliders(
        &mut self,
        pins: &[Pin],
        twin: Option<&Pin>,
    ) -> Result<(), ActionRefused> {
        // A slider is either a variable of the script or a setting of the stage.
        let mut variables = self.variables.clone();
        let mut stage_pins = Vec::new();
        for (name, value) in pins {
            let is_variable = variables.try_set(name, *value);
            if !is_variable {
                stage_pins.push((name, *value));
            }
        }

        // If a variable has been set, the preparation is played again, because it may use the new value.
        if variables.is_chosen()
            && let Some(before_preparation) = self.before_preparation.clone()
        {
            *self = Self { variables, ..Self::clone(&before_preparation) };
            self.prepare().map_err(|error| ActionRefused(error.to_string()))?;
        }

        // A value may only become possible once another slider has moved, so refused ones are tried again.
        let mut refused = Vec::new();
        for (name, value) in stage_pins {
            let outcome = self.stage.pin(name, value);
            if outcome.is_err() {
                refused.push((name, value));
            }
        }
        for (name, value) in refused {
            self.stage.pin(name, value)?;
        }

        if let Some((name, value)) = twin {
            self.stage.act(&Command::Twin(vec![(SliderDefinition::named(name)?, *value)]))?;
        }
        self.stage.begin_step();
        Ok(())
    }

    /// Plays one frame. Fails if the script does not go as its text says.
    pub(crate) fn advance(&mut self) -> Result<(), LessonError> {
        if let Some(challenge) = &mut self.challenge
            && challenge.is_in_move()
        {
            return challenge.advance_move(&mut self.stage, &self.placeholders);
        }

        // While no commands are running, a client may read by itself to show the current state.
        if self.phase != Phase::Playing && self.queue.is_empty() {
            self.stage.read_automatically();
        }

        let queue_run = self.run_queue()?;
        if queue_run == QueueRun::PlayedFrame {
            return Ok(());
        }

        // The queue is empty, and the frame has yet to be played. It either ends the step, or just lets time pass. At
        // the end, `conclude` checks that the run went as the text says.
        if self.phase == Phase::Playing {
            self.phase = Phase::Done;
            self.stage.count_frame();
            if !self.is_changed() {
                self.conclude()?;
            }
        } else {
            self.stage.advance();
        }
        Ok(())
    }

    // The commands of the reader.

    /// Carries out a command of the reader. If it fails, a part of it may have been carried out.
    pub(crate) fn act(&mut self, command: &str) -> Result<(), ActionRefused> {
        self.commands_given += 1;
        if command == GO {
            self.press_button();
            return Ok(());
        }
        if let Some(challenge) = &mut self.challenge {
            return challenge.begin_move(&mut self.stage, command);
        }

        // Do as much as possible now, and queue the rest.
        let instruction = Instruction::parse(command)?;
        let rest = match self.carry_out(&instruction, self.world().now())? {
            Progress::ReplacedBy(commands) => self.carry_out_at_once(commands)?,
            Progress::Waits | Progress::WaitsUntil(_) | Progress::Computes => vec![command.into()],
        };
        self.queue.prepend(NOT_IN_SCRIPT, rest);
        self.has_reader_intervened = true;

        // After most commands, a client reads the shown key, so that the reader sees the effect. After a request or an
        // order, `prompt_read` gets its client, so that this read does not replace that client's own answer on screen.
        match instruction {
            Instruction::Stage(Command::Request(client, _) | Command::Order(client, _)) => {
                self.stage.prompt_read(Some(client))
            }
            // These commands end with an answer of their own.
            Instruction::Attack(_)
            | Instruction::Provoke(..)
            | Instruction::Stage(Command::Typed(_) | Command::Call(_)) => {
                self.stage.stop_automatic_reads()
            }
            _ => {
                let sender = None;
                self.stage.prompt_read(sender);
            }
        }
        Ok(())
    }

    /// Carries out commands until one has to wait. Returns those that are left.
    fn carry_out_at_once(&mut self, mut lines: Vec<String>) -> Result<Vec<String>, ActionRefused> {
        while !self.stage.is_time_stopped()
            && let Some(line) = lines.first()
        {
            let progress = self.carry_out(&Instruction::parse(line)?, self.world().now())?;
            let Progress::ReplacedBy(commands) = progress else { break };
            lines = [&commands, &lines[1..]].concat();
        }
        Ok(lines)
    }

    // What the tape and the page ask about the run.

    /// Whether time passes. It stands still until the reader acts, unless there is something to watch.
    pub(crate) fn is_moving(&self) -> bool {
        matches!(self.phase, Phase::Playing | Phase::Free)
            || self.has_reader_intervened
            || self.is_in_move()
            || self.stage.automatic_reads().is_active()
    }

    /// Whether everything that the reader has set in motion is over.
    pub(crate) fn is_quiet(&self) -> bool {
        // While the script plays, the queue holds the script's own commands, for which the reader need not wait.
        let is_script_playing = self.phase == Phase::Playing;
        // `is_prompted` means that the reader has acted, and the automatic read that shows the effect is still to come.
        let has_work_left = !self.queue.is_empty() || self.stage.automatic_reads().is_prompted();
        self.run_state().is_quiet() && (is_script_playing || !has_work_left)
    }

    /// Whether the run may differ from the one that the script describes, so that its text may no longer be true.
    fn is_changed(&self) -> bool {
        // In a challenge, the script must hold with whatever sliders the reader has chosen.
        let is_pinned = !self.run_state().pins.all().is_empty() && self.challenge.is_none();
        self.has_reader_intervened
            || is_pinned
            || self.variables.is_chosen()
            || self.phase == Phase::Free
    }

    /// Whether the step has a button that the reader has yet to press.
    pub(crate) fn waits_for_button(&self) -> bool {
        let step = self.current_step();
        let has_button = !step.button.is_empty() || !step.commands.is_empty();
        self.phase == Phase::Asking && has_button
    }

    // Playing the lines of the script.

    fn press_button(&mut self) {
        if self.waits_for_button() {
            self.phase = Phase::Playing;
            self.queue.append(self.current_step().commands.clone());
        }
    }

    fn current_step(&self) -> &Step {
        &self.lesson.steps[self.step]
    }

    /// Prepares the step as it is written.
    fn begin_step(&mut self) -> Result<(), LessonError> {
        self.variables = self.current_step().variables.clone();

        // Clear the field before cloning, or each clone would contain the clones of all earlier steps.
        self.before_preparation = None;
        if !self.variables.is_empty() {
            self.before_preparation = Some(Rc::new(self.clone()));
        }
        self.prepare()
    }

    /// Plays the preparation of the step to its end.
    fn prepare(&mut self) -> Result<(), LessonError> {
        self.phase = Phase::Asking;
        self.queue = Queue::default();
        self.variables.assign(&mut self.placeholders);

        self.queue.append(self.current_step().preparation.clone());
        while self.run_queue()? == QueueRun::PlayedFrame {}

        self.phase = if self.current_step().is_free { Phase::Free } else { Phase::Asking };
        self.stage.begin_step();
        Ok(())
    }

    /// Carries out commands from the queue until one has to wait, and then plays a frame.
    fn run_queue(&mut self) -> Result<QueueRun, LessonError> {
        // The time beyond which the frame must not go, because the first command ends then.
        let mut limit = None;
        // Time is stopped while a request or an answer travels between a client and its node. The commands wait too.
        while !self.stage.is_time_stopped() {
            let Some(line) = self.queue.first().cloned() else { return Ok(QueueRun::Emptied) };
            let replacement = match self.try_first_command(&line) {
                Ok(Progress::ReplacedBy(commands)) => commands,
                Ok(Progress::Computes) => {
                    self.stage.count_frame();
                    return Ok(QueueRun::PlayedFrame);
                }
                Ok(Progress::Waits) => break,
                Ok(Progress::WaitsUntil(at)) => {
                    limit = Some(at);
                    break;
                }
                // Skip a line that has become impossible, such as `crash n1` after the reader has crashed n1.
                Err(_) if self.is_changed() => Vec::new(),
                Err(error) => return Err(line.blame(&error)),
            };
            self.queue.finish_first();
            self.queue.prepend(line.number, replacement);
        }

        self.stage.advance_up_to(limit);
        Ok(QueueRun::PlayedFrame)
    }

    /// Tries the first command of the queue. Fails if the command has waited for too long.
    fn try_first_command(&mut self, line: &Line) -> Result<Progress, ActionRefused> {
        let now = Moment { frame: self.frame(), time: self.world().now() };
        let since = self.queue.note_attempt(now);
        let command = self.fill_in(&line.text);

        // In a changed run, the condition may never come true, so the wait is shorter. A client's answer is still worth
        // the full wait: it comes with the client's timeout at the latest, however slowly that is shown.
        let awaits_answer = || self.run_state().clients.iter().any(|client| client.is_busy());
        let may_never_hold = self.is_changed() && !awaits_answer();
        let timeout = if may_never_hold { WAIT_FRAMES_IF_CHANGED } else { WAIT_FRAMES };

        match self.carry_out(&Instruction::parse(&command)?, since.time)? {
            Progress::Waits if self.frame() > since.frame + timeout => {
                refuse(format!("`{command}` still waits after a minute"))
            }
            progress => Ok(progress),
        }
    }

    // Access to the parts of the player.

    /// Replaces the placeholders in a text, such as `{leader}`.
    pub(crate) fn fill_in(&self, text: &str) -> String {
        self.placeholders.fill_in(text)
    }

    pub(crate) fn lesson(&self) -> Rc<Lesson> {
        Rc::clone(&self.lesson)
    }

    pub(crate) fn variables(&self) -> &Variables {
        &self.variables
    }

    pub(crate) fn sliders(&self) -> Vec<Slider> {
        self.run_state().sliders().all().into_iter().chain(self.variables.sliders()).collect()
    }

    pub(crate) fn slider(&self, name: &str) -> Option<Slider> {
        if let Some(variable) = self.variables.sliders().find(|slider| slider.name == name) {
            return Some(variable);
        }

        let definition = SliderDefinition::named(name).ok()?;
        Some(self.run_state().sliders().as_drawn(definition))
    }

    /// A clone that takes less memory, and that goes on in the same way.
    pub(crate) fn checkpoint(&self) -> Self {
        let mut checkpoint = self.clone();
        checkpoint.stage.shorten_trace();
        checkpoint
    }

    pub(crate) fn take_notices(&mut self) -> Vec<Notice> {
        self.stage.take_notices()
    }

    pub(crate) fn stage(&self) -> &Stage {
        &self.stage
    }

    pub(crate) fn run_state(&self) -> RunState<'_> {
        self.stage.run_state()
    }

    pub(crate) fn world(&self) -> &World {
        self.stage.world()
    }

    pub(crate) fn frame(&self) -> u32 {
        self.stage.frame()
    }

    pub(crate) fn phase(&self) -> Phase {
        self.phase
    }

    pub(crate) fn commands_given(&self) -> usize {
        self.commands_given
    }

    pub(crate) fn is_attacking(&self) -> bool {
        self.attack.is_some()
    }

    // Challenges.

    /// Turns a prepared step into a challenge, and plays until the cluster is ready for the first move. If the
    /// `allowed` moves deliver or drop messages, the messages under way stop and wait for the reader.
    pub(crate) fn begin_challenge(
        &mut self,
        allowed: Allowed,
        goal: Option<Line>,
    ) -> Result<(), LessonError> {
        self.stage.begin_challenge();
        self.challenge = Some(ChallengeState::new(allowed, goal, &self.stage));
        self.play_out()?;
        self.stage.begin_step();
        Ok(())
    }

    /// Switches safeguards of the core off, such as pre-vote, without telling the reader.
    pub(crate) fn run_without(&mut self, rules: &[&Rule]) -> Result<(), ActionRefused> {
        self.stage.run_without(rules)
    }

    /// Plays the current move of a challenge, or the commands of the step, to the end.
    pub(crate) fn play_out(&mut self) -> Result<(), LessonError> {
        while self.is_in_move() || self.phase == Phase::Playing {
            self.advance()?;
        }
        Ok(())
    }

    /// The sentence that says what has decided a challenge. `None` while it is undecided.
    pub(crate) fn result(&self) -> Option<&String> {
        self.challenge.as_ref()?.result()
    }

    /// Whether a challenge has its result.
    pub(crate) fn is_decided(&self) -> bool {
        self.result().is_some()
    }

    fn is_in_move(&self) -> bool {
        self.challenge.as_ref().is_some_and(ChallengeState::is_in_move)
    }
}
