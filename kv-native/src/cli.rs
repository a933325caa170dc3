//! The command line: parses the arguments and runs the command.
//!
//! `Command` lists every command, and `run` passes each to its module. The doc comments of commands and options are
//! the texts of `--help`.
//!
//! A command that fails returns an `Exit`, with a message and an exit code. [`exit`] defines the exit codes, and
//! [`mod@output`] what is printed where. `docs/cli.md` is the manual.

mod backup;
mod check;
mod client;
mod files;
mod help;
mod init;
mod input;
mod mgmt;
mod open_node;
mod outdated_restart;
mod output;
mod play;
mod proxy;
mod recover;
mod replay;
mod run_node;
mod sandbox;
mod simulate;
mod spellings;
mod state;
mod storage;
mod table;

pub(crate) use crate::exit::{Exit, Kind};
pub(crate) use output::{
    ask_to_continue, exit_when_output_closes, is_json, json_line, output, report, report_done, say,
    tell, warn, with_template,
};

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use clap_complete::Shell;
use serde_json::json;

use crate::cli::client::args::{
    DeleteArgs, ImportArgs, KeyArgs, PrefixArgs, PutArgs, ScanArgs, TargetArgs, WatchArgs,
};
use crate::cli::client::operator_args::{AuthCommand, MembersCommand};
use crate::server::config::{NodeArgs, backup_path};
use crate::server::secure;
use crate::{exit, units};
use client::{HistoryCommand, LeaseCommand, UpgradeCommand};
use mgmt::MgmtArgs;
use proxy::ProxyArgs;
use simulate::SimArgs;

