//! The options of the client commands.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand, value_parser};
use kv_core::model::ring::WEIGHT_MAX;

use crate::api::v1::bodies::auth::KeyspaceName::{self, Causal, Eventual, Strong};
use crate::cli::{Exit, Kind, warn};
use crate::client::{Client, NodeAddress};
use crate::server::config::LISTEN;

/// Nodes shorten any longer time limit to this one.
const TIMEOUT_MS_MAX: u64 = kv_core::requests::rules::TIMEOUT_MAX.0 / 1_000;

/// Parses the id of a lease.
pub(super) fn lease_id(text: &str) -> Result<u64, &'static str> {
    let id =
        text.strip_prefix("0x").map_or_else(|| text.parse(), |hex| u64::from_str_radix(hex, 16));
    id.map_err(|_| "the id of a lease is a decimal number; put 0x in front of one from etcdctl")
}

/// The nodes that a client command may ask, and how to reach them.
#[derive(Args, Clone, Debug)]
pub(crate) struct AtArgs {
    /// Nodes of one cluster, tried in order; a write that may have happened is never repeated. Prefix an
    /// address with https:// to use TLS
    #[arg(long, env = "KV_ADDR", value_name = "HOST:PORT,…", value_delimiter = ',', default_value = LISTEN, global = true)]
    pub(crate) addr: Vec<NodeAddress>,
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
    /// Keyspace to use
    #[arg(long, env = "KV_KEYSPACE", default_value = "eventual", value_parser = one_of(&[Eventual, Causal, Strong]))]
    pub(crate) keyspace: KeyspaceName,
    /// Number of replicas that must answer a read, or have a write on disk (eventual only)
    #[arg(long, value_name = "NODES", value_parser = value_parser!(u32).range(1..))]
    pub(crate) quorum: Option<u32>,
    /// Longest time that a node may spend on the request
    #[arg(long, value_name = "MILLISECONDS", value_parser = value_parser!(u64).range(1..=TIMEOUT_MS_MAX))]
    pub(crate) timeout_ms: Option<u64>,
    /// File that remembers what you have seen, so that no node shows older data; created and updated
    /// automatically (causal only)
    #[arg(long, value_name = "FILE")]
    pub(crate) context: Option<PathBuf>,
    /// Report how the request was carried out: on standard error, or in the result of --json
    #[arg(long)]
    pub(crate) receipt: bool,
    /// Key to read or write
    #[arg(allow_negative_numbers = true)]
    pub(crate) key: OsString,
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
    /// Lifetime of the value; unlimited if omitted (eventual and strong only)
    #[arg(long, value_name = "SECONDS", value_parser = value_parser!(u64).range(1..))]
    pub(crate) ttl: Option<u64>,
    /// Delete the key when the lease with this id ends (strong only)
    #[arg(long, value_name = "ID", conflicts_with = "ttl", value_parser = lease_id)]
    pub(crate) lease: Option<u64>,
}

/// Options of `kv scan`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ScanArgs {
    #[command(flatten)]
    pub(crate) at: AtArgs,
    /// Keyspace to use
    #[arg(long, env = "KV_KEYSPACE", default_value = "eventual", value_parser = one_of(&[Eventual, Causal, Strong]))]
    pub(crate) keyspace: KeyspaceName,
    /// Read from the replicas that can be reached; values may be stale, and keys may be missing
    #[arg(long)]
    pub(crate) stale: bool,
    /// Print only the keys before this one (strong only)
    #[arg(long, value_name = "KEY")]
    pub(crate) end: Option<OsString>,
    /// Print the keys as they were at this revision (strong only)
    #[arg(long, value_parser = value_parser!(u64).range(1..))]
    pub(crate) revision: Option<u64>,
    /// Print only the keys that this node stores (eventual only)
    #[arg(long)]
    pub(crate) local: bool,
    /// Print only the number of keys
    #[arg(long)]
    pub(crate) count: bool,
    /// Prefix of the keys; all keys if omitted
    #[arg(default_value = "", allow_negative_numbers = true)]
    pub(crate) prefix: OsString,
}

/// Options of `kv watch`.
#[derive(Args, Clone, Debug)]
pub(crate) struct WatchArgs {
    #[command(flatten)]
    pub(crate) at: AtArgs,
    /// Keyspace to watch
    #[arg(long, env = "KV_KEYSPACE", value_parser = one_of(&[Eventual, Strong]), default_value = "strong")]
    pub(crate) keyspace: KeyspaceName,
    /// Continue after the event with this id; only new changes if omitted
    #[arg(long, value_name = "ID")]
    pub(crate) after: Option<String>,
    /// Prefix of the keys; all keys if omitted
    #[arg(default_value = "", allow_negative_numbers = true)]
    pub(crate) prefix: OsString,
}

