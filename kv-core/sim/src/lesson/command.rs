//! The commands that lessons have in addition to those of scenario scripts.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use kv_core::collections;
use kv_core::model::Keyspace;
use kv_core::model::time::{Micros, Mono};

use super::attack::{Attack, Verdict};
use super::player::{Player, Progress};
use super::scene::Tone;
use super::stage::{Extra, FRAME, Stage};
use super::{draft, first_word, story};
use crate::action::Action;
use crate::action::command::{duration, name, node_of, number};
use crate::config::{ActionRefused, refuse};

/// When a lesson ends at the latest: after an hour.
const END: Mono = Mono(3_600_000_000);
/// The command that ends the run of an attack. In the text of a lesson it is a comment, so it cannot be faked.
const EXPOSE: &str = "#expose";

impl Player {
    /// Carries out a command, or goes on with it. It was first tried at `since`.
    pub(super) fn carry_out(&mut self, line: &str, since: Mono) -> Result<Progress, ActionRefused> {
        let (word, rest) = first_word(line);
        let arguments: Vec<&str> = rest.split_whitespace().collect();
        let stage = &mut self.stage;
        match (word, arguments.as_slice()) {
            ("cluster", _) => {
                return Ok(Progress::Becomes(
                    [format!("begin {rest}"), "until ready".into()].into(),
                ));
            }
            ("begin", _) => *stage = Stage { frame: stage.frame, ..Stage::new(rest)? },
            ("clients", clients) => {
                for client in clients {
                    let (client, node) = client.split_once('@').unwrap_or((client, "n1"));
                    stage.place_client(client, node_of(node)?)?;
                }
            }
            ("show", ["strong", keys @ ..]) => stage.show(Keyspace::Strong, keys),
            ("show", ["causal", keys @ ..]) => stage.show(Keyspace::Causal, keys),
            ("show", keys) => stage.show(Keyspace::Eventual, keys),
            ("with", extras) => {
                stage.extras =
                    extras.iter().map(|it| Extra::parse(it)).collect::<Result<_, _>>()?;
            }
            ("speed", [percent]) => {
                let percent: u64 = number(percent.trim_end_matches('%'))?;
                stage.quiet_pace = Micros(FRAME.0 * percent.clamp(10, 6_400) / 100);
            }
            ("name", [roles @ .., "by", order]) => {
                for (role, node) in roles.iter().zip(stage.nodes_by(order)?) {
                    self.assign(role, name(node));
                }
            }
            ("repeat", [client]) => {
                let index = stage.client_index(client)?;
                stage.clients[index].repeats = true;
            }
            ("load", [node, count]) => {
                for item in 0..number::<u16>(count)? {
                    let put =
                        Action::parse(&stage.world, &format!("put {node} item{item} {item}"))?;
                    stage.world.act(put)?;
                    stage.world.run_until(stage.world.now() + Micros::from_millis(1), u64::MAX);
                }
            }
            ("run", [span]) => return run(stage.world.now(), since, span),
            ("until", _) if !stage.holds(rest)? => return Ok(Progress::Waits),
            ("check", _) if !stage.holds(rest)? => {
                return refuse(format!("`{rest}` is false. {}", stage.story.sentence));
            }
            ("until" | "check", _) => {}
            (EXPOSE, []) => stage.expose(),
            ("attack", _) => return self.go_on_attacking(rest),
            _ if stage.is_repeating(word.trim_end_matches(':')) => return Ok(Progress::Waits),
            _ => stage.act(line)?,
        }
        Ok(Progress::Done)
    }

    fn go_on_attacking(&mut self, pairs: &str) -> Result<Progress, ActionRefused> {
        let mut attack = self.attack.take().map_or_else(|| Attack::new(pairs, &self.stage), Ok)?;
        match attack.step()? {
            Verdict::Open => {
                self.attack = Some(attack);
                Ok(Progress::Works)
            }
            Verdict::Survived => {
                self.stage.survived = true;
                let reason = self.stage.general_reason(&attack.why_survived());
                self.stage.tell(Tone::New.word("survived"), attack.sentence(), reason.into());
                Ok(Progress::Done)
            }
            Verdict::Broken(schedule) => {
                self.assign("actions", story::count(schedule.actions.len() as u64, "action"));
                let (mut commands, actions) = draft::commands(&schedule)?;
                commands.extend(actions);
                commands.extend(["until quiet", EXPOSE].map(String::from));
                Ok(Progress::Becomes(commands))
            }
        }
    }
}

