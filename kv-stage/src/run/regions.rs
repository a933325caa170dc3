//! Regions: named groups of nodes, with a latency between each pair. They only set the links of the simulator.

use kv_core::model::time::Micros;
use kv_sim::action::command::node_of;
use kv_sim::config::refuse;
use kv_sim::{Action, ActionRefused, LinkConfig, World};

use crate::lists::distinct;
use crate::words::{name, pairs, shortened};

/// The latency between new regions.
const DISTANCE: Micros = Micros::from_millis(200);
/// The most nodes: beyond that, the stage draws no cables.
const NODES_MAX: u16 = 9;
/// The most characters in the name of a region.
const NAME_MAX: usize = 16;

#[derive(Clone, Default)]
pub(crate) struct Regions {
    /// The name and the nodes of each.
    all: Vec<(String, Vec<u16>)>,
    /// The positions of each pair, the lower one first, and the time that a message takes between them.
    distances: Vec<((usize, usize), Micros)>,
}

impl Regions {
    /// Reads pairs such as `east=n1-n2 west=n3`, or `zones` for the zones of the nodes.
    fn parse(world: &World, text: &str) -> Result<Self, ActionRefused> {
        let mut all: Vec<(String, Vec<u16>)> = Vec::new();
        if world.nodes() > NODES_MAX && !text.is_empty() {
            return refuse(format!("only a cluster of at most {NODES_MAX} nodes can have regions"));
        } else if text == "zones" {
            for zone in distinct((0..world.nodes()).map(|node| world.zone(node)).collect()) {
                all.push((
                    zone.into(),
                    (0..world.nodes()).filter(|it| world.zone(*it) == zone).collect(),
                ));
            }
            all.retain(|(zone, _)| !zone.is_empty());
        } else {
            for (region, nodes) in pairs(text)? {
                let nodes = distinct(nodes.split('-').map(node_of).collect::<Result<_, _>>()?);
                let is_taken = |node: &u16| all.iter().any(|(_, nodes)| nodes.contains(node));
                if let Some(node) = nodes.iter().find(|it| **it >= world.nodes() || is_taken(it)) {
                    return refuse(format!("{} does not exist, or is in two regions", name(*node)));
                }
                if !(1..=NAME_MAX).contains(&region.len()) || all.iter().any(|it| it.0 == region) {
                    return refuse(format!(
                        "each region needs its own name of at most {NAME_MAX} letters"
                    ));
                }
                all.push((region.into(), nodes));
            }
        }
        if all.len() < 2 && !text.is_empty() {
            return refuse(
                "there must be at least two regions, as in `regions east=n1-n2 west=n3`",
            );
        }
        let distances =
            (0..all.len()).flat_map(|b| (0..b).map(move |a| ((a, b), DISTANCE))).collect();
        Ok(Self { all, distances })
    }

    /// The name of a node's region.
    pub(crate) fn of(&self, node: u16) -> Option<&str> {
        Some(&self.all[self.position(node)?].0)
    }

    /// The time that a message takes between two nodes, if they are in different regions.
    pub(crate) fn between(&self, from: u16, to: u16) -> Option<Micros> {
        let (a, b) = (self.position(from)?, self.position(to)?);
        self.distances.iter().find(|(pair, _)| *pair == (a.min(b), a.max(b))).map(|it| it.1)
    }

    /// The longest latency between two regions. `None` if there are none.
    pub(crate) fn longest(&self) -> Option<Micros> {
        self.distances.iter().map(|(_, latency)| *latency).max()
    }

    /// The names of each pair, and its latency in milliseconds.
    pub(crate) fn distances(&self) -> Vec<(String, String, u64)> {
        let named = |&((a, b), latency): &((usize, usize), Micros)| {
            (self.all[a].0.clone(), self.all[b].0.clone(), latency.as_millis())
        };
        self.distances.iter().map(named).collect()
    }

    fn position(&self, node: u16) -> Option<usize> {
        self.all.iter().position(|(_, nodes)| nodes.contains(&node))
    }

    fn named(&self, region: &str) -> Result<usize, ActionRefused> {
        let position = self.all.iter().position(|(name, _)| name == region);
        position
            .ok_or_else(|| ActionRefused(format!("there is no region named {}", shortened(region))))
    }

    /// Replaces the regions. An empty text leaves none.
    pub(crate) fn divide(&mut self, world: &mut World, text: &str) -> Result<(), ActionRefused> {
        let regions = Self::parse(world, text)?;
        self.replace(world, regions)
    }

    /// Sets the latency between two regions, or between all.
    pub(crate) fn set_distance(
        &mut self,
        world: &mut World,
        pair: Option<(&str, &str)>,
        latency: Micros,
    ) -> Result<(), ActionRefused> {
        let mut regions = self.clone();
        let wanted = match pair {
            Some((a, b)) => Some((regions.named(a)?, regions.named(b)?)),
            None => None,
        };
        if regions.all.is_empty() || wanted.is_some_and(|(a, b)| a == b) {
            return refuse("a distance needs two regions");
        }
        for (pair, distance) in &mut regions.distances {
            if wanted.is_none_or(|(a, b)| *pair == (a.min(b), a.max(b))) {
                *distance = latency;
            }
        }
        self.replace(world, regions)
    }

    /// Lets the links between regions lose as many messages as the network does now.
    pub(crate) fn spread_loss(&self, world: &mut World) -> Result<(), ActionRefused> {
        let loss = world.network().loss;
        let crossing = links(world).filter(|(from, to)| self.between(*from, *to).is_some());
        for (from, to) in crossing.collect::<Vec<_>>() {
            if let Some(own) = world.link_config(from, to).filter(|own| own.loss != loss) {
                world.act(Action::Link { from, to, own: Some(LinkConfig { loss, ..own }) })?;
            }
        }
        Ok(())
    }

    /// Changes the links whose distance changes. Other links keep what a reader has done to them.
    fn replace(&mut self, world: &mut World, regions: Self) -> Result<(), ActionRefused> {
        let loss = world.network().loss;
        let link = |latency| LinkConfig { latency_min: latency, latency_max: latency, loss };
        regions.distances.iter().try_for_each(|(_, latency)| link(*latency).check())?;
        for (from, to) in links(world).collect::<Vec<_>>() {
            let (old, new) = (self.between(from, to), regions.between(from, to));
            if old != new && world.link_config(from, to) != new.map(link) {
                world.act(Action::Link { from, to, own: new.map(link) })?;
            }
        }
        *self = regions;
        Ok(())
    }
}

/// The ends of all links, in both directions.
fn links(world: &World) -> impl Iterator<Item = (u16, u16)> + use<> {
    let nodes = world.nodes();
    (0..nodes)
        .flat_map(move |from| (0..nodes).map(move |to| (from, to)))
        .filter(|(from, to)| from != to)
}
