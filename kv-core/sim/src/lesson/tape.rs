//! Lets the reader go to any step of a lesson, and to any earlier frame of that step.
//!
//! A step always begins in the same state, whatever the reader did in the one before. So the number of a
//! step is enough to share it.

use alloc::vec::Vec;

use super::{Lesson, LessonError, Player};
use crate::config::ActionRefused;

/// A lesson with the frames that were played of its current step.
#[derive(Debug)]
pub struct Tape {
    player: Player,
    /// The beginnings of the steps, as far as they are known.
    beginnings: Vec<Player>,
    /// The beginning of this step, and the player after each input and each attack. All other frames follow
    /// from these.
    checkpoints: Vec<Player>,
    length: u32,
}

impl Tape {
    /// Opens a lesson at its first step.
    pub fn new(lesson: Lesson) -> Result<Self, LessonError> {
        let player = Player::new(lesson)?;
        let first = Vec::from([player.clone()]);
        Ok(Self { player, beginnings: first.clone(), checkpoints: first, length: 0 })
    }

    /// The lesson at the current frame.
    #[must_use]
    pub fn player(&self) -> &Player {
        &self.player
    }

    /// The last frame that was played.
    #[must_use]
    pub fn length(&self) -> u32 {
        self.length
    }

    /// Goes to the beginning of a step, counted from 0.
    pub fn open(&mut self, step: usize) -> Result<(), LessonError> {
        for known in self.beginnings.len()..=step {
            let mut next = self.beginnings[known - 1].clone();
            next.next_step()?;
            self.beginnings.push(next);
        }
        self.player = self.beginnings[step].clone();
        self.record();
        Ok(())
    }

    /// Presses the button of the step.
    pub fn go(&mut self) {
        self.player.go();
        self.record();
    }

    /// Carries out a command of the reader.
    pub fn act(&mut self, command: &str) -> Result<(), ActionRefused> {
        self.player.act(command)?;
        self.record();
        Ok(())
    }

    /// Plays at most this many frames. Returns early when the step ends, and after each trial of an attack.
    pub fn play(&mut self, frames: u32) -> Result<(), LessonError> {
        for _ in 0..frames {
            if !self.player.is_moving() {
                break;
            }
            let (was_playing, was_attacking) =
                (self.player.is_playing(), self.player.attack.is_some());
            self.player.advance()?;
            let frame = self.player.stage.frame;
            self.length = self.length.max(frame);
            if self.player.attack.is_some() {
                break;
            } else if was_attacking {
                self.record();
            } else if let Some(recorded) =
                self.checkpoints.iter().find(|it| it.stage.frame == frame)
            {
                self.player = recorded.clone();
            }
            if was_playing && !self.player.is_playing() {
                break;
            }
        }
        Ok(())
    }

    /// Goes to a frame that was played before.
    pub fn seek(&mut self, frame: u32) -> Result<(), LessonError> {
        let frame = frame.min(self.length);
        if let Some(checkpoint) = self.checkpoints.iter().rfind(|it| it.stage.frame <= frame) {
            self.player = checkpoint.clone();
        }
        while self.player.stage.frame < frame {
            self.player.advance()?;
        }
        Ok(())
    }

    /// Makes the current frame the last one.
    fn record(&mut self) {
        self.length = self.player.stage.frame;
        self.checkpoints.retain(|checkpoint| checkpoint.stage.frame < self.length);
        self.checkpoints.push(self.player.clone());
    }
}
