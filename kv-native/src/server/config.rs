//! The configuration of `kv node`, from flags and environment variables.
//!
//! [`NodeArgs`] are the options as the user gave them. [`NodeConfig::of`] checks them, and derives what the node needs:
//! its addresses, and whether it founds a cluster or joins one. The nodes in `--cluster` are the *listed* nodes.
//!
//! Every option has a flag and a variable. `kv` can also replace the programs in `docs/five-systems.md`, so it reads
//! their variables too, which are called *aliases* here ([`ALIASES`]). For example, `DKV_NODE_ID` is an alias of
//! `--name`. The flags and variables of `kv` take precedence.
//!
//! A node's id is derived from its name and kept in its data folder, so both must stay the same at every
//! start. The default name consists of the host name and the port, and the default folder is `kv-data/NAME`
//! in the working directory, so nodes on different ports never clash.

mod backup_path;
mod causal;
mod limits;
mod unused;
mod who_may_connect;

pub(crate) use backup_path::backup_path;
pub use causal::{CausalArgs, CausalConfig, ShardFormat};
pub use limits::LimitArgs;
pub use who_may_connect::{Access, AccessArgs, ClientArgs};

use std::fmt;
use std::path::PathBuf;

use clap::Args;
use kv_core::AccessRules;
use kv_core::io::Founding;
use kv_core::model::ring::layout::SHARDS;
use kv_core::model::ring::{PARTITIONS, Placement, WEIGHT_MAX};
use kv_core::model::time::Micros;

use super::log::LogFormat;
use super::secure::Reach;
use crate::units;

/// The default address to listen on.
pub const LISTEN: &str = "127.0.0.1:7101";

/// The default number of partitions.
pub const DEFAULT_PARTITIONS: u16 = 64;

/// The longest name of a node or a zone, in bytes.
const NAME_BYTES_MAX: usize = 64;

/// How much of the host name goes into a default name. This leaves room for the port.
const HOST_IN_NAME_BYTES_MAX: usize = 50;

/// A variable of another program, and the option that it sets.
struct Alias {
    variable: &'static str,
    option: AliasedOption,
    /// Converts the variable to the option's value. The error describes valid values.
    convert: fn(&str) -> Result<String, &'static str>,
}

/// An option that the variable of another program can set.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AliasedOption {
    Listen,
    SecondListen,
    Name,
    Data,
    Cluster,
    Log,
    Advertise,
    /// Like `Cluster`, but the list has only addresses.
    View,
    CausalShards,
    ShardFormat,
}

/// The variables of other programs that `kv` reads.
const ALIASES: [Alias; 11] = [
    Alias { variable: "PORT", option: AliasedOption::Listen, convert: any_address },
    Alias { variable: "DKV_NODE_ID", option: AliasedOption::Name, convert: unchanged },
    Alias { variable: "DKV_RPC_PORT", option: AliasedOption::Listen, convert: any_address },
    // `dkv` has separate ports for nodes and clients. `kv` listens on both, and each serves everything.
    Alias { variable: "DKV_REST_PORT", option: AliasedOption::SecondListen, convert: any_address },
    Alias { variable: "DKV_DB_PATH", option: AliasedOption::Data, convert: unchanged },
    Alias { variable: "DKV_CLUSTER", option: AliasedOption::Cluster, convert: unchanged },
    Alias { variable: "DKV_LOG_LEVEL", option: AliasedOption::Log, convert: log_level },
    // The remaining variables are those of the sharded causal store. Its *view* is the list of its nodes.
    Alias {
        variable: "SOCKET_ADDRESS",
        option: AliasedOption::Advertise,
        convert: causal::address,
    },
    Alias { variable: "VIEW", option: AliasedOption::View, convert: causal::view },
    Alias {
        variable: "SHARD_COUNT",
        option: AliasedOption::CausalShards,
        convert: causal::shard_count,
    },
    Alias {
        variable: "SHARD_FORMAT",
        option: AliasedOption::ShardFormat,
        convert: causal::shard_format,
    },
];

