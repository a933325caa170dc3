//! Tests of the simulated world: the same configuration and actions give the same run, however it is played.

use std::collections::BTreeSet;

use kv_core::model::error::RequestError;
use kv_core::model::event::EventKind;
use kv_core::model::id::FileId;
use kv_core::model::settings::Setting;
use kv_core::model::time::{Micros, Mono};
use kv_core::primitives::rng::{Ratio, Rng};
use kv_sim::nemesis::{self, Nemesis};
use kv_sim::trial::Plan;
use kv_sim::{
    Action, NetworkConfig, OperationRecord, Run, SimConfig, TimedAction, Workload, World,
    share_link,
};

use crate::{act, pass};

const SECOND: u64 = 1_000_000;

fn busy(seed: u64) -> SimConfig {
    let workload = Workload { per_second: 100, ..Workload::default() };
    SimConfig { seed, workload, ..SimConfig::default() }
}

fn world(config: SimConfig) -> World {
    World::new(config).unwrap()
}

fn after_seconds(seconds: u64, config: SimConfig) -> World {
    let mut world = world(config);
    world.run_until(Mono(seconds * SECOND), u64::MAX);
    world
}

/// Numbers that are equal only if two worlds took the same course.
fn state(world: &World) -> (Mono, u64, u64, u64) {
    (world.now(), world.steps(), world.hash(), world.trace_len())
}

#[test]
#[ignore = "slow"]
fn nodes_that_join_together_share_a_few_layout_changes() {
    const NODES: u16 = 50;
    let mut world = world(SimConfig { nodes: NODES, ..SimConfig::default() });
    let mut seen = 0;
    let mut layouts = 0;
    let changes = |kind: &EventKind| matches!(kind, EventKind::LayoutChanged { .. });
    // In a cluster of this size, members delay their reports by 1.5 s in each of the two stages of the move.
    while world.now() < Mono(6 * SECOND) {
        world.run_until(Mono(6 * SECOND), 100);
        layouts += world.trace_since(seen).filter(|entry| changes(&entry.event.kind)).count();
        seen = world.trace_len();
    }
    for node in 0..NODES {
        let layout = world.view(node).unwrap().layout.unwrap();
        assert_eq!((layout.members.len(), layout.moving), (usize::from(NODES), None));
    }
    let each = layouts as u64 / u64::from(NODES);
    assert!((1..=12).contains(&each), "each of {NODES} nodes wrote {each} layouts");
}

#[test]
#[ignore = "slow"]
fn equal_seeds_give_equal_runs_and_other_seeds_other_runs() {
    let hash = |seed| nemesis::run(seed, 30).unwrap().hash();
    assert_eq!(hash(1), hash(1));
    assert_ne!(hash(1), hash(2));
}

#[test]
#[ignore = "slow"]
fn a_run_is_the_same_at_once_in_slices_and_event_by_event() {
    let until = Mono(5 * SECOND);
    let mut at_once = world(busy(1));
    assert!(at_once.run_until(until, u64::MAX));

    let mut sliced = world(busy(1));
    for slice in 1..=300 {
        assert!(sliced.run_until(Mono(until.0 * slice / 300), u64::MAX));
    }
    assert_eq!(state(&sliced), state(&at_once));

    let mut bounded = world(busy(1));
    while !bounded.run_until(until, 7) {}
    assert_eq!(state(&bounded), state(&at_once));

    let mut stepped = world(busy(1));
    while stepped.steps() < at_once.steps() {
        assert!(stepped.step() <= until);
    }
    assert_eq!(stepped.hash(), at_once.hash());
}

#[test]
fn a_clone_takes_the_same_course_if_it_gets_the_same_actions() {
    let mut world = after_seconds(1, busy(2));
    let mut clone = world.clone();
    for world in [&mut world, &mut clone] {
        world.act(Action::Crash { node: 2 }).unwrap();
        world.run_until(Mono(2 * SECOND), u64::MAX);
    }
    assert_eq!(state(&clone), state(&world));
    act(&mut world, "get n1 k1");
    assert_ne!(state(&clone), state(&world));
}

