//! Looks into the nodes on the stage: what they hold, who leads, and what they think of each other.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use kv_core::collections;
use kv_core::model::Keyspace;
use kv_core::model::id::{GroupId, NodeId};
use kv_core::model::request::Reply;
use kv_core::model::request::eventual::EventualReply;
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;
use kv_core::model::version::{Dot, Object};
use kv_core::node::{NodeView, PeerView};
use kv_core::raft::{GroupView, RaftRole};

use super::scene::{Picture, Server, Sliders, Tone, Word};
use super::stage::{Extra, Stage};
use super::story::{count, span};
use super::words::text;
use crate::action::command::name;

impl Stage {
    pub(super) fn picture(&self) -> Picture {
        let quorum = |writes: bool| {
            let answers = self.clients.iter().filter_map(|client| client.answer.as_ref());
            let answers = answers.filter(|it| it.writes == writes && self.has(Extra::Quorums));
            answers.max_by_key(|it| it.number).map_or_else(Vec::new, |it| it.quorum.clone())
        };
        Picture {
            servers: (0..self.world.nodes()).map(|node| self.server(node)).collect(),
            clients: self.clients.iter().map(|client| client.device(&self.world)).collect(),
            messages: self.messages.flights(&self.world),
            cuts: self.cuts(),
            written: quorum(true),
            read: quorum(false),
            buckets: self.story.buckets.clone(),
            sliders: self.sliders().filter(|_| self.has(Extra::Sliders)),
        }
    }

    /// The values that a node holds under the keys that are shown.
    pub(super) fn chips(&self, node: u16) -> Vec<Word> {
        let of_key = |key: &[u8]| match self.keyspace {
            Keyspace::Eventual => Some(self.values(key, &self.world.object(node, key)?)),
            Keyspace::Causal => {
                Some([Tone::New.word(text(&self.world.causal_value(node, key)?))].into())
            }
            Keyspace::Strong => {
                let (revision, value) = self.world.strong_value(node, key)?;
                let mut all =
                    (0..self.world.nodes()).filter_map(|it| self.world.strong_value(it, key));
                let tone =
                    if all.any(|(other, _)| other > revision) { Tone::Old } else { Tone::New };
                Some([tone.word(text(&value))].into())
            }
        };
        self.keys.iter().filter_map(|key| of_key(key.as_bytes())).flatten().collect()
    }

    /// The values in a copy of a key, in alphabetical order.
    pub(super) fn values(&self, key: &[u8], object: &Object) -> Vec<Word> {
        let values = object.siblings().filter_map(|(dot, sibling)| {
            let tone = if self.is_replaced(key, dot) { Tone::Old } else { Tone::New };
            Some(tone.word(text(sibling.value.as_ref()?)))
        });
        let mut values: Vec<Word> = values.collect();
        collections::sort_by_key(&mut values, |word| word.text.clone());
        values
    }

    /// Whether a running node or a client knows of a write that has replaced this one.
    fn is_replaced(&self, key: &[u8], write: Dot) -> bool {
        let mut copies = (0..self.world.nodes()).filter_map(|node| self.world.object(node, key));
        copies.any(|copy| copy.knows(write) && copy.live().all(|dot| dot != write))
            || self.world.operations().any(|record| match &record.outcome {
                Some((_, Ok(Reply::Eventual(EventualReply::Written { dot, context, .. })))) => {
                    record.operation.key() == key && *dot != write && context.covers(write)
                }
                _ => false,
            })
    }

    /// Whether a node runs, and should have a copy of the first key that is shown.
    pub(super) fn owns(&self, node: u16) -> bool {
        let running = self.world.node(node).zip(self.keys.first());
        running.is_some_and(|(running, key)| match self.keyspace {
            Keyspace::Eventual => running.owns(key.as_bytes()),
            // Unless a lesson reshards, all nodes form one shard.
            Keyspace::Causal => true,
            Keyspace::Strong => self.group(node).is_some(),
        })
    }

    /// A node's view of the Raft group of the first key that is shown, if that key is strong.
    pub(super) fn group(&self, node: u16) -> Option<GroupView> {
        let key = self.keys.first().filter(|_| self.keyspace == Keyspace::Strong)?;
        let view = self.world.view(node)?;
        let id = view.layout?.shard_of(key.as_bytes())?.group();
        view.groups.into_iter().find(|group| group.group == id)
    }