fn unchanged(value: &str) -> Result<String, &'static str> {
    Ok(value.to_owned())
}

/// Converts a port to the address with that port on all interfaces.
fn any_address(port: &str) -> Result<String, &'static str> {
    let port: u16 = port.parse().map_err(|_| "a port number, such as 7101")?;
    Ok(format!("0.0.0.0:{port}"))
}

fn log_level(level: &str) -> Result<String, &'static str> {
    let level = level.to_ascii_lowercase();
    match level.as_str() {
        "error" | "warn" | "info" | "debug" | "trace" | "off" => Ok(level),
        "warning" => Ok("warn".into()),
        "fatal" | "panic" | "dpanic" => Ok("error".into()),
        _ => Err("error, warn, info, debug or trace"),
    }
}

/// The options of `kv node`.
#[derive(Args, Clone, Debug, Default)]
pub struct NodeArgs {
    /// Name of the node, unique in its cluster and the same at every start [default: the one in the data folder,
    /// else HOSTNAME-PORT]
    #[arg(long, env = "KV_NAME", value_name = "NAME")]
    pub name: Option<String>,
    /// Address to listen on, for clients and nodes alike; repeatable [default: this node's address in
    /// --cluster, else 127.0.0.1:7101]
    #[arg(long, env = "KV_LISTEN", value_name = "HOST:PORT", value_delimiter = ',')]
    pub listen: Vec<String>,
    /// Address at which other nodes reach this one [default: the first listen address]
    #[arg(long, env = "KV_ADVERTISE", value_name = "HOST:PORT")]
    pub advertise: Option<String>,
    /// Data folder [default: kv-data/NAME]
    #[arg(long, env = "KV_DATA", value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Addresses of nodes in the cluster to join; one is enough. With --cluster, this node founds no cluster
    #[arg(long, env = "KV_JOIN", value_name = "HOST:PORT,…", value_delimiter = ',')]
    pub join: Vec<String>,
    /// Initial members of a new cluster, including this node; they may start in any order
    #[arg(long, env = "KV_CLUSTER", value_name = "NAME@HOST:PORT,…", value_delimiter = ',')]
    pub cluster: Vec<String>,
    /// Found a new cluster from this backup: a folder, a file, or - for standard input. The data folder must be empty,
    /// or restored from the same backup. With --cluster, give it
    /// to all nodes: the first of the list loads the backup once a majority has started. To import keys into a
    /// running cluster instead, use kv restore
    #[arg(long, env = "KV_RESTORE", value_name = "BACKUP", value_parser = backup_path())]
    pub restore: Option<PathBuf>,
    /// Number of partitions of the eventual keyspace, if this node founds a cluster; fixed from then on. Choose
    /// at least four for each member that you expect [default: 64]
    #[arg(long, env = "KV_PARTITIONS", value_name = "N", value_parser = partitions)]
    pub partitions: Option<u16>,
    /// Number of shards of the strong keyspace, if this node founds a cluster; fixed from then on [default: 1]
    #[arg(long, env = "KV_SHARDS", value_name = "N", value_parser = shards)]
    pub shards: Option<u32>,
    /// The first shards of the `causal` keyspace, and the format of its API.
    #[command(flatten)]
    pub causal: CausalArgs,
    /// Size of this machine compared with the others: a node with weight 2 stores twice as much of the
    /// eventual keyspace as one with weight 1
    #[arg(
        long,
        env = "KV_WEIGHT",
        value_name = "N",
        default_value_t = 1,
        value_parser = clap::value_parser!(u8).range(1..=i64::from(WEIGHT_MAX))
    )]
    pub weight: u8,
    /// Name of the rack, building or region of this machine; a key's replicas are stored in different zones,
    /// if there are enough
    #[arg(long, env = "KV_ZONE", value_name = "NAME")]
    pub zone: Option<String>,
    /// In a cluster with users: for how long this node serves keys while it cannot learn of changes to users and
    /// roles, such as 90s, 2h or unlimited [default: 60s]
    #[arg(long, env = "KV_RIGHTS_DELAY", value_name = "DURATION", value_parser = rights_delay)]
    pub rights_delay: Option<Micros>,
    /// Log level: error, warn, info, debug or trace [default: info]
    #[arg(long, env = "KV_LOG", value_name = "LEVEL")]
    pub log: Option<String>,
    /// Format of log lines
    #[arg(long, env = "KV_LOG_FORMAT", value_name = "FORMAT", value_enum, default_value_t)]
    pub(crate) log_format: LogFormat,
    /// Folder with a built page, whose console is served instead of the one in this program
    #[arg(long, env = "KV_PAGE", value_name = "DIR")]
    pub page: Option<PathBuf>,
    /// Who may use the node, and how it is protected.
    #[command(flatten)]
    pub access: AccessArgs,
    /// Limits on what clients may use.
    #[command(flatten)]
    pub limits: LimitArgs,
    /// Stop when standard input closes, so that the node exits with the program that started it
    #[arg(long, hide = true)]
    pub with_parent: bool,
    /// Dial other nodes through this relay of kv play or of a test
    #[arg(long, hide = true)]
    pub relay: Option<std::net::SocketAddr>,
}

