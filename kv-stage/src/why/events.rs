//! Explains what led a node to do something: to suspect another, to repair a copy, or to stand for election.

use kv_core::hash;
use kv_core::model::event::raft::RaftEvent;
use kv_core::model::event::{Cause, EventKind};
use kv_core::model::id::{GroupId, NodeId, Term};
use kv_core::model::time::Mono;
use kv_sim::TraceEntry;

use super::{Explanation, Why, clause};
use crate::words::{listed, moment, name, text};

/// The faults that came before an event, as clauses, and what then made the node act.
type Causes = (Vec<String>, &'static str);

impl<'a> Why<'a> {
    /// Explains an event. `None` if its causes are not known.
    pub(crate) fn event(&self, entry: &TraceEntry) -> Option<Explanation> {
        let (me, at) = (entry.node, entry.at);
        let mut explanation = Explanation::default();
        let chain = &mut explanation;
        let (faults, trigger) = match entry.event.kind {
            EventKind::Opened { .. } => (
                self.add_obstacles(chain, me, &[me], (Mono(0), at)),
                "only what is on disk survives a restart",
            ),
            EventKind::Suspected { node, silent } => {
                let (peer, since) =
                    (self.world.index_of(node)?, Mono(at.0.saturating_sub(silent.0)));
                chain.connect(me, peer);
                (self.add_obstacles(chain, me, &[peer], (since, at)), "no heartbeat arrived")
            }
            EventKind::Trusted(node) => {
                let peer = self.world.index_of(node)?;
                chain.connect(me, peer);
                (Vec::from_iter(self.add_repair(chain, me, peer, at)), "a new heartbeat arrived")
            }
            EventKind::Repaired { replica, key } => (
                self.add_missed_write(chain, entry, replica, Some(key)),
                self.why_repaired(entry, replica),
            ),
            EventKind::HintsDelivered { to, .. } => (
                self.add_missed_write(chain, entry, to, None),
                "whoever handles a write remembers who missed it",
            ),
            EventKind::Differs { from, .. } => (
                self.add_missed_write(chain, entry, from, None),
                "their fingerprints no longer matched",
            ),
            EventKind::Raft { group, event } => {
                let previous = self.latest_win(group, Mono(at.0.saturating_sub(1)));
                match event {
                    RaftEvent::Elected { .. } => {
                        return Some(self.explain_election(
                            entry,
                            group,
                            previous.map(|won| won.node),
                        ));
                    }
                    RaftEvent::Stood { term } => {
                        self.why_stood(chain, entry, (group, term), previous)
                    }
                    RaftEvent::SteppedDown { .. } => self.why_resigned(chain, entry),
                    _ => return None,
                }
            }
            _ => self.why_in_trouble(chain, entry)?,
        };
        Some(self.conclude_event(explanation, entry, &faults, trigger))
    }

    /// Which of the three ways to repair a copy a node has taken.
    fn why_repaired(&self, entry: &TraceEntry, replica: NodeId) -> &'static str {
        let hints = self.world.node(entry.node).map(|node| node.hints()).unwrap_or_default();
        let is_exchange = self.stage.messages.is_exchange(entry.node, entry.at)
            || entry.event.cause == Cause::Timer;
        match is_exchange {
            _ if self.world.index_of(replica) == Some(entry.node) => {
                "another copy had what this one lacked"
            }
            true if hints.iter().any(|(owner, _)| *owner == replica) => {
                "a hint said that this copy had missed it"
            }
            true => "a comparison showed that this copy was behind",
            false => "the answers to a read showed that this copy was behind",
        }
    }

    /// The fault of its own clock or disk that a node has run into.
    fn why_in_trouble(&self, chain: &mut Explanation, entry: &TraceEntry) -> Option<Causes> {
        let trigger = match entry.event.kind {
            EventKind::DiskFull => "its log needed another file",
            EventKind::Halted { .. } => "a failed sync leaves it unknown what is on the disk",
            EventKind::Unreadable { .. } | EventKind::FileDamaged { .. } => "it read that place",
            EventKind::ClockWrong { .. } => "the heartbeats of the others carry their time",
            _ => return None,
        };
        let fault = self.world.actions().iter().rfind(|it| self.is_reaction(entry, &it.action))?;
        chain.add(fault.at, clause(&fault.action));
        Some((vec![format!("{} at {}", clause(&fault.action), moment(fault.at))], trigger))
    }

    /// Explains an election that was won, in a group that `previous` led before.
    fn explain_election(
        &self,
        won: &TraceEntry,
        group: GroupId,
        previous: Option<u16>,
    ) -> Explanation {
        let mut candidacies = Vec::new();
        for (entry, event) in self.events_of(group, won.at) {
            match event {
                RaftEvent::Stood { .. } => candidacies.push(entry),
                RaftEvent::Elected { .. } if entry.index < won.index => candidacies.clear(),
                _ => {}
            }
        }
        let mut chain = Explanation::default();
        let period = (candidacies.first().unwrap_or(&won).at, won.at);
        let faults = self.add_obstacles(&mut chain, won.node, previous.as_slice(), period);
        for entry in candidacies {
            self.add_event(&mut chain, entry);
        }
        let trigger = format!("a majority of the voters chose {}", name(won.node));
        self.conclude_event(chain, won, &faults, &trigger)
    }

    /// The latest event up to a moment in which a node became the leader of a group.
    pub(super) fn latest_win(&self, group: GroupId, until: Mono) -> Option<&'a TraceEntry> {
        let wins = self
            .events_of(group, until)
            .filter(|(_, event)| matches!(event, RaftEvent::Elected { .. }));
        wins.last().map(|(entry, _)| entry)
    }

    fn why_stood(
        &self,
        chain: &mut Explanation,
        entry: &TraceEntry,
        (group, term): (GroupId, Term),
        previous: Option<&TraceEntry>,
    ) -> Causes {
        let (mut has_asked, mut is_repeated) = (false, false);
        for (other, event) in self.events_of(group, entry.at) {
            match event {
                RaftEvent::Asked { term: asked } => {
                    has_asked |= (other.node, asked) == (entry.node, term)
                }
                RaftEvent::Stood { term: earlier } => is_repeated |= earlier < term,
                RaftEvent::Elected { .. } => is_repeated = false,
                _ => {}
            }
        }
        let leader = previous.map(|won| won.node).filter(|leader| *leader != entry.node);
        if is_repeated {
            (["the last election had no winner".into()].into(), "its timer ran out again")
        } else if leader.is_some() && !has_asked {
            // Only a chosen successor stands without a pre-vote.
            (Vec::new(), "the leader asked it to take over")
        } else {
            let faults =
                self.add_obstacles(chain, entry.node, leader.as_slice(), (entry.at, entry.at));
            (faults, "no leader was heard from before the timer ran out")
        }
    }

    fn why_resigned(&self, chain: &mut Explanation, entry: &TraceEntry) -> Causes {
        if entry.event.cause != Cause::Timer {
            return (Vec::new(), "it learned that the others had moved on");
        }
        let faults =
            self.add_obstacles(chain, entry.node, &self.stage.owners(), (entry.at, entry.at));
        (faults, "a leader gives up when no majority answers it")
    }

    /// Adds what kept the latest write from the node of an event or from its peer. `key` is the hash of the
    /// key, if the event names one.
    fn add_missed_write(
        &self,
        chain: &mut Explanation,
        entry: &TraceEntry,
        peer: NodeId,
        key: Option<u64>,
    ) -> Vec<String> {
        let peer = self.world.index_of(peer).unwrap_or(entry.node);
        chain.connect(entry.node, peer);
        let writes = self.world.operations().filter_map(|record| {
            let is_meant = key.is_none_or(|key| key == hash::of(record.operation.key()));
            (is_meant && record.called <= entry.at).then_some((record, record.operation.value()?))
        });
        let Some((write, value)) = writes.last() else { return Vec::new() };
        let missing = if write.node == peer { entry.node } else { peer };
        let faults =
            self.add_obstacles(chain, missing, &[write.node], (write.called, write.called));
        faults.iter().map(|fault| format!("{fault}, before {} was written", text(value))).collect()
    }

    fn conclude_event(
        &self,
        mut chain: Explanation,
        entry: &TraceEntry,
        faults: &[String],
        trigger: &str,
    ) -> Explanation {
        let result = self.add_event(&mut chain, entry);
        let and = if faults.is_empty() { "" } else { ", and " };
        chain.conclude(&format!("{result}: {}{and}{trigger}", listed(faults)))
    }

    fn events_of(
        &self,
        wanted: GroupId,
        until: Mono,
    ) -> impl Iterator<Item = (&'a TraceEntry, RaftEvent)> + use<'a> {
        let events = self.stage.story.elections.iter().filter(move |entry| entry.at <= until);
        events.filter_map(move |entry| match entry.event.kind {
            EventKind::Raft { group, event } if group == wanted => Some((entry, event)),
            _ => None,
        })
    }
}
