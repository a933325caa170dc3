//! Lets a script or a reader of the web page place simulated nodes in *regions*, such as `east` and `west`.
//!
//! Each pair of regions has a *distance*: the time that a message takes between them. The simulator knows nothing of
//! regions. It only lets a link have its own latency and loss, so this file sets these for each link between regions.

use kv_core::model::time::Micros;
use kv_sim::action::command::node_of;
use kv_sim::config::refuse;
use kv_sim::{Action, ActionRefused, LinkConfig, World};

use crate::lists::distinct;
use crate::words::{name, pairs, shortened};

/// The latency between new regions.
const DEFAULT_DISTANCE: Micros = Micros::from_millis(200);
/// The most nodes in a cluster with regions. In a larger one, the page does not draw all links.
const NODES_MAX: u16 = 9;
/// The most characters in the name of a region.
const NAME_MAX: usize = 16;

#[derive(Clone, Default)]
pub(crate) struct Regions {
    all: Vec<Region>,
    /// One distance for each pair of regions.
    distances: Vec<Distance>,
}

#[derive(Clone)]
struct Region {
    name: String,
    nodes: Vec<u16>,
}

#[derive(Clone)]
struct Distance {
    pair: Pair,
    /// The time that a message takes between the two regions.
    latency: Micros,
}

/// Two regions, by their indices in [`Regions::all`].
#[derive(Clone, Copy, PartialEq)]
struct Pair {
    lower: usize,
    higher: usize,
}

impl Pair {
    fn of(one: usize, other: usize) -> Self {
        Self { lower: one.min(other), higher: one.max(other) }
    }
}

impl Regions {
    // Reading and querying the regions.

    /// Reads pairs such as `east=n1-n2 west=n3`, or `zones` for the zones of the nodes.
    fn parse(world: &World, text: &str) -> Result<Self, ActionRefused> {
        if text.is_empty() {
            return Ok(Self::default());
        }
        if world.nodes() > NODES_MAX {
            return refuse(format!("only a cluster of at most {NODES_MAX} nodes can have regions"));
        }

        let all =
            if text == "zones" { regions_of_zones(world) } else { listed_regions(world, text)? };
        if all.len() < 2 {
            return refuse(
                "there must be at least two regions, as in `regions east=n1-n2 west=n3`",
            );
        }

        let mut distances = Vec::new();
        for higher in 0..all.len() {
            for lower in 0..higher {
                distances
                    .push(Distance { pair: Pair { lower, higher }, latency: DEFAULT_DISTANCE });
            }
        }
        Ok(Self { all, distances })
    }

    /// The name of a node's region.
    pub(crate) fn of(&self, node: u16) -> Option<&str> {
        Some(&self.all[self.index_of_node(node)?].name)
    }

    /// The time that a message takes between two nodes, if they are in different regions.
    pub(crate) fn between(&self, from: u16, to: u16) -> Option<Micros> {
        let pair = Pair::of(self.index_of_node(from)?, self.index_of_node(to)?);
        let distance = self.distances.iter().find(|distance| distance.pair == pair)?;
        Some(distance.latency)
    }

    /// The longest latency between two regions. `None` if there are none.
    pub(crate) fn longest(&self) -> Option<Micros> {
        self.distances.iter().map(|distance| distance.latency).max()
    }

    /// For drawing: the names of each pair of regions, and their latency in milliseconds.
    pub(crate) fn distances(&self) -> Vec<(String, String, u64)> {
        let name_at = |index: usize| self.all[index].name.clone();
        self.distances
            .iter()
            .map(|Distance { pair, latency }| {
                (name_at(pair.lower), name_at(pair.higher), latency.as_millis())
            })
            .collect()
    }

    /// The index of a node's region in `all`.
    fn index_of_node(&self, node: u16) -> Option<usize> {
        self.all.iter().position(|region| region.nodes.contains(&node))
    }

    /// The index of the region with this name.
    fn index_of_name(&self, name: &str) -> Result<usize, ActionRefused> {
        let index = self.all.iter().position(|region| region.name == name);
        index.ok_or_else(|| ActionRefused(format!("there is no region named {}", shortened(name))))
    }

    // Changing the regions, and the simulator's links with them.