/// The configuration of a node. Defaults that depend on the port are filled in once the node listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeConfig {
    /// The name that the user chose; by default host name and port.
    pub name: Option<String>,
    /// The addresses to listen on.
    pub listen: Vec<Address>,
    /// The address at which other nodes reach this one; by default the first that it listens on.
    pub advertise: Option<Address>,
    /// The data folder that the user chose; by default derived from the name.
    pub data: Option<PathBuf>,
    /// How the node finds its cluster when its data folder is new.
    pub founding: Founding,
    /// Whether `--join` was given. The node then founds no cluster even if it is listed, unless it restores a backup.
    pub(crate) only_joins: bool,
    /// The number of partitions that the user chose for a new cluster.
    pub partitions: Option<u16>,
    /// The number of shards of the `strong` keyspace that the user chose for a new cluster.
    pub shards: Option<u32>,
    /// The first shards of the `causal` keyspace, and the format of its API.
    pub causal: CausalConfig,
    /// The node's weight and zone.
    pub placement: Placement,
    /// The addresses to dial until the node is a member.
    pub seeds: Vec<String>,
    /// A level such as `info`, or a list of `MODULE=LEVEL`.
    pub log: String,
    /// Who may use the node, and how it is protected.
    pub access: Access,
    /// Limits on what clients may use.
    pub limits: LimitArgs,
}

/// An address, written `HOST:PORT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// A host name or IP address; IPv6 in brackets.
    pub host: String,
    /// The TCP port. A listener with port 0 gets any free one.
    pub port: u16,
}

/// An entry of `--cluster`.
#[derive(Clone, Debug)]
struct ListedNode {
    name: String,
    address: Address,
}

/// An invalid configuration. The message says what to write instead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Misuse(pub String);

