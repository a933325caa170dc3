//! Large clusters send little while they are idle, and still recover from faults that begin then.

use std::collections::BTreeSet;

use kv_core::model::id::ShardId;
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;
use kv_core::raft::RaftRole;
use kv_sim::nemesis::Nemesis;
use kv_sim::trial::{self, Plan, Requirements, Schedule};
use kv_sim::{Action, InFlight, SimConfig, World};

use crate::{act, pass, test_or_soak};

const NODES: u16 = 20;

fn idle_cluster(seed: u64) -> World {
    let mut world = World::new(SimConfig { nodes: NODES, seed, ..SimConfig::default() }).unwrap();
    pass(&mut world, 12_000 + 330 * seed);
    world
}

/// The messages of one kind that are sent in the next four seconds.
fn messages(world: &mut World, kind: &str) -> Vec<InFlight> {
    let mut sent = Vec::new();
    for _ in 0..4_000 {
        let since = world.now();
        pass(world, 1);
        sent.extend(
            world
                .in_flight()
                .filter(|message| message.kind == kind && since < message.sent)
                .cloned(),
        );
    }
    sent
}

/// The directions in which members gossip.
fn gossip(world: &mut World) -> BTreeSet<(u16, u16)> {
    messages(world, "heartbeats").iter().map(|message| (message.from, message.to)).collect()
}

/// The leaders of the metadata group and of the shard, with their terms.
fn leaders(world: &World) -> Vec<(u16, u64)> {
    let led_by = |node| {
        let groups = world.view(node).into_iter().flat_map(|view| view.groups);
        groups.filter(|group| group.role == RaftRole::Leader).map(move |group| (node, group.term.0))
    };
    (0..NODES).flat_map(led_by).collect()
}

/// The members that a node trusts, including itself.
fn trusted(world: &World, node: u16) -> usize {
    1 + world.view(node).unwrap().peers.iter().filter(|peer| peer.alive).count()
}

#[test]
#[ignore = "slow"]
fn an_idle_cluster_uses_few_links_and_its_groups_sleep() {
    let mut world = idle_cluster(1);
    let before = leaders(&world);
    assert!((40..=60).contains(&gossip(&mut world).len()));

    // Answers to one heartbeat leave at different times, so a count that begins among them could include a third one.
    while world.in_flight().any(|message| message.kind == "sleep") {
        pass(&mut world, 1);
    }
    // Each of the 21 followers gets two heartbeats and answers them. Awake, they would get forty.
    let raft = messages(&mut world, "heartbeat_reply").len();
    assert!((19..=42).contains(&raft), "{raft}");
    assert_eq!(leaders(&world), before);
}

#[test]
#[ignore = "slow"]
fn a_sleeping_leader_is_replaced_if_it_crashes_or_is_cut_off() {
    for seed in 1..=6 {
        let idle = idle_cluster(seed);
        let (node, _) = leaders(&idle)[0];
        let groups = (0..NODES).map(|other| u8::from(other == node)).collect();
        for (fault, millis) in
            [(Action::Crash { node }, 2_200), (Action::Partition { groups }, 5_200)]
        {
            let mut world = idle.clone();
            world.act(fault).unwrap();
            // A split vote would take another election timeout.
            pass(&mut world, millis + 2_000);
            let now = leaders(&world);
            assert!(
                now.len() == 2 && now.iter().all(|(leader, _)| *leader != node),
                "seed {seed}: {now:?}"
            );
        }
    }
}

#[test]
#[ignore = "slow"]
fn followers_that_restart_do_not_depose_a_sleeping_leader() {
    let mut world = idle_cluster(1);
    let before = leaders(&world);
    for node in (0..NODES).filter(|node| before.iter().all(|(leader, _)| leader != node)) {
        world.act(Action::Crash { node }).unwrap();
        world.act(Action::Restart { node }).unwrap();
        pass(&mut world, 3_100);
        assert!(world.view(node).unwrap().groups.iter().all(|group| group.leader.is_some()));
    }
    assert_eq!(leaders(&world), before);
}

