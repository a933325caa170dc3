//! The numbers of the playground, held against theory and against the stores of the nodes.

use kv_core::model::Keyspace;
use kv_core::model::id::ShardId;
use kv_core::primitives::rng::Rng;
use kv_stage::diagram::{Diagram, Focus, View};
use kv_stage::scene::{DotKind, Sample, Scene, Slider, Stats};
use kv_stage::{Tape, lesson};

use crate::commands::typed;
use crate::{Reader, assert_has, one_key, pick, said, script, tab, test_or_soak};

pub(crate) const TABS: [Keyspace; 3] = [Keyspace::Eventual, Keyspace::Causal, Keyspace::Strong];

/// Gives commands, separated by semicolons, and returns the samples of the next seconds.
fn samples_after(tape: &mut Tape, commands: &str, seconds: u64) -> Vec<Sample> {
    let first_frame = tape.give(commands, 0).frame;
    tape.wait(1_000 * seconds);
    tape.overview().samples.into_iter().filter(|sample| sample.frame > first_frame).collect()
}

fn sum(samples: &[Sample], field: fn(&Sample) -> u64) -> u64 {
    samples.iter().map(field).sum()
}

pub(crate) fn stats(scene: &Scene) -> Vec<Stats> {
    scene.picture.servers.iter().map(|server| server.stats.clone().unwrap()).collect()
}

pub(crate) fn effect(tape: &Tape, title: &str) -> String {
    tape.overview().cards.into_iter().find(|card| card.title == title).unwrap().effect.text
}

#[test]
fn each_tab_opens_healthy_with_keys_traffic_and_figures() {
    for keyspace in TABS {
        let mut tape = tab(keyspace, 1);
        let scene = tape.look();
        let recent = tape.overview().recent;

        assert_eq!(recent.keys, 601, "{keyspace:?}");
        assert!(recent.answered > 30, "{recent:?}");
        assert_eq!(recent.failed + recent.short_keys + recent.leaderless_ms, 0, "{recent:?}");
        for server in stats(&scene) {
            assert!(server.keys > 200 && server.load.last() > Some(&0), "{keyspace:?}: {server:?}");
        }
        assert!(scene.picture.traffic.len() > 5);
        assert_eq!(scene.picture.shards.len(), if keyspace == Keyspace::Causal { 2 } else { 0 });
    }
}

