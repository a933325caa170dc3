//! Tests the commands `kv sim` and `kv replay`.

use std::fs;

use kv_core::model::Keyspace;
use kv_core::model::time::Mono;
use kv_sim::{Action, ClientOperation, Run, SimConfig, World, nemesis, share_link};
use kv_tests::{Execute, Ran, command, eventually, kv};

/// A short simulated run with several nodes.
fn a_run() -> Run {
    let worlds =
        (1..).map(|seed| nemesis::run(seed, 8).expect("the nemesis creates valid clusters"));
    worlds
        .map(|world| world.run())
        .find(|run| run.config.nodes > 1)
        .expect("most clusters have several nodes")
}

#[test]
#[ignore = "slow"]
fn a_search_prints_a_summary_and_writes_a_report() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("report.md");
    let report = file.to_str().unwrap();
    let out = kv(&["sim", "--seeds", "1..6", "--rounds", "20", "--report", report]).quiet();
    assert!(out.starts_with("6 seeds with ") && out.ends_with(": no violation\n"), "{out}");
    let text = fs::read_to_string(&file).unwrap();
    assert!(text.contains("| crash |") && text.contains("no violation in any run"), "{text}");
}

#[test]
#[ignore = "slow"]
fn only_the_selected_faults_are_injected() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("report.md");
    let report = file.to_str().unwrap();
    let faults = ["--faults", "crash,disk", "--report", report];
    kv(&[&["sim", "--seeds", "1..6"][..], &faults].concat()).quiet();
    let text = fs::read_to_string(&file).unwrap();
    let rows: Vec<&str> = text.lines().filter(|line| line.starts_with("| ")).skip(2).collect();
    let done = rows.iter().filter(|row| !row.ends_with("| 0 | 0 |"));
    let done: Vec<&str> = done.filter_map(|row| row.split(" | ").next()).collect();
    for kind in ["| crash", "| lost unsynced write, by a crash", "| restart", "| slow disk"] {
        assert!(done.contains(&kind), "{text}");
    }
    // This row counts what crashes cause.
    let done: Vec<&str> = done.into_iter().filter(|kind| !kind.contains("dead node")).collect();
    for other in ["pause", "wipe", "cut", "partition", "network", "clock", "message", "link"] {
        assert!(!done.iter().any(|kind| kind.contains(other)), "{text}");
        assert!(
            rows.iter().any(|row| row.contains(other)),
            "the report must list faults that never occurred: {text}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn a_trace_lists_events_and_actions_and_is_reproducible() {
    let trace =
        || kv(&["sim", "--seeds", "3", "--rounds", "5", "--nodes", "3", "--trace", "--plain"]);
    let out = trace().ok();
    assert!(out.lines().next().unwrap().starts_with("   0.000000 s  n1   opened folder"), "{out}");
    assert!(out.lines().any(|line| line.contains(" s  --   ")), "the trace shows no action");
    assert!(out.ends_with("no violation\n"));
    let times: Vec<&str> = out.lines().filter_map(|line| line.split(" s  ").next()).collect();
    assert!(times[..times.len() - 1].is_sorted(), "the lines are not ordered by time");
    assert_eq!(trace().out, out);
}

#[test]
#[ignore = "slow"]
fn a_share_link_can_be_replayed_from_text_a_url_or_a_file() {
    let text = share_link::encode(&a_run());
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("seed-1.link");
    fs::write(&file, format!("# what was wrong\n{text}\n")).unwrap();
    let url = format!("http://127.0.0.1:7700/#run={text}");
    for what in [&text, &url, file.to_str().unwrap()] {
        let out = kv(&["replay", what]).quiet();
        assert!(out.contains(&format!("hash {:016x}, as in the link", a_run().hash)), "{out}");
    }
    let other = share_link::encode(&Run { hash: 1, ..a_run() });
    let err = kv(&["replay", &other]).exits(11).err;
    assert!(err.contains("the link has 0000000000000001") && err.contains("bug in kv"), "{err}");
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "depends on real time limits"]
fn an_interrupted_search_still_writes_its_report() {
    use std::process::Stdio;

    use rustix::process::{Pid, Signal, kill_process};

    let folder = tempfile::tempdir().unwrap();
    let report = folder.path().join("report.md");
    let mut command = command(&["sim", "--seeds", "1..10000000", "--report"]);
    let child = command.arg(&report).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    eventually("kv handles Ctrl-C", || {
        let status = fs::read_to_string(format!("/proc/{}/status", child.id())).unwrap();
        let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:"));
        let caught = u64::from_str_radix(caught.unwrap().trim(), 16).unwrap();
        if caught >> 1 & 1 == 1 { Ok(()) } else { Err(status) }
    });
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    let message = Ran::from(child.wait_with_output().unwrap()).exits(130).err;
    assert!(message.starts_with("kv: interrupted: "), "{message}");
    assert!(
        message.contains(" seeds with ") && message.ends_with(": no violation so far\n"),
        "{message}"
    );
    let text = fs::read_to_string(report).unwrap();
    assert!(text.starts_with("Interrupted. Of the seeds from 1 to 10000000, only"));
    assert!(text.contains("no violation in any run"), "{text}");
}

/// Exit code 11 is reserved for violations.
#[test]
#[cfg(target_os = "linux")]
#[ignore = "slow"]
fn an_output_error_is_not_reported_as_a_violation() {
    let text = share_link::encode(&a_run());
    let cases: [&[&str]; 3] = [
        &["sim", "--seeds", "1..2", "--rounds", "1"],
        &["sim", "--seeds", "1", "--rounds", "1", "--trace"],
        &["replay", &text],
    ];
    for arguments in cases {
        let full = fs::File::options().write(true).open("/dev/full").unwrap();
        let message = command(arguments).stdout(full).run().exits(2).err;
        assert!(message.starts_with("kv: the result cannot be written: "), "{message}");
        // If the reader has closed the pipe, there is no error message.
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        assert_eq!(command(arguments).stdout(writer).run().message(141), "", "{arguments:?}");
    }
}

#[test]
fn control_characters_in_a_share_link_are_escaped() {
    let mut world = World::new(SimConfig::default()).unwrap();
    let key = "k\nk".into();
    let value = "\u{1b}[2J\u{202e}".into();
    let operation = ClientOperation::put(Keyspace::Eventual, key, value);
    world.act(Action::Client { client: None, node: 0, operation }).unwrap();
    world.run_until(Mono(100_000), u64::MAX);
    let out = kv(&["replay", "--trace", &share_link::encode(&world.run())]).ok();
    assert!(out.contains("put n1 \"k\\nk\" \"\\u{1b}[2J\\u{202e}\"\n"), "{out}");
}

#[test]
#[ignore = "slow"]
fn invalid_arguments_are_refused_with_an_error() {
    let cut = share_link::encode(&a_run());
    let cases: [(&[&str], &str); 17] = [
        (&["sim", "--faults", "crash,flood"], "the kinds are crash, pause, wipe, cut, loss, disk"),
        (&["sim", "--seeds", "5..3"], "is greater than the last"),
        (&["sim", "--seeds", "many"], "is not a number"),
        (&["sim", "--threads", "2000"], "not in 1..=1024"),
        (&["sim", "--rounds", "4294967295"], "not in 1..=10000"),
        (&["sim", "--save", "/dev/null/runs"], "no run was started"),
        (&["sim", "--report", "/dev/null/report"], "no run was started"),
        (&["sim", "--ops", "20000"], "at most 10000 operations per second"),
        (&["sim", "--seeds", "3", "--trace", "--report", "r"], "cannot be used with '--report"),
        (&["sim", "--seeds", "3", "--trace", "--shrink"], "cannot be used with '--shrink'"),
        (&["sim", "--nodes", "900"], "from 1 to 200 nodes"),
        (&["sim", "--seeds", "1..3", "--trace"], "choose one seed"),
        (&["replay", &cut[..cut.len() / 2]], "link"),
        (&["replay", "CQEC8LKFBw"], "format 9"),
        (&["replay", "no-such.link"], "no file has this name"),
        (&["replay", "/dev/null"], "kv: /dev/null: the link is damaged or incomplete"),
        (&["replay", "/dev/zero"], "is too large to hold a share link"),
    ];
    for (arguments, message) in cases {
        kv(arguments).says(2, message);
    }
}
