//! The subcommands of `kv members` and `kv auth`, as `clap` parses them. Their doc comments are the help texts.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Subcommand, value_parser};
use kv_core::model::ring::WEIGHT_MAX;

use crate::units;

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
        #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = units::duration)]
        wait: Duration,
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
        /// Check the node, and show what would be copied, without changing anything. With --weight or --zone, the node
        /// need not run yet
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
        /// Replace another user's token in the file without asking
        #[arg(long)]
        yes: bool,
    },
    /// Create a token for a service; requires an administrator's token
    Token {
        /// Name of the user
        name: String,
        /// File for the token; if omitted, the token is printed
        file: Option<PathBuf>,
        /// Number of days until the token expires, or a duration such as 12h
        #[arg(long, default_value = "90", value_parser = |text: &str| units::duration_between("1s", "3650d", "d", text))]
        days: Duration,
        /// Replace another user's token in the file without asking
        #[arg(long)]
        yes: bool,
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
