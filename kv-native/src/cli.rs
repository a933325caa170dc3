//! The command line: parses the arguments and runs the command.
//!
//! | exit code | meaning |
//! | --- | --- |
//! | 0 | done |
//! | 1 | failed; `kv sim`, `kv replay` and `kv check`: only if the check found something wrong |
//! | 2 | bad usage, or the result cannot be written; those three commands: any other failure |
//! | 3 | undecided |
//! | 128 + N | ended by signal N: 130 for Ctrl-C, 141 if the reader of the output has closed the pipe |

mod check;
mod client;
mod mgmt;
mod play;
mod replay;
pub(crate) mod serve;
mod simulate;
mod storage;
mod table;

use std::borrow::Cow;
use std::ffi::OsString;
use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand, ValueEnum};
use kv_core::model::ring::WEIGHT_MAX;
use kv_core::text;

use crate::proxy;
use crate::proxy::ProxyArgs;
use crate::server::config::{LISTEN, NodeArgs};
use crate::server::secure;
use mgmt::MgmtArgs;
use simulate::SimArgs;

/// A distributed key-value store: try it with kv play, run it with kv node.
#[derive(Parser, Debug)]
#[command(version, about, max_term_width = 100)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Start three nodes on this machine and serve the playground page
    Play(play::PlayArgs),
    /// Start a node
    Node(NodeArgs),
    /// Start a proxy: one address in front of several nodes, for requests with many keys
    Proxy(ProxyArgs),
    /// Print the value of a key
    Get {
        #[command(flatten)]
        key: KeyArgs,
        /// Read from any replica, which may return a stale value (strong only)
        #[arg(long)]
        stale: bool,
    },
    /// Store a value under a key
    Put {
        #[command(flatten)]
        key: KeyArgs,
        /// Value to store; read from standard input if omitted or `-`
        #[arg(allow_negative_numbers = true)]
        value: Option<String>,
        #[command(flatten)]
        options: PutArgs,
    },
    /// Delete a key
    Delete {
        #[command(flatten)]
        key: KeyArgs,
        /// Delete the key only if its value has this revision (strong only)
        #[arg(long, value_name = "REVISION")]
        if_match: Option<u64>,
    },
    /// Print the keys of the cluster with their values, separated by tabs
    Scan(ScanArgs),
    /// Print changes to keys as they happen, one JSON object per line
    Watch(WatchArgs),
    /// Save all keys and values of the cluster in a folder
    ///
    /// Clients can keep writing; a key that changes during the backup is saved with its old or its new
    /// value. Settings, members, users and roles are not saved.
    Backup {
        #[command(flatten)]
        at: AtArgs,
        /// Folder for the backup; it must be empty or new
        dir: PathBuf,
    },
    /// Write all keys and values from a backup to the cluster
    ///
    /// Replaces the values of existing keys, and brings deleted keys back. Keys that are not in the backup
    /// stay as they are, and so do settings, members, users and roles. You can safely repeat the command.
    Restore {
        #[command(flatten)]
        at: AtArgs,
        /// Folder containing the backup
        dir: PathBuf,
    },
    /// List the live settings, show one, or change one
    Settings {
        #[command(flatten)]
        at: AtArgs,
        /// Name of the setting
        name: Option<String>,
        /// New value, for the whole cluster
        #[arg(allow_negative_numbers = true)]
        value: Option<String>,
    },
    /// Print a new cluster secret, or write it to a file
    Secret {
        /// File to write, for kv node --secret-file; an existing secret is not replaced
        file: Option<PathBuf>,
    },
    /// Show the cluster's members and the state of the node
    Status(AtArgs),
    /// Run nodes in the background on this machine, and read and write strongly consistent keys
    // `-h` is the host here, so help is only `--help`.
    #[command(disable_help_flag = true)]
    Mgmt(MgmtArgs),
    /// List the members of the cluster, add one, or remove one
    Members {
        #[command(flatten)]
        at: AtArgs,
        #[command(subcommand)]
        command: Option<MembersCommand>,
    },
    /// List users and roles, change them, or get tokens
    Auth {
        #[command(flatten)]
        at: AtArgs,
        #[command(subcommand)]
        command: Option<AuthCommand>,
    },
    /// Simulate clusters with random faults, one for each seed, and check the results
    ///
    /// Exit codes: 0 no violation, 1 a violation, 2 invalid options or an unwritable file, 3 undecided, 130
    /// interrupted.
    Sim(SimArgs),
    /// Replay a share link or a node's journal, and check the resulting hash
    ///
    /// Exit codes: 0 the hash matches, 1 it differs, 2 the replay is not possible.
    Replay {
        /// Share link, its text after #run=, a file with either, or a journal file
        link: String,
        /// Print every event of a share link's run, one per line
        #[arg(long)]
        trace: bool,
        /// Write the journals of a share link's run to this folder, one for each start of each node
        #[arg(long, value_name = "DIR", conflicts_with = "trace")]
        journals: Option<PathBuf>,
    },
    /// Inspect the data folder of a stopped node, without changing it
    #[command(subcommand)]
    Storage(StorageCommand),
    /// Check a recorded history
    ///
    /// Exit codes: 0 it is correct, 1 it is wrong, 2 it cannot be read, 3 undecided.
    Check {
        /// Consistency model to check
        #[arg(long, value_enum, default_value = "linearizable")]
        model: CheckModel,
        /// File with the history, one JSON operation per line; `-` for standard input
        file: PathBuf,
    },
}