#[test]
#[ignore = "slow"]
fn clusters_of_all_sizes_open_and_stay_quiet() {
    for keyspace in TABS {
        for nodes in [1, 2, 3, 9, 30] {
            let mut tape = Tape::new(&lesson::playground(keyspace, nodes, 1), 0).unwrap();
            let samples = samples_after(&mut tape, "slide requests 100", 10);

            assert_eq!(
                sum(&samples, |sample| sample.failed + sample.short_keys),
                0,
                "{keyspace:?} {nodes}"
            );
            if keyspace != Keyspace::Strong {
                assert!(stats(&tape.look()).iter().all(|server| server.keys > 0));
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn no_read_is_stale_while_the_quorums_overlap() {
    for (write, read) in [(2, 2), (1, 3), (3, 1)] {
        let mut tape = tab(Keyspace::Eventual, write);
        tape.give(&format!("slide write_quorum {write}; slide read_quorum {read}"), 3_000);

        let mut samples = samples_after(&mut tape, "slide loss 5", 20);
        samples.extend(samples_after(&mut tape, "power n4", 10));
        samples.extend(samples_after(&mut tape, "power n4", 10));

        assert!(sum(&samples, |sample| sample.reads) > 500);
        assert_eq!(sum(&samples, |sample| sample.stale), 0, "W = {write}, R = {read}");
    }
}

#[test]
#[ignore = "slow"]
fn quorums_of_one_give_stale_reads_within_ten_seconds() {
    for seed in 0..test_or_soak(20, 200) {
        let mut tape = tab(Keyspace::Eventual, seed);
        let samples = samples_after(&mut tape, "slide write_quorum 1; slide read_quorum 1", 10);
        assert!(sum(&samples, |sample| sample.stale) > 0, "seed {seed}");
    }
}

#[test]
#[ignore = "slow"]
fn latency_grows_with_each_quorum() {
    let measure = |slider: &str, quorum: u64| {
        let mut tape = tab(Keyspace::Eventual, 1);
        tape.give(&format!("slide {slider} {quorum}"), 7_000);
        tape.overview().recent
    };

    let reads = [1, 2, 3].map(|quorum| measure("read_quorum", quorum).read_ms);
    let writes = [1, 2, 3].map(|quorum| measure("write_quorum", quorum).write_ms);
    assert!(reads.is_sorted_by(|low, high| low + 10 < *high), "{reads:?}");
    assert!(writes.is_sorted_by(|low, high| low + 10 < *high), "{writes:?}");
}

#[test]
#[ignore = "slow"]
fn a_sixth_server_takes_about_a_sixth_of_the_copies() {
    let mut tape = tab(Keyspace::Eventual, 1);
    tape.act("add").unwrap();
    let mut has_drawn_move = false;
    for _ in 0..100 {
        has_drawn_move |=
            tape.wait(150).picture.traffic.iter().any(|dot| dot.kind == DotKind::Move);
    }

    let servers = stats(&tape.look());
    assert!(has_drawn_move);
    assert_eq!(servers.iter().map(|server| server.keys).sum::<u64>(), 3 * 601, "{servers:?}");
    assert!((240..360).contains(&servers[5].keys), "{servers:?}");
}

#[test]
#[ignore = "slow"]
fn the_partitions_of_a_new_server_arrive_one_after_the_other() {
    let mut tape = tab(Keyspace::Eventual, 1);
    let focus = Focus { view: View::Ring, node: 0, peer: None, partition: None, bucket: None };
    let Diagram::Ring(before) = tape.diagram(&focus) else { panic!("no ring") };
    let newcomer = 5;

    tape.act("add").unwrap();
    let mut counts = Vec::new();
    for _ in 0..100 {
        tape.wait(50);
        let Diagram::Ring(ring) = tape.diagram(&focus) else { panic!("no ring") };
        counts.push(ring.arcs.iter().filter(|arc| arc.owners.contains(&newcomer)).count());

        // An arc is named after its first owner, which stays the same until another server takes the arc.
        for (arc, earlier) in ring.arcs.iter().zip(&before.arcs) {
            let claimant = arc.taken_from.unwrap_or(arc.owners[0]);
            assert_eq!(claimant, earlier.owners[0], "{earlier:?} has become {arc:?}");
        }
    }

    counts.dedup();
    assert!(counts.is_sorted() && counts.len() > 4, "{counts:?}");
}

#[test]
#[ignore = "slow"]
fn a_crashed_server_falls_behind_and_catches_up() {
    for keyspace in TABS {
        let mut tape = tab(keyspace, 1);
        let before = stats(&tape.look())[3].keys;

        let servers = stats(&tape.give("power n4", 8_000));
        assert_eq!(servers[3].keys, before);
        assert!(servers[3].behind > 3, "{keyspace:?}: {servers:?}");
        assert_eq!(tape.overview().recent.short_keys, servers[3].behind, "{keyspace:?}");
        let hints: u64 = servers.iter().map(|server| server.hints).sum();
        assert_eq!(hints > 0, keyspace == Keyspace::Eventual);

        let servers = stats(&tape.give("power n4", 6_000));
        assert!(servers.iter().all(|server| server.behind == 0), "{keyspace:?}: {servers:?}");
    }
}

#[test]
#[ignore = "slow"]
fn a_claimed_key_is_counted_until_it_expires() {
    let mut tape = tab(Keyspace::Strong, 1);
    let before = stats(&tape.look())[0].keys;

    let claimed = tape.give("strong_put n1 lock mine if=absent ttl=5s", 3_000);
    assert_eq!(stats(&claimed)[0].keys, before + 1);

    let expired = tape.wait(7_000);
    assert_eq!(stats(&expired)[0].keys, before);
}

/// The keys with a value in the store of a running node.
fn stored_keys(tape: &Tape, keyspace: Keyspace, node: u16) -> u64 {
    let world = tape.world();
    let has_value = |key: &String| match keyspace {
        Keyspace::Eventual => world.object(node, key.as_bytes()).is_some_and(|copy| copy.is_live()),
        Keyspace::Causal => world.causal_value(node, key.as_bytes()).is_some(),
        Keyspace::Strong => world.strong_value(node, key.as_bytes()).is_some(),
    };
    let keys = (1..=600).map(|number| format!("k{number}")).chain(["tea".into(), "own".into()]);
    keys.filter(has_value).count() as u64
}

/// Whether a running node counts `voter` among at most two voters of a shard. Without the disk of that voter, the Raft
/// group has no majority any more, and nobody catches up.
fn is_needed_for_majority(tape: &Tape, voter: u16) -> bool {
    let world = tape.world();
    let id = world.node_id(voter);
    let Some(layout) = world.layout() else { return false };

    for running in (0..world.nodes()).filter_map(|node| world.node(node)) {
        for shard in (0..layout.shards.len() as u32).map(ShardId) {
            let Some(group) = running.inspect().raft_group(shard.group()) else { continue };
            let voters = &group.membership().voters;
            if voters.len() <= 2 && voters.iter().any(|replica| replica.node == id) {
                return true;
            }
        }
    }
    false
}

#[test]
#[ignore = "slow"]
fn after_any_acts_the_servers_show_what_their_stores_hold() {
    let acts = [
        "power n1",
        "power n2",
        "partition n3",
        "toggle n1 n4",
        "heal",
        "add",
        "dismiss n5",
        "pause n4",
        "wipe n2",
        "slide shards 3",
        "slide shards 1",
        "slide replicas 2",
        "slide replicas 4",
        "kv put own 1",
        "kv delete tea",
        "kv delete k300",
    ];
    for keyspace in TABS {
        for seed in 0..test_or_soak(21, 40) {
            let mut tape = tab(keyspace, seed);
            let mut rng = Rng::new(seed);
            for _ in 0..8 {
                let act = *pick(&mut rng, &acts);
                let destroys_majority = keyspace == Keyspace::Strong
                    && act == "wipe n2"
                    && is_needed_for_majority(&tape, 1);
                if !destroys_majority {
                    // Many acts are impossible after others.
                    drop(tape.act(act));
                }
                tape.wait(rng.between(100, 4_000));
            }
            tape.give("repair; slide requests 0", 30_000);

            let servers = stats(&tape.look());
            for node in (0..tape.world().nodes()).filter(|node| tape.world().is_up(*node)) {
                let shown = &servers[usize::from(node)];
                let context = format!("{keyspace:?}, seed {seed}, n{}\n{}", node + 1, tape.story());
                assert_eq!(shown.keys, stored_keys(&tape, keyspace, node), "{context}");
                assert_eq!(shown.behind, 0, "{context}");
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn every_fault_and_its_offer_leave_the_tab_as_it_is() {
    for keyspace in TABS {
        for [fault, ..] in tab(keyspace, 1).overview().faults {
            let mut tape = tab(keyspace, 1);
            let scene = tape.give(&format!("fault n2 {fault}"), 1_000);
            assert_has(&tape.story(), "n2 got a fault");

            let scene = tape
                .give(&scene.offer.map_or_else(|| "repair".into(), |offer| offer.command), 4_000);
            assert_eq!(tape.overview().keyspace, keyspace.name(), "{fault}");
            assert_eq!(tape.overview().key, "tea", "{fault}");
            assert_eq!(scene.picture.clients, [], "{fault}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn the_crash_of_a_leader_leaves_a_gap_and_a_new_term() {
    let mut tape = tab(Keyspace::Strong, 1);
    let term = tape.overview().recent.term;
    let samples = samples_after(&mut tape, "experiment crash_leader", 6);

    // Election timers run for one to two seconds, from the last heartbeat on.
    assert!((800..3_000).contains(&sum(&samples, |sample| sample.leaderless_ms)), "{samples:?}");
    assert!(tape.overview().recent.term > term);
    assert_has(&effect(&tape, "Elections"), "leads, after a gap of … s");
    assert_has(&tape.overview().acts[0].label, "crashed");
}

#[test]
fn the_follower_that_is_cut_off_is_in_the_shown_shard() {
    let text = "title Shards\ncluster nodes=5 shards=4 replicas=3\nshow strong k1\nlab\n";
    let mut tape = Tape::new(text, 0).unwrap();

    // The shown shard lacks the last replica of k1, which the other experiments would choose.
    let replicas_of = |key: &str| tape.world().replicas(Keyspace::Strong, key.as_bytes());
    let outsider = replicas_of("k1").pop().unwrap();
    let mut keys = (2..100).map(|number| format!("k{number}"));
    let key = keys.find(|key| !replicas_of(key.as_str()).contains(&outsider)).unwrap();
    let replicas = replicas_of(key.as_str());

    tape.give(&format!("show strong {key}; experiment cut_follower"), 1_000);

    let is_cut_off = |node: u16| (0..5).all(|to| to == node || tape.world().is_cut(node, to));
    let victim = (0..5).find(|node| is_cut_off(*node)).unwrap();
    assert!(replicas.contains(&victim), "{victim} is not among {replicas:?}");
}

#[test]
#[ignore = "slow"]
fn a_recording_carries_traffic_commands_sliders_and_charts() {
    let mut first = tab(Keyspace::Causal, 7);
    first.give("slide requests 20; power n2", 1_500);
    typed(&mut first, "kv put 🍵 hot --context me");
    first.give("kv gte; power n2; slide shards 3", 1_000);

    let mut second = Tape::load(first.recording()).unwrap();
    assert_eq!(second.catch_up(), first.look());
    assert_eq!(second.overview(), first.overview());
}

#[test]
fn a_follower_that_is_cut_off_in_the_book_times_out_within_ten_seconds() {
    let mut tape = Tape::new(&script("lessons/figures", "playground"), 0).unwrap();
    let servers = tape.look().picture.servers;
    let follower = servers.iter().position(|server| !server.leads).unwrap();
    tape.act(&format!("partition {}", servers[follower].name)).unwrap();

    while !tape.look().picture.servers[follower].note.contains("candidate") {
        tape.play().unwrap();
    }
    assert!(tape.frame() <= 600, "{} frames", tape.frame());
}

#[test]
#[ignore = "slow"]
fn the_views_still_tell_the_truth_when_every_server_is_down() {
    let focus = |view| Focus { view, node: 0, peer: None, partition: None, bucket: None };
    for keyspace in TABS {
        let mut tape = tab(keyspace, 1);
        let owners =
            |scene: Scene| Vec::from_iter(scene.picture.servers.iter().map(|server| server.owns));
        let before = owners(tape.look());
        for node in 1..=tape.world().nodes() {
            tape.give(&format!("power n{node}"), 100);
        }

        assert_eq!(owners(tape.wait(2_000)), before, "{keyspace:?}");
        assert_eq!(tape.overview().recent.keys, 601);
        let Diagram::Ring(ring) = tape.diagram(&focus(View::Ring)) else { panic!("not the ring") };
        assert!(!ring.arcs.is_empty());
        let Diagram::Log(log) = tape.diagram(&focus(View::Log)) else { panic!("not the log") };
        assert_eq!(
            log.rows.iter().filter(|row| row.last > 600).count(),
            if keyspace == Keyspace::Strong { 5 } else { 0 }
        );
    }
}

#[test]
fn a_suspicion_names_who_has_it() {
    let mut tape = one_key(5);
    let scene = tape.give("partition n2", 8_000);
    let notes: Vec<&str> = scene.picture.servers.iter().map(|server| &*server.note).collect();
    assert_eq!(notes[..2], ["suspected by n2", "suspected by 4"], "{}", said(&scene));
}

#[test]
fn a_write_that_is_under_way_is_not_called_a_repair() {
    let mut tape = one_key(5);
    tape.give("slide read_quorum 3; slide write_quorum 3", 1_000);
    for value in ["eggs", "jam", "rice", "tea", "cake"] {
        tape.give(&format!("phone: save {value}; laptop: look"), 150);
        tape.wait(1_000);
    }
    assert!(!tape.story().contains("repair"), "{}", tape.story());
}

#[test]
#[ignore = "slow"]
fn no_offer_of_a_card_makes_its_own_change_fail() {
    for keyspace in TABS {
        let cards = tab(keyspace, 1).overview().cards;
        for offer in cards.into_iter().filter_map(|card| card.offer) {
            let mut tape = tab(keyspace, 1);
            tape.give(&offer.command, 20_000);
            assert!(!tape.story().contains("change failed"), "{}: {}", offer.label, tape.story());
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_thumb_stays_in_place_while_its_value_stays() {
    let mut tape = tab(Keyspace::Eventual, 1);
    let places = |tape: &Tape| {
        let sliders = tape.overview().sliders.into_iter();
        let others = sliders.filter(|slider| slider.name != "gossip_allowed_ms");
        let place = |slider: Slider| {
            let steps = slider.refused_below + slider.values.len() + slider.refused_above;
            (slider.name, slider.refused_below + slider.position, steps)
        };
        others.map(place).collect::<Vec<_>>()
    };
    tape.give("slide write_quorum 1", 500);
    let before = places(&tape);

    tape.give("slide gossip_allowed_ms 1000", 500);
    assert_eq!(places(&tape), before);
    tape.give("crash n1; crash n2; crash n3; crash n4; crash n5", 500);
    assert_eq!(places(&tape), before);
}

#[test]
#[ignore = "slow"]
fn a_frozen_server_is_not_called_healthy() {
    let mut tape = tab(Keyspace::Eventual, 1);
    tape.give("pause n4", 4_000);
    assert!(effect(&tape, "Gossip").starts_with("n4 was suspected after"));
}

#[test]
#[ignore = "slow"]
fn the_clients_reach_the_highest_load() {
    for keyspace in TABS {
        let mut tape = tab(keyspace, 1);
        tape.give("slide requests 200", 10_000);
        let recent = tape.overview().recent;
        assert!(1_000 * recent.answered / recent.span_ms > 180, "{keyspace:?}: {recent:?}");
    }
}

#[test]
#[ignore = "slow"]
fn a_server_that_joins_the_causal_shards_is_said_to_be_in_none_until_they_change() {
    let mut tape = tab(Keyspace::Causal, 1);
    let scene = tape.give("add", 8_000);
    assert_has(&said(&scene), "n7 is in no shard, and will get keys only after joining one.");
    assert_eq!(scene.picture.servers[6].note, "in no shard");

    let scene = tape.give("slide shards 3", 6_000);
    assert!(stats(&scene)[6].keys > 0 && scene.picture.servers[6].note != "in no shard");
}

#[test]
#[ignore = "slow"]
fn what_a_crashed_leader_had_committed_is_not_called_proposed() {
    let mut tape = tab(Keyspace::Strong, 0x2a);
    let leader = tape.look().picture.servers.iter().position(|server| server.leads).unwrap();
    let values = |scene: Scene| {
        let server = &scene.picture.servers[leader];
        let chips: Vec<String> = server.chips.iter().map(|chip| chip.text.clone()).collect();
        (chips, server.proposed.clone())
    };

    tape.give("slide requests 0", 1_000);
    let hot_value = values(tape.give("show strong k1", 0));
    tape.give("kv put tea black", 1_000);

    let crashed = tape.give("experiment crash_leader; show strong tea", 0);
    assert_eq!(values(crashed), (vec!["black".into()], Vec::new()));
    assert_eq!(values(tape.give("show strong k1", 0)), hot_value);
}
