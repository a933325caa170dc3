//! How a step has ended, and which of its words the reader may therefore see.

use kv_sim::ActionRefused;
use kv_sim::action::command::node_of;

use super::Player;
use crate::lesson::{LessonError, Line};
use crate::news::headline;
use crate::parts::setup::Extra;
use crate::reasons::client_questions;
use crate::scene::{Phase, Question, Subject, Text};

#[derive(Clone, Debug)]
pub(crate) struct Ending {
    /// The choice that came true.
    happened: Option<usize>,
    /// Whether the conclusion held.
    pub(crate) held: bool,
    /// Whether the reader had changed the run.
    changed: bool,
    /// The answer to the question of the step.
    sentence: Option<String>,
    frame: u32,
}

impl Player {
    /// Checks the claims of the step. Unless the reader has changed the run, one that is false is a mistake.
    pub(super) fn conclude(&self) -> Result<Ending, LessonError> {
        let (step, changed) = (self.current(), self.is_changed());
        let check = |line: &Line, expected: bool, what: &str| {
            let condition = self.fill_in(&line.text);
            match self.stage.conditions().holds(&condition) {
                Ok(holds) if holds == expected || changed => Ok(holds),
                Ok(holds) => {
                    let news = self
                        .stage
                        .conditions()
                        .outcome(&condition)
                        .unwrap_or_else(|| headline(&self.stage.sight(), false).0);
                    Err(line.blame(&ActionRefused(format!(
                        "{what}, but `{condition}` is {holds}. {news}"
                    ))))
                }
                Err(_) if changed => Ok(false),
                Err(error) => Err(line.blame(&error)),
            }
        };
        let (mut happened, mut proofs) = (None, Vec::new());
        for (index, choice) in step.choices.iter().enumerate() {
            let Some(line) = &choice.condition else { continue };
            let marked = if choice.is_right { "right" } else { "wrong" };
            let holds =
                check(line, choice.is_right, &format!("this answer is marked as {marked}"))?;
            happened = if holds && (choice.is_right || happened.is_none()) {
                Some(index)
            } else {
                happened
            };
            proofs.extend(choice.is_right.then_some((line, holds)));
        }
        if let Some(line) = &step.proof {
            proofs.push((line, check(line, true, "this is the conclusion")?));
        }
        let is_proven =
            !proofs.is_empty() && proofs.iter().all(|(_, holds)| *holds) && !self.is_derailed;
        let subject = proofs.first().map(|(line, _)| self.fill_in(&line.text)).unwrap_or_default();
        let sentence = self.stage.conditions().outcome(&subject);
        Ok(Ending {
            happened,
            held: is_proven || !changed,
            changed,
            sentence,
            frame: self.stage.frame(),
        })
    }

    /// Whether the step has a conclusion, which the reader's changes have kept from holding.
    pub(crate) fn is_refuted(&self) -> bool {
        self.ending.as_ref().is_some_and(|ending| !ending.held)
            && !self.current().takeaway.is_empty()
    }

    /// The sentence below the stage, and the slider that it is about.
    pub(crate) fn sentence(&self) -> (String, Option<&'static str>) {
        let is_latest = |ending: &&std::rc::Rc<Ending>| {
            self.stage.story().entries().last().is_none_or(|entry| entry.mark.frame < ending.frame)
        };
        let own = match (&self.attack, self.phase) {
            (Some(attack), _) => Some(attack.sentence()),
            (None, Phase::Free) => self.stage.twins().map(|twins| twins.verdict()),
            (None, _) => {
                self.ending.as_ref().filter(is_latest).and_then(|ending| ending.sentence.clone())
            }
        };
        own.map_or_else(
            || headline(&self.stage.sight(), self.phase == Phase::Free),
            |sentence| (sentence, None),
        )
    }

    /// A question for each client that has cause to wonder, or else one about the latest mark.
    pub(crate) fn questions(&self) -> Vec<Question> {
        let latest = self.stage.story().entries().last().map(|entry| entry.mark.number);
        let told = self.stage.story().news(self.stage.world().now(), self.phase == Phase::Free);
        let mark = told
            .map(|entry| entry.mark.number)
            .or_else(|| latest.filter(|_| self.phase != Phase::Free));
        match client_questions(&self.stage.sight()) {
            none if none.is_empty() => mark
                .map(|mark| Question { label: "Why?".into(), subject: Subject::Mark(mark) })
                .into_iter()
                .collect(),
            questions => questions,
        }
    }

    pub(crate) fn text(&self) -> Text {
        let step = self.current();
        let all = |texts: &[String]| texts.iter().map(|text| self.fill_in(text)).collect();
        let crashed = step.commands.first().and_then(|line| line.text.strip_prefix("crash "));
        let ending = self.ending.as_deref();
        Text {
            title: self.lesson.title.clone(),
            step: self.step,
            steps: self.lesson.steps.len(),
            phase: self.phase,
            introduction: all(&step.introduction),
            question: self.fill_in(&step.question),
            choices: step.choices.iter().map(|choice| self.fill_in(&choice.text)).collect(),
            happened: ending.and_then(|ending| ending.happened),
            button: self.fill_in(&step.button),
            target: crashed
                .and_then(|node| node_of(&self.fill_in(node)).ok())
                .filter(|node| self.phase == Phase::Asking && self.stage.world().is_up(*node)),
            explanation: ending
                .filter(|it| !it.changed)
                .map_or_else(Vec::new, |_| all(&step.explanation)),
            takeaway: ending
                .filter(|it| it.held)
                .map_or_else(String::new, |_| self.fill_in(&step.takeaway)),
            references: ending
                .filter(|_| self.step + 1 == self.lesson.steps.len())
                .and_then(|_| self.lesson.references.clone()),
            difference: String::new(),
            changed: ending.map_or_else(|| self.is_changed(), |ending| ending.changed),
            sliders: self.stage.cluster().setup.sliders.clone(),
            view: self.stage.cluster().setup.view,
            diagram_first: self.stage.cluster().has(Extra::Diagram),
            filters: self.stage.cluster().has(Extra::Filters),
        }
    }
}
