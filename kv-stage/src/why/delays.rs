//! Explains why a request was refused, late or never answered.
//!
//! A request needs its node, the way from there to a coordinator or leader, and a quorum. Only the faults of the first
//! of these that was lacking are named. If a quorum was lacking, all faults that took a copy away have contributed,
//! even if fewer would have been enough.

use kv_core::model::Keyspace;
use kv_core::model::settings::Setting;
use kv_core::model::time::Mono;
use kv_sim::{Action, OperationRecord};

use super::obstacles::Harm;
use super::{Explanation, Why, is_read, sources};
use crate::stage::cause;
use crate::words::{listed, name, names, text};

/// The way of a request.
struct Route {
    /// The node that asked the replicas, or would have.
    hub: u16,
    /// The nodes to which the request was passed in vain.
    dead_ends: Vec<u16>,
}

impl Why<'_> {
    pub(super) fn why_held_up(&self, chain: &mut Explanation, record: &OperationRecord) -> String {
        let (entry, period) = (record.node, (record.called, self.end(record)));
        if self.is_stopped(entry, entry, period) {
            let own = self.add_obstacles(chain, entry, &[entry], period);
            return format!("it asked {}, but {}", name(entry), listed(&own));
        }
        let (replicas, key) = (self.replicas(record), text(record.operation.key()));
        let Route { hub, dead_ends } = self.route(record, &replicas, period);
        let harmed = |harm| {
            replicas
                .iter()
                .copied()
                .filter(|it| self.harm_between(hub, *it, period) == Some(harm))
                .collect()
        };
        let (stopped, hindered): (Vec<u16>, Vec<u16>) =
            (harmed(Harm::Stops), harmed(Harm::Hinders));
        let spare = replicas.len().saturating_sub(self.needed(record, hub, replicas.len()));
        let group =
            self.stage.group_of(record.operation.key()).filter(|_| record.operation.is_strong());
        let won = group
            .and_then(|group| self.latest_win(group, period.1))
            .filter(|won| won.at > period.0);
        let election = won.map(|won| self.add_event(chain, won));
        chain.nodes.extend(replicas.iter().copied());
        let need = need_of(record, &replicas);
        if stopped.len() > spare {
            return format!(
                "{need}, but {}",
                listed(&self.add_obstacles(chain, hub, &stopped, period))
            );
        }
        if !dead_ends.is_empty() {
            let faults = listed(&self.add_obstacles(chain, entry, &dead_ends, period));
            return match (group, election) {
                (Some(_), Some(election)) => format!(
                    "{key} needs its leader, but {faults}, and it was a while before {election}"
                ),
                (Some(_), None) => format!("{key} needs its leader, but {faults}"),
                (None, _) => format!(
                    "{} passed the request on to {}, but {faults}",
                    name(entry),
                    names(&dead_ends)
                ),
            };
        }
        if let faults @ [_, ..] =
            self.add_obstacles(chain, hub, &self.causes_seen_at(record, hub), period).as_slice()
        {
            return format!(
                "{} lacked a write that the client had seen, because {}",
                name(hub),
                listed(faults)
            );
        }
        let mut faults = self.add_obstacles(chain, entry, &[hub], period);
        if stopped.len() + hindered.len() > spare {
            let nodes = self.contributors(hub, (hindered, stopped), spare, period);
            faults.extend(self.add_obstacles(chain, hub, &nodes, period));
            faults.dedup();
        }
        match (&record.outcome, election) {
            _ if !faults.is_empty() => format!("{need}, but {}", listed(&faults)),
            (Some((_, Err(error))), _) => cause(error),
            (_, Some(election)) => format!("it waited until {election}"),
            _ => format!("{need}, and messages take time"),
        }
    }

    /// Of the replicas that were hindered or stopped, those whose faults have contributed.
    fn contributors(
        &self,
        hub: u16,
        (hindered, stopped): (Vec<u16>, Vec<u16>),
        spare: usize,
        period: (Mono, Mono),
    ) -> Vec<u16> {
        // A lost message can be made up for by another copy. A slow one can too, unless all are slow.
        let is_network = |node: &u16| {
            self.obstacle(hub, *node, period)
                .is_some_and(|it| matches!(it.action, Action::Network(_)))
        };
        let mattered = self.world.network().loss.numerator > 0
            || (hindered.len() <= spare && !hindered.iter().any(is_network));
        hindered.into_iter().chain(stopped.into_iter().filter(|_| mattered)).collect()
    }

    fn route(&self, record: &OperationRecord, replicas: &[u16], period: (Mono, Mono)) -> Route {
        let entry = record.node;
        let mut targets = self.stage.messages.forwarded(entry, period);
        if let Some(group) =
            self.stage.group_of(record.operation.key()).filter(|_| record.operation.is_strong())
        {
            targets = [period.0, period.1]
                .iter()
                .filter_map(|at| Some(self.latest_win(group, *at)?.node))
                .collect();
            targets.dedup();
        } else if replicas.contains(&entry) {
            targets.clear();
        } else if targets.is_empty() || !self.stage.shows(record.operation.key()) {
            // Only messages about the keys on the stage are followed. The first owner is the usual choice.
            let owners = self
                .world
                .layout()
                .map(|it| it.owners(it.ring.partition_of(record.operation.key())));
            let is_in_vain = |node: &u16| {
                !matches!(record.outcome, Some((at, _)) if at == record.called)
                    && replicas.contains(node)
            };
            let first =
                owners.and_then(|owners| self.world.index_of(*owners.first()?)).filter(is_in_vain);
            targets = first
                .filter(|node| self.may_have_trusted(entry, *node, period.0))
                .into_iter()
                .collect();
        }
        let (dead_ends, reached): (Vec<u16>, Vec<u16>) =
            targets.iter().partition(|it| self.is_stopped(entry, **it, period));
        Route { hub: reached.last().copied().unwrap_or(entry), dead_ends }
    }

    /// Whether a node had yet to notice that another one was out of reach.
    fn may_have_trusted(&self, node: u16, other: u16, at: Mono) -> bool {
        use kv_core::model::event::EventKind::{LinkDown, Suspected};
        let Some(fault) = self.obstacle(node, other, (at, at)) else { return true };
        let id = self.world.node_id(other);
        let mut events = self.events(fault.at, at).filter(|entry| entry.node == node);
        let suspects = || {
            self.stage.gossip_table(node).any(|row| {
                row.node == id && row.silent.0 > row.allowed.0 + (self.world.now() - at).0
            })
        };
        !events.any(|entry| matches!(entry.event.kind, LinkDown(it) | Suspected { node: it, .. } if it == id)) && !suspects()
    }

    /// How many replicas a request needs.
    fn needed(&self, record: &OperationRecord, hub: u16, replicas: usize) -> usize {
        let value =
            |setting| self.world.node(hub).map_or(1, |node| node.settings().get(setting)) as usize;
        match record.operation.keyspace() {
            Keyspace::Causal => 1,
            Keyspace::Strong => replicas / 2 + 1,
            Keyspace::Eventual if self.world.workload().quorum > 0 => {
                self.world.workload().quorum as usize
            }
            Keyspace::Eventual if is_read(record) => value(Setting::ReadQuorum),
            Keyspace::Eventual if record.by_context => value(Setting::WriteQuorum),
            Keyspace::Eventual => value(Setting::ReadQuorum).max(value(Setting::WriteQuorum)),
        }
    }

    /// For a causal request, the other replicas that gave its client writes which the hub does not have.
    fn causes_seen_at(&self, record: &OperationRecord, hub: u16) -> Vec<u16> {
        let is_causal = record.operation.keyspace() == Keyspace::Causal;
        let earlier = self
            .world
            .operations()
            .filter(|it| is_causal && it.client == record.client && it.number < record.number);
        let lacking = earlier.filter(|it| {
            let own = self.world.causal_version(hub, it.operation.key()).map(|own| own.rank());
            it.causal_version().is_some_and(|(seen, _)| own < Some(seen.rank()))
        });
        let mut nodes = self.stage.indices(&lacking.flat_map(sources).collect::<Vec<_>>());
        nodes.dedup();
        nodes.retain(|node| *node != hub);
        nodes
    }
}

/// Says which replicas a request needs.
fn need_of(record: &OperationRecord, replicas: &[u16]) -> String {
    let (key, replicas) = (text(record.operation.key()), names(replicas));
    match record.operation.keyspace() {
        Keyspace::Causal => format!("{key} needs one of {replicas}"),
        Keyspace::Eventual | Keyspace::Strong => format!("{key} needs a quorum among {replicas}"),
    }
}
