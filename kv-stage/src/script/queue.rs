//! The commands of a script that the player has yet to carry out.
//!
//! A command such as `run 2s` stays first in the queue for many frames of the animation. The queue remembers when that
//! command was first tried, so that the player can tell when it is over, or has waited too long.

use std::collections::VecDeque;

use kv_core::model::time::Mono;

use super::lesson::Line;

#[derive(Clone, Default)]
pub(crate) struct Queue {
    lines: VecDeque<Line>,
    first_attempt: Option<Moment>,
}

/// A point of a run, both in frames and in simulated time.
#[derive(Clone, Copy)]
pub(crate) struct Moment {
    pub(crate) frame: u32,
    pub(crate) time: Mono,
}

impl Queue {
    pub(crate) fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    pub(crate) fn first(&self) -> Option<&Line> {
        self.lines.front()
    }

    /// Notes that the first command is being tried `now`. Returns the moment of its first attempt.
    pub(crate) fn note_attempt(&mut self, now: Moment) -> Moment {
        *self.first_attempt.get_or_insert(now)
    }

    pub(crate) fn append(&mut self, lines: Vec<Line>) {
        self.lines.extend(lines);
    }

    /// Puts commands before all others. Their mistakes are blamed on the line with this number.
    pub(crate) fn prepend(&mut self, line_number: u32, texts: Vec<String>) {
        for text in texts.into_iter().rev() {
            self.lines.push_front(Line { number: line_number, text });
            self.first_attempt = None;
        }
    }

    pub(crate) fn finish_first(&mut self) {
        self.lines.pop_front();
        self.first_attempt = None;
    }
}
