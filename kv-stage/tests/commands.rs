//! The command line of the playground: what it prints, how the stage follows it, and wrong input.

use kv_core::model::Keyspace;
use kv_stage::Tape;
use kv_stage::scene::{Printed, PrintedKind};

use crate::{Reader, assert_has, one_key, tab};

/// Types a line, and returns what was printed for it.
fn run(tape: &mut Tape, line: &str) -> Vec<Printed> {
    tape.act(line).unwrap_or_else(|error| panic!("{line}: {error}"));
    while tape.overview().is_command_running {
        tape.wait(40);
    }

    let mut printed = tape.overview().printed;
    let echo = printed.iter().rposition(|line| line.kind == PrintedKind::Command).unwrap();
    printed.split_off(echo + 1)
}

/// The same as one text.
pub(crate) fn typed(tape: &mut Tape, line: &str) -> String {
    run(tape, line).iter().map(|line| format!("{}\n", line.text)).collect()
}

#[test]
fn the_transcript_of_the_real_program_is_repeated() {
    let mut tape = tab(Keyspace::Eventual, 1);
    tape.act("slide requests 0").unwrap();

    for exchange in include_str!("transcript.txt").split("\n$ ").skip(1) {
        let mut lines = exchange.trim().lines();
        let command = lines.next().unwrap();
        let mut expected: Vec<&str> = lines.collect();

        let marked = |line: Printed| match line.kind {
            PrintedKind::Output => Some(format!("> {}", line.text)),
            PrintedKind::Error => Some(line.text.replacen("kv:", "!", 1)),
            PrintedKind::Command | PrintedKind::Remark => None,
        };
        let mut printed: Vec<String> =
            run(&mut tape, command).into_iter().filter_map(marked).collect();

        expected.sort_unstable();
        printed.sort_unstable();
        assert_eq!(printed, expected, "{command}");
    }
}

#[test]
#[ignore = "slow"]
fn the_last_key_is_followed_and_its_request_plays_slowly_once() {
    let mut tape = tab(Keyspace::Eventual, 1);
    let real_time = tape.look().pace;

    // The other clients use this key all the time.
    tape.act("kv put k1 mine").unwrap();
    let mut words = Vec::new();
    while tape.overview().is_command_running {
        tape.play().unwrap();
        words.extend(tape.look().picture.messages.into_iter().map(|message| message.word.text));
    }
    assert!(words.iter().any(|word| word.contains("mine")), "{words:?}");
    assert!((60..400).contains(&tape.frame()), "{} frames", tape.frame());

    let scene = tape.wait(500);
    assert_eq!(tape.overview().key, "k1");
    assert_eq!(scene.picture.servers.iter().filter(|server| server.owns).count(), 3);
    for _ in 0..120 {
        tape.play().unwrap();
        assert_eq!(tape.look().pace, real_time);
    }
}

#[test]
fn a_stale_read_is_remarked_on() {
    let mut tape = tab(Keyspace::Eventual, 1);
    let owners = tape.world().replicas(Keyspace::Eventual, b"tea");
    let writer = owners[0] + 1;
    let reader = owners[2] + 1;
    tape.give(&format!("partition n{reader}"), 100);

    assert_has(&typed(&mut tape, &format!("kv put tea black --addr n{writer}")), "on 2 of 3 disks");
    let read = typed(&mut tape, &format!("kv get tea --addr n{reader} --quorum 1"));
    assert_has(&read, "green");
    assert_has(&read, "Stale: it misses “black”");
}

#[test]
#[ignore = "slow"]
fn a_key_that_is_written_again_after_the_loss_of_all_disks_is_not_stale() {
    for keyspace in ["eventual", "causal", "strong"] {
        let mut tape = one_key(3);
        for value in ["white", "green"] {
            run(&mut tape, &format!("kv put tea {value} --keyspace {keyspace}"));
        }
        tape.give("wipe n1; wipe n2; wipe n3; restart n1-n2-n3", 0);
        tape.wait(5_000);

        let get = format!("kv get tea --keyspace {keyspace}");
        assert_has(&typed(&mut tape, &get), "Stale: it misses “green”");

        run(&mut tape, &format!("kv put tea black --keyspace {keyspace}"));
        let read = typed(&mut tape, &get);
        assert!(read.starts_with("black") && !read.contains("Stale"), "{keyspace}: {read}");
    }
}

#[test]
#[ignore = "slow"]
fn settings_and_status_ask_the_running_cluster() {
    let mut tape = tab(Keyspace::Eventual, 1);
    assert_has(
        &typed(&mut tape, "kv settings gossip_allowed_ms 1s"),
        "gossip_allowed_ms = 1000 ms",
    );
    assert_has(&typed(&mut tape, "kv settings --addr n4"), "gossip_allowed_ms = 1000 ms");
    assert_eq!(tape.overview().acts.last().unwrap().label, "Allowed silence = 1 s");

    tape.give("power n3", 4_000);
    assert_has(&typed(&mut tape, "kv status"), "n3 … suspected");
}

