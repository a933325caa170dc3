//! `kv mgmt`: runs nodes in the background of this machine, and reads and writes `strong` keys.
//!
//! The role `server` starts, stops and lists nodes ([`server`]); the role `client` reads and writes through
//! any of them ([`keys`]). A missing or unknown role, command or option is a failure (exit code 1), and the
//! message says what to do. Only what the argument parser rejects is bad usage (exit code 2).
//!
//! An example is `kv mgmt -r server -c start -h 127.0.0.1:7101`. The role and the command are options, not
//! subcommands, so this file checks them itself against `COMMANDS`, from which it also prints the usage.

mod keys;
#[cfg(target_os = "linux")]
mod server;

use std::path::PathBuf;

use clap::{ArgAction, Args};
use serde_json::json;

use super::table::Table;
use super::{Exit, report, warn};
use crate::server::config::Address;

/// Options of `kv mgmt`.
#[derive(Args, Clone, Debug)]
pub(crate) struct MgmtArgs {
    /// Role of the command: server or client
    #[arg(short = 'r', long, value_name = "ROLE")]
    role: Option<String>,
    /// Command to run; kv mgmt without options lists them all
    #[arg(short = 'c', long, value_name = "COMMAND")]
    command: Option<String>,
    /// Address of the node
    #[arg(short = 'h', long, value_name = "HOST:PORT")]
    host: Option<String>,
    /// Key to read or write
    #[arg(short = 'k', long, value_name = "KEY", allow_hyphen_values = true)]
    key: Option<String>,
    /// Value to store
    #[arg(short = 'v', long, value_name = "VALUE", allow_hyphen_values = true)]
    value: Option<String>,
    /// Folder for the registry, data and logs of the nodes [default: ~/.local/state/kv]
    #[arg(long, env = "KV_HOME", value_name = "DIR")]
    home: Option<PathBuf>,
    // `-h` means the host here, so the help is declared by hand, with only the long option.
    /// Print help
    #[arg(long, action = ArgAction::Help)]
    help: Option<bool>,
}

/// A command, as the usage lists it.
struct Command {
    role: &'static str,
    name: &'static str,
    /// The options as the usage shows them. `warn_about_unused` also searches this text for the allowed options.
    options: &'static str,
    description: &'static str,
}

const COMMANDS: [Command; 10] = [
    Command {
        role: "server",
        name: "start",
        options: "-h HOST",
        description: "start a node as a new cluster of one",
    },
    Command {
        role: "server",
        name: "join",
        options: "-h HOST",
        description: "add a node through the node at HOST; if none is running there, start the new node at HOST",
    },
    Command {
        role: "server",
        name: "stop",
        options: "-h HOST",
        description: "stop the node; it remains a member",
    },
    Command {
        role: "server",
        name: "kill",
        options: "-h HOST",
        description: "kill the node at once; it remains a member",
    },
    Command {
        role: "server",
        name: "restart",
        options: "-h HOST",
        description: "start the node again with its data, after stopping it if it is running",
    },
    Command {
        role: "server",
        name: "list",
        options: "",
        description: "show all nodes: name, address, health and role",
    },
    Command {
        role: "client",
        name: "read",
        options: "-h HOST [-k KEY]",
        description: "print the value of the key, or all keys with their values",
    },
    Command {
        role: "client",
        name: "write",
        options: "-h HOST -k KEY -v VALUE",
        description: "store the value, whether or not the key exists",
    },
    Command {
        role: "client",
        name: "update",
        options: "-h HOST -k KEY -v VALUE",
        description: "replace the value of an existing key",
    },
    Command {
        role: "client",
        name: "delete",
        options: "-h HOST -k KEY",
        description: "delete an existing key",
    },
];

/// Runs `kv mgmt`.
pub(crate) fn run(args: &MgmtArgs) -> Result<(), Exit> {
    let Some((role, command)) = parse_command(args)? else {
        return report(&json!({ "usage": usage() }), &usage());
    };
    warn_about_unused(command, args);

    let result =
        if role == "client" { keys::run(command, args) } else { run_server(command, args) };
    // All kinds of failure share one exit code here. `--json` still shows the kind.
    result.map_err(Exit::with_exit_code_1)
}

