//! Checks the solutions that students hand in, and the challenges that teachers write.
//!
//! Nothing in a solution is trusted. Only its moves are played, and only in the teacher's copy of the challenge.

use kv_sim::ActionRefused;
use kv_sim::config::refuse;
use serde::{Deserialize, Serialize};
use tsify::Tsify;

use super::{Board, Core, Game, Status, rules};
use crate::script::lesson::{LessonError, lines};
use crate::words::{count, first_word, sentence, shortened};

/// How often a player who does nothing waits.
const IDLE_WAITS: usize = 5;
/// The students whose variants are checked with the challenge.
const SAMPLE: [&str; 2] = ["a", "b"];

/// What the link of a solution contains.
#[derive(Clone, Deserialize, Tsify)]
pub struct Solution {
    /// The build that made it ([`crate::build`]).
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
    /// Why.
    pub reason: String,
    /// The number of moves, unless it was rejected.
    pub moves: Option<usize>,
}

/// Grades a solution against the text of a challenge.
///
/// # Errors
///
/// Only if that text has a mistake. An invalid solution gets the grade `rejected`.
pub fn grade(source: &str, solution: &Solution) -> Result<Grade, LessonError> {
    let mut game = Game::for_student(source, &solution.student, Core::AsWritten)?;
    let admitted = check_origin(source, &game.challenge.title, solution).map_err(LessonError::from);
    Ok(match admitted.and_then(|()| play(&mut game, &solution.moves)) {
        Ok(Board { status, verdict, made, .. }) => Grade {
            result: if status == Status::Solved { "solved" } else { "not solved" },
            reason: if status == Status::Open {
                "The moves do not reach the goal.".into()
            } else {
                verdict
            },
            moves: Some(made.len()),
        },
        Err(error) => {
            Grade { result: "rejected", reason: sentence(&error.to_string()), moves: None }
        }
    })
}

/// Checks a challenge as written with [`verify_variant`], and a few of its variants. Returns a sentence on what was shown.
///
/// # Errors
///
/// That of the first variant that fails.
pub fn verify(source: &str) -> Result<String, LessonError> {
    let verdict = verify_variant(source, "")?;
    if !lines(source).any(|line| matches!(first_word(&line.text).0, "variant" | "shuffle")) {
        return Ok(verdict);
    }
    for student in SAMPLE {
        verify_variant(source, student).map_err(|LessonError { line, reason }| LessonError {
            line,
            reason: format!("in the variant for “{student}”, {reason}"),
        })?;
    }
    Ok(format!("{verdict} The same holds for {}.", count(SAMPLE.len() as u64, "variant")))
}

/// Checks the variant of one student: doing nothing must lose. If it has a solution, that must win within par, and must
/// fail once a rule that was switched off is back. Returns a sentence on what was shown.
///
/// # Errors
///
/// If the text has a mistake, or one of these checks fails.
pub fn verify_variant(source: &str, student: &str) -> Result<String, LessonError> {
    let mut game = Game::for_student(source, student, Core::AsWritten)?;
    let (challenge, solution) = (game.challenge.clone(), game.solution());
    let idle = vec!["wait".into(); if challenge.attacks == 0 { IDLE_WAITS } else { 0 }];
    let idled = play(&mut game, &idle);
    if game.board().status == Status::Solved {
        return refuse("doing nothing solves this challenge; make its goal harder")?;
    }
    idled?;
    let Some(line) = challenge.solution.first() else {
        return Ok(
            "Doing nothing loses. Add a `solution` to check that the goal can be reached.".into()
        );
    };
    let blame = |reason: String| line.blame(&ActionRefused(reason));
    game.undo(idle.len());
    let board = play(&mut game, &solution)
        .map_err(|it| if it.line.is_some() { it } else { blame(it.reason) })?;
    let moves = count(board.made.len() as u64, "move");
    if board.status != Status::Solved {
        return Err(blame(
            format!("this solution does not reach the goal. {}", board.verdict).trim().into(),
        ));
    }
    if board.made.len() > board.par {
        return Err(blame(format!("this solution has {moves}, but par is {}", board.par)));
    }
    if challenge.without.is_some()
        && play(&mut Game::for_student(source, student, Core::Correct)?, &solution)?.status
            == Status::Solved
    {
        return Err(blame("this solution also works against the correct core".into()));
    }
    Ok(format!("Doing nothing loses, and the solution wins in {moves}."))
}

fn play(game: &mut Game, moves: &[String]) -> Result<Board, LessonError> {
    game.replay(moves)?;
    while game.attack()? {}
    Ok(game.board())
}

/// Checks that a solution was made for this challenge, with this release.
fn check_origin(source: &str, title: &str, solution: &Solution) -> Result<(), ActionRefused> {
    let (own, other) = (rules(source), rules(&solution.source));
    let titles = lines(&solution.source)
        .filter_map(|it| Some(it.text.strip_prefix("title ")?.trim().to_owned()));
    let other_title = titles.last().unwrap_or_default();
    if own != other && other_title != title {
        let title = shortened(&other_title);
        return refuse(format!("the link belongs to another challenge: “{title}”"));
    }
    if solution.build != crate::build() {
        let (theirs, ours) = (shortened(&solution.build), crate::build());
        return refuse(format!(
            "the link was made with another release: build {theirs}, not {ours}"
        ));
    }
    let only_in = |these: &[String], those: &[String]| {
        these.iter().find(|it| !those.contains(it)).map(|it| shortened(it))
    };
    let change = match (only_in(&other, &own), only_in(&own, &other)) {
        _ if own == other => return Ok(()),
        (Some(added), Some(removed)) => format!("it has “{added}” in place of “{removed}”"),
        (Some(added), None) => format!("it adds “{added}”"),
        (None, Some(removed)) => format!("it leaves out “{removed}”"),
        (None, None) => "it reorders or repeats lines".into(),
    };
    refuse(format!("the link changes the rules: {change}"))
}