/// The consistency model that `kv check` checks against.
#[derive(ValueEnum, Clone, Copy, Debug)]
pub(crate) enum CheckModel {
    /// A single order of all operations explains every answer
    Linearizable,
    /// No client sees a state older than what it has already read or written
    Session,
    /// No client sees an effect without its cause, across all keys
    Causal,
    /// Both linearizable and session
    All,
}

/// The subcommands of `kv members`. Without one it lists the members.
#[derive(Subcommand, Debug)]
pub(crate) enum MembersCommand {
    /// Merge this cluster with the cluster of another node
    Add {
        /// Address of the other node
        #[arg(value_name = "HOST:PORT")]
        address: String,
        /// Show what would be copied, without changing anything
        #[arg(long)]
        dry_run: bool,
        /// Weight with which the node will be started, for --dry-run [default: 1]
        #[arg(
            long,
            value_name = "N",
            requires = "dry_run",
            value_parser = clap::value_parser!(u8).range(1..=i64::from(WEIGHT_MAX))
        )]
        weight: Option<u8>,
        /// Zone that the node will be started in, for --dry-run
        #[arg(long, value_name = "NAME", requires = "dry_run")]
        zone: Option<String>,
    },
    /// Remove a member permanently, after it has handed over its data
    Remove {
        /// Name of the member
        name: String,
        /// Remove a dead member at once; data that only it stores is lost
        #[arg(long)]
        force: bool,
        /// Show what would be copied, without changing anything
        #[arg(long)]
        dry_run: bool,
    },
    /// Replace a member: wait until the new node has joined, then remove the old one
    Replace {
        /// Name of the member to remove
        old: String,
        /// Name of the node that takes its place
        new: String,
    },
}

/// The subcommands of `kv auth`. Without one it lists users and roles.
#[derive(Subcommand, Debug)]
pub(crate) enum AuthCommand {
    /// Create or change a user
    User {
        /// Name of the user
        name: String,
        /// Role of the user, repeatable; replaces all earlier roles. Built in: root (everything), view
        /// (status and metrics)
        #[arg(long)]
        role: Vec<String>,
        /// Set a new password, read from the terminal or standard input; revokes all the user's tokens
        #[arg(long)]
        password: bool,
    },
    /// Create a role, or replace its permissions
    Role {
        /// Name of the role
        name: String,
        /// Keyspace and key prefix that the role may read, repeatable
        #[arg(long, value_name = "KEYSPACE/PREFIX")]
        read: Vec<String>,
        /// Keyspace and key prefix that the role may write and delete, repeatable
        #[arg(long, value_name = "KEYSPACE/PREFIX")]
        write: Vec<String>,
    },
    /// Remove a user and revoke all their tokens
    RemoveUser {
        /// Name of the user
        name: String,
    },
    /// Remove a role from the cluster and from all its users
    RemoveRole {
        /// Name of the role
        name: String,
    },
    /// Log in with a password and get a token that is valid for 12 hours
    Login {
        /// Name of the user
        name: String,
        /// File for the token; if omitted, the token is printed
        file: Option<PathBuf>,
    },
    /// Create a token for a service; requires an administrator's token
    Token {
        /// Name of the user
        name: String,
        /// File for the token; if omitted, the token is printed
        file: Option<PathBuf>,
        /// Number of days until the token expires
        #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u64).range(1..=3_650))]
        days: u64,
    },
    /// Require a token from all clients
    Enable,
    /// Serve clients without a token again
    Disable,
}

