//! Each slider on a card of the playground shows its effect within seconds, whatever the seed.

use std::collections::BTreeMap;

use kv_core::model::Keyspace;
use kv_stage::diagram::versions::Versions;
use kv_stage::diagram::{Diagram, View};
use kv_stage::{Tape, lesson};

use crate::diagrams::focus;
use crate::playground::{TABS, effect, stats};
use crate::{Reader, assert_has, tab, test_or_soak};

/// A move of a slider, and the number on the screen that must grow or shrink by more than chance would explain.
struct Move {
    slider: &'static str,
    value: u64,
    /// Whether the fault that its card offers is needed.
    needs_fault: bool,
    number: fn(&mut Tape) -> u64,
}

const fn moving(slider: &'static str, value: u64, number: fn(&mut Tape) -> u64) -> Move {
    Move { slider, value, needs_fault: false, number }
}

const fn after_fault(slider: &'static str, value: u64, number: fn(&mut Tape) -> u64) -> Move {
    Move { slider, value, needs_fault: true, number }
}

/// Ten times a number in the line of a card, counted from 0. The length of the period does not count.
fn on_card(tape: &Tape, title: &str, position: usize) -> u64 {
    let line = effect(tape, title);
    let measurement = line.split_once(" s: ").map_or(&*line, |(_, rest)| rest);
    let mut numbers = measurement.split([' ', ',']).filter_map(|word| word.parse::<f64>().ok());
    numbers.nth(position).map_or(0, |number| (10.0 * number) as u64)
}

const MOVES: [Move; 17] = [
    moving("replicas", 2, |tape| stats(&tape.look()).iter().map(|server| server.keys).sum()),
    moving("write_quorum", 1, |tape| tape.overview().recent.write_ms),
    moving("read_quorum", 1, |tape| tape.overview().recent.read_ms),
    moving("gossip_interval_ms", 200, |tape| on_card(tape, "Gossip", 0)),
    after_fault("gossip_allowed_ms", 1_000, |tape| on_card(tape, "Gossip", 0)),
    moving("anti_entropy_interval_ms", 2_000, |tape| on_card(tape, "Anti-entropy", 0)),
    after_fault("merkle_buckets", 1, |tape| on_card(tape, "Anti-entropy", 1)),
    moving("clock_threshold", 5, |tape| kept_pairs(tape)),
    moving("shards", 3, |tape| on_card(tape, "Shards", 0)),
    moving("causal_second_disk", 0, |tape| on_card(tape, "Disks", 1)),
    moving("reordering", 60, |tape| on_card(tape, "Replication", 0)),
    after_fault("election_timeout_ms", 5_000, |tape| on_card(tape, "Elections", 0)),
    moving("raft_heartbeat_ms", 20, |tape| on_card(tape, "Heartbeats", 0)),
    after_fault("pre_vote", 0, |tape| on_card(tape, "Rules", 0)),
    moving("latency", 200, |tape| tape.overview().recent.p99_ms),
    moving("loss", 10, |tape| on_card(tape, "Network", 1)),
    moving("requests", 100, |tape| on_card(tape, "Load", 0)),
];

/// Plays a tab from its beginning, for as long as a reader would wait for the effect of a slider.
fn watch(tape: &mut Tape, slide: Option<&str>, fault: Option<&str>) {
    tape.open(0).unwrap();
    if let Some(slide) = slide {
        tape.act(slide).unwrap();
    }
    tape.wait(500);

    let Some(fault) = fault else {
        tape.wait(7_500);
        return;
    };
    // A suspicion is on its card only for a while. An election may take ten seconds, and so may a round of repairs.
    tape.give(fault, if fault.ends_with("freeze") { 8_000 } else { 14_500 });
}

