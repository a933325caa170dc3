//! The options of the commands that call a cluster, such as `kv get`, `kv put` and `kv scan`.
//!
//! The doc comments of the fields are the texts of `--help`. Every such command has `TargetArgs`, which say which nodes
//! to ask; `TargetArgs::run` builds the client and runs the command with it. Some options fit only some keyspaces, which
//! each command checks with `check_option`.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::{NonEmptyStringValueParser, PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueEnum, value_parser};
use kv_client::http::Address;
use kv_client::{Builder, Client};
use kv_core::requests::rules::TIMEOUT_MAX;

use super::command_client::CommandClient;
use super::one_cluster;
use crate::api::v1::bodies::auth::KeyspaceName::{self, Causal, Eventual, Strong};
use crate::cli::{Exit, Kind, warn};
use crate::server::config::LISTEN;
use crate::{text, units};

/// Parses the time limit of a request, such as `500ms`. A number without a unit is taken to be in `unit`.
fn time_limit(unit: &str, text: &str) -> Result<Duration, String> {
    // `duration_between` takes its bounds as text, so the maximum is written in minutes.
    let most = format!("{}m", TIMEOUT_MAX.as_millis() / 60_000);
    units::duration_between("1ms", &most, unit, text)
}

/// Parses the id of a lease.
pub(super) fn lease_id(text: &str) -> Result<u64, &'static str> {
    let id =
        text.strip_prefix("0x").map_or_else(|| text.parse(), |hex| u64::from_str_radix(hex, 16));
    id.map_err(|_| "the id of a lease is a decimal number; put 0x in front of one from etcdctl")
}

/// The nodes that a client command may ask, and how to reach them.
#[derive(Args, Clone, Debug)]
pub(crate) struct TargetArgs {
    /// Nodes of one cluster, tried in order until one can serve the request. Prefix an
    /// address with https:// to use TLS
    #[arg(long, env = "KV_ADDR", visible_alias = "endpoints", value_name = "HOST:PORT,…", value_delimiter = ',', default_value = LISTEN, global = true)]
    pub(crate) addr: Vec<Address>,
    /// File with your token, if the cluster requires one
    #[arg(long, env = "KV_TOKEN_FILE", value_name = "FILE", global = true)]
    pub(crate) token_file: Option<PathBuf>,
    /// PEM file with the certificates to trust, instead of the public authorities. Addresses of other machines
    /// then use TLS, unless they begin with http://
    #[arg(long, env = "KV_CA_FILE", value_name = "FILE", global = true)]
    pub(crate) ca_file: Option<PathBuf>,
}

/// The key of a client command, and how to read or write it.
#[derive(Args, Clone, Debug)]
pub(crate) struct KeyArgs {
    #[command(flatten)]
    pub(crate) target: TargetArgs,
    /// Keyspace to use
    #[arg(long, env = "KV_KEYSPACE", default_value = "eventual", value_parser = keyspace_parser())]
    pub(crate) keyspace: KeyspaceName,
    /// Number of replicas that must answer a read, or have a write on disk (eventual only)
    #[arg(long, value_name = "NODES", value_parser = value_parser!(u32).range(1..))]
    pub(crate) quorum: Option<u32>,
    /// Longest time that a node may spend on the request, such as 500ms or 2s
    #[arg(long, value_name = "DURATION", value_parser = |text: &str| time_limit("s", text))]
    pub(crate) timeout: Option<Duration>,
    /// Like --timeout, but a bare number counts milliseconds
    #[arg(long, value_name = "MILLISECONDS", conflicts_with = "timeout", value_parser = |text: &str| time_limit("ms", text))]
    pub(crate) timeout_ms: Option<Duration>,
    /// File that remembers what you have seen, created and updated automatically. In eventual, a write then replaces
    /// only what the last command has seen of this key. In causal, it takes the place of what KV_HOME remembers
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
    /// Lifetime of the value, such as 90s or 5m; unlimited if omitted (eventual and strong only)
    #[arg(long, value_name = "DURATION", value_parser = units::lifetime)]
    pub(crate) ttl: Option<Duration>,
    /// Delete the key when the lease with this id ends (strong only)
    #[arg(long, value_name = "ID", conflicts_with = "ttl", value_parser = lease_id)]
    pub(crate) lease: Option<u64>,
}