/// The subcommands of `kv storage`.
#[derive(Subcommand, Debug)]
pub(crate) enum StorageCommand {
    /// Show the roots, the log, and the levels with their tables
    Inspect {
        /// Data folder
        dir: PathBuf,
        /// Print every entry in the table with this number, or in the log and all tables if omitted
        #[arg(long, value_name = "TABLE", num_args = 0..=1)]
        dump: Option<Option<u64>>,
    },
    /// Verify every checksum of every file
    ///
    /// Exit codes: 0 all are correct, 1 at least one is wrong, 2 the folder cannot be opened.
    Verify {
        /// Data folder
        dir: PathBuf,
    },
}

/// The node that a client command asks, and how to reach it.
#[derive(Args, Clone, Debug)]
pub(crate) struct AtArgs {
    /// Address of the node; prefix it with https:// to use TLS
    #[arg(long, env = "KV_ADDR", value_name = "HOST:PORT", default_value = LISTEN, global = true)]
    pub(crate) addr: String,
    /// File with your token, if the cluster requires one
    #[arg(long, env = "KV_TOKEN_FILE", value_name = "FILE", global = true)]
    pub(crate) token_file: Option<PathBuf>,
    /// PEM file with the certificates to trust for https://, instead of the public authorities
    #[arg(long, env = "KV_CA_FILE", value_name = "FILE", global = true)]
    pub(crate) ca_file: Option<PathBuf>,
}

/// The key of a client command, and how to read or write it.
#[derive(Args, Clone, Debug)]
pub(crate) struct KeyArgs {
    #[command(flatten)]
    pub(crate) at: AtArgs,
    /// Keyspace: eventual, causal or strong
    #[arg(long, env = "KV_KEYSPACE", default_value = "eventual")]
    pub(crate) keyspace: String,
    /// Number of replicas that must answer (get) or have the write on disk (put, delete)
    #[arg(long, value_name = "NODES")]
    pub(crate) quorum: Option<u32>,
    /// Longest time to wait for the answer
    #[arg(long, value_name = "MILLISECONDS")]
    pub(crate) timeout_ms: Option<u64>,
    /// File that remembers what you have seen, so that no node shows older data; created and updated
    /// automatically (causal only)
    #[arg(long, value_name = "FILE")]
    pub(crate) context: Option<PathBuf>,
    /// Report on standard error how the request was carried out
    #[arg(long)]
    pub(crate) receipt: bool,
    /// Key to read or write
    #[arg(allow_negative_numbers = true)]
    pub(crate) key: String,
}

/// Options of `kv put` besides the key.
#[derive(Args, Clone, Debug)]
pub(crate) struct PutArgs {
    /// Replace the value only if it has this revision (strong only)
    #[arg(long, value_name = "REVISION", conflicts_with = "if_absent")]
    pub(crate) if_match: Option<u64>,
    /// Store the value only if the key does not exist (strong only)
    #[arg(long)]
    pub(crate) if_absent: bool,
    /// Lifetime of the value; unlimited if omitted
    #[arg(long, value_name = "SECONDS")]
    pub(crate) ttl: Option<u64>,
}

