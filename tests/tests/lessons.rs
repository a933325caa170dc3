//! Runs the commands at the end of each lesson on real nodes. These are also the tests of `kv sandbox`.

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use kv_native::local::retry;
use kv_tests::{free_ports, kv_path};
use rustix::process::{Pid, Signal, kill_process_group};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
/// How long the commands of one lesson may take.
const DEADLINE: Duration = Duration::from_secs(90);
/// Runs its arguments in one shell, and prints the exit code of each after its output.
const SCRIPT: &str = r#"exec 2>&1; for line; do eval "$line"; printf '\037%s\036' $?; done"#;

/// The commands of a lesson, each with the lines that it must print.
fn commands(lesson: &str) -> Vec<(&str, Vec<&str>)> {
    let mut commands = Vec::new();
    for line in lesson.lines() {
        match line.split_once(' ') {
            Some(("$", command)) => commands.push((command, Vec::new())),
            Some((">", output)) => commands.last_mut().unwrap().1.push(output),
            _ => {}
        }
    }
    commands
}

/// Returns what [`SCRIPT`] prints in an empty folder until the deadline.
fn run<'a>(commands: impl Iterator<Item = &'a str>) -> String {
    let folder = tempfile::tempdir().unwrap();
    symlink(kv_path(), folder.path().join("kv")).unwrap();
    let output = folder.path().join("output");
    let path = format!("{}:{}", folder.path().display(), std::env::var("PATH").unwrap());
    let mut shell = Command::new("sh");
    shell.args(["-c", SCRIPT, "sh"]).args(commands).current_dir(&folder).process_group(0);
    shell.env_clear().env("PATH", path).env("KV_SANDBOX_PORT", free_ports(10).to_string());
    shell.env("KV_HOME", folder.path().join("home"));
    shell.stdin(Stdio::null()).stdout(File::create(&output).unwrap());
    let mut shell = shell.spawn().unwrap();
    let _ = retry(DEADLINE, || shell.try_wait().unwrap().ok_or(()));
    // The sandbox is in this group if it still runs, and its nodes end with it.
    let _ = kill_process_group(Pid::from_child(&shell), Signal::KILL);
    shell.wait().unwrap();
    String::from_utf8_lossy(&fs::read(output).unwrap()).into_owned()
}

/// Whether a line contains the pattern, in which ` … ` stands for any text.
fn shows(output: &str, pattern: &str) -> bool {
    output.lines().any(|line| {
        pattern.split(" … ").try_fold(line, |rest, part| Some(rest.split_once(part)?.1)).is_some()
    })
}

/// Runs the commands. The error is the transcript up to the first surprise.
fn check(lesson: &str) -> Result<(), String> {
    let commands = commands(lesson);
    assert!(!commands.is_empty(), "there are no commands in:\n{lesson}");
    let printed = run(commands.iter().map(|(command, _)| *command));
    let mut results = printed.split('\x1e');
    let mut transcript = String::new();
    for (command, expected) in commands {
        let result = results.next().unwrap_or_default();
        let (output, code) = result.split_once('\x1f').unwrap_or((result, "none"));
        transcript.push_str(&format!("$ {command}\n{output}\n"));
        let may_fail = match code {
            "none" => false,
            // A read that finds siblings must not pass for one that finds one of them.
            "6" => expected.len() > 1,
            _ => !expected.is_empty(),
        };
        // `eval` hides the exit code, but not the message.
        let has_failed = code != "0" || command.starts_with("eval") && !output.is_empty();
        if has_failed && !may_fail || !expected.iter().all(|line| shows(output, line)) {
            return Err(format!("{transcript}exit code: {code}; expected output: {expected:?}"));
        }
    }
    Ok(())
}

fn check_chapters(chapters: &str) {
    let mut count = 0;
    for file in fs::read_dir(format!("{ROOT}/web/lessons")).unwrap().map(Result::unwrap) {
        let name = file.file_name().into_string().unwrap();
        if !name.starts_with(|first| chapters.contains(first)) {
            continue;
        }
        let lesson = fs::read_to_string(file.path()).unwrap();
        for source in lesson.lines().filter_map(|line| line.strip_prefix("source ")) {
            assert!(Path::new(ROOT).join(source).is_file(), "{name}: there is no {source}");
        }
        check(&lesson).unwrap_or_else(|error| {
            panic!("the commands of {name} do not show what it says:\n{error}")
        });
        count += 1;
    }
    assert!(count > 0);
}

#[test]
#[ignore = "slow"]
fn real_nodes_show_the_lessons_on_copies_and_order() {
    check_chapters("13");
}

#[test]
#[ignore = "slow"]
fn real_nodes_show_the_lessons_on_failures() {
    check_chapters("2");
}

#[test]
#[ignore = "slow"]
fn real_nodes_show_the_lessons_on_consensus() {
    check_chapters("4");
}

#[test]
#[ignore = "slow"]
fn real_nodes_show_the_remaining_lessons() {
    check_chapters("056789");
}

#[test]
fn a_failure_or_a_missing_line_is_noticed() {
    check("$ echo a b c; false\n> a … c").unwrap();
    for lesson in ["$ false", "$ exit", "$ echo a b\n> b … a", "$ echo a\n$ true\n> a"] {
        check(lesson).unwrap_err();
    }
}

#[test]
fn a_sandbox_replaces_the_previous_one_and_leaves_nothing_behind() {
    let session = r#"
$ eval "$(kv sandbox start --nodes 1)"
$ touch kv-data/sandbox/old
$ eval "$(kv sandbox start --nodes 1)"
$ test ! -e kv-data/sandbox/old
$ kv sandbox kill n2
> no such node
$ kv sandbox kill n1 && rm -r kv-data/sandbox/n1 && touch kv-data/sandbox/n1
$ kv sandbox restart n1
> n1 did not start
$ eval "$(kv sandbox stop)"
$ test ! -e kv-data/sandbox && test -z "$KV_ADDR"
$ kv sandbox kill n1
> no sandbox answers"#;
    check(session).unwrap();
}