/// Actions can happen at any moment, even between two simultaneous events.
#[test]
#[ignore = "slow"]
fn an_interactive_run_can_be_replayed_from_its_share_link() {
    for seed in 0..20 {
        let mut rng = Rng::new(seed);
        let mut nemesis = Nemesis::new(seed, &Plan::default());
        let latency_min = Micros(50);
        let latency_max = Micros(100);
        let config = NetworkConfig { latency_min, latency_max, ..NetworkConfig::default() };
        let mut live = world(SimConfig { network: config, ..nemesis.config() });
        for _ in 0..30 {
            for _ in 0..rng.below(200) {
                live.step();
            }
            let node = rng.below(u64::from(live.nodes())) as u16;
            act(&mut live, &format!("get n{} k1", node + 1));
            nemesis.play_round(&mut live);
            for _ in 0..rng.below(3) {
                live.step();
            }
        }
        let run = live.run();
        let text = share_link::encode(&run);
        let linked = share_link::decode(&text).unwrap().run;
        assert_eq!(linked, run);
        let mut replayed = World::replay(&linked).unwrap();
        assert_eq!(state(&replayed), state(&live), "seed {seed}");
        assert_eq!(replayed.actions(), live.actions());
        // Both continue in the same way.
        pass(&mut replayed, 1_000);
        pass(&mut live, 1_000);
        assert_eq!(state(&replayed), state(&live), "seed {seed}");
    }
}

#[test]
fn a_run_that_ends_between_two_events_can_be_replayed_in_slices() {
    let mut recorded = after_seconds(1, busy(3));
    recorded.act(Action::Crash { node: 1 }).unwrap();
    (0..777).for_each(|_| _ = recorded.step());
    let run = recorded.run();
    let mut replayed = world(busy(3));
    while !replayed.go_on_replaying(&run, 100).unwrap() {}
    assert_eq!(state(&replayed), state(&recorded));
}

#[test]
#[ignore = "slow"]
fn an_added_node_joins_and_no_request_fails() {
    let mut world = after_seconds(5, busy(4));
    let added = world.nodes();
    world.act(Action::Add).unwrap();
    world.run_until(Mono(10_000_000), u64::MAX);
    let layout = world.layout().unwrap();
    assert!(layout.is_settled() && layout.members.contains_key(&world.node_id(added)));
    let later = || world.operations().filter(|record| record.called > Mono(5_000_000));
    assert!(later().any(|record| record.node == added));
    assert!(later().all(|record| !matches!(record.outcome, Some((_, Err(_))))));
    assert_eq!(World::replay(&world.run()).unwrap().hash(), world.hash());
}

#[test]
fn looking_at_a_key_does_not_use_up_a_misread() {
    let workload = Workload { clients: 20, per_second: 500, keys: 1_000, ..Workload::default() };
    let mut world = world(SimConfig { nodes: 3, workload, ..SimConfig::default() });
    while world.act(Action::Misread { node: 0 }).is_err() {
        world.run_until(world.now() + Micros(100_000), u64::MAX);
    }
    let found = (1..=1_000).filter_map(|key| world.object(0, format!("k{key}").as_bytes()));
    assert!(found.count() > 0 && world.disk(0).unwrap().will_misread());
}

