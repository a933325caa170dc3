//! Saves what the reader has done as a *demo*: a script that replays those commands, with captions.
//!
//! A step of a script stores such a *recorded run* in lines like `pin read_quorum 2` (pins a slider to a value),
//! `at 3s crash n1` (a command) and `at 4s say Watch n2.` (a caption). This file writes those lines from the tape,
//! checks that they can be played, and finds out which captions still apply once the reader has stepped in.

use std::rc::Rc;

use kv_sim::config::refuse;

use super::{Input, Tape};
use crate::run::terminal::check_spelling;
use crate::scene::Caption;
use crate::script::lesson::{Lesson, LessonError, Recorded, caption_lines, cue_line, lines};
use crate::words::first_word;

impl Tape {
    /// The script with this title, in which the current branch and these captions are the step's recorded run.
    #[must_use]
    pub fn script_with(&self, title: &str, captions: &[Caption]) -> String {
        let mut text: Vec<String> = self.source.lines().map(String::from).collect();
        let mut obsolete_lines = Vec::new();
        let mut step = 0;

        for line in lines(&self.source) {
            let index = line.number as usize - 1;
            match line.keyword() {
                "title" => text[index] = on_one_line(&format!("title {title}")),
                "at" | "pin" if step == self.step => obsolete_lines.push(index),
                // These two keywords end a step. The new lines go right before that end.
                "take" | "lab" => {
                    if step == self.step {
                        text[index] = self.recorded_lines(captions) + &line.text;
                    }
                    step += 1;
                }
                _ => {}
            }
        }

        let kept = text
            .iter()
            .enumerate()
            .filter(|(index, _)| obsolete_lines.binary_search(index).is_err());
        kept.flat_map(|(_, line)| [line.as_str(), "\n"]).collect()
    }

    /// Makes [`Self::script_with`] the script of this tape, so that [`Self::open`] returns to the current run.
    ///
    /// # Errors
    ///
    /// If the title is empty, or the captions are too many. Nothing changes then.
    pub fn keep_run(&mut self, title: &str, captions: &[Caption]) -> Result<(), LessonError> {
        let source = self.script_with(title, captions);
        let lesson = Lesson::parse(&source)?;
        if lesson.steps.len() != self.lesson.steps.len() {
            return refuse("this run cannot be written into its script")?;
        }

        self.lesson = Rc::new(lesson);
        self.source = source;
        Ok(())
    }

    /// Checks that the recorded run of the step can be played, by playing it on a copy of the player.
    ///
    /// # Errors
    ///
    /// If one of its commands is refused, unless a slider is pinned. A demo may pin a slider just to show that refusal.
    /// Also if a line of the step for the command line has a mistake.
    pub fn rehearse(&self) -> Result<(), LessonError> {
        self.check_typed_lines()?;

        let recorded = self.recorded();
        let mut player = self.beginnings[self.step].clone();
        player.pin_sliders(&recorded.pins, recorded.twin.as_ref())?;

        for cue in &recorded.commands {
            while player.frame() < cue.frame {
                player.advance()?;
            }
            let outcome = player.act(&cue.line.text);
            if recorded.pins.is_empty() {
                outcome.map_err(|error| cue.line.blame(&error))?;
            }
        }
        Ok(())
    }

    /// Checks the step's lines that begin with `kv`. Playing them refuses nothing: it only prints their errors.
    fn check_typed_lines(&self) -> Result<(), LessonError> {
        let step = &self.lesson.steps[self.step];
        let cues = step.recorded.commands.iter().map(|cue| &cue.line);

        for line in step.preparation.iter().chain(&step.commands).chain(cues) {
            let text = self.beginnings[self.step].fill_in(&line.text);
            let ("kv", typed) = first_word(&text) else { continue };
            check_spelling(&with_any_node(typed)).map_err(|error| line.blame(&error))?;
        }
        Ok(())
    }

    pub(super) fn recorded(&self) -> &Recorded {
        &self.lesson.steps[self.step].recorded
    }

    /// The commands of the recorded run. A script does not say whether its author had waited for the cluster to become
    /// quiet, so `waited` is filled in when the commands are played.
    pub(super) fn recorded_inputs(&self) -> Vec<Input> {
        let cues = self.recorded().commands.iter();
        cues.map(|cue| Input { frame: cue.frame, command: cue.line.text.clone(), waited: false })
            .collect()
    }

    /// How many captions are still true: those before the first frame in which the reader's commands differ from the
    /// recorded ones.
    pub(super) fn true_captions(&self) -> usize {
        let recorded = self.recorded();
        if self.pins != recorded.pins || self.twin != recorded.twin {
            return 0;
        }

        let inputs = &self.current_branch().inputs;
        let pairs = inputs.iter().zip(&recorded.commands);
        let shared = pairs
            .take_while(|(input, cue)| {
                input.frame == cue.frame && input.command.trim() == cue.line.text
            })
            .count();
        // After the commands that both have in common: the frame of the reader's next one, and of the author's.
        let first_added = inputs.get(shared).map_or(u32::MAX, |input| input.frame);
        let first_missing = recorded.commands.get(shared).map_or(u32::MAX, |cue| cue.frame);

        // A caption describes its frame after the author's commands, but before any that the reader adds. So a caption
        // in frame 10 stays true if the reader adds a command in frame 10, but not if one of the author's is missing.
        recorded
            .captions
            .partition_point(|cue| cue.frame <= first_added && cue.frame < first_missing)
    }

    /// The `pin` and `at` lines of the current branch.
    fn recorded_lines(&self, captions: &[Caption]) -> String {
        let branch = self.current_branch();
        let pins = self.pins.iter().map(|(slider, value)| format!("pin {slider} {value}"));
        let twin = self.twin.iter().map(|(slider, value)| format!("pin twin {slider} {value}"));
        let mut text: Vec<String> = pins.chain(twin).collect();

        // Merge commands and captions by frame. Within a frame, the commands come first.
        let mut inputs = branch.inputs.iter().peekable();
        for caption in captions {
            while let Some(input) = inputs.next_if(|input| input.frame <= caption.frame) {
                text.push(cue_line(input.frame, &input.command));
            }
            text.extend(caption_lines(caption));
        }
        text.extend(inputs.map(|input| cue_line(input.frame, &input.command)));
        if branch.length > 0 {
            text.push(cue_line(branch.length, "end"));
        }

        text.iter().map(|line| on_one_line(line) + "\n").collect()
    }
}

/// Puts n1 in the place of each word such as `{leader}`, whose node is chosen only while the step plays.
fn with_any_node(typed: &str) -> String {
    let is_placeholder = |word: &str| word.starts_with('{') && word.ends_with('}');
    let words = typed.split(' ').map(|word| if is_placeholder(word) { "n1" } else { word });
    words.collect::<Vec<_>>().join(" ")
}

/// Replaces line breaks, because a text from a link must not add lines of its own to the script.
fn on_one_line(text: &str) -> String {
    text.chars().map(|letter| if letter == '\n' { ' ' } else { letter }).collect()
}
