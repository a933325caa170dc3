//! Every fault of a clock or a disk shows at once, and its button provokes what the sentence has promised.

use kv_stage::details::{Details, Panel};
use kv_stage::scene::State;

use crate::{Reader, assert_has, lab};

#[test]
#[ignore = "slow"]
fn each_fault_leaves_a_badge_at_once_and_can_be_provoked() {
    let effects = [
        ("fast", "The phone got … error"),
        ("slow", "The phone got … error"),
        ("ahead", "The phone got “open”"),
        ("behind", "The phone got “open”"),
        ("slow_disk", "The phone was told “saved”"),
        ("failing_sync", "n3 halted"),
        ("full", "n3 could not extend its log"),
        ("no_files", "The phone got an error: the node is busy"),
        ("misread", "n3 found a wrong checksum"),
        ("flip", "n3 found a wrong checksum"),
    ];
    let Details::Node(machine) = lab(5).details(Panel::Node(2)) else {
        panic!("this is not a node")
    };
    assert_eq!(machine.faults.len(), effects.len());
    for ((fault, label), (name, effect)) in machine.faults.into_iter().zip(effects) {
        let mut tape = lab(5);
        let scene = tape.give(&format!("fault n3 {fault}"), 0);
        assert_eq!((fault, &scene.picture.servers[2].badges[..]), (name, &[label.to_owned()][..]));
        assert_has(&scene.sentence, "n3");
        tape.give(&scene.offer.unwrap().command, 8_000);
        assert_has(&tape.story(), effect);
        let repaired = tape.give("repair", 1_000).picture.servers.swap_remove(2);
        assert_eq!(repaired.state, State::Up);
        assert_eq!(repaired.badges.len(), usize::from(fault == "flip"));
    }
}

#[test]
fn damage_is_reported_although_no_client_has_read_it() {
    let mut tape = crate::step("checksum", 1);
    tape.give("power n1; power n1", 0);
    tape.wait(3_000);
    assert_has(&tape.story(), "n1 found a wrong checksum");
}

#[test]
#[ignore = "slow"]
fn the_button_of_the_lab_aims_at_a_node_that_matters() {
    let mut tape = lab(9);
    let scene = tape.look();
    let victim = scene.offer.unwrap().label.rsplit(' ').next().unwrap().to_owned();
    assert!(scene.picture.servers.iter().any(|it| it.name == victim && !it.chips.is_empty()));
    assert!(scene.picture.servers.iter().all(|it| !it.leads), "an eventual key has no leader");

    let scene = tape.give("show strong cart; phone: save tea", 2_000);
    let leader = &scene.picture.servers.iter().find(|it| it.leads).unwrap().name;
    let offer = scene.offer.unwrap();
    assert_eq!(offer.label, format!("Pull the plug on the leader, {leader}"));
    let scene = tape.give(&offer.command, 5_000);
    assert_has(&tape.story(), "won a majority");
    assert_eq!(scene.offer.unwrap().label, "Repair everything");
}

#[test]
fn a_node_with_a_damaged_log_begins_anew_or_says_why_it_does_not_start() {
    let damaged = |nodes| {
        let mut tape = lab(nodes);
        let Details::Node(machine) = tape.details(Panel::Node(0)) else {
            panic!("this is not a node")
        };
        let (log, _) = machine.files.iter().find(|(_, name)| name.starts_with("log")).unwrap();
        let scene = tape.give(&format!("fault n1 flip {log}; power n1; power n1"), 0);
        (tape, scene)
    };
    let (mut tape, scene) = damaged(3);
    assert_has(&scene.sentence, "n1 found its files damaged");
    assert_eq!(tape.give("repair", 10_000).picture.servers[0].chips[0].text, "milk");
    let (_, scene) = damaged(1);
    assert_eq!(scene.picture.servers[0].state, State::Halted);
    assert_has(&scene.sentence, "n1 cannot start");
}

#[test]
fn repairing_a_node_that_has_halted_restarts_it() {
    let mut tape = lab(3);
    let scene = tape.give("fault n1 failing_sync; provoke n1 failing_sync", 3_000);
    assert_eq!(scene.picture.servers[0].state, State::Halted);
    assert_has(&tape.act("fault n1 misread").unwrap_err().0, "n1 … is not running");
    assert_eq!(tape.give("repair n1", 1_000).picture.servers[0].state, State::Up);
}
