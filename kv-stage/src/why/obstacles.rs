//! Obstacles: the faults that kept one node from working with another during some period.

use kv_core::model::time::Mono;
use kv_sim::{Action, LinkConfig, SimConfig, TimedAction};

use super::actions::clause;
use super::{Explanation, Why};
use crate::words::{moment, name, names};

impl<'a> Why<'a> {
    /// Adds what stood between a node and some others to the chain. Returns a clause for each fault.
    pub(super) fn add_obstacles(
        &self,
        chain: &mut Explanation,
        node: u16,
        others: &[u16],
        period: (Mono, Mono),
    ) -> Vec<String> {
        let mut clauses = Vec::new();
        for &other in others {
            let Some(fault) = self.obstacle(node, other, period) else { continue };
            let text = match fault.action {
                Action::Cut { .. } | Action::Partition { .. } => {
                    let mut beyond = others.to_vec();
                    beyond.retain(|one| self.obstacle(node, *one, period) == Some(fault));
                    format!("{} was cut off from {}", name(node), names(&beyond))
                }
                Action::Lose { .. } => {
                    format!("a message between {} was dropped", names(&[node, other]))
                }
                Action::Reschedule { .. } => {
                    format!("a message between {} was stopped", names(&[node, other]))
                }
                _ => clause(&fault.action),
            };
            let dated = format!("{text} at {}", moment(fault.at));
            if !clauses.contains(&dated) {
                clauses.push(dated);
            }
            chain.connect(node, other);
            chain.add(fault.at, text);
        }
        clauses
    }

    /// Adds the repair of the latest fault between two nodes to the chain. Returns a clause for it.
    pub(super) fn add_repair(
        &self,
        chain: &mut Explanation,
        a: u16,
        b: u16,
        until: Mono,
    ) -> Option<String> {
        let fault = self.obstacle(a, b, (Mono(0), until))?;
        let mut later = self.world.actions().iter().skip_while(|timed| *timed != fault).skip(1);
        let repair = later.find(|timed| timed.at <= until && ends(&timed.action, &fault.action))?;
        chain.add(repair.at, clause(&repair.action));
        Some(format!("{} at {}", clause(&repair.action), moment(repair.at)))
    }

    /// Whether a fault kept two nodes from working together at all.
    pub(super) fn is_stopped(&self, a: u16, b: u16, period: (Mono, Mono)) -> bool {
        self.harm_between(a, b, period) == Some(Harm::Stops)
    }

    pub(super) fn harm_between(&self, a: u16, b: u16, period: (Mono, Mono)) -> Option<Harm> {
        self.obstacle(a, b, period).and_then(|fault| self.harm(&fault.action, a, b))
    }

    /// The worst fault of two nodes or their link that lasted into a period. Of equal ones, the latest.
    pub(super) fn obstacle(
        &self,
        a: u16,
        b: u16,
        (from, until): (Mono, Mono),
    ) -> Option<&'a TimedAction> {
        let mut faults: Vec<(Harm, &TimedAction)> = Vec::new();
        for timed in self.world.actions().iter().take_while(|timed| timed.at <= until) {
            // A message that was stopped and then delivered has not stood in the way.
            if timed.at <= from || matches!(timed.action, Action::Reschedule { .. }) {
                faults.retain(|(_, fault)| !ends(&timed.action, &fault.action));
            }
            if timed.at < from && matches!(timed.action, Action::Lose { .. }) {
                continue;
            }
            faults.extend(self.harm(&timed.action, a, b).map(|harm| (harm, timed)));
        }
        faults.into_iter().max_by_key(|(harm, _)| *harm).map(|(_, fault)| fault)
    }

    /// What an action does to the work that `a` asks of `b`.
    fn harm(&self, action: &Action, a: u16, b: u16) -> Option<Harm> {
        let config = self.world.config();
        let is_end = |node: &u16| [a, b].contains(node);
        let is_poor = |link: LinkConfig| {
            link.loss.numerator > 0 || link.latency_max > config.network.latency_max
        };
        let (applies, harm) = match action {
            Action::Crash { node } | Action::Pause { node } | Action::Wipe { node } => {
                (is_end(node), Harm::Stops)
            }
            // These do no harm until the node runs into them.
            Action::FailSync { node } => {
                (is_end(node) && !self.world.disk(*node)?.will_fail_sync(), Harm::Stops)
            }
            Action::Fill { node, .. } | Action::Exhaust { node } => {
                let store = self.world.node(*node)?.store();
                (is_end(node) && (store.is_full() || store.is_behind()), Harm::Hinders)
            }
            Action::Cut { from, to } => (a != b && is_end(from) && is_end(to), Harm::Stops),
            Action::Partition { groups } => {
                (groups.get(usize::from(a)) != groups.get(usize::from(b)), Harm::Stops)
            }
            Action::Slow { node, wait } => (is_end(node) && *wait > config.sync, Harm::Hinders),
            Action::Link { from, to, own: Some(own) } => {
                (is_end(from) && is_end(to) && is_poor(*own), Harm::Hinders)
            }
            Action::Lose { message }
            | Action::Reschedule { message, after: SimConfig::DELAY_MAX } => {
                let (from, to) = self.stage.messages.gate.link(*message)?;
                (is_end(&from) && is_end(&to), Harm::Hinders)
            }
            Action::Network(network) => {
                let straggles = network.stragglers.numerator > 0;
                (a != b && (straggles || is_poor(network.link())), Harm::Hinders)
            }
            _ => return None,
        };
        applies.then_some(harm)
    }
}

/// What a fault does to the work of two nodes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Harm {
    Hinders,
    Stops,
}

/// Whether an action repairs or replaces a fault.
pub(super) fn ends(action: &Action, fault: &Action) -> bool {
    use Action as A;
    match (fault, action) {
        (A::Crash { .. } | A::Wipe { .. } | A::FailSync { .. }, A::Restart { .. })
        | (A::Pause { .. }, A::Resume { .. } | A::Restart { .. })
        | (A::Fill { .. } | A::Exhaust { .. }, A::Free { .. })
        | (A::Slow { .. }, A::Slow { .. }) => action.node() == fault.node(),
        (A::Cut { from, to }, A::Reconnect { from: a, to: b })
        | (A::Link { from, to, .. }, A::Link { from: a, to: b, .. }) => (from, to) == (a, b),
        (A::Reschedule { message, .. }, A::Reschedule { message: other, .. }) => message == other,
        (A::Cut { .. } | A::Partition { .. }, A::Heal)
        | (A::Partition { .. }, A::Partition { .. })
        | (A::Network(_), A::Network(_)) => true,
        _ => false,
    }
}