impl NodeConfig {
    /// Derives the configuration from the options; `read_variable` reads the environment for [`ALIASES`].
    ///
    /// # Errors
    ///
    /// If an option or variable is invalid, or contradicts another.
    pub fn of(
        args: &NodeArgs,
        read_variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, Misuse> {
        // Note this first, because `with_aliases` may fill in the list.
        let has_cluster_option = !args.cluster.is_empty();
        let args = &with_aliases(args, &read_variable)?;
        let listed = parse_cluster_list(&args.cluster)?;
        let own_entry = own_entry(args, &listed)?;
        let listen = listen_addresses(args, own_entry, &read_variable)?;

        let name = args.name.clone().or_else(|| own_entry.map(|own| own.name.clone()));
        if let Some(name) = &name {
            check_name(name)?;
        }

        let joins = parse_addresses(&args.join)?;
        if args.restore.is_some() && listed.is_empty() && !joins.is_empty() {
            return Err(Misuse("--restore founds a cluster, so it cannot be used with --join; leave one of them out".into()));
        }
        let seeds = seeds(name.as_ref(), &listed, &joins);
        let founding = if !listed.is_empty() {
            Founding::Listed { nodes: listed.iter().map(|node| node.name.clone()).collect() }
        } else if joins.is_empty() {
            Founding::Alone
        } else {
            Founding::Join
        };

        let advertise = match &args.advertise {
            Some(address) => Some(Address::parse(address).map_err(Misuse)?),
            // Other nodes dial the address that the list gives for this node.
            None => own_entry.map(|own| own.address.clone()),
        };
        let node_addresses: Vec<&Address> =
            listed.iter().map(|node| &node.address).chain(&joins).chain(&advertise).collect();
        // If an alias has supplied the list, `kv` replaces a program that needs no secret. So the listed nodes may then
        // link over a private network without one.
        let is_listed_by_alias = !has_cluster_option && !listed.is_empty();
        let access = args.access.resolved(&node_addresses, is_listed_by_alias)?;

        let placement = placement(args)?;
        let log = args.log.clone().unwrap_or_else(|| "info".into());
        Ok(Self {
            name,
            listen,
            advertise,
            data: args.data.clone(),
            founding,
            only_joins: !joins.is_empty(),
            partitions: args.partitions,
            shards: args.shards,
            causal: args.causal.resolved(&listed, &read_variable)?,
            placement,
            seeds,
            log,
            access,
            limits: args.limits,
        })
    }
}

/// The addresses to listen on: from `--listen`, another program's variable or the cluster list, or else the default.
fn listen_addresses(
    args: &NodeArgs,
    own_entry: Option<&ListedNode>,
    read_variable: impl Fn(&str) -> Option<String>,
) -> Result<Vec<Address>, Misuse> {
    if !args.listen.is_empty() {
        return parse_addresses(&args.listen);
    }

    let first = value_from_alias(AliasedOption::Listen, &read_variable)?
        .or_else(|| own_entry.map(|own| own.address.to_string()))
        .unwrap_or_else(|| LISTEN.to_owned());
    match value_from_alias(AliasedOption::SecondListen, &read_variable)? {
        Some(second) if second != first => parse_addresses(&[first, second]),
        _ => parse_addresses(&[first]),
    }
}

fn parse_addresses(texts: &[String]) -> Result<Vec<Address>, Misuse> {
    texts.iter().map(|text| Address::parse(text).map_err(Misuse)).collect()
}

/// The addresses to dial: those of the other listed nodes, and then those of `--join` that are not listed.
fn seeds(own_name: Option<&String>, listed: &[ListedNode], joins: &[Address]) -> Vec<String> {
    let others =
        listed.iter().filter(|node| Some(&node.name) != own_name).map(|node| &node.address);
    let unlisted = joins.iter().filter(|join| listed.iter().all(|node| node.address != **join));
    others.chain(unlisted).map(Address::to_string).collect()
}

/// Parses `--rights-delay`. A delay of less than 10 s could end during an ordinary election.
fn rights_delay(text: &str) -> Result<Micros, &'static str> {
    if text == "unlimited" {
        return Ok(AccessRules::UNLIMITED);
    }
    match units::duration(text) {
        Ok(delay) if delay.as_secs() >= 10 => Ok(Micros(delay.as_micros() as u64)),
        _ => Err("give a time of at least 10s, or unlimited"),
    }
}

/// The weight and the zone of the node. An empty name stands for no zone.
fn placement(args: &NodeArgs) -> Result<Placement, Misuse> {
    let zone = args.zone.clone().unwrap_or_default();
    if !zone.is_empty() {
        check_name_of("zone", &zone)?;
    }
    Ok(Placement { weight: args.weight, zone })
}

