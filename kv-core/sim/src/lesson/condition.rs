//! The conditions that lessons wait for, and with which they prove their answers.

use alloc::format;
use alloc::vec::Vec;

use kv_core::model::settings::Setting;
use kv_core::raft::RaftRole;

use super::scene::Tone;
use super::stage::Stage;
use super::words;
use crate::action::command::{node_of, number};
use crate::config::{ActionRefused, refuse};

impl Stage {
    /// Whether a condition such as `told phone milk and not holds n3 eggs` holds now.
    pub(super) fn holds(&self, condition: &str) -> Result<bool, ActionRefused> {
        let words: Vec<&str> = condition.split_whitespace().collect();
        words.split(|word| *word == "and").try_fold(true, |all, part| match part {
            ["not", fact @ ..] => Ok(!self.is_fact(fact)? && all),
            fact => Ok(self.is_fact(fact)? && all),
        })
    }

    fn is_fact(&self, fact: &[&str]) -> Result<bool, ActionRefused> {
        let client = |name| self.client_index(name).map(|index| &self.clients[index]);
        let has_role = |node, role| self.group(node).is_some_and(|group| group.role == role);
        Ok(match fact {
            ["ready"] => (0..self.world.nodes()).all(|node| self.is_ready(node)),
            ["quiet"] => self.is_quiet(),
            ["answered", name] => !client(name)?.is_busy(),
            ["told", name, text @ ..] => {
                client(name)?.told().is_some_and(|word| word.text == text.join(" "))
            }
            ["stale"] => self.story.marks.iter().any(|mark| mark.label.tone == Tone::Old),
            ["holds", nodes, text @ ..] => {
                self.any(nodes, |node| words::joined(self.chips(node)).text == text.join(" "))?
            }
            ["agree"] => {
                let owners = (0..self.world.nodes()).filter(|node| self.owns(*node));
                let copies: Vec<_> = owners.map(|node| self.chips(node)).collect();
                copies.iter().all(|copy| !copy.is_empty() && *copy == copies[0])
            }
            ["withholds", nodes] => self.any(nodes, |node| self.world.causal_held(node) > 0)?,
            ["leads", nodes] => self.any(nodes, |node| has_role(node, RaftRole::Leader))?,
            ["stands", nodes] => self.any(nodes, |node| has_role(node, RaftRole::Candidate))?,
            ["suspected", nodes] => {
                self.any(nodes, |node| self.opinions_of(node).any(|peer| !peer.alive))?
            }
            ["reported", nodes, event] => self.any(nodes, |node| {
                let mut events = self.world.trace_since(self.story.first_event);
                events.any(|entry| entry.node == node && entry.event.kind.name() == *event)
            })?,
            ["listed", "under", keys] => self.messages.keys_listed < number(keys)?,
            ["survived"] => self.survived,
            _ => return refuse(format!("`{}` is not a condition", fact.join(" "))),
        })
    }

    /// Whether something is true of one of the nodes, which are written as `n1`, `n1-n3` or `any`.
    fn any(&self, nodes: &str, is_true: impl Fn(u16) -> bool) -> Result<bool, ActionRefused> {
        if nodes == "any" {
            return Ok((0..self.world.nodes()).any(is_true));
        }
        nodes.split('-').try_fold(false, |any, node| Ok(is_true(node_of(node)?) || any))
    }

    /// Whether a node knows all members, their settings and their leaders, and no data is moving.
    fn is_ready(&self, node: u16) -> bool {
        let Some(view) = self.world.view(node) else { return false };
        let config = self.world.config();
        view.layout.is_some_and(|layout| {
            layout.members.len() == usize::from(config.nodes)
                && layout.replicas == view.settings.get(Setting::Replicas)
                && layout.is_settled()
                && layout.unsettled().is_none()
        }) && config.settings.iter().all(|(setting, value)| view.settings.get(*setting) == *value)
            && view.peers.iter().all(|peer| peer.alive)
            && view.groups.iter().all(|group| group.leader.is_some() && !group.changing)
    }
}
