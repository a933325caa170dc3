//! Plays a lesson frame by frame, and checks that its right answers are what the core does.
//!
//! The frame is the only unit of progress, so a lesson takes the same course however fast it is drawn.

use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use kv_core::model::time::Mono;

use super::attack::Attack;
use super::scene::{Phase, Scene, Text};
use super::stage::Stage;
use super::{Lesson, LessonError, Line, Step, first_word};
use crate::action::command::node_of;
use crate::config::{ActionRefused, refuse};
use crate::world::World;

/// For how many frames time goes on after the reader has done something.
const AFTERMATH: u32 = 360;
/// For how many frames a command may wait for a condition.
const PATIENCE: u32 = 3_600;
/// The same once the reader has changed the run, which may have made the condition impossible.
const PATIENCE_IF_CHANGED: u32 = 900;

/// A lesson at one frame. Clone it to be able to return to that frame.
#[derive(Clone, Debug)]
pub struct Player {
    lesson: Arc<Lesson>,
    step: usize,
    phase: Phase,
    pub(super) stage: Stage,
    /// The commands that are still to be carried out.
    pub(super) queue: VecDeque<Line>,
    /// The frame and the time at which the first of them began to wait.
    waiting_since: Option<(u32, Mono)>,
    /// Placeholders such as `{leader}`, and what they stand for, the latest first.
    roles: Vec<(String, String)>,
    pub(super) attack: Option<Attack>,
    /// The frame at which the reader last changed the run.
    changed_at: Option<u32>,
    happened: Option<usize>,
}

/// How far a command has come.
pub(super) enum Progress {
    Done,
    /// It waits for a condition.
    Waits,
    /// It waits for this time.
    WaitsUntil(Mono),
    /// It has done a part of a long computation, during which no time passes.
    Works,
    /// These commands take its place.
    Becomes(Vec<String>),
}

impl Player {
    /// Prepares the first step of a lesson.
    pub fn new(lesson: Lesson) -> Result<Self, LessonError> {
        let first = lesson.steps.first().and_then(|step| step.preparation.first());
        let Some((line, ("cluster" | "begin", pairs))) =
            first.map(|line| (line, first_word(&line.text)))
        else {
            return refuse("the first command must create the cluster, as in `cluster nodes=3`")?;
        };
        let mut player = Self {
            stage: Stage::new(pairs).map_err(|error| line.blame(&error))?,
            lesson: Arc::new(lesson),
            step: 0,
            phase: Phase::Asking,
            queue: VecDeque::new(),
            waiting_since: None,
            roles: Vec::new(),
            attack: None,
            changed_at: None,
            happened: None,
        };
        player.prepare()?;
        Ok(player)
    }

    /// Presses the button of the step.
    pub fn go(&mut self) {
        if self.phase == Phase::Asking {
            self.phase = Phase::Playing;
            self.queue = self.current().commands.clone().into();
        }
    }

    /// Plays one frame, or a part of an attack. Fails if the lesson does not go as its text says.
    pub fn advance(&mut self) -> Result<(), LessonError> {
        if self.phase != Phase::Playing {
            self.stage.repeat_requests();
            self.stage.advance(None);
        } else if self.follow_commands()? {
            self.phase = Phase::Done;
            self.stage.frame += 1;
            self.happened = self.true_choice()?;
        }
        Ok(())
    }

    /// Plays the step to its end.
    pub fn finish(&mut self) -> Result<(), LessonError> {
        self.go();
        while self.is_playing() {
            self.advance()?;
        }
        Ok(())
    }

    /// Finishes this step and prepares the next one.
    pub fn next_step(&mut self) -> Result<(), LessonError> {
        if self.step + 1 >= self.lesson.steps() {
            return refuse(format!("the lesson ends with step {}", self.step + 1))?;
        }
        self.finish()?;
        self.step += 1;
        self.prepare()
    }

    /// Carries out a command of the reader. From then on, the step may end differently.
    pub fn act(&mut self, command: &str) -> Result<(), ActionRefused> {
        self.stage.act(command)?;
        self.changed_at = Some(self.stage.frame);
        Ok(())
    }

    /// Whether the button was pressed, and the step has not ended yet.
    #[must_use]
    pub fn is_playing(&self) -> bool {
        self.phase == Phase::Playing
    }

    /// Whether time passes. It stands still while the reader thinks, unless there is something to watch.
    #[must_use]
    pub fn is_moving(&self) -> bool {
        let Stage { clients, frame, .. } = &self.stage;
        self.is_playing()
            || clients.iter().any(|client| client.repeats)
            || self.changed_at.is_some_and(|at| *frame < at + AFTERMATH || !self.stage.is_quiet())
    }