/// The subcommands of `kv members`. Without one it lists the members.
#[derive(Subcommand, Debug)]
pub(crate) enum MembersCommand {
    /// Succeed if this member can stop without costing any key its quorum
    ///
    /// Replicas that are catching up do not count. The answer holds for one member at a time.
    SafeToStop {
        /// Name of the member
        name: String,
        /// Wait up to this long for it to become safe
        #[arg(long, value_name = "SECONDS", default_value_t = 0)]
        wait: u32,
    },
    /// Divide the members that are up into shards of the causal keyspace, spread over the zones
    Reshard {
        /// Number of shards; each needs two members
        shards: u32,
    },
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
            value_parser = value_parser!(u8).range(1..=i64::from(WEIGHT_MAX))
        )]
        weight: Option<u8>,
        /// Zone that the node will be started in, for --dry-run
        #[arg(long, value_name = "NAME", requires = "dry_run")]
        zone: Option<String>,
    },
    /// Remove a member permanently, after it has handed over its data
    Remove {
        /// Name of the member; with --accept-data-loss, any number of names
        #[arg(value_name = "NAME", required_unless_present = "accept_data_loss")]
        names: Vec<String>,
        /// Remove a dead member at once; data that only it stores is lost
        #[arg(long, conflicts_with = "dry_run")]
        force: bool,
        /// First recover the shards of strong that have lost their majority; acknowledged writes may be lost
        #[arg(long, requires = "force")]
        accept_data_loss: bool,
        /// Do not ask for confirmation
        #[arg(long, requires = "force")]
        yes: bool,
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
        #[arg(long, default_value_t = 90, value_parser = value_parser!(u64).range(1..=3_650))]
        days: u64,
    },
    /// Give an administrator a new password, with the cluster secret instead of a token
    ///
    /// The password is read from the terminal or standard input. All tokens of that user are revoked, and
    /// the node logs the reset.
    Reset {
        /// Name of the administrator
        name: String,
        /// File with the secret that the nodes were started with
        #[arg(long, env = "KV_SECRET_FILE", value_name = "FILE")]
        secret_file: PathBuf,
    },
    /// Require a token from all clients
    Enable,
    /// Serve clients without a token again
    Disable,
}

impl KeyArgs {
    /// Adds the right that a command needs to its refusal for lack of a role.
    pub(crate) fn refused(&self, right: &str) -> impl Fn(Exit) -> Exit {
        move |exit| match exit.kind() == Kind::Denied && exit.message().contains("has no role") {
            true => exit.advise(&format!(
                "This needs --{right} for {}/{}; --keyspace chooses another keyspace",
                self.keyspace.name(),
                self.key.display()
            )),
            false => exit,
        }
    }
}

impl AtArgs {
    /// Runs a command with the nodes that the options name.
    pub(crate) fn run(
        &self,
        command: impl FnOnce(&Client) -> Result<(), Exit>,
    ) -> Result<(), Exit> {
        self.client()?.session(command).map_err(|exit| match exit.kind() {
            Kind::Unavailable if exit.is_unanswered() => {
                exit.advise("Check that the nodes are running, or choose others with --addr")
            }
            _ => exit,
        })
    }

    /// A client of these nodes.
    pub(crate) fn client(&self) -> Result<Client, Exit> {
        let client = Client::new(&self.addr, self.token_file.as_deref(), self.ca_file.as_deref())?;
        for address in self.addr.iter().filter(|it| self.ca_file.is_some() && !it.is_tls) {
            warn(&format!(
                "--ca-file has no effect on {address}, which is used without TLS; write https://{address}"
            ));
        }
        Ok(client)
    }
}

/// Refuses the options of other keyspaces. Each entry has an option's name, whether it was given, and the
/// keyspaces that support it.
pub(super) fn check_options(
    keyspace: KeyspaceName,
    options: &[(&str, bool, &[KeyspaceName])],
) -> Result<(), Exit> {
    for (option, is_given, supported) in options {
        if *is_given && !supported.contains(&keyspace) {
            let names: Vec<&str> = supported.iter().map(|keyspace| keyspace.name()).collect();
            return Err(Exit::misuse(format!(
                "{option} is not supported in the {} keyspace; nothing was changed. It needs --keyspace {}",
                keyspace.name(),
                names.join(" or ")
            )));
        }
    }
    Ok(())
}

/// Parses the name of one of these keyspaces.
fn one_of(keyspaces: &'static [KeyspaceName]) -> impl TypedValueParser<Value = KeyspaceName> {
    PossibleValuesParser::new(keyspaces.iter().map(|keyspace| keyspace.name())).try_map(|name| {
        keyspaces.iter().copied().find(|keyspace| keyspace.name() == name).ok_or("unknown keyspace")
    })
}
