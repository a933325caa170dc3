//! The owners of a key, and whether their copies are current.

use kv_core::collections::Set;
use kv_core::model::ring::layout::Layout;
use kv_core::model::version::Dot;
use kv_sim::World;
use serde::Serialize;
use tsify::Tsify;

use crate::inspect::{known_keys, latest_layout, live_writes};
use crate::lines::Names;

/// An owner of a key.
#[derive(Clone, Debug, Serialize, Tsify)]
pub struct OwnerObject {
    /// The index of the node.
    pub node: u16,
    /// The state of its copy; `None` while the node is down or cannot read it.
    pub copy: Option<CopyState>,
}

/// How a copy of a key compares with those on all other running nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Tsify)]
#[serde(rename_all = "snake_case")]
pub enum CopyState {
    /// It holds all values that no later write has replaced, and no others.
    Current,
    /// It lacks one of these values, or holds one that was replaced.
    Old,
    /// The node stores nothing under the key, although there is a value.
    Missing,
}

/// The owners of a key under a layout, in their order.
pub(crate) fn owners(
    world: &World,
    layout: &Layout,
    key: &[u8],
    names: &Names,
) -> Vec<OwnerObject> {
    let copies: Vec<Vec<Dot>> =
        (0..world.nodes()).map(|node| live_writes(world, node, key)).collect();
    // A node that has seen a write, but does not hold its value, knows that it was replaced. This is how a
    // deleted value is recognized after its tombstone was removed.
    let is_replaced = |write: Dot| {
        let mut nodes = (0..).zip(&copies);
        nodes.any(|(node, copy)| !copy.contains(&write) && has_seen(world, node, key, write))
    };
    let all = copies.iter().flatten().copied();
    let current: Set<Dot> = all.filter(|write| !is_replaced(*write)).collect();
    let copy_on = |node: u16| {
        if !world.is_up(node) || world.is_lost(node, key) {
            None
        } else if current.iter().eq(&copies[usize::from(node)]) {
            Some(CopyState::Current)
        } else if world.object(node, key).is_some() {
            Some(CopyState::Old)
        } else {
            Some(CopyState::Missing)
        }
    };
    let owners = layout.owners(layout.ring.partition_of(key));
    let indices = owners.into_iter().filter_map(|owner| names.index(owner));
    indices.map(|node| OwnerObject { node, copy: copy_on(node) }).collect()
}

/// The share of the copies on running nodes that are current, from 0 to 1.
pub(crate) fn convergence(world: &World, names: &Names) -> f64 {
    let Some(layout) = latest_layout(world) else { return 1.0 };
    let keys = known_keys(world);
    let all = keys.iter().flat_map(|key| owners(world, &layout, key, names));
    let copies: Vec<CopyState> = all.filter_map(|owner| owner.copy).collect();
    let stale = copies.iter().filter(|copy| **copy != CopyState::Current).count();
    1.0 - stale as f64 / copies.len().max(1) as f64
}

fn has_seen(world: &World, node: u16, key: &[u8], write: Dot) -> bool {
    let running = world.node(node).zip(world.disk(node));
    running.is_some_and(|(node, disk)| node.has_seen(key, write, disk))
}

#[cfg(test)]
mod tests {
    use kv_core::collections;
    use kv_core::model::settings::Setting;
    use kv_core::model::time::Mono;
    use kv_sim::{Action, SimConfig};

    use super::CopyState::{Current, Missing, Old};
    use super::*;

    /// A cluster of three nodes, which own every key.
    fn start() -> World {
        let settings = vec![(Setting::AntiEntropyIntervalMs, 1_000)];
        let mut world =
            World::new(SimConfig { nodes: 3, settings, ..SimConfig::default() }).unwrap();
        play(&mut world, 10);
        world
    }

    fn play(world: &mut World, seconds: u64) {
        world.run_until(Mono(world.now().0 + seconds * 1_000_000), u64::MAX);
    }

    fn act(world: &mut World, command: &str) {
        let action = Action::parse(world, command).unwrap();
        world.act(action).unwrap();
    }

    /// The states of the copies on n1, n2 and n3.
    fn copies(world: &World) -> Vec<Option<CopyState>> {
        let mut owners = owners(world, &latest_layout(world).unwrap(), b"ours", &Names::of(world));
        collections::sort_by_key(&mut owners, |owner| owner.node);
        owners.iter().map(|owner| owner.copy).collect()
    }

    #[test]
    fn an_owner_that_was_down_has_a_missing_or_an_old_copy_until_it_is_repaired() {
        let mut world = start();
        for (value, stale) in [("first", Missing), ("second", Old)] {
            act(&mut world, "crash n3");
            play(&mut world, 5);
            act(&mut world, &format!("put n1 ours {value}"));
            play(&mut world, 5);
            assert_eq!(copies(&world), [Some(Current), Some(Current), None]);
            act(&mut world, "restart n3");
            assert_eq!(copies(&world), [Some(Current), Some(Current), Some(stale)]);
            play(&mut world, 30);
            assert_eq!(copies(&world), [Some(Current); 3]);
        }
    }

    #[test]
    fn a_deleted_value_is_old_even_after_its_tombstone_was_removed() {
        let mut world = start();
        act(&mut world, "put n1 ours value");
        play(&mut world, 5);
        act(&mut world, "crash n3");
        play(&mut world, 5);
        act(&mut world, "delete n1 ours");
        play(&mut world, 30);
        assert_eq!([0, 1].map(|node| world.object(node, b"ours")), [None, None]);
        act(&mut world, "restart n3");
        assert_eq!(copies(&world), [Some(Current), Some(Current), Some(Old)]);
    }
}
