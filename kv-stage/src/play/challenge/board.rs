//! What the web page shows of a *challenge*, a puzzle on a simulated cluster, after the reader's last move. The
//! animation of that move may still be playing.
//!
//! In a *game of moves*, the reader crashes nodes or sends requests to reach a goal. In the other kind of challenge,
//! the reader chooses settings, which must then survive scripted *attacks*.

use serde::Serialize;
use tsify::Tsify;

use super::Move;
use crate::scene::{Slider, Word};

/// What the reader needs in order to choose the next move.
#[derive(Debug, PartialEq, Serialize, Tsify)]
pub struct Board {
    /// What the reader must achieve.
    pub goal: String,
    /// The parts of the goal, each with whether it is reached.
    pub parts: Vec<(String, bool)>,
    /// The rule of the core that the challenge switches off; empty if there is none.
    pub rule: String,
    /// How many moves a good solution has.
    pub par: usize,
    /// The hints, the vaguest first.
    pub hints: Vec<String>,
    /// The moves so far. If settings are attacked, there is one for each slider that was moved.
    pub made: Vec<MadeMove>,
    /// The moves to choose from. There are none once the goal is reached, or if settings are attacked.
    pub offered: Vec<Move>,
    /// The settings to choose, if they are attacked.
    pub sliders: Vec<Slider>,
    /// Whether messages wait for the reader.
    pub stops_messages: bool,
    /// How many attacks the settings have survived, and how many they must survive. Both are 0 in a game of moves.
    pub attacks: (u32, u32),
    /// How far the game has come.
    pub status: Status,
    /// The evidence for [`Status::Solved`] or [`Status::Failed`].
    pub verdict: String,
    /// What to remember. Empty until the challenge is solved.
    pub takeaway: String,
}

/// A move that was made.
#[derive(Clone, Debug, PartialEq, Serialize, Tsify)]
pub struct MadeMove {
    /// The move as a solution has it; empty if it was not possible.
    pub command: String,
    /// What the move did.
    pub description: String,
    /// The latest things that followed from the move.
    pub effects: Vec<Word>,
}

/// How far a game has come.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Tsify)]
#[serde(rename_all = "snake_case")]
pub enum Status {
    /// The goal is not reached yet.
    Open,
    /// An attack on the settings has succeeded.
    Failed,
    /// The goal is reached.
    Solved,
}
