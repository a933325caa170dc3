//! Lessons: text files that ask a question, and let a simulated cluster answer it.
//!
//! This file reads the text, whose format `docs/lessons.md` describes. A [`Player`] plays it and yields a
//! [`Scene`] for each frame, and a [`Tape`] lets the reader go back. The page only draws scenes, so native
//! tests see exactly what a reader sees.

mod attack;
mod client;
mod command;
mod condition;
mod draft;
mod picture;
mod player;
mod reason;
pub mod scene;
mod stage;
mod story;
mod tape;
mod words;

use alloc::string::String;
use alloc::vec::Vec;
use core::{fmt, mem};

pub use self::draft::draft;
pub use self::player::Player;
pub use self::scene::Scene;
pub use self::tape::Tape;
use crate::config::{ActionRefused, refuse};

/// A title and at least one step.
#[derive(Clone, Debug, Default)]
pub struct Lesson {
    title: String,
    steps: Vec<Step>,
}

/// One press of the button, with what the reader is told before and after it.
#[derive(Clone, Debug, Default)]
struct Step {
    /// The commands that are carried out before the reader sees the step.
    preparation: Vec<Line>,
    introduction: Vec<String>,
    question: String,
    choices: Vec<Choice>,
    button: String,
    /// The commands that the reader watches.
    commands: Vec<Line>,
    explanation: Vec<String>,
    takeaway: String,
}

/// An answer that the reader can guess.
#[derive(Clone, Debug)]
struct Choice {
    text: String,
    is_right: bool,
    /// What holds at the end of the step if this is what happened. The right answer always has one.
    condition: Option<Line>,
}

/// A command or a condition. It is parsed when its turn comes, because it may name nodes by their roles.
#[derive(Clone, Debug)]
struct Line {
    number: u32,
    text: String,
}

/// A mistake in the text of a lesson.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LessonError {
    /// The line to correct, counted from 1. `None` if something is missing.
    pub line: Option<u32>,
    /// What is wrong.
    pub reason: String,
}

impl Lesson {
    /// Reads the text of a lesson. The error names the line to correct.
    pub fn parse(text: &str) -> Result<Self, LessonError> {
        let (mut lesson, mut step) = (Self::default(), Step::default());
        let mut is_complete = false;
        for (number, text) in (1..).zip(text.lines().map(str::trim)) {
            if text.is_empty() || text.starts_with('#') {
                continue;
            }
            let line = Line { number, text: text.into() };
            match first_word(text) {
                ("title", title) => lesson.title = title.into(),
                (word, _) => {
                    step.add(&line).map_err(|error| line.blame(&error))?;
                    is_complete = word == "take";
                    if is_complete {
                        lesson.steps.push(mem::take(&mut step));
                    }
                }
            }
        }
        match (lesson.title.is_empty(), is_complete) {
            (true, _) => refuse("the lesson has no title; add a line that begins with `title`")?,
            (_, false) => refuse("the last step has no end; add a line that begins with `take`")?,
            _ => Ok(lesson),
        }
    }

    /// The number of steps.
    #[must_use]
    pub fn steps(&self) -> usize {
        self.steps.len()
    }
}

impl Step {
    fn add(&mut self, line: &Line) -> Result<(), ActionRefused> {
        let (word, rest) = first_word(&line.text);
        match (word, self.button.is_empty()) {
            ("say", true) => self.introduction.push(rest.into()),
            ("say", false) => self.explanation.push(rest.into()),
            ("ask", true) => self.question = rest.into(),
            ("-" | "=", true) => self.choices.push(Choice::parse(word == "=", rest, line.number)?),
            ("do", true) => self.button = rest.into(),
            ("ask" | "-" | "=" | "do", false) => {
                return refuse("this step already has its button; end it with `take` first");
            }
            ("take", true) => return refuse("this step has no button; add `do` and a label"),
            ("take", false) => {
                let right = self.choices.iter().filter(|choice| choice.is_right).count();
                if right != usize::from(!self.question.is_empty()) {
                    return refuse(
                        "a question needs `ask`, and exactly one answer marked with `=`",
                    );
                }
                self.takeaway = rest.into();
            }
            (_, true) => self.preparation.push(line.clone()),
            (_, false) => self.commands.push(line.clone()),
        }
        Ok(())
    }
}

impl Choice {
    fn parse(is_right: bool, text: &str, number: u32) -> Result<Self, ActionRefused> {
        let (text, condition) = match text.split_once('|') {
            Some((text, condition)) => (text, Some(Line { number, text: condition.trim().into() })),
            None if is_right => {
                return refuse(
                    "the right answer needs a condition, as in `= Milk | told phone milk`",
                );
            }
            None => (text, None),
        };
        Ok(Self { text: text.trim().into(), is_right, condition })
    }
}

impl Line {
    /// Adds the number of this line to an error.
    fn blame(&self, error: &ActionRefused) -> LessonError {
        LessonError { line: Some(self.number), reason: error.0.clone() }
    }
}

impl From<ActionRefused> for LessonError {
    fn from(error: ActionRefused) -> Self {
        Self { line: None, reason: error.0 }
    }
}

impl fmt::Display for LessonError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            Some(line) => write!(f, "line {line}: {}", self.reason),
            None => f.write_str(&self.reason),
        }
    }
}

impl core::error::Error for LessonError {}

/// Splits a text into its first word and the rest.
fn first_word(text: &str) -> (&str, &str) {
    text.split_once(' ').map_or((text, ""), |(word, rest)| (word, rest.trim_start()))
}