/// Warns about the options that a command does not take.
fn warn_about_unused(command: &str, args: &MgmtArgs) {
    let Some(Command { role, options, .. }) = COMMANDS.iter().find(|known| known.name == command)
    else {
        return;
    };

    // Client commands ignore the home folder. But clap also fills `args.home` from KV_HOME, which is usually set once
    // for all commands. So only a folder that differs from KV_HOME deserves a warning.
    let has_own_home_option = args.home != std::env::var_os("KV_HOME").map(PathBuf::from);
    for (option, is_given) in [
        ("-h", args.host.is_some()),
        ("-k", args.key.is_some()),
        ("-v", args.value.is_some()),
        ("--home", has_own_home_option && *role == "client"),
    ] {
        if is_given && !options.contains(option) {
            warn(&format!("{option} has no effect on the command {command}"));
        }
    }
}

#[cfg(target_os = "linux")]
fn run_server(command: &str, args: &MgmtArgs) -> Result<(), Exit> {
    server::run(command, args)
}

#[cfg(not(target_os = "linux"))]
fn run_server(_: &str, _: &MgmtArgs) -> Result<(), Exit> {
    Err(Exit::failed(
        "the server commands of kv mgmt work only on Linux; start nodes with kv node instead",
    ))
}

/// The role and the command, after checking both; `None` if no option was given.
fn parse_command(args: &MgmtArgs) -> Result<Option<(&str, &str)>, Exit> {
    let role = args.role.as_deref();
    let command = args.command.as_deref();
    let has_other_options = args.host.is_some() || args.key.is_some() || args.value.is_some();
    if role.is_none() && command.is_none() && !has_other_options {
        return Ok(None);
    }

    let role = role.ok_or_else(|| missing("-r", "the role, server or client"))?;
    let known: Vec<&str> =
        COMMANDS.iter().filter(|known| known.role == role).map(|known| known.name).collect();
    if known.is_empty() {
        return Err(Exit::failed(format!(
            "unknown role {role:?}; use server or client (kv mgmt without options lists all commands)"
        )));
    }

    let list = known.join(", ");
    let command = command.ok_or_else(|| missing("-c", &format!("one of the commands {list}")))?;
    if !known.contains(&command) {
        return Err(Exit::failed(format!(
            "unknown command {command:?} for the role {role}; use {list} (kv mgmt without options lists all commands)"
        )));
    }
    Ok(Some((role, command)))
}

impl MgmtArgs {
    /// The address given with `-h`, which the command requires.
    fn host(&self) -> Result<Address, Exit> {
        let text = self.host.as_ref().ok_or_else(|| missing("-h", "the HOST:PORT of the node"))?;
        let address = Address::parse(text).map_err(Exit::failed)?;
        if address.port == 0 {
            return Err(Exit::failed(
                "port 0 is not allowed, because kv mgmt would lose track of the node; choose another port",
            ));
        }
        Ok(address)
    }
}

fn missing(option: &str, what: &str) -> Exit {
    Exit::failed(format!(
        "{option} is missing; specify {what} (kv mgmt without options lists all commands)"
    ))
}

fn usage() -> String {
    let mut table = Table::new(&["ROLE", "COMMAND", "OPTIONS", "DESCRIPTION"]);
    for Command { role, name, options, description } in COMMANDS {
        table.row([role, name, options, description].map(str::to_owned));
    }
    format!(
        "Usage: kv mgmt -r ROLE -c COMMAND [-h HOST:PORT] [-k KEY] [-v VALUE]\n\n{table}\nClient commands work through any node. Run kv mgmt --help for all options.\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(role: &str, command: &str) -> MgmtArgs {
        let option = |value: &str| (!value.is_empty()).then(|| value.to_owned());
        MgmtArgs {
            role: option(role),
            command: option(command),
            host: None,
            key: None,
            value: None,
            home: None,
            help: None,
        }
    }

    #[test]
    fn each_command_is_accepted_only_with_its_role() {
        assert_eq!(parse_command(&args("", "")).unwrap(), None);
        for Command { role, name: command, .. } in COMMANDS {
            assert_eq!(parse_command(&args(role, command)).unwrap(), Some((role, command)));
            let other = if role == "server" { "client" } else { "server" };
            parse_command(&args(other, command)).unwrap_err();
        }
        for (role, command) in [("server", ""), ("", "list"), ("root", "list"), ("client", "Read")]
        {
            parse_command(&args(role, command)).unwrap_err();
        }
    }

    #[test]
    fn the_usage_lists_every_command() {
        let usage = usage();
        assert!(usage.starts_with("Usage: kv mgmt "), "{usage}");
        for Command { role, name: command, .. } in COMMANDS {
            let mut rows = usage.lines().map(|line| line.split_whitespace().take(2));
            assert!(rows.any(|cells| cells.eq([role, command])), "{usage}");
        }
    }
}
