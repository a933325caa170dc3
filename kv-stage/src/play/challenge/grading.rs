//! Checks work on *challenges*: puzzles in which a student makes moves on a simulated cluster to reach a goal.
//!
//! [`grade`] checks a solution, which a student hands in as a link. Nothing in it is trusted: only its moves are
//! played, and only in the teacher's copy of the challenge.
//!
//! [`verify`] checks a challenge that a teacher has written. A challenge may give each student a *variant*, which
//! follows from the student's name. Its *par* is the number of moves in a good solution.
//!
//! In some challenges, the moves only choose settings, which a script then *attacks*. A challenge may also switch off
//! a safeguard of the core, such as the pre-vote, so that the student can show what goes wrong without it.

use kv_sim::ActionRefused;
use kv_sim::config::refuse;
use serde::{Deserialize, Serialize};
use tsify::Tsify;

use super::{Board, Core, Game, Status, binding_lines};
use crate::script::lesson::{LessonError, lines};
use crate::words::{count, sentence, shortened};

/// How many `wait` moves stand for a student who does nothing.
const IDLE_WAITS: usize = 5;
/// The students whose variants are checked with the challenge.
const SAMPLE_STUDENTS: [&str; 2] = ["a", "b"];

/// What the link of a solution contains.
#[derive(Clone, Deserialize, Tsify)]
pub struct Solution {
    /// The build that made the solution ([`crate::build`]).
    pub build: String,
    /// The text of the challenge, as the player had it.
    pub source: String,
    /// The name or code that has chosen the variant; empty for the challenge as written.
    #[serde(default)]
    pub student: String,
    /// The player's moves.
    pub moves: Vec<String>,
}

/// The verdict on a solution.
#[derive(Serialize, Tsify)]
pub struct Grade {
    /// A solution is rejected if it cannot be played by the rules.
    #[tsify(type = "'solved' | 'not solved' | 'rejected'")]
    pub result: &'static str,
    /// The reason for the result, as a sentence.
    pub reason: String,
    /// The number of moves, unless the solution was rejected.
    pub moves: Option<usize>,
}

/// Grades a solution against the text of a challenge.
///
/// # Errors
///
/// Only if that text has a mistake. An invalid solution gets the grade `rejected`.
pub fn grade(source: &str, solution: &Solution) -> Result<Grade, LessonError> {
    let mut game = Game::for_student(source, &solution.student, Core::AsWritten)?;
    let played = match check_origin(source, &game.challenge.title, solution) {
        Ok(()) => play(&mut game, &solution.moves),
        Err(error) => Err(error.into()),
    };
    let board = match played {
        Ok(board) => board,
        Err(error) => {
            return Ok(Grade {
                result: "rejected",
                reason: sentence(&error.to_string()),
                moves: None,
            });
        }
    };

    let result = if board.status == Status::Solved { "solved" } else { "not solved" };
    let reason = if board.status == Status::Open {
        "The moves do not reach the goal.".into()
    } else {
        board.verdict
    };
    Ok(Grade { result, reason, moves: Some(board.made.len()) })
}

/// Checks a challenge as written with [`verify_variant`], and a few of its variants. Returns a sentence on what was
/// shown.
///
/// # Errors
///
/// If the challenge or one of these variants fails its checks.
pub fn verify(source: &str) -> Result<String, LessonError> {
    let verdict = verify_variant(source, "")?;
    let has_variants = lines(source).any(|line| matches!(line.keyword(), "variant" | "shuffle"));
    if !has_variants {
        return Ok(verdict);
    }

    for student in SAMPLE_STUDENTS {
        verify_variant(source, student).map_err(|LessonError { line, reason }| LessonError {
            line,
            reason: format!("in the variant for “{student}”, {reason}"),
        })?;
    }
    Ok(format!("{verdict} The same holds for {}.", count(SAMPLE_STUDENTS.len() as u64, "variant")))
}

