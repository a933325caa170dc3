//! Carries out one line of a script, parsed as an [`Instruction`].
//!
//! A *command* is the text of such a line. One such as `until quiet` takes many frames. The player calls `carry_out`
//! again in each frame, until the returned [`Progress`] says that the command is done, or is replaced by simpler ones.
//!
//! The command `attack` searches for *moves* (faults and requests) that lead to a stale read. [`Attack`] chooses the
//! moves, and this file tries them on copies of the player.

use std::rc::Rc;

use kv_core::model::time::{Micros, Mono};
use kv_core::primitives::hash;
use kv_sim::action::command::number;
use kv_sim::config::refuse;
use kv_sim::{ActionRefused, World};

use super::attack::{Attack, Search, commands_for};
use super::{NOT_IN_SCRIPT, Player, Progress, QueueRun};
use crate::play::stage::Stage;
use crate::run::Cluster;
use crate::run::faults::commands_to_inject;
use crate::scene::{Phase, Tone};
use crate::script::instruction::Instruction;
use crate::script::queue::Queue;
use crate::words::{count, name, pairs, prose};

/// When a script ends at the latest: after a day, in microseconds.
const SCRIPT_END_MAX: Mono = Mono(86_400_000_000);
/// How much time `hurry` skips before it checks its condition again.
const HURRY_SPAN: Micros = Micros::from_millis(100);
/// How often `hurry` skips at most, which makes a simulated minute.
const HURRY_SKIPS_MAX: u32 = 600;

impl Player {
    /// Carries out a command, or goes on with one that was first tried at `since`.
    pub(super) fn carry_out(
        &mut self,
        instruction: &Instruction<'_>,
        since: Mono,
    ) -> Result<Progress, ActionRefused> {
        let run = self.run_state();
        let conditions = self.stage.conditions();
        // The commands that take the place of this one. If none are added, the command is done.
        let mut replacement = Vec::new();

        match *instruction {
            // `pairs` are the options of the new cluster, each as `name=value`. `begin` replaces the old cluster.
            Instruction::Cluster(pairs) => {
                replacement = vec![format!("begin {pairs}"), "hurry until ready".into()]
            }
            Instruction::Begin(pairs) => self.stage.replace(pairs)?,
            // `name a b by owner` sorts the nodes with `nodes_by`, and lets `{a}` and `{b}` stand for the first two.
            // `among` limits the choice to a list of nodes such as `n1-n3`.
            Instruction::Name { ref placeholders, order, among } => {
                let mut names: Vec<_> =
                    nodes_by(run.cluster, order)?.into_iter().map(name).collect();
                if let Some(among) = among {
                    names.retain(|name| among.split('-').any(|candidate| candidate == name));
                }
                for (placeholder, name) in placeholders.iter().zip(names) {
                    self.placeholders.assign(placeholder, name);
                }
            }
            Instruction::Run { min, max } => {
                // The run lasts for a random time between `min` and `max`. That time depends only on the seed and on
                // `since`, so each frame computes the same end.
                let spread = max.0.saturating_sub(min.0).max(1);
                let only_draw = 0;
                let duration = min.0 + seeded_random(run.world, since, only_draw) % spread;
                return wait_until(run.world, Mono(since.0.saturating_add(duration)));
            }
            Instruction::RunUntil(end) => return wait_until(run.world, end),
            Instruction::Hurry(condition) => hurry(&mut self.stage, condition)?,
            Instruction::Until(condition) => {
                if !conditions.holds(condition)? {
                    return Ok(Progress::Waits);
                }
            }
            Instruction::Check(condition) => {
                if !conditions.holds(condition)? {
                    return refuse(format!("`{condition}` is false. {}", prose(&run.headline())));
                }
            }
            Instruction::ForEach(verb, nodes) => {
                replacement = nodes.split('-').map(|node| format!("{verb} {node}")).collect();
            }
            Instruction::Fail(text) => self.fail_if(text)?,
            Instruction::Attack(pairs) => return self.go_on_attacking(pairs),
            Instruction::Fault { node, fault, ref file } => {
                // The replacement injects the fault. First it may write keys, to have a table to damage.
                replacement =
                    commands_to_inject(run.cluster, node, fault, file, run.loader.has_loaded())?;
            }
            // The replacement consists of the commands that make an injected fault show its effect.
            Instruction::Provoke(node, fault) => replacement = self.stage.provoke(node, fault),
            Instruction::Experiment(experiment) => {
                replacement = experiment.commands(run.cluster)?
            }
            Instruction::ReplaceDisk(node) => {
                let name = name(node);
                if !run.cluster.is_awake(node) {
                    return refuse(format!("{name} is not running, so it keeps its disk"));
                }
                replacement = vec![format!("wipe {name}"), format!("restart {name}")];
            }
            Instruction::Stage(ref command) => self.stage.act(command)?,
        }

        // In the playground, the generated background traffic follows the keyspace that is shown. The command may have
        // changed that keyspace.
        if self.phase == Phase::Free || self.run_state().cluster.is_whole() {
            self.stage.steer_traffic()?;
        }
        Ok(Progress::ReplacedBy(replacement))
    }

