//! Parses *challenges*: puzzles on a simulated cluster, written as text files. There are two kinds:
//!
//! - In a *game of moves*, the reader crashes nodes, cuts links or sends requests until a condition holds.
//! - In the other kind, the reader chooses settings, which must then survive a number of scripted *attacks*.
//!
//! Each line begins with a keyword, as in `goal Read an old value. | stale`, `allow read write cut` or `par 3`.
//! `docs/challenges.md` lists them all. A [`Game`] plays a challenge, and [`grade`] checks a student's [`Solution`].

mod board;
mod game;
mod grading;
mod variant;

use kv_sim::ActionRefused;
use kv_sim::action::command::number;
use kv_sim::config::refuse;

pub use self::board::{Board, MadeMove, Status};
pub use self::game::{Core, Game};
pub use self::grading::{Grade, Solution, grade, verify, verify_variant};
use crate::run::rules::Rule;
use crate::script::lesson::{Conditional, Lesson, LessonError, Line, Step, lines};
use crate::script::moves::Allowed;
pub use crate::script::moves::Move;
use crate::words::first_word;

/// The most moves of a solution.
const MOVES_MAX: usize = 60;
/// The most attacks on a solution's settings.
const ATTACKS_MAX: u32 = 1_000;
/// The keywords of the lines that do not affect what counts as a solution.
const PROSE_KEYWORDS: [&str; 7] = ["title", "say", "part", "hint", "take", "par", "solution"];

/// A goal that is reached either by moves, or by settings that survive attacks.
#[derive(Default)]
pub(crate) struct Challenge {
    title: String,
    /// The preparation and the introduction. If settings are attacked, the commands of the step are the attack.
    step: Step,
    goal: String,
    /// What the moves must bring about; `None` if settings are attacked.
    condition: Option<Line>,
    /// The checklist that leads to the goal. An item without a condition is ticked only when the challenge is solved.
    checklist: Vec<Conditional>,
    /// How many attacks the settings must survive; 0 in a game of moves.
    attacks: u32,
    allowed: Allowed,
    /// The safeguard of the core that is switched off, such as pre-vote.
    rule_off: Option<&'static Rule>,
    /// How many moves a good solution has.
    par: usize,
    hints: Vec<String>,
    takeaway: String,
    /// The author's moves.
    solution: Vec<Line>,
}

impl Challenge {
    /// Reads the text of a challenge. The error names the line to correct.
    fn parse(text: &str) -> Result<Self, LessonError> {
        let mut challenge = Self::default();
        for line in lines(text) {
            challenge.add(&line).map_err(|error| line.blame(&error))?;
        }
        challenge.check()?;
        Ok(challenge)
    }

    /// Checks that no line is missing, and that the challenge is either a game of moves or an attack on settings.
    fn check(&self) -> Result<(), ActionRefused> {
        if self.title.is_empty() {
            return refuse("the challenge has no title; add a line that begins with `title`");
        }
        if self.goal.is_empty() {
            return refuse("the challenge has no goal; add a line that begins with `goal`");
        }
        if self.par == 0 {
            return refuse("the challenge has no par; add a line such as `par 3`");
        }

        if !self.attacks_settings() {
            if self.condition.is_none() || self.allowed.is_empty() {
                return refuse(
                    "a challenge needs `allow` and a goal with a condition, or else `attacks`",
                );
            }
            return Ok(());
        }

        let can_fail = self.step.commands.iter().any(|line| line.text.starts_with("fail "));
        if !can_fail {
            return refuse("no attack can succeed; add a line that begins with `fail`");
        }
        if self.condition.is_some() || !self.allowed.is_empty() || self.rule_off.is_some() {
            return refuse(
                "with `attacks`, leave out `allow`, `without` and the condition of the goal",
            );
        }
        Ok(())
    }

    /// Whether the reader chooses settings that are then attacked, instead of making moves.
    fn attacks_settings(&self) -> bool {
        self.attacks > 0
    }

    /// The reason to refuse a command, if the challenge limits its kind of move and the moves `made` reach that limit.
    fn limit_reached(&self, command: &str, made: &[MadeMove]) -> Option<String> {
        let (kind, _) = first_word(command);
        let most = self.allowed.most(kind)?;
        let used = made.iter().filter(|earlier| {
            let (earlier_kind, _) = first_word(&earlier.command);
            earlier_kind == kind
        });
        if used.count() < most {
            return None;
        }

        let times = if most == 1 { "once".into() } else { format!("{most} times") };
        Some(format!("this challenge allows “{kind}” only {times}"))
    }

    /// The challenge as a lesson with one step, for a `Player` to play. Each attack passes its own `seed`, which is
    /// appended as an option to the first command of the preparation.
    fn lesson(&self, seed: Option<u32>) -> Lesson {
        let mut step = self.step.clone();
        if let Some(seed) = seed
            && let Some(first) = step.preparation.first_mut()
        {
            first.text = format!("{} seed={seed}", first.text);
        }
        Lesson { title: self.title.clone(), steps: vec![step], references: None }
    }

    /// Takes in one line of the text.
    fn add(&mut self, line: &Line) -> Result<(), ActionRefused> {
        match first_word(&line.text) {
            ("title", text) => self.title = text.into(),
            ("say", text) => self.step.introduction.push(text.into()),
            ("goal", text) => {
                let goal = Conditional::parse(text, line.number);
                self.goal = goal.text;
                self.condition = goal.condition;
            }
            ("part", text) => self.checklist.push(Conditional::parse(text, line.number)),
            ("hint", text) => self.hints.push(text.into()),
            ("take", text) => self.takeaway = text.into(),
            ("par", moves) => self.par = number::<u8>(moves)?.into(),
            ("without", rule) => self.rule_off = Some(Rule::named(rule)?),
            ("attacks", attacks) => match number(attacks)? {
                attacks @ 1..=ATTACKS_MAX => self.attacks = attacks,
                _ => return refuse(format!("there can be 1 to {ATTACKS_MAX} attacks")),
            },
            ("allow", kinds) => {
                for word in kinds.split_whitespace() {
                    self.allowed.add(word)?;
                }
            }
            ("solution", moves) => {
                let commands = moves.split(';').map(str::trim).filter(|text| !text.is_empty());
                self.solution.extend(commands.map(|text| Line { text: text.into(), ..*line }));
            }
            // The commands before the line `attacks` prepare the cluster, and those after it are the attack.
            _ if self.attacks_settings() => self.step.commands.push(line.clone()),
            _ => self.step.preparation.push(line.clone()),
        }
        Ok(())
    }
}

/// The lines of a challenge that decide what counts as a solution, with their spacing normalized. Grading compares
/// them between the student's copy and the teacher's, so the teacher may reword all other lines.
fn binding_lines(text: &str) -> Vec<String> {
    let mut binding = Vec::new();
    for line in lines(text) {
        let relevant = match first_word(&line.text) {
            (word, _) if PROSE_KEYWORDS.contains(&word) => continue,
            // In `goal TEXT | CONDITION` and `fail TEXT | CONDITION`, only the condition counts.
            (word @ ("goal" | "fail"), rest) => {
                let Some((_, condition)) = rest.split_once('|') else { continue };
                format!("{word} … | {condition}")
            }
            _ => line.text,
        };
        binding.push(relevant.split_whitespace().collect::<Vec<_>>().join(" "));
    }
    binding
}