    /// Replaces the regions. An empty text leaves none.
    pub(crate) fn divide(&mut self, world: &mut World, text: &str) -> Result<(), ActionRefused> {
        let regions = Self::parse(world, text)?;
        self.replace(world, regions)
    }

    /// Sets the latency between the two regions that `only_pair` names, or else between all.
    pub(crate) fn set_distance(
        &mut self,
        world: &mut World,
        only_pair: Option<(&str, &str)>,
        latency: Micros,
    ) -> Result<(), ActionRefused> {
        let wanted = match only_pair {
            Some((one, other)) => {
                Some(Pair::of(self.index_of_name(one)?, self.index_of_name(other)?))
            }
            None => None,
        };
        if self.all.is_empty() || wanted.is_some_and(|pair| pair.lower == pair.higher) {
            return refuse("a distance needs two regions");
        }

        let mut regions = self.clone();
        for distance in &mut regions.distances {
            if wanted.is_none_or(|pair| pair == distance.pair) {
                distance.latency = latency;
            }
        }
        self.replace(world, regions)
    }

    /// Copies the network's loss rate to the links between regions. These links have their own settings, so a change of
    /// the network's rate would not reach them otherwise.
    pub(crate) fn spread_loss(&self, world: &mut World) -> Result<(), ActionRefused> {
        let loss = world.network().loss;
        for (from, to) in links(world) {
            if self.between(from, to).is_some()
                && let Some(link) = world.link_config(from, to)
                && link.loss != loss
            {
                world.act(Action::Link { from, to, own: Some(LinkConfig { loss, ..link }) })?;
            }
        }
        Ok(())
    }

    /// Switches to the new `regions`, and updates the links whose distance changes. Other links keep what a reader has
    /// done to them.
    fn replace(&mut self, world: &mut World, regions: Self) -> Result<(), ActionRefused> {
        let loss = world.network().loss;
        let link = |latency| LinkConfig { latency_min: latency, latency_max: latency, loss };

        // Check all latencies first, so that an invalid one changes no link.
        for distance in &regions.distances {
            link(distance.latency).check()?;
        }

        for (from, to) in links(world) {
            let old_latency = self.between(from, to);
            let new_latency = regions.between(from, to);
            // Within a region, this is `None`: the link has no settings of its own, and follows the network's.
            let own = new_latency.map(link);
            if old_latency != new_latency && world.link_config(from, to) != own {
                world.act(Action::Link { from, to, own })?;
            }
        }
        *self = regions;
        Ok(())
    }
}

/// One region for each zone of the nodes.
fn regions_of_zones(world: &World) -> Vec<Region> {
    let zones = distinct((0..world.nodes()).map(|node| world.zone(node)).collect());

    let mut regions = Vec::new();
    for zone in zones.into_iter().filter(|zone| !zone.is_empty()) {
        let nodes = (0..world.nodes()).filter(|node| world.zone(*node) == zone).collect();
        regions.push(Region { name: zone.into(), nodes });
    }
    regions
}

/// Reads pairs such as `east=n1-n2 west=n3`. A dash separates nodes, and is no range: `n1-n3` does not include n2.
fn listed_regions(world: &World, text: &str) -> Result<Vec<Region>, ActionRefused> {
    let mut regions: Vec<Region> = Vec::new();
    for (label, list) in pairs(text)? {
        let nodes = distinct(list.split('-').map(node_of).collect::<Result<_, _>>()?);
        for &node in &nodes {
            let is_taken = regions.iter().any(|region| region.nodes.contains(&node));
            if node >= world.nodes() || is_taken {
                return refuse(format!("{} does not exist, or is in two regions", name(node)));
            }
        }

        let is_name_taken = regions.iter().any(|region| region.name == label);
        if !(1..=NAME_MAX).contains(&label.len()) || is_name_taken {
            return refuse(format!("each region needs its own name of at most {NAME_MAX} letters"));
        }
        regions.push(Region { name: label.into(), nodes });
    }
    Ok(regions)
}

/// The ends of all links, in both directions.
fn links(world: &World) -> impl Iterator<Item = (u16, u16)> + use<> {
    let nodes = world.nodes();
    (0..nodes)
        .flat_map(move |from| (0..nodes).map(move |to| (from, to)))
        .filter(|(from, to)| from != to)
}
