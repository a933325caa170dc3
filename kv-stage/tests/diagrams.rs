//! Each diagram shows its mechanism at work.

use kv_core::model::Keyspace;
use kv_stage::Tape;
use kv_stage::challenge::{Core, Game};
use kv_stage::diagram::raft_log::LogRow;
use kv_stage::diagram::storage::Lookup;
use kv_stage::diagram::storage::entries::{Entries, Entry};
use kv_stage::diagram::{Diagram, Focus, View};
use kv_stage::scene::State;

use crate::{Reader, assert_has, one_key, said, script, step, tab};

/// The diagram of a kind, about a node.
macro_rules! diagram {
    ($tape:expr, $kind:ident, $node:expr) => {
        match $tape.diagram(&focus(View::$kind, $node)) {
            Diagram::$kind(diagram) => diagram,
            _ => panic!("this is another kind of diagram"),
        }
    };
}

#[test]
fn the_log_shows_an_uncommitted_entry_and_then_what_replaced_it() {
    let cells = |tape: &Tape| {
        diagram!(tape, Log, 0).rows.into_iter().flat_map(|row| row.cells).collect::<Vec<_>>()
    };
    let mut tape = step("cut-off", 1);
    tape.act("go").unwrap();
    while !cells(&tape).iter().any(|cell| cell.label == "tea") {
        assert!(tape.play().unwrap());
    }
    let eggs: Vec<_> = cells(&tape).into_iter().filter(|cell| cell.label == "eggs").collect();
    assert!(matches!(&eggs[..], [cell] if !cell.committed), "{eggs:?}");
    tape.finish();
    let cells = cells(&tape);
    let mut in_its_place = cells.iter().filter(|cell| cell.index == eggs[0].index);
    assert!(in_its_place.any(|cell| cell.replaced.as_deref() == Some("eggs")));
    assert_eq!(cells.iter().filter(|cell| cell.label == "tea" && cell.committed).count(), 3);
    assert!(diagram!(one_key(3), Log, 0).rows.is_empty(), "an eventual key has no log");
}

#[test]
fn the_log_of_figure_8_has_only_the_entries_of_the_puzzle() {
    let mut game = Game::new(&script("lessons/challenges", "figure-8"), Core::AsWritten).unwrap();
    let log = game.watch(|tape| diagram!(tape, Log, 0));
    let labels = |row: &LogRow| {
        row.cells.iter().map(|cell| cell.label.as_str()).collect::<Vec<_>>().join(" ")
    };
    let mut rows: Vec<_> = log.rows.iter().map(labels).collect();
    rows.sort();
    assert_eq!(rows, ["milk", "milk", "milk eggs", "milk eggs no-op", "milk no-op"]);
    assert!(log.folds_founding && log.rows.iter().all(|row| row.snapshot < log.first));
    assert!(log.rows.iter().all(|row| row.progress.is_none() == (Some(row.node) == log.leader)));
}

#[test]
fn the_space_time_diagram_shows_the_lost_write_of_a_timeout() {
    let mut tape = step("timeout", 1);
    tape.finish();
    let diagram = diagram!(tape, SpaceTime, 0);
    assert_eq!(diagram.bars[0].answer.as_ref().unwrap().1.text, "not sure");
    let first_write = diagram.arrows.iter().find(|arrow| arrow.word.text == "save eggs").unwrap();
    assert!(first_write.lost);
    assert_eq!(diagram.bars.last().unwrap().answer.as_ref().unwrap().1.text, "eggs");
    assert_eq!(diagram.bands.iter().map(|band| band.nodes).collect::<Vec<_>>(), [(0, 1), (0, 2)]);
}

