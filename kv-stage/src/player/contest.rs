//! How time passes in a challenge: only during a turn, which plays one move until the cluster has reacted to it.

use std::rc::Rc;

use kv_core::model::time::{Micros, Mono};
use kv_sim::ActionRefused;

use super::{PATIENCE, Player};
use crate::challenge::Challenge;
use crate::challenge::moves::{self, Effect, WAIT};
use crate::lesson::LessonError;
use crate::scene::Phase;
use crate::stage::Checkers;

/// How many hops a turn lasts at least: enough for a node to start, and to greet the others.
const HOPS: u64 = 6;

#[derive(Clone, Debug)]
pub(super) struct Contest {
    challenge: Rc<Challenge>,
    turn: Option<Turn>,
    /// What has decided it: how the goal was reached, or how an attack has succeeded.
    pub(super) result: Option<String>,
}

#[derive(Clone, Copy, Debug)]
struct Turn {
    /// When it ends at the earliest.
    until: Mono,
    /// The frame at which it ends at the latest.
    deadline: u32,
}

impl Player {
    /// Turns a prepared step into a challenge. Messages that are under way stop, if the player may handle them.
    pub(crate) fn begin_contest(&mut self, challenge: Rc<Challenge>) -> Result<(), LessonError> {
        self.stage.checkers = Some(Checkers::default());
        self.stage.setup.clients_stay = true;
        self.stage.twin = None;
        let turn = challenge.condition.is_some().then(|| self.turn(Micros(0)));
        self.contest = Some(Contest { challenge, turn, result: None });
        self.play_out()?;
        self.stage.begin_step();
        Ok(())
    }

    /// Plays the rest of a turn or of an attack.
    pub(crate) fn play_out(&mut self) -> Result<(), LessonError> {
        while self.is_in_turn() || self.phase == Phase::Playing {
            self.advance()?;
        }
        Ok(())
    }

    /// A sentence on how the goal was reached, or how the attack has succeeded.
    pub(crate) fn result(&self) -> Option<&String> {
        self.contest.as_ref()?.result.as_ref()
    }

    pub(super) fn is_in_turn(&self) -> bool {
        self.contest.as_ref().is_some_and(|it| it.turn.is_some())
    }

    pub(super) fn begin_turn(&mut self, command: &str) -> Result<(), ActionRefused> {
        let Some(contest) = self.contest.clone() else { return Ok(()) };
        let stage = &mut self.stage;
        let mut span = Micros(HOPS * stage.world.network().latency_max.0);
        match moves::find(&contest.challenge, stage, command)?.effect {
            Effect::Command(command) => stage.act(&command)?,
            Effect::Deliver(message) => stage.deliver_message(message)?,
            Effect::Drop(message) => stage.drop_message(message)?,
            Effect::Hold(message) => {
                stage.hold_message(message);
                span = Micros(0);
            }
            Effect::Wait => (stage.messages.gate.is_closed, span) = (false, WAIT),
        }
        stage.operate_gate()?;
        self.contest = Some(Contest { turn: Some(self.turn(span)), ..contest });
        Ok(())
    }

    /// Plays one frame. The goal is checked in each, so it counts even if it holds only for a moment.
    pub(super) fn advance_turn(&mut self) -> Result<(), LessonError> {
        let Some(Contest { challenge, turn: Some(turn), .. }) = self.contest.clone() else {
            return Ok(());
        };
        self.stage.advance(None);
        let is_due = self.stage.world.now() >= turn.until;
        self.stage.messages.gate.is_closed |= is_due && challenge.stops_messages();
        self.stage.operate_gate()?;
        let is_calm =
            if challenge.stops_messages() { self.stage.is_still() } else { self.stage.is_quiet() };
        let result = self.check_goal(&challenge)?;
        if result.is_some() || (is_due && is_calm) || self.stage.frame >= turn.deadline {
            self.stage.messages.gate.is_closed = challenge.stops_messages();
            self.contest = Some(Contest { challenge, turn: None, result });
        }
        Ok(())
    }

    /// Says how the goal was reached, if it was. An answer counts once its client has it.
    fn check_goal(&self, challenge: &Challenge) -> Result<Option<String>, LessonError> {
        let Some(line) = challenge.condition.as_ref().filter(|_| !self.stage.is_held()) else {
            return Ok(None);
        };
        let condition = self.fill_in(&line.text);
        let is_reached = self.stage.holds(&condition).map_err(|error| line.blame(&error))?;
        let latest = || self.stage.headline(false).0;
        Ok(is_reached.then(|| self.stage.outcome(&condition).unwrap_or_else(latest)))
    }

    fn turn(&self, span: Micros) -> Turn {
        Turn { until: self.stage.world.now() + span, deadline: self.stage.frame + PATIENCE }
    }
}
