//! What the stage draws of a run: receipts, disks and quorums.

use kv_stage::Tape;
use kv_stage::diagram::leases::GuardedWrite;
use kv_stage::diagram::{Diagram, Focus, View};
use kv_stage::scene::Scene;

use crate::{Reader, assert_has, one_key, said, script, step};

fn receipt(scene: &Scene, client: usize) -> String {
    let lines = scene.picture.clients[client].receipt.iter();
    lines.map(|line| format!("{} {}", line.text, line.status)).collect::<Vec<_>>().join("; ")
}

fn disk(scene: &Scene, node: usize) -> Vec<&str> {
    scene.picture.servers[node].chips.iter().map(|chip| &*chip.text).collect()
}

fn slots(scene: &Scene) -> Vec<String> {
    let all = scene.picture.servers.iter().filter_map(|server| server.slots.as_ref());
    all.map(|slots| format!("{} of {} {}", slots.filled, slots.needed, slots.goal)).collect()
}

#[test]
fn a_saved_write_is_lost_only_once_no_disk_has_it() {
    let mut tape = one_key(3);
    tape.give("slide write_quorum 1; partition n1; phone: save eggs", 4_000);
    let scene = tape.give("power n1", 500);
    assert_eq!((&*receipt(&scene, 0), disk(&scene, 0)), ("eggs saved", vec!["eggs"]));
    let scene = tape.give("wipe n1", 100);
    assert_eq!((&*receipt(&scene, 0), disk(&scene, 0)), ("eggs lost", vec![]));
    assert_has(&tape.story(), "“eggs” was saved, and then no server had it.");
}

#[test]
fn a_write_that_was_replaced_or_deleted_is_not_lost() {
    for keyspace in ["eventual", "causal", "strong"] {
        let mut tape = one_key(3);
        tape.give(&format!("show {keyspace} cart; phone: save eggs; laptop: save tea"), 2_000);
        let scene = tape.give("laptop: erase; power n1; power n2; power n3", 1_000);
        assert!(receipt(&scene, 0).ends_with("eggs saved"), "{keyspace}");
        assert!(!tape.story().contains("no server had it"), "{keyspace}");
    }
}

#[test]
fn a_disk_lacks_what_was_never_synced() {
    let mut tape = Tape::new(&script("lessons/failures", "failed-sync"), 0).unwrap();
    tape.act("failsync n1").unwrap();
    let scene = tape.give("phone: save eggs", 10);
    assert_eq!(disk(&scene, 0), ["eggs"]);
    assert_eq!(disk(&tape.give("power n1", 0), 0), ["milk"]);
}

#[test]
fn answers_fill_the_slots_of_a_write_one_by_one() {
    let mut tape = one_key(3);
    tape.give("slide write_quorum 3", 3_000);
    tape.act("phone: save eggs").unwrap();
    let mut seen = Vec::new();
    while !receipt(&tape.look(), 0).ends_with("eggs saved") {
        tape.play().unwrap();
        seen.extend(slots(&tape.look()).into_iter().filter(|text| text.ends_with("save")));
    }
    seen.dedup();
    assert_eq!(seen, ["1 of 3 to save", "2 of 3 to save", "3 of 3 to save"]);
}

#[test]
fn a_leader_without_a_majority_shows_what_it_waits_for() {
    let scene = step("405-log", 1).look();
    let leader = scene.picture.servers.iter().find(|server| server.leads).unwrap();
    assert_eq!(
        (slots(&scene), &leader.proposed),
        (vec!["1 of 2 to commit".into()], &vec!["eggs".into()])
    );
    assert_eq!(receipt(&scene, 0), "eggs waiting");
}

#[test]
fn only_a_pause_past_the_end_of_the_lease_leads_to_a_stale_write() {
    let mut tape = Tape::new(&script("lessons/failures", "lock"), 0).unwrap();
    for (seconds, is_stale) in [(2, false), (12, true)] {
        tape.pin("pause", seconds).unwrap();
        let scene = tape.catch_up();
        let focus =
            Focus { view: View::Leases, node: 0, peer: None, partition: None, bucket: None };
        let Diagram::Leases(leases) = tape.diagram(&focus) else { panic!("another view") };
        let ann = &leases.lanes[0];
        assert_eq!(ann.frozen[0].1 > ann.leased[0].1, is_stale);
        assert_eq!(ann.writes.iter().any(|(_, write)| *write == GuardedWrite::Stale), is_stale);
        assert_eq!(receipt(&scene, 1).contains("overwritten"), is_stale);
    }
    let receipt = receipt(&tape.give("Bob: look", 500), 1);
    assert_has(&receipt, "work overwritten; lock: ");
}

