//! Carries out an [`Instruction`], which may take many frames.

use std::rc::Rc;

use kv_core::hash;
use kv_core::model::time::{Micros, Mono};
use kv_sim::ActionRefused;
use kv_sim::action::command::{duration, number};
use kv_sim::config::refuse;

use super::attack::{Attack, Search, script};
use super::instruction::Instruction;
use super::queue::Queue;
use super::{Player, Progress};
use crate::news::headline;
use crate::scene::{Phase, Tone};
use crate::stage::Stage;
use crate::words::{count, name, pairs};

/// When a script ends at the latest: after a day.
const END: Mono = Mono(86_400_000_000);
/// How much time `hurry` skips at once, and at most.
const HURRY: (Micros, u32) = (Micros::from_millis(100), 600);

impl Player {
    /// Carries out a command, or goes on with it. It was first tried at `since`.
    pub(super) fn carry_out(&mut self, line: &str, since: Mono) -> Result<Progress, ActionRefused> {
        let stage = &mut self.stage;
        match Instruction::parse(line)? {
            Instruction::Cluster(pairs) => {
                let commands = vec![format!("begin {pairs}"), "hurry until ready".into()];
                return Ok(Progress::Becomes(commands));
            }
            Instruction::Begin(pairs) => stage.replace(pairs)?,
            Instruction::Name { roles, order, among } => self.name_nodes(&roles, order, among)?,
            Instruction::Run(span) => return run(stage, since, span),
            Instruction::Hurry(condition) => hurry(stage, condition)?,
            Instruction::Until(it) if !stage.conditions().holds(it)? => return Ok(Progress::Waits),
            Instruction::Check(it) if !stage.conditions().holds(it)? => {
                return refuse(format!("`{it}` is false. {}", headline(&stage.sight(), false).0));
            }
            Instruction::Until(_) | Instruction::Check(_) => {}
            Instruction::Fail(text) => self.fail_if(text)?,
            Instruction::Attack(pairs) => return self.go_on_attacking(pairs),
            Instruction::Fault { node, fault, file } => {
                return Ok(Progress::Becomes(stage.preparation(node, fault, &file)?));
            }
            Instruction::Provoke(node, fault) => {
                return Ok(Progress::Becomes(stage.provoke(node, fault)));
            }
            Instruction::Other(word) if stage.clients().is_repeating(word) => {
                return Ok(Progress::Waits);
            }
            Instruction::Other(_) => stage.act(line)?,
        }
        Ok(Progress::Done)
    }

    fn name_nodes(
        &mut self,
        roles: &[&str],
        order: &str,
        among: Option<&str>,
    ) -> Result<(), ActionRefused> {
        let names = nodes_by(&self.stage, order)?.into_iter().map(name);
        let names =
            names.filter(|name| among.is_none_or(|all| all.split('-').any(|it| it == name)));
        roles.iter().zip(names).for_each(|(role, name)| self.roles.assign(role, name));
        Ok(())
    }

    /// Ends an attack on the settings of a challenge, if it has succeeded.
    fn fail_if(&mut self, line: &str) -> Result<(), ActionRefused> {
        let Some(contest) = &mut self.contest else {
            return refuse("only the attack of a challenge can fail");
        };
        let Some((sentence, condition)) = line.split_once('|') else {
            return refuse("`fail` needs a condition, as in `fail A read was stale. | stale`");
        };
        if self.stage.conditions().holds(condition)? {
            contest.decide(sentence.trim().into());
            self.queue = Queue::default();
        }
        Ok(())
    }