/// Options of `kv scan`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ScanArgs {
    #[command(flatten)]
    pub(crate) at: AtArgs,
    /// Keyspace: eventual, causal or strong
    #[arg(long, env = "KV_KEYSPACE", default_value = "eventual")]
    pub(crate) keyspace: String,
    /// Read from any replica, which may return stale values (strong only)
    #[arg(long)]
    pub(crate) stale: bool,
    /// Print only the keys that this node stores (eventual only)
    #[arg(long)]
    pub(crate) local: bool,
    /// Print only the number of keys
    #[arg(long)]
    pub(crate) count: bool,
    /// Prefix of the keys; all keys if omitted
    #[arg(default_value = "", allow_negative_numbers = true)]
    pub(crate) prefix: String,
}

/// Options of `kv watch`.
#[derive(Args, Clone, Debug)]
pub(crate) struct WatchArgs {
    #[command(flatten)]
    pub(crate) at: AtArgs,
    /// Keyspace to watch
    #[arg(long, value_parser = ["eventual", "strong"], default_value = "strong")]
    pub(crate) keyspace: String,
    /// Continue after the event with this id; only new changes if omitted
    #[arg(long, value_name = "ID")]
    pub(crate) after: Option<String>,
    /// Prefix of the keys; all keys if omitted
    #[arg(default_value = "", allow_negative_numbers = true)]
    pub(crate) prefix: String,
}

/// Runs the command line of this process. `page` holds the files that `kv play` serves, and may be empty.
#[must_use]
pub fn main(page: &'static include_dir::Dir<'static>) -> ExitCode {
    let result = match Cli::parse_from(arguments(std::env::args_os())).command {
        Command::Play(args) => play::run(&args, page),
        Command::Node(args) => serve::run(&args),
        Command::Proxy(args) => proxy::run(&args),
        Command::Get { key, stale } => client::get(&key, stale),
        Command::Put { key, value, options } => client::put(&key, value.as_deref(), &options),
        Command::Delete { key, if_match } => client::delete(&key, if_match),
        Command::Scan(args) => client::scan(&args),
        Command::Watch(args) => client::watch(&args),
        Command::Backup { at, dir } => client::backup(&at, &dir),
        Command::Restore { at, dir } => client::restore(&at, &dir),
        Command::Settings { at, name, value } => {
            client::settings(&at, name.as_deref(), value.as_deref())
        }
        Command::Secret { file } => secret(file.as_deref()),
        Command::Status(at) => client::status(&at),
        Command::Mgmt(args) => mgmt::run(&args),
        Command::Members { at, command } => client::members(&at, command.as_ref()),
        Command::Auth { at, command } => client::auth(&at, command.as_ref()),
        Command::Sim(args) => simulate::run(&args),
        Command::Replay { link, trace, journals } => replay::run(&link, trace, journals.as_deref()),
        Command::Storage(StorageCommand::Inspect { dir, dump: None }) => storage::inspect(&dir),
        Command::Storage(StorageCommand::Inspect { dir, dump: Some(table) }) => {
            storage::dump(&dir, table)
        }
        Command::Storage(StorageCommand::Verify { dir }) => storage::verify(&dir),
        Command::Check { model, file } => check::run(&file, model),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(exit) => {
            if !exit.message.is_empty() {
                say(&format!("kv: {}", exit.message));
            }
            ExitCode::from(exit.code)
        }
    }
}

/// Runs `kv secret`.
fn secret(file: Option<&Path>) -> Result<(), Exit> {
    let (printed, created) = secure::create_secret(file).map_err(Exit::misuse)?;
    match file {
        None => output(printed.as_bytes()),
        Some(file) if created => {
            say(&format!(
                "kv: wrote a new secret to {0}; copy this file to every machine in the cluster, and start the nodes with --secret-file {0}",
                file.display()
            ));
            Ok(())
        }
        Some(file) => {
            say(&format!("kv: {} already contains a secret; nothing was changed", file.display()));
            Ok(())
        }
    }
}

/// The arguments to parse. If the program is called `dkv`, for example through a link, it acts as `kv node`.
fn arguments(given: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut arguments: Vec<OsString> = given.into_iter().collect();
    if arguments
        .first()
        .is_some_and(|program| Path::new(program).file_stem() == Some("dkv".as_ref()))
    {
        arguments.insert(1, "node".into());
    }
    arguments
}

/// Why a command did not succeed: a message and an exit code.
#[derive(Debug)]
pub(crate) struct Exit {
    message: String,
    code: u8,
}