/// Options of `kv delete` besides the key.
#[derive(Args, Clone, Debug)]
pub(crate) struct DeleteArgs {
    /// Delete the key only if its value has this revision (strong only)
    #[arg(long, value_name = "REVISION")]
    pub(crate) if_match: Option<u64>,
    /// Delete all keys that begin with KEY; atomic only within one shard of strong
    #[arg(long, visible_alias = "recurse", conflicts_with_all = ["if_match", "quorum", "receipt", "timeout", "timeout_ms", "context"])]
    pub(crate) prefix: bool,
    /// Allow the empty prefix, which deletes every key of the keyspace
    #[arg(long, requires = "prefix")]
    pub(crate) all: bool,
}

/// The keys that `kv scan` and `kv export` read.
#[derive(Args, Clone, Debug)]
pub(crate) struct PrefixArgs {
    #[command(flatten)]
    pub(crate) target: TargetArgs,
    /// Keyspace to use
    #[arg(long, env = "KV_KEYSPACE", default_value = "eventual", value_parser = keyspace_parser())]
    pub(crate) keyspace: KeyspaceName,
    /// Read from the replicas that can be reached; values may be stale, and keys may be missing
    #[arg(long)]
    pub(crate) stale: bool,
    /// Prefix of the keys; all keys if omitted
    #[arg(default_value = "", allow_negative_numbers = true)]
    pub(crate) prefix: OsString,
}

/// Options of `kv import`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ImportArgs {
    #[command(flatten)]
    pub(crate) target: TargetArgs,
    /// Keyspace for all records, whichever they name
    #[arg(long, value_parser = keyspace_parser())]
    pub(crate) keyspace: Option<KeyspaceName>,
    /// Keyspace for the records that name none
    #[arg(long, env = "KV_KEYSPACE", value_name = "KEYSPACE", default_value = "eventual", value_parser = keyspace_parser())]
    pub(crate) default_keyspace: KeyspaceName,
    /// How the field "key" is written; needed only for records that look like those of the HTTP API
    #[arg(long, value_name = "FORM")]
    pub(crate) keys: Option<KeyForm>,
    /// Replace present values without asking
    #[arg(long)]
    pub(crate) yes: bool,
    /// File with one record per line; `-` for standard input
    #[arg(default_value = "-")]
    pub(crate) file: PathBuf,
}

/// How the records of an import write their keys.
#[derive(ValueEnum, Clone, Copy, Debug)]
pub(crate) enum KeyForm {
    /// As they are, like kv export
    Literal,
    /// With escapes such as %2F, like the HTTP API
    PercentEncoded,
}

/// Options of `kv scan`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ScanArgs {
    #[command(flatten)]
    pub(crate) keys: PrefixArgs,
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
    #[arg(long, visible_alias = "count-only", conflicts_with_all = ["keys_only", "separator"])]
    pub(crate) count: bool,
    /// Print only the keys
    #[arg(long, visible_alias = "keys")]
    pub(crate) keys_only: bool,
    /// Print one level of a tree: the keys only up to the first TEXT after the prefix, such as /
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) separator: Option<String>,
    /// Stop after this many keys; only strong lists them in ascending order
    #[arg(long, value_name = "KEYS", value_parser = value_parser!(u32).range(1..))]
    pub(crate) limit: Option<u32>,
    /// File that remembers what you have seen, as for kv get (causal only)
    #[arg(long, value_name = "FILE", conflicts_with = "stale")]
    pub(crate) context: Option<PathBuf>,
}

/// Options of `kv watch`.
#[derive(Args, Clone, Debug)]
pub(crate) struct WatchArgs {
    #[command(flatten)]
    pub(crate) target: TargetArgs,
    /// Keyspace to watch: eventual or strong
    #[arg(long, env = "KV_KEYSPACE", hide_possible_values = true, value_parser = keyspace_parser(), default_value = "eventual")]
    pub(crate) keyspace: KeyspaceName,
    /// Continue after the event with this id; only new changes if omitted
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    pub(crate) after: Option<String>,
    /// Print the current values first, and again if changes were missed, after the keys that were deleted meanwhile
    #[arg(long, conflicts_with = "after")]
    pub(crate) current: bool,
    /// Prefix of the keys; all keys if omitted
    #[arg(default_value = "", allow_negative_numbers = true)]
    pub(crate) prefix: OsString,
}

impl KeyArgs {
    /// If a write has failed because its condition was not met, adds the key to the message. Other failures stay as
    /// they are.
    pub(crate) fn name_key_in_conflict(&self, exit: Exit) -> Exit {
        match exit.kind() {
            Kind::Conflict => {
                exit.during(&format!("writing {}/{}", self.keyspace.name(), self.key.display()))
            }
            _ => exit,
        }
    }
}

