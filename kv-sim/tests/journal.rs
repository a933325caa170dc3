//! Journals of nodes: they are recorded under attack, replayed to the same hash, and refused if they are
//! damaged.

use kv_core::io::{Boot, Founding, Input, Output};
use kv_core::model::limit::Scale;
use kv_core::model::release::Release;
use kv_core::model::ring::Placement;
use kv_core::model::ring::sharding::ContextKey;
use kv_core::model::time::Now;
use kv_core::node::Node;
use kv_core::storage::StoreOptions;
use kv_core::storage::disk::memory::MemoryDisk;
use kv_sim::World;
use kv_sim::journal::{End, JournalError, Recorder, RecordingDisk, Replayed, is_journal, replay};
use kv_sim::nemesis::Nemesis;
use kv_sim::trial::Plan;

use crate::test_or_soak;

/// A recorded run under attack.
fn attacked(seed: u64, rounds: u32) -> World {
    let nemesis = Nemesis::new(seed, &Plan::default());
    let mut world = World::recorded(nemesis.config()).unwrap();
    nemesis.attack(&mut world, rounds);
    world
}

fn journals(world: &World) -> impl Iterator<Item = &Recorder> {
    (0..world.nodes()).flat_map(|node| world.journals(node))
}

#[test]
#[ignore = "slow"]
fn every_journal_is_replayed_to_the_same_hash() {
    let (mut openings, mut inputs) = (0, 0);
    let scale = test_or_soak(1, 4);
    for seed in 0..15 * scale {
        let world = attacked(seed, 60);
        for recorder in journals(&world) {
            let replayed = replay(&recorder.ended())
                .unwrap_or_else(|error| panic!("seed {seed}, opening {openings}: {error}"));
            assert_eq!(replayed.hash, recorder.hash(), "seed {seed}");
            assert_eq!(replayed.end, End::Complete, "seed {seed}");
            openings += 1;
            inputs += replayed.inputs;
        }
    }
    assert!(openings > 125 * scale, "{openings} openings");
    assert!(inputs > 12_500 * scale, "{inputs} inputs");
}

#[test]
fn recording_does_not_change_a_run() {
    let world = attacked(4, 40);
    let again = World::replay(&world.run()).unwrap();
    assert_eq!(again.hash(), world.hash());
    assert!(again.journals(0).is_empty());
}

/// The longest journal of a small run.
fn short_journal() -> Vec<u8> {
    let world = attacked(2, 12);
    let longest = journals(&world).max_by_key(|recorder| recorder.bytes().len());
    longest.unwrap().bytes().to_vec()
}

#[test]
#[ignore = "slow"]
fn a_damaged_journal_is_refused_with_the_position() {
    let journal = short_journal();
    assert!(is_journal(&journal) && replay(&journal).is_ok());
    for at in (0..journal.len()).step_by(97).chain(0..300) {
        let mut damaged = journal.clone();
        damaged[at] ^= 0x10;
        let refused = replay(&damaged).unwrap_err();
        match refused {
            JournalError::NoJournal => assert!(at < 8, "byte {at}"),
            JournalError::Format(_) => assert_eq!(at, 8),
            JournalError::Damaged(place) => assert!(place <= at as u64, "byte {at}"),
            other => panic!("byte {at}: {other}"),
        }
    }
    let mut other = journal;
    other[8] = 7;
    assert_eq!(
        replay(&other).unwrap_err().to_string(),
        "the journal has format 7, but this release reads format 1; replay it with the release that recorded it"
    );
}

#[test]
#[ignore = "slow"]
fn the_intact_part_of_a_truncated_journal_is_replayed() {
    let journal = short_journal();
    let complete = replay(&journal).unwrap();
    let (mut torn, mut last) = (0, None);
    for end in (0..journal.len()).step_by(31) {
        match replay(&journal[..end]) {
            Ok(replayed) => {
                assert!(replayed.inputs < complete.inputs && Some(replayed.inputs) >= last);
                let within = matches!(replayed.end, End::Torn(at) if at < end as u64);
                assert!(
                    within || replayed.end == End::Open,
                    "the truncation at byte {end} is not reported"
                );
                (torn, last) = (torn + u64::from(within), Some(replayed.inputs));
            }
            Err(error) => {
                let early = matches!(error, JournalError::NoJournal | JournalError::Empty);
                assert!(early && last.is_none(), "{end} of {} bytes: {error}", journal.len());
            }
        }
    }
    assert!(torn > 100, "only {torn} journals ended within a frame");
}

/// The journal of a node that founds a cluster of its own. Its syncs end at once, and its timer fires at each
/// of its deadlines. The outputs after the input with the number `unrecorded`, counted from 1, are left out;
/// 0 stands for the opening.
fn single_node(inputs: u64, limit: u64, unrecorded: Option<u64>) -> Recorder {
    let boot = Boot {
        name: "n1".into(),
        address: "n1:7000".into(),
        entropy: 7,
        context_key: ContextKey::default(),
        partitions: 8,
        shards: 1,
        founding: Founding::Alone,
        placement: Placement::default(),
        access: kv_core::AccessRules::default(),
        scale: Scale::Full,
        storage: StoreOptions::SIMULATED,
        release: Release::default(),
    };
    let (mut disk, mut now, mut synced) = (MemoryDisk::default(), Now::default(), None);
    let mut recorder = Recorder::new(boot.clone(), now, limit);
    let mut node =
        Node::open(boot, now, &mut RecordingDisk::new(&mut disk, Some(&recorder))).unwrap();
    for number in 0..=inputs {
        if number > 0 {
            let input = synced.take().unwrap_or(Input::Timer);
            if input == Input::Timer {
                now.mono = node.next_deadline().unwrap();
            }
            recorder.input(now, &input);
            node.handle(now, input, &mut RecordingDisk::new(&mut disk, Some(&recorder)));
        }
        while let Some(output) = node.poll() {
            if unrecorded != Some(number) {
                recorder.output(&output);
            }
            if let Output::Sync { upto } = output {
                synced = Some(Input::Synced { upto, result: disk.sync_log(upto) });
            }
        }
        recorder.done();
    }
    recorder
}

#[test]
fn a_difference_is_reported_with_its_first_input() {
    let journal = single_node(9, u64::MAX, None);
    let replayed = replay(&journal.ended()).unwrap();
    assert_eq!((replayed.name.as_str(), replayed.inputs, replayed.end), ("n1", 9, End::Complete));
    assert_eq!(replay(journal.bytes()).unwrap(), Replayed { end: End::Open, ..replayed });
    let opening = replay(single_node(9, u64::MAX, Some(0)).bytes()).unwrap_err();
    assert!(opening.to_string().starts_with("after input 0, the opening of n1, "), "{opening}");
    let has_outputs = |input: &u64| single_node(9, u64::MAX, Some(*input)).hash() != journal.hash();
    let input = (1..9).find(has_outputs).expect("some input has outputs");
    let differs = replay(single_node(9, u64::MAX, Some(input)).bytes()).unwrap_err().to_string();
    assert!(differs.starts_with(&format!("after input {input}, ")), "{differs}");
    assert!(differs.contains("the node behaves differently than recorded"), "{differs}");
}

#[test]
fn a_journal_ends_at_its_size_limit() {
    let complete = single_node(9, u64::MAX, None);
    let limit = complete.bytes().len() as u64 - 1;
    let bounded = single_node(9, limit, None);
    assert!(bounded.is_full() && !complete.is_full());
    let replayed = replay(bounded.bytes()).unwrap();
    assert_eq!((replayed.inputs, replayed.end), (8, End::Full));
}