/// A distributed key-value store: try it with kv play, run it with kv node.
#[derive(Parser, Debug)]
#[command(name = "kv", version, max_term_width = 100)]
struct Cli {
    #[command(subcommand)]
    command: Command,
    /// Print results, messages and errors as JSON, one object per line (not for play, sandbox, node, proxy and
    /// completions)
    #[arg(long, global = true, display_order = 100)]
    json: bool,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Start three nodes on this machine and serve the playground page
    Play(play::PlayArgs),
    /// Run a throwaway cluster in the background, and break it
    Sandbox(sandbox::Sandbox),
    /// Start a node
    Node(Box<NodeArgs>),
    /// Start a proxy: one address in front of several nodes, for requests with many keys
    Proxy(ProxyArgs),
    /// Print the value of a key
    Get {
        #[command(flatten)]
        key: KeyArgs,
        /// Read from any replica, which may return a stale value (strong and causal only)
        #[arg(long)]
        stale: bool,
        /// Print the value that the key had at this revision (strong only)
        #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
        revision: Option<u64>,
    },
    /// Store a value under a key
    #[command(visible_alias = "set")]
    Put {
        #[command(flatten)]
        key: KeyArgs,
        /// Value to store; `-` reads it from standard input
        #[arg(allow_negative_numbers = true)]
        value: OsString,
        #[command(flatten)]
        options: PutArgs,
    },
    /// Delete a key, or all keys with a prefix
    #[command(visible_aliases = ["del", "rm"])]
    Delete {
        #[command(flatten)]
        key: KeyArgs,
        #[command(flatten)]
        options: DeleteArgs,
    },
    /// Print the keys of the cluster with their values, separated by tabs
    ///
    /// A key or value that is not one line of text is printed as "base64:" and its encoding.
    #[command(visible_aliases = ["list", "ls"])]
    Scan(ScanArgs),
    /// Print changes to keys as they happen: put or delete, the key and any value, separated by tabs
    Watch(WatchArgs),
    /// Print the keys with a prefix as JSON lines, for kv import
    ///
    /// The lines name their keyspace, and keep binary keys, lifetimes and siblings. Like a scan, they are not a
    /// snapshot; kv backup makes one. In causal, all replicas must answer.
    Export(PrefixArgs),
    /// Write the keys in JSON lines, such as {"key": "a", "value": "b"} or those of kv export
    ///
    /// Replacing a key's present value by another needs a confirmation or --yes. A file is checked before anything
    /// is written; a pipe is written up to its first bad line. If a node fails, the command repeats its last writes
    /// at another. It can safely be repeated.
    Import(ImportArgs),
    /// Carry out a transaction in the strong keyspace, and print its results as JSON
    ///
    /// Example: {"if": [{"key": "a", "version": 0}], "then": [{"put": {"key": "a", "value": "b"}}],
    /// "else": [{"get": {"key": "a"}}]}. The exit code is 0 for both branches; "succeeded" in the
    /// output says which one was carried out. Keys are written as for kv put, or in key_base64.
    Txn {
        #[command(flatten)]
        target: TargetArgs,
        /// File with the transaction in JSON; `-` for standard input
        #[arg(default_value = "-")]
        file: PathBuf,
    },
    /// Grant, renew and revoke leases: lifetimes that keys of the strong keyspace share
    Lease {
        #[command(flatten)]
        target: TargetArgs,
        #[command(subcommand)]
        command: LeaseCommand,
    },
    /// Print the revision of the strong keyspace, raise it, or discard earlier revisions
    History {
        #[command(flatten)]
        target: TargetArgs,
        /// Shard, counted from 0; needed if there are several
        #[arg(long, value_name = "NUMBER", global = true)]
        shard: Option<u32>,
        #[command(subcommand)]
        command: Option<HistoryCommand>,
    },
    /// Save the keys, leases, settings, users and roles of the cluster in a folder, or as one stream
    ///
    /// The backup reflects every write and delete that was acknowledged before it began, so it needs all
    /// members. Clients can keep writing: each shard of strong and causal is saved as it was at one instant.
    /// kv node --restore founds a new cluster from it; kv restore imports its keys into a running one.
    Backup {
        #[command(flatten)]
        target: TargetArgs,
        /// Save what can be reached, without a quorum; recent writes or whole keys may be missing
        #[arg(long)]
        stale: bool,
        /// Save what this data folder of a stopped node has, without a cluster; the folder is not changed
        #[arg(long, value_name = "DATA")]
        from: Option<PathBuf>,
        /// Check the backup instead, without a cluster
        #[arg(long, conflicts_with_all = ["stale", "from"])]
        verify: bool,
        /// Folder for the backup, which must be empty or new, or - for standard output. With --verify, also a
        /// file, or - for standard input
        #[arg(value_parser = backup_path())]
        dir: PathBuf,
    },
    /// Import the keys of a backup into a running cluster
    ///
    /// To found a new cluster from a backup instead, with its settings and users, use kv node --restore.
    ///
    /// If the cluster has keys, the command says how many it would replace or bring back, and asks first. Keys
    /// that are not in the backup stay as they are, and so do settings, members, users and roles. If the backup is of another cluster,
    /// strong skips that cluster's revisions, and its history is discarded. You can safely repeat the command.
    Restore {
        #[command(flatten)]
        target: TargetArgs,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
        /// Folder or file with the backup, or - for standard input
        #[arg(value_parser = backup_path())]
        dir: PathBuf,
    },
    /// List the live settings, show one, or change some
    Settings {
        #[command(flatten)]
        target: TargetArgs,
        /// A setting to show, or settings and their new values for the whole cluster, such as replicas 5 history_ms 1h
        #[arg(value_name = "NAME [VALUE]", allow_negative_numbers = true)]
        words: Vec<String>,
    },
    /// Prepare a secure cluster on several hosts: secret, certificates, password and systemd units
    ///
    /// Each host gets a folder. Copy it there, and run its install.sh as root. A second run keeps the secret, the
    /// authority and the password, and issues new certificates.
    Init(init::InitArgs),
    /// Check that all nodes in --addr are ready; this needs no token
    Ready {
        #[command(flatten)]
        target: TargetArgs,
        /// Wait up to this long, such as 30s
        #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = units::duration)]
        wait: Duration,
    },
    /// Print a new cluster secret, or write it to a file
    Secret {
        /// File to write, for kv node --secret-file; an existing secret is not replaced
        file: Option<PathBuf>,
    },
    /// Show the state of the node, what is wrong in the cluster, and which members are safe to stop
    Status(TargetArgs),
    /// Save what the members have recorded in the last hour, without keys, values or secrets
    ///
    /// The console opens the file, also without a cluster.
    Report {
        #[command(flatten)]
        target: TargetArgs,
        /// File to write; an existing one is not replaced
        file: PathBuf,
    },
    /// Free the disk space of deleted and replaced data on one node
    ///
    /// Nodes also do this by themselves, once enough data is dead or the disk is full.
    Compact(TargetArgs),
    /// Choose the data of one node for a shard whose replicas disagree
    ///
    /// The other replicas lose what differs. Only a shard that has stopped accepts this.
    Trust {
        #[command(flatten)]
        target: TargetArgs,
        /// The shard of the strong keyspace, as kv status names it
        #[arg(long, required_unless_present = "metadata")]
        shard: Option<u32>,
        /// Choose for the metadata group instead
        #[arg(long, conflicts_with = "shard")]
        metadata: bool,
    },
    /// Run nodes in the background on this machine, and read and write strongly consistent keys
    // `-h` is the host here, so help is only `--help`.
    #[command(disable_help_flag = true)]
    Mgmt(MgmtArgs),
    /// List the members of the cluster, add one, or remove one
    #[command(alias = "member")]
    Members {
        #[command(flatten)]
        target: TargetArgs,
        #[command(subcommand)]
        command: Option<MembersCommand>,
    },
    /// Show the releases of the members, or finalize a rolling upgrade
    Upgrade {
        #[command(flatten)]
        target: TargetArgs,
        #[command(subcommand)]
        command: Option<UpgradeCommand>,
    },
    /// List users and roles, change them, or get tokens
    Auth {
        #[command(flatten)]
        target: TargetArgs,
        #[command(subcommand)]
        command: Option<AuthCommand>,
    },
    /// Simulate clusters with random faults, one for each seed, and check the results
    Sim(SimArgs),
    /// Replay a share link, and check the resulting hash
    Replay {
        /// Share link, its text after #run=, or a file with either
        link: String,
        /// Print every event of the run, one per line
        #[arg(long)]
        trace: bool,
    },
    /// Let a stopped node go on after most members are permanently lost, or after damage to its log
    ///
    /// Acknowledged writes may be lost. The command shows what it would do, and asks first. Run it on one
    /// node only. If the metadata group still has its majority, use kv members remove instead.
    Recover(recover::RecoverArgs),
    /// Inspect the data folder of a stopped node, without changing it
    #[command(subcommand)]
    Storage(StorageCommand),
    /// Check a recorded history
    Check {
        /// Consistency model to check
        #[arg(long, value_enum, default_value = "linearizable")]
        model: CheckModel,
        /// File with the history, one JSON operation per line; `-` for standard input
        file: PathBuf,
    },
    /// Print a script that completes the commands and options of kv in a shell
    ///
    /// For example, add this line to ~/.bashrc: source <(kv completions bash)
    Completions {
        /// Shell to write the script for
        shell: Shell,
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

/// The subcommands of `kv storage`.
#[derive(Subcommand, Debug)]
pub(crate) enum StorageCommand {
    /// Show the roots, the log, and the levels with their tables
    Inspect {
        /// Data folder
        dir: PathBuf,
        /// Print every entry in the table with this number, or in the log and all tables if omitted
        // `None` without `--dump`, and `Some(None)` for `--dump` without a number.
        #[arg(long, value_name = "TABLE", num_args = 0..=1)]
        dump: Option<Option<u64>>,
    },
    /// Verify every checksum of every file
    Verify {
        /// Data folder
        dir: PathBuf,
    },
}

/// Runs the command line of this process. `page` holds the files that `kv play` and `kv node` serve, and may be empty.
#[must_use]
pub fn main(page: &'static include_dir::Dir<'static>) -> ExitCode {
    // Spellings that people know from other tools, such as `etcdctl`, are first rewritten into those of kv.
    let arguments = spellings::rewrite(std::env::args_os());
    let result = parse(&arguments).and_then(|command| run(command, page));

    // Log lines may still be queued for standard error. If they cannot be written, standard error is blocked, and
    // printing the failure would hang too.
    let can_print = crate::server::log::flush();
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(exit) if can_print => output::failure(exit),
        Err(exit) => ExitCode::from(exit.status()),
    }
}

/// Parses the arguments, and chooses the format of the output. Ends the process after printing help.
fn parse(arguments: &[OsString]) -> Result<Command, Exit> {
    // Plain `kv help` describes every command, in the parser's own format. `kv --help` and other calls show the short
    // overview from the module `help`.
    let definition = match arguments {
        [_, only] if only == "help" => definition(),
        _ => definition().help_template(help::template()),
    };
    let matches = definition.try_get_matches_from(arguments);

    // With `--json`, even a mistake in the arguments is reported as JSON. A failed parse cannot tell whether the option
    // was given, so the raw arguments are searched. Anything after `--` is a value, and no option.
    let mut options = arguments.iter().take_while(|argument| *argument != "--");
    let wants_json = options.any(|option| option == "--json");
    match matches.and_then(|matches| Cli::from_arg_matches(&matches)) {
        Ok(cli) => {
            output::set_json(cli.json);
            Ok(cli.command)
        }
        // The parser also returns help and the version as errors. `use_stderr` is true only for real mistakes.
        Err(error) if error.use_stderr() && wants_json => {
            output::set_json(true);
            Err(Exit::misuse(error.to_string().trim_start_matches("error: ").trim_end()))
        }
        Err(error) => error.exit(),
    }
}

/// All commands and options, with the exit codes in their help.
fn definition() -> clap::Command {
    fn with_exit_codes(command: clap::Command) -> clap::Command {
        // These commands get a short list of exit codes. All others get the full list, in their long help only.
        match command.get_name() {
            "play" | "sandbox" | "node" | "proxy" | "mgmt" | "secret" | "init" | "completions" => {
                command.after_help("Exit codes: 0 done, 1 failed, 2 bad usage")
            }
            _ => command.after_long_help(exit::help()).mut_subcommands(with_exit_codes),
        }
    }
    with_exit_codes(Cli::command())
}

fn run(command: Command, page: &'static include_dir::Dir<'static>) -> Result<(), Exit> {
    match command {
        Command::Play(_)
        | Command::Sandbox(_)
        | Command::Node(_)
        | Command::Proxy(_)
        | Command::Completions { .. }
            if is_json() =>
        {
            Err(Exit::misuse("--json is not supported by this command, which reports no result"))
        }
        Command::Play(args) => play::run(&args, page),
        Command::Sandbox(sandbox) => sandbox.run(),
        Command::Node(args) => run_node::run(&args, page),
        Command::Proxy(args) => proxy::run(&args),
        Command::Get { key, stale, revision } => client::get(&key, stale, revision),
        Command::Put { key, value, options } => {
            client::put(&key, &value, &options).map_err(|exit| key.name_key_in_conflict(exit))
        }
        Command::Delete { key, options: DeleteArgs { prefix: true, all, .. } } => {
            client::delete_prefix(&key, all)
        }
        Command::Delete { key, options } => {
            client::delete(&key, options.if_match).map_err(|exit| key.name_key_in_conflict(exit))
        }
        Command::Export(args) => client::export(&args),
        Command::Import(args) => client::import(&args),
        Command::Scan(args) => client::scan(&args),
        Command::Watch(args) => client::watch(&args),
        Command::Txn { target, file } => client::txn(&target, &file),
        Command::Lease { target, command } => client::lease(&target, &command),
        Command::History { target, shard, command } => {
            client::history(&target, shard, command.as_ref())
        }
        Command::Backup { verify: true, dir, .. } => backup::verify(&dir),
        Command::Backup { from: Some(data), dir, .. } => backup::create_from(&data, &dir),
        Command::Backup { target, stale, dir, .. } => backup::create(&target, &dir, stale),
        Command::Compact(target) => client::compact(&target),
        // With `--metadata`, `shard` is `None`, which stands for the metadata group.
        Command::Trust { target, shard, .. } => client::trust(&target, shard),
        Command::Restore { target, dir, yes } => backup::import(&target, &dir, yes),
        Command::Settings { target, words } => client::settings(&target, &words),
        Command::Secret { file } => secret(file.as_deref()),
        Command::Init(args) => init::run(&args),
        Command::Ready { target, wait } => client::ready(&target, wait),
        Command::Status(target) => client::status(&target),
        Command::Report { target, file } => client::save_report(&target, &file),
        Command::Mgmt(args) => mgmt::run(&args),
        Command::Members { target, command } => client::members(&target, command.as_ref()),
        Command::Upgrade { target, command } => client::upgrade(&target, command.as_ref()),
        Command::Auth { target, command } => client::auth(&target, command.as_ref()),
        Command::Recover(args) => recover::run(&args),
        Command::Sim(args) => simulate::run(&args),
        Command::Replay { link, trace } => replay::run(&link, trace),
        Command::Storage(StorageCommand::Inspect { dir, dump: None }) => storage::inspect(&dir),
        Command::Storage(StorageCommand::Inspect { dir, dump: Some(table) }) => {
            storage::dump(&dir, table)
        }
        Command::Storage(StorageCommand::Verify { dir }) => storage::verify(&dir),
        Command::Check { model, file } => check::run(&file, model),
        Command::Completions { shell } => completions(shell),
    }
}

/// Runs `kv completions`.
fn completions(shell: Shell) -> Result<(), Exit> {
    // The generator panics if it cannot write, so it writes to memory.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "kv", &mut script);
    output(&script)
}

/// Runs `kv secret`.
fn secret(file: Option<&Path>) -> Result<(), Exit> {
    let Some(file) = file else {
        let secret = secure::new_secret().map_err(Exit::misuse)?;
        files::make_output_private();
        return report(&json!({ "secret": secret.trim() }), &secret);
    };

    let created = secure::create_secret(file).map_err(Exit::misuse)?;
    let file = file.display().to_string();
    let message = if created {
        format!(
            "wrote a new secret to {file}; copy this file to every machine in the cluster, and start the nodes with --secret-file {file}"
        )
    } else {
        format!("{file} already contains a secret; nothing was changed")
    };
    report_done(&json!({ "file": file, "created": created }), &message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_definition_is_valid() {
        definition().debug_assert();
    }

    #[test]
    fn negative_numbers_are_accepted_as_keys_and_values() {
        let command = |typed: &str| Cli::try_parse_from(typed.split(' ')).unwrap().command;
        let Command::Put { key, value, .. } = command("kv put -1 -5.5 --addr h:1") else {
            panic!("not parsed as kv put");
        };
        assert_eq!((key.key, value), ("-1".into(), "-5.5".into()));
        assert_eq!(key.target.addr[0].to_string(), "h:1");
        assert!(matches!(command("kv scan -1"), Command::Scan(args) if args.keys.prefix == "-1"));
        // Any other argument with a hyphen is an option, so a misspelt option is not taken for a value.
        assert!(Cli::try_parse_from(["kv", "put", "k", "--if-absend"]).is_err());
    }

    #[test]
    fn the_address_may_precede_or_follow_a_subcommand() {
        for typed in ["kv members --addr h:1 remove b", "kv members remove b --addr h:1"] {
            let parsed = Cli::try_parse_from(typed.split(' ')).unwrap();
            assert!(
                matches!(parsed.command, Command::Members { target, .. } if target.addr[0].to_string() == "h:1")
            );
        }
    }
}