#[test]
#[ignore = "slow"]
fn every_slider_in_view_changes_a_number_within_seconds() {
    let mut failures = Vec::new();
    for keyspace in TABS {
        for seed in 1..=test_or_soak(3, 20) {
            // The runs without a moved slider, by their faults.
            let mut usual_runs = BTreeMap::new();
            let mut tape = tab(keyspace, seed);

            for card in tape.overview().cards {
                for slider in card.sliders {
                    let planned =
                        MOVES.iter().find(|planned| planned.slider == slider).expect(slider);
                    let offer = || card.offer.as_ref().expect(slider).command.clone();
                    let fault = planned.needs_fault.then(offer);

                    let usual_run = usual_runs.entry(fault.clone()).or_insert_with(|| {
                        let mut usual_run = tab(keyspace, seed);
                        watch(&mut usual_run, None, fault.as_deref());
                        usual_run
                    });
                    let slide = format!("slide {slider} {}", planned.value);
                    watch(&mut tape, Some(&slide), fault.as_deref());

                    let usual = (planned.number)(usual_run);
                    let moved = (planned.number)(&mut tape);
                    let report =
                        format!("{keyspace:?}, seed {seed}: {slider} turns {usual} into {moved}");
                    println!("{report}: {}", effect(&tape, card.title));
                    if 7 * usual.abs_diff(moved) <= usual.max(moved) {
                        failures.push(report);
                    }
                }
            }
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

fn versions(tape: &Tape) -> Versions {
    let Diagram::Versions(versions) = tape.diagram(&focus(View::Versions, 0)) else {
        panic!("another view")
    };
    versions
}

/// The pairs of the longest vector that are not struck out.
fn kept_pairs(tape: &Tape) -> u64 {
    let pairs = versions(tape).longest.unwrap().pairs;
    pairs.iter().filter(|pair| !pair.is_pruned).count() as u64
}

/// The most pairs in any copy of a hot key, read from the stores.
fn stored_pairs(tape: &Tape) -> u64 {
    let world = tape.world();
    let copies =
        (0..world.nodes()).flat_map(|node| [b"k1", b"k2"].map(|key| world.object(node, key)));
    copies.flatten().map(|copy| copy.clock().pairs()).max().unwrap()
}

/// Drags the threshold to its lower end, and checks the stores, the view and the card three seconds later.
fn assert_prunes(tape: &mut Tape, context: &str) {
    assert!(stored_pairs(tape) >= 9, "{context}: {}", effect(tape, "Vector clocks"));

    tape.give("slide clock_threshold 5", 3_000);

    let line = effect(tape, "Vector clocks");
    assert_eq!([stored_pairs(tape), kept_pairs(tape)], [5, 5], "{context}: {line}");
    assert_has(&line, "→ 5 pairs. Costs extra messages.");
}

#[test]
fn the_threshold_prunes_the_vectors_of_a_new_ring_and_lets_them_grow_again() {
    let mut tape = tab(Keyspace::Eventual, 0x2a);
    assert_has(&effect(&tape, "Vector clocks"), "has 9 pairs.");
    assert_prunes(&mut tape, "at first");

    tape.give("slide clock_threshold 10", 1_000);
    assert_eq!([stored_pairs(&tape), kept_pairs(&tape)], [9, 9]);
    // The past that the vectors begin with must not look like a mistake of the store.
    assert!(tape.details().checks.iter().all(|check| check.result != "broken"));
}

#[test]
#[ignore = "slow"]
fn the_threshold_prunes_within_seconds_after_disks_were_replaced() {
    for seed in 0x2a..0x2a + test_or_soak(4, 40) {
        let mut tape = tab(Keyspace::Eventual, seed);
        tape.give("experiment replace_disks", 24_000);
        assert_prunes(&mut tape, &format!("seed {seed}"));

        let writers: Vec<String> =
            versions(&tape).longest.unwrap().pairs.into_iter().map(|pair| pair.writer).collect();
        assert!(writers.iter().any(|writer| writer.starts_with("old n")), "{writers:?}");
    }
}

#[test]
#[ignore = "slow"]
fn the_threshold_prunes_in_rings_of_other_sizes() {
    for nodes in [3, 9, 30] {
        let mut tape = Tape::new(&lesson::playground(Keyspace::Eventual, nodes, 1), 0).unwrap();
        assert_prunes(&mut tape, &format!("{nodes} servers"));
    }
}

#[test]
#[ignore = "slow"]
fn a_vector_that_nobody_writes_is_said_to_await_its_pruning() {
    let mut tape = tab(Keyspace::Eventual, 1);
    tape.give("slide requests 0; slide clock_threshold 5", 1_000);
    assert_has(&effect(&tape, "Vector clocks"), "has 9 pairs, 4 yet to be pruned.");
    assert_has(&effect(&tape, "Load"), "Last 5 s: … answers per second.");
}

#[test]
#[ignore = "slow"]
fn equal_copies_have_seen_the_same_writes_however_they_were_pruned() {
    let mut tape = tab(Keyspace::Eventual, 0x2a);
    tape.give("show k1; experiment replace_disks; slide clock_threshold 5", 0);

    let mut pruned_differently = 0;
    for _ in 0..200 {
        tape.wait(100);
        let rows = versions(&tape).rows;
        for (first, second) in rows.iter().zip(rows.iter().skip(1)) {
            if first.value.text == second.value.text && first.value.text != "nothing" {
                assert_eq!(first.counters, second.counters, "{first:?} and {second:?}");
                pruned_differently += u32::from(first.pruned != second.pruned);
            }
        }
    }
    assert!(pruned_differently > 0);
}