/// Fills in absent options from the variables of other programs.
///
/// The aliases for the addresses to listen on are left to `listen_addresses`.
fn with_aliases(
    args: &NodeArgs,
    read_variable: impl Fn(&str) -> Option<String>,
) -> Result<NodeArgs, Misuse> {
    let mut args = args.clone();
    if args.name.is_none() {
        args.name = value_from_alias(AliasedOption::Name, &read_variable)?;
    }

    if args.advertise.is_none()
        && let Some(own) = value_from_alias(AliasedOption::Advertise, &read_variable)?
    {
        // The node must also listen on the advertised port, even if `--listen` or `KV_LISTEN` names another one, as in
        // a container image.
        let Address { host, port } = Address::parse(&own).map_err(Misuse)?;
        if !args.listen.iter().any(|listen| listen.ends_with(&format!(":{port}"))) {
            let is_local = Reach::of_host(&host) == Reach::Loopback;
            args.listen.push(if is_local { own.clone() } else { format!("0.0.0.0:{port}") });
        }
        args.advertise = Some(own);
    }

    if args.data.is_none() {
        args.data = value_from_alias(AliasedOption::Data, &read_variable)?.map(PathBuf::from);
    }
    if args.log.is_none() {
        args.log = value_from_alias(AliasedOption::Log, &read_variable)?;
    }

    if args.cluster.is_empty() && args.join.is_empty() {
        let cluster = value_from_alias(AliasedOption::Cluster, &read_variable)?;
        let view = value_from_alias(AliasedOption::View, &read_variable)?;
        if let Some(list) = cluster.or(view) {
            args.cluster = list.split(',').map(String::from).collect();
        }
    }
    Ok(args)
}

/// The value that another program's variable gives an option. An empty variable counts as unset.
fn value_from_alias(
    option: AliasedOption,
    read_variable: impl Fn(&str) -> Option<String>,
) -> Result<Option<String>, Misuse> {
    for alias in ALIASES.iter().filter(|alias| alias.option == option) {
        let Some(given) = read_variable(alias.variable).filter(|given| !given.is_empty()) else {
            continue;
        };
        return match (alias.convert)(given.trim()) {
            Ok(value) => Ok(Some(value)),
            Err(valid) => Err(Misuse(format!("{} takes {valid}, not {given:?}", alias.variable))),
        };
    }
    Ok(None)
}

/// Parses the entries of `--cluster`, or of the variable that stands for it.
fn parse_cluster_list(entries: &[String]) -> Result<Vec<ListedNode>, Misuse> {
    let mut listed: Vec<ListedNode> = Vec::new();
    for entry in entries {
        let Some((name, address)) = entry.split_once('@') else {
            let message = format!("{entry:?} in the cluster list has no @; write NAME@HOST:PORT,…");
            return Err(Misuse(message));
        };
        check_name(name)?;
        let address = Address::parse(address).map_err(Misuse)?;

        if listed.iter().any(|other| other.name == name || other.address == address) {
            return Err(Misuse(format!(
                "the name or the address of {name}@{address} occurs twice in the cluster list"
            )));
        }
        listed.push(ListedNode { name: name.to_owned(), address });
    }
    Ok(listed)
}

/// This node's entry in the list, found by its name or else by its address; `None` if there is no list.
fn own_entry<'a>(
    args: &NodeArgs,
    listed: &'a [ListedNode],
) -> Result<Option<&'a ListedNode>, Misuse> {
    if listed.is_empty() {
        return Ok(None);
    }

    let is_own_address = |address: &Address| {
        let given = args.advertise.iter().chain(&args.listen);
        given.filter_map(|text| Address::parse(text).ok()).any(|own| own == *address)
    };
    let found = match &args.name {
        Some(name) => listed.iter().find(|node| node.name == *name),
        None => listed.iter().find(|node| is_own_address(&node.address)),
    };
    if found.is_some() {
        return Ok(found);
    }

    let message = match &args.name {
        Some(name) => {
            format!("this node, {name}, is not in the cluster list; add {name}@HOST:PORT")
        }
        None => "no entry in the cluster list has this address; add it, or choose one with --name"
            .into(),
    };
    Err(Misuse(message))
}

