//! An experiment of the playground undoes its own changes, and never those of the reader.
//!
//! The tests use three servers. An experiment that needs one victim then chooses n3.

use kv_stage::Tape;

use crate::sliders::{slider, value};
use crate::{Reader, assert_has, one_key};

/// The cables that are cut in both directions, such as "n1-n2 n1-n3".
fn cut_cables(tape: &Tape) -> String {
    let mut cables = Vec::new();
    for (one, other) in [(0, 1), (0, 2), (1, 2)] {
        assert_eq!(tape.world().is_cut(one, other), tape.world().is_cut(other, one));
        if tape.world().is_cut(one, other) {
            cables.push(format!("n{}-n{}", one + 1, other + 1));
        }
    }
    cables.join(" ")
}

#[test]
#[ignore = "slow"]
fn an_experiment_leaves_the_cables_as_the_reader_has_left_them() {
    for (commands, left_cut) in [
        ("experiment lose_writes", ""),
        ("experiment cut_replica", ""),
        ("toggle n1 n2; experiment lose_writes", "n1-n2"),
        ("toggle n1 n3; experiment lose_writes", "n1-n3"),
        ("partition n1; experiment lose_writes", "n1-n2 n1-n3"),
        ("experiment lose_writes; toggle n1 n2", "n1-n2"),
        ("experiment lose_writes; toggle n1 n3", ""),
        ("experiment cut_follower; toggle n1 n3; toggle n1 n3", "n1-n3"),
        ("experiment cut_follower; partition n1", "n1-n2 n1-n3"),
        ("experiment cut_replica; heal", ""),
        ("experiment cut_replica; experiment lose_writes", ""),
    ] {
        let mut tape = one_key(3);
        tape.give(commands, 300);
        tape.wait(9_000);
        assert_eq!(cut_cables(&tape), left_cut, "{commands}\n{}", tape.story());
        assert_eq!(value(&slider(&tape, "hinted_handoff")), 1, "{commands}");
    }
}

#[test]
fn an_experiment_restores_its_setting_once_enough_servers_run_again() {
    let mut tape = one_key(3);
    tape.give("experiment lose_writes", 500);
    assert_eq!(value(&slider(&tape, "hinted_handoff")), 0);

    tape.give("crash n1; crash n2; crash n3", 6_000);
    tape.give("power n1", 1_000);
    tape.give("power n2; power n3", 6_000);
    assert_eq!(value(&slider(&tape, "hinted_handoff")), 1, "{}", tape.story());
}

#[test]
fn an_experiment_adds_its_cuts_to_those_of_the_reader() {
    let mut tape = one_key(3);
    tape.give("partition n1; experiment cut_follower", 300);
    assert_eq!(cut_cables(&tape), "n1-n2 n1-n3 n2-n3");

    assert_has(&tape.act("experiment cut_replica").unwrap_err().0, "already cut");
    tape.wait(5_000);
    assert_has(&tape.story(), "n3 regained contact.");
}

#[test]
#[ignore = "slow"]
fn an_experiment_leaves_a_setting_that_the_reader_has_changed() {
    for (command, interval_ms) in [
        ("slide read_quorum 1", 10_000),
        ("slide anti_entropy_interval_ms 2000", 2_000),
        ("kv settings anti_entropy_interval_ms 2s", 2_000),
        ("slide anti_entropy_interval_ms 2000; slide anti_entropy_interval_ms 200", 200),
    ] {
        let mut tape = one_key(3);
        tape.give("experiment replace_disks", 3_000);
        tape.give(command, 300);
        tape.wait(14_000);
        assert_eq!(value(&slider(&tape, "anti_entropy_interval_ms")), interval_ms, "{command}");
    }
}

#[test]
fn an_experiment_wakes_and_starts_no_server_that_the_reader_has_stopped() {
    let mut frozen = one_key(3);
    frozen.give("experiment freeze; resume n3; pause n3", 2_000);
    assert!(frozen.world().is_paused(2));

    let mut crashed = one_key(3);
    crashed.give("experiment replace_disks; crash n3", 6_000);
    assert!(!crashed.world().is_up(2));
    assert!(!crashed.story().contains("n3 lost all data"), "{}", crashed.story());
}

/// The links of release 0.5.0 name only the experiment, and must still show the same run.
#[test]
fn an_experiment_that_the_reader_leaves_alone_acts_as_in_release_0_5() {
    for (experiment, commands) in [
        ("freeze", "pause n3; run 4s; resume n3"),
        ("cut_replica", "toggle n1 n3; run 5s; toggle n1 n3"),
        (
            "lose_writes",
            "slide hinted_handoff 0; run 200ms; partition n3; run 3s; heal; slide hinted_handoff 1",
        ),
    ] {
        let actions = |commands: &str| {
            let script = format!("title Test\ncluster\nshow cart\ndo Go\n{commands}\ntake Done.");
            let mut tape = Tape::new(&script, 0).unwrap();
            tape.finish();
            tape.world().actions().to_vec()
        };
        let written_out = commands.replace("; ", "\n");
        assert_eq!(actions(&format!("experiment {experiment}")), actions(&written_out));
    }
}
