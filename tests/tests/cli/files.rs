//! Commands replace only files of their own kind, keep secrets private, and refuse input without an end.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use kv_tests::{Cluster, Execute, NodeProcess, command, kv_path};

use super::NOBODY;

const NOTES: &str = "what I must not forget\n";

/// A node with the user ann, whose password is `correct horse battery`.
fn node_with_user() -> NodeProcess {
    let node = NodeProcess::single(&[]);
    let mut create = node.command(&["auth", "user", "ann", "--role", "root", "--password"]);
    create.run_with("correct horse battery\n").ok();
    node
}

/// A command with the words of `line`, in a folder.
fn command_in(folder: &Path, node: &NodeProcess, line: &str) -> Command {
    let mut command = node.command(&line.split(' ').collect::<Vec<_>>());
    command.current_dir(folder);
    command
}

fn mode_of(path: &Path) -> u32 {
    path.metadata().unwrap().permissions().mode() & 0o777
}

#[test]
#[ignore = "slow"]
fn a_command_replaces_only_a_file_of_its_own_kind() {
    let node = node_with_user();
    let folder = tempfile::tempdir().unwrap();
    let run =
        |line: &str| command_in(folder.path(), &node, line).run_with("correct horse battery\n");
    run("put k v").ok();

    // Each command has the kind of file that it writes.
    let commands = [
        ("eventual", "get k --context"),
        ("eventual", "put k v --context"),
        ("eventual", "delete k --context"),
        ("causal", "put k v --keyspace causal --context"),
        ("causal", "scan --keyspace causal --context"),
        ("token", "auth login ann"),
        ("token", "auth token ann --token-file token"),
        ("search", "sim --seeds 1 --rounds 1 --nodes 1 --report"),
    ];
    fs::write(folder.path().join("notes"), NOTES).unwrap();
    run("secret secret").ok();
    run("report report").ok();
    for (kind, line) in commands {
        run(&format!("{line} {kind}")).ok();
    }

    run("put k v").ok();

    let files = ["notes", "secret", "report", "eventual", "causal", "token", "search"];
    for (kind, line) in commands.into_iter().chain([("", "report"), ("", "backup")]) {
        for file in files.into_iter().filter(|file| *file != kind) {
            let before = fs::read(folder.path().join(file)).unwrap();
            run(&format!("{line} {file}")).says(2, file);
            assert_eq!(fs::read(folder.path().join(file)).unwrap(), before, "{line} {file}");
        }
    }
    assert_eq!(fs::read_dir(&folder).unwrap().count(), files.len());
    assert_eq!(mode_of(&folder.path().join("token")), 0o600);

    run("put k new --context notes").says(2, "nothing was changed");
    assert_eq!(run("get k --context /dev/null").quiet(), "v");
}

#[test]
#[ignore = "slow"]
fn the_token_of_another_user_is_replaced_only_with_consent() {
    let node = node_with_user();
    let folder = tempfile::tempdir().unwrap();
    let run =
        |line: &str| command_in(folder.path(), &node, line).run_with("correct horse battery\n");
    let token = || fs::read_to_string(folder.path().join("token")).unwrap();
    run("auth user backend --role view").ok();
    run("auth login ann own").ok();
    run("auth login ann token").ok();

    for (line, owner) in
        [("auth token backend token --token-file own", "ann"), ("auth login ann token", "backend")]
    {
        let before = token();
        run(line).says(2, &format!("has a token of {owner}")).says(2, "--yes");
        assert_eq!(token(), before);

        run(&format!("{line} --yes")).ok();
        assert_ne!(token(), before);
        run(line).quiet();
    }

    let expired_token_of_bob = "kv.Ym9i.1.AAAA";
    fs::write(folder.path().join("token"), expired_token_of_bob).unwrap();
    run("auth login ann token").quiet();
    assert!(run("auth login ann /dev/stdout").quiet().starts_with("kv."));
}