fn run(now: Mono, since: Mono, span: &str) -> Result<Progress, ActionRefused> {
    let until = match span.strip_prefix("until=") {
        Some(at) => Mono(duration(at)?.0),
        None => Mono(since.0.saturating_add(duration(span)?.0)),
    };
    if until > END {
        return refuse("a lesson can last at most one simulated hour");
    }
    Ok(if now < until { Progress::WaitsUntil(until) } else { Progress::Done })
}

impl Stage {
    /// Carries out a command that takes no time. Readers can give these too.
    pub(super) fn act(&mut self, line: &str) -> Result<(), ActionRefused> {
        let (word, rest) = first_word(line);
        if let Some(client) = word.strip_suffix(':') {
            return self.request(client, rest);
        }
        let commands = match (word, first_word(rest)) {
            ("toggle", (a, b)) => return self.toggle(node_of(a)?, node_of(b)?),
            ("set", ("all", pairs)) => {
                let running = (0..self.world.nodes()).filter(|node| self.world.is_up(*node));
                running.map(|node| format!("set {} {pairs}", name(node))).collect()
            }
            _ => Vec::from([String::from(line)]),
        };
        for command in commands {
            let action = Action::parse(&self.world, &command)?;
            self.world.act(action.clone())?;
            if let Some((label, sentence)) = story::of_action(&action) {
                self.tell_action(self.world.actions().len() - 1, label, sentence);
            }
        }
        self.observe();
        Ok(())
    }

    /// Cuts a link in both directions, or reconnects it. All other links stay as they are.
    fn toggle(&mut self, a: u16, b: u16) -> Result<(), ActionRefused> {
        let (own, others): (Vec<_>, Vec<_>) =
            self.cuts().into_iter().partition(|cut| [(a, b), (b, a)].contains(cut));
        let (first, was_cut) = (self.world.actions().len(), !own.is_empty());
        let mut since_healed =
            self.world.actions().iter().rev().take_while(|it| it.action != Action::Heal);
        let cut = |(from, to)| Action::Cut { from, to };
        let actions: Vec<Action> = if !was_cut {
            [(a, b), (b, a)].map(cut).into()
        } else if since_healed.any(|it| matches!(it.action, Action::Partition { .. })) {
            // A partition can only be healed as a whole.
            [Action::Heal].into_iter().chain(others.into_iter().map(cut)).collect()
        } else {
            own.into_iter().map(|(from, to)| Action::Reconnect { from, to }).collect()
        };
        for action in actions {
            self.world.act(action)?;
        }
        let verb = if was_cut { "repaired" } else { "cut" };
        let sentence = format!("The cable between {} and {} was {verb}.", name(a), name(b));
        self.tell_action(first, format!("cable {verb}"), sentence);
        Ok(())
    }

    /// All nodes, in an order by which a lesson can name them.
    fn nodes_by(&self, order: &str) -> Result<Vec<u16>, ActionRefused> {
        let rank = |node: u16| match order {
            "owner" => Ok(u64::from(!self.owns(node))),
            // A leader has no timer, and comes first.
            "timer" => Ok(self.group(node).map_or(u64::MAX, |group| {
                self.time_left(node, &group).map_or(0, |left| left.0 + 1)
            })),
            _ => refuse(format!("nodes can be named by owner or by timer, not by {order}")),
        };
        let ranked = (0..self.world.nodes()).map(|node| Ok((rank(node)?, node)));
        let mut ranked = ranked.collect::<Result<Vec<_>, ActionRefused>>()?;
        collections::sort(&mut ranked);
        Ok(ranked.into_iter().map(|(_, node)| node).collect())
    }
}

/// Splits a text of `name=value` pairs.
pub(super) fn pairs(text: &str) -> Result<Vec<(&str, &str)>, ActionRefused> {
    let not_a_pair = |word| ActionRefused(format!("{word} is not a pair such as nodes=3"));
    text.split_whitespace()
        .map(|word| word.split_once('=').ok_or_else(|| not_a_pair(word)))
        .collect()
}
