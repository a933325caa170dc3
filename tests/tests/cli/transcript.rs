//! The program prints what the playground's command line prints. `kv-stage/tests/commands.rs` runs the same transcript.

use kv_tests::{Cluster, Execute};

#[test]
#[ignore = "slow"]
fn the_transcript_of_the_playground_is_repeated() {
    let cluster = Cluster::start(3);
    let context_files = tempfile::tempdir().unwrap();

    for exchange in include_str!("../../../kv-stage/tests/transcript.txt").split("\n$ ").skip(1) {
        let mut lines = exchange.trim().lines();
        let line = lines.next().unwrap();
        let mut expected: Vec<&str> = lines.collect();

        let words = shlex::split(line).unwrap();
        let arguments: Vec<&str> = words[1..].iter().map(String::as_str).collect();
        let ran = cluster.nodes[0].command(&arguments).current_dir(&context_files).run();

        let output = ran.out.lines().map(|line| format!("> {line}"));
        let errors = ran.err.lines().map(|line| line.replacen("kv:", "!", 1));
        let mut printed: Vec<String> = output.chain(errors).collect();

        expected.sort_unstable();
        printed.sort_unstable();
        assert_eq!(printed, expected, "{line}");
    }
}