impl Exit {
    /// The command failed: exit code 1.
    pub(crate) fn failed(message: impl Into<String>) -> Self {
        Self { message: message.into(), code: 1 }
    }

    /// The request is invalid, or a file cannot be read or written: exit code 2.
    pub(crate) fn misuse(message: impl Into<String>) -> Self {
        Self { message: message.into(), code: 2 }
    }

    /// A signal ended the command: exit code 128 plus its number.
    pub(crate) fn interrupted(signal: i32, message: String) -> Self {
        Self {
            message,
            code: u8::try_from(signal).map_or(u8::MAX, |signal| signal.saturating_add(128)),
        }
    }

    /// The result cannot be written. There is no message for a reader that has closed the pipe.
    pub(crate) fn output_failed(error: &io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Self { message: String::new(), code: 141 },
            _ => Self::misuse(format!("the result cannot be written: {error}")),
        }
    }

    /// Adds the message of another failure, if there was one.
    pub(crate) fn and(self, other: Option<&Self>) -> Self {
        match other {
            Some(other) => self.also(&format!("and {}", other.message)),
            None => self,
        }
    }

    /// Adds to the message, unless it is empty.
    pub(crate) fn also(self, message: &str) -> Self {
        match self.message.is_empty() {
            true => self,
            false => Self { message: format!("{}; {message}", self.message), ..self },
        }
    }

    /// Begins the message with what was being done.
    pub(crate) fn during(self, what: &str) -> Self {
        Self { message: format!("while {what}: {}", self.message), ..self }
    }

    /// The question could not be decided: exit code 3.
    pub(crate) fn undecided(message: impl Into<String>) -> Self {
        Self { message: message.into(), code: 3 }
    }
}

/// Writes the result to standard output. On a terminal, control characters are escaped.
pub(crate) fn output(bytes: &[u8]) -> Result<(), Exit> {
    let mut out = io::stdout().lock();
    let escaped = match out.is_terminal() {
        true => Cow::Owned(text::lines(&String::from_utf8_lossy(bytes)).into_bytes()),
        false => Cow::Borrowed(bytes),
    };
    let written = out.write_all(&escaped).and_then(|()| out.flush());
    written.map_err(|error| Exit::output_failed(&error))
}

/// Prints a message that is not part of the result to standard error.
#[expect(clippy::print_stderr, reason = "all messages to the user go through this function")]
pub(crate) fn say(message: &str) {
    eprintln!("{}", text::lines(message));
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_command_line_definition_is_valid() {
        Cli::command().debug_assert();
    }

    #[test]
    fn negative_numbers_are_accepted_as_keys_and_values() {
        let command = |typed: &str| Cli::try_parse_from(typed.split(' ')).unwrap().command;
        let Command::Put { key, value, .. } = command("kv put -1 -5.5 --addr h:1") else {
            panic!("not parsed as kv put");
        };
        assert_eq!((key.key.as_str(), value.as_deref()), ("-1", Some("-5.5")));
        assert_eq!(key.at.addr, "h:1");
        assert!(matches!(command("kv scan -1"), Command::Scan(args) if args.prefix == "-1"));
        // Any other argument with a hyphen is an option, so a misspelt option is not taken for a value.
        assert!(Cli::try_parse_from(["kv", "put", "k", "--if-absend"]).is_err());
    }

    #[test]
    fn the_address_may_precede_or_follow_a_subcommand() {
        for typed in ["kv members --addr h:1 remove b", "kv members remove b --addr h:1"] {
            let parsed = Cli::try_parse_from(typed.split(' ')).unwrap();
            assert!(matches!(parsed.command, Command::Members { at, .. } if at.addr == "h:1"));
        }
    }

    #[test]
    fn a_program_called_dkv_runs_a_node() {
        let parsed = |given: &[&str]| arguments(given.iter().map(OsString::from));
        assert_eq!(parsed(&["bin/dkv", "--name", "a"]), ["bin/dkv", "node", "--name", "a"]);
        assert_eq!(parsed(&["bin/kv", "status"]), ["bin/kv", "status"]);
        assert!(parsed(&[]).is_empty());
    }
}
