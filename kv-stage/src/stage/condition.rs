//! The conditions that scripts wait for and prove their claims with, and what is true of their subjects.

use kv_core::model::settings::Setting;
use kv_core::raft::RaftRole;
use kv_sim::ActionRefused;
use kv_sim::action::command::{node_of, number};
use kv_sim::config::refuse;

use super::{Client, Knob, Stage};
use crate::diagram::storage::Lookup;
use crate::scene::{State, Tone};
use crate::words::{count, joined, listed, name, names, sentence, text};

impl Stage {
    /// Whether a condition such as `told phone milk and not holds n3 eggs` holds now.
    pub(crate) fn holds(&self, condition: &str) -> Result<bool, ActionRefused> {
        let words: Vec<&str> = condition.split_whitespace().collect();
        words
            .split(|word| *word == "and")
            .try_fold(true, |all, fact| Ok(self.is_fact(fact)? && all))
    }

    fn is_fact(&self, fact: &[&str]) -> Result<bool, ActionRefused> {
        let client = |name| self.client_index(name).map(|index| &self.clients[index]);
        let twin =
            || self.twin.as_ref().map_or_else(|| refuse("there is no twin"), |it| Ok(&it.stage));
        Ok(match fact {
            ["not", "not", ..] => return refuse("a condition can have only one `not`"),
            ["not", fact @ ..] => !self.is_fact(fact)?,
            ["twin", "has", "more", what] => twin()?.measure(what)?.0 > self.measure(what)?.0,
            ["twin", "has", "fewer", what] => twin()?.measure(what)?.0 < self.measure(what)?.0,
            ["twin", fact @ ..] => twin()?.is_fact(fact)?,
            ["ready"] => self.nodes().all(|node| self.is_ready(node)),
            ["settled"] => self.is_settled(),
            ["loaded"] => {
                self.world.operations().all(|it| it.client.is_some() || it.outcome.is_some())
            }
            ["quiet"] => self.is_quiet(),
            ["answered", name] => !client(name)?.is_busy(),
            ["told", name, text @ ..] => {
                client(name)?.told().is_some_and(|word| word.text == text.join(" "))
            }
            ["replicated", name] => {
                let written =
                    client(name)?.answer.as_ref().and_then(|it| it.record.operation.value());
                let has =
                    |node, value| self.chips(node).iter().any(|chip| chip.text == text(value));
                written.is_some_and(|value| self.owners().into_iter().all(|node| has(node, value)))
            }
            ["cut", a, b] => self.world.is_cut(node_of(a)?, node_of(b)?),
            ["stale"] => self.was_told(Tone::Old),
            ["failed"] => self.was_told(Tone::Failed),
            ["agree"] => {
                let owners = self.owners().into_iter().filter(|node| self.world.is_up(*node));
                let copies: Vec<_> = owners.map(|node| self.chips(node)).collect();
                !copies.is_empty()
                    && copies.iter().all(|copy| !copy.is_empty() && *copy == copies[0])
            }
            ["slider", name, value] => self.value(Knob::named(name)?) == number::<u64>(value)?,
            [quantity, "under", limit] => self.measure(quantity)?.0 < number(limit)?,
            ["broken", property] => self.violation(property)?.is_some(),
            ["leaders", least] => self.leaders().len() >= number(least)?,
            ["siblings", least] => {
                let answers = self.clients.iter().filter_map(|client| client.answer.as_ref());
                answers.map(|answer| answer.siblings()).max() >= Some(number(least)?)
            }
            ["survived"] => self.story.survived,
            [what, "any", rest @ ..] => self.is_true_of_any(what, self.nodes().map(Ok), rest)?,
            [what, nodes, rest @ ..] if nodes.starts_with('n') => {
                self.is_true_of_any(what, nodes.split('-').map(node_of), rest)?
            }
            _ => return refuse(format!("`{}` is not a condition", fact.join(" "))),
        })
    }

    fn is_true_of_any(
        &self,
        what: &str,
        mut nodes: impl Iterator<Item = Result<u16, ActionRefused>>,
        rest: &[&str],
    ) -> Result<bool, ActionRefused> {
        let has_role = |node, role| self.group(node).is_some_and(|group| group.role == role);
        nodes.try_fold(false, |any, node| {
            let node = node?;
            Ok(any
                | match (what, rest) {
                    ("holds", text) => {
                        self.world.is_up(node) && joined(self.chips(node)).text == text.join(" ")
                    }
                    ("up", []) => self.state(node) == State::Up,
                    ("down", []) => self.state(node) == State::Down,
                    ("owns", []) => self.owners().contains(&node),
                    ("tombstone", []) => self.has_tombstone(node),
                    ("uncommitted", []) => {
                        self.group(node).is_some_and(|it| it.commit < it.last.index)
                    }
                    ("voter", []) => {
                        self.group(node).is_some_and(|it| it.membership.voters.contains(&it.me))
                    }
                    ("memtable", []) => self.storage(node).memory.is_some_and(|it| it.has_key),
                    ("lookup", [result]) => {
                        let wanted = Lookup::parse(result)?;
                        self.storage(node).tables.iter().any(|table| table.lookup == wanted)
                    }
                    ("withholds", []) => self.world.causal_held(node) > 0,
                    ("leads", []) => has_role(node, RaftRole::Leader),
                    ("stands", []) => has_role(node, RaftRole::Candidate),
                    ("suspected", []) => self.suspects().contains(&node),
                    ("tables", []) => {
                        self.world.node(node).is_some_and(|it| it.store().view().table_bytes() > 0)
                    }
                    ("reported", [event]) => self.meter.events_of(node, event) > 0,
                    _ => {
                        return refuse(format!(
                            "`{what}` is not a condition, or its arguments are wrong"
                        ));
                    }
                })
        })
    }

