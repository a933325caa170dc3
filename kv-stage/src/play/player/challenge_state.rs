//! Plays the moves of a *challenge*: a puzzle in which the reader crashes nodes, sends requests or drops messages until
//! a goal is reached. Time passes only during a move, which lasts until the cluster has reacted to it.
//!
//! Some challenges let the reader deliver, hold or drop single messages. There, the stage's *gate* stops the messages
//! on their way while it is closed. It opens only for the move `wait`.
//!
//! A second kind of challenge has no moves: the reader chooses settings, and a script attacks them. For that kind, the
//! [`ChallengeState`] only stores the result.

use kv_core::model::time::{Micros, Mono};
use kv_sim::ActionRefused;

use super::WAIT_FRAMES;
use crate::play::stage::Stage;
use crate::run::Handling;
use crate::script::command::Command;
use crate::script::condition::outcome;
use crate::script::lesson::{LessonError, Line};
use crate::script::moves::{self, Allowed, Effect, WAIT};
use crate::script::placeholders::Placeholders;
use crate::words::prose;

/// For how many network hops a move lasts at least: enough for a node to start, and to greet the others.
const MOVE_HOPS_MIN: u64 = 6;

/// The state of a challenge within a `Player`: the allowed moves, the goal, and how far the game has come.
#[derive(Clone)]
pub(super) struct ChallengeState {
    allowed: Allowed,
    /// What the moves must bring about; `None` in the second kind of challenge, which has no moves.
    goal: Option<Line>,
    current_move: Option<MoveInProgress>,
    /// What has decided the game: how the goal was reached, or how an attack has succeeded.
    result: Option<String>,
}

#[derive(Clone, Copy)]
struct MoveInProgress {
    /// When the move ends at the earliest.
    earliest_end: Mono,
    /// The frame at which the move ends at the latest.
    deadline: u32,
}

impl MoveInProgress {
    fn new(stage: &Stage, duration: Micros) -> Self {
        Self { earliest_end: stage.world().now() + duration, deadline: stage.frame() + WAIT_FRAMES }
    }
}

impl ChallengeState {
    pub(super) fn new(allowed: Allowed, goal: Option<Line>, stage: &Stage) -> Self {
        // A game of moves begins with an empty move, in which the cluster comes to rest.
        let current_move =
            if goal.is_some() { Some(MoveInProgress::new(stage, Micros(0))) } else { None };
        Self { allowed, goal, current_move, result: None }
    }

    pub(super) fn result(&self) -> Option<&String> {
        self.result.as_ref()
    }

    pub(super) fn decide(&mut self, result: String) {
        self.result = Some(result);
    }

    pub(super) fn is_in_move(&self) -> bool {
        self.current_move.is_some()
    }

    /// Carries out the reader's move, and decides how long the cluster gets to react to it.
    pub(super) fn begin_move(
        &mut self,
        stage: &mut Stage,
        command: &str,
    ) -> Result<(), ActionRefused> {
        let mut duration = Micros(MOVE_HOPS_MIN * stage.world().network().latency_max.0);
        match moves::find(&self.allowed, &stage.run_state(), command)?.effect {
            Effect::Command(command) => stage.act(&Command::parse(&command)?)?,
            Effect::Message(message, handling) => {
                stage.handle(message, handling)?;
                // A held message reaches no node, so there is no reaction to wait for.
                if handling == Handling::Hold {
                    duration = Micros(0);
                }
            }
            Effect::Wait => {
                stage.set_gate_closed(false);
                duration = WAIT;
            }
        }

        stage.operate_gate()?;
        self.current_move = Some(MoveInProgress::new(stage, duration));
        Ok(())
    }

    /// Plays one frame. The goal is checked in each, so it counts even if it holds only for a moment.
    pub(super) fn advance_move(
        &mut self,
        stage: &mut Stage,
        placeholders: &Placeholders,
    ) -> Result<(), LessonError> {
        // Between moves, no time passes.
        let Some(current) = self.current_move else { return Ok(()) };
        let stops_messages = self.allowed.stops_messages();
        stage.advance();

        // Once the move has had its time, messages stop again, so that the reader can handle them.
        let has_had_its_time = stage.world().now() >= current.earliest_end;
        if has_had_its_time && stops_messages {
            stage.set_gate_closed(true);
        }
        stage.operate_gate()?;

        // *Still* means that no message moves, and *quiet* that all clients have their answers, too. If the gate stops
        // messages, a client may never get its answer, so still is enough.
        let is_calm = if stops_messages {
            stage.run_state().is_still()
        } else {
            stage.run_state().is_quiet()
        };
        let result = self.check_goal(stage, placeholders)?;
        let has_reacted = has_had_its_time && is_calm;
        let is_overdue = stage.frame() >= current.deadline;
        if result.is_some() || has_reacted || is_overdue {
            stage.set_gate_closed(stops_messages);
            self.current_move = None;
            self.result = result;
        }
        Ok(())
    }

    /// Says how the goal was reached, if it was.
    fn check_goal(
        &self,
        stage: &Stage,
        placeholders: &Placeholders,
    ) -> Result<Option<String>, LessonError> {
        // An attack on settings has no goal.
        let Some(line) = &self.goal else { return Ok(None) };
        // Time stops while a message travels between a client and its node. The goal is not checked then, because an
        // answer counts only once it has reached its client.
        if stage.is_time_stopped() {
            return Ok(None);
        }

        let condition = placeholders.fill_in(&line.text);
        let is_reached =
            stage.conditions().holds(&condition).map_err(|error| line.blame(&error))?;
        if !is_reached {
            return Ok(None);
        }
        Ok(Some(prose(&outcome(&stage.run_state(), &condition))))
    }
}