#[test]
fn the_space_time_diagram_shows_a_link_as_cut_only_while_it_is() {
    let cut_links = |tape: &Tape| {
        let mut bands = diagram!(tape, SpaceTime, 0).bands;
        bands.retain(|band| band.until.is_none());

        let mut links: Vec<_> = bands.iter().map(|band| band.nodes).collect();
        links.sort_unstable();
        links
    };
    let mut tape = one_key(3);
    tape.give("laptop: save eggs", 1_000);

    // A partition replaces the one before it.
    tape.give("partition n1; partition n3", 100);
    assert_eq!(cut_links(&tape), [(0, 2), (1, 2)]);

    // A cut cable outlasts a partition.
    tape.give("heal; toggle n1 n2; partition n1; partition n3", 100);
    assert_eq!(cut_links(&tape), [(0, 1), (0, 2), (1, 2)]);

    tape.give("heal", 100);
    assert_eq!(cut_links(&tape), []);
}

#[test]
fn the_space_time_diagram_shows_the_read_with_which_a_write_begins() {
    let mut tape = one_key(5);
    tape.give("laptop: save eggs", 1_000);
    let diagram = diagram!(tape, SpaceTime, 0);
    let first = &diagram.arrows[0];
    assert_eq!((first.from.1, first.word.text.as_str()), (diagram.bars[0].request.0, "read first"));
    assert!(
        diagram.arrows.iter().any(|arrow| arrow.to.0 == first.from.0 && arrow.from.1 == first.to.1)
    );
}

#[test]
#[ignore = "slow"]
fn the_space_time_diagram_of_raft_shows_entries_under_load_and_then_the_election() {
    let words = |tape: &Tape| {
        let arrows = diagram!(tape, SpaceTime, 0).arrows;
        arrows.into_iter().map(|arrow| arrow.word.text).collect::<Vec<_>>().join(", ")
    };
    let mut tape = tab(Keyspace::Strong, 1);
    let pace = tape.look().pace;

    assert_eq!(tape.wait(2_000).pace, pace, "these messages must not slow time down");
    assert_has(&words(&tape), "entry … ok");

    tape.act("experiment crash_leader").unwrap();
    while !tape.story().contains("became the leader") {
        tape.wait(100);
    }
    // The entries of the new leader must not displace its election.
    tape.wait(3_000);
    assert_has(&words(&tape), "may I run? … go ahead … vote for me … my vote");
    assert_eq!(diagram!(tape, SpaceTime, 0).bands[0].label, "off");
}

/// Entries as `key=value`, with those that are replaced in brackets.
fn written(entries: &Entries) -> Vec<String> {
    let write = |entry: &Entry| {
        let text = format!("{}={}", entry.key, entry.value.as_deref().unwrap_or("deleted"));
        if entry.is_replaced { format!("({text})") } else { text }
    };
    entries.rows.iter().map(write).collect()
}

/// The entries of a key in the tables of n1, newest first.
fn in_tables(tape: &Tape, key: &str) -> Vec<String> {
    let tables = diagram!(tape, Storage, 0).tables;
    let entries = tables.iter().filter_map(|table| table.entries.as_ref()).flat_map(written);
    entries.filter(|entry| entry.contains(key)).collect()
}

#[test]
fn the_log_is_in_the_order_of_arrival_and_the_memtable_is_sorted() {
    let mut tape = step("tables", 1);
    tape.finish();
    let storage = diagram!(tape, Storage, 0);

    assert_eq!(written(&storage.log), ["tea=green", "apples=3", "figs=6", "corn=8"]);
    assert_eq!(
        written(&storage.memory.unwrap().entries),
        ["apples=3", "corn=8", "figs=6", "tea=green"]
    );
    assert_eq!(in_tables(&tape, "milk"), ["milk=2 pints", "(milk=1 pint)"]);
    assert!(storage.shows_read);
}