/// Checks the name of a node, which becomes part of addresses, file names and headers.
pub(crate) fn check_name(name: &str) -> Result<(), Misuse> {
    check_name_of("node", name)
}

fn check_name_of(what: &str, name: &str) -> Result<(), Misuse> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let starts_well = name.bytes().next().is_some_and(|byte| byte.is_ascii_alphanumeric());
    if starts_well && name.len() <= NAME_BYTES_MAX && name.bytes().all(is_allowed) {
        return Ok(());
    }
    Err(Misuse(format!(
        "{name:?} is not a valid name for a {what}; use 1 to 64 letters, digits, '-', '_' and '.', and begin with a letter or digit"
    )))
}

/// Rewrites an address for comparisons, so that `localhost:7101` and `0.0.0.0:7101` both become `127.0.0.1:7101`.
pub(crate) fn normalized(address: &str) -> String {
    let Some((host, port)) = address.rsplit_once(':') else { return address.to_owned() };
    let host = match host.to_ascii_lowercase().as_str() {
        "0.0.0.0" | "localhost" | "127.0.0.1" | "[::]" | "[::1]" => "127.0.0.1".to_owned(),
        other => other.to_owned(),
    };
    format!("{host}:{port}")
}

/// The name of this machine.
fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// The default name of a node: host name and port.
#[must_use]
pub fn default_name(port: u16) -> String {
    let host = host_name();
    let mut name: String =
        host.chars().filter(|char| char.is_ascii_alphanumeric() || "-.".contains(*char)).collect();
    name.truncate(HOST_IN_NAME_BYTES_MAX);

    let name = name.trim_start_matches(['-', '.']);
    format!("{}-{port}", if name.is_empty() { "kv" } else { name })
}

impl Address {
    /// Parses `HOST:PORT`.
    ///
    /// # Errors
    ///
    /// If the host or the port is missing or invalid. The text says how to write an address.
    pub fn parse(text: &str) -> Result<Self, String> {
        let invalid =
            || format!("{text:?} is not a valid address; write HOST:PORT, such as {LISTEN}");
        let (host, port) = text.trim().rsplit_once(':').ok_or_else(invalid)?;

        let is_ipv6 = host.starts_with('[') && host.ends_with(']');
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
        if host.is_empty() || !(is_ipv6 || host.bytes().all(is_allowed)) {
            return Err(invalid());
        }
        let port = port.parse().map_err(|_| invalid())?;
        Ok(Self { host: host.to_owned(), port })
    }

    /// The address at which programs on this machine reach a node that listens here.
    #[must_use]
    pub fn reachable(&self) -> Self {
        let host = if self.is_any() { "127.0.0.1".to_owned() } else { self.host.clone() };
        Self { host, port: self.port }
    }

