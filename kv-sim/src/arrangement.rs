//! Gives a simulated cluster the layout of a real one.
//!
//! Who owns what depends on the names of the members and on their history, so the same members are not enough. The
//! simulator stops all nodes, and writes the layout into the folder of the first, as a recovery does. No data moves
//! with it, so this must happen before any is written.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;

use kv_core::collections::{Map, Set};
use kv_core::model::id::{Epoch, NodeId};
use kv_core::model::ring::layout::Layout;
use kv_core::model::ring::sharding::ShardingChange;
use kv_core::model::ring::{Placement, Ring};
use kv_core::node::survivor::{RecoveryError, Survivor};
use kv_core::storage::StoreOptions;
use serde::{Deserialize, Serialize};

use crate::World;
use crate::action::command::{Pairs, name, node_of};
use crate::config::{ActionRefused, refuse};

/// Where the nodes are, and what each of them stores.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arrangement {
    /// The weight and the zone of each node.
    pub placements: Vec<Placement>,
    /// The node that claims each partition of `eventual`.
    pub ring: Vec<u16>,
    /// The replicas of each shard of `strong`.
    pub strong: Vec<Vec<u16>>,
    /// The replicas of each shard of `causal`. If there are none, that keyspace stays as it is.
    pub causal: Vec<Vec<u16>>,
}

impl Arrangement {
    /// Parses pairs such as `members=1:east,2:west ring=n1,n2,… strong=n1-n2 causal=n1-n2`.
    pub(crate) fn parse(pairs: &Pairs<'_>) -> Result<Self, ActionRefused> {
        let mut arrangement = Self::default();
        for (part, list) in pairs {
            for item in list.split(',').filter(|item| !item.is_empty()) {
                let nodes = || item.split('-').map(node_of).collect::<Result<_, _>>();
                match (*part, item.split_once(':').map(|(weight, zone)| (weight.parse(), zone))) {
                    ("members", Some((Ok(weight), zone))) => {
                        arrangement.placements.push(Placement { weight, zone: zone.into() })
                    }
                    ("ring", None) => arrangement.ring.push(node_of(item)?),
                    ("strong", None) => arrangement.strong.push(nodes()?),
                    ("causal", None) => arrangement.causal.push(nodes()?),
                    _ => return refuse(format!("arrange does not understand {part}={item}")),
                }
            }
        }
        Ok(arrangement)
    }

    /// The layout with this arrangement, if it fits the cluster.
    fn applied_to(&self, mut layout: Layout, ids: &[NodeId]) -> Option<Layout> {
        let id = |node: &u16| ids.get(usize::from(*node)).copied();
        let sets = |lists: &[Vec<u16>]| -> Option<Vec<Set<NodeId>>> {
            lists.iter().map(|it| it.iter().map(id).collect()).collect()
        };
        let sizes =
            [self.placements.len(), layout.members.len(), self.ring.len(), self.strong.len()];
        if sizes != [ids.len(), ids.len(), layout.ring.partitions().into(), layout.shards.len()]
            || !layout.is_settled()
        {
            return None;
        }
        let placements: Map<NodeId, Placement> =
            ids.iter().copied().zip(self.placements.clone()).collect();
        for (node, placement) in &placements {
            let is_plain =
                placement.zone.chars().all(|it| it.is_alphanumeric() || "-_.".contains(it));
            layout
                .members
                .get_mut(node)
                .filter(|_| is_plain && placement.check().is_ok())?
                .placement = placement.clone();
        }
        layout.epoch = Epoch(layout.epoch.0 + 1);
        layout.ring =
            Ring::with_claimants(self.ring.iter().map(id).collect::<Option<_>>()?, &placements);
        for (shard, replicas) in layout.shards.iter_mut().zip(sets(&self.strong)?) {
            (shard.replicas, shard.since, shard.settled) = (replicas, layout.epoch, false);
        }
        if !self.causal.is_empty() {
            layout.causal =
                layout.sharding_after(&ShardingChange::Assign(sets(&self.causal)?)).ok()?;
        }
        Some(layout)
    }
}

impl fmt::Display for Arrangement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = |nodes: &[u16], separator| {
            nodes.iter().copied().map(name).collect::<Vec<_>>().join(separator)
        };
        let members: Vec<String> =
            self.placements.iter().map(|it| format!("{}:{}", it.weight, it.zone)).collect();
        write!(f, "members=\"{}\" ring=\"{}\"", members.join(","), nodes(&self.ring, ","))?;
        [("strong", &self.strong), ("causal", &self.causal)].into_iter().try_for_each(
            |(part, shards)| {
                write!(
                    f,
                    " {part}=\"{}\"",
                    shards.iter().map(|it| nodes(it, "-")).collect::<Vec<_>>().join(",")
                )
            },
        )
    }
}

impl World {
    /// Checks that the cluster can be given an arrangement now.
    pub(crate) fn check_arrangement(&self, arrangement: &Arrangement) -> Result<(), ActionRefused> {
        if !self.actions.is_empty() || self.operations().next().is_some() {
            return refuse("arrange must come before all other actions and requests");
        }
        self.clone().arrange(arrangement)
    }

    pub(crate) fn arrange(&mut self, arrangement: &Arrangement) -> Result<(), ActionRefused> {
        let failed = |error: RecoveryError| ActionRefused(error.to_string());
        let ids: Vec<NodeId> = self.machines.iter().map(|machine| machine.id).collect();
        let layout = self.layout().cloned().and_then(|layout| arrangement.applied_to(layout, &ids));
        let Some(layout) = layout else {
            return refuse(
                "arrange needs a settled cluster, and a valid entry for each of its nodes, partitions and shards",
            );
        };
        (0..self.nodes()).for_each(|node| self.crash(node));
        let first = &mut self.machines[0];
        let mut survivor =
            Survivor::read(StoreOptions::SIMULATED, &first.release, &first.disk).map_err(failed)?;
        survivor.layout = layout;
        survivor.recover(&ids.into_iter().collect(), 0, &mut first.disk).map_err(failed)?;
        for (node, placement) in (0..).zip(&arrangement.placements) {
            self.machines[usize::from(node)].placement = placement.clone();
            self.start(node);
        }
        Ok(())
    }
}