#[test]
fn all_acts_of_one_frame_are_told() {
    let scene = one_key(3).give("power n1; toggle n2 n3", 0);
    assert_eq!(said(&scene), "n1 crashed. The cable between n2 and n3 was cut.");
}

#[test]
fn a_save_takes_the_place_of_the_one_before_it() {
    for keyspace in ["eventual", "causal", "strong"] {
        let mut tape = one_key(3);
        tape.give(&format!("show {keyspace} cart"), 2_000);
        let scene = tape.give("phone: save tea; phone: save jam; phone: save rice", 2_000);
        assert_eq!(receipt(&scene, 0), "rice saved", "{keyspace}");
        assert_eq!(receipt(&tape.give("phone: save figs", 0), 0), "figs waiting", "{keyspace}");
    }
}

#[test]
fn siblings_are_drawn_as_alternatives() {
    let mut tape = step("siblings", 1);
    let scene = tape.finish();
    assert_eq!(receipt(&scene, 0), "eggs saved; eggs or tea read");
    assert!(scene.picture.servers.iter().all(|server| server.note == "2 siblings"));

    let scene = tape.give("phone: save cake", 1_000);
    assert_eq!(disk(&scene, 1), ["cake"]);
}

#[test]
fn in_a_chat_only_a_reply_before_its_question_is_harm() {
    let mut tape = step("causality", 1);
    let clients = tape.look().picture.clients;
    let buttons: Vec<Vec<&str>> = clients
        .iter()
        .map(|client| client.requests.iter().map(|request| request.label.as_str()).collect())
        .collect();
    assert_eq!(buttons, [vec!["Post"], vec!["Read Q", "Post"], vec!["Read A", "Read Q"]]);

    let scene = tape.give("Ann: put n1 Q Lunch?; Cleo: get n3 Q", 500);
    assert_eq!(receipt(&scene, 2), "Q: nothing read");

    let scene = tape.give("Bob: get n2 Q; Bob: put n2 A Yes!; Cleo: get n3 A; Cleo: get n3 Q", 500);
    assert_eq!(receipt(&scene, 2), "A: Yes! read; Q: nothing read; Lunch? missing");
}

#[test]
fn the_last_panel_of_figure_8_shows_who_refuses_n5() {
    let scene = Tape::new(&script("lessons/failures", "overwritten"), 4).unwrap().finish();
    assert_eq!(said(&scene), "n2 and n3 refused to vote for n5.");
    assert_eq!(scene.picture.servers[4].note, "refused by n2 and n3");
}

#[test]
fn a_writer_that_was_replaced_keeps_its_name() {
    let focus = Focus { view: View::Versions, node: 0, peer: None, partition: None, bucket: None };
    let Diagram::Versions(versions) = step("threshold", 1).diagram(&focus) else {
        panic!("another view")
    };
    assert_eq!(versions.writers, ["n2", "n3", "old n1", "old n2", "old n3"]);
}

#[test]
fn the_guide_of_the_home_figure_answers_each_crash() {
    let home = script("lessons/figures", "home");
    for node in ["n1", "n2", "n3"] {
        let mut tape = Tape::new(&home, 0).unwrap();
        let crash = format!("power {node}");
        assert_has(&tape.give(&crash, 2_000).text.advice, "Nothing failed");
        assert_has(&tape.give(&crash, 2_000).text.advice, "Click the cable");
        let scene = tape.give("power n1; power n2; power n3", 2_000);
        assert_has(&scene.text.advice, "Too few copies are left");
    }
}

#[test]
fn buyers_of_one_ticket_save_their_names() {
    let clients = step("ticket", 1).look().picture.clients;

    let saved_values: Vec<Vec<&str>> = clients
        .iter()
        .map(|client| {
            client.requests.iter().filter_map(|request| request.value.as_deref()).collect()
        })
        .collect();
    assert_eq!(saved_values, [["Ann"], ["Bob"]]);
}

#[test]
fn each_stand_in_of_a_sloppy_quorum_shows_its_hint() {
    let servers = step("sloppy", 1).finish().picture.servers;
    let stand_ins: Vec<_> = servers.iter().filter(|server| !server.owns).collect();

    assert_eq!(stand_ins.len(), 2);
    assert!(stand_ins.iter().all(|server| server.note == "hint for the owners"), "{stand_ins:?}");
}

#[test]
fn the_figure_of_a_missing_sync_explains_the_value_that_it_ends_with() {
    let scene = Tape::new(&script("lessons/figures", "unsynced"), 0).unwrap().finish();
    assert_eq!(scene.picture.servers[1].chips[0].text, "eggs");
    assert_has(&scene.text.explanation[0], "It has eggs again");
}