    /// Whether this address stands for all addresses of the machine.
    #[must_use]
    pub fn is_any(&self) -> bool {
        matches!(self.host.as_str(), "0.0.0.0" | "[::]")
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

impl fmt::Display for Misuse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Misuse {}

/// Parses the number of partitions.
fn partitions(text: &str) -> Result<u16, String> {
    let is_valid = |count: &u16| count.is_power_of_two() && PARTITIONS.contains(count);
    let (least, most) = PARTITIONS.into_inner();
    let count = text.parse().ok().filter(is_valid);
    count.ok_or_else(|| format!("choose a power of two from {least} to {most}"))
}

/// Parses the number of shards.
fn shards(text: &str) -> Result<u32, String> {
    let count = text.parse().ok().filter(|count| SHARDS.contains(count));
    count.ok_or_else(|| format!("choose a number from {} to {}", SHARDS.start(), SHARDS.end()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLUSTER: [&str; 2] = ["a@127.0.0.1:7101", "b@127.0.0.1:7102"];

    fn config(args: &NodeArgs) -> Result<NodeConfig, Misuse> {
        NodeConfig::of(args, |_| None)
    }

    fn in_cluster(name: &str) -> NodeArgs {
        let cluster = CLUSTER.map(String::from).to_vec();
        NodeArgs { name: Some(name.into()), cluster, ..NodeArgs::default() }
    }

    #[test]
    fn a_node_without_options_is_a_cluster_of_one() {
        let config = config(&NodeArgs::default()).unwrap();
        assert_eq!(config.founding, Founding::Alone);
        assert_eq!(config.listen[0].to_string(), LISTEN);
        assert!(check_name(&default_name(7101)).is_ok());
    }

    #[test]
    fn a_listed_node_needs_only_its_name() {
        let config = config(&in_cluster("b")).unwrap();
        assert_eq!(config.listen[0].to_string(), "127.0.0.1:7102");
        assert_eq!(config.seeds, ["127.0.0.1:7101"]);
        let nodes = ["a", "b"].map(String::from).to_vec();
        assert_eq!(config.founding, Founding::Listed { nodes });
    }

    #[test]
    fn a_listed_node_is_found_by_its_address() {
        let listen = vec!["127.0.0.1:7102".into()];
        let args = NodeArgs { name: None, listen, ..in_cluster("b") };
        assert_eq!(config(&args).unwrap().name.as_deref(), Some("b"));
    }

    #[test]
    fn invalid_options_are_refused_with_advice() {
        let error = |args: &NodeArgs| config(args).unwrap_err().0;
        assert!(error(&in_cluster("c")).contains("add c@HOST:PORT"));
        assert!(error(&NodeArgs { name: None, ..in_cluster("") }).contains("--name"));
        for cluster in [vec!["a"], vec!["a@b"], vec!["a@b:1", "a@b:2"], vec!["a/b@c:1"]] {
            let cluster = cluster.into_iter().map(String::from).collect();
            error(&NodeArgs { name: Some("a".into()), cluster, ..NodeArgs::default() });
        }
        for address in ["7101", "host:", ":7101", "host:70000", "http://host:1"] {
            let listen = vec![address.to_owned()];
            assert!(error(&NodeArgs { listen, ..NodeArgs::default() }).contains("HOST:PORT"));
        }
        for name in ["", "../x", "-a", "a b", "ä"] {
            let name = Some(name.to_owned());
            assert!(error(&NodeArgs { name, ..NodeArgs::default() }).contains("name"));
        }
        let zone = Some("rack 1".to_owned());
        assert!(error(&NodeArgs { zone, ..NodeArgs::default() }).contains("name for a zone"));
    }

    #[test]
    fn port_means_all_addresses_unless_listen_is_given() {
        let port = |name: &str| (name == "PORT").then(|| "8080".to_owned());
        let config = NodeConfig::of(&NodeArgs::default(), port).unwrap();
        assert_eq!(config.listen[0].to_string(), "0.0.0.0:8080");
        assert_eq!(config.listen[0].reachable().to_string(), "127.0.0.1:8080");
        let listen = vec!["127.0.0.1:1".to_owned()];
        let config = NodeConfig::of(&NodeArgs { listen, ..NodeArgs::default() }, port).unwrap();
        assert_eq!(config.listen[0].port, 1);
    }

    /// A fake environment with these variables.
    fn variables(set: &[(&str, &str)]) -> impl Fn(&str) -> Option<String> {
        let set: Vec<(String, String)> =
            set.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
        move |name| set.iter().find(|(set, _)| set == name).map(|(_, value)| value.clone())
    }

    const DKV: [(&str, &str); 6] = [
        ("DKV_NODE_ID", "b"),
        ("DKV_RPC_PORT", "7071"),
        ("DKV_REST_PORT", "8081"),
        ("DKV_DB_PATH", "db/b"),
        ("DKV_CLUSTER", "a@127.0.0.1:7070,b@127.0.0.1:7071"),
        ("DKV_LOG_LEVEL", "WARNING"),
    ];

    #[test]
    fn the_variables_of_dkv_configure_a_whole_node() {
        let config = NodeConfig::of(&NodeArgs::default(), variables(&DKV)).unwrap();
        assert_eq!(config.name.as_deref(), Some("b"));
        let listen: Vec<String> = config.listen.iter().map(Address::to_string).collect();
        assert_eq!(listen, ["0.0.0.0:7071", "0.0.0.0:8081"]);
        assert_eq!(config.advertise.unwrap().to_string(), "127.0.0.1:7071");
        assert_eq!(config.seeds, ["127.0.0.1:7070"]);
        assert_eq!(config.data, Some("db/b".into()));
        assert_eq!(config.log, "warn");
        let nodes = ["a", "b"].map(String::from).to_vec();
        assert_eq!(config.founding, Founding::Listed { nodes });
    }

    #[test]
    fn options_of_kv_take_precedence_over_variables_of_dkv() {
        let args = NodeArgs {
            name: Some("c".into()),
            listen: vec!["127.0.0.1:1".into()],
            data: Some("here".into()),
            join: vec!["127.0.0.1:2".into()],
            log: Some("error".into()),
            ..NodeArgs::default()
        };
        let config = NodeConfig::of(&args, variables(&DKV)).unwrap();
        assert_eq!((config.name.as_deref(), config.log.as_str()), (Some("c"), "error"));
        assert_eq!((config.listen.len(), config.listen[0].port), (1, 1));
        assert_eq!((config.data, config.founding), (Some("here".into()), Founding::Join));
    }

    #[test]
    fn a_node_listens_on_its_listed_port_and_on_that_for_rest() {
        let without = |variable: &str| {
            let rest: Vec<_> = DKV.into_iter().filter(|(name, _)| *name != variable).collect();
            NodeConfig::of(&NodeArgs::default(), variables(&rest)).unwrap().listen
        };
        let ports = |listen: Vec<Address>| -> Vec<u16> {
            listen.iter().map(|address| address.port).collect()
        };
        assert_eq!(ports(without("DKV_RPC_PORT")), [7071, 8081]);
        assert_eq!(ports(without("DKV_REST_PORT")), [7071]);
        let same = variables(&[("DKV_RPC_PORT", "1"), ("DKV_REST_PORT", "1")]);
        let config = NodeConfig::of(&NodeArgs::default(), same).unwrap();
        assert_eq!(ports(config.listen), [1]);
    }

    #[test]
    fn invalid_variables_of_dkv_are_refused_with_advice() {
        let invalid = [
            ("DKV_NODE_ID", "c", "add c@HOST:PORT"),
            ("DKV_RPC_PORT", "http", "DKV_RPC_PORT takes a port"),
            ("DKV_REST_PORT", "70000", "DKV_REST_PORT takes a port"),
            ("DKV_LOG_LEVEL", "loud", "DKV_LOG_LEVEL takes"),
            ("DKV_CLUSTER", "a,b", "has no @"),
            ("DKV_CLUSTER", "a@127.0.0.1:7070,", "has no @"),
            ("DKV_CLUSTER", "a@127.0.0.1,b@127.0.0.1:7071", "HOST:PORT"),
            ("DKV_CLUSTER", "b@127.0.0.1:7071,b@127.0.0.1:7072", "twice"),
            ("DKV_CLUSTER", "a@127.0.0.1:7071,b@127.0.0.1:7071", "twice"),
            ("DKV_CLUSTER", "@127.0.0.1:7070,b@127.0.0.1:7071", "not a valid name"),
        ];
        for (name, value, expected) in invalid {
            let mut set = DKV.to_vec();
            set.retain(|(other, _)| *other != name);
            set.push((name, value));
            let misuse = NodeConfig::of(&NodeArgs::default(), variables(&set)).unwrap_err();
            assert!(misuse.0.contains(expected), "{name}={value}: {misuse}");
        }
    }

    #[test]
    fn all_names_of_this_machine_are_equivalent() {
        assert_eq!(normalized("localhost:7101"), normalized("0.0.0.0:7101"));
        assert_eq!(normalized("LOCALHOST:7101"), normalized("[::1]:7101"));
        assert_ne!(normalized("localhost:7101"), normalized("localhost:7102"));
    }
}