    /// Carries out `fail SENTENCE | CONDITION`, with which a challenge tests the reader's settings. If the condition
    /// holds, the settings have failed: the sentence becomes the result, and the remaining commands are dropped.
    fn fail_if(&mut self, line: &str) -> Result<(), ActionRefused> {
        let Some(challenge) = &mut self.challenge else {
            return refuse("only the attack of a challenge can fail");
        };
        let Some((sentence, condition)) = line.split_once('|') else {
            return refuse("`fail` needs a condition, as in `fail A read was stale. | stale`");
        };

        if self.stage.conditions().holds(condition)? {
            challenge.decide(sentence.trim().into());
            self.queue = Queue::default();
        }
        Ok(())
    }

    /// Does one trial of the search of `attack`. Once the search has ended, its moves take the place of the command.
    fn go_on_attacking(&mut self, text: &str) -> Result<Progress, ActionRefused> {
        // Continue the search of the previous frame, or begin one. Copies of the player share it through an `Rc`.
        let mut attack = match (self.attack.take(), pairs(text)?.as_slice()) {
            (Some(attack), _) => Attack::clone(&attack),
            (None, [("runs", runs)]) => Attack::new(number(runs)?),
            (None, _) => {
                return refuse("an attack needs its number of runs, as in `attack runs=20`");
            }
        };

        // This adds a phone and a laptop if the figure has fewer than two clients.
        self.stage.ensure_two_clients()?;
        let search = attack.go_on(&self.run_state(), &|moves| self.try_moves(moves));
        self.stage.set_attack_progress(attack.progress());

        Ok(match search {
            Search::GoesOn => {
                self.attack = Some(Rc::new(attack));
                Progress::Computes
            }
            Search::Found(moves) => {
                // The text of the script can quote this number as `{moves}`.
                self.placeholders.assign("moves", count(moves.len() as u64, "move"));
                Progress::ReplacedBy(commands_for(&moves))
            }
            // No stale read was found. The reader is shown a round of moves that did no harm.
            Search::Survived(round) => Progress::ReplacedBy(commands_for(&round)),
        })
    }

    /// Plays moves on a copy of the stage. Returns those up to the first stale read, if there is one.
    fn try_moves(&self, mut moves: Vec<String>) -> Option<Vec<String>> {
        let mut trial = Self { phase: Phase::Free, queue: Queue::default(), ..self.clone() };
        trial.stage.begin_trial();

        for index in 0..moves.len() {
            trial.queue.prepend(NOT_IN_SCRIPT, commands_for(&moves[index..=index]));
            // Play the move to its end. An error ends the trial without a result.
            while trial.run_queue().ok()? == QueueRun::PlayedFrame {}

            if trial.was_stale_read(&moves[index]) {
                moves.truncate(index + 1);
                return Some(moves);
            }
        }
        None
    }

    /// Whether a move that was just played is a client's request, and got a stale answer.
    fn was_stale_read(&self, played: &str) -> bool {
        // A request looks like `phone: get n1 cart`, and a stale answer has the tone `Old`.
        let Some((name, _)) = played.split_once(':') else { return false };
        let Ok(client) = self.run_state().clients.named(name) else { return false };
        client.answer_word().is_some_and(|word| word.tone == Tone::Old)
    }
}

/// The progress of a command that waits for a simulated time.
fn wait_until(world: &World, until: Mono) -> Result<Progress, ActionRefused> {
    if until > SCRIPT_END_MAX {
        return refuse("a lesson can last at most one simulated day");
    }
    Ok(if world.now() < until {
        Progress::WaitsUntil(until)
    } else {
        Progress::ReplacedBy(Vec::new())
    })
}

/// A random number that follows from the seed of the cluster. `draw` tells the numbers of one instant apart.
fn seeded_random(world: &World, at: Mono, draw: u16) -> u64 {
    hash::of_value(&(world.config().seed, at, draw))
}

/// Lets time pass within one frame until a condition holds.
fn hurry(stage: &mut Stage, condition: &str) -> Result<(), ActionRefused> {
    for _ in 0..HURRY_SKIPS_MAX {
        if stage.conditions().holds(condition)? {
            return Ok(());
        }
        stage.skip(HURRY_SPAN);
    }
    refuse(format!("`{condition}` is still false after a minute"))
}

/// All nodes, sorted for a command such as `name a b by owner`: owners of the shown key first, by their election
/// timers, or at random.
fn nodes_by(cluster: &Cluster, order: &str) -> Result<Vec<u16>, ActionRefused> {
    let owners = cluster.shown_key_owners();
    // The node with the lowest rank comes first.
    let rank = |node: u16| match order {
        "owner" => {
            let is_no_owner = !owners.contains(&node);
            Ok(u64::from(is_no_owner))
        }
        "chance" => Ok(seeded_random(&cluster.world, cluster.world.now(), node)),
        "timer" => Ok(rank_by_timer(cluster, node)),
        _ => refuse(format!("nodes can be named by owner, timer or chance, not by {order}")),
    };

    let mut ranked = Vec::new();
    for node in cluster.nodes() {
        ranked.push((rank(node)?, node));
    }
    ranked.sort_unstable();
    Ok(ranked.into_iter().map(|(_, node)| node).collect())
}

/// Ranks a leader first, then the other replicas by the time left on their election timers, and then the nodes outside
/// the Raft group.
fn rank_by_timer(cluster: &Cluster, node: u16) -> u64 {
    let Some(group) = cluster.group_view(node) else { return u64::MAX };
    match cluster.time_left(node, &group) {
        // A leader has no timer.
        None => 0,
        Some(left) => 1 + left.0,
    }
}
