//! Explains what followed from an action.

use kv_core::model::event::EventKind;
use kv_core::model::event::raft::RaftEvent;
use kv_core::model::time::{Micros, Mono};
use kv_sim::{Action, LinkConfig, TimedAction, TraceEntry};

use super::obstacles::ends;
use super::{Explanation, Why};
use crate::words::{listed, moment, name, names, span};

/// For how long after an action the events of the nodes count as reactions to it.
const REACTION_TIME: Micros = Micros::from_millis(10_000);
/// The most reactions of one kind that are listed.
const REACTIONS_MAX: usize = 5;

impl Why<'_> {
    /// `what` is the clause that tells of the action itself.
    pub(crate) fn action(&self, timed: &TimedAction, what: &str) -> Explanation {
        let TimedAction { at, action } = timed;
        let mut chain = Explanation::default();
        chain.add(*at, what.into());
        chain.nodes.extend(action.node());
        if let Action::Cut { from, to }
        | Action::Reconnect { from, to }
        | Action::Link { from, to, .. } = action
        {
            chain.connect(*from, *to);
        }
        if let Action::Partition { groups } = action {
            for (a, side) in (0..).zip(groups) {
                let beyond = (0..a).zip(groups).filter(|(_, other)| *other != side);
                beyond.for_each(|(b, _)| chain.connect(a, b));
            }
        }
        let mut later = self.world.actions().iter().filter(|later| later.at > *at);
        let repair = later.find(|later| ends(&later.action, action));
        let until =
            repair.map_or_else(|| self.world.now(), |repair| repair.at).min(*at + REACTION_TIME);
        let (mut kinds, mut reactions) = (Vec::new(), Vec::new());
        for entry in self.events(*at, until).filter(|entry| self.is_reaction(entry, action)) {
            let kind = entry.event.kind.name();
            let earlier = kinds.iter().filter(|other| **other == kind).count();
            if earlier < REACTIONS_MAX {
                let text = self.add_event(&mut chain, entry);
                reactions.extend((earlier == 0).then_some(text));
                kinds.push(kind);
            }
        }
        if chain.nodes.is_empty() {
            chain.nodes.extend(0..self.world.nodes());
        }
        let sequel = match reactions.is_empty() {
            true if until == *at => "nothing has followed from it yet".into(),
            true => format!("no node reported a change in the next {}", span(until - *at)),
            false => format!("then {}", listed(&reactions)),
        };
        chain.conclude(&format!("{what} at {}; {sequel}", moment(*at)))
    }

    /// Whether an event is one with which nodes react to this action.
    pub(super) fn is_reaction(&self, entry: &TraceEntry, action: &Action) -> bool {
        use {Action as A, EventKind as E};
        let is_about = |peer| {
            let pair = [Some(entry.node), self.world.index_of(peer)];
            match action {
                A::Cut { from, to } | A::Reconnect { from, to } => {
                    pair.contains(&Some(*from)) && pair.contains(&Some(*to))
                }
                _ => action.node().is_none() || pair.contains(&action.node()),
            }
        };
        match (action, &entry.event.kind) {
            (
                A::Crash { .. }
                | A::Wipe { .. }
                | A::Pause { .. }
                | A::Cut { .. }
                | A::Partition { .. }
                | A::Network(_),
                E::LinkDown(peer) | E::Suspected { node: peer, .. },
            )
            | (
                A::Restart { .. } | A::Resume { .. } | A::Reconnect { .. } | A::Heal,
                E::LinkUp(peer) | E::Trusted(peer) | E::HintsDelivered { to: peer, .. },
            ) => is_about(*peer),
            // Only a leader that is out of reach causes an election.
            (_, E::Raft { group, event: RaftEvent::Elected { .. } }) => {
                let previous = self.latest_win(*group, Mono(entry.at.0.saturating_sub(1)));
                let fault = previous
                    .and_then(|won| self.obstacle(entry.node, won.node, (entry.at, entry.at)));
                self.stage.group_id() == Some(*group)
                    && fault.is_some_and(|it| it.action == *action)
            }
            (A::Remove { .. } | A::Add, E::LayoutChanged { .. }) => true,
            (A::Reconnect { .. } | A::Heal, E::Repaired { replica, .. }) => is_about(*replica),
            (A::Restart { node }, E::Opened { .. })
            | (A::Fill { node, .. } | A::Exhaust { node }, E::DiskFull)
            | (A::Free { node }, E::DiskFreed)
            | (A::FailSync { node }, E::Halted { .. })
            | (A::Jump { node, .. }, E::ClockWrong { .. })
            | (
                A::Flip { node, .. } | A::Misread { node },
                E::Unreadable { .. } | E::FileDamaged { .. },
            ) => entry.node == *node,
            _ => false,
        }
    }
}

/// An action as a clause in the past tense.
pub(crate) fn clause(action: &Action) -> String {
    let node = action.node().map(name).unwrap_or_default();
    let link = |from: &u16, to: &u16| format!("the cable from {} to {}", name(*from), name(*to));
    match action {
        Action::Crash { .. } => format!("{node} lost power"),
        Action::Restart { .. } => format!("{node} started again"),
        Action::Pause { .. } => format!("{node} froze"),
        Action::Resume { .. } => format!("{node} woke up"),
        Action::Wipe { .. } => format!("{node} lost its disk"),
        Action::Cut { from, to } => format!("{} was cut", link(from, to)),
        Action::Reconnect { from, to } => format!("{} was repaired", link(from, to)),
        Action::Partition { groups } => {
            let side = (0..).zip(groups).filter(|(_, group)| Some(*group) == groups.first());
            let side: Vec<u16> = side.map(|(node, _)| node).collect();
            let others: Vec<u16> =
                (0..groups.len() as u16).filter(|it| !side.contains(it)).collect();
            let fewer = if others.len() < side.len() && !others.is_empty() { others } else { side };
            format!("cut cables separated {} from the others", names(&fewer))
        }
        Action::Heal => String::from("all cables were repaired"),
        Action::Network(network)
            if network.loss.numerator == 0 && network.stragglers.numerator > 0 =>
        {
            "some messages began to take far longer than others".into()
        }
        Action::Network(network) => format!("the network {}", quality(network.link())),
        Action::Link { from, to, own: Some(own) } => {
            format!("{} {}", link(from, to), quality(*own))
        }
        Action::Link { from, to, own: None } => {
            format!("{} became like all others", link(from, to))
        }
        Action::Fill { .. } => format!("{node}’s disk filled up"),
        Action::Exhaust { .. } => format!("{node} ran out of file descriptors"),
        Action::Free { .. } => format!("{node}’s disk had room again"),
        Action::Slow { wait, .. } => format!("each sync on {node} began to take {}", span(*wait)),
        Action::FailSync { .. } => format!("{node}’s disk began to fail"),
        Action::Misread { .. } => format!("{node}’s disk was set to return wrong bytes"),
        Action::Jump { .. } => format!("{node}’s clock jumped"),
        Action::Revert { .. } => format!("{node}’s disk went back in time"),
        Action::Shorten { .. } => format!("a file on {node}’s disk lost its end"),
        Action::Flip { .. } => format!("a bit flipped on {node}’s disk"),
        Action::Workload(workload) => {
            format!("generated clients began to send {} requests per second", workload.per_second)
        }
        other => format!("the command “{other}” was given"),
    }
}

fn quality(link: LinkConfig) -> String {
    match link.loss.numerator {
        0 => format!("began to take up to {} per message", span(link.latency_max)),
        _ => String::from("began to lose messages"),
    }
}