    fn go_on_attacking(&mut self, text: &str) -> Result<Progress, ActionRefused> {
        if let Some(attack) = self.survived.take().filter(|_| text.is_empty()) {
            self.stage.tell_of_survival(attack.sentence(), &attack.why_survived());
            return Ok(Progress::Done);
        }
        let mut attack = match (self.attack.take(), pairs(text)?.as_slice()) {
            (Some(attack), _) => Attack::clone(&attack),
            (None, [("runs", runs)]) => Attack::new(number(runs)?),
            (None, _) => {
                return refuse("an attack needs its number of runs, as in `attack runs=20`");
            }
        };
        self.stage.complete_cast()?;
        Ok(match attack.go_on(&self.stage.sight(), &|moves| self.try_moves(moves)) {
            Search::GoesOn => {
                self.attack = Some(Rc::new(attack));
                Progress::Works
            }
            Search::Found(moves) => {
                self.roles.assign("moves", count(moves.len() as u64, "move"));
                Progress::Becomes(script(&moves).collect())
            }
            Search::Survived(round) => {
                self.survived = Some(attack);
                Progress::Becomes(script(&round).chain(["attack".into()]).collect())
            }
        })
    }

    /// Plays moves on a copy of the stage. Returns those up to the first stale read, if there is one.
    fn try_moves(&self, mut moves: Vec<String>) -> Option<Vec<String>> {
        let mut trial = Self { phase: Phase::Free, queue: Queue::default(), ..self.clone() };
        trial.stage.begin_trial();
        for played in 1..=moves.len() {
            trial.queue.prepend(0, script(&moves[played - 1..played]).collect());
            while !trial.follow_commands().ok()? {}
            let client = moves[played - 1]
                .split_once(':')
                .and_then(|(name, _)| trial.stage.clients().index_of(name).ok());
            if client
                .and_then(|it| trial.stage.clients()[it].told())
                .is_some_and(|word| word.tone == Tone::Old)
            {
                moves.truncate(played);
                return Some(moves);
            }
        }
        None
    }
}

fn run(stage: &Stage, since: Mono, span: &str) -> Result<Progress, ActionRefused> {
    let after = |span: u64| Mono(since.0.saturating_add(span));
    let until = match (span.strip_prefix("until="), span.split_once("..")) {
        (Some(at), _) => Mono(duration(at)?.0),
        (None, Some((min, max))) => {
            let (min, max) = (duration(min)?.0, duration(max)?.0);
            after(min + chance(stage, since, 0) % max.saturating_sub(min).max(1))
        }
        (None, None) => after(duration(span)?.0),
    };
    if until > END {
        return refuse("a lesson can last at most one simulated day");
    }
    Ok(if stage.world().now() < until { Progress::WaitsUntil(until) } else { Progress::Done })
}

/// A random number that follows from the seed of the cluster.
fn chance(stage: &Stage, at: Mono, draw: u16) -> u64 {
    hash::of_value(&(stage.world().config().seed, at, draw))
}

/// Lets time pass within one frame until a condition holds.
fn hurry(stage: &mut Stage, condition: &str) -> Result<(), ActionRefused> {
    for _ in 0..HURRY.1 {
        if stage.conditions().holds(condition)? {
            return Ok(());
        }
        stage.skip(HURRY.0);
    }
    refuse(format!("`{condition}` is still false after a minute"))
}

/// All nodes, in an order by which a script can name them.
fn nodes_by(stage: &Stage, order: &str) -> Result<Vec<u16>, ActionRefused> {
    let owners = stage.cluster().owners();
    let rank = |node: u16| match order {
        "owner" => Ok(u64::from(!owners.contains(&node))),
        "chance" => Ok(chance(stage, stage.world().now(), node)),
        // A leader has no timer, and comes first.
        "timer" => Ok(stage.cluster().group(node).map_or(u64::MAX, |group| {
            stage.cluster().time_left(node, &group).map_or(0, |left| left.0 + 1)
        })),
        _ => refuse(format!("nodes can be named by owner, timer or chance, not by {order}")),
    };
    let ranked = stage.cluster().nodes().map(|node| Ok((rank(node)?, node)));
    let mut ranked = ranked.collect::<Result<Vec<_>, ActionRefused>>()?;
    ranked.sort_unstable();
    Ok(ranked.into_iter().map(|(_, node)| node).collect())
}
