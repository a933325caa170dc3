//! The command `attack`: looks for a stale read on copies of the stage, leaves out what is not needed, and plays it.
//!
//! The attacker has the same moves as the reader, and waits for each answer. So what it finds can be followed by eye.

use std::rc::Rc;

use kv_core::rng::Rng;
use kv_sim::ActionRefused;
use kv_sim::action::command::{number, quoted};
use kv_sim::config::refuse;

use super::{Player, Progress};
use crate::lesson::Line;
use crate::scene::{Phase, Tone};
use crate::stage::{Stage, pairs};
use crate::words::{count, name};

/// The values that the attacker writes, in turn.
const VALUES: [&str; 6] = ["eggs", "tea", "jam", "rice", "cake", "soup"];
/// How many times an attack injects a fault, writes and reads.
const ROUNDS: usize = 2;

#[derive(Clone, Debug)]
pub(crate) struct Attack {
    runs: u16,
    survived: u16,
    /// The shortest attack that has worked, and how many of its first moves are known to be needed.
    found: Option<(Vec<String>, usize)>,
}

impl Attack {
    pub(super) fn sentence(&self) -> String {
        match &self.found {
            Some((moves, _)) => format!(
                "Attack {} broke it. Leaving out what is not needed: {} left.",
                self.survived + 1,
                count(moves.len() as u64, "move")
            ),
            None => {
                format!("The database has survived {} of {} attacks.", self.survived, self.runs)
            }
        }
    }
}

impl Player {
    /// Tries one attack, or one shorter version of the attack that has worked.
    pub(super) fn go_on_attacking(&mut self, text: &str) -> Result<Progress, ActionRefused> {
        if let Some(attack) = self.survived.take().filter(|_| text.is_empty()) {
            self.tell_of_survival(&attack);
            return Ok(Progress::Done);
        }
        let mut attack = match (self.attack.take(), pairs(text)?.as_slice()) {
            (Some(attack), _) => Attack::clone(&attack),
            (None, [("runs", runs)]) => Attack { runs: number(runs)?, survived: 0, found: None },
            (None, _) => {
                return refuse("an attack needs its number of runs, as in `attack runs=20`");
            }
        };
        self.stage.complete_cast()?;
        match attack.found.take() {
            Some((moves, needed)) if needed == moves.len() => {
                self.assign("moves", count(moves.len() as u64, "move"));
                return Ok(Progress::Becomes(script(&moves).collect()));
            }
            Some((moves, needed)) => {
                let mut fewer = moves.clone();
                fewer.remove(needed);
                attack.found =
                    Some(self.try_moves(fewer).map_or((moves, needed + 1), |it| (it, 0)));
            }
            None if attack.survived == attack.runs => {
                // The reader watches one round, and is then told the result.
                let mut first = moves(&self.stage, 0);
                first.truncate(first.len().div_ceil(ROUNDS));
                self.survived = Some(attack);
                return Ok(Progress::Becomes(script(&first).chain(["attack".into()]).collect()));
            }
            None => {
                attack.found =
                    self.try_moves(moves(&self.stage, attack.survived.into())).map(|it| (it, 0));
                attack.survived += u16::from(attack.found.is_none());
            }
        }
        self.attack = Some(Rc::new(attack));
        Ok(Progress::Works)
    }

    fn tell_of_survival(&mut self, attack: &Attack) {
        let runs = count(attack.runs.into(), "run");
        let why = format!(
            "In {runs} with random faults, no read missed a value that a client had seen before."
        );
        let reason = self.stage.general_reason(&why).into();
        self.stage.story.survived = true;
        self.stage.tell(Tone::New.word("survived"), attack.sentence(), reason);
    }

    /// Plays moves on a copy of the stage. Returns those up to the first stale read, if there is one.
    fn try_moves(&self, mut moves: Vec<String>) -> Option<Vec<String>> {
        let mut trial = Self { phase: Phase::Free, waiting_since: None, ..self.clone() };
        trial.stage.twin = None;
        trial.stage.clients.iter_mut().for_each(|client| client.repeats = false);
        for played in 1..=moves.len() {
            trial.queue =
                script(&moves[played - 1..played]).map(|text| Line { number: 0, text }).collect();
            while !trial.follow_commands().ok()? {}
            let client = moves[played - 1]
                .split_once(':')
                .and_then(|(name, _)| trial.stage.client_index(name).ok());
            if client
                .and_then(|it| trial.stage.clients[it].told())
                .is_some_and(|word| word.tone == Tone::Old)
            {
                moves.truncate(played);
                return Some(moves);
            }
        }
        None
    }
}

/// The commands that play moves, with a pause after each fault in which the reader can see it.
fn script(moves: &[String]) -> impl Iterator<Item = String> {
    moves.iter().flat_map(|it| {
        let pause = if it.contains(':') { "until quiet" } else { "run 700ms" };
        it.split('\n').chain([pause]).map(String::from)
    })
}

/// Random moves around the owners of the key that is shown.
fn moves(stage: &Stage, seed: u64) -> Vec<String> {
    let (mut rng, owners, key) = (Rng::new(seed), stage.owners(), stage.key());
    let mut node =
        move || owners.get(rng.below(owners.len() as u64) as usize).copied().unwrap_or(0);
    let client = |index: usize| &stage.clients[index].name;
    let mut moves = Vec::new();
    for (round, value) in VALUES.iter().cycle().skip(seed as usize % 2).take(ROUNDS).enumerate() {
        let (victim, other) = (node(), node());
        let writer = if seed % 2 == 1 { victim } else { node() };
        let kind = (seed as usize + round) % 4;
        let (fault, repair) = match kind {
            0 | 3 => (format!("partition {}", name(victim)), "heal".into()),
            1 => (format!("power {}", name(victim)), format!("power {}", name(victim))),
            _ => [(); 2].map(|()| format!("toggle {} {}", name(victim), name(other))).into(),
        };
        let write = format!(
            "{}: {} {}",
            client(0),
            stage.operation("put", writer, key),
            quoted(value.as_bytes())
        );
        let read =
            |index, node| format!("{}: {}", client(index), stage.operation("get", node, key));
        match kind {
            // The fault hits in the middle of the write.
            3 => moves.push(format!("{write}\nuntil holds {} {value}\n{fault}", name(writer))),
            _ => moves.extend([fault, write]),
        }
        moves.extend([read(0, writer), read(1, node()), repair, read(1, victim)]);
    }
    moves
}
