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
mod tests {
    use super::super::definition;
    use super::*;

    #[test]
    fn every_command_has_exactly_one_task() {
        let kv = definition();
        let mut defined: Vec<_> = kv.get_subcommands().map(clap::Command::get_name).collect();
        let mut listed = TASKS.map(|(_, commands)| commands).concat();
        defined.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, defined);
    }

    #[test]
    fn the_variables_of_a_node_are_named_after_its_options() {
        let kv = definition();
        for name in ["idle-timeout", "max-connections", "memory", "shards", "threads"] {
            let mut options = kv.find_subcommand("node").unwrap().get_arguments();
            let variable = options.find(|it| it.get_long() == Some(name)).unwrap().get_env();
            assert_eq!(
                variable.unwrap(),
                &*format!("KV_{}", name.to_uppercase().replace('-', "_"))
            );
        }
    }

    #[test]
    fn the_overview_fits_on_one_screen() {
        let text = definition().help_template(template()).render_long_help().to_string();
        assert!(text.lines().count() < 24 && text.lines().all(|line| line.len() < 80), "{text}");
    }
}