/// Checks the variant of one student, and returns a sentence on what was shown.
///
/// Doing nothing must lose. If the challenge lists a solution, that solution must win within par. If the challenge
/// switches off a safeguard, the solution must fail with the safeguard on.
///
/// # Errors
///
/// If the text has a mistake, or one of these checks fails.
pub fn verify_variant(source: &str, student: &str) -> Result<String, LessonError> {
    let mut game = Game::for_student(source, student, Core::AsWritten)?;
    let challenge = game.challenge.clone();
    let solution = game.solution();

    // Doing nothing must lose. Where settings are attacked, that means making no move at all.
    let waits = if challenge.attacks_settings() { 0 } else { IDLE_WAITS };
    let idle = vec!["wait".into(); waits];
    let idle_outcome = play(&mut game, &idle);
    if game.board().status == Status::Solved {
        return refuse("doing nothing solves this challenge; make its goal harder")?;
    }
    // If the idle moves have failed, report that only now, so that the more helpful message above comes first.
    idle_outcome?;

    // The author's solution must win within par.
    let Some(line) = challenge.solution.first() else {
        return Ok(
            "Doing nothing loses. Add a `solution` to check that the goal can be reached.".into()
        );
    };
    let blame = |reason: String| line.blame(&ActionRefused(reason));
    game.undo(idle.len());
    // An error that names no line of the challenge is blamed on the solution.
    let board = play(&mut game, &solution)
        .map_err(|error| if error.line.is_some() { error } else { blame(error.reason) })?;
    let moves = count(board.made.len() as u64, "move");
    if board.status != Status::Solved {
        let reason = format!("this solution does not reach the goal. {}", board.verdict);
        return Err(blame(reason.trim().into()));
    }
    if board.made.len() > board.par {
        return Err(blame(format!("this solution has {moves}, but par is {}", board.par)));
    }

    // If the challenge switches a safeguard of the core off, the solution must depend on that.
    if challenge.rule_off.is_some() {
        let mut correct = Game::for_student(source, student, Core::Correct)?;
        if play(&mut correct, &solution)?.status == Status::Solved {
            return Err(blame("this solution also works against the correct core".into()));
        }
    }
    Ok(format!("Doing nothing loses, and the solution wins in {moves}."))
}

/// Makes the moves. If they choose settings, also runs the attacks that those settings must survive.
fn play(game: &mut Game, moves: &[String]) -> Result<Board, LessonError> {
    game.replay(moves)?;
    // Each call runs one attack, and returns whether another follows.
    while game.attack()? {}
    Ok(game.board())
}

/// Checks that a solution was made for this challenge, with this release.
fn check_origin(source: &str, title: &str, solution: &Solution) -> Result<(), ActionRefused> {
    // Only the lines that affect the game are compared. The others may be reworded.
    let our_lines = binding_lines(source);
    let their_lines = binding_lines(&solution.source);
    let their_title = lines(&solution.source)
        .filter_map(|line| line.text.strip_prefix("title ").map(|title| title.trim().to_owned()))
        .last()
        .unwrap_or_default();

    // If the title differs too, this is another challenge. Otherwise it is a changed copy, which is reported below.
    if our_lines != their_lines && their_title != title {
        let title = shortened(&their_title);
        return refuse(format!("the link belongs to another challenge: “{title}”"));
    }

    let ours = crate::build();
    if solution.build != ours {
        let theirs = shortened(&solution.build);
        return refuse(format!(
            "the link was made with another release: build {theirs}, not {ours}"
        ));
    }

    if our_lines != their_lines {
        return refuse(format!(
            "the link changes the rules: {}",
            difference(&our_lines, &their_lines)
        ));
    }
    Ok(())
}

/// Describes the first line that a link has added, and the first that it has removed.
fn difference(original: &[String], changed: &[String]) -> String {
    let added = changed.iter().find(|line| !original.contains(line)).map(|line| shortened(line));
    let removed = original.iter().find(|line| !changed.contains(line)).map(|line| shortened(line));

    match (added, removed) {
        (Some(added), Some(removed)) => format!("it has “{added}” in place of “{removed}”"),
        (Some(added), None) => format!("it adds “{added}”"),
        (None, Some(removed)) => format!("it leaves out “{removed}”"),
        (None, None) => "it reorders or repeats lines".into(),
    }
}