    /// Whether a client got such an answer in this step.
    fn was_told(&self, tone: Tone) -> bool {
        let mut answers = self.clients.iter().flat_map(|client| &client.answers);
        answers.any(|answer| answer.word.tone == tone && self.story.has_answer(answer))
    }

    /// Whether a node knows all members, their settings and their leaders, and no data is moving.
    fn is_ready(&self, node: u16) -> bool {
        let Some(view) = self.world.view(node) else { return self.world.is_removed(node) };
        let members = self.nodes().filter(|node| !self.world.is_removed(*node)).count();
        let initial = &self.world.config().settings;
        let is_changed = || {
            self.world.actions().iter().any(|it| matches!(it.action, kv_sim::Action::Set { .. }))
        };
        view.layout.is_some_and(|layout| {
            layout.members.len() == members
                && layout.replicas == view.settings.get(Setting::Replicas)
                && layout.is_settled()
                && layout.unsettled().is_none()
        }) && (initial.iter().all(|(setting, value)| view.settings.get(*setting) == *value)
            || is_changed())
            && view.peers.iter().all(|peer| peer.alive)
            && view.groups.iter().all(|group| group.leader.is_some() && !group.changing)
    }

    /// Says what is true of the subject of a condition's first fact, whether the condition holds or not. That is the
    /// answer to the question of a step. `None` if the latest news says it better.
    pub(crate) fn outcome(&self, condition: &str) -> Option<String> {
        if self.twin.is_some() {
            return self.verdict_on_twin();
        }
        let words: Vec<&str> = condition.split_whitespace().filter(|word| *word != "not").collect();
        let facts: Vec<&[&str]> = words.split(|word| *word == "and").collect();
        Some(match facts.first()? {
            ["told" | "answered", ..] => {
                let named =
                    facts.iter().filter(|fact| matches!(fact, ["told" | "answered", _, ..]));
                let clients =
                    named.filter_map(|fact| self.clients.get(self.client_index(fact[1]).ok()?));
                what_was_told(&clients.collect::<Vec<_>>())?
            }
            ["holds" | "agree" | "tombstone", ..] => self.situation(),
            ["withholds", node] => {
                let node = node_of(node).ok().filter(|node| self.world.is_up(*node))?;
                let (held, shown) =
                    (self.world.causal_held(node) as u64, joined(self.chips(node)).text);
                let shown = if shown == "nothing" { shown } else { format!("“{shown}”") };
                format!("{} holds {} back, and shows {shown}.", name(node), count(held, "write"))
            }
            ["leads" | "stands", ..] => self.leadership(),
            ["leaders", ..] if self.leaders().len() > 1 => {
                format!("{} believe that they lead.", names(&self.leaders()))
            }
            ["broken", property] => self.violation(property).ok()??.clone(),
            ["owns", ..] => {
                format!("{} belongs to {}.", self.setup.keys.first()?, names(&self.owners()))
            }
            ["moved", ..] => sentence(&self.measure("moved").ok()?.1),
            ["lookup" | "memtable", node, ..] => self.lookup_sentence(node_of(node).ok()?)?,
            ["suspected", ..] => match self.suspects() {
                none if none.is_empty() => "Nobody is suspected.".into(),
                suspects => format!("Under suspicion: {}.", names(&suspects)),
            },
            ["listed", ..] => format!(
                "They listed {}. {}",
                count(self.messages.keys_listed, "key"),
                self.situation()
            ),
            _ => return None,
        })
    }

    /// The nodes that believe that they lead, in whichever term.
    fn leaders(&self) -> Vec<u16> {
        let leads = |node: &u16| self.group(*node).is_some_and(|it| it.role == RaftRole::Leader);
        self.nodes().filter(leads).collect()
    }

    fn leadership(&self) -> String {
        let candidates = self
            .nodes()
            .filter(|it| self.group(*it).is_some_and(|it| it.role == RaftRole::Candidate));
        match (
            self.leader().and_then(|node| Some((node, self.group(node)?.term))),
            candidates.collect::<Vec<_>>(),
        ) {
            (Some((leader, term)), _) => {
                format!("{} is the leader of term {}.", name(leader), term.0)
            }
            (None, none) if none.is_empty() => "Nobody leads.".into(),
            (None, candidates) => format!(
                "Nobody leads: {} asked for votes, and no one has a majority.",
                names(&candidates)
            ),
        }
    }
}

fn what_was_told(clients: &[&Client]) -> Option<String> {
    let clause =
        |client: &&Client| match client.told().filter(|_| !client.is_busy() || client.repeats) {
            Some(word) => format!("{} was told “{}”", client.called(), word.text),
            None if client.is_busy() => format!("{} is still waiting", client.called()),
            None => format!("{} has no answer", client.called()),
        };
    match clients {
        [client] if !client.is_busy() => {
            client.answer.as_ref().map(|answer| answer.sentence.clone())
        }
        _ => Some(sentence(&listed(&clients.iter().map(clause).collect::<Vec<_>>()))),
    }
}
