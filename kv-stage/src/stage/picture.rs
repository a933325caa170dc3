//! Draws the cluster: what its nodes hold, who leads, and what they think of each other.

use kv_core::gossip::HeartbeatView;
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;
use kv_core::raft::{GroupView, RaftRole};

use super::{Client, Extra, SMALL, Stage};
use crate::scene::{Picture, Server, State, Traffic};
use crate::words::{count, names, span};

/// The most cuts in a picture: all of a small cluster.
const CUTS_MAX: usize = (SMALL * SMALL) as usize;

impl Stage {
    pub(crate) fn picture(&self, traffic: Traffic) -> Picture {
        let quorum = |reads: bool| {
            let answers = self.clients.iter().filter_map(|client| client.answer.as_ref());
            let answers = answers.filter(|it| crate::why::is_read(&it.record) == reads);
            let latest =
                answers.max_by_key(|it| it.record.number).filter(|_| self.has(Extra::Quorums));
            latest.map_or_else(Vec::new, |it| it.quorum.clone())
        };
        let (mut cuts, suspects, owners) = (self.cuts(), self.suspects(), self.owners());
        let server = |node| {
            let cut_off = cuts.iter().filter(|(from, _)| *from == node).count();
            Server {
                owns: owners.contains(&node),
                ..self.server(node, suspects.contains(&node), cut_off)
            }
        };
        let servers = self.nodes().map(server).collect();
        if cuts.len() > CUTS_MAX {
            let matters = |node: &u16| {
                owners.contains(node) || self.clients.iter().any(|it| it.device().node == *node)
            };
            cuts.retain(|(from, to)| matters(from) && matters(to));
            cuts.truncate(CUTS_MAX);
        }
        Picture {
            servers,
            clients: self.clients.iter().map(Client::device).collect(),
            messages: self.messages.flights(&self.world),
            traffic: self.messages.traffic(&self.world, traffic),
            cuts,
            tuned: self.tuned_links(),
            written: quorum(false),
            read: quorum(true),
        }
    }

    pub(crate) fn state(&self, node: u16) -> State {
        match self.world.node(node) {
            _ if self.world.is_removed(node) => State::Removed,
            None if self.world.failure(node).is_some() => State::Halted,
            None => State::Down,
            Some(running) if running.halted().is_some() => State::Halted,
            Some(_) if self.world.is_paused(node) => State::Frozen,
            Some(_) => State::Up,
        }
    }

    /// How much longer a node waits for its leader.
    pub(crate) fn time_left(&self, node: u16, group: &GroupView) -> Option<Micros> {
        let deadline = self.world.clocks(node)?.truth(group.deadline?);
        Some(Micros(deadline.0.saturating_sub(self.world.now().0)))
    }

    /// The gossip table of a node, if it runs.
    pub(crate) fn gossip_table(&self, node: u16) -> impl Iterator<Item = HeartbeatView> {
        let running = self.world.node(node).zip(self.world.clocks(node));
        running
            .into_iter()
            .flat_map(|(it, clocks)| it.gossip_table(clocks.at(self.world.now()).mono))
    }

    /// The nodes that some node which is awake suspects.
    pub(super) fn suspects(&self) -> Vec<u16> {
        let suspected = self.opinions().filter(|row| !row.alive);
        let mut nodes: Vec<u16> =
            suspected.filter_map(|row| self.world.index_of(row.node)).collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    fn opinions(&self) -> impl Iterator<Item = HeartbeatView> {
        let awake = self.nodes().filter(|node| self.state(*node) == State::Up);
        awake.flat_map(|node| self.gossip_table(node))
    }

    pub(crate) fn cuts(&self) -> Vec<(u16, u16)> {
        self.links().filter(|(from, to)| self.world.is_cut(*from, *to)).collect()
    }

    fn links(&self) -> impl Iterator<Item = (u16, u16)> {
        self.nodes().flat_map(|from| self.nodes().map(move |to| (from, to)))
    }

    fn tuned_links(&self) -> Vec<(u16, u16, String)> {
        let tuned = self.links().filter_map(|(from, to)| {
            let link = self.world.link_config(from, to)?;
            let latency = span(Micros((link.latency_min.0 + link.latency_max.0) / 2));
            let lost = 100 * u64::from(link.loss.numerator) / u64::from(link.loss.denominator);
            Some((from, to, if lost == 0 { latency } else { format!("{latency}, {lost} % lost") }))
        });
        tuned.take(CUTS_MAX).collect()
    }

    fn server(&self, node: u16, is_suspected: bool, cut_off: usize) -> Server {
        let (state, group) = (self.state(node), self.group(node));
        let timer = self.world.node(node).zip(group.as_ref()).and_then(|(running, group)| {
            let longest = 2 * running.settings().span(Setting::ElectionTimeoutMs).0;
            Some((self.time_left(node, group)?.0 * 1_000 / longest).min(1_000))
        });
        let mut badges = self.badges(node);
        if self.world.nodes() > SMALL && 2 * cut_off >= self.nodes().len() {
            badges.push("cut off".into());
        }
        let is_awake = matches!(state, State::Up | State::Frozen);
        Server {
            name: crate::words::name(node),
            zone: self.world.zone(node).into(),
            state,
            owns: false,
            chips: self.labelled_chips(node),
            note: is_awake
                .then(|| self.note(node, group.as_ref(), is_suspected))
                .flatten()
                .unwrap_or_default(),
            badges,
            leads: group.is_some_and(|group| group.role == RaftRole::Leader),
            timer: timer.filter(|_| self.has(Extra::Elections)),
        }
    }

    fn note(&self, node: u16, group: Option<&GroupView>, is_suspected: bool) -> Option<String> {
        match group {
            Some(GroupView { role: RaftRole::Leader, term, .. }) if self.has(Extra::Elections) => {
                return Some(format!("leader, term {}", term.0));
            }
            Some(GroupView { role: RaftRole::Leader, .. }) => return Some("leader".into()),
            Some(GroupView { role: RaftRole::Candidate, term, votes, .. }) => {
                return Some(format!("{}, term {}", count(votes.len() as u64, "vote"), term.0));
            }
            Some(GroupView { role: RaftRole::Learner, .. }) => return Some("learner".into()),
            _ => {}
        }
        let (running, id) = (self.world.node(node)?, self.world.node_id(node));
        match running.layout().map(|layout| layout.members.get(&id)) {
            None | Some(None) => return Some("joining".into()),
            Some(Some(member)) if member.leaving => return Some("leaving".into()),
            Some(Some(_)) => {}
        }
        if self.has_tombstone(node) {
            return Some("tombstone".into());
        }
        if let held @ 1.. = running.causal_held() {
            return Some(format!("{} held back", count(held as u64, "write")));
        }
        self.setup.extras.iter().find_map(|extra| match extra {
            Extra::Heartbeats | Extra::Suspicions if is_suspected => Some("suspected".into()),
            Extra::Heartbeats if self.world.is_paused(node) => {
                let silent = self.opinions().filter(|row| row.node == id).map(|row| row.silent);
                Some(format!("silent for {}", span(silent.max()?)))
            }
            Extra::Hints => {
                let (owners, hints): (Vec<_>, Vec<u64>) = running.hints().into_iter().unzip();
                let hints = count(hints.into_iter().reduce(|all, next| all + next)?, "hint");
                let owners = self.indices(&owners);
                Some(if owners.len() == 1 {
                    format!("{hints} for {}", names(&owners))
                } else {
                    hints
                })
            }
            Extra::Comparisons => Some(count(self.world.view(node)?.repairs.owned_keys, "key")),
            _ => None,
        })
    }
}