#[test]
fn a_tombstone_takes_space_until_a_compaction_drops_it_with_the_value() {
    let bytes = |tape: &Tape| -> u64 {
        diagram!(tape, Storage, 0).tables.iter().map(|table| table.bytes).sum()
    };
    let before = bytes(&step("tables", 2));

    let mut tape = step("tables", 3);
    assert_eq!(in_tables(&tape, "rice"), ["rice=deleted", "(rice=1 kg)"]);
    assert!(bytes(&tape) > before);

    tape.finish();
    assert_eq!(in_tables(&tape, "rice"), [""; 0]);
    assert_eq!(in_tables(&tape, "milk"), ["milk=2 pints"]);
    assert!(bytes(&tape) < before);
}

#[test]
fn of_many_entries_those_around_the_key_are_listed() {
    let mut tape = one_key(3);
    tape.give("load n1 100; flush n1; compact n1; show item50", 1_000);
    let tables = diagram!(tape, Storage, 0).tables;
    let table = tables.iter().find(|table| table.lookup == Lookup::Found).unwrap();
    let entries = table.entries.as_ref().unwrap();

    assert_eq!(entries.rows.len(), 7);
    assert!(entries.rows.iter().any(|entry| entry.is_followed && entry.key == "item50"));
    assert!(entries.has_earlier || entries.has_later);
}

#[test]
fn the_store_lists_the_entries_of_every_keyspace() {
    for keyspace in ["eventual", "causal", "strong"] {
        let mut tape = one_key(3);
        tape.give(&format!("show {keyspace} tea; phone: save green"), 2_000);
        let memory = diagram!(tape, Storage, 0).memory.unwrap();
        assert!(written(&memory.entries).contains(&"tea=green".into()), "{keyspace}");

        tape.give("flush n1", 1_000);
        assert_eq!(in_tables(&tape, "tea"), ["tea=green"], "{keyspace}");
    }
}

#[test]
fn a_compaction_drops_a_tombstone_from_a_single_new_table() {
    let mut tape = step("tables", 3);
    tape.finish();
    tape.give("show milk; client: erase; until quiet; run 1500ms; flush n1", 4_000);
    assert!(in_tables(&tape, "milk").contains(&"milk=deleted".into()));

    tape.give("compact n1", 2_000);
    assert_eq!(in_tables(&tape, "milk"), [""; 0]);
}

#[test]
fn the_vectors_of_siblings_are_concurrent_until_they_are_merged() {
    let mut tape = step("siblings", 1);
    tape.act("go").unwrap();
    // The script ends with a read, which gives the phone the context of both siblings.
    while tape.look().picture.servers[1].note != "2 siblings" {
        assert!(tape.play().unwrap());
    }
    let diagram = diagram!(tape, Versions, 0);
    let counters =
        |name: &str| diagram.rows.iter().find(|row| row.name == name).unwrap().counters.clone();
    let phone = counters("phone");
    let laptop = counters("laptop");
    assert_eq!(diagram.writers, ["n1", "n3"]);
    assert!(phone[0] > laptop[0] && phone[1] < laptop[1], "{diagram:?}");
    assert_eq!(counters("n2"), [phone[0], laptop[1]]);

    let mut tape = step("causality", 2);
    tape.finish();
    let diagram = diagram!(tape, Versions, 0);
    let bob = diagram.rows.iter().find(|row| row.name == "Bob").unwrap();
    assert!(bob.counters.iter().all(|counter| *counter > 0), "{diagram:?}");
}

#[test]
fn a_copy_that_has_pruned_a_counter_has_seen_as_much_as_its_writer() {
    let mut tape = step("threshold", 1);
    tape.finish();
    let rows = diagram!(tape, Versions, 0).rows;

    let (phone, copies) = rows.split_last().unwrap();
    assert!(!phone.pruned.contains(&true), "{phone:?}");
    for copy in copies {
        assert_eq!(copy.counters, phone.counters);
        assert_eq!(copy.pruned.iter().filter(|is_pruned| **is_pruned).count(), 1, "{copy:?}");
    }
}

