//! The words around a figure: the text of the script's current step, and the sentence below the cluster.
//!
//! A step may ask the reader a question, with answers to choose from, and end with a conclusion. The script ties these
//! to *conditions* such as `told phone milk`. When the step ends, this file checks the conditions, so that a lesson
//! cannot state something that its own run contradicts.

use kv_sim::ActionRefused;
use kv_sim::action::command::node_of;

use super::Player;
use crate::claim::Claim;
use crate::run::{Extra, RunState};
use crate::scene::{Phase, Text};
use crate::script::condition::outcome;
use crate::script::lesson::{LessonError, Line};
use crate::view::diagram::storage::whereabouts;
use crate::words::prose;

impl Player {
    /// Checks the answers and the conclusion of a step that has gone as it is written. The condition of a right answer
    /// must hold, and that of a wrong answer must not.
    pub(super) fn conclude(&self) -> Result<(), LessonError> {
        let step = self.current_step();
        for choice in &step.choices {
            let Some(line) = &choice.condition else { continue };
            let assertion = if choice.is_right {
                "this answer is marked as right"
            } else {
                "this answer is marked as wrong"
            };
            self.check_condition(line, choice.is_right, assertion)?;
        }

        // The *proof* is a further condition, which must hold for the conclusion to be true.
        if let Some(line) = &step.proof {
            let must_hold = true;
            self.check_condition(line, must_hold, "this is the conclusion")?;
        }
        Ok(())
    }

    /// Fails unless a condition has the expected value. The error begins with the script's `assertion`.
    fn check_condition(
        &self,
        line: &Line,
        expected: bool,
        assertion: &str,
    ) -> Result<(), LessonError> {
        let condition = self.fill_in(&line.text);
        let holds =
            self.stage.conditions().holds(&condition).map_err(|error| line.blame(&error))?;
        if holds == expected {
            return Ok(());
        }

        let truth = prose(&outcome(&self.run_state(), &condition));
        Err(line
            .blame(&ActionRefused(format!("{assertion}, but `{condition}` is {holds}. {truth}"))))
    }

    /// The statements, such as "the phone got eggs", that are printed below the cluster in `run`. Once the step has
    /// ended without commands of the reader, they answer the step's question. Otherwise, they tell the latest events.
    pub(crate) fn claims(&self, run: &RunState<'_>) -> Vec<Claim> {
        if self.phase == Phase::Done && !self.has_reader_intervened {
            let step = self.current_step();
            let right_choice = step.choices.iter().find(|choice| choice.is_right);
            let right_condition = right_choice.and_then(|choice| choice.condition.as_ref());
            if let Some(line) = right_condition.or(step.proof.as_ref()) {
                return outcome(run, &self.fill_in(&line.text));
            }
        }

        // A figure about Bloom filters says where the key is stored.
        if run.cluster.has(Extra::Filters)
            && let Some((_, node)) = run.cluster.setup.view
            && let Some(lookup) = whereabouts(run, node)
        {
            return vec![lookup];
        }
        run.headline()
    }

    /// The text of the step, as far as the reader may see it now.
    pub(crate) fn text(&self) -> Text {
        let step = self.current_step();
        let cluster = self.run_state().cluster;
        let fill_in_all = |texts: &[String]| texts.iter().map(|text| self.fill_in(text)).collect();

        let mut text = Text {
            title: self.lesson.title.clone(),
            step: self.step,
            steps: self.lesson.steps.len(),
            phase: self.phase,
            introduction: fill_in_all(&step.introduction),
            question: self.fill_in(&step.question),
            choices: step.choices.iter().map(|choice| self.fill_in(&choice.text)).collect(),
            happened: None,
            button: self.fill_in(&step.button),
            target: self.target(),
            advice: self.advice(),
            explanation: Vec::new(),
            takeaway: String::new(),
            references: None,
            changed: self.is_changed(),
            sliders: self.variables.names().chain(&cluster.setup.sliders).cloned().collect(),
            view: cluster.setup.view,
            diagram_first: cluster.has(Extra::Diagram),
            outline: cluster.has(Extra::Outline),
            filters: cluster.has(Extra::Filters),
        };

        // The explanation is only known to be true if the step has gone as it is written. `is_changed` covers more than
        // `has_reader_intervened`: a slider that the reader has moved counts, too.
        if self.phase == Phase::Done && !self.is_changed() {
            text.happened = step.choices.iter().position(|choice| choice.is_right);
            text.explanation = fill_in_all(&step.explanation);
            text.takeaway = self.fill_in(&step.takeaway);
            if self.step + 1 == self.lesson.steps.len() {
                text.references = self.lesson.references.clone();
            }
        }
        text
    }

    /// The node that the step's button will crash, which the page invites the reader to click.
    fn target(&self) -> Option<u16> {
        if self.phase != Phase::Asking || self.has_reader_intervened {
            return None;
        }

        let node = self.current_step().commands.first()?.text.strip_prefix("crash ")?;
        node_of(&self.fill_in(node)).ok()
    }

    /// The first advice that applies now; empty if none does, or while the script plays.
    fn advice(&self) -> String {
        if self.phase == Phase::Playing {
            return String::new();
        }

        let holds =
            |line: &Line| self.stage.conditions().holds(&self.fill_in(&line.text)) == Ok(true);
        let advice = self
            .current_step()
            .advice
            .iter()
            .find(|advice| advice.condition.as_ref().is_none_or(holds));
        advice.map_or_else(String::new, |advice| self.fill_in(&advice.text))
    }
}