#[test]
#[ignore = "slow"]
fn a_secret_advises_another_name_for_an_unrelated_file() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("file");
    let create = |content: &str, mode| {
        fs::write(&path, content).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
        let ran = command(&["secret"]).arg(&path).run();
        assert_eq!(fs::read_to_string(&path).unwrap(), content);
        ran
    };

    for content in [NOTES, "# A heading\n", "word\n"] {
        for mode in [0o644, 0o600] {
            create(content, mode).says(2, "Name a file that does not exist yet");
        }
    }

    let secret = command(&["secret"]).run().ok();
    create(&secret, 0o644).says(2, "chmod 600");
    create(&format!("{secret}{NOTES}"), 0o600).says(2, "in line 2");
}

#[test]
#[ignore = "slow"]
fn a_fresh_playground_deletes_nothing_that_it_has_not_written() {
    for name in ["n1/thesis.txt", "n2.log", "removed/photos/cat.txt"] {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, NOTES).unwrap();

        // A playground that starts runs until it is ended.
        let mut play = Command::new("timeout");
        play.arg("20").arg(kv_path()).args(["play", "--fresh", "--data"]).arg(folder.path());
        let port = kv_tests::free_ports(10);
        play.args(format!("--console {port} --nodes {} --port {}", port + 1, port + 9).split(' '));
        play.run().says(2, "nothing was deleted");
        assert_eq!(fs::read_to_string(&path).unwrap(), NOTES);
    }
}

#[test]
#[ignore = "slow"]
fn a_failed_backup_leaves_no_folder() {
    let folder = tempfile::tempdir().unwrap();
    let backup = folder.path().join("new/backup");
    command(&["backup", "--addr", NOBODY]).arg(backup).run().says(8, "nothing was saved");
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 0);
}

#[test]
#[ignore = "slow"]
fn output_with_a_secret_makes_its_file_private() {
    let node = node_with_user();
    let folder = tempfile::tempdir().unwrap();
    command_in(folder.path(), &node, "auth login ann token")
        .run_with("correct horse battery\n")
        .ok();
    let path = folder.path().join("output");
    for (line, mode) in [
        ("backup -", 0o600),
        ("secret", 0o600),
        ("auth token ann --token-file token", 0o600),
        ("status", 0o644),
    ] {
        let output = File::create(&path).unwrap();
        output.set_permissions(Permissions::from_mode(0o644)).unwrap();
        command_in(folder.path(), &node, line).stdout(output).run().ok();
        assert_eq!(mode_of(&path), mode, "{line}");
    }
}

#[test]
#[ignore = "slow"]
fn a_byte_order_mark_is_no_part_of_a_password_a_token_or_a_transaction() {
    let node = node_with_user();
    let folder = tempfile::tempdir().unwrap();
    let command = |line: &str| command_in(folder.path(), &node, line);

    let token = command("auth login ann").run_with("\u{feff}correct horse battery\r\n").ok();
    fs::write(folder.path().join("token"), format!("\u{feff}{token}")).unwrap();
    let put = "\u{feff}{\"then\": [{\"put\": {\"key\": \"k\", \"value\": \"v\"}}]}";
    command("txn --token-file token").run_with(put).ok();

    command("put k -").run_with("\u{feff}v").ok();
    assert_eq!(command("get k").run().ok(), "\u{feff}v");
}

#[test]
#[ignore = "slow"]
fn input_without_an_end_is_refused_within_a_bound_on_memory() {
    let cluster = Cluster::start(1);
    for (line, reason) in [
        ("put k -", "more than 64"),
        ("txn", "more than 90"),
        ("txn /dev/zero", "more than 90"),
        ("import", "not JSON"),
        ("auth login ann", "more than 64"),
        ("get k --token-file /dev/zero", "more than"),
        ("get k --ca-file /dev/zero", "more than"),
        ("get k --context /dev/zero", "must not replace"),
        ("restore -", "no backup"),
        ("check -", "longer than"),
        ("replay /dev/zero", "too large"),
    ] {
        // The limit is in KiB. It counts what the allocator has reserved, which is more than it uses.
        let script = format!("ulimit -d 1000000; exec \"$0\" {line} < /dev/zero");
        let mut shell = Command::new("bash");
        shell.args(["-c", &script]).arg(kv_path()).env("KV_ADDR", &cluster.nodes[0].address);
        shell.run().says(2, reason);
    }
}
