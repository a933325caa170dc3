//! Gossip in large clusters: news spreads quickly, and healthy nodes are not suspected.

use kv_core::model::settings::Setting;
use kv_sim::{Action, SimConfig, World};

use crate::{act, pass};

fn cluster(nodes: u16) -> World {
    let mut world = World::new(SimConfig { nodes, ..SimConfig::default() }).unwrap();
    pass(&mut world, 8_000);
    world
}

/// How often an event has happened on all running nodes together.
fn count(world: &World, event: &str) -> u64 {
    let views = (0..world.nodes()).filter_map(|node| world.view(node));
    views.filter_map(|view| view.counters.get(event).copied()).sum()
}

#[test]
#[ignore = "slow"]
fn a_hundred_nodes_with_slow_links_do_not_suspect_each_other() {
    let mut world = cluster(100);
    act(&mut world, "network latency=220ms");
    pass(&mut world, 30_000);
    assert_eq!(count(&world, "suspected"), 0);
}

#[test]
#[ignore = "slow"]
fn a_heartbeat_reaches_a_hundred_nodes_within_five_rounds() {
    let mut world = cluster(100);
    world.act(Action::Pause { node: 99 }).unwrap();
    pass(&mut world, 10_000);
    assert_eq!(count(&world, "suspected"), 99);
    world.act(Action::Resume { node: 99 }).unwrap();
    pass(&mut world, 5 * Setting::GossipIntervalMs.spec().default);
    assert_eq!(count(&world, "trusted"), 99);
}

#[test]
#[ignore = "slow"]
fn changing_the_settings_of_gossip_causes_no_suspicion() {
    let mut world = cluster(30);
    for (node, interval) in (0..).zip([20_000, 100, 3_000, 200]) {
        let changes =
            vec![(Setting::GossipIntervalMs, interval), (Setting::GossipAllowedMs, 5 * interval)];
        world.act(Action::Set { node, changes }).unwrap();
        pass(&mut world, 10_000);
        assert_eq!(count(&world, "suspected"), 0, "with an interval of {interval} ms");
    }
}
