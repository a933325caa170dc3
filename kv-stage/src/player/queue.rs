//! The commands that are still to be carried out, and since when the first of them has been waiting.

use std::collections::VecDeque;

use kv_core::model::time::Mono;

use crate::lesson::Line;

#[derive(Clone, Debug, Default)]
pub(super) struct Queue {
    lines: VecDeque<Line>,
    waiting_since: Option<(u32, Mono)>,
}

impl Queue {
    pub(super) fn first(&self) -> Option<&Line> {
        self.lines.front()
    }

    /// The frame and the time at which the first command was first tried. That may be now.
    pub(super) fn waiting_since(&mut self, now: (u32, Mono)) -> (u32, Mono) {
        *self.waiting_since.get_or_insert(now)
    }

    pub(super) fn append(&mut self, lines: Vec<Line>) {
        self.lines.extend(lines);
    }

    /// Puts commands before all others. Their mistakes are blamed on the line with this number.
    pub(super) fn prepend(&mut self, number: u32, texts: Vec<String>) {
        for text in texts.into_iter().rev() {
            self.lines.push_front(Line { number, text });
            self.waiting_since = None;
        }
    }

    pub(super) fn finish_first(&mut self) {
        self.lines.pop_front();
        self.waiting_since = None;
    }
}
