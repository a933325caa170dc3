//! Explains why a request was refused, late or never answered.
//!
//! A request needs its node, the way from there to a coordinator or leader, and a quorum. Only the faults of the first
//! of these that was lacking are named. If a quorum was lacking, all faults that took a copy away have contributed,
//! even if fewer would have been enough.

use kv_core::model::Keyspace;
use kv_core::model::settings::Setting;
use kv_core::model::time::Mono;
use kv_sim::{Action, OperationRecord};

use super::obstacles::{Harm, Period, add_obstacles, harm_between, is_stopped, obstacle};
use super::trace::{add_event, events_between, latest_win};
use crate::run::answer::cause;
use crate::run::answer_anomalies::{is_read, sources};
use crate::run::{Explanation, Sight};
use crate::words::{listed, name, names, text};

/// The way of a request.
struct Route {
    /// The node that asked the replicas, or would have.
    hub: u16,
    /// The nodes to which the request was passed in vain.
    dead_ends: Vec<u16>,
}

pub(super) fn why_held_up(
    sight: &Sight<'_>,
    chain: &mut Explanation,
    record: &OperationRecord,
) -> String {
    let (entry, period) = (record.node, (record.called, end(sight, record)));
    if is_stopped(sight, entry, entry, period) {
        let own = add_obstacles(sight, chain, entry, &[entry], period);
        return format!("it asked {}, but {}", name(entry), listed(&own));
    }
    let (replicas, key) = (replicas(sight, record), text(record.operation.key()));
    let Route { hub, dead_ends } = route(sight, record, &replicas, period);
    let suffers = |node, harm| harm_between(sight, hub, node, period) == Some(harm);
    let harmed = |harm| replicas.iter().copied().filter(|it| suffers(*it, harm)).collect();
    let (stopped, hindered): (Vec<u16>, Vec<u16>) = (harmed(Harm::Stops), harmed(Harm::Hinders));
    let spare = replicas.len().saturating_sub(needed(sight, record, hub, replicas.len()));
    let group =
        sight.cluster.group_of(record.operation.key()).filter(|_| record.operation.is_strong());
    let won =
        group.and_then(|group| latest_win(sight, group, period.1)).filter(|won| won.at > period.0);
    let election = won.map(|won| add_event(sight, chain, won));
    chain.nodes.extend(replicas.iter().copied());
    let need = need_of(record, &replicas);
    if stopped.len() > spare {
        let faults = add_obstacles(sight, chain, hub, &stopped, period);
        return format!("{need}, but {}", listed(&faults));
    }
    if !dead_ends.is_empty() {
        let faults = listed(&add_obstacles(sight, chain, entry, &dead_ends, period));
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
    let faults = add_obstacles(sight, chain, hub, &causes_seen_at(sight, record, hub), period);
    if !faults.is_empty() {
        let (hub, faults) = (name(hub), listed(&faults));
        return format!("{hub} lacked a write that the client had seen, because {faults}");
    }
    let mut faults = add_obstacles(sight, chain, entry, &[hub], period);
    if stopped.len() + hindered.len() > spare {
        let nodes = contributors(sight, hub, (hindered, stopped), spare, period);
        faults.extend(add_obstacles(sight, chain, hub, &nodes, period));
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
    sight: &Sight<'_>,
    hub: u16,
    (hindered, stopped): (Vec<u16>, Vec<u16>),
    spare: usize,
    period: Period,
) -> Vec<u16> {
    // A lost message can be made up for by another copy. A slow one can too, unless all are slow.
    let is_network = |node: &u16| {
        obstacle(sight, hub, *node, period)
            .is_some_and(|it| matches!(it.action, Action::Network(_)))
    };
    let mattered = sight.world.network().loss.numerator > 0
        || (hindered.len() <= spare && !hindered.iter().any(is_network));
    hindered.into_iter().chain(stopped.into_iter().filter(|_| mattered)).collect()
}

fn route(sight: &Sight<'_>, record: &OperationRecord, replicas: &[u16], period: Period) -> Route {
    let Sight { cluster, world, .. } = *sight;
    let entry = record.node;
    let mut targets = sight.messages.forwarded(entry, period);
    if let Some(group) =
        cluster.group_of(record.operation.key()).filter(|_| record.operation.is_strong())
    {
        targets = [period.0, period.1]
            .iter()
            .filter_map(|at| Some(latest_win(sight, group, *at)?.node))
            .collect();
        targets.dedup();
    } else if replicas.contains(&entry) {
        targets.clear();
    } else if targets.is_empty() || !cluster.shows(record.operation.key()) {
        // Only messages about the keys on the stage are followed. The first owner is the usual choice.
        let owners =
            world.layout().map(|it| it.owners(it.ring.partition_of(record.operation.key())));
        let is_in_vain = |node: &u16| {
            !matches!(record.outcome, Some((at, _)) if at == record.called)
                && replicas.contains(node)
        };
        let first = owners.and_then(|owners| world.index_of(*owners.first()?)).filter(is_in_vain);
        targets = Vec::from_iter(first.filter(|it| may_have_trusted(sight, entry, *it, period.0)));
    }
    let (dead_ends, reached): (Vec<u16>, Vec<u16>) =
        targets.iter().partition(|it| is_stopped(sight, entry, **it, period));
    Route { hub: reached.last().copied().unwrap_or(entry), dead_ends }
}

/// Whether a node had yet to notice that another one was out of reach.
fn may_have_trusted(sight: &Sight<'_>, node: u16, other: u16, at: Mono) -> bool {
    use kv_core::model::event::EventKind::{LinkDown, Suspected};
    let Some(fault) = obstacle(sight, node, other, (at, at)) else { return true };
    let id = sight.world.node_id(other);
    let mut events = events_between(sight, fault.at, at).filter(|entry| entry.node == node);
    let mut rows = sight.cluster.gossip_table(node).filter(|row| row.node == id);
    let suspects = rows.any(|row| row.silent.0 > row.allowed.0 + (sight.world.now() - at).0);
    !suspects
        && !events.any(
            |it| matches!(it.event.kind, LinkDown(node) | Suspected { node, .. } if node == id),
        )
}

/// How many replicas a request needs.
fn needed(sight: &Sight<'_>, record: &OperationRecord, hub: u16, replicas: usize) -> usize {
    let Sight { world, .. } = *sight;
    let value = |setting| world.node(hub).map_or(1, |node| node.settings().get(setting)) as usize;
    match record.operation.keyspace() {
        Keyspace::Causal => 1,
        Keyspace::Strong => replicas / 2 + 1,
        Keyspace::Eventual if world.workload().quorum > 0 => world.workload().quorum as usize,
        Keyspace::Eventual if is_read(record) => value(Setting::ReadQuorum),
        Keyspace::Eventual if record.by_context => value(Setting::WriteQuorum),
        Keyspace::Eventual => value(Setting::ReadQuorum).max(value(Setting::WriteQuorum)),
    }
}

/// For a causal request, the other replicas that gave its client writes which the hub does not have.
fn causes_seen_at(sight: &Sight<'_>, record: &OperationRecord, hub: u16) -> Vec<u16> {
    let is_causal = record.operation.keyspace() == Keyspace::Causal;
    let earlier = sight
        .world
        .operations()
        .filter(|it| is_causal && it.client == record.client && it.number < record.number);
    let lacking = earlier.filter(|it| {
        let own = sight.world.causal_version(hub, it.operation.key()).map(|own| own.rank());
        it.causal_version().is_some_and(|(seen, _)| own < Some(seen.rank()))
    });
    let mut nodes = sight.cluster.indices(&lacking.flat_map(sources).collect::<Vec<_>>());
    nodes.dedup();
    nodes.retain(|node| *node != hub);
    nodes
}

/// Says which replicas a request needs.
fn need_of(record: &OperationRecord, replicas: &[u16]) -> String {
    let (key, replicas) = (text(record.operation.key()), names(replicas));
    match record.operation.keyspace() {
        Keyspace::Causal => format!("{key} needs one of {replicas}"),
        Keyspace::Eventual | Keyspace::Strong => format!("{key} needs a quorum among {replicas}"),
    }
}

pub(super) fn replicas(sight: &Sight<'_>, record: &OperationRecord) -> Vec<u16> {
    sight.world.replicas(record.operation.keyspace(), record.operation.key())
}

pub(super) fn end(sight: &Sight<'_>, record: &OperationRecord) -> Mono {
    record.outcome.as_ref().map_or_else(|| sight.world.now(), |(at, _)| *at)
}