/// Loss and latency change only when the requests are sent, because a client waits for each answer.
#[test]
#[ignore = "slow"]
fn loss_and_latency_do_not_change_the_requests_of_clients() {
    let requests = |loss, latency_max| {
        let network = NetworkConfig { loss, latency_max, ..NetworkConfig::default() };
        let world = after_seconds(8, SimConfig { network, ..busy(3) });
        let mut requests = vec![Vec::new(); 4];
        for record in world.operations() {
            let client = usize::from(record.client.unwrap());
            requests[client].push((record.node, record.operation.clone()));
        }
        requests
    };
    let undisturbed = requests(Ratio::ZERO, Micros(10_000));
    for disturbed in
        [requests(Ratio::per_mille(200), Micros(10_000)), requests(Ratio::ZERO, Micros(30_000))]
    {
        for (undisturbed, disturbed) in undisturbed.iter().zip(&disturbed) {
            let both = undisturbed.len().min(disturbed.len());
            assert!(both >= 15, "{} and {}", undisturbed.len(), disturbed.len());
            assert_eq!(undisturbed[..both], disturbed[..both]);
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_client_does_one_operation_at_a_time_and_writes_unique_values() {
    let workload = Workload { clients: 30, per_second: 500, ..Workload::default() };
    let mut world = after_seconds(2, SimConfig { workload, ..busy(5) });
    world.act(Action::Crash { node: 1 }).unwrap();
    world.run_until(Mono(3 * SECOND), u64::MAX);
    let mut idle_from = vec![Some(Mono(0)); 30];
    let mut written = BTreeSet::new();
    for record in world.operations() {
        let idle_from = &mut idle_from[usize::from(record.client.unwrap())];
        assert!(idle_from.is_some_and(|idle_from| idle_from < record.called), "{record:?}");
        *idle_from = record.outcome.as_ref().map(|(at, _)| *at);
        if let Some(value) = record.operation.value() {
            assert!(written.insert(value.clone()), "{record:?}");
        }
    }
    assert!(world.operations().count() >= 1_000 && written.len() > 200);
}

#[test]
fn only_requests_to_a_crashed_node_have_an_unknown_outcome() {
    let mut world = after_seconds(3, SimConfig::default());
    act(&mut world, "get n1 k; get n2 k; crash n2");
    let unknown = |record: &OperationRecord| match &record.outcome {
        Some((at, outcome)) => {
            assert!(matches!(outcome, Err(RequestError::Unknown(_))) && *at == world.now());
            true
        }
        None => false,
    };
    assert!(world.operations().map(unknown).eq([false, true]));
    world.run_until(Mono(4 * SECOND), u64::MAX);
    assert!(matches!(world.operations().next().unwrap().outcome, Some((_, Ok(_)))));
}

#[test]
fn a_run_begins_with_the_configured_settings() {
    let settings =
        vec![(Setting::Replicas, 5), (Setting::ReadQuorum, 1), (Setting::WriteQuorum, 5)];
    let world = after_seconds(5, SimConfig { settings: settings.clone(), ..SimConfig::default() });
    for index in 0..world.nodes() {
        let node = world.node(index).unwrap();
        for (setting, value) in &settings {
            assert_eq!(node.settings().get(*setting), *value, "n{}", index + 1);
        }
    }
}

#[test]
fn lost_messages_stay_listed_until_they_would_have_arrived() {
    let mut world = after_seconds(2, SimConfig::default());
    act(&mut world, "network lose=1");
    let before: Vec<u64> = world.in_flight().map(|message| message.number).collect();
    let mut seen = 0;
    for _ in 0..2_000 {
        world.step();
        let new = world.in_flight().filter(|message| !before.contains(&message.number));
        for message in new {
            assert!(message.lost && message.arrives >= world.now());
            seen += 1;
        }
    }
    assert!(seen > 0);
    let events = world.trace_since(0).map(|entry| &entry.event.kind);
    assert!(events.filter(|kind| matches!(kind, EventKind::Suspected { .. })).count() > 0);
}

#[test]
#[ignore = "slow"]
fn events_and_operations_are_numbered_without_gaps() {
    let world = after_seconds(60, busy(4));
    let first = world.trace_since(0).next().unwrap().index;
    assert!(first > 0 && world.trace_len() - first >= 10_000);
    assert!(world.trace_since(0).map(|entry| entry.index).eq(first..world.trace_len()));
    assert!(world.trace_since(world.trace_len() - 5).count() == 5);
    let numbers: Vec<u64> = world.operations().map(|record| record.number).collect();
    assert!(numbers.len() >= 1_000 && numbers[0] > 0);
    assert!(numbers.windows(2).all(|pair| pair[0] + 1 == pair[1]));
    let later = world.operations_since(numbers[10]).map(|record| record.number);
    assert_eq!(Vec::from_iter(later), numbers[10..]);
}

/// Checks that a command is understood, but refused for this reason, and that it changes nothing.
fn assert_refused(world: &mut World, command: &str, reason: &str) {
    let before = (state(world), world.actions().len());
    let refused = world.act(Action::parse(world, command).unwrap()).expect_err(command);
    assert!(refused.0.contains(reason), "{command}: {refused}");
    assert_eq!((state(world), world.actions().len()), before);
}

#[test]
fn an_impossible_action_is_refused_with_a_reason_and_changes_nothing() {
    let mut world = after_seconds(2, SimConfig { nodes: 3, ..SimConfig::default() });
    act(&mut world, "crash n3; cut n1 n2");
    let table = FileId::table(77).0;
    let log = FileId::log(1).0;
    for (command, reason) in [
        ("crash n3", "n3 is already down"),
        ("restart n1", "n1 is running"),
        ("crash n4", "there is no node n4; the last one is n3"),
        ("cut n2 n2", "no link to itself"),
        ("cut n1 n2", "the link from n1 to n2 is already cut"),
        ("reconnect n2 n1", "the link from n2 to n1 is not cut"),
        ("network latency=9ms..3ms", "shortest latency"),
        ("network latency=0s..90s", "at most 60000 ms"),
        ("network lose=2/1", "share from 0 to 1"),
        ("workload clients=0", "from 1 to 1000 clients"),
        ("workload clients=1001", "from 1 to 1000 clients"),
        ("workload keys=0", "keys"),
        ("workload writes=0/0", "share from 0 to 1"),
        ("set n1 read_quorum=4", "cannot exceed replicas"),
        ("set n3 read_quorum=1", "n3 is down"),
        ("get n10 k", "no node n10;"),
        ("fill n4 free=0", "no node n4;"),
        ("slow n1 90s", "at most 60000 ms"),
        (&format!("flip n1 file={table} offset=0 bit=0"), "no such file: table 77"),
        (&format!("flip n1 file={log} offset=1000000000000 bit=0"), "counted from 0"),
        (&format!("flip n1 file={log} offset=0 bit=8"), "no bit 8"),
    ] {
        assert_refused(&mut world, command, reason);
    }
    let refused = world.act(Action::Partition { groups: vec![0, 1] }).unwrap_err();
    assert!(refused.0.contains("3 nodes, not for 2"), "{refused}");
    world.act(Action::Partition { groups: vec![0, 0, 1] }).unwrap();
    assert_refused(&mut world, "reconnect n1 n3", "heal the network");
}

#[test]
fn an_impossible_fault_is_refused_with_a_reason_and_changes_nothing() {
    // With few partitions, the layouts of the founding are too small to fill a memtable.
    let mut world = after_seconds(2, SimConfig { nodes: 3, partitions: 8, ..SimConfig::default() });
    world.act(Action::Crash { node: 2 }).unwrap();
    let under_way = loop {
        world.step();
        if let Some(message) = world.in_flight().find(|message| !message.lost) {
            break message.number;
        }
    };
    for (command, reason) in [
        ("pause n3", "n3 is down"),
        ("resume n1", "n1 is not suspended"),
        ("pause n8", "no node n8;"),
        ("wipe n4", "no node n4;"),
        ("link n1 n2 latency=9ms..3ms", "shortest latency"),
        ("link n1 n2 lose=3/2", "share from 0 to 1"),
        ("unlink n2 n2", "no link to itself"),
        ("unlink n1 n2", "already uses the settings of the network"),
        ("network times=0", "1 to 1000 times longer"),
        ("network twice=3/2", "duplication must be a share"),
        ("network overtake=3/2", "reordering must be a share"),
        ("lose 1", "message 1 is not in flight"),
        ("delay 18446744073709551615 by=1ms", "is not in flight"),
        (&format!("reschedule {under_way} after=90s"), "delayed by at most 60000 ms"),
        (&format!("delay {under_way} by=90s"), "delayed by at most 60000 ms"),
        ("failsync n3", "n3 is down, so no sync can fail"),
        ("misread n1", "n1 has no tables yet"),
        ("drift n1 fast=100001", "at most 100000 parts per million"),
        ("drift n1 fast=-2147483648", "at most 100000 parts per million"),
        ("jump n1 ahead=86400.000001s", "at most a day off"),
    ] {
        assert_refused(&mut world, command, reason);
    }
    let refused = world.act(Action::Jump { node: 0, by: i64::MIN }).unwrap_err();
    assert!(refused.0.contains("at most a day off"), "{refused}");
    world.act(Action::Wipe { node: 2 }).unwrap();
    assert_refused(&mut world, "wipe n3", "the disk of n3 is already empty");
    world.act(Action::Pause { node: 0 }).unwrap();
    assert_refused(&mut world, "pause n1", "n1 is already suspended");
}

#[test]
fn a_single_message_can_be_lost_or_delayed() {
    let mut world = after_seconds(3, SimConfig { nodes: 3, ..SimConfig::default() });
    act(&mut world, "put n1 k v");
    let stores = loop {
        world.step();
        let stores: Vec<_> =
            world.in_flight().filter(|message| message.kind == "store").cloned().collect();
        if stores.len() == 2 {
            break stores;
        }
    };
    let lost = stores[0].number;
    let late = stores[1].number;
    world.act(Action::Lose { message: lost }).unwrap();
    world.act(Action::Delay { message: late, by: Micros(500_000) }).unwrap();
    assert!(world.act(Action::Lose { message: lost }).unwrap_err().0.contains("already lost"));
    // The write needs two of three replicas, so it waits for the delayed message.
    let arrives = stores[1].arrives + Micros(500_000);
    world.run_until(Mono(arrives.0 - 1), u64::MAX);
    assert!(world.operations().last().unwrap().outcome.is_none());
    assert!(world.in_flight().any(|message| message.number == late && message.arrives == arrives));
    world.run_until(arrives + Micros(50_000), u64::MAX);
    assert!(matches!(world.operations().last().unwrap().outcome, Some((_, Ok(_)))));
    assert_eq!(world.object(stores[0].to, b"k"), None);
}

#[test]
#[ignore = "slow"]
fn messages_to_a_paused_node_stay_under_way_until_it_resumes_or_crashes() {
    for end in [Action::Resume { node: 1 }, Action::Crash { node: 1 }, Action::Wipe { node: 1 }] {
        let mut world = after_seconds(3, busy(6));
        act(&mut world, "pause n2; cut n1 n2");
        world.run_until(Mono(4 * SECOND), u64::MAX);
        let late = |world: &World| {
            world.in_flight().filter(|message| message.arrives < world.now()).count()
        };
        assert!(world.is_up(1) && world.is_paused(1) && late(&world) > 10);
        world.act(end).unwrap();
        assert!(!world.is_paused(1));
        assert_eq!(late(&world), 0);
    }
}

#[test]
#[ignore = "slow"]
fn the_monotonic_clock_of_a_node_never_goes_back_even_after_a_restart() {
    for seed in 0..20 {
        let mut rng = Rng::new(seed);
        let mut world = world(busy(seed));
        for _ in 0..30 {
            let node = rng.below(5) as u16;
            let ppm = rng.below(200_001) as i32 - 100_000;
            let by = rng.below(20_000_000) as i64 - 10_000_000;
            let action = match rng.below(4) {
                0 => Action::Drift { node, ppm },
                1 => Action::Jump { node, by },
                2 => Action::Crash { node },
                _ => Action::Restart { node },
            };
            drop(world.act(action));
            world.run_until(world.now() + Micros(rng.below(200_000)), u64::MAX);
        }
        let mut last = [Mono(0); 5];
        for entry in world.trace_since(0) {
            let last = &mut last[usize::from(entry.node)];
            assert!(entry.event.at.mono >= *last, "seed {seed}: {entry:?}");
            *last = entry.event.at.mono;
        }
    }
}

/// The timeout is half a second on the clock of the node that got the request.
#[test]
fn a_fast_clock_makes_requests_time_out_early_and_a_slow_one_late() {
    let waited = |ppm| {
        let settings = vec![(Setting::RequestTimeoutMs, 500)];
        let mut world = after_seconds(3, SimConfig { nodes: 3, settings, ..SimConfig::default() });
        world.act(Action::Drift { node: 0, ppm }).unwrap();
        act(&mut world, "partition n1 n2-n3; get n1 k");
        world.run_until(Mono(5 * SECOND), u64::MAX);
        let record = world.operations().last().unwrap();
        (record.outcome.as_ref().unwrap().0 - record.called).0
    };
    assert_eq!(waited(0), 500_000);
    assert_eq!(waited(100_000), 454_546);
    assert_eq!(waited(-100_000), 555_556);
}

#[test]
fn slow_links_make_no_clock_look_wrong() {
    let latency = Micros::from_millis(1_200);
    let network =
        NetworkConfig { latency_min: latency, latency_max: latency, ..NetworkConfig::default() };
    let mut world = after_seconds(3, SimConfig { nodes: 3, ..SimConfig::default() });
    world.act(Action::Network(network)).unwrap();
    world.run_until(Mono(40 * SECOND), u64::MAX);

    for node in 0..3 {
        assert_eq!(world.view(node).unwrap().clock_error_ms, None);
    }
}

#[test]
fn an_invalid_configuration_is_refused_with_a_reason() {
    let base = SimConfig::default();
    let settings = vec![(Setting::WriteQuorum, 9)];
    for (config, message) in [
        (SimConfig { nodes: 0, ..base.clone() }, "from 1 to 200"),
        (SimConfig { nodes: 201, ..base.clone() }, "from 1 to 200"),
        (SimConfig { partitions: 48, ..base.clone() }, "power of two"),
        (SimConfig { partitions: 0, ..base.clone() }, "power of two"),
        (SimConfig { sync: Micros(u64::MAX), ..base.clone() }, "a sync can take"),
        (SimConfig { settings, ..base }, "cannot exceed replicas"),
    ] {
        let refused = World::new(config).expect_err("the configuration is invalid");
        assert!(refused.0.contains(message), "{refused}");
    }
}

#[test]
fn a_run_with_impossible_actions_cannot_be_replayed() {
    let message = |actions: &[(u64, Action)]| {
        let timed = |(at, action)| TimedAction { at: Mono(at), action };
        let config = SimConfig::default();
        let actions = actions.iter().cloned().map(timed).collect();
        let run = Run { config, actions, until: Mono(SECOND), steps: 1_000_000, hash: 0 };
        World::replay(&run).unwrap_err().0
    };
    assert!(message(&[(5, Action::Restart { node: 0 })]).contains("running"));
    assert!(message(&[(5, Action::Cut { from: 0, to: 77 })]).contains("no node n78;"));
    assert!(message(&[(5, Action::Heal), (4, Action::Heal)]).contains("not sorted by time"));
    assert!(message(&[(2 * SECOND, Action::Heal)]).contains("not sorted by time"));
    let mut endless = world(busy(1)).run();
    endless.until = Mono(3_600 * SECOND);
    endless.actions = vec![TimedAction { at: Mono(1_800 * SECOND), action: Action::Heal }];
    endless.steps = 1_000;
    assert!(World::replay(&endless).unwrap_err().0.contains("more events"));
}

#[test]
fn a_damaged_link_never_causes_a_panic() {
    let mut rng = Rng::new(6);
    let alphabet = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let good = share_link::encode(&nemesis::run(5, 5).unwrap().run());
    let mut played = 0;
    for round in 0..1_000 {
        let mut text = if round % 3 == 0 {
            vec![b'A'; rng.below(300) as usize]
        } else {
            good.clone().into_bytes()
        };
        for _ in 0..=rng.below(4) {
            let index = rng.below(text.len().max(1) as u64) as usize;
            if let Some(place) = text.get_mut(index) {
                *place = alphabet[rng.below(64) as usize];
            }
        }
        let text = String::from_utf8(text).unwrap();
        if let Ok(mut link) = share_link::decode(&text) {
            // Whatever can still be decoded is replayed, with a limited number of events.
            link.run.steps = link.run.steps.min(2_000);
            played += u32::from(World::replay(&link.run).is_ok());
        }
    }
    assert!(played > 0, "no changed link could be replayed");
}