    /// The simulated cluster.
    #[must_use]
    pub fn world(&self) -> &World {
        &self.stage.world
    }

    /// What the reader sees.
    #[must_use]
    pub fn scene(&self) -> Scene {
        let story = &self.stage.story;
        Scene {
            text: self.text(),
            picture: self.stage.picture(),
            sentence: match &self.attack {
                Some(attack) => attack.sentence(),
                None if story.sentence.is_empty() => self.stage.situation(),
                None => story.sentence.clone(),
            },
            marks: story.marks.clone(),
            frame: self.stage.frame,
            moving: self.is_moving(),
            pace: self.stage.pace.0,
        }
    }

    /// From now on, `{role}` stands for this text.
    pub(super) fn assign(&mut self, role: &str, text: String) {
        self.roles.insert(0, (format!("{{{role}}}"), text));
    }

    fn fill_in(&self, text: &str) -> String {
        self.roles.iter().fold(text.into(), |text: String, (role, name)| text.replace(role, name))
    }

    fn current(&self) -> &Step {
        &self.lesson.steps[self.step]
    }

    fn prepare(&mut self) -> Result<(), LessonError> {
        self.queue = self.current().preparation.clone().into();
        while !self.follow_commands()? {}
        (self.phase, self.happened, self.changed_at) = (Phase::Asking, None, None);
        self.stage.begin_step();
        Ok(())
    }

    /// Carries out commands until one has to wait, and then plays a frame. Returns whether all are done.
    fn follow_commands(&mut self) -> Result<bool, LessonError> {
        let mut limit = None;
        while !self.stage.is_held() {
            let Some(line) = self.queue.front().cloned() else { return Ok(true) };
            let replacement = match self.attempt(&line) {
                Ok(Progress::Done) => Vec::new(),
                Ok(Progress::Becomes(commands)) => commands,
                Ok(Progress::Works) => return Ok(false),
                Ok(Progress::Waits) => break,
                Ok(Progress::WaitsUntil(at)) => {
                    limit = Some(at);
                    break;
                }
                // The reader may have crashed the very node that this line crashes.
                Err(_) if self.changed_at.is_some() => Vec::new(),
                Err(error) => return Err(line.blame(&error)),
            };
            self.queue.pop_front();
            self.waiting_since = None;
            for text in replacement.into_iter().rev() {
                self.queue.push_front(Line { number: line.number, text });
            }
        }
        self.stage.advance(limit);
        Ok(false)
    }

    fn attempt(&mut self, line: &Line) -> Result<Progress, ActionRefused> {
        let now = (self.stage.frame, self.world().now());
        let (frame, since) = *self.waiting_since.get_or_insert(now);
        let patience = if self.changed_at.is_some() { PATIENCE_IF_CHANGED } else { PATIENCE };
        let command = self.fill_in(&line.text);
        match self.carry_out(&command, since)? {
            Progress::Waits if self.stage.frame > frame + patience => {
                refuse(format!("`{command}` still waits after a minute"))
            }
            progress => Ok(progress),
        }
    }

    fn true_choice(&self) -> Result<Option<usize>, LessonError> {
        let mut happened = None;
        for (index, choice) in self.current().choices.iter().enumerate() {
            let Some(line) = &choice.condition else { continue };
            let condition = self.fill_in(&line.text);
            let holds = self.stage.holds(&condition).map_err(|error| line.blame(&error))?;
            if holds != choice.is_right && self.changed_at.is_none() {
                let marked = if choice.is_right { "right" } else { "wrong" };
                return Err(line.blame(&ActionRefused(format!(
                    "this answer is marked as {marked}, but `{condition}` is {holds}. {}",
                    self.stage.story.sentence
                ))));
            }
            happened = happened.or_else(|| holds.then_some(index));
        }
        Ok(happened)
    }

    fn text(&self) -> Text {
        let step = self.current();
        let all = |texts: &[String]| texts.iter().map(|text| self.fill_in(text)).collect();
        let crashed = step.commands.first().and_then(|line| line.text.strip_prefix("crash "));
        Text {
            title: self.lesson.title.clone(),
            step: self.step,
            steps: self.lesson.steps(),
            phase: self.phase,
            introduction: all(&step.introduction),
            question: self.fill_in(&step.question),
            choices: step.choices.iter().map(|choice| self.fill_in(&choice.text)).collect(),
            happened: self.happened,
            button: self.fill_in(&step.button),
            target: crashed
                .and_then(|node| node_of(&self.fill_in(node)).ok())
                .filter(|node| self.phase == Phase::Asking && self.world().is_up(*node)),
            explanation: all(&step.explanation),
            takeaway: self.fill_in(&step.takeaway),
            changed: self.changed_at.is_some(),
        }
    }
}