#[test]
fn a_further_actor_of_a_running_server_is_not_called_old() {
    let mut tape = one_key(3);
    // While n3 is down, it cannot check the folder of the restarted n1. So n1 writes as a provisional actor.
    tape.give("crash n3; crash n1; restart n1; put n1 cart eggs", 4_000);

    let writers = diagram!(tape, Versions, 0).writers;
    assert!(writers.iter().any(|writer| writer == "n1.1"), "{writers:?}");
    assert!(!writers.iter().any(|writer| writer.starts_with("old")), "{writers:?}");
}

#[test]
fn a_key_moves_from_the_memtable_into_a_table_whose_filter_has_its_bits() {
    let mut tape = one_key(3);
    assert!(diagram!(tape, Storage, 0).memory.unwrap().has_key);
    tape.give("load n1 300; load n1 300", 500);
    let storage = diagram!(tape, Storage, 0);
    assert!(!storage.memory.unwrap().has_key);
    let table = storage.tables.iter().find(|table| table.lookup == Lookup::Found).unwrap();
    assert_eq!(table.positions.len(), 7);
    assert!(
        table.positions.iter().all(|bit| table.filter[*bit as usize / 8] >> (bit % 8) & 1 == 1)
    );
    assert!(storage.tables.iter().any(|table| table.lookup == Lookup::RuledOut));
    tape.act("power n1").unwrap();
    let after = diagram!(tape, Storage, 0);
    assert!(after.memory.is_none() && !after.tables.is_empty());
}

#[test]
#[ignore = "slow"]
fn adding_and_removing_a_node_moves_only_a_part_of_the_keys() {
    let mut tape = one_key(5);
    tape.give("load any 200; add", 15_000);
    let ring = diagram!(tape, Ring, 0);
    assert!(!ring.moving && ring.members.len() == 6 && ring.keys > 200, "{ring:?}");
    assert!((ring.keys / 4..ring.keys * 3 / 4).contains(&ring.moved_keys), "{ring:?}");
    assert_has(&tape.story(), "of 201 keys moved.");
    assert_eq!(tape.give("dismiss n2", 20_000).picture.servers[1].state, State::Removed);
    assert!(diagram!(tape, Ring, 0).arcs.iter().all(|arc| !arc.owners.contains(&1)));
    assert!(tape.overview().samples.iter().all(|sample| sample.failed == 0), "{}", tape.story());
    tape.give("power n2", 20_000);
    assert_eq!(diagram!(tape, Ring, 0).members.len(), 6);
}

#[test]
fn resharding_divides_the_causal_ring() {
    let mut tape = one_key(5);
    tape.give("slide requests 0; show causal cart; phone: save tea; load any 50; reshard 2", 5_000);
    let ring = diagram!(tape, Ring, 0);
    assert_eq!((ring.arcs.len(), ring.keys, ring.moving), (2, 51, false));
    assert_has(&said(&tape.give("reshard 3", 1_000)), "The change failed");
}

#[test]
fn the_merkle_trees_open_the_way_to_the_one_key_that_differs() {
    let mut tape = step("merkle", 1);
    let trees = diagram!(tape, Merkle, 0);
    assert_eq!(trees.levels.iter().map(|level| level.count).collect::<Vec<_>>(), [(8, 1), (32, 1)]);
    assert_eq!(trees.keys[0], ("cart".into(), "eggs".into(), "milk".into()));
    let contest = trees.contest.unwrap();
    assert_eq!(contest.key, "cart");
    assert!(contest.vectors[0][0] > contest.vectors[1][0], "n1 has seen a later write than n2");
    tape.finish();
    assert_eq!(diagram!(tape, Merkle, 0).levels[0].count, (8, 0));
}

#[test]
#[ignore = "slow"]
fn the_merkle_trees_are_those_of_a_server_that_was_wiped() {
    for wiped in [0, 3, 8] {
        let mut tape = one_key(9);
        let compared = |tape: &Tape| {
            let trees = diagram!(tape, Merkle, 0);
            assert!(trees.nodes.0 == wiped || trees.nodes.1 == wiped, "{:?}", trees.nodes);
            trees.levels[0].count.1
        };

        tape.give(&format!("load any 100; wipe n{}", wiped + 1), 300);
        assert!(compared(&tape) > 0, "its disk is empty");

        tape.give(&format!("restart n{}", wiped + 1), 300);
        compared(&tape);
    }
}

