//! The options of a node for the `causal` keyspace: its first shards, and the format of the causal API.
//!
//! A *shard* of `causal` is a group of nodes that stores a part of the keys. A new cluster divides the nodes that are
//! *listed* in `--cluster` into shards.
//!
//! `kv` can replace another program, and also accepts that program's environment variables, the *aliases*: `VIEW` lists
//! the addresses of all nodes, and `SHARD_COUNT` and `SHARD_FORMAT` stand for the two options below. The functions at
//! the end of this file check the value of an alias, and convert it to that of an option. Their errors describe a valid
//! value.

use clap::{Args, ValueEnum};
use kv_core::model::id::NodeId;
use kv_core::model::ring::sharding::{SHARD_NODES_MIN, Sharding, ShardingChange};

use super::{Address, AliasedOption, ListedNode, Misuse, value_from_alias};

/// `SHARD_FORMAT` may be written in any case.
const IGNORE_CASE: bool = true;

/// Options for the `causal` keyspace.
#[derive(Args, Clone, Debug, Default)]
pub struct CausalArgs {
    /// Initial number of causal shards to divide the nodes in --cluster into [default: one shard of
    /// all members]
    #[arg(long, env = "KV_CAUSAL_SHARDS", value_name = "N")]
    pub causal_shards: Option<usize>,
    /// How /key-value-store-shard and /key-value-store-view write lists [default: text]
    #[arg(long, env = "KV_SHARD_FORMAT", value_name = "FORMAT", value_enum)]
    pub shard_format: Option<ShardFormat>,
}

/// How the causal API writes lists and the numbers of shards.
#[derive(ValueEnum, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ShardFormat {
    /// As comma-separated strings
    #[default]
    Text,
    /// As arrays and numbers
    Json,
}

/// The configuration of the `causal` keyspace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CausalConfig {
    /// What the node proposes if nobody has chosen shards yet.
    pub first_shards: Option<ShardingChange>,
    /// Whether the user chose the number of these shards. Only then does the node warn if the cluster has another.
    pub is_count_given: bool,
    /// The format of the causal API.
    pub format: ShardFormat,
}

impl CausalArgs {
    /// Derives the configuration for a cluster with these first members. `read_variable` reads the environment.
    pub(super) fn resolved(
        &self,
        listed: &[ListedNode],
        read_variable: impl Fn(&str) -> Option<String>,
    ) -> Result<CausalConfig, Misuse> {
        let alias_format = value_from_alias(AliasedOption::ShardFormat, &read_variable)?
            .and_then(|text| ShardFormat::from_str(&text, IGNORE_CASE).ok());
        let alias_count = value_from_alias(AliasedOption::CausalShards, &read_variable)?
            .and_then(|text| text.parse().ok());
        let has_view = value_from_alias(AliasedOption::View, &read_variable)?.is_some();

        // Without a given number, the nodes in `VIEW` form one shard.
        let given_count = self.causal_shards.or(alias_count);
        let count = if has_view { given_count.or(Some(1)) } else { given_count };
        // Each shard needs `SHARD_NODES_MIN` nodes, but a single shard is always allowed.
        let most = (listed.len() / SHARD_NODES_MIN).max(1);
        if let Some(count) = count
            && !(1..=most).contains(&count)
        {
            return Err(Misuse(format!(
                "the number of causal shards must be from 1 to {most}, not {count}; list {SHARD_NODES_MIN} nodes for each shard"
            )));
        }

        let first_shards = match count {
            Some(count) if !listed.is_empty() => Some(divide_into_shards(listed, count)),
            _ => None,
        };
        Ok(CausalConfig {
            first_shards,
            is_count_given: given_count.is_some(),
            format: self.shard_format.or(alias_format).unwrap_or_default(),
        })
    }
}

/// The change that divides the listed nodes into this many shards.
fn divide_into_shards(listed: &[ListedNode], count: usize) -> ShardingChange {
    let nodes: Vec<NodeId> = listed.iter().map(|node| NodeId::of_name(&node.name)).collect();
    // The zones of the other nodes are not known before they have joined. So assume that no two nodes share a zone.
    let share_zone = |_, _| false;
    ShardingChange::Begin {
        shards: Sharding::default().divide(&nodes, count, share_zone),
        view: listed.iter().map(|node| node.address.to_string()).collect(),
    }
}

/// Checks the address of a node.
pub(super) fn address(text: &str) -> Result<String, &'static str> {
    Address::parse(text).map(|address| address.to_string()).map_err(|_| "HOST:PORT")
}

/// Converts a list of addresses to the entries of `--cluster`. Each node is named after its address, so
/// `10.0.0.2:8080` becomes `10.0.0.2-8080@10.0.0.2:8080`.
pub(super) fn view(list: &str) -> Result<String, &'static str> {
    let mut entries = Vec::new();
    for text in list.split(',') {
        let address = address(text).map_err(|_| "a list of addresses, HOST:PORT,…")?;
        // A name may contain neither colons nor brackets, and must begin with a letter or digit.
        let name = address.replace(':', "-").replace('[', "ip").replace(']', "");
        entries.push(format!("{name}@{address}"));
    }
    Ok(entries.join(","))
}

/// Checks the value of `SHARD_COUNT`.
pub(super) fn shard_count(text: &str) -> Result<String, &'static str> {
    text.parse::<usize>().map(|_| text.to_owned()).map_err(|_| "a positive integer")
}

/// Checks the value of `SHARD_FORMAT`.
pub(super) fn shard_format(text: &str) -> Result<String, &'static str> {
    ShardFormat::from_str(text, IGNORE_CASE).map(|_| text.to_owned()).map_err(|_| "text or json")
}