#[test]
#[ignore = "slow"]
fn members_on_the_same_side_of_a_partition_trust_each_other() {
    let idle = idle_cluster(1);
    for sides in [2, 4, 5] {
        let mut world = idle.clone();
        let groups = (0..sides).cycle().take(NODES.into()).collect();
        world.act(Action::Partition { groups }).unwrap();
        pass(&mut world, 10_000);
        let size = usize::from(NODES) / usize::from(sides);
        for node in 0..NODES {
            assert_eq!(trusted(&world, node), size, "{node} of {sides} sides");
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_member_that_is_cut_off_from_its_partners_finds_others() {
    let mut idle = idle_cluster(1);
    let directions = gossip(&mut idle);
    for (outgoing, incoming) in [(true, false), (false, true), (true, true)] {
        let mut world = idle.clone();
        for &(from, to) in &directions {
            if (outgoing && from == 7) || (incoming && to == 7) {
                world.act(Action::Cut { from, to }).unwrap();
            }
        }
        pass(&mut world, 10_000);
        for _ in 0..40 {
            pass(&mut world, 500);
            let all_trust = (0..NODES).all(|node| trusted(&world, node) == usize::from(NODES));
            assert!(all_trust, "outgoing: {outgoing}, incoming: {incoming}");
        }
    }
}

/// Slow disks flush only about a dozen of the values of that check in a second, however many nodes send them.
#[test]
#[ignore = "slow"]
fn the_check_of_a_full_disk_does_not_overload_a_large_cluster() {
    let sync = Micros::from_millis(20);
    let mut world = World::new(SimConfig { nodes: NODES, sync, ..SimConfig::default() }).unwrap();
    pass(&mut world, 5_000);
    world.act(Action::Fill { node: 3, free: 0 }).unwrap();

    let schedule = Schedule::of(&world.run());
    let report = trial::of_schedule(&schedule, &Requirements::default()).unwrap();
    assert_eq!(report.violation, None);
    let is_put = |action: &Action| action.to_string().contains("strong_put");
    let puts = report.run.actions.iter().filter(|timed| is_put(&timed.action)).count();
    assert!(usize::from(NODES) <= puts, "only {puts} nodes were asked to write");
}

#[test]
fn a_tenth_of_every_search_has_thirteen_nodes_or_more() {
    let is_large = |seed: &u64| Nemesis::new(*seed, &Plan::default()).config().nodes >= 13;
    for first in (0..1_000).step_by(10) {
        assert_eq!((first..first + 10).filter(is_large).count(), 1, "from seed {first}");
    }
    // Some tests try only every eighth seed.
    assert_eq!((0..80).step_by(8).filter(is_large).count(), 1);
}

#[test]
fn one_varied_run_in_two_hundred_has_thirty_to_fifty_nodes() {
    let plan = Plan { varied: true, ..Plan::default() };
    let nodes_of = |seed| Nemesis::new(seed, &plan).config().nodes;
    let huge: Vec<u16> = (1_000..3_000).map(nodes_of).filter(|nodes| *nodes > 16).collect();
    assert_eq!(huge.len(), 10);
    assert!(huge.iter().all(|nodes| (30..=50).contains(nodes)), "{huge:?}");
}

#[test]
#[ignore = "slow"]
fn clusters_of_thirty_and_fifty_recover_from_crashes_and_cuts() {
    let faults = "crash,cut".parse().unwrap();
    for (nodes, seeds) in [(30, test_or_soak(3, 60)), (50, test_or_soak(1, 10))] {
        let plan = Plan { nodes: Some(nodes), faults, varied: true, ..Plan::default() };
        for seed in 1..=seeds {
            let violation = trial::of_seed(seed, &plan).unwrap().violation;
            assert_eq!(violation, None, "seed {seed} with {nodes} nodes");
        }
    }
}

/// Large clusters build up such a backlog by themselves on the narrowest links. One large value does it here.
#[test]
#[ignore = "slow"]
fn the_time_for_recovery_begins_when_a_narrow_link_has_delivered_its_backlog() {
    let mut world = World::new(SimConfig { nodes: 3, ..SimConfig::default() }).unwrap();
    pass(&mut world, 5_000);
    world.act(Action::Bandwidth { per_second: 1_024, queue: 1 << 20 }).unwrap();
    act(&mut world, &format!("put n1 k {}", "v".repeat(60_000)));
    pass(&mut world, 500);

    let schedule = Schedule::of(&world.run());
    let report = trial::of_schedule(&schedule, &Requirements::default()).unwrap();
    assert_eq!(report.violation, None);
}

#[test]
#[ignore = "slow"]
fn a_member_that_leads_nothing_leaves_a_shard_without_waiting_for_its_rare_review() {
    let holds_shard = |world: &World, node| {
        let groups = world.view(node).unwrap().groups;
        groups.iter().any(|group| group.group == ShardId(0).group())
    };

    for seed in 1..=4 {
        let mut world = idle_cluster(seed);
        let changes =
            vec![(Setting::ReadQuorum, 1), (Setting::WriteQuorum, 1), (Setting::Replicas, 1)];
        world.act(Action::Set { node: 0, changes }).unwrap();

        let has_moved = |world: &World| {
            let layout = world.layout().unwrap();
            layout.holders(ShardId(0)).count() == 1 && layout.shards[0].settled
        };
        let deadline = world.now() + Micros::from_millis(30_000);
        while !has_moved(&world) {
            assert!(world.now() < deadline, "seed {seed}: the shard does not move");
            pass(&mut world, 10);
        }

        pass(&mut world, 1_000);
        let holders = (0..NODES).filter(|node| holds_shard(&world, *node)).count();
        assert_eq!(holders, 1, "seed {seed}");
    }
}
