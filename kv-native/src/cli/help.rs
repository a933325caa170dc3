//! The text of `kv --help`: all commands by task, on one screen.

/// Each task with its commands.
const TASKS: [(&str, &[&str]); 11] = [
    ("Try kv on this machine", &["play", "sandbox", "mgmt"]),
    ("Read and write keys", &["get", "put", "delete", "scan", "watch"]),
    ("Move many keys", &["export", "import"]),
    ("Coordinate with strong keys", &["txn", "lease", "history"]),
    ("Run a cluster", &["node", "proxy", "members", "settings", "upgrade"]),
    ("Secure it", &["init", "secret", "auth"]),
    ("See how it is doing", &["status", "ready", "report", "storage"]),
    ("Back it up", &["backup", "restore"]),
    ("Repair it", &["compact", "recover", "trust"]),
    ("Simulate and check", &["sim", "replay", "check"]),
    ("Set up your shell", &["completions"]),
];

/// A template for [`clap::Command::help_template`].
pub(super) fn template() -> String {
    let tasks = TASKS.map(|(task, commands)| format!("  {task:29}{}\n", commands.join(", ")));
    format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{}\n\
         kv COMMAND --help explains a command. Most commands print JSON with --json.\n\
         kv help describes all commands and the exit codes.\n\
         kv --version prints the release.",
        tasks.concat()
    )
}

#[cfg(test)]
mod tests;
