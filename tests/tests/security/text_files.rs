//! What editors and operators add to the files with secrets and passwords never becomes a secret or a password.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use kv_tests::{Execute, NodeProcess, new_secret};

const COMMENT: &str = "# the secret of the cluster, the same on all machines\n";
const PASSWORD: &str = "correct horse";

/// Writes a file that only its owner can read, and returns its path.
fn private_file(folder: &Path, name: &str, text: &str) -> String {
    let path = folder.join(name);
    fs::write(&path, text).unwrap();
    fs::set_permissions(&path, Permissions::from_mode(0o600)).unwrap();
    path.display().to_string()
}

#[test]
#[ignore = "slow"]
fn only_the_secret_in_a_file_resets_a_password() {
    let folder = tempfile::tempdir().unwrap();
    let file = |name, text: &str| private_file(folder.path(), name, text);
    let secret = fs::read_to_string(new_secret(folder.path(), "new")).unwrap();
    let commented = file("commented", &format!("{COMMENT}{secret}"));
    let password = file("password", PASSWORD);
    let node =
        NodeProcess::single(&["--secret-file", &commented, "--admin-password-file", &password]);
    node.wait_ready();

    let reset = |text: &str| {
        let arguments = ["auth", "reset", "admin", "--secret-file", &file("tried", text)];
        node.command(&arguments).run_with("another password")
    };
    reset(COMMENT).says(2, "only comments");
    reset(&COMMENT[2..]).says(2, "in line 1, text that is no secret");
    node.command(&["auth", "login", "admin"]).run_with(PASSWORD).ok();

    reset(&secret).ok();
    reset(&format!("\u{feff}{secret}")).ok();
}

#[test]
#[ignore = "slow"]
fn a_running_node_keeps_its_secrets_if_other_text_is_added() {
    let folder = tempfile::tempdir().unwrap();
    let path = new_secret(folder.path(), "secret");
    let node = NodeProcess::single(&["--secret-file", &path]);
    let keys = || node.get("/v1/status").expect(200).json()["server"]["keys"].take();
    let before = keys();

    let secret = fs::read_to_string(&path).unwrap();
    fs::write(&path, format!("{secret}replace the line above in May of next year\n")).unwrap();
    node.wait_for_log("in line 2, text that is no secret");
    assert_eq!(keys(), before);
}

#[test]
#[ignore = "slow"]
fn a_password_from_a_file_with_a_byte_order_mark_can_be_typed() {
    let folder = tempfile::tempdir().unwrap();
    let marked = format!("\u{feff}{PASSWORD}\r\n");
    let password = private_file(folder.path(), "password", &marked);
    let secret = new_secret(folder.path(), "secret");
    let node = NodeProcess::single(&["--secret-file", &secret, "--admin-password-file", &password]);
    node.wait_ready();

    // Scheduled backups log in with the file itself.
    for input in [PASSWORD, &marked] {
        node.command(&["auth", "login", "admin"]).run_with(input).ok();
    }
}