/// The content of `--token-file` and `--ca-file`. Each is read once, because it may be a pipe.
pub(crate) struct Access {
    token: Option<String>,
    authority: Option<Authority>,
}

struct Authority {
    path: PathBuf,
    pem: String,
}

impl TargetArgs {
    /// Runs a command with the nodes that the options name. Fails if they are of different clusters.
    pub(crate) fn run(
        &self,
        command: impl FnOnce(&CommandClient) -> Result<(), Exit>,
    ) -> Result<(), Exit> {
        Self::run_with(self.builder()?, command)
    }

    /// Like [`Self::run`], for a command that has changed the options of [`Self::builder`].
    pub(crate) fn run_with(
        builder: Builder,
        command: impl FnOnce(&CommandClient) -> Result<(), Exit>,
    ) -> Result<(), Exit> {
        CommandClient::run(builder.build()?, command).map_err(|exit| match exit.kind() {
            Kind::Unavailable if exit.is_unanswered() => {
                exit.advise("Check that the nodes are running, or choose others with --addr")
            }
            _ => exit,
        })
    }

    /// The options for a client of the one cluster at these addresses. If there are several, this asks them.
    pub(crate) fn builder(&self) -> Result<Builder, Exit> {
        let access = self.access()?;
        let builder = access.builder(self.addr.clone())?;
        Ok(match one_cluster::find(&access, &self.addr)? {
            Some(cluster) => builder.cluster(cluster),
            None => builder,
        })
    }

    pub(crate) fn access(&self) -> Result<Access, Exit> {
        let mut access = Access { token: None, authority: None };
        if let Some(path) = &self.token_file {
            let advice = "Save a token with kv auth login NAME FILE";
            let token = read_option_file(path, advice)?;
            // A cluster that requires no token would give the command all rights, instead of those of the token.
            if token.trim().is_empty() {
                let path = path.display();
                return Err(Exit::misuse(format!("{path} is empty; nothing was sent. {advice}")));
            }
            access.token = Some(token);
        }

        if let Some(path) = &self.ca_file {
            let advice = "Name the certificate of the authority with --ca-file";
            let pem = read_option_file(path, advice)?;
            access.authority = Some(Authority { path: path.clone(), pem });

            let has_authority = true;
            for address in self.addr.iter().filter(|address| !address.uses_tls(has_authority)) {
                warn(&format!(
                    "--ca-file has no effect on {address}, which is used without TLS; write https://{address}"
                ));
            }
        }
        Ok(access)
    }
}

impl Access {
    /// The options for a client of any nodes.
    pub(crate) fn builder(&self, addresses: Vec<Address>) -> Result<Builder, Exit> {
        let mut builder = Client::builder_of(addresses).fail_fast();
        if let Some(token) = &self.token {
            builder = builder.token(token);
        }

        let Some(Authority { path, pem }) = &self.authority else { return Ok(builder) };
        builder
            .trust(pem.as_bytes())
            .map_err(|_| Exit::misuse(format!("{} contains no PEM certificate", path.display())))
    }
}

/// Reads the file that an option names. A failure ends with the advice.
fn read_option_file(path: &Path, advice: &str) -> Result<String, Exit> {
    text::read_lossy(path).map_err(|error| {
        let path = path.display();
        Exit::misuse(format!("{path} cannot be read: {error}; nothing was sent. {advice}"))
    })
}

/// Refuses an option that was given, unless the keyspace is one of those that support it.
pub(super) fn check_option(
    option: &str,
    keyspace: KeyspaceName,
    supported: &[KeyspaceName],
) -> Result<(), Exit> {
    if supported.contains(&keyspace) {
        return Ok(());
    }

    let names: Vec<&str> = supported.iter().map(|keyspace| keyspace.name()).collect();
    Err(Exit::misuse(format!(
        "{option} is not supported in the {} keyspace; nothing was changed. It needs --keyspace {}",
        keyspace.name(),
        names.join(" or ")
    )))
}

/// Parses the name of a keyspace.
fn keyspace_parser() -> impl TypedValueParser<Value = KeyspaceName> {
    const ALL: [KeyspaceName; 3] = [Eventual, Causal, Strong];
    PossibleValuesParser::new(ALL.map(KeyspaceName::name)).try_map(|name| {
        ALL.into_iter().find(|keyspace| keyspace.name() == name).ok_or("unknown keyspace")
    })
}