#[test]
fn a_node_is_suspected_when_its_timer_in_the_gossip_table_has_run_out() {
    let mut tape = one_key(3);
    let row = |tape: &Tape| diagram!(tape, Gossip, 0).watchers.remove(0).heartbeat.unwrap();
    tape.give("pause n2", 1_500);
    assert_eq!(diagram!(tape, Gossip, 0).subject, 1, "the view follows the frozen node");

    let waiting = row(&tape);
    assert!(!waiting.suspected, "{waiting:?}");
    assert!((1_000..waiting.allowed_ms).contains(&waiting.silent_ms), "{waiting:?}");

    tape.wait(2_500);
    assert!(row(&tape).suspected && row(&tape).count == waiting.count);
}

#[test]
fn news_reaches_each_running_node_from_one_that_knew_it_before() {
    let mut tape = one_key(7);
    assert!(tape.act("news n9").is_err());
    tape.give("power n2", 100);
    assert!(tape.act("news n2").is_err());

    tape.give("news n4", 4_000);
    let informed = diagram!(tape, Gossip, 0).informed;
    assert_eq!(informed.iter().map(|one| one.node).collect::<Vec<_>>(), [0, 2, 3, 4, 5, 6]);
    for listener in informed.iter().filter(|one| one.node != 3) {
        let teller = informed.iter().find(|one| Some(one.node) == listener.from).unwrap();
        assert!(listener.round >= teller.round.max(1), "{informed:?}");
    }
    assert_has(&tape.story(), "6 servers knew the news of n4");
}

#[test]
fn news_from_a_node_that_is_cut_off_stays_there_and_is_given_up() {
    let mut tape = one_key(3);
    tape.give("partition n1; news n1", 9_000);
    tape.give("heal", 3_000);
    assert_eq!(diagram!(tape, Gossip, 0).informed.len(), 1);
}

#[test]
fn a_new_server_takes_its_share_and_modulo_would_move_most_keys() {
    let mut tape = step("join", 1);
    tape.finish();
    let ring = diagram!(tape, Ring, 0);

    let (newcomer, others) = ring.loads.split_last().unwrap();
    let given: u64 = others.iter().map(|load| load.before.unwrap() - load.keys).sum();
    assert_eq!(newcomer.before, Some(0));
    assert_eq!([newcomer.keys, given], [ring.moved_keys; 2]);
    assert!(ring.arcs.iter().all(|arc| arc.taken_from.is_some() == (arc.owners == [4])));
    assert!((70..90).contains(&ring.modulo_percent.unwrap()), "{ring:?}");
    assert_eq!(u16::from_str_radix(&ring.hash, 16).unwrap() >> 4, ring.position);
}

#[test]
#[ignore = "slow"]
fn more_partitions_even_the_load_and_let_all_servers_give_to_a_new_one() {
    let spread = |tape: &Tape| {
        let loads = diagram!(tape, Ring, 0).loads;
        let keys = || loads.iter().map(|load| load.keys);
        keys().max().unwrap() - keys().min().unwrap()
    };
    let mut tape = step("join", 2);
    tape.finish();
    let with_few = spread(&tape);
    assert_eq!(diagram!(tape, Ring, 0).givers, 1);

    tape.pin("partitions", 128).unwrap();
    tape.catch_up();
    assert_eq!(diagram!(tape, Ring, 0).givers, 5);
    assert!(2 * spread(&tape) < with_few, "{} against {with_few}", spread(&tape));
}

pub(crate) fn focus(view: View, node: u16) -> Focus {
    Focus { view, node, peer: None, partition: None, bucket: None }
}