#[test]
fn a_restore_brings_back_the_values_and_siblings_of_all_keyspaces() {
    let mut tape = one_key(3);
    for line in [
        "kv put drink tea --context ann",
        "kv put drink milk --context bob",
        "kv put note hello --keyspace causal",
        "kv put seat ann --keyspace strong",
    ] {
        run(&mut tape, line);
    }
    assert_has(&typed(&mut tape, "kv backup monday"), "saved … keys in monday");
    assert_has(&typed(&mut tape, "kv backup monday"), "monday is not empty");

    for line in [
        "kv put drink water",
        "kv delete note --keyspace causal",
        "kv put seat bob --keyspace strong",
        "kv put dish soup",
    ] {
        run(&mut tape, line);
    }
    assert_has(&typed(&mut tape, "kv restore monday"), "restored … keys");

    assert_has(&typed(&mut tape, "kv get drink"), "left 2 values");
    assert!(!typed(&mut tape, "kv get drink").contains("water"));
    assert_has(&typed(&mut tape, "kv get note --keyspace causal"), "hello");
    assert_has(&typed(&mut tape, "kv get seat --keyspace strong"), "ann");
    assert_has(&typed(&mut tape, "kv get dish"), "soup");
}

#[test]
fn a_restored_key_gets_the_lifetime_that_it_had_left() {
    let mut tape = one_key(3);
    tape.give("strong_put n1 lock mine ttl=10s", 4_000);
    run(&mut tape, "kv backup monday");
    tape.wait(8_000);
    assert_has(&typed(&mut tape, "kv get lock --keyspace strong"), "has no value");

    run(&mut tape, "kv restore monday");
    assert_has(&typed(&mut tape, "kv get lock --keyspace strong"), "mine");
    tape.wait(8_000);
    assert_has(&typed(&mut tape, "kv get lock --keyspace strong"), "has no value");
}

#[test]
#[ignore = "slow"]
fn backups_and_restores_work_under_load_and_report_faults() {
    for keyspace in [Keyspace::Eventual, Keyspace::Causal, Keyspace::Strong] {
        let mut tape = tab(keyspace, 1);
        assert_has(&typed(&mut tape, "kv backup monday"), "saved 60 … keys in monday");
        assert_has(&typed(&mut tape, "kv restore monday"), "restored 60 … keys");

        tape.give("power n3", 100);
        assert_has(&typed(&mut tape, "kv backup tuesday"), "no backup was made");
        assert_has(&typed(&mut tape, "kv restore tuesday"), "tuesday has no backup");

        tape.give("crash n2; crash n4-n5", 100);
        if keyspace != Keyspace::Causal {
            assert_has(&typed(&mut tape, "kv restore monday"), "run kv restore again");
        }
    }
}

#[test]
fn a_wrong_command_says_what_to_type_instead() {
    let mut tape = tab(Keyspace::Eventual, 1);
    tape.give("slide requests 0; power n2; pause n3", 10);
    let long_key = format!("kv put {} 1", "k".repeat(4_000));

    for (line, advice) in [
        ("kv", "kv put KEY VALUE"),
        ("kv gte tea", "Did you mean get?"),
        ("kv recover here", "It has put, get"),
        ("kv backup", "takes a folder"),
        ("kv restore monday", "monday has no backup"),
        ("kv put tea", "a key and a value"),
        ("kv put tea earl grey", "Put quotes"),
        ("kv put tea 'earl", "quote is not closed"),
        ("kv get tea --qourum 1", "Did you mean --quorum?"),
        ("kv get tea --quorum", "needs a value"),
        ("kv scan --count=false", "--count takes no value"),
        ("kv get tea --quorum 0", "from 1 on"),
        ("kv get tea --quorum 9", "kv: "),
        ("kv get tea --addr 127.0.0.1:7101", "such as n2"),
        ("kv get tea --addr n9", "no server n9"),
        ("kv get tea --addr n2", "n2 is not running"),
        ("kv scan --addr n3", "n3 does not answer"),
        ("kv get ''", "kv: "),
        ("kv settings replica 2", "did you mean replicas?"),
        ("kv settings read_quorum many", "nothing was changed"),
        ("kv settings read_quorum 7", "kv: "),
        (&long_key, "kv: "),
    ] {
        assert_has(&typed(&mut tape, line), advice);
    }
    assert!(tape.act(&format!("kv put tea {}", "x".repeat(5_000))).is_err());
}

#[test]
#[ignore = "slow"]
fn commands_that_are_typed_at_once_run_in_order() {
    let mut tape = tab(Keyspace::Strong, 1);
    for number in 1..=3 {
        tape.act(&format!("kv put '<b>{{n}}</b> 🍵' {number}")).unwrap();
    }
    assert_has(&typed(&mut tape, "kv get '<b>{n}</b> 🍵'"), "3");
    assert_eq!(tape.overview().key, "<b>{n}</b> 🍵");
}