    pub(super) fn shows_group(&self, node: u16, id: GroupId) -> bool {
        self.group(node).is_some_and(|group| group.group == id)
    }

    /// How much longer a node waits for its leader.
    pub(super) fn time_left(&self, node: u16, group: &GroupView) -> Option<Micros> {
        let deadline = self.world.clocks(node)?.truth(group.deadline?);
        Some(Micros(deadline.0.saturating_sub(self.world.now().0)))
    }

    /// What the nodes that are awake think of one node.
    pub(super) fn opinions_of(&self, node: u16) -> impl Iterator<Item = PeerView> {
        let awake = (0..self.world.nodes()).filter(|other| !self.world.is_paused(*other));
        let peers = awake.filter_map(|other| self.world.view(other)).flat_map(|view| view.peers);
        peers.filter(move |peer| peer.node == self.world.node_id(node))
    }

    pub(super) fn cuts(&self) -> Vec<(u16, u16)> {
        let nodes = self.world.nodes();
        let links = (0..nodes).flat_map(|from| (0..nodes).map(move |to| (from, to)));
        links.filter(|(from, to)| self.world.is_cut(*from, *to)).collect()
    }

    pub(super) fn name_of(&self, id: NodeId) -> String {
        let node = (0..self.world.nodes()).find(|node| self.world.node_id(*node) == id);
        node.map_or_else(|| "another server".into(), name)
    }

    fn server(&self, node: u16) -> Server {
        let (view, group) = (self.world.view(node), self.group(node));
        let timer = view.as_ref().zip(group.as_ref()).and_then(|(view, group)| {
            let longest = 2 * view.settings.span(Setting::ElectionTimeoutMs).0;
            Some((self.time_left(node, group)?.0 * 1_000 / longest).min(1_000))
        });
        Server {
            state: match &view {
                None => "down",
                Some(_) if self.world.is_paused(node) => "frozen",
                Some(_) => "up",
            },
            chips: self.chips(node),
            note: view.and_then(|view| self.note(node, &view, group.as_ref())).unwrap_or_default(),
            leads: group.is_some_and(|group| group.role == RaftRole::Leader),
            timer: timer.filter(|_| self.has(Extra::Elections)),
        }
    }

    fn note(&self, node: u16, view: &NodeView, group: Option<&GroupView>) -> Option<String> {
        if let Some(GroupView { role, term, votes, .. }) = group {
            return match role {
                RaftRole::Leader if self.has(Extra::Elections) => {
                    Some(format!("leader, term {}", term.0))
                }
                RaftRole::Leader => Some("leader".into()),
                RaftRole::Candidate => {
                    Some(format!("{}, term {}", count(votes.len() as u64, "vote"), term.0))
                }
                _ => None,
            };
        }
        if let held @ 1.. = self.world.causal_held(node) {
            return Some(format!("{} held back", count(held as u64, "write")));
        }
        self.extras.iter().find_map(|extra| match extra {
            Extra::Heartbeats if self.opinions_of(node).any(|peer| !peer.alive) => {
                Some("suspected".into())
            }
            Extra::Heartbeats if self.world.is_paused(node) => {
                let silent = self.opinions_of(node).filter_map(|peer| peer.silent).max()?;
                Some(format!("silent for {}", span(silent)))
            }
            Extra::Hints => {
                Some(format!("reminder for {}", self.name_of(view.repairs.missed.first()?.0)))
            }
            Extra::Comparisons => Some(count(view.repairs.owned_keys, "key")),
            _ => None,
        })
    }

    pub(super) fn sliders(&self) -> Option<Sliders> {
        let settings = (0..self.world.nodes()).find_map(|node| self.world.node(node))?.settings();
        Some(Sliders {
            replicas: settings.get(Setting::Replicas),
            read_quorum: settings.get(Setting::ReadQuorum),
            write_quorum: settings.get(Setting::WriteQuorum),
            latency_ms: self.world.network().latency_max.as_millis(),
        })
    }
}
